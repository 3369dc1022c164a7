"""How busy a worker keeps its slots without prefetching, against earlier releases in alternating rounds."""

from functools import partial

from benchmarks.release.scenario import Versions
from benchmarks.scenario import Context, Figures, Row, Scenario

BASELINES = {"many_slots": "0.7.0", "short_jobs": "0.8.0"}
JOBS = {"many_slots": 10_000, "short_jobs": 1_000}


def setup(context: Context) -> dict[str, Versions]:
    return {mode: Versions(context, "benchmarks.slots.child", JOBS[mode], BASELINES[mode]) for mode in BASELINES}


def measure(versions: dict[str, Versions], mode: str, version: str) -> Figures:
    return versions[mode].measure("postgres", version, mode)


# fmt: off
ROWS = (
    Row("many_slots", "No-op jobs with 500 slots", "many_slots_current",
        baseline="many_slots_release", baseline_title=BASELINES["many_slots"], at_least=0.93, target=1.05),
    Row("occupancy", "Share of the default slots' time that jobs of 5 to 50 ms use", "short_jobs_current", "occupancy",
        "{:.0%}", baseline="short_jobs_release", baseline_title=BASELINES["short_jobs"], at_least=1),
)
# fmt: on

SCENARIO = Scenario(
    rows=ROWS,
    workloads={
        f"{mode}_{version}": partial(measure, mode=mode, version=version)
        for mode in BASELINES
        for version in ("current", "release")
    },
    setup=setup,
    runs=7,
)
