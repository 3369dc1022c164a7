"""Calls that were refused before they reached the ledger, counted until a later write takes the counts there."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Iterator, Mapping
from typing import TypeVar

from redrive.errors import RedriveError, TooMuchWaiting

T = TypeVar("T")


class Rejections:
    """The counts, by the error's code. Safe from any thread."""

    def __init__(self) -> None:
        self._counts: dict[str, int] = {}
        self._lock = threading.Lock()

    def __bool__(self) -> bool:
        return bool(self._counts)

    def count_error(self, check: Callable[[], T]) -> T:
        """What ``check`` returns; an error that it raises is counted."""
        try:
            return check()
        except RedriveError as exc:
            self._add({exc.code: 1})
            raise

    def count_refusal(self, results: T) -> T:
        """The ledger's answers, unchanged. A refusal among them is counted here, since the caller may roll back the
        transaction that it was counted in.
        """
        if any(result.refusal is not None for result in results):  # type: ignore[attr-defined]
            self._add({TooMuchWaiting.code: 1})
        return results

    @contextlib.contextmanager
    def handed_over(self) -> Iterator[Mapping[str, int]]:
        """The counts, for a write of our own that takes them to the ledger. If the block raises, they are kept.

        A caller's transaction takes none: it may be rolled back later, and the counts with it.
        """
        with self._lock:
            counts, self._counts = self._counts, {}
        try:
            yield counts
        except Exception:  # not a cancelled wait: the write goes on without it
            self._add(counts)
            raise

    def _add(self, counts: dict[str, int]) -> None:
        with self._lock:
            for code, count in counts.items():
                self._counts[code] = self._counts.get(code, 0) + count
