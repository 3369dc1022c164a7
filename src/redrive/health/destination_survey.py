"""The health and backlog of destinations. Classifying is cheap, and only those to display are summarized."""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import replace
from operator import itemgetter
from typing import Final, NamedTuple

from redrive.domain.handlers import WEBHOOK
from redrive.domain.limits import GateKind
from redrive.health import destination_health
from redrive.health.destination_state import (
    DestinationStatus,
    Health,
    classify_health,
    classify_status,
    read_blocks,
    read_destinations,
    read_notable_destinations,
    summarize_failures,
)
from redrive.health.failures.snapshot import CurrentFailures
from redrive.health.situation import DestinationSummary, HealthLevel
from redrive.ledger.limits import pauses
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.stats import load
from redrive.ledger.stats.load import WaitCondition
from redrive.ledger.tables.destinations import REMOVED_SUFFIX
from redrive.ledger.tx import Tx
lazy from redrive.ledger.queries import search

_SAMPLE: Final = 50
"""Number of newest deliveries sampled for a destination's attempt duration and last success."""
_MAX_SAMPLED: Final = 50
"""Number of destinations, worst first, whose attempts are sampled. Health does not depend on the sample."""
_MAX_INSPECTED: Final = 5_000
"""Above this many dead letters, unknown outcomes are not counted, because each dead letter must be inspected."""


class Standing(NamedTuple):
    """A destination's place in the ranking. This is cheaper to build than its summary."""

    order: tuple[int, int, str, str]
    destination: str
    health: Health
    waiting: int
    has_problem: bool


class _Effects(NamedTuple):
    """Dead letters by destination that may have taken effect, and those that only received error responses."""

    unknown: Counter[str]
    error_responses: Counter[str]


class DestinationSurvey:
    """The destinations of one tenant or of all, or the destination ``only``, as one transaction sees them.

    With ``skips_idle``, a survey of all tenants does not read the idle destinations: those that are enabled and have no
    pause, block, failure, unfinished delivery or dead letter.
    """

    def __init__(
        self,
        tx: Tx,
        now: int,
        tenant: str | None,
        *,
        since: int | None = None,
        only: str | None = None,
        skips_idle: bool = False,
    ) -> None:
        self.tx, self.now, self.tenant = tx, now, tenant
        self.skips_idle = skips_idle and tenant is None and only is None
        self.rows = {} if self.skips_idle else read_destinations(tx, tenant, only)
        """The registered destinations, by ID."""
        self.blocks = read_blocks(tx, now, tenant)
        active_pauses = pauses.list_active(tx, now)
        self.paused = {pause.name: pause for pause in active_pauses if pause.kind == GateKind.DESTINATION.label}
        self.failures = CurrentFailures(tx, now, tenant)
        self.failed, self.is_assessed = self.failures.destinations()
        """The failed backlog by destination, and whether all of it was examined."""
        self.stored_assessed = False
        """Whether a worker's snapshot completes ``failed`` for the tenant's registered destinations."""
        if not self.is_assessed and tenant is not None and (stored := self.failures.stored_destinations()):
            self.failed = self.failed | {name: failed for name, failed in stored[0].items() if name in self.rows}
            self.stored_assessed = stored[1]
        owner_tenant = (self.rows[only].tenant or None) if only in self.rows else tenant
        self.live, self.is_truncated = self._count_all() if owner_tenant is None else self._count_tenant(owner_tenant)
        """The (waiting, running) counts by destination, and whether counting stopped early."""
        prefer_index_scans(tx)
        self._dead_filter = DeadLetterFilter(tenant=tenant, destination=only, since=since)
        self.dead = self._count_dead(self._dead_filter)
        """Dead letter counts by destination."""
        if self.skips_idle:
            self.rows = read_notable_destinations(
                tx, {*self.failed, *self.paused, *self.blocks, *self.live, *self.dead}
            )

    def _count_all(self) -> tuple[dict[str, tuple[int, int]], bool]:
        """Count waiting and running deliveries per destination, and report whether the counts were truncated."""
        prefer_index_scans(self.tx)
        counts = {
            destination: (waiting, running)
            for destination, waiting, running in self.tx.rows(sql("overview_live"), (load.MAX_SCANNED + 1,))
        }
        return counts, sum(map(sum, counts.values())) > load.MAX_SCANNED

    def _count_tenant(self, tenant: str) -> tuple[dict[str, tuple[int, int]], bool]:
        """Count one tenant's waiting and running deliveries per destination, and report whether truncated."""
        counts: dict[str, tuple[int, int]] = {}
        is_truncated = False
        for destination, groups in load.group_unfinished_by_destination(self.tx, self.now, tenant).items():
            running = sum(
                groups[kind].count.count for kind in (WaitCondition.RUNNING, WaitCondition.LOST) if kind in groups
            )
            counts[destination] = (sum(group.count.count for group in groups.values()) - running, running)
            is_truncated |= any(group.count.more for group in groups.values())
        return counts, is_truncated

    @property
    def known(self) -> set[str]:
        """Destinations that are registered or have dead or unfinished deliveries."""
        registered = {dst_id for dst_id, row in self.rows.items() if REMOVED_SUFFIX not in row.name}
        in_backoff = {dst_id for dst_id, failed in self.failed.items() if failed.waiting}
        return registered | in_backoff | self.dead.keys() | self.live.keys()

    def rank_skipped(self, destination_ids: Sequence[str]) -> list[Standing]:
        """Read and rank some of the idle destinations."""
        if destination_ids:
            self.rows |= read_notable_destinations(self.tx, destination_ids)
        return self.rank(destination_ids)

    def rank(self, destination_ids: Iterable[str]) -> list[Standing]:
        """Classify destinations and order them by health level, then by dead letters plus waiting deliveries."""
        standings = []
        for destination in destination_ids:
            row, failed = self.rows.get(destination), self.failed.get(destination)
            is_shared = self.tenant is not None and row is None  # so only the tenant's own failures are shown
            pause = None if is_shared else self.paused.get(destination)
            health = classify_health(self.now, row, pause, self.blocks.get(destination), failed)
            backoff, waiting = 0 if failed is None else failed.waiting, self.live.get(destination, (0,))[0]
            waiting = max(waiting, backoff) if self.is_truncated else waiting
            dead = self.dead[destination]
            # Rank failing destinations by affected deliveries, whether or not the circuit breaker has opened yet.
            names = (destination, "") if row is None else (row.name, row.tenant)
            order = (-min(health[0], HealthLevel.BREAKER), -dead - waiting, *names)
            standings.append(Standing(order, destination, health, waiting, bool(health[0] or dead or backoff)))
        standings.sort(key=itemgetter(0))
        return standings

    def status(self, standing: Standing) -> DestinationStatus:
        """Return the status under which a ranked destination is listed."""
        failed = self.failed.get(standing.destination)
        backoff = 0 if failed is None else failed.waiting
        return classify_status(standing.health[0], backoff, assessed=self._is_assessed(standing.destination))

    def _is_assessed(self, destination: str) -> bool:
        return self.is_assessed or (self.stored_assessed and destination in self.rows)

    def summarize(self, standings: Sequence[Standing]) -> list[DestinationSummary]:
        """Build the summaries of ranked destinations, with counts of the dead letters that may have taken effect."""
        effects = self._count_effects()
        summaries = [self._summarize_destination(standing, effects) for standing in standings]
        return [*map(self._add_sample, summaries[:_MAX_SAMPLED]), *summaries[_MAX_SAMPLED:]]

    def _count_dead(self, filters: DeadLetterFilter) -> Counter[str]:
        totals = Counter[str]()
        for group in search.count_dead(self.tx, filters):
            totals[group.destination] += group.count
        return totals

    def _count_effects(self) -> _Effects | None:
        if self.dead.total() > _MAX_INSPECTED:
            return None
        unknown = self._count_dead(replace(self._dead_filter, ambiguous=True))
        error_filter = replace(self._dead_filter, handler=WEBHOOK, ambiguous=True, response_lost=False)
        return _Effects(unknown, self._count_dead(error_filter) if unknown else Counter())

    def _summarize_destination(self, standing: Standing, effects: _Effects | None) -> DestinationSummary:
        destination, (status, since, until, reason) = standing.destination, standing.health
        row, failed = self.rows.get(destination), self.failed.get(destination)
        return DestinationSummary(
            destination=destination,
            name=row.name if row is not None else destination,
            tenant=None if row is None else row.tenant,
            does=status,
            since_at=since,
            until_at=until,
            why=reason,
            changed_at=None if row is None else row.updated_at,
            answers=None if failed is None else summarize_failures(failed),
            waits=standing.waiting,
            running=self.live.get(destination, (0, 0))[1],
            more=self.is_truncated,
            total=self.dead[destination],
            tested_at=None if failed is None else failed.tested_at,
            in_doubt=None if effects is None else effects.unknown[destination],
            error_responses=0 if effects is None else effects.error_responses[destination],
            failure_state=None if failed is None else failed.state,
            backoff=0 if failed is None else failed.waiting,
            partial=failed is not None and failed.partial,
            assessed=self._is_assessed(destination),
        )

    def _add_sample(self, health: DestinationSummary) -> DestinationSummary:
        """Add the duration and last success of a destination's recent attempts to its summary."""
        if self.tenant is not None and health.tenant is None:  # tenants can share an unregistered destination
            return health
        attempts = destination_health.recent_attempts(self.tx, health.destination, _SAMPLE, 0)
        sample = destination_health.summarize_attempts(attempts)
        if health.answers is None:
            return replace(health, answers=sample)
        succeeded_at = sample.succeeded_at or (None if health.tenant is None else health.answers.succeeded_at)
        responses = replace(health.answers, looked=sample.looked, succeeded_at=succeeded_at, most_us=sample.most_us)
        return replace(health, answers=responses)
