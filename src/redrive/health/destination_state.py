"""A destination's health level, from its settings, pause, circuit breaker and current failures."""

import enum
import json
from collections.abc import Iterable
from typing import Final, NamedTuple

from redrive.health.destination_health import ResponseSummary
from redrive.health.failures.records import DestinationFailures, FailureState
from redrive.health.situation import HealthLevel
from redrive.ledger.records import PauseView
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

Health = tuple[HealthLevel, int | None, int | None, str | None]
"""A health level, its start and end times, and its reason."""


class DestinationStatus(enum.StrEnum):
    """The status under which a destination is listed. Unlike the health level, it considers the backlog."""

    FAILING = "failing"
    RATE_LIMITED = "rate_limited"
    PAUSED = "paused"
    DISABLED = "disabled"
    RETRYING = "retrying"
    """The destination is not failing, but has deliveries in backoff."""
    UNASSESSED = "unassessed"
    HEALTHY = "healthy"


_LEVEL_STATUSES: Final = {
    HealthLevel.FAILS: DestinationStatus.FAILING,
    HealthLevel.BREAKER: DestinationStatus.FAILING,
    HealthLevel.DISABLED: DestinationStatus.DISABLED,
    HealthLevel.PAUSED: DestinationStatus.PAUSED,
    HealthLevel.BLOCKED: DestinationStatus.RATE_LIMITED,
}


class RegisteredDestination(NamedTuple):
    """A destination without its settings: a row of ``overview_destinations``."""

    destination_id: str
    tenant: str
    name: str
    enabled: int
    updated_at: int
    disabled_at: int | None
    disabled_why: str | None
    probe_at: int | None


class DestinationBlock(NamedTuple):
    """A destination's circuit breaker and rate-limiting state: a row of ``overview_blocked``."""

    breaker: int
    breaker_since_at: int | None
    breaker_until_at: int
    blocked_at: int | None
    blocked_until_at: int
    blocked_why: str | None


def read_destinations(tx: Tx, tenant: str | None, only: str | None) -> dict[str, RegisteredDestination]:
    """Return the registered destinations of one tenant or of all by ID. With ``only``, return at most that one."""
    if only is not None:
        rows = [row for row in tx.rows(sql("overview_destination"), (only,)) if tenant in (None, row[1])]
    elif tenant is not None:
        rows = list(tx.rows(sql("overview_destinations_tenant"), (tenant,)))
    else:
        rows = list(tx.rows(sql("overview_destinations")))
    return {row[0]: RegisteredDestination._make(row) for row in rows}


def read_notable_destinations(tx: Tx, destination_ids: Iterable[str]) -> dict[str, RegisteredDestination]:
    """Return the registered destinations that are disabled or have one of the IDs."""
    rows = tx.rows(sql("overview_destinations_among"), (json.dumps(list(destination_ids)),))
    return {row[0]: RegisteredDestination._make(row) for row in rows}


def read_blocks(tx: Tx, now: int, tenant: str | None) -> dict[str, DestinationBlock]:
    """Return the blocks of all destinations, or of a tenant's registered ones."""
    if tenant is None:
        rows = tx.rows(sql("overview_blocked"), (now,))
    else:
        rows = tx.rows(sql("overview_blocked_tenant"), (now, tenant))
    return {row[0]: DestinationBlock._make(row[1:]) for row in rows}


def classify_health(
    now: int,
    row: RegisteredDestination | None,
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


def classify_status(level: HealthLevel, backoff: int, *, assessed: bool) -> DestinationStatus:
    """Return a destination's status. It is healthy only if it was assessed and has no delivery in backoff."""
    if level:
        return _LEVEL_STATUSES[level]
    if backoff:
        return DestinationStatus.RETRYING
    return DestinationStatus.HEALTHY if assessed else DestinationStatus.UNASSESSED


def summarize_failures(failed: DestinationFailures) -> ResponseSummary:
    """Summarize a destination's responses from its failed backlog, without sampling its attempts."""
    return ResponseSummary(0, failed.succeeded_at, failed.last_at, failed.category, failed.status)
