"""Rows and read-only records of batches, their members and their callbacks."""

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from redrive.domain.delivery import Disposition
from redrive.domain.identity import from_text, to_text
from redrive.domain.results import decode_result
from redrive.errors import NotFound, ResultUnavailable
from redrive.ledger.record_base import Record
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

PREFIX: Final = "bch"
STATES: Final = ("running", "succeeded", "failed", "cancelled")
ON_SUCCESS: Final = "on_success"
ON_COMPLETE: Final = "on_complete"
LOST: Final = -1
"""The state of a member whose delivery is missing without a record of its outcome. It counts as cancelled."""


class BatchRow(NamedTuple):
    """A row of the ``batch`` table."""

    number: int
    batch_id: bytes
    tenant: str
    key: str | None
    handler: str | None
    digest: bytes
    created_at: int
    completed_at: int | None
    succeeded_at: int | None
    cancelled_at: int | None
    cancelled_by: str | None
    cancel_reason: str | None
    closed_at: int | None
    counts: str | None
    purged_at: int | None

    @property
    def id(self) -> str:
        """The ``bch_`` ID."""
        return to_text(PREFIX, bytes(self.batch_id))

    @property
    def state(self) -> str:
        """One of :data:`STATES`."""
        if self.succeeded_at is not None:
            return "succeeded"
        if self.cancelled_at is not None:
            return "cancelled"
        return "running" if self.completed_at is None else "failed"


@dataclass(frozen=True, slots=True)
class BatchCallback(Record):
    """A batch's callback."""

    name: str
    """``on_success`` or ``on_complete``."""
    handler: str
    delivery: str | None
    """The callback's delivery ID, once it has been enqueued."""
    enqueued_at: int | None
    state: str | None
    """The state of that delivery. None before it is enqueued, and after ledger retention has deleted it."""


@dataclass(frozen=True, slots=True)
class BatchView(Record):
    """A batch's state, and the number of its members in each state."""

    id: str
    tenant: str
    key: str | None
    handler: str | None
    """The handler of the first member."""
    state: str
    """``running``, ``succeeded``, ``failed`` or ``cancelled``. A failed batch can still succeed until it is closed."""
    total: int
    waiting: int
    running: int
    succeeded: int
    dead: int
    cancelled: int
    callbacks: tuple[BatchCallback, ...]
    created_at: int
    completed_at: int | None
    """When all members had first finished, in any state."""
    closed_at: int | None
    """When the batch's state became final. The counts do not change afterwards."""
    cancelled_at: int | None
    cancelled_by: str | None
    cancel_reason: str | None
    purged_at: int | None
    """When ledger retention deleted the list of members and their results."""


@dataclass(frozen=True, slots=True)
class BatchMember(Record):
    """A job in a batch."""

    delivery: str
    handler: str
    state: str
    """``waiting``, ``leased``, ``delivered``, ``no_op``, ``dead`` or ``cancelled``."""
    deleted: bool
    """Whether ledger retention has deleted the delivery. The batch keeps its state and result."""


@dataclass(frozen=True, slots=True)
class MemberResult(Record):
    """A member's state and stored return value."""

    delivery: str
    handler: str
    state: str
    value: Any = field(repr=False)
    """The return value, if the job succeeded and stored one."""
    omitted: str | None
    """The reason that the return value could not be stored, if any."""


def not_found_error(batch_id: str) -> NotFound:
    """Return the error for a batch that does not exist, or that the caller may not see."""
    hint = "a batch that was created in a transaction exists after the commit; the console lists all batches"
    return NotFound(f"no batch {batch_id} on this ledger", param="id", hint=hint)


def find_batch(tx: Tx, raw_id: bytes) -> BatchRow | None:
    """Return the batch with this stored ID, if any."""
    return next(map(BatchRow._make, tx.rows(sql("batch_find"), (raw_id,))), None)


def get_batch(tx: Tx, batch_id: str) -> BatchRow:
    """Return the batch with this ``bch_`` ID, or raise :class:`NotFound`."""
    row = find_batch(tx, from_text(PREFIX, batch_id))
    if row is None:
        raise not_found_error(batch_id)
    return row


def count_members(tx: Tx, batch: int) -> dict[int, int]:
    """Count a batch's members by ``Disposition``. This reads every member."""
    return dict(tx.rows(sql("batch_counts"), (batch,)))


def summarize(counts: Mapping[int, int]) -> list[int]:
    """Reduce counts by ``Disposition`` to those of waiting, running, successful, dead and cancelled members."""
    groups = (
        (Disposition.WAITING,),
        (Disposition.LEASED,),
        (Disposition.DELIVERED, Disposition.NO_OP),
        (Disposition.DEAD,),
        (Disposition.CANCELLED, LOST),
    )
    return [sum(counts.get(state, 0) for state in group) for group in groups]


def load_callbacks(tx: Tx, batch: int) -> tuple[BatchCallback, ...]:
    """Return a batch's callbacks, ``on_success`` first."""
    return tuple(
        BatchCallback(
            name,
            handler,
            delivery_id and to_text("dlv", bytes(delivery_id)),
            enqueued_at,
            None if state is None else Disposition(state).label,
        )
        for name, handler, delivery_id, enqueued_at, state in tx.rows(sql("batch_callbacks"), (batch,))
    )


def load_view(tx: Tx, row: BatchRow) -> BatchView:
    """Describe a batch. The members of an open batch are counted."""
    counts = summarize(count_members(tx, row.number)) if row.counts is None else json.loads(row.counts)
    waiting, running, succeeded, dead, cancelled = counts
    return BatchView(
        *(row.id, row.tenant, row.key, row.handler, row.state),
        *(sum(counts), waiting, running, succeeded, dead, cancelled),
        load_callbacks(tx, row.number),
        *(row.created_at, row.completed_at, row.closed_at, row.cancelled_at),
        *(row.cancelled_by, row.cancel_reason, row.purged_at),
    )


def load_members(tx: Tx, batch: int, after: int, state: Disposition | None, limit: int) -> list[BatchMember]:
    """Return the members that follow the position ``after``."""
    params = (batch, after, None if state is None else int(state), limit)
    return [
        BatchMember(to_text("dlv", bytes(delivery_id)), handler, Disposition(disposition).label, bool(deleted))
        for _, delivery_id, handler, disposition, deleted in tx.rows(sql("batch_members"), params)
    ]


def load_results(
    tx: Tx, row: BatchRow, after: int, limit: int, decrypt: Callable[[str], str | None] | None = None
) -> tuple[list[MemberResult], int]:
    """Return the results of the members that follow the position ``after``, and the last one's position."""
    if row.purged_at is not None:
        raise ResultUnavailable(f"ledger retention has deleted the results of batch {row.id}")
    rows = tx.rows(sql("batch_results"), (row.number, after, limit))
    results = [
        MemberResult(
            to_text("dlv", bytes(delivery_id)),
            handler,
            Disposition(state).label,
            *decode_result(value, omitted, decrypt),
        )
        for _, delivery_id, handler, state, value, omitted in rows
    ]
    return results, rows[-1][0] if rows else after
