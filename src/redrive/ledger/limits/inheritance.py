"""Limits that each tenant or webhook destination inherits from a template, which is a scope named ``*``.

A claim that meets a covered flow inserts an *inherited row*: a copy of those of the template's limits that the scope
does not set itself. Claims then enforce it as any other row. It is a separate row from the scope's own, so a weight,
pause, block or adaptive rate cannot affect it. Workers delete it once it has no running attempt and a full bucket.

Each running attempt holds a permit of every inherited concurrency limit that covers it, so a missing row is unused.
Claims maintain this for new attempts, and :func:`refresh` for those that are running when a limit changes.

``postgres/functions/claim_inheritance.sql`` inserts the rows on PostgreSQL. All functions run in the caller's
transaction.
"""

import json
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from redrive.domain.limits import Gate, GateKind, Limit, inheriting_scopes
from redrive.ledger.limits.stored_scopes import ADAPTIVE, INHERITED, StoredScope, list_rows, load_rows, pace_params
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

_PREFIX: Final = "\x1e"
"""Precedes a scope's name in the name of its inherited row. A scope's name cannot begin with a control character."""
_NO_LIMIT: Final = Limit()
_BLANK_ROW: Final = StoredScope._make([None] * len(StoredScope._fields))._replace(
    number=0, tat_ns=0, weight=1, when_full=0, blocked_until=0, paused_until=0, breaker=0, breaker_until=0, in_use=0
)


def inherited_key(scope: Gate) -> Gate:
    """Return the key of the row that holds a scope's inherited limits."""
    return Gate(scope.kind, _PREFIX + scope.name)


def scope_of(key: Gate) -> Gate:
    """Return the scope whose own or inherited limits a row holds."""
    return Gate(key.kind, key.name.removeprefix(_PREFIX))


def list_templates(tx: Tx) -> list[Gate]:
    """Return the templates that have a row."""
    scopes = (Gate(GateKind(kind), name) for kind, name in tx.rows(sql("limit_scope_templates")))
    return [scope for scope in scopes if scope.is_template]


def create_missing(tx: Tx, scopes: Collection[Gate]) -> None:
    """Insert the inherited rows that these scopes lack. On PostgreSQL, the caller must hold ``limit_scopes_lock``."""
    existing = load_rows(tx, [inherited_key(scope) for scope in scopes])
    _store(tx, [scope for scope in scopes if inherited_key(scope) not in existing])


def refresh(tx: Tx, changed: Gate) -> None:
    """Update the inherited rows after a template or named scope changes. The caller must hold ``limit_scopes_lock``."""
    if changed.is_template:
        scopes = {scope_of(row.gate) for row in list_rows(tx, kind=changed.kind, origin=INHERITED)}
        scopes = {scope for scope in scopes if scope.template == changed}
    elif changed.template and changed.template in (rows := load_rows(tx, [changed.template, inherited_key(changed)])):
        scopes = {changed} if inherited_key(changed) in rows else set()
    else:
        return
    leases = defaultdict(list)
    for seq, fence, *names in tx.rows(sql("leases_with_names")):
        for scope, template in inheriting_scopes(*names).items():
            if changed in (scope, template):
                leases[scope].append((seq, fence))
    limits = _store(tx, scopes | leases.keys())
    permits = [
        (int(scope.kind), inherited_key(scope).name, *lease)
        for scope in leases
        if limits[scope].concurrency is not None
        for lease in leases[scope]
    ]
    if permits:
        tx.many(sql("permit_grant"), permits)


def _store(tx: Tx, scopes: Collection[Gate]) -> dict[Gate, Limit]:
    """Write the inherited rows of these scopes, and return their limits."""
    rows = load_rows(tx, {*scopes, *filter(None, (scope.template for scope in scopes))})
    stored_limits: dict[Gate | None, Limit] = {limit_scope: row.limit for limit_scope, row in rows.items()}
    limits = {
        scope: stored_limits.get(scope, _NO_LIMIT).inherited_from(stored_limits.get(scope.template, _NO_LIMIT))
        for scope in sorted(scopes)
    }
    if limits:
        tx.many(sql("inherited_set"), [pace_params(inherited_key(scope), limit) for scope, limit in limits.items()])
    return limits


def combine(
    tx: Tx, scopes: Collection[Gate], rows: Mapping[Gate, StoredScope], *, only_stored: bool = False
) -> Iterator[tuple[StoredScope, tuple[str, ...]]]:
    """Yield a row with the own and inherited limits of each scope that has any, and the names of the inherited ones.

    ``rows`` must include the scopes' templates. ``only_stored`` omits the scopes that have neither kind of row.
    """
    templates = {limit_scope: row.limit for limit_scope, row in rows.items() if limit_scope.is_template}
    covered = _find_covered(tx, scopes, templates) if templates else {}
    inherited_rows = load_rows(tx, [inherited_key(scope) for scope in covered])
    for scope in scopes:
        own, usage = rows.get(scope), inherited_rows.get(inherited_key(scope)) if scope in covered else None
        if scope in covered and (own or usage or not only_stored):
            limit = (own.limit if own else _NO_LIMIT).inherited_from(covered[scope])
            blank = _BLANK_ROW._replace(kind=int(scope.kind), name=scope.name)
            row, inherited = _add_inherited(own or blank, limit, usage or blank)
            if own or inherited:
                yield row, inherited
        elif own:
            yield own, ()


def _find_covered(tx: Tx, scopes: Collection[Gate], templates: Mapping[Gate, Limit]) -> dict[Gate, Limit]:
    """Map the scopes that one of the templates covers to its limits."""
    covered = {scope: templates[template] for scope in scopes if (template := scope.template) in templates and template}
    names = [scope.name for scope in covered if scope.kind is GateKind.DESTINATION]
    rows = tx.rows(sql("failures_destination_names"), (json.dumps(names),)) if names else []
    webhooks = {destination_id for destination_id, owner, _ in rows if owner}
    return {scope: limit for scope, limit in covered.items() if scope.kind is GateKind.TENANT or scope.name in webhooks}


def _add_inherited(own: StoredScope, limit: Limit, usage: StoredScope) -> tuple[StoredScope, tuple[str, ...]]:
    """Add the inherited ``limit``, and the ``usage`` of its row, to a scope's own row."""
    columns: dict[str, Any] = {}
    rate = limit.rate
    # An adaptive rate applies in addition, so show the lower of the two.
    if rate and not (own.origin == ADAPTIVE and (own.interval_ns or 0) > rate.interval_ns):
        columns |= {"tokens": rate.tokens, "per_us": rate.per_us, "interval_ns": rate.interval_ns}
        columns |= {"burst": limit.burst, "tat_ns": usage.tat_ns}
    if limit.concurrency is not None:
        columns |= {"concurrency": limit.concurrency, "in_use": usage.in_use}
    if limit.max_waiting is not None:
        columns |= {"max_waiting": limit.max_waiting, "when_full": int(limit.when_full)}
    fields = {"tokens": "rate", "concurrency": "concurrency", "max_waiting": "max_waiting"}
    inherited = tuple(field for column, field in fields.items() if column in columns)
    return own._replace(origin=own.origin or (INHERITED if inherited else None), **columns), inherited
