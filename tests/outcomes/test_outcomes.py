"""Random faults at default settings: nothing fails silently, and no tenant's failure stops another."""

import json
import os
import subprocess
import sys

import pytest
from tests.outcomes.judge import Judge
from tests.outcomes.scenario import EPOCH_S, generate
from tests.state_machine.seeds import cases
from tests.support.services.django6 import django6_python
from tests.support.services.needs import ROOT

from redrive import Redrive

pytestmark = pytest.mark.slow
DEFAULT_SEEDS = {"sqlite": (7, 8, 18, 34, 59, 136, 268), "postgres": (69, 83)}
"""0.8.0 resolves an alert about dead jobs in seed 8. It stops other tenants for one job's Retry-After in 59, for one
tenant's errors in 83, and for one tenant's shorter period in 136."""


def observe(scenario, url):
    """Play the scenario in a process of its own, whose clocks and Django settings it can replace."""
    with Redrive(url, clock=lambda: EPOCH_S * 10**6) as app:
        app.init()
    interpreter = django6_python() if scenario.way == "django" else sys.executable
    command = [interpreter, "-m", "tests.outcomes.play", str(scenario.seed), url]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("REDRIVE_")}
    environment["PYTHONHASHSEED"] = "0"  # which rules out the fork server
    process = subprocess.run(
        command, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=900, check=False
    )
    if process.returncode or process.stderr:
        pytest.fail(f"{scenario}\n{process.stderr[-3000:]}", pytrace=False)
    return json.loads(process.stdout)


@pytest.mark.parametrize(("url", "seed"), cases(DEFAULT_SEEDS), indirect=["url"])
def test_harm_is_announced_and_spares_other_tenants(url, seed):
    scenario = generate(seed)
    judge = Judge(scenario, **observe(scenario, url))
    if violations := judge.violations():
        lines = [f"{rule}: {violation}" for rule, violation in violations.items()]
        pytest.fail("\n".join([*lines, str(scenario), judge.timeline()]), pytrace=False)
