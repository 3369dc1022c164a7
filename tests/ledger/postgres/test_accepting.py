"""Many producers at once on PostgreSQL: races for one key, open transactions, coalescing, lost answers."""

import asyncio
import json
import random
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import takewhile
from typing import Any

import psycopg
import pytest
from tests.support.engine_support import HOOK_POLICY, assert_verified, drain
from tests.support.postgres_callers import application, count, ledger, query
from tests.support.services.postgres import PostgresServer
from tests.support.services.proxy import Proxy
from tests.support.waiting import DEADLINE_S

from redrive import UNIQUE, Conflict, InvalidInput, Redrive
from redrive.app import JobSpec
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.publish import Event
from redrive.webhooks.settings import DestinationSettings
from redrive.worker.settings import WorkerSettings

pytestmark = pytest.mark.slow


@pytest.fixture
def url(postgres: PostgresServer) -> Iterator[str]:
    with ledger(postgres) as ledger_url:
        yield ledger_url


def add_destination(app: Redrive, name: str = "a") -> None:
    app.address_policy = AddressPolicy.build(["127.0.0.0/8"], [9], True)
    app.destinations.add(name, DestinationSettings("http://127.0.0.1:9/", allow_http=True, policy=HOOK_POLICY))


def accept(app: Redrive, method: str, key: Any, conn: Any = None) -> Any:
    if method == "enqueue":
        return app.enqueue("job", 1, key=key, connection=conn)
    return app.publish("a.b", 1, event_id=key, connection=conn)


def test_first_enqueue_of_a_connection_compiles_only_the_short_path(url: str) -> None:
    with application(url) as app, psycopg.connect(url, options="-c track_functions=pl") as conn:
        assert app.enqueue("job", 1, key=UNIQUE, pool="mail", connection=conn).created
        ((compiled_characters,),) = conn.execute(
            "SELECT sum(length(prosrc)) FROM pg_stat_xact_user_functions JOIN pg_proc ON oid = funcid"
        )
    assert compiled_characters < 8_000  # the general path alone has about 7,700


# --- races ----------------------------------------------------------------------------------------------


@pytest.mark.critical
@pytest.mark.promise("postgres-dedupe-race")
@pytest.mark.parametrize("method", ["enqueue", "publish"])
@pytest.mark.full_except("enqueue")
def test_fifty_producers_of_one_key_make_one_delivery_if_any_of_them_commits(url: str, method: str) -> None:
    rng = random.Random(7)
    rounds = [[rng.random() < 0.5 for _ in range(50)], [rng.random() < 0.1 for _ in range(50)], [False] * 50]
    pauses = [rng.choice((0, 0, 0.002)) for _ in range(50)]
    with application(url) as app, ThreadPoolExecutor(50) as threads:
        add_destination(app)
        connections = [psycopg.connect(url) for _ in range(50)]
        try:
            for number, commits in enumerate(rounds):
                start = threading.Barrier(50, timeout=DEADLINE_S)

                def produce(n: int, number: int = number, commits: Any = commits, start: Any = start) -> bool | None:
                    conn = connections[n]
                    start.wait()
                    result = accept(app, method, ("race", number), conn)
                    time.sleep(pauses[n])
                    if commits[n]:
                        conn.commit()
                        return bool(result.created)
                    conn.rollback()
                    return None

                created = [was_created for was_created in threads.map(produce, range(50)) if was_created is not None]
                assert created.count(True) == (1 if any(commits) else 0)
                assert len(created) == sum(commits)
            # Nothing of the last round was kept: its key is free.
            assert accept(app, method, ("race", 2)).created
        finally:
            for conn in connections:
                conn.close()
        assert count(url, "redrive.delivery") == 3
        assert count(url, "redrive.identity") == 3
        assert_verified(app)


@pytest.mark.critical
@pytest.mark.promise("postgres-dedupe-race")
@pytest.mark.parametrize("method", ["enqueue", "publish"])
@pytest.mark.full_except("publish")
def test_batches_with_the_same_keys_in_different_orders_do_not_deadlock(url: str, method: str) -> None:
    def produce(seed: int) -> int:
        order = list(range(150))
        random.Random(seed).shuffle(order)
        with psycopg.connect(url) as conn:
            start.wait()
            if method == "enqueue":
                results: list[Any] = app.enqueue_many([JobSpec("job", n, n) for n in order], connection=conn)
            else:
                results = app.publish_many([Event("a.b", n, n) for n in order], connection=conn)
            conn.commit()
        return sum(result.created for result in results)

    start = threading.Barrier(8, timeout=DEADLINE_S)
    with application(url) as app, ThreadPoolExecutor(8) as threads:
        assert sum(threads.map(produce, range(8))) == 150
        assert count(url, "redrive.delivery" if method == "enqueue" else "redrive.event") == 150
        assert_verified(app)


@pytest.mark.critical
@pytest.mark.promise("postgres-dedupe-race")
def test_insert_is_retried_when_the_conflicting_row_disappears(url: str) -> None:
    """Retention may take a tombstone between the insert that it stopped and the look at it."""
    with psycopg.connect(url, autocommit=True) as conn:
        conn.execute("CREATE SCHEMA trap")
        conn.execute("CREATE SEQUENCE trap.turn")
        conn.execute(
            "CREATE FUNCTION trap.skip_first() RETURNS trigger LANGUAGE plpgsql AS"
            " 'BEGIN IF nextval(''trap.turn'') % 3 = 1 THEN RETURN NULL; END IF; RETURN NEW; END'"
        )
        for table in ("identity", "event"):
            conn.execute(
                f"CREATE TRIGGER skip BEFORE INSERT ON redrive.{table} EXECUTE FUNCTION trap.skip_first()".replace(
                    "EXECUTE", "FOR EACH ROW EXECUTE"
                )
            )
    with application(url) as app:
        jobs = app.enqueue_many([JobSpec("job", n, n) for n in range(2)])
        assert [job.created for job in jobs] == [True, True]
        assert count(url, "redrive.delivery") == 2
        assert [app.publish("a.b", n, event_id=n).created for n in range(2)] == [True, True]
        assert count(url, "redrive.event") == 2
        assert query(url, "SELECT last_value > 6 FROM trap.turn") == [(True,)]


@pytest.mark.promise("enqueue-not-hidden")
def test_reconcile_releases_a_delivery_published_while_disabled_but_committed_after_reenabling(url: str) -> None:
    with application(url) as app, psycopg.connect(url) as conn:
        add_destination(app)
        app.destinations.disable("a", reason="test")
        app.publish("a.b", 1, event_id=1, connection=conn)
        # Whoever enables it neither sees the delivery nor waits for it.
        assert app.destinations.enable("a") == 0
        conn.commit()
        assert query(url, "SELECT hold FROM redrive.delivery_state") == [(1,)]
        assert app.destinations._reconcile() == 1
        assert query(url, "SELECT hold FROM redrive.delivery_state") == [(0,)]
        assert_verified(app)


# --- open transactions ----------------------------------------------------------------------------------


@pytest.mark.promise("enqueue-not-hidden")
@pytest.mark.full
def test_open_transaction_does_not_block_other_work_of_the_same_tenant(url: str) -> None:
    slots = WorkerSettings(slots=50, reap_s=5, drain_s=5, poll_s=0.5)
    with Proxy.start(url) as proxy, application(proxy.url_of(url), worker=slots) as app, psycopg.connect(url) as holder:
        app.enqueue("job", 0, key="known")
        app.enqueue_many([JobSpec("job", n, ("open", n)) for n in range(1000)], connection=holder)
        assert not app.enqueue("job", 0, key="known", connection=holder).created
        app.enqueue_many([JobSpec("job", n, ("committed", n)) for n in range(999)])
        with psycopg.connect(url, options="-c lock_timeout=100") as other_conn:
            assert app.enqueue("job", 1, key="other", connection=other_conn).created
            assert not app.enqueue("job", 0, key="known", connection=other_conn).created
            assert not app.enqueue("job", 5, key=("committed", 5), connection=other_conn).created
            other_conn.rollback()
        drain(app)
        assert query(url, "SELECT disposition, count(*) FROM redrive.delivery_state GROUP BY 1") == [(2, 1000)]
        # As many claims as the slots ask for, and a few that find nothing: none was spent on what is not committed.
        assert proxy.executions(".reserve(") <= 3 * 1000 / slots.slots
        holder.rollback()
        assert count(url, "redrive.delivery") == 1000
        assert query(url, "SELECT sum(duplicates) FROM redrive.repeat_count") == [(None,)]
        assert_verified(app)


@pytest.mark.promise("enqueue-not-hidden")
@pytest.mark.parametrize("commit", [True, False], ids=["commit", "rollback"])
@pytest.mark.parametrize("blocked", [1, 30])
@pytest.mark.full_except("1-commit")
def test_enqueue_blocked_by_an_open_transaction_does_not_block_others(url: str, blocked: int, commit: bool) -> None:
    """Though they are all written by the same process, together."""

    async def main() -> None:
        waiting = [asyncio.create_task(app.enqueue_async("job", n, key=("open", n))) for n in range(blocked)]
        first = await asyncio.gather(*(app.enqueue_async("job", n, key=("free", n)) for n in range(200)))
        assert all(job.created for job in first)
        assert (await app.enqueue_async("job", 0, key="later")).created
        assert not (await app.enqueue_async("job", 0, key="later")).created
        assert not any(task.done() for task in waiting)
        end = holder.commit if commit else holder.rollback
        end()
        assert {job.created for job in await asyncio.gather(*waiting)} == {not commit}

    async def bounded() -> None:
        async with asyncio.timeout(DEADLINE_S):
            await main()

    with application(url) as app, psycopg.connect(url) as holder:
        app.enqueue_many([JobSpec("job", n, ("open", n)) for n in range(blocked)], connection=holder)
        asyncio.run(bounded())
        assert count(url, "redrive.delivery") == 201 + blocked
        assert_verified(app)


# --- coalescing -----------------------------------------------------------------------------------------


@pytest.mark.critical
@pytest.mark.promise("postgres-coalesced")
def test_concurrent_enqueues_are_batched_into_few_queries_and_each_gets_its_own_result(url: str) -> None:
    async def main(app: Redrive) -> list[Any]:
        return await asyncio.gather(
            *(app.enqueue_async("job", n, key=n) for n in range(1000)),
            *(app.enqueue_async("job", n, key=n) for n in range(500)),  # duplicates
            *(app.enqueue_async("job", 0, key=("bad", n), tenant="refused") for n in range(2)),
            app.enqueue_async("job", -1, key=7),
            app.enqueue_async("job", 1, key=None),
            *(app.publish_async("a.b", n, event_id=n) for n in range(500)),
            return_exceptions=True,
        )

    with psycopg.connect(url, autocommit=True) as conn:
        conn.execute("CREATE SCHEMA trap")
        conn.execute(
            "CREATE FUNCTION trap.refuse() RETURNS trigger LANGUAGE plpgsql AS"
            " 'BEGIN RAISE EXCEPTION ''no'' USING ERRCODE = ''P0001''; END'"
        )
        conn.execute(
            "CREATE TRIGGER refuse BEFORE INSERT ON redrive.delivery FOR EACH ROW WHEN (NEW.tenant = 'refused')"
            " EXECUTE FUNCTION trap.refuse()"
        )
    with Proxy.start(url) as proxy, application(proxy.url_of(url)) as app:
        add_destination(app)
        results = asyncio.run(main(app))
        assert [job.created for job in results[:1000]] == [True] * 1000
        assert [job.created for job in results[1000:1500]] == [False] * 500
        assert [job.delivery_id for job in results[1000:1500]] == [job.delivery_id for job in results[:500]]
        assert ["no" in str(error) for error in results[1500:1502]] == [True, True]
        assert isinstance(results[1502], Conflict)
        assert isinstance(results[1503], InvalidInput)
        assert [(publication.created, len(publication.deliveries)) for publication in results[1504:]] == [
            (True, 1)
        ] * 500
        assert proxy.executions(".accept(") + proxy.executions("publish_events") < 100
        assert count(url, "redrive.delivery") == 1500
        # In the order in which one task handed them in.
        order = query(
            url,
            "SELECT convert_from(payload, 'UTF8')::int FROM redrive.delivery WHERE payload IS NOT NULL ORDER BY seq",
        )
        assert [n for (n,) in order] == list(range(1000))
        assert_verified(app)


@pytest.mark.critical
@pytest.mark.promise("postgres-coalesced")
def test_batch_statement_cost_is_linear_in_batch_size(url: str) -> None:
    """No part of the statement looks at all of them for each of them, whether they are new or were there."""
    row_counts: list[int] = []

    def collect_row_counts(plan: dict[str, Any]) -> None:
        row_counts.append(plan["Actual Loops"] * (plan["Actual Rows"] + plan.get("Rows Removed by Join Filter", 0)))
        for child_plan in plan.get("Plans", ()):
            collect_row_counts(child_plan)

    def notice(diagnostic: psycopg.errors.Diagnostic) -> None:
        _, _, plan = (diagnostic.message_primary or "").partition("plan:\n")
        if plan:
            collect_row_counts(json.loads(plan)["Plan"])

    with application(url) as app, psycopg.connect(url) as conn:
        add_destination(app)
        conn.add_notice_handler(notice)
        conn.execute("LOAD 'auto_explain'")
        for setting in (
            "min_duration = 0",
            "nested_statements = on",
            "analyze = on",
            "format = json",
            "level = notice",
        ):
            conn.execute(f"SET auto_explain.log_{setting}")
        for first in (0, 100):
            events = [Event("a.b", number, number) for number in range(first, first + 200)]
            app.publish_many(events, connection=conn)
            app.enqueue_many([JobSpec("job", number, number) for number in range(first, first + 200)], connection=conn)
    assert 200 <= max(row_counts) <= 800
    assert count(url, "redrive.delivery") == 600


@pytest.mark.critical
@pytest.mark.promise("postgres-coalesced")
def test_enqueues_from_many_threads_are_batched_into_fewer_queries(url: str) -> None:
    with Proxy.start(url) as proxy, application(proxy.url_of(url)) as app, ThreadPoolExecutor(40) as threads:
        jobs = list(threads.map(lambda n: app.enqueue("job", n % 500, key=n % 500), range(1000)))
        assert sum(job.created for job in jobs) == 500
        assert len({job.delivery_id for job in jobs}) == 500
        assert proxy.executions(".accept(") < 500
        assert query(url, "SELECT sum(duplicates) FROM redrive.repeat_count") == [(500,)]


@pytest.mark.promise("postgres-notify-hint")
def test_notifications_are_coalesced_and_one_follows_the_last_enqueue(url: str) -> None:
    with application(url) as app, psycopg.connect(url, autocommit=True) as listener:
        listener.execute("LISTEN redrive")
        started_at = time.monotonic()
        for n in range(100):
            app.enqueue("job", n, key=n)
        app.close()
        elapsed_s = time.monotonic() - started_at
        query(url, "SELECT pg_notify('redrive', 'end')")
        notifications = listener.notifies(timeout=DEADLINE_S)
        with closing(notifications):
            received = list(takewhile(lambda notification: notification.payload != "end", notifications))
        assert 1 <= len(received) <= elapsed_s / 0.01 + 2

        # On a stopped clock, every enqueue but the first comes too soon to carry a notification.
        app.ledger._coalescer._clock = lambda: started_at
        for n in range(3):
            app.enqueue("job", n, key=("late", n))
            assert list(listener.notifies(timeout=DEADLINE_S, stop_after=1))


# --- lost answers ---------------------------------------------------------------------------------------


@pytest.mark.promise("postgres-enqueue-lost-answer")
@pytest.mark.parametrize("cut_method", ["cut_before", "cut_after"])
@pytest.mark.parametrize("key", ["named", UNIQUE], ids=["key", "UNIQUE"])
@pytest.mark.parametrize("method", ["enqueue", "publish"])
@pytest.mark.full_except("enqueue-key-cut_after")
def test_enqueue_or_publish_is_retried_after_a_lost_response(url: str, method: str, key: Any, cut_method: str) -> None:
    with Proxy.start(url) as proxy, application(proxy.url_of(url)) as app:
        add_destination(app)
        accept(app, method, "warm")
        fault = getattr(proxy, cut_method)(".accept(" if method == "enqueue" else "publish_events")
        result = accept(app, method, key)
        assert fault.done
        assert result.created
        if key is not UNIQUE:
            assert not accept(app, method, key).created
        assert count(url, "redrive.delivery") == 2
        assert count(url, "redrive.repeat") == (key is not UNIQUE)
        assert_verified(app)


@pytest.mark.promise("postgres-enqueue-lost-answer")
@pytest.mark.parametrize("method", ["enqueue", "publish"])
def test_retry_after_a_lost_response_does_not_report_a_duplicate_as_created(url: str, method: str) -> None:
    with Proxy.start(url) as proxy, application(url) as other_app, application(proxy.url_of(url)) as app:
        add_destination(other_app)
        accept(other_app, method, "theirs")
        with psycopg.connect(url) as conn:
            conn.execute("SET session_replication_role = replica")
            conn.execute("UPDATE redrive.identity SET first_seen = first_seen - 10000000")
            conn.execute("UPDATE redrive.event SET accepted_at = accepted_at - 10000000")
        fault = proxy.cut_after(".accept(" if method == "enqueue" else "publish_events")
        assert not accept(app, method, "theirs").created
        assert fault.done


@pytest.mark.promise("postgres-enqueue-lost-answer")
@pytest.mark.full
def test_enqueues_wait_out_a_short_server_outage(own_postgres: PostgresServer) -> None:
    # Crash recovery must end within the producers' retry timeout, so leave it no files to sync and little to replay.
    own_postgres.set("fsync", "off")
    with ledger(own_postgres) as url, application(url) as app, ThreadPoolExecutor(20) as threads:
        app.enqueue("job", 0, key="warm")
        with own_postgres.connect() as conn:
            conn.execute("CHECKPOINT")
        stopped = threading.Event()

        def produce(n: int) -> list[bool]:
            created_flags = [app.enqueue("job", n, key=(n, 0)).created]
            stopped.wait(DEADLINE_S)
            return [*created_flags, *(app.enqueue("job", n, key=(n, k)).created for k in range(1, 4))]

        producers = [threads.submit(produce, n) for n in range(20)]
        own_postgres.stop("immediate")
        stopped.set()
        time.sleep(2)
        own_postgres.start_again()
        assert [producer.result(DEADLINE_S) for producer in producers] == [[True] * 4] * 20
        assert count(url, "redrive.delivery") == 81
        assert count(url, "redrive.repeat") == 0
        assert_verified(app)
