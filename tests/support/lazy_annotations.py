"""The ways to postpone the evaluation of annotations, as a test parameter ``header`` to put at the top of a module."""

from __future__ import annotations

import sys

import pytest

_HEADERS = {"future": "from __future__ import annotations\n"}
if sys.version_info >= (3, 14):  # the stages `python314` and `newest` of tools/test
    _HEADERS["lazy"] = ""

each_header = pytest.mark.parametrize("header", _HEADERS.values(), ids=_HEADERS)
