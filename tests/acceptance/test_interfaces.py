"""The library, client, CLI and console agree on filters and explanations."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.acceptance.cli_rig import ok
from tests.acceptance.console_rig import BUSY, HOUR, INVALID, UNSURE, Night, night

from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import PARAMETERS, DeadLetterFilter, DeliveryFilter
from redrive.recovery.preview import Selection


@pytest.fixture
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Night]:
    with night(tmp_path / "ledger.db") as made:
        monkeypatch.setenv("REDRIVE_LEDGER", made.desk.url)
        monkeypatch.setenv("REDRIVE_ENVIRONMENT", "test")
        made.destination("crm")
        yield made


@pytest.fixture
def client(here: Night) -> Iterator[Client]:
    server = AsgiServer(Api(here.app), "127.0.0.1", 0, only=True)
    with Client(server.address, here.token("ada")) as made:
        yield made
    server.close()


def test_every_interface_selects_the_same_deliveries(here: Night, client: Client) -> None:
    (early,) = here.publish()
    here.work(INVALID)
    (slow,) = here.publish()  # accepted before the boundary and dead-lettered after it
    boundary = here.desk.now + HOUR
    here.desk.pass_time(2 * HOUR)
    (late,) = here.publish()
    here.work(BUSY)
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
    browser, parameters = here.browser(), {one.name: one for one in PARAMETERS}
    for name, (value, expected) in cases.items():
        parameter = parameters[name]
        fields, encoded = {parameter.field: value}, parameter.encode(value)
        for operations in (here.app.operations, client.operations):
            assert {one.id for one in operations.search(DeliveryFilter(**fields)).items} == expected, name
            assert {one.delivery for one in operations.dead_letters(DeadLetterFilter(**fields)).items} == expected, name
        for group, tab in (("delivery", "all"), ("dead", "dead")):
            page = browser.get("/deliveries", params={"state": tab, name: encoded}).text
            assert f'name="{name}"' in page
            for text in (page, ok(group, "list", *shlex.split(parameter.option(encoded))).out):
                assert set(re.findall(r"dlv_\w{26}", text)) == expected, name
    assert client.plans.preview(Selection(DeadLetterFilter(accepted_until=boundary))).selected == 2
    assert browser.get("/deliveries?status=teapot").status_code == 422


@pytest.mark.parametrize(("group", "time"), [("delivery", "accepted"), ("dead", "dead-lettered")])
def test_help_names_the_time_that_since_compares(group: str, time: str) -> None:
    assert time in ok(group, "list", "--help").out.rpartition("--since")[2].partition("--until")[0]


def test_client_rejects_a_filter_that_it_cannot_send(here: Night, client: Client) -> None:
    here.publish()
    here.work(INVALID)
    with pytest.raises(InvalidInput):
        client.dead_letters.discard(
            Selection(DeadLetterFilter(tenant="acme", event_types=["other.*"])), reason="test data"
        )
    assert len(client.operations.dead_letters().items) == 1


def test_every_interface_names_the_operator_who_confirmed_the_effect(here: Night, client: Client) -> None:
    (delivery,) = here.publish()
    here.work(UNSURE)
    page = here.browser("grace").post(f"/deliveries/{delivery}/settle", data={"effect": "applied", "reason": "in log"})
    for text in (
        page.text,
        client.insight.why(delivery).text,
        ok("dead", "show", delivery).out,
        client.insight.explain(delivery).effect,
    ):
        assert re.search(r"grace\S* confirmed", text)
        assert not re.search(r"\blate\b|reported success", text)
