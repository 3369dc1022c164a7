"""Queries behind the overview page: the main problem, destination health and dead-letter counts.

All queries are bounded and use one snapshot. If a tenant is given, other tenants' work is neither read nor counted.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from redrive.domain.gates import Breaker, GateKind
from redrive.domain.handlers import WEBHOOK
from redrive.domain.ports import LIVE_US
from redrive.domain.release import ReplayState
from redrive.insight import destination_health as answered
from redrive.insight.destination_health import ResponseSummary, TimeBucket
from redrive.insight.situation import DestinationSummary, HealthLevel, OverallStatus, SystemSummary
from redrive.insight.stuck import LONG_US, stuck, unserved
from redrive.ledger.base import Ledger
from redrive.ledger.limits import gates, pauses
from redrive.ledger.limits.gates import GateView
from redrive.ledger.limits.pauses import gate_of
from redrive.ledger.queries import search
from redrive.ledger.queries.filters import DeadLetterFilter
from redrive.ledger.records import NONE, Count, DeadLetterCount, PauseView
from redrive.ledger.statements import ledger_now, sql, steady
from redrive.ledger.stats import fleet, load
from redrive.ledger.stats.load import WaitCondition
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tables import redrives
from redrive.ledger.tables.destinations import DestinationRow
from redrive.ledger.tx import Tx

_SAMPLE: Final = 50
"""Number of newest deliveries sampled to assess a destination's health."""
_BACKLOG_SAMPLE: Final = 500
"""Larger sample size, used when the newest deliveries have not been attempted yet."""
_HISTORY: Final = 3_000
"""Number of deliveries sampled for a history chart."""
_MAX_ASSESSED: Final = 100
"""Maximum number of destinations assessed. Those with the most dead and waiting deliveries come first."""
_RECHECKED: Final = 2
"""Number of worst destinations that are reassessed with the larger history sample."""
_MAX_INSPECTED: Final = 5_000
"""Above this many dead letters, unknown outcomes are not counted, because each dead letter must be inspected."""
_MAX_COUNT: Final = 10_000
"""Cap on the count of dead letters older than the time window."""
_ALL_TIME: Final = 0


class Overview:
    """System and destination health. Methods block; from a coroutine, use ``asyncio.to_thread``."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def situation(self, window_us: int, *, tenant: str | None = None) -> SystemSummary:
        """Return the status of all work or of one tenant, with dead letters of the last ``window_us`` microseconds."""
        estimate = self._ledger.estimate()

        def query(tx: Tx) -> SystemSummary:
            now = ledger_now(tx, estimate)
            return _Snapshot(tx, now, tenant, now - window_us).situation()

        return self._ledger.read_sync(query)

    def destinations(self, *, tenant: str | None = None, only: str | None = None) -> tuple[DestinationSummary, ...]:
        """Return the health and open dead-letter counts of every destination (or of ``only``), worst first."""
        estimate = self._ledger.estimate()

        def query(tx: Tx) -> tuple[DestinationSummary, ...]:
            look = _Snapshot(tx, ledger_now(tx, estimate), tenant, _ALL_TIME, only)
            wanted = look.known if only is None else [only]
            return tuple(look.standings(wanted))

        return self._ledger.read_sync(query)

    def unserved(self) -> tuple[str, ...]:
        """Return the handlers that have waiting deliveries but no running worker."""
        estimate = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: unserved(tx, ledger_now(tx, estimate)))

    def history(
        self, destination: str, window_us: int, count: int = 36, *, failing_since_at: int | None = None
    ) -> tuple[ResponseSummary, tuple[TimeBucket, ...]]:
        """Summarize a destination's attempts in the last ``window_us`` microseconds.

        Also returns ``count`` chart buckets, which cover the most recent, relevant part of the window.
        """
        estimate = self._ledger.estimate()

        def query(tx: Tx) -> tuple[ResponseSummary, tuple[TimeBucket, ...]]:
            now = ledger_now(tx, estimate)
            steady(tx)
            attempts = answered.ended(tx, destination, _HISTORY, now - window_us)
            drawn = answered.drawn(attempts, now, failing_since_at, window_us)
            return answered.answers(attempts), answered.slices(attempts, now - drawn, now, count)

        return self._ledger.read_sync(query)

    def replay_history(self, redrive: int, reached: int) -> tuple[int, list[tuple[int, bool]]]:
        """Return the recent sending history of a replay.

        Args:
            redrive: The replay's sequence number.
            reached: The last dead letter that the replay has processed.

        Returns:
            The time from which the history is complete, and ``(sent at, failed again)`` pairs, oldest first.
        """

        def query(tx: Tx) -> tuple[int, list[tuple[int, bool]]]:
            steady(tx)
            rows = tx.rows(sql("overview_went_out"), (redrive, reached, _HISTORY))
            found = sorted((at, state == "failed") for at, state in rows)
            return found[0][0] if len(found) == _HISTORY else 0, found

        return self._ledger.read_sync(query)


class _Snapshot:
    def __init__(self, tx: Tx, now: int, tenant: str | None, since: int, only: str | None = None) -> None:
        self.tx, self.now, self.tenant, self.since = tx, now, tenant, since
        self.rows = {row.destination_id: row for row in registry.listed(tx, tenant)}
        self.gates = {view.name: view for view in gates.every(tx, now) if view.kind == GateKind.DESTINATION.label}
        self.pauses = pauses.in_force(tx, now)
        whose = self.rows[only].tenant if only in self.rows else tenant
        self.live, self.more = self._count_all() if whose is None else self._count_tenant(whose)
        steady(tx)
        self.dead: dict[str, dict[str, int]] = {}
        self.newest: dict[str, int] = {}
        self.chosen = DeadLetterFilter(tenant=tenant, destination=only, since=since or None)
        for one in search.count_dead(tx, self.chosen):
            by_category = self.dead.setdefault(one.destination, {})
            by_category[one.category] = by_category.get(one.category, 0) + one.count
            self.newest[one.destination] = max(self.newest.get(one.destination, 0), one.newest_at)

    def _count_all(self) -> tuple[dict[str, tuple[int, int]], bool]:
        """Count waiting and running deliveries per destination, and report whether the counts were truncated."""
        steady(self.tx)
        found = {one: (waits, runs) for one, waits, runs in self.tx.rows(sql("overview_live"), (load.LOOKED + 1,))}
        return found, sum(map(sum, found.values())) > load.LOOKED

    def _count_tenant(self, tenant: str) -> tuple[dict[str, tuple[int, int]], bool]:
        """Count one tenant's waiting and running deliveries per destination, and report whether truncated."""
        found: dict[str, tuple[int, int]] = {}
        more = False
        for one, live in load.live_by_destination(self.tx, self.now, tenant).items():
            runs = sum(live[what].count.count for what in (WaitCondition.RUNNING, WaitCondition.LOST) if what in live)
            found[one] = (sum(some.count.count for some in live.values()) - runs, runs)
            more |= any(some.count.more for some in live.values())
        return found, more

    @property
    def known(self) -> set[str]:
        """Destinations that are registered or have dead or unfinished deliveries."""
        return {one for one, row in self.rows.items() if not row.removed} | self.dead.keys() | self.live.keys()

    def situation(self) -> SystemSummary:
        known = self.standings(self.known)
        shown = [one for one in known if one.does or one.total]
        lately = [one.answers.succeeded_at for one in known if one.answers and one.answers.succeeded_at]
        working = self.tx.rows(sql("figures_fleet"), (self.now - LIVE_US, load.WORKERS))
        seen = [row[6] for row in self.tx.rows(sql("workers_seen"), (self.now - LIVE_US, load.WORKERS))]
        everything = next((pause for pause in self.pauses if pause.kind == GateKind.ALL.label), None)
        overall = fleet.due(self.tx, self.now) if self.tenant is None else None
        due, kept_back, oldest, running, accepted, unserved = self._work(overall)
        # Finding a stuck delivery scans unfinished deliveries again, so do it only if one can exist.
        long = due.count > 0 and (kept_back or (oldest or 0) >= LONG_US)
        found = SystemSummary(
            now_at=self.now,
            since_at=self.since,
            cause=OverallStatus.FINE,
            due=due,
            oldest_due_us=oldest,
            startable=None if overall is None else overall.startable,
            running=running,
            workers=len(working),
            slots=sum(slots for _, slots in working),
            seen_at=min(seen, default=None),
            pause=everything,
            unserved=unserved,
            standings=tuple(shown),
            others=len(self.known - {one.destination for one in shown} - {""}),
            pauses=tuple(pause for pause in self.pauses if self._is_relevant(pause)),
            stuck=stuck(self.tx, self.now, self.tenant) if long else None,
            accepted_at=self._accepted_at(),
            delivered_at=max(lately, default=None),
            unreleased=not working and self._replay_running(),
            dead_before=NONE
            if self.dead
            else search.glance_count(self.tx, replace(self.chosen, since=None), _MAX_COUNT),
        )
        return replace(found, cause=_cause(found, accepted=accepted))

    def _replay_running(self) -> bool:
        """Return whether a replay is running. With a tenant, only replays limited to that tenant count."""
        going = [one for one, state in self.tx.rows(sql("redrive_live")) if state == ReplayState.RELEASING]
        whose = (set(redrives.found(self.tx, one).shown.get("tenants", ())) for one in going)
        return any(self.tenant is None or tenants == {self.tenant} for tenants in whose)

    def _accepted_at(self) -> int | None:
        if self.tenant is None:
            newest = self.tx.rows(sql("overview_accepted"))
        else:
            newest = self.tx.rows(sql("overview_accepted_tenant"), (self.tenant,))
        return newest[0][0] if newest else None

    def _is_relevant(self, pause: PauseView) -> bool:
        """Return whether a non-global pause affects the work being viewed."""
        if pause.kind == GateKind.ALL.label:
            return False
        own = pause.name in self.rows if pause.kind == GateKind.DESTINATION.label else False
        return self.tenant is None or own or (pause.kind, pause.name) == (GateKind.TENANT.label, self.tenant)

    def _work(self, overall: fleet.DueView | None) -> tuple[Count, bool, int | None, Count, bool, tuple[str, ...]]:
        """Summarize unfinished work from ``overall``, or the tenant's work if that is None.

        Returns the due count, whether any due delivery is blocked, the longest wait, the running count, whether
        anything was ever accepted, and the handlers without a worker.
        """
        if overall is not None:
            every = Count(overall.due.count + overall.kept_back.count, overall.due.more or overall.kept_back.more)
            accepted = self.tx.rows(sql("figures_span"))[0][0] is not None
            return (
                every,
                overall.kept_back.count > 0,
                overall.oldest_due_us,
                Count(overall.leased),
                accepted,
                unserved(self.tx, self.now),
            )
        found = load.live(self.tx, self.now, tenant=self.tenant)
        due = [found[what] for what in (WaitCondition.DUE, WaitCondition.SOLO) if what in found]
        running = found[WaitCondition.RUNNING].count if WaitCondition.RUNNING in found else NONE
        count = Count(sum(some.count.count for some in due), any(some.count.more for some in due))
        oldest = min((some.at for some in due), default=None)
        accepted = bool(self.tx.rows(sql("why_known"), (self.tenant,))[0][1])
        return count, False, None if oldest is None else self.now - oldest, running, accepted, ()

    def standings(self, wanted: Iterable[str]) -> list[DestinationSummary]:
        """Return the health of the given destinations, worst first."""
        order = sorted(
            wanted, key=lambda one: (-sum(self.dead.get(one, {}).values()), -self.live.get(one, (0,))[0], one)
        )
        found = [self._standing(one, judged=index < _MAX_ASSESSED) for index, one in enumerate(order)]
        if sum(sum(one.values()) for one in self.dead.values()) <= _MAX_INSPECTED:
            doubted = _by_destination(search.count_dead(self.tx, replace(self.chosen, ambiguous=True)))
            applied = _by_destination(search.count_dead(self.tx, self.chosen, applied=True))
            found = [replace(one, in_doubt=doubted[one.destination], applied=applied[one.destination]) for one in found]
            if doubted:
                answered = replace(self.chosen, handler=WEBHOOK, ambiguous=True, response_lost=False)
                errors = _by_destination(search.count_dead(self.tx, answered))
                found = [replace(one, error_responses=errors[one.destination]) for one in found]
        # A longer history can show that one of the worst has recovered, which moves another up.
        rechecked: set[str] = set()
        while True:
            # Rank failing destinations by affected deliveries, whether or not the circuit breaker has opened yet.
            found.sort(key=lambda one: (-min(one.does, HealthLevel.BREAKER), -one.total - one.waits, one.name))
            worst = {one.destination for one in found[:_RECHECKED]} - rechecked
            if not worst:
                return found
            found = [self._recheck(one) if one.destination in worst else one for one in found]
            rechecked |= worst

    def _recheck(self, one: DestinationSummary) -> DestinationSummary:
        """Reassess a failing destination with a larger sample, which includes the first failure and older retries."""
        if one.does < HealthLevel.BREAKER or one.answers is None:
            return one
        again = self._standing(one.destination, judged=True, deliveries=_HISTORY)
        return replace(again, in_doubt=one.in_doubt, applied=one.applied, error_responses=one.error_responses)

    def _standing(self, destination: str, *, judged: bool, deliveries: int = _SAMPLE) -> DestinationSummary:
        row, gate = self.rows.get(destination), self.gates.get(destination)
        # Tenants can share an unregistered destination, so its attempts are hidden from a single tenant.
        asked = judged and (self.tenant is None or row is not None)
        waits, running = self.live.get(destination, (0, 0))
        seen = answered.answers(answered.ended(self.tx, destination, deliveries, 0)) if asked else None
        if seen is not None and waits and deliveries < _BACKLOG_SAMPLE and seen.looked < answered.IN_A_ROW:
            # The newest deliveries have not been attempted yet, so sample older ones too.
            seen = answered.answers(answered.ended(self.tx, destination, _BACKLOG_SAMPLE, 0))
        tested_at = None if row is None or seen is None else self._recovered_at(destination, seen)
        does, since, until, why = self._health(destination, row, gate, seen, works=tested_at is not None)
        return DestinationSummary(
            destination=destination,
            name=row.name if row is not None else destination,
            tenant=None if row is None else row.tenant,
            does=does,
            since_at=since,
            until_at=until,
            why=why,
            changed_at=None if row is None else row.updated_at,
            answers=seen,
            waits=waits,
            running=running,
            more=self.more,
            dead=self.dead.get(destination, {}),
            newest_dead_at=self.newest.get(destination),
            tested_at=tested_at,
        )

    def _recovered_at(self, destination: str, seen: ResponseSummary) -> int | None:
        """Return the time of the last test, if it succeeded after the last failure and configuration change."""
        if seen.failing_since_at is None or seen.last_failure_at is None:
            return None
        tested = registry.last_test(self.tx, destination, seen.last_failure_at)
        if tested is None or not tested.works:
            return None
        changed = self.tx.rows(sql("audit_newest"), (destination, "destination.change", tested.at))
        return None if changed else tested.at

    def _health(
        self,
        destination: str,
        row: DestinationRow | None,
        gate: GateView | None,
        seen: ResponseSummary | None,
        *,
        works: bool,
    ) -> tuple[HealthLevel, int | None, int | None, str | None]:
        """Return a destination's health state, its start and end times, and its reason.

        ``works`` means that a test succeeded. Earlier failures are then ignored, as is an open circuit breaker, which
        the next delivery will close.
        """
        if self.tenant is not None and row is None:  # possibly shared with other tenants, so hide its health
            return HealthLevel.WORKS, None, None, None
        if row is not None and not row.enabled:
            return HealthLevel.DISABLED, row.disabled_at, row.probe_at, row.disabled_why
        for pause in self.pauses:
            if gate_of(pause) == (GateKind.DESTINATION, destination):
                return HealthLevel.PAUSED, pause.paused_at, pause.until_at, f"{pause.actor}: {pause.reason}"
        if not works and gate is not None and gate.breaker != Breaker.CLOSED.label:
            return HealthLevel.BREAKER, gate.breaker_since_at, gate.breaker_until_at, None
        if not works and seen is not None and seen.failing_since_at is not None:
            return HealthLevel.FAILS, seen.failing_since_at, None, None
        if gate is not None and gate.blocked_until_at is not None:
            return HealthLevel.BLOCKED, gate.blocked_at, gate.blocked_until_at, gate.blocked_why
        return HealthLevel.WORKS, None, None, None


def _by_destination(counts: Iterable[DeadLetterCount]) -> Counter[str]:
    found = Counter[str]()
    for one in counts:
        found[one.destination] += one.count
    return found


def _cause(found: SystemSummary, *, accepted: bool) -> OverallStatus:
    if not accepted:
        return OverallStatus.EMPTY
    if not found.workers and (found.due.count or found.unreleased):
        return OverallStatus.NO_WORKER
    if found.pause is not None:
        return OverallStatus.PAUSED
    if found.unserved and found.workers:
        return OverallStatus.UNSERVED
    worst = found.worst
    if worst is not None and worst.does >= HealthLevel.BREAKER:
        return OverallStatus.FAILING
    if worst is not None and worst.does and (worst.waits or (worst.does >= HealthLevel.PAUSED and worst.total)):
        return OverallStatus.KEPT_BACK
    if found.stuck is not None or found.pauses:
        return OverallStatus.WAITS
    return OverallStatus.DYING if found.dead else OverallStatus.FINE
