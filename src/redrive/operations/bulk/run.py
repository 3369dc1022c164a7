"""One pass over a selection, in audited batches. A preview runs the same rules as the action, without writing."""

import json
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from redrive.access import lookup
from redrive.domain.actor import is_unrestricted_actor
from redrive.domain.delivery import Disposition
from redrive.domain.effect import Ambiguity, EffectVerdict
from redrive.domain.values import check_label
from redrive.ledger.base import Ledger
from redrive.ledger.queries.ambiguity import assess_effects
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.statements import ledger_now, prefer_index_scans, sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.audit_tenants import tenant_of_deliveries
from redrive.ledger.tx import Tx, int_array
from redrive.operations.bulk.candidates import (
    BulkCandidate,
    Deliveries,
    describe,
    load,
    normalize_ids,
)
from redrive.operations.bulk.report import BulkReport

_SAMPLE_SIZE: Final = 5


@dataclass(slots=True)
class BulkBatch:
    """The decisions of one transaction. They are counted after it commits, because a transaction can be repeated."""

    changed: list[BulkCandidate] = field(default_factory=list)
    skipped: Counter[str] = field(default_factory=Counter)


class BulkRun[B: BulkBatch](ABC):
    """Base of the actions on many deliveries. Without a ``reason``, a run is only a preview.

    A filter matches the deliveries that were accepted by ``selected_at``.
    """

    def __init__(
        self, ledger: Ledger, deliveries: Deliveries, actor: str, selected_at: int, reason: str | None = None
    ) -> None:
        check_label(actor, "actor")
        self._ledger, self._actor, self._selected_at, self._reason = ledger, actor, selected_at, reason
        self._deliveries: Deliveries
        self._ids: set[str] | None = None
        if isinstance(deliveries, DeliveryFilter):
            self._deliveries = ledger.read_sync(lambda tx: lookup.restrict_filters(tx, actor, deliveries))
        else:
            self._deliveries = normalize_ids(deliveries)
            self._ids = set(self._deliveries)

    @abstractmethod
    def _batches(self) -> Iterator[B]:
        """Pass each part of the selection to :meth:`_run_batch`, and yield the results."""

    @abstractmethod
    def _plan(self, tx: Tx, now: int, rows: Sequence[BulkCandidate]) -> B:
        """Decide which deliveries change, and count the reasons for skipping the others."""

    @abstractmethod
    def _apply(self, tx: Tx, now: int, batch: B, reason: str) -> None:
        """Make and audit the planned changes. The deliveries are locked."""

    def _count(self, *, with_effects: bool) -> BulkReport:
        """Process every batch and return the totals. ``with_effects`` reads every attempt, which is slow."""
        destinations, tenants, event_types = Counter[str](), Counter[str](), Counter[str]()
        skipped, effects, states, sample = Counter[str](), Counter[str](), Counter[int](), list[str]()
        for batch in self._batches():
            skipped += batch.skipped
            sample += [row.id for row in batch.changed[: _SAMPLE_SIZE - len(sample)]]
            if with_effects and batch.changed:
                effects += self._ledger.read_sync(partial(_count_effects, rows=batch.changed))
            destinations.update(row.destination for row in batch.changed)
            tenants.update(row.tenant for row in batch.changed)
            event_types.update(row.event_type for row in batch.changed if row.event_type)
            states.update(row.disposition for row in batch.changed)
        ambiguities = {kind.value: effects[kind] for kind in Ambiguity if effects[kind]}
        return BulkReport(
            selected_at=self._selected_at,
            count=destinations.total(),
            destinations=dict(destinations.most_common()),
            skipped=dict(skipped.most_common()),
            sample=tuple(sample),
            ambiguous=sum(ambiguities.values()) - effects[Ambiguity.IDEMPOTENT] if with_effects else None,
            ambiguities=ambiguities,
            applied=effects[EffectVerdict.APPLIED] if with_effects else None,
            running=states[Disposition.LEASED],
            tenants=dict(tenants.most_common()),
            event_types=dict(event_types.most_common()),
            dead_letters=states[Disposition.DEAD],
        )

    def check_names(self, report: BulkReport) -> BulkReport:
        """Return this run's report. If nothing matched, first raise :class:`NotFound` for a misspelled name."""
        if not report.count and not report.skipped and isinstance(self._deliveries, DeliveryFilter):
            self._ledger.read_sync(partial(lookup.check_names, actor=self._actor, filters=self._deliveries))
        return report

    def _run_batch(self, seqs: Sequence[int]) -> Iterator[B]:
        """Preview or apply the action, and then handle the rows that were locked one at a time."""
        if self._reason is None:
            yield self._ledger.read_sync(partial(self._process, now=self._selected_at, seqs=seqs))
            return
        batch, contended = self._ledger.transact_sync(partial(self._change_unlocked, seqs=seqs))
        yield batch
        for seq in contended:  # waiting for a row while holding others could deadlock with a worker
            yield self._ledger.transact_sync(partial(self._change_one, seq=seq))

    def _change_unlocked(self, tx: Tx, now: int, seqs: Sequence[int]) -> tuple[B, list[int]]:
        """Apply the action to the rows that can be locked at once. Also return the seqs of the others."""
        prefer_index_scans(tx)
        locked = {seq for (seq,) in tx.rows(sql("bulk_lock"), (int_array(tx, seqs),))}
        return self._process(tx, now, sorted(locked)), [seq for seq in seqs if seq not in locked]

    def _change_one(self, tx: Tx, now: int, seq: int) -> B:
        """Wait for one delivery's row lock, and then apply the action to it."""
        tx.rows(sql("standing"), (seq,))
        return self._process(tx, now, [seq])

    def _process(self, tx: Tx, now: int, seqs: Sequence[int]) -> B:
        rows = [row for row in load(tx, seqs, self._actor) if self._was_selected(row)]
        batch = self._plan(tx, now, rows)
        if is_unrestricted_actor(self._actor):
            batch.skipped["finished"] += len(seqs) - len(rows)  # deleted by ledger retention
        if self._reason is not None:
            self._apply(tx, now, batch, self._reason)
        return batch

    def _was_selected(self, row: BulkCandidate) -> bool:
        """Return whether a seq still belongs to the selected delivery. A failover can give it to a newer one."""
        return row.accepted_at <= self._selected_at if self._ids is None else row.id in self._ids

    def _audit_batch(self, tx: Tx, now: int, action: str, rows: Sequence[BulkCandidate], **extra_details: str) -> None:
        details = {"deliveries": len(rows), "selection": describe(self._deliveries), **extra_details}
        target = rows[0].id if len(rows) == 1 else "deliveries"
        tenant = tenant_of_deliveries(tx, (row.seq for row in rows))
        append_audit(tx, now, self._actor, action, target, self._reason, None, json.dumps(details), tenant=tenant)


def selection_time(ledger: Ledger) -> int:
    """Return the ledger's current time, up to which a new selection matches deliveries."""
    return ledger.read_sync(lambda tx: ledger_now(tx, ledger.estimate()))


def _count_effects(tx: Tx, rows: Sequence[BulkCandidate]) -> Counter[str]:
    """Count deliveries by whether an earlier attempt took effect at the receiver.

    The key is the :class:`EffectVerdict` if that is certain, and otherwise the kind of :class:`Ambiguity`.
    """
    prefer_index_scans(tx)
    return Counter(
        judgement.ambiguity or judgement.verdict for judgement in assess_effects(tx, [row.seq for row in rows]).values()
    )
