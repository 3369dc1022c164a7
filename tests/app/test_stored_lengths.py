"""A caller cannot store text or lists of any length, and values from before a limit stay usable."""

from dataclasses import replace

import pytest

from redrive import AddressPolicy, DestinationSettings, InvalidInput, Redrive
from redrive.domain.actor import Role
from redrive.domain.payload_size import LARGEST_PAYLOAD
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.preview import Selection
from redrive.webhooks import saving

SETTINGS = DestinationSettings("https://127.0.0.1/hooks")
LONG_SETTINGS = replace(SETTINGS, duplicate_header="x" * 140_000)
LONG_CRON = "1," * 500 + "1 * * * *"


@pytest.fixture
def app(tmp_path):
    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as application:
        application.address_policy = AddressPolicy.build(["127.0.0.0/8"], [443])
        application.init()
        application.handler("job")(lambda context, payload: None)
        yield application


def test_long_values_are_refused(app):
    app.destinations.add("crm", SETTINGS)
    names = [f"name{number}" for number in range(10_001)]
    for param, call in [
        ("cron", lambda: app.tenant_schedules.set("hourly", "job", cron=LONG_CRON)),
        ("settings", lambda: app.destinations.add("erp", LONG_SETTINGS)),
        ("settings", lambda: app.destinations.update("crm", LONG_SETTINGS)),
        ("tenants", lambda: app.tokens.create("ann", Role.VIEWER, tenants=names)),
        ("event_types", lambda: app.tokens.create("ann", Role.VIEWER, event_types=names)),
        ("error", lambda: Selection(DeadLetterFilter(error="x" * 40_000))),
        ("most", lambda: app.plans.set_approval_threshold("many", reason="audit")),
    ]:
        with pytest.raises(InvalidInput) as caught:
            call()
        assert caught.value.param == param


def test_stored_long_cron_expression_is_read(app):
    app.tenant_schedules.set("hourly", "job", cron="1 * * * *")
    app.ledger.transact_sync(lambda tx, now: tx.run("UPDATE tenant_schedule SET timing = ?1", (f"{LONG_CRON} UTC",)))
    assert app.tenant_schedules.set("hourly", "job", cron="2 * * * *").timing.startswith("2 ")


def test_stored_long_settings_can_be_changed(app, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(saving, "_SETTINGS_LIMIT", LARGEST_PAYLOAD)
        app.destinations.add("crm", LONG_SETTINGS)
    app.destinations.update("crm", replace(LONG_SETTINGS, excerpt=10))
