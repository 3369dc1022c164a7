"""Each rule of the busy test's judge can fail, and the background has the failures that it claims."""

import pytest
from tests.outcomes.background import MINUTE, TASKS, Job, ordinary_days
from tests.outcomes.busy_judge import BusyJudge
from tests.outcomes.busy_scenario import BusyScenario, Fault
from tests.outcomes.scenario import DAY, HOUR

START = 2 * DAY


def notice(at, alert_id="outage", *, status="opened", code="surge", name="mail"):
    blocker = {"code": code, "scope": "handler", "name": name, "tenant": None}
    return at, {"id": alert_id, "status": status, "code": code, "blockers": [blocker]}


def broken_rules(*notices, every_s=1, healthy_wait_s=1):
    """Judge an outage of ``mail`` with a failure ``every_s`` seconds, beside one healthy job."""
    jobs = [Job(START, "invoice", "acme"), *(Job(START + number * every_s, "mail", "acme") for number in range(30))]
    background = ordinary_days(0, volume=1, endpoint_count=2)
    scenario = BusyScenario(background, jobs, [Fault("outage", "mail", "errors", START, START + DAY)], [], [4 * DAY])
    attempts = [(job.at, job_id, "errors", 0) for job_id, job in enumerate(jobs) if job_id]
    attempts.append((START + healthy_wait_s, 0, "ok", None))
    observed = {"enqueued_at": [(START, 0)], "attempts": attempts, "schedule_runs": [], "names": {}}
    return set(BusyJudge(scenario, notices=sorted(notices, key=lambda item: item[0]), **observed).violations())


def test_fault_needs_a_notice_within_ten_minutes_or_twenty_failures():
    assert not broken_rules(notice(START + 10 * MINUTE))
    assert broken_rules(notice(START + 11 * MINUTE)) == {"unannounced"}
    assert not broken_rules(notice(START + 19 * HOUR), every_s=HOUR)
    assert broken_rules(notice(START + 20 * HOUR), every_s=HOUR) == {"unannounced"}


@pytest.mark.parametrize("other", [notice(START - 1), notice(START, code="digest"), notice(START, name="invoice")])
def test_earlier_notice_digest_or_other_subject_does_not_announce_a_fault(other):
    assert broken_rules(other) == {"unannounced"}


def test_background_may_send_three_notices_a_day_after_the_first():
    def background(day, count):
        return [notice(day * DAY + number * HOUR, str(number), code="digest") for number in range(count)]

    assert not broken_rules(notice(START), *background(0, 9), *background(1, 3))
    assert broken_rules(notice(START), *background(1, 4)) == {"noisy"}
    assert broken_rules(*(notice(START + number) for number in range(11))) == {"noisy"}


def test_alert_stays_open_during_its_fault():
    assert not broken_rules(notice(START), notice(START + DAY, status="resolved"))
    assert broken_rules(notice(START), notice(START + HOUR, status="resolved")) == {"resolved_early"}


def test_healthy_work_may_wait_two_minutes():
    assert broken_rules(notice(START), healthy_wait_s=121) == {"delayed"}


def test_clusters_keep_the_share_of_rejections():
    background = ordinary_days(0, volume=1, endpoint_count=2)
    background.traffic = {task: background.traffic[task]._replace(rejected_share=0.05) for task in TASKS}
    jobs = background.jobs(8 * HOUR)
    assert {traffic.is_clustered for traffic in background.traffic.values()} == {True, False}
    for task in TASKS:
        rejections = [job.is_rejected for job in jobs if job.subject == task]
        assert sum(rejections) / len(rejections) == pytest.approx(0.05, rel=0.3)
