"""The number of due deliveries that limits allow to start."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.exposition import read
from tests.support.fair_support import QueueHarness
from tests.support.reads_support import LEDGERS, LedgerHarness, ledger_location, opened

from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import DAY
from redrive.health.metrics import render_metrics
from redrive.health.overview import Overview
from redrive.ledger.base import EnqueueRequest
from redrive.ledger.records import Count
from redrive.ledger.stats import fleet
from redrive.ledger.tx import Tx
from redrive.operations.limits.service import Limits
from redrive.operations.pause.pausing import Pausing

pytestmark = pytest.mark.promise("status-due")
ROWS_READ = """
SELECT sum(pg_stat_get_xact_tuples_returned(oid))::bigint FROM pg_class WHERE starts_with(relname, 'delivery_state')
"""


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


def enqueue(harness: LedgerHarness, count: int, destinations: int = 1) -> None:
    items = [harness.item(str(n), destination=f"d{n % destinations}") for n in range(count)]
    harness.ledger.submit(EnqueueRequest("library", "tests", items), {})


def due_and_startable(harness: LedgerHarness) -> tuple[Count, Count]:
    view = harness.ledger.read_sync(lambda tx: fleet.count_due(tx, harness.now))
    return view.due, view.startable


@pytest.mark.slow
def test_concurrency_limit_caps_the_count_of_deliveries_that_can_start(harness: LedgerHarness) -> None:
    enqueue(harness, 30)
    assert due_and_startable(harness) == (Count(30), Count(30))
    Limits(harness.ledger).set(Gate(GateKind.DESTINATION, "d0"), concurrency=2)
    assert due_and_startable(harness) == (Count(30), Count(2))
    assert read(render_metrics(harness.ledger))("redrive_deliveries_startable") == 2
    assert Overview(harness.ledger).system_summary(DAY).startable == Count(2)
    assert len(harness.reserve(10)) == 2
    assert due_and_startable(harness) == (Count(28), Count(0))
    harness.enqueue("unlimited")
    assert due_and_startable(harness) == (Count(29), Count(1))


@pytest.mark.slow
def test_startable_count_is_exact_with_a_limit_on_every_destination(harness: LedgerHarness) -> None:
    enqueue(harness, 360, destinations=120)
    QueueHarness(harness).gates(GateKind.DESTINATION, {f"d{n}": {"concurrency": 2} for n in range(120)})
    assert due_and_startable(harness) == (Count(360), Count(240))


@pytest.mark.full
def test_counting_claimable_deliveries_reads_each_row_under_ten_times_without_planner_statistics(database: str) -> None:
    with opened(database) as harness:
        enqueue(harness, 20_000, destinations=200)
        Limits(harness.ledger).set(Gate(GateKind.HANDLER, "job"), concurrency=2)
        Pausing(harness.ledger).pause(Gate(GateKind.DESTINATION, "d0"), reason="test")

        def rows_read(tx: Tx) -> int:
            before = tx.rows(ROWS_READ)[0][0]
            assert fleet.count_due(tx, harness.now).startable == Count(2)
            return tx.rows(ROWS_READ)[0][0] - before

        assert 20_000 <= harness.ledger.read_sync(rows_read) < 10 * 20_000
