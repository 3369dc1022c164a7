"""Every kind of plan obeys the same approval, canary, rate, halt and resume rules."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.message_copy_rig import QUEUES, ROUTES, TO_SPARE, Queues
from tests.support.plans import preview_replay_or_resend, start_replay_or_resend
from tests.support.reads_support import LEDGERS, OK, REFUSED, ledger_location, opened
from tests.support.replay_support import assert_consistent, create_dead_letters

from redrive import DestinationSettings, Redrive
from redrive.domain.limits import Rate
from redrive.domain.outcome import Outcome
from redrive.domain.units import SECOND
from redrive.errors import Conflict
from redrive.operations.replays.kinds.registry import KINDS, kind_of
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.plans import PlanDiff
from redrive.operations.replays.preview import Selection

COUNT = 8
PACING = Pacing(rate=Rate.parse("30/s"), canary=2)  # allows a burst of 3
ALL_ROUTES = (*ROUTES, ("job", 1), ("webhook", 1))


@pytest.fixture(params=LEDGERS)
def rig(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Queues]:
    with (
        opened(ledger_location(request, tmp_path)) as harness,
        Redrive(
            harness.url, environment="test", clock=harness.clock, queues=QUEUES, recovery={"approve_over": 1}
        ) as app,
    ):
        queues = Queues(harness, app)
        harness.change("UPDATE @worker SET routes = ?", json.dumps(ALL_ROUTES))
        yield queues
        assert_consistent(harness)


def attempt(rig: Queues, outcome: Outcome) -> int:
    """Attempt the waiting deliveries, advance the clock until their results are final, and return their number."""
    leases = rig.harness.reserve(100, routes=ALL_ROUTES)
    for lease in leases:
        rig.harness.end(lease, outcome)
    rig.outlast_watch("spare")
    return len(leases)


def dead_jobs(rig: Queues) -> Selection:
    create_dead_letters(rig.harness, *map(str, range(COUNT)))
    return Selection()


def delivered_events(rig: Queues) -> dict[str, str]:
    rig.app.destinations.add("crm", DestinationSettings("https://example.com/hooks"), tenant="acme")
    for number in range(COUNT):
        rig.app.publish("order.paid", {}, event_id=str(number), tenant="acme")
    attempt(rig, OK)
    return {"destination": "crm"}


def imported_messages(rig: Queues) -> Selection:
    rig.fail(*(b"%d" % number for number in range(COUNT)))
    return TO_SPARE


CASES = {"replay": dead_jobs, "resend": delivered_events, "copy": imported_messages}


@pytest.mark.slow
@pytest.mark.parametrize("name", KINDS)
def test_plan_obeys_approval_canary_rate_halt_and_resume(rig: Queues, name: str) -> None:
    assert name in CASES, f"add a case for the plan kind {name!r}"
    plans, releases, selection = rig.app.plans, rig.app.releases, CASES[name](rig)
    preview = preview_replay_or_resend(rig.app, selection)
    plan = start_replay_or_resend(rig.app, selection, PACING, reason="fixed", seen=preview)
    assert (kind_of(plan), plan.selected, plan.digest) == (KINDS[name], COUNT, preview.digest)
    assert plans.diff(plan.id) == PlanDiff(gone={}, left_out={}, new=0)

    def step() -> tuple[str, int]:
        releases._step(plan.id)
        view = plans.show(plan.id)
        return view.state, view.progress.in_flight

    with pytest.raises(Conflict):
        releases.start(plan.id)
    assert step() == ("planned", 0)
    plans.approve(plan.id, reason="checked", actor="grace", digest=preview.digest)
    releases.start(plan.id)

    # Only the canary is sent, and its failure halts the plan.
    assert step() == ("releasing", 2)
    rig.harness.pass_time(SECOND)
    assert step() == ("releasing", 2)
    assert (attempt(rig, REFUSED), step()) == (2, ("halted", 0))

    # An operator's halt withdraws the unstarted deliveries.
    releases.resume(plan.id, reason="fixed")
    assert step() == ("releasing", 2)
    releases.halt(plan.id, reason="wait")
    assert (attempt(rig, OK), step()) == (0, ("halted", 0))

    # After a new canary succeeds, the rate limits the rest.
    releases.resume(plan.id, reason="go")
    assert (step(), attempt(rig, OK)) == (("releasing", 2), 2)
    assert step() == step() == ("releasing", 3)
    rig.harness.pass_time(SECOND)
    assert (step(), attempt(rig, OK), step()) == (("releasing", 4), 4, ("done", 0))
    first_page, cursor = plans.items(plan.id, limit=5)
    second_page, end = plans.items(plan.id, after=cursor)
    assert ([item.state for item in (*first_page, *second_page)], end) == (["failed"] * 2 + ["delivered"] * 6, None)
