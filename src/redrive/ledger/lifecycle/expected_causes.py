"""The causes that operators have marked as expected, and the dead letters that each mark covers."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from redrive.domain.failure_cause import ABSENT, FailureCause, file_length
from redrive.domain.identity import derive_id
from redrive.ledger.records import Count, Record
from redrive.ledger.statements import ALL_ROWS, sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.audit_tenants import NO_TENANT
from redrive.ledger.tx import Tx, int_array

MAX_COUNTED: Final = 10_000
BATCH_SIZE: Final = 500
"""Number of dead letters changed per transaction."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExpectedCause(Record):
    """A cause whose dead letters raise no alert unless they surge."""

    id: str
    """An ID (``exp_...``) that depends only on the cause and the tenant."""
    tenant: str | None
    """The tenant that the mark covers, or None for all tenants."""
    handler: str
    destination: str | None
    """The destination's ID, for a webhook."""
    destination_name: str | None
    task: str | None
    """The name of the Celery task, Dramatiq actor or BullMQ job, if the failures are imported or captured."""
    category: str
    status: int | None
    error: str | None
    location: str | None
    """The file and function that raise the error, such as ``shop/billing.py in charge``."""
    marked_at: int
    actor: str
    reason: str
    dead_letters: Count
    """Number of open dead letters that the mark covers."""
    oldest_at: int | None
    """When the oldest of those was dead-lettered."""
    surging_since_at: int | None
    """The start of a current surge of the handler or destination, during which the cause is an incident."""

    @property
    def cause(self) -> FailureCause:
        """The identity of the cause."""
        return FailureCause(
            self.handler, self.destination, self.task, self.category, self.status, self.error, self.location
        )

    @property
    def subject(self) -> str:
        """The subject in words: ``handler mail``, ``task shop.charge`` or ``destination crm``."""
        if self.destination:
            return f"destination {self.destination_name or self.destination}"
        return f"task {self.task}" if self.task else f"handler {self.handler}"

    @property
    def filters(self) -> dict[str, str | int]:
        """The search filters that select the cause's deliveries."""
        return self.cause.filters | ({} if self.tenant is None else {"tenant": self.tenant})


def list_marks(tx: Tx, tenant: str | None) -> list[ExpectedCause]:
    """Return every mark or, with only its own dead letters counted, those that cover a tenant. The newest is first."""
    rows = tx.rows(sql("expected_list"), (tenant, MAX_COUNTED + 1))
    counts = tx.rows(sql("expected_counts"), (tenant, MAX_COUNTED + 1)) if rows else []
    is_capped = sum(count for _, count, _ in counts) > MAX_COUNTED
    others = {mark: (count, oldest_at) for mark, count, oldest_at in counts}
    marks = []
    for row in rows:
        mark, owner, handler, destination, task, category, status, error, location = row[:9]
        name, marked_at, actor, reason, surges, count, oldest_at = row[9:]
        other_count, other_oldest_at = others.get(mark, (0, None))
        count += other_count
        marks.append(
            ExpectedCause(
                id=mark,
                tenant=owner,
                handler=handler,
                destination=destination,
                destination_name=name,
                task=task,
                category=category,
                status=status,
                error=None if error == ABSENT else error,
                location=None if location == ABSENT else location,
                marked_at=marked_at,
                actor=actor,
                reason=reason,
                dead_letters=Count(min(count, MAX_COUNTED), is_capped or count > MAX_COUNTED),
                oldest_at=min(filter(None, (oldest_at, other_oldest_at)), default=None),
                surging_since_at=_surge_start(surges, tenant),
            )
        )
    return marks


def mark_causes(tx: Tx, now: int, numbers: Sequence[int], *, all_tenants: bool, actor: str, reason: str) -> None:
    """Mark the causes of some locked dead letters as expected, for their own tenants or for all."""
    rows = {}
    for *failure, tenant in tx.rows(sql("expected_examples"), (int_array(tx, numbers),)):
        cause = FailureCause.of(*failure)
        owner = None if all_tenants and cause.destination is None else tenant  # a destination belongs to one tenant
        mark = "exp_" + derive_id("expected", json.dumps([owner, *cause]))[:8].hex()
        rows[mark] = owner, cause, file_length(failure[-1] or "")
    for mark, (owner, cause, length) in sorted(rows.items()):
        filters = cause.filters
        values = (*cause[:5], filters.get("error"), filters.get("location"), length, now, str(actor), reason)
        if tx.run(sql("expected_insert"), (mark, owner, *values)):
            after = json.dumps({**filters, "tenant": owner})
            append_audit(tx, now, actor, "dead.expected", mark, reason, None, after, tenant=owner or NO_TENANT)
    tx.run(sql("expected_acknowledge"), (int_array(tx, numbers), now))


def remove_mark(tx: Tx, now: int, mark: ExpectedCause, *, actor: str, reason: str) -> bool:
    """Turn a batch of a mark's dead letters into ordinary acknowledged ones, and return whether more remain.

    The last batch deletes the mark.
    """
    rows = tx.rows(sql("expected_acknowledged"), (mark.id, BATCH_SIZE))
    if len(rows) < BATCH_SIZE:
        rows += tx.rows(sql("expected_unacknowledged"), (mark.id, BATCH_SIZE))
    _update(tx, now, "expected_release", [number for (number,) in rows])
    if len(rows) >= BATCH_SIZE:
        return True
    if tx.run(sql("expected_delete"), (mark.id,)):
        before = json.dumps({**mark.filters, "tenant": mark.tenant})
        append_audit(tx, now, actor, "dead.unmarked", mark.id, reason, before, tenant=mark.tenant or NO_TENANT)
    return False


def find_unacknowledged(tx: Tx) -> list[int]:
    """Return the numbers of the unacknowledged dead letters that marks cover."""
    return [number for (number,) in tx.rows(sql("expected_unacknowledged"), (None, ALL_ROWS))]


def acknowledge(tx: Tx, now: int, numbers: Sequence[int]) -> None:
    """Acknowledge those of some dead letters that a mark still covers."""
    _update(tx, now, "expected_acknowledge", numbers)


def store_surges(tx: Tx, surges: Mapping[str, Mapping[str | None, int]]) -> None:
    """Replace some marks' surges, given as their starts by tenant. None stands for all tenants."""
    for mark, starts in sorted(surges.items()):
        stored = json.dumps({_tenant_hash(tenant): at for tenant, at in starts.items()})
        tx.run(sql("expected_store_surges"), (mark, stored))


def _tenant_hash(tenant: str | None) -> str:
    return "" if tenant is None else derive_id("expected", tenant)[:8].hex()


def _surge_start(stored: str, tenant: str | None) -> int | None:
    visible = ("", _tenant_hash(tenant))
    return min((at for key, at in json.loads(stored).items() if tenant is None or key in visible), default=None)


def _update(tx: Tx, now: int, statement: str, numbers: Sequence[int]) -> None:
    tx.rows(sql("letters_lock"), (int_array(tx, numbers),))
    tx.run(sql(statement), (int_array(tx, numbers), now))
