"""No statement of an erasure reads the rows of other tenants."""

from collections import Counter

import pytest
from tests.support.erasure_rig import rig as rig
from tests.support.fleet_support import execute

from redrive import Event, JobSpec
from redrive.operations.erasure.engine import TenantEraser

NEIGHBOURS = 2000
ROWS = {
    "audit (audit, at, actor, action, target, digest, tenant)": "1000 + seq, 0, 'a', 'a', tenant, delivery_id, tenant",
    "destination (destination_id, tenant, name, url, enabled, settings, created_at, updated_at)": (
        "tenant, tenant, 'a', 'a', 1, 'null', 0, 0"
    ),
    "operator_token (token_id, kind, digest, actor, role, tenants, created_at, created_by, expires_at)": (
        """tenant, 'token', delivery_id, 'a', 'admin', '["' || tenant || '"]', 0, 'a', 0"""
    ),
    "attempt (seq, fence, started_at, ended_at, duration, generation, number, outcome, category, stack)": (
        "seq, 1, 0, 0, 0, 0, 1, 'a', 'a', 1"
    ),
    "batch (batch_id, tenant, digest, created_at)": "delivery_id, tenant, delivery_id, 0",
    "gate (kind, name, concurrency)": "3, tenant, 1",
    "gate_event (at, kind, name, what, why)": "0, 3, tenant, 'a', 'a'",
    "pause (kind, name, stops_age, paused_at, swept_at, actor, reason)": "3, tenant, 0, 0, 0, 'a', 'a'",
    "tenant_occurrence (tenant, schedule, due_at, decision, decided_at)": "tenant, 'a', 0, 'run', 0",
    "tenant_minute": "(SELECT min(minute) FROM {s}worker_minute), 1, tenant, 0, 0, 0",
}
TUPLES_READ = """SELECT sum(pg_stat_get_xact_tuples_returned(oid))::bigint FROM pg_class
                 WHERE relnamespace = 'redrive'::regnamespace"""


class MeteredLedger:
    """Records the highest cost of each step's transactions: PostgreSQL's tuples, or tens of SQLite's instructions."""

    def __init__(self, ledger):
        self.ledger, self.costs = ledger, Counter()
        self.peek_sync, self.where = ledger.peek_sync, ledger.where

    def transact_sync(self, operation, point):
        def measure(tx, now):
            if tx.dialect == "sqlite":
                ticks = []
                tx.conn.set_progress_handler(lambda: ticks.append(1), 10)
                result, cost = operation(tx, now), len(ticks)
                tx.conn.set_progress_handler(None, 0)
            else:
                before = tx.rows(TUPLES_READ)[0][0]
                result, cost = operation(tx, now), tx.rows(TUPLES_READ)[0][0] - before
            self.costs[result.step] = max(cost, self.costs[result.step])
            return result

        return self.ledger.transact_sync(measure, point)


def erasure_costs(rig, tenant):
    eraser = TenantEraser(ledger := MeteredLedger(rig.app.ledger))
    eraser.start(tenant, actor="ann", reason="account closed")
    assert eraser.run(tenant).state == "done"
    return ledger.costs


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_cost_does_not_grow_with_the_number_of_tenants(rig):
    rig.populate("first", "second", "third")
    baseline = erasure_costs(rig, "first")
    tenants = [f"z{number}" for number in range(NEIGHBOURS)]
    rig.app.enqueue_many([JobSpec("job", key=1, tenant=tenant) for tenant in tenants])
    rig.app.publish_many([Event("order.paid", {}, event_id=1, tenant=tenant) for tenant in tenants])
    for table, values in ROWS.items():
        execute(rig.app.url, f"INSERT INTO {{s}}{table} SELECT {values} FROM {{s}}delivery WHERE tenant > 'z'")
    for tenant in ("second", "third"):  # with stale and then current statistics
        growth = erasure_costs(rig, tenant) - baseline
        assert max(growth.values(), default=0) < NEIGHBOURS / 10, growth
        execute(rig.app.url, "ANALYZE")
