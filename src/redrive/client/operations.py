"""Deliveries, dead letters and pauses over the REST API."""

from __future__ import annotations

import base64
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Any

from redrive.client.http import Http
from redrive.client.records import record
from redrive.domain.gates import Gate, GateKind
from redrive.domain.identity import Key
from redrive.domain.results import JobProgress
from redrive.errors import InvalidInput, NotFound
from redrive.ledger.limits.gates import GateView
from redrive.ledger.limits.pauses import Board
from redrive.ledger.queries.criteria import PARAMETERS
from redrive.ledger.queries.filters import DeadFilter, DeliveryFilter
from redrive.ledger.queries.search import Page
from redrive.ledger.records import (
    AttemptView,
    Count,
    DeadCount,
    DeadLetterView,
    DeliveryView,
    ErrorGroup,
    PauseView,
    StatusView,
    TimelineEntry,
    iso,
)
from redrive.ledger.stats.fleet import DueView, Envelopes, ListedWorker
from redrive.ledger.stats.load import Load
from redrive.ledger.tables.retention import RetentionView
from redrive.operations.naming import Meant
from redrive.operations.results import JobResult

PAGE = 50


def times(since: int | None, until: int | None) -> dict[str, str | None]:
    """Convert a time range in Unix microseconds to request parameters."""
    return {name: None if at is None else iso(at) for name, at in (("since", since), ("until", until))}


def _query(filters: DeadFilter | DeliveryFilter) -> dict[str, Any]:
    """Encode the shared filter parameters. Reject fields that the API lacks, because omitting one would match more."""
    for name in ("event_types", "hold", "due_at"):
        if getattr(filters, name, None) is not None:
            raise InvalidInput(f"the API cannot filter by {name}", param=name, hint="use direct database access")
    return {one.name: one.encode(value) for one in PARAMETERS if (value := getattr(filters, one.field)) is not None}


def delivery_query(filters: DeliveryFilter) -> dict[str, Any]:
    """Convert a delivery filter to request parameters."""
    return {**_query(filters), "state": [one.label for one in filters.dispositions or ()], "held": filters.held}


def dead_query(filters: DeadFilter) -> dict[str, Any]:
    """Convert a dead letter filter to request parameters."""
    return _query(filters) | ({} if filters.deliveries is None else {"deliveries": list(filters.deliveries)})


def _none(filters: DeadFilter) -> bool:
    """Return whether the filter has an empty ID list, which a query string cannot express."""
    return filters.deliveries is not None and not filters.deliveries


class RemoteOperations:
    """Blocking client for :class:`~redrive.operations.operator_api.Operations`, which documents the arguments."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def search(
        self, filters: DeliveryFilter | None = None, *, after: str | None = None, limit: int = PAGE
    ) -> Page[DeliveryView]:
        """Return a page of deliveries, newest first. Pass ``Page.next`` as ``after`` for the next page."""
        chosen = filters or DeliveryFilter()
        if chosen.dispositions is not None and not chosen.dispositions:
            return Page([], None)
        page = self._http.get("/deliveries", after=after, limit=limit, **delivery_query(chosen))
        return Page([record(DeliveryView, one) for one in page["items"]], page["next"])

    def show(self, delivery_id: str) -> DeliveryView:
        """Return a delivery's current state."""
        return record(DeliveryView, self._http.get(f"/deliveries/{delivery_id}"))

    def attempts(self, delivery_id: str) -> Sequence[AttemptView]:
        """Return a delivery's completed attempts, oldest first."""
        return [record(AttemptView, one) for one in self._http.get(f"/deliveries/{delivery_id}/attempts")["items"]]

    def timeline(self, delivery_id: str) -> Sequence[TimelineEntry]:
        """Return a delivery's full history, oldest first."""
        return [record(TimelineEntry, one) for one in self._http.get(f"/deliveries/{delivery_id}/timeline")["items"]]

    def payload(self, delivery_id: str, *, actor: str | None = None) -> tuple[str, bytes]:
        """Return a delivery's payload as (content type, bytes). The read is recorded in the audit log."""
        found = self._http.get(f"/deliveries/{delivery_id}/payload")
        return found["content_type"], base64.b64decode(found["payload_base64"])

    def result(self, delivery_id: str, *, actor: str | None = None) -> JobResult:
        """Return a job's state and stored return value. The read is recorded in the audit log."""
        return record(JobResult, self._http.get(f"/deliveries/{delivery_id}/result"))

    def progress(self, delivery_id: str) -> JobProgress | None:
        """Return the progress of a job's latest attempt, or None if that attempt has reported none."""
        found = self._http.get(f"/deliveries/{delivery_id}/progress")["progress"]
        return None if found is None else record(JobProgress, found)

    def cancel(self, delivery_id: str, *, reason: str, actor: str = "") -> bool:
        """Cancel a delivery. Return False if cancellation is pending because an attempt is running."""
        return bool(self._http.post(f"/deliveries/{delivery_id}/cancel", {"reason": reason})["cancelled"])

    def dead(
        self, filters: DeadFilter | None = None, *, after: str | None = None, limit: int = PAGE
    ) -> Page[DeadLetterView]:
        """Return a page of dead letters, newest first."""
        chosen = filters or DeadFilter()
        if _none(chosen):
            return Page([], None)
        state = None if chosen.state is None else chosen.state.value
        page = self._http.get("/dead-letters", after=after, limit=limit, state=state, **dead_query(chosen))
        return Page([record(DeadLetterView, one) for one in page["items"]], page["next"])

    def dead_counts(self, filters: DeadFilter | None = None) -> Sequence[DeadCount]:
        """Count open dead letters by destination, cause and category."""
        if filters is not None and _none(filters):
            return []
        found = self._http.get("/dead-letters/counts", **dead_query(filters or DeadFilter()))
        return [record(DeadCount, one) for one in found["items"]]

    def dead_errors(self, filters: DeadFilter | None = None) -> Sequence[ErrorGroup]:
        """Group open dead letters by handler, exception class and location."""
        if filters is not None and _none(filters):
            return []
        found = self._http.get("/dead-letters/errors", **dead_query(filters or DeadFilter()))
        return [record(ErrorGroup, one) for one in found["items"]]

    def status(self) -> StatusView:
        """Return a summary of the ledger: delivery counts, due work and anything that blocks it."""
        found = record(StatusView, self._http.get("/status"))
        overloads, closed = (
            (record(Load, one) for one in found.overloads),
            (record(GateView, one) for one in found.closed),
        )
        return replace(found, overloads=tuple(overloads), closed=tuple(closed))

    def due(self) -> DueView:
        """Return the amount of due work and the next due time."""
        shown = self._http.get("/status/due")
        return record(DueView, {"startable": shown["due"], **shown})  # Older servers do not report startable.

    def retention(self) -> RetentionView:
        """Return the progress of ledger retention."""
        return record(RetentionView, self._http.get("/retention")["progress"])

    def envelopes(self) -> Envelopes:
        """Return the payload versions that unfinished deliveries use and that workers support."""
        return record(Envelopes, self._http.get("/envelopes"))

    def workers(self) -> Sequence[ListedWorker]:
        """List workers that have not shut down, newest first."""
        return [record(ListedWorker, one) for one in self._http.pages("/workers")]

    def destination_names(self) -> dict[str, str]:
        """Map destination IDs to names."""
        return {one: name for one, (_, name) in self.naming.destinations().items()}

    @property
    def naming(self) -> RemoteNaming:
        """The interface for resolving scope names."""
        return RemoteNaming(self._http)

    @property
    def pausing(self) -> RemotePausing:
        """The interface for pausing scopes and holding individual deliveries."""
        return RemotePausing(self._http)

    # The CLI uses these lookups when it enqueues. Over the API, it relies on the enqueue response instead.

    def flagged(self, delivery_ids: Iterable[str]) -> list[str]:
        """Return an empty list. The API does not report exceeded queue depth limits."""
        return []

    def look_alike(self, key: Key, identities: Callable[[Key], bytes], *, event: bool = False) -> Key | None:
        """Return None. The API cannot search for similar keys."""
        return None

    def event_payload(self, tenant: str, key: Key) -> tuple[str, bytes] | None:
        """Return None. The API cannot look up a payload by event key."""
        return None


class RemoteNaming:
    """Scope name lookups over the REST API. The server resolves most names itself."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def destinations(self) -> dict[str, tuple[str, str]]:
        """Map destination IDs to (tenant, name)."""
        found = self._http.pages("/destinations")
        return {one["destination_id"]: (one["tenant"], one["name"]) for one in found}

    def unknown(self, filters: DeadFilter | DeliveryFilter) -> NotFound | None:
        """Return None. The API reports unknown names only for replays and discards."""
        return None

    def labels(self) -> dict[str, str]:
        """Map destination IDs to display names."""
        return {one: name for one, (_, name) in self.destinations().items()}

    def meant(self, gate: Gate, *, tenant: str | None = None, as_is: bool = False) -> Meant:
        """Resolve a destination name within ``tenant``. Any other scope is returned unchanged."""
        if gate.kind is GateKind.DESTINATION and tenant is not None:
            known = self.destinations()
            mine = [one for one, whose in known.items() if whose == (tenant, gate.name) or one == gate.name]
            if not mine:
                raise NotFound(f"tenant {tenant!r} has no destination {gate.name!r}", param="destination")
            gate = Gate(gate.kind, mine[0])
        return Meant((gate,), (True,), None, False)


class RemotePausing:
    """Blocking client for :class:`~redrive.operations.pausing.Pausing`, which documents the arguments."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def board(self) -> Board:
        """Return the active pauses.

        Pauses of a credential scope are included, but the result cannot tell which deliveries they apply to.
        """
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
        """Pause a scope, so that no worker starts an attempt in it after this call returns."""
        how = {"lasts": None if for_us is None else f"{for_us}us", "age": "stop" if stop_age else "run"}
        body = {"gate": gate_of(gate), "reason": reason, "replace": replace, **how}
        return record(PauseView, self._http.post("/pauses", body))

    def resume(
        self, gate: Gate, *, reason: str, actor: str = "", progress: Callable[[int], None] | None = None
    ) -> PauseView:
        """End a scope's pause."""
        return record(PauseView, self._http.post("/pauses/resume", {"gate": gate_of(gate), "reason": reason}))

    def in_doubt(self, gate: Gate, *, actor: str = "", paused: bool = False) -> Count | None:
        """Count a scope's waiting deliveries that may already have taken effect. Return None if unknown.

        With ``paused``, raise :class:`~redrive.errors.NotFound` unless the scope is paused.
        """
        found = self._http.post("/pauses/in-doubt", {"gate": gate_of(gate), "paused": paused}, repeat=True)
        return None if found["count"] is None else Count(found["count"], found["more"])

    def hold(self, delivery_id: str, *, reason: str, actor: str = "", wait_s: float = 0.0) -> None:
        """Hold a waiting delivery. ``wait_s`` is ignored, so this fails if an attempt is running."""
        self._http.post(f"/deliveries/{delivery_id}/hold", {"reason": reason})

    def release(self, delivery_id: str, *, reason: str, actor: str = "") -> bool:
        """Remove a delivery's hold. Return False if it stays held because its destination is disabled."""
        return self._http.post(f"/deliveries/{delivery_id}/release", {"reason": reason})["hold"] is None


def gate_of(gate: Gate) -> dict[str, str]:
    """Convert a scope to request format."""
    return {"kind": gate.kind.label, **({"name": gate.name} if gate.name else {})}
