"""The part of an adoption that covers redrive's tables in swept databases.

It reaches only the ledger's own database and those of configured policies, never a location that the ledger has stored.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final, NamedTuple

import sqlalchemy as sa

from redrive.errors import Conflict, RedriveError
from redrive.sweeps.archives.known_policies import KnownPolicies
from redrive.sweeps.catalog.policy_records import blank_policy, read_records
from redrive.sweeps.database.archive_tables import ARCHIVE, OUTBOX, are_installed
from redrive.sweeps.database.tables import PARTITION, SWEEP, check_schema_access, dialect_of
from redrive.sweeps.runs.cancellation import cancel_sweep
from redrive.sweeps.selection.target import LONG_TIMEOUT_MS, SweptDatabase, translate_errors

KINDS: Final = ("sweeps", "after_delete_jobs", "archives")
"""The kinds of records that a report counts."""
_HAS_OPEN_PARTITION: Final = sa.exists().where(PARTITION.c.sweep == SWEEP.c.sweep, PARTITION.c.result.is_(None))
_UNFINISHED_SWEEPS: Final = sa.select(SWEEP.c.sweep).where(
    SWEEP.c.cancelled_by.is_(None), SWEEP.c.admitted_at.is_(None) | _HAS_OPEN_PARTITION
)
_HAS_DEFERRED_JOBS: Final = ARCHIVE.c.after_delete.is_not(None) & (ARCHIVE.c.records > 0)
"""An archive's ``after_delete`` jobs are created when it is erased, although the source may restore its rows first."""


class InheritedSweeps(NamedTuple):
    """The sweeps and jobs in one swept database that would still act."""

    target: SweptDatabase
    description: str
    sweeps: list[str]
    outbox_jobs: int
    archives: int
    has_swept_here: bool
    """Whether PostgreSQL's statistics show a sweep in this very database, which a fresh copy would not have."""

    @property
    def counts(self) -> dict[str, int]:
        """The number of records of each of the :data:`KINDS`."""
        return dict(zip(KINDS, (len(self.sweeps), self.outbox_jobs, self.archives), strict=True))


def find_inherited_sweeps(known: KnownPolicies) -> list[InheritedSweeps]:
    """Read each database that has sweeps. Raise if one is unreachable, because its jobs would run later."""
    by_target: dict[SweptDatabase, InheritedSweeps | None] = {}
    for policy in (blank_policy(""), *known.configured.values()):
        description = f"the database of policy {policy.name}" if policy.name else "the ledger's database"
        try:
            with translate_errors():
                if (target := known.targets.for_policy(policy)) not in by_target:
                    by_target[target] = _read(target, description)
        except RedriveError as exc:
            raise type(exc)(f"cannot read {description}: {exc.message}", param=exc.param, hint=exc.hint) from exc
    return [inherited for inherited in by_target.values() if inherited]


def _read(target: SweptDatabase, description: str) -> InheritedSweeps | None:
    with target.read_transaction() as db:
        if not sa.inspect(db).has_table(SWEEP.name):
            check_schema_access(db)
            return None
        outbox_jobs = archives = 0
        if are_installed(db):
            outbox_jobs = int(db.scalar(sa.select(sa.func.sum(OUTBOX.c.jobs))) or 0)
            archives = db.scalar(sa.select(sa.func.count()).where(_HAS_DEFERRED_JOBS)) or 0
        has_swept_here = dialect_of(db) == "postgres" and _has_swept_here(db)
        sweeps = list(db.scalars(_UNFINISHED_SWEEPS))
    return InheritedSweeps(target, description, sweeps, outbox_jobs, archives, has_swept_here)


def _has_swept_here(db: sa.Connection) -> bool:
    """Read PostgreSQL's statistics, which a physical copy lacks. A restore only inserts, and leaves records stale."""
    if db.scalar(sa.select(sa.func.pg_stat_get_tuples_updated(sa.func.to_regclass(PARTITION.name)))):
        return True
    has_new_sweeps = db.scalar(sa.select(sa.func.pg_stat_get_tuples_inserted(sa.func.to_regclass(SWEEP.name))))
    return bool(has_new_sweeps) and any(not record.is_stale for record in read_records(db))


@translate_errors()
def stop_sweeps(databases: Iterable[InheritedSweeps], actor: str, reason: str, now: Callable[[], int]) -> None:
    """Cancel the unfinished sweeps, and drop the ``after_delete`` jobs of the outbox and of the archives."""
    for inherited in databases:
        for sweep in inherited.sweeps:
            with suppress(Conflict):  # two policies reach the database by different URLs
                cancel_sweep(inherited.target, sweep, reason, actor, now)
        if inherited.outbox_jobs or inherited.archives:
            with inherited.target.write_transaction(statement_ms=LONG_TIMEOUT_MS) as db:
                db.execute(sa.delete(OUTBOX))
                db.execute(sa.update(ARCHIVE).where(_HAS_DEFERRED_JOBS).values(after_delete=None))
