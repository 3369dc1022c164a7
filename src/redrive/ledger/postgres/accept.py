"""Encoding of enqueue and publish requests (orders) as SQL parameters, and decoding of their results."""

import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import accumulate, groupby, islice, starmap
from operator import attrgetter
from typing import Any, Final, cast

from redrive.domain import identity
from redrive.domain.channels import stored_channels
from redrive.domain.delivery import AcceptResult, EnqueueResult, EventToInsert, MatchedJob, NewDelivery, PublishResult
from redrive.domain.internal import listed_type_error
from redrive.domain.job_options import early_expiry_error
from redrive.domain.pending import Merge, changed_payload_error, past_deadline_error
from redrive.domain.policy import ResolvedPolicy
from redrive.domain.pools import route_name
from redrive.errors import RedriveError
from redrive.ledger.base import BatchRequest, EnqueueRequest, MergingEnqueueRequest, PublishRequest, WriteRequest
from redrive.ledger.limits.admission import ENGINES_PATH, parse_rejection, queue_full_error
from redrive.ledger.postgres.statements import array_literal
from redrive.ledger.postgres.submit import CallRejected, JobRow, Part, call_function, encode_part
from redrive.ledger.postgres.tx import PsycopgTx
from redrive.ledger.statements import sql
from redrive.ledger.tables.event_targets import unknown_destination_error
from redrive.ledger.tables.policies import policy_row
from redrive.ledger.tables.pools import options_row
from redrive.ledger.tx import Params, Row, Tx

MODE_RETRY: Final = 1
"""Mode flag for a retry after a lost response. Rows inserted by the earlier try are reported as ``created``."""
MODE_NOTIFY: Final = 2
MODE_SHORT_WAIT: Final = 4
"""Mode flag to wait at most 50 ms for a lock. On timeout nothing is inserted and the SQLSTATE is ``55P03``."""
MODE_LONG_WAIT: Final = 8
"""Mode flag to wait at most 1 s for a lock."""
_POLICY: Final = attrgetter("policy")
_OPTIONS: Final = attrgetter("options")
_POSSIBLE_IDS: Final = attrgetter("possible_ids")
_KIND: Final = attrgetter(
    *("handler", "tenant", "scope", "destination", "content_type", "envelope_version", "policy", "priority", "hold"),
    *("delay_us", "available_at", "parent", "merge", "budget", "pool"),
)
"""The attributes that many deliveries of a batch share, in the order of the parameters of :func:`_encode_kind`."""
_CREATED: Final = AcceptResult.CREATED


def size(order: WriteRequest[Any]) -> int:
    """Return the number of deliveries or events in a request."""
    return len(order.items) if isinstance(order, EnqueueRequest) else len(order.events)  # type: ignore[attr-defined]


def keys_of(order: WriteRequest[Any]) -> Iterator[bytes]:
    """Return a request's delivery or event IDs. Requests that share an ID must not share a statement."""
    if isinstance(order, EnqueueRequest):
        return map(attrgetter("delivery_id"), order.items)
    assert isinstance(order, PublishRequest)
    return (event.event_id for event in order.events)


def policies_of(order: WriteRequest[Any]) -> dict[int, str]:
    """Return the retry policies of a request's deliveries, keyed by version."""
    if isinstance(order, BatchRequest):
        callbacks = order.new_batch.callbacks.values() if order.new_batch else ()
        return _distinct_policies(item for request in (order.members, *callbacks) for item in request.items)
    return _distinct_policies(order.items) if isinstance(order, EnqueueRequest) else {}


def _distinct_policies(items: Iterable[NewDelivery]) -> dict[int, str]:
    policies = list(map(_POLICY, items))
    # Remove duplicates by object identity, because hashing a policy is slow.
    return dict(map(policy_row, dict(zip(map(id, policies), policies, strict=True)).values()))


def is_rejected(results: Sequence[EnqueueResult | PublishResult]) -> bool:
    """Return whether a queue depth limit rejected the call."""
    return any(result.refusal is not None for result in results)


def write_request[R](tx: Tx, environment: str, order: WriteRequest[R], mode: int = 0) -> R:
    """Write one request in an open transaction, using one statement.

    Store its policies first. Otherwise this inserts them, which blocks other producers until the transaction ends.
    """
    if isinstance(order, MergingEnqueueRequest):
        return cast("R", _accept_merging(tx, environment, order, mode))
    return write_requests(tx, environment, [order], mode, policies_of(order))[0]


def _accept_merging(tx: Tx, environment: str, request: MergingEnqueueRequest, mode: int) -> list[EnqueueResult]:
    payloads = bytearray()
    parts = encode_parts(environment, request, mode, payloads)
    try:
        return decode_jobs(request.items, call_function(tx, sql("submit_jobs"), (json.dumps(parts), bytes(payloads))))
    except CallRejected as rejection:
        raise merge_error(rejection, request.items) from None


def encode_parts(environment: str, request: EnqueueRequest, mode: int, payloads: bytearray) -> list[Part]:
    """Divide a request into a part for each job that may merge and one for the others, appending to ``payloads``."""

    def part_of(positions: list[int], *items: NewDelivery) -> Part:
        items = items or tuple(request.items[position - 1] for position in positions)
        policies = _distinct_policies(items)
        params = _accept_params(environment, items, [1] * len(items), request.path, request.producer, mode, policies)
        return encode_part(params, items, positions, payloads) | {"must_succeed": bool(merges)}

    numbered_items = list(enumerate(request.items, 1))
    # Locking in key order prevents deadlocks between calls.
    merges = sorted((item.merge.key_id, position, item.merge) for position, item in numbered_items if item.merge)
    is_for_batch = isinstance(request, MergingEnqueueRequest) and request.is_for_batch
    parts = [part_of([position]) | {"merge": _encode_merge(merge, is_for_batch)} for _, position, merge in merges]
    if unmerged_positions := [position for position, item in numbered_items if item.merge is None]:
        parts.append(part_of(unmerged_positions))
    return parts


def _encode_merge(merge: Merge, is_for_batch: bool) -> dict[str, Any]:
    ids = {"key_id": merge.key_id.hex(), "possible_ids": [raw_id.hex() for raw_id in merge.possible_ids]}
    return merge._asdict() | ids | {"is_for_batch": is_for_batch}


def _encode_ids(own_ids: list[bytes], work: Sequence[NewDelivery | EventToInsert]) -> bytes:
    """Concatenate the IDs of jobs or events and their possible IDs, as the SQL function ``stored_ids`` expects."""
    if not any(map(_POSSIBLE_IDS, work)):
        return b"".join(own_ids)
    numbered_ids = [index.to_bytes(4) + raw_id for index, item in enumerate(work) for raw_id in item.possible_ids]
    return b"".join(own_ids + numbered_ids)


def decode_jobs(items: Sequence[NewDelivery], rows: Iterable[Sequence[Any]]) -> list[EnqueueResult]:
    """Convert the rows of a ``submit_`` function to results."""
    results = []
    for row in map(JobRow._make, rows):
        item = items[row.position - 1]
        if item.merge is not None:
            item = item._replace(delivery_id=bytes.fromhex(row.delivery_id))
        result = _decode_enqueued(item, (row.position, row.seq, row.decided, row.rejection, row.state))
        results.append(result if row.replaced is None else MatchedJob.of(result, replaced=bytes.fromhex(row.replaced)))
    return results


def merge_error(rejection: CallRejected, items: Sequence[NewDelivery]) -> RedriveError:
    """Build the error for a rejected request that merges jobs."""
    if rejection.reason == "past_deadline":
        return past_deadline_error()
    if rejection.reason == "early_expiry":
        return early_expiry_error()
    if rejection.reason == "refused" and (refusal := parse_rejection(rejection.details["limit"])):
        return queue_full_error(refusal, "enqueued")
    item = items[rejection.details["position"] - 1]
    return changed_payload_error(item.handler, item.key_text, item.merge)


def retry_mode(since: float) -> int:
    """Encode the SQL mode argument that marks an enqueue or publish call as resent after getting no response.

    The low four bits are flags. The rest hold ``since``, the seconds since the call was first sent, as milliseconds.
    """
    return MODE_RETRY | int(since * 1000) << 4


def write_requests[R](
    tx: Tx, environment: str, orders: Sequence[WriteRequest[R]], mode: int, policies: dict[int, str]
) -> list[R]:
    """Write requests of one kind in one statement. Each request is atomic and independent of the others."""
    if isinstance(orders[0], EnqueueRequest):
        return _accept(tx, environment, orders, mode, policies)  # type: ignore[arg-type, return-value]
    return _publish(tx, environment, orders, mode)  # type: ignore[arg-type, return-value]


def accept_each(
    tx: Tx, environment: str, items: Sequence[NewDelivery], path: str, producer: str
) -> list[EnqueueResult]:
    """Insert deliveries independently, so that a conflict affects only its own item."""
    policies = dict(policy_row(item.policy) for item in items)
    params = _accept_params(environment, items, range(len(items)), path, producer, 0, policies)
    rows = tx.rows(*_with_options(sql("accept"), params, items)) if items else []
    return [_decode_enqueued(item, row) for item, row in zip(items, rows, strict=True)]


def send(tx: PsycopgTx, environment: str, order: EnqueueRequest, mode: int) -> Callable[[], dict[int, EnqueueResult]]:
    """Send an enqueue request and its retry policies to the server without waiting for the result (pipeline mode).

    Return a function that reads the results of the items whose IDs were known, by index. ``mode`` is a bit mask of the
    ``MODE_`` flags.
    """
    items = order.items
    params = _accept_params(environment, items, [1] * len(items), order.path, order.producer, mode, policies_of(order))
    rows = tx.deferred_rows(*_with_options(sql("accept_part"), params, items))
    return lambda: {
        row[0] - 1: _decode_enqueued(items[row[0] - 1], row) for row in rows() if row[2] != "created" or row[3]
    }


def _with_options(statement: str, params: Params, items: Sequence[NewDelivery]) -> tuple[str, Params]:
    """Return an enqueue statement unchanged, or the one that also stores options if any of the jobs has some."""
    if not any(map(_OPTIONS, items)):
        return statement, params
    return sql("accept_with_options"), (*params, json.dumps(list(map(options_row, items))))


def _decode_enqueued(item: NewDelivery, row: Row) -> EnqueueResult:
    """Convert a row of the enqueue statement to a result. A duplicate's result includes the existing job's state."""
    _, seq, decided, info, state = row
    if info is not None and info.isalnum():  # the stored ID, as opposed to a rejection in JSON
        item, info = item._replace(delivery_id=bytes.fromhex(info)), None
    if decided == "created":
        return tuple.__new__(EnqueueResult, (seq, item.delivery_id, _CREATED, None))  # twice as fast as the constructor
    result = EnqueueResult(seq, item.delivery_id, AcceptResult(decided), parse_rejection(info))
    return MatchedJob.of(result, state=state) if result.decided is AcceptResult.DUPLICATE else result


def _accept(
    tx: Tx, environment: str, requests: Sequence[EnqueueRequest], mode: int, policies: dict[int, str]
) -> list[list[EnqueueResult]]:
    """Insert the deliveries of several enqueue requests in one statement, and return each request's results.

    ``mode`` is a bit mask of the ``MODE_`` flags, and ``policies`` has the retry policies to store, by version. Each
    delivery is sent with the number of its request, so that a conflict affects only that request.
    """
    items = [item for request in requests for item in request.items]
    if not items:
        return [[] for _ in requests]
    call_numbers = [number for number, request in enumerate(requests, 1) for _ in request.items]
    first_request = requests[0]
    params = _accept_params(
        environment, items, call_numbers, first_request.path, first_request.producer, mode, policies
    )
    if any(request.is_ordered for request in requests):
        payloads = bytearray()
        parts = json.dumps([encode_part(params, items, range(1, len(items) + 1), payloads)])
        results = iter(decode_jobs(items, call_function(tx, sql("submit_jobs"), (parts, bytes(payloads)))))
        return [list(islice(results, len(request.items))) for request in requests]
    rows = iter(tx.rows(*_with_options(sql("accept"), params, items)))
    return [
        [_decode_enqueued(item, row) for item, row in zip(request.items, rows, strict=False)] for request in requests
    ]


def _accept_params(
    environment: str,
    items: Sequence[NewDelivery],
    call_numbers: Iterable[int],
    path: str,
    producer: str,
    mode: int,
    policies: dict[int, str],
) -> Params:
    """Pack deliveries into the enqueue statement's parameters, sending each set of shared fields only once.

    ``call_numbers`` gives each delivery's request. ``path`` and ``producer`` identify the caller, and ``mode`` is a bit
    mask of the ``MODE_`` flags.
    """
    kinds: dict[tuple[Any, ...], int] = {}
    kind_numbers: list[int] = []
    for shared_fields, run in groupby(items, _KIND):  # comparing neighbours is faster than hashing each policy
        kind_numbers += [kinds.setdefault(shared_fields, len(kinds) + 1)] * len(list(run))
    payloads = [item.payload or b"" for item in items]
    return (
        environment,
        f"[{','.join(starmap(_encode_kind, kinds))}]",
        array_literal(kind_numbers),
        array_literal(call_numbers),
        json.dumps([item.key_text for item in items]),
        _encode_ids([item.delivery_id for item in items], items),
        b"".join([item.payload_hash for item in items]),
        b"".join(payloads),
        array_literal(accumulate(map(len, payloads))),
        json.dumps(policies),
        path,
        producer,
        mode,
        # Whether queue depth limits apply. Work that redrive generates itself is exempt.
        path != ENGINES_PATH,
    )


@lru_cache(maxsize=1024)
def _encode_kind(
    handler: str,
    tenant: str,
    scope: str | None,
    destination: str,
    content_type: str,
    envelope_version: int,
    policy: ResolvedPolicy,
    priority: int,
    hold: int,
    delay: int,
    due: int | None,
    parent: bytes | None,
    merge: Merge | None,
    budget: tuple[int, int] | None,
    pool: str | None,
) -> str:
    """Encode as JSON the fields that a group of new deliveries share, for the SQL ``kinds`` parameter.

    ``route``, ``flow`` and ``share`` are IDs for fair scheduling: of the handler version, of its queue for this
    destination and tenant, and of the tenant. ``budget`` overrides the policy's attempt limit and deadline.
    """
    attempts, deadline = budget or (policy.max_attempts, None)
    kind = {
        "handler": handler,
        "tenant": tenant,
        "scope": scope,
        "destination": destination,
        "content_type": content_type,
        "envelope_version": envelope_version,
        "route": identity.compute_route_id(route_name(handler, pool, priority), envelope_version),
        "flow": identity.compute_flow_id(handler, envelope_version, destination, tenant),
        "share": identity.compute_share_id(tenant),
        "priority": priority,
        "hold": int(hold),
        "policy_version": policy_row(policy)[0],
        "max_attempts": attempts,
        "max_age": policy.max_age,
        "due": due,
        "delay": delay,
        "deadline": deadline,
        "parent": parent and parent.hex(),
        "if_pending": merge and merge.mode,
    }
    return json.dumps(kind)


def _publish(tx: Tx, environment: str, requests: Sequence[PublishRequest], mode: int) -> list[list[PublishResult]]:
    """Store the events of several publish requests in one statement, and return each request's results."""
    events = [event for request in requests for event in request.events]
    if not events:
        return [[] for _ in requests]
    first_request = requests[0]
    params = (
        environment,
        json.dumps([_event_header(event, request) for request in requests for event in request.events]),
        _encode_ids([event.event_id for event in events], events),
        b"".join([event.payload_hash for event in events]),
        b"".join([event.payload for event in events]),
        array_literal(accumulate(len(event.payload) for event in events)),
        array_literal(number for number, request in enumerate(requests, 1) for _ in request.events),
        first_request.path,
        first_request.producer,
        mode,
        # Whether queue depth limits apply. Events that redrive generates itself are exempt.
        first_request.path != ENGINES_PATH,
    )
    if any(request.is_ordered or request.is_unresolved for request in requests):
        try:
            rows = iter(call_function(tx, sql("submit_events"), params))
        except CallRejected as rejection:
            build_error = listed_type_error if rejection.reason == "listed_type" else unknown_destination_error
            raise build_error(*rejection.details) from None
    else:
        rows = iter(tx.rows(sql("publish"), params))
    return [[_decode_published(*row) for row in islice(rows, len(request.events))] for request in requests]


def _event_header(event: EventToInsert, request: PublishRequest) -> dict[str, Any]:
    header: dict[str, Any] = {
        "key": event.event_key,
        "type": event.event_type,
        "tenant": event.tenant,
        "scope": event.scope,
        "content_type": event.content_type,
        "envelope_version": event.envelope_version,
        "occurred_at": event.occurred_at,
        "target": event.destination,
        "explain": True,
    }
    if event.version or event.delay_us or event.available_at:
        header |= {"payload_version": event.version, "delay": event.delay_us, "due": event.available_at}
    if event.is_listed is not None:
        header["is_listed"] = event.is_listed
    if event.channels:
        header["channels"] = stored_channels(event.channels)
    if request.is_ordered and event.ordering is not None:
        header["ordering"] = event.ordering._asdict()
    if request.is_unresolved and event.destination is not None:
        header["is_unresolved"] = True
    return header


def _decode_published(
    _: int, seq: int, decision_text: str, seqs: str, ids: str, info: str | None, event_hex: str
) -> PublishResult:
    """Convert a row of the publish statement to an event's result.

    ``seqs`` (comma-separated) and ``ids`` (concatenated, in hex) identify the event's deliveries. ``info`` describes a
    rejection by a queue depth limit, or is the result's ``withheld_as``.
    """
    event_id, decided = bytes.fromhex(event_hex), AcceptResult(decision_text)
    if info in ("private", "unlisted"):
        return PublishResult(event_id, decided, withheld_as=info)
    raw_ids = bytes.fromhex(ids)
    delivery_seqs = map(int, seqs.split(",")) if seqs else ()
    deliveries = tuple(
        EnqueueResult(number, raw_ids[16 * index : 16 * index + 16], decided)
        for index, number in enumerate(delivery_seqs)
    )
    return PublishResult(event_id, decided, deliveries, parse_rejection(info))
