"""Worker processes: the spreading of long jobs, and the open-file limit."""

import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.cli_rig import call

from redrive import Redrive
from redrive.app import JobSpec

APP = '''
import os, pathlib, time
from redrive import Redrive

app = Redrive("sqlite:///redrive.db")

@app.handler("meet")
def meet(context, payload):
    """Run until all four jobs have started."""
    pathlib.Path(f"job-{payload}-{os.getpid()}").touch()
    deadline = time.monotonic() + 30
    while len(list(pathlib.Path().glob("job-*"))) < 4:
        assert time.monotonic() < deadline
        time.sleep(0.01)
'''
LIMITS = """
import resource, sys
from redrive.runtime import open_files
from redrive.worker.settings import WorkerSettings

resource.setrlimit(resource.RLIMIT_NOFILE, (256, 1024))
settings = WorkerSettings(**eval(sys.argv[1]))
announced = open_files.webhook_slots(settings, raised=True)
open_files.raise_limit(settings)
print(resource.getrlimit(resource.RLIMIT_NOFILE)[0], announced, open_files.webhook_slots(settings))
"""


@pytest.mark.slow
@pytest.mark.parametrize("processes", [2, 4])
@pytest.mark.full_except("4")
def test_long_jobs_spread_evenly_over_the_processes(tmp_path: Path, processes: int) -> None:
    (tmp_path / "shop.py").write_text(APP)
    with Redrive(f"sqlite:///{tmp_path / 'redrive.db'}") as app:
        app.init()
        app.handler("meet")(lambda context, payload: None)
        app.enqueue_many([JobSpec("meet", n, key=n) for n in range(4)])
    result = call("worker", "--app", "shop:app", "--processes", str(processes), "--until-idle", cwd=tmp_path)
    assert result.code == 0, result.err
    pids = [path.name.split("-")[2] for path in tmp_path.glob("job-*")]
    assert [pids.count(pid) for pid in set(pids)] == [4 // processes] * processes


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "soft_limit", "slots"),
    [({}, 1024, 384), ({"webhook_slots": 100}, 656, 100), ({"slots": 50}, 356, 0)],
)
def test_worker_raises_the_open_file_limit_and_caps_webhook_concurrency_to_fit_it(
    options: dict[str, int], soft_limit: int, slots: int
) -> None:
    output = subprocess.check_output([sys.executable, "-c", LIMITS, repr(options)], text=True)
    assert [int(number) for number in output.split()] == [soft_limit, slots, slots]
