"""What Prometheus is told: from the ledger alone, with few labels, in a few statements."""

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.exposition import Page, read
from tests.support.fair_support import QueueHarness
from tests.support.policies import full_policy
from tests.support.reads_support import (
    BUSY,
    LEDGERS,
    OK,
    POLICY,
    REFUSED,
    ROUTES,
    SEEN,
    START,
    LedgerHarness,
    ledger_location,
    opened,
    unused_ledger_location,
)
from tests.support.replay_support import create_dead_letters, start_replay, step_replay
from tests.support.waiting import until

from redrive.domain.breaker import BreakerRules
from redrive.domain.limits import Gate, GateKind, Rate
from redrive.domain.outcome import Outcome
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.domain.worker_report import TenantTally, WorkerReport
from redrive.errors import PayloadTooLarge
from redrive.health.metrics import render_metrics
from redrive.ledger.base import EnqueueRequest
from redrive.ledger.maintenance.purge import purge
from redrive.ledger.stats import gauges, throttled
from redrive.ledger.stats.status import status
from redrive.ledger.tables import counters, destinations, schedules
from redrive.ledger.tables.deployments import Deployment
from redrive.ledger.tables.retention import RetentionRules
from redrive.operations.limits.service import Limits
from redrive.operations.pause.pausing import Pausing
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.plans import Plans
from redrive.operations.replays.preview import Selection
from redrive.operations.replays.releases import Releases
from redrive.runtime.deployment import refresh_deployment
from redrive.worker.counts import AttemptCounters
from redrive.worker.tally import WorkerStatistics

RULES = BreakerRules()
DECISIONS = "redrive_enqueue_decisions_total"
TENANT_AGE = "redrive_tenant_oldest_due_age_seconds"
DESTINATION_LABELS = ("handler", "tenant", "destination")


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


@pytest.fixture(params=LEDGERS)
def fresh_harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(unused_ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


def scrape(harness: LedgerHarness) -> Page:
    return read(render_metrics(harness.ledger))


def run_delivery(
    harness: LedgerHarness, outcome: Outcome, *, took: int = SECOND, worker: int | None = None, **options: Any
) -> None:
    """A new delivery and one attempt at it, which its worker reports."""
    job = harness.enqueue(f"{harness.now}", **options)
    lease = harness.attempt(outcome, job.seq)
    counts = AttemptCounters()
    counts.record_attempt(lease, outcome, took)
    send_report(harness, counts, worker)
    harness.pass_time(1)


def send_report(harness: LedgerHarness, counts: AttemptCounters, worker: int | None = None) -> None:
    ends, succeeded = counts.drain()
    report = WorkerReport(ends=ends, succeeded=succeeded)
    asyncio.run(harness.ledger.report(worker or harness.worker, report, RULES))


# --- counters


def enqueue_until_published(harness, is_published) -> int:
    """Enqueue the key ``a`` until a counter is published, and return the number of calls.

    PostgreSQL publishes a session's statistics at the end of a later transaction, about once a second.
    """
    calls = []

    def check_or_enqueue() -> bool:
        if harness.dialect != "postgresql" or is_published():
            return True
        calls.append(harness.enqueue("a"))
        return False

    until(check_or_enqueue, every_s=0.2)
    return len(calls)


@pytest.mark.promise("metrics-outcomes")
def test_outcomes_are_counted_by_destination_whichever_worker_saw_them(harness: LedgerHarness) -> None:
    second = harness.register("w2")
    for worker in (None, second, None):
        run_delivery(harness, OK, destination="acme", worker=worker)
    run_delivery(harness, BUSY, destination="acme")
    run_delivery(harness, SEEN, destination="umbrella")
    page = scrape(harness)
    assert page.all("redrive_attempts_total", "destination", "outcome", "category") == {
        ("acme", "delivered", "ok"): 3,
        ("acme", "retryable", "http_5xx"): 1,
        ("umbrella", "delivered", "receiver_duplicate"): 1,
    }
    assert page.all("redrive_receiver_duplicates_total", "destination") == {("umbrella",): 1}


@pytest.mark.promise("metrics-outcomes")
def test_registered_destination_is_labelled_by_name_and_tenant(harness: LedgerHarness) -> None:
    def register(tx: Any, now: int) -> None:
        for tenant in ("one", "two"):
            row = (f"dst_{tenant}", tenant, "orders", None, "https://example.com/", 1, "{}", None, None, now, now)
            assert destinations.insert(tx, destinations.DestinationRow(*row), ["**"], POLICY)

    harness.ledger.transact_sync(register)
    for tenant in ("one", "two", "two"):
        run_delivery(harness, OK, handler="webhook", tenant=tenant, destination=f"dst_{tenant}")
    run_delivery(harness, OK, destination='C:\\new\n"x"')
    assert scrape(harness).all("redrive_attempts_total", *DESTINATION_LABELS) == {
        ("webhook", "one", "orders"): 1,
        ("webhook", "two", "orders"): 2,
        ("job", "", 'C:\\new\n"x"'): 1,
    }


@pytest.mark.promise("metrics-bounded")
@pytest.mark.full_except("sqlite")
def test_destinations_beyond_the_label_limit_are_counted_as_other(
    harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(counters, "MAX_DESTINATIONS", 3)
    before: dict[tuple[str, ...], float] = {}
    for _ in range(2):
        for number in range(6):
            run_delivery(harness, OK, destination=f"d{number}")
            current = scrape(harness).all("redrive_attempts_total", *DESTINATION_LABELS)
            assert all(current[series] >= count for series, count in before.items()), "a counter went down"
            before = current
    assert {labels[-1]: count for labels, count in before.items()} == {"d0": 2, "d1": 2, "d2": 2, "other": 6}


@pytest.mark.promise("metrics-bounded")
def test_new_handlers_keep_their_names_after_destinations_have_used_all_labels(
    harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(counters, "MAX_DESTINATIONS", 1)
    monkeypatch.setattr(counters, "_MAX_HANDLERS", 3, raising=False)
    for handler, destination in (("first", "crm"), ("second", ""), ("third", "smtp"), ("fourth", "")):
        lease, counts = harness.attempt(BUSY, harness.enqueue(handler).seq), AttemptCounters()
        counts.record_attempt(lease._replace(handler=handler, destination=destination), BUSY, SECOND)
        send_report(harness, counts)
    labels = scrape(harness).all("redrive_attempts_total", "handler", "destination")
    assert set(labels) == {("first", "crm"), ("second", "other"), ("third", "other"), ("other", "other")}


@pytest.mark.promise("metrics-bounded")
def test_destination_idle_for_a_week_frees_its_metric_label(
    harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(counters, "MAX_DESTINATIONS", 1)
    run_delivery(harness, OK, destination="old")
    harness.now = START + counters.RETENTION_US - MINUTE
    run_delivery(harness, OK, destination="early")
    harness.now = START + counters.RETENTION_US + MINUTE
    send_report(harness, AttemptCounters())
    run_delivery(harness, OK, destination="new")
    assert {labels[-1] for labels in scrape(harness).all("redrive_attempts_total", *DESTINATION_LABELS)} == {
        "other",
        "new",
    }


@pytest.mark.promise("metrics-outcomes")
def test_attempt_durations_are_counted_in_histogram_buckets(harness: LedgerHarness) -> None:
    for duration_us in (50_000, 50_001, 2 * SECOND, 3600 * SECOND):
        run_delivery(harness, BUSY, took=duration_us)
    page, name = scrape(harness), "redrive_attempt_duration_seconds"
    assert [page(f"{name}_bucket", le=le) for le in ("0.05", "0.1", "1", "2.5", "60", "+Inf")] == [1, 2, 2, 3, 3, 4]
    assert page(f"{name}_count") == 4
    assert page(f"{name}_sum") == pytest.approx(3602.100001)


@pytest.mark.promise("metrics-outcomes")
def test_completion_time_metric_spans_from_due_time_to_success_across_retries(harness: LedgerHarness) -> None:
    job = harness.enqueue("late", delay_us=HOUR, policy=full_policy(POLICY, max_age=DAY))
    harness.pass_time(HOUR)
    harness.attempt(BUSY, job.seq)
    harness.pass_time(30 * SECOND)
    lease, counts = harness.attempt(OK, job.seq), AttemptCounters()
    counts.record_attempt(lease, OK, 2 * SECOND)
    send_report(harness, counts)
    page, name = scrape(harness), "redrive_delivery_completion_seconds"
    assert (page(f"{name}_count"), page(f"{name}_sum")) == (1, pytest.approx(32, abs=0.1))
    assert [page(f"{name}_bucket", le=le) for le in ("15", "60")] == [0, 1]


@pytest.mark.promise("metrics-outcomes")
def test_lost_attempt_is_counted_by_the_worker_that_recovers_its_lease(harness: LedgerHarness) -> None:
    harness.enqueue("a", destination="acme")
    harness.reserve()
    harness.pass_time(31 * SECOND)
    reaped = asyncio.run(harness.ledger.reap(100, [0.5], ROUTES))
    assert reaped.lost == (("job", "acme"),)
    counts = AttemptCounters()
    counts.record_lost(reaped.lost)
    send_report(harness, counts)
    page = scrape(harness)
    assert page("redrive_leases_expired_total") == 1
    assert page("redrive_attempts_total", destination="acme", outcome="unknown", category="worker_lost") == 1
    assert page("redrive_attempt_duration_seconds_count") == 0, "nobody knows how long it took"


@pytest.mark.slow
@pytest.mark.promise("metrics-decisions")
def test_enqueues_are_counted_as_created_duplicate_conflict_or_rejected(fresh_harness: LedgerHarness) -> None:
    harness = fresh_harness
    for key in ("a", "b", "a", "a"):
        harness.enqueue(key)
    assert harness.enqueue("b", b"[1]").decided == "conflict"
    harness.ledger.submit(EnqueueRequest("library", "tests", [harness.item("c")]), {PayloadTooLarge.code: 2})
    duplicates = 2 + enqueue_until_published(harness, lambda: scrape(harness)(DECISIONS, decision="created") >= 3)
    expected = {("created",): 3, ("duplicate",): duplicates, ("conflict",): 1, ("rejected",): 2}
    assert scrape(harness).all(DECISIONS, "decision") == expected
    assert harness.ledger.read_sync(lambda tx: status(tx, harness.now)).rejections == {PayloadTooLarge.code: 2}


# --- gauges


@pytest.mark.slow
@pytest.mark.promise("metrics-live")
def test_gauges_separate_waiting_from_running_and_oldest_age_covers_only_due_jobs(harness: LedgerHarness) -> None:
    page = scrape(harness)
    assert page("redrive_oldest_due_age_seconds") == page("redrive_deliveries") == 0
    harness.enqueue("running")
    harness.reserve()
    harness.enqueue("later", delay_us=HOUR)
    held = harness.enqueue("held", handler="webhook", destination="off")
    harness.hold("off", True)
    harness.enqueue("paused", destination="quiet")
    Pausing(harness.ledger).pause(Gate(GateKind.DESTINATION, "quiet"), reason="they asked")
    harness.pass_time(20 * SECOND)
    harness.enqueue("due")
    harness.pass_time(5 * SECOND)
    page = scrape(harness)
    assert held.seq
    assert page.all("redrive_deliveries", "disposition") == {("waiting",): 4, ("leased",): 1}
    assert page.all("redrive_deliveries_waiting", "reason") == {("due",): 1, ("kept_back",): 1, ("held",): 1}
    assert page("redrive_oldest_due_age_seconds") == 5
    assert page.all("redrive_destination_paused", "destination", "why") == {("quiet", "paused"): 1}
    assert page.all("redrive_pauses", "over") == {("destination",): 1}
    assert (page("redrive_workers"), page("redrive_worker_slots")) == (1, 10)


@pytest.mark.slow
@pytest.mark.promise("metrics-live")
def test_dead_letter_gauge_counts_only_unresolved_dead_letters(harness: LedgerHarness) -> None:
    for tenant in ("z", "a"):
        run_delivery(harness, REFUSED, tenant=tenant)
        harness.pass_time(MINUTE)
    page = scrape(harness)
    assert page("redrive_deliveries", disposition="dead") == 2
    assert page("redrive_oldest_dead_letter_age_seconds") == pytest.approx(120, abs=0.1)
    pacing = Pacing(rate=Rate(10, per_us=SECOND), canary=0)
    plan = Plans(harness.ledger).create(Selection(), reason="mended", pacing=pacing)
    Releases(harness.ledger).start(plan.id)
    page = scrape(harness)
    assert page.all("redrive_release_items", "state") == {("to_go",): 2}
    assert (page("redrive_releases", state="releasing"), page("redrive_release_rate_limit")) == (1, 10)
    Releases(harness.ledger)._step(plan.id)
    page = scrape(harness)
    assert page("redrive_release_items", state="under_way") == 2 - page("redrive_deliveries", disposition="dead") > 0
    run_delivery(harness, REFUSED)
    second = Plans(harness.ledger).create(Selection(), reason="mended", pacing=pacing)
    Releases(harness.ledger).start(second.id)
    Releases(harness.ledger).halt(second.id, reason="wrong secret")
    harness.pass_time(second.expires_at - harness.now)
    assert scrape(harness)("redrive_releases", state="halted") == 1, "until somebody goes on or ends it"


@pytest.mark.promise("metrics-live")
@pytest.mark.full
def test_dead_letter_counter_survives_discard_and_purge(fresh_harness: LedgerHarness) -> None:
    harness = fresh_harness
    for _ in range(3):
        run_delivery(harness, REFUSED)
        harness.change("UPDATE @dead_letter SET state = 'discarded'")
        harness.pass_time(2 * DAY)
        assert purge(harness.ledger, RetentionRules(dead="1d")).dead == 1
    enqueue_until_published(harness, lambda: scrape(harness)("redrive_dead_letters_total") >= 3)
    assert scrape(harness)("redrive_dead_letters_total") == 3


@pytest.mark.slow
@pytest.mark.promise("metrics-cheap")
def test_large_backlog_gauge_is_capped_on_sqlite_and_estimated_on_postgres(
    fresh_harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(gauges, "COUNT_CAPS", {"sqlite": 5, "postgres": 5})
    for number in range(12):
        fresh_harness.enqueue(f"{number}")
    if fresh_harness.dialect == "postgresql":
        fresh_harness.change("ANALYZE @delivery_state")
    assert scrape(fresh_harness)("redrive_deliveries", disposition="waiting") == (
        5 if fresh_harness.dialect == "sqlite" else 12
    )


@pytest.mark.promise("metrics-live")
def test_fairness_index_accounts_for_weights(harness: LedgerHarness) -> None:
    Limits(harness.ledger).set(Gate(GateKind.TENANT, "gold"), weight=3)
    for served, index in (
        ((TenantTally("gold", 30, 0, 0), TenantTally("b", 10, 0, 0)), 1),
        ((TenantTally("b", 20, 0, 0),), 0.8),
    ):
        asyncio.run(harness.ledger.report(harness.worker, WorkerReport(tenants=served), RULES))
        assert scrape(harness)("redrive_tenant_fairness_jain") == pytest.approx(index)


@pytest.mark.promise("metrics-live")
def test_scheduler_last_tick_metric_stops_advancing_while_a_scheduled_run_is_overdue(harness: LedgerHarness) -> None:
    name = "redrive_scheduler_last_tick_timestamp_seconds"
    assert scrape(harness)(name) == START / 1e6
    due = START + MINUTE
    harness.ledger.transact_sync(
        lambda tx, now: schedules.insert_schedule(tx, now, "report", "every 1m", "job", harness.worker, due)
    )
    harness.pass_time(30 * SECOND)
    assert scrape(harness)(name) == harness.now / 1e6
    harness.pass_time(MINUTE)
    assert scrape(harness)(name) == due / 1e6
    harness.pass_time(3 * DAY)
    assert scrape(harness)(name) == due / 1e6, "nobody works any more"
    harness.change("UPDATE @job_schedule SET application = 'shop'")
    refresh_deployment(harness.ledger, Deployment("shop", frozenset(["job"]), schedules={}), harness.register("w2"))
    harness.change("UPDATE @worker SET stopped_at = seen_at")
    assert scrape(harness)(name) == harness.now / 1e6, "its application has worked without it since"


@pytest.mark.slow
@pytest.mark.promise("metrics-cheap")
@pytest.mark.full_except("sqlite")
def test_scrape_runs_a_constant_number_of_statements(harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    statements: list[str] = []
    original_read = harness.ledger.read_sync

    def recording_read(query: Any) -> Any:
        def recording_query(tx: Any) -> Any:
            rows = type(tx).rows

            def record_statement(self: Any, sql: str, params: Any = ()) -> Any:
                statements.append(sql)
                return rows(self, sql, params)

            with monkeypatch.context() as patch:
                patch.setattr(type(tx), "rows", record_statement)
                return query(tx)

        return original_read(recording_query)

    monkeypatch.setattr(harness.ledger, "read_sync", recording_read)
    run_delivery(harness, REFUSED, destination="d")  # one failure group, which the later failures join
    run_delivery(harness, OK, destination="d")
    statements.clear()
    scrape(harness)
    baseline = list(statements)
    assert len(baseline) <= 50, " ".join(baseline)
    for number in range(30):
        run_delivery(harness, REFUSED if number % 2 else OK, destination=f"d{number}", tenant=f"t{number}")
    statements.clear()
    scrape(harness)
    assert statements == baseline


# --- fairness and recovery


def test_queue_waits_of_all_workers_are_counted_once_and_never_expire(harness: LedgerHarness) -> None:
    queue = QueueHarness(harness)
    assert scrape(harness)("redrive_queue_wait_seconds_count") == 0
    for worker, wait_s in ((harness.worker, 2), (harness.register("w2"), 20)):
        statistics = WorkerStatistics()
        for _ in range(2):
            queue.add(2)
            harness.pass_time(wait_s * SECOND)
            statistics.record_claim(claimed := queue.claim(worker=worker))
            asyncio.run(harness.ledger.report(worker, statistics.drain_report(), RULES))
            queue.end(claimed.leases)
    harness.ledger.transact_sync(lambda tx, now: counters.delete_idle(tx, now + 30 * DAY))
    page = scrape(harness)
    assert [page("redrive_queue_wait_seconds_bucket", le=bound) for bound in ("1", "5", "15", "60")] == [0, 4, 4, 8]
    assert (page("redrive_queue_wait_seconds_count"), page("redrive_queue_wait_seconds_sum")) == (8, 88)


def test_replay_outcomes_are_counted_once_and_outlive_the_replay(harness: LedgerHarness) -> None:
    create_dead_letters(harness, "a", "b", "c", "d")
    replay, releases = start_replay(harness), Releases(harness.ledger)
    for outcome in (OK, OK, REFUSED):
        harness.attempt(outcome)
    step_replay(harness, replay)
    (waiting,) = [item for item in Plans(harness.ledger).items(replay.id)[0] if item.state == "under_way"]
    Pausing(harness.ledger).hold(waiting.delivery, reason="check")
    releases.end(replay.id, reason="enough")
    step_replay(harness, replay)
    expected = {("delivered",): 2, ("failed",): 1, ("skipped",): 1}
    assert scrape(harness).all("redrive_replay_outcomes_total", "outcome") == expected
    harness.pass_time(30 * DAY)
    assert purge(harness.ledger, RetentionRules(delivered="1d", dead="1d")).delivered == 2
    assert scrape(harness).all("redrive_replay_outcomes_total", "outcome") == expected


def test_only_the_ten_longest_waiting_tenants_are_listed_despite_a_large_backlog(
    harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(throttled, "MAX_DUE", 20)
    monkeypatch.setattr(throttled, "MAX_FLOWS", 20)
    queue = QueueHarness(harness)
    queue.add(50, tenant="whale")
    for number in range(12):
        harness.pass_time(SECOND)
        queue.add(tenant=f"t{number}")
    queue.add(tenant="t0", priority=0)
    queue.add(tenant="whale", handler="export")
    assert scrape(harness).all(TENANT_AGE, "tenant") == {("whale",): 12} | {(f"t{n}",): 11 - n for n in range(9)}


def test_longest_waits_include_limited_and_scheduled_work_but_not_paused_or_blocked(harness: LedgerHarness) -> None:
    queue, pausing = QueueHarness(harness), Pausing(harness.ledger)
    for number in range(10):
        queue.pause(GateKind.TENANT, f"paused{number}")
    pausing.pause(Gate(GateKind.HANDLER, "export"), reason="bug")
    queue.block(GateKind.DESTINATION, "busy", harness.now + HOUR)
    queue.gate(GateKind.DESTINATION, "down", breaker=1, breaker_until=harness.now + HOUR)
    queue.limit(GateKind.TENANT, "limited", rate="1/h")
    queue.add_each({"tenant": f"paused{number}"} for number in range(10))
    queue.add_each([{"tenant": "a", "handler": "export"}, {"tenant": "busy"}, {"tenant": "down"}])
    harness.pass_time(SECOND)
    queue.add(3, tenant="limited")
    assert len(list(queue.drain())) == 1  # PostgreSQL parks the rest
    queue.add(tenant="down", destination="healthy", delay_us=2 * SECOND)
    queue.add(tenant="later", delay_us=HOUR)
    harness.pass_time(5 * SECOND)
    assert scrape(harness).all(TENANT_AGE, "tenant") == {("limited",): 5, ("down",): 3}
    pausing.pause(Gate(GateKind.ALL), reason="maintenance")
    assert scrape(harness).all(TENANT_AGE, "tenant") == {}
