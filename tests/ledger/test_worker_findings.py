"""The findings that workers store in the ledger: overdue erasures, stopped queues and reuse checks."""

import time

import pytest
from tests.support.cli_rig import ok

from redrive import Redrive
from redrive.domain.units import DAY, MINUTE
from redrive.ledger.maintenance.overdue_erasures import OverdueErasure, list_overdue, record_overdue
from redrive.ledger.maintenance.queue_stops import QueueStop, read_stops
from redrive.ledger.statements import sql

pytestmark = pytest.mark.slow


@pytest.fixture
def app(url):
    with Redrive(url) as app:
        app.init()
        yield app


def record_jobs(app, *counts):
    by_tenant = [(tenant, OverdueErasure("notes", "jobs", None, size, 1)) for tenant, size in counts]
    record_overdue(app.ledger, "notes", by_tenant)


def overdue_sizes(app, tenant=None, after_us=0):
    now = app.ledger.estimate() + after_us
    return [overdue.size for overdue in app.ledger.read_sync(lambda tx: list_overdue(tx, now, tenant))]


def test_overdue_counts_are_added_up_replaced_and_ignored_after_a_week(app):
    record_jobs(app, ("acme", 1), ("acme", 2), ("zenith", 4))
    assert [overdue_sizes(app, tenant) for tenant in (None, "acme", "zenith")] == [[7], [3], [4]]
    record_jobs(app, ("acme", 5))
    assert [overdue_sizes(app, tenant) for tenant in (None, "acme", "zenith")] == [[5], [5], []]
    assert overdue_sizes(app, after_us=7 * DAY + MINUTE) == []
    record_jobs(app)
    assert overdue_sizes(app) == []


def test_erasure_deletes_the_tenants_overdue_counts(app):
    app.handler("mail")(lambda ctx, payload: None)
    app.enqueue("mail", {}, key="welcome", tenant="acme")
    record_jobs(app, ("acme", 1), ("zenith", 4))
    app.erase_tenant("acme", reason="request")
    assert [overdue_sizes(app, tenant) for tenant in (None, "acme", "zenith")] == [[4], [], [4]]


def test_queue_stop_keeps_its_start_until_its_reason_changes(app):
    def record(reason, at):
        app.ledger.transact_sync(lambda tx, now: tx.run(sql("queue_stop_record"), ("orders", "consuming", reason, at)))
        return app.ledger.read_sync(read_stops)

    record("backlog", 10)
    assert record("backlog", 20) == [QueueStop("orders", "consuming", "backlog", 10, 20)]
    assert record("paused", 30) == [QueueStop("orders", "consuming", "paused", 30, 30)]


def test_clock_repair_keeps_a_reuse_check_from_being_trusted_for_longer(tmp_path):
    url, tomorrow = f"sqlite:///{tmp_path}/ledger.db", time.time_ns() // 1000 + DAY
    check = ("notes", "unlink", 0, "done")
    with Redrive(url, clock=lambda: tomorrow) as ahead:
        ahead.init()
        ahead.ledger.transact_sync(lambda tx, now: tx.run(sql("reuse_check_set"), (*check, now)))
    ok("ledger", "verify", "--repair-clock", "--ledger", url)
    with Redrive(url) as app:
        ((checked_at,),) = app.ledger.read_sync(lambda tx: tx.rows(sql("reuse_check_time"), check))
        assert checked_at <= app.ledger.estimate() < tomorrow
