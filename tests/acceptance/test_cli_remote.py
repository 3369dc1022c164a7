"""The command line at a server's API: every command there is either works, or says what it needs."""

from __future__ import annotations

import logging
import tomllib
from collections.abc import Iterator
from functools import cache
from ipaddress import ip_network
from pathlib import Path
from typing import Any, Final

import pytest
import typer
from tests.acceptance.cleanup_rig import AT, POLICY, SWEEP, Shop
from tests.acceptance.cli_rig import Ran, Receiver, ok, receiver, run

from redrive import AddressPolicy, Redrive
from redrive.api import Api
from redrive.cli.main import app as commands
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role

HERE: Final = ("config", "simulate", "version")
"""These are about this machine."""
AT_THE_LEDGER: Final = {
    "init": (),
    "migrate": (),
    "check": (),
    "rehearse": (),
    "up": (),
    "relay": (),
    "worker": (),
    "metrics": (),
    "verify": (),
    "tune": (),
    "purge": (),
    "dead import": ("orders",),
    "backup": ("copy.db",),
    "ledger copy": ("--to", "postgresql:///unused"),
    "ledger reopen": ("--reason", "postponed"),
    "audit export": (),
    "sweep export": (SWEEP,),
    "audit verify": (),
    "audit checkpoint": (),
    "token create": ("--role", "viewer"),
    "token list": (),
    "queue setup": ("orders",),
    "token revoke": ("tok_x",),
    "retention install": (),
    "retention uninstall": (),
    "retention suggest": ("note",),
}


@cache
def known() -> frozenset[str]:
    """Every command: ``dead list``."""

    def below(group: Any, before: str) -> Iterator[str]:
        for name, one in group.commands.items():
            if getattr(one, "commands", None):
                yield from below(one, f"{before}{name} ")
            if not getattr(one, "commands", None) or name == "worker":
                yield before + name

    return frozenset(below(typer.main.get_command(commands), ""))


class Far:
    """Somebody at the command line, who has a token and the server's address; and the ledger behind that."""

    def __init__(self, shop: Shop, app: Redrive, receiver: Receiver) -> None:
        self.shop, self.app, self.receiver = shop, app, receiver
        self.used: set[str] = set()

    def __call__(self, *arguments: str, code: int = 0) -> Ran:
        """Run a command over the API."""
        self.used.add(max((name for name in known() if " ".join(arguments).startswith(name)), key=len))
        ran = run(*arguments)
        assert ran.code == code, (arguments, ran)
        return ran

    def work(self, **how: bool) -> None:
        """Have the application behind the server work."""
        logging.getLogger("redrive").handlers.clear()  # what a command before has logged to is closed
        self.app.run(**how)

    def same(self, *arguments: str) -> Any:
        """Return the command's JSON, after checking that direct database access gives the same result."""
        found = self(*arguments, "-o", "json").json
        direct = ok(*arguments, "-o", "json", env={"REDRIVE_LEDGER": self.shop.url}).json
        if found != direct:  # a relative time, such as "1 s ago", may have advanced between the two calls
            found = self(*arguments, "-o", "json").json
        assert found == direct
        return found


@pytest.fixture
def far(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Far]:
    monkeypatch.chdir(tmp_path)
    shop = Shop(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    ok("init")
    ok("retention", "install")
    with receiver() as hooks:
        allowed = AddressPolicy((ip_network("127.0.0.0/8"),), frozenset({hooks.port}), allow_http=True)
        rules = {"cleanup": tomllib.loads(POLICY)["cleanup"], "retention": {"delivered": "90d"}}
        app = Redrive(shop.url, address_policy=allowed, **rules)
        app.schedule("report", cron="0 * * * *")(lambda context, payload: None)
        server = AsgiServer(Api(app), "127.0.0.1", 0, only=True)
        monkeypatch.setenv("REDRIVE_LEDGER", server.address)
        # With a line end, as a file of variables from Windows leaves it.
        monkeypatch.setenv("REDRIVE_TOKEN", app.tokens.create("ada", Role.ADMIN)[0] + "\r")
        yield Far(shop, app, hooks)
        server.close()
        app.close()
    shop.engine.dispose()


@pytest.mark.promise("cli-remote")
def test_every_command_works_at_the_api_or_says_what_it_needs(far: Far, monkeypatch: pytest.MonkeyPatch) -> None:
    """One after the other, as over a night."""
    destinations(far)
    dead = work(far)
    recovery(far, dead)
    gates(far)
    schedules(far)
    sweeps(far)
    fleet(far)
    assert far.same("resend", "--destination", "hooks")["selected"] > 0
    far("destination", "remove", "lost", "--reason", "gone", "--yes")
    assert [one["name"] for one in far.same("destination", "list", "--removed")["items"]] == ["lost~removed"]
    for name, more in AT_THE_LEDGER.items():
        refused = far(*name.split(), *more, code=2).err.splitlines()
        assert "direct database access" in refused[0], name
        assert "--ledger" in refused[1], name
    assert far.used | set(HERE) == known()
    monkeypatch.setenv("REDRIVE_TOKEN", "redrive_\x07")
    assert "non-ASCII" in run("dead", "list").err
    monkeypatch.delenv("REDRIVE_TOKEN")
    assert run("dead", "list").err.startswith("error: REDRIVE_TOKEN")


def destinations(far: Far) -> None:
    far.receiver.answers |= {"/lost": 404, "/strict": 422}
    for name in ("hooks", "lost", "strict"):
        url = far.receiver.url(f"/{name}")
        far("destination", "add", name, url, "--allow-http", "--max-attempts", "2", "--floor", "0s")
    refused = far("destination", "add", "signed", "https://example.com/", "--generate-secret", "new.secret", code=2)
    assert "--secret env:NAME" in refused.err
    assert not Path("new.secret").exists()
    far("destination", "change", "hooks", "--max-attempts", "7", "--reason", "slower")
    far("destination", "rotate-secret", "hooks", "--secret", "env:HOOKS_SECRET")
    settings = far.app.destinations.get("hooks").settings
    assert settings.url == far.receiver.url("/hooks"), "what is not told stays as it is"
    assert (settings.policy.max_attempts, settings.secrets[0].ref) == (7, "env:HOOKS_SECRET")
    far("destination", "change", "hooks", "--clear", "secrets")
    assert "held" in far("destination", "disable", "hooks", "--reason", "moving", "--yes").out
    assert far.same("destination", "show", "hooks")["disabled_why"] == "moving"
    far("destination", "enable", "hooks")
    assert "hooks responded with status 200" in far("destination", "test", "hooks").out
    assert "status 404" in far("destination", "test", "lost", code=1).out
    assert len(far.same("destination", "list")["items"]) == 3
    far("schema", "set", "order.paid", '{"type": "object"}')
    assert far.same("schema", "list")["items"] == [{"event_type": "order.paid", "schema": {"type": "object"}}]
    far("schema", "remove", "order.paid")
    assert far.app.destinations.schemas() == {}


def work(far: Far) -> list[str]:
    """Deliveries; two of them are dead, and these are returned."""
    far("publish", "order.paid", '{"n": 1}', "--event-id", "A-1")
    far("enqueue", "report", "1", "--key", "k")
    job = far("enqueue", "report", "2", "--key", "later", "--delay", "1h", "-o", "json").json["delivery"]
    far("delivery", "hold", job, "--reason", "look")
    assert "held" in far("why", job).out
    far("delivery", "release", job, "--reason", "fine")
    assert far("retry", job, "-o", "json").json["preview"]
    far("delivery", "cancel", job, "--reason", "no", "--yes")
    far.work(burst=True)
    listed = far.same("delivery", "list")["items"]
    assert len(listed) == 5
    (sent,) = (one for one in listed if one["event_id"] and one["disposition"] == "delivered")
    assert "delivered" in far("delivery", "show", sent["id"]).out
    far.same("delivery", "timeline", sent["id"])
    assert far("timeline", sent["event_id"]).out.count("accepted") == 3
    assert "added destination lost" in far("timeline", "lost").out
    assert far("dead", "count", "--status", "404", "-o", "json").json["total"] == 1
    assert far("dead", "errors", "--status", "404", "-o", "json").json["total"] == 1
    dead = far("dead", "list", "-o", "json").json["items"]
    far("dead", "show", dead[0]["delivery"])
    return [one["delivery"] for one in dead]


def recovery(far: Far, dead: list[str]) -> None:
    assert "1 delivery would be replayed" in far("replay", "--status", "404").out, "and not all that are dead"
    far.same("dead", "errors")
    far("dead", "approve-discard", "--status", "404", "--reason", "agreed", "--yes")
    chosen = ("--destination", "lost", "--reason", "mended", "-o", "json")
    far("plan", "rules", "--approve-over", "0", "--reason", "be careful")
    plan = far("plan", "create", *chosen).json["id"]
    for looks in ("show", "items", "diff"):
        far("plan", looks, plan)
    far("plan", "approve", plan, "--reason", "fine", code=4)  # who plans does not approve
    far("plan", "reject", plan, "--reason", "no")
    far("plan", "rules", "--approve-over", "never", "--reason", "trust")
    assert far.app.plans.rules().approve_over is None
    far.receiver.answers.clear()
    plan = far("plan", "create", *chosen).json["id"]
    far("release", "start", plan)
    far("release", "halt", plan, "--reason", "wait")
    far("release", "resume", plan, "--reason", "go", "--rate", "5/s")
    far("release", "set-rate", plan, "4/s", "--reason", "slower")
    while far.app.releases.list_running():
        far.app.releases.step(plan)
        far.work(burst=True)
    assert "1 delivered" in far("release", "watch", plan).out
    assert "1 delivered" in far("release", "report", plan).out
    assert "was delivered" in far("timeline", plan).out
    other = far("plan", "create", "--destination", "strict", "--reason", "mended", "-o", "json").json["id"]
    far("release", "start", other)
    far("release", "end", other, "--reason", "no")
    assert len(far("plan", "list", "-o", "json").json["items"]) == 3
    left = next(one for one in dead if far.app.operations.show(one).disposition == "dead")
    far("dead", "correct", left, '{"n": 2}', "--reason", "a typo")
    far("dead", "discard", "--destination", "strict", "--reason", "too old", "--yes")


def gates(far: Far) -> None:
    far("pause", "--destination", "hooks", "--reason", "moving")
    far("resume", "--destination", "hooks", "--reason", "moved")
    far("limit", "set", "--destination", "hooks", "--rate", "5/s", "--concurrency", "2")
    assert "2 at once" in far("limit", "list").out
    far("limit", "clear", "--destination", "hooks")
    far("limit", "unblock", "--destination", "hooks", "--reason", "x", code=1)  # nothing blocks it


def schedules(far: Far) -> None:
    assert "report" in far("schedule", "list").out
    assert len(far("schedule", "next", "report", "-n", "3", "-o", "jsonl").lines) == 3
    far("schedule", "run", "report", "--at", "2026-12-01T02:00Z")
    far("schedule", "backfill", "report", "--from", "2026-12-01T03:00Z", "--to", "2026-12-01T05:00Z")
    far("schedule", "pause", "report", "--reason", "moving")
    far("schedule", "resume", "report")
    assert "requested" in far("schedule", "history", "report").out
    with Redrive(far.shop.url) as previous:
        previous.schedule("digest", cron="@daily")(lambda context, payload: None)
        previous.schedules.run("digest")
    assert far("schedule", "remove", "digest", "--reason", "retired", "-o", "json").json["name"] == "digest"
    assert "digest" not in far("schedule", "list").out


def sweeps(far: Far) -> None:
    for number in range(3):
        far.shop.add(f"t{number}", 200, 2)
    assert "6 rows of 3 tenants" in far("sweep", "plan", "notes", "--at", AT).out
    far.same("sweep", "plan", "notes", "--at", AT)
    far.same("retention", "check", "--no-counts")
    assert [one["policy"] for one in far("retention", "check", "-o", "json").json["impacts"]] == ["notes"]
    far("sweep", "run", "notes", "--at", AT)
    assert "does not await" in far("sweep", "confirm", SWEEP, "--reason", "expected", code=6).err
    far("sweep", "cancel", SWEEP, "--reason", "wait")
    far("sweep", "resume", SWEEP)
    far.work(burst=True)
    assert far.shop.notes() == set()
    assert far.same("sweep", "report", SWEEP)["deleted"] == 6
    assert len(far.same("sweep", "list")["items"]) == 1
    far.same("sweep", "show", SWEEP)
    assert far.same("sweep", "verify", SWEEP)["problems"] == []
    assert far("sweep", "forecast", "notes", "-o", "json").json["partitions"] == 3
    assert "no rows" in far("sweep", "restore", SWEEP, code=6).err


def fleet(far: Far) -> None:
    # Backfilled runs start one at a time, so the last burst may have enqueued one as it ended.
    for delivery in far("delivery", "list", "--handler", "report", "-o", "json").json["items"]:
        if delivery["disposition"] == "waiting":
            far("delivery", "cancel", delivery["id"], "--reason", "not needed", "--yes")
    assert "deliveries" in far("doctor").out
    assert "Jain" in far("figures", "--window", "1h").out
    assert "nothing is waiting for tenant default" in far("why", "--tenant", "default").out
    assert "delivered=90d" in far("status").out
    assert "due" in far("status", "--due").out
    far("worker", "list")
    far("envelope", "list")
    assert "ada" in far("audit", "list").out
