"""Garbage collection in a process that works: as thorough as Python's own, and less often about nothing."""

from __future__ import annotations

import contextlib
import gc
from collections.abc import Iterator
from typing import Final

YOUNG: Final = 10_000
"""New objects after which the youngest are looked through. Python's 700 come with every few jobs."""


@contextlib.contextmanager
def collected_less_often() -> Iterator[None]:
    """Set aside what is there, the application and its libraries, which a full collection walks through in vain.

    Everything is as before afterwards. Where somebody has switched collection off, or has set objects aside, nothing
    is changed.
    """
    if not gc.isenabled() or gc.get_freeze_count():
        yield
        return
    before = gc.get_threshold()
    gc.collect()  # what is set aside is not freed, garbage neither
    gc.freeze()
    gc.set_threshold(max(before[0], YOUNG), *before[1:])
    try:
        yield
    finally:
        gc.set_threshold(*before)
        gc.unfreeze()
