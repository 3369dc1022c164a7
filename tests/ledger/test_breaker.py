"""What workers report, what breakers make of it, and what an answer that names a time does to a gate."""

import asyncio
import re
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.ledger.breaker_reports import RETRY_AFTER, RULES, TOO_MANY, report, retry_outcome, tally
from tests.support.fair_support import JOB, LONG_LIVED_POLICY, QueueHarness
from tests.support.policies import full_policy
from tests.support.reads_support import BUSY, LEDGERS, OK, SECOND, START, ledger_location, opened
from tests.support.wording import mentions

from redrive.domain import limits
from redrive.domain.breaker import HEARD_US
from redrive.domain.delivery import Lease
from redrive.domain.limits import Breaker, Gate, GateKind, Limit, Rate
from redrive.domain.outcome import THROTTLED, Category, Flag, Outcome, OutcomeKind
from redrive.domain.units import DAY, HOUR, MINUTE
from redrive.domain.worker_report import DestinationTally, TenantTally, WorkerReport
from redrive.ledger.lifecycle.worker_report import RETENTION_US
from redrive.ledger.limits import limit_scopes as gate_store
from redrive.ledger.maintenance import limit_cleaner
from redrive.worker.tally import WorkerStatistics

GATE = Gate(GateKind.DESTINATION, "d")


@pytest.fixture(params=LEDGERS)
def queue(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[QueueHarness]:
    with opened(ledger_location(request, tmp_path)) as harness:
        yield QueueHarness(harness)


def history(queue: QueueHarness, gate: Gate = GATE) -> list[tuple[Any, ...]]:
    """(what, why, until), oldest first."""
    events = queue.desk.ledger.read_sync(lambda tx: gate_store.history(tx, gate))
    return [(kind, reason, until) for _, until, kind, reason in reversed(events)]


def breaker_state(queue: QueueHarness) -> tuple[Any, ...]:
    return queue.gate_row("breaker", "breaker_until", "breaker_opens")


# --- opening


@pytest.mark.full_except("sqlite")
def test_breaker_opens_when_a_worker_reports_enough_failures_and_records_why(queue: QueueHarness) -> None:
    queue.add(5, destination="d")
    queue.add(2, destination="other")
    assert report(queue, tally(1, 8)) == frozenset()
    assert queue.desk.ask("SELECT count(*) FROM @gate") == [(0,)], "a closed breaker is no row"
    queue.desk.pass_time(HEARD_US)
    assert report(queue, tally(1, 1)) == {"d"}
    until = queue.desk.now + 30 * SECOND
    assert breaker_state(queue) == (Breaker.OPEN, until, 1)
    assert history(queue) == [("opened", "9 of 11 attempts failed within 30 s", until)]
    claimed = queue.claim()
    assert {lease.destination for lease in claimed.leases} == {"other"}
    assert claimed.look_at == until


@pytest.mark.promise("credential-refused")
def test_open_breaker_reason_mentions_the_credential_after_authentication_failures(queue: QueueHarness) -> None:
    report(queue, tally(0, 9))
    queue.desk.pass_time(HEARD_US)
    report(queue, replace(tally(0, 9), refused=9))
    ((kind, reason, _),) = history(queue)
    assert kind == "opened"
    assert re.match(r"18 of 18 .* 30 s: .*credential.*: none", reason)


@pytest.mark.promise("breaker-opens-at-its-share")
def test_failures_from_several_workers_count_together(queue: QueueHarness) -> None:
    second = queue.desk.register("w2")
    assert report(queue, tally(0, 6)) == frozenset()
    queue.desk.pass_time(HEARD_US)
    assert report(queue, tally(0, 6), worker=second) == {"d"}


def sample_lease(queue: QueueHarness) -> Lease:
    """One like those that a worker has."""
    queue.add()
    return queue.claim(1).leases[0]


@pytest.mark.promise("breaker-opens-at-its-share")
@pytest.mark.full_except("sqlite")
def test_one_failing_worker_does_not_open_the_breaker_when_others_succeed(queue: QueueHarness) -> None:
    """One worker has lost its network, and nine see every attempt succeed."""
    workers = [queue.desk.register(f"w{n}") for n in range(2, 12)]
    template = sample_lease(queue)
    for _ in range(4):
        for number, worker in enumerate(workers):
            counts = WorkerStatistics()
            for seq in range(50 if number else 20):
                lease = template._replace(seq=seq, destination="d", started_at=START)
                counts.record_attempt(lease, OK if number else BUSY, 1000)
            worker_report = counts.drain_report()
            assert worker_report is not None
            asyncio.run(queue.desk.ledger.report(worker, worker_report, RULES))
            queue.desk.pass_time(SECOND // 10)
    assert history(queue) == []
    assert queue.desk.ask("SELECT failed, succeeded FROM @breaker_window") == [(80, 1800)]


@pytest.mark.promise("breaker-opens-at-its-share")
def test_failure_counts_are_stored_only_for_destinations_with_failures(queue: QueueHarness) -> None:
    report(queue, tally(500), tally(0, 1, name="other"))
    assert queue.desk.ask("SELECT destination FROM @breaker_window") == [("other",)]


@pytest.mark.promise("breaker-opens-at-its-share")
def test_breaker_opens_only_after_all_workers_had_time_to_report_their_failure_counts(queue: QueueHarness) -> None:
    assert report(queue, tally(0, 500)) == frozenset()
    queue.desk.pass_time(HEARD_US - 1)
    assert report(queue, tally(0, 1)) == frozenset()
    queue.desk.pass_time(1)
    assert report(queue, tally(0, 1)) == {"d"}


@pytest.mark.promise("breaker-of-a-silent-destination")
def test_breaker_of_a_hanging_destination_opens_before_the_next_timeout(queue: QueueHarness) -> None:
    """All slots wait for it: the next attempt ends 40 s later, which is longer than the window."""
    template = sample_lease(queue)
    counts = WorkerStatistics()
    for seq in range(50):
        lease = template._replace(seq=seq, destination="d", started_at=START)
        counts.record_attempt(lease, BUSY, 40 * SECOND)
    seconds = 0
    while (worker_report := counts.drain_report()) is not None:
        asyncio.run(queue.desk.ledger.report(queue.desk.worker, worker_report, RULES))
        if history(queue):
            break
        queue.desk.pass_time(SECOND)
        seconds += 1
    assert [kind for kind, _, _ in history(queue)] == ["opened"]
    assert seconds * SECOND == HEARD_US


@pytest.mark.promise("breaker-of-a-silent-destination")
def test_timeouts_longer_than_the_breaker_window_still_add_up_to_open_it(queue: QueueHarness) -> None:
    """Four slots: fewer end at once than a breaker asks for."""
    for _ in range(3):
        assert history(queue) == []
        report(queue, replace(tally(0, 4), longest_us=40 * SECOND))
        queue.desk.pass_time(40 * SECOND)
    ((kind, reason, _),) = history(queue)
    assert (kind, reason) == ("opened", "12 of 12 attempts failed within 80 s")


@pytest.mark.promise("breaker-opens-at-its-share")
def test_each_destination_has_its_own_breaker(queue: QueueHarness) -> None:
    names = "abc"
    report(queue, *(tally(0, 1, name=name) for name in names))
    queue.desk.pass_time(HEARD_US)
    open_destinations = report(queue, tally(0, 9, name="b"), tally(10, 1, name="a"), tally(0, 8, name="c"))
    assert open_destinations == {"b"}
    assert queue.gate_row("name", "breaker") == ("b", Breaker.OPEN)


@pytest.mark.promise("breaker-opens-at-its-share")
def test_failure_counts_reset_when_the_window_ends(queue: QueueHarness) -> None:
    report(queue, tally(0, 9))
    queue.desk.pass_time(30 * SECOND)
    assert report(queue, tally(0, 1)) == {"d"}, "within it"
    queue.open()
    queue.desk.change("DELETE FROM @breaker_window")
    report(queue, tally(0, 9))
    queue.desk.pass_time(30 * SECOND + 1)
    assert report(queue, tally(0, 9)) == frozenset()
    queue.desk.pass_time(HEARD_US)
    assert report(queue, tally(0, 1)) == {"d"}
    queue.open()
    queue.desk.pass_time(HOUR)
    queue.desk.now -= queue.desk.now % MINUTE
    report(queue, tally(0, 1, name="other"))
    assert queue.desk.ask("SELECT destination FROM @breaker_window") == [("other",)], "it is not kept for ever"


@pytest.mark.promise("breaker-old-news")
def test_failures_of_a_disabled_destination_do_not_open_its_breaker(queue: QueueHarness) -> None:
    harness = queue.desk
    harness.change(
        "INSERT INTO @destination (destination_id, tenant, name, url, enabled, settings, created_at, updated_at)"
        " VALUES ('d', 'acme', 'd', 'https://example.com/', 0, '{}', 1, 1)"
    )
    for _ in range(2):
        assert report(queue, tally(0, 500)) == frozenset()
        harness.pass_time(HEARD_US)
    assert harness.ask("SELECT count(*) FROM @gate") == [(0,)]
    assert history(queue) == []
    harness.change("UPDATE @destination SET enabled = 1")
    assert report(queue, tally(0, 1)) == {"d"}


@pytest.mark.promise("disabled-parked")
@pytest.mark.parametrize("enabled", [0, 1])
def test_requeued_delivery_is_put_on_hold_only_if_its_destination_is_still_disabled(
    queue: QueueHarness, enabled: int
) -> None:
    """Enabled between the worker's look and its close: nobody would release the row after that."""
    harness = queue.desk
    harness.change(
        "INSERT INTO @destination (destination_id, tenant, name, url, enabled, settings, created_at, updated_at)"
        f" VALUES ('d', 'acme', 'd', 'https://example.com/', {enabled}, '{{}}', 1, 1)"
    )
    (seq,) = queue.add(destination="d", handler="webhook")
    (lease,) = queue.claim(1, routes=[("webhook", 1)]).leases
    harness.end_all([harness.closing(lease, Outcome(OutcomeKind.DEFERRED, Category.DESTINATION_DISABLED))])
    assert queue.column("hold", [seq]) == [0 if enabled else 1]


@pytest.mark.promise("breakers-switched-off")
def test_turning_circuit_breakers_off_closes_an_open_breaker_and_prevents_opening(queue: QueueHarness) -> None:
    off = replace(RULES, enabled=False)
    for _ in range(2):
        assert report(queue, tally(0, 500), rules=off) == frozenset()
        queue.desk.pass_time(HEARD_US)
    queue.gate(GateKind.DESTINATION, "d", breaker=1, breaker_since=START, breaker_until=START + HOUR, breaker_opens=1)
    assert report(queue, tally(0, 1), rules=off) == frozenset()
    assert queue.desk.ask("SELECT count(*) FROM @gate") == [(0,)]
    assert history(queue)[-1][:2] == ("closed", "circuit breakers are disabled")


# --- trying


def open_breaker_and_wait(queue: QueueHarness) -> None:
    """A breaker opens; its time passes; what waited is let through one at a time."""
    queue.add(9, destination="d")
    report(queue, tally(0, 5))
    queue.desk.pass_time(HEARD_US)
    report(queue, tally(0, 5))
    queue.desk.now = breaker_state(queue)[1]


def test_successful_probe_closes_the_breaker_and_deletes_its_rows(queue: QueueHarness) -> None:
    open_breaker_and_wait(queue)
    (probe,) = queue.claim().leases
    queue.end([probe])
    assert report(queue, tally(1, at=probe.started_at)) == frozenset()
    assert queue.desk.ask("SELECT count(*) FROM @gate") == [(0,)]
    assert queue.desk.ask("SELECT count(*) FROM @breaker_window") == [(0,)]
    assert [kind for kind, _, _ in history(queue)] == ["opened", "half_open", "closed"]
    assert len(queue.claim().leases) == 8, "all go through"


@pytest.mark.promise("breaker-opens-at-its-share")
def test_failed_probe_reopens_the_breaker_with_backoff(queue: QueueHarness) -> None:
    open_breaker_and_wait(queue)
    waits = []
    for _ in range(4):
        (probe,) = queue.claim().leases
        queue.desk.end(probe, BUSY)
        assert report(queue, tally(0, 1, at=probe.started_at)) == {"d"}
        state, until, _ = breaker_state(queue)
        assert state == Breaker.OPEN
        waits.append((until - queue.desk.now) // SECOND)
        assert queue.claim().leases == []
        queue.desk.now = until
    assert waits == [60, 100, 100, 100]
    assert mentions(history(queue)[-1][1], "trial", "failed", "4")


@pytest.mark.promise("breaker-old-news")
def test_attempts_started_before_the_probe_do_not_affect_a_half_open_breaker(queue: QueueHarness) -> None:
    open_breaker_and_wait(queue)
    (probe,) = queue.claim().leases
    before = probe.started_at - 1
    assert report(queue, tally(50, 50, at=before)) == {"d"}
    assert breaker_state(queue)[0] == Breaker.HALF_OPEN
    assert [kind for kind, _, _ in history(queue)] == ["opened", "half_open"]
    assert report(queue, tally(1, at=probe.started_at)) == frozenset()


def test_failures_from_before_the_breaker_opened_do_not_keep_it_open_longer(queue: QueueHarness) -> None:
    open_breaker_and_wait(queue)
    assert report(queue, tally(0, 100, at=START)) == {"d"}
    assert breaker_state(queue) == (Breaker.OPEN, queue.desk.now, 1), "and for no longer"


@pytest.mark.promise("breakers-switched-off")
def test_rate_limit_remains_after_the_breaker_closes(queue: QueueHarness) -> None:
    queue.limit(GateKind.DESTINATION, "d", rate="5/s", burst=3)
    queue.desk.change("UPDATE @gate SET origin = 'operator'")
    open_breaker_and_wait(queue)
    (probe,) = queue.claim().leases
    report(queue, tally(1, at=probe.started_at))
    assert queue.gate_row("breaker", "breaker_since", "breaker_opens", "burst") == (0, None, 0, 3)
    assert len(queue.claim().leases) == 2, "the rate paces what has gathered"


# --- figures


def report_statistics(queue: QueueHarness, *tenants: TenantTally, worker: int, **counts: Any) -> None:
    asyncio.run(queue.desk.ledger.report(worker, WorkerReport(tenants=tenants, **counts), RULES))


def test_worker_statistics_are_aggregated_by_minute_and_worker(queue: QueueHarness) -> None:
    first, second = queue.desk.worker, queue.desk.register("w2")
    queue.desk.now = START + 10 * SECOND
    report_statistics(
        queue, TenantTally("acme", 2, 10, 7), TenantTally("b", 1, 1, 1), worker=first, claims=3, empty=1, attempts=2
    )
    report_statistics(queue, TenantTally("acme", 3, 20, 6), worker=first, claims=1, lock_wait_us=5, busy_us=70)
    report_statistics(queue, TenantTally("acme", 1, 9, 9), worker=second, claims=1)
    queue.desk.pass_time(MINUTE)
    report_statistics(queue, TenantTally("acme", 1, 0, 0), worker=first, claims=1)
    query = "SELECT minute, worker, tenant, served, dwell, dwell_max FROM @tenant_minute ORDER BY 1, 2, 3"
    assert queue.desk.ask(query) == [
        (START, first, "acme", 5, 30, 7),
        (START, first, "b", 1, 1, 1),
        (START, second, "acme", 1, 9, 9),
        (START + MINUTE, first, "acme", 1, 0, 0),
    ]
    query = "SELECT worker, claims, empty, lock_wait, attempts, busy FROM @worker_minute WHERE minute = ? ORDER BY 1"
    assert queue.desk.ask(query, START) == [(first, 4, 1, 5, 2, 70), (second, 1, 0, 0, 0, 0)]


@pytest.mark.promise("gates-history-bounded")
def test_old_statistics_are_deleted(queue: QueueHarness) -> None:
    for _ in range(2):
        report_statistics(queue, TenantTally("acme", 1, 0, 0), worker=queue.desk.worker, claims=1)
        queue.desk.pass_time(MINUTE)
    queue.desk.now = START + RETENTION_US + MINUTE
    report_statistics(queue, worker=queue.desk.worker, claims=1)
    for table in ("tenant_minute", "worker_minute"):
        minutes = [minute for (minute,) in queue.desk.ask(f"SELECT minute FROM @{table} ORDER BY 1")]
        assert minutes[0] == START + MINUTE, table


@pytest.mark.promise("gates-history-bounded")
def test_breaker_and_throttling_history_is_deleted_after_ninety_days(
    queue: QueueHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limit_cleaner, "CHUNK_SIZE", 2)

    def event(tx: Any, now: int) -> None:
        gate_store.record_event(tx, now, GATE, "blocked", str(now - START))

    for _ in range(5):
        queue.desk.ledger.transact_sync(event)
        queue.desk.pass_time(HOUR)
    queue.desk.now = START + 90 * DAY
    assert not limit_cleaner.clean_up(queue.desk.ledger)
    queue.desk.now += 3 * HOUR
    assert limit_cleaner.clean_up(queue.desk.ledger)
    assert [reason for _, reason, _ in history(queue)] == [str(3 * HOUR), str(4 * HOUR)]


def test_history_cleanup_interrupted_by_shutdown_is_finished_by_the_next_run(
    queue: QueueHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limit_cleaner, "CHUNK_SIZE", 1)
    for reason in ("first", "second", "third"):
        queue.desk.ledger.transact_sync(
            lambda tx, now, reason=reason: gate_store.record_event(tx, now, GATE, "blocked", reason)
        )
    queue.desk.now = START + 91 * DAY
    stop = threading.Event()
    stop.set()
    assert limit_cleaner.clean_up(queue.desk.ledger, stop)
    assert [reason for _, reason, _ in history(queue)] == ["second", "third"]
    assert limit_cleaner.clean_up(queue.desk.ledger)
    assert history(queue) == []


# --- blocks


def attempt_once(queue: QueueHarness, outcome: Outcome, u: float = 0.0, destination: str = "d", **fields: Any) -> int:
    """One delivery to ``destination`` ends so; its seq."""
    (seq,) = queue.add(1, destination=destination, **fields)
    (lease,) = queue.claim(1, routes=[(fields.get("handler", "job"), 1)]).leases
    queue.desk.end_all([queue.desk.closing(lease, outcome, u)])
    return seq


def blocked_gates(queue: QueueHarness) -> list[tuple[Any, ...]]:
    return queue.desk.ask("SELECT kind, name, blocked_until, blocked_why FROM @gate ORDER BY 1, 2")


@pytest.mark.parametrize(
    "outcome",
    [
        TOO_MANY,
        retry_outcome(Category.HTTP_5XX, 503, RETRY_AFTER),
        retry_outcome(Category.RETRY_REQUESTED, None, RETRY_AFTER, block_destination=True),
    ],
)
def test_retry_after_header_suspends_claims_for_the_whole_destination(queue: QueueHarness, outcome: Outcome) -> None:
    queue.add(3, destination="d")
    queue.add(2, destination="other")
    (lease,) = queue.claim(1).leases
    queue.desk.end_all([queue.desk.closing(lease, outcome, 0.0)])
    until = START + RETRY_AFTER
    assert blocked_gates(queue) == [(GateKind.DESTINATION, lease.destination, until, outcome.category)]
    assert history(queue, Gate(GateKind.DESTINATION, lease.destination)) == [("blocked", outcome.category, until)]
    assert lease.destination not in {claimed.destination for claimed in queue.claim().leases}
    queue.desk.now = until
    remaining = queue.claim().leases
    assert {claimed.destination for claimed in remaining} == {lease.destination}
    assert [claimed.attempt for claimed in remaining if claimed.seq != lease.seq] == [1, 1], "waiting cost no attempt"


@pytest.mark.parametrize(
    "outcome",
    [
        retry_outcome(Category.HTTP_5XX, 503, None),
        retry_outcome(Category.HTTP_5XX, 500, RETRY_AFTER),
        retry_outcome(Category.RETRY_REQUESTED, None, RETRY_AFTER),
        Outcome(OutcomeKind.PERMANENT, Category.HTTP_429),
        OK,
        THROTTLED,
    ],
)
def test_non_throttling_responses_do_not_suspend_the_destination(queue: QueueHarness, outcome: Outcome) -> None:
    attempt_once(queue, outcome)
    assert blocked_gates(queue) == []


@pytest.mark.promise("told-to-wait")
def test_429_without_retry_after_blocks_for_a_second(queue: QueueHarness) -> None:
    attempt_once(queue, retry_outcome(Category.HTTP_429, 429, None))
    assert [until for _, _, until, _ in blocked_gates(queue)] == [START + SECOND]


def throttled(count: int, ok: int = 0) -> DestinationTally:
    return replace(tally(ok), throttled=count)


def current_rate(queue: QueueHarness) -> tuple[Any, ...] | None:
    rows = queue.desk.ask("SELECT tokens, per_us, origin FROM @gate WHERE origin IS NOT NULL")
    return rows[0] if rows else None


@pytest.mark.promise("paced-by-answers")
@pytest.mark.full_except("sqlite")
def test_adaptive_rate_limit_follows_429_responses(queue: QueueHarness) -> None:
    queue.add(100, destination="d")
    queue.add(5, destination="other")
    report(queue, throttled(90, ok=10))
    assert current_rate(queue) == (10, SECOND, "answers")
    assert history(queue) == [("slowed", "rate limited (429): 10/s", None)]
    served = []
    for _ in range(30):
        served += [lease.destination for lease in queue.claim().leases]
        queue.desk.pass_time(SECOND // 10)
    assert served.count("other") == 5
    assert 29 <= served.count("d") <= 31

    report(queue, throttled(2, ok=9))
    assert current_rate(queue) == (7, SECOND, "answers"), "it gives way"
    report(queue, throttled(2))
    assert current_rate(queue) == (7, SECOND, "answers"), "once a second, however many workers report"
    queue.desk.pass_time(SECOND)
    report(queue, tally(7))
    assert current_rate(queue) == (525, MINUTE, "answers"), "and tries again"
    queue.desk.pass_time(MINUTE)
    report(queue, tally(1, name="other"))
    assert current_rate(queue) is None, "nobody has called it lately"


@pytest.mark.promise("paced-by-answers")
def test_operator_rate_limit_is_not_lowered_by_429_responses(queue: QueueHarness) -> None:
    limit = Limit(Rate(50, per_us=SECOND))
    queue.desk.ledger.transact_sync(lambda tx, now: gate_store.set_limit(tx, now, GATE, limit, actor="ada"))
    report(queue, throttled(90, ok=10))
    assert current_rate(queue) == (50, SECOND, "operator")


@pytest.mark.promise("paced-by-answers")
def test_configured_rate_limit_replaces_the_one_learned_from_429_responses(queue: QueueHarness) -> None:
    report(queue, throttled(90, ok=10))
    apply = {GATE: Limit(Rate(50, per_us=SECOND))}
    queue.desk.ledger.transact_sync(lambda tx, now: gate_store.apply_configured(tx, now, {}, actor="c"))
    assert current_rate(queue) == (10, SECOND, "answers")
    queue.desk.ledger.transact_sync(lambda tx, now: gate_store.apply_configured(tx, now, apply, actor="c"))
    assert current_rate(queue) == (50, SECOND, "configuration")


def test_429_on_a_job_without_a_destination_delays_only_that_job(queue: QueueHarness) -> None:
    seq = attempt_once(queue, TOO_MANY, destination="")
    assert blocked_gates(queue) == []
    assert queue.column("available_at", [seq])[0] >= START + RETRY_AFTER, "it waits itself all the same"


@pytest.mark.parametrize(("u", "jitter_us"), [(0.0, 0), (0.5, SECOND), (0.999, int(1.998 * SECOND))])
def test_jitter_is_added_to_retry_after(queue: QueueHarness, u: float, jitter_us: int) -> None:
    attempt_once(queue, TOO_MANY, u)
    assert blocked_gates(queue)[0][2] == START + RETRY_AFTER + jitter_us


def test_jitter_and_retry_after_are_capped(queue: QueueHarness) -> None:
    policy = full_policy(LONG_LIVED_POLICY, retry_after_cap=10 * MINUTE)
    attempt_once(queue, retry_outcome(Category.HTTP_429, 429, 24 * HOUR), 0.999, policy=policy)
    assert blocked_gates(queue)[0][2] == START + 10 * MINUTE + int(0.999 * limits.MAX_JITTER_US)


def test_longest_retry_after_wins_and_a_slightly_longer_one_adds_no_history_entry(queue: QueueHarness) -> None:
    leases = [queue.claim(1).leases[0] for _ in queue.add(4, destination="d")]
    waits = (20, 5, 20.5, 40)
    untils = []
    for lease, seconds in zip(leases, waits, strict=True):
        outcome = retry_outcome(Category.HTTP_429, 429, int(seconds * SECOND))
        queue.desk.end_all([queue.desk.closing(lease, outcome, 0.0)])
        untils.append((blocked_gates(queue)[0][2] - START) / SECOND)
    assert untils == [20, 20, 20.5, 40]
    assert [(kind, (until - START) // SECOND) for kind, _, until in history(queue)] == [
        ("blocked", 20),
        ("blocked", 40),
    ]


def test_destinations_of_one_credential_are_blocked_together(queue: QueueHarness) -> None:
    harness = queue.desk
    seqs = harness.publish("e1", ["d1", "d2", "d3"])
    if harness.dialect == "sqlite":
        for name in ("d1", "d2", "d3"):
            harness.change(
                "INSERT INTO @destination (destination_id, tenant, name, url, enabled, settings, created_at,"
                " updated_at) VALUES (?, 'acme', ?, 'https://example.com/', 1, '{}', 1, 1)",
                name,
                name,
            )
    harness.change("UPDATE @destination SET credential = 'shop' WHERE destination_id <> 'd3'")
    queue.add(1, destination="d2")  # a job: it has no credential
    routes = (JOB, ("webhook", 1))
    (first,) = queue.claim(1, routes=[("webhook", 1)]).leases
    if first.destination == "d3":
        queue.end([first])
        (first,) = queue.claim(1, routes=[("webhook", 1)]).leases
    harness.end_all([harness.closing(first, TOO_MANY, 0.0)])
    assert blocked_gates(queue) == [(GateKind.CREDENTIAL, "shop", START + RETRY_AFTER, "http_429")]
    unblocked = queue.claim(10, routes=routes).leases
    assert {(lease.handler, lease.destination) for lease in unblocked} <= {("job", "d2"), ("webhook", "d3")}
    assert ("job", "d2") in {(lease.handler, lease.destination) for lease in unblocked}
    harness.now = START + RETRY_AFTER
    after_block = queue.claim(10, routes=routes).leases
    assert {lease.seq for lease in after_block} == set(seqs[:2])


def test_429_reported_after_the_lease_was_lost_does_not_throttle_the_destination(queue: QueueHarness) -> None:
    """Its delivery is another worker's by now; what the destination said then is old."""
    queue.add(1, destination="d")
    (lease,) = queue.claim(1, lease_us=SECOND).leases
    queue.desk.pass_time(2 * SECOND)
    queue.desk.reap()
    queue.desk.end_all([queue.desk.closing(lease, TOO_MANY, 0.0)])
    assert blocked_gates(queue) == []


@pytest.mark.slow
def test_throttled_delivery_uses_no_attempt_and_gets_one_history_entry(queue: QueueHarness) -> None:
    """Over and over: the attempt is not charged, our own fault is not counted, and the story stays short."""
    (seq,) = queue.add(1, destination="d")
    for _ in range(25):
        (lease,) = queue.claim(1).leases
        queue.desk.end(lease, THROTTLED)
        queue.desk.pass_time(MINUTE)
    row = queue.desk.state(seq)
    assert (row["attempt"], row["deferrals"], row["disposition"]) == (0, 25, 0)
    noted = queue.desk.ask("SELECT kind, category FROM @transition WHERE seq = ? AND kind = 'deferred'", seq)
    assert noted == [("deferred", "throttled")]
    assert queue.desk.ask("SELECT count(*) FROM @attempt") == [(0,)]
    (lease,) = queue.claim(1).leases
    queue.desk.end(lease, OK)
    assert queue.desk.ask("SELECT deferrals, flags FROM @attempt") == [(25, int(Flag.NONE))]
