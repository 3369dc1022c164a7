"""Console authentication, authorization and tenant isolation."""

from __future__ import annotations

import contextlib
import html
import re
import sqlite3
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest
from fastapi import FastAPI
from starlette.requests import Request
from starlette.testclient import TestClient
from tests.acceptance.api_rig import Desk
from tests.acceptance.console_rig import HOUR, INVALID, OWN, SECOND, UNSURE, Night, night
from tests.acceptance.test_console import form, link, press, text, words
from tests.wording import mentions

from redrive import JobSpec, Policy
from redrive.auth.denials import DenialRecorder
from redrive.console import Console
from redrive.console.application import ACTIONS, PAGES
from redrive.domain.actor import Actor, Role
from redrive.domain.gates import Gate, GateKind
from redrive.domain.outcome import Outcome
from redrive.ledger.queries.filters import DeadLetterFilter
from redrive.recovery.preview import Selection


@pytest.fixture
def here(tmp_path: Path) -> Iterator[Night]:
    with night(tmp_path / "ledger.db") as made:
        yield made


def entries(here: Night) -> int:
    return here.app.audit.checkpoint().entry


@pytest.mark.promise("console-closed")
def test_every_page_requires_sign_in(here: Night) -> None:
    here.destination("unseen")
    stranger = TestClient(Console(here.app), headers=OWN, follow_redirects=False)
    for path in PAGES:
        answer = stranger.get(re.sub(r"\{.*?\}", "x", path))
        assert (answer.status_code, answer.headers["location"][:8]) == (303, "/sign-in"), path
        assert "unseen" not in answer.text
    before = entries(here)
    for path in ACTIONS:
        answer = stranger.post(re.sub(r"\{.*?\}", "x", path), data={"reason": "x"})
        assert (answer.status_code, "Nothing was changed" in answer.text) == (401, True), path
        assert "unseen" not in answer.text
    assert entries(here) == before
    page = stranger.get("/sign-in")
    assert page.headers["content-security-policy"] == (
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; "
        "form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    )
    assert (page.headers["cache-control"], page.headers["x-content-type-options"]) == ("no-store", "nosniff")
    wrong = stranger.post("/sign-in", data={"token": "redrive_wrong"})
    assert (wrong.status_code, "Unknown token" in wrong.text) == (401, True)


@pytest.mark.promise("console-closed")
def test_link_works_once_and_sign_out_ends_the_session(here: Night) -> None:
    browser = TestClient(Console(here.app), headers=OWN, follow_redirects=False)
    link = f"/sign-in/{here.app.tokens.create_sign_in_link('ada', Role.ADMIN)}"
    assert browser.head(link).status_code == 200, "to look whether it is there uses nothing up"
    answer = browser.get(link)
    cookie = answer.headers["set-cookie"].lower()
    assert "You are signed in" in answer.text
    assert all(word in cookie for word in ("httponly", "samesite=lax", "path=/;"))
    assert browser.get("/").status_code == 200
    assert "already used" in TestClient(Console(here.app)).get(link).text
    kept = dict(browser.cookies)
    browser.post("/sign-out", data={})
    assert browser.get("/").status_code == 303
    assert TestClient(Console(here.app), cookies=kept, follow_redirects=False).get("/").status_code == 303


@pytest.mark.promise("console-closed")
def test_form_can_be_resubmitted_after_the_session_expires(here: Night) -> None:
    """This matters most for Halt: an operator who believes that a replay has stopped will not check again."""
    portal = here.destination("portal")
    here.publish(3)
    here.work(INVALID)
    plan = here.app.plans.create(Selection(), reason="mended")
    here.app.releases.start(plan.id)
    ops, secret = here.browser("ops", Role.OPERATOR), here.token("ops", Role.OPERATOR)
    home, destination = ops.get("/").text, ops.get(f"/destinations/{portal}").text
    here.desk.pass_time(12 * HOUR + SECOND)

    action, filled = form(home, "Halt")
    late = ops.post(action, data=filled)
    assert late.status_code == 401
    assert mentions(words(late.text), "not signed in", "halt a replay", "not carried out")
    again, kept = form(late.text, "Sign in and submit")
    assert (again, kept) == (action, filled)
    wrong = ops.post(again, data=kept | {"token": "redrive_wrong"})
    assert (wrong.status_code, "Unknown token" in wrong.text) == (401, True)
    assert here.app.plans.show(plan.id).state == "releasing"
    assert "Halted by you" in words(press(ops, wrong.text, "Sign in and submit", token=secret))
    assert here.app.plans.show(plan.id).state == "halted"

    ops.cookies.clear()
    action, filled = form(destination, "Pause portal")
    late = ops.post(action, data=filled | {"reason": "ticket <4711>", "until": "4h"})
    assert "Reason ticket <4711> Until 4h" in words(late.text)
    ops.post("/sign-in", data={"token": secret})  # on another page of the same browser
    assert "Paused since" in words(press(ops, late.text, "Sign in and submit", token=""))
    (pause,) = here.app.operations.pausing.active_pauses().pauses
    assert (pause.reason, pause.until_at) == ("ticket <4711>", pause.paused_at + 4 * HOUR)


def test_sign_in_rate_limit_blocks_only_invalid_tokens(
    here: Night, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = [0.0]
    monkeypatch.setattr("redrive.console.access.time", SimpleNamespace(monotonic=lambda: clock[0]))
    stranger = TestClient(Console(here.app), headers=OWN, follow_redirects=False)
    right = {"token": here.token("ada")}
    with contextlib.closing(sqlite3.connect(tmp_path / "ledger.db")) as busy:
        busy.execute("BEGIN IMMEDIATE")  # invalid tokens must not need the write lock
        tried = [stranger.post("/sign-in", data={"token": f"redrive_{n}"}).status_code for n in range(10)]
        assert tried == [401] * 10
        answer = stranger.post("/sign-in", data={"token": "redrive_wrong"})
    assert answer.status_code == 429
    assert "wait a minute" in answer.text
    assert stranger.post("/sign-in", data=right).status_code == 303, "behind a proxy everybody comes from one address"
    clock[0] = 60.0
    assert stranger.post("/sign-in", data={"token": "redrive_wrong"}).status_code == 401


@pytest.mark.parametrize(
    "next_", ["//evil.example", "https://evil.example", "/\\evil.example", "\n//evil.example", "evil"]
)
def test_sign_in_has_no_open_redirect(here: Night, next_: str) -> None:
    browser = TestClient(Console(here.app), headers=OWN, follow_redirects=False)
    answer = browser.post("/sign-in", data={"token": here.token("ada"), "next": next_})
    assert (answer.status_code, answer.headers["location"]) == (303, "/")


@pytest.mark.promise("console-posts")
@pytest.mark.parametrize(
    ("headers", "taken"),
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
def test_cross_site_posts_are_rejected(here: Night, headers: dict[str, str], taken: bool) -> None:
    identifier = here.destination("portal")
    ops = here.browser()
    del ops.headers["sec-fetch-site"]
    answer = ops.post(f"/destinations/{identifier}/pause", data={"reason": "moving", "until": ""}, headers=headers)
    assert answer.status_code == (200 if taken else 403)
    assert bool(here.app.operations.pausing.active_pauses().pauses) is taken


@pytest.mark.promise("console-posts")
def test_malformed_posts_are_rejected(here: Night) -> None:
    path = f"/destinations/{here.destination('portal')}/pause"
    ops = here.browser()
    assert ops.post(path, json={"reason": "x"}).status_code == 422
    assert ops.post(path, data={"reason": "x" * 70_000}).status_code == 413
    assert ops.post(path, data={"reason": "x" * 5_000}).status_code == 422
    assert (
        ops.post(path, content=b"reason=%ff", headers={"content-type": "application/x-www-form-urlencoded"}).status_code
        == 422
    )
    assert ops.get(path).status_code == 404
    assert ops.put("/").status_code == 404
    assert here.app.operations.pausing.active_pauses().pauses == ()


@pytest.mark.promise("console-refusals")
def test_viewer_is_read_only(here: Night) -> None:
    here.destination("portal")
    (delivery,) = here.publish()
    here.work(INVALID)
    redrive = here.app.plans.create(Selection(), reason="mended").id
    ada = here.browser("ada", Role.VIEWER)
    known = {"/deliveries": delivery, "/destinations": here.ids["portal"], "/redrives": redrive, "/sweeps": "notes"}

    def filled(path: str) -> str:
        return re.sub(r"\{.*?\}", known.get(path[: path.find("/", 1)], ""), path)

    nothing = ("/sweeps/{id}", "/redrives/making/{number}")
    for path in PAGES:
        assert ada.get(filled(path)).status_code == (404 if path in nothing else 200), path
    for path, action in ACTIONS.items():
        before = entries(here)
        answer = ada.post(filled(path), data={"reason": "x", "rate": "1", "decision": "reject"})
        assert answer.status_code == 403, path
        assert f"A viewer cannot {action.doing}" in answer.text
        assert entries(here) == before + 1
        (entry,) = here.app.audit.list(limit=1).items
        assert entry.did.startswith(f"was refused: {action.doing}")
    assert here.app.plans.show(redrive).state == "planned"


@pytest.mark.promise("console-posts", "console-refusals")
def test_cross_site_posts_are_audited_at_a_limited_rate(here: Night, monkeypatch: pytest.MonkeyPatch) -> None:
    clock = [0.0]
    monkeypatch.setattr("redrive.auth.denials.time", SimpleNamespace(monotonic=lambda: clock[0]))
    path, evil = f"/destinations/{here.destination('portal')}/pause", {"sec-fetch-site": "cross-site"}
    ops, stranger, before = here.browser("ops"), TestClient(Console(here.app)), entries(here)
    for _ in range(5):
        answer = ops.post(path, data={"reason": "x"}, headers=evil | {"origin": "https://evil.example"})
        assert (answer.status_code, "another site" in answer.text.lower()) == (403, True)
    assert entries(here) == before + 1
    (told,) = here.app.audit.list(limit=1).items
    assert (told.entry.actor, told.did) == ("ops", "was refused: pause a destination")
    assert told.change == "request from another site (https://evil.example)"
    clock[0] = 60.0
    for address in ("/sign-in", "/sign-out", "/theme", path):
        ops.post(address, data={}, headers=evil)
        assert stranger.post(address, data={}, headers=evil).status_code == 403
    (_, told) = here.app.audit.list(limit=2).items
    assert mentions(told.change, "another site", "4 more")
    assert entries(here) == before + 3, "two consoles, each once a minute"


@pytest.mark.promise("console-refusals")
def test_excess_denials_are_counted_instead_of_audited(here: Night, monkeypatch: pytest.MonkeyPatch) -> None:
    clock = [0.0]
    monkeypatch.setattr("redrive.auth.denials.time", SimpleNamespace(monotonic=lambda: clock[0]))
    refusals, before = DenialRecorder(here.app), entries(here)
    for name in ["ada"] * 100 + ["ben"]:
        refusals.tell(name, "look", "a viewer may not do that")
    assert entries(here) == before + 61
    clock[0] = 60.0
    refusals.tell("ada", "look", "no")
    (told,) = here.app.audit.list(limit=1).items
    assert mentions(told.change, "no;", "40 more")


@pytest.mark.promise("console-metrics")
def test_metrics_require_an_all_tenants_token(here: Night) -> None:
    here.destination("hidden")
    stranger = TestClient(Console(here.app))

    def scraped(secret: str | None) -> tuple[int, bool]:
        headers = {} if secret is None else {"authorization": f"Bearer {secret}"}
        answer = stranger.get("/metrics", headers=headers)
        return answer.status_code, "redrive_deliveries{" in answer.text

    assert scraped(None) == scraped("redrive_wrong") == (401, False)
    assert scraped(here.token("prometheus", Role.VIEWER)) == (200, True)
    assert scraped(here.token("acme's", Role.ADMIN, ["acme"])) == (403, False)
    assert here.browser().get("/metrics").headers["content-type"].startswith("text/plain; version=0.0.4")


def same(page: str) -> str:
    """Remove random IDs and their digests from a page."""
    return re.sub(
        r"\b([0-9a-f]{64}|[0-9a-f]{16}…)",
        "",
        re.sub(r"(dlv|dst|rdr|evt|tok|att)_[0-9a-z]{26}(\.\d+(?=\.))?(\.[0-9a-f]{16})?", r"\1_\2", page),
    )


def fail(here: Night, outcome: Outcome = INVALID) -> None:
    """Fail all due deliveries without advancing the clock, so that timestamps match across ledgers."""
    for lease in here.desk.reserve(50):
        here.desk.end(lease, outcome)


def others_did(here: Night, tenant: str, name: str) -> dict[str, str]:
    """Create a destination, dead letters, a pause and a replay that the user must not see. Return their IDs."""
    bank = here.destination(name, tenant, event_types=("secret.*",))
    here.events = 10_000 * len(here.ids)  # avoid event ID collisions
    theirs = here.publish(4, tenant, "secret.event")[0]
    fail(here)
    pausing, gate = here.app.operations.pausing, Gate(GateKind.DESTINATION, bank)
    pausing.pause(gate, reason="hush", actor="eve")
    pausing.resume(gate, reason="hush", actor="eve")
    plan = here.app.plans.create(Selection(DeadLetterFilter(destination=bank)), reason="hush", actor="eve")
    here.app.releases.start(plan.id)
    pausing.pause(gate, reason="hush", actor="eve")
    return {"/deliveries": theirs, "/destinations": bank, "/redrives": plan.id}


@pytest.mark.promise("console-tenants", "api-event-types")
@pytest.mark.parametrize("by", ["tenant", "event type"])
@pytest.mark.full
def test_hidden_work_does_not_affect_any_page(tmp_path: Path, by: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Two ledgers that differ only in another tenant's or event type's work render identical pages.

    The hidden work happens before, between and during the user's own deliveries.
    """
    for page in ("deliveries", "redrives"):
        monkeypatch.setattr(f"redrive.console.pages.{page}._PAGE", 1)
    monkeypatch.setattr("redrive.insight.bounded_queries._TIME_LIMIT_S", 0)
    monkeypatch.setattr("redrive.insight.bounded_queries._CHUNK_ROWS", 3)
    others = "zoe" if by == "tenant" else "acme"
    limits = {"tenants": ["acme"]} if by == "tenant" else {"event_types": ["lease.**"]}
    seen: list[dict[str, str]] = []
    for crowded in (False, True):
        with night(tmp_path / f"{crowded}.db") as here:
            portal = here.destination("portal", event_types=("lease.*",))
            if crowded:
                others_did(here, others, "portal" if by == "tenant" else "safe")
            plans, dead = list[str](), list[str]()
            for number in range(3):
                here.events = 1_000 + number
                dead += here.publish(1)
                fail(here, UNSURE if number == 1 else INVALID)
                foreign = {"/deliveries": dead[0][:-4] + "0000", "/destinations": "dst_" + "0" * 26}
                foreign["/redrives"] = "rdr_" + "0" * 26
                if crowded:
                    foreign = others_did(here, others, f"bank-{number}")
                chosen = Selection(deliveries=(dead[-1],))
                plans.append(here.app.plans.create(chosen, reason="mended", actor="dev").id)
            here.app.releases.start(plans[0])
            here.app.releases.halt(plans[0], reason="wait", actor="dev")
            here.app.operations.pausing.pause(Gate(GateKind.DESTINATION, portal), reason="moving", actor="ann")
            here.app.operations.pausing.resume(Gate(GateKind.DESTINATION, portal), reason="moved", actor="ann")
            here.app.limits.set(Gate(GateKind.ALL), concurrency=1)
            if crowded and by == "event type":  # a duplicate of another event type at the same destination
                here.desk.change("INSERT INTO @receiver_duplicate (destination, count) VALUES (?, 4)", portal)
            if crowded:
                here.destination("busy", others, event_types=("hidden.*",))
                here.publish(1, others, "hidden.event")
                assert len(here.desk.reserve(1)) == 1
            here.events = 2_000
            (waits,) = here.publish(1)
            here.desk.pass_time(SECOND)
            here.desk.change("UPDATE @worker SET seen_at = ?", here.desk.now)
            ada = here.browser("ada", Role.APPROVER, **limits)
            known = [
                ("own", {"/deliveries": dead[1], "/destinations": portal, "/redrives": plans[1]}),
                ("own other", {"/deliveries": waits, "/destinations": portal, "/redrives": plans[0]}),
                ("foreign", foreign),
            ]
            pages = {}
            for path in PAGES:
                one = "{" in path
                searches = () if one else ("?q=secret.event", "?q=bank-1", "?state=dead&tenant=zoe", "?state=dead")
                for whose, ids in known if one else known[:1]:
                    filled = re.sub(r"\{.*?\}", ids.get(path[: path.find("/", 1)], "x"), path)
                    for query in ("", "?tenant=zoe", *searches):
                        answer = ada.get(filled + query)
                        pages[f"{whose} {path}{query}"] = f"{answer.status_code} {same(answer.text)}"
                        for older in re.findall(r'href="([^"]*after=[^"]*)"', answer.text):
                            following = ada.get(html.unescape(older))
                            pages[f"{whose} {path}{query}, older"] = f"{following.status_code} {same(following.text)}"
            seen.append(pages)
    assert "lease.paid" in seen[0]["own /deliveries"]
    assert sum("older" in name for name in seen[0]) > 3
    for path, page in seen[0].items():
        assert page == seen[1][path], path


@pytest.mark.promise("console-tenants")
def test_responses_do_not_reveal_another_tenants_delivery(here: Night) -> None:
    for tenant in ("acme", "zoe"):
        here.destination(f"{tenant}-hooks", tenant)
    ada = here.browser("ada", Role.OPERATOR, ["acme"])

    def answers(one: str) -> list[tuple[int, str]]:
        looks = [ada.get(f"/deliveries?after={one}"), ada.get(f"/deliveries?state=dead&after={one}.0")]
        released = ada.post("/deliveries/release", data={"reason": "x", "seen-held": one})
        return [(answer.status_code, answer.text.replace(one, "ID")) for answer in (*looks, released)]

    for outcome in (INVALID, None):  # a dead delivery, then a waiting one
        own, theirs = here.publish(1, "acme")[0], here.publish(1, "zoe")[0]
        if outcome is not None:
            here.work(outcome)
        assert answers(theirs) == answers("dlv_" + "0" * 26)
        assert ada.get(f"/deliveries?after={here.app.operations.cursor(own)}").status_code == 200


@pytest.mark.full
def test_multi_tenant_user_can_switch_tenants(here: Night) -> None:
    """The user views one tenant at a time, and every link preserves the choice."""
    here.destination("portal")
    bank = here.destination("bank", "zoe")
    here.publish(2)
    here.publish(8, "zoe")
    here.work({"bank": INVALID})
    two = here.browser("two", Role.OPERATOR, ["acme", "zoe"])
    first = two.get("/destinations").text
    assert "All destinations are healthy" in words(first)
    second = two.get(link(first, "zoe")).text
    assert "1 of 1 destination is failing" in words(second)
    page = two.get(link(second, "bank")).text
    assert "Plan a replay (8 dead)" in words(two.get(link(page, "8 open")).text)
    assert mentions(words(two.get(link(page, "Plan a replay")).text), "8 dead letters can", "bank")
    assert '<input type="hidden" name="tenant" value="zoe">' in page, "what is searched for is zoe's"
    home = two.get(link(page, "Overview")).text
    assert "Paused since" in words(press(two, home, "Pause bank"))
    page = two.get(f"/destinations/{bank}").text  # a shared link without the tenant parameter
    assert "1 of 1 destination is blocked" in words(two.get(link(page, "Destinations")).text)
    assert 'aria-label="Tenant"' not in here.browser("one", Role.OPERATOR, ["zoe"]).get("/destinations").text


@pytest.mark.promise("console-mounts")
@pytest.mark.parametrize("prefix", ["/ops", "/a/b"])
@pytest.mark.full
def test_console_mounts_under_any_path(here: Night, prefix: str) -> None:
    here.destination("portal")
    here.publish()
    here.work(INVALID)
    api = FastAPI()
    api.mount(prefix, Console(here.app))
    ops = TestClient(api, headers=OWN)
    answer = ops.get(f"{prefix}/deliveries?state=dead")
    assert answer.url.path == f"{prefix}/sign-in"
    back = ops.post(f"{prefix}/sign-in", data={"token": here.token("ada"), "next": "/deliveries?state=dead"})
    assert str(back.url) == f"http://testserver{prefix}/deliveries?state=dead"
    looked = set()
    queue = [f"{prefix}/"]
    while queue:  # crawl every link
        path = queue.pop()
        answer = ops.get(path)
        assert answer.status_code == 200, path
        for found in re.findall(r'(?:href|src)="(/[^"#]*)', answer.text):
            assert found.startswith(f"{prefix}/"), found
            plain = found.replace("&amp;", "&")
            shape = re.sub(r"_[0-9a-z]{26}|=[^&]*", "", plain)
            if shape not in looked:
                looked.add(shape)
                queue.append(plain)
    assert len(looked) > 20


@pytest.mark.promise("console-mounts")
def test_host_application_can_authenticate_users(here: Night) -> None:
    async def known(request: Request) -> Actor | None:
        name = request.headers.get("x-user")
        return None if name is None else Actor(name, Role.OPERATOR, "console")

    identifier = here.destination("portal")
    ops = TestClient(Console(here.app, resolve_actor=known), headers=OWN)
    before = entries(here)
    assert ops.get("/").status_code == 403
    (entry,) = here.app.audit.list(limit=1).items
    assert (entry.entry.actor, entry.change) == ("nobody", "not signed in")
    assert ops.post(f"/destinations/{identifier}/pause", data={"reason": "x"}).status_code == 403
    assert entries(here) == before + 1, "once a minute: anybody can cause it"
    ops.headers["x-user"] = "ada"
    page = ops.get("/").text
    assert "ada" in page
    assert "Sign out" not in page
    ops.post(f"/destinations/{identifier}/pause", data={"reason": "moving"})
    (entry,) = here.app.audit.list(limit=1).items
    assert (entry.entry.actor, entry.entry.role, entry.entry.source) == ("ada", "operator", "console")


def test_theme_cycles(here: Night) -> None:
    ops = here.browser()
    seen = []
    for _ in range(3):
        page = ops.post("/theme", data={"back": "/help"})
        assert page.url.path == "/help"
        seen.append(re.findall(r'data-theme="(\w+)"', page.text))
    assert seen == [["light"], ["dark"], []]


@pytest.mark.promise("console-tenants", "api-tenants")
@pytest.mark.full
def test_shared_destination_health_is_hidden_from_tenants(here: Night) -> None:
    once = Policy(max_attempts=1, max_age=HOUR)
    jobs = [JobSpec("job", {}, key=key, tenant="acme", destination="far", policy=once) for key in (1, 2)]
    dead = here.app.enqueue_many(jobs[:1], allow_unknown=True)[0].delivery_id
    here.work(INVALID)
    waits = here.app.enqueue_many(jobs, allow_unknown=True)[1].delivery_id
    far, now = (int(GateKind.DESTINATION), "far"), here.desk.now
    opened = (
        "INSERT INTO @gate (kind, name, breaker, breaker_since, breaker_until, breaker_opens) VALUES (?, ?, 1, ?, ?, 1)"
    )
    here.desk.change(opened, *far, now, now + 30 * SECOND)
    told = "INSERT INTO @gate_event (kind, name, at, what, why) VALUES (?, ?, ?, 'opened', ?)"
    here.desk.change(told, *far, now, "48 of 60 attempts failed within 30 s")

    ops, own = here.browser(), here.browser("their own", Role.OPERATOR, ["acme"])
    assert "48 of 60 attempts failed" in text(ops, f"/deliveries/{waits}")
    assert mentions(text(ops, "/"), "circuit breaker", "far", "open")
    page = text(own, f"/deliveries/{waits}")
    assert mentions(page, "circuit breaker", "open")
    assert mentions(page, "sent automatically")
    assert "48 of 60" not in page
    assert "circuit" not in text(own, "/").lower()
    for path in ("/", "/destinations", f"/deliveries/{dead}"):
        leads = set(re.findall(r'href="(/destinations/[^"]+)', own.get(path).text))
        assert [there for there in leads if own.get(there).status_code != 200] == [], path
    (state,) = Desk(here).person("ada", Role.VIEWER, ["acme"]).get("/overview")["destinations"]
    assert (state["name"], state["does"], state["dead"]) == ("far", "works", 1)
