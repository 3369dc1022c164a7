"""Timelines of events, destinations and replays."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from typing import Final

from redrive.access import lookup
from redrive.access.declaration import BY_TENANT, operation
from redrive.domain.actor import Role, sees, sees_all, tenants_of
from redrive.domain.gates import Gate, GateKind
from redrive.domain.identity import to_text
from redrive.ledger.base import Ledger
from redrive.ledger.limits import gate_names, gates
from redrive.ledger.queries import search, timeline
from redrive.ledger.queries.filters import AuditFilter, DeadLetterFilter
from redrive.ledger.records import TimelineEntry
from redrive.ledger.statements import sql
from redrive.ledger.tables import redrives
from redrive.ledger.times import utc
from redrive.ledger.tx import Tx
from redrive.operations.audit_descriptions import AuditChange

MOST: Final = 500
"""Maximum number of audit entries (the newest) and of deliveries in a timeline."""


LATELY: Final = 100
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
            raw_id, labels = lookup.event(tx, actor, event_id), gate_names.labels(tx, tenants_of(actor))
            entries: list[TimelineEntry] = []
            for seq, delivery_id, destination in tx.rows(sql("event_whole"), (raw_id, MOST)):
                delivery_facts = {"delivery": to_text("dlv", delivery_id), "destination": destination}
                name = labels.get(destination, destination)
                entries += (
                    TimelineEntry(entry.at, entry.kind, f"{name}: {entry.text}", {**entry.facts, **delivery_facts})
                    for entry in timeline.timeline(tx, seq, counted=sees_all(actor))
                )
            return sorted(entries, key=lambda entry: entry.at)

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view timelines", BY_TENANT)
    def destination(self, destination_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]:
        """Return a destination's audit entries, circuit breaker changes and throttling caused by its responses."""

        def query(tx: Tx) -> list[TimelineEntry]:
            gate = lookup.gate(tx, actor, Gate(GateKind.DESTINATION, destination_id))
            gate_entries = [
                TimelineEntry(
                    at, kind, f"{kind.replace('_', ' ')}: {reason}" + _until_suffix(until), {"reason": reason}
                )
                for at, until, kind, reason in gates.history(tx, gate, MOST)
            ]
            return sorted([*_audit_entries(tx, gate.name, actor), *gate_entries], key=lambda entry: entry.at)

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view timelines", BY_TENANT)
    def dead_letters(self, destination_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]:
        """Return a timeline of a destination's recent dead letters and replays."""

        def query(tx: Tx) -> list[TimelineEntry]:
            resolved_id = lookup.gate(tx, actor, Gate(GateKind.DESTINATION, destination_id)).name
            entries, replays = list(_dead_letter_entries(tx, resolved_id, actor)), redrives.listed(tx, limit=LATELY)
            for replay in replays:
                if lookup.sees_replay(actor, replay) and any(
                    group["destination"] == resolved_id for group in replay.shown.get("groups", ())
                ):
                    entries += _audit_entries(tx, replay.id, actor)
            if len(replays) == LATELY and sees_all(actor):
                text = f"only the latest {LATELY} replays were searched; see: redrive plan list"
                entries.append(TimelineEntry(replays[-1].created_at, "cut", text, {"told": LATELY}))
            return sorted(entries, key=lambda entry: entry.at)

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view timelines", BY_TENANT)
    def redrive(self, redrive_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]:
        """Return a replay's timeline: planning, approval, start, halts and delivery outcomes.

        Raises:
            NotFound: The replay does not exist.
        """

        def query(tx: Tx) -> list[TimelineEntry]:
            replay = lookup.replay(tx, actor, redrive_id)
            fallback_name = "an event" if replay.is_resend else "a delivery since deleted by ledger retention"
            result_entries = [
                TimelineEntry(
                    at,
                    state,
                    f"{_delivery_id_text(raw_id) or fallback_name} {_RESULT_PHRASES[state]}"
                    + (f": {reason}" if reason else ""),
                    {"why": reason},
                )
                for raw_id, state, reason, at, *_ in tx.rows(sql("redrive_items"), (replay.number, 0, 0, MOST))
                if state in _RESULT_PHRASES
            ]
            entries = sorted([*_audit_entries(tx, replay.id, actor), *result_entries], key=lambda entry: entry.at)
            if replay.selected > MOST:
                text = (
                    f"showing the first {MOST} of {replay.selected:,} deliveries; see: redrive plan items {replay.id}"
                )
                entries.append(TimelineEntry(entries[-1].at, "cut", text, {"told": MOST, "selected": replay.selected}))
            return entries

        return self._ledger.read_sync(query)


def _audit_entries(tx: Tx, target: str, actor: str) -> Iterator[TimelineEntry]:
    """Yield a target's audit entries, oldest first."""
    labels = gate_names.labels(tx, tenants_of(actor))
    for entry in reversed(search.search_audit(tx, AuditFilter(target=target), None, MOST).items):
        change = AuditChange.of(entry, labels)
        text = f"{change.did} by {entry.actor}" + (f": {entry.reason}" if entry.reason else "")
        text += f" ({change.change})" if change.change else ""
        facts = {"entry": entry.entry, "actor": entry.actor, "reason": entry.reason, "change": change.change}
        if not sees_all(actor):
            del facts["entry"]  # entry numbers reveal other tenants' activity
        if entry.action == "destination.tested":
            facts["ok"] = bool(json.loads(entry.after or "{}").get("ok"))
        yield TimelineEntry(entry.at, entry.action, text, facts)


def _dead_letter_entries(tx: Tx, destination_id: str, actor: str) -> Iterator[TimelineEntry]:
    """Yield a destination's latest dead letters in any state, with a notice if the list is truncated."""
    filters = lookup.narrow(tx, actor, DeadLetterFilter(destination=destination_id, state=None))
    page = search.search_dead(tx, filters, None, LATELY)
    if page.next is not None:
        text = f"showing the latest {LATELY} dead letters; see: redrive dead list --destination {destination_id}"
        yield TimelineEntry(page.items[-1].died_at, "cut", text, {"told": LATELY})
    for dead_letter in page.items:
        if not sees(actor, dead_letter.tenant, dead_letter.event_type):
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
    return "" if at is None else f", until {utc(at)}"
