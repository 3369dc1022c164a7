"""Filters and time ranges, kept in the query string so that every view can be shared as a link."""

from collections.abc import Mapping
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final

from redrive.console.request_context import RequestContext, UserContext
from redrive.console.search_syntax import parse_whole_number
from redrive.domain.selectors import refuse_missing, without_none
from redrive.domain.spelling import closest_name
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import (
    NO_DESTINATION,
    NO_DESTINATION_LABEL,
    PARAMETERS,
    DeadLetterFilter,
    DeliveryFilter,
    Parameter,
)
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.times import format_iso, read_past

WINDOWS: Final[Mapping[str, str]] = {"1h": "last hour", "3h": "last 3 h", "24h": "last 24 h", "7d": "last 7 days"}
_QUERY_NAMES: Final = {"event_type": "event", "ambiguous": "doubt"}


def url_name(parameter: Parameter) -> str:
    """Return a filter parameter's name in console URLs."""
    return _QUERY_NAMES.get(parameter.name, parameter.name)


_PARAMETERS: Final = {url_name(parameter): parameter for parameter in PARAMETERS}
"""The filter parameters by their names in console URLs."""
_TYPO_SIMILARITY: Final = 0.8
"""An unknown query parameter that is this similar to a filter's name is a typo. ``state`` and ``status`` are not."""
_URL_EXPRESSIBLE_FIELDS: Final = {
    *(parameter.field for parameter in PARAMETERS),
    "state",
    "doubts_settled",
    "include_retryable",
    "generations",
}
"""Selection fields that a URL can express, that are constant, or that each plan sets again."""


def parse_past_time(asked: RequestContext, name: str, now: int) -> int | None:
    """Parse a parameter such as ``3h`` (ago) or an ISO 8601 time into UTC microseconds."""
    return read_past(asked.param(name), now, name, zone=UTC)


def time_range_params(asked: RequestContext) -> dict[str, str] | None:
    """Convert a form's custom time range to ``since`` and ``until`` parameters. Return None if it is empty."""
    bounds = {"since": asked.param("from"), "until": asked.param("to")}
    set_bounds = {name: text for name, text in bounds.items() if text is not None}
    return {name: text if text.endswith("Z") else f"{text}Z" for name, text in set_bounds.items()} or None


def check_bulk_filters(visit: UserContext) -> None:
    """Raise :class:`InvalidInput` for an empty filter value in a bulk action, where it would select everything."""
    values = {**visit.request.query_params, **visit.form}
    refuse_missing({name: values[name] for name in (*_PARAMETERS, "delivery") if name in values})


def _parse_parameter(visit: UserContext, name: str) -> Any:
    """Parse one filter parameter. Return None if it is not set."""
    parameter, text = _PARAMETERS[name], visit.param(name)
    if text is None:
        return None
    if name == "redrive":
        return visit.app.plans.show(text, actor=visit.actor).id
    if parameter.kind is datetime:
        return read_past(text, visit.now, name, zone=UTC)
    if parameter.kind is bool:
        return text != "0"
    if parameter.kind is int:
        return parse_whole_number(text, name, parameter.maximum)
    return NO_DESTINATION if (name, text) == ("destination", NO_DESTINATION_LABEL) else text


def refuse_mistyped_filters(visit: UserContext) -> None:
    """Raise :class:`InvalidInput` for a query parameter that looks like a filter, but would be ignored."""
    for name, text in visit.request.query_params.items():
        if name in _PARAMETERS or not text:
            continue
        if name == "search":
            raise InvalidInput("this page has no search box", param=name, hint="search on the Deliveries page instead")
        if intended := _QUERY_NAMES.get(name) or closest_name(name.lower(), _PARAMETERS, _TYPO_SIMILARITY):
            raise InvalidInput(f"the URL has an unknown filter, {name}", param=name, hint=f"replace it with {intended}")


def common_filters(visit: UserContext) -> dict[str, Any]:
    """Return the filter arguments shared by deliveries and dead letters, limited to what the user may see."""
    refuse_mistyped_filters(visit)
    values = {parameter.field: _parse_parameter(visit, name) for name, parameter in _PARAMETERS.items()}
    return without_none(**{**values, "tenant": visit.tenant, "event_types": visit.event_types})


def dead_filter(visit: UserContext) -> DeadLetterFilter:
    """Build a filter for open dead letters from the request."""
    return DeadLetterFilter(**common_filters(visit))


def delivery_ids(visit: UserContext) -> tuple[str, ...] | None:
    """Return the IDs in the comma-separated ``delivery`` parameter, if set, after checking access to each."""
    text = visit.param("delivery")
    if text is None:
        return None
    return tuple(visit.app.operations.show(delivery_id, actor=visit.actor).id for delivery_id in text.split(","))


def absolute_times(filters: DeadLetterFilter | DeliveryFilter) -> dict[str, str]:
    """Return a filter's times as query parameters, so that an age such as ``3h`` stops moving."""
    times = {
        name: getattr(filters, parameter.field) for name, parameter in _PARAMETERS.items() if parameter.kind is datetime
    }
    return {name: format_iso(at) for name, at in times.items() if at is not None}


def cli_options(query: Mapping[str, str]) -> list[str]:
    """Convert filter parameters to the equivalent CLI options."""
    pairs = [(_PARAMETERS[name], text) for name, text in query.items()]
    return [parameter.option(text != "0" if parameter.kind is bool else text) for parameter, text in pairs]


def filter_params(visit: UserContext) -> dict[str, str]:
    """Return the request's filter parameters, for use in links."""
    return {name: text for name in _PARAMETERS if (text := visit.param(name)) is not None}


def as_query(visit: UserContext, replay: ReplayView) -> dict[str, str] | None:
    """Convert a replay's selection to query parameters. Return None if a URL cannot express it exactly."""
    selection, sample = replay.selection, replay.shown.get("sample")
    if selection.get("deliveries") == 1 and sample:
        return {"delivery": sample[0]}
    implicit_filters = {"event_types": list(visit.event_types or ())}  # implicit in every request by a restricted user
    if any(
        value != implicit_filters.get(field)
        for field, value in selection.items()
        if field not in _URL_EXPRESSIBLE_FIELDS
    ):
        return None
    values = {
        name: param.encode(selection[param.field]) for name, param in _PARAMETERS.items() if param.field in selection
    }
    return {name: str(int(value) if isinstance(value, bool) else value) for name, value in values.items()}


def remove_filter[Filters: (DeadLetterFilter, DeliveryFilter)](filters: Filters, name: str) -> Filters:
    """Return a copy of the filter without the condition for the query parameter ``name``."""
    return replace(filters, **{_PARAMETERS[name].field: None})
