"""``up`` and ``worker`` as real processes: signals, supervision, crashes, orphans, logs."""

import contextlib
import fcntl
import os
import pty
import re
import signal
import subprocess
import sys
import termios
import time
from collections.abc import Callable, Iterator
from multiprocessing import connection
from pathlib import Path

import pytest
from tests.support.cli_rig import APP, alive, call, children, command, environment, spawn, wait_for_exit
from tests.support.waiting import DEADLINE_S, until
from tests.support.wording import mentions

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def folder(tmp_path: Path) -> Path:
    (tmp_path / "shop.py").write_text(APP)
    (tmp_path / "redrive.toml").write_text('app = "shop:app"\n')
    assert call("init", "-q", cwd=tmp_path).code == 0
    return tmp_path


@pytest.fixture
def running(folder: Path) -> Iterator[list[subprocess.Popen[str]]]:
    """Processes that are killed at the end, whatever happened."""
    processes: list[subprocess.Popen[str]] = []
    yield processes
    for process in processes:
        if process.poll() is None:
            pids = children(process.pid)
            process.kill()
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
        process.communicate()


def enqueue(folder: Path, handler: str, payload: str, key: str) -> None:
    assert call("enqueue", handler, payload, "--key", key, "-q", cwd=folder).code == 0


def counts(folder: Path) -> dict[str, int]:
    import json

    status = json.loads(call("status", "-o", "json", cwd=folder).out)
    return {state: count["count"] for state, count in status["dispositions"].items()}


def ledger_verifies(folder: Path) -> bool:
    return call("ledger", "verify", cwd=folder).code == 0


@pytest.mark.promise("cli-commands", "cli-up-tells")
def test_up_command_prints_a_one_line_startup_summary(folder: Path) -> None:
    enqueue(folder, "work", "1", "a")
    command = ("up", "--until-idle", "--ledger", "sqlite:///redrive.db")
    result = call(*command, "--slots", "7", cwd=folder)
    assert (result.code, result.out) == (0, "")
    first, counted, last = result.err.splitlines()
    assert first == (
        "redrive up: sqlite:///redrive.db (development), handlers die, hang, work, webhook, 0 destinations, 7 slots, "
        "lease 30 s; Ctrl-C drains"
    )
    assert re.fullmatch(r"\d\d:\d\d:\d\dZ 1 attempt ended: 1 delivered", counted)
    assert last == "nothing is left to do"
    assert call(*command, "-q", cwd=folder).err == ""


@pytest.mark.promise("worker-drain")
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
@pytest.mark.full_except("15")
def test_first_signal_lets_running_jobs_finish_before_the_worker_exits(
    folder: Path, running: list[subprocess.Popen[str]], number: signal.Signals
) -> None:
    enqueue(folder, "hang", "0", "a")
    process = spawn("worker", "-v", cwd=folder, HANG_PROCESSES="2")
    running.append(process)
    until(lambda: (folder / "hanging").exists())
    process.send_signal(number)
    assert process.stderr is not None
    assert any("draining" in line for line in process.stderr)
    (folder / "hanging").write_text("1 2")  # the handler waits for a second process
    result = wait_for_exit(process)
    assert (result.code, result.err.splitlines()[-1]) == (0, "drained and stopped")
    assert counts(folder)["delivered"] == 1
    assert ledger_verifies(folder)


@pytest.mark.promise("worker-second-signal", "cli-exit-codes")
def test_second_sigint_stops_the_worker_without_waiting_for_running_jobs(
    folder: Path, running: list[subprocess.Popen[str]]
) -> None:
    enqueue(folder, "hang", "600", "a")
    process = spawn("worker", "-v", "--drain", "10m", cwd=folder)
    running.append(process)
    until(lambda: (folder / "hanging").exists())
    process.send_signal(signal.SIGINT)
    assert process.stderr is not None
    assert any("draining" in line for line in process.stderr)
    process.send_signal(signal.SIGINT)
    assert process.wait(60) == 130
    assert counts(folder)["leased"] == 1
    assert ledger_verifies(folder)


# --processes


def pids_of(folder: Path) -> set[int]:
    path = folder / "hanging"
    return set(map(int, path.read_text().split())) if path.exists() else set()


@pytest.mark.full
@pytest.mark.promise("worker-processes", "cli-commands")
def test_worker_processes_split_the_jobs_and_exit_when_idle(folder: Path) -> None:
    for number in range(4):
        enqueue(folder, "hang", "0", str(number))
    result = call("worker", "--processes", "2", "--slots", "1", "--until-idle", cwd=folder, HANG_PROCESSES="2")
    assert result.code == 0
    assert result.err.count("redrive worker: 2 processes, each: sqlite:///redrive.db") == 1
    assert len(pids_of(folder)) == 2
    assert counts(folder)["delivered"] == 4


@pytest.mark.promise("worker-processes")
@pytest.mark.full
def test_signal_to_the_supervisor_shuts_down_every_worker_process_gracefully(
    folder: Path, running: list[subprocess.Popen[str]]
) -> None:
    for number in range(2):
        enqueue(folder, "hang", "1.5", str(number))
    process = spawn("worker", "--processes", "2", "--slots", "1", cwd=folder, HANG_PROCESSES="2")
    running.append(process)
    until(lambda: len(pids_of(folder)) == 2)
    pids = children(process.pid)
    assert set(pids) == pids_of(folder)
    process.send_signal(signal.SIGINT)
    result = wait_for_exit(process)
    assert result.code == 0
    assert "SIGINT: draining 2 " in result.err
    assert not any(map(alive, pids))
    assert counts(folder)["delivered"] == 2
    assert ledger_verifies(folder)


@pytest.mark.promise("worker-drain")
@pytest.mark.parametrize("first", ["supervisor", "children"])
@pytest.mark.full
def test_sigterm_to_all_worker_processes_at_once_still_shuts_down_gracefully(
    folder: Path, running: list[subprocess.Popen[str]], first: str
) -> None:
    """As from ``systemctl stop``: the children get it from there and from their supervisor."""
    for number in range(2):
        enqueue(folder, "hang", "3", str(number))
    process = spawn("worker", "--processes", "2", "--slots", "1", cwd=folder, HANG_PROCESSES="2")
    running.append(process)
    until(lambda: len(pids_of(folder)) == 2)
    pids = [process.pid, *children(process.pid)]
    for pid in pids if first == "supervisor" else reversed(pids):
        os.kill(pid, signal.SIGTERM)
        time.sleep(0.1)
    assert wait_for_exit(process).code == 0
    assert counts(folder)["delivered"] == 2
    assert ledger_verifies(folder)


@pytest.mark.promise("worker-second-signal")
@pytest.mark.full
def test_second_sigint_to_the_supervisor_kills_every_worker_process(
    folder: Path, running: list[subprocess.Popen[str]]
) -> None:
    for number in range(2):
        enqueue(folder, "hang", "600", str(number))
    process = spawn("worker", "--processes", "2", "--slots", "1", "--drain", "10m", cwd=folder)
    running.append(process)
    until(lambda: len(pids_of(folder)) == 2)
    pids = children(process.pid)
    process.send_signal(signal.SIGINT)
    assert process.stderr is not None
    while "draining" not in process.stderr.readline():
        pass
    process.send_signal(signal.SIGINT)
    assert process.wait(DEADLINE_S) == 130
    assert not any(map(alive, pids))
    assert counts(folder)["leased"] == 2
    assert ledger_verifies(folder)


@pytest.mark.promise("worker-processes")
@pytest.mark.full
def test_supervisor_replaces_a_worker_process_that_dies(folder: Path, running: list[subprocess.Popen[str]]) -> None:
    process = spawn("worker", "--processes", "2", cwd=folder)
    running.append(process)
    first = until(lambda: len(pids := children(process.pid)) == 2 and pids)
    os.kill(first[0], signal.SIGKILL)
    until(lambda: len(pids := children(process.pid)) == 2 and first[0] not in pids)
    process.terminate()
    result = wait_for_exit(process)
    assert result.code == 0
    assert mentions(result.err, f"pid {first[0]}", "SIGKILL", "again", "0.5 s")


@pytest.mark.promise("budget-poison-handler")
@pytest.mark.full
@pytest.mark.alone
def test_job_that_kills_its_process_crashes_one_worker_then_is_retried_in_subprocesses_until_dead(folder: Path) -> None:
    """Every start is charged before user code runs; the third death is a dead letter, and no fourth start."""
    enqueue(folder, "die", "null", "a")
    enqueue(folder, "work", "1", "b")
    timing = ("--slots", "1", "--lease", "500ms", "--reap", "50ms")
    result = call("worker", "--processes", "2", "--until-idle", *timing, cwd=folder)
    assert result.code == 0
    assert result.err.count("was ended by SIGKILL") == 1, "the first time it takes its worker down"
    assert result.err.count("1 leases had expired") == 3, "and then, twice, only a child that attempts it alone"
    assert all(f"attempt {number} of 3" in result.err for number in (1, 2, 3))
    pauses = sorted(float(line.split()[-2]) for line in result.err.splitlines() if "starting it again" in line)
    assert pauses == [0.5]
    assert (counts(folder)["dead"], counts(folder)["delivered"]) == (1, 1)
    assert "worker_lost" in call("dead", "count", cwd=folder).out
    assert ledger_verifies(folder)


@pytest.mark.critical
@pytest.mark.promise("worker-no-orphans")
@pytest.mark.parametrize("signum", [signal.SIGKILL, signal.SIGSTOP])
@pytest.mark.full_except("9")
def test_child_processes_exit_when_the_supervisor_is_killed(
    folder: Path, running: list[subprocess.Popen[str]], signum: signal.Signals
) -> None:
    process = spawn("worker", "--processes", "2", cwd=folder)
    running.append(process)
    pids = until(lambda: len(child_pids := children(process.pid)) == 2 and child_pids)
    if signum is signal.SIGSTOP:
        process.send_signal(signum)
        time.sleep(0.2)
        assert all(map(alive, pids))
    process.kill()
    process.wait(60)
    until(lambda: not any(map(alive, pids)))


@pytest.mark.full
def test_supervisor_stops_all_children_when_one_fails_at_startup(folder: Path) -> None:
    """The application works for the supervisor and not for its children: said once, and no restart loop."""
    (folder / "shop.py").write_text(
        "import sys\nif '--parent-pipe' in sys.argv:\n    raise RuntimeError\n"
        "from redrive import Redrive\napp = Redrive()\n"
    )
    result = call("worker", "--processes", "2", cwd=folder)
    assert result.code == 2
    assert "could not start; stopping all" in result.err
    assert "starting it again" not in result.err


@pytest.mark.full
def test_invalid_settings_are_reported_once_before_starting_children(folder: Path) -> None:
    result = call("worker", "--processes", "2", "--environment", "prod", cwd=folder)
    assert (result.code, result.out) == (4, "")  # the ledger belongs to development
    assert result.err.count("error: ") == 1
    (folder / "redrive.db").unlink()
    missing_ledger = call("worker", "--processes", "2", cwd=folder)
    assert (missing_ledger.code, missing_ledger.err.count("error: ")) == (1, 1)


@pytest.mark.promise("worker-processes")
def test_supervisor_passes_its_settings_to_child_processes(folder: Path) -> None:
    from redrive.cli.commands.worker import child_arguments
    from redrive.cli.session import CliSession

    flags = {"slots": "3", "allow_http": False, "allowed_ports": ["443", "8080"], "processes": "4", "ledger": None}
    session = CliSession(flags, config="c.toml", profile="p", verbosity=1)
    assert child_arguments(session, True) == [
        *command("worker", "--processes", "1", "--slots", "3", "--no-allow-http"),
        *("--allowed-ports", "443", "--allowed-ports", "8080", "--config", "c.toml", "--profile", "p"),
        *("--until-idle", "-v"),
    ]


SUPERVISED = """
import sys
from redrive.runtime.supervisor import Supervisor

def command(fd):
    return sys.argv[1:]

from redrive.runtime import supervisor
supervisor.KILL_GRACE_S, supervisor.MIN_RESTART_DELAY_S = 0.1, 0.01
sys.exit(Supervisor(command, 2, drain_s={drain_s}, report=print).run())
"""


def supervised(folder: Path, *child: str, drain_s: float = 60) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [sys.executable, "-u", "-c", SUPERVISED.format(drain_s=drain_s), *child],
        cwd=folder,
        env=environment(),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


@pytest.mark.critical
def test_child_that_ignores_sigterm_is_killed_after_the_shutdown_timeout(
    folder: Path, running: list[subprocess.Popen[str]]
) -> None:
    stubborn = "import signal, time; signal.signal(15, signal.SIG_IGN); open('up', 'a').write('x'); time.sleep(60)"
    process = supervised(folder, sys.executable, "-c", stubborn, drain_s=0.1)
    running.append(process)
    until(lambda: (folder / "up").exists() and (folder / "up").read_text() == "xx")
    process.terminate()
    result = wait_for_exit(process)
    assert result.code == 128 + signal.SIGKILL
    assert "drain timeout" in result.out


@pytest.mark.promise("worker-processes")
def test_failure_to_restart_one_worker_process_does_not_stop_the_others(
    folder: Path, running: list[subprocess.Popen[str]]
) -> None:
    """A deploy replaces the program at that moment; or the host has no process to spare."""
    program, moved, started = folder / "program", folder / "away", folder / "started"
    program.write_text(f"#!/bin/sh\necho $$ >> {started}\nexec sleep 60\n")
    program.chmod(0o755)
    process = supervised(folder, str(program))
    running.append(process)

    def pids() -> list[int]:
        return [int(line) for line in started.read_text().split()] if started.exists() else []

    killed_pid, surviving_pid = until(lambda: len(pids()) == 2 and pids())
    program.rename(moved)
    os.kill(killed_pid, signal.SIGKILL)
    assert process.stdout is not None
    assert any("could not be started" in line for line in process.stdout)
    moved.rename(program)
    until(lambda: len(pids()) == 3)
    assert alive(surviving_pid)
    process.terminate()
    assert wait_for_exit(process).code == 0


@pytest.mark.promise("worker-processes")
@pytest.mark.full
def test_supervisor_exits_when_no_child_can_be_started(folder: Path, running: list[subprocess.Popen[str]]) -> None:
    """A deploy has removed the program for good: the service manager has the new one, and cron waits for an end."""
    program, started = folder / "program", folder / "started"
    program.write_text(f"#!/bin/sh\necho $$ >> {started}\nwhile [ -e {program} ]; do sleep 0.05; done\n")
    program.chmod(0o755)
    process = supervised(folder, str(program))
    running.append(process)
    until(lambda: started.exists() and len(started.read_text().split()) == 2)
    program.unlink()
    result = wait_for_exit(process)
    assert result.code == 1
    assert "in a row" in result.out


def test_supervisor_exits_with_the_exit_code_of_a_worker_process_that_fails_at_shutdown(
    folder: Path, running: list[subprocess.Popen[str]]
) -> None:
    """Both drain, and one of them ends badly."""
    child = (
        "import os, signal, sys, time; fd = os.open('first', os.O_CREAT | os.O_WRONLY | os.O_APPEND); "
        "os.write(fd, b'x'); code = 7 if os.fstat(fd).st_size == 2 else 0; "
        "signal.signal(15, lambda *a: sys.exit(code)); open('ready', 'a').write('x'); time.sleep(60)"
    )
    process = supervised(folder, sys.executable, "-c", child)
    running.append(process)
    until(lambda: (folder / "ready").exists() and (folder / "ready").read_text() == "xx")
    process.terminate()
    assert wait_for_exit(process).code == 7


# A person at a terminal.


def at_terminal(
    folder: Path, *arguments: str, typed: str, wait_for: str, ready: Callable[[int], bool] = lambda pid: True
) -> tuple[int, str]:
    """Run on a pseudo-terminal of its own; once ``wait_for`` was printed and the process is ``ready``, type."""
    main_fd, child_fd = pty.openpty()
    env = environment(TERM="xterm-256color", COLUMNS="100", NO_COLOR="")
    process = subprocess.Popen(
        command(*arguments),
        cwd=folder,
        env=env,
        stdin=child_fd,
        stdout=child_fd,
        stderr=child_fd,
        start_new_session=True,
        preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0),
    )
    os.close(child_fd)
    output, deadline = "", time.monotonic() + DEADLINE_S
    sent = False
    while time.monotonic() < deadline:
        if not sent and wait_for in output and ready(process.pid):
            os.write(main_fd, typed.encode())
            sent = True
        if connection.wait([main_fd], 0.05):
            try:
                piece = os.read(main_fd, 65536)
            except OSError:
                break
            output += piece.decode()
        elif process.poll() is not None:
            break
    if process.poll() is None and time.monotonic() >= deadline:
        process.kill()
    code = process.wait(DEADLINE_S)
    os.close(main_fd)
    return code, output


@pytest.mark.promise("cli-no-prompt")
@pytest.mark.parametrize(("typed", "code", "enabled"), [("n\n", 3, True), ("\n", 3, True), ("y\n", 0, False)])
@pytest.mark.full
def test_destructive_command_prompts_on_a_terminal(folder: Path, typed: str, code: int, enabled: bool) -> None:
    assert call("destination", "add", "orders", "https://example.com/", "-q", cwd=folder).code == 0
    arguments = ("destination", "disable", "orders", "--reason", "x")
    exit_code, output = at_terminal(folder, *arguments, typed=typed, wait_for="[y/N]")
    assert (exit_code, "disable orders and hold" in output) == (code, True)
    assert ('"enabled": true' in call("show", "orders", "-o", "json", cwd=folder).out) is enabled


@pytest.mark.full
def test_ctrl_c_at_a_terminal_shuts_down_child_processes_gracefully(folder: Path) -> None:
    code, output = at_terminal(
        folder,
        *("worker", "--processes", "2"),
        typed="\x03",
        wait_for="2 processes",
        ready=lambda pid: len(children(pid)) == 2,
    )
    assert (code, "Traceback" in output, "second Ctrl-C:" in output) == (0, False, False)


@pytest.mark.promise("cli-terminal-safe")
@pytest.mark.full
def test_terminal_output_has_colour_unless_no_color_is_set(folder: Path) -> None:
    enqueue(folder, "work", '"permanent"', "a")
    assert call("up", "--until-idle", "-q", cwd=folder).code == 0
    _, output = at_terminal(folder, "delivery", "list", typed="", wait_for="never")
    assert "✗ dead" in output
    assert "\x1b[31m" in output
    env = environment(NO_COLOR="1")
    result = subprocess.run(
        [sys.executable, "-c", "import pty, sys; sys.exit(pty.spawn(sys.argv[1:]) >> 8)", *command("delivery", "list")],
        cwd=folder,
        env={**env, "TERM": "xterm-256color"},
        capture_output=True,
        text=True,
        stdin=subprocess.DEVNULL,
        timeout=DEADLINE_S,
    )
    assert "✗ dead" in result.stdout
    assert "\x1b[31m" not in result.stdout


@pytest.mark.promise("cli-output")
@pytest.mark.full
def test_info_logs_go_to_stderr_only_when_verbose(folder: Path) -> None:
    enqueue(folder, "work", '"retry"', "a")
    quiet = call("up", "--until-idle", cwd=folder)
    enqueue(folder, "work", '"retry"', "b")
    loud = call("up", "--until-idle", "-vv", cwd=folder)
    assert (quiet.out, loud.out) == ("", "")
    assert "INFO redrive." not in quiet.err
    assert "INFO redrive." in loud.err
