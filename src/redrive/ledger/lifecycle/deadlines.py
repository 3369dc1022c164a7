"""Extend the deadlines of paused or postponed deliveries, in the caller's transaction.

:mod:`redrive.ledger.limits.pauses` describes the rule and computes the extensions.
"""

import json
from collections.abc import Mapping, Sequence
from typing import Any

from redrive.domain.delivery import Disposition
from redrive.domain.ordering import BLOCKED_OFFSET_US
from redrive.ledger.limits import limit_scopes, pauses
from redrive.ledger.limits.pauses import DeadlineExtension, DeadlineRow, age_stopping_pauses, uncredited_pause_us
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tx import Row, Tx


def owed_extension_us(tx: Tx, now: int, seq: int) -> int:
    """Return the deadline extension, in microseconds, owed to a delivery that the caller has locked."""
    return owed_extensions(tx, now, [seq]).get(seq, 0)


def owed_extensions(tx: Tx, now: int, seqs: Sequence[int]) -> dict[int, int]:
    """Return the microseconds owed to each locked delivery, or nothing if no pause stops aging."""
    return (
        pauses.uncredited_times(tx, now, _read_deadline_rows(tx, seqs).values()) if pauses.is_aging_stopped(tx) else {}
    )


def ensure_deadlines(tx: Tx, now: int, earliest: Mapping[int, int]) -> None:
    """Keep locked, waiting deliveries from expiring before the given times. Call this before postponing them."""
    tx.many(sql("order_settle"), [(seq, now) for seq in earliest])  # a later due time would forfeit the blocked time
    missing_us = {
        row: amount
        for seq, row in _read_deadline_rows(tx, list(earliest)).items()
        if (amount := earliest[seq] - row.deadline_at % BLOCKED_OFFSET_US) > 0
    }
    owed_us = pauses.uncredited_times(tx, now, missing_us)
    extend_deadlines(tx, now, {row: max(amount, owed_us[row.seq]) for row, amount in missing_us.items()})


def credit_paused_time(tx: Tx, now: int, seq: int) -> bool:
    """Extend a waiting delivery's deadline by its paused time. Return False if it would still be expired."""
    row = _read_deadline_rows(tx, [seq])[seq]
    extension_us = uncredited_pause_us(row, age_stopping_pauses(tx, row.scopes), now)
    if not extension_us or row.deadline_at + extension_us <= now:
        return False
    extend_deadlines(tx, now, {row: extension_us})
    return True


def credit_held_time(tx: Tx, now: int, seq: int) -> None:
    """Extend the deadline of a locked, waiting delivery by its held and paused time. Call this before releasing it."""
    row = _read_deadline_rows(tx, [seq])[seq]
    if extension_us := pauses.uncredited_times(tx, now, [row])[seq]:
        extend_deadlines(tx, now, {row: extension_us})


def extend_deadlines(tx: Tx, now: int, amounts: Mapping[DeadlineRow, int]) -> None:
    """Extend each waiting delivery's deadline by the given microseconds and record that in its history."""
    if amounts:
        rows_json = json.dumps([[row.seq, amount, row.generation, row.fence] for row, amount in amounts.items()])
        updated_count = len(tx.rows(sql("age_extend"), (rows_json,)))
        if updated_count != len(amounts):
            raise AssertionError(f"only {updated_count} of {len(amounts)} deadlines were extended")
        tx.run(sql("age_note"), (rows_json, now))


def extend_deadline(tx: Tx, now: int, seq: int, amount: int) -> None:
    """Extend the deadline of one waiting delivery, which the caller has locked."""
    extend_deadlines(tx, now, {_read_deadline_rows(tx, [seq])[seq]: amount})


def run_maintenance(tx: Tx, now: int) -> bool:
    """End one expired pause, or extend one batch of deadlines for an ended pause.

    Returns True if it made progress and should be called again.
    """
    rows = tx.rows(sql("pause_next"), (now,))
    if not rows:
        return False
    pause = pauses.build_view(rows[0])
    if pause.ended_at is None:
        assert pause.until_at is not None  # only a timed pause can expire
        pauses.end_pause(tx, now, pause, pause.until_at, pauses.SYSTEM_ACTOR, pauses.EXPIRED_REASON)
        limit_scopes.delete_unused(tx, now)
        return True
    return _extend_deadlines(tx, now, rows[0]).moved


def credit_ended_pause(tx: Tx, now: int, number: int) -> DeadlineExtension:
    """Extend the next batch of deadlines for an ended pause."""
    rows = tx.rows(sql("pause_lock"), (number,))
    return _extend_deadlines(tx, now, rows[0]) if rows else DeadlineExtension(done=True, moved=False)


def _extend_deadlines(tx: Tx, now: int, pause_row: Row) -> DeadlineExtension:
    """Extend the deadlines of the next batch of deliveries affected by a pause, in seq order.

    If a delivery is locked, or is running and owed an extension, the next call starts from that delivery.
    """
    pause, after_seq = pauses.build_view(pause_row), pause_row[-1]
    prefer_index_scans(tx, sort=False)
    queries = {"tenant": "age_seqs_tenant", "destination": "age_seqs_destination"}
    params: tuple[Any, ...] = (after_seq, pauses.SCAN_LIMIT)
    if pause.kind in queries:
        count, last_seq, unfinished_json = tx.rows(sql(queries[pause.kind]), (*params, pause.name))[0]
    else:
        count, last_seq, unfinished_json = tx.rows(sql("age_seqs_all"), params)[0]
    seqs: list[int] = json.loads(unfinished_json)
    chunk = seqs[: pauses.CHUNK_SIZE]
    rows = _read_deadline_rows(tx, chunk)
    owed_us = pauses.uncredited_times(tx, now, rows.values())
    extensions: dict[DeadlineRow, int] = {}
    blocked_seq: int | None = None
    for seq in chunk:
        row, extension_us = rows.get(seq), owed_us.get(seq, 0)
        if row is None or (extension_us and row.disposition == Disposition.LEASED):
            blocked_seq = seq if blocked_seq is None else blocked_seq
        elif extension_us and row.disposition == Disposition.WAITING:
            extensions[row] = extension_us
    extend_deadlines(tx, now, extensions)
    cursor = chunk[-1] if len(seqs) > pauses.CHUNK_SIZE else last_seq if last_seq is not None else after_seq
    is_done = blocked_seq is None and len(seqs) <= pauses.CHUNK_SIZE and count < pauses.SCAN_LIMIT
    cursor = cursor if blocked_seq is None else max(after_seq, blocked_seq - 1)
    if is_done or cursor > after_seq:
        tx.run(sql("pause_swept"), (pause.number, cursor, now if is_done else None))
    return DeadlineExtension(is_done, moved=is_done or bool(extensions) or cursor > after_seq)


def _read_deadline_rows(tx: Tx, seqs: Sequence[int]) -> dict[int, DeadlineRow]:
    rows = [DeadlineRow._make(row) for row in tx.rows(sql("age_rows"), (json.dumps(list(seqs)),))] if seqs else []
    return {row.seq: row for row in rows}
