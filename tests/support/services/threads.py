"""A process that can start no thread for a moment, as at a container's limit."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager

TOO_LARGE = 1 << 46
"""Bytes of stack: with so many no thread can be started."""


@contextmanager
def no_new_threads() -> Iterator[None]:
    """Inside, starting a thread fails as it does where there are too many."""
    before = threading.stack_size(TOO_LARGE)
    try:
        yield
    finally:
        threading.stack_size(before)
