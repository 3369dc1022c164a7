"""The runs of schedules that publish an event. Each run is one delivery to the schedule's destination."""

from collections.abc import Sequence
from dataclasses import replace

from redrive.domain.schedule import Schedule, format_due_time
from redrive.errors import Conflict
from redrive.jobs.producer.results import to_publications
from redrive.jobs.schedules.runs import ScheduledRun
from redrive.ledger.base import Ledger, PublishRequest
from redrive.ledger.limits.admission import ENGINES_PATH
from redrive.ledger.tx import Tx
from redrive.webhooks.publish import Event


def scheduled_event(schedule: Schedule, due_at: int) -> Event:
    """Describe the event for a scheduled run, keyed by the schedule's name and nominal due time."""
    assert schedule.event_type is not None
    return Event(
        event_type=schedule.event_type,
        payload={**schedule.payload, "due": format_due_time(due_at, with_seconds=True)},
        event_id=("redrive", "scheduled", schedule.name, format_due_time(due_at)),
        tenant=schedule.tenant,
        destination=schedule.destination,
        version=schedule.version,
    )


def publish_runs(ledger: Ledger, request: PublishRequest, runs: Sequence[ScheduledRun], tx: Tx, now: int) -> list[int]:
    """Store the runs' events, and return the seq of each delivery. Raises if an event would reach nobody."""
    events = [event._replace(available_at=run.starts_at) for event, run in zip(request.events, runs, strict=True)]
    results = ledger.submit_own(tx, now, replace(request, path=ENGINES_PATH, producer=ENGINES_PATH, events=events))
    for event, publication in zip(events, to_publications(events, results), strict=True):
        if not publication.deliveries:
            raise Conflict(
                f"destination {event.destination!r} was removed or does not subscribe to {event.event_type}",
                param="destination",
                hint="add the event type to the destination, or change the schedule",
            )
    return [result.deliveries[0].seq for result in results]
