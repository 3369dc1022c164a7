"""Erasing a tenant from the ledger: its work, its access, interruptions and the objects that tenants share."""

import contextlib
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
from tests.support.cli_rig import receiver
from tests.support.erasure_rig import rig as rig

from redrive import AddressPolicy, DestinationSettings, Permanent
from redrive.domain.actor import Actor, Role
from redrive.errors import Conflict, InvalidInput, LedgerUnavailable, NotFound, Unauthenticated
from redrive.ledger.maintenance.purge import purge
from redrive.ledger.tables.retention import RetentionRules
from redrive.operations.erasure.engine import TenantEraser
from redrive.operations.erasure.records import ErasureStepResult
from redrive.operations.erasure.rules import RULES
from redrive.operations.replays.preview import Selection

on_sqlite = pytest.mark.parametrize("url", ["sqlite"], indirect=True)


def kinds(report):
    return {remainder.kind for remainder in report.remaining}


def test_every_table_has_a_rule(rig):
    only_on_other_database = (
        {"parked_flow", "parking_wakeup"} if rig.app.url.startswith("sqlite") else {"ledger_time", "purging"}
    )
    assert set(rig.dump()) == set(RULES) - only_on_other_database


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("erasure-resumes")
def test_erasure_can_stop_after_any_transaction(rig):
    rig.populate("zenith", "acme")
    before, neighbour = rig.dump(), rig.rows_with("zenith")
    preview = rig.eraser.preview("acme")
    assert rig.dump() == before
    assert all(preview.counts.values())
    TenantEraser(rig.app.ledger, chunk=2).start("acme", actor="ann", reason="account closed")
    while rig.eraser.unfinished():
        rig.start()  # a repeated call joins the erasure
        report = TenantEraser(rig.app.ledger).run("acme", timeout_s=0)
        assert (report.waiting_for, rig.app.operations.verify().problems) == (None, ())
    assert (report.state, report.counts, kinds(report)) == ("done", preview.counts, {"erasure_record", "storage"})
    assert rig.rows_with("acme-private") == []
    assert {table for table, _ in rig.rows_with("acme")} == {"audit", "tenant_erasure"}
    assert rig.rows_with("zenith") == neighbour
    assert [len(rig.rows_with(action)) for action in ("tenant.erasure_started", "tenant.erased")] == [1, 1]


@pytest.mark.slow
@pytest.mark.critical
def test_concurrent_callers_share_erasures(rig):
    tenants = ["acme", "zenith"] * 2
    rig.populate("acme", "zenith")
    expected = [rig.eraser.preview(tenant).counts for tenant in tenants]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(rig.start, tenants))
        assert [report.counts for report in pool.map(rig.eraser.run, tenants)] == expected
    assert (rig.rows_with("-private"), rig.app.operations.verify().problems) == ([], ())


@pytest.mark.slow
@pytest.mark.promise("erasure-stops-work")
def test_earlier_pause_cannot_be_resumed_during_an_erasure(rig):
    rig.app.enqueue("job", key=1, tenant="acme")
    rig.app.pause(tenant="acme", reason="unpaid")
    rig.start("acme")
    with pytest.raises(Conflict):
        rig.app.resume(tenant="acme", reason="paid")


@pytest.mark.slow
@pytest.mark.promise("erasure-stops-work")
def test_erasure_pauses_a_tenant_that_has_only_a_schedule(rig):
    rig.app.tenant_schedules.set("digest", "job", tenant="acme", every="1d")
    rig.start("acme")
    rig.app.tenant_schedules.run("digest", tenant="acme")
    rig.app.run(burst=True)
    assert rig.ran == []


@pytest.mark.slow
@pytest.mark.promise("erasure-stops-work")
def test_first_transaction_ends_access_and_pauses_work(rig):
    tokens, tenant = rig.app.tokens, 'a%", "ü'
    own, _ = tokens.create("own", Role.ADMIN, tenants=[tenant])
    shared, _ = tokens.create("shared", Role.ADMIN, tenants=[tenant, "zenith"])
    shared_session = tokens._sign_in(shared)
    link, used_link = (tokens._create_portal_link("user", tenant, 10**9) for _ in range(2))
    session = tokens._sign_in(used_link, source="portal")
    for name in (tenant, "zenith"):
        rig.app.enqueue("job", key=1, tenant=name)
    rig.start(tenant)
    for use, secret, source in (
        (tokens.authenticate, own, "api"),
        (tokens._sign_in, link, "portal"),
        (tokens.authenticate, session, "portal"),
    ):
        with pytest.raises(Unauthenticated):
            use(secret, source=source)
    assert tokens.authenticate(shared).tenants == {"zenith"}
    assert tokens.authenticate(shared_session, source="console").tenants == {"zenith"}
    with pytest.raises(Conflict):
        rig.app.resume(tenant=tenant, reason="over")
    assert "redrive ledger erasures" in [blocker.command for blocker in rig.app.insight.health().blockers]
    rig.app.run(burst=True)
    assert rig.ran == ["zenith"]
    assert "shared_audit_entries" in kinds(rig.erase("zenith"))
    assert [token.actor for token in tokens.list()] == ["own"]


@pytest.mark.slow
@pytest.mark.promise("erasure-stops-work")
@pytest.mark.full_except("sqlite")
def test_worker_finishes_an_erasure_that_waited_for_a_running_attempt(rig):
    reports = []

    @rig.app.handler("slow", store_result=True)
    def slow(context, payload):
        reports.append(rig.erase())
        return "acme-private"

    rig.app.enqueue("slow", key=1, tenant="acme")
    rig.app.enqueue("job", key=1, tenant="acme", delay="1h")
    rig.app.run(burst=True)
    assert [(report.state, report.counts["deliveries"]) for report in reports] == [("running", 1)]
    assert rig.rows_with("acme-private")
    rig.clock.advance("11s")
    rig.app.run(burst=True)
    assert (rig.eraser.status("acme").state, rig.rows_with("acme-private")) == ("done", [])


@pytest.mark.slow
@on_sqlite
@pytest.mark.promise("erasure-stops-work")
def test_after_delete_jobs_must_run_before_the_erasure_finishes(rig):
    rig.app.enqueue("job", "fail", key=f"notes:2026-08-21T02:00Z/{'a' * 32}/1", tenant="acme")
    assert rig.erase().state == "running"
    rig.app.run(burst=True)
    assert rig.erase().state == "running"
    rig.is_fixed = True
    rig.app.plans.create(Selection(), reason="fixed", start=True, attended=True)
    rig.app.run(burst=True)
    assert (rig.ran, rig.erase().state) == (["acme"], "done")


@pytest.mark.full_except("sqlite")
def test_work_enqueued_meanwhile_is_erased_and_later_work_is_reported(rig):
    enqueue = partial(rig.app.enqueue, "job", key=1, tenant="acme")
    rig.start()
    report = rig.eraser.run("acme", progress=lambda report: report.step == "audit_log" and enqueue())
    assert (report.state, bool(report.waiting_for)) == ("running", True)
    assert rig.erase().counts["deliveries"] == 2
    assert "later_data" not in kinds(rig.eraser.status("acme"))
    assert enqueue().created
    assert "later_data" in kinds(rig.eraser.status("acme"))
    assert rig.erase().counts["deliveries"] == 1


@pytest.mark.full_except("sqlite")
def test_late_celery_report_is_dropped(rig, caplog):
    from celery import Celery

    from redrive.brokers.dead_letters.results import store_results
    from redrive.contrib.celery import capture
    from redrive.contrib.celery.letters import to_dead_letter
    from redrive.contrib.celery.reports import TaskFailure, TaskRoute

    def report_failure(tenant, at):
        task_id, queue, ledger = f"{tenant}-private", rig.app.queues["tasks"], rig.app.ledger
        message = ({"task": "charge", "id": task_id}, {}, "application/json", b"[[], {}, {}]", None)
        evidence = (TaskRoute("celery", "", "celery"), "KeyError", None, "", None, "shop", at, 0)
        letter = to_dead_letter(TaskFailure("charge", task_id, *message, *evidence), queue, lambda task: tenant)
        ledger.transact_sync(partial(store_results, ledger=ledger, queue=queue, results=[letter]))
        return bool(rig.rows_with(task_id))

    with Celery(broker="memory://", set_as_current=False) as celery:
        capture(celery, rig.app, name="tasks")
        failed_at = rig.clock()
        assert report_failure("acme", failed_at)
        rig.erase()
        rig.clock.advance("1m")
        assert [report_failure(tenant, failed_at) for tenant in ("acme", "zenith")] == [False, True]
        caplog.clear()
        assert report_failure("acme", rig.clock())
        assert [record.args for record in caplog.records if record.name == "redrive.bridge"] == [("acme",)]


@pytest.mark.slow
@pytest.mark.full_except("sqlite-replay")
@pytest.mark.parametrize("kind", ["replay", "resend"])
def test_shared_plan_continues_for_the_other_tenant(rig, kind):
    app = rig.app
    with receiver() as hooks:
        app.address_policy = AddressPolicy.build(["127.0.0.0/8"], [hooks.port], allow_http=True)
        for tenant in ("acme", "zenith"):
            app.destinations.add(
                f"{tenant}-private", DestinationSettings(hooks.url("/"), allow_http=True), tenant=tenant
            )
            app.publish("order.paid", {}, event_id=1, tenant=tenant)
        if kind == "replay":
            rig.clock.advance("30d")  # the deliveries expire
        app.run(burst=True)
        if kind == "replay":
            plan = app.plans.create(Selection(), reason="fixed")
        else:
            plan = app.resend(event_type="order.paid", reason="fixed", start=False)
        assert plan.id in [remainder.name for remainder in rig.erase().remaining]
        assert {table for table, _ in rig.rows_with("acme")} == {"audit", "tenant_erasure"}
        with pytest.raises(NotFound):
            app.plans.show(plan.id, actor=Actor("zoe", Role.ADMIN, tenants=frozenset({"zenith"})))
        app.releases.start(plan.id)
        app.run(burst=True)
    replay = app.plans.show(plan.id)
    assert (replay.state, replay.delivered, replay.skipped) == ("done", 1, 1)
    assert app.operations.verify().problems == ()


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_counters_of_a_job_that_retention_has_deleted_are_erased(rig):
    rig.app.enqueue("job", key=1, tenant="acme", destination="acme-private")
    rig.app.run(burst=True)
    rig.clock.advance("2d")
    assert purge(rig.app.ledger, RetentionRules.parse({"delivered": "1d"})).delivered == 1
    assert rig.rows_with("acme-private")
    assert "tombstones" in kinds(rig.erase())
    assert rig.rows_with("acme-private") == []


@pytest.mark.slow
@on_sqlite
def test_stack_stays_while_another_tenant_uses_it(rig):
    @rig.app.handler("crash")
    async def crash(context, payload):
        raise Permanent("broken") from KeyError()

    for tenant in ("acme", "zenith"):
        rig.app.enqueue("crash", key=1, tenant=tenant)
    rig.app.run(burst=True)
    for tenant, stacks in (("acme", 1), ("zenith", 0)):
        rig.erase(tenant)
        assert len(rig.dump()["error_stack"]) == stacks


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_alert_loses_the_tenants_texts_and_still_resolves(rig):
    app, notices = rig.app, []
    app.handler("page")(lambda context, notice: notices.append(notice))
    app.alerts = "page"

    def survey_twice():
        for _ in range(2):
            rig.clock.advance("1m")
            app.run(burst=True)

    for key in range(2):
        app.enqueue("job", "fail", key=key, tenant="acme", sequence="acme-private", on_dead="block")
    survey_twice()
    rig.erase()
    assert rig.rows_with("acme-private") == []
    survey_twice()
    assert [(notice["status"], "acme" in str(notice)) for notice in notices] == [("opened", True), ("resolved", False)]


@on_sqlite
def test_unreachable_archives_leave_the_erasure_unfinished_without_delaying_the_ledger(rig):
    results = []

    class Archives:
        def erase(self, tenant, actor, reason):
            if not results:
                raise LedgerUnavailable("connection refused")
            return results.pop(0)

    rig.app.enqueue("job", key=1, tenant="acme")
    eraser = TenantEraser(rig.app.ledger, Archives())
    eraser.start("acme", actor="ann", reason="account closed")
    for report in (eraser.run("acme"), rig.eraser.run("acme")):
        assert (report.state, report.counts["deliveries"]) == ("running", 1)
    results += [ErasureStepResult(counts={"rows": 2}, done=is_last) for is_last in (False, True)]
    report = eraser.run("acme")
    assert (report.state, report.counts["rows"]) == ("done", 4)


@on_sqlite
def test_system_tenants_and_invalid_names_are_refused(rig):
    for tenant in ("default", "redrive.alerts", "", " several"):
        for call in (rig.eraser.preview, rig.start):
            with pytest.raises(InvalidInput):
                call(tenant)


@on_sqlite
def test_reported_commands_clear_the_sqlite_files(rig, tmp_path):
    rig.app.enqueue("job", "acme-private" * 1000, key=1, tenant="acme")
    commands = rig.erase().remaining[-1].reason.rpartition(": ")[2]
    with contextlib.closing(sqlite3.connect(tmp_path / "ledger.db")) as conn:
        conn.executescript(commands)
    rig.app.close()
    assert not any(b"acme-private" in file.read_bytes() for file in tmp_path.glob("ledger.db*"))
