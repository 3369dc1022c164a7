"""The built-in ``webhook`` handler, which sends at most one request per attempt."""

import logging
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from redrive import tracing
from redrive.domain.delivery import Lease
from redrive.domain.envelope import CURRENT_VERSION, Decoders, Undecodable, decode_opaque
from redrive.domain.handlers import WEBHOOK, is_http_job
from redrive.domain.identity import attempt_id, to_text
from redrive.domain.job_options import event_version_of
from redrive.domain.outcome import (
    OWN_FAULT,
    UNDECODABLE,
    Category,
    ExceptionText,
    Flag,
    Outcome,
    OutcomeKind,
    mark_no_effect,
)
from redrive.domain.policy import OnUnknown
from redrive.domain.ports import LeaseGuard, Withdrawn
from redrive.domain.redaction import redact
from redrive.domain.units import SECOND
from redrive.errors import InvalidInput, LedgerError
from redrive.logs import IS_SUPERSEDED
from redrive.process.failpoint import hit
from redrive.webhooks.catalog import DestinationCache
from redrive.webhooks.compiled import STANDARD_HEADERS, CompiledDestination
from redrive.webhooks.echoes import mask_echoes
from redrive.webhooks.job_deaths import JOB_DEAD, add_job_details
from redrive.webhooks.job_envelope import find_erasure_time, wrap_job
from redrive.webhooks.job_outcomes import classify_job
from redrive.webhooks.observation import Fault, Observation, Response, TransportFailure
from redrive.webhooks.scheme_signer import SchemeHeaders, SchemeSigner
from redrive.webhooks.secrets import SecretUnavailable
from redrive.webhooks.sender.request import PreparedRequest
from redrive.webhooks.sender.sender import Sender
from redrive.webhooks.signature_formats import OutgoingWebhook
from redrive.worker import scopes
from redrive.worker.outcomes import confirm_effect

_log = logging.getLogger("redrive.webhooks")
_DISABLED: Final = Outcome(OutcomeKind.DEFERRED, Category.DESTINATION_DISABLED)
_FORBIDDEN: Final = Outcome(OutcomeKind.PERMANENT, Category.FORBIDDEN_ADDRESS)
_NO_DESTINATION: Final = Outcome(OutcomeKind.PERMANENT, Category.POLICY)
_UNSUBSCRIBED: Final = Outcome(OutcomeKind.PERMANENT, Category.POLICY)
_UNREADABLE: Final = Outcome(OutcomeKind.DEFERRED, Category.UNDECODABLE)
_PAYLOAD_INVALID: Final = Outcome(OutcomeKind.PERMANENT, Category.PAYLOAD_INVALID)
_AWAITING_CONFIGURATION: Final = replace(OWN_FAULT, flags=Flag.TOLD_TO_WAIT)
"""A key, signing function or catalog entry is missing. This never counts as an attempt, however long it lasts."""
_NO_SCHEME_HEADERS: Final = SchemeHeaders()


@dataclass(frozen=True, slots=True)
class UnconfirmedDelivery:
    """The argument of a confirm function: a webhook delivery that may already have taken effect.

    Attributes:
        delivery_id: The ``dlv_`` ID, sent as ``webhook-id``.
        event_type: Event type, such as ``order.paid``.
        event_id: The ``evt_`` ID.
        tenant: Tenant that owns the delivery.
        scope: Scope within the tenant, if any.
        destination: The ``dst_`` ID.
        generation: 0 for the original delivery; incremented by each replay.
        attempt: Attempt number within the generation, starting at 1.
        payload: The request body.
    """

    delivery_id: str
    event_type: str
    event_id: str
    tenant: str
    scope: str | None
    destination: str
    generation: int
    attempt: int
    payload: bytes


Confirm = Callable[[UnconfirmedDelivery], Awaitable[bool | None]]
"""Returns True if the delivery took effect, False to send it again, or None to check again later."""


async def _ignore(*_: object) -> None:
    """Do nothing. This is the callback of a handler that never disables or enables a destination."""


def wall_us() -> int:
    """Return this host's Unix time in microseconds."""
    return time.time_ns() // 1000


class WebhookHandler:
    """Signs and sends an event to its destination, then classifies the response.

    Request headers:

    - ``webhook-id``, ``idempotency-key``: the delivery ID, identical on every attempt.
    - ``webhook-timestamp``, ``webhook-signature``: computed per attempt, following Standard Webhooks.
    - ``redrive-event-id``, ``redrive-event-type``: identify the event.
    - ``redrive-event-version``: the payload's version, if the event has one.
    - ``redrive-attempt`` (``generation.number``), ``redrive-attempt-id`` (unique per request): identify the attempt.
    - ``redrive-timeout``: the seconds that a job has to respond. Only internal destinations get it.

    ``clock`` returns Unix time in microseconds, for signing and for Retry-After dates. Workers use the database
    server's clock if there is one, so that a skewed host clock does not make receivers reject signatures.
    ``envelope_version`` selects the deliveries that the worker claims; rehearsals use their own.
    ``store_error_message`` keeps the messages of the errors that services report.
    """

    name = WEBHOOK

    def __init__(
        self,
        catalog: DestinationCache,
        sender: Sender,
        confirms: Mapping[str, Confirm],
        on_gone: Callable[[str], Awaitable[None]] = _ignore,
        on_tried: Callable[[str, int, bool], Awaitable[None]] = _ignore,
        clock: Callable[[], int] = wall_us,
        envelope_version: int = CURRENT_VERSION,
        *,
        store_error_message: bool = False,
    ) -> None:
        """Store the sender and the application's callbacks.

        ``confirms`` check whether an attempt with an unknown outcome arrived. ``on_gone`` disables a destination that
        returned 410 Gone. ``on_tried(destination, row key, delivered)`` records a trial delivery to a disabled one.
        """
        self._clock = clock
        self._store_error_message = store_error_message
        self._catalog = catalog
        self._sender = sender
        self._scheme_signer = SchemeSigner(catalog.signing.schemes)
        self._confirms = confirms
        self._on_gone = on_gone
        self._on_probe_result = on_tried
        self._decoders = Decoders({envelope_version: decode_opaque})

    @property
    def envelope_versions(self) -> frozenset[int]:
        return self._decoders.versions

    async def execute(self, lease: Lease, guard: LeaseGuard) -> Outcome | None:
        try:
            destination = await self._catalog.load(lease.destination)
        except InvalidInput as exc:
            # Stored by a newer version. Defer to a worker that can read it, without counting an attempt.
            _log.error("destination %s cannot be used by this version of redrive: %s", lease.destination, exc)
            return _UNREADABLE
        if destination is None:
            return _NO_DESTINATION
        is_probe = False
        if not destination.enabled:
            destination = await self._if_probe(lease, destination)
            if destination is None:
                return _DISABLED
            is_probe = True
        if destination.forbidden:
            return _FORBIDDEN
        if destination.destination.is_endpoint and not destination.subscribes_to(lease.event_type or ""):
            return _UNSUBSCRIBED  # unsubscribing cancels deliveries, but may have missed this one
        if destination.destination.is_endpoint and not self._catalog.is_listed(lease.event_type or ""):
            # The delivery predates the catalog, or its publisher has a newer one.
            _log.error("%s is not sent to endpoints until endpoint_template.event_types lists it", lease.event_type)
            return _AWAITING_CONFIGURATION
        try:
            body: bytes = self._decoders.decode(
                lease.envelope_version, lease.content_type, lease.payload, lease.payload_hash
            )
        except Undecodable:
            return UNDECODABLE
        version = event_version_of(lease.options)
        error_location = self._catalog.loaded_schemas().check(lease.event_type or "", body, version)
        if error_location is not None:
            _log.info("delivery payload does not match the schema of %s at %s", lease.event_type, error_location)
            return _PAYLOAD_INVALID
        if lease.event_type == JOB_DEAD and destination.destination.is_internal:
            body = await self._catalog.ledger.read(partial(add_job_details, lease, body))
        try:
            is_job = destination.destination.is_internal
            erased_at = await find_erasure_time(self._catalog.ledger, lease.tenant) if is_job else None
        except LedgerError:
            return OWN_FAULT
        was_confirm_called = False
        try:
            if guard.on_unknown is OnUnknown.CONFIRM:
                destination.ready(self._clock())  # load secrets first, so a missing one costs no attempt
                verdict = await self._confirm(lease, destination, body, guard)
                if verdict is not None:
                    return verdict
                was_confirm_called = True
            if is_job:
                body = wrap_job(lease, body, erased_at)
            added = _NO_SCHEME_HEADERS
            if destination.uses_other_schemes:
                added = await self.scheme_headers(lease, destination, body)
            request_span = None if tracing.active is None else tracing.active.call(*destination.address)
            request = self.request(lease, destination, body, partial(_before_write, guard), request_span, added.headers)
        except SecretUnavailable as exc:
            _log.error("destination %s: %s", lease.destination, exc)
            if destination.destination.is_endpoint or destination.uses_other_schemes:
                if was_confirm_called:  # the attempt has started, so it is recorded instead of deferred
                    return mark_no_effect(replace(_AWAITING_CONFIGURATION, kind=OutcomeKind.RETRYABLE))
                return _AWAITING_CONFIGURATION
            return mark_no_effect(OWN_FAULT) if was_confirm_called else OWN_FAULT
        outcome = await self._send(lease, destination, request, guard, added.credentials, is_probe=is_probe)
        if request_span is not None:
            request_span.end(outcome)
        # None means the lease has probably expired. Still try to record the confirm function's result.
        return mark_no_effect(outcome or OWN_FAULT) if was_confirm_called else outcome

    async def _if_probe(self, lease: Lease, destination: CompiledDestination) -> CompiledDestination | None:
        """Return a destination that is cached as disabled if this delivery may be sent to it anyway, otherwise None.

        It may be sent if it was chosen to test whether the destination has recovered, or if the destination has just
        been enabled.
        """
        if lease.seq != destination.destination.probe_seq:
            self._catalog.invalidate()  # the cache may predate the choice of probe
            reloaded = await self._catalog.load(lease.destination)
            if reloaded is None or (not reloaded.enabled and lease.seq != reloaded.destination.probe_seq):
                return None
            return reloaded
        return destination

    async def _send(
        self,
        lease: Lease,
        destination: CompiledDestination,
        request: PreparedRequest,
        guard: LeaseGuard,
        credentials: Sequence[bytes],
        *,
        is_probe: bool,
    ) -> Outcome | None:
        """Send the request and classify the response. Return None if the lease was lost or withdrawn before sending.

        A probe is a trial delivery to a disabled destination. The ``hit`` calls are fault-injection points for tests.
        """
        if not guard.holds():
            return None
        hit("connect.before")
        times_out_at = self._clock() + round(request.timeouts.total * SECOND)
        try:
            observation = await self._sender.send(request)
        except _LeaseGone, Withdrawn:
            return None
        hit("send.after")
        outcome = self._classify(lease, destination, observation, credentials, times_out_at)
        if (
            destination.settings.excerpt
            and not lease.is_sensitive  # a response may quote the request
            and isinstance(observation, Response)
            and outcome.kind is not OutcomeKind.DELIVERED
            and outcome.status is not None  # a reported outcome has none, and its body includes the error's message
        ):
            body = mask_echoes(observation.body, [*destination.stored_values(), *credentials])
            outcome = replace(outcome, excerpt=redact(body, destination.settings.excerpt))
        if isinstance(observation, TransportFailure):
            if observation.fault is Fault.OURS:
                _log.error(
                    "destination %s: nothing was sent because of an error on this host: %s",
                    lease.destination,
                    "; ".join(filter(None, (observation.detail, observation.hint))),
                )
            elif _log.isEnabledFor(logging.DEBUG):
                _log.debug("delivery to %s failed: %s", lease.destination, observation)
        if is_probe and not destination.enabled:
            delivered = outcome.kind is OutcomeKind.DELIVERED
            if outcome.disable_destination:
                # The destination is already disabled. Another 410 must not dead-letter the probe.
                outcome = replace(outcome, kind=OutcomeKind.RETRYABLE, disable_destination=False)
            try:
                await self._on_probe_result(lease.destination, lease.seq, delivered)
            except Exception:
                _log.exception("could not record the probe result for destination %s", lease.destination)
        elif outcome.disable_destination and not destination.destination.is_internal:
            try:
                await self._on_gone(lease.destination)
            except Exception:
                # Recording the response matters more. The next 410 will disable the destination.
                _log.exception("destination %s returned 410 Gone and could not be disabled", lease.destination)
        return outcome

    def _classify(
        self,
        lease: Lease,
        destination: CompiledDestination,
        observation: Observation,
        credentials: Sequence[bytes],
        times_out_at: int,
    ) -> Outcome:
        """Return the outcome of an exchange, and log an error that a job's service reports."""
        if not destination.settings.reports_outcomes:
            return destination.table.classify(observation, self._clock())
        credentials = [*destination.stored_values(), *credentials]
        is_service, now = destination.destination.service is not None, self._clock()
        outcome = classify_job(
            destination.table, observation, now, credentials, is_service=is_service, time_left_us=times_out_at - now
        )
        if outcome.error is None:
            return outcome
        cause = outcome.error + (f" at {outcome.location}" if outcome.location else "")
        details = to_text("dlv", lease.delivery_id), lease.handler, cause
        extra = {IS_SUPERSEDED: is_http_job(lease.handler)}
        if self._store_error_message and outcome.message and not lease.is_sensitive:
            _log.warning("%s: handler %s raised %s: %s", *details, _ReportedError(outcome.message), extra=extra)
            return replace(outcome, exception_text=ExceptionText(outcome.message))
        _log.warning("%s: handler %s raised %s", *details, extra=extra)
        return replace(outcome, message=None)

    async def scheme_headers(self, lease: Lease, destination: CompiledDestination, body: bytes) -> SchemeHeaders:
        """Return the headers of the schemes other than Standard Webhooks. Raises :class:`SecretUnavailable`."""
        settings, now_us = destination.settings, self._clock()
        webhook = OutgoingWebhook(
            to_text("dlv", lease.delivery_id),
            now_us // 1_000_000,
            to_text("evt", lease.event_id or b""),
            lease.event_type or "",
            lease.tenant,
            lease.destination,
            lease.attempt,
            settings.url,
            body,
            destination.secret_texts(now_us),
        )
        return await self._scheme_signer.sign(settings.signatures, webhook, settings.timeouts.total)

    def request(
        self,
        lease: Lease,
        destination: CompiledDestination,
        body: bytes,
        on_send: Callable[[], None] | None = None,
        call: tracing.RequestSpan | None = None,
        extra_headers: Sequence[tuple[bytes, bytes]] = (),
    ) -> PreparedRequest:
        """Build the request for this attempt, with its standard signature. Raises :class:`SecretUnavailable`."""
        now_us = self._clock()
        timestamp = now_us // 1_000_000
        template, signer = destination.ready(now_us)
        delivery_id = to_text("dlv", lease.delivery_id)
        delivery_bytes = delivery_id.encode()
        values = [
            b"application/json" if destination.destination.is_internal else lease.content_type.encode(),
            delivery_bytes,
            b"%d" % timestamp,
            b'"%b"' % delivery_bytes,
            to_text("evt", lease.event_id or b"").encode(),
            (lease.event_type or "").encode(),
            b"%d.%d" % (lease.generation, lease.attempt),
            to_text("att", attempt_id(lease.delivery_id, lease.fence)).encode(),
        ]
        if not destination.uses_standard:
            del values[STANDARD_HEADERS]
        if signer is not None:
            values.append(signer.sign(delivery_id, timestamp, body).encode())
        if destination.traced:
            values.append(b"" if call is None else call.header)
        if (version := event_version_of(lease.options)) is not None:
            extra_headers = (*extra_headers, (b"redrive-event-version", b"%d" % version))
        if destination.destination.is_internal:
            extra_headers = (*extra_headers, (b"redrive-timeout", b"%g" % destination.timeout_s(lease.event_type)))
        request = template.request(values, body, on_send, _head_point, extra_headers)
        return destination.apply_type_rule(request, lease.event_type)

    async def _confirm(
        self, lease: Lease, destination: CompiledDestination, body: bytes, guard: LeaseGuard
    ) -> Outcome | None:
        """Call the confirm function. Return None if no earlier attempt took effect and the request can be sent."""
        confirm = self._confirms.get(destination.settings.confirm or "")
        if confirm is None:
            _log.error("destination %s: its confirm function is not registered in this worker", lease.destination)
            return OWN_FAULT
        guard.start()
        unconfirmed = UnconfirmedDelivery(
            to_text("dlv", lease.delivery_id),
            lease.event_type or "",
            to_text("evt", lease.event_id or b""),
            lease.tenant,
            lease.scope,
            lease.destination,
            lease.generation,
            lease.attempt,
            body,
        )
        timeout_s = destination.settings.timeouts.total
        call_confirm = partial(scopes.call_async, confirm, unconfirmed)
        return await confirm_effect(call_confirm, timeout_s, _log, f"destination {lease.destination}")


class _ReportedError(Exception):
    """A service's error message as a log argument. JSON logs omit it, as they do any exception's message."""


class _LeaseGone(Exception):
    """The lease expired before the request was written. Another worker may now own the delivery."""


def _before_write(guard: LeaseGuard) -> None:
    """Recheck the lease just before writing. It may have expired while connecting or while the process was paused."""
    hit("send.before")
    if not guard.holds():
        raise _LeaseGone
    guard.start()


def _head_point() -> None:
    """Trigger the fault-injection point for the arrival of the response headers."""
    hit("receive.head")
