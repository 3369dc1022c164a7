"""Live pages in Chromium: they keep the user's work while they update, and say when they cannot update."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, Route, expect
from tests.support.console_people import launch_browser, serve_console
from tests.support.console_rig import INVALID, ConsoleRig, console_rig

from redrive.domain.actor import Role
from redrive.domain.limits import Gate
from redrive.operations.replays.preview import Selection

pytestmark = [pytest.mark.slow, pytest.mark.promise("console-live")]
USER = "rosalind.montgomery@payments.example.com"


@pytest.fixture(scope="module")
def chromium() -> Iterator[Browser]:
    with launch_browser() as browser:
        yield browser


@pytest.fixture
def rig(tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(tmp_path / "ledger.db") as rig:
        rig.destination("accounting")
        rig.publish(3)
        rig.work()
        yield rig


@pytest.fixture
def page(chromium: Browser, rig: ConsoleRig) -> Iterator[Page]:
    """Open the overview in a browser whose clock only the test moves."""
    errors: list[Exception] = []
    with serve_console(rig) as address, chromium.new_context(base_url=address) as context:
        context.clock.install(time=0)
        context.clock.pause_at(60)
        page = context.new_page()
        page.on("pageerror", lambda error: errors.append(error))
        sign_in(page, rig)
        page.goto("/")
        yield page
    assert errors == []


def sign_in(page: Page, rig: ConsoleRig) -> None:
    assert page.request.get(f"/sign-in/{rig.app.tokens._create_sign_in_link(USER, Role.ADMIN)}").ok


def update(page: Page) -> None:
    """Wait for one successful update."""
    page.evaluate(
        "window.updated = new Promise((done) => document.addEventListener('redrive:updated', () => done())); 0"
    )
    page.clock.run_for(5_000)
    page.evaluate("window.updated")


def save_screenshots(page: Page, name: str) -> None:
    if folder := os.environ.get("CONSOLE_SCREENSHOTS"):
        for width in (390, 1280):
            page.set_viewport_size({"width": width, "height": 720})
            page.screenshot(path=f"{folder}/live-{name}-{width}.png")


def test_overview_shows_a_failure_while_search_has_focus(page: Page, rig: ConsoleRig) -> None:
    expect(page.locator("h1")).to_contain_text("running normally")
    page.fill("#find", "order 17")
    page.locator("#find").evaluate("input => input.setSelectionRange(2, 5)")
    rig.publish(4)
    rig.work(INVALID)
    update(page)
    expect(page.locator("h1")).not_to_contain_text("running normally")
    expect(page.locator("#alerts")).to_contain_text("4 open dead letters")
    page.keyboard.type("X")
    assert page.input_value("#find") == "orX 17"

    page.locator("#alerts summary").first.click()
    page.set_viewport_size({"width": 390, "height": 400})
    page.evaluate("scrollTo(0, 150); getSelection().selectAllChildren(document.querySelector('#alerts details p'))")
    selected = page.evaluate("getSelection().toString()")
    rig.publish(1)
    rig.work(INVALID)
    update(page)
    expect(page.locator("#alerts")).to_contain_text("5 open dead letters")
    expect(page.locator("#alerts details[open]")).to_have_count(1)
    assert page.evaluate("[scrollY, getSelection().toString()]") == [150, selected]
    assert page.locator(".who > *").first.evaluate("name => name.scrollWidth <= name.clientWidth")
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
    page.evaluate("scrollTo(0, 0); getSelection().empty()")
    save_screenshots(page, "overview")


def test_page_that_cannot_update_says_so_and_recovers(page: Page, rig: ConsoleRig) -> None:
    banner, hung = page.locator(".outdated"), list[Route]()
    page.fill("#find", "order 17")
    faults = [
        (lambda route: route.abort(), 5_000, "not responding"),
        (lambda route: route.fulfill(status=502, body="Bad Gateway"), 5_000, "502"),
        (lambda route: hung.append(route), 16_000, "not responding"),
    ]
    for handler, delay_ms, reason in faults:
        page.route("**/", handler)
        page.clock.run_for(delay_ms)
        expect(banner).to_contain_text(reason)
        expect(banner).to_contain_text(page.inner_text("#clock"))
        expect(page.locator(".if-live")).to_be_hidden()
        if hung:
            with page.expect_event("requestfailed"):
                page.clock.run_for(20_000)
        page.unroute("**/")
        update(page)
        expect(banner).to_have_count(0)

    page.context.clear_cookies()
    page.clock.run_for(5_000)
    expect(banner).to_contain_text("signed out")
    save_screenshots(page, "outdated")
    sign_in(page, rig)
    update(page)
    expect(banner).to_have_count(0)
    expect(page.locator(".if-live")).to_be_visible()
    assert page.input_value("#find") == "order 17"


@pytest.mark.full
def test_input_stays_with_its_row_and_outlives_it(page: Page, rig: ConsoleRig) -> None:
    for tenant in ("acme", "zoe"):
        rig.app.pause(tenant=tenant, as_is=True, reason="moving")
    page.goto("/pauses")
    row = page.locator("li", has_text="Tenant zoe")
    row.locator("summary").click()
    row.get_by_label("Reason").fill("mo")
    rig.app.resume(tenant="acme", reason="moved")
    for tenant in ("bob", "zz"):
        rig.app.pause(tenant=tenant, as_is=True, reason="moving")
    update(page)
    expect(page.locator("h1")).to_contain_text("3 active pauses")
    page.keyboard.type("ved")
    expect(row.get_by_label("Reason")).to_have_value("moved")
    expect(page.locator("li details[open]")).to_have_count(1)

    rig.app.resume(tenant="zoe", reason="somebody else was first")
    for _ in range(2):
        update(page)
        expect(page.locator("h1")).to_contain_text("2 active pauses")
        expect(page.locator(".obsolete [name=reason]")).to_have_value("moved")
    save_screenshots(page, "obsolete")


def test_limits_update_but_their_form_keeps_the_reviewed_version(page: Page, rig: ConsoleRig) -> None:
    page.goto("/limits?tenant=acme")
    version = page.locator("[name^=seen-]").evaluate_all("fields => fields.map((field) => field.value)")
    assert version
    rig.app.limits.set(Gate.for_tenant("acme"), concurrency=7)
    update(page)
    expect(page.locator("#limits")).to_contain_text("7")
    expect(page.locator(".form-note")).to_contain_text("out of date")
    page.fill("[name=concurrency]", "2")
    rig.app.limits.set(Gate.for_tenant("acme"), concurrency=9)
    update(page)
    expect(page.locator("#limits")).to_contain_text("9")
    assert page.locator("[name^=seen-]").evaluate_all("fields => fields.map((field) => field.value)") == version
    assert page.input_value("[name=concurrency]") == "2"
    save_screenshots(page, "limits")


@pytest.mark.full
def test_limits_stay_live_after_saving(page: Page, rig: ConsoleRig) -> None:
    page.goto("/limits?tenant=acme")
    page.fill("[name=concurrency]", "2")
    page.fill("main [name=reason]", "noisy")
    with page.expect_navigation():
        page.get_by_role("button", name="Save limits").click()
    report = page.inner_text("main [role=status]")
    rig.app.limits.set(Gate.for_tenant("acme"), concurrency=731)
    update(page)
    expect(page.locator("#limits")).to_contain_text("731")
    assert page.inner_text("main [role=status]") == report


@pytest.mark.full
def test_replay_finishes_while_a_reason_is_typed(page: Page, rig: ConsoleRig) -> None:
    rig.publish(4)
    rig.work(INVALID)
    plan = rig.app.plans.create(Selection(), reason="fixed")
    rig.app.releases.start(plan.id)
    page.goto(f"/redrives/{plan.id}")
    page.locator("main [name=reason]:visible").first.fill("too slow")
    rig.release()
    update(page)
    expect(page.locator("h1")).to_contain_text("4 of 4")
    assert page.evaluate("document.activeElement.value") == "too slow"


@pytest.mark.full
def test_updated_pages_equal_reloaded_pages_and_snapshots_are_labelled(page: Page, rig: ConsoleRig) -> None:
    destination = f"/destinations/{rig.ids['accounting']}"
    for path in ("/", "/failures", "/destinations", destination, "/handlers/webhook", "/schedules", "/workers"):
        page.goto(path)
        rig.publish(2)
        rig.work(INVALID)
        update(page)
        updated = page.inner_text("body")
        page.reload()
        assert updated == page.inner_text("body"), path
    for path in ("/deliveries", "/audit", "/recover?tenant=acme"):
        page.goto(path)
        expect(page.locator(".if-snapshot")).to_be_visible()
