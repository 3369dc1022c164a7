"""``why`` and ``status stats``: explain blocked deliveries and show worker statistics."""

from collections.abc import Mapping
from typing import Annotated, Any

import typer

from redrive.cli.health_output import describe_blocker
from redrive.cli.limit_scopes import limit_scope_text
from redrive.cli.operation_options import operation_command
from redrive.cli.output import format_ago, format_utc, plural
from redrive.cli.session import CliSession
from redrive.domain.limits import EACH
from redrive.health import capacity
from redrive.health.blockers.records import BlockerCode, BlockerSeverity
from redrive.health.why import Insight, StatusExplanation
from redrive.ledger.records import format_span
from redrive.ledger.stats.fairness import FleetStatistics, LimitStatistics
lazy from redrive.brokers.why import why_with_queues

_MAX_SHOWN = 20
Target = Annotated[
    str | None,
    typer.Argument(
        help="Delivery ID, Celery ID, destination, queue or tenant (default: all deliveries)", metavar="TARGET"
    ),
]


@operation_command("why", Insight.why)
def why(session: CliSession, options: dict[str, Any], target: Target = None) -> None:
    """Explain why deliveries are not running.

    Prints the main cause first, followed by any other causes.

    Example: redrive why --destination orders
    """
    may_be_queue = options.keys().isdisjoint(("tenant", "credential"))
    if may_be_queue and session.api_client is None and session.app().queues:
        app = session.app()
        explanation = why_with_queues(app.ledger, app.queues, target, **options, actor=session.actor)
    else:
        explanation = session.backend().insight.why(target, **options)
    if not session.out.is_table:
        session.out.document(_to_document(explanation))
        return
    output = session.out
    first, *others = _reason_lines(explanation)
    output.line(first, style="bold")
    for line in others:
        output.line(f"also: {line}")
    if explanation.load is not None and explanation.goes_on:
        load = explanation.load
        output.note(
            f"load: attempts arrive at {capacity.rate_text(load.offered_per_second)}, "
            f"{capacity.describe_capacity(load)}; "
            f"{capacity.describe_drain_time(load)}"
        )
    if explanation.delivery is not None:
        output.note(f"full history: redrive show {explanation.delivery}")


def _reason_lines(explanation: StatusExplanation) -> list[str]:
    """Return the incidents that the main reason does not name, the reasons, and then the remaining blockers."""
    blockers = [
        blocker
        for blocker in explanation.blockers
        if blocker.summary not in explanation.text and blocker.code is not BlockerCode.DEAD_LETTERS
    ]
    leading = [
        blocker for blocker in blockers if blocker.severity is BlockerSeverity.INCIDENT and not blocker.code.is_failure
    ]
    lines = [*(describe_blocker(blocker, explanation.now_at) for blocker in leading), explanation.text]
    is_failing = any(blocker.code is BlockerCode.FAILING for blocker in blockers)  # which covers its dead letters
    lines += [
        reason.text
        for reason in explanation.also
        if reason.text not in explanation.text and not any(blocker.summary in reason.text for blocker in leading)
        if not (is_failing and reason.code == "dead")
    ]
    explained_codes = {explanation.code, *(reason.code for reason in explanation.also)}
    remaining = [
        blocker
        for blocker in blockers
        if not any(blocker.summary in line for line in lines)
        and (explanation.kind == "all" or blocker.code.reason_code not in explained_codes)
    ]
    return lines + [describe_blocker(blocker, explanation.now_at) for blocker in remaining]


def _to_document(explanation: StatusExplanation) -> dict[str, Any]:
    """Convert an explanation to JSON, with a drain time only if the backlog drains as predicted (``goes_on``)."""
    document = explanation.as_dict()
    remedies = document.pop("remedies")
    if explanation.load is not None:
        document["load"]["remedies"] = remedies
        if not explanation.goes_on:
            document["load"]["drain_us"] = None
    return document


@operation_command("status stats", Insight.statistics, ledger_wide=True)
def show_statistics(session: CliSession, options: dict[str, Any]) -> None:
    """Show statistics on queue wait, tenant fairness and limit usage.

    Queue wait is the time from when a delivery is due until its attempt starts. Jain's fairness
    index is 1 when tenants were served in proportion to their weights, and 1/n when only one of n tenants was served.

    Example: redrive status stats --window 1h
    """
    stats = session.backend().insight.statistics(**options)
    if not session.out.is_table:
        session.out.document(stats.as_dict())
        return
    output = session.out
    output.print_fields(_stats_rows(stats))
    if stats.tenants:
        rows = [
            (
                tenant_stats.tenant,
                str(tenant_stats.weight),
                f"{tenant_stats.served:,}",
                capacity.rate_text(tenant_stats.per_second),
                format_span(tenant_stats.dwell_us),
                format_span(tenant_stats.dwell_max_us),
            )
            for tenant_stats in stats.tenants[:_MAX_SHOWN]
        ]
        output.table(("TENANT", "WEIGHT", "SERVED", "RATE", "QUEUE WAIT", "LONGEST"), rows)
        if len(stats.tenants) > _MAX_SHOWN:
            output.note(f"and {len(stats.tenants) - _MAX_SHOWN:,} tenants that waited less: -o json has them all")
    if stats.gates:
        names = session.operations.destination_names()
        limit_rows = [_limit_usage_row(limit_stats, names) for limit_stats in stats.gates]
        output.table(("SCOPE", "RATE", "USED IN WINDOW", "TOKENS USED NOW", "CONCURRENCY USED"), limit_rows)


def _stats_rows(stats: FleetStatistics) -> list[tuple[str, str]]:
    def format_index(value: float | None) -> str:
        return "-" if value is None else f"{value:.3f}"

    def format_share(value: float | None) -> str:
        return "-" if value is None else f"{value:.1%}"

    queue_wait = "-"
    if stats.dwell_us is not None and stats.dwell_max_us is not None:
        queue_wait = f"{format_span(stats.dwell_us)} on average, {format_span(stats.dwell_max_us)} at most"
    waiting = f"{plural(stats.waiting_tenants, 'tenant')} with work due"
    if stats.kept_back_tenants:
        waiting += f", {stats.kept_back_tenants:,} more paused or throttled"
    per_attempt = "" if stats.attempt_us is None else f", {format_span(stats.attempt_us)} each"
    lock_wait = "-" if stats.lock_wait_us is None else f"{format_span(round(stats.lock_wait_us))} for each claim"
    return [
        ("since", f"{format_utc(stats.since_at)} ({format_ago(stats.since_at, stats.now_at)})"),
        ("served", f"{stats.served:,}, to {plural(len(stats.tenants), 'tenant')}"),
        ("queue wait", queue_wait),
        (
            "Jain's index",
            f"{format_index(stats.jain)} among tenants that had work, "
            f"{format_index(stats.jain_waiting)} among those waiting now",
        ),
        ("waiting", waiting),
        ("claims", f"{stats.claims:,}, {format_share(stats.empty_share)} of them found no work"),
        ("limit lock wait", lock_wait),
        ("attempts", f"{stats.attempts:,}{per_attempt}"),
        (
            "slots",
            f"{stats.slots:,} on {plural(stats.workers, 'worker')}, {format_share(stats.slots_used)} utilization",
        ),
    ]


def _limit_usage_row(limit_stats: LimitStatistics, names: Mapping[str, str]) -> tuple[str, ...]:
    used = "-" if limit_stats.rate_used is None else f"{limit_stats.rate_used:.0%}"
    tokens = "-"
    if limit_stats.tokens is not None and limit_stats.burst is not None:
        tokens = f"{limit_stats.burst - limit_stats.tokens} of {limit_stats.burst}"
    concurrency = "-" if limit_stats.concurrency is None else f"{limit_stats.in_use} of {limit_stats.concurrency}"
    if limit_stats.name == EACH and limit_stats.kind in ("tenant", "destination"):
        tokens = f"{limit_stats.burst} per {limit_stats.kind}" if limit_stats.burst else "-"
        concurrency = f"{limit_stats.concurrency} per {limit_stats.kind}" if limit_stats.concurrency else "-"
    return (
        limit_scope_text(limit_stats.kind, limit_stats.name, names, limit_stats.handler)
        + " (exempt)" * limit_stats.exempt,
        (limit_stats.rate or "-") + " (inherited)" * ("rate" in limit_stats.inherited),
        used if limit_stats.rate else "-",
        tokens,
        concurrency + " (inherited)" * ("concurrency" in limit_stats.inherited),
    )
