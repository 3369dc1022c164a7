"""In-memory counts of rejected calls, flushed to the ledger with a later write."""

import contextlib
import threading
from collections.abc import Callable, Iterator, Mapping

from redrive.errors import Conflict, NotFound, RedriveError, TooMuchWaiting
from redrive.process.dry_run import current_dry_run


class RejectionCounter:
    """Thread-safe counts of rejected calls, by error code. Dry runs neither add to them nor reset them."""

    def __init__(self) -> None:
        self._counts: dict[str, int] = {}
        self._lock = threading.Lock()

    def __bool__(self) -> bool:
        return bool(self._counts)

    def __enter__(self) -> None:
        """Count a conflict or full queue that the ledger raises, since it has undone its own record of them."""

    def __exit__(self, kind: object, exc: BaseException | None, traceback: object) -> None:
        """Count a conflict, full queue or unknown destination raised in the block. The ledger has no record of it."""
        if isinstance(exc, Conflict | TooMuchWaiting) or (isinstance(exc, NotFound) and exc.param == "destination"):
            self._add({exc.code: 1})

    def count_error[T](self, check: Callable[[], T]) -> T:
        """Call ``check`` and return its result, counting any redrive error that it raises."""
        try:
            return check()
        except RedriveError as exc:
            self._add({exc.code: 1})
            raise

    def count_refusal[T](self, results: T) -> T:
        """Count a queue depth rejection and return ``results`` unchanged.

        It is counted in memory because the caller may roll back the transaction.
        """
        if any(result.refusal is not None for result in results):  # type: ignore[attr-defined]
            self._add({TooMuchWaiting.code: 1})
        return results

    @contextlib.contextmanager
    def drain_counts(self) -> Iterator[Mapping[str, int]]:
        """Yield and reset the counts for writing to the ledger. They are restored if the block raises.

        Do not use this with a caller's transaction, where a rollback would lose them.
        """
        if current_dry_run() is not None:
            yield {}
            return
        with self._lock:
            counts, self._counts = self._counts, {}
        try:
            yield counts
        except Exception:  # excludes cancellation, after which the write still completes
            self._add(counts)
            raise

    def _add(self, counts: dict[str, int]) -> None:
        if current_dry_run() is not None:
            return
        with self._lock:
            for code, count in counts.items():
                self._counts[code] = self._counts.get(code, 0) + count
