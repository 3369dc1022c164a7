"""Who may do what at the API: a table of every route, role and tenant, made from the table of routes."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import pytest
from fastapi import FastAPI
from starlette.requests import Request
from starlette.testclient import TestClient
from tests.acceptance.api_rig import Desk, Person
from tests.acceptance.console_rig import BUSY, HOUR, INVALID, OK, night
from tests.acceptance.test_console import link
from tests.contract.reads_support import START
from tests.wording import mentions

from redrive import Policy, Redrive
from redrive.api import Api
from redrive.api.application import beside
from redrive.api.router import ApiRoute, routes
from redrive.console import Console
from redrive.domain.actor import Actor, Role
from redrive.domain.gates import Gate, GateKind
from redrive.domain.identity import to_text
from redrive.domain.units import DAY
from redrive.errors import Forbidden
from redrive.ledger.tables.retention import RetentionRules
from redrive.operations.audit_descriptions import REFUSED

MISSING: Final = "00000000000000000000000000"
IDS: Final = {"delivery": "dlv", "deliveries": "dlv", "destination": "dst", "redrive": "rdr"}
VALUES: Final[Mapping[str, Any]] = {
    "reason": "because",
    "rate": "1/s",
    "payload": {"n": 1},
    "events": [{"event_type": "order.paid", "event_id": "E", "payload": {}}],
    "jobs": [{"handler": "mail", "key": "K", "policy": {}}],
    "name": "hooks-2",
    "settings": {"url": "https://example.com/2"},
    "gate": {"kind": "tenant", "name": "acme"},
    "policy": "notes",
    "since": "2026-08-21T02:00Z",
    "until": "2026-08-21T03:00Z",
    "secret": "env:SECRET",
    "subject": "acme-hooks",
    "event_type": "order.paid",
    "schema": {"type": "object"},
    "approve_over": "500",
}
"""What a route is given where it needs something. A new one may need a new name here."""


@pytest.fixture
def desk(tmp_path: Path) -> Iterator[Desk]:
    with night(tmp_path / "l.db") as made:
        yield Desk(made, rate="100000/s")


def ask(person: Person, row: ApiRoute, values: Mapping[str, Any]) -> Any:
    """Use a route with these values, and with ones of the table for whatever else it needs."""
    path, given = row.path, {}
    for name in row.fields.shapes:
        if name in row.in_path:
            path = path.replace(f"{{{name}}}", values.get(name) or f"{IDS.get(name, name)}_{MISSING}")
        elif name in values:
            given[name] = values[name]
        elif name in row.fields.required:
            assert name in VALUES, f"this test needs a value for {name!r}, which {row.name} wants"
            given[name] = VALUES[name]
    return person.ask(row.method, path, **({"params": given} if row.method == "GET" else {"json": given}))


LIMITS: Final[Mapping[str, Mapping[str, list[str]]]] = {
    "all": {},
    "tenant": {"tenants": ["acme"]},
    "event type": {"event_types": ["order.**"]},
}
"""What somebody's token is for."""


def is_open(row: ApiRoute, by: str) -> bool:
    """Whether a route is for those, too, who may see some tenants or event types only."""
    return {"all": True, "tenant": row.of_tenants, "event type": row.of_events}[by]


@pytest.mark.promise("api-access", "api-event-types")
def test_every_route_takes_its_role_and_keeps_others_out(desk: Desk) -> None:
    wrong = []
    for role in Role:
        for by, limits in LIMITS.items():
            person = desk.person(f"{role.label} of {by}", role, **limits)
            for row in routes():
                # A tenant's token is refused any schedule but its own, whether or not it exists.
                refused = role < row.role or not is_open(row, by) or (by != "all" and "schedule" in row.in_path)
                status = ask(person, row, {}).status_code
                if (status == 403) is not refused or status in (401, 405, 500):
                    wrong.append(f"{row.method} {row.path}, {role.label} of {by}: {status}")
    assert wrong == []
    assert {row.role for row in routes()} >= {Role.VIEWER, Role.OPERATOR, Role.APPROVER}


@pytest.mark.promise("api-access")
def test_a_refusal_is_in_the_audit(desk: Desk) -> None:
    desk.person("eve", Role.VIEWER).post("/events", 403, events=VALUES["events"])
    (found,) = [one for one in desk.night.app.audit.list().items if one.entry.action == REFUSED]
    assert (found.entry.actor, found.entry.role, found.entry.source) == ("eve", "viewer", "api")
    assert mentions(found.did, "refused", "POST /api/v1/events")
    assert mentions(found.change, "viewer cannot")


@pytest.mark.promise("api-mounts")
def test_the_application_around_it_may_say_who_asks(desk: Desk) -> None:
    """As at the console, and with the same function."""

    async def known(request: Request) -> Actor | None:
        name = request.headers.get("x-user")
        return None if name is None else Actor(name, Role.OPERATOR, "console", frozenset({"acme"}))

    host = FastAPI()
    host.mount(
        "/redrive", beside(Api(desk.night.app, resolve_actor=known), Console(desk.night.app, resolve_actor=known))
    )
    ada = TestClient(host, headers={"x-user": "ada"})
    desk.night.destination("hooks", "acme")
    made = ada.post("/redrive/api/v1/events", json={"events": VALUES["events"]})
    (delivery,) = made.json()["items"][0]["deliveries"]
    assert desk.night.app.operations.show(delivery).tenant == "acme"
    assert "ada" in ada.get("/redrive/deliveries").text
    assert ada.get("/redrive/api/v1/status").status_code == 403, "that is about everybody's work"
    cancel, reason = f"/redrive/api/v1/deliveries/{delivery}/cancel", {"reason": "no"}
    for evil in ({"sec-fetch-site": "cross-site"}, {"sec-fetch-site": "same-site"}, {"origin": "http://evil.example"}):
        refused = ada.post(cancel, json=reason, headers=evil)
        assert (refused.status_code, refused.json()["error"]["param"]) == (403, "origin")
    (entry,) = desk.night.app.audit.list(limit=1).items
    assert (entry.entry.actor, entry.entry.source, entry.change) == ("ada", "api", refused.json()["error"]["message"])
    assert ada.post(cancel, json=reason, headers={"sec-fetch-site": "same-origin"}).json() == {"cancelled": True}
    nobody, bearer = TestClient(host), {"authorization": f"Bearer {desk.night.token('ben')}"}
    assert nobody.get("/redrive/api/v1/status").status_code == 401
    assert nobody.get("/redrive/api/v1/status", headers=bearer).status_code == 200, "programs have tokens all the same"


def work_of(desk: Desk, tenant: str, family: str | None = None) -> dict[str, str]:
    """Work of a tenant, or of a family of its events, in every state, and what it is found by."""
    made, who = desk.night, family or tenant
    destination = made.destination(f"{who}-hooks", tenant, event_types=(f"{who}.**",))
    dead = made.publish(3, tenant, f"{who}.paid")
    made.work(BUSY)
    made.publish(2, tenant, f"{who}.paid")
    made.work(OK)
    boss = desk.person(f"{who}-boss", Role.ADMIN, [tenant])
    redrive = boss.post("/redrives", deliveries=dead[:2], reason=f"{who} is well")["id"]
    gate = Gate(GateKind.TENANT, tenant) if family is None else Gate(GateKind.DESTINATION, destination)
    made.app.operations.pausing.pause(gate, reason=f"{who} moves", actor=f"{who}-boss")
    held = made.publish(1, tenant, f"{who}.paid")[0]
    made.app.operations.pausing.hold(held, reason=f"{who} asked", actor=f"{who}-boss")
    return {"delivery": dead[0], "deliveries": dead[2], "destination": destination, "redrive": redrive}


@pytest.mark.promise("api-tenants", "api-event-types")
@pytest.mark.parametrize("by", ["tenant", "event type"])
def test_who_sees_some_work_cannot_see_count_or_infer_the_rest(desk: Desk, by: str) -> None:
    """Of another tenant; of the same tenant's other events."""
    others = ("zoe", None) if by == "tenant" else ("acme", "invoice")
    own = work_of(desk, "acme", None if by == "tenant" else "order")
    ada = desk.person("ada", Role.ADMIN, **LIMITS[by])
    looks = [row for row in routes() if row.method == "GET" and is_open(row, by)]

    def seen(person: Person) -> dict[str, str]:
        found = {
            row.name: ask(person, row, {"subject": own["destination"]} | {name: own[name] for name in row.in_path})
            for row in looks
        }
        found["preview"] = person.ask("POST", "/redrives/preview", json={"tenant": None, "category": "http_5xx"})
        assert {answer.status_code for answer in found.values()} == {200}
        return {name: answer.text for name, answer in found.items()}

    everybody = desk.person("root")
    before, whole = seen(ada), seen(everybody)
    assert own["delivery"] in before["list_deliveries"]
    assert own["redrive"] in before["list_redrives"]
    assert own["destination"] in before["list_destinations"]
    theirs = work_of(desk, *others)
    if by == "event type":  # of another event that went there too
        told = "INSERT INTO @receiver_duplicate (destination, count) VALUES (?, 4)"
        desk.night.desk.change(told, own["destination"])
    assert seen(ada) == before, "nothing that is done with others' work changes what this one is told"
    changed = {name for name, text in seen(everybody).items() if text != whole[name]}
    assert {"list_deliveries", "list_dead_letters", "count_dead_letters", "list_redrives", "preview"} <= changed

    state = desk.night.desk.ask("SELECT * FROM @delivery_state ORDER BY seq")
    letters = desk.night.desk.ask("SELECT * FROM @dead_letter ORDER BY dead_letter")
    tried = 0
    for row in routes():
        if not is_open(row, by):
            continue
        for name, prefix in IDS.items():
            if name in row.fields.shapes and not (name == "destination" and name not in row.in_path):
                tried += 1
                missing = f"{prefix}_{MISSING}"
                as_given = (lambda one: [one]) if name == "deliveries" else (lambda one: one)
                found = ask(ada, row, {name: as_given(theirs[name])})
                nobodys = ask(ada, row, {name: as_given(missing)})
                assert found.status_code == nobodys.status_code == 404, row.name
                assert found.text.replace(theirs[name], missing) == nobodys.text, row.name
        if by == "event type" and "event_type" in row.fields.shapes:
            assert ask(ada, row, {"event_type": "invoice.paid"}).status_code == 403, row.name
        if by == "tenant" and "tenant" in row.fields.shapes:
            assert ask(ada, row, {"tenant": "zoe"}).status_code == 403, row.name
        if "gate" in row.fields.shapes:
            found, nobodys = (
                ask(ada, row, {"gate": {"kind": "destination", "name": one}})
                for one in (theirs["destination"], f"dst_{MISSING}")
            )
            assert found.status_code == 404, row.name
            assert found.text.replace(theirs["destination"], f"dst_{MISSING}") == nobodys.text, row.name
            assert ask(ada, row, {"gate": {"kind": "tenant", "name": "zoe"}}).status_code == 403, row.name
            assert ask(ada, row, {"gate": {"kind": "all"}}).status_code == 403, row.name
        if "after" in row.fields.shapes:
            place = theirs["redrive" if "redrives" in row.path else "delivery"]
            for after in (place, f"{place}.0"):
                nobodys = ask(ada, row, {"after": after.replace(place[4:], MISSING)})
                assert ask(ada, row, {"after": after}).text.replace(place[4:], MISSING) == nobodys.text, row.name
    assert tried > 10
    event, job = VALUES["events"][0], VALUES["jobs"][0]
    ada.post(
        "/events", 403, events=[event, {**event, "tenant": "zoe"} if by == "tenant" else {**event, "event_type": "a.b"}]
    )
    ada.post("/jobs", 403, jobs=[{**job, "tenant": "zoe"}])
    ada.post("/jobs", 403, jobs=[{**VALUES["jobs"][0], "destination": theirs["destination"]}], allow_unknown=True)
    assert desk.night.desk.ask("SELECT * FROM @delivery_state ORDER BY seq") == state
    assert desk.night.desk.ask("SELECT * FROM @dead_letter ORDER BY dead_letter") == letters


@pytest.mark.promise("api-tenants")
def test_no_number_tells_how_much_others_had_in_between(tmp_path: Path) -> None:
    told = []
    for others in (False, True):
        with night(tmp_path / f"{others}.db") as made:
            desk = Desk(made)
            work_of(desk, "acme")
            if others:
                work_of(desk, "zoe")
            made.events, made.desk.now = 1_000, START + HOUR
            made.app.operations.pausing.resume(Gate(GateKind.TENANT, "acme"), reason="there")
            dead = made.publish(2, "acme", "acme.paid")
            made.work(BUSY)
            ada = desk.person("ada", Role.ADMIN, ["acme"])
            plan = ada.post("/redrives", deliveries=dead, reason="well again")["id"]
            ids = {"delivery": dead[0], "destination": made.ids["acme-hooks"], "redrive": plan}
            looks = [row for row in routes() if row.method == "GET" and row.of_tenants]
            answers = [ask(ada, row, {name: ids[name] for name in row.in_path}).text for row in looks]
            paged = [row for row in looks if "limit" in row.fields.shapes]
            answers += [ask(ada, row, {**{name: ids[name] for name in row.in_path}, "limit": 1}).text for row in paged]
            assert sum('"next":null' not in answer for answer in answers) >= 4, "there are cursors to look at"
            answers.append(ada.ask("POST", "/redrives/preview", json={"category": "http_5xx"}).text)
            hashes = r"\b([a-z]{3}_[0-9a-z]{26}|[0-9a-f]{12,64})\b|\.[0-9a-f]{16}\b"  # IDs, digests and cursor tags
            told.append([re.sub(hashes, "ID", text) for text in answers])
    assert told[0] == told[1]


@pytest.mark.promise("api-access", "roles-in-use-cases")
def test_a_sweep_of_everybodys_rows_is_begun_by_who_may_touch_them(desk: Desk) -> None:
    """Whichever tenant a job, a schedule or a dead delivery says."""
    ada = desk.person("ada", Role.OPERATOR, ["acme"])
    for handler in ("sweep", "cleanup"):
        job = {"handler": handler, "key": "x", "payload": {"policy": "notes"}, "policy": {}}
        refused = ada.post("/jobs", 422, jobs=[job], allow_unknown=True)
        assert (refused["param"], refused["hint"]) == ("jobs[0].handler", "use POST /sweeps")
    nightly = {"cron": "0 2 * * *", "handler": "sweep", "payload": {"policy": "ledger"}, "tenant": "acme"}
    url, ops = desk.night.desk.url, Actor("ops", Role.OPERATOR, "api")
    with (
        Redrive(url, environment="test", schedules={"nightly": nightly}) as app,
        Redrive(url, environment="test") as other,
    ):
        with pytest.raises(Forbidden):
            app.schedules.run("nightly", actor=Actor("ada", Role.ADMIN, "api", frozenset({"acme"})))
        assert app.schedules.pause("nightly", reason="audit", actor=ops).paused_by == "ops"
        begins = (app.schedules.run, app.schedules.resume, other.schedules.run, other.schedules.resume, app.sweeps.run)
        for begin in begins:
            with pytest.raises(Forbidden, match="an operator cannot run sweeps"):
                begin("nightly", actor=ops)
        assert app.schedules.run("nightly", actor=Actor("ann", Role.ADMIN, "api")).decision == "requested"
    for handler in ("sweep", "cleanup"):
        made = desk.night.desk.enqueue(handler, handler=handler, policy=Policy(max_attempts=1, max_age=HOUR))
        desk.night.desk.attempt(INVALID, made.seq)
        path = f"/deliveries/{to_text('dlv', made.delivery_id)}/correct"
        notes = {"payload": {"policy": "notes"}, "reason": "a typo"}
        for person in (desk.person("ops", Role.OPERATOR), desk.person("ann", Role.ADMIN, ["acme"])):
            assert person.post(path, 403, **notes)["code"] == "forbidden"
        assert desk.person("boss", Role.ADMIN).post(path, **notes)["delivery"]


@pytest.mark.promise("api-tenants")
def test_new_work_is_the_callers_own_and_several_tenants_have_to_be_told_apart(desk: Desk) -> None:
    desk.night.destination("hooks", "acme")
    ada, two = desk.person("ada", Role.OPERATOR, ["acme"]), desk.person("two", Role.OPERATOR, ["acme", "zoe"])
    made = ada.post("/events", events=VALUES["events"])["items"][0]["deliveries"]
    assert ada.get(f"/deliveries/{made[0]}")["tenant"] == "acme"
    assert two.post("/events", 422, events=VALUES["events"])["hint"] == "one of: acme, zoe"
    assert two.get("/deliveries", 422)["param"] == "tenant"
    assert [one["id"] for one in two.get("/deliveries", tenant="acme")["items"]] == made
    assert two.get("/deliveries", tenant="zoe")["items"] == []


@pytest.mark.promise("api-tenants", "console-tenants")
def test_a_list_goes_on_though_retention_has_taken_the_last_that_was_shown(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.console.pages.deliveries._PAGE", 2)
    made = desk.night
    made.destination("hooks", "acme")
    dead = made.publish(2)
    made.work(BUSY)
    done = made.publish(3)
    made.work(OK)
    ada, zoe = (desk.person(tenant, Role.VIEWER, [tenant]) for tenant in ("acme", "zoe"))
    page, shown = ada.get("/deliveries", limit=2), made.browser("own", Role.VIEWER, ["acme"]).get("/deliveries").text
    assert [one["id"] for one in page["items"]] == [done[2], done[1]]
    made.desk.pass_time(3 * DAY)
    assert made.app.operations.purge(RetentionRules(delivered=DAY), actor="ops").delivered == 3
    assert [one["id"] for one in ada.get("/deliveries", after=page["next"])["items"]] == dead[::-1]
    older = made.browser("own", Role.VIEWER, ["acme"]).get(link(shown, "Older")).text
    assert all(one in older for one in dead)
    nobodys = f"dlv_{MISSING}"
    for mark in ("", ".0", ".0123456789abcdef"):
        asked = {one: zoe.ask("GET", "/deliveries", params={"after": one + mark}) for one in (done[1], nobodys)}
        assert asked[done[1]].status_code == 422
        assert asked[done[1]].text == asked[nobodys].text, "whether it was there is not told"
