"""Timelines of events, destinations and replays."""

import json
from collections.abc import Iterator, Sequence
from typing import Final

from redrive.access import lookup
from redrive.access.audit_descriptions import AuditChange
from redrive.access.declaration import BY_TENANT, operation
from redrive.domain.actor import Role, can_access, is_unrestricted_actor, tenants_of
from redrive.domain.identity import to_text
from redrive.domain.limits import Gate, GateKind
from redrive.domain.plan_wording import plan_wording
from redrive.ledger.base import Ledger
from redrive.ledger.limits import limit_scopes, scope_names
from redrive.ledger.queries import search, timeline
from redrive.ledger.queries.criteria import AuditFilter, DeadLetterFilter
from redrive.ledger.queries.own_reasons import readable_entry
from redrive.ledger.records import TimelineEntry
from redrive.ledger.statements import sql
from redrive.ledger.tables import replay_plans
from redrive.ledger.times import format_utc
from redrive.ledger.tx import Tx

MAX_ENTRIES: Final = 500
"""Maximum number of audit entries (the newest) and of deliveries in a timeline."""


MAX_RECENT: Final = 100
"""Maximum number of recent dead letters and replays in a destination's timeline."""
_RESULT_PHRASES: Final = {"delivered": "was delivered", "failed": "failed again", "skipped": "was skipped"}


class History:
    """Timelines of events, destinations and replays, each read from one snapshot and sorted oldest first.

    Methods block. In a coroutine, call them with ``asyncio.to_thread``.
    """

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    @operation(Role.VIEWER, "view timelines", BY_TENANT)
    def event(self, event_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]:
        """Return the combined timeline of an event's deliveries. Each entry's ``facts`` identify the delivery.

        Raises:
            NotFound: The event does not exist.
        """

        def query(tx: Tx) -> list[TimelineEntry]:
            raw_id, labels = (
                lookup.resolve_event(tx, actor, event_id),
                scope_names.destination_labels(tx, tenants_of(actor)),
            )
            entries: list[TimelineEntry] = []
            deliveries = tx.rows(sql("event_whole"), (raw_id, MAX_ENTRIES + 1))
            for seq, delivery_id, destination in deliveries[:MAX_ENTRIES]:
                delivery_facts = {"delivery": to_text("dlv", delivery_id), "destination": destination}
                name = labels.get(destination, destination)
                entries += (
                    TimelineEntry(entry.at, entry.kind, f"{name}: {entry.text}", {**entry.facts, **delivery_facts})
                    for entry in timeline.timeline(tx, seq, sees_all=is_unrestricted_actor(actor))
                )
            if len(deliveries) > MAX_ENTRIES:
                text = f"showing the first {MAX_ENTRIES} deliveries; see: redrive delivery list --event-id {event_id}"
                entries.append(TimelineEntry(max(entry.at for entry in entries), "cut", text, {"told": MAX_ENTRIES}))
            return sorted(entries, key=lambda entry: entry.at)

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view timelines", BY_TENANT)
    def destination(self, destination_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]:
        """Return a destination's audit entries, circuit breaker changes and throttling caused by its responses."""

        def query(tx: Tx) -> list[TimelineEntry]:
            scope = lookup.resolve_limit_scope(tx, actor, Gate(GateKind.DESTINATION, destination_id))
            changes = limit_scopes.history(tx, scope, MAX_ENTRIES + 1)
            scope_entries = [
                TimelineEntry(
                    at, kind, f"{kind.replace('_', ' ')}: {reason}" + _until_suffix(until), {"reason": reason}
                )
                for at, until, kind, reason in changes[:MAX_ENTRIES]
            ]
            if len(changes) > MAX_ENTRIES:
                text = f"showing the latest {MAX_ENTRIES} circuit breaker and throttling changes"
                scope_entries.insert(0, TimelineEntry(scope_entries[-1].at, "cut", text, {"told": MAX_ENTRIES}))
            return sorted([*_audit_entries(tx, scope.name, actor), *scope_entries], key=lambda entry: entry.at)

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view timelines", BY_TENANT)
    def dead_letters(self, destination_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]:
        """Return a timeline of a destination's recent dead letters and replays."""

        def query(tx: Tx) -> list[TimelineEntry]:
            resolved_id = lookup.resolve_limit_scope(tx, actor, Gate(GateKind.DESTINATION, destination_id)).name
            entries, replays = (
                list(_dead_letter_entries(tx, resolved_id, actor)),
                replay_plans.list_replays(tx, limit=MAX_RECENT),
            )
            for replay in replays:
                if lookup.can_view_replay(actor, replay) and any(
                    group["destination"] == resolved_id for group in replay.shown.get("groups", ())
                ):
                    entries += _audit_entries(tx, replay.id, actor)
            if len(replays) == MAX_RECENT and is_unrestricted_actor(actor):
                text = f"only the latest {MAX_RECENT} replays were searched; see: redrive replay list"
                entries.append(TimelineEntry(replays[-1].created_at, "cut", text, {"told": MAX_RECENT}))
            return sorted(entries, key=lambda entry: entry.at)

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view timelines", BY_TENANT)
    def redrive(self, replay_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]:
        """Return a replay's timeline: planning, approval, start, halts and delivery outcomes.

        Raises:
            NotFound: The replay does not exist.
        """

        def query(tx: Tx) -> list[TimelineEntry]:
            replay = lookup.resolve_replay(tx, actor, replay_id)
            fallback_name = plan_wording(replay.selection).missing_delivery
            result_entries = [
                TimelineEntry(
                    at,
                    state,
                    f"{_delivery_id_text(raw_id) or fallback_name} {_RESULT_PHRASES[state]}"
                    + (f": {reason}" if reason else ""),
                    {"why": reason},
                )
                for raw_id, state, reason, at, *_ in tx.rows(sql("replay_items"), (replay.number, 0, 0, MAX_ENTRIES))
                if state in _RESULT_PHRASES
            ]
            entries = sorted([*_audit_entries(tx, replay.id, actor), *result_entries], key=lambda entry: entry.at)
            if replay.selected > MAX_ENTRIES:
                text = (
                    f"showing the first {MAX_ENTRIES} of {replay.selected:,} deliveries; "
                    f"see: redrive replay items {replay.id}"
                )
                entries.append(
                    TimelineEntry(entries[-1].at, "cut", text, {"told": MAX_ENTRIES, "selected": replay.selected})
                )
            return entries

        return self._ledger.read_sync(query)


def _audit_entries(tx: Tx, target: str, actor: str) -> Iterator[TimelineEntry]:
    """Yield a target's audit entries, oldest first."""
    labels = scope_names.destination_labels(tx, tenants_of(actor))
    page = search.search_audit(tx, AuditFilter(target=target), None, MAX_ENTRIES)
    if page.next is not None:
        text = f"showing the latest {MAX_ENTRIES} audit entries; see: redrive ledger audit list --target {target}"
        yield TimelineEntry(page.items[-1].at, "cut", text, {"told": MAX_ENTRIES})
    for stored in reversed(page.items):
        entry = stored if is_unrestricted_actor(actor) else readable_entry(tx, stored)
        change = AuditChange.of(entry, labels)
        text = f"{change.did} by {entry.actor}" + (f": {entry.reason}" if entry.reason else "")
        text += f" ({change.change})" if change.change else ""
        facts = {"entry": entry.entry, "actor": entry.actor, "reason": entry.reason, "change": change.change}
        if not is_unrestricted_actor(actor):
            del facts["entry"]  # entry numbers reveal other tenants' activity
        if entry.action == "destination.tested":
            facts["ok"] = bool(json.loads(entry.after or "{}").get("ok"))
        yield TimelineEntry(entry.at, entry.action, text, facts)


def _dead_letter_entries(tx: Tx, destination_id: str, actor: str) -> Iterator[TimelineEntry]:
    """Yield a destination's latest dead letters in any state, with a notice if the list is truncated."""
    filters = lookup.restrict_filters(tx, actor, DeadLetterFilter(destination=destination_id, state=None))
    page = search.search_dead(tx, filters, None, MAX_RECENT)
    if page.next is not None:
        text = f"showing the latest {MAX_RECENT} dead letters; see: redrive dead list --destination {destination_id}"
        yield TimelineEntry(page.items[-1].died_at, "cut", text, {"told": MAX_RECENT})
    for dead_letter in page.items:
        if not can_access(actor, dead_letter.tenant, dead_letter.event_type):
            continue
        last_failure = (
            dead_letter.category
            if dead_letter.last_status is None
            else f"{dead_letter.category} {dead_letter.last_status}"
        )
        text = f"{dead_letter.delivery} is a dead letter: {dead_letter.cause}, last {last_failure}"
        yield TimelineEntry(
            dead_letter.died_at, "dead_letter", text, {"delivery": dead_letter.delivery, "state": dead_letter.state}
        )


def _delivery_id_text(delivery_id: bytes | None) -> str | None:
    return None if delivery_id is None else to_text("dlv", bytes(delivery_id))


def _until_suffix(at: int | None) -> str:
    return "" if at is None else f", until {format_utc(at)}"
