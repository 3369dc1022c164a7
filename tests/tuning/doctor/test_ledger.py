"""The doctor on the ledger's own rows, on both kinds of ledger."""

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.policies import full_policy
from tests.support.reads_support import BUSY, LEDGERS, OK, POLICY, REFUSED, LedgerHarness, ledger_location, opened
from tests.support.replay_support import attempt_all, create_dead_letters, selection_of, start_replay, step_replay

from redrive import UNIQUE, Redrive, Retry
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.units import HOUR, SECOND
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.plans import Plans
from redrive.operations.replays.preview import Selection
from redrive.operations.replays.releases import Releases
from redrive.tuning.doctor import ledger
from redrive.tuning.doctor.ledger import examine_ledger
from redrive.tuning.doctor.rules import ADVICE, Rule

QUICK = full_policy(max_attempts=2, base="1ms", cap="1ms")


@pytest.fixture(params=["sqlite", "postgresql"])
def app(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Redrive]:
    """An application whose handler fails for a payload that says so."""
    sqlite = request.param == "sqlite"
    url = f"sqlite:///{tmp_path}/redrive.db" if sqlite else request.getfixturevalue("database")
    with Redrive(url) as application:
        application.init()

        @application.handler("pay", policy=QUICK)
        def pay(ctx: Any, payload: dict[str, Any]) -> None:
            if payload.get("fails") or (payload.get("late") and ctx.attempt == 1):
                raise Retry

        yield application


@pytest.fixture
def where(request: pytest.FixtureRequest, tmp_path: Path) -> Path | str:
    return ledger_location(request, tmp_path)


def triggered_rules(app: Redrive) -> list[list[Rule]]:
    return [[finding.rule for finding in suspect.findings] for suspect in examine_ledger(app.ledger).suspects]


@pytest.mark.slow
@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.full_except("sqlite")
def test_doctor_reports_nothing_for_a_normal_workload(app: Redrive) -> None:
    assert triggered_rules(app) == []
    for number in range(30):
        app.enqueue("pay", {"order": number, "late": number % 3 == 0, "fails": number == 7}, key=f"order-{number}")
        app.enqueue("pay", {}, key=UNIQUE)
    app.run(until_idle=True)
    report = examine_ledger(app.ledger)
    assert (report.deliveries, report.attempts) == (60, 71)
    assert triggered_rules(app) == []


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.parametrize("where", LEDGERS, indirect=True)
@pytest.mark.full_except("sqlite")
def test_rate_limited_retries_are_not_reported_as_a_loop(where: Path | str) -> None:
    with opened(where) as harness:
        (seq,) = harness.publish("order-1", ["billing"])
        for _ in range(20):
            harness.attempt(Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, status=429), seq)
        harness.attempt(OK, seq)
        assert examine_ledger(harness.ledger).suspects == ()


@pytest.mark.slow
@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.parametrize("unique", [False, True])
@pytest.mark.full_except("sqlite-True")
def test_doctor_reports_a_job_that_is_reenqueued_under_new_keys(app: Redrive, unique: bool) -> None:
    for number in range(6):
        app.enqueue("pay", {"order": 42, "fails": True}, key=UNIQUE if unique else f"order-42-{time.time()}")
        app.enqueue("pay", {"order": number}, key=f"order-{number}")
        app.run(until_idle=True)
    (suspect,) = examine_ledger(app.ledger).suspects
    assert [finding.rule for finding in suspect.findings] == [Rule.ATTEMPTS_RISE, Rule.SEVERAL_IDS]
    assert f"differ in {'a random part' if unique else 'a time'}: " in suspect.findings[1].evidence
    assert (suspect.attempts, suspect.delivery.destination) == (12, "pay")


@pytest.mark.slow
@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.full_except("sqlite")
def test_doctor_reports_a_replay_of_a_replay(app: Redrive) -> None:
    job = app.enqueue("pay", {"fails": True}, key="a")
    app.run(until_idle=True)
    for time_ in range(2):
        assert triggered_rules(app) == []
        plan = app.plans.create(Selection(deliveries=(job.delivery_id,)), reason=f"try {time_}")
        app.releases.start(plan.id, attended=True)
        app.releases._step(plan.id)
        app.run(until_idle=True)
        app.releases._step(plan.id)
    assert triggered_rules(app) == [[Rule.REPLAY_OF_REPLAY]]


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.full_except("sqlite")
def test_max_age_shorter_than_the_retry_delay_is_reported(app: Redrive) -> None:
    short_policy = full_policy(max_attempts=5, base="1h", cap="1h", max_age="1m")
    app.enqueue("pay", {"fails": True}, key="a", policy=short_policy)
    app.run(until_idle=True)
    assert triggered_rules(app) == [[Rule.AGE_TOO_SHORT]]


def doctor_findings(harness: LedgerHarness) -> list[tuple[Rule, str, str]]:
    """What is found, with its evidence and what to do."""
    suspects = examine_ledger(harness.ledger).suspects
    return [(finding.rule, finding.evidence, finding.advice) for suspect in suspects for finding in suspect.findings]


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.parametrize("where", LEDGERS, indirect=True)
@pytest.mark.full_except("sqlite")
def test_doctor_reports_retries_that_never_succeed_or_need_the_last_attempt(where: Path | str) -> None:
    with opened(where) as harness:
        for number in range(5):
            harness.kill([BUSY, BUSY, OK], harness.enqueue(f"just-{number}", destination="slow").seq)
        assert [(rule, evidence.startswith("5 of 5 ")) for rule, evidence, _ in doctor_findings(harness)] == [
            (Rule.ONLY_JUST, True)
        ]
        harness._subscribe("acme", ["billing"], "order.paid", POLICY, None)
        for number in range(5):
            assert len(doctor_findings(harness)) == 1
            harness.kill([BUSY, BUSY, BUSY], harness.publish(f"never-{number}", ["billing"])[0])
        expected_evidence = "none of 5 deliveries that were retried succeeded, after 10 retries"
        assert (
            Rule.NEVER_SUCCEEDS,
            expected_evidence,
            "redrive destination test billing --tenant acme",
        ) in doctor_findings(harness)


@pytest.mark.slow
@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.parametrize("where", LEDGERS, indirect=True)
@pytest.mark.full_except("sqlite")
def test_doctor_command_reports_jobs_enqueued_twice_by_two_producers_or_two_schedules(where: Path | str) -> None:
    with opened(where) as harness:
        for name in ("nightly", "nightly-old"):
            harness.change(
                "INSERT INTO @job_schedule (name, timing, handler, worker, decided_at, next_at)"
                " VALUES (?, 'every 1h', 'job', 1, 0, 0)",
                name,
            )
        for hour in range(5):
            assert doctor_findings(harness) == [] or hour > 2
            harness.pass_time(HOUR)
            for name in ("nightly", "nightly-old"):
                harness.enqueue(f"{name}:{hour}", b'{"due": %d}' % hour, destination="report")
            for name in ("a", "b"):
                harness.enqueue(f"{name}{hour}", b'{"sync": %d}' % hour, destination="sync")
            for _ in range(2):
                harness.enqueue(f"order-{hour}", b'{"order": %d}' % hour, destination="orders")
            # Ordinary: the same again later, many alike at once, and work whose payload says nothing.
            harness.enqueue(f"later-{hour}", b"[1]", destination="later")
            for number in range(4):
                harness.enqueue(f"burst-{hour}-{number}", b"[2]", destination="burst")
                harness.enqueue(f"tick-{hour}-{number}", destination="ticks")
            harness.pass_time(SECOND * 60)
            harness.enqueue(f"later-{hour}", b"[1]", destination="later")
            for lease in harness.reserve(100):
                harness.end(lease, OK)
        assert set(doctor_findings(harness)) == {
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
def test_doctor_reports_jobs_that_no_worker_can_handle(app: Redrive) -> None:
    app.enqueue("pay", {}, key="a")
    (suspect,) = examine_ledger(app.ledger).suspects
    assert [finding.rule for finding in suspect.findings] == [Rule.NO_WORKER]
    assert (suspect.delivery.destination, suspect.alike) == ("handler pay", 1)


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.parametrize("where", LEDGERS, indirect=True)
@pytest.mark.full_except("sqlite")
def test_abandoned_replay_plan_is_reported(where: Path | str) -> None:
    with opened(where) as harness:

        def stuck_plan_findings() -> list[tuple[str, str]]:
            findings = [
                (evidence, advice) for rule, evidence, advice in doctor_findings(harness) if rule is Rule.STUCK_PLAN
            ]
            return [(evidence.partition(" since")[0].partition(" at 2")[0], advice) for evidence, advice in findings]

        for number in range(3):
            harness.enqueue(f"order-{number}")
            harness.attempt(REFUSED)
        plans = Plans(harness.ledger, RecoveryRules(approve_over=1))
        plan = plans.create(Selection(), reason="mended", actor="ann")
        assert stuck_plan_findings() == []
        harness.pass_time(plan.expires_at - plan.created_at - HOUR // 2)
        assert stuck_plan_findings() == [("awaiting approval", f"redrive replay approve {plan.id} --reason ...")]
        plans.approve(plan.id, reason="seen", actor="bob")
        Releases(harness.ledger).start(plan.id)
        assert stuck_plan_findings() == []
        Releases(harness.ledger).halt(plan.id, reason="wrong secret")
        harness.pass_time(2 * HOUR)
        assert stuck_plan_findings() == [("its approval expired", "redrive dead count")]
        Releases(harness.ledger).end(plan.id, reason="planned anew")
        unapproved_plan = Plans(harness.ledger).create(Selection(), reason="mended", start=True)
        Releases(harness.ledger).halt(unapproved_plan.id, reason="wrong secret")
        harness.pass_time(2 * HOUR)
        assert stuck_plan_findings() == [("halted", f"redrive resume {unapproved_plan.id} --reason ...")]
        Releases(harness.ledger).end(unapproved_plan.id, reason="planned anew")
        plans.create(
            Selection(DeadLetterFilter(destination="job", generation=0, ambiguous=False)), reason="x", actor="ann"
        )
        harness.pass_time(3 * HOUR)
        filter_flags = "--destination job --not-ambiguous --generation 0"
        assert stuck_plan_findings() == [("it expired", f"redrive replay plan {filter_flags}")]
        harness.pass_time(48 * HOUR)
        assert stuck_plan_findings() == []


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.parametrize("where", LEDGERS, indirect=True)
@pytest.mark.full_except("sqlite")
def test_halting_and_resuming_a_replay_is_not_reported_as_a_loop(where: Path | str) -> None:
    """Nothing was attempted in between, so nothing was brought back more than once."""
    with opened(where) as harness:
        create_dead_letters(harness, "a", "b")
        view = start_replay(harness)
        for _ in range(4):
            Releases(harness.ledger).halt(view.id, reason="wait")
            Releases(harness.ledger).resume(view.id, reason="go on")
            harness.pass_time(SECOND)
            step_replay(harness, view)
        attempt_all(harness)
        assert step_replay(harness, view).delivered == 2
        assert examine_ledger(harness.ledger).suspects == ()


@pytest.mark.slow
@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.parametrize("where", LEDGERS, indirect=True)
def test_doctor_counts_only_unreplayed_dead_letters_of_an_expired_replay_plan(where: Path | str) -> None:
    with opened(where) as harness:
        first, _ = create_dead_letters(harness, "a", "b")
        Plans(harness.ledger).create(Selection(), reason="mended")
        harness.pass_time(3 * HOUR)

        def remaining_counts() -> list[int]:
            return [suspect.alike for suspect in examine_ledger(harness.ledger).suspects]

        assert remaining_counts() == [2]
        for selection, expected in ((selection_of(first), [1]), (Selection(), [])):
            start_replay(harness, selection)
            attempt_all(harness)
            assert remaining_counts() == expected


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.parametrize("where", LEDGERS, indirect=True)
def test_doctor_reads_attempts_from_before_and_after_replays(
    where: Path | str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As after two large redrives."""
    monkeypatch.setattr(ledger, "MAX_EXAMINED", 2)
    with opened(where) as harness:
        for key in ("a", "b"):
            seq = harness.enqueue(key).seq
            harness.attempt(REFUSED, seq)
            for _ in range(2):
                harness.redrive(seq)
                harness.attempt(REFUSED, seq)
        assert examine_ledger(harness.ledger).attempts == 6
