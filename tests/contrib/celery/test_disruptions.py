"""A Django project on PostgreSQL keeps every failed Celery task through outages and shutdowns, and replays it once."""

import shutil
import signal
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import pytest
from tests.support.celery_deployment import (
    REPORT_QUEUE,
    TASK_QUEUE,
    TIMEOUT_S,
    BillingDeployment,
    CeleryRabbit,
    CeleryRedis,
    eventually_equal,
    kill_group,
)
from tests.support.waiting import until

from redrive.domain.limits import Rate
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection

BROKERS = {"redis": CeleryRedis, "rabbitmq": CeleryRabbit}
TASKS = ("early", "late")
"""The tasks that Celery acknowledges before and after they run."""


@pytest.fixture
def billing(tmp_path: Path, database: str, broker: str, pool: str) -> Iterator[BillingDeployment]:
    shutil.copytree(Path(__file__).with_name("billing"), tmp_path / "billing")
    with BROKERS[broker]() as server, BillingDeployment(tmp_path, database, server, pool) as deployment:
        yield deployment
    for log in tmp_path.glob("*.log"):
        print(log.name, log.read_text()[-6000:], sep="\n")  # shown if the test fails


def drop_broker_connections(billing: BillingDeployment) -> None:
    """Have the broker redeliver three running tasks. One fails twice, and two succeed before or after they fail."""
    stored = [billing.send(task, "connected") for task in TASKS]
    eventually_equal(billing.dead_letters, Counter(stored))
    billing.wait_until_drained()
    early = billing.send("early", "dropped", held_runs=1)
    failing = billing.send("late", "dropped", held_runs=2)
    recovering = billing.send("late", "recovering", held_runs=2, succeed_on_run=2)
    overtaken = billing.send("late", "overtaken", held_runs=1, succeed_on_run=2)
    eventually_equal(lambda: billing.broker.depth(TASK_QUEUE), 3)
    billing.broker.drop_connections()
    billing.wait_for("started", failing, recovering, times=2)
    billing.wait_for("charged", overtaken)
    billing.release(run=1)
    billing.wait_for("failed", overtaken)
    eventually_equal(billing.dead_letters, Counter([*stored, early, failing, recovering]))
    billing.release(run=2)
    billing.wait_for("failed", failing, times=2)
    eventually_equal(billing.dead_letters, Counter([*stored, early, failing]))
    billing.wait_until_drained()


def kill_during_warm_shutdown(billing: BillingDeployment) -> None:
    """Kill a worker whose long task outlasts the grace period, once the broker has the other tasks' failures."""
    billing.send("late", "killed", held_runs=1)
    failed = [billing.send(task, "before-kill") for task in TASKS * 3]
    until(lambda: billing.broker.depth(REPORT_QUEUE) >= len(failed), TIMEOUT_S)
    eventually_equal(lambda: billing.broker.depth(TASK_QUEUE), 1)
    billing.signal_worker(signal.SIGTERM)
    kill_group(billing.worker)


def start_held_tasks(billing: BillingDeployment, label: str) -> None:
    """Start both tasks, and wait until the early acknowledgement shows that the worker's main process knows it.

    At shutdown, prefork forgets a task whose start it has not noticed, and hangs if the result does not fit in a pipe.
    """
    for task in ("late", "early"):
        billing.send(task, label, held_runs=1)
    eventually_equal(lambda: billing.broker.depth(TASK_QUEUE), 1)


def shut_down_warm(billing: BillingDeployment) -> None:
    """Stop a worker whose running tasks fail during the shutdown."""
    start_held_tasks(billing, "warm")
    billing.signal_worker(signal.SIGTERM)
    billing.release()
    assert billing.worker.wait(TIMEOUT_S) == 0


def shut_down_cold(billing: BillingDeployment) -> None:
    """Stop a worker that cancels its running tasks."""
    start_held_tasks(billing, "cold")
    billing.signal_worker(signal.SIGQUIT)
    if billing.pool == "threads":  # Celery cannot cancel a thread, and waits for it
        billing.release()
    billing.worker.wait(TIMEOUT_S)


ALL_SHUTDOWNS = (kill_during_warm_shutdown, shut_down_warm, shut_down_cold)


@pytest.mark.promise("celery-capture", "celery-shutdown-keeps-failures")
@pytest.mark.parametrize(
    ("pool", "broker", "shutdowns"),
    [
        pytest.param("prefork", "redis", [kill_during_warm_shutdown], id="short", marks=pytest.mark.slow),
        *(
            pytest.param(pool, broker, ALL_SHUTDOWNS, id=f"{pool}-{broker}", marks=pytest.mark.full)
            for broker in BROKERS
            for pool in ("prefork", "threads", "gevent")
        ),
    ],
)
def test_each_failed_task_has_one_dead_letter_and_one_effect_after_replay(
    billing: BillingDeployment, shutdowns: Sequence[Callable[[BillingDeployment], None]]
) -> None:
    assert billing.manage("migrate").wait(TIMEOUT_S) == 0
    billing.start_worker()
    drop_broker_connections(billing)

    billing.set_outage(True)
    for shut_down in shutdowns:
        shut_down(billing)
        billing.start_worker()
    billing.wait_for("failed", billing.send("early", "restarted"))
    billing.set_outage(False)

    every_task_once = Counter(billing.task_ids)
    unfinished = every_task_once - billing.logged("charged")
    billing.wait_until_drained()  # no redrive worker has run yet
    eventually_equal(billing.dead_letters, unfinished)

    (billing.folder / "fixed").touch()
    plans = billing.app.plans
    billing.manage("redrive", "worker")
    replay = plans.create(
        Selection(allow_in_doubt=True), reason="fixed", pacing=Pacing(Rate.parse("200/s")), start=True
    )
    eventually_equal(lambda: plans.show(replay.id).state, "done")
    billing.wait_until_drained()
    assert billing.logged("charged") == every_task_once
    assert plans.show(replay.id).delivered == len(unfinished)
    assert not billing.dead_letters()
    assert billing.app.operations.verify().ok
