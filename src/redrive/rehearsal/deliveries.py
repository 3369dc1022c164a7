"""Checks of single deliveries: success, rejection, lost responses and worker failures. Each yields its evidence."""

from collections import Counter
from collections.abc import Iterator
from typing import Final

from redrive.domain.delivery import DeadLetterCause
from redrive.domain.handlers import WEBHOOK
from redrive.domain.outcome import Category, OutcomeKind
from redrive.ledger.lifecycle.reap import reap_lease
from redrive.ledger.queries import timeline
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.pause.report import index_pauses
from redrive.rehearsal.names import TENANTS
from redrive.rehearsal.receiver import WORKING, Behaviour
from redrive.rehearsal.report import CheckFailed, require
from redrive.rehearsal.rig import POLICY, RehearsalEvent, RehearsalHarness

_RACES: Final = 12
_SHORT_LEASE_S: Final = 5.0


def delivery(rig: RehearsalHarness) -> Iterator[str]:
    """Register the destinations, start two workers and deliver one event."""
    pauses = index_pauses(rig.app.list_pauses())
    for tenant in TENANTS:
        # ``point`` registers the tenant's destination, with the receiver's working URL.
        for pause in pauses.for_delivery(WEBHOOK, rig.point(WORKING, tenant).destination_id, tenant):
            raise CheckFailed(f"{pause.actor} paused deliveries ({pause.reason}); rehearse after redrive resume")
    rig.start_workers(2)
    yield f"the receiver verified the signature of {rig.delivered(rig.publish('first')).id}"
    # A later check verifies that this event is never retried. Publish it early, to give a wrong retry time to occur.
    rig.finished(_publish_rejected(rig))


def rejection(rig: RehearsalHarness) -> Iterator[str]:
    """Publish the rejected event again, and check that it was sent only once."""
    rig.point(WORKING)
    sent = _publish_rejected(rig)
    rig.sleep(POLICY.base / 1e6)
    rig.delivered(rig.publish("after-rejection"))
    count = len(rig.receiver.requests(sent.key))
    require(count == 1, f"{sent.id} was sent {count} times although the receiver rejected it with 422")
    dead_letters = rig.app.operations.dead_letters(
        DeadLetterFilter(deliveries=[sent.id], cause=DeadLetterCause.PERMANENT.value)
    ).items
    require(dead_letters, f"{sent.id} has no open dead letter with the cause {DeadLetterCause.PERMANENT}")
    age_s = (rig.app.ledger.estimate() - dead_letters[0].died_at) / 1e6
    yield f"{sent.id} got 422 and became a dead letter ({DeadLetterCause.PERMANENT})"
    yield f"no second request in {age_s:.1f} s, although the event was published again"


def lost_response(rig: RehearsalHarness) -> Iterator[str]:
    """Have the receiver apply an event and close the connection without responding."""
    rig.point(WORKING)
    sent = rig.publish("lost-response", Behaviour.DROP)
    rig.delivered(sent)
    attempts = rig.app.operations.attempts(sent.id)
    yield _describe_attempts(rig, sent)
    require(attempts[0].outcome == OutcomeKind.UNKNOWN, "the lost response was not recorded as an unknown outcome")
    require(attempts[-1].category == Category.RECEIVER_DUPLICATE, "the retry was not recorded as a duplicate")


def competition(rig: RehearsalHarness) -> Iterator[str]:
    """Make one worker claim while the other holds a lease, then let both race for single deliveries."""
    rig.point(WORKING)
    rig.start_workers(2)
    held = _publish_in_flight(rig, "contested")
    later = rig.publish("after-contested")

    def is_stolen() -> bool:
        return len(rig.receiver.requests(held.key)) > 1

    # Each worker has one slot, so only the other worker can claim now.
    rig.wait("the second worker to claim", lambda: rig.receiver.requests(later.key) or is_stolen())
    rig.receiver.may_respond.set()
    require(_only_worker(rig, held) != _only_worker(rig, later), "only one of the two workers claimed deliveries")
    yield f"one worker held {held.id}; the other skipped it and claimed the next"
    wins = Counter(_only_worker(rig, rig.publish(f"race-{number}")) for number in range(_RACES))
    top_wins = max(wins.values())
    yield f"{_RACES} races for a single delivery (won {top_wins} to {_RACES - top_wins}) made one request each"


def killed_worker(rig: RehearsalHarness) -> Iterator[str]:
    """Kill a worker after the receiver has applied its request, and let another worker finish the delivery."""
    rig.stop_workers()
    rig.point(WORKING)
    (victim,) = rig.start_workers(1, _SHORT_LEASE_S)
    sent = _publish_in_flight(rig, "killed-worker")
    victim.kill()
    rig.receiver.may_respond.set()
    yield f"killed worker {victim.name} with SIGKILL during its {_SHORT_LEASE_S:g} s lease"
    (successor,) = rig.start_workers(1)

    def is_reaped() -> bool:
        rig.app.ledger.transact_sync(lambda tx, now: reap_lease(tx, now, timeline.resolve_seq(tx, sent.id), now))
        return rig.app.operations.show(sent.id).worker != victim.name

    rig.wait("the lease to expire", is_reaped, every_s=0.25)
    rig.delivered(sent)
    attempts = rig.app.operations.attempts(sent.id)
    yield _describe_attempts(rig, sent)
    require(any(attempt.category == Category.WORKER_LOST for attempt in attempts), "the lost attempt was not recorded")
    require(attempts[-1].worker == successor.name, "the next worker did not retry the delivery")


def _publish_rejected(rig: RehearsalHarness) -> RehearsalEvent:
    return rig.publish("rejected", Behaviour.REJECT)


def _publish_in_flight(rig: RehearsalHarness, key: str) -> RehearsalEvent:
    """Publish an event, and return once the receiver has applied it and is withholding the response."""
    rig.receiver.may_respond.clear()
    sent = rig.publish(key, Behaviour.HOLD)
    rig.wait(f"{sent.id} to reach the receiver", lambda: rig.receiver.requests(key))
    return sent


def _only_worker(rig: RehearsalHarness, sent: RehearsalEvent) -> str | None:
    """Require that a delivery succeeds with a single request, and return the worker that sent it."""
    rig.delivered(sent)
    attempts, requests = rig.app.operations.attempts(sent.id), rig.receiver.requests(sent.key)
    require(len(attempts) == len(requests) == 1, f"expected a single request for {_describe_attempts(rig, sent)}")
    return attempts[0].worker


def _describe_attempts(rig: RehearsalHarness, sent: RehearsalEvent) -> str:
    outcomes = ", ".join(f"{attempt.outcome} ({attempt.category})" for attempt in rig.app.operations.attempts(sent.id))
    requests, effects = len(rig.receiver.requests(sent.key)), rig.receiver.effects[sent.key]
    return f"{sent.id}: {outcomes}; requests: {requests}, effects: {effects}"
