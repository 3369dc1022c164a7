"""Keep one tenant's hanging partition from stopping the later sweeps of all tenants.

An attempt *hangs* if it was running when its sweep was found to be stalled. Schedules do not wait for it (see
``ledger/sql/schedule.sql``), so later partitions of its tenant must not start beside it and fill the worker's slots.
"""

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

from redrive.ledger.base import Ledger
from redrive.ledger.tables import policy_times
from redrive.sweeps.deletion.cleaner import Hindered

_log = logging.getLogger("redrive.cleanup")


class _PartitionRun(NamedTuple):
    policy: str
    tenant: str
    sweep: str
    started_at: int


def record_stall(ledger: Ledger, policy: str) -> None:
    """Mark the policy's running attempts as hanging. Blocks."""
    stalled_at = ledger.estimate()
    ledger.transact_sync(lambda tx, now: policy_times.set_time(tx, policy, "stalled", stalled_at), "maintenance")


class RunningPartitions:
    """The partitions that this process is running. Thread-safe."""

    def __init__(self, ledger: Callable[[], Ledger]) -> None:
        self._ledger = ledger
        self._runs: list[_PartitionRun] = []

    @contextmanager
    def running(self, policy: str, tenant: str, sweep: str) -> Iterator[None]:
        """Register an attempt, or raise :class:`Hindered` if the tenant's partition of another sweep hangs."""
        for other in self._runs.copy():
            if (other.policy, other.tenant) == (policy, tenant) and other.sweep != sweep and self._hangs(other):
                _log.warning("%s: a partition waits, because its tenant's partition of %s hangs", sweep, other.sweep)
                raise Hindered
        self._runs.append(run := _PartitionRun(policy, tenant, sweep, self._ledger().estimate()))
        try:
            yield
        finally:
            self._runs.remove(run)

    def _hangs(self, run: _PartitionRun) -> bool:
        stalled_at = self._ledger().peek_sync(lambda tx: policy_times.read_time(tx, run.policy, "stalled"))
        return stalled_at is not None and run.started_at < stalled_at
