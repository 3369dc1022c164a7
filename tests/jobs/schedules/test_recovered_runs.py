"""The rule for overlapping runs also covers the runs that an operator recovers."""

from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime

import pytest
from tests.support.copies import copy_of

from redrive import Permanent, Redrive
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.testing.clock import Clock

LONGEST_NAME = "b" * 190 + " " + "b" * 9


@pytest.mark.slow
@pytest.mark.full_except("sqlite-declared-buffer_one", "postgres-tenant-skip", "sqlite-tenant-allow")
@pytest.mark.parametrize("overlap", ["buffer_one", "skip", "allow"])
@pytest.mark.parametrize("tenant", [None, "acme"], ids=["declared", "tenant"])
def test_recovered_runs_overlap_only_if_the_schedule_allows_it(url, tenant, overlap):
    clock, options = Clock(datetime(2026, 8, 21, 8, 59, tzinfo=UTC)), {"every": "1h", "overlap": overlap}
    schedules = {} if tenant else {LONGEST_NAME: {"handler": "bill", **options}}
    running_counts = []
    with Redrive(url, environment="test", clock=clock, schedules=schedules) as app:
        app.init()

        @app.handler("bill")
        def bill(ctx, payload):
            if ctx.generation == 0:
                raise Permanent
            jobs = app.operations.search(DeliveryFilter()).items
            running_counts.append(sum(job.disposition == "leased" for job in jobs))

        if tenant:
            app.tenant_schedules.set(LONGEST_NAME, "bill", tenant=tenant, **options)
        for wait in ("0s", "2m", "1h", "1h"):
            clock.advance(wait)
            app.run(burst=True)
        app.recover(handler="bill", reason="fixed", rate="100/s")
        for _ in range(3):
            clock.advance("10s")
            app.run(burst=True)
    assert len(running_counts) == 3
    assert (max(running_counts) > 1) == (overlap == "allow")


@pytest.mark.slow
def test_job_that_has_the_key_of_a_run_takes_its_place(url):
    clock = Clock(datetime(2026, 8, 21, 8, 59, tzinfo=UTC))
    with Redrive(url, environment="test", clock=clock, schedules={"bill": {"every": "1h"}}) as app:
        app.init()
        app.handler("bill")(lambda ctx, payload: None)
        job = app.enqueue("bill", "other", key="bill:2026-08-21T09:00Z")
        for wait in ("0s", "2m", "1h"):
            clock.advance(wait)
            app.run(burst=True)
        _, first = app.schedules.history("bill")
        assert first.delivery == job.id


@pytest.mark.slow
@pytest.mark.critical
def test_default_lock_of_middleware_replaces_the_schedules(url):
    clock = Clock(datetime(2026, 8, 21, 8, 59, tzinfo=UTC))
    with Redrive(url, environment="test", clock=clock, schedules={"bill": {"every": "1h"}}) as app:
        app.init()
        app.handler("bill")(lambda ctx, payload: None)

        @app.hooks.around_enqueue
        def lock_the_books(specs):
            specs[:] = [replace(spec, lock=spec.lock or "books") for spec in specs]
            yield

        for wait in ("0s", "2m"):
            clock.advance(wait)
            app.run(burst=True)
        assert [job.lock for job in app.operations.search(DeliveryFilter()).items] == ["books"]


@contextmanager
def billing(url, clock, environment="test"):
    """Yield an application whose hourly job fails for acme until it is recovered, and the jobs that have succeeded."""
    succeeded = []
    with Redrive(url, environment=environment, clock=clock) as app:

        @app.handler("bill")
        def bill(ctx, payload):
            if payload["fails"] and ctx.generation == 0:
                raise Permanent
            succeeded.append((ctx.tenant, ctx.generation))

        yield app, succeeded


def schedule_bills(app, tenant, *, fails=False):
    app.tenant_schedules.set("bill", "bill", tenant=tenant, every="1h", payload={"fails": fails})


def work(app, clock, *waits):
    for wait in waits:
        clock.advance(wait)
        app.run(burst=True)


def queue_recovered_runs(app, clock):
    """Recover three of acme's runs, and pause the handler while the first has the lock."""
    app.init()
    schedule_bills(app, "acme", fails=True)
    work(app, clock, "0s", "1h", "1h", "1h")
    app.recover(handler="bill", reason="fixed", rate="100/s")
    app.pause(handler="bill", reason="deploy")
    work(app, clock, "10s", "10s")


@pytest.mark.slow
@pytest.mark.critical
def test_recovered_runs_finish_after_a_pause_and_block_no_other_tenant(url):
    clock = Clock(datetime(2026, 8, 21, 8, 59, tzinfo=UTC))
    with billing(url, clock) as (app, succeeded):
        queue_recovered_runs(app, clock)
        app.pause(tenant="acme", reason="unpaid")
        app.resume(handler="bill", reason="deployed")
        schedule_bills(app, "zenith")
        work(app, clock, "10s", "1h")
        assert succeeded == [("zenith", 0)]
        app.resume(tenant="acme", reason="paid")
        work(app, clock, "10s", "10s", "10s")
        assert succeeded.count(("acme", 1)) == 3
        assert app.operations.verify().ok


@pytest.mark.slow
@pytest.mark.critical
def test_schedule_of_a_returned_tenant_does_not_wait_for_erased_runs(url):
    clock = Clock(datetime(2026, 8, 21, 8, 59, tzinfo=UTC))
    with billing(url, clock) as (app, succeeded):
        queue_recovered_runs(app, clock)
        app.erase_tenant("acme", reason="request")
        app.resume(handler="bill", reason="deployed")
        schedule_bills(app, "acme")
        work(app, clock, "1h", "1h")
        assert succeeded == [("acme", 0)] * 2
        assert app.operations.verify().ok


@pytest.mark.slow
@pytest.mark.critical
def test_schedule_in_a_staging_copy_does_not_wait_for_inherited_runs(url, request):
    clock = Clock(datetime(2026, 8, 21, 8, 59, tzinfo=UTC))
    with billing(url, clock) as (app, _):
        queue_recovered_runs(app, clock)
    with copy_of(url, request) as copy, billing(copy, clock, "staging") as (app, succeeded):
        app.adopt_ledger("test", reason="refresh", progress=lambda line: clock.advance("70s"))
        app.resume(handler="bill", reason="staging")
        schedule_bills(app, "acme")
        app.tenant_schedules.resume("bill", tenant="acme")
        work(app, clock, "1h", "1h")
        assert succeeded == [("acme", 0)] * 2
        assert app.operations.verify().ok
