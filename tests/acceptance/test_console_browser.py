"""The console in Chromium: mouse, keyboard, no JavaScript, accessibility and responsive layout."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Page, expect
from tests.acceptance.cleanup_rig import SWEEP
from tests.acceptance.cli_rig import SECRET, receiver
from tests.acceptance.console_people import Hands, person, served, started
from tests.acceptance.console_rig import BUSY, INVALID, OK, SECOND, UNAUTHORISED, UNSURE, Night, night, swept
from tests.acceptance.test_console import Slowly
from tests.wording import mentions

from redrive.domain.actor import Role
from redrive.domain.gates import Gate, GateKind, Rate
from redrive.ledger.queries.filters import DeadLetterFilter
from redrive.recovery.plans import Pacing
from redrive.recovery.preview import Selection
from redrive.webhooks.settings import SigningSecret

LOOKS: Final[dict[int, Any]] = {1280: "light", 390: "dark"}
"""Theme by viewport width. Pages share styles, so most are checked in only one combination."""


@pytest.fixture(scope="module")
def chromium() -> Iterator[Browser]:
    with started() as browser:
        yield browser


@pytest.fixture
def here(tmp_path: Path) -> Iterator[Night]:
    with night(tmp_path / "ledger.db") as made:
        made.destination("accounting", secrets=(SigningSecret("env:ACCOUNTING_SECRET"),))
        made.destination("bank", "zoe")
        made.publish(3)
        made.work()
        made.desk.pass_time(60 * SECOND)
        made.publish(12)
        made.publish(2, "zoe")
        made.work({"accounting": UNAUTHORISED, "bank": UNSURE})
        made.desk.pass_time(SECOND)
        yield made


@pytest.mark.promise("console-recovery", "console-text")
@pytest.mark.parametrize("how", ["by clicks", "by keyboard", "without JavaScript"])
@pytest.mark.full_except("by clicks")
def test_the_whole_recovery(chromium: Browser, here: Night, how: str, monkeypatch: pytest.MonkeyPatch) -> None:
    scripts = how != "without JavaScript"
    for name in ("ACCOUNTING_SECRET", "NEW_SECRET"):
        monkeypatch.setenv(name, SECRET)
    with (
        receiver() as far,
        served(here) as address,
        person(chromium, here, address, "ada", Role.ADMIN, still=True, java_script_enabled=scripts) as third,
        person(chromium, here, address, "ops", Role.OPERATOR, still=True, java_script_enabled=scripts) as first,
        person(chromium, here, address, "boss", Role.APPROVER, still=True, java_script_enabled=scripts) as second,
    ):
        ops, boss, ada = (Hands(page, keyboard=how == "by keyboard") for page in (first, second, third))
        assert "accounting has been rejected" in first.inner_text("h1")
        ops.press("Pause accounting")
        assert "Paused since" in first.inner_text("h1")
        here.desk.pass_time(SECOND)
        here.reach("accounting", far)

        ada.press("Destinations", "link")
        ada.press("accounting", "link", "main")
        ada.press("Rotate the secret", "link")
        ada.fill("secret", "env:NEW_SECRET")
        ada.fill("reason", "they have replaced it", "form[action$=secret]")
        ada.press("Rotate the secret")
        ops.press("Send a test event")
        assert mentions(first.inner_text("h1"), "ready to resume", "succeeded")
        assert [path for path, *_ in far.seen] == ["/accounting"]
        ops.press("Resume accounting")
        ops.press("Overview", "link")

        ops.press("12", "link", "td[data-of=credential_refused]")
        ops.press("Plan a replay (12 dead)", "link")
        ops.fill("canary", "2")
        ops.fill("reason", "new secret")
        ops.press("Request approval to replay 12")
        assert "someone else must approve" in first.inner_text("main")

        boss.press("Replays", "link")
        boss.press("accounting, 12", "link")
        boss.fill("name", "accounting")
        boss.fill("reason", "checked")
        boss.press("Approve and start")
        assert " sent, " in second.inner_text("h1")

        ops.press("Replays", "link")
        ops.press("Halt")
        assert "Halted by you" in first.inner_text("h1")
        ops.fill("reason", "it was nothing")
        ops.press("Resume")
        here.release({"accounting": OK})
        ops.press("Refresh r", "link")
        assert "Done: 12 of 12 were delivered" in first.inner_text("h1")


def faults(page: Page, name: str, *, frame: bool = False, looks: Iterable[int] = (1280, 390)) -> Iterator[str]:
    """Yield horizontal overflows at each width, and axe violations at the widths in ``looks``.

    ``frame`` includes the shared header and footer.
    """
    for width in (768, 1600, 1280, 390):
        page.set_viewport_size({"width": width, "height": 900})
        over = page.evaluate("document.documentElement.scrollWidth - innerWidth")
        if over > 0:
            yield f"{name} {width}: {over} px too wide"
        if width in looks:
            page.emulate_media(color_scheme=LOOKS[width])
            found = Axe().run(page, None if frame else "main").response["violations"]
            yield from (f"{name} {LOOKS[width]}: {one['id']} {one['nodes'][0]['html'][:200]}" for one in found)


@pytest.mark.promise("console-accessible")
@pytest.mark.full
def test_pages_are_accessible_and_fit_the_viewport(chromium: Browser, here: Night) -> None:
    dead, other = here.app.operations.dead_letters().items[0].delivery, here.publish()[0]
    here.work(BUSY)
    plans, releases = here.app.plans, here.app.releases
    done = plans.create(Selection(deliveries=(other,)), reason="mended", actor="dev")
    waiting = plans.create(Selection(), reason="mended", actor="dev")
    releases.start(done.id)
    here.release({"accounting": INVALID})
    paths = ["/deliveries", "/deliveries?state=dead&category=dns", "/destinations", "/redrives", "/redrives/new"]
    paths += [
        "/pauses",
        "/workers",
        "/sweeps",
        "/audit",
        "/help",
        "/nothing",
        f"/deliveries/{dead}",
        f"/deliveries/{other}",
    ]
    paths += [f"/destinations/{here.ids['accounting']}/settings"]
    paths += [f"/destinations/{here.ids['accounting']}", f"/redrives/{waiting.id}", f"/redrives/{done.id}"]
    with served(here) as address, person(chromium, here, address, "ada", Role.ADMIN, still=True) as page:
        wrong = list(faults(page, "/", frame=True))
        for index, path in enumerate(paths):
            page.goto(address + path)
            wrong += faults(page, path, looks=((390,), (1280,))[index % 2])
        again = here.publish(3)
        here.work(BUSY)
        slowly = Pacing(rate=Rate(1, SECOND), canary=0)
        going = plans.create(Selection(deliveries=tuple(again)), reason="mended", actor="dev", pacing=slowly)
        releases.start(going.id)
        releases.step(going.id)
        page.goto(f"{address}/redrives/{going.id}")
        assert " sent, " in page.inner_text("h1")
        wrong += faults(page, "a redrive that goes out", frame=True)
    assert wrong == [], "\n".join(wrong)


@pytest.mark.promise("console-accessible")
@pytest.mark.full
def test_sign_in_and_denial_pages_are_accessible(chromium: Browser, here: Night) -> None:
    with served(here) as address:
        page = chromium.new_page()
        page.goto(address)
        wrong = list(faults(page, "sign-in", frame=True))
        for token in ("redrive_wrong", here.token("eve", Role.VIEWER, ["acme"])):
            page.fill("#token", token)
            page.click("text=Sign in >> nth=-1")
            wrong += faults(page, f"after {token[:13]}", frame=True)
        page.goto(f"{address}/audit")
        assert "audit log" in page.inner_text("h1")
        wrong += faults(page, "not allowed", frame=True)
        page.context.clear_cookies()  # as when the session has ended
        with page.expect_navigation():
            page.evaluate("document.querySelector('form').setAttribute('method', 'post')")
            page.evaluate("document.querySelector('form').setAttribute('action', '/redrives/halt')")
            page.evaluate("document.querySelector('form').submit()")
        assert "Nothing was changed" in page.inner_text("h1")
        wrong += faults(page, "not done", frame=True)
        page.close()
    assert wrong == [], "\n".join(wrong)


@pytest.mark.promise("console-accessible")
def test_sweep_pages_are_accessible(chromium: Browser, tmp_path: Path) -> None:
    with swept(tmp_path) as app:
        shown = SimpleNamespace(app=app)
        with served(shown) as address, person(chromium, shown, address, "ada", Role.ADMIN, still=True) as page:
            page.goto(f"{address}/sweeps")
            wrong = list(faults(page, "sweeps"))
            page.goto(f"{address}/sweeps/{SWEEP}")
            assert "northgate failed" in page.inner_text("h1")
            wrong += faults(page, "a sweep")
    assert wrong == [], "\n".join(wrong)


@pytest.mark.full
def test_automatic_refresh_and_shortcuts(chromium: Browser, here: Night) -> None:
    with served(here) as address, person(chromium, here, address, "ada", Role.ADMIN) as page:
        page.keyboard.press("/")
        assert page.evaluate("document.activeElement.id") == "find"
        page.keyboard.press("t")  # text input, not a shortcut
        assert page.input_value("#find") == "t"
        page.fill("#find", "")
        page.evaluate("document.activeElement.blur()")
        with page.expect_navigation():
            page.keyboard.press("t")
        assert page.get_attribute("html", "data-theme") == "light"
        here.publish(2)
        expect(page.locator("#figures dd").first).to_contain_text("2", timeout=20_000)
        with page.expect_navigation():
            page.keyboard.press("?")
        assert re.search("/help$", page.url)


def test_refresh_requests_do_not_overlap(chromium: Browser, here: Night) -> None:
    with served(here) as address, person(chromium, here, address, "ada", Role.ADMIN) as page:
        page.add_init_script(
            "window.asked = []; window.fetch = (url) => new Promise((answer) => asked.push({ url, answer }))"
        )
        page.clock.install()
        page.goto(f"{address}/?since=3h")
        page.clock.run_for(20_000)
        assert page.evaluate("asked.length") == 1
        assert page.evaluate("asked[0].url") == f"{address}/?since=3h"
        page.evaluate("asked[0].answer({ ok: false })")
        page.clock.run_for(5_000)
        assert page.evaluate("asked.length") == 2


@pytest.mark.promise("console-late")
@pytest.mark.full
def test_background_preview_appears_automatically(
    chromium: Browser, here: Night, monkeypatch: pytest.MonkeyPatch
) -> None:
    slowly = Slowly(monkeypatch)
    with served(here) as address, person(chromium, here, address, "ada", Role.ADMIN) as page:
        page.goto(f"{address}/redrives/new?tenant=acme")
        assert "12 dead letters match" in page.inner_text("h1")
        wrong = list(faults(page, "a new plan of very many"))
        slowly.go.set()
        expect(page.locator("h1")).to_contain_text("12 dead letters can be replayed to accounting", timeout=20_000)
    assert wrong == [], "\n".join(wrong)


@pytest.mark.promise("console-late")
@pytest.mark.full
def test_background_plan_error_appears_automatically(
    chromium: Browser, here: Night, monkeypatch: pytest.MonkeyPatch
) -> None:
    slowly = Slowly(monkeypatch)
    slowly.go.set()
    with served(here) as address, person(chromium, here, address, "ada", Role.ADMIN) as page:
        page.goto(f"{address}/redrives/new?tenant=acme")
        expect(page.locator("h1")).to_contain_text("can be replayed to accounting", timeout=20_000)
        slowly.go.clear()
        page.fill("[name=reason]", "new secret")
        page.get_by_role("button", name="Request approval to replay 12").click()
        expect(page.locator("h1")).to_contain_text("Creating a plan for 12")
        here.app.dead_letters.discard(Selection(DeadLetterFilter(tenant="acme")), reason="a test")
        slowly.go.set()
        expect(page.locator("main")).to_contain_text("No dead letters to replay", timeout=20_000)


@pytest.mark.promise("console-posts")
@pytest.mark.full
def test_refresh_neither_resubmits_a_form_nor_hides_its_error(chromium: Browser, here: Night) -> None:
    pausing, posted = here.app.operations.pausing, list[str]()
    for tenant in ("acme", "zoe"):
        pausing.pause(Gate(GateKind.TENANT, tenant), reason="moving", actor="ann")
    with served(here) as address, person(chromium, here, address, "ada", Role.ADMIN) as page:
        page.on("request", lambda sent: posted.append(sent.url) if sent.method == "POST" else None)
        page.clock.install()
        page.goto(f"{address}/pauses")
        pausing.resume(Gate(GateKind.TENANT, "acme"), reason="somebody else was first")
        page.locator("form", has_text="Resume acme").locator("[name=reason]").fill("moved")
        with page.expect_navigation():
            page.get_by_role("button", name="Resume acme").click()
        for _ in range(2):  # two automatic refreshes
            with page.expect_response(lambda answer: answer.request.resource_type == "fetch"):
                page.clock.run_for(5_000)
        assert posted == [f"{address}/pauses"]
        assert "is not paused" in page.inner_text("main")
