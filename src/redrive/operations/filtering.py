"""Conversion between the filters that operations take as options, and the records with which the ledger searches."""

import contextlib
import enum
from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta
from typing import Any, NamedTuple

from redrive.domain.actor import within_tenant
from redrive.domain.delivery import Disposition
from redrive.domain.filters import FILTER_NAMES, NamedTask
from redrive.domain.selectors import OMITTED, refuse_missing
from redrive.domain.values import duration_us, tenant_name, utc_us
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import PARAMETERS, DeadLetterFilter, DeliveryFilter, Parameter, to_filter_value
from redrive.ledger.times import read_past
from redrive.operations.context import ManagementApis
from redrive.process.argument_types import require_type


class Target(NamedTuple):
    """The IDs or the filters of a call, and the actor that finds them."""

    ids: tuple[str, ...]
    filters: dict[str, Any]
    actor: str


def read_target(deliveries: str | Iterable[str], options: Mapping[str, Any], actor: str) -> Target:
    """Separate a call's filters from its other options. Beside IDs, ``tenant`` confines the actor instead.

    Raises:
        InvalidInput: There are both IDs and other filters, or a filter is blank.
    """
    filters = {name: options[name] for name in FILTER_NAMES if name in options}
    refuse_missing(filters)  # `@operation` lets an empty tenant pass, because it owns internal destinations
    if deliveries is OMITTED:
        return Target((), filters, actor)
    if "tenant" in filters:
        actor = within_tenant(actor, filters.pop("tenant"))
    for name in filters:
        raise InvalidInput(f"`{name}` does not apply to an ID", param=name, hint=f"remove `{name}`")
    return Target(check_ids(deliveries), {}, actor)


def check_ids(ids: str | Iterable[str]) -> tuple[str, ...]:
    """Return one ID or several as a tuple. Refuse None and an empty list, so that neither can widen a selection."""
    checked = tuple(ids) if isinstance(ids, Iterable) and not isinstance(ids, str) else (ids,)
    if not checked:
        raise InvalidInput("the list of delivery IDs is empty", param="deliveries", hint="omit it to select by filters")
    for item in checked:
        require_type(item, str, "deliveries")
    return checked


def to_filter_fields(services: ManagementApis, filters: Mapping[str, Any], actor: str) -> dict[str, Any]:
    """Convert options to the fields that both filter records share. A webhook destination's name becomes its ID."""
    now = services.ledger.estimate()
    fields = {
        parameter.field: _read_filter(parameter, filters[parameter.name], now)
        for parameter in PARAMETERS
        if filters.get(parameter.name) is not None
    }
    if fields.get("destination"):
        fields["destination"] = services.operations.naming.destination_key(
            fields["destination"], tenant=fields.get("tenant"), handler=fields.get("handler"), actor=actor
        )
    return fields


def read_filters(filters: Mapping[str, Any], now: int) -> dict[str, Any]:
    """Check and convert the values of filter options, keeping their names."""
    given = (parameter for parameter in PARAMETERS if parameter.name in filters)
    return {parameter.name: _read_filter(parameter, filters[parameter.name], now) for parameter in given}


def to_delivery_filter(services: ManagementApis, filters: Mapping[str, Any], actor: str) -> DeliveryFilter:
    """Convert options, including ``state`` and ``held``, to a filter record."""
    fields = to_filter_fields(services, filters, actor)
    if "state" in filters:
        fields["dispositions"] = read_states(filters["state"])
    if "held" in filters:
        require_type(filters["held"], bool, "held")
        fields["held"] = filters["held"]
    return DeliveryFilter(**fields)


def read_states(states: Disposition | str | Iterable[Disposition | str]) -> tuple[Disposition, ...]:
    """Return one or more states. A text can have several names, separated by commas."""
    parsed: list[Disposition] = []
    for state in [states] if isinstance(states, str | Disposition) else states:
        parsed += [state] if isinstance(state, Disposition) else map(_parse_state, state.split(","))
    if not parsed:
        raise InvalidInput("state must not be empty", param="state", hint="omit the argument to select any")
    return tuple(parsed)


def _parse_state(name: str) -> Disposition:
    with contextlib.suppress(KeyError):
        return Disposition[name.strip().upper()]
    valid_states = ", ".join(state.label for state in Disposition)
    raise InvalidInput(f"unknown state {name!r}", param="state", hint=f"one of: {valid_states}")


def to_filter_options(filters: DeadLetterFilter | DeliveryFilter) -> dict[str, Any]:
    """Convert the fields that both filter records share to options, which are also JSON values."""
    values = {parameter: getattr(filters, parameter.field) for parameter in PARAMETERS}
    return {parameter.name: parameter.encode(value) for parameter, value in values.items() if value is not None}


def _read_filter(parameter: Parameter, value: Any, now: int) -> Any:
    name = parameter.name
    if parameter.kind is datetime:
        return read_time(value, now, name)
    if name in ("lock", "sequence"):  # the filter record converts these keys
        return value
    if name == "tenant":
        value = tenant_name(value)
    elif isinstance(value, NamedTask):
        value = value.name
    if issubclass(parameter.kind, enum.Enum):
        if value not in list(parameter.kind):
            raise InvalidInput(f"unknown {name} {value!r}", param=name, hint=f"one of: {', '.join(parameter.kind)}")
        return to_filter_value(value)
    require_type(value, parameter.kind, name)
    if parameter.kind is int and not 0 <= value <= parameter.maximum:
        raise InvalidInput(f"{name} must be 0 to {parameter.maximum:,}", param=name)
    return value


def read_time(value: datetime | timedelta | str | None, now: int, param: str) -> int | None:
    """Convert a time or an age to Unix microseconds."""
    if isinstance(value, datetime):
        return utc_us(value, param)
    if isinstance(value, timedelta):
        return max(0, now - duration_us(value, param))
    if not isinstance(value, str | None):  # a number could be an age or a timestamp
        raise InvalidInput(f"{param} must be a datetime, a timedelta or text such as '2h'", param=param)
    return read_past(value, now, param)
