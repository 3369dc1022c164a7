"""Lazy imports survive a fork, and the tools that read every attribute of a module."""

import subprocess
import sys

import pytest
from tests.support.waiting import DEADLINE_S
from tools.check_slim import NEVER, loaded_by

SLOW_MODULE = """
import os, __main__

if os.getpid() == __main__.parent_pid:
    __main__.importing.set()
    __main__.may_finish.wait()
IMPORTER_PID = os.getpid()
"""
FORKING_PROGRAM = """
import os, signal, sys, threading
import redrive
from redrive.process import fork
lazy from redrive.slow import IMPORTER_PID

redrive.__path__.append(sys.argv[1])
parent_pid, importing, may_finish = os.getpid(), threading.Event(), threading.Event()
if sys.argv[2] == "parent":
    os.register_at_fork(before=may_finish.set)
else:
    fork.FORK_TIMEOUT_S = 0
    os.register_at_fork(after_in_parent=may_finish.set)
threading.Thread(target=lambda: IMPORTER_PID).start()
importing.wait()
if os.fork() == 0:
    signal.alarm(int(float(sys.argv[3])))
    print("parent" if IMPORTER_PID == parent_pid else "child")
else:
    os.wait()
"""


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("fork-loses-nothing")
@pytest.mark.parametrize("importer", ["parent", "child"])
def test_child_can_use_a_name_that_another_thread_was_importing_at_the_fork(tmp_path, importer):
    (tmp_path / "slow.py").write_text(SLOW_MODULE)
    allow_threads = "-Wignore:This process:DeprecationWarning"
    command = [sys.executable, allow_threads, "-c", FORKING_PROGRAM, str(tmp_path), importer, str(DEADLINE_S)]
    result = subprocess.run(command, capture_output=True, text=True, check=True)
    assert (result.stdout, result.stderr) == (f"{importer}\n", "")


@pytest.mark.slow
@pytest.mark.promise("import-slim")
def test_reading_the_pytest_plugins_attributes_loads_no_engine():
    modules = loaded_by("import inspect, redrive.testing.plugin; inspect.getmembers(redrive.testing.plugin)")
    assert modules.isdisjoint({"redrive.app", *NEVER} - {"pytest"})
