"""Resume positions, which let claims and polls skip the dead index entries that an old snapshot retains.

Scans normally start at the beginning of an index. Once two in a row have passed many dead entries, they resume shortly
before the time of the last scan that left nothing behind, and start at the beginning only at intervals. A delivery that
appears before the position (after a late commit, a released hold or a failover) waits for the end of the interval.
"""

import time
from collections.abc import Collection
from typing import Final, NamedTuple

START: Final = -(1 << 62)
"""The position before every entry."""
OVERLAP_US: Final = 1_000_000
"""How far a scan reaches back before the previous one, to find the rows of transactions that were open at the time."""
MIN_DEAD_ENTRIES: Final = 500
MANY_DEAD_ENTRIES: Final = 80_000
"""The interval between scans from the start grows with the number of dead entries, up to this number."""
DUE_INTERVAL_S: Final = 4.0
EXPIRY_INTERVAL_S: Final = 20.0
"""Longer than the interval for due times, because an expiry time is rarely in the past when it is written."""


class ResumePosition(NamedTuple):
    """Where scans for one route resume."""

    at: int
    """The ledger time at which to resume."""
    expires: float
    """The monotonic time of the next scan from the start, which a change of the server's clock cannot delay."""
    is_blocked: bool = False
    """Whether paused or throttled deliveries lie before the position."""
    opens_at: int | None = None
    """The ledger time at which those deliveries may become available."""


class ResumePositions:
    """The resume position of each route in one index. Safe to use from any thread."""

    def __init__(self, max_interval_s: float) -> None:
        self._max_interval_s = max_interval_s
        """The longest time between scans from the start of the index."""
        self._positions: dict[int, ResumePosition] = {}
        """The index position at which scans resume, by the ID of a handler version (route)."""
        self._dead_entries: dict[int, int] = {}
        """The number of obsolete, unvacuumed index entries that each route's last scan from the start passed."""

    def find(self, routes: Collection[int], now: int) -> ResumePosition | None:
        """Return the index position at which a scan for these handler versions (``routes``) can resume.

        Returns None if it must start from the beginning, because a saved position is missing or stale at ledger time
        ``now``.
        """
        positions = [position for position in map(self._positions.get, routes) if position is not None]
        if not positions or len(positions) < len(routes):
            return None
        offsets, expiries, blocked, unblock_times = zip(*positions, strict=True)
        opens_at = min((at for at in unblock_times if at is not None), default=None)
        if time.monotonic() >= min(expiries) or (opens_at is not None and opens_at <= now):
            return None
        return ResumePosition(min(offsets), min(expiries), any(blocked), opens_at)

    def scanned(
        self,
        routes: Collection[int],
        now: int,
        dead_entries: int,
        *,
        blocked: bool = False,
        opens_at: int | None = None,
    ) -> None:
        """After a full index scan that left no work, decide whether later scans may skip the start of the index.

        They may, for a while, if two scans in a row passed many ``dead_entries``: obsolete index entries that
        PostgreSQL keeps for an old snapshot. ``routes`` are the IDs of the scanned handler versions. ``blocked`` means
        that paused or throttled deliveries were passed, which may become available at ``opens_at``.
        """
        for route in routes:
            # Without an old snapshot, the first scan marks the entries as dead and the second skips them.
            retained = min(dead_entries, self._dead_entries.get(route, 0))
            self._dead_entries[route] = dead_entries
            if retained < MIN_DEAD_ENTRIES:
                self._positions.pop(route, None)
            else:
                expires = time.monotonic() + self._max_interval_s * min(retained / MANY_DEAD_ENTRIES, 1.0)
                self._positions[route] = ResumePosition(now - OVERLAP_US, expires, blocked, opens_at)

    def advance(self, routes: Collection[int], now: int) -> None:
        """Move the saved index positions forward after a resumed scan that left no work behind."""
        for route in routes:
            if (position := self._positions.get(route)) is not None:
                self._positions[route] = position._replace(at=now - OVERLAP_US)

    def clear(self) -> None:
        """Start the next scans at the beginning."""
        self._positions.clear()
