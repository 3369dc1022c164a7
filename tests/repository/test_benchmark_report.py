"""The production traffic benchmark's verdicts, and the command that publishes them."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from benchmarks.saas_rows import ROWS, evaluate

ROOT = Path(__file__).parents[2]
HANGING = next(row for row in ROWS if row.name == "hanging")
PAGE = "Before\n<!-- results: production -->\nplaceholder\n<!-- end -->\nAfter\n"


def hanging_record(*runs: dict[str, Any]) -> dict[str, Any]:
    return evaluate(HANGING, {"hanging": list(runs), "burst": [{"median_wait_s": 2.0}]})


def publish(folder: Path, scale: float) -> tuple[int, str]:
    (folder / "docs").mkdir()
    for page in ("README.md", "docs/benchmarks.md", "docs/sizing.md"):
        (folder / page).write_text(PAGE)
    machine = {"cores": "2", "cpu": "test", "python": "CPython 3.11", "postgresql": "15"}
    record = {**hanging_record({"median_wait_s": 3.0}), "scale": scale, "runs": 1, "machine": machine}
    (folder / "bench-saas.json").write_text(json.dumps({"hanging": record}))
    command = [sys.executable, ROOT / "benchmarks" / "report.py", "--results", folder, "--root", folder]
    process = subprocess.run(command, capture_output=True, check=False)
    return process.returncode, (folder / "docs" / "benchmarks.md").read_text(encoding="utf-8")


def test_benchmark_is_judged_by_the_median_of_its_runs() -> None:
    record = hanging_record({"median_wait_s": 1.0}, {"median_wait_s": 3.0}, {"median_wait_s": 50.0})
    assert (record["result"], record["met"], record["target_met"]) == (1.5, True, False)


@pytest.mark.parametrize(
    ("run", "met"),
    [
        ({"failed": "a worker exited"}, False),
        ({"median_wait_s": 2.0, "incomplete": "cut off", "exact": []}, False),
        ({"median_wait_s": 2.0, "incomplete": "cut off", "exact": ["median_wait_s"]}, True),
    ],
)
def test_incomplete_benchmark_run_gets_a_note_and_passes_only_if_its_metric_was_still_fully_measured(
    run: dict[str, Any], met: bool
) -> None:
    record = hanging_record({"median_wait_s": 2.0}, run)
    assert (record["met"], len(record["notes"])) == (met, 1)


def test_publishing_benchmark_results_replaces_only_the_marked_section_of_the_doc(tmp_path: Path) -> None:
    status, page = publish(tmp_path, scale=1)
    assert status == 0
    assert "1.50x" in page
    assert "placeholder" not in page
    assert page.startswith("Before\n")
    assert page.endswith("<!-- end -->\nAfter\n")


def test_results_of_a_scaled_down_benchmark_run_are_not_published(tmp_path: Path) -> None:
    assert publish(tmp_path, scale=0.1) == (1, PAGE)
