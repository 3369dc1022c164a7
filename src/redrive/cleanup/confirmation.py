"""State changes of a sweep that exceeds ``max_share``. See :func:`redrive.cleanup.report.awaits_confirmation`."""

from __future__ import annotations

from typing import Any

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.report import awaits_confirmation, row_of
from redrive.cleanup.tables import SWEEP, stop_batches
from redrive.errors import Conflict


def pending(db: Connection, policy: RetentionPolicy, sweep: str) -> Any:
    """Return a sweep's row. Raises :class:`Conflict` unless it can be confirmed."""
    row = row_of(db, sweep)
    if not awaits_confirmation(row):
        raise Conflict(f"{sweep} does not await confirmation", param="sweep", hint=f"see: redrive sweep show {sweep}")
    if row.policy_version != policy.version:
        hint = f"start a new sweep: redrive sweep run {policy.name}"
        raise Conflict(f"the policy has changed since {sweep} was counted", param="sweep", hint=hint)
    return row


def grant(db: Connection, policy: RetentionPolicy, sweep: str) -> None:
    """Let a sweep that awaits an operator's confirmation start. Raises :class:`Conflict` if it was cancelled."""
    stop_batches(db, sweep)
    pending(db, policy, sweep)
    db.execute(sa.update(SWEEP).where(SWEEP.c.sweep == sweep).values(cancelled_at=None, cancelled_why=None))


def request_again(db: Connection, sweep: str, reason: str) -> None:
    """Make a cancelled sweep wait for confirmation."""
    cancelled = sa.update(SWEEP).where(SWEEP.c.sweep == sweep, SWEEP.c.cancelled_at.is_not(None))
    db.execute(cancelled.values(cancelled_by=None, cancelled_why=reason))
