"""The explanation of HTTP jobs that outlive their timeout."""

import json
from typing import Final

from redrive.domain.handlers import is_http_job, work_type_of
from redrive.domain.outcome import Category
from redrive.domain.services import STILL_RUNNING
from redrive.domain.units import SECOND, duration_text
from redrive.ledger.stats.failures import FailureCount
from redrive.ledger.tables.destinations import DestinationRow

_MAY_BE_RUNNING: Final = "A timeout does not stop a job, so it may still be running, and a retry can repeat it."


def outlived_timeout(count: FailureCount) -> bool:
    """Return whether HTTP jobs timed out, or were delayed because an earlier attempt is still running."""
    is_running = (count.category, count.status) == (Category.RETRY_REQUESTED, STILL_RUNNING)
    return is_http_job(count.handler) and (is_running or count.category == Category.TIMEOUT_SENT)


def explain_timeout(handler: str, row: DestinationRow | None) -> str:
    """Return the current timeout and how to raise it. ``row`` is None if the reader may not see the destination."""
    if row is None:
        return f"{_MAY_BE_RUNNING} The failures of all tenants show the timeout, and how to raise it"
    job_type, service, timeouts = work_type_of(handler), row.service, json.loads(row.settings)["timeouts"]
    rule = service.rule_for(job_type) if service else None
    timeout_s = rule.timeout_s if rule else min(timeouts["first_byte"], timeouts["total"])
    if rule or (service and service.is_declared):
        remedy = f'set timeout under [services.{row.name}.types."{job_type}"] in redrive.toml'
    else:
        remedy = f"run: redrive destination change {row.name} --first-byte-timeout TIME --total-timeout TIME"
    return f"{_MAY_BE_RUNNING} The timeout is now {duration_text(round(timeout_s * SECOND))}. To raise it, {remedy}"
