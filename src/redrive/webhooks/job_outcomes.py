"""Classification of the responses of a service that reports its jobs' outcomes.

A report becomes the outcome that a Python handler would have had. It has no HTTP status, so that the ledger stores,
groups and shows it as it does an exception, ``Permanent`` or ``Snooze``. Only the delay of a running duplicate keeps
its status, because it hides a job that may have hung.
"""

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Final

from redrive.domain.limits import blocks_destination
from redrive.domain.outcome import UNSTARTED, Category, Flag, Outcome, OutcomeKind
from redrive.domain.redaction import redact
from redrive.domain.services import GATEWAY_TIMEOUTS, STILL_RUNNING
from redrive.domain.signals import Permanent, Snooze
from redrive.domain.stack import MAX_NAME, clean_name, encode_stack
from redrive.domain.trace_text import location_in, parse_reported
from redrive.domain.units import SECOND, TEN_YEARS
from redrive.webhooks.echoes import mask_echoes
from redrive.webhooks.observation import Observation, Response
from redrive.webhooks.outcomes import OutcomeTable
from redrive.worker.error_details import MAX_MESSAGE
from redrive.worker.outcomes import HANDLER_FAILED, outcome_of

_MAX_TEXT: Final = 64 * 1024
"""Number of characters that are read from each field of an error."""
_CLASS_NAME: Final = re.compile(r"[\w$.:\\]+")
_REJECTED: Final = outcome_of(Permanent())
_UNKNOWN_TYPE: Final = Outcome(OutcomeKind.RETRYABLE, Category.UNKNOWN_HANDLER, flags=Flag.TOLD_TO_WAIT)
"""The job has not started, and a newer instance of its service may know its type."""


def classify_job(
    table: OutcomeTable,
    observation: Observation,
    now_us: int,
    credentials: Iterable[bytes] = (),
    *,
    is_service: bool = False,
    time_left_us: int = 0,
) -> Outcome:
    """Return the outcome that a failed response reports. Retry one that reports none, because a proxy may have sent it.

    The request's ``credentials`` are masked in an error's message. A request to a declared service (``is_service``)
    uses no attempt if no connection was made, or if its signature was refused. After a gateway's timeout, the retry
    waits for ``time_left_us``, the rest of the job's own timeout. Never raises.
    """
    outcome = table.classify(observation, now_us)
    if isinstance(observation, Response) and not 200 <= observation.status < 300:
        if reported := _read_report(observation, credentials):
            return reported
        if outcome.kind is OutcomeKind.PERMANENT and observation.status not in table.overrides:
            outcome = replace(outcome, kind=OutcomeKind.RETRYABLE, disable_destination=False)
    is_retried = outcome.kind in (OutcomeKind.RETRYABLE, OutcomeKind.UNKNOWN)
    if is_service and is_retried:
        if outcome.category in UNSTARTED and outcome.kind is OutcomeKind.RETRYABLE and outcome.status in (None, 401):
            return replace(outcome, flags=outcome.flags | Flag.TOLD_TO_WAIT)
        if outcome.status in GATEWAY_TIMEOUTS and time_left_us > (outcome.retry_after_us or 0):
            outcome = replace(outcome, retry_after_us=time_left_us, may_be_running=True)
    is_busy = outcome.category is Category.TIMEOUT_SENT or blocks_destination(outcome)
    return replace(outcome, is_outage=True) if is_retried and not is_busy else outcome


def _read_report(response: Response, credentials: Iterable[bytes]) -> Outcome | None:
    try:
        report = json.loads(response.body.decode("utf-8-sig", "replace"), parse_int=float)
    except ValueError, RecursionError:
        return None
    match report:
        case {"outcome": "delay", "seconds": float(seconds)} if seconds >= 0:
            delay = outcome_of(Snooze(min(seconds, TEN_YEARS // SECOND)))
            return replace(delay, status=STILL_RUNNING) if response.status == STILL_RUNNING else delay
        case {"outcome": "error" | "permanent" as kind}:
            outcome, error = HANDLER_FAILED if kind == "error" else _REJECTED, report.get("error")
            return _with_error(outcome, error, credentials) if isinstance(error, dict) else outcome
    return None


def _with_error(outcome: Outcome, error: Mapping[str, object], credentials: Iterable[bytes]) -> Outcome:
    name, message, stack_text = (
        value[:_MAX_TEXT] if isinstance(value := error.get(key), str) else "" for key in ("name", "message", "stack")
    )
    if outcome is HANDLER_FAILED and name == "UnknownJobTypeError" and message.startswith("unknown job type "):
        outcome = _UNKNOWN_TYPE  # a job that has started could throw an error of its own with that name
    if not _CLASS_NAME.fullmatch(name):  # redaction would take a long class name for a token
        name = redact(name.encode(errors="replace"), MAX_NAME) or "Error"
    name = clean_name(name)
    stack = parse_reported(stack_text, name, message)
    location = location_in(stack)
    return replace(
        outcome,
        error=name,
        location=location and clean_name(location),
        message=redact(mask_echoes(message.encode(errors="replace"), credentials), MAX_MESSAGE),
        stack=encode_stack(stack) if stack else None,
    )
