"""Cleanup sweeps against a plain DELETE loop, and restoring and erasing one tenant among many."""

from functools import partial

from benchmarks.scenario import DATABASES, Row, Scenario
from benchmarks.sweeps import deletion, erasure

against_loop = partial(Row, baseline="loop", baseline_title="`DELETE` loop")
SCENARIO = Scenario(
    rows=[
        against_loop("sweep", f"PostgreSQL: deleting {deletion.ROWS:,} rows", "sweep", at_least=0.8),
        against_loop("archive", "The same, with an archive", "archive", at_least=0.5),
        against_loop("archiving_loop", "For comparison: the loop, copying rows to an indexed table", "archiving_loop"),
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
        **{database: partial(erasure.measure, database) for database in DATABASES},
    },
)
