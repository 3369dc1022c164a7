"""Create a new delivery of a stored event, in the caller's transaction."""

from __future__ import annotations

import json
import secrets
from dataclasses import replace

from redrive.domain import identity
from redrive.domain.handlers import WEBHOOK
from redrive.domain.identity import to_text
from redrive.domain.policy import Policy
from redrive.ledger.lifecycle.transitions import record_resent, record_transition
from redrive.ledger.statements import sql
from redrive.ledger.tables.destinations import DestinationRow
from redrive.ledger.tables.redrives import RedriveView
from redrive.ledger.tables.resends import COPY_OF, RESEND, ResendCause, StoredEvent
from redrive.ledger.tx import Tx


def insert(
    tx: Tx,
    now: int,
    redrive: RedriveView | ResendCause,
    event: StoredEvent,
    destination: DestinationRow,
    original: str | None,
) -> int:
    """Create a delivery of a locked event, link it to the resend and to the original, and return its seq."""
    policy = Policy.from_spec(json.dumps(json.loads(destination.settings)["policy"]))
    policy = replace(policy, max_attempts=min(policy.max_attempts, redrive.attempts))
    tx.post(sql("policy_insert"), (policy.version, policy.spec()))
    delivery_id, target, tenant = secrets.token_bytes(16), destination.destination_id, destination.tenant
    seq: int = tx.rows(sql("resend_identity"), (delivery_id, event.seq, now))[0][0]
    budget = (policy.version, policy.max_attempts, now + policy.max_age)
    tx.post(sql("resend_delivery"), (seq, delivery_id, event.seq, target, destination.scope, *budget, now))
    # The IDs that fair scheduling groups by: route (handler version), flow (also destination) and share (tenant).
    route = identity.compute_route_id(WEBHOOK, event.envelope_version)
    flow = identity.compute_flow_id(WEBHOOK, event.envelope_version, target, tenant)
    tx.post(sql("resend_state"), (seq, route, flow, identity.compute_share_id(tenant)))
    cause = (redrive.author, redrive.reason)
    record_transition(tx, now, seq, RESEND, 0, 0, redrive.id, *cause)
    if original is not None:
        record_transition(tx, now, seq, COPY_OF, 0, 0, original)
        record_resent(tx, now, original, to_text("dlv", delivery_id), *cause)
    return seq
