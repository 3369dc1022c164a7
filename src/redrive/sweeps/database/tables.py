"""redrive's tables in a swept database.

The tables record what each sweep was authorised to delete and what it deleted. They are in the swept database so that
they commit together with the deletions. Times are microseconds since the Unix epoch.

On PostgreSQL they are created in a separate schema, which migration tools ignore. Names stay unqualified and each
transaction appends that schema to its search path, so tables installed in the application's schema are found first.
"""

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from importlib.resources import files
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import JSON, BigInteger, Column, Connection, Integer, MetaData, Table, Text, UniqueConstraint
from sqlalchemy.engine import ObjectKind

from redrive.errors import ConfigError
from redrive.ledger.statements import read
from redrive.ledger.tx import Dialect
from redrive.sweeps.database.archive_tables import tables_for
from redrive.sweeps.policies.policy import RetentionPolicy

_metadata: Final = MetaData()
ROWS_PER_FETCH: Final = 1000
"""Keeps a result within a socket's buffer. No timeout ends a server that is sending to a frozen worker."""
_FRAGMENTS: Final = ("required_triggers", "watched_columns", "own_schema", "search_path", "is_waiting")


def _required_column(name: str, column_type: Any, **options: Any) -> Column[Any]:
    return Column(name, column_type, nullable=False, **options)


HOLD_CHANGE: Final = Table(
    "redrive_hold_change",
    _metadata,
    _required_column("tenant", Text),
    _required_column("changes", BigInteger),
)
"""Counts inserts and updates of each tenant's holds. A receipt records the count that its batch saw.

The count is the sum of the tenant's rows. The primary key depends on the dialect: see ``sql/installation.sql``.
"""

SWEEP: Final = Table(
    "redrive_sweep",
    _metadata,
    Column("sweep", Text, primary_key=True),
    _required_column("policy", Text),
    _required_column("policy_version", Text),
    _required_column("subject", Text),
    _required_column("due_at", BigInteger),
    _required_column("admitted_cutoff_at", BigInteger),
    _required_column("cutoff_at", BigInteger),  # only ever lowered
    _required_column("secret", Text),  # HMAC key for receipts
    _required_column("began_at", BigInteger),
    Column("listed", JSON(none_as_null=True)),  # listing progress: a tenant and a position in its rows
    _required_column("partitions", Integer),
    _required_column("queued", Integer),  # partitions enqueued on the ledger
    Column("admitted_at", BigInteger),
    Column("cancelled_at", BigInteger),
    Column("cancelled_by", Text),
    Column("cancelled_why", Text),
)
"""One row per sweep, with the policy and cutoff that were authorised."""

PARTITION: Final = Table(
    "redrive_partition",
    _metadata,
    Column("delivery", Text, primary_key=True),
    _required_column("sweep", Text),
    _required_column("number", Integer),
    _required_column("round", Integer),  # incremented on resume, which needs a new delivery
    _required_column("tenant", Text),
    _required_column("bounds", JSON),
    _required_column("fence", BigInteger),
    Column("cursor", JSON(none_as_null=True)),
    _required_column("batches", Integer),
    _required_column("deleted", BigInteger),
    _required_column("children", BigInteger),
    _required_column("held", BigInteger),
    _required_column("narrowed", BigInteger),
    _required_column("digest", Text),
    Column("result", Text),
    Column("problem", Text),
    Column("began_at", BigInteger),
    Column("ended_at", BigInteger),
    Column("differs_at", BigInteger),  # when a worker first had an incompatible policy
    Column("took_us", BigInteger),  # time in batches, excluding pauses
    Column("policy_version", Text),  # used by the last batch
    Column("hold_version", BigInteger),  # seen by the last batch
    UniqueConstraint("sweep", "number"),
    sa.Index("redrive_partition_tenant", "tenant"),
)
"""One delivery's share of a sweep. Once ``result`` is set, further attempts do nothing."""

RECEIPT: Final = Table(
    "redrive_receipt",
    _metadata,
    Column("sweep", Text, primary_key=True),
    Column("partition", Integer, primary_key=True),
    Column("number", Integer, primary_key=True),
    _required_column("at", BigInteger),
    _required_column("policy_version", Text),
    Column("hold_version", BigInteger),
    _required_column("cutoff_at", BigInteger),
    _required_column("deleted", Integer),
    _required_column("children", Integer),
    _required_column("ids", Text),  # HMAC-SHA-256 of the sorted keys, keyed by the sweep's secret
    _required_column("digest", Text),  # covers this receipt and the previous digest
)
"""One row per batch that deleted anything."""

GUARD: Final = Table(
    "redrive_guard",
    MetaData(),  # workers do not need this table
    _required_column("policy", Text),
    _required_column("table_name", Text),
    _required_column("trigger_name", Text),
)
"""The triggers that each policy needs, so that one application's installation does not remove another's.

The primary key depends on the dialect: see ``sql/installation.sql``.
"""

HOLD_SOURCE: Final = Table(
    "redrive_hold_source",
    MetaData(),  # an installation converts and drops this table
    *(_required_column(name, Text) for name in ("policy", "kind", "table_name", "definition", "detail", "parent")),
    Column("retired_through", BigInteger),  # set once retired: the start of the last sweep that observed the source
)
"""The legal hold sources that 0.7.0 recorded. See :mod:`redrive.sweeps.legal_holds.hold_history`."""

POLICY: Final = Table(
    "redrive_policy",
    MetaData(),  # reports do not need this table
    *(_required_column(name, Text) for name in ("policy", "table_name", "definition", "relations")),
    Column("origin", Text),  # shows whether the OIDs in relations are of this database: see sql/policy_records.sql
)
"""The installed policies and their resolved tables. See :mod:`redrive.sweeps.catalog.policy_records`."""


@cache
def sql_text(name: str, dialect: Dialect = "postgres") -> str:
    """Load a statement from ``sql/``, expanding each ``{fragment}`` that names another statement."""
    texts = read(files("redrive.sweeps") / "sql", dialect)
    text = texts[name]
    for fragment in _FRAGMENTS:
        text = text.replace(f"{{{fragment}}}", texts.get(fragment, ""))
    return text


@cache
def statement(name: str, dialect: Dialect = "postgres") -> sa.TextClause:
    """Return a statement from ``sql/``, ready to execute."""
    return sa.text(sql_text(name, dialect))


def compose(name: str, dialect: Dialect = "postgres", /, **parts: str) -> str:
    """Fill in a template from ``sql/``. The caller quotes the identifiers in ``parts``."""
    return sql_text(name, dialect).format(**parts)


@contextmanager
def temporary_setting(db: Connection, name: str, value: str) -> Iterator[None]:
    """Change a PostgreSQL setting within a block. After an error, the rollback restores it."""
    previous = db.scalar(sa.select(sa.func.current_setting(name)))
    db.execute(sa.select(sa.func.set_config(name, value, True)))
    yield
    db.execute(sa.select(sa.func.set_config(name, previous, True)))


@contextmanager
def preserve_locks(db: Connection) -> Iterator[None]:
    """Keep the batch's locks while the application's code runs, since that code cannot be interrupted.

    PostgreSQL would release them on an idle timeout, and as soon as a statement fails outside a savepoint.
    """
    if dialect_of(db) == "sqlite":
        yield
        return
    with temporary_setting(db, "idle_in_transaction_session_timeout", "0"), db.begin_nested():
        yield


def own_time(db: Connection) -> int:
    """Return the swept database's current time, in microseconds since the Unix epoch."""
    return int(db.execute(statement("own_time", dialect_of(db))).scalar_one())


def dialect_of(db: Connection) -> Dialect:
    """Return the connection's SQL dialect."""
    return "postgres" if db.dialect.name == "postgresql" else "sqlite"


def add_partitions(db: Connection, rows: list[dict[str, Any]]) -> None:
    """Insert partitions. PostgreSQL gets a single statement, because its driver would send one per row."""
    if db.dialect.name == "postgresql":
        db.execute(statement("add_partitions"), {"rows": json.dumps(rows)})
    else:
        db.execute(sa.insert(PARTITION), rows)


def missing_columns(db: Connection, tables: Sequence[Table]) -> list[Column[Any]]:
    """Return the columns of ``tables`` that the database lacks, including all columns of a missing table."""
    reflected = sa.inspect(db).get_multi_columns(filter_names=[table.name for table in tables], kind=ObjectKind.ANY)
    present = {(table, column["name"]) for (_, table), columns in reflected.items() for column in columns}
    return [column for table in tables for column in table.c if (table.name, column.name) not in present]


def check_installed(db: Connection, policy: RetentionPolicy | None = None) -> None:
    """Raise :class:`ConfigError` unless the tables that every sweep needs, and those of ``policy``, are up to date."""
    optional = [] if policy is None else tables_for(policy)
    for column in missing_columns(db, [*_metadata.sorted_tables, *optional])[:1]:
        check_schema_access(db)
        table = column.table
        missing_object = (
            f"table {table.name}" if column is next(iter(table.c)) else f"column {table.name}.{column.name}"
        )
        raise ConfigError(
            f"the swept database has no {missing_object}", param="cleanup", hint="run: redrive sweep install"
        )


def earlier_format_error(subject: str) -> ConfigError:
    """Return the error for stored data that ``sweep install`` has not converted yet."""
    return ConfigError(
        f"{subject} in the swept database has the format of an earlier release",
        param="cleanup",
        hint="run `redrive sweep install`, with --database if no policy names this database any more",
    )


def check_schema_access(db: Connection) -> None:
    """Raise :class:`ConfigError` if the role lacks USAGE on a schema it needs. The search path skips it silently."""
    if dialect_of(db) == "postgres" and (denied := db.execute(statement("denied_schema")).first()):
        grant_target = f"SCHEMA {denied.schema} TO {denied.role}"
        hint = f"GRANT USAGE ON {grant_target}"
        if denied.is_ours:
            hint += f"; GRANT SELECT, INSERT, UPDATE ON ALL TABLES IN {grant_target}"
        raise ConfigError(f"role {denied.role} cannot access the schema {denied.schema}", param="cleanup", hint=hint)
