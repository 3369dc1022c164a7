"""Dead deliveries come back as planned: the same ID, a budget of their own, at a bounded rate, each once."""

import json
import signal
import sys
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.support.ledger_verbs import LedgerVerbs
from tests.support.reads_support import (
    BUSY,
    LEDGERS,
    OK,
    POLICY,
    REFUSED,
    UNSURE,
    LedgerHarness,
    ledger_location,
    opened,
    unused_ledger_location,
)
from tests.support.replay_support import (
    FAST,
    assert_consistent,
    attempt_all,
    create_dead_letters,
    delivery_id_text,
    selection_of,
    start_replay,
    step_replay,
)
from tests.support.services import python
from tests.support.wording import mentions

from redrive.domain.actor import Actor, Role
from redrive.domain.delivery import Disposition
from redrive.domain.limits import Gate, GateKind, Rate
from redrive.domain.policy import OnUnknown
from redrive.domain.recovery import DEFAULT_REPLAY_ATTEMPTS, MAX_GENERATIONS
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.release import ReplayState
from redrive.domain.units import DAY, HOUR, SECOND
from redrive.errors import Conflict, Forbidden, InvalidInput, NotFound
from redrive.health.why import Insight
from redrive.ledger.maintenance.purge import purge
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.sqlite.statements import parse_numbered_sql
from redrive.ledger.statements import load_statements, prefer_index_scans, sql, strip_comments
from redrive.ledger.tables.retention import RetentionRules
from redrive.ledger.tx import Tx, int_array
from redrive.operations.deliveries.service import Operations
from redrive.operations.pause.pausing import Pausing
from redrive.operations.replays.driver import ReplayDriver
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.plans import Plans, ReplayItem
from redrive.operations.replays.preview import Selection
from redrive.operations.replays.releases import Releases

ROOT = Path(__file__).parents[3]
ADA, BEN = Actor("ada", Role.OPERATOR, "cli"), Actor("ben", Role.APPROVER, "cli")


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


@pytest.fixture(params=LEDGERS)
def fresh_harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(unused_ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


@pytest.mark.promise("redrive-opens-generation")
def test_replay_keeps_the_delivery_id_and_applies_its_own_lower_max_attempts(harness: LedgerHarness) -> None:
    (delivery,) = create_dead_letters(harness, "a", policy=replace(POLICY, max_attempts=20))
    view = start_replay(harness, selection_of(delivery))
    assert (view.state, view.progress.in_flight) == (ReplayState.RELEASING, 1)
    assert_consistent(harness)
    for _ in range(DEFAULT_REPLAY_ATTEMPTS):
        lease = harness.attempt(BUSY)
        assert (delivery_id_text(lease.delivery_id), lease.generation, lease.payload) == (delivery, 1, b"{}")
    view = step_replay(harness, view)
    assert (view.state, view.failed) == (ReplayState.DONE, 1)
    assert harness.reserve() == []  # nothing brings it back by itself
    assert_consistent(harness)


@pytest.mark.full_except("sqlite")
def test_dead_letters_from_a_replay_can_be_selected_and_replayed(harness: LedgerHarness) -> None:
    first, second = create_dead_letters(harness, "a", "b")
    view = start_replay(harness, selection_of(first, second), replace(FAST, attempts=1))
    harness.end_all(
        [harness.closing(lease, outcome) for lease, outcome in zip(harness.reserve(2), (REFUSED, OK), strict=True)]
    )
    create_dead_letters(harness, "c", "d")
    operations = Operations(harness.ledger)
    dead_filter = DeadLetterFilter(redrive=view.id)
    (dead_letter,) = operations.dead_letters(dead_filter).items
    assert (dead_letter.delivery, dead_letter.generation) == (first, 1)
    assert sum(group.count for group in operations.dead_letter_counts(dead_filter)) == 1
    assert [delivery.id for delivery in operations.search(DeliveryFilter(redrive=view.id)).items] == [second, first]
    assert start_replay(harness, Selection(dead_filter)).selected == 1


def test_filtering_dead_letters_by_replay_ignores_those_older_than_the_replay(harness: LedgerHarness) -> None:
    """However many dead letters are older."""
    create_dead_letters(harness, "a")
    view = start_replay(harness)
    harness.attempt(REFUSED)
    operations, dead_filter = Operations(harness.ledger), DeadLetterFilter(redrive=view.id)
    assert len(operations.dead_letters(dead_filter).items) == 1
    harness.change("UPDATE @redrive SET started_at = ?", harness.now + HOUR)
    assert (operations.dead_letters(dead_filter).items, operations.dead_letter_counts(dead_filter)) == ([], [])


def explain(harness: LedgerHarness, name: str) -> str:
    """Return a statement that shows the query plan of the named statement."""
    if harness.dialect == "sqlite":
        return parse_numbered_sql(f"EXPLAIN QUERY PLAN {strip_comments(load_statements('sqlite')[name])}")
    return f"EXPLAIN {strip_comments(load_statements('postgres')[name])}"


def test_replay_report_reads_failed_and_skipped_items_by_index(fresh_harness: LedgerHarness) -> None:
    """It is read every few seconds while somebody watches, and most of a large redrive is delivered."""
    if fresh_harness.dialect != "sqlite":  # on an empty table, PostgreSQL rates all indexes about the same
        fresh_harness.change(
            "INSERT INTO @redrive_item (redrive, dead_letter, seq, ambiguous, state) "
            "SELECT 1, n, n, 0, CASE WHEN n <= 20 THEN 'failed' ELSE 'delivered' END FROM generate_series(1, 2000) n"
        )
        fresh_harness.change("ANALYZE @redrive_item")
    statement = explain(fresh_harness, "replay_reasons")

    def explained(tx: Tx) -> str:
        prefer_index_scans(tx)
        return str(tx.rows(statement, (1,)))

    assert "redrive_item_reasons" in fresh_harness.ledger.read_sync(explained)


def test_lookup_of_deliveries_already_in_another_replay_uses_the_delivery_index(fresh_harness: LedgerHarness) -> None:
    """Each step asks that, and each part of a new plan; another may have 100,000 that nobody has counted yet."""
    statement = explain(fresh_harness, "replay_others")

    def explained(tx: Tx, now: int) -> str:
        return str(tx.rows(statement, (int_array(tx, range(200)), now, 1)))

    query_plan = fresh_harness.ledger.transact_sync(explained)
    assert "redrive_item_by_delivery" in query_plan
    assert "redrive_item_pkey" not in query_plan


@pytest.mark.promise("replay-report-adds-up")
@pytest.mark.full_except("sqlite")
def test_replay_report_accounts_for_every_planned_delivery(harness: LedgerHarness) -> None:
    deliveries = create_dead_letters(harness, *(f"k{n}" for n in range(6)))
    plans, releases = Plans(harness.ledger), Releases(harness.ledger)
    plan = plans.create(Selection(DeadLetterFilter(destination="job")), reason="mended", pacing=FAST)
    assert plan.selected == 6
    # A success of one is reported late, and another is closed by somebody.
    harness.change("UPDATE @dead_letter SET state = 'discarded' WHERE seq = 1")
    harness.change(
        "INSERT INTO @transition (seq, at, kind, generation, fence) VALUES (2, ?, 'evidence_delivered', 0, 1)",
        harness.now,
    )
    assert plans.diff(plan.id).gone == {"closed": 1, "took_effect": 1}
    releases.start(plan.id)
    view = step_replay(harness, plan)
    assert (view.released, view.skipped, view.progress.remaining) == (4, 2, 0)
    for outcome in (OK, OK, REFUSED):
        harness.attempt(outcome)
    view = step_replay(harness, plan)
    assert view.progress == (6, 4, 2, 2, 1)
    assert view.state is ReplayState.RELEASING
    harness.attempt(OK)
    view = step_replay(harness, plan)
    assert (view.state, view.progress, view.progress.in_flight) == (ReplayState.DONE, (6, 4, 2, 3, 1), 0)
    assert {(reason.state, reason.why): reason.count for reason in releases.reasons(plan.id)} == {
        ("failed", "http_4xx"): 1,
        ("skipped", "closed"): 1,
        ("skipped", "took_effect"): 1,
    }
    assert len(deliveries) == 6
    assert_consistent(harness)


@pytest.mark.slow
@pytest.mark.promise("replay-leaves-out")
def test_replay_excludes_unsafe_deliveries_and_gives_the_reason(harness: LedgerHarness) -> None:
    (late,) = create_dead_letters(harness, "late")
    harness.change(
        "INSERT INTO @transition (seq, at, kind, generation, fence) VALUES (1, ?, 'evidence_delivered', 0, 1)",
        harness.now,
    )
    (held,) = create_dead_letters(harness, "held", outcome=UNSURE, policy=replace(POLICY, on_unknown=OnUnknown.HOLD))
    create_dead_letters(harness, "paused", tenant="zoe")
    Pausing(harness.ledger).pause(Gate(GateKind.TENANT, "zoe"), reason="moving")
    create_dead_letters(harness, "planned", destination="other")
    plans = Plans(harness.ledger)
    plans.create(Selection(DeadLetterFilter(destination="other")), reason="first", pacing=FAST)
    preview = plans.preview(Selection())
    assert preview.left_out == {"applied": 1, "in_doubt": 1, "paused": 1, "elsewhere": 1}
    assert (preview.selected, preview.applied) == (0, (late,))
    with pytest.raises(InvalidInput, match="excluded: 1 "):
        plans.create(Selection(), reason="mended")
    assert plans.preview(Selection(allow_in_doubt=True)).sample == (held,)


@pytest.mark.promise("replay-leaves-out")
def test_replay_excludes_deliveries_that_no_running_worker_handles(harness: LedgerHarness) -> None:
    create_dead_letters(harness, "a")
    harness.change("UPDATE @worker SET routes = ?", '[["job", 2]]')
    assert Plans(harness.ledger).preview(Selection()).left_out == {"no_worker": 1}
    harness.pass_time(HOUR)
    assert Plans(harness.ledger).preview(Selection()).selected == 1, "nobody runs now: that says nothing"


@pytest.mark.slow
@pytest.mark.promise("replay-leaves-out")
def test_plan_diff_shows_new_dead_letters_and_excludes_a_disabled_destination(harness: LedgerHarness) -> None:
    harness._subscribe("acme", ["billing"], "order.paid", POLICY, None)
    for key in ("a", "b"):
        harness.attempt(REFUSED, harness.publish(key, ["billing"])[0])
    plans = Plans(harness.ledger)
    plan = plans.create(Selection(), reason="mended", pacing=FAST)
    harness.attempt(REFUSED, harness.publish("c", ["billing"])[0])
    diff = plans.diff(plan.id)
    assert (diff.new, diff.gone, diff.left_out) == (1, {}, {})
    harness.change("UPDATE @destination SET enabled = 0")
    diff = plans.diff(plan.id)
    assert (diff.new, diff.left_out) == (0, {"destination_disabled": 3})
    with pytest.raises(InvalidInput, match="excluded: 2 elsewhere, 1 destination disabled"):
        plans.create(Selection(), reason="mended")


@pytest.mark.slow
@pytest.mark.promise("redrive-beside-others")
@pytest.mark.full_except("sqlite")
def test_replaying_one_tenants_dead_letters_does_not_delay_or_affect_other_tenants_jobs(harness: LedgerHarness) -> None:
    create_dead_letters(harness, *(f"k{n}" for n in range(30)))
    view = start_replay(harness, Selection(DeadLetterFilter(tenant="acme")))
    assert view.progress.in_flight == 30
    other_seqs = {harness.enqueue(f"z{n}", tenant="zoe").seq for n in range(4)}
    first = harness.reserve(4)
    assert {lease.seq for lease in first} == other_seqs
    for lease in first:
        harness.end(lease, OK if lease.seq != min(other_seqs) else BUSY)
    Releases(harness.ledger).halt(view.id, reason="wrong secret")
    assert harness.attempt(OK).seq == min(other_seqs)
    assert {harness.state(seq)["disposition"] for seq in other_seqs} == {Disposition.DELIVERED}
    assert step_replay(harness, view).progress == (30, 0, 0, 0, 0)


@pytest.mark.slow
@pytest.mark.promise("replay-leaves-out")
@pytest.mark.full_except("sqlite")
def test_only_an_admin_can_replay_a_delivery_beyond_the_replay_limit(harness: LedgerHarness) -> None:
    (delivery,) = create_dead_letters(harness, "a")
    for _ in range(MAX_GENERATIONS):
        start_replay(harness, selection_of(delivery))
        harness.attempt(REFUSED)
    plans = Plans(harness.ledger)
    assert plans.preview(selection_of(delivery)).left_out == {"generations_spent": 1}
    with pytest.raises(Forbidden, match="only an admin"):
        plans.create(selection_of(delivery, generations=4), reason="once more", actor=ADA)
    assert start_replay(harness, selection_of(delivery, generations=4)).released == 1
    assert_consistent(harness)


def test_replay_in_which_a_delivery_expired_unattempted_does_not_count_towards_its_max_replay_count(
    harness: LedgerHarness,
) -> None:
    (delivery,) = create_dead_letters(harness, "a")
    for _ in range(MAX_GENERATIONS):
        harness.redrive(1)
        harness.pass_time(HOUR)
        harness.reap()  # its age ran out, and nobody had attempted it
    (dead_letter,) = Operations(harness.ledger).dead_letters().items
    assert dead_letter.generation == MAX_GENERATIONS
    assert Plans(harness.ledger).preview(selection_of(delivery)).left_out == {}


@pytest.mark.slow
@pytest.mark.promise("replay-at-a-rate")
def test_replay_does_not_exceed_its_rate_limit(harness: LedgerHarness) -> None:
    create_dead_letters(harness, *(f"k{n}" for n in range(30)))
    plan = Plans(harness.ledger).create(
        Selection(), reason="mended", pacing=Pacing(rate=Rate(5, per_us=SECOND), canary=0)
    )
    releases = Releases(harness.ledger)
    releases.start(plan.id)
    begin = harness.now
    while (view := Plans(harness.ledger).show(plan.id)).progress.remaining:
        harness.pass_time(round(releases._step(plan.id) * 1e6) + 1)
        attempt_all(harness)
        assert view.released <= 1 + 5 * (harness.now - begin) / 1e6
    assert 5.8 <= (harness.now - begin) / 1e6 < 6.5
    assert_consistent(harness)


@pytest.mark.slow
@pytest.mark.promise("redrive-canary")
def test_replay_sends_the_remaining_deliveries_only_after_an_initial_trial_batch_succeeds(
    harness: LedgerHarness,
) -> None:
    create_dead_letters(harness, *(f"k{n}" for n in range(6)))
    view = start_replay(harness, pacing=replace(FAST, canary=2))
    assert view.released == 2
    harness.attempt(OK)
    assert step_replay(harness, view).released == 2
    harness.attempt(OK)
    assert step_replay(harness, view).released == 6


@pytest.mark.slow
@pytest.mark.promise("redrive-halts-itself")
def test_replay_halts_itself_when_too_many_deliveries_fail_again(harness: LedgerHarness) -> None:
    create_dead_letters(harness, *(f"k{n}" for n in range(6)))
    view = start_replay(harness, pacing=replace(FAST, canary=2, halt_percent=10))
    harness.attempt(OK)
    harness.attempt(REFUSED)
    view = step_replay(harness, view)
    assert (view.state, view.decided_by, view.released) == (ReplayState.HALTED, "redrive", 2)
    assert view.decided_why == "1 of 2 failed again, more than 10%"
    assert step_replay(harness, view).released == 2
    assert_consistent(harness)


@pytest.mark.promise("redrive-halts-itself")
@pytest.mark.full_except("sqlite")
def test_replay_halted_by_failures_starts_with_a_new_trial_batch_when_resumed(harness: LedgerHarness) -> None:
    create_dead_letters(harness, *(f"k{n}" for n in range(6)))
    view = start_replay(harness, pacing=replace(FAST, canary=2))
    harness.attempt(REFUSED)
    harness.attempt(REFUSED)
    assert step_replay(harness, view).state is ReplayState.HALTED
    Releases(harness.ledger).resume(view.id, reason="mended now")
    assert step_replay(harness, view).progress.in_flight == 2, "a new canary"
    attempt_all(harness)
    assert step_replay(harness, view).progress.in_flight == 2
    attempt_all(harness)
    assert step_replay(harness, view).state is ReplayState.DONE


@pytest.mark.slow
@pytest.mark.promise("redrive-halt-resume")
@pytest.mark.full_except("sqlite")
def test_replay_enqueues_at_most_one_seconds_worth_of_its_rate_while_no_worker_takes_the_jobs(
    harness: LedgerHarness,
) -> None:
    """Behind a pause or without a worker no more is let out than goes out in a second."""
    create_dead_letters(harness, *(f"k{n}" for n in range(30)))
    plan = Plans(harness.ledger).create(
        Selection(), reason="mended", pacing=Pacing(Rate(4, per_us=SECOND), canary=0), start=True
    )
    for _ in range(20):
        harness.pass_time(SECOND)
        assert step_replay(harness, plan).released <= 4
    attempt_all(harness)
    harness.pass_time(SECOND)
    assert step_replay(harness, plan).released == 5
    Releases(harness.ledger).halt(plan.id, reason="wrong secret")
    attempt_all(harness)
    harness.pass_time(SECOND)
    assert step_replay(harness, plan).progress == (30, 4, 0, 4, 0)


@pytest.mark.full_except("sqlite")
def test_delivery_cancelled_during_a_replay_counts_as_skipped(harness: LedgerHarness) -> None:
    first, _ = create_dead_letters(harness, "a", "b")
    view = start_replay(harness)
    LedgerVerbs(harness.ledger).cancel(first, reason="not wanted")
    attempt_all(harness)
    view = step_replay(harness, view)
    assert (view.state, view.progress) == (ReplayState.DONE, (2, 1, 1, 1, 0))
    assert [(reason.state, reason.why) for reason in Releases(harness.ledger).reasons(view.id)] == [
        ("skipped", "cancelled")
    ]


@pytest.mark.promise("replay-report-adds-up")
@pytest.mark.full_except("sqlite")
def test_plan_from_a_preview_excludes_newer_dead_letters(harness: LedgerHarness) -> None:
    create_dead_letters(harness, "a", "b")
    preview = Plans(harness.ledger).preview(Selection())
    create_dead_letters(harness, "c")
    assert Plans(harness.ledger).create(Selection(), reason="mended", pacing=FAST, seen=preview).selected == 2


@pytest.mark.slow
@pytest.mark.promise("redrive-halt-resume")
@pytest.mark.full_except("sqlite")
def test_replay_can_be_halted_resumed_at_a_lower_rate_and_ended(harness: LedgerHarness) -> None:
    create_dead_letters(harness, *(f"k{n}" for n in range(30)))
    plans, releases = Plans(harness.ledger), Releases(harness.ledger)
    view = start_replay(harness, pacing=Pacing(rate=Rate(10, per_us=SECOND), canary=0))
    assert releases.halt_all(reason="wait", actor=ADA) == [view.id]
    harness.pass_time(HOUR // 2)
    assert (view.released, step_replay(harness, view).released) == (1, 0)
    with pytest.raises(Conflict, match="planned rate of 10/s"):
        releases.resume(view.id, reason="faster", rate=Rate(11, per_us=SECOND))
    assert str(releases.resume(view.id, reason="slower", rate=Rate(2, per_us=SECOND)).pace) == "2/s"
    step_replay(harness, view)
    attempt_all(harness)
    harness.pass_time(SECOND)
    assert step_replay(harness, view).released == 2
    releases.end(view.id, reason="enough", actor=ADA)
    view = step_replay(harness, view)
    assert (view.state, view.progress, view.progress.remaining) == (ReplayState.ENDED, (30, 1, 0, 1, 0), 29)
    assert plans.preview(Selection()).selected == 29, "what has not gone out is free for another plan"
    for action in (releases.halt, releases.end, releases.resume):
        with pytest.raises(Conflict, match="is ended"):
            action(view.id, reason="again")
    assert_consistent(harness)


@pytest.mark.full_except("sqlite")
def test_replay_plan_expires_if_it_is_not_started(harness: LedgerHarness) -> None:
    create_dead_letters(harness, "a", "b")
    plans, releases = Plans(harness.ledger), Releases(harness.ledger)
    expired_plan = plans.create(Selection(), reason="mended", pacing=FAST)
    harness.pass_time(3 * HOUR)
    assert plans.show(expired_plan.id).standing(harness.now) is ReplayState.EXPIRED
    with pytest.raises(Conflict, match="is expired"):
        releases.start(expired_plan.id)
    view = start_replay(harness, pacing=Pacing(rate=Rate(1, per_us=HOUR), canary=0))
    attempt_all(harness)
    harness.pass_time(3 * HOUR)
    assert step_replay(harness, view).released == 2, "a release may take longer than that"


@pytest.mark.promise("replay-report-adds-up")
@pytest.mark.full_except("sqlite")
def test_plan_items_deleted_by_retention_are_skipped(harness: LedgerHarness) -> None:
    create_dead_letters(harness, "a", "b")
    plans = Plans(harness.ledger)
    plan = plans.create(Selection(), reason="mended", pacing=FAST)
    harness.change("UPDATE @dead_letter SET state = 'discarded' WHERE seq = 1")
    harness.pass_time(HOUR + SECOND)
    purge(harness.ledger, RetentionRules.parse("dead=1h"))
    assert plans.diff(plan.id).gone == {"purged": 1}
    Releases(harness.ledger).start(plan.id)
    assert step_replay(harness, plan).progress == (2, 1, 1, 0, 0)
    assert [(reason.why, reason.count) for reason in Releases(harness.ledger).reasons(plan.id)] == [("purged", 1)]


@pytest.mark.promise("redrive-second-person")
@pytest.mark.full_except("sqlite")
def test_large_replay_requires_approval_by_a_second_user(harness: LedgerHarness) -> None:
    create_dead_letters(harness, "a", "b", "c")
    plans, releases = Plans(harness.ledger, RecoveryRules(approve_over=None)), Releases(harness.ledger)
    with pytest.raises(Forbidden, match="approval threshold"):
        plans.set_approval_threshold(9, reason="faster", actor=BEN)
    plans.set_approval_threshold(2, reason="two people, whatever is configured", actor=Actor("zoe", Role.ADMIN, "cli"))
    view = plans.create(Selection(), reason="mended", actor=ADA, pacing=replace(FAST, rate=Rate(10, per_us=SECOND)))
    with pytest.raises(Conflict, match="second person"):
        releases.start(view.id, actor=ADA)
    with pytest.raises(Forbidden, match="approver role"):
        plans.approve(view.id, reason="fine", actor=ADA)
    for author_alias in ("ada", "Ada@bastion"):
        with pytest.raises(Forbidden, match="different user"):
            plans.approve(view.id, reason="fine", actor=Actor(author_alias, Role.ADMIN))
    with pytest.raises(InvalidInput, match="too short"):
        plans.approve(view.id, reason="fine", actor=BEN, digest="")
    with pytest.raises(Conflict, match="digest does not match"):
        plans.approve(view.id, reason="fine", actor=BEN, digest="0000")
    assert plans.approve(view.id, reason="fine", actor=BEN, digest=view.digest[:12]).approver == "ben"
    assert releases.start(view.id, actor=ADA).state is ReplayState.RELEASING
    audit = harness.ask("SELECT action, after FROM @audit WHERE target = ? ORDER BY audit", view.id)
    digests = {action: json.loads(after).get("digest") for action, after in audit}
    assert digests == {"redrive.plan": view.digest, "redrive.approve": view.digest, "redrive.start": view.digest}
    assert_consistent(harness)


@pytest.mark.promise("redrive-second-person")
def test_expired_approval_prevents_resuming_a_halted_replay(harness: LedgerHarness) -> None:
    create_dead_letters(harness, "a", "b")
    plans, releases = Plans(harness.ledger, RecoveryRules(approve_over=1)), Releases(harness.ledger)
    view = plans.create(Selection(), reason="mended", actor="ada", pacing=Pacing(canary=0))
    plans.approve(view.id, reason="seen the test", actor="ben")
    releases.start(view.id)
    harness.pass_time(view.expires_at - harness.now - 1)
    releases.halt(view.id, reason="wrong secret")
    releases.resume(view.id, reason="right secret")
    releases.halt(view.id, reason="wrong after all")
    harness.pass_time(1)
    with pytest.raises(Conflict, match="approval by ben expired at 2027-01-15 10:") as raised:
        releases.resume(view.id, reason="weeks later")
    assert f"redrive cancel {view.id} --reason ..." in str(raised.value.hint)


def reserved_by_halted_replays(harness: LedgerHarness, now: int) -> list[Any]:
    """Which of the first three deliveries a halted redrive may still bring back, by each statement that says so."""

    def query(tx: Tx) -> list[Any]:
        seqs = (1, 2, 3)
        params = (int_array(tx, seqs), now, 0)
        return [
            {seq for seq, _, _ in tx.rows(sql("replay_others"), params)},
            {seq for seq in seqs if tx.rows(sql("replay_has"), (seq, now))},
            sum(selected for _, selected, *_ in tx.rows(sql("metrics_releases"), (now, 10))),
        ]

    return harness.ledger.read_sync(query)


@pytest.mark.promise("redrive-second-person")
@pytest.mark.full_except("sqlite")
def test_deliveries_of_a_halted_replay_can_join_a_new_plan_once_its_approval_expires(harness: LedgerHarness) -> None:
    dead, small = create_dead_letters(harness, "a", "b"), create_dead_letters(harness, "c")
    plans, releases = Plans(harness.ledger, RecoveryRules(approve_over=1)), Releases(harness.ledger)
    view = plans.create(selection_of(*dead), reason="mended", actor="ada", pacing=FAST)
    plans.approve(view.id, reason="seen the test", actor="ben")
    small_plan = plans.create(selection_of(*small), reason="mended", actor="ada", pacing=FAST)
    for plan in (view, small_plan):
        releases.start(plan.id)
        releases.halt(plan.id, reason="wrong secret")
    assert plans.preview(Selection()).left_out == {"elsewhere": 3}
    for now in (view.expires_at - 1, view.expires_at):
        resumable = {
            seq
            for seq, owning_plan in ((1, view), (2, view), (3, small_plan))
            if plans.show(owning_plan.id).may_resume(now)
        }
        assert reserved_by_halted_replays(harness, now) == [resumable, resumable, len(resumable)], (
            "the statements say what the record says"
        )
    harness.pass_time(view.expires_at - harness.now)
    assert f"{view.id} is halted" not in Insight(harness.ledger).why(dead[0]).text
    preview = plans.preview(Selection())
    assert (preview.selected, preview.left_out) == (2, {"elsewhere": 1}), "who needed no approval may go on at any time"
    new_plan = plans.create(Selection(), reason="mended anew", actor="ada", pacing=FAST)
    plans.approve(new_plan.id, reason="seen that, too", actor="ben")
    releases.start(new_plan.id)
    assert step_replay(harness, new_plan).progress.released == 2


@pytest.mark.full_except("sqlite")
def test_replay_items_are_paged_after_retention_deletes_some(harness: LedgerHarness) -> None:
    create_dead_letters(harness, *"abcdefg")
    plan, plans = start_replay(harness), Plans(harness.ledger)
    for index, lease in enumerate(harness.reserve(10)):
        harness.end(lease, REFUSED if index in (3, 5) else OK)
    step_replay(harness, plan)
    harness.pass_time(3 * DAY)
    purge(harness.ledger, RetentionRules(delivered="1d"))
    all_items, next_cursor = plans.items(plan.id, limit=7)
    assert ([item.delivery is None for item in all_items].count(True), next_cursor) == (5, None)
    for limit in (1, 2, 3):
        paged_items, after = list[ReplayItem](), None
        while True:
            page, after = plans.items(plan.id, after=after, limit=limit)
            paged_items += page
            if after is None:
                break
        assert paged_items == list(all_items), limit
    for invalid_cursor in ("7", "x.1", f"dlv_{'0' * 26}.0", ".x"):
        with pytest.raises(InvalidInput, match="cursor"):
            plans.items(plan.id, after=invalid_cursor)


@pytest.mark.promise("redrive-by-people")
@pytest.mark.full_except("sqlite")
def test_replaying_jobs_that_failed_a_previous_replay_needs_evidence_of_a_fix_or_manual_confirmation(
    harness: LedgerHarness,
) -> None:
    create_dead_letters(harness, "a", "b")
    start_replay(harness)
    for _ in range(2):
        harness.attempt(REFUSED)
    plans, releases = Plans(harness.ledger), Releases(harness.ledger)
    no_evidence = r"2 of these .* no evidence that job "
    with pytest.raises(Conflict, match=no_evidence):
        plans.create(Selection(), reason="perhaps now", pacing=FAST, start=True)
    view = plans.create(Selection(), reason="perhaps now", pacing=FAST)
    with pytest.raises(Conflict, match=no_evidence):
        releases.start(view.id)
    releases.start(view.id, attended=True)
    releases.halt(view.id, reason="wait")
    with pytest.raises(Conflict, match=no_evidence):
        releases.resume(view.id, reason="perhaps now")
    assert releases.resume(view.id, reason="a person says so", attended=True).state is ReplayState.RELEASING


@pytest.mark.promise("one-timeline")
def test_timeline_shows_the_replays_approval_and_policy(harness: LedgerHarness) -> None:
    (delivery,) = create_dead_letters(harness, "a")
    plans, operations = Plans(harness.ledger, RecoveryRules(approve_over=0)), Operations(harness.ledger)
    view = plans.create(Selection(), reason="new secret", actor=ADA, pacing=replace(FAST, rate=Rate(10, per_us=SECOND)))
    plans.approve(view.id, reason="seen the test", actor=BEN)
    Releases(harness.ledger).start(view.id, actor=ADA)
    step_replay(harness, view)
    entries = operations.timeline(delivery)
    assert [(entry.kind, entry.text) for entry in entries if "redrive" in entry.facts] == [
        ("planned", f"added to replay {view.id} by ada: new secret"),
        ("approved", f"replay {view.id} approved by ben: seen the test"),
        ("released", f"replay {view.id} released by ada"),
    ]
    version = operations.show(delivery).policy_version
    policies = [(entry.kind, entry.facts["policy_version"]) for entry in entries if "policy_version" in entry.facts]
    assert policies == [("accepted", version), ("generation", version)]


@pytest.mark.promise("redrive-second-person")
def test_database_constraints_prevent_changing_an_approved_plan(harness: LedgerHarness) -> None:
    create_dead_letters(harness, "a", "b", "c")
    plans = Plans(harness.ledger, RecoveryRules(approve_over=2))
    view = plans.create(Selection(), reason="mended", actor=ADA, pacing=replace(FAST, rate=Rate(10, per_us=SECOND)))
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
            harness.change(f"UPDATE @redrive SET {change}")
    for change in ("state = 'delivered'", "seq = 99"):
        with pytest.raises(Exception, match="ends once"):
            harness.change(f"UPDATE @redrive_item SET {change}")
    with pytest.raises(Exception, match="does not change"):
        harness.change(
            "INSERT INTO @redrive_item (redrive, dead_letter, seq, ambiguous) VALUES (?, 99, 99, 0)", view.number
        )
    assert plans.show(view.id) == view


@pytest.mark.promise("redrive-bounds")
@pytest.mark.full_except("sqlite")
def test_plan_creation_enforces_role_and_tenant_limits(harness: LedgerHarness) -> None:
    create_dead_letters(harness, "a", "b")
    create_dead_letters(harness, "c", tenant="zoe")
    rules = RecoveryRules.parse({"operator": {"deliveries": 1, "rate": "2/s"}, "proof_for": ["permanent"]})
    plans = Plans(harness.ledger, rules)
    slow = Pacing(rate=Rate(2, per_us=SECOND))
    acme = Selection(DeadLetterFilter(tenant="acme"))
    refused = [
        (acme, slow, ADA, "at most 1 "),
        (Selection(DeadLetterFilter(tenant="zoe")), Pacing(), ADA, "is 2/s"),
        (acme, slow, Actor("eve", Role.VIEWER), "a viewer cannot plan"),
        (acme, slow, Actor("zac", Role.ADMIN, tenants=frozenset({"zoe"})), "these tenants: zoe"),
    ]
    for selection, pacing, actor, expected_error in refused:
        with pytest.raises(Forbidden, match=expected_error):
            plans.create(selection, reason="mended", pacing=pacing, actor=actor)
    with pytest.raises(Conflict, match=r"no evidence that job .* \(permanent\)"):
        plans.create(acme, reason="mended", pacing=slow)
    harness.pass_time(SECOND)
    harness.register("w2")
    preview = plans.preview(acme)
    assert [evidence.name for evidence in preview.evidence] == ["restarted"]
    assert preview.without_change(restart_counts=True) == []
    assert preview.without_change(restart_counts=False) == ["job"], "a script has to show more"
    assert plans.create(acme, reason="mended", pacing=slow).selected == 2
    create_dead_letters(harness, "d")
    assert Plans(harness.ledger).create(Selection(), reason="mended", actor=ADA, start=True).awaits_approval


def test_error_for_a_replay_without_evidence_of_a_fix_names_the_handler_if_jobs_have_no_destination(
    harness: LedgerHarness,
) -> None:
    create_dead_letters(harness, "a", destination="")
    plans = Plans(harness.ledger, RecoveryRules(proof_for=frozenset({"permanent"})))
    with pytest.raises(Conflict, match=r"no evidence.* handler job "):
        plans.create(Selection(), reason="mended")


@pytest.mark.promise("redrive-bounds")
def test_replay_requiring_evidence_of_a_fix_is_allowed_once_a_new_app_version_is_deployed(
    harness: LedgerHarness,
) -> None:
    harness.change("UPDATE @worker SET stopped_at = ?", harness.now)
    harness.worker = harness.register("w2", app_version="2026.11")
    create_dead_letters(harness, "a")
    plans = Plans(harness.ledger, RecoveryRules(proof_for=frozenset({"permanent"})))
    harness.pass_time(SECOND)
    harness.register("w3", app_version="2026.11")
    (preview_evidence,) = plans.preview(Selection()).evidence
    assert preview_evidence.ok is False
    assert mentions(preview_evidence.text, "job", "still", "2026.11")
    with pytest.raises(Conflict, match="no evidence that job "):
        plans.create(Selection(), reason="mended")
    harness.change("UPDATE @worker SET stopped_at = ?", harness.now)
    harness.register("w4", app_version="2026.12")
    plan = plans.create(Selection(), reason="mended")
    (plan_evidence,) = plan.shown["evidence"]
    assert plan_evidence["name"] == "deployed"
    assert mentions(plan_evidence["text"], "job", "2026.12", "failed", "2026.11")


@pytest.mark.promise("replay-leaves-out")
def test_replay_plan_for_explicit_ids_excludes_deliveries_that_are_not_dead_with_a_reason(
    harness: LedgerHarness,
) -> None:
    delivered, closed, dead = (delivery_id_text(harness.enqueue(key).delivery_id) for key in ("done", "closed", "dead"))
    harness.attempt(OK)
    harness.attempt(REFUSED)
    harness.change("UPDATE @dead_letter SET state = 'discarded'")
    harness.attempt(REFUSED)
    alive = delivery_id_text(harness.enqueue("alive").delivery_id)
    plans, unknown_id = Plans(harness.ledger), delivery_id_text(bytes(16))
    with pytest.raises(InvalidInput, match="excluded: 1 in progress, 1 delivered, 1 closed"):
        plans.create(selection_of(alive, delivered, closed), reason="mended")
    with pytest.raises(NotFound, match=f"no delivery {unknown_id}"):
        plans.create(selection_of(dead, unknown_id), reason="mended")
    summary = plans.create(selection_of(alive, delivered, closed, dead), reason="mended").shown
    assert (summary["selected"], summary["left_out"]) == (1, {"under_way": 1, "delivered": 1, "closed": 1})
    assert sum(group["matches"] for group in summary["groups"]) == 4


@pytest.mark.slow
def test_replay_filter_with_a_misspelled_name_is_rejected_with_a_suggestion(harness: LedgerHarness) -> None:
    create_dead_letters(harness, "a", tenant="acme", destination="accounting")
    plans = Plans(harness.ledger)
    for filters, message, suggestion in (
        ({"destination": "acounting"}, "no registered destination is called 'acounting'", "accounting"),
        ({"handler": "jobs"}, "no handler is called 'jobs'", "job"),
        ({"tenant": "amce"}, "no tenant is called 'amce'", "acme"),
    ):
        with pytest.raises(NotFound, match=message) as raised:
            plans.preview(Selection(DeadLetterFilter(**filters)))
        assert raised.value.hint == f"did you mean {suggestion}?"
    assert plans.preview(Selection(DeadLetterFilter(handler="webhook"))).selected == 0, (
        "it is known, and nothing of it is dead"
    )
    zac = Actor("zac", Role.OPERATOR, tenants=frozenset({"zoe"}))
    assert plans.preview(Selection(DeadLetterFilter(tenant="zoe", handler="jobs")), actor=zac).selected == 0


def drive_replays(harness: LedgerHarness, stop: threading.Event) -> None:
    """Step the replays when the driver asks for it, as a worker does, until none is left or ``stop`` is set."""
    driver, elapsed_s = ReplayDriver(harness.ledger), 0.0
    pause_s: float | None = 0.0
    while pause_s is not None and not stop.wait(pause_s):
        elapsed_s += pause_s
        pause_s = driver.step_all(elapsed_s).pause_s


def test_background_replay_loop_runs_a_started_replay_to_completion(harness: LedgerHarness) -> None:
    create_dead_letters(harness, *(f"k{n}" for n in range(5)))
    first = Plans(harness.ledger).create(Selection(), reason="mended", pacing=FAST)
    releases = Releases(harness.ledger)
    releases.start(first.id)

    class Clock(threading.Event):
        """Passes the time that is waited for, and does a worker's work meanwhile."""

        def wait(self, timeout: float | None = None) -> bool:
            harness.pass_time(round((timeout or 0) * 1e6))
            for lease in harness.reserve(10):
                harness.end(lease, OK)
            return self.is_set()

    drive_replays(harness, Clock())
    assert Plans(harness.ledger).show(first.id).progress == (5, 5, 0, 5, 0)


def test_new_replay_begins_within_a_second_even_while_another_replay_is_making_no_progress(
    harness: LedgerHarness,
) -> None:
    first, second = create_dead_letters(harness, "a", "b")
    start_replay(harness, selection_of(first))  # nobody attempts it
    plans, releases = Plans(harness.ledger), Releases(harness.ledger)
    plan = plans.create(selection_of(second), reason="mended", pacing=FAST)
    started: list[int] = []

    class Clock(threading.Event):
        """Passes the time that is waited for; the first time, somebody starts the other release."""

        def wait(self, timeout: float | None = None) -> bool:
            if timeout and not started:
                started.append(releases.start(plan.id).started_at or 0)
            harness.pass_time(round((timeout or 0) * 1e6))
            if plans.show(plan.id).released:
                self.set()
            return self.is_set()

    drive_replays(harness, Clock())
    ((opened_at,),) = harness.ask("SELECT max(opened_at) FROM @generation")
    assert 0 < opened_at - started[0] <= SECOND


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("redrive-survives-kill")
def test_killed_replay_continues_without_loss_or_duplicates(harness: LedgerHarness) -> None:
    """Killed at statements all over a step, and between two steps."""
    deliveries = create_dead_letters(harness, *(f"k{n}" for n in range(40)))
    plan = Plans(harness.ledger).create(
        Selection(), reason="mended", pacing=Pacing(rate=Rate(50, per_us=SECOND), canary=0)
    )
    Releases(harness.ledger).start(plan.id)
    for number in (1, 3, 5, 6, 8, 10, 13):
        child = [
            sys.executable,
            "-m",
            "tests.operations.replays.replay_child",
            harness.url,
            str(harness.now),
            plan.id,
            str(number),
        ]
        assert python.run(child, timeout=60, cwd=ROOT).returncode == -signal.SIGKILL
        harness.pass_time(SECOND // 10)
        for lease in harness.reserve(100):
            assert lease.generation == 1
            harness.end(lease, OK)
    while (view := step_replay(harness, plan)).state is ReplayState.RELEASING:
        harness.pass_time(SECOND // 10)
        for lease in harness.reserve(100):
            harness.end(lease, OK)
    assert view.progress == (40, 40, 0, 40, 0)
    assert harness.ask("SELECT count(*), max(generation) FROM @generation") == [(len(deliveries), 1)]
    assert_consistent(harness)
