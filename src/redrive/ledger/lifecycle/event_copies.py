"""Create a new delivery of a stored event, in the caller's transaction."""

import json
import secrets
from dataclasses import replace
from functools import partial

from redrive.domain import identity
from redrive.domain.delivery import AcceptResult, EnqueueResult, NewDelivery
from redrive.domain.identity import to_text
from redrive.domain.internal import delivery_handler
from redrive.domain.ordering import Ordering
from redrive.domain.policy import ResolvedPolicy
from redrive.domain.services import type_policy
from redrive.ledger.lifecycle.enrolment import enrol_deliveries
from redrive.ledger.lifecycle.successor import Predecessor, Succession, create_successor
from redrive.ledger.lifecycle.transitions import record_resent, record_transition
from redrive.ledger.statements import sql
from redrive.ledger.tables.destinations import DestinationRow
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tables.resends import COPY_OF, RESEND, ResendCause, StoredEvent
from redrive.ledger.tx import Tx


def insert(
    tx: Tx,
    now: int,
    replay: ReplayView | ResendCause,
    event: StoredEvent,
    destination: DestinationRow,
    original: str | None,
    delivery_id: bytes | None = None,
) -> int:
    """Create a delivery of a locked event, link it to the resend and to the original, and return its seq.

    Without an original, its ID is ``delivery_id`` if that is unused. Otherwise it is random.
    """
    if original is not None or delivery_id is None or tx.rows(sql("identity_find"), (delivery_id,)):
        delivery_id = secrets.token_bytes(16)
    policy = ResolvedPolicy.from_spec(json.dumps(json.loads(destination.settings)["policy"]))
    policy = type_policy(destination.service, event.event_type) or policy
    draft = NewDelivery(
        delivery_id=delivery_id,
        handler=delivery_handler(destination.tenant, event.event_type),
        tenant=event.tenant,
        destination=destination.destination_id,
        policy=replace(policy, max_attempts=min(policy.max_attempts, replay.attempts)),
        payload_hash=b"",  # the event has the payload and its hash
        payload=None,
        scope=destination.scope,
    )
    predecessor = _find_predecessor(tx, event, draft.destination)
    seq = create_successor(tx, Succession.COPY, predecessor, draft, partial(_store, tx, now, event)).seq
    cause = (replay.author, replay.reason)
    record_transition(tx, now, seq, RESEND, 0, 0, replay.id, *cause)
    if original is not None:
        record_transition(tx, now, seq, COPY_OF, 0, 0, original)
        record_resent(tx, now, original, to_text("dlv", draft.delivery_id), *cause)
    return seq


def _find_predecessor(tx: Tx, event: StoredEvent, destination: str) -> Predecessor | None:
    """Return a delivery that records the event's sequence, if any. In a backfill, it went to another destination."""
    for seq, name, position, blocks_when_dead in tx.rows(sql("successor_event_source"), (event.seq, destination)):
        ordering = Ordering(lock=None, sequence=name, blocks_when_dead=bool(blocks_when_dead), position=position)
        return Predecessor(seq=seq, ordering=ordering)
    return None


def _store(tx: Tx, now: int, event: StoredEvent, copy: NewDelivery) -> EnqueueResult:
    policy = copy.policy
    tx.post(sql("policy_insert"), (policy.version, policy.spec()))
    seq: int = tx.rows(sql("resend_identity"), (copy.delivery_id, event.seq, now))[0][0]
    budget = (policy.version, policy.max_attempts, now + policy.max_age)
    tx.post(
        sql("resend_delivery"),
        (seq, copy.delivery_id, event.seq, copy.destination, copy.scope, *budget, now, copy.handler),
    )
    # The IDs that fair scheduling groups by: route (handler version), flow (also destination) and share (tenant).
    route = identity.compute_route_id(copy.handler, event.envelope_version)
    flow = identity.compute_flow_id(copy.handler, event.envelope_version, copy.destination, copy.tenant)
    tx.post(sql("resend_state"), (seq, route, flow, identity.compute_share_id(copy.tenant)))
    if copy.ordering is not None:
        enrol_deliveries(tx, [(seq, copy.tenant, copy.ordering)])
    return EnqueueResult(seq, copy.delivery_id, AcceptResult.CREATED)
