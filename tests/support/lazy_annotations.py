"""The ways to postpone the evaluation of annotations, as a test parameter ``header`` to put at the top of a module."""

import pytest

_HEADERS = {"future": "from __future__ import annotations\n", "lazy": ""}

each_header = pytest.mark.parametrize("header", _HEADERS.values(), ids=_HEADERS)
