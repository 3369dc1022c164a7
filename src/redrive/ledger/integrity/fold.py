"""Recompute a delivery's state from its history and compare it with the stored state. Performs no I/O.

:mod:`redrive.ledger.integrity.verify` lists the expected value of each ``delivery_state`` column.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from redrive.domain import identity
from redrive.domain.decide import MIN_DEFERRAL
from redrive.domain.delivery import (
    AFTER_SUCCESS,
    EXPIRED_UNSTARTED,
    MAX_RECORDED_DUPLICATES,
    Disposition,
    HoldReason,
    Lane,
)
from redrive.domain.effect import AttemptRecord, leaves_open, may_have_taken_effect, stopped_at_checkpoint
from redrive.domain.ordering import BLOCKED_OFFSET_US
from redrive.domain.outcome import Category, Flag, OutcomeKind
from redrive.domain.pending import REPLACES
from redrive.domain.policy import ResolvedPolicy
from redrive.domain.pools import route_name
from redrive.ledger.integrity.dead_letters import count_charged_attempts, find_mismatches
from redrive.ledger.records import format_iso
from redrive.ledger.tables.history import (
    ClockHistory,
    DeliveryHistory,
    Generation,
    RuleViolation,
    StoredAttempt,
    hold_reason,
)

_FINAL_STATES: Final = {
    "late_delivered": Disposition.DELIVERED,
    "late_no_op": Disposition.NO_OP,
    EXPIRED_UNSTARTED: Disposition.NO_OP,
    "cancelled": Disposition.CANCELLED,
    "expired": Disposition.DEAD,
    "imported": Disposition.DEAD,
    "withdrawn": Disposition.DEAD,
}
_DEFERRALS: Final = ("deferred", "interrupted")


class ConsistencyRules:
    """The consistency rules for one delivery. Each rule is a method that yields its violations."""

    def __init__(self, entries: DeliveryHistory, policies: Mapping[int, ResolvedPolicy], times: ClockHistory) -> None:
        """Index one delivery's history for checking, by generation (0 is the original run, then one per replay)."""
        self.imported_failure: StoredAttempt | None = None
        """The failure of an imported message in its consumer. It had no lease, so the rules for attempts skip it."""
        if entries.attempts and entries.attempts[0].fence == 0 and _is_imported(entries):
            self.imported_failure = entries.attempts[0]
            entries = replace(entries, attempts=entries.attempts[1:])
        self.history = entries
        # ``facts`` were fixed when the delivery was enqueued, and ``state`` changes as it runs.
        self.facts, self.state = entries.facts, entries.state
        self.policies = policies
        self.times = times
        self.blocked_us = entries.state.blocked_us or 0
        """Time spent blocked, which was added to the deadlines and due times of the generations in which it passed."""
        self.leased = entries.state.leased_by is not None
        original_generation = Generation(
            self.facts.seq,
            0,
            b"",
            0,
            self.facts.max_attempts,
            self.facts.deadline_at,
            self.facts.policy_version,
            self.facts.first_queued_at,
        )
        self.grants = [original_generation, *entries.generations]
        """The retry budget (attempt limit and deadline) of each generation."""
        self.latest = self.grants[-1].generation
        """The number of the newest generation."""
        self.by_generation: dict[int, list[StoredAttempt]] = {}
        for attempt in entries.attempts:
            self.by_generation.setdefault(attempt.generation, []).append(attempt)
        self.current = self.by_generation.get(self.latest, [])
        """The attempts of the newest generation."""
        self.last = entries.attempts[-1] if entries.attempts else None
        self.deferred = [entry for entry in entries.transitions if entry.kind in _DEFERRALS]
        self.withdrawn = {entry.generation for entry in entries.transitions if entry.kind == "withdrawn"}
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
        """Check the retry budget (attempt limit and deadline) of the original run and each replay (generation)."""
        facts, state = self.facts, self.state
        for number, budget in enumerate(self.grants):
            if budget.generation != number or (number and budget.parent != number - 1):
                yield RuleViolation("grant", f"generation {budget.generation} does not follow {number - 1}")
            elif number and budget.replay_id != identity.replay_id(facts.delivery_id, number):
                yield RuleViolation("grant", f"generation {number} has the wrong replay ID")
            if budget.policy_version not in self.policies:
                yield RuleViolation("policy", f"policy {budget.policy_version} is missing from the ledger")
        policy = self.policies.get(facts.policy_version)
        if policy is not None:
            deadline = max(facts.first_due_at, facts.first_queued_at) + policy.max_age
            inherited_deadlines = [entry.amount for entry in self.history.transitions if entry.kind == REPLACES]
            if inherited_deadlines:
                if facts.max_attempts > policy.max_attempts or inherited_deadlines != [facts.deadline_at]:
                    yield RuleViolation(
                        "grant", "the retry budget does not match the one inherited from the replaced job"
                    )
            elif (facts.max_attempts, facts.deadline_at) != (policy.max_attempts, deadline):
                yield RuleViolation("grant", "the initial retry budget does not match the delivery's policy")
        latest = self.grants[-1]
        stored_deadline = state.deadline_at - (0 if state.blocked_at is None else BLOCKED_OFFSET_US)
        credit_us = self.blocked_us
        if self.latest:
            credit_us = max(0, min(credit_us, stored_deadline - self.history.deadline(latest)))
        expected = (latest.generation, latest.max_attempts, self.history.deadline(latest) + credit_us)
        actual = (state.generation, state.max_attempts, stored_deadline)
        if actual != expected:
            names = ("generation", "max_attempts", "deadline_at")
            mismatches = [
                f"{name} is {stored}, not {implied}"
                for name, stored, implied in zip(names, actual, expected, strict=True)
                if stored != implied
            ]
            yield RuleViolation("grant", f"the state does not match generation {self.latest}: {', '.join(mismatches)}")

    def numbering(self) -> Iterator[RuleViolation]:
        """Check that attempts are numbered in order and within the limit, in the original run and each replay."""
        max_generation = 0
        for attempt in self.history.attempts:
            if not max_generation <= attempt.generation <= self.latest:
                yield RuleViolation(
                    "numbering", f"fence {attempt.fence} has out-of-order generation {attempt.generation}"
                )
            max_generation = max(max_generation, attempt.generation)
        for generation, attempts in self.by_generation.items():
            numbers = [record.number for record in attempts]
            if numbers != [1 + count_charged_attempts(attempts[:index]) for index in range(len(numbers))]:
                yield RuleViolation("numbering", f"attempts of generation {generation} are numbered {numbers}")
        for budget in self.grants:
            count = count_charged_attempts(self.by_generation.get(budget.generation, ()))
            if count > budget.max_attempts:
                text = f"{count} attempts in generation {budget.generation}, but the maximum is {budget.max_attempts}"
                yield RuleViolation("budget", text)
        expected = count_charged_attempts(self.current) + self.leased
        if self.state.attempt != expected:
            yield RuleViolation("attempt", f"attempt is {self.state.attempt}, but the history implies {expected}")

    def fence(self) -> Iterator[RuleViolation]:
        """Check that the fencing token (``fence``) rose by one with every lease, attempted or deferred."""
        previous_fence = 0
        previous_start = None
        for attempt in self.history.attempts:
            if attempt.fence != previous_fence + 1 + attempt.deferrals:
                text = f"fence {attempt.fence} follows {previous_fence} with {attempt.deferrals} deferrals between"
                yield RuleViolation("fence", text)
            if previous_start is not None and self.times.is_out_of_order(previous_start, attempt.started_at):
                yield RuleViolation(
                    "fence", f"the attempt with fence {attempt.fence} started before the previous attempt"
                )
            previous_fence, previous_start = attempt.fence, attempt.started_at
        expected = previous_fence + self.state.deferrals + self.leased
        if self.state.fence != expected:
            yield RuleViolation("fence", f"fence is {self.state.fence}, but the history implies {expected}")
        max_fence = max((entry.fence for entry in self.history.transitions), default=0)
        if max_fence > max(self.state.fence, expected):
            yield RuleViolation("fence", f"a transition has fence {max_fence}, which was never issued")

    def age(self) -> Iterator[RuleViolation]:
        """Check that no attempt started, and no retry was scheduled, at or after the delivery's deadline."""
        budgets = {generation.generation: generation for generation in self.grants}
        for attempt in self.history.attempts:
            budget = budgets.get(attempt.generation)
            if budget is None:
                continue
            if attempt.started_at - self.blocked_us >= self.history.deadline(budget, attempt.fence):
                yield RuleViolation("age", f"attempt {attempt.number} started at or after its deadline")
            if attempt.next_at is not None and attempt.next_at - self.blocked_us >= self.history.deadline(
                budget, attempt.fence, attempt.ended_at
            ):
                yield RuleViolation("age", f"attempt {attempt.number} scheduled a retry at or after the deadline")
        started_at = self.state.started_at
        if started_at is not None and started_at - self.blocked_us >= self.history.deadline(
            self.grants[-1], self.state.fence
        ):
            yield RuleViolation("age", "the running attempt started at or after its deadline")

    def early(self) -> Iterator[RuleViolation]:
        """Check that no attempt, finished or running, started before it was due."""
        opened_at = {budget.generation: budget.opened_at for budget in self.grants}
        opened_at[0] = self.facts.first_due_at
        previous: StoredAttempt | None = None
        for attempt in self.history.attempts:
            yield from self._check_not_early(
                f"attempt {attempt.number}", attempt.fence, attempt.generation, attempt.started_at, previous, opened_at
            )
            previous = attempt
        if self.state.started_at is not None:
            subject, generation = "the running attempt", self.latest
            started_at = self.state.started_at
            if self.times.is_out_of_order(self.state.available_at, started_at):
                yield RuleViolation("early", f"{subject} started before {format_iso(self.state.available_at)}")
            yield from self._check_not_early(subject, self.state.fence, generation, started_at, previous, opened_at)

    def _check_not_early(
        self,
        subject: str,
        fence: int,
        generation: int,
        started_at: int,
        previous: StoredAttempt | None,
        opened_at: Mapping[int, int],
    ) -> Iterator[RuleViolation]:
        """Report an attempt that started before the due time set by an enqueue, reschedule, retry or deferral.

        ``fence`` is the attempt's fencing token, which numbers the delivery's leases and so orders its history.
        ``opened_at`` has the first due time of each generation (the original run or a replay).
        """
        min_fence, first_due = self.history.rescheduled(generation, fence) or (0, opened_at.get(generation, 0))
        due_times = [first_due]
        if previous is not None and previous.fence > min_fence:
            min_fence = previous.fence
            if previous.generation == generation and previous.next_at is not None:
                due_times.append(previous.next_at)
        due_times += [entry.at + MIN_DEFERRAL for entry in self.deferred if min_fence < entry.fence < fence]
        for due_at in due_times:
            if self.times.is_out_of_order(due_at, started_at):
                yield RuleViolation(
                    "early", f"{subject} started at {format_iso(started_at)}, not due before {format_iso(due_at)}"
                )
                return

    def terminal(self) -> Iterator[RuleViolation]:
        """Check that nothing was attempted or wrongly replayed after a delivery reached a final state."""
        for generation, attempts in self.by_generation.items():
            for attempt in attempts:
                is_final = attempt.outcome in AFTER_SUCCESS or attempt.outcome == OutcomeKind.PERMANENT
                if is_final and attempt.next_at is not None:
                    yield RuleViolation(
                        "terminal", f"attempt {attempt.number} ended {attempt.outcome} and scheduled a retry"
                    )
                elif attempt.next_at is None and attempt is not attempts[-1]:
                    text = (
                        f"attempt {attempt.number} of generation {generation} scheduled no retry, but others followed"
                    )
                    yield RuleViolation("terminal", text)
                elif attempt.outcome in AFTER_SUCCESS and generation < self.latest:
                    yield RuleViolation("terminal", f"generation {generation} succeeded, but the delivery was replayed")
        for transition in self.history.transitions:
            final_state = _FINAL_STATES.get(transition.kind)
            if final_state is None:
                continue
            if transition.kind == EXPIRED_UNSTARTED and (self.last or transition.at < (transition.amount or 0)):
                yield RuleViolation("terminal", "the job expired after an attempt, or before its expiry time")
            later_attempts = [
                attempt
                for attempt in self.by_generation.get(transition.generation, ())
                if attempt.fence > transition.fence
            ]
            if later_attempts or (final_state is not Disposition.DEAD and transition.generation < self.latest):
                yield RuleViolation("terminal", f"{transition.kind} is final, but another attempt or a replay followed")

    def _final_state(self, generation: int) -> Disposition | None:
        """Return the state in which the original run (generation 0) or a replay ended, or None if it has not.

        The state is derived from the delivery's history.
        """
        for transition in self.history.transitions:
            if transition.generation == generation and transition.kind in _FINAL_STATES:
                return _FINAL_STATES[transition.kind]
        attempts = self.by_generation.get(generation)
        if attempts and attempts[-1].outcome in AFTER_SUCCESS:
            return AFTER_SUCCESS[attempts[-1].outcome]
        if attempts and attempts[-1].next_at is None:
            return Disposition.DEAD
        if self.state.deferrals and any(dead_letter.generation == generation for dead_letter in self.history.dead):
            return Disposition.DEAD  # a deferral past the deadline leaves only a dead letter
        return None

    def disposition(self) -> Iterator[RuleViolation]:
        """Check that the delivery's stored state (``disposition``) is the one that its history implies."""
        if attempted := [generation for generation in sorted(self.withdrawn) if generation in self.by_generation]:
            yield RuleViolation("terminal", f"generation {attempted[0]} was withdrawn as unstarted, but has attempts")
        final_state = self._final_state(self.latest)
        expected = (
            final_state if final_state is not None else Disposition.LEASED if self.leased else Disposition.WAITING
        )
        if self.state.disposition != expected:
            label = _state_label(self.state.disposition)
            yield RuleViolation("disposition", f"disposition is {label}, but the history implies {expected.label}")

    def dead_letter(self) -> Iterator[RuleViolation]:
        """Check that each failed run of a delivery (``generation``), and no other, has a matching dead letter.

        Only a failed run can be replayed, so every run before the latest has failed, unless it was withdrawn
        unattempted.
        """
        dead_letters = {record.generation: record for record in self.history.dead}
        for budget in self.grants:
            generation = budget.generation
            has_failed = generation not in self.withdrawn and (
                generation < self.latest or self._final_state(generation) is Disposition.DEAD
            )
            record = dead_letters.pop(generation, None)
            if has_failed and record is None:
                yield RuleViolation("dead_letter", f"generation {generation} failed but has no dead letter")
            elif record is not None and not has_failed:
                yield RuleViolation("dead_letter", f"generation {generation} has a dead letter but did not fail")
            elif record is not None:
                expected: dict[str, object] = {}
                if generation == self.latest:
                    expected = {
                        "category": self._expected_category(),
                        "ambiguous": self._expected_ambiguous(record.ambiguous),
                    }
                if generation == 0 and _is_imported(self.history):
                    expected["last_at"] = self.imported_failure.ended_at if self.imported_failure else None
                was_replayed = any(later not in self.withdrawn for later in range(generation + 1, self.latest + 1))
                attempts = self.by_generation.get(generation, [])
                yield from find_mismatches(record, budget, self.facts, attempts, expected, brought_back=was_replayed)
        for generation in dead_letters:
            yield RuleViolation("dead_letter", f"a dead letter refers to generation {generation}, which does not exist")

    def available(self) -> Iterator[RuleViolation]:
        """Check that the delivery's stored due time, ``available_at``, agrees with its history.

        If the history does not record the exact time, as after a deferral, only a lower bound is checked.
        """
        actual = self.state.available_at
        expected: int | None = self.facts.first_due_at if self.latest == 0 else None
        earliest = self.grants[-1].opened_at if self.latest else 0
        rescheduled_at_fence, expected = self.history.rescheduled(self.latest, self.state.fence + 1) or (-1, expected)
        for attempt in self.current:
            if attempt.fence <= rescheduled_at_fence:
                continue
            if attempt.deferrals:
                expected = None
            if attempt.next_at is not None:
                expected = attempt.next_at
        if self.state.deferrals and rescheduled_at_fence < self.state.fence - self.leased:
            expected = None
            last_fence = self.last.fence if self.last else 0
            if self.state.disposition <= Disposition.LEASED:
                deferral_ends = [entry.at + MIN_DEFERRAL for entry in self.deferred if entry.fence > last_fence]
                earliest = max([earliest, *deferral_ends])
        if expected is not None and not expected <= actual <= expected + self.blocked_us:
            yield RuleViolation(
                "available", f"available_at is {format_iso(actual)}, but the history implies {format_iso(expected)}"
            )
        elif expected is None and self.times.is_out_of_order(earliest, actual):
            yield RuleViolation(
                "available", f"available_at is {format_iso(actual)}, but must be {format_iso(earliest)} or later"
            )

    def _expected_category(self) -> str | None:
        """Return the outcome category of the delivery's latest attempt or event, ordered by fencing token."""
        candidates = [(attempt.fence, 0, attempt.category) for attempt in self.history.attempts]
        for transition in self.history.transitions:
            if (
                transition.kind in _DEFERRALS
                or transition.kind in ("expired", EXPIRED_UNSTARTED, "imported")
                or transition.kind.startswith("late_")
            ):
                candidates.append((transition.fence, transition.transition, transition.category or ""))
        return max(candidates)[2] if candidates else None

    def _expected_ambiguous(self, stored: int) -> int:
        """Recompute the ``ambiguous`` flag (the delivery may have taken effect) from the delivery's history.

        If several values are valid, the stored value ``stored`` is preferred.

        Up to 0.3.0, only an unknown outcome set the flag. A replay also sets it for outcomes that retries do not treat
        as ambiguous, such as a 500 response.
        """
        # Track three definitions: the one for retries (``ambiguous``), the one up to 0.3.0 (``had_unknown``) and the
        # one for replays (``is_left_open``). A success, or proof that nothing took effect, clears them all.
        ambiguous = had_unknown = is_left_open = int(_is_imported(self.history))
        for attempt in self.history.attempts:
            if attempt.outcome in AFTER_SUCCESS or attempt.flags & Flag.RULED_OUT:
                ambiguous = had_unknown = is_left_open = 0
            ambiguous |= may_have_taken_effect(attempt.outcome, attempt.category) or bool(attempt.flags & Flag.LATE)
            had_unknown |= attempt.outcome == OutcomeKind.UNKNOWN
            is_left_open |= leaves_open(
                AttemptRecord(
                    attempt.generation, attempt.number, attempt.outcome, attempt.category, attempt.flags, attempt.status
                )
            )
        if any(entry.kind in ("late_delivered", "late_no_op") for entry in self.history.transitions):
            ambiguous = had_unknown = is_left_open = 0
        return stored if stored in (ambiguous, had_unknown, is_left_open) else ambiguous

    def _expected_hold(self) -> int:
        """Recompute from a delivery's history whether it should be on hold, as a ``HoldReason`` value."""
        if self._final_state(self.latest) is not None or self.leased:
            return int(HoldReason.NONE)
        hold = self.facts.first_hold if self.latest == 0 and not self.current else int(HoldReason.NONE)
        last_fence = self.last.fence if self.last else 0
        for transition in self.history.transitions:
            if transition.generation != self.latest or transition.fence < last_fence:
                continue
            if transition.kind == "held":
                hold = int(hold_reason(transition.category))
            elif transition.kind == "released":
                hold = int(HoldReason.NONE)
            elif transition.kind in _DEFERRALS:
                is_disabled = transition.category == Category.DESTINATION_DISABLED
                hold = int(HoldReason.DESTINATION_DISABLED if is_disabled else HoldReason.NONE)
        return hold or int(HoldReason.NONE if self.state.blocked_at is None else HoldReason.BLOCKED)

    def columns(self) -> Iterator[RuleViolation]:
        """Check that the derived columns of a delivery's state row match values recomputed from its history.

        ``lane`` says whether it is queued as a first attempt, retry or replay. The scheduling IDs are hashes: ``route``
        of the handler and payload version, ``share`` of the tenant, and ``flow`` of all these and the destination.
        """
        facts = self.facts
        lane = Lane.REDRIVE if self.latest else Lane.FRESH
        retries = [attempt for attempt in self.current if attempt.next_at is not None]
        # A stop at a checkpoint keeps the lane, but 0.10.0 treated it as a retry.
        if retries and (self.state.lane == Lane.RETRY or not all(map(stopped_at_checkpoint, retries))):
            lane = Lane.RETRY
        cancel_requested = any(entry.kind == "cancel_requested" for entry in self.history.transitions)
        route = identity.compute_route_id(
            route_name(facts.handler, self.state.pool, self.state.priority), facts.envelope_version
        )
        flow = identity.compute_flow_id(facts.handler, facts.envelope_version, facts.destination, facts.tenant)
        for rule, name, expected in (
            ("category", "last_category", self._expected_category()),
            ("ambiguous", "ambiguous", self._expected_ambiguous(self.state.ambiguous)),
            ("hold", "hold", self._expected_hold()),
            ("lane", "lane", int(lane)),
            ("cancel", "cancel_requested", int(cancel_requested)),
            ("route", "route", route),
            ("route", "flow", flow),
            # Releases before 0.3.0 stored 0 here.
            ("route", "share", self.state.share and identity.compute_share_id(facts.tenant)),
        ):
            actual = getattr(self.state, name)
            if actual != expected:
                yield RuleViolation(rule, f"{name} is {actual!r}, but the history implies {expected!r}")

    def deferrals(self) -> Iterator[RuleViolation]:
        """Check that the stored counts of deferrals (postponed attempts) agree with the delivery's history.

        Each lease has the next fencing token (``fence``), and one history entry covers consecutive deferrals up to the
        next entry's token. ``own_faults`` counts the deferrals since the last attempt that were caused by a local
        fault.
        """
        previous_fence = 0
        for attempt in self.history.attempts:
            yield from self._check_deferral_series(previous_fence, attempt.fence)
            previous_fence = attempt.fence
        end_fence = min(self.state.fence + (not self.leased), previous_fence + self.state.deferrals + 1)
        yield from self._check_deferral_series(previous_fence, end_fence)
        series = [entry for entry in self.deferred if previous_fence < entry.fence < end_fence]
        ends = [entry.fence for entry in series[1:]] + [end_fence]
        own_faults = sum(
            end - entry.fence for entry, end in zip(series, ends, strict=False) if entry.category == Category.OWN_FAULT
        )
        if self.state.own_faults != own_faults:
            yield RuleViolation(
                "deferrals", f"own_faults is {self.state.own_faults}, but the history implies {own_faults}"
            )

    def _check_deferral_series(self, after_fence: int, until_fence: int) -> Iterator[RuleViolation]:
        """Check that the leases between two attempts' fencing tokens are recorded as deferrals (postponements)."""
        fences = [entry.fence for entry in self.deferred if after_fence < entry.fence < until_fence]
        if until_fence > after_fence + 1 and (not fences or fences[0] != after_fence + 1):
            yield RuleViolation("deferrals", f"the lease with fence {after_fence + 1} ended without a history entry")
        if any(entry.fence == after_fence for entry in self.deferred) and after_fence:
            yield RuleViolation("deferrals", f"fence {after_fence} is both an attempt and a deferral")

    def lease(self) -> Iterator[RuleViolation]:
        state = self.state
        columns = (state.leased_by, state.leased_until, state.started_at)
        if any(column is None for column in columns) and any(column is not None for column in columns):
            yield RuleViolation("lease", "only some of leased_by, leased_until and started_at are set")
        if state.started_at is None or state.leased_until is None:
            return
        if self.times.is_in_future(state.started_at):
            yield RuleViolation("lease", "the running attempt has a start time in the future")
        if state.leased_until <= state.started_at:
            yield RuleViolation("lease", "the lease ended before it began")

    def clock(self) -> Iterator[RuleViolation]:
        entries = self.history
        timestamps = [self.facts.first_queued_at]
        for attempt in entries.attempts:
            timestamps += (attempt.started_at, attempt.ended_at)
            if attempt.ended_at < attempt.started_at:
                yield RuleViolation("clock", f"attempt {attempt.number} ended before it started")
            if attempt.next_at is not None and self.times.is_out_of_order(attempt.ended_at, attempt.next_at):
                yield RuleViolation("clock", f"attempt {attempt.number} scheduled a retry in the past")
        timestamps += [entry.at for entry in entries.transitions] + [grant.opened_at for grant in entries.generations]
        timestamps += [dead_letter.died_at for dead_letter in entries.dead] + [at for _, at, _ in entries.repeats]
        future_times = [at for at in timestamps if self.times.is_in_future(at)]
        if future_times:
            yield RuleViolation(
                "clock",
                f"an entry is dated {format_iso(max(future_times))}, but ledger time is {format_iso(self.times.now)}",
            )

    def repeats(self) -> Iterator[RuleViolation]:
        """Check that the logged duplicate and conflicting enqueues of a delivery match its stored totals.

        Log rows are numbered from 1 up to a cap, which producers that write concurrently (``racing``) can exceed.
        """
        rows = self.history.repeats
        duplicates, conflicts = self.history.totals
        numbers = [number for number, _, _ in rows]
        listed_duplicates = sum(decided == "duplicate" for _, _, decided in rows)
        min_rows = min(duplicates + conflicts, MAX_RECORDED_DUPLICATES)
        if (
            numbers != list(range(1, max(min_rows, len(numbers) if self.history.racing else 0) + 1))
            or listed_duplicates > duplicates
            or len(rows) - listed_duplicates > conflicts
        ):
            text = f"repeat rows {numbers} do not match the totals of {duplicates} duplicates and {conflicts} conflicts"
            yield RuleViolation("repeat", text)


def _is_imported(history: DeliveryHistory) -> bool:
    return any(entry.kind == "imported" for entry in history.transitions)


def _state_label(disposition: int) -> str:
    try:
        return Disposition(disposition).label
    except ValueError:
        return str(disposition)
