"""Why nothing is happening, and figures: on every ledger, from what claims and operators left there."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.contract.reads_support import (
    BUSY,
    LEDGERS,
    OK,
    POLICY,
    REFUSED,
    SHUTDOWN,
    START,
    Desk,
    opened,
    place,
)
from tests.wording import mentions

from redrive.domain.delivery import HoldReason
from redrive.domain.gates import FOREVER, Gate, GateKind, Limit, Rate
from redrive.domain.identity import to_text
from redrive.domain.policy import Jitter
from redrive.domain.units import HOUR, SECOND
from redrive.errors import InvalidInput, NotFound
from redrive.insight import capacity
from redrive.insight.reasons import relative
from redrive.insight.why import Insight, StatusExplanation
from redrive.ledger.limits import gates
from redrive.ledger.records import NONE, Count
from redrive.ledger.stats import fleet, status
from redrive.ledger.stats.fairness import FleetStatistics
from redrive.ledger.stats.load import Load, LoadMeter
from redrive.ledger.tables import destinations as registry

MINUTE = 60 * SECOND
ALL = Gate(GateKind.ALL)
ACME, JOB, DEST = Gate(GateKind.TENANT, "acme"), Gate(GateKind.HANDLER, "job"), Gate(GateKind.DESTINATION, "job")


@pytest.fixture(params=LEDGERS)
def desk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Desk]:
    with opened(place(request, tmp_path)) as made:
        yield made


def why(desk: Desk, target: str | None = None, *, beat: bool = True, **which: Any) -> StatusExplanation:
    """Asked right after the workers' heartbeat."""
    if beat:
        desk.change("UPDATE @worker SET seen_at = ?", desk.now)
    return Insight(desk.ledger).why(target, **which)


def figures(desk: Desk, window_us: int = 5 * MINUTE) -> FleetStatistics:
    return Insight(desk.ledger).statistics(window_us)


def limit(desk: Desk, gate: Gate, **said: Any) -> None:
    desk.ledger.transact_sync(lambda tx, now: gates.set_limit(tx, now, gate, Limit(**said), actor="ops@host"))


def gate(desk: Desk, gate: Gate, **columns: Any) -> None:
    """A gate's row with these columns, as pauses, blocks and breakers leave it."""
    names, values = ["kind", "name", *columns], [int(gate.kind), gate.name, *columns.values()]
    desk.change(f"INSERT INTO @gate ({', '.join(names)}) VALUES ({', '.join('?' * len(values))})", *values)


def pause(desk: Desk, of: Gate, until: int | None, *, stops_age: bool = False) -> None:
    row = (int(of.kind), of.name, int(stops_age), desk.now, until, "ops@host", "deploy at acme")
    desk.change(
        "INSERT INTO @pause (kind, name, stops_age, paused_at, until_at, actor, reason) VALUES (?, ?, ?, ?, ?, ?, ?)",
        *row,
    )
    ((number,),) = desk.ask("SELECT max(pause) FROM @pause")
    gate(desk, of, pause=number, paused_until=FOREVER if until is None else until)


def event(desk: Desk, of: Gate, what: str, because: str) -> None:
    desk.ledger.transact_sync(lambda tx, now: gates.event(tx, now, of, what, because))


def one(desk: Desk, key: str = "k1", **more: Any) -> str:
    return to_text("dlv", desk.enqueue(key, **more).delivery_id)


def codes(because: StatusExplanation) -> list[str]:
    return [because.code, *(reason.code for reason in because.also)]


# --- one delivery ------------------------------------------------------------------------------------


@pytest.mark.promise("why")
def test_what_is_paused_says_by_whom_since_when_and_until_when(desk: Desk) -> None:
    delivery = one(desk)
    pause(desk, ACME, desk.now + HOUR)
    desk.pass_time(3 * MINUTE)
    found = why(desk, delivery)
    assert mentions(
        found.text,
        "tenant acme",
        "ops@host",
        "08:00:00Z (3 min ago)",
        "deploy at acme",
        "09:00:00Z (in 57 min)",
        at_start=True,
    )
    assert (found.code, found.since_at, found.until_at) == ("paused", START, START + HOUR)
    assert found.delivery == delivery


@pytest.mark.promise("why")
def test_a_pause_without_an_end_outlasts_every_cause_that_has_one(desk: Desk) -> None:
    delivery = one(desk, delay_us=10 * MINUTE)
    pause(desk, ALL, None)
    gate(desk, DEST, blocked_at=desk.now, blocked_until=desk.now + MINUTE, blocked_why="http_429")
    found = why(desk, delivery)
    assert "everything paused by ops@host" in found.text
    assert "resumed manually" in found.text
    assert codes(found) == ["paused", "not_due", "blocked", "age"]


@pytest.mark.promise("why")
def test_the_cause_that_lasts_longest_is_the_decisive_one(desk: Desk) -> None:
    delivery = one(desk, delay_us=10 * MINUTE)
    pause(desk, ACME, desk.now + 5 * MINUTE)
    assert codes(why(desk, delivery)) == ["not_due", "paused"]
    desk.pass_time(5 * MINUTE)
    assert codes(why(desk, delivery)) == ["not_due"], "the pause is over"


def test_a_pause_that_stops_ages_lets_nobody_fear_for_them(desk: Desk) -> None:
    delivery = one(desk)
    pause(desk, ACME, None, stops_age=True)
    found = why(desk, delivery)
    assert codes(found) == ["paused"]
    assert "do not expire" in found.text


@pytest.mark.promise("why")
def test_the_next_attempt_says_when_which_how_spread_and_after_what(desk: Desk) -> None:
    policy = replace(POLICY, max_attempts=7, jitter=Jitter.FULL, base=4 * SECOND)
    delivery = one(desk, policy=policy)
    desk.kill([BUSY, BUSY])
    ((due,),) = desk.ask("SELECT available_at FROM @delivery_state")
    found = why(desk, delivery)
    assert found.text == (
        f"next attempt 2027-01-15 08:00:{(due - START) / SECOND:04.1f}Z ({relative(due, desk.now)})"
        " (attempt 3 of 7, full jitter, http_5xx 503)"
    )
    assert (found.code, found.until_at) == ("retry", due)


def test_a_first_attempt_that_is_not_due_and_one_put_off_say_so(desk: Desk) -> None:
    delivery = one(desk, delay_us=90 * SECOND)
    assert mentions(why(desk, delivery).text, "scheduled", "2027-01-15 08:01:30Z (in 1 min 30 s)", "1 of 3")
    desk.attempt(SHUTDOWN)
    found = why(desk, delivery)
    assert found.code == "put_off"
    assert mentions(found.text, "1 of 3", "deferred once", "shutdown")


def test_a_blocked_destination_asked_everybody_to_wait(desk: Desk) -> None:
    delivery = one(desk)
    desk.ledger.transact_sync(lambda tx, now: gates.block(tx, now, DEST, now + 30 * SECOND, "http_429"))
    found = why(desk, delivery)
    assert mentions(found.text, "destination job", "rate limiting", "08:00:30Z (in 30 s)", "http_429")
    assert (found.code, found.until_at) == ("blocked", START + 30 * SECOND)
    desk.pass_time(30 * SECOND)
    assert why(desk, delivery).code == "in_line", "it is over"


def test_an_open_breaker_says_why_and_when_it_is_tried(desk: Desk) -> None:
    delivery = one(desk)
    event(desk, DEST, "opened", "48 of 50 attempts failed within 30 s")
    gate(desk, DEST, breaker=1, breaker_since=desk.now, breaker_until=desk.now + 30 * SECOND, breaker_opens=1)
    desk.pass_time(20 * SECOND)
    found = why(desk, delivery)
    assert found.code == "breaker_open"
    assert mentions(
        found.text, "destination job open", "08:00:00Z (20 s ago)", "48 of 50", "trial", "08:00:30Z (in 10 s)"
    )
    desk.change("UPDATE @gate SET breaker = 2, breaker_until = ?", desk.now + 40 * SECOND)
    event(desk, DEST, "half_open", "cooldown ended: sending a trial delivery")
    found = why(desk, delivery)
    assert found.code == "breaker_half_open"
    assert "half-open since" in found.text
    assert mentions(found.text, "48 of 50", "trial")
    assert "by 2027-01-15 08:01:00Z (in 40 s)" in found.text


@pytest.mark.promise("why")
def test_a_used_up_rate_says_when_the_next_token_is_there(desk: Desk) -> None:
    limit(desk, ACME, rate=Rate.parse("5/s"), burst=1)
    desk.enqueue("k0")
    assert len(desk.reserve(1)) == 1
    delivery = one(desk)
    found = why(desk, delivery)
    assert (found.code, found.until_at) == ("rate", START + 200_000)
    assert all(fact in found.text for fact in ("tenant acme", "5/s", "in 0.2 s"))
    desk.pass_time(200_000)
    assert why(desk, delivery).code == "in_line"


def test_taken_places_say_how_many_and_since_when(desk: Desk) -> None:
    limit(desk, ALL, concurrency=2)
    for key in ("a", "b"):
        desk.enqueue(key)
    assert len(desk.reserve(2)) == 2
    desk.pass_time(10 * SECOND)
    found = why(desk, one(desk))
    assert found.code == "concurrency"
    assert mentions(found.text, "everything", "2 of 2", "08:00:00Z (10 s ago)")


def test_what_is_held_says_by_whom_and_why(desk: Desk) -> None:
    delivery = one(desk, destination="d1", handler="webhook")
    assert desk.hold("d1", True) == 1
    desk.change("UPDATE @delivery_state SET hold = ?", int(HoldReason.OPERATOR))
    found = why(desk, delivery)
    assert found.code == "held"
    assert all(fact in found.text for fact in ("by ada", "2027-01-15 08:00:00.0Z", "(maintenance)"))


def register(desk: Desk, name: str, number: str, tenant: str = "acme", **more: Any) -> None:
    def operation(tx: Any, now: int) -> None:
        row = (number, tenant, name, None, "https://example.com/", 1, "{}", None, None, now, now)
        assert registry.insert(tx, registry.DestinationRow(*row), ["**"], POLICY)
        if more:
            registry.set_enabled(tx, number, False, now, more["why"])

    desk.ledger.transact_sync(operation)


def test_a_disabled_destination_is_named_with_its_reason(desk: Desk) -> None:
    register(desk, "orders", "dst_1", why="410 Gone")
    delivery = one(desk, destination="dst_1", handler="webhook", hold=HoldReason.DESTINATION_DISABLED)
    found = why(desk, delivery)
    assert found.code == "disabled"
    assert mentions(found.text, "orders", "08:00:00.0Z (now)", "410 Gone", "redrive destination enable orders")
    assert mentions(why(desk, "orders").text, "1 held", "disabled", "destination orders")


def test_work_that_nobody_executes_says_so(desk: Desk) -> None:
    delivery = one(desk, handler="report")
    assert mentions(why(desk, delivery).text, "no running worker", "handler report", "version 1")
    desk.pass_time(HOUR // 2)
    assert mentions(why(desk, delivery, beat=False).text, "no worker", "redrive up")


def test_what_is_due_says_its_place_in_line_and_with_whom_it_takes_turns(desk: Desk) -> None:
    for n in range(3):
        desk.enqueue(f"k{n}")
    delivery = one(desk, "k3")
    other = one(desk, "z", tenant="zeta")
    found = why(desk, delivery)
    assert found.code == "in_line"
    assert mentions(found.text, "08:00:00.0Z (now)", "behind 3", "tenant acme", "job", "1 other tenant")
    assert mentions(why(desk, other).text, "first", "tenant zeta")


def test_busy_slots_are_named(desk: Desk) -> None:
    desk.change("UPDATE @worker SET slots = 2")
    for key in ("a", "b"):
        desk.enqueue(key)
    delivery = one(desk)
    assert "slots" not in why(desk, delivery).text
    assert len(desk.reserve(2)) == 2
    assert why(desk, delivery).text.endswith("; all 2 slots are busy")


def test_what_is_to_be_attempted_alone_says_so(desk: Desk) -> None:
    delivery = one(desk)
    desk.change("UPDATE @delivery_state SET stage = 2")
    found = why(desk, delivery)
    assert found.code == "solo"
    assert "isolated process" in found.text


def test_what_runs_says_where_and_until_when_and_what_was_lost_that_it_was(desk: Desk) -> None:
    delivery = one(desk)
    desk.reserve(1)
    desk.pass_time(SECOND)
    found = why(desk, delivery)
    assert found.code == "running"
    assert mentions(found.text, "w1", "08:00:00.0Z (1.0 s ago)", "1 of 3", "lease", "08:00:30Z (in 29 s)")
    desk.pass_time(MINUTE)
    assert why(desk, delivery).code == "lost"


def test_what_has_ended_says_how(desk: Desk) -> None:
    refused, done, dropped = one(desk, "a"), one(desk, "b"), one(desk, "c")
    desk.attempt(REFUSED)
    desk.attempt(OK)
    ((seq,),) = desk.ask("SELECT seq FROM @delivery_state WHERE disposition = 0")
    desk.cancel(seq)
    assert "2027-01-15 08:00:00Z" in why(desk, refused).text
    assert all(part in why(desk, refused).text for part in ("permanent", "1 of 3", "http_400", "no replay"))
    assert "attempt 1 of 3" in why(desk, done).text
    assert why(desk, dropped).text.startswith("cancelled by ada ")
    assert [why(desk, d).code for d in (refused, done, dropped)] == ["dead", "delivered", "cancelled"]


@pytest.mark.parametrize("status", [500, 503])
def test_what_is_dead_and_may_have_taken_effect_says_so(desk: Desk, status: int) -> None:
    delivery = one(desk)
    desk.kill([replace(BUSY, status=status)] * 3)
    assert all(part in why(desk, delivery).text for part in (f"http_{status}", "may have taken effect", "no replay"))


def test_an_age_that_ends_before_the_cause_does_is_said(desk: Desk) -> None:
    delivery = one(desk)
    pause(desk, ACME, desk.now + 2 * HOUR)
    found = why(desk, delivery)
    assert codes(found) == ["paused", "age"]
    assert found.also[0].until_at == START + HOUR
    desk.pass_time(HOUR)
    assert codes(why(desk, delivery))[0] == "expired"


def test_an_age_that_ends_is_said_of_the_delivery_whose_it_is(desk: Desk) -> None:
    delivery = one(desk)
    desk.enqueue("k2")
    pause(desk, ACME, desk.now + 2 * HOUR)
    assert why(desk, delivery).also[0].text.startswith("the delivery reaches max_age ")
    asked: list[dict[str, Any]] = [{"destination": "job"}, {"tenant": "acme"}, {"handler": "job"}, {}]
    for which in asked:
        (told,) = [reason.text for reason in why(desk, **which).also if reason.code == "age"]
        assert told.startswith(f"{delivery} reaches max_age "), told
        assert told.endswith("age_exhausted"), told


def test_status_tells_the_gates_that_are_closed_and_insight_why(desk: Desk) -> None:
    def closed() -> tuple[list[str], int, list[str]]:
        shown = desk.ledger.read_sync(lambda tx: status.status(tx, desk.now, host_now=desk.now))
        return (
            [view.name for view in shown.closed],
            shown.closed_total,
            Insight(desk.ledger).describe_blocks(shown.closed, desk.now),
        )

    limit(desk, ACME, rate=Rate.parse("5/s"), burst=1)
    assert closed() == ([], 0, []), "a limit closes nothing"
    desk.ledger.transact_sync(lambda tx, now: gates.block(tx, now, DEST, desk.now + MINUTE, "http_429"))
    gate(desk, JOB, breaker=1, breaker_since=desk.now, breaker_until=desk.now + 2 * MINUTE, breaker_opens=1)
    found, total, (breaker, block) = closed()
    assert (found, total) == (["job", "job"], 2)
    assert mentions(breaker, "circuit breaker", "handler job open", at_start=True)
    assert mentions(block, "destination job", "rate limiting", at_start=True)
    desk.pass_time(MINUTE)
    assert closed()[0] == ["job"], "the block is over"
    desk.change("UPDATE @gate SET breaker = 0")
    assert closed() == ([], 0, [])


@pytest.mark.promise("overload-is-said")
def test_status_tells_the_first_of_many_closed_gates_and_how_many_there_are(desk: Desk) -> None:
    for number in range(25):
        gate(desk, Gate(GateKind.DESTINATION, f"d{number:02}"), blocked_at=desk.now, blocked_until=desk.now + MINUTE)
    shown = desk.ledger.read_sync(lambda tx: status.status(tx, desk.now, host_now=desk.now))
    assert [view.name for view in shown.closed] == [f"d{number:02}" for number in range(20)]
    assert shown.closed_total == 25


# --- many deliveries ---------------------------------------------------------------------------------


@pytest.mark.full_except("sqlite")
def test_a_target_is_told_with_counts_and_its_oldest_deliverys_cause(desk: Desk) -> None:
    for n in range(3):
        desk.enqueue(f"k{n}")
    desk.enqueue("later", delay_us=MINUTE)
    desk.enqueue("other", tenant="zeta")
    found = why(desk, "acme")
    assert (found.kind, found.code) == ("tenant", "in_line")
    assert mentions(found.text, "3 due", "1 scheduled", "tenant acme")
    assert {item.state: item.count for item in found.live} == {"due": Count(3), "later": Count(1)}
    assert mentions(why(desk, handler="job").text, "4 due", "1 scheduled", "handler job")
    assert mentions(why(desk).text, "4 due", "1 scheduled", "all tenants")
    oldest = why(desk, "acme").delivery
    pause(desk, DEST, None)
    told = why(desk, destination="job")
    assert (told.code, told.text.partition(" since")[0]) == ("paused", "destination job paused by ops@host")
    asked: list[dict[str, Any]] = [{"tenant": "acme"}, {"handler": "job"}, {}]
    for which in asked:
        told = why(desk, **which)
        assert mentions(told.text, "the oldest", f"{oldest}", "destination job", "paused", "ops@host", at_start=True)
        assert told.code == "paused"


@pytest.mark.promise("why")
def test_what_keeps_back_all_of_a_target_comes_before_what_is_one_deliverys_cause(desk: Desk) -> None:
    held = one(desk)
    desk.change("UPDATE @delivery_state SET hold = ?", int(HoldReason.OPERATOR))
    assert why(desk, destination="job").text.startswith(f"the oldest, {held}, is held by an operator")
    pause(desk, ALL, desk.now + MINUTE)
    for which in ({"destination": "job"}, {}):
        told = why(desk, **which)
        assert told.text.startswith("everything paused by ops@host since "), told.text
        assert told.also[0].text.startswith(f"{held} is held by an operator")
    assert codes(why(desk, held))[0] == "held", "of itself it is the cause that lasts longest"


def test_nothing_waits_is_an_answer_and_a_pause_is_told_all_the_same(desk: Desk) -> None:
    desk.enqueue("k")
    desk.attempt(OK)
    assert mentions(why(desk, "acme").text, "nothing", "waiting", "tenant acme")
    pause(desk, ACME, None)
    found = why(desk, "acme")
    assert (found.code, [reason.code for reason in found.also]) == ("nothing", ["paused"])
    limit(desk, DEST, rate=Rate.parse("1/h"), burst=1)
    desk.enqueue("k2", tenant="zeta")
    desk.attempt(OK)
    found = why(desk, "job")
    assert (found.code, found.also) == ("nothing", ()), "a used rate token blocks no delivery"
    assert "destination job" in found.text


def test_what_waits_for_later_says_when_the_first_is_due(desk: Desk) -> None:
    delivery = one(desk, delay_us=2 * MINUTE)
    one(desk, "k2", delay_us=3 * MINUTE)
    found = why(desk, "acme")
    assert mentions(
        found.text, "nothing", "due", f"{delivery}", "08:02:00Z (in 2 min)", "1 of 3", "2 scheduled", "tenant acme"
    )
    assert found.delivery == delivery


def test_a_name_that_means_several_things_is_refused_with_what_to_say(desk: Desk) -> None:
    desk.enqueue("k", tenant="x", destination="x")
    with pytest.raises(InvalidInput, match="a destination and a tenant") as refused:
        why(desk, "x")
    assert mentions(refused.value.hint, "--destination x", "--tenant x")
    assert why(desk, destination="x").kind == "destination"
    assert why(desk, tenant="x").kind == "tenant"
    register(desk, "orders", "dst_1", "acme")
    register(desk, "orders", "dst_2", "zeta")
    with pytest.raises(InvalidInput, match="tenants acme, zeta "):
        why(desk, "orders")
    assert (why(desk, "orders", tenant="zeta").target, why(desk, "dst_1").target) == ("dst_2", "dst_1")
    with pytest.raises(NotFound, match="no destination or tenant 'nobody'"):
        why(desk, "nobody")
    with pytest.raises(NotFound) as near:
        why(desk, "oders")
    assert near.value.hint == "did you mean orders?"
    with pytest.raises(NotFound):
        why(desk, to_text("dlv", bytes(16)))


@pytest.mark.promise("why")
def test_a_gate_makes_a_name_known_and_what_left_no_trace_is_refused(desk: Desk) -> None:
    with pytest.raises(NotFound, match="no destination or tenant 'quiet'"):
        why(desk, destination="quiet")
    pause(desk, Gate(GateKind.DESTINATION, "quiet"), None)
    found = why(desk, destination="quiet")
    assert (found.code, found.also[0].code) == ("nothing", "paused")
    assert "destination quiet" in found.text
    desk.enqueue("k", handler="report")
    assert why(desk, handler="report").kind == "handler"
    with pytest.raises(NotFound, match="no handler 'reprot'") as refused:
        why(desk, handler="reprot")
    assert refused.value.hint == "did you mean report?"
    asked: list[dict[str, Any]] = [{"target": ""}, {"destination": ""}, {"tenant": ""}, {"handler": ""}]
    for which in asked:
        with pytest.raises(InvalidInput, match="must not be empty"):
            why(desk, **which)
    with pytest.raises(InvalidInput, match="--handler cannot be combined"):
        why(desk, "acme", handler="report")


@pytest.mark.promise("why")
def test_a_credential_scope_is_told_of_all_its_destinations(desk: Desk) -> None:
    with pytest.raises(NotFound, match="no credential scope 'quota'"):
        why(desk, credential="quota")
    for number in ("dst_1", "dst_2", "dst_3"):
        register(desk, number, number)
        desk.enqueue(number, handler="webhook", destination=number)
    desk.change("UPDATE @destination SET credential = 'quota' WHERE destination_id <> 'dst_3'")
    gate(desk, Gate(GateKind.CREDENTIAL, "quota"), blocked_at=desk.now, blocked_until=desk.now + MINUTE)
    found = why(desk, credential="quota")
    assert (found.kind, found.name, found.code) == ("credential", "quota", "blocked")
    assert mentions(found.text, "credential scope quota", "rate limiting")
    assert found.text.endswith("; 2 due for credential scope quota")


def test_beyond_what_is_looked_at_counts_are_lower_bounds(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redrive.ledger.stats.load.LOOKED", 5)
    for n in range(8):
        desk.enqueue(f"w{n}", tenant="whale")
    delivery = one(desk, "k", tenant="small")
    for n in range(8):
        desk.enqueue(f"x{n}", tenant="whale")
    small, whale = why(desk, "small"), why(desk, "whale")
    assert small.live[0].count == Count(1), "whatever others have"
    assert small.delivery == delivery
    assert whale.live[0].count == Count(6, True), "counted in line, up to one more than is looked at"
    assert "6+ due for tenant whale" in whale.text


# --- what is due, and what of it may start -------------------------------------------------------------


def due(desk: Desk) -> tuple[Count, Count, int | None]:
    """What is due, what gates keep back, and how long until there is more to do."""
    found: fleet.DueView = desk.ledger.read_sync(lambda tx: fleet.due(tx, desk.now))
    return found.due, found.kept_back, found.next_due_us


@pytest.mark.promise("status-due")
@pytest.mark.parametrize("of", [ALL, JOB, DEST, ACME], ids=str)
def test_what_a_closed_gate_keeps_back_is_not_due(desk: Desk, of: Gate) -> None:
    for n in range(3):
        desk.enqueue(f"k{n}", priority=n)
    desk.enqueue("later", delay_us=10 * MINUTE)
    assert due(desk) == (Count(3), NONE, 10 * MINUTE)
    pause(desk, of, desk.now + MINUTE)
    assert due(desk) == (NONE, Count(3), MINUTE)
    others = 0
    if of != ALL:
        desk.enqueue("k", handler="else", destination="other", tenant="zeta")
        others = 1
        assert due(desk) == (Count(1), Count(3), MINUTE)
    desk.change("UPDATE @gate SET paused_until = ?", FOREVER)
    assert due(desk) == (Count(others), Count(3), 10 * MINUTE), "nobody knows when it ends"


@pytest.mark.promise("status-due")
def test_what_comes_soon_is_not_kept_back(desk: Desk) -> None:
    limit(desk, ACME, rate=Rate.parse("6/min"), burst=1)
    limit(desk, DEST, concurrency=1)
    for key in ("a", "b", "c"):
        desk.enqueue(key)
    assert due(desk) == (Count(3), NONE, None)
    assert len(desk.reserve(1)) == 1
    assert due(desk) == (NONE, Count(2), 10 * SECOND), "no token for ten seconds"
    desk.pass_time(9 * SECOND)
    assert due(desk)[:2] == (Count(2), NONE), "a worker waits for that, and for a place"


@pytest.mark.promise("status-due")
def test_a_block_of_a_credential_scope_and_an_open_breaker_keep_back(desk: Desk) -> None:
    for number in ("dst_1", "dst_2"):
        register(desk, number, number)
        desk.enqueue(number, handler="webhook", destination=number)
    desk.change("UPDATE @destination SET credential = 'quota' WHERE destination_id = 'dst_1'")
    gate(desk, Gate(GateKind.CREDENTIAL, "quota"), blocked_at=desk.now, blocked_until=desk.now + MINUTE)
    assert due(desk) == (Count(1), Count(1), MINUTE)
    gate(desk, Gate(GateKind.DESTINATION, "dst_2"), breaker=1, breaker_since=desk.now, breaker_until=desk.now + HOUR)
    assert due(desk) == (NONE, Count(2), MINUTE)


@pytest.mark.promise("status-due")
def test_what_slept_or_is_to_be_attempted_alone_is_kept_back_too(desk: Desk) -> None:
    for stage in (0, 1, 2):
        desk.enqueue(str(stage))
        desk.change("UPDATE @delivery_state SET stage = ? WHERE seq = (SELECT max(seq) FROM @delivery)", stage)
    pause(desk, ACME, None)
    assert due(desk) == (NONE, Count(3), None)
    desk.change("UPDATE @gate SET kind = 1, name = 'else'")
    assert due(desk) == (Count(3), NONE, None)


@pytest.mark.promise("status-due")
def test_what_is_beyond_a_look_counts_as_due_unless_everything_is_paused(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.ledger.stats.throttled.FLOWS", 3)
    for n in range(5):
        desk.enqueue(f"k{n}", destination=f"d{n}")
    pause(desk, ACME, None)
    free, kept, _ = due(desk)
    assert (free, kept.count) == (Count(1, True), 4)
    desk.change("UPDATE @gate SET kind = 0, name = ''")
    free, kept, _ = due(desk)
    assert (free, kept) == (NONE, Count(4, True))


# --- load and ceiling --------------------------------------------------------------------------------


def worked(desk: Desk, attempts: int, busy_us: int, **more: int) -> None:
    """What a worker reports of the current minute."""
    row = {"claims": attempts, "empty": 0, "lock_wait": 0, **more}
    desk.change(
        "INSERT INTO @worker_minute (minute, worker, claims, empty, lock_wait, attempts, busy)"
        " VALUES (?, ?, ?, ?, ?, ?, ?)",
        desk.now - desk.now % MINUTE,
        desk.worker,
        row["claims"],
        row["empty"],
        row["lock_wait"],
        attempts,
        busy_us,
    )


def load(desk: Desk, gate: Gate = ALL) -> Load:
    found: Load = desk.ledger.read_sync(lambda tx: LoadMeter(tx, desk.now).load(gate))
    return found


def arrive(desk: Desk, minutes: int, each: int, **more: Any) -> None:
    """``each`` deliveries in every minute."""
    for minute in range(minutes):
        for n in range(each):
            desk.enqueue(f"{minute}/{n}", **more)
        desk.pass_time(MINUTE)
    desk.pass_time(-SECOND)
    desk.register("w2")
    desk.change("UPDATE @worker SET slots = 1, seen_at = ?", desk.now)


@pytest.mark.full_except("sqlite")
def test_the_ceiling_is_slots_over_the_time_of_an_attempt_or_the_tightest_rate(desk: Desk) -> None:
    arrive(desk, 5, 12)
    found = load(desk)
    assert (found.slots, found.attempt_us, found.per_second, found.bound) == (2, None, None, "unknown")
    worked(desk, 4, 40 * SECOND)
    found = load(desk)
    assert (found.attempt_us, found.per_second, found.bound) == (10 * SECOND, 0.2, "slots")
    assert found.arrivals_per_second == pytest.approx(0.2)
    limit(desk, ACME, rate=Rate.parse("6/min"))
    limit(desk, DEST, concurrency=1)
    assert load(desk, ACME).bound == "rate"
    assert load(desk, ACME).per_second == pytest.approx(0.1)
    assert load(desk, ACME).rate_of == "tenant acme"
    assert (load(desk, DEST).bound, load(desk, DEST).per_second) == ("concurrency", 0.1)
    assert load(desk).bound == "slots"
    desk.change("UPDATE @worker SET seen_at = 0")
    assert (load(desk).bound, load(desk).per_second) == ("no_worker", 0.0)


def test_a_drain_counts_attempts_and_what_arrives_meanwhile(desk: Desk) -> None:
    desk.enqueue("a", policy=replace(POLICY, base="1us"))
    desk.kill([BUSY, BUSY])
    desk.attempt(OK)
    arrive(desk, 1, 6)
    worked(desk, 10, SECOND)
    found = load(desk)
    assert found.attempts_each == 3.0
    # 2 slots of 0.1 s make 20 attempts a second; 7 deliveries arrived in 300 s, of 3 attempts each.
    assert found.drain_us == pytest.approx(6 * 3 / (20 - 7 / 300 * 3) * SECOND, abs=2)
    assert not found.over


@pytest.mark.promise("overload-is-said")
def test_a_load_that_stays_above_the_ceiling_is_told_with_its_remedies(desk: Desk) -> None:
    arrive(desk, 5, 12)
    worked(desk, 4, 48 * SECOND)  # 2 slots, 12 s each: one in 6 s, and one in 5 s arrives
    shown = desk.ledger.read_sync(lambda tx: status.status(tx, desk.now, host_now=desk.now))
    (everything,) = shown.overloads
    assert (everything.kind, everything.over, everything.drain_us) == ("all", True, None)
    assert everything.waiting == Count(60)
    assert shown.as_dict()["overloads"][0]["bound"] == "slots"
    told = why(desk, "acme")
    assert "overload" in codes(told)
    text = told.also[-1].text
    assert "12/min" not in text
    assert mentions(text, "overloaded", "0.2/s", "tenant acme", "0.167/s", "2 slots", "12 s", "60", "not drain")
    assert mentions(text, "redrive limit set --tenant acme --max-waiting 60", "redrive worker --slots 1", "max_age")
    assert "(redrive limit set --handler job --max-waiting 60)" in why(desk).also[-1].text
    desk.pass_time(2 * MINUTE)
    desk.change("UPDATE @worker SET seen_at = ?", desk.now)
    assert desk.ledger.read_sync(lambda tx: status.status(tx, desk.now)).overloads == (), "nothing arrived lately"


@pytest.mark.promise("overload-is-said")
def test_a_limited_gates_overload_is_told_where_the_rest_is_well(desk: Desk) -> None:
    arrive(desk, 5, 12)
    worked(desk, 1000, SECOND)
    assert desk.ledger.read_sync(lambda tx: status.status(tx, desk.now)).overloads == ()
    limit(desk, DEST, rate=Rate.parse("10/min"))
    (found,) = desk.ledger.read_sync(lambda tx: status.status(tx, desk.now)).overloads
    assert (found.kind, found.name, found.bound, found.waiting) == ("destination", "job", "rate", Count(60))
    asked: list[dict[str, Any]] = [{"destination": "job"}, {"tenant": "acme"}, {"handler": "job"}, {}]
    for which in asked:
        told = why(desk, **which)
        assert mentions(told.also[-1].text, "overloaded", "0.2/s", "destination job", "0.167/s", at_start=True)
        assert "redrive limit set --destination job --rate 15/min" in told.also[-1].text
        assert not told.goes_on, "nothing is said of when it drains, but that it never does"
    desk.enqueue("k", tenant="zeta", destination="other")
    assert "overload" not in codes(why(desk, "zeta"))


@pytest.mark.promise("overload-is-said")
def test_a_shared_name_is_told_with_its_tenant(desk: Desk) -> None:
    register(desk, "orders", "dst_1", "acme")
    arrive(desk, 5, 12, handler="webhook", destination="dst_1")
    worked(desk, 1000, SECOND)
    limit(desk, Gate(GateKind.DESTINATION, "dst_1"), rate=Rate.parse("10/min"))

    def told() -> str:
        (found,) = desk.ledger.read_sync(lambda tx: status.status(tx, desk.now)).overloads
        return capacity.overload(found) + capacity.helps(found)

    assert mentions(told(), "0.2/s", "destination orders,", "0.167/s", "rate limit", "60")
    assert "limit set --destination orders --tenant acme --rate 15/min" in told()
    register(desk, "orders", "dst_2", "zeta")
    assert mentions(told(), "0.2/s", "orders of tenant acme")
    assert "dst_" not in told()


@pytest.mark.promise("overload-is-said")
def test_nothing_drains_at_the_whole_pace_while_a_limit_below_keeps_some_back(desk: Desk) -> None:
    desk.enqueue("first", tenant="zeta", destination="other", handler="webhook")
    desk.pass_time(SECOND)
    for key in ("a", "b"):
        desk.enqueue(key)
    assert (why(desk).code, why(desk).goes_on) == ("in_line", True)
    limit(desk, ACME, rate=Rate.parse("1/min"), burst=1)
    assert len(desk.reserve(1, routes=[("job", 1)])) == 1
    assert (why(desk).code, why(desk).goes_on) == ("in_line", False)
    assert why(desk, "zeta").goes_on


@pytest.mark.promise("overload-is-said")
def test_when_it_drains_is_told_only_of_what_the_load_is_of(desk: Desk) -> None:
    arrive(desk, 1, 2)
    assert why(desk).goes_on
    found = why(desk).load
    assert found is not None
    assert (found.per_second, found.drain_us) == (None, None)
    assert "never" not in capacity.ceiling(found) + capacity.drains(found), "it is not known"
    worked(desk, 1000, SECOND)
    limit(desk, ACME, rate=Rate.parse("1/min"), burst=1)
    assert len(desk.reserve(1)) == 1
    assert [why(desk, **which).code for which in ({"tenant": "acme"}, {"handler": "job"}, {})] == ["rate"] * 3
    assert why(desk, "acme").goes_on
    assert not why(desk, handler="job").goes_on, "the tenant's limit says nothing of all the handler's work"


def test_many_arrivals_are_measured_over_less_time(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redrive.ledger.stats.load.ARRIVALS", 25)
    arrive(desk, 5, 12)
    for where in (ALL, ACME, DEST, JOB):
        assert load(desk, where).arrivals_per_second == pytest.approx(0.2, rel=0.01), where


# --- figures -----------------------------------------------------------------------------------------


def served(desk: Desk, tenant: str, count: int, dwell_us: int, most_us: int) -> None:
    row = (desk.now - desk.now % MINUTE, desk.worker, tenant, count, dwell_us, most_us)
    desk.change(
        "INSERT INTO @tenant_minute (minute, worker, tenant, served, dwell, dwell_max) VALUES (?, ?, ?, ?, ?, ?)", *row
    )


def test_figures_of_an_idle_ledger_are_empty(desk: Desk) -> None:
    found = figures(desk)
    assert (found.tenants, found.jain, found.jain_waiting, found.empty_share, found.lock_wait_us) == ((), *[None] * 4)
    assert (found.served, found.claims, found.slots, found.slots_used) == (0, 0, 10, 0.0)


@pytest.mark.promise("fairness-figures")
def test_figures_tell_dwell_fairness_and_contention(desk: Desk) -> None:
    served(desk, "acme", 10, 10 * SECOND, 5 * SECOND)
    served(desk, "zeta", 30, 15 * SECOND, 2 * SECOND)
    worked(desk, 40, 20 * SECOND, claims=50, empty=5, lock_wait=100_000)
    desk.pass_time(30 * SECOND)
    found = figures(desk)
    assert found.window_us == 5 * MINUTE + 30 * SECOND
    assert [(t.tenant, t.served, t.dwell_us, t.dwell_max_us) for t in found.tenants] == [
        ("acme", 10, SECOND, 5 * SECOND),
        ("zeta", 30, SECOND // 2, 2 * SECOND),
    ]
    assert (found.dwell_us, found.dwell_max_us, found.served) == (625_000, 5 * SECOND, 40)
    assert found.jain == 0.8
    assert (found.claims, found.empty_share, found.lock_wait_us) == (50, 0.1, 2000.0)
    assert (found.attempts, found.attempt_us) == (40, SECOND // 2)
    assert found.slots_used == pytest.approx(20 / (10 * 30), abs=1e-4), "of the half minute that its worker was there"
    limit(desk, Gate(GateKind.TENANT, "zeta"), weight=3)
    assert figures(desk).jain == 1.0
    desk.pass_time(10 * MINUTE)
    assert figures(desk).tenants == ()
    assert figures(desk, 15 * MINUTE).served == 40
    with pytest.raises(InvalidInput):
        figures(desk, 7 * HOUR)


def test_a_tenant_that_got_nothing_counts_unless_a_gate_keeps_it_back(desk: Desk) -> None:
    served(desk, "acme", 10, SECOND, SECOND)
    desk.enqueue("k", tenant="starved")
    desk.enqueue("k", tenant="acme")
    desk.pass_time(SECOND)
    found = figures(desk)
    assert (found.jain, found.jain_waiting, found.waiting_tenants) == (1.0, 0.5, 2), "not for a moment"
    desk.pass_time(MINUTE)
    assert figures(desk).jain == 0.5
    pause(desk, Gate(GateKind.TENANT, "starved"), None)
    found = figures(desk)
    assert (found.jain, found.jain_waiting) == (1.0, None)
    assert (found.waiting_tenants, found.kept_back_tenants) == (1, 1)


@pytest.mark.promise("fairness-figures")
def test_figures_tell_how_much_of_a_limit_is_in_use(desk: Desk) -> None:
    limit(desk, ACME, rate=Rate.parse("10/min"), burst=5)
    limit(desk, ALL, concurrency=4)
    for n in range(3):
        desk.enqueue(f"k{n}")
    assert len(desk.reserve(3)) == 3
    served(desk, "acme", 3, 0, 0)
    desk.pass_time(59 * SECOND)
    found = {item.kind: item for item in figures(desk, MINUTE).gates}
    assert (found["all"].in_use, found["all"].places_used, found["all"].rate_used) == (3, 0.75, None)
    assert found["tenant"].per_second == pytest.approx(3 / 119, abs=1e-4)
    assert found["tenant"].rate_used == pytest.approx(3 / 119 * 6, abs=1e-3)
    assert json.dumps(figures(desk).as_dict())
    limit(desk, DEST, rate=Rate.parse("10/min"), burst=5)
    (other,) = [item for item in figures(desk).gates if item.kind == "destination"]
    assert (other.rate_used, other.tokens, other.burst) == (None, 5, 5), (
        "a bucket at this instant is no use of a window"
    )
