"""Storage of webhook destinations, subscriptions and event schemas. The webhooks package interprets the rows.

Every change sets a new registry revision, which invalidates cached copies. Revisions are random so that one read in a
rolled-back transaction cannot be mistaken for a later one.
"""

import json
import secrets
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Final, NamedTuple

from redrive.domain.delivery import ReasonCode
from redrive.domain.internal import NO_OWNER
from redrive.domain.policy import ResolvedPolicy
from redrive.domain.services import ServiceRules, read_service
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tx import Tx

REMOVED_SUFFIX: Final = "~removed"
"""Appended to a removed destination's name, which frees the name. Users cannot choose a name with a tilde."""
_RECENT_SCAN_LIMIT: Final = 5_000
"""Number of recent deliveries searched for a duplicate reported by the destination's current URL."""


class DestinationRow(NamedTuple):
    """One destination, as stored. ``settings`` is JSON."""

    destination_id: str
    tenant: str
    name: str
    scope: str | None
    url: str
    enabled: int
    settings: str
    disabled_at: int | None
    disabled_why: str | None
    created_at: int
    updated_at: int
    probe_at: int | None = None
    """Time of the next trial delivery, if the destination was disabled automatically."""
    probe_seq: int | None = None
    """Seq of the current trial delivery."""
    announced_at: int | None = None
    disabled_code: str = ReasonCode.OTHER

    @property
    def removed(self) -> bool:
        """Whether the destination was removed. ``disabled_at`` and ``disabled_why`` then describe the removal."""
        return REMOVED_SUFFIX in self.name

    @property
    def is_internal(self) -> bool:
        """Whether the destination is one of the application's own services, which serves all tenants."""
        return self.tenant == NO_OWNER

    @property
    def service(self) -> ServiceRules | None:
        """The rules of an internal destination that the configuration has declared."""
        return read_service(self.settings) if self.is_internal else None

    @property
    def channels(self) -> tuple[str, ...]:
        """The channels to which the destination is restricted, if any."""
        return tuple(json.loads(self.settings).get("channels", ())) if '"channels":' in self.settings else ()


def revision(tx: Tx) -> int:
    """Return the registry revision, which changes whenever a destination or event schema does."""
    number: int = tx.rows(sql("registry_revision"))[0][0]
    return number


def bump_revision(tx: Tx) -> None:
    """Set a new registry revision to invalidate caches.

    This locks the ledger's row. To avoid deadlocks, call it before you change or delete a stored secret.
    """
    tx.run(sql("registry_touch"), (secrets.randbits(62),))


def insert(tx: Tx, row: DestinationRow, filters: Sequence[str], policy: ResolvedPolicy) -> bool:
    """Insert a destination with retry policy ``policy``. Return False if the tenant already uses the name."""
    if not tx.run(sql("destination_insert"), row[:11]):
        return False
    store_policy(tx, row.destination_id, policy)
    tx.many(sql("subscription_insert"), [(row.destination_id, event_filter) for event_filter in filters])
    bump_revision(tx)
    return True


def update(tx: Tx, row: DestinationRow, filters: Sequence[str], policy: ResolvedPolicy) -> None:
    """Replace a destination's settings, subscriptions and policy; its ID, tenant and name stay."""
    tx.run(
        sql("destination_update"),
        (row.destination_id, row.scope, row.url, row.settings, row.updated_at),
    )
    store_policy(tx, row.destination_id, policy)
    tx.run(sql("subscription_clear"), (row.destination_id,))
    tx.many(sql("subscription_insert"), [(row.destination_id, event_filter) for event_filter in filters])
    bump_revision(tx)


def remove(tx: Tx, now: int, row: DestinationRow, reason: str) -> str:
    """Remove one destination like :func:`remove_many`, and return its new name."""
    name = removed_name(row, lambda candidate: find_by_name(tx, row.tenant, candidate) is not None)
    remove_many(tx, now, [row._replace(name=name, updated_at=now)], reason)
    return name


def removed_name(row: DestinationRow, is_taken: Callable[[str], bool]) -> str:
    """Return the name that a destination gets when it is removed."""
    name = f"{row.name}{REMOVED_SUFFIX}"
    return f"{name}-{row.destination_id[-8:]}" if is_taken(name) else name


def remove_many(tx: Tx, now: int, renamed: Sequence[DestinationRow], reason: str) -> None:
    """Disable and unsubscribe destinations, delete their stored secrets, and store each ``name`` and ``updated_at``.

    Having no subscription means all events, so each gets one that matches none.
    """
    keys = [(row.destination_id,) for row in renamed]
    tx.many(sql("destination_remove"), [(row.destination_id, row.name, reason, now, row.updated_at) for row in renamed])
    tx.many(sql("subscription_clear"), keys)
    tx.many(sql("subscription_insert"), [(key, f"redrive.removed.{key}") for (key,) in keys])
    bump_revision(tx)
    tx.many(sql("stored_secret_clear"), keys)


def set_credential(tx: Tx, destination_id: str, credential: str | None) -> None:
    """Set a destination's credential scope. Destinations in the same scope are blocked together."""
    tx.run(sql("destination_credential"), (destination_id, credential))


def store_policy(tx: Tx, destination_id: str, policy: ResolvedPolicy) -> None:
    """Store a destination's retry policy on PostgreSQL, which needs it to fan out events in SQL."""
    if tx.dialect == "postgres":
        version = policy.version
        tx.run(sql("policy_insert"), (version, policy.spec()))
        tx.run(sql("destination_policy"), (destination_id, version, policy.max_attempts, policy.max_age))


def find(tx: Tx, destination_id: str) -> DestinationRow | None:
    """Return the destination with this ID, or None."""
    rows = tx.rows(sql("destination_find"), (destination_id,))
    return DestinationRow._make(rows[0]) if rows else None


def find_many(tx: Tx, destination_ids: Collection[str]) -> list[DestinationRow]:
    """Return the destinations that have one of these IDs."""
    rows = tx.rows(sql("destination_find_many"), (json.dumps(list(destination_ids)),)) if destination_ids else []
    return [DestinationRow._make(row) for row in rows]


def is_endpoint(tx: Tx, destination_id: str) -> bool:
    """Return whether a customer manages the destination."""
    return bool(tx.rows(sql("endpoint_exists"), (destination_id,)))


def find_by_name(tx: Tx, tenant: str, name: str) -> DestinationRow | None:
    """Return the tenant's destination with this name, or None."""
    rows = tx.rows(sql("destination_find_named"), (tenant, name))
    return DestinationRow._make(rows[0]) if rows else None


def list_destinations(tx: Tx, tenant: str | None) -> list[DestinationRow]:
    """Return the destinations of one tenant, or of all if ``tenant`` is None, ordered by tenant and name."""
    return [DestinationRow._make(row) for row in tx.rows(sql("destination_list"), (tenant,))]


def read_pages(tx: Tx, tenant: str | None, after: tuple[str, str], size: int) -> Iterator[list[DestinationRow]]:
    """Yield the rows of :func:`list_destinations` that follow a tenant and name, ``size`` at a time."""
    prefer_index_scans(tx, sort=False)
    position = max(after, (tenant or "", ""))
    while page := [DestinationRow._make(row) for row in tx.rows(sql("destination_page"), (*position, tenant, size))]:
        yield page
        if len(page) < size:
            return
        position = page[-1].tenant, page[-1].name


def filters_of(tx: Tx, destination_id: str) -> list[str]:
    """Return a destination's event type filters."""
    return [row[0] for row in tx.rows(sql("subscription_list"), (destination_id,))]


def set_enabled(
    tx: Tx, destination_id: str, enabled: bool, now: int, why: str | None, code: ReasonCode = ReasonCode.OTHER
) -> bool:
    """Enable or disable a destination. Return False if it was already in that state."""
    disabled_at, disabled_code = (None, None) if enabled else (now, code.value)
    if not tx.run(sql("destination_enable"), (destination_id, int(enabled), disabled_at, why, now, disabled_code)):
        return False
    bump_revision(tx)
    return True


def has_waiting(tx: Tx, destination_id: str) -> bool:
    """Return whether a destination has waiting deliveries that are not held."""
    prefer_index_scans(tx, sort=False)
    return bool(tx.rows(sql("hold_pending"), (destination_id,))[0][0])


def held_destinations(tx: Tx) -> set[str]:
    """Return the destinations with held deliveries, not counting those blocked by a lock or sequence."""
    prefer_index_scans(tx, sort=False)
    return {row[0] for row in tx.rows(sql("hold_destinations")) if row[0] is not None}


def receiver_duplicates(tx: Tx, destination_id: str) -> int:
    """Return the number of attempts that a destination's receiver reported as duplicates."""
    return sum(row[0] for row in tx.rows(sql("receiver_duplicate_find"), (destination_id,)))


def count_recognized_duplicates(tx: Tx, destination_id: str, since: int) -> int:
    """Count the duplicates that a receiver has reported, as a sign that it would also detect a resent delivery.

    ``since`` is the time from which the deliveries to resend were first sent.

    Returns 0 if the URL changed after ``since``, because the new receiver may not have seen those deliveries. Also
    returns 0 if the URL changed earlier and no recent delivery has been reported as a duplicate since then.
    """
    changes = tx.rows(sql("destination_changes"), (destination_id,))
    url_changed_at = max((at for at, after in changes if "url" in json.loads(after or "{}")), default=None)
    if url_changed_at is not None and (
        url_changed_at > since
        or not tx.rows(sql("receiver_duplicate_since"), (destination_id, url_changed_at, _RECENT_SCAN_LIMIT))[0][0]
    ):
        return 0
    return receiver_duplicates(tx, destination_id)


class StoredTestResult(NamedTuple):
    """The result of a test request to a destination."""

    at: int
    works: bool


def last_test(tx: Tx, destination_id: str, since: int) -> StoredTestResult | None:
    """Return a destination's latest test result after ``since``, or None."""
    rows = tx.rows(sql("audit_newest"), (destination_id, "destination.tested", since))
    return StoredTestResult(rows[0][0], bool(json.loads(rows[0][1] or "{}").get("ok"))) if rows else None


SchemaTexts = dict[tuple[str, int | None], str]
"""JSON Schemas by event type and version. The version is None for the schema of a whole type."""


def schemas(tx: Tx) -> SchemaTexts:
    """Return all stored JSON Schemas."""
    return {(event_type, version): text for event_type, version, text in tx.rows(sql("event_schema_list"))}


def set_schema(tx: Tx, event_type: str, schema: str | None, now: int, version: int | None = None) -> None:
    """Set or (with None) remove the schema of an event type, or of one of its versions."""
    key = (event_type,) if version is None else (event_type, version)
    if schema is None:
        tx.run(sql("event_schema_remove") if version is None else sql("version_schema_remove"), key)
    else:
        tx.run(sql("event_schema_set") if version is None else sql("version_schema_set"), (*key, schema, now))
    bump_revision(tx)
