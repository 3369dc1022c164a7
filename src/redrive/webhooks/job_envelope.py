"""The body of a request to an internal destination.

Standard Webhooks signs no headers but the ID and the timestamp, so a job's tenant, type and version go in the body.
"""

from __future__ import annotations

import base64
import json

from redrive.domain.delivery import Lease
from redrive.domain.job_options import event_version_of
from redrive.webhooks.publish import is_json_type


def wrap_job(lease: Lease, payload: bytes) -> bytes:
    """Return a JSON object with the job's ``type``, ``version``, ``tenant``, and its payload as ``data``.

    A payload of another content type is in ``data_base64`` instead.
    """
    head = {"type": lease.event_type, "version": event_version_of(lease.options), "tenant": lease.tenant}
    if not is_json_type(lease.content_type):
        encoded = {"content_type": lease.content_type, "data_base64": base64.b64encode(payload).decode()}
        return json.dumps(head | encoded, separators=(",", ":")).encode()
    # Publishing has checked that the payload is one JSON value, so it cannot add or replace fields.
    return b'%b,"data":%b}' % (json.dumps(head, separators=(",", ":")).encode().removesuffix(b"}"), payload)
