"""In Chromium, each state that stops a replay has a way out, and the pages report what a real receiver saw."""

import os
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_network
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Page
from tests.support.cli_rig import Receiver, receiver
from tests.support.console_people import PageDriver, launch_browser, serve_console, signed_in_page
from tests.support.policies import full_policy

from redrive import AddressPolicy, Redrive
from redrive.domain.actor import Role
from redrive.domain.limits import Gate, GateKind, Rate
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection
from redrive.webhooks.settings import DestinationSettings

TOTAL = 8
CANARY = 2
BUTTONS = {
    "draft": {f"Replay {TOTAL}", "Cancel replay"},
    "awaiting_approval": {"Approve and start", "Reject"},
    "approved": {f"Replay {TOTAL}", "Cancel replay"},
    "halted_by_hand": {"Resume", "Cancel replay"},
    "canary_failed": {"Resume", "Cancel replay"},
    "halted_automatically": {"Resume", "Cancel replay"},
    "paused_destination": {"Set rate", "Pause replay"},
    "rate_limited": {"Set rate", "Pause replay"},
    "no_worker": {"Set rate", "Pause replay"},
}
"""The buttons of the replay's page in each state."""
RUNNING_STATES = ("paused_destination", "rate_limited", "no_worker")
CASES = [
    pytest.param(
        state, button, marks=pytest.mark.slow if (state, button) == ("halted_by_hand", "Resume") else pytest.mark.full
    )
    for state, buttons in BUTTONS.items()
    for button in sorted(buttons)
]


def in_thread(function: Any, *args: Any, **kwargs: Any) -> Any:
    """Call a function that starts an event loop, because Playwright already has one in this thread."""
    with ThreadPoolExecutor(1) as executor:
        return executor.submit(function, *args, **kwargs).result()


class Outage:
    """Dead letters of one destination, whose real receiver has been fixed."""

    def __init__(self, app: Redrive, endpoint: Receiver) -> None:
        self.app, self.endpoint = app, endpoint
        self.accepted: list[str] = []
        self.refused: list[str] = []
        self.successes_left = 0
        endpoint.act = self._respond
        settings = DestinationSettings(endpoint.url("/crm"), allow_http=True, policy=full_policy(max_attempts=1))
        self.destination = app.destinations.add("crm", settings, tenant="acme").destination_id
        self.deliveries = [app.publish("paid", {}, event_id=n, tenant="acme").deliveries[0] for n in range(TOTAL)]
        self.work()
        self.fix_receiver()
        in_thread(app.destinations.test, self.destination)
        self.accepted.clear()
        self.refused.clear()

    def _respond(self, headers: dict[str, str], body: bytes) -> dict[str, str]:
        works = self.successes_left > 0
        self.successes_left -= works
        self.endpoint.answers["/crm"] = 200 if works else 422
        (self.accepted if works else self.refused).append(headers["webhook-id"])
        return {}

    def fix_receiver(self) -> None:
        self.successes_left = 1_000

    def work(self) -> None:
        in_thread(self.app.run, burst=True)

    def stop_replay(self, state: str) -> str:
        """Plan a replay of every dead letter, put it into the state, and return its ID."""
        app, pacing = self.app, Pacing(Rate.parse("100/s"), canary=CANARY)
        replay = app.plans.create(Selection(), reason="fixed", actor="ann", pacing=pacing)
        if state == "approved":
            app.plans.approve(replay.id, reason="checked", actor="carl")
        if state in ("draft", "awaiting_approval", "approved"):
            return replay.id
        app.releases.start(replay.id)
        if state == "halted_by_hand":
            app.releases.halt(replay.id, reason="a second look", actor="ann")
        elif state in ("canary_failed", "halted_automatically"):
            self.successes_left = 0 if state == "canary_failed" else CANARY
            app.releases.set_rate(replay.id, Rate.parse("2/s"), reason="so that some remain at the halt")
        elif state == "paused_destination":
            app.pause(destination=self.destination, reason="maintenance")
        elif state == "rate_limited":
            app.limits.set(Gate(GateKind.DESTINATION, self.destination), rate="1/h", reason="maintenance")
        if state != "no_worker":
            self.work()
        self.fix_receiver()
        return replay.id


@pytest.fixture(scope="module")
def chromium() -> Iterator[Browser]:
    with launch_browser() as browser:
        yield browser


@pytest.fixture
def outage(state: str, tmp_path: Path) -> Iterator[Outage]:
    rules = {"approve_over": TOTAL - 1 if state in ("awaiting_approval", "approved") else TOTAL}
    with receiver() as endpoint, Redrive(f"sqlite:///{tmp_path}/ledger.db", recovery=rules) as app:
        app.address_policy = AddressPolicy((ip_network("127.0.0.0/8"),), frozenset({endpoint.port}), allow_http=True)
        app.init()
        yield Outage(app, endpoint)


def figure(page: Page, label: str) -> int:
    return int(page.locator(".figs div", has=page.get_by_text(label, exact=True)).locator("dd").inner_text().split()[0])


def enabled_buttons(page: Page) -> set[str]:
    return {
        text.strip()
        for text in page.locator(
            ":is(main, .strip) form > button:enabled, main form .row > button:enabled"
        ).all_inner_texts()
    }


def save_screenshots(page: Page, name: str) -> None:
    for width in (390, 1280) if (folder := os.environ.get("CONSOLE_SCREENSHOTS")) else ():
        page.set_viewport_size({"width": width, "height": 800})
        page.screenshot(path=f"{folder}/replays-{name}-{width}.png", full_page=True)


def check_replay_page(page: Page, outage: Outage, recovered: int = 0) -> None:
    """Compare the page with the receiver's requests, of which ``recovered`` came from another replay."""
    accepted, refused = len(outage.accepted) - recovered, len(outage.refused)
    assert (figure(page, "Delivered"), figure(page, "Failed again")) == (accepted, refused)
    headline = page.inner_text("h1")
    if match := re.search(r"(\d+)(?: of \d+)?(?: were)? delivered", headline):
        assert int(match[1]) == accepted
    if match := re.search(r"(\d+)(?: of \d+)? not sent", headline):
        assert int(match[1]) == TOTAL - accepted - refused


def recover_from_the_overview(user: PageDriver, outage: Outage) -> None:
    """Recover whatever the overview offers, and compare the promised count with the receiver's."""
    before = len(outage.accepted)
    user.press("Overview", "link")
    user.press("Recover crm", "link")
    user.fill("reason", "fixed")
    user.press("Recover")
    needs_approval = "needs approval" in user.page.inner_text("h1")
    promised = figure(user.page, "Awaiting approval" if needs_approval else "In the replay")
    if needs_approval:
        replay_id = outage.app.plans.list()[0].id
        outage.app.plans.approve(replay_id, reason="checked", actor="carl")
        outage.app.releases.start(replay_id)
    outage.work()
    assert len(outage.accepted) - before == promised


@pytest.mark.parametrize(("state", "button"), CASES)
def test_stopped_replay_has_a_way_out(chromium: Browser, outage: Outage, state: str, button: str) -> None:
    app, replay_id = outage.app, outage.stop_replay(state)
    unsent, failed = TOTAL - len(outage.accepted) - len(outage.refused), len(outage.refused)
    rig: Any = outage  # the console helpers need only its ``app``
    with serve_console(rig) as address, signed_in_page(chromium, rig, address, "bob", Role.ADMIN, still=True) as page:
        bob, replay_url = PageDriver(page, keyboard=False), f"{address}/redrives/{replay_id}"
        save_screenshots(page, f"{state}-overview")
        assert page.locator(f"a[href='/redrives/{replay_id}']").count() >= 1
        if state not in RUNNING_STATES:
            assert f"{unsent} not sent" in page.inner_text("#stopped-replays")
        if not failed:
            assert "ready to recover" not in page.inner_text("main")

        bob.press("Recover crm" if failed else "Review crm", "link")
        save_screenshots(page, f"{state}-recover")
        listed = sum(map(int, page.locator("#left-out td.n").all_inner_texts()))
        assert listed == sum(map(int, page.locator(".figs a[href='#left-out']").all_inner_texts())) > 0
        assert figure(page, "Dead, to replay") == failed
        if state in RUNNING_STATES:
            bob.press("A replay", "link")
        else:
            assert figure(page, "Left out") == unsent
            page.locator("#left-out a").click()
        assert page.url == replay_url
        if failed:
            recover_from_the_overview(bob, outage)
            page.goto(replay_url)

        save_screenshots(page, f"{state}-replay")
        assert enabled_buttons(page) == BUTTONS[state]
        if page.locator("#progress").count():
            check_replay_page(page, outage, failed)
        press_with_reason(bob, button)
        outage.work()
        page.reload()
        check_replay_page(page, outage, failed)

        lift_block(bob, outage, state)
        page.goto(replay_url)
        if button == "Pause replay":
            assert "Halted by you" in page.inner_text("h1")
            assert app.plans.show(replay_id).decided_why == "checked"
            press_with_reason(bob, "Resume")
        outage.work()
        page.reload()
        check_replay_page(page, outage, failed)
        if button in ("Cancel replay", "Reject"):
            assert f"{unsent} of {TOTAL} not sent" in page.inner_text("h1")
            recover_from_the_overview(bob, outage)
        else:
            assert page.inner_text("h1").startswith("Done")
    assert sorted(outage.accepted) == sorted(outage.deliveries)


def press_with_reason(user: PageDriver, button: str) -> None:
    form = user.page.locator("form", has=user.page.get_by_role("button", name=button, exact=True))
    for name, text in {"reason": "checked", "name": "crm", "rate": "50"}.items():
        for field in form.locator(f"[name={name}]:visible").all():
            field.fill(text)
    user.press(button)


def lift_block(user: PageDriver, outage: Outage, state: str) -> None:
    if state == "paused_destination":
        user.press("Resume", "link", "[aria-label=Pauses]")
        press_with_reason(user, "Resume crm")
    elif state == "rate_limited":
        outage.app.limits.set(
            Gate(GateKind.DESTINATION, outage.destination), rate="100/s", reason="maintenance is over"
        )


@pytest.mark.full
@pytest.mark.parametrize("state", BUTTONS)
def test_user_without_the_role_is_told_who_can_continue(chromium: Browser, outage: Outage, state: str) -> None:
    replay_id = outage.stop_replay(state)
    role, needed = (Role.OPERATOR, "approver") if state == "awaiting_approval" else (Role.VIEWER, "operator")
    rig: Any = outage
    with serve_console(rig) as address, signed_in_page(chromium, rig, address, "eve", role, still=True) as page:
        if state not in RUNNING_STATES:
            assert f"An {needed}" in page.inner_text("#stopped-replays")
        page.locator(f"a[href='/redrives/{replay_id}']").first.click()
        assert enabled_buttons(page) == set()
        assert f"an {needed}" in page.inner_text("main .beside")
