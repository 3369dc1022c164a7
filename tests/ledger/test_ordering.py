"""Locks and sequences on both ledgers, with a manual clock. Every test ends with a consistent ledger."""

import asyncio
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from tests.support.reads_support import BUSY, LEDGERS, OK, POLICY, REFUSED, LedgerHarness, ledger_location, opened

from redrive import UNIQUE, Conflict, InvalidInput, JobSpec, Redrive
from redrive.domain.delivery import Lease
from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import Outcome
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.ledger.lifecycle import turns
from redrive.ledger.stats.fleet import count_due
from redrive.ledger.tables.retention import RetentionRules
from redrive.operations.pause.pausing import Pausing
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection

ROUTES = (("job", 1), ("other", 1), ("webhook", 1))


class Rig:
    """An application, and a worker whose steps the test performs."""

    def __init__(self, harness: LedgerHarness, app: Redrive) -> None:
        self.harness, self.app = harness, app
        self.is_damaged = False

    def enqueue(self, name: object, handler: str = "job", **options: Any) -> str:
        return self.app.enqueue(handler, name, **{"key": UNIQUE, **options}).delivery_id

    def advance(self) -> None:
        while self.harness.ledger.transact_sync(turns.advance).reviewed:
            pass

    def claim(self, routes: Any = ROUTES) -> dict[str, Lease]:
        """Advance the turns, and lease every claimable job. Return the leases by payload."""
        self.advance()
        leases = self.harness.reserve(50, routes=routes) + self.harness.reserve(50, routes=routes, solo=True)
        return {bytes(lease.payload).decode().strip('"'): lease for lease in leases}

    def run(self, outcome: Outcome = OK) -> list[str]:
        """Run every claimable job once."""
        leases = self.claim()
        self.harness.pass_time(1000)
        for lease in leases.values():
            self.harness.end(lease, outcome)
        return sorted(leases)

    def drain(self) -> list[str]:
        return [name for names in iter(self.run, []) for name in names]

    def replay(self, *delivery_ids: str, **options: Any) -> str:
        selection = Selection(deliveries=delivery_ids, allow_in_doubt=True)
        plan = self.app.plans.create(selection, reason="fixed", start=True, attended=True, **options)
        self.app.releases._step(plan.id)
        return plan.id

    def is_outstanding(self, handler: str) -> bool:
        return bool(asyncio.run(self.harness.ledger.outstanding([(handler, 1)])))


@pytest.fixture(params=LEDGERS)
def rig(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Rig]:
    with (
        opened(ledger_location(request, tmp_path)) as harness,
        Redrive(harness.url, environment="test", clock=harness.clock) as app,
    ):
        for handler in ("job", "other"):
            app.handler(handler, policy=POLICY)(lambda context, payload: None)
        yield (instance := Rig(harness, app))
        assert instance.is_damaged or app.operations.verify().problems == ()


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("lock-exclusive")
def test_lock_covers_all_handlers_of_one_tenant_and_is_free_during_backoff(rig: Rig) -> None:
    rig.enqueue("a", lock=7)
    rig.enqueue("b", "other", lock="7", destination="crm")
    rig.enqueue("c", lock=7, tenant="acme")
    assert rig.run(BUSY) == ["a", "c"]
    running = rig.claim()
    assert list(running) == ["b"]
    rig.harness.pass_time(10 * SECOND)
    assert rig.run() == ["c"]
    rig.harness.end(running["b"], OK)
    assert rig.drain() == ["a"]


@pytest.mark.slow
@pytest.mark.critical
def test_delayed_held_or_paused_job_does_not_keep_a_lock(rig: Rig) -> None:
    pausing = Pausing(rig.app.ledger)
    rig.enqueue("delayed", lock=1, delay="10m")
    assert rig.run() == []
    held = rig.enqueue("held", lock=1)
    rig.advance()
    pausing.hold(held, reason="check")
    pausing.pause(Gate(GateKind.HANDLER, "other"), reason="deploy")
    for handler, name in (("other", "paused1"), ("other", "paused2"), ("job", "a"), ("job", "b")):
        rig.enqueue(name, handler, lock=1)
    assert rig.run() == []
    assert rig.is_outstanding("job")
    rig.harness.pass_time(turns.OFFER_US)
    assert rig.drain() == ["a", "b"]
    pausing.release(held, reason="checked")
    pausing.resume(Gate(GateKind.HANDLER, "other"), reason="deployed")
    rig.harness.pass_time(10 * MINUTE)
    assert sorted(rig.drain()) == ["delayed", "held", "paused1", "paused2"]


@pytest.mark.slow
@pytest.mark.promise("sequence-order")
def test_retry_blocks_only_its_own_sequence_and_why_names_it(rig: Rig) -> None:
    first = rig.enqueue("a1", sequence="a")
    second = rig.enqueue("a2", "other", sequence="a", priority=0)
    assert rig.harness.ledger.read_sync(lambda tx: count_due(tx, rig.harness.now)).due.count == 1
    assert rig.run(BUSY) == ["a1"]
    rig.enqueue("b", sequence="b")
    rig.enqueue("crm", sequence="a", destination="crm")
    rig.enqueue("tenant", sequence="a", tenant="acme")
    assert rig.drain() == ["b", "tenant"]
    assert rig.is_outstanding("other")
    rig.harness.register("w2", '[["other",1]]')
    explanation = rig.app.insight.explain(second)
    assert (explanation.code, first in str(explanation)) == ("sequence", True)
    assert first in str(rig.app.insight.why(second))
    assert "blocked" in str(rig.app.insight.why())
    rig.harness.pass_time(10 * SECOND)
    assert rig.drain() == ["a1", "a2", "crm"]


def test_merged_call_changes_on_dead_only_if_it_sets_it(rig: Rig) -> None:
    options = {"key": "a", "if_pending": "replace", "sequence": 1}
    first = rig.enqueue("a", on_dead="continue", **options)
    assert rig.enqueue("a", **options) == first
    assert rig.enqueue("a", on_dead="block", **options) != first
    rig.enqueue("b", sequence=1)
    assert (rig.run(REFUSED), rig.run()) == (["a"], [])


@pytest.mark.slow
@pytest.mark.promise("sequence-dead-letters")
@pytest.mark.parametrize("resolution", ["replay", "discard", "correct"])
@pytest.mark.full_except("sqlite-replay", "sqlite-correct", "postgres-discard")
def test_followers_of_a_blocking_dead_letter_wait_without_ageing(rig: Rig, resolution: str) -> None:
    dead = rig.enqueue("a", sequence=1)
    follower = rig.enqueue("b", sequence=1)
    assert rig.run(REFUSED) == ["a"]
    rig.harness.pass_time(DAY)
    assert not asyncio.run(rig.harness.ledger.overdue())
    assert (rig.run(), rig.is_outstanding("job")) == ([], False)
    assert rig.app.operations.status().held_singly.count == 0
    if resolution == "replay":
        rig.replay(dead)
    elif resolution == "discard":
        rig.app.cancel([dead], dead=True, reason="obsolete")
    else:
        rig.app.correct(dead, "a", reason="typo")
    assert rig.drain() == (["b"] if resolution == "discard" else ["a", "b"])
    (attempt,) = rig.app.operations.attempts(follower)
    assert rig.app.operations.show(follower).deadline_at == attempt.started_at + HOUR


@pytest.mark.slow
@pytest.mark.promise("sequence-dead-letters")
def test_replay_keeps_the_order_although_the_first_delivery_failed_last(rig: Rig) -> None:
    dead = [rig.enqueue(name, sequence=1, on_dead="continue") for name in "abc"]
    assert [rig.run(REFUSED) for _ in dead] == [["a"], ["b"], ["c"]]
    plan = rig.replay(dead[0])
    assert rig.run(REFUSED) == ["a"]
    rig.app.releases._step(plan)
    rig.enqueue("d", sequence=1, delay="30m")
    plan, order = rig.replay(*dead, pacing=Pacing(canary=1)), []
    for _ in range(4):
        order += rig.drain()
        rig.harness.pass_time(MINUTE)
        rig.app.releases._step(plan)
    rig.harness.pass_time(30 * MINUTE)
    assert order + rig.drain() == ["a", "b", "c", "d"]


@pytest.mark.slow
def test_expired_cancelled_and_lost_deliveries_pass_the_turn_on(rig: Rig) -> None:
    _, cancelled, *_ = [rig.enqueue(name, sequence=1, on_dead="continue") for name in "abcd"]
    rig.app.cancel(cancelled, reason="obsolete")
    rig.advance()
    rig.harness.pass_time(HOUR)
    rig.harness.reap()
    lost = rig.claim()["c"]
    rig.harness.pass_time(MINUTE)
    assert rig.claim() == {}
    rig.harness.reap()
    assert rig.claim() == {}
    rig.harness.end(lost, OK)
    assert rig.drain() == ["d"]
    rig.harness.pass_time(2 * DAY)
    rig.app.operations.purge(RetentionRules.parse({"delivered": "1d", "cancelled": "1d"}), actor="ann")
    counts = [rig.harness.ask(f"SELECT count(*) FROM @order_{name}")[0][0] for name in ("member", "queue", "turn")]
    assert counts == [1, 0, 0]


@pytest.mark.slow
def test_merged_jobs_keep_the_order_of_the_call_and_their_age(rig: Rig) -> None:
    dead = rig.enqueue("dead", sequence=1, on_dead="block")
    rig.run(REFUSED)
    rig.app.enqueue_many([JobSpec("job", name, name, if_pending="keep", sequence=1) for name in "abcde"])
    rig.harness.pass_time(DAY)
    rig.enqueue("a2", key="a", if_pending="replace", sequence=1)
    rig.enqueue("b", key="b", if_pending="reschedule", delay="2h", sequence=1)
    with pytest.raises(Conflict):
        rig.app.enqueue_many([JobSpec("job", name, "same", sequence=1) for name in "xy"])
    rig.app.cancel([dead], dead=True, reason="obsolete")
    rig.harness.pass_time(2 * HOUR)
    assert rig.drain() == ["b", "c", "d", "e", "a2"]


def test_verify_reports_a_stuck_key_an_overlap_and_a_reordering(rig: Rig) -> None:
    def rules() -> set[str]:
        return {problem.rule for problem in rig.app.operations.verify().problems}

    def swap_places() -> None:
        rig.harness.change("UPDATE @order_queue SET place = -place")

    rig.app.enqueue_many([JobSpec("job", name, name, sequence=1) for name in "ab"])
    rig.harness.change("DELETE FROM @order_wakeup")
    assert rules() == {"stuck"}
    swap_places()
    rig.harness.change("INSERT INTO @order_wakeup (key_id) SELECT key_id FROM @order_queue")
    assert list(rig.claim()) == ["b"]
    rig.harness.pass_time(SECOND)
    swap_places()
    rig.harness.change("DELETE FROM @order_turn")
    rig.harness.change("INSERT INTO @order_wakeup (key_id) SELECT key_id FROM @order_queue")
    assert list(rig.claim()) == ["a"]
    assert rules() == {"overlap", "order"}
    rig.harness.change("DELETE FROM @order_queue")
    assert "queue" in rules()
    rig.is_damaged = True


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.parametrize("rig", ["postgres"], indirect=True)
@pytest.mark.parametrize("option", ["lock", "sequence"])
@pytest.mark.parametrize(("claim_us", "is_reported"), [(50_000, False), (2 * SECOND, True)])
def test_verify_allows_for_a_claim_that_began_before_the_whole_previous_attempt(
    rig: Rig, option: str, claim_us: int, is_reported: bool
) -> None:
    """A claim records the time at which it began, and can then lease a job whose turn has come since."""
    rig.harness.pass_time(MINUTE)
    due_at = datetime.fromtimestamp((rig.harness.now - MINUTE) / SECOND, UTC)
    rig.app.enqueue_many([JobSpec("job", name, name, at=due_at, **{option: 1}) for name in "ab"])
    rig.harness.pass_time(claim_us)
    assert rig.run() == ["a"]
    rig.advance()
    rig.harness.pass_time(-claim_us)
    (lease,) = rig.harness.reserve(1, routes=ROUTES)
    rig.harness.pass_time(claim_us + 1000)
    rig.harness.end(lease, OK)
    assert ("overlap" in {problem.rule for problem in rig.app.operations.verify().problems}) == is_reported
    rig.is_damaged = is_reported


@pytest.mark.slow
def test_verify_reports_a_job_that_overtook_a_replay_but_not_one_that_preceded_it(rig: Rig) -> None:
    dead = [rig.enqueue(name, sequence=1, on_dead="continue") for name in "ab"]
    assert [rig.run(REFUSED) for _ in dead] == [["a"], ["b"]]
    rig.enqueue("before", sequence=1)
    assert rig.run() == ["before"]
    plan = rig.replay(*dead, pacing=Pacing(canary=1))
    assert rig.run() == ["a"]
    rig.harness.change("DELETE FROM @order_queue")
    overtaking = rig.enqueue("during", sequence=1)
    assert rig.run() == ["during"]
    rig.harness.pass_time(SECOND)
    rig.app.releases._step(plan)
    assert list(rig.claim()) == ["b"]
    (problem,) = rig.app.operations.verify().problems
    assert (problem.rule, problem.delivery) == ("order", overtaking)
    rig.is_damaged = True


@pytest.mark.parametrize(
    ("options", "param"),
    [
        ({"lock": ""}, "lock"),
        ({"lock": True}, "lock"),
        ({"sequence": ("a", 1)}, "sequence"),
        ({"lock": 1, "on_dead": "block"}, "on_dead"),
        ({"sequence": 1, "on_dead": "stop"}, "on_dead"),
    ],
)
def test_invalid_options_are_rejected(tmp_path: Path, options: dict[str, Any], param: str) -> None:
    with Redrive(f"sqlite:///{tmp_path}/l.db") as app, pytest.raises(InvalidInput) as error:
        app.enqueue("job", key=1, policy=POLICY, allow_unknown=True, **options)
    assert error.value.param == param
