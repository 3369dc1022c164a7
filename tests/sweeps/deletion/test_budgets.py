"""A cleanup policy's own retry budget and row rate."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.engine_support import running_worker
from tests.support.swept_support import POLICY, Swept
from tests.support.waiting import until_async
from tests.sweeps.rejected_rows import add_notes, reject

from redrive import Redrive
from redrive.domain.limits import Rate, blocks_destination
from redrive.domain.outcome import Flag
from redrive.domain.units import DAY, HOUR, SECOND
from redrive.errors import ConfigError
from redrive.sweeps.deletion.row_rate import Throttled, reserve
from redrive.testing.clock import Clock
from redrive.worker.outcomes import outcome_of

NOTES = {**POLICY, "holds": False}


def deliveries(app: Redrive) -> list[Any]:
    return list(app.operations.search(limit=100).items)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "budget"),
    [({}, (24, 365 * DAY)), ({"max_attempts": 3}, (3, 365 * DAY)), ({"max_age": "6h"}, (24, 6 * HOUR))],
)
@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_sweep_partitions_use_the_retry_budget_of_their_cleanup_policy(
    swept: Swept, options: dict[str, Any], budget: Any
) -> None:
    add_notes(swept, 1)
    with swept.app(Clock(), notes={**NOTES, **options}) as app:
        sweep = app.sweeps.run("notes").id
    with swept.app(notes={**NOTES, "max_attempts": 7}) as app:
        app.sweeps.resume(sweep)  # enqueues the same delivery again
        (delivery,) = deliveries(app)
    assert (delivery.max_attempts, delivery.deadline_at - delivery.first_due_at) == budget


@pytest.mark.slow
@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_failing_sweep_partition_is_dead_lettered_after_max_attempts(swept: Swept) -> None:
    add_notes(swept, 1)
    swept.do("CREATE TRIGGER keep BEFORE DELETE ON note BEGIN SELECT RAISE(IGNORE); END")
    clock, states = Clock(), []
    with swept.app(clock, notes={**NOTES, "max_attempts": 2}) as app:
        app.sweeps.run("notes")
        for _ in range(2):
            app.run(burst=True)
            states += [(delivery.disposition, delivery.attempt) for delivery in deliveries(app)]
            clock.advance("1m")
    assert states == [("waiting", 1), ("dead", 2)]


def test_cleanup_policy_with_a_zero_max_age_is_rejected_at_startup() -> None:
    with pytest.raises(ConfigError) as raised:
        Redrive("sqlite:///unused.db", cleanup={"notes": {**NOTES, "max_age": 0}})
    assert raised.value.param == "max_age"


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_deletion_rate_limit_is_shared_by_partitions_and_workers_and_uses_no_attempts(swept: Swept) -> None:
    add_notes(swept, 60)
    clock, remaining = Clock(), []
    notes = {**NOTES, "rate": "10/s", "partition": 20, "max_attempts": 1}
    with swept.app(clock, notes=notes) as first, swept.app(clock, notes=notes) as second:
        sweep = first.sweeps.run("notes").id
        for app, pause in ((first, "0s"), (second, "2s"), (second, "1h"), (first, "0s")):
            app.run(burst=True)
            remaining.append(swept.count("note"))
            clock.advance(pause)
        assert first.sweeps.show(sweep).is_whole
        assert [(delivery.disposition, delivery.attempt) for delivery in deliveries(first)] == [("delivered", 1)] * 3
    assert remaining == [40, 40, 20, 0]
    with swept.engine.begin() as db:
        assert db.scalar(sa.text("SELECT max(deleted) FROM redrive_receipt")) == 10


@pytest.mark.slow
@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_small_partitions_consume_rate_limit_only_for_the_rows_they_delete(swept: Swept) -> None:
    swept.make()
    swept.do(*(f"INSERT INTO note VALUES ({number}, 't{number}', '2020-01-01')" for number in range(20)))
    with swept.app(Clock(), notes={**NOTES, "rate": "10/s"}) as app:
        sweep = app.sweeps.run("notes").id
        app.run(burst=True)
        assert (app.sweeps.show(sweep).is_whole, swept.notes()) == (True, [])


@pytest.mark.slow
@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_sweep_job_still_reports_rows_that_failed_to_delete_after_waiting_for_the_rate_limit(swept: Swept) -> None:
    add_notes(swept, 30)
    reject(swept, "OLD.id IN (3, 28)")
    clock = Clock()
    with swept.app(clock, notes={**NOTES, "rate": "10/s"}) as app:
        sweep = app.sweeps.run("notes").id
        for _ in range(2):
            app.run(burst=True)
            clock.advance("2s")
        (tenant,) = app.sweeps.tenants(sweep)
    assert (swept.notes(), tenant.state, str(tenant.problem).split()[0]) == ([3, 28], "dead", "2")


@pytest.mark.slow
@pytest.mark.critical
def test_concurrent_workers_never_exceed_the_deletion_rate_limit(swept: Swept) -> None:
    rate = Rate.parse("10/h")
    with Redrive(swept.url) as app, ThreadPoolExecutor(8) as pool:
        app.init()
        waits = list(pool.map(lambda _: reserve(app.ledger, "notes", rate, 1), range(16)))
        assert waits.count(0) == 2
        assert reserve(app.ledger, "files", rate, 1) == 0
        assert reserve(app.ledger, "notes", Rate.parse("10/s"), 10) <= SECOND, "a higher rate applies at once"


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_sweep_duration_forecast_accounts_for_the_rate_limit(swept: Swept) -> None:
    add_notes(swept, 60)
    swept.sweep(notes={**NOTES, "partition": 20})

    async def forecast(app: Redrive) -> Any:
        async with running_worker(app):
            await until_async(lambda: app.sweeps.forecast("notes").slots > 0)
            return app.sweeps.forecast("notes")

    with swept.app(notes={**NOTES, "rate": "30/h"}) as app:
        estimate = asyncio.run(forecast(app))
    assert (estimate.bound, estimate.row_rate, estimate.takes_us) == ("row_rate", "30/h", pytest.approx(2 * HOUR))


def test_rate_limited_sweep_job_delays_all_jobs_of_its_cleanup_policy_without_using_an_attempt() -> None:
    outcome = outcome_of(Throttled(5 * SECOND))
    assert (blocks_destination(outcome), outcome.retry_after_us) == (True, 5 * SECOND)
    assert Flag.TOLD_TO_WAIT in outcome.flags
