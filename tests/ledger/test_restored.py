"""A restored ledger reissues delivery numbers, fencing tokens and worker numbers."""

import asyncio
import sqlite3
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import psycopg
import pytest
from tests.support.engine_support import Receiver, loopback_policy, make_app, running_worker, settings
from tests.support.failover_rig import Rewindable, rewindable
from tests.support.harness import DELIVERED, PERMANENT, RETRYABLE
from tests.support.policies import full_policy
from tests.support.waiting import DEADLINE_S, until_async

from redrive import Redrive
from redrive.domain.delivery import AttemptCompletion, CompletionStatus, Lease
from redrive.domain.identity import to_text
from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import INTERRUPTED
from redrive.domain.policy import JOBS
from redrive.domain.ports import LaneDemand, Unregistered
from redrive.domain.results import JobProgress, encode_result
from redrive.errors import Conflict, EnvironmentMismatch, LedgerVersion
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.cancel import many
from redrive.operations.dead_letters.selected import preview_selected
from redrive.operations.replays.preview import Selection
from redrive.runtime.internals import AppInternals
from redrive.runtime.job_process import _ChildLeaseGuard
from redrive.worker.heartbeat import Heartbeat
from redrive.worker.settings import WorkerSettings
from redrive.worker.slot import RunningAttempt

ROUTES = [("job", 1)]
LEASE_US = 600_000_000
TABLES = ("delivery_state", "attempt", "transition", "dead_letter", "job_result", "job_progress", "permit")
KINDS = ["sqlite", "postgres_in_place"]


def rows(app: Redrive, query: str) -> list[tuple[Any, ...]]:
    prefix = "" if app.url.startswith("sqlite") else "redrive."
    result: list[tuple[Any, ...]] = app.ledger.read_sync(lambda tx: tx.rows(query.replace("@", prefix)))
    return result


def contents(app: Redrive) -> dict[str, list[tuple[Any, ...]]]:
    return {table: rows(app, f"SELECT * FROM @{table} ORDER BY 1, 2") for table in TABLES}


def claim(app: Redrive, worker: int, key: str, lease_us: int = LEASE_US) -> Lease:
    app.enqueue("job", key=key, policy=JOBS, allow_unknown=True)
    (lease,) = asyncio.run(app.ledger.claim(worker, ROUTES, LaneDemand(1), lease_us)).leases
    return lease


@contextmanager
def transaction(url: str) -> Iterator[Any]:
    if url.startswith("sqlite"):
        with closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as connection, connection:
            connection.execute("BEGIN IMMEDIATE")
            yield connection
    else:
        with psycopg.connect(url) as session:
            yield session


@pytest.fixture(params=KINDS)
def ledger(request: pytest.FixtureRequest) -> Iterator[Rewindable]:
    with rewindable(request.param, request) as database:
        with Redrive(database.url) as app:
            app.init()
        yield database


class Reissued:
    """A worker that holds leases from before a restore, whose numbers now belong to other deliveries."""

    def __init__(self, app: Redrive, database: Rewindable) -> None:
        self.app = app
        self.worker = asyncio.run(app.ledger.register_worker("wrk_1", ROUTES))
        app.limits.set(Gate(GateKind.ALL, ""), concurrency=100)
        database.mark()
        self.stale = [claim(app, self.worker, f"lost-{n}") for n in range(5)]
        database.rewind()
        self.running = claim(app, self.worker, "running")
        cancelling = claim(app, self.worker, "cancelling")
        app.cancel(to_text("dlv", cancelling.delivery_id), reason="test")
        retrying = claim(app, self.worker, "retrying")
        self.close([AttemptCompletion.of(retrying, replace(RETRYABLE, retry_after_us=LEASE_US), 0.5, 1)])
        app.enqueue("job", key="waiting", delay="1h", policy=JOBS, allow_unknown=True)
        for stale, lease in zip(self.stale, (self.running, cancelling, retrying), strict=False):
            assert (stale.seq, stale.fence) == (lease.seq, lease.fence)

    def close(self, closings: list[AttemptCompletion]) -> list[CompletionStatus]:
        return asyncio.run(self.app.ledger.close_attempts(self.worker, closings))


@pytest.fixture(scope="module", params=KINDS)
def reissued(request: pytest.FixtureRequest) -> Iterator[Reissued]:
    with rewindable(request.param, request) as database, Redrive(database.url) as app:
        app.init()
        yield Reissued(app, database)


OUTCOMES = {
    "success": DELIVERED,
    "result": replace(DELIVERED, result=encode_result("stale", 100, None)),
    "retry": RETRYABLE,
    "permanent": PERMANENT,
    "interrupted": INTERRUPTED,
}


@pytest.mark.promise("unknown-lease")
@pytest.mark.parametrize("outcome", OUTCOMES)
def test_outcome_for_a_lease_erased_by_a_database_restore_changes_nothing(reissued: Reissued, outcome: str) -> None:
    before = contents(reissued.app)
    closings = [AttemptCompletion.of(lease, OUTCOMES[outcome], 0.5, 1) for lease in reissued.stale]
    results = [reissued.close([closing])[0] for closing in closings]
    assert reissued.close(closings) == results
    assert contents(reissued.app) == before
    assert results == [CompletionStatus.UNKNOWN_LEASE] * 4 + [CompletionStatus.MISSING]


@pytest.mark.promise("unknown-lease")
def test_heartbeat_does_not_extend_a_lost_lease(reissued: Reissued) -> None:
    before = contents(reissued.app)
    held = [RunningAttempt(lease, 0.0) for lease in reissued.stale]
    extend = partial(reissued.app.ledger.extend_sync, reissued.worker, lease_us=2 * LEASE_US)
    Heartbeat(extend, lambda: held, 30.0).beat()
    assert [entry.lost for entry in held] == [True] * 5
    assert contents(reissued.app) == before

    stale, current = RunningAttempt(reissued.stale[0], 0.0), RunningAttempt(reissued.running, 0.0)
    Heartbeat(extend, lambda: [current, stale], 30.0).beat()
    assert (stale.holds(), current.holds()) == (False, True)


@pytest.mark.promise("unknown-lease")
def test_completing_in_the_handlers_transaction_is_refused_for_a_pre_restore_lease(reissued: Reissued) -> None:
    app, before = reissued.app, contents(reissued.app)
    effects = app._control
    for lease in reissued.stale:
        with transaction(app.url) as connection:
            assert effects.complete_in(connection, lease, DELIVERED) is not CompletionStatus.APPLIED
        assert not asyncio.run(effects.was_closed(lease))
    assert contents(app) == before


@pytest.mark.promise("unknown-lease")
def test_progress_of_a_lost_lease_is_not_stored(reissued: Reissued) -> None:
    control = reissued.app._control
    for completed, lease in enumerate([reissued.running, *reissued.stale]):
        control.report_progress(lease, JobProgress(completed, None, ""))
    for lease in [reissued.running, *reissued.stale]:
        asyncio.run(control.flush_progress(lease))
    assert rows(reissued.app, "SELECT seq, done FROM @job_progress") == [(reissued.running.seq, 0)]


@pytest.mark.promise("unknown-lease")
def test_attempt_started_before_a_database_restore_ignores_cancellation_of_a_job_reusing_its_row_id(
    reissued: Reissued,
) -> None:
    assert not any(map(reissued.app._control.cancel_requested, reissued.stale))


@pytest.mark.promise("unknown-lease")
def test_job_in_a_subprocess_detects_that_a_database_restore_erased_its_lease(reissued: Reissued) -> None:
    guards = [
        _ChildLeaseGuard(AppInternals(reissued.app), lease, None, threading.Event())
        for lease in (reissued.stale[0], reissued.running)
    ]
    for guard in guards:
        guard.start()
    assert [guard.holds() for guard in guards] == [False, True]


@pytest.mark.slow
@pytest.mark.promise("worker-registers-again")
def test_pre_restore_worker_cannot_act_as_a_new_worker_with_the_same_id(ledger: Rewindable) -> None:
    with Redrive(ledger.url) as app:
        ledger.mark()
        lost = asyncio.run(app.ledger.register_worker("wrk_lost", ROUTES))
        ledger.rewind()
        assert asyncio.run(app.ledger.register_worker("wrk_new", ROUTES)) == lost
        app.enqueue("job", key=1, policy=JOBS, allow_unknown=True)
        before = contents(app), rows(app, "SELECT * FROM @worker")
        for without in ([], [("job", "slow")]):
            with pytest.raises(Unregistered):
                asyncio.run(app.ledger.claim(lost, ROUTES, LaneDemand(1), LEASE_US, without=without))
        with pytest.raises(Unregistered):
            app.ledger.extend_sync(lost, [], LEASE_US)
        asyncio.run(app.ledger.retire_worker(lost))
        assert (contents(app), rows(app, "SELECT * FROM @worker")) == before


@pytest.mark.slow
@pytest.mark.promise("worker-registers-again")
@pytest.mark.parametrize("kind", ["sqlite", "postgres_restore"])
@pytest.mark.full_except("sqlite")
def test_busy_worker_reregisters_and_reapplies_its_limits_after_a_database_restore(
    kind: str, request: pytest.FixtureRequest
) -> None:
    worker = WorkerSettings(slots=1, lease_s=0.6, poll_s=0.1)
    limits = {"handler": {"job": {"concurrency": 7}}}
    with rewindable(kind, request) as database, Redrive(database.url, worker=worker, limits=limits) as app:
        app.init()
        started, finish, holds = asyncio.Event(), asyncio.Event(), []

        @app.handler("job")
        async def job(context: Any, payload: Any) -> None:
            started.set()
            await finish.wait()
            holds.append(context.holds_lease())

        async def main() -> None:
            database.mark()
            app.enqueue("job", key="lost")
            async with running_worker(app):
                await started.wait()
                ((name,),) = rows(app, "SELECT name FROM @worker")
                await asyncio.to_thread(database.rewind)
                try:
                    await until_async(lambda: (name,) in rows(app, "SELECT name FROM @worker"))
                finally:
                    finish.set()

        asyncio.run(main())
        assert holds == [False]
        assert rows(app, "SELECT name, concurrency FROM @gate") == [("job", 7)]


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("failover-runs-new-work")
def test_producer_stores_retry_policies_again_after_a_database_restore(ledger: Rewindable) -> None:
    with Redrive(ledger.url) as app:

        def enqueue_all() -> None:
            enqueue = partial(app.enqueue, "job", allow_unknown=True)
            enqueue(key=1, policy=full_policy(max_attempts=11))
            enqueue(key=2, policy=full_policy(max_attempts=12), if_pending="keep")
            for key, isolation in enumerate(["READ COMMITTED", "REPEATABLE READ"], 3):
                with transaction(ledger.url) as connection:
                    if isinstance(connection, psycopg.Connection):
                        connection.execute(f"SET TRANSACTION ISOLATION LEVEL {isolation}")
                    enqueue(key=key, policy=full_policy(max_attempts=10 + key), connection=connection)

        ledger.mark()
        enqueue_all()
        ledger.rewind()
        enqueue_all()
        stored = "SELECT d.max_attempts FROM @delivery d JOIN @policy p ON p.version = d.policy_version ORDER BY 1"
        assert rows(app, stored) == [(11,), (12,), (13,), (14,)]


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("failover-runs-new-work")
@pytest.mark.parametrize("kind", ["sqlite", "postgres_restore"])
@pytest.mark.full_except("sqlite")
def test_worker_drops_its_cached_destination_after_a_database_restore(
    kind: str, request: pytest.FixtureRequest
) -> None:
    with (
        Receiver() as receiver,
        rewindable(kind, request) as database,
        Redrive(database.url, address_policy=loopback_policy(receiver.port)) as app,
    ):
        app.init()

        async def deliver_to(path: str) -> None:
            app.destinations.add("orders", settings(receiver.url(path), secrets=()))
            (delivery,) = app.publish("order.paid", {}, event_id=path).deliveries
            await until_async(lambda: app.operations.show(delivery).disposition == "delivered")

        async def main() -> None:
            database.mark()
            async with running_worker(app):
                await deliver_to("/lost")
                await asyncio.to_thread(database.rewind)
                await deliver_to("/new")

        asyncio.run(main())
        assert [received.path for received in receiver.got] == ["/lost", "/new"]


@pytest.mark.slow
@pytest.mark.promise("ledger-environment")
@pytest.mark.parametrize("kind", [*KINDS, "postgres"])
def test_running_processes_refuse_a_restored_ledger_of_another_environment(
    kind: str, request: pytest.FixtureRequest
) -> None:
    with rewindable(kind, request) as database:
        with Redrive(database.url, environment="production") as production:
            production.init()
            job = production.enqueue("job", key="charge", policy=JOBS, allow_unknown=True)
            database.mark()
            production.cancel(job.id, reason="test")
        with Redrive(database.url, environment="staging", worker=WorkerSettings(lease_s=3)) as staging:
            staging.rename_environment("production", reason="test")
            runs: list[object] = []
            staging.handler("job")(lambda context, payload: runs.append(payload))

            async def main() -> None:
                work = asyncio.create_task(staging.work())
                await until_async(staging.operations.workers)
                await asyncio.to_thread(database.rewind)
                await until_async(lambda: work.done() or runs)
                assert not runs
                await work

            with pytest.raises(EnvironmentMismatch):
                asyncio.run(main())
            with pytest.raises(EnvironmentMismatch):
                staging.pause(everything=True, reason="test")
            with pytest.raises(EnvironmentMismatch):
                staging.enqueue("job", key="new", policy=JOBS)
            assert staging.operations.show(job.id).disposition == "waiting"


@pytest.mark.slow
@pytest.mark.promise("sqlite-file-replaced")
def test_replacing_the_sqlite_file_stops_workers_and_producers(tmp_path: Path) -> None:
    make_app(tmp_path, name="backup.db").close()
    with make_app(tmp_path, worker=WorkerSettings(lease_s=0.3)) as app:

        async def main() -> None:
            work = asyncio.create_task(app.work())
            await until_async(app.operations.workers)
            (tmp_path / "backup.db").replace(tmp_path / "ledger.db")
            await asyncio.wait_for(work, DEADLINE_S)

        with pytest.raises(LedgerVersion):
            asyncio.run(main())
        with pytest.raises(LedgerVersion):
            app.enqueue("job", key=1, policy=JOBS, allow_unknown=True)


@pytest.mark.slow
def test_preview_made_before_a_database_restore_cannot_discard_or_replay_a_different_dead_letter(
    ledger: Rewindable,
) -> None:
    with Redrive(ledger.url) as app:
        worker = asyncio.run(app.ledger.register_worker("wrk_1", ROUTES))

        def dead_letter(key: str) -> None:
            asyncio.run(
                app.ledger.close_attempts(worker, [AttemptCompletion.of(claim(app, worker, key), PERMANENT, 0.5, 1)])
            )

        ledger.mark()
        dead_letter("lost")
        selection = Selection(DeadLetterFilter(handler="job"))

        def find_numbers(tx) -> tuple[int, ...]:
            return preview_selected(tx, selection, "library").numbers

        survey, preview = app.plans.preview(selection), app.preview_cancellation(handler="job", dead=True)
        (lost,) = app.ledger.read_sync(find_numbers)
        ledger.rewind()
        dead_letter("new")
        assert app.ledger.read_sync(find_numbers) == (lost,)
        with pytest.raises(Conflict):
            app.cancel(handler="job", dead=True, reason="test", seen=preview)
        assert len(app.operations.dead_letters().items) == 1
        with pytest.raises(Conflict):
            app.plans.create(selection, reason="test", seen=survey, start=True)
        assert app.releases.list_running() == []


@pytest.mark.slow
@pytest.mark.parametrize("by", ["filter", "id"])
def test_a_bulk_cancellation_across_a_restore_cancels_no_other_delivery(ledger, monkeypatch, by) -> None:
    with Redrive(ledger.url) as app:
        enqueue = partial(app.enqueue, "job", policy=JOBS, allow_unknown=True)
        ledger.mark()
        lost, select = enqueue(key="lost", tenant="acme"), many.batches

        def select_then_restore(*arguments, **options):
            batches = list(select(*arguments, **options))
            ledger.rewind()
            enqueue(key="new", tenant="zenith")
            return batches

        monkeypatch.setattr(many, "batches", select_then_restore)
        app.cancel(**({"tenant": "acme"} if by == "filter" else {"deliveries": [lost.delivery_id]}), reason="test")
        assert [view.disposition for view in app.operations.search().items] == ["waiting"]
