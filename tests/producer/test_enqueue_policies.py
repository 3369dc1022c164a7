"""A job's own policy: instead of its handler's, and needed where the handler is another application's."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import (
    FAST,
    assert_verified,
    dead_letters,
    drain,
    make_app,
    query,
    show_delivery,
)

from redrive import Context, InvalidInput, OnUnknown, Policy, Redrive, Unknown
from redrive.app import JobSpec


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
    job_policy = Policy(max_attempts=2, max_age=3_600_000_000, on_unknown=OnUnknown.HOLD)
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
        assert budgets(app) == [job_budget, job_budget, (FAST.max_attempts, FAST.max_age), job_budget]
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


@pytest.mark.slow
@pytest.mark.promise("job-unknown-handler-enqueue")
def test_enqueue_for_an_unregistered_handler_requires_a_retry_policy_which_the_worker_then_uses(tmp_path: Path) -> None:
    hold = Policy(max_attempts=2, base="1ms", cap="1ms", on_unknown=OnUnknown.HOLD)
    runs: list[tuple[int, int]] = []
    with make_app(tmp_path) as worker, make_app(tmp_path, init=False) as producer:

        @worker.handler("pay", policy=hold)
        async def pay(context: Context, payload: Any) -> None:
            runs.append((context.attempt, context.max_attempts))
            raise Unknown

        for refused in (
            lambda: producer.enqueue("pay", key=1, allow_unknown=True),
            lambda: producer.enqueue_many([JobSpec("pay", key=1)], allow_unknown=True),
            lambda: asyncio.run(producer.enqueue_async("pay", key=1, allow_unknown=True)),
        ):
            with pytest.raises(InvalidInput) as caught:
                refused()
            assert (caught.value.param, caught.value.code) == ("policy", "invalid_input")
            assert "policy=Policy(" in (caught.value.hint or "")
        assert delivery_count(worker) == 0
        # What the application does have keeps its handler's, flag or no flag.
        worker.enqueue("pay", key=0, allow_unknown=True)
        job = producer.enqueue("pay", key=1, policy=hold, allow_unknown=True)
        drain(worker)
        assert runs == [(1, 2), (1, 2)]
        assert show_delivery(producer, job.delivery_id).disposition == "dead"
        assert [dead_letter.cause for dead_letter in dead_letters(worker)] == ["ambiguous", "ambiguous"]
        assert_verified(worker)


@pytest.mark.parametrize("policy", ["hold", 5, {"max_attempts": 2}, FAST.spec()])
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
