"""Faults in a busy background: each is announced promptly, and the background itself is almost silent.

Each seed runs two ordinary days, the first of which meets every usual cause of failure. Several faults then start
together. To save CPU time:

- The clock moves in steps of up to three hours, and of one minute around the faults. Jobs arrive at the next step.
- A large volume applies only from five minutes before the faults until ten minutes after their start. The rest of the
  run has at most about two jobs a minute, with the same shares of failures.

The faults are a new error, outages, a surge and a stopped schedule. Seeds vary the volume from ten jobs a day to ten a
second, and the endpoints from 2 to 500. Nobody acknowledges anything. The test requires:

- After the first day, the background causes at most three notices a day, including digests and resolutions.
- Each fault has a notice within ten minutes or 20 failed jobs, whichever is later.
- No alert resolves early, and healthy work starts within two minutes.
"""

import pytest
from tests.outcomes.busy_judge import BusyJudge
from tests.outcomes.busy_scenario import generate
from tests.outcomes.observation import observe
from tests.state_machine.seeds import cases

pytestmark = [pytest.mark.slow, pytest.mark.critical]
DEFAULT_SEEDS = {"sqlite": (1, 34), "postgres": (2,)}
"""In seed 34, 0.9.0 misses a surge, an outage of all webhooks and a stopped schedule, and sends 18 notices in a day."""


@pytest.mark.parametrize(("url", "seed"), cases(DEFAULT_SEEDS), indirect=["url"])
def test_faults_are_announced_and_the_background_is_not(url, seed):
    scenario = generate(seed)
    judge = BusyJudge(scenario, **observe(scenario, url))
    if violations := judge.violations():
        lines = [f"{rule}: {violation}" for rule in violations for violation in violations[rule]]
        pytest.fail("\n".join([*lines, str(scenario), judge.timeline()]), pytrace=False)
