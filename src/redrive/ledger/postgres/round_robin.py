"""Round-robin cursors for fair claims. They are not persisted: losing them costs a tenant at most one turn."""

import time
from bisect import bisect_right, insort
from collections import OrderedDict
from collections.abc import Iterable, Sequence
from typing import Any, Final

from redrive.domain.delivery import Lease
from redrive.ledger.lifecycle.round_robin import RoundRobin
from redrive.ledger.postgres.statements import array_literal
from redrive.ledger.tx import Params

LANES: Final = (0, 1, 2)
MAX_CURSORS: Final = 10_000
"""Maximum number of per-tenant flow cursors. An evicted tenant restarts at its first flow."""
MIN_CURSORS_SENT: Final = 80
"""Minimum number of flow cursors sent with a claim. Each step examines this many tenants, or more in a large claim."""
MAX_EMPTY_CLAIMS: Final = 2
"""Consecutive empty claims that are retried immediately before the worker waits, as it does for blocked work."""
FULL_SCAN_INTERVAL_S: Final = 0.3


class PostgresRotation:
    """One worker's position in the round robin over handlers, tenants and each tenant's queues (flows).

    ``_lows`` stores the index position at which to resume each backlogged flow, sorted by ``flow ^ lane``. This skips
    dead index entries retained by long-running snapshots. A delivery may later appear before that position (a late
    commit, a released hold, a higher priority). It is found when the flow runs short, or when the positions are reset
    after ``FULL_SCAN_INTERVAL_S`` seconds.
    """

    def __init__(self) -> None:
        self.round_robin = RoundRobin()
        self._at: dict[tuple[int, int], tuple[int, int]] = {}
        """The tenant served last and its unused quota, by handler version and lane (such as retries)."""
        self._last_flows: OrderedDict[tuple[int, int], int] = OrderedDict()
        """The flow (a tenant's queue for one destination) served last, by tenant ID and by handler version and lane."""
        self._sorted_keys: list[tuple[int, int]] = []
        """The keys of ``_last_flows``, sorted."""
        self._lows: dict[int, int] = {}
        """The index position at which to resume reading each backlogged flow, to skip dead index entries."""
        self._lows_reset_at = float("-inf")
        self._empty_claims = 0
        """The number of consecutive empty claims that were retried immediately."""
        self._next_poll_at: int | None = None
        """The earliest time to poll again that those claims reported."""
        self._newest_seq: int | None = None
        """The newest delivery that the worker last claimed, or saw another worker claim."""

    def params(self, routes: Iterable[int], want: int) -> Params:
        """Return the worker's round-robin positions as nine parameters of the ``reserve`` claim query.

        Four arrays give the tenant (share) served last for each handler version (route) and lane. Three give the queue
        (flow) served last for the upcoming tenants. Two give the index positions at which backlogged queues resume.
        """
        now = time.monotonic()
        if now - self._lows_reset_at >= FULL_SCAN_INTERVAL_S:
            self._lows.clear()
            self._lows_reset_at = now
        positions = [
            (route, lane, *self._at[route, lane]) for route in routes for lane in LANES if (route, lane) in self._at
        ]
        upcoming = self._upcoming_keys([share for _, _, share, _ in positions], 2 * max(MIN_CURSORS_SENT, want))
        columns = [array_literal(column) for column in zip(*positions, strict=True)] or ["{}"] * 4
        return (
            *columns,
            array_literal([queue for _, queue in upcoming]),
            array_literal([share for share, _ in upcoming]),
            array_literal([self._last_flows[key] for key in upcoming]),
            array_literal(self._lows),
            array_literal(self._lows.values()),
        )

    def _upcoming_keys(self, current_shares: Sequence[int], limit: int) -> list[tuple[int, int]]:
        """Return the keys of the saved queue positions of the tenants that come next in the round robin.

        Keys start with the tenant's ID (share). Up to ``limit`` are taken from each of ``current_shares`` on, wrapping
        around.
        """
        sorted_keys = self._sorted_keys
        if len(sorted_keys) <= limit or not current_shares:
            return sorted_keys[:limit]
        keys: set[tuple[int, int]] = set()
        for share in current_shares:
            # Find this tenant's first key. 1 << 63 exceeds any queue ID.
            start = bisect_right(sorted_keys, (share - 1, 1 << 63))
            keys.update(sorted_keys[start : start + limit])
            keys.update(sorted_keys[: max(0, start + limit - len(sorted_keys))])
        return list(keys)

    def should_claim_again(self, info: dict[str, Any], brought: int) -> tuple[bool, int | None]:
        """Return whether the worker should look for more deliveries immediately, and otherwise when to look again.

        Immediate retries are bounded so that blocked work cannot cause a busy loop. The time returned is the earliest
        reported by any claim in the series.

        ``brought`` is the number of deliveries that the claim returned. In its ``info``, ``more`` means that the search
        was cut short, and ``look_at`` is when to poll again.
        """
        if brought or not (info["more"] or self._empty_claims):
            self._empty_claims, self._next_poll_at = 0, None
        poll_times = [at for at in (info["look_at"], self._next_poll_at) if at is not None]
        poll_at = min(poll_times, default=None)
        if info["more"] and not brought and self._empty_claims < MAX_EMPTY_CLAIMS:
            self._empty_claims, self._next_poll_at = self._empty_claims + 1, poll_at
            return True, poll_at
        self._empty_claims, self._next_poll_at = 0, None
        return bool(info["more"] and brought), poll_at

    def is_overtaken(self, info: dict[str, Any], leases: Sequence[Lease]) -> bool:
        """Return whether the claim was empty because another worker has promptly claimed a new delivery.

        ``info["rival"]`` is that delivery's seq. It counts only once, and not if this worker claimed it.
        """
        if leases:
            self._newest_seq = max(lease.seq for lease in leases)
        elif info["rival"] not in (None, self._newest_seq):
            self._newest_seq = info["rival"]
            return True
        return False

    def restart(self, routes: Iterable[int]) -> None:
        """Forget the tenant served last for routes that have no due deliveries left, so that no tenant loses a turn.

        All workers end a backlog at the same tenant. They start the next one apart: see ``starting_share``.
        """
        drained = set(routes)
        self._at = {(route, lane): cursor for (route, lane), cursor in self._at.items() if route not in drained}

    def save_positions(self, info: dict[str, Any]) -> None:
        """Save the round-robin positions that a claim query returned in ``info``, for the next claim to resume from.

        ``at`` has the tenant (share) served last for each handler version (route) and lane. ``flows`` is a flat list of
        triples with each tenant's queue served last. ``low_flows`` and ``low_ats`` give where backlogged queues resume.
        """
        for route, lane, share, remaining in info["at"]:
            self._at[route, lane] = (share, remaining)
        flows = info["flows"]
        for queue, share, flow in zip(flows[::3], flows[1::3], flows[2::3], strict=True):
            key = (share, queue)
            if key not in self._last_flows:
                insort(self._sorted_keys, key)
                if len(self._last_flows) >= MAX_CURSORS:
                    evicted_key, _ = self._last_flows.popitem(last=False)
                    self._sorted_keys.remove(evicted_key)
            self._last_flows[key] = flow
            self._last_flows.move_to_end(key)
        self._lows = dict(sorted(zip(info["low_flows"], info["low_ats"], strict=True)))
