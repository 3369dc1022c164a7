"""The command line as people meet it: their files, their pods, a full disk, an impatient Ctrl-C."""

import asyncio
import json
import logging.config
import signal
import subprocess
import sys
import tomllib
from pathlib import Path
from uuid import UUID

import pytest
from tests.support.cli_rig import command, environment, ok, run
from tests.support.services.needs import required
from tests.support.wording import mentions

from redrive import Event, Permanent, Redrive
from redrive.domain.limits import Gate, GateKind
from redrive.errors import PayloadInvalid
from redrive.ledger.statements import sql


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return tmp_path


def windows_bytes(text: str) -> bytes:
    return text.replace("\n", "\r\n").encode("utf-8-sig")


@pytest.mark.slow
@pytest.mark.promise("files-as-people-save-them")
def test_files_saved_on_windows_are_read(folder: Path) -> None:
    (folder / "redrive.toml").write_bytes(windows_bytes('environment = "prod"\ntenant = "acme"\n'))
    (folder / "order.json").write_bytes(windows_bytes('{"order": "Ä-1"}\n'))
    (folder / "schema.json").write_bytes(windows_bytes('{"type": "object"}'))
    (folder / "key.secret").write_bytes(windows_bytes("whsec_" + "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\n \n"))
    ok("init")
    ok("destination", "schema", "set", "order.paid", "@schema.json")
    secret = f"file:{folder}/key.secret"
    ok("destination", "add", "shop", "https://example.com/", "--secret", secret)
    published = ok("publish", "order.paid", "@order.json", "--event-id", "A-1", "-o", "json").json
    assert ok("show", published["deliveries"][0], "--payload").out.strip() == '{"order": "Ä-1"}'
    assert ok("status", "-o", "json").json["environment"] == "prod"
    assert run("check").code == 0


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["publish", "a", "@nope.json", "--unique"], "nope.json cannot be read: No such file or directory"),
        (["destination", "schema", "set", "a", "@nope.json"], "nope.json cannot be read: No such file or directory"),
        (["doctor", "--from", "."], ". cannot be read: Is a directory"),
        (
            ["ledger", "audit", "verify", "--checkpoint", "redrive-audit-1.txt"],
            "redrive-audit-1.txt cannot be read: No such",
        ),
        (["publish", "a", "-", "--unique"], "the payload is not JSON: it is empty"),
        (
            ["enqueue", "a", "@blank.json", "--unique", "--allow-unknown", "--default-policy"],
            "the payload is not JSON: it is empty",
        ),
        (["publish", "a", "{}", "--event-id-json", "A-1"], "--event-id-json is not JSON: Expecting value"),
        (["destination", "schema", "set", "a", "-"], "the schema is not JSON: it is empty"),
        (["publish", "a", "@comma.json", "--unique"], "at line 3, column"),
        (["destination", "schema", "set", "a", "@comma.json"], "at line 3, column"),
        (["destination", "schema", "set", "a", "@large.json"], "schema exceeds the limit of 262144 bytes"),
    ],
)
def test_file_errors_report_their_location(folder: Path, arguments: list[str], expected: str) -> None:
    ok("init")
    (folder / "blank.json").write_bytes(windows_bytes("\n"))
    (folder / "comma.json").write_text('{\n  "type": "object"\n  "title": "no comma"\n}\n')
    (folder / "large.json").write_text('{"description": "' + 300_000 * "x" + '"}')
    result = run(*arguments, stdin="")
    assert (result.code, expected in result.err, "max_payload" in result.err) == (2, True, False), result.err


@pytest.mark.slow
@pytest.mark.parametrize("arguments", [["publish", "a", "-", "--unique"], ["doctor", "--from", "-"]])
@pytest.mark.full_except("arguments1")
def test_reading_from_a_closed_stdin_gives_a_clear_error(folder: Path, arguments: list[str]) -> None:
    ok("init")
    closed = ["sh", "-c", 'exec "$@" <&-', "sh", *command(*arguments)]
    result = subprocess.run(closed, cwd=folder, env=environment(), capture_output=True, text=True, timeout=60)
    assert result.returncode == 2, result.stderr
    assert mentions(result.stderr, "stdin cannot", "closed")


@pytest.mark.promise("kubernetes-variables-are-not-ours")
def test_kubernetes_service_variables_are_ignored() -> None:
    services = {
        "REDRIVE_SERVICE_HOST": "10.0.0.1",
        "REDRIVE_SERVICE_PORT": "80",
        "REDRIVE_SERVICE_PORT_HTTP": "80",
        "REDRIVE_PORT": "tcp://10.0.0.1:80",
        "REDRIVE_PORT_80_TCP": "tcp://10.0.0.1:80",
        "REDRIVE_PORT_80_TCP_PROTO": "tcp",
        "REDRIVE_DB_PORT_5432_TCP_ADDR": "10.0.0.2",
    }
    ok("init", env=services)
    result = run("status", env={**services, "REDRIVE_SLOT": "5"})
    assert (result.code, "REDRIVE_SLOT is not a setting" in result.err) == (2, True)


@pytest.mark.promise("cli-keys")
def test_numeric_event_id_is_not_republished_as_a_string() -> None:
    app = Redrive()
    app.init()
    uuid = UUID("0f8fad5b-d9cb-469f-a165-70867728950e")
    app.publish("order.paid", {}, event_id=666)
    app.publish("order.paid", {}, event_id=uuid)
    app.close()
    for typed in ("666", '"666"', json.dumps({"uuid": str(uuid)})):
        assert ok("publish", "order.paid", "{}", "--event-id-json", typed, "-o", "json").json["created"] is False
    for text, is_new in [("666", False), (str(uuid), False), ("0666", True)]:
        assert ok("publish", "order.paid", "{}", "--event-id", text, "-o", "json").json["created"] is is_new


@pytest.mark.promise("cli-keys")
def test_equivalent_json_is_the_same_event() -> None:
    app = Redrive()
    app.init()
    app.publish("order.paid", {"order": "Ä", "total": 4200}, event_id="A-1")
    app.close()
    for same in ('{"order": "Ä", "total": 4200}', '{"total":4200,\n "order":"\\u00c4"}'):
        assert ok("publish", "order.paid", same, "--event-id", "A-1", "-o", "json").json["created"] is False
    for different in ('{"order": "Ä", "total": true}', '{"order": "Ä"}'):
        assert run("publish", "order.paid", different, "--event-id", "A-1").code == 6


@pytest.mark.promise("schema-at-publish")
def test_a_payload_that_breaks_its_schema_is_refused_when_it_is_published(folder: Path) -> None:
    (folder / "redrive.toml").write_text("check_schemas = true\n")
    ok("init")
    ok("destination", "schema", "set", "order.paid", '{"required": ["order"]}')
    result = run("publish", "order.paid", "{}", "--event-id", "1")
    assert (result.code, "schema of order.paid" in result.err) == (2, True)
    ok("publish", "order.paid", "{}", "--event-id", "1", "--no-check-schemas")
    with Redrive(check_schemas=True) as app:
        with pytest.raises(PayloadInvalid, match="required"):
            app.publish("order.paid", {}, event_id=2)
        with pytest.raises(PayloadInvalid, match="required"):
            app.publish_many(Event("order.paid", payload, number) for number, payload in enumerate(({"order": 1}, {})))
        with pytest.raises(PayloadInvalid, match="required"):
            asyncio.run(app.publish_async("order.paid", {}, event_id=2))
        assert app.publish("order.paid", {"order": 1}, event_id=2).created


@pytest.mark.slow
@pytest.mark.promise("why-names-the-dead")
def test_why_and_status_commands_report_open_dead_letters(folder: Path) -> None:
    app = Redrive()

    @app.handler("bill")
    def bill(ctx: object, payload: object) -> None:
        raise Permanent

    app.init()
    for number in range(3):
        app.enqueue("bill", {}, key=number, destination="billing", tenant="acme")
    assert run("status", "--fail").code == 5  # nobody is there to do it
    app.run(until_idle=True)
    app.close()
    for arguments in (["billing"], ["--tenant", "acme"], ["--handler", "bill"], []):
        output = ok("why", *arguments).out
        assert mentions(output, "3 deliveries"), output
        assert mentions(output, "rejected"), output
        assert output.count("redrive recover") + output.count("redrive dead list") == 1, output
        explanation = ok("why", *arguments, "-o", "json").json
        assert (explanation["code"], [cause["code"] for cause in explanation["also"]]) == ("nothing", ["dead"])
    result = run("status", "--fail")
    assert (result.code, "3 open dead letters" in result.out) == (5, True)
    assert run("status").code == 0


@pytest.mark.promise("breaker-closed-by-hand")
def test_operator_can_close_an_open_circuit_breaker() -> None:
    app = Redrive()
    app.init()
    app.ledger.transact_sync(lambda tx, now: tx.rows(sql("breaker_set"), ("mail", 1, now, now + 10**9, 1)))
    app.close()
    ok("limit", "unblock", "--destination", "mail", "--as-is", "--reason", "mended")
    assert ok("limit", "list", "-o", "json").json == {"items": []}
    result = run("limit", "unblock", "--destination", "mail", "--as-is", "--reason", "again")
    assert "not blocked" in result.err


@pytest.mark.slow
def test_mutating_commands_record_their_reason() -> None:
    ok("init")
    ok("destination", "add", "shop", "https://example.com/", "--reason", "new customer")
    ok("destination", "change", "shop", "--excerpt", "10", "--reason", "to see what it answers")
    ok("destination", "disable", "shop", "--reason", "moves", "--yes")
    ok("destination", "enable", "shop", "--reason", "has moved")
    ok("destination", "schema", "set", "order.paid", "{}", "--reason", "agreed")
    ok("ledger", "verify", "--repair-clock", "--reason", "clock")
    with Redrive() as app:
        rows = app.ledger.read_sync(lambda tx: tx.rows("SELECT reason FROM audit ORDER BY audit"))
    reasons = ["new customer", "to see what it answers", "moves", "has moved", "agreed"]
    assert [reason for (reason,) in rows][:5] == reasons


@pytest.mark.slow
def test_settings_suggested_by_an_address_error_are_valid_toml(folder: Path) -> None:
    ok("init")
    result = run("destination", "add", "local", "http://127.0.0.1:8080/", "--allow-http")
    lines = result.err.split("redrive.toml:\n")[1]
    assert tomllib.loads(lines)["allowed_ports"] == [443, 8080]
    (folder / "redrive.toml").write_text(lines)
    ok("destination", "add", "local", "http://127.0.0.1:8080/", "--allow-http")


@pytest.mark.full
def test_full_disk_and_closed_stdout_are_handled_cleanly(folder: Path) -> None:
    required("Linux")  # for /dev/full
    ok("init")
    with Path("/dev/full").open("w") as full:
        result = subprocess.run(command("status"), env=environment(), stdout=full, stderr=subprocess.PIPE, check=False)
    assert (result.returncode, b"No space left on device" in result.stderr) == (1, True)
    assert b"unexpected" not in result.stderr
    closed = subprocess.run(
        ["sh", "-c", '"$@" >&-', "sh", *command("status")], env=environment(), stderr=subprocess.PIPE, check=False
    )
    assert (closed.returncode, closed.stderr) == (0, b"")


@pytest.mark.slow
def test_sigint_while_the_cli_imports_its_modules_exits_130_without_a_traceback() -> None:
    script = f"""
import os, signal, sys
class Interrupt:
    def find_spec(self, name, path=None, target=None):
        if name == "typer":
            os.kill(os.getpid(), {int(signal.SIGINT)})
sys.meta_path.insert(0, Interrupt())
from redrive.__main__ import main
main()
"""
    result = subprocess.run([sys.executable, "-c", script], env=environment(), capture_output=True, check=False)
    assert (result.returncode, result.stderr) == (130, b"")


@pytest.mark.slow
@pytest.mark.promise("handler-failures-are-logged")
def test_handler_error_is_logged_after_dict_config_disables_loggers(caplog: pytest.LogCaptureFixture) -> None:
    app = Redrive()

    @app.handler("bill")
    def bill(ctx: object, payload: object) -> None:
        raise KeyError("street")

    app.init()
    app.enqueue("bill", {}, key=1)
    logging.config.dictConfig({"version": 1})
    assert logging.getLogger("redrive.jobs").disabled
    app.run(burst=True)
    app.close()
    assert "KeyError: 'street'" in caplog.text


@pytest.mark.slow
def test_worker_starts_while_the_application_creates_loggers(monkeypatch: pytest.MonkeyPatch) -> None:
    loggers = logging.root.manager.loggerDict.copy()

    class InterruptedLogger(logging.Logger):
        """Adds a logger whenever it is enabled, as another thread may at that moment."""

        def __setattr__(self, name: str, value: object) -> None:
            super().__setattr__(name, value)
            loggers[f"shop{len(loggers)}"] = logging.Logger("shop")

    loggers["redrive.interrupted"] = InterruptedLogger("redrive.interrupted")
    monkeypatch.setattr(logging.root.manager, "loggerDict", loggers)
    with Redrive() as app:
        payloads = []
        app.handler("bill")(lambda ctx, payload: payloads.append(payload))
        app.init()
        app.enqueue("bill", 7, key=1)
        app.run(burst=True)
    assert payloads == [7]


@pytest.mark.full
def test_help_shows_no_type_for_boolean_flags() -> None:
    for arguments in (["pause", "--help"], ["limit", "--help"], ["--help"]):
        help_text = ok(*arguments).out
        assert "Usage:" in help_text
        assert "<bool>" not in help_text


def test_unblocking_an_unblocked_tenant_fails() -> None:
    app = Redrive()
    app.init()
    with pytest.raises(Exception, match="is not blocked"):
        app.limits.unblock(Gate(GateKind.TENANT, "acme"), reason="x")
    app.close()
