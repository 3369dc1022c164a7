"""Local blocks on destinations that returned 429, or 503 with Retry-After, until the ledger's block takes effect."""

from collections.abc import Callable
from operator import attrgetter
from typing import Final

from redrive.domain.delivery import Lease
from redrive.domain.handlers import is_http_job
from redrive.domain.limits import blocks_destination
from redrive.domain.outcome import Outcome
from redrive.worker.heartbeat import lease_clock

MAX_BLOCK_S: Final = 5.0
"""Maximum seconds of a local block. The ledger applies the full Retry-After, capped by the policy, well before then."""
Account = Callable[[Lease], str]
"""A function that maps a lease to its account at the receiver. Leases with the same account are blocked together."""


class BlockedDestinations:
    """This worker's blocked destinations and their expiry times. ``account`` groups those that share a rate limit."""

    def __init__(self, account: Account | None = None) -> None:
        self._receiver_account: Account = account or attrgetter("destination")
        """Maps a lease to its account at the receiving service. Destinations with one account are blocked together."""
        self._until: dict[str, float] = {}
        """When each account's block ends, on the lease clock."""

    def _account(self, lease: Lease) -> str:
        """Return the scope of a lease's block. At an internal destination, it is the tenant's jobs of one type."""
        if is_http_job(lease.handler):
            return f"{lease.destination} {lease.handler} {lease.tenant}"
        return self._receiver_account(lease)

    def record_outcome(self, lease: Lease, outcome: Outcome) -> bool:
        """Block the destination on this worker if an attempt's outcome asks to back off, and return whether it did."""
        if not lease.destination or not blocks_destination(outcome):
            return False
        wait_s = min((outcome.retry_after_us or 0) / 1e6, MAX_BLOCK_S)
        account = self._account(lease)
        self._until[account] = max(self._until.get(account, 0.0), lease_clock() + wait_s)
        return True

    def is_blocked(self, lease: Lease) -> bool:
        """Return whether the lease's destination is currently blocked."""
        if not self._until:
            return False  # the common case
        account = self._account(lease)
        until = self._until.get(account)
        if until is None:
            return False
        if until <= lease_clock():
            del self._until[account]
            return False
        return True

    def share_account(self, one: Lease, other: Lease) -> bool:
        """Return whether two leases are blocked together."""
        if one.destination == other.destination and not is_http_job(one.handler):
            return True
        account = self._account(one)
        return account != one.destination and account == self._account(other)
