"""``policy simulate``: compare retry policies on a scenario."""

from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from redrive.cli.command import command
from redrive.cli.output import Output
from redrive.cli.session import CliSession
from redrive.errors import InvalidInput
lazy from redrive.tuning.simulation import charts, engine, report, summary
lazy from redrive.tuning.simulation.fleet import Scaling
lazy from redrive.tuning.simulation.scenario import MAX_SEED, built_in, load, parse

Name = Annotated[
    str | None, typer.Argument(help="Name of a built-in scenario, or path of a TOML file", metavar="[SCENARIO]")
]
Html = Annotated[
    Path | None,
    typer.Option("--html", help="Also write a report with charts; requires the reports extra", metavar="FILE"),
]
Seed = Annotated[
    int | None, typer.Option("--seed", help="Random seed (default: the scenario's seed, or 1)", metavar="N")
]
Fleet = Annotated[str, typer.Option("--fleet", help="Fleet to simulate: warm, from-zero or both", metavar="KIND")]
List = Annotated[bool, typer.Option("--list", help="List the built-in scenarios")]
Print = Annotated[bool, typer.Option("--print", help="Print the scenario's TOML instead of running it")]


@command("policy simulate")
def simulate(
    session: CliSession,
    scenario: Name = None,
    html: Html = None,
    seed: Seed = None,
    fleet: Fleet = "both",
    list_scenarios: List = False,
    print_source: Print = False,
) -> None:
    """Compare retry policies on a simulated workload.

    Runs the real retry, rate limit and circuit breaker rules in virtual time. It needs no ledger and sends nothing. To
    write your own scenario, save a built-in one with --print and edit it.

    Example: redrive policy simulate outage --html report.html
    """
    output = session.out
    if (list_scenarios or print_source) and (html is not None or seed is not None or fleet != "both"):
        raise InvalidInput("--list and --print do not run a simulation", hint="remove --html, --seed and --fleet")
    if list_scenarios:
        if scenario is not None or print_source:
            raise InvalidInput("--list does not take a scenario", param="scenario", hint="remove --list")
        _list_scenarios(output)
    elif scenario is None:
        hint = f"give the path of a TOML file, or one of {', '.join(built_in())}"
        raise InvalidInput("a scenario is required", param="scenario", hint=hint)
    elif not print_source:
        _run_scenario(output, scenario, html, seed, fleet)
    elif output.is_table:
        output.raw(load(scenario).source)
    else:
        output.document({"scenario": scenario, "toml": load(scenario).source})


def _list_scenarios(output: Output) -> None:
    rows = [(name, parse(text, name).description) for name, text in built_in().items()]
    if output.is_table:
        output.table(("SCENARIO", "DESCRIPTION"), rows)
    else:
        output.records({"scenario": name, "description": description} for name, description in rows)


def _run_scenario(output: Output, name: str, html: Path | None, seed: int | None, fleet: str) -> None:
    fleets = [candidate for candidate in Scaling if fleet in (candidate, "both")]
    if not fleets:
        raise InvalidInput("--fleet must be warm, from-zero or both", param="fleet")
    scenario = load(name)
    if seed is not None:
        if not 0 <= seed <= MAX_SEED:
            raise InvalidInput(f"--seed must be from 0 to {MAX_SEED:,}", param="seed")
        scenario = replace(scenario, seed=seed)
    if html is not None:
        report.prepare(html)
        if html.exists() and Path(name).exists() and html.samefile(name):
            raise InvalidInput("--html would overwrite the scenario", param="html", hint="use --html report.html")
    with output.progress("simulating deliveries") as progress:
        results = engine.simulate(scenario, fleets, progress)
    if html is not None:
        report.write(html, charts.render(scenario, results))
    if not output.is_table:
        result_dicts = [result.as_dict() for result in results]
        output.document(
            {"scenario": name, "seed": scenario.seed, "deliveries": scenario.deliveries, "results": result_dicts}
        )
        return
    output.line(scenario.description or name, "bold")
    output.line(summary.describe_scenario(scenario))
    policies = list(scenario.policies)
    for scaling, group in summary.by_fleet(results).items():
        output.line("")
        output.table([summary.FLEET_TITLES[scaling].upper(), *policies], summary.rows(group), right=policies)
    if html is not None:
        output.note(f"wrote {html}")
