"""A production database with every feature in use is copied, adopted and worked in."""

import asyncio
from contextlib import contextmanager, suppress

import pytest
from tests.operations.erasure.planting import register_handlers
from tests.support.cleanup_rig import DUE
from tests.support.copies import copy_of
from tests.support.duties import run_duties
from tests.support.every_feature import POLICIES, create_application_tables, every_feature
from tests.support.plans import start_replay_or_resend
from tests.support.swept_support import Swept
from tests.support.table_scan import read_tables

from redrive import DestinationSettings, JobSpec, RedriveError, Unauthenticated
from redrive.domain.actor import Role
from redrive.domain.ports import LaneDemand
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.stats.duties import DutyKind
from redrive.operations.adoption.rules import RULES
from redrive.operations.replays.preview import Selection

pytestmark = pytest.mark.promise("adoption-stops-inherited-work")
HISTORY = ("delivery", "event", "dead_letter", "job_result", "batch", "redrive", "tenant_schedule", "redrive_archive")
FILES = {"table": "file", "tenant": "tenant", "age": "at", "keep": "180d", "holds": False}
FILES["after_delete"] = {"handler": "noop", "columns": ["id"]}


def test_every_table_has_a_rule(saas):
    is_sqlite = saas.url.startswith("sqlite")
    only_on_other_database = {"parked_flow", "parking_wakeup"} if is_sqlite else {"ledger_time", "purging"}
    assert set(read_tables(saas.url)) == set(RULES) - only_on_other_database


@contextmanager
def files_database(url):
    """Yield a database with two expired rows in the table ``file``."""
    swept = Swept.at(url, None)
    try:
        swept.do(
            f"CREATE TABLE file (id INTEGER PRIMARY KEY, tenant TEXT NOT NULL, at {swept.time} NOT NULL)",
            "INSERT INTO file VALUES (1, 'zenith', '2020-01-01'), (2, 'leaving', '2020-01-01')",
        )
        yield swept
    finally:
        swept.engine.dispose()


def leave_work_unfinished(saas, files, elsewhere):
    """Add the states in which ``every_feature`` leaves nothing. ``elsewhere`` is a database that is never copied."""
    app, hooks = saas.app, saas.hooks
    app.cleanup_policies.add({"files": FILES, "remote_files": {**FILES, "database": elsewhere}})
    app.cleanup_policies.upkeep = lambda stop: False  # leaves the jobs in the outboxes
    app.sweeps.install()
    app.schedule("report", every="1h")(lambda context, payload: None)
    hooks.answers["/crm"] = 422
    crm = app.destinations.add("crm", DestinationSettings(hooks.url("/crm"), allow_http=True), tenant="zenith")
    saas.zenith.create(hooks.url("/customer"))
    saas.publish(tenant="zenith")
    ordering = {"sequence": "s", "on_dead": "continue"}
    failed = [app.enqueue("job", {"permanent": "broken"}, tenant="zenith", **ordering).delivery_id for _ in range(3)]
    app.sweeps.run("files", DUE)
    app.sweeps.run("remote_files", DUE)
    saas.work()
    hooks.answers["/crm"] = 200

    files.do("INSERT INTO file VALUES (3, 'zenith', '2020-01-01')")
    app.sweeps.run("files", DUE.replace(hour=5))
    app.schedules.run("report")
    app.enqueue("job", {"result": "running"}, tenant="zenith", lock="l")
    run_duties(app, DutyKind.TURNS)

    async def claim():
        worker = await app.ledger.register_worker("production-worker", [("job", 1)])
        return await app.ledger.claim(worker, [("job", 1)], LaneDemand(5, 5, 5), 60_000_000)

    assert asyncio.run(claim()).leases
    replay = app.plans.create(Selection(deliveries=tuple(failed)), reason="fixed", start=True, attended=True)
    app.releases._step(replay.id)
    app.pause(app.enqueue("job", {}, tenant="zenith").delivery_id, reason="on hold")
    app.batch([JobSpec("job", {}, "member")], on_complete=JobSpec("job", {}, "callback"), key=1, tenant="zenith")
    saas.publish(tenant="zenith")
    saas.publish(tenant="zenith", delay="1h")
    app.tenant_schedules.set("digest", "job", every="1m", tenant="zenith")
    app.erase_tenant("leaving", reason="account closed", wait=None)
    return crm.destination_id


def try_to_reach_receivers(app, destination):
    """Do everything in the copy that would send a request to a destination of the original."""
    for tenant in ("acme", "zenith"):
        app.publish("order.paid", {}, tenant=tenant)
    with suppress(RedriveError):
        app.publish("order.paid", {}, tenant="zenith", destination=destination)
    for action in (app.destinations.enable, app.destinations.test):
        with suppress(RedriveError):
            action(destination, tenant="zenith")
    for selection in (
        Selection(DeadLetterFilter(destination=destination)),
        {"tenant": "zenith"},
        {"tenant": "zenith", "destination": destination, "backfill": True},
    ):
        with suppress(RedriveError):
            start_replay_or_resend(app, selection, reason="test", attended=True)


def configure_staging(saas):
    """Register the copy's handlers, policies and schedule, and return a list of the jobs that it runs."""
    app, ran = saas.app, []
    register_handlers(saas)
    app.alerts = None  # the copy would raise alerts of its own
    app.cleanup_policies.add({**POLICIES, "files": FILES})
    app.schedule("report", every="1000d")(lambda context, payload: None)

    @app.hooks.around_job
    def record_run(context, payload):
        ran.append(context.delivery_id)
        yield

    return ran


def expire_archives(url):
    swept = Swept.at(url, None)
    swept.do("UPDATE redrive_archive SET erase_at = 0, expires_at = 0 WHERE records > 0")
    swept.engine.dispose()


@pytest.mark.slow
def test_adopted_copy_runs_new_jobs_and_never_reaches_production(url, request, tmp_path, monkeypatch):
    elsewhere = f"sqlite:///{tmp_path}/elsewhere.db"
    create_application_tables(url)
    with every_feature(url) as saas, files_database(url) as files, files_database(elsewhere):
        destination = leave_work_unfinished(saas, files, elsewhere)
        token, checkpoint = saas.app.tokens.create("ann", Role.ADMIN)[0], saas.app.audit.verify().checkpoint
        production = read_tables(url), read_tables(elsewhere), list(saas.hooks.seen)
        assert production[1]["redrive_outbox"]
        with copy_of(url, request) as copy_url, monkeypatch.context() as patch:
            patch.setattr(saas, "url", copy_url)
            patch.setattr(saas, "app", saas.application(environment="staging"))
            with saas.app as staging:
                ran, inherited = configure_staging(saas), read_tables(copy_url)
                saas.clock.advance("70s")
                preview = staging.adopt_ledger("development")
                assert all(preview.counts.values()), preview.counts
                assert read_tables(copy_url) == inherited

                report = staging.adopt_ledger("development", reason="refresh")

                assert (report.state, report.counts) == ("done", preview.counts)
                adopted = read_tables(copy_url)
                for table in HISTORY:
                    assert len(adopted[table]) == len(inherited[table]) > 0, table
                assert not any(adopted[table] for table in ("stored_secret", "alert_group", "redrive_outbox"))
                assert staging.sweeps.latest("files")[0].cancelled_by == "library"
                assert staging.operations.verify().problems == ()
                assert staging.audit.verify(checkpoint).ok
                with pytest.raises(Unauthenticated):
                    staging.tokens.authenticate(token)

                try_to_reach_receivers(staging, destination)
                expire_archives(copy_url)
                local = staging.enqueue("job", {"result": 7}, tenant="zenith", lock="l", sequence="s").delivery_id
                for delay in ("0s", "2h", "2d"):
                    saas.work(after=delay)

                assert (ran, staging.results.wait(local, 1)) == ([local], 7)
                assert staging.erasures.show("leaving").state == "done"
                assert not any(archive["records"] for archive in read_tables(copy_url)["redrive_archive"])
                assert staging.operations.verify().problems == ()
        assert (read_tables(url), read_tables(elsewhere), saas.hooks.seen) == production
