"""The library, client, CLI and console agree on filters and explanations."""

import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.cli_rig import ok
from tests.support.console_rig import BUSY, HOUR, INVALID, UNSURE, ConsoleRig, console_rig

from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.ledger.queries.criteria import PARAMETERS, DeadLetterFilter, DeliveryFilter
from redrive.operations.replays.preview import Selection


@pytest.fixture
def testbed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ConsoleRig]:
    with console_rig(tmp_path / "ledger.db") as rig:
        monkeypatch.setenv("REDRIVE_LEDGER", rig.desk.url)
        monkeypatch.setenv("REDRIVE_ENVIRONMENT", "test")
        rig.destination("crm")
        yield rig


@pytest.fixture
def client(testbed: ConsoleRig) -> Iterator[Client]:
    server = AsgiServer(Api(testbed.app), "127.0.0.1", 0, only=True)
    with Client(server.address, testbed.token("ada")) as api_client:
        yield api_client
    server.close()


@pytest.mark.slow
def test_every_interface_selects_the_same_deliveries(testbed: ConsoleRig, client: Client) -> None:
    (early,) = testbed.publish()
    testbed.work(INVALID)
    (slow,) = testbed.publish()  # accepted before the boundary and dead-lettered after it
    boundary = testbed.desk.now + HOUR
    testbed.desk.pass_time(2 * HOUR)
    (late,) = testbed.publish()
    testbed.work(BUSY)
    cases: dict[str, tuple[Any, set[str]]] = {
        "accepted_since": (boundary, {late}),
        "accepted_until": (boundary, {early, slow}),
        "dead_since": (boundary, {slow, late}),
        "dead_until": (boundary, {early}),
        "event_id": ("E-2", {slow}),
        "key": ("E-3", {late}),
        "status": (422, {early}),
        "cause": ("permanent", {early}),
        "generation": (1, set()),
        "destination": ("", set()),
    }
    browser, parameters = testbed.browser(), {spec.name: spec for spec in PARAMETERS}
    for name, (value, expected) in cases.items():
        parameter = parameters[name]
        fields, encoded = {parameter.field: value}, parameter.encode(value)
        for operations in (testbed.app.operations, client.operations):
            assert {view.id for view in operations.search(DeliveryFilter(**fields)).items} == expected, name
            assert {
                dead_letter.delivery for dead_letter in operations.dead_letters(DeadLetterFilter(**fields)).items
            } == expected, name
        for group, tab in (("delivery", "all"), ("dead", "dead")):
            page = browser.get("/deliveries", params={"state": tab, name: encoded}).text
            assert f'name="{name}"' in page
            for text in (page, ok(group, "list", *shlex.split(parameter.option(encoded))).out):
                assert set(re.findall(r"dlv_\w{26}", text)) == expected, name
    assert client.plans.preview(Selection(DeadLetterFilter(accepted_until=boundary))).selected == 2
    assert browser.get("/deliveries?status=teapot").status_code == 422


@pytest.mark.parametrize(("group", "time"), [("delivery", "accepted"), ("dead", "dead-lettered")])
def test_help_says_which_timestamp_the_since_option_filters_on(group: str, time: str) -> None:
    assert time in ok(group, "list", "--help-all").out.rpartition("--since")[2].partition("--until")[0]


def test_client_rejects_a_filter_that_it_cannot_send(testbed: ConsoleRig, client: Client) -> None:
    testbed.publish()
    testbed.work(INVALID)
    with pytest.raises(TypeError, match="event_types"):
        client.cancel(tenant="acme", event_types=["other.*"], dead=True, reason="test data")
    assert len(client.operations.dead_letters().items) == 1


@pytest.mark.slow
def test_console_client_and_cli_name_the_operator_who_confirmed_that_a_delivery_took_effect(
    testbed: ConsoleRig, client: Client
) -> None:
    (delivery,) = testbed.publish()
    testbed.work(UNSURE)
    page = testbed.browser("grace").post(
        f"/deliveries/{delivery}/settle", data={"effect": "applied", "reason": "in log"}
    )
    for text in (
        page.text,
        client.insight.why(delivery).text,
        ok("show", "--timeline", delivery).out,
        client.insight.explain(delivery).effect,
    ):
        assert re.search(r"grace\S* confirmed", text)
        assert not re.search(r"\blate\b|reported success", text)
