"""Read and change the limits and blocks on limit scopes, in the caller's transaction.

A scope has a ``gate`` row only while a restriction applies to it. Claims read these rows; see ``reserve``
(PostgreSQL) and :mod:`redrive.ledger.sqlite.fair`. Changes to limits and pauses acquire ``limit_scopes_lock`` first,
so that no attempt starts in violation of a change after it has returned.
"""

import json
from collections.abc import Collection, Iterator, Mapping
from dataclasses import asdict, dataclass, field, replace
from typing import Any, Final

from redrive.domain import limits
from redrive.domain.handlers import has_registered_destinations
from redrive.domain.limits import PAIR_SEPARATOR, Breaker, Gate, GateKind, Limit, Rate, WhenFull
from redrive.domain.pools import handler_names, is_django_queue
from redrive.domain.values import MAX_NAME, check_label
from redrive.errors import Conflict, InvalidInput, NotFound
from redrive.ledger.limits import inheritance
from redrive.ledger.limits.scope_names import ScopeFormatter, display_name
from redrive.ledger.limits.stored_scopes import ADAPTIVE as ADAPTIVE
from redrive.ledger.limits.stored_scopes import CONFIGURATION as CONFIGURATION
from redrive.ledger.limits.stored_scopes import OPERATOR as OPERATOR
from redrive.ledger.limits.stored_scopes import StoredScope, limit_params, list_rows, load_rows
from redrive.ledger.records import Record, format_iso
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.audit_tenants import NO_TENANT
from redrive.ledger.tx import Tx, int_array

_MIN_EXTENSION_US: Final = 1_000_000
"""Minimum extension of a block that gets its own history entry."""


@dataclass(frozen=True, slots=True)
class LimitView(Record):
    """The limits, block, pause and circuit breaker state of one limit scope. Timestamps are in microseconds UTC."""

    kind: str
    name: str
    rate: str | None
    burst: int | None
    tokens: int | None
    """Number of attempts that the rate limit allows to start now."""
    concurrency: int | None
    in_use: int
    """Number of running attempts that count towards ``concurrency``."""
    utilisation: float | None
    """Fraction in use of the token bucket or the concurrency limit, whichever is higher. 1 means saturated."""
    weight: int
    max_waiting: int | None
    when_full: str
    origin: str | None
    """Source of the limits: ``operator``, ``configuration``, ``answers`` for a rate adapted to 429 responses, or
    ``inherited`` if the scope has none of its own."""
    limited_by: str | None
    limited_at: int | None
    blocked_at: int | None
    blocked_until_at: int | None
    blocked_why: str | None
    paused: bool
    paused_until_at: int | None
    """Scheduled end of the pause. None if the scope is not paused or is paused indefinitely."""
    breaker: str
    breaker_since_at: int | None
    breaker_until_at: int | None
    """Time of the circuit breaker's next trial delivery, or the deadline of the running one."""
    next_token_at: int | None
    """Time at which the rate limit allows the next attempt. None while tokens are available."""
    handler: str | None = field(default=None, kw_only=True)
    """The handler, if the scope has only one handler's deliveries of the tenant ``name``."""
    inherited: tuple[str, ...] = field(default=(), kw_only=True)
    """Which of ``rate``, ``concurrency`` and ``max_waiting`` come from the scope named ``*``."""
    exempt: bool = field(default=False, kw_only=True)
    """Whether the scope inherits nothing."""

    @property
    def gate(self) -> Gate:
        kind = GateKind[self.kind.upper()]
        return Gate(kind, self.name) if self.handler is None else Gate.for_tenant(self.name, handler=self.handler)

    @property
    def limit(self) -> Limit:
        """The limit set by an operator or the configuration. Excludes inherited and adaptive limits."""
        if self.origin == ADAPTIVE:
            return Limit()
        rate = None if self.rate is None or "rate" in self.inherited else Rate.parse(self.rate)
        max_waiting = None if "max_waiting" in self.inherited else self.max_waiting
        return Limit(
            rate=rate,
            burst=None if rate is None else self.burst,
            concurrency=None if "concurrency" in self.inherited else self.concurrency,
            weight=self.weight,
            max_waiting=max_waiting,
            when_full=WhenFull.REFUSE if max_waiting is None else WhenFull[self.when_full.upper()],
            exempt=self.exempt,
        )

    @property
    def etag(self) -> str:
        """The version of :attr:`limit`, for a conditional update."""
        return self.limit.etag

    def as_dict(self) -> dict[str, Any]:
        """Return the record as a JSON-serializable dictionary, with its ETag."""
        return {**super().as_dict(), "etag": self.etag}

    @property
    def in_force(self) -> bool:
        """Whether any restriction still applies. Expired rows remain until a worker deletes them."""
        return self.origin is not None or self.blocked_until_at is not None or self.paused or self.breaker != "closed"

    @property
    def full(self) -> bool:
        """Whether the concurrency limit has been reached."""
        return self.concurrency is not None and self.in_use >= self.concurrency


def build_view(row: StoredScope, now: int, inherited: tuple[str, ...] = ()) -> LimitView:
    """Compute a scope's state at ``now`` from its row, in which the fields ``inherited`` come from its template."""
    tokens_left = next_token_at = None
    utilisations = []
    if row.interval_ns is not None and row.burst is not None:
        tokens_left = limits.available_tokens(row.tat_ns, row.interval_ns, row.burst, now)
        utilisations.append(1 - tokens_left / row.burst)
        if tokens_left == 0:
            next_token_at = limits.refilled_at(row.tat_ns, row.interval_ns, row.burst, 1)
    if row.concurrency is not None:
        utilisations.append(row.in_use / row.concurrency)
    is_blocked = row.blocked_until > now
    is_paused = row.pause is not None and row.paused_until > now
    breaker, scope = Breaker(row.breaker), row.gate
    return LimitView(
        kind=scope.kind.label,
        name=scope.subject,
        rate=None if row.rate is None else str(row.rate),
        burst=row.burst,
        tokens=tokens_left,
        concurrency=row.concurrency,
        in_use=row.in_use,
        utilisation=round(max(utilisations), 4) if utilisations else None,
        weight=row.weight,
        max_waiting=row.max_waiting,
        when_full=WhenFull(row.when_full).label,
        origin=row.origin,
        limited_by=row.limited_by,
        limited_at=row.limited_at,
        blocked_at=row.blocked_at if is_blocked else None,
        blocked_until_at=row.blocked_until if is_blocked else None,
        blocked_why=row.blocked_why if is_blocked else None,
        paused=is_paused,
        paused_until_at=row.paused_until if is_paused and row.paused_until < limits.FOREVER else None,
        breaker=breaker.label,
        breaker_since_at=row.breaker_since if breaker else None,
        breaker_until_at=row.breaker_until if breaker else None,
        next_token_at=next_token_at,
        handler=scope.handler,
        inherited=inherited,
        exempt=bool(row.exempt),
    )


def validate_limit(scope: Gate, limit: Limit) -> None:
    """Raise :class:`InvalidInput` if the limit is not valid for this kind of scope."""
    if limit.weight != 1 and scope.kind is not GateKind.TENANT:
        raise InvalidInput("a weight can be set only for a tenant", param="weight", hint="give --tenant")
    if limit.max_waiting is not None and scope.kind in (GateKind.ALL, GateKind.CREDENTIAL):
        raise InvalidInput(
            "a queue depth limit can be set only for a tenant, a destination or a handler",
            param="max_waiting",
            hint="use --tenant, --destination or --handler",
        )
    if (scope.kind is GateKind.ALL) != (scope.name == ""):
        raise InvalidInput(
            f"invalid name for limit scope {scope.kind.label}: a global limit has no name, and all others need one",
            param="name",
        )
    if scope.kind is not GateKind.ALL:
        check_label(scope.subject, scope.kind.label)
    if scope.handler is not None and is_django_queue(check_label(scope.handler, "handler")):
        hint = "limit one of its tasks for each tenant, or the queue for all tenants together"
        raise InvalidInput(f"{scope.handler} is a Django queue, not a task", param="handler", hint=hint)
    if limit.weight != 1 and (scope.is_template or scope.handler):
        raise InvalidInput(f"{scope} cannot have a weight", param="weight", hint="set the weight of a named tenant")
    if limit.max_waiting is not None and (scope.handler or scope == Gate(GateKind.DESTINATION, limits.EACH)):
        hint = "set max_waiting for each tenant, or for a named tenant, destination or handler"
        raise InvalidInput(f"{scope} cannot have a queue depth limit", param="max_waiting", hint=hint)
    if limit.exempt and scope.template is None:
        hint = "exempt a named tenant or webhook destination"
        raise InvalidInput(f"{scope} inherits no limits, so it cannot be exempted", param="exempt", hint=hint)


def load_row(tx: Tx, scope: Gate) -> StoredScope | None:
    """Return a scope's stored row, or None if it has no restrictions."""
    rows = tx.rows(sql("limit_scope_find"), (int(scope.kind), scope.name))
    return StoredScope._make(rows[0]) if rows else None


def find(tx: Tx, now: int, scope: Gate) -> LimitView | None:
    """Return a scope's current state, including the limits that it inherits, or None if it has no restrictions."""
    return next(iter(find_many(tx, now, [scope])), None)


def list_scopes(tx: Tx, now: int, kind: GateKind | None = None) -> list[LimitView]:
    """Return all scopes with restrictions of their own, or those of one kind, ordered by kind and name.

    Every tenant can have a limit, so use :func:`find_many` if you know the scopes that matter.
    """
    rows = {row.gate: row for row in list_rows(tx, kind=kind)}
    return [build_view(row, now, inherited) for row, inherited in inheritance.combine(tx, list(rows), rows)]


def scopes_after(tx: Tx, now: int, after: Gate | None, page_size: int) -> Iterator[LimitView]:
    """Yield the scopes of :func:`list_scopes` that follow ``after``, reading pages on demand.

    The scopes of tenants for one handler follow those of whole tenants.
    """
    prefer_index_scans(tx, sort=False)
    groups = sorted([*((kind, False) for kind in GateKind), (GateKind.TENANT, True)])
    first_group = 0 if after is None else groups.index((after.kind, after.handler is not None))
    last_name = None if after is None else after.name
    for kind, has_handler in groups[first_group:]:
        while rows := tx.rows(
            sql("limit_scope_page"), (int(kind), last_name, int(has_handler), page_size, PAIR_SEPARATOR)
        ):
            yield from find_many(tx, now, [Gate(kind, name) for (name,) in rows])
            (last_name,) = rows[-1]
        last_name = None


def list_blocked(tx: Tx, now: int) -> list[LimitView]:
    """Return the scopes that are blocked or whose circuit breaker is not closed, ordered by kind and name."""
    return [build_view(StoredScope._make(row), now) for row in tx.rows(sql("limit_scope_list_blocked"), (now,))]


def get_limit(tx: Tx, scope: Gate) -> Limit:
    """Return the limit set for a scope, or an empty limit if there is none."""
    row = load_row(tx, scope)
    return Limit() if row is None else row.limit


def find_many(tx: Tx, now: int, scopes: Collection[Gate], *, only_stored: bool = False) -> list[LimitView]:
    """Return the current state of those scopes that have or inherit restrictions.

    ``only_stored`` omits the scopes that only inherit limits and have not used them lately, which delay nothing.
    """
    rows = load_rows(tx, {*scopes, *filter(None, (scope.template for scope in scopes))})
    combined = inheritance.combine(tx, dict.fromkeys(scopes), rows, only_stored=only_stored)
    return [build_view(row, now, inherited) for row, inherited in combined]


def scopes_for_delivery(
    tx: Tx, now: int, handler: str, destination: str, tenant: str, pool: str | None = None
) -> list[LimitView]:
    """Return the restricted scopes that apply to a delivery, ordered by kind."""
    scopes = delivery_scopes(tx, handler, destination, tenant, pool)
    return find_many(tx, now, sorted([*scopes, Gate.for_tenant(tenant, handler=handler)], key=lambda scope: scope.kind))


def delivery_scopes(tx: Tx, handler: str, destination: str, tenant: str, pool: str | None = None) -> list[Gate]:
    """Return the scopes of a delivery that can be paused or blocked."""
    scopes = [Gate(GateKind.ALL), *(Gate(GateKind.HANDLER, name) for name in handler_names(handler, pool))]
    if destination:
        scopes.append(Gate(GateKind.DESTINATION, destination))
    scopes.append(Gate(GateKind.TENANT, tenant))
    credential = credential_of(tx, handler, destination)
    return [*scopes, Gate(GateKind.CREDENTIAL, credential)] if credential else scopes


def credential_of(tx: Tx, handler: str, destination: str) -> str | None:
    """Return the credential scope of a webhook destination, or None."""
    if not has_registered_destinations(handler):
        return None
    rows = tx.rows(sql("credential_of"), (destination,))
    credential: str | None = rows[0][0] if rows else None
    return credential


def throttling_scope(tx: Tx, handler: str, destination: str) -> Gate:
    """Return the scope that a destination's 429 responses apply to: its credential scope if set, otherwise itself."""
    credential = credential_of(tx, handler, destination)
    return Gate(GateKind.CREDENTIAL, credential) if credential else Gate(GateKind.DESTINATION, destination)


def set_limit(
    tx: Tx,
    now: int,
    scope: Gate,
    limit: Limit,
    *,
    actor: str,
    reason: str | None = None,
    origin: str = OPERATOR,
    cleared: bool = False,
) -> LimitView:
    """Replace a scope's limit, or clear it if ``limit`` is empty. Running attempts count towards it immediately.

    An operator's limit overrides the configuration until an operator clears it. With ``cleared``, the audit log records
    the change as ``limit.cleared``. Raises :class:`InvalidInput` if :func:`validate_limit` fails.
    """
    validate_limit(scope, limit)
    limit = _with_default_burst(limit)
    tx.rows(sql("limit_scopes_lock"))
    row = load_row(tx, scope)
    old_limit, old_origin = (Limit(), None) if row is None else (row.limit, row.origin)
    author = (None, None, None) if limit.empty else (origin, actor, now)
    number = tx.rows(sql("limit_scope_set"), limit_params(scope, limit, *author))[0][0]
    # A concurrency limit is enforced with one permit row per running attempt.
    if limit.concurrency is None:
        tx.run(sql("permits_drop"), (number,))
    elif old_limit.concurrency is None:
        tx.run(sql("permits_of_leases"), (number, int(scope.kind), scope.name))
    inheritance.refresh(tx, scope)
    if old_limit != limit or old_origin != (None if limit.empty else origin):
        action = "limit.cleared" if cleared or limit.empty else "limit.set"
        changes = _limit_json(old_limit), _limit_json(limit)
        tenant = NO_TENANT if scope.is_template else scope.subject if scope.handler else None
        append_audit(tx, now, actor, action, str(scope)[: 2 * MAX_NAME], reason, *changes, tenant=tenant)
    new_view = find(tx, now, scope)
    assert new_view is not None  # it has just been written
    delete_unused(tx, now)
    return new_view


def clear_limit(
    tx: Tx,
    now: int,
    scope: Gate,
    *,
    actor: str,
    reason: str | None = None,
    configured: Mapping[Gate, Limit] | None = None,
) -> LimitView:
    """Remove an operator's limit and restore the configured limit, if any.

    Raises :class:`NotFound` if the scope has no limit, and :class:`Conflict` if the limit comes from ``configured``.
    """
    tx.rows(sql("limit_scopes_lock"))
    row = load_row(tx, scope)
    if row is None or row.origin is None:
        if (view := find(tx, now, scope)) is not None and view.inherited:
            raise NotFound(
                f"{display_name(tx, scope)} has only the limits that it inherits from {scope.template}",
                param="gate",
                hint=f"to lift them, run: redrive limit set {ScopeFormatter(tx).options(scope)} --exempt",
            )
        raise NotFound(
            f"there is no limit on {display_name(tx, scope)}",
            param="gate",
            hint="to see all limits, run: redrive limit list",
        )
    limit = (configured or {}).get(scope)
    if limit is not None and row.origin == CONFIGURATION:
        raise Conflict(
            f"cannot clear the limit on {display_name(tx, scope)} because it is set in the configuration",
            param="gate",
            hint="remove it from the configuration, or override it with: redrive limit set",
        )
    origin = OPERATOR if limit is None else CONFIGURATION
    return set_limit(tx, now, scope, limit or Limit(), actor=actor, reason=reason, origin=origin, cleared=True)


def apply_configured(
    tx: Tx, now: int, limits: Mapping[Gate, Limit], *, actor: str, only: Collection[Gate] | None = None
) -> None:
    """Apply the configured limits to all scopes or ``only`` some, except where an operator has overridden them."""
    for scope, limit in limits.items():
        validate_limit(scope, limit)
    if not _config_changes(tx, limits, only):
        return  # the common case: avoid the lock, which would block claims
    tx.rows(sql("limit_scopes_lock"))
    changes = _config_changes(tx, limits, only)
    lock_rows(tx, changes.keys())
    for scope, limit in changes.items():
        set_limit(tx, now, scope, limit, actor=actor, origin=CONFIGURATION)


def _config_changes(tx: Tx, limits: Mapping[Gate, Limit], only: Collection[Gate] | None) -> dict[Gate, Limit]:
    """Return the changes needed to match the configuration, skipping limits set by an operator."""
    stored_rows = {scope: row for scope, row in load_rows(tx, limits).items() if row.origin not in (None, ADAPTIVE)}
    changes = {row.gate: Limit() for row in list_rows(tx, origin=CONFIGURATION) if row.gate not in limits}
    for scope, limit in limits.items():
        row = stored_rows.get(scope)
        if row is None:
            if not limit.empty:
                changes[scope] = limit
        elif row.origin == CONFIGURATION and row.limit != _with_default_burst(limit):
            changes[scope] = limit
    return {scope: limit for scope, limit in changes.items() if only is None or scope in only}


def _with_default_burst(limit: Limit) -> Limit:
    """Return the limit as it is stored, with the default burst filled in."""
    if limit.rate is None or limit.burst is not None:
        return limit
    return replace(limit, burst=limit.rate.default_burst)


def _limit_json(limit: Limit) -> str | None:
    """Serialize a limit for the audit log."""
    if limit.empty:
        return None
    values = {name: value for name, value in asdict(limit).items() if value is not None and value is not False}
    if limit.rate is not None:
        values["rate"] = str(limit.rate)
    values["when_full"] = limit.when_full.label
    return json.dumps(values, sort_keys=True)


def lock_rows(tx: Tx, there: Collection[Gate] = (), made: Collection[Gate] = ()) -> None:
    """Lock the rows of several limit scopes, in the order that workers use when claiming, to avoid deadlocks.

    Missing rows for ``made`` are inserted first, in name order, because another transaction may insert the same rows.
    """
    if tx.dialect == "sqlite" or len({*there, *made}) < 2:
        return  # no deadlock is possible with SQLite's single writer, or with only one lock
    if made:
        tx.run(sql("limit_scopes_make"), (_keys_json(made),))
    tx.rows(sql("limit_scope_rows_lock"), (_keys_json({*there, *made}),))


def _keys_json(scopes: Collection[Gate]) -> str:
    return json.dumps([{"kind": int(scope.kind), "name": scope.name} for scope in sorted(scopes)])


def block(tx: Tx, now: int, scope: Gate, until: int, why: str) -> None:
    """Block new attempts in a scope until ``until``. An existing longer block is kept."""
    row = load_row(tx, scope)
    old_until = 0 if row is None else row.blocked_until
    tx.post(sql("limit_scope_block"), (int(scope.kind), scope.name, now, until, why))
    # Record a new block in the scope's history, but not a small extension of an active one.
    if until > max(old_until, now) + (_MIN_EXTENSION_US if old_until > now else 0):
        record_event(tx, now, scope, "blocked", why, until)


def unblock(tx: Tx, now: int, scope: Gate, *, actor: str, reason: str, closed: bool = False) -> None:
    """Remove a scope's block. Set ``closed`` if the caller has just closed the scope's circuit breaker.

    Raises :class:`NotFound` if the scope is not blocked and ``closed`` is false.
    """
    current_view = find(tx, now, scope)
    if not tx.run(sql("limit_scope_unblock"), (int(scope.kind), scope.name, now)) and not closed:
        raise NotFound(f"{display_name(tx, scope)} is not blocked, and its circuit breaker is not open", param="gate")
    old_state: dict[str, str | None] = {"breaker": "open"} if closed else {}
    if current_view is not None and current_view.blocked_until_at is not None:
        old_state |= {"blocked_until": format_iso(current_view.blocked_until_at), "why": current_view.blocked_why}
    append_audit(tx, now, actor, "gate.unblocked", str(scope), reason, json.dumps(old_state) if old_state else None)
    record_event(tx, now, scope, "unblocked", reason)
    delete_unused(tx, now)


def record_event(tx: Tx, now: int, scope: Gate, what: str, why: str, until: int | None = None) -> None:
    """Append an entry to a scope's history."""
    tx.run(sql("limit_scope_event_insert"), (now, until, int(scope.kind), scope.name, what, why))


def history(tx: Tx, scope: Gate, limit: int = 20) -> list[tuple[int, int | None, str, str]]:
    """Return a scope's history as (time, end time, event, reason) tuples, newest first."""
    rows: list[Any] = tx.rows(sql("limit_scope_events"), (int(scope.kind), scope.name, limit))
    return [tuple(row) for row in rows]


def delete_unused(tx: Tx, now: int) -> int:
    """Delete the rows of limit scopes that no longer restrict any delivery, and return the number deleted."""
    deleted_rows = tx.rows(sql("limit_scope_tidy"), (now,))
    for (number,) in deleted_rows:
        tx.run(sql("permits_drop"), (number,))
    return len(deleted_rows)


def delete_idle(tx: Tx, now: int, numbers: Collection[int]) -> None:
    """Delete the permits that finished attempts have left in these rows, and the inherited rows that are idle."""
    prefer_index_scans(tx)
    # A claim may have granted a permit since the rows were chosen. It is visible to the statements after the lock.
    locked = int_array(tx, (number for (number,) in tx.rows(sql("limit_scopes_try_lock"), (int_array(tx, numbers),))))
    tx.post(sql("permits_prune"), (locked,))
    tx.run(sql("inherited_delete"), (locked, now))
