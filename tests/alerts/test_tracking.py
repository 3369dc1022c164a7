"""When alerts open and resolve, given a series of health reports."""

import json
from dataclasses import fields, replace

import pytest
from tests.alerts.rig import blocker, report

from redrive.alerts.conditions import Condition, Surge, find_conditions, surge_conditions
from redrive.alerts.harm import Example, scope_id
from redrive.alerts.tracking import AlertTracker
from redrive.domain.units import DAY, SECOND
from redrive.ledger.records import Count

pytestmark = pytest.mark.promise("alerts-bounded")


class Timeline:
    def __init__(self):
        self.now, self.state = 10 * DAY, AlertTracker().to_json()
        self.latest, self.examples, self.is_receiver_down = {}, {}, False

    def run(self, seconds, blockers=(), *, complete=True, step=10, surges=()):
        """Report the same blockers for a while, and return the notices."""
        endpoint_ids = {incident.name for incident in blockers if incident.name.startswith("dst_")}
        notices = []
        for _ in range(seconds // step):
            self.now += step * SECOND
            tracker, unsent = AlertTracker.from_json(self.state), self.latest if self.is_receiver_down else ()
            incidents = find_conditions(report(self.now, blockers), tracker.conditions, endpoint_ids, endpoint_ids)
            incidents |= dict(surges)
            tracker.observe(incidents, self.examples, self.now, complete=complete, with_surges=True)
            tracker.end(self.examples, [], self.now, complete=complete)
            notices += tracker.due_notices(incidents, self.latest, unsent, "production", self.now, lambda alert: [])
            self.latest |= {notice["id"]: notice for notice in notices}
            self.state = tracker.to_json()
        return notices


@pytest.fixture
def timeline():
    return Timeline()


def endpoints(numbers, code="failing"):
    return [blocker(f"dst_{number}", code, "destination", f"customer-{number}") for number in numbers]


def test_incident_opens_once_it_has_persisted_and_resolves_once(timeline):
    assert timeline.run(30, [blocker("mail")]) == []
    [opened] = timeline.run(600, [blocker("mail")])
    assert (opened["status"], opened["code"], opened["count"], opened["waiting"]) == ("opened", "hanging", 1, 7)
    [resolved] = timeline.run(600)
    assert (resolved["status"], resolved["id"], resolved["confirmed"]) == ("resolved", opened["id"], True)


def test_rows_that_always_remain_do_not_hide_a_new_problem_of_their_policy(timeline):
    blocked = blocker("notes", "rows_remain", "policy")
    grown, unconfirmed = replace(blocked, summary="blocked rows: 1,004"), replace(blocked, id="blk_unconfirmed")
    assert [len(timeline.run(600, current)) for current in ([blocked], [grown], [grown, unconfirmed])] == [1, 0, 1]


def test_brief_incidents_and_warnings_raise_nothing(timeline):
    pause = blocker("mail", "paused", severity="warning")
    for _ in range(5):
        assert timeline.run(30, [pause, blocker("mail", "unserved")]) + timeline.run(10, [pause]) == []


@pytest.mark.slow
def test_ten_thousand_incidents_give_one_alert_and_a_small_state(timeline):
    [opened] = timeline.run(120, endpoints(range(10_000), "secrets_expired"))
    assert (opened["count"], opened["waiting"], len(opened["blockers"])) == (10_000, 70_000, 5)
    assert len(timeline.state) < 5000
    assert timeline.run(120, endpoints(range(500), "secrets_expired")) == []
    assert [notice["status"] for notice in timeline.run(600)] == ["resolved"]


def test_single_endpoints_and_their_dead_letters_raise_nothing(timeline):
    current = [*endpoints(range(30)), blocker("", "dead_letters", "all")]
    assert timeline.run(600, current) == []
    for new in (blocker("mail"), blocker("invoice", "failing"), blocker("crm", "failing", "destination", "default")):
        current.append(new)
        assert [notice["summary"] for notice in timeline.run(40, current)] == [new.summary]


def test_outage_of_many_tenants_destinations_does_not_hide_the_default_tenants(timeline):
    outage = [blocker(f"jobs-{number}", "failing", "destination", f"customer-{number}") for number in range(150)]
    assert len(timeline.run(120, outage)) == 1
    crm = blocker("crm", "failing", "destination", "default")
    assert [notice["summary"] for notice in timeline.run(40, [*outage, crm])] == [crm.summary]


def test_stages_of_one_outage_are_one_alert(timeline):
    stages = [blocker("crm", code, "destination", "default") for code in ("failing", "breaker_open", "disabled")]
    assert [len(timeline.run(120, [stage])) for stage in stages] == [1, 0, 0]


def test_flapping_is_damped(timeline):
    notices = []
    for _ in range(30):
        notices += timeline.run(60, [blocker("mail")]) + timeline.run(60)
    assert [notice["status"] for notice in notices + timeline.run(120)] == ["opened", "resolved"] * 2


def test_flaky_dependency_soon_keeps_one_alert_open(timeline):
    def run_day():
        flaky = [blocker("sync", "failing")]
        return [item for _ in range(8) for item in timeline.run(120, flaky, step=60) + timeline.run(10_800, step=900)]

    assert [len(run_day()) for _ in range(3)] == [7, 0, 0]
    assert [notice["status"] for notice in timeline.run(90_000, step=9000)] == ["resolved"]


def test_storm_reports_new_incidents_within_five_minutes_until_ten_notices_are_spent(timeline):
    codes, current, minutes, reported = ("hanging", "failing", "unserved", "dead_letters"), [], [], 0
    for minute in range(130):
        if minute < 40:
            current.append(replace(blocker(str(minute), codes[minute % 4]), since_at=timeline.now))
        for notice in timeline.run(60, current if minute < 65 else (), step=30):
            minutes.append(minute)
            assert len(minutes) > 10 or bool(notice["muted_until"]) == (len(minutes) == 10)
            reported += notice["count"] * (notice["status"] == "opened")
        assert reported >= len(current) - 4 or len(minutes) == 10
    assert reported == 40
    assert all(later - earlier > 60 for earlier, later in zip(minutes, minutes[10:], strict=False))
    timeline.run(7200, step=600)
    assert {notice["status"] for notice in timeline.latest.values()} == {"resolved"}


def test_receiver_that_is_down_for_hours_is_owed_at_most_ten_notices(timeline):
    timeline.is_receiver_down, hung = True, [blocker(str(number)) for number in range(15)]
    assert sum(len(timeline.run(3600, hung[:count], step=1800)) for count in range(15)) == 10


def named(notices):
    return [entry["id"] for notice in notices if notice["status"] == "opened" for entry in notice["blockers"]]


@pytest.mark.promise("alerts-named")
@pytest.mark.parametrize("code", ["breaker_open", "hanging", "not_starting", "sequence_stopped"])
def test_incident_that_begins_with_an_alert_about_the_same_work_is_named_in_an_update(timeline, code):
    timeline.examples["dlv_1"] = Example([scope_id("handler", "mail", None)], died_at=0, is_unsettled=False)
    current = [blocker("mail", "failing")]
    [opened] = timeline.run(60, current)
    current.append(replace(blocker("smtp", code, "destination"), delivery="dlv_1"))
    [update] = timeline.run(600, current)
    assert (update["id"], update["code"]) == (opened["id"], code)
    hang = replace(blocker("mail"), since_at=timeline.now)
    assert [(notice["code"], notice["update"]) for notice in timeline.run(60, [*current, hang])] == [("hanging", 0)]


@pytest.mark.promise("alerts-named")
@pytest.mark.parametrize(
    ("code", "count", "earlier"), [("dead_letters", 25, 0), ("failing", 130, 0), ("unserved", 12, 5)]
)
def test_updates_name_the_incidents_that_did_not_fit_and_leave_room_for_new_ones(timeline, code, count, earlier):
    current, notices = [], []
    for number in range(earlier):
        current.append(blocker(f"hung{number}"))
        notices += timeline.run(40, current)
    current += [blocker(str(number), code) for number in range(count)]
    notices += timeline.run(300, current, step=30)
    current.append(blocker("billing", "schedule_stuck", "schedule"))
    late = timeline.run(60, current, step=30)
    assert named(late)[0] == current[-1].id
    notices += late + timeline.run(2 * 3600, current, step=300)
    assert set(named(notices)) == {incident.id for incident in current}
    assert len({notice["id"] for notice in notices}) == earlier + 2
    assert timeline.run(7200, current, step=3600) == []


@pytest.mark.promise("alerts-named")
@pytest.mark.parametrize(("code", "scope"), [("failing", "destination"), ("sequence_stopped", "sequence")])
def test_large_group_hides_neither_a_later_incident_nor_its_own_tripling(timeline, code, scope):
    def begin(numbers):
        timeline.now += SECOND
        return [replace(blocker(f"n{number}", code, scope, f"t{number}"), since_at=timeline.now) for number in numbers]

    current = begin(range(150))
    assert len(timeline.run(60, current)) == 1
    current += begin([150])
    assert named(timeline.run(60, current)) == [current[-1].id]
    current += begin(range(151, 300))
    assert timeline.run(60, current) == []
    current += begin(range(300, 450))
    assert [(notice["update"], notice["count"]) for notice in timeline.run(120, current)] == [(0, 450)]


def test_cause_is_announced_once_however_it_grows_and_ages(timeline):
    notices = []
    for count in range(1, 25):
        timeline.examples["dlv_1"] = Example([], died_at=timeline.now, is_unsettled=True)
        dead = replace(blocker("mail", "dead_letters"), waiting=Count(count), delivery="dlv_1")
        notices += timeline.run(7200, [dead], step=3600)
    assert len(notices + timeline.run(30 * 86_400, [dead], step=86_400)) == 1


def test_alerts_of_0_9_0_continue_without_a_notice(timeline):
    current = [*endpoints(range(3)), blocker("", "dead_letters", "all"), blocker("mail", "dead_letters")]
    keys = "customer destinations/any", "dead_letters all/blk_dead_letters_", "dead_letters own/blk_with_a_line"
    stored = {"first_seen_at": DAY, "since_at": SECOND, "last_died_at": DAY, "resolve_after_us": 30 * SECOND}
    stored |= {"scopes": [scope_id("handler", "mail", None)], "dead_count": 3, "has_grown": True, "reminders": 2}
    conditions = {key: {"key": key, "alert_id": key, **stored} for key in keys}
    alerts = {key: {"opened_at": DAY, "notified_at": DAY, "has_digest": True} for key in keys}
    tracker = AlertTracker.from_json(json.dumps({"conditions": conditions, "alerts": alerts}))
    names = {incident.name for incident in current[:3]}
    incidents = find_conditions(report(timeline.now, current), tracker.conditions, names, names)
    tracker.observe(incidents, {}, timeline.now, complete=True, with_surges=True)
    tracker.join_alerts(Condition.renames)
    timeline.state = tracker.to_json()
    assert timeline.run(600, current) == []
    assert AlertTracker.from_json(timeline.state).alerts.keys() == set(keys)


def surge(incident, **extent):
    values = {field.name: getattr(incident, field.name) for field in fields(incident)}
    return Surge(**values | {"id": f"surge_{incident.id}"}, **extent)


def mail_surge(share, tenant=None):
    return surge_conditions([surge(blocker("mail", "failing", tenant=tenant), share=share)], [])


@pytest.mark.promise("alerts-named")
def test_surge_opens_an_alert_whenever_it_has_tripled_and_none_resolves_before_it_ends(timeline):
    notices = [timeline.run(600, surges=mail_surge(share)) for share in (0.04, 0.11, 0.13, 0.3, 0.6, 1)]
    assert [[notice["update"] for notice in step] for step in notices] == [[0], [], [0], [], [0], []]
    assert [notice["status"] for notice in timeline.run(60)] == ["resolved"] * 3


@pytest.mark.promise("alerts-named")
def test_surge_that_has_fallen_far_is_announced_when_it_rises_again(timeline):
    shares = (0.4, 0.2, 0.9, 0.04, 0.1, 0.9)
    assert [len(timeline.run(600, surges=mail_surge(share))) for share in shares] == [1, 0, 0, 0, 0, 1]


def test_surge_that_named_one_tenant_gets_an_update_when_it_spreads(timeline):
    notices = timeline.run(60, surges=mail_surge(0.2, "acme")) + timeline.run(600, surges=mail_surge(0.2))
    assert [(notice["update"], notice["blockers"][0]["tenant"]) for notice in notices] == [(0, "acme"), (1, None)]


@pytest.mark.parametrize(("victim", "tenant"), [("surge_blk_failing_mail", None), ("", "acme")])
def test_surge_of_0_10_0_continues_without_a_notice_until_it_triples(timeline, victim, tenant):
    key = "surge handler/surge_blk_failing_mail"
    stored = {"key": key, "alert_id": "old", "first_seen_at": DAY, "since_at": SECOND, "resolve_after_us": SECOND}
    alerts = {"old": {"opened_at": DAY, "notified_at": DAY}}
    ended = {f"share {key}": (0, 0.1)}
    timeline.state = json.dumps({"conditions": {key: stored | {"victim": victim}}, "alerts": alerts, "ended": ended})
    assert [len(timeline.run(600, surges=mail_surge(share, tenant))) for share in (0.1, 0.4)] == [0, 1]


def test_collected_notice_begins_with_surges_and_new_causes(timeline):
    current = []
    for number in range(5):
        current.append(blocker(str(number)))
        assert len(timeline.run(40, current)) == 1
    current += [blocker("report", "schedule_stuck"), blocker("sync", "dead_letters")]
    surges = surge_conditions([], [surge(endpoint) for endpoint in endpoints(range(8))])
    [notice] = timeline.run(60, current, surges=surges)
    assert [entry["code"] for entry in notice["blockers"][:3]] == ["surge", "dead_letters", "schedule_stuck"]


@pytest.mark.parametrize("subject", ["handler", "endpoints"])
def test_surge_opens_its_own_alert_beside_one_of_0_9_0(timeline, subject):
    if subject == "handler":
        current, key = [blocker("mail", "dead_letters")], "dead_letters own/blk_dead_letters_mail"
        surges = surge_conditions([surge(blocker("mail", "failing"))], [])
    else:
        current, key = endpoints(range(9)), "customer destinations/any"
        surges = surge_conditions([], [surge(endpoint) for endpoint in current[1:]])
    stored = {"key": key, "alert_id": "old", "first_seen_at": SECOND, "since_at": SECOND, "resolve_after_us": SECOND}
    alerts = {"old": {"opened_at": SECOND, "notified_at": SECOND}}
    timeline.state, timeline.latest = (
        json.dumps({"conditions": {key: stored}, "alerts": alerts}),
        {"old": {"update": 0}},
    )
    [notice] = timeline.run(60, current, surges=surges)
    assert (notice["id"] == "old", notice["update"], notice["count"]) == (False, 0, 1 if subject == "handler" else 8)


def test_incomplete_reports_resolve_only_after_a_long_absence(timeline):
    notices = []
    for _ in range(3):  # a sample finds the incident only sometimes
        notices += timeline.run(10, [blocker("mail", "failing")], complete=False) + timeline.run(10, complete=False)
    assert len(notices) == 1
    for _ in range(2):
        assert timeline.run(600, complete=False) + timeline.run(10, [blocker("mail", "failing")], complete=False) == []
    [resolved] = timeline.run(1000, complete=False)
    assert (resolved["status"], resolved["confirmed"]) == ("resolved", False)


def test_cause_that_every_survey_finds_resolves_promptly_in_a_large_backlog(timeline):
    notices = timeline.run(40, [blocker("mail")], complete=False) + timeline.run(40, complete=False)
    assert [(notice["status"], notice["confirmed"]) for notice in notices] == [("opened", True), ("resolved", True)]


def test_clock_repair_does_not_silence_alerts(timeline):
    timeline.run(10, [blocker("mail")])
    timeline.now -= DAY
    assert len(timeline.run(40, [blocker("mail")])) == 1
