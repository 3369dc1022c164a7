"""A schedule whose runs could not call their task is refused before its first run."""

from datetime import date

import pytest

from redrive import Redrive
from redrive.errors import ConfigError, PayloadInvalid
from redrive.testing import Sandbox


def report(days: int, due: date) -> None:
    pass


def configured_app(payload):
    app = Redrive(schedules={"report": {"cron": "@daily", "payload": payload}})
    app.task(name="report")(report)
    return app


@pytest.mark.parametrize("payload", [{}, {"days": "many"}, {"days": 3, "weeks": 1}])
def test_worker_refuses_a_configured_payload_that_the_task_rejects(payload):
    with Sandbox(configured_app(payload)) as sandbox, pytest.raises(ConfigError) as raised:
        sandbox.app.run(burst=True)
    assert raised.value.param == "schedules"


def test_configured_payload_that_matches_the_task_runs():
    with Sandbox(configured_app({"days": 3})) as sandbox:
        sandbox.run_for("1d")
        sandbox.assert_enqueued("report", disposition="delivered", times=1)


def test_tenants_schedule_is_checked_with_one_of_its_own_due_times():
    app = Redrive()
    app.task(name="report")(report)
    with Sandbox(app):
        app.tenant_schedules.set("report", "report", cron="0 0 * * *", payload={"days": 3})
        with pytest.raises(PayloadInvalid):
            app.tenant_schedules.set("report", "report", cron="0 8 * * *", payload={"days": 3})
