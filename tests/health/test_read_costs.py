"""The pages and round trips that operator reads need on PostgreSQL."""

import json
import time
from collections.abc import Callable
from contextlib import closing

import pytest
from tests.support.cli_rig import ok
from tests.support.fair_support import QueueHarness
from tests.support.page_reads import measure
from tests.support.reads_support import POLICY, opened
from tests.support.services.proxy import Proxy

from redrive import Redrive
from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import HOUR, SECOND
from redrive.health.blockers.stuck_tenants import STUCK_US, confirm_stuck, find_suspects
from redrive.health.metrics import render_metrics
from redrive.health.overview import Overview
from redrive.health.why import Insight
from redrive.ledger.records import Count
from redrive.ledger.stats import fleet, gauges, throttled
from redrive.ledger.tables import destinations
from redrive.operations.pause.pausing import Pausing

pytestmark = [pytest.mark.slow, pytest.mark.promise("operator-reads-flat")]
MAX_ROUND_TRIPS = {"status": 80, "due": 22, "scrape": 68, "overview": 55, "health": 48}


def register_destinations(queue: QueueHarness, tenants: list[str]) -> None:
    def operation(tx, now):
        for tenant in tenants:
            row = (f"dst_{tenant}", tenant, "hooks", None, "https://example.com/", 1, "{}", None, None, now, now)
            destinations.insert(tx, destinations.DestinationRow(*row), ["**"], POLICY)

    queue.desk.ledger.transact_sync(operation)


def page_reads(queue: QueueHarness) -> tuple[int, int]:
    """Return the pages of ``status --due`` and of a scrape."""
    ledger, now = queue.desk.ledger, queue.desk.now
    reads = (lambda: ledger.read_sync(lambda tx: fleet.count_due(tx, now)), lambda: render_metrics(ledger))
    due, scrape = (measure("blocks_fetched", read) for read in reads)
    return due, scrape


def test_limit_adds_under_half_a_page_per_waiting_tenant(database: str) -> None:
    tenant_count = 2000
    with opened(f"{database}?notify=off") as harness:
        queue = QueueHarness(harness)
        queue.add_each([{"tenant": f"t{number}", "destination": ""} for number in range(tenant_count)] * 2)
        register_destinations(queue, ["t1"])
        _, unlimited_scrape = page_reads(queue)
        queue.limit(GateKind.TENANT, "idle", rate="100/s")
        queue.block(GateKind.DESTINATION, "dst_t1", harness.now + HOUR)
        due, scrape = page_reads(queue)
        assert due <= 0.5 * tenant_count
        assert scrape - unlimited_scrape <= 0.5 * tenant_count

        queue.limit(GateKind.DESTINATION, "crm", rate="100/s")  # any tenant's jobs may name it
        assert page_reads(queue)[0] <= 6 * tenant_count


def test_longest_waits_read_a_few_pages_per_tenant_whatever_its_backlog(database: str) -> None:
    tenant_count = 300
    with opened(f"{database}?notify=off") as harness:
        QueueHarness(harness).add_each([{"tenant": f"t{number}"} for number in range(tenant_count)] * 8)

        def read() -> None:
            assert len(harness.ledger.read_sync(lambda tx: gauges._longest_waits(tx, harness.now, ()))) == 10

        assert measure("blocks_fetched", read) <= 4 * tenant_count


def test_rows_read_do_not_grow_with_one_tenants_backlog(database: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(throttled, "MAX_DUE", 100)
    with opened(f"{database}?notify=off") as harness:
        queue = QueueHarness(harness)
        Pausing(queue.desk.ledger).pause(Gate(GateKind.TENANT, "whale"), reason="test")
        queue.add(3000, tenant="whale")
        harness.pass_time(SECOND)
        queue.add(3)

        def poll() -> None:
            assert harness.ledger.read_sync(lambda tx: fleet.count_due(tx, harness.now)).due == Count(3)

        assert 100 < measure("tuples_returned", poll) < 400


def test_search_for_stuck_tenants_skips_the_limits_of_those_with_nothing_overdue(database: str) -> None:
    tenants = [f"t{number}" for number in range(100)]
    with opened(f"{database}?notify=off") as harness:
        queue, ledger = QueueHarness(harness), harness.ledger
        for tenant in tenants:
            queue.limit(GateKind.TENANT, tenant, rate="1/h")
            Pausing(ledger).pause(Gate(GateKind.TENANT, tenant), reason="test")
        queue.add_each([{"tenant": tenant} for tenant in tenants])
        suspects = ledger.read_sync(lambda tx: find_suspects(tx, harness.now, None, len(tenants)))

        def search(stuck_count: int) -> None:
            assert len(ledger.read_sync(lambda tx: confirm_stuck(tx, harness.now, suspects))) == stuck_count

        harness.register("early")
        early_pages = measure("blocks_fetched", lambda: search(0))
        harness.pass_time(STUCK_US + SECOND)
        harness.register("late")
        overdue_pages = measure("blocks_fetched", lambda: search(len(tenants)))
        assert early_pages <= overdue_pages - len(tenants), (early_pages, overdue_pages)


@pytest.mark.parametrize("restriction", ["tenant rate", "destination rate", "pause"])
@pytest.mark.full_except("tenant rate")
def test_round_trips_do_not_grow_with_restricted_tenants_or_handlers(database: str, restriction: str) -> None:
    with opened(f"{database}?notify=off") as harness, closing(Proxy.start(database)) as proxy:
        harness.now = time.time_ns() // 1000 - 40 * SECOND  # the command reads the server's clock
        queue, url = QueueHarness(harness), proxy.url_of(f"{database}?notify=off")
        routes = [("webhook", 1), *((f"h{number}", 1) for number in range(30))]
        harness.register("all", json.dumps(routes))

        def restrict(numbers: range) -> None:
            tenants = [f"t{number}" for number in numbers]
            register_destinations(queue, tenants)
            for number, tenant in zip(numbers, tenants, strict=True):
                if restriction == "pause":
                    Pausing(harness.ledger).pause(Gate(GateKind.TENANT, tenant), reason="test")
                elif restriction == "tenant rate":
                    queue.limit(GateKind.TENANT, tenant, rate="1/min")
                else:
                    queue.limit(GateKind.DESTINATION, f"dst_{tenant}", rate="1/min")
                fields = {"tenant": tenant, "destination": f"dst_{tenant}"}
                queue.add_each([{**fields, "handler": handler} for handler in ("webhook", f"h{number % 30}")] * 5)
            queue.take(200, routes=routes)

        def round_trips(read: Callable[[], object]) -> int:
            def count() -> int:
                before = proxy.counters.round_trips
                read()
                return proxy.counters.round_trips - before

            return min(count(), count())  # the driver occasionally prepares a statement

        with closing(Redrive(ledger=url, environment="test")) as app:
            reads = {
                "status": lambda: ok("status", "--ledger", url, "--environment", "test"),
                "due": app.operations.due,
                "scrape": lambda: render_metrics(app.ledger),
                "overview": Overview(app.ledger).brief_summary,
                "health": app.insight.health,
            }
            restrict(range(3))
            few = {name: round_trips(read) for name, read in reads.items()}
            restrict(range(3, 60))
            many = {name: round_trips(read) for name, read in reads.items()}
        harness.pass_time(40 * SECOND)  # an overload lasts a minute, which a slow run can exceed on the server's clock
        code = "paused" if restriction == "pause" else "overload"
        assert sum(total.blockers for total in Insight(harness.ledger).health().totals if total.code == code) >= 50
        for name, limit in MAX_ROUND_TRIPS.items():
            # With few tenants, two lookups of a survey can have the same parameters and share a result.
            assert many[name] <= min(few[name] + 2, limit), (few, many)
