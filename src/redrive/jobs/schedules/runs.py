"""The interface through which the schedulers enqueue runs with the application's middleware."""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from typing import NamedTuple

from redrive.domain.schedule import Schedule
from redrive.ledger.tx import Tx


class ScheduledRun(NamedTuple):
    """A due time that is about to be enqueued."""

    schedule: Schedule
    due_at: int
    starts_at: int
    """The due time plus jitter."""


InsertRuns = Callable[[Tx, int], Sequence[int]]
"""Inserts the prepared jobs in a transaction, and returns the seq of each."""
PrepareRuns = Callable[[Sequence[ScheduledRun]], AbstractContextManager[InsertRuns]]
"""Runs the enqueue middleware around a block that commits the jobs.

Middleware is application code, which may be slow or use the ledger, so it must run outside the transaction.
"""


def with_tenant_keys(schedule: Schedule) -> Schedule:
    """Rename a tenant's schedule, so that its runs' keys differ from those of a declared schedule with its name."""
    return replace(schedule, name=f"schedule/{schedule.name}")
