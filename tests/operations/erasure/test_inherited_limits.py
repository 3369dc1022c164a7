"""Erasing a tenant that inherits limits from a scope named ``*``."""

import pytest
from tests.support.erasure_rig import rig as rig
from tests.support.waiting import until

from redrive.domain.limits import Gate

pytestmark = [pytest.mark.slow, pytest.mark.promise("limits-inherited")]
EACH_TENANT, EACH_TENANTS_JOBS = Gate.for_tenant("*"), Gate.for_tenant("*", handler="job")


def run_jobs(rig, key, *tenants):
    for tenant in tenants:
        rig.app.enqueue("job", key=key, tenant=tenant)
    rig.app.run(burst=True)


def test_erasure_deletes_the_tenants_inherited_and_per_handler_gates(rig):
    rig.app.limits.set(EACH_TENANT, rate="1/h", burst=1, concurrency=2)
    rig.app.limits.set(EACH_TENANTS_JOBS, rate="1/h", burst=1)
    rig.app.limits.set(Gate.for_tenant("acme", handler="job"), concurrency=3)
    run_jobs(rig, 1, "acme", "zenith")
    assert rig.erase("acme").state == "done"
    assert {table for table, _ in rig.rows_with("acme")} == {"audit", "tenant_erasure"}
    assert not [row for _, row in rig.rows_with("acme") if "limit.set" in row]
    run_jobs(rig, 2, "zenith")
    assert rig.ran.count("zenith") == 1


def test_erasing_a_tenant_named_like_the_templates_keeps_them(rig):
    rig.app.limits.set(EACH_TENANT, concurrency=2)
    rig.app.limits.set(EACH_TENANTS_JOBS, rate="1/h", burst=1)
    run_jobs(rig, 1, "*", "zenith")
    assert rig.erase("*").state == "done"
    views = {view.gate: (view.concurrency, view.rate, view.paused) for view in rig.app.limits.list()}
    assert views == {EACH_TENANT: (2, None, False), EACH_TENANTS_JOBS: (None, "1/h", False)}
    run_jobs(rig, 2, "zenith", "late")
    assert sorted(rig.ran) == ["*", "late", "zenith"]


def test_after_delete_job_that_waits_for_an_inherited_rate_runs_once_the_gate_is_erased(rig):
    rig.app.limits.set(EACH_TENANT, rate="1/d", burst=1)
    run_jobs(rig, 1, "acme")
    run_jobs(rig, f"notes:2026-08-21T02:00Z/{'0' * 32}/1", "acme")
    rig.start("acme")
    assert "after_delete" in until(lambda: rig.eraser.run("acme", timeout_s=0).waiting_for)
    rig.app.run(burst=True)
    assert rig.ran == ["acme", "acme"]
