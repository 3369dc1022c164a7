"""Open dead letters as blockers: an incident for each cause until it is acknowledged or expected."""

import shlex
import sys
from collections.abc import Callable, Sequence
from functools import cache, partial
from typing import Final

from redrive.domain.failure_cause import FailureCause
from redrive.domain.handlers import WEBHOOK
from redrive.domain.recovery import RecoveryOption
from redrive.domain.units import DAY
from redrive.health.blockers.causes import INCIDENT, INFO, WARNING, Cause, CauseScope, sole_tenant
from redrive.health.blockers.dead_groups import DeadGroup, read_all_groups, read_groups
from redrive.health.blockers.ranking import BlockerList
from redrive.health.blockers.records import BlockerCode
from redrive.health.blockers.wording import Wording, of_tenant, tenant_option
from redrive.health.explanation import describe_failure
from redrive.health.failures.records import FailureGroup
from redrive.ledger.lifecycle.expected_causes import ExpectedCause
from redrive.ledger.queries.ambiguity import find_recovery_options
from redrive.ledger.records import Count
from redrive.ledger.statements import sql
from redrive.ledger.stats import backlog
from redrive.ledger.times import format_iso
from redrive.ledger.tx import Tx

MAX_READ = 200
NEW_AGAIN_US: Final = 3 * DAY
"""A cause that has stayed away for longer is new again."""
_MAX_MATCHED: Final = 1_000
_MAX_LISTED: Final = 3
"""Number of failures in a report for people, in which more would displace the other blockers."""


def add_dead_letters(
    blockers: BlockerList,
    tx: Tx,
    now: int,
    tenant: str | None,
    failures: Sequence[FailureGroup],
    marks: Sequence[ExpectedCause],
    *,
    is_exhaustive: bool,
) -> set[str]:
    """Add the dead letters of one tenant or of all, and return the handlers for which they are an incident.

    Only the newest are grouped, unless ``is_exhaustive``.
    """
    for mark in marks:
        if mark.oldest_at is not None:
            scope = CauseScope(
                "destination" if mark.destination else "handler", mark.destination or mark.handler, mark.tenant
            )
            describe = partial(_describe_expected, tx, mark, tenant)
            cause = Cause(
                BlockerCode.DEAD_LETTERS,
                INCIDENT if mark.surging_since_at else INFO,
                scope,
                mark.oldest_at,
                describe,
                detail=mark.id,
            )
            blockers.add(cause, mark.dead_letters)
    total, oldest_at, are_acknowledged = backlog.count_dead_letters(tx, tenant)
    surging = {mark.handler for mark in marks if mark.surging_since_at}
    if oldest_at is None:
        return surging
    everything = CauseScope("all") if tenant is None else CauseScope("tenant", tenant, tenant)
    cap = sys.maxsize if is_exhaustive else MAX_READ
    groups = read_all_groups(tx, now) if is_exhaustive and tenant is None else read_groups(tx, tenant, cap)
    grouped, remaining = sum(group.size for group in groups), total.count
    is_capped = grouped == cap
    has_acknowledged = not is_capped and (total.more or total.count > grouped)
    listed = groups if is_exhaustive else groups[:_MAX_LISTED]
    options = cache(partial(find_recovery_options, tx, [group.newest_seq for group in listed if group.cause.handler]))
    for group in listed:
        scope = CauseScope("handler", group.cause.handler) if group.cause.handler else everything
        if group.cause.destination:
            scope = CauseScope("destination", group.cause.destination, group.owner)
        count = Count(group.size, is_capped)
        tenants = [group.tenant] if group.tenant and not (is_capped or group.cause.destination) else []
        is_partly_expected = not is_capped and any(mark.cause == group.cause for mark in marks)
        since = f" --since {format_iso(group.failed_at)}" if has_acknowledged or is_partly_expected else ""
        describe = partial(_describe_group, group, count, tenant or sole_tenant(tenants), since, failures, options)
        detail = str(group.cause.filters)
        cause = Cause(BlockerCode.DEAD_LETTERS, INCIDENT, scope, group.since_at, describe, detail=detail)
        blockers.add(cause._replace(last_died_at=group.last_died_at), count, group.newest_id, tenants)
        remaining -= group.size
    if remaining > 0:
        count = Count(remaining, total.more)
        describe = partial(_overview, _count_text(count, "other open" if groups else "open"), "see why", tenant)
        severity = INFO if are_acknowledged else WARNING
        blockers.add(Cause(BlockerCode.DEAD_LETTERS, severity, everything, oldest_at, describe), count)
    return surging | {group.cause.handler or WEBHOOK for group in groups}


def find_unacknowledged(tx: Tx, tenant: str | None, failures: Sequence[FailureGroup], since_at: int = 0) -> set[str]:
    """Return the IDs of the failures that have any of the newest unacknowledged dead letters since a time."""
    groups = read_groups(tx, tenant, _MAX_MATCHED, merge_endpoints=False)
    causes = [(group.cause.filters, group.tenant) for group in groups if group.last_died_at >= since_at]
    return {
        failure.id
        for failure in failures
        if any(
            failure.filters.items() <= {**cause, "tenant": owner or failure.tenant}.items() for cause, owner in causes
        )
    }


def _describe_group(
    group: DeadGroup,
    count: Count,
    tenant: str | None,
    since: str,
    failures: Sequence[FailureGroup],
    read_options: Callable[[], dict[int, RecoveryOption]],
) -> Wording:
    if not group.cause.handler:
        remedy = "recover or acknowledge each endpoint's dead letters; list the endpoints"
        return _overview(f"{_count_text(count)} at customers' endpoints", remedy, tenant)
    subject = f"task {group.cause.task}" if group.cause.task else f"handler {group.cause.handler}"
    if group.owner:
        subject = f"destination {group.destination_name}{of_tenant(group.owner)}"
    elif tenant:
        subject += of_tenant(tenant)
    filters = group.cause.filters
    matching = [failure for failure in failures if failure.filters == filters]
    if count.more and (dead := sum(failure.dead for failure in matching)) >= count.count:
        count = Count(dead, any(failure.more for failure in matching))  # the table of failures has counted further
    commands = (failure.cancel_command or failure.recover_command for failure in matching)
    command = next(commands, None) or f"redrive recover {_options(filters)}{read_options()[group.newest_seq]}"
    acknowledge = f"redrive dead acknowledge {_options(filters)}{tenant_option(tenant)}{since} --reason known"
    all_tenants = " and without --tenant for all tenants" if tenant_option(tenant) and not group.owner else ""
    check = ", check that a second run is safe" if "--allow-in-doubt" in command else ""
    return Wording(
        f"{_count_text(count)}: {subject} {_failure_text(group.cause, group.location)}",
        f"acknowledge the dead letters ({acknowledge}), with --expected if more are normal{all_tenants}, "
        f"or fix the cause{check} and recover them",
        command + tenant_option(tenant) + since,
    )


def _describe_expected(tx: Tx, mark: ExpectedCause, tenant: str | None) -> Wording:
    owner = tenant or mark.tenant
    subject = mark.subject + (of_tenant(owner) if owner else "")
    summary = f"{_count_text(mark.dead_letters, 'expected')}: {subject} {_failure_text(mark.cause, mark.location)}"
    if mark.surging_since_at:
        since = format_iso(mark.surging_since_at)
        newest = [seq for (seq,) in tx.rows(sql("expected_newest"), (mark.id, owner))]
        option = next(iter(find_recovery_options(tx, newest).values()), RecoveryOption.NONE)
        check = ", check that a second run is safe" if option is RecoveryOption.ALLOW_IN_DOUBT else ""
        command = f"redrive recover {_options(mark.cause.filters)}{option}{tenant_option(owner)} --since {since}"
        remedy = f"fix the cause{check}, then recover the dead letters"
        return Wording(f"{summary}, and failures have surged", remedy, command)
    return Wording(
        summary,
        "to be alerted to each new dead letter again, unmark the cause",
        f"redrive dead unmark {mark.id} --reason changed",
    )


def _failure_text(cause: FailureCause, location: str | None) -> str:
    text = f"raised {cause.error}" if cause.error else describe_failure(cause.category, cause.status, cause.handler)
    return f"{text} at {location}" if location else text


def _overview(summary: str, remedy: str, tenant: str | None) -> Wording:
    return Wording(summary, remedy, "redrive failures" + tenant_option(tenant))


def _count_text(count: Count, adjective: str = "open") -> str:
    return f"{count} {adjective} dead letter{'' if count == Count(1) else 's'}"


def _options(filters: dict[str, str | int]) -> str:
    return " ".join(f"--{name} {shlex.quote(str(value))}" for name, value in filters.items())
