"""Accepted work starts as soon as nothing is in its way, whichever obstacles it has met.

Histories add webhooks, pools, priorities, payload versions, limits, Retry-After and circuit breakers, with three
stepped workers that serve different routes. Each continues until it has met an open breaker and, on PostgreSQL,
parking.

- A due delivery without an obstacle must start within a second of ledger time. A worker claims only if its poll
  reports due work.
- After the obstacles are lifted, everything must finish, without 20 idle seconds in a row.
- ``verify`` and the repair duty must find nothing. A second test deletes every wake-up record at random steps, and
  relies on that duty.

The ceiling test mixes inherited and named limits, pauses, new tenants and killed workers. ``ceiling_judge.py`` predicts
every limit from the jobs' starts and ends, and fails if a job starts too early or waits without a reason.
"""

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
