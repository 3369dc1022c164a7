"""The periodic review of expected causes, which keeps the health survey cheap. It runs with or without alerts."""

import threading
from functools import partial
from itertools import batched

from redrive.alerts.conditions import Surge
from redrive.alerts.store import find_surges
from redrive.domain.handlers import ALERT
from redrive.health.blockers.survey import MAX_BLOCKERS, survey_health
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import expected_causes
from redrive.ledger.lifecycle.expected_causes import BATCH_SIZE, ExpectedCause
from redrive.ledger.statements import ledger_now
from redrive.ledger.tx import Tx


def review_expected_causes(ledger: Ledger, stop: threading.Event) -> bool:
    """Acknowledge the dead letters that marks cover, store which causes surge, and return whether any does. Blocks."""
    numbers = ledger.read_sync(expected_causes.find_unacknowledged)
    for batch in batched(numbers, BATCH_SIZE):
        if stop.is_set():
            return False
        ledger.transact_sync(partial(expected_causes.acknowledge, numbers=batch), "maintenance")
    surges = ledger.read_sync(lambda tx: _find_surges(tx, ledger_now(tx, ledger.estimate())))
    if surges:
        ledger.transact_sync(lambda tx, now: expected_causes.store_surges(tx, surges), "maintenance")
    return any(surges.values())


def _find_surges(tx: Tx, now: int) -> dict[str, dict[str | None, int]]:
    """Return, for each mark that surges or did before, the start of each surge by its tenant."""
    report = survey_health(tx, now, limit=MAX_BLOCKERS, incidents_only=True, ignored_handlers=(ALERT,))
    marks = expected_causes.list_marks(tx, None)
    surges = find_surges(tx, report, now, at_endpoints=any(mark.destination for mark in marks)).values()
    starts_by_mark = {}
    for mark in marks:
        starts = {surge.tenant: surge.since_at for parts in surges for surge in parts if _affects(surge, mark)}
        if starts or mark.surging_since_at:
            starts_by_mark[mark.id] = starts
    return starts_by_mark


def _affects(surge: Surge, mark: ExpectedCause) -> bool:
    subject = ("destination", mark.destination) if mark.destination else ("handler", mark.handler)
    is_same_work = (surge.scope, surge.name) == subject and surge.task == mark.task
    return is_same_work and (surge.tenant is None or mark.tenant in (None, surge.tenant))
