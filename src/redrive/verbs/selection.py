"""Selection of deliveries by IDs or filters.

``options`` has a key for the field of each of :data:`PARAMETERS`. For unfinished deliveries, it also has ``state`` and
``held``.
"""

import contextlib
import enum
import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any, Final

from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.delivery import Disposition
from redrive.domain.gates import Rate
from redrive.domain.recovery import MAX_GENERATIONS
from redrive.domain.selectors import without_none
from redrive.domain.values import duration_us, tenant_name, utc_us
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import (
    PARAMETERS,
    SELECTION_FIELDS,
    DeadLetterFilter,
    DeliveryFilter,
    Parameter,
    to_filter_value,
)
from redrive.ledger.times import read_past
from redrive.process.argument_types import require_type
from redrive.verbs.context import VerbContext, sole_id
from redrive.worker.parent_tenant import require_tenant
lazy from redrive.recovery.plans import Pacing
lazy from redrive.recovery.preview import Selection
lazy from redrive.recovery.resend import Resend

_PER_TENANT_FILTERS: Final = ("key", "event_id", "lock", "sequence")
STATE_FILTERS: Final = ("state", "held")


# Arguments from Python


def check_ids(ids: str | Iterable[str]) -> tuple[str, ...]:
    """Return one ID or several as a tuple. Refuse None and an empty list, so that neither can widen a selection."""
    checked = tuple(ids) if isinstance(ids, Iterable) and not isinstance(ids, str) else (ids,)
    if not checked:
        raise InvalidInput("the list of delivery IDs is empty", param="ids", hint="omit it to select by filters")
    for item in checked:
        require_type(item, str, "ids")
    return checked


def check_filters(verb: str, keywords: Mapping[str, Any], extra: Collection[str] = ()) -> dict[str, Any]:
    """Convert keyword arguments to ``options``. Raise ``TypeError`` for an unknown one."""
    names = [*(parameter.name for parameter in PARAMETERS), *extra]
    for name in keywords:
        if name not in names:
            raise TypeError(f"{verb}() has no option {name!r}: the filters are {', '.join(sorted(names))}")
    if keywords.get("tenant") is None and any(keywords.get(name) is not None for name in _PER_TENANT_FILTERS):
        require_tenant(DEFAULT_TENANT, f"{verb} by a key that other tenants may also use")
    options = {parameter.field: _check_filter(parameter, keywords.get(parameter.name)) for parameter in PARAMETERS}
    return options | {name: keywords.get(name) for name in extra}


def _check_filter(parameter: Parameter, value: Any) -> Any:
    if value is None or parameter.kind is datetime or parameter.name in ("lock", "sequence"):  # checked on conversion
        return value
    if issubclass(parameter.kind, enum.Enum):
        if value not in (choices := list(parameter.kind)):
            hint = f"one of: {', '.join(map(str, choices))}"
            raise InvalidInput(f"unknown {parameter.name} {value!r}", param=parameter.name, hint=hint)
        return value
    value = tenant_name(value) if parameter.name == "tenant" else value
    require_type(value, parameter.kind, parameter.name)
    return value


# Filters


def filter_fields(context: VerbContext, options: Mapping[str, Any]) -> dict[str, Any]:
    """Parse the shared filters that are set, and resolve a webhook destination's name to its ID."""
    fields = {parameter.field: to_filter_value(options[parameter.field]) for parameter in PARAMETERS}
    now = context.backend.ledger.estimate()
    for parameter in PARAMETERS:
        if parameter.kind is datetime:
            fields[parameter.field] = _read_time(fields[parameter.field], now, parameter.name)
    if fields["destination"]:
        fields["destination"] = context.backend.operations.naming.destination_key(
            fields["destination"], tenant=fields["tenant"], handler=fields["handler"], actor=context.actor
        )
    return without_none(**fields)


def _read_time(value: datetime | timedelta | str | None, now: int, param: str) -> int | None:
    if isinstance(value, datetime):
        return utc_us(value, param)
    if isinstance(value, timedelta):
        return max(0, now - duration_us(value, param))
    if not isinstance(value, str | None):  # a number could be an age or a timestamp
        raise InvalidInput(f"{param} must be a datetime, a timedelta or text such as '2h'", param=param)
    return read_past(value, now, param)


def build_delivery_filter(context: VerbContext, options: Mapping[str, Any]) -> DeliveryFilter:
    """Build a delivery filter from the options."""
    names = [options["state"]] if isinstance(options["state"], str) else options["state"]
    states = tuple(_parse_state(word) for text in names for word in text.split(",")) if names else None
    return DeliveryFilter(**filter_fields(context, options), **without_none(dispositions=states, held=options["held"]))


def _parse_state(name: str) -> Disposition:
    with contextlib.suppress(KeyError):
        return Disposition[name.strip().upper()]
    valid_states = ", ".join(state.label for state in Disposition)
    raise InvalidInput(f"unknown state {name!r}", param="state", hint=f"one of: {valid_states}")


def require_ids_or_filters(context: VerbContext, ids: Sequence[str] | None, options: Mapping[str, Any]) -> None:
    """Raise :class:`InvalidInput` if there are both IDs and filters, or neither."""
    if bool(ids) is any(options[name] not in (None, []) for name in (*SELECTION_FIELDS, *STATE_FILTERS)):
        raise InvalidInput(
            "select deliveries with either IDs or filters" + (", but not both" if ids else ""),
            hint=f"for example {context.option('destination', 'orders')}, or {context.option('state', 'waiting')} "
            "for all waiting deliveries",
        )


# Selections of the verbs


def select_recovery(context: VerbContext, ids: Sequence[str] | None, options: Mapping[str, Any]) -> Selection:
    """Select by a failure group, delivery IDs or filters.

    ``options`` also has ``resume``, ``include_retryable``, ``doubts_settled`` and ``generations``.
    """
    if ids:
        context.refuse_options("an ID", {name: options[name] for name in SELECTION_FIELDS})
    if failure_id := sole_id(ids, "flr"):
        options, ids = {**options, **_failure_filters(context, failure_id), "include_retryable": True}, None
    if ids:
        context.refuse_options("delivery IDs", {"resume": options["resume"] or None})
    return Selection(
        DeadLetterFilter(**filter_fields(context, options)),
        **without_none(deliveries=tuple(ids) if ids else None),
        doubts_settled=options["doubts_settled"],
        generations=MAX_GENERATIONS if options["generations"] is None else options["generations"],
        include_retryable=options["include_retryable"],
    )


def _failure_filters(context: VerbContext, failure_id: str) -> dict[str, Any]:
    group = context.backend.failures.get(failure_id, tenant=context.selected_tenant, actor=context.actor)
    if group.recover_command is None:
        raise InvalidInput(
            f"the deliveries of {group.subject} are stuck, and have not failed",
            param="id",
            hint=f"to find the cause, run: redrive why --tenant {shlex.quote(group.name)}",
        )
    fields = {parameter.name: parameter.field for parameter in PARAMETERS}
    return {fields[name]: value for name, value in group.filters.items()}


def select_resend(context: VerbContext, ids: Sequence[str] | None, options: Mapping[str, Any]) -> Resend:
    """Select the events to resend. ``options`` also has ``backfill``, ``include_received`` and ``doubts_settled``."""
    now = context.backend.ledger.estimate()
    filters = without_none(
        tenant=options["tenant"],
        destination=options["destination"],
        event_type=options["event_type"],
        event_id=options["event_key"],
        since=_read_time(options["since"], now, "since"),
        until=_read_time(options["until"], now, "until"),
    )
    return Resend(
        deliveries=tuple(ids or ()),
        **filters,
        backfill=options["backfill"],
        include_received=options["include_received"],
        doubts_settled=options["doubts_settled"],
    )


def select_pacing(options: Mapping[str, Any]) -> Pacing:
    """Build a replay's pacing from ``rate``, ``canary``, ``halt_percent`` and ``attempts``. None means the default."""
    overrides = {name: options[name] for name in ("canary", "halt_percent", "attempts") if options[name] is not None}
    if (rate := options["rate"]) is not None:
        overrides["rate"] = rate if isinstance(rate, Rate) else Rate.parse(rate)
    return Pacing(**overrides)
