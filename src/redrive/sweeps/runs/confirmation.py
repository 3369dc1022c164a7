"""State changes of a sweep that needs confirmation. See ``awaits_confirmation`` in ``reports/report.py``."""

from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.errors import Conflict
from redrive.sweeps.database.guard import stop_batches
from redrive.sweeps.database.tables import SWEEP
from redrive.sweeps.policies.omissions import SweepOmissions
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.reports.report import (
    awaits_confirmation,
    describe_later_confirmation,
    load_sweep,
    tenants_await_confirmation,
)

SUPERSEDED_BY: Final = "redrive"
"""The actor recorded on a sweep that a later one has superseded."""


def load_unconfirmed_sweep(db: Connection, policy: RetentionPolicy, sweep: str) -> Any:
    """Return a sweep's row. Raises :class:`Conflict` unless it can be confirmed."""
    row = load_sweep(db, sweep)
    if not (awaits_confirmation(row) or tenants_await_confirmation(db, row)):
        hint = describe_later_confirmation(db, row) or f"see: redrive show {sweep}"
        raise Conflict(f"{sweep} does not await confirmation", param="sweep", hint=hint)
    if row.policy_version != policy.version:
        hint = f"start a new sweep: redrive sweep run {policy.name}"
        raise Conflict(f"the policy has changed since {sweep} was counted", param="sweep", hint=hint)
    return row


def lacks_partitions(row: Any, policy: RetentionPolicy) -> bool:
    """Return whether a sweep gets its partitions only when it is confirmed, so that ``policy`` must count its rows."""
    is_countable = row.policy_version == policy.version and policy.divide is None
    return awaits_confirmation(row) and not row.partitions and is_countable


def confirm_sweep(db: Connection, policy: RetentionPolicy, sweep: str) -> None:
    """Let a sweep that awaits an operator's confirmation start. Raises :class:`Conflict` if it was cancelled."""
    stop_batches(db, sweep)
    subject = load_unconfirmed_sweep(db, policy, sweep).subject
    subject = SweepOmissions.from_subject(subject)._replace(tenants=(), reason=None).to_subject(subject)
    # Awaiting confirmation is stored as a cancellation without an actor.
    cleared_columns = dict.fromkeys(("cancelled_at", "cancelled_by", "cancelled_why"))
    db.execute(sa.update(SWEEP).where(SWEEP.c.sweep == sweep).values(subject=subject, **cleared_columns))


def supersede_earlier(db: Connection, policy: str, sweep: str, due_at: int, now: int) -> None:
    """Cancel the policy's earlier sweeps that await confirmation, because the new ``sweep`` covers their rows."""
    unconfirmed = SWEEP.c.cancelled_at.is_not(None), SWEEP.c.cancelled_by.is_(None)
    update_earlier = sa.update(SWEEP).where(SWEEP.c.policy == policy, SWEEP.c.due_at < due_at, *unconfirmed)
    db.execute(
        update_earlier.values(cancelled_at=now, cancelled_by=SUPERSEDED_BY, cancelled_why=f"superseded by {sweep}")
    )


def request_again(db: Connection, sweep: str, reason: str) -> None:
    """Make a cancelled sweep wait for confirmation, a state that is stored as a cancellation without an actor."""
    update_cancelled = sa.update(SWEEP).where(SWEEP.c.sweep == sweep, SWEEP.c.cancelled_at.is_not(None))
    db.execute(update_cancelled.values(cancelled_by=None, cancelled_why=reason))
