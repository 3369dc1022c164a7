"""The summary and the command of each surge."""

from __future__ import annotations

import math
import shlex
from collections.abc import Iterator, Sequence
from typing import Final

from redrive.alerts.conditions import PartialSurge, Surge
from redrive.alerts.notices import shorten
from redrive.alerts.surges.history import CountedFailure
from redrive.alerts.surges.shares import Rise
from redrive.domain.handlers import WEBHOOK
from redrive.domain.identity import derive_id
from redrive.domain.release import DEFAULT_CANARY_SIZE, HALT_PERCENT
from redrive.insight.health.records import BlockerCode, BlockerSeverity
from redrive.insight.health.wording import failing, of_tenant, tenant_option
from redrive.ledger.queries.ambiguity import find_recovery_options
from redrive.ledger.records import Count
from redrive.ledger.stats.failures import load_examples
from redrive.ledger.times import format_iso
from redrive.ledger.tx import Tx

_MAX_HALT_PERCENT: Final = 90


def describe_surge(
    tx: Tx,
    scope: str,
    name: str,
    label: str,
    tenant: str | None,
    failures: Sequence[CountedFailure],
    rise: Rise | None = None,
    category: str = "",
    first_at: int | None = None,
) -> Surge:
    """Describe the ``rise`` of a handler or destination, or else a tenant's streak.

    The command selects the failures from ``first_at``, if the surge may have begun before its first certain failure.
    """
    summary = f"{scope} {label}{of_tenant(tenant) if tenant else ''} " + (
        f"now fails {rise.recent.share:.1%} of the time, instead of the usual {rise.usual.share:.1%}"
        if rise
        else f"has failed all of its last {len(failures):,} jobs"
    )
    newest, since_at = failures[-1].seq, failures[0].at
    options = f"--{scope} {shlex.quote(name)}{tenant_option(tenant)}"
    options += f" --category {category}" if category else ""
    option = find_recovery_options(tx, [newest])[newest]
    # Only "replay" has the option, and only "recover" retries waiting deliveries.
    halt = _halt_option(rise) if rise and not any(failure.delay_us for failure in failures) else ""
    options += f" --since {format_iso(first_at or since_at)}"
    command = f"redrive {'replay' if halt else 'recover'} {options}{option}{halt}"
    return _surge(
        scope,
        name,
        tenant,
        since_at,
        Count(len(failures)),
        summary=summary + (f" (category {category})" if category else ""),
        remedy=failing(name, summary, command).remedy,
        command=command,
        delivery=load_examples(tx, [newest]).get(newest, (None,))[0],
        detail=category,
        is_partial=rise is not None and not rise.recent.is_outage,
    )


def _halt_option(rise: Rise) -> str:
    """Return the option that lets a replay pass the jobs that would have failed anyway, with a margin for chance."""
    share = rise.usual.share / rise.recent.share
    percent = math.ceil(100 * (share + 3 * math.sqrt(share * (1 - share) / DEFAULT_CANARY_SIZE)))
    return f" --halt-at {min(percent, _MAX_HALT_PERCENT)}" if percent > HALT_PERCENT else ""


def describe_endpoints(
    failed: Sequence[tuple[str, str, str]], event_types: list[str], since_at: int
) -> Iterator[Surge]:
    """Yield a summary, and an entry for each endpoint's ID, tenant and name."""
    types = shorten(", ".join(event_types), 200)
    events = f" for events of type {types}" if types else ""
    summary = f"most of the customers' endpoints that were healthy now fail{events}"
    remedy = "check your last deploy, the signing secrets and the network; list the failures"
    command = "redrive failures"
    yield _surge(
        "handler", WEBHOOK, None, since_at, Count(0), summary, remedy, command, detail=types, is_partial=bool(types)
    )
    for endpoint, tenant, name in failed:
        summary = f"destination {name}{of_tenant(tenant)} is failing{events}"
        remedy, command = "fix the cause, then recover the deliveries", f"redrive recover --destination {endpoint}"
        yield _surge("destination", endpoint, tenant, since_at, Count(1, more=True), summary, remedy, command)


def _surge(
    scope: str,
    name: str,
    tenant: str | None,
    since_at: int,
    waiting: Count,
    summary: str,
    remedy: str,
    command: str,
    *,
    delivery: str | None = None,
    detail: str = "",
    is_partial: bool = False,
) -> Surge:
    return (PartialSurge if is_partial else Surge)(
        id=f"blk_{derive_id('blocker', 'surge', scope, name, tenant or '', detail)[:8].hex()}",
        code=BlockerCode.FAILING,
        severity=BlockerSeverity.INCIDENT,
        scope=scope,
        name=name,
        tenant=tenant,
        since_at=since_at,
        waiting=waiting,
        summary=summary,
        remedy=remedy,
        command=command,
        delivery=delivery,
    )
