"""For the tests of ``decide``: some rows and outcomes, and every row and outcome."""

from datetime import timedelta
from typing import Any

from hypothesis import strategies as st
from tests.support.policies import full_policy

from redrive.domain.decide import OWN_FAULTS_PER_ATTEMPT
from redrive.domain.delivery import DeliverySnapshot, Disposition
from redrive.domain.outcome import Category, Flag, Outcome, OutcomeKind
from redrive.domain.policy import Jitter, OnUnknown
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND

NOW = 1_800_000_000 * SECOND
FAR_DEADLINE = NOW + 30 * DAY
SIX_ATTEMPT_POLICY = full_policy(max_attempts=6, base=4 * SECOND, jitter=Jitter.NONE)
RETRYABLE = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_5XX, status=503)
PERMANENT = Outcome(OutcomeKind.PERMANENT, Category.HTTP_4XX, status=400)
UNKNOWN = Outcome(OutcomeKind.UNKNOWN, Category.TIMEOUT_SENT)
OWN_FAULT = Outcome(OutcomeKind.DEFERRED, Category.OWN_FAULT)
DISABLED = Outcome(OutcomeKind.DEFERRED, Category.DESTINATION_DISABLED)


def leased(attempt: int = 1, max_attempts: int = 6, deadline_at: int = FAR_DEADLINE, **fields: Any) -> DeliverySnapshot:
    return DeliverySnapshot(Disposition.LEASED, attempt, max_attempts, deadline_at, **fields)


# ---- any input --------------------------------------------------------------------------------

EXTREME = st.sampled_from([0, 1, -1, 2**31, 2**63 - 1, 2**63, -(2**63), 10**30, -(10**30)])
NUMBERS = st.integers(-10, 30) | EXTREME
CLOCKS = st.integers(NOW - DAY, NOW + DAY) | EXTREME
DELAYS = st.none() | st.integers(0, 3 * DAY) | EXTREME
UNIT = st.floats(0, 1) | st.floats(allow_nan=True, allow_infinity=True)


def times(min_us: int, max_us: int) -> st.SearchStrategy[timedelta]:
    return st.integers(min_us, max_us).map(lambda us: timedelta(microseconds=us))


POLICIES = st.builds(
    full_policy,
    max_attempts=st.integers(1, 1000),
    base=times(0, HOUR),
    factor=st.sampled_from([1.0, 1.5, 2.0, 1000.0]),
    cap=times(MINUTE, DAY),
    floor=times(0, MINUTE),
    jitter=st.sampled_from(Jitter),
    retry_after_cap=times(0, 2 * DAY),
    on_unknown=st.sampled_from(OnUnknown),
)
STANDINGS = st.builds(
    DeliverySnapshot,
    disposition=st.sampled_from(Disposition),
    attempt=NUMBERS,
    max_attempts=NUMBERS,
    deadline_at=CLOCKS,
    own_faults=NUMBERS | st.just(OWN_FAULTS_PER_ATTEMPT - 1),
    ambiguous=st.booleans(),
    cancel_requested=st.just(False),
)
OUTCOMES = st.builds(
    Outcome,
    kind=st.sampled_from(OutcomeKind),
    category=st.sampled_from(Category),
    status=st.none() | st.integers(100, 599),
    retry_after_us=DELAYS,
    flags=st.sampled_from([Flag.NONE, Flag.RECEIVER_DUPLICATE, Flag.RESPONSE_TRUNCATED, Flag.CONFIRMED]),
    disable_destination=st.booleans(),
)
ENGINE_ONLY = (OutcomeKind.DEFERRED, OutcomeKind.INTERRUPTED)
SUCCESS = {OutcomeKind.DELIVERED: Disposition.DELIVERED, OutcomeKind.NO_OP: Disposition.NO_OP}
