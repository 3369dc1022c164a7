"""SQL clauses shared by the search queries."""

import re
import string
from collections.abc import Sequence
from contextlib import suppress
from itertools import islice
from typing import Any, Final

import sqlalchemy as sa

from redrive.domain.effect import AMBIGUOUS_FLAGS, AMBIGUOUS_STATUSES, GATEWAY_STATUSES
from redrive.domain.identity import from_text
from redrive.domain.outcome import SUCCESS, Category, Flag, OutcomeKind
from redrive.domain.pools import is_django_queue
from redrive.errors import InvalidInput
from redrive.ledger.queries import schema
from redrive.ledger.queries.ambiguity import IMPORTED, LATE_SUCCESS_KINDS
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.queries.schema import attempt, compile_statement, fetch, transition
from redrive.ledger.records import ABSENT
from redrive.ledger.tables.audit import CLOCK, CLOCK_REPAIRED
from redrive.ledger.tables.resends import RESEND
from redrive.ledger.tx import Row, Tx

Clause = sa.ColumnElement[bool]
Select = sa.Select[Any]
_ORDER_SKEW_US: Final = 600_000_000
"""Upper bound on how far key order and timestamp order can diverge under concurrent transactions.

A transaction can wait for locks between reading the clock and allocating keys, but no statement runs over a minute.
"""
_MAX_SEPARATORS: Final = 5
"""Number of places at which a location filter is split into file and function. A path may contain " in " too."""
MAX_SEQ: Final = 2**63 - 1
ERROR: Final = sa.case((attempt.c.status.is_(None), attempt.c.excerpt))
"""An attempt's exception class, which shares a column with the response excerpt."""


def equality_clauses(columns: Any, filters: object, names: Sequence[str]) -> list[Clause]:
    """Return an equality clause for each named filter field that is set."""
    values = [(name, getattr(filters, name)) for name in names]
    return [columns[name] == value for name, value in values if value is not None]


def handler_clauses(columns: Any, handler: str | None) -> list[Clause]:
    """Return the clause for the handler filter. The name of a Django queue also matches the jobs of its pool."""
    if handler is None:
        return []
    clause, options = columns.handler == handler, schema.job_options.c
    if is_django_queue(handler):
        clause |= exists(schema.job_options, options.seq == columns.seq, options.pool == handler)
    return [clause]


def event_type_clauses(
    tx: Tx, event_type: sa.ColumnElement[Any], filters: DeadLetterFilter | DeliveryFilter
) -> list[Clause]:
    """Return the clauses for event type filters. Both databases match patterns with ``filter_matches``."""
    clauses: list[Clause] = [] if filters.event_type is None else [event_type == filters.event_type]
    if filters.event_types is not None:
        functions = sa.func if tx.dialect == "sqlite" else getattr(sa.func, getattr(tx, "schema"))  # noqa: B009
        type_clauses = (functions.filter_matches(text, event_type, type_=sa.Boolean) for text in filters.event_types)
        clauses.append(sa.or_(sa.false(), *type_clauses))
    return clauses


def event_id_clauses(filters: DeadLetterFilter | DeliveryFilter) -> list[Clause]:
    """Return the clause for the event ID filter, which takes the publisher's ID or the ``evt_`` ID."""
    if (text := filters.event_key) is None:
        return []
    clause = schema.event.c.event_key == text
    with suppress(InvalidInput):
        clause |= schema.event.c.event_id == from_text("evt", str(text))
    return [clause]


def in_doubt(seq: sa.ColumnElement[Any], *, lost_only: bool = False) -> sa.ColumnElement[bool]:
    """Build a condition that a delivery may have taken effect, although no success was recorded.

    Attempts do not count if a later check ruled out their effect, or if their handler was declared idempotent. With
    ``lost_only``, match only lost responses. Keep this consistent with ``EffectAssessment.ambiguous``.
    """
    candidate, later = attempt.alias("one"), attempt.alias("later")
    ruled_out = exists(
        later, later.c.seq == candidate.c.seq, later.c.fence > candidate.c.fence, _has_flag(later, Flag.RULED_OUT)
    )
    response_lost = sa.or_(
        candidate.c.outcome == OutcomeKind.UNKNOWN.value,
        candidate.c.status.in_(sorted(GATEWAY_STATUSES)),
        _has_flag(candidate, AMBIGUOUS_FLAGS),
    )
    may_have_acted = sa.or_(
        response_lost,
        sa.and_(
            candidate.c.outcome.in_([OutcomeKind.RETRYABLE.value, OutcomeKind.PERMANENT.value]),
            candidate.c.category == Category.HANDLER_ERROR.value,
        ),
        candidate.c.status.in_(sorted(AMBIGUOUS_STATUSES - GATEWAY_STATUSES)),
        sa.and_(candidate.c.category == Category.SHUTDOWN.value, _has_flag(candidate, Flag.SNOOZED)),
    )
    d, declared = schema.delivery.alias("owner"), schema.idempotent_handler
    handler = sa.select(d.c.handler).where(d.c.seq == candidate.c.seq).correlate_except(d).scalar_subquery()
    idempotent = exists(
        declared,
        candidate.c.status.is_(None),
        declared.c.first_worker <= candidate.c.worker,
        declared.c.handler == handler,
    )
    attempts = _select_one(
        candidate, candidate.c.seq == seq, response_lost if lost_only else may_have_acted, ~ruled_out, ~idempotent
    )
    imported = _select_one(transition, transition.c.seq == seq, transition.c.kind == IMPORTED)
    evidence = attempts if lost_only else sa.union_all(attempts, imported)
    return sa.and_(evidence.exists(), *(~success.exists() for success in _success_subqueries(seq)))


def _success_subqueries(seq: sa.ColumnElement[Any]) -> tuple[Select, Select]:
    """Build the subqueries for a delivery's successful attempt and for a success reported later."""
    success = attempt.alias("success")
    return (
        _select_one(success, success.c.seq == seq, success.c.outcome.in_([kind.value for kind in SUCCESS])),
        _select_one(transition, transition.c.seq == seq, transition.c.kind.in_(LATE_SUCCESS_KINDS)),
    )


def was_replayed(replay_id: str, seq: sa.ColumnElement[int], *clauses: Clause) -> Clause:
    """Build a condition that a replay requeued the delivery in a generation matching ``clauses``, or created it."""
    g, r = schema.generation, schema.redrive
    replay_number = sa.select(r.c.redrive).where(r.c.redrive_id == replay_id).scalar_subquery()
    t = transition.c
    created = _select_one(transition, t.seq == seq, t.kind == RESEND, t.category == replay_id)
    return sa.union_all(_select_one(g, g.c.seq == seq, g.c.redrive_item == replay_number, *clauses), created).exists()


def _has_flag(table: Any, flag: Flag) -> sa.ColumnElement[bool]:
    condition: sa.ColumnElement[bool] = table.c.flags.op("&")(int(flag)) != 0
    return condition


def exists(table: Any, *clauses: sa.ColumnElement[bool]) -> sa.ColumnElement[bool]:
    """Build a condition that ``table`` has a matching row. Other tables in ``clauses`` refer to the outer query."""
    return _select_one(table, *clauses).exists()


def _select_one(table: Any, *clauses: sa.ColumnElement[bool]) -> Select:
    return sa.select(sa.literal(1)).select_from(table).where(*clauses).correlate_except(table)


def time_range_clauses(column: sa.ColumnElement[Any], since: int | None, until: int | None) -> list[Clause]:
    """Return the clauses for ``since <= column < until``, omitting bounds that are None."""
    clauses: list[Clause] = []
    if since is not None:
        clauses.append(column >= since)
    if until is not None:
        clauses.append(column < until)
    return clauses


def failure_time(dead: Any) -> sa.ColumnElement[Any]:
    """Build the time at which a dead letter failed, given its columns.

    An imported message failed before its ``died_at``, which is the time of the import and so rises with its number.
    """
    is_imported = dead.cause == sa.literal(IMPORTED, literal_execute=True)
    return sa.case((is_imported, sa.func.coalesce(dead.last_at, dead.died_at)), else_=dead.died_at)


def intersect_ranges(*ranges: tuple[int | None, int | None]) -> tuple[int | None, int | None]:
    """Return the intersection of (since, until) ranges, in which None means unbounded."""
    return (
        max((since for since, _ in ranges if since is not None), default=None),
        min((until for _, until in ranges if until is not None), default=None),
    )


def last_attempt(seq: sa.ColumnElement[Any], *clauses: Clause) -> Clause:
    """Build a condition that a delivery's latest completed attempt matches ``clauses``."""
    later = attempt.alias("later")
    superseded = exists(later, later.c.seq == attempt.c.seq, later.c.fence > attempt.c.fence)
    return exists(attempt, attempt.c.seq == seq, *clauses, ~superseded)


def select_last_attempt(owner: Any, *values: sa.ColumnElement[Any]) -> Select:
    """Select values from a delivery's last attempt with one index lookup.

    ``owner`` has the columns ``seq`` and ``generation``. Attempts of later generations are ignored.
    """
    columns = attempt.c
    attempts: Select = sa.select(*values).where(columns.seq == owner.seq, columns.generation <= owner.generation)
    return attempts.order_by(columns.fence.desc()).limit(1).correlate_except(attempt)


def last_attempt_value(value: sa.ColumnElement[Any], owner: Any) -> sa.ScalarSelect[Any]:
    """Select one value as :func:`select_last_attempt` does, or NULL if the delivery has no attempt."""
    return select_last_attempt(owner, value).scalar_subquery()


def error_clauses(owner: Any, filters: DeadLetterFilter | DeliveryFilter) -> list[Clause]:
    """Return the clauses that filter by the last attempt's exception class and location, and by lost responses.

    ``owner`` has the outer query's ``seq`` and ``generation`` columns. The filter value ``ABSENT`` selects deliveries
    without an exception class or location, including those that were never attempted.
    """
    clauses: list[Clause] = []
    if filters.response_lost is not None:
        response_lost = in_doubt(owner.seq, lost_only=True)
        clauses.append(response_lost if filters.response_lost else ~response_lost)
    last_attempt_clauses: list[Clause] = []
    if filters.error is not None:
        last_attempt_clauses.append(_class_clause(filters.error))
    if filters.location == ABSENT:
        last_attempt_clauses.append(attempt.c.location.is_(None))
    elif filters.location is not None:
        last_attempt_clauses.append(_location_clause(filters.location))
    if last_attempt_clauses:
        unattempted = sa.true() if {filters.error, filters.location} <= {None, ABSENT} else sa.false()
        clauses.append(sa.func.coalesce(last_attempt_value(sa.and_(*last_attempt_clauses), owner), unattempted))
    return clauses


def _class_clause(text: str) -> Clause:
    """Match ``CLASS.CODE``, or ``CLASS`` with or without a database error's code."""
    error = sa.func.coalesce(ERROR, ABSENT)
    return sa.or_(error == text, sa.func.rtrim(error, string.digits + string.ascii_uppercase + "_") == text + ".")


def _location_clause(text: str) -> Clause:
    """Match ``FILE``, ``FILE:LINE``, ``FILE:LINE in FUNCTION``, or ``FILE in FUNCTION`` at any line."""
    location = attempt.c.location
    prefix = text + (" " if ":" in text else ":")  # with the separator, line 4 does not match line 42
    clauses = [location == text, sa.func.substr(location + " ", 1, len(prefix)) == prefix]
    for separator in islice(re.finditer("(?= in )", text), _MAX_SEPARATORS):
        file, function = text[: separator.start()] + ":", text[separator.start() :]
        after_line = sa.func.ltrim(sa.func.substr(location, len(file) + 1), string.digits)
        clauses.append(sa.and_(sa.func.substr(location, 1, len(file)) == file, after_line == function))
    return sa.or_(*clauses)


def index_range(
    columns: Sequence[sa.ColumnElement[Any]], values: Sequence[str], low: int | None, high: int | None
) -> Clause:
    """Build an index range condition: the leading ``columns`` equal ``values`` and the last is in [low, high).

    With row comparisons instead of equalities, only the index on ``columns`` can give PostgreSQL the sort order.
    """
    row = sa.tuple_(*columns)
    lower_bound = sa.tuple_(*map(sa.literal, values), sa.literal(-1 if low is None else low))
    upper_bound = sa.tuple_(*map(sa.literal, values), sa.literal(MAX_SEQ if high is None else high))
    return sa.and_(row >= lower_bound, row < upper_bound)


def scan_end(tx: Tx, scan: Select, max_rows: int) -> int | None:
    """Return the key in row number ``max_rows`` of an ordered scan, or None if no row follows that one."""
    rows = fetch(tx, scan.offset(max_rows - 1).limit(2))
    return rows[0][0] if len(rows) == 2 else None


def keys_between(
    tx: Tx,
    key: sa.ColumnElement[int],
    time: sa.ColumnElement[int],
    since: int | None,
    until: int | None,
    *,
    certain: bool = False,
) -> tuple[int | None, int | None]:
    """Convert a time range to a key range by binary search, since keys increase with ledger time.

    The key range contains every row in the time range, and possibly some neighbours written concurrently. With
    ``certain``, it contains only rows in the time range, but may miss some. After a clock repair, keys are no longer in
    time order, so the range is unbounded.
    """
    if since is None and until is None:
        return None, None
    skew_us = _ORDER_SKEW_US if tx.dialect == "postgres" else 0
    skew_us = -skew_us if certain else skew_us
    audit = schema.audit.c
    repair_query = sa.select(audit.audit).where(audit.target == CLOCK, audit.action == CLOCK_REPAIRED).limit(1)
    if fetch(tx, repair_query):  # a PostgreSQL ledger can inherit a repair from SQLite
        return None, None
    low, high = (fetch(tx, sa.select(aggregate(key)))[0][0] for aggregate in (sa.func.min, sa.func.max))
    if low is None:
        return None, None
    probe = sa.select(key, time).where(key >= 0).order_by(key).limit(1)
    text, values = compile_statement(tx, probe)

    def first_at(instant: int) -> int:
        """Return the lowest key whose time is ``instant`` or later."""
        lower, upper = int(low), int(high) + 1
        while lower < upper:
            middle = (lower + upper) // 2
            row: Row = tx.rows(text, (middle, *values[1:]))[0]
            if row[1] >= instant:
                upper = middle
            else:
                lower = row[0] + 1
        return lower

    return (
        None if since is None else first_at(since - skew_us),
        None if until is None else first_at(until + skew_us),
    )
