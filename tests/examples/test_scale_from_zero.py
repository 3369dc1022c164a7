"""The commands and the Lambda handler in examples/scale-from-zero. The test plays the autoscaler."""

import json
import re
import runpy
from pathlib import Path
from types import SimpleNamespace

import pytest
from tests.support.cli_rig import call, spawn, wait_for_exit
from tests.support.mechanism_rig import new_queue, on_queue
from tests.support.waiting import until

from redrive.worker.queues.broker import TicketBroker

pytestmark = pytest.mark.real_migrations

EXAMPLE = Path(__file__).parents[2] / "examples" / "scale-from-zero"


@pytest.mark.slow
def test_scale_from_zero_example_runs_its_relay_and_workers(
    redis_url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    ledger, mechanism = f"sqlite:///{tmp_path}/redrive.db", new_queue("redis", redis_url)
    secret = {"REDRIVE_LEDGER": ledger, "REDRIVE_MECHANISM": mechanism}
    relay, worker = (json.loads(line)[1:] for line in re.findall("command: (.*)", (EXAMPLE / "keda.yaml").read_text()))
    monkeypatch.setenv("REDRIVE_LEDGER", ledger)
    shop = runpy.run_path(str(EXAMPLE / "shop.py"))
    with shop["app"] as app:
        app.init()
        relaying = spawn(*relay, cwd=EXAMPLE, **secret)
        try:
            app.enqueue("receipt", 1, key="1")
            assert until(lambda: on_queue(mechanism, TicketBroker.depth)) == 1
            assert "order 1" in call(*worker, cwd=EXAMPLE, **secret).out
            assert on_queue(mechanism, TicketBroker.depth) == 0
        finally:
            relaying.terminate()
            assert wait_for_exit(relaying).code == 0
        app.enqueue("receipt", 2, key="2")
    shop["lambda_handler"]({}, SimpleNamespace(get_remaining_time_in_millis=lambda: 300_000))
    assert "order 2" in capsys.readouterr().out
