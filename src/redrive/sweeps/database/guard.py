"""The guard: PostgreSQL advisory locks that keep a batch and a new legal hold from overlapping.

Each tenant has two locks. Transactions that write holds share the *writers* lock until they end, and batches share the
*batches* lock, so neither group waits for its own members.

- A writer's trigger takes the writers lock. It then waits for running batches, by taking the batches lock exclusively
  and releasing it at once.
- A batch takes the writers lock exclusively, which waits for uncommitted holds. It takes the batches lock and releases
  the writers lock.

PostgreSQL grants locks in order of arrival, so neither group starves. For the same reason, new writers queue behind a
batch that waits for the writers lock. A batch therefore first waits for each current writer individually, on a lock
named after its transaction ID. A long transaction makes the batch time out there, where it delays nobody.

Two names stand for no single tenant. Every batch locks ``EVERY_TENANT``, and a writer does if its holds may apply to
any tenant. Conversely, every writer locks ``ANY_TENANT``, and a batch or an erasure does if any tenant's holds may
apply to its rows.

On a table of retention periods, the update trigger ignores rows whose watched columns keep their values. Those columns
are listed in the trigger's comment. A ``WHEN`` clause or column list would block migrations of the columns. Without
the comment, every update waits.

SQLite has a single writer and needs no locks.
"""

from dataclasses import dataclass
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.errors import ConfigError
from redrive.sweeps.database.columns import quote_table, split_name
from redrive.sweeps.database.identifiers import uuid_notations
from redrive.sweeps.database.tables import dialect_of, statement
from redrive.sweeps.policies.policy import Holds

EVERY_TENANT: Final = ""
"""The guard's tenant name for holds that apply to all tenants."""
ANY_TENANT: Final = "~any"
"""The guard's tenant name for batches that depend on other tenants' holds, and the argument of its trigger.

Triggers fire in order of name, so a writer waits for its own tenant's batches first.
"""


@dataclass(frozen=True, slots=True)
class NarrowedGuard(Holds):
    """One of two guards, for a tenant column and for ``ANY_TENANT``, that replace a table's guard for every tenant.

    A batch also accepts the guard for every tenant, which makes more writers wait.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class PeriodGuard(Holds):
    """The guard of a table of retention periods, for which only changes to some columns need to wait."""

    columns: tuple[str, ...]
    """The columns of the tenant and its period. A batch requires a trigger that watches them."""
    condition_columns: tuple[str, ...] = ()
    """The table's columns that the policy's conditions may read, which an installation watches too."""


def share_guard(db: Connection, sweep: str, tenant: str) -> None:
    """Wait for uncommitted holds on the tenant and cancellations of the sweep, and block new ones until commit.

    Call this before reading holds, so that the read sees all of them. After an error, the connection may be closed.
    """
    if dialect_of(db) == "sqlite":
        return
    _guard_tenants(db, sweep, [EVERY_TENANT, *uuid_notations(tenant)])


def widen_guard(db: Connection) -> None:
    """Extend :func:`share_guard` to all tenants' holds, on PostgreSQL.

    Rolling back an enclosing savepoint undoes this.
    """
    # A second request would deadlock with the writers that are waiting for this batch.
    if db.scalar(statement("mark_guard_widened")):
        _guard_tenants(db, "", [ANY_TENANT])


def widened(guard: Holds) -> Holds:
    """Return the guard that suffices in place of ``guard`` after :func:`widen_guard`."""
    is_replaced = isinstance(guard, NarrowedGuard) or guard == Holds(guard.table)
    return NarrowedGuard(guard.table, tenant=ANY_TENANT) if is_replaced else guard


def _guard_tenants(db: Connection, sweep: str, tenants: list[str]) -> None:
    if not _enter_guard(db, sweep, tenants, has_waited=False):
        db.execute(statement("await_writers"), {"tenants": tenants}).all()
        _enter_guard(db, sweep, tenants, has_waited=True)


def _enter_guard(db: Connection, sweep: str, tenants: list[str], *, has_waited: bool) -> bool:
    """Take the batches locks and return true. Unless the batch ``has_waited`` for them, writers make it give up."""
    parameters = {"sweep": f"redrive sweep {sweep}", "tenants": tenants, "has_waited": has_waited}
    try:
        return bool(db.execute(statement("guard_share"), parameters).all())
    except BaseException:
        db.invalidate()  # the session may still have the writers lock, which a rollback would not release
        raise


def stop_batches(db: Connection, sweep: str) -> None:
    """Wait for the sweep's running batches, and block new ones until this transaction ends."""
    _lock_exclusively(db, f"redrive sweep {sweep}")


def admit_alone(db: Connection, sweep: str) -> None:
    """Block other transactions from adding partitions to the sweep until this one ends."""
    _lock_exclusively(db, f"redrive admission {sweep}")


def _lock_exclusively(db: Connection, name: str) -> None:
    """Take the advisory lock ``name`` until the transaction ends."""
    if dialect_of(db) == "postgres":
        db.execute(statement("guard_alone"), {"name": name}).all()


def hold_version(db: Connection, holds: Holds | None, tenant: str) -> int | None:
    """Return a counter of changes to the tenant's holds, or None if no trigger counts them.

    Raises :class:`ConfigError` if the guard triggers are missing on PostgreSQL, where deleting would then be unsafe.
    """
    if holds is None:
        return None
    dialect = dialect_of(db)
    parameters = {**trigger_parameters(db, holds), "tenant": tenant}
    lacks_trigger, version, needs_merging = db.execute(statement("hold_version", dialect), parameters).one()
    if lacks_trigger and dialect == "sqlite":
        return None
    if lacks_trigger and isinstance(holds, NarrowedGuard):
        return hold_version(db, Holds(holds.table), tenant)
    if lacks_trigger:
        raise ConfigError(
            f"{holds.table} lacks the triggers that make a sweep wait for new holds",
            param="cleanup",
            hint="run: redrive sweep install; until then nothing is deleted",
        )
    if needs_merging:  # writers merge the rows too, but only under READ COMMITTED
        db.execute(sa.select(sa.func.redrive_merge_hold_changes()))
    return int(version)


def delays_every_update(db: Connection, guard: PeriodGuard) -> bool:
    """Return whether the installed trigger makes an update wait even if it changes no period."""
    return dialect_of(db) == "postgres" and bool(
        db.scalar(statement("guards_every_update"), trigger_parameters(db, guard))
    )


def check_holds(db: Connection, holds: Holds) -> None:
    """Raise :class:`ConfigError` if the legal hold table is a view, since base table writes would bypass triggers."""
    schema, table = split_name(holds.table)
    if table in sa.inspect(db).get_view_names(schema):
        raise ConfigError(f"{holds.table} is a view", param="holds", hint="name the table that holds are written to")


def trigger_parameters(db: Connection, holds: Holds) -> dict[str, Any]:
    """Return the parameters of the trigger statements: the table, its tenant column and the columns to watch."""
    table = quote_table(holds.table) if dialect_of(db) == "postgres" else split_name(holds.table)[1]
    columns = list(holds.columns) if isinstance(holds, PeriodGuard) else None
    return {"holds": table, "column": holds.tenant, "columns": columns}
