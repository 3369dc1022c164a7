"""``pause`` and ``resume`` of a limit scope, one delivery or a replay."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Literal

from redrive.domain.identity import is_id
from redrive.domain.limits import Gate, GateKind, LiteralGate
from redrive.domain.values import duration_us
from redrive.errors import Forbidden, InvalidInput, NotFound
from redrive.ledger.records import Count, PauseView
from redrive.operations.context import VerbContext
from redrive.operations.limits.scopes import apply_to_scope, resolve_limit_scopes, scope_hint, select_limit_scope
from redrive.process.dry_run import dry_run
lazy from redrive.webhooks.model import Destination


@dataclass(frozen=True, slots=True)
class ResumeReport:
    """The change that ``resume`` made."""

    ended: Literal["pause", "hold", "halt", "disabled", "block"]
    """The state that ended: a scope's pause, a delivery's hold, a replay's halt, a destination's disabled state, or a
    429 block or open circuit breaker."""
    pause: PauseView | None = None
    """The pause that ended."""
    in_doubt: Count | None = None
    """After a pause, the number of waiting deliveries that may already have taken effect, if it is known."""
    still_disabled: bool = False
    """Whether the deliveries still cannot start, because their destination is disabled."""


def is_delivery(context: VerbContext, subject: str, scope_options: Mapping[str, Any]) -> bool:
    """Return whether an ID is a delivery's or else a replay's. Refuse the options of a scope, except ``tenant``."""
    if not subject.startswith(("dlv_", "rdr_")):
        raise InvalidInput(
            f"{subject!r} is not a delivery ID (dlv_...) or a replay ID (rdr_...)", param="id", hint=scope_hint(context)
        )
    is_set = {name: value for name, value in scope_options.items() if value not in (None, False) and name != "tenant"}
    context.refuse_options("an ID", is_set)
    return subject.startswith("dlv_")


def pause_scope(
    context: VerbContext,
    options: Mapping[str, Any],
    reason: str,
    *,
    duration: float | timedelta | str | None,
    stop_age: bool,
    replace: bool,
) -> PauseView:
    """Pause the scope that the options select."""
    scope, _ = select_limit_scope(context, options)
    for_us = None if duration is None else duration_us(duration, context.option("duration").strip("-="))
    pause = context.backend.operations.pausing.pause(
        scope, reason=reason, actor=context.actor, for_us=for_us, stop_age=stop_age, replace=replace
    )
    if scope.is_template:
        context.warn(f"this pauses only the {pause.kind} whose name is *, not every {pause.kind}")
    return pause


def count_in_doubt(context: VerbContext, scope: Gate) -> Count | None:
    """Count the paused deliveries that may already have taken effect. Raises :class:`NotFound` without a pause."""
    return context.backend.operations.pausing.in_doubt(scope, actor=context.actor, paused=True)


def end_pause(
    context: VerbContext, options: Mapping[str, Any], reason: str, progress: Callable[[int], None] | None = None
) -> tuple[Gate, PauseView, Count | None]:
    """End the selected scope's pause. Return the scope, the pause and the result of :func:`count_in_doubt`."""

    def resume(scope: Gate) -> tuple[PauseView, Count | None]:
        in_doubt = count_in_doubt(context, scope)  # Count before workers can start them.
        pausing = context.backend.operations.pausing
        return pausing.resume(scope, reason=reason, actor=context.actor, progress=progress), in_doubt

    scope, (pause, in_doubt) = apply_to_scope(context, options, resume)
    return scope, pause, in_doubt


def find_disabled_destination(context: VerbContext, scope: Gate) -> Destination | None:
    """Return the scope's webhook destination, if it has one and it is disabled. A client's scope may have its name."""
    if scope.kind is GateKind.DESTINATION and (is_id(scope.name) or not isinstance(scope, LiteralGate)):
        with suppress(NotFound):
            webhook = context.backend.destinations.get(scope.name, actor=context.actor)
            return None if webhook.enabled or webhook.removed else webhook
    return None


def find_other_block(
    context: VerbContext, options: Mapping[str, Any], reason: str, not_paused: NotFound
) -> tuple[str, Destination | None]:
    """Describe the change that would restart a scope without a pause. Raise ``not_paused`` if there is none.

    Also returns the destination to enable, or None if the change is to unblock the scope. The user must confirm either
    one: a script that ends a maintenance pause must not enable an endpoint that its customer has disabled.
    """
    scope = resolve_limit_scopes(context, options)[0]
    try:
        if webhook := find_disabled_destination(context, scope):
            return f"enable the disabled destination {webhook.name} ({webhook.disabled_why})", webhook
        with dry_run():
            context.backend.limits.unblock(scope, reason=reason, actor=context.actor)
    except Forbidden, NotFound:
        raise not_paused from None
    return "lift the 429 block or open circuit breaker", None


def resume_scope(context: VerbContext, options: Mapping[str, Any], reason: str, *, force: bool) -> ResumeReport:
    """End a scope's pause. If it has none, ``force`` confirms the change that :func:`find_other_block` describes."""
    backend, actor = context.backend, context.actor
    try:
        scope, pause, in_doubt = end_pause(context, options, reason)
    except NotFound as not_paused:
        change, webhook = find_other_block(context, options, reason, not_paused)
        if not force:
            raise NotFound(not_paused.message, param=not_paused.param, hint=f"to {change}, pass force=True") from None
    else:
        webhook = find_disabled_destination(context, LiteralGate(scope.kind, pause.name))
        return ResumeReport("pause", pause, in_doubt, still_disabled=webhook is not None)
    if webhook is not None:
        backend.destinations.enable(webhook.destination_id, tenant=webhook.tenant, actor=actor, reason=reason)
        return ResumeReport("disabled")
    apply_to_scope(context, options, lambda scope: backend.limits.unblock(scope, reason=reason, actor=actor))
    return ResumeReport("block")
