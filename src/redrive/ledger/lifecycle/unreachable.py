"""The search for work that no worker will reach, because its wake-up was lost.

Parked flows, blocked deliveries and open batches cost workers nothing until a trigger wakes them. Wake-ups are only
hints: the deliveries' own state shows whether one is missing. :mod:`.repair`, ``status`` and ``ledger verify`` all use
the rules here. Each function needs a read transaction with one snapshot.
"""

import enum
from collections.abc import Callable, Collection, Iterator, Mapping
from functools import partial
from itertools import compress
from typing import Final, NamedTuple

from redrive.domain.identity import to_text
from redrive.domain.units import SECOND
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.turns import OFFER_US
from redrive.ledger.statements import ledger_now, prefer_index_scans, sql
from redrive.ledger.tables import batches
from redrive.ledger.tx import Tx, int_array

PAGE_SIZE = 500
"""Number of flows, keys or batches that one transaction examines."""
_IMMINENT_US: Final = 5 * SECOND
"""A parked flow that will be checked this soon needs no wake-up."""


class WakeupKind(enum.StrEnum):
    """The mechanisms that wait for wake-ups. The values are metric labels."""

    PARKED_FLOW = "parked_flow"
    TURN = "turn"
    BATCH_WATCH = "batch_watch"


class LostWakeup(NamedTuple):
    """A flow, key or batch that nothing will wake."""

    kind: WakeupKind
    target: int
    """The seq of the flow's first delivery, the key's ID, or the batch's number."""
    subject: str
    """The ID of the batch, or of a delivery in the flow or key."""
    tenant: str
    created_at: int


_Position = tuple[int, ...]


class _Page(NamedTuple):
    lost: list[LostWakeup]
    continues_after: _Position | None


def kinds_in_use(tx: Tx) -> list[WakeupKind]:
    """Return the mechanisms in which any work waits, with one index probe each."""
    return list(compress(WakeupKind, tx.rows(sql("repair_has_candidates"))[0]))


def scan(ledger: Ledger) -> Iterator[list[LostWakeup]]:
    """Search the whole ledger, and yield the lost wake-ups of each page, which are all of one kind. Blocks."""

    def read_page(kind: WakeupKind, after: _Position, tx: Tx) -> _Page:
        prefer_index_scans(tx)
        return _PAGE_READERS[kind](tx, ledger_now(tx, ledger.estimate()), after)

    for kind in ledger.peek_sync(kinds_in_use):
        after: _Position | None = ()
        while after is not None:
            lost, after = ledger.read_sync(partial(read_page, kind, after))
            yield lost


def among_due(tx: Tx, now: int, seqs: Collection[int]) -> set[int]:
    """Return those of some due deliveries that are parked, and that no claim will unpark."""
    if not seqs or tx.dialect != "postgres":
        return set()
    return {seq for (seq,) in tx.rows(sql("unreachable_parked"), (int_array(tx, seqs), now, _IMMINENT_US))}


def among_blocked(tx: Tx, now: int, seqs: Collection[int]) -> set[int]:
    """Return those of some blocked deliveries whose lock or sequence will not pass its turn on."""
    memberships = tx.rows(sql("repair_keys_of"), (int_array(tx, seqs),)) if seqs else []
    stalled = _stalled_keys(tx, now, {key_id for _, key_id in memberships})
    return {seq for seq, key_id in memberships if key_id in stalled}


def among_oldest_batches(tx: Tx, now: int) -> list[LostWakeup]:
    """Return the batches that no worker will examine, among the oldest :data:`PAGE_SIZE` open ones."""
    return _read_batches(tx, now, ()).lost if WakeupKind.BATCH_WATCH in kinds_in_use(tx) else []


def _stalled_keys(tx: Tx, now: int, key_ids: Collection[int]) -> dict[int, int]:
    """Map each key that needs a review and has no wake-up to one of its deliveries."""
    if not key_ids:
        return {}
    stalled: dict[int, int] = dict(tx.rows(sql("unreachable_keys"), (int_array(tx, key_ids), now, OFFER_US)))
    for (key_id,) in tx.rows(sql("repair_woken_keys"), (int_array(tx, stalled),)) if stalled else ():
        del stalled[key_id]
    return stalled


def _read_flows(tx: Tx, now: int, after: _Position) -> _Page:
    rows = tx.rows(sql("repair_next_flows"), (*(after or (-1, 0, 0, 0)), PAGE_SIZE))
    positions = {seq: tuple(position) for seq, *position in rows}
    lost = _describe(tx, WakeupKind.PARKED_FLOW, {seq: seq for seq in among_due(tx, now, positions)})
    return _Page(lost, max(positions.values()) if len(rows) == PAGE_SIZE else None)


def _read_keys(tx: Tx, now: int, after: _Position) -> _Page:
    key_ids = [key_id for (key_id,) in tx.rows(sql("repair_next_keys"), (*(after or (-1,)), PAGE_SIZE))]
    lost = _describe(tx, WakeupKind.TURN, _stalled_keys(tx, now, key_ids))
    return _Page(lost, (max(key_ids),) if len(key_ids) == PAGE_SIZE else None)


def _read_batches(tx: Tx, now: int, after: _Position) -> _Page:
    after = after or (0,)
    numbers = [number for (number,) in tx.rows(sql("repair_next_batches"), (*after, PAGE_SIZE))]
    unwatched = tx.rows(sql("unreachable_batches"), (*after, numbers[-1])) if numbers else []
    lost = _describe(tx, WakeupKind.BATCH_WATCH, {number: number for (number,) in unwatched})
    return _Page(lost, (numbers[-1],) if len(numbers) == PAGE_SIZE else None)


def _describe(tx: Tx, kind: WakeupKind, subjects: Mapping[int, int]) -> list[LostWakeup]:
    """Load the details of lost wake-ups. ``subjects`` maps each target to a delivery's seq or a batch's number."""
    if not subjects:
        return []
    is_batch = kind is WakeupKind.BATCH_WATCH
    statement = sql("unreachable_batch_details") if is_batch else sql("unreachable_delivery_details")
    details = {
        number: (to_text(batches.PREFIX if is_batch else "dlv", bytes(raw_id)), tenant, created_at)
        for number, raw_id, tenant, created_at in tx.rows(statement, (int_array(tx, subjects.values()),))
    }
    return [LostWakeup(kind, target, *details[number]) for target, number in subjects.items() if number in details]


_PAGE_READERS: Final[Mapping[WakeupKind, Callable[[Tx, int, _Position], _Page]]] = {
    WakeupKind.PARKED_FLOW: _read_flows,
    WakeupKind.TURN: _read_keys,
    WakeupKind.BATCH_WATCH: _read_batches,
}
