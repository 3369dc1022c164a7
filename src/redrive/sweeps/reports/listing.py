"""Status views of sweeps, singly and in pages."""

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import sqlalchemy as sa

from redrive.sweeps.archives import archive_report
from redrive.sweeps.database.tables import SWEEP, check_installed
from redrive.sweeps.reports.report import Standing, SweepView, build_sweep_view, describe_failed_partition


def sort_key(sweep: SweepView) -> tuple[int, str]:
    """Return a sweep's sort key, which also serves as a pagination cursor."""
    return sweep.due_at, sweep.id


def read_page(
    db: sa.Connection, policies: Sequence[str], limit: int, cursor: tuple[int, str] | None, delivery_state: Standing
) -> list[SweepView]:
    """Read one database's candidates for the page after ``cursor``. The caller filters, sorts and truncates them."""
    check_installed(db)
    query = sa.select(SWEEP).where(SWEEP.c.policy.in_(policies)).order_by(SWEEP.c.due_at.desc())
    if cursor is not None:
        query = query.where(SWEEP.c.due_at <= cursor[0])
    # Up to one sweep per policy shares the cursor's due time and may be filtered out.
    return [build_status(db, row, delivery_state) for row in db.execute(query.limit(limit + len(policies))).all()]


def build_status(db: sa.Connection, row: Any, delivery_state: Standing) -> SweepView:
    """Build a sweep's status, adding its archive summary and, while it runs, any failed partition."""
    sweep_view = build_sweep_view(db, row)
    if {"archive", "after_delete"} & set(re.split("[ ;]", row.subject)):  # otherwise the role may lack access
        sweep_view = replace(sweep_view, archive=archive_report.summary(db, row.sweep))
    if sweep_view.ended_at is not None or row.cancelled_at is not None or sweep_view.awaits_confirmation:
        return sweep_view
    problem = describe_failed_partition(db, sweep_view.id, delivery_state)
    return replace(sweep_view, problem=problem or sweep_view.problem)
