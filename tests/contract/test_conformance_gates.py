"""What stands between due work and a claim: pauses, blocks, breakers and rates keep back what they are for, hide
nobody, and a claim says when to look again. Also what must be attempted alone, and which policy a lease carries."""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from tests.contract.fair_support import JOB, LASTING, LEASE, Line, destinations, patiently, tenants
from tests.contract.reads_support import LEDGERS, REFUSED, SECOND, SHUTDOWN, START, Desk, opened, place

from redrive.domain import gates, identity
from redrive.domain.delivery import Lease, QueueStage
from redrive.domain.gates import FOREVER, Breaker, GateKind
from redrive.domain.ports import LaneDemand
from redrive.domain.units import HOUR, MINUTE
from redrive.ledger.opening import open_ledger
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

ROUTES = (JOB, ("webhook", 1))
D3 = "webhook acme d3"


@pytest.fixture(params=LEDGERS)
def line(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Line]:
    with opened(place(request, tmp_path)) as desk:
        yield Line(desk)


# --- pauses and blocks


@pytest.mark.promise("permits-before-reservation")
@pytest.mark.parametrize("closing", ["paused_until", "blocked_until", "breaker_until"])
@pytest.mark.parametrize(
    ("kind", "name", "left"),
    [
        (GateKind.ALL, "", []),
        (GateKind.HANDLER, "job", ["webhook acme d2", "webhook acme d3"]),
        (GateKind.DESTINATION, "d1", ["job acme job", "job other job", "webhook acme d2", "webhook acme d3"]),
        (GateKind.TENANT, "acme", ["job other d1", "job other job"]),
        (
            GateKind.CREDENTIAL,
            "shop",
            ["job acme d1", "job acme job", "job other d1", "job other job", "webhook acme d3"],
        ),
    ],
)
def test_a_gate_keeps_back_what_it_is_for_and_nothing_else(
    line: Line, kind: GateKind, name: str, left: list[str], closing: str
) -> None:
    desk = line.desk
    for tenant in ("acme", "other"):
        for destination in ("d1", "job"):
            line.add(2, tenant=tenant, destination=destination)
    for event in ("e1", "e2"):
        desk.publish(event, ["d2", "d3"])
    if desk.dialect == "sqlite":
        desk.change(
            "INSERT INTO @destination (destination_id, tenant, name, url, enabled, settings, created_at, updated_at)"
            " VALUES ('d2', 'acme', 'd2', 'https://example.com/', 1, '{}', 1, 1)"
        )
    desk.change("UPDATE @destination SET credential = 'shop' WHERE destination_id = 'd2'")
    until = START + MINUTE
    line.gate(kind, name, **{closing: until}, **({"breaker": 1} if closing == "breaker_until" else {}))
    claimed = line.claim(100, routes=ROUTES)
    assert sorted({f"{one.handler} {one.tenant} {one.destination}" for one in claimed.leases}) == left
    assert len(claimed.leases) == 2 * len(left), "all of it"
    assert (claimed.closed, claimed.more, claimed.look_at) == (True, False, until)
    if closing != "breaker_until":
        desk.now = until
        assert len(line.claim(100, routes=ROUTES).leases) == 12 - 2 * len(left)


def test_a_pause_without_an_end_is_no_time_to_look_again(line: Line) -> None:
    line.add(3)
    line.pause(GateKind.TENANT, "acme")
    claimed = line.claim()
    assert (claimed.leases, claimed.closed, claimed.look_at, claimed.more) == ([], True, None, False)
    assert line.column("attempt", [1, 2, 3]) == [0, 0, 0], "waiting costs no attempt"


def test_a_claim_looks_again_at_the_earliest_of_what_may_open(line: Line) -> None:
    for number in range(4):
        line.add(2, tenant=f"t{number}")
    line.block(GateKind.TENANT, "t0", START + 50 * SECOND)
    line.gate(GateKind.TENANT, "t1", breaker=int(Breaker.OPEN), breaker_until=START + 40 * SECOND)
    line.pause(GateKind.TENANT, "t2", START + 60 * SECOND)
    # The flow opens with the last of its gates.
    line.block(GateKind.DESTINATION, "t1", START + 45 * SECOND)
    assert tenants(line.claim().leases) == {"t3": 2}
    assert line.claim().look_at == START + 45 * SECOND
    line.add(1, delay_us=30 * SECOND)
    assert line.claim().look_at == START + 30 * SECOND


@pytest.mark.promise("blocked-flows-parked")
def test_closed_flows_never_fill_a_claim(line: Line) -> None:
    """500 paused tenants and a paused destination with a big backlog, and a few others."""
    line.add_each({"tenant": f"p{number}", "destination": "closed"} for number in range(500))
    line.add(300, tenant="whale", destination="closed")
    line.pause(GateKind.DESTINATION, "closed")
    line.add(5, tenant="open", priority=3)
    leases, asked = patiently(line.claim, 8)
    assert tenants(leases) == {"open": 5}
    assert asked <= 4


@pytest.mark.promise("blocked-flows-parked")
@pytest.mark.parametrize("want", [1, 10])
@pytest.mark.full_except("sqlite")
def test_closed_flows_of_a_tenant_hide_none_of_its_others(line: Line, want: int) -> None:
    names = [f"d{number}" for number in range(400)]
    line.add_each({"destination": name} for name in names)
    line.gates(GateKind.DESTINATION, {n: {"paused_until": FOREVER} for n in names if n not in ("d201", "d301")})
    served: list[Lease] = []
    for _ in range(2):
        leases, asked = patiently(lambda: line.claim(want), 8)
        served += leases
        assert asked <= 4
    assert destinations(served) == {"d201": 1, "d301": 1}


@pytest.mark.promise("blocked-flows-parked")
@pytest.mark.full_except("sqlite")
def test_a_whale_does_not_hide_what_is_open_behind_a_tenants_closed_flows(line: Line) -> None:
    names = [f"d{number}" for number in range(200)]
    line.add_each({"tenant": "small", "destination": name} for name in names)
    line.gates(GateKind.DESTINATION, {name: {"paused_until": FOREVER} for name in names if name != "d120"})
    line.add(200, tenant="whale")
    served = [lease for _ in range(15) for lease in line.take(10)]
    assert destinations(served)["d120"] == 1


@pytest.mark.promise("blocked-flows-parked")
@pytest.mark.full_except("sqlite")
def test_when_all_is_closed_a_claim_ends_by_saying_so(line: Line) -> None:
    line.add_each({"tenant": f"t{number % 350}", "destination": f"d{number}"} for number in range(700))
    line.gates(GateKind.DESTINATION, {f"d{n}": {"blocked_until": START + MINUTE + n} for n in range(700)})
    leases, asked = patiently(line.claim, 8)
    assert leases == []
    assert asked > 1, "more than one claim looks at"
    claimed = line.claim(64)
    while claimed.more:
        claimed = line.claim(64)
    assert claimed.look_at == START + MINUTE, "the first of all, whichever claim met it"


def test_with_everything_paused_one_look_is_enough(line: Line) -> None:
    line.add_each({"tenant": f"t{number}"} for number in range(700))
    line.pause(GateKind.ALL)
    claimed = line.claim()
    assert (claimed.leases, claimed.more, claimed.closed) == ([], False, True)


# --- rates


def window(starts: list[int], burst: int, interval_us: float) -> None:
    """Never more than ``burst`` and one for each interval, in any window."""
    starts = sorted(starts)
    for first, begin in enumerate(starts):
        for last in range(first, len(starts)):
            assert last - first + 1 <= burst + (starts[last] - begin) / interval_us


@pytest.mark.promise("rate-within-its-burst")
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.full_except("sqlite-0", "postgres-2")
def test_a_rate_holds_for_any_number_of_workers(line: Line, seed: int) -> None:
    """GCRA: whoever asks, whenever, from whichever process, and whatever became of the attempts."""
    desk, rng = line.desk, random.Random(seed)
    for number in range(4):
        line.add(100, tenant=f"t{number}", destination="d")
    burst = rng.choice((1, 3, 7))
    line.limit(GateKind.DESTINATION, "d", rate="10/s", burst=burst)
    other = open_ledger(desk.url, "test", desk.clock)
    workers = [(desk.worker, desk.ledger), (desk.register("w2"), desk.ledger), (desk.register("w3"), other)]
    starts: list[int] = []
    open_: list[Lease] = []
    for _ in range(80):
        desk.pass_time(rng.choice((0, 0, 1_000, 30_000, 100_000, 450_000)))
        worker, ledger = rng.choice(workers)
        claimed = line.claim(rng.choice((1, 5, 20)), worker=worker, ledger=ledger)
        starts += [lease.started_at for lease in claimed.leases]
        open_ += claimed.leases
        if rng.random() < 0.5 and open_:
            desk.end(open_.pop(), rng.choice((SHUTDOWN, REFUSED)))
    other.close()
    window(starts, burst, 100_000)
    assert len(starts) >= 20


def test_tokens_are_used_as_they_come_and_look_at_says_when(line: Line) -> None:
    desk = line.desk
    line.add(100)
    line.limit(GateKind.HANDLER, "job", rate="100/s", burst=20)
    claimed = line.claim(50)
    assert (len(claimed.leases), claimed.closed, claimed.full) == (20, True, False)
    interval = 10_000_000
    chunk = gates.chunk(interval, 20)
    assert chunk == 5
    assert claimed.look_at == START + 50_000, "five tokens, a twentieth of a second's worth"
    desk.now = claimed.look_at - 10_000
    early = line.claim(50)
    assert len(early.leases) == 4, "whoever asks before gets what is there"
    desk.now = early.look_at or 0
    assert len(line.claim(50).leases) == 5
    assert line.gate_row("tat_ns") == ((START * 1000 + 29 * interval),)


def test_tokens_are_not_given_back(line: Line) -> None:
    line.add(10)
    line.limit(GateKind.ALL, rate="1/min", burst=2)
    for lease in line.claim(10).leases:
        line.desk.end(lease, SHUTDOWN)
    line.desk.pass_time(30 * SECOND)
    assert line.claim(10).leases == []


@pytest.mark.parametrize("want", [5, 50])
@pytest.mark.parametrize("kind", [GateKind.ALL, GateKind.HANDLER, GateKind.DESTINATION])
@pytest.mark.full_except("sqlite-0-5")
def test_tenants_under_one_rate_take_turns_at_its_tokens(line: Line, kind: GateKind, want: int) -> None:
    for number in range(12):
        line.add(10, tenant=f"t{number}", destination="d")
    name = {GateKind.ALL: "", GateKind.HANDLER: "job", GateKind.DESTINATION: "d"}[kind]
    line.limit(kind, name, rate="10/s", burst=2)
    served: list[Lease] = []
    for _ in range(30):
        served += line.take(want)
        line.desk.pass_time(200_000)
    counts = tenants(served)
    assert sorted(counts.values()) == [5] * 12, counts


@pytest.mark.promise("weights-are-served")
@pytest.mark.full_except("sqlite")
def test_weights_hold_under_one_rate(line: Line) -> None:
    for name in "abc":
        line.add(150, tenant=name)
    line.limit(GateKind.TENANT, "a", weight=3)
    line.limit(GateKind.ALL, rate="10/s", burst=4)
    served: list[Lease] = []
    for _ in range(60):
        served += line.take(50)
        line.desk.pass_time(400_000)
    counts = tenants(served)
    assert counts["a"] == pytest.approx(len(served) * 3 / 5, rel=0.05), counts
    assert counts["b"] == pytest.approx(counts["c"], abs=2), counts


def test_a_slow_destination_keeps_nobody_elses_work_back(line: Line) -> None:
    for number in range(20):
        line.add(20, tenant=f"s{number}", destination="slow")
    line.limit(GateKind.DESTINATION, "slow", rate="1/s", burst=1)
    for number in range(3):
        line.add(40, tenant=f"f{number}")
    claimed = line.claim(60)
    counts = destinations(claimed.leases)
    assert counts["slow"] == 1
    assert sum(counts.values()) == 60, "the rest is filled with what may start"


def test_the_tightest_of_several_gates_counts(line: Line) -> None:
    line.add(50, destination="d")
    line.limit(GateKind.ALL, rate="100/s", burst=30)
    line.limit(GateKind.TENANT, "acme", rate="100/s", burst=7)
    line.limit(GateKind.DESTINATION, "d", rate="100/s", burst=12)
    assert len(line.claim(50).leases) == 7
    assert line.desk.ask("SELECT count(*) FROM @gate WHERE tat_ns = ?", START * 1000 + 70_000_000) == [(3,)]


# --- breakers


def broken(line: Line, until: int) -> None:
    line.gate(GateKind.DESTINATION, "d", breaker=int(Breaker.OPEN), breaker_since=START - 1, breaker_until=until)


@pytest.mark.promise("breaker")
def test_a_breaker_lets_exactly_one_delivery_try(line: Line) -> None:
    desk = line.desk
    line.add(10, destination="d")
    line.add(10, destination="d", tenant="other")
    broken(line, START + SECOND)
    assert line.claim().leases == []
    desk.pass_time(SECOND)
    second = desk.register("w2")
    claimed, nothing = line.claim(20), line.claim(20, worker=second)
    (probe,) = claimed.leases
    assert claimed.probes == {probe.seq}
    assert (nothing.leases, nothing.probes, nothing.look_at) == ([], frozenset(), probe.leased_until)
    assert line.gate_row("breaker", "breaker_until", "probe_seq", "probe_fence", "breaker_since") == (
        int(Breaker.HALF_OPEN),
        probe.leased_until,
        probe.seq,
        probe.fence,
        START + SECOND,
    )
    ((kind, name, what, at, until),) = desk.ask("SELECT kind, name, what, at, until_at FROM @gate_event")
    assert (kind, name, what) == (int(GateKind.DESTINATION), "d", "half_open")
    assert (at, until) == (START + SECOND, probe.leased_until)


@pytest.mark.promise("breaker")
def test_a_probe_that_is_lost_is_followed_by_another(line: Line) -> None:
    line.add(5, destination="d")
    broken(line, START)
    (first,) = line.claim().leases
    line.desk.now = first.leased_until
    claimed = line.claim()
    (second,) = claimed.leases
    assert claimed.probes == {second.seq}
    assert second.seq != first.seq


@pytest.mark.promise("breaker")
def test_a_probe_that_takes_long_is_the_only_one_as_long_as_it_is_kept(line: Line) -> None:
    line.add(5, destination="d")
    broken(line, START)
    (probe,) = line.claim().leases
    line.desk.now = probe.leased_until - SECOND
    assert line.extend(probe, lease_us=5 * SECOND) == set()
    line.desk.now = probe.leased_until + SECOND
    claimed = line.claim()
    assert (claimed.leases, claimed.look_at) == ([], probe.leased_until + 4 * SECOND)


# --- what must be attempted alone


def test_what_is_attempted_alone_comes_alone(line: Line) -> None:
    desk = line.desk
    usual = line.add(3)
    alone = []
    for number in range(4):
        desk.pass_time(1)
        alone += line.add(1, tenant=f"t{number}", priority=3 - number)
    later = line.add(1, delay_us=HOUR)
    desk.change("UPDATE @delivery_state SET stage = 2 WHERE seq > ?", usual[-1])
    line.pause(GateKind.TENANT, "t1")
    claimed = line.claim()
    assert ([lease.seq for lease in claimed.leases], claimed.solo) == (usual, True)
    assert [lease.seq for lease in line.claim(LaneDemand(1), solo=True).leases] == [alone[0]], "the oldest"
    claimed = line.claim(LaneDemand(5, 5, 5), solo=True)
    assert {lease.seq for lease in claimed.leases} == {alone[2], alone[3]}
    assert claimed.closed
    assert not line.claim(routes=[("other", 1)]).solo
    assert line.column("stage", later) == [QueueStage.SOLO]


# --- the policy of a later generation


def test_a_lease_carries_its_generations_policy(line: Line) -> None:
    desk = line.desk
    (seq,) = line.add(1)
    desk.end(line.claim().leases[0], REFUSED)
    changed = replace(LASTING, max_attempts=9, base=7 * SECOND)

    def redrive(tx: Tx, now: int) -> None:
        tx.run(sql("policy_insert"), (changed.version, changed.spec()))
        ((raw,),) = tx.rows(desk.text("SELECT delivery_id FROM @delivery WHERE seq = ?"), (seq,))
        row: tuple[Any, ...] = (seq, identity.replay_id(raw, 1), 9, now + HOUR, changed.version, now)
        tx.run(
            desk.text(
                "INSERT INTO @generation (seq, generation, replay_id, parent, max_attempts, deadline_at,"
                " policy_version, opened_at) VALUES (?, 1, ?, 0, ?, ?, ?, ?)"
            ),
            row,
        )
        tx.run(
            desk.text(
                "UPDATE @delivery_state SET disposition = 0, generation = 1, attempt = 0, max_attempts = 9,"
                " deadline_at = ?, available_at = ?, lane = 2 WHERE seq = ?"
            ),
            (now + HOUR, now, seq),
        )

    desk.ledger.transact_sync(redrive)
    (lease,) = line.claim(LaneDemand(0, 0, 1)).leases
    assert (lease.generation, lease.policy_version) == (1, changed.version)


# --- against a plain reading of the rules

TENANTS, PLACES = ("a", "b", "c"), ("x", "y")
GATES = [(GateKind.ALL, ""), *((GateKind.TENANT, t) for t in TENANTS), *((GateKind.DESTINATION, p) for p in PLACES)]
WORK = st.lists(
    st.tuples(
        st.sampled_from(TENANTS), st.sampled_from(PLACES), st.integers(0, 3), st.sampled_from((0, 0, 0, 5, 30)),
        st.sampled_from((0, 0, 1, 2)),
    ),
    max_size=40,
)  # fmt: skip
IN_FORCE = st.dictionaries(
    st.sampled_from(GATES),
    st.sampled_from(("pause", "block", "past", "rate", "places", "weight", "broken", "probe")),
    max_size=4,
)


@settings(max_examples=150, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(work=WORK, force=IN_FORCE, wants=st.lists(st.integers(1, 20), min_size=1, max_size=4), number=st.integers(1, 5))
@pytest.mark.full
def test_a_claim_takes_what_the_rules_allow_and_all_of_it(
    line: Line, work: list[Any], force: dict[Any, str], wants: list[int], number: int
) -> None:
    desk = line.desk
    line.open()
    desk.change("DELETE FROM @permit")
    handler = f"h{desk.ask('SELECT count(*) FROM @delivery')[0][0]}"
    seqs = line.add_each(
        {"handler": handler, "tenant": tenant, "destination": place, "priority": priority, "delay_us": delay * SECOND}
        for tenant, place, priority, delay, _ in work
    )
    rows = {seq: (*one[:3], desk.now + one[3] * SECOND, one[4]) for seq, one in zip(seqs, work, strict=True)}
    for lane in {one[4] for one in work} - {0}:
        line.change_state([seq for seq, row in rows.items() if row[4] == lane], lane=lane)
    desk.pass_time(10 * SECOND)
    room: dict[Any, int] = {}
    for (kind, name), what in force.items():
        if what in ("pause", "block"):
            line.gate(kind, name, **{f"{what}{'ed' if what == 'block' else 'd'}_until": FOREVER})
            room[kind, name] = 0
        elif what == "past":
            line.gate(kind, name, blocked_until=desk.now, paused_until=desk.now - 1)
        elif what == "rate":
            line.limit(kind, name, rate="1/h", burst=number)
            room[kind, name] = number
        elif what == "places":
            line.limit(kind, name, concurrency=number)
            room[kind, name] = number
        elif what == "weight":
            line.limit(kind, name, weight=number)
        else:
            line.gate(kind, name, breaker=1, breaker_until=desk.now + (SECOND if what == "broken" else 0))
            room[kind, name] = 0 if what == "broken" else 1
    waiting = dict(rows)
    for want in wants:
        each = LaneDemand(want - want // 4 - want // 5, want // 4, want // 5)
        claimed = line.claim(each, routes=[(handler, 1)])
        while claimed.more and not claimed.leases:
            claimed = line.claim(each, routes=[(handler, 1)])
        got = [lease.seq for lease in claimed.leases]
        assert len(set(got)) == len(got) <= want
        for seq in got:
            tenant, destination, _, due, _ = waiting.pop(seq)
            assert due <= desk.now
            for gate in ((GateKind.ALL, ""), (GateKind.TENANT, tenant), (GateKind.DESTINATION, destination)):
                if gate in room:
                    room[gate] -= 1
                    assert room[gate] >= 0, f"one too many under {gate}"
        for seq in got:
            tenant, destination, priority, due, lane = rows[seq]
            for other, row in waiting.items():
                if (row[0], row[1], row[4]) == (tenant, destination, lane) and row[3] <= desk.now:
                    assert (priority, due, seq) < (row[2], row[3], other), "not the first of its flow"
        if len(got) < want:
            for tenant, destination, _, due, _ in waiting.values():
                over = ((GateKind.ALL, ""), (GateKind.TENANT, tenant), (GateKind.DESTINATION, destination))
                assert due > desk.now or any(room.get(gate) == 0 for gate in over), "something was left out"


def test_leases_and_their_dwells_are_told(line: Line) -> None:
    line.add(2)
    line.desk.pass_time(7 * SECOND)
    line.add(1, tenant="other")
    claimed = line.claim(10, lease_us=LEASE)
    assert sorted(claimed.dwells) == [0, 7 * SECOND, 7 * SECOND]
    assert [lease.leased_until for lease in claimed.leases] == [START + 7 * SECOND + LEASE] * 3


def opener(desk: Desk) -> Any:
    return open_ledger(desk.url, "test", desk.clock)


@pytest.mark.full_except("sqlite")
def test_another_process_begins_its_turns_anywhere_and_loses_nothing(line: Line) -> None:
    for number in range(30):
        line.add(2, tenant=f"t{number}")
    other = opener(line.desk)
    worker = line.desk.register("w2")
    got = []
    for _ in range(6):
        got += line.claim(5).leases
        got += line.claim(5, worker=worker, ledger=other).leases
    other.close()
    assert len({lease.seq for lease in got}) == 60
