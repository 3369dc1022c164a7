"""A period that decides a deletion needs a unit that cannot be misread."""

from datetime import timedelta
from typing import Any

import pytest
from tests.support.swept_support import POLICY

from redrive import RetentionRules
from redrive.domain.units import DAY, MINUTE
from redrive.errors import RedriveError
from redrive.ledger.tables.retention import parse_stored_rules
from redrive.receiver import Inbox
from redrive.sweeps.policies.options import build
from redrive.webhooks.endpoint_template import EndpointTemplate

pytestmark = pytest.mark.promise("sweep-confirms-first")

NOTES: dict[str, Any] = {**POLICY, "holds": False}
READERS = {
    "keep": lambda period: build("notes", **NOTES | {"keep": period}),
    "archive": lambda period: build("notes", **NOTES, archive=period),
    "history": lambda period: build("notes", **NOTES, history=period),
    "ledger": lambda period: RetentionRules.parse({"dead": period}),
    "ledger_text": lambda period: RetentionRules.parse(f"delivered=30d,dead={period}"),
    "inbox": lambda period: Inbox(keep=period),
    "recover_window": lambda period: EndpointTemplate(recover_window=period),
}


@pytest.mark.parametrize("setting", READERS)
def test_bare_numbers_and_m_are_refused(setting: str) -> None:
    for period in (365_000, 365_000.0, "365000", "8400m", "8400 m", "2d 84m"):
        with pytest.raises(RedriveError) as error:
            READERS[setting](period)
        assert "mo" in str(error.value.hint)
        assert "min" in str(error.value.hint)
    for period in ("84mo", "8400min", "48h30m", "P84M", "3 months"):
        READERS[setting](period)


def test_timedelta_and_a_zero_grace_period_need_no_unit() -> None:
    assert build("notes", **NOTES | {"keep": timedelta(days=2)}).keep_us == 2 * DAY
    assert build("notes", table="note", tenant=False, expires="at", keep=0, holds=False).keep_us == 0


def test_minutes_in_stored_and_printed_rules_can_be_read() -> None:
    rules = parse_stored_rules("delivered=90m, no_op=forever, dead=90d, cancelled=forever, identity=365d")
    assert rules.delivered == 90 * MINUTE
    assert RetentionRules.parse(str(rules)) == rules
