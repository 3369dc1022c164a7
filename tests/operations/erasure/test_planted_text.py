"""After an erasure, a scan of every table finds none of the tenant's text, and all of another tenant's rows."""

import threading

import pytest
from tests.operations.erasure.planting import Planter, plant_everything, register_handlers
from tests.support.swept_support import Swept
from tests.support.table_scan import find_text, matches_in, read_tables

from redrive.health.failures import snapshot

pytestmark = pytest.mark.promise("tenant-erasure-leaves-no-text")
COPIES = {
    "result": "job_result.value",
    "progress": "job_progress.message",
    "checkpoint": "job_checkpoint.value",
    "error": "attempt.message",
    "response": "attempt.excerpt",
    "running_schedule": "tenant_occurrence.schedule",
    "note_key_a": "redrive_partition.bounds",
}
"""Text that must also have reached a column to which redrive copies it."""
SHARED_ROWS = {"alert_group", "failure_snapshot"}
"""Tables in which one row describes several tenants."""
KEEPS_THE_NAME = {"tenant_erasure", "audit", "redrive_partition", "redrive_archive", "redrive_sweep"}


@pytest.fixture
def planters(saas):
    """The tenant to erase, and one whose name begins with that tenant's."""
    register_handlers(saas)
    return Planter(saas, "acme"), Planter(saas, "acmeshop")


def rows_of(tables, planter):
    pattern = "|".join([planter.pattern, planter.tenant, *planter.ids])
    rows = ((table, row) for table, rows in tables.items() if table not in SHARED_ROWS for row in rows)
    return {(table, repr(row)) for table, row in rows if any(matches_in(value, pattern) for value in row.values())}


def erase_and_scan(saas, erased, other):
    """Erase a tenant, check the whole database, and return its tables as they were before."""
    before = read_tables(saas.url)
    assert erased.stored - find_text(before, erased.pattern).keys() == set()
    assert saas.app.erasures.preview("acme").counts["deliveries"]

    report = saas.app.erase_tenant("acme", reason="account closed", wait=0)

    after = read_tables(saas.url)
    assert (report.state, report.waiting_for) == ("done", None)
    assert find_text(after, "|".join([erased.pattern, *erased.ids])) == {}
    assert {column.partition(".")[0] for column in find_text(after, r"\bacme\b")["acme"]} <= KEEPS_THE_NAME
    naming_entries = [entry for entry in after["audit"] if find_text({"audit": [entry]}, r"\bacme\b")]
    assert {entry["action"].partition(".")[0] for entry in naming_entries} == {"tenant"}
    # The metric counters of a service without deliveries have no known tenant, so an erasure resets them all.
    before["work_counter"] = [row for row in before["work_counter"] if "purged_service" not in row["destination"]]
    assert rows_of(after, other) == rows_of(before, other)
    assert find_text(after, other.pattern) == find_text(before | {"failure_snapshot": []}, other.pattern)  # a cache
    assert not saas.app.operations.verify().problems
    assert saas.app.audit.verify().ok
    return before


@pytest.mark.slow
def test_no_table_keeps_any_text_of_an_erased_tenant(saas, planters, tmp_path, monkeypatch):
    swept = Swept.at(saas.url, tmp_path)
    try:
        plant_everything(saas, swept, planters)
    finally:
        swept.engine.dispose()
    monkeypatch.setattr(snapshot, "LIVE_LIMITS", snapshot.LIVE_LIMITS._replace(failed=1))  # as with a large backlog
    snapshot.refresh_snapshot(saas.app.ledger, threading.Event())
    before = erase_and_scan(saas, *planters)
    locations = find_text(before, planters[0].pattern)
    assert {
        field for field, column in COPIES.items() if column not in locations[f"{planters[0].prefix}-{field}"]
    } == set()
    assert all(
        before[table]
        for table in ("stored_secret", "alert_group", "foreign_task", "endpoint_quota", "failure_snapshot")
    )
    assert not any(saas.app.sweeps.verify(sweep.id).problems for sweep in saas.app.sweeps.latest("notes"))


@pytest.mark.full
def test_no_table_keeps_an_erased_tenants_sent_consumed_or_imported_messages(saas, planters, sqs_url, tmp_path):
    for planter in planters:
        planter.messages(sqs_url, tmp_path)
        saas.clock.advance("10m")  # the import command runs on the real clock
    assert len(erase_and_scan(saas, *planters)["foreign_letter"]) == 2
    assert len(read_tables(saas.url)["foreign_letter"]) == 1
