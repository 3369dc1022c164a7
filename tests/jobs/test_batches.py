"""Batches on both ledgers and through every interface."""

import asyncio
import json
import time
import tracemalloc
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from decimal import Decimal
from pathlib import Path

import pytest
import sqlalchemy
from sqlalchemy.ext.asyncio import create_async_engine
from tests.jobs.batch_support import create, enqueued_callbacks, replay, settle_batches, spec
from tests.support.api_rig import ApiUser
from tests.support.cli_rig import ok
from tests.support.console_rig import HOUR, OK, REFUSED, ConsoleRig, console_rig
from tests.support.reads_support import LEDGERS, ledger_location

from redrive import UNIQUE, Context, Permanent, Redrive, RetentionRules, Retry
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.limits import Gate, GateKind
from redrive.domain.results import EncodedResult
from redrive.errors import (
    Conflict,
    Forbidden,
    InvalidInput,
    JobFailed,
    NotFound,
    ResultTimeout,
    ResultUnavailable,
    TooMuchWaiting,
)
from redrive.jobs.producer import batch_draft
from redrive.ledger.maintenance.purge import purge
from redrive.ledger.tables.stored_request import dump_request, load_request
from redrive.runtime import batch_watcher
from redrive.testing import Sandbox

pytestmark = pytest.mark.promise("batch-callbacks")
BOTH = ["complete", "success"]
RETURNED = replace(OK, result=EncodedResult("7"))
DAY = 24 * HOUR


@pytest.fixture(params=LEDGERS)
def rig(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ConsoleRig]:
    monkeypatch.setattr(batch_draft, "CHUNK_SIZE", 2)
    with console_rig(ledger_location(request, tmp_path)) as rig:
        yield rig
        assert rig.app.operations.verify().problems == ()


def engine_url(rig: ConsoleRig, postgres: str = "psycopg", sqlite: str = "pysqlite") -> str:
    url = rig.desk.url.partition("?")[0]
    return url.replace("postgresql:", f"postgresql+{postgres}:").replace("sqlite:", f"sqlite+{sqlite}:")


@pytest.mark.slow
def test_on_success_waits_for_a_replay_and_on_complete_does_not(rig):
    batch = create(rig, range(3))
    first, *others = rig.desk.reserve(3)
    rig.desk.end_all([rig.desk.closing(lease, RETURNED) for lease in others])
    assert enqueued_callbacks(rig) == []
    with pytest.raises(ResultTimeout):
        list(batch.results())
    rig.desk.end_all([rig.desk.closing(first, REFUSED)])
    assert enqueued_callbacks(rig) == ["complete"]
    assert (batch.status().state, batch.status().dead, batch.status().closed_at) == ("failed", 1, None)
    assert list(batch.results(only_successful=True)) == [7, 7]
    with pytest.raises(JobFailed):
        list(batch.results())
    replay(rig, *(member.delivery for member in batch.members("dead")))
    assert enqueued_callbacks(rig) == ["complete"]
    rig.work(RETURNED)
    assert enqueued_callbacks(rig) == enqueued_callbacks(rig) == BOTH
    assert (batch.status().state, list(batch.results())) == ("succeeded", [7, 7, 7])
    for late_call in (lambda: batch.add([spec(9)], allow_unknown=True), lambda: batch.cancel(reason="late")):
        with pytest.raises(Conflict):
            late_call()


def test_late_success_of_a_dead_member_counts_because_it_cannot_be_replayed(rig):
    batch = create(rig, [1])
    (lease,) = rig.desk.reserve(1)
    rig.desk.pass_time(2 * HOUR)
    rig.desk.reap()
    assert enqueued_callbacks(rig) == ["complete"]
    rig.desk.end_all([rig.desk.closing(lease, RETURNED)])
    assert (enqueued_callbacks(rig), batch.status().succeeded) == (BOTH, 1)
    with pytest.raises(ResultUnavailable):
        list(batch.results())


def test_empty_duplicate_and_finished_members(rig):
    assert create(rig, [], "empty").status().state == "succeeded"
    first = create(rig, [1, 1, 2, 1], "first")
    assert first.status().total == 2
    again = create(rig, [1, 1, 2, 1], "first")
    assert (first.created, again.created, again.id) == (True, False, first.id)
    with pytest.raises(Conflict):
        create(rig, [1, 2, 3], "first")
    rig.work(RETURNED)
    finished = create(rig, [2, 1], "finished")
    assert finished.status().state == "succeeded"
    assert [member.delivery for member in finished.members()] == [member.delivery for member in first.members()][::-1]
    assert enqueued_callbacks(rig) == sorted(BOTH * 3)


@pytest.fixture(params=["library", "client"])
def producer(request, rig):
    if request.param == "library":
        yield rig.app
        return
    server = AsgiServer(Api(rig.app), "127.0.0.1", 0, only=True)
    with closing(server), Client(server.address, rig.token("ada", Role.OPERATOR)) as client:
        yield client


@pytest.mark.parametrize("role", ["on_success", "on_complete"])
def test_keyed_callback_needs_a_keyed_batch(rig, producer, role):
    options = {role: spec(("payout", 7), "success"), "allow_unknown": True}
    with pytest.raises(InvalidInput) as refused:
        producer.batch([spec(1)], **options)
    assert (refused.value.param, rig.app.operations.search().items) == ("key", [])
    assert [producer.batch([spec(1)], key=7, **options).created for _ in range(2)] == [True, False]


def test_keyed_callback_needs_a_keyed_batch_in_async_and_rest_calls(rig):
    with pytest.raises(InvalidInput, match="on_success has a key"):
        asyncio.run(rig.app.batch_async([], on_success=spec(7), allow_unknown=True))
    user = ApiUser(Api(rig.app), rig.token("ada", Role.OPERATOR))
    callback = {"handler": "job", "key": 7}
    response = user.ask("POST", "/batches", json={"jobs": [], "on_success": callback, "unique": True})
    assert (response.is_client_error, "on_success has a key" in response.text) == (True, True)


def test_empty_batch_needs_a_tenant_once_its_callback_has_served_one(rig, producer):
    assert create(rig, [], "single").tenant == "default"
    members, callback = [spec(1, tenant="acme")], spec(UNIQUE, "complete")
    assert producer.batch([], on_complete=callback, key="early", allow_unknown=True).created
    assert producer.batch(members, on_complete=callback, allow_unknown=True).tenant == "acme"
    assert not producer.batch([], on_complete=callback, key="early", allow_unknown=True).created
    before = enqueued_callbacks(rig), rig.app.batches.list().items
    with pytest.raises(InvalidInput) as refused:
        producer.batch([], on_complete=callback, allow_unknown=True)
    assert (refused.value.param, enqueued_callbacks(rig), rig.app.batches.list().items) == ("tenant", *before)
    for tenant in ("zenith", "default"):
        assert producer.batch([], on_complete=callback, tenant=tenant, allow_unknown=True).tenant == tenant
    assert producer.batch([], on_complete=spec(UNIQUE, "report"), allow_unknown=True).tenant == "default"
    assert producer.batch([spec(3)], on_complete=spec(UNIQUE, "complete"), allow_unknown=True).tenant == "default"
    assert create(rig, [2], "with a member").tenant == "default"


def test_rejected_batch_enqueues_nothing_and_callbacks_ignore_queue_depth(rig):
    app = rig.app
    app.enqueue_many([spec(3, payload="other", tenant="acme")], allow_unknown=True)
    app.limits.set(Gate(GateKind.TENANT, "acme"), max_waiting=4)
    with pytest.raises(Conflict):
        create(rig, range(4), tenant="acme")
    with pytest.raises(TooMuchWaiting) as rejection:
        create(rig, range(10, 14), tenant="acme")
    assert rejection.value.retry_after_s > 0
    app.limits.set(Gate(GateKind.TENANT, "acme"), max_waiting=5)
    with pytest.raises(TooMuchWaiting) as rejection:
        create(rig, range(10, 16), tenant="acme")
    assert rejection.value.retry_after_s is None
    for specs in ([spec(5, tenant="acme"), spec(6), spec(7, tenant="zenith")], [spec(5), "text"], spec(5)):
        with pytest.raises(InvalidInput):
            app.batch(specs, allow_unknown=True)
    assert (app.batches.list().items, rig.work()) == ((), 1)
    app.limits.set(Gate(GateKind.TENANT, "acme"), max_waiting=1)
    create(rig, [20], tenant="acme")
    rig.work()
    assert enqueued_callbacks(rig) == BOTH


def test_cancel_ends_members_except_those_of_another_batch(rig):
    batch, other = create(rig, range(4)), create(rig, [3], "other", on_success=None, on_complete=None)
    (lease,) = rig.desk.reserve(1)
    view = batch.cancel(reason="wrong file")
    assert (view.state, view.cancelled, view.running, view.waiting) == ("cancelled", 2, 1, 1)
    assert rig.app.operations.show(next(batch.members("leased")).delivery).cancel_requested
    with pytest.raises(Conflict):
        batch.add([spec(9)], allow_unknown=True)
    rig.desk.end_all([rig.desk.closing(lease, OK)])
    assert enqueued_callbacks(rig) == []
    rig.work()
    assert enqueued_callbacks(rig) == ["complete"]
    assert (batch.cancel(reason="again").cancel_reason, other.status().state) == ("wrong file", "succeeded")


def test_worker_finishes_an_interrupted_cancellation(rig, monkeypatch):
    batch = create(rig, range(3))
    monkeypatch.setattr("redrive.jobs.batches.advance", lambda *arguments: None)
    assert batch.cancel(reason="wrong file").waiting == 3
    assert (enqueued_callbacks(rig), batch.status().cancelled) == (["complete"], 3)


def test_callback_is_held_if_its_key_has_another_payload(rig):
    batch = create(rig, [1], on_complete=None)
    other = rig.app.enqueue_many([spec("import", "success", payload="other")], allow_unknown=True)[0]
    rig.work()
    assert enqueued_callbacks(rig) == ["success", "success"]
    callback = rig.app.operations.show(batch.status().callbacks[0].delivery)
    assert (callback.id != other.delivery_id, callback.hold) == (True, "operator")


def test_members_and_callbacks_keep_their_options(rig):
    callback = spec("k", "success", scope="eu", destination="crm", priority=0, debounce="5s")
    request = rig.app._job_request([callback], True, None)
    assert load_request(dump_request(request)) == request
    replaced = [spec("k", payload=number, if_pending="replace") for number in range(3)]
    batch = rig.app.batch(replaced, on_success=callback, allow_unknown=True)
    assert (rig.work(), enqueued_callbacks(rig), batch.status().total) == (1, ["success"], 1)
    view = rig.app.operations.show(batch.status().callbacks[0].delivery)
    assert (view.scope, view.destination, view.priority, view.max_attempts) == ("eu", "crm", 0, 2)
    assert view.available_at == rig.desk.now + 5_000_000


@pytest.mark.slow
def test_callback_of_a_newer_release_is_left_for_it_and_delays_no_other_batch(rig):
    newer, _ = create(rig, [1], "newer"), create(rig, [2], "other")
    rename = "UPDATE @batch_callback SET request = replace(request, ?, ?) WHERE batch = (SELECT min(batch) FROM @batch)"
    rig.desk.change(rename, '"key_text"', '"future"')
    rig.work()
    assert (enqueued_callbacks(rig), newer.status().state) == (BOTH, "running")
    rig.desk.change(rename, '"future"', '"key_text"')
    assert enqueued_callbacks(rig) == sorted(BOTH * 2)


@pytest.mark.slow
def test_retention_keeps_outcomes_until_the_callbacks_have_run(rig):
    def purge_after(days):
        rig.desk.pass_time(days * DAY)
        purge(rig.app.ledger, RetentionRules.parse({"delivered": "1d", "identity": "30d"}), chunk=1)

    batch = create(rig, [1, 2], on_success=spec("import", "success", delay="10d"), on_complete=None)
    rig.work(RETURNED)
    purge_after(2)
    assert [member.deleted for member in batch.members()] == [True, True]
    assert batch.add([spec(1)], allow_unknown=True) == 0
    with pytest.raises(Conflict):
        create(rig, [1], "other")
    assert enqueued_callbacks(rig) == ["success"]
    purge_after(10)
    assert list(batch.results()) == [7, 7]
    assert rig.work(handlers=["success"]) == 1
    purge_after(2)
    assert (batch.status().succeeded, list(batch.members())) == (2, [])
    with pytest.raises(ResultUnavailable):
        list(batch.results())
    purge_after(31)
    with pytest.raises(NotFound):
        batch.status()
    assert rig.desk.ask("SELECT count(*) FROM @batch_callback") == [(0,)]


def test_discarding_a_dead_member_closes_the_batch(rig):
    batch = create(rig, [1])
    rig.work(REFUSED)
    assert enqueued_callbacks(rig) == ["complete"]
    rig.app.cancel([next(batch.members()).delivery], dead=True, reason="obsolete")
    assert enqueued_callbacks(rig) == ["complete"]
    assert (batch.status().state, batch.status().closed_at) == ("failed", rig.desk.now)


@pytest.mark.slow
def test_batch_commits_or_rolls_back_with_the_callers_transaction(rig):
    engine = sqlalchemy.create_engine(engine_url(rig), poolclass=sqlalchemy.NullPool)
    with engine.connect() as connection:
        create(rig, range(3), connection=connection)
        connection.rollback()
        batch = create(rig, range(3), connection=connection)
        with pytest.raises(Conflict):
            batch.add([spec(7), spec(8), spec(0, payload="other")], connection=connection, allow_unknown=True)
        assert batch.add([spec(2), spec(3)], connection=connection, allow_unknown=True) == 1
        assert (batch.created, rig.app.batches.list().items) == (True, ())
        connection.commit()

    async def add_and_create():
        async def specs():
            for key in (4, 5, 6):
                yield spec(key)

        engine = create_async_engine(engine_url(rig, "asyncpg", "aiosqlite"), poolclass=sqlalchemy.NullPool)
        async with engine.begin() as connection:
            await batch.add_async(specs(), connection=connection, allow_unknown=True)
            await rig.app.batch_async([], on_success=spec(UNIQUE, "empty"), connection=connection, allow_unknown=True)
        await rig.app.batch_async([spec(6)], allow_unknown=True)

    asyncio.run(add_and_create())
    assert (rig.work(), enqueued_callbacks(rig)) == (7, ["complete", "empty", "success"])


@pytest.mark.slow
@pytest.mark.parametrize("rig", ["postgres"], indirect=True)
def test_uncommitted_members_postpone_the_callbacks_but_not_outcomes_or_other_members(rig):
    batch = create(rig, [1])
    with sqlalchemy.create_engine(engine_url(rig), poolclass=sqlalchemy.NullPool).begin() as connection:
        batch.add([spec(2)], connection=connection, allow_unknown=True)
        batch.add([spec(3)], allow_unknown=True)
        assert (rig.work(), settle_batches(rig.app.ledger)) == (2, False)
    assert (enqueued_callbacks(rig), rig.work(), enqueued_callbacks(rig)) == ([], 1, BOTH)


def test_verify_reports_a_batch_that_disagrees_with_its_members(rig):
    create(rig, [1])
    rig.desk.change("UPDATE @batch SET succeeded_at = 1")
    assert [problem.rule for problem in rig.app.operations.verify().problems] == ["batch", "batch"]
    rig.desk.change("UPDATE @batch SET succeeded_at = NULL")


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_client_cli_and_console_follow_and_cancel_a_batch(rig, monkeypatch):
    server = AsgiServer(Api(rig.app), "127.0.0.1", 0, only=True)
    try:
        with (
            Client(server.address, rig.token("ada", Role.OPERATOR, ["acme"])) as client,
            Client(server.address, rig.token("eve", Role.OPERATOR, ["zenith"])) as stranger,
        ):
            options = {"on_complete": spec(UNIQUE, "complete"), "key": "import", "allow_unknown": True}
            batch = client.batch([spec(1)], **options)
            assert (batch.tenant, batch.created, client.batch([spec(1)], **options).created) == ("acme", True, False)
            rig.work(RETURNED)
            assert client.get_batch(batch.id).add(map(spec, range(60)), allow_unknown=True) == 59
            assert (list(batch.results(only_successful=True)), len(list(batch.members()))) == ([7], 60)
            with pytest.raises(NotFound):
                stranger._http.post(f"/batches/{batch.id}/members", {"jobs": []})
            for call in (
                lambda: stranger.batch([], tenant="acme"),
                lambda: stranger.batch([], tenant="zenith", on_success=spec(UNIQUE, tenant="acme"), allow_unknown=True),
            ):
                with pytest.raises(Forbidden):
                    call()
            assert batch.status() == rig.app.batches.show(batch.id)
    finally:
        server.close()
    monkeypatch.setenv("REDRIVE_LEDGER", rig.desk.url)
    monkeypatch.setenv("REDRIVE_ENVIRONMENT", "test")
    assert json.loads(ok("show", batch.id, "--output", "json").out)["waiting"] == 59
    assert "59 waiting" in ok("show", batch.id).out
    browser, members = rig.browser(), [member.delivery for member in rig.app.get_batch(batch.id).members()]
    assert f"/batches/{batch.id}" in browser.get(f"/deliveries/{members[0]}").text
    assert batch.id in browser.get("/batches", params={"search": "running handler:job key:import"}).text
    assert batch.id not in browser.get("/batches", params={"search": "state:failed"}).text
    page = browser.get("/deliveries", params={"search": batch.id}).text
    assert (f"after={members[49]}" in page, members[50] in page) == (True, False)
    assert members[50] in browser.get(f"/batches/{batch.id}", params={"after": members[49]}).text
    assert browser.post(f"/batches/{batch.id}/cancel", data={"reason": "<b>wrong</b>"}).text.count("<b>wrong") == 0
    assert (rig.app.batches.show(batch.id).cancelled, enqueued_callbacks(rig)) == (59, ["complete"])


@pytest.mark.slow
def test_sandbox_runs_a_chord_whose_retried_member_adds_members():
    app, seen = Redrive(), []

    @app.task(name="price")
    def price(cents: int) -> Decimal:
        return Decimal(cents) / 100

    @app.task(name="scan")
    async def scan(context: Context) -> None:
        batch = await app.current_batch_async()
        for cents in (5, 5, 6) if context.attempt == 1 else (6, 5, 5):
            await batch.add_async([price.spec(cents)])
        if context.attempt == 1:
            raise Retry

    @app.task(name="report")
    def report(context: Context) -> None:
        seen.append((context.tenant, list(app.current_batch().results(price))))

    @app.task(name="cleanup")
    async def cleanup() -> None:
        seen.append([value async for value in (await app.current_batch_async()).results_async(only_successful=True)])

    @app.task(name="broken")
    def broken() -> None:
        raise Permanent

    @app.hooks.around_enqueue
    def set_tenant(specs):
        specs[:] = [replace(job, tenant="acme") for job in specs]
        yield

    with Sandbox(app) as sandbox:
        app.batch([price.spec(300), scan.spec(), price.spec(100)], on_success=report.using(delay="1h").spec())
        app.batch([broken.spec(), price.spec(200)], on_success=report.spec(), on_complete=cleanup.spec())
        sandbox.drain(may_die=True)
        with pytest.raises(NotFound):
            app.current_batch()
    assert seen == [["2"], ("acme", [Decimal(text) for text in ("3", "1", "0.05", "0.05", "0.06")])]


@pytest.mark.parametrize("mode", ["until_idle", "burst", "service"])
def test_worker_runs_the_callback_before_it_exits(tmp_path, monkeypatch, mode):
    monkeypatch.setattr(batch_watcher, "ELECTION_S", 0.05)
    app, stop = Redrive(f"sqlite:///{tmp_path}/ledger.db"), asyncio.Event()
    app.handler("job")(lambda context, payload: None)

    @app.handler("success")
    async def success(context, payload):
        stop.set()

    with app:
        app.init()
        app.batch([spec(1)], on_success=spec(1, "success"), key=1)
        options = {"stop": stop} if mode == "service" else {mode: True}
        asyncio.run(asyncio.wait_for(app.work(**options), 60))
    assert stop.is_set()


@pytest.mark.full
def test_memory_does_not_grow_with_the_number_of_members(rig, monkeypatch):
    def peak_bytes(count):
        tracemalloc.start()
        try:
            create(rig, ((count, number) for number in range(count)), str(time.monotonic()))
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    monkeypatch.setattr(batch_draft, "CHUNK_SIZE", 200)
    monkeypatch.setattr(batch_draft, "MIB", 1000)
    assert peak_bytes(1000) * 1.5 > peak_bytes(6000)
