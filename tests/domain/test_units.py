"""Arguments that read a bare number as microseconds warn when it looks like seconds."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from redrive import DestinationSettings, SigningSecret
from redrive.domain.gates import Rate
from redrive.domain.instants import read_past
from redrive.domain.recovery_rules import RecoveryRules
from redrive.ledger.queries.criteria import AuditFilter, DeadLetterFilter, DeliveryFilter
from redrive.recovery.resend import Resend

NOW_S = 1_790_000_000
TIMES = [
    (SigningSecret, {"ref": "env:A"}, "until"),
    (Resend, {}, "since"),
    (Resend, {}, "until"),
    (DeliveryFilter, {}, "since"),
    (DeliveryFilter, {}, "dead_until"),
    (DeadLetterFilter, {}, "until"),
    (DeadLetterFilter, {}, "accepted_since"),
    (AuditFilter, {}, "since"),
]


@pytest.mark.parametrize(("record", "required", "field"), TIMES)
def test_timestamp_in_seconds_or_milliseconds_instead_of_microseconds_warns(
    record: Callable[..., Any], required: dict[str, str], field: str
) -> None:
    for value in (NOW_S, NOW_S + 0.5, NOW_S * 1000):
        with pytest.warns(UserWarning, match=field) as caught:
            assert getattr(record(**required, **{field: value}), field) == value
        assert [warning.filename for warning in caught] == [__file__]
    for value in (0, NOW_S * 1_000_000, read_past("1970-01-21T00:00:00Z", 0, field)):
        assert getattr(record(**required, **{field: value}), field) == value


def test_warning_about_a_secret_expiry_given_in_seconds_is_not_repeated_when_loaded_from_storage() -> None:
    with pytest.warns(UserWarning, match="until"):
        settings = DestinationSettings("https://example.com/", secrets=(SigningSecret("env:A", NOW_S),))
    assert DestinationSettings.from_json(settings.to_json(), url=settings.url, scope=None, event_types=()) == settings


def test_replay_plan_lifetime_that_looks_like_seconds_instead_of_microseconds_warns_without_a_unit() -> None:
    with pytest.warns(UserWarning, match="good_for"):
        rules = RecoveryRules(good_for=7200)
    assert rules == RecoveryRules.parse({"good_for": "7200us"})


def test_rate_period_that_looks_like_seconds_warns_unless_it_has_an_explicit_unit() -> None:
    with pytest.warns(UserWarning, match="500/3600s"):
        rate = Rate(500, 3600)
    assert rate == Rate.parse("500/3600us")
