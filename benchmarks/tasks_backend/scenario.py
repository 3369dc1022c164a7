"""Django's tasks on redrive, against ``app.task``, Celery, Procrastinate and django-tasks-db."""

from functools import partial
from typing import Any

from benchmarks.scenario import Row, Scenario
from benchmarks.tasks_backend.workloads import DjangoRig, drain, enqueue_on_new_connections, noop_tasks

PEERS = {"celery": "Celery", "procrastinate": "Procrastinate", "tasks_db": "django-tasks-db"}
NOOP_JOBS = 3_000
ORM_JOBS = {"persistent": 1_000, "default": 240}


def _orm_row(connections: str, peer: str, **options: Any) -> Row:
    return Row(
        f"{connections}_{peer}",
        f"Django tasks with two queries, {connections} connections",
        f"{connections}_redrive",
        baseline=f"{connections}_{peer}",
        baseline_title=PEERS[peer],
        **options,
    )


_enqueue_row = partial(
    Row, workload="enqueue_redrive", format="{:.1f} ms", baseline="enqueue_tasks_db", baseline_title=PEERS["tasks_db"]
)
SCENARIO = Scenario(
    rows=[
        Row(
            "noop",
            "No-op tasks",
            "noop",
            baseline="noop",
            baseline_title="`app.task`",
            baseline_figure="native_rate",
            at_least=0.45,
            target=0.9,
        ),
        Row(
            "extra_statements",
            "Statements per no-op task, beyond those of `app.task`",
            "noop",
            figure="extra_statements",
            format="{:z.2f}",
            at_most=0.5,
            target=0,
        ),
        _orm_row("persistent", "celery", target=0.8),
        _orm_row("persistent", "procrastinate", at_least=0.87, target=1, runs=1),
        _orm_row("persistent", "tasks_db", at_least=1, runs=1),
        _orm_row("default", "celery", runs=1),
        _enqueue_row("enqueue", "Server CPU per enqueue on a new connection", figure="enqueue_ms", at_most=9, target=3),
        _enqueue_row("enqueue_request", "Server CPU of the whole request, with connecting", figure="request_ms"),
    ],
    workloads={
        "noop": partial(noop_tasks, count=NOOP_JOBS),
        **{
            f"{connections}_{queue}": partial(
                drain, queue=queue, task="charge", count=count, is_persistent=connections == "persistent"
            )
            for connections, count in ORM_JOBS.items()
            for queue in ("redrive", *PEERS)
        },
        **{f"enqueue_{queue}": partial(enqueue_on_new_connections, queue=queue) for queue in ("redrive", "tasks_db")},
    },
    setup=DjangoRig,
)
