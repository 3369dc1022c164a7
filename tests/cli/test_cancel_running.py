"""The result of a bulk cancellation distinguishes running deliveries, which may still succeed."""

import re

import pytest
from tests.support.cli_rig import ok
from tests.support.reads_support import LEDGERS, ledger_location
from tests.support.replay_rig import replay_rig


@pytest.fixture(params=LEDGERS[:1])
def location(request, tmp_path):
    return ledger_location(request, tmp_path)


def test_running_deliveries_are_not_counted_as_cancelled(location, monkeypatch):
    with replay_rig(location) as rig:
        monkeypatch.setenv("REDRIVE_LEDGER", rig.harness.url)
        monkeypatch.setenv("REDRIVE_ENVIRONMENT", "test")
        for number in range(3):
            rig.enqueue(number, delay="1h" if number else None)
        assert len(rig.claim()) == 1
        result = ok("cancel", "--handler", "job", "--reason", "obsolete", "--yes", "-o", "table")
    assert re.findall(r"^cancelled (\d+)", result.out, re.MULTILINE) == ["2"]
