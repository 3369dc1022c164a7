"""The summary and the command of each surge."""

import math
import shlex
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from redrive.alerts.conditions import PartialSurge, Surge
from redrive.alerts.notices import shorten
from redrive.alerts.surges.history import CountedFailure
from redrive.alerts.surges.shares import Rise
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.handlers import WEBHOOK
from redrive.domain.identity import derive_id
from redrive.domain.release import DEFAULT_CANARY_SIZE, HALT_PERCENT
from redrive.domain.units import HOUR
from redrive.health.blockers.records import BlockerCode, BlockerSeverity
from redrive.health.blockers.wording import failing, of_tenant, tenant_option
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
    newest, since_at, task = failures[-1].seq, failures[0].at, failures[-1].task
    summary = f"task {task}" if task else f"{scope} {label}{of_tenant(tenant) if tenant else ''}"
    if rise is None:
        summary += f" has failed all of its last {len(failures):,} jobs"
    elif failures[-1].imported_at:
        rate, usual_rate = rise.recent.share * HOUR, rise.usual.share * HOUR
        summary += f" now fails {rate:,.0f} times an hour, instead of the usual {usual_rate:,.1f}"
    else:
        summary += f" now fails {rise.recent.share:.1%} of the time, instead of the usual {rise.usual.share:.1%}"
    if main_tenant := _main_tenant(rise, failures) if rise and not tenant else None:
        summary += f", mostly for tenant {main_tenant}"
    options = f"--{scope} {shlex.quote(name)}{tenant_option(tenant)}"
    options += f" --scope {shlex.quote(task)}" if task else ""
    options += f" --category {category}" if category else ""
    option = find_recovery_options(tx, [newest])[newest]
    # Only "replay" has the option, and only "recover" retries waiting deliveries.
    halt = _halt_option(rise) if rise and not any(failure.delay_us for failure in failures) else ""
    options += f" --since {format_iso(first_at or since_at)}"
    command = f"redrive {'replay' if halt else 'recover'} {options}{option}{halt}"
    return _surge_of(scope, name, tenant, f"{category} {task}" if task else category)(
        tenant=tenant or main_tenant,
        since_at=since_at,
        waiting=Count(len(failures)),
        summary=summary + (f" (category {category})" if category else ""),
        remedy=failing(name, summary, command).remedy,
        command=command,
        delivery=load_examples(tx, [newest]).get(newest, (None,))[0],
        share=rise.recent.share if rise else 0,
        task=task,
    )


def _main_tenant(rise: Rise, failures: Sequence[CountedFailure]) -> str | None:
    """Return the tenant that has most of a rise's recent failures, and nearly all that exceed the usual share."""
    counts = Counter(failure.tenant for failure in failures if failure.at + failure.delay_us >= rise.recent.start_at)
    [(tenant, count)] = counts.most_common(1)
    excess = 1 - rise.usual.share / rise.recent.share
    return tenant if tenant != DEFAULT_TENANT and count / counts.total() > max(0.5, 0.9 * excess) else None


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
    yield _surge_of("handler", WEBHOOK, None, types, PartialSurge if types else Surge)(
        since_at=since_at,
        waiting=Count(0),
        summary=f"most of the customers' endpoints that were healthy now fail{events}",
        remedy="check your last deploy, the signing secrets and the network; list the failures",
        command="redrive failures",
    )
    for endpoint, tenant, name in failed:
        yield _surge_of("destination", endpoint, tenant)(
            since_at=since_at,
            waiting=Count(1, more=True),
            summary=f"destination {name}{of_tenant(tenant)} is failing{events}",
            remedy="fix the cause, then recover the deliveries",
            command=f"redrive recover --destination {endpoint}",
        )


def _surge_of(scope: str, name: str, tenant: str | None, detail: str = "", kind: type[Surge] = Surge) -> partial[Surge]:
    """Return a constructor for the surge of one subject."""
    surge_id = f"blk_{derive_id('blocker', 'surge', scope, name, tenant or '', detail)[:8].hex()}"
    code, severity = BlockerCode.FAILING, BlockerSeverity.INCIDENT
    return partial(kind, id=surge_id, code=code, severity=severity, scope=scope, name=name, tenant=tenant)
