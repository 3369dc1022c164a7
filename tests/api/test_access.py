"""Who may do what at the API: a table of every route, role and tenant, made from the table of routes."""

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

import pytest
from fastapi import FastAPI
from starlette.requests import Request
from starlette.testclient import TestClient
from tests.support.api_rig import ApiRig, ApiUser
from tests.support.api_routes import IDS, MISSING, VALUES, call_route, seed_work
from tests.support.console_forms import link
from tests.support.console_rig import BUSY, HOUR, INVALID, OK, console_rig
from tests.support.policies import full_policy
from tests.support.reads_support import START
from tests.support.wording import mentions

from redrive import Redrive
from redrive.access.audit_descriptions import REFUSED
from redrive.api import Api
from redrive.api.application import beside
from redrive.api.route import ApiRoute
from redrive.api.router import routes
from redrive.console import Console
from redrive.domain.actor import Actor, Role
from redrive.domain.identity import to_text
from redrive.domain.units import DAY
from redrive.errors import Forbidden, LedgerUnavailable
from redrive.ledger.tables.retention import RetentionRules


@pytest.fixture
def access_rig(tmp_path: Path) -> Iterator[ApiRig]:
    with console_rig(tmp_path / "l.db") as console:
        yield ApiRig(console, rate="100000/s")


LIMITS: Final[Mapping[str, Mapping[str, list[str]]]] = {
    "all": {},
    "tenant": {"tenants": ["acme"]},
    "event type": {"event_types": ["order.**"]},
}
"""What somebody's token is for."""


OPERATOR_ROUTES: Final = [route for route in routes() if not route.path.startswith("/endpoints")]
"""The other routes need an endpoint, and ``tests/tenancy/test_endpoints.py`` checks their isolation."""


def allows_restricted_token(route: ApiRoute, restriction: str) -> bool:
    """Whether a route is for those, too, who may see some tenants or event types only."""
    return {"all": True, "tenant": route.allows_tenant_scope, "event type": route.allows_event_scope}[restriction]


@pytest.mark.slow
@pytest.mark.promise("api-access", "api-event-types")
def test_every_route_enforces_its_role_and_scope(access_rig: ApiRig) -> None:
    mismatches = []
    for role in Role:
        for restriction, limits in LIMITS.items():
            if (role is Role.CUSTOMER and restriction != "tenant") or (role, restriction) == (
                Role.PORTAL,
                "event type",
            ):
                continue
            user = access_rig.person(f"{role.label} of {restriction}", role, **limits)
            for route in routes():
                admits = {Role.CUSTOMER: route.operation.customers, Role.PORTAL: route.operation.link_issuers}
                # A tenant's token is refused any declared schedule but its own, whether or not it exists.
                refused = (
                    not admits.get(role, role >= route.role)
                    or not allows_restricted_token(route, restriction)
                    or (restriction != "all" and route.path.startswith("/schedules/{schedule}"))
                )
                values = {"tenant": "acme"} if route.path == "/cancel" else {}
                if route.name in ("pause", "resume"):  # without an ID, they require access to all event types
                    values = {"subject": f"dlv_{MISSING}"}
                status = call_route(user, route, values).status_code
                if (status == 403) is not refused or status in (401, 405, 500):
                    mismatches.append(f"{route.method} {route.path}, {role.label} of {restriction}: {status}")
    assert mismatches == []
    assert {route.role for route in routes()} >= {Role.VIEWER, Role.OPERATOR, Role.APPROVER}


@pytest.mark.slow
@pytest.mark.promise("api-access")
def test_denied_request_is_audited(access_rig: ApiRig) -> None:
    access_rig.person("eve", Role.VIEWER).post("/events", 403, events=VALUES["events"])
    (refusal,) = [record for record in access_rig.night.app.audit.list().items if record.entry.action == REFUSED]
    assert (refusal.entry.actor, refusal.entry.role, refusal.entry.source) == ("eve", "viewer", "api")
    assert mentions(refusal.did, "refused", "POST /api/v1/events")
    assert mentions(refusal.change, "viewer cannot")


@pytest.mark.slow
@pytest.mark.promise("api-mounts")
def test_host_application_can_authenticate_requests(access_rig: ApiRig) -> None:
    """As at the console, and with the same function."""

    async def resolve_actor(request: Request) -> Actor | None:
        name = request.headers.get("x-user")
        return None if name is None else Actor(name, Role.OPERATOR, "console", frozenset({"acme"}))

    host = FastAPI()
    host.mount(
        "/redrive",
        beside(
            Api(access_rig.night.app, resolve_actor=resolve_actor),
            Console(access_rig.night.app, resolve_actor=resolve_actor),
        ),
    )
    ada = TestClient(host, headers={"x-user": "ada"})
    access_rig.night.destination("hooks", "acme")
    response = ada.post("/redrive/api/v1/events", json={"events": VALUES["events"]})
    (delivery,) = response.json()["items"][0]["deliveries"]
    assert access_rig.night.app.operations.show(delivery).tenant == "acme"
    assert "ada" in ada.get("/redrive/deliveries").text
    assert ada.get("/redrive/api/v1/status").status_code == 403, "that is about everybody's work"
    cancel, reason = "/redrive/api/v1/cancellations", {"deliveries": delivery, "reason": "no"}
    for cross_site_headers in (
        {"sec-fetch-site": "cross-site"},
        {"sec-fetch-site": "same-site"},
        {"origin": "http://evil.example"},
    ):
        refused = ada.post(cancel, json=reason, headers=cross_site_headers)
        assert (refused.status_code, refused.json()["error"]["param"]) == (403, "origin")
    (entry,) = access_rig.night.app.audit.list(limit=1).items
    assert (entry.entry.actor, entry.entry.source, entry.change) == ("ada", "api", refused.json()["error"]["message"])
    assert ada.post(cancel, json=reason, headers={"sec-fetch-site": "same-origin"}).json()["cancelled"] == 1
    anonymous, bearer = TestClient(host), {"authorization": f"Bearer {access_rig.night.token('ben')}"}
    assert anonymous.get("/redrive/api/v1/status").status_code == 401
    assert anonymous.get("/redrive/api/v1/status", headers=bearer).status_code == 200, (
        "programs have tokens all the same"
    )


@pytest.mark.slow
@pytest.mark.promise("api-tenants", "api-event-types")
@pytest.mark.parametrize("restriction", ["tenant", "event type"])
def test_restricted_token_cannot_see_or_infer_data_of_other_tenants_or_event_types(
    access_rig: ApiRig, restriction: str
) -> None:
    """Of another tenant; of the same tenant's other events."""
    other_scope = ("zoe", None) if restriction == "tenant" else ("acme", "invoice")
    own_ids = seed_work(access_rig, "acme", None if restriction == "tenant" else "order")
    ada = access_rig.person("ada", Role.ADMIN, **LIMITS[restriction])
    own_ids["failure"] = ada.get("/failures")["groups"][0]["id"]
    get_routes = [
        route for route in OPERATOR_ROUTES if route.method == "GET" and allows_restricted_token(route, restriction)
    ]

    def read_all(person: ApiUser) -> dict[str, str]:
        responses = {
            route.name: call_route(
                person,
                route,
                {"subject": own_ids["destination"]}
                | {name: own_ids[name] for name in route.path_parameters}
                | ({"tenant": "acme"} if "schedule" in route.path_parameters else {}),
            )
            for route in get_routes
        }
        responses["preview"] = person.ask("POST", "/redrives/preview", json={"category": "http_5xx"})
        assert {reply.status_code for reply in responses.values()} == {200}
        return {
            name: re.sub(r'"(now|as_of)_at":"[^"]+"|\((now|[\d.]+ s ago)\)', "", reply.text)
            for name, reply in responses.items()
        }

    admin = access_rig.person("root")
    before, admin_before = read_all(ada), read_all(admin)
    assert own_ids["delivery"] in before["list_deliveries"]
    assert own_ids["redrive"] in before["list_redrives"]
    assert own_ids["destination"] in before["list_destinations"]
    other_ids = seed_work(access_rig, *other_scope)
    if restriction == "event type":  # of another event that went there too
        insert_sql = "INSERT INTO @receiver_duplicate (destination, count) VALUES (?, 4)"
        access_rig.night.desk.change(insert_sql, own_ids["destination"])
    assert read_all(ada) == before, "nothing that is done with others' work changes what this one is told"
    changed = {name for name, text in read_all(admin).items() if text != admin_before[name]}
    assert {"list_deliveries", "list_dead_letters", "count_dead_letters", "list_redrives", "preview"} <= changed

    state = access_rig.night.desk.ask("SELECT * FROM @delivery_state ORDER BY seq")
    dead_letters = access_rig.night.desk.ask("SELECT * FROM @dead_letter ORDER BY dead_letter")
    checked = 0
    for route in OPERATOR_ROUTES:
        if not allows_restricted_token(route, restriction):
            continue
        for name, prefix in IDS.items():
            if name in route.parser.fields and not (name == "destination" and name not in route.path_parameters):
                checked += 1
                missing = f"{prefix}_{MISSING}"
                as_argument = (lambda id_: [id_]) if name == "deliveries" else (lambda id_: id_)
                response = call_route(ada, route, {name: as_argument(other_ids[name])})
                missing_response = call_route(ada, route, {name: as_argument(missing)})
                assert response.status_code == missing_response.status_code == 404, route.name
                assert response.text.replace(other_ids[name], missing) == missing_response.text, route.name
        if restriction == "event type" and "event_type" in route.parser.fields:
            assert call_route(ada, route, {"event_type": "invoice.paid"}).status_code == 403, route.name
        if restriction == "tenant" and "tenant" in route.parser.fields:
            assert call_route(ada, route, {"tenant": "zoe"}).status_code == 403, route.name
        if "everything" in route.parser.fields:
            response, missing_response = (
                call_route(ada, route, {"destination": destination_id})
                for destination_id in (other_ids["destination"], f"dst_{MISSING}")
            )
            assert response.status_code == (404 if restriction == "tenant" else 403), route.name
            assert response.text.replace(other_ids["destination"], f"dst_{MISSING}") == missing_response.text, (
                route.name
            )
            assert call_route(ada, route, {"tenant": "zoe"}).status_code == 403, route.name
            assert call_route(ada, route, {"everything": True}).status_code == 403, route.name
        if "after" in route.parser.fields:
            cursor_id = other_ids["redrive" if "redrives" in route.path else "delivery"]
            cursor_id = other_ids["batch"] if route.path == "/batches" else cursor_id
            for after in (cursor_id, f"{cursor_id}.0"):
                missing_response = call_route(ada, route, {"after": after.replace(cursor_id[4:], MISSING)})
                assert (
                    call_route(ada, route, {"after": after}).text.replace(cursor_id[4:], MISSING)
                    == missing_response.text
                ), route.name
    assert checked > 10
    event, job = VALUES["events"][0], VALUES["jobs"][0]
    ada.post(
        "/events",
        403,
        events=[event, {**event, "tenant": "zoe"} if restriction == "tenant" else {**event, "event_type": "a.b"}],
    )
    ada.post("/jobs", 403, jobs=[{**job, "tenant": "zoe"}])
    ada.post("/jobs", 403, jobs=[{**VALUES["jobs"][0], "destination": other_ids["destination"]}], allow_unknown=True)
    assert access_rig.night.desk.ask("SELECT * FROM @delivery_state ORDER BY seq") == state
    assert access_rig.night.desk.ask("SELECT * FROM @dead_letter ORDER BY dead_letter") == dead_letters


@pytest.mark.slow
@pytest.mark.promise("api-tenants")
def test_responses_do_not_reveal_other_tenants_activity(tmp_path: Path) -> None:
    outputs = []
    for with_other_tenant in (False, True):
        with console_rig(tmp_path / f"{with_other_tenant}.db") as console:
            desk = ApiRig(console)
            seeded = seed_work(desk, "acme")
            if with_other_tenant:
                seed_work(desk, "zoe")
            console.events, console.desk.now = 1_000, START + HOUR
            console.app.resume(tenant="acme", reason="there")
            dead = console.publish(2, "acme", "acme.paid")
            console.work(BUSY)
            ada = desk.person("ada", Role.ADMIN, ["acme"])
            plan = ada.post("/redrives", deliveries=dead, reason="well again")["id"]
            ids = {**seeded, "delivery": dead[0], "destination": console.ids["acme-hooks"], "redrive": plan}
            ids["failure"] = ada.get("/failures")["groups"][0]["id"]
            get_routes = [route for route in OPERATOR_ROUTES if route.method == "GET" and route.allows_tenant_scope]
            bodies = [
                call_route(ada, route, {name: ids[name] for name in route.path_parameters}).text for route in get_routes
            ]
            paged = [route for route in get_routes if "limit" in route.parser.fields]
            bodies += [
                call_route(ada, route, {**{name: ids[name] for name in route.path_parameters}, "limit": 1}).text
                for route in paged
            ]
            assert sum('"next":null' not in body for body in bodies) >= 4, "there are cursors to look at"
            bodies.append(ada.ask("POST", "/redrives/preview", json={"category": "http_5xx"}).text)
            # IDs, digests and cursor tags
            hashes = r"\b([a-z]{3}_[0-9a-z]{26}|(flr_|blk_)?[0-9a-f]{12,64})\b|\.[0-9a-f]{16}\b"
            outputs.append([re.sub(hashes, "ID", text) for text in bodies])
    assert outputs[0] == outputs[1]


@pytest.mark.slow
@pytest.mark.promise("api-access", "roles-in-use-cases")
def test_only_a_global_admin_can_start_a_sweep(access_rig: ApiRig) -> None:
    """Whichever tenant a job, a schedule or a dead delivery says."""
    ada = access_rig.person("ada", Role.OPERATOR, ["acme"])
    for handler in ("sweep", "cleanup"):
        job = {"handler": handler, "key": "x", "payload": {"policy": "notes"}, "policy": {}}
        refused = ada.post("/jobs", 422, jobs=[job], allow_unknown=True)
        assert (refused["param"], refused["hint"]) == ("jobs[0].handler", "use POST /sweeps")
        refused = ada.post("/jobs", 422, jobs=[job | {"handler": "other", "on_failure": handler}], allow_unknown=True)
        assert refused["param"] == "jobs[0].on_failure"
    nightly = {"cron": "0 2 * * *", "handler": "sweep", "payload": {"policy": "ledger"}, "tenant": "acme"}
    url, ops = access_rig.night.desk.url, Actor("ops", Role.OPERATOR, "api")
    with (
        Redrive(url, environment="test", schedules={"nightly": nightly}) as app,
        Redrive(url, environment="test") as other_app,
    ):
        with pytest.raises(Forbidden):
            app.schedules.run("nightly", actor=Actor("ada", Role.ADMIN, "api", frozenset({"acme"})))
        assert app.schedules.pause("nightly", reason="audit", actor=ops).paused_by == "ops"
        operations = (
            app.schedules.run,
            app.schedules.resume,
            other_app.schedules.run,
            other_app.schedules.resume,
            app.sweeps.run,
        )
        for operation in operations:
            with pytest.raises(Forbidden, match="an operator cannot run sweeps"):
                operation("nightly", actor=ops)
        assert app.schedules.run("nightly", actor=Actor("ann", Role.ADMIN, "api")).decision == "requested"
    for handler in ("sweep", "cleanup"):
        delivery = access_rig.night.desk.enqueue(
            handler, handler=handler, policy=full_policy(max_attempts=1, max_age=HOUR)
        )
        access_rig.night.desk.attempt(INVALID, delivery.seq)
        path = f"/deliveries/{to_text('dlv', delivery.delivery_id)}/correct"
        notes = {"payload": {"policy": "notes"}, "reason": "a typo"}
        for person in (access_rig.person("ops", Role.OPERATOR), access_rig.person("ann", Role.ADMIN, ["acme"])):
            assert person.post(path, 403, **notes)["code"] == "forbidden"
        assert access_rig.person("boss", Role.ADMIN).post(path, **notes)["delivery"]


@pytest.mark.promise("api-tenants")
def test_tenant_parameter_is_required_only_if_the_token_has_several_tenants(access_rig: ApiRig) -> None:
    access_rig.night.destination("hooks", "acme")
    ada, multi_tenant = (
        access_rig.person("ada", Role.OPERATOR, ["acme"]),
        access_rig.person("two", Role.OPERATOR, ["acme", "zoe"]),
    )
    delivery_ids = ada.post("/events", events=VALUES["events"])["items"][0]["deliveries"]
    assert ada.get(f"/deliveries/{delivery_ids[0]}")["tenant"] == "acme"
    assert multi_tenant.post("/events", 422, events=VALUES["events"])["hint"] == "one of: acme, zoe"
    assert multi_tenant.get("/deliveries", 422)["param"] == "tenant"
    assert [delivery["id"] for delivery in multi_tenant.get("/deliveries", tenant="acme")["items"]] == delivery_ids
    assert multi_tenant.get("/deliveries", tenant="zoe")["items"] == []


@pytest.mark.slow
@pytest.mark.promise("api-tenants", "console-tenants")
def test_pagination_continues_after_the_cursor_row_is_purged(
    access_rig: ApiRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.console.pages.deliveries._PAGE", 2)
    console = access_rig.night
    console.destination("hooks", "acme")
    dead = console.publish(2)
    console.work(BUSY)
    delivered = console.publish(3)
    console.work(OK)
    ada, zoe = (access_rig.person(tenant, Role.VIEWER, [tenant]) for tenant in ("acme", "zoe"))
    page, console_html = (
        ada.get("/deliveries", limit=2),
        console.browser("own", Role.VIEWER, ["acme"]).get("/deliveries").text,
    )
    assert [delivery["id"] for delivery in page["items"]] == [delivered[2], delivered[1]]
    console.desk.pass_time(3 * DAY)
    assert console.app.operations.purge(RetentionRules(delivered="1d"), actor="ops").delivered == 3
    assert [delivery["id"] for delivery in ada.get("/deliveries", after=page["next"])["items"]] == dead[::-1]
    older = console.browser("own", Role.VIEWER, ["acme"]).get(link(console_html, "Older")).text
    assert all(delivery_id in older for delivery_id in dead)
    missing_id = f"dlv_{MISSING}"
    for suffix in ("", ".0", ".0123456789abcdef"):
        responses = {
            cursor: zoe.ask("GET", "/deliveries", params={"after": cursor + suffix})
            for cursor in (delivered[1], missing_id)
        }
        assert responses[delivered[1]].status_code == 422
        assert responses[delivered[1]].text == responses[missing_id].text, "whether it was there is not told"


@pytest.mark.parametrize("tenants", [None, ["acme"]])
def test_only_unrestricted_users_see_the_database_address_in_an_outage(
    access_rig: ApiRig, monkeypatch: pytest.MonkeyPatch, tenants: list[str] | None
) -> None:
    def fail(*_: object, **__: object) -> None:
        raise LedgerUnavailable("cannot connect to db.internal:5432")

    caller = access_rig.person("ada", Role.OPERATOR, tenants)
    browser = access_rig.night.browser("bob", Role.OPERATOR, tenants)
    monkeypatch.setattr("redrive.ledger.queries.search.prefer_index_scans", fail)
    page = browser.get("/deliveries")
    assert page.status_code == 503
    for text in (page.text, str(caller.get("/deliveries", 503))):
        assert ("db.internal" in text) == (tenants is None)
