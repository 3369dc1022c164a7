"""``policy tune``: recommend retry budgets from the ledger's history."""

import shlex
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from redrive.cli.command import command
from redrive.cli.output import Output, escape_controls
from redrive.cli.session import CliSession
from redrive.cli.values import complete_destination, complete_handler
from redrive.domain.handlers import has_registered_destinations, work_type_of
from redrive.domain.limits import Gate, GateKind
from redrive.domain.rehearsal import REHEARSAL_TENANTS
from redrive.domain.services import type_policy
from redrive.domain.values import long_duration_us
from redrive.errors import InvalidInput, NotFound
from redrive.ledger.limits import limit_scopes
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.stats.attempt_history import HistoryFilter
from redrive.ledger.times import read_past
from redrive.tuning.estimates.advice import advise
from redrive.tuning.estimates.history import RetryHistory, read_histories
from redrive.tuning.estimates.recovery import RecoveryEstimate
from redrive.tuning.output import change, page
from redrive.tuning.output.export import scenario_text
from redrive.tuning.output.finding import ReportTable, TuningFinding, outage_warning, overview
from redrive.tuning.simulation import report

DestinationName = Annotated[
    str | None,
    typer.Option(
        "--destination", help="Only deliveries to this destination", metavar="NAME", autocompletion=complete_destination
    ),
]
Handler = Annotated[
    str | None,
    typer.Option("--handler", help="Only jobs of this handler", metavar="NAME", autocompletion=complete_handler),
]
Tenant = Annotated[str | None, typer.Option("--tenant", help="Only this tenant (default: all tenants)", metavar="NAME")]
Since = Annotated[
    str | None,
    typer.Option(
        "--since", help="Earliest enqueue time: a timestamp, or an age such as 30d (default: all)", metavar="TIME"
    ),
]
Target = Annotated[
    float | None,
    typer.Option(
        "--target",
        help="Percentage of recoveries to capture, from 50 to 100 (default: every observed recovery)",
        metavar="PERCENT",
    ),
]
Survive = Annotated[
    str,
    typer.Option(
        "--survive",
        help="Outage that retries must outlast with the worst case of jitter, or 0 for none",
        metavar="TIME",
    ),
]
TouchCost = Annotated[
    int,
    typer.Option(
        "--touch-cost",
        help="Raise the cap where fewer than N extra attempts prevent a dead letter",
        metavar="N",
        min=0,
        max=1_000_000,
    ),
]
ScenarioFile = Annotated[
    Path | None,
    typer.Option(
        "--save-scenario",
        help="Write a new scenario file for redrive policy simulate, without payloads",
        metavar="FILE",
    ),
]
HtmlFile = Annotated[
    Path | None, typer.Option("--html", help="Write a report with charts; requires the reports extra", metavar="FILE")
]


@command("policy tune")
def tune(
    session: CliSession,
    *,
    destination: DestinationName = None,
    handler: Handler = None,
    tenant: Tenant = None,
    since: Since = None,
    survive: Survive = "24h",
    target: Target = None,
    touch_cost: TouchCost = 0,
    save_scenario: ScenarioFile = None,
    html: HtmlFile = None,
) -> None:
    """Recommend the smallest retry budget that the ledger's history supports.

    The recommendation keeps every observed recovery, survives the outage given by --survive, and leaves max_age alone.
    If it would save less than 5% of attempts, the advice is to keep the current policy. Changes nothing, and is safe
    while workers run. Without a filter, lists every destination and handler.

    Example: redrive policy tune --destination orders --survive 2d --html tuning.html
    """
    survive_us = long_duration_us(survive, "survive")
    if target is not None and not 50 <= target <= 100:
        raise InvalidInput(
            "--target must be a percentage from 50 to 100", param="target", hint="for example --target 99.9"
        )
    if html is not None:
        report.prepare(html)
    output, ledger, tenant = session.out, session.app().ledger, tenant or session.selected_tenant
    destination = destination and session.operations.naming.destination_key(destination, tenant=tenant, handler=handler)
    filters = DeliveryFilter(destination=destination, handler=handler, tenant=tenant)
    selection = HistoryFilter(filters.destination, handler, tenant, read_past(since, session.now(), "since") or 0)
    with output.progress("reading deliveries") as progress:
        histories = _without_rehearsals(session, read_histories(ledger, selection, progress=progress))
    if not histories:
        session.operations.naming.check_known(destination=filters.destination, handler=handler, tenant=tenant)
        if html or save_scenario:
            raise NotFound("there is no history to write", hint="widen the filters, or wait for more deliveries")
    findings = []
    with output.progress("analysing") as progress:
        for history in histories:
            findings.append(_analyse(session, history, target and target / 100, touch_cost, survive_us))
            progress(len(findings), len(histories))
    if save_scenario is not None:
        _save_scenario(session, findings, save_scenario)
    if html is not None:
        report.write(html, page.render(findings))
        output.note(f"wrote {html}")
    if output.is_table:
        _print_findings(output, findings)
    else:
        output.records(finding.as_dict() for finding in findings)


def _without_rehearsals(session: CliSession, histories: list[RetryHistory]) -> list[RetryHistory]:
    """Leave out the retry histories of the test destinations that ``redrive ledger rehearse`` creates."""
    destinations = session.app().destinations
    rehearsal_ids = {
        destination.destination_id
        for tenant in REHEARSAL_TENANTS
        for removed in (False, True)
        for destination in destinations.list(tenant=tenant, removed=removed)
    }
    return [history for history in histories if rehearsal_ids.isdisjoint(history.timelines)]


def _analyse(
    session: CliSession, history: RetryHistory, target: float | None, touch_cost: int, survive_us: int
) -> TuningFinding:
    """Recommend a retry policy from one retry history, with instructions for applying it."""
    destination, current_policy, job_type = None, None, work_type_of(history.handler)
    if has_registered_destinations(history.handler):
        destination = session.app().destinations.get(next(iter(history.timelines)))
        current_policy = type_policy(destination.service, job_type) or destination.settings.policy
    recovery = RecoveryEstimate(history, current_policy)
    advice = advise(recovery, target, touch_cost, survive_us)
    if advice.recommendation is None:
        return TuningFinding(destination, recovery, advice, None)
    policy = advice.recommendation.applied_to(recovery.policy)
    if policy == recovery.policy:
        suggested_change = change.UNCHANGED
    elif destination is None:
        suggested_change = change.for_handler(history.handler, history.timelines, policy)
    elif destination.service is not None and destination.service.is_declared:
        suggested_change = change.for_job_type(destination.name, job_type, policy)
    else:
        # Scripts that run the command from the JSON output pass a URL with a password in LEDGER_URL.
        uses_variable = session.out.hints.password_note and not session.out.is_table
        suggested_change = change.for_destination(
            destination, policy, ['--ledger "${LEDGER_URL:?}"'] if uses_variable else []
        )
        suggested_change = replace(suggested_change, text=session.out.complete_commands(suggested_change.text))
    return TuningFinding(destination, recovery, advice, suggested_change)


def _save_scenario(session: CliSession, findings: list[TuningFinding], path: Path) -> None:
    if len(findings) > 1:
        raise InvalidInput(
            f"a scenario describes one destination or handler, but {len(findings):,} match",
            param="save_scenario",
            hint="choose one with --destination or --handler",
        )
    app, history = session.app(), findings[0].recovery.history
    scopes = [Gate(GateKind.HANDLER, history.handler)]
    if len(history.timelines) == 1:
        scopes.insert(0, Gate(GateKind.DESTINATION, next(iter(history.timelines))))
    views = app.ledger.read_sync(lambda tx: limit_scopes.find_many(tx, app.ledger.estimate(), scopes))
    limits = next((view for view in views if view.rate or view.concurrency), None)
    text = scenario_text(findings[0], app.worker_settings.breaker, limits)
    try:
        with path.open("x", encoding="utf-8") as file:
            file.write(text)
    except OSError as exc:
        hint = "give --save-scenario the path of a new file in a writable directory"
        raise InvalidInput(f"cannot write {path}: {exc.strerror}", param="save_scenario", hint=hint) from None
    session.out.note(f"wrote {path}; run it with: redrive policy simulate {shlex.quote(str(path))}")


def _print_findings(output: Output, findings: list[TuningFinding]) -> None:
    if not findings:
        output.note("there is no history to analyse: no delivery matches, or all are older than the retention period")
        return
    if len(findings) > 1:
        _print_table(output, overview(findings))
        if warning := outage_warning(findings):
            output.warn(warning)
        output.note("for the evidence and the change to make, add --destination NAME or --handler NAME")
        return
    (finding,) = findings
    output.line(f"Retry budget of {finding.title}", style="bold")
    output.print_fields(finding.facts())
    for table in finding.tables():
        output.line("")
        output.line(table.title, style="bold")
        _print_table(output, table)
    output.line("")
    advice = finding.advice
    is_safe = advice.recommendation and advice.outage and advice.outage.survives
    for line in finding.conclusion():
        output.line(line, style="green" if is_safe else "yellow")
    for caveat in finding.advice.caveats:
        output.line(f"Note: {caveat.message}")
    if finding.change is not None and finding.new_max_attempts is not None:
        output.line("")
        output.line(finding.change.instruction)
        for line in filter(None, finding.change.text.split("\n")):
            output.raw(f"  {escape_controls(line)}")


def _print_table(output: Output, table: ReportTable) -> None:
    headers = [name.upper() for name in table.head]
    output.table(headers, table.rows, right=headers[1:])
