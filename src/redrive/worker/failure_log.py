"""The log line of a failed attempt, which is written once the ledger has decided what happens next."""

import contextlib
import contextvars
import logging
from collections.abc import Iterable
from typing import Final

from redrive import logs
from redrive.domain.delivery import (
    AttemptCompletion,
    CompletionStatus,
    DeadLetterCause,
    Disposition,
    FailureReceipt,
    Lease,
    ReapedAttempt,
)
from redrive.domain.handlers import is_http_job, runs_user_code
from redrive.domain.identity import to_text
from redrive.domain.outcome import FAILURE_TEXT, UNCHARGED, Category, Flag, Outcome
from redrive.domain.services import is_wrong_success
from redrive.domain.text import escape_controls
from redrive.ledger.times import format_span
from redrive.worker.error_details import without_code

_UNDECIDED: Final = {
    CompletionStatus.LATER: "not recorded yet",
    CompletionStatus.ALREADY: "already recorded",
    CompletionStatus.EVIDENCE: "reported after its lease had ended",
}
_log = logging.getLogger(logs.FAILURE_LOGGER)


def receipt_for(lease: Lease, outcome: Outcome) -> FailureReceipt | None:
    """Return an empty receipt for a failure, unless it never started.

    A webhook gets no line, and a job's requested retry gets one only if it ends in a dead letter.
    """
    if outcome.kind in UNCHARGED:
        return None
    is_job = _is_job(lease.handler)
    is_requested = outcome.category is Category.RETRY_REQUESTED and outcome.error is None
    is_routine = not is_job or is_requested or outcome.flags._value_ & Flag.TOLD_TO_WAIT._value_
    has_line = not is_routine or outcome.exception_text is not None
    is_enabled = _log.isEnabledFor(logging.WARNING)
    return FailureReceipt(has_line=is_enabled and has_line, has_line_if_dead=is_enabled and (has_line or is_job))


def log_failure(completion: AttemptCompletion, status: CompletionStatus) -> None:
    """Note the ledger's response to a failure, and log the failure's line unless the response is unchanged."""
    receipt = completion.receipt
    if receipt is not None and receipt.status is not status:
        receipt.status = status
        if completion.has_failure_line:
            assert completion.lease is not None
            _log_safely(completion.lease, completion.outcome, receipt)


def log_reaped(attempts: Iterable[ReapedAttempt]) -> None:
    """Log a line for each job whose own worker did not survive to report it."""
    for attempt in attempts:
        if _is_job(attempt.handler):
            _log_safely(attempt, attempt.outcome, attempt.receipt)


def _is_job(handler: str) -> bool:
    return runs_user_code(handler) or is_http_job(handler)


def _log_safely(lease: Lease | ReapedAttempt, outcome: Outcome, receipt: FailureReceipt) -> None:
    with contextlib.suppress(Exception):  # an application's log filter must not stop the recording of outcomes
        contextvars.copy_context().run(_log_line, lease, outcome, receipt)


def _log_line(lease: Lease | ReapedAttempt, outcome: Outcome, receipt: FailureReceipt) -> None:
    logs.set_failure_context(lease, outcome.exception_text)
    max_attempts = lease.attempt if outcome.flags & Flag.FINAL else lease.max_attempts
    # "error" belongs to the exception's own record, so that a filter on it counts each failure once.
    fields = {
        "error_class": outcome.error if is_http_job(lease.handler) else outcome.error and without_code(outcome.error),
        "category": outcome.category.value,
        "max_attempts": max_attempts,
        "next_step": _next_step_code(receipt),
    }
    _log.warning(
        "%s: %s failed for tenant %s on attempt %d of %d%s, %s; %s",
        to_text("dlv", lease.delivery_id),
        escape_controls(lease.handler),
        escape_controls(lease.tenant),
        lease.attempt,
        max_attempts,
        f" in replay {lease.generation}" if lease.generation else "",
        next_step(receipt),
        escape_controls(_cause(lease, outcome)),
        extra={logs.JSON_FIELDS: fields},
    )


def next_step(receipt: FailureReceipt) -> str:
    """Describe what the ledger has done with a failed delivery, such as ``retry in 5 s``."""
    if receipt.status is not CompletionStatus.APPLIED:
        return _UNDECIDED.get(receipt.status or CompletionStatus.LATER, "not recorded")
    if receipt.disposition is Disposition.WAITING:
        refund = "" if receipt.is_counted else " (this attempt does not count)"
        return f"retry in {format_span(receipt.delay_us)}{refund}"
    if receipt.cause is DeadLetterCause.AMBIGUOUS:
        return "held as a dead letter because it may have taken effect"
    return receipt.disposition.label if receipt.cause is None else f"now a dead letter ({receipt.cause})"


def _next_step_code(receipt: FailureReceipt) -> str:
    if receipt.status is not CompletionStatus.APPLIED:
        return "unknown"
    return "retry" if receipt.disposition is Disposition.WAITING else receipt.disposition.label


def _cause(lease: Lease | ReapedAttempt, outcome: Outcome) -> str:
    """Describe the exception or category, without the exception's message."""
    subject = outcome.location or (f"service {lease.destination}" if is_http_job(lease.handler) else "the job")
    if is_wrong_success(outcome.category, outcome.status):
        return f"{subject} returned an unexpected HTTP {outcome.status} (check its URL)"
    if outcome.status is not None:
        return f"{subject} returned HTTP {outcome.status}"
    if outcome.error:
        return f"{subject} raised {outcome.error}"
    if outcome.category is Category.REJECTED:
        return f"{subject} gave up"
    return f"{subject} {FAILURE_TEXT.get(outcome.category, f'failed with {outcome.category}')}"
