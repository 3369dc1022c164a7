"""Cleanup sweeps, as :class:`redrive.cleanup.sweeps.Sweeps` has them. The server has the policies."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime

from redrive.cleanup.check import Finding
from redrive.cleanup.forecast import Forecast
from redrive.cleanup.report import Proof, SweepView, TenantView
from redrive.cleanup.sweeps import Due
from redrive.client.http import Http
from redrive.client.records import record


class RemoteSweeps:
    """Methods block."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def check(self, policy: str | None = None) -> Sequence[Finding]:
        """What the live schemas have that is in the way of policies, or good to know."""
        return [record(Finding, one) for one in self._http.get("/sweeps/findings", policy=policy)["items"]]

    def plan(self, policy: str, at: datetime | None = None) -> Iterator[Due]:
        """What a sweep would find, tenant by tenant."""
        found = self._http.pages("/sweeps/preview", policy=policy, at=_iso(at))
        return (record(Due, one) for one in found)

    def forecast(self, policy: str) -> Forecast:
        """How long the policy's next sweep will take."""
        return record(Forecast, self._http.get("/sweeps/forecast", policy=policy))

    def run(self, policy: str, at: datetime | None = None, *, actor: str = "") -> SweepView:
        """Admit a sweep; workers do the rest. For the same ``at`` it is the same sweep."""
        return record(SweepView, self._http.post("/sweeps", {"policy": policy, "at": _iso(at)}, repeat=at is not None))

    def latest(self, policy: str | None = None, limit: int = 100) -> Sequence[SweepView]:
        """Sweeps, the latest first."""
        return [record(SweepView, one) for one in self._http.get("/sweeps", policy=policy, limit=limit)["items"]]

    def show(self, sweep: str) -> SweepView:
        """One sweep as it stands."""
        return record(SweepView, self._http.get(f"/sweeps/{sweep}"))

    def tenants(self, sweep: str) -> Iterator[TenantView]:
        """What became of each tenant's rows."""
        return (record(TenantView, one) for one in self._http.pages(f"/sweeps/{sweep}/tenants"))

    def verify(self, sweep: str) -> Proof:
        """Whether the sweep's receipts are whole, and add up."""
        return record(Proof, self._http.get(f"/sweeps/{sweep}/proof"))

    def cancel(self, sweep: str, *, reason: str, actor: str = "") -> SweepView:
        """End a sweep where it is: once this has returned, it deletes nothing more."""
        return record(SweepView, self._http.post(f"/sweeps/{sweep}/cancel", {"reason": reason}))

    def resume(self, sweep: str, *, reason: str | None = None, actor: str = "") -> SweepView:
        """Go on with a sweep that was cancelled, whose admission was cut short, or whose policy was switched off."""
        return record(SweepView, self._http.post(f"/sweeps/{sweep}/resume", {"reason": reason}))


def _iso(at: datetime | None) -> str | None:
    return None if at is None else at.isoformat()
