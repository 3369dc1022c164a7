"""Garbage collector settings for the ``redrive`` process.

Most objects of a short command belong to imported modules. Scanning them would be a sixth of the command's time.
"""

import atexit
import gc

from redrive.runtime.gc_tuning import YOUNG_GC_THRESHOLD


def reduce_collections() -> None:
    """Collect as rarely as a worker does, and skip the collections at exit."""
    gc.set_threshold(YOUNG_GC_THRESHOLD)
    atexit.register(gc.freeze)


def restore_collections_at_exit() -> None:
    """Collect at exit again. Call this before importing user code, whose finalizers may depend on it."""
    atexit.unregister(gc.freeze)
