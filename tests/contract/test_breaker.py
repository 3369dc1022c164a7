"""What workers report, what breakers make of it, and what an answer that names a time does to a gate."""

from __future__ import annotations

import asyncio
import re
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.contract.fair_support import JOB, LASTING, Line
from tests.contract.reads_support import BUSY, LEDGERS, OK, SECOND, START, opened, place
from tests.wording import mentions

from redrive.domain import gates
from redrive.domain.breaker import HEARD_US, BreakerRules
from redrive.domain.delivery import Lease
from redrive.domain.gates import Breaker, Gate, GateKind, Limit, Rate
from redrive.domain.outcome import THROTTLED, Category, Flag, Outcome, OutcomeKind
from redrive.domain.units import DAY, HOUR, MINUTE
from redrive.domain.worker_report import DestinationTally, TenantTally, WorkerReport
from redrive.ledger.lifecycle.worker_report import KEPT_US
from redrive.ledger.limits import gates as stored
from redrive.ledger.maintenance import gate_cleaner as gate_upkeep
from redrive.worker.tally import WorkerStatistics

RULES = BreakerRules(volume=10, open_us=30 * SECOND, open_most_us=100 * SECOND)
GATE = Gate(GateKind.DESTINATION, "d")


@pytest.fixture(params=LEDGERS)
def line(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Line]:
    with opened(place(request, tmp_path)) as desk:
        yield Line(desk)


def tally(ok: int = 0, failed: int = 0, *, at: int = 0, name: str = "d") -> DestinationTally:
    """Attempts that started at ``at``."""
    return DestinationTally(name, ok, failed, at if ok else None, at if failed else None)


def report(line: Line, *tallies: DestinationTally, rules: BreakerRules = RULES, worker: int = 0) -> frozenset[str]:
    told: frozenset[str] = asyncio.run(
        line.desk.ledger.report(worker or line.desk.worker, WorkerReport(destinations=tallies), rules)
    )
    return told


def history(line: Line, gate: Gate = GATE) -> list[tuple[Any, ...]]:
    """(what, why, until), oldest first."""
    found = line.desk.ledger.read_sync(lambda tx: stored.history(tx, gate))
    return [(what, why, until) for _, until, what, why in reversed(found)]


def breaker(line: Line) -> tuple[Any, ...]:
    return line.gate_row("breaker", "breaker_until", "breaker_opens")


# --- opening


@pytest.mark.full_except("sqlite")
def test_it_opens_in_the_transaction_of_the_report_and_says_why(line: Line) -> None:
    line.add(5, destination="d")
    line.add(2, destination="other")
    assert report(line, tally(1, 8)) == frozenset()
    assert line.desk.ask("SELECT count(*) FROM @gate") == [(0,)], "a closed breaker is no row"
    line.desk.pass_time(HEARD_US)
    assert report(line, tally(1, 1)) == {"d"}
    until = line.desk.now + 30 * SECOND
    assert breaker(line) == (Breaker.OPEN, until, 1)
    assert history(line) == [("opened", "9 of 11 attempts failed within 30 s", until)]
    claimed = line.claim()
    assert {lease.destination for lease in claimed.leases} == {"other"}
    assert claimed.look_at == until


@pytest.mark.promise("credential-refused")
def test_it_names_the_credential_that_was_refused(line: Line) -> None:
    report(line, tally(0, 9))
    line.desk.pass_time(HEARD_US)
    report(line, tally(0, 9)._replace(refused=9))
    ((what, why, _),) = history(line)
    assert what == "opened"
    assert re.match(r"18 of 18 .* 30 s: .*credential.*: none", why)


@pytest.mark.promise("breaker-opens-at-its-share")
def test_what_several_workers_see_counts_together(line: Line) -> None:
    second = line.desk.register("w2")
    assert report(line, tally(0, 6)) == frozenset()
    line.desk.pass_time(HEARD_US)
    assert report(line, tally(0, 6), worker=second) == {"d"}


def leased(line: Line) -> Lease:
    """One like those that a worker has."""
    line.add()
    return line.claim(1).leases[0]


@pytest.mark.promise("breaker-opens-at-its-share")
@pytest.mark.full_except("sqlite")
def test_workers_that_see_a_destination_work_are_heard_before_its_breaker_opens(line: Line) -> None:
    """One worker has lost its network, and nine see every attempt succeed."""
    workers = [line.desk.register(f"w{n}") for n in range(2, 12)]
    one = leased(line)
    for _ in range(4):
        for number, worker in enumerate(workers):
            counts = WorkerStatistics()
            for seq in range(50 if number else 20):
                lease = one._replace(seq=seq, destination="d", started_at=START)
                counts.ended(lease, OK if number else BUSY, 1000)
            found = counts.take()
            assert found is not None
            asyncio.run(line.desk.ledger.report(worker, found, RULES))
            line.desk.pass_time(SECOND // 10)
    assert history(line) == []
    assert line.desk.ask("SELECT failed, succeeded FROM @breaker_window") == [(80, 1800)]


@pytest.mark.promise("breaker-opens-at-its-share")
def test_nothing_is_written_of_a_destination_that_works(line: Line) -> None:
    report(line, tally(500), tally(0, 1, name="other"))
    assert line.desk.ask("SELECT destination FROM @breaker_window") == [("other",)]


@pytest.mark.promise("breaker-opens-at-its-share")
def test_a_breaker_opens_only_once_every_worker_has_had_the_time_to_report(line: Line) -> None:
    assert report(line, tally(0, 500)) == frozenset()
    line.desk.pass_time(HEARD_US - 1)
    assert report(line, tally(0, 1)) == frozenset()
    line.desk.pass_time(1)
    assert report(line, tally(0, 1)) == {"d"}


@pytest.mark.promise("breaker-of-a-silent-destination")
def test_the_breaker_of_a_silent_destination_does_not_wait_for_its_next_time_out(line: Line) -> None:
    """All slots wait for it: the next attempt ends 40 s later, which is longer than the window."""
    one = leased(line)
    counts = WorkerStatistics()
    for seq in range(50):
        lease = one._replace(seq=seq, destination="d", started_at=START)
        counts.ended(lease, BUSY, 40 * SECOND)
    seconds = 0
    while (done := counts.take()) is not None:
        asyncio.run(line.desk.ledger.report(line.desk.worker, done, RULES))
        if history(line):
            break
        line.desk.pass_time(SECOND)
        seconds += 1
    assert [what for what, _, _ in history(line)] == ["opened"]
    assert seconds * SECOND == HEARD_US


@pytest.mark.promise("breaker-of-a-silent-destination")
def test_time_outs_that_are_longer_than_the_window_count_together(line: Line) -> None:
    """Four slots: fewer end at once than a breaker asks for."""
    for _ in range(3):
        assert history(line) == []
        report(line, tally(0, 4)._replace(longest_us=40 * SECOND))
        line.desk.pass_time(40 * SECOND)
    ((what, why, _),) = history(line)
    assert (what, why) == ("opened", "12 of 12 attempts failed within 80 s")


@pytest.mark.promise("breaker-opens-at-its-share")
def test_destinations_are_judged_each_by_itself(line: Line) -> None:
    names = "abc"
    report(line, *(tally(0, 1, name=name) for name in names))
    line.desk.pass_time(HEARD_US)
    told = report(line, tally(0, 9, name="b"), tally(10, 1, name="a"), tally(0, 8, name="c"))
    assert told == {"b"}
    assert line.gate_row("name", "breaker") == ("b", Breaker.OPEN)


@pytest.mark.promise("breaker-opens-at-its-share")
def test_a_window_that_is_over_begins_anew(line: Line) -> None:
    report(line, tally(0, 9))
    line.desk.pass_time(30 * SECOND)
    assert report(line, tally(0, 1)) == {"d"}, "within it"
    line.open()
    line.desk.change("DELETE FROM @breaker_window")
    report(line, tally(0, 9))
    line.desk.pass_time(30 * SECOND + 1)
    assert report(line, tally(0, 9)) == frozenset()
    line.desk.pass_time(HEARD_US)
    assert report(line, tally(0, 1)) == {"d"}
    line.open()
    line.desk.pass_time(HOUR)
    line.desk.now -= line.desk.now % MINUTE
    report(line, tally(0, 1, name="other"))
    assert line.desk.ask("SELECT destination FROM @breaker_window") == [("other",)], "it is not kept for ever"


@pytest.mark.promise("breaker-old-news")
def test_what_was_under_way_when_its_destination_was_disabled_opens_nothing(line: Line) -> None:
    desk = line.desk
    desk.change(
        "INSERT INTO @destination (destination_id, tenant, name, url, enabled, settings, created_at, updated_at)"
        " VALUES ('d', 'acme', 'd', 'https://example.com/', 0, '{}', 1, 1)"
    )
    for _ in range(2):
        assert report(line, tally(0, 500)) == frozenset()
        desk.pass_time(HEARD_US)
    assert desk.ask("SELECT count(*) FROM @gate") == [(0,)]
    assert history(line) == []
    desk.change("UPDATE @destination SET enabled = 1")
    assert report(line, tally(0, 1)) == {"d"}


@pytest.mark.promise("disabled-parked")
@pytest.mark.parametrize("enabled", [0, 1])
def test_what_a_worker_gave_back_is_held_only_if_its_destination_is_disabled_still(line: Line, enabled: int) -> None:
    """Enabled between the worker's look and its close: nobody would release the row after that."""
    desk = line.desk
    desk.change(
        "INSERT INTO @destination (destination_id, tenant, name, url, enabled, settings, created_at, updated_at)"
        f" VALUES ('d', 'acme', 'd', 'https://example.com/', {enabled}, '{{}}', 1, 1)"
    )
    (seq,) = line.add(destination="d", handler="webhook")
    (lease,) = line.claim(1, routes=[("webhook", 1)]).leases
    desk.end_all([desk.closing(lease, Outcome(OutcomeKind.DEFERRED, Category.DESTINATION_DISABLED))])
    assert line.column("hold", [seq]) == [0 if enabled else 1]


@pytest.mark.promise("breakers-switched-off")
def test_switched_off_it_stays_closed_and_an_open_one_closes(line: Line) -> None:
    off = replace(RULES, enabled=False)
    for _ in range(2):
        assert report(line, tally(0, 500), rules=off) == frozenset()
        line.desk.pass_time(HEARD_US)
    line.gate(GateKind.DESTINATION, "d", breaker=1, breaker_since=START, breaker_until=START + HOUR, breaker_opens=1)
    assert report(line, tally(0, 1), rules=off) == frozenset()
    assert line.desk.ask("SELECT count(*) FROM @gate") == [(0,)]
    assert history(line)[-1][:2] == ("closed", "circuit breakers are disabled")


# --- trying


def opening(line: Line) -> None:
    """A breaker opens; its time passes; what waited is let through one at a time."""
    line.add(9, destination="d")
    report(line, tally(0, 5))
    line.desk.pass_time(HEARD_US)
    report(line, tally(0, 5))
    line.desk.now = breaker(line)[1]


def test_a_success_of_what_tried_it_closes_it_and_leaves_nothing_behind(line: Line) -> None:
    opening(line)
    (probe,) = line.claim().leases
    line.end([probe])
    assert report(line, tally(1, at=probe.started_at)) == frozenset()
    assert line.desk.ask("SELECT count(*) FROM @gate") == [(0,)]
    assert line.desk.ask("SELECT count(*) FROM @breaker_window") == [(0,)]
    assert [what for what, _, _ in history(line)] == ["opened", "half_open", "closed"]
    assert len(line.claim().leases) == 8, "all go through"


@pytest.mark.promise("breaker-opens-at-its-share")
def test_a_failure_of_what_tried_it_keeps_it_open_for_longer_each_time(line: Line) -> None:
    opening(line)
    waits = []
    for _ in range(4):
        (probe,) = line.claim().leases
        line.desk.end(probe, BUSY)
        assert report(line, tally(0, 1, at=probe.started_at)) == {"d"}
        state, until, _ = breaker(line)
        assert state == Breaker.OPEN
        waits.append((until - line.desk.now) // SECOND)
        assert line.claim().leases == []
        line.desk.now = until
    assert waits == [60, 100, 100, 100]
    assert mentions(history(line)[-1][1], "trial", "failed", "4")


@pytest.mark.promise("breaker-old-news")
def test_the_end_of_what_had_started_before_says_nothing_of_a_try(line: Line) -> None:
    opening(line)
    (probe,) = line.claim().leases
    before = probe.started_at - 1
    assert report(line, tally(50, 50, at=before)) == {"d"}
    assert breaker(line)[0] == Breaker.HALF_OPEN
    assert [what for what, _, _ in history(line)] == ["opened", "half_open"]
    assert report(line, tally(1, at=probe.started_at)) == frozenset()


def test_a_worker_that_saw_nothing_of_it_keeps_an_open_breaker_open(line: Line) -> None:
    opening(line)
    assert report(line, tally(0, 100, at=START)) == {"d"}
    assert breaker(line) == (Breaker.OPEN, line.desk.now, 1), "and for no longer"


@pytest.mark.promise("breakers-switched-off")
def test_a_limit_at_the_gate_outlives_its_breaker(line: Line) -> None:
    line.limit(GateKind.DESTINATION, "d", rate="5/s", burst=3)
    line.desk.change("UPDATE @gate SET origin = 'operator'")
    opening(line)
    (probe,) = line.claim().leases
    report(line, tally(1, at=probe.started_at))
    assert line.gate_row("breaker", "breaker_since", "breaker_opens", "burst") == (0, None, 0, 3)
    assert len(line.claim().leases) == 2, "the rate paces what has gathered"


# --- figures


def told(line: Line, *tenants: TenantTally, worker: int, **counts: Any) -> None:
    asyncio.run(line.desk.ledger.report(worker, WorkerReport(tenants=tenants, **counts), RULES))


def test_figures_add_up_by_minute_and_worker(line: Line) -> None:
    first, second = line.desk.worker, line.desk.register("w2")
    line.desk.now = START + 10 * SECOND
    told(line, TenantTally("acme", 2, 10, 7), TenantTally("b", 1, 1, 1), worker=first, claims=3, empty=1, attempts=2)
    told(line, TenantTally("acme", 3, 20, 6), worker=first, claims=1, lock_wait_us=5, busy_us=70)
    told(line, TenantTally("acme", 1, 9, 9), worker=second, claims=1)
    line.desk.pass_time(MINUTE)
    told(line, TenantTally("acme", 1, 0, 0), worker=first, claims=1)
    asked = "SELECT minute, worker, tenant, served, dwell, dwell_max FROM @tenant_minute ORDER BY 1, 2, 3"
    assert line.desk.ask(asked) == [
        (START, first, "acme", 5, 30, 7),
        (START, first, "b", 1, 1, 1),
        (START, second, "acme", 1, 9, 9),
        (START + MINUTE, first, "acme", 1, 0, 0),
    ]
    asked = "SELECT worker, claims, empty, lock_wait, attempts, busy FROM @worker_minute WHERE minute = ? ORDER BY 1"
    assert line.desk.ask(asked, START) == [(first, 4, 1, 5, 2, 70), (second, 1, 0, 0, 0, 0)]


@pytest.mark.promise("gates-history-bounded")
def test_figures_are_kept_for_hours_and_no_longer(line: Line) -> None:
    for _ in range(2):
        told(line, TenantTally("acme", 1, 0, 0), worker=line.desk.worker, claims=1)
        line.desk.pass_time(MINUTE)
    line.desk.now = START + KEPT_US + MINUTE
    told(line, worker=line.desk.worker, claims=1)
    for table in ("tenant_minute", "worker_minute"):
        minutes = [minute for (minute,) in line.desk.ask(f"SELECT minute FROM @{table} ORDER BY 1")]
        assert minutes[0] == START + MINUTE, table


@pytest.mark.promise("gates-history-bounded")
def test_what_happened_to_gates_is_kept_for_months_and_no_longer(line: Line, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(gate_upkeep, "CHUNK", 2)

    def event(tx: Any, now: int) -> None:
        stored.event(tx, now, GATE, "blocked", str(now - START))

    for _ in range(5):
        line.desk.ledger.transact_sync(event)
        line.desk.pass_time(HOUR)
    line.desk.now = START + 90 * DAY
    assert not gate_upkeep.clean_up(line.desk.ledger)
    line.desk.now += 3 * HOUR
    assert gate_upkeep.clean_up(line.desk.ledger)
    assert [why for _, why, _ in history(line)] == [str(3 * HOUR), str(4 * HOUR)]


def test_cleaning_up_is_left_to_the_next_worker_by_one_that_ends(line: Line, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(gate_upkeep, "CHUNK", 1)
    for why in ("first", "second", "third"):
        line.desk.ledger.transact_sync(lambda tx, now, why=why: stored.event(tx, now, GATE, "blocked", why))
    line.desk.now = START + 91 * DAY
    stop = threading.Event()
    stop.set()
    assert gate_upkeep.clean_up(line.desk.ledger, stop)
    assert [why for _, why, _ in history(line)] == ["second", "third"]
    assert gate_upkeep.clean_up(line.desk.ledger)
    assert history(line) == []


# --- blocks


def after(category: Category, status: int | None, wait: int | None, **more: Any) -> Outcome:
    return Outcome(OutcomeKind.RETRYABLE, category, status, wait, **more)


ASKED = 20 * SECOND
TOO_MANY = after(Category.HTTP_429, 429, ASKED)


def ended(line: Line, outcome: Outcome, u: float = 0.0, destination: str = "d", **fields: Any) -> int:
    """One delivery to ``destination`` ends so; its seq."""
    (seq,) = line.add(1, destination=destination, **fields)
    (lease,) = line.claim(1, routes=[(fields.get("handler", "job"), 1)]).leases
    line.desk.end_all([line.desk.closing(lease, outcome, u)])
    return seq


def blocked(line: Line) -> list[tuple[Any, ...]]:
    return line.desk.ask("SELECT kind, name, blocked_until, blocked_why FROM @gate ORDER BY 1, 2")


@pytest.mark.parametrize(
    "outcome",
    [
        TOO_MANY,
        after(Category.HTTP_5XX, 503, ASKED),
        after(Category.RETRY_REQUESTED, None, ASKED, block_destination=True),
    ],
)
def test_an_answer_that_names_a_time_blocks_its_destination(line: Line, outcome: Outcome) -> None:
    line.add(3, destination="d")
    line.add(2, destination="other")
    (lease,) = line.claim(1).leases
    line.desk.end_all([line.desk.closing(lease, outcome, 0.0)])
    until = START + ASKED
    assert blocked(line) == [(GateKind.DESTINATION, lease.destination, until, outcome.category)]
    assert history(line, Gate(GateKind.DESTINATION, lease.destination)) == [("blocked", outcome.category, until)]
    assert lease.destination not in {other.destination for other in line.claim().leases}
    line.desk.now = until
    left = line.claim().leases
    assert {other.destination for other in left} == {lease.destination}
    assert [other.attempt for other in left if other.seq != lease.seq] == [1, 1], "waiting cost no attempt"


@pytest.mark.parametrize(
    "outcome",
    [
        after(Category.HTTP_5XX, 503, None),
        after(Category.HTTP_5XX, 500, ASKED),
        after(Category.RETRY_REQUESTED, None, ASKED),
        Outcome(OutcomeKind.PERMANENT, Category.HTTP_429),
        OK,
        THROTTLED,
    ],
)
def test_other_answers_block_nothing(line: Line, outcome: Outcome) -> None:
    ended(line, outcome)
    assert blocked(line) == []


@pytest.mark.promise("told-to-wait")
def test_a_429_without_a_time_blocks_for_a_second(line: Line) -> None:
    ended(line, after(Category.HTTP_429, 429, None))
    assert [until for _, _, until, _ in blocked(line)] == [START + SECOND]


def throttled(count: int, ok: int = 0) -> DestinationTally:
    return tally(ok)._replace(throttled=count)


def pace(line: Line) -> tuple[Any, ...] | None:
    found = line.desk.ask("SELECT tokens, per_us, origin FROM @gate WHERE origin IS NOT NULL")
    return found[0] if found else None


@pytest.mark.promise("paced-by-answers")
@pytest.mark.full_except("sqlite")
def test_a_destination_is_called_as_fast_as_it_answers(line: Line) -> None:
    line.add(100, destination="d")
    line.add(5, destination="other")
    report(line, throttled(90, ok=10))
    assert pace(line) == (10, SECOND, "answers")
    assert history(line) == [("slowed", "rate limited (429): 10/s", None)]
    served = []
    for _ in range(30):
        served += [lease.destination for lease in line.claim().leases]
        line.desk.pass_time(SECOND // 10)
    assert served.count("other") == 5
    assert 29 <= served.count("d") <= 31

    report(line, throttled(2, ok=9))
    assert pace(line) == (7, SECOND, "answers"), "it gives way"
    report(line, throttled(2))
    assert pace(line) == (7, SECOND, "answers"), "once a second, however many workers report"
    line.desk.pass_time(SECOND)
    report(line, tally(7))
    assert pace(line) == (525, MINUTE, "answers"), "and tries again"
    line.desk.pass_time(MINUTE)
    report(line, tally(1, name="other"))
    assert pace(line) is None, "nobody has called it lately"


@pytest.mark.promise("paced-by-answers")
def test_what_an_operator_permits_stands(line: Line) -> None:
    limit = Limit(Rate(50, SECOND))
    line.desk.ledger.transact_sync(lambda tx, now: stored.set_limit(tx, now, GATE, limit, actor="ada"))
    report(line, throttled(90, ok=10))
    assert pace(line) == (50, SECOND, "operator")


@pytest.mark.promise("paced-by-answers")
def test_a_limit_takes_the_place_of_a_pace(line: Line) -> None:
    report(line, throttled(90, ok=10))
    apply = {GATE: Limit(Rate(50, SECOND))}
    line.desk.ledger.transact_sync(lambda tx, now: stored.apply_configured(tx, now, {}, actor="c"))
    assert pace(line) == (10, SECOND, "answers")
    line.desk.ledger.transact_sync(lambda tx, now: stored.apply_configured(tx, now, apply, actor="c"))
    assert pace(line) == (50, SECOND, "configuration")


def test_without_a_destination_nothing_is_blocked(line: Line) -> None:
    seq = ended(line, TOO_MANY, destination="")
    assert blocked(line) == []
    assert line.column("available_at", [seq])[0] >= START + ASKED, "it waits itself all the same"


@pytest.mark.parametrize(("u", "more"), [(0.0, 0), (0.5, SECOND), (0.999, int(1.998 * SECOND))])
def test_jitter_comes_on_top(line: Line, u: float, more: int) -> None:
    ended(line, TOO_MANY, u)
    assert blocked(line)[0][2] == START + ASKED + more


def test_jitter_is_bounded_and_so_is_what_a_target_may_ask_for(line: Line) -> None:
    policy = replace(LASTING, retry_after_cap=10 * MINUTE)
    ended(line, after(Category.HTTP_429, 429, 24 * HOUR), 0.999, policy=policy)
    assert blocked(line)[0][2] == START + 10 * MINUTE + int(0.999 * gates.MOST_JITTER_US)


def test_a_longer_block_stays_and_hardly_more_is_no_news(line: Line) -> None:
    leases = [line.claim(1).leases[0] for _ in line.add(4, destination="d")]
    waits = (20, 5, 20.5, 40)
    untils = []
    for lease, seconds in zip(leases, waits, strict=True):
        outcome = after(Category.HTTP_429, 429, int(seconds * SECOND))
        line.desk.end_all([line.desk.closing(lease, outcome, 0.0)])
        untils.append((blocked(line)[0][2] - START) / SECOND)
    assert untils == [20, 20, 20.5, 40]
    assert [(what, (until - START) // SECOND) for what, _, until in history(line)] == [("blocked", 20), ("blocked", 40)]


def test_destinations_of_one_credential_are_blocked_together(line: Line) -> None:
    desk = line.desk
    seqs = desk.publish("e1", ["d1", "d2", "d3"])
    if desk.dialect == "sqlite":
        for name in ("d1", "d2", "d3"):
            desk.change(
                "INSERT INTO @destination (destination_id, tenant, name, url, enabled, settings, created_at,"
                " updated_at) VALUES (?, 'acme', ?, 'https://example.com/', 1, '{}', 1, 1)",
                name,
                name,
            )
    desk.change("UPDATE @destination SET credential = 'shop' WHERE destination_id <> 'd3'")
    line.add(1, destination="d2")  # a job: it has no credential
    routes = (JOB, ("webhook", 1))
    (first,) = line.claim(1, routes=[("webhook", 1)]).leases
    if first.destination == "d3":
        line.end([first])
        (first,) = line.claim(1, routes=[("webhook", 1)]).leases
    desk.end_all([desk.closing(first, TOO_MANY, 0.0)])
    assert blocked(line) == [(GateKind.CREDENTIAL, "shop", START + ASKED, "http_429")]
    rest = line.claim(10, routes=routes).leases
    assert {(lease.handler, lease.destination) for lease in rest} <= {("job", "d2"), ("webhook", "d3")}
    assert ("job", "d2") in {(lease.handler, lease.destination) for lease in rest}
    desk.now = START + ASKED
    again = line.claim(10, routes=routes).leases
    assert {lease.seq for lease in again} == set(seqs[:2])


def test_a_late_report_of_a_lost_lease_blocks_nothing(line: Line) -> None:
    """Its delivery is another worker's by now; what the destination said then is old."""
    line.add(1, destination="d")
    (lease,) = line.claim(1, lease_us=SECOND).leases
    line.desk.pass_time(2 * SECOND)
    line.desk.reap()
    line.desk.end_all([line.desk.closing(lease, TOO_MANY, 0.0)])
    assert blocked(line) == []


def test_what_is_given_back_for_a_block_costs_nothing_and_is_noted_once(line: Line) -> None:
    """Over and over: the attempt is not charged, our own fault is not counted, and the story stays short."""
    (seq,) = line.add(1, destination="d")
    for _ in range(25):
        (lease,) = line.claim(1).leases
        line.desk.end(lease, THROTTLED)
        line.desk.pass_time(MINUTE)
    row = line.desk.state(seq)
    assert (row["attempt"], row["deferrals"], row["disposition"]) == (0, 25, 0)
    noted = line.desk.ask("SELECT kind, category FROM @transition WHERE seq = ? AND kind = 'deferred'", seq)
    assert noted == [("deferred", "throttled")]
    assert line.desk.ask("SELECT count(*) FROM @attempt") == [(0,)]
    (lease,) = line.claim(1).leases
    line.desk.end(lease, OK)
    assert line.desk.ask("SELECT deferrals, flags FROM @attempt") == [(25, int(Flag.NONE))]
