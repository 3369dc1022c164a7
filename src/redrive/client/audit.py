"""Read access to the audit log over the REST API."""

import json
from typing import Any

from redrive.access.audit_descriptions import AuditChange
from redrive.client.operations import time_range_params
from redrive.client.records import decode_record
from redrive.client.remote import RemoteService
from redrive.ledger.queries.criteria import AuditFilter
from redrive.ledger.queries.search import Page
from redrive.ledger.tables.audit import AuditEntry


class RemoteAudit(RemoteService):
    """Blocking client for :class:`~redrive.access.audit.Audit`, which documents the arguments."""

    def list(
        self, filters: AuditFilter | None = None, *, after: str | None = None, limit: int = 50, actor: str = ""
    ) -> Page[AuditChange]:
        """Return a page of audit entries, newest first. Pass ``Page.next`` as ``after`` for the next page."""
        audit_filter = filters or AuditFilter()
        text_filters = {name: getattr(audit_filter, name) for name in ("actor", "action", "target", "text", "source")}
        page = self._http.acting_as(actor).get(
            "/audit",
            after=after,
            limit=limit,
            **text_filters,
            **time_range_params(audit_filter.since, audit_filter.until),
        )
        return Page([_decode_change(item) for item in page["items"]], page["next"])


def _decode_change(document: dict[str, Any]) -> AuditChange:
    values = {name: _to_stored_text(document[name]) for name in ("before", "after")}
    return AuditChange(decode_record(AuditEntry, {**document, **values}), document["did"], document["change"])


def _to_stored_text(value: Any) -> str | None:
    return value if value is None or isinstance(value, str) else json.dumps(value)
