"""Sweeps beside others: workers that have other policies, and a ledger that others fill or that was restored."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from tests.contract.swept_support import HOLDS, POLICY, Swept

from redrive import Policy, Redrive
from redrive.cleanup import admission, sweeps
from redrive.domain.gates import Gate, GateKind
from redrive.domain.units import HOUR
from redrive.recovery.preview import Selection
from redrive.testing.clock import Clock

NOTES = {**POLICY, "holds": HOLDS}
OLD = "2020-01-01"


def stands(app: Redrive) -> list[tuple[str, int]]:
    """Each delivery's disposition, and how many attempts it was charged."""
    return [(one.disposition, one.attempt) for one in app.operations.search(limit=10).items]


@pytest.mark.promise("sweep-keeps-what-is-held")
@pytest.mark.full_except("postgres")
def test_a_worker_of_before_a_deploy_leaves_children_whose_holds_it_does_not_know(swept: Swept) -> None:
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
    with swept.app(clock, notes=notes) as before:
        before.run(burst=True)
        assert (swept.notes(), swept.notes("line")) == ([1, 2], [10, 20])
        (acme,) = before.sweeps.tenants(sweep)
        assert (acme.state, "another worker" in str(acme.problem)) == ("waiting", True)
    clock.advance("2m")
    with swept.app(clock, lines=lines, notes=notes) as app:
        app.run(burst=True)
        assert stands(app) == [("delivered", 1)], "it cost no attempt"
    assert (swept.notes(), swept.notes("line")) == ([1], [10])


@pytest.mark.promise("sweep-narrows")
@pytest.mark.full_except("sqlite")
def test_a_child_with_holds_may_be_declared_after_a_sweep_began(swept: Swept) -> None:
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
def test_a_partition_ends_once_no_worker_has_had_its_policy_for_hours(swept: Swept) -> None:
    swept.make()
    swept.do(f"INSERT INTO note VALUES (1, 'acme', '{OLD}')")
    clock, found = Clock(), []
    with swept.app(clock, notes=NOTES) as app:
        sweep = app.sweeps.run("notes").id
    with swept.app(clock, notes={**NOTES, "holds": False}) as app:
        for later in ("1h", "5h", "0s"):
            app.run(burst=True)
            found += [(app.sweeps.show(sweep).disabled, *stands(app))]
            clock.advance(later)
        app.sweeps.resume(sweep)
        (acme,) = app.sweeps.tenants(sweep)
        assert "another worker" not in str(acme.problem), "nobody has tried it since"
        app.run(burst=True)
        assert app.sweeps.show(sweep).open == 1, "it is left to others for hours again"
    assert found == [(0, ("waiting", 0)), (0, ("waiting", 0)), (1, ("no_op", 1))]
    assert swept.notes() == [1]


@pytest.mark.promise("sweep-no-ops")
@pytest.mark.full_except("sqlite")
def test_another_applications_workers_cost_a_sweep_no_attempt(swept: Swept, caplog: pytest.LogCaptureFixture) -> None:
    swept.make()
    swept.do(f"INSERT INTO note VALUES (1, 'acme', '{OLD}')")
    clock = Clock()
    with swept.app(clock, notes=NOTES) as app:
        app.sweeps.run("notes")
        app.enqueue("sweep", {"policy": "notes"}, key="as a schedule does")
    with swept.app(clock, files=NOTES) as other:
        other.run(burst=True)
        assert stands(other) == [("waiting", 0), ("waiting", 0)]
    assert [one.message for one in caplog.records if one.exc_info] == []
    clock.advance("2m")
    with swept.app(clock, notes=NOTES) as app:
        app.run(burst=True)
        # Whichever of the two sweeps comes first does it.
        assert set(stands(app)) <= {("delivered", 1), ("no_op", 1)}
    assert swept.notes() == []


@pytest.mark.promise("sweep-no-ops")
@pytest.mark.full_except("sqlite")
def test_nor_do_those_that_sweep_another_database_by_a_policy_of_that_name(swept: Swept, tmp_path: Path) -> None:
    theirs = Swept.at(f"sqlite:///{tmp_path}/theirs.db", tmp_path)
    for one in (swept, theirs):
        one.make()
        one.do(f"INSERT INTO note VALUES (1, 'acme', '{OLD}')")
    clock = Clock()
    with swept.app(clock, notes=NOTES) as app, theirs.app(clock, notes=NOTES) as other:
        app.sweeps.run("notes")
        other.run(burst=True)
        assert (stands(app), swept.notes(), theirs.notes()) == ([("waiting", 0)], [1], [1])
        clock.advance("2m")
        app.run(burst=True)
        assert (stands(app), swept.notes(), theirs.notes()) == ([("delivered", 1)], [], [1])
    theirs.engine.dispose()


@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
@pytest.mark.full
def test_what_no_worker_can_do_is_left_for_hours_and_ends_as_a_dead_letter_that_says_why(swept: Swept) -> None:
    swept.make()
    clock, looks = Clock(), 0
    begun = clock()
    with swept.app(clock, files=NOTES) as app:
        jobs = [
            app.enqueue("sweep", {"policy": policy}, key=policy, policy=Policy(max_attempts=1)).delivery_id
            for policy in ("notes", "ledger")
        ]
        while stands(app) == [("waiting", 0), ("waiting", 0)]:
            app.run(burst=True)
            looks += 1
            clock.advance(f"{looks + 1}m")
        ended = [app.operations.show(job) for job in jobs]
        back = app.plans.create(Selection(), reason="another application has them again", start=True)
        for _ in jobs:
            app.releases.step(back.id)
            clock.advance("1s")
        app.run(burst=True)
        assert stands(app) == [("waiting", 0), ("waiting", 0)], "brought back it is left for hours again"
    assert 3 * HOUR < clock() - begun < 5 * HOUR
    assert [(one.disposition, one.last_error) for one in ended] == [
        ("dead", "redrive.cleanup.cleaner.UnknownPolicy"),
        ("dead", "redrive.cleanup_policies.RetentionNotSet"),
    ]


@pytest.mark.promise("sweep-one-set")
@pytest.mark.full_except("sqlite")
def test_a_large_tenant_is_divided_in_short_transactions(swept: Swept, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(admission, "LISTS_S", 0)
    swept.make()
    swept.do(*(f"INSERT INTO note VALUES ({number}, 'acme', '{OLD}')" for number in range(5)))
    listed: list[int] = []
    with swept.app(notes={**NOTES, "partition": 2}) as app:
        rule, target = app.sweeps.policy("notes"), app.cleanup_policies.target("notes")
        now = app.ledger.estimate()
        sweep = admission.admit(target, rule, now, lambda: now, lambda found: listed.append(len(found)))
        assert (listed, app.sweeps.show(sweep).partitions) == ([1, 1, 1], 3)


@pytest.mark.promise("sweep-cancels-at-once")
def test_a_large_sweep_is_resumed_in_short_transactions_whatever_cuts_that_short(
    swept: Swept, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sweeps, "CHUNK", 2)
    swept.make()
    swept.do(*(f"INSERT INTO note VALUES ({number}, 't{number}', '{OLD}')" for number in range(5)))
    changed = [0]
    """Partitions, by transaction."""

    def executes(db: Any, cursor: Any, statement: str, *_: Any) -> None:
        changed[-1] += statement.startswith("UPDATE redrive_partition")
        if sum(changed) == 4 and len(changed) == 2:
            changed.append(0)
            raise ConnectionError

    def commits(db: Any) -> None:
        changed.append(0)

    with swept.app(notes=NOTES) as app:
        sweep = app.sweeps.run("notes").id
        app.sweeps.cancel(sweep, reason="wait")
        app.run(burst=True)
        sa.event.listen(sa.Engine, "before_cursor_execute", executes)
        sa.event.listen(sa.Engine, "commit", commits)
        try:
            with pytest.raises(ConnectionError):
                app.sweeps.resume(sweep)
            assert app.sweeps.show(sweep).cancelled_at is not None
            app.sweeps.resume(sweep)
        finally:
            sa.event.remove(sa.Engine, "before_cursor_execute", executes)
            sa.event.remove(sa.Engine, "commit", commits)
        app.run(burst=True)
        assert app.sweeps.show(sweep).open == 0
    assert (max(changed), swept.notes()) == (2, [])


@pytest.mark.promise("sweep-one-set")
@pytest.mark.full_except("postgres")
def test_a_tenant_at_its_ceiling_keeps_no_sweep_from_beginning(swept: Swept) -> None:
    swept.make()
    swept.do(f"INSERT INTO note VALUES (1, 'acme', '{OLD}'), (2, 'zoe', '{OLD}')")
    swept.ledger = swept.url
    with swept.app(notes=NOTES) as app:
        app.limits.set(Gate(GateKind.TENANT, "acme"), max_waiting=1)
        app.enqueue("report", key=1, tenant="acme", allow_unknown=True, policy=Policy())
        app.sweeps.run("notes")
        app.run(burst=True)
    assert swept.notes() == []


@pytest.mark.promise("sweep-one-set")
@pytest.mark.full_except("postgres")
def test_partitions_that_a_restored_ledger_has_lost_are_put_back(swept: Swept) -> None:
    swept.make()
    swept.do(f"INSERT INTO note VALUES (1, 'acme', '{OLD}'), (2, 'zoe', '{OLD}')")
    with swept.app(notes=NOTES) as app:
        sweep = app.sweeps.run("notes").id
    swept.do("UPDATE redrive_partition SET result = 'done' WHERE tenant = 'acme'")
    swept.ledger = swept.ledger.replace("ledger.db", "restored.db")
    with swept.app(notes=NOTES) as app:
        for _ in range(2):
            app.sweeps.resume(sweep)
            assert [one.tenant for one in app.operations.search(limit=10).items] == ["zoe"]
        app.run(burst=True)
        assert app.sweeps.show(sweep).open == 0
    assert swept.notes() == [1]
