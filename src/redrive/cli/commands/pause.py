"""``pause`` and ``resume``: stop and restart a limit scope, one delivery or a replay."""

from functools import partial
from typing import Annotated, Any

import typer

from redrive.cli.command import OptionalReason, UnusedYes, Yes, check_reason, command
from redrive.cli.commands.replay_output import is_interactive
from redrive.cli.dry_run import PLACEHOLDER_REASON, run_dry
from redrive.cli.explain import pause_text
from redrive.cli.limit_scopes import (
    SCOPE_FLAGS,
    limit_scope_options,
    limit_scope_text,
    print_outlook,
    print_warnings,
    scope_json,
)
from redrive.cli.operation_options import operation_command, operation_options
from redrive.cli.output import NotConfirmed, plural, verbatim
from redrive.cli.session import CliSession
from redrive.domain.filters import ScopeOptions
from redrive.domain.handlers import SWEEPS
from redrive.domain.identity import is_id
from redrive.domain.limits import Gate, GateKind
from redrive.domain.selectors import OMITTED
from redrive.errors import Forbidden, InvalidInput, NotFound
from redrive.health.blockers.records import BlockerCode, WorkBlocker
from redrive.ledger.limits.pauses import limit_scope_of
from redrive.ledger.records import Count, DeliveryView, PauseView
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.limits.scopes import LimitScope
from redrive.operations.pause.entry import PauseMixin
from redrive.operations.pause.report import NewPause, ResumePreview, ResumeReport
lazy from redrive.cli.commands import destination, limit, release
lazy from redrive.health.blockers.survey import MAX_BLOCKERS

Subject = Annotated[
    str | None, typer.Argument(help="Delivery (dlv_...) or replay (rdr_...); omit to select a scope", metavar="[ID]")
]


@operation_command("pause", PauseMixin.pause, flags={**SCOPE_FLAGS, "duration": "--for"})
def pause(session: CliSession, options: dict[str, Any], subject: Subject = None, yes: UnusedYes = False) -> None:
    """Pause a handler, destination, tenant, delivery or replay, or everything.

    Once the command returns, no worker starts an attempt in the scope. Running attempts finish. Paused deliveries use
    no attempts or worker slots. By default their max_age is suspended, but jobs with expires still expire.

    An unknown name is rejected, because a typo would pause nothing. Pass --as-is to pause a name that has no deliveries
    yet.

    With an ID, the command holds one delivery or halts a replay.

    Example: redrive pause --destination orders --for 2h --reason maintenance
    """
    paused: Any = session.backend().pause(OMITTED if subject is None else subject, actor=session.actor, **options)
    if isinstance(paused, ReplayView):
        release.print_halted(session, paused)
    elif isinstance(paused, DeliveryView):
        _print_hold(session, paused)
    else:
        _print_pause(session, paused, options)


def _print_hold(session: CliSession, view: DeliveryView) -> None:
    session.out.result(
        (f"{view.id} is held"), {"delivery": view.id, "held": True, "deadline_at": view.as_dict()["deadline_at"]}
    )
    session.out.note(f"undo with: redrive resume {view.id} --reason checked")


def _print_pause(session: CliSession, new_pause: NewPause, options: dict[str, Any]) -> None:
    print_warnings(session, new_pause.warnings)
    if not session.out.is_table:
        session.out.document(
            {name: value for name, value in scope_json(session, new_pause).items() if name != "warnings"}
        )
        return
    session.out.line(verbatim(pause_text(new_pause, session.operations.naming.labels(), new_pause.paused_at)))
    # The name alone may select a job destination, so keep the ID unless the name alone was enough.
    needs_id = "tenant" in options or is_id(options.get("destination", ""))
    names = {} if needs_id else session.operations.destination_names()
    scope_options = limit_scope_options(new_pause.kind, new_pause.name, names)
    session.out.note(f"running attempts will finish. Undo with: redrive resume {scope_options} --reason over")


@command("resume", settings=("actor",), options=operation_options(ScopeOptions, flags=SCOPE_FLAGS))
def resume(
    session: CliSession,
    options: dict[str, Any],
    reason: OptionalReason = None,
    dry_run: Annotated[
        bool,
        typer.Option(
            "--dry-run", help="Count the paused deliveries that may already have taken effect, without resuming"
        ),
    ] = False,
    subject: Subject = None,
    yes: Yes = False,
) -> int:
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

    def run(*, force: bool = False) -> int:
        check_reason(reason)
        with session.out.progress("resuming") as progress:
            report = session.backend().resume(
                OMITTED if subject is None else subject,
                reason=reason,
                force=force,
                attended=is_interactive(),
                progress=progress,
                actor=session.actor,
                **options,
            )
        _print_report(session, report)
        return 0

    if subject is not None:
        return run_dry(session.out, run) if dry_run else run()
    if dry_run:
        preview = session.backend().preview_resume(actor=session.actor, **options)
        if preview.ends != "pause":
            return run_dry(session.out, partial(run, force=True))
        _print_preview(session, preview)
        return 0
    try:
        return run()
    except NotFound as not_paused:
        _confirm_other_change(session, options, not_paused, yes=yes)
    return run(force=True)


def _confirm_other_change(session: CliSession, options: dict[str, Any], not_paused: NotFound, *, yes: bool) -> None:
    """Ask whether to enable or unblock a scope that is not paused. Raise ``not_paused`` unless the user confirms."""
    change = session.backend().preview_resume(actor=session.actor, **options).change
    not_paused.hint = f"to {change}, pass --yes"
    try:
        session.out.confirm(f"{change}?", yes=yes)
    except NotConfirmed:
        raise not_paused from None


def _print_report(session: CliSession, report: ResumeReport) -> None:
    print_warnings(session, report.warnings)
    match report:
        case ResumeReport(replay=ReplayView() as replay):
            release.print_resumed(session, replay)
        case ResumeReport(delivery=DeliveryView() as delivery):
            _print_release(session, delivery, can_start=not report.still_disabled)
        case ResumeReport(pause=PauseView() as ended_pause):
            _print_ended_pause(session, ended_pause, report)
        case ResumeReport(ended="block", scope=LimitScope() as scope):
            limit.print_unblocked(session, scope)
        case ResumeReport(scope=LimitScope() as scope):
            webhook = session.backend().destinations.get(scope.name)
            destination.print_enabled(session, webhook, report.released)
    if report.outlook is not None and session.out.is_table:
        print_outlook(session, report.outlook)


def _print_release(session: CliSession, view: DeliveryView, *, can_start: bool) -> None:
    text = f"{view.id} is released" + ("" if can_start else ", and waits until its destination is enabled")
    session.out.result(text, {"delivery": view.id, "released": can_start, "hold": view.hold})


def _print_ended_pause(session: CliSession, ended_pause: PauseView, report: ResumeReport) -> None:
    scope, ambiguous = limit_scope_of(ended_pause), report.in_doubt
    if not session.out.is_table:
        outlook = report.outlook and report.outlook.as_dict()
        session.out.document(
            {**scope_json(session, ended_pause), "in_doubt": _count_json(ambiguous), "outlook": outlook}
        )
        return
    names = session.operations.naming.labels()
    session.out.line(f"{limit_scope_text(ended_pause.kind, ended_pause.name, names)} is not paused any more")
    if report.still_disabled:
        session.out.warn("the destination is still disabled; to enable it, repeat this command")
    if ambiguous is None or ambiguous.count or ambiguous.more:
        _report_ambiguous(session, scope, ambiguous, "will be retried")
    active_pauses = session.backend().list_pauses()
    if scope.kind is not GateKind.ALL and any(view.kind == "all" for view in active_pauses):
        session.out.warn("everything is still paused: redrive resume --all --reason over")
    elif active_pauses:
        session.out.note(f"{plural(len(active_pauses), 'pause')} still active; see: redrive status")


def _print_preview(session: CliSession, preview: ResumePreview) -> None:
    print_warnings(session, preview.warnings)
    scope, ambiguous = preview.scope.gate, preview.in_doubt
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
