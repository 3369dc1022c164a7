"""Batches over the REST API."""

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from redrive.client.http import Http
from redrive.client.records import decode_record
from redrive.client.remote import remote_service
from redrive.jobs.batches import Batches
from redrive.jobs.producer.batch_results import return_values
from redrive.jobs.producer.job_spec import JobSpec
from redrive.ledger.tables.batches import BatchMember, BatchView, MemberResult
from redrive.process.argument_types import ReportsWrongTypes
from redrive.wire.paths import format_path


class RemoteBatch(ReportsWrongTypes):
    """Blocking client for one :class:`~redrive.Batch`, which documents the attributes and arguments."""

    def __init__(
        self, http: Http, encode: Callable[[JobSpec, str], Any], batch_id: str, tenant: str, *, created: bool = False
    ) -> None:
        self.id = batch_id
        self.tenant = tenant
        self.created = created
        self._http = http
        self._batches = remote_service(Batches, http)
        self._encode = encode

    def add(self, specs: Iterable[JobSpec], *, allow_unknown: bool = False) -> int:
        """Enqueue up to 500 more members atomically, and return the number that were not members already."""
        body = {"jobs": [self._encode(spec, self.tenant) for spec in specs], "allow_unknown": allow_unknown}
        return int(self._http.post(self._path("members"), body, repeat=True)["added"])

    def status(self) -> BatchView:
        """Return the batch's state, its callbacks and the number of members in each state."""
        return self._batches.show(self.id)

    def cancel(self, *, reason: str) -> BatchView:
        """Cancel the batch and its unfinished members, and return its status."""
        return self._batches.cancel(self.id, reason=reason)

    def members(self, state: str | None = None) -> Iterator[BatchMember]:
        """Yield the members in the order in which they were added, or only those in a ``state``."""
        return (decode_record(BatchMember, row) for row in self._http.pages(self._path("members"), state=state))

    def results(self, task: str | None = None, *, only_successful: bool = False) -> Iterator[Any]:
        """Yield the members' JSON return values in order, or only those of the handler named ``task``."""
        return return_values(self._read_results(), task, only_successful)

    def _read_results(self) -> Iterator[MemberResult]:
        after = None
        while True:
            page = self._batches.results(self.id, after=after, limit=100)
            yield from page.items
            if (after := page.next) is None:
                return

    def _path(self, collection: str) -> str:
        return format_path("/batches/{batch}/" + collection, batch=self.id)
