"""The body of a request to an internal destination.

Standard Webhooks signs no headers but the ID and the timestamp, so a job's tenant, type and version go in the body.
"""

import base64
import json

from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.delivery import Lease
from redrive.domain.job_options import event_version_of
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.times import format_iso
from redrive.webhooks.publish import is_json_type


async def find_erasure_time(ledger: Ledger, tenant: str) -> int | None:
    """Return when a tenant was last erased. Its later jobs can reuse the keys, and so the IDs, of earlier ones."""
    if tenant == DEFAULT_TENANT:
        return None
    rows = await ledger.lookup(lambda tx: tx.rows(sql("tenants_erased"), (json.dumps([tenant]),)))
    return next((finished_at for _, finished_at in rows), None)


def wrap_job(lease: Lease, payload: bytes, erased_at: int | None = None) -> bytes:
    """Return a JSON object with the job's ``type``, ``version``, ``tenant``, and its payload as ``data``.

    A payload of another content type is in ``data_base64`` instead. ``receiver.verify`` expects ``tenant_erased_at``
    to be the first member.
    """
    head = {"type": lease.event_type, "version": event_version_of(lease.options), "tenant": lease.tenant}
    if erased_at is not None:
        head = {"tenant_erased_at": format_iso(erased_at), **head}
    if not is_json_type(lease.content_type):
        encoded = {"content_type": lease.content_type, "data_base64": base64.b64encode(payload).decode()}
        return json.dumps(head | encoded, separators=(",", ":")).encode()
    # Publishing has checked that the payload is one JSON value, so it cannot add or replace fields.
    return b'%b,"data":%b}' % (json.dumps(head, separators=(",", ":")).encode().removesuffix(b"}"), payload)
