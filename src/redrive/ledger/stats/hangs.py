"""The handlers that have stalled attempts, according to the running workers."""

import shlex
from collections import Counter
from typing import NamedTuple

from redrive.domain.hangs import AttemptActivity
from redrive.ledger.tables.stuck import ReportedAttempt, read_reports
from redrive.ledger.tx import Tx


class Hang(NamedTuple):
    """One handler's stalled attempts."""

    handler: str
    attempts: int
    since_at: int
    """When the oldest attempt stalled."""
    location: str | None
    """The commonest line, such as ``shop/jobs.py:42 in export``."""
    seqs: tuple[int, ...]
    """The stalled deliveries, oldest first."""
    tenants: frozenset[str]
    past_timeout: bool
    is_certain: bool
    """False if the attempts could still be healthy jobs in one long blocking call."""
    blocks_loop: bool = False
    """Whether an attempt blocks its worker's event loop."""
    is_looping: bool = False
    """Whether the attempts are busy loops, which are a problem only if they keep other work waiting."""


def find_hangs(tx: Tx, now: int, tenant: str | None = None, *, with_loops: bool = False) -> list[Hang]:
    """Return one hang per handler, oldest first. With ``tenant``, consider only that tenant's attempts.

    ``with_loops`` adds the busy loops of handlers that have no stalled attempt.
    """
    by_handler: dict[str, list[ReportedAttempt]] = {}
    for attempt in read_reports(tx, now):
        is_looping = with_loops and attempt.activity is AttemptActivity.LOOPING
        if (attempt.activity.is_stalled or is_looping) and tenant in (None, attempt.tenant):
            by_handler.setdefault(attempt.handler, []).append(attempt)
    hangs = []
    for handler, reported in by_handler.items():
        attempts = [attempt for attempt in reported if attempt.activity.is_stalled] or reported
        activities = {attempt.activity for attempt in attempts}
        past_timeout = AttemptActivity.PAST_TIMEOUT in activities
        blocking = [attempt for attempt in attempts if attempt.activity is AttemptActivity.BLOCKING]
        locations = Counter(location for attempt in blocking or attempts if (location := attempt.location))
        hangs.append(
            Hang(
                handler=handler,
                attempts=len(attempts),
                since_at=attempts[0].since_at,
                location=locations.most_common(1)[0][0] if locations else None,
                seqs=tuple(attempt.seq for attempt in attempts),
                tenants=frozenset(attempt.tenant for attempt in attempts),
                past_timeout=past_timeout,
                is_certain=past_timeout or bool(blocking) or AttemptActivity.HUNG in activities,
                blocks_loop=bool(blocking),
                is_looping=activities == {AttemptActivity.LOOPING},
            )
        )
    return sorted(hangs, key=lambda hang: (hang.since_at, hang.handler))


def end_command(handler: str, tenant: str | None = None, *, include_active: bool = False) -> str:
    """Return the command that ends a hang. It also pauses the handler or, with ``tenant``, that tenant."""
    scope = ["--handler", handler, *(() if tenant is None else ("--tenant", tenant))]
    options = ["--include-active"] if include_active else []
    return shlex.join(["redrive", "worker", "interrupt", *scope, *options, "--pause", "--reason", "hung"])
