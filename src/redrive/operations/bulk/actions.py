"""Retry or cancel many unfinished deliveries. A preview runs the same rules as the action, without writing."""

import json
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from typing import Final

from redrive.access import lookup
from redrive.access.declaration import BY_EVENT_TYPE, operation
from redrive.domain.actor import Role, is_unrestricted_actor, role_of
from redrive.domain.delivery import Disposition, HoldReason
from redrive.domain.effect import Ambiguity, EffectVerdict
from redrive.domain.handlers import QUEUE_PREFIX, WEBHOOK
from redrive.domain.limits import Breaker, Gate, GateKind, Rate
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.text import plural
from redrive.domain.units import SECOND
from redrive.domain.values import check_label, check_reason
from redrive.errors import Conflict, Forbidden
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.cancel import LockedDelivery, cancel, followers_first
from redrive.ledger.lifecycle.continuation import close_audited, find_continuations, find_open_dead_letters
from redrive.ledger.lifecycle.reschedule import reschedule
from redrive.ledger.limits import limit_scopes, pauses, scope_names
from redrive.ledger.queries.ambiguity import assess_effects
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.statements import ledger_now, prefer_index_scans, sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.audit_tenants import tenant_of_deliveries
from redrive.ledger.tables.replay_plans import DeadLetterStatus
from redrive.ledger.tx import Tx, int_array
from redrive.operations.bulk.candidates import (
    BATCH_SIZE,
    BulkCandidate,
    Deliveries,
    batches,
    describe,
    load,
    names_work,
    validate,
)
from redrive.operations.bulk.report import BulkReport
from redrive.operations.replays.blocks import NOTHING_LIFTED, LiftedBlocks
from redrive.operations.replays.pacing import DEFAULT_RATE

_SAMPLE_SIZE: Final = 5


class Bulk:
    """Retry or cancel unfinished deliveries by ID or filter. Available as ``app.bulk``.

    Every method requires the operator role. Changes are committed and audited in batches, so repeat an interrupted call
    to finish it. Methods block. In a coroutine, call them with ``asyncio.to_thread``.
    """

    def __init__(self, ledger: Ledger, rules: RecoveryRules | None = None) -> None:
        self._ledger = ledger
        self._rules = rules or RecoveryRules()

    @operation(Role.OPERATOR, "retry deliveries", BY_EVENT_TYPE, changes=False)
    def preview_retry(
        self, deliveries: Deliveries, *, rate: Rate | str | None = None, actor: str = "library"
    ) -> BulkReport:
        """Report the effect of :meth:`retry` with the same arguments, without changing anything."""
        return _BulkRun(self._ledger, deliveries, actor, rate=retry_rate(self._rules, rate, actor)).report()

    @operation(Role.OPERATOR, "retry deliveries", BY_EVENT_TYPE)
    def retry(
        self,
        deliveries: Deliveries,
        *,
        reason: str,
        rate: Rate | str | None = None,
        actor: str = "library",
        seen: BulkReport | None = None,
    ) -> BulkReport:
        """Move the next attempt of deliveries in backoff forward, oldest first. No extra attempt is granted.

        Deliveries that are paused, held or waiting for a Retry-After delay are skipped, and limits still apply. An open
        circuit breaker sends its trial delivery immediately.

        Args:
            deliveries: A ``DeliveryFilter`` or a list of delivery IDs.
            reason: Explanation for the audit log.
            rate: Rate at which the deliveries become due. Defaults to ``10/s``, or the actor's maximum if lower.
            actor: User to authorize and record in the audit log.
            seen: Result of :meth:`preview_retry`. Deliveries accepted after that preview are not changed.

        Raises:
            Forbidden: The rate exceeds the replay rate limit of the actor's role.
            NotFound: An ID, or a name in the filter, is unknown. Nothing is changed.
        """
        check_reason(reason)
        return _BulkRun(
            self._ledger, deliveries, actor, rate=retry_rate(self._rules, rate, actor), reason=reason
        ).report(seen)

    @operation(Role.OPERATOR, "cancel deliveries", BY_EVENT_TYPE, changes=False)
    def preview_cancel(self, deliveries: Deliveries, *, actor: str = "library") -> BulkReport:
        """Report the effect of :meth:`cancel` with the same arguments, without changing anything."""
        return _BulkRun(self._ledger, deliveries, actor).report()

    @operation(Role.OPERATOR, "cancel deliveries", BY_EVENT_TYPE)
    def cancel(
        self, deliveries: Deliveries, *, reason: str, actor: str = "library", seen: BulkReport | None = None
    ) -> BulkReport:
        """Cancel deliveries permanently. A running delivery is cancelled when its attempt ends, unless it succeeds.

        IDs, and filters with a key, also close dead letters and cancel corrections and replacements. Other filters
        close the dead letters that a running or halted replay has yet to send, and count the others in ``skipped``.

        Args:
            deliveries: A ``DeliveryFilter`` or a list of delivery IDs.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.
            seen: Result of :meth:`preview_cancel`. Deliveries accepted after that preview are not cancelled.

        Raises:
            Conflict: More deliveries match than ``seen`` counted, and nothing is changed. Also raised, after
                cancelling the unfinished deliveries, if closing the dead letters needs approval.
            NotFound: An ID, or a name in the filter, is unknown. Nothing is changed.
        """
        check_reason(reason)
        needs_preview = seen is not None or self._rules.approve_discard_over is not None
        preview = _BulkRun(self._ledger, deliveries, actor).report(seen) if needs_preview else BulkReport(0)
        if seen is not None and preview.count > seen.count:
            raise Conflict(
                "more deliveries match than the preview showed",
                param="deliveries",
                hint="nothing was cancelled; review a new preview and try again",
            )
        may_close = not self._rules.discard_needs_approval(preview.dead_letters)
        report = _BulkRun(self._ledger, deliveries, actor, reason=reason, may_close=may_close).report(seen)
        if not may_close:
            raise Conflict(
                f"cancelled {plural(report.count, 'unfinished delivery')}, but closing "
                f"{plural(preview.dead_letters, 'dead letter')} needs a second person's approval",
                param="approval",
                hint="pause any replay that is sending them, ask an approver to run redrive dead approve-discard with "
                "the same IDs or filters, then cancel them with --dead",
            )
        return report


def retry_rate(rules: RecoveryRules, requested_rate: Rate | str | None, actor: str) -> Rate:
    """Return the retry rate. The role's maximum caps the default, and a faster explicit rate is refused."""
    rate = Rate.parse(requested_rate) if isinstance(requested_rate, str) else requested_rate or DEFAULT_RATE
    role_limit = rules.ceiling(role_of(actor))
    if role_limit is None or rate.interval_ns >= role_limit.rate.interval_ns:
        return rate
    if requested_rate is None:
        return role_limit.rate
    raise Forbidden(f"the maximum retry rate for {role_of(actor).person} is {role_limit.rate}", param="rate")


def run_retry(
    ledger: Ledger,
    filters: Deliveries,
    actor: str,
    rate: Rate,
    selected_at: int,
    *,
    reason: str | None = None,
    lifted: LiftedBlocks = NOTHING_LIFTED,
) -> BulkReport:
    """Retry the matching deliveries accepted by ``selected_at``, for a caller that has checked the filters' names.

    Without a ``reason``, only preview the retry, as if ``lifted`` no longer blocked any delivery.
    """
    run = _BulkRun(ledger, filters, actor, rate=rate, reason=reason, lifted=lifted)
    return run.report(BulkReport(selected_at), check_names=False)


def end_cooldown(tx: Tx, now: int, *, destination: str, actor: str, reason: str) -> None:
    """Allow a trial delivery. Closing the breaker would waste the backlog's attempts if the fix did not work."""
    if tx.run(sql("breaker_end_cooldown"), (destination, now)):
        target = str(Gate(GateKind.DESTINATION, destination))
        append_audit(tx, now, actor, "gate.trial_requested", target, reason)


@dataclass(slots=True)
class _Batch:
    """The decisions of one transaction. They are counted after it commits, because a transaction can be repeated."""

    next_slot_ns: int = 0
    changed: list[BulkCandidate] = field(default_factory=list)
    skipped: Counter[str] = field(default_factory=Counter)
    due_times: dict[int, int] = field(default_factory=dict)
    breakers: set[str] = field(default_factory=set)
    dead_letters: list[DeadLetterStatus] = field(default_factory=list)
    followed: set[int] = field(default_factory=set)
    """The deliveries whose continuations were looked up."""
    continuations: dict[int, str] = field(default_factory=dict)
    """The IDs of their continuations, by seq."""


class _BulkRun:
    """One pass over a selection: a retry if it has a ``rate``, or else a cancellation. Previews have no ``reason``."""

    def __init__(
        self,
        ledger: Ledger,
        deliveries: Deliveries,
        actor: str,
        *,
        rate: Rate | None = None,
        reason: str | None = None,
        lifted: LiftedBlocks = NOTHING_LIFTED,
        may_close: bool = True,
    ) -> None:
        """Prepare a retry if ``rate`` is given, or else a cancellation. Without a ``reason``, it is only a preview."""
        check_label(actor, "actor")
        self._ledger, self._deliveries = ledger, validate(deliveries)
        if isinstance(filters := self._deliveries, DeliveryFilter):
            self._deliveries = ledger.read_sync(lambda tx: lookup.restrict_filters(tx, actor, filters))
        self._actor, self._rate, self._reason, self._lifted = actor, rate, reason, lifted
        self._next_slot_ns = self._as_of = 0
        """The due time for the next retried delivery, and the time (microseconds) at which the selection was made."""
        self._ids = None if isinstance(self._deliveries, DeliveryFilter) else set(self._deliveries)
        self._may_close, self._names_work = may_close, names_work(self._deliveries)
        self._continuations: dict[int, str] = {}

    def report(self, preview: BulkReport | None = None, *, check_names: bool = True) -> BulkReport:
        """Process every batch and return the totals.

        The run is a retry if it has a rate, and otherwise a cancellation. Without a reason, it changes nothing.
        ``preview`` is an earlier report, and excludes the deliveries accepted since then from a filter's matches.
        """
        as_of = (
            preview.selected_at
            if preview
            else self._ledger.read_sync(lambda tx: ledger_now(tx, self._ledger.estimate()))
        )
        self._as_of = as_of
        destinations, skipped, breakers, sample = Counter[str](), Counter[str](), set[str](), list[str]()
        tenants, event_types, running, last_attempt = Counter[str](), Counter[str](), 0, 0
        # Reading every attempt is slow, and only informs the decision to retry.
        counts_effects, effects = self._reason is None or self._rate is None, Counter[str]()
        last_due_at, dead_letters = None, 0
        for batch in self._batches(as_of):
            self._next_slot_ns = batch.next_slot_ns
            if self._reason is not None:
                for destination in batch.breakers - breakers:
                    self._ledger.transact_sync(
                        partial(end_cooldown, destination=destination, actor=self._actor, reason=self._reason)
                    )
            breakers |= batch.breakers
            skipped += batch.skipped
            dead_letters += len(batch.dead_letters)
            sample += [row.id for row in batch.changed[: _SAMPLE_SIZE - len(sample)]]
            last_due_at = max(batch.due_times.values(), default=last_due_at)
            if counts_effects and batch.changed:
                effects += self._ledger.read_sync(partial(_count_effects, rows=batch.changed))
            event_types.update(row.event_type for row in batch.changed if row.event_type)
            for row in batch.changed:
                destinations[row.destination] += 1
                tenants[row.tenant] += 1
                running += row.disposition == Disposition.LEASED
                last_attempt += row.attempts_left == 1 and row.seq in batch.due_times
        if check_names and not destinations and not skipped:
            self._ledger.read_sync(self._check_names)
        ambiguities = {kind.value: effects[kind] for kind in Ambiguity if effects[kind]}
        return BulkReport(
            selected_at=as_of,
            count=destinations.total(),
            destinations=dict(destinations.most_common()),
            skipped=dict(skipped.most_common()),
            sample=tuple(sample),
            ambiguous=sum(ambiguities.values()) - effects[Ambiguity.IDEMPOTENT] if counts_effects else None,
            ambiguities=ambiguities,
            applied=effects[EffectVerdict.APPLIED] if counts_effects else None,
            running=running,
            last_attempt=last_attempt,
            rate=str(self._rate) if self._rate else None,
            last_due_at=last_due_at,
            breakers=tuple(sorted(breakers)),
            tenants=dict(tenants.most_common()),
            event_types=dict(event_types.most_common()),
            dead_letters=dead_letters,
        )

    def _batches(self, as_of: int) -> Iterator[_Batch]:
        """Preview or apply the bulk action to the selection in batches, and then to its continuations."""
        followed = set[int]()
        selected = batches(self._ledger, self._deliveries, self._actor, as_of, with_dead=self._rate is None)
        selected = selected if self._rate else followers_first(self._ledger, selected, BATCH_SIZE)
        while seqs := next(selected, None) or sorted(self._continuations.keys() - followed)[:BATCH_SIZE]:
            for batch in self._run_batch(seqs):
                followed |= batch.followed | (self._continuations.keys() & seqs)
                self._continuations |= batch.continuations
                yield batch

    def _run_batch(self, seqs: Sequence[int]) -> Iterator[_Batch]:
        """Preview or apply the bulk action, and then handle the rows that were locked one at a time."""
        if self._reason is None:  # a preview
            yield self._ledger.read_sync(partial(self._plan_batch, now=self._as_of, seqs=seqs))
            return
        batch, contended = self._ledger.transact_sync(partial(self._change_unlocked, seqs=seqs))
        yield batch
        for seq in contended:  # waiting for a row while holding others could deadlock with a worker
            yield self._ledger.transact_sync(partial(self._change_one, seq=seq))

    def _change_unlocked(self, tx: Tx, now: int, seqs: Sequence[int]) -> tuple[_Batch, list[int]]:
        """Apply the action to the rows that can be locked at once. Also return the seqs of the others."""
        prefer_index_scans(tx)
        locked = {seq for (seq,) in tx.rows(sql("bulk_lock"), (int_array(tx, seqs),))}
        return self._change(tx, now, sorted(locked)), [seq for seq in seqs if seq not in locked]

    def _change_one(self, tx: Tx, now: int, seq: int) -> _Batch:
        """Wait for one delivery's row lock, then retry or cancel it."""
        tx.rows(sql("standing"), (seq,))
        return self._change(tx, now, [seq])

    def _change(self, tx: Tx, now: int, seqs: Sequence[int]) -> _Batch:
        """Retry the eligible deliveries if a rate is set, or else cancel them, and write an audit entry."""
        batch = self._plan_batch(tx, now, seqs)
        close_audited(tx, now, batch.dead_letters, self._actor, self._reason or "", describe(self._deliveries))
        unfinished = [row for row in batch.changed if row.disposition != Disposition.DEAD]
        if not unfinished:
            return batch
        details = {"deliveries": len(unfinished), "selection": describe(self._deliveries)}
        if self._rate:
            reschedule(tx, now, batch.due_times, actor=self._actor, reason=self._reason)
            action, details["rate"] = "deliveries.retried", str(self._rate)
        else:
            states = [
                LockedDelivery(row.seq, row.disposition, row.generation, row.fence, row.cancel_requested)
                for row in unfinished
            ]
            cancel(tx, now, states, self._actor, self._reason)
            action = "deliveries.cancelled"
        target = unfinished[0].id if len(unfinished) == 1 else "deliveries"
        tenant = tenant_of_deliveries(tx, (row.seq for row in unfinished))
        append_audit(tx, now, self._actor, action, target, self._reason, None, json.dumps(details), tenant=tenant)
        return batch

    def _plan_batch(self, tx: Tx, now: int, seqs: Sequence[int]) -> _Batch:
        """Decide which deliveries the bulk retry or cancellation changes, and count the reasons for skips.

        ``seqs`` are the deliveries' sequence numbers. The run is a retry if it has a rate, and otherwise a
        cancellation.
        """
        rows = [row for row in load(tx, seqs, self._actor) if self._was_selected(row)]
        batch = _Batch(max(self._next_slot_ns, now * 1000))
        if is_unrestricted_actor(self._actor):
            batch.skipped["finished"] = len(seqs) - len(rows)  # deleted by ledger retention
        if self._rate is None:
            self._plan_cancellation(tx, now, batch, rows)
            return batch
        scopes = _scope_lookup(tx, now)
        for row in rows:
            skip_reason: str | None
            if row.disposition > Disposition.LEASED:  # neither waiting nor running
                skip_reason = "dead" if row.disposition == Disposition.DEAD else "finished"
            else:
                skip_reason = self._schedule(
                    batch, row, scopes(row.handler, row.destination, row.tenant, row.pool), now, self._rate
                )
            if skip_reason:
                batch.skipped[skip_reason] += 1
            else:
                batch.changed.append(row)
        return batch

    def _plan_cancellation(self, tx: Tx, now: int, batch: _Batch, rows: Sequence[BulkCandidate]) -> None:
        """Choose the deliveries to cancel and the dead letters to close, and find their continuations."""
        dead_letters = find_open_dead_letters(tx, [row.seq for row in rows if row.disposition == Disposition.DEAD])
        unsent = tx.rows(sql("withdrawal_unsent"), (int_array(tx, dead_letters), now)) if dead_letters else []
        only_replay = self._deliveries.redrive if isinstance(self._deliveries, DeliveryFilter) else None
        unsent_items = {seq or original for seq, original, replay in unsent if only_replay in (None, replay)}
        named = {row.seq for row in rows if self._names_work or row.seq in self._continuations}
        covered = named | {
            row.seq for row in rows if row.disposition <= Disposition.LEASED or unsent_items & {row.seq, row.id}
        }
        # A filter finds corrections and replacements by itself, but a copy can be in another queue.
        batch.followed = named | {row.seq for row in rows if row.handler.startswith(QUEUE_PREFIX)} & covered
        continuations = find_continuations(tx, batch.followed)
        if other_seqs := [seq for seqs in continuations.values() for seq in seqs]:
            batch.continuations = {row.seq: row.id for row in load(tx, other_seqs, self._actor)}
        for row in rows:
            if row.disposition == Disposition.LEASED and row.cancel_requested:
                batch.skipped["cancelling"] += 1
            elif row.disposition <= Disposition.LEASED:
                batch.changed.append(row)
            elif (dead_letter := dead_letters.get(row.seq)) is None:
                is_selected = (
                    self._ids is not None or row.seq in self._continuations or row.disposition != Disposition.DEAD
                )
                batch.skipped["finished"] += is_selected and row.seq not in continuations
            elif row.seq in covered and self._may_close and not dead_letter.succeeded_late:
                batch.changed.append(row)
                batch.dead_letters.append(dead_letter)
            elif only_replay is None:
                batch.skipped["dead"] += 1

    def _was_selected(self, row: BulkCandidate) -> bool:
        """Return whether a seq still belongs to the selected delivery. A failover can give it to a newer one."""
        is_selected = row.accepted_at <= self._as_of if self._ids is None else row.id in self._ids
        return is_selected or self._continuations.get(row.seq) == row.id

    def _schedule(
        self, batch: _Batch, row: BulkCandidate, scopes: Sequence[limit_scopes.LimitView], now: int, rate: Rate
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
        batch.next_slot_ns += rate.interval_ns
        if row.available_at <= slot + min(rate.interval_ns // 1000, SECOND):
            return "due_sooner"
        batch.due_times[row.seq] = slot
        return None

    def _check_names(self, tx: Tx) -> None:
        """Raise :class:`NotFound` for a misspelled name, unless that would reveal other tenants' names."""
        selection = self._deliveries
        if isinstance(selection, DeliveryFilter) and is_unrestricted_actor(self._actor):
            error = scope_names.unknown_name_error(
                tx, destination=selection.destination, handler=selection.handler, tenant=selection.tenant
            )
            if error:
                raise error


def _count_effects(tx: Tx, rows: Sequence[BulkCandidate]) -> Counter[str]:
    """Count deliveries by whether an earlier attempt took effect at the receiver.

    The key is the :class:`EffectVerdict` if that is certain, and otherwise the kind of :class:`Ambiguity`.
    """
    prefer_index_scans(tx)
    return Counter(
        judgement.ambiguity or judgement.verdict for judgement in assess_effects(tx, [row.seq for row in rows]).values()
    )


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
