"""The databases of each cleanup policy that stores archives or jobs, so that these outlive the policy.

An entry is a maintenance job, whose name contains the policy and its ``database`` setting without credentials. One kind
of entry has the current database. The other has every database that the policy has used, with an address of the ledger
at the time, by which a copy of the ledger is recognised.
"""

import json
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

_CURRENT: Final = "archives of "
_USED: Final = "archives at "
_MAX_ADDRESSES: Final = 100
"""Number of addresses that are kept for one database. Each container with a local ledger has its own."""


class StoredDatabase(NamedTuple):
    """A database in which a policy has stored archives or jobs."""

    policy: str
    location: str | None
    """A URL, ``env:NAME``, or None for the ledger's own database."""
    is_current: bool
    addresses: frozenset[str]
    """The ledger's addresses in the processes that stored a URL. Earlier releases stored none."""


class _LocationEntry(NamedTuple):
    job: str
    stored_at: int
    policy: str
    location: str | None
    address: str = ""


def is_url(location: str | None) -> bool:
    """Return whether a location means the same database in every environment."""
    return location is not None and not location.startswith("env:")


def read_locations(ledger: Ledger) -> dict[str, str | None]:
    """Return each policy's current location. Blocks."""
    return {database.policy: database.location for database in read_databases(ledger) if database.is_current}


def read_databases(ledger: Ledger) -> list[StoredDatabase]:
    """Return the current and former databases of all policies. Blocks."""
    entries_by_database: dict[tuple[str, str | None], list[_LocationEntry]] = {}
    for entry in ledger.peek_sync(_entries):
        entries_by_database.setdefault((entry.policy, entry.location), []).append(entry)
    return [
        StoredDatabase(
            policy=policy,
            location=location,
            is_current=any(entry.job.startswith(_CURRENT) for entry in entries),
            addresses=frozenset(entry.address for entry in entries if entry.address),
        )
        for (policy, location), entries in entries_by_database.items()
    ]


def update_locations(ledger: Ledger, locations: Mapping[str, str | None], *, address: str = "") -> None:
    """Store the current databases of some policies. Blocks.

    ``address`` is where the caller has opened the ledger. A replaced database is kept as a former one.
    """
    wanted = [job for policy, location in sorted(locations.items()) for job in _jobs(policy, location, address)]

    def update(tx: Tx, now: int) -> None:
        entries = _entries(tx)
        for entry in entries:
            if entry.job.startswith(_CURRENT) and entry.policy in locations and entry.job not in wanted:
                tx.run(sql("maintenance_forget"), (entry.job,))
                # An earlier release wrote no other entry.
                tx.run(sql("maintenance_set"), (_USED + json.dumps([entry.policy, entry.location, ""]), now))
        for database in locations.items():
            used = [entry for entry in entries if entry.address and (entry.policy, entry.location) == database]
            for entry in sorted(used, key=lambda entry: -entry.stored_at)[_MAX_ADDRESSES:]:
                tx.run(sql("maintenance_forget"), (entry.job,))
        for job in wanted:
            tx.run(sql("maintenance_set"), (job, now))

    stored = ledger.peek_sync(_entries) if locations else []
    if set(wanted) - {entry.job for entry in stored}:
        ledger.transact_sync(update, "maintenance")


def forget_databases(ledger: Ledger, databases: Iterable[StoredDatabase]) -> None:
    """Delete some of the stored databases. Blocks."""
    keys = {(database.policy, database.location) for database in databases}

    def delete(tx: Tx, now: int) -> None:
        for entry in _entries(tx):
            if (entry.policy, entry.location) in keys:
                tx.run(sql("maintenance_forget"), (entry.job,))

    if keys:
        ledger.transact_sync(delete, "maintenance")


def _jobs(policy: str, location: str | None, address: str) -> list[str]:
    """Return the names of the entries for a policy's current database."""
    used = [_USED + json.dumps([policy, location, address])] if address and is_url(location) else []
    return [_CURRENT + json.dumps([policy, location]), *used]


def _entries(tx: Tx) -> list[_LocationEntry]:
    rows = tx.rows(sql("maintenance_jobs"), ("archives __ [%",))
    return [_LocationEntry(job, stored_at, *json.loads(job[job.index("[") :])) for job, stored_at in rows]
