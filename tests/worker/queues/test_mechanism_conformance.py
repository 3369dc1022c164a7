"""Behaviour that is the same on all four mechanisms and both ledgers."""

import asyncio
import time

import pytest
from tests.support.mechanism_rig import Fleet, rows
from tests.support.waiting import until

from redrive.domain.limits import Gate, GateKind
from redrive.operations.limits.scopes import scope_options

pytestmark = [pytest.mark.slow, pytest.mark.promise("contract-on-brokers")]


@pytest.mark.full
def test_max_attempts_delays_limits_and_pauses_apply_however_workers_are_notified_of_jobs(fleet: Fleet) -> None:
    app, paused = fleet.producer, Gate(GateKind.TENANT, "paused")
    app.limits.set(Gate(GateKind.DESTINATION, "narrow"), concurrency=2)
    app.limits.set(Gate(GateKind.DESTINATION, "slow"), rate="10/s", burst=1)
    app.pause(**scope_options(paused), reason="test")
    with fleet.running(), fleet.running():
        started_at = time.time()
        fleet.enqueue("paused", tenant="paused")
        fleet.enqueue("delayed", delay=0.5)
        fleet.enqueue("failing")
        fleet.enqueue("blocking", 5, destination="narrow")
        fleet.enqueue("throttled", 5, destination="slow")
        fleet.enqueue("plain", 10)
        until(lambda: len(fleet.attempts) >= 1 + 3 + 2 + 5 + 10)
        assert (len(fleet.started("blocking")), len(fleet.started("paused"))) == (2, 0)
        app.resume(**scope_options(paused), reason="test")
        until(lambda: fleet.started("paused"))
        fleet.finish()
    assert fleet.started("delayed")[0].at >= started_at + 0.5
    assert fleet.started("throttled")[-1].at >= started_at + 0.4
    assert [len(fleet.started(name)) for name in ("plain", "blocking", "failing")] == [10, 5, 3]
    assert rows(app, "SELECT count(*) FROM @dead_letter") == [(1,)]


@pytest.mark.alone
@pytest.mark.full_except("sqlite-redis")
def test_backlog_is_spread_across_every_worker(fleet: Fleet) -> None:
    with fleet.running(), fleet.running(), fleet.running():
        fleet.enqueue("blocking", 14)
        until(lambda: len(fleet.attempts) == 12, 10)  # sooner than a worker looks at the ledger without a ticket
        assert len({id(attempt.worker) for attempt in fleet.attempts}) == 3
        fleet.finish()
    assert len(fleet.attempts) == 14


@pytest.mark.full_except("sqlite-redis")
def test_burst_worker_serves_tenants_fairly_and_reports_the_next_due_time(fleet: Fleet) -> None:
    fleet.enqueue("large", 30, tenant="large")
    fleet.enqueue("small", tenant="small")
    fleet.enqueue("later", delay="1h")
    with fleet.app() as app:
        burst_result = asyncio.run(app.work(burst=True))
    assert len(fleet.attempts) == 31
    assert "small" in [attempt.name for attempt in fleet.attempts[:10]]
    assert 3400e6 < burst_result.next_due_us <= 3600e6
