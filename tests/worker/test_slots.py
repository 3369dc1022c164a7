"""A slot is free again when its work is over, however that ended."""

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import (
    ONCE,
    assert_verified,
    attempt_outcomes,
    inject_faulty_ledger,
    make_app,
    query,
    running_worker,
)
from tests.support.fleet_support import FAST_WORKER, POLICY, execute, make_fleet_app
from tests.support.waiting import DEADLINE_S, until_async
from tests.support.worker_time import record_calls

from redrive import Context, Retry
from redrive.app import JobSpec
from redrive.domain.delivery import Lease
from redrive.domain.ports import ClaimResult
from redrive.worker.slots import Slots

SLOTS = 5


def _run_until_idle(app: Any) -> None:
    async def main() -> None:
        async with asyncio.timeout(DEADLINE_S):
            await app.work(until_idle=True)

    asyncio.run(main())


@pytest.mark.slow
@pytest.mark.promise("block-on-retry-after", "worker-claims-free-slots")
@pytest.mark.full_except("sqlite")
def test_claimed_job_that_is_requeued_before_it_starts_frees_its_worker_slot(url: str) -> None:
    """The first of a claim asks everybody to wait before the others have begun."""
    payloads: list[int] = []
    with make_fleet_app(url, worker=replace(FAST_WORKER, slots=SLOTS)) as app:

        @app.handler("job", policy=POLICY)
        async def job(context: Context, payload: int) -> None:
            payloads.append(payload)
            if context.attempt == 1:
                raise Retry(after=0.0001, block=True)

        app.enqueue_many([JobSpec("job", n, n, destination="shop") for n in range(2 * SLOTS)])
        _run_until_idle(app)
        assert set(payloads) == set(range(2 * SLOTS))
        assert_verified(app)


@pytest.mark.slow
@pytest.mark.promise("deferred-nothing-started")
def test_job_task_cancelled_before_it_starts_does_not_use_an_attempt(
    url: str, caplog: pytest.LogCaptureFixture
) -> None:
    """The first of a claim cancels every task of the loop, as a framework does that shuts down."""
    with make_fleet_app(url, worker=replace(FAST_WORKER, slots=SLOTS)) as app:

        @app.handler("job", policy=POLICY)
        async def job(context: Context, payload: int) -> None:
            for task in asyncio.all_tasks() - {asyncio.current_task()}:
                task.cancel()

        app.enqueue_many([JobSpec("job", n, n) for n in range(SLOTS)])
        with pytest.raises(asyncio.CancelledError):
            _run_until_idle(app)
        assert "drain timeout" not in caplog.text
        states = execute(url, "SELECT disposition, attempt FROM {s}delivery_state ORDER BY seq")
        assert sorted(states) == [(0, 0)] * (SLOTS - 1) + [(2, 1)]
        assert_verified(app)


@pytest.mark.slow
@pytest.mark.promise("claims-not-forgotten")
@pytest.mark.parametrize("stops", [False, True])
@pytest.mark.full_except("True")
def test_job_runs_once_even_if_two_claim_queries_return_the_same_lease(
    tmp_path: Path, stops: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As one would that was to find what an answer that was lost may have held; the worker may be about to stop."""
    payloads: list[int] = []
    handled_claims = record_calls(monkeypatch, Slots, "start_all", "requeue")
    with make_app(tmp_path) as app:
        ledger = inject_faulty_ledger(app)
        claim, claimed_leases = ledger.claim, list[Lease]()

        async def main() -> None:
            async with running_worker(app) as stop:

                async def claim_twice(*arguments: Any, **options: Any) -> ClaimResult:
                    if claimed_leases:
                        repeated_claim = ClaimResult(claimed_leases.copy(), [0])
                        claimed_leases.clear()
                        options["granted"](repeated_claim.leases)
                        if stops:
                            stop.set()
                        return repeated_claim
                    claimed = await claim(*arguments, **options)
                    claimed_leases.extend(claimed.leases)
                    return claimed

                ledger.claim = claim_twice  # type: ignore[method-assign]
                await until_async(lambda: attempt_outcomes(app, enqueued.delivery_id))

        @app.handler("job", policy=ONCE)
        async def job(context: Context, payload: int) -> None:
            payloads.append(payload)
            await until_async(lambda: len(handled_claims) >= 2)

        enqueued = app.enqueue("job", 1, key=1)
        asyncio.run(main())
        assert payloads == [1]
        assert attempt_outcomes(app, enqueued.delivery_id) == [("delivered", "ok")]
        assert query(app, "SELECT kind, category FROM transition") == []
        assert_verified(app)
