"""Adds up the work behind each cause, and ranks the resulting blockers."""

from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from redrive.domain.identity import derive_id
from redrive.health.blockers.causes import Cause, CauseScope, limit_scope_of, sole_tenant
from redrive.health.blockers.records import (
    BlockerCode,
    BlockerSeverity,
    BlockerTotal,
    HealthReport,
    WorkBlocker,
    is_expected_failure,
)
from redrive.ledger.limits.scope_names import ScopeFormatter
from redrive.ledger.records import Count

_SEVERITY_RANKS: Final = {severity: rank for rank, severity in enumerate((*BlockerSeverity, None))}
_TOTAL_STOPS: Final = (BlockerCode.LEDGER_COPIED, BlockerCode.NO_WORKER, BlockerCode.PAUSED)
_CODE_RANKS: Final = {code: rank for rank, code in enumerate(BlockerCode)}


@dataclass(slots=True)
class _Entry:
    cause: Cause
    delivery: str | None
    waiting: int = 0
    more: bool = False
    tenants: set[str] = field(default_factory=set)

    @property
    def severity(self) -> BlockerSeverity:
        return self.cause.severity or BlockerSeverity.INFO


class BlockerList:
    """The causes that have been found so far. The listed destinations are loaded into ``names`` in one query."""

    def __init__(self, now: int, names: ScopeFormatter | None = None) -> None:
        self._now, self._names = now, names
        self._entries: dict[tuple[BlockerCode, CauseScope, str], _Entry] = {}

    def add(self, cause: Cause, waiting: Count, delivery: str | None = None, tenants: Iterable[str] = ()) -> None:
        """Add work to a cause. Its most severe and then oldest occurrence supplies the wording and the example."""
        entry = self._entries.setdefault((cause.code, cause.scope, cause.detail), _Entry(cause, delivery))
        if _urgency(cause) < _urgency(entry.cause):
            is_lasting = cause.is_lasting or (entry.cause.is_lasting and cause.severity is not BlockerSeverity.INCIDENT)
            entry.cause, entry.delivery = cause._replace(is_lasting=is_lasting), delivery or entry.delivery
        entry.waiting += waiting.count
        entry.tenants.update(tenants)
        entry.more |= waiting.more

    def has(self, cause: Cause) -> bool:
        """Return whether work has been added to a cause."""
        return (cause.code, cause.scope, cause.detail) in self._entries

    def report(
        self, limit: int, *, complete: bool = True, incidents_only: bool = False, with_lasting: bool = False
    ) -> HealthReport:
        """Return the first ``limit`` blockers, and the totals of all. Ordinary waits are left out."""
        entries = [entry for entry in self._entries.values() if entry.cause.severity is not None]
        entries.sort(key=lambda entry: (-entry.waiting, entry.cause.since_at, entry.cause.scope.name))
        turns = Counter[tuple[BlockerCode, BlockerSeverity, str]]()

        def rank(entry: _Entry) -> tuple[int, int, bool, int]:
            turns[_kind(entry)] += 1
            code = entry.cause.code
            stops_everything = code in _TOTAL_STOPS and entry.cause.scope.kind == "all"
            return _SEVERITY_RANKS[entry.severity], turns[_kind(entry)], not stops_everything, _CODE_RANKS[code]

        entries.sort(key=rank)
        listed = [
            entry
            for entry in entries[:limit]
            if (with_lasting if entry.cause.is_lasting else entry.severity is BlockerSeverity.INCIDENT)
            or not incidents_only
            or is_expected_failure(entry.cause.code, entry.severity, entry.cause.scope.kind)
        ]
        if self._names is not None:
            self._names.load(
                limit_scope_of(entry.cause.scope) for entry in listed if entry.cause.scope.kind == "destination"
            )
        return HealthReport(
            now_at=self._now,
            healthy=all(entry.severity is BlockerSeverity.INFO for entry in entries),
            complete=complete,
            totals=self._totals(entries),
            blockers=tuple(map(self._describe, listed)),
        )

    def _totals(self, entries: list[_Entry]) -> tuple[BlockerTotal, ...]:
        by_kind = defaultdict(list)
        for entry in entries:
            by_kind[_kind(entry)].append(entry)
        return tuple(
            BlockerTotal(
                *kind,
                blockers=len(members),
                waiting=Count(sum(entry.waiting for entry in members), any(entry.more for entry in members)),
                since_at=min(self._now, *(entry.cause.since_at for entry in members)),
            )
            for kind, members in by_kind.items()
        )

    def _describe(self, entry: _Entry) -> WorkBlocker:
        cause, scope, words = entry.cause, entry.cause.scope, entry.cause.describe()
        raw_id = derive_id("blocker", cause.code.value, scope.kind, scope.name, scope.tenant or "", cause.detail)
        names_tenant = cause.code is BlockerCode.HANGING or cause.code.is_failure
        return WorkBlocker(
            id=f"blk_{raw_id[:8].hex()}",
            code=cause.code,
            severity=entry.severity,
            scope=scope.kind,
            name=scope.name,
            tenant=scope.tenant or (sole_tenant(entry.tenants) if names_tenant else None),
            since_at=min(cause.since_at, self._now),
            waiting=Count(entry.waiting, entry.more),
            summary=words.summary,
            remedy=words.remedy,
            command=words.command,
            delivery=entry.delivery,
            last_died_at=cause.last_died_at,
        )


def _urgency(cause: Cause) -> tuple[int, bool, int]:
    return _SEVERITY_RANKS[cause.severity], not cause.is_lasting, cause.since_at


def _kind(entry: _Entry) -> tuple[BlockerCode, BlockerSeverity, str]:
    return entry.cause.code, entry.severity, entry.cause.scope.kind
