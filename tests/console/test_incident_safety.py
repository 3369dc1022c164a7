"""Consent, empty filters and destination health during an incident."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from starlette.testclient import TestClient
from tests.support.cli_rig import run
from tests.support.console_forms import form, link
from tests.support.console_rig import BUSY, HOUR, INVALID, SECOND, UNSURE, ConsoleRig, console_rig
from tests.support.policies import full_policy

from redrive.api import Api
from redrive.console.application import PAGES
from redrive.domain.policy import OnUnknown
from redrive.errors import InvalidInput
from redrive.health.overview import Overview
from redrive.health.situation import HealthLevel
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.preview import Selection

HOLD = full_policy(max_attempts=1, max_age=HOUR, on_unknown=OnUnknown.HOLD)


@pytest.fixture
def testbed(tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(tmp_path / "ledger.db") as rig:
        yield rig


@pytest.mark.slow
def test_confirmation_to_replay_possibly_delivered_webhooks_is_invalid_once_the_filter_is_changed(
    testbed: ConsoleRig,
) -> None:
    bank, shop = (testbed.destination(name, policy=HOLD) for name in ("bank", "shop"))
    testbed.publish(3)
    testbed.work(UNSURE)
    ops = testbed.browser()
    included = link(ops.get(f"/redrives/new?destination={bank}").text, "Include the 3")
    action, fields = form(ops.get(included).text, "Replay 3")
    fields["reason"] = "checked"
    for wider in ("all", shop):
        assert "seen-plan" not in ops.get(included.replace(bank, wider)).text
        assert ops.post(action.replace(bank, wider), data=fields).is_client_error
    assert ops.post(action, data=fields).is_success
    testbed.release()
    assert [dead_letter.destination for dead_letter in testbed.app.operations.dead_letters().items] == [shop] * 3


@pytest.mark.parametrize("status", [520, 522, 524, 527, 598, 599, 521])
def test_dead_letters_with_gateway_errors_count_as_possibly_delivered_except_for_http_521(
    testbed: ConsoleRig, status: int
) -> None:
    testbed.destination("bank", policy=HOLD)
    testbed.publish()
    testbed.work(replace(BUSY, status=status))
    unknown = status != 521
    assert testbed.app.plans.preview(Selection()).selected == (not unknown)
    assert len(testbed.app.operations.dead_letters(DeadLetterFilter(ambiguous=True)).items) == unknown


@pytest.mark.slow
@pytest.mark.parametrize("name", ["tenant", "scope", "destination", "handler"])
@pytest.mark.full_except("destination")
def test_every_interface_refuses_an_empty_filter(testbed: ConsoleRig, name: str) -> None:
    empty: dict[str, Any] = {name: ""}
    with pytest.raises(InvalidInput):
        Selection(DeadLetterFilter(**empty))
    for command in (["cancel", "--dead"], ["replay", "plan"], ["replay"]):
        result = run(*command, f"--{name}", "", "--reason", "x", "--ledger", testbed.desk.url)
        assert (result.code, "empty" in str(result)) == (2, True)
    ops = testbed.browser()
    testbed.destination("bank", policy=full_policy(max_attempts=5, max_age=HOUR, base=60 * SECOND, cap=60 * SECOND))
    (waiting,) = testbed.publish()
    testbed.work(UNSURE)
    for path in ("/redrives", "/deliveries/hold"):
        response = ops.post(f"{path}?state=waiting&doubt=1&{name}=", data={"reason": "x"})
        assert response.is_client_error
        assert "unset variable" in response.text, path
    assert testbed.app.operations.show(waiting).hold != "operator"
    api = TestClient(Api(testbed.app), headers={"authorization": f"Bearer {testbed.token('api')}"})
    response = api.post("/api/v1/cancellations", json={**empty, "dead": True, "status": 422, "reason": "x"})
    assert response.status_code in (400, 422)
    assert name in response.text


def test_dash_as_destination_filter_selects_only_jobs_without_a_destination(testbed: ConsoleRig) -> None:
    testbed.destination("bank")
    testbed.publish()
    testbed.work(INVALID)
    selection = Selection(DeadLetterFilter(destination="-"))
    assert selection.as_dict()["destination"] == ""
    assert Selection.of({"destination": ""}, ()) == selection
    assert testbed.app.plans.preview(selection).selected == 0


@pytest.mark.full
def test_every_page_renders_at_every_stage_of_an_incident(testbed: ConsoleRig) -> None:
    ops = testbed.browser()
    paths = [path for path in PAGES if "{" not in path]

    def created(prefix: str, identifier: str) -> None:
        routes = (path.replace(":path", "") for path in PAGES if path.startswith(prefix + "/{id"))
        paths.extend(route.format(id=identifier) for route in routes)

    def health() -> list[HealthLevel]:
        testbed.desk.pass_time(SECOND)
        assert [path for path in paths if ops.get(path).status_code != 200] == []
        return [destination.does for destination in Overview(testbed.app.ledger).destinations()]

    assert health() == []
    bank = testbed.destination("bank")
    oldest = testbed.publish(51)[0]
    created("/destinations", bank)
    created("/deliveries", oldest)
    assert health() == [HealthLevel.WORKS]
    testbed.work(INVALID)
    assert health() == [HealthLevel.FAILS]
    ops.post(f"/destinations/{bank}/pause", data={"reason": "failing"})
    assert health() == [HealthLevel.PAUSED]
    action, fields = form(ops.get(f"/destinations/{bank}").text, "Resume")
    ops.post(action, data={**fields, "reason": "fixed"})
    plan = testbed.app.plans.create(Selection(deliveries=(oldest,)), reason="fixed")
    created("/redrives", plan.id)
    assert health() == [HealthLevel.FAILS]
    testbed.app.releases.start(plan.id)
    assert health() == [HealthLevel.FAILS]
    testbed.release()
    assert health() == [HealthLevel.WORKS]
    created("/redrives", testbed.app.plans.create(Selection(), reason="the rest, awaiting approval").id)
    assert health() == [HealthLevel.WORKS]


@pytest.mark.slow
def test_destination_shows_as_healthy_after_a_successful_replay_even_if_a_larger_one_has_not_started(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.health.overview._HISTORY", 50)
    testbed.destination("bank")
    oldest = testbed.publish(51)[0]
    testbed.work(INVALID)
    testbed.app.releases.start(testbed.app.plans.create(Selection(deliveries=(oldest,)), reason="fixed").id)
    testbed.release()
    testbed.app.plans.create(Selection(), reason="the rest")
    assert [destination.does for destination in Overview(testbed.app.ledger).destinations()] == [HealthLevel.WORKS]
