"""Notices are stored once and reach their target, whatever blocks other work."""

import asyncio
import html
import logging
import shlex
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partialmethod
from pathlib import Path

import pytest
from tests.alerts.rig import SECRET_PATH, blocker, create_app, received, stop_sequence, survey_after, young_report
from tests.support.cli_rig import receiver, run
from tests.support.duties import hurry_duties
from tests.support.fleet_support import execute
from tests.support.ledger_verbs import ANY_DELIVERY
from tests.support.waiting import DEADLINE_S, NEVER_S, until_async

from redrive import Redrive, WorkerSettings
from redrive.alerts import duty, sending, store
from redrive.alerts.details import NoticeSettings
from redrive.alerts.surges.history import FailureHistory
from redrive.config.alert_target import parse_alert_target
from redrive.domain.handlers import ALERT_TENANT
from redrive.domain.hints import HintBuilder
from redrive.domain.limits import Gate, GateKind
from redrive.errors import LedgerError
from redrive.hints import use_hints
from redrive.operations.limits.scopes import scope_options
from redrive.testing import Clock

pytestmark = [pytest.mark.slow, pytest.mark.promise("alerts-delivered")]
sqlite_only = pytest.mark.parametrize("url", ["sqlite"], indirect=True)


@pytest.fixture
def clock():
    return Clock()


@pytest.fixture
def hooks():
    with receiver() as hooks:
        yield hooks


@pytest.fixture
def app(url, clock, hooks):
    with create_app(url, clock, alerts=hooks.url(SECRET_PATH)) as app:
        app.init()
        yield app


@pytest.fixture
def incidents(monkeypatch):
    """The blockers that every survey finds."""
    blockers = [blocker("mail")]
    monkeypatch.setattr(duty, "survey_for_alerts", lambda tx, now: young_report(now, blockers))
    return blockers


def statuses(hooks):
    return [notice["status"] for notice in received(hooks)]


def test_fleet_that_scales_to_zero_reports_a_stopped_sequence_and_its_end(app, clock, hooks):
    def autoscale():
        for _ in range(5):
            if (due_at := app.run(burst=True).next_due_at) is None:
                return
            assert app.operations.due().next_due_at == due_at
            clock.advance_to(due_at)
        raise AssertionError("the fleet never scales to zero")

    stop_sequence(app)
    with use_hints(HintBuilder.from_options({"ledger": "postgresql://shop:hunter2@db/shop"})):
        autoscale()
    [opened] = received(hooks)
    assert (opened["code"], opened["waiting"], opened["blockers"][0]["tenant"]) == ("sequence_stopped", 2, "acme")
    assert opened["command"].startswith("redrive --ledger postgresql://shop@db/shop ")
    assert "PGPASSWORD" in opened["remedy"]
    app.cancel(**ANY_DELIVERY, dead=True, reason="obsolete")
    autoscale()
    assert statuses(hooks) == ["opened", "resolved"]
    assert app.operations.verify().problems == ()
    jobs = execute(app.url, "SELECT tenant, payload FROM {s}delivery WHERE handler <> 'job'")
    assert [(tenant, b"acme" in bytes(payload)) for tenant, payload in jobs] == [(ALERT_TENANT, False)] * 2


@pytest.mark.critical
def test_simultaneous_workers_record_and_lease_a_notice_once(app, clock, incidents):
    survey_after(app, clock, 0)
    clock.advance(30)
    barrier = threading.Barrier(2, timeout=DEADLINE_S)

    def survey(tx, now):
        barrier.wait()
        return young_report(now, incidents)

    def work(_):
        with create_app(app.url, clock) as other:
            store.record_survey(other.ledger, survey)
            barrier.wait()
            return len(store.lease_notices(other.ledger, 8, 30_000_000))

    with ThreadPoolExecutor(2) as threads:
        assert sum(threads.map(work, range(2))) == 1


@pytest.mark.critical
def test_notice_of_a_killed_worker_is_sent_by_another(app, clock, hooks, incidents):
    survey_after(app, clock, 0)
    clock.advance(30)
    store.record_survey(app.ledger, duty.survey_for_alerts)
    assert store.lease_notices(app.ledger, 8, 30_000_000)
    clock.advance(31)
    asyncio.run(app.ledger.reap(10, [0.5], []))
    survey_after(app, clock, 10, 10)
    assert (statuses(hooks), app.operations.verify().problems) == (["opened"], ())


def test_failed_notice_is_retried_before_its_resolution_without_revealing_the_url(app, clock, hooks, incidents, caplog):
    caplog.set_level("DEBUG")
    survey_after(app, clock, 0)
    for hooks.answers[SECRET_PATH] in (500, 404, 410, 429, 0, 200):
        survey_after(app, clock, 120)
        incidents.clear()
    survey_after(app, clock, 10, 10)
    assert statuses(hooks) == ["opened"] * 6 + ["resolved"]
    assert len({headers["webhook-id"] for _, headers, _ in hooks.seen}) == 2
    assert app.operations.verify().problems == ()
    assert "s3cr3t" not in caplog.text
    if app.url.startswith("sqlite"):
        files = Path(app.url.removeprefix("sqlite:///")).parent.glob("ledger.db*")
        app.close()
        assert {b"s3cr3t" in file.read_bytes() for file in files} == {False}


@sqlite_only
def test_failing_notices_raise_no_alert_and_need_no_handler(app, clock, hooks):
    hooks.answers[SECRET_PATH] = 500
    stop_sequence(app)
    app.run(burst=True)
    survey_after(app, clock, *[120] * 12)
    assert (len(hooks.seen), len({notice["id"] for notice in received(hooks)})) == (12, 1)
    assert app.operations.status().unclaimed == ()


def test_pause_of_all_work_does_not_stop_notices(app, clock, hooks, incidents):
    for gate in (Gate(GateKind.ALL), Gate(GateKind.TENANT, "default")):
        app.pause(**scope_options(gate), reason="maintenance")
    survey_after(app, clock, 0, 30)
    assert (statuses(hooks), app.operations.verify().problems) == (["opened"], ())


def test_handler_gets_notices_in_a_dedicated_worker_whose_slots_and_limits_are_full(url, clock, incidents, monkeypatch):
    hurry_duties(monkeypatch)
    notices, started, release = [], threading.Event(), threading.Event()
    worker = WorkerSettings(slots=1, threads=1, pools=("reports",), handlers=("hang",), lease_s=600)
    limits = {"all": {"concurrency": 1}, "tenant": {"default": {"max_waiting": 1}}}

    async def main():
        stop = asyncio.Event()
        task = asyncio.create_task(app.work(stop=stop))
        try:
            await until_async(lambda: started.is_set() and execute(url, "SELECT 1 FROM {s}alert_group"))
            await until_async(lambda: clock.advance(1) or notices)
        finally:
            release.set()
            stop.set()
            await task

    with create_app(url, clock, alerts="page", worker=worker, limits=limits) as app:
        app.handler("hang", pool="reports")(lambda context, payload: started.set() or release.wait(120))
        app.handler("page")(lambda context, notice: notices.append((context.handler, notice["summary"])))
        app.init()
        for key in range(3):
            app.enqueue("hang", key=key)
        asyncio.run(main())
    assert notices == [("page", "mail is hanging")]


@sqlite_only
def test_handler_that_hangs_or_raises_is_retried(app, clock, incidents, monkeypatch):
    release = threading.Event()

    @app.handler("page", store_error_message=True)
    def page(context, notice):
        if context.attempt == 1:
            release.wait(NEVER_S)
        elif context.attempt == 2:
            raise KeyError(notice["summary"])

    app.alerts = "page"
    with monkeypatch.context() as patch:
        patch.setattr(sending, "TIMEOUT_S", 0.05)
        survey_after(app, clock, 0, 30)
    survey_after(app, clock, 30, 30, 30)
    release.set()
    attempts = execute(app.url, "SELECT category, message FROM attempt ORDER BY fence")
    assert attempts == [("handler_timeout", None), ("handler_error", None), ("ok", None)]


@sqlite_only
def test_slack_message_keeps_user_text_as_text(app, clock, hooks, incidents):
    name = "``` <!channel> & <http://example.com|here>"
    incidents[:] = [blocker(name)]
    app.alerts = parse_alert_target("slack+" + hooks.url(SECRET_PATH))
    survey_after(app, clock, 0, 30)
    incidents.clear()
    survey_after(app, clock, 10, 30)
    opened, resolved = (message["text"] for message in received(hooks))
    assert not set("<>") & set(opened + resolved)
    _, _, _, command, _ = opened.split("```")
    assert shlex.split(html.unescape(command))[-1] == name


@sqlite_only
@pytest.mark.parametrize(("duration_s", "surveys"), [(0, 12), (3, 2)])
def test_workers_share_surveys_and_rest_after_slow_ones(app, clock, monkeypatch, duration_s, surveys):
    times = []

    def survey(tx, now):
        times.append(now)
        clock.advance(duration_s)
        return young_report(now, [])

    async def main():
        duties = [duty.AlertDuty(app.ledger, app.alerts, app._random, NoticeSettings()) for _ in range(3)]
        for _ in range(60):
            for worker_duty in duties:
                await worker_duty.run_once()
            clock.advance(1)

    monkeypatch.setattr(duty, "survey_for_alerts", survey)
    asyncio.run(main())
    assert len(times) == surveys


def expire_notices(app, clock):
    clock.advance("25h")
    asyncio.run(app.ledger.reap(10, [0.5], []))


@pytest.mark.promise("alerts-named")
@pytest.mark.parametrize(
    ("url", "status", "is_cleared"), [("postgres", 503, False), ("sqlite", 404, True)], indirect=["url"]
)
def test_notice_that_expired_is_sent_when_the_receiver_returns(app, clock, hooks, incidents, status, is_cleared):
    hooks.answers[SECRET_PATH] = status
    survey_after(app, clock, 0, 30)
    for _ in range(2):
        expire_notices(app, clock)
        if is_cleared:
            app.cancel(**ANY_DELIVERY, dead=True, reason="seen")
        survey_after(app, clock, 30)
    hooks.answers.clear()
    hooks.seen.clear()
    survey_after(app, clock, 120, "2h")
    incidents.clear()
    survey_after(app, clock, 30, 30)
    assert [(notice["status"], notice["update"]) for notice in received(hooks)] == [("opened", 0), ("resolved", 0)]


@sqlite_only
def test_alert_that_ends_before_its_receiver_hears_of_it_sends_no_resolution(app, clock, hooks, incidents):
    hooks.answers[SECRET_PATH] = 503
    survey_after(app, clock, 0, 30)
    incidents.clear()
    survey_after(app, clock, 30, 30)
    expire_notices(app, clock)
    hooks.seen.clear()
    survey_after(app, clock, 30, 30)
    assert (received(hooks), execute(app.url, "SELECT name FROM alert_group")) == ([], [("tracker",)])


def fail(error):
    def raise_error(*arguments):
        raise error

    return raise_error


@pytest.mark.promise("alerts-own-faults")
@pytest.mark.parametrize(
    ("url", "target", "error", "codes"),
    [
        ("postgres", (FailureHistory, "read_failures"), LedgerError("timeout"), ["sequence_stopped"]),
        ("sqlite", (FailureHistory, "read_failures"), ZeroDivisionError(), ["sequence_stopped"]),
        ("sqlite", (duty, "survey_for_alerts"), LedgerError("timeout"), []),
    ],
    indirect=["url"],
)
def test_failed_search_stops_no_other_notice_and_is_reported_until_one_succeeds(
    url, clock, hooks, monkeypatch, caplog, target, error, codes
):
    log = logging.getLogger("redrive")

    def poll(times):
        async def main():
            for _ in range(times):
                await worker_duty.run_once()
                clock.advance(10)

        asyncio.run(main())
        checks = run("--ledger", url, "--environment", "production", "check", "-o", "json").json["checks"]
        log.propagate = True  # the CLI has changed these
        log.setLevel(logging.NOTSET)
        [state] = [check["state"] for check in checks if check["check"] == "production: alerts"]
        return state == "ok", "recovered" in caplog.text

    with create_app(url, clock, alerts=hooks.url(SECRET_PATH), environment="production") as app:
        app.init()
        stop_sequence(app)
        app.run(burst=True)
        monkeypatch.setattr(Redrive, "__init__", partialmethod(Redrive.__init__, clock=clock))  # for the CLI
        worker_duty = duty.AlertDuty(app.ledger, app.alerts, app._random, NoticeSettings())
        with monkeypatch.context() as patch:
            patch.setattr(*target, fail(error))
            clock.advance("1m")
            assert poll(15) == (False, False)
            assert [notice["code"] for notice in received(hooks)] == codes
            assert any(record.levelname == "ERROR" for record in caplog.records)
        assert poll(10) == (True, True)
