"""A real Prometheus server scrapes the exporter and evaluates the example alert rules."""

import json
import re
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
from tests.support.cli_rig import LOCAL, SECRET, ok, receiver, spawn
from tests.support.prometheus import ALERTS, query
from tests.support.services.needs import required
from tests.support.services.process import free_port
from tests.support.waiting import until

from redrive import Redrive

pytestmark = pytest.mark.real_migrations


def start_monitoring(stack: ExitStack, directory: Path) -> str:
    """Start the exporter and Prometheus, and return the address of Prometheus. The rules' delays are shortened."""
    target, address = (f"127.0.0.1:{free_port()}" for _ in range(2))
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["alerts.yml"],
        "scrape_configs": [{"job_name": "redrive", "static_configs": [{"targets": [target]}]}],
    }
    (directory / "prometheus.yml").write_text(json.dumps(config))
    rules = ALERTS.read_text().replace(">= 30", ">= 3").replace("interval: 10s", "interval: 1s")
    (directory / "alerts.yml").write_text(re.sub(r"for: \w+", "for: 3s", rules))
    stack.callback(stack.enter_context(spawn("status", "metrics", "--listen", target, cwd=directory)).kill)
    program = Path(required("promtool")).with_name("prometheus")
    options = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={address}"]
    stack.callback(stack.enter_context(subprocess.Popen([program, *options], cwd=directory)).kill)
    return address


@pytest.mark.promise("alerts-fire")
@pytest.mark.full
def test_burst_of_webhook_failures_fires_the_prometheus_destination_failing_alert(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOOK_SECRET", SECRET)
    alert = 'ALERTS{alertname="RedriveDestinationFailing", destination="crm", alertstate="firing"}'
    with receiver() as crm, ExitStack() as stack:
        Path("redrive.toml").write_text(LOCAL.format(port=crm.port))
        ok("init")
        ok("destination", "add", "crm", crm.url("/hooks"), "--allow-http", "--secret", "env:HOOK_SECRET")
        ok("publish", "order.paid", "{}", "--event-id", "healthy")
        ok("worker", "--burst")
        prometheus = start_monitoring(stack, tmp_path)
        until(lambda: query(prometheus, "count_over_time(redrive_attempts_total[1h]) > 4"))
        assert query(prometheus, alert) == []

        crm.answers["/hooks"] = 400
        with Redrive() as app:
            for number in range(200):
                app.publish("order.paid", {}, event_id=str(number))
        ok("worker", "--burst")
        until(lambda: query(prometheus, alert))
        until(lambda: query(prometheus, 'redrive:attempts:increase1h{outcome!="delivered"}') == [200])
