"""The commands of the deployment examples start a worker that ends cleanly when it is told to as they would."""

import json
import re
import signal
import sys
import tempfile
from pathlib import Path

import httpx
import pytest
import yaml
from tests.examples.containers import instructions
from tests.support.cli_rig import environment
from tests.support.engine_support import make_app, query
from tests.support.services import python
from tests.support.services.process import free_port
from tests.support.waiting import until

from redrive import JobSpec, Redrive

pytestmark = pytest.mark.real_migrations

DEPLOY = Path(__file__).resolve().parents[2] / "examples" / "deploy"
SHOP = """
from redrive import Redrive

jobs = Redrive()


@jobs.handler("touch")
def touch(ctx, name):
    open(name, "w").close()
"""


def commands() -> dict[str, list[str]]:
    """What each file starts, from the name of the program on."""
    unit, pods = ((DEPLOY / name).read_text() for name in ("redrive-worker.service", "kubernetes.yaml"))
    return {
        "systemd": re.findall(r"^ExecStart=\S*/(redrive .*)$", unit, re.MULTILINE)[0].split(),
        "docker": json.loads(dict(instructions(DEPLOY / "Dockerfile"))["CMD"]),
        "kubernetes": json.loads(re.findall(r"command: (\[.*worker.*\])", pods)[0]),
    }


def probes_pass(port: int) -> bool:
    """Run the Kubernetes example's probes against a worker that listens on ``port``."""
    paths = re.findall(r"path: (\S+), port: 8790", (DEPLOY / "kubernetes.yaml").read_text())
    return {httpx.get(f"http://127.0.0.1:{port}{path}", trust_env=False).status_code for path in paths} == {200}


@pytest.mark.slow
@pytest.mark.promise("deploy-examples")
@pytest.mark.parametrize("platform", ["systemd", "docker", "kubernetes"])
def test_example_command_runs_a_job_and_shuts_down_gracefully_on_sigterm(platform: str, tmp_path: Path) -> None:
    (tmp_path / "shop.py").write_text(SHOP)
    with Redrive(f"sqlite:///{tmp_path}/redrive.db") as app:
        app.init()
        app.handler("touch")(lambda ctx, name: None)
        app.enqueue("touch", "done", key=1)
    port = free_port()
    program, *arguments = (re.sub(r".*:8790$", f"127.0.0.1:{port}", word) for word in commands()[platform])
    assert program == "redrive"
    env = environment(REDRIVE_APP="shop:jobs")
    worker = python.Popen([sys.executable, "-m", "redrive", *arguments], cwd=tmp_path, env=env)
    try:
        until((tmp_path / "done").exists)
        if platform == "kubernetes":
            until(lambda: probes_pass(port))
        worker.send_signal(signal.SIGTERM)
        assert worker.wait(25) == 0
    finally:
        worker.kill()
        worker.wait()


@pytest.mark.promise("deploy-examples")
def test_example_stop_timeouts_exceed_the_graceful_shutdown_timeout() -> None:
    text = {name: (DEPLOY / name).read_text() for name in ("redrive-worker.service", "Dockerfile", "kubernetes.yaml")}
    timeout_patterns = {
        "redrive-worker.service": r"TimeoutStopSec=(\d+)",
        "Dockerfile": r"--stop-timeout (\d+)",
        "kubernetes.yaml": r"terminationGracePeriodSeconds: (\d+)",
    }
    for name, pattern in timeout_patterns.items():
        ((allowed,), (drain,)) = re.findall(pattern, text[name]), re.findall(r"drain\W+(\d+)s", text[name])
        assert int(allowed) > int(drain)


@pytest.mark.promise("deploy-examples")
def test_kubernetes_example_has_a_writable_temporary_directory():
    pod = yaml.safe_load((DEPLOY / "kubernetes.yaml").read_text())["spec"]["template"]["spec"]
    writable = {volume["name"] for volume in pod["volumes"] if "emptyDir" in volume}
    (container,) = pod["containers"]
    assert [mount["mountPath"] for mount in container["volumeMounts"] if mount["name"] in writable] == ["/tmp"]


@pytest.mark.slow
def test_large_batch_needs_no_temporary_directory(tmp_path, monkeypatch):
    with make_app(tmp_path) as app, monkeypatch.context() as container:
        container.setattr(tempfile, "tempdir", None)
        container.setattr(tempfile, "_candidate_tempdir_list", lambda: [str(tmp_path / "missing")])
        app.handler("job")(lambda context, payload: None)
        app.batch(JobSpec("job", f"{number:0200}") for number in range(10_000))
        assert query(app, "SELECT count(*) FROM batch_member") == [(10_000,)]
