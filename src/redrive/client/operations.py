"""Deliveries, dead letters and pauses, as :class:`~redrive.operations.operator_api.Operations` has them."""

from __future__ import annotations

import base64
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Any

from redrive.client.http import Http
from redrive.client.records import record
from redrive.domain.gates import Gate, GateKind
from redrive.domain.identity import Key
from redrive.errors import NotFound
from redrive.ledger.limits.gates import GateView
from redrive.ledger.limits.pauses import Board
from redrive.ledger.queries.criteria import NOWHERE, Explicit
from redrive.ledger.queries.filters import DeadFilter, DeliveryFilter
from redrive.ledger.queries.search import Page
from redrive.ledger.records import (
    AttemptView,
    Count,
    DeadCount,
    DeadLetterView,
    DeliveryView,
    PauseView,
    StatusView,
    TimelineEntry,
    iso,
)
from redrive.ledger.stats.fleet import DueView, Envelopes, ListedWorker
from redrive.ledger.stats.load import Load
from redrive.ledger.tables.retention import RetentionView
from redrive.operations.naming import Meant

PAGE = 50
_SHARED = ("tenant", "scope", "destination", "handler", "event_type", "category", "ambiguous", "redrive")


def times(since: int | None, until: int | None) -> dict[str, str | None]:
    """Bounds of time, as requests have them."""
    return {name: None if at is None else iso(at) for name, at in (("since", since), ("until", until))}


def dead_query(filters: DeadFilter) -> dict[str, Any]:
    """Which dead letters."""
    shared = {name: getattr(filters, name) for name in _SHARED}
    more = {name: getattr(filters, name) for name in ("cause", "status", "generation")}
    if isinstance(filters.destination, Explicit):
        shared["destination"] = NOWHERE
    if filters.deliveries is not None:
        more["deliveries"] = list(filters.deliveries)
    return {**shared, **more, **times(filters.since, filters.until)}


def _none(filters: DeadFilter) -> bool:
    """Whether they are of no delivery at all. An address cannot say that: an empty list is left out of it."""
    return filters.deliveries is not None and not filters.deliveries


class RemoteOperations:
    """Methods block."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def search(
        self, filters: DeliveryFilter | None = None, *, after: str | None = None, limit: int = PAGE
    ) -> Page[DeliveryView]:
        """Deliveries, newest first; ``Page.next`` is the cursor of the page after."""
        chosen = filters or DeliveryFilter()
        query = {
            **{name: getattr(chosen, name) for name in _SHARED},
            **times(chosen.since, chosen.until),
            "state": [one.label for one in chosen.dispositions or ()],
            "held": chosen.held,
            "event_id": chosen.event_key,
            "key": chosen.key,
        }
        page = self._http.get("/deliveries", after=after, limit=limit, **query)
        return Page([record(DeliveryView, one) for one in page["items"]], page["next"])

    def show(self, delivery_id: str) -> DeliveryView:
        """One delivery as it stands."""
        return record(DeliveryView, self._http.get(f"/deliveries/{delivery_id}"))

    def attempts(self, delivery_id: str) -> Sequence[AttemptView]:
        """Every attempt of a delivery that has ended, in order."""
        return [record(AttemptView, one) for one in self._http.get(f"/deliveries/{delivery_id}/attempts")["items"]]

    def timeline(self, delivery_id: str) -> Sequence[TimelineEntry]:
        """Everything the ledger knows about one delivery, in order of time."""
        return [record(TimelineEntry, one) for one in self._http.get(f"/deliveries/{delivery_id}/timeline")["items"]]

    def payload(self, delivery_id: str) -> tuple[str, bytes]:
        """Content type and bytes of a delivery's payload."""
        found = self._http.get(f"/deliveries/{delivery_id}/payload")
        return found["content_type"], base64.b64decode(found["payload_base64"])

    def cancel(self, delivery_id: str, *, reason: str, actor: str = "") -> bool:
        """Cancel a delivery. False: it is being attempted; the request is recorded."""
        return bool(self._http.post(f"/deliveries/{delivery_id}/cancel", {"reason": reason})["cancelled"])

    def dead(
        self, filters: DeadFilter | None = None, *, after: str | None = None, limit: int = PAGE
    ) -> Page[DeadLetterView]:
        """Dead letters, newest first."""
        chosen = filters or DeadFilter()
        if _none(chosen):
            return Page([], None)
        state = None if chosen.state is None else chosen.state.value
        page = self._http.get("/dead-letters", after=after, limit=limit, state=state, **dead_query(chosen))
        return Page([record(DeadLetterView, one) for one in page["items"]], page["next"])

    def dead_counts(self, filters: DeadFilter | None = None) -> Sequence[DeadCount]:
        """Open dead letters counted by destination x cause x category."""
        if filters is not None and _none(filters):
            return []
        found = self._http.get("/dead-letters/counts", **dead_query(filters or DeadFilter()))
        return [record(DeadCount, one) for one in found["items"]]

    def status(self) -> StatusView:
        """What the ledger holds, what is due, and what is in the way."""
        found = record(StatusView, self._http.get("/status"))
        overloads, closed = (
            (record(Load, one) for one in found.overloads),
            (record(GateView, one) for one in found.closed),
        )
        return replace(found, overloads=tuple(overloads), closed=tuple(closed))

    def due(self) -> DueView:
        """What is due now and when there is more to do."""
        return record(DueView, self._http.get("/status/due"))

    def retention(self) -> RetentionView:
        """How far retention has come."""
        return record(RetentionView, self._http.get("/retention")["progress"])

    def envelopes(self) -> Envelopes:
        """Which decoders live deliveries need."""
        return record(Envelopes, self._http.get("/envelopes"))

    def workers(self) -> Sequence[ListedWorker]:
        """The workers that have not said that they stopped, newest first."""
        return [record(ListedWorker, one) for one in self._http.pages("/workers")]

    def destination_names(self) -> dict[str, str]:
        """``dst_`` IDs to names, for people."""
        return {one: name for one, (_, name) in self.naming.destinations().items()}

    @property
    def naming(self) -> RemoteNaming:
        """What operators call gates."""
        return RemoteNaming(self._http)

    @property
    def pausing(self) -> RemotePausing:
        """Pauses, and holds of single deliveries."""
        return RemotePausing(self._http)

    # What the command line asks before it accepts work: the API says it in its answer.

    def flagged(self, delivery_ids: Iterable[str]) -> list[str]:
        """Not told over the API."""
        return []

    def look_alike(self, key: Key, identities: Callable[[Key], bytes], *, event: bool = False) -> Key | None:
        """Not told over the API."""
        return None

    def event_payload(self, tenant: str, key: Key) -> tuple[str, bytes] | None:
        """Not told over the API."""
        return None


class RemoteNaming:
    """The server knows what names mean."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def destinations(self) -> dict[str, tuple[str, str]]:
        """``dst_`` IDs to tenant and name."""
        found = self._http.pages("/destinations")
        return {one["destination_id"]: (one["tenant"], one["name"]) for one in found}

    def unknown(self, filters: DeadFilter | DeliveryFilter) -> NotFound | None:
        """Not told over the API, but where something is to be brought back or closed."""
        return None

    def labels(self) -> dict[str, str]:
        """Names of destination gates, for people."""
        return {one: name for one, (_, name) in self.destinations().items()}

    def meant(self, gate: Gate, *, tenant: str | None = None, as_is: bool = False) -> Meant:
        """The gate itself; with ``tenant`` that tenant's destination of the name."""
        if gate.kind is GateKind.DESTINATION and tenant is not None:
            known = self.destinations()
            mine = [one for one, whose in known.items() if whose == (tenant, gate.name) or one == gate.name]
            if not mine:
                raise NotFound(f"tenant {tenant!r} has no destination {gate.name!r}", param="destination")
            gate = Gate(gate.kind, mine[0])
        return Meant((gate,), (True,), None, False)


class RemotePausing:
    """Methods block."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def board(self) -> Board:
        """The pauses in force. Those of credential scopes stand over no delivery here."""
        return Board(tuple(record(PauseView, one) for one in self._http.pages("/pauses")))

    def pause(
        self,
        gate: Gate,
        *,
        reason: str,
        actor: str = "",
        for_us: int | None = None,
        stop_age: bool = False,
        replace: bool = False,
    ) -> PauseView:
        """Let nothing start at ``gate`` any more, in the whole fleet, from when this returns."""
        how = {"lasts": None if for_us is None else f"{for_us}us", "age": "stop" if stop_age else "run"}
        body = {"gate": gate_of(gate), "reason": reason, "replace": replace, **how}
        return record(PauseView, self._http.post("/pauses", body))

    def resume(
        self, gate: Gate, *, reason: str, actor: str = "", progress: Callable[[int], None] | None = None
    ) -> PauseView:
        """End the pause at ``gate``."""
        return record(PauseView, self._http.post("/pauses/resume", {"gate": gate_of(gate), "reason": reason}))

    def in_doubt(self, gate: Gate, *, actor: str = "", paused: bool = False) -> Count | None:
        """How many of those that wait behind ``gate`` may have taken effect already. None: that is not known.

        With ``paused`` it raises :class:`~redrive.errors.NotFound` where no pause is in force.
        """
        found = self._http.post("/pauses/in-doubt", {"gate": gate_of(gate), "paused": paused}, repeat=True)
        return None if found["count"] is None else Count(found["count"], found["more"])

    def hold(self, delivery_id: str, *, reason: str, actor: str = "", wait_s: float = 0.0) -> None:
        """Hold one delivery that waits. The end of an attempt is not waited for."""
        self._http.post(f"/deliveries/{delivery_id}/hold", {"reason": reason})

    def release(self, delivery_id: str, *, reason: str, actor: str = "") -> bool:
        """End the hold of one delivery. False: it is held on, since its destination is disabled."""
        return self._http.post(f"/deliveries/{delivery_id}/release", {"reason": reason})["hold"] is None


def gate_of(gate: Gate) -> dict[str, str]:
    """A gate, as requests name it."""
    return {"kind": gate.kind.label, **({"name": gate.name} if gate.name else {})}
