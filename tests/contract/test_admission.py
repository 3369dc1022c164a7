"""Ceilings on what may wait: what counts, what is refused or flagged, and that a refusal leaves nothing behind."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from tests.contract.reads_support import BUSY, LEDGERS, OK, POLICY, Desk, opened, place
from tests.wording import mentions

from redrive.domain import identity
from redrive.domain.delivery import AcceptResult, EnqueueResult, NewDelivery
from redrive.domain.gates import Gate, GateKind, Limit, WhenFull
from redrive.domain.policy import Policy
from redrive.domain.units import HOUR, SECOND
from redrive.errors import LedgerError
from redrive.ledger.base import EnqueueRequest
from redrive.ledger.integrity.verify import verify
from redrive.ledger.limits import gates
from redrive.ledger.limits.admission import DEFAULT_ROOM_US, MOST_ROOM_US, room_us, too_much
from redrive.ledger.maintenance.gate_cleaner import clean_up
from redrive.ledger.queries import timeline
from redrive.ledger.records import iso
from redrive.operations.pausing import Pausing

ACME = Gate(GateKind.TENANT, "acme")
TABLES = ("identity", "delivery", "delivery_state", "event", "policy", "transition", "repeat")
MINUTE = 60 * SECOND


@pytest.fixture(params=LEDGERS)
def desk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Desk]:
    with opened(place(request, tmp_path)) as made:
        yield made


only_postgres = pytest.mark.parametrize("desk", ["postgres"], indirect=True)


def allow(desk: Desk, gate: Gate, most: int, when_full: WhenFull = WhenFull.REFUSE) -> None:
    limit = Limit(max_waiting=most, when_full=when_full)
    desk.ledger.transact_sync(lambda tx, now: gates.set_limit(tx, now, gate, limit, actor="ada"))


def take(desk: Desk, *items: NewDelivery) -> list[EnqueueResult]:
    made: list[EnqueueResult] = desk.ledger.take(EnqueueRequest("library", "tests", list(items)), {})
    return made


def rows(desk: Desk) -> dict[str, int]:
    return {table: desk.ask(f"SELECT count(*) FROM @{table}")[0][0] for table in TABLES}


def counts(desk: Desk) -> dict[str, int]:
    return dict(
        desk.ask("SELECT code, CAST(sum(count) AS INTEGER) FROM @rejection WHERE code NOT LIKE 'repeat%' GROUP BY code")
    )


# --- what counts ----------------------------------------------------------------------------------------


@pytest.mark.promise("admission-ceilings")
def test_a_tenant_s_due_asleep_held_and_retried_work_counts_and_nothing_else(desk: Desk) -> None:
    allow(desk, ACME, 5)
    desk.enqueue("due")
    desk.enqueue("asleep", delay_us=HOUR)
    desk.enqueue("elsewhere", destination="d2", handler="job2")
    desk.attempt(BUSY, desk.enqueue("retried", handler="job3").seq)
    (held,) = desk.publish("held", ["d1"])
    assert desk.hold("d1", True) == 1
    desk.enqueue("another tenant's", tenant="other", handler="job2")
    refused = desk.enqueue("one too many")
    assert refused.decided is AcceptResult.REFUSED
    assert refused.refusal is not None
    assert refused.refusal[:4] == (ACME, 5, 5, 1)
    (lease,) = desk.reserve(routes=[("job", 1)])
    assert desk.enqueue("room again").decided is AcceptResult.CREATED, "what is being attempted does not wait"
    assert desk.enqueue("full again").decided is AcceptResult.REFUSED
    desk.end(lease, OK)
    assert desk.state(held)["hold"] == 1


def test_a_destination_s_ceiling_counts_one_flow_and_a_handler_s_all_of_its_own(desk: Desk) -> None:
    allow(desk, Gate(GateKind.DESTINATION, "bank"), 1)
    allow(desk, Gate(GateKind.HANDLER, "job2"), 2)
    assert desk.enqueue("a", destination="bank").decided is AcceptResult.CREATED
    assert desk.enqueue("b", destination="bank").decided is AcceptResult.REFUSED
    assert desk.enqueue("c", destination="bank", tenant="other").decided is AcceptResult.CREATED
    assert desk.enqueue("d", destination="bank", handler="job2").decided is AcceptResult.CREATED
    assert desk.enqueue("e", destination="shop", handler="job2", delay_us=HOUR).decided is AcceptResult.CREATED
    refused = desk.enqueue("f", handler="job2", tenant="third")
    assert refused.refusal is not None
    assert refused.refusal[:4] == (Gate(GateKind.HANDLER, "job2"), 2, 2, 1)
    assert desk.enqueue("g", destination="bank").refusal[:2] == (Gate(GateKind.DESTINATION, "bank"), 1)  # type: ignore[index]


def test_envelope_versions_of_one_handler_count_together(desk: Desk) -> None:
    allow(desk, Gate(GateKind.HANDLER, "job"), 1)
    allow(desk, Gate(GateKind.DESTINATION, "bank"), 1)
    assert desk.enqueue("old", handler="job2", destination="bank").decided is AcceptResult.CREATED
    assert desk.enqueue("new", handler="job2", destination="bank", envelope_version=2).decided is AcceptResult.REFUSED
    assert desk.enqueue("old", envelope_version=1).decided is AcceptResult.CREATED
    assert desk.enqueue("new", envelope_version=3).decided is AcceptResult.REFUSED


def test_what_an_older_release_accepted_counts_for_its_destination(desk: Desk) -> None:
    allow(desk, Gate(GateKind.DESTINATION, "bank"), 1)
    allow(desk, Gate(GateKind.HANDLER, "job2"), 1)
    columns = "seq, available_at, route, flow, lane, priority, disposition, hold, generation, attempt, max_attempts"
    for seq, (handler, destination) in enumerate((("job", "bank"), ("job2", "d")), 1001):
        route, flow = identity.route_of(handler, 1), identity.flow_of(handler, 1, destination, "acme")
        desk.change(
            f"INSERT INTO @delivery_state ({columns}, deadline_at, fence)"
            " VALUES (?, ?, ?, ?, 0, 2, 0, 0, 0, 0, 3, ?, 0)",
            *(seq, desk.now, route, flow, desk.now + HOUR),
        )
    assert desk.enqueue("a", destination="bank").decided is AcceptResult.REFUSED
    assert desk.enqueue("b", handler="job2").decided is AcceptResult.REFUSED


# --- refused --------------------------------------------------------------------------------------------


@pytest.mark.promise("admission-ceilings")
def test_a_refused_call_leaves_nothing_but_a_count(desk: Desk) -> None:
    allow(desk, ACME, 2)
    desk.enqueue("a")
    before = rows(desk)
    other = Policy(max_attempts=9, max_age=HOUR)
    results = take(desk, desk.item("a"), desk.item("b", policy=other), desk.item("c", policy=other))
    assert [result.decided for result in results] == [AcceptResult.REFUSED] * 3
    assert results[0].refusal is not None
    assert results[0].refusal[:4] == (ACME, 2, 1, 2), "the one that is there already needs no room"
    assert rows(desk) == before
    assert counts(desk) == {"too_much_waiting": 1}
    taken = take(desk, desk.item("a"), desk.item("b", policy=other))
    assert [result.decided for result in taken] == [AcceptResult.DUPLICATE, AcceptResult.CREATED]
    assert desk.ask("SELECT count(*) FROM @policy")[0][0] == 2, "a policy that a refused call did not leave is stored"


@pytest.mark.promise("admission-ceilings")
def test_what_is_there_already_is_a_duplicate_however_much_waits(desk: Desk) -> None:
    made = desk.enqueue("a")
    desk.publish("e", ["d1", "d2"])
    allow(desk, ACME, 1)
    assert desk.enqueue("a") == EnqueueResult(made.seq, made.delivery_id, AcceptResult.DUPLICATE)
    assert desk.enqueue("a", b"[]").decided is AcceptResult.CONFLICT
    assert len(desk.publish("e", ["d1", "d2"])) == 2
    assert desk.enqueue("b").refusal[2] == 2, "counted up to one more than the ceiling"  # type: ignore[index]
    assert counts(desk) == {"too_much_waiting": 1}


@pytest.mark.parametrize(
    ("gate", "most"),
    [(ACME, 2), (Gate(GateKind.DESTINATION, "d1"), 1), (Gate(GateKind.HANDLER, "webhook"), 2)],
    ids=["tenant", "destination", "handler"],
)
def test_one_target_without_room_refuses_the_whole_publish(desk: Desk, gate: Gate, most: int) -> None:
    desk.publish("e1", ["d1", "d2"])
    allow(desk, gate, most)
    before = rows(desk)
    assert desk.publish("e2", ["d1", "d3"]) == []
    assert rows(desk) == before
    assert counts(desk) == {"too_much_waiting": 1}
    assert len(desk.publish("e1", ["d1", "d2"])) == 2
    if gate.kind is GateKind.DESTINATION:
        assert len(desk.publish("e3", ["d3"])) == 1


def test_a_call_larger_than_the_ceiling_is_told_that_it_never_fits(desk: Desk) -> None:
    allow(desk, ACME, 2)
    result = take(desk, *(desk.item(f"k{n}") for n in range(3)))[0]
    assert result.refusal is not None
    assert result.refusal[1:5] == (2, 0, 3, None)
    error = too_much(result.refusal, "enqueued")
    assert (error.retryable, error.retry_after_s, error.http_status, error.exit_status) == (False, None, 429, 1)
    assert "split it" in str(error.hint)
    assert [r.decided for r in take(desk, desk.item("k0"), desk.item("k1"))] == [AcceptResult.CREATED] * 2


def test_a_cleared_ceiling_refuses_nothing(desk: Desk) -> None:
    allow(desk, ACME, 1)
    desk.enqueue("a")
    assert desk.enqueue("b").decided is AcceptResult.REFUSED
    desk.ledger.transact_sync(lambda tx, now: gates.set_limit(tx, now, ACME, Limit(), actor="ada"))
    assert desk.enqueue("b").decided is AcceptResult.CREATED


def test_room_is_expected_by_what_workers_did(desk: Desk) -> None:
    allow(desk, ACME, 10)
    take(desk, *(desk.item(f"k{n}") for n in range(10)))

    def expected(key: str, **more: Any) -> int | None:
        refusal = take(desk, *(desk.item(f"{key}{n}", **more) for n in range(4)))[0].refusal
        assert refusal is not None
        return refusal.room_us

    assert expected("a") == DEFAULT_ROOM_US
    minute = desk.now - MINUTE
    for worker in (1, 2):
        desk.change(
            "INSERT INTO @worker_minute (minute, worker, claims, empty, lock_wait, attempts, busy)"
            " VALUES (?, ?, 1, 0, 0, 60, 0)",
            *(minute, worker),
        )
        desk.change(
            "INSERT INTO @tenant_minute (minute, worker, tenant, served, dwell, dwell_max) VALUES (?, ?, ?, 6, 0, 0)",
            *(minute, worker, "acme"),
        )
    assert expected("b") == 20 * SECOND, "four have to go, and twelve of this tenant's went in a minute"
    allow(desk, Gate(GateKind.HANDLER, "job2"), 3)
    take(desk, *(desk.item(f"h{n}", handler="job2", tenant="other") for n in range(3)))
    refusal = desk.enqueue("h3", handler="job2", tenant="other").refusal
    assert refusal is not None
    assert refusal.room_us == SECOND, "of a handler by what all did: 120 in a minute"
    assert "about 1 s" in str(too_much(refusal, "enqueued").hint)


@pytest.mark.promise("admission-ceilings")
def test_when_there_will_be_room_is_only_said_where_it_is_known(desk: Desk) -> None:
    """Nothing leaves a ceiling while a pause or a block stands over it."""
    allow(desk, ACME, 1)
    allow(desk, Gate(GateKind.HANDLER, "job2"), 1)
    desk.enqueue("a")
    desk.enqueue("a", handler="job2", tenant="other")

    def told(seconds: float, **more: Any) -> str:
        refusal = desk.enqueue("b", **more).refusal
        assert refusal is not None
        error = too_much(refusal, "enqueued")
        assert error.retry_after_s == seconds
        return str(error.hint).removeprefix("nothing was enqueued; ")

    unknown = r"not known.* 5 s"
    assert re.search(unknown, told(5)), "no worker has done anything"
    desk.change(
        "INSERT INTO @worker_minute (minute, worker, claims, empty, lock_wait, attempts, busy)"
        " VALUES (?, 1, 1, 0, 0, 60, 0)",
        desk.now - MINUTE,
    )
    desk.change(
        "INSERT INTO @tenant_minute (minute, worker, tenant, served, dwell, dwell_max) VALUES (?, 1, ?, 6, 0, 0)",
        *(desk.now - MINUTE, "acme"),
    )
    assert "about 10 s" in told(10)
    pausing = Pausing(desk.ledger)
    pausing.pause(ACME, reason="x")
    assert re.search(unknown, told(5)), "nobody knows when it is resumed"
    pausing.pause(ACME, reason="x", for_us=2 * MINUTE, replace=True)
    opens = iso(pausing.active_pauses().pauses[0].until_at or 0)[:19]
    assert f"until {opens}Z" in told(pytest.approx(120, abs=0.1))
    assert "about 1 s" in told(1, handler="job2", tenant="other")
    pausing.resume(ACME, reason="x")
    pausing.pause(Gate(GateKind.ALL), reason="x", for_us=24 * 60 * MINUTE)
    assert "paused" in told(3600)
    assert "paused" in told(3600, handler="job2", tenant="other")


def test_expected_room_is_bounded() -> None:
    assert room_us(10, None, MINUTE) == room_us(10, 0, MINUTE) == DEFAULT_ROOM_US
    assert room_us(1, 1_000_000, MINUTE) == SECOND
    assert room_us(1_000_000, 1, MINUTE) == MOST_ROOM_US
    assert room_us(7, 2, MINUTE) == 210 * SECOND


# --- flagged --------------------------------------------------------------------------------------------


@pytest.mark.promise("admission-ceilings")
def test_what_goes_over_a_flagging_ceiling_is_accepted_marked_and_counted(desk: Desk) -> None:
    allow(desk, ACME, 2, WhenFull.FLAG)
    results = take(desk, *(desk.item(f"k{n}") for n in range(4)))
    assert {result.decided for result in results} == {AcceptResult.CREATED}
    marks = desk.ask("SELECT seq, kind, at, reason FROM @transition ORDER BY seq")
    assert [mark[:3] for mark in marks] == [(result.seq, "over_ceiling", desk.now) for result in results[2:4]]
    assert mentions(marks[0][3], "tenant acme: 2", "limit 2")
    assert mentions(marks[1][3], "tenant acme: more than 2", "limit 2")
    assert counts(desk) == {"over_ceiling": 2}
    shown = desk.ledger.read_sync(lambda tx: timeline.timeline(tx, results[2].seq))
    (flagged,) = shown[1:]
    assert flagged.kind == "over_ceiling"
    assert mentions(flagged.text, "queue depth", marks[0][3])
    assert desk.enqueue("k3").decided is AcceptResult.DUPLICATE
    assert desk.ask("SELECT count(*) FROM @transition") == [(2,)]
    desk.attempt(OK)
    report = verify(desk.ledger)
    assert report.ok, report.problems


def test_a_refusing_ceiling_wins_over_a_flagging_one(desk: Desk) -> None:
    allow(desk, ACME, 1, WhenFull.FLAG)
    allow(desk, Gate(GateKind.HANDLER, "job"), 2)
    before = rows(desk)
    results = take(desk, *(desk.item(f"k{n}") for n in range(3)))
    assert results[0].refusal[0].kind is GateKind.HANDLER  # type: ignore[index]
    assert rows(desk) == before
    assert counts(desk) == {"too_much_waiting": 1}


# --- shares and stages ----------------------------------------------------------------------------------


def test_every_delivery_has_its_tenant_s_share_and_sleeps_until_it_is_due(desk: Desk) -> None:
    made = {
        "due": desk.enqueue("due").seq,
        "past": desk.enqueue("past", available_at=desk.now - SECOND).seq,
        "delayed": desk.enqueue("delayed", delay_us=1).seq,
        "at": desk.enqueue("at", available_at=desk.now + SECOND, tenant="caf\u00e9").seq,
        "event": desk.publish("e", ["d1"])[0],
    }
    found = {
        name: desk.ask("SELECT share, stage FROM @delivery_state WHERE seq = ?", seq)[0] for name, seq in made.items()
    }
    acme, cafe = identity.share_of("acme"), identity.share_of("caf\u00e9")
    assert found == {"due": (acme, 0), "past": (acme, 0), "delayed": (acme, 1), "at": (cafe, 1), "event": (acme, 0)}


# --- what it costs --------------------------------------------------------------------------------------


def test_nothing_is_counted_where_no_ceiling_is_set(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    def counting(*arguments: Any) -> int:
        raise AssertionError("it counted")

    desk.ledger.transact_sync(lambda tx, now: gates.set_limit(tx, now, ACME, Limit(concurrency=1), actor="ada"))
    if desk.dialect == "sqlite":
        monkeypatch.setattr("redrive.ledger.sqlite.admit._waiting", counting)
    else:
        desk.change("DROP FUNCTION @admit_1")
    assert desk.enqueue("a").decided is AcceptResult.CREATED
    assert len(desk.publish("e", ["d1"])) == 1
    allow(desk, ACME, 5)
    with pytest.raises((AssertionError, LedgerError)):
        desk.enqueue("b")


# --- many callers at once, on PostgreSQL ----------------------------------------------------------------


@only_postgres
def test_of_orders_in_one_statement_only_those_over_the_ceiling_are_refused(desk: Desk) -> None:
    from redrive.ledger.postgres import accept

    allow(desk, ACME, 3)
    allow(desk, Gate(GateKind.DESTINATION, "bank"), 1)
    desk.enqueue("a")
    strict = Policy(max_attempts=7, max_age=HOUR)
    calls = [
        [desk.item("b1"), desk.item("b2"), desk.item("b3", policy=strict)],
        [desk.item("c1", destination="bank")],
        [desk.item("d1", destination="bank"), desk.item("d2")],
        [desk.item("a")],
        [desk.item("e", tenant="other")],
        [desk.item("a", b"[]")],
        [desk.item("f")],
        [desk.item("g")],
    ]
    orders = [EnqueueRequest("library", "tests", items) for items in calls]
    policies = {p.version: p.spec() for p in (POLICY, strict)}
    made = desk.ledger.transact_sync(lambda tx, now: accept.take_all(tx, "test", orders, 0, policies))
    assert ["".join(sorted({result.decided.value[0] for result in results})) for results in made] == [
        *("r", "c", "r", "d", "c"),
        *("c", "c", "r"),
    ], "refused, created, duplicate, conflict by their first letters"
    assert made[5][0].decided is AcceptResult.CONFLICT
    assert [results[0].refusal and results[0].refusal.gate.kind.label for results in made] == [
        *("tenant", None, "tenant", None, None),
        *(None, None, "tenant"),
    ]
    assert counts(desk) == {"too_much_waiting": 3}
    assert desk.ask("SELECT count(*) FROM @policy WHERE version = ?", strict.version) == [(0,)]
    assert desk.ask("SELECT count(*) FROM @delivery WHERE tenant = 'acme'") == [(3,)]


@only_postgres
def test_release_0_2_0_still_accepts_and_writes_shares(desk: Desk) -> None:
    from redrive.ledger.postgres import accept

    allow(desk, ACME, 1)
    items = [desk.item(f"k{n}", delay_us=n) for n in range(2)]
    params = accept._accept_params("test", items, [1, 2], "library", "old", 0, {POLICY.version: POLICY.spec()})
    kinds = [{key: value for key, value in kind.items() if key != "share"} for kind in json.loads(params[1])]
    casts = "?::text, ?::text, ?::text::int[], ?::text::int[], ?::text, ?::bytea, ?::bytea, ?::bytea"
    call = desk.text(f"SELECT * FROM @accept_1({casts}, ?::text::int[], ?::text, ?::text, ?::text, ?::int)")
    made = desk.ledger.transact_sync(lambda tx, now: tx.rows(call, (params[0], json.dumps(kinds), *params[2:])))
    assert [(ord_, decided) for ord_, _, decided in made] == [(1, "created"), (2, "created")]
    share = identity.share_of("acme")
    assert desk.ask("SELECT share, stage FROM @delivery_state ORDER BY seq") == [(share, 0), (share, 1)]
    event = identity.event_id("acme", "e")
    desk.publish("first", ["d1", "d2"], tenant="other")
    desk.change("UPDATE @destination SET tenant = 'acme'")
    head = {"key": "e", "type": "order.paid", "tenant": "acme", "content_type": "application/json"}
    heads = json.dumps([{**head, "scope": None, "envelope_version": 1, "occurred_at": None}])
    casts = "?::text, ?::text, ?::bytea, ?::bytea, ?::bytea, ?::text::int[], ?::text::int[], ?::text, ?::text, ?::int"
    call = desk.text(f"SELECT decided, cardinality(seqs) FROM @publish_1({casts})")
    values = ("test", heads, event, event * 2, b"{}", "{2}", "{1}", "library", "old", 0)
    assert desk.ledger.transact_sync(lambda tx, now: tx.rows(call, values)) == [("created", 2)]
    assert desk.ask("SELECT count(*) FROM @delivery_state WHERE share = ?", share) == [(4,)]


@only_postgres
def test_producers_at_once_overshoot_by_no_more_than_what_they_have_in_flight(desk: Desk) -> None:
    allow(desk, ACME, 20)
    with ThreadPoolExecutor(8) as threads:
        results = list(threads.map(lambda n: desk.enqueue(f"k{n}").decided, range(100)))
    created = results.count(AcceptResult.CREATED)
    assert created + results.count(AcceptResult.REFUSED) == 100
    assert 20 <= created <= 27
    assert counts(desk) == {"too_much_waiting": 100 - created}


@only_postgres
def test_counts_of_ended_sessions_become_one(desk: Desk) -> None:
    many = "SELECT 'x', 10000000 + n, 2 FROM generate_series(1, 1001) n"
    desk.change(f"INSERT INTO @rejection (code, session, count) {many}")
    assert clean_up(desk.ledger)
    assert desk.ask("SELECT code, session, count FROM @rejection WHERE code = 'x'") == [("x", 0, 2002)]
    assert not clean_up(desk.ledger)
