"""The reads of a search for surges, and whether the failures that they return still continue.

The subjects share a budget of deliveries to read, so that those which always fail cannot displace the others.
"""

import json
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from redrive.alerts.surges.shares import MIN_FAILURES, Period
from redrive.domain.handlers import ALERT
from redrive.domain.units import DAY, HOUR, MINUTE
from redrive.health.blockers.records import BlockerCode, WorkBlocker
from redrive.ledger.statements import sql
from redrive.ledger.stats.attempt_history import complete_since
from redrive.ledger.stats.cached_reads import with_cached_reads
from redrive.ledger.stats.failures import find_waiting
from redrive.ledger.tx import Tx, int_array

_HISTORY_US: Final = 7 * DAY
LASTING_US: Final = 2 * DAY
_LASTING_FAILURES: Final = 30
"""A surge that has lasted ``LASTING_US`` and has this many failures is the new normal."""
RETRY_US: Final = 3 * MINUTE
"""Time that retries have to cure a failure before it counts."""
_MAX_SCANNED: Final = 100_000
"""Number of dead letters to scan, and of deliveries that the subjects of one kind share."""
_MAX_RETRYING: Final = 100_000
"""Number of other failures, and of events, to read. Millions could make the search time out in the worst outage."""
_MAX_WAITING: Final = 1_000_000
"""Number of waiting deliveries among which the retrying ones are found."""
MAX_SAMPLE: Final = 2_000
"""Number of deliveries that are read of one subject."""


class CountedFailure(NamedTuple):
    """A dead letter, or a delivery that retries have not cured."""

    at: int
    seq: int
    handler: str
    destination: str
    tenant: str
    category: str
    is_replayed: bool = False
    delay_us: int = 0
    """Time from ``at`` until it counted as a failure."""
    imported_at: int = 0
    """When a message that failed in another system was imported or captured."""
    task: str | None = None


class DeliveryResult(NamedTuple):
    """When a destination's delivery succeeded or first failed."""

    at: int
    destination: str
    event_type: str | None
    failed_attempts: int
    """0 for a success."""


class FailureHistory:
    """Reads within one transaction, given the current ``incidents`` and the time of the previous search."""

    def __init__(self, tx: Tx, now: int, incidents: Sequence[WorkBlocker], searched_at: int) -> None:
        self.tx, self.now, self._searched_at = with_cached_reads(tx), now, searched_at
        self._failing = {blocker.name for blocker in incidents if blocker.code is BlockerCode.FAILING}
        self._minutes_since = (now - 2 * HOUR) // HOUR * HOUR

    def read_failures(self) -> list[CountedFailure]:
        """Return the dead letters, and the retrying deliveries of ``failing`` incidents, oldest first."""
        rows = self.tx.rows(sql("surge_dead_letters"), (_MAX_SCANNED, ALERT, self.now - _HISTORY_US))
        failures = [CountedFailure(*row) for row in rows]
        if self._failing:
            seqs = self._find_retrying()
            retrying = self.tx.rows(sql("surge_retrying"), (int_array(self.tx, seqs), self.now - RETRY_US))
            failing = (CountedFailure(*row) for row in retrying if not self._failing.isdisjoint(row[2:5]))
            failures += (failure._replace(delay_us=RETRY_US) for failure in failing)
        return sorted(failures)

    def read_known_since(self) -> int:
        """Return the start of the last period of which :meth:`read_failures` may lack dead letters."""
        unscanned = (at for (at,) in self.tx.rows(sql("surge_unscanned_death"), (_MAX_SCANNED,)))
        return self.period_start(max(self.now - _HISTORY_US, complete_since(self.tx), *unscanned))

    def read_endpoint_failures(self) -> list[DeliveryResult]:
        """Return the open failures that could be part of a surge, and that no endpoint's streak shows."""
        seqs = self._find_retrying()
        params = (int_array(self.tx, seqs), max(self.now - LASTING_US, complete_since(self.tx)), _MAX_RETRYING)
        return list(map(DeliveryResult._make, self.tx.rows(sql("surge_endpoint_failures"), params)))

    def read_successes(self, event_type: str, since_at: int) -> list[DeliveryResult]:
        """Return each destination's newest success with an event type. This scans the newest events since a time."""
        rows = self.tx.rows(sql("surge_type_successes"), (event_type, since_at, _MAX_RETRYING))
        return [DeliveryResult._make(row) for row in rows if row[0]]

    def read_results(self, anchors: Mapping[str, int], size: int) -> list[DeliveryResult]:
        """Return ``size`` results on each side of each destination's seq, as far back as retention has deleted none."""
        if not anchors:
            return []
        oldest_at = max(self.now - _HISTORY_US, complete_since(self.tx))
        rows = self.tx.rows(sql("surge_destination_results"), (json.dumps(anchors), size))
        return sorted((DeliveryResult._make(row) for row in rows if (row[0] or 0) >= oldest_at), key=lambda row: row.at)

    def read_periods(self, handlers: Iterable[str]) -> dict[str, list[Sequence[Any]]]:
        """Return each handler's statistics: its name, a period's start, its successes and its failures by category."""
        names = dict.fromkeys(handlers)
        rows = self.tx.rows(sql("surge_handler_periods"), (json.dumps(names), self._minutes_since)) if names else []
        return group(rows, lambda row: row[0])

    def candidates[K: Hashable](
        self, failures: Iterable[CountedFailure], key: Callable[[CountedFailure], K], minimum: int
    ) -> dict[K, list[CountedFailure]]:
        """Group failures by subject, and return the subjects that have enough of them and still fail."""
        groups = group(failures, key).items()
        return {subject: own for subject, own in groups if len(own) >= minimum and not self.is_quiet(own)}

    def is_quiet(self, failures: Sequence[CountedFailure | DeliveryResult]) -> bool:
        """Return whether no failure has come for five minutes, and for five of the mean intervals between them."""
        interval_us = (failures[-1].at - failures[0].at) // len(failures)
        last = failures[-1]
        seen_at = max(last.at, last.imported_at) if isinstance(last, CountedFailure) else last.at
        return self._searched_at - seen_at > 5 * max(MINUTE, interval_us)

    def is_current(self, failures: Sequence[CountedFailure]) -> bool:
        """Return whether failures still come, and have not become the new normal."""
        is_lasting = len(failures) >= _LASTING_FAILURES and self.now - failures[0].at > LASTING_US
        return not (is_lasting or self.is_quiet(failures))

    def sum_periods(self, counts: Iterable[Period]) -> list[Period]:
        failed, succeeded = Counter[int](), Counter[int]()
        for at, failed_count, succeeded_count in counts:
            failed[self.period_start(at)] += failed_count
            succeeded[self.period_start(at)] += succeeded_count
        return [Period(at, failed[at], succeeded[at]) for at in sorted(failed + succeeded)]

    def period_start(self, at: int) -> int:
        """Return the start of a time's minute, or of its hour if it is old."""
        return at - at % (MINUTE if at >= self._minutes_since else HOUR)

    def _find_retrying(self) -> list[int]:
        seqs, _ = find_waiting(self.tx, self.now, None, _MAX_WAITING)
        return sorted(seqs)[-_MAX_RETRYING:]


def group[T, K: Hashable](items: Iterable[T], key: Callable[[T], K]) -> defaultdict[K, list[T]]:
    groups = defaultdict(list)
    for item in items:
        groups[key(item)].append(item)
    return groups


def sample_size(subject_count: int, max_sample: int) -> int:
    """Return each subject's part of the budget of deliveries to read."""
    return min(max_sample, max(MIN_FAILURES, _MAX_SCANNED // max(subject_count, 1)))
