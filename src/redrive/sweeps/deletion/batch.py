"""One batch of a partition: a transaction on the swept database that checks holds and then deletes.

Safety depends on the order of statements: acquire the guard, lock the rows, evaluate the conditions, delete.
"""

import enum
import hashlib
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.domain.payload import canonical_json
from redrive.domain.units import HOUR, MINUTE
from redrive.errors import ConfigError
from redrive.sweeps.database.columns import expression
from redrive.sweeps.database.compilation import precompile
from redrive.sweeps.database.guard import hold_version, share_guard
from redrive.sweeps.database.tables import PARTITION, RECEIPT, SWEEP, dialect_of, sql_text
from redrive.sweeps.deletion.orphans import ParentKeys
from redrive.sweeps.deletion.rejections import TIMEOUT, TIMEOUT_HINT, RejectedRows
from redrive.sweeps.deletion.removal import RemovedRows, keyed_digest, removal_statements, remove
from redrive.sweeps.policies.omissions import SweepOmissions
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.policies.scope import ExpiredRowCounts, Scope
from redrive.sweeps.selection.rows import Rows, row_key, scope_shape
from redrive.sweeps.selection.stuck_rows import count_stuck, stuck_count_statements
from redrive.worker.context import LeaseLost

LEFT_US: Final = 4 * HOUR
"""How long a worker without the right policy leaves a delivery to other workers."""
POLICY_MISMATCH: Final = "the worker's policy differs from the sweep's; another worker may have the right one"
POLICY_WITHDRAWN: Final = "a restore withdrew the last worker's policy; restart it, and wait for the next attempt"
UNCONFIRMED: Final = "not swept without confirmation"
TENANT_ERASED: Final = "the tenant was erased"
BLOCKED: Final = sa.func.coalesce(PARTITION.c.bounds["blocked"].as_integer(), 0)
"""The blocked rows of a finished partition. Stored in ``bounds`` so that installed tables need no new column."""
WAITING: Final = sa.func.coalesce(PARTITION.c.bounds["waiting"].as_integer(), 0)
"""The blocked rows that time will release. The others are stuck."""
WITHOUT_TENANT: Final = sa.func.coalesce(PARTITION.c.bounds["without_tenant"].as_integer(), 0)
"""The expired rows that a sweep leaves because they have no tenant."""
HELD_WITHOUT_HOLD: Final = sa.func.coalesce(PARTITION.c.bounds["held_without_hold"].as_integer(), 0)
"""The held rows of a finished partition that no open hold protects."""
FAILING: Final = PARTITION.c.problem.is_not(None) & PARTITION.c.bounds["failing"].as_string().is_not(None)
"""Whether a partition's problem makes its attempts fail until an operator fixes it, as a renamed column does."""
AWAITS_CONFIRMATION: Final = (PARTITION.c.bounds["unconfirmed_round"].as_integer() == PARTITION.c.round) | (
    PARTITION.c.problem == "not swept without confirmation"  # releases up to 0.9.0 store only this text
)
"""Whether a partition's current round ended because its tenant needs confirmation."""
ENDED_BY_ERASURE: Final = PARTITION.c.bounds["erased_round"].as_integer().is_not_distinct_from(
    PARTITION.c.round
) | PARTITION.c.problem.is_not_distinct_from("the tenant was erased")  # releases up to 0.9.0 store only this text
"""Whether a partition's current round ended because its tenant was erased."""
_LOCK_PARTITION: Final = sa.select(PARTITION).where(PARTITION.c.delivery == sa.bindparam("mine")).with_for_update()
_UPDATE_PARTITION: Final = sa.update(PARTITION).where(PARTITION.c.delivery == sa.bindparam("mine"))
_SELECT_SWEEP: Final = sa.select(SWEEP).where(SWEEP.c.sweep == sa.bindparam("mine"))
_SELECT_SWEEP_AND_TIME: Final = {
    dialect: _SELECT_SWEEP.add_columns(expression(sql_text("own_time", dialect)).label("own_time"))
    for dialect in ("postgres", "sqlite")
}
_INSERT_RECEIPT: Final = sa.insert(RECEIPT)


class PartitionResult(enum.StrEnum):
    """The outcome of one sweep partition. For every outcome except ``DONE``, the partition's job ends as ``no_op``."""

    DONE = "done"
    """Every removable row was removed."""
    EMPTY = "empty"
    """No row had expired."""
    GONE = "gone"
    """No row had expired, and the tenant no longer exists."""
    HELD = "held"
    """Every expired row is held."""
    BLOCKED = "blocked"
    """Nothing was deleted, and some expired rows are still referenced or have an unexpired child."""
    NARROWED = "narrowed"
    """The retention period was lengthened after the sweep began."""
    DISABLED = "disabled"
    """The policy is disabled, or no worker has had a suitable version of it for hours."""
    CANCELLED = "cancelled"
    """The sweep was cancelled."""


RESUMABLE: Final = (PartitionResult.CANCELLED, PartitionResult.DISABLED)
"""The results of partitions that ``sweep resume`` runs again."""


class NoPartition(Exception):
    """The swept database has no partition for the delivery."""


@dataclass(frozen=True, slots=True)
class BatchResult:
    """The outcome of one transaction."""

    deleted: int
    result: PartitionResult | None
    """Set once the partition is done."""
    chosen: int = 0
    """The number of candidate rows."""
    again: bool = False
    """Whether removable rows remain before the cursor, so that the next batch starts from the beginning."""
    wait_us: int = 0
    """How long to leave the partition to a worker that has the sweep's policy."""
    rejected: str | None = None
    """Set if the partition cannot continue because the database rejects its remaining rows. Describes them."""
    wait_reason: str | None = None
    """Why the partition is left to another worker. Set together with ``wait_us``."""
    parents: ParentKeys | None = None
    """The values by which late rows could refer to the deleted ones."""


def process_batch(
    db: Connection,
    rows: Rows,
    policy: RetentionPolicy,
    delivery: str,
    fence: int,
    size: int,
    clock: Callable[[], int],
    *,
    skip: str | None = None,
    is_withdrawn: bool = False,
    timed_out: int = 0,
) -> BatchResult:
    """Remove up to ``size`` rows, and finish the partition if no removable row remains.

    A partition is the part of a sweep that the job ``delivery`` processes. ``fence`` is the attempt's fencing token,
    which is higher for each later attempt.

    With ``skip``, the cause for which the database rejected the next row, count that row and move past it instead.
    With ``is_withdrawn``, a restore has withdrawn this version of the policy, so the partition is postponed.
    ``timed_out`` is the size of the previous batch, if that exceeded the statement timeout.

    Raises :class:`LeaseLost` if a later attempt has begun, :class:`NoPartition`, :class:`NotDone` and
    :class:`ChildrenChanged`.
    """
    now = clock()
    partition = _lock_partition(db, delivery, fence)
    if partition.result is not None:
        return BatchResult(0, PartitionResult(partition.result))
    versions = {"policy_version": policy.version, "hold_version": _lock_holds(db, rows, partition)}
    sweep = db.execute(_SELECT_SWEEP_AND_TIME[dialect_of(db)], {"mine": partition.sweep}).one()
    if (stopped := _end_if_stopped(db, policy, sweep, partition, now, versions)) is not None:
        return stopped
    if is_withdrawn or not rows.graph.can_continue_sweep(sweep.subject):
        return _postpone_partition(db, partition, now, POLICY_WITHDRAWN if is_withdrawn else POLICY_MISMATCH, versions)
    _check_schema(rows)
    admitted_scope, cutoff_at = _read_boundaries(db, rows, policy, sweep, partition)
    # The scope may shrink from the one authorised when the sweep began, but must never grow beyond it.
    scope = replace(admitted_scope, cutoff_at=min(cutoff_at, admitted_scope.cutoff_at))

    unvisited = scope.starting_after(partition.cursor)
    size, bounds = _avoid_slow_rows(db, rows, unvisited, sweep.secret, partition.bounds, size, timed_out)
    size, skip = (size, skip) if size else (1, TIMEOUT_HINT)
    removal = (
        remove(db, rows, policy, unvisited, size, sweep.secret, partition.sweep)
        if skip is None
        else _skip_next_row(db, rows, unvisited)
    )
    rejections = _track_rejections(RejectedRows.from_bounds(partition.bounds), removal, skip)
    changes: dict[str, Any] = {
        "fence": fence,
        "cursor": removal.last,
        "began_at": partition.began_at or now,
        "problem": None,
        "differs_at": None,
        **versions,
    }
    if removal.deleted or removal.children:
        changes |= _write_receipt(db, partition, removal, {"at": now, **versions, "cutoff_at": cutoff_at})
    result, rejection_message, deleted = None, None, partition.deleted + removal.deleted
    pass_ended = removal.chosen < size or rejections.exhausted
    if pass_ended:
        changes["cursor"] = None
        remaining = _count_remaining(db, rows, scope, partition, removal)
        if remaining.free <= len(bounds.get("slow_rows", ())):
            admitted = None if admitted_scope == scope else db.scalar(*rows.remaining_counts_query(admitted_scope))
            narrowed = 0 if admitted is None else admitted - remaining.due  # kept by a period that has been lengthened
            result = _final_result(deleted, remaining, narrowed) or _empty_result(db, rows, policy, scope)
            changes |= {"held": remaining.held, "narrowed": narrowed, "result": result, "ended_at": clock()}
            has_counts = remaining.blocked or remaining.free or "blocked" in bounds
            bounds = without_positions(bounds) | (_blocked_counts(db, rows, scope, remaining) if has_counts else {})
            causes = (f"{count:,} blocked by {table}" for table, count in bounds.get("blocked_by", {}).items())
            changes["problem"] = ", ".join(causes) + (f"; {TIMEOUT_HINT}" if remaining.free else "") or None
            if remaining.held and (unprotected := rows.count_held_without_hold(db, scope, remaining.held)):
                bounds["held_without_hold"] = unprotected
                changes["problem"] = changes["problem"] or f"{unprotected:,} held without an open hold"
            rejections = RejectedRows()
        else:
            rejections, rejection_message = _plan_next_pass(rejections, policy, remaining, deleted)
            changes["problem"] = rejection_message
    if (bounds := rejections.to_bounds(bounds)) != partition.bounds:
        changes["bounds"] = bounds
    changes["took_us"] = (partition.took_us or 0) + clock() - now
    db.execute(_UPDATE_PARTITION, {"mine": delivery, **changes})
    again, parents = pass_ended and result is None, removal.parents if removal.deleted else None
    return BatchResult(removal.deleted, result, removal.chosen, again, rejected=rejection_message, parents=parents)


def _check_schema(rows: Rows) -> None:
    """Raise :class:`ConfigError` if a migration since the sweep began has made its batches unsafe."""
    if not rows.graph.unique:
        raise ConfigError(f"the key of {rows.policy.table} is not unique", param="key", hint="run: redrive sweep check")
    if rows.refusal is not None:
        rows.outdated = True  # the next attempt reads the schema again
        raise rows.refusal


def compile_batch(db: Connection, rows: Rows, delivery: str) -> None:
    """Build and compile the statements of a partition's next batch, which takes seconds for a large schema.

    Call this in a read transaction before :func:`process_batch`, so that new legal holds do not wait for it.
    """
    if (pending := _read_pending(db, rows, delivery)) is None:
        return
    scope, unvisited = (replace(scope, as_of=0) for scope in pending)  # a batch always sets this bound
    cache_key = (compile_batch, scope_shape(scope), scope_shape(unvisited))
    if cache_key not in rows.built:
        counts = [*rows.closing_counts(scope), *stuck_count_statements(rows, scope)]
        precompile(db, [*removal_statements(db, rows, unvisited), *counts])
        rows.built[cache_key] = True


def count_pending(db: Connection, rows: Rows, delivery: str, limit: int) -> int:
    """Count, without locks, up to ``limit`` rows that a partition's next batch may remove."""
    if (pending := _read_pending(db, rows, delivery)) is None:
        return 0
    _, unvisited = pending
    return len(db.execute(*rows.next_positions_query(unvisited, limit=limit)).all())


def _read_pending(db: Connection, rows: Rows, delivery: str) -> tuple[Scope, Scope] | None:
    """Return a partition's scope and the part after its cursor, or None if its next batch will remove nothing."""
    partition = db.execute(sa.select(PARTITION).where(PARTITION.c.delivery == delivery)).one_or_none()
    if partition is None or partition.result is not None or not rows.policy.enabled:
        return None
    sweep = db.execute(_SELECT_SWEEP, {"mine": partition.sweep}).one()
    if sweep.cancelled_at is not None or not rows.graph.can_continue_sweep(sweep.subject):
        return None
    scope = Scope.for_partition(partition.bounds, sweep.cutoff_at)
    return scope, scope.starting_after(partition.cursor)


def _read_boundaries(
    db: Connection, rows: Rows, policy: RetentionPolicy, sweep: Any, partition: Any
) -> tuple[Scope, int]:
    """Return the partition's scope as authorised when the sweep began, and the cutoff under the current policy."""
    # Ledger time may be ahead, so a row must also have expired by the clock of its own database.
    as_of = min(sweep.due_at, sweep.own_time)
    cutoff_at = min(sweep.cutoff_at, as_of - policy.keep_us)
    admitted_scope = replace(Scope.for_partition(partition.bounds, sweep.admitted_cutoff_at), as_of=as_of)
    if policy.periods is not None:
        tenant_cutoff_at = db.execute(*rows.tenant_cutoff(replace(admitted_scope, cutoff_at=cutoff_at))).scalar_one()
        cutoff_at = min(tenant_cutoff_at, admitted_scope.cutoff_at)
    return admitted_scope, cutoff_at


def _avoid_slow_rows(
    db: Connection, rows: Rows, scope: Scope, secret: str, bounds: dict[str, Any], size: int, timed_out: int
) -> tuple[int, dict[str, Any]]:
    """Return a batch size that stops before the next row that has timed out alone, and the partition's new bounds.

    After a timeout, the batch's rows are tried singly. Halving would make writers wait for the timeout at each step.
    """
    suspects, slow_rows = bounds.get("suspect_rows", 0), bounds.get("slow_rows", [])
    is_slow, size = timed_out == 1 or (timed_out and suspects), 1 if timed_out or suspects else size
    positions = db.execute(*rows.next_positions_query(scope, limit=size)) if is_slow or slow_rows else ()
    digests = [keyed_digest(secret, [row_key(position[1:])]) for position in positions]
    if is_slow:
        return 0, {**bounds, "suspect_rows": 0, "slow_rows": sorted({*slow_rows, *digests})}
    size = next((number for number, digest in enumerate(digests) if digest in slow_rows), size)
    return size, {**bounds, "suspect_rows": (timed_out or suspects) - 1} if timed_out or suspects else bounds


def _skip_next_row(db: Connection, rows: Rows, scope: Scope) -> RemovedRows:
    """Return the position of the next removable row, without removing it."""
    position = db.execute(*rows.next_positions_query(scope, limit=1)).first()
    return RemovedRows(0, None, 0, "") if position is None else RemovedRows(1, list(position), 0, "")


def _track_rejections(rejections: RejectedRows, removal: RemovedRows, skip: str | None) -> RejectedRows:
    """Count a row that was skipped for the cause ``skip``. A deletion ends a run of consecutive rejections."""
    if skip is None:
        return replace(rejections, consecutive=0) if removal.deleted else rejections
    return rejections.with_rejection(skip) if removal.chosen else rejections


def _count_remaining(
    db: Connection, rows: Rows, scope: Scope, partition: Any, removal: RemovedRows
) -> ExpiredRowCounts:
    """Count the expired rows after a pass, from the beginning: rows before the cursor may have been freed since."""
    if partition.cursor is None and removal.due is not None and removal.deleted == removal.chosen:
        return ExpiredRowCounts(0, removal.due - removal.deleted, {})  # this batch began there and has counted them
    if rows.graph.owner_links and not db.scalar(*rows.any_expired_query(scope)):
        return ExpiredRowCounts(0, 0, {})  # planning the count would take longer than this query
    return rows.count(db, scope)


def _plan_next_pass(
    rejections: RejectedRows, policy: RetentionPolicy, remaining: ExpiredRowCounts, deleted: int
) -> tuple[RejectedRows, str | None]:
    """Return the rejections with which the next pass begins, and the partition's problem if it cannot continue.

    After rejections, another pass is worthwhile if this one deleted rows, and more rows are deletable (``free``) than
    were rejected. For example, deleting the leaves of a tree makes their parents deletable.
    """
    if not rejections.count:
        return rejections, None
    if not rejections.exhausted and remaining.free > rejections.count and deleted > rejections.deleted_before:
        return RejectedRows(deleted_before=deleted), None
    return RejectedRows(), rejections.describe(policy)  # a replay tries every row again


def _lock_holds(db: Connection, rows: Rows, partition: Any) -> int | None:
    """Lock the tenant's legal holds against changes during this batch, and return the counter of changes to them.

    Waits for uncommitted holds first. Returns None if the policy has no hold table. Raises :class:`ConfigError` if a
    table lacks its guard triggers.
    """
    share_guard(db, partition.sweep, partition.tenant)
    versions = [hold_version(db, guard, partition.tenant) for guard in rows.graph.guards]
    return None if rows.policy.holds is None else versions[0]


def without_positions(bounds: dict[str, Any]) -> dict[str, Any]:
    """Return a partition's bounds without its first and last positions, whose keys may be personal data."""
    return {**bounds, "after": None, "upto": None}


def _blocked_counts(db: Connection, rows: Rows, scope: Scope, remaining: ExpiredRowCounts) -> dict[str, Any]:
    """Return the entries of a partition's ``bounds`` that count its blocked rows. The free rows have timed out."""
    slow_rows = {TIMEOUT: remaining.free} if remaining.free else {}
    blocked, stuck_by = remaining.blocked + remaining.free, count_stuck(db, rows, [scope], remaining) | slow_rows
    blocked_by, waiting = {**remaining.blocked_by, **slow_rows}, max(0, blocked - sum(stuck_by.values()))
    return {"blocked": blocked, "blocked_by": blocked_by, "stuck_by": stuck_by, "waiting": waiting}


def _write_receipt(db: Connection, partition: Any, removed: RemovedRows, details: dict[str, Any]) -> dict[str, Any]:
    """Write the batch's receipt, and return the resulting changes to the partition."""
    number = partition.batches + 1
    details |= {"deleted": removed.deleted, "children": removed.children, "ids": removed.ids}
    receipt = {"sweep": partition.sweep, "partition": partition.number, "number": number, **details}
    digest = chain_digest(partition.digest, receipt)
    db.execute(_INSERT_RECEIPT, {**receipt, "digest": digest})
    totals = {"deleted": partition.deleted + removed.deleted, "children": partition.children + removed.children}
    return {"batches": number, "digest": digest, **totals}


def _lock_partition(db: Connection, delivery: str, fence: int) -> Any:
    """Lock and return a delivery's sweep partition. Raises :class:`LeaseLost` if a later attempt has taken it over.

    ``fence`` is this attempt's fencing token, which is higher for each later attempt.
    """
    partition = db.execute(_LOCK_PARTITION, {"mine": delivery}).one_or_none()
    if partition is None:
        raise NoPartition
    if partition.fence > fence:
        raise LeaseLost(f"a later attempt of {delivery} has begun", hint="nothing was deleted")
    return partition


def _end_if_stopped(
    db: Connection, policy: RetentionPolicy, sweep: Any, partition: Any, now: int, versions: dict[str, Any]
) -> BatchResult | None:
    """End a partition whose sweep is cancelled, whose tenant is unconfirmed or whose policy is disabled."""
    if sweep.cancelled_at is not None:
        return _end_partition(db, partition, now, PartitionResult.CANCELLED, versions)
    if partition.tenant in SweepOmissions.from_subject(sweep.subject).tenants:
        marks = {"problem": UNCONFIRMED, "bounds": {**partition.bounds, "unconfirmed_round": partition.round}}
        return _end_partition(db, partition, now, PartitionResult.CANCELLED, versions | marks)
    if not policy.enabled:
        return _end_partition(db, partition, now, PartitionResult.DISABLED, versions)
    return None


def _end_partition(
    db: Connection, partition: Any, now: int, result: PartitionResult, versions: dict[str, Any]
) -> BatchResult:
    """Record the final result of a sweep partition, and return a batch result that deleted nothing."""
    changes = {"result": result, "began_at": partition.began_at or now, "ended_at": now, "cursor": None, **versions}
    db.execute(_UPDATE_PARTITION, {"mine": partition.delivery, **changes})
    return BatchResult(0, result)


def _postpone_partition(db: Connection, partition: Any, now: int, reason: str, versions: dict[str, Any]) -> BatchResult:
    """Postpone a partition because this worker's policy may not continue the sweep.

    During a rolling deployment, another worker may have a suitable policy. If none appears for hours, end the
    partition. The next sweep covers its rows.
    """
    differs_since = partition.differs_at or now
    wait_us = handover_delay_us(differs_since, now)
    if wait_us is None:
        return _end_partition(db, partition, now, PartitionResult.DISABLED, versions)
    db.execute(_UPDATE_PARTITION, {"mine": partition.delivery, "differs_at": differs_since, "problem": reason})
    return BatchResult(0, None, wait_us=wait_us, wait_reason=reason)


def record_problem(db: Connection, delivery: str, problem: str, *, failing: bool) -> None:
    """Record an unfinished partition's problem for the sweep report.

    ``failing`` means that every attempt will fail until an operator fixes the problem, such as a renamed column.
    """
    partition = db.execute(_LOCK_PARTITION, {"mine": delivery}).one_or_none()
    if partition is not None and partition.result is None:
        bounds = {name: value for name, value in partition.bounds.items() if name != "failing"}
        bounds |= {"failing": True} if failing else {}
        db.execute(_UPDATE_PARTITION, {"mine": delivery, "problem": problem, "bounds": bounds})


def handover_delay_us(since: int, now: int) -> int | None:
    """Return the microseconds to postpone a delivery so that another worker can run it.

    The delay grows with the time after ``since``, when the delivery was first postponed. Returns None once the total
    allowed wait, ``LEFT_US``, has passed.
    """
    remaining_us = since + LEFT_US - now
    return max(MINUTE, min(now - since, remaining_us)) if remaining_us > 0 else None


def _final_result(deleted: int, remaining: ExpiredRowCounts, narrowed: int) -> PartitionResult | None:
    """Choose a finished partition's result: done if it deleted rows, or else the reason that it kept expired rows.

    ``narrowed`` counts the rows that were kept because the retention period was lengthened during the sweep. Returns
    None if no row had expired.
    """
    if deleted:
        return PartitionResult.DONE
    if remaining.blocked or remaining.free:  # only rows that have timed out are still free
        return PartitionResult.BLOCKED
    return PartitionResult.HELD if remaining.held else PartitionResult.NARROWED if narrowed else None


def _empty_result(db: Connection, rows: Rows, policy: RetentionPolicy, scope: Scope) -> PartitionResult:
    """Choose the result of a partition in which no row had expired."""
    is_gone = policy.tenants is not None and not db.scalar(*rows.tenant_exists_query(scope))
    return PartitionResult.GONE if is_gone else PartitionResult.EMPTY


def chain_digest(before: str, receipt: dict[str, Any]) -> str:
    """Return the digest of a receipt, chained to the digest of the previous one."""
    return hashlib.sha256(before.encode() + canonical_json(receipt)).hexdigest()
