"""SQLAlchemy Core definitions of the columns that searches read. The migrations define the full schema."""

from typing import Any, Final, cast

import sqlalchemy as sa
from sqlalchemy.dialects.postgresql.base import PGDialect
from sqlalchemy.dialects.sqlite.base import SQLiteCompiler, SQLiteDialect
from sqlalchemy.sql.compiler import SQLCompiler

from redrive.ledger.tx import Params, Row, Tx

metadata: Final = sa.MetaData()


def _table(name: str, integers: str, texts: str, blobs: str = "") -> sa.Table:
    columns: list[sa.Column[Any]] = [sa.Column(column, sa.Integer) for column in integers.split()]
    columns += [sa.Column(column, sa.Text) for column in texts.split()]
    columns += [sa.Column(column, sa.LargeBinary) for column in blobs.split()]
    return sa.Table(name, metadata, *columns)


delivery: Final = _table(
    "delivery",
    "seq event_seq envelope_version policy_version max_attempts deadline_at first_queued_at first_due_at first_hold",
    "handler tenant scope destination key content_type",
    "delivery_id",
)
state: Final = _table(
    "delivery_state",
    "seq lane priority disposition hold generation attempt max_attempts deadline_at available_at fence leased_by"
    " leased_until started_at deferrals ambiguous cancel_requested route",
    "last_category",
)
event: Final = _table(
    "event",
    "event_seq accepted_at purged_at payload_version delayed_until",
    "event_key event_type tenant destination channels content_type",
    "event_id payload",
)
identity: Final = _table("identity", "seq purged_at", "", "delivery_id")
generation: Final = _table("generation", "seq generation policy_version redrive_item", "")
redrive: Final = _table("redrive", "redrive started_at", "redrive_id")
redrive_item: Final = _table("redrive_item", "redrive seq", "")
foreign_letter: Final = _table("foreign_letter", "seq parent", "")
order_member: Final = _table("order_member", "seq key_id", "name")
job_options: Final = _table("job_options", "seq", "pool")
worker: Final = _table("worker", "worker", "name")
dead_letter: Final = _table(
    "dead_letter",
    "dead_letter seq generation attempts first_at last_at ambiguous policy_version died_at",
    "state handler tenant scope destination cause category",
)
attempt: Final = _table(
    "attempt", "seq fence generation worker ended_at status flags", "outcome category excerpt location message"
)
idempotent_handler: Final = _table("idempotent_handler", "first_worker", "handler")
transition: Final = _table("transition", "seq", "kind category")
# In the order of the fields of AuditEntry.
audit: Final = _table("audit", "audit at", "actor role source action target reason before after", "digest")
destination: Final = _table("destination", "", "destination_id name")


ENDS: Final = sa.case(
    (state.c.disposition == sa.literal(1, literal_execute=True), state.c.leased_until), else_=state.c.deadline_at
)
"""The expression in PostgreSQL's index of unfinished deliveries: the lease expiry if leased, otherwise the deadline."""


class _Compiler(SQLiteCompiler):
    """A SQLite compiler that supports ``INDEXED BY`` hints."""

    def get_from_hint_text(self, table: object, text: str | None) -> str | None:
        """Emit table hints such as ``INDEXED BY``, which SQLAlchemy omits for SQLite by default."""
        return text


class _Dialect(SQLiteDialect):
    statement_compiler = _Compiler
    supports_statement_cache = True


_SQLITE: Final = _Dialect(paramstyle="qmark")
_POSTGRES: Final = PGDialect(paramstyle="numeric_dollar")  # type: ignore[no-untyped-call]


def compile_statement(tx: Tx, statement: sa.ClauseElement) -> tuple[str, Params]:
    """Compile a statement to SQL and positional parameters for :meth:`Tx.rows`."""
    options: dict[str, Any] = {"dialect": _SQLITE}
    if tx.dialect == "postgres":
        schema = {None: getattr(tx, "schema")}  # noqa: B009 - only PostgreSQL's has one
        options = {"dialect": _POSTGRES, "schema_translate_map": schema, "render_schema_translate": True}
    compiler = cast("SQLCompiler", statement.compile(**options, compile_kwargs={"render_postcompile": True}))
    values = compiler.params
    return str(compiler), [values[name] for name in compiler.positiontup or ()]


def fetch(tx: Tx, statement: sa.ClauseElement) -> list[Row]:
    """Run a statement and return all its rows."""
    return tx.rows(*compile_statement(tx, statement))
