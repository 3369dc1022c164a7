"""Ledger retention of the workers, replays, pauses and removed endpoints that no remaining delivery refers to.

Retry policies are not deleted. A producer's open transaction can refer to one without locking it.
"""

from collections import Counter
from collections.abc import Iterator
from functools import partial
from typing import Final

from redrive.domain.units import DAY, SECOND
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.deletion import run_purge
from redrive.ledger.maintenance.destinations import delete_destination
from redrive.ledger.maintenance.election import try_win_election
from redrive.ledger.maintenance.limit_cleaner import HISTORY_US
from redrive.ledger.statements import sql
from redrive.ledger.tables.retention import RetentionRules
from redrive.ledger.tx import Row, Tx, int_array

_PAGE: Final = 2000
_HEARTBEAT_MARGIN_US: Final = DAY
"""A worker is assumed to claim nothing this long after its last heartbeat."""
_REPORT_DELAY_US: Final = 14 * DAY
"""A task's results are remembered at least this long, because an earlier failure may still be in the broker."""


class RecordPurge:
    """One run over the records that are older than every delivery retention period, and than 90 days."""

    def __init__(self, ledger: Ledger, rules: RetentionRules, now: int, chunk: int, *, dry_run: bool) -> None:
        self._ledger = ledger
        self._now = now
        self._cutoff = now - max(rules.longest, HISTORY_US)
        self._task_cutoff = now - max(rules.longest, _REPORT_DELAY_US)
        self._chunk = chunk
        self._dry_run = dry_run
        self.counts: Counter[str] = Counter()
        """The number of deleted ``workers``, ``replays``, ``pauses`` and ``removed_endpoints``."""

    def steps(self) -> Iterator[None]:
        """Delete the records, yielding after each transaction."""
        yield from self._purge_numbered("pauses", [row[0] for row in self._read("old_pauses", self._cutoff)])
        yield from self._purge_task_results()
        workers = {row[0] for row in self._read("old_workers", self._cutoff)}
        replays = [row[0] for row in self._read("old_replays", self._cutoff)]
        # Looking for references reads every old delivery that is still kept, so do it only once a day.
        if (workers or replays) and (
            self._dry_run or try_win_election(self._ledger, "retention of records", DAY / SECOND)
        ):
            yield from self._purge_replays(replays)
            yield from self._purge_workers(workers)

    def purge_removed_endpoints(self, removed_by: int) -> Iterator[None]:
        """Delete the destinations that were removed by a time and have no deliveries, yielding after each."""
        for (destination_id,) in self._read("old_removed_destinations", removed_by):
            if self._dry_run or run_purge(self._ledger, partial(delete_destination, destination_id=destination_id)):
                self.counts["removed_endpoints"] += 1
            yield

    def _purge_task_results(self) -> Iterator[None]:
        while not self._dry_run and (self._read("task_results_oldest")[0][0] or self._now) <= self._task_cutoff:
            self._delete("purge_task_results", self._task_cutoff, self._chunk)
            yield

    def _purge_replays(self, replays: list[int]) -> Iterator[None]:
        """Delete the given replays and their items in batches, except replays that a delivery still refers to."""
        for replay in replays:
            if self._read("old_replay_used", replay)[0][0]:
                continue
            while not self._dry_run and self._delete("purge_replay_items", replay, self._chunk) == self._chunk:
                yield
            self.counts["replays"] += 1 if self._dry_run else self._delete("purge_replay", replay)
            yield

    def _purge_workers(self, workers: set[int]) -> Iterator[None]:
        """Delete the workers that no delivery names. Only deliveries enqueued before the cutoff can name one."""
        after_seq = 0
        while workers and (page := self._read("old_workers_page", after_seq, _PAGE)):
            # A time in the future comes from a clock that was ahead, and says nothing about later rows.
            if all(self._cutoff + _HEARTBEAT_MARGIN_US < queued_at <= self._now for _, queued_at in page):
                break
            workers -= {row[0] for row in self._read("old_workers_used", after_seq, page[-1][0])}
            after_seq = page[-1][0]
            yield
        yield from self._purge_numbered("workers", sorted(workers))

    def _purge_numbered(self, kind: str, numbers: list[int]) -> Iterator[None]:
        for start in range(0, len(numbers), self._chunk):
            batch = numbers[start : start + self._chunk]
            statement = "purge_workers" if kind == "workers" else "purge_pauses"
            self.counts[kind] += len(batch) if self._dry_run else self._delete(statement, batch, self._cutoff)
            yield

    def _read(self, statement: str, *params: int) -> list[Row]:
        rows: list[Row] = self._ledger.read_sync(lambda tx: tx.rows(sql(statement), params))
        return rows

    def _delete(self, statement: str, *params: int | list[int]) -> int:
        """Run a named DELETE statement in its own transaction, and return the number of deleted rows."""

        def operation(tx: Tx, now: int) -> int:
            values = tuple(int_array(tx, param) if isinstance(param, list) else param for param in params)
            return tx.run(sql(statement), values)

        return run_purge(self._ledger, operation)
