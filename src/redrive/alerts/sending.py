"""Sends notices to a handler or URL, outside the worker's slots, threads and connection pool."""

import asyncio
import copy
import json
import logging
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from typing import Final, NamedTuple

from redrive.alerts.details import NoticeSettings, console_url, find_example, read_message
from redrive.alerts.notices import AlertNotice, slack_message
from redrive.alerts.store import lease_notices
from redrive.config.alert_target import AlertWebhook
from redrive.domain.delivery import AttemptCompletion, CompletionStatus, Lease
from redrive.domain.envelope import Decoders, payload_hash
from redrive.domain.identity import to_text
from redrive.domain.outcome import SUCCESS, Category, Flag, Outcome, OutcomeKind
from redrive.domain.ports import LeaseGuard
from redrive.errors import LedgerError
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.alert_leases import LEASE_HOLDER
from redrive.process.threads import Threads, to_daemon_thread
from redrive.webhooks.observation import Response
from redrive.webhooks.outcomes import OutcomeTable
from redrive.webhooks.secrets import SecretUnavailable
from redrive.webhooks.sender.request import HttpEndpoint, RequestTemplate, Timeouts
from redrive.webhooks.sender.sender import Sender
from redrive.worker.jobs import JobHandler
from redrive.worker.outcomes import TIMED_OUT

TIMEOUT_S: Final = 20.0
"""The time limit of one attempt. Its lease is longer, and so needs no heartbeat."""
_LEASE_US: Final = 30_000_000
_HTTP_TIMEOUTS: Final = Timeouts(first_byte=10.0, total=15.0)
_CONCURRENCY: Final = 8
_SUPERSEDED: Final = Outcome(OutcomeKind.NO_OP, Category.NOTHING_TO_DO)
_log = logging.getLogger("redrive.alerts")


class NoticeResponse(NamedTuple):
    """The outcome of sending a notice, a URL's response body, which may quote the URL, and a failure's remedy."""

    outcome: Outcome
    body: bytes = b""
    hint: str | None = None


def describe_outcome(category: str, status: int | None) -> str:
    """Describe an attempt without revealing the URL: ``HTTP 400`` or ``dns``."""
    return f"HTTP {status}" if status else category


class NoticeTransport:
    """Passes notices to a handler or URL."""

    def __init__(self, target: JobHandler | AlertWebhook) -> None:
        self._target = target
        self._threads: Threads | None = None

    async def send(self, lease: Lease) -> NoticeResponse:
        """Make one attempt at the notice that is the lease's payload."""
        try:
            async with asyncio.timeout(TIMEOUT_S):
                if isinstance(self._target, AlertWebhook):
                    return await _post(self._target, lease)
                return NoticeResponse(await self._call(copy.copy(self._target), lease) or TIMED_OUT)
        except TimeoutError:
            return NoticeResponse(TIMED_OUT)

    def close(self) -> None:
        """Release the handler's threads."""
        threads, self._threads = self._threads, None
        if threads is not None:
            threads.close()

    async def _call(self, handler: JobHandler, lease: Lease) -> Outcome | None:
        threads = self._threads = self._threads or Threads(_CONCURRENCY, "redrive-alerts")
        handler.decoders, handler.threads, handler.obeys_pauses = Decoders(), lambda: threads, False
        return await handler.execute(lease._replace(handler=handler.name), _FixedLease())


class NoticeSender:
    """Runs the notices' jobs and records their outcomes. ``random`` returns a float in [0, 1) for retry jitter."""

    def __init__(
        self, ledger: Ledger, target: JobHandler | AlertWebhook, random: Callable[[], float], settings: NoticeSettings
    ) -> None:
        self._ledger = ledger
        self._settings = settings
        self._transport = NoticeTransport(target)
        self._random = random

    async def send_due(self) -> bool:
        """Make one attempt at the notices that are due, and return whether any succeeded."""
        leases = await to_daemon_thread(lease_notices, self._ledger, _CONCURRENCY, _LEASE_US)
        return any(await asyncio.gather(*map(self._attempt, leases)))

    def close(self) -> None:
        """Release the handler's threads. The sender can be used again afterwards."""
        self._transport.close()

    async def _attempt(self, lease: Lease) -> bool:
        started_at = time.monotonic()
        outcome, _, hint = await self._send(lease) if lease.payload else NoticeResponse(_SUPERSEDED)
        if outcome.kind not in SUCCESS:
            cause = describe_outcome(outcome.category.value, outcome.status) + (f"; {hint}" if hint else "")
            _log.warning("%s: could not send an alert notice: %s", to_text("dlv", lease.delivery_id), cause)
        if not outcome.flags & Flag.CLOSED_IN_HANDLER:
            outcome = replace(outcome, message=None, result=None)  # they may quote the notice
            duration_us = int((time.monotonic() - started_at) * 1e6)
            completion = AttemptCompletion.of(lease, outcome, self._random(), duration_us)
            while await self._ledger.close_attempts(LEASE_HOLDER, [completion]) == [CompletionStatus.LATER]:
                pass  # the ledger has already waited for the row's lock
        return outcome.kind in SUCCESS

    async def _send(self, lease: Lease) -> NoticeResponse:
        notice: AlertNotice = json.loads(lease.payload)
        notice["url"], notice["message"] = console_url(notice, self._settings.public_url), None
        if self._settings.includes_message and (example := find_example(notice)):
            with suppress(LedgerError):  # the notice matters more than its message
                notice["message"] = await to_daemon_thread(self._ledger.read_sync, lambda tx: read_message(tx, example))
        payload = json.dumps(notice).encode()
        return await self._transport.send(
            lease._replace(payload=payload, payload_hash=payload_hash(lease.content_type, payload))
        )


class _FixedLease(LeaseGuard):
    """A lease that is never extended."""

    def __init__(self) -> None:
        self._ends_at = time.monotonic() + TIMEOUT_S

    def start(self) -> None:
        return None

    def occupy(self, until: Awaitable[object]) -> None:
        return None

    def holds(self) -> bool:
        return time.monotonic() < self._ends_at


async def _post(webhook: AlertWebhook, lease: Lease) -> NoticeResponse:
    """Post a notice. Every failure is retried, because the operator may still correct the URL or the receiver."""
    try:
        proxy = None if webhook.proxy is None else webhook.proxy.choose(is_internal=True)
    except SecretUnavailable as exc:
        _log.error("%s", exc)
        return NoticeResponse(Outcome(OutcomeKind.RETRYABLE, Category.PROXY))
    url, sender = webhook.url, Sender()
    # The URL is the operator's own configuration, so SSRF protection does not apply.
    endpoint = HttpEndpoint(url.scheme, url.host, url.port, lambda address: None, proxy=proxy, local_names=True)
    headers = [(b"Content-Type", b"application/json"), (b"webhook-id", to_text("dlv", lease.delivery_id).encode())]
    body = json.dumps(slack_message(json.loads(lease.payload))).encode() if webhook.is_slack else lease.payload
    template = RequestTemplate(endpoint, url.target, (), headers, _HTTP_TIMEOUTS, fresh=True)
    try:
        observation = await sender.send(template.request((), body))
    finally:
        await sender.close(grace_s=0.2)
    outcome = OutcomeTable().classify(observation, lease.started_at)
    kind = outcome.kind if outcome.kind in (*SUCCESS, OutcomeKind.UNKNOWN) else OutcomeKind.RETRYABLE
    outcome = Outcome(kind, outcome.category, status=outcome.status, retry_after_us=outcome.retry_after_us)
    if isinstance(observation, Response):
        return NoticeResponse(outcome, observation.body)
    return NoticeResponse(outcome, hint=observation.hint)
