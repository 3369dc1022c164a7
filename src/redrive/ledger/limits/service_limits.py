"""The concurrency limits of internal destinations and their job types. Operators and ``[limits]`` override them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from redrive.domain.event_filter import filter_matches
from redrive.domain.gates import Gate, GateKind, Limit
from redrive.domain.internal import DEFAULT_CONCURRENCY, NO_OWNER, delivery_handler
from redrive.ledger.base import Ledger
from redrive.ledger.limits import gates
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations, event_type_uses
from redrive.ledger.tx import Tx


def read_concurrency(tx: Tx) -> dict[Gate, int]:
    """Return the concurrency of each internal destination, and of each limited job type that is named or was used."""
    limits: dict[Gate, int] = {}
    for row in destinations.list_destinations(tx, NO_OWNER):
        if row.removed:
            continue
        service = row.service
        limits[Gate(GateKind.DESTINATION, row.destination_id)] = service.concurrency if service else DEFAULT_CONCURRENCY
        if service is None:
            continue
        filters = destinations.filters_of(tx, row.destination_id)
        named = [rule.pattern for rule in service.types if "*" not in rule.pattern]
        for event_type in (*named, *event_type_uses.list_types(tx, filters, as_jobs=True, include_addressed=True)):
            is_subscribed = any(filter_matches(text, event_type) for text in filters)
            if is_subscribed and (concurrency := service.concurrency_of(event_type)):
                gate = Gate(GateKind.HANDLER, delivery_handler(NO_OWNER, event_type))
                limits[gate] = min(concurrency, limits.get(gate, concurrency))
    return limits


def update_limits(tx: Tx, now: int, previous: Mapping[Gate, int]) -> None:
    """Set the missing limits, and replace those that are ``previous`` results of :func:`read_concurrency`."""
    tx.rows(sql("gates_lock"))
    changes = _changes(tx, previous)
    gates.lock_rows(tx, changes.keys())
    for gate, limit in changes.items():
        gates.set_limit(tx, now, gate, limit, actor=gates.CONFIGURATION, origin=gates.CONFIGURATION)


def limit_new_types(ledger: Ledger) -> None:
    """Limit the job types that were first published after their pattern was declared. Blocks."""
    if any(gate.kind is GateKind.HANDLER for gate in ledger.read_sync(lambda tx: _changes(tx, {}))):
        ledger.transact_sync(lambda tx, now: update_limits(tx, now, {}))


def _changes(tx: Tx, previous: Mapping[Gate, int]) -> dict[Gate, Limit]:
    wanted = read_concurrency(tx)
    scopes = {*previous, *wanted}
    stored = {view.gate: view for view in gates.find_many(tx, 0, scopes)}
    changes = {}
    for gate in sorted(scopes):
        limit, origin = (stored[gate].limit, stored[gate].origin) if gate in stored else (Limit(), None)
        is_overridden = origin == gates.OPERATOR or limit.concurrency not in (None, previous.get(gate))
        if not is_overridden and limit.concurrency != wanted.get(gate):
            changes[gate] = replace(limit, concurrency=wanted.get(gate))
    return changes
