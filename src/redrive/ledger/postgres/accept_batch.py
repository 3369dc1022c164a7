"""Creating or extending a batch in one statement."""

import json
from typing import Any

from redrive.domain.delivery import NewDelivery
from redrive.ledger.base import BatchRequest, BatchToInsert, BatchWriteResult
from redrive.ledger.postgres.accept import decode_jobs, encode_parts, merge_error
from redrive.ledger.postgres.submit import CallRejected, call_function
from redrive.ledger.statements import sql
from redrive.ledger.tables.stored_request import dump_request
from redrive.ledger.tx import Tx


def write_batch(tx: Tx, environment: str, request: BatchRequest, mode: int) -> BatchWriteResult | None:
    """Write a batch request in an open transaction. ``mode`` is a bit mask of the ``accept.MODE_`` flags."""
    items, payloads = request.members.items, bytearray()
    parts = encode_parts(environment, request.members, mode, payloads)
    header = {"env": environment, "id": request.batch_id.hex(), "handlers": [item.handler for item in items]}
    if request.new_batch is not None:
        header |= _encode_new_batch(environment, request.new_batch, mode, payloads)
    try:
        params = (json.dumps(header), json.dumps(parts), bytes(payloads))
        is_new, number, added_count, rows = call_function(tx, sql("submit_batch"), params)
    except CallRejected as rejection:
        if rejection.reason == "needs_steps":
            return None
        if rejection.reason != "members":
            raise merge_error(rejection, items) from None
        is_new, number, added_count, rows = False, 0, 0, rejection.details
    return BatchWriteResult(is_new=is_new, number=number, added_count=added_count, results=decode_jobs(items, rows))


def _encode_new_batch(environment: str, batch: BatchToInsert, mode: int, payloads: bytearray) -> dict[str, Any]:
    """Encode a new batch, with the jobs to enqueue if it succeeds at once. Identical callbacks are one job."""
    jobs: dict[NewDelivery, dict[str, Any]] = {}
    for name, request in batch.callbacks.items():
        content = request.items[0]._replace(delivery_id=b"")
        if content not in jobs:
            jobs[content] = {"names": [], "parts": encode_parts(environment, request, mode, payloads)}
        jobs[content]["names"].append(name)
    return {
        "tenant": batch.tenant,
        "key": batch.key_text,
        "digest": batch.digest.hex(),
        "legacy_ids": [raw_id.hex() for raw_id in batch.legacy_ids],
        "callbacks": [
            {"name": name, "handler": request.items[0].handler, "request": dump_request(request)}
            for name, request in batch.callbacks.items()
        ],
        "callback_jobs": list(jobs.values()),
    }
