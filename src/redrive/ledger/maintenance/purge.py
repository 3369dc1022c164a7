"""Ledger retention: delete old finished deliveries and keep a tombstone of each for deduplication.

Each delivery is deleted atomically, and never while it is unfinished or has an open dead letter. A read-only scan
visits deliveries in enqueue order, one span (range of seqs) at a time. Expired deliveries are deleted in short
transactions that neither lock active rows nor wait for locks. The ledger stores the earliest finish time left in each
span, so later runs scan only spans with expired deliveries. If a run is killed, the next run continues its work.
"""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Callable, Iterable, Iterator
from itertools import takewhile
from typing import Final

from redrive.domain.delivery import Disposition
from redrive.domain.units import DAY
from redrive.errors import InvalidInput, RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.statements import ledger_now, sql, steady
from redrive.ledger.tables import schedules
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.retention import ENDED, PurgeCounts, RetentionRules
from redrive.ledger.tx import Row, Tx, int_array

CHUNK: Final = 500
"""Default number of deliveries or tombstones deleted per transaction."""
PURGED: Final = "retention.purged"
"""Audit action for a purge that deleted something. The target is ``ledger``, and ``after`` has the counts."""

_SPAN: Final = 2000
_MAX_TRANSACTION_US: Final = DAY
"""Minimum age of a span before its summary is stored. No producer's transaction is assumed to stay open this long."""
_PARTS: Final = (
    "purge_attempt",
    "purge_generation",
    "purge_dead_letter",
    "purge_transition",
    "purge_repeat",
    "purge_repeat_count",
    "purge_pending_key",
    "purge_result",
    "purge_progress",
    "purge_state",
    "purge_delivery",
)
"""The statements that delete a delivery, child rows first."""
_END: Final = 2**63 - 1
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
    deliveries (default :data:`CHUNK`). ``between`` is called after each transaction with its duration in seconds, and
    can return False to stop the run. A run that deletes anything adds one audit entry for ``actor``. With ``dry_run``,
    nothing is written.

    Raises :class:`InvalidInput` if ``chunk`` or ``limit`` is less than 1.
    """
    chunk = CHUNK if chunk is None else chunk
    if chunk < 1 or (limit is not None and limit < 1):
        raise InvalidInput("chunk and limit must be 1 or more", param="chunk" if chunk < 1 else "limit")
    run = _PurgeRun(ledger, rules, chunk, _END if limit is None else limit, dry_run)
    began = first = time.monotonic()
    try:
        for _ in run.steps():
            if between is not None and not between(time.monotonic() - began):
                run.more = True
                break
            began = time.monotonic()
    except Exception:
        with contextlib.suppress(RedriveError):  # do not mask the original error
            _record(run, actor, reason, time.monotonic() - first)
        raise
    _record(run, actor, reason, time.monotonic() - first)
    return run.purged()


def _record(run: _PurgeRun, actor: str, reason: str | None, took_s: float) -> None:
    """Write an audit entry for a purge run, unless it deleted nothing.

    The entry has the counts, retention rules, duration and number of deliveries kept for open dead letters.
    """
    done, cut = run.purged(), run.cuts[Disposition.DEAD]
    if not done.anything or done.dry_run:
        return
    counts = {name: count for name, count in done.as_dict().items() if not isinstance(count, bool)}
    held = run.ledger.peek_sync(lambda tx: tx.rows(sql("retention_held"), (cut,)))[0][0]
    told = {**counts, "rules": str(run.rules), "held": held, "duration_us": int(took_s * 1e6)}
    after = json.dumps(told, separators=(",", ":"))
    run.ledger.transact_sync(
        lambda tx, now: append_audit(tx, now, actor, PURGED, "ledger", reason, None, after), "purge"
    )


class _PurgeRun:
    """One purge run. Each step is a transaction that leaves the ledger consistent, so another run can continue."""

    def __init__(self, ledger: Ledger, rules: RetentionRules, chunk: int, limit: int, dry_run: bool) -> None:
        self.ledger = ledger
        self.rules = rules
        self.chunk = chunk
        self.left = self.left_tombstones = limit
        self.dry_run = dry_run
        self.more = False
        self.counts = dict.fromkeys(ENDED, 0)
        self.events = self.identities_forgotten = self.events_forgotten = 0
        self.now, self.event_after, self.frontier = ledger.read_sync(self._begin)
        self.cuts = {d: self._cut(rules.of(d)) for d in ENDED}
        self.youngest = self._cut(rules.shortest)
        """Latest enqueue time that an expired delivery can have."""

    def _begin(self, tx: Tx) -> tuple[int, int, int]:
        _, event_after, _, _, frontier, _ = tx.rows(sql("retention_state"))[0]
        return ledger_now(tx, self.ledger.estimate()), event_after, frontier

    def _cut(self, kept: int | None) -> int:
        return _NEVER if kept is None else self.now - kept

    def purged(self) -> PurgeCounts:
        return PurgeCounts(
            **{d.label: count for d, count in self.counts.items()},
            events=self.events,
            identities_forgotten=self.identities_forgotten,
            events_forgotten=self.events_forgotten,
            more=self.more,
            dry_run=self.dry_run,
        )

    def steps(self) -> Iterator[None]:
        if self.rules.shortest is not None:
            yield from self._known_spans()
            yield from self._new_spans()
        if self.rules.delivered is not None and not self.dry_run:
            yield from self._lone_events()
        if self.rules.identity is not None:
            yield from self._tombstones()
            yield from self._due_times()

    # Deliveries.

    def _known_spans(self) -> Iterator[None]:
        cuts = (*(self.cuts[d] for d in ENDED), self.youngest)
        for after, last in self.ledger.read_sync(lambda tx: tx.rows(sql("retention_due"), cuts)):
            if self.left <= 0:
                self.more = True
                return
            span = _Span(self, after, self._scan(after, last, _END))
            yield from span.take()
            if not self.dry_run:
                row = span.summary(last)
                known = sql("retention_span_update" if span.stay else "retention_span_delete")
                self._write(lambda tx, now: tx.run(known, row if span.stay else row[:2]))  # noqa: B023 - run at once
                yield

    def _new_spans(self) -> Iterator[None]:
        after, recording = self.frontier, not self.dry_run
        while True:
            if self.left <= 0:
                self.more = True
                return
            rows = self._scan(after, _END, _SPAN)
            due = [row for row in rows if row[2] <= self.youngest]
            span = _Span(self, after, due)
            yield from span.take()
            if not self._should_continue([row[2] for row in rows], self.youngest):
                return
            after = rows[-1][0]
            recording = recording and len(due) == _SPAN and max(row[2] for row in due) <= self.now - _MAX_TRANSACTION_US
            if recording:
                row = span.summary(after)
                # If a concurrent run has stored a span with different bounds, let it store the following spans too.
                recording = self._write(lambda tx, now: tx.run(sql("retention_span_insert"), row)) > 0  # noqa: B023
                yield

    def _should_continue(self, accepted: list[int], cut: int) -> bool:
        """Return whether to scan another page, given the enqueue times in this page.

        The scan stops at a partial page or a page of only recent rows. A future timestamp comes from a clock that was
        ahead and says nothing about later rows.
        """
        return len(accepted) == _SPAN and any(at <= cut or at > self.now for at in accepted)

    def _scan(self, after: int, last: int, limit: int) -> list[Row]:
        def query(tx: Tx) -> list[Row]:
            steady(tx)
            return tx.rows(sql("retention_look"), (after, last, limit))

        return self.ledger.read_sync(query)

    def _write(self, operation: Callable[[Tx, int], int]) -> int:
        return self.ledger.transact_sync(operation, "purge")

    def take(self, expired: list[tuple[int, Disposition]]) -> set[int]:
        """Delete deliveries in one transaction and return the seqs actually deleted."""
        looked = dict(expired)
        found: list[Row] = []
        emptied = 0

        def operation(tx: Tx, now: int) -> int:
            nonlocal found, emptied
            steady(tx)
            tx.rows(sql("purge_begin"))
            locked = tx.rows(sql("purge_lock"), (int_array(tx, looked),))
            found = [row for row in locked if row[1] == looked[row[0]]]
            emptied = _delete(tx, now, found) if found else 0
            tx.rows(sql("purge_end"))
            return len(found)

        self._write(operation)
        for _, disposition, _ in found:
            self.counts[Disposition(disposition)] += 1
        self.events += emptied
        self.left -= len(found)
        return {row[0] for row in found}

    # Events and tombstones.

    def _lone_events(self) -> Iterator[None]:
        """Delete the payloads of expired events without deliveries. Later runs start at the first unexpired event."""
        looked = passed = self.event_after
        cut = min(self.cuts[Disposition.DELIVERED], self.now - _MAX_TRANSACTION_US)
        while True:
            rows = self.ledger.read_sync(lambda tx, after=looked: tx.rows(sql("retention_events"), (after, _SPAN)))  # type: ignore[misc]
            before, whole = passed, [number for number, at, there in rows if there and at <= cut]
            if looked == passed:  # numbers are not in time order, so keep the cursor before the first unexpired event
                passed = max((row[0] for row in takewhile(lambda row: row[1] <= cut, rows)), default=passed)
            if whole or passed > before:
                alone = self._empty(whole, before, passed)
                yield
                if not alone:
                    return
            if not self._should_continue([row[1] for row in rows], cut):
                return
            looked = rows[-1][0]

    def _empty(self, events: list[int], before: int, passed: int) -> bool:
        """Delete the payloads of events without deliveries. Return False if another run has moved the cursor."""
        emptied = 0

        def operation(tx: Tx, now: int) -> int:
            nonlocal emptied
            steady(tx)
            tx.rows(sql("purge_begin"))
            tx.rows(sql("purge_event_lock"), (int_array(tx, events),))  # a backfill may be adding a delivery
            emptied = tx.run(sql("purge_event"), (int_array(tx, events), now))
            tx.rows(sql("purge_end"))
            return tx.run(sql("retention_events_passed"), (before, passed))

        alone = self._write(operation) > 0
        self.events += emptied
        return alone

    def _tombstones(self) -> Iterator[None]:
        cut = self._cut(self.rules.identity)
        if self.dry_run:
            row = self.ledger.read_sync(lambda tx: tx.rows(sql("retention_tombstones"), (cut,)))[0]
            self.identities_forgotten, self.events_forgotten = row
            return
        for name in ("forget_identities", "forget_events"):
            while True:
                if self.left_tombstones <= 0:
                    self.more = True
                    return
                want = min(self.chunk, self.left_tombstones)
                gone = self._forget(name, cut, want)
                self.left_tombstones -= gone
                if name == "forget_identities":
                    self.identities_forgotten += gone
                else:
                    self.events_forgotten += gone
                if gone:
                    yield
                if gone < want:
                    break

    def _due_times(self) -> Iterator[None]:
        """Delete schedule run history that is older than the tombstone retention period."""
        cut = self._cut(self.rules.identity)
        known = [] if self.dry_run else self.ledger.read_sync(schedules.with_history)
        for name in known:
            while self._write(lambda tx, now: schedules.forget(tx, name, cut, self.chunk)) == self.chunk:  # noqa: B023
                yield

    def _forget(self, name: str, cut: int, want: int) -> int:
        def operation(tx: Tx, now: int) -> int:
            steady(tx)
            tx.rows(sql("purge_begin"))
            gone = tx.rows(sql(name), (cut, want))
            if gone and name == "forget_identities":
                tx.run(sql("retention_count"), (0, max(row[0] for row in gone)))
                tx.run(sql("foreign_forget"), (int_array(tx, (row[1] for row in gone)),))
            tx.rows(sql("purge_end"))
            return len(gone)

        return self._write(operation)


class _Span:
    """A scanned range of deliveries, split into those to delete and those to keep."""

    def __init__(self, run: _PurgeRun, after: int, rows: Iterable[Row]) -> None:
        self._run = run
        self._after = after
        self.stay = False
        self._unfinished = 0
        self._oldest: dict[Disposition, int] = {}
        self._expired: list[tuple[int, Disposition, int]] = []
        for seq, disposition, _, is_open, ended_at in rows:
            if ended_at is None or is_open:
                self.stay, self._unfinished = True, 1
                continue
            end = Disposition(disposition)
            if ended_at <= run.cuts[end]:
                self._expired.append((seq, end, ended_at))
            else:
                self._keep(end, ended_at)

    def _keep(self, end: Disposition, ended_at: int) -> None:
        self.stay = True
        self._oldest[end] = min(ended_at, self._oldest.get(end, ended_at))

    def take(self) -> Iterator[None]:
        """Delete expired deliveries up to the run's limit, yielding after each transaction."""
        run, expired = self._run, self._expired
        if run.dry_run:
            for _, end, _ in expired[: run.left]:
                run.counts[end] += 1
            run.more = run.more or len(expired) > run.left
            run.left -= min(len(expired), run.left)
            return
        while expired and run.left > 0:
            part, expired = expired[: min(run.chunk, run.left)], expired[min(run.chunk, run.left) :]
            taken = run.take([(seq, end) for seq, end, _ in part])
            for seq, end, ended_at in part:
                if seq not in taken:
                    self._keep(end, ended_at)  # locked or changed, so leave it for the next run
            yield
        for _, end, ended_at in expired:
            self._keep(end, ended_at)
            run.more = True

    def summary(self, last: int) -> tuple[int | None, ...]:
        """Build the row that records this scanned range's bounds, unfinished work and oldest remaining deliveries."""
        return (self._after, last, self._run.now, self._unfinished, *(self._oldest.get(end) for end in ENDED))


def _delete(tx: Tx, now: int, found: list[Row]) -> int:
    """Replace deliveries with tombstones and return the number of event payloads deleted."""
    seqs = int_array(tx, (row[0] for row in found))
    events = {row[2] for row in found if row[2] is not None}
    shared = int_array(tx, sorted(events))
    if events:
        tx.rows(sql("purge_event_lock"), (shared,))
    tx.run(sql("purge_identity"), (seqs, now))
    for name in _PARTS:
        tx.run(sql(name), (seqs,))
    emptied = tx.run(sql("purge_event"), (shared, now)) if events else 0
    tx.run(sql("retention_count"), (len(found), 0))
    return emptied
