"""A handler that kills its process, every time: charged every time, and in quarantine after exactly its budget."""

import signal

import pytest
from tests.worker.crash.conftest import POSTGRES_IN_FULL, MakeRig, on_both_backends
from tests.worker.crash.rig import KILLED

pytestmark = [pytest.mark.alone, pytest.mark.critical]

BUDGET = 3
CRASH_MODES = [("kill", KILLED), ("exit", 3), ("segv", -signal.SIGSEGV)]


@pytest.mark.slow
@pytest.mark.promise(
    "budget-survives-process-death", "budget-poison-handler", "verify-after-kill", "contract-on-postgresql"
)
@pytest.mark.parametrize(
    ("ledger_factory", "how", "status"), on_both_backends(CRASH_MODES, CRASH_MODES[:1]), indirect=["ledger_factory"]
)
@pytest.mark.full_except("sqlite-exit-3", "postgres-kill--9")
def test_poison_job_is_dead_lettered_after_exactly_max_attempts(make_rig: MakeRig, how: str, status: int) -> None:
    rig = make_rig(
        events={"ok": 3}, jobs={"plain": 3, "sync": 2, "ledgered": 1, "poison": 1}, max_attempts=BUDGET, poison=how
    )
    rig.produce()
    statuses = []
    while (exit_status := rig.run("work")) != 0:
        statuses.append(exit_status)
        assert len(statuses) <= BUDGET, "it was started again, past its budget"
    assert statuses == [status] * BUDGET
    (poison,) = rig.of("poison")
    calls = [attempt for delivery, attempt in rig.starts() if delivery == poison["name"]]
    assert calls == [f"0.{number}" for number in range(1, BUDGET + 1)]
    assert [(attempt["outcome"], attempt["category"]) for attempt in rig.attempts(poison["seq"])] == [
        ("unknown", "worker_lost")
    ] * BUDGET
    assert (poison["disposition"], poison["attempt"]) == ("dead", BUDGET)
    (dead_letter,) = rig.rows("SELECT * FROM dead_letter")
    assert (dead_letter["seq"], dead_letter["cause"], dead_letter["attempts"]) == (poison["seq"], "worker_lost", BUDGET)
    other_deliveries = [row for row in rig.deliveries() if row["handler"] != "poison"]
    assert {row["disposition"] for row in other_deliveries} == {"delivered"}
    assert len(other_deliveries) == 9
    rig.assert_consistent()


@pytest.mark.promise("dead-uses-no-capacity")
@pytest.mark.parametrize("ledger_factory", POSTGRES_IN_FULL, indirect=True)
@pytest.mark.full
def test_quarantined_job_is_not_run_again(make_rig: MakeRig) -> None:
    rig = make_rig(events={}, jobs={"poison": 1}, max_attempts=1, poison="exit")
    rig.produce()
    assert rig.run("work") == 3
    rig.finish()
    before = rig.deliveries()
    rig.finish()
    assert rig.deliveries() == before
    assert len(rig.starts()) == 1
    rig.assert_consistent()
