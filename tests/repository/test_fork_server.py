"""Programs from the tests' fork server behave like those of ``subprocess``."""

import signal
import subprocess
import sys
from subprocess import PIPE, STDOUT
from types import ModuleType

import pytest
from tests.support.services import python

with_both_modules = pytest.mark.parametrize("module", [subprocess, python], ids=["subprocess", "fork-server"])


@with_both_modules
def test_large_input_output_and_exit_status_are_passed_on(module: ModuleType) -> None:
    program = "import sys; sys.stdout.writelines(sys.stdin); print('failed', file=sys.stderr); sys.exit(3)"
    with module.Popen([sys.executable, "-c", program], stdin=PIPE, stdout=PIPE, stderr=PIPE, text=True) as child:
        assert child.communicate("line\n" * 50_000, timeout=60) == ("line\n" * 50_000, "failed\n")
    assert child.returncode == 3


@with_both_modules
def test_output_survives_a_timeout_and_a_kill(module: ModuleType) -> None:
    program = "import os, time; print('started', flush=True); os.close(2); time.sleep(60)"
    with module.Popen([sys.executable, "-c", program], stdout=PIPE, stderr=PIPE) as child:
        assert child.stderr.read() == b""
        with pytest.raises(subprocess.TimeoutExpired):
            child.communicate(timeout=0.01)
        assert child.poll() is None
        child.kill()
        assert child.communicate(timeout=60) == (b"started\n", b"")
    assert child.returncode == -signal.SIGKILL


@with_both_modules
def test_threads_and_exit_handlers_finish_before_the_program_ends(module: ModuleType) -> None:
    program = (
        "import atexit, threading; atexit.register(print, 'exit'); threading.Timer(0.01, print, ['thread']).start()"
    )
    result = module.run([sys.executable, "-c", program], stdout=PIPE, stderr=STDOUT, text=True, timeout=60)
    assert (result.returncode, result.stdout) == (0, "thread\nexit\n")


@pytest.mark.parametrize("name", ["no_such_library", "redrive.process.failpoint"])
def test_failed_preload_is_an_error(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    monkeypatch.setattr(python, "LIBRARIES", (name,))
    monkeypatch.setattr(python, "_server_sockets", {})
    with pytest.raises(RuntimeError, match=name):
        python.run([sys.executable, "-c", ""])
