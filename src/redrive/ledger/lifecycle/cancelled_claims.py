"""Tracking of claims whose caller was cancelled. Their leases already count as attempts and must not be lost."""

import asyncio

from redrive.domain.delivery import Lease
from redrive.domain.ports import ClaimResult


class AbandonedClaims:
    """Claim queries that a worker stopped awaiting, kept so that the deliveries they leased can be recovered.

    Each worker must use this from a single event loop.
    """

    def __init__(self) -> None:
        self._claims_by_worker: dict[int, list[asyncio.Future[ClaimResult]]] = {}

    async def wait(self, worker: int, claim: asyncio.Future[ClaimResult]) -> ClaimResult:
        """Await a claim. If the wait is cancelled, keep the claim for :meth:`pop_leases`."""
        try:
            return await asyncio.shield(claim)
        except asyncio.CancelledError:
            self._claims_by_worker.setdefault(worker, []).append(claim)
            raise

    async def pop_leases(self, worker: int) -> list[Lease]:
        """Remove and return the leases of a worker's cancelled claims, ignoring claims that failed."""
        claims = self._claims_by_worker.pop(worker, [])
        results = await asyncio.gather(*claims, return_exceptions=True)
        return [lease for claimed in results if not isinstance(claimed, BaseException) for lease in claimed.leases]
