"""Add the records that a ledger collects besides deliveries, in proportion to its tenants."""

import json
from collections.abc import Sequence
from typing import Any, Final

import psycopg

from benchmarks.operations.fill import SUBJECT
from redrive import Redrive
from redrive.domain.actor import Role
from redrive.domain.delivery import Disposition
from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import DAY, HOUR
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.tables.audit import audit_digest
from redrive.operations.replays.preview import Selection

AUDIT_ENTRIES_PER_TENANT: Final = 10
RATE: Final = "500/s"
BATCHES: Final = (
    "SET LOCAL session_replication_role = replica",
    f"""
    CREATE TEMPORARY TABLE bench_member AS
    SELECT d.seq, d.delivery_id, d.handler, d.tenant, d.first_queued_at AS at,
           substr(sha256(convert_to(d.tenant || d.handler, 'UTF8')), 1, 16) AS batch_id
    FROM redrive.delivery d JOIN redrive.delivery_state s USING (seq)
    WHERE d.handler LIKE 'job-0%' AND s.disposition = {int(Disposition.DELIVERED)}
    """,
    """
    INSERT INTO redrive.batch (batch_id, tenant, key, handler, digest, created_at, completed_at, succeeded_at)
    SELECT batch_id, tenant, handler, handler, sha256(batch_id), min(at), max(at), max(at)
    FROM bench_member GROUP BY batch_id, tenant, handler ORDER BY min(at)
    """,
    """
    INSERT INTO redrive.batch_member (batch, seq, delivery_id, handler)
    SELECT b.batch, m.seq, m.delivery_id, m.handler FROM bench_member m JOIN redrive.batch b USING (batch_id)
    ORDER BY m.seq
    """,
    "INSERT INTO redrive.job_result (seq, value) SELECT seq, 'true' FROM bench_member ORDER BY seq",
)
"""Each tenant's successful jobs of ten handlers form a batch for each handler, and have results."""
SCHEDULES: Final = (
    f"""
    INSERT INTO redrive.tenant_schedule (tenant, name, handler, timing, payload, catch_up, window_us, overlap,
                                         jitter_us, revision, decided_at, next_at, check_at)
    SELECT n.tenant, name, handler, timing, payload, catch_up, window_us, overlap, jitter_us, revision, decided_at,
           next_at, check_at
    FROM unnest(%(tenants)s::text[]) AS n (tenant), redrive.tenant_schedule s WHERE s.tenant = '{SUBJECT}'
    """,
    f"""
    INSERT INTO redrive.tenant_occurrence (tenant, schedule, due_at, decision, decided_at)
    SELECT tenant, name, next_at - n * {DAY}, 'overlap_skipped', next_at - n * {DAY}
    FROM redrive.tenant_schedule, generate_series(1, 7) AS n
    """,
    f"""
    INSERT INTO redrive.job_occurrence (schedule, due_at, decision, decided_at)
    SELECT '{SUBJECT}-report', due_at, 'overlap_skipped', due_at
    FROM generate_series(1, cardinality(%(tenants)s::text[]) / 10) AS n,
         LATERAL (SELECT (redrive.clock_us() / {HOUR} - n) * {HOUR} AS due_at) AS run
    """,
)
LIMITS: Final = f"""
    INSERT INTO redrive.gate (kind, name, interval_ns, per_us, tokens, burst, origin, limited_at, limited_by)
    SELECT kind, n.tenant, interval_ns, per_us, tokens, burst, origin, limited_at, limited_by
    FROM unnest(%(tenants)s::text[]) AS n (tenant), redrive.gate g
    WHERE g.kind = {int(GateKind.TENANT)} AND g.name = '{SUBJECT}'
"""


def add_records(app: Redrive, tenants: Sequence[str]) -> None:
    """Add batches, audit entries, pauses, tokens and replay plans, and copy the subject's schedule and limit."""
    app.limits.set(Gate(GateKind.TENANT, SUBJECT), rate=RATE)
    with psycopg.connect(app.url) as connection:
        for statement in BATCHES:
            connection.execute(statement.encode())
        for statement in SCHEDULES:
            connection.execute(statement.encode(), {"tenants": list(tenants)})
        connection.execute(LIMITS.encode(), {"tenants": list(tenants[::10])})
        _add_audit_entries(connection, tenants)
        connection.execute("ANALYZE redrive.gate, redrive.audit")
    for tenant in tenants[::100]:
        plan = app.plans.create(Selection(DeadLetterFilter(tenant=tenant)), reason="fixed", actor="bob")
        app.plans.reject(plan.id, reason="not yet", actor="ann")
        app.pause(tenant=tenant, reason="unpaid invoice")
        app.tokens.create(tenant, Role.OPERATOR, tenants=[tenant])


def _add_audit_entries(connection: psycopg.Connection[Any], tenants: Sequence[str]) -> None:
    """Extend the hash chain with changes of the tenants' limits."""
    number, at, digest = next(connection.execute("SELECT audit, at, digest FROM redrive.audit ORDER BY 1 DESC LIMIT 1"))
    after = json.dumps({"rate": RATE})
    columns = "audit, at, actor, action, target, after, digest, tenant"
    with connection.cursor().copy(f"COPY redrive.audit ({columns}) FROM STDIN".encode()) as copy:
        for tenant in [*tenants, SUBJECT] * AUDIT_ENTRIES_PER_TENANT:
            number, entry = number + 1, (at, "ann", "gate.limited", f"tenant {tenant}")
            digest = audit_digest(digest, *entry, None, None, after)
            copy.write_row((number, *entry, after, digest, tenant))
