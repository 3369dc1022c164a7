"""In Chromium, each state that stops an endpoint's events, and each button that the portal then offers.

Set ``PORTAL_SCREENSHOTS`` to a folder to save pictures of each state.
"""

import contextlib
import itertools
import os
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from tests.support.console_people import launch_browser
from tests.support.endpoints_rig import CUSTOMER
from tests.support.portal_rig import GENERATED_ID, INTERNAL_TERMS, MOUNT, TEMPLATE, host, shop_rig

from redrive import RateLimited
from redrive.console.server import AsgiServer
from redrive.operations.replays.preview import Selection

STAFF_NOTE = "globex contract 77"
STATES = {}


class Outage:
    """A new endpoint whose server works again by the time that its customer opens the portal."""

    def __init__(self, shop, path):
        self.shop, self.app, self.path = shop, shop.app, path
        self.configure()
        self.endpoint = shop.acme.create(shop.hooks.url(path))
        self.missed = []

    def configure(self, **template):
        self.shop.configure(**{**TEMPLATE, "policy": {"max_attempts": 1}, "recover_limit": "100/h", **template})

    def retry_after_at_least(self, wait):
        self.configure(policy={"base": wait, "floor": wait, "cap": "5h"})
        self.shop.acme.update(self.endpoint, description="applies the template")

    def publish(self, count=2, **options):
        self.missed += [self.shop.publish(**options).deliveries[0] for _ in range(count)]

    def fail(self, count=2, status=500, **options):
        self.shop.hooks.answers[self.path] = status
        self.publish(count, **options)
        self.shop.work()
        self.shop.hooks.answers.clear()

    def move(self):
        self.path += "-fixed"
        self.shop.acme.update(self.endpoint, url=self.shop.hooks.url(self.path))

    def plan_replay(self, **options):
        selection = Selection(deliveries=tuple(self.missed), allow_in_doubt=True)
        return self.app.plans.create(selection, reason=STAFF_NOTE, **options)


def state(offers, badge):
    """Register a state. Its function returns the way out that is not the customer's, if it needs one."""

    def register(build):
        STATES[build.__name__] = (build, offers.split(), badge)
        return build

    return register


@state("resume period resend example", "Failing 2 missed")
def failing(outage):
    outage.fail()


@state("resume period resend example", r"Failing \d+ missed")
def breaker_open(outage):
    outage.retry_after_at_least("2h")
    outage.fail(55)
    outage.shop.clock.advance(3)  # the breaker waits for every worker's report
    outage.fail(1)
    outage.publish()
    assert "breaker_open" in [blocker.code for blocker in outage.shop.acme.blockers(outage.endpoint)]


@state("resume period resend example", "Failing")
def retry_after(outage):
    outage.retry_after_at_least("1s")
    outage.shop.hooks.act = lambda headers, body: {"retry-after": "600"}
    outage.fail(1, 429)
    outage.shop.hooks.act = lambda headers, body: {}
    return lambda: outage.shop.clock.advance("15m")


@state("resume period resend example", "Failing 2 missed")
def failing_with_retry_after(outage):
    outage.fail()
    return retry_after(outage)


@state("resume", "Disabled")
def disabled_by_customer(outage):
    outage.shop.acme.disable(outage.endpoint, actor=CUSTOMER)
    outage.publish()


@state("resume", "Disabled 1 missed")
def disabled_automatically(outage):
    outage.fail(1, 410)
    outage.publish()


@state("", "Disabled")
def disabled_by_staff(outage):
    outage.app.destinations.disable(outage.endpoint.id, reason=STAFF_NOTE)
    outage.publish()
    return lambda: outage.app.destinations.enable(outage.endpoint.id, reason=STAFF_NOTE)


@state("resume period resend example", "Failing 2 missed")
def paused_by_staff(outage):
    outage.fail()
    outage.app.pause(tenant="acme", reason=STAFF_NOTE)
    return lambda: outage.app.resume(tenant="acme", reason=STAFF_NOTE)


@state("period example", "Active")
def held_by_staff(outage):
    outage.publish(1)
    outage.app.pause(outage.missed[0], reason=STAFF_NOTE)
    return lambda: outage.app.resume(outage.missed[0], reason=STAFF_NOTE)


@state("resume period example", "Failing 2 missed")
def halted_replay(outage):
    outage.fail()
    replay = outage.plan_replay(start=True)
    outage.app.pause(replay.id, reason=STAFF_NOTE)
    return lambda: outage.app.resume(replay.id, reason=STAFF_NOTE)


@state("resume period resend example", "Failing 2 missed")
def unapproved_replay(outage):
    outage.fail()
    outage.plan_replay()


@state("resume period resend example", "Blocked 1 missed")
def blocked_sequence(outage):
    outage.fail(3, sequence="a")


@state("resume dismiss period resend example", "2 missed")
def url_changed(outage):
    outage.fail()
    outage.move()


@state("resume period resend example", "2 missed")
def url_changed_while_retrying(outage):
    outage.retry_after_at_least("2h")
    outage.fail()
    outage.move()


@state("resume period resend example", "Failing 2 missed")
def quota_spent(outage):
    outage.configure(recover_limit="1/h", resend_limit="1/h")
    for spend in (outage.shop.acme.resume, outage.shop.acme.send_example):
        with contextlib.suppress(RateLimited):
            spend(outage.endpoint)
    outage.shop.work()
    outage.fail()
    return lambda: outage.shop.clock.advance("61m")


class Browser:
    """The portal as one outage's customer uses it."""

    def __init__(self, page, outage):
        self.page, self.outage, self.shop = page, outage, outage.shop

    def open(self, button):
        """Go to the page that would have a button, and return the button's locator."""
        is_resend = button == "resend"
        path = f"/deliveries/{self.outage.missed[0]}" if is_resend else f"/endpoints/{self.outage.endpoint.id}"
        self.page.goto(MOUNT + path)
        role, name = {"period": ("link", "Resend by period"), "example": ("link", "Send example")}.get(
            button, ("button", button.capitalize())
        )
        return self.page.get_by_role(role, name=name, exact=True)

    def press(self, button):
        """Press a button, confirm its dialog, and return the message."""
        self._click(self.open(button))
        if self.page.get_by_role("dialog").count():
            self._click(self.page.locator(".dialog-foot button"))
        self.text()
        return self.page.inner_text(".notice")

    def _click(self, locator):
        with self.page.expect_navigation():
            locator.click()

    def text(self):
        """Return the page's text, which must have neither a note of the staff nor an internal term."""
        text = self.page.inner_text("main")
        assert STAFF_NOTE not in text
        assert not INTERNAL_TERMS.findall(GENERATED_ID.sub("", text))
        return text

    def receive(self):
        """Run the workers for a few seconds, and return the IDs that the server receives meanwhile."""
        self.shop.hooks.seen.clear()
        in_thread(self.shop.work, 5)
        return self.shop.received(self.outage.path)

    def screenshot(self, name):
        for width in (390, 1280) if (folder := os.environ.get("PORTAL_SCREENSHOTS")) else ():
            self.page.set_viewport_size({"width": width, "height": 800})
            self.page.screenshot(path=f"{folder}/missed-{name}-{width}.png")


def in_thread(call, *arguments):
    with ThreadPoolExecutor(1) as executor:  # Playwright has an event loop in this thread
        return executor.submit(call, *arguments).result()


def number_in(message, pattern):
    match = re.search(pattern, message)
    return int(match[1]) if match else 0


@pytest.fixture(scope="module")
def chromium():
    with launch_browser() as browser:
        yield browser


@pytest.fixture
def shop(tmp_path, monkeypatch):
    with shop_rig(f"sqlite:///{tmp_path}/shop.db", monkeypatch) as rig:
        yield rig


@pytest.fixture
def page(chromium, shop):
    site = host(shop.app, resolve_tenant=lambda request: "acme")
    with (
        contextlib.closing(AsgiServer(site, "127.0.0.1", 0, only=True)) as server,
        chromium.new_context(base_url=server.address) as context,
    ):
        yield context.new_page()


def check_message(browser, button, message):
    """Assert that a button's message describes what the server then receives, and return that."""
    received, sending = browser.receive(), number_in(message, r"Sending (\d+)")
    if not sending:
        assert received == [], message
        assert re.search(r"Contact support|Nothing is sent before|Try again in|still use Resend", message), message
    elif button in ("resend", "example"):  # its success also releases the events that it was stopping
        assert re.search(r"dlv_\w+", browser.page.url)[0] in received, message
    else:
        assert len(received) == sending + number_in(message, r"(\d+) events? \w+ already in the queue"), message
    return received


@pytest.mark.slow
@pytest.mark.full_except("halted_replay")
@pytest.mark.parametrize("name", STATES)
def test_each_button_reports_what_the_server_receives_and_there_is_a_way_out(shop, page, name):
    build, expected_buttons, badge = STATES[name]
    paths = (f"/hook{number}" for number in itertools.count())
    for button in expected_buttons or [None]:
        outage = in_thread(Outage, shop, next(paths))
        way_out, browser = in_thread(build, outage), Browser(page, outage)
        if button in (None, *expected_buttons[:1]):
            page.goto(f"{MOUNT}/")
            assert re.fullmatch(badge, " ".join(page.inner_text("td.state").split()))
            browser.screenshot(f"{name}-list")
            buttons = ("resume", "dismiss", "period", "example", "resend")
            assert {other for other in buttons if browser.open(other).count()} == set(expected_buttons)
            browser.screenshot(f"{name}-delivery")
            browser.open("resume")
            browser.screenshot(f"{name}-endpoint")

        received = []
        if button is None:
            browser.open("resume")
            assert "Contact support" in browser.text()
        else:
            message = browser.press(button)
            browser.screenshot(f"{name}-{button}")
            received += check_message(browser, button, message)

        if way_out is not None:
            in_thread(way_out)
            received += browser.receive() + browser.receive()
        for remedy in ("resume", "period"):
            if not set(outage.missed) <= set(received) and browser.open(remedy).count():
                received += check_message(browser, remedy, browser.press(remedy))
        assert sorted(filter(outage.missed.__contains__, received)) == sorted(outage.missed), button
        page.goto(f"{MOUNT}/")
        assert page.inner_text("td.state").strip() == "Active", button
        shop.acme.remove(outage.endpoint)


@pytest.mark.full
def test_corrected_event_leads_to_its_correction(shop, page):
    outage = Outage(shop, "/hook")
    in_thread(outage.fail, 1)
    correction = shop.app.correct(outage.missed[0], {"order": 0}, reason=STAFF_NOTE, allow_in_doubt=True)
    browser = Browser(page, outage)
    assert browser.receive() == [correction.id]
    assert "1 event with a correction" in browser.press("period")
    assert page.locator(".badge").all_inner_texts() == ["Active", "Succeeded", "Corrected"]
    assert browser.open("resend").count() == 0
    browser.screenshot("corrected")
    with page.expect_navigation():
        page.get_by_role("link", name="View correction").click()
    assert (correction.id in page.url, page.inner_text(".title .badge")) == (True, "Succeeded")
