"""Parsing of limits and circuit breaker settings from configuration tables.

::

    [limits.all]
    rate = "500/s"
    [limits.handler.mail]
    concurrency = 5
    [limits.tenant.acme]
    weight = 3
    max_waiting = 10000
    [limits.destination.shop]        # by name or by ID
    rate = "10/s"
    burst = 1

    [breaker]
    share = 0.8
    open_for = "30s"
"""

from __future__ import annotations

import difflib
from collections.abc import Mapping
from typing import Any, Final

from redrive.domain.breaker import BreakerRules
from redrive.domain.gates import Gate, GateKind, Limit, Rate, WhenFull
from redrive.domain.values import check_label, duration_us
from redrive.errors import InvalidInput
from redrive.ledger.limits.gates import check
from redrive.ledger.records import span

_KINDS: Final = {kind.label: kind for kind in GateKind}
_LIMIT: Final = ("rate", "burst", "concurrency", "weight", "max_waiting", "when_full")
_BREAKER: Final = {
    "window": "window_us",
    "open_for": "open_us",
    "open_at_most": "open_most_us",
    "disable_after": "disable_us",
    "probe_every": "probe_us",
}
_OTHERS: Final = ("enabled", "share", "volume")


def parse_limits(table: Mapping[str, Any]) -> dict[Gate, Limit]:
    """Parse the ``limits`` table. Raises :class:`InvalidInput` with the location of an error."""
    found: dict[Gate, Limit] = {}
    for kind, named in table.items():
        if kind not in _KINDS:
            raise InvalidInput(f"limits.{kind} is not a limit scope", param="limits", hint=_near(kind, list(_KINDS)))
        if not isinstance(named, Mapping):
            raise InvalidInput(f"limits.{kind} must be a table", param="limits", hint="for example [limits.all]")
        if kind == GateKind.ALL.label:
            found[Gate(GateKind.ALL)] = _limit("limits.all", Gate(GateKind.ALL), named)
            continue
        for name, values in named.items():
            where = f"limits.{kind}.{name}"
            if not isinstance(values, Mapping):
                raise InvalidInput(
                    f"limits.{kind} must contain a table for each name",
                    param="limits",
                    hint=f"for example [limits.{kind}.acme]",
                )
            gate = Gate(_KINDS[kind], check_label(name, f"limits.{kind}"))
            found[gate] = _limit(where, gate, values)
    return found


def configured(limits: Mapping[Gate, Limit] | Mapping[str, Any]) -> dict[Gate, Limit]:
    """Validate limits given as ``{Gate: Limit}`` or as a configuration table. Raises :class:`InvalidInput`."""
    if not isinstance(limits, Mapping):
        raise InvalidInput(
            f"limits must be a table, not {type(limits).__name__}",
            param="limits",
            hint='for example {"all": {"rate": "10/s"}}',
        )
    found: dict[Gate, Limit] = {}
    for gate, limit in limits.items():
        if isinstance(gate, Gate) and isinstance(limit, Limit):
            check(gate, limit)
            found[gate] = limit
        elif isinstance(gate, Gate):
            raise InvalidInput(f"the limits of {gate} must be a Limit", param="limits")
        else:
            found.update(parse_limits({gate: limit}))
    return found


def _limit(where: str, gate: Gate, values: Mapping[str, Any]) -> Limit:
    for name in values:
        if name not in _LIMIT:
            raise InvalidInput(f"{where}.{name} is not a setting", param="limits", hint=_near(name, list(_LIMIT)))
    try:
        limit = build(**values)
        check(gate, limit)
    except InvalidInput as exc:
        raise InvalidInput(f"{where}: {exc.message}", param="limits", hint=exc.hint) from None
    return limit


def build(
    rate: Any = None,
    burst: Any = None,
    concurrency: Any = None,
    weight: Any = None,
    max_waiting: Any = None,
    when_full: Any = None,
) -> Limit:
    """Build a limit from configuration or command-line values. Raises :class:`InvalidInput`."""
    for name, value in (
        ("burst", burst),
        ("concurrency", concurrency),
        ("weight", weight),
        ("max_waiting", max_waiting),
    ):
        if value is not None and (isinstance(value, bool) or not isinstance(value, int)):
            raise InvalidInput(f"{name} must be a whole number", param=name)
    words = {when.label: when for when in WhenFull}
    if when_full is not None and (not isinstance(when_full, str) or when_full not in words):
        raise InvalidInput("when_full must be refuse or flag", param="when_full")
    return Limit(
        None if rate is None else Rate.parse(rate),
        burst,
        concurrency,
        1 if weight is None else weight,
        max_waiting,
        WhenFull.REFUSE if when_full is None else words[when_full],
    )


def parse_breaker(table: Mapping[str, Any]) -> BreakerRules:
    """Parse the ``breaker`` table. Raises :class:`InvalidInput`."""
    values: dict[str, Any] = {}
    known = [*_OTHERS, *_BREAKER]
    for name, raw in table.items():
        if name not in known:
            raise InvalidInput(f"breaker.{name} is not a setting", param="breaker", hint=_near(name, known))
        if name == "disable_after" and raw == "never":
            values["disable_us"] = None
        elif name in _BREAKER:
            values[_BREAKER[name]] = duration_us(raw, f"breaker.{name}")
        elif name == "enabled":
            if not isinstance(raw, bool):
                raise InvalidInput("breaker.enabled must be true or false", param="breaker")
            values[name] = raw
        elif (
            isinstance(raw, bool) or not isinstance(raw, int | float) or (name == "volume" and not isinstance(raw, int))
        ):
            raise InvalidInput(f"breaker.{name} must be a number", param="breaker")
        else:
            values[name] = raw
    return BreakerRules(**values)


def told(value: Any) -> str:
    """Format a table setting as one line for display."""
    if isinstance(value, BreakerRules):
        if not value.enabled:
            return "off"
        disabled = "never" if value.disable_us is None else span(value.disable_us)
        return (
            f"{value.share:.0%} of at least {value.volume} attempts in {span(value.window_us)}, "
            f"open {span(value.open_us)} to {span(value.open_most_us)}, "
            f"disabled after {disabled}, then tried every {span(value.probe_us)}"
        )
    if not isinstance(value, Mapping):
        return str(value)
    return "; ".join(f"{gate}: {one(limit)}" for gate, limit in value.items()) or "none"


def one(limit: Limit) -> str:
    """Format a limit for display, such as ``10/s, burst 1, at most 5 at once``."""
    said = []
    if limit.rate is not None:
        said.append(f"{limit.rate}, burst {limit.burst or limit.rate.default_burst}")
    if limit.concurrency is not None:
        said.append(f"at most {limit.concurrency} at once")
    if limit.weight != 1:
        said.append(f"weight {limit.weight}")
    if limit.max_waiting is not None:
        said.append(f"at most {limit.max_waiting:,} waiting, then {limit.when_full.label}")
    return ", ".join(said) or "none"


def _near(name: str, known: list[str]) -> str:
    near = difflib.get_close_matches(name, known, 1)
    return f"did you mean {near[0]}?" if near else f"valid names: {', '.join(known)}"
