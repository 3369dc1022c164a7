"""The concurrency limits of internal destinations and their job types. Operators and ``[limits]`` override them."""

from collections.abc import Mapping
from dataclasses import replace

from redrive.domain.event_filter import filter_matches
from redrive.domain.internal import DEFAULT_CONCURRENCY, NO_OWNER, delivery_handler
from redrive.domain.limits import Gate, GateKind, Limit
from redrive.domain.services import ServiceRules, with_service
from redrive.ledger.base import Ledger
from redrive.ledger.limits import limit_scopes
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
        for event_type in _known_types(tx, row.destination_id, service):
            if concurrency := service.concurrency_of(event_type):
                scope = Gate(GateKind.HANDLER, delivery_handler(NO_OWNER, event_type))
                limits[scope] = min(concurrency, limits.get(scope, concurrency))
    return limits


def update_limits(tx: Tx, now: int, previous: Mapping[Gate, int]) -> None:
    """Set the missing limits, and replace those that are ``previous`` results of :func:`read_concurrency`."""
    tx.rows(sql("limit_scopes_lock"))
    for destination_id in _recounted_settings(tx):
        tx.rows(sql("destination_lock"), (destination_id,))
    tx.many(sql("destination_settings_set"), list(_recounted_settings(tx).items()))
    changes = _changes(tx, previous)
    limit_scopes.lock_rows(tx, changes.keys())
    for scope, limit in changes.items():
        limit_scopes.set_limit(
            tx, now, scope, limit, actor=limit_scopes.CONFIGURATION, origin=limit_scopes.CONFIGURATION
        )


def limit_new_types(ledger: Ledger) -> None:
    """Limit the job types that were first published after their pattern was declared, and divide the shares. Blocks."""

    def is_needed(tx: Tx) -> bool:
        return bool(_recounted_settings(tx)) or any(scope.kind is GateKind.HANDLER for scope in _changes(tx, {}))

    def write(tx: Tx, now: int) -> None:
        tx.rows(sql("limit_scopes_lock"))
        update_limits(tx, now, read_concurrency(tx))

    if ledger.read_sync(is_needed):
        ledger.transact_sync(write)


def long_types(tx: Tx, destination_id: str, service: ServiceRules) -> list[str]:
    """Return a service's known types that have a rule with a long timeout."""
    return [
        name for name in _known_types(tx, destination_id, service) if service.rule_for(name) and service.is_long(name)
    ]


def _known_types(tx: Tx, destination_id: str, service: ServiceRules) -> list[str]:
    filters = destinations.filters_of(tx, destination_id)
    named = [rule.pattern for rule in service.types if "*" not in rule.pattern]
    used = event_type_uses.list_types(tx, filters, as_jobs=True, include_addressed=True)
    return sorted(name for name in {*named, *used} if any(filter_matches(text, name) for text in filters))


def _recounted_settings(tx: Tx) -> dict[str, str]:
    """Return new settings for the services whose number of long types has changed.

    The number is stored so that the shares that were set from it can be told from the values in ``[limits]``.
    """
    settings = {}
    for row in destinations.list_destinations(tx, NO_OWNER):
        if (service := row.service) and not row.removed:
            count = len(long_types(tx, row.destination_id, service))
            if count != service.long_type_count:
                settings[row.destination_id] = with_service(row.settings, replace(service, long_type_count=count))
    return settings


def _changes(tx: Tx, previous: Mapping[Gate, int]) -> dict[Gate, Limit]:
    wanted = read_concurrency(tx)
    scopes = {*previous, *wanted}
    stored = {view.gate: view for view in limit_scopes.find_many(tx, 0, scopes)}
    changes = {}
    for scope in sorted(scopes):
        limit, origin = (stored[scope].limit, stored[scope].origin) if scope in stored else (Limit(), None)
        is_overridden = origin == limit_scopes.OPERATOR or limit.concurrency not in (None, previous.get(scope))
        if not is_overridden and limit.concurrency != wanted.get(scope):
            changes[scope] = replace(limit, concurrency=wanted.get(scope))
    return changes
