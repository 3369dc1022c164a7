"""Recompute a delivery's state from its history and compare it with the stored state. Performs no I/O.

:mod:`redrive.ledger.integrity.verify` lists the expected value of each ``delivery_state`` column.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Final

from redrive.domain import identity
from redrive.domain.decide import MIN_DEFERRAL
from redrive.domain.delivery import AFTER_SUCCESS, REPEATS_LISTED, Disposition, HoldReason, Lane
from redrive.domain.effect import AttemptRecord, leaves_open, may_have_acted
from redrive.domain.outcome import Category, Flag, OutcomeKind
from redrive.domain.pending import REPLACES
from redrive.domain.policy import Policy
from redrive.ledger.integrity.dead_letters import borne_out, counted
from redrive.ledger.records import iso
from redrive.ledger.tables.history import (
    ClockHistory,
    DeliveryHistory,
    Generation,
    RuleViolation,
    StoredAttempt,
    hold_of,
)

_ENDS: Final = {
    "late_delivered": Disposition.DELIVERED,
    "late_no_op": Disposition.NO_OP,
    "cancelled": Disposition.CANCELLED,
    "expired": Disposition.DEAD,
    "imported": Disposition.DEAD,
    "withdrawn": Disposition.DEAD,
}
_DEFERRALS: Final = ("deferred", "interrupted")


@lru_cache(maxsize=4096)
def _route(handler: str, envelope_version: int) -> int:
    return identity.route_of(handler, envelope_version)


@lru_cache(maxsize=16384)
def _flow(handler: str, envelope_version: int, destination: str, tenant: str) -> int:
    return identity.flow_of(handler, envelope_version, destination, tenant)


@lru_cache(maxsize=16384)
def _share(tenant: str) -> int:
    return identity.share_of(tenant)


class ConsistencyRules:
    """The consistency rules for one delivery. Each rule is a method that yields its violations."""

    def __init__(self, entries: DeliveryHistory, policies: Mapping[int, Policy], times: ClockHistory) -> None:
        self.e = entries
        self.facts, self.state = entries.facts, entries.state
        self.policies = policies
        self.times = times
        self.leased = entries.state.leased_by is not None
        first = Generation(
            self.facts.seq,
            0,
            b"",
            0,
            self.facts.max_attempts,
            self.facts.deadline_at,
            self.facts.policy_version,
            self.facts.first_queued_at,
        )
        self.grants = [first, *entries.generations]
        self.latest = self.grants[-1].generation
        self.by_generation: dict[int, list[StoredAttempt]] = {}
        for attempt in entries.attempts:
            self.by_generation.setdefault(attempt.generation, []).append(attempt)
        self.current = self.by_generation.get(self.latest, [])
        self.last = entries.attempts[-1] if entries.attempts else None
        self.deferred = [t for t in entries.transitions if t.kind in _DEFERRALS]
        self.withdrawn = {t.generation for t in entries.transitions if t.kind == "withdrawn"}
        """Generations withdrawn before their first attempt, which reopened the previous dead letter."""

    def findings(self) -> Iterator[RuleViolation]:
        """Yield the violations of all rules."""
        for rule in (
            self.grant,
            self.numbering,
            self.fence,
            self.age,
            self.early,
            self.terminal,
            self.disposition,
            self.dead_letter,
            self.available,
            self.columns,
            self.deferrals,
            self.lease,
            self.clock,
            self.repeats,
        ):
            yield from rule()

    def grant(self) -> Iterator[RuleViolation]:
        facts, state = self.facts, self.state
        for number, grant in enumerate(self.grants):
            if grant.generation != number or (number and grant.parent != number - 1):
                yield RuleViolation("grant", f"generation {grant.generation} does not follow {number - 1}")
            elif number and grant.replay_id != identity.replay_id(facts.delivery_id, number):
                yield RuleViolation("grant", f"generation {number} has the wrong replay ID")
            if grant.policy_version not in self.policies:
                yield RuleViolation("policy", f"policy {grant.policy_version} is missing from the ledger")
        policy = self.policies.get(facts.policy_version)
        if policy is not None:
            deadline = max(facts.first_due_at, facts.first_queued_at) + policy.max_age
            inherited = [t.amount for t in self.e.transitions if t.kind == REPLACES]
            if inherited:
                if facts.max_attempts > policy.max_attempts or inherited != [facts.deadline_at]:
                    yield RuleViolation(
                        "grant", "the retry budget does not match the one inherited from the replaced job"
                    )
            elif (facts.max_attempts, facts.deadline_at) != (policy.max_attempts, deadline):
                yield RuleViolation("grant", "the initial retry budget does not match the delivery's policy")
        latest = self.grants[-1]
        want = (latest.generation, latest.max_attempts, self.e.deadline(latest))
        have = (state.generation, state.max_attempts, state.deadline_at)
        if have != want:
            names = ("generation", "max_attempts", "deadline_at")
            wrong = [f"{n} is {h}, not {w}" for n, h, w in zip(names, have, want, strict=True) if h != w]
            yield RuleViolation("grant", f"the state does not match generation {self.latest}: {', '.join(wrong)}")

    def numbering(self) -> Iterator[RuleViolation]:
        reached = 0
        for attempt in self.e.attempts:
            if not reached <= attempt.generation <= self.latest:
                yield RuleViolation(
                    "numbering", f"fence {attempt.fence} has out-of-order generation {attempt.generation}"
                )
            reached = max(reached, attempt.generation)
        for generation, attempts in self.by_generation.items():
            numbers = [a.number for a in attempts]
            if numbers != [1 + counted(attempts[:before]) for before in range(len(numbers))]:
                yield RuleViolation("numbering", f"attempts of generation {generation} are numbered {numbers}")
        for grant in self.grants:
            count = counted(self.by_generation.get(grant.generation, ()))
            if count > grant.max_attempts:
                text = f"{count} attempts in generation {grant.generation}, but the maximum is {grant.max_attempts}"
                yield RuleViolation("budget", text)
        want = counted(self.current) + self.leased
        if self.state.attempt != want:
            yield RuleViolation("attempt", f"attempt is {self.state.attempt}, but the history implies {want}")

    def fence(self) -> Iterator[RuleViolation]:
        before = 0
        started = None
        for a in self.e.attempts:
            if a.fence != before + 1 + a.deferrals:
                text = f"fence {a.fence} follows {before} with {a.deferrals} deferrals between"
                yield RuleViolation("fence", text)
            if started is not None and self.times.backwards(started, a.started_at):
                yield RuleViolation("fence", f"the attempt with fence {a.fence} started before the previous attempt")
            before, started = a.fence, a.started_at
        want = before + self.state.deferrals + self.leased
        if self.state.fence != want:
            yield RuleViolation("fence", f"fence is {self.state.fence}, but the history implies {want}")
        top = max((t.fence for t in self.e.transitions), default=0)
        if top > max(self.state.fence, want):
            yield RuleViolation("fence", f"a transition has fence {top}, which was never issued")

    def age(self) -> Iterator[RuleViolation]:
        grants = {g.generation: g for g in self.grants}
        for a in self.e.attempts:
            grant = grants.get(a.generation)
            if grant is None:
                continue
            if a.started_at >= self.e.deadline(grant, a.fence):
                yield RuleViolation("age", f"attempt {a.number} started at or after its deadline")
            if a.next_at is not None and a.next_at >= self.e.deadline(grant, a.fence, a.ended_at):
                yield RuleViolation("age", f"attempt {a.number} scheduled a retry at or after the deadline")
        started = self.state.started_at
        if started is not None and started >= self.e.deadline(self.grants[-1], self.state.fence):
            yield RuleViolation("age", "the running attempt started at or after its deadline")

    def early(self) -> Iterator[RuleViolation]:
        opened = {g.generation: g.opened_at for g in self.grants}
        opened[0] = self.facts.first_due_at
        before: StoredAttempt | None = None
        for a in self.e.attempts:
            yield from self._not_before(f"attempt {a.number}", a.fence, a.generation, a.started_at, before, opened)
            before = a
        if self.state.started_at is not None:
            what, generation = "the running attempt", self.latest
            started = self.state.started_at
            if self.times.backwards(self.state.available_at, started):
                yield RuleViolation("early", f"{what} started before {iso(self.state.available_at)}")
            yield from self._not_before(what, self.state.fence, generation, started, before, opened)

    def _not_before(
        self,
        what: str,
        fence: int,
        generation: int,
        started_at: int,
        before: StoredAttempt | None,
        opened: Mapping[int, int],
    ) -> Iterator[RuleViolation]:
        floor, first_due = self.e.rescheduled(generation, fence) or (0, opened.get(generation, 0))
        due = [first_due]
        if before is not None and before.fence > floor:
            floor = before.fence
            if before.generation == generation and before.next_at is not None:
                due.append(before.next_at)
        due += [t.at + MIN_DEFERRAL for t in self.deferred if floor < t.fence < fence]
        for at in due:
            if self.times.backwards(at, started_at):
                yield RuleViolation("early", f"{what} started at {iso(started_at)}, not due before {iso(at)}")
                return

    def terminal(self) -> Iterator[RuleViolation]:
        for generation, attempts in self.by_generation.items():
            for a in attempts:
                final = a.outcome in AFTER_SUCCESS or a.outcome == OutcomeKind.PERMANENT
                if final and a.next_at is not None:
                    yield RuleViolation("terminal", f"attempt {a.number} ended {a.outcome} and scheduled a retry")
                elif a.next_at is None and a is not attempts[-1]:
                    text = f"attempt {a.number} of generation {generation} scheduled no retry, but others followed"
                    yield RuleViolation("terminal", text)
                elif a.outcome in AFTER_SUCCESS and generation < self.latest:
                    yield RuleViolation("terminal", f"generation {generation} succeeded, but the delivery was replayed")
        for t in self.e.transitions:
            end = _ENDS.get(t.kind)
            if end is None:
                continue
            after = [a for a in self.by_generation.get(t.generation, ()) if a.fence > t.fence]
            if after or (end is not Disposition.DEAD and t.generation < self.latest):
                yield RuleViolation("terminal", f"{t.kind} is final, but another attempt or a replay followed")

    def _end(self, generation: int) -> Disposition | None:
        """Return the state in which the original run (generation 0) or a replay ended, or None if it has not.

        The state is derived from the delivery's history.
        """
        for t in self.e.transitions:
            if t.generation == generation and t.kind in _ENDS:
                return _ENDS[t.kind]
        attempts = self.by_generation.get(generation)
        if attempts and attempts[-1].outcome in AFTER_SUCCESS:
            return AFTER_SUCCESS[attempts[-1].outcome]
        if attempts and attempts[-1].next_at is None:
            return Disposition.DEAD
        if self.state.deferrals and any(d.generation == generation for d in self.e.dead):
            return Disposition.DEAD  # a deferral past the deadline leaves only a dead letter
        return None

    def disposition(self) -> Iterator[RuleViolation]:
        if wrong := [generation for generation in sorted(self.withdrawn) if generation in self.by_generation]:
            yield RuleViolation("terminal", f"generation {wrong[0]} was withdrawn as unstarted, but has attempts")
        end = self._end(self.latest)
        want = end if end is not None else Disposition.LEASED if self.leased else Disposition.WAITING
        if self.state.disposition != want:
            shown = _word(self.state.disposition)
            yield RuleViolation("disposition", f"disposition is {shown}, but the history implies {want.label}")

    def dead_letter(self) -> Iterator[RuleViolation]:
        letters = {letter.generation: letter for letter in self.e.dead}
        for grant in self.grants:
            generation = grant.generation
            bad = generation not in self.withdrawn and (
                generation < self.latest or self._end(generation) is Disposition.DEAD
            )
            letter = letters.pop(generation, None)
            if bad and letter is None:
                yield RuleViolation("dead_letter", f"generation {generation} failed but has no dead letter")
            elif letter is not None and not bad:
                yield RuleViolation("dead_letter", f"generation {generation} has a dead letter but did not fail")
            elif letter is not None:
                said: dict[str, object] = {}
                if generation == self.latest:
                    said = {"category": self._category(), "ambiguous": self._ambiguous(letter.ambiguous)}
                left = any(later not in self.withdrawn for later in range(generation + 1, self.latest + 1))
                attempts = self.by_generation.get(generation, [])
                yield from borne_out(letter, grant, self.facts, attempts, said, brought_back=left)
        for generation in letters:
            yield RuleViolation("dead_letter", f"a dead letter refers to generation {generation}, which does not exist")

    def available(self) -> Iterator[RuleViolation]:
        """Check that the delivery's stored due time, ``available_at``, agrees with its history.

        If the history does not record the exact time, as after a deferral, only a lower bound is checked.
        """
        have = self.state.available_at
        want: int | None = self.facts.first_due_at if self.latest == 0 else None
        least = self.grants[-1].opened_at if self.latest else 0
        moved_after, want = self.e.rescheduled(self.latest, self.state.fence + 1) or (-1, want)
        for a in self.current:
            if a.fence <= moved_after:
                continue
            if a.deferrals:
                want = None
            if a.next_at is not None:
                want = a.next_at
        if self.state.deferrals and moved_after < self.state.fence - self.leased:
            want = None
            floor = self.last.fence if self.last else 0
            if self.state.disposition <= Disposition.LEASED:
                since = [t.at + MIN_DEFERRAL for t in self.deferred if t.fence > floor]
                least = max([least, *since])
        if want is not None and have != want:
            yield RuleViolation("available", f"available_at is {iso(have)}, but the history implies {iso(want)}")
        elif want is None and self.times.backwards(least, have):
            yield RuleViolation("available", f"available_at is {iso(have)}, but must be {iso(least)} or later")

    def _category(self) -> str | None:
        marks = [(a.fence, 0, a.category) for a in self.e.attempts]
        for t in self.e.transitions:
            if t.kind in _DEFERRALS or t.kind in ("expired", "imported") or t.kind.startswith("late_"):
                marks.append((t.fence, t.transition, t.category or ""))
        return max(marks)[2] if marks else None

    def _ambiguous(self, have: int) -> int:
        """Recompute the ``ambiguous`` flag (the delivery may have taken effect) from the delivery's history.

        If several values are valid, the stored value ``have`` is preferred.

        Up to 0.3.0, only an unknown outcome set the flag. A replay also sets it for outcomes that retries do not treat
        as ambiguous, such as a 500 response.
        """
        ambiguous = earlier = noted = int(any(t.kind == "imported" for t in self.e.transitions))
        for a in self.e.attempts:
            if a.outcome in AFTER_SUCCESS or a.flags & Flag.RULED_OUT:
                ambiguous = earlier = noted = 0
            ambiguous |= may_have_acted(a.outcome, a.category) or bool(a.flags & Flag.LATE)
            earlier |= a.outcome == OutcomeKind.UNKNOWN
            noted |= leaves_open(AttemptRecord(a.generation, a.number, a.outcome, a.category, a.flags, a.status))
        if any(t.kind in ("late_delivered", "late_no_op") for t in self.e.transitions):
            ambiguous = earlier = noted = 0
        return have if have in (ambiguous, earlier, noted) else ambiguous

    def _hold(self) -> int:
        if self._end(self.latest) is not None or self.leased:
            return int(HoldReason.NONE)
        hold = self.facts.first_hold if self.latest == 0 and not self.current else int(HoldReason.NONE)
        floor = self.last.fence if self.last else 0
        for t in self.e.transitions:
            if t.generation != self.latest or t.fence < floor:
                continue
            if t.kind == "held":
                hold = int(hold_of(t.category))
            elif t.kind == "released":
                hold = int(HoldReason.NONE)
            elif t.kind in _DEFERRALS:
                parked = t.category == Category.DESTINATION_DISABLED
                hold = int(HoldReason.DESTINATION_DISABLED if parked else HoldReason.NONE)
        return hold

    def columns(self) -> Iterator[RuleViolation]:
        facts = self.facts
        lane = Lane.REDRIVE if self.latest else Lane.FRESH
        if any(a.next_at is not None for a in self.current):
            lane = Lane.RETRY
        cancel = any(t.kind == "cancel_requested" for t in self.e.transitions)
        route = _route(facts.handler, facts.envelope_version)
        flow = _flow(facts.handler, facts.envelope_version, facts.destination, facts.tenant)
        for rule, name, want in (
            ("category", "last_category", self._category()),
            ("ambiguous", "ambiguous", self._ambiguous(self.state.ambiguous)),
            ("hold", "hold", self._hold()),
            ("lane", "lane", int(lane)),
            ("cancel", "cancel_requested", int(cancel)),
            ("route", "route", route),
            ("route", "flow", flow),
            # Releases before 0.3.0 stored 0 here.
            ("route", "share", self.state.share and _share(facts.tenant)),
        ):
            have = getattr(self.state, name)
            if have != want:
                yield RuleViolation(rule, f"{name} is {have!r}, but the history implies {want!r}")

    def deferrals(self) -> Iterator[RuleViolation]:
        """Check that the stored counts of deferrals (postponed attempts) agree with the delivery's history.

        One history entry covers consecutive deferrals up to the next entry's fencing token.
        """
        before = 0
        for a in self.e.attempts:
            yield from self._series(before, a.fence)
            before = a.fence
        top = min(self.state.fence + (not self.leased), before + self.state.deferrals + 1)
        yield from self._series(before, top)
        runs = [t for t in self.deferred if before < t.fence < top]
        ends = [t.fence for t in runs[1:]] + [top]
        own = sum(end - t.fence for t, end in zip(runs, ends, strict=False) if t.category == Category.OWN_FAULT)
        if self.state.own_faults != own:
            yield RuleViolation("deferrals", f"own_faults is {self.state.own_faults}, but the history implies {own}")

    def _series(self, before: int, until: int) -> Iterator[RuleViolation]:
        fences = [t.fence for t in self.deferred if before < t.fence < until]
        if until > before + 1 and (not fences or fences[0] != before + 1):
            yield RuleViolation("deferrals", f"the lease with fence {before + 1} ended without a history entry")
        if any(t.fence == before for t in self.deferred) and before:
            yield RuleViolation("deferrals", f"fence {before} is both an attempt and a deferral")

    def lease(self) -> Iterator[RuleViolation]:
        state = self.state
        columns = (state.leased_by, state.leased_until, state.started_at)
        if any(c is None for c in columns) and any(c is not None for c in columns):
            yield RuleViolation("lease", "only some of leased_by, leased_until and started_at are set")
        if state.started_at is None or state.leased_until is None:
            return
        if self.times.future(state.started_at):
            yield RuleViolation("lease", "the running attempt has a start time in the future")
        if state.leased_until <= state.started_at:
            yield RuleViolation("lease", "the lease ended before it began")

    def clock(self) -> Iterator[RuleViolation]:
        e = self.e
        stored = [self.facts.first_queued_at]
        for a in e.attempts:
            stored += (a.started_at, a.ended_at)
            if a.ended_at < a.started_at:
                yield RuleViolation("clock", f"attempt {a.number} ended before it started")
            if a.next_at is not None and self.times.backwards(a.ended_at, a.next_at):
                yield RuleViolation("clock", f"attempt {a.number} scheduled a retry in the past")
        stored += [t.at for t in e.transitions] + [g.opened_at for g in e.generations]
        stored += [d.died_at for d in e.dead] + [at for _, at, _ in e.repeats]
        ahead = [at for at in stored if self.times.future(at)]
        if ahead:
            yield RuleViolation(
                "clock", f"an entry is dated {iso(max(ahead))}, but ledger time is {iso(self.times.now)}"
            )

    def repeats(self) -> Iterator[RuleViolation]:
        listed = self.e.repeats
        duplicates, conflicts = self.e.totals
        numbers = [number for number, _, _ in listed]
        duplicate = sum(decided == "duplicate" for _, _, decided in listed)
        least = min(duplicates + conflicts, REPEATS_LISTED)
        if (
            numbers != list(range(1, max(least, len(numbers) if self.e.racing else 0) + 1))
            or duplicate > duplicates
            or len(listed) - duplicate > conflicts
        ):
            text = f"repeat rows {numbers} do not match the totals of {duplicates} duplicates and {conflicts} conflicts"
            yield RuleViolation("repeat", text)


def _word(disposition: int) -> str:
    try:
        return Disposition(disposition).label
    except ValueError:
        return str(disposition)
