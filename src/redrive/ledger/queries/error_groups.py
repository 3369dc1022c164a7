"""Dead letters grouped by their cause."""

from typing import Any

import sqlalchemy as sa

from redrive.domain.handlers import WEBHOOK
from redrive.domain.identity import to_text
from redrive.ledger.queries.ambiguity import IMPORTED
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.queries.filters import ERROR, failure_time, last_attempt_value, select_last_attempt
from redrive.ledger.queries.schema import attempt, dead_letter, delivery, fetch
from redrive.ledger.queries.search import select_dead
from redrive.ledger.records import ErrorGroup, merge_by_cause
from redrive.ledger.statements import prefer_index_scans
from redrive.ledger.tx import Tx


def error_groups(tx: Tx, filters: DeadLetterFilter, most: int | None = None) -> list[ErrorGroup]:
    """Group the matching dead letters, or only the newest ``most`` of them, largest group first."""
    prefer_index_scans(tx)
    dead = dead_letter.c
    failed_at = failure_time(dead).label("failed_at")
    task = sa.case((dead.cause == IMPORTED, dead.scope)).label("task")
    destination = sa.case((dead.handler == WEBHOOK, dead.destination)).label("destination")
    columns = dead.dead_letter, dead.handler, dead.seq, dead.generation, dead.category
    matches = select_dead(tx, filters, *columns, failed_at, task, destination)
    if most is not None:
        matches = matches.order_by(dead.dead_letter.desc()).limit(most)
    letters = matches.subquery("matches")
    matched = letters.c
    joined, last = _join_last_attempt(tx, letters)
    failure = (
        matched.handler,
        matched.destination,
        matched.task,
        matched.category,
        last.status,
        last.error,
        last.location,
    )
    detailed = sa.select(matched.dead_letter, matched.failed_at, *failure).select_from(joined).subquery("letters").c
    key = [detailed[column.name] for column in failure]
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
            grouped.category,
            grouped.status,
            grouped.destination,
        )
        .join_from(groups, newest, newest.c.dead_letter == grouped.newest)
        .order_by(grouped.newest.desc())
    )
    rows = fetch(tx, statement)
    return merge_by_cause(
        ErrorGroup(handler, error, location, count, first_at, last_at, to_text("dlv", bytes(raw_id)), *others)
        for handler, error, location, count, first_at, last_at, raw_id, *others in rows
    )


def _join_last_attempt(tx: Tx, letters: sa.Subquery) -> tuple[sa.FromClause, Any]:
    """Join each dead letter to its last attempt, if it has one. Return the join and the attempt's columns."""
    columns = attempt.c.status, ERROR.label("error"), attempt.c.location
    if tx.dialect == "postgres":
        lookup = select_last_attempt(letters.c, *columns).lateral("last")
        return letters.outerjoin(lookup, sa.true()), lookup.c
    last = sa.select(attempt.c.seq, attempt.c.fence, *columns).subquery("last")
    is_last = sa.and_(last.c.seq == letters.c.seq, last.c.fence == last_attempt_value(attempt.c.fence, letters.c))
    return letters.outerjoin(last, is_last), last.c
