"""``limit``: change rate, concurrency and queue depth limits while workers run."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

import typer

from redrive.cli.command import Reason, WhyNot, command
from redrive.cli.gates import GATE, at_gate, gate_json, gate_of, gate_text, gates_json
from redrive.cli.output import Cell, utc
from redrive.cli.session import CliSession
from redrive.config.limits import LIMIT_OPTIONS
from redrive.config.settings import flag_of
from redrive.domain.gates import Rate
from redrive.errors import InvalidInput

if TYPE_CHECKING:
    from redrive.ledger.limits.gates import GateView

group = typer.Typer(help="Manage rate, concurrency and queue depth limits.", no_args_is_help=True)


def _limit_option(name: str, metavar: str | None = "N") -> Any:
    return typer.Option(flag_of(name), help=LIMIT_OPTIONS[name].help(), metavar=metavar)


def set_(
    session: CliSession,
    options: dict[str, Any],
    rate: Annotated[str | None, _limit_option("rate", None)] = None,
    burst: Annotated[str | None, _limit_option("burst")] = None,
    concurrency: Annotated[str | None, _limit_option("concurrency")] = None,
    weight: Annotated[str | None, _limit_option("weight")] = None,
    max_waiting: Annotated[str | None, _limit_option("max_waiting")] = None,
    when_full: Annotated[str | None, _limit_option("when_full", "ACTION")] = None,
    reason: WhyNot = None,
) -> int | None:
    """Set limits globally or for a handler, destination, tenant or credential scope.

    The limits apply across all workers as soon as the command returns. Omitted options keep their values. Pass none to
    remove one limit, as in --rate none.

    Throttled deliveries use no attempts. In any period, at most burst + rate x period attempts start. The concurrency
    limit is exact.

    An unknown tenant, handler or credential scope is accepted with a warning. A webhook destination must be registered
    first. For a job destination that has not been used yet, pass --as-is.

    Example: redrive limit set --destination orders --rate 100/min --concurrency 5
    """
    gate, known = gate_of(session, options, ahead=True)
    given = {"rate": rate, "burst": burst, "concurrency": concurrency, "weight": weight, "max_waiting": max_waiting}
    changes: dict[str, Any] = {name: _value(name, text) for name, text in given.items() if text is not None}
    if when_full is not None:
        changes["when_full"] = LIMIT_OPTIONS["when_full"](when_full, "when_full")
    made = session.backend().limits.set(gate, reason=reason, actor=session.actor, **changes)
    if not session.out.is_table:
        session.out.document({**gate_json(session, made), "known": known})
        return 0
    session.out.line(f"{gate_text(made.kind, made.name, _names(session))}: {_limits(made)}")
    return 0


def clear(session: CliSession, options: dict[str, Any], reason: WhyNot = None) -> int | None:
    """Remove a scope's limits, reverting to those in the configuration.

    To remove a single limit, set it to none, as in limit set --rate none.
    """
    limits = session.backend().limits
    gate, _ = at_gate(session, options, lambda one: limits.clear(one, reason=reason, actor=session.actor))
    if session.out.is_table:
        session.out.line(f"cleared the limits of {gate_text(gate.kind.label, gate.name, _names(session))}")
    else:
        session.out.document({"kind": gate.kind.label, "name": gate.name, "cleared": True})
    return 0


def unblock(
    session: CliSession,
    options: dict[str, Any],
    reason: Reason,
) -> int | None:
    """Lift a block caused by responses such as 429 Too Many Requests, and close the circuit breaker."""
    limits = session.backend().limits
    gate, _ = at_gate(session, options, lambda one: limits.unblock(one, reason=reason, actor=session.actor))
    if session.out.is_table:
        session.out.line(f"{gate_text(gate.kind.label, gate.name, _names(session))} is not blocked any more")
    else:
        session.out.document({"kind": gate.kind.label, "name": gate.name, "blocked": False})
    return 0


def list_(session: CliSession) -> int | None:
    """List active limits, blocks, pauses and tripped circuit breakers."""
    found = session.backend().limits.list()
    if not session.out.is_table:
        session.out.records(gates_json(session, found))
        return 0
    if not found:
        session.out.note("no limits are set; see: redrive limit set --help")
        return 0
    names = _names(session)
    rows: list[list[Cell]] = [
        [
            gate_text(item.kind, item.name, names),
            _limits(item),
            _use(item),
            _closed(item),
            (item.limited_by if item.origin == "operator" else item.origin) or "-",
        ]
        for item in found
    ]
    session.out.table(["GATE", "LIMITS", "IN USE", "CLOSED", "SET BY"], rows)
    return 0


def _value(name: str, text: str) -> Rate | int | None:
    """Parse the value of one limit. None removes the limit."""
    if text == "none":
        return 1 if name == "weight" else None
    if name == "rate":
        return Rate.parse(text)
    if not text.lstrip("-").isdecimal():
        raise InvalidInput(f"{name} must be a whole number, or none", param=name)
    return int(text)


def _names(session: CliSession) -> dict[str, str]:
    return session.operations.naming.labels()


def _limits(item: GateView) -> str:
    parts = []
    if item.rate is not None:
        parts.append(f"{item.rate}, burst {item.burst}")
    if item.concurrency is not None:
        parts.append(f"{item.concurrency} at once")
    if item.weight != 1:
        parts.append(f"weight {item.weight}")
    if item.max_waiting is not None:
        parts.append(f"{item.max_waiting:,} waiting, then {item.when_full}")
    return "; ".join(parts) or "-"


def _use(item: GateView) -> str:
    parts = []
    if item.burst is not None and item.tokens is not None:
        parts.append(f"{item.burst - item.tokens} of {item.burst} tokens")
    if item.concurrency is not None:
        parts.append(f"{item.in_use} of {item.concurrency} running")
    return ", ".join(parts) or "-"


def _closed(item: GateView) -> str:
    parts = []
    if item.paused:
        parts.append("paused" + (f" until {utc(item.paused_until_at)}" if item.paused_until_at is not None else ""))
    if item.blocked_until_at is not None:
        parts.append(f"blocked until {utc(item.blocked_until_at)} ({item.blocked_why})")
    if item.breaker != "closed":
        parts.append(f"breaker {item.breaker}")
    return ", ".join(parts) or "-"


command(group, "set", settings=("actor",), options=GATE)(set_)
command(group, "clear", settings=("actor",), options=GATE)(clear)
command(group, "unblock", settings=("actor",), options=GATE)(unblock)
command(group, "list", ledger_wide=True)(list_)
