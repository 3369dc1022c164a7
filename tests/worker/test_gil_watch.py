"""The warning about a call that holds the GIL."""

import asyncio
import ctypes
import sys
from collections import deque
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from redrive import Redrive, WorkerSettings
from redrive.worker import gil_watch


@pytest.mark.slow
@pytest.mark.parametrize("handler", ["sync", "async"])
@pytest.mark.full_except("sync")
def test_worker_names_the_task_that_held_the_gil_past_the_lease(tmp_path, caplog, handler):
    def hold_gil(context, payload):
        ctypes.PyDLL(None).usleep(2_200_000)

    async def hold_gil_on_loop(context, payload):
        hold_gil(context, payload)

    with Redrive(f"sqlite:///{tmp_path}/ledger.db", worker=WorkerSettings(lease_s=2)) as app:
        app.init()
        app.handler("export")(hold_gil if handler == "sync" else hold_gil_on_loop)
        app.enqueue("export", key="a")
        asyncio.run(app.work(burst=True))
    warnings = [record.args[1] for record in caplog.records if "isolate=True" in record.message]
    assert warnings == ["export"] * (sys.platform == "linux")


@pytest.mark.parametrize(
    ("late_s", "wake_ups", "cpu_s", "expected"),
    [
        pytest.param(40, 8000, 39, ["export"], id="computing"),
        pytest.param(40, 0, 39, ["export"], id="computing_without_switch_counts"),
        pytest.param(40, 8000, 0, ["export or mail"], id="sleeping"),
        pytest.param(40, 2, 0, [], id="suspended"),
        pytest.param(5, 1000, 5, [], id="brief"),
    ],
)
def test_warning_blames_only_the_tasks_that_can_have_held_the_gil(
    monkeypatch, caplog, late_s, wake_ups, cpu_s, expected
):
    def attempt(handler, cpu_s=0):
        return Mock(lease=SimpleNamespace(handler=handler), cpu_s=lambda: cpu_s)

    jobs = {name: SimpleNamespace(isolate=name == "isolated") for name in ("export", "mail", "isolated")}
    running = {name: attempt(name) for name in ("mail", "isolated", "webhook")}
    slots = SimpleNamespace(running=running, long_ended=deque(), stuck=SimpleNamespace(jobs=jobs))
    clocks = Mock(monotonic=Mock(side_effect=[0, 1 + late_s]), process_time=Mock(side_effect=[0, cpu_s]))
    monkeypatch.setattr(gil_watch, "time", clocks)
    monkeypatch.setattr(gil_watch, "_wake_ups", Mock(side_effect=[0, wake_ups]))
    with gil_watch.watch_gil(slots, sleep_s=1, lease_s=30):
        slots.long_ended.append((attempt("export", cpu_s), late_s))
    assert [record.args[1] for record in caplog.records] == expected
