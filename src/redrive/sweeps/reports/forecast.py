"""Estimate the duration of a policy's next sweep from its partitions and the maximum throughput, ``min(R, W / S)``."""

from dataclasses import dataclass

import sqlalchemy as sa

from redrive.domain import fairness
from redrive.domain.handlers import CLEANUP, cleanup_slots
from redrive.domain.limits import Gate, GateKind, Rate
from redrive.ledger.base import Ledger
from redrive.ledger.records import Record
from redrive.ledger.statements import ledger_now
from redrive.ledger.stats.load import LoadMeter
from redrive.ledger.tx import Tx
from redrive.sweeps.database.tables import PARTITION, SWEEP
from redrive.sweeps.deletion.batch import RESUMABLE
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.selection.target import SweptDatabase


@dataclass(frozen=True, slots=True)
class Forecast(Record):
    """The estimate for a policy's next sweep. Unknown values are None."""

    policy: str
    partitions: int | None
    """The number of partitions in the last sweep."""
    partition_us: int | None
    """S: the mean duration of a partition, in the last sweep that finished any."""
    slots: int
    """W: the number of partitions that the live workers can run at once."""
    rate: str | None
    """R: the rate limit on starting partitions."""
    per_second: float | None
    """min(R, W / S), or fewer partitions if ``row_rate`` limits them."""
    bound: str
    """The limiting factor: ``rate``, ``row_rate``, ``concurrency``, ``slots``, ``no_worker`` or ``unknown``."""
    takes_us: int | None
    period_us: int | None
    """The interval between scheduled sweeps."""
    row_rate: str | None = None
    """The policy's limit on removed rows, which is its ``rate`` option."""

    @property
    def too_long(self) -> bool:
        """Whether the next sweep would be due before this one is done."""
        return self.takes_us is not None and self.period_us is not None and self.takes_us > self.period_us


def forecast(target: SweptDatabase, policy: RetentionPolicy, ledger: Ledger, period_us: int | None) -> Forecast:
    """Estimate the next sweep from previous sweeps and the current workers and limits."""
    columns = PARTITION.c
    sweeps = sa.select(SWEEP.c.sweep).where(SWEEP.c.policy == policy.name, SWEEP.c.partitions > 0)
    latest = sweeps.order_by(SWEEP.c.due_at.desc()).limit(1)
    is_processed = columns.result.not_in(RESUMABLE)
    has_partition = sa.exists().where(columns.sweep == SWEEP.c.sweep)
    last_processed = latest.where(has_partition.where(is_processed))
    # Small partitions finish first, so a running sweep understates the rows of a partition.
    last_ended = last_processed.where(~has_partition.where(columns.result.is_(None), columns.problem.is_(None)))
    last_sweep = last_processed.scalar_subquery()
    measured_sweep = sa.func.coalesce(last_ended.scalar_subquery(), last_sweep)
    with target.read_transaction() as db:
        partitions = db.scalar(latest.with_only_columns(SWEEP.c.partitions))
        average_us = db.scalar(sa.select(sa.func.avg(columns.took_us)).where(columns.sweep == last_sweep, is_processed))
        rows_per_partition = db.scalar(
            sa.select(sa.func.avg(columns.deleted)).where(columns.sweep == measured_sweep, is_processed)
        )
    attempt_us = None if average_us is None else max(1, int(average_us))

    def measure(tx: Tx) -> tuple[int, str | None, int | None]:
        meter = LoadMeter(tx, ledger_now(tx, ledger.estimate()))
        load = meter.load(Gate(GateKind.DESTINATION, policy.name))
        usable_slots = sum(cleanup_slots(slots) for handlers, slots in meter.fleet if slots and CLEANUP in handlers)
        return usable_slots, load.rate, load.concurrency

    slots, rate, concurrency = ledger.read_sync(measure)
    per_second = None if rate is None else Rate.parse(rate).per_second
    capacity = fairness.capacity(slots, attempt_us, per_second, concurrency)
    throughput, bound = capacity.per_second, capacity.bound.value
    if policy.rate is not None and rows_per_partition:
        row_rate_limit = policy.rate.per_second / float(rows_per_partition)
        if throughput is None or row_rate_limit < throughput:
            throughput, bound = row_rate_limit, "row_rate"
    duration_us = None if partitions is None else fairness.drain_us(partitions, 1.0, throughput, 0.0)
    row_rate = None if policy.rate is None else str(policy.rate)
    return Forecast(
        policy.name, partitions, attempt_us, slots, rate, throughput, bound, duration_us, period_us, row_rate
    )
