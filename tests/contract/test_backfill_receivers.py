"""A backfill excludes the events that its receiver got through another destination of the tenant."""

from __future__ import annotations

import html
import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path

import pytest
from tests.acceptance.cli_rig import ok
from tests.acceptance.console_rig import HOUR, INVALID, SECOND, UNSURE, Night, night
from tests.contract.reads_support import LEDGERS, place
from tests.contract.redrive_support import sound

from redrive import DestinationSettings, InvalidInput, Policy
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.ledger.tables.retention import RetentionRules
from redrive.recovery.resend import Resend

URL = "https://example.com/hooks"
BACKFILL = Resend(tenant="acme", destination="billing", backfill=True)
sqlite_only = pytest.mark.parametrize("here", ["sqlite"], indirect=True)


@pytest.fixture(params=LEDGERS)
def here(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Night]:
    with night(place(request, tmp_path)) as ledger:
        yield ledger
        sound(ledger.desk)


def add(here: Night, name: str, url: str = URL, tenant: str = "acme") -> None:
    settings = DestinationSettings(url, policy=Policy(max_attempts=1))
    here.ids[name] = here.app.destinations.add(name, settings, tenant=tenant).destination_id


def move(here: Night, name: str, url: str) -> None:
    here.desk.pass_time(SECOND)
    settings = here.app.destinations.get(name, tenant="acme").settings
    here.app.destinations.update(name, replace(settings, url=url), tenant="acme")
    here.desk.pass_time(SECOND)


def deliver(here: Night, count: int) -> None:
    here.publish(count)
    here.work()


def preview(here: Night, selection: Resend = BACKFILL) -> tuple[int, Mapping[str, int]]:
    survey = here.app.plans.preview(selection)
    return survey.selected, survey.left_out


def remove_and_add_again(here: Night) -> None:
    """Leave three delivered events, two timeouts, one rejection, one cancelled event and one missed event."""
    add(here, "billing")
    deliver(here, 3)
    for count, outcome in ((2, UNSURE), (1, INVALID)):
        here.publish(count)
        here.work(outcome)
    here.publish()
    here.app.destinations.remove("billing", tenant="acme", reason="mistake")
    here.publish()
    add(here, "billing")


def test_destination_that_was_added_again_gets_only_the_events_that_it_missed(here: Night) -> None:
    remove_and_add_again(here)
    assert preview(here) == (3, {"already_received": 3, "in_doubt": 2})
    for selection, sent in (
        (BACKFILL, 3),
        (replace(BACKFILL, doubts_settled=True), 2),
        (replace(BACKFILL, include_received=True), 3),
    ):
        plan = here.app.plans.create(selection, reason="added again", start=True)
        assert here.app.plans.diff(plan.id).new == 0
        here.release()
        assert here.app.plans.show(plan.id).delivered == sent
    assert preview(here) == (0, {"already_sent": 8})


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
def test_receiver_is_identified_by_its_url(here: Night, url: str, excluded: int) -> None:
    add(here, "invoices")
    deliver(here, 1)
    add(here, "billing", url)
    assert preview(here) == ((0, {"already_received": 1}) if excluded else (1, {}))


def test_other_tenants_deliveries_to_the_url_are_ignored(here: Night) -> None:
    add(here, "billing", tenant="zoe")
    for tenant in ("acme", "zoe"):
        here.app.publish("order.paid", {}, event_id="E-1", tenant=tenant)
    here.work()
    add(here, "billing")
    assert preview(here) == (1, {})


def test_pending_delivery_to_the_url_counts_as_received(here: Night) -> None:
    add(here, "invoices")
    here.publish()
    add(here, "billing")
    assert preview(here) == (0, {"already_received": 1})


def test_corrected_delivery_counts_as_received(here: Night) -> None:
    add(here, "invoices")
    (rejected,) = here.publish()
    here.work(INVALID)
    here.app.dead_letters.correct(rejected, {"n": 2}, reason="wrong amount")
    here.work()
    add(here, "billing")
    assert preview(here) == (0, {"already_received": 1})


def test_each_delivery_is_compared_with_the_url_of_its_time(here: Night) -> None:
    add(here, "invoices")
    deliver(here, 1)
    move(here, "invoices", "https://example.org/hooks")
    deliver(here, 2)
    move(here, "invoices", URL)
    deliver(here, 4)
    add(here, "billing")
    assert preview(here) == (2, {"already_received": 4, "in_doubt": 1})
    move(here, "invoices", "https://example.org/hooks")
    assert preview(here) == (2, {"in_doubt": 5})


def test_concurrent_backfills_to_one_url_send_each_event_once(here: Night) -> None:
    here.publish(3)
    for name in ("billing", "invoices"):
        add(here, name)
    for name in ("billing", "invoices"):
        here.app.plans.create(replace(BACKFILL, destination=name), reason="new", start=True)
    here.release()
    plans = here.app.plans.list()
    assert (sum(plan.delivered for plan in plans), sum(plan.skipped for plan in plans)) == (3, 3)


def test_delivery_that_retention_deleted_counts_as_received(here: Night) -> None:
    add(here, "invoices")
    add(here, "broken", "https://example.org/hooks")  # its open dead letter keeps the payload
    here.publish()
    here.work({"broken": INVALID})
    here.desk.pass_time(100 * 24 * HOUR)
    assert here.app.operations.purge(RetentionRules.parse({"delivered": "30d"}), actor="ada").delivered == 1
    add(here, "billing")
    assert preview(here) == (0, {"already_received": 1})


@pytest.mark.parametrize("option", ["include_received", "doubts_settled"])
def test_overrides_require_a_backfill(option: str) -> None:
    with pytest.raises(InvalidInput) as raised:
        Resend(destination="billing", **{option: True})
    assert raised.value.param == option


@sqlite_only
def test_client_cli_and_console_can_include_the_excluded_events(here: Night) -> None:
    remove_and_add_again(here)
    server = AsgiServer(Api(here.app), "127.0.0.1", 0, only=True)
    token, browser = here.token("ada"), here.browser()
    command = ("resend", "--backfill", "--destination", "billing", "-o", "json")
    query = {"destination": here.ids["billing"], "since": "1h", "backfill": "1"}
    try:
        for fields, flags, include, selected in (
            ({}, (), "", 3),
            ({"doubts_settled": True}, ("--allow-in-doubt",), "in_doubt", 5),
            ({"include_received": True}, ("--include-received",), "received", 8),
        ):
            with Client(server.address, token) as client:
                assert client.plans.preview(replace(BACKFILL, **fields)).selected == selected
            env = {"REDRIVE_LEDGER": server.address, "REDRIVE_TOKEN": token}
            assert ok(*command, *flags, env=env).json["selected"] == selected
            page = browser.get("/resends/new", params=query | {"include": include}).text
            assert f"Send {selected}<" in page
    finally:
        server.close()
    action, inputs = re.findall(r'action="(/resends\?[^"]+)"(.*?)</form>', page, re.DOTALL)[0]
    form = dict(re.findall(r'name="([\w-]+)"[^>]* value="([^"]*)"', inputs)) | {"reason": "receiver lost its data"}
    assert browser.post(html.unescape(action), data=form).status_code == 200
    here.release()
    assert [plan.delivered for plan in here.app.plans.list()] == [8]
