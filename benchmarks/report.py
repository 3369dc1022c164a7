"""Writes saved results into the manual, between ``<!-- results: NAME -->`` and ``<!-- end -->``."""

import dataclasses
import re
import textwrap
from collections import Counter
from collections.abc import Iterable, Sequence
from functools import partial
from itertools import pairwise
from pathlib import Path

from benchmarks import sizing
from benchmarks.results import Result, load

PAGES = ("docs/reference/benchmarks.md", "docs/operate/sizing.md", "README.md")
SECTION = re.compile(r"(?P<start><!-- results: (?P<name>\w+) -->\n).*?(?P<end><!-- end -->)", re.DOTALL)
JOB_ROWS = ("jobs_dramatiq", "jobs_celery", "jobs_pgqueuer", "jobs_procrastinate")
DJANGO_PEERS = ("celery", "procrastinate", "tasks_db")
HEADLINES = (
    ("saas", ["longer_jobs_celery"]),
    ("saas", JOB_ROWS),
    ("saas", ["jobs_prefetch", *JOB_ROWS]),
    ("saas", ["drain_graphile", "drain_pgqueuer"]),
    ("saas", ["sequence", "sequence_graphile"]),
    ("saas", ["https_burst"]),
    ("tasks_backend", ["default_celery"]),
    ("tasks_backend", [f"persistent_{peer}" for peer in DJANGO_PEERS]),
)
"""The rates that the README repeats. Each compares its first row with the fastest peer in any of its rows."""
OMITTED_ROWS = {
    "saas": ("job_bytes", "leftover", "webhook_bytes", "limit_pages"),  # covered by the cost tables and by `fleet`
    "peers": ("prefetch_2ms",),  # covered by `saas`
}
"""The rows that ``make bench`` checks, but that their scenario's table does not show."""
RUNS_NOTE = 'A figure with several runs is their median. In "3 and 1", redrive ran three times and the peer once.'
TIE = 1.1
"""Two figures tie if the larger is less than this multiple of the smaller."""


def table(rows: Iterable[Sequence[str]]) -> str:
    """Render a Markdown table whose first row is the header."""
    header, *body = rows
    heading, *lines = ("| " + " | ".join(row) + " |" for row in (header, *body))
    return "\n".join([heading, "|" + "---|" * len(header), *lines])


def run_count(result: Result) -> str:
    return f"{result.runs} and {result.baseline_runs}" if result.baseline_runs else str(result.runs)


def provenance(result: Result, *, has_runs_column: bool = False) -> str:
    runs = "Runs" if has_runs_column else "One run" if result.runs == 1 else f"Medians of {result.runs} runs"
    return f"{runs} of {result.version}, on {result.machine}."


def table_cells(result: Result) -> list[str]:
    value, baseline, ratio = result.cells()
    is_tie = result.ratio is not None and 1 / TIE < result.ratio < TIE
    return [value, baseline, f"Tie ({ratio})" if is_tie else ratio]


def result_table(results: Sequence[Result]) -> str:
    """Render results with their provenance. Rows from another commit or machine than most get a numbered note."""
    has_runs_column = len({count for result in results for count in (result.runs, result.baseline_runs) if count}) > 1
    origin_of = partial(provenance, has_runs_column=has_runs_column)
    origins = Counter(map(origin_of, results)).most_common()
    marks = {origin: f" ({number})" if number else "" for number, (origin, _) in enumerate(origins)}
    rows = [[result.title + marks[origin_of(result)], *table_cells(result)] for result in results]
    for previous, row in reversed(list(pairwise(rows))):
        if row[:2] == previous[:2]:  # the same figure, against another peer
            row[:2] = "", ""
    header = ["Measurement", "redrive", "Compared with", "Ratio"]
    columns = len(header) if any(result.baseline is not None for result in results) else 2
    notes = textwrap.fill("".join(f"{mark} {origin}" for origin, mark in marks.items()).strip(), 120)
    lines = [row[:columns] for row in (header, *rows)]
    if has_runs_column:
        lines = [[*line, runs] for line, runs in zip(lines, ["Runs", *map(run_count, results)], strict=True)]
        notes = f"{RUNS_NOTE}\n{notes}"
    return f"{table(lines)}\n\n{notes}"


def headline(rates: Sequence[Result]) -> Result:
    """Return the first result, compared with the fastest of the results' peers."""
    ours, fastest = rates[0], max(rates, key=lambda result: result.baseline or 0)
    peer_runs = fastest.baseline_runs or fastest.runs
    return dataclasses.replace(
        ours,
        baseline=fastest.baseline,
        baseline_title=fastest.baseline_title,
        baseline_runs=None if peer_runs == ours.runs else peer_runs,
    )


def cost_provenance(results: dict[str, Result]) -> str:
    """Describe the origin of the cost tables, for each kind of traffic if they differ."""
    traffic_by_origin: dict[str, list[str]] = {}
    for name, traffic in sizing.SOURCE_ROWS.items():
        traffic_by_origin.setdefault(provenance(results[name]), []).append(traffic)
    if len(traffic_by_origin) == 1:
        return next(iter(traffic_by_origin))
    return "\n".join(f"- {', '.join(kinds).capitalize()}: {origin}" for origin, kinds in traffic_by_origin.items())


def render_sections(scenarios: dict[str, dict[str, Result]]) -> dict[str, str]:
    """Return the sections that have results, by name."""
    sections = {
        scenario: result_table([results[name] for name in results if name not in OMITTED_ROWS.get(scenario, ())])
        for scenario, results in scenarios.items()
    }
    if all(scenarios.get(scenario, {}).keys() >= set(names) for scenario, names in HEADLINES):
        rates = [headline([scenarios[scenario][name] for name in names]) for scenario, names in HEADLINES]
        sections["headlines"] = result_table(rates)
    if scenarios.get("saas", {}).keys() >= set(sizing.SOURCE_ROWS):
        sources = [scenarios["saas"][name] for name in sizing.SOURCE_ROWS]
        costs = {workload: figures for result in sources for workload, figures in result.figures.items()}
        origins = cost_provenance(scenarios["saas"])
        sections["costs"] = "\n\n".join([table(sizing.cost_rows(costs)), table(sizing.disk_rows(costs)), origins])
        sections["example"] = table(sizing.example_rows(costs))
    return sections


def write_report(results_folder: Path, root: Path) -> None:
    """Update the pages under ``root``. A section without results stays as it is."""
    scenarios = {path.stem: load(path) for path in results_folder.glob("*.json")}
    for name, results in scenarios.items():
        if any(result.scale != 1 for result in results.values()):
            raise SystemExit(f"{results_folder / name}.json has scaled results. Run {name} again without --scale.")
    sections = render_sections(scenarios)

    def replace(match: re.Match[str]) -> str:
        name = match["name"]
        print(f"{page}: {name}: {'updated' if name in sections else 'no complete results, left unchanged'}")
        return f"{match['start']}\n{sections[name]}\n\n{match['end']}" if name in sections else match[0]

    for page in PAGES:
        path = root / page
        path.write_text(SECTION.sub(replace, path.read_text(encoding="utf-8")), encoding="utf-8")
