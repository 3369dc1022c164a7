"""A task's payload as releases up to 0.10.0 stored it, from which batch digests and members' IDs derive."""

import json
from typing import Any

from redrive.domain.delivery import NewDelivery
from redrive.domain.envelope import payload_hash
from redrive.domain.payload import canonical_json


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


def earlier_payload_hash(job: NewDelivery) -> bytes:
    """Return the hash of a job's :func:`earlier_payload`."""
    if job.payload is None or b'"*unset":' not in job.payload:
        return job.payload_hash
    return payload_hash(job.content_type, canonical_json(earlier_payload(json.loads(job.payload))))
