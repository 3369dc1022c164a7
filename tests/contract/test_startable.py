"""The number of due deliveries that limits allow to start."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.reads_support import LEDGERS, Desk, opened, place
from tests.exposition import read

from redrive.domain.gates import Gate, GateKind
from redrive.domain.units import DAY
from redrive.insight.metrics import exposition
from redrive.insight.overview import Overview
from redrive.ledger.base import EnqueueRequest
from redrive.ledger.records import Count
from redrive.ledger.stats import fleet, startable
from redrive.ledger.tx import Tx
from redrive.operations.limits import Limits
from redrive.operations.pausing import Pausing

pytestmark = pytest.mark.promise("status-due")
ROWS_READ = """
SELECT sum(pg_stat_get_xact_tuples_returned(oid))::bigint FROM pg_class WHERE starts_with(relname, 'delivery_state')
"""


@pytest.fixture(params=LEDGERS)
def desk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Desk]:
    with opened(place(request, tmp_path)) as made:
        yield made


def enqueue(desk: Desk, count: int, destinations: int = 1) -> None:
    items = [desk.item(str(n), destination=f"d{n % destinations}") for n in range(count)]
    desk.ledger.take(EnqueueRequest("library", "tests", items), {})


def due(desk: Desk) -> tuple[Count, Count]:
    view = desk.ledger.read_sync(lambda tx: fleet.due(tx, desk.now))
    return view.due, view.startable


def test_a_concurrency_limit_bounds_the_startable_deliveries(desk: Desk) -> None:
    enqueue(desk, 30)
    assert due(desk) == (Count(30), Count(30))
    Limits(desk.ledger).set(Gate(GateKind.DESTINATION, "d0"), concurrency=2)
    assert due(desk) == (Count(30), Count(2))
    assert read(exposition(desk.ledger))("redrive_deliveries_startable") == 2
    assert Overview(desk.ledger).situation(DAY).startable == Count(2)
    assert len(desk.reserve(10)) == 2
    assert due(desk) == (Count(28), Count(0))
    desk.enqueue("unlimited")
    assert due(desk) == (Count(29), Count(1))


def test_the_count_is_a_lower_bound_with_too_many_limits(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    enqueue(desk, 30, destinations=3)
    for n in range(3):
        Limits(desk.ledger).set(Gate(GateKind.DESTINATION, f"d{n}"), concurrency=4)
    assert due(desk)[1] == Count(12)
    monkeypatch.setattr(startable, "COUNTED_GROUPS", 2)
    assert due(desk)[1] == Count(9, more=True)


@pytest.mark.full
def test_postgres_reads_each_row_a_few_times_before_analyze(database: str) -> None:
    with opened(database) as desk:
        enqueue(desk, 20_000, destinations=200)
        Limits(desk.ledger).set(Gate(GateKind.HANDLER, "job"), concurrency=2)
        Pausing(desk.ledger).pause(Gate(GateKind.DESTINATION, "d0"), reason="test")

        def rows_read(tx: Tx) -> int:
            before = tx.rows(ROWS_READ)[0][0]
            assert fleet.due(tx, desk.now).startable == Count(2)
            return tx.rows(ROWS_READ)[0][0] - before

        assert 20_000 <= desk.ledger.read_sync(rows_read) < 10 * 20_000
