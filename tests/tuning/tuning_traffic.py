"""Plays faults against a retry policy with the ledger's retry rule, to build histories and to follow advice."""

import random
from collections.abc import Callable, Sequence
from typing import NamedTuple

from redrive import Policy
from redrive.domain.decide import decide
from redrive.domain.delivery import DeliverySnapshot, Disposition
from redrive.domain.outcome import DELIVERED, Category, Outcome, OutcomeKind
from redrive.domain.units import SECOND, TEN_YEARS
from redrive.ledger.stats.attempt_history import HistoryAttempt, HistoryDelivery
from redrive.tuning.estimates.history import RetryHistory

BUSY = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_5XX, 503)
NEVER = TEN_YEARS


class Fault(NamedTuple):
    """A delivery that arrives at ``at``, and fails for ``duration`` microseconds."""

    at: int
    duration: int


def attempt(fault: Fault, policy: Policy, jitter: Callable[[], float]) -> tuple[HistoryDelivery, list[HistoryAttempt]]:
    """Attempt one delivery until it succeeds or becomes a dead letter."""
    now, attempts = fault.at, list[HistoryAttempt]()
    while True:
        number, outcome = len(attempts) + 1, BUSY if now < fault.at + fault.duration else DELIVERED
        snapshot = DeliverySnapshot(Disposition.LEASED, number, policy.max_attempts, fault.at + policy.max_age, 0)
        decision = decide(snapshot, outcome, policy, now, jitter())
        attempts.append(HistoryAttempt(0, number, now, 0, outcome.kind, outcome.category, 0, now + decision.delay_us))
        now += decision.delay_us
        if decision.disposition is not Disposition.WAITING:
            state = (number, decision.disposition, 0, decision.cause)
            return HistoryDelivery(0, "job", "", policy.version, fault.at, *state), attempts


def succeeds(fault: Fault, policy: Policy, jitter: Callable[[], float]) -> bool:
    return attempt(fault, policy, jitter)[0].cause is None


def play(faults: Sequence[Fault], policy: Policy, rng: random.Random) -> tuple[RetryHistory, list[Fault]]:
    """Return the history of the faults, and those that a retry recovered."""
    history, recovered = RetryHistory("job", None), []
    history.policies[policy.version], history.newest = policy, (0, policy.version)
    for fault in faults:
        delivery, attempts = attempt(fault, policy, rng.random)
        history.add(delivery, attempts)
        if fault.duration and delivery.cause is None:
            recovered.append(fault)
    return history, recovered


def traffic(
    rng: random.Random, arrivals: range, outages: Sequence[tuple[int, int]], brief: float, hopeless: float
) -> list[Fault]:
    """Return deliveries of which the share ``brief`` fail for seconds, and ``hopeless`` for ever, besides outages."""
    faults = []
    for at in arrivals:
        durations = (round(rng.lognormvariate(1, 1.6) * SECOND), NEVER, 0)
        (duration,) = rng.choices(durations, (brief, hopeless, 1 - brief - hopeless))
        remaining = [start + length - at for start, length in outages if start <= at]
        faults.append(Fault(at, max([duration, *remaining])))
    return faults
