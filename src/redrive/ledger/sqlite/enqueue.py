"""Enqueueing and publishing on SQLite: an event and its deliveries are inserted in one transaction.

The functions take a :class:`~redrive.ledger.sqlite.tx.Tx`, so they run in either the writer's transaction or the
application's.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import chain
from typing import Any

from redrive.domain import identity
from redrive.domain.delivery import (
    REPEATS_LISTED,
    AcceptResult,
    Disposition,
    EnqueueResult,
    EventToInsert,
    MatchedJob,
    NewDelivery,
    PublishResult,
    QueueStage,
)
from redrive.domain.metrics import REPEAT
from redrive.domain.policy import Policy
from redrive.errors import Conflict
from redrive.ledger.base import FanOutOf
from redrive.ledger.limits.admission import ENGINES_PATH
from redrive.ledger.sqlite.admit import admit, count_refused
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.sqlite.tx import Params, Tx


@lru_cache(maxsize=4096)
def _route(handler: str, envelope_version: int) -> int:
    return identity.route_of(handler, envelope_version)


@lru_cache(maxsize=16384)
def _flow(handler: str, envelope_version: int, destination: str, tenant: str) -> int:
    return identity.flow_of(handler, envelope_version, destination, tenant)


@lru_cache(maxsize=16384)
def _share(tenant: str) -> int:
    return identity.share_of(tenant)


@lru_cache(maxsize=1024)
def _policy_row(policy: Policy) -> tuple[int, str]:
    return policy.version, policy.spec()


def tick(tx: Tx, estimate: int) -> int:
    """Advance and return ledger time. As a transaction's first statement, this also acquires the write lock."""
    now: int = tx.rows(sql("clock_tick"), (estimate,))[0][0]
    return now


def accept(
    tx: Tx,
    now: int,
    items: Sequence[NewDelivery],
    *,
    path: str,
    producer: str,
    event_seqs: Sequence[int] | None = None,
) -> list[EnqueueResult]:
    """Insert deliveries and return one result per item, in order. Duplicates and conflicts are results, not errors.

    ``path`` and ``producer`` identify the caller in the record of duplicates. ``event_seqs`` gives the event that
    stores each item's payload, if payloads are not inline.
    """
    if not items:
        return []
    first = tx.rows(sql("identity_next"))[0][0]
    rows = [(first + n, item.delivery_id, item.payload_hash, now) for n, item in enumerate(items)]
    seqs = _insert_new(tx, sql("identity_insert"), sql("identity_find"), rows)
    results: list[EnqueueResult] = []
    facts: list[Params] = []
    states: list[Params] = []
    policies: dict[int, str] = {}
    for index, (item, seq) in enumerate(zip(items, seqs, strict=True)):
        if seq is None:
            results.append(_found(tx, now, item, first, path=path, producer=producer))
            continue
        version, spec = _policy_row(item.policy)
        policies[version] = spec
        due = item.available_at if item.available_at is not None else now + item.delay_us
        # max_age counts from the due time, so a scheduled delay does not use it up.
        attempts, deadline = item.budget or (item.policy.max_attempts, max(due, now) + item.policy.max_age)
        event_seq = None if event_seqs is None else event_seqs[index]
        facts.append(
            (
                seq,
                item.delivery_id,
                item.handler,
                item.tenant,
                item.scope,
                item.destination,
                item.key_text,
                event_seq,
                item.payload,
                item.content_type,
                item.envelope_version,
                version,
                attempts,
                deadline,
                now,
                due,
                int(item.hold),
                item.parent,
                item.merge and item.merge.mode.value,
            )
        )
        states.append(
            (
                seq,
                _route(item.handler, item.envelope_version),
                _flow(item.handler, item.envelope_version, item.destination, item.tenant),
                item.priority,
                int(item.hold),
                attempts,
                deadline,
                due,
                _share(item.tenant),
                int(QueueStage.ASLEEP if due > now else QueueStage.IN_LINE),
            )
        )
        results.append(EnqueueResult(seq, item.delivery_id, AcceptResult.CREATED))
    for version, spec in policies.items():
        tx.run(sql("policy_insert"), (version, spec))
    if facts:
        tx.many(sql("delivery_insert"), facts)
        tx.many(sql("state_insert"), states)
    return results


def _found(tx: Tx, now: int, item: NewDelivery, first: int, *, path: str, producer: str) -> EnqueueResult:
    """Record a repeated ID. Seqs from ``first`` on belong to the current batch, whose rows are not yet inserted."""
    seq, known_hash = tx.rows(sql("identity_find"), (item.delivery_id,))[0]
    result = _repeat(tx, now, seq, item.delivery_id, same=known_hash == item.payload_hash, path=path, producer=producer)
    state = [(Disposition.WAITING,)] if seq >= first else tx.rows(sql("stands"), (seq,))
    return MatchedJob.of(result, state=state[0][0] if state else None)


def _repeat(tx: Tx, now: int, seq: int, delivery_id: bytes, *, same: bool, path: str, producer: str) -> EnqueueResult:
    decided = AcceptResult.DUPLICATE if same else AcceptResult.CONFLICT
    total = tx.rows(sql("repeat_count"), (seq, int(same), int(not same)))[0][0]
    if total <= REPEATS_LISTED:
        tx.run(sql("repeat_insert"), (seq, total, now, decided.value, path, producer))
    count_rejections(tx, {f"{REPEAT}{decided}": 1})
    return EnqueueResult(seq, delivery_id, decided)


def accept_events(
    tx: Tx,
    now: int,
    events: Sequence[tuple[EventToInsert, Sequence[NewDelivery]]],
    *,
    path: str,
    producer: str,
) -> list[PublishResult]:
    """Insert events and their deliveries. A duplicate event returns the deliveries of its first publish."""
    seqs = _accept_event_rows(tx, now, events)
    deliveries: list[NewDelivery] = []
    event_seqs: list[int] = []
    for (_, fan_out), seq in zip(events, seqs, strict=True):
        if seq is not None:
            deliveries += fan_out
            event_seqs += [seq] * len(fan_out)
    made = iter(accept(tx, now, deliveries, path=path, producer=producer, event_seqs=event_seqs))
    return [
        PublishResult(event.event_id, AcceptResult.CREATED, tuple(next(made) for _ in fan_out))
        if seq is not None
        else _published(tx, now, event, path=path, producer=producer)
        for (event, fan_out), seq in zip(events, seqs, strict=True)
    ]


def _accept_event_rows(
    tx: Tx, now: int, events: Sequence[tuple[EventToInsert, Sequence[NewDelivery]]]
) -> list[int | None]:
    """Insert events and return each one's seq, or None if it already exists."""
    first = tx.rows(sql("event_next"))[0][0]
    rows = [
        (
            first + n,
            event.event_id,
            event.event_key,
            event.event_type,
            event.tenant,
            event.scope,
            event.content_type,
            event.payload,
            event.payload_hash,
            event.envelope_version,
            event.occurred_at,
            now,
            len(fan_out),
        )
        for n, (event, fan_out) in enumerate(events)
    ]
    return _insert_new(tx, sql("event_insert"), sql("event_find"), rows)


def _insert_new(tx: Tx, statement: str, find: str, rows: Sequence[tuple[Any, ...]]) -> list[int | None]:
    """Insert ``(seq, id, ...)`` rows and return each seq, or None if the ID already exists.

    There is only one writer, so callers can assign seqs by counting up from the current maximum.
    """
    if tx.many(statement, rows) == len(rows):
        return [row[0] for row in rows]
    return [row[0] if tx.rows(find, (row[1],))[0][0] == row[0] else None for row in rows]


def _may_fail(tx: Tx, known: str, ids: Sequence[bytes]) -> bool:
    """Return whether a call may need a rollback: an ID exists or appears twice, or a queue depth limit is set.

    Other calls skip the savepoint, which copies every modified page and accounts for a fifth of the cost.
    """
    return (
        len(set(ids)) < len(ids)
        or bool(tx.rows(sql(known), (b"".join(ids),))[0][0])
        or bool(tx.rows(sql("ceilings"))[0][0])
    )


def _published(tx: Tx, now: int, event: EventToInsert, *, path: str, producer: str) -> PublishResult:
    """Record a duplicate or conflicting publish and return the existing event's deliveries."""
    event_seq, event_type, known_hash = tx.rows(sql("event_find"), (event.event_id,))[0]
    same = known_hash == event.payload_hash and event_type == event.event_type
    repeats = [
        _repeat(tx, now, seq, delivery_id, same=same, path=path, producer=producer)
        for seq, delivery_id in tx.rows(sql("event_deliveries"), (event_seq,))
    ]
    if not same and not repeats:
        count_unlisted_conflicts(tx, 1)
    return PublishResult(event.event_id, AcceptResult.DUPLICATE if same else AcceptResult.CONFLICT, tuple(repeats))


def accept_all(tx: Tx, now: int, items: Sequence[NewDelivery], *, path: str, producer: str) -> list[EnqueueResult]:
    """Insert all deliveries, or none if one conflicts or a queue depth limit rejects the call.

    Conflicts are still recorded and returned, and a rejection is counted.
    """
    undoable = _may_fail(tx, "identities_known", [item.delivery_id for item in items])
    if undoable:
        tx.run("SAVEPOINT redrive_accept")
    results = accept(tx, now, items, path=path, producer=producer)
    if any(result.decided is AcceptResult.CONFLICT for result in results):
        tx.run("ROLLBACK TO redrive_accept")
        note_conflicts(tx, now, results, path=path, producer=producer)
    elif undoable and path != ENGINES_PATH and (refusal := admit(tx, now, _created(items, results))):
        tx.run("ROLLBACK TO redrive_accept")
        count_refused(tx, path)
        results = [EnqueueResult(0, item.delivery_id, AcceptResult.REFUSED, refusal) for item in items]
    if undoable:
        tx.run("RELEASE redrive_accept")
    return results


def _created(items: Iterable[NewDelivery], results: Iterable[EnqueueResult]) -> Iterator[tuple[NewDelivery, int]]:
    return (
        (item, result.seq)
        for item, result in zip(items, results, strict=True)
        if result.decided is AcceptResult.CREATED
    )


def note_conflicts(tx: Tx, now: int, results: Sequence[EnqueueResult], *, path: str, producer: str) -> None:
    """Record conflicts with existing deliveries after their batch was rolled back."""
    for result in results:
        if result.decided is AcceptResult.CONFLICT and tx.rows(sql("identity_find"), (result.delivery_id,)):
            _repeat(tx, now, result.seq, result.delivery_id, same=False, path=path, producer=producer)


def count_unlisted_conflicts(tx: Tx, count: int) -> None:
    """Count conflicts on events that have no delivery to record them against."""
    count_rejections(tx, {Conflict.code: count})


def publish_all(
    tx: Tx, now: int, events: Sequence[EventToInsert], fan_out: FanOutOf, *, path: str, producer: str
) -> list[PublishResult]:
    """Publish all events, or none if one conflicts or a queue depth limit rejects the call."""
    undoable = _may_fail(tx, "events_known", [event.event_id for event in events])
    if undoable:
        tx.run("SAVEPOINT redrive_publish")
    accepted = list(zip(events, fan_out(tx, events), strict=True))
    results = accept_events(tx, now, accepted, path=path, producer=producer)
    if any(result.decided is AcceptResult.CONFLICT for result in results):
        tx.run("ROLLBACK TO redrive_publish")
        for result in results:
            if result.decided is AcceptResult.CONFLICT:
                note_conflicts(tx, now, result.deliveries, path=path, producer=producer)
                if not result.deliveries:
                    count_unlisted_conflicts(tx, 1)
    elif (
        undoable
        and path != ENGINES_PATH
        and (
            refusal := admit(
                tx,
                now,
                chain.from_iterable(
                    _created(fan_out, result.deliveries)
                    for (_, fan_out), result in zip(accepted, results, strict=True)
                    if result.decided is AcceptResult.CREATED
                ),
            )
        )
    ):
        tx.run("ROLLBACK TO redrive_publish")
        count_refused(tx, path)
        results = [PublishResult(event.event_id, AcceptResult.REFUSED, (), refusal) for event in events]
    if undoable:
        tx.run("RELEASE redrive_publish")
    return results


def count_rejections(tx: Tx, counts: Mapping[str, int]) -> None:
    """Increment the counters of rejected enqueue calls, keyed by error code."""
    for code, count in counts.items():
        tx.run(sql("rejection_count"), (code, count))
