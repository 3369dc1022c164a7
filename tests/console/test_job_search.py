"""Finding a job by an argument in the console, and the job's page."""

import html
import re
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import parse_qsl, urlsplit

import pytest
from playwright.sync_api import expect
from tests.support.console_forms import press, visible
from tests.support.console_people import PageDriver, launch_browser, serve_console, signed_in_page
from tests.support.console_rig import HOUR, console_rig
from tests.support.policies import full_policy

from redrive import UNIQUE, Redrive
from redrive.config.log_url import format_log_url
from redrive.config.settings import load
from redrive.domain.actor import Role
from redrive.domain.outcome import SUSPENDED, Category, Outcome, OutcomeKind
from redrive.errors import ConfigError, InvalidInput, LedgerReadOnly
from redrive.runtime.checkpoint_store import LedgerCheckpoints

DETAILS = {"error": "MailboxError", "location": "shop.py:3 in job", "message": "550 <b>full"}
RAISED = Outcome(OutcomeKind.RETRYABLE, Category.HANDLER_ERROR, **DETAILS)


@pytest.fixture
def rig(tmp_path, monkeypatch):
    monkeypatch.setattr("redrive.ledger.queries.text_search._TIME_LIMIT_S", 600)
    with console_rig(tmp_path / "ledger.db") as rig:
        yield rig


def enqueue(rig, order, tenant="acme"):
    options = {"key": UNIQUE, "tenant": tenant, "policy": full_policy(max_attempts=4), "allow_unknown": True}
    return rig.app.enqueue("job", {"order_id": order}, **options).delivery_id


def listed(browser, text, **headers):
    page = browser.get("/deliveries", params={"search": text}, headers=headers).raise_for_status().text
    return re.findall(r'href="/deliveries/(dlv_\w+)', page)


@pytest.mark.slow
@pytest.mark.promise("payload-audited")
def test_payloads_are_searched_only_with_an_audit_entry(rig, monkeypatch):
    job, other, ops = enqueue(rig, 4711), enqueue(rig, 4711, "4711"), rig.browser()
    rig.destination("4711", "zoe")
    assert (listed(ops, "tenant:acme 4711"), listed(ops, "order_id=4711")) == ([job], [other, job])
    assert listed(rig.browser("vi", Role.VIEWER), "order_id=4711") == []
    for header in ("sec-purpose", "redrive-refresh"):
        assert listed(ops, "order_id=4711", **{header: "1"}) == []
    assert sum(entry.action == "delivery.payloads_searched" for entry in rig.app.audit.export()) == 2

    def refuse(*args, **kwargs):
        raise LedgerReadOnly("the database is read-only")

    monkeypatch.setattr("redrive.operations.deliveries.text_search.append_audit", refuse)
    assert listed(ops, "order_id=4711") == []


@pytest.mark.slow
def test_job_page_has_the_call_one_error_and_a_log_link_per_attempt(rig):
    tenant = 'é &x=#"<{attempt}'
    rig.app.log_url = "https://logs.example.com/?id={delivery_id}&n={attempt}&t={tenant}"
    job, ops = enqueue(rig, 4711, tenant), rig.browser()
    for _ in range(4):
        assert rig.work(RAISED) == 1
        page = ops.get(f"/deliveries/{job}").text
        assert [visible(page).count(text) for text in DETAILS.values()] == [1, 1, 1]
        rig.desk.pass_time(HOUR)
    urls = sorted(set(re.findall(r'href="(https://logs[^"]*)', page)))
    assert [dict(parse_qsl(urlsplit(html.unescape(url)).query)) for url in urls] == [
        {"id": job, "n": number, "t": tenant} for number in "1234"
    ]
    assert ("order_id" in page, "<b>full" in page, rig.app.operations.show(job).key in page) == (False, False, False)
    assert "job(order_id=4711)" in press(ops, page, "Show arguments")
    assert "job(order_id=4711)" in ops.get("/deliveries").text
    viewer = rig.browser("vi", Role.VIEWER)
    viewer.cookies.set("redrive_arguments", "1")
    assert "order_id" not in viewer.get(f"/deliveries/{job}").text


def test_log_url_keeps_json_braces_and_widens_the_time_range():
    template = Redrive(log_url='https://logs.example.com/?r={"from":{start_ms}}&to={end}').log_url
    assert format_log_url(template, HOUR, HOUR).endswith('{"from":3540000}&to=1970-01-01T01%3A01%3A00Z')


@pytest.mark.parametrize("template", ["javascript:x", "https://{tenant}/", "https://a:b@logs/", "https://logs/{id}"])
def test_invalid_log_url_is_refused(template, tmp_path):
    with pytest.raises(InvalidInput):
        Redrive(log_url=template)
    with pytest.raises(ConfigError):
        load(environ={"REDRIVE_LOG_URL": template}, cwd=tmp_path)


@pytest.mark.full
def test_order_number_and_tenant_lead_to_the_job_and_its_recovery(rig):
    sent, is_full = [], True

    @rig.app.task(name="send_invoice", max_attempts=1, idempotent=True, store_error_message=True)
    def send_invoice(order_id: int) -> None:
        if is_full:
            raise OSError("550 mailbox full")
        sent.append(order_id)

    def run_worker():
        with ThreadPoolExecutor(1) as executor:  # the browser's event loop runs in this thread
            executor.submit(rig.app.run, burst=True).result()

    calls = [(tenant, order) for tenant in ("acme", "zoe") for order in (4710, 4711, 4712)]
    jobs = {(tenant, order): send_invoice.using(tenant=tenant).enqueue(order).id for tenant, order in calls}
    run_worker()
    rig.desk.register("idle", '[["send_invoice", 1]]')  # a recovery needs a running worker
    with (
        launch_browser() as chromium,
        serve_console(rig) as address,
        signed_in_page(chromium, rig, address, "ann", Role.OPERATOR, still=True) as page,
    ):
        ann = PageDriver(page, keyboard=False)
        page.goto(f"{address}/deliveries")
        page.locator("#search").fill("tenant:acme 4711")
        page.keyboard.press("Enter")
        expect(page.locator("tbody tr")).to_have_count(1)
        ann.press("Show arguments")
        ann.press("send_invoice(order_id=4711)", "link")
        page.wait_for_url(f"**/deliveries/{jobs['acme', 4711]}*")
        assert [page.locator("main").inner_text().count(text) for text in ("OSError", "mailbox full")] == [1, 1]
        is_full = False
        ann.press("Recover", "link")
        ann.fill("reason", "mailbox emptied")
        ann.press("Recover")
        page.wait_for_url("**/recover/result*")
    run_worker()
    assert sent == [4711]
    assert [call for call, job in jobs.items() if rig.app.operations.show(job).disposition != "dead"] == [
        ("acme", 4711)
    ]


def test_run_that_stopped_at_a_checkpoint_is_not_shown_as_having_no_effect(rig):
    job = enqueue(rig, 4711)
    (lease,) = rig.desk.reserve(1, routes=[("job", 1)])
    rig.desk.end(lease, SUSPENDED)
    page = rig.browser().get(f"/deliveries/{job}").raise_for_status().text
    assert ("<td>none</td>" in page, "Retry-After" in page) == (False, False)


def test_dead_letter_with_a_checkpoint_can_be_recovered_and_its_correction_warns(rig):
    job = rig.app.enqueue("job", {}, key=1, policy=full_policy(max_age="1s"), allow_unknown=True).delivery_id
    (lease,) = rig.desk.reserve(1, routes=[("job", 1)])
    LedgerCheckpoints(rig.app).save(lease, "1", "null", None)
    rig.desk.pass_time(2_000_000)
    rig.desk.end(lease, SUSPENDED)
    browser = rig.browser()
    assert "continues from its checkpoint" in browser.get(f"/deliveries/{job}").raise_for_status().text
    assert "1 partly run" in browser.get("/redrives/new", params={"delivery": job}).raise_for_status().text
    assert "starts from the beginning" in browser.get(f"/deliveries/{job}/correct").raise_for_status().text
