"""The ledger's size, and estimates of its growth from a fixed sample of the last day's deliveries.

The estimates use neither table sizes nor server statistics, so they are unaffected by bloat and survive a failover.
"""

import random
from dataclasses import dataclass
from typing import Final, NamedTuple

from redrive.domain.delivery import Disposition
from redrive.domain.keyless import is_keyless_event, is_keyless_job
from redrive.domain.units import DAY
from redrive.ledger.statements import ledger_now, prefer_index_scans, sql
from redrive.ledger.stats.snapshots import SnapshotHolder, old_snapshots
from redrive.ledger.tables.retention import FINAL_STATES, RetentionRules
from redrive.ledger.tx import Tx, int_array

_SAMPLE_SIZE: Final = 200


class _RowBytes(NamedTuple):
    """Measured disk usage with indexes, not counting names, keys and payloads."""

    delivery: int
    attempt: int
    event: int
    tombstone: int


_ROW_BYTES: Final = {"postgres": _RowBytes(850, 140, 230, 158), "sqlite": _RowBytes(250, 70, 130, 110)}


class _Sample(NamedTuple):
    """The measurements of one delivery."""

    disposition: int
    attempts: int
    payload_bytes: int
    fan_out: int | None
    delivery_id: bytes
    event_id: bytes | None
    handler: str
    tenant: str
    destination: str
    key: str
    has_random_id: bool

    @property
    def final_state(self) -> Disposition:
        """The delivery's state, assuming that an unfinished one will be delivered."""
        return Disposition(self.disposition) if self.disposition in FINAL_STATES else Disposition.DELIVERED

    def stored_bytes(self, sizes: _RowBytes) -> float:
        """Estimate the disk usage of the finished delivery, with its share of its event."""
        names = len(self.handler) + len(self.key) + 2 * (len(self.tenant) + len(self.destination))  # two are indexed
        return (
            sizes.delivery
            + names
            + max(self.attempts, 1) * sizes.attempt
            + self._payload_share_bytes(sizes, self.payload_bytes)
        )

    def tombstone_bytes(self, sizes: _RowBytes) -> float:
        """Estimate the size of the tombstone that keeps the ID for deduplication after the delivery is deleted.

        Work without an idempotency key leaves no tombstone.
        """
        if self.event_id is not None:
            keyless = is_keyless_event(self.event_id, self.tenant, self.key)
        else:
            keyless = self.has_random_id or is_keyless_job(self.delivery_id, self.handler, self.tenant, self.key)
        return 0 if keyless else sizes.tombstone + self._payload_share_bytes(sizes, 0)

    def _payload_share_bytes(self, sizes: _RowBytes, payload_bytes: int) -> float:
        """Return the payload size or, for a webhook, the event's size divided among its deliveries."""
        if self.fan_out is None:
            return payload_bytes
        return (sizes.event + len(self.key) + payload_bytes) / max(self.fan_out, 1)


@dataclass(frozen=True, slots=True)
class LedgerStorage:
    """The ledger's disk usage, in bytes."""

    size: int
    daily_growth: int
    """Estimated size of a day's new deliveries, before retention deletes any."""
    eventual_size: int | None
    """Estimated size at which retention deletes as much as is added, or None if the ledger grows without limit."""
    kept_forever: tuple[str, ...]
    """The retention rules that have no period."""
    old_snapshots: tuple[SnapshotHolder, ...]

    @property
    def advice(self) -> str | None:
        """How to limit the ledger's size, or None if it is limited."""
        if not self.kept_forever:
            return None
        return (
            f'set a period such as "30d" for {", ".join(self.kept_forever)} beside your other retention periods, '
            "or under [retention] in redrive.toml if there are none; "
            "unfinished deliveries and open dead letters are never deleted"
        )


def measure(tx: Tx, estimate: int, rules: RetentionRules | None) -> LedgerStorage:
    """Measure the ledger, and project its size under ``rules``. The cost does not grow with the ledger."""
    rules, sizes = rules or RetentionRules(), _ROW_BYTES[tx.dialect]
    window_us = min(DAY, rules.shortest or DAY)  # older deliveries may have been deleted
    samples, weight = _sample_since(tx, ledger_now(tx, estimate) - window_us)
    # The number of deliveries per day that each sampled delivery represents.
    per_day = weight * DAY / window_us
    kept_forever = tuple(name for name, period_us in rules.items() if period_us is None)
    # Size multiplied by time kept. At a steady arrival rate, this determines the eventual size.
    byte_us = sum(
        sample.stored_bytes(sizes) * (rules.of(sample.final_state) or 0)
        + sample.tombstone_bytes(sizes) * (rules.identity or 0)
        for sample in samples
    )
    return LedgerStorage(
        size=tx.rows(sql("storage_size"))[0][0],
        daily_growth=round(per_day * sum(sample.stored_bytes(sizes) for sample in samples)),
        eventual_size=None if kept_forever else round(per_day * byte_us / DAY),
        kept_forever=kept_forever,
        old_snapshots=old_snapshots(tx),
    )


def _sample_since(tx: Tx, since: int) -> tuple[list[_Sample], float]:
    """Return a sample of the deliveries enqueued after ``since``, and the number of deliveries that each represents."""
    prefer_index_scans(tx)
    after, last = tx.rows(sql("storage_seqs"), (since,))[0]
    population = range(after + 1, last + 1)
    if not population:
        return [], 0
    # A fixed seed gives the same estimate for the same ledger. Unused seqs return no row, and so are not counted.
    seqs = random.Random(0).sample(population, min(_SAMPLE_SIZE, len(population)))  # noqa: S311 - not a secret
    rows = tx.rows(sql("storage_sample"), (int_array(tx, seqs),))
    return list(map(_Sample._make, rows)), len(population) / len(seqs)
