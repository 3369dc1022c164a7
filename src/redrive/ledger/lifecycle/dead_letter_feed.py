"""Notifies subscribers of the dead letters that this process commits, in any ledger."""

import contextlib
import os
from collections.abc import Callable, Hashable, Iterable, Iterator
from itertools import product
from typing import Final, NamedTuple

from redrive.process.unix import IS_UNIX


class DeadLetterRef(NamedTuple):
    """A reference to a new dead letter. The time distinguishes equal delivery IDs in different ledgers."""

    delivery_id: bytes
    generation: int
    died_at: int


_subscribers: Final[list[tuple[Hashable, Callable[[DeadLetterRef], None]]]] = []
if IS_UNIX:
    os.register_at_fork(after_in_child=_subscribers.clear)


@contextlib.contextmanager
def subscription(group: Hashable, notify: Callable[[DeadLetterRef], None]) -> Iterator[None]:
    """Subscribe for the duration of the block. Only the newest subscriber of each ``group`` is notified.

    ``notify`` runs in the committing thread, so it must neither block nor raise.
    """
    _subscribers.append((group, notify))
    try:
        yield
    finally:
        _subscribers.remove((group, notify))


def announce_all(letters: Iterable[DeadLetterRef]) -> None:
    """Notify the subscribers. Call this after the commit. Without subscribers, ``letters`` is not consumed."""
    if subscribers := dict(_subscribers.copy()).values():
        for dead_letter, notify in product(letters, subscribers):
            notify(dead_letter)
