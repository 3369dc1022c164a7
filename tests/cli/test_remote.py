"""The command line at a server's API: every command there is either works, or says what it needs."""

import json
import logging
import re
import tomllib
from collections.abc import Iterator
from ipaddress import ip_network
from pathlib import Path
from typing import Any, Final

import pytest
from tests.support.cleanup_rig import AT, POLICY, SWEEP, Shop
from tests.support.cli_rig import CliResult, Receiver, ok, receiver, run
from tests.support.commands import all_commands

from redrive import AddressPolicy, Redrive
from redrive.api import Api
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role

LOCAL_COMMANDS: Final = ("config", "policy simulate", "config version")
"""These are about this machine."""
DATABASE_ONLY_COMMANDS: Final = {
    "init": (),
    "ledger migrate": (),
    "check": (),
    "ledger rehearse": (),
    "up": (),
    "worker relay": (),
    "worker": (),
    "status metrics": (),
    "ledger verify": (),
    "policy tune": (),
    "ledger purge": (),
    "ledger forget-application": ("billing", "--reason", "retired"),
    "dead import": ("orders",),
    "dead peek": ("orders",),
    "ledger backup": ("copy.db",),
    "ledger copy": ("--to", "postgresql:///unused"),
    "ledger reopen": ("--reason", "postponed"),
    "ledger adopt": ("--from", "production"),
    "ledger declare-original": (),
    "ledger rename-environment": ("--from", "production"),
    "ledger rekey": (),
    "ledger audit export": (),
    "sweep export": (SWEEP,),
    "ledger audit verify": (),
    "ledger audit checkpoint": (),
    "token create": ("--role", "viewer"),
    "token list": (),
    "queue setup": ("orders",),
    "token revoke": ("tok_x",),
    "sweep install": (),
    "sweep uninstall": (),
    "sweep suggest": ("note",),
}


class RemoteCli:
    """Somebody at the command line, who has a token and the server's address; and the ledger behind that."""

    def __init__(self, shop: Shop, app: Redrive, receiver: Receiver) -> None:
        self.shop, self.app, self.receiver = shop, app, receiver
        self.used: set[str] = set()

    def __call__(self, *arguments: str, code: int = 0) -> CliResult:
        """Run a command over the API."""
        self.used.add(max((name for name in all_commands() if " ".join(arguments).startswith(name)), key=len))
        result = run(*arguments)
        assert result.code == code, (arguments, result)
        return result

    def work(self, **options: bool) -> None:
        """Have the application behind the server work."""
        logging.getLogger("redrive").handlers.clear()  # what a command before has logged to is closed
        self.app.run(**options)

    def same(self, *arguments: str) -> Any:
        """Return the command's JSON without ages, after checking that direct database access gives the same result."""
        results = self(*arguments, "-o", "json"), ok(*arguments, "-o", "json", env={"REDRIVE_LEDGER": self.shop.url})
        # An age, such as "(1 s ago)", can advance between two commands.
        remote_json, direct = (json.loads(re.sub(r"\((now|[\w ]+ ago)\)", "(age)", result.out)) for result in results)
        assert remote_json == direct
        return remote_json


@pytest.fixture
def remote(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[RemoteCli]:
    monkeypatch.chdir(tmp_path)
    shop = Shop(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    ok("init")
    ok("sweep", "install")
    with receiver() as hooks:
        allowed = AddressPolicy((ip_network("127.0.0.0/8"),), frozenset({hooks.port}), allow_http=True)
        rules = {"cleanup": tomllib.loads(POLICY)["cleanup"], "retention": {"delivered": "90d"}}
        app = Redrive(shop.url, address_policy=allowed, **rules)
        app.schedule("report", cron="0 * * * *")(lambda context, payload: None)
        server = AsgiServer(Api(app), "127.0.0.1", 0, only=True)
        monkeypatch.setenv("REDRIVE_LEDGER", server.address)
        # With a line end, as a file of variables from Windows leaves it.
        monkeypatch.setenv("REDRIVE_TOKEN", app.tokens.create("ada", Role.ADMIN)[0] + "\r")
        yield RemoteCli(shop, app, hooks)
        server.close()
        app.close()
    shop.engine.dispose()


@pytest.mark.slow
@pytest.mark.promise("cli-remote")
def test_every_command_works_over_the_api_or_requires_database_access(
    remote: RemoteCli, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One after the other, as over a night."""
    check_destinations(remote)
    dead = check_deliveries(remote)
    check_recovery(remote, dead)
    check_limits(remote)
    check_schedules(remote)
    check_sweeps(remote)
    check_fleet(remote)
    assert remote.same("resend", "--destination", "hooks")["selected"] > 0
    remote("destination", "remove", "lost", "--reason", "gone", "--yes")
    assert [destination["name"] for destination in remote.same("destination", "list", "--removed")["items"]] == [
        "lost~removed"
    ]
    remote("token", "portal-link", "/portal", "--tenant", "acme", "--read-only")
    remote("token", "revoke-sessions", "--user", "bob")
    for name, arguments in DATABASE_ONLY_COMMANDS.items():
        refused = remote(*name.split(), *arguments, code=2).err.splitlines()
        assert "direct database access" in refused[0], name
        assert "--ledger" in refused[1], name
    assert remote.used | set(LOCAL_COMMANDS) == all_commands()
    monkeypatch.setenv("REDRIVE_TOKEN", "redrive_\x07")
    assert "non-ASCII" in run("dead", "list").err
    monkeypatch.delenv("REDRIVE_TOKEN")
    assert run("dead", "list").err.startswith("error: REDRIVE_TOKEN")


def check_destinations(remote: RemoteCli) -> None:
    remote.receiver.answers |= {"/lost": 404, "/strict": 422}
    for name in ("hooks", "lost", "strict"):
        url = remote.receiver.url(f"/{name}")
        remote("destination", "add", name, url, "--allow-http", "--max-attempts", "2", "--floor", "0s")
    refused = remote("destination", "add", "signed", "https://example.com/", "--generate-secret", "new.secret", code=2)
    assert "--secret env:NAME" in refused.err
    assert not Path("new.secret").exists()
    remote("destination", "change", "hooks", "--max-attempts", "7", "--reason", "slower")
    remote("destination", "release-type", "mail.reset", "--reason", "public", "--yes")
    remote("destination", "rotate-secret", "hooks", "--secret", "env:HOOKS_SECRET")
    settings = remote.app.destinations.get("hooks").settings
    assert settings.url == remote.receiver.url("/hooks"), "what is not told stays as it is"
    assert (settings.policy.max_attempts, settings.secrets[0].ref) == (7, "env:HOOKS_SECRET")
    remote("destination", "change", "hooks", "--clear", "secrets")
    assert "held" in remote("destination", "disable", "hooks", "--reason", "moving", "--yes").out
    assert remote.same("show", "hooks")["disabled_why"] == "moving"
    remote("destination", "enable", "hooks")
    assert "hooks responded with status 200" in remote("destination", "test", "hooks").out
    assert "status 404" in remote("destination", "test", "lost", code=1).out
    assert len(remote.same("destination", "list")["items"]) == 3
    remote("destination", "schema", "set", "order.paid", '{"type": "object"}')
    assert remote.same("destination", "schema", "list")["items"] == [
        {"event_type": "order.paid", "schema": {"type": "object"}}
    ]
    remote("destination", "schema", "remove", "order.paid")
    assert remote.app.destinations.schemas() == {}


def check_deliveries(remote: RemoteCli) -> list[str]:
    """Deliveries; two of them are dead, and these are returned."""
    remote("publish", "order.paid", '{"n": 1}', "--event-id", "A-1")
    remote("enqueue", "report", "1", "--key", "k")
    job = remote("enqueue", "report", "2", "--key", "later", "--delay", "1h", "-o", "json").json["delivery"]
    remote("pause", job, "--reason", "look")
    assert "held" in remote("why", job).out
    remote("resume", job, "--reason", "fine")
    assert remote("delivery", "retry", job, "-o", "json").json["preview"]
    assert remote("failures", "-o", "json").json["complete"]
    assert remote("recover", "--since", "1h", "-o", "json").json["preview"]
    remote("cancel", job, "--reason", "no", "--yes")
    remote.work(burst=True)
    listed = remote.same("delivery", "list")["items"]
    assert len(listed) == 5
    (sent,) = (delivery for delivery in listed if delivery["event_id"] and delivery["disposition"] == "delivered")
    assert "delivered" in remote("show", sent["id"]).out
    assert remote.same("show", "--timeline", sent["id"]) == remote.same("show", sent["id"], "--timeline")
    assert remote("show", "--timeline", sent["event_id"]).out.count("accepted") == 3
    assert "added destination lost" in remote("show", "--timeline", "lost").out
    assert remote("dead", "count", "--status", "404", "-o", "json").json["total"] == 1
    assert remote("dead", "errors", "--status", "404", "-o", "json").json["total"] == 1
    dead = remote("dead", "list", "-o", "json").json["items"]
    remote("show", "--timeline", dead[0]["delivery"])
    return [dead_letter["delivery"] for dead_letter in dead]


def check_recovery(remote: RemoteCli, dead: list[str]) -> None:
    assert "1 delivery would be replayed" in remote("replay", "--status", "404").out, "and not all that are dead"
    remote.same("dead", "errors")
    assert remote("dead", "export", "--file", "dead.jsonl", "-o", "json").json["count"] == len(dead)
    remote("dead", "acknowledge", "--status", "404", "--reason", "known", "--expected", "--yes")
    remote("dead", "unmark", remote.same("dead", "expected")["items"][0]["id"], "--reason", "changed")
    remote("dead", "approve-discard", "--status", "404", "--reason", "agreed", "--yes")
    selection = ("--destination", "lost", "--reason", "mended", "-o", "json")
    remote("replay", "rules", "--approve-over", "0", "--reason", "be careful")
    plan = remote("replay", "plan", *selection).json["id"]
    for subcommand in ("items", "diff"):
        remote("replay", subcommand, plan)
    assert f"redrive replay approve {plan}" in remote("show", plan).err
    remote("replay", "approve", plan, "--reason", "fine", code=4)  # who plans does not approve
    remote("replay", "reject", plan, "--reason", "no")
    remote("replay", "rules", "--approve-over", "never", "--reason", "trust")
    assert remote.app.plans.rules().approve_over is None
    remote.receiver.answers.clear()
    plan = remote("replay", "plan", *selection).json["id"]
    remote("replay", "start", plan)
    remote("replay", "halt", plan, "--reason", "wait")
    remote("replay", "resume", plan, "--reason", "go", "--rate", "5/s")
    remote("replay", "set-rate", plan, "4/s", "--reason", "slower")
    while remote.app.releases.list_running():
        remote.app.releases._step(plan)
        remote.work(burst=True)
    assert "1 delivered" in remote("replay", "watch", plan).out
    assert "1 delivered" in remote("replay", "report", plan).out
    assert "was delivered" in remote("show", "--timeline", plan).out
    other_plan = remote("replay", "plan", "--destination", "strict", "--reason", "mended", "-o", "json").json["id"]
    remote("replay", "start", other_plan)
    remote("replay", "end", other_plan, "--reason", "no")
    assert len(remote("replay", "list", "-o", "json").json["items"]) == 3
    still_dead = next(
        delivery_id for delivery_id in dead if remote.app.operations.show(delivery_id).disposition == "dead"
    )
    assert remote("recover", still_dead, "-o", "json").json["replay"]["selected"] == 1
    remote("correct", still_dead, "{}", "--dry-run")
    remote("cancel", still_dead, "--reason", "too old", "--dry-run")
    remote("correct", still_dead, '{"n": 2}', "--reason", "a typo")
    remote("cancel", "--dead", "--destination", "strict", "--reason", "too old", "--yes")


def check_limits(remote: RemoteCli) -> None:
    remote("pause", "--destination", "hooks", "--reason", "moving")
    remote("resume", "--destination", "hooks", "--reason", "moved")
    remote("limit", "set", "--destination", "hooks", "--rate", "5/s", "--concurrency", "2")
    assert "2 at once" in remote("limit", "list").out
    remote("limit", "clear", "--destination", "hooks")
    remote("limit", "unblock", "--destination", "hooks", "--reason", "x", code=1)  # nothing blocks it


def check_schedules(remote: RemoteCli) -> None:
    assert "report" in remote("schedule", "list").out
    assert len(remote("schedule", "next", "report", "-n", "3", "-o", "jsonl").lines) == 3
    remote("schedule", "run", "report", "--at", "2026-12-01T02:00Z")
    remote("schedule", "backfill", "report", "--from", "2026-12-01T03:00Z", "--to", "2026-12-01T05:00Z")
    remote("schedule", "pause", "report", "--reason", "moving")
    remote("schedule", "resume", "report")
    assert "requested" in remote("schedule", "history", "report").out
    with Redrive(remote.shop.url) as previous:
        previous.schedule("digest", cron="@daily")(lambda context, payload: None)
        previous.schedules.run("digest")
    assert remote("schedule", "remove", "digest", "--reason", "retired", "-o", "json").json["name"] == "digest"
    assert "digest" not in remote("schedule", "list").out


def check_sweeps(remote: RemoteCli) -> None:
    for number in range(3):
        remote.shop.add(f"t{number}", 200, 2)
    assert "6 rows of 3 tenants" in remote("sweep", "plan", "notes", "--at", AT).out
    remote.same("sweep", "plan", "notes", "--at", AT)
    remote.same("sweep", "check", "--no-counts", "--rehearse")
    assert [impact["policy"] for impact in remote("sweep", "check", "-o", "json").json["impacts"]] == ["notes"]
    remote("sweep", "run", "notes", "--at", AT)
    assert "does not await" in remote("sweep", "confirm", SWEEP, "--reason", "expected", code=6).err
    remote("sweep", "cancel", SWEEP, "--reason", "wait")
    remote("sweep", "resume", SWEEP)
    remote.work(burst=True)
    assert remote.shop.notes() == set()
    assert remote.same("sweep", "report", SWEEP)["deleted"] == 6
    assert len(remote.same("sweep", "list")["items"]) == 1
    remote.same("show", SWEEP)
    assert remote.same("sweep", "verify", SWEEP)["problems"] == []
    assert remote("sweep", "forecast", "notes", "-o", "json").json["partitions"] == 3
    assert "no rows" in remote("sweep", "restore", SWEEP, code=6).err
    remote("sweep", "extend", SWEEP, "--until", "2035-01-01T00:00Z", "--reason", "review", code=6)
    assert remote.same("sweep", "move-tenant", "acme", "apex")["preview"]
    assert (
        remote("sweep", "move-tenant", "acme", "apex", "--reason", "renamed", "--yes", "-o", "json").json["records"]
        == {}
    )
    assert "nobody" in remote("sweep", "erase", "nobody", code=1).err
    remote("ledger", "erase-tenant", "nobody", "--missing-ok", "--reason", "closed", "--yes")
    assert remote("ledger", "erasures", "nobody", "-o", "json").json["state"] == "done"


def check_fleet(remote: RemoteCli) -> None:
    # Backfilled runs start one at a time, so the last burst may have enqueued one as it ended.
    for delivery in remote("delivery", "list", "--handler", "report", "-o", "json").json["items"]:
        if delivery["disposition"] == "waiting":
            remote("cancel", delivery["id"], "--reason", "not needed", "--yes")
    assert "deliveries" in remote("doctor").out
    assert "Jain" in remote("status", "stats", "--window", "1h").out
    assert "nothing is waiting for tenant default" in remote("why", "--tenant", "default").out
    assert "delivered=90d" in remote("status").out
    assert "due" in remote("status", "--due").out
    remote("worker", "list")
    remote("worker", "stacks")
    remote("worker", "interrupt", "--handler", "job", "--reason", "hung", "--yes")
    remote("worker", "versions")
    assert "ada" in remote("ledger", "audit", "list").out
