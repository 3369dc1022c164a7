"""Ceilings on what may wait: what counts, what is refused or flagged, and that a refusal leaves nothing behind."""

import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from tests.support.policies import full_policy
from tests.support.reads_support import BUSY, LEDGERS, OK, POLICY, LedgerHarness, ledger_location, opened
from tests.support.wording import mentions

from redrive.domain import identity
from redrive.domain.delivery import AcceptResult, EnqueueResult, NewDelivery
from redrive.domain.limits import Gate, GateKind, Limit, WhenFull
from redrive.domain.units import HOUR, SECOND
from redrive.errors import LedgerError
from redrive.ledger.base import EnqueueRequest
from redrive.ledger.integrity.verify import verify
from redrive.ledger.limits import limit_scopes
from redrive.ledger.limits.admission import (
    DEFAULT_RETRY_AFTER_US,
    MAX_RETRY_AFTER_US,
    estimate_retry_after_us,
    queue_full_error,
)
from redrive.ledger.maintenance.limit_cleaner import clean_up
from redrive.ledger.queries import timeline
from redrive.ledger.records import format_iso
from redrive.operations.pause.pausing import Pausing

ACME = Gate(GateKind.TENANT, "acme")
TABLES = ("identity", "delivery", "delivery_state", "event", "policy", "transition", "repeat")
MINUTE = 60 * SECOND


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as instance:
        yield instance


only_postgres = pytest.mark.parametrize("harness", ["postgres"], indirect=True)


def set_depth_limit(
    harness: LedgerHarness, gate: Gate, max_waiting: int, when_full: WhenFull = WhenFull.REFUSE
) -> None:
    limit = Limit(max_waiting=max_waiting, when_full=when_full)
    harness.ledger.transact_sync(lambda tx, now: limit_scopes.set_limit(tx, now, gate, limit, actor="ada"))


def accept_batch(harness: LedgerHarness, *items: NewDelivery) -> list[EnqueueResult]:
    results: list[EnqueueResult] = harness.ledger.submit(EnqueueRequest("library", "tests", list(items)), {})
    return results


def row_counts(harness: LedgerHarness) -> dict[str, int]:
    return {table: harness.ask(f"SELECT count(*) FROM @{table}")[0][0] for table in TABLES}


def rejection_counts(harness: LedgerHarness) -> dict[str, int]:
    return dict(
        harness.ask(
            "SELECT code, CAST(sum(count) AS INTEGER) FROM @rejection WHERE code NOT LIKE 'repeat%' GROUP BY code"
        )
    )


# --- what counts ----------------------------------------------------------------------------------------


@pytest.mark.promise("admission-ceilings")
def test_tenant_queue_depth_counts_waiting_deliveries_but_not_running_ones(harness: LedgerHarness) -> None:
    set_depth_limit(harness, ACME, 5)
    harness.enqueue("due")
    harness.enqueue("asleep", delay_us=HOUR)
    harness.enqueue("elsewhere", destination="d2", handler="job2")
    harness.attempt(BUSY, harness.enqueue("retried", handler="job3").seq)
    (held,) = harness.publish("held", ["d1"])
    harness.change(
        "INSERT INTO @destination (destination_id, tenant, name, url, enabled, settings, created_at, updated_at)"
        " VALUES ('d1', 'acme', 'd1', 'https://example.com/', 0, '[]', 0, 0)"
        " ON CONFLICT (destination_id) DO UPDATE SET enabled = 0"
    )
    assert harness.hold("d1", True) == 1
    harness.enqueue("another tenant's", tenant="other", handler="job2")
    refused = harness.enqueue("one too many")
    assert refused.decided is AcceptResult.REFUSED
    assert refused.refusal is not None
    assert refused.refusal[:4] == (ACME, 5, 5, 1)
    (lease,) = harness.reserve(routes=[("job", 1)])
    assert harness.enqueue("room again").decided is AcceptResult.CREATED, "what is being attempted does not wait"
    assert harness.enqueue("full again").decided is AcceptResult.REFUSED
    harness.end(lease, OK)
    assert harness.state(held)["hold"] == 1


def test_queue_depth_limits_are_counted_per_destination_and_across_a_handler(harness: LedgerHarness) -> None:
    set_depth_limit(harness, Gate(GateKind.DESTINATION, "bank"), 1)
    set_depth_limit(harness, Gate(GateKind.HANDLER, "job2"), 2)
    assert harness.enqueue("a", destination="bank").decided is AcceptResult.CREATED
    assert harness.enqueue("b", destination="bank").decided is AcceptResult.REFUSED
    assert harness.enqueue("c", destination="bank", tenant="other").decided is AcceptResult.CREATED
    assert harness.enqueue("d", destination="bank", handler="job2").decided is AcceptResult.CREATED
    assert harness.enqueue("e", destination="shop", handler="job2", delay_us=HOUR).decided is AcceptResult.CREATED
    refused = harness.enqueue("f", handler="job2", tenant="third")
    assert refused.refusal is not None
    assert refused.refusal[:4] == (Gate(GateKind.HANDLER, "job2"), 2, 2, 1)
    assert harness.enqueue("g", destination="bank").refusal[:2] == (Gate(GateKind.DESTINATION, "bank"), 1)  # type: ignore[index]


def test_payload_versions_of_one_handler_share_its_queue_depth_limit(harness: LedgerHarness) -> None:
    set_depth_limit(harness, Gate(GateKind.HANDLER, "job"), 1)
    set_depth_limit(harness, Gate(GateKind.DESTINATION, "bank"), 1)
    assert harness.enqueue("old", handler="job2", destination="bank").decided is AcceptResult.CREATED
    assert (
        harness.enqueue("new", handler="job2", destination="bank", envelope_version=2).decided is AcceptResult.REFUSED
    )
    assert harness.enqueue("old", envelope_version=1).decided is AcceptResult.CREATED
    assert harness.enqueue("new", envelope_version=3).decided is AcceptResult.REFUSED


def test_deliveries_from_an_older_release_count_toward_depth_limits(harness: LedgerHarness) -> None:
    set_depth_limit(harness, Gate(GateKind.DESTINATION, "bank"), 1)
    set_depth_limit(harness, Gate(GateKind.HANDLER, "job2"), 1)
    columns = "seq, available_at, route, flow, lane, priority, disposition, hold, generation, attempt, max_attempts"
    for seq, (handler, destination) in enumerate((("job", "bank"), ("job2", "d")), 1001):
        route, flow = identity.compute_route_id(handler, 1), identity.compute_flow_id(handler, 1, destination, "acme")
        harness.change(
            f"INSERT INTO @delivery_state ({columns}, deadline_at, fence)"
            " VALUES (?, ?, ?, ?, 0, 2, 0, 0, 0, 0, 3, ?, 0)",
            *(seq, harness.now, route, flow, harness.now + HOUR),
        )
    assert harness.enqueue("a", destination="bank").decided is AcceptResult.REFUSED
    assert harness.enqueue("b", handler="job2").decided is AcceptResult.REFUSED


# --- refused --------------------------------------------------------------------------------------------


@pytest.mark.promise("admission-ceilings")
def test_batch_over_the_queue_depth_limit_stores_no_job_and_is_counted_as_one_rejection(harness: LedgerHarness) -> None:
    set_depth_limit(harness, ACME, 2)
    harness.enqueue("a")
    before = row_counts(harness)
    other_policy = full_policy(max_attempts=9, max_age=HOUR)
    results = accept_batch(
        harness, harness.item("a"), harness.item("b", policy=other_policy), harness.item("c", policy=other_policy)
    )
    assert [result.decided for result in results] == [AcceptResult.REFUSED] * 3
    assert results[0].refusal is not None
    assert results[0].refusal[:4] == (ACME, 2, 1, 2), "the one that is there already needs no room"
    assert row_counts(harness) == before
    assert rejection_counts(harness) == {"too_much_waiting": 1}
    accepted = accept_batch(harness, harness.item("a"), harness.item("b", policy=other_policy))
    assert [result.decided for result in accepted] == [AcceptResult.DUPLICATE, AcceptResult.CREATED]
    assert harness.ask("SELECT count(*) FROM @policy")[0][0] == 2, (
        "a policy that a refused call did not leave is stored"
    )


@pytest.mark.promise("admission-ceilings")
def test_duplicate_is_reported_even_when_the_queue_is_full(harness: LedgerHarness) -> None:
    original = harness.enqueue("a")
    harness.publish("e", ["d1", "d2"])
    set_depth_limit(harness, ACME, 1)
    assert harness.enqueue("a") == EnqueueResult(original.seq, original.delivery_id, AcceptResult.DUPLICATE)
    assert harness.enqueue("a", b"[]").decided is AcceptResult.CONFLICT
    assert len(harness.publish("e", ["d1", "d2"])) == 2
    assert harness.enqueue("b").refusal[2] == 2, "counted up to one more than the ceiling"  # type: ignore[index]
    assert rejection_counts(harness) == {"too_much_waiting": 1}


@pytest.mark.parametrize(
    ("gate", "max_waiting"),
    [(ACME, 2), (Gate(GateKind.DESTINATION, "d1"), 1), (Gate(GateKind.HANDLER, "webhook"), 2)],
    ids=["tenant", "destination", "handler"],
)
def test_one_full_queue_rejects_the_whole_publish(harness: LedgerHarness, gate: Gate, max_waiting: int) -> None:
    harness.publish("e1", ["d1", "d2"])
    set_depth_limit(harness, gate, max_waiting)
    before = row_counts(harness)
    assert harness.publish("e2", ["d1", "d3"]) == []
    assert row_counts(harness) == before
    assert rejection_counts(harness) == {"too_much_waiting": 1}
    assert len(harness.publish("e1", ["d1", "d2"])) == 2
    if gate.kind is GateKind.DESTINATION:
        assert len(harness.publish("e3", ["d3"])) == 1


def test_batch_larger_than_the_depth_limit_is_not_retryable(harness: LedgerHarness) -> None:
    set_depth_limit(harness, ACME, 2)
    result = accept_batch(harness, *(harness.item(f"k{n}") for n in range(3)))[0]
    assert result.refusal is not None
    assert result.refusal[1:5] == (2, 0, 3, None)
    error = queue_full_error(result.refusal, "enqueued")
    assert (error.retryable, error.retry_after_s, error.http_status, error.exit_status) == (False, None, 429, 1)
    assert "split it" in str(error.hint)
    assert [r.decided for r in accept_batch(harness, harness.item("k0"), harness.item("k1"))] == [
        AcceptResult.CREATED
    ] * 2


def test_cleared_depth_limit_rejects_nothing(harness: LedgerHarness) -> None:
    set_depth_limit(harness, ACME, 1)
    harness.enqueue("a")
    assert harness.enqueue("b").decided is AcceptResult.REFUSED
    harness.ledger.transact_sync(lambda tx, now: limit_scopes.set_limit(tx, now, ACME, Limit(), actor="ada"))
    assert harness.enqueue("b").decided is AcceptResult.CREATED


def test_retry_after_is_estimated_from_recent_throughput(harness: LedgerHarness) -> None:
    set_depth_limit(harness, ACME, 10)
    accept_batch(harness, *(harness.item(f"k{n}") for n in range(10)))

    def expected(key: str, **fields: Any) -> int | None:
        refusal = accept_batch(harness, *(harness.item(f"{key}{n}", **fields) for n in range(4)))[0].refusal
        assert refusal is not None
        return refusal.room_us

    assert expected("a") == DEFAULT_RETRY_AFTER_US
    minute = harness.now - MINUTE
    for worker in (1, 2):
        harness.change(
            "INSERT INTO @worker_minute (minute, worker, claims, empty, lock_wait, attempts, busy)"
            " VALUES (?, ?, 1, 0, 0, 60, 0)",
            *(minute, worker),
        )
        harness.change(
            "INSERT INTO @tenant_minute (minute, worker, tenant, served, dwell, dwell_max) VALUES (?, ?, ?, 6, 0, 0)",
            *(minute, worker, "acme"),
        )
    assert expected("b") == 20 * SECOND, "four have to go, and twelve of this tenant's went in a minute"
    set_depth_limit(harness, Gate(GateKind.HANDLER, "job2"), 3)
    accept_batch(harness, *(harness.item(f"h{n}", handler="job2", tenant="other") for n in range(3)))
    refusal = harness.enqueue("h3", handler="job2", tenant="other").refusal
    assert refusal is not None
    assert refusal.room_us == SECOND, "of a handler by what all did: 120 in a minute"
    assert "about 1 s" in str(queue_full_error(refusal, "enqueued").hint)


@pytest.mark.promise("admission-ceilings")
def test_retry_delay_suggested_for_a_full_queue_accounts_for_pauses_and_unknown_throughput(
    harness: LedgerHarness,
) -> None:
    """Nothing leaves a ceiling while a pause or a block stands over it."""
    set_depth_limit(harness, ACME, 1)
    set_depth_limit(harness, Gate(GateKind.HANDLER, "job2"), 1)
    harness.enqueue("a")
    harness.enqueue("a", handler="job2", tenant="other")

    def retry_hint(seconds: float, **fields: Any) -> str:
        refusal = harness.enqueue("b", **fields).refusal
        assert refusal is not None
        error = queue_full_error(refusal, "enqueued")
        assert error.retry_after_s == seconds
        return str(error.hint).removeprefix("nothing was enqueued; ")

    unknown = r"not known.* 5 s"
    assert re.search(unknown, retry_hint(5)), "no worker has done anything"
    harness.change(
        "INSERT INTO @worker_minute (minute, worker, claims, empty, lock_wait, attempts, busy)"
        " VALUES (?, 1, 1, 0, 0, 60, 0)",
        harness.now - MINUTE,
    )
    harness.change(
        "INSERT INTO @tenant_minute (minute, worker, tenant, served, dwell, dwell_max) VALUES (?, 1, ?, 6, 0, 0)",
        *(harness.now - MINUTE, "acme"),
    )
    assert "about 10 s" in retry_hint(10)
    pausing = Pausing(harness.ledger)
    pausing.pause(ACME, reason="x")
    assert re.search(unknown, retry_hint(5)), "nobody knows when it is resumed"
    pausing.pause(ACME, reason="x", for_us=2 * MINUTE, replace=True)
    resumes_at = format_iso(pausing.active_pauses().pauses[0].until_at or 0)[:19]
    assert f"until {resumes_at}Z" in retry_hint(pytest.approx(120, abs=0.1))
    assert "about 1 s" in retry_hint(1, handler="job2", tenant="other")
    pausing.resume(ACME, reason="x")
    pausing.pause(Gate(GateKind.ALL), reason="x", for_us=24 * 60 * MINUTE)
    assert "paused" in retry_hint(3600)
    assert "paused" in retry_hint(3600, handler="job2", tenant="other")


def test_retry_delay_suggested_for_a_full_queue_has_a_default_a_minimum_and_a_maximum() -> None:
    assert estimate_retry_after_us(10, None, MINUTE) == estimate_retry_after_us(10, 0, MINUTE) == DEFAULT_RETRY_AFTER_US
    assert estimate_retry_after_us(1, 1_000_000, MINUTE) == SECOND
    assert estimate_retry_after_us(1_000_000, 1, MINUTE) == MAX_RETRY_AFTER_US
    assert estimate_retry_after_us(7, 2, MINUTE) == 210 * SECOND


# --- flagged --------------------------------------------------------------------------------------------


@pytest.mark.promise("admission-ceilings")
def test_non_rejecting_queue_depth_limit_accepts_excess_jobs_and_notes_it_in_their_history(
    harness: LedgerHarness,
) -> None:
    set_depth_limit(harness, ACME, 2, WhenFull.FLAG)
    results = accept_batch(harness, *(harness.item(f"k{n}") for n in range(4)))
    assert {result.decided for result in results} == {AcceptResult.CREATED}
    marks = harness.ask("SELECT seq, kind, at, reason FROM @transition ORDER BY seq")
    assert [mark[:3] for mark in marks] == [(result.seq, "over_ceiling", harness.now) for result in results[2:4]]
    assert mentions(marks[0][3], "tenant acme: 2", "limit 2")
    assert mentions(marks[1][3], "tenant acme: more than 2", "limit 2")
    assert rejection_counts(harness) == {"over_ceiling": 2}
    entries = harness.ledger.read_sync(lambda tx: timeline.timeline(tx, results[2].seq))
    (flagged,) = entries[1:]
    assert flagged.kind == "over_ceiling"
    assert mentions(flagged.text, "queue depth", marks[0][3])
    assert harness.enqueue("k3").decided is AcceptResult.DUPLICATE
    assert harness.ask("SELECT count(*) FROM @transition") == [(2,)]
    harness.attempt(OK)
    report = verify(harness.ledger)
    assert report.ok, report.problems


def test_batch_is_rejected_when_it_exceeds_both_a_rejecting_and_a_non_rejecting_queue_depth_limit(
    harness: LedgerHarness,
) -> None:
    set_depth_limit(harness, ACME, 1, WhenFull.FLAG)
    set_depth_limit(harness, Gate(GateKind.HANDLER, "job"), 2)
    before = row_counts(harness)
    results = accept_batch(harness, *(harness.item(f"k{n}") for n in range(3)))
    assert results[0].refusal[0].kind is GateKind.HANDLER  # type: ignore[index]
    assert row_counts(harness) == before
    assert rejection_counts(harness) == {"too_much_waiting": 1}


# --- shares and stages ----------------------------------------------------------------------------------


def test_delivery_row_stores_a_hash_of_its_tenant_name_and_whether_it_is_due_in_the_future(
    harness: LedgerHarness,
) -> None:
    seqs = {
        "due": harness.enqueue("due").seq,
        "past": harness.enqueue("past", available_at=harness.now - SECOND).seq,
        "delayed": harness.enqueue("delayed", delay_us=1).seq,
        "at": harness.enqueue("at", available_at=harness.now + SECOND, tenant="caf\u00e9").seq,
        "event": harness.publish("e", ["d1"])[0],
    }
    stored = {
        name: harness.ask("SELECT share, stage FROM @delivery_state WHERE seq = ?", seq)[0]
        for name, seq in seqs.items()
    }
    acme, cafe = identity.compute_share_id("acme"), identity.compute_share_id("caf\u00e9")
    assert stored == {"due": (acme, 0), "past": (acme, 0), "delayed": (acme, 1), "at": (cafe, 1), "event": (acme, 0)}


# --- what it costs --------------------------------------------------------------------------------------


def test_depth_is_not_counted_when_no_limit_is_set(harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    def counting(*arguments: Any) -> int:
        raise AssertionError("it counted")

    harness.ledger.transact_sync(
        lambda tx, now: limit_scopes.set_limit(tx, now, ACME, Limit(concurrency=1), actor="ada")
    )
    if harness.dialect == "sqlite":
        monkeypatch.setattr("redrive.ledger.sqlite.admit._waiting", counting)
    else:
        harness.change("DROP FUNCTION @admit")
    assert harness.enqueue("a").decided is AcceptResult.CREATED
    assert len(harness.publish("e", ["d1"])) == 1
    set_depth_limit(harness, ACME, 5)
    with pytest.raises((AssertionError, LedgerError)):
        harness.enqueue("b")


# --- many callers at once, on PostgreSQL ----------------------------------------------------------------


@pytest.mark.slow
@only_postgres
def test_of_enqueues_batched_together_only_those_over_the_depth_limit_are_rejected(harness: LedgerHarness) -> None:
    from redrive.ledger.postgres import accept

    set_depth_limit(harness, ACME, 3)
    set_depth_limit(harness, Gate(GateKind.DESTINATION, "bank"), 1)
    harness.enqueue("a")
    strict = full_policy(max_attempts=7, max_age=HOUR)
    calls = [
        [harness.item("b1"), harness.item("b2"), harness.item("b3", policy=strict)],
        [harness.item("c1", destination="bank")],
        [harness.item("d1", destination="bank"), harness.item("d2")],
        [harness.item("a")],
        [harness.item("e", tenant="other")],
        [harness.item("a", b"[]")],
        [harness.item("f")],
        [harness.item("g")],
    ]
    orders = [EnqueueRequest("library", "tests", items) for items in calls]
    policies = {p.version: p.spec() for p in (POLICY, strict)}
    results_by_call = harness.ledger.transact_sync(
        lambda tx, now: accept.write_requests(tx, "test", orders, 0, policies)
    )
    assert ["".join(sorted({result.decided.value[0] for result in results})) for results in results_by_call] == [
        *("r", "c", "r", "d", "c"),
        *("c", "c", "r"),
    ], "refused, created, duplicate, conflict by their first letters"
    assert results_by_call[5][0].decided is AcceptResult.CONFLICT
    assert [results[0].refusal and results[0].refusal.gate.kind.label for results in results_by_call] == [
        *("tenant", None, "tenant", None, None),
        *(None, None, "tenant"),
    ]
    assert rejection_counts(harness) == {"too_much_waiting": 3}
    assert harness.ask("SELECT count(*) FROM @policy WHERE version = ?", strict.version) == [(0,)]
    assert harness.ask("SELECT count(*) FROM @delivery WHERE tenant = 'acme'") == [(3,)]


@pytest.mark.slow
@pytest.mark.critical
@only_postgres
def test_concurrent_producers_overshoot_by_at_most_their_in_flight_calls(harness: LedgerHarness) -> None:
    set_depth_limit(harness, ACME, 20)
    with ThreadPoolExecutor(8) as threads:
        results = list(threads.map(lambda n: harness.enqueue(f"k{n}").decided, range(100)))
    created = results.count(AcceptResult.CREATED)
    assert created + results.count(AcceptResult.REFUSED) == 100
    assert 20 <= created <= 27
    assert rejection_counts(harness) == {"too_much_waiting": 100 - created}


@only_postgres
def test_rejection_counters_of_closed_database_sessions_are_merged(harness: LedgerHarness) -> None:
    rows_query = "SELECT 'x', 10000000 + n, 2 FROM generate_series(1, 1001) n"
    harness.change(f"INSERT INTO @rejection (code, session, count) {rows_query}")
    assert clean_up(harness.ledger)
    assert harness.ask("SELECT code, session, count FROM @rejection WHERE code = 'x'") == [("x", 0, 2002)]
    assert not clean_up(harness.ledger)
