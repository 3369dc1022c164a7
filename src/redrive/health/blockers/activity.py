"""The workers' recent activity, which tells a queue that is moving from one that has stopped."""

from collections import Counter
from functools import cache, cached_property

from redrive.domain.handlers import executor_of
from redrive.domain.limits import Gate, GateKind
from redrive.domain.pools import serves
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.ledger.stats import backlog, fleet
from redrive.ledger.stats.backlog import BacklogGroup
from redrive.ledger.stats.fleet import ListedWorker
from redrive.ledger.stats.hangs import Hang, find_hangs
from redrive.ledger.stats.load import WaitCondition
from redrive.ledger.tx import Tx


class FleetActivity:
    """The workers and running attempts of all tenants. Each fact is read when it is first needed."""

    def __init__(self, tx: Tx, now: int) -> None:
        self._tx, self._now = tx, now
        self._serving = cache(self._find_serving)

    @cached_property
    def workers(self) -> list[ListedWorker]:
        """The live workers."""
        return list(fleet.list_workers(self._tx, self._now))

    @cached_property
    def running(self) -> list[BacklogGroup]:
        """The running attempts, including those whose lease has expired."""
        return backlog.running_groups(self._tx, self._now)

    @cached_property
    def hangs(self) -> dict[str, Hang]:
        """The hangs and busy loops by handler."""
        return {hang.handler: hang for hang in find_hangs(self._tx, self._now, with_loops=True)}

    @cached_property
    def hung(self) -> list[BacklogGroup]:
        """The deliveries whose attempts hang."""
        return backlog.load_deliveries(self._tx, self._now, [seq for hang in self.hangs.values() for seq in hang.seqs])

    @cached_property
    def last_starts(self) -> dict[Gate, int]:
        """The start of the newest running attempt in each limit scope."""
        running = [group for group in self.running if group.condition == WaitCondition.RUNNING]
        return {scope: group.at for group in sorted(running, key=lambda group: group.at) for scope in group.scopes}

    @cached_property
    def _handlers(self) -> set[str]:
        return {handler for worker in self.workers for handler, _ in worker.routes}

    @cached_property
    def _last_finishes(self) -> dict[str, int]:
        return backlog.last_finishes(self._tx, self._now)

    @cached_property
    def _running_counts(self) -> Counter[str]:
        counts = Counter[str]()
        for group in self.running:
            counts[group.handler] += group.size
        return counts

    def moved_at(self, handler: str) -> int:
        """Return when an attempt of a handler last started or finished, or 0 if that is unknown."""
        return max(self._last_finishes.get(handler, 0), self.last_starts.get(Gate(GateKind.HANDLER, handler), 0))

    def other_import_name(self, handler: str) -> str | None:
        """Return the workers' name for a task that they lack, if the names differ only in leading packages."""
        if "." not in handler or handler in self._handlers:
            return None
        matches = (name for name in self._handlers if name.endswith(f".{handler}") or handler.endswith(f".{name}"))
        return min((name for name in matches if "." in name), default=None)

    def is_full(self, group: BacklogGroup) -> bool:
        """Return whether the workers that could run a group have no free slot."""
        return all(worker.leases >= max(worker.slots, 1) for worker in self._serving(group.handler, group.pool))

    def is_filled_by(self, attempts: int, group: BacklogGroup | None = None) -> bool:
        """Return whether all workers, or those of a group, are full, and ``attempts`` are most of their slots."""
        workers = self.workers if group is None else self._serving(group.handler, group.pool)
        slots = sum(worker.slots for worker in workers)
        return 0 < slots < 2 * attempts and all(worker.leases >= worker.slots for worker in workers)

    def hangs_filling_limit(self, view: LimitView) -> set[str]:
        """Return the handlers that hang in a limit scope, if no other attempt is running in it."""
        hung = [group for group in self.hung if view.gate in group.scopes and not self.hangs[group.handler].is_looping]
        return {group.handler for group in hung} if len(hung) >= view.in_use else set()

    def hangs_filling_slots(self, group: BacklogGroup, since: int) -> set[str]:
        """Return the hung handlers that keep a group from starting, unless its handler finished an attempt ``since``.

        Hung attempts must block an event loop, be at least half of the handler's own, or use half of the slots of its
        full workers. A handler's busy loops are not blamed for its own backlog.
        """
        if self._last_finishes.get(group.handler, 0) > since:
            return set()
        workers = self._serving(group.handler, group.pool)
        handlers = {handler for worker in workers for handler, _ in worker.routes if handler in self.hangs}
        if blocking := {handler for handler in handlers if self.hangs[handler].blocks_loop}:
            return blocking
        if (own := self.hangs.get(group.handler)) is not None:
            if own.is_looping:
                handlers.discard(group.handler)
            elif 2 * own.attempts >= self._running_counts[group.handler]:
                return {group.handler}
        hung = sum(self.hangs[handler].attempts for handler in handlers)
        return handlers if self.is_full(group) and 2 * hung >= sum(worker.slots for worker in workers) else set()

    def _find_serving(self, handler: str, pool: str | None) -> list[ListedWorker]:
        return [
            worker
            for worker in self.workers
            if executor_of(handler) in (handlers := {name for name, _ in worker.routes})
            and serves(worker.pools, pool, handlers)
        ]
