"""Sweeps of generated schemas, with related policies and legal holds at any level, agree with a reference model."""

from __future__ import annotations

from datetime import timedelta
from random import Random

import pytest
from tests.cleanup.sweep_model import DUE
from tests.cleanup.sweep_scenarios import Scenario
from tests.support.swept_support import Swept

from redrive import Redrive

QUICK_SEEDS = range(10)
FULL_SEEDS = range(10, 50)
MAX_OTHER_POLICIES = 2


@pytest.mark.full
@pytest.mark.promise("sweep-keeps-what-is-held")
@pytest.mark.parametrize("seed", [*QUICK_SEEDS, *(pytest.param(seed, marks=pytest.mark.full) for seed in FULL_SEEDS)])
def test_a_sweep_deletes_every_eligible_row_and_no_other(swept: Swept, seed: int) -> None:
    scenario = Scenario(seed)
    scenario.create(swept.engine)
    rng = Random(seed)
    other_policies = [name for name in scenario.models if name != "swept"]
    names = ["swept", *rng.sample(other_policies, min(MAX_OTHER_POLICIES, len(other_policies)))]
    rng.shuffle(names)
    with swept.app(**scenario.policies) as app:
        for name in names:
            sweep_to_completion(swept, app, scenario, name)


def sweep_to_completion(swept: Swept, app: Redrive, scenario: Scenario, name: str) -> None:
    model, deleted = scenario.models[name], scenario.deleted(swept.engine)
    allowed = model.outcome(deleted)
    # A row that a sweep unblocks is deleted by that sweep or the next, depending on the order of batches.
    for number in range(len(model.root.rows)):
        before, required, verdicts = deleted, model.step(deleted), model.verdicts(deleted)
        # Each sweep needs its own time. No generated age lies in the minutes that this skips.
        sweep = app.sweeps.run(name, DUE - timedelta(minutes=number)).id
        app.run(burst=True)
        if any("25P03" in (tenant.problem or "") for tenant in app.sweeps.tenants(sweep)):
            app.run(until_idle=True)  # a starved machine exceeded the idle timeout, so wait for the retry
        deleted, report = scenario.deleted(swept.engine), app.sweeps.show(sweep)

        assert scenario.describe(deleted - allowed) == [], f"{name} deleted rows that had to stay"
        assert report.open == 0, [tenant.problem for tenant in app.sweeps.tenants(sweep)]
        assert scenario.describe(required - deleted) == [], f"{name} left eligible rows"
        assert report.deleted + report.children == len(deleted - before)
        assert report.held == len(verdicts["held"])
        if deleted == allowed:
            break
    assert deleted == allowed
