"""Selection of deliveries by IDs or filters.

``options`` has a key for the field of each of :data:`PARAMETERS`. For unfinished deliveries, it also has ``state`` and
``held``.
"""

import contextlib
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.delivery import Disposition
from redrive.domain.selectors import without_none
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import (
    PARAMETERS,
    SELECTION_FIELDS,
    DeliveryFilter,
)
from redrive.operations.context import VerbContext
from redrive.operations.filtering import check_ids as check_ids
from redrive.operations.filtering import to_filter_fields
from redrive.worker.parent_tenant import require_tenant

_PER_TENANT_FILTERS: Final = ("key", "event_id", "lock", "sequence")
STATE_FILTERS: Final = ("state", "held")


# Arguments from Python


def check_filters(verb: str, keywords: Mapping[str, Any], extra: Collection[str] = ()) -> dict[str, Any]:
    """Convert keyword arguments to ``options``. Raise ``TypeError`` for an unknown one."""
    names = [*(parameter.name for parameter in PARAMETERS), *extra]
    for name in keywords:
        if name not in names:
            raise TypeError(f"{verb}() has no option {name!r}: the filters are {', '.join(sorted(names))}")
    if keywords.get("tenant") is None and any(keywords.get(name) is not None for name in _PER_TENANT_FILTERS):
        require_tenant(DEFAULT_TENANT, f"{verb} by a key that other tenants may also use")
    options = {parameter.field: keywords.get(parameter.name) for parameter in PARAMETERS}
    return options | {name: keywords.get(name) for name in extra}


# Filters


def filter_fields(context: VerbContext, options: Mapping[str, Any]) -> dict[str, Any]:
    """Parse the shared filters that are set, and resolve a webhook destination's name to its ID."""
    filters = {parameter.name: options[parameter.field] for parameter in PARAMETERS}
    return to_filter_fields(context.backend, filters, context.actor)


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
