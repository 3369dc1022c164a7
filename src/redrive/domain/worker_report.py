"""What a worker tells the ledger about once a second: figures for breakers, metrics and fairness."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple


class TenantTally(NamedTuple):
    """What one tenant was given since the last report. Times are microseconds."""

    tenant: str
    served: int
    dwell_us: int
    dwell_max_us: int


class DestinationTally(NamedTuple):
    """How attempts at one destination went since the last report: what they say of the destination's health."""

    destination: str
    succeeded: int
    failed: int
    succeeded_started_at: int | None
    """When the last-started of those that succeeded had started, ledger microseconds."""
    failed_started_at: int | None
    refused: int = 0
    """Of those that failed, how many for their credential."""
    throttled: int = 0
    """How many more were answered 429, without a time to come back."""
    longest_us: int = 0
    """How long the longest of them took."""


class EndTally(NamedTuple):
    """Attempts for one handler and destination that ended alike since the last report."""

    handler: str
    destination: str
    outcome: str
    category: str
    attempts: int
    by_duration: Sequence[int] = ()
    """How many fell into each bucket of ``metrics.ATTEMPT_S``; empty where nobody knows how long they took."""
    duplicates: int = 0
    """Of how many the receiver said that it had seen the delivery before."""
    duration_us: int = 0


class AgesLeft(NamedTuple):
    """Deliveries of one handler and policy that succeeded since the last report."""

    handler: str
    policy_version: int
    left_us: Sequence[int]
    """How much of its age budget each had left: its policy says how old it was."""


class WorkerReport(NamedTuple):
    """What a worker did since its last report, about a second ago."""

    tenants: Sequence[TenantTally] = ()
    destinations: Sequence[DestinationTally] = ()
    claims: int = 0
    empty: int = 0
    lock_wait_us: int = 0
    attempts: int = 0
    busy_us: int = 0
    ends: Sequence[EndTally] = ()
    succeeded: Sequence[AgesLeft] = ()
    stuck: Sequence[tuple[str, int]] | None = None
    """Attempts that are running past their timeout, by handler. None leaves the stored counts unchanged."""
