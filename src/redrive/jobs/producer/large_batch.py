"""Enqueuing a large batch in parts, so that jobs are prepared while the ledger writes the previous part."""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from redrive.domain.delivery import AcceptResult, EnqueueResult, NewDelivery
from redrive.jobs.producer.job_spec import JobSpec
from redrive.jobs.producer.results import Job, created_jobs
from redrive.ledger.base import EnqueueRequest, Ledger

LARGE_BATCH: Final = 500
"""Number of jobs from which preparing them during the write saves more than its extra round trips cost."""
_FIRST_PART: Final = 70


class LargeBatch:
    """A batch of jobs. ``prepare`` validates some of them and builds their request."""

    def __init__(self, specs: Sequence[JobSpec], prepare: Callable[[Sequence[JobSpec]], EnqueueRequest]) -> None:
        self._specs = specs
        self._prepare = prepare
        self.items: list[NewDelivery] = []
        """The deliveries prepared so far, one for each job."""
        self.created: list[Job] = []
        """The results if there are no duplicates."""
        self.duplicates: dict[int, EnqueueResult] = {}
        """The ledger's result for each job that already existed, by its index in the batch."""

    def store(self, ledger: Ledger) -> bool:
        """Enqueue all jobs atomically. Return False, with none enqueued, if the ledger needs them in one request."""
        duplicates = ledger.submit_parts(self._parts)
        self.duplicates = duplicates or {}
        return duplicates is not None

    def results(self) -> list[EnqueueResult]:
        """Return the ledger's result for each job. New jobs have no ``seq``."""
        created = (EnqueueResult(0, item.delivery_id, AcceptResult.CREATED) for item in self.items)
        return [self.duplicates.get(index, result) for index, result in enumerate(created)]

    def _parts(self) -> Iterator[EnqueueRequest]:
        """Yield the batch as requests of growing size, so that each is prepared while the ledger writes the last."""
        self.items = []
        while (first := len(self.items)) < len(self._specs):
            # Start small, so that the server starts early. Doubling keeps the number of statements low.
            part = self._prepare(self._specs[first : 2 * first + _FIRST_PART])
            self.items += part.items
            yield part
        self.created = created_jobs(self.items)  # the server is still writing
