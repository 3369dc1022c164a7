"""Bulk retries and cancellations over the REST API."""

from __future__ import annotations

from typing import Any

from redrive.client.http import Http
from redrive.client.operations import delivery_query
from redrive.client.records import record
from redrive.domain.gates import Rate
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.times import iso
from redrive.recovery.bulk_report import BulkReport
from redrive.recovery.bulk_selection import Deliveries, validate


class RemoteBulk:
    """Blocking client for :class:`~redrive.recovery.bulk.Bulk`, which documents the arguments."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def preview_retry(self, deliveries: Deliveries, *, rate: Rate | str | None = None, actor: str = "") -> BulkReport:
        """Report the effect of :meth:`retry`, without changing anything."""
        return self._post("retry/preview", deliveries, rate=rate and str(rate))

    def retry(
        self,
        deliveries: Deliveries,
        *,
        reason: str,
        rate: Rate | str | None = None,
        actor: str = "",
        seen: BulkReport | None = None,
    ) -> BulkReport:
        """Move the next attempt of deliveries in backoff forward, at a bounded rate."""
        selected_at = None if seen is None else iso(seen.selected_at)
        return self._post("retry", deliveries, reason=reason, rate=rate and str(rate), selected_at=selected_at)

    def preview_cancel(self, deliveries: Deliveries, *, actor: str = "") -> BulkReport:
        """Report the effect of :meth:`cancel`, without changing anything."""
        return self._post("cancel/preview", deliveries)

    def cancel(
        self, deliveries: Deliveries, *, reason: str, actor: str = "", seen: BulkReport | None = None
    ) -> BulkReport:
        """Cancel deliveries permanently."""
        preview = {} if seen is None else {"selected_at": iso(seen.selected_at), "count": seen.count}
        return self._post("cancel", deliveries, reason=reason, **preview)

    def _post(self, path: str, deliveries: Deliveries, **fields: Any) -> BulkReport:
        selection = validate(deliveries)
        fields |= delivery_query(selection) if isinstance(selection, DeliveryFilter) else {"deliveries": selection}
        return record(BulkReport, self._http.post(f"/bulk/{path}", fields, repeat=path.endswith("/preview")))
