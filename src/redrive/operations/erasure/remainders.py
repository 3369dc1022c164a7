"""The kinds of ledger data that an erasure cannot remove, with their reasons."""

import json
from collections.abc import Iterator
from typing import Final

from redrive.ledger.statements import sql
from redrive.ledger.tables.audit_tenants import SEVERAL_TENANTS, UNKNOWN_TENANT
from redrive.ledger.tx import Tx
from redrive.operations.erasure.records import ErasureRemainder

_REASONS: Final = {
    "erasure_record": "the erasure's own record and audit entries keep the tenant's name, the actor and the reason",
    "shared_audit_entries": "these audit entries list the tenant's name together with other tenants",
    "unattributed_audit_entries": "these audit entries may concern any tenant, because their targets no longer exist",
    "shared_replay": "this replay of several tenants keeps its reason, filters, event types, counts and item list",
    "shared_limit": "the tenant used this limit scope, whose limit, pause or circuit breaker can apply to others too",
    "tombstones": "deliveries that ledger retention deleted earlier leave hashes, broker message IDs and the "
    "history of their job destinations, which name no tenant and stay until they expire",
    "broker_messages": "brokers can still have the tenant's messages; the ledger keeps hashes of their IDs and bodies, "
    "which name no tenant, so that it never imports or consumes them",
    "later_data": "these records were created after the erasure finished; to delete them, erase the tenant again",
}
_STORAGE_REASONS: Final = {
    "sqlite": "deleted rows can remain in backups, free pages and the write-ahead log; to clear the last two, stop all "
    "processes that use the ledger and run in sqlite3: VACUUM; PRAGMA wal_checkpoint(TRUNCATE)",
    "postgres": "deleted rows remain in backups, and in PostgreSQL's data files, write-ahead log and planner "
    "statistics until it overwrites them",
}


def remainder(kind: str, count: int | None = 1, name: str | None = None) -> ErasureRemainder:
    """Describe remaining data of a known kind."""
    return ErasureRemainder(kind=kind, count=count, reason=_REASONS[kind], name=name)


def find_remainders(tx: Tx, tenant: str) -> Iterator[ErasureRemainder]:
    """Yield the remaining data that no step reports."""
    for kind, params in (
        ("shared_audit_entries", (SEVERAL_TENANTS, json.dumps(tenant))),
        ("unattributed_audit_entries", (UNKNOWN_TENANT, None)),
    ):
        ((entries,),) = tx.rows(sql("audit_count_containing"), params)
        if entries:
            yield remainder(kind, entries)
    if messages := tx.rows(sql("message_tombstones_count"), (tenant,))[0][0]:
        yield remainder("broker_messages", messages)
    if tx.rows(sql("erase_any_tombstone")):
        yield remainder("tombstones", None)
    yield remainder("erasure_record")
    yield ErasureRemainder(kind="storage", count=None, reason=_STORAGE_REASONS[tx.dialect])
