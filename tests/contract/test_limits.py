"""Limits as operators and the configuration set them: what holds, whose word counts, and that places are exact."""

from __future__ import annotations

import asyncio
import json
import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from tests.contract.fair_support import JOB, LEASE, Line
from tests.contract.reads_support import BUSY, LEDGERS, OK, POLICY, SECOND, START, Desk, opened, place

from redrive.domain import identity
from redrive.domain.gates import Gate, GateKind, Limit, Rate, WhenFull
from redrive.domain.ports import LaneDemand
from redrive.domain.units import MINUTE
from redrive.errors import Conflict, InvalidInput, NotFound
from redrive.ledger.integrity.verify import verify
from redrive.ledger.limits import gates
from redrive.ledger.limits.gates import GateView
from redrive.ledger.opening import open_ledger
from redrive.ledger.tables import destinations as registry
from redrive.operations.limits import Limits

ALL = Gate(GateKind.ALL)
ACME = Gate(GateKind.TENANT, "acme")
DEST = Gate(GateKind.DESTINATION, "acme")
HANDLER = Gate(GateKind.HANDLER, "job")
FIVE = Rate.parse("5/s")
DEADLINE_S = 20.0


@pytest.fixture(params=LEDGERS)
def line(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Line]:
    with opened(place(request, tmp_path)) as desk:
        yield Line(desk)


@pytest.fixture
def desk(line: Line) -> Desk:
    return line.desk


@pytest.fixture
def limits(desk: Desk) -> Limits:
    return Limits(desk.ledger)


def audited(desk: Desk) -> list[tuple[Any, ...]]:
    """Actor, action, target, reason of every entry about limits and gates."""
    entries = desk.ask("SELECT actor, action, target, reason FROM @audit ORDER BY audit")
    return [row for row in entries if row[1].startswith(("limit.", "gate."))]


def found(desk: Desk, gate: Gate) -> GateView | None:
    view: GateView | None = desk.ledger.read_sync(lambda tx: gates.find(tx, desk.now, gate))
    return view


def at(desk: Desk, gate: Gate) -> GateView:
    view = found(desk, gate)
    assert view is not None
    return view


def change(desk: Desk, operation: Callable[[Any, int], Any]) -> Any:
    return desk.ledger.transact_sync(operation)


def leased(desk: Desk) -> int:
    """Unexpired leases."""
    ((count,),) = desk.ask("SELECT count(*) FROM @delivery_state WHERE disposition = 1 AND leased_until > ?", desk.now)
    return int(count)


def permits(desk: Desk) -> int:
    ((count,),) = desk.ask("SELECT count(*) FROM @permit")
    return int(count)


# --- setting and clearing


@pytest.mark.promise("limits-at-run-time")
def test_what_is_set_is_in_force_listed_and_audited(desk: Desk, limits: Limits) -> None:
    made = limits.set(ACME, rate="5/s", burst=3, concurrency=7, reason="their plan", actor="ada@host")
    assert made == at(desk, ACME)
    assert (made.kind, made.name, made.gate) == ("tenant", "acme", ACME)
    assert (made.rate, made.burst, made.tokens, made.concurrency, made.in_use) == ("5/s", 3, 3, 7, 0)
    assert (made.origin, made.limited_by, made.limited_at, made.utilisation) == ("operator", "ada@host", START, 0.0)
    limits.set(ALL, rate="100/s")
    limits.set(HANDLER, concurrency=2)
    assert [view.gate for view in limits.list()] == [ALL, HANDLER, ACME]
    assert limits.list()[0].burst == 10
    assert audited(desk)[0] == ("ada@host", "limit.set", "tenant acme", "their plan")
    ((before, after),) = desk.ask("SELECT before, after FROM @audit WHERE target = 'tenant acme'")
    assert before is None
    assert json.loads(after) == {"rate": "5/s", "burst": 3, "concurrency": 7, "weight": 1, "when_full": "refuse"}
    assert verify(desk.ledger).problems == ()


def test_only_what_is_given_changes(desk: Desk, limits: Limits) -> None:
    limits.set(ACME, rate="5/s", burst=3, weight=4, max_waiting=10, when_full=WhenFull.FLAG)
    limits.set(ACME, concurrency=2)
    view = at(desk, ACME)
    assert (view.rate, view.burst, view.weight, view.max_waiting, view.when_full) == ("5/s", 3, 4, 10, "flag")
    assert view.concurrency == 2
    limits.set(ACME, burst=5)
    assert (at(desk, ACME).rate, at(desk, ACME).burst) == ("5/s", 5)
    limits.set(ACME, rate="100/s")
    assert (at(desk, ACME).rate, at(desk, ACME).burst) == ("100/s", 10), "another rate has a burst of its own"
    limits.set(ACME, concurrency=None, max_waiting=None)
    view = at(desk, ACME)
    assert (view.concurrency, view.max_waiting, view.when_full, view.weight) == (None, None, "refuse", 4)
    limits.set(ACME, rate=None, weight=1)
    assert found(desk, ACME) is None, "nothing is left in force"


def test_the_same_again_is_not_audited_again(desk: Desk, limits: Limits) -> None:
    for _ in range(3):
        limits.set(ACME, rate="5/s")
    assert len(audited(desk)) == 1


def test_a_cleared_limit_leaves_no_row_and_no_places(line: Line, limits: Limits) -> None:
    line.add(3)
    limits.set(ACME, concurrency=5, rate="10/s", burst=10)
    line.claim(3)
    assert permits(line.desk) == 3
    limits.clear(ACME, reason="not needed", actor="ada@host")
    assert line.desk.ask("SELECT count(*) FROM @gate") == [(0,)]
    assert permits(line.desk) == 0
    assert audited(line.desk)[-1] == ("ada@host", "limit.cleared", "tenant acme", "not needed")
    with pytest.raises(NotFound, match=r"no limit.* tenant acme"):
        limits.clear(ACME)


def test_a_limit_that_a_gate_cannot_have_changes_nothing(desk: Desk, limits: Limits) -> None:
    refused: tuple[tuple[Gate, dict[str, Any], str], ...] = (
        (HANDLER, {"weight": 2}, "weight can"),
        (DEST, {"weight": 2}, "weight can"),
        (ALL, {"max_waiting": 5}, "queue depth"),
        (Gate(GateKind.CREDENTIAL, "c"), {"max_waiting": 5}, "queue depth"),
        (Gate(GateKind.TENANT), {"concurrency": 5}, "invalid name"),
        (Gate(GateKind.ALL, "x"), {"concurrency": 5}, "invalid name"),
        (Gate(GateKind.TENANT, "a\x00b"), {"concurrency": 5}, "control character"),
        (ACME, {"concurrency": 0}, "must be 1 to"),
        (ACME, {"burst": 5}, "burst requires"),
        (ACME, {"rate": "fast"}, "not a rate"),
        (ACME, {}, "nothing to set"),
        (ACME, {"concurrency": 1, "reason": " "}, "reason is required"),
        (ACME, {"concurrency": 1, "actor": ""}, "actor must not be empty"),
    )
    for gate, said, message in refused:
        with pytest.raises(InvalidInput, match=message):
            limits.set(gate, **said)
        assert desk.ask("SELECT count(*) FROM @gate") == [(0,)], (gate, said)
        assert audited(desk) == [], (gate, said)


def test_every_kind_of_gate_has_a_rate_and_a_concurrency(desk: Desk, limits: Limits) -> None:
    for kind in GateKind:
        limits.set(Gate(kind, "" if kind is GateKind.ALL else "x"), rate="5/s", concurrency=3)
    assert [view.kind for view in limits.list()] == ["all", "handler", "destination", "tenant", "credential"]


def test_the_longest_names_are_kept_and_audited(desk: Desk, limits: Limits) -> None:
    gate = Gate(GateKind.DESTINATION, "d" * 200)
    limits.set(gate, concurrency=1)
    assert at(desk, gate).concurrency == 1
    assert audited(desk)[0][2] == str(gate)


@pytest.mark.parametrize(
    ("rate", "burst"), [("1/31d", 11), ("1000000/ms", 1_000_000), ("1000000/ms", None), ("1/31d", None)]
)
def test_the_largest_buckets_do_not_overflow(line: Line, limits: Limits, rate: str, burst: int | None) -> None:
    made = limits.set(ACME, rate=rate, burst=burst)
    line.add(20)
    taken = len(line.take(20))
    assert taken == min(20, made.burst or 0)
    assert len(line.take(20)) == min(20 - taken, 0)


# --- the configuration


@pytest.mark.promise("limits-at-run-time")
def test_the_configuration_holds_where_no_operator_says_otherwise(desk: Desk) -> None:
    configured = {ACME: Limit(FIVE), HANDLER: Limit(concurrency=3), ALL: Limit(Rate.parse("100/s"), 20)}
    limits = Limits(desk.ledger, configured)
    limits.set(HANDLER, concurrency=9, actor="ada@host")
    limits.apply()
    assert {view.gate: view.origin for view in limits.list()} == {
        ALL: "configuration",
        HANDLER: "operator",
        ACME: "configuration",
    }
    assert (at(desk, HANDLER).concurrency, at(desk, ACME).rate, at(desk, ALL).burst) == (9, "5/s", 20)
    desk.pass_time(SECOND)
    before = desk.ask("SELECT * FROM @gate ORDER BY gate"), audited(desk)
    limits.apply()
    assert (desk.ask("SELECT * FROM @gate ORDER BY gate"), audited(desk)) == before, "repeating it changes nothing"

    limits.clear(HANDLER, actor="ada@host", reason="as it was")
    view = at(desk, HANDLER)
    assert (view.concurrency, view.origin) == (3, "configuration"), "what is configured holds again"
    assert audited(desk)[-1] == ("ada@host", "limit.cleared", "handler job", "as it was")
    with pytest.raises(Conflict, match=r"handler job .*configuration"):
        limits.clear(HANDLER)

    limits.set(ACME, weight=2, actor="ada@host")
    assert (at(desk, ACME).rate, at(desk, ACME).weight, at(desk, ACME).origin) == ("5/s", 2, "operator")


@pytest.mark.promise("limits-at-run-time")
def test_a_configured_destination_is_named_as_people_call_it(desk: Desk) -> None:
    """A webhook destination's name stands for its ID, in every tenant that has it; an ID goes before a name."""
    for tenant in ("acme", "other"):
        desk.change(
            "INSERT INTO @destination (destination_id, tenant, name, url, enabled, settings, created_at, updated_at)"
            f" VALUES ('dst_{tenant}', '{tenant}', 'shop', 'https://example.com/', 1, '{{}}', 1, 1)"
        )
    shop, of_acme, of_other, own = (
        Gate(GateKind.DESTINATION, name) for name in ("shop", "dst_acme", "dst_other", "smtp.example.com")
    )
    ten, two = Limit(concurrency=10), Limit(concurrency=2)
    limits = Limits(desk.ledger, {of_other: two, shop: ten, own: two, ACME: Limit(FIVE)})
    limits.apply()
    limits.apply()
    found = {view.gate: view.concurrency for view in limits.list()}
    assert found == {of_acme: 10, of_other: 2, own: 2, ACME: None}
    limits.set(of_acme, concurrency=1)
    limits.clear(of_acme)
    assert (at(desk, of_acme).concurrency, at(desk, of_acme).origin) == (10, "configuration")
    Limits(desk.ledger, {}).apply()
    assert limits.list() == []


def test_what_the_configuration_no_longer_mentions_is_cleared_but_not_what_an_operator_set(desk: Desk) -> None:
    Limits(desk.ledger, {ACME: Limit(FIVE), HANDLER: Limit(concurrency=3)}).apply()
    Limits(desk.ledger).set(DEST, concurrency=1)
    Limits(desk.ledger, {HANDLER: Limit(concurrency=4)}).apply()
    assert [(view.gate, view.concurrency) for view in Limits(desk.ledger).list()] == [(HANDLER, 4), (DEST, 1)]
    Limits(desk.ledger, {}).apply()
    assert [view.gate for view in Limits(desk.ledger).list()] == [DEST]


def test_an_operator_can_clear_what_another_configuration_left(desk: Desk) -> None:
    Limits(desk.ledger, {ACME: Limit(FIVE)}).apply()
    Limits(desk.ledger, {}).clear(ACME)
    assert found(desk, ACME) is None


def test_a_configured_limit_that_a_gate_cannot_have_leaves_all_as_it_is(desk: Desk) -> None:
    with pytest.raises(InvalidInput, match="weight can"):
        Limits(desk.ledger, {ACME: Limit(FIVE), HANDLER: Limit(weight=2)}).apply()
    assert Limits(desk.ledger).list() == []


# --- two at a time


class Meanwhile:
    """A transaction that waits, before it commits, until another one has come up against it."""

    def __init__(self, desk: Desk) -> None:
        self.desk = desk
        self.ledger: Any = open_ledger(desk.url, "test", desk.clock)
        self._begun, self._go = threading.Event(), threading.Event()
        self._pool = ThreadPoolExecutor(2)
        self._first: Future[Any]

    def __enter__(self) -> Meanwhile:
        return self

    def __exit__(self, *exc: object) -> None:
        self._go.set()
        self._pool.shutdown()
        self.ledger.close()

    def during(self, operation: Callable[[Any, int], Any], other: Callable[[], Any]) -> tuple[Any, Any]:
        """Do ``other`` while ``operation`` is done and not committed. Both results."""

        def held(tx: Any, now: int) -> Any:
            result = operation(tx, now)
            self._begun.set()
            assert self._go.wait(DEADLINE_S)
            return result

        first = self._pool.submit(self.ledger.transact_sync, held)
        while not self._begun.wait(0.05):
            assert not first.done(), first.exception()
        second = self._pool.submit(other)
        if self.desk.dialect == "postgresql":
            self._until_it_waits()
        assert not second.done()
        self._go.set()
        return first.result(DEADLINE_S), second.result(DEADLINE_S)

    def _until_it_waits(self) -> None:
        end = time.monotonic() + DEADLINE_S
        waiting = (
            "SELECT count(*) FROM pg_locks l JOIN pg_stat_activity a USING (pid)"
            " WHERE NOT l.granted AND l.locktype = 'advisory' AND a.datname = current_database()"
        )
        while self.desk.ask(waiting) == [(0,)]:
            assert time.monotonic() < end, "nobody waits"
            time.sleep(0.01)


@pytest.fixture
def meanwhile(desk: Desk) -> Iterator[Meanwhile]:
    with Meanwhile(desk) as made:
        yield made


def test_a_starting_worker_does_not_undo_what_an_operator_sets_meanwhile(desk: Desk, meanwhile: Meanwhile) -> None:
    configured = Limits(desk.ledger, {ACME: Limit(concurrency=50)})
    meanwhile.during(
        lambda tx, now: gates.set_limit(tx, now, ACME, Limit(concurrency=1), actor="ada@host"), configured.apply
    )
    assert (at(desk, ACME).concurrency, at(desk, ACME).origin) == (1, "operator")


def test_two_operators_do_not_undo_each_others_changes(desk: Desk, limits: Limits, meanwhile: Meanwhile) -> None:
    meanwhile.during(
        lambda tx, now: gates.set_limit(tx, now, ACME, Limit(FIVE), actor="ada@host"),
        lambda: limits.set(ACME, concurrency=2, actor="bo@host"),
    )
    assert (at(desk, ACME).rate, at(desk, ACME).concurrency) == ("5/s", 2)


@pytest.mark.promise("concurrency-never-one-over")
def test_a_claim_that_has_not_committed_yet_counts_under_a_limit_set_meanwhile(
    line: Line, limits: Limits, meanwhile: Meanwhile
) -> None:
    """On PostgreSQL the limit waits for the claim; its lease has a place when ``limit set`` returns."""
    desk = line.desk
    line.add(10)

    def claim(tx: Any, now: int) -> int:
        if tx.dialect == "sqlite":  # whose ledger has one writer at a time: what counts is what it finds
            return len(tx.rows("SELECT 1"))
        as_an_older_release = "SELECT seq FROM {schema}.reserve_1($1, ARRAY[$2::bigint], '{0}', 2, $3, 0, false)"
        return len(tx.rows(as_an_older_release, (desk.worker, identity.route_of(*JOB), LEASE)))

    taken, _ = meanwhile.during(claim, lambda: limits.set(ACME, concurrency=3))
    already = taken if desk.dialect == "postgresql" else 0
    assert at(desk, ACME).in_use == already
    assert len(line.claim(10).leases) == 3 - already
    assert leased(desk) == 3


# --- places


def test_open_leases_count_at_once(line: Line, limits: Limits) -> None:
    line.add(10)
    first = line.claim(4).leases
    made = limits.set(DEST, concurrency=5)
    assert (made.in_use, made.utilisation, made.full) == (4, 0.8, False)
    assert len(line.claim(10).leases) == 1
    claimed = line.claim(10)
    assert (claimed.leases, claimed.closed, claimed.full) == ([], True, True)
    assert at(line.desk, DEST).full
    limits.set(DEST, concurrency=2)
    assert (at(line.desk, DEST).in_use, at(line.desk, DEST).utilisation) == (5, 2.5)
    line.end(first[:3])
    assert line.claim(10).leases == []
    line.end(first[3:])
    assert len(line.claim(10).leases) == 1
    assert leased(line.desk) == 2


@pytest.mark.parametrize("gate", [ALL, HANDLER, DEST, ACME], ids=str)
def test_only_a_gates_own_leases_count(line: Line, limits: Limits, gate: Gate) -> None:
    line.add(2)
    line.add(2, tenant="other", destination="other", handler="other")
    line.claim(10, routes=[JOB, ("other", 1)])
    assert limits.set(gate, concurrency=9).in_use == (4 if gate is ALL else 2)


def test_a_credentials_leases_count_whatever_their_destination(desk: Desk, limits: Limits) -> None:
    desk.publish("e", ["d1", "d2", "d3"])

    def register(tx: Any, now: int) -> None:
        for name in ("d1", "d2", "d3"):
            if not registry.find(tx, name):
                row = registry.DestinationRow(
                    name, "acme", name, None, "https://a.example", 1, "{}", None, None, now, now
                )
                assert registry.insert(tx, row, ["order.paid"], POLICY)

    change(desk, register)
    assert desk.change("UPDATE @destination SET credential = 'shared' WHERE destination_id IN ('d1', 'd3')") == 2
    desk.reserve(3)
    shared = Gate(GateKind.CREDENTIAL, "shared")
    assert limits.set(shared, concurrency=2).in_use == 2
    over = desk.ledger.read_sync(lambda tx: gates.over(tx, desk.now, "webhook", "d1", "acme"))
    assert [view.gate for view in over] == [shared]
    assert desk.ledger.read_sync(lambda tx: gates.over(tx, desk.now, "webhook", "d2", "acme")) == []


def test_every_gate_over_a_delivery_is_found_in_the_order_of_their_kinds(desk: Desk, limits: Limits) -> None:
    for gate in (ACME, DEST, ALL, HANDLER, Gate(GateKind.TENANT, "other")):
        limits.set(gate, rate="5/s")
    over = desk.ledger.read_sync(lambda tx: gates.over(tx, desk.now, "job", "acme", "acme"))
    assert [view.gate for view in over] == [ALL, HANDLER, DEST, ACME]


def test_a_lease_that_ran_out_gives_its_place_away_and_is_then_lost(line: Line, limits: Limits) -> None:
    desk = line.desk
    line.add(4)
    limits.set(ACME, concurrency=1)
    (lost,) = line.claim(4).leases
    assert line.claim(4).leases == []
    desk.pass_time(LEASE)
    (next_one,) = line.claim(4).leases
    assert line.extend(lost) == {lost.seq}, "its place is somebody else's"
    assert line.extend(next_one) == set()
    assert leased(desk) == 1
    line.end([lost])
    assert line.claim(4).leases == [], "the late end of a lost lease frees nobody else's place"


def test_a_lease_that_ran_out_and_is_extended_in_time_keeps_its_place(line: Line, limits: Limits) -> None:
    line.add(4)
    limits.set(ACME, concurrency=1)
    (lease,) = line.claim(4).leases
    line.desk.pass_time(LEASE)
    assert line.extend(lease) == set()
    assert line.claim(4).leases == []
    assert leased(line.desk) == 1


@pytest.mark.parametrize("extended_first", [True, False])
def test_a_lease_that_had_run_out_when_the_limit_was_set_is_not_one_too_many(
    line: Line, limits: Limits, extended_first: bool
) -> None:
    """It may still be extended, as long as nobody has got its place; and then it counts."""
    desk = line.desk
    line.add(4)
    (stalled,) = line.claim(1).leases
    desk.pass_time(LEASE)
    limits.set(ACME, concurrency=1)
    if extended_first:
        assert line.extend(stalled) == set()
        assert line.claim(4).leases == []
    else:
        assert len(line.claim(4).leases) == 1
        assert line.extend(stalled) == {stalled.seq}
    assert leased(desk) == 1


def test_a_retry_of_the_same_delivery_takes_its_own_place_again(line: Line, limits: Limits) -> None:
    line.add(1)
    limits.set(ACME, concurrency=1)
    for _ in range(3):
        (lease,) = line.claim(4).leases
        line.desk.end(lease, BUSY)
        line.desk.pass_time(MINUTE)
    assert lease.attempt == 3
    assert permits(line.desk) == 1


# --- places under contention


class Claimers:
    """Processes at one ledger, each with connections of its own, claiming at the same time."""

    def __init__(self, line: Line, count: int) -> None:
        self.line = line
        self.ledgers = [open_ledger(line.desk.url, "test", line.desk.clock) for _ in range(count)]
        self.workers = [line.desk.register(f"c{n}") for n in range(count)]
        self._pool = ThreadPoolExecutor(count)

    def __enter__(self) -> Claimers:
        return self

    def __exit__(self, *exc: object) -> None:
        self._pool.shutdown()
        for ledger in self.ledgers:
            ledger.close()

    def each(self, work: Callable[[Any, int], Any]) -> list[Future[Any]]:
        pairs = zip(self.ledgers, self.workers, strict=True)
        return [self._pool.submit(work, ledger, worker) for ledger, worker in pairs]


def claim(ledger: Any, worker: int, want: int) -> list[Any]:
    return list(asyncio.run(ledger.claim(worker, [JOB], LaneDemand(want), LEASE)).leases)


@pytest.mark.full_except("sqlite")
def test_claims_at_the_same_time_are_never_one_over(line: Line, limits: Limits) -> None:
    """Nobody ends anything within a round, so that each has exactly as many leases as there are places."""
    rng = random.Random(5)
    line.add(300)
    line.add(300, tenant="other", destination="acme")
    limits.set(DEST, concurrency=5)
    limits.set(ACME, concurrency=3)
    with Claimers(line, 4) as claimers:
        for number in range(12):
            start = threading.Barrier(4)
            wants = [rng.choice((1, 2, 10)) for _ in range(4)]

            def work(ledger: Any, worker: int, start: Any = start, wants: list[int] = wants) -> list[Any]:
                start.wait(DEADLINE_S)
                found = []
                for want in wants:
                    found += claim(ledger, worker, want)
                return found

            leases = [lease for future in claimers.each(work) for lease in future.result(DEADLINE_S)]
            # A gate that another claim has locked may cost a claim its turn; then nobody claims beside it.
            leases += claim(claimers.ledgers[0], claimers.workers[0], 10)
            mine = sum(lease.tenant == "acme" for lease in leases)
            assert len(leases) == 5, f"round {number}"
            assert mine <= 3, f"round {number}"
            assert leased(line.desk) == 5
            line.desk.pass_time(SECOND)
            line.end(leases)
    assert verify(line.desk.ledger).problems == ()


@pytest.mark.full
def test_no_lease_is_without_a_place_while_flows_run_dry_and_fill_again(line: Line, limits: Limits) -> None:
    """What comes into a flow that a claim has just seen run dry is under its gates, too."""
    desk = line.desk
    limits.set(DEST, concurrency=4)
    placed = desk.text(
        "SELECT count(*) FROM @permit p JOIN @delivery_state s ON s.seq = p.seq AND s.fence = p.fence"
        " WHERE s.disposition = 1 AND s.leased_by = ?"
    )
    with Claimers(line, 4) as claimers:
        stop = threading.Event()

        def work(ledger: Any, worker: int) -> int:
            done = 0
            while not stop.is_set():
                leases = claim(ledger, worker, 10)
                ((places,),) = ledger.read_sync(lambda tx: tx.rows(placed, (worker,)))
                assert places == len(leases)
                asyncio.run(ledger.close_attempts(worker, [desk.closing(lease, OK) for lease in leases]))
                done += len(leases)
            return done

        futures = claimers.each(work)
        end = time.monotonic() + DEADLINE_S
        for number in range(300):
            line.add(1, tenant="abc"[number % 3], destination="acme")
            desk.pass_time(1000)
            if time.monotonic() > end or any(future.done() for future in futures):
                break
        stop.set()
        assert sum(future.result(DEADLINE_S) for future in futures) > 0


@pytest.mark.parametrize("line", ["postgres"], indirect=True)
def test_a_flow_that_has_run_dry_is_dealt_nothing(line: Line, limits: Limits) -> None:
    """PostgreSQL looks flows up, and takes from them, in two statements: between those something may come into one."""
    desk = line.desk
    limits.set(ACME, concurrency=4)
    (seq,) = line.add(1)
    ((route, share, flow),) = desk.ask("SELECT route, share, flow FROM @delivery_state WHERE seq = ?", seq)

    def dealt() -> tuple[list[int], list[int]]:
        (states,) = desk.ask(
            "SELECT states FROM @gates_over_1(?, 0, ARRAY[?::bigint, 7], ARRAY[?::bigint, 7], ?, false)",
            *(route, share, flow, desk.now),
        )[0]
        (quota,) = desk.ask(
            "SELECT f_quota FROM @deal_1(ARRAY[?::bigint, 7], '{1,1}', ?::text::int[], -1, 0, 10, 1, true, false)",
            *(share, "{" + ",".join(map(str, states)) + "}"),
        )[0]
        return states, quota

    assert dealt() == ([1, 3], [10, 0])
    line.take(1)
    assert dealt() == ([3, 3], [0, 0])


@pytest.mark.promise("limits-at-run-time")
@pytest.mark.parametrize("most", [2, 25])
@pytest.mark.full_except("postgres-2")
def test_a_limit_set_while_claims_run_holds_from_when_it_returns(line: Line, limits: Limits, most: int) -> None:
    desk = line.desk
    line.add(400)
    with Claimers(line, 3) as claimers:
        stop, asked = threading.Event(), threading.Event()

        def work(ledger: Any, worker: int) -> int:
            taken = 0
            while not stop.is_set():
                taken += len(claim(ledger, worker, 1))
                asked.set()
            return taken

        futures = claimers.each(work)
        assert asked.wait(DEADLINE_S)
        limits.set(ACME, concurrency=most)
        already = leased(desk)
        asked.clear()
        assert asked.wait(DEADLINE_S), "they go on claiming"
        stop.set()
        taken = sum(future.result(DEADLINE_S) for future in futures)
        taken += len(claim(claimers.ledgers[0], claimers.workers[0], 100))
    assert leased(desk) == taken == max(already, most)


# --- rates


def test_a_changed_rate_begins_with_a_full_bucket_and_the_same_one_does_not(line: Line, limits: Limits) -> None:
    line.add(40)
    limits.set(ACME, rate="5/s", burst=4)
    assert len(line.take(10)) == 4
    limits.set(ACME, rate="5/s", burst=4, concurrency=100)
    assert line.take(10) == [], "nothing has changed about it"
    limits.set(ACME, rate="6/s", burst=3)
    assert len(line.take(10)) == 3
    limits.set(ACME, burst=6)
    assert len(line.take(10)) == 6
    limits.set(ACME, rate="1/h")
    assert len(line.take(10)) == 1
    view = at(line.desk, ACME)
    assert (view.tokens, view.utilisation) == (0, 1.0)
    assert view.next_token_at == pytest.approx(START + 3600 * SECOND, abs=100), (
        "claims are a microsecond apart at least"
    )


@pytest.mark.promise("rate-within-its-burst")
@pytest.mark.full_except("sqlite")
def test_a_fleet_wide_rate_bounds_every_window_for_several_processes(line: Line, limits: Limits) -> None:
    rng = random.Random(11)
    desk = line.desk
    for tenant in "abc":
        line.add(60, tenant=tenant)
    limits.set(ALL, rate="10/s", burst=3)
    workers = [desk.worker, desk.register("w2"), desk.register("w3")]
    starts: list[int] = []
    while len(starts) < 120:
        desk.pass_time(rng.choice((0, 1_000, 40_000, 150_000, 700_000)))
        starts += [lease.started_at for lease in line.take(rng.choice((1, 5)), worker=rng.choice(workers))]
    for first, begin in enumerate(starts):
        for last in range(first, len(starts)):
            assert last - first + 1 <= 3 + (starts[last] - begin) * 10 / 1e6


# --- blocks, and rows in which nothing is in force


def test_an_operator_lets_a_blocked_gate_go(line: Line, limits: Limits) -> None:
    desk = line.desk
    line.add(1)
    change(desk, lambda tx, now: gates.block(tx, now, DEST, now + MINUTE, "http_429"))
    assert (at(desk, DEST).blocked_until_at, at(desk, DEST).blocked_why) == (START + MINUTE, "http_429")
    assert line.claim(1).leases == []
    limits.unblock(DEST, reason="they say it is over", actor="ada@host")
    assert found(desk, DEST) is None
    assert len(line.claim(1).leases) == 1
    assert audited(desk) == [("ada@host", "gate.unblocked", "destination acme", "they say it is over")]
    told = desk.ledger.read_sync(lambda tx: gates.history(tx, DEST))
    assert [(what, why) for _, _, what, why in told] == [("unblocked", "they say it is over"), ("blocked", "http_429")]
    with pytest.raises(NotFound, match="is not blocked"):
        limits.unblock(DEST, reason="again")
    with pytest.raises(InvalidInput, match="reason is required"):
        limits.unblock(DEST, reason="")


def test_unblocking_leaves_the_limit_and_clearing_leaves_the_block(desk: Desk, limits: Limits) -> None:
    limits.set(DEST, rate="5/s")
    change(desk, lambda tx, now: gates.block(tx, now, DEST, now + MINUTE, "http_429"))
    limits.unblock(DEST, reason="over")
    assert (at(desk, DEST).rate, at(desk, DEST).blocked_until_at) == ("5/s", None)
    change(desk, lambda tx, now: gates.block(tx, now, DEST, now + MINUTE, "http_429"))
    limits.clear(DEST)
    assert (at(desk, DEST).rate, at(desk, DEST).blocked_until_at) == (None, START + MINUTE)


def test_rows_in_which_nothing_is_in_force_go_and_others_stay(desk: Desk, limits: Limits) -> None:
    limits.set(ACME, weight=2)
    change(desk, lambda tx, now: gates.block(tx, now, DEST, now + SECOND, "http_429"))
    change(desk, lambda tx, now: gates.block(tx, now, HANDLER, now + MINUTE, "http_429"))
    assert change(desk, gates.tidy) == 0
    desk.pass_time(SECOND)
    assert [view.gate for view in limits.list()] == [HANDLER, ACME], "what is over is not listed until it is tidied"
    assert change(desk, gates.tidy) == 1
    assert [view.gate for view in limits.list()] == [HANDLER, ACME]
