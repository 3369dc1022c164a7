"""Dead letters grouped by handler, task, exception class and location."""

from dataclasses import replace

import sqlalchemy as sa

from redrive.domain.identity import to_text
from redrive.ledger.queries.ambiguity import IMPORTED
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.queries.filters import ERROR, failure_time, last_attempt_value
from redrive.ledger.queries.schema import attempt, compile_statement, dead_letter, delivery
from redrive.ledger.queries.search import select_dead
from redrive.ledger.records import ErrorGroup
from redrive.ledger.statements import prefer_index_scans
from redrive.ledger.tx import Tx


def error_groups(tx: Tx, filters: DeadLetterFilter, most: int | None = None) -> list[ErrorGroup]:
    """Group the matching dead letters, or only the newest ``most`` of them, largest group first."""
    prefer_index_scans(tx)
    dead = dead_letter.c
    failed_at = failure_time(dead).label("failed_at")
    task = sa.case((dead.cause == IMPORTED, dead.scope)).label("task")
    matches = select_dead(tx, filters, dead.dead_letter, dead.handler, dead.seq, dead.generation, failed_at, task)
    if most is not None:
        matches = matches.order_by(dead.dead_letter.desc()).limit(most)
    matched = matches.subquery("matches").c
    details = (
        last_attempt_value(ERROR, matched).label("error"),
        last_attempt_value(attempt.c.location, matched).label("location"),
    )
    detailed = (
        sa.select(matched.dead_letter, matched.handler, matched.failed_at, matched.task, *details).subquery("letters").c
    )
    key = detailed.handler, detailed.error, detailed.location, detailed.task
    bounds = (
        sa.func.min(detailed.failed_at).label("first_at"),
        sa.func.max(detailed.failed_at).label("last_at"),
        sa.func.max(detailed.dead_letter).label("newest"),
    )
    groups = sa.select(*key, sa.func.count().label("size"), *bounds).group_by(*key).subquery("groups")
    grouped, newest = groups.c, dead_letter.alias("newest")
    example = sa.select(delivery.c.delivery_id).where(delivery.c.seq == newest.c.seq).scalar_subquery()
    message = last_attempt_value(attempt.c.message, newest.c)
    statement = (
        sa.select(
            grouped.handler,
            grouped.error,
            grouped.location,
            grouped.size,
            grouped.first_at,
            grouped.last_at,
            example,
            message,
            grouped.task,
        )
        .join_from(groups, newest, newest.c.dead_letter == grouped.newest)
        .order_by(grouped.size.desc(), grouped.newest.desc())
    )
    return _merge_unnamed(
        [
            ErrorGroup(handler, error, location, count, first_at, last_at, to_text("dlv", bytes(raw_id)), text, name)
            for handler, error, location, count, first_at, last_at, raw_id, text, name in tx.rows(
                *compile_statement(tx, statement)
            )
        ]
    )


def _merge_unnamed(groups: list[ErrorGroup]) -> list[ErrorGroup]:
    """Add tasks to a group that has the same error and no task name, because its filters select them too."""
    merged = {(group.handler, group.error, group.location, group.task): group for group in groups}
    for group in groups:
        cause = group.handler, group.error, group.location
        if group.task and (unnamed := merged.get((*cause, None))):
            del merged[*cause, group.task]
            newest = group if group.newest_at > unnamed.newest_at else unnamed
            oldest_at = min(group.oldest_at, unnamed.oldest_at)
            merged[*cause, None] = replace(newest, task=None, count=group.count + unnamed.count, oldest_at=oldest_at)
    return sorted(merged.values(), key=lambda group: -group.count)
