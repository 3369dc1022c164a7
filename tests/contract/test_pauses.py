"""Pauses of a gate, ages that stand still under them, and holds of one delivery, on every ledger."""

from __future__ import annotations

import asyncio
import json
import random
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.contract.reads_support import BUSY, LEDGERS, OK, POLICY, REFUSED, START, Desk, place
from tests.wording import mentions

from redrive.domain.delivery import Disposition, HoldReason
from redrive.domain.gates import Gate, GateKind
from redrive.domain.policy import Jitter, Policy
from redrive.domain.ports import LaneDemand
from redrive.domain.units import HOUR, MINUTE, SECOND
from redrive.errors import Conflict, InvalidInput, NotFound
from redrive.ledger.integrity.verify import verify
from redrive.ledger.limits import pauses
from redrive.ledger.maintenance.gate_cleaner import clean_up
from redrive.ledger.opening import open_ledger
from redrive.ledger.queries import timeline
from redrive.ledger.records import PauseView, TimelineEntry
from redrive.ledger.stats.status import status
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tx import Tx
from redrive.operations.pausing import Pausing

TENANT, OTHER = Gate(GateKind.TENANT, "acme"), Gate(GateKind.TENANT, "other")
DESTINATION, HANDLER = Gate(GateKind.DESTINATION, "job"), Gate(GateKind.HANDLER, "job")
ALL = Gate(GateKind.ALL)
LONG = Policy(max_attempts=3, max_age=HOUR, base=30 * MINUTE, cap=HOUR, jitter=Jitter.NONE)


class Office(Desk):
    """A desk with an operator at it."""

    def __init__(self, where: Path | str) -> None:
        super().__init__(where)
        self.pausing = Pausing(self.ledger)

    def pause(self, gate: Gate, **more: Any) -> PauseView:
        return self.pausing.pause(gate, reason="maintenance", actor="ada", **more)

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
        view = self.ledger.read_sync(lambda tx: timeline.show(tx, seq))
        return str(view.id)

    def webhook(self, key: str, destination: str) -> int:
        seq = self.publish(key, [destination])[0]
        if not self.ask("SELECT 1 FROM @destination WHERE destination_id = ?", destination):
            row = (destination, "acme", destination, None, "https://example.com/", 1, "{}", None, None, START, START)
            self.ledger.transact_sync(lambda tx, now: registry.insert(tx, registry.DestinationRow(*row), ["*"], POLICY))
        return seq


@pytest.fixture(params=LEDGERS)
def desk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Office]:
    office = Office(place(request, tmp_path))
    try:
        yield office
        report = verify(office.ledger)
        assert report.ok, report.problems
    finally:
        office.close()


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
def test_nothing_starts_under_a_pause_and_everything_beside_it_does(
    desk: Office, gate: Gate, starts: list[str]
) -> None:
    kinds = {
        desk.enqueue("a").seq: "plain",
        desk.enqueue("b", destination="elsewhere").seq: "elsewhere",
        desk.enqueue("c", tenant="other", handler="job").seq: "other",
        desk.webhook("e", "d1"): "webhook",
    }
    if gate == HANDLER:
        del kinds[min(kinds)]
    desk.pause(gate)
    started = sorted(kinds[lease.seq] for lease in desk.reserve(10) if lease.seq in kinds)
    expected = {"destination": ["elsewhere", "webhook"], "tenant": ["other"]}.get(gate.kind.label, starts)
    assert started == sorted(expected)
    desk.resume(gate)
    assert len(desk.reserve(10)) == 4 - len(started)


@pytest.mark.promise("pause-in-force-at-once")
def test_a_pause_is_in_force_for_other_connections_at_once_and_charges_nothing(desk: Office) -> None:
    seq = desk.enqueue("a").seq
    other = open_ledger(desk.url, "test", desk.clock)
    try:
        desk.pause(TENANT)
        for _ in range(3):
            assert asyncio.run(other.claim(desk.worker, [("job", 1)], LaneDemand(10), 30 * SECOND)).leases == []
        state = desk.state(seq)
        assert (state["attempt"], state["fence"], state["deferrals"]) == (0, 0, 0)
        desk.resume(TENANT)
        (lease,) = asyncio.run(other.claim(desk.worker, [("job", 1)], LaneDemand(10), 30 * SECOND)).leases
        assert lease.seq == seq
    finally:
        other.close()


@pytest.mark.promise("pause-in-force-at-once")
@pytest.mark.full_except("sqlite")
def test_nothing_starts_after_a_pause_has_returned_however_many_claim(desk: Office) -> None:
    for n in range(300):
        desk.enqueue(f"k{n}")
    others = [open_ledger(desk.url, "test", desk.clock) for _ in range(3)]
    stop, started, claims = threading.Event(), threading.Event(), [0, 0, 0]

    def claim(number: int) -> None:
        while not stop.is_set():
            if asyncio.run(others[number].claim(desk.worker, [("job", 1)], LaneDemand(1), 30 * SECOND)).leases:
                started.set()
            claims[number] += 1

    threads = [threading.Thread(target=claim, args=(number,)) for number in range(3)]
    fences = "SELECT sum(fence) FROM @delivery_state"
    try:
        for thread in threads:
            thread.start()
        assert started.wait(20)
        desk.pause(TENANT)
        desk.enqueue("late")  # whatever is left of the others, there is something to start
        ((after,),) = desk.ask(fences)
        before, end = list(claims), time.monotonic() + 20
        while any(now < was + 3 for now, was in zip(claims, before, strict=True)):
            assert time.monotonic() < end
            time.sleep(0.005)
        assert desk.ask(fences) == [(after,)]
        assert 0 < after <= 300
        desk.pass_time(SECOND)
    finally:
        stop.set()
        for thread in threads:
            thread.join()
        for other in others:
            other.close()


def test_what_runs_when_a_pause_is_placed_runs_to_its_end(desk: Office) -> None:
    desk.enqueue("a")
    (lease,) = desk.reserve()
    desk.pause(ALL)
    desk.pass_time(SECOND)
    desk.end(lease, BUSY)
    desk.pass_time(HOUR // 2)
    assert desk.reserve() == [], "its retry waits"
    desk.resume(ALL)
    (again,) = desk.reserve()
    assert again.attempt == 2


@pytest.mark.promise("pause-in-force-at-once")
def test_a_pause_ends_by_itself(desk: Office) -> None:
    desk.enqueue("a")
    placed = desk.pause(TENANT, for_us=10 * MINUTE)
    desk.pass_time(10 * MINUTE - 1)
    desk.clean_up()
    assert desk.reserve() == []
    desk.pass_time(1)
    assert len(desk.reserve()) == 1, "its time is over, whether or not anybody has written that down"
    assert desk.pausing.active_pauses().pauses == ()
    desk.pass_time(MINUTE)
    desk.clean_up()
    ((ended_at, why, by),) = desk.ask("SELECT ended_at, ended_why, ended_by FROM @pause")
    assert (ended_at, why, by) == (placed.until_at, "the pause expired", "redrive")
    assert desk.ask("SELECT count(*) FROM @gate") == [(0,)]
    with pytest.raises(NotFound, match="not paused"):
        desk.resume(TENANT)


def test_what_is_paused_is_not_paused_again_by_mistake(desk: Office) -> None:
    desk.enqueue("a")
    first = desk.pause(TENANT, for_us=HOUR)
    with pytest.raises(Conflict, match=r"ada since 2027-.*until 2027-.*: maintenance"):
        desk.pause(TENANT, for_us=2 * HOUR)
    desk.pause(OTHER)
    desk.pass_time(MINUTE)
    second = desk.pausing.pause(TENANT, reason="longer", actor="eve", for_us=3 * HOUR, replace=True)
    assert desk.reserve() == []
    rows = desk.ask("SELECT pause, actor, reason, ended_at, ended_by, ended_why FROM @pause ORDER BY pause")
    assert rows[0] == (first.number, "ada", "maintenance", desk.now, "eve", "replaced: longer")
    assert rows[2] == (second.number, "eve", "longer", None, None, None)
    desk.pass_time(2 * HOUR)
    assert desk.reserve() == []
    desk.resume(OTHER)


def test_a_new_pause_takes_the_place_of_one_whose_time_is_over(desk: Office) -> None:
    desk.pause(TENANT, for_us=MINUTE)
    desk.pass_time(2 * MINUTE)
    desk.pause(TENANT)
    assert desk.ask("SELECT ended_at - paused_at, ended_why FROM @pause ORDER BY pause") == [
        (MINUTE, "the pause expired"),
        (None, None),
    ]
    desk.clean_up()
    assert len(desk.pausing.active_pauses().pauses) == 1, "the end of the first is not the end of the second"


@pytest.mark.parametrize("more", [{"for_us": 0}, {"reason": " "}, {"actor": "a\nb"}], ids=str)
def test_a_bad_pause_changes_nothing(desk: Office, more: dict[str, Any]) -> None:
    with pytest.raises(InvalidInput):
        desk.pausing.pause(ALL, **{"reason": "x", "actor": "ada", **more})
    with pytest.raises(InvalidInput):
        desk.pausing.pause(Gate(GateKind.TENANT), reason="x")
    assert desk.ask("SELECT count(*) FROM @pause") == [(0,)]
    assert desk.ask("SELECT count(*) FROM @gate") == [(0,)]


def test_who_paused_and_resumed_is_in_the_audit(desk: Office) -> None:
    placed = desk.pause(TENANT, stop_age=True, for_us=HOUR)
    desk.resume(TENANT)
    rows = desk.ask("SELECT actor, action, target, reason, before, after FROM @audit ORDER BY audit")
    (ada, bob) = rows[-2:]
    assert ada[:4] == ("ada", "gate.paused", "tenant acme", "maintenance")
    assert json.loads(ada[5]) == {"age": "stop", "pause": placed.number, "until": "2027-01-15T09:00:00.000000Z"}
    assert bob[:4] == ("bob", "gate.resumed", "tenant acme", "done")


def test_a_credential_scope_is_paused_for_all_its_destinations(desk: Office) -> None:
    desk.webhook("e1", "d1")
    desk.change("UPDATE @destination SET credential = 'keys'")
    gate = Gate(GateKind.CREDENTIAL, "keys")
    desk.pause(gate, stop_age=True)
    assert desk.reserve() == []
    assert desk.pausing.active_pauses().over("webhook", "d1", "acme") == list(desk.pausing.active_pauses().pauses)
    assert desk.pausing.active_pauses().over("job", "d1", "acme") == []
    desk.pass_time(2 * HOUR)
    desk.reap()
    desk.resume(gate)
    assert len(desk.reserve()) == 1


# --- ages --------------------------------------------------------------------------------------------


@pytest.mark.promise("pause-age-fixed")
@pytest.mark.full_except("sqlite")
def test_ages_run_on_unless_the_pause_says_otherwise(desk: Office) -> None:
    seq = desk.enqueue("a").seq
    desk.pause(TENANT)
    desk.pass_time(HOUR)
    desk.reap()
    assert desk.state(seq)["disposition"] == Disposition.DEAD
    assert desk.given(seq) == []


@pytest.mark.promise("pause-age-fixed")
@pytest.mark.parametrize("reaping", [0, 1, 7])
@pytest.mark.full_except("sqlite")
def test_what_waits_under_a_stopped_age_has_as_much_left_as_it_had(desk: Office, reaping: int) -> None:
    before = desk.enqueue("a").seq
    desk.pass_time(20 * MINUTE)
    desk.pause(TENANT, stop_age=True)
    desk.pass_time(MINUTE)
    under = desk.enqueue("b").seq
    later = desk.enqueue("c", delay_us=10 * HOUR).seq
    untouched = desk.state(later)
    beside = desk.enqueue("d", tenant="other").seq
    for _ in range(reaping):
        desk.pass_time(5 * HOUR // reaping)
        desk.reap()
    desk.pass_time(0 if reaping else 5 * HOUR)
    assert desk.state(before)["disposition"] == Disposition.WAITING
    assert desk.state(beside)["disposition"] == (Disposition.DEAD if reaping else Disposition.WAITING)
    desk.resume(TENANT)
    assert (desk.left(before), desk.left(under)) == (40 * MINUTE, HOUR)
    assert desk.state(later) == untouched, "its age had not begun"
    desk.pass_time(40 * MINUTE)
    desk.reap()
    assert desk.state(before)["disposition"] == Disposition.DEAD
    assert desk.state(under)["disposition"] == Disposition.WAITING


def test_an_age_that_had_run_out_before_the_pause_is_not_given_back(desk: Office) -> None:
    seq = desk.enqueue("a").seq
    desk.pass_time(HOUR)
    desk.pause(TENANT, stop_age=True)
    desk.pass_time(MINUTE)
    desk.reap()
    assert desk.state(seq)["disposition"] == Disposition.DEAD
    assert desk.given(seq) == []


@pytest.mark.promise("pause-age-fixed")
def test_two_pauses_at_once_count_once(desk: Office) -> None:
    seq = desk.enqueue("a").seq
    desk.pause(TENANT, stop_age=True)
    desk.pass_time(30 * MINUTE)
    desk.pause(DESTINATION, stop_age=True)
    desk.pass_time(30 * MINUTE)
    desk.reap()
    desk.pass_time(30 * MINUTE)
    desk.resume(TENANT)
    desk.pass_time(30 * MINUTE)
    desk.resume(DESTINATION)
    assert sum(desk.given(seq)) == 2 * HOUR
    assert desk.left(seq) == HOUR


@pytest.mark.promise("pause-age-fixed")
@pytest.mark.parametrize("gap", [0, 10 * MINUTE])
def test_a_pause_whose_ages_come_late_counts_to_its_end_and_no_further(desk: Office, gap: int) -> None:
    """The first ends by the clock and is given back later, when another has begun."""
    seq = desk.enqueue("a").seq
    desk.pause(TENANT, stop_age=True, for_us=30 * MINUTE)
    desk.pass_time(30 * MINUTE + gap)
    desk.pause(HANDLER, stop_age=True)
    desk.pass_time(20 * MINUTE)
    desk.clean_up()
    desk.pass_time(30 * MINUTE)
    desk.resume(HANDLER)
    assert sum(desk.given(seq)) == 80 * MINUTE
    assert desk.left(seq) == HOUR - gap


@pytest.mark.promise("pause-age-fixed")
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.full_except("sqlite-1")
def test_an_age_is_the_time_that_no_stopping_pause_stood_over(desk: Office, seed: int) -> None:
    """At random, against a count of minutes: what dies, when, and what is left of the rest."""
    rng = random.Random(seed)
    gates = [ALL, HANDLER, DESTINATION, TENANT, OTHER]
    ages = {
        desk.enqueue(f"k{n}", policy=Policy(max_age=age * MINUTE)).seq: age for n, age in enumerate((5, 20, 60, 999))
    }
    stops: dict[Gate, tuple[bool, int | None]] = {}
    minute = aged = 0
    for _ in range(60):
        gate = rng.choice(gates)
        if gate in stops and rng.random() < 0.6:
            desk.resume(gate)
            del stops[gate]
        else:
            stop, lasts = rng.random() < 0.7, rng.choice((None, 1, 3, 8))
            for_us = None if lasts is None else lasts * MINUTE
            desk.pause(gate, stop_age=stop, for_us=for_us, replace=gate in stops)
            stops[gate] = stop, None if lasts is None else minute + lasts
        for _ in range(rng.randrange(4)):
            aged += not any(stop for gate, (stop, _) in stops.items() if gate != OTHER)
            desk.pass_time(MINUTE)
            minute += 1
            stops = {gate: (stop, end) for gate, (stop, end) in stops.items() if end is None or end > minute}
            if rng.random() < 0.5:
                desk.clean_up()
            desk.reap()
            dead = {seq for (seq,) in desk.ask("SELECT seq FROM @delivery_state WHERE disposition = 4")}
            assert dead == {seq for seq, age in ages.items() if aged >= age}
    for gate in list(stops):
        desk.resume(gate)
    desk.clean_up()
    assert {seq: desk.left(seq) for seq in ages if seq not in dead} == {
        seq: (age - aged) * MINUTE for seq, age in ages.items() if seq not in dead
    }


def test_a_replaced_pause_counts_once(desk: Office) -> None:
    seq = desk.enqueue("a").seq
    desk.pause(TENANT, stop_age=True)
    desk.pass_time(3 * HOUR)
    desk.pause(TENANT, stop_age=True, replace=True)
    desk.pass_time(3 * HOUR)
    desk.reap()
    desk.clean_up()
    desk.pass_time(3 * HOUR)
    desk.resume(TENANT)
    assert desk.left(seq) == HOUR


def test_until_an_ended_pause_is_given_back_nothing_of_it_expires(desk: Office) -> None:
    seq = desk.enqueue("a").seq
    desk.pause(TENANT, stop_age=True, for_us=5 * HOUR)
    desk.pass_time(5 * HOUR + MINUTE)
    desk.reap()
    assert desk.state(seq)["disposition"] == Disposition.WAITING
    assert desk.left(seq) == HOUR - MINUTE
    desk.clean_up()
    assert desk.given(seq) == [5 * HOUR], "once"


@pytest.mark.parametrize("gate", [ALL, TENANT, DESTINATION, HANDLER], ids=lambda gate: gate.kind.label)
@pytest.mark.full_except("sqlite")
def test_what_a_dead_resumer_left_is_finished_by_any_worker(
    desk: Office, gate: Gate, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pauses, "CHUNK", 3)
    monkeypatch.setattr(pauses, "WINDOW", 5)
    seqs = [desk.enqueue(f"k{n}").seq for n in range(4)]
    beside = [desk.enqueue(f"o{n}", tenant="other", destination="elsewhere").seq for n in range(8)]
    ended = [desk.attempt(REFUSED).seq for _ in range(2)]
    seqs = [seq for seq in seqs if seq not in ended] + [desk.enqueue(f"l{n}").seq for n in range(9)]
    desk.pause(gate, stop_age=True)
    desk.pass_time(30 * MINUTE)
    lefts = {seq: desk.left(seq) for seq in seqs}

    class Died(Exception):
        pass

    def die(chunks: int) -> None:
        raise Died

    with pytest.raises(Died):
        desk.pausing.resume(gate, reason="done", actor="bob", progress=die)
    given = [seq for seq in seqs if desk.given(seq)]
    assert len(given) < len(seqs), "the rest is still to do"
    desk.clean_up()
    assert {seq: desk.left(seq) for seq in seqs} == {seq: left + 30 * MINUTE for seq, left in lefts.items()}
    assert all(desk.given(seq) == [30 * MINUTE] for seq in seqs)
    others = [seq for seq in beside if desk.given(seq)]
    assert others == ([seq for seq in beside if seq not in ended] if gate in (ALL, HANDLER) else [])
    assert not any(desk.given(seq) for seq in ended)
    ((swept,),) = desk.ask("SELECT swept_at FROM @pause")
    assert swept == desk.now
    assert not clean_up(desk.ledger)


def test_what_starts_before_its_age_is_given_back_does_not_lose_it(desk: Office) -> None:
    """A claim may come between the end of a pause and the giving back; what comes of it is as if it had not."""
    policy = Policy(max_attempts=3, max_age=HOUR, base=20 * MINUTE, cap=HOUR, jitter=Jitter.NONE)
    short, long = desk.enqueue("a", policy=policy).seq, desk.enqueue("b", policy=LONG).seq
    desk.pause(TENANT, stop_age=True, for_us=35 * MINUTE)
    desk.pass_time(35 * MINUTE)
    leases = {lease.seq: lease for lease in desk.reserve(5)}
    desk.clean_up()
    assert desk.ask("SELECT swept_at FROM @pause") == [(None,)], "it waits for them"
    desk.end(leases[short], BUSY)
    desk.end(leases[long], BUSY)
    assert desk.state(long)["disposition"] == Disposition.WAITING, "its retry is beyond what was its deadline"
    assert desk.given(long) == [35 * MINUTE]
    desk.clean_up()
    assert desk.ask("SELECT swept_at FROM @pause") == [(desk.now,)]
    assert (desk.left(short), desk.left(long)) == (HOUR, HOUR)


def test_what_is_being_attempted_is_not_extended(desk: Office) -> None:
    seq = desk.enqueue("a").seq
    (lease,) = desk.reserve(lease_us=50 * MINUTE)
    desk.pause(TENANT, stop_age=True)
    desk.pass_time(30 * MINUTE)
    desk.resume(TENANT)
    assert desk.given(seq) == []
    desk.end(lease, OK)


def test_a_later_generation_has_an_age_of_its_own(desk: Office) -> None:
    seq = desk.enqueue("a").seq
    desk.pause(TENANT, stop_age=True)
    desk.pass_time(10 * MINUTE)
    desk.resume(TENANT)
    desk.attempt(REFUSED)
    desk.pass_time(5 * HOUR)
    desk.pause(TENANT, stop_age=True)
    desk.pass_time(MINUTE)
    desk.redrive(seq)
    desk.pass_time(2 * HOUR)
    desk.reap()
    desk.resume(TENANT)
    assert desk.left(seq) == HOUR
    desk.attempt(OK)


def test_verify_derives_the_deadline_from_what_was_given(desk: Office) -> None:
    seq = desk.enqueue("a").seq
    desk.pause(TENANT, stop_age=True)
    desk.pass_time(10 * MINUTE)
    desk.resume(TENANT)
    extend = "UPDATE @delivery_state SET deadline_at = deadline_at + ? WHERE seq = ?"
    desk.change(extend, 1, seq)
    assert [problem.rule for problem in verify(desk.ledger).problems] == ["grant"]
    desk.change(
        "INSERT INTO @transition (seq, at, kind, generation, fence, amount) VALUES (?, ?, 'age_extended', 0, 0, 1)",
        seq,
        desk.now,
    )


# --- seen --------------------------------------------------------------------------------------------


@pytest.mark.promise("pause-in-force-at-once")
def test_status_lists_pauses_and_a_history_shows_those_that_stood_over_it(desk: Office) -> None:
    early = desk.enqueue("a").seq
    desk.attempt(OK)
    seq = desk.enqueue("b").seq
    desk.pass_time(MINUTE)
    since = desk.now
    desk.pause(TENANT, for_us=HOUR, stop_age=True)
    desk.pause(OTHER)
    view = desk.ledger.read_sync(lambda tx: status(tx, desk.now))
    first, second = (pause.as_dict() for pause in view.pauses)
    assert (first["kind"], first["name"], first["actor"], first["reason"]) == ("tenant", "acme", "ada", "maintenance")
    assert (first["age"], first["until_at"], second["until_at"]) == ("stop", "2027-01-15T09:01:00.010000Z", None)
    desk.pass_time(MINUTE)
    desk.resume(TENANT)
    desk.resume(OTHER)
    assert desk.ledger.read_sync(lambda tx: status(tx, desk.now)).pauses == ()
    assert [e.kind for e in desk.history(early) if e.kind in ("paused", "resumed")] == []
    entries = {entry.kind: entry for entry in desk.history(seq)}
    paused, resumed, given = entries["paused"], entries["resumed"], entries["age_extended"]
    assert (paused.at, resumed.at, given.at) == (since, since + MINUTE, since + MINUTE)
    assert "tenant acme paused by ada" in paused.text
    assert "maintenance" in paused.text
    assert "until 2027-01-15T09:01:00.010000Z" in paused.text
    assert (paused.facts["actor"], paused.facts["age"]) == ("ada", "stop")
    assert mentions(resumed.text, "tenant acme", "resumed", "bob", "done")
    assert given.facts["extended_us"] == MINUTE
    json.dumps([entry.as_dict() for entry in desk.history(seq)])


# --- one delivery ------------------------------------------------------------------------------------


@pytest.mark.promise("one-delivery-held")
def test_a_held_delivery_is_not_started_and_what_is_beside_it_is(desk: Office) -> None:
    suspect, valid = desk.enqueue("a").seq, desk.enqueue("b").seq
    desk.pausing.hold(desk.name(suspect), reason="suspect", actor="ada")
    assert [lease.seq for lease in desk.reserve(5)] == [valid]
    with pytest.raises(Conflict, match=r"held, by ada since .*: suspect"):
        desk.pausing.hold(desk.name(suspect), reason="again", actor="bob")
    assert verify(desk.ledger).ok
    assert desk.ledger.read_sync(lambda tx: status(tx, desk.now)).held.count == 1
    assert desk.pausing.release(desk.name(suspect), reason="fine", actor="bob") is True
    assert [lease.seq for lease in desk.reserve(5)] == [suspect]
    entries = [(e.kind, e.text, e.facts.get("hold")) for e in desk.history(suspect) if e.kind in ("held", "released")]
    assert entries == [("held", "held by ada: suspect", "operator"), ("released", "released by bob: fine", None)]


def test_a_held_delivery_ages_and_dies_as_any_other(desk: Office) -> None:
    seq = desk.enqueue("a").seq
    desk.pausing.hold(desk.name(seq), reason="suspect")
    desk.pass_time(HOUR)
    desk.reap()
    state = desk.state(seq)
    assert (state["disposition"], state["hold"], state["last_category"]) == (Disposition.DEAD, 0, "age")
    with pytest.raises(Conflict, match="already ended as dead"):
        desk.pausing.release(desk.name(seq), reason="x")


def test_a_held_delivery_can_be_cancelled(desk: Office) -> None:
    seq = desk.enqueue("a").seq
    desk.pausing.hold(desk.name(seq), reason="suspect")
    desk.cancel(seq)
    assert (desk.state(seq)["disposition"], desk.state(seq)["hold"]) == (Disposition.CANCELLED, 0)


def test_what_is_being_attempted_is_held_once_that_has_ended(desk: Office) -> None:
    seq = desk.enqueue("a").seq
    (lease,) = desk.reserve()
    with pytest.raises(Conflict, match="being attempted"):
        desk.pausing.hold(desk.name(seq), reason="suspect")
    assert desk.history(seq)[-1].kind == "leased", "nothing was written"
    desk.end(lease, BUSY)
    desk.pausing.hold(desk.name(seq), reason="suspect")
    desk.pass_time(MINUTE)
    assert desk.reserve() == []
    assert verify(desk.ledger).ok
    desk.pausing.release(desk.name(seq), reason="fine")
    assert desk.attempt(OK).attempt == 2


def disable(desk: Office, destination: str, enabled: bool) -> None:
    def operation(tx: Tx, now: int) -> None:
        registry.set_enabled(tx, destination, enabled, now, None if enabled else "test")

    desk.ledger.transact_sync(operation)
    desk.hold(destination, not enabled)


@pytest.mark.promise("one-delivery-held")
@pytest.mark.parametrize("order", ["held_then_disabled", "disabled_then_held"])
@pytest.mark.full_except("sqlite")
def test_a_destinations_hold_and_an_operators_do_not_undo_each_other(desk: Office, order: str) -> None:
    held = desk.webhook("e1", "d1")
    name = desk.name(held)
    other = desk.webhook("e2", "d1")
    if order == "held_then_disabled":
        desk.pausing.hold(name, reason="suspect")
        disable(desk, "d1", False)
    else:
        disable(desk, "d1", False)
        desk.pausing.hold(name, reason="suspect")
    assert (desk.state(held)["hold"], desk.state(other)["hold"]) == (
        HoldReason.OPERATOR,
        HoldReason.DESTINATION_DISABLED,
    )
    assert verify(desk.ledger).ok
    with pytest.raises(Conflict, match="its destination is disabled") as refused:
        desk.pausing.release(desk.name(other), reason="x")
    assert str(refused.value.hint).endswith(": redrive destination enable d1 --tenant acme")
    disable(desk, "d1", True)
    assert (desk.state(held)["hold"], desk.state(other)["hold"]) == (HoldReason.OPERATOR, HoldReason.NONE)
    disable(desk, "d1", False)
    assert desk.pausing.release(name, reason="fine") is False
    assert desk.state(held)["hold"] == HoldReason.DESTINATION_DISABLED
    assert verify(desk.ledger).ok
    disable(desk, "d1", True)
    assert desk.state(held)["hold"] == HoldReason.NONE
    assert len(desk.reserve(5)) == 2


def test_what_nobody_holds_is_not_released(desk: Office) -> None:
    seq = desk.enqueue("a").seq
    with pytest.raises(Conflict, match="not held"):
        desk.pausing.release(desk.name(seq), reason="x")
    with pytest.raises(NotFound):
        desk.pausing.hold("dlv_" + "0" * 26, reason="x")
    with pytest.raises(InvalidInput):
        desk.pausing.hold(desk.name(seq), reason="")
    assert desk.state(seq)["hold"] == HoldReason.NONE
    assert desk.now >= START
