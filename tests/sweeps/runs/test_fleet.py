"""Sweeps beside others: workers that have other policies, and a ledger that others fill or that was restored."""

from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.policies import full_policy
from tests.support.swept_support import HOLDS, POLICY, Swept

from redrive import Redrive
from redrive.domain.limits import Gate, GateKind
from redrive.domain.policy import JOBS
from redrive.domain.units import HOUR
from redrive.operations.replays.preview import Selection
from redrive.sweeps.runs import admission, cancellation
from redrive.testing.clock import Clock

pytestmark = pytest.mark.slow

NOTES = {**POLICY, "holds": HOLDS}
OLD = "2020-01-01"


def delivery_states(app: Redrive) -> list[tuple[str, int]]:
    """Each delivery's disposition, and how many attempts it was charged."""
    return [(delivery.disposition, delivery.attempt) for delivery in app.operations.search(limit=10).items]


@pytest.mark.promise("sweep-keeps-what-is-held")
@pytest.mark.full_except("postgres")
def test_worker_whose_config_lacks_a_legal_hold_leaves_the_sweep_to_an_up_to_date_worker(swept: Swept) -> None:
    swept.make()
    swept.make(note="line", hold="line_hold")
    swept.do(
        "ALTER TABLE line ADD COLUMN of_note INTEGER REFERENCES note (id)",
        "CREATE INDEX line_of_note ON line (of_note)",
        f"INSERT INTO note VALUES (1, 'acme', '{OLD}'), (2, 'acme', '{OLD}')",
        f"INSERT INTO line VALUES (10, 'acme', '{OLD}', 1), (20, 'acme', '{OLD}', 2)",
        "INSERT INTO line_hold VALUES (1, 'acme', 10, NULL)",
    )
    notes = {**NOTES, "children": [{"table": "line", "column": "of_note"}]}
    lines = {**POLICY, "table": "line", "holds": {**HOLDS, "table": "line_hold"}}
    clock = Clock()
    with swept.app(clock, lines=lines, notes=notes) as app:
        sweep = app.sweeps.run("notes").id
    with swept.app(clock, notes=notes) as outdated_app:
        outdated_app.run(burst=True)
        assert (swept.notes(), swept.notes("line")) == ([1, 2], [10, 20])
        (acme,) = outdated_app.sweeps.tenants(sweep)
        assert (acme.state, "another worker" in str(acme.problem)) == ("waiting", True)
    clock.advance("2m")
    with swept.app(clock, lines=lines, notes=notes) as app:
        app.run(burst=True)
        assert delivery_states(app) == [("delivered", 1)], "it cost no attempt"
    assert (swept.notes(), swept.notes("line")) == ([1], [10])


@pytest.mark.promise("sweep-narrows")
@pytest.mark.full_except("sqlite")
def test_child_table_with_legal_holds_can_be_added_to_a_policy_mid_sweep(swept: Swept) -> None:
    swept.make()
    swept.make(note="line", hold="line_hold")
    swept.do(
        "ALTER TABLE line ADD COLUMN of_note INTEGER REFERENCES note (id)",
        "CREATE INDEX line_of_note ON line (of_note)",
        f"INSERT INTO note VALUES (1, 'acme', '{OLD}')",
        f"INSERT INTO line VALUES (10, 'acme', '{OLD}', 1)",
    )
    lines = {**POLICY, "table": "line", "holds": {**HOLDS, "table": "line_hold"}}
    with swept.app(lines=lines, notes=NOTES) as app:
        app.sweeps.run("notes")
    with swept.app(lines=lines, notes={**NOTES, "children": [{"table": "line", "column": "of_note"}]}) as app:
        app.run(burst=True)
    assert (swept.notes(), swept.notes("line")) == ([], [])


@pytest.mark.promise("sweep-narrows", "sweep-no-ops")
def test_sweep_job_is_abandoned_after_hours_without_a_worker_that_has_its_cleanup_policy(swept: Swept) -> None:
    swept.make()
    swept.do(f"INSERT INTO note VALUES (1, 'acme', '{OLD}')")
    clock, snapshots = Clock(), []
    with swept.app(clock, notes=NOTES) as app:
        sweep = app.sweeps.run("notes").id
    with swept.app(clock, notes={**NOTES, "holds": False}) as app:
        for interval in ("1h", "5h", "0s"):
            app.run(burst=True)
            snapshots += [(app.sweeps.show(sweep).disabled, *delivery_states(app))]
            clock.advance(interval)
        app.sweeps.resume(sweep)
        (acme,) = app.sweeps.tenants(sweep)
        assert "another worker" not in str(acme.problem), "nobody has tried it since"
        app.run(burst=True)
        assert app.sweeps.show(sweep).open == 1, "it is left to others for hours again"
    assert snapshots == [(0, ("waiting", 0)), (0, ("waiting", 0)), (1, ("no_op", 1))]
    assert swept.notes() == [1]


@pytest.mark.promise("sweep-no-ops")
@pytest.mark.full_except("sqlite")
def test_workers_of_another_application_use_none_of_a_sweeps_attempts(
    swept: Swept, caplog: pytest.LogCaptureFixture
) -> None:
    swept.make()
    swept.do(f"INSERT INTO note VALUES (1, 'acme', '{OLD}')")
    clock = Clock()
    with swept.app(clock, notes=NOTES) as app:
        app.sweeps.run("notes")
        app.enqueue("sweep", {"policy": "notes"}, key="as a schedule does")
    with swept.app(clock, files=NOTES) as other_app:
        other_app.run(burst=True)
        assert delivery_states(other_app) == [("waiting", 0), ("waiting", 0)]
    assert [record.message for record in caplog.records if record.exc_info] == []
    clock.advance("2m")
    with swept.app(clock, notes=NOTES) as app:
        app.run(burst=True)
        # Whichever of the two sweeps comes first does it.
        assert set(delivery_states(app)) <= {("delivered", 1), ("no_op", 1)}
    assert swept.notes() == []


@pytest.mark.promise("sweep-no-ops")
@pytest.mark.full_except("sqlite")
def test_worker_whose_same_named_policy_targets_another_database_leaves_the_sweep_job_unattempted(
    swept: Swept, tmp_path: Path
) -> None:
    other_database = Swept.at(f"sqlite:///{tmp_path}/theirs.db", tmp_path)
    for database in (swept, other_database):
        database.make()
        database.do(f"INSERT INTO note VALUES (1, 'acme', '{OLD}')")
    clock = Clock()
    with swept.app(clock, notes=NOTES) as app, other_database.app(clock, notes=NOTES) as other_app:
        app.sweeps.run("notes")
        other_app.run(burst=True)
        assert (delivery_states(app), swept.notes(), other_database.notes()) == ([("waiting", 0)], [1], [1])
        clock.advance("2m")
        app.run(burst=True)
        assert (delivery_states(app), swept.notes(), other_database.notes()) == ([("delivered", 1)], [], [1])
    other_database.engine.dispose()


@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
@pytest.mark.full
def test_sweep_with_an_unknown_policy_is_deferred_for_hours_then_dead_lettered(swept: Swept) -> None:
    swept.make()
    clock, runs = Clock(), 0
    started_at = clock()
    with swept.app(clock, files=NOTES) as app:
        jobs = [
            app.enqueue("sweep", {"policy": policy}, key=policy, policy=full_policy(max_attempts=1)).delivery_id
            for policy in ("notes", "ledger")
        ]
        while delivery_states(app) == [("waiting", 0), ("waiting", 0)]:
            app.run(burst=True)
            runs += 1
            clock.advance(f"{runs + 1}m")
        dead_jobs = [app.operations.show(job) for job in jobs]
        replay = app.plans.create(Selection(), reason="another application has them again", start=True)
        for _ in jobs:
            app.releases._step(replay.id)
            clock.advance("1s")
        app.run(burst=True)
        assert delivery_states(app) == [("waiting", 0), ("waiting", 0)], "brought back it is left for hours again"
    assert 3 * HOUR < clock() - started_at < 5 * HOUR
    assert [(delivery.disposition, delivery.last_error) for delivery in dead_jobs] == [
        ("dead", "redrive.cleanup.cleaner.UnknownPolicy"),
        ("dead", "redrive.cleaning.RetentionNotSet"),
    ]


@pytest.mark.critical
@pytest.mark.promise("sweep-one-set")
@pytest.mark.full_except("sqlite")
def test_large_tenant_is_split_into_sweep_partitions_in_short_transactions(
    swept: Swept, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(admission, "TARGET_LISTING_S", 0)
    swept.make()
    swept.do(*(f"INSERT INTO note VALUES ({number}, 'acme', '{OLD}')" for number in range(5)))
    batch_sizes: list[int] = []
    with swept.app(notes={**NOTES, "partition": 2}) as app:
        policy, target = app.sweeps.policy("notes"), app.cleanup_policies._target("notes")
        now = app.ledger.estimate()
        sweep = admission.admit_sweep(
            target, policy, now, lambda: now, lambda partitions: batch_sizes.append(len(partitions))
        )
        assert (batch_sizes, app.sweeps.show(sweep).partitions) == ([1, 1, 1], 3)


@pytest.mark.promise("sweep-cancels-at-once")
def test_large_sweep_resumes_in_short_transactions_and_survives_interruption(
    swept: Swept, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cancellation, "CHUNK_SIZE", 2)
    swept.make()
    swept.do(*(f"INSERT INTO note VALUES ({number}, 't{number}', '{OLD}')" for number in range(5)))
    updates_per_transaction = [0]
    """Partitions, by transaction."""

    def on_execute(db: Any, cursor: Any, statement: str, *_: Any) -> None:
        updates_per_transaction[-1] += statement.startswith("UPDATE redrive_partition")
        if sum(updates_per_transaction) == 4 and len(updates_per_transaction) == 2:
            updates_per_transaction.append(0)
            raise ConnectionError

    def on_commit(db: Any) -> None:
        updates_per_transaction.append(0)

    with swept.app(notes=NOTES) as app:
        sweep = app.sweeps.run("notes").id
        app.sweeps.cancel(sweep, reason="wait")
        app.run(burst=True)
        sa.event.listen(sa.Engine, "before_cursor_execute", on_execute)
        sa.event.listen(sa.Engine, "commit", on_commit)
        try:
            with pytest.raises(ConnectionError):
                app.sweeps.resume(sweep)
            assert app.sweeps.show(sweep).cancelled_at is not None
            app.sweeps.resume(sweep)
        finally:
            sa.event.remove(sa.Engine, "before_cursor_execute", on_execute)
            sa.event.remove(sa.Engine, "commit", on_commit)
        app.run(burst=True)
        assert app.sweeps.show(sweep).open == 0
    assert (max(updates_per_transaction), swept.notes()) == (2, [])


@pytest.mark.critical
@pytest.mark.promise("sweep-one-set")
@pytest.mark.full_except("postgres")
def test_tenant_at_its_queue_depth_limit_does_not_block_a_sweep(swept: Swept) -> None:
    swept.make()
    swept.do(f"INSERT INTO note VALUES (1, 'acme', '{OLD}'), (2, 'zoe', '{OLD}')")
    swept.ledger = swept.url
    with swept.app(notes=NOTES) as app:
        app.limits.set(Gate(GateKind.TENANT, "acme"), max_waiting=1)
        app.enqueue("report", key=1, tenant="acme", allow_unknown=True, policy=JOBS)
        app.sweeps.run("notes")
        app.run(burst=True)
    assert swept.notes() == []


@pytest.mark.critical
@pytest.mark.promise("sweep-one-set")
@pytest.mark.full_except("postgres")
def test_resuming_a_sweep_reenqueues_partition_jobs_lost_in_a_ledger_restore(swept: Swept) -> None:
    swept.make()
    swept.do(f"INSERT INTO note VALUES (1, 'acme', '{OLD}'), (2, 'zoe', '{OLD}')")
    with swept.app(notes=NOTES) as app:
        sweep = app.sweeps.run("notes").id
    swept.do("UPDATE redrive_partition SET result = 'done' WHERE tenant = 'acme'")
    swept.ledger = swept.ledger.replace("ledger.db", "restored.db")
    with swept.app(notes=NOTES) as app:
        for _ in range(2):
            app.sweeps.resume(sweep)
            assert [delivery.tenant for delivery in app.operations.search(limit=10).items] == ["zoe"]
        app.run(burst=True)
        assert app.sweeps.show(sweep).open == 0
    assert swept.notes() == [1]
