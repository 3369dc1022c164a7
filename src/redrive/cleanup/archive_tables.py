"""The tables that only policies with ``archive`` or ``after_delete`` need in their swept database."""

from __future__ import annotations

from typing import Final

from sqlalchemy import MetaData, Table

from redrive.cleanup.policy import RetentionPolicy

OPTIONAL: Final = MetaData()


def tables_for(policy: RetentionPolicy) -> list[Table]:
    """Return the optional tables that a policy needs."""
    return OPTIONAL.sorted_tables if policy.archive_us is not None or policy.after_delete is not None else []
