"""The children of the solo lane: how many, when, and what becomes of those that are of no use."""

import importlib
import logging
import os
import resource
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import psutil
import pytest
from tests.support.services.threads import no_new_threads
from tests.support.waiting import until
from tests.support.worker_time import freeze_monotonic

from redrive.domain.ports import RenewalResult
from redrive.errors import ConfigError
from redrive.runtime import isolation
from redrive.runtime.child_leases import keep_child_leases
from redrive.runtime.isolation import MAX_START_FAILURES, ChildLaunch, IsolatedProcessPool, locate_app
from redrive.worker.exclusive import MIN_BACKOFF_S, IdleBarrier

HEAD = """
import os, sys, time
fd = int(sys.argv[1])
begin = lambda: os.write(fd, b"r")
work = lambda: os.write(fd, b"w")
"""
STAYS = "begin(); work(); os.read(fd, 1)"
"""Until it is let go."""
WAITS = "begin(); os.read(fd, 1)"
"""The same, and there is nothing that it could have."""
IDLES = "begin()"
WORKS = "begin(); work()"
DIES = "begin(); os._exit(3)"
FAILS_TO_START = "sys.exit(2)"
SLOW = "os.read(fd, 1); begin(); work(); os.read(fd, 1)"
"""Begins once it is told to."""
IGNORES_DRAIN = "begin(); time.sleep(600)"


class Rig:
    def __init__(self) -> None:
        self.script = STAYS
        self.made: list[IsolatedProcessPool] = []

    def __call__(self, max_children: int = 8, hello: bytes = b"") -> IsolatedProcessPool:
        def command(fd: int) -> list[str]:
            return [sys.executable, "-S", "-c", HEAD + self.script, str(fd)]

        self.made.append(IsolatedProcessPool(ChildLaunch(command, {}, hello), max_children))
        return self.made[-1]

    def ended(self, children: IsolatedProcessPool) -> None:
        until(lambda: all(child.has_exited for child in children._children))

    def begun(self, children: IsolatedProcessPool) -> None:
        until(lambda: all(child.is_ready for child in children._children))

    def working(self, children: IsolatedProcessPool) -> None:
        until(lambda: all(child.has_worked for child in children._children))


@pytest.fixture
def rig() -> Iterator[Rig]:
    instance = Rig()
    yield instance
    for children in instance.made:
        children.close(0.0)


@pytest.mark.promise("children-as-they-are-needed")
def test_number_of_job_subprocesses_doubles_up_to_the_limit_while_work_remains(rig: Rig) -> None:
    children = rig(max_children=5)
    counts = []
    for _ in range(5):
        assert children.scale_to_demand()
        rig.working(children)
        counts.append(children.started)
    assert counts == [1, 2, 4, 5, 5]


@pytest.mark.promise("children-as-they-are-needed")
def test_no_job_subprocess_is_started_while_another_is_still_starting(rig: Rig) -> None:
    """One suspect is one child, however often a busy worker is told of it meanwhile."""
    rig.script = SLOW
    children = rig(hello=b"")
    assert [children.scale_to_demand() for _ in range(10)] == [True] * 10
    assert children.started == 1
    children._children[0].socket.send(b"x")
    rig.working(children)
    assert children.scale_to_demand()
    assert children.started == 2


@pytest.mark.promise("gated-suspects-cost-little")
def test_no_job_subprocess_is_started_while_an_existing_one_is_idle(rig: Rig) -> None:
    """What is due is behind a gate, or another worker's children have it."""
    rig.script = WAITS
    children = rig()
    assert children.scale_to_demand()
    rig.begun(children)
    assert [children.scale_to_demand() for _ in range(10)] == [True] * 10
    assert children.started == 1


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("children-as-they-are-needed")
def test_job_subprocesses_that_exit_normally_after_running_jobs_can_be_started_again_without_limit(rig: Rig) -> None:
    """They end when they have nothing to do. That is no fault, years long."""
    rig.script = WORKS
    children = rig(max_children=2)
    for _ in range(3 * MAX_START_FAILURES):
        assert children.scale_to_demand()
        rig.ended(children)
    assert children.started == 3 * MAX_START_FAILURES


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("children-as-they-are-needed")
@pytest.mark.parametrize("script", [DIES, "begin(); os.kill(os.getpid(), 9)"])
def test_subprocess_killed_by_its_job_does_not_count_as_a_subprocess_startup_failure(rig: Rig, script: str) -> None:
    """However it dies: a library may end the process with a status."""
    rig.script = script
    children = rig()
    for _ in range(3 * MAX_START_FAILURES):
        assert children.scale_to_demand(), "the worker would die of it next"
        rig.ended(children)
    assert children.started == 3 * MAX_START_FAILURES


@pytest.mark.promise("where-no-child-can-begin")
def test_worker_stops_starting_job_subprocesses_after_repeated_startup_failures_and_tries_again_later(
    rig: Rig, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(isolation, "PAUSE_S", 0.3)
    rig.script = FAILS_TO_START
    children = rig()
    for _ in range(MAX_START_FAILURES):
        assert children.scale_to_demand()
        rig.ended(children)
    assert not children.scale_to_demand()
    assert children.started == MAX_START_FAILURES
    until(children.scale_to_demand)
    rig.ended(children)
    assert not children.scale_to_demand(), "one try, each time"
    assert children.started == MAX_START_FAILURES + 1
    (error_record,) = [record for record in caplog.records if record.levelno == logging.ERROR]
    assert "solo_app" in error_record.message
    rig.script = WORKS
    until(children.scale_to_demand)
    rig.ended(children)
    assert children.scale_to_demand(), "it can again"


@pytest.mark.promise("where-no-child-can-begin")
def test_missing_python_executable_counts_as_a_subprocess_startup_failure(rig: Rig) -> None:
    children = IsolatedProcessPool(ChildLaunch(lambda fd: ["/nonexistent/python"], {}), 8)
    assert [children.scale_to_demand() for _ in range(MAX_START_FAILURES)] == [True] * (MAX_START_FAILURES - 1) + [
        False
    ]


@pytest.mark.promise("where-no-child-can-begin", "no-thread-fails-alone")
def test_running_out_of_threads_counts_as_a_subprocess_startup_failure(rig: Rig) -> None:
    children = rig()
    with no_new_threads():
        assert [children.scale_to_demand() for _ in range(MAX_START_FAILURES)] == [True] * (MAX_START_FAILURES - 1) + [
            False
        ]
    assert children.started == 0


@pytest.mark.promise("where-no-child-can-begin")
def test_running_out_of_file_descriptors_counts_as_a_subprocess_startup_failure(rig: Rig) -> None:
    """A claim that has brought other work asks for the child: it must not fail with it."""
    children = rig()
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (3, hard))
    try:
        assert [children.scale_to_demand() for _ in range(MAX_START_FAILURES)] == [True] * (MAX_START_FAILURES - 1) + [
            False
        ]
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    assert children.started == 0


@pytest.mark.promise("where-no-child-can-begin")
def test_job_subprocess_that_never_reports_ready_is_killed(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    """An application that serves as it is imported never comes to the point."""
    monkeypatch.setattr(isolation, "START_TIMEOUT_S", 0.2)
    rig.script = "time.sleep(600)"
    children = rig()
    assert children.scale_to_demand()
    (child,) = children._children
    until(lambda: children.scale_to_demand() and child.has_exited)
    assert child.process.returncode == -9


def test_job_subprocess_that_exits_during_a_poll_is_collected(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(isolation, "START_TIMEOUT_S", -1)
    rig.script = "time.sleep(600)"
    children = rig()
    children.scale_to_demand()
    (child,) = children._children
    kill = child.process.kill
    monkeypatch.setattr(child.process, "kill", lambda: (kill(), until(lambda: child.has_exited)))
    children.scale_to_demand()
    children.scale_to_demand()
    assert child.socket.fileno() == -1


@pytest.mark.promise("gated-suspects-cost-little")
def test_job_subprocesses_that_find_no_work_are_restarted_with_exponential_backoff(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A paused suspect is due all the time, and cannot be had."""
    clock = freeze_monotonic(monkeypatch, isolation)
    rig.script = IDLES
    children = rig()
    assert children.scale_to_demand()
    for started, pause_s in enumerate((isolation.IDLE_TIMEOUT_S, 2 * isolation.IDLE_TIMEOUT_S), 1):
        rig.ended(children)
        assert children.scale_to_demand() is None
        clock.advance(pause_s - 0.1)
        assert (children.scale_to_demand(), children.started) == (None, started)
        clock.advance(0.2)
        assert (children.scale_to_demand(), children.started) == (True, started + 1)


@pytest.mark.promise("children-as-they-are-needed")
def test_exited_child_process_leaves_no_zombie(rig: Rig) -> None:
    rig.script = IDLES
    children = rig()
    assert children.scale_to_demand()
    pid = children._children[0].process.pid
    until(lambda: not psutil.pid_exists(pid))


@pytest.mark.promise("children-find-the-application")
def test_ledger_url_is_sent_over_the_socket_instead_of_the_command_line(rig: Rig, tmp_path: Path) -> None:
    received_file = tmp_path / "told"
    rig.script = f"open({str(received_file)!r}, 'wb').write(os.read(fd, 100)); begin(); os.read(fd, 1)"
    children = rig(hello=b"postgresql://redrive:secret@db/shop\n")
    assert children.scale_to_demand()
    rig.begun(children)
    assert received_file.read_bytes() == b"postgresql://redrive:secret@db/shop\n"


@pytest.mark.promise("children-end-with-their-work")
def test_child_processes_shut_down_with_their_worker_and_are_killed_after_a_timeout(rig: Rig) -> None:
    children = rig()
    assert children.scale_to_demand()
    rig.working(children)  # it has said all that it says: let go of, it only waits
    (draining_child,) = children._children
    children.drain(60.0)
    children.close(60.0)
    assert draining_child.process.returncode == 0
    rig.script = IGNORES_DRAIN
    children = rig()
    assert children.scale_to_demand()
    rig.begun(children)
    (stubborn_child,) = children._children
    children.drain(0.1)
    assert children.scale_to_demand()
    assert children.started == 1, "none is started any more"
    children.close(60.0)
    assert stubborn_child.process.returncode == -9


def test_unresponsive_child_keeps_its_lease_during_a_drain_until_the_limit(rig: Rig) -> None:
    script = HEAD + "begin(); work(); os.read(fd, 1); os.write(fd, b'[7, [[1, 2, 3]]]\\n'); time.sleep(600)"
    extensions = []

    def extend(*arguments: object) -> RenewalResult:
        extensions.append(arguments)
        return RenewalResult(set())

    keep_leases = partial(keep_child_leases, extend=extend, lease_s=0.06, limit_s=0.06)
    children = IsolatedProcessPool(
        ChildLaunch(lambda fd: [sys.executable, "-S", "-c", script, str(fd)], {}), 1, keep_leases=keep_leases
    )
    rig.made.append(children)
    assert children.scale_to_demand()
    rig.working(children)
    children.drain(600.0)
    rig.ended(children)
    assert extensions == [(7, [(1, 2, 3)], 60_000)] * 3
    assert children._children[0].process.returncode == -9


# --- where a child finds the application


@pytest.fixture
def modules(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    monkeypatch.syspath_prepend(str(tmp_path))
    before = set(sys.modules)
    yield tmp_path
    for name in set(sys.modules) - before:
        del sys.modules[name]


@pytest.mark.promise("children-find-the-application")
def test_app_object_is_located_in_the_module_that_defines_it_and_not_one_that_imports_it(modules: Path) -> None:
    """Not in the console that uses it: importing that would start another."""
    (modules / "solo_shop.py").write_text("class App: pass\napp = App()\n")
    (modules / "solo_console.py").write_text("from solo_shop import app as used\n")
    importlib.import_module("solo_console")
    spec = locate_app(sys.modules["solo_console"].used)
    assert spec is not None
    assert (spec.module, spec.file, spec.name) == ("solo_shop", None, "app")
    assert locate_app(object()) is None


@pytest.mark.slow
@pytest.mark.promise("children-find-the-application")
def test_app_is_located_by_file_for_a_script_and_by_name_for_python_m(tmp_path: Path) -> None:
    text = (
        "from redrive.runtime.isolation import locate_app\n"
        "app = object()\n"
        "if __name__ == '__main__':\n"
        "    found = locate_app(app)\n"
        "    print(found.module, found.file, found.name)\n"
    )
    (tmp_path / "my-script.py").write_text(text)
    (tmp_path / "pack").mkdir()
    (tmp_path / "pack" / "__init__.py").touch()
    (tmp_path / "pack" / "runs.py").write_text(text)
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join([str(tmp_path), *filter(None, sys.path)])}
    outputs = [
        subprocess.run([sys.executable, *run], cwd=tmp_path, env=environment, capture_output=True, text=True).stdout
        for run in (["my-script.py"], ["-m", "pack.runs"])
    ]
    assert outputs == [f"None {os.path.realpath(tmp_path / 'my-script.py')} app\n", "pack.runs None app\n"]


@pytest.mark.promise("no-worker-in-a-child")
def test_starting_a_worker_while_a_job_subprocess_imports_the_app_raises_config_error(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    isolation.check_not_in_child()
    monkeypatch.setattr(isolation, "_own_launch", None)
    isolation.mark_as_child()
    with pytest.raises(ConfigError, match="importing"):
        isolation.check_not_in_child()


# --- a worker that attempts it itself


@pytest.mark.promise("gated-suspects-cost-little")
def test_draining_the_worker_to_run_a_job_alone_backs_off_if_no_job_is_found_or_draining_times_out() -> None:
    now = 1000.0
    quiet = IdleBarrier(lambda: now)
    assert quiet.begin(30.0)
    assert quiet.record_claim(True)
    assert quiet.begin(30.0)
    assert not quiet.record_claim(False)
    assert not quiet.begin(30.0)
    now += MIN_BACKOFF_S
    assert quiet.begin(30.0)
    now += 29.9
    assert quiet.has_time_left()
    now += 0.1
    assert not quiet.has_time_left()
    assert not quiet.begin(30.0)
