"""The steps of an erasure, and the rule for every ledger table. A test fails for a table without a rule."""

from collections.abc import Callable
from typing import Final, NamedTuple

from redrive.ledger.integrity.audit_redaction import redact_entries
from redrive.ledger.tables.audit_tenants import attribute_old_entries
from redrive.ledger.tx import Tx
from redrive.operations.erasure import configuration, monitoring, replays, work
from redrive.operations.erasure.state import ErasureState

ARCHIVES: Final = "archives"


class ErasureStep(NamedTuple):
    """One step of a pass through a tenant's data."""

    name: str
    run: Callable[[Tx, int, ErasureState], bool] | None
    """Does a bounded, repeatable part of the step in a purge transaction, and returns whether more remains."""
    tables: str = ""
    """The tables from which the step removes the tenant, separated by spaces."""


def _index_audit_log(tx: Tx, now: int, erasure: ErasureState) -> bool:
    return attribute_old_entries(tx, erasure.chunk) == erasure.chunk


def _redact_audit_log(tx: Tx, now: int, erasure: ErasureState) -> bool:
    redacted = redact_entries(tx, now, erasure.tenant, actor=erasure.actor, reason=erasure.reason, limit=erasure.chunk)
    erasure.count("audit_entries", redacted)
    return redacted == erasure.chunk


STEPS: Final = (
    ErasureStep("audit_index", _index_audit_log),  # first, because it looks up the rows that other steps delete
    ErasureStep("tokens", configuration.erase_tokens, "operator_token"),
    ErasureStep("schedules", work.erase_schedules, "tenant_schedule tenant_occurrence"),
    ErasureStep("secrets", configuration.stop_destinations, "stored_secret"),
    ErasureStep("batches", work.erase_batches, "batch batch_member batch_callback batch_watch"),
    ErasureStep(
        "deliveries",
        work.erase_deliveries,
        "identity delivery delivery_state attempt generation transition dead_letter repeat repeat_count pending_key "
        "job_result job_progress job_checkpoint job_options order_member order_queue foreign_letter error_stack "
        "message_tombstone celery_state",
    ),
    ErasureStep("events", work.erase_events, "event event_type_use"),
    ErasureStep("replays", replays.erase_replays, "redrive redrive_item"),
    ErasureStep("shared_replays", replays.redact_shared_replays),
    ErasureStep(
        "destinations",
        configuration.erase_destinations,
        "destination subscription managed_endpoint failure_streak breaker_window receiver_duplicate work_counter",
    ),
    ErasureStep("limits", configuration.erase_limits, "gate gate_event pause permit endpoint_quota"),
    ErasureStep(ARCHIVES, None),
    ErasureStep(
        "monitoring",
        monitoring.erase_monitoring,
        "tenant_minute expected_cause failing_work failure_snapshot alert_group foreign_queue overdue_erasure",
    ),
    ErasureStep("audit_log", _redact_audit_log, "audit"),
)

_EXEMPT_TABLES: Final = {
    "the erasure's own record, which the report names": "tenant_erasure",
    "the application's configuration": "policy handler idempotent_handler event_schema endpoint_template job_schedule "
    "job_occurrence version_schema worker_deployment",
    "totals of all tenants": "rejection handler_period handler_expiry worker_minute",
    "only hashes, numbers and times": "order_turn order_wakeup foreign_task retention_span parked_flow parking_wakeup "
    "pending_erasure",
    "the ledger's and workers' state": "ledger schema_migration retention maintenance worker ledger_time purging "
    "queue_stop stream_start dead_job_feed services_in_use",
    "about whole cleanup policies": "sweep_policy_time sweep_outcome sweep_problem sweep_database reuse_check",
}

RULES: Final[dict[str, ErasureStep | str]] = {
    **{table: step for step in STEPS for table in step.tables.split()},
    **{table: content for content, tables in _EXEMPT_TABLES.items() for table in tables.split()},
}
"""For each ledger table, the step that erases a tenant from it, or the reason that it needs none."""
