"""Deliveries, dead letters and pauses over the REST API."""

import base64
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from itertools import chain
from typing import Any

from redrive.client.records import decode_record
from redrive.client.remote import RemoteService, remote, remote_service
from redrive.domain.delivery import Disposition
from redrive.domain.identity import Key
from redrive.domain.limits import Gate, GateKind, LiteralGate
from redrive.errors import InvalidInput, NotFound
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.ledger.limits.pauses import ActivePauses
from redrive.ledger.queries.criteria import (
    NO_DESTINATION,
    NO_DESTINATION_LABEL,
    PARAMETERS,
    DeadLetterFilter,
    DeliveryFilter,
)
from redrive.ledger.queries.search import Page
from redrive.ledger.records import (
    Count,
    DeadLetterCount,
    DeadLetterView,
    DeliveryView,
    ErrorGroup,
    PauseView,
    SearchPage,
    StatusView,
    format_iso,
)
from redrive.ledger.stats.load import Load
from redrive.ledger.tables.retention import RetentionView
from redrive.operations.deliveries.hangs import Hangs
from redrive.operations.deliveries.service import Operations
from redrive.operations.limits.naming import ResolvedScopes
from redrive.wire.paths import format_path

PAGE_SIZE = 50
_POLL_S = 0.2


def time_range_params(since: int | None, until: int | None) -> dict[str, str | None]:
    """Convert a time range in Unix microseconds to request parameters."""
    return {name: None if at is None else format_iso(at) for name, at in (("since", since), ("until", until))}


def _filter_query(filters: DeadLetterFilter | DeliveryFilter) -> dict[str, Any]:
    """Encode the shared filter parameters. Reject fields that the API lacks, because omitting one would match more."""
    for name in ("event_types", "hold", "due_at", "active_since"):
        if getattr(filters, name, None) is not None:
            raise InvalidInput(f"the API cannot filter by {name}", param=name, hint="use direct database access")
    return {
        parameter.name: parameter.encode(value)
        for parameter in PARAMETERS
        if (value := getattr(filters, parameter.field)) is not None
    }


def delivery_query(filters: DeliveryFilter) -> dict[str, Any]:
    """Convert a delivery filter to request parameters."""
    return {
        **_filter_query(filters),
        "state": [state.label for state in filters.dispositions or ()],
        "held": filters.held,
    }


def dead_query(filters: DeadLetterFilter) -> dict[str, Any]:
    """Convert a dead letter filter to request parameters."""
    return _filter_query(filters) | ({} if filters.deliveries is None else {"deliveries": list(filters.deliveries)})


def _matches_nothing(filters: DeadLetterFilter) -> bool:
    """Return whether the filter has an empty ID list, which a query string cannot express."""
    return filters.deliveries is not None and not filters.deliveries


class RemoteOperations(RemoteService):
    """Blocking client for :class:`~redrive.operations.deliveries.service.Operations`, which documents the arguments."""

    show = remote(Operations.show)
    attempts = remote(Operations.attempts)
    timeline = remote(Operations.timeline)
    result = remote(Operations.result)
    metadata = remote(Operations.metadata)
    arguments = remote(Operations.arguments)
    progress = remote(Operations.progress)
    cancel = remote(Operations.cancel)
    due = remote(Operations.due)
    envelopes = remote(Operations.envelopes)
    workers = remote(Operations.workers)

    def status(self, *, actor: str = "") -> StatusView:
        """Return the ledger's status."""
        status = decode_record(StatusView, self._http.acting_as(actor).get("/status"))
        overloads = tuple(decode_record(Load, load) for load in status.overloads)
        return replace(
            status, overloads=overloads, closed=tuple(decode_record(LimitView, view) for view in status.closed)
        )

    def search(
        self,
        filters: DeliveryFilter | None = None,
        *,
        after: str | None = None,
        limit: int = PAGE_SIZE,
        actor: str = "",
    ) -> Page[DeliveryView]:
        """Return a page of deliveries, newest first. Pass ``Page.next`` as ``after`` for the next page."""
        delivery_filter = filters or DeliveryFilter()
        if delivery_filter.dispositions is not None and not delivery_filter.dispositions:
            return Page([], None)
        page = self._http.acting_as(actor).get(
            "/deliveries", after=after, limit=limit, **delivery_query(delivery_filter)
        )
        return Page([decode_record(DeliveryView, item) for item in page["items"]], page["next"])

    def find(
        self,
        text: str,
        filters: DeliveryFilter | None = None,
        *,
        after: str | None = None,
        limit: int = PAGE_SIZE,
        keys_only: bool = False,
        actor: str | None = None,
    ) -> SearchPage:
        """Search keys, arguments and payloads. Pass ``next`` as ``after`` until it is None."""
        delivery_filter = filters or DeliveryFilter()
        if delivery_filter.dispositions is not None and not delivery_filter.dispositions:
            return SearchPage((), None, None, False)
        body = {"text": text, "after": after, "limit": limit, "keys_only": keys_only, **delivery_query(delivery_filter)}
        return decode_record(SearchPage, self._http.acting_as(actor).post("/deliveries/search", body, repeat=True))

    def payload(self, delivery_id: str, *, actor: str | None = None) -> tuple[str, bytes]:
        """Return a delivery's payload as (content type, bytes). The read is recorded in the audit log."""
        document = self._http.acting_as(actor).get(format_path("/deliveries/{delivery}/payload", delivery=delivery_id))
        return document["content_type"], base64.b64decode(document["payload_base64"])

    def dead_letters(
        self,
        filters: DeadLetterFilter | None = None,
        *,
        after: str | None = None,
        limit: int = PAGE_SIZE,
        actor: str = "",
    ) -> Page[DeadLetterView]:
        """Return a page of dead letters, newest first."""
        dead_filter = filters or DeadLetterFilter()
        if _matches_nothing(dead_filter):
            return Page([], None)
        state = None if dead_filter.state is None else dead_filter.state.value
        page = self._http.acting_as(actor).get(
            "/dead-letters", after=after, limit=limit, state=state, **dead_query(dead_filter)
        )
        return Page([decode_record(DeadLetterView, item) for item in page["items"]], page["next"])

    def dead_letter_counts(
        self, filters: DeadLetterFilter | None = None, *, actor: str = ""
    ) -> Sequence[DeadLetterCount]:
        """Count open dead letters by destination, cause and category."""
        if filters is not None and _matches_nothing(filters):
            return []
        page = self._http.acting_as(actor).get("/dead-letters/counts", **dead_query(filters or DeadLetterFilter()))
        return [decode_record(DeadLetterCount, item) for item in page["items"]]

    def dead_letter_errors(self, filters: DeadLetterFilter | None = None, *, actor: str = "") -> Sequence[ErrorGroup]:
        """Group open dead letters by handler, exception class and location."""
        if filters is not None and _matches_nothing(filters):
            return []
        page = self._http.acting_as(actor).get("/dead-letters/errors", **dead_query(filters or DeadLetterFilter()))
        return [decode_record(ErrorGroup, item) for item in page["items"]]

    def retention(self, *, actor: str = "") -> RetentionView:
        """Return the progress of ledger retention."""
        return decode_record(RetentionView, self._http.acting_as(actor).get("/retention")["progress"])

    def destination_names(self, *, actor: str = "") -> dict[str, str]:
        """Map destination IDs to names."""
        return {destination_id: name for destination_id, (_, name) in self.naming.destinations(actor).items()}

    @property
    def naming(self) -> RemoteNaming:
        """The interface for resolving scope names."""
        return RemoteNaming(self._http)

    @property
    def hangs(self) -> Hangs:
        """The interface for inspecting and interrupting hung attempts."""
        return remote_service(Hangs, self._http)

    @property
    def pausing(self) -> RemotePausing:
        """The interface for pausing scopes and holding individual deliveries."""
        return RemotePausing(self._http)

    # The CLI uses these lookups when it enqueues. Over the API, it relies on the enqueue response instead.

    def exceeded_limits(self, delivery_ids: Iterable[str]) -> list[str]:
        """Return an empty list. The API does not report exceeded queue depth limits."""
        return []

    def event_payload(self, tenant: str, key: Key) -> tuple[str, bytes] | None:
        """Return None. The API cannot look up a payload by event key."""
        return None


class RemoteNaming(RemoteService):
    """Scope name lookups over the REST API. The server resolves most names itself."""

    def destinations(self, actor: str = "") -> dict[str, tuple[str, str]]:
        """Map destination IDs to (tenant, name)."""
        items = chain(
            *(self._http.acting_as(actor).pages("/destinations", removed=removed) for removed in (None, True))
        )
        return {item["destination_id"]: (item["tenant"], item["name"]) for item in items}

    def unknown(self, filters: DeadLetterFilter | DeliveryFilter, *, actor: str = "") -> NotFound | None:
        """Return None. The API reports unknown names only for replays and discards."""
        return None

    def labels(self, *, actor: str = "") -> dict[str, str]:
        """Map destination IDs to display names."""
        return {destination_id: name for destination_id, (_, name) in self.destinations(actor).items()}

    def resolve(self, gate: Gate, *, tenant: str | None = None, as_is: bool = False, actor: str = "") -> ResolvedScopes:
        """Resolve a destination name within ``tenant``. With ``as_is``, the server accepts an unused name."""
        if gate.kind is GateKind.DESTINATION and tenant is not None:
            path = format_path("/destinations/{destination}", destination=gate.name)
            gate = Gate(gate.kind, self._http.acting_as(actor).get(path, tenant=tenant)["destination_id"])
        elif as_is and gate.kind is not GateKind.ALL:
            gate = LiteralGate(*gate)
        # Report the scope as known, with no similar name to suggest and no clash with a job destination's name.
        return ResolvedScopes((gate,), (True,), None, False)

    def destination_key(
        self, name: str, *, tenant: str | None = None, handler: str | None = None, actor: str = ""
    ) -> str:
        """Convert a destination that a user entered to a filter value. The server resolves names in filters itself."""
        return NO_DESTINATION if name == NO_DESTINATION_LABEL else name


class RemotePausing(RemoteService):
    """Blocking client for :class:`~redrive.operations.pause.pausing.Pausing`, which documents the arguments."""

    def active_pauses(self, *, tenant: str | None = None, actor: str = "") -> ActivePauses:
        """Return the active pauses.

        Pauses of a credential scope are included, but the result cannot tell which deliveries they apply to.
        """
        return ActivePauses(
            tuple(
                decode_record(PauseView, item) for item in self._http.acting_as(actor).pages("/pauses", tenant=tenant)
            )
        )

    def pause(
        self,
        gate: Gate,
        *,
        reason: str,
        actor: str = "",
        for_us: int | None = None,
        stop_age: bool = True,
        replace: bool = False,
    ) -> PauseView:
        """Pause a scope, so that no worker starts an attempt in it after this call returns."""
        options = {"lasts": None if for_us is None else f"{for_us}us", "age": "stop" if stop_age else "run"}
        body = {"gate": limit_scope_params(gate), "reason": reason, "replace": replace, **options}
        return decode_record(PauseView, self._http.acting_as(actor).post("/pauses", body))

    def resume(
        self, gate: Gate, *, reason: str, actor: str = "", progress: Callable[[int], None] | None = None
    ) -> PauseView:
        """End a scope's pause."""
        return decode_record(
            PauseView,
            self._http.acting_as(actor).post("/pauses/resume", {"gate": limit_scope_params(gate), "reason": reason}),
        )

    def in_doubt(self, gate: Gate, *, actor: str = "", paused: bool = False) -> Count | None:
        """Count a scope's waiting deliveries that may already have taken effect. Return None if unknown.

        With ``paused``, raise :class:`~redrive.errors.NotFound` unless the scope is paused.
        """
        document = self._http.acting_as(actor).post(
            "/pauses/in-doubt", {"gate": limit_scope_params(gate), "paused": paused}, repeat=True
        )
        return None if document["count"] is None else Count(document["count"], document["more"])

    def hold(self, delivery_id: str, *, reason: str, actor: str = "", wait_s: float = 0.0) -> None:
        """Hold a waiting delivery. If an attempt is running, wait up to ``wait_s`` seconds for it to end."""
        path, deadline = format_path("/deliveries/{delivery}", delivery=delivery_id), time.monotonic() + wait_s
        while (
            time.monotonic() < deadline
            and self._http.acting_as(actor).get(path)["disposition"] == Disposition.LEASED.label
        ):
            time.sleep(_POLL_S)
        self._http.acting_as(actor).post(f"{path}/hold", {"reason": reason})

    def release(self, delivery_id: str, *, reason: str, actor: str = "") -> bool:
        """Remove a delivery's hold. Return False if it stays held because its destination is disabled."""
        path = format_path("/deliveries/{delivery}/release", delivery=delivery_id)
        return self._http.acting_as(actor).post(path, {"reason": reason})["hold"] is None


def limit_scope_params(scope: Gate) -> dict[str, Any]:
    """Convert a scope to request format."""
    params = {"kind": scope.kind.label, **({"name": scope.subject} if scope.name else {})}
    if scope.handler is not None:
        params["handler"] = scope.handler
    return {**params, "as_is": True} if isinstance(scope, LiteralGate) else params
