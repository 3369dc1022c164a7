"""When alerts open and resolve, given a series of health reports."""

import random

import pytest
from tests.alerts.rig import blocker, report

from redrive.alerts.tracking import AlertGroup, group_incidents
from redrive.domain.units import DAY, SECOND

pytestmark = pytest.mark.promise("alerts-bounded")


class Timeline:
    def __init__(self):
        self.now, self.states = 10 * DAY, {}

    def run(self, seconds, blockers=(), *, complete=True, step=10):
        """Report the same blockers for a while, and return the notices."""
        endpoint_ids = {incident.name for incident in blockers if incident.name.startswith("dst_")}
        notices, grouped = [], group_incidents(report(self.now, blockers), endpoint_ids)
        for _ in range(seconds // step):
            self.now += step * SECOND
            for name in self.states.keys() | grouped.keys():
                group = AlertGroup.from_json(self.states[name]) if name in self.states else AlertGroup(name=name)
                group.observe(grouped.get(name, {}), self.now, complete=complete)
                notices.append(group.next_notice(grouped.get(name, {}), "production", self.now))
                self.states[name] = group.to_json()
        return list(filter(None, notices))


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


def test_brief_incidents_and_warnings_raise_nothing(timeline):
    pause = blocker("mail", "paused", severity="warning")
    for _ in range(5):
        assert timeline.run(30, [pause, blocker("mail", "unserved")]) + timeline.run(10, [pause]) == []


@pytest.mark.slow
@pytest.mark.parametrize("code", ["failing", "secrets_expired"])
def test_ten_thousand_endpoints_give_one_alert_and_a_small_state(timeline, code):
    [opened] = timeline.run(120, endpoints(range(10_000), code))
    assert (opened["count"], opened["waiting"], len(opened["blockers"])) == (10_000, 70_000, 5)
    assert len(str(timeline.states)) < 5000
    assert [notice["status"] for notice in timeline.run(600)] == ["resolved"]


@pytest.mark.slow
def test_slowly_spreading_outage_gives_a_handful_of_alerts(timeline):
    failing, counts = endpoints(range(10_000)), [2**power for power in range(15)]
    notices = [notice for count in (*counts, *reversed(counts)) for notice in timeline.run(60, failing[:count])]
    assert [notice["status"] for notice in notices + timeline.run(600)] == ["opened"] * 5 + ["resolved"] * 5


@pytest.mark.slow
def test_churn_of_customer_endpoints_neither_spams_nor_delays_other_incidents(timeline):
    rng, notices = random.Random(1), []
    for _ in range(144):  # one day
        notices += timeline.run(600, endpoints(rng.sample(range(10_000), rng.randrange(4))), step=150)
    current = endpoints(range(3))
    assert len(notices + timeline.run(60, current)) <= 7
    for new in (
        blocker("mail"),
        blocker("export"),
        blocker("mail", "failing"),
        blocker("export", "failing"),
        blocker("crm", "failing", "destination", "default"),
    ):
        current.append(new)
        assert [notice["summary"] for notice in timeline.run(40, current)] == [new.summary]
    assert [notice["count"] for notice in timeline.run(40, current + endpoints(range(3, 3000)))] == [3000]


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


def test_stream_of_new_incidents_is_rate_limited_and_none_is_lost(timeline):
    stopped = [blocker(str(number), "sequence_stopped", "sequence", "acme") for number in range(14)]
    notices = [notice for count in range(1, 15) for notice in timeline.run(60, stopped[:count])]
    assert [notice["count"] for notice in notices] == [1] * 5
    assert [notice["count"] for notice in timeline.run(120, stopped)] == [9]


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
