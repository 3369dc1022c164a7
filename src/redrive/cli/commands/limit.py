"""``limit``: change rate, concurrency and queue depth limits while workers run."""

from typing import Annotated, Any

import typer

from redrive.cli.command import Reason, WhyNot, command
from redrive.cli.limit_checks import check_tenant_use
from redrive.cli.limit_scopes import (
    LIMIT_SCOPE_OPTIONS,
    SCOPE_OPTIONS,
    apply_to_scope,
    limit_scope_text,
    scope_from_options,
    scope_json,
    scopes_json,
)
from redrive.cli.output import Cell, format_utc
from redrive.cli.session import CliSession
from redrive.config.limits import LIMIT_OPTIONS
from redrive.config.settings import flag_name
from redrive.domain.limits import EACH, Gate, Rate
from redrive.errors import InvalidInput
from redrive.ledger.limits.limit_scopes import LimitView

group = typer.Typer(help="Manage rate, concurrency and queue depth limits.", no_args_is_help=True)


def _limit_option(name: str, metavar: str | None = "N") -> Any:
    return typer.Option(flag_name(name), help=LIMIT_OPTIONS[name].help(), metavar=metavar)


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
    exempt: Annotated[bool | None, typer.Option("--exempt/--no-exempt", help=LIMIT_OPTIONS["exempt"].help())] = None,
) -> int | None:
    """Set limits globally or for a handler, destination, tenant or credential scope.

    The limits apply across all workers as soon as the command returns. Omitted options keep their values. Pass none to
    remove one limit, as in --rate none.

    --tenant '*' limits each tenant separately, --handler NAME --tenant '*' each tenant's use of a handler, and
    --destination '*' each webhook destination. A named tenant or destination inherits the limits that it does not set,
    unless it is exempt.

    Throttled deliveries use no attempts. In any period, at most burst + rate x period attempts start. The concurrency
    limit is exact.

    An unknown tenant, handler or credential scope is accepted with a warning. A webhook destination must be registered
    first. For a job destination that has not been used yet, pass --as-is.

    Example: redrive limit set --destination orders --rate 100/min --concurrency 5
    """
    scope, is_known = scope_from_options(session, options, ahead=True)
    raw_limits = {
        "rate": rate,
        "burst": burst,
        "concurrency": concurrency,
        "weight": weight,
        "max_waiting": max_waiting,
    }
    changes: dict[str, Any] = {name: _parse_limit(name, text) for name, text in raw_limits.items() if text is not None}
    if when_full is not None:
        changes["when_full"] = LIMIT_OPTIONS["when_full"](when_full, "when_full")
    if exempt is not None:
        changes["exempt"] = exempt
    view = session.backend().limits.set(scope, reason=reason, actor=session.actor, **changes)
    for name in view.inherited:
        if name in changes:
            session.out.warn(f"{name} is now inherited from {view.gate.template}; to inherit nothing, pass --exempt")
    if scope == Gate.for_tenant(EACH) and not view.limit.empty:
        for finding in check_tenant_use(session):
            session.out.warn(f"{finding.value}; {finding.advice}")
    if not session.out.is_table:
        session.out.document({**scope_json(session, view), "known": is_known})
        return 0
    session.out.line(
        f"{limit_scope_text(view.kind, view.name, _scope_labels(session), view.handler)}: {_limits_text(view)}"
    )
    return 0


def clear(session: CliSession, options: dict[str, Any], reason: WhyNot = None) -> int | None:
    """Remove a scope's limits, reverting to those in the configuration or inherited from '*'.

    To remove a single limit, set it to none, as in limit set --rate none.

    Example: redrive limit clear --destination orders
    """
    limits = session.backend().limits
    scope, _ = apply_to_scope(
        session, options, lambda candidate: limits.clear(candidate, reason=reason, actor=session.actor)
    )
    if session.out.is_table:
        scope_text = limit_scope_text(scope.kind.label, scope.subject, _scope_labels(session), scope.handler)
        session.out.line(f"cleared the limits of {scope_text}")
    else:
        session.out.document(
            {"kind": scope.kind.label, "name": scope.subject, "handler": scope.handler, "cleared": True}
        )
    return 0


def unblock(
    session: CliSession,
    options: dict[str, Any],
    reason: Reason,
) -> int | None:
    """Lift a block caused by responses such as 429 Too Many Requests, and close the circuit breaker.

    Example: redrive limit unblock --destination orders --reason 'quota raised'
    """
    limits = session.backend().limits
    scope, _ = apply_to_scope(
        session, options, lambda candidate: limits.unblock(candidate, reason=reason, actor=session.actor)
    )
    if session.out.is_table:
        session.out.line(
            f"{limit_scope_text(scope.kind.label, scope.name, _scope_labels(session))} is not blocked any more"
        )
    else:
        session.out.document({"kind": scope.kind.label, "name": scope.name, "blocked": False})
    return 0


def list_(session: CliSession) -> int | None:
    """List active limits, blocks, pauses and tripped circuit breakers.

    Example: redrive limit list
    """
    views = session.backend().limits.list()
    if not session.out.is_table:
        session.out.records(scopes_json(session, views))
        return 0
    if not views:
        session.out.note("no limits are set; see: redrive limit set --help")
        return 0
    names = _scope_labels(session)
    rows: list[list[Cell]] = [
        [
            limit_scope_text(view.kind, view.name, names, view.handler),
            _limits_text(view),
            _usage_text(view),
            _blocks_text(view),
            (view.limited_by if view.origin == "operator" else view.origin) or "-",
        ]
        for view in views
    ]
    session.out.table(["SCOPE", "LIMITS", "IN USE", "BLOCKED", "SET BY"], rows)
    return 0


def _parse_limit(name: str, text: str) -> Rate | int | None:
    """Parse the value of one limit. None removes the limit."""
    if text == "none":
        return 1 if name == "weight" else None
    if name == "rate":
        return Rate.parse(text)
    if not text.lstrip("-").isdecimal():
        raise InvalidInput(f"{name} must be a whole number, or none", param=name)
    return int(text)


def _scope_labels(session: CliSession) -> dict[str, str]:
    return session.operations.naming.labels()


def _limits_text(view: LimitView) -> str:
    parts = {}
    if view.rate is not None:
        parts["rate"] = f"{view.rate}, burst {view.burst}"
    if view.concurrency is not None:
        parts["concurrency"] = f"{view.concurrency} at once"
    if view.weight != 1:
        parts["weight"] = f"weight {view.weight}"
    if view.max_waiting is not None:
        parts["max_waiting"] = f"{view.max_waiting:,} waiting, then {view.when_full}"
    if view.exempt:
        parts["exempt"] = "exempt"
    return "; ".join(text + " (inherited)" * (name in view.inherited) for name, text in parts.items()) or "-"


def _usage_text(view: LimitView) -> str:
    if view.gate.is_template:
        return f"per {view.kind}"
    parts = []
    if view.burst is not None and view.tokens is not None:
        parts.append(f"{view.burst - view.tokens} of {view.burst} tokens")
    if view.concurrency is not None:
        parts.append(f"{view.in_use} of {view.concurrency} running")
    return ", ".join(parts) or "-"


def _blocks_text(view: LimitView) -> str:
    parts = []
    if view.paused:
        parts.append(
            "paused" + (f" until {format_utc(view.paused_until_at)}" if view.paused_until_at is not None else "")
        )
    if view.blocked_until_at is not None:
        parts.append(f"blocked until {format_utc(view.blocked_until_at)} ({view.blocked_why})")
    if view.breaker != "closed":
        parts.append(f"breaker {view.breaker}")
    return ", ".join(parts) or "-"


command(group, "set", settings=("actor",), options=LIMIT_SCOPE_OPTIONS, changes=True)(set_)
command(group, "clear", settings=("actor",), options=LIMIT_SCOPE_OPTIONS, changes=True)(clear)
command(group, "unblock", settings=("actor",), options=SCOPE_OPTIONS, changes=True)(unblock)
command(group, "list", ledger_wide=True)(list_)
