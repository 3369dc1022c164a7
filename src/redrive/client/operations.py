"""Deliveries and dead letters over the REST API."""

from typing import Any

from redrive.client.remote import RemoteService, remote, remote_service
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import (
    PARAMETERS,
    DeadLetterFilter,
    DeliveryFilter,
)
from redrive.ledger.records import (
)
from redrive.operations.deliveries.hangs import Hangs
from redrive.operations.deliveries.service import Operations
from redrive.operations.limits.naming import Naming

PAGE_SIZE = 50
_POLL_S = 0.2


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
    def naming(self) -> Naming:
        """The interface for resolving scope names."""
        return remote_service(Naming, self._http)

    @property
    def hangs(self) -> Hangs:
        """The interface for inspecting and interrupting hung attempts."""
        return remote_service(Hangs, self._http)
