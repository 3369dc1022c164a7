"""Estimate the duration of a policy's next sweep from its partitions and the maximum throughput, ``min(R, W / S)``."""

from __future__ import annotations

from dataclasses import dataclass

import sqlalchemy as sa

from redrive.cleanup.batch import PartitionResult
from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.tables import PARTITION, SWEEP
from redrive.cleanup.target import SweptDatabase
from redrive.domain import fairness
from redrive.domain.gates import Gate, GateKind, Rate
from redrive.domain.handlers import CLEANUP, cleanup_slots
from redrive.ledger.base import Ledger
from redrive.ledger.records import Record
from redrive.ledger.statements import ledger_now
from redrive.ledger.stats.load import LoadMeter
from redrive.ledger.tx import Tx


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
    part = PARTITION.c
    mine = SWEEP.c.policy == policy.name, SWEEP.c.partitions > 0
    worked = part.result.not_in((PartitionResult.CANCELLED, PartitionResult.DISABLED))
    with target.reading() as db:
        partitions = db.scalar(sa.select(SWEEP.c.partitions).where(*mine).order_by(SWEEP.c.due_at.desc()).limit(1))
        done = sa.exists().where(part.sweep == SWEEP.c.sweep, worked)
        last = sa.select(SWEEP.c.sweep).where(*mine, done).order_by(SWEEP.c.due_at.desc()).limit(1).scalar_subquery()
        took = db.scalar(sa.select(sa.func.avg(part.took_us)).where(part.sweep == last, worked))
        # Small partitions finish first, so a running sweep understates the rows of a partition.
        running = sa.exists().where(part.sweep == SWEEP.c.sweep, part.result.is_(None), part.problem.is_(None))
        ended = sa.select(SWEEP.c.sweep).where(*mine, done, ~running).order_by(SWEEP.c.due_at.desc()).limit(1)
        measured = sa.func.coalesce(ended.scalar_subquery(), last)
        rows_each = db.scalar(sa.select(sa.func.avg(part.deleted)).where(part.sweep == measured, worked))
    attempt_us = None if took is None else max(1, int(took))

    def measure(tx: Tx) -> tuple[int, str | None, int | None]:
        meter = LoadMeter(tx, ledger_now(tx, ledger.estimate()))
        load = meter.load(Gate(GateKind.DESTINATION, policy.name))
        usable = sum(cleanup_slots(slots) for handlers, slots in meter.fleet if slots and CLEANUP in handlers)
        return usable, load.rate, load.concurrency

    slots, rate, concurrency = ledger.read_sync(measure)
    per_second = None if rate is None else Rate.parse(rate).per_second
    ceiling = fairness.capacity(slots, attempt_us, per_second, concurrency)
    throughput, bound = ceiling.per_second, ceiling.bound.value
    if policy.rate is not None and rows_each:
        allowed = policy.rate.per_second / float(rows_each)
        if throughput is None or allowed < throughput:
            throughput, bound = allowed, "row_rate"
    takes = None if partitions is None else fairness.drain_us(partitions, 1.0, throughput, 0.0)
    row_rate = None if policy.rate is None else str(policy.rate)
    return Forecast(policy.name, partitions, attempt_us, slots, rate, throughput, bound, takes, period_us, row_rate)
