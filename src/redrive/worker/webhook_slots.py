"""Slots that only webhooks use, and their division among destinations and tenants."""

from collections import Counter
from typing import Final

from redrive.domain.delivery import Lease
from redrive.domain.handlers import WEBHOOK

TENANT_WEBHOOKS: Final = f"{WEBHOOK}/tenant"
"""Takes the place of the handler in a claim's exclusion that names a tenant instead of a destination."""
SLOT_BYTES: Final = 128 * 1024
"""Payload bytes per slot. A larger payload occupies several slots, which bounds the worker's memory."""


class WebhookSlots:
    """Counts running webhooks, so that receivers that do not respond always leave slots for the others.

    A destination may have ``per_destination`` requests in flight, and fewer once half of the slots are in use. The last
    quarter is reserved for destinations with none. A tenant stops at twice the number of slots that remain free.
    """

    def __init__(self, count: int, per_destination: int) -> None:
        self._count = count
        """The total number of slots. A webhook uses one, or several if its payload is large."""
        self._per_destination = per_destination
        """Maximum requests in flight to one destination."""
        self._requests: Counter[str] = Counter()
        """Requests in flight, by destination."""
        self._tenant_slots: Counter[str] = Counter()
        """Slots in use, by tenant."""
        self.free = count

    def add(self, lease: Lease) -> None:
        """Count a webhook that is starting."""
        self._adjust_usage(lease, 1)

    def remove(self, lease: Lease) -> None:
        """Free the slots of a webhook that has finished."""
        self._adjust_usage(lease, -1)
        if not self._requests[lease.destination]:
            del self._requests[lease.destination]
        if not self._tenant_slots[lease.tenant]:
            del self._tenant_slots[lease.tenant]

    def _adjust_usage(self, lease: Lease, step: int) -> None:
        """Count a webhook in (``step`` 1) or out (-1). A large payload uses extra slots, which bounds memory use."""
        slots = step * (1 + len(lease.payload or b"") // SLOT_BYTES)
        self.free -= slots
        self._requests[lease.destination] += step
        self._tenant_slots[lease.tenant] += slots

    def room(self, *, bulk: bool) -> tuple[int, list[tuple[str, str]]]:
        """Return how many webhooks to claim, and the destinations and tenants to exclude.

        A claim may return a single destination's deliveries, so the busiest destination that is not excluded limits its
        size. A ``bulk`` claim is kept large by also excluding destinations that are more than half full.
        """
        if self.free <= 0:
            return 0, []
        limit = min(self._per_destination, self.free)
        if self.free < self._count // 2:  # over half are in use, so lower the limit per destination
            limit = min(limit, max(1, self.free // 32))
        # The last quarter of the slots is reserved for destinations with no request in flight.
        exclude_above = 0 if self.free < self._count // 4 else limit // 2 if bulk else limit - 1
        max_in_flight = max(self._requests.values(), default=0)
        excluded = []
        if max_in_flight > exclude_above:
            excluded = [
                (WEBHOOK, destination) for destination, count in self._requests.items() if count > exclude_above
            ]
            max_in_flight = max((count for count in self._requests.values() if count <= exclude_above), default=0)
        if self.free <= self._count // 3:  # stop any tenant that uses twice as many slots as remain free
            excluded += [
                (TENANT_WEBHOOKS, tenant) for tenant, slots in self._tenant_slots.items() if slots >= 2 * self.free
            ]
        return limit - max_in_flight, excluded
