"""When a worker claims the deliveries that its own outcomes unblock.

The plain order is to record an outcome, wake the worker and claim, which makes each job of a lock or sequence wait for
two round trips. A job that itself had to wait probably has a successor, so its outcome wakes the worker as it is sent.
The claim then travels right behind the outcome, and ``reserve`` waits on the server until the outcome has committed.

Only the timing of an ordinary claim changes. If that claim arrives first, or leaves a successor behind for any other
reason, the worker is woken again.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final

from redrive.domain.delivery import AttemptCompletion, Lease
from redrive.domain.outcome import SUCCESS

MAX_SUCCESSORS: Final = 10_000
"""Bounds the memory for successors whose outcomes never arrive, because other workers ran them."""


class HandoverTracker:
    """The deliveries that one worker's outcomes have unblocked. Use it only in that worker's event loop."""

    def __init__(self, wake: Callable[[], None]) -> None:
        self._wake = wake
        self._successors: set[int] = set()
        """The unblocked deliveries that have no outcome yet."""
        self._unannounced: set[int] = set()
        """The unblocked deliveries that the claim in flight may return."""
        self._leased: Sequence[int] = ()
        """The deliveries of the last claim, if it ended after the last outcomes were sent."""
        self._is_claiming = False

    def start_outcomes(self, closings: Sequence[AttemptCompletion]) -> bool:
        """Note that outcomes are about to be sent, and return whether a claim should follow them at once.

        Each must be a successor's, so that the claim never waits for a batch of unrelated work.
        """
        self._leased = ()
        if not self._successors:
            return False
        expects_handover = all(c.seq in self._successors and c.outcome.kind in SUCCESS for c in closings)
        self._successors.difference_update(completion.seq for completion in closings)
        return expects_handover

    def announce(self, unblocked_seqs: Collection[int]) -> None:
        """Wake the worker for unblocked deliveries, unless a claim has returned them or the one in flight does."""
        if len(self._successors) > MAX_SUCCESSORS:
            self._successors.clear()
        self._successors.update(unblocked_seqs)
        self._unannounced.update(unblocked_seqs)
        if not self._is_claiming:
            self._wake_unless_leased()

    def start_claim(self) -> None:
        """Postpone announcements until :meth:`end_claim`. The worker cannot send another claim before then."""
        self._is_claiming = True

    def end_claim(self, leases: Iterable[Lease]) -> None:
        """Note the leases of a claim, which are none if it failed."""
        self._is_claiming = False
        self._leased = [lease.seq for lease in leases]
        self._wake_unless_leased()

    def _wake_unless_leased(self) -> None:
        unannounced, self._unannounced = self._unannounced, set()
        if unannounced and not unannounced.issubset(self._leased):
            self._wake()
