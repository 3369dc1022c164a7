"""Overflow slots, which keep other work running while long attempts occupy a worker's regular slots."""

from collections import Counter, defaultdict
from collections.abc import Iterable
from typing import NamedTuple

from redrive.domain.actor import DEFAULT_TENANT
from redrive.worker.slot import RunningAttempt


class OverflowRoom(NamedTuple):
    """The number of jobs that may start in overflow slots, and the work that may not."""

    size: int
    excluded_handlers: set[str]
    excluded_tenants: list[tuple[str, str]]
    """Exclusions of a claim, as (``HANDLER/tenant``, tenant) pairs."""


def overflow_room(
    running: Iterable[RunningAttempt], slots: int, overflow_slots: int, handlers: Iterable[str]
) -> OverflowRoom:
    """Return the room that leaves ``overflow_slots`` to short jobs, once ``running`` fills the regular ``slots``.

    A handler with that many long attempts is excluded. If most of them belong to one tenant, the handler's other
    tenants can still use half of the overflow slots. A tenant that has the regular slots and half of the overflow slots
    is excluded from all ``handlers``, unless it is the default tenant.
    """
    totals: Counter[str] = Counter()
    tenant_totals: Counter[str] = Counter()
    long_tenants: dict[str, Counter[str]] = defaultdict(Counter)
    for entry in running:
        totals[entry.lease.handler] += 1
        tenant_totals[entry.lease.tenant] += 1
        if entry.is_long:
            long_tenants[entry.lease.handler][entry.lease.tenant] += 1
    long_count = sum(tenants.total() for tenants in long_tenants.values())
    size = min(long_count, slots) + overflow_slots - totals.total()
    excluded_handlers, excluded_tenants = set(), []
    for handler, tenants in long_tenants.items():
        if tenants.total() < overflow_slots:
            continue
        shared_room = slots + overflow_slots // 2 - totals[handler]
        if shared_room > 0 and 2 * max(tenants.values()) > tenants.total():
            size = min(size, shared_room)
            excluded_tenants += [(f"{handler}/tenant", tenant) for tenant in tenants]
        else:
            excluded_handlers.add(handler)
    for tenant, count in tenant_totals.most_common(1):
        if tenant == DEFAULT_TENANT:
            break
        if (tenant_room := slots + overflow_slots // 2 - count) > 0:
            size = min(size, tenant_room)
        else:
            excluded_tenants += [(f"{handler}/tenant", tenant) for handler in handlers]
    return OverflowRoom(size=size, excluded_handlers=excluded_handlers, excluded_tenants=excluded_tenants)
