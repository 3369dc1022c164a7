"""Every accepted call is followed by a run, as seen from outside the ledger.

Real handlers run instead of a model, and only their effects count. The receiver deduplicates by delivery ID, attempts
commit and then time out, and deploys stop jobs at random checkpoints.
"""

import pytest
from tests.state_machine.effects import MAX_ATTEMPTS, Shop
from tests.state_machine.seeds import cases

from redrive import Redrive
from redrive.testing import Sandbox

pytestmark = [pytest.mark.slow, pytest.mark.critical]
DEFAULT_SEEDS = {"sqlite": (0, 1, 2), "postgres": (3,)}


@pytest.mark.promise("pending-key-reruns")
@pytest.mark.promise("checkpoints")
@pytest.mark.parametrize(("kind", "seed"), cases(DEFAULT_SEEDS))
def test_accepted_work_takes_effect_despite_timeouts_and_deploys(request, monkeypatch, kind, seed):
    monkeypatch.setattr("redrive.worker.burst.EXIT_POLL_INTERVAL_S", 0.005)
    url = request.getfixturevalue("database") if kind == "postgres" else None
    with Sandbox(Redrive("sqlite:///unused.db"), ledger=url) as sandbox:
        shop = Shop(sandbox, seed)
        shop.run(30)
    assert shop.timeout_count > 0
    assert {"index": shop.index, "effects": shop.effects} == {"index": shop.revisions, "effects": shop.expected}
    assert shop.attempt_count <= MAX_ATTEMPTS * shop.revisions.total()
    assert all(numbers == sorted(numbers) for numbers in shop.import_order.values())
