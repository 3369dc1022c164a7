"""Starts the process that plays a scenario."""

import json
import os
import pickle
import subprocess
import sys

import pytest
from tests.outcomes.scenario import EPOCH_S
from tests.support.services.needs import ROOT

from redrive import Redrive


def observe(scenario, url):
    """Play the scenario in a process of its own, whose clocks and Django settings it can replace."""
    with Redrive(url, clock=lambda: EPOCH_S * 10**6) as app:
        app.init()
    command = [sys.executable, "-m", "tests.outcomes.play", "-", url]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("REDRIVE_")}
    environment["PYTHONHASHSEED"] = "0"  # which rules out the fork server
    process = subprocess.run(
        command, cwd=ROOT, env=environment, capture_output=True, input=pickle.dumps(scenario), timeout=900, check=False
    )
    if process.returncode or process.stderr:
        pytest.fail(f"{scenario}\n{process.stderr.decode()[-3000:]}", pytrace=False)
    return json.loads(process.stdout)
