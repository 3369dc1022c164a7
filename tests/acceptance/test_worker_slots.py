"""A slot is free again when its work is over, however that ended."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.acceptance.engine_support import (
    DEADLINE_S,
    ONCE,
    assert_verified,
    faulty,
    make,
    query,
    tries,
    until,
    working,
)
from tests.acceptance.fleet_support import POLICY, QUICK, execute, made

from redrive import Context, Retry
from redrive.app import JobSpec
from redrive.domain.delivery import Lease
from redrive.domain.ports import ClaimResult

SLOTS = 5


def _work_off(app: Any) -> None:
    async def main() -> None:
        async with asyncio.timeout(DEADLINE_S):
            await app.work(until_idle=True)

    asyncio.run(main())


@pytest.mark.promise("block-on-retry-after", "worker-claims-free-slots")
@pytest.mark.full_except("sqlite")
def test_work_that_is_withdrawn_before_its_first_step_gives_its_slot_back(url: str) -> None:
    """The first of a claim asks everybody to wait before the others have begun."""
    ran: list[int] = []
    with made(url, worker=replace(QUICK, slots=SLOTS)) as app:

        @app.handler("job", policy=POLICY)
        async def job(context: Context, payload: int) -> None:
            ran.append(payload)
            if context.attempt == 1:
                raise Retry(after=0.0001, block=True)

        app.enqueue_many([JobSpec("job", n, n, destination="shop") for n in range(2 * SLOTS)])
        _work_off(app)
        assert set(ran) == set(range(2 * SLOTS))
        assert_verified(app)


@pytest.mark.promise("deferred-nothing-started")
def test_work_that_somebody_cancels_before_its_first_step_goes_back_uncharged(
    url: str, caplog: pytest.LogCaptureFixture
) -> None:
    """The first of a claim cancels every task of the loop, as a framework does that shuts down."""
    with made(url, worker=replace(QUICK, slots=SLOTS)) as app:

        @app.handler("job", policy=POLICY)
        async def job(context: Context, payload: int) -> None:
            for task in asyncio.all_tasks() - {asyncio.current_task()}:
                task.cancel()

        app.enqueue_many([JobSpec("job", n, n) for n in range(SLOTS)])
        with pytest.raises(asyncio.CancelledError):
            _work_off(app)
        assert "drain timeout" not in caplog.text
        left = execute(url, "SELECT disposition, attempt FROM {s}delivery_state ORDER BY seq")
        assert sorted(left) == [(0, 0)] * (SLOTS - 1) + [(2, 1)]
        assert_verified(app)


@pytest.mark.promise("claims-not-forgotten")
@pytest.mark.parametrize("stops", [False, True])
@pytest.mark.full_except("True")
def test_what_a_claim_brings_twice_begins_once(tmp_path: Path, stops: bool) -> None:
    """As one would that was to find what an answer that was lost may have held; the worker may be about to stop."""
    ran: list[int] = []
    over = asyncio.Event()
    with make(tmp_path) as app:
        ledger = faulty(app)
        claim, brought = ledger.claim, list[Lease]()

        async def main() -> None:
            async with working(app) as stop:

                async def twice(*arguments: Any, **options: Any) -> ClaimResult:
                    if brought:
                        again = ClaimResult(brought.copy(), [0])
                        brought.clear()
                        options["granted"](again.leases)
                        asyncio.get_running_loop().call_later(0.1, over.set)
                        if stops:
                            stop.set()
                        return again
                    claimed = await claim(*arguments, **options)
                    brought.extend(claimed.leases)
                    return claimed

                ledger.claim = twice  # type: ignore[method-assign]
                await until(lambda: tries(app, it.delivery_id))

        @app.handler("job", policy=ONCE)
        async def job(context: Context, payload: int) -> None:
            ran.append(payload)
            await over.wait()

        it = app.enqueue("job", 1, key=1)
        asyncio.run(main())
        assert ran == [1]
        assert tries(app, it.delivery_id) == [("delivered", "ok")]
        assert query(app, "SELECT kind, category FROM transition") == []
        assert_verified(app)
