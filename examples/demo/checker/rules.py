"""The checker's per-delivery rules, which compare the history, the state row and the observed attempts."""

import hashlib
from collections import Counter
from collections.abc import Iterator
from fractions import Fraction
from itertools import pairwise
from typing import Final, NamedTuple

from .evidence import DeliveryEvidence, LedgerRow, LedgerSnapshot, ObservedAttempt

STATE_NAMES: Final = ("waiting", "leased", "delivered", "no_op", "dead", "cancelled")
"""State names, indexed by their stored number."""

_FINAL_STATES: Final = {
    "late_delivered": 2,
    "late_no_op": 3,
    "expired": 4,
    "withdrawn": 4,
    "imported": 4,
    "cancelled": 5,
}
_SUCCESS: Final = {"delivered": 2, "no_op": 3}
_DEAD: Final = 4
_LATE, _CONFIRMED, _POSTPONED, _SNOOZED = 1, 8, 64, 128
_UNSTARTED: Final = ("dns", "connect", "tls", "proxy", "timeout_unsent", "credential_refused", "unknown_handler")
_GATEWAY_TIMEOUTS: Final = (504, 524)
_DEFERRAL_US: Final = 1_000_000
_BLOCKED_OFFSET_US: Final = 30_000_000_000_000_000
"""Added to the stored deadline while a lock or sequence blocks a delivery."""
_JITTER: Final = {"full": Fraction(0), "equal": Fraction(1, 2), "none": Fraction(1)}
"""The minimum delay for each jitter mode, as a fraction of the backoff."""

Found = Iterator[tuple[str, str]]


def _count_postponed(attempts: list[LedgerRow]) -> int:
    """Count the attempts that the receiver asked to postpone, which do not use up the budget."""
    return sum(bool(attempt["flags"] & _POSTPONED) for attempt in attempts)


class _AttemptStart(NamedTuple):
    at_us: int
    generation: int
    number: int


class GuaranteeRules:
    """Checks one delivery's recorded history against redrive's guarantees.

    Only the rules named ``fold`` and ``overdue`` use the delivery's current state row, except for the time spent
    blocked by a lock or sequence, which the history does not record.
    """

    def __init__(self, case: DeliveryEvidence, ledger: LedgerSnapshot, *, oracle: bool) -> None:
        """Index a delivery's history, with the retry budget (``grants``) of its first run and each replay.

        ``oracle`` says whether the receiver's or handler's log of observed attempts is available.
        """
        self.case, self.facts = case, case.facts
        self.ledger = ledger
        self.oracle = oracle
        self.seen = case.sightings if oracle else []
        self.grants: dict[int, tuple[int, int, int, int]] = {
            0: (
                self.facts["max_attempts"],
                self.facts["deadline_at"],
                self.facts["policy_version"],
                self.facts["first_due_at"],
            )
        }
        for row in case.generations:
            self.grants[row["generation"]] = (
                row["max_attempts"],
                row["deadline_at"],
                row["policy_version"],
                row["opened_at"],
            )
        self.latest = max(self.grants)
        self.blocked_us: int = self.facts["blocked_us"] or 0
        """Total time spent blocked, which postponed the due times and deadlines of the runs in which it passed."""
        self.by_fence = sorted(case.attempts, key=lambda attempt: attempt["fence"])

    def broken(self, now: int, drained: bool, grace_us: int) -> Found:
        """Run every rule, and yield ``(rule name, message)`` for each violation."""
        for rule in ("write_ahead", "over_budget", "gaps", "fence", "terminal", "early", "untrue", "unexplained"):
            for message in getattr(self, rule)():
                yield rule, message
        for rule in ("altered", "dead_letter", "fold"):
            for message in getattr(self, rule)():
                yield rule, message
        for message in self.overdue(now, drained, grace_us):
            yield "overdue", message

    def counts(self) -> Counter[str]:
        """Return this delivery's contribution to the report's totals of attempts, states and duplicates."""
        counts: Counter[str] = Counter()
        counts["attempts"] = len(self.case.attempts) + (self.facts["leased_by"] is not None)
        counts[STATE_NAMES[self.facts["disposition"]]] = 1
        # ``disposition`` is the delivery's state: 0 is waiting, and 2 and 3 are the successful states.
        counts["held"] = int(self.facts["disposition"] == 0 and self.facts["hold"] != 0)
        unknown = [attempt for attempt in self.case.attempts if attempt["outcome"] == "unknown"]
        counts["unknown"] = len(unknown)
        counts["late"] = sum(bool(attempt["flags"] & _LATE) for attempt in self.case.attempts)
        counts["recovered"] = int(bool(unknown) and self.facts["disposition"] in (2, 3))
        for generation in self.grants:
            counts["duplicates_explained"] += max(
                0, min(self._count_successes(generation), self._max_successes(generation)) - 1
            )
        return counts

    # Observed attempts compared with reservations.

    def _start_of(self, fence: int) -> _AttemptStart | None:
        """Return the start time, replay number and attempt number recorded for a fencing token, or None."""
        for attempt in self.case.attempts:
            if attempt["fence"] == fence:
                return _AttemptStart(attempt["started_at"], attempt["generation"], attempt["number"])
        if self.facts["leased_by"] is not None and fence == self.facts["fence"]:
            return _AttemptStart(self.facts["started_at"], self.facts["generation"], self.facts["attempt"])
        return None

    def write_ahead(self) -> Iterator[str]:
        """Report observed attempts that were not recorded in the ledger first, or that were observed twice."""
        sighting_counts: Counter[tuple[int, bool]] = Counter()
        for sighting in self.seen:
            start = self._start_of(sighting.fence)
            if start is None:
                yield f"attempt {sighting.attempt} was seen but has no reservation that counts as an attempt"
            elif start.at_us > sighting.at_us:
                yield f"attempt {sighting.attempt} was seen {start.at_us - sighting.at_us} us before its reservation"
            sighting_counts[sighting.fence, sighting.began] += 1
        for (fence, _), times in sighting_counts.items():
            if times > 1 and self._start_of(fence) is not None:
                yield f"fence {fence} was seen {times} times"

    def over_budget(self) -> Iterator[str]:
        """Report attempts beyond the attempt limit or deadline, and an original limit or deadline that is wrong.

        Both come from the retry policy, unless the delivery replaced another one and continues its retry budget.
        """
        for generation, (max_attempts, deadline, _, _) in self.grants.items():
            attempts = self.case.of(generation)
            starts = [attempt["started_at"] for attempt in attempts]
            if generation == self.latest and self.facts["leased_by"] is not None:
                starts.append(self.facts["started_at"])
            if len(starts) - _count_postponed(attempts) > max_attempts:
                yield (
                    f"{len(starts) - _count_postponed(attempts)} attempts in generation {generation}, "
                    f"{max_attempts} granted"
                )
            if any(start >= deadline + self.blocked_us for start in starts):
                yield f"an attempt of generation {generation} started at or after the deadline"
        policy = self.ledger.policies.get(self.facts["policy_version"], {})
        age_start = max(self.facts["first_due_at"], self.facts["first_queued_at"])
        grant = (policy.get("max_attempts"), age_start + policy.get("max_age", 0))
        for transition in self.case.transitions:
            if transition["kind"] == "replaces":
                grant = (min(policy.get("max_attempts", 0), self.facts["max_attempts"]), transition["amount"])
        if grant != (self.facts["max_attempts"], self.facts["deadline_at"]):
            yield "the first budget does not match the policy"

    def gaps(self) -> Iterator[str]:
        """Report attempt numbers that are not consecutive, or that differ from the observed ones."""
        for generation in {attempt["generation"] for attempt in self.case.attempts}:
            attempts = self.case.of(generation)
            numbers = [attempt["number"] for attempt in attempts]
            if numbers != [1 + index - _count_postponed(attempts[:index]) for index in range(len(attempts))]:
                yield f"attempts of generation {generation} are numbered {numbers}"
        for sighting in self.seen:
            start = self._start_of(sighting.fence)
            if start is not None and sighting.attempt != f"{start.generation}.{start.number}":
                yield f"seen as attempt {sighting.attempt} but recorded as {start.generation}.{start.number}"

    def fence(self) -> Iterator[str]:
        """Report fencing tokens that are out of order or were never issued, and attempts that overlap."""
        fences = [attempt["fence"] for attempt in self.case.attempts]
        if any(later <= earlier for earlier, later in pairwise(fences)):
            yield f"the fences of consecutive attempts do not increase: {fences}"
        if fences and max(fences) + (self.facts["leased_by"] is not None) > self.facts["fence"]:
            yield f"fence {max(fences)} was used, but the newest issued is {self.facts['fence']}"
        spans = [(attempt["started_at"], attempt["ended_at"]) for attempt in self.by_fence]
        if self.facts["leased_by"] is not None:
            spans.append((self.facts["started_at"], self.facts["leased_until"]))
        for (_, ended), (started, _) in pairwise(spans):
            if started < ended:
                yield "an attempt started while another one was open"
        newest_fence = 0
        for sighting in self.seen:
            if sighting.began and 0 < sighting.fence < newest_fence:
                yield f"fence {sighting.fence} was used after fence {newest_fence}"
            newest_fence = max(newest_fence, sighting.fence if sighting.began else 0)

    # Internal consistency of the history.

    def _final_state(self, generation: int) -> int | None:
        """Compute the terminal state of one run (``generation``) from its history, or None if it is active."""
        for transition in self.case.transitions:
            if transition["generation"] == generation and transition["kind"] in _FINAL_STATES:
                return _FINAL_STATES[transition["kind"]]
        attempts = self.case.of(generation)
        if attempts and (attempts[-1]["outcome"] in _SUCCESS or attempts[-1]["next_at"] is None):
            return _SUCCESS.get(attempts[-1]["outcome"], _DEAD)
        is_expired = any(row["generation"] == generation and row["cause"] == "age_exhausted" for row in self.case.dead)
        # A deferral that would exceed the maximum age leaves no attempt row and no transition row.
        return _DEAD if is_expired and self.facts["deferrals"] else None

    def terminal(self) -> Iterator[str]:
        """Report activity after a run (``generation``) ended, and replays of a run that was not dead-lettered."""
        for generation in self.grants:
            attempts = self.case.of(generation)
            for attempt in attempts[:-1]:
                if attempt["next_at"] is None:
                    yield f"attempt {attempt['number']} of generation {generation} was the last, but others followed"
            if generation < self.latest and self._final_state(generation) != _DEAD:
                yield f"generation {generation} is not dead, but another one was opened"
            end_fences = [
                transition["fence"]
                for transition in self.case.transitions
                if transition["generation"] == generation and transition["kind"] in _FINAL_STATES
            ]
            if len(end_fences) > 1 or any(
                attempt["fence"] > end_fence for attempt in attempts for end_fence in end_fences
            ):
                yield f"something followed the end of generation {generation}"

    def early(self) -> Iterator[str]:
        """Report attempts that started before they were due, and retry delays that violate the policy."""
        starts = [(row["fence"], row["generation"], row["started_at"], row["next_at"]) for row in self.by_fence]
        if self.facts["leased_by"] is not None:
            starts.append((self.facts["fence"], self.facts["generation"], self.facts["started_at"], None))
        previous: tuple[int, int | None] | None = None
        for fence, generation, start, next_at in starts:
            # An attempt is due at the previous attempt's retry time, or else when its run (generation) first fell due.
            same_generation = previous is not None and previous[0] == generation
            due_times = [previous[1] or 0 if previous is not None and same_generation else self.grants[generation][3]]
            # A reschedule since the previous attempt replaces that time. ``fence`` numbers the leases in order.
            reschedule = self._last_reschedule(generation, fence)
            rescheduled_fence = -1 if reschedule is None else reschedule["fence"]
            if reschedule is not None and not any(rescheduled_fence < row["fence"] < fence for row in self.by_fence):
                due_times = [reschedule["amount"]]
            due_times += [
                transition["at"] + _DEFERRAL_US
                for transition in self.case.transitions
                if transition["kind"] in ("deferred", "interrupted") and rescheduled_fence < transition["fence"] < fence
            ]
            if start < max(due_times):
                yield f"the attempt with fence {fence} started {max(due_times) - start} us before it was due"
            previous = generation, next_at
        for attempt in self.case.attempts:
            if attempt["next_at"] is not None:
                yield from self._check_delay(attempt)

    def _last_reschedule(self, generation: int, before_fence: int) -> LedgerRow | None:
        """Return the run's (``generation``) latest reschedule before the given fencing token, or None."""
        reschedules = (row for row in reversed(self.case.transitions) if row["kind"] == "rescheduled")
        return next(
            (row for row in reschedules if row["generation"] == generation and row["fence"] < before_fence), None
        )

    def _count_unstarted_before(self, attempt: LedgerRow) -> int:
        """Count the earlier requests that lengthen the backoff after one that a service never started."""
        if not (attempt["flags"] & _POSTPONED and attempt["category"] in _UNSTARTED):
            return 0
        return sum(
            (row["generation"], row["number"]) == (attempt["generation"], attempt["number"])
            for row in self.by_fence
            if row["fence"] < attempt["fence"] and row["category"] in _UNSTARTED
        )

    def _check_delay(self, attempt: LedgerRow) -> Iterator[str]:
        """Report a retry delay outside the range that the policy's backoff, jitter and Retry-After allow."""
        policy = self.ledger.policies[self.grants[attempt["generation"]][2]]
        inherited = 0 if attempt["generation"] else policy["max_attempts"] - self.facts["max_attempts"]
        exponent = inherited + attempt["number"] - 1 + self._count_unstarted_before(attempt)
        backoff = policy["base"] * Fraction(round(policy["factor"] * 1000), 1000) ** exponent
        capped_backoff = int(min(backoff, policy["cap"]))
        min_delay, max_delay = (
            max(int(capped_backoff * _JITTER[policy["jitter"]]), policy["floor"]),
            max(capped_backoff, policy["floor"]),
        )
        if attempt["flags"] & _SNOOZED:
            min_delay = max_delay = (
                0 if attempt["category"] == "shutdown" else max(attempt["retry_after"], _DEFERRAL_US)
            )
        elif attempt["retry_after"] is not None:
            retry_after = min(attempt["retry_after"], policy["retry_after_cap"])
            spread = 0 if policy["jitter"] == "none" else capped_backoff
            min_delay, max_delay = max(min_delay, retry_after), max(max_delay, retry_after + spread)
            if attempt["status"] in _GATEWAY_TIMEOUTS:  # a service's job may still be running
                max_delay = max(max_delay, attempt["retry_after"])
        delay = attempt["next_at"] - attempt["ended_at"]
        if not min_delay <= delay <= max_delay:
            yield f"attempt {attempt['number']} is followed by a wait of {delay} us, not {min_delay} to {max_delay}"

    # Recorded outcomes compared with observed outcomes.

    def _successful_sightings(self, fence: int) -> list[ObservedAttempt]:
        """Return the successes that the receiver or handler logged for the lease with the fencing token ``fence``."""
        return [sighting for sighting in self.seen if sighting.fence == fence and sighting.success]

    def untrue(self) -> Iterator[str]:
        """Report recorded outcomes that contradict what the receiver or handler observed."""
        if not self.oracle:
            return
        for attempt in self.case.attempts:
            if attempt["outcome"] != "delivered":
                continue
            if attempt["flags"] & _CONFIRMED:
                if not any(sighting.effect for sighting in self.seen):
                    yield f"attempt {attempt['number']} is recorded as confirmed, but no effect was observed"
            elif not self._successful_sightings(attempt["fence"]):
                yield f"attempt {attempt['number']} is recorded as delivered, but no success was observed"
        for transition in self.case.transitions:
            if transition["kind"] == "late_delivered" and not self._successful_sightings(transition["fence"]):
                yield f"fence {transition['fence']} was delivered late, but no success was observed"
        settings = self.ledger.destinations.get(self.facts["destination"], {})
        if settings.get("overrides") or settings.get("acknowledge", "2xx") != "2xx":
            return
        for attempt in self.case.attempts:
            failed = (
                attempt["outcome"] in ("retryable", "permanent") and self._final_state(attempt["generation"]) == _DEAD
            )
            if (
                failed
                and self._successful_sightings(attempt["fence"])
                and not self._max_successes(attempt["generation"]) > 1
            ):
                yield f"attempt {attempt['number']} succeeded but is recorded as {attempt['outcome']}"

    def _count_successes(self, generation: int) -> int:
        """Count the successes observed during one run (``generation``) of the delivery."""
        return sum(sighting.success for sighting in self.seen if sighting.attempt.partition(".")[0] == str(generation))

    def _max_successes(self, generation: int) -> int:
        """Return the maximum number of successes: 1 plus the attempts recorded as unknown or late."""
        ambiguous_fences = {
            attempt["fence"]
            for attempt in self.case.of(generation)
            if attempt["outcome"] == "unknown" or attempt["flags"] & _LATE
        }
        ambiguous_fences |= {
            transition["fence"]
            for transition in self.case.transitions
            if transition["generation"] == generation and transition["kind"].startswith(("late_", "evidence_"))
        }
        return 1 + len(ambiguous_fences)

    def unexplained(self) -> Iterator[str]:
        """Report duplicate successes that no unknown or late outcome accounts for."""
        for generation in self.grants:
            successes, allowed = self._count_successes(generation), self._max_successes(generation)
            if successes > allowed:
                yield f"{successes} successes in generation {generation}, {allowed} are explained"

    def altered(self) -> Iterator[str]:
        """Report observed requests whose body differs from the stored payload, or whose signature is invalid."""
        bodies = {sighting.body_sha256 for sighting in self.seen if sighting.body_sha256 is not None}
        if bodies - {hashlib.sha256(self.facts["payload"]).hexdigest()}:
            yield "a body was seen that is not the stored payload"
        signed = bool(self.ledger.destinations.get(self.facts["destination"], {}).get("secrets"))
        for sighting in self.seen:
            if sighting.signature == "bad" or (sighting.signature == "missing" and signed):
                yield f"the signature of attempt {sighting.attempt} is {sighting.signature}"

    def dead_letter(self) -> Iterator[str]:
        """Report dead letters that are missing or surplus, or whose attempt count or cause is wrong."""
        for generation in self.grants:
            dead_letters = [row for row in self.case.dead if row["generation"] == generation]
            was_withdrawn = any(
                row["kind"] == "withdrawn" and row["generation"] == generation for row in self.case.transitions
            )
            expected_count = int(
                self._final_state(generation) == _DEAD and not was_withdrawn
            )  # withdrawal reopens the previous dead letter
            attempts = self.case.of(generation)
            if len(dead_letters) != expected_count:
                yield f"generation {generation} has {len(dead_letters)} dead letters, not {expected_count}"
            elif dead_letters and dead_letters[0]["attempts"] != len(attempts):
                yield f"its dead letter counts {dead_letters[0]['attempts']} attempts, there were {len(attempts)}"
            elif dead_letters and not self._cause_matches(
                dead_letters[0]["cause"], attempts, self.grants[generation][0]
            ):
                yield f"the dead letter's cause {dead_letters[0]['cause']} does not match the attempts"

    def _cause_matches(self, cause: str, attempts: list[LedgerRow], max_attempts: int) -> bool:
        last = attempts[-1] if attempts else None
        counted_attempts = len(attempts) - _count_postponed(attempts)
        if cause == "age_exhausted":
            return counted_attempts < max_attempts and (last is None or last["outcome"] != "permanent")
        if last is None:
            return cause == "imported"
        if cause == "permanent":
            return bool(last["outcome"] == "permanent")
        if cause == "ambiguous":
            return any(attempt["outcome"] == "unknown" for attempt in attempts)
        return counted_attempts >= max_attempts and (cause == "worker_lost") == (last["category"] == "worker_lost")

    def fold(self) -> Iterator[str]:
        """Recompute the delivery's state row from its history, and report each column that differs."""
        leased = self.facts["leased_by"] is not None
        max_attempts, deadline, _, _ = self.grants[self.latest]
        final_state = self._final_state(self.latest)
        attempts = self.case.of(self.latest)
        # ``disposition`` is the state: 0 is waiting and 1 is leased. A generation is the original run or a replay.
        expected = {
            "disposition": 1 if leased else 0 if final_state is None else final_state,
            "generation": self.latest,
            "attempt": len(attempts) - _count_postponed(attempts) + leased,
            "state_max": max_attempts,
            "state_deadline": deadline,
        }
        if expected["disposition"] == 0 and not self.facts["deferrals"]:
            expected["available_at"] = attempts[-1]["next_at"] if attempts else self.grants[self.latest][3]
            reschedule = self._last_reschedule(self.latest, self.facts["fence"] + 1)
            if reschedule is not None and reschedule["fence"] == self.facts["fence"]:
                expected["available_at"] = reschedule["amount"]
        for column, value in expected.items():
            stored = self.facts[column]
            if column == "state_deadline" and self.facts["blocked_at"] is not None:
                stored -= _BLOCKED_OFFSET_US
            allowance_us = self.blocked_us if column in ("state_deadline", "available_at") else 0
            if stored != value and not (allowance_us and value < stored <= value + allowance_us):
                yield f"{column.removeprefix('state_')} is {stored}, the entries add up to {value}"

    def overdue(self, now: int, drained: bool, grace_us: int) -> Iterator[str]:
        """Report a delivery that is still waiting or leased after it should have run, expired or finished."""
        state = STATE_NAMES[self.facts["disposition"]]
        held = self.facts["hold"] != 0
        if drained and state in ("waiting", "leased") and not held:
            yield f"it is still {state} after the drain"
        elif state == "leased" and self.facts["leased_until"] + grace_us < now:
            yield f"its lease ran out {now - self.facts['leased_until']} us ago"
        elif self.facts["blocked_at"] is not None:
            return  # a blocked delivery does not age
        elif state == "waiting" and self.facts["deadline_at"] + self.blocked_us + grace_us < now and self.latest == 0:
            yield "its age budget has run out, and it is still waiting"
        elif state == "waiting" and not held and self.facts["available_at"] + grace_us < now:
            yield f"it was due {now - self.facts['available_at']} us ago"
