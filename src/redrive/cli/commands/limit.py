"""``limit``: change rate, concurrency and queue depth limits while workers run."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from redrive.cli.command import OptionalReason, Reason, command
from redrive.cli.limit_checks import check_tenant_use
from redrive.cli.limit_scopes import SCOPE_FLAGS, limit_scope_text, print_warnings, scope_json, scopes_json
from redrive.cli.operation_options import operation_options
from redrive.cli.output import Cell, format_utc
from redrive.cli.session import CliSession
from redrive.domain.filters import ScopeOptions
from redrive.domain.limits import EACH, Gate
from redrive.errors import InvalidInput
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.operations.limits.scopes import LimitScope, shared_scope_warnings
from redrive.operations.limits.service import LimitOptions

_REMOVABLE: Final = ("rate", "burst", "concurrency", "weight", "max_waiting")
_SCOPE_OPTIONS: Final = operation_options(ScopeOptions, flags=SCOPE_FLAGS)
_LIMIT_OPTIONS: Final = operation_options(
    LimitOptions, flags={"exempt": "--exempt/--no-exempt"}, as_text=(*_REMOVABLE, "when_full")
)


@command("limit set", settings=("actor",), options=_SCOPE_OPTIONS | _LIMIT_OPTIONS, changes=True)
def set_(session: CliSession, options: dict[str, Any], reason: OptionalReason = None) -> None:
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
    changes = {name: _parse_limit(name, options.pop(name)) for name in LimitOptions.__annotations__ if name in options}
    selected = session.operations.naming.resolve(new_limit=True, **options)
    print_warnings(session, selected.warnings)
    scope = selected.scopes[0].gate
    view = session.backend().limits.set(scope, reason=reason, actor=session.actor, **changes)
    for name in view.inherited:
        if name in changes:
            session.out.warn(f"{name} is now inherited from {view.gate.template}; to inherit nothing, pass --exempt")
    if scope == Gate.for_tenant(EACH) and not view.limit.empty:
        for finding in check_tenant_use(session):
            session.out.warn(f"{finding.value}; {finding.advice}")
    if session.out.is_table:
        scope_text = limit_scope_text(view.kind, view.name, _scope_labels(session), view.handler)
        session.out.line(f"{scope_text}: {_limits_text(view)}")
    else:
        session.out.document({**scope_json(session, view), "known": selected.known})


@command("limit clear", settings=("actor",), options=_SCOPE_OPTIONS, changes=True)
def clear(session: CliSession, options: dict[str, Any], reason: OptionalReason = None) -> None:
    """Remove a scope's limits, reverting to those in the configuration or inherited from '*'.

    To remove a single limit, set it to none, as in limit set --rate none.

    Example: redrive limit clear --destination orders
    """
    scope = _lift(session, options, partial(session.backend().limits.clear, reason=reason, actor=session.actor))
    if session.out.is_table:
        scope_text = limit_scope_text(scope.kind, scope.name, _scope_labels(session), scope.handler)
        session.out.line(f"cleared the limits of {scope_text}")
    else:
        session.out.document({**scope.as_dict(), "cleared": True})


@command("limit unblock", settings=("actor",), options=_SCOPE_OPTIONS, changes=True)
def unblock(
    session: CliSession,
    options: dict[str, Any],
    reason: Reason,
) -> None:
    """Lift a block caused by responses such as 429 Too Many Requests, and close the circuit breaker.

    Example: redrive limit unblock --destination orders --reason 'quota raised'
    """
    scope = _lift(session, options, partial(session.backend().limits.unblock, reason=reason, actor=session.actor))
    print_unblocked(session, scope)


def print_unblocked(session: CliSession, scope: LimitScope) -> None:
    """Report that a scope's block has been lifted."""
    if session.out.is_table:
        session.out.line(f"{limit_scope_text(scope.kind, scope.name, _scope_labels(session))} is not blocked any more")
    else:
        session.out.document({"kind": scope.kind, "name": scope.name, "blocked": False})


@command("limit list", ledger_wide=True)
def list_(session: CliSession) -> None:
    """List active limits, blocks, pauses and tripped circuit breakers.

    Example: redrive limit list
    """
    views = session.backend().limits.list()
    if not session.out.is_table:
        session.out.records(scopes_json(session, views))
        return
    if not views:
        session.out.note("no limits are set; see: redrive limit set --help")
        return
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


def _lift(session: CliSession, options: dict[str, Any], lift: Callable[[Gate], object]) -> LimitScope:
    """Lift a limit or block from the first scope that the options can mean and that has one, and return that scope."""
    scope, _ = session.operations.naming.resolve(**options).try_each(lift)
    print_warnings(session, shared_scope_warnings(session.actor, scope.gate))
    return scope


def _parse_limit(name: str, text: Any) -> Any:
    """Parse the value of one limit. None removes the limit."""
    if text == "none" and name in _REMOVABLE:
        return None
    if name in ("rate", "when_full", "exempt"):
        return text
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
