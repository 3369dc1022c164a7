"""Accepted work starts as soon as nothing is in its way, whichever obstacles it has met."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

import pytest
from tests.state_machine.ceilings import CeilingMachine
from tests.state_machine.liveness import LivenessMachine, LostWakeupMachine, PrefetchMachine, RoutingMachine
from tests.state_machine.seeds import cases
from tests.support.ledger_templates import new_ledger
from tests.support.reads_support import START, ledger_location

from redrive import Redrive
from redrive.domain.units import SECOND
from redrive.testing import Clock, Sandbox
from redrive.webhooks.guard import AddressPolicy

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("accepted-work-runs")]
STEP_COUNT = 40


@pytest.fixture
def sandbox(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Sandbox]:
    """An application and its clock. Entering the sandbox would migrate a schema, which costs more than a history."""
    location = ledger_location(request, tmp_path)
    if isinstance(location, Path):
        new_ledger(location, "test", START)
        location = f"sqlite:///{location}"
    clock, loopback = Clock(datetime.fromtimestamp(START / SECOND, UTC)), AddressPolicy.build(["127.0.0.0/8"], {443})
    with closing(Redrive(location, environment="test", clock=clock, address_policy=loopback)) as app:
        yield Sandbox(app, clock=clock)


@pytest.mark.parametrize(("sandbox", "seed"), cases({"sqlite": range(4), "postgres": range(12)}), indirect=["sandbox"])
def test_everything_finishes_once_the_obstacles_are_lifted(sandbox: Sandbox, seed: int) -> None:
    LivenessMachine(sandbox, seed).run(STEP_COUNT)


@pytest.mark.parametrize(("sandbox", "seed"), cases({"sqlite": range(2), "postgres": range(3)}), indirect=["sandbox"])
def test_http_jobs_and_events_with_channels_finish_too(sandbox: Sandbox, seed: int) -> None:
    RoutingMachine(sandbox, seed).run(STEP_COUNT)


@pytest.mark.promise("prefetch-only-safe-work")
@pytest.mark.parametrize(("sandbox", "seed"), cases({"sqlite": range(2), "postgres": range(4)}), indirect=["sandbox"])
def test_everything_finishes_with_prefetching_claims(sandbox: Sandbox, seed: int) -> None:
    PrefetchMachine(sandbox, seed).run(STEP_COUNT)


@pytest.mark.repairs
@pytest.mark.promise("lost-wakeups-repaired")
@pytest.mark.parametrize(("sandbox", "seed"), cases({"sqlite": range(2), "postgres": range(6)}), indirect=["sandbox"])
def test_deleting_every_wakeup_record_strands_nothing(sandbox: Sandbox, seed: int) -> None:
    LostWakeupMachine(sandbox, seed).run(STEP_COUNT)


@pytest.mark.promise("limits-inherited")
@pytest.mark.parametrize(("sandbox", "seed"), cases({"sqlite": (2, 3, 5), "postgres": (2, 3, 5)}), indirect=["sandbox"])
def test_no_ceiling_is_exceeded_while_limits_change_and_workers_are_killed(sandbox: Sandbox, seed: int) -> None:
    CeilingMachine(sandbox, seed).run(2 * STEP_COUNT)
