"""Named pools: selection, priority across tasks, fairness among tenants, and reports of pools without a worker."""

import asyncio
import itertools
import json
import random
import threading
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from tests.support.reads_support import LEDGERS, ledger_location
from tests.support.waiting import DEADLINE_S

from redrive import UNIQUE, Context, InvalidInput, JobSpec, Redrive, WorkerSettings
from redrive.domain.limits import Gate, GateKind
from redrive.domain.ports import LaneDemand
from redrive.errors import TooMuchWaiting
from redrive.health.overview import Overview
from redrive.health.pools import check_pools
from redrive.worker import pool_priority

Started = list[tuple[str, str, Any]]


@pytest.fixture
def started() -> Started:
    """The handler, tenant and payload of each attempt, in order."""
    return []


@pytest.fixture(params=LEDGERS)
def app(request: pytest.FixtureRequest, tmp_path: Path, started: Started) -> Iterator[Redrive]:
    async def record(ctx: Context, payload: Any) -> None:
        started.append((ctx.handler, ctx.tenant, payload))

    location = ledger_location(request, tmp_path)
    url = f"sqlite:///{location}" if isinstance(location, Path) else location
    with Redrive(url, environment="test", worker=WorkerSettings(slots=4)) as application:
        application.init()
        application.handler("export", pool="reports")(record)
        application.handler("invoice", pool="reports")(record)
        application.handler("email")(record)
        yield application
        assert application.operations.verify().problems == ()


def enqueue(app: Redrive, count: int, handler: str, priority: int = 2, **options: Any) -> None:
    """Enqueue jobs whose payload is their priority."""
    app.enqueue_many([JobSpec(handler, priority, UNIQUE, priority=priority, **options)] * count)


def run(app: Redrive, pool: str | list[str] | None = None) -> None:
    asyncio.run(app.work(burst=True, pool=pool))


def register_worker(app: Redrive, *pools: str) -> None:
    routes = [(name, 1) for name in app.handlers]
    asyncio.run(app.ledger.register_worker("-".join(("wrk", *pools)), routes, pools=pools))


@pytest.mark.slow
@pytest.mark.promise("pool-selection")
@pytest.mark.full_except("sqlite")
def test_worker_runs_only_its_pools_and_all_of_them_by_default(app: Redrive, started: Started) -> None:
    for handler, pool in itertools.product(("export", "email"), (None, "default", "reports", "adhoc", "other")):
        app.enqueue(handler, pool, key=UNIQUE, pool=pool)
    for selected, expected in (
        ("reports", {("export", None), ("export", "reports"), ("email", "reports")}),
        (["default", "adhoc"], {("email", None), *itertools.product(("export", "email"), ("default", "adhoc"))}),
        (None, {("export", "other"), ("email", "other")}),
    ):
        started.clear()
        run(app, selected)
        assert {(handler, payload) for handler, _, payload in started} == expected


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_running_workers_find_a_pool_that_only_a_call_names(app: Redrive, started: Started) -> None:
    async def scenario() -> None:
        stop = asyncio.Event()
        workers = asyncio.gather(app.work(stop=stop, pool="adhoc"), app.work(stop=stop, pool="default"))
        try:
            for pool in (None, "adhoc"):
                job = await app.enqueue_async("email", key=UNIQUE, pool=pool)
                await app.results.wait_async(job.delivery_id, timeout=DEADLINE_S)
                (attempt,) = await asyncio.to_thread(app.operations.attempts, job.delivery_id)
                listed = await asyncio.to_thread(app.operations.workers)
                assert [worker.pools for worker in listed if worker.name == attempt.worker] == [(pool or "default",)]
        finally:
            stop.set()
            await workers

    asyncio.run(scenario())


@pytest.mark.promise("pool-selection")
def test_claim_for_a_handler_alone_gets_no_job_of_a_named_pool(app: Redrive) -> None:
    enqueue(app, 1, "export")
    worker = asyncio.run(app.ledger.register_worker("wrk_old", [("export", 1)]))
    assert not asyncio.run(app.ledger.claim(worker, [("export", 1)], LaneDemand(5), 10**7)).leases
    assert [work.pool for work in app.operations.status().unclaimed] == ["reports"]


@pytest.mark.slow
@pytest.mark.promise("pool-priority")
@pytest.mark.parametrize("slots", [1, 8])
@pytest.mark.full_except("sqlite-1", "postgres-8")
def test_each_tenants_jobs_start_in_priority_order_across_tasks(app: Redrive, started: Started, slots: int) -> None:
    app.worker_settings = WorkerSettings(slots=slots)
    for tenant, count in (("a", 1), ("b", 14), ("c", 3)):
        for handler, priority in (("export", 3), ("invoice", 2), ("email", 0), ("export", 1), ("invoice", 0)):
            enqueue(app, count, handler, priority, tenant=tenant, pool="reports")
    run(app)
    assert len(started) == 90
    for tenant in "abc":
        priorities = [priority for _, owner, priority in started if owner == tenant]
        assert priorities == sorted(priorities)


@pytest.mark.slow
@pytest.mark.promise("pool-priority")
@pytest.mark.full_except("sqlite")
def test_one_tenants_priority_starves_no_other_tenant_task_or_pool(app: Redrive, started: Started) -> None:
    enqueue(app, 100, "export", 0, tenant="noisy")
    enqueue(app, 8, "export", 3, tenant="noisy")
    enqueue(app, 4, "invoice", 0, tenant="noisy")
    enqueue(app, 4, "invoice", 1, tenant="quiet")
    enqueue(app, 4, "export", 3, tenant="quieter")
    enqueue(app, 4, "email", 3)
    enqueue(app, 4, "email", 3, pool="other")
    run(app)
    assert set(started[60:-8]) == {("export", "noisy", 0)}
    assert set(started[-8:]) == {("export", "noisy", 3)}


@pytest.mark.slow
@pytest.mark.parametrize("priorities", [(2,), (0, 1, 3)], ids=["one", "several"])
@pytest.mark.full_except("sqlite-one", "sqlite-several")
def test_claims_continue_in_order_during_a_survey(
    app: Redrive, started: Started, monkeypatch: pytest.MonkeyPatch, priorities: tuple[int, ...]
) -> None:
    read, finished, surveys = pool_priority._RouteSurvey._read, threading.Event(), []

    def hang_after_the_first(survey: Any) -> Any:
        surveys.append(survey)
        return read(survey) if len(surveys) == 1 else finished.wait()

    monkeypatch.setattr(pool_priority._RouteSurvey, "_read", hang_after_the_first)
    monkeypatch.setattr(pool_priority, "_RECHECK_S", 0)
    monkeypatch.setattr(pool_priority, "_OVERLAP_S", 600)
    for priority in reversed(priorities):
        enqueue(app, 18, "export", priority)
    try:
        run(app)
    finally:
        finished.set()
    assert [priority for _, _, priority in started] == sorted(priorities * 18)
    assert len(surveys) <= 2


@pytest.mark.slow
@pytest.mark.promise("pool-priority")
@pytest.mark.full_except("sqlite")
def test_urgent_jobs_overtake_a_backlog_of_slow_jobs_at_once(
    app: Redrive, started: Started, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pool_priority, "time", SimpleNamespace(monotonic=lambda: 0.2 * len(started)))
    app.worker_settings = WorkerSettings(slots=1)

    @app.handler("escalate", pool="reports")
    def escalate(ctx: Context, priority: int) -> None:
        if len(started) == 2:
            enqueue(app, 4, "export", 0)
        started.append((ctx.handler, ctx.tenant, priority))

    enqueue(app, 6, "escalate", 3)
    run(app)
    assert [priority for _, _, priority in started] == [3] * 3 + [0] * 4 + [3] * 3


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.full_except("postgres-0")
def test_all_jobs_finish_however_old_the_survey_is(app: Redrive, monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    rng, finished = random.Random(seed), []
    monkeypatch.setattr(pool_priority, "_OVERLAP_S", 600)
    monkeypatch.setattr(pool_priority, "_RECHECK_S", 600 * (seed % 2))

    def spawn(depth: int) -> None:
        pool, tenant = rng.choice(["reports", "reports", "default"]), rng.choice("abc")
        app.enqueue("chain", depth, key=UNIQUE, priority=rng.randrange(4), tenant=tenant, pool=pool)

    @app.handler("chain", pool="reports")
    def chain(ctx: Context, depth: int) -> None:
        if depth:
            spawn(depth - 1)
        finished.append(ctx.delivery_id)

    for _ in range(25):
        spawn(3)
    run(app)
    assert len(set(finished)) == len(finished) == 100


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_tenants_at_the_same_priority_take_turns(app: Redrive, started: Started) -> None:
    enqueue(app, 40, "export", tenant="noisy")
    enqueue(app, 4, "export", tenant="quiet")
    run(app, "reports")
    assert [tenant for _, tenant, _ in started[:12]].count("quiet") == 4


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_paused_task_does_not_block_lower_priorities(app: Redrive, started: Started) -> None:
    enqueue(app, 8, "export", 0, tenant="a")
    enqueue(app, 4, "invoice", 3, tenant="a")
    enqueue(app, 40, "invoice", 1, tenant="b")
    app.pause(handler="export", as_is=True, reason="test", actor="ann")
    result = asyncio.run(app.work(burst=True, pool="reports"))
    assert (len(started), result and result.kept_back.count) == (44, 8)
    assert [tenant for _, tenant, _ in started[:20]].count("a") == 4


@pytest.mark.parametrize("gate", [Gate(GateKind.HANDLER, "email"), Gate(GateKind.DESTINATION, "smtp")], ids=str)
def test_queue_depth_limit_counts_jobs_in_every_pool(app: Redrive, gate: Gate) -> None:
    app.limits.set(gate, max_waiting=3, actor="ann")
    for options in ({}, {"pool": "a"}, {"pool": "b", "delay": "1h"}):
        enqueue(app, 1, "email", destination="smtp", **options)
    for pool in (None, "a", "c"):
        with pytest.raises(TooMuchWaiting):
            enqueue(app, 1, "email", 0, destination="smtp", pool=pool)


@pytest.mark.promise("pool-without-worker")
@pytest.mark.parametrize(("running", "missing"), [("default", "reports"), ("reports", "default")])
def test_why_status_and_check_name_a_pool_without_a_worker(app: Redrive, running: str, missing: str) -> None:
    jobs = {"reports": app.enqueue("export", key=1), "default": app.enqueue("email", key=1)}
    register_worker(app, running)
    reason = app.insight.why(jobs[missing].delivery_id).as_dict()
    assert "no_worker" in json.dumps(reason)
    assert f"--pool {missing}" in json.dumps(reason)
    assert "no_worker" not in json.dumps(app.insight.why(jobs[running].delivery_id).as_dict())
    assert f"--pool {missing}" in json.dumps(app.insight.why().as_dict())
    assert [(work.pool, work.waiting.count) for work in app.operations.status().unclaimed] == [(missing, 1)]
    assert [(finding.check, finding.state) for finding in check_pools(app.ledger)] == [(f"pool {missing}", "warning")]
    assert [missing in name for name in Overview(app.ledger).handlers_without_worker()] == [True]
    register_worker(app)
    assert (app.operations.status().unclaimed, check_pools(app.ledger)) == ((), [])


@pytest.mark.parametrize("pool", ["", "a b", "a@b", "a/1", "*", "x" * 65, 5])
def test_invalid_pool_name_is_rejected(pool: Any) -> None:
    app = Redrive()
    for call in (
        lambda: app.handler("job", pool=pool),
        lambda: WorkerSettings(pools=pool),
        lambda: Redrive(task_defaults={"pool": pool}),
        lambda: app.run(pool=pool),
    ):
        with pytest.raises(InvalidInput) as error:
            call()
        assert error.value.param == "pool"
