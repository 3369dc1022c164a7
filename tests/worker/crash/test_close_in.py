"""``ctx.complete_in``: effect and outcome are in one transaction, so a kill takes both or neither."""

import pytest
from tests.worker.crash.conftest import POSTGRES_IN_FULL, MakeRig
from tests.worker.crash.rig import KILLED

pytestmark = [pytest.mark.alone, pytest.mark.critical]


@pytest.mark.slow
@pytest.mark.promise("close-in-transaction", "postgres-close-in")
def test_kill_before_commit_rolls_back_both_handler_writes_and_job_completion(make_rig: MakeRig) -> None:
    rig = make_rig(events={}, jobs={"ledgered": 1})
    rig.produce()
    assert rig.run("work", "close_in.before_commit:1") == KILLED
    (row,) = rig.deliveries()
    assert rig.rows("SELECT * FROM effect") == []
    assert (row["disposition"], row["attempt"], rig.attempts(row["seq"])) == ("leased", 1, [])
    rig.finish()
    (row,) = rig.deliveries()
    effects = rig.rows("SELECT delivery, attempt, fence FROM effect")
    assert effects == [{"delivery": row["name"], "attempt": "0.2", "fence": 2}]
    assert [(attempt["outcome"], attempt["category"]) for attempt in rig.attempts(row["seq"])] == [
        ("unknown", "worker_lost"),
        ("delivered", "ok"),
    ]
    report = rig.assert_consistent()
    assert (report.counts["recovered"], report.counts["duplicates_explained"]) == (1, 0)


@pytest.mark.promise("close-in-transaction", "contract-on-postgresql")
@pytest.mark.slow
@pytest.mark.full_except("postgres")
def test_kill_after_commit_keeps_handler_writes_and_job_completion_without_a_retry(make_rig: MakeRig) -> None:
    rig = make_rig(events={}, jobs={"ledgered": 1}, die_after_commit=True)
    rig.produce()
    assert rig.run("work") == KILLED
    for _ in range(2):
        (row,) = rig.deliveries()
        effects = rig.rows("SELECT delivery, attempt, fence FROM effect")
        assert effects == [{"delivery": row["name"], "attempt": "0.1", "fence": 1}]
        assert (row["disposition"], row["attempt"]) == ("delivered", 1)
        assert [attempt["outcome"] for attempt in rig.attempts(row["seq"])] == ["delivered"]
        rig.finish()
    assert [attempt for _, attempt in rig.starts()] == ["0.1"]
    rig.assert_consistent()


@pytest.mark.promise("close-in-transaction", "verify-after-kill")
@pytest.mark.parametrize("ledger_factory", POSTGRES_IN_FULL, indirect=True)
@pytest.mark.full
def test_handler_writes_commit_once_despite_repeated_worker_kills(make_rig: MakeRig) -> None:
    rig = make_rig(events={}, jobs={"ledgered": 5}, slots=5, threads=5)
    rig.produce()
    for hit_number in (1, 2, 3):
        assert rig.run("work", f"close_in.before_commit:{hit_number}") in (0, KILLED)
    rig.finish()
    rows = rig.rows("SELECT delivery, count(*) AS times FROM effect GROUP BY delivery")
    assert [row["times"] for row in rows] == [1] * 5
    assert {row["disposition"] for row in rig.deliveries()} == {"delivered"}
    rig.assert_consistent()
