"""The watch period of replayed messages, which counts only the time in which a consumer could have run them.

Brokers reveal counts, not the position of a message, so each checkpoint tracks the backlog that was ahead of it.
"""

import enum
from typing import Final, NamedTuple

_CHECKPOINTS_PER_WATCH: Final = 20
_MAX_CHECKPOINTS: Final = 200


class StallReason(enum.StrEnum):
    """Why a replayed message has no result yet."""

    PAUSED = "paused"
    NO_CONSUMER = "no_consumer"
    BACKLOG = "backlog"
    HIDDEN_DEAD_LETTERS = "hidden_dead_letters"


class QueueActivity(NamedTuple):
    """A broker's counts for one queue."""

    ready: int
    consumers: int
    """The number of consumers or, on SQS, of messages in flight. 0 if the broker reveals neither."""
    delayed: int = 0


class WatchCheckpoint(NamedTuple):
    """The progress of the messages that were published up to ``at``."""

    at: int
    ahead: float
    """Number of messages that must still leave the queue before the last of them has reached a consumer."""
    watched_us: int = 0
    has_restarted: bool = False
    """A consumer that leaves returns its messages, so their watch starts again. Only once, or it might never end."""


class WatchClock(NamedTuple):
    """The watch of one queue, as of its latest observation."""

    observed_at: int = 0
    waiting: int = 0
    is_consumed: bool = False
    watched_until: int = 0
    """The messages published up to this time have had their whole watch period."""
    checkpoints: tuple[WatchCheckpoint, ...] = ()

    def advance(self, now: int, activity: QueueActivity, watch_us: int, drained_at: int) -> WatchClock:
        """Add an observation. Failures after ``drained_at`` are not known yet, so a period must have ended by then."""
        waiting = activity.ready + activity.delayed
        decrease = max(0, self.waiting - waiting)
        is_consumed = bool(activity.consumers or decrease or not activity.ready)
        elapsed_us = max(0, now - self.observed_at) if is_consumed and self.is_consumed else 0
        # A busy queue may never shrink, but each consumer finishes at least one message per watch period.
        consumed = max(decrease, activity.consumers * elapsed_us / max(1, watch_us))
        watched_until, pending = self.watched_until, []
        for checkpoint in self.checkpoints:
            if checkpoint.ahead > 0:
                pending.append(checkpoint._replace(ahead=min(checkpoint.ahead - consumed, waiting)))
            elif not is_consumed and not checkpoint.has_restarted:
                pending.append(WatchCheckpoint(at=checkpoint.at, ahead=waiting, has_restarted=True))
            elif elapsed_us and checkpoint.watched_us + elapsed_us - (now - drained_at) >= watch_us:
                watched_until = checkpoint.at
            else:
                pending.append(checkpoint._replace(watched_us=checkpoint.watched_us + elapsed_us))
        is_close = len(pending) > 1 and (pending[-1].at - pending[-2].at) * _CHECKPOINTS_PER_WATCH < watch_us
        if is_close or len(pending) >= _MAX_CHECKPOINTS:
            pending.pop()  # its messages join the new checkpoint, which only lengthens their watch
        return WatchClock(
            observed_at=now,
            waiting=waiting,
            is_consumed=is_consumed,
            watched_until=watched_until,
            checkpoints=(*pending, WatchCheckpoint(at=now, ahead=waiting)),
        )

    def stall_of(self, published_at: int) -> StallReason | None:
        """Return why the watch period of a message is not running, or None if it is running or over."""
        if published_at <= self.watched_until:
            return None
        if not self.is_consumed:
            return StallReason.NO_CONSUMER
        ahead = next((checkpoint.ahead for checkpoint in self.checkpoints if checkpoint.at >= published_at), 0)
        return StallReason.BACKLOG if ahead > 0 else None
