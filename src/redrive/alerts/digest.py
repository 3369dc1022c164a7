"""The daily digest of the causes that are known and still open, without I/O."""

from __future__ import annotations

from collections.abc import Container, Sequence
from dataclasses import replace
from typing import Final

from redrive.alerts.notices import DIGEST, AlertNotice, opened_notice
from redrive.domain.identity import derive_id
from redrive.domain.text import plural
from redrive.domain.units import HOUR
from redrive.hints import current_hints
from redrive.insight.health.records import BlockerCode, BlockerSeverity, WorkBlocker
from redrive.ledger.times import format_iso, format_span

_MIN_AGE_US: Final = 12 * HOUR
"""Age that one cause must have, so that a digest does not merely repeat a notice, or report a passing failure."""
_MAX_LISTED: Final = 20


def digest_notice(
    blockers: Sequence[WorkBlocker], endpoints: Container[str], environment: str, now: int
) -> AlertNotice | None:
    """List the open causes, with single customers' ``endpoints`` last. Return None if there is nothing to say."""
    causes = sorted(filter(_is_open_cause, blockers), key=lambda blocker: blocker.name in endpoints)
    if not causes or now - (since_at := min(cause.since_at for cause in causes)) < _MIN_AGE_US:
        return None
    digest_id = "alr_" + derive_id("blocker", "digest", environment, format_iso(now)[:10])[:8].hex()
    return {
        **opened_notice(digest_id, [_with_age(cause, now) for cause in causes], environment, now, listed=_MAX_LISTED),
        "code": DIGEST,
        "summary": f"{plural(len(causes), 'open cause')}, the oldest for {format_span(now - since_at)}",
        "remedy": "recover, cancel or acknowledge this work when there is time; list all causes",
        "command": current_hints().apply("redrive status"),
    }


def _is_open_cause(blocker: WorkBlocker) -> bool:
    is_expected = blocker.code is BlockerCode.DEAD_LETTERS and blocker.scope != "all"
    return is_expected or blocker.severity is BlockerSeverity.INCIDENT


def _with_age(cause: WorkBlocker, now: int) -> WorkBlocker:
    count = f"{cause.waiting} affected, " if cause.waiting.count and cause.code is not BlockerCode.DEAD_LETTERS else ""
    return replace(cause, summary=f"{cause.summary} ({count}for {format_span(now - cause.since_at)})")
