"""The handlers that have stalled attempts, according to the running workers."""

from __future__ import annotations

import shlex
from collections import Counter
from typing import NamedTuple

from redrive.domain.hangs import AttemptActivity
from redrive.ledger.tables.stuck import ReportedAttempt, read_reports
from redrive.ledger.tx import Tx


class Hang(NamedTuple):
    """One handler's stalled attempts. Workers of 0.6.0 report only the number that are past their timeout."""

    handler: str
    attempts: int
    since_at: int
    """When the oldest attempt stalled, or the current time if no worker reports it."""
    location: str | None
    """The commonest line, such as ``shop/jobs.py:42 in export``."""
    seqs: tuple[int, ...]
    """The stalled deliveries, oldest first."""
    tenants: frozenset[str]
    past_timeout: bool
    is_certain: bool
    """False if the attempts could still be healthy jobs in one long blocking call."""


def find_hangs(tx: Tx, now: int, tenant: str | None = None) -> list[Hang]:
    """Return one hang per handler, oldest first. With ``tenant``, consider only that tenant's attempts."""
    reports = read_reports(tx, now)
    undescribed = reports.undescribed if tenant is None else Counter()
    by_handler: dict[str, list[ReportedAttempt]] = {handler: [] for handler in undescribed}
    for attempt in reports.attempts:
        if attempt.activity is not AttemptActivity.ACTIVE and tenant in (None, attempt.tenant):
            by_handler.setdefault(attempt.handler, []).append(attempt)
    hangs = []
    for handler, attempts in by_handler.items():
        activities = {attempt.activity for attempt in attempts}
        past_timeout = handler in undescribed or AttemptActivity.PAST_TIMEOUT in activities
        locations = Counter(location for attempt in attempts if (location := attempt.location))
        hangs.append(
            Hang(
                handler=handler,
                attempts=len(attempts) + undescribed[handler],
                since_at=attempts[0].since_at if attempts else now,
                location=locations.most_common(1)[0][0] if locations else None,
                seqs=tuple(attempt.seq for attempt in attempts),
                tenants=frozenset(attempt.tenant for attempt in attempts),
                past_timeout=past_timeout,
                is_certain=past_timeout or AttemptActivity.HUNG in activities,
            )
        )
    return sorted(hangs, key=lambda hang: (hang.since_at, hang.handler))


def end_command(handler: str, tenant: str | None = None) -> str:
    """Return the command that ends a hang. It also pauses the handler or, with ``tenant``, that tenant."""
    scope = ["--handler", handler, *(() if tenant is None else ("--tenant", tenant))]
    return shlex.join(["redrive", "worker", "interrupt", *scope, "--pause", "--reason", "hung"])
