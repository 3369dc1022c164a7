"""An approver can tell what a recovery's replay will run."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.cli_rig import ok
from tests.support.console_rig import ConsoleRig, console_rig
from tests.support.recovery_rig import ONCE, Jobs, fail_webhooks, run_worker

from redrive.domain.actor import Actor, Role

pytestmark = pytest.mark.slow
OPERATOR = Actor("ann", Role.OPERATOR)


@pytest.fixture
def rig(tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(tmp_path / "ledger.db") as instance:
        yield instance


def test_approval_page_names_the_handler_filters_and_sample(rig: ConsoleRig) -> None:
    jobs = Jobs(rig)
    for tenant in ("acme", "zoe"):
        jobs.enqueue("invitation", tenant, ONCE)
    run_worker(rig)
    plan = rig.app.recover(handler="job", error="KeyError", allow_in_doubt=True, reason="fixed", actor=OPERATOR).replay
    browser = rig.browser("bob", Role.APPROVER)
    page = browser.get(f"/redrives/{plan.id}").text
    for text in ("to handler job?", "handler job <code>", "--error KeyError", f"/deliveries/{plan.shown['sample'][0]}"):
        assert text in page
    form = {"name": "job", "reason": "reviewed", "decision": "approve", "seen-digest": plan.digest}
    browser.post(f"/redrives/{plan.id}/decide", data=form)
    assert rig.app.plans.show(plan.id).approver is not None


def test_commands_name_each_tenants_destination_and_accept_yes(rig: ConsoleRig) -> None:
    for tenant in ("acme", "zoe"):
        rig.destination("crm", tenant)
        fail_webhooks(rig, tenant, waiting=0)
    plan = rig.app.recover(handler="webhook", reason="fixed", actor=OPERATOR).replay
    env = {"REDRIVE_LEDGER": rig.desk.url, "REDRIVE_ENVIRONMENT": "test"}
    shown = ok("show", plan.id, "-o", "table", env=env).out
    assert "destination crm of tenant acme" in shown
    assert "destination crm of tenant zoe" in shown
    ok("replay", "approve", plan.id, "--reason", "reviewed", "--yes", env=env)
    ok("replay", "start", plan.id, "--yes", env=env)
    assert [replay.id for replay in rig.app.releases.list_running()] == [plan.id]
