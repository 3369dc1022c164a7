"""``pause`` and ``resume``: stop and restart a limit scope, one delivery or a replay."""

import enum
from collections.abc import Callable
from functools import partial
from typing import Annotated, Any

import typer

from redrive.cli.command import Reason, UnusedYes, WhyNot, Yes, check_reason, command
from redrive.cli.dry_run import PLACEHOLDER_REASON, run_dry
from redrive.cli.explain import pause_text
from redrive.cli.limit_scopes import SCOPE_OPTIONS, apply_to_scope, limit_scope_options, limit_scope_text, scope_json
from redrive.cli.output import NotConfirmed, plural, verbatim
from redrive.cli.session import CliSession
from redrive.cli.subjects import refuse_options, verb_context
from redrive.domain.handlers import SWEEPS
from redrive.domain.identity import is_id
from redrive.domain.limits import Gate, GateKind
from redrive.errors import Forbidden, InvalidInput, NotFound
from redrive.health.blockers.records import BlockerCode, WorkBlocker
from redrive.ledger.records import Count
from redrive.operations.pause import pauses
lazy from redrive.cli.commands import delivery, destination, limit, release
lazy from redrive.health.blockers.survey import MAX_BLOCKERS

Subject = Annotated[
    str | None, typer.Argument(help="Delivery (dlv_...) or replay (rdr_...); omit to select a scope", metavar="[ID]")
]


class PauseAgeOption(enum.StrEnum):
    """Whether time spent paused counts towards a delivery's maximum age."""

    RUN = "run"
    STOP = "stop"


def register(app: typer.Typer) -> None:
    """Add this module's commands to the top-level ``redrive`` command group."""
    command(app, "pause", settings=("actor",), options=SCOPE_OPTIONS, changes=True)(pause)
    command(app, "resume", settings=("actor",), options=SCOPE_OPTIONS)(resume)


def pause(
    session: CliSession,
    options: dict[str, Any],
    reason: Reason,
    lasts: Annotated[
        str | None,
        typer.Option("--for", help="Duration of the pause, such as 30m (default: until resumed)", metavar="TIME"),
    ] = None,
    age: Annotated[
        PauseAgeOption,
        typer.Option("--age", help="Whether paused time counts towards a delivery's maximum age (run) or not (stop)"),
    ] = PauseAgeOption.STOP,
    replace: Annotated[
        bool, typer.Option("--replace", help="Atomically replace this scope's pause, including its --age setting")
    ] = False,
    subject: Subject = None,
    wait: Annotated[
        str | None,
        typer.Option(
            "--wait", help="With a delivery ID, how long to wait for its running attempt (default: 0s)", metavar="TIME"
        ),
    ] = None,
    yes: UnusedYes = False,
) -> int | None:
    """Pause a handler, destination, tenant, delivery or replay, or everything.

    Once the command returns, no worker starts an attempt in the scope. Running attempts finish. Paused deliveries use
    no attempts or worker slots, and do not expire.

    An unknown name is rejected, because a typo would pause nothing. Pass --as-is to pause a name that has no deliveries
    yet.

    With an ID, the command holds one delivery or halts a replay.

    Example: redrive pause --destination orders --for 2h --reason maintenance
    """
    check_reason(reason)
    context, stop_age = verb_context(session), age is PauseAgeOption.STOP
    if subject is not None:
        if pauses.is_delivery(context, subject, {**options, "for": lasts, "age": not stop_age, "replace": replace}):
            return delivery.hold(session, subject, reason, wait or "0s")
        refuse_options("a replay ID", {"wait": wait})
        return release.halt(session, reason, subject)
    refuse_options("a scope", {"wait": wait})
    new_pause = pauses.pause_scope(context, options, reason, duration=lasts, stop_age=stop_age, replace=replace)
    if not session.out.is_table:
        session.out.document(scope_json(session, new_pause))
        return 0
    session.out.line(verbatim(pause_text(new_pause, session.operations.naming.labels(), new_pause.paused_at)))
    # The name alone may select a job destination, so keep the ID unless the name alone was enough.
    needs_id = options["tenant"] is not None or is_id(options["destination"] or "")
    names = {} if needs_id else session.operations.destination_names()
    scope_options = limit_scope_options(new_pause.kind, new_pause.name, names)
    session.out.note(f"running attempts will finish. Undo with: redrive resume {scope_options} --reason over")
    return 0


def resume(
    session: CliSession,
    options: dict[str, Any],
    reason: WhyNot = None,
    dry_run: Annotated[
        bool,
        typer.Option(
            "--dry-run", help="Count the paused deliveries that may already have taken effect, without resuming"
        ),
    ] = False,
    subject: Subject = None,
    yes: Yes = False,
) -> int | None:
    """Resume paused deliveries, a disabled destination or a halted replay.

    Ends the pause on one scope. Other pauses still apply. After a pause with --age stop, deadlines are extended by the
    time spent paused.

    Deliveries that may already have taken effect are retried too. Use --dry-run to count them, so that you can hold
    them first. It also lists the overdue archives that workers would erase. Otherwise --reason is required.

    If the scope is not paused, the command asks whether to enable a disabled destination, or else to lift a 429 block
    and close the circuit breaker. With an ID, it resumes a held delivery or a halted replay.

    Example: redrive resume --destination orders --reason 'maintenance finished'
    """
    reason = reason or (PLACEHOLDER_REASON if dry_run else "")
    action: Callable[[], int | None]
    if subject is not None:
        is_delivery = pauses.is_delivery(verb_context(session), subject, options)
        action = partial(delivery.release if is_delivery else release.resume, session, subject, reason)
    else:
        try:
            return _end_pause(session, options, reason, dry_run=dry_run)
        except NotFound as not_paused:
            action = _confirm_other_action(session, options, reason, not_paused, yes=yes or dry_run)
    return run_dry(session.out, action) if dry_run else action()


def _confirm_other_action(
    session: CliSession, options: dict[str, Any], reason: str, not_paused: NotFound, *, yes: bool
) -> Callable[[], int | None]:
    """Return the command that enables or unblocks a scope. Raise ``not_paused`` unless the user confirms it."""
    change, webhook = pauses.find_other_block(verb_context(session), options, reason, not_paused)
    not_paused.hint = f"to {change}, pass --yes"
    try:
        session.out.confirm(f"{change}?", yes=yes)
    except NotConfirmed:
        raise not_paused from None
    if webhook is None:
        return partial(limit.unblock, session, options, reason)
    return partial(destination.enable, session, webhook.destination_id, reason)


def _end_pause(session: CliSession, options: dict[str, Any], reason: str, *, dry_run: bool) -> int:
    context = verb_context(session)
    if dry_run:
        scope, ambiguous = apply_to_scope(session, options, partial(pauses.count_in_doubt, context))
        _preview_resume(session, scope, ambiguous)
        return 0
    check_reason(reason)
    with session.out.progress("extending deadlines") as progress:
        scope, ended_pause, ambiguous = pauses.end_pause(context, options, reason, progress)
    if not session.out.is_table:
        session.out.document({**scope_json(session, ended_pause), "in_doubt": _count_json(ambiguous)})
        return 0
    names = session.operations.naming.labels()
    session.out.line(f"{limit_scope_text(ended_pause.kind, ended_pause.name, names)} is not paused any more")
    if pauses.find_disabled_destination(context, scope):
        session.out.warn("the destination is still disabled; to enable it, repeat this command")
    if ambiguous is None or ambiguous.count or ambiguous.more:
        _report_ambiguous(session, scope, ambiguous, "will now be retried")
    active_pauses = session.operations.pausing.active_pauses().pauses
    if active_pauses and scope != Gate(GateKind.ALL) and any(view.kind == "all" for view in active_pauses):
        session.out.warn("everything is still paused: redrive resume --all --reason over")
    elif active_pauses:
        session.out.note(f"{plural(len(active_pauses), 'pause')} still active; see: redrive status")
    return 0


def _preview_resume(session: CliSession, scope: Gate, ambiguous: Count | None) -> None:
    output, overdue = session.out, _overdue_erasures(session, scope)
    if not output.is_table:
        erasures = {"overdue_erasures": [blocker.as_dict() for blocker in overdue]} if overdue else {}
        output.document({"in_doubt": _count_json(ambiguous), **erasures})
        return
    _report_ambiguous(session, scope, ambiguous, "will be retried when you resume")
    for blocker in overdue:
        output.warn(blocker.summary)
    if overdue:
        output.warn(
            "when you resume, workers permanently erase the overdue archives that no other pause covers; "
            "to keep them, first place holds or extend the sweeps' undo periods"
        )


def _overdue_erasures(session: CliSession, scope: Gate) -> list[WorkBlocker]:
    """Return the overdue erasures that a scope's pause covers, as a worker last counted them."""
    if scope.kind is GateKind.CREDENTIAL or (scope.kind is GateKind.HANDLER and scope.name not in SWEEPS):
        return []
    tenant = scope.name if scope.kind is GateKind.TENANT else None
    try:
        health = session.insight.health(tenant=tenant, limit=MAX_BLOCKERS, actor=session.actor)
    except Forbidden, InvalidInput, NotFound:  # the user may not view the whole scope
        return []
    overdue = (blocker for blocker in health.blockers if blocker.code is BlockerCode.ERASURE_OVERDUE)
    return [blocker for blocker in overdue if scope.kind is not GateKind.DESTINATION or blocker.name == scope.name]


def _count_json(ambiguous: Count | None) -> dict[str, Any] | None:
    return None if ambiguous is None else ambiguous.as_dict()


def _report_ambiguous(session: CliSession, scope: Gate, ambiguous: Count | None, consequence: str) -> None:
    """Report how many waiting deliveries in the scope could take effect twice."""
    if ambiguous is None:
        session.out.line("the number of waiting deliveries that may already have taken effect is not known")
        return
    if not ambiguous.count and not ambiguous.more:
        session.out.line("no waiting delivery in this scope has an unknown outcome")
        return
    scope_options = ""
    if scope.kind in (GateKind.DESTINATION, GateKind.TENANT, GateKind.HANDLER):
        scope_options = " " + limit_scope_options(scope.kind.label, scope.name, session.operations.destination_names())
    session.out.warn(
        f"{ambiguous} of the waiting deliveries may already have taken effect and {consequence}; "
        "list them with: redrive "
        f"delivery list --state waiting --ambiguous{scope_options}"
    )
