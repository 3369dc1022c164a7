"""A destination's health level, from its settings, pause, circuit breaker and current failures."""

from __future__ import annotations

from typing import NamedTuple

from redrive.insight.destination_health import ResponseSummary
from redrive.insight.failures.records import DestinationFailures, FailureState
from redrive.insight.situation import HealthLevel
from redrive.ledger.records import PauseView
from redrive.ledger.statements import sql
from redrive.ledger.tables.destinations import DestinationRow
from redrive.ledger.tx import Tx

Health = tuple[HealthLevel, int | None, int | None, str | None]
"""A health level, its start and end times, and its reason."""


class DestinationBlock(NamedTuple):
    """A destination's circuit breaker and rate-limiting state: a row of ``overview_blocked``."""

    breaker: int
    breaker_since_at: int | None
    breaker_until_at: int
    blocked_at: int | None
    blocked_until_at: int
    blocked_why: str | None


def read_blocks(tx: Tx, now: int, tenant: str | None) -> dict[str, DestinationBlock]:
    """Return the blocks of all destinations, or of a tenant's registered ones."""
    if tenant is None:
        rows = tx.rows(sql("overview_blocked"), (now,))
    else:
        rows = tx.rows(sql("overview_blocked_tenant"), (now, tenant))
    return {row[0]: DestinationBlock._make(row[1:]) for row in rows}


def classify_health(
    now: int,
    row: DestinationRow | None,
    pause: PauseView | None,
    block: DestinationBlock | None,
    failed: DestinationFailures | None,
) -> Health:
    """Return a destination's health. After a passed test, an open circuit breaker is ignored, as it will close."""
    if row is not None and not row.enabled:
        return HealthLevel.DISABLED, row.disabled_at, row.probe_at, row.disabled_why
    if pause is not None:
        return HealthLevel.PAUSED, pause.paused_at, pause.until_at, f"{pause.actor}: {pause.reason}"
    if block is not None and block.breaker and (failed is None or failed.tested_at is None):
        return HealthLevel.BREAKER, block.breaker_since_at, block.breaker_until_at, None
    if failed is not None and failed.state is FailureState.FAILING:
        return HealthLevel.FAILS, failed.since_at, None, None
    if block is not None and block.blocked_until_at > now:
        return HealthLevel.BLOCKED, block.blocked_at, block.blocked_until_at, block.blocked_why
    return HealthLevel.WORKS, None, None, None


def summarize_failures(failed: DestinationFailures) -> ResponseSummary:
    """Summarize a destination's responses from its failed backlog, without sampling its attempts."""
    failing_since_at = failed.since_at if failed.state is FailureState.FAILING else None
    return ResponseSummary(0, failed.succeeded_at, failing_since_at, failed.last_at, failed.category, failed.status, 0)
