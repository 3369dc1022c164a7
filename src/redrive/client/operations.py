"""Deliveries and dead letters over the REST API."""

from typing import Any

from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import (
    PARAMETERS,
    DeadLetterFilter,
    DeliveryFilter,
)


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
