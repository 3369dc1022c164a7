"""The databases of each cleanup policy that stores archives or jobs, so that these outlive the policy.

A database is stored as the policy's ``database`` setting without credentials. A URL also has the addresses of the
ledger at the time, by which a copy of the ledger is recognised.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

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


def is_url(location: str | None) -> bool:
    """Return whether a location means the same database in every environment."""
    return location is not None and not location.startswith("env:")


def read_locations(ledger: Ledger) -> dict[str, str | None]:
    """Return each policy's current location. Blocks."""
    return {database.policy: database.location for database in read_databases(ledger) if database.is_current}


def read_databases(ledger: Ledger) -> list[StoredDatabase]:
    """Return the current and former databases of all policies. Blocks."""
    addresses: defaultdict[tuple[str, str | None], set[str]] = defaultdict(set)
    current = set()
    for policy, location, address, is_current in ledger.peek_sync(lambda tx: tx.rows(sql("sweep_databases"))):
        addresses[policy, location].add(address)
        if is_current:
            current.add((policy, location))
    return [
        StoredDatabase(*database, is_current=database in current, addresses=frozenset(stored - {""}))
        for database, stored in addresses.items()
    ]


def update_locations(ledger: Ledger, locations: Mapping[str, str | None], *, address: str = "") -> None:
    """Store the current databases of some policies. Blocks.

    ``address`` is where the caller has opened the ledger. A replaced database is kept as a former one.
    """
    databases = sorted(locations.items())
    with_address = [(policy, location) for policy, location in databases if address and is_url(location)]

    def update(tx: Tx, now: int) -> None:
        tx.many(sql("sweep_databases_retire"), databases)
        tx.many(sql("sweep_database_store"), [(*database, "", now) for database in databases])
        tx.many(sql("sweep_database_trim"), [(*database, _MAX_ADDRESSES) for database in with_address])
        tx.many(sql("sweep_database_store"), [(*database, address, now) for database in with_address])

    stored = read_databases(ledger) if locations else []
    current = {(database.policy, database.location) for database in stored if database.is_current}
    reached = {(database.policy, database.location) for database in stored if address in database.addresses}
    if not (current.issuperset(databases) and reached.issuperset(with_address)):
        ledger.transact_sync(update, "maintenance")


def forget_databases(ledger: Ledger, databases: Iterable[StoredDatabase]) -> None:
    """Delete some of the stored databases. Blocks."""
    if keys := [(database.policy, database.location) for database in databases]:
        ledger.transact_sync(lambda tx, now: tx.many(sql("sweep_database_delete"), keys), "maintenance")
