"""``limit``, limits in a file, and workers that keep to them, on both kinds of ledger."""

import asyncio
import contextlib
import re
import shlex
import signal
import socket
import threading
import tomllib
from pathlib import Path
from typing import Any

import pytest
from tests.support.cli_rig import APP, call, environment, ok, run, spawn, wait_for_exit
from tests.support.pages import ROOT, examples
from tests.support.source_rig import running_worker
from tests.support.waiting import DEADLINE_S, NEVER_S, until, until_async
from tests.support.wording import mentions

from redrive import AddressPolicy, DestinationSettings, Redrive, Timeouts
from redrive.domain.limits import Gate, GateKind, Limit, Rate
from redrive.errors import InvalidInput
from redrive.ledger.limits import limit_scopes

ACME = Gate(GateKind.TENANT, "acme")


@pytest.fixture(params=["sqlite", "postgres"])
def ledger(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """A ledger's URL, in the settings of the working directory, with an application for it."""
    url = f"sqlite:///{tmp_path / 'ledger.db'}"
    if request.param == "postgres":
        url = request.getfixturevalue("database")
    (tmp_path / "shop.py").write_text(APP.replace("Redrive(", f"Redrive({url!r}, ", 1))
    configure(tmp_path, url)
    monkeypatch.chdir(tmp_path)
    for name in environment():
        if name.startswith("REDRIVE_"):
            monkeypatch.delenv(name)
    ok("init", "-q")
    return url


def configure(folder: Path, url: str, *tables: str) -> None:
    settings = f'ledger = "{url}"\nenvironment = "development"\nactor = "ops@host"\n'
    (folder / "redrive.toml").write_text(settings + "\n".join(tables))


def list_limits() -> dict[str, dict[str, Any]]:
    """By ``kind name``."""
    return {f"{item['kind']} {item['name']}".strip(): item for item in ok("limit", "list", "-o", "jsonl").lines}


def audit(url: str) -> list[tuple[Any, ...]]:
    with Redrive(url) as app:
        table = "audit" if url.startswith("sqlite") else "{schema}.audit"
        text = f"SELECT actor, action, target, reason FROM {table} ORDER BY audit"
        rows = app.ledger.read_sync(lambda tx: tx.rows(text))
    return [tuple(row) for row in rows if row[1].startswith(("limit.", "gate."))]


@pytest.mark.slow
@pytest.mark.promise("limits-at-run-time")
@pytest.mark.full_except("sqlite")
def test_limits_are_set_listed_changed_and_cleared(ledger: str) -> None:
    assert ok("limit", "list", "-o", "json").json == {"items": []}
    assert "no limits" in run("limit", "list").err
    result = ok("limit", "set", "--tenant", "trial", "--rate", "500/h", "--burst", "20", "--max-waiting", "10000")
    assert result.out == "tenant trial: 500/h, burst 20; 10,000 waiting, then refuse\n"
    ok("limit", "set", "--all", "--rate", "200/s")
    ok("limit", "set", "--handler", "mail", "--concurrency", "5", "--reason", "one mail server", "--actor", "ada@host")
    ok("limit", "set", "--tenant", "gold", "--weight", "3")
    ok("limit", "set", "--credential", "shared", "--rate", "10/s")
    changed = ok("limit", "set", "--tenant", "trial", "--concurrency", "2", "--when-full", "flag", "-o", "json").json
    assert {
        name: changed[name] for name in ("kind", "name", "rate", "burst", "concurrency", "when_full", "origin")
    } == {
        "kind": "tenant",
        "name": "trial",
        "rate": "500/h",
        "burst": 20,
        "concurrency": 2,
        "when_full": "flag",
        "origin": "operator",
    }
    assert list(list_limits()) == ["all", "handler mail", "tenant gold", "tenant trial", "credential shared"]
    table = ok("limit", "list").out.splitlines()
    assert table[0].split() == ["SCOPE", "LIMITS", "IN", "USE", "BLOCKED", "SET", "BY"]
    assert [" ".join(row.split()) for row in table[1:4]] == [
        "everything 200/s, burst 20 0 of 20 tokens - ops@host",
        "handler mail 5 at once 0 of 5 running - ada@host",
        "tenant gold weight 3 - - ops@host",
    ]
    assert mentions(ok("limit", "clear", "--handler", "mail", "--reason", "two now").out, "cleared", "handler mail")
    cleared = ok("limit", "clear", "--all", "-o", "json").json
    assert cleared == {"kind": "all", "name": "", "handler": None, "cleared": True}
    assert list(list_limits()) == ["tenant gold", "tenant trial", "credential shared"]
    assert [row for row in audit(ledger) if row[2] == "handler mail"] == [
        ("ada@host", "limit.set", "handler mail", "one mail server"),
        ("ops@host", "limit.cleared", "handler mail", "two now"),
    ]
    repeated = run("limit", "clear", "--all", "-o", "json")
    assert (repeated.code, repeated.error["code"]) == (1, "not_found")


@pytest.mark.parametrize(
    ("arguments", "message", "hint"),
    [
        (["--tenant", "a"], "nothing to set", "rate, concurrency"),
        (["--rate", "1/s"], "no limit scope", "--all, --handler, --destination"),
        (["--tenant", "a", "--all", "--rate", "1/s"], "more than one", "--all, --handler"),
        (["--tenant", "a", "--concurrency", "0"], "--concurrency must be 1 to 100,000", "pause"),
        (["--tenant", "a", "--max-waiting", "many"], "--max-waiting must be a whole number, or none", None),
        (["--tenant", "a", "--rate", "fast"], "not a rate", "5/s"),
        (["--tenant", "a", "--rate", "0/s"], "1 to 1,000,000", "10/s"),
        (["--tenant", "a", "--burst", "3"], "burst requires", "rate"),
        (["--handler", "mail", "--weight", "2"], "weight can", "--tenant"),
        (["--all", "--max-waiting", "2"], "queue depth", "--tenant"),
        (["--credential", "c", "--max-waiting", "2"], "queue depth", "--tenant"),
        (["--tenant", "a", "--max-waiting", "2", "--when-full", "drop"], "refuse or flag", None),
        (["--tenant", "a", "--when-full", "flag"], "requires max_waiting", "max_waiting"),
        (["--tenant", "", "--rate", "1/s"], "tenant must not be empty", None),
        (["--tenant", "a", "--rate", "1/s", "--reason", " "], "reason is required", None),
    ],
)
@pytest.mark.full_except("sqlite-arguments0")
def test_invalid_limit_is_rejected_with_a_hint_and_changes_nothing(
    ledger: str, arguments: list[str], message: str, hint: str | None
) -> None:
    result = run("limit", "set", *arguments, "-o", "json")
    assert (result.code, result.out) == (2, "")
    assert message in result.error["message"]
    assert hint is None or hint in result.error["hint"]
    assert list_limits() == {}
    assert audit(ledger) == []


@pytest.mark.full
def test_limit_set_accepts_a_webhook_destination_name_or_id_or_a_job_destination_name(ledger: str) -> None:
    ok("destination", "add", "acme", "https://example.com/a", "--tenant", "t1", "--no-input")
    destination = ok("show", "acme", "--tenant", "t1", "-o", "json").json
    identity = destination["destination_id"]
    ok("limit", "set", "--destination", "acme", "--tenant", "t1", "--rate", "5/s")
    ok("limit", "set", "--destination", identity, "--concurrency", "4")
    (limit,) = list_limits().values()
    assert (limit["kind"], limit["name"], limit["rate"], limit["concurrency"]) == ("destination", identity, "5/s", 4)
    assert "destination acme" in ok("limit", "list").out
    smtp = run("limit", "set", "--destination", "smtp", "--rate", "1/s")
    assert (smtp.code, smtp.err.splitlines()[0]) == (1, "error: unknown destination 'smtp'")
    ok("limit", "set", "--destination", "smtp", "--as-is", "--rate", "1/s")
    assert "destination smtp" in list_limits()
    unknown = run("limit", "set", "--destination", "dst_" + "0" * 26, "--rate", "1/s", "-o", "json")
    assert (unknown.code, unknown.error["code"]) == (1, "not_found")


@pytest.mark.full_except("sqlite")
def test_tenant_blocked_by_a_429_is_listed_and_unblocking_it_requires_a_reason(ledger: str) -> None:
    with Redrive(ledger) as app:
        until = app.ledger.estimate() + 3_600_000_000
        app.ledger.transact_sync(lambda tx, now: limit_scopes.block(tx, now, ACME, until, "http_429"))
    assert list_limits()["tenant acme"]["blocked_why"] == "http_429"
    assert "blocked until" in ok("limit", "list").out
    assert run("limit", "unblock", "--tenant", "acme").code == 2, "a reason is required"
    assert mentions(
        ok("limit", "unblock", "--tenant", "acme", "--reason", "they say so").out, "tenant acme", "not blocked"
    )
    assert list_limits() == {}
    assert audit(ledger) == [("ops@host", "gate.unblocked", "tenant acme", "they say so")]
    assert run("limit", "unblock", "--tenant", "acme", "--reason", "again").code == 1


@pytest.mark.promise("limits-at-run-time")
@pytest.mark.full
def test_removing_one_limit_keeps_the_others(ledger: str, tmp_path: Path) -> None:
    acme = ("limit", "set", "--tenant", "acme")
    ok(*acme, "--rate", "10/s", "--burst", "7", "--concurrency", "4", "--weight", "3", "--max-waiting", "9")
    expected = {"rate": "10/s", "burst": 7, "concurrency": 4, "weight": 3, "max_waiting": 9}
    for name, value in (("burst", 1), ("rate", None), ("concurrency", None), ("weight", 1)):
        limit = ok(*acme, f"--{name}", "none", "-o", "json").json
        expected |= {name: value} if name != "rate" else {"rate": None, "burst": None}
        assert {name: limit[name] for name in expected} == expected
    ok(*acme, "--max-waiting", "none")
    assert list_limits() == {}

    configure(tmp_path, ledger, TABLES)
    ok("limit", "set", "--handler", "work", "--rate", "1/s")
    restored = ok("limit", "set", "--handler", "work", "--rate", "none", "-o", "json").json
    assert (restored["rate"], restored["concurrency"], restored["origin"]) == (None, 5, "configuration"), (
        "as if it was cleared"
    )
    assert run("limit", "set", "--handler", "work", "--concurrency", "none").code == 6


TABLES = '[limits.all]\nrate = "100/s"\n[limits.tenant.acme]\nweight = 3\n[limits.handler.work]\nconcurrency = 5\n'


def work(folder: Path) -> None:
    result = call("worker", "--app", "shop:app", "--burst", "-q", cwd=folder)
    assert result.code == 0, result


@pytest.mark.full
def test_worker_applies_configured_limits_and_keeps_operator_overrides(ledger: str, tmp_path: Path) -> None:
    configure(tmp_path, ledger, TABLES)
    ok("limit", "set", "--handler", "work", "--concurrency", "9")
    work(tmp_path)
    limits = list_limits()
    assert {name: item["origin"] for name, item in limits.items()} == {
        "all": "configuration",
        "handler work": "operator",
        "tenant acme": "configuration",
    }
    assert (limits["all"]["rate"], limits["handler work"]["concurrency"], limits["tenant acme"]["weight"]) == (
        "100/s",
        9,
        3,
    )
    entries = len(audit(ledger))
    work(tmp_path)
    assert len(audit(ledger)) == entries, "each worker after the first finds them as they are"

    ok("limit", "clear", "--handler", "work")
    assert (list_limits()["handler work"]["concurrency"], list_limits()["handler work"]["origin"]) == (
        5,
        "configuration",
    )
    refused = run("limit", "clear", "--handler", "work", "-o", "json")
    assert (refused.code, refused.error["code"]) == (6, "conflict")

    configure(tmp_path, ledger, '[limits.all]\nrate = "50/s"\n')
    work(tmp_path)
    assert {name: item["rate"] for name, item in list_limits().items()} == {"all": "50/s"}
    configure(tmp_path, ledger)
    work(tmp_path)
    assert "all" in list_limits(), "a file that says nothing of limits changes none"
    configure(tmp_path, ledger, "[limits]\n")
    work(tmp_path)
    assert list_limits() == {}


def test_config_shows_limits_and_where_they_come_from(ledger: str, tmp_path: Path) -> None:
    configure(tmp_path, ledger, TABLES)
    settings = ok("config", "-o", "json").json["settings"]
    assert settings["limits"] == {
        "value": "everything: 100/s, burst 10; tenant acme: weight 3; handler work: at most 5 at once",
        "origin": "redrive.toml",
    }
    assert settings["breaker"]["origin"] == "default"
    assert " 0.25 " in ok("config").out, "a share is no length of time"
    configure(tmp_path, ledger, '[limits.tenants.acme]\nrate = "1/s"\n')
    invalid = run("config", "-o", "json")
    assert (invalid.code, invalid.error["hint"]) == (2, "did you mean tenant?")


@pytest.mark.promise("permits-before-reservation")
@pytest.mark.full
def test_throttled_jobs_use_no_attempts_and_run_when_the_limit_is_cleared(ledger: str, tmp_path: Path) -> None:
    ok("limit", "set", "--tenant", "acme", "--rate", "1/h", "--burst", "2")
    flags = ("--allow-unknown", "--default-policy")
    for key in range(5):
        ok("enqueue", "work", "1", "--key", str(key), "--tenant", "acme", *flags, "-q")
    prefix = "" if ledger.startswith("sqlite") else "{schema}."
    text = f"SELECT disposition, attempt, count(*) FROM {prefix}delivery_state GROUP BY 1, 2 ORDER BY 1, 2"
    with Redrive(ledger) as app:

        def states() -> list[tuple[int, ...]]:
            return [tuple(row) for row in app.ledger.read_sync(lambda tx: tx.rows(text))]

        process = spawn("worker", "--app", "shop:app", "-q", cwd=tmp_path)
        try:
            until(lambda: states() == [(0, 0, 3), (2, 1, 2)])
            view = list_limits()["tenant acme"]
            assert (view["tokens"], view["utilisation"]) == (0, 1.0)
            assert view["next_token_at"] is not None
            ok("limit", "set", "--tenant", "acme", "--rate", "2/h")
            until(lambda: states() == [(0, 0, 2), (2, 1, 3)])
            ok("limit", "clear", "--tenant", "acme")
            until(lambda: states() == [(2, 1, 5)])
        finally:
            process.send_signal(signal.SIGTERM)
            assert wait_for_exit(process).code == 0


@pytest.mark.full_except("sqlite")
def test_limits_passed_to_the_application_are_enforced(ledger: str) -> None:
    limits = {"tenant": {"acme": {"rate": "1/h", "burst": 1}}, Gate(GateKind.HANDLER, "work"): Limit(concurrency=2)}
    with Redrive(ledger, limits=limits) as app:  # type: ignore[arg-type]
        payloads: list[Any] = []

        @app.handler("work")
        async def handle(context: Any, payload: Any) -> None:
            payloads.append(payload)

        for key in range(3):
            app.enqueue("work", key, key=key, tenant="acme")
        app.enqueue("work", "other", key="other", tenant="other")

        async def main() -> None:
            stop = asyncio.Event()
            working = asyncio.create_task(app.work(stop=stop))
            async with asyncio.timeout(DEADLINE_S):
                await until_async(lambda: len(payloads) >= 2)
                stop.set()
                await working

        asyncio.run(main())
        assert len(payloads) == 2
        assert "other" in payloads
        views = {view.gate: view for view in app.limits.list()}
        assert views[ACME].rate == "1/h"
        assert views[Gate(GateKind.HANDLER, "work")].concurrency == 2


@pytest.mark.parametrize(
    "limits",
    [
        {"tenant": {"acme": {"rates": "1/s"}}},
        {Gate(GateKind.HANDLER, "work"): Limit(weight=2)},
        {Gate(GateKind.HANDLER, "work"): {"rate": "1/s"}},
        {"nobody": {"acme": {"rate": "1/s"}}},
        5,
    ],
)
def test_invalid_limits_are_rejected_by_the_constructor(limits: Any) -> None:
    with pytest.raises(InvalidInput):
        Redrive(limits=limits)
    assert Redrive(limits={ACME: Limit(Rate(1, per_us=1_000_000))})._configured_limits == {
        ACME: Limit(Rate(1, per_us=1_000_000))
    }


def warnings_of(check: str) -> list[dict[str, str]]:
    return [row for row in run("check", "-o", "json").json["checks"] if row["check"] == check]


def follow(advice: str) -> None:
    """Run each ``limit`` command in a text."""
    commands = re.findall(r"redrive (limit [^#\n]*)", advice)
    assert commands
    for command in commands:
        ok(*shlex.split(command))


@pytest.mark.slow
@pytest.mark.promise("limits-inherited")
@pytest.mark.parametrize("page", ["readme", "checklist"])
@pytest.mark.parametrize(("endpoints", "exports"), [(1, 0), (0, 5), (3, 5)])
def test_recommended_limits_leave_room_for_short_jobs(ledger: str, page: str, endpoints: int, exports: int) -> None:
    (checklist,) = examples("operate/production", "toml")
    limits = tomllib.loads(checklist)["limits"] if page == "checklist" else None
    if page == "readme":
        follow((ROOT / "README.md").read_text())
    started, finished, release = [], [], threading.Event()
    patient = Timeouts(first_byte=NEVER_S, total=NEVER_S)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1]
        policy = AddressPolicy.build(["127.0.0.1/32"], [port], allow_http=True)
        with Redrive(ledger, limits=limits, address_policy=policy) as app:
            export = app.task(name="shop.tasks.export")(lambda: started.append(1) or release.wait())
            mail = app.task(name="mail")(lambda: finished.append(1))
            for number in range(endpoints):
                settings = DestinationSettings(f"http://127.0.0.1:{port}/{number}", allow_http=True, timeouts=patient)
                app.destinations.add(f"crm{number}", settings, tenant="acme")
            webhooks = [app.publish("paid", {}, event_id=number, tenant="acme") for number in range(15 * endpoints)]
            for _ in range(exports):
                export.using(tenant="acme").enqueue()
            with running_worker(app), silent, contextlib.ExitStack() as stack:
                stack.callback(release.set)
                until(lambda: len(started) >= min(exports, 2))
                if webhooks:
                    silent.settimeout(DEADLINE_S)
                    stack.enter_context(silent.accept()[0])
                for _ in range(20):
                    mail.using(tenant="acme").enqueue()
                until(lambda: len(finished) == 20)
    assert not warnings_of("webhook concurrency")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("tables", "tenant"),
    [
        ('tenant."*".concurrency = 5', "*"),
        ('tenant."*".concurrency = 5\ndestination."*".concurrency = 2', "*"),
        ('tenant."*".concurrency = 5\nhandler.webhook.tenant."*".concurrency = 5', "*"),
        ('tenant."*".concurrency = 5\nhandler.webhook.concurrency = 4', None),
        ('tenant."*".rate = "5/s"', None),
        ('tenant."a b".concurrency = 3\nhandler.webhook.tenant."*".concurrency = 4', "a b"),
        ('tenant.default.concurrency = 9\nhandler.webhook.tenant."*".concurrency = 4', "default"),
        ('tenant."*".concurrency = 9\nhandler.webhook.tenant = {"*".concurrency = 4, gold.exempt = true}', "gold"),
        ('tenant."*".concurrency = 9\nhandler.webhook.tenant = {"*".concurrency = 4, gold.concurrency = 9}', "gold"),
        ('tenant = {"*".concurrency = 9, gold.exempt = true}\nhandler.webhook.tenant."*".concurrency = 4', None),
    ],
)
@pytest.mark.parametrize("ledger", ["sqlite"], indirect=True)
def test_check_warns_if_webhooks_can_fill_a_tenants_limit(
    ledger: str, tmp_path: Path, tables: str, tenant: str | None
) -> None:
    configure(tmp_path, ledger, "[limits]", tables)
    warnings = warnings_of("webhook concurrency")
    with Redrive(ledger, limits=tomllib.loads(tables)) as app:
        app.limits.apply()
    configure(tmp_path, ledger)
    assert warnings_of("webhook concurrency") == warnings, "stored limits count like configured ones"
    assert [row["state"] for row in warnings] == ["warning"] * (tenant is not None)
    for row in warnings:
        assert f"--tenant {shlex.quote(tenant)}" in row["advice"]
        follow(row["advice"])
    assert not warnings_of("webhook concurrency")


PATTERNS = {
    'handler."*".tenant."*"': "--handler * --tenant *",
    'handler."*"': "--handler *",
    'handler."reports.*"': "--handler reports.*",
    'handler."reports.*".tenant.acme': "--handler reports.* --tenant acme",
    'handler."http/jobs.*"': "--handler http/jobs.*",
    'tenant."free-*"': "--tenant free-*",
    'handler.work.tenant."free-*"': "--handler work --tenant free-*",
    'destination."crm-*"': "--destination crm-* --as-is",
    'credential."*"': "--credential *",
}


@pytest.mark.slow
def test_pattern_in_a_limit_is_refused_unless_it_is_a_name_in_use(ledger: str) -> None:
    for options in (*PATTERNS.values(), "--destination crm-*"):
        result = run("limit", "set", *options.split(), "--concurrency", "1")
        assert (result.code, "wildcard" in result.err) == (2, True), options
    assert list_limits() == {}
    assert run("pause", "--handler", "reports.*", "--as-is", "--reason", "test").code == 2
    ok("enqueue", "work", "--tenant", "M*A*S*H", "--destination", "crm-*", "--allow-unknown", "--default-policy")
    for options in ("--tenant M*A*S*H", "--handler work --tenant M*A*S*H", "--destination crm-*"):
        ok("limit", "set", *options.split(), "--rate", "1/s")
    assert not warnings_of("limit pattern")


@pytest.mark.slow
def test_pattern_in_the_configuration_is_reported_and_a_stored_one_can_be_cleared(ledger: str, tmp_path: Path) -> None:
    configure(tmp_path, ledger, *(f"[limits.{table}]\nconcurrency = 1" for table in PATTERNS))
    assert [row["state"] for row in warnings_of("limit pattern")] == ["warning"] * len(PATTERNS)
    worker = call("worker", "--app", "shop:app", "--burst", cwd=tmp_path)
    assert (worker.code, worker.err.count("wildcard there")) == (0, len(PATTERNS)), worker
    configure(tmp_path, ledger)
    ok("limit", "set", "--tenant", "free-*", "--concurrency", "none")
    warnings = warnings_of("limit pattern")
    assert len(warnings) == len(PATTERNS) - 1
    for row in warnings:
        follow(row["advice"])
    assert list_limits() == {}


@pytest.mark.parametrize(
    ("table", "quoted"),
    [
        ("handler.shop.export", '[limits.handler."shop.export"]'),
        ('handler.shop.tasks.export.tenant."*"', '[limits.handler."shop.tasks.export".tenant."*"]'),
        ("handler.export.tenant.acme.com", '[limits.handler.export.tenant."acme.com"]'),
        ("destination.api.example.com", '[limits.destination."api.example.com"]'),
    ],
)
def test_limit_on_an_unquoted_name_with_dots_gets_the_quoted_form(table: str, quoted: str) -> None:
    with pytest.raises(InvalidInput) as error:
        Redrive(limits=tomllib.loads(f"[{table}]\nconcurrency = 1"))
    assert error.value.hint.endswith(quoted)
