"""Random histories that combine locks, sequences, unique jobs, batches and replays, checked against a model.

Each seed is a history of enqueues, attempts, lost workers, batches, replays and operator actions on jobs. After each
step, the ledger must match ``model.py``. A real worker must then finish the remaining work.
"""

from datetime import UTC, datetime
from pathlib import Path

import pytest
from tests.state_machine.machine import Machine
from tests.state_machine.seeds import cases
from tests.support.reads_support import START

from redrive import Redrive
from redrive.domain.units import SECOND
from redrive.testing import Clock, Sandbox

STEP_COUNT = 70
DEFAULT_SEEDS = {"sqlite": (0, 1, 12, 148), "postgres": (13,)}
"""The seeds of ``make test``. Between them, they find every mutant that names this test."""


@pytest.fixture(autouse=True)
def fast_sandbox(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setattr("redrive.worker.burst.EXIT_POLL_INTERVAL_S", 0.005)


@pytest.mark.promise("batch-callbacks")
@pytest.mark.promise("lock-exclusive")
@pytest.mark.promise("sequence-order")
@pytest.mark.promise("sequence-dead-letters")
@pytest.mark.parametrize(("kind", "seed"), cases(DEFAULT_SEEDS))
def test_random_history_matches_the_model(request: pytest.FixtureRequest, kind: str, seed: int) -> None:
    url = request.getfixturevalue("database") if kind == "postgres" else None
    clock = Clock(datetime.fromtimestamp(START / SECOND, UTC))
    with Sandbox(Redrive("sqlite:///unused.db"), ledger=url, clock=clock) as sandbox:
        Machine(sandbox, seed).run(STEP_COUNT)
