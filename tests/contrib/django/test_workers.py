"""A Django project loses no healthy task to a deploy, a crash, a connection pool or a closed connection.

Workers are real processes. The jobs in tests/support/django_project/shop/probes.py record their effects in a file.
"""

import contextlib
import json
import os
import shutil
import signal
import subprocess
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psycopg
import pytest
from psycopg.conninfo import conninfo_to_dict
from tests.support.django_rig import Project
from tests.support.pages import ROOT
from tests.support.services.postgres import PostgresServer
from tests.support.waiting import until

from redrive import Redrive

SHORT_LEASE = ("--lease", "4s", "--reap", "0.1s")
"""Soon over after a kill, but longer than a live worker stalls on a busy machine."""
IN_WORKER = ["django_sync", "django_async", "typed_sync", "typed_async", "plain_sync", "plain_async"]
EVERY_KIND = [*IN_WORKER, "django_isolated", "typed_isolated"]
DJANGO_TASKS = ["django_sync", "django_async", "django_isolated"]


class Site:
    """The project on PostgreSQL, with its workers, its ledger and the effects of its jobs."""

    def __init__(self, project: Project, app: Redrive, stack: contextlib.ExitStack) -> None:
        self.project = project
        self.app = app
        self.jobs: dict[str, str] = {}
        self._stack = stack

    def configure(self, *, pool: object = None, reuse: bool = False, **settings: object) -> None:
        self.project.settings["REUSE_CONNECTIONS"] = reuse
        database: dict[str, Any] = self.project.database
        database.update(settings)
        if pool:
            database["OPTIONS"]["pool"] = pool

    def enqueue(self, *names: str, **options: str) -> None:
        """Enqueue a job for each name. A name is a kind of job, optionally followed by a space and a label."""
        code = f"""
from shop.probes import ENQUEUE
for name in {names!r}:
    job = ENQUEUE[name.split()[0]](name=name, **{options!r})
    print(getattr(job, "delivery_id", None) or job.id)
"""
        self.jobs.update(zip(names, self.project.shell(code).split(), strict=True))

    def start_worker(self, *options: str) -> subprocess.Popen[str]:
        with (self.project.folder / "worker.log").open("a") as log:
            worker = self.project.start("redrive", "worker", *options, stdout=log, stderr=log, start_new_session=True)
        self._stack.enter_context(worker)
        self._stack.callback(worker.terminate)
        return worker

    @property
    def log(self) -> str:
        return (self.project.folder / "worker.log").read_text()

    def release(self, gate: str) -> None:
        (self.project.folder / gate).touch()

    def effects(self, event: str) -> list[dict[str, Any]]:
        lines = (self.project.folder / "effects.jsonl").read_text().split("\n")[:-1]
        return [effect for effect in map(json.loads, lines) if effect["event"] == event]

    def count(self, event: str) -> Counter[str]:
        return Counter(effect["name"] for effect in self.effects(event) if not effect["name"].startswith("hook"))

    def states(self) -> dict[str, str]:
        return {name: self.app.operations.show(job).disposition for name, job in self.jobs.items()}

    def settle(self) -> dict[str, str]:
        """Wait until every job has ended, and return the jobs' states."""
        until(lambda: not {"waiting", "leased"} & set(self.states().values()), 120)
        return self.states()

    def attempts(self, name: str) -> list[str]:
        return [attempt.category for attempt in self.app.operations.attempts(self.jobs[name])]

    def dead_letters(self) -> dict[str, tuple[str, bool]]:
        names = {job: name for name, job in self.jobs.items()}
        return {names[dead.delivery]: (dead.cause, dead.ambiguous) for dead in self.app.operations.dead_letters().items}

    def task_results(self, *names: str) -> list[list[object]]:
        """Return the status and the numbers of attempts and errors that Django reports for each task."""
        code = f"""
import json
from django.tasks import default_task_backend
results = map(default_task_backend.get_result, {[self.jobs[name] for name in names]!r})
print(json.dumps([[result.status, result.attempts, len(result.errors)] for result in results]))
"""
        results: list[list[object]] = json.loads(self.project.shell(code))
        return results

    def django_backends(self, action: str = "pid") -> list[Any]:
        """Evaluate an SQL expression for each connection that Django has opened."""
        with psycopg.connect(self.app.url, autocommit=True) as connection:
            where = "datname = current_database() AND application_name = 'shop'"
            return [row[0] for row in connection.execute(f"SELECT {action} FROM pg_stat_activity WHERE {where}")]

    def verify(self) -> None:
        self.project.manage("redrive", "ledger", "verify")


@pytest.fixture
def site(tmp_path: Path, database: str) -> Iterator[Site]:
    parts = conninfo_to_dict(database)
    name, options = parts.pop("dbname"), {**parts, "application_name": "shop"}
    project = Project(
        shutil.copytree(ROOT / "tests/support/django_project", tmp_path / "project"),
        {"ENGINE": "django.db.backends.postgresql", "NAME": name, "OPTIONS": options},
        {"TASK_MODULES": ["shop.probes"], "LEDGER_PARAMETERS": {"application_name": "ledger"}},
    )
    (project.folder / "effects.jsonl").touch()
    with Redrive(database) as app, contextlib.ExitStack() as stack:
        app.init()
        yield Site(project, app, stack)


@pytest.mark.slow
@pytest.mark.alone
@pytest.mark.promise("django-interrupted-tasks")
@pytest.mark.parametrize("ending", ["killed", "drained"])
@pytest.mark.full_except("killed")
def test_tasks_survive_a_deploy(site: Site, ending: str) -> None:
    names = IN_WORKER[:2] if ending == "killed" else EVERY_KIND
    site.enqueue(*names, until="deployed")
    worker = site.start_worker(*SHORT_LEASE, "--drain", "1m" if ending == "killed" else "0.2s")
    until(lambda: len(site.count("started")) == len(names))
    worker.terminate()
    if ending == "killed":
        with pytest.raises(subprocess.TimeoutExpired):
            worker.wait(0.5)  # the orchestrator's grace period
        os.killpg(worker.pid, signal.SIGKILL)
    worker.wait(60)
    site.release("deployed")
    site.start_worker(*SHORT_LEASE)

    assert site.settle() == dict.fromkeys(names, "delivered")
    assert (site.count("started"), site.count("finished")) == (Counter(names * 2), Counter(names))
    category = "worker_lost" if ending == "killed" else "shutdown"
    assert [site.attempts(name) for name in names] == [[category, "ok"]] * len(names)
    assert site.task_results(*names[:2]) == [["SUCCESSFUL", 2, 1]] * 2
    for name in names[:2]:
        assert any(site.jobs[name] in line and f"shop.probes.{name}" in line for line in site.log.splitlines())


@pytest.mark.full
def test_only_the_task_that_kills_its_process_is_dead_lettered(site: Site) -> None:
    healthy = [*IN_WORKER, *(f"django_sync {number}" for number in range(4))]
    site.enqueue(*healthy, "django_once", "django_holding", until="restarted")
    site.enqueue("django_sync killer", until="all started", failure="kill")
    worker = site.start_worker(*SHORT_LEASE)
    until(lambda: len(site.count("started")) == len(site.jobs))
    site.release("all started")
    assert worker.wait(60) == -signal.SIGKILL
    site.release("restarted")
    worker = site.start_worker(*SHORT_LEASE)

    site.settle()
    assert site.count("finished") == Counter(healthy)
    assert site.count("started") == {
        **Counter(healthy * 2),
        "django_once": 1,
        "django_holding": 1,
        "django_sync killer": 5,
    }
    assert site.dead_letters() == {
        "django_sync killer": ("worker_lost", True),
        "django_once": ("worker_lost", True),
        "django_holding": ("ambiguous", True),
    }
    assert worker.poll() is None
    site.verify()


@pytest.mark.full
def test_failed_django_task_is_retried_only_if_it_opts_in_to_retries(site: Site) -> None:
    site.enqueue("django_sync", "django_async", "django_isolated", "django_retrying", failure="error")
    for failure in ("retry", "unknown", "cancelled", "snooze"):
        site.enqueue(f"django_async {failure}", failure=failure)
    site.enqueue("django_isolated kill", failure="kill")
    for failure in ("statement timeout", "deadlock", "closed cursor"):
        site.enqueue(f"django_sync {failure}", failure=failure)
    site.start_worker()

    site.settle()
    assert site.count("started") == {**dict.fromkeys(site.jobs, 1), "django_retrying": 3, "django_async snooze": 2}
    assert site.count("finished") == {"django_async snooze": 1}
    # A task that raised may have made changes, so a replay must still warn about it.
    expected = {
        name: ("attempts_exhausted", name != "django_async retry") for name in site.jobs if "snooze" not in name
    }
    assert site.dead_letters() == expected
    # Middleware, such as Sentry's, recognizes a final failure by the attempt number.
    is_last = {name: [run["last"] for run in site.effects("started") if run["name"] == name] for name in site.jobs}
    assert (is_last["django_sync"], is_last["django_isolated"]) == ([True], [True])
    assert is_last["django_retrying"] == [False, False, True]
    site.verify()


@pytest.mark.full
@pytest.mark.promise("django-interrupted-tasks")
def test_tasks_survive_a_connection_that_closes_while_they_run(site: Site) -> None:
    site.enqueue(*DJANGO_TASKS, "django_once", "django_holding", until="closed", failure="write")
    site.start_worker()
    until(lambda: len(site.count("started")) == len(site.jobs))
    site.django_backends("pg_terminate_backend(pid, 10000)")
    site.release("closed")

    site.settle()
    assert site.dead_letters() == {"django_once": ("attempts_exhausted", True), "django_holding": ("ambiguous", True)}
    assert site.attempts("django_once") == ["handler_error"]
    assert site.count("finished") == site.count("SUCCESSFUL") == Counter(DJANGO_TASKS)
    assert until(lambda: len(failed := site.count("FAILED")) >= 2 and failed).keys() == site.dead_letters().keys()
    assert site.task_results(*DJANGO_TASKS[:2]) == [["SUCCESSFUL", 2, 1]] * 2
    for name in DJANGO_TASKS:
        assert site.attempts(name) == ["connection_lost", "ok"]
        assert any(site.jobs[name] in line and "shop.probes.django_" in line for line in site.log.splitlines())


@pytest.mark.full
@pytest.mark.parametrize("outage", ["stopped", "read-only", "pool timeout"])
def test_tasks_survive_a_database_that_is_unavailable_when_they_start(
    site: Site, own_postgres: PostgresServer, outage: str
) -> None:
    # The ledger stays on the first server, so that the worker can start tasks during the outage.
    database = {**site.project.database, "NAME": "postgres", "OPTIONS": {"host": "127.0.0.1", "user": "postgres"}}
    database["OPTIONS"]["port"] = own_postgres.port
    if outage == "pool timeout":
        database["OPTIONS"]["pool"] = {"timeout": 2}
    with (site.project.folder / "shop/settings.py").open("a") as settings:
        settings.write(f"DATABASES = {{'ledger': DATABASES['default'], 'default': {database!r}}}")
    site.project.settings["DATABASE"] = "ledger"
    site.enqueue(*DJANGO_TASKS, failure="write")
    if outage == "read-only":
        own_postgres.read_only(True)
    else:
        own_postgres.stop()
    site.start_worker()
    until(lambda: all(map(site.attempts, DJANGO_TASKS)))
    if outage == "read-only":
        own_postgres.read_only(False)
    else:
        own_postgres.start_again()

    assert site.settle() == dict.fromkeys(DJANGO_TASKS, "delivered")
    assert [set(site.attempts(name)) for name in DJANGO_TASKS] == [{"connection_lost", "ok"}] * 3
    assert (site.count("finished"), site.count("FAILED")) == (Counter(DJANGO_TASKS), {})
    site.verify()


@pytest.mark.full
def test_long_database_outage_exhausts_task_retries_and_reports_one_failure(site: Site) -> None:
    site.project.test("suites.outages")
    assert site.count("FAILED") == {"disconnects": 1}


@pytest.mark.full
def test_default_django_connection_pool_has_a_connection_for_every_running_job(site: Site) -> None:
    site.configure(pool=True)
    names = [f"{kind} {number}" for kind in IN_WORKER for number in range(3)][:16]
    site.enqueue(*names, until="all started")
    site.start_worker()
    until(lambda: len(site.count("started")) == len(names) or site.dead_letters())
    site.release("all started")

    assert site.settle() == dict.fromkeys(names, "delivered")
    assert [site.attempts(name) for name in names] == [["ok"]] * len(names)
    assert len({effect["backend"] for effect in site.effects("started")}) == len(names)


@pytest.mark.full
@pytest.mark.parametrize("pool", [{"min_size": 2}, {"min_size": 1, "max_size": 2}], ids=["fixed", "growing"])
def test_worker_claims_no_more_jobs_than_the_django_connection_pool_can_serve(site: Site, pool: dict[str, int]) -> None:
    site.configure(pool=pool)
    with (site.project.folder / "shop/urls.py").open("a") as urls:  # this import keeps a connection for good
        urls.write("from django.db import connection; connection.ensure_connection()")
    site.enqueue(*IN_WORKER, until="pool full")
    site.start_worker()
    until(lambda: len(site.count("started")) >= 2)
    assert Counter(site.states().values()) == {"leased": 2, "waiting": 4}
    site.release("pool full")

    assert site.settle() == dict.fromkeys(IN_WORKER, "delivered")
    assert site.count("started") == Counter(IN_WORKER)
    assert len({effect["backend"] for effect in site.effects("started")}) == 2


@pytest.mark.full
def test_slots_option_larger_than_the_django_connection_pool_is_honoured_with_a_warning(site: Site) -> None:
    site.configure(pool={"min_size": 2})
    site.enqueue(*IN_WORKER, until="all leased")
    site.start_worker("--slots", "6")
    until(lambda: set(site.states().values()) == {"leased"})
    site.release("all leased")
    assert site.settle() == dict.fromkeys(IN_WORKER, "delivered")
    assert "max_size" in site.log


@pytest.mark.full
@pytest.mark.parametrize(
    "settings",
    [{}, {"CONN_MAX_AGE": None}, {"CONN_MAX_AGE": None, "CONN_HEALTH_CHECKS": True}, {"pool": True}, {"reuse": True}],
    ids=["default", "persistent", "checked", "pool", "reuse"],
)
def test_jobs_and_hooks_survive_connections_that_the_server_closed(site: Site, settings: dict[str, object]) -> None:
    def hook_calls() -> int:
        return sum(effect["name"].startswith("hook") for effect in site.effects("started"))

    site.configure(**settings)
    site.start_worker()
    site.enqueue(*EVERY_KIND, *(f"django_sync {number}" for number in range(8)), until="all started")
    until(lambda: len(site.count("started")) == len(site.jobs) or site.dead_letters())
    site.release("all started")
    site.enqueue("django_sync fails", failure="error")
    site.settle()
    until(lambda: hook_calls() == 2)

    site.django_backends("pg_terminate_backend(pid, 10000)")
    site.enqueue("django_async first")  # alone, so that no other job replaces the pool's connections
    site.settle()
    site.enqueue(*(f"{kind} later" for kind in EVERY_KIND))
    site.enqueue("django_sync fails later", failure="error")
    site.settle()
    healthy = [name for name in site.jobs if "fails" not in name]
    assert {name: site.attempts(name) for name in healthy} == {name: ["ok"] for name in healthy}
    assert site.count("finished") == Counter(healthy)
    until(lambda: hook_calls() == 4)


@pytest.mark.full
@pytest.mark.parametrize(
    "settings", [{}, {"CONN_MAX_AGE": None}, {"pool": {"min_size": 1}}], ids=["default", "persistent", "pool"]
)
def test_each_job_starts_with_an_empty_query_log_and_releases_its_connection(
    site: Site, settings: dict[str, object], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SHOP_DEBUG", "1")
    site.configure(**settings)
    site.enqueue(*(f"{kind} {number}" for number in range(3) for kind in EVERY_KIND))
    site.enqueue("django_sync fails", "django_async fails", failure="error")
    site.start_worker("--slots", "1")
    site.settle()
    runs = until(lambda: len(runs := site.effects("started")) == len(site.jobs) + 4 and runs)

    assert [run["name"] for run in runs if run["logged"]] == []
    assert site.count("started") == dict.fromkeys(site.jobs, 1)
    backends = {run["backend"] for run in runs}
    if "pool" in settings:
        assert len(backends) == 2  # one in the worker and one in its isolated process
    elif settings:
        assert len(backends) <= len(runs) / 3
        of_ended_threads = {run["backend"] for run in runs if run["name"] == "hook_sync"}
        until(lambda: of_ended_threads.isdisjoint(site.django_backends()))
    else:
        assert len(backends) == len(runs)
        until(lambda: not site.django_backends())


@pytest.mark.promise("worker-drain")
@pytest.mark.full
def test_repeated_sigterm_to_the_process_group_lets_tasks_finish(site: Site) -> None:
    site.enqueue(*DJANGO_TASKS, until="signalled")
    worker = site.start_worker("--drain", "1m")
    until(lambda: len(site.count("started")) == len(DJANGO_TASKS))
    for _ in range(3):
        os.killpg(worker.pid, signal.SIGTERM)
        with pytest.raises(subprocess.TimeoutExpired):
            worker.wait(0.3)
    site.release("signalled")
    assert worker.wait(60) == 0
    assert site.states() == dict.fromkeys(DJANGO_TASKS, "delivered")
