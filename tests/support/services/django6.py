"""An interpreter for the tests that need Django 6, which requires Python 3.12 or later."""

from __future__ import annotations

import sys
from functools import cache

import pytest
from tests.support.services.needs import ROOT, required


@cache
def django6_python() -> str:
    """Return this interpreter or, on Python 3.11, the one in the environment of tools/other_versions.py."""
    if sys.version_info >= (3, 12):
        return sys.executable
    required("second Python")
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(ROOT / "tools")
        from environment import ensure, venv_python
        from pythons import installed_pythons
    version, python = installed_pythons().popitem()  # the newest
    ensure(python, venv := ROOT / f".venv-{version}")
    return str(venv_python(venv))
