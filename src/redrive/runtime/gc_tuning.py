"""Garbage collector tuning for worker processes."""

import contextlib
import gc
from collections.abc import Iterator
from typing import Final

YOUNG_GC_THRESHOLD: Final = 10_000
"""Allocations between young collections. A threshold of 700, Python's traditional default, fires every few jobs."""


@contextlib.contextmanager
def reduce_gc_frequency() -> Iterator[None]:
    """Freeze long-lived startup objects and raise the collection threshold for the duration of the block.

    Do nothing if the application has disabled the collector or frozen objects itself.
    """
    if not gc.isenabled() or gc.get_freeze_count():
        yield
        return
    old_thresholds = gc.get_threshold()
    gc.collect()  # frozen garbage would not be freed
    gc.freeze()
    gc.set_threshold(max(old_thresholds[0], YOUNG_GC_THRESHOLD), *old_thresholds[1:])
    try:
        yield
    finally:
        gc.set_threshold(*old_thresholds)
        gc.unfreeze()
