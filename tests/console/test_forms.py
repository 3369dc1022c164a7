"""A console form changes exactly what it shows, and a refusal keeps its input."""

import html
import re
from collections.abc import Iterator
from pathlib import Path

import httpx2
import pytest
from starlette.testclient import TestClient
from tests.support.console_forms import form, press, visible
from tests.support.console_rig import INVALID, SAME_ORIGIN, UNSURE, ConsoleRig, console_rig

from redrive.console import Console
from redrive.domain.actor import Actor, Role
from redrive.domain.limits import Gate, GateKind, Rate

pytestmark = pytest.mark.slow


@pytest.fixture
def rig(tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(tmp_path / "ledger.db") as rig:
        yield rig


def submit(browser: TestClient, page: str, button: str = "Save limits", **fields: str) -> httpx2.Response:
    action, filled = form(page, button)
    return browser.post(action, data=filled | {"reason": "noisy"} | fields)


def own_limits(rig: ConsoleRig) -> dict[str, tuple[str | None, int | None]]:
    views = rig.app.limits.list()
    return {str(view.gate): (view.rate, view.limit.concurrency) for view in views if not view.limit.empty}


def report(page: str) -> str:
    (text,) = re.findall(r'id="done".*?<b>(.*?)</b>', page, re.DOTALL)
    return visible(text)


def history_url(response: httpx2.Response) -> str | None:
    match = re.search(r'data-history-url="([^"]*)"', response.text)
    return html.unescape(match[1]) if match else None


@pytest.mark.promise("console-forms")
def test_limit_is_saved_for_the_typed_tenant_and_handler(rig: ConsoleRig) -> None:
    ops = rig.browser()
    page = ops.get("/limits").text
    saved = submit(ops, page, tenant="initech", concurrency="2")
    assert report(saved.text) == "Saved the limits of tenant initech. Now in force: max concurrency 2."
    assert saved.url.params["tenant"] == "initech"
    submit(ops, page, tenant="initech", handler="export", concurrency="1")
    assert own_limits(rig) == {"tenant initech": (None, 2), "handler export for tenant initech": (None, 1)}


@pytest.mark.parametrize("path", ["/limits", "/limits?tenant=gold"])
def test_empty_tenant_is_refused_instead_of_limiting_every_tenant(rig: ConsoleRig, path: str) -> None:
    ops = rig.browser()
    refused = submit(ops, ops.get(path).text, tenant=" ", concurrency="2")
    _, kept = form(refused.text, "Save limits")
    assert (refused.status_code, kept["tenant"], kept["concurrency"], own_limits(rig)) == (422, " ", "2", {})


def test_typed_tenants_limits_are_shown_before_they_are_replaced(rig: ConsoleRig) -> None:
    rig.app.limits.set(Gate.for_tenant("initech"), rate="5/s", concurrency=9)
    ops = rig.browser()
    refused = submit(ops, ops.get("/limits").text, tenant="initech", concurrency="2")
    assert (refused.status_code, own_limits(rig)) == (409, {"tenant initech": ("5/s", 9)})
    assert "Current value: 9" in visible(refused.text)
    press(ops, refused.text, "Save limits")
    assert own_limits(rig) == {"tenant initech": ("5/s", 2)}


def test_loading_another_tenant_drops_the_previous_tenants_values(rig: ConsoleRig) -> None:
    rig.app.limits.set(Gate.for_tenant("initech"), concurrency=9)
    loaded = rig.browser().get("/limits?tenant=initech&handler=&concurrency=2&load=")
    assert form(loaded.text, "Save limits")[1]["concurrency"] == "9"


@pytest.mark.promise("console-forms")
@pytest.mark.parametrize("reason", ["noisy", ""])
def test_stale_form_keeps_its_input_and_shows_the_newer_values(rig: ConsoleRig, reason: str) -> None:
    ops = rig.browser()
    page = ops.get("/limits?tenant=gold").text
    rig.app.limits.set(Gate.for_tenant("gold"), rate="5/s", concurrency=9)
    refused = submit(ops, page, concurrency="2", reason=reason)
    assert (refused.status_code, own_limits(rig)) == (409, {"tenant gold": ("5/s", 9)})
    assert "Current value: 9" in visible(refused.text)
    press(ops, refused.text, "Save limits", reason="reviewed")
    assert own_limits(rig) == {"tenant gold": ("5/s", 2)}


def test_removing_a_limit_reports_the_limit_that_applies_instead(rig: ConsoleRig) -> None:
    rig.app.limits.set(Gate.for_tenant("*"), concurrency=5)
    rig.app.limits.set(Gate.for_tenant("gold"), concurrency=9)
    rig.app.limits.set(Gate(GateKind.DESTINATION, crm := rig.destination("crm")), concurrency=9)
    ops = rig.browser()
    for path, expected in {
        "/limits?tenant=gold": "tenant gold. Now in force: max concurrency 5 (inherited from tenant *).",
        "/limits": "tenant *. Now in force: no limit.",
        f"/destinations/{crm}/settings": "crm. Now in force: no limit.",
    }.items():
        assert report(submit(ops, ops.get(path).text, concurrency="").text) == f"Removed the limits of {expected}"


def test_every_limit_form_names_one_range_for_concurrency(rig: ConsoleRig) -> None:
    ops = rig.browser()
    for path in ("/limits", f"/destinations/{rig.destination('crm')}/settings"):
        for text in ("-1", "0", "100001"):
            refused = submit(ops, ops.get(path).text, concurrency=text)
            assert (refused.status_code, "1 to 100,000" in refused.text) == (422, True)


def test_refused_correction_keeps_its_confirmation(rig: ConsoleRig) -> None:
    rig.destination("crm")
    (dead,) = rig.publish()
    rig.work(UNSURE)
    fields = {"payload": "{", "reason": "typo", "allow_in_doubt": "on"}
    refused = rig.browser().post(f"/deliveries/{dead}/correct", data=fields)
    assert (refused.status_code, 'name="allow_in_doubt" checked' in refused.text) == (422, True)


def test_form_is_kept_when_the_hosts_session_has_ended(rig: ConsoleRig) -> None:
    user: Actor | None = Actor("ada", Role.OPERATOR, "host")
    ops = TestClient(Console(rig.app, resolve_actor=lambda request: user), headers=SAME_ORIGIN)
    page, signed_in_user, user = ops.get("/limits").text, user, None
    refused = submit(ops, page, tenant="initech", concurrency="2")
    assert (refused.status_code, own_limits(rig)) == (403, {})
    user = signed_in_user
    action, fields = form(refused.text, "Submit again")
    assert "Submit again" not in ops.post(action, data=fields, headers={"sec-fetch-site": "cross-site"}).text
    press(ops, refused.text, "Submit again")
    assert own_limits(rig) == {"tenant initech": (None, 2)}


def test_response_to_a_post_names_the_page_that_back_returns_to(rig: ConsoleRig) -> None:
    rig.destination("crm")
    (dead,) = rig.publish()
    rig.work(INVALID)
    ops = rig.browser()
    for path, fields, expected in (
        (f"/deliveries/{dead}/payload", {}, f"/deliveries/{dead}"),
        (f"/deliveries/{dead}/correct", {"load": ""}, f"/deliveries/{dead}/correct"),
        ("/sign-in", {"token": "mistyped"}, "/sign-in"),
    ):
        response = ops.post(path, data=fields | {"reason": ""})
        assert (history_url(response), response.headers["cache-control"]) == (expected, "no-store")
        assert history_url(ops.get(expected)) is None


def test_stale_rate_does_not_speed_up_a_replay_that_someone_slowed(rig: ConsoleRig) -> None:
    rig.destination("crm")
    rig.publish(3)
    rig.work(INVALID)
    rig.app.recover(tenant="acme", reason="fixed", rate="10/s")
    (replay,) = rig.app.releases.list_running()
    ops = rig.browser()
    page = ops.get(f"/redrives/{replay.id}").text
    rig.app.releases.set_rate(replay.id, Rate.parse("1/s"), reason="crm is slow")
    refused = submit(ops, page, "Set rate", rate="5")
    assert (refused.status_code, form(refused.text, "Set rate")[1]["rate"]) == (409, "5")
    assert [str(view.pace) for view in rig.app.releases.list_running()] == ["1/s"]
