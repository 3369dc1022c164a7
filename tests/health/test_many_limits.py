"""Expiry, status, metrics and listings with more pauses and limits than any reader may stop at."""

import pytest
from tests.support.cli_rig import ok
from tests.support.exposition import read
from tests.support.fair_support import QueueHarness
from tests.support.reads_support import LEDGERS, POLICY, ledger_location, opened

from redrive.domain.limits import FOREVER, Gate, GateKind, Limit
from redrive.domain.units import HOUR
from redrive.health.metrics import render_metrics
from redrive.health.why import Insight
from redrive.ledger.records import Count
from redrive.ledger.stats import fleet
from redrive.operations.limits.service import Limits
from redrive.operations.pause.pausing import Pausing

COUNT = 12_000
NUMBERS = f"WITH RECURSIVE n (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < {COUNT})"


def restrict_tenants(harness):
    """Pause the tenants p1, p2 and so on, and give r1, r2 and so on a rate limit whose token is spent."""
    harness.change(
        "INSERT INTO @pause (kind, name, stops_age, paused_at, actor, reason)"
        f" {NUMBERS} SELECT 3, 'p' || n, n % 2, {harness.now}, 'billing', 'unpaid' FROM n"
    )
    harness.change(f"INSERT INTO @gate (kind, name, pause, paused_until) SELECT 3, name, pause, {FOREVER} FROM @pause")
    harness.change(
        "INSERT INTO @gate (kind, name, tokens, per_us, interval_ns, burst, tat_ns, origin)"
        f" {NUMBERS} SELECT 3, 'r' || n, 1, {24 * HOUR}, {24 * HOUR * 1000}, 1, {(harness.now + 24 * HOUR) * 1000},"
        " 'operator' FROM n"
    )


@pytest.fixture(params=LEDGERS)
def harness(request, tmp_path):
    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


@pytest.mark.slow
@pytest.mark.promise("limits-uncapped")
def test_twelve_thousand_pauses_and_limits_are_all_honoured_and_listed(harness):
    queue, ledger = QueueHarness(harness), harness.ledger
    restrict_tenants(harness)
    Pausing(ledger).pause(Gate(GateKind.TENANT, "zeta"), reason="incident", stop_age=True)
    kept = queue.add(5, tenant="zeta", destination="", policy=POLICY)
    expiring = queue.add(1, tenant=f"p{COUNT}", destination="", policy=POLICY)  # its pause lets it age
    queue.add_each({"tenant": f"r{number}", "destination": ""} for number in range(1, COUNT + 1))

    harness.pass_time(2 * HOUR)
    explanation = Insight(ledger).why(tenant="zeta")
    assert {explanation.code, *(reason.code for reason in explanation.also)} == {"paused", "no_worker"}
    harness.reap()
    assert [seq for (seq,) in harness.ask("SELECT seq FROM @dead_letter")] == expiring

    due = ledger.read_sync(lambda tx: fleet.count_due(tx, harness.now))
    assert (due.due, due.startable, due.kept_back) == (Count(0), Count(0), Count(COUNT + len(kept)))
    assert Insight(ledger).statistics().kept_back_tenants == COUNT + 1

    Pausing(ledger).pause(Gate(GateKind.ALL), reason="maintenance")
    metric = read(render_metrics(ledger))
    assert (metric("redrive_pauses", over="tenant"), metric("redrive_pauses", over="all")) == (COUNT + 1, 1)

    options = ("--ledger", harness.url, "--environment", "test")
    status = ok("status", *options, "-o", "json").json
    paused_count = sum(total["blockers"] for total in status["health"]["totals"] if total["code"] == "paused")
    assert len(status["pauses"]) == paused_count == COUNT + 2
    assert len(ok("status", *options).out.splitlines()) < 30
    assert len(ok("limit", "list", *options, "-o", "jsonl").lines) == 2 * COUNT + 2

    # A configured limit that sorts after all the others is removed with its configuration.
    last = Gate(GateKind.TENANT, "zulu")
    Limits(ledger, {last: Limit(concurrency=1)}).apply()
    Limits(ledger).apply()
    assert harness.ask("SELECT name FROM @gate WHERE name = 'zulu'") == []
