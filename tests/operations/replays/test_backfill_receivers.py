"""A backfill excludes the events that its receiver got through another destination of the tenant."""

import html
import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path

import pytest
from tests.support.cli_rig import ok
from tests.support.console_rig import HOUR, INVALID, SECOND, UNSURE, ConsoleRig, console_rig
from tests.support.policies import full_policy
from tests.support.reads_support import LEDGERS, ledger_location
from tests.support.replay_support import assert_consistent

from redrive import DestinationSettings, InvalidInput
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.ledger.tables.retention import RetentionRules
from redrive.operations.replays.resend import Resend

URL = "https://example.com/hooks"
BACKFILL = {"tenant": "acme", "destination": "billing", "backfill": True}
sqlite_only = pytest.mark.parametrize("scenario", ["sqlite"], indirect=True)


@pytest.fixture(params=LEDGERS)
def scenario(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(ledger_location(request, tmp_path)) as ledger:
        yield ledger
        assert_consistent(ledger.desk)


def add_destination(scenario: ConsoleRig, name: str, url: str = URL, tenant: str = "acme") -> None:
    settings = DestinationSettings(url, policy=full_policy(max_attempts=1))
    scenario.ids[name] = scenario.app.destinations.add(name, settings, tenant=tenant).destination_id


def change_url(scenario: ConsoleRig, name: str, url: str) -> None:
    scenario.desk.pass_time(SECOND)
    settings = scenario.app.destinations.get(name, tenant="acme").settings
    scenario.app.destinations.update(name, replace(settings, url=url), tenant="acme")
    scenario.desk.pass_time(SECOND)


def deliver(scenario: ConsoleRig, count: int) -> None:
    scenario.publish(count)
    scenario.work()


def preview(scenario: ConsoleRig) -> tuple[int, Mapping[str, int]]:
    survey = scenario.app.preview_resend(**BACKFILL)
    return survey.selected, survey.left_out


def remove_and_add_again(scenario: ConsoleRig) -> None:
    """Leave three delivered events, two timeouts, one rejection, one cancelled event and one missed event."""
    add_destination(scenario, "billing")
    deliver(scenario, 3)
    for count, outcome in ((2, UNSURE), (1, INVALID)):
        scenario.publish(count)
        scenario.work(outcome)
    scenario.publish()
    scenario.app.destinations.remove("billing", tenant="acme", reason="mistake")
    scenario.publish()
    add_destination(scenario, "billing")


@pytest.mark.slow
def test_backfill_to_a_recreated_destination_sends_only_the_missed_events(scenario: ConsoleRig) -> None:
    remove_and_add_again(scenario)
    assert preview(scenario) == (3, {"already_received": 3, "in_doubt": 2})
    for selection, sent in (
        (BACKFILL, 3),
        (BACKFILL | {"allow_in_doubt": True}, 2),
        (BACKFILL | {"include_received": True}, 3),
    ):
        plan = scenario.app.resend(
            **selection,
            reason="added again",
        )
        assert scenario.app.plans.diff(plan.id).new == 0
        scenario.release()
        assert scenario.app.plans.show(plan.id).delivered == sent
    assert preview(scenario) == (0, {"already_sent": 8})


@sqlite_only
@pytest.mark.parametrize(
    ("url", "excluded"),
    [
        ("https://EXAMPLE.com.:443/hooks", 1),
        ("https://example.com/hooks/", 0),
        ("https://example.com/hooks?shop=2", 0),
        ("https://example.org/hooks", 0),
    ],
)
def test_backfill_treats_destinations_with_the_same_normalized_url_as_one_receiver(
    scenario: ConsoleRig, url: str, excluded: int
) -> None:
    add_destination(scenario, "invoices")
    deliver(scenario, 1)
    add_destination(scenario, "billing", url)
    assert preview(scenario) == ((0, {"already_received": 1}) if excluded else (1, {}))


@pytest.mark.slow
def test_other_tenants_deliveries_to_the_url_are_ignored(scenario: ConsoleRig) -> None:
    add_destination(scenario, "billing", tenant="zoe")
    for tenant in ("acme", "zoe"):
        scenario.app.publish("order.paid", {}, event_id="E-1", tenant=tenant)
    scenario.work()
    add_destination(scenario, "billing")
    assert preview(scenario) == (1, {})


def test_backfill_skips_an_event_with_a_pending_delivery_to_the_same_url(scenario: ConsoleRig) -> None:
    add_destination(scenario, "invoices")
    scenario.publish()
    add_destination(scenario, "billing")
    assert preview(scenario) == (0, {"already_received": 1})


def test_backfill_skips_an_event_already_sent_to_the_same_url_with_a_corrected_payload(scenario: ConsoleRig) -> None:
    add_destination(scenario, "invoices")
    (rejected,) = scenario.publish()
    scenario.work(INVALID)
    scenario.app.correct(rejected, {"n": 2}, reason="wrong amount")
    scenario.work()
    add_destination(scenario, "billing")
    assert preview(scenario) == (0, {"already_received": 1})


@pytest.mark.slow
def test_backfill_compares_each_past_delivery_with_the_url_it_was_sent_to(scenario: ConsoleRig) -> None:
    add_destination(scenario, "invoices")
    deliver(scenario, 1)
    change_url(scenario, "invoices", "https://example.org/hooks")
    deliver(scenario, 2)
    change_url(scenario, "invoices", URL)
    deliver(scenario, 4)
    add_destination(scenario, "billing")
    assert preview(scenario) == (2, {"already_received": 4, "in_doubt": 1})
    change_url(scenario, "invoices", "https://example.org/hooks")
    assert preview(scenario) == (2, {"in_doubt": 5})


@pytest.mark.slow
@pytest.mark.critical
def test_concurrent_backfills_to_one_url_send_each_event_once(scenario: ConsoleRig) -> None:
    scenario.publish(3)
    for name in ("billing", "invoices"):
        add_destination(scenario, name)
    for name in ("billing", "invoices"):
        scenario.app.resend(**BACKFILL | {"destination": name}, reason="new")
    scenario.release()
    plans = scenario.app.plans.list()
    assert (sum(plan.delivered for plan in plans), sum(plan.skipped for plan in plans)) == (3, 3)


@pytest.mark.slow
def test_backfill_skips_an_event_whose_delivery_was_purged_by_retention(scenario: ConsoleRig) -> None:
    add_destination(scenario, "invoices")
    add_destination(scenario, "broken", "https://example.org/hooks")  # its open dead letter keeps the payload
    scenario.publish()
    scenario.work({"broken": INVALID})
    scenario.desk.pass_time(100 * 24 * HOUR)
    assert scenario.app.operations.purge(RetentionRules.parse({"delivered": "30d"}), actor="ada").delivered == 1
    add_destination(scenario, "billing")
    assert preview(scenario) == (0, {"already_received": 1})


@sqlite_only
@pytest.mark.parametrize("option", ["include_received", "allow_in_doubt"])
def test_backfill_only_options_are_rejected_on_a_plain_resend(scenario: ConsoleRig, option: str) -> None:
    with pytest.raises(InvalidInput) as raised:
        scenario.app.preview_resend(destination="billing", **{option: True})
    assert raised.value.param == option


def test_stored_backfill_selection_keeps_its_keys() -> None:
    stored = {"destination": "billing", "backfill": True, "doubts_settled": True, "resend": True}
    selection = Resend(destination="billing", backfill=True, allow_in_doubt=True)
    assert selection.as_dict() == stored
    assert Resend.of(stored) == selection


@pytest.mark.slow
@sqlite_only
def test_client_cli_and_console_can_backfill_events_that_were_already_received(scenario: ConsoleRig) -> None:
    remove_and_add_again(scenario)
    server = AsgiServer(Api(scenario.app), "127.0.0.1", 0, only=True)
    token, browser = scenario.token("ada"), scenario.browser()
    command = ("resend", "--backfill", "--destination", "billing", "-o", "json")
    query = {"destination": scenario.ids["billing"], "since": "1h", "backfill": "1"}
    try:
        for fields, flags, include, selected in (
            ({}, (), "", 3),
            ({"allow_in_doubt": True}, ("--allow-in-doubt",), "in_doubt", 5),
            ({"include_received": True}, ("--include-received",), "received", 8),
        ):
            with Client(server.address, token) as client:
                assert client.preview_resend(**BACKFILL, **fields).selected == selected
            env = {"REDRIVE_LEDGER": server.address, "REDRIVE_TOKEN": token}
            assert ok(*command, *flags, env=env).json["selected"] == selected
            page = browser.get("/resends/new", params=query | {"include": include}).text
            assert f"Send {selected}<" in page
    finally:
        server.close()
    action, inputs = re.findall(r'action="(/resends\?[^"]+)"(.*?)</form>', page, re.DOTALL)[0]
    form = dict(re.findall(r'name="([\w-]+)"[^>]* value="([^"]*)"', inputs)) | {"reason": "receiver lost its data"}
    assert browser.post(html.unescape(action), data=form).status_code == 200
    scenario.release()
    assert [plan.delivered for plan in scenario.app.plans.list()] == [8]


@pytest.mark.parametrize("is_dead", [False, True])
def test_backfill_excludes_an_event_whose_delivery_to_the_same_url_was_cancelled(
    scenario: ConsoleRig, is_dead: bool
) -> None:
    add_destination(scenario, "billing")
    cancelled, _ = scenario.publish(2)
    if is_dead:
        scenario.work(INVALID)
    scenario.app.cancel(cancelled, reason="sent by mistake")
    scenario.desk.pass_time(SECOND)
    scenario.app.destinations.remove("billing", tenant="acme", reason="mistake")
    add_destination(scenario, "billing")
    assert preview(scenario) == (1, {"closed": 1})
    add_destination(scenario, "archive", "https://example.org/hooks")
    assert scenario.app.preview_resend(**BACKFILL | {"destination": "archive"}).selected == 2


def test_planned_backfill_skips_an_event_that_is_then_cancelled_for_the_same_url(scenario: ConsoleRig) -> None:
    add_destination(scenario, "invoices")
    (delivery,) = scenario.publish()
    scenario.work(INVALID)
    add_destination(scenario, "billing")
    plan = scenario.app.resend(**BACKFILL, reason="moved")
    scenario.app.cancel(delivery, reason="sent by mistake")
    scenario.release()
    view = scenario.app.plans.show(plan.id)
    assert (view.selected, view.delivered, view.skipped) == (1, 0, 1)
