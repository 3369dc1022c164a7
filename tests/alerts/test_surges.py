"""A rise in a subject's share of failures is announced once, whatever is already open. Steady failure is not."""

import asyncio
import itertools
import json
import re
import threading
from dataclasses import replace
from functools import partialmethod

import pytest
from tests.alerts.rig import plan_command, survey_after
from tests.support.cli_rig import run
from tests.support.failing_jobs import BUG
from tests.support.ledger_verbs import ANY_DELIVERY
from tests.support.policies import full_policy
from tests.support.reads_support import BUSY, OK, REFUSED

from redrive import DestinationSettings, Event, JobSpec, Redrive, __version__
from redrive.alerts.surges import history
from redrive.domain.delivery import AttemptCompletion
from redrive.domain.units import MINUTE, SECOND
from redrive.ledger.statements import sql
from redrive.ledger.tables.retention import RetentionRules
from redrive.ledger.times import format_iso
from redrive.operations.replays.preview import Selection
from redrive.runtime.expected_causes import review_expected_causes
from redrive.testing import Clock
from redrive.worker.lanes import Lanes
from redrive.worker.tally import WorkerStatistics

pytestmark = [pytest.mark.slow, pytest.mark.promise("alerts-surges")]
sqlite_only = pytest.mark.parametrize("url", ["sqlite"], indirect=True)
TENANTS = [f"tenant{number}" for number in range(20)]
ROUTES = [(handler, 1) for handler in ("mail", "seal", "sign", "webhook")]


class Mailer:
    """Records outcomes and statistics as a worker would, and collects the notices."""

    def __init__(self, app, clock):
        self.app, self.clock, self.notices, self._keys, self._read = app, clock, [], itertools.count(), 0
        app.handler("page")(lambda context, notice: self.notices.append(notice))
        app.init()
        self._worker = app.ledger.transact_sync(
            lambda tx, now: tx.rows(
                sql("worker_insert"), ("w", "h", 1, __version__, json.dumps(ROUTES), now, 100, None)
            )
        )[0][0]

    def send(self, tenants, outcome=OK, handler="mail", **options):
        options["policy"] = full_policy(base="1h", cap="1h")
        self.app.enqueue_many(
            [JobSpec(handler, {}, next(self._keys), tenant, **options) for tenant in tenants], allow_unknown=True
        )
        asyncio.run(self._attempt(outcome))

    def run_minutes(self, minutes, failing, succeeding, attempts=3):
        """Send jobs each minute, of which some fail every attempt, and return the notices' codes."""
        codes, policy = [], full_policy(max_attempts=attempts, base="40s", cap="40s")
        for _ in range(minutes):
            self.app.enqueue_many(
                [
                    JobSpec("mail", {}, key, f"user{key}", policy=policy)
                    for key in itertools.islice(self._keys, failing)
                ],
                allow_unknown=True,
            )
            asyncio.run(self._attempt(BUG))
            self.send((TENANTS * 5)[:succeeding])
            codes += self.news(20)
        return codes

    def lose(self, minutes, failing, succeeding):
        """Reject some jobs each minute, each for another tenant, and return the notices' codes."""
        codes = []
        for _ in range(minutes):
            self.send([f"user{next(self._keys)}" for _ in range(failing)], REFUSED)
            self.send((TENANTS * 5)[:succeeding])
            codes += self.news(20)
        return codes

    def publish(self, tenants, outcome=OK, event_type="order.paid"):
        self.app.publish_many([Event(event_type, {}, next(self._keys), tenant=tenant) for tenant in tenants])
        asyncio.run(self._attempt(outcome))

    async def _attempt(self, outcome):
        ledger, statistics = self.app.ledger, WorkerStatistics()
        while leases := (await ledger.claim(self._worker, ROUTES, Lanes(0).wants(100), 60 * SECOND)).leases:
            await ledger.close_attempts(self._worker, [AttemptCompletion.of(item, outcome, 0.99, 9) for item in leases])
            for lease in leases:
                statistics.record_attempt(lease, outcome, 9)
        await ledger.report(self._worker, statistics.drain_report(), self.app.worker_settings.breaker)

    def news(self, delay="1m"):
        """Let time pass, and return the new notices' codes. This worker sends no heartbeats, and so looks stopped."""
        survey_after(self.app, self.clock, delay, 40)
        notices, self._read = self.notices[self._read :], len(self.notices)
        return [notice["code"] if notice["status"] == "opened" else "resolved" for notice in notices]

    def add_endpoints(self, tenants):
        for tenant in tenants:
            self.app.endpoints(tenant).create("https://customer.example/hook")

    def run_usual_hours(self, submit, tenants):
        for tenant in tenants[:3]:
            submit(tenants * 2)
            submit([tenant], REFUSED)
            self.clock.advance("1h")
        assert self.news() == ["dead_letters"]


@pytest.fixture
def mailer(url):
    clock = Clock()
    with Redrive(url, clock=clock, alerts="page", secret_keys=["any text of 32 characters or more"]) as app:
        yield Mailer(app, clock)


def test_outage_behind_a_trickle_is_announced_once_and_does_not_become_usual(mailer, monkeypatch):
    mailer.run_usual_hours(mailer.send, TENANTS)
    for _ in range(2):
        for codes in (["surge"], [], []):
            mailer.send(TENANTS, REFUSED)
            assert mailer.news() == codes
        mailer.send(TENANTS)
        assert mailer.news("20m") == []
    _, first, second = mailer.notices
    assert (first["id"] == second["id"], second["waiting"], second["blockers"][0]["name"]) == (False, 20, "mail")
    replay = plan_command(mailer.app, mailer.clock, second, monkeypatch)
    assert (replay.selected, 10 <= replay.halt_percent <= 20) == (60, True)


@sqlite_only
def test_command_includes_the_failures_of_the_minute_in_which_the_outage_began(mailer):
    mailer.run_usual_hours(mailer.send, TENANTS)
    mailer.clock.advance_to((mailer.clock() // MINUTE + 1) * MINUTE)
    mailer.send(TENANTS * 2)
    mailer.clock.advance(52)
    began_at = mailer.clock()
    mailer.send(TENANTS[:3], REFUSED)
    mailer.clock.advance(10)
    mailer.send(TENANTS, REFUSED)
    assert mailer.news() == ["surge"]
    since = re.search(r"--since (\S+)", mailer.notices[-1]["command"])[1]
    assert since == format_iso(began_at)


@sqlite_only
def test_acknowledged_dead_letters_surge_and_the_alert_resolves_after_the_last(mailer):
    mailer.run_usual_hours(mailer.send, TENANTS)
    mailer.send(TENANTS, REFUSED)
    mailer.app.dead_letters.acknowledge(Selection(), reason="known")
    assert sorted(mailer.news()) == ["resolved", "surge"]
    assert mailer.news("10m") + mailer.news() == ["resolved"]


def test_expected_cause_appears_only_in_the_digest_until_it_surges(mailer, monkeypatch):
    monkeypatch.setattr(Redrive, "__init__", partialmethod(Redrive.__init__, clock=mailer.clock))  # for the CLI

    def status():
        review_expected_causes(mailer.app.ledger, threading.Event())
        return run("--ledger", mailer.app.url, "status", "--fail").code

    mailer.run_usual_hours(mailer.send, TENANTS)
    mailer.app.dead_letters.acknowledge(Selection(), reason="routine", expected=True)
    assert mailer.news() + mailer.news() == ["resolved"]
    mailer.send(TENANTS * 2)
    mailer.send(["tenant9"], REFUSED)
    assert (mailer.news(), status(), mailer.news("12h")) == ([], 0, ["digest"])
    assert [(entry["code"], entry["waiting"]["count"]) for entry in mailer.notices[-1]["blockers"]] == [
        ("dead_letters", 4)
    ]

    mailer.send(TENANTS, REFUSED)
    assert (status(), mailer.news(), mailer.news()) == (5, ["surge"], [])
    mailer.send(TENANTS)
    assert (mailer.news("20m") + mailer.news(), status()) == (["resolved"], 0)


@sqlite_only
def test_outage_with_retries_of_an_expected_cause_is_announced_before_its_jobs_die(mailer):
    mailer.send(TENANTS * 5)
    mailer.app.enqueue("mail", key="once", policy=full_policy(max_attempts=1), allow_unknown=True)
    asyncio.run(mailer._attempt(BUG))
    mailer.app.dead_letters.acknowledge(Selection(), reason="routine", expected=True)
    codes = mailer.news("1h")
    for _ in range(5):
        mailer.send(TENANTS[:10], BUG)
        codes += mailer.news()
    assert codes == ["surge"]
    review_expected_causes(mailer.app.ledger, threading.Event())
    assert "failing" in [blocker.code for blocker in mailer.app.insight.health().problems]


@sqlite_only
def test_surge_of_one_tenants_expected_failures_is_no_incident_for_another(mailer):
    mailer.run_usual_hours(mailer.send, TENANTS)
    mailer.app.dead_letters.acknowledge(Selection(), reason="routine", expected=True)
    for _ in range(6):
        mailer.send(TENANTS[:6])
        mailer.send(["tenant7"] * 3, REFUSED)
        mailer.clock.advance("100s")
    review_expected_causes(mailer.app.ledger, threading.Event())
    reports = [mailer.app.insight.health(tenant=tenant) for tenant in (None, "tenant7", "tenant1")]
    assert [report.healthy for report in reports] == [False, False, True]


def test_one_tenants_cluster_is_no_surge_but_its_outage_is(mailer):
    mailer.run_usual_hours(mailer.send, TENANTS)
    mailer.send(["tenant5"] * 30, REFUSED)
    assert mailer.news() + mailer.news("10m") == []
    codes = []
    for _ in range(6):
        mailer.send(TENANTS[:6])
        mailer.send(["tenant7"] * 3, REFUSED)
        codes += mailer.news()
    assert (codes, mailer.notices[-1]["blockers"][0]["tenant"]) == (["surge"], "tenant7")
    assert "--tenant tenant7" in mailer.notices[-1]["command"]
    rows = mailer.app.ledger.read_sync(lambda tx: tx.rows(sql("alert_groups")))
    assert "tenant7" not in "".join(row[2] or "" for row in rows)


@sqlite_only
@pytest.mark.parametrize(("failing_tenants", "expected"), [(5, []), (20, ["surge"])])
def test_batch_that_partly_fails_for_many_tenants_is_a_surge(mailer, failing_tenants, expected):
    mailer.run_usual_hours(mailer.send, TENANTS)
    mailer.send(TENANTS * 15)
    mailer.send(TENANTS[:failing_tenants] * (160 // failing_tenants), REFUSED)
    assert mailer.news() == expected


@sqlite_only
def test_burst_of_a_single_tenant_application_is_a_surge(mailer):
    mailer.run_usual_hours(mailer.send, ["default"] * 20)
    mailer.send(["default"] * 20, REFUSED)
    assert mailer.news() + mailer.news() == ["surge"]


def test_outage_with_retries_is_one_alert(mailer):
    mailer.send(TENANTS * 3)
    codes = mailer.news()
    for _ in range(5):
        mailer.send(TENANTS[:10], BUSY)
        codes += mailer.news()
    assert codes == ["failing"]


@sqlite_only
def test_outage_is_announced_while_a_flaky_dependency_keeps_an_alert_open(mailer):
    mailer.send(TENANTS[:6], BUSY)
    assert mailer.news() == ["failing"]
    for _ in range(3):
        mailer.send(TENANTS * 2)
        mailer.send(TENANTS[:2], BUSY)
        assert mailer.news("3m") == []
    codes = []
    for _ in range(4):
        mailer.send(TENANTS, BUSY)
        codes += mailer.news()
    assert codes == ["surge"]


@pytest.mark.parametrize(("url", "attempts"), [("postgres", 3), ("sqlite", 6)], indirect=["url"])
def test_trickle_with_retries_is_announced_once_and_hides_no_surge(mailer, attempts):
    codes = mailer.run_minutes(25, 1, 19, attempts)
    assert (codes[-1], codes.count("failing") <= 1, len({notice["id"] for notice in mailer.notices})) == (
        "dead_letters",
        True,
        1,
    )
    assert mailer.run_minutes(10, 7, 13, attempts) == ["surge"]
    assert 3 < float(re.search(r"usual ([\d.]+)%", mailer.notices[-1]["summary"])[1]) < 8


@sqlite_only
@pytest.mark.parametrize("loss", ["scan", "replay", "retention"])
def test_earlier_dead_letters_that_are_gone_still_count_as_usual(mailer, monkeypatch, loss):
    def run_hour():
        mailer.send(TENANTS * 5)
        mailer.clock.advance("5m")
        for tenant in TENANTS[:2]:
            mailer.send(TENANTS)
            mailer.send([*TENANTS[2:11], tenant], REFUSED)
            mailer.clock.advance("5m")
        mailer.clock.advance("45m")

    for _ in range(4):
        run_hour()
    if loss == "scan":
        monkeypatch.setattr(history, "_MAX_SCANNED", 10)
    elif loss == "replay":
        mailer.app.ledger.transact_sync(lambda tx, now: tx.run("UPDATE dead_letter SET state = 'redriven'"))
    else:
        mailer.app.cancel(**ANY_DELIVERY, dead=True, reason="obsolete")
        mailer.clock.advance("2h")
        mailer.app.operations.purge(RetentionRules(dead="1h", cancelled="1h"), actor="test")
    mailer.send(TENANTS * 3)
    mailer.send(TENANTS[:10], REFUSED)
    assert "surge" not in mailer.news()


def test_outage_of_the_teams_destination_is_a_surge(mailer):
    mailer.app.destinations.add("crm", DestinationSettings("https://crm.example/hook"))
    mailer.run_usual_hours(mailer.publish, ["default"] * 20)
    mailer.publish(["default"] * 10, REFUSED)
    assert mailer.news() == ["surge"]
    assert mailer.notices[-1]["blockers"][0]["scope"] == "destination"


@pytest.mark.parametrize(("url", "count"), [("sqlite", 2), ("sqlite", 3), ("postgres", 15)], indirect=["url"])
def test_one_dead_endpoint_does_not_hide_that_the_healthy_ones_fail_together(mailer, count):
    dead, *healthy = TENANTS[:count]
    for tenant in (dead, *healthy):
        mailer.app.endpoints(tenant).create("https://customer.example/hook")
    for _ in range(2):
        mailer.publish([dead] * 5, REFUSED)
        mailer.clock.advance("2m")
        mailer.publish(healthy)
        assert mailer.news("1h") == []
    mailer.publish(healthy * 5, REFUSED)
    assert (mailer.news("5m"), mailer.news("5m")) == (["surge"], [])
    assert dead not in {blocker["tenant"] for blocker in mailer.notices[0]["blockers"]}


@sqlite_only
def test_one_failing_endpoint_of_two_is_no_surge_while_the_other_is_idle(mailer):
    for tenant in TENANTS[:2]:
        mailer.app.endpoints(tenant).create("https://customer.example/hook")
    mailer.publish(TENANTS[:2])
    mailer.clock.advance("1h")
    mailer.publish(TENANTS[:1] * 20, REFUSED)
    assert mailer.news("10m") == []


def test_event_type_that_every_endpoint_rejects_is_a_surge_and_so_is_its_spread(mailer):
    mailer.add_endpoints(TENANTS[:6])
    mailer.publish(TENANTS[:6], event_type="order.refunded")
    codes = mailer.news("1h")
    for _ in range(6):
        mailer.publish(TENANTS[:6], REFUSED, "order.refunded")
        mailer.clock.advance(10)
        mailer.publish(TENANTS[:6] * 2)
        codes += mailer.news()
    assert codes == ["surge"]
    assert "order.refunded" in mailer.notices[0]["summary"]
    for event_type in ("order.paid", "order.refunded"):
        mailer.publish(TENANTS[:6], REFUSED, event_type)
    assert (mailer.news("5m"), mailer.notices[-1]["update"]) == (["surge"], 1)


@sqlite_only
@pytest.mark.parametrize(("rejecting", "accepting"), [(1, 0), (5, 7)])
def test_event_type_that_only_some_endpoints_reject_is_no_surge(mailer, rejecting, accepting):
    mailer.add_endpoints(TENANTS)
    mailer.publish(TENANTS)
    mailer.publish(TENANTS[:rejecting] * 5, REFUSED, "order.refunded")
    if accepting:
        mailer.publish(TENANTS[rejecting : rejecting + accepting], event_type="order.refunded")
    assert mailer.news("4m") == []


@sqlite_only
def test_outage_of_the_few_active_endpoints_is_a_surge_however_many_are_idle(mailer):
    active, idle = TENANTS[:3], [f"idle{number}" for number in range(1000)]
    mailer.add_endpoints(active + idle)
    mailer.publish(idle[:10])
    mailer.clock.advance("2d")
    mailer.publish(active)
    mailer.clock.advance("1h")
    mailer.publish(active * 2, REFUSED)
    assert mailer.news("5m") == ["surge"]


@sqlite_only
def test_tenants_that_always_fail_do_not_hide_another_tenants_outage(mailer):
    broken = [f"broken{number}" for number in range(60)]
    mailer.send(broken * 10, REFUSED)
    mailer.send(TENANTS * 10)
    assert mailer.news("1h") == ["dead_letters"]
    for _ in range(2):
        mailer.clock.advance("5m")
        mailer.send(["tenant7"] * 5, REFUSED)
        mailer.clock.advance(10)
        mailer.send(broken, REFUSED)
        mailer.send(TENANTS[:6] * 4)
    assert (mailer.news(), mailer.notices[-1]["blockers"][0]["tenant"]) == (["surge"], "tenant7")


@sqlite_only
def test_dead_endpoint_with_much_traffic_does_not_hide_a_broken_event_type(mailer, monkeypatch):
    monkeypatch.setattr(history, "_MAX_SCANNED", 50)
    mailer.add_endpoints(TENANTS[:7])
    mailer.publish(TENANTS[6:7], REFUSED)
    mailer.clock.advance("2m")
    mailer.publish(TENANTS[:6])
    mailer.clock.advance("1h")
    mailer.publish(TENANTS[:6], REFUSED, "order.refunded")
    mailer.clock.advance(10)
    mailer.publish(TENANTS[:6])
    mailer.publish(TENANTS[6:7] * 60, REFUSED)
    assert mailer.news("4m") == ["surge"]


@pytest.mark.parametrize("subject", ["tenant", "destination", "endpoints"])
@sqlite_only
def test_short_retention_of_successes_causes_no_surge(mailer, subject):
    tenants = TENANTS[:6] if subject == "endpoints" else ["default"]
    if subject == "destination":
        mailer.app.destinations.add("crm", DestinationSettings("https://crm.example/hook"))
    elif subject == "endpoints":
        mailer.add_endpoints(tenants)
    submit = mailer.send if subject == "tenant" else mailer.publish
    for tenant in tenants * (12 // len(tenants)):
        submit(tenants * 2)
        mailer.clock.advance("10m")
        submit([tenant], REFUSED)
        mailer.clock.advance("10m")
    mailer.clock.advance("1h")
    assert mailer.app.operations.purge(RetentionRules(delivered="1h"), actor="test").delivered
    submit(tenants[:1], REFUSED)
    assert "surge" not in mailer.news("4m")


@sqlite_only
def test_outage_of_the_only_event_type_gets_no_update_while_its_deliveries_wait(mailer):
    mailer.add_endpoints(TENANTS[:6])
    mailer.publish(TENANTS[:6], BUSY)
    assert [mailer.news(delay).count("surge") for delay in ("4m", "10m", "10m")] == [1, 0, 0]


@sqlite_only
def test_ended_outage_is_not_announced_again_for_tenants_that_have_sent_nothing_since(mailer):
    mailer.run_usual_hours(mailer.send, TENANTS)
    codes = []
    for _ in range(12):
        mailer.send(TENANTS[:5], REFUSED)
        codes += mailer.news(1)
    for _ in range(3):
        mailer.send(TENANTS[5:] * 2)
        codes += mailer.news(1)
    assert codes == ["surge"]


def test_search_reads_few_of_the_healthy_endpoints(mailer, monkeypatch):
    tenants, read, read_results = [f"shop{number}" for number in range(100)], set(), history.FailureHistory.read_results

    def record(self, anchors, size):
        read.update(anchors)
        return read_results(self, anchors, size)

    monkeypatch.setattr(history.FailureHistory, "read_results", record)
    mailer.add_endpoints(tenants)
    mailer.publish(tenants[:6], REFUSED)
    mailer.publish(tenants[6:])
    assert mailer.news("4m") == []
    assert 6 <= len(read) < 30


@pytest.mark.parametrize(
    ("url", "outcome", "accepting", "surges"),
    [("postgres", BUSY, 1, 1), ("sqlite", REFUSED, 1, 1), ("sqlite", REFUSED, 7, 0)],
    indirect=["url"],
)
def test_rare_event_type_is_judged_by_all_its_endpoints_among_busier_ones(mailer, outcome, accepting, surges):
    tenants = [f"shop{number}" for number in range(50)]
    mailer.add_endpoints(tenants)
    mailer.publish(tenants[:6], outcome, "order.refunded")
    mailer.publish(tenants[6 : 6 + accepting], event_type="order.refunded")
    mailer.publish(tenants)
    assert mailer.news("4m").count("surge") == surges


@pytest.mark.parametrize(
    ("url", "outcome", "accepting", "surges"),
    [
        ("postgres", BUSY, TENANTS[6:7], 1),
        ("sqlite", REFUSED, TENANTS[6:7], 1),
        ("postgres", REFUSED, TENANTS[6:13], 0),
        ("sqlite", BUSY, TENANTS[:6], 0),
    ],
    indirect=["url"],
)
def test_rare_event_type_is_judged_however_many_deliveries_follow(mailer, monkeypatch, outcome, accepting, surges):
    monkeypatch.setattr(history, "_MAX_SCANNED", 10)
    mailer.add_endpoints(TENANTS[:13])
    mailer.publish(TENANTS[:6], outcome, "order.refunded")
    mailer.clock.advance(0.1)
    mailer.publish(accepting, event_type="order.refunded")
    mailer.publish(TENANTS[:13] * 6)
    assert mailer.news("4m").count("surge") == surges


@sqlite_only
def test_retries_at_endpoints_do_not_displace_a_handlers_retrying_jobs(mailer, monkeypatch):
    monkeypatch.setattr(history, "MAX_SAMPLE", 2)
    monkeypatch.setattr("redrive.ledger.stats.failures._newest_seqs", lambda *args: [])
    mailer.add_endpoints(TENANTS[:3])
    mailer.send(TENANTS[:6], BUSY)
    mailer.publish(TENANTS[:3], BUSY)
    mailer.clock.advance("4m")
    report = mailer.app.insight.health()
    arguments = (report.now_at, report.blockers, report.now_at)
    assert len(mailer.app.ledger.read_sync(lambda tx: history.FailureHistory(tx, *arguments).read_failures())) == 6


@sqlite_only
def test_steady_failures_that_late_retries_cure_are_no_surge(mailer):
    for _ in range(4):
        mailer.clock.advance("1h")
        mailer.send(TENANTS[:10] * 2)
        mailer.send(TENANTS[10:] * 2, BUSY)
    assert mailer.news("4m") == ["failing"]


@pytest.mark.promise("alerts-named")
@pytest.mark.parametrize(
    ("url", "handler", "outcome"),
    [("postgres", "seal", BUG), ("sqlite", "seal", BUSY), ("sqlite", "mail", BUG)],
    indirect=["url"],
)
def test_surge_of_a_service_does_not_hide_another_handler_or_cause(mailer, handler, outcome):
    mailer.send(TENANTS * 2, destination="jobs")
    mailer.clock.advance("1h")
    for name in ("mail", "sign"):
        mailer.send([f"{name}{number}" for number in range(3)], REFUSED, name, destination="jobs")
    assert (mailer.news(), mailer.notices[0]["blockers"][0]["scope"]) == (["surge"], "destination")
    mailer.send(TENANTS[:6], outcome, handler, destination="jobs")
    assert (mailer.news(), mailer.notices[-1]["blockers"][0]["name"]) == (["failing"], handler)


@pytest.mark.promise("alerts-named")
@sqlite_only
def test_second_error_of_a_failing_handler_is_named(mailer):
    mailer.send(TENANTS[:6], BUSY)
    assert mailer.news() == ["failing"]
    mailer.send(TENANTS[6:12], replace(BUG, error="ValueError"))
    assert (mailer.news(), "ValueError" in mailer.notices[-1]["summary"]) == (["failing"], True)


@pytest.mark.promise("alerts-named")
@pytest.mark.parametrize(("url", "is_expected"), [("postgres", False), ("sqlite", True)], indirect=["url"])
def test_small_surge_does_not_hide_a_large_one(mailer, monkeypatch, is_expected):
    mailer.send(TENANTS * 25)
    mailer.send(["tenant0"], REFUSED)
    if is_expected:
        mailer.app.dead_letters.acknowledge(Selection(), reason="routine", expected=True)
    mailer.news("1h")
    assert mailer.lose(6, 2, 38) == ["surge"]
    assert mailer.lose(3, 4, 36) == []
    assert mailer.lose(6, 14, 26) == ["surge"]
    small, large = mailer.notices[-2:]
    assert (large["id"] == small["id"], large["update"], large["since_at"]) == (False, 0, small["since_at"])
    assert plan_command(mailer.app, mailer.clock, large, monkeypatch).selected == 12 + 12 + 84


@sqlite_only
@pytest.mark.parametrize("delay", ["20s", "3h"])
def test_command_and_usual_share_cover_the_whole_rise(mailer, monkeypatch, delay):
    mailer.send(TENANTS * 10)
    mailer.clock.advance("1h")
    with monkeypatch.context() as patch:
        patch.setattr(mailer.app, "alerts", None)
        mailer.lose(10, 7, 13)
        mailer.clock.advance(delay)
        mailer.lose(1, 7, 13)
    assert mailer.lose(2, 18, 2)[0] == "surge"
    assert "usual 0.0%" in mailer.notices[0]["summary"]
    assert plan_command(mailer.app, mailer.clock, mailer.notices[0], monkeypatch).selected == 77 + 36


@sqlite_only
@pytest.mark.parametrize(("others", "tenant"), [(0, "tenant5"), (3, "tenant5"), (60, None)])
def test_surge_names_the_tenant_that_explains_it(mailer, others, tenant):
    mailer.run_usual_hours(mailer.send, TENANTS)
    mailer.send(["tenant5"] * 150 + [f"user{number}" for number in range(others)], REFUSED)
    mailer.send(TENANTS * 2)
    assert mailer.news() == ["surge"]
    notice = mailer.notices[-1]
    assert (notice["blockers"][0]["tenant"], "tenant5" in notice["summary"]) == (tenant, bool(tenant))
    assert notice["blockers"][0].keys() == mailer.notices[0]["blockers"][0].keys()


def test_search_reads_a_bounded_number_of_events_and_failures(mailer, monkeypatch):
    monkeypatch.setattr(history, "_MAX_RETRYING", 3)
    mailer.add_endpoints(TENANTS[:6])
    mailer.publish(TENANTS[:6], REFUSED)
    mailer.publish(TENANTS[:6])

    def read(tx):
        reads = history.FailureHistory(tx, mailer.clock(), [], mailer.clock())
        return len(reads.read_successes("order.paid", 0)), len(reads.read_endpoint_failures())

    assert mailer.app.ledger.read_sync(read) == (3, 3)
