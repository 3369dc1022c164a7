"""Bulk retries and cancellations over the REST API."""

from typing import Any

from redrive.client.operations import delivery_query
from redrive.client.records import decode_record
from redrive.client.remote import RemoteService
from redrive.domain.limits import Rate
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.times import format_iso
from redrive.operations.bulk.candidates import Deliveries, validate
from redrive.operations.bulk.report import BulkReport


class RemoteBulk(RemoteService):
    """Blocking client for :class:`~redrive.operations.bulk.actions.Bulk`, which documents the arguments."""

    def preview_retry(self, deliveries: Deliveries, *, rate: Rate | str | None = None, actor: str = "") -> BulkReport:
        """Report the effect of :meth:`retry`, without changing anything."""
        return self._post("retry/preview", deliveries, actor, rate=rate and str(rate))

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
        selected_at = None if seen is None else format_iso(seen.selected_at)
        return self._post("retry", deliveries, actor, reason=reason, rate=rate and str(rate), selected_at=selected_at)

    def preview_cancel(self, deliveries: Deliveries, *, actor: str = "") -> BulkReport:
        """Report the effect of :meth:`cancel`, without changing anything."""
        return self._post("cancel/preview", deliveries, actor)

    def cancel(
        self, deliveries: Deliveries, *, reason: str, actor: str = "", seen: BulkReport | None = None
    ) -> BulkReport:
        """Cancel deliveries permanently."""
        preview = {} if seen is None else {"selected_at": format_iso(seen.selected_at), "count": seen.count}
        return self._post("cancel", deliveries, actor, reason=reason, **preview)

    def _post(self, path: str, deliveries: Deliveries, actor: str, **fields: Any) -> BulkReport:
        selection = validate(deliveries)
        fields |= delivery_query(selection) if isinstance(selection, DeliveryFilter) else {"deliveries": selection}
        return decode_record(
            BulkReport, self._http.acting_as(actor).post(f"/bulk/{path}", fields, repeat=path.endswith("/preview"))
        )
