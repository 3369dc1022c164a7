"""What the hot path on PostgreSQL relies on: its functions' plans, locks passed over, limits, the server's clock."""

import asyncio
import queue
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any

import psycopg
import pytest
from tests.support.harness import JOB, LEASE, RETRYABLE, work
from tests.support.policies import full_policy
from tests.support.reads_support import LedgerHarness
from tests.support.services.threads import no_new_threads
from tests.support.waiting import DEADLINE_S, NEVER_S, until, until_async

from redrive.domain import identity
from redrive.domain.delivery import AcceptResult, AttemptCompletion, CompletionStatus, Lease
from redrive.domain.limits import GateKind
from redrive.domain.outcome import DELIVERED
from redrive.domain.ports import LaneDemand
from redrive.errors import LedgerBusy
from redrive.ledger.base import EnqueueRequest
from redrive.ledger.opening import create
from redrive.ledger.postgres import accept
from redrive.ledger.postgres.batch_writer import PendingWrite
from redrive.ledger.postgres.coalesce import Coalescer
from redrive.ledger.postgres.connect import PostgresUrl, connect
from redrive.ledger.postgres.ledger import PostgresLedger
from redrive.ledger.postgres.listen import Listener
from redrive.ledger.postgres.tx import PsycopgTx
from redrive.ledger.tx import Tx

pytestmark = pytest.mark.slow

FUNCTIONS = ("accept", "publish_events", "reserve", "close_attempts", "extend_leases", "look")


@pytest.mark.critical
@pytest.mark.promise("enqueue-not-hidden")
@pytest.mark.parametrize("tenants", ["aaa", "aab"], ids=["one-tenant", "two-tenants"])
def test_claim_skips_rows_locked_by_another_transaction(database: str, tenants: str) -> None:
    with closing(LedgerHarness(f"{database}?notify=off")) as harness, psycopg.connect(database) as holder:
        seqs = [harness.enqueue(f"k{n}", tenant=tenant).seq for n, tenant in enumerate(tenants)]
        holder.execute("SELECT 1 FROM redrive.delivery_state WHERE seq = %s FOR UPDATE", [seqs[0]])
        leases = harness.reserve(10)
        assert sorted(lease.seq for lease in leases) == seqs[1:]
        holder.rollback()
        assert [lease.seq for lease in harness.reserve(10)] == seqs[:1]
        for lease in leases:
            harness.end(lease, DELIVERED)


@pytest.mark.critical
@pytest.mark.promise("enqueue-not-hidden")
def test_claim_takes_the_row_behind_a_locked_queue_head(database: str) -> None:
    with closing(LedgerHarness(f"{database}?notify=off")) as harness, psycopg.connect(database) as holder:
        seqs = [[harness.enqueue(f"{tenant}{n}", tenant=tenant).seq for n in range(2)] for tenant in "abc"]
        holder.execute("SELECT 1 FROM redrive.delivery_state WHERE seq = %s FOR UPDATE", [seqs[1][0]])
        leases = harness.reserve(3)
        assert {lease.seq for lease in leases} == {seqs[0][0], seqs[1][1], seqs[2][0]}, "one of each"
        holder.rollback()


@pytest.mark.critical
@pytest.mark.promise("postgres-ambiguous-commit")
def test_retried_claim_returns_only_the_leases_from_the_lost_response(database: str) -> None:
    no_positions = ", '{}'" * 9
    claim = (
        "SELECT seq, fence, started_at FROM redrive.reserve(1, ARRAY[%s::bigint], 1, 0, 0, 30000000, %s, %s, false"
        f"{no_positions}, NULL, NULL) WHERE seq IS NOT NULL"
    )
    with (
        closing(LedgerHarness(f"{database}?notify=off")) as harness,
        psycopg.connect(database, autocommit=True) as conn,
    ):
        seqs = [harness.enqueue(f"k{n}").seq for n in range(3)]
        conn.execute("SELECT set_config('redrive.now', %s, false)", [str(harness.now)])
        route = identity.compute_route_id("job", 1)
        ((held, _, since),) = conn.execute(claim, [route, 0, False]).fetchall()
        (lost,) = conn.execute(claim, [route, since, False]).fetchall()
        assert (held, lost[0]) == (seqs[0], seqs[1])
        assert conn.execute(claim, [route, since, True]).fetchall() == [lost], "charged once, and under the same fence"
        assert [row[0] for row in conn.execute(claim, [route, lost[2], True])] == seqs[2:], "nothing was lost: a claim"


@pytest.mark.critical
@pytest.mark.promise("postgres-ambiguous-commit", "claims-not-forgotten")
def test_claim_after_a_reconnect_does_not_return_jobs_that_the_worker_already_received(database: str) -> None:
    """One claim may begin its leases at two moments: fresh work, and then, with the lock of its limit, a retry."""
    url = f"{database}?notify=off"
    create(url, "test")
    own_sessions = "datname = current_database() AND pid <> pg_backend_pid() AND backend_type = 'client backend'"
    terminate_sql = f"SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE {own_sessions}"

    async def main(ledger: PostgresLedger, conn: psycopg.Connection[Any]) -> None:
        worker = await ledger.register_worker("w", [JOB, ("other", 1)])

        async def enqueue(key: str, **fields: Any) -> int:
            item = work(key, policy=full_policy(base="1us", cap="1us"), **fields)
            return (await ledger.submit_async(EnqueueRequest("library", "tests", [item]), {}))[0].seq

        async def claim() -> list[Lease]:
            return (await ledger.claim(worker, [JOB, ("other", 1)], LaneDemand(2), LEASE)).leases

        retried = await enqueue("a")
        (first_lease,) = await claim()
        failure = AttemptCompletion(
            first_lease.seq,
            first_lease.fence,
            first_lease.generation,
            first_lease.attempt,
            first_lease.started_at,
            first_lease.deferrals,
            RETRYABLE,
            0.0,
            1,
        )
        assert await ledger.close_attempts(worker, [failure]) == [CompletionStatus.APPLIED]
        limit = "INSERT INTO redrive.gate (kind, name, concurrency) VALUES (%s, 'job', 10)"
        conn.execute(limit, [int(GateKind.HANDLER)])
        fresh = await enqueue("b", handler="other", priority=3)
        leases = await claim()
        assert [lease.seq for lease in leases] == [retried, fresh]
        assert leases[0].started_at > leases[1].started_at, "the last is not the newest"
        next_seq = await enqueue("c", handler="other")
        await until_async(lambda: conn.execute(terminate_sql).fetchall() == [(0,)])
        assert [lease.seq for lease in await claim()] == [next_seq]

    with closing(PostgresLedger(url, "test")) as ledger, psycopg.connect(database, autocommit=True) as conn:
        asyncio.run(main(ledger, conn))


@pytest.mark.critical
@pytest.mark.promise("postgres-dedupe-race")
def test_batch_locks_its_keys_in_sorted_order(database: str) -> None:
    """Else two batches with the same keys would each wait for the other. One that waits for its first key has none."""
    with closing(LedgerHarness(f"{database}?notify=off")) as harness:
        harness.enqueue("warm")  # its policy is on the ledger: nobody waits for that
        first, last = sorted((harness.item(f"k{n}") for n in range(2)), key=lambda item: item.delivery_id)
        held, started = threading.Event(), threading.Event()
        may_commit = threading.Event()

        def hold() -> None:
            def operation(tx: Tx, now: int) -> None:
                accept.accept_each(tx, "test", [first], "library", "tests")
                held.set()
                assert may_commit.wait(NEVER_S)

            harness.ledger.transact_sync(operation, "enqueue")

        def batch() -> list[bool]:
            def operation(tx: Tx, now: int) -> Any:
                started.set()
                return accept.accept_each(tx, "test", [last, first], "library", "tests")

            return [job.decided == AcceptResult.CREATED for job in harness.ledger.transact_sync(operation, "enqueue")]

        with ThreadPoolExecutor(2) as threads, psycopg.connect(database, autocommit=True) as conn:
            holder = threads.submit(hold)
            try:
                assert held.wait(DEADLINE_S)
                waiting = threads.submit(batch)
                assert started.wait(DEADLINE_S)
                blocked_query = (
                    "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
                )
                until(lambda: conn.execute(blocked_query).fetchall())
                conn.execute("SET lock_timeout = '200ms'")
                with conn.transaction(force_rollback=True):
                    (row,) = conn.execute(
                        "INSERT INTO redrive.identity (seq, first_seen, delivery_id, payload_hash)"
                        " VALUES (99, 0, %s, '') ON CONFLICT DO NOTHING RETURNING seq",
                        [last.delivery_id],
                    ).fetchall()
                assert row == (99,)
            finally:
                may_commit.set()
            holder.result(DEADLINE_S)
            assert waiting.result(DEADLINE_S) == [True, False]


def session_settings(tx: PsycopgTx) -> dict[str, str]:
    names = ("statement_timeout", "lock_timeout", "idle_in_transaction_session_timeout", "synchronous_commit", "jit")
    return {name: tx.conn.execute(f"SHOW {name}").fetchall()[0][0] for name in names}


@pytest.mark.critical
@pytest.mark.promise("postgres-limits")
@pytest.mark.parametrize("pooled", ["off", "on"])
def test_sessions_set_timeouts_and_synchronous_commit(database: str, pooled: str) -> None:
    """Whatever the database's defaults are; behind a pooler each transaction brings its settings along."""
    limits = {
        "statement_timeout": "1min",
        "lock_timeout": "10s",
        "idle_in_transaction_session_timeout": "1min",
        "synchronous_commit": "on",
        "jit": "off",
    }
    with psycopg.connect(database, autocommit=True) as conn:
        name = conn.info.dbname
        for setting in ("synchronous_commit = off", "statement_timeout = 0", "lock_timeout = 0"):
            conn.execute(f"ALTER DATABASE {name} SET {setting}")
    with closing(LedgerHarness(f"{database}?notify=off")):
        pass
    with closing(PostgresLedger(f"{database}?notify=off&pooled={pooled}", "test")) as ledger:
        assert ledger.transact_sync(lambda tx, now: session_settings(tx)) == limits
    with psycopg.connect(database) as conn:
        rows = conn.execute(
            "SELECT proname, proconfig FROM pg_proc"
            " WHERE pronamespace = 'redrive'::regnamespace AND proname = ANY (%s)",
            [list(FUNCTIONS)],
        ).fetchall()
    settings = {name: dict(entry.split("=") for entry in config) for name, config in rows}
    assert settings.keys() == set(FUNCTIONS)
    for name in FUNCTIONS[2:]:
        lock_timeout = "100ms" if name == "close_attempts" else "5s"
        assert settings[name]["lock_timeout"] == lock_timeout, (
            f"{name}: a claim or a close stands behind nobody for long"
        )
    assert all(function_settings["enable_seqscan"] == "off" for function_settings in settings.values())


class BlockingWriter:
    """A writer that writes nothing, and takes its time over the first group."""

    def __init__(self) -> None:
        self.groups: list[tuple[list[bytes], bool]] = []
        self.entered, self.go_on = threading.Event(), threading.Event()

    def write(self, group: list[PendingWrite], notify: bool) -> list[PendingWrite]:
        self.groups.append(([key for waiting in group for key in accept.keys_of(waiting.request)], notify))
        self.entered.set()
        assert self.go_on.wait(NEVER_S)
        return []

    def write_aside(self, waiting: PendingWrite, notify: bool, brief: bool) -> bool:
        raise AssertionError("nobody waits for anybody")


class ContendedWriter(BlockingWriter):
    """A writer that has to wait for others' transactions with every order but the first."""

    def __init__(self) -> None:
        super().__init__()
        self.go_on.set()
        self.aside: list[list[bytes]] = []

    def write(self, group: list[PendingWrite], notify: bool) -> list[PendingWrite]:
        super().write(group, notify)
        return group if len(self.groups) > 1 else []

    def write_aside(self, waiting: PendingWrite, notify: bool, brief: bool) -> bool:
        self.aside.append(list(accept.keys_of(waiting.request)))
        return True


def accept_request(*keys: str) -> EnqueueRequest:
    items = [work(key) for key in keys]
    return EnqueueRequest("library", "tests", items)


@pytest.mark.critical
@pytest.mark.promise("postgres-coalesced")
def test_enqueue_requests_are_coalesced_unless_they_share_a_key() -> None:
    writer = BlockingWriter()
    coalescer = Coalescer(writer, None)
    with ThreadPoolExecutor(6) as threads:
        futures = [threads.submit(coalescer.submit, accept_request("first"), {})]
        assert writer.entered.wait(DEADLINE_S)
        for keys in (["a"], ["b", "c"], ["b"], ["d"]):
            futures.append(threads.submit(coalescer.submit, accept_request(*keys), {}))
            until(lambda: coalescer._queue.qsize() >= len(futures) - 1)
        writer.go_on.set()
        for future in futures:
            future.result(DEADLINE_S)
    coalescer.close()
    key_by_id = {identity.delivery_id("job", "acme", key): key for key in ("first", "a", "b", "c", "d")}
    assert [[key_by_id[key] for key in keys] for keys, _ in writer.groups] == [["first"], ["a", "b", "c"], ["b", "d"]]


@pytest.mark.promise("no-thread-fails-alone")
def test_enqueue_fails_without_blocking_others_when_no_thread_can_start() -> None:
    """Neither the thread that writes, nor one to wait in for somebody's transaction."""
    writer = ContendedWriter()
    coalescer = Coalescer(writer, None)

    def take(key: str) -> None:
        asyncio.run(asyncio.wait_for(coalescer.submit_async(accept_request(key), {}), DEADLINE_S))

    with no_new_threads(), pytest.raises(RuntimeError, match="can't start new thread"):
        take("a")
    take("b")
    with no_new_threads(), pytest.raises(LedgerBusy, match="can't start new thread"):
        take("c")
    take("d")
    coalescer.close()
    assert writer.aside == [list(accept.keys_of(accept_request("d")))], "what was refused is not written later"


@pytest.mark.promise("no-thread-fails-alone")
def test_claim_and_listen_recover_after_a_thread_start_failure(database: str) -> None:
    create(database, "test")
    with closing(PostgresLedger(database, "test")) as ledger:
        worker = asyncio.run(ledger.register_worker("w", [JOB]))

        def claim() -> list[Lease]:
            return asyncio.run(ledger.claim(worker, [JOB], LaneDemand(1), LEASE)).leases

        with no_new_threads():
            with pytest.raises(LedgerBusy, match="can't start new thread"):
                claim()
            with pytest.raises(RuntimeError, match="can't start new thread"):
                ledger.subscribe(lambda: None)
        assert claim() == []
        notified = threading.Event()
        ledger.subscribe(notified.set)
        assert notified.wait(DEADLINE_S)


@pytest.mark.promise("postgres-notify-hint")
def test_notify_suppressed_by_enqueue_throttling_is_sent_after_a_delay() -> None:
    writer, woken = BlockingWriter(), threading.Event()
    writer.go_on.set()
    coalescer = Coalescer(writer, woken.set, clock=lambda: 0.0)
    coalescer.submit(accept_request("a"), {})
    assert not woken.is_set(), "the first one carries its own"
    coalescer.submit(accept_request("b"), {})
    assert woken.wait(DEADLINE_S)
    coalescer.close()
    assert [notify for _, notify in writer.groups] == [True, False]


@pytest.mark.promise("postgres-clock")
def test_ledger_time_uses_the_server_clock_and_advances_within_a_transaction(database: str) -> None:
    with closing(LedgerHarness(f"{database}?notify=off")):
        pass
    url = PostgresUrl.parse(database)
    with closing(connect(url)) as conn, conn.transaction():
        ((first, before),) = conn.execute(
            "SELECT redrive.clock_us(), (extract(epoch FROM now()) * 1000000)::bigint"
        ).fetchall()
        conn.execute("SELECT pg_sleep(0.002)")
        ((second, after),) = conn.execute(
            "SELECT redrive.clock_us(), (extract(epoch FROM clock_timestamp()) * 1000000)::bigint"
        ).fetchall()
    assert before < first <= second - 2000
    assert second <= after + 1


@pytest.mark.promise("postgres-plans")
def test_state_table_has_partial_indexes_and_tuned_storage_options(database: str) -> None:
    with closing(LedgerHarness(f"{database}?notify=off")), psycopg.connect(database) as conn:
        partial = conn.execute(
            "SELECT c.relname, pg_get_expr(i.indpred, i.indrelid)"
            " FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid"
            " WHERE i.indrelid = 'redrive.delivery_state'::regclass AND NOT i.indisprimary"
        ).fetchall()
        ((options,),) = conn.execute("SELECT reloptions FROM pg_class WHERE oid = 'redrive.delivery_state'::regclass")
    assert partial
    for name, predicate in partial:
        assert any(word in str(predicate) for word in ("disposition", "hold")), f"{name} holds finished work too"
    storage_options = dict(option.split("=") for option in options)
    assert int(storage_options["fillfactor"]) < 100
    assert float(storage_options["autovacuum_vacuum_scale_factor"]) < 0.2, (
        "the server's own default waits for a fifth to be dead"
    )


@pytest.mark.promise("postgres-notify-hint")
def test_listener_reconnects_after_losing_its_connection(database: str) -> None:
    notifications: queue.SimpleQueue[None] = queue.SimpleQueue()
    with psycopg.connect(database, autocommit=True) as conn:
        listener = Listener(PostgresUrl.parse(database), lambda: notifications.put(None), ())
        listener.start()
        try:
            notifications.get(timeout=DEADLINE_S)  # it listens
            conn.execute(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database()"
                " AND pid <> pg_backend_pid() AND backend_type = 'client backend'"
            )
            notifications.get(timeout=DEADLINE_S)  # it listens again, and looks for what it missed
            conn.execute("NOTIFY redrive")
            notifications.get(timeout=DEADLINE_S)
        finally:
            listener.stop()
