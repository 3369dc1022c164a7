"""An interpreter for the tests that need Django 6, which requires Python 3.12 or later."""

from __future__ import annotations

import fcntl
import subprocess
import sys
from functools import cache

from tests.support.services.needs import ROOT, required


@cache
def django6_python() -> str:
    """Return this interpreter or, on Python 3.11, the newest installed one, in an environment of its own."""
    if sys.version_info >= (3, 12):
        return sys.executable
    with (ROOT / "tools/setup").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # another test process may be creating the environment
        subprocess.run([lock.name, "--python", "django6", required("Python 3.12")], check=True)
    return str(ROOT / ".venv-django6/bin/python")
