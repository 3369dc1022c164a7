"""Cleanup sweeps over the REST API. Policies are defined on the server."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime

from redrive.cleanup.check import Finding
from redrive.cleanup.forecast import Forecast
from redrive.cleanup.impact import Impact
from redrive.cleanup.report import Proof, SweepView, TenantView
from redrive.cleanup.sweeps import Due
from redrive.client.http import Http
from redrive.client.records import record


class RemoteSweeps:
    """Blocking client for :class:`~redrive.cleanup.sweeps.Sweeps`, which documents the arguments."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def policy_names(self) -> Sequence[str]:
        """Return the names of the server's policies."""
        return list(self._http.get("/sweeps/policies")["names"])

    def check(self, policy: str | None = None) -> Sequence[Finding]:
        """Check cleanup policies against the database schema and return errors and warnings."""
        return [record(Finding, one) for one in self._http.get("/sweeps/findings", policy=policy)["items"]]

    def impact(self, policy: str, at: datetime | None = None) -> Impact:
        """Return a sweep's cutoff, its effect on each table, and the open holds."""
        return record(Impact, self._http.get("/sweeps/impact", policy=policy, at=_iso(at)))

    def plan(self, policy: str, at: datetime | None = None) -> Iterator[Due]:
        """Count each tenant's expired and held rows, without deleting anything."""
        found = self._http.pages("/sweeps/preview", policy=policy, at=_iso(at))
        return (record(Due, one) for one in found)

    def forecast(self, policy: str) -> Forecast:
        """Estimate the duration of the policy's next sweep."""
        return record(Forecast, self._http.get("/sweeps/forecast", policy=policy))

    def run(self, policy: str, at: datetime | None = None, *, actor: str = "") -> SweepView:
        """Start a sweep that deletes expired rows in the background. Idempotent for a given ``at``."""
        return record(SweepView, self._http.post("/sweeps", {"policy": policy, "at": _iso(at)}, repeat=at is not None))

    def latest(self, policy: str | None = None, limit: int = 100) -> Sequence[SweepView]:
        """List sweeps, newest first."""
        return [record(SweepView, one) for one in self._http.get("/sweeps", policy=policy, limit=limit)["items"]]

    def show(self, sweep: str) -> SweepView:
        """Return a sweep's current state."""
        return record(SweepView, self._http.get(f"/sweeps/{sweep}"))

    def tenants(self, sweep: str) -> Iterator[TenantView]:
        """Yield a sweep's result for each tenant."""
        return (record(TenantView, one) for one in self._http.pages(f"/sweeps/{sweep}/tenants"))

    def verify(self, sweep: str) -> Proof:
        """Verify a sweep's receipts and totals."""
        return record(Proof, self._http.get(f"/sweeps/{sweep}/proof"))

    def confirm(self, sweep: str, *, reason: str, actor: str = "") -> SweepView:
        """Confirm and start a sweep that would delete a larger fraction of the rows than ``max_share`` allows."""
        return record(SweepView, self._http.post(f"/sweeps/{sweep}/confirm", {"reason": reason}))

    def cancel(self, sweep: str, *, reason: str, actor: str = "") -> SweepView:
        """Cancel a sweep. It deletes no more rows after this call returns."""
        return record(SweepView, self._http.post(f"/sweeps/{sweep}/cancel", {"reason": reason}))

    def resume(self, sweep: str, *, reason: str | None = None, actor: str = "") -> SweepView:
        """Resume a sweep that was cancelled, only partly enqueued, or stopped by a disabled policy."""
        return record(SweepView, self._http.post(f"/sweeps/{sweep}/resume", {"reason": reason}))


def _iso(at: datetime | None) -> str | None:
    return None if at is None else at.isoformat()
