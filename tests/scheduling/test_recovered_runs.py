"""The rule for overlapping runs also covers the runs that an operator recovers."""

from dataclasses import replace
from datetime import UTC, datetime

import pytest

from redrive import Permanent, Redrive
from redrive.ledger.queries.filters import DeliveryFilter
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
