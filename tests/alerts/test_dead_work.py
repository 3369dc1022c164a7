"""Dead work raises an alert, and no alert resolves while the work that it is about is unsettled."""

import asyncio
import itertools
import re
import shlex
from dataclasses import replace
from functools import partialmethod

import pytest
import sqlalchemy
from tests.alerts.rig import survey_after
from tests.support.cli_rig import ok, run
from tests.support.duties import run_duties
from tests.support.engine_support import running_worker
from tests.support.exposition import read
from tests.support.policies import full_policy
from tests.support.reads_support import REFUSED
from tests.support.waiting import NEVER_S, until_async

from redrive import DestinationSettings, Permanent, Redrive, WorkerSettings, __version__
from redrive.domain.delivery import AttemptCompletion
from redrive.domain.selectors import without_none
from redrive.domain.units import SECOND
from redrive.health.blockers import dead_work
from redrive.health.metrics import render_metrics
from redrive.ledger.integrity.verify import verify
from redrive.ledger.statements import sql
from redrive.ledger.stats.duties import DutyKind
from redrive.logs import JSON_FIELDS
from redrive.operations.replays.preview import Selection
from redrive.testing import Clock
from redrive.worker import engine
from redrive.worker.lanes import Lanes

pytestmark = [pytest.mark.slow, pytest.mark.promise("alerts-dead-work")]
sqlite_only = pytest.mark.parametrize("url", ["sqlite"], indirect=True)
DIED, SETTLED = ("opened", "dead_letters"), ("resolved", "dead_letters")
DIGEST = ("opened", "digest")


class Shop:
    """An application whose jobs raise ``error``, if it is set."""

    def __init__(self, app, clock):
        self.app, self.clock, self.notices, self.error = app, clock, [], Permanent
        self._keys, self._read = itertools.count(), 0
        app.handler("page")(lambda context, notice: self.notices.append(notice))
        app.handler("charge", idempotent=True)(self._charge)
        app.init()

    def _charge(self, context, payload):
        if self.error:
            raise self.error("declined")

    def enqueue(self, count=1, tenant="acme", **policy):
        options = {"tenant": tenant, "policy": full_policy(**policy)}
        return [self.app.enqueue("charge", key=next(self._keys), **options).delivery_id for _ in range(count)]

    def run(self, count=0, **policy):
        ids = self.enqueue(count, **policy)
        self.app.run(burst=True)
        return ids

    def claim(self, handler):
        ledger, routes = self.app.ledger, f'[["{handler}",1]]'
        [(worker,)] = ledger.transact_sync(
            lambda tx, now: tx.rows(sql("worker_insert"), ("w", "h", 1, __version__, routes, now, 100, None))
        )
        return worker, asyncio.run(ledger.claim(worker, [(handler, 1)], Lanes(0).wants(100), 60 * SECOND)).leases

    def answer_webhooks(self, outcome, *tenants):
        """Publish an event for each tenant, and record its outcome without sending it."""
        for tenant in tenants:
            self.app.publish("order.paid", {}, event_id=next(self._keys), tenant=tenant)
        worker, leases = self.claim("webhook")
        completions = [AttemptCompletion.of(lease, outcome, 0.5, 1000) for lease in leases]
        asyncio.run(self.app.ledger.close_attempts(worker, completions))

    def acknowledge(self, ids=None):
        return self.app.dead_letters.acknowledge(Selection(**without_none(deliveries=ids)), reason="known")

    def news(self, delay=40):
        """Let time pass, and return the notices since the last call."""
        survey_after(self.app, self.clock, 40, delay)
        notices, self._read = self.notices[self._read :], len(self.notices)
        return [(notice["status"], notice["code"]) for notice in notices]


@pytest.fixture
def shop(url):
    clock = Clock()
    with Redrive(url, clock=clock, alerts="page", secret_keys=["any text of 32 characters or more"]) as app:
        yield Shop(app, clock)


def test_one_dead_letter_alerts_until_it_is_acknowledged_and_again_if_its_replay_dies(shop):
    shop.run(1)
    shop.error = None
    shop.run(5)
    assert (shop.news(), shop.news("2h")) == ([DIED], [])
    reports = [shop.app.insight.health(tenant=tenant) for tenant in ("acme", "hooli")]
    assert [[blocker.severity for blocker in report.blockers] for report in reports] == [["incident"], []]
    assert (shop.acknowledge(), shop.acknowledge()) == (1, 0)
    assert shop.news() == [SETTLED]
    shop.error = Permanent
    shop.app.recover(handler="charge", reason="fixed")
    shop.run()
    assert shop.news() == [DIED]
    assert shop.app.operations.verify().problems == ()


@pytest.mark.promise("error-codes")
def test_expected_database_error_does_not_hide_one_with_another_code(shop, url, caplog):
    engine = sqlalchemy.create_engine(
        url.replace("postgresql:", "postgresql+psycopg:").replace("ledger.db", "shop.db"), poolclass=sqlalchemy.NullPool
    )
    with engine.begin() as connection:
        connection.exec_driver_sql("CREATE TABLE orders (number int NOT NULL UNIQUE)")

    @shop.app.handler("order", max_attempts=1)
    def order(context, number):
        with engine.begin() as connection:
            connection.execute(sqlalchemy.text("INSERT INTO orders VALUES (:number), (:number)"), {"number": number})

    def news_after(number):
        shop.app.enqueue("order", number)
        shop.run()
        return shop.news()

    assert news_after(1) == [DIED]
    shop.app.dead_letters.acknowledge(Selection(), reason="duplicates", expected=True)
    assert [news_after(2), news_after(None)] == [[SETTLED], [DIED]]

    def count(error):
        return len(ok("--ledger", url, "dead", "list", "--error", error, "--output", "jsonl").lines)

    name, code = "sqlalchemy.exc.IntegrityError", "SQLITE_CONSTRAINT_NOTNULL" if "sqlite" in url else "23502"
    assert [count(error) for error in (name, f"{name}.{code}", "sqlalchemy.exc", name[:-5])] == [3, 1, 0, 0]
    failures = [record for record in caplog.records if record.name == "redrive.jobs.failures"]
    assert {getattr(record, JSON_FIELDS)["error_class"] for record in failures} == {name}


@pytest.mark.critical
@pytest.mark.real_migrations
def test_dead_letter_from_before_the_upgrade_is_a_warning_until_it_is_acknowledged(shop, url):
    shop.run(1)
    table = "dead_letter" if url.startswith("sqlite") else "redrive.dead_letter"
    shop.app.ledger.transact_sync(lambda tx, now: tx.run(f"UPDATE {table} SET acknowledged_at = 0"))
    assert [blocker.severity for blocker in shop.app.insight.health().blockers] == ["warning"]
    assert (shop.acknowledge(), shop.acknowledge()) == (1, 0)
    assert [blocker.severity for blocker in shop.app.insight.health().blockers] == ["info"]


def test_single_attempt_that_loses_its_worker_alerts(shop):
    shop.enqueue(max_attempts=1)
    shop.claim("charge")
    shop.clock.advance(61)
    asyncio.run(shop.app.ledger.reap(10, [0.5], []))
    assert shop.news() == [DIED]
    acknowledge = re.search(r"\(redrive (.*?)\)", shop.notices[0]["remedy"])[1]
    ok("--ledger", shop.app.url, *shlex.split(acknowledge), "--yes")
    assert shop.news() == [SETTLED]


def test_replay_resolves_the_alert_only_when_all_of_it_has_succeeded(shop):
    shop.run(3)
    assert shop.news() == [DIED]
    shop.error = None
    shop.app.recover(handler="charge", reason="fixed")
    for _ in range(3):
        run_duties(shop.app, DutyKind.REPLAYS)
        shop.clock.advance(1)
    assert not shop.app.operations.dead_letters().items
    shop.app.pause(handler="charge", reason="checking")
    assert SETTLED not in shop.news("10m")
    shop.app.resume(handler="charge", reason="checked")
    shop.run()
    assert SETTLED in shop.news()


def test_failing_work_keeps_one_alert_through_a_pause_and_its_death(shop):
    shop.error = KeyError
    *_, newest = ids = shop.run(6, max_attempts=2, base="1h", cap="1h")
    assert shop.news() == [("opened", "failing")]
    shop.app.pause(handler="charge", reason="broken")
    shop.app.cancel(newest, reason="the alert's example")
    assert shop.news("2h") == []
    shop.app.resume(handler="charge", reason="hopeful")
    shop.run()
    assert shop.news() == [DIED]
    shop.acknowledge(ids[1:])
    assert shop.news("10m") == []
    shop.app.cancel(ids[:1], dead=True, reason="obsolete")
    assert shop.news("10m") == [SETTLED]
    assert len({notice["id"] for notice in shop.notices}) == 1


def test_stalled_work_keeps_its_alert_while_held_and_is_reported_when_it_stalls_again(shop):
    shop.error = None
    [job] = shop.enqueue()
    assert shop.news() == [("opened", "no_worker")]
    shop.app.pause(job, reason="checking")
    assert shop.news("1h") == []
    shop.app.resume(job, reason="checked")
    assert shop.news() == [("opened", "no_worker")]
    shop.run()
    assert shop.news("5m") == [("resolved", "no_worker")]


@sqlite_only
def test_rare_failure_is_reported_behind_more_dead_letters_than_status_reads(shop, monkeypatch):
    monkeypatch.setattr(dead_work, "MAX_READ", 2)
    shop.run(3)
    assert shop.news() == [DIED]
    for shop.error, count in ((KeyError, 1), (Permanent, 3)):
        shop.run(count, max_attempts=1)
        shop.clock.advance(1)
    assert shop.news() == [DIED]
    assert (shop.notices[-1]["waiting"], "KeyError" in shop.notices[-1]["summary"]) == (1, True)


@sqlite_only
def test_death_right_after_an_acknowledgement_is_reported(shop):
    shop.run(1)
    assert shop.news() == [DIED]
    for _ in range(2):
        shop.acknowledge()
        shop.run(1)
        assert shop.news("4m") == [DIED]


def test_dead_letters_at_endpoints_wait_for_the_digest_and_hide_no_other_destination(shop):
    for tenant in ("acme", "hooli", "globex"):
        shop.app.endpoints(tenant).create("https://customer.example/hook")
    shop.app.destinations.add("crm", DestinationSettings("https://crm.example/hook"))
    shop.answer_webhooks(REFUSED, "acme", "hooli")
    assert shop.news() == []
    shop.answer_webhooks(REFUSED, "globex", "default")
    assert (shop.news(), shop.news("12h"), shop.news("23h"), shop.news("1h")) == ([DIED], [DIGEST], [], [DIGEST])
    alert, first, second = shop.notices
    assert (first.keys(), first["id"] == second["id"]) == (alert.keys(), False)
    assert [blocker["waiting"]["count"] for blocker in second["blockers"]] in ([3, 1], [1, 3])
    shop.acknowledge()
    assert (shop.news(), shop.news("3d")) == ([SETTLED], [])


@sqlite_only
def test_dead_notice_raises_no_alert(shop):
    @shop.app.handler("refuse")
    def refuse(context, notice):
        shop.notices.append(notice)
        raise Permanent("refused")

    shop.app.alerts = "refuse"
    shop.run(1)
    assert (shop.news(), shop.news("50m"), len(shop.app.operations.dead_letters().items)) == ([DIED], [], 2)
    assert (shop.news("10m"), shop.notices[1]) == ([DIED], shop.notices[0])


def first_notices(shop):
    return [notice["code"] for notice in shop.notices if (notice["status"], notice["update"]) == ("opened", 0)]


@pytest.mark.promise("alerts-named")
@pytest.mark.parametrize(("url", "error"), [("postgres", Permanent), ("sqlite", KeyError)], indirect=["url"])
def test_cause_pages_again_after_three_days_without_it_but_not_every_night(shop, error):
    def run_nights(count, shop_error):
        shop.error, notices = shop_error, []
        for _ in range(count):
            shop.clock.advance("1d")
            shop.run(1, max_attempts=1)
            notices += [notice for notice in shop.news() if notice != DIGEST]
        return notices

    assert [run_nights(*nights) for nights in ((1, error), (1, None), (1, error), (10, None))] == [[DIED], [], [], []]
    assert (run_nights(1, error), run_nights(5, error)) == ([DIED], [])
    assert first_notices(shop).count("dead_letters") == 2
    shop.acknowledge()
    assert shop.news() == [SETTLED] * 2


def test_metrics_do_not_call_an_expected_cause_failing(shop):
    def states():
        return read(render_metrics(shop.app.ledger)).all("redrive_failure_deliveries", "state")

    shop.run(6)
    assert states() == {("failing",): 6}
    shop.app.dead_letters.acknowledge(Selection(), reason="routine", expected=True)
    shop.run(1)
    assert states() == {("expected",): 7}


@sqlite_only
def test_expected_cause_is_not_new_again(shop):
    shop.run(1)
    shop.app.dead_letters.acknowledge(Selection(), reason="routine", expected=True)
    shop.clock.advance("10d")
    shop.run(1)
    assert set(shop.news()) <= {DIGEST}


@pytest.mark.promise("alerts-named")
@pytest.mark.parametrize(("url", "retried_before"), [("postgres", False), ("sqlite", True)], indirect=["url"])
def test_old_dead_letter_does_not_hide_that_its_cause_keeps_a_job_retrying(shop, retried_before):
    def retry(times, max_attempts):
        shop.run(1, max_attempts=max_attempts, base="1m", cap="1m", jitter="none", max_age="2d")
        for _ in range(times):
            shop.clock.advance("1m")
            shop.run()
            shop.news()

    shop.error = KeyError
    retry(3, max_attempts=4 if retried_before else 1)
    assert first_notices(shop) == ["failing" if retried_before else "dead_letters"]
    shop.news("10d")
    shop.notices.clear()
    retry(2, max_attempts=4)
    assert first_notices(shop) == ["failing"]


def outcomes(notice):
    return re.findall("acknowledged|cancelled|recovered", notice["summary"])


def test_moved_line_sends_no_notice_and_its_outcome_is_in_the_resolution(shop):
    ids = []
    for line in (4, 41, 4):
        ids += shop.enqueue()
        worker, (lease,) = shop.claim("charge")
        outcome = replace(REFUSED, status=None, location=f"shop.py:{line} in charge")
        asyncio.run(shop.app.ledger.close_attempts(worker, [AttemptCompletion.of(lease, outcome, 0.5, 1000)]))
        shop.clock.advance(1)
    assert shop.news() == [DIED]
    shop.app.cancel(ids[1:2], dead=True, reason="obsolete")
    shop.acknowledge()
    assert shop.news() == [SETTLED]
    assert outcomes(shop.notices[-1]) == ["acknowledged", "cancelled"]


def test_resolution_names_the_outcomes_of_its_own_dead_letters_and_gives_no_advice(shop):
    shop.run(1)
    shop.error = KeyError
    shop.acknowledge(shop.run(1, max_attempts=1))
    shop.error = Permanent
    cancelled, _ = shop.run(2)
    assert shop.news() == [DIED]
    shop.app.cancel([cancelled], dead=True, reason="obsolete")
    shop.error = None
    shop.app.recover(handler="charge", category="rejected", reason="fixed")
    for _ in range(2):
        shop.clock.advance(1)
        shop.run()
    assert shop.news() == [SETTLED]
    assert outcomes(shop.notices[-1]) == ["cancelled", "recovered"]
    assert not re.search("redrive (recover|dead)", str(shop.notices[-1]))


def test_acknowledged_dead_letters_leave_status_and_the_next_alerts_command(shop, monkeypatch):
    monkeypatch.setattr(Redrive, "__init__", partialmethod(Redrive.__init__, clock=shop.clock))  # for the CLI
    shop.run(2)
    assert shop.news() == [DIED]
    assert run("--ledger", shop.app.url, "status", "--fail").code == 5
    shop.acknowledge()
    assert (shop.news(), outcomes(shop.notices[-1])) == ([SETTLED], ["acknowledged"])
    assert "failing" not in ok("--ledger", shop.app.url, "status", "--fail").out
    shop.run(1)
    assert shop.news() == [DIED]
    ok("--ledger", shop.app.url, *shlex.split(shop.notices[-1]["command"])[1:], "--reason", "fixed", "--yes")
    assert [replay.selected for replay in shop.app.plans.list()] == [1]


@sqlite_only
def test_notice_names_the_only_tenant_until_the_failure_spreads(shop):
    shop.error = KeyError
    for tenant in ("acme", "hooli"):
        shop.run(5, tenant=tenant, max_attempts=2, base="1h", cap="1h")
        assert shop.news() == [("opened", "failing")]
    narrow, wide = shop.notices
    assert "tenant acme" in narrow["summary"]
    assert "--tenant acme" in narrow["command"]
    assert narrow["blockers"][0]["tenant"] == "acme"
    assert (wide["id"], "acme" in str(wide)) == (narrow["id"], False)


def test_job_that_a_deploy_interrupts_keeps_its_lease_and_is_then_reported_as_interrupted(shop, url, monkeypatch):
    monkeypatch.setattr(engine, "FINAL_FLUSH_TIMEOUT_S", NEVER_S)
    app, started = shop.app, []
    settings = WorkerSettings(drain_s=0.01)
    with Redrive(url, environment=app.environment, clock=shop.clock, worker=settings) as old_release:

        @old_release.task(name="export", max_attempts=1)
        async def export():
            started.append(True)
            try:
                await asyncio.Event().wait()
            finally:  # slow cleanup
                await until_async(lambda: not app.operations.workers())

        async def deploy():
            async with running_worker(old_release):
                await until_async(lambda: started)

        job = export.enqueue()
        asyncio.run(deploy())

    def reap():
        asyncio.run(app.ledger.reap(10, [0.5], []))
        return app.show(job.id).disposition

    assert reap() == "leased"
    shop.clock.advance(60)
    assert reap() == "dead"
    (group,) = app.failures.list().groups
    assert (group.category, group.in_doubt) == ("shutdown", True)
    assert "deploy" in group.cause
    assert shop.news() == [DIED]
    assert group.cause in str(shop.notices)
    assert "--drain" in ok("--ledger", url, "--environment", app.environment, "show", job.id).out
    assert verify(app.ledger).problems == ()


@sqlite_only
@pytest.mark.parametrize(("queued", "served"), [("src.app.send", "app.send"), ("app.send", "src.app.send")])
def test_alert_names_both_import_paths_of_a_stranded_task(shop, url, queued, served):
    send = shop.app.task(name=served)(lambda: None)
    with Redrive(url, environment=shop.app.environment, clock=shop.clock) as producer:
        job = producer.task(name=queued)(send.function).enqueue()
    shop.claim(served)
    assert shop.news() == [("opened", "unserved")]
    assert f" {served}," in str(shop.notices)
    remedy = re.search(r"app\.task\(.+?\.function\)", str(shop.notices))[0]
    exec(remedy, {"app": shop.app, "send": send})
    shop.run()
    assert shop.app.show(job.id).disposition == "delivered"
