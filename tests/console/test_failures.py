"""Failure groups in the console: where they are listed, and the actions that end them."""

import re
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from tests.support.cli_rig import ok
from tests.support.console_forms import form, link, page_text, press, visible
from tests.support.console_rig import BUSY, HOUR, OK, SECOND, ConsoleRig, console_rig
from tests.support.failing_jobs import ACME, BUG, enqueue, wait, work
from tests.support.policies import full_policy
from tests.support.wording import mentions

from redrive.domain.actor import Role
from redrive.domain.limits import Gate
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.health.failures import snapshot
from redrive.health.failures.survey import ScanLimits
from redrive.operations.limits.scopes import scope_options
from redrive.operations.replays.preview import Selection
from redrive.webhooks.service_options import parse_services
from redrive.webhooks.services import DeclaredServices
from redrive.webhooks.settings import DestinationSettings

pytestmark = pytest.mark.slow

RETRIES = full_policy(max_attempts=8, max_age=24 * HOUR, base=HOUR, cap=HOUR)


@pytest.fixture
def rig(tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(tmp_path / "ledger.db") as rig:
        yield rig


def main_of(page: str) -> str:
    return page.partition("<main")[2]


def subjects(page: str) -> list[str]:
    return [visible(text) for text in re.findall(r'<p class="subject">(.*?)</p>', page)]


def outage(rig: ConsoleRig, *names: str) -> None:
    for name in names:
        rig.destination(name, "zoe", policy=RETRIES)
    rig.publish(6, "zoe")
    rig.work(BUSY, handlers=("webhook",))


@pytest.mark.promise("console-says-why")
def test_overview_names_a_handler_bug_an_outage_and_a_stuck_tenant(rig: ConsoleRig) -> None:
    outage(rig, "crm")
    work(rig, BUG, 6, handler="mail", tenant="shop")
    enqueue(rig, 2)
    rig.app.pause(**scope_options(ACME), reason="moving")
    wait(rig, 40 * SECOND)
    rig.desk.register("all", '[["mail", 1], ["job", 1], ["webhook", 1]]')
    ops = rig.browser()
    home = ops.get("/?since=3h").text
    assert sorted(subjects(home)) == ["destination crm", "handler mail", "tenant acme"]
    for since in ("yesterday", "2 hours ago", "2020-01-01 09:00", "now", "tomorrow"):
        assert subjects(ops.get("/", params={"since": since}).text) == subjects(home)
    assert mentions(visible(home), "3 failures")
    assert "No action needed" not in home
    assert subjects(ops.get("/handlers/mail").text) == ["handler mail"]
    assert subjects(ops.get(f"/destinations/{rig.ids['crm']}").text) == ["destination crm"]
    assert subjects(rig.browser("zoe", Role.OPERATOR, ["zoe"]).get("/").text) == ["destination crm"]
    for search, expected in {
        "KeyError": "handler mail",
        "state:stuck": "tenant acme",
        "destination:crm": "destination crm",
        "zoe": "destination crm",
        "503": "destination crm",
    }.items():
        assert subjects(ops.get("/failures", params={"search": search}).text) == [expected], search
    assert ops.get("/failures?state=broken").status_code == 422


def test_overview_counts_dead_letters_until_they_are_acknowledged(url: str) -> None:
    with console_rig(url) as rig:
        outage(rig, "crm")
        for handler in ("mail", "job"):
            work(rig, BUG, 1, handler=handler, policy=full_policy(max_attempts=1))
        ops = rig.browser()
        before = visible(ops.get("/").text)
        dead = next(group.example for group in rig.app.failures.list().groups if group.dead)
        rig.app.dead_letters.acknowledge(Selection(deliveries=(dead,)), reason="known")
        after = visible(ops.get("/").text)
    assert ("3 failures need" in before, before.count("not retrying")) == (True, 0)
    assert ("2 failures need" in after, after.count("not retrying")) == (True, 1)


def test_timed_out_job_shows_its_timeout_and_the_setting(rig: ConsoleRig) -> None:
    url = "https://example.com/jobs"
    rig.app.destinations.add("jobs", DestinationSettings(url, event_types=("jobs.**",)), internal=True)
    rig.publish(1, "shop", "jobs.slow")
    rig.work(Outcome(OutcomeKind.UNKNOWN, Category.TIMEOUT_SENT), handlers=("http/jobs.slow",))
    (group,) = rig.app.failures.list().groups
    assert mentions(group.message, "still be running", "15s", "--first-byte-timeout")
    table = {"url": url, "secret": "env:JOBS_SECRET", "job_types": "jobs.**", "types": {"jobs.*": {"timeout": 7}}}
    DeclaredServices(rig.app.ledger, parse_services({"jobs": table}), rig.app.address_policy).apply()
    shown = ok("failures", group.id, "--ledger", rig.desk.url, "--environment", "test").out
    for text in (shown, visible(rig.browser().get("/failures").text)):
        assert mentions(text, "now 7s", '[services.jobs.types."jobs.slow"]')
    assert "7s" not in rig.app.failures.get(group.id, tenant="shop").message


def test_recover_is_prominent_when_the_destination_is_back_and_takes_two_clicks(rig: ConsoleRig) -> None:
    outage(rig, "crm")
    ops = rig.browser(role=Role.OPERATOR)
    assert '<a class="btn" href="/recover?' in ops.get("/").text
    wait(rig, SECOND)
    rig.publish(1, "zoe")
    rig.work(OK)
    home = ops.get("/").text
    assert '<a class="btn main" href="/recover?' in home
    assert "destination is back" in home
    press(ops, ops.get(link(home, "Recover")).text, "Recover", reason="crm is back")
    wait(rig, 10 * SECOND)
    assert rig.work(OK) == 6
    assert subjects(ops.get("/").text) == []


def test_handler_is_paused_and_resumed_from_its_row(rig: ConsoleRig) -> None:
    work(rig, BUG, 6)
    ops = rig.browser(role=Role.OPERATOR)
    assert "Pause job" not in page_text(rig.browser("own", Role.OPERATOR, ["acme"]), "/")
    press(ops, ops.get("/").text, "Pause job")
    row = main_of(ops.get("/").text)
    press(ops, ops.get(link(row, "Resume")).text, "Resume job", reason="fixed")
    assert not rig.app.list_pauses()


def test_failure_of_one_tenant_in_several_handlers_pauses_the_tenant(rig: ConsoleRig) -> None:
    for handler in ("job", "mail", "sync"):
        work(rig, BUG, 3, handler=handler)
    ops = rig.browser(role=Role.OPERATOR)
    press(ops, ops.get("/").text, "Pause acme")
    assert [(pause.kind, pause.name) for pause in rig.app.list_pauses()] == [("tenant", "acme")]


@pytest.mark.parametrize("limit", [{"rate": "1/h"}, {"concurrency": 1}])
def test_tenant_stuck_behind_its_limit_is_unblocked_with_two_clicks(rig: ConsoleRig, limit: dict[str, str]) -> None:
    rig.app.limits.set(ACME, max_waiting=100, **limit)  # type: ignore[arg-type]
    enqueue(rig, 5)
    assert len(rig.desk.reserve(5, lease_us=600 * SECOND)) == 1
    wait(rig, 60 * SECOND)
    ops = rig.browser(role=Role.OPERATOR)
    page = ops.get(link(ops.get("/").text, "Review")).text
    action, fields = form(page, "Change the limit")
    for invalid in ({"reason": " "}, {"reason": "x", **dict.fromkeys(limit, "many")}):
        refused = ops.post(action, data=fields | invalid)
        assert (refused.status_code, 'role="alert"' in refused.text) == (422, True)
    press(ops, page, "Change the limit", reason="the limit was too low")
    assert rig.desk.reserve(5)
    assert subjects(ops.get("/").text) == []
    assert [view.max_waiting for view in rig.app.limits.list()] == [100]


def test_transient_failures_are_folded_and_their_destination_is_not_healthy(rig: ConsoleRig) -> None:
    rig.destination("crm", policy=RETRIES)
    rig.destination("portal")
    rig.publish()
    rig.work({"crm": BUSY})
    ops = rig.browser()
    home = ops.get("/").text
    assert subjects(home.partition("<details>")[0]) == []
    assert subjects(home) == ["destination crm"]
    assert "running normally" not in home
    listing = page_text(ops, "/destinations")
    assert "1 of 2 destinations is retrying" in listing
    assert mentions(listing, "Retrying 1", "Healthy 1")
    assert rig.ids["crm"] not in ops.get("/destinations?status=healthy").text
    assert rig.ids["crm"] in ops.get("/destinations?status=retrying").text


def test_large_backlog_is_marked_incomplete_and_then_as_counted_earlier(
    rig: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshot, "LIVE_LIMITS", ScanLimits(failed=5, scanned=100, groups=100, suspects=5))
    outage(rig, *(f"hooks-{number:02}" for number in range(52)))
    rig.destination("idle")
    ops = rig.browser()
    assert "incomplete" in page_text(ops, "/")
    assert mentions(page_text(ops, "/destinations"), "Not assessed", "Healthy 0")
    snapshot.refresh_snapshot(rig.app.ledger, threading.Event())
    wait(rig, 5 * SECOND)
    home = ops.get("/").text
    assert ("incomplete" in home, "as of" in home) == (False, True)
    first = ops.get(link(home, "42 more")).text
    assert len({*subjects(first), *subjects(ops.get(link(first, "Next")).text)}) == 52
    listing = page_text(ops, "/destinations?page=2")
    assert mentions(listing, "Failing 52", "Healthy 1")
    assert "51 to 53 of 53" in listing


def test_destination_pages_list_idle_destinations_once_after_the_others(rig: ConsoleRig) -> None:
    outage(rig, "crm")
    for number in range(55):
        rig.destination(f"idle-{number:02}")
    ops = rig.browser()
    pages = [ops.get(f"/destinations?page={number}").text for number in (1, 9)]
    assert re.findall(r'href="/destinations/(dst_\w+)', "".join(pages)) == list(rig.ids.values())
    assert mentions(page_text(ops, "/destinations?q=idle-5"), "Failing 0", "Healthy 5")


@pytest.mark.parametrize("kind", ["python", "http"])
def test_overview_puts_failing_jobs_above_customers_endpoints(rig: ConsoleRig, kind: str) -> None:
    rig.destination("gone-hooks", "zenith")
    rig.publish(1, "zenith")
    rig.app.destinations.disable("gone-hooks", tenant="zenith", reason="returned 410")
    outage(rig, "crm")
    handler = "mail" if kind == "python" else "http/jobs.mail"
    if kind == "python":
        work(rig, BUG, 5, handler=handler, tenant="shop")
    else:
        settings = DestinationSettings("https://example.com/jobs", event_types=("jobs.**",), policy=RETRIES)
        rig.app.destinations.add("jobs", settings, internal=True)
        rig.publish(5, "shop", "jobs.mail")
        assert rig.work(BUSY, handlers=("webhook", handler)) == 5
    rig.desk.register("all", f'[["{handler}", 1], ["webhook", 1]]')
    page = visible(main_of(rig.browser().get("/").text))
    assert page.index(handler) < page.index("crm") < page.index("gone-hooks")


@pytest.mark.promise("console-one-row")
def test_cause_is_one_row_across_deploys(rig: ConsoleRig) -> None:
    error = "sqlalchemy.exc.IntegrityError"
    bug = replace(BUG, error=f"{error}.23505")
    for deploy in range(5):
        for tenant in ("acme", f"shop-{deploy}", f"store-{deploy}"):
            work(rig, replace(bug, location=f"shop.py:{40 + deploy} in bill"), 2, tenant=tenant)
    work(rig, replace(bug, location="shop.py:90 in refund"), 6)
    browser = rig.browser()
    for path in ("/", "/failures", f"/failures?error={error}", "/handlers/job"):
        page = browser.get(path).text
        assert (len(subjects(page)), re.findall(r"shop.py:\d+ in bill</a>", page)) == (2, ["shop.py:44 in bill</a>"])
        assert "11 tenants" in visible(page)
    assert "Recover 30 deliveries" in page_text(browser, link(page, "Recover"))


@pytest.mark.promise("console-limits")
def test_limits_lists_the_largest_backlogs_at_a_tenants_limit(rig: ConsoleRig) -> None:
    rig.app.limits.set(Gate.for_tenant("*"), concurrency=2)
    rig.app.limits.set(Gate.for_tenant("acme", handler="mail"), rate="1/h")
    enqueue(rig, 2, tenant="within")
    enqueue(rig, 50, tenant="paused")
    rig.app.pause(**scope_options(Gate.for_tenant("paused")), reason="moving")
    for number in range(25):
        enqueue(rig, 3 + number, tenant=f"shop-{number}")
    enqueue(rig, 40, handler="mail")
    browser = rig.browser()
    page = browser.get(link(browser.get("/").text, "Limits")).text
    rows = re.findall(r"state=due&amp;tenant=([\w-]+)[^>]*>(\d+)<", page)
    assert rows == [("acme", "40")] * 2 + [(f"shop-{number}", str(3 + number)) for number in range(24, 6, -1)]
    assert "20 of 27" in visible(page)
    restricted = rig.browser("ada", Role.ADMIN, ["acme"])
    assert ("/limits" in restricted.get("/").text, restricted.get("/limits").status_code) == (False, 403)

    press(browser, browser.get("/limits?tenant=shop-24&concurrency=3").text, "Save limits", reason="busy")
    assert [view.concurrency for view in rig.app.limits.list() if view.name == "shop-24"] == [3]
