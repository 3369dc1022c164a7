"""How long a policy's next sweep will take: its partitions over the ceiling ``min(R, W / S)``."""

from __future__ import annotations

from dataclasses import dataclass

import sqlalchemy as sa

from redrive.cleanup.batch import Result
from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.tables import PARTITION, SWEEP
from redrive.cleanup.target import Target
from redrive.domain import fairness
from redrive.domain.gates import Gate, GateKind, Rate
from redrive.ledger.base import Ledger
from redrive.ledger.records import Record
from redrive.ledger.statements import ledger_now
from redrive.ledger.stats.load import Meter
from redrive.ledger.tx import Tx


@dataclass(frozen=True, slots=True)
class Forecast(Record):
    """What is known of a policy's next sweep. None is not known."""

    policy: str
    partitions: int | None
    """As many as the last sweep had."""
    partition_us: int | None
    """S: how long the batches of one took on average, in the last sweep of which any are done."""
    slots: int
    """W: how many partitions the workers that run now can do at once."""
    rate: str | None
    """R: how many may start."""
    per_second: float | None
    """min(R, W / S)."""
    bound: str
    """What keeps it from being more: ``rate``, ``concurrency``, ``slots``, ``no_worker`` or ``unknown``."""
    takes_us: int | None
    period_us: int | None
    """From one sweep to the next, by the schedule."""

    @property
    def too_long(self) -> bool:
        """Whether the next sweep would be due before this one is done."""
        return self.takes_us is not None and self.period_us is not None and self.takes_us > self.period_us


def forecast(target: Target, policy: RetentionPolicy, ledger: Ledger, period_us: int | None) -> Forecast:
    """From the policy's last sweeps, and the workers and limits of now."""
    part = PARTITION.c
    mine = SWEEP.c.policy == policy.name, SWEEP.c.partitions > 0
    worked = part.result.not_in((Result.CANCELLED, Result.DISABLED))
    with target.reading() as db:
        partitions = db.scalar(sa.select(SWEEP.c.partitions).where(*mine).order_by(SWEEP.c.due_at.desc()).limit(1))
        done = sa.exists().where(part.sweep == SWEEP.c.sweep, worked)
        last = sa.select(SWEEP.c.sweep).where(*mine, done).order_by(SWEEP.c.due_at.desc()).limit(1).scalar_subquery()
        took = db.scalar(sa.select(sa.func.avg(part.took_us)).where(part.sweep == last, worked))
    attempt_us = None if took is None else max(1, int(took))

    def measure(tx: Tx) -> tuple[int, str | None, int | None]:
        load = Meter(tx, ledger_now(tx, ledger.estimate())).load(Gate(GateKind.DESTINATION, policy.name))
        return load.slots, load.rate, load.concurrency

    slots, rate, concurrency = ledger.read_sync(measure)
    per_second = None if rate is None else Rate.parse(rate).per_second
    ceiling = fairness.capacity(slots, attempt_us, per_second, concurrency)
    takes = None if partitions is None else fairness.drain_us(partitions, 1.0, ceiling.per_second, 0.0)
    told = (policy.name, partitions, attempt_us, slots, rate, ceiling.per_second, ceiling.bound.value)
    return Forecast(*told, takes, period_us)
