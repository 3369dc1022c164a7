"""How many waiting deliveries are free to start, and why the others are not. ``CauseFinder`` supplies the causes."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from redrive.domain.actor import event_types_of, is_unrestricted_actor
from redrive.domain.handlers import WEBHOOK
from redrive.domain.limits import Breaker, Gate, GateKind, Rate
from redrive.domain.outcome import Category
from redrive.domain.text import plural
from redrive.health.blockers.causes import Cause, CauseFinder
from redrive.health.blockers.records import BlockerCode
from redrive.health.reasons import explain_delivery
from redrive.ledger.records import Count, Record
from redrive.ledger.stats import backlog
from redrive.ledger.stats.backlog import BacklogGroup
from redrive.ledger.stats.load import WaitCondition
from redrive.ledger.tables import destinations
from redrive.ledger.tx import Tx

NOT_DUE: Final = "not_due"
AWAITING_TURN: Final = "awaiting_turn"
_MAX_REASONS: Final = 10
_LIMITS: Final = (BlockerCode.RATE, BlockerCode.CONCURRENCY)
_OPERATOR: Final = "an operator"
_WORKER_TEAM: Final = "the team that runs the workers"


@dataclass(frozen=True, slots=True)
class WaitReason(Record):
    """One reason that waiting deliveries cannot start. The wording of its texts may change between releases."""

    code: str
    """A ``BlockerCode``, ``not_due`` for a backoff or a scheduled time, ``awaiting_turn`` for a lock or sequence, or
    ``own_fault`` after a fault in a worker's configuration."""
    count: Count
    """Number of deliveries that it delays. A delivery can have several reasons."""
    summary: str
    changed_by: str
    """The party that can end the wait, such as ``the receiver``."""
    remedy: str
    command: str | None = None
    """The command for the remedy, without connection options."""


@dataclass(frozen=True, slots=True)
class BacklogOutlook(Record):
    """The waiting deliveries of a scope. In a large backlog, the counts are lower bounds."""

    ready: Count
    """Number of deliveries that workers are free to start, including a circuit breaker's trial delivery."""
    delayed: Count
    """Number of other deliveries."""
    reasons: tuple[WaitReason, ...] = ()
    """Up to ten reasons for ``delayed``, starting with the one that delays the most deliveries."""

    @property
    def summary(self) -> str:
        """The counts as a sentence."""
        if not (self.ready.count or self.delayed.count):
            return "The backlog is too large to count." if self.ready.more else "No deliveries are waiting."
        ready = f"{plural(self.ready.count, 'delivery')}{' or more' if self.ready.more else ''} can start now"
        if not self.ready.count and self.ready.more:
            ready = "None of the examined deliveries can start now"
        return f"{ready}, and {self.delayed} cannot." if self.delayed.count else f"{ready}."


@dataclass(frozen=True, slots=True)
class BacklogSample:
    """Some waiting deliveries. ``more`` is true if others may have been left out."""

    groups: Sequence[BacklogGroup]
    more: bool = False


def sample_scope(tx: Tx, now: int, scope: Gate, tenant: str | None = None) -> BacklogSample:
    """Read a bounded number of a scope's waiting deliveries. ``tenant`` narrows a scope that tenants share."""
    destination = destinations.find(tx, scope.name) if scope.kind is GateKind.DESTINATION else None
    owner = destination.tenant if destination is not None else ""
    if scope.kind is GateKind.TENANT:
        owner = scope.name
    groups = backlog.waiting_groups(tx, now, owner or tenant)
    if destination is not None and owner and any(group.more for group in groups):  # other queues filled the sample
        versions = {group.envelope_version for group in groups if group.handler == WEBHOOK}
        groups = backlog.webhook_groups(tx, now, [(owner, scope.name)], versions)
    return BacklogSample([group for group in groups if scope in group.scopes], any(group.more for group in groups))


def assess(tx: Tx, now: int, sample: BacklogSample, actor: str) -> BacklogOutlook:
    """Apply the current restrictions to a sample, and reveal nothing outside the actor's tenants and event types."""
    groups = [group for group in sample.groups if group.condition not in (None, WaitCondition.RUNNING)]
    assessment = _Assessment(tx, now, groups, actor)
    ready = sum(assessment.admit(group) for group in groups)
    delayed = sum(group.size for group in groups) - ready
    return BacklogOutlook(Count(ready, sample.more), Count(delayed, sample.more), assessment.reasons(more=sample.more))


class _Assessment:
    """Shares out the tokens and trial deliveries that are available now, and counts the rest by cause."""

    def __init__(self, tx: Tx, now: int, groups: Sequence[BacklogGroup], actor: str) -> None:
        self._tx, self._now, self._is_confined = tx, now, not is_unrestricted_actor(actor)
        self._sees_all_types = event_types_of(actor) is None
        """If false, the delivery at the head of a sequence is not named, because it may have another event type."""
        tenants = {group.tenant for group in groups}
        self._finder = CauseFinder(tx, now, min(tenants) if len(tenants) == 1 else None, is_confined=self._is_confined)
        self._causes: dict[BacklogGroup, list[Cause]] = defaultdict(list)
        for group, cause in self._finder.examine(groups) if groups else ():
            # After a pause, every delivery has been due for long without starting, which is no reason to wait.
            if cause.code is not BlockerCode.NOT_STARTING and (group.is_due or cause.code not in _LIMITS):
                self._causes[group].append(cause)
        self._used: dict[object, int] = defaultdict(int)
        self._counts: dict[object, int] = defaultdict(int)
        self._examples: dict[object, Cause | BacklogGroup] = {}

    def admit(self, group: BacklogGroup) -> int:
        """Return how many of a group's deliveries can start, and count the others under their causes."""
        allowances = [(cause, self._trial_deliveries(cause)) for cause in self._causes[group]]
        if group.is_due:
            allowances += self._tokens(group)
        allowances = [(cause, allowance) for cause, allowance in allowances if not self._reveals_other_work(cause)]
        free = {_key(cause): allowance - self._used[_key(cause)] for cause, allowance in allowances}
        ready = min([group.size, *free.values()]) if group.is_due else 0
        for cause, _ in allowances:
            self._used[_key(cause)] += ready
            if free[_key(cause)] < group.size:
                self._count(_key(cause), cause, group.size - ready)
        if group.condition in (WaitCondition.LATER, WaitCondition.BLOCKED):
            self._count(group.condition, group, group.size)
        return ready

    def _reveals_other_work(self, cause: Cause) -> bool:
        """Return whether a cause is a limit that work outside the actor's access can use up."""
        is_shared = cause.scope.tenant is None or not self._sees_all_types
        return self._is_confined and is_shared and cause.code in _LIMITS

    def _count(self, key: object, example: Cause | BacklogGroup, count: int) -> None:
        self._examples.setdefault(key, example)
        self._counts[key] += count

    def _trial_deliveries(self, cause: Cause) -> int:
        is_open = cause.code is BlockerCode.BREAKER_OPEN and cause.limits and cause.limits.breaker == Breaker.OPEN.label
        return 1 if is_open and (cause.until_at or 0) <= self._now else 0

    def _tokens(self, group: BacklogGroup) -> Iterator[tuple[Cause, int]]:
        """Yield each rate limit that has tokens left, as the cause that it becomes when they are used."""
        for scope in filter(self._finder.limits.__contains__, group.scopes):
            view = self._finder.limits[scope]
            if view.rate and view.tokens and (view.next_token_at or 0) <= self._now:
                used_up = replace(view, next_token_at=self._now + max(1, Rate.parse(view.rate).interval_ns // 1000))
                for cause in self._finder.of_scope(used_up, group.owner_of(scope)):
                    if cause.code is BlockerCode.RATE:
                        yield cause, view.tokens

    def reasons(self, *, more: bool) -> tuple[WaitReason, ...]:
        """Put the causes that delay the most deliveries into words."""
        reasons = []
        for key in sorted(self._counts, key=lambda key: -self._counts[key])[:_MAX_REASONS]:
            example, count = self._examples[key], Count(self._counts[key], more)
            if isinstance(example, Cause):
                reasons.append(self._describe_cause(example, count))
            else:
                reasons.append(self._describe_own_wait(example, count))
        return tuple(reasons)

    def _describe_cause(self, cause: Cause, count: Count) -> WaitReason:
        summary, remedy, command = cause.describe()
        changed_by = _OPERATOR if cause.scope.tenant else "an operator with access to all tenants"
        if cause.code is BlockerCode.SEQUENCE_STOPPED and not self._sees_all_types:
            changed_by, summary = "an operator with access to all event types", "the sequence is stopped"
            remedy, command = "ask that operator to continue it", None
        elif cause.code is BlockerCode.THROTTLED:
            changed_by, summary = "the receiver", f"{summary}; its Retry-After is honoured"
        elif cause.code is BlockerCode.BREAKER_OPEN:
            changed_by = "the receiver, by accepting a trial delivery"
        elif cause.code is BlockerCode.DISABLED and self._finder.is_customers_choice(cause.scope.name):
            changed_by = "the customer"
        elif cause.code in (BlockerCode.NO_WORKER, BlockerCode.UNSERVED, BlockerCode.UNREACHABLE):
            changed_by = _WORKER_TEAM
        elif cause.code is BlockerCode.SECRETS_EXPIRED:
            changed_by = "an admin with access to all tenants"
        return WaitReason(cause.code.value, count, summary, changed_by, remedy, command)

    def _describe_own_wait(self, group: BacklogGroup, count: Count) -> WaitReason:
        """Describe deliveries that are not due or not first in line, with the explanation of one of them."""
        view, reasons = explain_delivery(
            self._tx, self._now, group.seq, self._finder.names, is_confined=self._is_confined
        )
        turn_codes = ("lock", "sequence") if self._sees_all_types else ()
        codes = ("retry", "put_off", "not_due") if group.condition == WaitCondition.LATER else turn_codes
        example = "".join(f"; for example, {reason.text}" for reason in reasons if reason.code in codes)
        command = f"redrive why {group.delivery}"
        if group.condition == WaitCondition.LATER and view.last_category == Category.OWN_FAULT:
            summary = f"a worker could not make its attempt, as when a signing secret is missing{example}"
            remedy = "fix the cause in the workers' logs; see the example"
            return WaitReason(Category.OWN_FAULT.value, count, summary, _WORKER_TEAM, remedy, command)
        if group.condition == WaitCondition.LATER:
            remedy = "wait, or recover those in backoff, which does not override a Retry-After; see the example"
            return WaitReason(NOT_DUE, count, f"not due yet{example}", _OPERATOR, remedy, command)
        remedy = "let the delivery that has the turn finish, or cancel it; see the example"
        return WaitReason(AWAITING_TURN, count, f"waiting in a lock or sequence{example}", _OPERATOR, remedy, command)


def _key(cause: Cause) -> object:
    return cause.code, cause.scope, cause.detail
