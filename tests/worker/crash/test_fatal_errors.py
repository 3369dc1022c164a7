"""A server or pooler that ends a connection causes an outage, whichever SQLSTATE it sends."""

import asyncio
import contextlib
from collections import Counter

import psycopg
import pytest
from tests.support.engine_support import assert_verified, attempt_outcomes, running_worker
from tests.support.postgres_callers import CONNECTION_KINDS, application, caller_transaction, drive, ledger
from tests.support.services.protocol import error_response
from tests.support.services.proxy import Proxy
from tests.support.waiting import until_async

from redrive import LedgerUnavailable, Redrive
from redrive.worker.heartbeat import Heartbeat

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("postgres-reconnects")]

CLASSES = (
    "00 01 02 03 08 09 0A 0B 0F 0L 0P 0Z 10 20 21 22 23 24 25 26 27 28 2B 2D 2F 34 38 39 3B 3D 3F 40 42 44 53 54 55 "
    "57 58 72 F0 HV P0 XX"
)
"""Every class in the appendix "PostgreSQL Error Codes"."""
INTERPRETED = ("08P01", "22023", "23505", "25006", "42P01", "53300", "55P03", "57014", "57P01", "RD002", "XX001")
"""Codes that redrive treats differently from the rest of their class."""
SQLSTATES = [*(f"{name}000" for name in CLASSES.split()), *INTERPRETED]
CUTS = {".reserve(": 2, "extend_leases": 2, "close_attempts": 4}
"""The functions of claims, heartbeats and outcomes, with enough cuts to outlast each one's immediate retries."""
RECORDED_ONCE = [("delivered", "ok")]


@pytest.fixture
def url(postgres):
    with ledger(postgres) as ledger_url:
        yield ledger_url


@pytest.fixture
def proxy(url):
    with Proxy.start(url) as started:
        yield started


@pytest.fixture(autouse=True)
def short_delays(monkeypatch):
    monkeypatch.setattr("redrive.worker.closer._RETRY_FIRST_S", 0.001)
    monkeypatch.setattr("redrive.worker.failures._MIN_BACKOFF_S", 0.001)
    monkeypatch.setattr(Heartbeat, "next_delay", lambda heartbeat: 0.03)


@pytest.mark.parametrize("when", ["before", "after"])
@pytest.mark.parametrize("severity", ["FATAL", "ERROR"])
@pytest.mark.full_except("FATAL-before", "ERROR-after")
def test_no_job_runs_again_when_claims_heartbeats_and_outcomes_lose_their_connection(url, proxy, severity, when):
    runs, faults = Counter(), []

    def cut(function, sqlstate):
        add_fault = proxy.cut_before if when == "before" else proxy.cut_after
        faults.append(add_fault(function, times=CUTS[function], error=error_response(severity, sqlstate)))
        return faults[-1]

    with Redrive(proxy.url_of(url)) as app, Redrive(url) as observer:

        @app.handler("job")
        async def job(context, sqlstate):
            runs[sqlstate] += 1
            heartbeat_fault = cut("extend_leases", sqlstate)
            await until_async(lambda: heartbeat_fault.done)
            assert context.holds_lease()
            cut("close_attempts", sqlstate)

        async def run_job(sqlstate):
            cut(".reserve(", sqlstate)
            delivery_id = app.enqueue("job", sqlstate).delivery_id
            await until_async(lambda: all(fault.done for fault in faults) and attempt_outcomes(observer, delivery_id))
            return attempt_outcomes(observer, delivery_id)

        async def main():
            async with running_worker(app):
                return {sqlstate: await run_job(sqlstate) for sqlstate in SQLSTATES}

        assert asyncio.run(main()) == dict.fromkeys(SQLSTATES, RECORDED_ONCE)
        assert runs == Counter(SQLSTATES)
        assert_verified(observer)


@pytest.mark.parametrize("severity", ["FATAL", "ERROR"])
def test_every_code_is_reported_as_an_outage(url, proxy, severity):
    with application(proxy.url_of(url)) as app:
        for sqlstate in SQLSTATES:
            proxy.cut_before("extend_leases", times=2, error=error_response(severity, sqlstate))
            with pytest.raises(LedgerUnavailable):
                app.ledger.extend_sync(1, [], 1)


@pytest.mark.parametrize("pooled", ["on", "off"])
def test_jobs_that_finish_while_a_pooler_is_full_keep_their_outcomes(url, proxy, pooled):
    started, may_finish = [], asyncio.Event()
    with Redrive(f"{proxy.url_of(url)}?pooled={pooled}") as app, Redrive(url) as observer:

        @app.handler("job")
        async def job(context, number):
            started.append(number)
            await may_finish.wait()

        async def main():
            async with running_worker(app):
                await until_async(lambda: len(started) == 8)
                outage = proxy.cut_before("", times=60, error=error_response("FATAL", "XX000"))
                may_finish.set()
                await until_async(lambda: outage.done and attempt_outcomes(observer, delivery_ids[-1]))

        delivery_ids = [app.enqueue("job", number).delivery_id for number in range(8)]
        asyncio.run(main())
        assert [attempt_outcomes(observer, delivery_id) for delivery_id in delivery_ids] == [RECORDED_ONCE] * 8
        assert sorted(started) == list(range(8))


def test_internal_error_keeps_the_outcome_without_stopping_other_jobs(database):
    runs = []
    with Redrive(database) as app, psycopg.connect(database, autocommit=True) as conn:
        app.init()
        app.handler("job")(lambda context, name: runs.append(name))
        unlucky_id = app.enqueue("job", "unlucky").delivery_id
        conn.execute("""
            CREATE SEQUENCE failures;
            CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql
              AS $$ BEGIN PERFORM nextval('public.failures'); RAISE internal_error; END $$;
            CREATE TRIGGER fail BEFORE INSERT ON redrive.attempt FOR EACH ROW WHEN (NEW.seq = 1) EXECUTE FUNCTION fail()
        """)

        async def main():
            async with running_worker(app):
                await until_async(lambda: conn.execute("SELECT last_value > 3 FROM failures").fetchone()[0])
                later_id = app.enqueue("job", "later").delivery_id
                await until_async(lambda: attempt_outcomes(app, later_id))
                conn.execute("DROP TRIGGER fail ON redrive.attempt")

        asyncio.run(main())
        assert attempt_outcomes(app, unlucky_id) == RECORDED_ONCE
        assert runs == ["unlucky", "later"]


def test_enqueue_whose_reply_is_a_fatal_error_is_created_once(url, proxy):
    with application(proxy.url_of(url)) as app:
        app.enqueue("job", key="first")
        fault = proxy.cut_after("accept", error=error_response("FATAL", "XX000"))
        assert app.enqueue("job", key="second").created
        assert fault.done


@pytest.mark.parametrize("driver", CONNECTION_KINDS)
def test_fatal_error_on_the_callers_connection_is_an_outage(url, proxy, driver):
    errors = []

    async def main(app):
        with contextlib.suppress(Exception):  # each driver fails to roll back in its own way
            async with caller_transaction(proxy.url_of(url), driver) as caller:
                proxy.cut_before("redrive.", error=error_response("FATAL", "XX000"))
                try:
                    await caller.call(app, "enqueue", "job", 1, key="key")
                except Exception as error:
                    errors.append(type(error))

    with application(url) as app:
        drive(driver, main(app))
    assert errors == [LedgerUnavailable]
