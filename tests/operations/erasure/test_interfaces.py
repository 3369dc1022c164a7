"""Erasing a tenant through the library, the client and the CLI."""

import signal

import pytest
from tests.support.cleanup_rig import POLICY, run_worker
from tests.support.cleanup_rig import shop as shop
from tests.support.cli_rig import ok, run, spawn, wait_for_exit
from tests.support.table_scan import find_text, read_tables
from tests.support.waiting import until
from tests.support.world import world as open_world

from redrive import JobSpec, NotFound, Redrive, RedriveError
from redrive.domain.actor import Role
from redrive.domain.policy import JOBS
from redrive.errors import Forbidden

ERASE = ("ledger", "erase-tenant", "acme", "--reason", "account closed", "--yes", "-o", "json")


def enqueue(app, tenant, count):
    jobs = (JobSpec("mail", f"private-{tenant}", number, tenant, policy=JOBS) for number in range(count))
    app.enqueue_many(jobs, allow_unknown=True)


@pytest.mark.slow
def test_only_an_admin_of_all_tenants_erases_over_the_api_and_the_tenants_token_stops_working(tmp_path):
    with open_world(tmp_path / "ledger.db", tmp_path) as world:
        admin, tenant_admin, other_data = world.client(), world.client(tenants=["acme"]), world.snapshot(world.other)
        for client in (tenant_admin, world.client(Role.APPROVER)):
            with pytest.raises(Forbidden):
                client.erase_tenant("acme", reason="account closed")
        preview, updates = admin.erasures.preview("acme"), []
        report = admin.erase_tenant("acme", reason="account closed", progress=updates.append)
        assert (report.state, report.actor, report.counts["deliveries"]) == (
            "done",
            "ada",
            preview.counts["deliveries"],
        )
        assert report == updates[-1] == admin.erasures.show("acme")
        assert world.snapshot(world.other) == other_data
        with pytest.raises(RedriveError) as refusal:
            tenant_admin.operations.status()
        assert refusal.value.http_status == 401


def test_mistyped_tenant_is_refused_but_an_erasure_can_be_repeated(tmp_path):
    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as app:
        app.init()
        enqueue(app, "42", 1)
        with pytest.raises(NotFound):
            app.erase_tenant(24, reason="account closed")
        assert not list(app.audit.export())
        assert app.erase_tenant(24, reason="account closed", missing_ok=True).state == "done"
        assert [app.erase_tenant(42, reason="account closed").counts["deliveries"] for _ in range(2)] == [1, 0]


@pytest.mark.full
def test_commands_delete_nothing_without_a_reason_and_a_confirmation(shop):
    shop.settings(POLICY + 'archive = "30d"\n')
    held, requested, _ = shop.add("acme", 400, 3)
    ok("sweep", "install")
    ok("sweep", "run", "notes")
    run_worker()
    shop.place("acme", held)
    erase_person = ("sweep", "erase", "acme", "--table", "note", "--key", f"id={requested}")
    for command in (erase_person, ERASE[:3]):
        ok(*command)
        ok(*command, "--reason", "request", "--yes", "--dry-run")
        assert run(*command, "--reason", "request", "-o", "json").error["param"] == "yes"
    assert run(*erase_person[:-1], "id", "-o", "json").error["param"] == "key"
    assert ok(*erase_person, *ERASE[3:]).json["erased"] == 1
    assert ok(*ERASE).json["counts"]["archived_records"] == 1
    assert "notes:" in ok("ledger", "erasures", "acme").out
    assert run("sweep", "erase", *ERASE[2:]).code == 5


@pytest.mark.full
@pytest.mark.parametrize("resumed_by", ["command", "worker"])
def test_erasure_resumes_after_its_process_is_killed(shop, resumed_by):
    shop.settings(POLICY + 'archive = "30d"\nbatch = 2\n')
    shop.add("acme", 400, 120)
    shop.add("zenith", 400, 2)
    ok("sweep", "install")
    ok("sweep", "run", "notes")
    run_worker()

    def archived():
        with shop.engine.connect().execution_options(reads=True) as db:
            return db.exec_driver_sql("SELECT sum(records) FROM redrive_archive").scalar()

    with Redrive(shop.url) as app:
        enqueue(app, "acme", 10_000)
        enqueue(app, "zenith", 1)
        for has_progressed in (lambda: archived() < 122, lambda: app.erasures.show("acme").counts.get("deliveries")):
            process = spawn(*ERASE, cwd=shop.folder)
            try:
                until(has_progressed)
            finally:
                process.kill()
            assert wait_for_exit(process).code == -signal.SIGKILL
            assert [erasure.tenant for erasure in app.erasures.unfinished()] == ["acme"]
            assert not app.operations.verify().problems
        if resumed_by == "command":
            ok(*ERASE)
        else:
            until(lambda: run_worker() or not app.erasures.unfinished())
        report = app.erasures.show("acme")
        assert (report.state, report.counts["deliveries"], archived()) == ("done", 10_001, 2)
        assert find_text(read_tables(shop.url), r"private-\w+").keys() == {"private-zenith"}
        assert not app.operations.verify().problems
        assert app.audit.verify().ok
