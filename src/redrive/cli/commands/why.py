"""``why`` and ``figures``: explain blocked deliveries and show worker statistics."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Annotated, Any

import typer

from redrive.cli.command import command
from redrive.cli.gates import gate_text
from redrive.cli.output import ago, plural, utc
from redrive.cli.session import CliSession
from redrive.cli.values import complete_destination, complete_handler
from redrive.domain.values import duration_us
from redrive.insight import capacity
from redrive.ledger.records import span
from redrive.ledger.stats.fairness import FleetStatistics, LimitStatistics

if TYPE_CHECKING:
    from redrive.insight.why import StatusExplanation

_SHOWN = 20
Target = Annotated[
    str | None,
    typer.Argument(help="Delivery ID, destination, queue or tenant (default: all deliveries)", metavar="TARGET"),
]
Window = Annotated[
    str, typer.Option("--window", help="Period that the statistics cover, from 1m to 6h", metavar="TIME")
]
Destination = Annotated[
    str | None,
    typer.Option(
        "--destination",
        help="Explain this destination's deliveries",
        metavar="NAME",
        autocompletion=complete_destination,
    ),
]
Tenant = Annotated[
    str | None,
    typer.Option(
        "--tenant", help="Explain this tenant's deliveries; with a destination, the tenant that owns it", metavar="NAME"
    ),
]
Handler = Annotated[
    str | None,
    typer.Option(
        "--handler", help="Explain this handler's deliveries", metavar="NAME", autocompletion=complete_handler
    ),
]
Credential = Annotated[
    str | None,
    typer.Option(
        "--credential", help="Explain the deliveries to destinations with this credential scope", metavar="NAME"
    ),
]


def register(app: typer.Typer) -> None:
    """Add this module's commands to the top-level ``redrive`` command group."""
    command(app, "why")(why)
    command(app, "figures", ledger_wide=True)(figures)


def why(
    session: CliSession,
    target: Target = None,
    destination: Destination = None,
    tenant: Tenant = None,
    handler: Handler = None,
    credential: Credential = None,
) -> int | None:
    """Explain why deliveries are not running.

    Prints the main cause first, followed by any other causes.

    Example: redrive why --destination orders
    """
    if session.far is None and session.app().queues and tenant is None and credential is None:
        from redrive.bridge.why import why_with_queues

        app = session.app()
        because = why_with_queues(
            app.ledger, app.queues, target, destination=destination, handler=handler, actor=session.actor
        )
    else:
        because = session.backend().insight.why(
            target, destination=destination, tenant=tenant, handler=handler, credential=credential
        )
    if not session.out.is_table:
        session.out.document(_document(because))
        return 0
    out = session.out
    out.line(because.text, style="bold")
    for reason in because.also:
        out.line(f"also: {reason.text}")
    if because.load is not None and because.goes_on:
        load = because.load
        out.note(
            f"load: attempts arrive at {capacity.rate_text(load.offered_per_second)}, {capacity.ceiling(load)}; "
            f"{capacity.drains(load)}"
        )
    if because.delivery is not None:
        out.note(f"full history: redrive delivery timeline {because.delivery}")
    return 0


def _document(because: StatusExplanation) -> dict[str, Any]:
    shown = because.as_dict()
    remedies = shown.pop("remedies")
    if because.load is not None:
        shown["load"]["remedies"] = remedies
        if not because.goes_on:
            shown["load"]["drain_us"] = None
    return shown


def figures(session: CliSession, window: Window = "5m") -> int | None:
    """Show statistics on queue wait, tenant fairness and limit usage.

    Queue wait (DWELL when piped) is the time from when a delivery is due until its attempt starts. Jain's fairness
    index is 1 when tenants were served in proportion to their weights, and 1/n when only one of n tenants was served.
    """
    found = session.backend().insight.statistics(duration_us(window, "window"))
    if not session.out.is_table:
        session.out.document(found.as_dict())
        return 0
    out = session.out
    out.facts(_facts(found))
    if found.tenants:
        rows = [
            (
                figure.tenant,
                str(figure.weight),
                f"{figure.served:,}",
                capacity.rate_text(figure.per_second),
                span(figure.dwell_us),
                span(figure.dwell_max_us),
            )
            for figure in found.tenants[:_SHOWN]
        ]
        out.table(("TENANT", "WEIGHT", "SERVED", "RATE", "DWELL", "LONGEST"), rows)
        if len(found.tenants) > _SHOWN:
            out.note(f"and {len(found.tenants) - _SHOWN:,} tenants that waited less: -o json has them all")
    if found.gates:
        names = session.operations.destination_names()
        shown = [_gate(figure, names) for figure in found.gates]
        out.table(("GATE", "RATE", "USED IN WINDOW", "TOKENS USED NOW", "PLACES USED NOW"), shown)
    return 0


def _facts(found: FleetStatistics) -> list[tuple[str, str]]:
    def index(value: float | None) -> str:
        return "-" if value is None else f"{value:.3f}"

    def share(value: float | None) -> str:
        return "-" if value is None else f"{value:.1%}"

    dwell = "-"
    if found.dwell_us is not None and found.dwell_max_us is not None:
        dwell = f"{span(found.dwell_us)} on average, {span(found.dwell_max_us)} at most"
    waiting = f"{plural(found.waiting_tenants, 'tenant')} with work due"
    if found.kept_back_tenants:
        waiting += f", {found.kept_back_tenants:,} more paused or throttled"
    each = "" if found.attempt_us is None else f", {span(found.attempt_us)} each"
    wait = "-" if found.lock_wait_us is None else f"{span(round(found.lock_wait_us))} for each claim"
    return [
        ("since", f"{utc(found.since_at)} ({ago(found.since_at, found.now_at)})"),
        ("served", f"{found.served:,}, to {plural(len(found.tenants), 'tenant')}"),
        ("queue wait", dwell),
        (
            "Jain's index",
            f"{index(found.jain)} among tenants that had work, {index(found.jain_waiting)} among those waiting now",
        ),
        ("waiting", waiting),
        ("claims", f"{found.claims:,}, {share(found.empty_share)} of them found no work"),
        ("limit lock wait", wait),
        ("attempts", f"{found.attempts:,}{each}"),
        (
            "slots",
            f"{found.slots:,} on {plural(found.workers, 'worker')}, {share(found.slots_used)} utilization",
        ),
    ]


def _gate(figure: LimitStatistics, names: Mapping[str, str]) -> tuple[str, ...]:
    used = "-" if figure.rate_used is None else f"{figure.rate_used:.0%}"
    tokens = "-"
    if figure.tokens is not None and figure.burst is not None:
        tokens = f"{figure.burst - figure.tokens} of {figure.burst}"
    places = "-" if figure.concurrency is None else f"{figure.in_use} of {figure.concurrency}"
    return (
        gate_text(figure.kind, figure.name, names),
        figure.rate or "-",
        used if figure.rate else "-",
        tokens,
        places,
    )
