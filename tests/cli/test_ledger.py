"""``init``, ``migrate``, ``check`` and ``config`` on a PostgreSQL ledger; a password is never shown."""

import contextlib
import os
import socketserver
import sqlite3
import struct
import sys
import threading
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import psycopg
import pytest
from tests.support.cli_rig import CliResult, ok, run, write
from tests.support.services.pgbouncer import PgBouncer
from tests.support.services.postgres import PostgresServer
from tests.support.wording import mentions

from redrive import __version__
from redrive.config.settings import Settings, load
from redrive.config.starter import STARTER
from redrive.errors import ConfigError
from redrive.ledger import checks, opening
from redrive.ledger import migrate as rules
from redrive.ledger.migrate import SchemaMigration
from redrive.ledger.postgres import migrate as postgres_migrate
from redrive.ledger.postgres.connect import PostgresUrl, translate
from redrive.ledger.postgres.transact import Transactions

PASSWORD = "hunter2"
ALL = postgres_migrate.migrations()
ADDING = SchemaMigration(ALL[-1].version + 1, "adding", "CREATE TABLE {schema}.added (a integer);\n")
CONTRACT = SchemaMigration(ALL[-1].version + 2, "contract", "-- breaking\nDROP TABLE {schema}.added;\n")


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    for name in list(os.environ):
        if name.startswith(("REDRIVE_", "PG")):
            monkeypatch.delenv(name)
    return tmp_path


@pytest.fixture
def ledger(database: str, monkeypatch: pytest.MonkeyPatch) -> str:
    """The URL of an empty database with a password in it, which every command is configured for."""
    url = database.replace("postgres@", f"postgres:{PASSWORD}@")
    monkeypatch.setenv("REDRIVE_LEDGER", url)
    return url


def query(url: str, text: str) -> None:
    with psycopg.connect(url, autocommit=True) as conn:
        conn.execute(text.encode())


@contextlib.contextmanager
def plain_user(ledger: str, options: str = "") -> Iterator[tuple[str, str]]:
    """A user with no rights but to connect, and its URL."""
    name = f"plain_{ledger.rpartition('/')[2]}"
    query(ledger, f"CREATE ROLE {name} LOGIN {options}")
    yield name, ledger.replace("postgres:", f"{name}:")
    query(ledger, f"DROP OWNED BY {name}")
    query(ledger, f"DROP ROLE {name}")


def run_check(*arguments: str, code: int = 1) -> dict[str, Any]:
    """What ``check`` says, by check."""
    result = run("check", *arguments, "-o", "json")
    assert result.code == code, result
    assert PASSWORD not in result.out + result.err
    report = result.json
    assert report["ok"] is (code == 0)
    return {item["check"]: item for item in report["checks"]}


def assert_no_password(result: CliResult, code: int = 0) -> CliResult:
    assert result.code == code, result
    assert PASSWORD not in result.out + result.err
    return result


# --- init and migrate


@pytest.mark.slow
@pytest.mark.real_migrations
@pytest.mark.promise("postgres-url")
def test_init_creates_the_schema_and_prints_the_next_step(ledger: str, folder: Path) -> None:
    redacted_url = ledger.replace(f":{PASSWORD}", "")
    result = assert_no_password(run("init"))
    assert result.out == f"created ledger {redacted_url} for environment 'development'\n"
    assert "redrive up" in result.err
    second = assert_no_password(run("init", "-o", "json"))
    assert second.json == {
        "ledger": redacted_url,
        "path": None,
        "environment": "development",
        "steps": [],
        "pending": [],
        "created": False,
        "config_written": None,
    }
    starter = STARTER.format(since=load().default_retention_since)
    assert [(path.name, path.read_text()) for path in folder.iterdir()] == [("redrive.toml", starter)]


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.real_migrations
@pytest.mark.promise("postgres-migrations")
def test_migrate_does_not_create_the_schema_but_prints_its_sql(ledger: str) -> None:
    result = assert_no_password(run("ledger", "migrate"), 1)
    assert "redrive init" in result.err
    script = assert_no_password(run("ledger", "migrate", "--sql")).out
    assert "CREATE SCHEMA redrive;" in script
    assert "schema" in run_check()
    query(ledger, script)
    assert "up to date" in assert_no_password(run("ledger", "migrate")).out
    assert assert_no_password(run("ledger", "migrate", "--sql", "-o", "json")).json == {"pending": False, "sql": ""}


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.real_migrations
@pytest.mark.promise("deploy-two-phases")
def test_migrate_runs_in_two_phases(ledger: str, monkeypatch: pytest.MonkeyPatch) -> None:
    ok("init")
    monkeypatch.setattr(rules, "load", lambda package: (*ALL, ADDING, CONTRACT))
    assert run_check()["schema"]["state"] == "failed"
    first = assert_no_password(run("ledger", "migrate"))
    assert first.out == f"applied 1 migration: {ADDING.label}\n"
    assert f"pending: {CONTRACT.label}" in first.err
    assert f"once every worker runs redrive {__version__}, run: redrive ledger migrate --finish" in first.err
    assert "redrive ledger migrate --finish" in run_check()["second phase"]["advice"]
    query(
        ledger,
        "INSERT INTO redrive.worker (name, host, pid, version, routes, started_at, seen_at)"
        " SELECT 'w', 'host-a', 77, '0.0.9', '[]', 0, redrive.clock_us()",
    )
    second = assert_no_password(run("ledger", "migrate", "-o", "json")).json
    assert (second["steps"], second["pending"]) == ([], [CONTRACT.label])
    refused = assert_no_password(run("ledger", "migrate", "--finish", "-o", "json"), 6)
    assert refused.error["code"] == "conflict"
    assert "host-a (pid 77, redrive 0.0.9)" in refused.error["message"]
    assert assert_no_password(run("ledger", "migrate", "--force"), 2).err.startswith("error: --force requires --finish")
    assert (
        assert_no_password(run("ledger", "migrate", "--finish", "--force")).out
        == f"applied 1 migration: {CONTRACT.label}\n"
    )


@pytest.mark.slow
def test_commands_exit_4_when_the_ledger_belongs_to_another_environment(ledger: str) -> None:
    ok("init", "--environment", "prod")
    for arguments in (["init"], ["ledger", "migrate"], ["ledger", "migrate", "--sql"], ["check"]):
        result = assert_no_password(run(*arguments, "--environment", "staging", "-o", "json"), 4)
        assert result.error["code"] == "environment_mismatch"


# --- passwords


@pytest.mark.promise("postgres-url")
def test_config_leaves_the_password_out(ledger: str, folder: Path) -> None:
    redacted_url = ledger.replace(f":{PASSWORD}", "")
    assert assert_no_password(run("config", "-o", "json")).json["settings"]["ledger"]["value"] == redacted_url
    assert redacted_url in assert_no_password(run("config")).out
    assert PASSWORD not in repr(Settings(ledger=ledger)) + repr(PostgresUrl.parse(ledger))


@pytest.mark.promise("postgres-url")
def test_error_about_conflicting_ledger_urls_omits_their_passwords(ledger: str, folder: Path) -> None:
    text = f'from redrive import Redrive\napp = Redrive("{ledger}x")\n'
    write(folder, [("two_servers.py", text)])
    result = assert_no_password(run("check", "--app", "two_servers:app", "-o", "json"), 2)
    assert f"{ledger.replace(':' + PASSWORD, '')}x" in result.error["message"]


@pytest.mark.real_migrations
@pytest.mark.promise("postgres-url")
@pytest.mark.parametrize("command", ["init", "ledger migrate", "check"])
def test_connection_errors_omit_the_password(command: str, postgres: PostgresServer) -> None:
    for url, code in (
        (f"postgresql://u:{PASSWORD}@127.0.0.1:1/d", 1),
        (f"postgresql://u:{PASSWORD}@127.0.0.1:{postgres.port}/postgres", 1),
        (f"postgresql://postgres:{PASSWORD}@127.0.0.1:{postgres.port}/nowhere", 1),
        (f"postgresql://u:a@{PASSWORD}@127.0.0.1:{postgres.port}/postgres", 2),
    ):
        error = assert_no_password(run(*command.split(), "--ledger", url, "-o", "json"), code).error
        assert error["message"]
        assert error["hint"]


@pytest.mark.promise("postgres-url")
@pytest.mark.parametrize(
    ("url", "redacted_url"),
    [
        ("postgresql://u:hunter2@h:5/d?schema=s", "postgresql://u@h:5/d?schema=s"),
        ("postgres://h/d?password=hunter2&schema=s&sslpassword=hunter2", "postgresql://h/d?schema=s"),
        ("postgresql://u:hun@hunter2@h/d", "postgresql://..."),
        ("postgresql://u:1/hunter2@h/d", "postgresql://..."),
        ("postgresql://u:1?hunter2@h/d", "postgresql://..."),
        ("postgresql://u:1#hunter2@h/d", "postgresql://..."),
        ("postgresql://[hunter2", "postgresql://..."),
        ("postgresql://u:hunter2@h:5,[::1]:6,i/d", "postgresql://u@h:5,[::1]:6,i/d"),
        ("postgresql://u:hunter2/d", "postgresql://..."),
        ("mysql://u:hunter2@h/d", "(invalid ledger URL)"),
        ("sqlite:///a.db", "sqlite:///a.db"),
    ],
)
def test_displayed_url_omits_possible_passwords(url: str, redacted_url: str) -> None:
    assert opening.redact_url(url) == redacted_url


@pytest.mark.parametrize("password", ["hun#ter2", "hun@ter2", "hun/ter2", "hun?ter2"])
def test_password_with_url_delimiters_gets_a_percent_encoding_hint(password: str) -> None:
    result = run("check", "--ledger", f"postgresql://u:{password}@h/d", "-o", "json")
    assert (result.code, result.error["hint"].partition(" ")[0]) == (2, "percent-encode")
    assert "ter2" not in result.out + result.err


@pytest.mark.parametrize("url", ["mysql://u@h/d", "sqlite+aiosqlite:///a.db"])
def test_unsupported_scheme_hint_lists_the_supported_ones(url: str) -> None:
    result = run("check", "--ledger", url, "-o", "json")
    assert (result.code, "sqlite:///" in result.error["hint"]) == (2, True)
    assert "postgresql://user@host/database" in result.error["hint"]


@pytest.mark.full
def test_several_hosts_are_tried_in_turn(ledger: str, postgres: PostgresServer) -> None:
    multi_host_url = ledger.replace(f"127.0.0.1:{postgres.port}", f"127.0.0.1:1,127.0.0.1:{postgres.port}")
    redacted_url = multi_host_url.replace(f":{PASSWORD}", "")
    assert assert_no_password(run("init", "--ledger", multi_host_url)).out.startswith(f"created ledger {redacted_url} ")
    assert run_check("--ledger", multi_host_url)["ledger"]["value"] == redacted_url
    error = assert_no_password(
        run("check", "--ledger", multi_host_url.replace(f":{postgres.port}", ":2"), "-o", "json"), 1
    ).error
    assert error["message"].startswith(f"ledger {redacted_url.replace(f':{postgres.port}', ':2')} cannot be reached: ")
    assert run("check", "--ledger", "postgresql://h:5,i:x/d").code == 2


def test_refused_connection_reports_its_cause_and_a_hint(ledger: str, postgres: PostgresServer) -> None:
    def init_error(url: str) -> tuple[str, str, str]:
        error = assert_no_password(run("init", "--ledger", url, "-o", "json"), 1).error
        assert error["message"].startswith(f"ledger {url.replace(f':{PASSWORD}', '')} ")
        return error["code"], error["message"], error["hint"]

    code, message, hint = init_error(ledger.replace("postgres:", "nobody:"))
    assert code == "ledger_unavailable"
    assert "pg_hba.conf" in hint
    assert "login" in message
    code, message, hint = init_error(ledger + "_not")
    assert (code, hint) == ("not_a_ledger", "create the database first")
    code, message, hint = init_error(ledger.replace(f":{postgres.port}", ":1"))
    assert code == "ledger_unavailable"
    assert mentions(hint, "host", "port", "user", "database")
    with plain_user(ledger, "CONNECTION LIMIT 0") as (_, url):
        code, message, hint = init_error(url)
    assert (code, "max_connections" in hint) == ("ledger_unavailable", True)


@pytest.mark.parametrize(
    ("server_message", "hint"),
    [
        ('FATAL:  password authentication failed for user "u"', "check user, password and pg_hba.conf"),
        ("fe_sendauth: no password supplied", "check user, password and pg_hba.conf"),
        ('FATAL:  no pg_hba.conf entry for host "h"', "check user, password and pg_hba.conf"),
        ("FATAL:  sorry, too many clients already", "max_connections"),
        ("FATAL:  no such database: d", "create the database first"),
        ("FATAL:  the database system is starting up", "retry"),
        ('FATAL:  permission denied for database "d"', "redrive check"),
        ("FATAL:  Passwort-Authentifizierung fehlgeschlagen", "check host, port, user and database"),
    ],
)
def test_server_connection_errors_are_mapped_to_hints(server_message: str, hint: str) -> None:
    class Refused(psycopg.OperationalError):
        pgconn = object()  # type: ignore[assignment]

    error = translate(Refused(f'connection failed: connection to server at "h", port 1 failed: {server_message}'), "x")
    assert error is not None
    assert hint in str(error.hint)


def test_equivalent_ledger_urls_compare_as_the_same() -> None:
    assert opening.is_same_ledger("postgres://a:x@h/d", "postgresql://b:y@h/d?schema=redrive")
    assert not opening.is_same_ledger("postgresql://h/d", "postgresql://h/d?schema=other")
    assert not opening.is_same_ledger("postgresql://h/d", "sqlite:///d")
    assert opening.is_same_ledger("sqlite:///a.db", "sqlite:///./a.db")


@pytest.mark.promise("postgres-url")
def test_a_missing_driver_says_what_to_install(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "psycopg", None)
    result = run("init", "--ledger", "postgresql://h/d", "-o", "json")
    assert (result.code, result.error["hint"]) == (2, "pip install 'redrive[postgres]'")
    with pytest.raises(ConfigError, match="psycopg"):
        opening.open_ledger("postgresql://h/d", "development")


# --- check


@pytest.mark.promise("postgres-check")
@pytest.mark.full
def test_check_command_reports_unsafe_database_server_settings_with_advice(ledger: str) -> None:
    findings = run_check()
    assert findings["schema"]["advice"] == "run: redrive init"
    ok("init")
    findings = run_check()  # the tests' server runs without fsync
    assert {name for name, item in findings.items() if item["state"] == "failed"} == {"fsync"}
    assert findings["fsync"]["advice"].startswith("set fsync = on")
    assert findings["full_page_writes"]["state"] == "warning"
    for name in ("autovacuum", "synchronous_commit", "pooler", "privileges", "connections", "clock", "environment"):
        assert findings[name]["state"] == "ok", findings[name]
    assert "PostgreSQL" in findings["server"]["value"]
    with plain_user(ledger) as (name, url):
        query(ledger, f"ALTER ROLE {name} SET synchronous_commit = off")
        query(ledger, f"ALTER ROLE {name} SET default_transaction_isolation = 'serializable'")
        query(ledger, f"ALTER ROLE {name} SET default_transaction_read_only = on")
        findings = run_check("--ledger", url)
    assert findings["synchronous_commit"]["state"] == "warning"
    assert "40001" in findings["default_transaction_isolation"].pop("advice")
    assert findings["default_transaction_isolation"] == {
        "check": "default_transaction_isolation",
        "value": "serializable",
        "state": "warning",
    }
    assert findings["default_transaction_read_only"]["state"] == "failed"


@pytest.mark.slow
@pytest.mark.promise("postgres-check")
def test_check_reports_missing_privileges(ledger: str) -> None:
    ok("init")
    with plain_user(ledger, "CONNECTION LIMIT 3") as (_, url):
        findings = run_check("--ledger", url)
        assert "lacks USAGE on schema redrive" in findings["privileges"]["value"]
        assert "more" in findings["privileges"]["value"]
        assert findings["connections"]["state"] == "warning"
        assert "the user's CONNECTION LIMIT" in findings["connections"]["value"]
        query(ledger, findings["privileges"]["advice"])
        assert run_check("--ledger", url)["privileges"]["state"] == "ok", "the grants are what was missing"


@pytest.mark.promise("postgres-pooler")
@pytest.mark.full
def test_check_detects_a_transaction_pooler(ledger: str, postgres: PostgresServer) -> None:
    ok("init")
    database = ledger.rpartition("/")[2]
    with PgBouncer.start(postgres) as pooler:
        assert run_check("--ledger", pooler.url(database))["pooler"]["state"] == "ok"
        pooled_off = run_check("--ledger", pooler.url(database, pooled="off"))["pooler"]
        assert (pooled_off["state"], pooled_off["value"]) == ("failed", "one session per transaction")
        assert "add pooled=on" in pooled_off["advice"]
        notify_on = run_check("--ledger", pooler.url(database, pooled="on", notify="on"))["pooler"]
        assert (notify_on["state"], "notify=on" in notify_on["advice"]) == ("failed", True)
        pooled_on = run_check("--ledger", pooler.url(database, pooled="on"))["pooler"]
        assert (pooled_on["state"], pooled_on["value"]) == ("ok", "one session per transaction")
        initialized = ok("init", "--ledger", pooler.url(database, pooled="on", schema="through_it"), "-o", "json").json
        assert initialized["created"], "migrations go through it too"


@pytest.mark.slow
@pytest.mark.promise("postgres-settings-hold")
@pytest.mark.parametrize("settings", [{}, {"ignore_startup_parameters": "options"}], ids=["refuses", "drops"])
@pytest.mark.full_except("refuses")
def test_connection_pooler_is_detected_and_pooled_mode_is_enabled_automatically(
    ledger: str, postgres: PostgresServer, settings: dict[str, str]
) -> None:
    """As RDS Proxy and Neon do. Without its settings a session would wait for a lock for ever."""
    ok("init")
    with PgBouncer.start(postgres, settings=settings) as pooler:
        database = ledger.rpartition("/")[2]
        ok("init", "--ledger", pooler.url(database, schema="detected"))
        ok("status", "--ledger", pooler.url(database, schema="detected"))
        transactions = Transactions(PostgresUrl.parse(pooler.url(database)), None)
        with closing(transactions), transactions.connection() as conn:
            timeout = transactions.statement(conn, "test", lambda _: conn.execute("SHOW lock_timeout").fetchone())
            assert (timeout, transactions.url.notify) == (("10s",), False)
            assert conn.execute("SHOW lock_timeout").fetchone() == ("0",)
        assert run("status", "--ledger", pooler.url(database, pooled="off"), "-o", "json").error["code"] == "config"
        ok("status", "--ledger", pooler.url(database, pooled="on"))


@pytest.mark.promise("postgres-settings-hold")
@pytest.mark.parametrize(
    "refusal",
    [
        "unsupported startup parameter: options",  # pgbouncer
        "unsupported startup parameter in options: jit. Please use unpooled connection",  # Neon
        "Feature not supported: RDS Proxy currently doesn't support command-line options.",
    ],
)
def test_pooler_startup_errors_are_reported_as_config_errors(refusal: str) -> None:
    """From a server that says nothing else."""

    class Pooler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            while True:
                length, code = struct.unpack("!ii", self.rfile.read(8))
                if code >> 16 != 1234:
                    break
                self.wfile.write(b"N")  # neither TLS nor GSSAPI
            self.rfile.read(length - 8)
            fields = b"SFATAL\0VFATAL\0C0A000\0M" + refusal.encode() + b"\0\0"
            self.wfile.write(b"E" + struct.pack("!i", len(fields) + 4) + fields)

    with socketserver.TCPServer(("127.0.0.1", 0), Pooler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            result = run(
                "status",
                "--ledger",
                f"postgresql://shop@127.0.0.1:{server.server_address[1]}/shop?pooled=off",
                "-o",
                "json",
            )
        finally:
            server.shutdown()
    assert (result.code, result.error["code"]) == (2, "config")


@pytest.mark.promise("postgres-check")
@pytest.mark.full
@pytest.mark.real_migrations
def test_check_command_fails_on_an_uninitialized_sqlite_database_and_passes_after_init(folder: Path) -> None:
    assert run("check").code == 1
    (folder / "redrive.db").touch()
    assert run_check()["schema"]["advice"] == "run: redrive init"
    ok("init")
    findings = run_check(code=0)
    assert {item["state"] for name, item in findings.items() if name != "sqlite"} == {"ok"}
    table = ok("check").out.splitlines()
    assert table[0].split() == ["CHECK", "STATE", "VALUE", "WHAT", "TO", "DO"]
    assert len(table) == len(findings) + 1


@pytest.mark.slow
@pytest.mark.promise("ledger-checkpoint")
@pytest.mark.parametrize(
    ("version", "state"),
    [
        ("3.40.1", "warning"),
        ("3.44.5", "warning"),
        ("3.44.6", "ok"),
        ("3.45.0", "warning"),
        ("3.50.6", "warning"),
        ("3.50.7", "ok"),
        ("3.51.2", "warning"),
        ("3.51.3", "ok"),
        ("3.52.0", "ok"),
    ],
)
@pytest.mark.full_except("3.44.6-ok")
def test_check_command_warns_about_sqlite_versions_with_the_wal_reset_bug(
    monkeypatch: pytest.MonkeyPatch, version: str, state: str
) -> None:
    """As https://www.sqlite.org/wal.html#the_wal_reset_bug lists them."""
    ok("init")
    monkeypatch.setattr(sqlite3, "sqlite_version", version)
    monkeypatch.setattr(sqlite3, "sqlite_version_info", tuple(map(int, version.split("."))))
    finding = run_check(code=0)["sqlite"]
    assert (finding["state"], finding["value"]) == (state, version)
    assert ("PRAGMA wal_autocheckpoint = 0" in (finding["advice"] or "")) is (state == "warning")


@pytest.mark.promise("postgres-clock")
def test_clock_skew_against_the_database_server_warns_unless_network_latency_explains_it() -> None:
    assert checks.clock(1_500_000, 1_000, "the server").state == "warning"
    assert checks.clock(-1_500_000, 1_000, "the server").state == "warning"
    assert checks.clock(1_500_000, 700_000, "the server").state == "ok"
    assert checks.clock(-1_500_000, 1_000, "the server").value == "-1.500 s against the server (±0.001 s)"
