"""Dead deliveries come back as planned: the same ID, a budget of their own, at a bounded rate, each once."""

from __future__ import annotations

import json
import signal
import sys
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.contract.reads_support import BUSY, LEDGERS, OK, POLICY, REFUSED, UNSURE, Desk, opened, place
from tests.contract.redrive_support import FAST, attempt_all, bury, of, printed, released, sound, stepped
from tests.services import python
from tests.wording import mentions

from redrive.domain.actor import Actor, Role
from redrive.domain.delivery import Disposition
from redrive.domain.gates import Gate, GateKind, Rate
from redrive.domain.policy import OnUnknown
from redrive.domain.recovery import ATTEMPTS, MAX_GENERATIONS
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.release import ReplayState
from redrive.domain.units import DAY, HOUR, SECOND
from redrive.errors import Conflict, Forbidden, InvalidInput, NotFound
from redrive.insight.why import Insight
from redrive.ledger.maintenance.purge import purge
from redrive.ledger.queries.filters import DeadLetterFilter, DeliveryFilter
from redrive.ledger.sqlite.statements import numbered
from redrive.ledger.statements import bare, sql, steady, texts
from redrive.ledger.tables.retention import RetentionRules
from redrive.ledger.tx import Tx, int_array
from redrive.operations.operator_api import Operations
from redrive.operations.pausing import Pausing
from redrive.recovery.plans import Pacing, Plans, ReplayItem
from redrive.recovery.preview import Selection
from redrive.recovery.releases import Releases

ROOT = Path(__file__).parents[2]
ADA, BEN = Actor("ada", Role.OPERATOR, "cli"), Actor("ben", Role.APPROVER, "cli")


@pytest.fixture(params=LEDGERS)
def desk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Desk]:
    with opened(place(request, tmp_path)) as made:
        yield made


@pytest.mark.promise("redrive-opens-generation")
def test_what_comes_back_is_the_same_delivery_under_a_small_budget_of_its_own(desk: Desk) -> None:
    (delivery,) = bury(desk, "a", policy=replace(POLICY, max_attempts=20))
    view = released(desk, of(delivery))
    assert (view.state, view.progress.under_way) == (ReplayState.RELEASING, 1)
    sound(desk)
    for _ in range(ATTEMPTS):
        lease = desk.attempt(BUSY)
        assert (printed(lease.delivery_id), lease.generation, lease.payload) == (delivery, 1, b"{}")
    view = stepped(desk, view)
    assert (view.state, view.failed) == (ReplayState.DONE, 1)
    assert desk.reserve() == []  # nothing brings it back by itself
    sound(desk)


@pytest.mark.full_except("sqlite")
def test_what_failed_again_in_a_redrive_is_found_and_brought_back_by_itself(desk: Desk) -> None:
    first, second = bury(desk, "a", "b")
    view = released(desk, of(first, second), replace(FAST, attempts=1))
    desk.end_all([desk.closing(lease, end) for lease, end in zip(desk.reserve(2), (REFUSED, OK), strict=True)])
    bury(desk, "c", "d")
    operations = Operations(desk.ledger)
    chosen = DeadLetterFilter(redrive=view.id)
    (letter,) = operations.dead_letters(chosen).items
    assert (letter.delivery, letter.generation) == (first, 1)
    assert sum(one.count for one in operations.dead_letter_counts(chosen)) == 1
    assert [one.id for one in operations.search(DeliveryFilter(redrive=view.id)).items] == [second, first]
    assert released(desk, Selection(chosen)).selected == 1


def test_what_failed_again_in_a_redrive_is_looked_for_from_its_start_on(desk: Desk) -> None:
    """However many dead letters are older."""
    bury(desk, "a")
    view = released(desk)
    desk.attempt(REFUSED)
    operations, chosen = Operations(desk.ledger), DeadLetterFilter(redrive=view.id)
    assert len(operations.dead_letters(chosen).items) == 1
    desk.change("UPDATE @redrive SET started_at = ?", desk.now + HOUR)
    assert (operations.dead_letters(chosen).items, operations.dead_letter_counts(chosen)) == ([], [])


def explain(desk: Desk, name: str) -> str:
    """Return a statement that shows the query plan of the named statement."""
    if desk.dialect == "sqlite":
        return numbered(f"EXPLAIN QUERY PLAN {bare(texts('sqlite')[name])}")
    return f"EXPLAIN {bare(texts('postgres')[name])}"


def test_a_report_reads_by_its_index_what_failed_again_and_what_was_skipped(desk: Desk) -> None:
    """It is read every few seconds while somebody watches, and most of a large redrive is delivered."""
    statement = explain(desk, "redrive_reasons")

    def explained(tx: Tx) -> str:
        steady(tx)
        return str(tx.rows(statement, (1,)))

    assert "redrive_item_reasons" in desk.ledger.read_sync(explained)


def test_what_another_redrive_has_is_looked_up_by_delivery(desk: Desk) -> None:
    """Each step asks that, and each part of a new plan; another may have 100,000 that nobody has counted yet."""
    statement = explain(desk, "redrive_others")

    def explained(tx: Tx, now: int) -> str:
        if desk.dialect != "sqlite":  # discard statistics that earlier tests left in the shared schema
            tx.rows("UPDATE pg_class SET reltuples = -1, relpages = 0 WHERE relname = 'redrive_item' RETURNING 1", ())
        return str(tx.rows(statement, (int_array(tx, range(200)), now, 1)))

    told = desk.ledger.transact_sync(explained)
    assert "redrive_item_by_delivery" in told
    assert "redrive_item_pkey" not in told


@pytest.mark.promise("replay-report-adds-up")
@pytest.mark.full_except("sqlite")
def test_a_report_accounts_for_all_that_was_planned(desk: Desk) -> None:
    deliveries = bury(desk, *(f"k{n}" for n in range(6)))
    plans, releases = Plans(desk.ledger), Releases(desk.ledger)
    plan = plans.create(Selection(DeadLetterFilter(destination="job")), reason="mended", pacing=FAST)
    assert plan.selected == 6
    # A success of one is reported late, and another is closed by somebody.
    desk.change("UPDATE @dead_letter SET state = 'discarded' WHERE seq = 1")
    desk.change(
        "INSERT INTO @transition (seq, at, kind, generation, fence) VALUES (2, ?, 'evidence_delivered', 0, 1)", desk.now
    )
    assert plans.diff(plan.id).gone == {"closed": 1, "took_effect": 1}
    releases.start(plan.id)
    view = stepped(desk, plan)
    assert (view.released, view.skipped, view.progress.to_go) == (4, 2, 0)
    for outcome in (OK, OK, REFUSED):
        desk.attempt(outcome)
    view = stepped(desk, plan)
    assert view.progress == (6, 4, 2, 2, 1)
    assert view.state is ReplayState.RELEASING
    desk.attempt(OK)
    view = stepped(desk, plan)
    assert (view.state, view.progress, view.progress.under_way) == (ReplayState.DONE, (6, 4, 2, 3, 1), 0)
    assert {(one.state, one.why): one.count for one in releases.reasons(plan.id)} == {
        ("failed", "http_4xx"): 1,
        ("skipped", "closed"): 1,
        ("skipped", "took_effect"): 1,
    }
    assert len(deliveries) == 6
    sound(desk)


@pytest.mark.promise("replay-leaves-out")
def test_what_would_do_harm_is_left_out_with_its_reason(desk: Desk) -> None:
    (late,) = bury(desk, "late")
    desk.change(
        "INSERT INTO @transition (seq, at, kind, generation, fence) VALUES (1, ?, 'evidence_delivered', 0, 1)", desk.now
    )
    (held,) = bury(desk, "held", outcome=UNSURE, policy=replace(POLICY, on_unknown=OnUnknown.HOLD))
    bury(desk, "paused", tenant="zoe")
    Pausing(desk.ledger).pause(Gate(GateKind.TENANT, "zoe"), reason="moving")
    bury(desk, "planned", destination="other")
    plans = Plans(desk.ledger)
    plans.create(Selection(DeadLetterFilter(destination="other")), reason="first", pacing=FAST)
    found = plans.preview(Selection())
    assert found.left_out == {"applied": 1, "in_doubt": 1, "paused": 1, "elsewhere": 1}
    assert (found.selected, found.applied) == (0, (late,))
    with pytest.raises(InvalidInput, match="excluded: 1 "):
        plans.create(Selection(), reason="mended")
    assert plans.preview(Selection(doubts_settled=True)).sample == (held,)


@pytest.mark.promise("replay-leaves-out")
def test_what_no_running_worker_knows_is_left_out(desk: Desk) -> None:
    bury(desk, "a")
    desk.change("UPDATE @worker SET routes = ?", '[["job", 2]]')
    assert Plans(desk.ledger).preview(Selection()).left_out == {"no_worker": 1}
    desk.pass_time(HOUR)
    assert Plans(desk.ledger).preview(Selection()).selected == 1, "nobody runs now: that says nothing"


@pytest.mark.promise("replay-leaves-out")
def test_a_disabled_destination_is_left_out_and_new_dead_letters_show_in_the_difference(desk: Desk) -> None:
    desk._subscribe("acme", ["billing"], "order.paid", POLICY, None)
    for key in ("a", "b"):
        desk.attempt(REFUSED, desk.publish(key, ["billing"])[0])
    plans = Plans(desk.ledger)
    plan = plans.create(Selection(), reason="mended", pacing=FAST)
    desk.attempt(REFUSED, desk.publish("c", ["billing"])[0])
    found = plans.diff(plan.id)
    assert (found.new, found.gone, found.left_out) == (1, {}, {})
    desk.change("UPDATE @destination SET enabled = 0")
    found = plans.diff(plan.id)
    assert (found.new, found.left_out) == (0, {"destination_disabled": 3})
    with pytest.raises(InvalidInput, match="excluded: 2 elsewhere, 1 destination disabled"):
        plans.create(Selection(), reason="mended")


@pytest.mark.promise("redrive-beside-others")
@pytest.mark.full_except("sqlite")
def test_other_tenants_work_is_neither_held_behind_a_release_nor_ended_otherwise(desk: Desk) -> None:
    bury(desk, *(f"k{n}" for n in range(30)))
    view = released(desk, Selection(DeadLetterFilter(tenant="acme")))
    assert view.progress.under_way == 30
    others = {desk.enqueue(f"z{n}", tenant="zoe").seq for n in range(4)}
    first = desk.reserve(4)
    assert {lease.seq for lease in first} == others
    for lease in first:
        desk.end(lease, OK if lease.seq != min(others) else BUSY)
    Releases(desk.ledger).halt(view.id, reason="wrong secret")
    assert desk.attempt(OK).seq == min(others)
    assert {desk.state(seq)["disposition"] for seq in others} == {Disposition.DELIVERED}
    assert stepped(desk, view).progress == (30, 0, 0, 0, 0)


@pytest.mark.promise("replay-leaves-out")
@pytest.mark.full_except("sqlite")
def test_a_delivery_comes_back_only_so_often(desk: Desk) -> None:
    (delivery,) = bury(desk, "a")
    for _ in range(MAX_GENERATIONS):
        released(desk, of(delivery))
        desk.attempt(REFUSED)
    plans = Plans(desk.ledger)
    assert plans.preview(of(delivery)).left_out == {"generations_spent": 1}
    with pytest.raises(Forbidden, match="only an admin"):
        plans.create(of(delivery, generations=4), reason="once more", actor=ADA)
    assert released(desk, of(delivery, generations=4)).released == 1
    sound(desk)


def test_what_was_never_attempted_has_not_come_back_too_often(desk: Desk) -> None:
    (delivery,) = bury(desk, "a")
    for _ in range(MAX_GENERATIONS):
        desk.redrive(1)
        desk.pass_time(HOUR)
        desk.reap()  # its age ran out, and nobody had attempted it
    (letter,) = Operations(desk.ledger).dead_letters().items
    assert letter.generation == MAX_GENERATIONS
    assert Plans(desk.ledger).preview(of(delivery)).left_out == {}


@pytest.mark.promise("replay-at-a-rate")
def test_a_release_keeps_to_its_rate(desk: Desk) -> None:
    bury(desk, *(f"k{n}" for n in range(30)))
    plan = Plans(desk.ledger).create(Selection(), reason="mended", pacing=Pacing(rate=Rate(5, SECOND), canary=0))
    releases = Releases(desk.ledger)
    releases.start(plan.id)
    begin = desk.now
    while (view := Plans(desk.ledger).show(plan.id)).progress.to_go:
        desk.pass_time(round(releases.step(plan.id) * 1e6) + 1)
        attempt_all(desk)
        assert view.released <= 1 + 5 * (desk.now - begin) / 1e6
    assert 5.8 <= (desk.now - begin) / 1e6 < 6.5
    sound(desk)


@pytest.mark.promise("redrive-canary")
def test_the_others_wait_for_how_the_first_ones_end(desk: Desk) -> None:
    bury(desk, *(f"k{n}" for n in range(6)))
    view = released(desk, pacing=replace(FAST, canary=2))
    assert view.released == 2
    desk.attempt(OK)
    assert stepped(desk, view).released == 2
    desk.attempt(OK)
    assert stepped(desk, view).released == 6


@pytest.mark.promise("redrive-halts-itself")
def test_it_halts_itself_when_too_much_fails_again(desk: Desk) -> None:
    bury(desk, *(f"k{n}" for n in range(6)))
    view = released(desk, pacing=replace(FAST, canary=2, halt_percent=10))
    desk.attempt(OK)
    desk.attempt(REFUSED)
    view = stepped(desk, view)
    assert (view.state, view.decided_by, view.released) == (ReplayState.HALTED, "redrive", 2)
    assert view.decided_why == "1 of 2 failed again, more than 10%"
    assert stepped(desk, view).released == 2
    sound(desk)


@pytest.mark.promise("redrive-halts-itself")
@pytest.mark.full_except("sqlite")
def test_one_that_halted_itself_goes_on_once_the_cause_is_mended(desk: Desk) -> None:
    bury(desk, *(f"k{n}" for n in range(6)))
    view = released(desk, pacing=replace(FAST, canary=2))
    desk.attempt(REFUSED)
    desk.attempt(REFUSED)
    assert stepped(desk, view).state is ReplayState.HALTED
    Releases(desk.ledger).resume(view.id, reason="mended now")
    assert stepped(desk, view).progress.under_way == 2, "a new canary"
    attempt_all(desk)
    assert stepped(desk, view).progress.under_way == 2
    attempt_all(desk)
    assert stepped(desk, view).state is ReplayState.DONE


@pytest.mark.promise("redrive-halt-resume")
@pytest.mark.full_except("sqlite")
def test_what_nothing_takes_up_stays_where_a_halt_stops_it(desk: Desk) -> None:
    """Behind a pause or without a worker no more is let out than goes out in a second."""
    bury(desk, *(f"k{n}" for n in range(30)))
    plan = Plans(desk.ledger).create(Selection(), reason="mended", pacing=Pacing(Rate(4, SECOND), canary=0), start=True)
    for _ in range(20):
        desk.pass_time(SECOND)
        assert stepped(desk, plan).released <= 4
    attempt_all(desk)
    desk.pass_time(SECOND)
    assert stepped(desk, plan).released == 5
    Releases(desk.ledger).halt(plan.id, reason="wrong secret")
    attempt_all(desk)
    desk.pass_time(SECOND)
    assert stepped(desk, plan).progress == (30, 4, 0, 4, 0)


@pytest.mark.full_except("sqlite")
def test_what_somebody_cancels_meanwhile_counts_as_skipped(desk: Desk) -> None:
    one, _ = bury(desk, "a", "b")
    view = released(desk)
    Operations(desk.ledger).cancel(one, reason="not wanted")
    attempt_all(desk)
    view = stepped(desk, view)
    assert (view.state, view.progress) == (ReplayState.DONE, (2, 1, 1, 1, 0))
    assert [(reason.state, reason.why) for reason in Releases(desk.ledger).reasons(view.id)] == [
        ("skipped", "cancelled")
    ]


@pytest.mark.promise("replay-report-adds-up")
@pytest.mark.full_except("sqlite")
def test_what_was_looked_at_is_planned_and_nothing_that_has_died_since(desk: Desk) -> None:
    bury(desk, "a", "b")
    seen = Plans(desk.ledger).preview(Selection())
    bury(desk, "c")
    assert Plans(desk.ledger).create(Selection(), reason="mended", pacing=FAST, seen=seen).selected == 2


@pytest.mark.promise("redrive-halt-resume")
@pytest.mark.full_except("sqlite")
def test_it_is_halted_resumed_slower_and_ended(desk: Desk) -> None:
    bury(desk, *(f"k{n}" for n in range(30)))
    plans, releases = Plans(desk.ledger), Releases(desk.ledger)
    view = released(desk, pacing=Pacing(rate=Rate(10, SECOND), canary=0))
    assert releases.halt_all(reason="wait", actor=ADA) == [view.id]
    desk.pass_time(HOUR // 2)
    assert (view.released, stepped(desk, view).released) == (1, 0)
    with pytest.raises(Conflict, match="planned rate of 10/s"):
        releases.resume(view.id, reason="faster", rate=Rate(11, SECOND))
    assert str(releases.resume(view.id, reason="slower", rate=Rate(2, SECOND)).pace) == "2/s"
    stepped(desk, view)
    attempt_all(desk)
    desk.pass_time(SECOND)
    assert stepped(desk, view).released == 2
    releases.end(view.id, reason="enough", actor=ADA)
    view = stepped(desk, view)
    assert (view.state, view.progress, view.progress.to_go) == (ReplayState.ENDED, (30, 1, 0, 1, 0), 29)
    assert plans.preview(Selection()).selected == 29, "what has not gone out is free for another plan"
    for act in (releases.halt, releases.end, releases.resume):
        with pytest.raises(Conflict, match="is ended"):
            act(view.id, reason="again")
    sound(desk)


@pytest.mark.full_except("sqlite")
def test_a_plan_is_good_for_a_time(desk: Desk) -> None:
    bury(desk, "a", "b")
    plans, releases = Plans(desk.ledger), Releases(desk.ledger)
    late = plans.create(Selection(), reason="mended", pacing=FAST)
    desk.pass_time(3 * HOUR)
    assert plans.show(late.id).standing(desk.now) is ReplayState.EXPIRED
    with pytest.raises(Conflict, match="is expired"):
        releases.start(late.id)
    view = released(desk, pacing=Pacing(rate=Rate(1, HOUR), canary=0))
    attempt_all(desk)
    desk.pass_time(3 * HOUR)
    assert stepped(desk, view).released == 2, "a release may take longer than that"


@pytest.mark.promise("replay-report-adds-up")
@pytest.mark.full_except("sqlite")
def test_what_retention_has_taken_from_a_plan_is_skipped(desk: Desk) -> None:
    bury(desk, "a", "b")
    plans = Plans(desk.ledger)
    plan = plans.create(Selection(), reason="mended", pacing=FAST)
    desk.change("UPDATE @dead_letter SET state = 'discarded' WHERE seq = 1")
    desk.pass_time(HOUR + SECOND)
    purge(desk.ledger, RetentionRules.parse("dead=1h"))
    assert plans.diff(plan.id).gone == {"purged": 1}
    Releases(desk.ledger).start(plan.id)
    assert stepped(desk, plan).progress == (2, 1, 1, 0, 0)
    assert [(one.why, one.count) for one in Releases(desk.ledger).reasons(plan.id)] == [("purged", 1)]


@pytest.mark.promise("redrive-second-person")
@pytest.mark.full_except("sqlite")
def test_a_large_plan_needs_a_second_person(desk: Desk) -> None:
    bury(desk, "a", "b", "c")
    plans, releases = Plans(desk.ledger, RecoveryRules(approve_over=None)), Releases(desk.ledger)
    with pytest.raises(Forbidden, match="approval threshold"):
        plans.set_approval_threshold(9, reason="faster", actor=BEN)
    plans.set_approval_threshold(2, reason="two people, whatever is configured", actor=Actor("zoe", Role.ADMIN, "cli"))
    view = plans.create(Selection(), reason="mended", actor=ADA, pacing=replace(FAST, rate=Rate(10, SECOND)))
    with pytest.raises(Conflict, match="second person"):
        releases.start(view.id, actor=ADA)
    with pytest.raises(Forbidden, match="approver role"):
        plans.approve(view.id, reason="fine", actor=ADA)
    for same in ("ada", "Ada@bastion"):
        with pytest.raises(Forbidden, match="different user"):
            plans.approve(view.id, reason="fine", actor=Actor(same, Role.ADMIN))
    with pytest.raises(InvalidInput, match="too short"):
        plans.approve(view.id, reason="fine", actor=BEN, digest="")
    with pytest.raises(Conflict, match="digest does not match"):
        plans.approve(view.id, reason="fine", actor=BEN, digest="0000")
    assert plans.approve(view.id, reason="fine", actor=BEN, digest=view.digest[:12]).approver == "ben"
    assert releases.start(view.id, actor=ADA).state is ReplayState.RELEASING
    audit = desk.ask("SELECT action, after FROM @audit WHERE target = ? ORDER BY audit", view.id)
    digests = {action: json.loads(after).get("digest") for action, after in audit}
    assert digests == {"redrive.plan": view.digest, "redrive.approve": view.digest, "redrive.start": view.digest}
    sound(desk)


@pytest.mark.promise("redrive-second-person")
def test_an_approval_ends_with_its_plans_time_also_for_what_was_halted(desk: Desk) -> None:
    bury(desk, "a", "b")
    plans, releases = Plans(desk.ledger, RecoveryRules(approve_over=1)), Releases(desk.ledger)
    view = plans.create(Selection(), reason="mended", actor="ada", pacing=Pacing(canary=0))
    plans.approve(view.id, reason="seen the test", actor="ben")
    releases.start(view.id)
    desk.pass_time(view.expires_at - desk.now - 1)
    releases.halt(view.id, reason="wrong secret")
    releases.resume(view.id, reason="right secret")
    releases.halt(view.id, reason="wrong after all")
    desk.pass_time(1)
    with pytest.raises(Conflict, match="ben's approval expired at 2027-01-15 10:") as refused:
        releases.resume(view.id, reason="weeks later")
    assert f"redrive release end {view.id} --reason ..." in str(refused.value.hint)


def halted(desk: Desk, now: int) -> list[Any]:
    """Which of the first three deliveries a halted redrive may still bring back, by each statement that says so."""

    def query(tx: Tx) -> list[Any]:
        seqs = (1, 2, 3)
        asked = (int_array(tx, seqs), now, 0)
        return [
            {seq for seq, _, _ in tx.rows(sql("redrive_others"), asked)},
            {seq for seq in seqs if tx.rows(sql("redrive_has"), (seq, now))},
            sum(selected for _, selected, *_ in tx.rows(sql("metrics_releases"), (now, 10))),
        ]

    return desk.ledger.read_sync(query)


@pytest.mark.promise("redrive-second-person")
@pytest.mark.full_except("sqlite")
def test_what_was_halted_is_free_for_a_new_plan_once_its_approval_has_ended(desk: Desk) -> None:
    dead, small = bury(desk, "a", "b"), bury(desk, "c")
    plans, releases = Plans(desk.ledger, RecoveryRules(approve_over=1)), Releases(desk.ledger)
    view = plans.create(of(*dead), reason="mended", actor="ada", pacing=FAST)
    plans.approve(view.id, reason="seen the test", actor="ben")
    alone = plans.create(of(*small), reason="mended", actor="ada", pacing=FAST)
    for one in (view, alone):
        releases.start(one.id)
        releases.halt(one.id, reason="wrong secret")
    assert plans.preview(Selection()).left_out == {"elsewhere": 3}
    for now in (view.expires_at - 1, view.expires_at):
        may = {seq for seq, one in ((1, view), (2, view), (3, alone)) if plans.show(one.id).may_resume(now)}
        assert halted(desk, now) == [may, may, len(may)], "the statements say what the record says"
    desk.pass_time(view.expires_at - desk.now)
    assert f"{view.id} is halted" not in Insight(desk.ledger).why(dead[0]).text
    found = plans.preview(Selection())
    assert (found.selected, found.left_out) == (2, {"elsewhere": 1}), "who needed no approval may go on at any time"
    again = plans.create(Selection(), reason="mended anew", actor="ada", pacing=FAST)
    plans.approve(again.id, reason="seen that, too", actor="ben")
    releases.start(again.id)
    assert stepped(desk, again).progress.released == 2


@pytest.mark.full_except("sqlite")
def test_a_redrives_items_are_paged_also_where_retention_has_taken_some(desk: Desk) -> None:
    bury(desk, *"abcdefg")
    plan, plans = released(desk), Plans(desk.ledger)
    for index, lease in enumerate(desk.reserve(10)):
        desk.end(lease, REFUSED if index in (3, 5) else OK)
    stepped(desk, plan)
    desk.pass_time(3 * DAY)
    purge(desk.ledger, RetentionRules(delivered=DAY))
    whole, following = plans.items(plan.id, limit=7)
    assert ([item.delivery is None for item in whole].count(True), following) == (5, None)
    for limit in (1, 2, 3):
        found, after = list[ReplayItem](), None
        while True:
            page, after = plans.items(plan.id, after=after, limit=limit)
            found += page
            if after is None:
                break
        assert found == list(whole), limit
    for nonsense in ("7", "x.1", f"dlv_{'0' * 26}.0", ".x"):
        with pytest.raises(InvalidInput, match="cursor"):
            plans.items(plan.id, after=nonsense)


@pytest.mark.promise("redrive-by-people")
@pytest.mark.full_except("sqlite")
def test_nothing_unattended_brings_back_twice_what_nobody_has_mended(desk: Desk) -> None:
    bury(desk, "a", "b")
    released(desk)
    for _ in range(2):
        desk.attempt(REFUSED)
    plans, releases = Plans(desk.ledger), Releases(desk.ledger)
    same = r"2 of these .* no evidence that job "
    with pytest.raises(Conflict, match=same):
        plans.create(Selection(), reason="perhaps now", pacing=FAST, start=True)
    view = plans.create(Selection(), reason="perhaps now", pacing=FAST)
    with pytest.raises(Conflict, match=same):
        releases.start(view.id)
    releases.start(view.id, attended=True)
    releases.halt(view.id, reason="wait")
    with pytest.raises(Conflict, match=same):
        releases.resume(view.id, reason="perhaps now")
    assert releases.resume(view.id, reason="a person says so", attended=True).state is ReplayState.RELEASING


@pytest.mark.promise("one-timeline")
def test_a_deliverys_timeline_names_the_approval_and_the_policy_of_what_brought_it_back(desk: Desk) -> None:
    (delivery,) = bury(desk, "a")
    plans, operations = Plans(desk.ledger, RecoveryRules(approve_over=0)), Operations(desk.ledger)
    view = plans.create(Selection(), reason="new secret", actor=ADA, pacing=replace(FAST, rate=Rate(10, SECOND)))
    plans.approve(view.id, reason="seen the test", actor=BEN)
    Releases(desk.ledger).start(view.id, actor=ADA)
    stepped(desk, view)
    told = operations.timeline(delivery)
    assert [(entry.kind, entry.text) for entry in told if "redrive" in entry.facts] == [
        ("planned", f"added to replay {view.id} by ada: new secret"),
        ("approved", f"replay {view.id} approved by ben: seen the test"),
        ("released", f"replay {view.id} released by ada"),
    ]
    version = operations.show(delivery).policy_version
    policies = [(entry.kind, entry.facts["policy_version"]) for entry in told if "policy_version" in entry.facts]
    assert policies == [("accepted", version), ("generation", version)]


@pytest.mark.promise("redrive-second-person")
def test_the_database_itself_holds_what_was_approved(desk: Desk) -> None:
    bury(desk, "a", "b", "c")
    plans = Plans(desk.ledger, RecoveryRules(approve_over=2))
    view = plans.create(Selection(), reason="mended", actor=ADA, pacing=replace(FAST, rate=Rate(10, SECOND)))
    for change in (
        "approver = author, approved_digest = digest",
        "approver = 'ben'",
        "state = 'releasing'",
        "approver = 'ben', approved_digest = 'another'",
        "approver = 'Ada', approved_digest = digest",
        "canary = 7",
        "halt_percent = 100",
        "reason = 'another'",
        "started_at = 1",
        "digest = 'another'",
        "interval_ns = 1, pace_ns = 1",
        "pace_ns = 1",
        "second_person = 0",
        "expires_at = expires_at + 1",
    ):
        with pytest.raises(Exception, match=r"(?i)constraint|does not change"):
            desk.change(f"UPDATE @redrive SET {change}")
    for change in ("state = 'delivered'", "seq = 99"):
        with pytest.raises(Exception, match="ends once"):
            desk.change(f"UPDATE @redrive_item SET {change}")
    with pytest.raises(Exception, match="does not change"):
        desk.change(
            "INSERT INTO @redrive_item (redrive, dead_letter, seq, ambiguous) VALUES (?, 99, 99, 0)", view.number
        )
    assert plans.show(view.id) == view


@pytest.mark.promise("redrive-bounds")
@pytest.mark.full_except("sqlite")
def test_roles_and_tenants_have_their_bounds(desk: Desk) -> None:
    bury(desk, "a", "b")
    bury(desk, "c", tenant="zoe")
    rules = RecoveryRules.parse({"operator": {"deliveries": 1, "rate": "2/s"}, "proof_for": ["permanent"]})
    plans = Plans(desk.ledger, rules)
    slow = Pacing(rate=Rate(2, SECOND))
    acme = Selection(DeadLetterFilter(tenant="acme"))
    refused = [
        (acme, slow, ADA, "at most 1 "),
        (Selection(DeadLetterFilter(tenant="zoe")), Pacing(), ADA, "is 2/s"),
        (Selection(), slow, ADA, "one tenant at a time"),
        (acme, slow, Actor("eve", Role.VIEWER), "a viewer cannot plan"),
        (acme, slow, Actor("zac", Role.ADMIN, tenants=frozenset({"zoe"})), "these tenants: zoe"),
    ]
    for selection, pacing, actor, why in refused:
        with pytest.raises(Forbidden, match=why):
            plans.create(selection, reason="mended", pacing=pacing, actor=actor)
    with pytest.raises(Conflict, match=r"no evidence that job .* \(permanent\)"):
        plans.create(acme, reason="mended", pacing=slow)
    desk.pass_time(SECOND)
    desk.register("w2")
    found = plans.preview(acme)
    assert [one.name for one in found.evidence] == ["restarted"]
    assert found.without_change(restart_counts=True) == []
    assert found.without_change(restart_counts=False) == ["job"], "a script has to show more"
    assert plans.create(acme, reason="mended", pacing=slow).selected == 2


def test_of_jobs_without_a_destination_their_handler_is_named(desk: Desk) -> None:
    bury(desk, "a", destination="")
    plans = Plans(desk.ledger, RecoveryRules(proof_for=frozenset({"permanent"})))
    with pytest.raises(Conflict, match=r"no evidence.* handler job "):
        plans.create(Selection(), reason="mended")


@pytest.mark.promise("redrive-bounds")
def test_versions_of_the_application_tell_whether_the_code_that_failed_still_runs(desk: Desk) -> None:
    desk.change("UPDATE @worker SET stopped_at = ?", desk.now)
    desk.worker = desk.register("w2", app_version="2026.11")
    bury(desk, "a")
    plans = Plans(desk.ledger, RecoveryRules(proof_for=frozenset({"permanent"})))
    desk.pass_time(SECOND)
    desk.register("w3", app_version="2026.11")
    (said,) = plans.preview(Selection()).evidence
    assert said.ok is False
    assert mentions(said.text, "job", "still", "2026.11")
    with pytest.raises(Conflict, match="no evidence that job "):
        plans.create(Selection(), reason="mended")
    desk.change("UPDATE @worker SET stopped_at = ?", desk.now)
    desk.register("w4", app_version="2026.12")
    plan = plans.create(Selection(), reason="mended")
    (shown,) = plan.shown["evidence"]
    assert shown["name"] == "deployed"
    assert mentions(shown["text"], "job", "2026.12", "failed", "2026.11")


@pytest.mark.promise("replay-leaves-out")
def test_of_a_list_what_is_not_dead_is_left_out_with_its_reason(desk: Desk) -> None:
    done, closed, dead = (printed(desk.enqueue(key).delivery_id) for key in ("done", "closed", "dead"))
    desk.attempt(OK)
    desk.attempt(REFUSED)
    desk.change("UPDATE @dead_letter SET state = 'discarded'")
    desk.attempt(REFUSED)
    alive = printed(desk.enqueue("alive").delivery_id)
    plans, never = Plans(desk.ledger), printed(bytes(16))
    with pytest.raises(InvalidInput, match="excluded: 1 in progress, 1 delivered, 1 closed"):
        plans.create(of(alive, done, closed), reason="mended")
    with pytest.raises(NotFound, match=f"no delivery {never}"):
        plans.create(of(dead, never), reason="mended")
    shown = plans.create(of(alive, done, closed, dead), reason="mended").shown
    assert (shown["selected"], shown["left_out"]) == (1, {"under_way": 1, "delivered": 1, "closed": 1})
    assert sum(group["matches"] for group in shown["groups"]) == 4


def test_a_name_that_nothing_is_known_by_is_refused_with_the_one_that_may_be_meant(desk: Desk) -> None:
    bury(desk, "a", tenant="acme", destination="accounting")
    plans = Plans(desk.ledger)
    for filters, said, meant in (
        ({"destination": "acounting"}, "no registered destination is called 'acounting'", "accounting"),
        ({"handler": "jobs"}, "no handler is called 'jobs'", "job"),
        ({"tenant": "amce"}, "no tenant is called 'amce'", "acme"),
    ):
        with pytest.raises(NotFound, match=said) as wrong:
            plans.preview(Selection(DeadLetterFilter(**filters)))
        assert wrong.value.hint == f"did you mean {meant}?"
    assert plans.preview(Selection(DeadLetterFilter(handler="webhook"))).selected == 0, (
        "it is known, and nothing of it is dead"
    )
    zac = Actor("zac", Role.OPERATOR, tenants=frozenset({"zoe"}))
    assert plans.preview(Selection(DeadLetterFilter(tenant="zoe", handler="jobs")), actor=zac).selected == 0


def test_workers_take_every_release_to_its_end(desk: Desk) -> None:
    bury(desk, *(f"k{n}" for n in range(5)))
    first = Plans(desk.ledger).create(Selection(), reason="mended", pacing=FAST)
    releases = Releases(desk.ledger)
    releases.start(first.id)

    class Clock(threading.Event):
        """Passes the time that is waited for, and does a worker's work meanwhile."""

        def wait(self, timeout: float | None = None) -> bool:
            desk.pass_time(round((timeout or 0) * 1e6))
            for lease in desk.reserve(10):
                desk.end(lease, OK)
            return self.is_set()

    releases.run(Clock())
    assert Plans(desk.ledger).show(first.id).progress == (5, 5, 0, 5, 0)


def test_workers_notice_a_release_soon_though_another_rests(desk: Desk) -> None:
    one, two = bury(desk, "a", "b")
    released(desk, of(one))  # nobody attempts it
    plans, releases = Plans(desk.ledger), Releases(desk.ledger)
    plan = plans.create(of(two), reason="mended", pacing=FAST)
    started: list[int] = []

    class Clock(threading.Event):
        """Passes the time that is waited for; the first time, somebody starts the other release."""

        def wait(self, timeout: float | None = None) -> bool:
            if timeout and not started:
                started.append(releases.start(plan.id).started_at or 0)
            desk.pass_time(round((timeout or 0) * 1e6))
            if plans.show(plan.id).released:
                self.set()
            return self.is_set()

    releases.run(Clock())
    ((opened_at,),) = desk.ask("SELECT max(opened_at) FROM @generation")
    assert 0 < opened_at - started[0] <= SECOND


@pytest.mark.promise("redrive-survives-kill")
@pytest.mark.full_except("sqlite")
def test_a_killed_release_goes_on_with_nothing_lost_or_repeated(desk: Desk) -> None:
    """Killed at statements all over a step, and between two steps."""
    deliveries = bury(desk, *(f"k{n}" for n in range(40)))
    plan = Plans(desk.ledger).create(Selection(), reason="mended", pacing=Pacing(rate=Rate(50, SECOND), canary=0))
    Releases(desk.ledger).start(plan.id)
    for number in (1, 3, 5, 6, 8, 10, 13):
        child = [sys.executable, "-m", "tests.contract.redrive_child", desk.url, str(desk.now), plan.id, str(number)]
        assert python.run(child, timeout=60, cwd=ROOT).returncode == -signal.SIGKILL
        desk.pass_time(SECOND // 10)
        for lease in desk.reserve(100):
            assert lease.generation == 1
            desk.end(lease, OK)
    while (view := stepped(desk, plan)).state is ReplayState.RELEASING:
        desk.pass_time(SECOND // 10)
        for lease in desk.reserve(100):
            desk.end(lease, OK)
    assert view.progress == (40, 40, 0, 40, 0)
    assert desk.ask("SELECT count(*), max(generation) FROM @generation") == [(len(deliveries), 1)]
    sound(desk)
