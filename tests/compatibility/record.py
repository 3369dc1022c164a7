"""Store the databases that a release writes, so that the tests here can open them with every later release.

    python -m tests.compatibility.record VERSION

Runs the sample programs with the source of the version's commit in ``releases.toml``, on SQLite and PostgreSQL.
"""

import os
import re
import sqlite3
import subprocess
import sys
import tomllib
import zipfile
from contextlib import closing
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.history import git_bytes
from tests.support.services.postgres import PostgresServer

HERE = Path(__file__).parent
ROOT = HERE.parents[1]
LAUNCHER = """
import getpass, runpy, socket, sys
socket.gethostname, getpass.getuser = lambda: "shop-host", lambda: "ann"  # keeps the real names out of the dumps
runpy.run_module(sys.argv.pop(1), run_name="__main__")
"""


def commits() -> dict[str, str]:
    """Map each release and baseline to its commit."""
    tables = tomllib.loads((ROOT / "releases.toml").read_text(encoding="utf-8"))
    return {build["version"]: build["commit"] for build in tables["release"] + tables["baseline"]}


def extract(commit: str, folder: Path) -> None:
    """Write a commit's ``src`` to a folder."""
    with zipfile.ZipFile(BytesIO(git_bytes("archive", "--format=zip", "-0", commit, "src"))) as archive:
        archive.extractall(folder)


def run(checkout: Path, folder: Path, module: str, *arguments: str) -> str:
    """Run a module of this package in ``folder`` with the source in ``checkout``, and return its output."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("REDRIVE_")}
    environment["PYTHONPATH"] = f"{checkout / 'src'}{os.pathsep}{ROOT}"
    command = [sys.executable, "-P", "-c", LAUNCHER, f"tests.compatibility.{module}", *arguments]
    return subprocess.check_output(command, cwd=folder, env=environment, text=True)


def dump(url: str, server: PostgresServer) -> str:
    """Return a database as SQL that any client can run."""
    if url.startswith("sqlite"):
        with closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as connection:
            pragmas = [
                f"PRAGMA {name} = {connection.execute(f'PRAGMA {name}').fetchone()[0]};"
                for name in ("application_id", "user_version")
            ]
            return "\n".join([*connection.iterdump(), *pragmas]) + "\n"
    text = subprocess.check_output([server.bin / "pg_dump", "--inserts", "--no-owner", url], text=True)
    text = re.sub(r"^--\n-- Name: .*\n--\n+|^\\(?:un)?restrict .*\n", "", text, flags=re.MULTILINE)
    return "SET check_function_bodies = false;\nSET search_path = '';\n" + text[text.index("\nCREATE ") + 1 :]


def record(checkout: Path, target: Path, server: PostgresServer) -> None:
    """Write a ledger, its snapshot, a swept database and a Celery workflow of each dialect to ``target``."""
    target.mkdir(exist_ok=True)
    for dialect in ("sqlite", "postgresql"):
        with TemporaryDirectory() as name:
            folder = Path(name)
            ledger, swept, workflow = (
                f"sqlite:///{folder / file}" if dialect == "sqlite" else server.url(server.create_database())
                for file in ("shop.db", "swept.db", "workflow.db")
            )
            run(checkout, folder, "sample_ledger", ledger)
            run(checkout, folder, "sample_archive", swept)
            run(checkout, folder, "sample_workflow", workflow)
            files = {
                f"{dialect}.sql": dump(ledger, server),
                f"{dialect}.json": run(checkout, folder, "evidence", ledger),
                f"swept.{dialect}.sql": dump(swept, server),
                f"workflow.{dialect}.sql": dump(workflow, server),
            }
        for file, text in files.items():
            if paths := [path for path in (folder, checkout, ROOT) if str(path) in text]:
                raise SystemExit(f"{file} would contain {paths[0]}; change the sample so that it stores no path")
            (target / file).write_text(text, encoding="utf-8")


if __name__ == "__main__":
    (version,) = sys.argv[1:]
    with TemporaryDirectory() as source, PostgresServer.start(durable=False) as postgres:
        extract(commits()[version], Path(source))
        record(Path(source), HERE / version, postgres)
