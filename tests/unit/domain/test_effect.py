"""Whether an effect may exist: the rule that every replay is judged by."""

from __future__ import annotations

from typing import Any

import pytest

from redrive.domain.effect import AttemptRecord, Effect, EffectVerdict, judge
from redrive.domain.outcome import Flag

NONE = Effect(EffectVerdict.NONE)
APPLIED = Effect(EffectVerdict.APPLIED)
REFUSED = ("permanent", "http_4xx")
BUSY = ("retryable", "http_5xx")
ASKED = ("retryable", "retry_requested")
RAISED = ("retryable", "handler_error")
UNSURE = ("unknown", "timeout_sent")
LOST = ("unknown", "worker_lost")
ASKING = ("retryable", "confirm_failed")


def in_doubt(*numbers: int) -> Effect:
    return Effect(EffectVerdict.IN_DOUBT, tuple((0, number) for number in numbers))


def answered(status: int, outcome: str = "retryable", flags: Flag = Flag.NONE) -> tuple[str, str, Flag, int]:
    return (outcome, f"http_{status // 100}xx", flags, status)


def history(*attempts: Any) -> list[AttemptRecord]:
    return [AttemptRecord(0, number, *attempt) for number, attempt in enumerate(attempts, 1)]


@pytest.mark.promise("effect-judged")
@pytest.mark.parametrize(
    ("attempts", "effect"),
    [
        ([], NONE),
        ([BUSY, BUSY, REFUSED], NONE),
        ([ASKED, ("permanent", "handler_error")], NONE),
        ([RAISED], in_doubt(1)),
        ([RAISED, RAISED, ("permanent", "rejected")], in_doubt(1, 2)),
        ([BUSY, UNSURE, LOST], in_doubt(2, 3)),
        ([UNSURE, ASKING, ASKING], in_doubt(1)),
        ([(*BUSY, Flag.LATE)], in_doubt(1)),
        ([UNSURE, (*REFUSED, Flag.RULED_OUT)], NONE),
        ([UNSURE, (*RAISED, Flag.RULED_OUT)], in_doubt(2)),
        ([RAISED, ("delivered", "ok")], APPLIED),
        ([UNSURE, ("delivered", "confirmed", Flag.CONFIRMED)], APPLIED),
        ([answered(status) for status in (501, 505, 429, 409)], NONE),
        ([answered(status, "permanent") for status in (307, 308, 400, 422)], NONE),
        ([answered(500), answered(501), answered(503)], in_doubt(1, 3)),
        ([answered(status, "permanent") for status in (301, 302, 303)], in_doubt(1, 2, 3)),
        ([answered(501), answered(409, flags=Flag.RECEIVER_DUPLICATE)], in_doubt(2)),
        ([answered(500), (*REFUSED, Flag.RULED_OUT)], NONE),
    ],
)
def test_what_attempts_say_of_the_effect(attempts: list[Any], effect: Effect) -> None:
    assert judge(history(*attempts)) == effect
    assert judge(history(*attempts), reported=True) == APPLIED


def test_attempts_are_named_with_their_generation() -> None:
    attempts = [AttemptRecord(0, 2, *RAISED), AttemptRecord(1, 1, *BUSY), AttemptRecord(1, 2, *UNSURE)]
    assert judge(attempts) == Effect(EffectVerdict.IN_DOUBT, ((0, 2), (1, 2)))
