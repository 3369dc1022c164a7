"""The audit entry of each way to send deliveries again records its filters, until the tenant is erased."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.console_rig import ConsoleRig, console_rig
from tests.support.reads_support import LEDGERS, OK, ledger_location
from tests.support.recovery_rig import SLOW, fail_webhooks

from redrive.domain.units import HOUR
from redrive.ledger.queries.criteria import AuditFilter
from redrive.ledger.times import format_iso


def newest_details(rig: ConsoleRig, action: str) -> dict[str, Any]:
    return json.loads(rig.app.audit.list(AuditFilter(action=action)).items[0].entry.after)


@pytest.fixture(params=LEDGERS)
def rig(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(ledger_location(request, tmp_path)) as instance:
        yield instance


@pytest.mark.slow
def test_filters_are_audited_until_the_tenant_is_erased(rig: ConsoleRig) -> None:
    app, since = rig.app, rig.desk.now - HOUR
    rig.destination("crm", policy=SLOW)
    fail_webhooks(rig)
    filters = {"tenant": "acme", "since": since}
    replay = app.recover(tenant="acme", since=format_iso(since), reason="fixed").replay
    assert newest_details(rig, "recovery.started")["selection"] == filters
    details = newest_details(rig, "redrive.plan")
    assert details["selection"].items() >= filters.items()
    assert (details["digest"], details["selected"], details["rate"]) == (replay.digest, 2, str(replay.pace))
    assert format_iso(since)[:10] in app.audit.list(AuditFilter(action="redrive.plan")).items[0].change
    rig.publish(1, "acme")
    rig.work(OK)

    rig.destination("billing")
    for options in ({"destination": "crm"}, {"destination": "billing", "backfill": True}):
        app.resend(tenant="acme", since=format_iso(since), **options, reason="lost", start=False)
        assert newest_details(rig, "redrive.plan")["selection"].items() >= (filters | options).items()

    app.erase_tenant("acme", reason="left")
    assert not [item for item in app.audit.list().items if str(since) in (item.entry.after or "")]
