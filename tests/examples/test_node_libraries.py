"""The packed Node package and the manual's recipes, in real ORMs and frameworks."""

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import httpx2
import pytest
from tests.support.cli_rig import ok
from tests.support.node_package import ROOT, TSC, link_node_modules, manual_recipes, run_program
from tests.support.services.needs import required
from tests.support.services.process import accepts, free_port
from tests.support.waiting import DEADLINE_S, until

from redrive import Redrive
from redrive.receiver import sign

pytestmark = pytest.mark.real_migrations

LIBRARIES, NEXT = ROOT / "tests/examples/node_libraries", ROOT / "tests/examples/node_next"
NEXT_ROUTE = "app/jobs/route.js"
SECRET = "whsec_" + "a" * 32


@pytest.fixture
def project(tmp_path: Path) -> Path:
    project = shutil.copytree(LIBRARIES, tmp_path / "project", ignore=shutil.ignore_patterns("node_modules"))
    link_node_modules(project, LIBRARIES)
    for name, source in manual_recipes().items():
        if name != NEXT_ROUTE:
            (project / name).write_text(source)
    # Only migrations use the schema engine. Naming any file stops Prisma from downloading it.
    offline = {"PRISMA_SCHEMA_ENGINE_BINARY": str(required("Node.js")), "CHECKPOINT_DISABLE": "1"}
    run_program(project, "Node.js", "node_modules/prisma/build/index.js", "generate", "--no-hints", **offline)
    return project


@pytest.mark.full
def test_adapters_and_recipes_have_the_types_of_each_library(project: Path) -> None:
    run_program(project, "Node.js", TSC, "--noEmit")


@pytest.mark.slow
def test_jobs_commit_and_roll_back_through_each_orm_and_run_in_each_framework(project: Path, database: str) -> None:
    with Redrive(database) as app:
        app.init()
    ok("destination", "add", "jobs", "https://jobs.test/", "--internal", "--ledger", database)
    run_program(project, "Node.js", TSC, "--noCheck", "--noResolve")
    run_program(project, "Node.js", "orms.test.js", DATABASE_URL=database)
    run_program(project, "Node.js", "frameworks.test.js", DATABASE_URL=database)


@pytest.fixture
def next_project(tmp_path: Path) -> Iterator[Path]:
    link_node_modules(tmp_path, NEXT)
    # Turbopack refuses packages outside its root, so the project must be beside them.
    project = (tmp_path / "node_modules").resolve().parent
    shutil.copytree(NEXT, project, ignore=shutil.ignore_patterns("node_modules", "package*.json"), dirs_exist_ok=True)
    (project / NEXT_ROUTE).parent.mkdir(parents=True, exist_ok=True)
    (project / NEXT_ROUTE).write_text(manual_recipes()[NEXT_ROUTE])
    yield project
    shutil.rmtree(project / ".next", ignore_errors=True)


@pytest.mark.full
def test_next_builds_without_a_secret_and_then_runs_jobs(next_project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("JOBS_SECRET", raising=False)
    monkeypatch.setenv("NEXT_TELEMETRY_DISABLED", "1")
    program, port = "node_modules/next/dist/bin/next", free_port()
    run_program(next_project, "Node.js", program, "build")

    def send(job_type: str) -> httpx2.Response:
        body = json.dumps({"type": job_type, "data": "x" * 1_500_000})
        headers = sign(SECRET, body, message_id="dlv_1") | {"content-type": "application/json"}
        url = f"http://127.0.0.1:{port}/jobs"
        return httpx2.post(url, content=body, headers=headers, timeout=DEADLINE_S, trust_env=False)

    command = [str(required("Node.js")), program, "start", "--hostname", "127.0.0.1", "--port", str(port)]
    with subprocess.Popen(command, cwd=next_project, env=os.environ | {"JOBS_SECRET": SECRET}) as server:
        try:
            until(lambda: accepts(port))
            assert send("jobs.receipt").status_code == 204
            assert send("jobs.charge").json()["error"]["name"] == "CardDeclined"
        finally:
            server.terminate()
