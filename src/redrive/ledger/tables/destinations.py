"""Destinations, their subscriptions and event schemas, as rows. What they mean is the webhooks layer's business.

Every change draws a new random registry number, so that a cached copy is known to be stale, and one taken from a
transaction that was rolled back is never mistaken for a later one.
"""

from __future__ import annotations

import json
import secrets
from collections.abc import Sequence
from typing import Final, NamedTuple

from redrive.domain.delivery import Hold
from redrive.domain.policy import Policy
from redrive.ledger.statements import sql, steady
from redrive.ledger.tx import Tx

_NEWEST: Final = 5_000
"""Deliveries among which it is looked for a repeat that the present receiver has reported."""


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
    """When it is tried again: it was disabled by itself."""
    probe_seq: int | None = None
    """The delivery that tries it."""
    announced_at: int | None = None


def revision(tx: Tx) -> int:
    """The registry's number: another one after every change."""
    number: int = tx.rows(sql("registry_revision"))[0][0]
    return number


def touch(tx: Tx) -> None:
    """Say that the registry changed."""
    tx.run(sql("registry_touch"), (secrets.randbits(62),))


def insert(tx: Tx, row: DestinationRow, filters: Sequence[str], policy: Policy) -> bool:
    """Add a destination whose deliveries are granted ``policy``; False when the tenant has one of that name."""
    if not tx.run(sql("destination_insert"), row[:11]):
        return False
    _grant(tx, row.destination_id, policy)
    tx.many(sql("subscription_insert"), [(row.destination_id, text) for text in filters])
    touch(tx)
    return True


def update(tx: Tx, row: DestinationRow, filters: Sequence[str], policy: Policy) -> None:
    """Replace a destination's settings, subscriptions and policy; its ID, tenant and name stay."""
    tx.run(
        sql("destination_update"),
        (row.destination_id, row.scope, row.url, row.settings, row.updated_at),
    )
    _grant(tx, row.destination_id, policy)
    tx.run(sql("subscription_clear"), (row.destination_id,))
    tx.many(sql("subscription_insert"), [(row.destination_id, text) for text in filters])
    touch(tx)


def set_credential(tx: Tx, destination_id: str, credential: str | None) -> None:
    """Destinations that share a credential scope are blocked together."""
    tx.run(sql("destination_credential"), (destination_id, credential))


def _grant(tx: Tx, destination_id: str, policy: Policy) -> None:
    """Where the database fans events out by itself, it has to know what each destination grants."""
    if tx.dialect == "postgres":
        version = policy.version
        tx.run(sql("policy_insert"), (version, policy.spec()))
        tx.run(sql("destination_policy"), (destination_id, version, policy.max_attempts, policy.max_age))


def find(tx: Tx, destination_id: str) -> DestinationRow | None:
    """A destination by its ID."""
    rows = tx.rows(sql("destination_find"), (destination_id,))
    return DestinationRow._make(rows[0]) if rows else None


def find_named(tx: Tx, tenant: str, name: str) -> DestinationRow | None:
    """A tenant's destination by name."""
    rows = tx.rows(sql("destination_find_named"), (tenant, name))
    return DestinationRow._make(rows[0]) if rows else None


def listed(tx: Tx, tenant: str | None) -> list[DestinationRow]:
    """Every destination, of one tenant or of all, by tenant and name."""
    return [DestinationRow._make(row) for row in tx.rows(sql("destination_list"), (tenant,))]


def filters_of(tx: Tx, destination_id: str) -> list[str]:
    """The event-type filters of a destination."""
    return [row[0] for row in tx.rows(sql("subscription_list"), (destination_id,))]


def set_enabled(tx: Tx, destination_id: str, enabled: bool, now: int, why: str | None) -> bool:
    """Enable or disable a destination; False: somebody has done so already."""
    if not tx.run(sql("destination_enable"), (destination_id, int(enabled), None if enabled else now, why, now)):
        return False
    touch(tx)
    return True


def hold_waiting(
    tx: Tx, now: int, destination_id: str, after: int, limit: int, *, hold: bool, actor: str, reason: str
) -> tuple[int, int]:
    """Hold, or release, up to ``limit`` waiting deliveries of a destination with a seq beyond ``after``.

    Returns how many changed and the last seq; fewer than ``limit`` means that none are left.
    """
    steady(tx, sort=False)
    off, on = int(Hold.NONE), int(Hold.DESTINATION_DISABLED)
    changed = tx.rows(sql("hold_destination"), (destination_id, limit, on if hold else off, off if hold else on, after))
    count, last = len(changed), max((row[0] for row in changed), default=after)
    trying = _trying(tx, destination_id) if hold else None
    if any(row[0] == trying for row in changed):
        tx.run(sql("hold_one"), (trying, off))  # that one is on its way
        changed = [row for row in changed if row[0] != trying]
    kind = "held" if hold else "released"
    tx.many(
        sql("transition_insert"),
        [(seq, now, kind, generation, fence, None, actor, reason) for seq, generation, fence in changed],
    )
    return count, last


def _trying(tx: Tx, destination_id: str) -> int | None:
    """The delivery that tries a disabled destination, if one does."""
    found = find(tx, destination_id)
    return None if found is None else found.probe_seq


def has_waiting(tx: Tx, destination_id: str) -> bool:
    """Whether anything waits for a destination and is not held."""
    steady(tx, sort=False)
    return bool(tx.rows(sql("hold_pending"), (destination_id,))[0][0])


def held_destinations(tx: Tx) -> set[str]:
    """The destinations that work is held for; as cheap as they are few, however much is held."""
    steady(tx, sort=False)
    return {row[0] for row in tx.rows(sql("hold_destinations"))}


def receiver_duplicates(tx: Tx, destination_id: str) -> int:
    """How many attempts a destination's receiver called duplicates."""
    return sum(row[0] for row in tx.rows(sql("receiver_duplicate_find"), (destination_id,)))


def recognised(tx: Tx, destination_id: str, since: int) -> int:
    """How many repeats a destination's receiver has reported: it recognises what it was sent from ``since`` on.

    0 where the URL was changed after that, since who is there now may have seen none of it; and where none was reported
    since it was changed, as far as the newest deliveries tell.
    """
    changes = tx.rows(sql("destination_changes"), (destination_id,))
    moved_at = max((at for at, after in changes if "url" in json.loads(after or "{}")), default=None)
    if moved_at is not None and (
        moved_at > since or not tx.rows(sql("receiver_duplicate_since"), (destination_id, moved_at, _NEWEST))[0][0]
    ):
        return 0
    return receiver_duplicates(tx, destination_id)


class Tested(NamedTuple):
    """A test request to a destination."""

    at: int
    works: bool


def last_test(tx: Tx, destination_id: str, since: int) -> Tested | None:
    """The last test of a destination after ``since``; None: there was none."""
    rows = tx.rows(sql("audit_newest"), (destination_id, "destination.tested", since))
    return Tested(rows[0][0], bool(json.loads(rows[0][1] or "{}").get("ok"))) if rows else None


def schemas(tx: Tx) -> list[tuple[str, str]]:
    """Every event type's JSON Schema, as stored."""
    return [(row[0], row[1]) for row in tx.rows(sql("event_schema_list"))]


def set_schema(tx: Tx, event_type: str, schema: str | None, now: int) -> None:
    """Set or (with None) remove an event type's schema."""
    if schema is None:
        tx.run(sql("event_schema_remove"), (event_type,))
    else:
        tx.run(sql("event_schema_set"), (event_type, schema, now))
    touch(tx)
