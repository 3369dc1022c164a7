"""Names and properties of the built-in handlers."""

from typing import Any, Final

from redrive.domain.outcome import Category

WEBHOOK: Final = "webhook"
"""The handler that sends events."""
HTTP_JOB_PREFIX: Final = "http/"
"""Prefix of the handlers of HTTP jobs, which are events sent to an internal destination. Each event type has its own
handler name, so that it is paused, limited and reported separately. No registered handler can contain a slash."""
SWEEP: Final = "sweep"
"""The handler that starts scheduled cleanup sweeps. Its payload names a cleanup policy."""
CLEANUP: Final = "cleanup"
"""The handler that processes a sweep's partitions."""
SWEEPS: Final = frozenset({SWEEP, CLEANUP})
"""Handlers that delete rows across all tenants, regardless of the job's tenant."""
WITHHELD: Final = "redrive.withheld"
"""The destination of the ``after_delete`` jobs that are enqueued on hold, because they may delete the wrong data."""
ALERT: Final = "redrive.alert"
"""The handler of the jobs that send alert notices. A background duty runs them, so no worker lists it."""
ALERT_TENANT: Final = "redrive.alerts"
"""The tenant of those jobs."""
SWEPT_TENANT_PREFIX: Final = "redrive.swept/"
"""Prefix of the tenants that store the sweep jobs of a name that fits several kinds of tenant."""
CELERY_FAILURE_CALLBACK: Final = "redrive.celery.on_failure"
"""The handler that runs Celery's failure code for a task that has died outside it."""
QUEUE_PREFIX: Final = "queue."
"""Prefix of the handlers that publish to configured queues."""
OWN_RETENTION: Final = "ledger"
"""Name of the built-in cleanup policy for ledger retention."""


def is_http_job(handler: str) -> bool:
    """Return whether a handler stands for one event type of the internal destinations."""
    return handler.startswith(HTTP_JOB_PREFIX)


def work_type_of(handler: str) -> str:
    """Return the event type of an HTTP job's handler, or else the handler."""
    return handler.removeprefix(HTTP_JOB_PREFIX)


def is_reported_error(handler: str, category: str | None) -> bool:
    """Return whether an HTTP job's service reported a failure itself, so that it may have an error and a location."""
    return is_http_job(handler) and category in (Category.HANDLER_ERROR, Category.REJECTED, Category.UNKNOWN_HANDLER)


def executor_of(handler: str) -> str:
    """Return the name under which workers register the code that runs a handler's deliveries."""
    return WEBHOOK if is_http_job(handler) else handler


def runs_user_code(handler: str, destination: str = "") -> bool:
    """Return whether a handler runs application code, which can crash the process or have unreported side effects.

    An application's own handler may be named ``queue.NAME`` too, so a built-in one is recognized by its destination.
    """
    return executor_of(handler) != WEBHOOK and not (destination and handler == QUEUE_PREFIX + destination)


def is_tenant_job(handler: str, destination: str) -> bool:
    """Return whether a handler runs the application's jobs, in Python or over HTTP, so that tenants share it."""
    return is_http_job(handler) or (runs_user_code(handler, destination) and handler not in SWEEPS and handler != ALERT)


def has_registered_destinations(handler: str) -> bool:
    """Return whether a handler's destinations are registered with settings, rather than free-form labels."""
    return executor_of(handler) == WEBHOOK


def cleanup_slots(slots: int) -> int:
    """Return how many of a worker's slots sweep partitions may use. A partition can run for hours."""
    return max(1, slots * 3 // 4)


def customer_tenant(tenant: str) -> str | None:
    """Return a job's tenant, or None if the job belongs to no customer."""
    return None if tenant in ("default", ALERT_TENANT) else tenant


def with_alias(name: str, alias: str) -> str:
    """Return the handler name for the path of a Django task or queue, in the backend with this alias."""
    return name if alias == "default" else f"{name}:{alias}"


def handler_name_of(task: Any) -> Any:
    """Return the handler name of a typed or Django task. Other values are returned unchanged, for validation."""
    if hasattr(task, "module_path"):  # the name of a Django task is only its function's
        return with_alias(task.module_path, task.backend)
    return getattr(task, "name", task)
