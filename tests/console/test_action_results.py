"""The console's message after an action agrees with the requests that a real receiver then gets."""

import html
import os
import re
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, NamedTuple

import pytest
from playwright.sync_api import Browser
from tests.support.cli_rig import Receiver, receiver
from tests.support.console_people import launch_browser, serve_console, signed_in_page
from tests.support.console_rig import HOUR, INVALID, ConsoleRig, console_rig
from tests.support.policies import full_policy

from redrive.console.formatting import capitalize_first
from redrive.console.request_context import templates
from redrive.domain.actor import Role
from redrive.domain.limits import Breaker, Gate, GateKind
from redrive.domain.policy import Jitter
from redrive.webhooks.settings import SigningSecret

_BACKLOG: Final = 3


@dataclass
class Outage:
    """A destination with three waiting deliveries, a real receiver and a worker that runs on request."""

    rig: ConsoleRig
    receiver: Receiver
    crm: str
    deliveries: list[str]

    def run_worker(self) -> int:
        """Run a worker until it has nothing to do, and return the number of requests that it sent."""
        before = len(self.receiver.seen)
        with ThreadPoolExecutor(1) as executor:  # a test that drives a browser has an event loop in its own thread
            executor.submit(self.rig.app.run, burst=True).result()
        return len(self.receiver.seen) - before

    def change_scope(self, assignments: str, *values: object) -> None:
        """Change the destination's limit scope, which exists while it has a limit."""
        self.rig.app.limits.set(Gate(GateKind.DESTINATION, self.crm), concurrency=100, reason="capacity")
        self.rig.desk.change(f"UPDATE @gate SET {assignments} WHERE name = ?", *values, self.crm)

    def pause(self) -> None:
        self.rig.app.pause(destination=self.crm, reason="maintenance")

    def open_breaker(self) -> None:
        """Open the circuit breaker for an hour. The receiver still fails, so only a trial delivery can reach it."""
        self.change_scope("breaker = ?, breaker_until = ?", int(Breaker.OPEN), self.rig.desk.now + HOUR)
        self.receiver.answers["/crm"] = 503

    def respond_with_retry_after(self) -> None:
        self.receiver.answers["/crm"], self.receiver.act = 429, lambda headers, body: {"retry-after": "600"}
        self.rig.app.limits.set(Gate(GateKind.DESTINATION, self.crm), concurrency=1, reason="capacity")
        assert self.run_worker() == 1
        self.receiver.answers.clear()

    def back_off(self) -> None:
        self.receiver.answers["/crm"] = 500
        assert self.run_worker() == _BACKLOG
        self.receiver.answers.clear()

    def limit_rate(self) -> None:
        self.rig.app.limits.set(Gate(GateKind.DESTINATION, self.crm), rate="1/h", burst=1, reason="contract")

    def fill_concurrency_limit(self) -> None:
        self.rig.app.limits.set(Gate(GateKind.DESTINATION, self.crm), concurrency=1, reason="capacity")
        self.rig.publish()
        assert len(self.rig.desk.reserve(1, routes=[("webhook", 1)])) == 1

    def sign_with(self, reference: str) -> None:
        destinations = self.rig.app.destinations
        destinations.update(self.crm, replace(destinations.get(self.crm).settings, secrets=(SigningSecret(reference),)))

    def expire_secret(self) -> None:
        self.sign_with("env:CRM_SECRET")
        self.rig.desk.change("UPDATE @destination SET settings = replace(settings, ?, ?)", '"until":null', '"until":1')

    def lose_secret(self) -> None:
        self.sign_with("env:UNSET_CRM_SECRET")
        assert self.run_worker() == 0

    def hold(self) -> None:
        self.rig.app.pause(self.deliveries[0], reason="check")

    def stop_workers(self) -> None:
        self.rig.desk.change("UPDATE @worker SET seen_at = ?", self.rig.desk.now - HOUR)


class StoppedState(NamedTuple):
    """How to stop the destination's work, the words that explain it, and the deliveries that a resume frees."""

    enter: Callable[[Outage], object]
    words: str
    ready: int = 0


STATES: Final = {
    "tenant": StoppedState(lambda o: o.rig.app.pause(tenant="acme", reason="audit"), "tenant acme is paused"),
    "handler": StoppedState(lambda o: o.rig.app.pause(handler="webhook", reason="bug"), "handler webhook is paused"),
    "all": StoppedState(lambda o: o.rig.app.pause(everything=True, reason="upgrade"), "everything is paused"),
    "breaker": StoppedState(Outage.open_breaker, "circuit breaker", ready=1),
    "retry_after": StoppedState(Outage.respond_with_retry_after, "Retry-After"),
    "backoff": StoppedState(Outage.back_off, "not due yet"),
    "rate": StoppedState(Outage.limit_rate, "rate limit", ready=1),
    "concurrency": StoppedState(Outage.fill_concurrency_limit, "concurrency limit"),
    "expired_secret": StoppedState(Outage.expire_secret, "secret"),
    "missing_secret": StoppedState(Outage.lose_secret, "signing secret is missing"),
    "held": StoppedState(Outage.hold, "held by an operator", ready=2),
    "disabled": StoppedState(lambda o: o.rig.app.destinations.disable(o.crm, reason="abuse"), "is disabled"),
}


@contextmanager
def outage(folder: Path) -> Iterator[Outage]:
    with console_rig(folder / "ledger.db") as rig, receiver() as server:
        policy = full_policy(max_attempts=5, max_age=24 * HOUR, base=HOUR, cap=HOUR, jitter=Jitter.NONE)
        crm = rig.destination("crm", policy=policy)
        rig.reach("crm", server)
        yield Outage(rig, server, crm, rig.publish(_BACKLOG))


@pytest.fixture(autouse=True)
def _secret(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CRM_SECRET", "whsec_" + "A" * 32)


def message_of(page: str) -> str:
    """Return the text of the page's action result, or an empty string."""
    section = re.search(r'<section[^>]* id="done".*?</section>', page, re.DOTALL)
    return html.unescape(re.sub(r"<[^>]+>", "", section[0])) if section else ""


def promised(message: str) -> int:
    """Return the number of deliveries that a message says can start."""
    count = re.search(r"(\d+) deliver(?:y|ies) can start now", message)
    return int(count[1]) if count else 0


@pytest.mark.slow
@pytest.mark.parametrize("name", STATES)
def test_resume_reports_the_deliveries_that_the_receiver_gets(tmp_path: Path, name: str) -> None:
    state = STATES[name]
    with outage(tmp_path) as stopped:
        state.enter(stopped)
        stopped.pause()
        page = stopped.rig.browser().post(f"/destinations/{stopped.crm}/resume", data={"reason": "fixed"}).text
        message = message_of(page)
        assert promised(message) == state.ready == stopped.run_worker()
        assert f"and {_BACKLOG - state.ready} cannot" in message
        assert state.words in message
        assert "Who can change this" in message


@pytest.mark.slow
def test_backlog_follows_the_trial_delivery_of_a_fixed_destination(tmp_path: Path) -> None:
    with outage(tmp_path) as stopped:
        stopped.open_breaker()
        stopped.receiver.answers.clear()
        assert stopped.run_worker() == 0
        stopped.rig.app.destinations.enable(stopped.crm)
        assert stopped.run_worker() >= 1
        stopped.run_worker()
        assert len(stopped.receiver.seen) == _BACKLOG


@pytest.mark.slow
def test_resume_reports_a_missing_worker_and_a_sequence(tmp_path: Path) -> None:
    with outage(tmp_path) as stopped:
        app = stopped.rig.app
        for number in range(2):
            app.publish("lease.paid", {}, event_id=f"S-{number}", tenant="acme", sequence="lease-1")
        stopped.pause()
        stopped.stop_workers()
        outlook = app.resume(destination=stopped.crm, reason="fixed").outlook
        assert outlook is not None
        assert (outlook.ready.count, outlook.delayed.count) == (0, 5)
        assert {reason.code for reason in outlook.reasons} == {"no_worker", "awaiting_turn"}


@pytest.mark.slow
def test_result_is_shown_only_to_its_user_and_hides_the_reasons_of_shared_pauses(tmp_path: Path) -> None:
    with outage(tmp_path) as stopped:
        stopped.rig.app.pause(handler="webhook", reason="globex contract")
        stopped.pause()
        client = stopped.rig.browser("ann", Role.OPERATOR, ["acme"])
        response = client.post(f"/destinations/{stopped.crm}/resume", data={"reason": "fixed"})
        assert "an operator with access to all tenants" in message_of(response.text)
        assert "globex" not in response.text
        assert message_of(client.get(response.url).text)
        assert not message_of(client.get(f"/destinations/{stopped.crm}").text)
        client.post("/sign-in", data={"token": stopped.rig.token("bob")})
        assert not message_of(client.get(response.url).text)


@pytest.mark.slow
@pytest.mark.promise("tenant-scope")
@pytest.mark.parametrize("is_head_dead", [False, True])
def test_result_names_no_delivery_of_an_event_type_that_the_user_cannot_see(tmp_path: Path, is_head_dead: bool) -> None:
    with console_rig(tmp_path / "ledger.db") as rig:
        rig.destination("crm")
        head, own = (
            rig.app.publish(name, {}, event_id=name, tenant="acme", sequence="lease-1").deliveries[0]
            for name in ("salary.paid", "lease.paid")
        )
        if is_head_dead:
            rig.work(INVALID)
        messages = []
        for client in (rig.browser(), rig.browser("ann", Role.OPERATOR, event_types=["lease.*"])):
            rig.app.pause(own, reason="check")
            messages.append(message_of(client.post(f"/deliveries/{own}/release", data={"reason": "checked"}).text))
        assert [("1 cannot" in message, head in message) for message in messages] == [(True, True), (True, False)]


@pytest.mark.slow
def test_actions_on_deliveries_schedules_and_destinations_report_their_results(tmp_path: Path) -> None:
    with console_rig(tmp_path / "ledger.db") as rig:
        crm, ops = rig.destination("crm"), rig.browser()
        rig.app.schedule("report", cron="0 2 * * *")(lambda context, payload: None)
        running = rig.publish()[0]
        assert len(rig.desk.reserve(1, routes=[("webhook", 1)])) == 1
        waiting, *_ = rig.publish(3)
        rotation = {"secret": "env:CRM_SECRET", "overlap": "1h"}
        for path, fields, words in [
            (f"/deliveries/{waiting}/hold", {}, "on hold"),
            (f"/deliveries/{waiting}/cancel", {}, "1 cancelled"),
            (f"/deliveries/{running}/cancel", {}, "1 running will be cancelled unless"),
            ("/schedules/pause", {"name": "report"}, "Paused schedule report"),
            ("/schedules/resume", {"name": "report"}, "Resumed schedule report"),
            ("/schedules/run", {"name": "report"}, "a worker must start"),
            ("/redrives/halt", {}, "No replay was paused"),
            (f"/destinations/{crm}/secret", rotation, "stop signing within 1 h"),
            (f"/destinations/{crm}/remove", {"name": "crm"}, "Waiting deliveries: 2 cancelled"),
        ]:
            assert words in message_of(ops.post(path, data={"reason": "checked", **fields}).text), path


@pytest.mark.parametrize("text", ["dlv_01 is held", "ann@example.com cannot", "shop.mail failed", "ada cannot"])
def test_name_at_the_start_of_a_message_keeps_its_case(text: str) -> None:
    assert templates().from_string("{{ text|sentence }}").render(text=text, actor="ada") == text
    assert capitalize_first(text, "ada") == text
    assert capitalize_first("failed.", "ada") == "Failed."


def press_every_button(chromium: Browser, stopped: Outage, name: str) -> None:
    """Press each of the page's buttons, and those that appear as a result, in the order test, pause, resume."""
    with (
        serve_console(stopped.rig) as address,
        signed_in_page(chromium, stopped.rig, address, "ada", Role.ADMIN, still=True) as page,
    ):
        page.goto(f"{address}/destinations/{stopped.crm}")
        assert STATES[name].words in page.inner_text("#waits")
        assert "Who can change this" in page.inner_text("#waits")
        offered, pressed = set[str](), set[str]()
        for action in ("test", "enable", "pause", "test", "resume"):
            forms = page.locator(".answer form[method=post]")
            offered |= {(form.get_attribute("action") or "").rpartition("/")[2] for form in forms.all()}
            form = page.locator(f".answer form[action$='/{action}']")
            if not form.count():
                continue
            pressed.add(action)
            if not form.is_visible():
                page.locator(".answer summary").click()
            if action != "test":
                form.locator("[name=reason]").fill("checked")
            before = len(stopped.receiver.seen)
            with page.expect_navigation():
                form.locator("button").click()
            message = page.inner_text("#done")
            if action == "test":
                was_accepted = len(stopped.receiver.seen) > before and not stopped.receiver.answers
                assert ("test event succeeded" in message) == was_accepted, (name, message)
            else:
                assert promised(message) == stopped.run_worker(), (name, message)
        assert offered == pressed
        for width in (1280, 390) if (folder := os.environ.get("CONSOLE_SCREENSHOTS")) else ():
            page.set_viewport_size({"width": width, "height": 900})
            page.screenshot(path=f"{folder}/actions-{name}-{width}.png")


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=pytest.mark.slow if name == "breaker" else pytest.mark.full) for name in STATES]
)
def test_every_button_of_a_stopped_destination_reports_what_the_receiver_gets(tmp_path: Path, name: str) -> None:
    with launch_browser() as chromium, outage(tmp_path) as stopped:
        STATES[name].enter(stopped)
        if name == "rate":
            assert stopped.run_worker() == 1
        press_every_button(chromium, stopped, name)
