"""Record what a released version offers and does, for the tests here to hold later ones to it.

    python -m tests.compatibility.record 0.3.0 [COMMIT]

The release's folder here holds what a user of it has written: programs, ``redrive.toml``, and the commands of
``session.txt``, each after a ``$``. All else in it is made here, with the release's own source from the repository's
history. Its commit is that of ``releases.toml`` unless another one is given. Without a ``session.txt``, only the
interfaces are recorded.

Sessions in subfolders are recorded by ``scenarios.py``.
"""

from __future__ import annotations

import ast
import json
import os
import re
import shutil
import sqlite3
import subprocess
import sys
import tomllib
import zipfile
from collections.abc import Iterator
from contextlib import closing
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryDirectory

from packaging.version import Version
from tests.compatibility import transcript
from tests.support.history import git_bytes
from tests.support.services.postgres import PostgresServer

ROOT = Path(__file__).parents[2]
HERE = Path(__file__).parent
FIRST_ON_POSTGRES = Version("0.2.0")
FIRST_WITH_A_SURFACE = Version("0.3.0")
"""Since then nothing that could be imported or typed is taken away."""
LAST_WITH_INTERNALS = Version("0.6.0.dev0+1167db8")
"""Up to this version, recordings include the engine and console classes that public signatures lead to."""


def main(version: str, commit: str | None = None) -> None:
    """Write the release's folder anew."""
    release_dir = HERE / version
    with TemporaryDirectory() as folder:
        source = Path(folder)
        extract(commit or commits()[version], source)
        release_dir.mkdir(exist_ok=True)
        if (release_dir / "session.txt").exists():
            session(source, release_dir)
        if Version(version) >= FIRST_WITH_A_SURFACE:
            surface(source, release_dir, public_only=Version(version) > LAST_WITH_INTERNALS)
            typed = ROOT / "tests" / "typing" / f"api_{re.sub('[.+]', '_', version)}.py"
            shutil.copy(source / "tests" / "typing" / "api.py", typed)


def commits(since: str = "0") -> dict[str, str]:
    """Map each release and baseline, starting at version ``since``, to its commit."""
    tables = tomllib.loads((ROOT / "releases.toml").read_text(encoding="utf-8"))
    builds = tables["release"] + tables["baseline"]
    return {build["version"]: build["commit"] for build in builds if Version(build["version"]) >= Version(since)}


def newest_version() -> str:
    """Return the version of the newest release or baseline."""
    return max(commits(), key=Version)


def extract(commit: str, folder: Path) -> None:
    """Write the files of a commit to a folder."""
    tree = git_bytes("archive", "--format=zip", "-0", commit)
    with zipfile.ZipFile(BytesIO(tree)) as archive:
        archive.extractall(folder)


def session(source: Path, release_dir: Path) -> None:
    """What the commands of its session answer, and the ledgers that they leave behind.

    They are played several times, to see what is another answer each time.
    """
    commands = [step.command for step in transcript.read(release_dir / "session.txt")]
    runs = []
    with PostgresServer.start(durable=False) as server:
        for on_postgres in (
            (False, False, True, True) if Version(release_dir.name) >= FIRST_ON_POSTGRES else (False, False)
        ):
            with TemporaryDirectory() as folder:
                transcript.lay_out(release_dir, Path(folder))
                url = server.url(server.create_database()) if on_postgres else f"sqlite:///{folder}/shop.db"
                runs.append(transcript.play(commands, Path(folder), source / "src", {"REDRIVE_LEDGER": url}))
                text = postgres_dump(server, url) if on_postgres else sqlite_dump(Path(folder) / "shop.db")
                description = run(source, "evidence", url)
            kind = "postgresql" if on_postgres else "sqlite"
            (release_dir / f"{kind}.sql").write_text(text, encoding="utf-8")
            (release_dir / f"{kind}.json").write_text(description, encoding="utf-8")
    transcript.write(release_dir / "session.txt", transcript.merged(*runs))


def sqlite_dump(file: Path) -> str:
    """A whole ledger as SQL."""
    with closing(sqlite3.connect(file)) as connection:
        marks = [
            f"PRAGMA {name} = {connection.execute(f'PRAGMA {name}').fetchone()[0]};"
            for name in ("application_id", "user_version")
        ]
        return "\n".join([*connection.iterdump(), *marks]) + "\n"


def postgres_dump(server: PostgresServer, url: str) -> str:
    """A whole ledger as SQL that any client can run on any server of a version that redrive takes."""
    command = [server.bin / "pg_dump", "--inserts", "--no-owner", "--no-privileges", url]
    text = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    text = re.sub(r"^--\n-- Name: .*\n--\n+|^\\(?:un)?restrict .*\n", "", text, flags=re.MULTILINE)
    _, begin, remainder = text.partition("CREATE SCHEMA")
    return f"SET check_function_bodies = false;\nSET search_path = '';\n{begin}{remainder}"


def run(source: Path, module: str, *arguments: str, stdin_text: str = "", interpreter: str = sys.executable) -> str:
    """What a module of this folder prints when it runs with a release's own code."""
    return subprocess.run(
        [interpreter, "-P", "-m", f"tests.compatibility.{module}", *arguments],
        input=stdin_text,
        env={**os.environ, "PYTHONPATH": f"{source / 'src'}{os.pathsep}{ROOT}"},
        stdout=subprocess.PIPE,
        check=True,
        text=True,
    ).stdout


def surface(source: Path, release_dir: Path, *, public_only: bool) -> None:
    """What can be imported and called, and what the command line takes."""
    trees = [*documented(source), *(ast.parse(file.read_bytes()) for file in release_dir.glob("*.py"))]
    imports = {
        (node.module, name.name)
        for tree in trees
        for node in ast.walk(tree)
        if isinstance(node, ast.ImportFrom)
        and node.module is not None
        and node.module.split(".")[0] == "redrive"
        and not node.module.startswith("redrive.contrib.django")  # importing it needs a configured Django project
        for name in node.names
    }
    errors = ast.parse((source / "src" / "redrive" / "errors.py").read_text(encoding="utf-8"))
    imports |= {("redrive.errors", node.name) for node in errors.body if isinstance(node, ast.ClassDef)}
    calls = [node.func for tree in trees for node in ast.walk(tree) if isinstance(node, ast.Call)]
    called_names = {function.id for function in calls if isinstance(function, ast.Name)}
    request = json.dumps({"imports": sorted(imports), "called": sorted(called_names), "public_only": public_only})
    response = json.loads(run(source, "surface", stdin_text=request))
    write_library(release_dir, response["library"])
    (release_dir / "command_line.txt").write_text(response["command_line"], encoding="utf-8")


def write_library(release_dir: Path, library: str) -> None:
    """Write a description of a Python interface to a folder's ``library.pyi``."""
    head = "# ruff: noqa\n# What the documentation of this release imports, and what is reached from there.\n"
    (release_dir / "library.pyi").write_text(head + library, encoding="utf-8")
    subprocess.run([sys.executable, "-m", "ruff", "format", "-q", release_dir / "library.pyi"], cwd=ROOT, check=True)


def documented(source: Path) -> Iterator[ast.Module]:
    """The Python that a release showed its users: its pages, its examples, and its typed program."""
    for page in (source / "README.md", *sorted((source / "docs").rglob("*.md"))):
        for block in re.findall(r"^```python\n(.*?)^```", page.read_text(encoding="utf-8"), re.MULTILINE | re.DOTALL):
            yield ast.parse(block)
    for file in (source / "tests" / "typing" / "api.py", *sorted((source / "examples").rglob("*.py"))):
        yield ast.parse(file.read_text(encoding="utf-8"))


if __name__ == "__main__":
    main(*sys.argv[1:])
