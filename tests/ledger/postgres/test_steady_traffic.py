"""The cost of jobs that arrive one at a time on PostgreSQL, in statements and page reads."""

import asyncio
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import closing
from typing import Any

import psycopg
import pytest
from tests.support.harness import DELIVERED, JOB, LEASE, PATIENT, RETRYABLE
from tests.support.reads_support import LedgerHarness
from tests.support.services.pgbouncer import PgBouncer
from tests.support.services.postgres import PostgresServer
from tests.support.waiting import DEADLINE_S

from redrive.domain.delivery import AttemptCompletion, CompletionStatus
from redrive.domain.limits import GateKind
from redrive.domain.ports import ClaimResult, LaneDemand
from redrive.domain.units import SECOND
from redrive.ledger.base import EnqueueRequest
from redrive.ledger.postgres import close as bulk_close
from redrive.ledger.postgres import resume
from redrive.ledger.postgres.connect import PostgresUrl, connect
from redrive.ledger.postgres.tx import PsycopgTx
from redrive.ledger.statements import sql
from redrive.ledger.tables import policies
from redrive.worker.queues import database as database_queue
from redrive.worker.queues.database import DatabaseMechanism

pytestmark = pytest.mark.slow

MANY_ROUTES = (*((f"idle{number}", 1) for number in range(49)), JOB)
PAGE_READS = """
    SELECT sum(pg_stat_get_xact_blocks_fetched(oid))::int FROM pg_class
    WHERE relnamespace = 'redrive'::regnamespace AND starts_with(relname, 'delivery_state')
"""


class Traffic:
    """A ledger whose claims and polls are counted, with a monotonic clock that only the test advances."""

    def __init__(self, harness: LedgerHarness) -> None:
        self.harness = harness
        self.statements: Counter[str] = Counter()
        self.page_reads = 0
        self.monotonic_s = 0.0
        self._keys = 0

    def monotonic(self) -> float:
        return self.monotonic_s

    def request(self, count: int = 1, **fields: Any) -> EnqueueRequest:
        first, self._keys = self._keys, self._keys + count
        return EnqueueRequest(
            "library", "tests", [self.harness.item(f"k{n}", **fields) for n in range(first, self._keys)]
        )

    def enqueue(self, count: int = 1, **fields: Any) -> int:
        seq: int = self.harness.ledger.submit(self.request(count, **fields), {})[0].seq
        return seq

    def claim(self, size: int = 10, routes: Sequence[tuple[str, int]] = (JOB,), worker: int = 0) -> ClaimResult:
        return asyncio.run(self.harness.ledger.claim(worker or self.harness.worker, routes, LaneDemand(size), LEASE))

    def finish(self, claimed: ClaimResult) -> list[int]:
        self.harness.end_all([self.harness.closing(lease, DELIVERED) for lease in claimed.leases])
        return [lease.seq for lease in claimed.leases]

    def run_history(self) -> None:
        """Run 2,000 jobs, and let the worker claim and poll a few times a minute later."""
        self.enqueue(2000)
        self.finish(self.claim(2000))
        self.harness.pass_time(60 * SECOND)
        for _ in range(3):
            self.claim()
            asyncio.run(self.harness.ledger.next_due([JOB]))

    def reads_per_job(self, routes: Sequence[tuple[str, int]] = (JOB,)) -> int:
        self.page_reads = 0
        for _ in range(3):
            seq = self.enqueue()
            assert self.finish(self.claim(routes=routes)) == [seq]
            asyncio.run(self.harness.ledger.next_due(routes))
            self.harness.pass_time(SECOND)
        return self.page_reads // 3

    def commit_late(self, open_s: int) -> None:
        """Enqueue a job in a transaction that stays open for ``open_s`` seconds, at whose end the worker claims."""
        with psycopg.connect(self.harness.url.partition("?")[0]) as conn:
            self.harness.ledger.submit_in(conn, self.request())
            self.harness.pass_time(open_s * SECOND)
            assert not self.claim().leases


@pytest.fixture
def traffic(database: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[Traffic]:
    rows = PsycopgTx.rows

    def counted_rows(tx: PsycopgTx, statement: str, params: Any = ()) -> Any:
        if statement not in ("reserve", "look"):
            return rows(tx, statement, params)
        traffic.statements[statement] += 1
        with tx.conn.transaction():  # PostgreSQL can reset the counters between transactions
            traffic.page_reads -= rows(tx, PAGE_READS)[0][0]
            result = rows(tx, statement, params)
            traffic.page_reads += rows(tx, PAGE_READS)[0][0]
        return result

    with closing(LedgerHarness(database)) as harness:
        traffic = Traffic(harness)
        monkeypatch.setattr(PsycopgTx, "rows", counted_rows)
        monkeypatch.setattr(resume, "time", traffic)
        yield traffic


@pytest.fixture
def old_snapshot(traffic: Traffic, database: str) -> Iterator[psycopg.Connection[Any]]:
    with closing(psycopg.connect(database, application_name="backup")) as conn:
        conn.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        conn.execute("SELECT count(*) FROM redrive.gate")
        yield conn


def test_handlers_without_jobs_add_at_most_two_buffer_reads_to_processing_one_job(traffic: Traffic) -> None:
    traffic.reads_per_job()
    assert 0 < traffic.reads_per_job(MANY_ROUTES) <= traffic.reads_per_job() + 2


def test_handlers_without_jobs_add_few_buffer_reads_to_claiming_jobs_of_several_tenants(traffic: Traffic) -> None:
    for tenant in "ab":
        traffic.enqueue(100, tenant=tenant)
    reads = []
    for routes in ((JOB,), (JOB,), MANY_ROUTES):
        traffic.page_reads = 0
        assert Counter(lease.tenant for lease in traffic.claim(4, routes).leases) == {"a": 2, "b": 2}
        reads.append(traffic.page_reads)
    assert reads[2] <= reads[1] + 15


@pytest.mark.critical
@pytest.mark.promise("enqueue-not-hidden")
def test_claim_skips_a_locked_job_when_each_tenant_has_only_one(traffic: Traffic, database: str) -> None:
    locked, free = traffic.enqueue(), traffic.enqueue(tenant="other")
    with psycopg.connect(database) as holder:
        holder.execute("SELECT 1 FROM redrive.delivery_state WHERE seq = %s FOR UPDATE", [locked])
        assert traffic.finish(traffic.claim()) == [free]
    assert traffic.finish(traffic.claim()) == [locked]


@pytest.mark.parametrize("excluded", [("job", "slow"), ("job/tenant", "noisy")], ids=["destination", "tenant"])
def test_claim_can_exclude_one_destination_and_still_return_another_tenants_only_job(
    traffic: Traffic, excluded: tuple[str, str]
) -> None:
    skipped, other = traffic.enqueue(tenant="noisy", destination="slow"), traffic.enqueue()
    claim = traffic.harness.ledger.claim(traffic.harness.worker, [JOB], LaneDemand(10), LEASE, without=[excluded])
    assert traffic.finish(asyncio.run(claim)) == [other]
    assert traffic.finish(traffic.claim()) == [skipped]


def test_backlog_of_another_handler_does_not_keep_a_new_job_from_being_claimed(traffic: Traffic) -> None:
    traffic.enqueue(100, handler="other")
    traffic.harness.pass_time(SECOND)
    seq = traffic.enqueue()
    assert asyncio.run(traffic.harness.ledger.next_due([JOB])) == traffic.harness.now
    assert traffic.finish(traffic.claim()) == [seq]


@pytest.mark.parametrize("paused", [0, 100], ids=["plain", "behind-a-paused-tenant"])
def test_long_running_transaction_at_most_doubles_buffer_reads_per_job(
    traffic: Traffic, request: pytest.FixtureRequest, paused: int
) -> None:
    traffic.run_history()
    baseline = traffic.reads_per_job()
    request.getfixturevalue("old_snapshot")
    opens_at = traffic.harness.now + 600 * SECOND
    if paused:
        pause = "INSERT INTO @gate (kind, name, paused_until) VALUES (?, 'paused', ?)"
        traffic.harness.change(pause, int(GateKind.TENANT), opens_at)
        traffic.enqueue(paused, tenant="paused")
    traffic.run_history()
    assert traffic.reads_per_job() <= 2 * baseline
    if paused:
        claimed = traffic.claim()
        assert (claimed.closed, claimed.look_at) == (True, opens_at)
        traffic.harness.now = opens_at
        assert len(traffic.claim().leases) == 10


def test_job_committed_a_minute_after_enqueue_is_claimed_at_once_if_no_other_transaction_blocks_vacuum(
    traffic: Traffic,
) -> None:
    traffic.run_history()
    traffic.commit_late(60)
    assert len(traffic.claim().leases) == 1


@pytest.mark.usefixtures("old_snapshot")
def test_job_committed_a_second_after_enqueue_is_claimed_at_once_while_a_transaction_blocks_vacuum(
    traffic: Traffic,
) -> None:
    traffic.run_history()
    traffic.commit_late(1)
    assert len(traffic.claim().leases) == 1


@pytest.mark.promise("enqueue-not-hidden")
@pytest.mark.usefixtures("old_snapshot")
def test_job_committed_a_minute_after_enqueue_waits_for_a_full_scan_while_a_transaction_blocks_vacuum(
    traffic: Traffic,
) -> None:
    traffic.run_history()
    traffic.commit_late(60)
    assert not traffic.claim().leases
    traffic.monotonic_s += resume.DUE_INTERVAL_S
    assert asyncio.run(traffic.harness.ledger.next_due([JOB])) is not None
    assert len(traffic.claim().leases) == 1


def test_claim_rescans_the_queue_from_the_start_after_reconnecting_under_an_old_snapshot(
    traffic: Traffic, old_snapshot: psycopg.Connection[Any]
) -> None:
    traffic.run_history()
    traffic.commit_late(60)
    old_snapshot.execute(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
        " WHERE datname = current_database() AND pid <> pg_backend_pid() AND backend_type = 'client backend'"
    )
    assert len(traffic.claim().leases) == 1


@pytest.mark.usefixtures("old_snapshot")
def test_retry_is_claimed_when_due_under_an_old_snapshot(traffic: Traffic) -> None:
    traffic.run_history()
    seq = traffic.enqueue(policy=PATIENT)
    traffic.harness.end(traffic.claim().leases[0], RETRYABLE)
    traffic.harness.now = traffic.claim().look_at or 0
    assert traffic.finish(traffic.claim()) == [seq]


@pytest.mark.usefixtures("old_snapshot")
def test_expired_lease_is_noticed_under_an_old_snapshot(traffic: Traffic) -> None:
    traffic.run_history()
    traffic.enqueue()
    traffic.claim()
    assert not asyncio.run(traffic.harness.ledger.overdue())
    for pause_us in (2 * LEASE, LEASE):
        traffic.harness.pass_time(pause_us)
        assert asyncio.run(traffic.harness.ledger.overdue())


def listen(traffic: Traffic) -> None:
    """Return once the ledger is listening for notifications."""

    async def connected() -> None:
        loop, is_connected = asyncio.get_running_loop(), asyncio.Event()

        def on_notification() -> None:
            loop.call_soon_threadsafe(is_connected.set)

        unsubscribe = traffic.harness.ledger.subscribe(on_notification)
        await asyncio.wait_for(is_connected.wait(), DEADLINE_S)
        unsubscribe()

    asyncio.run(connected())


def test_empty_claim_reports_contention_only_if_another_worker_took_the_new_job_and_has_no_backlog(
    traffic: Traffic,
) -> None:
    listen(traffic)
    rival = traffic.harness.register("rival")
    for _ in range(2):
        traffic.enqueue()
        traffic.finish(traffic.claim())
    assert not traffic.claim().overtaken, "it claimed the newest job itself"

    traffic.enqueue()
    assert traffic.claim(worker=rival).leases
    assert not traffic.claim(routes=[("other", 1)]).overtaken, "the job was for another handler"
    assert traffic.claim().overtaken
    assert not traffic.claim().overtaken, "nothing has arrived since"

    traffic.enqueue()
    assert traffic.claim(worker=rival).leases
    assert not traffic.claim().overtaken, "the rival is still busy with the previous job"


def test_worker_delays_but_does_not_ignore_the_next_notification_after_another_worker_took_its_jobs(
    traffic: Traffic,
) -> None:
    listen(traffic)
    rival = traffic.harness.register("rival")
    traffic.enqueue(2)
    traffic.finish(traffic.claim(worker=rival))

    async def main() -> None:
        mechanism = DatabaseMechanism(traffic.harness.ledger)
        assert (await mechanism.receive(traffic.harness.worker, [JOB], LaneDemand(10), LEASE)).overtaken
        mechanism.hint()
        waiting = asyncio.create_task(mechanism.wait([JOB], 600))
        await asyncio.sleep(0)
        assert not waiting.done()
        await asyncio.wait_for(waiting, DEADLINE_S)

    asyncio.run(main())


def test_worker_woken_by_notifications_runs_no_polling_query_between_claims(
    traffic: Traffic, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(traffic.harness.ledger, "stamp", lambda: 0)
    monkeypatch.setattr(database_queue, "_FIRST_POLL_S", 600)

    async def main() -> None:
        mechanism = DatabaseMechanism(traffic.harness.ledger)
        for _ in range(3):
            traffic.enqueue()
            assert (await mechanism.receive(traffic.harness.worker, [JOB], LaneDemand(10), LEASE)).leases
            asyncio.get_running_loop().call_soon(mechanism.hint)
            await mechanism.wait([JOB], 600)

    asyncio.run(main())
    assert traffic.statements == {"reserve": 3}


def test_prepared_statements_are_used_on_direct_connections_but_not_through_pgbouncer(
    traffic: Traffic, database: str, postgres: PostgresServer
) -> None:
    def prepared_count(url: str) -> int:
        with closing(connect(PostgresUrl.parse(url))) as conn:
            PsycopgTx(conn, "redrive").rows(sql("look"), ("{}", -1, 0))
            ((count,),) = conn.execute("SELECT count(*) FROM pg_prepared_statements")
            return int(count)

    with PgBouncer.start(postgres) as pooler:
        assert prepared_count(pooler.url(database.rpartition("/")[2])) == 0
    assert prepared_count(database) == 1


def test_first_failures_of_a_retry_policy_are_recorded_in_bulk(
    traffic: Traffic, monkeypatch: pytest.MonkeyPatch
) -> None:
    traffic.enqueue(5)
    leases = traffic.claim().leases
    monkeypatch.setattr(policies, "_policy_cache", {})
    monkeypatch.delattr(bulk_close, "close_rest")
    statuses = traffic.harness.end_all([AttemptCompletion.of(lease, RETRYABLE, 0.5, 1000) for lease in leases])
    assert statuses == [CompletionStatus.APPLIED] * 5
