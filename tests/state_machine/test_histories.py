"""Random histories that combine locks, sequences, unique jobs, batches and replays, checked against a model.

``TEST_SEEDS`` selects the seeds: ``17`` repeats one history, and ``0-999`` runs a thousand on each ledger.
"""

from __future__ import annotations

import os
from datetime import UTC, datetime
from pathlib import Path

import pytest
from tests.state_machine.machine import Machine
from tests.support.reads_support import LEDGERS, START

from redrive import Redrive
from redrive.domain.units import SECOND
from redrive.testing import Clock, Sandbox

STEP_COUNT = 70
DEFAULT_SEEDS = {"sqlite": (0, 1, 12, 148), "postgres": (13,)}
"""The seeds of ``make test``. Between them, they find every mutant that names this test."""
FULL_SEEDS = range(20)


def cases() -> list[object]:
    if selected := os.environ.get("TEST_SEEDS"):
        first, _, last = selected.partition("-")
        return [(kind, seed) for kind in LEDGERS for seed in range(int(first), int(last or first) + 1)]
    return [
        pytest.param(kind, seed, marks=() if seed in seeds else pytest.mark.full)
        for kind, seeds in DEFAULT_SEEDS.items()
        for seed in sorted({*seeds, *FULL_SEEDS})
    ]


@pytest.fixture(autouse=True)
def fast_sandbox(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setattr("redrive.worker.burst.EXIT_POLL_INTERVAL_S", 0.005)


@pytest.mark.promise("batch-callbacks")
@pytest.mark.promise("lock-exclusive")
@pytest.mark.promise("sequence-order")
@pytest.mark.promise("sequence-dead-letters")
@pytest.mark.parametrize(("kind", "seed"), cases())
def test_random_history_matches_the_model(request: pytest.FixtureRequest, kind: str, seed: int) -> None:
    url = request.getfixturevalue("database") if kind == "postgres" else None
    clock = Clock(datetime.fromtimestamp(START / SECOND, UTC))
    with Sandbox(Redrive("sqlite:///unused.db"), ledger=url, clock=clock) as sandbox:
        machine = Machine(sandbox, seed)
        try:
            machine.run(STEP_COUNT)
        except BaseException as error:  # includes pytest's failures and timeouts
            error.add_note("\n".join(f"{number:3} {step}" for number, step in enumerate(machine.history, 1)))
            error.add_note(f"To repeat: TEST_SEEDS={seed} .venv/bin/pytest tests/state_machine -k {kind}")
            raise
