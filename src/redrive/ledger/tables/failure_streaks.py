"""Failure streaks: the failures of each webhook destination since its last success.

Unlike a circuit breaker's window, a streak has no time limit and counts rejections such as 404.
"""

import json
from collections.abc import Sequence
from typing import Final

from redrive.domain.worker_report import DestinationTally
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

MIN_FAILURES: Final = 3
"""Failures that a streak needs before it has any effect, so that two rejections on different days have none."""


def record(tx: Tx, now: int, tallies: Sequence[DestinationTally]) -> None:
    """End the streaks of destinations that acknowledged a webhook, and extend those of the others."""
    succeeded = {tally.destination for tally in tallies if tally.acknowledged}
    failures = {tally.destination: tally.unacknowledged for tally in tallies if tally.unacknowledged}
    ended = tx.rows(sql("failure_streaks_among"), (json.dumps(list(succeeded)),)) if succeeded else []
    # Every worker locks the rows in the same order, to avoid deadlocks.
    for destination_id in sorted({row[0] for row in ended} | (failures.keys() - succeeded)):
        if destination_id in succeeded:
            tx.post(sql("failure_streak_end"), (destination_id,))
        else:
            tx.post(sql("failure_streak_add"), (destination_id, now, failures[destination_id]))


def record_disabled(tx: Tx, now: int, destination_id: str) -> None:
    """Keep an automatically disabled destination's streak until it succeeds, and make its ``disabled`` notice due."""
    tx.run(sql("failure_streak_add"), (destination_id, now, 0))
    tx.run(sql("endpoint_notice_rearm"), (destination_id,))


def restart(tx: Tx, destination_id: str) -> None:
    """Give a destination the full period again before it is disabled. It has not recovered until it succeeds."""
    tx.run(sql("failure_streak_restart"), (destination_id,))
