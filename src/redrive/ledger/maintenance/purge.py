"""Ledger retention: delete old finished deliveries and keep a tombstone of each keyed one for deduplication.

Each delivery is deleted atomically, and never while it is unfinished or has an open dead letter. A read-only scan
visits deliveries in enqueue order, one span (range of seqs) at a time. Expired deliveries are deleted in short
transactions that neither lock active rows nor wait for locks. The ledger stores the earliest finish time left in each
span, so later runs scan only spans with expired deliveries. If a run is killed, the next run continues its work.
"""

import contextlib
import json
import time
from collections.abc import Callable, Generator, Iterable, Iterator
from itertools import takewhile
from typing import Final

from redrive.domain.delivery import Disposition
from redrive.domain.units import DAY
from redrive.errors import InvalidInput, RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.batches import purge_batches
from redrive.ledger.maintenance.deletion import delete_deliveries, delete_events, run_purge
from redrive.ledger.maintenance.records import RecordPurge
from redrive.ledger.maintenance.stacks import purge_stacks
from redrive.ledger.statements import ledger_now, prefer_index_scans, sql
from redrive.ledger.tables import schedules, tenant_schedules
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.location import require_original
from redrive.ledger.tables.retention import FINAL_STATES, PurgeCounts, RetentionRules
from redrive.ledger.tx import Row, Tx, int_array

CHUNK_SIZE: Final = 500
"""Default number of deliveries or tombstones deleted per transaction."""
PURGED: Final = "retention.purged"
"""Audit action for a purge that deleted something. The target is ``ledger``, and ``after`` has the counts."""

_SPAN: Final = 2000
_MAX_TRANSACTION_US: Final = DAY
"""Minimum age of a span before its summary is stored. No producer's transaction is assumed to stay open this long."""
_MAX_BIGINT: Final = 2**63 - 1
_NEVER: Final = -1


def purge(
    ledger: Ledger,
    rules: RetentionRules,
    *,
    actor: str = "redrive",
    chunk: int | None = None,
    limit: int | None = None,
    dry_run: bool = False,
    between: Callable[[float], bool] | None = None,
    reason: str | None = None,
) -> PurgeCounts:
    """Delete up to ``limit`` expired deliveries and up to ``limit`` expired tombstones.

    Blocks, and is safe on a live ledger. Concurrent runs share the work. Each transaction deletes up to ``chunk``
    deliveries (default :data:`CHUNK_SIZE`). ``between`` is called after each transaction with its duration in seconds,
    and can return False to stop the run. A run that deletes anything adds one audit entry for ``actor``. With
    ``dry_run``, nothing is written.

    Raises :class:`InvalidInput` if ``chunk`` or ``limit`` is less than 1.
    """
    chunk = CHUNK_SIZE if chunk is None else chunk
    if chunk < 1 or (limit is not None and limit < 1):
        raise InvalidInput("chunk and limit must be 1 or more", param="chunk" if chunk < 1 else "limit")
    if not dry_run:
        require_original(ledger)
    run = _PurgeRun(ledger, rules, chunk, _MAX_BIGINT if limit is None else limit, dry_run)
    with contextlib.closing(_audited_steps(run, actor, reason)) as steps:
        step_started_at = time.monotonic()
        for _ in steps:
            if between is not None and not between(time.monotonic() - step_started_at):
                break
            step_started_at = time.monotonic()
    return run.purged()


def purge_in_steps(ledger: Ledger, rules: RetentionRules) -> Generator[None]:
    """Run :func:`purge` one transaction at a time. Closing the generator stops the run, and audits it."""
    require_original(ledger)
    yield from _audited_steps(_PurgeRun(ledger, rules, CHUNK_SIZE, _MAX_BIGINT, False), "redrive", None)


def _audited_steps(run: _PurgeRun, actor: str, reason: str | None) -> Generator[None]:
    started_at = time.monotonic()
    try:
        yield from run.steps()
    except GeneratorExit:
        run.has_more = True
    except Exception:
        with contextlib.suppress(RedriveError):  # do not mask the original error
            _audit_purge(run, actor, reason, time.monotonic() - started_at)
        raise
    _audit_purge(run, actor, reason, time.monotonic() - started_at)


def _audit_purge(run: _PurgeRun, actor: str, reason: str | None, duration_s: float) -> None:
    """Write an audit entry for a purge run, unless it deleted nothing.

    The entry has the counts, retention rules, duration and number of deliveries kept for open dead letters.
    """
    result, cutoff = run.purged(), run.cutoffs[Disposition.DEAD]
    if not result.anything or result.dry_run:
        return
    counts = {name: count for name, count in result.as_dict().items() if not isinstance(count, bool)}
    held_count = run.ledger.peek_sync(lambda tx: tx.rows(sql("retention_held"), (cutoff,)))[0][0]
    details = {**counts, "rules": str(run.rules), "held": held_count, "duration_us": int(duration_s * 1e6)}
    details_json = json.dumps(details, separators=(",", ":"))
    run.ledger.transact_sync(
        lambda tx, now: append_audit(tx, now, actor, PURGED, "ledger", reason, None, details_json), "purge"
    )


class _PurgeRun:
    """One purge run. Each step is a transaction that leaves the ledger consistent, so another run can continue."""

    def __init__(self, ledger: Ledger, rules: RetentionRules, chunk: int, limit: int, dry_run: bool) -> None:
        self.ledger = ledger
        self.rules = rules
        self.chunk = chunk
        self.remaining = self.left_tombstones = limit
        """How many more deliveries, and how many more tombstones (IDs kept for deduplication), this run may delete."""
        self.dry_run = dry_run
        self.has_more = False
        self.counts = dict.fromkeys(FINAL_STATES, 0)
        # The numbers of deleted event payloads, delivery tombstones and event tombstones.
        self.events = self.identities_forgotten = self.events_forgotten = 0
        # Earlier runs have finished with events up to ``event_after``, and indexed deliveries up to ``frontier``.
        self.now, self.event_after, self.frontier = ledger.read_sync(self._read_cursors)
        self.cutoffs = {state: self._cutoff(rules.of(state)) for state in FINAL_STATES}
        self.latest_cutoff = self._cutoff(rules.shortest)
        """Latest enqueue time that an expired delivery can have."""
        self.records = RecordPurge(ledger, rules, self.now, chunk, dry_run=dry_run)

    def _read_cursors(self, tx: Tx) -> tuple[int, int, int]:
        """Return the ledger time, and the last event and delivery sequence numbers that earlier purges saved."""
        _, event_after, _, _, frontier, _ = tx.rows(sql("retention_state"))[0]
        return ledger_now(tx, self.ledger.estimate()), event_after, frontier

    def _cutoff(self, retention_us: int | None) -> int:
        return _NEVER if retention_us is None else self.now - retention_us

    def purged(self) -> PurgeCounts:
        return PurgeCounts(
            **{state.label: count for state, count in self.counts.items()},
            events=self.events,
            identities_forgotten=self.identities_forgotten,
            events_forgotten=self.events_forgotten,
            more=self.has_more,
            dry_run=self.dry_run,
            **self.records.counts,
        )

    def steps(self) -> Iterator[None]:
        """Run the purge, yielding between transactions so that the caller can pause or stop.

        Deliveries go first, scanned in ranges (spans). Then come unused events, tombstones (IDs kept for
        deduplication), schedule history and other old records.
        """
        if self.rules.shortest is not None:
            yield from self._purge_known_spans()
            yield from self._purge_new_spans()
        if self.rules.delivered is not None and not self.dry_run:
            yield from self._purge_unused_events()
        if self.rules.identity is not None:
            yield from self._purge_tombstones()
            yield from self._purge_schedule_history()
        if self.rules.delivered is not None and not self.has_more:
            yield from self.records.steps()
        if self.rules.removed_endpoints is not None and not self.has_more:
            yield from self.records.purge_removed_endpoints(self._cutoff(self.rules.removed_endpoints))
        if self.rules.delivered is not None and not (self.has_more or self.dry_run):
            closed_by, purged_by = self.cutoffs[Disposition.DELIVERED], self._cutoff(self.rules.identity)
            yield from purge_batches(self.ledger, closed_by, purged_by, self.chunk)
            statement = sql("purge_jobless_celery_states")
            while self._write(lambda tx, now: tx.run(statement, (closed_by, self.chunk))) == self.chunk:
                yield
        if self.rules.shortest is not None and not (self.has_more or self.dry_run):
            yield from purge_stacks(self.ledger, self.now)

    # Deliveries.

    def _purge_known_spans(self) -> Iterator[None]:
        """Revisit the ranges of deliveries (spans) saved by earlier purges, and delete those that have expired.

        A span's record is updated if any of its deliveries remain, and deleted otherwise.
        """
        cutoffs = (*(self.cutoffs[state] for state in FINAL_STATES), self.latest_cutoff)
        for after_seq, last_seq in self.ledger.read_sync(lambda tx: tx.rows(sql("retention_due"), cutoffs)):
            if self.remaining <= 0:
                self.has_more = True
                return
            span = _Span(self, after_seq, self._scan(after_seq, last_seq, _MAX_BIGINT))
            yield from span.delete_expired()
            if not self.dry_run:
                row = span.summary(last_seq)
                statement = sql("retention_span_update" if span.stay else "retention_span_delete")
                self._write(lambda tx, now: tx.run(statement, row if span.stay else row[:2]))  # noqa: B023 - run at once
                yield

    def _purge_new_spans(self) -> Iterator[None]:
        """Delete expired deliveries beyond the ranges (spans) that earlier purges saved, a page at a time.

        A full page of old deliveries is saved as a span, so that later purges rescan it only when necessary.
        """
        after_seq, should_save_span = self.frontier, not self.dry_run
        while True:
            if self.remaining <= 0:
                self.has_more = True
                return
            rows = self._scan(after_seq, _MAX_BIGINT, _SPAN)
            old_rows = [row for row in rows if row[2] <= self.latest_cutoff]
            span = _Span(self, after_seq, old_rows)
            yield from span.delete_expired()
            if not self._should_continue([row[2] for row in rows], self.latest_cutoff):
                return
            after_seq = rows[-1][0]
            should_save_span = (
                should_save_span
                and len(old_rows) == _SPAN
                and max(row[2] for row in old_rows) <= self.now - _MAX_TRANSACTION_US
            )
            if should_save_span:
                row = span.summary(after_seq)
                # If a concurrent run has stored a span with different bounds, let it store the following spans too.
                should_save_span = self._write(lambda tx, now: tx.run(sql("retention_span_insert"), row)) > 0  # noqa: B023
                yield

    def _should_continue(self, enqueue_times: list[int], cutoff: int) -> bool:
        """Return whether to scan another page, given the enqueue times in this page.

        The scan stops at a partial page or a page of only recent rows. A future timestamp comes from a clock that was
        ahead and says nothing about later rows.
        """
        return len(enqueue_times) == _SPAN and any(at <= cutoff or at > self.now for at in enqueue_times)

    def _scan(self, after_seq: int, last_seq: int, limit: int) -> list[Row]:
        """Read (seq, state, enqueue time, has an open dead letter, finish time) for a range of deliveries."""

        def query(tx: Tx) -> list[Row]:
            prefer_index_scans(tx)
            return tx.rows(sql("retention_look"), (after_seq, last_seq, limit))

        return self.ledger.read_sync(query)

    def _write(self, operation: Callable[[Tx, int], int]) -> int:
        return self.ledger.transact_sync(operation, "purge")

    def delete_deliveries(self, expired: list[tuple[int, Disposition]]) -> set[int]:
        """Delete deliveries in one transaction and return the seqs actually deleted."""
        expected_states = dict(expired)

        def operation(tx: Tx, now: int) -> tuple[list[Row], int]:
            locked = tx.rows(sql("purge_lock"), (int_array(tx, expected_states),))
            rows = [row for row in locked if row[1] == expected_states[row[0]]]
            return rows, delete_deliveries(tx, now, [row[0] for row in rows]) if rows else 0

        deletable, purged_events = run_purge(self.ledger, operation)
        for _, disposition, _ in deletable:
            self.counts[Disposition(disposition)] += 1
        self.events += purged_events
        self.remaining -= len(deletable)
        return {row[0] for row in deletable}

    # Events and tombstones.

    def _purge_unused_events(self) -> Iterator[None]:
        """Delete the payloads of expired events without deliveries. Later runs start at the first unexpired event.

        ``scanned_to`` is the last event that this run has read, and ``cursor`` is the position saved for later runs.
        The scan stops if a concurrent run moves that position.
        """
        scanned_to = cursor = self.event_after
        cutoff = min(self.cutoffs[Disposition.DELIVERED], self.now - _MAX_TRANSACTION_US)
        while True:
            rows = self.ledger.read_sync(lambda tx, after=scanned_to: tx.rows(sql("retention_events"), (after, _SPAN)))  # type: ignore[misc]
            old_cursor = cursor
            expired_events = [number for number, at, has_payload in rows if has_payload and at <= cutoff]
            # Numbers are not in time order, so keep the cursor before the first unexpired event.
            if scanned_to == cursor:
                cursor = max((row[0] for row in takewhile(lambda row: row[1] <= cutoff, rows)), default=cursor)
            if expired_events or cursor > old_cursor:
                owns_cursor = self._delete_event_payloads(expired_events, old_cursor, cursor)
                yield
                if not owns_cursor:
                    return
            if not self._should_continue([row[1] for row in rows], cutoff):
                return
            scanned_to = rows[-1][0]

    def _delete_event_payloads(self, events: list[int], old_cursor: int, new_cursor: int) -> bool:
        """Delete the payloads of events without deliveries. Return False if another run has moved the cursor."""

        def operation(tx: Tx, now: int) -> tuple[int, int]:
            return delete_events(tx, now, events), tx.run(sql("retention_events_passed"), (old_cursor, new_cursor))

        purged_count, moved_count = run_purge(self.ledger, operation)
        self.events += purged_count
        return moved_count > 0

    def _purge_tombstones(self) -> Iterator[None]:
        """Delete the expired IDs that purged deliveries and events left behind for deduplication, in batches."""
        cutoff = self._cutoff(self.rules.identity)
        if self.dry_run:
            row = self.ledger.read_sync(lambda tx: tx.rows(sql("retention_tombstones"), (cutoff,)))[0]
            self.identities_forgotten, self.events_forgotten = row
            return
        for statement in ("forget_identities", "forget_events"):
            while True:
                if self.left_tombstones <= 0:
                    self.has_more = True
                    return
                batch_size = min(self.chunk, self.left_tombstones)
                deleted_count = self._delete_tombstones(statement, cutoff, batch_size)
                self.left_tombstones -= deleted_count
                if statement == "forget_identities":
                    self.identities_forgotten += deleted_count
                else:
                    self.events_forgotten += deleted_count
                if deleted_count:
                    yield
                if deleted_count < batch_size:
                    break
        while self._write(lambda tx, now: tx.run(sql("purge_message_tombstones"), (cutoff, self.chunk))) == self.chunk:
            yield

    def _purge_schedule_history(self) -> Iterator[None]:
        """Delete schedule run history that is older than the tombstone retention period."""
        cutoff = self._cutoff(self.rules.identity)
        schedule_names = [] if self.dry_run else self.ledger.read_sync(schedules.names_with_history)
        for name in schedule_names:
            while self._write(lambda tx, now: schedules.delete_history(tx, name, cutoff, self.chunk)) == self.chunk:  # noqa: B023
                yield
        while not self.dry_run and (
            self._write(lambda tx, now: tenant_schedules.delete_history(tx, cutoff, self.chunk)) == self.chunk
        ):
            yield

    def _delete_tombstones(self, statement: str, cutoff: int, limit: int) -> int:
        """Delete up to ``limit`` expired tombstones, the IDs kept for deduplication, and return the number deleted."""

        def operation(tx: Tx, now: int) -> int:
            deleted_rows = tx.rows(sql(statement), (cutoff, limit))
            if deleted_rows and statement == "forget_identities":
                # For deliveries, record the newest deleted tombstone and drop any details imported from a broker.
                tx.run(sql("retention_count"), (0, max(row[0] for row in deleted_rows)))
                tx.run(sql("foreign_forget"), (int_array(tx, (row[1] for row in deleted_rows)), 1))
            return len(deleted_rows)

        return run_purge(self.ledger, operation)


class _Span:
    """A scanned range of deliveries, split into those to delete and those to keep."""

    def __init__(self, run: _PurgeRun, after: int, rows: Iterable[Row]) -> None:
        """Sort a scanned range of deliveries into those past their retention period and those that must stay."""
        self._run = run
        self._after_seq = after
        self.stay = False
        """Whether any delivery remains in this range, so that a later purge must revisit it."""
        self._has_unfinished = 0
        """1 if any delivery is unfinished or has an open dead letter."""
        self._oldest_kept_at: dict[Disposition, int] = {}
        self._expired: list[tuple[int, Disposition, int]] = []
        for seq, disposition, _, is_open, ended_at in rows:
            if ended_at is None or is_open:
                self.stay, self._has_unfinished = True, 1
                continue
            final_state = Disposition(disposition)
            if ended_at <= run.cutoffs[final_state]:
                self._expired.append((seq, final_state, ended_at))
            else:
                self._keep(final_state, ended_at)

    def _keep(self, final_state: Disposition, ended_at: int) -> None:
        """Note that a finished delivery stays in this range, tracking the oldest end time for each final state."""
        self.stay = True
        self._oldest_kept_at[final_state] = min(ended_at, self._oldest_kept_at.get(final_state, ended_at))

    def delete_expired(self) -> Iterator[None]:
        """Delete expired deliveries up to the run's limit, yielding after each transaction."""
        run, expired = self._run, self._expired
        if run.dry_run:
            for _, state, _ in expired[: run.remaining]:
                run.counts[state] += 1
            run.has_more = run.has_more or len(expired) > run.remaining
            run.remaining -= min(len(expired), run.remaining)
            return
        while expired and run.remaining > 0:
            batch, expired = expired[: min(run.chunk, run.remaining)], expired[min(run.chunk, run.remaining) :]
            deleted_seqs = run.delete_deliveries([(seq, state) for seq, state, _ in batch])
            for seq, state, ended_at in batch:
                if seq not in deleted_seqs:
                    self._keep(state, ended_at)  # locked or changed, so leave it for the next run
            yield
        for _, state, ended_at in expired:
            self._keep(state, ended_at)
            run.has_more = True

    def summary(self, last: int) -> tuple[int | None, ...]:
        """Build the row that records this scanned range's bounds, unfinished work and oldest remaining deliveries."""
        return (
            self._after_seq,
            last,
            self._run.now,
            self._has_unfinished,
            *(self._oldest_kept_at.get(state) for state in FINAL_STATES),
        )
