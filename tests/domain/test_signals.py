"""What a handler may raise, and what the signals refuse."""

from datetime import timedelta
from typing import Any

import pytest

from redrive.domain.outcome import Category
from redrive.domain.signals import NoOp, Permanent, Retry, Signal, Unknown
from redrive.domain.units import SECOND, TEN_YEARS
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput, RedriveError

ALLOWED = (
    "payload_invalid",
    "policy",
    "rejected",
    "gone",
    "handler_error",
    "http_4xx",
    "http_5xx",
    "http_429",
)


@pytest.mark.parametrize(
    ("after", "microseconds"),
    [
        (None, None),
        (0, 0),
        (0.0, 0),
        (1, SECOND),
        (0.5, SECOND // 2),
        (2.3, 2_300_000),
        (timedelta(seconds=2.3), 2_300_000),
        (timedelta(microseconds=1), 1),
        (timedelta(days=1), 86_400 * SECOND),
        ("5m", 300 * SECOND),
        ("1h30m", 5400 * SECOND),
        ("2.3", 2_300_000),
        (3660 * 86_400, TEN_YEARS),
        (timedelta(days=3660), TEN_YEARS),
    ],
)
def test_retry_delay_accepts_seconds_a_timedelta_or_text(
    after: float | timedelta | str | None, microseconds: int | None
) -> None:
    assert Retry(after).after_us == microseconds
    assert Retry(after=after).after_us == microseconds


@pytest.mark.promise("bad-times")
@pytest.mark.parametrize(
    "after",
    [
        -1,
        -0.001,
        float("nan"),
        float("inf"),
        float("-inf"),
        10**30,
        3660 * 86_400 + 1,
        True,
        False,
        "",
        "soon",
        "-5s",
        "99999w",
        b"5",
        [5],
        timedelta(seconds=-1),
        timedelta(microseconds=-1),
        timedelta.max,
        timedelta.min,
    ],
)
def test_invalid_retry_after_raises_the_same_error_as_an_invalid_delay(after: Any) -> None:
    with pytest.raises(InvalidInput) as caught:
        Retry(after=after)
    assert caught.value.param == "after"
    with pytest.raises(InvalidInput) as delay:
        duration_us(after, "after")
    assert caught.value.as_dict() == delay.value.as_dict()


def test_fractional_second_retry_delays_convert_without_rounding_error() -> None:
    for ms in range(60_000):
        assert Retry(ms / 1000).after_us == ms * 1000


@pytest.mark.promise("deferred-engine-only")
@pytest.mark.parametrize("category", Category)
def test_permanent_exception_with_an_internal_only_error_category_falls_back_to_the_rejected_category(
    category: Category,
) -> None:
    expected = category if category.value in ALLOWED else Category.REJECTED
    assert Permanent(category).category is Permanent(category.value).category is expected
    assert (f"``{category.value}``" in (Permanent.__doc__ or "")) is (category.value in ALLOWED)


@pytest.mark.promise("job-permanent")
@pytest.mark.parametrize(
    ("arguments", "category", "reason"),
    [
        ((), "rejected", ""),
        (("gone",), "gone", ""),
        (("gone", "account closed"), "gone", "account closed"),
        (("no such address",), "rejected", "no such address"),
        (("",), "rejected", ""),
        (("REJECTED",), "rejected", "REJECTED"),
        (("no account", 7), "rejected", "no account 7"),
        ((ValueError("declined"),), "rejected", "declined"),
        ((None,), "rejected", "None"),
        (([],), "rejected", "[]"),
    ],
    ids=repr,
)
def test_permanent_exception_derives_its_category_and_reason_from_any_arguments(
    arguments: tuple[Any, ...], category: str, reason: str
) -> None:
    signal = Permanent(*arguments)
    assert (signal.category, signal.reason) == (category, reason)


def test_retry_and_permanent_exception_messages_are_unchanged_since_0_3_0() -> None:
    assert [str(signal) for signal in (Retry(), Retry("5m"))] == ["retry"] * 2
    assert [str(signal) for signal in (Permanent(), Permanent("gone"))] == ["permanent"] * 2
    assert str(Permanent("no such address")) == "no such address"


def test_retry_permanent_unknown_and_no_op_exceptions_share_a_base_and_are_not_redrive_errors() -> None:
    for signal in (Retry(), Permanent(), Unknown(), NoOp()):
        assert isinstance(signal, Signal)
        assert not isinstance(signal, RedriveError)
    kinds = (Retry, Permanent, Unknown, NoOp)
    assert not any(issubclass(kind, other_kind) for kind in kinds for other_kind in kinds if kind is not other_kind)
