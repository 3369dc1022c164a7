"""The doctor on the ledger's own rows, on both kinds of ledger."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.contract.reads_support import BUSY, LEDGERS, OK, POLICY, REFUSED, Desk, opened, place
from tests.contract.redrive_support import attempt_all, bury, of, released, stepped

from redrive import UNIQUE, Policy, Redrive, Retry
from redrive.doctor import ledger
from redrive.doctor.ledger import examine_ledger
from redrive.doctor.rules import ADVICE, Rule
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.units import HOUR, SECOND
from redrive.ledger.queries.filters import DeadLetterFilter
from redrive.recovery.plans import Plans
from redrive.recovery.preview import Selection
from redrive.recovery.releases import Releases

QUICK = Policy(max_attempts=2, base="1ms", cap="1ms")


@pytest.fixture(params=["sqlite", "postgresql"])
def app(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Redrive]:
    """An application whose handler fails for a payload that says so."""
    sqlite = request.param == "sqlite"
    url = f"sqlite:///{tmp_path}/redrive.db" if sqlite else request.getfixturevalue("database")
    with Redrive(url) as made:
        made.init()

        @made.handler("pay", policy=QUICK)
        def pay(ctx: Any, payload: dict[str, Any]) -> None:
            if payload.get("fails") or (payload.get("late") and ctx.attempt == 1):
                raise Retry

        yield made


@pytest.fixture
def where(request: pytest.FixtureRequest, tmp_path: Path) -> Path | str:
    return place(request, tmp_path)


def found(app: Redrive) -> list[list[Rule]]:
    return [[finding.rule for finding in suspect.findings] for suspect in examine_ledger(app.ledger).suspects]


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.full_except("sqlite")
def test_ordinary_work_is_not_suspected(app: Redrive) -> None:
    assert found(app) == []
    for number in range(30):
        app.enqueue("pay", {"order": number, "late": number % 3 == 0, "fails": number == 7}, key=f"order-{number}")
        app.enqueue("pay", {}, key=UNIQUE)
    app.run(until_idle=True)
    report = examine_ledger(app.ledger)
    assert (report.deliveries, report.attempts) == (60, 71)
    assert found(app) == []


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.parametrize("where", LEDGERS, indirect=True)
@pytest.mark.full_except("sqlite")
def test_a_destination_that_asks_to_wait_is_no_loop(where: Path | str) -> None:
    with opened(where) as desk:
        (seq,) = desk.publish("order-1", ["billing"])
        for _ in range(20):
            desk.attempt(Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, status=429), seq)
        desk.attempt(OK, seq)
        assert examine_ledger(desk.ledger).suspects == ()


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.parametrize("unique", [False, True])
@pytest.mark.full_except("sqlite-True")
def test_work_that_is_enqueued_anew_under_another_key_is_found(app: Redrive, unique: bool) -> None:
    for number in range(6):
        app.enqueue("pay", {"order": 42, "fails": True}, key=UNIQUE if unique else f"order-42-{time.time()}")
        app.enqueue("pay", {"order": number}, key=f"order-{number}")
        app.run(until_idle=True)
    (suspect,) = examine_ledger(app.ledger).suspects
    assert [finding.rule for finding in suspect.findings] == [Rule.ATTEMPTS_RISE, Rule.SEVERAL_IDS]
    assert f"differ in {'a random part' if unique else 'a time'}: " in suspect.findings[1].evidence
    assert (suspect.attempts, suspect.delivery.destination) == (12, "pay")


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.full_except("sqlite")
def test_a_replay_of_a_replay_is_found(app: Redrive) -> None:
    job = app.enqueue("pay", {"fails": True}, key="a")
    app.run(until_idle=True)
    for time_ in range(2):
        assert found(app) == []
        plan = app.plans.create(Selection(deliveries=(job.delivery_id,)), reason=f"try {time_}")
        app.releases.start(plan.id, attended=True)
        app.releases.step(plan.id)
        app.run(until_idle=True)
        app.releases.step(plan.id)
    assert found(app) == [[Rule.REPLAY_OF_REPLAY]]


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.full_except("sqlite")
def test_an_age_that_ends_before_the_next_attempt_is_found(app: Redrive) -> None:
    short = Policy(max_attempts=5, base="1h", cap="1h", max_age="1m")
    app.enqueue("pay", {"fails": True}, key="a", policy=short)
    app.run(until_idle=True)
    assert found(app) == [[Rule.AGE_TOO_SHORT]]


def told(desk: Desk) -> list[tuple[Rule, str, str]]:
    """What is found, with its evidence and what to do."""
    suspects = examine_ledger(desk.ledger).suspects
    return [(one.rule, one.evidence, one.advice) for suspect in suspects for one in suspect.findings]


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.parametrize("where", LEDGERS, indirect=True)
@pytest.mark.full_except("sqlite")
def test_retries_that_never_or_only_just_succeed_are_found(where: Path | str) -> None:
    with opened(where) as desk:
        for number in range(5):
            desk.kill([BUSY, BUSY, OK], desk.enqueue(f"just-{number}", destination="slow").seq)
        assert [(rule, evidence.startswith("5 of 5 ")) for rule, evidence, _ in told(desk)] == [(Rule.ONLY_JUST, True)]
        desk._subscribe("acme", ["billing"], "order.paid", POLICY, None)
        for number in range(5):
            assert len(told(desk)) == 1
            desk.kill([BUSY, BUSY, BUSY], desk.publish(f"never-{number}", ["billing"])[0])
        never = "none of 5 deliveries that were retried succeeded, after 10 retries"
        assert (Rule.NEVER_SUCCEEDS, never, "redrive destination test billing --tenant acme") in told(desk)


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.parametrize("where", LEDGERS, indirect=True)
@pytest.mark.full_except("sqlite")
def test_two_producers_or_schedules_of_the_same_work_are_found(where: Path | str) -> None:
    with opened(where) as desk:
        for name in ("nightly", "nightly-old"):
            desk.change(
                "INSERT INTO @job_schedule (name, timing, handler, worker, decided_at, next_at)"
                " VALUES (?, 'every 1h', 'job', 1, 0, 0)",
                name,
            )
        for hour in range(5):
            assert told(desk) == [] or hour > 2
            desk.pass_time(HOUR)
            for name in ("nightly", "nightly-old"):
                desk.enqueue(f"{name}:{hour}", b'{"due": %d}' % hour, destination="report")
            for name in ("a", "b"):
                desk.enqueue(f"{name}{hour}", b'{"sync": %d}' % hour, destination="sync")
            for _ in range(2):
                desk.enqueue(f"order-{hour}", b'{"order": %d}' % hour, destination="orders")
            # Ordinary: the same again later, many alike at once, and work whose payload says nothing.
            desk.enqueue(f"later-{hour}", b"[1]", destination="later")
            for number in range(4):
                desk.enqueue(f"burst-{hour}-{number}", b"[2]", destination="burst")
                desk.enqueue(f"tick-{hour}-{number}", destination="ticks")
            desk.pass_time(SECOND * 60)
            desk.enqueue(f"later-{hour}", b"[1]", destination="later")
            for lease in desk.reserve(100):
                desk.end(lease, OK)
        assert set(told(desk)) == {
            (
                Rule.TWO_PRODUCERS,
                "5 of its runs were started twice at once, by schedules nightly and nightly-old",
                "redrive schedule pause nightly-old --reason ...",
            ),
            (
                Rule.TWO_PRODUCERS,
                "5 times the same payload was enqueued twice at once, under two keys: a4, b4",
                ADVICE[Rule.TWO_PRODUCERS],
            ),
            (
                Rule.TWO_PRODUCERS,
                "5 of 5 were enqueued twice at once, the second time by tests",
                ADVICE[Rule.TWO_PRODUCERS],
            ),
        }


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.full_except("sqlite")
def test_work_that_no_worker_can_handle_is_found(app: Redrive) -> None:
    app.enqueue("pay", {}, key="a")
    (suspect,) = examine_ledger(app.ledger).suspects
    assert [finding.rule for finding in suspect.findings] == [Rule.NO_WORKER]
    assert (suspect.delivery.destination, suspect.alike) == ("handler pay", 1)


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.parametrize("where", LEDGERS, indirect=True)
@pytest.mark.full_except("sqlite")
def test_a_plan_that_nobody_goes_on_with_is_found(where: Path | str) -> None:
    with opened(where) as desk:

        def stuck() -> list[tuple[str, str]]:
            found = [(evidence, advice) for rule, evidence, advice in told(desk) if rule is Rule.STUCK_PLAN]
            return [(evidence.partition(" since")[0].partition(" at 2")[0], advice) for evidence, advice in found]

        for number in range(3):
            desk.enqueue(f"order-{number}")
            desk.attempt(REFUSED)
        plans = Plans(desk.ledger, RecoveryRules(approve_over=1))
        plan = plans.create(Selection(), reason="mended", actor="ann")
        assert stuck() == []
        desk.pass_time(plan.expires_at - plan.created_at - HOUR // 2)
        assert stuck() == [("awaiting approval", f"redrive plan approve {plan.id} --reason ...")]
        plans.approve(plan.id, reason="seen", actor="bob")
        Releases(desk.ledger).start(plan.id)
        assert stuck() == []
        Releases(desk.ledger).halt(plan.id, reason="wrong secret")
        desk.pass_time(2 * HOUR)
        assert stuck() == [("its approval expired", "redrive dead count")]
        Releases(desk.ledger).end(plan.id, reason="planned anew")
        alone = Plans(desk.ledger).create(Selection(), reason="mended", start=True)
        Releases(desk.ledger).halt(alone.id, reason="wrong secret")
        desk.pass_time(2 * HOUR)
        assert stuck() == [("halted", f"redrive release resume {alone.id} --reason ...")]
        Releases(desk.ledger).end(alone.id, reason="planned anew")
        plans.create(
            Selection(DeadLetterFilter(destination="job", generation=0, ambiguous=False)), reason="x", actor="ann"
        )
        desk.pass_time(3 * HOUR)
        chosen = "--destination job --not-ambiguous --generation 0"
        assert stuck() == [("it expired", f"redrive plan create {chosen}")]
        desk.pass_time(48 * HOUR)
        assert stuck() == []


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.parametrize("where", LEDGERS, indirect=True)
@pytest.mark.full_except("sqlite")
def test_a_release_that_is_halted_and_resumed_is_no_loop(where: Path | str) -> None:
    """Nothing was attempted in between, so nothing was brought back more than once."""
    with opened(where) as desk:
        bury(desk, "a", "b")
        view = released(desk)
        for _ in range(4):
            Releases(desk.ledger).halt(view.id, reason="wait")
            Releases(desk.ledger).resume(view.id, reason="go on")
            desk.pass_time(SECOND)
            stepped(desk, view)
        attempt_all(desk)
        assert stepped(desk, view).delivered == 2
        assert examine_ledger(desk.ledger).suspects == ()


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.parametrize("where", LEDGERS, indirect=True)
def test_of_an_expired_plan_only_what_is_dead_still_is_told(where: Path | str) -> None:
    with opened(where) as desk:
        one, _ = bury(desk, "a", "b")
        Plans(desk.ledger).create(Selection(), reason="mended")
        desk.pass_time(3 * HOUR)

        def left() -> list[int]:
            return [found.alike for found in examine_ledger(desk.ledger).suspects]

        assert left() == [2]
        for chosen, dead in ((of(one), [1]), (Selection(), [])):
            released(desk, chosen)
            attempt_all(desk)
            assert left() == dead


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.parametrize("where", LEDGERS, indirect=True)
def test_more_runs_than_deliveries_are_read(where: Path | str, monkeypatch: pytest.MonkeyPatch) -> None:
    """As after two large redrives."""
    monkeypatch.setattr(ledger, "NEWEST", 2)
    with opened(where) as desk:
        for key in ("a", "b"):
            seq = desk.enqueue(key).seq
            desk.attempt(REFUSED, seq)
            for _ in range(2):
                desk.redrive(seq)
                desk.attempt(REFUSED, seq)
        assert examine_ledger(desk.ledger).attempts == 6
