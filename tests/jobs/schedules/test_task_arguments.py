"""A schedule whose runs could not call their task is reported before its first run."""

from datetime import date

import pytest

from redrive import Redrive
from redrive.errors import PayloadInvalid
from redrive.testing import Sandbox


def report(days: int, due: date) -> None:
    pass


def configured_app(payload):
    app = Redrive(schedules={"report": {"cron": "@daily", "payload": payload}})
    app.task(name="report")(report)
    return app


@pytest.mark.parametrize("payload", [{}, {"days": "many"}, {"days": 3, "weeks": 1}])
def test_worker_starts_and_warns_of_a_configured_payload_that_the_task_rejects(payload, caplog):
    with Sandbox(configured_app(payload)) as sandbox:
        sandbox.app.run(burst=True)
    assert any(record.levelname == "WARNING" and "report" in record.args for record in caplog.records)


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


def test_kwargs_get_due_from_a_caller_but_not_from_a_schedule():
    app, calls = Redrive(), []

    @app.schedule("declared", cron="@daily", payload={"days": 1})
    @app.task(name="command")
    def command(**options: int | str) -> None:
        calls.append(options)

    with Sandbox(app) as sandbox:
        command.enqueue(due="2027-01-01T00:00Z")
        app.tenant_schedules.set("stored", "command", cron="@daily", payload={"days": 2})
        sandbox.run_for("1d")
    assert sorted(calls, key=str) == [{"days": 1}, {"days": 2}, {"due": "2027-01-01T00:00Z"}]
