"""Statistics by handler, and the console pages that show them."""

import asyncio
import random
import statistics
from collections.abc import Iterable
from types import SimpleNamespace
from typing import Any

import pytest
from tests.support.console_rig import BUSY, HOUR, INVALID, OK, SECOND, ConsoleRig
from tests.support.failing_deploy import deploy, scenario

from redrive import Context, Snooze
from redrive.console.time_charts import overall_throughput
from redrive.domain.actor import Actor, Role
from redrive.domain.breaker import BreakerRules
from redrive.domain.outcome import Outcome
from redrive.domain.units import DAY, MINUTE
from redrive.domain.worker_report import WorkerReport
from redrive.health.handlers import HandlerStatistics
from redrive.ledger.records import Count
from redrive.ledger.stats import handler_backlog
from redrive.worker.counts import AttemptCounters

__all__ = ["scenario"]


def report(
    rig: ConsoleRig, handler: str, attempts: Iterable[tuple[Outcome, int]], worker: int = 1, lost: int = 0
) -> None:
    """Store a worker's report of attempts, each given as (outcome, duration in microseconds)."""
    counters = AttemptCounters()
    lease: Any = SimpleNamespace(
        tenant="acme",
        seq=1,
        handler=handler,
        destination="",
        policy_version=1,
        started_at=0,
        deadline_at=0,
        event_type=None,
    )
    for outcome, duration_us in attempts:
        counters.record_attempt(lease, outcome, duration_us)
    counters.record_lost([(handler, "")] * lost)
    asyncio.run(rig.desk.ledger.report(worker, WorkerReport(handlers=counters.handlers()), BreakerRules()))


@pytest.mark.slow
def test_a_workers_attempts_appear_in_every_range(scenario: ConsoleRig) -> None:
    def invoice(ctx: Context, order: str) -> None:
        if order != "ok":
            raise Snooze("1m") if order == "later" else KeyError

    deploy(scenario, ["ok"] * 5 + ["bug"] * 2 + ["later"], invoice)
    scenario.desk.pass_time(SECOND)
    handlers, browser = HandlerStatistics(scenario.app.ledger), scenario.browser(role=Role.VIEWER)
    for since, window_us, periods in (("1h", HOUR, 60), ("24h", DAY, 24), ("7d", 7 * DAY, 168)):
        assert handlers.throughput(window_us)[1] == [(0, 0)] * (periods - 1) + [(5, 2)]
        total = handlers.detail("invoice", window_us).total
        assert (total.succeeded, total.failed, total.categories) == (5, 2, {"handler_error": 2})
        for path in ("/handlers", "/handlers/invoice"):
            assert "5 succeeded and 2 failed" in browser.get(path, params={"since": since}).text
    assert browser.get("/handlers?since=2y").status_code == 422
    assert browser.get("/handlers/%00").status_code == 422


@pytest.mark.slow
@pytest.mark.critical
def test_reports_of_several_workers_add_up_and_quantiles_are_within_ten_percent(scenario: ConsoleRig) -> None:
    generator = random.Random(1)
    durations = [round(generator.lognormvariate(11, 1.5)) for _ in range(1200)]
    for index in range(12):
        report(scenario, "mail", [(OK, us) for us in durations[index::12]], worker=index % 3)
        report(scenario, "sync", [(BUSY, SECOND), (INVALID, SECOND)], worker=index % 3, lost=1)
        scenario.desk.pass_time(10 * SECOND)
    handlers = HandlerStatistics(scenario.app.ledger)
    for window_us in (HOUR, DAY):
        mail = handlers.detail("mail", window_us).total
        assert mail.succeeded == sum(mail.histogram.values()) == 1200
        assert mail.median_us == pytest.approx(statistics.median(durations), rel=0.1)
        assert mail.p95_us == pytest.approx(statistics.quantiles(durations, n=20)[-1], rel=0.1)
        categories = handlers.detail("sync", window_us).total.categories
        assert categories == {"http_5xx": 12, "http_4xx": 12, "worker_lost": 12}
        assert [(row.name, row.activity.failed, row.activity.mean_us) for row in handlers.summaries(window_us)] == [
            ("sync", 36, SECOND),
            ("mail", 0, sum(durations) // 1200),
        ]


@pytest.mark.slow
def test_statistics_expire_however_rarely_workers_report(scenario: ConsoleRig) -> None:
    scenario.desk.pass_time(30 * SECOND)
    for _ in range(20):
        scenario.desk.pass_time(12 * HOUR + MINUTE)
        report(scenario, "mail", [], lost=1)
    rows = scenario.desk.ask("SELECT minutes, count(*) FROM @handler_period GROUP BY 1 ORDER BY 1")
    assert rows == [(1, 1), (60, 14)]
    assert scenario.browser().get("/handlers/mail?since=7d").status_code == 200


def test_backlog_is_counted_by_handler_and_capped_counts_are_marked(
    scenario: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    desk, handlers = scenario.desk, HandlerStatistics(scenario.app.ledger)
    desk.register("w2")
    for outcome in (INVALID, INVALID, BUSY):
        desk.attempt(outcome, desk.enqueue(f"ended-{desk.now}").seq)
    due_at = desk.now
    for number in range(7):
        desk.enqueue(f"due-{number}", handler="job" if number else "other")
    scenario.app.pause(scenario.app.operations.search().items[0].id, reason="checking")
    desk.reserve()
    rows = {row.name: row for row in handlers.summaries(HOUR)}
    expected = handler_backlog.HandlerBacklog(Count(4), due_at, Count(5), Count(1), 1, Count(2))
    assert rows["job"].backlog == handlers.detail("job", HOUR).backlog == expected
    assert {name: (row.backlog.due.count, len(row.workers)) for name, row in rows.items()} == {
        "job": (4, 1),
        "other": (1, 0),
        "webhook": (0, 1),
    }
    monkeypatch.setattr(handler_backlog, "MAX_WAITING", 4)
    monkeypatch.setattr(handler_backlog, "MAX_DEAD", 1)
    backlogs = {row.name: row.backlog for row in handlers.summaries(HOUR)}
    assert (backlogs["job"].due, backlogs["job"].dead) == (Count(2, more=True), Count(1, more=True))
    assert (backlogs["other"].due, backlogs["other"].dead) == (Count(1), Count(0, more=True))


@pytest.mark.slow
def test_an_operator_pauses_and_resumes_a_handler_on_its_page(scenario: ConsoleRig) -> None:
    scenario.desk.enqueue("a")
    browser = scenario.browser(role=Role.OPERATOR)
    assert browser.post("/handlers/job/pause", data={"reason": ""}).status_code == 422
    assert 'action="/handlers/job/resume"' in browser.post("/handlers/job/pause", data={"reason": "bug"}).text
    assert scenario.desk.reserve() == []
    assert 'action="/handlers/job/pause"' in browser.post("/handlers/job/resume", data={"reason": "fixed"}).text
    assert len(scenario.desk.reserve()) == 1


@pytest.mark.promise("tenant-scope")
@pytest.mark.parametrize("limits", [{"tenants": ["acme"]}, {"event_types": ["lease.**"]}], ids=["tenant", "event"])
def test_restricted_users_see_no_ledger_wide_statistics(scenario: ConsoleRig, limits: dict[str, Any]) -> None:
    report(scenario, "mail", [(OK, SECOND)])
    browser = scenario.browser("ada", Role.ADMIN, **limits)
    assert [browser.get(path).status_code for path in ("/handlers", "/handlers/mail")] == [403, 403]
    assert "/handlers" not in browser.get("/deliveries").text

    def chart(tenant: str | None = None, **restrictions: Any) -> object:
        actor = Actor("ada", Role.ADMIN, **{name: frozenset(values) for name, values in restrictions.items()})
        visit: Any = SimpleNamespace(app=scenario.app, actor=actor, tenant=tenant)
        return overall_throughput(visit)

    assert chart() is not None
    assert chart(**limits) is chart("acme") is None
