"""Recognises a repeated call that a release up to 0.10.0 stored, without the tags of a model's unset fields."""

import json
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from redrive.domain.delivery import AcceptResult, EnqueueResult, NewDelivery
from redrive.domain.envelope import payload_hash
from redrive.domain.payload import canonical_json
from redrive.ledger.base import EnqueueRequest


def earlier_payload(payload: Any) -> Any:
    """Return a task's payload without the tags of unset fields."""
    match payload:
        case {"**": ["types", dict(tags)], **arguments}:
            return {**arguments, "**": ["types", kept]} if (kept := _without_unset(tags)) else arguments
    return payload


def _without_unset(tags: Any) -> Any:
    match tags:
        case dict():
            return {key: kept for key in tags if key != "*unset" and (kept := _without_unset(tags[key]))} or None
        case [key_tag, member_tags]:
            return [key_tag, _without_unset(member_tags)]
    return tags


def earlier_job(job: NewDelivery) -> NewDelivery:
    """Return a job with its :func:`earlier_payload`."""
    if job.payload is None or b'"*unset":' not in job.payload:
        return job
    body = canonical_json(earlier_payload(json.loads(job.payload)))
    return job._replace(payload=body, payload_hash=payload_hash(job.content_type, body))


def earlier_request(request: EnqueueRequest, results: Sequence[EnqueueResult]) -> EnqueueRequest | None:
    """Return the request to try after a conflict that the tags of unset fields may have caused, or else None."""
    if all(result.decided is not AcceptResult.CONFLICT for result in results):
        return None
    pairs = zip(request.items, results, strict=True)
    jobs = [earlier_job(job) if result.decided is AcceptResult.CONFLICT else job for job, result in pairs]
    return None if jobs == list(request.items) else replace(request, items=jobs)
