"""The rules of an early retry, which ``retry`` and ``recover`` share."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache, partial
from typing import Any, override

from redrive.domain.actor import is_unrestricted_actor, role_of
from redrive.domain.delivery import Disposition, HoldReason
from redrive.domain.handlers import WEBHOOK
from redrive.domain.limits import Breaker, Rate
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.units import SECOND
from redrive.errors import Forbidden
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.reschedule import reschedule
from redrive.ledger.limits import limit_scopes, pauses
from redrive.ledger.limits.destination_state import end_cooldown
from redrive.ledger.tx import Tx
from redrive.operations.bulk.candidates import (
    BulkCandidate,
    Deliveries,
    batches,
    select_unfinished,
)
from redrive.operations.bulk.report import BulkReport
from redrive.operations.bulk.run import BulkBatch, BulkRun, selection_time
from redrive.operations.context import ManagementApis
from redrive.operations.filtering import read_target
from redrive.operations.replays.blocks import NOTHING_LIFTED, LiftedBlocks
from redrive.operations.replays.pacing import DEFAULT_RATE


@dataclass(slots=True)
class _RetryBatch(BulkBatch):
    next_slot_ns: int = 0
    due_times: dict[int, int] = field(default_factory=dict)
    breakers: set[str] = field(default_factory=set)


class EarlyRetry(BulkRun[_RetryBatch]):
    """Makes waiting deliveries due at a bounded rate. A preview assumes that ``lifted`` no longer blocks any."""

    def __init__(
        self,
        ledger: Ledger,
        deliveries: Deliveries,
        actor: str,
        selected_at: int,
        reason: str | None = None,
        *,
        rate: Rate,
        lifted: LiftedBlocks = NOTHING_LIFTED,
    ) -> None:
        super().__init__(ledger, deliveries, actor, selected_at, reason)
        self._rate, self._lifted = rate, lifted
        self._next_slot_ns = self._on_last_attempt = 0
        self._last_due_at: int | None = None
        self._breakers: set[str] = set()

    def run(self) -> BulkReport:
        """Retry the selection, or preview that, and return the totals."""
        totals = self._count(with_effects=self._reason is None)  # effects only inform the decision to retry
        return replace(
            totals,
            rate=str(self._rate),
            last_attempt=self._on_last_attempt,
            last_due_at=self._last_due_at,
            breakers=tuple(sorted(self._breakers)),
        )

    @override
    def _batches(self) -> Iterator[_RetryBatch]:
        for seqs in batches(self._ledger, self._deliveries, self._actor, self._selected_at):
            for batch in self._run_batch(seqs):
                self._next_slot_ns = batch.next_slot_ns
                self._last_due_at = max(batch.due_times.values(), default=self._last_due_at)
                self._on_last_attempt += sum(row.attempts_left == 1 for row in batch.changed)
                self._allow_trials(batch.breakers - self._breakers)
                yield batch

    def _allow_trials(self, destinations: set[str]) -> None:
        self._breakers |= destinations
        if self._reason is not None:
            for destination in destinations:
                self._ledger.transact_sync(
                    partial(end_cooldown, destination=destination, actor=self._actor, reason=self._reason)
                )

    @override
    def _plan(self, tx: Tx, now: int, rows: Sequence[BulkCandidate]) -> _RetryBatch:
        batch, scopes = _RetryBatch(next_slot_ns=max(self._next_slot_ns, now * 1000)), _scope_lookup(tx, now)
        for row in rows:
            if row.disposition > Disposition.LEASED:  # neither waiting nor running
                batch.skipped["dead" if row.disposition == Disposition.DEAD else "finished"] += 1
            elif skip_reason := self._schedule(
                batch, row, scopes(row.handler, row.destination, row.tenant, row.pool), now
            ):
                batch.skipped[skip_reason] += 1
            else:
                batch.changed.append(row)
        return batch

    @override
    def _apply(self, tx: Tx, now: int, batch: _RetryBatch, reason: str) -> None:
        if batch.changed:
            reschedule(tx, now, batch.due_times, actor=self._actor, reason=reason)
            self._audit_batch(tx, now, "deliveries.retried", batch.changed, rate=str(self._rate))

    def _schedule(
        self, batch: _RetryBatch, row: BulkCandidate, scopes: Sequence[limit_scopes.LimitView], now: int
    ) -> str | None:
        """Give a delivery the next time slot, or return the reason to skip it."""
        if skip_reason := _skip_reason(row, scopes, now, self._lifted):
            return skip_reason
        # Tenants share a job or internal destination's circuit breaker. Other destinations belong to one tenant.
        controls_breaker = scopes and (is_unrestricted_actor(self._actor) or row.handler == WEBHOOK)
        if controls_breaker and row.destination not in self._lifted.enabled:  # enabling closes the breaker
            batch.breakers.update(scope.name for scope in scopes if scope.breaker == Breaker.OPEN.label)
        if row.available_at <= now:
            return "awaiting_turn" if row.hold == HoldReason.BLOCKED else "due"
        slot = batch.next_slot_ns // 1000
        # A delivery that is already due within its slot uses it, so that repeating a retry keeps the rate.
        batch.next_slot_ns += self._rate.interval_ns
        if row.available_at <= slot + min(self._rate.interval_ns // 1000, SECOND):
            return "due_sooner"
        batch.due_times[row.seq] = slot
        return None


def retry_selection(
    services: ManagementApis,
    deliveries: str | Iterable[str],
    options: Mapping[str, Any],
    actor: str,
    reason: str | None = None,
    selected_at: int | None = None,
) -> BulkReport:
    """Implement ``retry``, or its preview if there is no ``reason``."""
    target = read_target(deliveries, options, actor)
    rate = retry_rate(services.recovery, options.get("rate"), target.actor)
    if selected_at is None:
        selected_at = selection_time(services.ledger)
    selection = select_unfinished(services, target, selected_at, due=options.get("due", False))
    retry = EarlyRetry(services.ledger, selection, target.actor, selected_at, reason, rate=rate)
    return retry.check_names(retry.run())


def retry_rate(rules: RecoveryRules, requested_rate: Rate | str | None, actor: str) -> Rate:
    """Return the retry rate. The role's maximum caps the default, and a faster explicit rate is refused."""
    rate = Rate.parse(requested_rate) if isinstance(requested_rate, str) else requested_rate or DEFAULT_RATE
    role_limit = rules.ceiling(role_of(actor))
    if role_limit is None or rate.interval_ns >= role_limit.rate.interval_ns:
        return rate
    if requested_rate is None:
        return role_limit.rate
    raise Forbidden(f"the maximum retry rate for {role_of(actor).person} is {role_limit.rate}", param="rate")


def _scope_lookup(tx: Tx, now: int) -> Callable[[str, str, str, str | None], list[limit_scopes.LimitView]]:
    """Return a cached function that lists a delivery's paused, blocked or failing scopes."""
    blocked_scopes = {
        scope.gate: scope
        for scope in (
            *limit_scopes.list_blocked(tx, now),
            *limit_scopes.find_many(tx, now, pauses.paused_scopes(tx, now)),
        )
        if scope.paused or scope.blocked_until_at or scope.breaker == Breaker.OPEN.label
    }

    @cache
    def scopes(handler: str, destination: str, tenant: str, pool: str | None) -> list[limit_scopes.LimitView]:
        names = limit_scopes.delivery_scopes(tx, handler, destination, tenant, pool) if blocked_scopes else []
        return [blocked_scopes[name] for name in names if name in blocked_scopes]

    return scopes


def _skip_reason(
    row: BulkCandidate, scopes: Sequence[limit_scopes.LimitView], now: int, lifted: LiftedBlocks
) -> str | None:
    """Return why a delivery must keep its due time.

    Paused and blocked deliveries are not moved, because their slots would pass and they would all start at once.
    """
    if row.disposition == Disposition.LEASED:
        return "running"
    if row.hold not in (HoldReason.NONE, HoldReason.BLOCKED) and not (
        row.hold == HoldReason.DESTINATION_DISABLED and row.destination in lifted.enabled
    ):
        return "held"
    if any(scope.paused and scope.gate not in lifted.resumed for scope in scopes):
        return "paused"
    if min(row.retry_after_until, row.available_at) > now or any(scope.blocked_until_at for scope in scopes):
        return "retry_after"
    if row.available_at > now and not row.in_backoff:
        return "scheduled"
    return None
