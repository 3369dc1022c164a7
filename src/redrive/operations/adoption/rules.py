"""The steps of an adoption, and the rule for every ledger table. A test fails for a table without a rule."""

from collections.abc import Callable
from typing import Final, NamedTuple

from redrive.operations.adoption import steps


class AdoptionStep(NamedTuple):
    """One step of an adoption."""

    activity: str
    run: Callable[[steps.Adoption], None]
    tables: str
    """The tables whose inherited rows can no longer act after the step, separated by spaces."""


STEPS: Final = (
    AdoptionStep("revoking tokens", steps.revoke_tokens, "operator_token"),
    AdoptionStep(
        "forgetting other databases",
        steps.forget_swept_databases,
        "sweep_database sweep_outcome sweep_problem overdue_erasure reuse_check",
    ),
    AdoptionStep(
        "stopping schedules", steps.stop_schedules, "tenant_schedule job_schedule job_occurrence worker_deployment"
    ),
    AdoptionStep(
        "removing destinations",
        steps.remove_destinations,
        "destination subscription managed_endpoint stored_secret dead_job_feed services_in_use",
    ),
    AdoptionStep("ending replays", steps.end_replays, "redrive"),  # before their deliveries would be cancelled
    AdoptionStep("cancelling deliveries", steps.cancel_deliveries, "delivery_state"),
    AdoptionStep("closing batches", steps.close_batches, "batch batch_callback batch_watch"),
    AdoptionStep("erasing sensitive data", steps.erase_sensitive_data, "pending_erasure"),
    AdoptionStep("stopping broker watches", steps.stop_watches, "redrive_item foreign_queue"),
    AdoptionStep(
        "resetting alerts and circuit breakers",
        steps.reset_health,
        "alert_group gate breaker_window failing_work failure_streak failure_snapshot queue_stop maintenance",
    ),
)

_EXEMPT_TABLES: Final = {
    "changed by the adoption's last transaction": "ledger worker",
    "history": "identity event delivery attempt generation transition repeat repeat_count job_result job_progress "
    "job_checkpoint job_options error_stack batch_member tenant_occurrence gate_event audit message_tombstone",
    "runs again only if an operator replays it, and never reaches a removed destination": "dead_letter foreign_letter "
    "foreign_task",
    "affects only unfinished deliveries": "pending_key order_member order_queue order_turn order_wakeup permit "
    "parked_flow parking_wakeup celery_state",
    "only holds work back": "pause endpoint_quota",
    "continues, but reaches only the copy's own and configured databases": "tenant_erasure",
    "configuration without addresses or secrets": "policy handler idempotent_handler event_schema version_schema "
    "endpoint_template event_type_use expected_cause",
    "applies only to the ledger's previous ID": "stream_start",
    "statistics": "rejection receiver_duplicate handler_period handler_expiry tenant_minute worker_minute work_counter",
    "the ledger's own state": "schema_migration retention retention_span ledger_time purging sweep_policy_time",
}

RULES: Final[dict[str, AdoptionStep | str]] = {
    **{table: step for step in STEPS for table in step.tables.split()},
    **{table: reason for reason, tables in _EXEMPT_TABLES.items() for table in tables.split()},
}
"""For each ledger table, the step that stops its inherited rows from acting, or the reason that it needs none."""
