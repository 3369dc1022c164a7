"""Each rule of the crossed test's judge can fail, and the seeds reach every cell."""

import itertools
from datetime import UTC, datetime

from tests.outcomes.background import MINUTE, Job, ordinary_days
from tests.outcomes.busy_scenario import Fault
from tests.outcomes.cells import HARMS, INAPPLICABLE, SOURCES, STATES, cells_of
from tests.outcomes.crossed_judge import CrossedJudge
from tests.outcomes.crossed_scenario import CrossedScenario, Subject
from tests.outcomes.scenario import DAY, EPOCH_S, HOUR

START, JOB_COUNT = 2 * DAY, 30
END = START + 40 * HOUR
RESUME = "redrive resume --handler payouts.send"
SUBJECTS = {"payouts.send": Subject("task"), "legacy.job": Subject("bullmq", "legacy", (DAY,))}


def notice(at, code, *, entry_code=None, name="payouts.send", command=RESUME):
    blocker = {"code": entry_code or code, "scope": "handler", "name": name, "summary": name, "command": command}
    written_at = datetime.fromtimestamp(EPOCH_S + at, UTC).isoformat()
    return at, {"id": f"alr_{at}", "at": written_at, "status": "opened", "code": code, "blockers": [blocker]}


def broken_rules(kind, symptom, notices, attempts, *, previews=(), remedies=(), receiver_down=(0, 0)):
    """Judge a fault whose victims all arrive at ``START``."""
    jobs, job_ids = [Job(START, "payouts.send", "acme")] * JOB_COUNT, frozenset(range(JOB_COUNT))
    fault = Fault(kind, "payouts.send", symptom, START, END, None, job_ids, ("payouts",))
    background = ordinary_days(0, volume=1, endpoint_count=2)
    scenario = CrossedScenario(background, jobs, [fault], [], [END + HOUR], {}, SUBJECTS, [], set(), [], receiver_down)
    observed = {"enqueued_at": [(START, job_id) for job_id in job_ids], "schedule_runs": [], "names": {}}
    judge = CrossedJudge(scenario, notices=notices, attempts=attempts, previews=previews, remedies=remedies, **observed)
    return set(judge.violations())


def outage(at, *others, selected=JOB_COUNT, **options):
    attempts = [(START, job_id, "rejection", 0) for job_id in range(JOB_COUNT)]
    previews = [(0, 0, "redrive recover", selected)]
    return broken_rules("outage", "rejection", [notice(at, "surge"), *others], attempts, previews=previews, **options)


def pause(*notices, resumed_count=JOB_COUNT):
    attempts = [(END + 1, job_id, "ok", None) for job_id in range(resumed_count)]
    return broken_rules("forgotten pause", "ok", notices, attempts, remedies=[(0, RESUME, 0)])


def test_first_96_seeds_reach_every_cell():
    cells = {cell for cell in itertools.product(HARMS, STATES, SOURCES) if cell[::2] not in INAPPLICABLE}
    assert {cell for seed in range(96) for cell in cells_of(seed)} == cells


def test_command_must_select_every_victim():
    assert not outage(START + MINUTE)
    assert outage(START + MINUTE, selected=JOB_COUNT - 1) == {"incomplete"}
    assert outage(START + MINUTE, selected=0) == {"unannounced"}


def test_notice_is_due_ten_minutes_after_the_receiver_returns():
    down = (START - HOUR, START + DAY)
    assert not outage(START + DAY + 10 * MINUTE, receiver_down=down)
    assert outage(START + DAY + 11 * MINUTE, receiver_down=down) == {"unannounced"}


def test_imported_backlog_is_no_surge():
    assert outage(START + MINUTE, notice(START + HOUR, "surge", name="legacy")) == {"false_surge"}


def test_pause_needs_a_digest_one_notice_and_a_command_that_ends_it():
    digest, incident = notice(START + 13 * HOUR, "digest", entry_code="paused"), notice(START + DAY, "paused")
    assert not pause(digest, incident)
    assert pause(incident) == {"not_in_digest"}
    assert pause(notice(START + 13 * HOUR, "digest", entry_code="paused", name="mail"), incident) == {"not_in_digest"}
    assert pause(digest, notice(START + DAY + 11 * MINUTE, "paused")) == {"unannounced"}
    assert pause(digest, incident, notice(START + DAY + HOUR, "paused")) == {"repeated"}
    assert pause(digest, incident, resumed_count=JOB_COUNT - 1) == {"not_remedied"}


def test_canary_that_asked_to_wait_must_not_stop_its_replay():
    attempts = [(START, job_id, "ok" if job_id else "snooze", 0) for job_id in range(JOB_COUNT)]
    assert not broken_rules("stalled replay", "snooze", [], attempts)
    assert broken_rules("stalled replay", "snooze", [], attempts[:20]) == {"stalled", "unannounced"}
