"""Console authentication, authorization and tenant isolation."""

import contextlib
import html
import re
import sqlite3
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
from fastapi import FastAPI
from starlette.requests import Request
from starlette.testclient import TestClient
from tests.support.api_rig import ApiRig
from tests.support.console_forms import form, link, page_text, plan_replay, press, visible
from tests.support.console_rig import HOUR, INVALID, SAME_ORIGIN, SECOND, UNSURE, ConsoleRig, console_rig
from tests.support.policies import full_policy
from tests.support.wording import mentions

from redrive import JobSpec
from redrive.access.cursors import issue_cursor
from redrive.access.denials import DenialRecorder
from redrive.console import Console
from redrive.console.application import ACTIONS, PAGES
from redrive.domain.actor import Actor, Role
from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import Outcome
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.pause.pausing import Pausing
from redrive.operations.replays.preview import Selection


@pytest.fixture
def testbed(tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(tmp_path / "ledger.db") as rig:
        yield rig


def audit_count(rig: ConsoleRig) -> int:
    return rig.app.audit.checkpoint().entry


@pytest.mark.slow
@pytest.mark.promise("console-closed")
def test_every_page_requires_sign_in(testbed: ConsoleRig) -> None:
    testbed.destination("unseen")
    anonymous = TestClient(Console(testbed.app), headers=SAME_ORIGIN, follow_redirects=False)
    for path in PAGES:
        response = anonymous.get(re.sub(r"\{.*?\}", "x", path))
        assert (response.status_code, response.headers["location"][:8]) == (303, "/sign-in"), path
        assert "unseen" not in response.text
    before = audit_count(testbed)
    for path in ACTIONS:
        response = anonymous.post(re.sub(r"\{.*?\}", "x", path), data={"reason": "x"})
        assert (response.status_code, "Nothing was changed" in response.text) == (401, True), path
        assert "unseen" not in response.text
    assert audit_count(testbed) == before
    page = anonymous.get("/sign-in")
    assert page.headers["content-security-policy"] == (
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; "
        "form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    )
    assert (page.headers["cache-control"], page.headers["x-content-type-options"]) == ("no-store", "nosniff")
    rejected = anonymous.post("/sign-in", data={"token": "redrive_wrong"})
    assert (rejected.status_code, "Unknown token" in rejected.text) == (401, True)


@pytest.mark.slow
@pytest.mark.promise("console-closed")
def test_sign_in_link_works_once_and_sign_out_ends_the_session(testbed: ConsoleRig) -> None:
    browser = TestClient(Console(testbed.app), headers=SAME_ORIGIN, follow_redirects=False)
    link = f"/sign-in/{testbed.app.tokens._create_sign_in_link('ada', Role.ADMIN)}"
    assert browser.head(link).status_code == 200, "to look whether it is there uses nothing up"
    response = browser.get(link)
    cookie = response.headers["set-cookie"].lower()
    assert "You are signed in" in response.text
    assert all(word in cookie for word in ("httponly", "samesite=lax", "path=/;"))
    assert browser.get("/").status_code == 200
    assert "already used" in TestClient(Console(testbed.app)).get(link).text
    old_cookies = dict(browser.cookies)
    browser.post("/sign-out", data={})
    assert browser.get("/").status_code == 303
    assert TestClient(Console(testbed.app), cookies=old_cookies, follow_redirects=False).get("/").status_code == 303


@pytest.mark.slow
@pytest.mark.promise("console-closed")
def test_form_can_be_resubmitted_after_the_session_expires(testbed: ConsoleRig) -> None:
    """This matters most for Halt: an operator who believes that a replay has stopped will not check again."""
    portal = testbed.destination("portal")
    testbed.publish(3)
    testbed.work(INVALID)
    plan = testbed.app.plans.create(Selection(), reason="mended")
    testbed.app.releases.start(plan.id)
    ops, secret = testbed.browser("ops", Role.OPERATOR), testbed.token("ops", Role.OPERATOR)
    home, destination = ops.get("/").text, ops.get(f"/destinations/{portal}").text
    testbed.desk.pass_time(12 * HOUR + SECOND)

    action, filled = form(home, "Pause replay")
    filled["reason"] = "wrong receiver"
    expired = ops.post(action, data=filled)
    assert expired.status_code == 401
    assert mentions(visible(expired.text), "not signed in", "halt a replay", "not carried out")
    retry_action, kept_fields = form(expired.text, "Sign in and submit")
    assert (retry_action, kept_fields) == (action, filled)
    rejected = ops.post(retry_action, data=kept_fields | {"token": "redrive_wrong"})
    assert (rejected.status_code, "Unknown token" in rejected.text) == (401, True)
    assert testbed.app.plans.show(plan.id).state == "releasing"
    assert "Halted by you" in visible(press(ops, rejected.text, "Sign in and submit", token=secret))
    assert testbed.app.plans.show(plan.id).state == "halted"

    ops.cookies.clear()
    action, filled = form(destination, "Pause portal")
    expired = ops.post(action, data=filled | {"reason": "ticket <4711>", "until": "4h"})
    assert "Reason ticket <4711> Until 4h" in visible(expired.text)
    ops.post("/sign-in", data={"token": secret})  # on another page of the same browser
    assert "Paused since" in visible(press(ops, expired.text, "Sign in and submit", token=""))
    (pause,) = testbed.app.list_pauses()
    assert (pause.reason, pause.until_at) == ("ticket <4711>", pause.paused_at + 4 * HOUR)


def test_sign_in_rate_limit_blocks_only_invalid_tokens(
    testbed: ConsoleRig, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = [0.0]
    monkeypatch.setattr("redrive.console.access.time", SimpleNamespace(monotonic=lambda: clock[0]))
    anonymous = TestClient(Console(testbed.app), headers=SAME_ORIGIN, follow_redirects=False)
    valid = {"token": testbed.token("ada")}
    with contextlib.closing(sqlite3.connect(tmp_path / "ledger.db")) as busy:
        busy.execute("BEGIN IMMEDIATE")  # invalid tokens must not need the write lock
        statuses = [anonymous.post("/sign-in", data={"token": f"redrive_{n}"}).status_code for n in range(10)]
        assert statuses == [401] * 10
        response = anonymous.post("/sign-in", data={"token": "redrive_wrong"})
    assert response.status_code == 429
    assert "wait a minute" in response.text
    assert anonymous.post("/sign-in", data=valid).status_code == 303, "behind a proxy everybody comes from one address"
    clock[0] = 60.0
    assert anonymous.post("/sign-in", data={"token": "redrive_wrong"}).status_code == 401


@pytest.mark.parametrize(
    "next_", ["//evil.example", "https://evil.example", "/\\evil.example", "\n//evil.example", "evil"]
)
def test_sign_in_has_no_open_redirect(testbed: ConsoleRig, next_: str) -> None:
    browser = TestClient(Console(testbed.app), headers=SAME_ORIGIN, follow_redirects=False)
    response = browser.post("/sign-in", data={"token": testbed.token("ada"), "next": next_})
    assert (response.status_code, response.headers["location"]) == (303, "/")


@pytest.mark.promise("console-posts")
@pytest.mark.parametrize(
    ("headers", "accepted"),
    [
        ({"sec-fetch-site": "same-origin"}, True),
        ({"sec-fetch-site": "cross-site", "origin": "http://testserver"}, False),
        ({"sec-fetch-site": "same-site"}, False),
        ({"sec-fetch-site": "none"}, False),
        ({"origin": "http://testserver"}, True),
        ({"origin": "http://testserver:81"}, False),
        ({"origin": "http://evil.example"}, False),
        ({"origin": "null"}, False),
        ({}, False),
    ],
)
def test_cross_site_posts_are_rejected(testbed: ConsoleRig, headers: dict[str, str], accepted: bool) -> None:
    identifier = testbed.destination("portal")
    ops = testbed.browser()
    del ops.headers["sec-fetch-site"]
    response = ops.post(f"/destinations/{identifier}/pause", data={"reason": "moving", "until": ""}, headers=headers)
    assert response.status_code == (200 if accepted else 403)
    assert bool(testbed.app.list_pauses()) is accepted


@pytest.mark.slow
@pytest.mark.promise("console-posts")
def test_malformed_posts_are_rejected(testbed: ConsoleRig) -> None:
    path = f"/destinations/{testbed.destination('portal')}/pause"
    ops = testbed.browser()
    assert ops.post(path, json={"reason": "x"}).status_code == 422
    assert ops.post(path, data={"reason": "x" * 70_000}).status_code == 413
    assert ops.post(path, data={"reason": "x" * 5_000}).status_code == 422
    assert (
        ops.post(path, content=b"reason=%ff", headers={"content-type": "application/x-www-form-urlencoded"}).status_code
        == 422
    )
    assert ops.get(path).status_code == 404
    assert ops.put("/").status_code == 404
    assert testbed.app.list_pauses() == []


@pytest.mark.slow
@pytest.mark.promise("console-refusals")
def test_viewer_is_read_only(testbed: ConsoleRig) -> None:
    testbed.destination("portal")
    (delivery,) = testbed.publish()
    testbed.work(INVALID)
    redrive = testbed.app.plans.create(Selection(), reason="mended").id
    ada = testbed.browser("ada", Role.VIEWER)
    ids = {"/deliveries": delivery, "/destinations": testbed.ids["portal"], "/redrives": redrive, "/sweeps": "notes"}
    ids["/handlers"] = "webhook"
    ids["/batches"] = testbed.app.batch([], tenant="acme").id

    def filled(path: str) -> str:
        return re.sub(r"\{.*?\}", ids.get(path[: path.find("/", 1)], ""), path)

    statuses = dict.fromkeys(("/sweeps/{id}", "/sweeps/{id}/run", "/redrives/making/{number}"), 404)
    statuses["/sweeps/{id}/restore"] = 403
    for path in PAGES:
        assert ada.get(filled(path)).status_code == statuses.get(path, 200), path
    for path, action in ACTIONS.items():
        before = audit_count(testbed)
        response = ada.post(filled(path), data={"reason": "x", "rate": "1", "decision": "reject"})
        assert response.status_code == 403, path
        assert f"A viewer cannot {action.doing}" in response.text
        assert audit_count(testbed) == before + 1
        (entry,) = testbed.app.audit.list(limit=1).items
        assert entry.did.startswith(f"was refused: {action.doing}")
    assert testbed.app.plans.show(redrive).state == "planned"


@pytest.mark.slow
@pytest.mark.promise("console-posts", "console-refusals")
def test_cross_site_posts_are_audited_at_a_limited_rate(testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch) -> None:
    clock = [0.0]
    monkeypatch.setattr("redrive.access.denials.time", SimpleNamespace(monotonic=lambda: clock[0]))
    path, evil = f"/destinations/{testbed.destination('portal')}/pause", {"sec-fetch-site": "cross-site"}
    ops, anonymous, before = testbed.browser("ops"), TestClient(Console(testbed.app)), audit_count(testbed)
    for _ in range(5):
        response = ops.post(path, data={"reason": "x"}, headers=evil | {"origin": "https://evil.example"})
        assert (response.status_code, "another site" in response.text.lower()) == (403, True)
    assert audit_count(testbed) == before + 1
    (record,) = testbed.app.audit.list(limit=1).items
    assert (record.entry.actor, record.did) == ("ops", "was refused: pause a destination")
    assert record.change == "request from another site (https://evil.example)"
    clock[0] = 60.0
    for address in ("/sign-in", "/sign-out", "/theme", path):
        ops.post(address, data={}, headers=evil)
        assert anonymous.post(address, data={}, headers=evil).status_code == 403
    (_, record) = testbed.app.audit.list(limit=2).items
    assert mentions(record.change, "another site", "4 more")
    assert audit_count(testbed) == before + 3, "two consoles, each once a minute"


@pytest.mark.promise("console-refusals")
def test_access_denials_over_the_audit_rate_limit_are_counted_instead_of_logged_singly(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = [0.0]
    monkeypatch.setattr("redrive.access.denials.time", SimpleNamespace(monotonic=lambda: clock[0]))
    refusals, before = DenialRecorder(testbed.app), audit_count(testbed)
    for name in ["ada"] * 100 + ["ben"]:
        refusals.record(name, "look", "a viewer may not do that")
    assert audit_count(testbed) == before + 61
    clock[0] = 60.0
    refusals.record("ada", "look", "no")
    (record,) = testbed.app.audit.list(limit=1).items
    assert mentions(record.change, "no;", "40 more")


@pytest.mark.promise("console-metrics")
def test_metrics_require_an_all_tenants_token(testbed: ConsoleRig) -> None:
    testbed.destination("hidden")
    anonymous = TestClient(Console(testbed.app))

    def scraped(secret: str | None) -> tuple[int, bool]:
        headers = {} if secret is None else {"authorization": f"Bearer {secret}"}
        response = anonymous.get("/metrics", headers=headers)
        return response.status_code, "redrive_deliveries{" in response.text

    assert scraped(None) == scraped("redrive_wrong") == (401, False)
    assert scraped(testbed.token("prometheus", Role.VIEWER)) == (200, True)
    assert scraped(testbed.token("acme's", Role.ADMIN, ["acme"])) == (403, False)
    assert testbed.browser().get("/metrics").headers["content-type"].startswith("text/plain; version=0.0.4")


def strip_ids(page: str) -> str:
    """Remove random IDs and their digests from a page."""
    return re.sub(
        r"\b([0-9a-f]{64}|[0-9a-f]{16}…)",
        "",
        re.sub(r"(dlv|dst|rdr|evt|tok|att)_[0-9a-z]{26}(\.\d+(?=\.))?(\.[0-9a-f]{16})?", r"\1_\2", page),
    )


def fail(rig: ConsoleRig, outcome: Outcome = INVALID) -> None:
    """Fail all due deliveries without advancing the clock, so that timestamps match across ledgers."""
    for lease in rig.desk.reserve(50):
        rig.desk.end(lease, outcome)


def seed_hidden_work(rig: ConsoleRig, tenant: str, name: str) -> dict[str, str]:
    """Create a destination, dead letters, a pause and a replay that the user must not see. Return their IDs."""
    bank = rig.destination(name, tenant, event_types=("secret.*",))
    rig.events = 10_000 * len(rig.ids)  # avoid event ID collisions
    delivery_id = rig.publish(4, tenant, "secret.event")[0]
    fail(rig)
    pausing, gate = Pausing(rig.app.ledger), Gate(GateKind.DESTINATION, bank)
    pausing.pause(gate, reason="hush", actor="eve")
    pausing.resume(gate, reason="hush", actor="eve")
    plan = rig.app.plans.create(Selection(DeadLetterFilter(destination=bank)), reason="hush", actor="eve")
    rig.app.releases.start(plan.id)
    pausing.pause(gate, reason="hush", actor="eve")
    return {"/deliveries": delivery_id, "/destinations": bank, "/redrives": plan.id}


@pytest.mark.promise("console-tenants", "api-event-types")
@pytest.mark.parametrize("restriction", ["tenant", "event type"])
@pytest.mark.full
def test_pages_do_not_change_with_work_that_the_user_may_not_see(
    tmp_path: Path, restriction: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Two ledgers that differ only in another tenant's or event type's work render identical pages.

    The hidden work happens before, between and during the user's own deliveries.
    """
    for page_size in ("deliveries._PAGE", "replays._PAGE_SIZE"):
        monkeypatch.setattr(f"redrive.console.pages.{page_size}", 1)
    monkeypatch.setattr("redrive.health.bounded_queries._TIME_LIMIT_S", 0)
    monkeypatch.setattr("redrive.health.bounded_queries._CHUNK_ROWS", 3)
    hidden_tenant = "zoe" if restriction == "tenant" else "acme"
    limits = {"tenants": ["acme"]} if restriction == "tenant" else {"event_types": ["lease.**"]}
    renderings: list[dict[str, str]] = []
    for with_hidden_work in (False, True):
        with console_rig(tmp_path / f"{with_hidden_work}.db") as rig:
            portal = rig.destination("portal", event_types=("lease.*",))
            if with_hidden_work:
                seed_hidden_work(rig, hidden_tenant, "portal" if restriction == "tenant" else "safe")
            plans, dead = list[str](), list[str]()
            for number in range(3):
                rig.events = 1_000 + number
                dead += rig.publish(1)
                fail(rig, UNSURE if number == 1 else INVALID)
                foreign = {"/deliveries": dead[0][:-4] + "0000", "/destinations": "dst_" + "0" * 26}
                foreign["/redrives"] = "rdr_" + "0" * 26
                if with_hidden_work:
                    foreign = seed_hidden_work(rig, hidden_tenant, f"bank-{number}")
                selection = Selection(deliveries=(dead[-1],))
                plans.append(rig.app.plans.create(selection, reason="mended", actor="dev").id)
            rig.app.releases.start(plans[0])
            rig.app.releases.halt(plans[0], reason="wait", actor="dev")
            rig.app.pause(destination=portal, as_is=True, reason="moving", actor="ann")
            rig.app.resume(destination=portal, reason="moved", actor="ann")
            rig.app.limits.set(Gate(GateKind.ALL), concurrency=1)
            if (
                with_hidden_work and restriction == "event type"
            ):  # a duplicate of another event type at the same destination
                rig.desk.change("INSERT INTO @receiver_duplicate (destination, count) VALUES (?, 4)", portal)
            if with_hidden_work:
                rig.destination("busy", hidden_tenant, event_types=("hidden.*",))
                rig.publish(1, hidden_tenant, "hidden.event")
                assert len(rig.desk.reserve(1)) == 1
            rig.events = 2_000
            (waiting_id,) = rig.publish(1)
            rig.desk.pass_time(SECOND)
            rig.desk.change("UPDATE @worker SET seen_at = ?", rig.desk.now)
            ada = rig.browser("ada", Role.APPROVER, **limits)
            id_sets = [
                ("own", {"/deliveries": dead[1], "/destinations": portal, "/redrives": plans[1]}),
                ("own other", {"/deliveries": waiting_id, "/destinations": portal, "/redrives": plans[0]}),
                ("foreign", foreign),
            ]
            pages = {}
            for path in PAGES:
                is_detail = "{" in path
                searches = (
                    () if is_detail else ("?q=secret.event", "?q=bank-1", "?state=dead&tenant=zoe", "?state=dead")
                )
                for owner, ids in id_sets if is_detail else id_sets[:1]:
                    filled = re.sub(r"\{.*?\}", ids.get(path[: path.find("/", 1)], "x"), path)
                    for query in ("", "?tenant=zoe", *searches):
                        response = ada.get(filled + query)
                        pages[f"{owner} {path}{query}"] = f"{response.status_code} {strip_ids(response.text)}"
                        for older in re.findall(r'href="([^"]*after=[^"]*)"', response.text):
                            following = ada.get(html.unescape(older))
                            pages[f"{owner} {path}{query}, older"] = (
                                f"{following.status_code} {strip_ids(following.text)}"
                            )
            renderings.append(pages)
    assert "lease.paid" in renderings[0]["own /deliveries"]
    assert sum("older" in name for name in renderings[0]) > 3
    for path, page in renderings[0].items():
        assert page == renderings[1][path], path


@pytest.mark.slow
@pytest.mark.promise("console-tenants")
def test_responses_do_not_reveal_another_tenants_delivery(testbed: ConsoleRig) -> None:
    for tenant in ("acme", "zoe"):
        testbed.destination(f"{tenant}-hooks", tenant)
    ada = testbed.browser("ada", Role.OPERATOR, ["acme"])

    def responses_for(delivery_id: str) -> list[tuple[int, str]]:
        listings = [
            ada.get(f"/deliveries?after={delivery_id}"),
            ada.get(f"/deliveries?state=dead&after={delivery_id}.0"),
        ]
        released = ada.post("/deliveries/release", data={"reason": "x", "seen-held": delivery_id})
        return [(response.status_code, response.text.replace(delivery_id, "ID")) for response in (*listings, released)]

    for outcome in (INVALID, None):  # a dead delivery, then a waiting one
        own_id, foreign_id = testbed.publish(1, "acme")[0], testbed.publish(1, "zoe")[0]
        if outcome is not None:
            testbed.work(outcome)
        assert responses_for(foreign_id) == responses_for("dlv_" + "0" * 26)
        cursor = testbed.app.ledger.read_sync(partial(issue_cursor, position=own_id))
        assert ada.get(f"/deliveries?after={cursor}").status_code == 200


@pytest.mark.full
def test_multi_tenant_user_can_switch_tenants(testbed: ConsoleRig) -> None:
    """The user views one tenant at a time, and every link preserves the choice."""
    testbed.destination("portal")
    bank = testbed.destination("bank", "zoe")
    testbed.publish(2)
    testbed.publish(8, "zoe")
    testbed.work({"bank": INVALID})
    two = testbed.browser("two", Role.OPERATOR, ["acme", "zoe"])
    first = two.get("/destinations").text
    assert "All destinations are healthy" in visible(first)
    second = two.get(link(first, "zoe")).text
    assert "1 of 1 destination is failing" in visible(second)
    page = two.get(link(second, "bank")).text
    assert "Recover (8 dead)" in visible(two.get(link(page, "8 open")).text)
    assert mentions(visible(plan_replay(two, page, "Recover</a>")), "8 dead letters can", "bank")
    assert '<input type="hidden" name="tenant" value="zoe">' in page, "what is searched for is zoe's"
    home = two.get(link(page, "Overview")).text
    assert "Paused since" in visible(press(two, home, "Pause bank"))
    page = two.get(f"/destinations/{bank}").text  # a shared link without the tenant parameter
    assert "1 of 1 destination is blocked" in visible(two.get(link(page, "Destinations")).text)
    assert 'aria-label="Tenant"' not in testbed.browser("one", Role.OPERATOR, ["zoe"]).get("/destinations").text


@pytest.mark.promise("console-mounts")
@pytest.mark.parametrize("prefix", ["/ops", "/a/b"])
@pytest.mark.full
def test_console_mounts_under_any_path(testbed: ConsoleRig, prefix: str) -> None:
    testbed.destination("portal")
    testbed.publish()
    testbed.work(INVALID)
    api = FastAPI()
    api.mount(prefix, Console(testbed.app))
    ops = TestClient(api, headers=SAME_ORIGIN)
    response = ops.get(f"{prefix}/deliveries?state=dead")
    assert response.url.path == f"{prefix}/sign-in"
    back = ops.post(f"{prefix}/sign-in", data={"token": testbed.token("ada"), "next": "/deliveries?state=dead"})
    assert str(back.url) == f"http://testserver{prefix}/deliveries?state=dead"
    visited = set()
    queue = [f"{prefix}/"]
    while queue:  # crawl every link
        path = queue.pop()
        response = ops.get(path)
        assert response.status_code == 200, path
        for href in re.findall(r'(?:href|src)="(/[^"#]*)', response.text):
            assert href.startswith(f"{prefix}/"), href
            plain = href.replace("&amp;", "&")
            shape = re.sub(r"_[0-9a-z]{26}|=[^&]*", "", plain)
            if shape not in visited:
                visited.add(shape)
                queue.append(plain)
    assert len(visited) > 20


@pytest.mark.slow
@pytest.mark.promise("console-mounts")
def test_host_application_can_authenticate_users(testbed: ConsoleRig) -> None:
    async def resolve_actor(request: Request) -> Actor | None:
        name = request.headers.get("x-user")
        return None if name is None else Actor(name, Role.OPERATOR, "console")

    identifier = testbed.destination("portal")
    ops = TestClient(Console(testbed.app, resolve_actor=resolve_actor), headers=SAME_ORIGIN)
    before = audit_count(testbed)
    assert ops.get("/").status_code == 403
    (entry,) = testbed.app.audit.list(limit=1).items
    assert (entry.entry.actor, entry.change) == ("nobody", "not signed in")
    assert ops.post(f"/destinations/{identifier}/pause", data={"reason": "x"}).status_code == 403
    assert audit_count(testbed) == before + 1, "once a minute: anybody can cause it"
    ops.headers["x-user"] = "ada"
    page = ops.get("/").text
    assert "ada" in page
    assert "Sign out" not in page
    ops.post(f"/destinations/{identifier}/pause", data={"reason": "moving"})
    (entry,) = testbed.app.audit.list(limit=1).items
    assert (entry.entry.actor, entry.entry.role, entry.entry.source) == ("ada", "operator", "console")


@pytest.mark.slow
def test_theme_button_cycles_through_light_dark_and_system(testbed: ConsoleRig) -> None:
    ops = testbed.browser()
    themes = []
    for _ in range(3):
        page = ops.post("/theme", data={"back": "/help"})
        assert page.url.path == "/help"
        themes.append(re.findall(r'data-theme="(\w+)"', page.text))
    assert themes == [["light"], ["dark"], []]


@pytest.mark.promise("console-tenants", "api-tenants")
@pytest.mark.full
def test_shared_destination_health_is_hidden_from_tenants(testbed: ConsoleRig) -> None:
    once = full_policy(max_attempts=1, max_age=HOUR)
    jobs = [JobSpec("job", {}, key=key, tenant="acme", destination="far", policy=once) for key in (1, 2)]
    dead = testbed.app.enqueue_many(jobs[:1], allow_unknown=True)[0].delivery_id
    testbed.work(INVALID)
    waiting_id = testbed.app.enqueue_many(jobs, allow_unknown=True)[1].delivery_id
    scope, now = (int(GateKind.DESTINATION), "far"), testbed.desk.now
    insert_gate = (
        "INSERT INTO @gate (kind, name, breaker, breaker_since, breaker_until, breaker_opens) VALUES (?, ?, 1, ?, ?, 1)"
    )
    testbed.desk.change(insert_gate, *scope, now, now + 30 * SECOND)
    insert_event = "INSERT INTO @gate_event (kind, name, at, what, why) VALUES (?, ?, ?, 'opened', ?)"
    testbed.desk.change(insert_event, *scope, now, "48 of 60 attempts failed within 30 s")

    ops, tenant_user = testbed.browser(), testbed.browser("their own", Role.OPERATOR, ["acme"])
    assert "48 of 60 attempts failed" in page_text(ops, f"/deliveries/{waiting_id}")
    assert mentions(page_text(ops, "/"), "circuit breaker", "far", "open")
    page = page_text(tenant_user, f"/deliveries/{waiting_id}")
    assert mentions(page, "circuit breaker", "open")
    assert mentions(page, "sent automatically")
    assert "48 of 60" not in page
    assert "48 of 60" not in page_text(tenant_user, "/")
    unaffected_user = testbed.browser("another tenant", Role.OPERATOR, ["globex"])
    assert "circuit" not in page_text(unaffected_user, "/").lower()
    for path in ("/", "/destinations", f"/deliveries/{dead}"):
        links = set(re.findall(r'href="(/destinations/[^"]+)', tenant_user.get(path).text))
        assert [href for href in links if tenant_user.get(href).status_code != 200] == [], path
    (state,) = ApiRig(testbed).person("ada", Role.VIEWER, ["acme"]).get("/overview")["destinations"]
    assert (state["name"], state["does"], state["dead"]) == ("far", "works", 1)
