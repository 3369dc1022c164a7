"""Changing rate, concurrency and queue depth limits while workers run."""

from __future__ import annotations  # otherwise a method named list hides the builtin in annotations

import builtins
import json
import logging
from collections.abc import Mapping, Sequence, Set
from dataclasses import asdict, dataclass, replace
from itertools import islice
from typing import Any, Literal, TypedDict, Unpack

from redrive.access.declaration import get, operation, post
from redrive.access.destination_scopes import effective_scope
from redrive.domain.actor import Role
from redrive.domain.etags import ETag, check_etag
from redrive.domain.identity import is_id
from redrive.domain.limits import EACH, Breaker, Gate, GateKind, Limit, Rate, WhenFull
from redrive.domain.values import DEFAULT_APPLICATION, check_label
from redrive.errors import InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.limits import destination_state, limit_scopes, scope_names, service_limits
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.ledger.limits.stored_scopes import list_rows, load_rows
from redrive.ledger.statements import sql
from redrive.ledger.tables import deployments, destinations
from redrive.ledger.tx import Tx
from redrive.operations.limits.scopes import LimitScope
lazy from redrive.health.why import Insight

_log = logging.getLogger("redrive")


class LimitOptions(TypedDict, total=False):
    """The limits to change. None removes a limit, which the scope then inherits from ``*`` unless it is exempt.

    Attributes:
        rate: Maximum rate of attempts across all workers, such as ``5/s``, ``100/min`` or ``30/10s``.
        burst: Attempts that may start at once. Requires a rate. Defaults to a tenth of a second's worth, at least 1.
        concurrency: Maximum concurrent attempts across all workers.
        weight: A tenant's share of throughput relative to other tenants. Defaults to 1.
        max_waiting: Maximum waiting deliveries of a tenant, destination or handler.
        when_full: Action when too many deliveries are waiting: ``refuse`` new ones, or accept and ``flag`` them.
        exempt: Whether a named tenant or destination inherits nothing from ``*``.
    """

    rate: Rate | str | None
    burst: int | None
    concurrency: int | None
    weight: int | None
    max_waiting: int | None
    when_full: WhenFull | Literal["refuse", "flag"] | None
    exempt: bool | None


@dataclass(frozen=True, slots=True)
class BlockedScope:
    """A scope that is blocked or whose circuit breaker has tripped."""

    kind: str
    name: str
    text: str
    """The explanation of the block."""


def _page_key(view: LimitView) -> str:
    if view.handler is None:
        return f"{view.gate.kind:d} {view.name}"
    return f"{view.gate.kind:d}{json.dumps([view.handler, view.name], ensure_ascii=False)}"


def _parse_page_key(key: str) -> Gate:
    """Return the scope that a :func:`_page_key` names."""
    try:
        kind = GateKind(int(key[0]))
        if key[1] == " ":
            return Gate(kind, key[2:])
        handler, tenant = json.loads(key[1:])
        return Gate.for_tenant(check_label(tenant, "after"), handler=check_label(handler, "after"))
    except IndexError, InvalidInput, RecursionError, TypeError, ValueError:
        hint = "pass the previous page's 'next' value"
        raise InvalidInput("invalid cursor for this list", param="after", hint=hint) from None


class Limits:
    """Manage limits at runtime. Available as ``app.limits``.

    Each change is recorded in the audit log and applies to all workers once the call returns. Methods block.

    ``configured`` holds the application's limits, which apply unless an operator overrides them. It identifies
    destinations by ID or name. A name applies separately to each webhook destination with that name in any tenant. It
    also applies to the job destination with that name, if jobs have used it or no webhook destination has the name.
    ``declared_rates`` has the rates of Celery's tasks, which apply where ``configured`` has no rate.
    """

    def __init__(
        self,
        ledger: Ledger,
        configured: Mapping[Gate, Limit] | None = None,
        declared_rates: Mapping[Gate, Rate | None] | None = None,
        application: str = DEFAULT_APPLICATION,
    ) -> None:
        self._ledger = ledger
        self._application = application
        self._configured = dict(configured or {})
        # An application that configures no limits must not remove those of another one on the ledger.
        self._own_scopes = declared_rates.keys() if declared_rates and configured is None else None
        for scope, rate in (declared_rates or {}).items():
            if rate is not None and (limit := self._configured.get(scope, Limit())).rate is None:
                self._configured[scope] = replace(limit, rate=rate)

    @operation(
        Role.VIEWER, "view limits", route=get("/limits", "list_limits", page_key=_page_key, page_reader="_list_page")
    )
    def list(self, *, actor: str = "library") -> builtins.list[LimitView]:
        """List the scopes that have a limit, a block, a pause, or a circuit breaker that is not closed.

        The list has the scopes named ``*``, but not the tenants and destinations that only inherit from them.
        """
        views = self._ledger.read_sync(lambda tx: limit_scopes.list_scopes(tx, self._ledger.estimate()))
        return sorted((view for view in views if view.in_force), key=lambda view: (view.gate.kind, view.handler or ""))

    def _list_page(self, after: str | None, limit: int, *, actor: str) -> builtins.list[LimitView]:
        """Return up to ``limit`` scopes that follow the API's cursor ``after``."""
        position, now = _parse_page_key(after) if after else None, self._ledger.estimate()

        def query(tx: Tx) -> list[LimitView]:
            views = limit_scopes.scopes_after(tx, now, position, limit)
            return list(islice((view for view in views if view.in_force), limit))

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view limits", route=get("/limits/closed", "list_closed_gates"))
    def list_blocked(self, *, actor: str = "library") -> builtins.list[BlockedScope]:
        """List the scopes that are blocked or whose circuit breaker has tripped, with explanations."""
        now = self._ledger.estimate()
        views = self._ledger.read_sync(lambda tx: limit_scopes.list_blocked(tx, now))
        texts = Insight(self._ledger).describe_blocks(views, now, actor=actor)
        return [BlockedScope(view.kind, view.name, text) for view, text in zip(views, texts, strict=True) if text]

    @operation(Role.OPERATOR, "set limits", route=post("/limits", "set_limit", removes_with="without", idempotent=True))
    def set(
        self,
        gate: Gate,
        *,
        reason: str | None = None,
        actor: str = "library",
        seen: Limit | ETag | None = None,
        **options: Unpack[LimitOptions],
    ) -> LimitView:
        """Update a scope's limits on all workers, and return the scope's new state.

        Omitted limits are kept. Removing the last one is the same as :meth:`clear`. The name ``*`` limits each tenant,
        or each webhook destination, separately.

        Changing the rate or burst refills the token bucket. A rate given without a burst uses its default burst.

        Args:
            gate: Scope to limit, such as a destination or tenant.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.
            seen: Expected current limit, to detect a concurrent change.
            **options: The limits to change, such as ``rate="10/s"``.

        Raises:
            Conflict: The current limit differs from ``seen``.
            InvalidInput: No field was given, the limit is not valid for this scope, or the name is a pattern.
            NotFound: ``gate`` names a customer's webhook destination. Use the destination's ID.
        """
        limit_scopes.validate_limit(gate, Limit())
        if not options:
            hint = "specify a rate, concurrency, weight, max_waiting or exempt"
            raise InvalidInput("nothing to set", param="limit", hint=hint)
        changes = _to_fields(options)

        def write(tx: Tx, now: int) -> LimitView:
            tx.rows(sql("limit_scopes_lock"))  # lock before reading, so that a concurrent change is not lost
            only_removes = all(value is None for value in options.values())
            scope = effective_scope(tx, actor, gate, is_stored=only_removes and _has_limit(tx, gate))
            before = current = limit_scopes.get_limit(tx, scope)
            check_etag(seen, before.etag, f"the limit on {scope}")
            if "rate" in changes:
                current = replace(current, burst=None, rate=None)
            if "max_waiting" in changes and changes["max_waiting"] is None:
                current = replace(current, when_full=WhenFull.REFUSE)
            new_limit = replace(current, **changes)
            if new_limit.empty and not before.empty:
                return limit_scopes.clear_limit(
                    tx, now, scope, actor=actor, reason=reason, configured=self._configured_by_id(tx, now)
                )
            if error := scope_names.pattern_error(tx, scope):
                raise error
            return limit_scopes.set_limit(tx, now, scope, new_limit, actor=actor, reason=reason)

        return self._ledger.transact_sync(write)

    @operation(Role.OPERATOR, "set limits", route=post("/limits/clear", "clear_limits"))
    def clear(
        self, gate: Gate, *, reason: str | None = None, actor: str = "library", seen: Limit | ETag | None = None
    ) -> LimitScope:
        """Remove a limit set by an operator and restore the configured limit, if any.

        Args:
            gate: Scope whose limit to remove.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.
            seen: Expected current limit, to detect a concurrent change.

        Raises:
            NotFound: The scope has no limit.
            Conflict: The limit comes from the configuration or differs from ``seen``.
        """
        limit_scopes.validate_limit(gate, Limit())

        def write(tx: Tx, now: int) -> LimitScope:
            scope = effective_scope(tx, actor, gate, is_stored=_has_limit(tx, gate))
            if seen is not None:
                tx.rows(sql("limit_scopes_lock"))
                if not (current := limit_scopes.get_limit(tx, scope)).empty:  # otherwise it is not found
                    check_etag(seen, current.etag, f"the limit on {scope}")
            configured = self._configured_by_id(tx, now)
            limit_scopes.clear_limit(tx, now, scope, actor=actor, reason=reason, configured=configured)
            return LimitScope.of(scope)

        return self._ledger.transact_sync(write)

    @operation(Role.OPERATOR, "set limits", route=post("/limits/unblock", "unblock"))
    def unblock(self, gate: Gate, *, reason: str, actor: str = "library") -> LimitScope:
        """Lift a block caused by a destination's responses, and close its circuit breaker.

        Args:
            gate: Scope to unblock.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.

        Raises:
            NotFound: The scope is not blocked and has no open circuit breaker.
        """
        limit_scopes.validate_limit(gate, Limit())

        def write(tx: Tx, now: int) -> LimitScope:
            row = limit_scopes.load_row(tx, gate)
            is_blocked = row is not None and (row.blocked_until > now or row.breaker != Breaker.CLOSED)
            scope = effective_scope(tx, actor, gate, is_stored=is_blocked)
            if not is_blocked:
                scope_names.refuse_limit_only_scope(tx, scope)
            breaker_closed = scope.kind is GateKind.DESTINATION and destination_state.close_breaker(tx, now, scope.name)
            limit_scopes.unblock(tx, now, scope, actor=actor, reason=reason, closed=breaker_closed)
            return LimitScope.of(scope)

        return self._ledger.transact_sync(write)

    @operation(Role.OPERATOR, "set limits")
    def apply(self, *, actor: str = "configuration") -> None:
        """Apply the configured limits, keeping operator overrides. Workers call this at startup."""

        def write(tx: Tx, now: int) -> Sequence[InvalidInput]:
            deployments.lock(tx, now)  # or this could remove the limits of an application that starts meanwhile
            limits = self._configured_by_id(tx, now)
            limit_scopes.apply_configured(tx, now, limits, actor=actor, only=self._own_scopes)
            return [error for scope in limits if (error := scope_names.pattern_error(tx, scope))]

        for error in self._ledger.transact_sync(write):
            _log.warning("%s; in the configuration, %s", error.message, error.hint)

    def _configured_by_id(self, tx: Tx, now: int) -> dict[Gate, Limit]:
        """Return all applications' limits, with the concurrency of internal destinations and job types as defaults."""
        limits = dict(self._resolve_names(tx))
        others = deployments.list_others(tx, now, self._application)
        # Only the newest count, or two applications that raise a limit together would keep each other's old value.
        newest = {entry.application: entry.names["limit"] for entry in others if "limit" in entry.names}
        for stored in newest.values():
            for scope, limit in Limits(self._ledger, _load_limits(stored))._resolve_names(tx).items():
                limits[scope] = limit.stricter(limits[scope]) if scope in limits else limit
        for scope, concurrency in service_limits.read_concurrency(tx).items():
            limit = limits.get(scope, Limit())
            if limit.concurrency is None:
                limits[scope] = replace(limit, concurrency=concurrency)
        return limits

    def _resolve_names(self, tx: Tx) -> dict[Gate, Limit]:
        """Resolve destination names in the configured limits to IDs. A limit set by ID overrides one set by name."""
        if not any(scope.kind is GateKind.DESTINATION for scope in self._configured):
            return self._configured
        ids_by_name: dict[str, list[str]] = {}
        for row in destinations.list_destinations(tx, None):
            if not is_id(row.name) and row.name != EACH:  # another destination's ID keeps its own limit
                ids_by_name.setdefault(row.name, []).append(row.destination_id)
        resolved_limits: dict[Gate, Limit] = {}
        for scope, limit in self._configured.items():
            if scope.kind is GateKind.DESTINATION and scope.name in ids_by_name:
                resolved_limits |= {
                    Gate(scope.kind, destination_id): limit for destination_id in ids_by_name[scope.name]
                }
        return resolved_limits | {
            scope: limit
            for scope, limit in self._configured.items()
            if scope.kind is not GateKind.DESTINATION
            or scope.name not in ids_by_name
            or scope_names.is_job_destination(tx, scope.name)
        }


def dump_limits(limits: Limits) -> dict[str, Any]:
    """Return the configured limits as JSON values, for the application's deployment."""
    return {
        f"{scope.kind.name} {scope.name}": {**asdict(limit), "rate": limit.rate and str(limit.rate)}
        for scope, limit in limits._configured.items()
    }


def _load_limits(stored: Mapping[str, Any]) -> dict[Gate, Limit]:
    limits = {}
    for scope, values in stored.items():
        kind, _, name = scope.partition(" ")
        parsed = {"rate": values["rate"] and Rate.parse(values["rate"]), "when_full": WhenFull(values["when_full"])}
        limits[Gate(GateKind[kind], name)] = Limit(**values | parsed)
    return limits


def list_overridden(tx: Tx, limits: Limits) -> list[Gate]:
    """Return the scopes whose configured limit an operator has overridden."""
    rows = load_rows(tx, limits._resolve_names(tx))
    return sorted(scope for scope, row in rows.items() if row.origin == limit_scopes.OPERATOR)


def read_limits(tx: Tx, limits: Limits) -> tuple[dict[Gate, Limit], Set[Gate]]:
    """Return the stored limits with the configured ones applied, and the scopes whose limit is the configured one."""
    rows = [row for row in list_rows(tx) if not row.limit.empty]
    stored = {row.gate: row.limit for row in rows}
    overrides = {row.gate: row.limit for row in rows if row.origin == limit_scopes.OPERATOR}
    configured = limits._resolve_names(tx)
    return stored | configured | overrides, configured.keys() - overrides.keys()


def _has_limit(tx: Tx, scope: Gate) -> bool:
    row = limit_scopes.load_row(tx, scope)
    return row is not None and row.origin is not None


def _to_fields(options: Mapping[str, Any]) -> dict[str, Any]:
    """Convert :class:`LimitOptions` to the fields of a :class:`Limit`, in which a removed limit has its default."""
    fields = {name: getattr(Limit(), name) if value is None else value for name, value in options.items()}
    if isinstance(fields.get("rate"), str):
        fields["rate"] = Rate.parse(fields["rate"])
    if isinstance(action := fields.get("when_full"), str):
        if action not in ("refuse", "flag"):
            raise InvalidInput("when_full must be refuse or flag", param="when_full")
        fields["when_full"] = WhenFull[action.upper()]
    return fields
