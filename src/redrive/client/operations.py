"""Deliveries and dead letters over the REST API."""

import time
from collections.abc import Callable
from itertools import chain
from typing import Any

from redrive.client.records import decode_record
from redrive.client.remote import RemoteService, remote, remote_service
from redrive.domain.delivery import Disposition
from redrive.domain.limits import Gate, GateKind, LiteralGate
from redrive.errors import InvalidInput, NotFound
from redrive.ledger.limits.pauses import ActivePauses
from redrive.ledger.queries.criteria import (
    NO_DESTINATION,
    NO_DESTINATION_LABEL,
    PARAMETERS,
    DeadLetterFilter,
    DeliveryFilter,
)
from redrive.ledger.records import (
    Count,
    PauseView,
    format_iso,
)
from redrive.operations.deliveries.hangs import Hangs
from redrive.operations.deliveries.service import Operations
from redrive.operations.limits.naming import Naming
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

    status = remote(Operations.status)
    search = remote(Operations.search)
    find = remote(Operations.find)
    payload = remote(Operations.payload)
    dead_letters = remote(Operations.dead_letters)
    dead_letter_counts = remote(Operations.dead_letter_counts)
    dead_letter_errors = remote(Operations.dead_letter_errors)
    retention_status = remote(Operations.retention_status)
    retention = Operations.retention
    destination_names = Operations.destination_names

    @property
    def naming(self) -> RemoteNaming:
        """The interface for resolving scope names."""
        return RemoteNaming(self._http)

    @property
    def hangs(self) -> Hangs:
        """The interface for inspecting and interrupting hung attempts."""
        return remote_service(Hangs, self._http)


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

    resolve = remote(Naming.resolve)

    def destination_key(
        self, name: str, *, tenant: str | None = None, handler: str | None = None, actor: str = ""
    ) -> str:
        """Convert a destination that a user entered to a filter value. The server resolves names in filters itself."""
        return NO_DESTINATION if name == NO_DESTINATION_LABEL else name
