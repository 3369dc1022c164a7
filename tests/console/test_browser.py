"""The console in Chromium: mouse, keyboard, no JavaScript, accessibility and responsive layout."""

import re
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest
from playwright.sync_api import Browser, expect
from tests.support.cleanup_rig import SWEEP
from tests.support.cli_rig import SECRET, receiver
from tests.support.console_forms import BlockedPlans
from tests.support.console_people import (
    PageDriver,
    launch_browser,
    page_problems,
    serve_console,
    signed_in_page,
)
from tests.support.console_rig import (
    BUSY,
    INVALID,
    OK,
    SECOND,
    UNAUTHORISED,
    UNSURE,
    ConsoleRig,
    console_rig,
    swept_app,
)
from tests.support.wording import mentions

from redrive.domain.actor import Role
from redrive.domain.limits import Gate, GateKind, Rate
from redrive.operations.pause.pausing import Pausing
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection
from redrive.webhooks.settings import SigningSecret


@pytest.fixture(scope="module")
def chromium() -> Iterator[Browser]:
    with launch_browser() as browser:
        yield browser


@pytest.fixture
def testbed(tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(tmp_path / "ledger.db") as rig:
        rig.destination("accounting", secrets=(SigningSecret("env:ACCOUNTING_SECRET"),))
        rig.destination("bank", "zoe")
        rig.publish(3)
        rig.work()
        rig.desk.pass_time(60 * SECOND)
        rig.publish(12)
        rig.publish(2, "zoe")
        rig.work({"accounting": UNAUTHORISED, "bank": UNSURE})
        rig.desk.pass_time(SECOND)
        yield rig


@pytest.mark.full
@pytest.mark.promise("console-recovery", "console-text")
@pytest.mark.parametrize("input_mode", ["by clicks", "by keyboard", "without JavaScript"])
def test_operator_replays_dead_letters_end_to_end_in_a_browser(
    chromium: Browser, testbed: ConsoleRig, input_mode: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    scripts = input_mode != "without JavaScript"
    for name in ("ACCOUNTING_SECRET", "NEW_SECRET"):
        monkeypatch.setenv(name, SECRET)
    with (
        receiver() as endpoint,
        serve_console(testbed) as address,
        signed_in_page(
            chromium, testbed, address, "ada", Role.ADMIN, still=True, java_script_enabled=scripts
        ) as admin_page,
        signed_in_page(
            chromium, testbed, address, "ops", Role.OPERATOR, still=True, java_script_enabled=scripts
        ) as ops_page,
        signed_in_page(
            chromium, testbed, address, "boss", Role.APPROVER, still=True, java_script_enabled=scripts
        ) as approver_page,
    ):
        ops, approver, ada = (
            PageDriver(page, keyboard=input_mode == "by keyboard") for page in (ops_page, approver_page, admin_page)
        )
        assert mentions(ops_page.inner_text("h1"), "2 failures")
        ops.expand("Pause accounting")
        ops.press("Pause accounting")
        assert "Paused since" in ops_page.inner_text("h1")
        testbed.desk.pass_time(SECOND)
        testbed.reach("accounting", endpoint)

        ada.press("Destinations", "link")
        ada.press("accounting", "link", "main")
        ada.press("Rotate the secret", "link")
        ada.fill("secret", "env:NEW_SECRET")
        ada.fill("reason", "they have replaced it", "form[action$=secret]")
        ada.press("Rotate the secret")
        ops.press("Send a test event")
        assert mentions(ops_page.inner_text("h1"), "ready to resume", "succeeded")
        assert [path for path, *_ in endpoint.seen] == ["/accounting"]
        ops.press("Resume accounting")
        ops.press("Overview", "link")

        ops.press("12", "link", "#failures td[data-of=dead]")
        ops.press("Recover (12 dead)", "link")
        ops.press("Plan a replay", "link")
        ops.fill("canary", "2")
        ops.fill("reason", "new secret")
        ops.press("Request approval to replay 12")
        assert "someone else must approve" in ops_page.inner_text("main")

        approver.press("Replays", "link")
        approver.press("accounting, 12", "link")
        approver.fill("name", "accounting")
        approver.fill("reason", "checked")
        approver.press("Approve and start")
        assert " delivered, " in approver_page.inner_text("h1")

        ops.press("Replays", "link")
        ops.fill("reason", "a second look", ".halting")
        ops.press("Pause replay")
        assert "Halted by you" in ops_page.inner_text("h1")
        ops.fill("reason", "it was nothing")
        ops.press("Resume")
        testbed.release({"accounting": OK})
        ops.press("Refresh r", "link")
        assert "Done: 12 of 12 were delivered" in ops_page.inner_text("h1")


@pytest.mark.promise("console-accessible")
@pytest.mark.full
def test_pages_are_accessible_and_fit_the_viewport(chromium: Browser, testbed: ConsoleRig) -> None:
    dead, other_id = testbed.app.operations.dead_letters().items[0].delivery, testbed.publish()[0]
    testbed.work(BUSY)
    plans, releases = testbed.app.plans, testbed.app.releases
    finished_plan = plans.create(Selection(deliveries=(other_id,)), reason="mended", actor="dev")
    waiting = plans.create(Selection(), reason="mended", actor="dev")
    releases.start(finished_plan.id)
    testbed.release({"accounting": INVALID})
    paths = ["/deliveries", "/deliveries?state=dead&category=dns", "/destinations", "/redrives", "/redrives/new"]
    paths += [
        "/handlers",
        "/handlers/webhook",
        "/pauses",
        "/workers",
        "/schedules",
        "/sweeps",
        "/audit",
        "/help",
        "/nothing",
        f"/deliveries/{dead}",
        f"/deliveries/{other_id}",
    ]
    paths += [f"/destinations/{testbed.ids['accounting']}/settings"]
    paths += [f"/destinations/{testbed.ids['accounting']}", f"/redrives/{waiting.id}", f"/redrives/{finished_plan.id}"]
    with (
        serve_console(testbed) as address,
        signed_in_page(chromium, testbed, address, "ada", Role.ADMIN, still=True) as page,
    ):
        problems = list(page_problems(page, "/", frame=True))
        for index, path in enumerate(paths):
            page.goto(address + path)
            problems += page_problems(page, path, looks=((390,), (1280,))[index % 2])
        new_ids = testbed.publish(3)
        testbed.work(BUSY)
        pacing = Pacing(rate=Rate(1, per_us=SECOND), canary=0)
        running_plan = plans.create(Selection(deliveries=tuple(new_ids)), reason="mended", actor="dev", pacing=pacing)
        releases.start(running_plan.id)
        releases._step(running_plan.id)
        page.goto(f"{address}/redrives/{running_plan.id}")
        assert " delivered, " in page.inner_text("h1")
        problems += page_problems(page, "a redrive that goes out", frame=True)
    assert problems == [], "\n".join(problems)


@pytest.mark.promise("console-accessible")
@pytest.mark.full
def test_sign_in_and_denial_pages_are_accessible(chromium: Browser, testbed: ConsoleRig) -> None:
    with serve_console(testbed) as address:
        page = chromium.new_page()
        page.goto(address)
        problems = list(page_problems(page, "sign-in", frame=True))
        for token in ("redrive_wrong", testbed.token("eve", Role.VIEWER, ["acme"])):
            page.fill("#token", token)
            page.click("text=Sign in >> nth=-1")
            problems += page_problems(page, f"after {token[:13]}", frame=True)
        page.goto(f"{address}/audit")
        assert "audit log" in page.inner_text("h1")
        problems += page_problems(page, "not allowed", frame=True)
        page.context.clear_cookies()  # as when the session has ended
        with page.expect_navigation():
            page.evaluate("document.querySelector('form').setAttribute('method', 'post')")
            page.evaluate("document.querySelector('form').setAttribute('action', '/redrives/halt')")
            page.evaluate("document.querySelector('form').submit()")
        assert "Nothing was changed" in page.inner_text("h1")
        problems += page_problems(page, "not done", frame=True)
        page.close()
    assert problems == [], "\n".join(problems)


@pytest.mark.full
@pytest.mark.promise("console-accessible")
def test_sweep_pages_are_accessible(chromium: Browser, tmp_path: Path) -> None:
    with swept_app(tmp_path) as app:
        sweep_rig = SimpleNamespace(app=app)
        with (
            serve_console(sweep_rig) as address,
            signed_in_page(chromium, sweep_rig, address, "ada", Role.ADMIN, still=True) as page,
        ):
            page.goto(f"{address}/sweeps")
            problems = list(page_problems(page, "sweeps"))
            page.goto(f"{address}/sweeps/{SWEEP}")
            assert "northgate failed" in page.inner_text("h1")
            problems += page_problems(page, "a sweep")
    assert problems == [], "\n".join(problems)


@pytest.mark.full
def test_page_refreshes_automatically_and_keyboard_shortcuts_work(chromium: Browser, testbed: ConsoleRig) -> None:
    with serve_console(testbed) as address, signed_in_page(chromium, testbed, address, "ada", Role.ADMIN) as page:
        page.keyboard.press("/")
        assert page.evaluate("document.activeElement.id") == "find"
        page.keyboard.press("t")  # text input, not a shortcut
        assert page.input_value("#find") == "t"
        page.fill("#find", "")
        page.evaluate("document.activeElement.blur()")
        with page.expect_navigation():
            page.keyboard.press("t")
        assert page.get_attribute("html", "data-theme") == "light"
        testbed.publish(2)
        expect(page.locator("#figures dd").first).to_contain_text("2")
        with page.expect_navigation():
            page.keyboard.press("?")
        assert re.search("/help$", page.url)


@pytest.mark.full
def test_refresh_requests_do_not_overlap(chromium: Browser, testbed: ConsoleRig) -> None:
    with serve_console(testbed) as address, signed_in_page(chromium, testbed, address, "ada", Role.ADMIN) as page:
        page.add_init_script(
            "window.asked = []; window.fetch = (url) => new Promise((answer) => asked.push({ url, answer }))"
        )
        page.clock.install()
        page.goto(f"{address}/?since=3h")
        page.clock.run_for(20_000)
        assert page.evaluate("asked.length") == 1
        assert page.evaluate("asked[0].url") == f"{address}/?since=3h"
        page.evaluate("asked[0].answer(new Response('', { status: 502 }))")
        expect(page.locator(".outdated")).to_contain_text("502")
        page.clock.run_for(5_000)
        assert page.evaluate("asked.length") == 2


@pytest.mark.promise("console-late")
@pytest.mark.full
def test_background_preview_appears_automatically(
    chromium: Browser, testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    blocker = BlockedPlans(monkeypatch)
    with serve_console(testbed) as address, signed_in_page(chromium, testbed, address, "ada", Role.ADMIN) as page:
        page.goto(f"{address}/redrives/new?tenant=acme")
        assert "12 dead letters match" in page.inner_text("h1")
        problems = list(page_problems(page, "a new plan of very many"))
        blocker.go.set()
        expect(page.locator("h1")).to_contain_text("12 dead letters can be replayed to accounting")
    assert problems == [], "\n".join(problems)


@pytest.mark.promise("console-late")
@pytest.mark.full
def test_background_plan_error_appears_automatically(
    chromium: Browser, testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    blocker = BlockedPlans(monkeypatch)
    blocker.go.set()
    with serve_console(testbed) as address, signed_in_page(chromium, testbed, address, "ada", Role.ADMIN) as page:
        page.goto(f"{address}/redrives/new?tenant=acme")
        expect(page.locator("h1")).to_contain_text("can be replayed to accounting")
        blocker.go.clear()
        page.fill("[name=reason]", "new secret")
        page.get_by_role("button", name="Request approval to replay 12").click()
        expect(page.locator("h1")).to_contain_text("Creating a plan for 12")
        testbed.app.cancel(tenant="acme", dead=True, reason="a test")
        blocker.go.set()
        expect(page.locator("main")).to_contain_text("No dead letters to replay")


@pytest.mark.promise("console-posts")
@pytest.mark.full
def test_refresh_neither_resubmits_a_form_nor_hides_its_error(chromium: Browser, testbed: ConsoleRig) -> None:
    pausing, posted = Pausing(testbed.app.ledger), list[str]()
    for tenant in ("acme", "zoe"):
        pausing.pause(Gate(GateKind.TENANT, tenant), reason="moving", actor="ann")
    with serve_console(testbed) as address, signed_in_page(chromium, testbed, address, "ada", Role.ADMIN) as page:
        page.on("request", lambda request: posted.append(request.url) if request.method == "POST" else None)
        page.clock.install()
        page.goto(f"{address}/pauses")
        pausing.resume(Gate(GateKind.TENANT, "acme"), reason="somebody else was first")
        page.locator("li", has_text="Tenant acme").locator("summary").click()
        page.locator("form", has_text="Resume acme").locator("[name=reason]").fill("moved")
        with page.expect_navigation():
            page.get_by_role("button", name="Resume acme").click()
        expect(page.locator(".clock")).to_contain_text("Snapshot", use_inner_text=True)
        page.clock.run_for(10_000)
        assert posted == [f"{address}/pauses"]
        assert "is not paused" in page.inner_text("main")
