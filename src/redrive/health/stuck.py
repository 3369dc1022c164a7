"""A delivery that does not start, and the handlers without a worker."""

from dataclasses import dataclass

from redrive.domain.handlers import executor_of
from redrive.health.blockers.records import BlockerCode, HealthReport, WorkBlocker
from redrive.health.reasons import StateReason
from redrive.ledger.records import Record
from redrive.ledger.stats import fleet
from redrive.ledger.tables import pools
from redrive.ledger.tx import Tx


@dataclass(frozen=True, slots=True)
class StuckDelivery(Record):
    """A waiting delivery and the reason that it has not started."""

    delivery: str
    since_at: int
    reason: StateReason
    """The most important reason."""


def stuck_delivery_of(health: HealthReport) -> StuckDelivery | None:
    """Return the example of the first blocker that keeps deliveries waiting, other than by failing."""
    for blocker in health.blockers:
        if blocker.delivery and not blocker.code.is_failure:
            return StuckDelivery(blocker.delivery, blocker.since_at, _as_reason(blocker))
    return None


def _as_reason(blocker: WorkBlocker) -> StateReason:
    if blocker.code is BlockerCode.NOT_STARTING:
        return StateReason("in_line", blocker.summary, blocker.since_at)
    over = {"all": "everything", "destination": blocker.name}.get(blocker.scope, f"{blocker.scope} {blocker.name}")
    return StateReason(blocker.code.reason_code, blocker.summary, blocker.since_at, over=over)


def handlers_without_worker(tx: Tx, now: int) -> tuple[str, ...]:
    """Return the handlers that have waiting deliveries but no running worker, with the pool if that lacks one."""
    served_routes = {route for worker in fleet.list_workers(tx, now) for route in worker.routes}
    coverage, names = pools.Coverage(tx, now), []
    for _, handler, version, pool, _, _ in pools.waiting_routes(tx, now):
        if unserved_pool := coverage.unserved_pool(handler, version, pool):
            names.append(f"{handler} in pool {unserved_pool}")
        elif (executor_of(handler), version) not in served_routes:
            names.append(handler)
    return tuple(dict.fromkeys(names))
