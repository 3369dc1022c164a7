"""What is due for an application, and when there is more to do."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING

from redrive.domain.envelope import CURRENT
from redrive.ledger.records import NONE, Count, Record
from redrive.ledger.stats import fleet
from redrive.ledger.tables import schedules
from redrive.webhooks.handler import WebhookHandler

if TYPE_CHECKING:
    from redrive.runtime.application import Application


@dataclass(frozen=True, slots=True)
class Rest(Record):
    """How a burst of work ended: nothing of its handlers is due, but for what closed gates keep back."""

    next_due_at: int | None
    """When there is more to do for these handlers, in ledger microseconds UTC: a delivery or a schedule is due, or a
    gate opens.
    None: nothing waits for a time."""
    next_due_us: int | None
    """How long until then."""
    due_elsewhere: Count = NONE
    """What is due for handlers, or envelope versions of them, that this worker does not have."""
    kept_back: Count = NONE
    """What is due for its own, behind a pause, a block, an open breaker or a used-up rate."""


def rest(app: Application, next_due_at: int | None, kept: Count) -> Rest:
    """When there is more to do, seen from now. Blocks."""
    now = app.ledger.estimate()
    if app.known_schedules:
        coming = app.ledger.read_sync(lambda tx: schedules.next_at(tx, now, app.known_schedules))
        next_due_at = min((at for at in (next_due_at, coming) if at is not None), default=None)
    left = None if next_due_at is None else max(0, next_due_at - now)
    return Rest(next_due_at, left, due_elsewhere(app), kept)


def due_elsewhere(app: Application) -> Count:
    """How much is due that this application cannot execute. Blocks."""
    ledger = app.ledger
    return ledger.read_sync(lambda tx: fleet.due_elsewhere(tx, ledger.estimate(), _routes(app)))


def kept_back(app: Application) -> tuple[Count, int | None]:
    """How much that is due for this application gates keep back, and when the first of it may go on. Blocks."""
    ledger = app.ledger
    return ledger.read_sync(lambda tx: fleet.kept_back(tx, ledger.estimate(), _routes(app)))


def is_idle(app: Application) -> bool:
    """Whether nothing that this application can execute waits or runs. Blocks."""
    return not asyncio.run(app.ledger.outstanding(_routes(app)))


def _routes(app: Application) -> list[fleet.Route]:
    """What a worker of this application executes."""
    routes = [(job.name, version) for job in app.job_handlers.values() for version in sorted(job.envelope_versions)]
    return [*routes, (WebhookHandler.name, CURRENT)]


def next_due(app: Application) -> Rest:
    """When there is more to do for this application. Blocks."""
    kept, opens_at = kept_back(app)
    # What is kept back has been due for long: the next time is that of something else, or when its gate opens.
    after = app.ledger.estimate() if kept.count else -1
    later = asyncio.run(app.ledger.next_due(_routes(app), after))
    return rest(app, min((at for at in (later, opens_at) if at is not None), default=None), kept)
