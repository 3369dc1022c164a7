"""Cleanup after a rehearsal. It relies only on the ledger, so it also works for a run that was killed."""

import contextlib
from collections.abc import Iterator
from functools import partial

from redrive.app import Redrive
from redrive.domain.delivery import Disposition
from redrive.domain.handlers import WEBHOOK
from redrive.domain.limits import FOREVER
from redrive.errors import Conflict
from redrive.ledger.lifecycle.reap import reap_lease
from redrive.ledger.queries import timeline
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.statements import sql
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tx import Tx
from redrive.operations.deliveries.service import MAX_PAGE
from redrive.rehearsal.exemptions import set_exemption
from redrive.rehearsal.names import EVENT_TYPE, ROUTES, TENANTS, actor, administrator
from redrive.rehearsal.report import require


def clean_up(app: Redrive, reason: str) -> Iterator[str]:
    """Close everything that rehearsals have left open, and yield the evidence. Their workers must have stopped."""
    replays = _open_replays(app)
    for replay in replays:
        with contextlib.suppress(Conflict):  # already ended
            app.releases.end(replay.id, reason=reason, actor=actor())
    pending = _pending_ids(app)
    for delivery_id in pending:
        with contextlib.suppress(Conflict):  # expired in the meantime
            app.cancel(delivery_id, reason=reason, actor=actor())
        app.ledger.transact_sync(partial(_revoke_lease, delivery_id))
    for replay in replays:
        app.releases._step(replay.id)  # records the outcomes of its last deliveries
    if dead_letters := _dead_letters(app):
        app.cancel(dead_letters, dead=True, reason=reason, actor=actor())
    if workers := [worker.name for worker in app.operations.workers() if worker.routes == ROUTES]:
        app.ledger.transact_sync(lambda tx, now: tx.many(sql("worker_killed"), [(name, now) for name in workers]))
    _remove_destinations(app, reason)
    if replays or pending or dead_letters:
        yield (
            f"dead letters discarded: {len(dead_letters)}, deliveries cancelled: {len(pending)}, "
            f"replays ended: {len(replays)}"
        )
    remaining = [*(replay.id for replay in _open_replays(app)), *_pending_ids(app), *_dead_letters(app)]
    require(not remaining, f"still open: {', '.join(remaining)}; run redrive ledger rehearse again")
    yield "the rehearsal's tenants have no open dead letter, pending delivery or active replay"


def _open_replays(app: Redrive) -> list[ReplayView]:
    """Return the unfinished replays that involve only the rehearsal's tenants."""
    now = app.ledger.estimate()
    return [
        replay
        for replay in app.plans.list(actor=actor())
        if not replay.standing(now).is_final or replay.progress.in_flight
    ]


def _pending_ids(app: Redrive) -> list[str]:
    unfinished = (Disposition.WAITING, Disposition.LEASED)
    filters = [DeliveryFilter(tenant=tenant, event_type=EVENT_TYPE, dispositions=unfinished) for tenant in TENANTS]
    return [view.id for tenant_filter in filters for view in app.operations.search(tenant_filter, limit=MAX_PAGE).items]


def _dead_letters(app: Redrive) -> list[str]:
    filters = [DeadLetterFilter(tenant=tenant, event_type=EVENT_TYPE) for tenant in TENANTS]
    return [
        dead_letter.delivery
        for tenant_filter in filters
        for dead_letter in app.operations.dead_letters(tenant_filter, limit=MAX_PAGE).items
    ]


def _revoke_lease(delivery_id: str, tx: Tx, now: int) -> None:
    """Record a delivery's running attempt as lost now, without waiting for its lease to expire."""
    reap_lease(tx, now, timeline.resolve_seq(tx, delivery_id), FOREVER)


def _remove_destinations(app: Redrive, reason: str) -> None:
    """Remove the rehearsal's destinations, and delete the statistics that would list its tenants and failures."""
    for tenant in TENANTS:
        for destination in app.destinations.list(tenant=tenant):
            if destination.name == tenant:
                set_exemption(app, destination, reason, exempt=False)
                app.destinations.remove(tenant, tenant=tenant, actor=administrator(), reason=reason)
        # Include those that an interrupted cleanup has removed.
        removed_ids = [destination.destination_id for destination in app.destinations.list(tenant=tenant, removed=True)]
        app.ledger.transact_sync(partial(_delete_statistics, tenant, removed_ids))


def _delete_statistics(tenant: str, destination_ids: list[str], tx: Tx, now: int) -> None:
    tx.many(sql("work_counter_drop"), [(WEBHOOK, destination_id) for destination_id in destination_ids])
    tx.run(sql("rehearsal_minutes_delete"), (tenant,))
