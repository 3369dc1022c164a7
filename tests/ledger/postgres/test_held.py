"""Rows that somebody else's transaction holds, connections that died unseen, claims that nobody waited for."""

import asyncio
import contextlib
import time
from collections.abc import Iterator
from typing import Any

import psycopg
import pytest
from tests.support.services.proxy import Proxy
from tests.support.waiting import DEADLINE_S, NEVER_S

from redrive import Redrive
from redrive.app import JobSpec
from redrive.domain.delivery import AttemptCompletion, CompletionStatus, Lease
from redrive.domain.outcome import DELIVERED, OutcomeKind
from redrive.domain.ports import ClaimResult, LaneDemand
from redrive.errors import LedgerUnavailable
from redrive.ledger.postgres import coalesce
from redrive.ledger.postgres.ledger import PostgresLedger
from redrive.worker.settings import WorkerSettings

pytestmark = pytest.mark.slow

JOB = [("job", 1)]
LEASE_US = 30_000_000


@contextlib.contextmanager
def application(url: str, **settings: Any) -> Iterator[Redrive]:
    with Redrive(url, worker=WorkerSettings(**settings)) as app:
        app.init()
        app.handler("job")(lambda context, payload: None)
        yield app


def ledger_of(app: Redrive) -> PostgresLedger:
    assert isinstance(app.ledger, PostgresLedger)
    return app.ledger


async def claim_leases(app: Redrive, count: int) -> tuple[int, list[Lease]]:
    app.enqueue_many([JobSpec("job", n, key=n) for n in range(count)])
    worker = await app.ledger.register_worker("wrk_test", JOB)
    return worker, (await app.ledger.claim(worker, JOB, LaneDemand(count), LEASE_US)).leases


def closing(lease: Lease) -> AttemptCompletion:
    return AttemptCompletion(
        lease.seq, lease.fence, lease.generation, lease.attempt, lease.started_at, lease.deferrals, DELIVERED, 0.0, 1
    )


def lock_row(conn: psycopg.Connection[Any], seq: int) -> None:
    conn.execute("SELECT 1 FROM redrive.delivery_state WHERE seq = %s FOR UPDATE", [seq])


@pytest.mark.critical
@pytest.mark.promise("postgres-held-rows")
def test_locked_row_does_not_block_extending_other_leases(database: str) -> None:
    with application(database) as app, psycopg.connect(database) as lock_holder:

        async def main() -> None:
            worker, leases = await claim_leases(app, 3)
            lock_row(lock_holder, leases[1].seq)
            held = [(lease.seq, lease.fence) for lease in leases]
            extension = await asyncio.to_thread(
                app.ledger.extend_sync, worker, [*held, (leases[2].seq, 9)], 2 * LEASE_US
            )
            assert extension.untouched == {leases[1].seq}
            assert extension.lost == set()
            stale_extension = await asyncio.to_thread(app.ledger.extend_sync, worker, [(leases[0].seq, 9)], LEASE_US)
            assert stale_extension.lost == {leases[0].seq}
            leased_until = dict(lock_holder.execute("SELECT seq, leased_until FROM redrive.delivery_state").fetchall())
            assert leased_until[leases[0].seq] > leases[0].leased_until
            assert leased_until[leases[1].seq] == leases[1].leased_until

        asyncio.run(main())


@pytest.mark.critical
@pytest.mark.promise("postgres-held-rows")
def test_lock_on_one_jobs_row_does_not_block_recording_the_outcomes_of_other_jobs(database: str) -> None:
    with application(database) as app, psycopg.connect(database) as lock_holder:

        async def main() -> None:
            worker, leases = await claim_leases(app, 3)
            lock_row(lock_holder, leases[1].seq)
            closings = [closing(lease) for lease in leases]
            assert await app.ledger.close_attempts(worker, closings) == [
                CompletionStatus.APPLIED,
                CompletionStatus.LATER,
                CompletionStatus.APPLIED,
            ]
            lock_holder.rollback()
            assert await app.ledger.close_attempts(worker, closings[1:2]) == [CompletionStatus.APPLIED]
            assert await app.ledger.close_attempts(worker, closings[1:2]) == [CompletionStatus.ALREADY]

        asyncio.run(main())


@pytest.mark.promise("postgres-held-rows")
@pytest.mark.full
def test_jobs_run_once_while_another_handler_holds_a_long_transaction(database: str) -> None:
    """A handler closes in its own transaction and goes on in it, for longer than a lease lasts."""
    runs: dict[int, int] = {}
    with application(database, slots=6, lease_s=1.0, reap_s=0.1, drain_s=5.0) as app:

        @app.handler("slow")
        async def slow(context: Any, number: int) -> None:
            runs[number] = runs.get(number, 0) + 1
            await asyncio.sleep(2.5)

        @app.handler("long")
        def long(context: Any, payload: Any) -> None:
            with psycopg.connect(database) as conn:
                context.complete_in(conn)
                time.sleep(3)

        app.enqueue("long", key=1)
        app.enqueue_many([JobSpec("slow", n, key=n) for n in range(3)])
        app.run(until_idle=True)
        assert runs == {0: 1, 1: 1, 2: 1}
        assert app.operations.status().dispositions["delivered"].count == 4
        assert app.operations.verify().ok


def test_only_the_first_of_two_outcomes_for_one_lease_in_a_batch_is_applied(database: str) -> None:
    with application(database) as app:

        async def main() -> None:
            worker, (lease,) = await claim_leases(app, 1)
            unknown = closing(lease)._replace(outcome=DELIVERED.__class__(OutcomeKind.UNKNOWN, DELIVERED.category))
            results = await app.ledger.close_attempts(worker, [unknown, closing(lease)])
            assert results[0] is CompletionStatus.APPLIED
            assert results[1] is not CompletionStatus.APPLIED
            assert app.operations.search().items[0].last_category == DELIVERED.category

        asyncio.run(main())


@pytest.mark.promise("claims-not-forgotten")
def test_lease_from_a_claim_whose_database_response_was_lost_is_found_again_and_renewed_in_full(database: str) -> None:
    """The claim was committed, its answer lost, and the server away for most of the lease."""
    with application(database) as direct, Proxy.start(database) as proxy:
        direct.enqueue("job", key=1)
        with application(proxy.url_of(database)) as app:

            async def main() -> None:
                worker = await app.ledger.register_worker("wrk_test", JOB)
                cut = proxy.cut_after(".reserve(")
                before = await app.ledger.now()
                (lease,) = (await app.ledger.claim(worker, JOB, LaneDemand(5), LEASE_US)).leases
                cut.wait()
                assert lease.attempt == 1
                assert lease.leased_until >= before + LEASE_US
                assert lease.leased_until > lease.started_at + LEASE_US, "it was extended when it was adopted"

            asyncio.run(main())


@pytest.mark.critical
@pytest.mark.promise("postgres-reconnects")
def test_dead_idle_connection_is_replaced_transparently(database: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Whatever looks at the connection first: what was never sent is sent on another one."""
    with application(database) as app:

        async def main() -> None:
            worker, leases = await claim_leases(app, 2)
            monkeypatch.setattr("redrive.ledger.postgres.connections.PLAN_TTL_S", 0)  # the plan check runs first
            with psycopg.connect(database, autocommit=True) as admin_conn:
                admin_conn.execute(
                    "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
                    " WHERE datname = current_database() AND pid <> pg_backend_pid()"
                )
            assert (await app.ledger.claim(worker, JOB, LaneDemand(5), LEASE_US)).leases == []
            assert set(await app.ledger.close_attempts(worker, [closing(lease) for lease in leases])) == {
                CompletionStatus.APPLIED
            }
            assert (await asyncio.to_thread(app.ledger.extend_sync, worker, [], LEASE_US)).lost == set()

        asyncio.run(main())


@pytest.mark.promise("claims-not-forgotten")
@pytest.mark.parametrize("kind", ["sqlite", "postgres"])
def test_claimed_jobs_are_released_when_all_asyncio_tasks_are_cancelled(
    kind: str, request: pytest.FixtureRequest, tmp_path: Any
) -> None:
    url = f"sqlite:///{tmp_path / 'ledger.db'}" if kind == "sqlite" else request.getfixturevalue("database")
    with application(url, slots=4, drain_s=NEVER_S) as app:
        app.enqueue_many([JobSpec("job", n, key=n) for n in range(40)])
        ledger: Any = app.ledger

        async def main() -> None:
            claim = ledger.claim
            claim_started = asyncio.Event()

            async def signalling_claim(*arguments: Any, **kwargs: Any) -> ClaimResult:
                claim_started.set()
                claimed: ClaimResult = await claim(*arguments, **kwargs)
                return claimed

            ledger.claim = signalling_claim
            running = asyncio.create_task(app.work())
            async with asyncio.timeout(60):
                await claim_started.wait()
            for task in asyncio.all_tasks():
                if task is not asyncio.current_task():
                    task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await running
            del ledger.claim

        asyncio.run(main())
        counts = app.operations.status().dispositions
        assert counts["leased"].count == 0
        assert counts["waiting"].count + counts["delivered"].count == 40
        assert app.operations.verify().ok


def test_failed_worker_notification_does_not_fail_the_operation(database: str, monkeypatch: pytest.MonkeyPatch) -> None:
    with application(database) as app:
        job = app.enqueue("job", key=1)

        def fail(*arguments: Any, **kwargs: Any) -> None:
            raise LedgerUnavailable("not now")

        monkeypatch.setattr("redrive.ledger.postgres.transact.Transactions.statement", fail)
        assert app.cancel(job.delivery_id, reason="test").cancelled
        assert app.operations.show(job.delivery_id).disposition == "cancelled"


def test_app_sends_the_postgres_notify_for_its_last_enqueue_before_closing(
    database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(coalesce, "NOTIFY_INTERVAL_S", 3600)
    with psycopg.connect(database, autocommit=True) as listener:
        with application(database) as app:
            app.enqueue("job", key="notifies")
            listener.execute("LISTEN redrive")
            app.enqueue("job", key="too soon to notify")
        notifications = list(listener.notifies(timeout=DEADLINE_S, stop_after=1))
        assert notifications, "the end of a burst is not left unannounced"
