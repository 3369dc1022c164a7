"""Each rule of the judge can fail, and the seeds cover what they claim to."""

import math
from itertools import product

import pytest
from tests.outcomes.judge import Judge
from tests.outcomes.scenario import VICTIMS, WAYS, Fault, Flow, Scenario, Step, generate

VICTIM, HEALTHY = Flow("task", "acme", "sync"), Flow("task", "globex", "sync")


def broken_rules(result, notices=(), *, action=None, healthy_at=1, handler="sync", profile="incident", **fields):
    """Judge one job with this result beside a healthy one. ``notices`` are (time, status) pairs of one alert."""
    scenario = Scenario(0, profile, "task", end=900, faults=[Fault("task", result, 0, math.inf, tenant="acme")])
    scenario.steps += [Step(400, action, VICTIM)] if action else []
    for flow in (VICTIM, HEALTHY):
        scenario.add_jobs(flow, 0)
    blocker = {"code": "failing", "scope": "handler", "name": handler}
    alert = {"id": "alr_1", "code": "failing", "count": 1, "blockers": [blocker], **fields}
    notices = [(at, {**alert, "status": status}) for at, status in notices]
    names = {str(flow): ["sync"] for flow in scenario.flows}
    return set(Judge(scenario, [(1, 0, result), (healthy_at, 1, "ok")], notices, names).violations())


@pytest.mark.parametrize("result", ["rejection", "start"])
def test_dead_or_hung_work_needs_a_timely_notice_that_names_it(result):
    assert not broken_rules(result, [(300, "opened")])
    assert broken_rules(result, [(302, "opened")]) == {"unannounced"}
    assert broken_rules(result, [(300, "opened")], handler="mail") == {"unannounced"}


def test_only_settled_work_may_resolve_its_alert():
    notices = [(60, "opened"), (450, "resolved")]
    assert not broken_rules("rejection", notices, action="acknowledge")
    assert broken_rules("rejection", notices) == {"resolved_early"}
    assert broken_rules("errors", notices, action="pause") == {"resolved_early"}


def test_healthy_work_may_wait_two_minutes():
    assert not broken_rules("errors", healthy_at=120)
    assert broken_rules("errors", healthy_at=121) == {"delayed"}


def test_notices_are_limited():
    assert not broken_rules("errors", [(60, "opened")] * 10)
    assert broken_rules("errors", [(60, "opened")] * 11) == {"noisy"}
    assert broken_rules("ok", [(60, "opened")], profile="blip") == {"noisy"}


def test_only_a_tenth_notice_that_announces_the_gap_excuses_silence():
    notice, muted = [(60, "opened")], {"muted_until": "2025-06-16T01:00:00Z"}
    assert not broken_rules("rejection", notice * 10, handler="mail", **muted)
    assert broken_rules("rejection", notice * 10, handler="mail") == {"unannounced"}
    assert broken_rules("rejection", notice * 9, handler="mail", **muted) == {"unannounced"}


def test_300_seeds_cover_every_combination():
    scenarios = [generate(seed) for seed in range(300)]
    faults = [scenario.faults[0] for scenario in scenarios if scenario.profile == "incident"]
    covered = {
        (fault.way, fault.kind, tuple(name for name in ("job", "tenant", "type") if getattr(fault, name) is not None))
        for fault in faults
    }
    assert covered >= {(way, *rest) for way in WAYS for rest in product(WAYS[way].temporary_faults, VICTIMS)}
    profiles = ("incident", "blip", "burst", "day", "maintenance", "storm")
    assert {(scenario.way, scenario.profile) for scenario in scenarios} == set(product(WAYS, profiles))
