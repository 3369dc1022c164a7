"""The packed Node package, in the strict TypeScript project ``node_project``."""

import json
import re
import shutil
from pathlib import Path

import pytest
from tests.support.cli_rig import ok
from tests.support.endpoints_rig import add_internal
from tests.support.node_package import PACKAGE, PROJECT, ROOT, TSC, link_node_modules, run_program
from tests.support.services.pgbouncer import PgBouncer

from redrive import Redrive, __version__

pytestmark = pytest.mark.real_migrations


@pytest.fixture
def project(tmp_path: Path) -> Path:
    folder = shutil.copytree(PROJECT, tmp_path / "project", ignore=shutil.ignore_patterns("node_modules"))
    link_node_modules(folder)
    return folder


def test_package_has_the_version_and_licence_of_redrive_and_one_dependency() -> None:
    manifest = json.loads((PACKAGE / "package.json").read_text())
    assert manifest["version"] == re.sub(r"\.?(rc|dev)", r"-\1.", __version__, count=1).replace(".dev", "-dev.")
    assert list(manifest["dependencies"]) == ["standardwebhooks"]
    assert (PACKAGE / "LICENSE").read_text() == (ROOT / "LICENSE").read_text()
    for folder, entry in ((PACKAGE, ""), (ROOT / "examples/node", "../../packages/node")):
        lock = json.loads((folder / "package-lock.json").read_text())
        assert lock["packages"][entry]["version"] == manifest["version"]


@pytest.mark.slow
@pytest.mark.parametrize("saas", ["sqlite"], indirect=True)
def test_types_match_real_requests_and_the_manual_and_reject_wrong_payloads(project: Path, saas) -> None:
    saas.configure(notify_destination="jobs", failing_after="2s", policy={"max_attempts": 1})
    add_internal(saas, event_types=("redrive.destination.disabled",))
    endpoint = saas.acme.create(saas.hooks.url("/broken"))
    for status in (500, 500, 500, 500, 200, 410):
        saas.hooks.answers["/broken"] = status
        saas.publish(destination=endpoint.id)
        saas.work(after=1)
    saas.work(after=1)
    requests = [json.loads(body) for path, _, body in saas.hooks.seen if path == "/jobs"]
    (project / "health.mts").write_text(
        "import type { HealthEvents, JobRequest } from '@redrive/node'\n"
        "type Types = Exclude<keyof HealthEvents, 'redrive.job.dead'>\n"  # test_node.py has that one
        "const requests: { [Type in Types]: JobRequest<HealthEvents[Type]> } = "
        + json.dumps({request["type"]: request for request in requests})
    )
    for page in ("start", "reference"):  # test_node_libraries.py has the blocks that start with a file's name
        blocks = re.findall(r"```ts\n(?!//)(.*?)```", (ROOT / "docs" / page / "node.md").read_text(), re.DOTALL)
        assert blocks
        (project / f"{page}.mts").write_text("".join(blocks))
    run_program(project, "Node.js", TSC, "--noEmit")


@pytest.mark.slow
def test_package_works_with_each_driver_and_server(project: Path, postgres, database: str) -> None:
    ledger = database + ("&" if "?" in database else "?") + "schema=queue"
    with Redrive(ledger) as app:
        app.init()
    ok("destination", "add", "jobs", "https://jobs.test/", "--internal", "--ledger", ledger)
    ok("destination", "add", "hooks", "https://acme.test/", "--tenant", "acme", "--ledger", ledger)
    ok("limit", "set", "--tenant", "full", "--max-waiting", "1", "--ledger", ledger)
    run_program(project, "Node.js", TSC, "--noCheck", "--noResolve")
    run_program(project, "Node.js", "handler.test.cjs")
    with PgBouncer.start(postgres) as pooler:
        pooled = pooler.url(database.partition("?")[0].rpartition("/")[2])
        run_program(project, "Node.js", "database.test.mjs", DATABASE_URL=database, POOLER_URL=pooled)
