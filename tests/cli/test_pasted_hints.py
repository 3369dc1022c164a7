"""Printed commands reach the ledger of the command that printed them, and ``init`` records its options."""

import html
import logging
import os
import re
import shlex
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from starlette.testclient import TestClient
from tests.support.cli_rig import CliResult, ok, run
from tests.support.console_rig import SAME_ORIGIN
from tests.support.services.postgres import PostgresServer

from redrive import Permanent, Redrive
from redrive.cli.output import Output
from redrive.config.settings import load
from redrive.console import Console
from redrive.domain.actor import Role
from redrive.domain.hints import HintBuilder
from redrive.hints import use_hints

URL = "sqlite:///the shop.db"
APP = "hinted_shop:app"
CONFIG = Path("redrive.toml")
USER_TEXT = "run: redrive status"


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    for name in [name for name in os.environ if name.startswith("REDRIVE_")]:
        monkeypatch.delenv(name)
    Path("hinted_shop.py").write_text(f"from redrive import Permanent, Redrive\napp = Redrive({URL!r})\n")
    monkeypatch.syspath_prepend(tmp_path)
    yield
    sys.modules.pop("hinted_shop", None)


@pytest.fixture
def app() -> Iterator[Redrive]:
    """An application with one dead letter."""
    with Redrive(URL) as app:
        app.init()

        @app.handler("mail", store_error_message=True)
        def mail(ctx: object, payload: object) -> None:
            raise Permanent(USER_TEXT)

        app.enqueue("mail", USER_TEXT, key=USER_TEXT)
        app.run(until_idle=True)
        yield app


def hint(result: CliResult, name: str) -> list[str]:
    """Return the arguments of the last printed command called ``name``."""
    commands = re.findall(r"(?:: |  )redrive ([^;|\n]*)", result.out + result.err)
    return [words for words in map(shlex.split, commands) if name in words][-1]


@pytest.mark.slow
@pytest.mark.promise("hints-pasted")
@pytest.mark.parametrize("options", [("--app", APP), ("--ledger", URL), ("--profile", "prod")], ids=lambda o: o[0])
def test_pasted_hints_reach_the_same_ledger(app: Redrive, options: tuple[str, str]) -> None:
    CONFIG.write_text(f'[profile.prod]\nledger = "{URL}"\n')
    details = ok(*hint(ok("failures", *options), "failures"))
    paused = ok(*hint(details, "pause"))
    assert app.list_pauses()
    ok(*hint(paused, "resume"))
    assert not app.list_pauses()
    ok(*hint(details, "recover"))
    assert "mail" in ok(*hint(run("show", "dlv_" + "0" * 26, *options), "list")).out
    assert not Path("redrive.db").exists()


@pytest.mark.slow
def test_user_data_and_json_results_are_unchanged(app: Redrive) -> None:
    (delivery,) = app.operations.search().items
    (group,) = ok("failures", "--app", APP, "-o", "json").json["items"]
    assert group["recover_command"].startswith("redrive recover ")
    for words in (
        ("show", delivery.id),
        ("show", delivery.id, "--payload"),
        ("delivery", "list"),
        ("failures", group["id"]),
        ("pause", "--handler", "mail", "--reason", USER_TEXT),
        ("recover", "--handler", "mail"),
    ):
        printed = ok(*words, "--app", APP).out
        assert USER_TEXT in printed, words
        assert f"{APP} status" not in printed, words


def test_missing_ledger_points_to_the_connection_options() -> None:
    assert {"--app", "--ledger"} <= set(re.findall(r"--\w+", run("failures").err))
    ok(*hint(run("failures", "--ledger", URL), "init"))
    assert Path("the shop.db").exists()


@pytest.mark.promise("hints-pasted")
@pytest.mark.slow
def test_password_is_neither_printed_nor_recorded(
    database: str, postgres: PostgresServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    password = "hunter2"
    with postgres.connect() as connection:
        connection.execute("CREATE ROLE hinted LOGIN SUPERUSER")
    postgres.require_password("hinted", password)
    database = database.replace("//postgres@", f"//hinted:{password}@")
    results = [ok("init", "--ledger", database), ok("token", "list", "--ledger", database)]
    assert password not in CONFIG.read_text() + repr(results)
    assert all("PGPASSWORD" in result.err for result in results)
    refused = run(*hint(results[1], "token"))
    assert (refused.code, "PGPASSWORD" in refused.err) == (1, True)
    monkeypatch.setenv("PGPASSWORD", password)
    ok(*hint(results[1], "token"))
    assert len(ok("token", "list", "-o", "json").json["items"]) == 1


def test_commands_stay_on_one_line_of_a_narrow_terminal(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for name, value in {"TTY_COMPATIBLE": "1", "FORCE_COLOR": "1", "TERM": "xterm", "COLUMNS": "30"}.items():
        monkeypatch.setenv(name, value)
    output, text = Output(), "run: redrive ledger migrate"
    output.hints = HintBuilder.from_options({"app": APP})
    assert not output.is_piped
    for print_text in (output.line, output.note, output.warn):
        print_text(text)
    output.print_fields([("fix", text)])
    output.table(("CHECK", "WHAT TO DO"), [("schema", text)])
    output.failure({"message": "outdated", "hint": text})
    for logger in ("redrive.worker", "shop"):
        output.log_handler().handle(logging.makeLogRecord({"name": logger, "msg": "%s", "args": (text,)}))
    printed = "".join(capsys.readouterr())
    assert (printed.count(f"redrive --app {APP} ledger migrate"), printed.count(text)) == (7, 1)


@pytest.mark.slow
def test_console_shows_the_options_only_to_unrestricted_users(app: Redrive) -> None:
    browser = TestClient(Console(app), headers=SAME_ORIGIN)

    def commands(path: str) -> list[list[str]]:
        snippets = re.findall(r"<code[^>]*>(?:<span>)?redrive (.*?)</code>", browser.get(path).text)
        return [shlex.split(html.unescape(re.sub("<[^>]+>", "", snippet))) for snippet in snippets]

    with use_hints(HintBuilder.from_options({"ledger": URL})):
        assert commands("/sign-in")[-1][:3] == ["--ledger", "URL", "token"]
        browser.post("/sign-in", data={"token": app.tokens.create("ada", Role.ADMIN)[0]})
        for path in ("/redrives", "/audit"):
            ok(*commands(path)[0])
        browser.post("/sign-in", data={"token": app.tokens.create("bob", Role.OPERATOR, tenants=["default"])[0]})
        assert commands("/redrives") == [["dead", "count"]]


@pytest.mark.parametrize(
    "options",
    [("--app", APP), ("--ledger", URL, "--environment", "prod"), ("--ledger", URL, "--profile", "eu.prod")],
    ids=["app", "ledger", "profile"],
)
def test_recorded_options_make_the_next_commands_work(options: tuple[str, ...]) -> None:
    ok("init", *options, "--dry-run")
    assert not CONFIG.exists()
    result = ok("init", *options)
    assert hint(result, "up") == [*(options[2:] if "--profile" in options else ()), "up"]
    ok(*hint(result, "publish"))
    assert not Path("redrive.db").exists()


@pytest.mark.parametrize("profile", [None, "prod"])
def test_recording_keeps_the_rest_of_an_existing_file(profile: str | None) -> None:
    lines = [b"# ours\r\n", b"[profile.prod] # live\r\n" if profile else b"\r\n", b"slots = 3"]
    CONFIG.write_bytes(b"".join(lines))
    CONFIG.chmod(0o640)
    ok("init", "--ledger", URL, *(("--profile", profile) if profile else ()))
    assert (load(profile=profile).ledger, load(profile=profile).slots) == (URL, 3)
    assert all(line in CONFIG.read_bytes() for line in lines)
    assert CONFIG.stat().st_mode & 0o777 == 0o640


@pytest.mark.parametrize(
    ("text", "options"),
    [
        ('ledger = "sqlite:///other.db"\n', ()),
        ('[profile.prod]\napp = "other:app"\n', ()),
        (None, ()),
    ],
)
def test_options_that_cannot_be_recorded_stay_in_the_hints(text: str | None, options: tuple[str, ...]) -> None:
    ok("init") if text is None else CONFIG.write_text(text)
    before = CONFIG.read_text()
    command = hint(ok("init", "--ledger", URL, *options), "publish")
    assert CONFIG.read_text() == before
    assert URL in command
    ok(*command)


FAILING_JOBS = """
def fail(): raise Permanent("no account for ada@example.com")
app.task(name="plain")(fail)
app.handler("private", store_error_message=False)(lambda ctx, payload: fail())
"""


@pytest.mark.slow
@pytest.mark.parametrize("is_new_project", [True, False])
def test_starter_file_stores_redacted_messages_unless_the_handler_opts_out(is_new_project: bool) -> None:
    with Path("hinted_shop.py").open("a") as module:
        module.write(FAILING_JOBS)
    if not is_new_project:
        CONFIG.write_text("slots = 3\n")
    ok("init", "--app", APP)
    for handler in ("plain", "private"):
        ok("enqueue", handler, "{}", "--unique")
    ok("worker", "--until-idle")
    messages = {group["handler"]: group["message"] for group in ok("dead", "errors", "-o", "json").json["items"]}
    assert messages == {"plain": "no account for ***" if is_new_project else None, "private": None}
