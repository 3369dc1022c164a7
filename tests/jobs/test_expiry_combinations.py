"""Expired jobs on the operator's pages, and with the features that delete, copy or isolate work."""

import os

import pytest
from tests.support.cli_rig import ok
from tests.support.console_rig import console_rig
from tests.support.copies import copy_of
from tests.support.reads_support import LEDGERS, ledger_location

from redrive import JobSpec, Redrive
from redrive.domain.units import DAY, SECOND
from redrive.testing import Sandbox
from redrive.types import RetentionRules

pytestmark = pytest.mark.full


@pytest.fixture(params=LEDGERS)
def rig(request, tmp_path):
    with console_rig(ledger_location(request, tmp_path)) as instance:
        instance.app.handler("ping", expires="20s")(lambda context, payload: None)
        yield instance
        instance.desk.pass_time(SECOND)
        assert not instance.app.operations.verify().problems


def work_after(rig, us):
    rig.desk.pass_time(us)
    rig.app.run(burst=True)


def test_console_and_show_report_an_expired_job(rig):
    job = rig.app.enqueue("ping", tenant="acme")
    rig.app.pause(job.id, reason="a hold does not extend the expiry")
    work_after(rig, 21 * SECOND)
    browser = rig.browser()
    assert "Expired before it started" in browser.get(f"/deliveries/{job.id}").text
    assert "expired" in browser.get("/deliveries?state=delivered").text
    assert "expired before it started" in ok("show", job.id, "--ledger", rig.desk.url, "--environment", "test").out


def test_expired_job_keeps_its_key_and_fails_a_batch_that_it_joins_later(rig):
    job = rig.app.enqueue("ping", key="k")
    work_after(rig, 21 * SECOND)
    batch = rig.app.batch([JobSpec("ping", key="k")], on_success=JobSpec("ping"))
    work_after(rig, SECOND)
    assert [(member.delivery, member.state) for member in batch.members()] == [(job.id, "cancelled")]
    assert batch.status().state == "failed"


def test_retention_and_tenant_erasure_delete_jobs_that_can_expire(rig):
    rig.app.enqueue("ping", tenant="zenith")
    work_after(rig, 21 * SECOND)
    rig.app.enqueue("ping", tenant="acme")
    rig.app.erase_tenant("acme", reason="account closed")
    work_after(rig, DAY)
    rig.app.operations.purge(RetentionRules(no_op="1h"), actor="ada")
    assert not rig.app.operations.search().items
    assert not rig.desk.ask("SELECT seq FROM @job_options")


@pytest.mark.parametrize("kind", ["sqlite", "postgres"])
def test_adopted_copy_cancels_a_job_that_could_expire(request, tmp_path, kind):
    url = f"sqlite:///{tmp_path}/ledger.db" if kind == "sqlite" else request.getfixturevalue("database")
    with Redrive(url, environment="test") as app:
        app.init()
        job = app.task(name="ping", expires="1h")(lambda: None).enqueue()
    with copy_of(url, request) as copy_url, Redrive(copy_url, environment="staging") as staging:
        staging.adopt_ledger("test", reason="refresh", force=True)
        assert staging.operations.show(job.id).disposition == "cancelled"
        assert not staging.operations.verify().problems


def test_isolated_job_expires_or_runs():
    with Sandbox(Redrive()) as box:
        task = box.app.task(name="isolated", isolate=True, expires="20s")(lambda: os.getpid())
        late, in_time = task.enqueue(), task.using(expires="1h").enqueue()
        box.clock.advance("21s")
        box.drain()
        assert box.app.operations.show(late.id).is_expired
        assert isinstance(in_time.result(), int)
