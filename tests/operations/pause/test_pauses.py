"""Pauses of a gate, ages that stand still under them, and holds of one delivery, on every ledger."""

import asyncio
import json
import random
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.policies import full_policy
from tests.support.reads_support import BUSY, LEDGERS, OK, POLICY, REFUSED, START, LedgerHarness, ledger_location
from tests.support.waiting import DEADLINE_S, until
from tests.support.wording import mentions

from redrive.domain.delivery import Disposition, HoldReason
from redrive.domain.limits import Gate, GateKind
from redrive.domain.policy import Jitter
from redrive.domain.ports import LaneDemand
from redrive.domain.units import HOUR, MINUTE, SECOND
from redrive.errors import Conflict, InvalidInput, NotFound
from redrive.ledger.integrity.verify import verify
from redrive.ledger.limits import pauses
from redrive.ledger.maintenance.limit_cleaner import clean_up
from redrive.ledger.opening import open_ledger
from redrive.ledger.queries import timeline
from redrive.ledger.records import PauseView, TimelineEntry
from redrive.ledger.stats.status import status
from redrive.ledger.tables import destinations
from redrive.ledger.tx import Tx
from redrive.operations.pause.pausing import Pausing

TENANT, OTHER = Gate(GateKind.TENANT, "acme"), Gate(GateKind.TENANT, "other")
DESTINATION, HANDLER = Gate(GateKind.DESTINATION, "job"), Gate(GateKind.HANDLER, "job")
ALL = Gate(GateKind.ALL)
LONG = full_policy(max_attempts=3, max_age=HOUR, base=30 * MINUTE, cap=HOUR, jitter=Jitter.NONE)


class PauseHarness(LedgerHarness):
    """A desk with an operator at it."""

    def __init__(self, location: Path | str) -> None:
        super().__init__(location)
        self.pausing = Pausing(self.ledger)

    def pause(self, gate: Gate, **options: Any) -> PauseView:
        return self.pausing.pause(gate, reason="maintenance", actor="ada", **options)

    def resume(self, gate: Gate) -> PauseView:
        return self.pausing.resume(gate, reason="done", actor="bob")

    def clean_up(self) -> None:
        clean_up(self.ledger)

    def left(self, seq: int) -> int:
        """How much age a delivery has left."""
        return int(self.state(seq)["deadline_at"]) - self.now

    def given(self, seq: int) -> list[int]:
        """What it was given back, entry by entry."""
        rows = self.ask("SELECT amount FROM @transition WHERE seq = ? AND kind = 'age_extended' ORDER BY 1", seq)
        return [row[0] for row in rows]

    def history(self, seq: int) -> list[TimelineEntry]:
        entries: list[TimelineEntry] = self.ledger.read_sync(lambda tx: timeline.timeline(tx, seq))
        return entries

    def name(self, seq: int) -> str:
        view = self.ledger.read_sync(lambda tx: timeline.load_delivery(tx, seq))
        return str(view.id)

    def webhook(self, key: str, destination: str) -> int:
        seq = self.publish(key, [destination])[0]
        if not self.ask("SELECT 1 FROM @destination WHERE destination_id = ?", destination):
            row = (destination, "acme", destination, None, "https://example.com/", 1, "{}", None, None, START, START)
            self.ledger.transact_sync(
                lambda tx, now: destinations.insert(tx, destinations.DestinationRow(*row), ["*"], POLICY)
            )
        return seq


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[PauseHarness]:
    pause_harness = PauseHarness(ledger_location(request, tmp_path))
    try:
        yield pause_harness
        report = verify(pause_harness.ledger)
        assert report.ok, report.problems
    finally:
        pause_harness.close()


# --- nothing starts ----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("gate", "starts"),
    [
        (ALL, []),
        (HANDLER, ["webhook"]),
        (DESTINATION, ["elsewhere", "webhook"]),
        (TENANT, ["other"]),
    ],
    ids=["all", "handler", "destination", "tenant"],
)
def test_pause_blocks_only_matching_deliveries(harness: PauseHarness, gate: Gate, starts: list[str]) -> None:
    kinds = {
        harness.enqueue("a").seq: "plain",
        harness.enqueue("b", destination="elsewhere").seq: "elsewhere",
        harness.enqueue("c", tenant="other", handler="job").seq: "other",
        harness.webhook("e", "d1"): "webhook",
    }
    if gate == HANDLER:
        del kinds[min(kinds)]
    harness.pause(gate)
    started = sorted(kinds[lease.seq] for lease in harness.reserve(10) if lease.seq in kinds)
    expected = {"destination": ["elsewhere", "webhook"], "tenant": ["other"]}.get(gate.kind.label, starts)
    assert started == sorted(expected)
    harness.resume(gate)
    assert len(harness.reserve(10)) == 4 - len(started)


@pytest.mark.promise("pause-in-force-at-once")
def test_pause_applies_to_other_connections_at_once_and_uses_no_attempt(harness: PauseHarness) -> None:
    seq = harness.enqueue("a").seq
    other_ledger = open_ledger(harness.url, "test", harness.clock)
    try:
        harness.pause(TENANT)
        for _ in range(3):
            assert (
                asyncio.run(other_ledger.claim(harness.worker, [("job", 1)], LaneDemand(10), 30 * SECOND)).leases == []
            )
        state = harness.state(seq)
        assert (state["attempt"], state["fence"], state["deferrals"]) == (0, 0, 0)
        harness.resume(TENANT)
        (lease,) = asyncio.run(other_ledger.claim(harness.worker, [("job", 1)], LaneDemand(10), 30 * SECOND)).leases
        assert lease.seq == seq
    finally:
        other_ledger.close()


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("pause-in-force-at-once")
def test_nothing_starts_after_pause_returns_despite_concurrent_claims(harness: PauseHarness) -> None:
    for n in range(300):
        harness.enqueue(f"k{n}")
    ledgers = [open_ledger(harness.url, "test", harness.clock) for _ in range(3)]
    stop, started, claims = threading.Event(), threading.Event(), [0, 0, 0]

    def claim(number: int) -> None:
        while not stop.is_set():
            if asyncio.run(ledgers[number].claim(harness.worker, [("job", 1)], LaneDemand(1), 30 * SECOND)).leases:
                started.set()
            claims[number] += 1

    threads = [threading.Thread(target=claim, args=(number,)) for number in range(3)]
    fence_query = "SELECT sum(fence) FROM @delivery_state"
    try:
        for thread in threads:
            thread.start()
        assert started.wait(DEADLINE_S)
        harness.pause(TENANT)
        harness.enqueue("late")  # whatever is left of the others, there is something to start
        ((fence_total,),) = harness.ask(fence_query)
        before = list(claims)
        until(lambda: all(current >= previous + 3 for current, previous in zip(claims, before, strict=True)))
        assert harness.ask(fence_query) == [(fence_total,)]
        assert 0 < fence_total <= 300
        harness.pass_time(SECOND)
    finally:
        stop.set()
        for thread in threads:
            thread.join()
        for ledger in ledgers:
            ledger.close()


def test_running_attempt_finishes_under_a_pause(harness: PauseHarness) -> None:
    harness.enqueue("a")
    (lease,) = harness.reserve()
    harness.pause(ALL)
    harness.pass_time(SECOND)
    harness.end(lease, BUSY)
    harness.pass_time(HOUR // 2)
    assert harness.reserve() == [], "its retry waits"
    harness.resume(ALL)
    (retry_lease,) = harness.reserve()
    assert retry_lease.attempt == 2


@pytest.mark.promise("pause-in-force-at-once")
def test_timed_pause_expires(harness: PauseHarness) -> None:
    harness.enqueue("a")
    pause = harness.pause(TENANT, for_us=10 * MINUTE)
    harness.pass_time(10 * MINUTE - 1)
    harness.clean_up()
    assert harness.reserve() == []
    harness.pass_time(1)
    assert len(harness.reserve()) == 1, "its time is over, whether or not anybody has written that down"
    assert harness.pausing.active_pauses().pauses == ()
    harness.pass_time(MINUTE)
    harness.clean_up()
    ((ended_at, reason, actor),) = harness.ask("SELECT ended_at, ended_why, ended_by FROM @pause")
    assert (ended_at, reason, actor) == (pause.until_at, "the pause expired", "redrive")
    assert harness.ask("SELECT count(*) FROM @gate") == [(0,)]
    with pytest.raises(NotFound, match="not paused"):
        harness.resume(TENANT)


def test_pausing_twice_conflicts_unless_replace_is_set(harness: PauseHarness) -> None:
    harness.enqueue("a")
    first = harness.pause(TENANT, for_us=HOUR)
    with pytest.raises(Conflict, match=r"ada since 2027-.*until 2027-.*: maintenance"):
        harness.pause(TENANT, for_us=2 * HOUR)
    harness.pause(OTHER)
    harness.pass_time(MINUTE)
    second = harness.pausing.pause(TENANT, reason="longer", actor="eve", for_us=3 * HOUR, replace=True)
    assert harness.reserve() == []
    rows = harness.ask("SELECT pause, actor, reason, ended_at, ended_by, ended_why FROM @pause ORDER BY pause")
    assert rows[0] == (first.number, "ada", "maintenance", harness.now, "eve", "replaced: longer")
    assert rows[2] == (second.number, "eve", "longer", None, None, None)
    harness.pass_time(2 * HOUR)
    assert harness.reserve() == []
    harness.resume(OTHER)


def test_new_pause_replaces_an_expired_one(harness: PauseHarness) -> None:
    harness.pause(TENANT, for_us=MINUTE)
    harness.pass_time(2 * MINUTE)
    harness.pause(TENANT)
    assert harness.ask("SELECT ended_at - paused_at, ended_why FROM @pause ORDER BY pause") == [
        (MINUTE, "the pause expired"),
        (None, None),
    ]
    harness.clean_up()
    assert len(harness.pausing.active_pauses().pauses) == 1, "the end of the first is not the end of the second"


@pytest.mark.parametrize("options", [{"for_us": 0}, {"reason": " "}, {"actor": "a\nb"}], ids=str)
def test_pause_with_invalid_arguments_is_rejected_and_stores_nothing(
    harness: PauseHarness, options: dict[str, Any]
) -> None:
    with pytest.raises(InvalidInput):
        harness.pausing.pause(ALL, **{"reason": "x", "actor": "ada", **options})
    with pytest.raises(InvalidInput):
        harness.pausing.pause(Gate(GateKind.TENANT), reason="x")
    assert harness.ask("SELECT count(*) FROM @pause") == [(0,)]
    assert harness.ask("SELECT count(*) FROM @gate") == [(0,)]


def test_pause_and_resume_are_audited(harness: PauseHarness) -> None:
    pause = harness.pause(TENANT, stop_age=True, for_us=HOUR)
    harness.resume(TENANT)
    rows = harness.ask("SELECT actor, action, target, reason, before, after FROM @audit ORDER BY audit")
    (pause_row, resume_row) = rows[-2:]
    assert pause_row[:4] == ("ada", "gate.paused", "tenant acme", "maintenance")
    assert json.loads(pause_row[5]) == {"age": "stop", "pause": pause.number, "until": "2027-01-15T09:00:00.000000Z"}
    assert resume_row[:4] == ("bob", "gate.resumed", "tenant acme", "done")


def test_pausing_a_shared_credential_pauses_the_webhook_destinations_that_use_it(harness: PauseHarness) -> None:
    harness.webhook("e1", "d1")
    harness.change("UPDATE @destination SET credential = 'keys'")
    gate = Gate(GateKind.CREDENTIAL, "keys")
    harness.pause(gate, stop_age=True)
    assert harness.reserve() == []
    assert harness.pausing.active_pauses().for_delivery("webhook", "d1", "acme") == list(
        harness.pausing.active_pauses().pauses
    )
    assert harness.pausing.active_pauses().for_delivery("job", "d1", "acme") == []
    harness.pass_time(2 * HOUR)
    harness.reap()
    harness.resume(gate)
    assert len(harness.reserve()) == 1


# --- ages --------------------------------------------------------------------------------------------


@pytest.mark.promise("pause-age-fixed")
@pytest.mark.full_except("sqlite")
def test_deliveries_can_reach_max_age_during_a_pause_that_lets_age_run(harness: PauseHarness) -> None:
    seq = harness.enqueue("a").seq
    harness.pause(TENANT, stop_age=False)
    harness.pass_time(HOUR)
    harness.reap()
    assert harness.state(seq)["disposition"] == Disposition.DEAD
    assert harness.given(seq) == []


@pytest.mark.promise("pause-age-fixed")
@pytest.mark.parametrize("reap_count", [0, 1, 7])
@pytest.mark.full_except("sqlite")
def test_pause_that_freezes_expiry_preserves_the_time_left_until_max_age(
    harness: PauseHarness, reap_count: int
) -> None:
    before = harness.enqueue("a").seq
    harness.pass_time(20 * MINUTE)
    harness.pause(TENANT, stop_age=True)
    harness.pass_time(MINUTE)
    during = harness.enqueue("b").seq
    later = harness.enqueue("c", delay_us=10 * HOUR).seq
    untouched = harness.state(later)
    other_tenant_seq = harness.enqueue("d", tenant="other").seq
    for _ in range(reap_count):
        harness.pass_time(5 * HOUR // reap_count)
        harness.reap()
    harness.pass_time(0 if reap_count else 5 * HOUR)
    assert harness.state(before)["disposition"] == Disposition.WAITING
    assert harness.state(other_tenant_seq)["disposition"] == (Disposition.DEAD if reap_count else Disposition.WAITING)
    harness.resume(TENANT)
    assert (harness.left(before), harness.left(during)) == (40 * MINUTE, HOUR)
    assert harness.state(later) == untouched, "its age had not begun"
    harness.pass_time(40 * MINUTE)
    harness.reap()
    assert harness.state(before)["disposition"] == Disposition.DEAD
    assert harness.state(during)["disposition"] == Disposition.WAITING


def test_pause_does_not_revive_a_delivery_already_past_max_age(harness: PauseHarness) -> None:
    seq = harness.enqueue("a").seq
    harness.pass_time(HOUR)
    harness.pause(TENANT, stop_age=True)
    harness.pass_time(MINUTE)
    harness.reap()
    assert harness.state(seq)["disposition"] == Disposition.DEAD
    assert harness.given(seq) == []


@pytest.mark.promise("pause-age-fixed")
def test_overlapping_pauses_extend_the_expiry_deadline_once(harness: PauseHarness) -> None:
    seq = harness.enqueue("a").seq
    harness.pause(TENANT, stop_age=True)
    harness.pass_time(30 * MINUTE)
    harness.pause(DESTINATION, stop_age=True)
    harness.pass_time(30 * MINUTE)
    harness.reap()
    harness.pass_time(30 * MINUTE)
    harness.resume(TENANT)
    harness.pass_time(30 * MINUTE)
    harness.resume(DESTINATION)
    assert sum(harness.given(seq)) == 2 * HOUR
    assert harness.left(seq) == HOUR


@pytest.mark.promise("pause-age-fixed")
@pytest.mark.parametrize("gap", [0, 10 * MINUTE])
def test_expiry_deadline_is_extended_only_up_to_the_end_of_the_pause(harness: PauseHarness, gap: int) -> None:
    """The first ends by the clock and is given back later, when another has begun."""
    seq = harness.enqueue("a").seq
    harness.pause(TENANT, stop_age=True, for_us=30 * MINUTE)
    harness.pass_time(30 * MINUTE + gap)
    harness.pause(HANDLER, stop_age=True)
    harness.pass_time(20 * MINUTE)
    harness.clean_up()
    harness.pass_time(30 * MINUTE)
    harness.resume(HANDLER)
    assert sum(harness.given(seq)) == 80 * MINUTE
    assert harness.left(seq) == HOUR - gap


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("pause-age-fixed")
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.full_except("sqlite-1")
def test_time_in_pauses_that_freeze_expiry_does_not_count_towards_max_age(harness: PauseHarness, seed: int) -> None:
    """At random, against a count of minutes: what dies, when, and what is left of the rest."""
    rng = random.Random(seed)
    gates = [ALL, HANDLER, DESTINATION, TENANT, OTHER]
    ages = {
        harness.enqueue(f"k{n}", policy=full_policy(max_age=age * MINUTE)).seq: age
        for n, age in enumerate((5, 20, 60, 999))
    }
    active_pauses: dict[Gate, tuple[bool, int | None]] = {}
    minute = aged_min = 0
    for _ in range(60):
        gate = rng.choice(gates)
        if gate in active_pauses and rng.random() < 0.6:
            harness.resume(gate)
            del active_pauses[gate]
        else:
            stop, duration_min = rng.random() < 0.7, rng.choice((None, 1, 3, 8))
            for_us = None if duration_min is None else duration_min * MINUTE
            harness.pause(gate, stop_age=stop, for_us=for_us, replace=gate in active_pauses)
            active_pauses[gate] = stop, None if duration_min is None else minute + duration_min
        for _ in range(rng.randrange(4)):
            aged_min += not any(stop for gate, (stop, _) in active_pauses.items() if gate != OTHER)
            harness.pass_time(MINUTE)
            minute += 1
            active_pauses = {
                gate: (stop, end) for gate, (stop, end) in active_pauses.items() if end is None or end > minute
            }
            if rng.random() < 0.5:
                harness.clean_up()
            harness.reap()
            dead = {seq for (seq,) in harness.ask("SELECT seq FROM @delivery_state WHERE disposition = 4")}
            assert dead == {seq for seq, age in ages.items() if aged_min >= age}
    for gate in list(active_pauses):
        harness.resume(gate)
    harness.clean_up()
    assert {seq: harness.left(seq) for seq in ages if seq not in dead} == {
        seq: (age - aged_min) * MINUTE for seq, age in ages.items() if seq not in dead
    }


def test_replaced_pause_extends_the_expiry_deadline_once(harness: PauseHarness) -> None:
    seq = harness.enqueue("a").seq
    harness.pause(TENANT, stop_age=True)
    harness.pass_time(3 * HOUR)
    harness.pause(TENANT, stop_age=True, replace=True)
    harness.pass_time(3 * HOUR)
    harness.reap()
    harness.clean_up()
    harness.pass_time(3 * HOUR)
    harness.resume(TENANT)
    assert harness.left(seq) == HOUR


def test_delivery_does_not_expire_before_an_ended_pause_extends_its_deadline(harness: PauseHarness) -> None:
    seq = harness.enqueue("a").seq
    harness.pause(TENANT, stop_age=True, for_us=5 * HOUR)
    harness.pass_time(5 * HOUR + MINUTE)
    harness.reap()
    assert harness.state(seq)["disposition"] == Disposition.WAITING
    assert harness.left(seq) == HOUR - MINUTE
    harness.clean_up()
    assert harness.given(seq) == [5 * HOUR], "once"


@pytest.mark.critical
@pytest.mark.parametrize("gate", [ALL, TENANT, DESTINATION, HANDLER], ids=lambda gate: gate.kind.label)
@pytest.mark.slow_except("sqlite")
@pytest.mark.full_except("sqlite", "postgres-all")
def test_background_task_finishes_adding_paused_time_to_expiry_deadlines_after_an_interrupted_resume(
    harness: PauseHarness, gate: Gate, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pauses, "CHUNK_SIZE", 3)
    monkeypatch.setattr(pauses, "SCAN_LIMIT", 5)
    seqs = [harness.enqueue(f"k{n}").seq for n in range(4)]
    other_seqs = [harness.enqueue(f"o{n}", tenant="other", destination="elsewhere").seq for n in range(8)]
    ended = [harness.attempt(REFUSED).seq for _ in range(2)]
    seqs = [seq for seq in seqs if seq not in ended] + [harness.enqueue(f"l{n}").seq for n in range(9)]
    harness.pause(gate, stop_age=True)
    harness.pass_time(30 * MINUTE)
    remaining_before = {seq: harness.left(seq) for seq in seqs}

    class Died(Exception):
        pass

    def die(chunks: int) -> None:
        raise Died

    with pytest.raises(Died):
        harness.pausing.resume(gate, reason="done", actor="bob", progress=die)
    extended = [seq for seq in seqs if harness.given(seq)]
    assert len(extended) < len(seqs), "the rest is still to do"
    harness.clean_up()
    assert {seq: harness.left(seq) for seq in seqs} == {
        seq: remaining_us + 30 * MINUTE for seq, remaining_us in remaining_before.items()
    }
    assert all(harness.given(seq) == [30 * MINUTE] for seq in seqs)
    extended_others = [seq for seq in other_seqs if harness.given(seq)]
    assert extended_others == ([seq for seq in other_seqs if seq not in ended] if gate in (ALL, HANDLER) else [])
    assert not any(harness.given(seq) for seq in ended)
    ((swept_at,),) = harness.ask("SELECT swept_at FROM @pause")
    assert swept_at == harness.now
    assert not clean_up(harness.ledger)


@pytest.mark.slow
def test_delivery_claimed_right_after_a_pause_still_gets_its_deadline_extension(harness: PauseHarness) -> None:
    """A claim may come between the end of a pause and the giving back; what comes of it is as if it had not."""
    policy = full_policy(max_attempts=3, max_age=HOUR, base=20 * MINUTE, cap=HOUR, jitter=Jitter.NONE)
    short, long = harness.enqueue("a", policy=policy).seq, harness.enqueue("b", policy=LONG).seq
    harness.pause(TENANT, stop_age=True, for_us=35 * MINUTE)
    harness.pass_time(35 * MINUTE)
    leases = {lease.seq: lease for lease in harness.reserve(5)}
    harness.clean_up()
    assert harness.ask("SELECT swept_at FROM @pause") == [(None,)], "it waits for them"
    harness.end(leases[short], BUSY)
    harness.end(leases[long], BUSY)
    assert harness.state(long)["disposition"] == Disposition.WAITING, "its retry is beyond what was its deadline"
    assert harness.given(long) == [35 * MINUTE]
    harness.clean_up()
    assert harness.ask("SELECT swept_at FROM @pause") == [(harness.now,)]
    assert (harness.left(short), harness.left(long)) == (HOUR, HOUR)


def test_pause_does_not_extend_the_deadline_of_a_running_delivery(harness: PauseHarness) -> None:
    seq = harness.enqueue("a").seq
    (lease,) = harness.reserve(lease_us=50 * MINUTE)
    harness.pause(TENANT, stop_age=True)
    harness.pass_time(30 * MINUTE)
    harness.resume(TENANT)
    assert harness.given(seq) == []
    harness.end(lease, OK)


def test_replayed_delivery_gets_a_fresh_max_age_unaffected_by_earlier_pauses(harness: PauseHarness) -> None:
    seq = harness.enqueue("a").seq
    harness.pause(TENANT, stop_age=True)
    harness.pass_time(10 * MINUTE)
    harness.resume(TENANT)
    harness.attempt(REFUSED)
    harness.pass_time(5 * HOUR)
    harness.pause(TENANT, stop_age=True)
    harness.pass_time(MINUTE)
    harness.redrive(seq)
    harness.pass_time(2 * HOUR)
    harness.reap()
    harness.resume(TENANT)
    assert harness.left(seq) == HOUR
    harness.attempt(OK)


def test_integrity_check_compares_the_deadline_with_recorded_extensions(harness: PauseHarness) -> None:
    seq = harness.enqueue("a").seq
    harness.pause(TENANT, stop_age=True)
    harness.pass_time(10 * MINUTE)
    harness.resume(TENANT)
    extend = "UPDATE @delivery_state SET deadline_at = deadline_at + ? WHERE seq = ?"
    harness.change(extend, 1, seq)
    assert [problem.rule for problem in verify(harness.ledger).problems] == ["grant"]
    harness.change(
        "INSERT INTO @transition (seq, at, kind, generation, fence, amount) VALUES (?, ?, 'age_extended', 0, 0, 1)",
        seq,
        harness.now,
    )


# --- seen --------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.promise("pause-in-force-at-once")
def test_status_lists_pauses_and_the_timeline_shows_matching_ones(harness: PauseHarness) -> None:
    early = harness.enqueue("a").seq
    harness.attempt(OK)
    seq = harness.enqueue("b").seq
    harness.pass_time(MINUTE)
    since = harness.now
    harness.pause(TENANT, for_us=HOUR, stop_age=True)
    harness.pause(OTHER)
    view = harness.ledger.read_sync(lambda tx: status(tx, harness.now))
    first, second = (pause.as_dict() for pause in view.pauses)
    assert (first["kind"], first["name"], first["actor"], first["reason"]) == ("tenant", "acme", "ada", "maintenance")
    assert (first["age"], first["until_at"], second["until_at"]) == ("stop", "2027-01-15T09:01:00.010000Z", None)
    harness.pass_time(MINUTE)
    harness.resume(TENANT)
    harness.resume(OTHER)
    assert harness.ledger.read_sync(lambda tx: status(tx, harness.now)).pauses == ()
    assert [
        timeline_entry.kind for timeline_entry in harness.history(early) if timeline_entry.kind in ("paused", "resumed")
    ] == []
    entries = {entry.kind: entry for entry in harness.history(seq)}
    paused, resumed, extended = entries["paused"], entries["resumed"], entries["age_extended"]
    assert (paused.at, resumed.at, extended.at) == (since, since + MINUTE, since + MINUTE)
    assert "tenant acme paused by ada" in paused.text
    assert "maintenance" in paused.text
    assert "until 2027-01-15T09:01:00.010000Z" in paused.text
    assert (paused.facts["actor"], paused.facts["age"]) == ("ada", "stop")
    assert mentions(resumed.text, "tenant acme", "resumed", "bob", "done")
    assert extended.facts["extended_us"] == MINUTE
    json.dumps([entry.as_dict() for entry in harness.history(seq)])


# --- one delivery ------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.promise("one-delivery-held")
def test_held_delivery_is_skipped_while_others_are_claimed(harness: PauseHarness) -> None:
    suspect, valid = harness.enqueue("a").seq, harness.enqueue("b").seq
    harness.pausing.hold(harness.name(suspect), reason="suspect", actor="ada")
    assert [lease.seq for lease in harness.reserve(5)] == [valid]
    with pytest.raises(Conflict, match="already held"):
        harness.pausing.hold(harness.name(suspect), reason="again", actor="bob")
    assert verify(harness.ledger).ok
    assert harness.ledger.read_sync(lambda tx: status(tx, harness.now)).held.count == 1
    assert harness.pausing.release(harness.name(suspect), reason="fine", actor="bob") is True
    assert [lease.seq for lease in harness.reserve(5)] == [suspect]
    entries = [
        (entry.kind, entry.text, entry.facts.get("hold"))
        for entry in harness.history(suspect)
        if entry.kind in ("held", "released")
    ]
    assert entries == [("held", "held by ada: suspect", "operator"), ("released", "released by bob: fine", None)]


@pytest.mark.promise("paused-time-is-free")
def test_held_time_counts_once_and_not_towards_max_age(harness: PauseHarness) -> None:
    seq = harness.enqueue("a").seq
    deadline = harness.state(seq)["deadline_at"]
    harness.pass_time(10 * MINUTE)
    harness.pausing.hold(harness.name(seq), reason="suspect")
    harness.pause(TENANT, for_us=HOUR)
    harness.pass_time(3 * HOUR)
    harness.reap()
    harness.pass_time(2 * HOUR)
    harness.pausing.release(harness.name(seq), reason="checked")
    assert harness.state(seq)["deadline_at"] == deadline + 5 * HOUR
    harness.pass_time(HOUR)
    harness.reap()
    assert harness.state(seq)["disposition"] == Disposition.DEAD


def test_a_held_delivery_can_be_cancelled(harness: PauseHarness) -> None:
    seq = harness.enqueue("a").seq
    harness.pausing.hold(harness.name(seq), reason="suspect")
    harness.cancel(seq)
    assert (harness.state(seq)["disposition"], harness.state(seq)["hold"]) == (Disposition.CANCELLED, 0)


def test_running_delivery_can_be_held_only_after_its_attempt_ends(harness: PauseHarness) -> None:
    seq = harness.enqueue("a").seq
    (lease,) = harness.reserve()
    with pytest.raises(Conflict, match="being attempted"):
        harness.pausing.hold(harness.name(seq), reason="suspect")
    assert harness.history(seq)[-1].kind == "leased", "nothing was written"
    harness.end(lease, BUSY)
    harness.pausing.hold(harness.name(seq), reason="suspect")
    harness.pass_time(MINUTE)
    assert harness.reserve() == []
    assert verify(harness.ledger).ok
    harness.pausing.release(harness.name(seq), reason="fine")
    assert harness.attempt(OK).attempt == 2


def disable(harness: PauseHarness, destination: str, enabled: bool) -> None:
    def operation(tx: Tx, now: int) -> None:
        destinations.set_enabled(tx, destination, enabled, now, None if enabled else "test")

    harness.ledger.transact_sync(operation)
    harness.hold(destination, not enabled)


@pytest.mark.promise("one-delivery-held")
@pytest.mark.parametrize("order", ["held_then_disabled", "disabled_then_held"])
@pytest.mark.full_except("sqlite")
def test_manually_held_delivery_to_a_disabled_destination_runs_only_once_released_and_reenabled(
    harness: PauseHarness, order: str
) -> None:
    held = harness.webhook("e1", "d1")
    name = harness.name(held)
    other_seq = harness.webhook("e2", "d1")
    if order == "held_then_disabled":
        harness.pausing.hold(name, reason="suspect")
        disable(harness, "d1", False)
    else:
        disable(harness, "d1", False)
        harness.pausing.hold(name, reason="suspect")
    assert (harness.state(held)["hold"], harness.state(other_seq)["hold"]) == (
        HoldReason.OPERATOR,
        HoldReason.DESTINATION_DISABLED,
    )
    assert verify(harness.ledger).ok
    with pytest.raises(Conflict, match="its destination is disabled") as raised:
        harness.pausing.release(harness.name(other_seq), reason="x")
    assert str(raised.value.hint).endswith(": redrive resume --destination d1 --tenant acme --reason fixed")
    disable(harness, "d1", True)
    assert (harness.state(held)["hold"], harness.state(other_seq)["hold"]) == (HoldReason.OPERATOR, HoldReason.NONE)
    disable(harness, "d1", False)
    assert harness.pausing.release(name, reason="fine") is False
    assert harness.state(held)["hold"] == HoldReason.DESTINATION_DISABLED
    assert verify(harness.ledger).ok
    disable(harness, "d1", True)
    assert harness.state(held)["hold"] == HoldReason.NONE
    assert len(harness.reserve(5)) == 2


def test_invalid_hold_and_release_requests_are_rejected(harness: PauseHarness) -> None:
    seq = harness.enqueue("a").seq
    with pytest.raises(Conflict, match="not held"):
        harness.pausing.release(harness.name(seq), reason="x")
    with pytest.raises(NotFound):
        harness.pausing.hold("dlv_" + "0" * 26, reason="x")
    with pytest.raises(InvalidInput):
        harness.pausing.hold(harness.name(seq), reason="")
    assert harness.state(seq)["hold"] == HoldReason.NONE
    assert harness.now >= START
