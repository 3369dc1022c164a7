"""Select unfinished deliveries for a bulk action, in batches of bounded size."""

from collections.abc import Iterator, Sequence
from dataclasses import fields, replace
from functools import partial
from itertools import batched
from typing import Any, Final, NamedTuple

from redrive.access import lookup
from redrive.domain.actor import can_access
from redrive.domain.delivery import Disposition
from redrive.domain.identity import from_text, to_text
from redrive.domain.selectors import without_none
from redrive.errors import InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.queries.criteria import (
    SELECTION_FIELDS,
    DeadLetterFilter,
    DeliveryFilter,
)
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import replay_plans
from redrive.ledger.tx import Tx, int_array
from redrive.operations.context import ManagementApis
from redrive.operations.filtering import Target, to_delivery_filter
lazy from redrive.ledger.queries.builder import oldest_seqs

Deliveries = DeliveryFilter | Sequence[str]
"""A filter, or a list of delivery IDs."""
BATCH_SIZE: Final = 1000
"""Deliveries changed per transaction, so that other writers are not blocked for long."""
_SEARCH_SIZE: Final = 20 * BATCH_SIZE
"""Matches fetched per search. A search can scan every unfinished delivery, so one search supplies many batches."""
_UNFINISHED: Final = (Disposition.WAITING, Disposition.LEASED)


class BulkCandidate(NamedTuple):
    """The facts that decide whether a bulk action applies to a delivery."""

    seq: int
    delivery_id: bytes
    handler: str
    destination: str
    tenant: str
    event_type: str | None
    disposition: int
    hold: int
    generation: int
    fence: int
    available_at: int
    attempts_left: int
    cancel_requested: int
    in_backoff: bool
    """Whether a failure, deferral or postponement set ``available_at``. Otherwise the producer chose that time."""
    retry_after_until: int
    """End of the delay that the last attempt's receiver or handler requested, or 0."""
    accepted_at: int
    pool: str | None = None

    @property
    def id(self) -> str:
        """The delivery ID."""
        return to_text("dlv", bytes(self.delivery_id))


def load(tx: Tx, seqs: Sequence[int], actor: str) -> list[BulkCandidate]:
    """Read deliveries, omitting those that the actor may not access and those deleted by ledger retention."""
    prefer_index_scans(tx)
    rows = map(BulkCandidate._make, tx.rows(sql("bulk_rows"), (int_array(tx, seqs),)))
    return [row for row in rows if can_access(actor, row.tenant, row.event_type)]


def select_unfinished(services: ManagementApis, target: Target, selected_at: int, *, due: bool) -> Deliveries:
    """Return a call's IDs or its filter. Raise :class:`InvalidInput` if it cannot match unfinished work."""
    require_selection(target)
    if target.ids:
        if due:
            raise InvalidInput("`due` does not apply to an ID", param="due", hint="remove `due`")
        return target.ids
    filters = to_delivery_filter(services, target.filters, target.actor)
    if filters.dispositions is not None and set(filters.dispositions).isdisjoint(_UNFINISHED):
        raise InvalidInput(
            "only unfinished deliveries can be retried or cancelled by their state",
            param="state",
            hint="for dead letters, use cancel with `dead`, or recover",
        )
    return filters.replace(due_at=selected_at) if due else filters


def require_selection(target: Target) -> None:
    """Raise :class:`InvalidInput` if a call has neither IDs nor filters, instead of acting on everything."""
    if not target.ids and not target.filters:
        raise InvalidInput(
            "select deliveries with either IDs or filters",
            hint="for example, set `destination`, or set `state` to waiting for all waiting deliveries",
        )


def normalize_ids(ids: Sequence[str]) -> list[str]:
    """Return delivery IDs as the ledger spells them, without duplicates."""
    return list(dict.fromkeys(to_text("dlv", from_text("dlv", delivery_id)) for delivery_id in ids))


def describe(deliveries: Deliveries) -> dict[str, Any]:
    """Return a selection's filters, or its number of IDs, for the audit log."""
    if not isinstance(deliveries, DeliveryFilter):
        return {"ids": len(deliveries)}
    values = {field.name: getattr(deliveries, field.name) for field in fields(deliveries)}
    values["dispositions"] = deliveries.dispositions and [state.label for state in deliveries.dispositions]
    return {name: value for name, value in values.items() if value is not None}


def to_waiting_filter(dead: DeadLetterFilter) -> DeliveryFilter:
    """Return a filter for the waiting deliveries that match the conditions of a dead letter filter.

    ``since`` is dropped: it bounds the end of a failure, and a waiting delivery is still failing.
    """
    conditions = {name: getattr(dead, name) for name in (*SELECTION_FIELDS, "event_types") if name != "since"}
    return DeliveryFilter(**without_none(**conditions), dispositions=(Disposition.WAITING,))


def has_more_unfinished(ledger: Ledger, most: int) -> bool:
    """Return whether the ledger has more than ``most`` unfinished deliveries, all of which a search may scan."""
    return bool(ledger.read_sync(lambda tx: tx.rows(sql("count_live"), (most + 1,)))[0][0] > most)


def names_work(deliveries: Deliveries) -> bool:
    """Return whether a selection names its deliveries by ID or key, whatever their state."""
    if not isinstance(deliveries, DeliveryFilter):
        return True
    has_key = deliveries.key is not None or deliveries.event_key is not None
    return has_key and set(deliveries.dispositions or _UNFINISHED) >= set(_UNFINISHED)


def batches(
    ledger: Ledger, deliveries: Deliveries, actor: str, as_of: int, *, with_dead: bool = False
) -> Iterator[Sequence[int]]:
    """Yield the seqs of a selection, oldest first. A filter matches only deliveries accepted by the time ``as_of``.

    With ``with_dead``, a filter that matches waiting deliveries also matches dead ones.
    """
    if not isinstance(deliveries, DeliveryFilter):
        listed = ledger.read_sync(partial(lookup.resolve_deliveries, actor=actor, delivery_ids=deliveries))
        yield from batched(sorted(listed), BATCH_SIZE)
        return
    until = deliveries.accepted_until
    filters = replace(
        deliveries,
        dispositions=[state for state in deliveries.dispositions or _UNFINISHED if state in _UNFINISHED],
        accepted_until=as_of + 1 if until is None else min(until, as_of + 1),
    )
    includes_dead, after = with_dead and Disposition.WAITING in (filters.dispositions or ()), 0

    def search(tx: Tx) -> list[int]:
        """Use one snapshot, because a replay moves deliveries between the states."""
        seqs = oldest_seqs(tx, filters, after, _SEARCH_SIZE)
        return sorted(seqs + _oldest_dead(tx, filters, after))[:_SEARCH_SIZE] if includes_dead else seqs

    while True:
        seqs = ledger.read_sync(search)
        yield from batched(seqs, BATCH_SIZE)
        if len(seqs) < _SEARCH_SIZE:
            return
        after = seqs[-1]


def _oldest_dead(tx: Tx, filters: DeliveryFilter, after: int) -> list[int]:
    """Return the next dead deliveries that match, including those that the filters' replay has yet to send."""
    replays = replay_plans.list_replays(tx, filters.redrive) if filters.redrive and not names_work(filters) else []
    # A plan that copies messages lists their IDs instead of their seqs.
    planned_in = replays[0] if replays and not replays[0].copies_messages else None
    dead = replace(filters, dispositions=[Disposition.DEAD], redrive=None)
    return oldest_seqs(tx, dead, after, _SEARCH_SIZE, planned_in=planned_in)
