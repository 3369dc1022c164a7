"""The tenant setting and ``--tenant`` confine the CLI, with direct database access and over the API."""

import json
import shlex

import pytest
from tests.support.cleanup_rig import POLICY
from tests.support.cli_rig import ok, run
from tests.support.commands import all_commands, unknown_commands
from tests.support.policies import full_policy
from tests.support.world import leaks

from redrive.domain.actor import Role
from redrive.domain.units import DAY

pytestmark = pytest.mark.promise("tenant-scope")
CHANGE = "--reason testing"
CONFIRM = f"{CHANGE} --yes"
FILTERS = (
    *("--destination {destination}", "--destination {destination_name}", "--event-id {event_key}"),
    *("--redrive {running}", "--event-type order.paid"),
)
NAMES = ("{destination}", "{destination_name}")
SCOPES = tuple(f"--destination {name} {CHANGE}" for name in NAMES)
REPLAYS = ("{planned}", "{running}")


def each(targets, options=""):
    return [f"{target} {options}" for target in targets]


COMMANDS = {
    "delivery list": ["", *FILTERS],
    "dead list": ["", *FILTERS],
    "dead count": ["", *FILTERS],
    "dead errors": ["", *FILTERS],
    "dead export": each(["{dead}", *FILTERS], "--file export.jsonl"),
    "failures": ["", "{failure}"],
    "show": [
        *NAMES,
        "{dead}",
        "{dead} --payload",
        "{event}",
        "{failure}",
        *REPLAYS,
        *each([*NAMES, "{dead}", *REPLAYS], "--timeline"),
    ],
    "destination list": [""],
    "why": [*NAMES, "{dead}", *each(["--destination"], "{destination}")],
    "worker stacks": [""],
    "worker interrupt": [f"--handler job --pause {CHANGE}"],
    "replay list": [""],
    "replay items": REPLAYS,
    "replay diff": REPLAYS,
    "replay report": REPLAYS,
    "replay watch": ["{planned} --wait 0s"],
    "destination test": NAMES,
    "resend": each(["{delivered}", "--destination {destination}", "--event-type order.paid"], f"{CONFIRM} --wait 0s"),
    "replay": each(["{dead}", *FILTERS], f"{CONFIRM} --wait 0s"),
    "replay plan": each(["{dead}", *FILTERS], CHANGE),
    "replay approve": each(REPLAYS, CHANGE),
    "replay start": ["{planned}"],
    "replay set-rate": each(REPLAYS, f"1/s {CHANGE}"),
    "replay halt": each([*REPLAYS, "--all"], CHANGE),
    "replay resume": each(REPLAYS, CHANGE),
    "replay end": each(REPLAYS, CHANGE),
    "replay reject": each(REPLAYS, CHANGE),
    "resume": [*each(SCOPES, "--yes"), *each(["{held}", *REPLAYS], CHANGE)],
    "pause": [*SCOPES, *each(["{waiting}", *REPLAYS], CHANGE)],
    "limit set": each(SCOPES, "--rate 1/s"),
    "limit clear": SCOPES,
    "limit unblock": SCOPES,
    "recover": each(["{failure}", "{dead}", "{waiting}", *FILTERS], f"{CONFIRM} --resume"),
    "delivery retry": each(["{waiting}", *FILTERS], CONFIRM),
    "cancel": [
        *each(["{waiting}", "{waiting} {held}", "{dead}", *FILTERS, "--state waiting", *REPLAYS], CONFIRM),
        *each(["{dead}", *FILTERS], f"--dead {CONFIRM}"),
    ],
    "correct": [f"{{dead}} null {CHANGE}"],
    "dead acknowledge": each(["{dead}", "{dead} --expected", *FILTERS], CONFIRM),
    "dead expected": [""],
    "dead unmark": [f"{{mark}} {CHANGE}"],
    "dead approve-discard": each(["{dead}", *FILTERS], CONFIRM),
    "sweep erase": ["{name}", f"{{name}} {CONFIRM}"],
    "ledger erase-tenant": ["{name}", f"{{name}} {CONFIRM}"],
    "ledger erasures": ["", "{name}"],
    "sweep extend": ["notes:2026-08-01T02:00Z --until 2035-01-01T00:00Z --reason review"],
    "sweep restore": ["notes:2026-08-01T02:00Z", f"notes:2026-08-01T02:00Z {CONFIRM}"],
    "sweep move-tenant": ["{name} renamed", f"{{name}} renamed {CONFIRM}", f"renamed {{name}} {CONFIRM}"],
    "sweep export": ["notes:2026-08-01T02:00Z"],
    "schedule run": ["{schedule}"],
    "schedule backfill": ["{schedule} --from 2026-08-02T00:00Z --to 2026-08-02T02:00Z"],
    "schedule pause": [f"{{schedule}} {CHANGE}"],
    "schedule resume": ["{schedule}"],
    "schedule remove": [f"{{schedule}} {CHANGE}"],
    "destination change": each(NAMES, "--max-attempts 9"),
    "destination rotate-secret": each(NAMES, "--secret env:TENANCY_TEST_SECRET"),
    "destination disable": each(NAMES, CHANGE),
    "destination enable": NAMES,
    "destination remove": each(NAMES, CONFIRM),
}
"""Arguments that aim each command at a tenant's objects."""
TESTED_BELOW = {
    "ledger purge",
    "ledger forget-application",
    "sweep run",
    "sweep confirm",
    "sweep resume",
    "policy tune",
    "enqueue",
    "publish",
    "destination add",
}
TESTED_BELOW |= {"sweep uninstall", "token portal-link", "token revoke-sessions"}
LEDGER_WIDE = {
    *(
        "ledger audit checkpoint",
        "ledger audit export",
        "ledger audit list",
        "ledger audit verify",
        "ledger backup",
        "check",
        "config",
        "dead import",
    ),
    *(
        "doctor",
        "worker versions",
        "status stats",
        "init",
        "ledger copy",
        "ledger reopen",
        "limit list",
        "status metrics",
        "ledger migrate",
    ),
    *(
        "replay rules",
        "queue setup",
        "ledger rehearse",
        "worker relay",
        "sweep check",
        "sweep install",
        "sweep suggest",
    ),
    *(
        "schedule history",
        "schedule list",
        "schedule next",
        "destination schema list",
        "destination schema remove",
        "destination schema set",
        "policy simulate",
    ),
    *("status", "sweep cancel", "sweep forecast", "sweep list", "sweep plan", "sweep report"),
    "ledger declare-original",
    *("ledger rekey", "ledger adopt", "ledger rename-environment", "dead peek", "destination release-type"),
    *(
        "sweep verify",
        "token create",
        "token list",
        "token revoke",
        "up",
        "ledger verify",
        "config version",
        "worker",
        "worker list",
    ),
}
"""Commands about the whole ledger or the configuration, to which the tenant setting does not apply."""


@pytest.fixture
def world(world_without_sweep):
    """The tests that need a sweep call ``add_sweep``."""
    return world_without_sweep


@pytest.fixture(params=["database", "api"])
def cli(request, world, tmp_path, monkeypatch):
    """Configure the CLI for the world, without a tenant."""
    schedule = '[schedules.zenith-report]\ncron = "0 * * * *"\nhandler = "zenith-report"\ntenant = "zenith"\n'
    policy = f'{POLICY}database = "{world.shop.url}"\n'
    port = world.settings.url.rpartition(":")[2].partition("/")[0]
    addresses = f'allowed_private = ["127.0.0.0/8"]\nallowed_ports = [{port}]\nallow_http = true\n'
    (tmp_path / "redrive.toml").write_text(f'environment = "test"\n{addresses}{schedule}{policy}')
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("REDRIVE_LEDGER", world.url if request.param == "database" else world.address)
    monkeypatch.setenv("REDRIVE_TOKEN", world.night.token("ada"))
    return request.param


def test_every_command_is_either_tenant_isolation_tested_or_marked_global():
    assert COMMANDS.keys() | TESTED_BELOW | LEDGER_WIDE == all_commands()


def test_tenant_setting_restricts_every_command_to_that_tenant(world, cli, monkeypatch):
    world.add_sweep()
    monkeypatch.setenv("REDRIVE_TENANT", "acme")
    before, problems = world.snapshot(world.other), []
    for name, variants in COMMANDS.items():
        for variant in variants:
            line = f"{name} {variant.format(**vars(world.other))}"
            assert not unknown_commands(f"redrive {line}")  # a command that does not parse would prove nothing
            result = run(*shlex.split(line))
            output = result.out + result.err
            if leaks(output, world.other, line) or "Usage:" in output or "unexpected" in output:
                problems.append((line, output))
    assert not problems, "\n".join(map(str, problems))
    assert world.snapshot(world.other) == before
    assert world.app.operations.show(world.own.waiting).disposition == "cancelled"


def test_a_tenant_in_the_configuration_file_confines_commands_unless_it_is_overridden(world, cli, tmp_path):
    file = tmp_path / "redrive.toml"
    file.write_text(f'tenant = "acme"\n{file.read_text()}')

    def tenants(*options):
        return {item["tenant"] for item in ok("dead", "list", "-o", "jsonl", *options).lines}

    assert (tenants(), tenants("--tenant", "zenith"), tenants("--all-tenants")) == (
        {"acme"},
        {"zenith"},
        {"acme", "zenith"},
    )
    refused = run("show", world.other.dead, "-o", "json")
    assert refused.error["code"] == "not_found"
    assert "--all-tenants" in refused.error["hint"]
    assert ok("status", "-o", "json").json["dispositions"]["dead"]["count"] == 6


def test_new_work_belongs_to_the_selected_tenant(world, cli, monkeypatch):
    monkeypatch.setenv("REDRIVE_TENANT", "acme")
    before = world.snapshot(world.other)
    added = ok("destination", "add", "new", world.settings.url, "--allow-http", "--header", "X-A: b", "-o", "json")
    assert added.json["tenant"] == "acme"
    ok("publish", "order.paid", "{}", "--event-id", world.other.event_key)
    job = ("enqueue", "mail", "{}", "--unique", "--allow-unknown", "--default-policy", "--max-attempts", "1")
    ok(*job)
    assert run(*job, "--destination", world.other.destination).code != 0
    assert world.snapshot(world.other) == before


def test_tenant_option_set_to_default_does_not_match_another_tenants_destination(world, cli):
    world.app.destinations.remove(world.other.destination, reason="testing")
    for target in (world.own.destination_name, world.own.destination):
        refused = run("destination", "remove", target, "--tenant", "default", *shlex.split(CONFIRM), "-o", "json")
        assert refused.error["code"] == "not_found"
    assert run("destination", "remove", world.own.destination_name, *shlex.split(CONFIRM)).code != 0
    assert not world.app.destinations.get(world.own.destination).removed


def test_a_token_with_one_tenant_needs_no_tenant_option(world, cli, monkeypatch):
    monkeypatch.setenv("REDRIVE_LEDGER", world.address)
    monkeypatch.setenv("REDRIVE_TOKEN", world.night.token("ada", Role.OPERATOR, ["acme"]))
    assert [item["name"] for item in ok("destination", "list", "-o", "jsonl").lines] == ["acme-hooks"]
    assert ok("show", "acme-hooks", "-o", "json").json["tenant"] == "acme"
    assert world.own.dead in ok("show", world.own.dead).out
    assert world.own.dead in ok("show", "--timeline", world.own.dead).out


@pytest.mark.parametrize(
    "line",
    [
        "cancel --state waiting --reason testing --no-input",
        "cancel --dead --event-type order.paid --reason testing --no-input",
        "replay --event-type order.paid",
        "resend --event-type order.paid",
    ],
)
def test_bulk_action_previews_list_the_affected_tenants(world, cli, line):
    result = run(*shlex.split(line))
    assert {"acme", "zenith"} <= set((result.out + result.err).replace(",", " ").split())


def test_deletion_across_all_tenants_is_refused_while_a_tenant_is_selected(world, cli, monkeypatch):
    world.add_sweep()
    monkeypatch.setenv("REDRIVE_TENANT", "acme")
    world.night.desk.pass_time(2 * DAY)
    lines = ["sweep run notes", f"sweep confirm {world.sweep} {CHANGE}", f"sweep resume {world.sweep}"]
    for line in [
        *lines,
        *["ledger purge --retention delivered=1d", "sweep uninstall --force --yes"] * (cli == "database"),
        *[f"ledger forget-application billing {CHANGE}"] * (cli == "database"),
    ]:
        error = json.loads(run(*shlex.split(line), "-o", "json").err)["error"]
        assert (error["code"], error["param"]) == ("conflict", "tenant"), line
    assert [sweep.id for sweep in world.app.sweeps.latest()] == [world.sweep]
    ok("sweep", "run", "notes", "--at", "2026-08-02T00:00Z", "--all-tenants")


def test_tune_command_reports_only_on_the_selected_tenant(world, cli, monkeypatch):
    monkeypatch.setenv("REDRIVE_LEDGER", world.url)
    assert "zenith" in ok("policy", "tune").out
    assert "zenith" not in ok("policy", "tune", env={"REDRIVE_TENANT": "acme"}).out


def test_the_default_tenant_is_not_an_alias_for_the_tokens_tenant(world, cli, monkeypatch):
    monkeypatch.setenv("REDRIVE_LEDGER", world.address)
    monkeypatch.setenv("REDRIVE_TOKEN", world.night.token("ada", Role.OPERATOR, ["acme"]))
    before = world.snapshot(world.own)
    refused = run("publish", "order.paid", "{}", "--event-id", "new", "--tenant", "default", "-o", "json")
    assert refused.error["code"] == "forbidden"
    assert world.snapshot(world.own) == before


def test_why_command_explains_only_the_selected_tenant(world, cli, monkeypatch):
    monkeypatch.setenv("REDRIVE_TENANT", "acme")
    explanation = ok("why", "-o", "json").json
    assert (explanation["kind"], explanation["target"]) == ("tenant", "acme")
    for target in ("zenith", "zenith-hook"):
        error = run("why", target, "-o", "json").error
        assert error["code"] == "not_found"
        assert "zenith" not in error["hint"]


def test_resuming_a_schedule_missing_from_the_config_needs_all_tenants_if_a_tenant_is_configured(world, cli, tmp_path):
    world.app.schedules.pause("zenith-report", reason="testing")
    file = tmp_path / "redrive.toml"
    file.write_text('environment = "test"\ntenant = "acme"\n')
    assert run("schedule", "resume", "zenith-report", *shlex.split(CHANGE)).code != 0
    ok("schedule", "resume", "zenith-report", *shlex.split(CHANGE), "--all-tenants")


def test_destination_filter_finds_jobs_even_if_a_tenants_webhook_has_the_same_name(world, cli):
    policy = full_policy(max_attempts=1, max_age="1d")
    job = world.app.enqueue(
        "mail", {}, key="welcome", destination="acme-hooks", policy=policy, allow_unknown=True
    ).delivery_id

    def listed(*options):
        return run("delivery", "list", "--destination", "acme-hooks", *options, "-o", "jsonl")

    assert listed().code != 0
    assert [item["id"] for item in listed("--handler", "mail").lines] == [job]
    assert {item["destination"] for item in listed("--tenant", "acme").lines} == {world.own.destination}


@pytest.mark.parametrize(
    "line",
    [
        "show {dead}",
        "why {dead}",
        "show {planned}",
        f"replay plan {{dead}} {CHANGE}",
        f"cancel --dead {{dead}} {CONFIRM}",
        f"cancel {{waiting}} {CONFIRM}",
        f"delivery retry {{waiting}} {CONFIRM}",
        "resend {delivered}",
    ],
)
def test_id_of_another_tenant_is_not_found_with_the_tenant_option(world, cli, line):
    def call(tenant):
        return run(*shlex.split(line.format(**vars(tenant))), "--tenant", "acme", "-o", "json")

    assert call(world.other).error["code"] == "not_found"
    result = call(world.own)
    assert result.code == 0 or "paused" in result.out + result.err


def test_sweep_plans_and_reports_list_only_the_selected_tenant(world, cli, monkeypatch):
    world.add_sweep()
    monkeypatch.setenv("REDRIVE_TENANT", "acme")
    for line in ("sweep plan notes", f"sweep report {world.sweep}"):
        output = ok(*shlex.split(line), "-o", "json").out
        assert ("acme" in output, "zenith" in output) == (True, False)
        assert "zenith" in ok(*shlex.split(line), "-o", "json", "--all-tenants").out


def test_portal_link_opens_only_the_named_tenant(world, cli):
    for flags in ((), ("--read-only",)):
        url = ok("token", "portal-link", "/portal", "--tenant", "acme", *flags, "-o", "json").json["url"]
        session = world.app.tokens._sign_in(url.partition("token=")[2], source="portal")
        visitor = world.app.tokens.authenticate(session, source="portal")
        assert (visitor.tenants, visitor.read_only) == ({"acme"}, bool(flags))


def test_revoking_sessions_stays_in_the_selected_tenant(world, cli, monkeypatch):
    for tenant in ("acme", "zenith", "zenith"):
        world.app.endpoints(tenant).portal_link("/portal", user="bob")
    monkeypatch.setenv("REDRIVE_TENANT", "acme")
    revoke = ("token", "revoke-sessions", "-o", "json")
    for selection in ((), ("--tenant", ""), ("--user", "")):
        assert run(*revoke, *selection).error["code"] == "invalid_input"
    assert ok(*revoke, "--user", "bob").json == {"links": 1, "sessions": 0}
    assert ok(*revoke, "--tenant", "zenith").json == {"links": 2, "sessions": 0}
