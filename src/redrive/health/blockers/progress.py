"""Whether a tenant's due work makes progress. This outcome decides on an incident, and the causes only explain it."""

from collections import Counter
from functools import cached_property
from typing import Final

from redrive.domain.units import MINUTE, SECOND
from redrive.health.blockers.activity import FleetActivity
from redrive.ledger.stats import backlog, failures
from redrive.ledger.stats.backlog import BacklogGroup
from redrive.ledger.tables.counters import OTHER
from redrive.ledger.tx import Tx

STALLED_US: Final = 210 * SECOND
"""Time without progress after which work is an incident. Its notice then arrives within five minutes."""
_PROMPT_US: Final = MINUTE
_MISSED_ROUNDS: Final = 10


class Progress:
    """The evidence of the last :data:`STALLED_US`. Each fact is read when overdue work first needs it."""

    def __init__(self, tx: Tx, now: int, activity: FleetActivity) -> None:
        self._tx, self._activity = tx, activity
        self.since_at = now - STALLED_US

    def has_successes(self, group: BacklogGroup) -> bool:
        """Return whether a group's handler has succeeded at its destination."""
        successes = self._last_successes
        succeeded_at = successes.get((group.handler, group.destination), successes.get((group.handler, OTHER), 0))
        return succeeded_at > self.since_at

    def is_passed_over(self, group: BacklogGroup) -> bool:
        """Return whether a tenant has started nothing, although a fair queue would have reached it.

        That is so if one other tenant fills the workers, if no other tenant has had to wait, or if the others have had
        many turns each. In one long round of many tenants, none of these holds.
        """
        waits, attempts = self._longest_waits, self._attempts.get(group.handler, 0)
        if group.tenant in waits or group.tenant in self._running:
            return False
        if not attempts:
            most_running = max(self._running.values(), default=0)
            return most_running > 1 and self._activity.is_filled_by(most_running, group)
        return bool(waits) and (self._is_prompt or attempts >= _MISSED_ROUNDS * len(waits))

    @cached_property
    def _last_successes(self) -> dict[tuple[str, str], int]:
        return {(success.handler, success.destination): success.at for success in failures.reported_successes(self._tx)}

    @cached_property
    def _longest_waits(self) -> dict[str, int]:
        return backlog.longest_waits(self._tx, self.since_at)

    @cached_property
    def _is_prompt(self) -> bool:
        return max(self._longest_waits.values()) < _PROMPT_US

    @cached_property
    def _attempts(self) -> dict[str, int]:
        return backlog.attempt_counts(self._tx, self.since_at)

    @cached_property
    def _running(self) -> Counter[str]:
        counts = Counter[str]()
        for group in self._activity.running:
            counts[group.tenant] += group.size
        return counts
