"""The examples of the Celery guide's first part. The Django example runs in tests/contrib/celery/backend."""

import os
import shlex
from pathlib import Path

import pytest
from tests.support.cli_rig import environment
from tests.support.pages import examples
from tests.support.services import python
from tests.support.services.brokers import RedisServer
from tests.support.waiting import until
from tests.support.walkthrough import PROGRAMS, TIMEOUT_S, Walkthrough, walkthrough

pytestmark = [pytest.mark.slow, pytest.mark.real_migrations]
CHAIN = """
import shop
first = shop.total.signature([[1, 2]], {"account": "acme"}, countdown=1)
(first | shop.save.s("%s"))()
"""
SAVE = """

@celery.task
def save(value, name):
    with open(name, "a") as file:
        file.write(str(value))
"""


@pytest.fixture
def reader(tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.startswith("CELERY_")]:  # these override Celery's broker
        monkeypatch.delenv(name)
    with walkthrough(tmp_path) as reader:
        yield reader


def run(program, *arguments, **variables):
    """Run a command in its own process, because a Celery application changes global state."""
    command = [*PROGRAMS[program], *arguments]
    return python.run(command, env=environment(**variables), check=True, capture_output=True, text=True).stdout


def test_task_runs_with_its_tenant_and_encrypted_arguments(reader, monkeypatch):
    monkeypatch.setattr(Walkthrough, "enter", lambda _, command: run(*shlex.split(command)))
    reader.follow("start/celery", until="Django")
    keys = {"REDRIVE_SECRET_KEYS": "env:SHOP_KEY", "SHOP_KEY": "k" * 32}

    run("python", "-c", "import shop; shop.total.delay([987654], account='acme')", **keys)

    ((tenant, payload),) = reader.query("SELECT tenant, payload FROM delivery WHERE key NOT LIKE '%order-7%'")
    assert tenant == "acme"
    assert b"987654" not in payload


@pytest.mark.full
def test_each_kind_of_worker_finishes_its_own_workflows(reader):
    application, _, switch = examples("start/celery")
    with RedisServer() as broker:
        source = application.replace("run_on(celery, app)\n", switch).replace("redis://localhost", broker.url)
        Path("shop.py").write_text(f"import os\n{source}{SAVE}")
        run("redrive", "init", "--app", "shop:app")
        run("python", "-c", CHAIN % "old", USE_OLD_BROKER="1")
        run("python", "-c", CHAIN % "new")

        run("redrive", "worker", "--until-idle")
        assert (Path("new").read_text(), Path("old").exists()) == ("3", False)

        command = [*PROGRAMS["celery"], "-A", "shop:celery", "worker", "--pool", "solo", "--without-mingle"]
        command += ["--loglevel", "INFO", "--logfile", "worker.log"]
        with python.Popen(command, env=environment(USE_OLD_BROKER="1", C_FORCE_ROOT="1")) as worker:
            try:
                until(lambda: Path("old").exists() and Path("old").read_text() == "3", TIMEOUT_S)
                run("python", "-c", "import shop; shop.celery.control.revoke('late')")
                until(lambda: "flagged as revoked: late" in Path("worker.log").read_text(), TIMEOUT_S)
            finally:
                worker.kill()

    assert Path("new").read_text() == "3"
    assert reader.query("SELECT count(*) FROM delivery WHERE handler LIKE 'shop.%'") == [(2,)]
