"""Tests and their child processes behave the same however pytest was started."""

import os
import signal
import subprocess
import sys

import pytest
from rich.console import Console
from tests.support.services.needs import ROOT

BACKGROUND_JOB = 'nohup "$@" <&- & wait $!'
WITH_SIGTERM_BLOCKED = (
    "import os, signal, sys; signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM]);"
    " os.execv(sys.executable, [sys.executable, *sys.argv[1:]])"
)


@pytest.mark.parametrize("name", ["INT", "QUIT", "TERM"])
def test_child_process_receives_stop_signals(name: str) -> None:
    script = f"trap 'exit 7' {name}; kill -s {name} $$"  # a shell cannot trap a signal that it inherits as ignored
    assert subprocess.run(["sh", "-c", script], check=False).returncode == 7


def test_sigint_raises_keyboard_interrupt() -> None:
    with pytest.raises(KeyboardInterrupt):
        signal.raise_signal(signal.SIGINT)


def test_redirected_output_is_not_coloured(capsys: pytest.CaptureFixture[str]) -> None:
    Console().print("[red]failed")
    assert capsys.readouterr().out == "failed\n"


@pytest.mark.slow
def test_this_file_passes_in_a_background_job_that_survives_a_hangup() -> None:
    program = "import pytest, signal, sys; status = pytest.main(); signal.raise_signal(signal.SIGHUP); sys.exit(status)"
    command = [sys.executable, "-c", WITH_SIGTERM_BLOCKED, "-c", program, "-pno:cacheprovider", "-mnot slow", __file__]
    result = subprocess.run(
        ["sh", "-c", BACKGROUND_JOB, "sh", *command],
        cwd=ROOT,
        env=os.environ | {"FORCE_COLOR": "1", "TERM": "xterm", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
