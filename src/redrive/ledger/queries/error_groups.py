"""Dead letters grouped by handler, exception class and location."""

from __future__ import annotations

import sqlalchemy as sa

from redrive.domain.identity import to_text
from redrive.ledger.queries.filters import ERROR, DeadLetterFilter, latest
from redrive.ledger.queries.schema import attempt, compiled, dead_letter, delivery
from redrive.ledger.queries.search import select_dead
from redrive.ledger.records import ErrorGroup
from redrive.ledger.statements import steady
from redrive.ledger.tx import Tx


def error_groups(tx: Tx, filters: DeadLetterFilter, most: int | None = None) -> list[ErrorGroup]:
    """Group the matching dead letters, or only the newest ``most`` of them, largest group first."""
    steady(tx)
    x = dead_letter.c
    matches = select_dead(tx, filters, x.dead_letter, x.handler, x.seq, x.generation)
    if most is not None:
        matches = matches.order_by(x.dead_letter.desc()).limit(most)
    m = matches.subquery("matches").c
    details = latest(ERROR, m).label("error"), latest(attempt.c.location, m).label("location")
    c = sa.select(m.dead_letter, m.handler, *details).subquery("letters").c
    key = c.handler, c.error, c.location
    ends = sa.func.min(c.dead_letter).label("oldest"), sa.func.max(c.dead_letter).label("newest")
    groups = sa.select(*key, sa.func.count().label("size"), *ends).group_by(*key).subquery("groups")
    g, oldest, newest = groups.c, dead_letter.alias("oldest"), dead_letter.alias("newest")
    example = sa.select(delivery.c.delivery_id).where(delivery.c.seq == newest.c.seq).scalar_subquery()
    message = latest(attempt.c.message, newest.c)
    statement = (
        sa.select(g.handler, g.error, g.location, g.size, oldest.c.died_at, newest.c.died_at, example, message)
        .join_from(groups, oldest, oldest.c.dead_letter == g.oldest)
        .join(newest, newest.c.dead_letter == g.newest)
        .order_by(g.size.desc(), g.newest.desc())
    )
    return [
        ErrorGroup(handler, error, location, count, first, last, to_text("dlv", bytes(raw)), text)
        for handler, error, location, count, first, last, raw, text in tx.rows(*compiled(tx, statement))
    ]
