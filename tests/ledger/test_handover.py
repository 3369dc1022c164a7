"""An outcome passes on its lock or sequence itself, without further statements or timers."""

import asyncio
import itertools
import statistics
import threading
from types import SimpleNamespace

import psycopg
import pytest
from tests.support.reads_support import LEDGERS, OK, POLICY, REFUSED, ledger_location, opened
from tests.support.services.proxy import Proxy

from redrive import JobSpec, Permanent, Redrive
from redrive.ledger.lifecycle import turns
from redrive.ledger.lifecycle.close import completion_operation
from redrive.ledger.postgres.hot_path import HotPath
from redrive.ledger.postgres.round_robin import PostgresRotation
from redrive.runtime.job_control import LedgerJobControl
from redrive.runtime.turn_keeper import TurnKeeper

STEPS = 20
postgres_only = pytest.mark.parametrize("harness", ["postgres"], indirect=True)


@pytest.fixture(params=LEDGERS)
def harness(request, tmp_path):
    with opened(ledger_location(request, tmp_path)) as harness:
        yield harness


@pytest.fixture
def app(harness):
    with Redrive(harness.url, environment="test", clock=harness.clock) as app:
        for handler in ("job", "other"):
            app.handler(handler, policy=POLICY)(lambda context, payload: None)
        yield app
        assert app.operations.verify().problems == ()


@pytest.fixture
def review_requests(harness):
    requests = []
    harness.ledger.turn_reviews.subscribe(lambda: requests.append(True))
    return requests


@pytest.fixture
def outcomes_arrive_first(monkeypatch):
    """Keep a claim from overtaking the outcome that it follows, as it can on an overloaded machine."""
    recording, record, claim_params = threading.Lock(), HotPath._record_successes, PostgresRotation.params

    def in_turn(method):
        def call(*arguments):
            with recording:
                return method(*arguments)

        return call

    monkeypatch.setattr(HotPath, "_record_successes", in_turn(record))
    monkeypatch.setattr(PostgresRotation, "params", in_turn(claim_params))


def claim(harness):
    return harness.reserve(10, routes=(("job", 1), ("other", 1)))


def start_first(harness, app, handlers=("job", "job")):
    """Enqueue a job per handler with one lock and one sequence, and lease the first."""
    app.enqueue_many(
        [JobSpec(handler, n, n, lock=1, sequence=1, on_dead="continue") for n, handler in enumerate(handlers)]
    )
    harness.ledger.transact_sync(turns.advance)
    (lease,) = claim(harness)
    return lease


@pytest.mark.slow
@pytest.mark.parametrize("ending", ["success", "result", "failure"])
@pytest.mark.parametrize("options", ["sequence", "lock", "lock+sequence"])
@pytest.mark.full_except("sequence-success", "lock-result")
@pytest.mark.alone
def test_step_takes_two_round_trips(database, outcomes_arrive_first, options, ending):
    with Proxy.start(database) as proxy, Redrive(proxy.url_of(database)) as app:
        app.init()
        trips_at_start = {}

        @app.handler("job", store_result=ending == "result")
        async def job(context, number):
            trips_at_start[number] = proxy.counters.round_trips
            if len(trips_at_start) == STEPS:
                stop.set()
            if ending == "failure":
                raise Permanent("refused")
            return number if ending == "result" else None

        stop = asyncio.Event()
        ordering = dict.fromkeys(options.split("+"), 1) | ({"on_dead": "continue"} if "sequence" in options else {})
        app.enqueue_many([JobSpec("job", n, n, **ordering) for n in range(STEPS)])
        asyncio.run(asyncio.wait_for(app.work(stop=stop), 60))
    assert list(trips_at_start) == list(range(STEPS))
    # Periodic duties add to some steps.
    assert statistics.mode(after - before for before, after in itertools.pairwise(trips_at_start.values())) == 2


@pytest.mark.parametrize("outcome", [OK, REFUSED], ids=["success", "failure"])
@pytest.mark.parametrize("is_late", [False, True], ids=["punctual", "late"])
@pytest.mark.full_except("sqlite-punctual-success", "postgres-punctual-failure", "postgres-late-success")
def test_next_job_is_claimable_as_soon_as_the_outcome_is_recorded(harness, app, outcome, is_late):
    lease = start_first(harness, app, ["job"] * 3)
    harness.pass_time(lease.leased_until - harness.now + 1 if is_late else 1)
    harness.end(lease, outcome)
    assert [bytes(successor.payload) for successor in claim(harness)] == [b"1"]


@postgres_only
@pytest.mark.parametrize(
    "locking",
    [
        "SELECT FROM {schema}.delivery_state WHERE disposition = 0 FOR UPDATE",
        "SELECT pg_advisory_xact_lock_shared('{schema}.order_turn'::regclass::oid::int, 0)",
    ],
    ids=["successor", "turns"],
)
def test_outcome_does_not_wait_for_a_lock_and_leaves_the_turn_to_the_duty(harness, app, review_requests, locking):
    lease, keeper = start_first(harness, app), TurnKeeper(harness.ledger)
    with psycopg.connect(harness.url.partition("?")[0]) as conn:
        conn.execute(locking.format(schema=harness.ledger.url.schema))
        harness.end(lease, OK)
        assert (review_requests, claim(harness)) == ([True], [])
        assert asyncio.run(keeper.run_once()).again_s < 1
    assert asyncio.run(keeper.run_once()).again_s is None
    assert len(claim(harness)) == 1


@pytest.mark.slow
def test_other_processes_are_notified_only_of_a_successor_with_another_handler(database):
    with Proxy.start(database) as proxy, Redrive(proxy.url_of(database)) as app:
        app.init()
        handlers = ["job"] * 5 + ["other"]
        app.handler("job")(lambda context, payload: None)
        with Redrive(database) as producer:
            specs = [JobSpec(handler, n, n, sequence=1, policy=POLICY) for n, handler in enumerate(handlers)]
            producer.enqueue_many(specs, allow_unknown=True)
            producer.ledger.transact_sync(turns.advance)
        before = proxy.executions("pg_notify")
        app.run(burst=True)
        assert proxy.executions("pg_notify") - before == 1


def test_idle_poll_requests_a_review_only_of_ordered_work(harness, app, review_requests):
    for lock, expected in ((None, []), (1, [True])):
        app.enqueue("job", key=str(lock), lock=lock)
        asyncio.run(harness.ledger.next_due([("job", 1)]))
        assert review_requests == expected


def test_outcome_in_the_handlers_transaction_requests_a_review(harness, app, review_requests):
    ordered, jobs = start_first(harness, app), LedgerJobControl(SimpleNamespace(ledger=harness.ledger), lambda: 0.0)
    app.enqueue("job", key="plain")
    for lease, expected in ((claim(harness)[0], []), (ordered, [True])):
        assert not asyncio.run(jobs.was_closed(lease))
        harness.ledger.transact_sync(completion_operation(lease, OK, 0.0, 0))
        assert asyncio.run(jobs.was_closed(lease))
        assert review_requests == expected
