"""Find the archives that stayed behind when a policy's ``database`` changed.

They are named but never erased, because legal holds are no longer placed in a former database.
"""

import secrets
import shlex
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from typing import NamedTuple

import sqlalchemy as sa

from redrive.errors import RedriveError
from redrive.ledger.maintenance.swept_databases import StoredDatabase
from redrive.sweeps.archives.known_policies import KnownPolicies
from redrive.sweeps.database.archive_tables import ARCHIVE, are_installed
from redrive.sweeps.database.tables import statement
from redrive.sweeps.selection.target import SweptDatabase, translate_errors


class AbandonedArchive(NamedTuple):
    """A policy's archived records in a database that it no longer uses."""

    database: StoredDatabase
    records: int | None
    """None if the database was not reached."""

    @property
    def location(self) -> str:
        """The database, without credentials."""
        return "the ledger's database" if self.database.location is None else self.database.location

    @property
    def summary(self) -> str:
        """The records and their place, in words."""
        place = f"{self.location}, a former database of policy {self.database.policy}"
        if self.records is None:
            return f"archived records may remain in {place}, which was not reached"
        return f"{self.records:,} archived records remain in {place}"

    @property
    def remedy(self) -> str:
        """The ways to erase the records, or to stop looking for them."""
        if self.records is None:
            forget = f"redrive sweep install --forget {shlex.quote(self.database.policy)}"
            return f"if that database is gone, or this ledger is a copy, forget it and end undeclared holds: {forget}"
        return (
            "to erase a tenant there, add a policy for that database with another name and enabled = false;"
            " to delete all its archives, use sweep uninstall with --database and --force"
        )


def find_abandoned_archives(
    known: KnownPolicies, *, tenants: Collection[str] | None = None, searched: Iterable[SweptDatabase] = ()
) -> Iterator[AbandonedArchive]:
    """Yield the former databases that have, or may have, records of ``tenants`` (default: all).

    A database is left out if it is among the ``searched`` ones, or is the policy's current one under another URL.
    """
    for database in known.former_databases():
        covered = list(searched)
        with suppress(RedriveError):
            covered.append(known.database_of(database.policy))
        try:
            with translate_errors():
                target = known.targets.for_policy(known.stand_in(database))
                records = _count_records(target, database.policy, tenants)
                if not records or any(_shares_archive(target, other) for other in covered):
                    continue
        except RedriveError:
            records = None
        yield AbandonedArchive(database, records)


def forget_former_databases(known: KnownPolicies, policies: Collection[str]) -> None:
    """Stop looking for the former databases of some policies, except for those that still have records."""
    if not policies:
        return
    occupied = {archive.database for archive in find_abandoned_archives(known) if archive.records}
    known.forget_databases(
        database for database in known.former_databases() if database.policy in policies and database not in occupied
    )


def _count_records(target: SweptDatabase, policy: str, tenants: Collection[str] | None) -> int:
    query = sa.select(sa.func.sum(ARCHIVE.c.records)).where(ARCHIVE.c.policy == policy)
    if tenants is not None:
        query = query.where(ARCHIVE.c.tenant.in_(tenants))
    with target.read_transaction() as db:
        return int(db.scalar(query) or 0) if are_installed(db) else 0


def _shares_archive(target: SweptDatabase, other: SweptDatabase) -> bool:
    """Return whether two URLs lead to the same archive. A copy has the same contents, but not the same locks."""
    if target is other:
        return True
    with suppress(sa.exc.DBAPIError), target.read_transaction() as db, other.read_transaction() as other_db:
        if db.dialect.name == other_db.dialect.name == "sqlite":
            path = statement("database_path", "sqlite")
            return bool(db.scalar(path) == other_db.scalar(path))
        if db.dialect.name == other_db.dialect.name:
            table = sa.cast(sa.func.to_regclass(ARCHIVE.name), sa.Integer)
            lock = sa.select(sa.func.pg_try_advisory_xact_lock(sa.cast(secrets.randbits(31), sa.Integer), table))
            return db.scalar(lock) is True and other_db.scalar(lock) is False
    return False
