"""Read access to the audit log over the REST API."""

from __future__ import annotations

import json
from typing import Any

from redrive.client.operations import times
from redrive.client.records import record
from redrive.client.remote import RemoteService
from redrive.ledger.queries.filters import AuditFilter
from redrive.ledger.queries.search import Page
from redrive.ledger.tables.audit import AuditEntry
from redrive.operations.audit_descriptions import AuditChange


class RemoteAudit(RemoteService):
    """Blocking client for :class:`~redrive.operations.audit.Audit`, which documents the arguments."""

    def list(
        self, filters: AuditFilter | None = None, *, after: str | None = None, limit: int = 50, actor: str = ""
    ) -> Page[AuditChange]:
        """Return a page of audit entries, newest first. Pass ``Page.next`` as ``after`` for the next page."""
        chosen = filters or AuditFilter()
        words = {name: getattr(chosen, name) for name in ("actor", "action", "target", "text", "source")}
        page = self._http.acting_as(actor).get(
            "/audit", after=after, limit=limit, **words, **times(chosen.since, chosen.until)
        )
        return Page([_change(one) for one in page["items"]], page["next"])


def _change(shown: dict[str, Any]) -> AuditChange:
    values = {name: _stored(shown[name]) for name in ("before", "after")}
    return AuditChange(record(AuditEntry, {**shown, **values}), shown["did"], shown["change"])


def _stored(value: Any) -> str | None:
    return value if value is None or isinstance(value, str) else json.dumps(value)
