"""What Prometheus is told: from the ledger alone, with few labels, in a few statements."""

from __future__ import annotations

import asyncio
import time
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
    ROUTES,
    SEEN,
    START,
    Desk,
    opened,
    place,
)
from tests.exposition import Page, read

from redrive.domain.breaker import BreakerRules
from redrive.domain.gates import Gate, GateKind, Rate
from redrive.domain.outcome import Outcome
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.domain.worker_report import TenantTally, WorkerReport
from redrive.errors import PayloadTooLarge
from redrive.insight.metrics import exposition
from redrive.ledger.base import EnqueueRequest
from redrive.ledger.maintenance.purge import purge
from redrive.ledger.stats import gauges
from redrive.ledger.stats.status import status
from redrive.ledger.tables import counters, schedules
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tables.retention import RetentionRules
from redrive.operations.limits import Limits
from redrive.operations.pausing import Pausing
from redrive.recovery.plans import Pacing, Plans
from redrive.recovery.preview import Selection
from redrive.recovery.releases import Releases
from redrive.worker.counts import AttemptCounters

RULES = BreakerRules()
DECISIONS = "redrive_enqueue_decisions_total"
WHERE = ("handler", "tenant", "destination")


@pytest.fixture(params=LEDGERS)
def desk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Desk]:
    with opened(place(request, tmp_path)) as made:
        yield made


@pytest.fixture(params=LEDGERS)
def new(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Desk]:
    """A desk at tables that never had a row: PostgreSQL goes on counting those of earlier tests."""
    if request.param == "sqlite":
        with opened(tmp_path / "l.db") as made:
            yield made
        return
    postgres = request.getfixturevalue("postgres")
    name = postgres.create_database()
    with opened(postgres.url(name, notify="off")) as made:
        yield made
    postgres.drop_database(name)


def scrape(desk: Desk) -> Page:
    return read(exposition(desk.ledger))


def work(desk: Desk, outcome: Outcome, *, took: int = SECOND, worker: int | None = None, **facts: Any) -> None:
    """A new delivery and one attempt at it, which its worker reports."""
    made = desk.enqueue(f"{desk.now}", **facts)
    lease = desk.attempt(outcome, made.seq)
    counts = AttemptCounters()
    counts.ended(lease, outcome, took)
    tell(desk, counts, worker)
    desk.pass_time(1)


def tell(desk: Desk, counts: AttemptCounters, worker: int | None = None) -> None:
    ends, succeeded = counts.take()
    report = WorkerReport(ends=ends, succeeded=succeeded)
    asyncio.run(desk.ledger.report(worker or desk.worker, report, RULES))


# --- counters


@pytest.mark.promise("metrics-outcomes")
def test_outcomes_are_counted_by_destination_whichever_worker_saw_them(desk: Desk) -> None:
    second = desk.register("w2")
    for worker in (None, second, None):
        work(desk, OK, destination="acme", worker=worker)
    work(desk, BUSY, destination="acme")
    work(desk, SEEN, destination="umbrella")
    page = scrape(desk)
    assert page.all("redrive_attempts_total", "destination", "outcome", "category") == {
        ("acme", "delivered", "ok"): 3,
        ("acme", "retryable", "http_5xx"): 1,
        ("umbrella", "delivered", "receiver_duplicate"): 1,
    }
    assert page.all("redrive_receiver_duplicates_total", "destination") == {("umbrella",): 1}


@pytest.mark.promise("metrics-outcomes")
def test_a_registered_destination_is_called_by_its_name_and_tenant(desk: Desk) -> None:
    def register(tx: Any, now: int) -> None:
        for tenant in ("one", "two"):
            row = (f"dst_{tenant}", tenant, "orders", None, "https://example.com/", 1, "{}", None, None, now, now)
            assert registry.insert(tx, registry.DestinationRow(*row), ["**"], POLICY)

    desk.ledger.transact_sync(register)
    for tenant in ("one", "two", "two"):
        work(desk, OK, handler="webhook", tenant=tenant, destination=f"dst_{tenant}")
    work(desk, OK, destination='C:\\new\n"x"')
    assert scrape(desk).all("redrive_attempts_total", *WHERE) == {
        ("webhook", "one", "orders"): 1,
        ("webhook", "two", "orders"): 2,
        ("job", "", 'C:\\new\n"x"'): 1,
    }


@pytest.mark.promise("metrics-bounded")
@pytest.mark.full_except("sqlite")
def test_destinations_beyond_a_bound_are_counted_together(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(counters, "PLACES", 3)
    before: dict[tuple[str, ...], float] = {}
    for _ in range(2):
        for number in range(6):
            work(desk, OK, destination=f"d{number}")
            now = scrape(desk).all("redrive_attempts_total", *WHERE)
            assert all(now[series] >= count for series, count in before.items()), "a counter went down"
            before = now
    assert {where[-1]: count for where, count in before.items()} == {"d0": 2, "d1": 2, "d2": 2, "other": 6}


@pytest.mark.promise("metrics-bounded")
def test_a_destination_without_work_for_a_week_gives_its_place_to_another(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(counters, "PLACES", 1)
    work(desk, OK, destination="old")
    desk.now = START + counters.KEPT_US - MINUTE
    work(desk, OK, destination="early")
    desk.now = START + counters.KEPT_US + MINUTE
    tell(desk, AttemptCounters())
    work(desk, OK, destination="new")
    assert {where[-1] for where in scrape(desk).all("redrive_attempts_total", *WHERE)} == {"other", "new"}


@pytest.mark.promise("metrics-outcomes")
def test_durations_fall_into_buckets(desk: Desk) -> None:
    for took in (50_000, 50_001, 2 * SECOND, 3600 * SECOND):
        work(desk, BUSY, took=took)
    page, name = scrape(desk), "redrive_attempt_duration_seconds"
    assert [page(f"{name}_bucket", le=le) for le in ("0.05", "0.1", "1", "2.5", "60", "+Inf")] == [1, 2, 2, 3, 3, 4]
    assert page(f"{name}_count") == 4
    assert page(f"{name}_sum") == pytest.approx(3602.100001)


@pytest.mark.promise("metrics-outcomes")
def test_completion_is_the_time_from_due_to_delivered_over_every_attempt(desk: Desk) -> None:
    made = desk.enqueue("late", delay_us=HOUR, policy=replace(POLICY, max_age=DAY))
    desk.pass_time(HOUR)
    desk.attempt(BUSY, made.seq)
    desk.pass_time(30 * SECOND)
    lease, counts = desk.attempt(OK, made.seq), AttemptCounters()
    counts.ended(lease, OK, 2 * SECOND)
    tell(desk, counts)
    page, name = scrape(desk), "redrive_delivery_completion_seconds"
    assert (page(f"{name}_count"), page(f"{name}_sum")) == (1, pytest.approx(32, abs=0.1))
    assert [page(f"{name}_bucket", le=le) for le in ("15", "60")] == [0, 1]


@pytest.mark.promise("metrics-outcomes")
def test_an_attempt_whose_worker_was_lost_is_counted_by_who_reaps_it(desk: Desk) -> None:
    desk.enqueue("a", destination="acme")
    desk.reserve()
    desk.pass_time(31 * SECOND)
    reaped = asyncio.run(desk.ledger.reap(100, [0.5], ROUTES))
    assert reaped.lost == (("job", "acme"),)
    counts = AttemptCounters()
    counts.lost(reaped.lost)
    tell(desk, counts)
    page = scrape(desk)
    assert page("redrive_leases_expired_total") == 1
    assert page("redrive_attempts_total", destination="acme", outcome="unknown", category="worker_lost") == 1
    assert page("redrive_attempt_duration_seconds_count") == 0, "nobody knows how long it took"


@pytest.mark.promise("metrics-decisions")
def test_enqueues_are_counted_by_what_became_of_them(new: Desk) -> None:
    desk = new
    for key in ("a", "b", "a", "a"):
        desk.enqueue(key)
    assert desk.enqueue("b", b"[1]").decided == "conflict"
    desk.ledger.take(EnqueueRequest("library", "tests", [desk.item("c")]), {PayloadTooLarge.code: 2})
    duplicates, end = 2, time.monotonic() + 15
    while desk.dialect == "postgresql" and scrape(desk)(DECISIONS, decision="created") < 3:
        # The server publishes what a session did at the end of a later transaction, about once a second.
        assert time.monotonic() < end
        time.sleep(0.2)
        desk.enqueue("a")
        duplicates += 1
    wanted = {("created",): 3, ("duplicate",): duplicates, ("conflict",): 1, ("rejected",): 2}
    assert scrape(desk).all(DECISIONS, "decision") == wanted
    assert desk.ledger.read_sync(lambda tx: status(tx, desk.now)).rejections == {PayloadTooLarge.code: 2}


# --- gauges


@pytest.mark.promise("metrics-live")
def test_what_waits_is_told_apart_from_what_runs_and_only_due_work_ages(desk: Desk) -> None:
    page = scrape(desk)
    assert page("redrive_oldest_due_age_seconds") == page("redrive_deliveries") == 0
    desk.enqueue("running")
    desk.reserve()
    desk.enqueue("later", delay_us=HOUR)
    held = desk.enqueue("held", handler="webhook", destination="off")
    desk.hold("off", True)
    desk.enqueue("paused", destination="quiet")
    Pausing(desk.ledger).pause(Gate(GateKind.DESTINATION, "quiet"), reason="they asked")
    desk.pass_time(20 * SECOND)
    desk.enqueue("due")
    desk.pass_time(5 * SECOND)
    page = scrape(desk)
    assert held.seq
    assert page.all("redrive_deliveries", "disposition") == {("waiting",): 4, ("leased",): 1}
    assert page.all("redrive_deliveries_waiting", "reason") == {("due",): 1, ("kept_back",): 1, ("held",): 1}
    assert page("redrive_oldest_due_age_seconds") == 5
    assert page.all("redrive_destination_paused", "destination", "why") == {("quiet", "paused"): 1}
    assert page.all("redrive_pauses", "over") == {("destination",): 1}
    assert (page("redrive_workers"), page("redrive_worker_slots")) == (1, 10)


@pytest.mark.promise("metrics-live")
def test_dead_letters_are_counted_while_they_are_open(desk: Desk) -> None:
    for tenant in ("z", "a"):
        work(desk, REFUSED, tenant=tenant)
        desk.pass_time(MINUTE)
    page = scrape(desk)
    assert page("redrive_deliveries", disposition="dead") == 2
    assert page("redrive_oldest_dead_letter_age_seconds") == pytest.approx(120, abs=0.1)
    pacing = Pacing(rate=Rate(10, SECOND), canary=0)
    plan = Plans(desk.ledger).create(Selection(), reason="mended", pacing=pacing)
    Releases(desk.ledger).start(plan.id)
    page = scrape(desk)
    assert page.all("redrive_release_items", "state") == {("to_go",): 2}
    assert (page("redrive_releases", state="releasing"), page("redrive_release_rate_limit")) == (1, 10)
    Releases(desk.ledger).step(plan.id)
    page = scrape(desk)
    assert page("redrive_release_items", state="under_way") == 2 - page("redrive_deliveries", disposition="dead") > 0
    work(desk, REFUSED)
    second = Plans(desk.ledger).create(Selection(), reason="mended", pacing=pacing)
    Releases(desk.ledger).start(second.id)
    Releases(desk.ledger).halt(second.id, reason="wrong secret")
    desk.pass_time(second.expires_at - desk.now)
    assert scrape(desk)("redrive_releases", state="halted") == 1, "until somebody goes on or ends it"


@pytest.mark.promise("metrics-live")
@pytest.mark.full
def test_deaths_are_counted_whatever_becomes_of_their_dead_letters(new: Desk) -> None:
    desk = new
    for _ in range(3):
        work(desk, REFUSED)
        desk.change("UPDATE @dead_letter SET state = 'discarded'")
        desk.pass_time(2 * DAY)
        assert purge(desk.ledger, RetentionRules(dead=DAY)).dead == 1
    end = time.monotonic() + 15
    while desk.dialect == "postgresql" and scrape(desk)("redrive_dead_letters_total") < 3:
        assert time.monotonic() < end
        time.sleep(0.2)
        desk.enqueue("a")
    assert scrape(desk)("redrive_dead_letters_total") == 3


@pytest.mark.promise("metrics-cheap")
def test_beyond_a_cap_the_server_estimates(new: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(gauges, "CAPS", {"sqlite": 5, "postgres": 5})
    for number in range(12):
        new.enqueue(f"{number}")
    if new.dialect == "postgresql":
        new.change("ANALYZE @delivery_state")
    assert scrape(new)("redrive_deliveries", disposition="waiting") == (5 if new.dialect == "sqlite" else 12)


@pytest.mark.promise("metrics-live")
def test_fairness_goes_by_weight(desk: Desk) -> None:
    Limits(desk.ledger).set(Gate(GateKind.TENANT, "gold"), weight=3)
    for served, index in (
        ((TenantTally("gold", 30, 0, 0), TenantTally("b", 10, 0, 0)), 1),
        ((TenantTally("b", 20, 0, 0),), 0.8),
    ):
        asyncio.run(desk.ledger.report(desk.worker, WorkerReport(tenants=served), RULES))
        assert scrape(desk)("redrive_tenant_fairness_jain") == pytest.approx(index)


@pytest.mark.promise("metrics-live")
def test_the_scheduler_stands_still_at_the_first_due_time_that_is_not_decided(desk: Desk) -> None:
    name = "redrive_scheduler_last_tick_timestamp_seconds"
    assert scrape(desk)(name) == START / 1e6
    due = START + MINUTE
    desk.ledger.transact_sync(lambda tx, now: schedules.begin(tx, now, "report", "every 1m", "job", desk.worker, due))
    desk.pass_time(30 * SECOND)
    assert scrape(desk)(name) == desk.now / 1e6
    desk.pass_time(MINUTE)
    assert scrape(desk)(name) == due / 1e6
    desk.pass_time(3 * DAY)
    assert scrape(desk)(name) == due / 1e6, "nobody works any more"
    for worker in (desk.register("w2"), desk.register("w3")):
        desk.change("UPDATE @worker SET stopped_at = seen_at WHERE worker = ?", worker)
    assert scrape(desk)(name) == desk.now / 1e6, "its application has worked without it since"


@pytest.mark.promise("metrics-cheap")
@pytest.mark.full_except("sqlite")
def test_a_scrape_runs_a_few_statements_however_much_there_is(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[str] = []
    through = desk.ledger.read_sync

    def counting(query: Any) -> Any:
        def counted(tx: Any) -> Any:
            rows = type(tx).rows

            def count(self: Any, sql: str, params: Any = ()) -> Any:
                asked.append(sql)
                return rows(self, sql, params)

            with monkeypatch.context() as patch:
                patch.setattr(type(tx), "rows", count)
                return query(tx)

        return through(counted)

    monkeypatch.setattr(desk.ledger, "read_sync", counting)
    work(desk, OK, destination="d")
    asked.clear()
    scrape(desk)
    first = list(asked)
    assert len(first) <= 25
    for number in range(30):
        work(desk, REFUSED if number % 2 else OK, destination=f"d{number}", tenant=f"t{number}")
    asked.clear()
    scrape(desk)
    assert asked == first
