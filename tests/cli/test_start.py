"""The command itself: init, migrate, config, usage, exit codes, JSON purity, completion, the application."""

import json
import os
import re
import sqlite3
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.cli_rig import APP, call, command, environment, ok, run, write
from tests.support.services.needs import required
from tests.support.wording import mentions

from redrive import __version__
from redrive.config.settings import NAMES, env_var_name
from redrive.ledger.sqlite.migrate import migrations


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    for name in list(os.environ):
        if name.startswith("REDRIVE_"):
            monkeypatch.delenv(name)
    return tmp_path


# init, migrate, version


@pytest.mark.slow
@pytest.mark.real_migrations
@pytest.mark.promise("cli-commands")
def test_init_creates_a_ledger_and_prints_the_next_steps(folder: Path) -> None:
    result = ok("init")
    (created,) = result.out.splitlines()
    assert mentions(created, "created", "redrive.db", "'development'")
    for step in ("redrive destination add", "redrive publish", "redrive up"):
        assert step in result.err
    second = ok("init", "-o", "json")
    assert second.json == {
        "ledger": "sqlite:///redrive.db",
        "path": "redrive.db",
        "environment": "development",
        "steps": [],
        "pending": [],
        "created": False,
        "config_written": None,
    }
    assert second.err == ""


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.real_migrations
@pytest.mark.promise("migrations", "cli-commands")
def test_migrate_prints_the_pending_sql_and_changes_nothing(folder: Path) -> None:
    (folder / "redrive.db").touch()
    result = ok("ledger", "migrate", "--sql")
    assert "CREATE TABLE" in result.out
    assert (folder / "redrive.db").stat().st_size == 0
    assert ok("ledger", "migrate", "--sql", "-o", "json").json["pending"] is True
    assert f"applied {len(migrations())} " in ok("ledger", "migrate").out
    assert ok("ledger", "migrate", "--sql").out == ""
    assert ok("ledger", "migrate", "-o", "json").json["steps"] == []
    assert ok("status").code == 0


@pytest.mark.real_migrations
def test_migrate_does_not_create_a_missing_database_file(folder: Path) -> None:
    result = run("ledger", "migrate")
    assert (result.code, result.out) == (1, "")
    assert "does not exist" in result.err
    assert "redrive init" in result.err
    assert not list(folder.iterdir())


def test_version_command_prints_package_python_and_database_versions() -> None:
    assert ok("--version").out == f"redrive {__version__}\n"
    assert ok("config", "version", "-o", "json").json["redrive"] == __version__
    assert re.match(rf"redrive {re.escape(__version__)} \(Python \S+, SQLite \S+\)$", ok("config", "version").out)
    server = ok("config", "version", "--ledger", "postgresql://h/d")
    assert re.search(r"Python \S+, psycopg \S+, libpq \d+\.\d+\)$", server.out)
    assert server.err == "", "what is known about SQLite does not matter there"


# Settings reach the commands.


@pytest.mark.promise("cli-commands", "cli-precedence")
def test_config_prints_every_value_and_its_origin(folder: Path) -> None:
    write(folder, [("redrive.toml", 'slots = 5\n[profile.p]\nlease = "4s"\n')])
    result = ok("config", "--poll", "2s", "--profile", "p", "-o", "json", env={"REDRIVE_TENANT": "acme"})
    settings = result.json["settings"]
    assert set(settings) == set(NAMES)
    assert settings["poll"] == {"value": 2.0, "origin": "flag --poll"}
    assert settings["tenant"] == {"value": "acme", "origin": "env REDRIVE_TENANT"}
    assert settings["lease"] == {"value": 4.0, "origin": "redrive.toml [profile.p]"}
    assert settings["slots"] == {"value": 5, "origin": "redrive.toml"}
    assert settings["reap"] == {"value": 1.0, "origin": "default"}
    table = ok("config").out.splitlines()
    assert table[0].split() == ["SETTING", "VALUE", "FROM"]
    assert [line.split()[0] for line in table[1:]] == list(NAMES)
    assert table[6].split() == ["slots", "5", "redrive.toml"]


@pytest.mark.promise("job-few-threads")
def test_config_shows_the_default_slot_count(folder: Path) -> None:
    def slots(*options: str) -> list[str]:
        return ok("config", *options).out.splitlines()[6].split(maxsplit=2)

    name, value, origin = slots()
    assert (name, value) == ("slots", "100")
    assert mentions(origin, "default", "16", "not async")
    assert slots("--threads", "4") == ["slots", "100", "default"]
    assert ok("config", "-o", "json").json["settings"]["slots"] == {"value": 100, "origin": "default"}


TABLES = (
    "queues",
    "limits",
    "breaker",
    "schedules",
    "recovery",
    "cleanup",
    "signature_formats",
    "endpoint_template",
    "portal_options",
    "services",
)
"""Settings that only a file can have."""


@pytest.mark.slow
@pytest.mark.promise("cli-precedence")
def test_every_setting_has_a_cli_flag_and_an_environment_variable() -> None:
    text = ok("config", "--help-all", env={"COLUMNS": "200", "TERM": "dumb"}).out
    for name in (name for name in NAMES if name not in TABLES):
        assert f"--{name.replace('_', '-')}" in text.replace("--no-", "")
        assert env_var_name(name).startswith("REDRIVE_")


def test_options_may_stand_before_or_after_the_command(folder: Path) -> None:
    for arguments in (
        ["-o", "json", "--ledger", "sqlite:///a.db", "init"],
        ["init", "-o", "json", "--ledger", "sqlite:///a.db"],
        ["--ledger", "sqlite:///b.db", "-o", "table", "init", "--ledger", "sqlite:///a.db", "-o", "json"],
    ):
        assert ok(*arguments).json["path"] == "a.db"
    assert not (folder / "b.db").exists()


@pytest.mark.promise("cli-precedence")
@pytest.mark.parametrize(
    ("file", "text", "expected"),
    [
        ("redrive.toml", "slot = 5\n", "redrive.toml: 'slot' is not a setting"),
        ("pyproject.toml", "[tool.redrive]\nconcurrency = 5\n", "'concurrency' is not a setting"),
    ],
)
def test_an_unknown_setting_stops_every_command(folder: Path, file: str, text: str, expected: str) -> None:
    write(folder, [(file, text)])
    for arguments in (["init"], ["config"], ["status"], ["up"], ["publish", "a.b", "--unique"]):
        result = run(*arguments)
        assert (result.code, result.out) == (2, "")
        assert expected in result.err
        assert "did you mean slots?" in result.err
    assert not (folder / "redrive.db").exists()


# Exit codes and where things are printed.


@pytest.mark.promise("no-authorities")
@pytest.mark.full
def test_check_command_warns_about_missing_ca_certificates(monkeypatch: pytest.MonkeyPatch) -> None:
    def ca_finding() -> tuple[str, str]:
        checks = {check["check"]: check for check in ok("check", "-o", "json").json["checks"]}
        finding = checks["certificate authorities"]
        return finding["state"], finding["advice"] or ""

    ok("init")
    assert ca_finding() == ("ok", "")
    for name in ("SSL_CERT_FILE", "SSL_CERT_DIR"):
        monkeypatch.setenv(name, "/nothing")
    state, advice = ca_finding()
    assert state == "warning"
    assert "ca-certificates" in advice


@pytest.mark.promise("ledger-environment", "cli-exit-codes")
@pytest.mark.full
def test_environment_mismatch_exits_4_and_changes_nothing(folder: Path) -> None:
    ok("init", "--environment", "prod")
    before = (folder / "redrive.db").read_bytes()
    for arguments in (
        ["status"],
        ["init"],
        ["ledger", "migrate"],
        ["ledger", "migrate", "--sql"],
        ["check"],
        ["up", "--until-idle"],
        ["ledger", "verify"],
        ["publish", "a.b", "{}", "--unique"],
    ):
        result = run(*arguments, "--environment", "staging", "-o", "json")
        assert (result.code, result.out) == (4, ""), arguments
        assert result.error["code"] == "environment_mismatch"
        assert "'prod'" in result.error["message"]
        assert "'staging'" in result.error["message"]
    assert (folder / "redrive.db").read_bytes() == before


@pytest.mark.real_migrations
@pytest.mark.promise("cli-exit-codes")
def test_missing_ledger_exits_1_and_suggests_init(folder: Path) -> None:
    for arguments in (["status"], ["delivery", "list"], ["up"], ["publish", "a.b", "{}", "--unique"]):
        result = run(*arguments)
        assert (result.code, result.out) == (1, "")
        assert "redrive.db does not exist" in result.err
        assert "create it with: redrive init" in result.err
        assert "--profile" in result.err
    assert not list(folder.iterdir())


@pytest.mark.promise("ledger-refuses-newer", "ledger-refuses-foreign")
@pytest.mark.parametrize("kind", ["text", "other database", "newer"])
def test_commands_reject_a_non_ledger_file_or_newer_schema_without_modifying_the_file(folder: Path, kind: str) -> None:
    path = folder / "redrive.db"
    if kind == "text":
        path.write_text("not a database at all, and long enough to be read as a header of one\n" * 20)
    elif kind == "other database":
        connection = sqlite3.connect(path)
        connection.execute("CREATE TABLE theirs (x)")
        connection.close()
    else:
        ok("init")
        connection = sqlite3.connect(path)
        connection.execute("PRAGMA user_version = 999")
        connection.execute("INSERT INTO schema_migration VALUES (999, 'future', 'x', 1, 0)")
        connection.commit()
        connection.close()
    before = path.read_bytes()
    for arguments in (["status"], ["init"], ["ledger", "migrate"], ["up", "--until-idle"]):
        if (kind, arguments) == ("other database", ["init"]):
            continue  # that adds a ledger to it
        result = run(*arguments, "-o", "json")
        assert (result.code, result.out) == (1, ""), arguments
        assert result.error["code"] == ("ledger_version" if kind == "newer" else "not_a_ledger")
        assert result.error["hint"]
    assert path.read_bytes() == before


@pytest.mark.promise("cli-output", "cli-exit-codes")
@pytest.mark.parametrize(
    "arguments",
    [
        ["nonsense"],
        ["status", "--nonsense"],
        ["enqueue"],
        ["delivery", "list", "--limit", "x"],
        ["status", "-o", "yaml"],
        ["status", "extra"],
        ["enqueue", "job", "null"],
        ["enqueue", "job", "null", "--key", "1", "--unique"],
        ["publish", "a.b", "{}"],
        ["publish", "a.b", "{}", "--event-id", "1", "--unique"],
        ["cancel", "dlv_1", "-y"],
        ["destination", "disable", "x", "-y"],
    ],
)
@pytest.mark.full_except("arguments4")
def test_usage_error_exits_2_and_prints_to_stderr(arguments: list[str]) -> None:
    ok("init")
    result = run(*arguments)
    assert (result.code, result.out) == (2, "")
    assert result.err.strip()
    if "-o" in arguments:
        return
    as_json = run(*arguments, "-o", "json")
    assert (as_json.code, as_json.out) == (2, "")
    assert set(as_json.error) == {"code", "message", "param", "hint"}


@pytest.mark.promise("cli-output")
@pytest.mark.parametrize("spelling", [["-o", "json"], ["-ojson"], ["--output=json"], ["--output", "jsonl"]])
def test_errors_are_printed_as_one_json_document_in_json_output_modes(spelling: list[str]) -> None:
    assert run("status", *spelling).error["code"] == "not_found"
    assert run("status", "--nonsense", *spelling).error["code"] == "usage"


READS = [
    ["status"],
    ["config"],
    ["config", "version"],
    ["ledger", "verify"],
    ["ledger", "migrate"],
    ["check"],
    ["delivery", "list"],
    ["dead", "list"],
    ["dead", "count"],
    ["destination", "list"],
    ["destination", "schema", "list"],
]


@pytest.mark.promise("cli-output", "cli-exit-codes")
@pytest.mark.parametrize("arguments", READS, ids=" ".join)
@pytest.mark.full_except("status")
def test_empty_result_exits_0_with_only_json_on_stdout(arguments: list[str]) -> None:
    ok("init")
    result = ok(*arguments, "-o", "json")
    assert isinstance(result.json, dict)
    assert result.err == ""
    assert all(isinstance(item, dict) for item in ok(*arguments, "-o", "jsonl").lines)
    assert ok(*arguments, "-q").err == ""


@pytest.mark.promise("cli-exit-codes")
def test_keyboard_interrupt_exits_130(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    from redrive.cli import session

    def interrupted(self: object, *, handlers: bool = False) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(session.CliSession, "_open_app", interrupted)
    result = run("status")
    assert (result.code, result.out, result.err) == (130, "", "error: interrupted\n")


def test_unexpected_exception_is_reported_by_class_and_location_without_its_message(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    from redrive.cli import session

    def broken(self: object, *, handlers: bool = False) -> None:
        raise ZeroDivisionError("whsec_whatever was in it")

    monkeypatch.setattr(session.CliSession, "_open_app", broken)
    result = run("status")
    assert (result.code, result.out) == (1, "")
    assert "unexpected ZeroDivisionError at test_start.py:" in result.err
    assert "whsec_" not in result.err
    assert run("status", "-o", "json").error["code"] == "internal"


@pytest.mark.promise("cli-terminal-safe")
@pytest.mark.full
def test_output_has_no_colour_when_not_writing_to_a_terminal(folder: Path) -> None:
    ok("init")
    for arguments in (["status"], ["config"], ["nonsense"]):
        result = call(*arguments, cwd=folder)
        assert "\x1b" not in result.out + result.err


@pytest.mark.promise("cli-output")
@pytest.mark.full
def test_a_broken_pipe_ends_quietly(folder: Path) -> None:
    ok("init")
    write(folder, [("shop.py", APP)])
    reader, writer = os.pipe()
    os.close(reader)
    for arguments in (["config"], ["delivery", "list", "--all", "-o", "jsonl"], ["status", "-o", "json"], ["--help"]):
        result = subprocess.run(
            command(*arguments), cwd=folder, env=environment(), stdout=writer, stderr=subprocess.PIPE, timeout=60
        )
        assert result.stderr == b""
        assert result.returncode in (0, 1)
    os.close(writer)


@pytest.mark.slow
@pytest.mark.promise("cli-completion")
def test_completion_knows_commands_destinations_and_handlers(folder: Path) -> None:
    ok("init")
    ok("destination", "add", "orders", "https://example.com/")
    ok("destination", "add", "other", "https://example.com/")
    write(folder, [("shop.py", APP), ("redrive.toml", 'app = "shop:app"\n')])

    def complete(line: str) -> list[str]:
        extra = {"_REDRIVE_COMPLETE": "complete_bash", "COMP_WORDS": line, "COMP_CWORD": str(line.count(" "))}
        result = subprocess.run(
            [sys.executable, "-P", "-c", "from redrive.cli.main import main; main()"],
            cwd=folder,
            env=environment(**extra),
            capture_output=True,
            text=True,
            timeout=60,
        )
        return sorted(result.stdout.split())

    assert complete("redrive dest") == ["destination"]
    assert complete("redrive show or") == ["orders"]
    assert complete("redrive destination test o") == ["orders", "other"]
    assert complete("redrive enqueue w") == ["work"]
    script = subprocess.run(
        [sys.executable, "-P", "-c", "from redrive.cli.main import main; main()"],
        cwd=folder,
        env=environment(_REDRIVE_COMPLETE="source_bash"),
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert "_redrive_completion" in script.stdout
    checked = subprocess.run([required("bash"), "-n"], input=script.stdout, text=True, capture_output=True, timeout=60)
    assert (checked.returncode, checked.stderr) == (0, "")


@pytest.mark.promise("cli-progress")
def test_progress_is_printed_to_stderr_except_in_json_and_quiet_modes(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    from redrive.cli.output import Output, OutputMode, ProgressReporter

    monkeypatch.setattr(ProgressReporter, "EVERY_S", 0.0)
    with Output().progress("verifying") as progress:
        progress(1000, 5000)
        progress(2000)
    assert capsys.readouterr() == ("", "verifying: 1,000 of 5,000\nverifying: 2,000\n")
    for silent in (Output(OutputMode.JSON), Output(verbosity=-1)):
        with silent.progress("verifying") as progress:
            progress(1, 2)
    assert capsys.readouterr() == ("", "")


# The application.


def test_cli_uses_the_ledger_url_set_in_the_application_object(folder: Path) -> None:
    text = 'from redrive import Redrive\napp = Redrive("sqlite:///own.db", environment="prod")\n'
    write(folder, [("own_ledger.py", text), ("redrive.toml", 'app = "own_ledger:app"\n')])
    assert ok("init", "-o", "json").json["path"] == "own.db"
    settings = ok("config", "-o", "json").json["settings"]
    assert settings["ledger"] == {"value": "sqlite:///own.db", "origin": "app own_ledger:app"}
    assert settings["environment"] == {"value": "prod", "origin": "app own_ledger:app"}
    assert ok("status", "--ledger", f"sqlite:///{folder}/own.db", "-o", "json").json["environment"] == "prod"


def test_config_shows_the_application_worker_settings(folder: Path) -> None:
    text = """from redrive import Redrive, WorkerSettings
app, threaded = Redrive(worker=WorkerSettings(slots=40, lease_s=60)), Redrive()
threaded.handler("a")(lambda context, payload: None)
"""
    write(folder, [("own_workers.py", text)])
    settings = ok("config", "--app", "own_workers:app", "-o", "json").json["settings"]
    assert settings["lease"] == {"value": 60.0, "origin": "app own_workers:app"}
    assert settings["reap"] == {"value": 1.0, "origin": "default"}
    table = ok("config", "--app", "own_workers:app", "--lease", "9s").out.splitlines()
    assert [" ".join(line.split()) for line in table[6:8]] == [
        "slots 40 app own_workers:app",
        "lease 9 s flag --lease",
    ]
    table = ok("config", "--app", "own_workers:threaded").out.splitlines()
    assert table[6].split(maxsplit=2) == ["slots", "16", "app own_workers:threaded"]


@pytest.mark.parametrize(
    ("arguments", "env", "origin"),
    [
        (["--ledger", "sqlite:///b.db"], {}, "flag --ledger sets ledger sqlite:///b.db"),
        ([], {"REDRIVE_LEDGER": "sqlite:///b.db"}, "env REDRIVE_LEDGER sets ledger sqlite:///b.db"),
    ],
)
def test_conflicting_ledger_settings_are_an_error(
    folder: Path, arguments: list[str], env: dict[str, str], origin: str
) -> None:
    write(folder, [("two_ledgers.py", 'from redrive import Redrive\napp = Redrive("sqlite:///a.db")\n')])
    result = run("status", "--app", "two_ledgers:app", *arguments, "-o", "json", env=env)
    assert (result.code, result.error["code"]) == (2, "config")
    assert f"{origin}, but Redrive(ledger=...) uses sqlite:///a.db" in result.error["message"]


@pytest.mark.parametrize(
    ("text", "name", "expected"),
    [
        ("", "gone_module:app", "there is no module 'gone_module'"),
        ("import gone_package\n", "bad_app:app", "importing it needs the module 'gone_package'"),
        ("raise RuntimeError('whsec_inside')\n", "bad_app:app", "importing it raised RuntimeError at bad_app.py:1"),
        ("raise SystemExit(3)\n", "bad_app:app", "importing it raised SystemExit"),
        ("import redrive\nredrive.Policy(max_attempts=0)\n", "bad_app:app", "max_attempts"),
        ("x = 1\n", "bad_app:app", "bad_app has no attribute 'app'"),
        ("app = 5\n", "bad_app:app", "it is a int, not a Redrive"),
    ],
)
def test_unusable_application_is_reported_without_leaking_secrets(
    folder: Path, monkeypatch: pytest.MonkeyPatch, text: str, name: str, expected: str
) -> None:
    monkeypatch.delitem(sys.modules, "bad_app", raising=False)
    monkeypatch.syspath_prepend(str(folder))
    write(folder, [("bad_app.py", text)])
    result = run("up", "--app", name)
    monkeypatch.delitem(sys.modules, "bad_app", raising=False)
    assert (result.code, result.out) == (2, "")
    assert expected in result.err
    assert "whsec_inside" not in result.err


def test_status_works_with_explicit_settings_when_the_application_fails_to_import(folder: Path) -> None:
    ok("init")
    write(folder, [("broken_app.py", "raise RuntimeError\n"), ("redrive.toml", 'app = "broken_app:app"\n')])
    refused = run("status", "-o", "json")
    assert (refused.code, refused.error["param"]) == (2, "app")
    explicit = {
        "REDRIVE_LEDGER": "sqlite:///redrive.db",
        "REDRIVE_ENVIRONMENT": "development",
        "REDRIVE_ALLOWED_PRIVATE": "127.0.0.0/8",
        "REDRIVE_ALLOWED_PORTS": "443",
        "REDRIVE_ALLOW_HTTP": "0",
    }
    assert json.loads(ok("status", "-o", "json", env=explicit).out)["environment"] == "development"
