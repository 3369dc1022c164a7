"""Tells each service that subscribes to ``redrive.job.dead`` about its own dead-lettered jobs.

The events are derived from the stored dead letters, so they cover every way in which a job can die, and a crash loses
none. The job's payload and error message are added to each request instead of the event, so they can still be erased.
"""

import json
import threading
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final, NamedTuple

from redrive.domain.delivery import Lease
from redrive.domain.identity import event_id, from_text, to_text
from redrive.domain.internal import NO_OWNER, OWN_EVENT_PREFIX
from redrive.domain.sensitive import is_encrypted
from redrive.domain.units import MINUTE
from redrive.errors import InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.statements import ledger_now, sql
from redrive.ledger.tables import destinations
from redrive.ledger.times import format_iso
from redrive.ledger.tx import Tx
from redrive.webhooks.publish import is_json_type

JOB_DEAD: Final = "redrive.job.dead"
_LATE_COMMIT_US: Final = 5 * MINUTE
"""Time by which a dead letter's commit may follow its date. Each run examines this period again."""
_PAGE_SIZE: Final = 500


class _DeadJob(NamedTuple):
    number: int
    delivery_id: bytes
    generation: int
    tenant: str
    event_type: str
    key: str
    cause: str
    category: str
    attempts: int
    died_at: int
    error: str | None
    outcome: str | None

    @property
    def event_key(self) -> tuple[str, str, int]:
        return JOB_DEAD, to_text("dlv", bytes(self.delivery_id)), self.generation

    @property
    def event_id(self) -> bytes:
        return event_id(self.tenant, self.event_key)

    def payload(self) -> dict[str, object]:
        return {
            "id": to_text("dlv", bytes(self.delivery_id)),
            "type": self.event_type,
            "key": self.key,
            "cause": self.cause,
            "category": self.category,
            "outcome": self.outcome,
            "error": self.error,
            "attempts": self.attempts,
            "died_at": format_iso(self.died_at),
        }


def update_subscribers(tx: Tx, now: int) -> None:
    """Start or stop following each service's dead letters, after its declaration has been stored."""
    followed = _read_starts(tx)
    for row in destinations.list_destinations(tx, NO_OWNER):
        if row.removed or row.service is None or JOB_DEAD not in row.service.job_types:
            tx.run(sql("job_deaths_unsubscribe"), (row.destination_id,))
        elif row.destination_id not in followed:
            tx.run(sql("job_deaths_subscribe"), (row.destination_id, now))


def announce_deaths(ledger: Ledger, publish: Callable[..., object], stop: threading.Event) -> bool:
    """Publish an event for each new dead letter of a subscribing service. Return whether there were any."""
    if not ledger.peek_sync(_read_starts):
        return False
    started_at, starts = ledger.read_sync(lambda tx: (ledger_now(tx, ledger.estimate()), _read_starts(tx)))
    has_published = False
    for destination, since_at in starts.items():
        for death in _find_unannounced(ledger, destination, since_at):
            if stop.is_set():
                return has_published
            publish(JOB_DEAD, death.payload(), death.event_key, death.tenant, destination)
            has_published = True
    rows = [(destination, started_at) for destination in starts]
    ledger.transact_sync(lambda tx, now: tx.many(sql("job_deaths_announced"), rows))
    return has_published


def add_job_details(lease: Lease, body: bytes, tx: Tx) -> bytes:
    """Return an event's body with the dead job's error ``message``, and its payload as ``data`` if it is plain JSON."""
    try:
        death = json.loads(body)
        delivery_id = from_text("dlv", death["id"])
    except ValueError, TypeError, KeyError, AttributeError, InvalidInput:
        return body  # an application has published this type itself
    rows = tx.rows(sql("job_deaths_details"), (delivery_id, lease.tenant, lease.destination))
    content_type, payload, message = rows[0] if rows else ("", None, None)
    data = bytes(payload) if payload and not is_encrypted(content_type) and is_json_type(content_type) else b"null"
    return b'%b,"message":%b,"data":%b}' % (body.rstrip().removesuffix(b"}"), json.dumps(message).encode(), data)


def _read_starts(tx: Tx) -> dict[str, int]:
    """Return, by destination, the time from which dead letters may lack an event."""
    return dict(tx.rows(sql("job_deaths_feeds"), (_LATE_COMMIT_US,)))


def _find_unannounced(ledger: Ledger, destination: str, since_at: int) -> Iterator[_DeadJob]:
    earlier = ledger.read_sync(lambda tx: tx.rows(sql("job_deaths_start"), (since_at - _LATE_COMMIT_US,)))
    after = earlier[0][0] if earlier else 0
    while True:
        deaths, announced = ledger.read_sync(partial(_read_page, destination, after, since_at))
        for death in deaths:
            if death.event_id not in announced and not death.event_type.startswith(OWN_EVENT_PREFIX):
                yield death
        if len(deaths) < _PAGE_SIZE:
            return
        after = deaths[-1].number


def _read_page(destination: str, after: int, since_at: int, tx: Tx) -> tuple[list[_DeadJob], set[bytes]]:
    """Return a page of dead letters, and the IDs of their events that exist."""
    deaths = list(map(_DeadJob._make, tx.rows(sql("job_deaths_page"), (destination, after, since_at, _PAGE_SIZE))))
    event_ids = b"".join(death.event_id for death in deaths)
    return deaths, {bytes(raw_id) for (raw_id,) in (tx.rows(sql("events_among"), (event_ids,)) if deaths else ())}
