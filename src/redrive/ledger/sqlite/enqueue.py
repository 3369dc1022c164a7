"""Enqueueing and publishing on SQLite: an event and its deliveries are inserted in one transaction.

The functions take a :class:`~redrive.ledger.sqlite.tx.Tx`, so they run in either the writer's transaction or the
application's.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import chain, islice
from typing import Any

from redrive.domain import identity
from redrive.domain.channels import stored_channels
from redrive.domain.delivery import (
    MAX_RECORDED_DUPLICATES,
    AcceptResult,
    Disposition,
    EnqueueResult,
    EventToInsert,
    MatchedJob,
    NewDelivery,
    PublishResult,
    QueueStage,
)
from redrive.domain.metrics import DUPLICATE_PREFIX
from redrive.domain.pools import route_name
from redrive.errors import Conflict
from redrive.ledger.base import FanOutOf
from redrive.ledger.limits.admission import ENGINES_PATH
from redrive.ledger.sqlite.admit import admit, count_refused
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.tables.legacy_keys import first_stored_id, may_be_legacy_encoding
from redrive.ledger.tables.policies import policy_row
from redrive.ledger.tables.pools import options_row
from redrive.ledger.tables.subscriptions import Subscriptions
from redrive.ledger.tx import Params, Tx


@lru_cache(maxsize=4096)
def _route(handler: str, envelope_version: int, pool: str | None, priority: int) -> int:
    """Return the cached ID of a handler and payload version, by which workers select the deliveries they can run."""
    return identity.compute_route_id(route_name(handler, pool, priority), envelope_version)


def advance_clock(tx: Tx, estimate: int) -> int:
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
    first_seq = tx.rows(sql("identity_next"))[0][0]
    rows = [(first_seq + n, item.delivery_id, item.payload_hash, now) for n, item in enumerate(items)]
    seqs = _insert_new(tx, sql("identity_insert"), sql("identity_find"), rows)
    results: list[EnqueueResult] = []
    delivery_rows: list[Params] = []
    state_rows: list[Params] = []
    option_rows: list[Params] = []
    policies: dict[int, str] = {}
    for index, (item, seq) in enumerate(zip(items, seqs, strict=True)):
        if seq is None:
            results.append(_handle_existing(tx, now, item, first_seq, path=path, producer=producer))
            continue
        version, spec = policy_row(item.policy)
        policies[version] = spec
        due_at = item.available_at if item.available_at is not None else now + item.delay_us
        # max_age counts from the due time, so a scheduled delay does not use it up.
        attempts, deadline = item.budget or (item.policy.max_attempts, max(due_at, now) + item.policy.max_age)
        event_seq = None if event_seqs is None else event_seqs[index]
        delivery_rows.append(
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
                due_at,
                int(item.hold),
                item.parent,
                item.merge and item.merge.mode.value,
            )
        )
        state_rows.append(
            (
                seq,
                _route(item.handler, item.envelope_version, item.pool, item.priority),
                identity.compute_flow_id(item.handler, item.envelope_version, item.destination, item.tenant),
                item.priority,
                int(item.hold),
                attempts,
                deadline,
                due_at,
                identity.compute_share_id(item.tenant),
                int(QueueStage.ASLEEP if due_at > now else QueueStage.IN_LINE),
                item.content_type,
            )
        )
        if item.options is not None:
            option_rows.append((seq, *(options_row(item) or ())))
        results.append(EnqueueResult(seq, item.delivery_id, AcceptResult.CREATED))
    for version, spec in policies.items():
        tx.run(sql("policy_insert"), (version, spec))
    if delivery_rows:
        tx.many(sql("delivery_insert"), delivery_rows)
        tx.many(sql("state_insert"), state_rows)
    if option_rows:
        tx.many(sql("job_options_insert"), option_rows)
    return results


def with_stored_ids(tx: Tx, items: Sequence[NewDelivery]) -> list[NewDelivery]:
    """Give each job the first of its possible IDs that exists."""
    all_ids = b"".join([raw_id for item in items for raw_id in item.possible_ids])
    if not all_ids or not tx.rows(sql("identities_known"), (all_ids,))[0][0]:
        return list(items)
    return [
        item._replace(delivery_id=first_stored_id(tx, "identity_find", item.possible_ids, item.delivery_id))
        for item in items
    ]


def _handle_existing(tx: Tx, now: int, item: NewDelivery, first_seq: int, *, path: str, producer: str) -> EnqueueResult:
    """Record a repeated ID. Seqs from ``first_seq`` on belong to the current batch, whose rows are not yet inserted."""
    seq, known_hash = tx.rows(sql("identity_find"), (item.delivery_id,))[0]
    same_payload = known_hash == item.payload_hash or may_be_legacy_encoding(tx, seq, item.payload)
    result = _record_repeat(tx, now, seq, item.delivery_id, same_payload=same_payload, path=path, producer=producer)
    state = [(Disposition.WAITING,)] if seq >= first_seq else tx.rows(sql("stands"), (seq,))
    return MatchedJob.of(result, state=state[0][0] if state else None)


def _record_repeat(
    tx: Tx, now: int, seq: int, delivery_id: bytes, *, same_payload: bool, path: str, producer: str
) -> EnqueueResult:
    """Count an enqueue of an existing ID as a duplicate or, if its payload differs, as a conflict."""
    decision = AcceptResult.DUPLICATE if same_payload else AcceptResult.CONFLICT
    total = tx.rows(sql("repeat_count"), (seq, int(same_payload), int(not same_payload)))[0][0]
    if total <= MAX_RECORDED_DUPLICATES:
        tx.run(sql("repeat_insert"), (seq, total, now, decision.value, path, producer))
    count_rejections(tx, {f"{DUPLICATE_PREFIX}{decision}": 1})
    return EnqueueResult(seq, delivery_id, decision)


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
    for (event, fan_out), seq in zip(events, seqs, strict=True):
        if seq is not None:
            due_at = event.delayed_until(now)
            deliveries += fan_out if due_at is None else [item._replace(available_at=due_at) for item in fan_out]
            event_seqs += [seq] * len(fan_out)
    accepted = iter(accept(tx, now, deliveries, path=path, producer=producer, event_seqs=event_seqs))
    subscriptions = Subscriptions(tx)
    results = []
    for (event, fan_out), seq in zip(events, seqs, strict=True):
        if seq is None:
            results.append(_handle_existing_event(tx, now, event, path=path, producer=producer))
            continue
        own_deliveries = tuple(islice(accepted, len(fan_out)))  # they were accepted in the order of their events
        withheld_as = None if fan_out else subscriptions.withheld_as(event)
        results.append(PublishResult(event.event_id, AcceptResult.CREATED, own_deliveries, withheld_as=withheld_as))
    return results


def _accept_event_rows(
    tx: Tx, now: int, events: Sequence[tuple[EventToInsert, Sequence[NewDelivery]]]
) -> list[int | None]:
    """Insert events and return each one's seq, or None if it already exists."""
    first_seq = tx.rows(sql("event_next"))[0][0]
    rows = [
        (
            first_seq + n,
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
            event.destination,
            event.version,
            event.delayed_until(now),
            stored_channels(event.channels),
        )
        for n, (event, fan_out) in enumerate(events)
    ]
    return _insert_new(tx, sql("event_insert"), sql("event_find"), rows)


def _insert_new(tx: Tx, statement: str, find_statement: str, rows: Sequence[tuple[Any, ...]]) -> list[int | None]:
    """Insert ``(seq, id, ...)`` rows and return each seq, or None if the ID already exists.

    There is only one writer, so callers can assign seqs by counting up from the current maximum.
    """
    if tx.many(statement, rows) == len(rows):
        return [row[0] for row in rows]
    return [row[0] if tx.rows(find_statement, (row[1],))[0][0] == row[0] else None for row in rows]


def _may_fail(tx: Tx, exists_query: str, ids: Sequence[bytes]) -> bool:
    """Return whether a call may need a rollback: an ID exists or appears twice, or a queue depth limit is set.

    Other calls skip the savepoint, which copies every modified page and accounts for a fifth of the cost.
    """
    return (
        len(set(ids)) < len(ids)
        or bool(tx.rows(sql(exists_query), (b"".join(ids),))[0][0])
        or bool(tx.rows(sql("ceilings"))[0][0])
    )


def _handle_existing_event(tx: Tx, now: int, event: EventToInsert, *, path: str, producer: str) -> PublishResult:
    """Record a duplicate or conflicting publish and return the existing event's deliveries."""
    event_seq, *content = tx.rows(sql("event_find"), (event.event_id,))[0]
    same_payload = content == [
        event.event_type,
        event.payload_hash,
        event.destination,
        event.version,
        stored_channels(event.channels),
    ]
    repeats = [
        _record_repeat(tx, now, seq, delivery_id, same_payload=same_payload, path=path, producer=producer)
        for seq, delivery_id in tx.rows(sql("event_deliveries"), (event_seq,))
    ]
    if not same_payload and not repeats:
        count_rejections(tx, {Conflict.code: 1})  # there is no delivery to record it against
    return PublishResult(
        event.event_id, AcceptResult.DUPLICATE if same_payload else AcceptResult.CONFLICT, tuple(repeats)
    )


def accept_all(tx: Tx, now: int, items: Sequence[NewDelivery], *, path: str, producer: str) -> list[EnqueueResult]:
    """Insert all deliveries, or none if one conflicts or a queue depth limit rejects the call.

    Conflicts are still recorded and returned, and a rejection is counted.
    """
    items = with_stored_ids(tx, items)
    needs_savepoint = _may_fail(tx, "identities_known", [item.delivery_id for item in items])
    if needs_savepoint:
        tx.run("SAVEPOINT redrive_accept")
    # ``admit`` then checks the queue depth limits, from which redrive's own work (``ENGINES_PATH``) is exempt.
    results = accept(tx, now, items, path=path, producer=producer)
    if any(result.decided is AcceptResult.CONFLICT for result in results):
        tx.run("ROLLBACK TO redrive_accept")
        record_conflicts(tx, now, results, path=path, producer=producer)
    elif needs_savepoint and path != ENGINES_PATH and (refusal := admit(tx, now, _created_pairs(items, results))):
        tx.run("ROLLBACK TO redrive_accept")
        count_refused(tx, path)
        results = [EnqueueResult(0, item.delivery_id, AcceptResult.REFUSED, refusal) for item in items]
    if needs_savepoint:
        tx.run("RELEASE redrive_accept")
    return results


def _created_pairs(items: Iterable[NewDelivery], results: Iterable[EnqueueResult]) -> Iterator[tuple[NewDelivery, int]]:
    return (
        (item, result.seq)
        for item, result in zip(items, results, strict=True)
        if result.decided is AcceptResult.CREATED
    )


def record_conflicts(tx: Tx, now: int, results: Sequence[EnqueueResult], *, path: str, producer: str) -> None:
    """Record conflicts with existing deliveries after their batch was rolled back."""
    for result in results:
        if result.decided is AcceptResult.CONFLICT and tx.rows(sql("identity_find"), (result.delivery_id,)):
            _record_repeat(tx, now, result.seq, result.delivery_id, same_payload=False, path=path, producer=producer)


def publish_all(
    tx: Tx, now: int, events: Sequence[EventToInsert], fan_out: FanOutOf, *, path: str, producer: str
) -> list[PublishResult]:
    """Publish all events, or none if one conflicts or a queue depth limit rejects the call."""
    events = [
        event._replace(event_id=first_stored_id(tx, "event_find", event.possible_ids, event.event_id))
        if event.possible_ids
        else event
        for event in events
    ]
    needs_savepoint = _may_fail(tx, "events_known", [event.event_id for event in events])
    if needs_savepoint:
        tx.run("SAVEPOINT redrive_publish")
    accepted = list(zip(events, fan_out(tx, events), strict=True))
    # ``admit`` then checks the queue depth limits, from which redrive's own work (``ENGINES_PATH``) is exempt.
    results = accept_events(tx, now, accepted, path=path, producer=producer)
    if any(result.decided is AcceptResult.CONFLICT for result in results):
        tx.run("ROLLBACK TO redrive_publish")
        for result in results:
            if result.decided is AcceptResult.CONFLICT:
                record_conflicts(tx, now, result.deliveries, path=path, producer=producer)
                if not result.deliveries:
                    count_rejections(tx, {Conflict.code: 1})
    elif needs_savepoint and path != ENGINES_PATH:
        created = chain.from_iterable(
            _created_pairs(fan_out, result.deliveries)
            for (_, fan_out), result in zip(accepted, results, strict=True)
            if result.decided is AcceptResult.CREATED
        )
        if refusal := admit(tx, now, created):
            tx.run("ROLLBACK TO redrive_publish")
            count_refused(tx, path)
            results = [PublishResult(event.event_id, AcceptResult.REFUSED, (), refusal) for event in events]
    if needs_savepoint:
        tx.run("RELEASE redrive_publish")
    return results


def count_rejections(tx: Tx, counts: Mapping[str, int]) -> None:
    """Increment the counters of rejected enqueue calls, keyed by error code."""
    for code, count in counts.items():
        tx.run(sql("rejection_count"), (code, count))
