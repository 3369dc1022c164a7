"""Child processes behave in a handler as they do in a script."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

PROGRAM = """
import multiprocessing, os, subprocess, sys, time
from concurrent.futures import ProcessPoolExecutor

def use_children(context, method):
    processes = multiprocessing.get_context(method)
    child = processes.Process(target=time.sleep, args=(5,))
    child.start()
    child.terminate()
    child.join()
    with processes.Pool(1) as pool:
        mapped = pool.apply(abs, (-1,))
    with ProcessPoolExecutor(1, processes) as executor:
        submitted = executor.submit(abs, -2).result()
    with subprocess.Popen(["sleep", "5"]) as program:
        program.terminate()
    if not (pid := os.fork()):
        sys.exit(7)
    status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    print(child.exitcode, mapped, submitted, program.returncode, status, flush=True)

async def use_children_async(context, method):
    use_children(context, method)

if __name__ == "__main__":
    from redrive import Redrive
    from redrive.worker.settings import WorkerSettings

    with Redrive("sqlite:///ledger.db", worker=WorkerSettings(slots=1)) as app:
        app.init()
        for function in (use_children, use_children_async):
            app.handler(function.__name__)(function)
            app.enqueue(function.__name__, sys.argv[1], key=1)
        app.run(until_idle=True)
"""


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
@pytest.mark.full
def test_handler_that_terminates_its_own_subprocess_does_not_stop_the_worker(tmp_path: Path, method: str) -> None:
    (tmp_path / "program.py").write_text(PROGRAM)
    command = [sys.executable, "program.py", method]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=60, check=False)
    assert (result.returncode, result.stdout.splitlines()) == (0, ["-15 1 2 -15 7"] * 2), result.stderr


@pytest.mark.slow
def test_run_restores_the_signal_handlers_of_its_caller(tmp_path: Path) -> None:
    program = (
        "import signal; from redrive import Redrive\n"
        "app = Redrive('sqlite:///ledger.db'); app.init(); app.run(until_idle=True)\n"
        "signal.raise_signal(signal.SIGTERM)"
    )
    result = subprocess.run([sys.executable, "-c", program], cwd=tmp_path, timeout=60, check=False)
    assert result.returncode == -signal.SIGTERM
