"""Each harm is announced, whichever state was there first and wherever the work comes from.

Each seed plants three or four cells of ``cells.py`` in the background of ``test_busy.py``, and moves the clock in the
same steps. A cell's full volume applies only for the first three minutes of its harm.

Seeds 0 to 95 reach every combination, for tasks, services, schedules and brokers' failures. Brokers are stand-ins.

- A notice names each harm within its documented delay, plus up to ten minutes for work that has stopped.
- The notice's command, run in the real CLI, selects all of the failed work, or releases the stopped work.
- The digest lists a pause or limit that has held work for 12 hours, and importing a backlog is no surge.
"""

import pytest
from tests.outcomes.crossed_judge import CrossedJudge
from tests.outcomes.crossed_scenario import generate
from tests.outcomes.observation import observe
from tests.state_machine.seeds import FULL_SEEDS, cases, selected_seeds

pytestmark = [pytest.mark.slow, pytest.mark.critical]
DEFAULT_SEEDS = {"sqlite": (28, 50, 99), "postgres": (13,)}
SEED_COUNT = 100


def crossed_cases():
    """Return the usual cases, and as ``full`` ones on SQLite the further seeds that reach every cell."""
    seeds = () if selected_seeds() else set(range(SEED_COUNT)) - {*FULL_SEEDS, *DEFAULT_SEEDS["sqlite"]}
    return [*cases(DEFAULT_SEEDS), *(pytest.param("sqlite", seed, marks=pytest.mark.full) for seed in sorted(seeds))]


@pytest.mark.parametrize(("url", "seed"), crossed_cases(), indirect=["url"])
def test_harm_is_announced_whatever_was_there_first(url, seed):
    scenario = generate(seed)
    judge = CrossedJudge(scenario, **observe(scenario, url))
    if violations := judge.violations():
        lines = [f"{rule}: {violation}" for rule in violations for violation in violations[rule]]
        pytest.fail("\n".join([*lines, str(scenario), judge.timeline()]), pytrace=False)
