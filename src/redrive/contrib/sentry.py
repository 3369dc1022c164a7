"""Reports job exceptions and dead letters to Sentry. Requires version 2 or 3 of ``sentry-sdk``."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

import sentry_sdk
from sentry_sdk.scope import add_global_event_processor
from sentry_sdk.utils import current_stacktrace

from redrive.domain.redaction import redact_credentials
from redrive.domain.sensitive import OMITTED_MESSAGE
from redrive.domain.signals import Signal
from redrive.process.running_job import IS_SENSITIVE
from redrive.worker.context import HANDLER, Context
lazy from redrive.ledger.records import DeadLetterView
lazy from redrive.runtime.internals import AppInternals

if TYPE_CHECKING:  # defining a field would trigger a lazy import
    from redrive.app import Redrive

__all__ = ["instrument"]

_ATTEMPT_FIELDS: Final = ("attempt", "max_attempts", "generation", "destination")
_DEAD_LETTER_FIELDS: Final = (
    "cause",
    "category",
    "attempts",
    "generation",
    "destination",
    "ambiguous",
    "last_location",
)


def instrument(app: Redrive, *, report_retries: bool = True, send_payloads: bool = False) -> None:
    """Report an application's job exceptions and dead letters. Call this once, before or after ``sentry_sdk.init``.

    Args:
        app: The application.
        report_retries: Report the exception of every attempt. If false, report only that of a job's last attempt.
        send_payloads: Include the job's payload and local variables in events, unless it is sensitive. Off by default.
    """
    app.hooks.around_job(_JobReporter(app, report_retries, send_payloads).around_job)
    app.hooks.on_dead_letter(_report_dead_letter)
    app.hooks.on_worker_stop(sentry_sdk.flush)


@dataclass(frozen=True)
class _JobReporter:
    app: Redrive = field(repr=False)
    report_retries: bool
    send_payloads: bool

    def around_job(self, context: Context, payload: Any) -> Iterator[None]:
        with sentry_sdk.isolation_scope() as scope:
            _tag_scope(scope, context.handler, context.tenant, context.delivery_id)
            details = {name: getattr(context, name) for name in _ATTEMPT_FIELDS}
            sends_payload = self.send_payloads and not IS_SENSITIVE.get()
            scope.set_context("redrive", {**details, "payload": payload} if sends_payload else details)
            try:
                yield
            except (Exception, SystemExit) as exc:
                job = AppInternals(self.app).job_handlers[context.handler]
                max_attempts = job.policy.max_attempts if job.is_interrupted(context, exc) else context.max_attempts
                is_expected = isinstance(exc, (Signal, *job.outcomes))
                if not is_expected and (self.report_retries or context.attempt >= max_attempts):
                    sentry_sdk.capture_exception(exc)
                raise


def _report_dead_letter(dead_letter: DeadLetterView) -> None:
    reason = dead_letter.last_error or dead_letter.category
    with sentry_sdk.isolation_scope() as scope:
        _tag_scope(scope, dead_letter.handler, dead_letter.tenant, dead_letter.delivery)
        scope.set_context("redrive", {name: getattr(dead_letter, name) for name in _DEAD_LETTER_FIELDS})
        scope.fingerprint = ["redrive-dead-letter", dead_letter.handler, dead_letter.cause, reason]
        sentry_sdk.capture_message(
            f"Dead letter in {dead_letter.handler}: {dead_letter.cause} ({reason})", level="error"
        )


def _tag_scope(scope: sentry_sdk.Scope, handler: str, tenant: str, delivery_id: str) -> None:
    """Give a new scope its own trace and breadcrumbs, and tag it with the delivery."""
    scope.clear_breadcrumbs()
    scope.set_new_propagation_context()
    scope.set_transaction_name(handler, source="task")
    for name, value in (("handler", handler), ("tenant", tenant), ("delivery_id", delivery_id)):
        scope.set_tag(f"redrive.{name}", value)


def _drop_repeated_report(event: Any, hint: Any) -> Any:
    """Drop the log record with which a Django project reports a dead letter, because Sentry already has both events."""
    return None if hasattr(hint.get("log_record"), "redrive_dead_letter") else event


def _remove_local_variables(event: Any, hint: object) -> Any:
    """Remove local variables, which hold payloads, from the events of jobs and of redrive's loggers."""
    is_ours = HANDLER.get() or IS_SENSITIVE.get() or str(event.get("logger")).partition(".")[0] == "redrive"
    if is_ours and "payload" not in event.get("contexts", {}).get("redrive", {}):
        if sentry_sdk.get_client().options["attach_stacktrace"] and not event.keys() & {"exception", "threads", "type"}:
            # Otherwise the SDK would attach the stack, with its variables, after all processors have run.
            event["threads"] = {"values": [{"stacktrace": current_stacktrace(), "current": True}]}
        for kind in ("exception", "threads"):
            for value in event.get(kind, {}).get("values", ()):
                for frame in (value.get("stacktrace") or {}).get("frames", ()):
                    frame.pop("vars", None)
    return event


def _redact_messages(event: Any, hint: object) -> Any:
    """Remove credentials from the exception messages in a job's event, or the messages if it is sensitive."""
    if HANDLER.get() or IS_SENSITIVE.get():
        for exception in event.get("exception", {}).get("values", ()):
            message = OMITTED_MESSAGE if IS_SENSITIVE.get() else exception.get("value")
            exception["value"] = redact_credentials(message or "")
    return event


# This is global because errors are also logged outside the middleware, such as those of confirm functions.
add_global_event_processor(_remove_local_variables)
add_global_event_processor(_redact_messages)
add_global_event_processor(_drop_repeated_report)
