"""The running attempt of a Celery task, which collects the writes that commit with its outcome."""

from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, Final

from celery import current_task
from celery.app.amqp import _callback_publish_retry

from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.outcome import Outcome, Write
from redrive.domain.results import EncodedResult


@dataclass(slots=True, repr=False)
class TaskAttempt:
    """One run of Celery's code for a task: its tracer, or its failure code after the job has died."""

    task_id: str
    retries: int
    tenant: str
    seq: int | None
    """The task's job, which owns the states that the attempt stores. None while a schedule sends a task."""
    is_sensitive: bool
    pool: str | None = None
    run: str | None = None
    """The running job and its generation, as a revocation lists them."""
    has_body_ended: bool = False
    writes: list[Write] = field(default_factory=list)
    result: EncodedResult | None = None
    retry_messages: list[dict[str, Any]] = field(default_factory=list)
    """With ``retry(throw=False)``, one run can send several."""
    error: BaseException | None = None
    outcome: Outcome | None = None
    """Set once Celery's code has finished."""

    def end_body(self) -> None:
        """Collect all further writes, unless the caller is another task that this one runs with ``apply``."""
        if not (current_task and current_task.request.is_eager):
            self.has_body_ended = True


RUNNING_ATTEMPT: Final[ContextVar[TaskAttempt | None]] = ContextVar("redrive_celery_attempt", default=None)


def current_tenant() -> str:
    """Return the tenant of the running attempt, or else the default tenant."""
    return DEFAULT_TENANT if (attempt := RUNNING_ATTEMPT.get()) is None else attempt.tenant


def closing_attempt() -> TaskAttempt | None:
    """Return the running attempt if its task's body has ended, so that a write must wait for the outcome."""
    if (attempt := RUNNING_ATTEMPT.get()) is None:
        return None
    if _callback_publish_retry.get():  # the tracer is sending links and the chain's next step
        attempt.end_body()
    return attempt if attempt.has_body_ended else None
