"""Correcting the body of an imported message. Its headers, properties, routing key and group stay unchanged."""

from collections.abc import Mapping
from typing import Any

from redrive.access.messages import require_message_permission
from redrive.domain.actor import DEFAULT_TENANT, is_unrestricted_actor
from redrive.domain.identity import to_text
from redrive.domain.message import QueueMessage
from redrive.domain.message_copy import MAX_CORRECTED_BODY, ConfiguredQueue
from redrive.domain.payload import canonical_json
from redrive.domain.payload_size import SizeLimit
from redrive.errors import ConfigError, Conflict, Forbidden, PayloadInvalid
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.successor import Succession
from redrive.ledger.tables import foreign_letters, message_copies, replay_plans
from redrive.ledger.tables.foreign_letters import ImportedQueue
from redrive.ledger.tables.message_copies import Original
from redrive.ledger.tx import Tx
from redrive.operations.replays.copy_release import enqueue_copy

_BODY_LIMIT = SizeLimit(MAX_CORRECTED_BODY, "body", hint="pass a reference to the data")


def enqueue_corrected_message(
    tx: Tx,
    now: int,
    ledger: Ledger,
    original: Original,
    payload: Any,
    queues: Mapping[str, ConfiguredQueue],
    actor: str,
) -> str:
    """Enqueue a message with a new body for the queue in which it failed, and return the new delivery's ID.

    The body is checked against the broker's rules if the queue is in ``queues``. Workers check it in any case.
    """
    imported = foreign_letters.find(tx, [original.seq])[original.seq]
    target = foreign_letters.origin_of(foreign_letters.queues(tx), original.destination, imported.origin)
    if imported.is_incomplete:
        raise Conflict(
            f"{original.id} is a Celery task that could not be stored completely",
            param="id",
            hint="send the task again from your application",
        )
    if target is None:
        raise Conflict(
            f"{original.id} failed in an unknown or unconfigured queue, so its correction has nowhere to go",
            param="id",
            hint="configure that queue or set default_origin, then import again",
        )
    if imported.expires_at is not None and imported.expires_at <= now:
        raise Conflict(
            f"{original.id} is an expired Celery task, which Celery would discard",
            param="id",
            hint="send the task again from your application",
        )
    if message_copies.is_in_flow(tx, original.seq):
        raise Conflict(
            f"{original.id} is part of a BullMQ flow, and a corrected copy would run outside that flow",
            param="id",
            hint=f"change the job with job.updateData, then run: redrive recover {original.id} --allow-in-doubt",
        )
    # Lock first, so that a concurrent step of a replay has committed its copy before the check.
    replay_plans.lock_dead_letters(tx, [original.open_dead_letter or 0])
    if original.id in message_copies.in_flight(tx):
        raise Conflict(
            f"a replay has already sent a copy of {original.id}", param="id", hint=f"see: redrive show {original.id}"
        )
    body = _to_body(payload)
    _BODY_LIMIT.check(len(body))
    if target.source == foreign_letters.CAPTURED and not is_unrestricted_actor(actor):
        # The arguments decide which tenant a task acts for.
        raise Forbidden("correcting a Celery task requires access to all tenants", param="tenant")
    if target.name in queues:
        queues[target.name].check_body(body)
    copy = message_copies.prepare(tx, now, original, target, body)
    require_message_permission(actor, queues.get(target.name), copy.message)
    if original.tenant != DEFAULT_TENANT:
        _check_same_tenant(original, target, queues.get(target.name), copy.message)
    enqueue_copy(tx, now, ledger, copy, Succession.CORRECTION)
    return to_text("dlv", copy.delivery.delivery_id)


def _check_same_tenant(
    original: Original, target: ImportedQueue, queue: ConfiguredQueue | None, message: QueueMessage
) -> None:
    """Refuse a body that names another tenant, because the original's tenant can read the correction."""
    is_celery_task = target.source == foreign_letters.CAPTURED
    if queue is None and is_celery_task:
        raise ConfigError(
            f"correcting {original.id} requires the application that decides the tenant of a Celery task",
            param="app",
            hint="pass --app with the module that calls capture",
        )
    # A task whose tenant is no longer recognized can still act for another one, such as through a positional argument.
    allowed_tenants = {original.tenant} if is_celery_task else {original.tenant, DEFAULT_TENANT}
    if queue and queue.find_tenants and queue.find_tenants(message) - allowed_tenants:
        raise PayloadInvalid(
            f"the corrected body does not name {original.tenant}, the tenant of {original.id}",
            param="payload",
            hint="keep the tenant, or discard the dead letter and send a new message from your application",
        )


def _to_body(payload: Any) -> bytes:
    """Keep bytes and text unchanged, and encode any other value as JSON, as ``send`` does."""
    if isinstance(payload, str):
        try:
            return payload.encode()
        except UnicodeEncodeError:
            raise PayloadInvalid("the body contains a lone surrogate", param="payload") from None
    if isinstance(payload, bytes | bytearray | memoryview):
        return bytes(payload)
    return canonical_json(payload, _BODY_LIMIT)
