"""Timelines of events, destinations and replays."""

import json
from collections.abc import Iterator, Sequence
from typing import Final

from redrive.access import lookup
from redrive.access.audit_descriptions import AuditChange, target_destinations
from redrive.access.declaration import BY_TENANT, declaration_of, get, operation
from redrive.domain.actor import (
    DEFAULT_TENANT,
    Role,
    can_access,
    has_limited_scope,
    is_unrestricted_actor,
    tenants_of,
    within_tenant,
)
from redrive.domain.identity import from_text, to_text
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

    @operation(Role.VIEWER, "view timelines", BY_TENANT, get("/history", "show_history"))
    def timeline(self, subject: str, *, tenant: str = "default", actor: str = "library") -> Sequence[TimelineEntry]:
        """Return the timeline of an event, destination or replay, oldest first.

        Args:
            subject: Event, replay or destination ID (``evt_``, ``rdr_``, ``dst_``), or a destination name.
            tenant: Tenant that owns the subject. With ``default``, an ID can belong to any tenant.
            actor: User whose permissions apply.

        Raises:
            NotFound: The subject does not exist, or the actor may not access it.
        """
        subject = subject.strip()
        user = actor if tenant == "default" else within_tenant(actor, tenant)
        read_entries = {"evt_": _event_entries, "rdr_": _replay_entries}.get(subject[:4], _destination_entries)
        entries = self._ledger.read_sync(lambda tx: read_entries(tx, subject, user))
        return sorted(entries, key=lambda entry: entry.at)

    @operation(Role.VIEWER, "view timelines", BY_TENANT, composed=True)
    def event(self, event_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]:
        """Return the combined timeline of an event's deliveries. Each entry's ``facts`` identify the delivery."""
        from_text("evt", event_id.strip())
        return self.timeline(event_id, actor=actor)

    @operation(Role.VIEWER, "view timelines", BY_TENANT, composed=True)
    def destination(self, destination_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]:
        """Return a destination's audit entries, throttling, circuit breaker changes, dead letters and replays."""
        return self.timeline(destination_id, actor=actor)

    @operation(Role.VIEWER, "view timelines", BY_TENANT, composed=True)
    def redrive(self, replay_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]:
        """Return a replay's timeline: planning, approval, start, halts and delivery outcomes."""
        from_text("rdr", replay_id.strip())
        return self.timeline(replay_id, actor=actor)


def destination_changes(ledger: Ledger, destination_id: str, actor: str) -> list[TimelineEntry]:
    """Return a destination's audit entries and throttling, newest first. Dead letters would crowd them off a page."""
    declaration_of(History.destination).authorize(actor)

    def query(tx: Tx) -> list[TimelineEntry]:
        destination = lookup.resolve_limit_scope(tx, actor, Gate(GateKind.DESTINATION, destination_id)).name
        return [*_audit_entries(tx, destination, actor), *_throttling_entries(tx, destination)]

    return sorted(ledger.read_sync(query), key=lambda entry: entry.at)[::-1]


def _event_entries(tx: Tx, event_id: str, actor: str) -> list[TimelineEntry]:
    raw_id = lookup.resolve_event(tx, actor, event_id)
    entries: list[TimelineEntry] = []
    deliveries = tx.rows(sql("event_whole"), (raw_id, MAX_ENTRIES + 1))
    labels = scope_names.find_labels(tx, tenants_of(actor), (destination for _, _, destination in deliveries))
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
    return entries


def _replay_entries(tx: Tx, replay_id: str, actor: str) -> list[TimelineEntry]:
    replay = lookup.resolve_replay(tx, actor, replay_id)
    fallback_name = plan_wording(replay.selection).missing_delivery
    entries = list(_audit_entries(tx, replay.id, actor))
    for raw_id, state, reason, at, *_ in tx.rows(sql("replay_items"), (replay.number, 0, 0, MAX_ENTRIES)):
        if state in _RESULT_PHRASES:
            name = fallback_name if raw_id is None else to_text("dlv", bytes(raw_id))
            text = f"{name} {_RESULT_PHRASES[state]}" + (f": {reason}" if reason else "")
            entries.append(TimelineEntry(at, state, text, {"why": reason}))
    if replay.selected > MAX_ENTRIES:
        text = (
            f"showing the first {MAX_ENTRIES} of {replay.selected:,} deliveries; see: redrive replay items {replay.id}"
        )
        facts = {"told": MAX_ENTRIES, "selected": replay.selected}
        entries.append(TimelineEntry(max(entry.at for entry in entries), "cut", text, facts))
    return entries


def _destination_entries(tx: Tx, name: str, actor: str) -> list[TimelineEntry]:
    destination = _resolve_destination(tx, name, actor)
    return [
        *_audit_entries(tx, destination, actor),
        *_throttling_entries(tx, destination),
        *_dead_letter_entries(tx, destination, actor),
        *_recent_replay_entries(tx, destination, actor),
    ]


def _resolve_destination(tx: Tx, name: str, actor: str) -> str:
    """Return a webhook destination's ID, or else the name of a job destination, which all tenants share."""
    may_be_job_destination = not has_limited_scope(actor) and not lookup.find_destination(
        tx, actor, name, DEFAULT_TENANT
    )
    if may_be_job_destination and scope_names.is_known_name(tx, Gate(GateKind.DESTINATION, name)):
        return name
    return lookup.resolve_destination(tx, actor, name, DEFAULT_TENANT).destination_id


def _throttling_entries(tx: Tx, destination: str) -> Iterator[TimelineEntry]:
    """Yield a destination's circuit breaker changes, and the throttling that its responses caused."""
    changes = limit_scopes.history(tx, Gate(GateKind.DESTINATION, destination), MAX_ENTRIES + 1)
    if len(changes) > MAX_ENTRIES:
        oldest_at, *_ = changes[MAX_ENTRIES - 1]
        text = f"showing the latest {MAX_ENTRIES} circuit breaker and throttling changes"
        yield TimelineEntry(oldest_at, "cut", text, {"told": MAX_ENTRIES})
    for at, until, kind, reason in changes[:MAX_ENTRIES]:
        text = f"{kind.replace('_', ' ')}: {reason}" + ("" if until is None else f", until {format_utc(until)}")
        yield TimelineEntry(at, kind, text, {"reason": reason})


def _recent_replay_entries(tx: Tx, destination: str, actor: str) -> Iterator[TimelineEntry]:
    """Yield the audit entries of the latest replays that include a destination."""
    replays = replay_plans.list_replays(tx, limit=MAX_RECENT)
    for replay in replays:
        destinations = {group["destination"] for group in replay.shown.get("groups", ())}
        if destination in destinations and lookup.can_view_replay(actor, replay):
            yield from _audit_entries(tx, replay.id, actor)
    if len(replays) == MAX_RECENT and is_unrestricted_actor(actor):
        text = f"only the latest {MAX_RECENT} replays were searched; see: redrive replay list"
        yield TimelineEntry(replays[-1].created_at, "cut", text, {"told": MAX_RECENT})


def _audit_entries(tx: Tx, target: str, actor: str) -> Iterator[TimelineEntry]:
    """Yield a target's audit entries, oldest first."""
    page = search.search_audit(tx, AuditFilter(target=target), None, MAX_ENTRIES)
    labels = scope_names.find_labels(tx, tenants_of(actor), target_destinations(page.items))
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
        text = f"{dead_letter.delivery} is a dead letter: {dead_letter.cause}, last {dead_letter.category}"
        if dead_letter.last_status is not None:
            text += f" {dead_letter.last_status}"
        yield TimelineEntry(
            dead_letter.died_at, "dead_letter", text, {"delivery": dead_letter.delivery, "state": dead_letter.state}
        )
