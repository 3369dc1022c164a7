"""Every command that changes something has a dry run, which makes the command's checks and changes nothing."""

import logging
import shlex
import tomllib
from collections.abc import Iterator
from ipaddress import ip_network
from pathlib import Path
from typing import Any, Final

import pytest
import typer
from tests.support.cleanup_rig import AT, POLICY, SWEEP, Shop
from tests.support.cli_rig import LOCAL, SECRET, CliResult, Receiver, ok, receiver, run
from tests.support.commands import app as commands
from tests.support.hangs import stage_stuck_job
from tests.support.raw_sql import dump

from redrive import AddressPolicy, Redrive
from redrive.api import Api
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.policy import JOBS
from redrive.runtime.deployment import start_deployment
from redrive.runtime.internals import AppInternals

READ_ONLY: Final = {
    *("check", "config", "config version", "doctor", "show", "why", "failures", "policy simulate", "policy tune"),
    *("status", "status metrics", "status stats", "worker list", "worker versions", "limit list", "token list"),
    *("destination list", "destination schema list", "delivery list", "dead list", "dead count", "dead errors"),
    *("schedule list", "schedule next", "schedule history", "worker stacks", "ledger erasures", "dead expected"),
    *(f"replay {name}" for name in ("list", "items", "diff", "report")),
    *(f"sweep {name}" for name in ("plan", "forecast", "list", "report", "verify", "export", "suggest", "check")),
    *(f"ledger audit {name}" for name in ("list", "export", "verify", "checkpoint")),
}
"""At most, these write a report to a file that the user names, or record a read of payloads in the audit log."""
LONG_RUNNING: Final = {"up", "worker", "worker relay"}
NEEDS_BROKER: Final = {"queue setup", "dead import", "dead peek"}
NEEDS_TWO_DATABASES: Final = {
    "ledger copy",
    "ledger reopen",
    "ledger adopt",
    "ledger declare-original",
    "ledger rename-environment",
}
CLEANUP: Final = POLICY.replace("100%", "50%") + 'archive = "7d"\n'


def visible_commands(command: Any = None, path: str = "") -> Iterator[tuple[str, Any]]:
    """Yield each command that can be run."""
    command = command or typer.main.get_command(commands)
    runnable = getattr(command, "default_command", command)
    if path and not hasattr(runnable, "commands"):
        yield path, runnable
    for name, child in getattr(command, "commands", {}).items():
        yield from visible_commands(child, f"{path} {name}".strip())


COMMANDS: Final = dict(visible_commands())
CHANGING: Final = COMMANDS.keys() - READ_ONLY - LONG_RUNNING


@pytest.mark.promise("cli-dry-run")
def test_every_command_is_read_only_or_long_running_or_has_a_dry_run() -> None:
    with_flag = {path for path, command in COMMANDS.items() if any("--dry-run" in p.opts for p in command.params)}
    assert CHANGING - with_flag == set()


class Operator:
    """Runs each command as a dry run and then for real, and compares the two."""

    def __init__(self, shop: Shop, app: Redrive, hooks: Receiver, *, is_remote: bool) -> None:
        self.shop, self.app, self.hooks, self.is_remote = shop, app, hooks, is_remote
        self.covered: set[str] = set()
        self.approver = {"REDRIVE_ACTOR": "bob", "REDRIVE_TOKEN": app.tokens.create("bob", Role.ADMIN)[0]}

    def state(self) -> Any:
        files = {path.name for path in self.shop.folder.iterdir() if not path.name.endswith(("-wal", "-shm"))}
        return dump(self.shop.url), files - {"__pycache__"}, len(self.hooks.seen)

    def dry(self, line: str, code: int = 0, **options: Any) -> CliResult:
        """Run a command with ``--dry-run -o json``. Over the API, also check the text output."""
        before = self.state()
        result = run(*shlex.split(line), "--dry-run", "-o", "json", **options)
        table = run(*shlex.split(line), "--dry-run", **options) if self.is_remote else result
        assert (table.code, result.code) == (code, code), (line, table, result)
        assert self.state() == before, line
        if code == 0:
            assert table.out, line
            self.covered.add(max((name for name in COMMANDS if f"{line} ".startswith(f"{name} ")), key=len))
        return result

    def __call__(self, line: str, *, yes: bool = False, code: int = 0, **options: Any) -> Any:
        """Check that the dry run reports a change and predicts the audit log. Return the real command's JSON."""
        report = self.dry(line, **options).json
        assert report["dry_run"], line
        assert report.get("changes", True) or report["audit_entries"], line  # some commands have their own report
        before, known_entries = self.state(), len(list(self.app.audit.export()))
        result = run(*shlex.split(line), *["--yes"] * yes, "-o", "json", **options)
        assert result.code == code, (line, result)
        assert self.state() != before, line
        predicted = [entry["action"] for entry in report.get("audit_entries", ())]
        assert [entry.action for entry in self.app.audit.export()][known_entries:][: len(predicted)] == predicted
        return result.json if result.out else None

    def fails(self, line: str, *, yes: bool = False) -> None:
        """Check that the dry run fails as the real command does."""
        result = run(*shlex.split(line), *["--yes"] * yes, "-o", "json")
        assert result.code not in (0, 3), (line, result)
        assert self.dry(line, result.code).error["code"] == result.error["code"], line

    def work(self) -> None:
        logging.getLogger("redrive").handlers.clear()  # the stream of the last command is closed
        self.app.run(burst=True)


@pytest.fixture(params=["sqlite", "api", "postgres"])
def operator(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Operator]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOOKS_SECRET", SECRET)
    url = request.getfixturevalue("database") if request.param == "postgres" else f"sqlite:///{tmp_path}/shop.db"
    shop = Shop(url, tmp_path)
    with receiver() as hooks:
        schedule = '[schedules.report]\ncron = "0 0 1 1 *"\nhandler = "report"\n'
        shop.settings(CLEANUP + schedule, LOCAL.format(port=hooks.port))
        ok("init")
        ok("sweep", "install")
        allowed = AddressPolicy((ip_network("127.0.0.0/8"),), frozenset({hooks.port}), allow_http=True)
        with Redrive(url, address_policy=allowed, **tomllib.loads(CLEANUP + schedule)) as app:
            app.handler("report")(lambda context, payload: None)
            server = AsgiServer(Api(app), "127.0.0.1", 0, only=True)
            if request.param == "api":
                monkeypatch.setenv("REDRIVE_LEDGER", server.address)
                monkeypatch.setenv("REDRIVE_TOKEN", app.tokens.create("ada", Role.ADMIN)[0])
            yield Operator(shop, app, hooks, is_remote=request.param == "api")
            server.close()
    shop.engine.dispose()


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
@pytest.mark.promise("cli-dry-run")
def test_dry_run_of_every_changing_command_predicts_it_and_changes_nothing(operator: Operator) -> None:
    check_destinations(operator)
    check_deliveries(operator)
    check_replays(operator)
    check_limits_and_schedules(operator)
    check_sweeps(operator)
    if not operator.is_remote:
        check_administration(operator)
        assert CHANGING - operator.covered - NEEDS_BROKER - NEEDS_TWO_DATABASES == set()


def check_destinations(cli: Operator) -> None:
    add = f"destination add hooks {cli.hooks.url('/hooks')} --allow-http --max-attempts 2 --floor 1h"
    cli(add if cli.is_remote else f"{add} --generate-secret hooks.secret")
    cli.fails(add)
    cli.fails("destination add other http://example.com/")
    cli("destination change hooks --max-attempts 3")
    cli("destination rotate-secret hooks --secret env:MISSING_SECRET --overlap 0s")
    cli.fails("destination test hooks")
    cli("destination rotate-secret hooks --secret env:HOOKS_SECRET --overlap 0s")
    cli("destination test hooks")
    cli("destination disable hooks --reason moving", yes=True)
    cli("destination enable hooks")
    cli("destination release-type mail.reset --reason public", yes=True)
    cli.fails("destination enable hoks")
    cli("destination schema set order.sent {}")
    cli.fails("""destination schema set order.sent '{"type": 5}'""")
    cli("destination schema remove order.sent")


def check_deliveries(cli: Operator) -> None:
    cli("publish order.paid {} --event-id 1")
    assert cli.dry("publish order.paid {} --event-id 1").json["created"] is False
    cli.fails("publish order.paid [] --event-id 1")
    cli.fails("publish order.paid { --event-id 2")
    enqueue = "enqueue other 1 --allow-unknown --default-policy --delay 1h --key"
    job = cli(f"{enqueue} k")["delivery"]
    cli(f"{enqueue} merged --if-pending keep")
    cli.fails(f"{enqueue} k".replace(" 1 ", " 2 "))
    cli(f"pause {job} --reason look")
    cli.fails(f"pause {job} --reason look")
    cli(f"resume {job} --reason fine")
    cli(f"cancel {job} --reason no", yes=True)
    cli.fails(f"cancel {job} --reason no", yes=True)
    cli("cancel --handler other --reason no", yes=True)
    cli.work()
    cli("resend --destination hooks --since 1h --reason lost --wait 0s", yes=True, code=8)
    cli.work()
    cli.app.enqueue("unhandled", key=1, allow_unknown=True, policy=JOBS)
    cli.hooks.answers["/hooks"] = 503
    cli.app.publish("order.paid", {}, event_id="retried")
    cli.work()
    cli("delivery retry --destination hooks --reason fixed", yes=True)
    cli.fails("delivery retry --destination hooks --reason fixed --rate fast", yes=True)
    stage_stuck_job(cli.app, "hung")
    cli("worker interrupt --handler hung --pause --reason hung")


def check_replays(cli: Operator) -> None:
    cli.hooks.answers["/hooks"] = 404
    dead = [cli.app.publish("order.paid", {}, event_id=f"dead-{number}").deliveries[0] for number in range(5)]
    cli.work()
    cli("dead export --file dead.jsonl")
    cli(f"correct {dead[0]} [] --reason typo")
    cli(f"dead acknowledge {dead[1]} --reason known", yes=True)
    cli(f"dead acknowledge {dead[1]} --expected --reason routine", yes=True)
    cli(f"dead unmark {cli.app.dead_letters.list_expected()[0].id} --reason changed")
    cli(f"dead approve-discard {dead[1]} --reason agreed", yes=True)
    cli(f"cancel {dead[1]} --reason old", yes=True)
    cli("replay rules --approve-over 0 --reason careful")
    cli(f"replay reject {cli(f'replay plan {dead[2]} --reason fixed')['id']} --reason no")
    plan = cli(f"replay plan {dead[2]} {dead[3]} --reason fixed")["id"]
    cli.fails(f"replay start {plan}")
    cli(f"replay approve {plan} --reason fine", env=cli.approver)
    cli(f"replay start {plan}")
    assert cli.dry(f"replay watch {plan}").json["changes"]
    cli(f"replay halt {plan} --reason wait")
    cli(f"replay resume {plan} --reason go")
    cli(f"replay set-rate {plan} 1/s --reason slower")
    cli.fails(f"replay set-rate {plan} 999/s --reason faster")
    cli("replay halt --all --reason wait")
    cli(f"replay end {plan} --reason no")
    assert cli.dry(f"replay {dead[4]} --reason fixed").json["preview"]["selected"] == 1
    if "recover" in COMMANDS:
        cli.dry("recover --destination hooks --reason fixed")
    cli(f"replay {dead[4]} --reason fixed", yes=True, code=8)
    cli.fails("replay --destination hoks --reason fixed", yes=True)


def check_limits_and_schedules(cli: Operator) -> None:
    cli("pause --destination hooks --reason moving")
    cli.fails("pause --destination hooks --reason again")
    cli.fails("pause --destination hoks --reason moving")
    cli.dry("resume --destination hooks")
    ok("resume", "--destination", "hooks", "--reason", "moved")
    cli("limit set --destination hooks --rate 5/s")
    cli.fails("limit set --destination hooks --concurrency -1")
    cli("limit clear --destination hooks")
    cli.fails("limit unblock --tenant default --reason fine")
    cli.hooks.answers["/hooks"], cli.hooks.act = 429, lambda headers, body: {"retry-after": "600"}
    cli.app.publish("order.paid", {}, event_id="throttled")
    cli.work()
    cli("limit unblock --destination hooks --reason fine")
    cli("destination remove hooks --reason gone", yes=True)
    cli("schedule run report --at 2026-08-01T02:00Z")
    cli("schedule backfill report --from 2024-01-01T00:00Z --to 2025-06-01T00:00Z")
    cli("schedule pause report --reason moving")
    cli("schedule resume report")
    cli.fails("schedule pause reprt --reason moving")
    with Redrive(cli.shop.url) as previous:
        previous.schedule("digest", cron="@daily")(lambda context, payload: None)
        previous.schedules.run("digest")
    cli("schedule remove digest --reason retired")


def check_sweeps(cli: Operator) -> None:
    cli.shop.add("acme", 200, 2000)
    cli.fails("sweep run nots")
    cli(f"sweep run notes --at {AT}", code=5)
    cli(f"sweep confirm {SWEEP} --reason expected")
    cli(f"sweep cancel {SWEEP} --reason wait")
    cli.fails(f"sweep cancel {SWEEP} --reason wait")
    cli(f"sweep resume {SWEEP}")
    cli.work()
    cli.fails(f"sweep extend {SWEEP} --until 2020-01-01T00:00Z --reason review")
    cli(f"sweep extend {SWEEP} --until 2035-01-01T00:00Z --reason review")
    cli.fails("sweep move-tenant acme acme --reason renamed", yes=True)
    cli.fails("sweep move-tenant acme apex --reason renamed", yes=True)
    for tenant in ("acme", "apex"):  # a move needs evidence of the new key
        cli.shop.release(cli.shop.place(tenant, None))
    cli("sweep move-tenant acme apex --reason renamed", yes=True)
    cli("sweep move-tenant apex acme --reason renamed", yes=True)
    cli(f"sweep restore {SWEEP} --reason mistake", yes=True)
    cli("sweep erase acme --table note --key id=1 --reason request", yes=True)
    cli.fails("ledger erase-tenant nobody --reason closed", yes=True)
    cli("ledger erase-tenant nobody --missing-ok --reason closed", yes=True)


def check_administration(cli: Operator) -> None:
    cli.fails("sweep uninstall --database env:MISSING", yes=True)
    cli("sweep uninstall --force", yes=True)
    cli("sweep install")
    cli(f"token revoke {cli('token create --role viewer')['id']}")
    cli.fails("token create --role viewr")
    cli.fails("token revoke tok_x")
    cli("token portal-link /portal --tenant acme --read-only")
    cli.fails("token portal-link /portal --tenant acme --for 2d")
    cli("token revoke-sessions --tenant acme")
    cli.fails("token revoke-sessions")
    for line in ("init", "ledger migrate", "ledger verify", "ledger purge --retention delivered=1d"):
        cli.dry(line)
    with Redrive(cli.shop.url, name="billing") as retired:
        start_deployment(AppInternals(retired), is_burst=True)
    cli("ledger forget-application billing --reason retired")
    cli.fails("ledger forget-application billing --reason retired")
    cli.fails("ledger migrate --environment production")
    cli.fails("init --environment production")
    cli.fails("ledger rekey")
    cli.dry("ledger rekey", env={"REDRIVE_SECRET_KEYS": "env:LEDGER_KEY", "LEDGER_KEY": "k" * 43 + "="})
    if cli.shop.url.startswith("sqlite"):
        cli.dry("ledger verify --repair-clock")
        cli("ledger backup copy.db")
        cli.fails("ledger backup missing/copy.db")
    cli.fails("ledger backup copy.db")
    cli.covered.add("ledger backup")
    cli.dry("ledger rehearse")


@pytest.mark.real_migrations
def test_dry_run_of_init_creates_neither_ledger_nor_configuration(
    url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    before = dump(url) if url.startswith("postgres") else None
    assert len(ok("init", "--ledger", url, "--dry-run", "-o", "json").json["changes"]) == 2
    assert list(tmp_path.iterdir()) == []
    assert before is None or dump(url) == before
    assert run("init", "--ledger", "sqlite:///missing/ledger.db", "--dry-run").code == 1


@pytest.mark.slow
def test_dry_run_of_copy_and_reopen_changes_neither_database(
    database: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    ok("init")
    ok("enqueue", "work", "--unique", "--allow-unknown", "--default-policy")
    for arguments in (("copy", "--to", database), ("reopen", "--reason", "postponed", "--yes")):
        before = dump("sqlite:///redrive.db"), dump(database)
        assert ok("ledger", *arguments, "--dry-run", "-o", "json").json["changes"]
        assert (dump("sqlite:///redrive.db"), dump(database)) == before
        ok("ledger", *arguments)
    assert run("ledger", "copy", "--to", database, "--dry-run").code == 6, "the target is not empty"
