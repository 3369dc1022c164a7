"""Open dead letters as blockers: an incident for each failure until it is acknowledged, and a warning for the rest."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Sequence
from functools import partial
from typing import Final, NamedTuple

from redrive.domain.handlers import ALERT, WEBHOOK, executor_of
from redrive.domain.identity import to_text
from redrive.insight.explanation import describe_failure
from redrive.insight.failures.records import FailureGroup
from redrive.insight.health.causes import INCIDENT, WARNING, Cause, CauseScope
from redrive.insight.health.ranking import BlockerList
from redrive.insight.health.records import BlockerCode
from redrive.insight.health.wording import Wording, of_tenant
from redrive.ledger.limits.destination_state import DISABLED_MANUALLY
from redrive.ledger.records import ABSENT, Count
from redrive.ledger.statements import sql
from redrive.ledger.stats import backlog
from redrive.ledger.tx import Tx

MAX_READ = 200
_MAX_LISTED: Final = 3
"""Number of failures in a report for people, in which more would displace the other blockers."""


class DeadGroup(NamedTuple):
    """The unacknowledged dead letters of one failure or, if ``handler`` is empty, of all customers' endpoints."""

    handler: str
    destination: str | None
    task: str | None
    category: str
    status: int | None
    error: str | None
    location: str | None
    size: int
    since_at: int
    destination_name: str | None
    owner: str | None
    newest_id: bytes

    @property
    def filters(self) -> dict[str, str | int]:
        """The search filters that select the failure."""
        filters: dict[str, str | int | None] = {
            "handler": self.handler,
            "destination": self.destination,
            "scope": self.task,
            "category": self.category,
            "status": self.status,
        }
        if executor_of(self.handler) != WEBHOOK:
            filters |= {"error": self.error or ABSENT, "location": self.location or ABSENT}
        return {name: value for name, value in filters.items() if value is not None}


def add_dead_letters(
    blockers: BlockerList, tx: Tx, tenant: str | None, failures: Sequence[FailureGroup], *, is_exhaustive: bool
) -> None:
    """Add the dead letters of one tenant or of all. Only the newest are grouped, unless ``is_exhaustive``."""
    total, oldest_at = backlog.count_dead_letters(tx, tenant)
    if oldest_at is None:
        return
    everything = CauseScope("all") if tenant is None else CauseScope("tenant", tenant, tenant)
    cap = sys.maxsize if is_exhaustive else MAX_READ
    groups = list(map(DeadGroup._make, tx.rows(sql("letters_unacknowledged"), (tenant, DISABLED_MANUALLY, cap, ALERT))))
    is_capped, remaining = sum(group.size for group in groups) == cap, total.count
    for group in groups if is_exhaustive else groups[:_MAX_LISTED]:
        scope = CauseScope("handler", group.handler) if group.handler else everything
        if group.destination:
            scope = CauseScope("destination", group.destination, group.owner)
        count = Count(group.size, is_capped)
        describe = partial(_describe_group, group, count, tenant, failures)
        cause = Cause(BlockerCode.DEAD_LETTERS, INCIDENT, scope, group.since_at, describe, detail=str(group.filters))
        blockers.add(cause, count, to_text("dlv", bytes(group.newest_id)))
        remaining -= group.size
    if remaining > 0:
        count = Count(remaining, total.more)
        describe = partial(_overview, _count_text(count, "other open" if groups else "open"), "see why", tenant)
        blockers.add(Cause(BlockerCode.DEAD_LETTERS, WARNING, everything, oldest_at, describe), count)


def _describe_group(group: DeadGroup, count: Count, tenant: str | None, failures: Sequence[FailureGroup]) -> Wording:
    if not group.handler:
        remedy = "recover or acknowledge each endpoint's dead letters; list the endpoints"
        return _overview(f"{_count_text(count)} at customers' endpoints", remedy, tenant)
    subject = f"task {group.task}" if group.task else f"handler {group.handler}"
    if group.owner:
        subject = f"destination {group.destination_name}{of_tenant(group.owner)}"
    cause = f"raised {group.error}" if group.error else describe_failure(group.category, group.status)
    filters = group.filters
    commands = (failure.cancel_command or failure.recover_command for failure in failures if failure.filters == filters)
    command = next(commands, None) or f"redrive recover {_options(filters)}"
    acknowledge = f"redrive dead acknowledge {_options(filters)}{_tenant_option(tenant)} --reason known"
    check = ", check that a second run is safe" if "--allow-in-doubt" in command else ""
    return Wording(
        f"{_count_text(count)}: {subject} {cause}" + (f" at {group.location}" if group.location else ""),
        f"acknowledge the dead letters ({acknowledge}), or fix the cause{check} and recover them",
        command + _tenant_option(tenant),
    )


def _overview(summary: str, remedy: str, tenant: str | None) -> Wording:
    return Wording(summary, remedy, "redrive failures" + _tenant_option(tenant))


def _count_text(count: Count, adjective: str = "open") -> str:
    return f"{count} {adjective} dead letter{'' if count == Count(1) else 's'}"


def _options(filters: dict[str, str | int]) -> str:
    return " ".join(f"--{name} {shlex.quote(str(value))}" for name, value in filters.items())


def _tenant_option(tenant: str | None) -> str:
    return "" if tenant is None else f" --tenant {shlex.quote(tenant)}"
