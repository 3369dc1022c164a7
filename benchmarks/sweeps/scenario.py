"""Cleanup sweeps against hand-written loops, the cost of inherited holds, and restoring and erasing one tenant."""

from functools import partial

from benchmarks.scenario import DATABASES, Row, Scenario
from benchmarks.sweeps import cascades, deletion, erasure, ownership

SCENARIO = Scenario(
    rows=[
        Row(
            "sweep",
            f"PostgreSQL: deleting {deletion.ROWS:,} rows",
            "sweep",
            baseline="loop",
            baseline_title="`DELETE` loop",
            at_least=0.47,
            target=0.8,
        ),
        Row(
            "archive",
            "The same, with an archive",
            "archive",
            baseline="archiving_loop",
            baseline_title="The loop, copying rows to an indexed table",
            at_least=0.365,
            target=0.8,
        ),
        Row(
            "ownership",
            "CPU per batch with 32 ownership paths",
            "ownership_current",
            "cpu_ms",
            "{:.0f} ms",
            baseline="ownership_baseline",
            baseline_title=ownership.BASELINE,
            at_most=0.33,
            target=0.1,
        ),
        Row(
            "cascades",
            "Wait of a legal hold while one row with 52 cascading tables is archived",
            "cascades_current",
            "wait_ms",
            "{:.0f} ms",
            baseline="cascades_baseline",
            baseline_title=cascades.BASELINE,
            at_most=0.1,
            target=0.02,
        ),
        *(
            Row(
                f"{database}_{operation}",
                f"{label}: {operation} one tenant of 10,000",
                database,
                f"{operation}_10000",
                "{:.0f} ms",
                baseline=database,
                baseline_title="One of 1,000",
                baseline_figure=f"{operation}_1000",
                at_most=2,
            )
            for database, label in DATABASES.items()
            for operation in ("restore", "erase")
        ),
    ],
    workloads={
        "loop": deletion.delete_loop,
        "archiving_loop": partial(deletion.delete_loop, archive=True),
        "sweep": deletion.sweep,
        "archive": partial(deletion.sweep, archive="30d"),
        **{f"ownership_{version}": partial(ownership.measure, version=version) for version in ("current", "baseline")},
        **{f"cascades_{version}": partial(cascades.measure, version=version) for version in ("current", "baseline")},
        **{database: partial(erasure.measure, database) for database in DATABASES},
    },
)
