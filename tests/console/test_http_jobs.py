"""The console's pages and the CLI's reports about an internal destination, which has no tenant."""

import re

import pytest
from starlette.testclient import TestClient
from tests.support.cli_rig import run
from tests.support.endpoints_rig import add_internal
from tests.support.exposition import read
from tests.support.policies import full_policy

from redrive.console import Console
from redrive.domain.actor import Actor, Role

pytestmark = [pytest.mark.slow, pytest.mark.full_except("sqlite")]
EMPTY_TENANT = re.compile(r"""--tenant (''|&#39;&#39;|--)|of tenant\s*([,.:;<]|$)|of tenant  """, re.MULTILINE)


@pytest.fixture
def failing(saas):
    """An internal destination with dead letters of several tenants. Returns its ID and one of the deliveries."""
    jobs = add_internal(saas, policy=full_policy(max_attempts=1))
    saas.hooks.answers["/jobs"] = 500
    deliveries = [saas.publish("jobs.digest", tenant=f"t{number}").deliveries[0] for number in range(6)]
    saas.work()
    saas.app.destinations.disable("jobs", reason="deploy")
    saas.publish("jobs.digest")
    return jobs.destination_id, deliveries[0]


def test_pages_show_the_destination_and_its_job_type(saas, failing):
    jobs, delivery = failing
    browser = TestClient(Console(saas.app, resolve_actor=lambda request: Actor("ada", Role.ADMIN)))
    for path, expected in {
        "/": "http/jobs.digest",
        "/failures": "http/jobs.digest",
        "/handlers": "http/jobs.digest",
        "/handlers/http/jobs.digest": "http/jobs.digest",
        "/recover?handler=http/jobs.digest": "jobs",
        "/destinations": "internal",
        f"/destinations/{jobs}": "http/jobs.digest",
        f"/destinations/{jobs}/settings": "jobs.**",
        f"/destinations/{jobs}/remove": "jobs",
        f"/deliveries/{delivery}": "t0",
        "/deliveries?q=jobs&state=dead": "t5",
    }.items():
        response = browser.get(path)
        assert (path, response.status_code, expected in response.text) == (path, 200, True)
        assert not EMPTY_TENANT.findall(response.text), path


def test_commands_take_its_name_and_suggest_no_tenant(saas, failing):
    for command, expected in {
        "status": "jobs",
        "failures": "http/jobs.digest",
        "why jobs": "disabled",
        "why --handler http/jobs.digest": "disabled",
        f"show {failing[1]}": "jobs",
        "show jobs": "internal",
        "dead list --destination jobs --tenant t1": "t1",
        "limit list": "jobs",
        "limit set --handler http/jobs.digest --concurrency 2": "2",
        "recover --destination jobs --resume": "6",
        "doctor": "",
        "destination remove jobs": "all tenants",
    }.items():
        result = run(*command.split(), "--ledger", saas.url)
        assert (expected in result.out, "error:" in result.err) == (True, False), (command, result)
        assert not EMPTY_TENANT.findall(result.out + result.err), command
    assert read(saas.app.metrics())("redrive_attempts_total", handler="http/jobs.digest", tenant="", destination="jobs")
