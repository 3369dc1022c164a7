"""Build the delivery search query, driven by the table or index that scans the fewest rows.

The access path is forced, because planner statistics may date from when the ledger was small. SQLite uses ``INDEXED
BY``. PostgreSQL uses a sort order that only one index provides, and lateral subqueries to fix the join order.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Final, Literal, NamedTuple

import sqlalchemy as sa
from sqlalchemy.sql.expression import UnaryExpression
from sqlalchemy.sql.operators import custom_op

from redrive.domain import identity
from redrive.domain.delivery import DeadLetterState, Disposition, HoldReason
from redrive.domain.pools import is_django_queue
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.queries.filters import (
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
    last_attempt,
    scan_end,
    time_range_clauses,
    was_replayed,
)
from redrive.ledger.queries.order_keys import filtered_keys, is_kind, key_clauses, key_columns
from redrive.ledger.queries.schema import (
    ENDS,
    attempt,
    dead_letter,
    delivery,
    event,
    fetch,
    generation,
    order_member,
    redrive_item,
    state,
    worker,
)
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.celery_states import find_jobs
from redrive.ledger.tables.replay_plans import ReplayView, list_replays
from redrive.ledger.tx import Tx

LIVE_DRIVES: Final = 200_000
"""Maximum number of unfinished deliveries for which a search uses their index. Above it, the scan is newest first."""
_MAX_CELERY_JOBS: Final = 200
"""Number of jobs with one Celery ID that a statement lists. A search scans for an ID that has more."""
_SMALL_SCOPE: Final = 5_000
"""Number of deliveries up to which it is cheap to scan all of a destination's or tenant's, whatever others queued."""
_MEDIUM_SCOPE: Final = 100_000
"""Number of index entries up to which the sizes of a lock, sequence, destination and tenant are compared."""
_EVENTS_PER_LOOKUP: Final = 25
"""Number of events that a scan reads in the time that it takes to look up one delivery's event."""
LEASE_US: Final = 3_600_000_000
"""Maximum duration of a lease."""
Start = Literal["seq", "tenant", "destination", "event", "replay", "dead", "leased", "live", "lock", "sequence"]
_NAME_INDEXES: Final[dict[Start, tuple[sa.Column[Any], sa.Column[Any]]]] = {
    "sequence": (order_member.c.name, order_member.c.seq),
    "lock": (order_member.c.name, order_member.c.seq),
    "destination": (delivery.c.destination, delivery.c.seq),
    "tenant": (delivery.c.tenant, delivery.c.seq),
}
"""The columns of the index that lists one name's deliveries in order, by filter field."""
# Inlined as literals, because the planner cannot match a partial index against a parameter.
_ZERO: Final = sa.literal(0, literal_execute=True)
_ONE: Final = sa.literal(1, literal_execute=True)
_NO_MERGE: Final[sa.ColumnElement[int]] = sa.literal_column("0")
"""``OFFSET 0``, which stops PostgreSQL from flattening a subquery."""


@dataclass(frozen=True, slots=True)
class _SearchPlan:
    """The plan for a delivery search: the index or table to start from, and the WHERE clauses for each table."""

    start: Start
    deliveries: list[Clause]
    states: list[Clause]
    events: list[Clause]
    filters: DeliveryFilter
    low: int | None
    high: int | None
    """Exclusive upper bound on seq. ``low`` is the inclusive lower bound."""
    direction: Callable[[Any], Any] = sa.desc


def delivery_statement(
    tx: Tx, filters: DeliveryFilter, before: int | None, limit: int, *, among: Sequence[int] | None = None
) -> Select | None:
    """Build the query for up to ``limit + 1`` matching deliveries with a seq below ``before``, newest first.

    ``among`` restricts the search to the seqs of an event's deliveries. Returns None if nothing can match.
    """
    plan = _plan_search(tx, filters, before, None if among is None else "event")
    if plan is not None and among is not None:
        plan = replace(plan, deliveries=[*plan.deliveries, delivery.c.seq.in_(among)]) if among else None
    return None if plan is None else _statement(tx, _avoid_full_scan(tx, plan), limit)


def _avoid_full_scan(tx: Tx, plan: _SearchPlan) -> _SearchPlan:
    """Start a search for an event ID from the events, instead of from all deliveries or from a large backlog.

    An event ID without a tenant has no index, but one pass over the events costs far less than lookups per delivery.
    """
    filters = plan.filters
    if filters.event_key is None or filters.key is not None or not _costs_more_than_events(tx, plan):
        return plan
    events: Select = sa.select(event.c.event_seq).where(*event_id_clauses(filters)).correlate(None)
    return replace(plan, start="event", deliveries=[*plan.deliveries, _is_among(tx, delivery.c.event_seq, events)])


def _costs_more_than_events(tx: Tx, plan: _SearchPlan) -> bool:
    """Return whether a plan's lookups cost more than one pass over the events."""
    if plan.start not in ("live", "dead"):
        return plan.start == "seq" and plan.low is None
    lookups = _key_span(tx, event.c.event_seq) // _EVENTS_PER_LOOKUP
    if plan.start == "dead":
        return _key_span(tx, dead_letter.c.dead_letter) > lookups
    return bool(tx.rows(sql("count_live"), (lookups + 1,))[0][0] > lookups)


def _key_span(tx: Tx, key: sa.Column[Any]) -> int:
    """Return an upper bound on a table's number of rows, from both ends of its primary key."""
    first, last = (sa.select(end(key)).scalar_subquery() for end in (sa.func.min, sa.func.max))
    return fetch(tx, sa.select(last - first + _ONE))[0][0] or 0


def _start_at_replay(tx: Tx, plan: _SearchPlan, replay: ReplayView) -> _SearchPlan:
    """Restrict a search to the deliveries in a replay's plan, and start from its items."""
    items: Select = sa.select(redrive_item.c.seq).where(redrive_item.c.redrive == replay.number)
    return replace(plan, start="replay", deliveries=[*plan.deliveries, _is_among(tx, delivery.c.seq, items)])


def _is_among(tx: Tx, column: sa.ColumnElement[Any], values: Select) -> Clause:
    """Build ``column IN (values)`` so that the subquery runs first, and drives a scan of the column's index."""
    if tx.dialect == "sqlite":
        return column.in_(values)
    return column == sa.any_(sa.func.array(values.scalar_subquery()))


def bounded_statement(
    tx: Tx, filters: DeliveryFilter, before: int | None, limit: int, most: int, *, confined: bool = False
) -> tuple[Select | None, int | None]:
    """Build a search that scans at most ``most`` deliveries. Also return the seq to continue from, if any remain.

    With ``confined``, the limit also applies to dead letters, and the search ends at a delivery of the destination.
    """
    plan = _plan_search(tx, filters, before)
    if confined and plan is not None and plan.start == "dead" and _dead_boundary(tx, plan, most) is not None:
        plan = _plan_search(tx, filters, before, "destination")
    if plan is None:
        return None, None
    reads_attempts = any(value is not None for value in (filters.status, filters.error, filters.location))
    find_boundary = _unfinished_boundary if plan.start == "live" and reads_attempts else _scan_boundary
    low = find_boundary(tx, plan, most)
    return _statement(tx, plan if low is None else replace(plan, low=low), limit), low


class ScannedDelivery(NamedTuple):
    """The columns that a text search reads from every delivery."""

    seq: int
    raw_id: bytes
    accepted_at: int
    key: str
    event_key: str | None = None
    raw_event_id: bytes | None = None


def scan_ranges(
    tx: Tx, filters: DeliveryFilter, before: int | None, most: int, *, confined: bool
) -> Iterator[tuple[list[ScannedDelivery], ScannedDelivery | None]]:
    """Yield the matches in each range of ``most`` deliveries, newest first, and the range's end unless it is the last.

    With ``confined``, every range ends at a delivery of the filters' tenant and event types. Event types have no index,
    so their ranges have ``most`` matches, however many other deliveries lie between them.
    """
    plan = _plan_search(tx, filters, before)
    if plan is None:
        return
    if (
        filters.tenant is not None
        and plan.start not in ("tenant", "event", "replay")
        and (confined or _is_small(tx, "tenant", filters))
    ):
        plan = replace(plan, start="tenant", deliveries=[*plan.deliveries, *_delivery_clauses(tx, filters, "tenant")])
    find_boundary = {"live": _unfinished_boundary, "dead": _dead_boundary}.get(plan.start, _scan_boundary)
    own_columns = ("seq", "delivery_id", "first_queued_at", "key")
    while True:
        low = None if confined and filters.event_types is not None else find_boundary(tx, plan, most)
        query = _statement(tx, plan if low is None else replace(plan, low=low), most)
        columns = (query.selected_columns[name] for name in (*own_columns, "event_key", "event_id"))
        rows = [ScannedDelivery(*row) for row in fetch(tx, query.with_only_columns(*columns))]
        if len(rows) > most:
            del rows[most:]
            end = rows[-1]
        elif low is None:
            yield rows, None
            return
        elif rows and rows[-1].seq == low:
            end = rows[-1]
        else:
            end_query = sa.select(*(delivery.c[name] for name in own_columns)).where(delivery.c.seq == low)
            end = ScannedDelivery(*fetch(tx, end_query)[0])
        yield rows, end
        plan = replace(plan, high=end.seq)


def _dead_boundary(tx: Tx, plan: _SearchPlan, max_rows: int) -> int | None:
    """Return the sequence number of the ``max_rows``-th newest dead letter's delivery, or None if none is older."""
    seq = dead_letter.c.seq
    return scan_end(tx, sa.select(seq).where(*_within(seq, plan)).order_by(seq.desc()), max_rows)


def oldest_seqs(
    tx: Tx, filters: DeliveryFilter, after: int, limit: int, *, planned_in: ReplayView | None = None
) -> list[int]:
    """Return the seqs of up to ``limit`` matching deliveries above ``after``, oldest first.

    With ``planned_in``, the search may omit the deliveries that are not in the plan of that replay.
    """
    prefer_index_scans(tx)
    plan = _plan_search(
        tx, filters, None, "replay" if planned_in is not None else _choose_bulk_path(tx, filters, after)
    )
    if plan is None:
        return []
    if planned_in is not None and plan.start == "replay":
        plan = _start_at_replay(tx, plan, planned_in)
    plan = _avoid_full_scan(tx, plan)
    search = _statement(tx, replace(plan, low=max(after + 1, plan.low or 0), direction=sa.asc), limit)
    return [seq for (seq,) in fetch(tx, search.with_only_columns(search.selected_columns[0]).limit(limit))]


def _choose_bulk_path(tx: Tx, filters: DeliveryFilter, after: int) -> Start | None:
    """Choose the start of a search that reads all unfinished matches. Return None to use the usual choice."""
    states = filters.dispositions
    if states is None or any(wanted > Disposition.LEASED for wanted in states) or filters.redrive is not None:
        return None
    scopes: list[Start] = [scope for scope in ("destination", "tenant") if getattr(filters, scope) is not None]
    unfinished = tx.rows(sql("count_live"), (LIVE_DRIVES,))[0][0] if scopes else 0
    for scope in scopes:
        if unfinished > _SMALL_SCOPE and _is_small(tx, scope, filters, unfinished):
            return scope
    # Finished deliveries precede most unfinished ones, so the first page skips them whatever the size of the backlog.
    return None if after else "live"


def _statement(tx: Tx, plan: _SearchPlan, limit: int) -> Select:
    statement = _sqlite_statement(plan) if tx.dialect == "sqlite" else _postgres_statement(tx, plan)
    return statement.limit(limit + 1)


def _scan_boundary(tx: Tx, plan: _SearchPlan, max_rows: int) -> int | None:
    """Return the sequence number at which a newest-first search must stop to scan at most ``max_rows`` deliveries.

    Returns None if no rows lie beyond it, or if an event, a replay, or unfinished or dead deliveries drive the search.
    """
    if plan.start == "seq":
        seq = delivery.c.seq
        scan: Select = sa.select(seq).where(*_within(seq, plan)).order_by(seq.desc())
    elif plan.start in _NAME_INDEXES:
        scan = _name_scan(tx, plan.start, plan.filters, plan.low, plan.high)
    else:
        return None
    return scan_end(tx, scan, max_rows)


def _name_scan(
    tx: Tx, scope: Start, filters: DeadLetterFilter | DeliveryFilter, low: int | None = None, high: int | None = None
) -> Select:
    """Select the seqs in [low, high) from the index entries for the filter ``scope``, newest first."""
    (name, seq), value = _NAME_INDEXES[scope], getattr(filters, scope)
    clauses = [name == value, *time_range_clauses(seq, low, high)]
    if tx.dialect == "postgres":
        clauses = [index_range((name, seq), [value], low, high)]
    return sa.select(seq).where(*clauses).order_by(name.desc(), seq.desc())


def small_key_members(tx: Tx, filters: DeadLetterFilter) -> list[int] | None:
    """Return seqs that include every match of the lock and sequence filters, or None unless there are only a few."""
    for scope in _NAME_INDEXES:
        if scope in filtered_keys(filters) and _is_small(tx, scope, filters):
            return [seq for (seq,) in fetch(tx, _name_scan(tx, scope, filters))]
    return None


def _unfinished_boundary(tx: Tx, plan: _SearchPlan, max_rows: int) -> int | None:
    """Return the sequence number of the ``max_rows``-th newest unfinished delivery, or None if none is older."""
    position = state.c.seq + _ZERO  # forces the partial index instead of the primary key
    query = sa.select(position).where(state.c.disposition <= _ONE, *_within(position, plan))
    query = query.with_hint(state, "INDEXED BY delivery_state_deadline", dialect_name="sqlite")
    return scan_end(tx, query.order_by(position.desc()), max_rows)


def view_columns(d: Any, s: Any, e: Any, policy: Any, name: Any) -> list[sa.ColumnElement[Any]]:
    """Return the columns that ``DeliveryView.from_row`` expects, in order.

    ``d``, ``s`` and ``e`` are the columns of the delivery, state and event tables. ``policy`` is a replay's retry
    policy version, and ``name`` is the name of the worker that holds the lease.
    """
    return [
        *(d.delivery_id, d.handler, d.tenant, d.scope, d.destination, d.key, e.event_id, e.event_type, e.event_key),
        *(s.disposition, s.hold, s.generation, s.attempt, s.max_attempts, s.deadline_at, s.available_at, s.fence),
        *(s.lane, s.priority, s.last_category, s.ambiguous, s.cancel_requested, s.deferrals, d.first_queued_at),
        *(d.first_due_at, d.content_type, d.envelope_version, sa.func.coalesce(policy, d.policy_version), name),
        *(s.started_at, s.leased_until, *key_columns(d.seq), e.payload_version),
    ]


def _plan_search(
    tx: Tx, filters: DeliveryFilter, before: int | None, preferred: Start | None = None
) -> _SearchPlan | None:
    """Translate search filters to WHERE clauses and an access path. Return None if nothing can match."""
    d = delivery.c
    events = event_type_clauses(tx, event.c.event_type, filters)
    dispositions, disposition_clauses = _narrow_dispositions(tx, filters)
    if not dispositions:
        return None
    states = _state_clauses(tx, filters) + disposition_clauses
    deliveries = equality_clauses(d, filters, ("key",))
    access_path: Start | None = None
    if seqs := celery_key_seqs(tx, filters) or _find_delivery_seqs(tx, filters):
        deliveries.append(sa.or_(*(d.seq == seq for seq in seqs)))
        access_path = "seq"
    if event_seqs := _find_event_seqs(tx, filters):
        deliveries.append(sa.or_(*(d.event_seq == event_seq for event_seq in event_seqs)))
        access_path = access_path or "event"
    else:
        events += event_id_clauses(filters)
    replay = next(iter(list_replays(tx, filters.redrive)), None) if filters.redrive is not None else None
    if filters.redrive is not None and replay is None:
        return None
    access_path = (
        access_path
        or _choose_key_path(tx, filters, dispositions)
        or preferred
        or _choose_replay_path(tx, filters, replay)
        or _choose_access_path(tx, filters, dispositions)
    )
    if access_path == "live" and filters.handler is not None and not is_django_queue(filters.handler):
        routes = [route for (route,) in tx.rows(sql("routes_unfinished"), (filters.handler,))]
        if not routes:
            return None
        states.append(unindexed(tx, state.c.route).in_(routes))  # skips the lookups for other handlers' deliveries
    accepted = intersect_ranges((filters.since, filters.until), (filters.accepted_since, filters.accepted_until))
    created = (replay.created_at if replay is not None and replay.creates_deliveries else None, None)
    low, high = keys_between(tx, d.seq, d.first_queued_at, *intersect_ranges(accepted, created))
    deliveries += _delivery_clauses(tx, filters, access_path) + time_range_clauses(d.first_queued_at, *accepted)
    if (since := filters.active_since) is not None:
        was_attempted = exists(attempt, attempt.c.seq == d.seq, attempt.c.ended_at >= since)
        deliveries.append((d.first_queued_at >= since) | was_attempted)
    high = min((bound for bound in (before, high) if bound is not None), default=None)
    plan = _SearchPlan(access_path, deliveries, states, events, filters, low, high)
    return _start_at_replay(tx, plan, replay) if access_path == "replay" and replay is not None else plan


def _state_clauses(tx: Tx, filters: DeliveryFilter) -> list[Clause]:
    """Translate the filters on a delivery's generation, last attempt, hold and due time."""
    s = state.c
    clauses = equality_clauses(s, filters, ("generation",))
    if filters.status is not None:
        clauses.append(last_attempt(s.seq, attempt.c.status == filters.status))
    clauses += error_clauses(s, filters)
    if filters.ambiguous is not None:
        outcome_unknown = in_doubt(s.seq)
        clauses.append(outcome_unknown if filters.ambiguous else ~outcome_unknown)
    if filters.category is not None:
        clauses.append(s.last_category == filters.category)
    # Hide hold and disposition from the planner, so that their partial indexes do not replace the chosen access path.
    hold = unindexed(tx, s.hold)
    if filters.held is not None:
        clauses.append(hold != int(HoldReason.NONE) if filters.held else hold == int(HoldReason.NONE))
    if filters.hold is not None:
        clauses.append(hold == int(filters.hold))
    if filters.due_at is not None:
        clauses += [s.available_at <= filters.due_at, hold == int(HoldReason.NONE)]
    return clauses


def _narrow_dispositions(tx: Tx, filters: DeliveryFilter) -> tuple[set[Disposition], list[Clause]]:
    """Return the dispositions that can match the filters, and the clauses on the disposition and the dead letter."""
    s, dead = state.c, dead_letter.c
    clauses: list[Clause] = []
    dispositions = set(Disposition) if filters.dispositions is None else set(filters.dispositions)
    if filters.held or filters.hold or filters.due_at is not None:
        dispositions &= {Disposition.WAITING}
    dead_clauses = equality_clauses(dead, filters, ("cause",))
    dead_clauses += time_range_clauses(failure_time(dead), filters.dead_since, filters.dead_until)
    if dead_clauses:
        is_current = dead.state != DeadLetterState.REDRIVEN.value
        clauses.append(exists(dead_letter, dead.seq == s.seq, is_current, *dead_clauses))
        dispositions &= {Disposition.DEAD}
    if len(dispositions) < len(Disposition):
        clauses.append(unindexed(tx, s.disposition).in_([int(member) for member in sorted(dispositions)]))
    return dispositions, clauses


def _delivery_clauses(tx: Tx, filters: DeliveryFilter, access_path: Start) -> list[Clause]:
    """Translate the filters on a delivery's names and replay, except one that the access path applies."""
    d = delivery.c
    clauses = key_clauses(d.seq, filters)
    for name in ("tenant", "scope", "destination"):
        value = getattr(filters, name)
        if value is not None and name != access_path:
            column = d[name] if name == "scope" else unindexed(tx, d[name])
            clauses.append(column == value)
    clauses += handler_clauses(d, filters.handler)
    if filters.redrive is not None:
        clauses.append(was_replayed(filters.redrive, d.seq))
    return clauses


def celery_key_seqs(tx: Tx, filters: DeadLetterFilter | DeliveryFilter) -> list[int]:
    """Return seqs that include every match if the filters name a Celery task and its ID, or else an empty list.

    Without a handler, the key may also be that of other jobs, which only a scan finds.
    """
    if filters.handler is None or not filters.key:
        return []
    jobs = find_jobs(tx, filters.key, None if filters.tenant is None else [filters.tenant])
    tenant_by_seq = {seq: tenant for seq, tenant, handler in jobs if handler == filters.handler}
    if len(tenant_by_seq) > _MAX_CELERY_JOBS:
        return []
    # The task may have become a native one, with the same name and keys.
    scopes = (replace(filters, tenant=tenant) for tenant in set(tenant_by_seq.values()))
    return [*tenant_by_seq, *(seq for scope in scopes for seq in _find_delivery_seqs(tx, scope))]


def _find_delivery_seqs(tx: Tx, filters: DeadLetterFilter | DeliveryFilter) -> list[int]:
    """Look up the deliveries whose IDs derive from the filters' handler, tenant and key, if all three are set."""
    if filters.handler is None or filters.tenant is None or not filters.key or is_django_queue(filters.handler):
        return []
    raw_ids = identity.possible_delivery_ids(filters.handler, filters.tenant, filters.key)
    return [row[0] for raw_id in raw_ids for row in tx.rows(sql("identity_find"), (raw_id,))]


def _find_event_seqs(tx: Tx, filters: DeliveryFilter) -> list[int]:
    """Look up the events that the filters' event key or ``evt_`` ID names, if the tenant is set too."""
    if filters.tenant is None or not filters.event_key:
        return []
    raw_ids = identity.possible_event_ids(filters.tenant, filters.event_key)
    with suppress(InvalidInput):
        raw_ids += (identity.from_text("evt", str(filters.event_key)),)
    return [row[0] for raw_id in raw_ids for row in tx.rows(sql("event_find"), (raw_id,))]


def _choose_key_path(tx: Tx, filters: DeliveryFilter, dispositions: set[Disposition]) -> Start | None:
    """Choose the smallest index for a search by lock or sequence, whose name any number of tenants may share.

    Returns None without such a filter, or if an index of unfinished or dead deliveries is the better choice.
    """
    if not filtered_keys(filters):
        return None
    scopes = [scope for scope in _NAME_INDEXES if getattr(filters, scope) is not None]
    for size in (_SMALL_SCOPE, _MEDIUM_SCOPE):
        for scope in scopes:
            if _is_small(tx, scope, filters, size):
                return scope
    return scopes[0] if dispositions - {Disposition.WAITING, Disposition.LEASED, Disposition.DEAD} else None


def _choose_replay_path(tx: Tx, filters: DeliveryFilter, replay: ReplayView | None) -> Start | None:
    """Start from a replay's items unless the tenant is small. A resend's items omit the copies that it withdrew."""
    if replay is None or replay.creates_deliveries or (filters.tenant is not None and _is_small(tx, "tenant", filters)):
        return None
    return "replay"


def _choose_access_path(tx: Tx, filters: DeliveryFilter, dispositions: set[Disposition]) -> Start:
    """Choose the table or index from which the delivery search scans the fewest rows."""
    only_unfinished = dispositions <= {Disposition.WAITING, Disposition.LEASED}
    has_state_index = only_unfinished or dispositions == {Disposition.DEAD}
    if has_state_index and filters.destination is not None and _is_small(tx, "destination", filters):
        return "destination"
    if only_unfinished and filters.tenant is not None and _is_small(tx, "tenant", filters):
        return "tenant"
    if dispositions == {Disposition.DEAD}:
        # Each dead delivery has exactly one dead letter that has not been replayed, and that table is small.
        return "dead"
    if dispositions == {Disposition.LEASED}:
        return "leased"
    if only_unfinished and tx.rows(sql("count_live"), (LIVE_DRIVES + 1,))[0][0] <= LIVE_DRIVES:
        return "live"
    if filters.destination is not None:
        return "destination"
    return "tenant" if filters.tenant is not None else "seq"


def _is_small(tx: Tx, scope: Start, filters: DeadLetterFilter | DeliveryFilter, size: int | None = None) -> bool:
    """Return whether the name in the filter ``scope`` has at most ``size`` deliveries, by default ``_SMALL_SCOPE``."""
    return not fetch(tx, _name_scan(tx, scope, filters).offset(size or _SMALL_SCOPE).limit(1))


def _unary_plus(column: sa.Column[Any]) -> sa.ColumnElement[Any]:
    """Return ``+column``, which has the same value but stops SQLite from using the column's indexes."""
    return UnaryExpression(column, operator=custom_op("+"), type_=column.type)


def unindexed(tx: Tx, column: sa.Column[Any]) -> sa.ColumnElement[Any]:
    """Wrap a column in a no-op expression so that the planner cannot use its indexes."""
    if tx.dialect == "sqlite":
        return _unary_plus(column)
    if isinstance(column.type, sa.Text):
        return column + sa.literal("", literal_execute=True)
    return column + _ZERO


def _within(key: sa.ColumnElement[Any], plan: _SearchPlan) -> list[Clause]:
    """Return the clauses that restrict ``key`` to the range of delivery sequence numbers that the search covers."""
    return time_range_clauses(key, plan.low, plan.high)


def _sqlite_statement(plan: _SearchPlan) -> Select:
    """Build the SQLite delivery search, forcing the table or index that ``plan.start`` names."""
    d, s = delivery.c, state.c
    root: sa.FromClause = sa.join(delivery, state, s.seq == d.seq)
    hint: tuple[sa.Table, str] | None = None
    clauses = [*plan.states, *plan.events, *plan.deliveries]
    order: Any = d.seq
    if plan.start == "dead":
        dead = dead_letter.c
        join_condition = sa.and_(s.seq == _unary_plus(dead.seq), dead.state != DeadLetterState.REDRIVEN.value)
        root = sa.join(dead_letter, state, join_condition).join(delivery, d.seq == s.seq)
        order = dead.seq
    elif plan.start == "leased":
        hint = (state, "INDEXED BY delivery_state_leased")
        clauses.append(s.disposition == _ONE)
        order = s.seq
    elif plan.start == "live":
        hint = (state, "INDEXED BY delivery_state_deadline")
        clauses.append(s.disposition <= _ONE)
        order = s.seq
    elif plan.start == "destination":
        hint = (delivery, "INDEXED BY delivery_by_destination")
        clauses.append(d.destination == plan.filters.destination)
    elif plan.start == "tenant":
        hint = (delivery, "INDEXED BY delivery_by_tenant")
        clauses.append(d.tenant == plan.filters.tenant)
    elif plan.start in ("lock", "sequence"):
        member = order_member.c
        root = sa.join(order_member, delivery, d.seq == _unary_plus(member.seq)).join(state, s.seq == d.seq)
        hint = (order_member, "INDEXED BY order_member_by_name")
        clauses += [member.name == getattr(plan.filters, plan.start), is_kind(member, plan.start)]
        order = member.seq
    g = generation.c
    root = root.outerjoin(event, event.c.event_seq == d.event_seq)
    root = root.outerjoin(generation, sa.and_(g.seq == s.seq, g.generation == s.generation))
    root = root.outerjoin(worker, worker.c.worker == s.leased_by)
    columns = view_columns(d, s, event.c, g.policy_version, worker.c.name)
    statement = sa.select(d.seq, *columns).select_from(root).where(*clauses, *_within(order, plan))
    if hint is not None:
        statement = statement.with_hint(*hint, dialect_name="sqlite")
    return statement.order_by(plan.direction(order))


def lateral_lookup(table: sa.Table, name: str, *clauses: Clause) -> Any:
    """Build a lateral subquery that looks up rows of ``table`` for each outer row."""
    return sa.select(*table.c).where(*clauses).offset(_NO_MERGE).correlate_except(table).lateral(name)


def _postgres_statement(tx: Tx, plan: _SearchPlan) -> Select:
    """Build the PostgreSQL delivery search, with lateral joins that force it to begin at ``plan.start``."""
    where: list[Clause] = []
    order: list[sa.ColumnElement[Any]]
    root: sa.FromClause
    d: Any = delivery.c
    s: Any
    states: Any
    if plan.start in ("dead", "leased", "live", "lock", "sequence"):
        if plan.start == "dead":
            dead = dead_letter.c
            states = lateral_lookup(state, "s", state.c.seq == dead.seq, *plan.states)
            root, order = sa.join(dead_letter, states, sa.true()), [dead.seq]
            where = [dead.state != DeadLetterState.REDRIVEN.value, *_within(dead.seq, plan)]
            for name in ("destination", "tenant"):  # skips the lookups for other dead letters
                if (value := getattr(plan.filters, name)) is not None:
                    where.append(unindexed(tx, dead[name]) == value)
        elif plan.start in ("lock", "sequence"):
            member = order_member.c
            # In the outer query, this condition's low row estimate would make the planner sort the whole key.
            states = lateral_lookup(state, "s", state.c.seq == member.seq, is_kind(member, plan.start), *plan.states)
            root, order = sa.join(order_member, states, sa.true()), [member.name, member.seq]
            where = [index_range(order, [getattr(plan.filters, plan.start)], plan.low, plan.high)]
        else:
            states = _unfinished_subquery(tx, plan)
            root, order = states, [states.c.place]
        s = states.c
        deliveries = lateral_lookup(delivery, "d", delivery.c.seq == s.seq, *plan.deliveries)
        root, d = root.join(deliveries, sa.true()), deliveries.c
    else:
        if plan.start == "destination" or plan.start == "tenant":
            order = [d[plan.start], d.seq]
            where = [index_range(order, [getattr(plan.filters, plan.start)], plan.low, plan.high)]
        else:
            # Sort an event's few deliveries. Ordering by the bare key would scan the whole table.
            order = [d.seq + _ZERO if plan.start == "event" else d.seq]
            where = _within(order[0], plan)
        where += plan.deliveries
        states = lateral_lookup(state, "s", state.c.seq == d.seq, *plan.states)
        root, s = sa.join(delivery, states, sa.true()), states.c
    events = lateral_lookup(event, "e", event.c.event_seq == d.event_seq, *plan.events)
    root = root.join(events, sa.true(), isouter=not plan.events)
    g = generation.c
    policy: Select = sa.select(g.policy_version).where(g.seq == s.seq, g.generation == s.generation)
    worker_name: Select = sa.select(worker.c.name).where(worker.c.worker == s.leased_by)
    columns = view_columns(d, s, events.c, _scalar_subquery(policy, generation), _scalar_subquery(worker_name, worker))
    return sa.select(d.seq, *columns).select_from(root).where(*where).order_by(*map(plan.direction, order))


def _scalar_subquery(statement: Select, table: sa.Table) -> sa.ScalarSelect[Any]:
    return statement.correlate_except(table).scalar_subquery()


def _unfinished_subquery(tx: Tx, plan: _SearchPlan) -> Any:
    """Select unfinished deliveries in seq order. ``seq + 0`` forces their partial index instead of the primary key."""
    position = state.c.seq + _ZERO
    clauses = [state.c.disposition <= _ONE, *plan.states, *_within(position, plan)]
    if plan.start == "leased":
        # The index is on ``ENDS``, a lease's expiry or else the deadline. This bound skips most waiting deliveries.
        until = tx.rows(sql("clock_read"))[0][0] + LEASE_US
        clauses.append(until >= ENDS)
    unfinished = sa.select(*state.c, position.label("place")).where(*clauses)
    return unfinished.order_by(plan.direction(position)).offset(_NO_MERGE).subquery("s")
