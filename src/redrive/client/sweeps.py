"""Cleanup sweeps over the REST API. Policies are defined on the server."""

from collections.abc import Iterator, Sequence
from datetime import datetime

from redrive.client.records import decode_record
from redrive.client.remote import RemoteService, remote
from redrive.sweeps.reports.report import SweepView, TenantView
from redrive.sweeps.runs.counting import TenantBacklog
from redrive.sweeps.service import Sweeps
from redrive.wire.paths import format_path


class RemoteSweeps(RemoteService):
    """Blocking client for :class:`~redrive.sweeps.service.Sweeps`, which documents the arguments."""

    policy_names = remote(Sweeps.policy_names)
    check = remote(Sweeps.check)
    rehearse = remote(Sweeps.rehearse)
    impact = remote(Sweeps.impact)
    forecast = remote(Sweeps.forecast)
    run = remote(Sweeps.run)
    show = remote(Sweeps.show)
    verify = remote(Sweeps.verify)
    confirm = remote(Sweeps.confirm)
    cancel = remote(Sweeps.cancel)
    resume = remote(Sweeps.resume)
    extend = remote(Sweeps.extend)
    preview_erase = remote(Sweeps.preview_erase)
    erase = remote(Sweeps.erase)
    preview_restore = remote(Sweeps.preview_restore)
    restore = remote(Sweeps.restore)

    def plan(
        self, policy: str, at: datetime | None = None, after: str | None = None, *, actor: str = ""
    ) -> Iterator[TenantBacklog]:
        """Count each tenant's expired and held rows, without deleting anything."""
        rows = self._http.acting_as(actor).pages("/sweeps/preview", after, policy=policy, at=_iso(at))
        return (decode_record(TenantBacklog, row) for row in rows)

    def latest(
        self, policy: str | None = None, limit: int = 100, *, after: str | None = None, actor: str = ""
    ) -> Sequence[SweepView]:
        """List sweeps, newest first."""
        return [
            decode_record(SweepView, row)
            for row in self._http.acting_as(actor).get("/sweeps", policy=policy, limit=limit, after=after)["items"]
        ]

    def tenants(self, sweep: str, after: str | None = None, *, actor: str = "") -> Iterator[TenantView]:
        """Yield a sweep's result for each tenant."""
        return (
            decode_record(TenantView, row)
            for row in self._http.acting_as(actor).pages(format_path("/sweeps/{sweep}/tenants", sweep=sweep), after)
        )


def _iso(at: datetime | None) -> str | None:
    return None if at is None else at.isoformat()
