"""The workers' records that messages stay in a broker or that a duty fails, which a health survey cannot see itself."""

from contextlib import suppress
from typing import Final, Literal, NamedTuple

from redrive.domain.units import SECOND
from redrive.errors import RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

StopReason = Literal["failing", "no_worker", "paused", "backlog", "poison"]
_RENEW_US: Final = 10 * SECOND


class QueueStop(NamedTuple):
    """A period in which no worker succeeded at an ``activity``, such as ``consuming``, on a queue, if it has one."""

    queue: str
    activity: str
    reason: StopReason
    since_at: int
    seen_at: int


def read_stops(tx: Tx) -> list[QueueStop]:
    """Return the stops that no worker has ended."""
    return [QueueStop(*row) for row in tx.rows(sql("queue_stops"))]


class StopRecorder:
    """Records one worker's state of an activity. The success of any worker ends the stop for all."""

    def __init__(self, ledger: Ledger, queue: str, activity: str, *, is_failing: bool = False) -> None:
        self._ledger, self._subject = ledger, (queue, activity)
        self._reason: StopReason | None = "failing" if is_failing else None
        self._recorded_at = 0

    @property
    def is_stopped(self) -> bool:
        """Whether the last state that this worker knows is a stop."""
        return self._reason is not None

    async def record(self, reason: StopReason | None) -> None:
        """Record a recovery (None) at once, and any other state at intervals. A ledger failure is ignored."""
        now = self._ledger.estimate()
        if (self._reason and not reason) or not 0 <= now - self._recorded_at < _RENEW_US:
            self._reason, self._recorded_at = reason, now
            with suppress(RedriveError):
                await self._ledger.transact(self._write, "maintenance")

    def _write(self, tx: Tx, now: int) -> None:
        if self._reason:
            tx.run(sql("queue_stop_record"), (*self._subject, self._reason, now))
        else:
            tx.run(sql("queue_stop_end"), self._subject)
