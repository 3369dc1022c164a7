"""A retry policy overlays the one that would otherwise apply."""

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import (
    assert_verified,
    dead_letters,
    drain,
    make_app,
    query,
    show_delivery,
)
from tests.support.policies import UNUSUAL

from redrive import Context, DestinationSettings, EndpointTemplate, InvalidInput, OnUnknown, Policy, Redrive, Unknown
from redrive.app import JobSpec
from redrive.domain.policy import JOBS, WEBHOOKS, policy_table

FAST = Policy(max_attempts=3, base="1ms", cap="5ms")


async def noop_handler(context: Context, payload: Any) -> None:
    pass


def make_job_app(folder: Path, **options: Any) -> Redrive:
    app = make_app(folder, **options)
    app.handler("job", policy=FAST)(noop_handler)
    return app


def delivery_count(app: Redrive) -> int:
    count: int = query(app, "SELECT count(*) FROM delivery")[0][0]
    return count


def budgets(app: Redrive) -> list[tuple[Any, ...]]:
    return query(app, "SELECT max_attempts, deadline_at - available_at FROM delivery_state ORDER BY seq")


@pytest.mark.slow
def test_per_job_retry_policy_overrides_the_handlers_policy(tmp_path: Path) -> None:
    job_policy = Policy(max_attempts=2, max_age="1h", on_unknown=OnUnknown.HOLD)
    runs: list[tuple[int, int]] = []
    with make_app(tmp_path) as app:

        @app.handler("job", policy=FAST)
        async def job(context: Context, payload: Any) -> None:
            runs.append((context.attempt, context.max_attempts))
            raise Unknown

        app.enqueue("job", key=1, policy=job_policy)
        app.enqueue_many([JobSpec("job", key=2, policy=job_policy), JobSpec("job", key=3)])
        asyncio.run(app.enqueue_async("job", key=4, policy=job_policy))
        job_budget = (job_policy.max_attempts, job_policy.max_age)
        assert budgets(app) == [job_budget, job_budget, (FAST.max_attempts, JOBS.max_age), job_budget]
        drain(app)
        # Held after the first unknown, where the handler's own policy would have tried again.
        assert sum(1 for run in runs if run == (1, 2)) == 3
        assert not any(run == (2, 2) for run in runs)
        assert [dead_letter.cause for dead_letter in dead_letters(app)].count("ambiguous") == 3
        assert_verified(app)


@pytest.mark.parametrize(
    ("defaults", "options", "job_policy", "final_state"),
    [
        ({}, {"unknown": "hold"}, FAST, "dead"),
        ({}, {"unknown": "confirm", "confirm": lambda context, payload: True}, FAST, "delivered"),
        ({"policy": Policy(on_unknown="hold")}, {"policy": FAST}, None, "dead"),
    ],
    ids=["hold", "confirm", "default-policy"],
)
def test_overriding_a_policy_keeps_its_rule_for_unknown_outcomes(
    tmp_path: Path, defaults: Any, options: Any, job_policy: Policy | None, final_state: str
) -> None:
    budgets_seen: list[int] = []
    with make_app(tmp_path, task_defaults=defaults) as app:

        @app.handler("pay", **options)
        async def pay(context: Context, payload: Any) -> None:
            budgets_seen.append(context.max_attempts)
            raise Unknown

        job = app.enqueue("pay", policy=job_policy)
        drain(app)
        assert budgets_seen == [FAST.max_attempts]
        assert show_delivery(app, job.delivery_id).disposition == final_state


@pytest.mark.promise("policy-overlay")
def test_each_layer_changes_only_the_fields_that_it_sets(tmp_path: Path) -> None:
    with make_app(tmp_path, task_defaults={"policy": UNUSUAL, "max_attempts": 2}) as app:
        task = app.task(name="pay", policy=Policy(base="1m"))(lambda: None)
        of_task = replace(UNUSUAL, max_attempts=2, base="1m")
        for name, value in policy_table(JOBS).items():
            job = task.using(policy=Policy(**{name: value})).enqueue()
            assert app.operations.policy(job.id) == replace(of_task, **{name: value})
        job = task.using(policy=Policy(max_attempts=3)).using(policy=Policy(cap="5m")).enqueue()
        assert app.operations.policy(job.id) == replace(of_task, max_attempts=3, cap="5m")


@pytest.mark.promise("policy-overlay")
def test_policies_of_webhooks_and_queues_overlay_their_own_defaults() -> None:
    policy = Policy(max_attempts=50)
    assert DestinationSettings("https://example.com/", policy=policy).policy == replace(WEBHOOKS, max_attempts=50)
    assert EndpointTemplate(policy=policy).policy == replace(WEBHOOKS, max_attempts=50)
    queues = {"orders": {"kind": "redis-stream", "url": "env:ORDERS_URL", "policy": policy}}
    app = Redrive(task_defaults={"policy": UNUSUAL}, queues=queues)
    assert app._handlers["queue.orders"].policy == replace(JOBS, max_attempts=50)


@pytest.mark.promise("policy-overlay")
def test_floor_above_an_inherited_cap_is_refused(tmp_path: Path) -> None:
    with make_job_app(tmp_path) as app:
        with pytest.raises(InvalidInput, match=r"floor \(1s\).* cap \(5ms\)"):
            app.enqueue("job", policy=Policy(floor="1s"))
        with pytest.raises(InvalidInput, match="floor"):
            app.handler("slow", policy=Policy(floor="4h"))
        assert delivery_count(app) == 0


@pytest.mark.slow
@pytest.mark.promise("job-unknown-handler-enqueue")
def test_job_for_another_application_gets_the_policy_that_its_worker_registered(url: str) -> None:
    charges: list[str] = []
    longer = Policy(max_age="1h")
    with Redrive(url) as worker, Redrive(url) as producer:
        worker.init()

        @worker.handler("pay", max_attempts=1, unknown="hold")
        async def pay(context: Context, payload: Any) -> None:
            charges.append(payload)
            raise Unknown

        calls = {
            "plain": lambda: producer.enqueue("pay", "plain", allow_unknown=True),
            "many": lambda: producer.enqueue_many([JobSpec("pay", "many", policy=longer)], allow_unknown=True),
            "async": lambda: asyncio.run(producer.enqueue_async("pay", "async", policy=longer, allow_unknown=True)),
            "batch": lambda: producer.batch([JobSpec("pay", "batch", policy=longer)], allow_unknown=True),
        }
        for call in calls.values():
            with pytest.raises(InvalidInput, match="no worker has registered") as caught:
                call()
            assert caught.value.param == "policy"
            assert "on_unknown" in (caught.value.hint or "")
        producer.enqueue("pay", "complete", policy=replace(JOBS, on_unknown="hold"), allow_unknown=True)
        drain(worker)
        for call in calls.values():
            call()
        job = producer.enqueue("pay", "last", policy=longer, allow_unknown=True)
        drain(worker)
        assert sorted(charges) == sorted([*calls, "complete", "last"])
        assert producer.operations.policy(job.delivery_id) == worker._handlers["pay"].policy.overlay(longer)


@pytest.mark.parametrize("policy", ["hold", 5, {"max_attempts": 2}, JOBS.spec()])
def test_enqueue_rejects_a_retry_policy_argument_of_the_wrong_type(tmp_path: Path, policy: Any) -> None:
    with make_job_app(tmp_path) as app, pytest.raises(InvalidInput) as caught:
        app.enqueue("job", key=1, policy=policy)
    assert caught.value.param == "policy"


def test_enqueue_with_on_unknown_set_to_confirm_is_rejected_if_the_handler_has_no_confirm_callback(
    tmp_path: Path,
) -> None:
    with make_job_app(tmp_path) as app:
        confirm = Policy(on_unknown=OnUnknown.CONFIRM)
        with pytest.raises(InvalidInput) as caught:
            app.enqueue("job", key=1, policy=confirm)
        assert caught.value.param == "policy"
        app.handler("asks", confirm=lambda context, payload: True)(noop_handler)
        assert app.enqueue("asks", key=1, policy=confirm).created
