"""Locks, sequences, pools and job options together, in batches, schedules and merges, on both ledgers."""

import asyncio
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from examples.demo.checker import check
from tests.support.reads_support import LEDGERS, LedgerHarness, ledger_location, opened

from redrive import UNIQUE, Context, JobSpec, Policy, Redrive, Retry
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.job_options import JobOptions, options_of
from redrive.domain.limits import Gate, GateKind
from redrive.domain.ordering import Ordering
from redrive.domain.pools import route_name
from redrive.domain.units import DAY, HOUR, SECOND
from redrive.errors import NotFound, TooMuchWaiting
from redrive.ledger.lifecycle import turns
from redrive.ledger.lifecycle.enrolment import load_ordering
from redrive.ledger.queries.timeline import resolve_seq
from redrive.ledger.tables.pools import stored_options
from redrive.ledger.tables.retention import RetentionRules
from redrive.ledger.transfer.copy import copy_ledger

OPTIONS: dict[str, Any] = {
    "lock": "account",
    "sequence": "order",
    "on_dead": "block",
    "pool": "reports",
    "timeout": "1m",
    "retry_on": [OSError],
    "metadata": {"user": 7},
}
STORED = (Ordering("account", "order", True), JobOptions("reports", 60 * SECOND, ("OSError",), '{"user":7}'))
TABLES = (
    *("order_member", "order_queue", "order_turn", "order_wakeup", "job_options"),
    *("batch", "batch_member", "batch_callback", "batch_watch", "tenant_schedule", "tenant_occurrence"),
)


class Shop:
    """An application with a manual clock, whose handlers record their payloads."""

    def __init__(self, harness: LedgerHarness, url: str | None = None) -> None:
        self.harness = harness
        self.app = Redrive(url or harness.url, environment="test", clock=harness.clock)
        self.ran: list[Any] = []
        self.app.handler("job", policy=Policy(max_age="1h"))(self._record)
        self.app.handler("export", pool="reports", priority=1)(self._record)

    async def _record(self, ctx: Context, payload: Any) -> None:
        self.ran.append(payload)
        if payload == "flaky" and ctx.attempt == 1:
            raise Retry(after="30m")

    def work(self, after_us: int = 0, pool: str | None = None) -> None:
        self.harness.pass_time(after_us)
        asyncio.run(self.app.work(burst=True, pool=pool))
        self.harness.pass_time(SECOND)  # on a stopped clock, PostgreSQL dates successive claims a microsecond apart

    def stored(self, delivery_id: str) -> tuple[Ordering | None, JobOptions]:
        def query(tx: Any) -> tuple[Ordering | None, JobOptions]:
            seq = resolve_seq(tx, delivery_id)
            ordering = load_ordering(tx, seq)
            return ordering and ordering._replace(position=None), options_of(stored_options(tx, seq))

        return self.app.ledger.read_sync(query)

    def count_rows(self) -> dict[str, int]:
        return {table: self.harness.ask(f"SELECT count(*) FROM @{table}")[0][0] for table in TABLES}


@pytest.fixture(params=LEDGERS)
def shop(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Shop]:
    with opened(ledger_location(request, tmp_path)) as harness, (instance := Shop(harness)).app as app:
        yield instance
        assert app.operations.verify().problems == ()


def spec(payload: Any, **options: Any) -> JobSpec:
    return JobSpec("job", payload, **{"key": payload, **OPTIONS, **options})


@pytest.fixture
def client(shop: Shop) -> Iterator[Client]:
    """A client whose token is restricted to the tenant ``acme``."""
    token, _ = shop.app.tokens.create("ada", Role.OPERATOR, tenants=["acme"])
    server = AsgiServer(Api(shop.app), "127.0.0.1", 0, only=True)
    try:
        with Client(server.address, token) as instance:
            yield instance
    finally:
        server.close()


@pytest.mark.slow
@pytest.mark.promise("job-options-survive")
@pytest.mark.full_except("sqlite-client", "postgres-sync")
@pytest.mark.parametrize("interface", ["sync", "async", "client"])
def test_members_and_callbacks_keep_every_option(shop: Shop, interface: str, request: pytest.FixtureRequest) -> None:
    members = [spec(1), spec(2, if_pending="replace")]
    callbacks = {"on_success": spec("success"), "on_complete": spec("complete", if_pending="keep")}
    if interface == "async":
        batch = asyncio.run(shop.app.batch_async(members, key=1, **callbacks))
        asyncio.run(batch.add_async([spec(3)]))
    else:
        batch = (shop.app if interface == "sync" else request.getfixturevalue("client")).batch(
            members, key=1, **callbacks
        )
        batch.add([spec(3)])
    shop.work(pool="default")
    assert shop.ran == []
    shop.work(pool="reports")
    assert shop.ran == [1, 2, 3, "success", "complete"]
    assert [shop.stored(job.delivery) for job in (*batch.members(), *batch.status().callbacks)] == [STORED] * 5


@pytest.mark.slow
def test_cancelled_batch_releases_its_members_keys(shop: Shop) -> None:
    batch = shop.app.batch([spec(1), spec(2)], on_complete=spec("complete"), key=1)
    shop.app.enqueue_many([spec("follower")])
    assert batch.cancel(reason="wrong file").cancelled == 2
    shop.work()
    assert shop.ran == ["follower", "complete"]


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_scheduled_runs_have_their_tasks_pool_and_their_middlewares_options(shop: Shop) -> None:
    app = shop.app
    app.tenant_schedules.set("digest", "export", tenant="acme", every="1h")
    shop.work(HOUR, pool="default")

    @app.hooks.around_enqueue
    def add_options(specs: list[JobSpec]) -> Iterator[None]:
        specs[:] = [replace(job, **OPTIONS) for job in specs]
        yield

    assert shop.ran == []
    shop.work()
    shop.work(HOUR)
    runs = [run.delivery for run in app.tenant_schedules.history("digest", tenant="acme")]
    assert [shop.stored(run) for run in runs] == [
        STORED,
        (Ordering("schedule:schedule/digest", None), JobOptions("reports")),
    ]
    assert [(view.priority, view.disposition) for view in map(app.operations.show, runs)] == [(1, "delivered")] * 2


@pytest.mark.slow
@pytest.mark.critical
def test_new_lock_replaces_a_pending_job_that_has_the_same_payload(shop: Shop) -> None:
    app = shop.app
    app.enqueue_many([spec(1, if_pending="keep", lock=None, sequence=None, on_dead="continue")])
    calls = [{"if_pending": "keep"}, {"if_pending": "replace"}, {"if_pending": "replace"}]
    jobs = [app.enqueue_many([spec(1, **options)])[0] for options in calls]
    assert [job.created for job in jobs] == [False, True, False]
    assert shop.stored(jobs[1].delivery_id) == STORED
    together = app.enqueue_many([spec(2, if_pending="replace", lock=lock) for lock in ("other", "other", "account")])
    assert [job.created for job in together] == [True, False, True]
    changed = app.enqueue("job", "changed", key=2, if_pending="replace", lock="new")
    assert shop.stored(changed.delivery_id) == (Ordering("new", None), STORED[1])
    shop.work()
    assert sorted(map(str, shop.ran)) == ["1", "changed"]


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("pool-without-worker")
def test_lock_passes_over_jobs_of_the_same_handler_in_pools_without_a_worker(shop: Shop) -> None:
    for pool in ("first", "first", "second", "default", "default"):
        shop.app.enqueue("job", pool, key=UNIQUE, lock=1, pool=pool)
    shop.work(pool="default")
    assert shop.ran == ["default"] * 2


@pytest.mark.parametrize(("first", "second"), [(None, "reports"), ("reports", None)])
def test_idle_worker_waits_for_a_sequence_only_if_its_first_jobs_pool_has_a_worker(
    shop: Shop, first: str | None, second: str | None
) -> None:
    ledger = shop.app.ledger
    shop.harness.pass_time(HOUR)  # the harness's own worker is no longer live
    for pool in (first, second):
        shop.app.enqueue("job", key=UNIQUE, sequence=1, pool=pool)
    ledger.transact_sync(turns.advance)
    waits = []
    for pool in (second, first):
        asyncio.run(ledger.register_worker(f"wrk-{pool}", [("job", 1)], pools=[pool or "default"]))
        waits.append(bool(asyncio.run(ledger.outstanding([(route_name("job", second, 2), 1)]))))
    assert waits == [False, True]


def test_queue_depth_limit_counts_blocked_jobs_in_a_pool(shop: Shop) -> None:
    shop.app.limits.set(Gate(GateKind.HANDLER, "job"), max_waiting=2, actor="ann")
    shop.app.enqueue_many([spec(1), spec(2)])
    for options in ({}, {"pool": None}):
        with pytest.raises(TooMuchWaiting):
            shop.app.enqueue_many([spec(3, **options)])


@pytest.mark.slow
@pytest.mark.promise("tenant-scope")
@pytest.mark.full_except("sqlite")
def test_keys_of_another_tenant_neither_block_a_job_nor_appear_in_its_explanation(shop: Shop, client: Client) -> None:
    (other,) = shop.app.enqueue_many([spec("flaky", tenant="zenith")])
    shop.work()
    first, second = client.enqueue_many([spec("flaky"), spec(2)])
    shop.work()
    assert shop.ran == ["flaky", "flaky"]
    explanation = str(client.insight.explain(second.delivery_id))
    assert (first.delivery_id in explanation, other.delivery_id in explanation) == (True, False)
    for read in (client.insight.explain, client.operations.metadata):
        with pytest.raises(NotFound):
            read(other.delivery_id)


def fill_every_table(shop: Shop) -> None:
    shop.app.tenant_schedules.set("digest", "export", every="1h")
    shop.work(HOUR)
    shop.app.batch([spec("flaky"), spec(2)], on_success=spec("success", if_pending="keep"))
    shop.work()
    shop.app.enqueue_many([spec(3)])
    assert all(shop.count_rows().values())


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_retention_empties_every_table(shop: Shop) -> None:
    fill_every_table(shop)
    shop.app.tenant_schedules.delete("digest")
    shop.work(HOUR // 2 + 60 * SECOND)
    assert shop.ran[1:] == ["flaky", "flaky", 2, 3, "success"]
    shop.harness.pass_time(2 * DAY)
    shop.app.operations.purge(RetentionRules.parse({"delivered": "1d", "identity": "1d"}), actor="ann")
    assert shop.count_rows() == dict.fromkeys(TABLES, 0)


@pytest.mark.slow
def test_copied_ledger_has_every_table_and_continues(tmp_path: Path, database: str) -> None:
    with opened(tmp_path / "ledger.db") as harness:
        with (source := Shop(harness)).app:
            fill_every_table(source)
        counts = source.count_rows()
        harness.pass_time(HOUR // 2 + 60 * SECOND)
        copied = copy_ledger(harness.url, database, "test", actor="ann", clock=harness.clock)
        assert {table: copied.rows[table] for table in TABLES} == counts
        with (target := Shop(harness, database)).app as app:
            target.work()
            assert [payload for payload in target.ran if not isinstance(payload, dict)] == ["flaky", 2, 3, "success"]
            target.work(HOUR)
            assert app.tenant_schedules.get("digest").last.due_at > harness.now - HOUR
            assert app.batch([spec(4)]).created
            assert app.operations.verify().problems == ()


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_offline_checker_allows_for_the_time_spent_blocked(shop: Shop) -> None:
    first = shop.app.enqueue("job", 1, key=1, sequence=1, delay="2h")
    second = shop.app.enqueue("job", "flaky", key=2, sequence=1)
    log = [{"kind": kind, "deliveries": [first.delivery_id, second.delivery_id]} for kind in ("tried", "acknowledged")]
    log = [{**line, "event": None, "body_sha256": None} for line in log]
    place = shop.harness.url.removeprefix("sqlite:///")
    for wait_us in (HOUR + HOUR // 2, HOUR // 2, HOUR // 2 + 60 * SECOND):
        shop.work(wait_us)
        problems = check(log, place, [], drained=False).problems
        # PostgreSQL gives the checker the server's time instead of the manual clock's.
        assert [item for item in problems if item.rule != "overdue" or shop.harness.dialect == "sqlite"] == []
    assert shop.ran == [1, "flaky", "flaky"]
