"""Limits named ``*`` in the CLI, the REST API, the client and the console."""

import re
import shlex
import time
from contextlib import closing
from urllib.parse import urlencode

import pytest
from tests.support.api_rig import ApiRig
from tests.support.cli_rig import ok, run
from tests.support.console_forms import form, link, page_text, press, visible
from tests.support.console_rig import console_rig
from tests.support.wording import mentions

from redrive import Redrive
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.limits import Gate, GateKind, Limit, Rate
from redrive.domain.policy import JOBS
from redrive.domain.selectors import without_none
from redrive.domain.units import SECOND
from redrive.errors import InvalidInput
from redrive.ledger.limits import limit_scopes
from redrive.operations.limits.scopes import scope_options
from redrive.rehearsal.leftovers import clean_up
from redrive.rehearsal.names import ROUTES
from redrive.rehearsal.rig import RehearsalHarness

pytestmark = [pytest.mark.slow, pytest.mark.promise("limits-inherited")]
EACH_TENANT, EACH_DESTINATION = Gate.for_tenant("*"), Gate(GateKind.DESTINATION, "*")
EACH_EXPORTER, GOLD = Gate.for_tenant("*", handler="export"), Gate.for_tenant("gold")


@pytest.fixture
def rig(tmp_path, monkeypatch):
    with console_rig(tmp_path / "ledger.db") as testbed:
        monkeypatch.chdir(tmp_path)
        monkeypatch.setenv("REDRIVE_LEDGER", testbed.desk.url)
        monkeypatch.setenv("REDRIVE_ENVIRONMENT", "test")
        yield testbed


def enqueue(rig, *tenants):
    for tenant in tenants:
        rig.events += 1
        rig.app.enqueue("export", {}, key=rig.events, tenant=tenant, policy=JOBS, allow_unknown=True)


def own_limits(rig):
    return {view.gate: view.limit for view in rig.app.limits.list()}


def test_cli_sets_lists_and_clears_each_scope_without_warnings(rig):
    enqueue(rig, "gold")
    scopes = {
        EACH_TENANT: ("--tenant", "*"),
        EACH_DESTINATION: ("--destination", "*"),
        EACH_EXPORTER: ("--handler", "export", "--tenant", "*"),
        Gate.for_tenant("gold", handler="export"): ("--handler", "export", "--tenant", "gold"),
    }
    for options in scopes.values():
        assert "warning:" not in ok("limit", "set", *options, "--concurrency", "2").err
    assert own_limits(rig) == dict.fromkeys(scopes, Limit(concurrency=2))
    for table in (ok("limit", "list").out, ok("status", "stats").out):
        assert all(str(gate) in table for gate in scopes)
    for gate, options in scopes.items():
        cleared = ok("limit", "clear", *options, "-o", "json").json
        assert (cleared["name"], cleared["handler"]) == (gate.subject, gate.handler)
    assert own_limits(rig) == {}
    assert "export" in ok("limit", "set", "--handler", "exprot", "--tenant", "*", "--rate", "1/s").err


def test_cli_shows_inheritance_and_exemption(rig):
    enqueue(rig, "gold")
    rig.app.limits.set(EACH_TENANT, concurrency=2)
    rig.app.limits.set(GOLD, concurrency=9, weight=2)
    assert mentions(ok("limit", "set", "--tenant", "gold", "--concurrency", "none").err, "inherited", "--exempt")
    for flag, expected in (("--exempt", (True, [])), ("--no-exempt", (False, ["concurrency"]))):
        ok("limit", "set", "--tenant", "gold", flag)
        for gold in (ok("limit", "list", "-o", "jsonl").lines[1], ok("status", "stats", "-o", "json").json["gates"][1]):
            assert (gold["exempt"], gold["inherited"]) == expected


@pytest.mark.parametrize("scope", ["--tenant acme", "--handler export --tenant acme", "--destination portal"])
def test_clearing_an_inherited_limit_gives_the_command_that_lifts_it(rig, scope):
    rig.destination("portal")
    enqueue(rig, "acme")
    for template in (EACH_TENANT, EACH_EXPORTER, EACH_DESTINATION):
        rig.app.limits.set(template, concurrency=1)
    error = run("limit", "clear", *scope.split(), "-o", "json").error
    assert error["code"] == "not_found"
    ok(*shlex.split(error["hint"].partition("redrive ")[2]))
    assert Limit(exempt=True) in own_limits(rig).values()
    ok("limit", "clear", *scope.split())


@pytest.mark.parametrize("scope", ["--tenant *", "--destination *", "--handler export --tenant gold"])
def test_scope_that_only_has_limits_cannot_be_paused_unblocked_or_explained(rig, scope):
    enqueue(rig, "gold")
    ok("limit", "set", *scope.split(), "--concurrency", "2")
    for command in (
        "pause --reason x",
        "pause --as-is --reason x",
        "resume --reason x",
        "limit unblock --reason x",
        "why",
    ):
        result = run(*command.split(), *scope.split(), "-o", "json")
        assert (result.code, result.error["code"]) == (2, "invalid_input"), command
    assert not rig.app.list_pauses()


def test_tenant_that_is_named_like_the_template_can_be_paused_with_a_warning(rig):
    enqueue(rig, "*")
    assert "only" in ok("pause", "--tenant", "*", "--reason", "x").err
    ok("why", "--tenant", "*")
    ok("resume", "--tenant", "*", "--reason", "x")


def test_check_warns_of_a_ceiling_that_covers_no_work(rig):
    def warnings():
        checks = run("check", "-o", "json").json["checks"]
        return [check["check"] for check in checks if "limit" in check["check"] and check["state"] == "warning"]

    enqueue(rig, "default", "redrive.alerts")
    assert warnings() == []
    assert "default" in ok("limit", "set", "--tenant", "*", "--concurrency", "2").err
    assert warnings() == ["tenant limits"]
    enqueue(rig, "acme")
    assert warnings() == []


def test_api_pages_and_versions_each_scope_and_refuses_restricted_users(rig):
    api = ApiRig(rig)
    admin, confined = api.person(), api.person("bob", tenants=["*", "gold"])
    scopes = [
        {"kind": "tenant", "name": name, **extra} for extra in ({}, {"handler": "export"}) for name in ("*", "gold")
    ]
    etags = [admin.post("/limits", gate=gate, concurrency=number)["etag"] for number, gate in enumerate(scopes, 1)]
    assert [limit["etag"] for (limit,) in admin.pages("/limits", 1)] == etags
    for gate, etag in zip(scopes, etags, strict=True):
        confined.post("/limits", 403, gate=gate, concurrency=99)
        confined.post("/limits/clear", 403, gate=gate)
        for if_match, status in (('"stale"', 412), (etag, 200)):
            response = admin.ask("POST", "/limits/clear", json={"gate": gate}, headers={"if-match": if_match})
            assert response.status_code == status
    misplaced = {"kind": "destination", "name": "*", "handler": "export"}
    assert admin.post("/limits", 422, gate=misplaced, concurrency=1)["param"] == "gate.handler"


def test_client_matches_the_library(rig):
    enqueue(rig, "gold")
    gold_exports, server = (
        Gate.for_tenant("gold", handler="export"),
        AsgiServer(Api(rig.app), "127.0.0.1", 0, only=True),
    )
    try:
        with Client(server.address, rig.token("ada")) as client:
            client.limits.set(EACH_DESTINATION, concurrency=3)
            client.limits.set(EACH_EXPORTER, concurrency=1)
            assert client.limits.set(gold_exports, exempt=True).limit == Limit(exempt=True)
            assert client.limits.list() == rig.app.limits.list()
            assert client.limits.set(gold_exports, exempt=None, seen=Limit(exempt=True)).inherited == ("concurrency",)
            for gate in (EACH_TENANT, gold_exports):
                with pytest.raises(InvalidInput):
                    client.pause(**scope_options(gate), reason="x")
    finally:
        server.close()


def test_application_accepts_the_tables_of_the_configuration_file():
    tables = {"tenant": {"gold": {"exempt": True}}, "handler": {"export": {"tenant": {"*": {"concurrency": 1}}}}}
    with Redrive("sqlite:///unused.db", limits=tables) as app:
        assert app._configured_limits == {GOLD: Limit(exempt=True), EACH_EXPORTER: Limit(concurrency=1)}


def test_rehearsal_is_exempt_until_its_cleanup(rig):
    for template in (EACH_TENANT, EACH_DESTINATION, Gate.for_tenant("*", handler="webhook")):
        rig.app.limits.set(template, concurrency=1)
    limits_before = own_limits(rig)
    with closing(RehearsalHarness(rig.app, "x", time.sleep)) as rehearsal:
        rehearsal.point("/hooks")
        rehearsal.publish("first")
        rehearsal.publish("second")
        assert len(rig.desk.reserve(2, routes=ROUTES)) == 2
    list(clean_up(rig.app, "x"))
    assert own_limits(rig) == limits_before


def test_console_sets_and_clears_limits_without_copying_inherited_values(rig):
    operator, destination = rig.browser("ops", Role.OPERATOR), rig.destination("portal")

    def save(path, **fields):
        return press(operator, operator.get(path).text, "Save limits", reason="x", **fields)

    save("/limits", concurrency="5", max_waiting="100")
    save("/limits?tenant=*&handler=export", concurrency="1")
    save(link(operator.get("/limits").text, "destination *"), concurrency="3")
    save("/limits?tenant=gold", rate="1/s")
    save("/limits?tenant=staff", exempt="yes")
    assert mentions(visible(save(f"/destinations/{destination}/settings", rate="1/s")), "3", "destination *")
    rate_only = Limit(rate=Rate.parse("1/s"), burst=1)
    assert own_limits(rig) == {
        EACH_TENANT: Limit(concurrency=5, max_waiting=100),
        EACH_EXPORTER: Limit(concurrency=1),
        EACH_DESTINATION: Limit(concurrency=3),
        GOLD: rate_only,
        Gate.for_tenant("staff"): Limit(exempt=True),
        Gate(GateKind.DESTINATION, destination): rate_only,
    }
    action, stale_fields = form(operator.get("/limits?tenant=gold").text, "Save limits")
    save("/limits?tenant=gold", rate="")
    assert operator.post(action, data=stale_fields | {"reason": "x", "concurrency": "7"}).status_code == 409
    save("/limits", concurrency="", max_waiting="")
    assert not own_limits(rig).keys() & {GOLD, EACH_TENANT}


def test_confined_user_sees_only_the_limits_of_its_tenant_and_their_use(rig):
    destination = rig.destination("portal")
    for gate, concurrency in ((EACH_TENANT, 5), (EACH_EXPORTER, 4), (EACH_DESTINATION, 3), (GOLD, 77)):
        rig.app.limits.set(gate, concurrency=concurrency)
    rig.publish()
    rig.desk.reserve(1, routes=[("webhook", 1)])
    user = rig.browser("ada", Role.ADMIN, ["acme"])
    overview = page_text(user, "/")
    assert mentions(overview, "5 (1 running)", "from tenant *", "4 (0 running)", "from handler export for tenant *")
    assert "gold" not in overview
    assert mentions(page_text(user, f"/destinations/{destination}"), "Concurrency 3 1", "destination *")
    assert user.get("/limits").status_code == 403


def advice_of(check):
    return [row["advice"] for row in run("check", "-o", "json").json["checks"] if row["check"] == check]


def test_check_gives_the_command_that_restores_an_overridden_limit(rig, tmp_path):
    rig.app.limits.set(EACH_TENANT, concurrency=2)
    rig.app.limits.set(GOLD, concurrency=3)
    (tmp_path / "redrive.toml").write_text('[limits.tenant."*"]\nconcurrency = 5\n')
    (advice,) = advice_of("overridden limit")
    ok(*shlex.split(advice.partition("redrive ")[2]))
    assert own_limits(rig)[EACH_TENANT] == Limit(concurrency=5)
    assert advice_of("overridden limit") == []


def test_listings_hide_stored_names_while_inherited_limits_are_in_use(rig):
    rig.app.limits.set(EACH_EXPORTER, concurrency=1)
    rig.app.limits.set(EACH_TENANT, rate="1/d", burst=2)
    rig.app.limits.set(EACH_DESTINATION, concurrency=1)
    rig.app.limits.set(Gate.for_tenant("gold", handler="export"), rate="1/d")
    destination = rig.destination("portal")
    rig.publish(2)
    enqueue(rig, "acme", "acme", "gold", "gold")
    assert len(rig.desk.reserve(9, routes=[("export", 1), ("webhook", 1)])) == 3
    rig.desk.pass_time(SECOND)
    browser, api = rig.browser("ops", Role.ADMIN), ApiRig(rig).person()
    overview = browser.get("/?tenant=acme").text
    assert overview.count('href="/limits?handler=') == 1
    pages = ("/", "/?tenant=gold", "/limits", "/failures", "/workers", f"/destinations/{destination}")
    routes = ("/limits", "/figures", "/blockers", "/why", "/why?tenant=acme", "/status", "/failures")
    responses = [*map(browser.get, pages), *(api.ask("GET", route) for route in routes)]
    assert {response.status_code for response in responses} == {200}
    commands = ("limit list", "status", "status stats", "why", "why --tenant acme", "failures", "status metrics")
    results = [run(*command.split()) for command in commands]
    assert all(result.out or result.code == 0 for result in results)
    for text in (overview, *(response.text for response in responses), *(result.out for result in results)):
        assert not re.search(r"[\x1e\x1f]|(%|\\u00|\\x)1[EF]", text, re.IGNORECASE)


def test_mistaken_scopes_and_rates_are_answered_with_the_right_form(rig, tmp_path):
    with pytest.raises(InvalidInput, match="10/s"):
        rig.app.limits.set(GOLD, rate=20)
    gate = {"kind": "handler", "name": "export", "tenant": "*"}
    assert mentions(str(ApiRig(rig).person().post("/limits", 422, gate=gate, concurrency=1)), '"handler": "export"')
    (tmp_path / "redrive.toml").write_text("[limits.tenant.*]\nconcurrency = 5\n")
    assert '"*"' in run("limit", "list").err


@pytest.mark.parametrize(("tenant", "handler"), [("free-*", None), ("*", "reports.*")])
def test_library_api_and_console_refuse_a_pattern_and_clear_a_stored_one(rig, tenant, handler):
    gate, scope = Gate.for_tenant(tenant, **without_none(handler=handler)), {"handler": handler} if handler else {}
    api, browser = ApiRig(rig).person(), rig.browser("ops", Role.OPERATOR)
    body, path = {"kind": "tenant", "name": tenant, **scope}, f"/limits?{urlencode({'tenant': tenant, **scope})}"

    def save(concurrency):
        action, fields = form(browser.get(path).text, "Save limits")
        return browser.post(action, data=fields | {"reason": "x", "concurrency": concurrency})

    with pytest.raises(InvalidInput):
        rig.app.limits.set(gate, concurrency=1)
    assert api.post("/limits", 422, gate=body, concurrency=1)["param"] == ("handler" if handler else "tenant")
    assert "wildcard" in save("1").text
    assert own_limits(rig) == {}
    for clear in (lambda: rig.app.limits.clear(gate), lambda: api.post("/limits/clear", gate=body), lambda: save("")):
        rig.app.ledger.transact_sync(
            lambda tx, now: limit_scopes.set_limit(tx, now, gate, Limit(concurrency=1), actor="ada")
        )
        clear()
        assert own_limits(rig) == {}
