"""Short commands import only the modules that they use. Each runs in a new interpreter."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.cleanup_rig import POLICY
from tests.support.cli_rig import environment, ok, write

from redrive import Context, Permanent, Redrive

RECORD_MODULES = """
import atexit, pathlib, sys
atexit.register(lambda: pathlib.Path("modules").write_text(" ".join(sys.modules)))
from redrive.__main__ import main
main()
"""
APP_WITH_FINALIZER = """
import os
from redrive import Redrive

class Buffer:
    def __del__(self, write=os.write):
        write(2, b"finalized")

app, buffer = Redrive(), Buffer()
"""
OPTIONAL_FEATURES = (
    *("redrive.console", "redrive.api", "redrive.client", "redrive.tuning.simulation", "redrive.rehearsal"),
    *(
        "starlette",
        "uvicorn",
        "jinja2",
        "redis",
        "pika",
        "boto3",
        "httptools",
        "cryptography",
        "jsonschema",
        "pydantic",
    ),
)


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    for name in list(os.environ):
        if name.startswith("REDRIVE_"):
            monkeypatch.delenv(name)
    return tmp_path


def run_in_new_interpreter(folder: Path, *arguments: str, **env: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-P", "-c", RECORD_MODULES, *arguments]
    return subprocess.run(
        command, cwd=folder, env=environment(**env), capture_output=True, text=True, check=True, timeout=60
    )


def imported_modules(folder: Path, *arguments: str, **env: str) -> set[str]:
    run_in_new_interpreter(folder, *arguments, **env)
    return set((folder / "modules").read_text().split())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "env"),
    [
        (["--help"], {}),
        (["--version"], {}),
        ([], {"_REDRIVE_COMPLETE": "complete_bash", "COMP_WORDS": "redrive st", "COMP_CWORD": "1"}),
    ],
    ids=["help", "version", "completion"],
)
def test_help_version_and_completion_import_no_subcommand_or_database_modules(
    tmp_path: Path, arguments: list[str], env: dict[str, str]
) -> None:
    modules = imported_modules(tmp_path, *arguments, **env)
    assert "redrive.cli.main" in modules
    unused = {"redrive.cli.commands", "redrive.config", "redrive.ledger.records", "redrive.app", "redrive.sweeps"}
    assert modules & {*unused, "sqlalchemy", "sqlite3", "psycopg", "asyncio", *OPTIONAL_FEATURES} == set()


@pytest.mark.slow
@pytest.mark.parametrize("dialect", ["sqlite", "postgres"])
def test_status_imports_only_its_own_command(folder: Path, dialect: str, request: pytest.FixtureRequest) -> None:
    url = "sqlite:///redrive.db" if dialect == "sqlite" else request.getfixturevalue("database")
    write(folder, [("redrive.toml", f'ledger = "{url}"\n[retention]\ndelivered = "30d"\n')])
    ok("init")
    with Redrive(url) as app:

        @app.handler("charge")
        async def charge(ctx: Context, payload: object) -> None:
            raise Permanent("policy")

        app.enqueue("charge", {}, key="order-1", destination="payments")
        asyncio.run(app.work(burst=True))
    assert ok("status", "-o", "json").json["dead_letters_open"]["count"] == 1

    modules = imported_modules(folder, "status", "-o", "json", "--config", "redrive.toml")
    assert {name for name in modules if name.startswith("redrive.cli.commands.")} == {"redrive.cli.commands.status"}
    unused = {"psycopg" if dialect == "sqlite" else "sqlite3", "sqlalchemy", "redrive.sweeps", "redrive.brokers"}
    assert modules & {*unused, *OPTIONAL_FEATURES} == set()


@pytest.mark.slow
@pytest.mark.parametrize("command", ["status", "token list"])
def test_cleanup_policy_does_not_make_an_unrelated_command_import_the_sweep_services(
    folder: Path, command: str
) -> None:
    ok("init")
    write(folder, [("cleanup.toml", POLICY)])
    modules = imported_modules(folder, *command.split(), "--config", "cleanup.toml")
    assert modules & {"sqlalchemy", "redrive.sweeps.service"} == set()


@pytest.mark.slow
def test_status_names_a_policy_without_history_although_it_loads_no_sweep_service(folder: Path) -> None:
    ok("init")
    write(folder, [("cleanup.toml", POLICY)])
    assert "sweep reports of notes" in ok("status", "--config", "cleanup.toml").out


@pytest.mark.slow
def test_objects_of_the_application_are_finalized_at_exit(folder: Path) -> None:
    write(folder, [("shop.py", APP_WITH_FINALIZER)])
    ok("init")
    assert run_in_new_interpreter(folder, "status", "--due", "--app", "shop:app").stderr == "finalized"
