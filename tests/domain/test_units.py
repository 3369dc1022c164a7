"""Arguments that are kept in microseconds refuse a number that could be in another unit."""

from collections.abc import Callable
from typing import Any

import pytest

from redrive import DestinationSettings, InvalidInput, RetentionRules, SigningSecret
from redrive.domain.instants import read_past
from redrive.domain.limits import Rate
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.units import Microseconds
from redrive.ledger.queries.criteria import AuditFilter, DeadLetterFilter, DeliveryFilter

NOW_S = 1_790_000_000
TIMES = [
    (SigningSecret, {"ref": "env:A"}, "until"),
    (DeliveryFilter, {}, "since"),
    (DeliveryFilter, {}, "dead_until"),
    (DeadLetterFilter, {}, "until"),
    (DeadLetterFilter, {}, "accepted_since"),
    (AuditFilter, {}, "since"),
]


@pytest.mark.parametrize(("record", "required", "field"), TIMES)
def test_timestamp_in_seconds_or_milliseconds_instead_of_microseconds_is_refused(
    record: Callable[..., Any], required: dict[str, str], field: str
) -> None:
    for value in (NOW_S, NOW_S + 0.5, NOW_S * 1000):
        with pytest.raises(InvalidInput, match="1970") as caught:
            record(**required, **{field: value})
        assert caught.value.param == field
    for value in (0, NOW_S * 1_000_000, read_past("1970-01-21T00:00:00Z", 0, field)):
        assert getattr(record(**required, **{field: value}), field) == value


def test_stored_secret_with_an_expiry_in_seconds_can_be_loaded() -> None:
    settings = DestinationSettings("https://example.com/", secrets=(SigningSecret("env:A", Microseconds(NOW_S)),))
    assert DestinationSettings._from_json(settings._to_json(), url=settings.url, scope=None, event_types=()) == settings


@pytest.mark.parametrize(("rules", "field"), [(RecoveryRules, "good_for"), (RetentionRules, "delivered")])
def test_period_without_a_unit_is_refused(rules: Any, field: str) -> None:
    for number in (7200, 90 * 86_400_000):  # the second is 90 days in milliseconds, but two hours in microseconds
        with pytest.raises(InvalidInput, match="unit"):
            rules(**{field: number})
    assert rules(**{field: "90d"}) == rules.parse({field: "90d"})


def test_period_of_a_rate_needs_its_name() -> None:
    with pytest.raises(TypeError):
        Rate(500, 3600)
    assert Rate(500, per_us=3600) == Rate.parse("500/3600us")
