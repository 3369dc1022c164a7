"""The longest outage that a retry policy is certain to survive, whatever its jitter draws.

The delivery at most risk arrives as the outage starts, and its attempts fail at once. It runs out of attempts soonest
if every delay is the shortest possible. It expires soonest if its last failure is followed by the longest delay.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import accumulate

from redrive.domain.policy import MAX_ATTEMPTS, Jitter, ResolvedPolicy
from redrive.domain.units import HOUR, MINUTE, SECOND, duration_text
from redrive.ledger.records import Record
from redrive.ledger.times import format_span


@dataclass(frozen=True, slots=True)
class OutageCheck(Record):
    """Whether the current policy survives the stated outage, and the settings that would."""

    outage_us: int
    survives: bool
    survives_us: int
    """The longest outage that the current policy survives."""
    attempts_needed: int | None
    """The lowest sufficient ``max_attempts``, or None if the delays are too short for any."""
    max_age_needed_us: int | None
    """A sufficient ``max_age``, or None if the current one is sufficient."""


def check_outage(policy: ResolvedPolicy, outage_us: int) -> OutageCheck:
    """Compare ``policy`` with an outage of ``outage_us`` microseconds."""
    attempts, survives_us = attempts_to_outlast(policy, outage_us), longest_outage_us(policy)
    max_age_us = None
    if attempts is not None and longest_outage_us(replace(policy, max_attempts=attempts)) < outage_us:
        max_age_us = outage_us + policy.delay(attempts - 1, 1.0)
        max_age_us += -max_age_us % (HOUR if max_age_us > HOUR else MINUTE if max_age_us > MINUTE else SECOND)
    return OutageCheck(outage_us, survives_us >= outage_us, survives_us, attempts, max_age_us)


def describe_shortfall(check: OutageCheck) -> str:
    """State that the current policy does not survive the outage."""
    limit = f"after {format_span(check.survives_us)}" if check.survives_us else "at once"
    return (
        f"The current policy does not survive an outage of {format_span(check.outage_us)}: in the worst case, it "
        f"gives up {limit}."
    )


def describe_remedy(policy: ResolvedPolicy, check: OutageCheck) -> str:
    """Name the settings to change so that the policy survives the outage."""
    if check.attempts_needed is None:
        remedy = 'set jitter to "equal" or raise floor' if policy.jitter is Jitter.FULL else "raise base, factor or cap"
    else:
        settings = [f"max_attempts to {check.attempts_needed}"] * (check.attempts_needed > policy.max_attempts)
        if check.max_age_needed_us is not None:
            settings.append(f"max_age to {duration_text(check.max_age_needed_us)}")
        remedy = f"raise {' and '.join(settings)}"
    return f"To survive that outage, {remedy}."


def longest_outage_us(policy: ResolvedPolicy) -> int:
    """Return the longest outage after which every delivery gets another attempt, in microseconds."""
    earliest, latest = (list(_attempt_times(policy, policy.max_attempts, jitter)) for jitter in (0.0, 1.0))
    limits = [earliest[-1]]
    for index in range(policy.max_attempts - 1):
        if latest[index + 1] >= policy.max_age:
            # The retry can miss the deadline, unless this attempt succeeds or fails early enough.
            limits.append(max(earliest[index], policy.max_age - (latest[index + 1] - latest[index])))
    return min(limits)


def attempts_to_outlast(policy: ResolvedPolicy, duration_us: int) -> int | None:
    """Return the fewest attempts that span ``duration_us`` with the shortest delays, or None if 1,000 are too few."""
    times = _attempt_times(policy, MAX_ATTEMPTS, 0.0)
    return next((attempt for attempt, at in enumerate(times, 1) if at >= duration_us), None)


def _attempt_times(policy: ResolvedPolicy, attempts: int, jitter_sample: float) -> Iterator[int]:
    """Yield each attempt's time after the first, from earliest (``jitter_sample`` 0) to latest (1)."""
    return accumulate((policy.delay(attempt, jitter_sample) for attempt in range(1, attempts)), initial=0)
