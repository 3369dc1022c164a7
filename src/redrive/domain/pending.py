"""Rules for merging an enqueue into a pending job that has the same key. Times are in microseconds."""

import enum
from typing import Final, Literal, NamedTuple

from redrive.errors import Conflict

IfPending = Literal["keep", "replace", "reschedule"]
REPLACES: Final = "replaces"
"""Kind of the history entry of a job that took over another job's retry budget. Its amount is the deadline."""


class MergeMode(enum.StrEnum):
    """The effect of an enqueue on a pending job. The values are stored."""

    KEEP = "keep"
    REPLACE = "replace"
    RESCHEDULE = "reschedule"
    DEBOUNCE = "debounce"


class Merge(NamedTuple):
    """A request to merge a new job into the pending job of the key ``key_id``, if there is one."""

    key_id: bytes
    mode: MergeMode
    max_wait: int = 0
    """The longest that debouncing may postpone a job after its first enqueue."""
    possible_ids: tuple[bytes, ...] = ()
    """The IDs under which an earlier release may have stored the key. The first that exists replaces ``key_id``."""


class PendingTiming(NamedTuple):
    """The due time and age budget of a pending job."""

    due_at: int
    deadline_at: int
    max_age: int
    attempted: bool

    def expiring(self, now: int) -> bool:
        """Return whether the job is due and in the last quarter of its age budget.

        Nothing is merged into an expiring job. New work could expire with it, and the locks of successive producers
        could keep workers from claiming it in time.
        """
        return self.due_at <= now and self.deadline_at - now <= self.max_age // 4

    def debounced(self, due_at: int) -> PendingTiming:
        """Postpone the first attempt towards ``due_at``, leaving at least half of ``max_age`` before the deadline."""
        if self.attempted:
            return self
        return self._replace(due_at=max(self.due_at, min(due_at, self.deadline_at - self.max_age // 2)))

    def rescheduled(self, due_at: int, now: int) -> PendingTiming:
        """Move the next attempt to ``due_at``, without shortening a retry delay.

        Age counts from the first due time, so a job that has not been attempted keeps the age budget that it has left.
        The deadline of any other job is fixed, and a later time raises :class:`~redrive.errors.Conflict`.
        """
        if not self.attempted:
            remaining_us = min(self.max_age, self.deadline_at - max(self.due_at, now))
            return self._replace(due_at=due_at, deadline_at=max(self.deadline_at, due_at + remaining_us))
        if due_at >= self.deadline_at:
            raise past_deadline_error()
        return self._replace(due_at=max(self.due_at, due_at))


def past_deadline_error() -> Conflict:
    """Build the error for rescheduling a retry to a time after its deadline."""
    return Conflict(
        "the pending job is being retried, and would reach its maximum age before the new time",
        param="if_pending",
        hint="nothing was enqueued; choose an earlier time, or cancel the pending job first",
    )


def changed_payload_error(handler: str, key_text: str, merge: Merge | None) -> Conflict:
    """Build the error for a job of a merging call whose key is in use with another payload."""
    fix = 'pass if_pending="replace"' if merge else "use a new key"
    return Conflict(
        f"handler {handler!r} already has a job with key {key_text!r} and a different payload",
        param="key",
        hint=f"nothing was enqueued; {fix} for a changed payload",
    )
