"""Limits as operators and the configuration set them: what holds, whose word counts, and that places are exact."""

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
from tests.support.fair_support import JOB, LEASE, QueueHarness
from tests.support.reads_support import (
    BUSY,
    LEDGERS,
    OK,
    POLICY,
    SECOND,
    START,
    LedgerHarness,
    ledger_location,
    opened,
)
from tests.support.waiting import DEADLINE_S, until

from redrive.domain import identity
from redrive.domain.limits import Gate, GateKind, Limit, Rate, WhenFull
from redrive.domain.ports import LaneDemand
from redrive.domain.units import MINUTE
from redrive.errors import Conflict, InvalidInput, NotFound
from redrive.ledger.integrity.verify import verify
from redrive.ledger.limits import limit_scopes
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.ledger.opening import open_ledger
from redrive.ledger.tables import destinations
from redrive.operations.limits.service import Limits

ALL = Gate(GateKind.ALL)
ACME = Gate(GateKind.TENANT, "acme")
DEST = Gate(GateKind.DESTINATION, "acme")
HANDLER = Gate(GateKind.HANDLER, "job")
FIVE_PER_SECOND = Rate.parse("5/s")


@pytest.fixture(params=LEDGERS)
def job_queue(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[QueueHarness]:
    with opened(ledger_location(request, tmp_path)) as harness:
        yield QueueHarness(harness)


@pytest.fixture
def harness(job_queue: QueueHarness) -> LedgerHarness:
    return job_queue.desk


@pytest.fixture
def limits(harness: LedgerHarness) -> Limits:
    return Limits(harness.ledger)


def audit_entries(harness: LedgerHarness) -> list[tuple[Any, ...]]:
    """Actor, action, target, reason of every entry about limits and gates."""
    entries = harness.ask("SELECT actor, action, target, reason FROM @audit ORDER BY audit")
    return [row for row in entries if row[1].startswith(("limit.", "gate."))]


def find_gate(harness: LedgerHarness, gate: Gate) -> LimitView | None:
    view: LimitView | None = harness.ledger.read_sync(lambda tx: limit_scopes.find(tx, harness.now, gate))
    return view


def get_gate(harness: LedgerHarness, gate: Gate) -> LimitView:
    view = find_gate(harness, gate)
    assert view is not None
    return view


def transact(harness: LedgerHarness, operation: Callable[[Any, int], Any]) -> Any:
    return harness.ledger.transact_sync(operation)


def count_leases(harness: LedgerHarness) -> int:
    """Unexpired leases."""
    ((count,),) = harness.ask(
        "SELECT count(*) FROM @delivery_state WHERE disposition = 1 AND leased_until > ?", harness.now
    )
    return int(count)


def count_permits(harness: LedgerHarness) -> int:
    ((count,),) = harness.ask("SELECT count(*) FROM @permit")
    return int(count)


# --- setting and clearing


@pytest.mark.promise("limits-at-run-time")
def test_set_limit_is_applied_listed_and_audited(harness: LedgerHarness, limits: Limits) -> None:
    gate_view = limits.set(ACME, rate="5/s", burst=3, concurrency=7, reason="their plan", actor="ada@host")
    assert gate_view == get_gate(harness, ACME)
    assert (gate_view.kind, gate_view.name, gate_view.gate) == ("tenant", "acme", ACME)
    assert (gate_view.rate, gate_view.burst, gate_view.tokens, gate_view.concurrency, gate_view.in_use) == (
        "5/s",
        3,
        3,
        7,
        0,
    )
    assert (gate_view.origin, gate_view.limited_by, gate_view.limited_at, gate_view.utilisation) == (
        "operator",
        "ada@host",
        START,
        0.0,
    )
    limits.set(ALL, rate="100/s")
    limits.set(HANDLER, concurrency=2)
    assert [view.gate for view in limits.list()] == [ALL, HANDLER, ACME]
    assert limits.list()[0].burst == 10
    assert audit_entries(harness)[0] == ("ada@host", "limit.set", "tenant acme", "their plan")
    ((before, after),) = harness.ask("SELECT before, after FROM @audit WHERE target = 'tenant acme'")
    assert before is None
    assert json.loads(after) == {"rate": "5/s", "burst": 3, "concurrency": 7, "weight": 1, "when_full": "refuse"}
    assert verify(harness.ledger).problems == ()


def test_updating_a_limit_changes_only_the_given_options(harness: LedgerHarness, limits: Limits) -> None:
    limits.set(ACME, rate="5/s", burst=3, weight=4, max_waiting=10, when_full=WhenFull.FLAG)
    limits.set(ACME, concurrency=2)
    view = get_gate(harness, ACME)
    assert (view.rate, view.burst, view.weight, view.max_waiting, view.when_full) == ("5/s", 3, 4, 10, "flag")
    assert view.concurrency == 2
    limits.set(ACME, burst=5)
    assert (get_gate(harness, ACME).rate, get_gate(harness, ACME).burst) == ("5/s", 5)
    limits.set(ACME, rate="100/s")
    assert (get_gate(harness, ACME).rate, get_gate(harness, ACME).burst) == ("100/s", 10), (
        "another rate has a burst of its own"
    )
    limits.set(ACME, concurrency=None, max_waiting=None)
    view = get_gate(harness, ACME)
    assert (view.concurrency, view.max_waiting, view.when_full, view.weight) == (None, None, "refuse", 4)
    limits.set(ACME, rate=None, weight=1)
    assert find_gate(harness, ACME) is None, "nothing is left in force"


def test_setting_an_unchanged_limit_is_not_audited(harness: LedgerHarness, limits: Limits) -> None:
    for _ in range(3):
        limits.set(ACME, rate="5/s")
    assert len(audit_entries(harness)) == 1


def test_clearing_a_limit_deletes_its_row_and_concurrency_slots(job_queue: QueueHarness, limits: Limits) -> None:
    job_queue.add(3)
    limits.set(ACME, concurrency=5, rate="10/s", burst=10)
    job_queue.claim(3)
    assert count_permits(job_queue.desk) == 3
    limits.clear(ACME, reason="not needed", actor="ada@host")
    assert job_queue.desk.ask("SELECT count(*) FROM @gate") == [(0,)]
    assert count_permits(job_queue.desk) == 0
    assert audit_entries(job_queue.desk)[-1] == ("ada@host", "limit.cleared", "tenant acme", "not needed")
    with pytest.raises(NotFound, match=r"no limit.* tenant acme"):
        limits.clear(ACME)


def test_invalid_limit_is_rejected_and_changes_nothing(harness: LedgerHarness, limits: Limits) -> None:
    invalid_cases: tuple[tuple[Gate, dict[str, Any], str], ...] = (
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
    for gate, options, message in invalid_cases:
        with pytest.raises(InvalidInput, match=message):
            limits.set(gate, **options)
        assert harness.ask("SELECT count(*) FROM @gate") == [(0,)], (gate, options)
        assert audit_entries(harness) == [], (gate, options)


def test_rate_and_concurrency_limits_can_be_set_on_every_kind_of_scope(harness: LedgerHarness, limits: Limits) -> None:
    for kind in GateKind:
        limits.set(Gate(kind, "" if kind is GateKind.ALL else "x"), rate="5/s", concurrency=3)
    assert [view.kind for view in limits.list()] == ["all", "handler", "destination", "tenant", "credential"]


def test_limit_on_a_maximum_length_name_is_stored_and_audited(harness: LedgerHarness, limits: Limits) -> None:
    gate = Gate(GateKind.DESTINATION, "d" * 200)
    limits.set(gate, concurrency=1)
    assert get_gate(harness, gate).concurrency == 1
    assert audit_entries(harness)[0][2] == str(gate)


@pytest.mark.parametrize(
    ("rate", "burst"), [("1/31d", 11), ("1000000/ms", 1_000_000), ("1000000/ms", None), ("1/31d", None)]
)
def test_maximum_rate_and_burst_values_do_not_overflow(
    job_queue: QueueHarness, limits: Limits, rate: str, burst: int | None
) -> None:
    gate_view = limits.set(ACME, rate=rate, burst=burst)
    job_queue.add(20)
    claimed_count = len(job_queue.take(20))
    assert claimed_count == min(20, gate_view.burst or 0)
    assert len(job_queue.take(20)) == min(20 - claimed_count, 0)


# --- the configuration


@pytest.mark.promise("limits-at-run-time")
def test_configured_limits_apply_unless_an_operator_overrides_them(harness: LedgerHarness) -> None:
    configured = {ACME: Limit(FIVE_PER_SECOND), HANDLER: Limit(concurrency=3), ALL: Limit(Rate.parse("100/s"), 20)}
    limits = Limits(harness.ledger, configured)
    limits.set(HANDLER, concurrency=9, actor="ada@host")
    limits.apply()
    assert {view.gate: view.origin for view in limits.list()} == {
        ALL: "configuration",
        HANDLER: "operator",
        ACME: "configuration",
    }
    assert (get_gate(harness, HANDLER).concurrency, get_gate(harness, ACME).rate, get_gate(harness, ALL).burst) == (
        9,
        "5/s",
        20,
    )
    harness.pass_time(SECOND)
    before = harness.ask("SELECT * FROM @gate ORDER BY gate"), audit_entries(harness)
    limits.apply()
    assert (harness.ask("SELECT * FROM @gate ORDER BY gate"), audit_entries(harness)) == before, (
        "repeating it changes nothing"
    )

    limits.clear(HANDLER, actor="ada@host", reason="as it was")
    view = get_gate(harness, HANDLER)
    assert (view.concurrency, view.origin) == (3, "configuration"), "what is configured holds again"
    assert audit_entries(harness)[-1] == ("ada@host", "limit.cleared", "handler job", "as it was")
    with pytest.raises(Conflict, match=r"handler job .*configuration"):
        limits.clear(HANDLER)

    limits.set(ACME, weight=2, actor="ada@host")
    assert (get_gate(harness, ACME).rate, get_gate(harness, ACME).weight, get_gate(harness, ACME).origin) == (
        "5/s",
        2,
        "operator",
    )


@pytest.mark.promise("limits-at-run-time")
def test_configured_destination_name_resolves_to_ids_in_every_tenant(harness: LedgerHarness) -> None:
    """A webhook destination's name stands for its ID, in every tenant that has it; an ID goes before a name."""
    for tenant in ("acme", "other"):
        harness.change(
            "INSERT INTO @destination (destination_id, tenant, name, url, enabled, settings, created_at, updated_at)"
            f" VALUES ('dst_{tenant}', '{tenant}', 'shop', 'https://example.com/', 1, '{{}}', 1, 1)"
        )
    shop, acme_gate, other_gate, smtp_gate = (
        Gate(GateKind.DESTINATION, name) for name in ("shop", "dst_acme", "dst_other", "smtp.example.com")
    )
    ten, two = Limit(concurrency=10), Limit(concurrency=2)
    limits = Limits(harness.ledger, {other_gate: two, shop: ten, smtp_gate: two, ACME: Limit(FIVE_PER_SECOND)})
    limits.apply()
    limits.apply()
    concurrency_by_gate = {view.gate: view.concurrency for view in limits.list()}
    assert concurrency_by_gate == {acme_gate: 10, other_gate: 2, smtp_gate: 2, ACME: None}
    limits.set(acme_gate, concurrency=1)
    limits.clear(acme_gate)
    assert (get_gate(harness, acme_gate).concurrency, get_gate(harness, acme_gate).origin) == (10, "configuration")
    Limits(harness.ledger, {}).apply()
    assert limits.list() == []


def test_limits_removed_from_the_config_are_cleared_but_operator_limits_stay(harness: LedgerHarness) -> None:
    Limits(harness.ledger, {ACME: Limit(FIVE_PER_SECOND), HANDLER: Limit(concurrency=3)}).apply()
    Limits(harness.ledger).set(DEST, concurrency=1)
    Limits(harness.ledger, {HANDLER: Limit(concurrency=4)}).apply()
    assert [(view.gate, view.concurrency) for view in Limits(harness.ledger).list()] == [(HANDLER, 4), (DEST, 1)]
    Limits(harness.ledger, {}).apply()
    assert [view.gate for view in Limits(harness.ledger).list()] == [DEST]


def test_limit_set_by_a_config_file_can_be_cleared_from_a_process_whose_config_lacks_it(harness: LedgerHarness) -> None:
    Limits(harness.ledger, {ACME: Limit(FIVE_PER_SECOND)}).apply()
    Limits(harness.ledger, {}).clear(ACME)
    assert find_gate(harness, ACME) is None


def test_one_invalid_configured_limit_prevents_all_from_being_applied(harness: LedgerHarness) -> None:
    with pytest.raises(InvalidInput, match="weight can"):
        Limits(harness.ledger, {ACME: Limit(FIVE_PER_SECOND), HANDLER: Limit(weight=2)}).apply()
    assert Limits(harness.ledger).list() == []


# --- two at a time


class RaceRunner:
    """A transaction that waits, before it commits, until another one has come up against it."""

    def __init__(self, harness: LedgerHarness) -> None:
        self.desk = harness
        self.ledger: Any = open_ledger(harness.url, "test", harness.clock)
        self._started, self._may_commit = threading.Event(), threading.Event()
        self._pool = ThreadPoolExecutor(2)
        self._first: Future[Any]

    def __enter__(self) -> RaceRunner:
        return self

    def __exit__(self, *exc: object) -> None:
        self._may_commit.set()
        self._pool.shutdown()
        self.ledger.close()

    def during(self, operation: Callable[[Any, int], Any], concurrent_call: Callable[[], Any]) -> tuple[Any, Any]:
        """Do ``concurrent_call`` while ``operation`` is done and not committed. Both results."""

        def run_and_hold(tx: Any, now: int) -> Any:
            result = operation(tx, now)
            self._started.set()
            assert self._may_commit.wait(DEADLINE_S)
            return result

        first = self._pool.submit(self.ledger.transact_sync, run_and_hold)
        while not self._started.wait(0.05):
            assert not first.done(), first.exception()
        second = self._pool.submit(concurrent_call)
        if self.desk.dialect == "postgresql":
            self._wait_for_blocked_lock()
        assert not second.done()
        self._may_commit.set()
        return first.result(DEADLINE_S), second.result(DEADLINE_S)

    def _wait_for_blocked_lock(self) -> None:
        blocked_count_query = (
            "SELECT count(*) FROM pg_locks l JOIN pg_stat_activity a USING (pid)"
            " WHERE NOT l.granted AND l.locktype = 'advisory' AND a.datname = current_database()"
        )
        until(lambda: self.desk.ask(blocked_count_query) != [(0,)])


@pytest.fixture
def race(harness: LedgerHarness) -> Iterator[RaceRunner]:
    with RaceRunner(harness) as runner:
        yield runner


def test_starting_worker_does_not_overwrite_a_concurrent_operator_limit(
    harness: LedgerHarness, race: RaceRunner
) -> None:
    configured = Limits(harness.ledger, {ACME: Limit(concurrency=50)})
    race.during(
        lambda tx, now: limit_scopes.set_limit(tx, now, ACME, Limit(concurrency=1), actor="ada@host"), configured.apply
    )
    assert (get_gate(harness, ACME).concurrency, get_gate(harness, ACME).origin) == (1, "operator")


def test_two_operators_do_not_undo_each_others_changes(
    harness: LedgerHarness, limits: Limits, race: RaceRunner
) -> None:
    race.during(
        lambda tx, now: limit_scopes.set_limit(tx, now, ACME, Limit(FIVE_PER_SECOND), actor="ada@host"),
        lambda: limits.set(ACME, concurrency=2, actor="bo@host"),
    )
    assert (get_gate(harness, ACME).rate, get_gate(harness, ACME).concurrency) == ("5/s", 2)


@pytest.mark.promise("concurrency-never-one-over")
def test_concurrency_limit_set_during_an_uncommitted_claim_counts_the_jobs_of_that_claim(
    job_queue: QueueHarness, limits: Limits, race: RaceRunner
) -> None:
    """On PostgreSQL the limit waits for the claim; its lease has a place when ``limit set`` returns."""
    harness = job_queue.desk
    job_queue.add(10)

    def claim(tx: Any, now: int) -> int:
        if tx.dialect == "sqlite":  # whose ledger has one writer at a time: what counts is what it finds
            return len(tx.rows("SELECT 1"))
        arguments = "$1, ARRAY[$2::bigint], 2, 0, 0, $3, 0, false, false" + ", '{}'" * 9 + ", NULL, NULL"
        claim_sql = f"SELECT seq FROM {{schema}}.reserve({arguments}) WHERE seq IS NOT NULL"
        return len(tx.rows(claim_sql, (harness.worker, identity.compute_route_id(*JOB), LEASE)))

    claimed_count, _ = race.during(claim, lambda: limits.set(ACME, concurrency=3))
    expected_in_use = claimed_count if harness.dialect == "postgresql" else 0
    assert get_gate(harness, ACME).in_use == expected_in_use
    assert len(job_queue.claim(10).leases) == 3 - expected_in_use
    assert count_leases(harness) == 3


# --- places


def test_existing_leases_count_against_a_new_limit(job_queue: QueueHarness, limits: Limits) -> None:
    job_queue.add(10)
    first = job_queue.claim(4).leases
    gate_view = limits.set(DEST, concurrency=5)
    assert (gate_view.in_use, gate_view.utilisation, gate_view.full) == (4, 0.8, False)
    assert len(job_queue.claim(10).leases) == 1
    claimed = job_queue.claim(10)
    assert (claimed.leases, claimed.closed, claimed.full) == ([], True, True)
    assert get_gate(job_queue.desk, DEST).full
    limits.set(DEST, concurrency=2)
    assert (get_gate(job_queue.desk, DEST).in_use, get_gate(job_queue.desk, DEST).utilisation) == (5, 2.5)
    job_queue.end(first[:3])
    assert job_queue.claim(10).leases == []
    job_queue.end(first[3:])
    assert len(job_queue.claim(10).leases) == 1
    assert count_leases(job_queue.desk) == 2


@pytest.mark.parametrize("gate", [ALL, HANDLER, DEST, ACME], ids=str)
def test_concurrency_usage_counts_only_leases_in_the_limits_scope(
    job_queue: QueueHarness, limits: Limits, gate: Gate
) -> None:
    job_queue.add(2)
    job_queue.add(2, tenant="other", destination="other", handler="other")
    job_queue.claim(10, routes=[JOB, ("other", 1)])
    assert limits.set(gate, concurrency=9).in_use == (4 if gate is ALL else 2)


def test_credential_limit_counts_leases_of_all_its_destinations(harness: LedgerHarness, limits: Limits) -> None:
    harness.publish("e", ["d1", "d2", "d3"])

    def register(tx: Any, now: int) -> None:
        for name in ("d1", "d2", "d3"):
            if not destinations.find(tx, name):
                row = destinations.DestinationRow(
                    name, "acme", name, None, "https://a.example", 1, "{}", None, None, now, now
                )
                assert destinations.insert(tx, row, ["order.paid"], POLICY)

    transact(harness, register)
    assert harness.change("UPDATE @destination SET credential = 'shared' WHERE destination_id IN ('d1', 'd3')") == 2
    harness.reserve(3)
    shared = Gate(GateKind.CREDENTIAL, "shared")
    assert limits.set(shared, concurrency=2).in_use == 2
    matching_gates = harness.ledger.read_sync(
        lambda tx: limit_scopes.scopes_for_delivery(tx, harness.now, "webhook", "d1", "acme")
    )
    assert [view.gate for view in matching_gates] == [shared]
    assert (
        harness.ledger.read_sync(lambda tx: limit_scopes.scopes_for_delivery(tx, harness.now, "webhook", "d2", "acme"))
        == []
    )


def test_limits_that_apply_to_a_delivery_are_listed_as_global_then_handler_destination_and_tenant(
    harness: LedgerHarness, limits: Limits
) -> None:
    for gate in (ACME, DEST, ALL, HANDLER, Gate(GateKind.TENANT, "other")):
        limits.set(gate, rate="5/s")
    matching_gates = harness.ledger.read_sync(
        lambda tx: limit_scopes.scopes_for_delivery(tx, harness.now, "job", "acme", "acme")
    )
    assert [view.gate for view in matching_gates] == [ALL, HANDLER, DEST, ACME]


def test_expired_lease_cannot_be_extended_once_its_concurrency_slot_is_reassigned(
    job_queue: QueueHarness, limits: Limits
) -> None:
    harness = job_queue.desk
    job_queue.add(4)
    limits.set(ACME, concurrency=1)
    (lost,) = job_queue.claim(4).leases
    assert job_queue.claim(4).leases == []
    harness.pass_time(LEASE)
    (next_lease,) = job_queue.claim(4).leases
    assert job_queue.extend(lost) == {lost.seq}, "its place is somebody else's"
    assert job_queue.extend(next_lease) == set()
    assert count_leases(harness) == 1
    job_queue.end([lost])
    assert job_queue.claim(4).leases == [], "the late end of a lost lease frees nobody else's place"


def test_expired_lease_extended_in_time_keeps_its_concurrency_slot(job_queue: QueueHarness, limits: Limits) -> None:
    job_queue.add(4)
    limits.set(ACME, concurrency=1)
    (lease,) = job_queue.claim(4).leases
    job_queue.desk.pass_time(LEASE)
    assert job_queue.extend(lease) == set()
    assert job_queue.claim(4).leases == []
    assert count_leases(job_queue.desk) == 1


@pytest.mark.parametrize("extended_first", [True, False])
def test_extending_a_lease_that_expired_before_a_concurrency_limit_was_set_never_exceeds_the_limit(
    job_queue: QueueHarness, limits: Limits, extended_first: bool
) -> None:
    """It may still be extended, as long as nobody has got its place; and then it counts."""
    harness = job_queue.desk
    job_queue.add(4)
    (stalled,) = job_queue.claim(1).leases
    harness.pass_time(LEASE)
    limits.set(ACME, concurrency=1)
    if extended_first:
        assert job_queue.extend(stalled) == set()
        assert job_queue.claim(4).leases == []
    else:
        assert len(job_queue.claim(4).leases) == 1
        assert job_queue.extend(stalled) == {stalled.seq}
    assert count_leases(harness) == 1


def test_retries_under_a_concurrency_limit_do_not_add_rows_to_the_concurrency_slot_table(
    job_queue: QueueHarness, limits: Limits
) -> None:
    job_queue.add(1)
    limits.set(ACME, concurrency=1)
    for _ in range(3):
        (lease,) = job_queue.claim(4).leases
        job_queue.desk.end(lease, BUSY)
        job_queue.desk.pass_time(MINUTE)
    assert lease.attempt == 3
    assert count_permits(job_queue.desk) == 1


# --- places under contention


class Claimers:
    """Processes at one ledger, each with connections of its own, claiming at the same time."""

    def __init__(self, job_queue: QueueHarness, count: int) -> None:
        self.line = job_queue
        self.ledgers = [open_ledger(job_queue.desk.url, "test", job_queue.desk.clock) for _ in range(count)]
        self.workers = [job_queue.desk.register(f"c{n}") for n in range(count)]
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


def claim(ledger: Any, worker: int, claim_size: int) -> list[Any]:
    return list(asyncio.run(ledger.claim(worker, [JOB], LaneDemand(claim_size), LEASE)).leases)


@pytest.mark.slow
@pytest.mark.critical
def test_concurrent_claims_never_exceed_the_limit(job_queue: QueueHarness, limits: Limits) -> None:
    """Nobody ends anything within a round, so that each has exactly as many leases as there are places."""
    rng = random.Random(5)
    job_queue.add(300)
    job_queue.add(300, tenant="other", destination="acme")
    limits.set(DEST, concurrency=5)
    limits.set(ACME, concurrency=3)
    with Claimers(job_queue, 4) as claimers:
        for number in range(12):
            start = threading.Barrier(4)
            wants = [rng.choice((1, 2, 10)) for _ in range(4)]

            def work(ledger: Any, worker: int, start: Any = start, wants: list[int] = wants) -> list[Any]:
                start.wait(DEADLINE_S)
                claimed_leases = []
                for claim_size in wants:
                    claimed_leases += claim(ledger, worker, claim_size)
                return claimed_leases

            leases = [lease for future in claimers.each(work) for lease in future.result(DEADLINE_S)]
            # A gate that another claim has locked may cost a claim its turn; then nobody claims beside it.
            leases += claim(claimers.ledgers[0], claimers.workers[0], 10)
            acme_count = sum(lease.tenant == "acme" for lease in leases)
            assert len(leases) == 5, f"round {number}"
            assert acme_count <= 3, f"round {number}"
            assert count_leases(job_queue.desk) == 5
            job_queue.desk.pass_time(SECOND)
            job_queue.end(leases)
    assert verify(job_queue.desk.ledger).problems == ()


@pytest.mark.full
def test_every_lease_counts_against_the_concurrency_limit_as_queues_empty_and_refill(
    job_queue: QueueHarness, limits: Limits
) -> None:
    """What comes into a flow that a claim has just seen run dry is under its gates, too."""
    harness = job_queue.desk
    limits.set(DEST, concurrency=4)
    permit_count_query = harness.text(
        "SELECT count(*) FROM @permit p JOIN @delivery_state s ON s.seq = p.seq AND s.fence = p.fence"
        " WHERE s.disposition = 1 AND s.leased_by = ?"
    )
    with Claimers(job_queue, 4) as claimers:
        stop = threading.Event()

        def work(ledger: Any, worker: int) -> int:
            completed = 0
            while not stop.is_set():
                leases = claim(ledger, worker, 10)
                ((permit_count,),) = ledger.read_sync(lambda tx: tx.rows(permit_count_query, (worker,)))
                assert permit_count == len(leases)
                asyncio.run(ledger.close_attempts(worker, [harness.closing(lease, OK) for lease in leases]))
                completed += len(leases)
            return completed

        futures = claimers.each(work)
        deadline = time.monotonic() + DEADLINE_S
        for number in range(300):
            job_queue.add(1, tenant="abc"[number % 3], destination="acme")
            harness.pass_time(1000)
            if time.monotonic() > deadline or any(future.done() for future in futures):
                break
        stop.set()
        assert sum(future.result(DEADLINE_S) for future in futures) > 0


@pytest.mark.parametrize("job_queue", ["postgres"], indirect=True)
def test_tenant_without_waiting_jobs_is_allocated_no_share_of_a_claimed_batch(
    job_queue: QueueHarness, limits: Limits
) -> None:
    """PostgreSQL looks flows up, and takes from them, in two statements: between those something may come into one."""
    harness = job_queue.desk
    limits.set(ACME, concurrency=4)
    (seq,) = job_queue.add(1)
    ((route, share, flow),) = harness.ask("SELECT route, share, flow FROM @delivery_state WHERE seq = ?", seq)

    def states_and_quotas() -> tuple[list[int], list[int]]:
        (states,) = harness.ask(
            "SELECT states FROM @gates_over(?, 0, ARRAY[?::bigint, 7], ARRAY[?::bigint, 7], ?, false)",
            *(route, share, flow, harness.now),
        )[0]
        (quota,) = harness.ask(
            "SELECT f_quota FROM @deal(ARRAY[?::bigint, 7], '{1,1}', ?::text::int[], -1, 0, 10, 1, true, false)",
            *(share, "{" + ",".join(map(str, states)) + "}"),
        )[0]
        return states, quota

    assert states_and_quotas() == ([1, 3], [10, 0])
    job_queue.take(1)
    assert states_and_quotas() == ([3, 3], [0, 0])


@pytest.mark.slow
@pytest.mark.promise("limits-at-run-time")
@pytest.mark.parametrize("concurrency", [2, 25])
@pytest.mark.full_except("postgres-2")
def test_limit_set_during_claims_applies_once_set_returns(
    job_queue: QueueHarness, limits: Limits, concurrency: int
) -> None:
    harness = job_queue.desk
    job_queue.add(400)
    with Claimers(job_queue, 3) as claimers:
        stop, has_claimed = threading.Event(), threading.Event()

        def work(ledger: Any, worker: int) -> int:
            claimed_count = 0
            while not stop.is_set():
                claimed_count += len(claim(ledger, worker, 1))
                has_claimed.set()
            return claimed_count

        futures = claimers.each(work)
        assert has_claimed.wait(DEADLINE_S)
        limits.set(ACME, concurrency=concurrency)
        leased_before = count_leases(harness)
        has_claimed.clear()
        assert has_claimed.wait(DEADLINE_S), "they go on claiming"
        stop.set()
        claimed_count = sum(future.result(DEADLINE_S) for future in futures)
        claimed_count += len(claim(claimers.ledgers[0], claimers.workers[0], 100))
    assert count_leases(harness) == claimed_count == max(leased_before, concurrency)


# --- rates


def test_updating_a_limit_refills_its_token_bucket_only_if_the_rate_or_burst_changed(
    job_queue: QueueHarness, limits: Limits
) -> None:
    job_queue.add(40)
    limits.set(ACME, rate="5/s", burst=4)
    assert len(job_queue.take(10)) == 4
    limits.set(ACME, rate="5/s", burst=4, concurrency=100)
    assert job_queue.take(10) == [], "nothing has changed about it"
    limits.set(ACME, rate="6/s", burst=3)
    assert len(job_queue.take(10)) == 3
    limits.set(ACME, burst=6)
    assert len(job_queue.take(10)) == 6
    limits.set(ACME, rate="1/h")
    assert len(job_queue.take(10)) == 1
    view = get_gate(job_queue.desk, ACME)
    assert (view.tokens, view.utilisation) == (0, 1.0)
    assert view.next_token_at == pytest.approx(START + 3600 * SECOND, abs=100), (
        "claims are a microsecond apart at least"
    )


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("rate-within-its-burst")
def test_global_rate_limit_holds_in_every_time_window_across_several_workers(
    job_queue: QueueHarness, limits: Limits
) -> None:
    rng = random.Random(11)
    harness = job_queue.desk
    for tenant in "abc":
        job_queue.add(60, tenant=tenant)
    limits.set(ALL, rate="10/s", burst=3)
    workers = [harness.worker, harness.register("w2"), harness.register("w3")]
    starts: list[int] = []
    while len(starts) < 120:
        harness.pass_time(rng.choice((0, 1_000, 40_000, 150_000, 700_000)))
        starts += [lease.started_at for lease in job_queue.take(rng.choice((1, 5)), worker=rng.choice(workers))]
    for first, begin in enumerate(starts):
        for last in range(first, len(starts)):
            assert last - first + 1 <= 3 + (starts[last] - begin) * 10 / 1e6


# --- blocks, and rows in which nothing is in force


def test_operator_can_unblock_a_destination_throttled_by_429(job_queue: QueueHarness, limits: Limits) -> None:
    harness = job_queue.desk
    job_queue.add(1)
    transact(harness, lambda tx, now: limit_scopes.block(tx, now, DEST, now + MINUTE, "http_429"))
    assert (get_gate(harness, DEST).blocked_until_at, get_gate(harness, DEST).blocked_why) == (
        START + MINUTE,
        "http_429",
    )
    assert job_queue.claim(1).leases == []
    limits.unblock(DEST, reason="they say it is over", actor="ada@host")
    assert find_gate(harness, DEST) is None
    assert len(job_queue.claim(1).leases) == 1
    assert audit_entries(harness) == [("ada@host", "gate.unblocked", "destination acme", "they say it is over")]
    history = harness.ledger.read_sync(lambda tx: limit_scopes.history(tx, DEST))
    assert [(event_name, reason) for _, _, event_name, reason in history] == [
        ("unblocked", "they say it is over"),
        ("blocked", "http_429"),
    ]
    with pytest.raises(NotFound, match="is not blocked"):
        limits.unblock(DEST, reason="again")
    with pytest.raises(InvalidInput, match="reason is required"):
        limits.unblock(DEST, reason="")


def test_lifting_a_429_backoff_and_clearing_a_rate_limit_are_independent(
    harness: LedgerHarness, limits: Limits
) -> None:
    limits.set(DEST, rate="5/s")
    transact(harness, lambda tx, now: limit_scopes.block(tx, now, DEST, now + MINUTE, "http_429"))
    limits.unblock(DEST, reason="over")
    assert (get_gate(harness, DEST).rate, get_gate(harness, DEST).blocked_until_at) == ("5/s", None)
    transact(harness, lambda tx, now: limit_scopes.block(tx, now, DEST, now + MINUTE, "http_429"))
    limits.clear(DEST)
    assert (get_gate(harness, DEST).rate, get_gate(harness, DEST).blocked_until_at) == (None, START + MINUTE)


def test_cleanup_deletes_only_inactive_limit_rows(harness: LedgerHarness, limits: Limits) -> None:
    limits.set(ACME, weight=2)
    transact(harness, lambda tx, now: limit_scopes.block(tx, now, DEST, now + SECOND, "http_429"))
    transact(harness, lambda tx, now: limit_scopes.block(tx, now, HANDLER, now + MINUTE, "http_429"))
    assert transact(harness, limit_scopes.delete_unused) == 0
    harness.pass_time(SECOND)
    assert [view.gate for view in limits.list()] == [HANDLER, ACME], "what is over is not listed until it is tidied"
    assert transact(harness, limit_scopes.delete_unused) == 1
    assert [view.gate for view in limits.list()] == [HANDLER, ACME]
