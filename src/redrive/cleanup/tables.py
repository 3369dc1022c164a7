"""redrive's tables in a swept database, and the guard lock.

The tables record what each sweep was authorised to delete and what it deleted. They are in the swept database so that
they commit together with the deletions. Times are microseconds since the Unix epoch.

On PostgreSQL they are created in a separate schema, which migration tools ignore. Names stay unqualified and each
transaction appends that schema to its search path, so tables installed in the application's schema are found first.

The guard is a per-tenant lock that serialises placing a legal hold with deleting rows.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from functools import cache
from importlib.resources import files
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import JSON, BigInteger, Column, Connection, Index, Integer, MetaData, Table, Text, UniqueConstraint
from sqlalchemy.sql.elements import quoted_name

from redrive.cleanup.columns import quoted, split_name
from redrive.cleanup.policy import Holds
from redrive.errors import ConfigError
from redrive.ledger.statements import read
from redrive.ledger.tx import Dialect

_INSTALLING: Final = 0x72656472_73776565
"""The advisory lock for installation. Concurrent `CREATE ... IF NOT EXISTS` statements can fail without it."""
EVERY_TENANT: Final = ""
"""The guard's tenant name for holds that apply to all tenants."""
_ours: Final = MetaData()
_log = logging.getLogger("redrive.cleanup")


def _column(name: str, kind: Any, **more: Any) -> Column[Any]:
    return Column(name, kind, nullable=False, **more)


HOLD_CHANGE: Final = Table(
    "redrive_hold_change",
    _ours,
    _column("tenant", Text),
    _column("changes", BigInteger),
    Index("redrive_hold_change_tenant", "tenant", "changes"),
)
"""Counts inserts and updates of each tenant's holds. A receipt records the count that its batch saw.

The triggers only insert rows. Updating a counter could cause serialization failures between concurrent holds.
"""

SWEEP: Final = Table(
    "redrive_sweep",
    _ours,
    Column("sweep", Text, primary_key=True),
    _column("policy", Text),
    _column("policy_version", Text),
    _column("subject", Text),
    _column("due_at", BigInteger),
    _column("admitted_cutoff_at", BigInteger),
    _column("cutoff_at", BigInteger),  # only ever lowered
    _column("secret", Text),  # HMAC key for receipts
    _column("began_at", BigInteger),
    Column("listed", JSON(none_as_null=True)),  # listing progress: a tenant and a position in its rows
    _column("partitions", Integer),
    _column("queued", Integer),  # partitions enqueued on the ledger
    Column("admitted_at", BigInteger),
    Column("cancelled_at", BigInteger),
    Column("cancelled_by", Text),
    Column("cancelled_why", Text),
)
"""One row per sweep, with the policy and cutoff that were authorised."""

PARTITION: Final = Table(
    "redrive_partition",
    _ours,
    Column("delivery", Text, primary_key=True),
    _column("sweep", Text),
    _column("number", Integer),
    _column("round", Integer),  # incremented on resume, which needs a new delivery
    _column("tenant", Text),
    _column("bounds", JSON),
    _column("fence", BigInteger),
    Column("cursor", JSON(none_as_null=True)),
    _column("batches", Integer),
    _column("deleted", BigInteger),
    _column("children", BigInteger),
    _column("held", BigInteger),
    _column("narrowed", BigInteger),
    _column("digest", Text),
    Column("result", Text),
    Column("problem", Text),
    Column("began_at", BigInteger),
    Column("ended_at", BigInteger),
    Column("differs_at", BigInteger),  # when a worker first had an incompatible policy
    Column("took_us", BigInteger),  # time in batches, excluding pauses
    Column("policy_version", Text),  # used by the last batch
    Column("hold_version", BigInteger),  # seen by the last batch
    UniqueConstraint("sweep", "number"),
)
"""One delivery's share of a sweep. Once ``result`` is set, further attempts do nothing."""

RECEIPT: Final = Table(
    "redrive_receipt",
    _ours,
    Column("sweep", Text, primary_key=True),
    Column("partition", Integer, primary_key=True),
    Column("number", Integer, primary_key=True),
    _column("at", BigInteger),
    _column("policy_version", Text),
    Column("hold_version", BigInteger),
    _column("cutoff_at", BigInteger),
    _column("deleted", Integer),
    _column("children", Integer),
    _column("ids", Text),  # HMAC-SHA-256 of the sorted keys, keyed by the sweep's secret
    _column("digest", Text),  # covers this receipt and the previous digest
)
"""One row per batch that deleted anything."""


@cache
def statement(name: str, dialect: Dialect = "postgres") -> sa.TextClause:
    """Load a statement from ``sql/``, expanding the fragments ``{lacking}`` and ``{own_schema}``."""
    texts = read(files("redrive.cleanup") / "sql", dialect)
    text = texts[name]
    for fragment in ("lacking", "own_schema"):
        text = text.replace(f"{{{fragment}}}", texts.get(fragment, ""))
    return sa.text(text)


def install(db: Connection, holds: Iterable[Holds]) -> None:
    """Create redrive's missing tables and columns, and the triggers that make legal hold changes wait for a batch."""
    dialect = dialect_of(db)
    if dialect == "postgres":
        db.execute(sa.select(sa.func.pg_advisory_xact_lock(_INSTALLING)))
        schema = _prepare_schema(db)
        with _creating_in(db, schema):
            _ours.create_all(db)
        # Replace an existing function in place, because the installed triggers refer to it.
        with _creating_in(db, db.scalar(statement("function_schema")) or schema):
            db.execute(statement("guard_function"))
    else:
        _ours.create_all(db)
    for table, column in _missing(db):
        names = {"table": table.name, "column": column.name, "type": column.type.compile(db.dialect)}
        db.execute(sa.text(db.execute(statement("add_column", dialect), names).scalar_one()))
    for one in holds:
        check_holds(db, one)
        for (command,) in db.execute(statement("guard_triggers", dialect), _trigger_parameters(one, dialect)).all():
            db.execute(sa.text(command))
        _count(db, one)


def _prepare_schema(db: Connection) -> str:
    """Return the quoted name of the schema for redrive's tables, creating it for a new installation."""
    found = db.execute(statement("install_schemas")).one()
    if found.installed is not None:
        return str(found.installed)
    if found.current is None:
        raise ConfigError("the search_path contains no usable schema", param="database", hint="add your tables' schema")
    _check_schema_access(db)
    if not found.present:
        if not found.may_create:
            _log.warning(
                "this role cannot create the schema %s, so the redrive_* tables are installed in %s;"
                " exclude them from generated migrations",
                found.separate,
                found.current,
            )
            return str(found.current)
        db.execute(sa.schema.CreateSchema(quoted_name(found.separate, False)))
    return str(found.separate)


def _check_schema_access(db: Connection) -> None:
    """Raise :class:`ConfigError` if the role cannot use redrive's schema. The search path skips it silently."""
    if dialect_of(db) == "postgres" and (denied := db.execute(statement("denied_schema")).first()):
        on = f"SCHEMA {denied.schema} TO {denied.role}"
        hint = f"GRANT USAGE ON {on}; GRANT SELECT, INSERT, UPDATE ON ALL TABLES IN {on}"
        raise ConfigError(f"role {denied.role} cannot access the schema {denied.schema}", param="cleanup", hint=hint)


@contextmanager
def _creating_in(db: Connection, schema: str) -> Iterator[None]:
    path = db.scalar(sa.select(sa.func.current_setting("search_path")))
    with _setting(db, "search_path", f"{schema}, {path}"):
        yield


@contextmanager
def _setting(db: Connection, name: str, value: str) -> Iterator[None]:
    """Change a PostgreSQL setting within a block. After an error, the rollback restores it."""
    previous = db.scalar(sa.select(sa.func.current_setting(name)))
    db.execute(sa.select(sa.func.set_config(name, value, True)))
    yield
    db.execute(sa.select(sa.func.set_config(name, previous, True)))


@contextmanager
def keeping_locks(db: Connection) -> Iterator[None]:
    """Keep the batch's locks while the application's code runs, since that code cannot be interrupted.

    PostgreSQL would release them on an idle timeout, and as soon as a statement fails outside a savepoint.
    """
    if dialect_of(db) == "sqlite":
        yield
        return
    with _setting(db, "idle_in_transaction_session_timeout", "0"), db.begin_nested():
        yield


def own_time(db: Connection) -> int:
    """Return the swept database's current time, in microseconds since the Unix epoch."""
    return int(db.execute(statement("own_time", dialect_of(db))).scalar_one())


def check_holds(db: Connection, holds: Holds) -> None:
    """Raise :class:`ConfigError` if the legal hold table is a view, since base table writes would bypass triggers."""
    schema, table = split_name(holds.table)
    if table in sa.inspect(db).get_view_names(schema):
        raise ConfigError(f"{holds.table} is a view", param="holds", hint="name the table that holds are written to")


def _count(db: Connection, holds: Holds) -> None:
    """Initialise each tenant's counter of legal hold changes to its number of existing holds."""
    schema, table = split_name(holds.table)
    named = sa.table(quoted_name(table, True), schema=schema)
    of = sa.literal(EVERY_TENANT) if holds.tenant is None else sa.column(quoted_name(holds.tenant, True))
    tenant = sa.func.lower(sa.func.coalesce(sa.cast(of, Text), EVERY_TENANT)).label("tenant")
    found = sa.select(tenant, sa.func.count().label("changes")).select_from(named).group_by(tenant).subquery()
    new = sa.select(found).where(found.c.tenant.not_in(sa.select(HOLD_CHANGE.c.tenant)))
    db.execute(sa.insert(HOLD_CHANGE).from_select(["tenant", "changes"], new))


def dialect_of(db: Connection) -> Dialect:
    """Return the connection's SQL dialect."""
    return "postgres" if db.dialect.name == "postgresql" else "sqlite"


def _trigger_parameters(holds: Holds, dialect: Dialect) -> dict[str, str | None]:
    """Return the parameters of the trigger statements: the hold table and its tenant column."""
    table = quoted(holds.table) if dialect == "postgres" else split_name(holds.table)[1]
    return {"holds": table, "column": holds.tenant}


def _missing(db: Connection) -> list[tuple[Table, Column[Any]]]:
    """Return the columns missing from redrive's tables, for example after an upgrade."""
    found = sa.inspect(db).get_multi_columns(filter_names=[table.name for table in _ours.sorted_tables])
    there = {(table, column["name"]) for (_, table), columns in found.items() for column in columns}
    return [(table, one) for table in _ours.sorted_tables for one in table.c if (table.name, one.name) not in there]


def add_partitions(db: Connection, rows: list[dict[str, Any]]) -> None:
    """Insert partitions. PostgreSQL gets a single statement, because its driver would send one per row."""
    if db.dialect.name == "postgresql":
        db.execute(statement("add_partitions"), {"rows": json.dumps(rows)})
    else:
        db.execute(sa.insert(PARTITION), rows)


def check_installed(db: Connection) -> None:
    """Raise :class:`ConfigError` unless redrive's tables are installed and up to date."""
    for table, column in _missing(db)[:1]:
        _check_schema_access(db)
        what = f"table {table.name}" if column is next(iter(table.c)) else f"column {table.name}.{column.name}"
        raise ConfigError(f"the swept database has no {what}", param="cleanup", hint="run: redrive retention install")


def share_guard(db: Connection, sweep: str, tenant: str) -> None:
    """Wait for uncommitted holds on the tenant and cancellations of the sweep, and block new ones until commit.

    Call this before reading holds, so that the read sees all of them. SQLite has a single writer and needs no guard.
    """
    if db.dialect.name == "postgresql":
        names = [f"redrive tenant {EVERY_TENANT}", f"redrive tenant {tenant}", f"redrive sweep {sweep}"]
        db.execute(statement("guard_share"), {"names": names}).all()


def stop_batches(db: Connection, sweep: str) -> None:
    """Wait for the sweep's running batches, and block new ones until this transaction ends."""
    _alone(db, f"redrive sweep {sweep}")


def admit_alone(db: Connection, sweep: str) -> None:
    """Block other transactions from adding partitions to the sweep until this one ends."""
    _alone(db, f"redrive admission {sweep}")


def _alone(db: Connection, name: str) -> None:
    if db.dialect.name == "postgresql":
        db.execute(statement("guard_alone"), {"name": name}).all()


def hold_version(db: Connection, holds: Holds | None, tenant: str) -> int | None:
    """Return a counter of changes to the tenant's holds, or None if no trigger counts them.

    Raises :class:`ConfigError` if the guard triggers are missing on PostgreSQL, where deleting would then be unsafe.
    """
    if holds is None:
        return None
    dialect = dialect_of(db)
    parameters = {**_trigger_parameters(holds, dialect), "tenant": tenant}
    missing, version = db.execute(statement("hold_version", dialect), parameters).one()
    if missing and dialect == "sqlite":
        return None
    if missing:
        raise ConfigError(
            f"{holds.table} lacks the triggers that make a sweep wait for new holds",
            param="cleanup",
            hint="run: redrive retention install; until then nothing is deleted",
        )
    return int(version)
