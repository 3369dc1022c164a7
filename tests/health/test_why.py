"""Why nothing is happening, and figures: on every ledger, from what claims and operators left there."""

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.support.policies import full_policy
from tests.support.reads_support import (
    BUSY,
    LEDGERS,
    OK,
    POLICY,
    REFUSED,
    SHUTDOWN,
    START,
    LedgerHarness,
    ledger_location,
    opened,
)
from tests.support.wording import mentions

from redrive.domain.delivery import HoldReason
from redrive.domain.identity import to_text
from redrive.domain.limits import FOREVER, Gate, GateKind, Limit, Rate
from redrive.domain.policy import Jitter
from redrive.domain.units import HOUR, SECOND
from redrive.errors import InvalidInput, NotFound
from redrive.health import capacity
from redrive.health.blockers.wording import format_relative_time
from redrive.health.why import Insight, StatusExplanation
from redrive.ledger.limits import limit_scopes
from redrive.ledger.records import NONE, Count
from redrive.ledger.stats import fleet, status
from redrive.ledger.stats.fairness import FleetStatistics
from redrive.ledger.stats.load import Load, LoadMeter
from redrive.ledger.tables import destinations

MINUTE = 60 * SECOND
ALL = Gate(GateKind.ALL)
ACME, JOB, DEST = Gate(GateKind.TENANT, "acme"), Gate(GateKind.HANDLER, "job"), Gate(GateKind.DESTINATION, "job")


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


def why(
    harness: LedgerHarness, target: str | None = None, *, heartbeat: bool = True, **filters: Any
) -> StatusExplanation:
    """Asked right after the workers' heartbeat."""
    if heartbeat:
        harness.change("UPDATE @worker SET seen_at = ?", harness.now)
    return Insight(harness.ledger).why(target, **filters)


def figures(harness: LedgerHarness, window_us: int = 5 * MINUTE) -> FleetStatistics:
    return Insight(harness.ledger).statistics(window_us)


def set_limit(harness: LedgerHarness, gate: Gate, **options: Any) -> None:
    harness.ledger.transact_sync(
        lambda tx, now: limit_scopes.set_limit(tx, now, gate, Limit(**options), actor="ops@host")
    )


def insert_gate(harness: LedgerHarness, gate: Gate, **columns: Any) -> None:
    """A gate's row with these columns, as pauses, blocks and breakers leave it."""
    names, values = ["kind", "name", *columns], [int(gate.kind), gate.name, *columns.values()]
    harness.change(f"INSERT INTO @gate ({', '.join(names)}) VALUES ({', '.join('?' * len(values))})", *values)


def pause(harness: LedgerHarness, scope: Gate, until: int | None, *, stops_age: bool = False) -> None:
    row = (int(scope.kind), scope.name, int(stops_age), harness.now, until, "ops@host", "deploy at acme")
    harness.change(
        "INSERT INTO @pause (kind, name, stops_age, paused_at, until_at, actor, reason) VALUES (?, ?, ?, ?, ?, ?, ?)",
        *row,
    )
    ((number,),) = harness.ask("SELECT max(pause) FROM @pause")
    insert_gate(harness, scope, pause=number, paused_until=FOREVER if until is None else until)


def record_gate_event(harness: LedgerHarness, scope: Gate, event_name: str, reason: str) -> None:
    harness.ledger.transact_sync(lambda tx, now: limit_scopes.record_event(tx, now, scope, event_name, reason))


def enqueue_one(harness: LedgerHarness, key: str = "k1", **options: Any) -> str:
    return to_text("dlv", harness.enqueue(key, **options).delivery_id)


def codes(explanation: StatusExplanation) -> list[str]:
    return [explanation.code, *(reason.code for reason in explanation.also)]


# --- one delivery ------------------------------------------------------------------------------------


@pytest.mark.promise("why")
def test_pause_explanation_names_the_actor_start_and_end(harness: LedgerHarness) -> None:
    delivery = enqueue_one(harness)
    pause(harness, ACME, harness.now + HOUR)
    harness.pass_time(3 * MINUTE)
    explanation = why(harness, delivery)
    assert mentions(
        explanation.text,
        "tenant acme",
        "ops@host",
        "08:00:00Z (3 min ago)",
        "deploy at acme",
        "09:00:00Z (in 57 min)",
        at_start=True,
    )
    assert (explanation.code, explanation.since_at, explanation.until_at) == ("paused", START, START + HOUR)
    assert explanation.delivery == delivery


@pytest.mark.promise("why")
def test_indefinite_pause_outranks_every_timed_cause(harness: LedgerHarness) -> None:
    delivery = enqueue_one(harness, delay_us=10 * MINUTE)
    pause(harness, ALL, None)
    insert_gate(harness, DEST, blocked_at=harness.now, blocked_until=harness.now + MINUTE, blocked_why="http_429")
    explanation = why(harness, delivery)
    assert "everything is paused by ops@host" in explanation.text
    assert "resumed manually" in explanation.text
    assert codes(explanation) == ["paused", "not_due", "blocked", "age"]


@pytest.mark.promise("why")
def test_longest_lasting_cause_of_a_delay_is_listed_first(harness: LedgerHarness) -> None:
    delivery = enqueue_one(harness, delay_us=10 * MINUTE)
    pause(harness, ACME, harness.now + 5 * MINUTE)
    assert codes(why(harness, delivery)) == ["not_due", "paused"]
    harness.pass_time(5 * MINUTE)
    assert codes(why(harness, delivery)) == ["not_due"], "the pause is over"


def test_explanation_says_deliveries_do_not_expire_in_a_pause_that_freezes_expiry(harness: LedgerHarness) -> None:
    delivery = enqueue_one(harness)
    pause(harness, ACME, None, stops_age=True)
    explanation = why(harness, delivery)
    assert codes(explanation) == ["paused"]
    assert "max_age is suspended" in explanation.text


@pytest.mark.promise("why")
def test_retry_explanation_shows_time_attempt_jitter_and_last_error(harness: LedgerHarness) -> None:
    policy = full_policy(POLICY, max_attempts=7, jitter=Jitter.FULL, base=4 * SECOND)
    delivery = enqueue_one(harness, policy=policy)
    harness.kill([BUSY, BUSY])
    ((due,),) = harness.ask("SELECT available_at FROM @delivery_state")
    explanation = why(harness, delivery)
    assert explanation.text == (
        f"next attempt 2027-01-15 08:00:{(due - START) / SECOND:04.1f}Z ({format_relative_time(due, harness.now)})"
        " (attempt 3 of 7, full jitter, http_5xx 503)"
    )
    assert (explanation.code, explanation.until_at) == ("retry", due)


def test_explanation_says_when_a_job_is_scheduled_for_later_or_was_requeued_by_a_shutdown(
    harness: LedgerHarness,
) -> None:
    delivery = enqueue_one(harness, delay_us=90 * SECOND)
    assert mentions(why(harness, delivery).text, "scheduled", "2027-01-15 08:01:30Z (in 1 min 30 s)", "1 of 3")
    harness.attempt(SHUTDOWN)
    explanation = why(harness, delivery)
    assert explanation.code == "put_off"
    assert mentions(explanation.text, "1 of 3", "deferred once", "shutdown")


def test_explanation_says_a_destination_that_returned_429_is_rate_limiting(harness: LedgerHarness) -> None:
    delivery = enqueue_one(harness)
    harness.ledger.transact_sync(lambda tx, now: limit_scopes.block(tx, now, DEST, now + 30 * SECOND, "http_429"))
    explanation = why(harness, delivery)
    assert mentions(explanation.text, "destination job", "rate limiting", "08:00:30Z (in 30 s)", "http_429")
    assert (explanation.code, explanation.until_at) == ("blocked", START + 30 * SECOND)
    harness.pass_time(30 * SECOND)
    assert why(harness, delivery).code == "in_line", "it is over"


def test_open_breaker_explanation_shows_the_cause_and_next_probe(harness: LedgerHarness) -> None:
    delivery = enqueue_one(harness)
    record_gate_event(harness, DEST, "opened", "48 of 50 attempts failed within 30 s")
    insert_gate(
        harness, DEST, breaker=1, breaker_since=harness.now, breaker_until=harness.now + 30 * SECOND, breaker_opens=1
    )
    harness.pass_time(20 * SECOND)
    explanation = why(harness, delivery)
    assert explanation.code == "breaker_open"
    assert mentions(
        explanation.text, "destination job open", "08:00:00Z (20 s ago)", "48 of 50", "trial", "08:00:30Z (in 10 s)"
    )
    harness.change("UPDATE @gate SET breaker = 2, breaker_until = ?", harness.now + 40 * SECOND)
    record_gate_event(harness, DEST, "half_open", "cooldown ended: sending a trial delivery")
    explanation = why(harness, delivery)
    assert explanation.code == "breaker_half_open"
    assert "half-open since" in explanation.text
    assert mentions(explanation.text, "48 of 50", "trial")
    assert "by 2027-01-15 08:01:00Z (in 40 s)" in explanation.text


@pytest.mark.promise("why")
def test_exhausted_rate_limit_shows_the_next_token_time(harness: LedgerHarness) -> None:
    set_limit(harness, ACME, rate=Rate.parse("5/s"), burst=1)
    harness.enqueue("k0")
    assert len(harness.reserve(1)) == 1
    delivery = enqueue_one(harness)
    explanation = why(harness, delivery)
    assert (explanation.code, explanation.until_at) == ("rate", START + 200_000)
    assert all(fact in explanation.text for fact in ("tenant acme", "5/s", "in 0.2 s"))
    harness.pass_time(200_000)
    assert why(harness, delivery).code == "in_line"


def test_explanation_of_a_saturated_concurrency_limit_shows_usage_and_the_oldest_lease_start(
    harness: LedgerHarness,
) -> None:
    set_limit(harness, ALL, concurrency=2)
    for key in ("a", "b"):
        harness.enqueue(key)
    assert len(harness.reserve(2)) == 2
    harness.pass_time(10 * SECOND)
    explanation = why(harness, enqueue_one(harness))
    assert explanation.code == "concurrency"
    assert mentions(explanation.text, "everything", "2 of 2", "08:00:00Z (10 s ago)")


def test_held_delivery_shows_the_actor_and_reason(harness: LedgerHarness) -> None:
    delivery = enqueue_one(harness, destination="d1", handler="webhook")
    assert harness.hold("d1", True) == 1
    harness.change("UPDATE @delivery_state SET hold = ?", int(HoldReason.OPERATOR))
    explanation = why(harness, delivery)
    assert explanation.code == "held"
    assert all(fact in explanation.text for fact in ("by ada", "2027-01-15 08:00:00.0Z", "(maintenance)"))


def register_destination(
    harness: LedgerHarness, name: str, destination_id: str, tenant: str = "acme", **options: Any
) -> None:
    def operation(tx: Any, now: int) -> None:
        row = (destination_id, tenant, name, None, "https://example.com/", 1, "{}", None, None, now, now)
        assert destinations.insert(tx, destinations.DestinationRow(*row), ["**"], POLICY)
        if options:
            destinations.set_enabled(tx, destination_id, False, now, options["why"])

    harness.ledger.transact_sync(operation)


def test_a_disabled_destination_is_named_with_its_reason(harness: LedgerHarness) -> None:
    register_destination(harness, "orders", "dst_1", why="410 Gone")
    delivery = enqueue_one(harness, destination="dst_1", handler="webhook", hold=HoldReason.DESTINATION_DISABLED)
    explanation = why(harness, delivery)
    assert explanation.code == "disabled"
    assert mentions(explanation.text, "orders", "08:00:00.0Z (now)", "410 Gone", "redrive resume --destination orders")
    assert mentions(why(harness, "orders").text, "1 held", "disabled", "destination orders")


def test_delivery_without_a_matching_worker_is_explained(harness: LedgerHarness) -> None:
    delivery = enqueue_one(harness, handler="report")
    assert mentions(why(harness, delivery).text, "no running worker", "handler report", "version 1")
    harness.pass_time(HOUR // 2)
    assert mentions(why(harness, delivery, heartbeat=False).text, "no worker", "redrive up")


def test_due_delivery_shows_its_queue_position_and_competing_tenants(harness: LedgerHarness) -> None:
    for n in range(3):
        harness.enqueue(f"k{n}")
    delivery = enqueue_one(harness, "k3")
    other_delivery = enqueue_one(harness, "z", tenant="zeta")
    explanation = why(harness, delivery)
    assert explanation.code == "in_line"
    assert mentions(explanation.text, "08:00:00.0Z (now)", "behind 3", "tenant acme", "job", "1 other tenant")
    assert mentions(why(harness, other_delivery).text, "first", "tenant zeta")


def test_explanation_says_when_all_worker_slots_are_busy(harness: LedgerHarness) -> None:
    harness.change("UPDATE @worker SET slots = 2")
    for key in ("a", "b"):
        harness.enqueue(key)
    delivery = enqueue_one(harness)
    assert "slots" not in why(harness, delivery).text
    assert len(harness.reserve(2)) == 2
    assert why(harness, delivery).text.endswith("; all 2 slots are busy")


def test_explanation_says_when_a_delivery_waits_for_an_isolated_process(harness: LedgerHarness) -> None:
    delivery = enqueue_one(harness)
    harness.change("UPDATE @delivery_state SET stage = 2")
    explanation = why(harness, delivery)
    assert explanation.code == "solo"
    assert "isolated process" in explanation.text


def test_running_delivery_shows_its_worker_and_lease_until_it_is_lost(harness: LedgerHarness) -> None:
    delivery = enqueue_one(harness)
    harness.reserve(1)
    harness.pass_time(SECOND)
    explanation = why(harness, delivery)
    assert explanation.code == "running"
    assert mentions(explanation.text, "w1", "08:00:00.0Z (1.0 s ago)", "1 of 3", "lease", "08:00:30Z (in 29 s)")
    harness.pass_time(MINUTE)
    assert why(harness, delivery).code == "lost"


@pytest.mark.slow
def test_finished_delivery_shows_how_it_ended(harness: LedgerHarness) -> None:
    refused, delivered, cancelled = enqueue_one(harness, "a"), enqueue_one(harness, "b"), enqueue_one(harness, "c")
    harness.attempt(REFUSED)
    harness.attempt(OK)
    ((seq,),) = harness.ask("SELECT seq FROM @delivery_state WHERE disposition = 0")
    harness.cancel(seq)
    assert "2027-01-15 08:00:00Z" in why(harness, refused).text
    assert all(part in why(harness, refused).text for part in ("permanent", "1 of 3", "http_400", "no replay"))
    assert "attempt 1 of 3" in why(harness, delivered).text
    assert why(harness, cancelled).text.startswith("cancelled by ada ")
    assert [why(harness, d).code for d in (refused, delivered, cancelled)] == ["dead", "delivered", "cancelled"]


@pytest.mark.parametrize("status", [500, 503])
def test_ambiguous_dead_letter_warns_that_it_may_have_taken_effect(harness: LedgerHarness, status: int) -> None:
    delivery = enqueue_one(harness)
    harness.kill([replace(BUSY, status=status)] * 3)
    assert all(part in why(harness, delivery).text for part in (f"http_{status}", "may have taken effect", "no replay"))


def test_max_age_is_reported_when_it_comes_before_the_pause_ends(harness: LedgerHarness) -> None:
    delivery = enqueue_one(harness)
    pause(harness, ACME, harness.now + 2 * HOUR)
    explanation = why(harness, delivery)
    assert codes(explanation) == ["paused", "age"]
    assert explanation.also[0].until_at == START + HOUR
    harness.pass_time(HOUR)
    assert codes(why(harness, delivery))[0] == "expired"


def test_max_age_warning_names_the_expiring_delivery(harness: LedgerHarness) -> None:
    delivery = enqueue_one(harness)
    harness.enqueue("k2")
    pause(harness, ACME, harness.now + 2 * HOUR)
    assert why(harness, delivery).also[0].text.startswith("the delivery reaches max_age ")
    queries: list[dict[str, Any]] = [{"destination": "job"}, {"tenant": "acme"}, {"handler": "job"}, {}]
    for filters in queries:
        (age_warning,) = [reason.text for reason in why(harness, **filters).also if reason.code == "age"]
        assert age_warning.startswith(f"{delivery} reaches max_age "), age_warning
        assert age_warning.endswith("age_exhausted"), age_warning


def test_status_lists_open_breakers_and_throttled_destinations_with_reasons(harness: LedgerHarness) -> None:
    def closed() -> tuple[list[str], int, list[str]]:
        status_view = harness.ledger.read_sync(lambda tx: status.status(tx, harness.now, host_now=harness.now))
        return (
            [view.name for view in status_view.closed],
            status_view.closed_total,
            Insight(harness.ledger).describe_blocks(status_view.closed, harness.now),
        )

    set_limit(harness, ACME, rate=Rate.parse("5/s"), burst=1)
    assert closed() == ([], 0, []), "a limit closes nothing"
    harness.ledger.transact_sync(lambda tx, now: limit_scopes.block(tx, now, DEST, harness.now + MINUTE, "http_429"))
    insert_gate(
        harness, JOB, breaker=1, breaker_since=harness.now, breaker_until=harness.now + 2 * MINUTE, breaker_opens=1
    )
    names, total, (breaker, block) = closed()
    assert (names, total) == (["job", "job"], 2)
    assert mentions(breaker, "circuit breaker", "handler job open", at_start=True)
    assert mentions(block, "destination job", "rate limiting", at_start=True)
    harness.pass_time(MINUTE)
    assert closed()[0] == ["job"], "the block is over"
    harness.change("UPDATE @gate SET breaker = 0")
    assert closed() == ([], 0, [])


@pytest.mark.promise("overload-is-said")
def test_status_lists_the_first_twenty_blocked_destinations_and_the_total(harness: LedgerHarness) -> None:
    for number in range(25):
        insert_gate(
            harness,
            Gate(GateKind.DESTINATION, f"d{number:02}"),
            blocked_at=harness.now,
            blocked_until=harness.now + MINUTE,
        )
    status_view = harness.ledger.read_sync(lambda tx: status.status(tx, harness.now, host_now=harness.now))
    assert [view.name for view in status_view.closed] == [f"d{number:02}" for number in range(20)]
    assert status_view.closed_total == 25


# --- many deliveries ---------------------------------------------------------------------------------


@pytest.mark.full_except("sqlite")
def test_tenant_explanation_shows_counts_and_why_its_oldest_delivery_waits(harness: LedgerHarness) -> None:
    for n in range(3):
        harness.enqueue(f"k{n}")
    harness.enqueue("later", delay_us=MINUTE)
    harness.enqueue("other", tenant="zeta")
    explanation = why(harness, "acme")
    assert (explanation.kind, explanation.code) == ("tenant", "in_line")
    assert mentions(explanation.text, "3 due", "1 scheduled", "tenant acme")
    assert {item.state: item.count for item in explanation.live} == {"due": Count(3), "later": Count(1)}
    assert mentions(why(harness, handler="job").text, "4 due", "1 scheduled", "handler job")
    assert mentions(why(harness).text, "4 due", "1 scheduled", "all tenants")
    oldest = why(harness, "acme").delivery
    pause(harness, DEST, None)
    paused_explanation = why(harness, destination="job")
    assert (paused_explanation.code, paused_explanation.text.partition(" since")[0]) == (
        "paused",
        "destination job is paused by ops@host",
    )
    queries: list[dict[str, Any]] = [{"tenant": "acme"}, {"handler": "job"}, {}]
    for filters in queries:
        paused_explanation = why(harness, **filters)
        assert mentions(
            paused_explanation.text, "the oldest", f"{oldest}", "destination job", "paused", "ops@host", at_start=True
        )
        assert paused_explanation.code == "paused"


@pytest.mark.promise("why")
def test_global_pause_is_listed_before_causes_that_affect_one_delivery(harness: LedgerHarness) -> None:
    held = enqueue_one(harness)
    harness.change("UPDATE @delivery_state SET hold = ?", int(HoldReason.OPERATOR))
    assert why(harness, destination="job").text.startswith(f"the oldest, {held}, is held by an operator")
    pause(harness, ALL, harness.now + MINUTE)
    for filters in ({"destination": "job"}, {}):
        explanation = why(harness, **filters)
        assert explanation.text.startswith("everything is paused by ops@host since "), explanation.text
        assert explanation.also[0].text.startswith(f"{held} is held by an operator")
    assert codes(why(harness, held))[0] == "held", "of itself it is the cause that lasts longest"


def test_tenant_with_nothing_waiting_still_reports_its_pause(harness: LedgerHarness) -> None:
    harness.enqueue("k")
    harness.attempt(OK)
    assert mentions(why(harness, "acme").text, "nothing", "waiting", "tenant acme")
    pause(harness, ACME, None)
    explanation = why(harness, "acme")
    assert (explanation.code, [reason.code for reason in explanation.also]) == ("nothing", ["paused"])
    set_limit(harness, DEST, rate=Rate.parse("1/h"), burst=1)
    harness.enqueue("k2", tenant="zeta")
    harness.attempt(OK)
    explanation = why(harness, "job")
    assert (explanation.code, explanation.also) == ("nothing", ()), "a used rate token blocks no delivery"
    assert "destination job" in explanation.text


def test_tenant_with_only_scheduled_jobs_shows_the_next_due_time(harness: LedgerHarness) -> None:
    delivery = enqueue_one(harness, delay_us=2 * MINUTE)
    enqueue_one(harness, "k2", delay_us=3 * MINUTE)
    explanation = why(harness, "acme")
    assert mentions(
        explanation.text,
        "nothing",
        "due",
        f"{delivery}",
        "08:02:00Z (in 2 min)",
        "1 of 3",
        "2 scheduled",
        "tenant acme",
    )
    assert explanation.delivery == delivery


def test_ambiguous_or_unknown_name_is_refused_with_a_hint(harness: LedgerHarness) -> None:
    harness.enqueue("k", tenant="x", destination="x")
    with pytest.raises(InvalidInput, match="a destination and a tenant") as ambiguous:
        why(harness, "x")
    assert mentions(ambiguous.value.hint, "--destination x", "--tenant x")
    assert why(harness, destination="x").kind == "destination"
    assert why(harness, tenant="x").kind == "tenant"
    register_destination(harness, "orders", "dst_1", "acme")
    register_destination(harness, "orders", "dst_2", "zeta")
    with pytest.raises(InvalidInput, match="tenants acme, zeta "):
        why(harness, "orders")
    assert (why(harness, "orders", tenant="zeta").target, why(harness, "dst_1").target) == ("dst_2", "dst_1")
    with pytest.raises(NotFound, match="no destination or tenant 'nobody'"):
        why(harness, "nobody")
    with pytest.raises(NotFound) as near_miss:
        why(harness, "oders")
    assert near_miss.value.hint == "did you mean orders?"
    with pytest.raises(NotFound):
        why(harness, to_text("dlv", bytes(16)))


@pytest.mark.promise("why")
def test_name_known_only_from_a_pause_is_accepted_and_an_unknown_name_is_rejected(harness: LedgerHarness) -> None:
    with pytest.raises(NotFound, match="no destination or tenant 'quiet'"):
        why(harness, destination="quiet")
    pause(harness, Gate(GateKind.DESTINATION, "quiet"), None)
    explanation = why(harness, destination="quiet")
    assert (explanation.code, explanation.also[0].code) == ("nothing", "paused")
    assert "destination quiet" in explanation.text
    harness.enqueue("k", handler="report")
    assert why(harness, handler="report").kind == "handler"
    with pytest.raises(NotFound, match="no handler 'reprot'") as raised:
        why(harness, handler="reprot")
    assert raised.value.hint == "did you mean report?"
    queries: list[dict[str, Any]] = [{"target": ""}, {"destination": ""}, {"tenant": ""}, {"handler": ""}]
    for filters in queries:
        with pytest.raises(InvalidInput, match="must not be empty"):
            why(harness, **filters)
    with pytest.raises(InvalidInput, match="--handler cannot be combined"):
        why(harness, "acme", handler="report")


@pytest.mark.promise("why")
def test_explanation_for_a_throttled_credential_counts_deliveries_of_all_destinations_that_share_it(
    harness: LedgerHarness,
) -> None:
    with pytest.raises(NotFound, match="no credential scope 'quota'"):
        why(harness, credential="quota")
    for destination_id in ("dst_1", "dst_2", "dst_3"):
        register_destination(harness, destination_id, destination_id)
        harness.enqueue(destination_id, handler="webhook", destination=destination_id)
    harness.change("UPDATE @destination SET credential = 'quota' WHERE destination_id <> 'dst_3'")
    insert_gate(harness, Gate(GateKind.CREDENTIAL, "quota"), blocked_at=harness.now, blocked_until=harness.now + MINUTE)
    explanation = why(harness, credential="quota")
    assert (explanation.kind, explanation.name, explanation.code) == ("credential", "quota", "blocked")
    assert mentions(explanation.text, "credential scope quota", "rate limiting")
    assert explanation.text.endswith("; 2 due for credential scope quota")


def test_counts_above_the_scan_limit_are_lower_bounds(harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redrive.ledger.stats.load.MAX_SCANNED", 5)
    for n in range(8):
        harness.enqueue(f"w{n}", tenant="whale")
    delivery = enqueue_one(harness, "k", tenant="small")
    for n in range(8):
        harness.enqueue(f"x{n}", tenant="whale")
    small, whale = why(harness, "small"), why(harness, "whale")
    assert small.live[0].count == Count(1), "whatever others have"
    assert small.delivery == delivery
    assert whale.live[0].count == Count(6, True), "counted in line, up to one more than is looked at"
    assert "6+ due for tenant whale" in whale.text


# --- what is due, and what of it may start -------------------------------------------------------------


def due(harness: LedgerHarness) -> tuple[Count, Count, int | None]:
    """What is due, what gates keep back, and how long until there is more to do."""
    view: fleet.DueView = harness.ledger.read_sync(lambda tx: fleet.count_due(tx, harness.now))
    return view.due, view.kept_back, view.next_due_us


@pytest.mark.promise("status-due")
@pytest.mark.parametrize("scope", [ALL, JOB, DEST, ACME], ids=str)
def test_paused_or_blocked_deliveries_are_not_counted_as_due(harness: LedgerHarness, scope: Gate) -> None:
    for n in range(3):
        harness.enqueue(f"k{n}", priority=n)
    harness.enqueue("later", delay_us=10 * MINUTE)
    assert due(harness) == (Count(3), NONE, 10 * MINUTE)
    pause(harness, scope, harness.now + MINUTE)
    assert due(harness) == (NONE, Count(3), MINUTE)
    unblocked_count = 0
    if scope != ALL:
        harness.enqueue("k", handler="else", destination="other", tenant="zeta")
        unblocked_count = 1
        assert due(harness) == (Count(1), Count(3), MINUTE)
    harness.change("UPDATE @gate SET paused_until = ?", FOREVER)
    assert due(harness) == (Count(unblocked_count), Count(3), 10 * MINUTE), "nobody knows when it ends"


@pytest.mark.promise("status-due")
def test_rate_limited_deliveries_count_as_due_instead_of_blocked_if_the_wait_is_short(harness: LedgerHarness) -> None:
    set_limit(harness, ACME, rate=Rate.parse("6/min"), burst=1)
    set_limit(harness, DEST, concurrency=1)
    for key in ("a", "b", "c"):
        harness.enqueue(key)
    assert due(harness) == (Count(3), NONE, None)
    assert len(harness.reserve(1)) == 1
    assert due(harness) == (NONE, Count(2), 10 * SECOND), "no token for ten seconds"
    harness.pass_time(9 * SECOND)
    assert due(harness)[:2] == (Count(2), NONE), "a worker waits for that, and for a place"


@pytest.mark.promise("status-due")
def test_deliveries_count_as_blocked_when_their_credential_is_throttled_or_circuit_breaker_is_open(
    harness: LedgerHarness,
) -> None:
    for destination_id in ("dst_1", "dst_2"):
        register_destination(harness, destination_id, destination_id)
        harness.enqueue(destination_id, handler="webhook", destination=destination_id)
    harness.change("UPDATE @destination SET credential = 'quota' WHERE destination_id = 'dst_1'")
    insert_gate(harness, Gate(GateKind.CREDENTIAL, "quota"), blocked_at=harness.now, blocked_until=harness.now + MINUTE)
    assert due(harness) == (Count(1), Count(1), MINUTE)
    insert_gate(
        harness,
        Gate(GateKind.DESTINATION, "dst_2"),
        breaker=1,
        breaker_since=harness.now,
        breaker_until=harness.now + HOUR,
    )
    assert due(harness) == (NONE, Count(2), MINUTE)


@pytest.mark.promise("status-due")
def test_paused_deliveries_count_as_blocked_even_if_delayed_or_waiting_for_a_subprocess_retry(
    harness: LedgerHarness,
) -> None:
    for stage in (0, 1, 2):
        harness.enqueue(str(stage))
        harness.change("UPDATE @delivery_state SET stage = ? WHERE seq = (SELECT max(seq) FROM @delivery)", stage)
    pause(harness, ACME, None)
    assert due(harness) == (NONE, Count(3), None)
    harness.change("UPDATE @gate SET kind = 1, name = 'else'")
    assert due(harness) == (Count(3), NONE, None)


@pytest.mark.promise("status-due")
def test_with_too_many_destinations_to_inspect_the_rest_count_as_unblocked_unless_all_are_paused(
    harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.ledger.stats.throttled.MAX_FLOWS", 3)
    for n in range(5):
        harness.enqueue(f"k{n}", destination=f"d{n}")
    pause(harness, ACME, None)
    unblocked, blocked, _ = due(harness)
    assert (unblocked, blocked.count) == (Count(1, True), 4)
    harness.change("UPDATE @gate SET kind = 0, name = ''")
    unblocked, blocked, _ = due(harness)
    assert (unblocked, blocked) == (NONE, Count(5))


# --- load and ceiling --------------------------------------------------------------------------------


def record_worker_minute(harness: LedgerHarness, attempts: int, busy_us: int, **overrides: int) -> None:
    """What a worker reports of the current minute."""
    row = {"claims": attempts, "empty": 0, "lock_wait": 0, **overrides}
    harness.change(
        "INSERT INTO @worker_minute (minute, worker, claims, empty, lock_wait, attempts, busy)"
        " VALUES (?, ?, ?, ?, ?, ?, ?)",
        harness.now - harness.now % MINUTE,
        harness.worker,
        row["claims"],
        row["empty"],
        row["lock_wait"],
        attempts,
        busy_us,
    )


def load(harness: LedgerHarness, gate: Gate = ALL) -> Load:
    measured_load: Load = harness.ledger.read_sync(lambda tx: LoadMeter(tx, harness.now).load(gate))
    return measured_load


def simulate_arrivals(harness: LedgerHarness, minutes: int, per_minute: int, **options: Any) -> None:
    """``per_minute`` deliveries in every minute."""
    for minute in range(minutes):
        for n in range(per_minute):
            harness.enqueue(f"{minute}/{n}", **options)
        harness.pass_time(MINUTE)
    harness.pass_time(-SECOND)
    harness.register("w2")
    harness.change("UPDATE @worker SET slots = 1, seen_at = ?", harness.now)


@pytest.mark.full_except("sqlite")
def test_max_throughput_is_bounded_by_worker_concurrency_or_the_tightest_rate_or_concurrency_limit(
    harness: LedgerHarness,
) -> None:
    simulate_arrivals(harness, 5, 12)
    current_load = load(harness)
    assert (current_load.slots, current_load.attempt_us, current_load.per_second, current_load.bound) == (
        2,
        None,
        None,
        "unknown",
    )
    record_worker_minute(harness, 4, 40 * SECOND)
    current_load = load(harness)
    assert (current_load.attempt_us, current_load.per_second, current_load.bound) == (10 * SECOND, 0.2, "slots")
    assert current_load.arrivals_per_second == pytest.approx(0.2)
    set_limit(harness, ACME, rate=Rate.parse("6/min"))
    set_limit(harness, DEST, concurrency=1)
    assert load(harness, ACME).bound == "rate"
    assert load(harness, ACME).per_second == pytest.approx(0.1)
    assert load(harness, ACME).rate_of == "tenant acme"
    assert (load(harness, DEST).bound, load(harness, DEST).per_second) == ("concurrency", 0.1)
    assert load(harness).bound == "slots"
    harness.change("UPDATE @worker SET seen_at = 0")
    assert (load(harness).bound, load(harness).per_second) == ("no_worker", 0.0)


def test_backlog_completion_estimate_includes_retries_and_new_arrivals(harness: LedgerHarness) -> None:
    harness.enqueue("a", policy=replace(POLICY, base="1us"))
    harness.kill([BUSY, BUSY])
    harness.attempt(OK)
    simulate_arrivals(harness, 1, 6)
    record_worker_minute(harness, 10, SECOND)
    current_load = load(harness)
    assert current_load.attempts_each == 3.0
    # 2 slots of 0.1 s make 20 attempts a second; 7 deliveries arrived in 300 s, of 3 attempts each.
    assert current_load.drain_us == pytest.approx(6 * 3 / (20 - 7 / 300 * 3) * SECOND, abs=2)
    assert not current_load.over


@pytest.mark.slow
@pytest.mark.promise("overload-is-said")
def test_sustained_overload_is_reported_with_remedies(harness: LedgerHarness) -> None:
    simulate_arrivals(harness, 5, 12)
    record_worker_minute(harness, 4, 48 * SECOND)  # 2 slots, 12 s each: one in 6 s, and one in 5 s arrives
    status_view = harness.ledger.read_sync(lambda tx: status.status(tx, harness.now, host_now=harness.now))
    (overload,) = status_view.overloads
    assert (overload.kind, overload.over, overload.drain_us) == ("all", True, None)
    assert overload.waiting == Count(60)
    assert status_view.as_dict()["overloads"][0]["bound"] == "slots"
    explanation = why(harness, "acme")
    assert "overload" in codes(explanation)
    text = explanation.also[-1].text
    assert "12/min" not in text
    assert mentions(text, "overloaded", "0.2/s", "tenant acme", "0.167/s", "2 slots", "12 s", "60", "not drain")
    assert mentions(text, "redrive limit set --tenant acme --max-waiting 60", "redrive worker --slots 1", "max_age")
    assert "(redrive limit set --handler job --max-waiting 60)" in why(harness).also[-1].text
    harness.pass_time(2 * MINUTE)
    harness.change("UPDATE @worker SET seen_at = ?", harness.now)
    assert harness.ledger.read_sync(lambda tx: status.status(tx, harness.now)).overloads == (), "nothing arrived lately"


@pytest.mark.slow
@pytest.mark.promise("overload-is-said")
def test_arrivals_above_a_destinations_rate_limit_are_reported_as_overload_despite_idle_workers(
    harness: LedgerHarness,
) -> None:
    simulate_arrivals(harness, 5, 12)
    record_worker_minute(harness, 1000, SECOND)
    assert harness.ledger.read_sync(lambda tx: status.status(tx, harness.now)).overloads == ()
    set_limit(harness, DEST, rate=Rate.parse("10/min"))
    (overload,) = harness.ledger.read_sync(lambda tx: status.status(tx, harness.now)).overloads
    assert (overload.kind, overload.name, overload.bound, overload.waiting) == ("destination", "job", "rate", Count(60))
    queries: list[dict[str, Any]] = [{"destination": "job"}, {"tenant": "acme"}, {"handler": "job"}, {}]
    for filters in queries:
        explanation = why(harness, **filters)
        assert mentions(explanation.also[-1].text, "overloaded", "0.2/s", "destination job", "0.167/s", at_start=True)
        assert "redrive limit set --destination job --rate 15/min" in explanation.also[-1].text
        assert not explanation.goes_on, "nothing is said of when it drains, but that it never does"
    harness.enqueue("k", tenant="zeta", destination="other")
    assert "overload" not in codes(why(harness, "zeta"))


@pytest.mark.slow
def test_webhook_load_is_measured_against_webhook_concurrency_and_advice_omits_the_job_slots_option(
    harness: LedgerHarness,
) -> None:
    register_destination(harness, "orders", "dst_1", "acme")
    simulate_arrivals(harness, 5, 12, handler="webhook", destination="dst_1")
    record_worker_minute(harness, 4, 48 * SECOND)
    harness.change("UPDATE @worker SET webhook_slots = 300")
    webhook_load = load(harness)
    assert (webhook_load.slots, webhook_load.over) == (2 * 300, False)
    assert "--slots" not in capacity.format_remedies(webhook_load)
    assert load(harness, Gate(GateKind.DESTINATION, "dst_1")).slots == 2


@pytest.mark.slow
@pytest.mark.promise("overload-is-said")
def test_shared_destination_name_is_qualified_with_its_tenant(harness: LedgerHarness) -> None:
    register_destination(harness, "orders", "dst_1", "acme")
    simulate_arrivals(harness, 5, 12, handler="webhook", destination="dst_1")
    record_worker_minute(harness, 1000, SECOND)
    set_limit(harness, Gate(GateKind.DESTINATION, "dst_1"), rate=Rate.parse("10/min"))

    def overload_text() -> str:
        (overload,) = harness.ledger.read_sync(lambda tx: status.status(tx, harness.now)).overloads
        return capacity.describe_overload(overload) + capacity.format_remedies(overload)

    assert mentions(overload_text(), "0.2/s", "destination orders,", "0.167/s", "rate limit", "60")
    assert "limit set --destination orders --tenant acme --rate 15/min" in overload_text()
    register_destination(harness, "orders", "dst_2", "zeta")
    assert mentions(overload_text(), "0.2/s", "orders of tenant acme")
    assert "dst_" not in overload_text()


@pytest.mark.slow
@pytest.mark.promise("overload-is-said")
def test_no_overall_backlog_completion_estimate_is_given_while_one_tenant_is_rate_limited(
    harness: LedgerHarness,
) -> None:
    harness.enqueue("first", tenant="zeta", destination="other", handler="webhook")
    harness.pass_time(SECOND)
    for key in ("a", "b"):
        harness.enqueue(key)
    assert (why(harness).code, why(harness).goes_on) == ("in_line", True)
    set_limit(harness, ACME, rate=Rate.parse("1/min"), burst=1)
    assert len(harness.reserve(1, routes=[("job", 1)])) == 1
    assert (why(harness).code, why(harness).goes_on) == ("in_line", False)
    assert why(harness, "zeta").goes_on


@pytest.mark.slow
@pytest.mark.promise("overload-is-said")
def test_backlog_completion_estimate_is_given_only_where_throughput_was_measured(harness: LedgerHarness) -> None:
    simulate_arrivals(harness, 1, 2)
    assert why(harness).goes_on
    current_load = why(harness).load
    assert current_load is not None
    assert (current_load.per_second, current_load.drain_us) == (None, None)
    assert "never" not in capacity.describe_capacity(current_load) + capacity.describe_drain_time(current_load), (
        "it is not known"
    )
    record_worker_minute(harness, 1000, SECOND)
    set_limit(harness, ACME, rate=Rate.parse("1/min"), burst=1)
    assert len(harness.reserve(1)) == 1
    assert [why(harness, **filters).code for filters in ({"tenant": "acme"}, {"handler": "job"}, {})] == ["rate"] * 3
    assert why(harness, "acme").goes_on
    assert not why(harness, handler="job").goes_on, "the tenant's limit says nothing of all the handler's work"


@pytest.mark.slow
def test_high_arrival_rates_are_measured_over_a_shorter_window(
    harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.ledger.stats.load.MAX_ARRIVALS", 25)
    simulate_arrivals(harness, 5, 12)
    for scope in (ALL, ACME, DEST, JOB):
        assert load(harness, scope).arrivals_per_second == pytest.approx(0.2, rel=0.01), scope


# --- figures -----------------------------------------------------------------------------------------


def record_tenant_minute(harness: LedgerHarness, tenant: str, count: int, dwell_us: int, most_us: int) -> None:
    row = (harness.now - harness.now % MINUTE, harness.worker, tenant, count, dwell_us, most_us)
    harness.change(
        "INSERT INTO @tenant_minute (minute, worker, tenant, served, dwell, dwell_max) VALUES (?, ?, ?, ?, ?, ?)", *row
    )


def test_statistics_of_an_idle_ledger_are_empty(harness: LedgerHarness) -> None:
    stats = figures(harness)
    assert (stats.tenants, stats.jain, stats.jain_waiting, stats.empty_share, stats.lock_wait_us) == ((), *[None] * 4)
    assert (stats.served, stats.claims, stats.slots, stats.slots_used) == (0, 0, 10, 0.0)


@pytest.mark.promise("fairness-figures")
def test_statistics_report_queue_wait_fairness_and_contention(harness: LedgerHarness) -> None:
    record_tenant_minute(harness, "acme", 10, 10 * SECOND, 5 * SECOND)
    record_tenant_minute(harness, "zeta", 30, 15 * SECOND, 2 * SECOND)
    record_worker_minute(harness, 40, 20 * SECOND, claims=50, empty=5, lock_wait=100_000)
    harness.pass_time(30 * SECOND)
    stats = figures(harness)
    assert stats.window_us == 5 * MINUTE + 30 * SECOND
    assert [(t.tenant, t.served, t.dwell_us, t.dwell_max_us) for t in stats.tenants] == [
        ("acme", 10, SECOND, 5 * SECOND),
        ("zeta", 30, SECOND // 2, 2 * SECOND),
    ]
    assert (stats.dwell_us, stats.dwell_max_us, stats.served) == (625_000, 5 * SECOND, 40)
    assert stats.jain == 0.8
    assert (stats.claims, stats.empty_share, stats.lock_wait_us) == (50, 0.1, 2000.0)
    assert (stats.attempts, stats.attempt_us) == (40, SECOND // 2)
    assert stats.slots_used == pytest.approx(20 / (10 * 30), abs=1e-4), "of the half minute that its worker was there"
    set_limit(harness, Gate(GateKind.TENANT, "zeta"), weight=3)
    assert figures(harness).jain == 1.0
    harness.pass_time(10 * MINUTE)
    assert figures(harness).tenants == ()
    assert figures(harness, 15 * MINUTE).served == 40
    with pytest.raises(InvalidInput):
        figures(harness, 7 * HOUR)


def test_starved_tenant_lowers_fairness_unless_it_is_paused(harness: LedgerHarness) -> None:
    record_tenant_minute(harness, "acme", 10, SECOND, SECOND)
    harness.enqueue("k", tenant="starved")
    harness.enqueue("k", tenant="acme")
    harness.pass_time(SECOND)
    stats = figures(harness)
    assert (stats.jain, stats.jain_waiting, stats.waiting_tenants) == (1.0, 0.5, 2), "not for a moment"
    harness.pass_time(MINUTE)
    assert figures(harness).jain == 0.5
    pause(harness, Gate(GateKind.TENANT, "starved"), None)
    stats = figures(harness)
    assert (stats.jain, stats.jain_waiting) == (1.0, None)
    assert (stats.waiting_tenants, stats.kept_back_tenants) == (1, 1)


@pytest.mark.promise("fairness-figures")
def test_statistics_report_limit_utilisation(harness: LedgerHarness) -> None:
    set_limit(harness, ACME, rate=Rate.parse("10/min"), burst=5)
    set_limit(harness, ALL, concurrency=4)
    for n in range(3):
        harness.enqueue(f"k{n}")
    assert len(harness.reserve(3)) == 3
    record_tenant_minute(harness, "acme", 3, 0, 0)
    harness.pass_time(59 * SECOND)
    usage_by_kind = {item.kind: item for item in figures(harness, MINUTE).gates}
    assert (usage_by_kind["all"].in_use, usage_by_kind["all"].places_used, usage_by_kind["all"].rate_used) == (
        3,
        0.75,
        None,
    )
    assert usage_by_kind["tenant"].per_second == pytest.approx(3 / 119, abs=1e-4)
    assert usage_by_kind["tenant"].rate_used == pytest.approx(3 / 119 * 6, abs=1e-3)
    assert json.dumps(figures(harness).as_dict())
    set_limit(harness, DEST, rate=Rate.parse("10/min"), burst=5)
    (destination_usage,) = [item for item in figures(harness).gates if item.kind == "destination"]
    assert (destination_usage.rate_used, destination_usage.tokens, destination_usage.burst) == (None, 5, 5), (
        "a bucket at this instant is no use of a window"
    )
