"""The examples in the task guide run, and tasks work with schedules and the sandbox."""

from datetime import date

import pytest
from tests.support.pages import examples

from redrive import ConfigError, Redrive
from redrive.testing import Sandbox


def test_examples_in_the_tasks_guide_run(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    first, *other_examples = examples("tasks")
    shop = {"__name__": "shop"}
    exec(first, shop)
    app, send_invoice = shop["app"], shop["send_invoice"]
    with Sandbox(app) as sandbox:
        exec("\n".join(other_examples), shop)
        sandbox.assert_enqueued(send_invoice, times=4)
        sandbox.assert_enqueued(send_invoice, {"invoice_id": shop["invoice_id"], "due": shop["due"]}, times=1)
        with pytest.raises(AssertionError):
            sandbox.assert_enqueued(send_invoice, {"invoice_id": shop["invoice_id"], "due": date.min})
        assert len(sandbox.deliveries(shop["charge"])) == 1
        app.schedules.run("nightly-report")
        app.schedules.pause("nightly-report", reason="registered after the sandbox started")
        sandbox.drain()
    output = capsys.readouterr().out
    assert [output.count(text) for text in ("Monday", "key dlv_", "days before 20")] == [4, 1, 1]


def test_task_can_have_several_schedules_and_omit_the_due_parameter():
    app = Redrive(schedules={"monthly": {"cron": "@monthly", "handler": "daily", "payload": {"days": 30}}})
    received_days = []

    @app.schedule("weekly", cron="@weekly", payload={"days": 7})
    @app.schedule("daily", cron="@daily")
    @app.task(name="daily")
    def report(days: int = 1):
        received_days.append(days)

    for options in ({"payload": {"days": "many"}}, {"payload": {"weeks": 1}}, {"timeout": 1}):
        with pytest.raises(ConfigError):
            app.schedule("invalid", every="1h", **options)(report)
    with Sandbox(app) as sandbox:
        for name in app.known_schedules:
            app.schedules.run(name)
        sandbox.drain()
    assert sorted(received_days) == [1, 7, 30]
