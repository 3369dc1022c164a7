"""The examples in the task guide run, and tasks work with schedules and the sandbox."""

import asyncio
import sys
from contextlib import redirect_stdout
from decimal import Decimal
from io import StringIO
from types import ModuleType

import pytest
from tests.support.pages import examples
from tests.support.waiting import DEADLINE_S, until_async

from redrive import ConfigError, Conflict, Permanent, Redrive
from redrive.testing import Sandbox

pytestmark = [pytest.mark.slow, pytest.mark.real_migrations]


@pytest.fixture
def shop(tmp_path, monkeypatch):
    """Run the guide's examples as the module ``shop``."""
    monkeypatch.chdir(tmp_path)
    module = ModuleType("shop")
    monkeypatch.setitem(sys.modules, "shop", module)
    exec("\n".join(examples("jobs/tasks")), vars(module))
    with module.app:
        module.app.init()
        yield module


def test_embedded_worker_runs_the_jobs_that_are_due(shop):
    job = shop.send_invoice.enqueue("A-1", total="9.50")
    shop.send_invoice.using(delay="5m").enqueue("A-2", total=20)
    shop.app.enqueue_many(shop.send_invoice.spec(f"B-{n}", total=5) for n in range(100))

    async def work():
        with redirect_stdout(StringIO()) as output:  # capsys loses the text that a thread prints while it is read
            async with asyncio.timeout(60), shop.background_worker():
                await until_async(lambda: output.getvalue().count("invoice for") >= 101)
        return output.getvalue()

    output = asyncio.run(work())
    assert [output.count(order) for order in ("A-1", "A-2", "B-")] == [1, 0, 100]
    assert job.result(timeout=DEADLINE_S) == Decimal("9.50")
    assert shop.app.operations.result(job.id).state == "delivered"


def test_key_deduplicates_and_an_integer_matches_its_text(shop):
    keyed_task = shop.send_invoice.using(key="A-2", tenant="acme")
    assert keyed_task.enqueue("A-2", total=20).created
    assert not keyed_task.enqueue("A-2", total=20).created
    with pytest.raises(Conflict):
        keyed_task.enqueue("A-2", total=21)
    assert [shop.send_invoice.using(key=key).enqueue("A-3", total=1).created for key in (7, "7")] == [True, False]


def test_sandbox_matches_typed_arguments(shop):
    with Sandbox(shop.app) as sandbox:
        shop.send_invoice.enqueue("A-1", total=5)
        sandbox.assert_enqueued(shop.send_invoice, {"order": "A-1", "total": Decimal(5)}, times=1)
        with pytest.raises(AssertionError):
            sandbox.assert_enqueued(shop.send_invoice, {"order": "A-1", "total": Decimal(6)})
        assert len(sandbox.deliveries(shop.send_invoice)) == 1


def test_middleware_passes_the_request_id_and_the_hook_reports_a_dead_letter(shop, capsys):
    @shop.app.task(name="reject")
    def reject():
        print(shop.request_id.get())
        raise Permanent

    with Sandbox(shop.app) as sandbox:
        token = shop.request_id.set("request-1")
        reject.enqueue()
        shop.request_id.reset(token)
        sandbox.drain(may_die=True)
    assert capsys.readouterr().out == "request-1\nreject failed: permanent\n"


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
        for name in app._known_schedules:
            app.schedules.run(name)
        sandbox.drain()
    assert sorted(received_days) == [1, 7, 30]
