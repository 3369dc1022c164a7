"""A fleet on one ledger, on both kinds: the register, what is due, decoders, newer schemas, many idle workers."""

import asyncio
import threading
import time
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import psycopg
import pytest
from tests.support.engine_support import (
    assert_verified,
    attempt_outcomes,
    idle_worker,
    inject_faulty_ledger,
    running_worker,
    show_delivery,
)
from tests.support.fleet_support import (
    HOUR_BACKOFF,
    POLICY,
    burst,
    claim_count,
    execute,
    insert_unknown_migration,
    make_fleet_app,
    register_handler,
    register_worker,
)
from tests.support.waiting import DEADLINE_S, NEVER_S, until_async
from tests.support.worker_time import LeaseClock

from redrive import Context, Redrive, __version__
from redrive.app import JobSpec
from redrive.domain.envelope import decode_json
from redrive.domain.ports import LIVE_US
from redrive.errors import LedgerBusy, LedgerVersion
from redrive.ledger.postgres import polling
from redrive.ledger.postgres.ledger import PostgresLedger
from redrive.ledger.postgres.statements import get_statement
from redrive.ledger.records import Count
from redrive.ledger.sqlite.connect import connect
from redrive.ledger.sqlite.statements import order_params, sql
from redrive.ledger.stats import fleet
from redrive.worker.heartbeat import Heartbeat
from redrive.worker.settings import WorkerSettings

# --- the register ---------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.promise("worker-registry")
@pytest.mark.full_except("postgres")
def test_worker_list_shows_each_workers_handlers_and_leases(url: str) -> None:
    with make_fleet_app(url) as app:
        register_handler(app)
        app.enqueue_many([JobSpec("job", n, n) for n in range(3)])
        old = register_worker(app, ("job", 1), name="wrk_0")
        new = register_worker(app, ("job", 1), ("job", 2), ("webhook", 1), name="wrk_1")
        assert claim_count(app, old, [("job", 1)], 2) == 2
        first, second = app.operations.workers()
        assert (first.name, first.routes, first.leases) == ("wrk_1", (("job", 1), ("job", 2), ("webhook", 1)), 0)
        assert (second.name, second.version, second.leases, second.stale) == ("wrk_0", __version__, 2, False)
        assert second.started_at == second.seen_at
        execute(url, f"UPDATE {{s}}worker SET seen_at = seen_at - 16000000 WHERE worker = {old}")
        app.ledger.extend_sync(old, [], 1_000_000)
        assert app.operations.workers()[1].seen_at >= second.seen_at, "a heartbeat is seen"
        execute(url, f"UPDATE {{s}}worker SET seen_at = seen_at - {LIVE_US + 1_000_000} WHERE worker = {old}")
        assert [worker.stale for worker in app.operations.workers()] == [False, True]
        execute(url, f"UPDATE {{s}}worker SET seen_at = seen_at - {fleet.LOST_WORKER_LISTED_US} WHERE worker = {old}")
        assert [worker.name for worker in app.operations.workers()] == ["wrk_1"], "forgotten after a day"
        asyncio.run(app.ledger.retire_worker(new))
        assert app.operations.workers() == ()


# --- due ------------------------------------------------------------------------------------------------


@pytest.mark.promise("status-due")
def test_due_counts_are_reported_without_a_worker(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    with make_fleet_app(url) as app:
        register_handler(app)
        empty = app.operations.due()
        assert (empty.due, empty.oldest_due_us, empty.next_due_at, empty.next_due_us) == (Count(0), None, None, None)
        app.enqueue("job", 1, key=1, priority=0)
        app.enqueue_many([JobSpec("job", n, n) for n in range(2, 5)])
        app.enqueue("job", key="later", delay=3600)
        app.enqueue("job", key="sooner", delay=600, priority=3)
        app.enqueue("other", key="unknown here", policy=POLICY, allow_unknown=True)
        held = app.enqueue("job", key="held").delivery_id
        seq = execute(url, "SELECT max(seq) FROM {s}delivery")[0][0]
        assert show_delivery(app, held).disposition == "waiting"
        execute(url, f"UPDATE {{s}}delivery_state SET hold = 1 WHERE seq = {seq}")
        now = app.operations.due()
        assert (now.due, now.leased, now.expired_leases) == (Count(5), 0, 0)
        assert now.oldest_due_us is not None
        assert 0 <= now.oldest_due_us < DEADLINE_S * 1e6
        assert now.next_due_us is not None
        assert (600 - DEADLINE_S) * 1e6 < now.next_due_us <= 600 * 1e6
        assert now.next_due_at == now.now_at + now.next_due_us
        worker = register_worker(app, ("job", 1))
        assert claim_count(app, worker, [("job", 1)], 1) == 1
        assert claim_count(app, worker, [("job", 1)], 1, lease_s=0.0) == 1
        now = app.operations.due()
        assert (now.due, now.leased, now.expired_leases) == (Count(3), 2, 1)
        monkeypatch.setattr(fleet, "DUE_CAP", 2)
        assert app.operations.due().due == Count(2, more=True)


WAITING = 20_000


def fill_backlog(url: str, app: Redrive) -> None:
    """Work of three routes that waits for later, and a few due ones; the statistics are those of an empty ledger."""
    for version in (1, 2, 3):
        register_handler(app, name=f"job{version}")
        app.enqueue_many([JobSpec(f"job{version}", n, n) for n in range(5)])
    columns = "route, flow, lane, priority, disposition, generation, attempt, max_attempts, deadline_at, fence"
    numbers = "(WITH RECURSIVE n (x) AS (VALUES (1) UNION ALL SELECT x + 1 FROM n WHERE x < {}) SELECT x FROM n)"
    execute(
        url,
        f"INSERT INTO {{s}}delivery_state (seq, available_at, {columns}) "
        f"SELECT 1000000 + n.x, 4000000000000000 + n.x, {columns.replace('deadline_at', '9000000000000000')} "
        f"FROM {numbers.format(WAITING)} AS n "
        "CROSS JOIN (SELECT * FROM {s}delivery_state ORDER BY seq LIMIT 1) AS one",
    )


@pytest.mark.slow
@pytest.mark.promise("status-due")
def test_cost_of_counting_due_deliveries_does_not_grow_with_the_backlog(url: str) -> None:
    """By the work the database does, not by a clock: it must not grow with what waits."""
    with make_fleet_app(url) as app:
        fill_backlog(url, app)
        due = app.operations.due()
        assert due.due == Count(15)
        assert due.next_due_at == 4_000_000_000_000_001
        if url.startswith("sqlite:"):
            conn = connect(Path(url.removeprefix("sqlite:///")))
            steps = [0]

            def count() -> int:
                steps[0] += 1
                return 0

            conn.set_progress_handler(count, 100)
            conn.execute(sql("due"), order_params(sql("due"), (due.now_at, 100_001, 1000))).fetchall()
            conn.close()
            assert steps[0] * 100 < 20_000, "instructions of SQLite's machine"
            return
        with psycopg.connect(url, autocommit=True) as session:
            app.ledger.read_sync(lambda tx: None)
            for name in ("enable_seqscan", "enable_bitmapscan"):
                session.execute(f"SET {name} = off")
            text = "EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) " + get_statement("due", "redrive").dollar
            cursor = psycopg.RawCursor(session)
            ((plan,),) = cursor.execute(text, (due.now_at, 100_001, 1000)).fetchall()
            assert rows_read(plan[0]["Plan"]) < 500, "rows"


def rows_read(plan: dict[str, Any]) -> float:
    """Rows that a plan's scans of deliveries returned or threw away."""
    rows = 0.0
    if plan.get("Relation Name") == "delivery_state":
        rows = (plan["Actual Rows"] + plan.get("Rows Removed by Filter", 0)) * plan["Actual Loops"]
    return rows + sum(rows_read(part) for part in plan.get("Plans", ()))


# --- envelopes ------------------------------------------------------------------------------------------


def envelope_counts(app: Redrive) -> dict[tuple[str, int, str | None], tuple[int, int, int, int]]:
    """(waiting, leased, held, workers) of each (handler, envelope version, policy version)."""
    return {
        (envelope.handler, envelope.envelope_version, envelope.policy_version): (
            envelope.waiting.count,
            envelope.leased.count,
            envelope.held.count,
            envelope.workers,
        )
        for envelope in app.operations.envelopes().items
    }


@pytest.mark.slow
@pytest.mark.promise("envelope-list")
@pytest.mark.full_except("sqlite")
def test_payload_version_list_shows_when_an_old_decoder_can_be_removed(url: str) -> None:
    short_policy, long_policy = str(POLICY.version), str(HOUR_BACKOFF.version)
    with make_fleet_app(url) as app, make_fleet_app(url, init=False) as newer:
        register_handler(app)
        register_handler(newer, decoders={1: decode_json, 2: decode_json}, envelope_version=2)
        assert envelope_counts(app) == {}
        app.enqueue_many([JobSpec("job", n, n) for n in range(3)])
        app.enqueue("job", key="other policy", policy=HOUR_BACKOFF)
        newer.enqueue("job", key="new")
        assert envelope_counts(app) == {
            ("job", 1, short_policy): (3, 0, 0, 0),
            ("job", 1, long_policy): (1, 0, 0, 0),
            ("job", 2, short_policy): (1, 0, 0, 0),
        }
        first = app.operations.envelopes()
        assert first.complete
        oldest = min(item.oldest_at or 0 for item in first.items)
        assert oldest == execute(url, "SELECT min(first_queued_at) FROM {s}delivery")[0][0]
        old = register_worker(app, ("job", 1))
        execute(url, "UPDATE {s}worker SET version = '0.9.0'")
        register_worker(app, ("job", 1), ("job", 2))
        assert claim_count(app, old, [("job", 1)], 1) == 1
        held = "SELECT min(seq) FROM {s}delivery_state WHERE disposition = 0"
        execute(url, f"UPDATE {{s}}delivery_state SET hold = 1 WHERE seq = ({held})")
        envelopes = app.operations.envelopes().items
        assert [item.worker_versions for item in envelopes] == [("0.9.0", __version__)] * 2 + [(__version__,)]
        counts = envelope_counts(app)
        assert counts["job", 2, short_policy] == (1, 0, 0, 1)
        assert [
            sum(column) for column in zip(counts["job", 1, short_policy], counts["job", 1, long_policy], strict=True)
        ] == [
            2,
            1,
            1,
            4,
        ]
        execute(url, "UPDATE {s}delivery_state SET hold = 0 WHERE hold <> 0")
        execute(url, "UPDATE {s}worker SET seen_at = 1, stopped_at = 1")
        execute(url, "UPDATE {s}delivery_state SET leased_until = 1 WHERE disposition = 1")
        burst(newer, linger=0.1)
        assert envelope_counts(app) == {}, "nothing is live, and nobody works"
        register_worker(app, ("job", 1), ("job", 2))
        assert envelope_counts(app) == {("job", 1, None): (0, 0, 0, 1), ("job", 2, None): (0, 0, 0, 1)}
        assert_verified(app)


@pytest.mark.promise("envelope-list")
def test_payload_version_list_includes_every_handler_when_backlog_counts_are_capped(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fleet, "ENVELOPE_CAP", 3)
    with make_fleet_app(url) as app:
        for name in ("a", "b", "c"):
            register_handler(app, name=name)
            app.enqueue_many([JobSpec(name, n, n) for n in range(6)])
        app.enqueue("d", key=1, policy=POLICY, allow_unknown=True)
        execute(
            url, "UPDATE {s}delivery_state SET hold = 1 WHERE seq IN (SELECT seq FROM {s}delivery WHERE handler > 'b')"
        )
        view = app.operations.envelopes()
        assert [item.handler for item in view.items] == ["a", "b", "c", "d"]
        assert [item.waiting for item in view.items] == [Count(3, True), Count(3, True), Count(0), Count(0)]
        assert sum(item.held.count for item in view.items) >= 3
        assert [item.held.more for item in view.items[2:]] == [True, True]
        assert all(item.held.count >= 1 for item in view.items[2:]), "every flow that is held is looked at"
        assert view.complete
        assert claim_count(app, register_worker(app, ("a", 1)), [("a", 1)], 5) == 5
        assert not app.operations.envelopes().complete, "there may be leases of versions that were not looked at"


# --- versions -------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.promise("deploy-unknown-left")
@pytest.mark.full_except("sqlite")
def test_unknown_handlers_and_versions_are_left_for_other_workers(url: str) -> None:
    payloads: dict[str, list[Any]] = {"old": [], "new": []}
    with make_fleet_app(url) as old, make_fleet_app(url, init=False) as new:
        register_handler(old, payloads["old"])
        register_handler(new, payloads["new"], decoders={2: decode_json}, envelope_version=2)
        register_handler(new, payloads["new"], name="added")
        for n in range(20):
            old.enqueue("job", ["job 1", n], key=("one", n))
            new.enqueue("job", ["job 2", n], key=("two", n))
            new.enqueue("added", ["added", n], key=("three", n))
        unhandled_id = new.enqueue("gone", key=1, policy=POLICY, allow_unknown=True).delivery_id

        async def main() -> None:
            async with running_worker(old), running_worker(new):
                await until_async(lambda: len(payloads["old"]) == 20 and len(payloads["new"]) == 40)

        asyncio.run(main())
        assert {label for label, _ in payloads["old"]} == {"job 1"}
        assert {label for label, _ in payloads["new"]} == {"job 2", "added"}
        untouched = show_delivery(old, unhandled_id)
        assert (untouched.disposition, untouched.attempt, untouched.deferrals) == ("waiting", 0, 0)
        assert_verified(old)


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.real_migrations
@pytest.mark.promise("deploy-old-worker-leaves")
def test_running_worker_shuts_down_gracefully_after_a_breaking_migration(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It drains, what runs is recorded, nothing more is claimed, and the error says what to do."""
    settings = WorkerSettings(slots=1, lease_s=0.6, reap_s=600, poll_s=0.1, drain_s=NEVER_S)
    with make_fleet_app(url, worker=settings, clock=LeaseClock(monkeypatch)) as app:
        started, release = asyncio.Event(), asyncio.Event()

        @app.handler("job", policy=POLICY)
        async def handle(context: Context, payload: Any) -> None:
            started.set()
            await release.wait()

        first = app.enqueue("job", key=1).delivery_id
        second = app.enqueue("job", key=2, delay=0.001).delivery_id

        async def main() -> None:
            task = asyncio.create_task(app.work())
            async with asyncio.timeout(DEADLINE_S):
                await started.wait()
            insert_unknown_migration(url, 900, breaking=False)
            seen_at = app.operations.workers()[0].seen_at
            await until_async(lambda: app.operations.workers()[0].seen_at > seen_at + 500_000)
            assert not task.done(), "a step that breaks nothing does not matter"
            insert_unknown_migration(url, 901, breaking=True)
            seen_at = app.operations.workers()[0].seen_at
            await until_async(lambda: app.operations.workers()[0].seen_at > seen_at + 500_000)
            release.set()  # it has the whole drain for this
            async with asyncio.timeout(DEADLINE_S):
                await task

        with pytest.raises(LedgerVersion, match="901 is not compatible") as caught:
            asyncio.run(main())
        assert "upgrade redrive on this host" in str(caught.value.hint)
        assert attempt_outcomes(app, first) == [("delivered", "ok")]
        assert show_delivery(app, second).attempt == 0, "nothing more was claimed"
        assert app.operations.workers() == ()
        with make_fleet_app(url, init=False) as reopened, pytest.raises(LedgerVersion, match="901 is not compatible"):
            reopened.ledger  # noqa: B018 - it does not even open


@pytest.mark.promise("deploy-old-worker-leaves")
def test_heartbeat_checks_the_schema_and_keeps_extending_leases() -> None:
    outcomes = iter([LedgerBusy("busy"), None, OSError(), LedgerVersion("broken"), LedgerVersion("asked once more")])
    errors: list[LedgerVersion] = []
    beats: list[int] = []
    enough = threading.Event()

    def extend(leases: list[tuple[int, int]]) -> set[int]:
        beats.append(len(errors))
        if beats.count(1) == 3:
            enough.set()
        return set()

    def check() -> None:
        outcome = next(outcomes)
        if outcome is not None:
            raise outcome

    heartbeat = Heartbeat(extend, list, 0.03, check, errors.append)
    heartbeat.start()
    try:
        assert enough.wait(DEADLINE_S)
    finally:
        heartbeat.stop()
    assert [str(error) for error in errors] == ["broken"]
    assert beats[:5] == [0, 0, 0, 0, 1]


# --- many idle workers ----------------------------------------------------------------------------------


@pytest.fixture
def poll_clock(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    """Stop the clock that times PostgreSQL polls. Its ``now`` is in seconds."""
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(polling, "time", clock)
    return clock


@pytest.mark.slow
@pytest.mark.promise("postgres-notify-hint")
def test_without_notify_a_worker_finds_new_jobs_within_one_poll_interval(
    database: str, poll_clock: SimpleNamespace
) -> None:
    payloads: list[Any] = []
    with (
        make_fleet_app(f"{database}?notify=off", worker=WorkerSettings(poll_s=600, reap_s=600)) as app,
        make_fleet_app(f"{database}?notify=off", init=False) as producer,
    ):
        register_handler(app, payloads)

        async def main() -> None:
            async with idle_worker(app):
                producer.enqueue("job", key=1, policy=POLICY, allow_unknown=True)
                poll_clock.now += 0.25
                await until_async(lambda: payloads)

        asyncio.run(main())


@pytest.mark.slow
@pytest.mark.promise("postgres-notify-hint")
def test_idle_workers_stagger_their_polls(database: str, poll_clock: SimpleNamespace) -> None:
    def polls_ms(ledger: PostgresLedger) -> list[int]:
        stamps = []
        for millisecond in range(501):
            poll_clock.now = millisecond / 1000
            stamps.append(ledger.stamp())
        return [millisecond for millisecond in range(1, 501) if stamps[millisecond] != stamps[millisecond - 1]]

    make_fleet_app(database).close()
    first_polls_ms = []
    for _ in range(6):
        with closing(PostgresLedger(database, "development")) as ledger:
            first, second = polls_ms(ledger)
        assert second - first == 250
        first_polls_ms.append(first)
    assert max(first_polls_ms) - min(first_polls_ms) > 10


@pytest.mark.promise("worker-short-lives")
@pytest.mark.full_except("sqlite")
def test_short_lived_workers_still_recover_expired_leases(url: str) -> None:
    """Each ends long before every live worker has had time for a heartbeat, and the next one starts a minute later."""
    ahead_us = 0
    quick = WorkerSettings(reap_s=0.02, poll_s=0.05, solo_children=0)
    with make_fleet_app(url, worker=quick, clock=lambda: time.time_ns() // 1000 + ahead_us) as app:
        register_handler(app)
        delivery_id = app.enqueue("job", 1, key=1).delivery_id
        assert claim_count(app, register_worker(app, ("job", 1)), [("job", 1)], 1, lease_s=0.0) == 1
        ledger = inject_faulty_ledger(app)

        async def run_briefly() -> None:
            checks_before = ledger.calls.count("overdue")
            async with running_worker(app):
                await until_async(lambda: ledger.calls.count("overdue") > checks_before + 3)

        asyncio.run(run_briefly())
        assert attempt_outcomes(app, delivery_id) == [], "the ledger may have come back only then"
        ahead_us = 60_000_000
        asyncio.run(run_briefly())
        assert attempt_outcomes(app, delivery_id)[0] == ("unknown", "worker_lost")
