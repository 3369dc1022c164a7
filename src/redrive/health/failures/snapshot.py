"""Access to the current failures at any backlog size.

A small backlog is surveyed by each reader. For a large one, a worker stores a snapshot, which readers use until it
expires. Without one, they get a survey of part of the backlog, marked as incomplete.
"""

import contextlib
import json
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import fields, replace
from functools import cached_property
from typing import Any, Final

from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import SECOND
from redrive.health.blockers.dead_groups import summarize_old_groups
from redrive.health.blockers.stuck_tenants import StuckReason
from redrive.health.failures.old_letters import count_backlog, write_summaries
from redrive.health.failures.records import (
    AffectedTenant,
    DeadLetterTotal,
    DestinationFailures,
    FailureGroup,
    FailureKind,
    FailureReport,
    FailureState,
    FailureTotal,
    FailureTrend,
)
from redrive.health.failures.survey import (
    MAX_GROUPS,
    FailureSurvey,
    Reader,
    ScanLimits,
    assess_counts,
    fits_limits,
    survey_failures,
)
from redrive.ledger.base import Ledger
from redrive.ledger.limits import pauses
from redrive.ledger.maintenance.election import reopen_election, try_win_election
from redrive.ledger.statements import ledger_now, prefer_index_scans, sql
from redrive.ledger.tx import Tx

LIVE_LIMITS = ScanLimits(failed=2_000, scanned=20_000, groups=500, suspects=50)
TENANT_LIMITS = ScanLimits(failed=5_000, scanned=20_000, groups=500, suspects=1)
WORKER_LIMITS = ScanLimits(failed=1_000_000, scanned=5_000_000, groups=100_000, suspects=20_000)
INTERVAL_S: Final = 10.0
"""Shortest time between two updates of the snapshot."""
_DUTY_CYCLE: Final = 0.15
"""Largest share of the time that is spent on computing snapshots."""
_GRACE_US: Final = 60 * SECOND
"""Time for which a snapshot stays valid after the next one should have been stored."""
_LONGEST_RUN_US: Final = 60 * SECOND
"""Time for which other workers wait for a snapshot that is being computed."""
_JOB: Final = "failures"
_COUNT_JOB: Final = "failures.count"
_REPORT, _DESTINATIONS, _DEAD_LETTERS = "report.3", "destinations.1", "dead_letters.1"
"""The parts of a snapshot. Change the number with the format, since two releases can run side by side."""
_STATES: Final = {state.value: state for state in FailureState}


class CurrentFailures:
    """The current failures as one transaction sees them. The view of one tenant reads only that tenant's deliveries.

    ``visible`` keeps the seqs that the caller may see, if that is not all of them.
    """

    def __init__(
        self,
        tx: Tx,
        now: int,
        tenant: str | None = None,
        visible: Callable[[Tx, Sequence[int]], list[int]] | None = None,
        *,
        with_advice: bool = True,
    ) -> None:
        self._with_advice = with_advice
        self._tx, self._now, self._tenant, self._visible = tx, now, tenant, visible
        self._parts: dict[str, Any] = {}

    @cached_property
    def _live(self) -> FailureSurvey:
        prefer_index_scans(self._tx)
        limits = LIVE_LIMITS if self._tenant is None else TENANT_LIMITS
        return survey_failures(
            lambda query: query(self._tx), self._now, limits, self._tenant, self._visible, with_advice=self._with_advice
        )

    def _stored(self, part: str) -> Any:
        return self._read_part(part) if self._tenant is None and self._visible is None else None

    def _read_part(self, part: str) -> Any:
        if part not in self._parts and None not in self._parts.values():  # the parts are stored and expire together
            rows = self._tx.rows(sql("failure_snapshot_read"), (part, self._now))
            self._parts[part] = json.loads(rows[0][0]) if rows else None
        return self._parts.get(part)

    def report(self, limit: int) -> FailureReport:
        """Return the ``limit`` most urgent groups. Their pauses are current, even in a snapshot."""
        stored = self._stored(_REPORT)
        report = self._live.report if stored is None else _decode_report(stored, limit)
        groups = report.groups[:limit]
        paused = set(map(pauses.limit_scope_of, pauses.list_active(self._tx, self._now))) if groups else set()
        groups = tuple(
            replace(group, paused=True) if paused and _is_paused(group, paused) else group for group in groups
        )
        return replace(report, now_at=self._now, groups=groups)

    def destinations(self) -> tuple[dict[str, DestinationFailures], bool]:
        """Return the failures of each destination, and whether a destination without an entry is known to have none."""
        stored = self.stored_destinations() if self._tenant is None and self._visible is None else None
        return stored or (self._live.destinations, self._live.report.complete)

    def stored_destinations(self) -> tuple[dict[str, DestinationFailures], bool] | None:
        """Return :meth:`destinations` for all tenants from the snapshot, or None if there is no valid snapshot."""
        if (stored := self._read_part(_DESTINATIONS)) is None:
            return None
        rows, complete = stored
        return {name: DestinationFailures(_STATES[row[0]], *row[1:]) for name, row in rows.items()}, complete

    def dead_letters(self) -> tuple[list[DeadLetterTotal], dict[str, int]]:
        """Return the dead-letter totals by handler, tenant and destination, and the number of each that is omitted."""
        if (stored := self._stored(_DEAD_LETTERS)) is None:
            return self._live.dead_letters, self._live.omitted
        return list(map(DeadLetterTotal._make, stored[0])), stored[1]


def _is_paused(group: FailureGroup, paused: set[Gate]) -> bool:
    return not paused.isdisjoint((Gate(GateKind.ALL), group.gate, Gate(GateKind.TENANT, group.tenant or "")))


class _Stopped(Exception):
    """The worker is shutting down."""


def refresh_snapshot(ledger: Ledger, stop: threading.Event) -> bool:
    """Store a snapshot if the backlog is too large for readers to survey, and delete it otherwise.

    One worker at a time does this, in short transactions, so that it holds no old database snapshot. Returns whether
    the backlog is known to need no snapshot.
    """
    threshold = min(LIVE_LIMITS)
    if not ledger.peek_sync(lambda tx: tx.rows(sql("failure_snapshot_needed"), (threshold,)))[0][0]:
        return True
    if not try_win_election(ledger, _JOB, INTERVAL_S):
        return False

    def read[T](query: Callable[[Tx], T]) -> T:
        def run(tx: Tx) -> T:
            prefer_index_scans(tx)
            return query(tx)

        if stop.is_set():
            raise _Stopped
        return ledger.read_sync(run)

    estimate = ledger.estimate()
    with contextlib.suppress(_Stopped):
        now = read(lambda tx: ledger_now(tx, estimate))
        if fits_limits(read, now, LIVE_LIMITS):
            if read(lambda tx: tx.rows(sql("failure_snapshot_any"))):
                ledger.transact_sync(lambda tx, now: tx.run(sql("failure_snapshot_delete")), "maintenance")
            return True
        if try_win_election(ledger, _COUNT_JOB, _LONGEST_RUN_US / SECOND):
            _store_snapshot(ledger, read, now)
        else:
            _add_new_groups(ledger, survey_failures(read, now, LIVE_LIMITS).report)
    return False


def _store_snapshot(ledger: Ledger, read: Reader, as_of: int) -> None:
    """Survey the whole backlog, store the result, and set the time of the next survey."""
    started = time.monotonic()
    try:
        counts, summaries = count_backlog(read, as_of, WORKER_LIMITS)
        if counts is None:
            parts = _encode(survey_failures(read, as_of, WORKER_LIMITS))
        else:
            parts = _encode(assess_counts(read, as_of, WORKER_LIMITS, counts))
        summaries |= read(lambda tx: summarize_old_groups(tx, as_of))
    except _Stopped:
        reopen_election(ledger, _COUNT_JOB)
        raise
    duration_us = int((time.monotonic() - started) * SECOND)
    rest_us = int(duration_us / _DUTY_CYCLE) - duration_us

    def store(tx: Tx, now: int) -> None:
        expires_at = now + rest_us + duration_us + _GRACE_US
        tx.many(sql("failure_snapshot_write"), [(part, as_of, expires_at, body) for part, body in parts.items()])
        write_summaries(tx, as_of, summaries)
        tx.run(sql("failure_snapshot_postpone"), (_COUNT_JOB, now + rest_us - _LONGEST_RUN_US))

    ledger.transact_sync(store, "maintenance")


def _add_new_groups(ledger: Ledger, sample: FailureReport) -> None:
    """Add the active groups of a bounded survey that the snapshot lacks, so that they do not wait for the next one.

    Destination groups are added only if the snapshot lists all active ones, because otherwise they may not be new.
    """
    rows = ledger.read_sync(lambda tx: tx.rows(sql("failure_snapshot_read"), (_REPORT, sample.now_at)))
    if not rows:
        return
    report = _decode_report(json.loads(rows[0][0]), MAX_GROUPS)
    groups = {group.id: group for group in report.groups}
    totals = Counter({(total.kind, total.state): total.groups for total in report.totals})
    lists_all = report.active == sum(group.state.is_active for group in report.groups)
    added = []
    for group in sample.groups:
        known = groups.get(group.id)
        is_counted = known is not None and not known.more and known.state is not FailureState.RETRYING
        if not group.state.is_active or is_counted or (group.kind is FailureKind.DESTINATION and not lists_all):
            continue
        if known is not None:
            totals[known.kind, groups.pop(known.id).state] -= 1
        totals[group.kind, group.state] += 1
        added.append(replace(group, first_seen_at=min(group.first_seen_at, (known or group).first_seen_at)))
    if added:
        report = replace(
            report,
            total=totals.total(),
            totals=tuple(FailureTotal(*key, size) for key, size in totals.items() if size),
            groups=(*added, *groups.values())[:MAX_GROUPS],
        )
        params = (_REPORT, _to_json(report), report.as_of_at)
        ledger.transact_sync(lambda tx, now: tx.run(sql("failure_snapshot_amend"), params), "maintenance")


def _encode(survey: FailureSurvey) -> dict[str, str]:
    parts = {
        _REPORT: survey.report,
        _DESTINATIONS: (survey.destinations, survey.report.complete),
        _DEAD_LETTERS: (survey.dead_letters, survey.omitted),
    }
    return {part: _to_json(value) for part, value in parts.items()}


def _to_json(value: object) -> str:
    return json.dumps(value, separators=(",", ":"), default=_record_fields)


def _record_fields(record: Any) -> dict[str, Any]:
    return {field.name: getattr(record, field.name) for field in fields(record)}


def _decode_report(stored: dict[str, Any], limit: int) -> FailureReport:
    def decode_group(group: dict[str, Any]) -> FailureGroup:
        decoded: dict[str, Any] = dict(
            group,
            kind=FailureKind(group["kind"]),
            state=FailureState(group["state"]),
            trend=FailureTrend(group["trend"]),
            stuck_reason=group["stuck_reason"] and StuckReason(group["stuck_reason"]),
            top_tenants=tuple(AffectedTenant(**tenant) for tenant in group["top_tenants"]),
            event_types=tuple(group["event_types"]),
            series=tuple(group["series"]),
        )
        return FailureGroup(**decoded)

    report: dict[str, Any] = dict(
        stored,
        groups=tuple(map(decode_group, stored["groups"][:limit])),
        totals=tuple(
            FailureTotal(FailureKind(total["kind"]), FailureState(total["state"]), total["groups"])
            for total in stored["totals"]
        ),
    )
    return FailureReport(**report)
