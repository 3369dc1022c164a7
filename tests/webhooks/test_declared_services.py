"""Services that redrive.toml declares."""

import itertools
import json
import re
import shlex
import threading
import tomllib
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

import psycopg
import pytest
from starlette.testclient import TestClient
from tests.support.api_rig import ApiUser
from tests.support.cli_rig import call, ok, run
from tests.support.console_forms import form
from tests.support.console_rig import SAME_ORIGIN
from tests.support.copies import copy_of
from tests.support.endpoints_rig import add_internal, concurrently
from tests.support.engine_support import SECRET, Receiver
from tests.support.waiting import until

from redrive import AddressPolicy, Conflict, DestinationSettings, InvalidInput, Redrive
from redrive.api import Api
from redrive.console import Console
from redrive.domain.actor import Actor, Role
from redrive.domain.breaker import BreakerRules
from redrive.domain.limits import Gate, GateKind, Limit
from redrive.domain.policy import WEBHOOKS
from redrive.domain.worker_report import DestinationTally, WorkerReport
from redrive.errors import ForbiddenAddress
from redrive.ledger.lifecycle.worker_report import store_report
from redrive.ledger.limits import limit_scopes
from redrive.ledger.limits.probe_search import search_probe
from redrive.ledger.limits.service_limits import limit_new_types
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations
from redrive.testing import Sandbox
from redrive.webhooks.sender.request import Timeouts
from redrive.webhooks.service_options import parse_services
from redrive.webhooks.services import DeclaredServices

pytestmark = pytest.mark.slow

on_sqlite = pytest.mark.parametrize("saas", ["sqlite"], indirect=True)
on_postgres = pytest.mark.parametrize("saas", ["postgres"], indirect=True)
JOBS = '[services.jobs]\nurl = "env:JOBS_URL"\nsecret = "env:JOBS_SECRET"\njob_types = ["jobs.**"]\n'


@pytest.fixture
def cli(saas, tmp_path, monkeypatch):
    """Return a function that runs a command with a configuration file."""
    monkeypatch.setenv("JOBS_URL", saas.hooks.url("/jobs"))
    monkeypatch.setenv("JOBS_SECRET", SECRET)

    def with_file(text, command="init", runner=ok):
        file = tmp_path / "services.toml"
        file.write_text(text)
        return runner(*shlex.split(command), "--config", str(file), "--ledger", saas.url)

    return with_file


def parse(text):
    return parse_services(tomllib.loads(text)["services"])


def limits(saas):
    return {view.name if view.kind == "handler" else "all": view.concurrency for view in saas.app.limits.list()}


def budget(saas, event_type):
    (delivery,) = saas.publish(event_type).deliveries
    return saas.app.operations.show(delivery).max_attempts


def received(saas):
    return [json.loads(body)["type"] for _, _, body in saas.hooks.seen]


def findings(cli, text):
    return [item for item in cli(text, "check -o json", run).json["checks"] if item["check"].startswith("service")]


@on_sqlite
def test_only_the_declared_service_reaches_its_private_address(saas, cli, tmp_path):
    saas.app.address_policy, url = AddressPolicy(), saas.hooks.url("/jobs")
    cli(JOBS, "worker --burst", partial(call, cwd=tmp_path))
    saas.publish("jobs.a")
    saas.work(after=600)
    assert received(saas) == ["jobs.a"]
    settings = saas.app.destinations.get("jobs").settings
    with pytest.raises(ForbiddenAddress):
        saas.app.destinations.add("copy", settings, internal=True)
    with pytest.raises(ForbiddenAddress):
        saas.acme.create(url)
    cli("[services]")
    with pytest.raises(ForbiddenAddress):
        saas.app.destinations.update("jobs", replace(settings, url=saas.hooks.url("/admin")))


@on_sqlite
@pytest.mark.configured
@pytest.mark.usefixtures("cli")
def test_sandbox_does_not_apply_the_configured_services(saas, tmp_path, monkeypatch):
    (tmp_path / "redrive.toml").write_text(JOBS)
    monkeypatch.chdir(tmp_path)
    app = Redrive(saas.url)
    services = app._services
    assert services
    with Sandbox(app) as sandbox:
        sandbox.drain()
        assert not app.publish("jobs.a", {}, event_id="a").deliveries
    assert app._services is services


@pytest.mark.promise("limits-inherited")
def test_job_type_has_a_limit_for_each_tenant(saas, cli):
    cli(JOBS)
    cli(JOBS, "limit set --handler http/jobs.a --tenant '*' --rate 1/h --burst 1")
    for number, (event_type, tenant) in enumerate(itertools.product(["jobs.a", "jobs.b"], ["acme", "globex"] * 2)):
        saas.app.publish(event_type, {}, event_id=str(number), tenant=tenant)
    saas.work()
    assert sorted(received(saas)) == ["jobs.a"] * 2 + ["jobs.b"] * 4


def test_restart_changes_nothing_and_an_earlier_file_applies_again(saas, cli, monkeypatch):
    newer = JOBS + "max_attempts = 3\nconcurrency = 4\n" + JOBS.replace("jobs", "mail")
    cli(JOBS)
    cli(newer)
    audit = list(saas.app.audit.export())
    assert "warning" not in cli(newer).err + cli("").err
    assert [item["state"] for item in findings(cli, JOBS)] == ["warning"]
    with monkeypatch.context() as patch:
        patch.delenv("JOBS_URL")
        assert "JOBS_URL" in cli(JOBS + "timeout = 1").err
    cli(JOBS, "init --dry-run")
    assert (list(saas.app.audit.export()), budget(saas, "jobs.a")) == (audit, 3)
    cli(JOBS)
    assert budget(saas, "jobs.a") == 24


@on_sqlite
def test_hints_to_apply_a_declaration_do_not_suggest_another_ledger(cli):
    cli(JOBS)
    refusal = cli(JOBS, "destination change jobs --no-reports-outcomes", run).err
    for text in (refusal, cli(JOBS + "max_attempts = 3", "check", run).out):
        assert " init" in text
        assert "--profile" not in text


@on_sqlite
def test_differences_are_named_without_secrets(saas, cli, monkeypatch):
    cli(JOBS)
    with monkeypatch.context() as patch:
        patch.setenv("JOBS_URL", saas.hooks.url("/t0ken"))
        applied = cli(JOBS + 'types."jobs.a".timeout = "5m"').err
    for text in (applied, findings(cli, JOBS)[0]["value"], cli(JOBS).err):
        assert [part in text for part in ("url", '"jobs.a".timeout', "5m")] == [True] * 3
        assert [part in text for part in ("t0ken", SECRET, "max_attempts")] == [False] * 3


@pytest.mark.promise("services-rollback")
def test_declaration_applies_with_its_first_worker_and_whenever_all_workers_have_it(saas, cli):
    def budget_after(seconds, *running):
        for max_attempts in running:
            saas.app._services = parse(JOBS + f"max_attempts = {max_attempts}")
            saas.work(seconds)
        return budget(saas, "jobs.a")

    assert budget_after(1, 3) == 3
    assert budget_after(1, 5) == 5  # a deploy begins
    assert budget_after(10, 3, 5, 3, 5, 3) == 5  # earlier workers run and restart meanwhile
    assert budget_after(10, 3, 3, 3) == 3  # the deploy is rolled back
    assert budget_after(10, 5) == 5


def test_forced_declaration_applies_while_workers_disagree(saas, cli):
    earlier, later = JOBS + "max_attempts = 3", JOBS + "max_attempts = 5"
    for text in (earlier, later):
        saas.app._services = parse(text)
        saas.work()
    assert "disagree" in cli(earlier).err
    assert budget(saas, "jobs.a") == 5
    cli(earlier, "init --force-services")
    assert budget(saas, "jobs.a") == 3
    assert "restart" in cli(JOBS).err


PAGE = 200, {"content-type": "text/html"}, b"<!DOCTYPE html><html><body>Organisation jobs</body></html>"
OK = 200, {"content-type": "application/json"}, b'{"ok": true}'


@pytest.mark.parametrize(("max_attempts", "response"), [(1, PAGE), (24, OK)])
def test_catch_all_route_completes_no_job_and_views_point_to_the_url(saas, cli, monkeypatch, max_attempts, response):
    with Receiver(lambda *request: response) as service:
        monkeypatch.setenv("JOBS_URL", service.url("/jobs"))
        cli(JOBS + f"max_attempts = {max_attempts}")
        jobs = [saas.publish("jobs.a").deliveries[0] for _ in range(5)]
        saas.work(after=1)
        probe = cli("", "destination test jobs", run)
    assert {saas.app.operations.show(job).disposition for job in jobs} == {"dead" if max_attempts == 1 else "waiting"}
    assert (probe.code, "only 204" in probe.out, "URL" in probe.out + probe.err) == (1, True, True)
    (group,) = saas.app.failures.list().groups
    assert (group.category, group.status, "success_status" in group.message) == ("bad_response", 200, True)
    for command in (f"show {jobs[0]}", "failures", "status"):
        output = " ".join(cli("", command, run).out.split())
        assert "URL" in output, output


@on_sqlite
def test_success_options_apply_until_they_are_removed(saas, cli, monkeypatch):
    def successes(options):
        nonlocal response
        cli(JOBS + options, "init --force-services")
        assert {item["state"] for item in findings(cli, JOBS + options)} == {"ok"}
        results = []
        for response in (PAGE, OK, 204):  # noqa: B007 - the receiver reads it
            results.append(saas.app.destinations.test("jobs").delivered)
        return results

    response = None
    with Receiver(lambda *request: response) as service:
        monkeypatch.setenv("JOBS_URL", service.url("/jobs"))
        assert successes("success_status = 200") == [True, True, False]
        assert successes("") == [False, False, True]


@on_sqlite
def test_adoption_keeps_the_success_statuses_that_the_table_omits(saas, cli):
    add_internal(saas, acknowledge="200-202,409", overrides=(("404", "permanent"),))
    cli(JOBS)
    settings = saas.app.destinations.get("jobs").settings
    assert (settings.acknowledge, settings.overrides) == ("200-202,409", (("404", "permanent"),))


@on_sqlite
@pytest.mark.parametrize("is_declared", [False, True])
def test_destination_stored_by_an_earlier_release_needs_204(saas, cli, monkeypatch, is_declared):
    monkeypatch.setenv("JOBS_URL", saas.hooks.url("/jobs"))
    cli(JOBS) if is_declared else add_internal(saas)

    def store_old_form(tx, now):
        row = destinations.find_by_name(tx, "", "jobs")
        stored = json.loads(row.settings) | {"acknowledge": "2xx"}
        if is_declared:
            stored |= {"overrides": [["2xx", "delivered"]], "service": stored["service"] | {"allow_html": True}}
        tx.run(sql("destination_settings_set"), (row.destination_id, json.dumps(stored)))

    saas.app.ledger.transact_sync(store_old_form)
    (job,) = saas.publish("jobs.a").deliveries
    for status, state in ((200, "waiting"), (202, "waiting"), (204, "delivered")):
        saas.hooks.answers["/jobs"] = status
        saas.work(after="10m")
        assert saas.app.operations.show(job).disposition == state
    assert len(saas.received()) == 3


@on_sqlite
def test_internal_destination_accepts_other_statuses_only_on_request(saas):
    saas.hooks.answers["/jobs"] = 200
    settings = add_internal(saas).settings
    assert not saas.app.destinations.test("jobs").delivered
    saas.app.destinations.update("jobs", replace(settings, acknowledge="2xx"))
    assert saas.app.destinations.test("jobs").delivered


@on_sqlite
def test_adoption_must_state_customised_settings(saas, cli, tmp_path):
    add_internal(saas, timeouts=Timeouts(total=120), policy=replace(WEBHOOKS, max_attempts=7, jitter="none"))
    for command in ("init", "check", "worker --burst"):
        refused = cli(JOBS, command, partial(call, cwd=tmp_path) if "worker" in command else run)
        assert refused.code != 0
        assert 'timeout = "2m"' in (refused.out + refused.err).splitlines()
    lines = cli(JOBS, "check", run).out.rpartition(":\n")[2]
    assert "max_attempts 7 -> 24" in cli(JOBS + lines.replace("7", "24")).err
    assert saas.app.destinations.get("jobs").settings.timeouts.total == 120


@on_sqlite
def test_advised_commands_remove_a_service_whose_jobs_named_no_destination(saas, cli):
    cli(JOBS)
    saas.publish("jobs.a")
    cli("[services]")
    advice = findings(cli, "[services]")[0]["advice"]
    unsubscribe, remove = re.findall(r"destination \w+ jobs .*?TEXT", advice)
    assert unsubscribe in cli("", f"{remove} --yes", run).err
    cli("", unsubscribe)
    cli("", f"{remove} --yes")
    assert findings(cli, "[services]") == []


@pytest.mark.critical
@on_postgres
def test_concurrent_starts_apply_the_file_once(saas, cli):
    def start():
        with saas.application() as app:
            return DeclaredServices(app.ledger, parse(JOBS), AddressPolicy()).apply()

    assert sorted(concurrently(*[start] * 4)) == [[], [], [], ["jobs (new)"]]


def test_most_specific_retry_policy_applies_to_published_and_resent_jobs(saas, cli):
    types = {
        "jobs.**": "max_attempts=5",
        "jobs.a.*": "max_attempts=1",
        "jobs.a.b": "timeout=9",
        "jobs.a.c": "max_attempts=2",
    }
    cli(JOBS + "".join(f'types."{name}".{setting}\n' for name, setting in types.items()))
    assert [budget(saas, name) for name in ("jobs.x", "jobs.a.x", "jobs.a.b", "jobs.a.c")] == [5, 1, 1, 2]
    saas.work(after=600)
    saas.hooks.answers["/jobs"] = 500
    saas.app.resend(destination="jobs", event_type="jobs.a.x", reason="testing")
    for _ in range(3):
        saas.work(after=5)
    assert saas.app.operations.show(saas.received()[4]).max_attempts == 1


@on_postgres
def test_sql_publish_uses_the_policy_of_the_type(saas, cli):
    cli(JOBS + 'types."jobs.*" = { max_attempts = 2, max_age = "1h" }')
    with psycopg.connect(saas.url) as conn:
        conn.execute("SELECT redrive.publish('jobs.a', '{}', '1', 'acme')")
        query = "SELECT max_attempts, deadline_at - first_due_at FROM redrive.delivery"
        assert conn.execute(query).fetchall() == [(2, 3_600_000_000)]


def test_long_jobs_of_a_new_type_leave_permits_for_short_ones(saas, cli):
    cli(JOBS + 'types."jobs.slow.*".timeout = "5m"')
    finish = threading.Event()
    saas.hooks.act = lambda headers, body: (b"slow" in body and finish.wait(120), {})[1]
    for event_type in ["jobs.slow.a"] * 12 + ["jobs.quick"] * 30:
        saas.publish(event_type)
    with ThreadPoolExecutor(1) as pool:
        worker = pool.submit(saas.work, 600)
        try:
            until(lambda: received(saas).count("jobs.quick") == 30)
            assert received(saas).count("jobs.slow.a") <= 2
        finally:
            finish.set()
        worker.result()
    assert limits(saas) == {"all": 10, "http/jobs.slow.a": 2}


def test_new_long_types_divide_the_default_share_but_keep_configured_limits(saas, cli):
    text = JOBS + 'types."jobs.*".timeout = "5m"'
    cli(text)
    gate, limit = Gate(GateKind.HANDLER, "http/jobs.a"), Limit(concurrency=8)
    saas.app.ledger.transact_sync(
        lambda tx, now: limit_scopes.apply_configured(tx, now, {gate: limit}, actor="configuration")
    )
    for name in "abc":
        saas.publish(f"jobs.{name}")
        limit_new_types(saas.app.ledger)
    assert limits(saas) == {"all": 10, "http/jobs.a": 8, "http/jobs.b": 1, "http/jobs.c": 1}
    assert [item["state"] for item in findings(cli, text)].count("warning") == 1
    assert "long jobs" not in cli(text + "\nconcurrency = 30").err
    assert limits(saas) == {"all": 30, "http/jobs.a": 8, "http/jobs.b": 5, "http/jobs.c": 5}


@pytest.mark.full_except("sqlite")
def test_scheduled_job_and_its_replay_use_the_policy_of_the_type(saas, cli):
    cli(JOBS + 'types."jobs.a".max_attempts = 1')
    saas.hooks.answers["/jobs"] = 500
    saas.app.tenant_schedules.set("daily", tenant="acme", every="1d", event_type="jobs.a", destination="jobs")
    saas.work(after=86_400)
    delivery = saas.received()[0]
    saas.app.recover(tenant="acme", include_retryable=True, allow_in_doubt=True, reason="fixed")
    for _ in range(3):
        saas.work(after=60)
    assert (saas.received().count(delivery), saas.app.operations.show(delivery).disposition) == (2, "dead")


@on_sqlite
def test_api_and_console_refuse_edits(saas, cli):
    cli(JOBS)
    before = saas.app.destinations.get("jobs")
    path, admin = f"/destinations/{before.destination_id}", {"resolve_actor": lambda request: Actor("ada", Role.ADMIN)}
    api, browser = ApiUser(Api(saas.app, **admin), None), TestClient(Console(saas.app, **admin))
    responses = [api.ask("PATCH", path, json={"settings": {"url": saas.hooks.url("/other")}})]
    edits = {"max_attempts": "2", "secret": "env:OTHER", "name": "jobs", "reason": "testing"}
    for page, button in (("settings", "Save settings"), ("settings", "Rotate"), ("remove", "Remove")):
        action, fields = form(browser.get(f"{path}/{page}").text, button)
        responses.append(browser.post(action, data=fields | edits, headers=SAME_ORIGIN))
    assert [(response.status_code, "[services.jobs]" in response.text) for response in responses] == [(409, True)] * 4
    assert saas.app.destinations.get("jobs") == before


@on_sqlite
def test_type_outlasts_the_timeout_of_its_service(saas, cli):
    text = JOBS + 'timeout = "100ms"\nmax_attempts = 1\ntypes."jobs.slow".timeout = "5m"'
    cli(text)
    (slow,) = saas.publish("jobs.slow").deliveries
    (short,) = saas.publish("jobs.short").deliveries
    saas.hooks.act = lambda *_: until(lambda: saas.app.operations.show(short).disposition == "dead") and {}
    saas.work(after=600)
    assert saas.app.operations.show(slow).disposition == "delivered"
    assert cli(text, "config -o json").json["settings"]["drain"]["value"] == 300


@on_sqlite
def test_limits_follow_the_file_unless_an_operator_overrides_them(saas, cli):
    cli(JOBS + 'types."jobs.a".concurrency = 2\ntypes."jobs.b".concurrency = 2')
    gate = Gate(GateKind.HANDLER, "http/jobs.a")
    saas.app.limits.set(gate, concurrency=7)
    cli(JOBS + 'concurrency = 20\ntypes."jobs.a".concurrency = 3')
    assert limits(saas) == {"all": 20, "http/jobs.a": 7}
    saas.app.limits.clear(gate)
    saas.app.limits.apply()
    assert limits(saas) == {"all": 20, "http/jobs.a": 3}


@on_sqlite
@pytest.mark.parametrize(
    "text",
    [
        "[services]",
        JOBS.replace("jobs.**", "mail.**"),
        JOBS.replace("jobs.**", "jobs.a"),
        JOBS.replace("s.jobs", "s.new"),
    ],
    ids=["removed", "other types", "fewer types", "renamed"],
)
def test_removal_loses_repeats_and_leaks_no_job(saas, cli, text):
    saas.acme.create(saas.hooks.url("/acme"))
    cli(JOBS)
    saas.publish("jobs.a")
    assert "warning" in cli(text).err
    saas.publish("jobs.a")
    saas.publish("jobs.unseen")
    saas.work(after=600)
    assert [path for path, _, _ in saas.hooks.seen] == ["/jobs"] * 3


@on_sqlite
def test_adopted_destination_refuses_edits_except_the_advised_one(saas, cli):
    existing = add_internal(saas, event_types=("old.**",), headers=(("X-Team", "a"),))
    cli(JOBS)
    adopted = saas.app.destinations.get("jobs")
    assert (adopted.destination_id, adopted.settings.headers) == (existing.destination_id, existing.settings.headers)
    for edit in ("change jobs --max-attempts 2", "change jobs --event-type old.**", "remove jobs --yes"):
        refused = cli("", f"destination {edit} --reason testing", run)
        assert (refused.code, "[services.jobs]" in refused.err) == (6, True)
    with pytest.raises(Conflict):
        saas.app.destinations.rotate_secret("jobs", "env:OTHER", overlap_us=0)
    cli(JOBS, findings(cli, JOBS)[0]["advice"].partition("run: redrive ")[2])
    assert [item["state"] for item in findings(cli, JOBS)] == ["ok"]
    cli("[services]")
    cli("", "destination remove jobs --yes --reason unused")
    assert findings(cli, "[services]") == []


@on_sqlite
def test_declaration_takes_events_from_tenants_only_if_forced(saas, cli):
    saas.app.destinations.add("crm", DestinationSettings(saas.hooks.url("/crm"), allow_http=True), tenant="acme")
    saas.publish("jobs.posted")
    assert cli(JOBS, "init", run).code != 0
    cli(JOBS, "init --force-services")


@on_sqlite
def test_adopted_copy_declares_its_service_anew(saas, cli, request):
    cli(JOBS)
    saas.publish("jobs.inherited")
    saas.app.close()
    with copy_of(saas.url, request) as url, Redrive(url, environment="staging") as staging:
        staging.adopt_ledger("development", reason="refresh")
        assert DeclaredServices(staging.ledger, parse(JOBS), AddressPolicy()).apply() == ["jobs (new)"]
        staging.publish("jobs.own", {})
        staging.run(burst=True)
    assert received(saas) == ["jobs.own"]


@on_sqlite
def test_open_breaker_probes_with_a_short_job(saas, cli):
    cli(JOBS + 'types."jobs.slow".timeout = "5m"')
    saas.clock.advance(600)
    for event_type in ("jobs.slow", "jobs.short", "jobs.slow"):
        saas.publish(event_type)
    jobs, write = saas.app.destinations.get("jobs").destination_id, saas.app.ledger.transact_sync
    report = WorkerReport(destinations=[DestinationTally(jobs, 0, 50, None, None, failed_types=["jobs.a"])])
    for _ in range(3):
        write(lambda tx, now: store_report(tx, now, 1, report, BreakerRules()))
        saas.clock.advance(2)
    write(partial(search_probe, BreakerRules(), jobs, 0))
    assert (
        saas.app.ledger.read_sync(lambda tx: limit_scopes.load_row(tx, Gate(GateKind.DESTINATION, jobs))).probe_seq == 2
    )


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (JOBS + "timeuot = 1", "did you mean timeout"),
        (JOBS + 'types."jobs.a".max_attemps = 1', "did you mean max_attempts"),
        (JOBS + "types.jobs.a.timeout = 1", "quotes"),
        (JOBS + 'types."job.a".timeout = 1', "job_types"),
        (JOBS + "timeout = [1]", "services.jobs.timeout"),
        (JOBS + "success_status = 404", "services.jobs.success_status"),
        (JOBS + "allow_html = true", "allow_html"),
        (JOBS + "concurrency = 0", "services.jobs.concurrency"),
        (JOBS + 'max_attempts = "3"', "max_attempts"),
        (JOBS.replace("env:JOBS_SECRET", SECRET), "env:NAME"),
        (JOBS.replace("jobs.**", "*"), "prefix"),
        ("[services.jobs]", "url"),
        ('[services]\nurl = "http://app/"', "must be a table"),
    ],
)
def test_mistake_is_explained_without_the_secret(text, expected):
    with pytest.raises(InvalidInput) as caught:
        parse(text)
    explanation = f"{caught.value.message} {caught.value.hint}"
    assert expected in explanation
    assert SECRET not in explanation
