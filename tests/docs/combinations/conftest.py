"""The scenario of each kind of work."""

from contextlib import closing
from datetime import UTC, datetime

import pytest
from tests.docs.combinations.scenario import EventScenario, HttpJobScenario, JobScenario, MessageScenario
from tests.support.endpoints_rig import KEY
from tests.support.reads_support import START, ledger_location

from redrive.testing import Clock

SCENARIOS = {"job": JobScenario, "merged": JobScenario, "event": EventScenario, "http": HttpJobScenario}


@pytest.fixture
def scenario(request, kind, tmp_path, monkeypatch):
    monkeypatch.setenv("REDRIVE_SECRET_KEY", KEY)
    location = ledger_location(request, tmp_path)
    url = location if isinstance(location, str) else f"sqlite:///{location}"
    clock = Clock(datetime.fromtimestamp(START / 1e6, UTC))
    with closing(MessageScenario(location) if kind == "message" else SCENARIOS[kind](url, clock)) as instance:
        yield instance
