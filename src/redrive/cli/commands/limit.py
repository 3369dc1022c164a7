"""``limit``: what may start, how fast and how much at once, changed while workers run."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

import typer

from redrive.cli.command import Reason, WhyNot, command
from redrive.cli.gates import GATE, at_gate, gate_json, gate_of, gate_text, gates_json
from redrive.cli.output import Cell, utc
from redrive.cli.session import Session
from redrive.domain.gates import Rate, WhenFull
from redrive.errors import InvalidInput

if TYPE_CHECKING:
    from redrive.ledger.limits.gates import GateView

group = typer.Typer(help="Limits: how fast, and how much at once. They hold for the whole fleet.", no_args_is_help=True)


def set_(
    session: Session,
    options: dict[str, Any],
    rate: Annotated[str | None, typer.Option("--rate", help="Attempts in a time: 5/s, 100/min, 30/10s")] = None,
    burst: Annotated[
        str | None, typer.Option("--burst", help="How many of them may start at once", metavar="N")
    ] = None,
    concurrency: Annotated[
        str | None, typer.Option("--concurrency", help="Attempts at once, fleet-wide", metavar="N")
    ] = None,
    weight: Annotated[
        str | None, typer.Option("--weight", help="A tenant's share among tenants (1)", metavar="N")
    ] = None,
    max_waiting: Annotated[str | None, typer.Option("--max-waiting", help="How much may wait", metavar="N")] = None,
    when_full: Annotated[
        str | None, typer.Option("--when-full", help="An enqueue over that: refuse or flag", metavar="WHAT")
    ] = None,
    reason: WhyNot = None,
) -> int | None:
    """Permit just this much at one gate; what is not mentioned stays. In force everywhere when it returns.

    none takes one limit away, and the others stay in force meanwhile: --rate none.

    Waiting for a limit costs no attempt. A rate lets at most burst + rate x time attempts start, however many workers
    there are; a concurrency counts open leases, exactly.

    A tenant, handler or credential scope that nothing is known of gets its limit ahead of its first work, and you are
    warned; a destination is registered first, or is what handlers call one of their own: --as-is.
    """
    gate, known = gate_of(session, options, ahead=True)
    given = {"rate": rate, "burst": burst, "concurrency": concurrency, "weight": weight, "max_waiting": max_waiting}
    changes: dict[str, Any] = {name: _value(name, text) for name, text in given.items() if text is not None}
    if when_full is not None:
        words = {when.label: when for when in WhenFull}
        if when_full not in words:
            raise InvalidInput("--when-full is refuse or flag", param="when_full")
        changes["when_full"] = words[when_full]
    made = session.app().limits.set(gate, reason=reason, actor=session.actor, **changes)
    if not session.out.is_table:
        session.out.document({**gate_json(session, made), "known": known})
        return 0
    session.out.line(f"{gate_text(made.kind, made.name, _names(session))}: {_limits(made)}")
    return 0


def clear(session: Session, options: dict[str, Any], reason: WhyNot = None) -> int | None:
    """Take the limits of one gate away, one alone with limit set --rate none.

    What the configuration permits there holds again.
    """
    limits = session.app().limits
    gate, _ = at_gate(session, options, lambda one: limits.clear(one, reason=reason, actor=session.actor))
    if session.out.is_table:
        session.out.line(f"cleared the limits of {gate_text(gate.kind.label, gate.name, _names(session))}")
    else:
        session.out.document({"kind": gate.kind.label, "name": gate.name, "cleared": True})
    return 0


def unblock(
    session: Session,
    options: dict[str, Any],
    reason: Reason,
) -> int | None:
    """Let a gate go that answers such as 429 Too Many Requests have blocked, and close its breaker if that is open."""
    limits = session.app().limits
    gate, _ = at_gate(session, options, lambda one: limits.unblock(one, reason=reason, actor=session.actor))
    if session.out.is_table:
        session.out.line(f"{gate_text(gate.kind.label, gate.name, _names(session))} is not blocked any more")
    else:
        session.out.document({"kind": gate.kind.label, "name": gate.name, "blocked": False})
    return 0


def list_(session: Session) -> int | None:
    """List every gate with something in force: limits, blocks, pauses, breakers that are not closed."""
    found = session.app().limits.list()
    if not session.out.is_table:
        session.out.records(gates_json(session, found))
        return 0
    if not found:
        session.out.note("nothing is limited; set a limit with: redrive limit set --help")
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
    """What one limit is set to; None: it is taken away."""
    if text == "none":
        return 1 if name == "weight" else None
    if name == "rate":
        return Rate.parse(text)
    if not text.lstrip("-").isdecimal():
        raise InvalidInput(f"{name} must be a whole number, or none", param=name)
    return int(text)


def _names(session: Session) -> dict[str, str]:
    return session.operations.naming.labels()


def _limits(item: GateView) -> str:
    said = []
    if item.rate is not None:
        said.append(f"{item.rate}, burst {item.burst}")
    if item.concurrency is not None:
        said.append(f"{item.concurrency} at once")
    if item.weight != 1:
        said.append(f"weight {item.weight}")
    if item.max_waiting is not None:
        said.append(f"{item.max_waiting:,} waiting, then {item.when_full}")
    return "; ".join(said) or "-"


def _use(item: GateView) -> str:
    said = []
    if item.burst is not None and item.tokens is not None:
        said.append(f"{item.burst - item.tokens} of {item.burst} tokens")
    if item.concurrency is not None:
        said.append(f"{item.in_use} of {item.concurrency} places")
    return ", ".join(said) or "-"


def _closed(item: GateView) -> str:
    said = []
    if item.paused:
        said.append("paused" + (f" until {utc(item.paused_until_at)}" if item.paused_until_at is not None else ""))
    if item.blocked_until_at is not None:
        said.append(f"blocked until {utc(item.blocked_until_at)} ({item.blocked_why})")
    if item.breaker != "closed":
        said.append(f"breaker {item.breaker}")
    return ", ".join(said) or "-"


command(group, "set", settings=("actor",), options=GATE)(set_)
command(group, "clear", settings=("actor",), options=GATE)(clear)
command(group, "unblock", settings=("actor",), options=GATE)(unblock)
command(group, "list")(list_)
