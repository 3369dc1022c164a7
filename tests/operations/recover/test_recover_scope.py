"""An action changes nothing that is wider than its selection."""

import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from tests.support.cli_rig import ok, run
from tests.support.console_rig import BUSY, INVALID, OK, SECOND, ConsoleRig, console_rig
from tests.support.endpoints_rig import saas_rig
from tests.support.reads_support import LEDGERS, ledger_location
from tests.support.recovery_rig import SLOW, fail_webhooks

from redrive import InvalidInput
from redrive.domain.actor import Actor, Role
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.preview import Selection

CRM = {"tenant": "acme", "destination": "crm"}
WEBHOOKS = {"handler": "webhook"}


@pytest.fixture(params=LEDGERS)
def rig(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(ledger_location(request, tmp_path)) as instance:
        instance.destination("crm", policy=SLOW)
        yield instance


@pytest.mark.parametrize(
    ("paused", "selection", "command"),
    [
        (WEBHOOKS, CRM | WEBHOOKS, "--handler webhook"),
        (WEBHOOKS, CRM, "--handler webhook"),
        (WEBHOOKS, WEBHOOKS | {"tenant": "acme"}, "--handler webhook"),
        (WEBHOOKS, WEBHOOKS | {"event_type": "lease.paid"}, "--handler webhook"),
        ({"tenant": "acme"}, CRM, "--tenant acme"),
        (WEBHOOKS, WEBHOOKS | {"status": BUSY.status}, None),
        (CRM, CRM | WEBHOOKS, None),
    ],
)
def test_recovery_ends_only_a_pause_that_is_no_wider_than_its_selection(
    rig: ConsoleRig, paused: dict[str, Any], selection: dict[str, Any], command: str | None
) -> None:
    fail_webhooks(rig)
    rig.app.pause(**paused, reason="incident")
    report = rig.app.recover(**selection, resume=True, reason="fixed")
    commands = [block.command for block in report.remaining_blocks]
    assert commands == ([f"redrive resume {command} --reason fixed"] if command else [])
    assert (len(rig.app.list_pauses()), report.retried) == ((1, 0) if command else (0, 2))


def test_recovery_does_not_enable_an_endpoint_that_its_customer_disabled(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with saas_rig(f"sqlite:///{tmp_path}/ledger.db", monkeypatch) as saas:
        app, endpoint = saas.app, saas.acme.create(saas.hooks.url("/acme"))
        app.pause(destination=endpoint.id, reason="maintenance")
        saas.publish()
        saas.acme.disable(endpoint)
        report = app.recover(destination=endpoint.id, resume=True, reason="done")
        (block,) = report.remaining_blocks
        assert (block.state, block.name, list(app.list_pauses())) == ("disabled", endpoint.id, [])
        assert not app.destinations.get(endpoint.id).enabled


def test_command_and_console_show_the_command_of_a_wider_pause(rig: ConsoleRig) -> None:
    fail_webhooks(rig, dead=0)
    rig.app.pause(**WEBHOOKS, reason="incident")
    command = "redrive resume --handler webhook --reason fixed"
    env = {"REDRIVE_LEDGER": rig.desk.url, "REDRIVE_ENVIRONMENT": "test"}
    assert command in ok("recover", "--destination", "crm", "--resume", "-o", "table", env=env).out
    page = rig.browser("ann").get("/recover", params={"destination": rig.ids["crm"]})
    assert command in re.sub("<[^>]*>", "", page.text)


@pytest.mark.parametrize(
    ("action", "outcome"),
    [
        ("cancel", BUSY),
        ("cancel_dead", INVALID),
        ("recover", BUSY),
        ("recover", INVALID),
        ("resend", OK),
        ("retry", BUSY),
    ],
)
def test_event_id_of_several_tenants_is_refused_without_a_tenant_or_preview(
    rig: ConsoleRig, action: str, outcome: Any
) -> None:
    app = rig.app
    rig.destination("erp", "zoe", policy=SLOW)
    for tenant, event_id in (("acme", "shared"), ("zoe", "shared"), ("zoe", "own")):
        app.publish("lease.paid", {}, event_id=event_id, tenant=tenant)
    rig.work(outcome)
    rig.desk.pass_time(2 * SECOND)
    act, preview = {
        "cancel": (app.cancel, app.preview_cancellation),
        "cancel_dead": (partial(app.cancel, dead=True), partial(app.preview_cancellation, dead=True)),
        "recover": (app.recover, app.preview_recovery),
        "resend": (app.resend, app.preview_resend),
        "retry": (app.retry, app.preview_retry),
    }[action]
    seen = preview(event_id="shared")
    with pytest.raises(InvalidInput, match="acme, zoe") as refusal:
        act(event_id="shared", reason="order withdrawn")
    assert refusal.value.param == "tenant"
    assert preview(event_id="shared") == seen
    with pytest.raises(InvalidInput, match="zoe"):
        act(event_id="own", reason="order withdrawn")
    act(event_id="own", tenant="zoe", reason="order withdrawn")
    act(event_id="shared", seen=seen, reason="order withdrawn")


@pytest.mark.parametrize("name", ["key", "lock", "sequence"])
def test_job_key_of_several_tenants_is_cancelled_only_with_a_tenant(rig: ConsoleRig, name: str) -> None:
    for tenant in ("acme", "zoe"):
        rig.app.enqueue("ship", {}, tenant=tenant, policy=SLOW, allow_unknown=True, **{"key": tenant, name: "order-1"})
    with pytest.raises(InvalidInput, match="needs a tenant"):
        rig.app.cancel(**{name: "order-1"}, reason="withdrawn")
    assert rig.app.cancel(**{name: "order-1"}, tenant="zoe", reason="withdrawn").cancelled == 1
    with pytest.raises(InvalidInput, match="needs a tenant"):  # only the other tenant's job is left
        rig.app.cancel(**{name: "order-1"}, reason="withdrawn")
    acme = Actor("ann", Role.OPERATOR, tenants=frozenset({"acme"}))
    assert rig.app.cancel(**{name: "order-1"}, actor=acme, reason="withdrawn").cancelled == 1


def test_job_that_was_enqueued_without_a_tenant_is_cancelled_without_one(rig: ConsoleRig) -> None:
    rig.app.enqueue("ship", {}, key="order-1", policy=SLOW, allow_unknown=True)
    assert rig.app.cancel(key="order-1", reason="withdrawn").cancelled == 1


@pytest.mark.parametrize("rig", ["sqlite"], indirect=True)  # on PostgreSQL, the CLI does not see the rig's clock
def test_unconfirmed_command_and_replay_need_the_tenant_of_a_key(rig: ConsoleRig) -> None:
    rig.app.publish("lease.paid", {}, event_id="order-1", tenant="acme")
    rig.work(INVALID)
    rig.desk.pass_time(2 * SECOND)
    with pytest.raises(InvalidInput, match="needs a tenant"):
        rig.app.plans.create(Selection(DeadLetterFilter(event_key="order-1")), reason="fixed", start=True)
    env = {"REDRIVE_LEDGER": rig.desk.url, "REDRIVE_ENVIRONMENT": "test"}
    command = ("cancel", "--dead", "--event-id", "order-1", "--reason", "withdrawn", "--yes")
    assert "needs a tenant" in run(*command, env=env).err
    ok(*command, "--tenant", "acme", env=env)


@pytest.mark.parametrize(("action", "outcome"), [("recover", INVALID), ("resend", OK)])
def test_tenant_without_an_eligible_delivery_does_not_make_a_replay_shared(
    rig: ConsoleRig, action: str, outcome: Any
) -> None:
    rig.destination("erp", "zoe")
    rig.publish(1, "acme")
    rig.publish(1, "zoe")
    rig.work(outcome)
    rig.app.pause(tenant="zoe", reason="unpaid")
    getattr(rig.app, action)(event_type="lease.paid", reason="fixed", actor=Actor("ann", Role.OPERATOR))
    (replay,) = rig.app.releases.list_running()
    assert replay.selected == 1
