"""The interface between a ledger and the duty that advances its locks and sequences."""

from collections.abc import Callable
from typing import NamedTuple


class AdvanceResult(NamedTuple):
    """The result of reviewing one batch of keys."""

    reviewed: int
    """Number of wake-ups and timers that were handled. Keys that must be reviewed again do not count."""
    unblocked: int
    is_contended: bool = False
    """Whether nothing was done because another worker is advancing turns."""
    review_at: int | None = None
    """When a key next needs a review, which may be in the past."""


class ReviewRequests:
    """Reports the keys to review that polls and outcomes come across, so that the duty need not poll. Thread-safe."""

    def __init__(self) -> None:
        self._subscribers: set[Callable[[], None]] = set()

    @property
    def has_subscribers(self) -> bool:
        """Whether the duty runs in this process."""
        return bool(self._subscribers)

    def subscribe(self, subscriber: Callable[[], None]) -> Callable[[], None]:
        """Call ``subscriber``, from any thread, on each request. Return a function that unsubscribes."""
        self._subscribers.add(subscriber)
        return lambda: self._subscribers.discard(subscriber)

    def request(self) -> None:
        """Ask for a review now."""
        for subscriber in self._subscribers.copy():
            subscriber()
