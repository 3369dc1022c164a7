"""Whether an effect may exist: the rule that every replay is judged by."""

from typing import Any

import pytest

from redrive.domain.effect import AttemptRecord, Effect, EffectVerdict, assess_effect
from redrive.domain.outcome import Flag

NONE = Effect(EffectVerdict.NONE)
APPLIED = Effect(EffectVerdict.APPLIED)
REFUSED = ("permanent", "http_4xx")
BUSY = ("retryable", "http_5xx")
RETRY_REQUESTED = ("retryable", "retry_requested")
RAISED = ("retryable", "handler_error")
TIMED_OUT = ("unknown", "timeout_sent")
LOST = ("unknown", "worker_lost")
CONFIRM_FAILED = ("retryable", "confirm_failed")


def in_doubt(*numbers: int) -> Effect:
    return Effect(EffectVerdict.IN_DOUBT, tuple((0, number) for number in numbers))


def http_attempt(status: int, outcome: str = "retryable", flags: Flag = Flag.NONE) -> tuple[str, str, Flag, int]:
    return (outcome, f"http_{status // 100}xx", flags, status)


def history(*attempts: Any) -> list[AttemptRecord]:
    return [AttemptRecord(0, number, *attempt) for number, attempt in enumerate(attempts, 1)]


@pytest.mark.promise("effect-judged")
@pytest.mark.parametrize(
    ("attempts", "effect"),
    [
        ([], NONE),
        ([BUSY, BUSY, REFUSED], NONE),
        ([RETRY_REQUESTED, ("permanent", "rejected")], NONE),
        ([RETRY_REQUESTED, ("permanent", "handler_error")], in_doubt(2)),
        ([RAISED], in_doubt(1)),
        ([RAISED, RAISED, ("permanent", "rejected")], in_doubt(1, 2)),
        ([BUSY, TIMED_OUT, LOST], in_doubt(2, 3)),
        ([TIMED_OUT, CONFIRM_FAILED, CONFIRM_FAILED], in_doubt(1)),
        ([(*BUSY, Flag.LATE)], in_doubt(1)),
        ([TIMED_OUT, (*REFUSED, Flag.RULED_OUT)], NONE),
        ([TIMED_OUT, (*RAISED, Flag.RULED_OUT)], in_doubt(2)),
        ([RAISED, ("delivered", "ok")], APPLIED),
        ([TIMED_OUT, ("delivered", "confirmed", Flag.CONFIRMED)], APPLIED),
        ([http_attempt(status) for status in (501, 505, 429, 409)], NONE),
        ([http_attempt(status, "permanent") for status in (307, 308, 400, 422)], NONE),
        ([http_attempt(500), http_attempt(501), http_attempt(503)], in_doubt(1, 3)),
        ([http_attempt(status, "permanent") for status in (301, 302, 303)], in_doubt(1, 2, 3)),
        ([http_attempt(501), http_attempt(409, flags=Flag.RECEIVER_DUPLICATE)], in_doubt(2)),
        ([http_attempt(500), (*REFUSED, Flag.RULED_OUT)], NONE),
    ],
)
def test_side_effect_status_is_derived_from_the_attempt_history(attempts: list[Any], effect: Effect) -> None:
    assert assess_effect(history(*attempts)) == effect
    assert assess_effect(history(*attempts), reported=True) == APPLIED


def test_possible_side_effects_identify_attempts_by_replay_and_attempt_number() -> None:
    attempts = [AttemptRecord(0, 2, *RAISED), AttemptRecord(1, 1, *BUSY), AttemptRecord(1, 2, *TIMED_OUT)]
    assert assess_effect(attempts) == Effect(EffectVerdict.IN_DOUBT, ((0, 2), (1, 2)))
