"""Every console page at desktop and phone size: data on the first screen, no overflow, and no axe violations.

To cover a new page, add a line to ``VIEWS``, and any data that it needs to ``seed``. To save a screenshot of each page
at both sizes in both themes, set ``CONSOLE_SCREENSHOTS`` to a directory.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final, NamedTuple

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Page, expect
from tests.jobs.batch_support import settle_batches
from tests.support.cleanup_rig import SWEEP
from tests.support.console_forms import BlockedPlans
from tests.support.console_people import launch_browser, serve_console, signed_in_page
from tests.support.console_rig import BUSY, HOUR, INVALID, SECOND, UNAUTHORISED, ConsoleRig, console_rig, swept_app
from tests.support.policies import full_policy
from tests.support.source_rig import Source

from redrive.app import JobSpec
from redrive.console.application import PAGES
from redrive.domain.actor import Role
from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.results import EncodedResult
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.limits.scopes import scope_options
from redrive.operations.replays.preview import Selection
from redrive.webhooks.settings import SigningSecret

SCREENS: Final[dict[tuple[int, int], Any]] = {(1280, 800): "light", (390, 844): "dark"}
"""Each screen size, and the theme in which axe checks it."""
ROW: Final = "tbody tr"
FACT: Final = ".kv > dd"
NO_DATA: Final = "h1"
"""For a page without data, whose heading must be on the first screen."""
FIELDS: Final = "main :is(input:not([type=checkbox], #search), select, textarea):visible"
RAISED: Final = Outcome(
    OutcomeKind.RETRYABLE, Category.HANDLER_ERROR, error="KeyError", location="shop/notifications/mail.py:31 in send"
)


class View(NamedTuple):
    """A page to check. Names in braces in ``url`` are replaced from the rig's ``ids``."""

    url: str
    first_row: str = ROW
    """Selector of the page's data rows."""
    button: str | None = None
    """A button to press after opening ``url``."""


VIEWS: Final = {
    "overview": View("/", ".alerts > li"),  # open alerts precede the failures
    "overview-quiet": View("/?tenant=tenant-02", ".figs > div"),
    "failures": View("/failures"),
    "failures-no-match": View("/failures?handler=report", NO_DATA),
    "unblock": View("/tenants/unblock?tenant=tenant-03", FACT),
    "recover": View("/recover?destination={crm}", ".figs > div"),
    "recover-empty": View("/recover", NO_DATA),
    "recover-result": View("/recover/result?handler=mail&retried=12&replay={replayed}", ".figs > div"),
    "handlers": View("/handlers"),
    "handler": View("/handlers/{handler}", ".figs > div"),
    "deliveries": View("/deliveries"),
    "dead-letters": View("/deliveries?state=dead&handler=mail&error=KeyError&since=3h"),
    "waiting": View("/deliveries?state=waiting&destination={crm}"),
    "no-match": View("/deliveries?handler=mial&category=dns", FACT),
    "search-error": View("/deliveries?tenant=acme&search=handlr:mail+since:3h", "#search-error"),
    "delivery-dead": View("/deliveries/{dead}", f"{FACT}, .line > li"),
    "delivery-waiting": View("/deliveries/{waiting}", f"{FACT}, .line > li"),
    "payload": View("/deliveries/{dead}", "pre", "Show payload"),
    "result": View("/deliveries/{report}", "pre", "Show result"),
    "correction": View("/deliveries/{dead}/correct", NO_DATA),
    "errors": View("/errors?since=3h"),
    "expected": View("/expected"),
    "batches": View("/batches"),
    "batch-failed": View("/batches/{batch}", ".figs > div"),
    "batch-members": View("/batches/{running-batch}?state=waiting", ".figs > div"),
    "bulk-empty": View("/bulk", NO_DATA),
    "bulk-retry": View("/bulk/retry?destination={crm}", f"{FACT}, {ROW}"),
    "bulk-cancel": View("/bulk/cancel?destination={crm}", f"{FACT}, {ROW}"),
    "bulk-export": View("/bulk/export?handler=mail", FACT),
    "bulk-acknowledge": View("/bulk/acknowledge?handler=mail", f"{FACT}, {ROW}"),
    "bulk-discard": View("/bulk/discard?handler=mail", f"{FACT}, {ROW}"),
    "destinations": View("/destinations"),
    "destination-failing": View("/destinations/{accounting}", FACT),
    "destination-healthy": View("/destinations/{portal}", FACT),
    "destination-paused": View("/destinations/{hooks-00}", FACT),
    "destination-settings": View("/destinations/{accounting}/settings", FACT),
    "destination-remove": View("/destinations/{accounting}/remove", FACT),
    "limits": View("/limits?tenant=acme", NO_DATA),
    "pauses": View("/pauses", ".rows > li"),
    "replays": View("/redrives"),
    "replay-new": View("/redrives/new?tenant=acme&since=3h"),
    "replay-plan": View("/redrives/{plan}", f"{FACT}, {ROW}"),
    "replay-report": View("/redrives/{replayed}", f"{FACT}, {ROW}, .figs > div"),
    "resend-empty": View("/resends/new", NO_DATA),
    "resend": View("/resends/new?destination={portal}&since=3h"),
    "backfill": View("/resends/new?destination={late}&since=3h&backfill=1"),
    "schedules": View("/schedules"),
    "schedules-none": View("/schedules?tenant=tenant-02", NO_DATA),
    "workers": View("/workers"),
    "audit": View("/audit?since=24h"),
    "help": View("/help"),
    "not-found": View("/nothing", NO_DATA),
}
CHECKED_SEPARATELY: Final = {
    "/sweeps",
    "/sweeps/{id}",
    "/sweeps/{id}/run",
    "/sweeps/{id}/restore",
    "/queues",
    "/redrives/making/{number}",
}


def seed(rig: ConsoleRig) -> None:
    """Create healthy, failing and paused destinations, failed jobs and replays, and name them in ``rig.ids``."""
    rig.destination("accounting", secrets=(SigningSecret("env:ACCOUNTING_SECRET"),))
    rig.destination("portal")
    rig.destination("crm", policy=full_policy(max_attempts=8, max_age=24 * HOUR, base=HOUR, cap=HOUR))
    rig.destination("bank", "a-customer-with-a-rather-long-name")
    for number in range(52):
        rig.destination(f"hooks-{number:02}", f"tenant-{number:02}")
    rig.publish(3)
    rig.work()
    rig.desk.pass_time(600 * SECOND)
    rig.ids["dead"], rig.ids["waiting"] = rig.to("accounting", "crm")
    rig.publish(11)
    to_bank = rig.publish(14, "a-customer-with-a-rather-long-name")
    rig.work({"accounting": UNAUTHORISED, "crm": BUSY, "bank": INVALID})
    rig.destination("late")
    rig.app.dead_letters.acknowledge(Selection(deliveries=to_bank[:1]), reason="old event format", expected=True)

    rig.desk.register("jobs", '[["mail", 1], ["report", 1]]')
    returned = Outcome(OutcomeKind.DELIVERED, Category.OK, result=EncodedResult('{"rows": 3}'))
    once = full_policy(max_attempts=1, max_age=HOUR)

    def new_batch(key: str, count: int) -> str:
        members = [JobSpec("parse", {}, key=(key, n), policy=once) for n in range(count)]
        callback = JobSpec("summarize", {}, key=key, policy=once)
        return rig.app.batch(members, on_success=callback, key=key, tenant="acme", allow_unknown=True).id

    new_batch("import-2040", 3)
    rig.work(returned, handlers=("parse",))
    rig.ids["batch"] = new_batch("import-2041", 5)
    rig.work(RAISED, handlers=("parse",))
    rig.app.get_batch(rig.ids["batch"]).add(
        [JobSpec("parse", {}, key=n, policy=once) for n in range(8)], allow_unknown=True
    )
    rig.work(returned, handlers=("parse",))
    settle_batches(rig.app.ledger)
    rig.ids["running-batch"] = new_batch("import-2042", 60)

    # These come after the batches, so that they are on the first page of deliveries.
    for handler, count, outcome in (("mail", 4, RAISED), ("report", 1, returned)):
        specs = [JobSpec(handler, {}, key=f"order-{n}", tenant="acme", policy=once) for n in range(count)]
        rig.ids[handler] = rig.app.enqueue_many(specs, allow_unknown=True)[0].delivery_id
        rig.work(outcome, handlers=(handler,))

    rig.ids["handler"] = "mail"

    plans = rig.app.plans
    rig.ids["replayed"] = plans.create(Selection(deliveries=tuple(to_bank[:2])), reason="fixed", actor="ann").id
    rig.app.releases.start(rig.ids["replayed"])
    rig.release()
    rig.ids["plan"] = plans.create(
        Selection(DeadLetterFilter(destination=rig.ids["bank"])), reason="fixed", actor="ann"
    ).id
    for scope in (Gate(GateKind.DESTINATION, rig.ids["hooks-00"]), Gate(GateKind.TENANT, "tenant-01")):
        rig.app.pause(**scope_options(scope), reason="moving", actor="ann")
    rig.app.limits.set(Gate(GateKind.TENANT, "tenant-03"), rate="1/h")
    rig.publish(5, "tenant-03")
    rig.work()
    rig.desk.pass_time(SECOND)
    rig.tested("crm", "ann")
    rig.app.schedule("nightly-report", cron="0 2 * * *", timezone="Europe/Berlin")(lambda context, payload: None)
    for tenant in ("acme", "a-customer-with-a-rather-long-name"):
        rig.app.tenant_schedules.set("digest", "mail", tenant=tenant, cron="0 8 * * MON", allow_unknown=True)
    rig.app.tenant_schedules.pause("digest", tenant="acme", reason="the customer asked for a break", actor="ann")
    rig.desk.pass_time(60 * SECOND)
    rig.desk.change("UPDATE @worker SET seen_at = ?", rig.desk.now)
    rig.record_attempts("webhook", [(40 + minute % 7, 9 * (minute > 45)) for minute in range(60)])
    rig.record_attempts("mail", [(12 + minute % 5, 4 * (minute > 55)) for minute in range(60)])


@pytest.fixture(scope="module")
def chromium() -> Iterator[Browser]:
    with launch_browser() as browser:
        yield browser


@pytest.fixture(scope="module")
def rig(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConsoleRig]:
    with console_rig(tmp_path_factory.mktemp("layout") / "ledger.db") as rig:
        seed(rig)
        yield rig


@pytest.fixture(scope="module")
def address(rig: ConsoleRig) -> Iterator[str]:
    with serve_console(rig) as address:
        yield address


@pytest.fixture(scope="module")
def page(chromium: Browser, rig: ConsoleRig, address: str) -> Iterator[Page]:
    with signed_in_page(chromium, rig, address, "ada", Role.ADMIN, still=True) as page:
        yield page


def layout_problems(page: Page, name: str, first_row: str = ROW) -> list[str]:
    """Check the open page at each screen size, and save its screenshots if they were requested."""
    problems = []
    for (width, height), theme in SCREENS.items():
        page.set_viewport_size({"width": width, "height": height})
        page.evaluate("scrollTo(0, 0)")
        if folder := os.environ.get("CONSOLE_SCREENSHOTS"):
            for scheme in SCREENS.values():
                page.emulate_media(color_scheme=scheme)
                page.screenshot(path=Path(folder, f"{name}-{width}-{scheme}.png"), full_page=True)
        page.emulate_media(color_scheme=theme)
        rows, fields = (
            page.locator(selector).evaluate_all("all => all.map((one) => one.getBoundingClientRect().toJSON())")
            for selector in (f"main :is({first_row}):visible", FIELDS)
        )
        row = min(rows, key=lambda box: box["top"], default=None)
        if row is None:
            problems.append(f"{width}: nothing matches {first_row}")
        elif row["bottom"] > height:
            problems.append(f"{width}: the first row ends at {row['bottom']:.0f} px")
        elif any(field["bottom"] <= row["top"] and field["left"] < row["right"] for field in fields):
            problems.append(f"{width}: a form field is above the first row")
        if (overflow := page.evaluate("document.documentElement.scrollWidth - innerWidth")) > 0:
            problems.append(f"{width}: {overflow} px too wide")
        violations = Axe().run(page).response["violations"]
        problems += [f"{width}: {one['id']} {one['nodes'][0]['html'][:200]}" for one in violations]
    return [f"{name} at {problem}" for problem in problems]


def test_every_page_has_a_layout_check() -> None:
    def route(url: str) -> str:
        return "/".join("{}" if part.startswith("{") else part for part in url.partition("?")[0].split("/"))

    checked = {route(url) for url in (*(view.url for view in VIEWS.values()), *CHECKED_SEPARATELY)}
    assert [path for path in PAGES if not path.endswith((".csv", ".json")) and route(path) not in checked] == []


@pytest.mark.slow
@pytest.mark.promise("console-accessible")
@pytest.mark.parametrize("name", VIEWS)
@pytest.mark.full_except("letters")
def test_page_layout(page: Page, rig: ConsoleRig, address: str, name: str) -> None:
    view = VIEWS[name]
    page.goto(address + view.url.format_map(rig.ids))
    if view.button is not None:
        with page.expect_navigation():
            page.get_by_role("button", name=view.button).click()
    assert layout_problems(page, name, view.first_row) == []


@pytest.mark.full
def test_sign_in_layout(chromium: Browser, address: str) -> None:
    with chromium.new_page() as page:
        page.goto(address)
        assert layout_problems(page, "sign-in", NO_DATA) == []


@pytest.mark.full
def test_alerts_layout(chromium: Browser, tmp_path: Path) -> None:
    with console_rig(tmp_path / "ledger.db") as rig, serve_console(rig) as address:
        seed(rig)
        rig.app.limits.set(Gate.for_tenant("*"), concurrency=2)
        rig.desk.pass_time(120 * SECOND)
        with signed_in_page(chromium, rig, address, "ada", Role.ADMIN, still=True) as page:
            page.goto(address)
            problems = layout_problems(page, "alerts", ".alerts > li")
            page.get_by_text("more incident").click()
            problems += layout_problems(page, "alerts-unfolded", ".alerts > li")
            buttons = page.locator("#alerts .btn:first-of-type")
            links = {button.inner_text(): button.get_attribute("href") for button in buttons.all()}
            for label, url in {**links, "Limits": "/limits"}.items():
                page.goto(f"{address}{url}")
                problems += layout_problems(page, f"alert-{label.lower()}", NO_DATA)
    assert (problems, set(links)) == ([], {"Recover", "Review"})


@pytest.mark.full
def test_sweep_layout(chromium: Browser, tmp_path: Path) -> None:
    with swept_app(tmp_path) as app:
        rig: Any = SimpleNamespace(app=app)
        with (
            serve_console(rig) as address,
            signed_in_page(chromium, rig, address, "ada", Role.ADMIN, still=True) as page,
        ):
            for name, path in {"sweeps": "/sweeps", "sweep": f"/sweeps/{SWEEP}"}.items():
                page.goto(address + path)
                assert layout_problems(page, name) == []


@pytest.mark.full
def test_queues_layout(
    chromium: Browser, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    monkeypatch.chdir(tmp_path)
    source = Source("redis-stream", request)
    with console_rig(tmp_path / "ledger.db") as rig, serve_console(rig) as address:
        rig.app.add_queues(source.configure())
        with signed_in_page(chromium, rig, address, "ada", Role.ADMIN, still=True) as page:
            page.goto(f"{address}/queues")
            assert layout_problems(page, "queues") == []


@pytest.mark.full
def test_background_replay_layout(chromium: Browser, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with console_rig(tmp_path / "ledger.db") as rig, serve_console(rig) as address:
        rig.destination("crm")
        rig.publish(3)
        rig.work(INVALID)
        blocker = BlockedPlans(monkeypatch)
        with signed_in_page(chromium, rig, address, "ada", Role.ADMIN, still=True) as page:

            def finish() -> None:
                blocker.go.set()
                while page.locator("[aria-busy=true]").count():
                    page.reload()
                blocker.go.clear()

            page.goto(f"{address}/redrives/new")
            problems = layout_problems(page, "replay-checking")
            finish()
            page.fill("#reason", "fixed")
            page.get_by_role("button", name="Replay 3").click()
            page.wait_for_url("**/redrives/making/*")
            problems += layout_problems(page, "replay-creating", NO_DATA)
            finish()
    assert problems == []


@pytest.mark.slow
def test_search_box_suggests_keys_and_values(page: Page, address: str) -> None:
    page.goto(f"{address}/deliveries")
    page.keyboard.press("/")
    page.keyboard.type("sta")
    expect(page.get_by_role("option").locator("code")).to_have_text(["state:", "status:"])
    for key in ("ArrowDown", "Enter", "d", "e", "a", "ArrowUp", "Tab"):
        page.keyboard.press(key)
    page.keyboard.type("handler:ma")
    page.get_by_role("option", name="handler:mail").click()
    expect(page.locator("#search")).to_have_value("state:dead handler:mail ")
    page.keyboard.press("Enter")
    page.wait_for_url("**/deliveries?state=dead&handler=mail")
    page.get_by_role("link", name="Remove handler:mail").click()
    page.wait_for_url("**/deliveries?state=dead")


@pytest.mark.full
def test_suggestions_layout(page: Page, address: str) -> None:
    page.goto(f"{address}/deliveries")
    page.click("#search")
    page.keyboard.press("ArrowDown")
    assert layout_problems(page, "suggestions") == []
    page.keyboard.press("Escape")
    expect(page.get_by_role("listbox")).to_be_hidden()
