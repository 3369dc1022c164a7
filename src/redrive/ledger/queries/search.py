"""Paginated searches for deliveries, dead letters and audit entries, newest first.

Keyset pagination makes every page equally cheap and keeps pages stable when rows are added. Dead letter lists and
counts share one predicate, so they cannot disagree.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

import sqlalchemy as sa

from redrive.domain.delivery import DeadLetterState
from redrive.domain.identity import from_text, is_id, to_text
from redrive.domain.limits import GateKind
from redrive.errors import InvalidInput
from redrive.ledger.queries.ambiguity import with_effects
from redrive.ledger.queries.builder import (
    bounded_statement,
    celery_key_seqs,
    delivery_statement,
    lateral_lookup,
    small_key_members,
    unindexed,
)
from redrive.ledger.queries.criteria import AuditFilter, DeadLetterFilter, DeliveryFilter
from redrive.ledger.queries.filters import (
    MAX_SEQ,
    Clause,
    Select,
    equality_clauses,
    error_clauses,
    event_id_clauses,
    event_type_clauses,
    exists,
    failure_time,
    handler_clauses,
    in_doubt,
    index_range,
    intersect_ranges,
    keys_between,
    scan_end,
    time_range_clauses,
    was_replayed,
)
from redrive.ledger.queries.order_keys import key_clauses, key_columns
from redrive.ledger.queries.schema import (
    attempt,
    audit,
    dead_letter,
    delivery,
    destination,
    event,
    fetch,
    foreign_letter,
    generation,
    identity,
    redrive,
)
from redrive.ledger.queries.timeline import not_found_error
from redrive.ledger.records import Count, DeadLetterCount, DeadLetterView, DeliveryView
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import foreign_letters
from redrive.ledger.tables.audit import AuditEntry
from redrive.ledger.tx import Tx

MAX_PAGE: Final = 1000


@dataclass(frozen=True, slots=True)
class Page[T]:
    """One page of search results.

    Attributes:
        items: The results on this page.
        next: The cursor to pass as ``after`` to get the next page, or None on the last page.
    """

    items: list[T]
    next: str | None


def search_deliveries(
    tx: Tx,
    filters: DeliveryFilter,
    after: str | int | None = None,
    limit: int = 50,
    *,
    among: Sequence[int] | None = None,
) -> Page[DeliveryView]:
    """Return a page of matching deliveries, newest first. ``after`` is the previous page's ``next`` or last row key.

    ``among`` restricts the search to a few seqs.
    Raises :class:`~redrive.errors.InvalidInput` for an invalid cursor or a limit outside 1 to 1,000.
    """
    prefer_index_scans(tx)
    statement = delivery_statement(tx, filters, parse_delivery_cursor(tx, after), _check_limit(limit), among=among)
    return _delivery_page(tx, statement, limit)


def search_deliveries_bounded(
    tx: Tx, filters: DeliveryFilter, after: str | int | None, limit: int, most: int, *, confined: bool = False
) -> Page[DeliveryView]:
    """Search only the next ``most`` deliveries. ``Page.next`` can be set even if the page is short or empty."""
    prefer_index_scans(tx)
    before = parse_delivery_cursor(tx, after)
    statement, low = bounded_statement(tx, filters, before, _check_limit(limit), most, confined=confined)
    page = _delivery_page(tx, statement, limit)
    if page.next is not None or low is None:
        return page
    return Page(page.items, to_text("dlv", bytes(tx.rows(sql("delivery_named"), (low,))[0][0])))


def _delivery_page(tx: Tx, statement: Select | None, limit: int) -> Page[DeliveryView]:
    rows = [] if statement is None else fetch(tx, statement)
    items = with_effects(tx, [(row[0], DeliveryView.from_row(row[1:])) for row in rows[:limit]])
    return Page(items, items[-1].id if len(rows) > limit else None)


def search_dead_bounded(
    tx: Tx, filters: DeadLetterFilter, after: str | None, limit: int, most: int
) -> Page[DeadLetterView]:
    """Search only the next ``most`` dead letters. ``Page.next`` can be set even if the page is short or empty."""
    prefer_index_scans(tx)
    dead, before = dead_letter.c, _parse_dead_cursor(tx, after)
    scan = sa.select(dead.dead_letter).where(*time_range_clauses(dead.dead_letter, None, before))
    low = scan_end(tx, scan.order_by(dead.dead_letter.desc()), most) if small_key_members(tx, filters) is None else None
    statement = dead_statement(tx, filters, before, _check_limit(limit))
    pairs, next_cursor = _dead_page(tx, statement.where(*time_range_clauses(dead.dead_letter, low, None)), limit)
    dead_letters = [view for _, view in pairs]
    if next_cursor is not None or low is None:
        return Page(dead_letters, next_cursor)
    boundary_query = sa.select(delivery.c.delivery_id, dead.generation).where(
        delivery.c.seq == dead.seq, dead.dead_letter == low
    )
    ((raw_id, number),) = fetch(tx, boundary_query)
    return Page(dead_letters, _dead_cursor(to_text("dlv", bytes(raw_id)), number))


def count_bounded(tx: Tx, filters: DeadLetterFilter, most: int) -> Count:
    """Count matching dead letters up to ``most``. Filters that need lookups check only the newest ``most`` matches."""
    prefer_index_scans(tx)
    cheap_filters = replace(filters, ambiguous=None, response_lost=None, error=None, location=None, status=None)
    if small_key_members(tx, filters) is None:
        cheap_filters = replace(cheap_filters, lock=None, sequence=None)
    query = select_dead(tx, cheap_filters, dead_letter.c.seq, dead_letter.c.generation, dead_letter.c.last_at)
    if cheap_filters == filters:
        count = fetch(tx, sa.select(sa.func.count()).select_from(query.limit(most + 1).subquery()))[0][0]
        return Count(min(count, most), count > most)
    newest = query.order_by(dead_letter.c.dead_letter.desc()).limit(most + 1).subquery("newest")
    match_count = sa.func.sum(sa.case((sa.and_(*_lookup_clauses(newest.c, filters)), 1), else_=0))
    count, matches = fetch(tx, sa.select(sa.func.count(), match_count).select_from(newest))[0]
    return Count(int(matches or 0), count > most)


def search_dead(tx: Tx, filters: DeadLetterFilter, after: str | None = None, limit: int = 50) -> Page[DeadLetterView]:
    """Return a page of matching dead letters, newest first. Paginates like :func:`search_deliveries`."""
    pairs, next_cursor = search_dead_with_seqs(tx, filters, after, limit)
    return Page([view for _, view in pairs], next_cursor)


def search_dead_with_seqs(
    tx: Tx, filters: DeadLetterFilter, after: str | None, limit: int
) -> tuple[list[tuple[int, DeadLetterView]], str | None]:
    """Return a page of (delivery seq, dead letter) pairs and the cursor for the next page."""
    prefer_index_scans(tx)
    return _dead_page(tx, dead_statement(tx, filters, _parse_dead_cursor(tx, after), _check_limit(limit)), limit)


def _dead_page(tx: Tx, statement: Select, limit: int) -> tuple[list[tuple[int, DeadLetterView]], str | None]:
    rows = fetch(tx, statement)
    pairs = [(row[-1], DeadLetterView.from_row(row[:-1])) for row in rows[:limit]]
    views = with_effects(tx, pairs)
    return pairs, _dead_cursor(views[-1].delivery, views[-1].generation) if len(rows) > limit else None


def count_dead(tx: Tx, filters: DeadLetterFilter) -> list[DeadLetterCount]:
    """Count matching dead letters by destination, cause and category, largest group first."""
    prefer_index_scans(tx)
    rows = fetch(tx, count_statement(tx, filters))
    # Messages are not always imported in the order of their failures.
    counts = [DeadLetterCount(*(*row[:-2], min(row[-2:]), max(row[-2:]))) for row in rows]
    return sorted(counts, key=lambda group: (-group.count, group.destination, group.cause, group.category))


def search_audit(tx: Tx, filters: AuditFilter, after: str | None = None, limit: int = 50) -> Page[AuditEntry]:
    """Return a page of matching audit entries, newest first. Paginates like :func:`search_deliveries`."""
    prefer_index_scans(tx)
    rows = fetch(tx, audit_statement(tx, filters, _parse_audit_cursor(after), _check_limit(limit)))
    items = [AuditEntry.from_row(row) for row in rows[:limit]]
    return Page(items, str(rows[limit - 1][0]) if len(rows) > limit else None)


def next_audit(tx: Tx, filters: AuditFilter, after: int, limit: int) -> list[AuditEntry]:
    """Return up to ``limit`` matching audit entries numbered above ``after``, oldest first."""
    prefer_index_scans(tx)
    statement = audit_statement(tx, filters, after, limit, oldest_first=True)
    return [AuditEntry.from_row(row) for row in fetch(tx, statement)]


def _check_limit(limit: int) -> int:
    if isinstance(limit, bool) or not isinstance(limit, int) or not 1 <= limit <= MAX_PAGE:
        raise InvalidInput(f"limit must be 1 to {MAX_PAGE}", param="limit")
    return limit


# --- cursors ------------------------------------------------------------------------------------------
#
# A cursor is the public ID of a page's last item. Internal keys are sequential across all tenants, so they would reveal
# the total volume to a user who is restricted to some tenants.


def parse_delivery_cursor(tx: Tx, after: str | int | None) -> int | None:
    """Resolve a delivery cursor to a seq."""
    if after is None or isinstance(after, int):
        return after
    try:
        raw = from_text("dlv", after)
    except InvalidInput:
        raise _invalid_cursor() from None
    rows = tx.rows(sql("identity_find"), (raw,))
    if not rows or to_text("dlv", raw) != after:
        raise _invalid_cursor()
    return int(rows[0][0])


def _dead_cursor(delivery_id: str, generation_number: int) -> str:
    """Build a dead letter's cursor from its delivery ID and generation, which identify it uniquely."""
    return f"{delivery_id}.{generation_number}"


def _parse_dead_cursor(tx: Tx, after: str | None) -> int | None:
    """Resolve a dead letter cursor to a dead letter number."""
    if after is None:
        return None
    delivery_id, _, number = after.partition(".")
    dead, seq = dead_letter.c, parse_delivery_cursor(tx, delivery_id)
    if not _is_number(number):
        raise _invalid_cursor()
    query = sa.select(dead.dead_letter).where(dead.seq == seq, dead.generation == int(number))
    rows = fetch(tx, query)
    if not rows:
        raise _invalid_cursor()
    return int(rows[0][0])


def _parse_audit_cursor(after: str | None) -> int | None:
    """Parse an audit cursor. It is a plain entry number, which readers of the audit log can see anyway."""
    if after is None:
        return None
    if not _is_number(after):
        raise _invalid_cursor()
    return int(after)


def _is_number(text: str) -> bool:
    return text.isascii() and text.isdecimal() and len(text) < 19


def _invalid_cursor() -> InvalidInput:
    return InvalidInput("invalid cursor for this search", param="after", hint="pass the previous page's 'next' value")


# --- dead letters -------------------------------------------------------------------------------------


def _candidate_seqs(tx: Tx, filters: DeadLetterFilter) -> list[int] | None:
    """Return the only deliveries that can match, if the filters name them, a Celery ID or a small lock or sequence."""
    if filters.deliveries is not None:
        return resolve_seqs(tx, filters.deliveries)
    return celery_key_seqs(tx, filters) or small_key_members(tx, filters)


def _dead_clauses(
    tx: Tx, filters: DeadLetterFilter, candidates: list[int] | None, *, for_count: bool = False
) -> list[Clause]:
    """Build the predicate shared by dead letter lists and counts, given the result of :func:`_candidate_seqs`."""
    dead = dead_letter.c
    clauses = equality_clauses(dead, filters, ("tenant", "scope", "destination", "cause", "category", "generation"))
    clauses += handler_clauses(dead, filters.handler)
    if candidates is not None:
        seq_param = sa.bindparam("seqs", candidates, sa.Integer, expanding=True, literal_execute=True)
        clauses.append(dead.seq.in_(seq_param))
    d = delivery.c
    delivery_clauses = equality_clauses(d, filters, ("key",)) + time_range_clauses(
        d.first_queued_at, filters.accepted_since, filters.accepted_until
    )
    if filters.event_key is not None:
        delivery_clauses.append(exists(event, event.c.event_seq == d.event_seq, *event_id_clauses(filters)))
    if delivery_clauses:
        clauses.append(exists(delivery, d.seq == dead.seq, *delivery_clauses))
    clauses += _lookup_clauses(dead, filters)
    if filters.redrive is not None:
        failed_again = was_replayed(filters.redrive, dead.seq, generation.c.generation == dead.generation)
        if foreign_letters.has_any(tx):  # an imported message that fails again is a new delivery
            letter = foreign_letter.c
            failed_again |= exists(foreign_letter, letter.seq == dead.seq, was_replayed(filters.redrive, letter.parent))
        clauses.append(failed_again)
        clauses += _since_replay_start(tx, filters.redrive)
    if filters.state is not None:
        # Inlined so that the planner can use the partial indexes on open dead letters.
        clauses.append(dead.state == sa.literal(filters.state.value, literal_execute=True))
    time_range, key = (
        intersect_ranges((filters.since, filters.until), (filters.dead_since, filters.dead_until)),
        dead.dead_letter,
    )
    if time_range != (None, None) and foreign_letters.has_any(tx):
        # A message can be imported at any time after its failure, so only the start of the range limits the numbers.
        clauses += time_range_clauses(failure_time(dead), *time_range)
        return clauses + time_range_clauses(key, *keys_between(tx, key, dead.died_at, time_range[0], None))
    key_range = keys_between(tx, key, dead.died_at, *time_range)
    if for_count and key_range != (None, None) and filters.ambiguous is None:
        clauses.append(_dead_lettered_between(tx, time_range, key_range))
    else:
        clauses += time_range_clauses(dead.died_at, *time_range)
    return clauses + time_range_clauses(key, *key_range)


def _lookup_clauses(columns: Any, filters: DeadLetterFilter) -> list[Clause]:
    """Build the conditions that need a lookup of each dead letter's attempts, lock or sequence."""
    clauses = key_clauses(columns.seq, filters) + error_clauses(columns, filters)
    if filters.status is not None:
        attempts = attempt.c
        last_attempt_clauses = (
            attempts.seq == columns.seq,
            attempts.generation == columns.generation,
            attempts.ended_at == columns.last_at,
            attempts.status == filters.status,
        )
        clauses.append(exists(attempt, *last_attempt_clauses))
    if filters.ambiguous is not None:
        outcome_unknown = in_doubt(columns.seq)
        clauses.append(outcome_unknown if filters.ambiguous else ~outcome_unknown)
    return clauses


def _since_replay_start(tx: Tx, replay_id: str) -> list[Clause]:
    """Restrict the scan to dead letters created since a replay started. Older ones cannot come from that replay."""
    dead, replay = dead_letter.c, redrive.c
    rows = fetch(tx, sa.select(replay.started_at).where(replay.redrive_id == replay_id, replay.started_at.is_not(None)))
    started_at = rows[0][0] if rows else MAX_SEQ
    return time_range_clauses(dead.dead_letter, *keys_between(tx, dead.dead_letter, dead.died_at, started_at, None))


def _dead_lettered_between(
    tx: Tx, time_range: tuple[int | None, int | None], key_range: tuple[int | None, int | None]
) -> Clause:
    """Build the condition that restricts a dead letter count to a time range.

    The index has only dead letter numbers, which increase roughly with time, and ``key_range`` bounds the possible
    matches. Numbers from ``low`` to ``high`` certainly match, so timestamps are read only for the rows on either side.
    """
    dead, edge_rows = dead_letter.c, dead_letter.alias("near").c
    low, high = keys_between(tx, dead.dead_letter, dead.died_at, *time_range, certain=True)
    inside = sa.and_(sa.true(), *time_range_clauses(dead.dead_letter, low, high))
    edges = [(key_range[0], low), (high, key_range[1])]
    edge_queries = (
        sa.select(edge_rows.dead_letter).where(
            *time_range_clauses(edge_rows.dead_letter, *edge), *time_range_clauses(edge_rows.died_at, *time_range)
        )
        for edge in edges
        if edge[0] != edge[1]
    )
    return sa.or_(inside, *map(dead.dead_letter.in_, edge_queries))


def resolve_seqs(tx: Tx, deliveries: Sequence[str]) -> list[int]:
    """Resolve delivery IDs to internal row keys. Raises :class:`~redrive.errors.NotFound` for an unknown ID."""
    resolved = []
    for text, seq in known_seqs(tx, deliveries).items():
        if seq is None:
            raise not_found_error(text)
        resolved.append(seq)
    return resolved


def known_seqs(tx: Tx, deliveries: Sequence[str]) -> dict[str, int | None]:
    """Map each distinct delivery ID to its seq, or to None if it is unknown."""
    text_by_id = {from_text("dlv", text.strip()): text for text in deliveries}
    raw_ids, by_id = list(text_by_id), dict[bytes, int]()
    for start in range(0, len(raw_ids), MAX_PAGE):
        in_batch = identity.c.delivery_id.in_(raw_ids[start : start + MAX_PAGE])
        rows = fetch(tx, sa.select(identity.c.delivery_id, identity.c.seq).where(in_batch))
        by_id.update((bytes(raw_id), seq) for raw_id, seq in rows)
    return {text: by_id.get(raw_id) for raw_id, text in text_by_id.items()}


def _with_event(tx: Tx, filters: DeadLetterFilter) -> tuple[sa.FromClause, Any, Any]:
    """Join dead letters to their deliveries and events. Return the join, the delivery columns and the event columns."""
    type_clauses = event_type_clauses(tx, event.c.event_type, filters)
    if tx.dialect == "sqlite":
        root = sa.join(dead_letter, delivery, delivery.c.seq == dead_letter.c.seq)
        on = sa.and_(event.c.event_seq == delivery.c.event_seq, *type_clauses)
        return root.join(event, on, isouter=not type_clauses), delivery.c, event.c
    d = lateral_lookup(delivery, "d", delivery.c.seq == dead_letter.c.seq)
    e = lateral_lookup(event, "e", event.c.event_seq == d.c.event_seq, *type_clauses)
    joined = sa.join(dead_letter, d, sa.true()).join(e, sa.true(), isouter=not type_clauses)
    return joined, d.c, e.c


def _dead_from_clause(tx: Tx, filters: DeadLetterFilter) -> sa.FromClause:
    """Return the FROM clause for dead letters, joining events only if a filter needs them."""
    ignores_event_type = filters.event_type is None and filters.event_types is None
    return dead_letter if ignores_event_type else _with_event(tx, filters)[0]


def select_dead(tx: Tx, filters: DeadLetterFilter, *columns: sa.ColumnElement[Any]) -> Select:
    """Build an unordered query for columns of the matching dead letters."""
    clauses = _dead_clauses(tx, filters, _candidate_seqs(tx, filters))
    return sa.select(*columns).select_from(_dead_from_clause(tx, filters)).where(*clauses)


def dead_statement(tx: Tx, filters: DeadLetterFilter, before: int | None, limit: int) -> Select:
    """Build the dead letter search query."""
    dead = dead_letter.c
    root, d, e = _with_event(tx, filters)
    columns = (
        *(
            dead.dead_letter,
            d.delivery_id,
            dead.generation,
            dead.state,
            dead.handler,
            dead.tenant,
            dead.scope,
            dead.destination,
        ),
        *(
            e.event_id,
            e.event_type,
            dead.cause,
            dead.category,
            dead.attempts,
            dead.first_at,
            dead.last_at,
            dead.ambiguous,
        ),
        *(dead.policy_version, failure_time(dead), d.first_queued_at, d.envelope_version, d.key),
        *(*key_columns(dead.seq), dead.seq),
    )
    candidates = _candidate_seqs(tx, filters)
    statement: Select = sa.select(*columns).select_from(root).where(*_dead_clauses(tx, filters, candidates))
    order: list[sa.ColumnElement[Any]] = [dead.dead_letter]
    if candidates is not None:
        order = [unindexed(tx, dead.dead_letter)]  # sort the few matches instead of scanning the primary key
    elif tx.dialect == "postgres" and filters.tenant is not None and filters.state is DeadLetterState.OPEN:
        order = [dead.tenant, dead.dead_letter]
        statement = statement.where(index_range(order, [filters.tenant], None, before))
        before = None
    if before is not None:
        statement = statement.where(order[0] < before)
    return statement.order_by(*(column.desc() for column in order)).limit(limit + 1)


def count_statement(tx: Tx, filters: DeadLetterFilter) -> Select:
    """Build the dead letter count query. Open dead letters can be grouped with an index-only scan."""
    dead = dead_letter.c
    root = _dead_from_clause(tx, filters)
    clauses = _dead_clauses(tx, filters, _candidate_seqs(tx, filters), for_count=True)
    groups = (
        sa.select(
            dead.destination,
            dead.cause,
            dead.category,
            sa.func.count().label("count"),
            sa.func.min(dead.dead_letter).label("oldest"),
            sa.func.max(dead.dead_letter).label("newest"),
        )
        .select_from(root)
        .where(*clauses)
        .group_by(dead.destination, dead.cause, dead.category)
        .subquery("groups")
    )
    oldest, newest = dead_letter.alias("oldest"), dead_letter.alias("newest")
    g = groups.c
    times = failure_time(oldest.c), failure_time(newest.c)
    return sa.select(g.destination, g.cause, g.category, g["count"], *times).select_from(
        groups.join(oldest, oldest.c.dead_letter == g.oldest).join(newest, newest.c.dead_letter == g.newest)
    )


# --- audit --------------------------------------------------------------------------------------------


def audit_statement(
    tx: Tx, filters: AuditFilter, edge: int | None, limit: int, *, oldest_first: bool = False
) -> Select:
    """Build the audit search query for entries below ``edge``, or above it with ``oldest_first``."""
    entry = audit.c
    clauses = equality_clauses(entry, filters, ("source",))
    if filters.actor is not None:
        prefix = f"{filters.actor}@"  # compared without LIKE, which ignores case only on SQLite
        clauses.append(sa.or_(entry.actor == filters.actor, sa.func.substr(entry.actor, 1, len(prefix)) == prefix))
    if filters.action is not None:
        clauses.append(
            sa.or_(entry.action == filters.action, entry.action.startswith(f"{filters.action}.", autoescape=True))
        )
    if filters.target is not None:
        clauses.append(entry.target.in_(_audit_targets(tx, filters.target)))
    if filters.text is not None:
        clauses.append(_mentions(filters.text))
    clauses += time_range_clauses(entry.at, filters.since, filters.until)
    clauses += time_range_clauses(entry.audit, *keys_between(tx, entry.audit, entry.at, filters.since, filters.until))
    if edge is not None:
        clauses.append(entry.audit > edge if oldest_first else entry.audit < edge)
    order = entry.audit.asc() if oldest_first else entry.audit.desc()
    return sa.select(audit).where(*clauses).order_by(order).limit(limit if oldest_first else limit + 1)


def _audit_targets(tx: Tx, name: str) -> list[str]:
    """Return all audit targets that a name can refer to. An ID never matches an object that is named after it."""
    if is_id(name):
        return [name, f"{GateKind.DESTINATION.label} {name}"] if name.startswith("dst_") else [name]
    id_query = sa.select(destination.c.destination_id).where(destination.c.name == name)
    names = [name, *(row[0] for row in fetch(tx, id_query))]
    kinds = [kind.label for kind in GateKind if kind is not GateKind.ALL]
    return [*names, *(f"{kind} {candidate}" for candidate in names for kind in kinds)]


def _mentions(text: str) -> Clause:
    """Build a condition that an audit entry's actor, target, reason or destination name contains ``text``."""
    entry, d = audit.c, destination.c
    name_matches = d.name.icontains(text, autoescape=True)
    return sa.or_(
        *(column.icontains(text, autoescape=True) for column in (entry.actor, entry.target, entry.reason)),
        entry.target.in_(sa.select(d.destination_id).where(name_matches)),
        entry.target.in_(sa.select(sa.literal("destination ") + d.destination_id).where(name_matches)),
    )
