"""The result format: one JSON file per scenario, with one record per row."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from statistics import median

from benchmarks.scenario import ROOT, Row

PUBLISHED = ROOT / "benchmarks" / "results"


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """A row's medians, and the conditions under which they were measured."""

    title: str
    format: str
    value: float
    baseline: float | None = None
    baseline_title: str = ""
    runs: int
    baseline_runs: int | None = None
    """Set if it differs from ``runs``."""
    scale: float
    version: str
    machine: str
    figures: dict[str, dict[str, float]] = field(default_factory=dict)
    """The median of every figure, by workload."""

    @property
    def ratio(self) -> float | None:
        return self.value / self.baseline if self.baseline else None

    def cells(self) -> list[str]:
        """Return the texts of the value, the baseline and their ratio."""
        return [
            self.format.format(self.value),
            "" if self.baseline is None else f"{self.baseline_title}: {self.format.format(self.baseline)}",
            "" if self.ratio is None else f"{self.ratio:.2f}x",
        ]

    def meets(self, row: Row) -> bool:
        unit = 1 if self.baseline is None else self.baseline
        too_low = row.at_least is not None and self.value < row.at_least * unit
        too_high = row.at_most is not None and self.value > row.at_most * unit
        return not (too_low or too_high)


def medians(runs: Sequence[Mapping[str, float]]) -> dict[str, float]:
    return {figure: round(median(run[figure] for run in runs), 4) for figure in runs[0]}


def load(path: Path) -> dict[str, Result]:
    records = json.loads(path.read_text(encoding="utf-8")) if path.exists() else {}
    return {name: Result(**record) for name, record in records.items()}


def save(path: Path, rows: Sequence[Row], name: str, result: Result) -> None:
    """Replace one row's result. The file keeps the order of ``rows``, and drops rows that no longer exist."""
    results = {**load(path), name: result}
    lines = [f'"{row.name}": {json.dumps(asdict(results[row.name]))}' for row in rows if row.name in results]
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("{\n" + ",\n".join(lines) + "\n}\n", encoding="utf-8")
