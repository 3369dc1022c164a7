"""A lost wake-up is reported, and then repaired from the deliveries' own state."""

import asyncio
import sys

import psycopg
import pytest
from tests.support.fleet_support import execute
from tests.support.page_reads import measure
from tests.support.repairs import delete_wakeup_records, repair, take_repairs
from tests.support.services import python

from redrive import JobSpec, Redrive, WorkerSettings
from redrive.domain.actor import Actor, Role
from redrive.domain.limits import Gate, GateKind
from redrive.domain.policy import JOBS
from redrive.health.metrics import parse_metrics
from redrive.ledger.lifecycle import turns, unreachable
from redrive.operations.limits.scopes import scope_options
from redrive.runtime.wakeup_repairer import WakeupRepairer
from redrive.testing import Clock

pytestmark = [pytest.mark.promise("lost-wakeups-repaired"), pytest.mark.repairs, pytest.mark.slow]
on_postgres = pytest.mark.parametrize("url", ["postgres"], indirect=True)
JOB = Gate(GateKind.HANDLER, "job")


@pytest.fixture
def ran():
    return []


@pytest.fixture
def clock():
    return Clock()


@pytest.fixture
def app(url, ran, clock):
    with Redrive(url, clock=clock, worker=WorkerSettings(solo_children=0)) as app:
        for name in ("job", "other"):
            app.handler(name)(lambda context, payload: ran.append(payload))
        app.init()
        yield app
        clock.advance(1)
        assert app.operations.verify().problems == ()


def repair_counts(app):
    (metric,) = [metric for metric in parse_metrics(app.metrics()) if "wakeup_repairs" in metric["name"]]
    return {sample["labels"]["kind"]: sample["value"] for sample in metric["samples"] if sample["value"]}


def is_reported(app, **options):
    return "unreachable" in {blocker.code for blocker in app.insight.health(**options).blockers}


def check_recovery(app, kind, count=1):
    """Check that the loss is reported to those who may see it, and let a worker repair it."""
    assert take_repairs() == []
    assert is_reported(app)
    assert not is_reported(app, actor=Actor("zoe", Role.VIEWER, tenants=frozenset({"zenith"})))
    rule = "batch" if kind == "batch_watch" else "stuck"
    assert [problem.rule for problem in app.operations.verify().problems] == [rule] * count
    app.run(burst=True)
    assert (repair_counts(app), is_reported(app)) == ({kind: count}, False)
    assert kind in take_repairs()[0]


@on_postgres
@pytest.mark.parametrize("table", ["parked_flow", "parking_wakeup"])
def test_parked_flows_run_after_losing_their_records(app, ran, table, monkeypatch):
    monkeypatch.setattr(unreachable, "PAGE_SIZE", 2)
    jobs = [app.enqueue("job", number, tenant=f"t{number % 5}") for number in range(10)]
    app.pause(**scope_options(JOB), reason="outage")
    app.run(burst=True)
    app.resume(**scope_options(JOB), reason="fixed")
    assert (is_reported(app), repair(app.ledger)) == (False, 0)
    execute(app.url, f"DELETE FROM redrive.{table}")
    assert "unreachable" in repr(app.insight.why(jobs[0].delivery_id))
    check_recovery(app, "parked_flow", 5)
    assert sorted(ran) == list(range(10))


@on_postgres
def test_repair_does_not_lift_a_pause(app, ran):
    app.enqueue("job")
    app.pause(**scope_options(JOB), reason="outage")
    app.run(burst=True)
    delete_wakeup_records(app.ledger)
    app.run(burst=True)
    assert (ran, repair_counts(app)) == ([], {"parked_flow": 1})


@pytest.mark.parametrize("option", ["lock", "sequence"])
def test_keys_advance_after_losing_their_wakeups(app, ran, option, monkeypatch):
    monkeypatch.setattr(unreachable, "PAGE_SIZE", 2)
    for number in range(10):
        app.enqueue("job", number, **{option: number % 5})
    assert (is_reported(app), repair(app.ledger)) == (False, 0)
    delete_wakeup_records(app.ledger)
    check_recovery(app, "turn", 5)
    assert all(ran.index(number) < ran.index(number + 5) for number in range(5))


@pytest.mark.critical
@pytest.mark.parametrize("holder", ["delayed", "paused"])
def test_lock_passes_from_a_job_that_cannot_start(app, ran, holder):
    app.enqueue("job", "holder", lock=1, delay="1h" if holder == "delayed" else None)
    if holder == "paused":
        app.pause(**scope_options(JOB), reason="outage")
    app.run(burst=True)
    app.enqueue("other", "rival", lock=1)
    execute(app.url, "DELETE FROM {s}order_wakeup")
    check_recovery(app, "turn")
    assert ran == ["rival"]


def test_repair_restores_a_missing_turn_instead_of_granting_a_second(app):
    for _ in range(2):
        app.enqueue("job", lock=1)
    app.ledger.transact_sync(turns.advance)
    execute(app.url, "UPDATE {s}order_queue SET place = -seq")
    execute(app.url, "DELETE FROM {s}order_turn")
    assert repair(app.ledger) == 1
    app.ledger.transact_sync(turns.advance)
    assert execute(app.url, "SELECT count(*) FROM {s}delivery_state WHERE hold = 0") == [(1,)]


def test_batches_settle_after_losing_their_watches(app, ran, monkeypatch):
    monkeypatch.setattr(unreachable, "PAGE_SIZE", 2)
    for key in range(5):
        app.batch([JobSpec("job", "member", key)], on_success=JobSpec("other", "callback", key), key=key)
    delete_wakeup_records(app.ledger)
    check_recovery(app, "batch_watch", 5)
    assert ran == ["member"] * 5 + ["callback"] * 5


@pytest.mark.critical
@on_postgres
def test_jobs_that_complete_without_triggers_stop_no_sequence_lock_or_batch(app, ran, clock):
    @app.handler("load")
    def load(context, payload):
        with psycopg.connect(app.url) as conn:
            conn.execute(f"SET session_replication_role = replica; SET redrive.now = {clock()}")
            context.complete_in(conn)
        ran.append(payload)

    members = [JobSpec("load", number, number, sequence=1, lock=1, delay="1m") for number in range(3)]
    app.batch(members, on_success=JobSpec("other", "callback", 1), key=1)
    app.run(burst=True)  # arms the watch
    clock.advance(61)
    app.run(burst=True)
    assert ran == [0, 1, 2, "callback"]
    assert repair_counts(app).keys() == {"turn", "batch_watch"}


def test_one_worker_searches_each_minute_and_one_page_at_a_time(app, clock, monkeypatch):
    def run_search(duty):
        totals = []
        while asyncio.run(duty.run_once()).again_s is not None:
            totals.append(repair_counts(app)["turn"])
        return totals

    monkeypatch.setattr(unreachable, "PAGE_SIZE", 2)
    first, second = WakeupRepairer(app.ledger), WakeupRepairer(app.ledger)
    for key in range(3):
        app.enqueue("job", sequence=key)
    delete_wakeup_records(app.ledger)
    assert run_search(first) == [2, 3]
    delete_wakeup_records(app.ledger)
    assert run_search(second) == []
    clock.advance(60)
    assert run_search(second) == [5, 6]


@on_postgres
def test_search_reads_few_pages_per_batch_and_ignores_the_depth_of_queues(app):
    def page_reads():
        app.run(burst=True)
        with psycopg.connect(app.url, autocommit=True) as conn:
            conn.execute("VACUUM redrive.batch_watch, redrive.delivery_state")
        return min(measure("blocks_fetched", lambda: repair(app.ledger)) for _ in range(2))

    def add_jobs(keys):
        for options in ({}, {"lock": 1}, {"sequence": 1}):
            app.enqueue_many([JobSpec("job", key=f"{key} {options}", **options) for key in keys])

    for key in range(300):
        app.batch([JobSpec("other", key=key, delay="1h")])
    assert page_reads() < 100
    app.pause(**scope_options(JOB), reason="outage")
    add_jobs(range(50))
    shallow = page_reads()
    add_jobs(range(50, 1000))
    assert page_reads() < 1.5 * shallow
    assert take_repairs() == []


def test_repair_in_a_subprocess_reaches_the_test(tmp_path):
    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as app:
        app.init()
        app.enqueue("job", sequence=1, policy=JOBS, allow_unknown=True)
        delete_wakeup_records(app.ledger)
        python.run([sys.executable, "-m", "redrive", "worker", "--burst", "--ledger", app.url], check=True, timeout=120)
    assert len(take_repairs()) == 1
