"""The fairness benchmarks: which runs each needs, what each comes to, and the table.

Runs take turns (fair, FIFO, four processes, fair, FIFO, ...), each on a fresh copy of a filled ledger. Rates are
medians; what is said of the order of service is the worst run's.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from importlib.metadata import version
from pathlib import Path
from statistics import median
from typing import Any

from common import Figures, copy_of, run_child
from fair_loads import Load, loads

SLOTS = {"postgres": 1000, "sqlite": 500}
"""As in the drain benchmarks. At a smaller scale fewer, so that there are as many claims."""
MIN_SLOTS = 40
FAIR, FIFO, FOUR = "fair", "fifo", "fair_4"
"""Sides: one worker process with either claim, and four with the fair one."""
SIDES = {FAIR: "fair, 1 process", FIFO: "FIFO, the same engine", FOUR: "fair, 4 processes"}


@dataclass(frozen=True, slots=True)
class Bar:
    """What a figure must reach, or stay under."""

    figure: str
    least: float | None = None
    most: float | None = None

    def met(self, value: float) -> bool:
        return (self.least is None or value >= self.least) and (self.most is None or value <= self.most)

    def __str__(self) -> str:
        name = FIGURE_LABELS[self.figure]
        return f"{name} >= {self.least:g}" if self.least is not None else f"{name} <= {self.most:g}"


FIGURE_LABELS = {
    "ratio": "ratio",
    "jain": "Jain",
    "small": "small tenants in the first 15%",
    "off": "off its weight",
    "empty_share": "empty claims",
    "off_4": "off its weight, 4 processes",
}
WORST = {"jain": min, "small": min, "off": max}
JAIN = Bar("jain", 0.9)
Drain = Callable[[str], Figures]
"""Drains a fresh copy once, as the named side."""


@dataclass(frozen=True, slots=True)
class Fairness:
    """One named benchmark: ``ours`` against ``peer`` on a load."""

    name: str
    ledger: str
    load: str
    bars: tuple[Bar, ...]
    ours: str = FAIR
    peer: str = FIFO

    @property
    def sides(self) -> tuple[str, ...]:
        return (self.ours, self.peer)


BENCHMARKS = (
    Fairness("fair_1_flow", "postgres", "1_flow", (Bar("ratio", 0.9),)),
    Fairness("fair_100_flows", "postgres", "100_flows", (Bar("ratio", 0.8), JAIN)),
    Fairness(
        "fair_4_processes", "postgres", "100_flows", (Bar("ratio", 0.9), Bar("empty_share", most=0.5)), FOUR, FAIR
    ),
    Fairness("fair_10000_flows", "postgres", "10000_flows", (Bar("ratio", 0.8), JAIN)),
    Fairness("fair_100_blocks", "postgres", "100_blocks", (Bar("ratio", 0.8), JAIN)),
    Fairness("fair_10000_blocks", "postgres", "10000_blocks", (Bar("ratio", 0.8), JAIN)),
    Fairness("fair_whale", "postgres", "whale", (Bar("ratio", 0.8), JAIN, Bar("small", 1.0))),
    Fairness("fair_weights", "postgres", "weights", (Bar("off", most=0.05), Bar("off_4", most=0.05)), FAIR, FOUR),
    *(
        Fairness(f"fair_sqlite_{load}", "sqlite", load, (Bar("ratio", 0.7), *extra_bars))
        for load, extra_bars in (
            ("1_flow", ()),
            ("100_flows", (JAIN,)),
            ("10000_flows", (JAIN,)),
            ("100_blocks", (JAIN,)),
            ("10000_blocks", (JAIN,)),
            ("whale", (JAIN, Bar("small", 1.0))),
        )
    ),
)
NAMES = tuple(benchmark.name for benchmark in BENCHMARKS)


class Suite:
    """Measures fairness benchmarks in one scratch folder, with a server of its own where one needs it."""

    def __init__(self, arguments: argparse.Namespace, folder: Path) -> None:
        self._arguments = arguments
        self._folder = folder
        self._scale: float = 0.02 if arguments.quick and arguments.scale == 1 else arguments.scale
        self._runs: int = arguments.fair_runs
        self._loads = loads(self._scale)

    def measure(self, names: Sequence[str]) -> dict[str, dict[str, Any]]:
        """The records of the named benchmarks. Raises ``SystemExit`` that says what is missing, or what failed."""
        from peers import PeerFailed
        from postgres_server import benchmark_server  # it says where the tests' services are
        from tests.support.services.needs import Missing

        selected = [benchmark for benchmark in BENCHMARKS if benchmark.name in names]
        results: dict[str, dict[str, Any]] = {}
        with ExitStack() as stack:
            try:
                url = ""
                if any(benchmark.ledger == "postgres" for benchmark in selected):
                    url = stack.enter_context(benchmark_server(self._server_folder())).url()
                for key in dict.fromkeys((benchmark.ledger, benchmark.load) for benchmark in selected):
                    load_benchmarks = [benchmark for benchmark in selected if (benchmark.ledger, benchmark.load) == key]
                    sides = [side for side in SIDES if any(side in benchmark.sides for benchmark in load_benchmarks)]
                    runs = self._measure_load(*key, sides, url)
                    results |= {
                        benchmark.name: record(benchmark, runs, self._loads[benchmark.load]) | {"scale": self._scale}
                        for benchmark in load_benchmarks
                    }
            except (Missing, PeerFailed) as error:
                raise SystemExit(str(error)) from None
        return {name: results[name] for name in NAMES if name in results}

    def _server_folder(self) -> Path:
        """A folder for a server of its own, which may run as another user."""
        folder = self._folder / "fair"
        folder.mkdir()
        self._folder.chmod(self._folder.stat().st_mode | 0o011)
        return folder

    def _measure_load(self, ledger: str, name: str, sides: Sequence[str], url: str) -> dict[str, list[Figures]]:
        """Every side of a load, in turn."""
        load = self._loads[name]
        slots = self._arguments.slots or max(MIN_SLOTS, round(SLOTS[ledger] * min(1.0, self._scale)))
        runs: dict[str, list[Figures]] = {side: [] for side in sides}
        filled = self._on_postgres(load, slots, url) if ledger == "postgres" else self._on_sqlite(load, slots)
        with filled as drain:
            for number in range(self._runs):
                for side in sides:
                    runs[side].append(drain(side))
                summary = ", ".join(f"{side} {side_runs[-1]['value']:,.6g}" for side, side_runs in runs.items())
                print(f"  {ledger} {name} {number + 1}/{self._runs}: {summary}", file=sys.stderr, flush=True)
        return runs

    @contextmanager
    def _on_postgres(self, load: Load, slots: int, url: str) -> Iterator[Drain]:
        import fair_postgres

        name = fair_postgres.template(url, load)

        def drain(side: str) -> Figures:
            processes = 4 if side == FOUR else 1
            return fair_postgres.run(
                url, name, load, slots, self._scale, fair=side != FIFO, processes=processes, check=self._arguments.check
            )

        yield drain

    @contextmanager
    def _on_sqlite(self, load: Load, slots: int) -> Iterator[Drain]:
        template = self._folder / f"fair-{load.name}.db"
        options = {"load": load.name, "scale": self._scale, "slots": slots}
        run_child("fair_sqlite.py", "fill", file=template, **options)

        def drain(side: str) -> Figures:
            with copy_of(template) as path:
                return run_child("fair_sqlite.py", side, file=path, check=self._arguments.check, **options)

        yield drain
        template.unlink()


def _worst(runs: Sequence[Figures]) -> dict[str, float]:
    """The worst of what the order of service says, and how many claims there were in the median."""
    figures = {key: choose(run[key] for run in runs) for key, choose in WORST.items() if key in runs[0]}
    figures["claims"] = median(run["claims"] for run in runs)
    if runs[0]["empty"] is not None:
        figures["empty"] = median(run["empty"] for run in runs)
        figures["empty_share"] = max(run["empty"] / (run["claims"] + run["empty"]) for run in runs)
    return figures


def _cpu_us(run: Figures) -> float:
    """Of the workers, and of the server where there is one, for each job."""
    return float(run["cpu_us"] + run.get("server_cpu_us", 0.0))


def record(benchmark: Fairness, runs: dict[str, list[Figures]], load: Load) -> dict[str, Any]:
    """What a benchmark came to."""
    ours, peer = runs[benchmark.ours], runs[benchmark.peer]
    rate, peer_rate = median(run["value"] for run in ours), median(run["value"] for run in peer)
    our_worst, peer_worst = _worst(ours), _worst(peer)
    values = {
        "ratio": rate / peer_rate,
        **our_worst,
        **{f"{key}_4": value for key, value in peer_worst.items() if benchmark.peer == FOUR},
    }
    bars = [
        {"bar": str(bar), "value": values[bar.figure], "met": bar.met(values[bar.figure])} for bar in benchmark.bars
    ]
    return {
        "ours": rate,
        "peer": peer_rate,
        "peer_name": SIDES[benchmark.peer],
        "ours_name": SIDES[benchmark.ours],
        "ratio": rate / peer_rate,
        "unit": "jobs/s",
        "slots": ours[0]["slots"],
        "count": load.count,
        "tenants": load.tenants,
        "bar": ", ".join(bar["bar"] for bar in bars),
        "bars": bars,
        "met": all(bar["met"] for bar in bars),
        **our_worst,
        **{f"peer_{key}": value for key, value in peer_worst.items()},
        "cpu_us": median(map(_cpu_us, ours)),
        "peer_cpu_us": median(map(_cpu_us, peer)),
        "runs": {"ours": [run["value"] for run in ours], "peer": [run["value"] for run in peer]},
    }


def about() -> dict[str, str]:
    """The versions that the figures belong to."""
    from tests.support.services.needs import required

    server = subprocess.run(
        [required("PostgreSQL") / "postgres", "--version"], capture_output=True, text=True, check=True
    )
    return {"postgresql": server.stdout.split()[2], "psycopg": version("psycopg")}


def show(results: dict[str, dict[str, Any]], about: dict[str, str], runs: int) -> None:
    """The table, for people."""
    from rich.console import Console
    from rich.table import Table

    console = Console(width=None if sys.stdout.isatty() else 200)
    console.print(", ".join(f"{name} {value}" for name, value in about.items()), highlight=False)
    table = Table(title=f"fairness, the whole ledger on: rates are medians of {runs}, the rest is the worst run's")
    left_aligned = ("benchmark", "ours", "against", "bars")
    for name in ("benchmark", "ours", "jobs/s", "against", "jobs/s", "ratio", "Jain", "small first", "off weight"):
        table.add_column(name, justify="left" if name in left_aligned else "right")
    for name in ("claims (empty)", "CPU us", "bars"):
        table.add_column(name, justify="left" if name in left_aligned else "right")
    for name, result in results.items():
        table.add_row(
            name,
            result["ours_name"],
            f"{result['ours']:,.0f}",
            result["peer_name"],
            f"{result['peer']:,.0f}",
            f"{result['ratio']:.2f}",
            _format_pair(result, "jain", "{:.3f}") if result["tenants"] > 1 else "-",
            _format_pair(result, "small", "{:.0%}"),
            _format_pair(result, "off", "{:.1%}"),
            f"{_claims(result, '')} / {_claims(result, 'peer_')}",
            _format_pair(result, "cpu_us", "{:.1f}"),
            "; ".join(
                f"{bar['bar']}: {'[green]met[/green]' if bar['met'] else '[red]MISSED[/red]'}" for bar in result["bars"]
            ),
        )
    console.print(table)


def _format_pair(result: dict[str, Any], key: str, form: str) -> str:
    return f"{form.format(result[key])} / {form.format(result['peer_' + key])}" if key in result else "-"


def _claims(result: dict[str, Any], prefix: str) -> str:
    empty = result.get(f"{prefix}empty")
    return f"{result[f'{prefix}claims']:,.0f}" + ("" if empty is None else f" ({empty:,.0f})")
