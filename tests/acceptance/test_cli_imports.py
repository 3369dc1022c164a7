"""Short commands import only the modules that they use. Each runs in a new interpreter."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
from tests.acceptance.cli_rig import APP, call, environment, ok, write

RECORD_MODULES = """
import atexit, pathlib, sys
atexit.register(lambda: pathlib.Path("modules").write_text(" ".join(sys.modules)))
from redrive.__main__ import main
main()
"""
OPTIONAL_FEATURES = (
    *("redrive.console", "redrive.api", "redrive.client", "redrive.simulation", "redrive.rehearsal"),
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
    return tmp_path


def imported_modules(folder: Path, *arguments: str, **env: str) -> set[str]:
    subprocess.run(
        [sys.executable, "-P", "-c", RECORD_MODULES, *arguments],
        cwd=folder,
        env=environment(**env),
        stdout=subprocess.DEVNULL,
        check=True,
        timeout=60,
    )
    return set((folder / "modules").read_text().split())


@pytest.mark.parametrize(
    ("arguments", "env"),
    [
        (["--help"], {}),
        (["--version"], {}),
        ([], {"_REDRIVE_COMPLETE": "complete_bash", "COMP_WORDS": "redrive st", "COMP_CWORD": "1"}),
    ],
    ids=["help", "version", "completion"],
)
def test_top_level_imports_no_command_or_ledger(tmp_path: Path, arguments: list[str], env: dict[str, str]) -> None:
    modules = imported_modules(tmp_path, *arguments, **env)
    assert "redrive.cli.main" in modules
    unused = {"redrive.cli.commands", "redrive.config", "redrive.ledger.records", "redrive.app", "redrive.cleanup"}
    assert modules & {*unused, "sqlalchemy", "sqlite3", "psycopg", "asyncio", *OPTIONAL_FEATURES} == set()


@pytest.mark.parametrize("dialect", ["sqlite", "postgres"])
def test_status_imports_only_its_own_command(folder: Path, dialect: str, request: pytest.FixtureRequest) -> None:
    url = "sqlite:///redrive.db" if dialect == "sqlite" else request.getfixturevalue("database")
    write(folder, [("shop.py", APP), ("redrive.toml", f'ledger = "{url}"\n[retention]\ndelivered = "30d"\n')])
    ok("init")
    ok("enqueue", "work", '"permanent"', "--key", "a", "--destination", "crm")
    assert call("worker", "--app", "shop:app", "--burst", cwd=folder, REDRIVE_LEDGER=url).code == 0
    assert ok("status", "-o", "json").json["explanation"].startswith("idle"), "so failing destinations are queried"

    modules = imported_modules(folder, "status", "-o", "json", "--config", "redrive.toml")
    assert {name for name in modules if name.startswith("redrive.cli.commands.")} == {"redrive.cli.commands.status"}
    unused = {"psycopg" if dialect == "sqlite" else "sqlite3"}
    assert modules & {*unused, *OPTIONAL_FEATURES} == set()


def test_file_that_the_application_leaves_open_is_flushed_at_exit(folder: Path) -> None:
    write(folder, [("shop.py", f'{APP}\nlog = open("log", "wb")\nlog.write(b"imported")\n')])
    ok("init")
    assert call("status", "--app", "shop:app", cwd=folder).code == 0
    assert (folder / "log").read_text() == "imported"
