"""The daily digest of the causes that are known and still open, without I/O."""

from collections import Counter
from collections.abc import Container, Sequence
from dataclasses import replace
from typing import Final

from redrive.alerts.notices import DIGEST, AlertNotice, opened_notice
from redrive.domain.identity import derive_id
from redrive.domain.text import plural
from redrive.health.blockers.causes import LASTING_US
from redrive.health.blockers.records import BlockerCode, WorkBlocker
from redrive.hints import current_hints
from redrive.ledger.times import format_iso, format_span

_MAX_LISTED: Final = 20


def digest_notice(
    blockers: Sequence[WorkBlocker], endpoints: Container[str], environment: str, now: int
) -> AlertNotice | None:
    """List the open causes, unless all are so new that a digest would repeat a notice or report a passing failure.

    The codes take turns, each with its newest cause first. Single customers' ``endpoints`` come last.
    """
    turns = Counter[tuple[bool, BlockerCode]]()

    def rank(cause: WorkBlocker) -> tuple[bool, int]:
        kind = cause.name in endpoints, cause.code
        turns[kind] += 1
        return cause.name in endpoints, turns[kind]

    causes = sorted(filter(_is_open_cause, blockers), key=lambda cause: -(cause.last_died_at or cause.since_at))
    causes.sort(key=rank)
    if not causes or now - (since_at := min(cause.since_at for cause in causes)) < LASTING_US:
        return None
    digest_id = "alr_" + derive_id("blocker", "digest", environment, format_iso(now)[:10])[:8].hex()
    return {
        **opened_notice(digest_id, [_with_age(cause, now) for cause in causes], environment, now, listed=_MAX_LISTED),
        "code": DIGEST,
        "summary": f"{plural(len(causes), 'open cause')}, the oldest for {format_span(now - since_at)}",
        "remedy": "resume, recover, cancel or acknowledge this work when there is time; list all causes",
        "command": current_hints().apply("redrive status"),
    }


def _is_open_cause(blocker: WorkBlocker) -> bool:
    """Leave out only an expected cause's retries. The survey describes other causes only if they belong here."""
    return not (blocker.is_expected and blocker.code is BlockerCode.FAILING)


def _with_age(cause: WorkBlocker, now: int) -> WorkBlocker:
    count = f"{cause.waiting} affected, " if cause.waiting.count and cause.code is not BlockerCode.DEAD_LETTERS else ""
    return replace(cause, summary=f"{cause.summary} ({count}for {format_span(now - cause.since_at)})")
