"""The benchmark runner's verdicts and saved results, and the report that publishes them."""

import shutil
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest
from benchmarks.__main__ import main
from benchmarks.report import PAGES, write_report
from benchmarks.results import PUBLISHED, load
from benchmarks.runner import run_rows
from benchmarks.scenario import ROOT, Context, Figures, Row, RunFailed, Scenario

DRAIN = Row("drain", "Drain", "ours", baseline="peer", baseline_title="Peer", at_least=0.9)
MEMORY = Row("memory", "Memory", "memory", at_most=777)
PAGE = "Before\n<!-- results: demo -->\nstale\n<!-- end -->\n<!-- results: other -->\nAfter\n<!-- end -->\n"


def measure(folder: Path, rows: list[Row], rates: list[tuple[str, int]], version: str = "v1", scale: float = 1) -> bool:
    """Run each workload three times. ``rates`` lists the expected runs in order, and a rate of 0 fails its run."""

    def workload(name: str, context: Context) -> Figures:
        expected_name, rate = rates.pop(0)
        assert name == expected_name
        if not rate:
            raise RunFailed("cut off")
        return {"rate": rate}

    scenario = Scenario([DRAIN, MEMORY], {name: partial(workload, name) for name in ("ours", "peer", "memory")})
    context = Context(folder=folder, scale=scale, stack=ExitStack())
    return run_rows(scenario, rows, context, folder / "demo.json", runs=3, version=version, machine="a laptop")


def publish(folder: Path) -> str:
    for page in PAGES:
        (folder / page).parent.mkdir(parents=True, exist_ok=True)
        (folder / page).write_text(PAGE)
    write_report(folder, folder)
    return (folder / "docs" / "reference/benchmarks.md").read_text()


@pytest.mark.parametrize(("median", "passes"), [(90, True), (89, False)])
def test_row_is_judged_by_the_medians_of_alternating_runs(tmp_path: Path, median: int, passes: bool) -> None:
    rates = [run for rate in (1, 500, median) for run in (("ours", rate), ("peer", 100))]
    assert measure(tmp_path, [DRAIN], rates) is passes
    assert load(tmp_path / "demo.json")["drain"].ratio == median / 100


def test_failed_run_saves_no_result_and_later_rows_still_run(tmp_path: Path) -> None:
    rates = [("ours", 100), ("peer", 100), ("ours", 0), *[("peer", 100)] * 2, *[("memory", 5)] * 3]
    assert not measure(tmp_path, [DRAIN, MEMORY], rates)
    assert list(load(tmp_path / "demo.json")) == ["memory"]


def test_partial_rerun_updates_only_its_rows_and_the_report_names_both_versions(tmp_path: Path) -> None:
    assert measure(tmp_path, [DRAIN, MEMORY], [("ours", 200), ("peer", 100)] * 3 + [("memory", 55)] * 3)
    assert not measure(tmp_path, [MEMORY], [("memory", 888)] * 3, version="v2")
    page = publish(tmp_path)
    assert all(text in page for text in ("Before", "2.00x", "888", "v1", "v2", "After"))
    assert not any(text in page for text in ("stale", "55", "777"))


def test_workload_runs_as_often_as_its_most_demanding_row_and_the_report_gives_each_count(tmp_path: Path) -> None:
    calls: list[str] = []

    def workload(name: str, context: Context) -> Figures:
        calls.append(name)
        return {"rate": len(calls)}

    rows = [
        Row("other", "Other", "ours", baseline="other", baseline_title="A"),
        Row("peer", "Peer", "ours", baseline="peer", baseline_title="B", runs=3),
    ]
    scenario = Scenario(rows, {name: partial(workload, name) for name in ("ours", "other", "peer")}, runs=1)
    context = Context(folder=tmp_path, scale=1, stack=ExitStack())
    assert run_rows(scenario, rows, context, tmp_path / "demo.json", runs=None, version="v1", machine="a laptop")
    assert calls == ["ours", "other", "peer", "ours", "peer", "ours", "peer"]
    page = publish(tmp_path)
    assert "| Other | 4/s | A: 2/s | 2.00x | 3 and 1 |\n| Peer | 4/s | B: 5/s | 0.80x | 3 |" in page
    assert "Medians of 3 runs" not in page


@pytest.mark.parametrize(("rate", "is_tie"), [(90, False), (92, True), (109, True), (110, False)])
def test_difference_under_ten_percent_is_published_as_a_tie(tmp_path: Path, rate: int, is_tie: bool) -> None:
    measure(tmp_path, [DRAIN], [("ours", rate), ("peer", 100)] * 3)
    assert ("Tie" in publish(tmp_path)) is is_tie


def test_manual_shows_the_saved_results(tmp_path: Path) -> None:
    for page in PAGES:
        (tmp_path / page).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(ROOT / page, tmp_path / page)
    write_report(PUBLISHED, tmp_path)
    for page in PAGES:
        assert (tmp_path / page).read_bytes() == (ROOT / page).read_bytes(), f"{page} is stale: run make bench-report"


def test_scaled_results_are_not_published(tmp_path: Path) -> None:
    measure(tmp_path, [MEMORY], [("memory", 5)] * 3, scale=0.1)
    with pytest.raises(SystemExit, match="--scale"):
        publish(tmp_path)


@pytest.mark.parametrize("arguments", ["unknown", "--runs 0", "--scale 0", "--scale nan"])
def test_invalid_arguments_are_usage_errors(arguments: str) -> None:
    with pytest.raises(SystemExit, match="2"):
        main([*arguments.split(), "--list"])
