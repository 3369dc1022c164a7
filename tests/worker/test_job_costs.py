"""No job API sends a ledger statement or opens a connection for each job."""

import asyncio
import shutil
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import sqlalchemy
from flask import Flask
from flask_sqlalchemy import SQLAlchemy
from psycopg.conninfo import conninfo_to_dict
from tests.support.django_rig import Project
from tests.support.pages import ROOT
from tests.support.services.proxy import Proxy

from redrive import UNIQUE, JobSpec, Redrive
from redrive.contrib.flask import FlaskRedrive

pytestmark = pytest.mark.slow
JOBS = 80
"""The number of jobs of each kind."""
MAX_STATEMENTS_PER_JOB = 0.5
MAX_CONNECTIONS_PER_JOB = 0.15
MAINTENANCE_PER_S = 2
"""How often a worker can repeat a statement or reconnect regardless of its jobs, which adds up on a slow machine."""
PER_BATCH = (".reserve(", ".close_", "WITH RECURSIVE r (route", "enable_seqscan", "BEGIN", "COMMIT", "ROLLBACK")
"""Claims, outcomes and priority surveys. The size of their batches depends on the machine's load."""
JOB_QUERY, SESSION_RESET = "shop.tenant", "RESET ALL"


@pytest.fixture
def proxy(database: str) -> Iterator[Proxy]:
    with Proxy.start(database) as proxy:
        yield proxy


@contextmanager
def no_cost_per_job(proxy: Proxy, total_jobs: int, *expected: str) -> Iterator[None]:
    """Assert that the block opens few connections, and repeats no unexpected statement for any kind of job."""
    statements, connections, started_at = (
        Counter(proxy.statement_counts()),
        proxy.counters.connections,
        time.monotonic(),
    )
    yield
    maintenance = MAINTENANCE_PER_S * (time.monotonic() - started_at)
    for statement, count in (Counter(proxy.statement_counts()) - statements).items():
        if not any(text in statement for text in (*PER_BATCH, *expected)):
            assert count <= MAX_STATEMENTS_PER_JOB * JOBS + maintenance, statement
    assert proxy.counters.connections - connections <= MAX_CONNECTIONS_PER_JOB * total_jobs + maintenance


@pytest.mark.parametrize("binding", ["url", "engine", "flask"])
def test_tasks_and_handlers_start_without_a_query_or_connection(database: str, proxy: Proxy, binding: str) -> None:
    url, finished = proxy.url_of(database), []
    engine_url = sqlalchemy.make_url(url).set(drivername="postgresql+psycopg")
    with Redrive(url) if binding == "url" else Redrive() as app:

        @app.task
        def sync_task() -> None:
            finished.append(None)

        @app.task
        async def async_task() -> None:
            finished.append(None)

        @app.handler("sync")
        def sync_handler(context: object, payload: object) -> None:
            finished.append(None)

        @app.handler("async")
        async def async_handler(context: object, payload: object) -> None:
            finished.append(None)

        if binding == "engine":
            app.bind(sqlalchemy.create_engine(engine_url, poolclass=sqlalchemy.NullPool))
        elif binding == "flask":
            site = Flask(__name__)
            site.config["SQLALCHEMY_DATABASE_URI"] = engine_url
            SQLAlchemy(site, engine_options={"poolclass": sqlalchemy.NullPool})
            FlaskRedrive(app).init_app(site)
        app.init()
        app.enqueue_many(
            [JobSpec(name, {}, UNIQUE) for name in (sync_task.name, async_task.name, "sync", "async")] * JOBS
        )
        with no_cost_per_job(proxy, 4 * JOBS):
            asyncio.run(app.work(burst=True))

    assert len(finished) == 4 * JOBS


@pytest.mark.django
@pytest.mark.parametrize("setup", ["setting", "persistent", "isolated"])
@pytest.mark.full_except("setting")
def test_django_jobs_cost_their_own_query_and_one_reset(
    tmp_path: Path, database: str, proxy: Proxy, setup: str
) -> None:
    project = Project(shutil.copytree(ROOT / "tests/support/django_project", tmp_path / "project"))
    options = conninfo_to_dict(database)
    project.database = {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname"), "OPTIONS": options}
    project.database["CONN_MAX_AGE"] = 600 if setup == "persistent" else 0
    project.settings = {"TASK_MODULES": ["shop.costs"], "REUSE_CONNECTIONS": setup != "persistent"}
    enqueue, total, slots = ("enqueue_isolated", JOBS, "1") if setup == "isolated" else ("enqueue_each", 5 * JOBS, "16")
    project.shell(f"from shop import costs; costs.app.init(); costs.{enqueue}({JOBS})")
    options["port"] = proxy.port
    with no_cost_per_job(proxy, total, JOB_QUERY, SESSION_RESET):
        project.manage("redrive", "worker", "--burst", "--slots", slots)

    sessions = (project.folder / "sessions").read_text().split()
    assert len(sessions) == proxy.executions(JOB_QUERY) == total
    assert "acme" not in sessions
    assert proxy.executions(SESSION_RESET) <= total
    assert len(set(sessions)) <= MAX_CONNECTIONS_PER_JOB * total
    assert not (project.folder / "ledger reads").exists()
