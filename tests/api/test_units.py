"""The API does not read seconds as microseconds."""

import contextlib
from dataclasses import replace

import pytest
from tests.support.api_rig import ApiRig
from tests.support.console_rig import console_rig

from redrive import DestinationSettings, Policy, SigningSecret
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.policy import DURATION_FIELDS, WEBHOOKS
from redrive.domain.units import SECOND, Microseconds

pytestmark = pytest.mark.promise("api-units")
URL = "https://example.com/"
UNIX_SECONDS = 1_900_000_000


@pytest.fixture
def rig(tmp_path):
    with console_rig(tmp_path / "l.db") as console:
        yield ApiRig(console)


@pytest.fixture
def address(rig):
    with contextlib.closing(AsgiServer(rig.api, "127.0.0.1", 0, only=True)) as server:
        yield server.address


@pytest.mark.slow
def test_number_is_refused_in_every_policy_duration(rig):
    ada = rig.person()
    created = ada.post("/destinations", name="books", settings={"url": URL})
    path = f"/destinations/{created['destination_id']}"
    for name in DURATION_FIELDS:
        for seconds in (5, 3600, 3_600_000, 3_600_000_000):
            policy = {name: seconds}
            errors = [
                ada.post("/jobs", 422, jobs=[{"handler": "mail", "key": 1, "policy": policy}]),
                ada.post("/destinations", 422, name="new", settings={"url": URL, "policy": policy}),
                ada.ask("PATCH", path, json={"settings": {"policy": {**created["policy"], **policy}}}).json()["error"],
            ]
            assert [error["param"] for error in errors] == [f"jobs[0].policy.{name}", *[f"settings.policy.{name}"] * 2]
    for policy in (
        {"max_age": 18_000},
        {"max_age": 300_000},
        {"max_age": 1.5},
        {"base": True},
        {"cap": None},
        {"attempts": 3},
        86_400,
        [],
    ):
        ada.post("/destinations", 422, name="new", settings={"url": URL, "policy": policy})
    assert ada.get("/destinations")["items"] == [created]


def test_expiry_in_unix_seconds_or_milliseconds_is_refused(rig):
    def add(until, status):
        settings = {"url": URL, "secrets": [{"ref": "env:NEW"}, {"ref": "env:OLD", "until": until}]}
        return rig.person().post("/destinations", status, name="books", settings=settings)

    for until in (UNIX_SECONDS, UNIX_SECONDS * 1000):
        assert add(until, 422)["param"] == "settings.secrets[1].until"
    assert add(UNIX_SECONDS * SECOND, 200)["secrets"][1]["until"] == UNIX_SECONDS * SECOND


def test_any_stored_value_survives_a_round_trip(rig, address):
    ada, policy = rig.person(), WEBHOOKS.overlay(Policy(max_age="86400us", base="5us"))
    with Client(address, rig.night.token("ada")) as client:
        client.destinations.add("books", DestinationSettings(URL, policy=policy))
        secrets = (SigningSecret("env:OLD", Microseconds(UNIX_SECONDS)),)
        rig.night.app.destinations.update("books", DestinationSettings(URL, policy=policy, secrets=secrets))
        stored = client.destinations.get("books").settings
        assert client.destinations.update("books", replace(stored, excerpt=5)).settings.policy == policy
    (shown,) = ada.get("/destinations")["items"]
    settings = {"policy": shown["policy"], "secrets": shown["secrets"]}
    assert ada.ask("PATCH", f"/destinations/{shown['destination_id']}", json={"settings": settings}).json() == shown
