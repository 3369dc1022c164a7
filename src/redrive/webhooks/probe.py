"""Test requests to a destination. They are signed and classified as usual, but create no delivery."""

import json
import secrets
import time
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.delivery import Lease
from redrive.domain.envelope import CURRENT_VERSION, payload_hash
from redrive.domain.handlers import WEBHOOK
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.errors import ForbiddenAddress, RedriveError
from redrive.ledger.records import format_iso
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.location import require_original
from redrive.process.dry_run import current_dry_run, stop_if_dry_run
from redrive.process.event_loops import run_coroutine
from redrive.webhooks.catalog import DestinationCache
from redrive.webhooks.compiled import CompiledDestination
from redrive.webhooks.echoes import mask_echoes
from redrive.webhooks.handler import WebhookHandler
from redrive.webhooks.job_outcomes import classify_job
from redrive.webhooks.model import Destination
from redrive.webhooks.observation import Fault, Observation, Phase, Response, TransportFailure
from redrive.webhooks.sender.sender import Sender
from redrive.webhooks.url import parse_url

EVENT_TYPE: Final = "redrive.test"
TESTED: Final = "destination.tested"
"""Audit action for a test request. The target is the destination ID; ``after`` contains ``ok`` and ``status``."""


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """The result of a test request.

    Attributes:
        observation: The HTTP response or network failure.
        outcome: Its classification under the destination's settings.
        duration_us: Duration of the request, in microseconds.
    """

    observation: Observation
    outcome: Outcome
    duration_us: int

    @property
    def delivered(self) -> bool:
        """Whether the destination acknowledged the test request."""
        return self.outcome.kind is OutcomeKind.DELIVERED

    def as_dict(self) -> dict[str, Any]:
        """Return the result as a JSON-serializable dict."""
        failure = self.observation if isinstance(self.observation, TransportFailure) else None
        return {
            "delivered": self.delivered,
            "outcome": self.outcome.kind.value,
            "category": self.outcome.category.value,
            "status": self.outcome.status,
            "phase": "response" if failure is None else failure.phase.value,
            "fault": None if failure is None else failure.fault.value,
            "detail": None if failure is None else failure.detail or None,
            "sent": failure is None or failure.sent,
            "duration_us": self.duration_us,
        }

    @staticmethod
    def _fields_from_json(shown: Mapping[str, Any]) -> dict[str, Any]:
        """Undo :meth:`as_dict`."""
        observation: Observation = Response(shown["status"])
        if shown["fault"] is not None:
            phase, fault = Phase(shown["phase"]), Fault(shown["fault"])
            observation = TransportFailure(phase, fault, shown["sent"], shown["detail"] or "")
        outcome = Outcome(OutcomeKind(shown["outcome"]), Category(shown["category"]), status=shown["status"])
        return {**shown, "observation": observation, "outcome": outcome}


def test(
    catalog: DestinationCache,
    destination: Destination,
    actor: str,
    reason: str | None,
    lease: Lease | None = None,  # noqa: PT028 - not a pytest test
) -> ProbeResult:
    """Send the test event and record the result in the audit log. Raises the same errors as :func:`send`."""

    def record(**facts: Any) -> None:
        target, after = destination.destination_id, json.dumps(facts)
        catalog.ledger.transact_sync(lambda tx, now: append_audit(tx, now, actor, TESTED, target, reason, None, after))

    try:
        probe_result = send(catalog, destination, lease)
    except RedriveError as exc:
        if current_dry_run() is None:
            record(ok=False, status=None, error=exc.code)
        raise
    outcome = probe_result.outcome
    record(
        ok=probe_result.delivered,
        status=outcome.status,
        category=outcome.category.value,
        duration_us=probe_result.duration_us,
    )
    return probe_result


def send(catalog: DestinationCache, destination: Destination, lease: Lease | None = None) -> ProbeResult:
    """Send a new test event, or the one in ``lease``. Blocks. Raises ``ForbiddenAddress`` and ``SecretUnavailable``."""
    require_original(catalog.ledger)
    compiled = catalog.destination(destination.destination_id)
    assert compiled is not None
    if compiled.forbidden:
        if destination.is_endpoint:
            catalog.endpoint_addresses._check_target(parse_url(destination.settings.url))
        destination.settings._target(catalog.address_policy)  # raises the specific reason, if the URL itself is blocked
        raise ForbiddenAddress("SSRF protection blocks this destination", param="url")
    return run_coroutine(_exchange(catalog, lease or new_lease(destination), compiled))


async def _exchange(catalog: DestinationCache, lease: Lease, compiled: CompiledDestination) -> ProbeResult:
    sender = Sender()
    try:
        handler = WebhookHandler(catalog, sender, {})
        if current_dry_run() is not None:  # skips the application's scheme, which may send requests of its own
            handler.request(lease, compiled, lease.payload)
            stop_if_dry_run("send a test event")
        added = await handler.scheme_headers(lease, compiled, lease.payload)
        request = handler.request(lease, compiled, lease.payload, extra_headers=added.headers)
        started_at = time.monotonic()
        observation = await sender.send(request)
        duration_us = int((time.monotonic() - started_at) * 1e6)
    finally:
        await sender.close()
    if isinstance(observation, Response):
        credentials = [*compiled.stored_values(), *added.credentials]
        headers = tuple((name, mask_echoes(value, credentials)) for name, value in observation.headers)
        observation = replace(observation, headers=headers, body=mask_echoes(observation.body, credentials))
    now_us = time.time_ns() // 1000
    outcome = compiled.table.classify(observation, now_us)
    if compiled.settings.reports_outcomes:
        reported = classify_job(
            compiled.table, observation, now_us, is_service=compiled.destination.service is not None
        )
        outcome = replace(outcome, kind=reported.kind, category=reported.category)
    return ProbeResult(observation, outcome, duration_us)


def new_lease(destination: Destination) -> Lease:
    """Build an in-memory lease with random IDs, so that the receiver does not treat the test as a duplicate."""
    now, body = time.time_ns() // 1000, _test_body(destination)
    return Lease(
        seq=0,
        delivery_id=secrets.token_bytes(16),
        handler=WEBHOOK,
        tenant=destination.tenant or DEFAULT_TENANT,
        scope=destination.settings.scope,
        destination=destination.destination_id,
        generation=0,
        attempt=1,
        max_attempts=1,
        deadline_at=now,
        fence=1,
        started_at=now,
        leased_until=now,
        deferrals=0,
        ambiguous=False,
        envelope_version=CURRENT_VERSION,
        content_type="application/json",
        payload=body,
        payload_hash=payload_hash("application/json", body),
        policy_version=0,
        event_id=secrets.token_bytes(16),
        event_type=EVENT_TYPE,
        occurred_at=now,
    )


def _test_body(destination: Destination) -> bytes:
    data = {"message": "This is a test event from redrive. No action is required."}
    if destination.is_internal:
        return json.dumps({"type": EVENT_TYPE, "version": None, "tenant": DEFAULT_TENANT, "data": data}).encode()
    return json.dumps({"type": EVENT_TYPE, "timestamp": format_iso(time.time_ns() // 1000), "data": data}).encode()
