"""Cleanup sweeps against hand-written loops, and restoring and erasing one tenant."""

from functools import partial

from benchmarks.scenario import DATABASES, Row, Scenario
from benchmarks.sweeps import deletion, erasure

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
                runs=1,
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
        **{database: partial(erasure.measure, database) for database in DATABASES},
    },
)
