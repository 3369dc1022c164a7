"""End the backoff of the jobs that could not reach an internal destination, once it has returned.

A job skips its backoff only once, and not before its last attempt unless its last request used no attempt. An
unstable service therefore cannot use up its budget.
"""

import json
from collections import defaultdict
from typing import Final

from redrive.domain.delivery import ReasonCode
from redrive.domain.envelope import CURRENT_VERSION
from redrive.domain.identity import compute_route_id, compute_share_id
from redrive.ledger.lifecycle.reschedule import reschedule
from redrive.ledger.limits.pauses import SYSTEM_ACTOR
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations
from redrive.ledger.tx import Tx, int_array

_REASON: Final = "its service is available again"
_MAX_JOBS: Final = 2000
"""The circuit breaker keeps the number of jobs that fail in one outage far lower."""


def advance_retries(tx: Tx, now: int, destination: str, down_since: int) -> None:
    """Make the retries of the streaks that failed during an outage due."""
    shares: defaultdict[str, set[int]] = defaultdict(set)
    for tenant, handler in tx.rows(sql("failing_work_since"), (destination, down_since, _MAX_JOBS)):
        shares[handler].add(compute_share_id(tenant))
    row = destinations.find(tx, destination)
    reports_outcomes = row is not None and json.loads(row.settings).get("reports_outcomes", False)
    room, code = _MAX_JOBS, ReasonCode.SERVICE_RETURNED
    for handler in shares:
        queues = compute_route_id(handler, CURRENT_VERSION), int_array(tx, shares[handler])
        rows = tx.rows(sql("outage_lock_retries"), (*queues, destination, code.value, room, now, int(reports_outcomes)))
        room -= reschedule(tx, now, {seq: now for (seq,) in rows}, actor=SYSTEM_ACTOR, reason=_REASON, code=code)
