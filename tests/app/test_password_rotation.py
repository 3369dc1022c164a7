"""Processes keep working when the database password changes, on a server that checks passwords."""

import json
import secrets
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.support.cli_rig import environment
from tests.support.pages import ROOT
from tests.support.services.postgres import PostgresServer
from tests.support.waiting import until

from redrive import UNIQUE, Redrive
from redrive.domain.policy import JOBS

pytestmark = [pytest.mark.promise("postgres-credentials"), pytest.mark.postgres]
SECRET = "hunter2"
SCRIPT = """
import sys, traceback
from django.db import connection
from redrive.contrib.django import app
from redrive.errors import LedgerUnavailable
from shop.tasks.groups import create_group, create_group_in_child

for line in sys.stdin:
    connection.close()
    try:
        exec(line)
        print("ok", flush=True)
    except LedgerUnavailable:
        traceback.print_exc()
        print("unavailable", flush=True)
"""


class Login:
    """The role that owns the database ``shop``."""

    def __init__(self, server: PostgresServer) -> None:
        self.server = server
        with server.connect() as connection:
            connection.execute("CREATE ROLE shop LOGIN")
            connection.execute("CREATE DATABASE shop OWNER shop")

    def change_password(self) -> str:
        """Set and return a new password, and end the role's sessions."""
        password = f"{SECRET}/?a=b&c+%{secrets.token_hex(4)}"
        self.server.require_password("shop", password)
        self.server.kill_sessions()
        return password

    def rejections(self) -> int:
        return self.server.log().count("password authentication failed")

    def column(self, query: str) -> list[object]:
        with self.server.connect("shop") as connection:
            return [row[0] for row in connection.execute(query)]


@pytest.fixture(scope="module")
def server() -> Iterator[PostgresServer]:
    with PostgresServer.start(durable=False, shared_buffers="32MB") as server:
        yield server


@pytest.fixture
def login(server: PostgresServer) -> Iterator[Login]:
    yield Login(server)
    server.drop_database("shop")
    with server.connect() as connection:
        connection.execute("DROP ROLE shop")


class Project:
    """The Django project, with a backend that reads its password from a file."""

    def __init__(self, folder: Path, login: Login) -> None:
        self.folder = shutil.copytree(ROOT / "tests/support/django_project", folder / "project")
        self.log = folder / "log"
        database = {"ENGINE": "shop.token_backend", "NAME": "shop", "USER": "shop", "OPTIONS": {}}
        self._environment = environment(
            SHOP_DATABASE=json.dumps({**database, "HOST": "127.0.0.1", "PORT": login.server.port})
        )
        self.set_token(login.change_password())

    def set_token(self, token: str) -> None:
        (self.folder / "token.new").write_text(token)
        (self.folder / "token.new").rename(self.folder / "token")

    @contextmanager
    def manage(self, *arguments: str) -> Iterator[subprocess.Popen[str]]:
        with (
            self.log.open("a") as log,
            subprocess.Popen(
                [sys.executable, "manage.py", *arguments],
                cwd=self.folder,
                env=self._environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            ) as process,
        ):
            try:
                yield process
            finally:
                process.terminate()


def execute(shell: subprocess.Popen[str], code: str) -> str:
    """Run a line of code in a process that runs ``SCRIPT``, and return its result."""
    assert shell.stdin
    assert shell.stdout
    print(code, file=shell.stdin, flush=True)
    return str(shell.stdout.readline().strip())


@pytest.mark.full
def test_django_process_uses_the_backends_current_password(login: Login, tmp_path: Path) -> None:
    project = Project(tmp_path, login)
    with project.manage("shell", "-v0", "-c", SCRIPT) as shell:
        assert execute(shell, "assert app._location.startswith('postgresql://')") == "ok"
        assert execute(shell, "app.init(); create_group.enqueue('first')") == "ok"
        password = login.change_password()
        assert execute(shell, "create_group.enqueue('rejected')") == "unavailable"
        project.set_token(f"{SECRET} unavailable")
        assert execute(shell, "create_group.enqueue('no token')") == "unavailable"
        project.set_token(password)
        assert execute(shell, "create_group.enqueue('second'); app.operations.workers(); app.init()") == "ok"
    assert login.column("SELECT count(*) FROM redrive.delivery") == [2]
    assert "RuntimeError" in project.log.read_text()
    assert SECRET not in project.log.read_text()


@pytest.mark.full
@pytest.mark.parametrize("options", [(), ("--processes", "2")], ids=["one", "supervised"])
def test_django_worker_recovers_from_a_rejected_password(
    login: Login, tmp_path: Path, options: tuple[str, ...]
) -> None:
    project = Project(tmp_path, login)
    (project.folder / "redrive.toml").write_text(
        '[cleanup.notes]\ntable = "note"\nage = "created_at"\nkeep = "1d"\nholds = false\ntenant = false\n'
    )
    with login.server.connect("shop") as connection:
        connection.execute("SET ROLE shop; CREATE TABLE note (id int PRIMARY KEY, created_at timestamptz NOT NULL)")
        connection.execute("INSERT INTO note VALUES (1, '2001-01-01')")

    def run(*arguments: str) -> None:
        with project.manage(*arguments) as process:
            process.communicate(timeout=120)
        assert process.returncode == 0, project.log.read_text()

    run("migrate")
    run("redrive", "sweep", "install")
    with (
        project.manage("redrive", "worker", *options) as worker,
        project.manage("shell", "-v0", "-c", SCRIPT) as shell,
    ):
        assert execute(shell, "create_group.enqueue('before')") == "ok"
        until(lambda: login.column("SELECT name FROM auth_group") == ["before"])
        until(lambda: login.column("SELECT count(*) FROM redrive.worker") == [2 if options else 1])
        earlier_rejections = login.rejections()
        password = login.change_password()
        until(lambda: login.rejections() > earlier_rejections + 5)
        project.set_token(password)
        assert execute(shell, "create_group.enqueue('after'); create_group_in_child.enqueue('isolated')") == "ok"
        run("redrive", "sweep", "run", "notes")
        until(lambda: login.column("SELECT name FROM auth_group ORDER BY 1") == ["after", "before", "isolated"])
        until(lambda: not login.column("SELECT id FROM note"))
        assert worker.poll() is None
    assert SECRET not in project.log.read_text()


@pytest.mark.slow
def test_password_file_is_read_for_each_connection(login: Login, tmp_path: Path) -> None:
    passfile = tmp_path / "pgpass"
    passfile.touch(0o600)
    passfile.write_text(f"*:*:shop:shop:{login.change_password()}\n")
    with Redrive(f"postgresql://shop@127.0.0.1:{login.server.port}/shop?passfile={passfile}") as app:
        app.init()
        app.enqueue("note", key=UNIQUE, policy=JOBS, allow_unknown=True)
        passfile.write_text(f"*:*:shop:shop:{login.change_password()}\n")
        app.enqueue("note", key=UNIQUE, policy=JOBS, allow_unknown=True)
    assert login.column("SELECT count(*) FROM redrive.delivery") == [2]
