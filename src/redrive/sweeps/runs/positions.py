"""Erase the row positions that partitions no longer need.

A partition's cursor and its bounds ``after`` and ``upto`` contain a row's key, which may be personal data.
"""

import logging
from collections.abc import Collection
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.sweeps.database.guard import admit_alone
from redrive.sweeps.database.tables import PARTITION, SWEEP
from redrive.sweeps.deletion.batch import RESUMABLE, TENANT_ERASED, PartitionResult, without_positions
from redrive.sweeps.reports.report import latest_complete
from redrive.sweeps.selection.target import LONG_LOCK_TIMEOUT_MS, SweptDatabase, error_summary

PAGE_SIZE: Final = 1000
"""Partitions updated per transaction."""
ERASED: Final = "positions_erased"
"""Set in the bounds of a sweep's first partition once the sweep has no positions, so that it is not scanned again."""
_HAS_POSITION: Final = sa.or_(
    PARTITION.c.cursor.is_not(None), *(PARTITION.c.bounds[name].as_string().is_not(None) for name in ("after", "upto"))
)
_log = logging.getLogger("redrive.cleanup")


def erase_earlier(target: SweptDatabase, policy: str, due_at: int) -> None:
    """Erase the row keys left in a policy's sweeps before ``due_at``. After an error, the next call continues.

    Each partition (one job's part of a sweep) stores row keys as its cursor and bounds. They may be personal data, so
    it normally erases them when it finishes. This covers partitions that an earlier release finished, and those that
    were cancelled, disabled or failed and whose rows a later sweep has removed.
    """
    columns = PARTITION.c
    unmarked = sa.exists().where(
        columns.sweep == SWEEP.c.sweep, columns.number == 1, columns.bounds[ERASED].as_string().is_(None)
    )
    try:
        with target.read_transaction() as db:
            earlier_query = sa.select(SWEEP).where(SWEEP.c.policy == policy, SWEEP.c.due_at < due_at, unmarked)
            sweeps = db.execute(earlier_query).all()
            last_complete = latest_complete(db, policy) if sweeps else None
        for sweep in sweeps:
            _erase_positions(
                target, sweep, is_obsolete=last_complete is not None and last_complete.due_at > sweep.due_at
            )
    except sa.exc.DBAPIError as exc:
        _log.warning("cannot erase row keys from earlier sweeps of %s: %s", policy, error_summary(exc))


def close_tenant_partitions(target: SweptDatabase, tenants: Collection[str], now: int) -> None:
    """End an erased tenant's partitions after their running batches, and erase the row keys that they store.

    Resuming a sweep does not continue them. ``tenants`` has the notations of the tenant's name.
    """
    columns = PARTITION.c
    is_unfinished = columns.result.is_(None) | columns.result.in_(RESUMABLE)
    has_data = _HAS_POSITION | columns.bounds["key"].as_string().is_not(None)
    stops_in_tenant = (
        sa.cast(SWEEP.c.listed[0].as_string(), sa.Text).in_(tenants),
        SWEEP.c.listed[1].as_string().is_not(None),
    )
    with target.write_transaction(lock_ms=LONG_LOCK_TIMEOUT_MS) as db:
        for sweep in db.execute(sa.select(SWEEP).where(*stops_in_tenant)).all():
            admit_alone(db, sweep.sweep)
            update = sa.update(SWEEP).where(SWEEP.c.sweep == sweep.sweep, *stops_in_tenant)
            db.execute(update.values(listed=[sweep.listed[0], None]))
        query = sa.select(PARTITION).where(columns.tenant.in_(tenants), is_unfinished | has_data)
        for partition in db.execute(query.order_by(columns.delivery).with_for_update()).all():
            bounds = {name: value for name, value in without_positions(partition.bounds).items() if name != "key"}
            ending = {"result": PartitionResult.CANCELLED, "ended_at": now, "problem": TENANT_ERASED}
            if partition.result in (None, *RESUMABLE):
                bounds["until_at"] = 0
            if partition.result is None:
                bounds["erased_round"] = partition.round
            _update_partition(db, partition, bounds=bounds, cursor=None, **({} if partition.result else ending))


def _erase_positions(target: SweptDatabase, sweep: Any, *, is_obsolete: bool) -> None:
    """Erase the row keys stored in a sweep's finished partitions and, if it ``is_obsolete``, its stopped ones.

    A partition (one job's part of a sweep) stores row keys as its cursor and bounds, and they may be personal data. A
    sweep is obsolete once a later one has completed, so it no longer needs them to resume.
    """
    columns = PARTITION.c
    erasable: Any = columns.result.not_in(RESUMABLE)
    if is_obsolete:
        has_stopped = columns.result.is_not(None) | columns.problem.is_not(None)
        erasable = has_stopped if sweep.cancelled_at is None else sa.true()
    page_query = (
        sa.select(PARTITION).where(columns.sweep == sweep.sweep, erasable, _HAS_POSITION).order_by(columns.number)
    )
    last_number = 0
    while True:
        with target.write_transaction() as db:
            partitions = db.execute(
                page_query.where(columns.number > last_number).limit(PAGE_SIZE).with_for_update()
            ).all()
            for partition in partitions:
                bounds = without_positions(partition.bounds)
                if partition.result in (None, *RESUMABLE) and bounds != partition.bounds:
                    bounds["until_at"] = 0  # now covers no rows; without bounds it would overlap its neighbours
                _update_partition(db, partition, bounds=bounds, cursor=None)
            if len(partitions) < PAGE_SIZE:
                _mark_if_erased(db, sweep.sweep, is_obsolete=is_obsolete)
                return
        last_number = partitions[-1].number


def _mark_if_erased(db: Connection, sweep_id: str, *, is_obsolete: bool) -> None:
    """Flag a sweep as erased once its partitions store no row keys and it will create no more partitions.

    ``is_obsolete`` means that a later sweep has completed. ``admitted_at`` is set once all partitions exist, and until
    then ``listed`` has the tenant and row key that partitioning has reached. The flag is stored on partition 1.
    """
    # Lock out transactions that would add partitions.
    admit_alone(db, sweep_id)
    columns, this_sweep = PARTITION.c, SWEEP.c.sweep == sweep_id
    sweep = db.execute(sa.select(SWEEP).where(this_sweep)).one()
    if sweep.admitted_at is None and not (is_obsolete and sweep.cancelled_at is not None):
        return
    if isinstance(sweep.listed, list) and sweep.listed[1] is not None:  # cancelled while it was dividing a tenant
        db.execute(sa.update(SWEEP).where(this_sweep).values(listed=[sweep.listed[0], None]))
    if not db.scalar(sa.select(sa.exists().where(columns.sweep == sweep_id, _HAS_POSITION))):
        first_partition = db.execute(
            sa.select(PARTITION).where(columns.sweep == sweep_id, columns.number == 1).with_for_update()
        ).one()
        _update_partition(db, first_partition, bounds={**first_partition.bounds, ERASED: True})


def _update_partition(db: Connection, partition: Any, **values: object) -> None:
    db.execute(sa.update(PARTITION).where(PARTITION.c.delivery == partition.delivery).values(**values))
