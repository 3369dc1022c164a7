"""Parsing of limits and circuit breaker settings from configuration tables."""

from collections.abc import Mapping
from typing import Any, Final

from redrive.domain.breaker import BreakerRules
from redrive.domain.limits import Gate, GateKind, Limit, Rate, WhenFull
from redrive.domain.options import (
    Option,
    Reader,
    boolean,
    errors_at,
    integer,
    number,
    one_of,
    optional,
    options_of,
    read_table,
)
from redrive.domain.spelling import did_you_mean
from redrive.domain.values import check_label, duration_us
from redrive.errors import InvalidInput
from redrive.ledger.limits.limit_scopes import validate_limit
from redrive.ledger.records import format_span

_KINDS: Final = {kind.label: kind for kind in GateKind}
_WHEN_FULL: Final = {action.label: action for action in WhenFull}
LIMIT_OPTIONS: Final = options_of(
    Limit,
    rate=Option(
        optional(lambda raw, name: Rate.parse(raw)),
        "Maximum rate of attempts across all workers, such as ``5/s``, ``100/min`` or ``30/10s``.",
        default_text="unlimited",
    ),
    burst=Option(
        optional(integer),
        "Attempts that may start at once. Requires a rate.",
        default_text="a tenth of a second's worth, at least 1",
    ),
    concurrency=Option(optional(integer), "Maximum concurrent attempts across all workers.", default_text="unlimited"),
    weight=Option(optional(integer), "A tenant's share of throughput relative to other tenants."),
    max_waiting=Option(
        optional(integer), "Maximum waiting deliveries of a tenant, destination or handler.", default_text="unlimited"
    ),
    when_full=Option(
        optional(one_of(_WHEN_FULL, _WHEN_FULL.get)),
        "Action when too many deliveries are waiting: ``refuse`` new ones, or accept and ``flag`` them.",
        default_text='``"refuse"``',
    ),
    exempt=Option(boolean, 'Whether a named tenant or destination inherits nothing from ``"*"``.'),
)


def _duration(attribute: str, description: str, read: Reader = duration_us) -> Option:
    return Option(read, description, unit="us", attribute=attribute)


_as_breaker_error: Final = errors_at(param="breaker")
BREAKER_OPTIONS: Final = options_of(
    BreakerRules,
    enabled=Option(_as_breaker_error(boolean), "Whether circuit breakers are used."),
    share=Option(_as_breaker_error(number), "Failure ratio that opens the breaker, above 0 and up to 1."),
    volume=Option(_as_breaker_error(integer), "Minimum number of attempts in the window before the breaker can open."),
    window=_duration(
        "window_us",
        "Period over which failures are counted, from 5 seconds to 1 hour. "
        "It is extended to three times the longest attempt, if that is longer.",
    ),
    open_for=_duration("open_us", "Time until the first probe. Doubles after each failed probe."),
    open_at_most=_duration("open_most_us", "Maximum time between probes while the breaker is open."),
    disable_after=_duration(
        "disable_us",
        'Disable a destination that fails for this long without a success, or ``"never"``.',
        optional(duration_us, "never"),
    ),
    probe_every=_duration(
        "probe_us",
        "Time until the first probe of an automatically disabled destination. Later intervals grow to one day.",
    ),
)


def parse_limits(table: Mapping[str, Any]) -> dict[Gate, Limit]:
    """Parse the ``limits`` table. Raises :class:`InvalidInput` with the location of an error."""
    limits: dict[Gate, Limit] = {}
    for kind, subtable in table.items():
        if kind not in _KINDS:
            hint = did_you_mean(kind, _KINDS, f"valid names: {', '.join(_KINDS)}")
            raise InvalidInput(f"limits.{kind} is not a limit scope", param="limits", hint=hint)
        if not isinstance(subtable, Mapping):
            raise InvalidInput(f"limits.{kind} must be a table", param="limits", hint="for example [limits.all]")
        if kind == GateKind.ALL.label:
            limits[Gate(GateKind.ALL)] = _parse_limit("limits.all", Gate(GateKind.ALL), subtable)
            continue
        for name, values in subtable.items():
            location = f"limits.{kind}.{name}"
            if not isinstance(values, Mapping):
                raise InvalidInput(
                    f"limits.{kind} must contain a table for each name",
                    param="limits",
                    hint=f"for example [limits.{kind}.acme]",
                )
            scope = Gate(_KINDS[kind], check_label(name, f"limits.{kind}"))
            if scope.kind is GateKind.HANDLER and "tenant" in values:
                limits |= _parse_tenant_limits(f"{location}.tenant", name, values["tenant"])
                if not (values := {key: value for key, value in values.items() if key != "tenant"}):
                    continue
            limits[scope] = _parse_limit(location, scope, values)
    return limits


def _parse_tenant_limits(location: str, handler: str, table: object) -> dict[Gate, Limit]:
    """Parse a handler's limits for single tenants."""
    if not isinstance(table, Mapping) or not all(isinstance(values, Mapping) for values in table.values()):
        hint = f'for example [{location}."*"]'
        raise InvalidInput(f"{location} must contain a table for each tenant", param="limits", hint=hint)
    scopes = {name: Gate.for_tenant(check_label(name, location), handler=handler) for name in table}
    return {scope: _parse_limit(f"{location}.{name}", scope, table[name]) for name, scope in scopes.items()}


def validate_limits(limits: Mapping[Gate, Limit] | Mapping[str, Any]) -> dict[Gate, Limit]:
    """Validate limits given as ``{Gate: Limit}`` or as a configuration table. Raises :class:`InvalidInput`."""
    if not isinstance(limits, Mapping):
        raise InvalidInput(
            f"limits must be a table, not {type(limits).__name__}",
            param="limits",
            hint='for example {"all": {"rate": "10/s"}}',
        )
    validated_limits: dict[Gate, Limit] = {}
    for scope, limit in limits.items():
        if isinstance(scope, Gate) and isinstance(limit, Limit):
            validate_limit(scope, limit)
            validated_limits[scope] = limit
        elif isinstance(scope, Gate):
            raise InvalidInput(f"the limits of {scope} must be a Limit", param="limits")
        else:
            validated_limits.update(parse_limits({scope: limit}))
    return validated_limits


def _parse_limit(location: str, scope: Gate, values: Mapping[str, Any]) -> Limit:
    if scope.kind is not GateKind.ALL:
        _refuse_unquoted_name(location.removesuffix(scope.subject), scope, values)
    with errors_at(location, param="limits"):
        limit = _read_limit(values)
        validate_limit(scope, limit)
    return limit


def _refuse_unquoted_name(prefix: str, scope: Gate, values: Mapping[str, Any]) -> None:
    """Raise :class:`InvalidInput` for the nested tables that TOML makes of a name with dots and without quotes."""
    name, known_keys = scope.subject, {*LIMIT_OPTIONS, *(["tenant"] if scope.kind is GateKind.HANDLER else [])}
    while key := next((key for key in values if key not in known_keys and isinstance(values[key], Mapping)), None):
        name, values = f"{name}.{key}", values[key]
    if name != scope.subject:
        tenants = values.get("tenant")
        suffix = f'.tenant."{next(iter(tenants))}"' if tenants and isinstance(tenants, Mapping) else ""
        hint = f'put a name with dots in quotes: [{prefix}"{name}"{suffix}]'
        raise InvalidInput(f"{prefix}{name} is not a limit scope", param="limits", hint=hint)


def _read_limit(table: Mapping[str, Any]) -> Limit:
    values = read_table(table, LIMIT_OPTIONS, listing="valid names")
    return Limit(**{name: value for name, value in values.items() if value is not None})


def parse_breaker(table: Mapping[str, Any]) -> BreakerRules:
    """Parse the ``breaker`` table. Raises :class:`InvalidInput`."""
    return BreakerRules(**read_table(table, BREAKER_OPTIONS, "breaker", param="breaker", listing="valid names"))


def format_table(value: Any) -> str:
    """Format a table setting as one line for display."""
    if isinstance(value, BreakerRules):
        if not value.enabled:
            return "off"
        disabled = "never" if value.disable_us is None else format_span(value.disable_us)
        return (
            f"{value.share:.0%} of at least {value.volume} attempts in {format_span(value.window_us)}, "
            f"open {format_span(value.open_us)} to {format_span(value.open_most_us)}, "
            f"disabled after {disabled}, then tried every {format_span(value.probe_us)}"
        )
    if not isinstance(value, Mapping):
        return str(value)
    return "; ".join(f"{scope}: {format_limit(limit)}" for scope, limit in value.items()) or "none"


def format_limit(limit: Limit) -> str:
    """Format a limit for display, such as ``10/s, burst 1, at most 5 at once``."""
    parts = []
    if limit.rate is not None:
        parts.append(f"{limit.rate}, burst {limit.burst or limit.rate.default_burst}")
    if limit.concurrency is not None:
        parts.append(f"at most {limit.concurrency} at once")
    if limit.weight != 1:
        parts.append(f"weight {limit.weight}")
    if limit.max_waiting is not None:
        parts.append(f"at most {limit.max_waiting:,} waiting, then {limit.when_full.label}")
    if limit.exempt:
        parts.append("exempt")
    return ", ".join(parts) or "none"
