"""One broken type of HTTP job among many tenants that their sign-up transactions create."""

import json
from collections import Counter

import psycopg
import pytest
from tests.alerts.rig import survey_after
from tests.support.endpoints_rig import KEY
from tests.support.engine_support import Receiver, loopback_policy

from redrive import DestinationSettings, Redrive
from redrive.testing import Clock

pytestmark = [pytest.mark.slow, pytest.mark.promise("internal-job-types")]

SIGN_UP = """
    WITH account AS (INSERT INTO account VALUES (%s) RETURNING name)
    SELECT redrive.publish('jobs.digest', '{}', '"digest"', name),
           redrive.publish('jobs.welcome', '{}', '"welcome"', name, destination => 'jobs')
    FROM account"""


@pytest.mark.parametrize("tenant_count", [30, pytest.param(1000, marks=pytest.mark.full)])
def test_broken_job_type_gives_one_alert_and_one_recovery_while_other_types_run(database, tenant_count):
    broken, succeeded, notices, clock = {"jobs.digest"}, [], [], Clock()

    def respond(request, number):
        job = json.loads(request.body)
        if job.get("type") in broken:
            return 500
        succeeded.append((job.get("type"), job.get("tenant")))
        return 204

    def page(context, notice):
        if notice["code"] != "no_worker":  # true between the runs of a burst worker
            notices.append(notice)

    def work_until_all_succeeded(job_type, within_s):
        for _ in range(within_s // 10):
            clock.advance(10)
            app.run(burst=True)
            if sum(name == job_type for name, _ in succeeded) >= tenant_count:
                return
        raise AssertionError(Counter(name for name, _ in succeeded))

    with Receiver(respond) as service, Receiver(respond) as customer:
        options = {
            "address_policy": loopback_policy(service.port, customer.port),
            "endpoint_address_policy": loopback_policy(customer.port),
            "secret_keys": [KEY],
            "alerts": "page",
        }
        with Redrive(database, clock=clock, **options) as app, psycopg.connect(database, autocommit=True) as conn:
            app.init()
            app.handler("page")(page)
            settings = DestinationSettings(service.url("/jobs"), ("jobs.**",), allow_http=True)
            app.destinations.add("jobs", settings, internal=True)
            conn.execute("CREATE TABLE account (name text PRIMARY KEY)")
            tenants = [f"tenant{number}" for number in range(tenant_count)]
            for tenant in tenants[::10]:
                app.endpoints(tenant).create(customer.url("/customer"))
            for tenant in tenants:
                conn.execute(SIGN_UP, [tenant])
            clock.advance_to(conn.execute("SELECT redrive.clock_us()").fetchone()[0])

            work_until_all_succeeded("jobs.welcome", within_s=180)
            survey_after(app, clock, 40, 40)
            [group], [alert] = app.failures.list().groups, notices
            assert (group.name, alert["code"], group.name in alert["summary"]) == ("http/jobs.digest", "failing", True)

            broken.clear()
            app.recover(handler=group.handler, reason="fixed", rate="100/s")
            work_until_all_succeeded("jobs.digest", within_s=120)
            survey_after(app, clock, 40, 40, 40)
            assert [(notice["id"], notice["status"]) for notice in notices] == [
                (alert["id"], status) for status in ("opened", "resolved")
            ]
            assert sorted(succeeded) == [
                (name, tenant) for name in ("jobs.digest", "jobs.welcome") for tenant in sorted(tenants)
            ]
            assert not customer.to("/customer")
            assert not app.operations.verify().problems
