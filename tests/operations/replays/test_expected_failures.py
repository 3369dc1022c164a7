"""Failures with an expected cause do not halt a replay, unless most of its deliveries fail."""

from dataclasses import replace

import pytest
from tests.support.failing_jobs import BUG
from tests.support.reads_support import LEDGERS, OK, REFUSED, ledger_location
from tests.support.replay_rig import payload_of, replay_rig

from redrive.domain.outcome import OutcomeKind
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.preview import Selection

MISTYPED = replace(BUG, kind=OutcomeKind.PERMANENT)
UNMARKED = replace(MISTYPED, location="shop.py:41 in refund")


@pytest.fixture(params=LEDGERS)
def rig(request, tmp_path):
    with replay_rig(ledger_location(request, tmp_path)) as rig:
        yield rig


@pytest.mark.slow
@pytest.mark.parametrize(
    ("outcomes", "tenant", "result"),
    [
        pytest.param([MISTYPED, OK, OK, OK], "acme", ("done", 9, 3), id="expected"),
        pytest.param([MISTYPED, UNMARKED, OK, OK], "acme", ("halted", 2, 2), id="also_unexpected"),
        pytest.param([MISTYPED, MISTYPED, MISTYPED, OK], "acme", ("halted", 1, 3), id="most_fail"),
        pytest.param([MISTYPED, OK, OK, OK], "globex", ("halted", 3, 1), id="another_tenant"),
    ],
)
def test_replay_passes_expected_failures_unless_most_deliveries_fail(rig, outcomes, tenant, result):
    rig.enqueue("mistyped", tenant="acme")
    rig.run(MISTYPED)
    rig.app.dead_letters.acknowledge(
        Selection(DeadLetterFilter(tenant="acme")), expected=True, reason="mistyped addresses"
    )
    delivery_ids = [rig.enqueue(number, tenant=tenant) for number in range(12)]
    rig.run(REFUSED)
    replay = rig.replay(*delivery_ids, canary=4)
    for _ in range(30):
        rig.step()
        for lease in rig.claim():
            rig.harness.end(lease, outcomes[payload_of(lease) % 4])
    view = rig.app.plans.show(replay)
    assert (view.state, view.delivered, view.failed) == result
