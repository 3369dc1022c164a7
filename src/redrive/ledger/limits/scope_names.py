"""Conversion between limit scopes and the names that users see and type.

A webhook destination's scope is stored under its unique ID. A job's destination is a free-form name, stored as given
and shared by all tenants. A webhook destination and a job destination can have the same name.
"""

import json
import shlex
from collections import Counter
from collections.abc import Collection, Iterable, Sequence

from redrive.domain.handlers import WEBHOOK
from redrive.domain.internal import NO_OWNER, destination_arguments
from redrive.domain.limits import EACH, Gate, GateKind
from redrive.domain.spelling import closest_name
from redrive.errors import InvalidInput, NotFound
from redrive.ledger.limits.stored_scopes import names_json
from redrive.ledger.statements import ALL_ROWS, sql
from redrive.ledger.tables import destinations, policy_times
from redrive.ledger.tx import Row, Tx


class ScopeFormatter:
    """A formatter of limit scopes and destinations for messages and commands. Lookups are cached.

    Without ``qualifies``, a name does not reveal that another tenant uses it too.
    """

    def __init__(self, tx: Tx, *, qualifies: bool = True) -> None:
        self._tx = tx
        self._qualifies = qualifies
        self._cache: dict[str, tuple[str, str, bool, str | None] | None] = {}

    def load(self, scopes: Iterable[Gate]) -> None:
        """Look up the destinations among ``scopes`` in one query."""
        names = [scope.name for scope in scopes if scope.kind is GateKind.DESTINATION and scope.name not in self._cache]
        rows = self._tx.rows(sql("why_destinations"), (json.dumps(names),)) if names else []
        self._cache |= dict.fromkeys(names) | {row[0]: row[1:] for row in rows}

    def _find(self, name: str) -> tuple[str, str, bool, str | None] | None:
        """Return a registered destination's tenant, name, whether another tenant uses that name, and credential."""
        self.load([Gate(GateKind.DESTINATION, name)])
        return self._cache[name]

    def credential(self, name: str) -> str | None:
        """Return a destination's credential scope, or None if it has none or is not registered."""
        return None if (row := self._find(name)) is None else row[3]

    def destination(self, name: str) -> str:
        """Return a display name: ``orders``, or ``orders of tenant acme`` if ambiguous. Job destinations are as is."""
        row = self._find(name)
        if row is None:
            return name
        return f"{row[1]} of tenant {row[0]}" if row[0] and row[2] and self._qualifies else row[1]

    def gate(self, scope: Gate) -> str:
        """Return a scope's display name, such as ``destination orders`` or ``everything``."""
        if scope.kind is GateKind.DESTINATION:
            return f"destination {self.destination(scope.name)}"
        return f"credential scope {scope.name}" if scope.kind is GateKind.CREDENTIAL else str(scope)

    def is_job_destination(self, scope: Gate) -> bool:
        """Return whether a scope is a destination that jobs name, instead of a registered one."""
        return scope.kind is GateKind.DESTINATION and not scope.is_template and self._find(scope.name) is None

    def distinct_scope(self, scope: Gate) -> str:
        """Return :meth:`gate`, and mark a job destination that shares its name with a webhook destination."""
        if (
            self.is_job_destination(scope)
            and self._qualifies
            and self._tx.rows(sql("destinations_named"), (scope.name,))
        ):
            return f"{self.gate(scope)} (job destination)"
        return self.gate(scope)

    def owner(self, scope: Gate) -> str | None:
        """Return the tenant that owns a scope, or None if tenants share it."""
        if scope.kind is GateKind.TENANT:
            return None if scope.is_template else scope.subject
        row = self._find(scope.name) if scope.kind is GateKind.DESTINATION else None
        return None if row is None else row[0] or None

    def exact_options(self, scope: Gate) -> str:
        """Return :meth:`options` for a command that could mistake a job destination for a webhook destination."""
        return self.options(scope) + (" --as-is" if self.is_job_destination(scope) else "")

    def options(self, scope: Gate) -> str:
        """Return the CLI options that select a scope, such as ``--destination orders --tenant acme``."""
        if scope.kind is GateKind.ALL:
            return "--all"
        if scope.handler is not None:
            return f"--handler {shlex.quote(scope.handler)} --tenant {shlex.quote(scope.subject)}"
        row = self._find(scope.name) if scope.kind is GateKind.DESTINATION else None
        if row is not None:
            return f"--destination {destination_arguments(row[1], row[0])}"
        return f"--{scope.kind.label} {shlex.quote(scope.name)}"


def destination_labels(
    tx: Tx, tenants: Collection[str] | None = None, ids: Collection[str] | None = None
) -> dict[str, str]:
    """Map destination scope names to unambiguous labels, for the ``tenants`` and ``ids`` that the caller may see.

    A label includes the tenant if several tenants use the name, and marks a job destination that shares its name with a
    webhook destination. Names that are not in the result need no label.
    """
    if tenants is None:
        rows = tx.rows(sql("destination_names"))
    else:
        rows = [row[:3] for tenant in {*tenants, NO_OWNER} for row in destinations.list_destinations(tx, tenant)]
    return _to_labels([row for row in rows if ids is None or row[0] in ids])


def find_labels(tx: Tx, tenants: Collection[str] | None, names: Iterable[str]) -> dict[str, str]:
    """Return the :func:`destination_labels` of at least ``names``, without reading every tenant's destinations."""
    if tenants is not None:
        return destination_labels(tx, tenants)
    ids = [found_id for (found_id,) in tx.rows(sql("destination_namesakes"), (names_json(names),)) if found_id]
    return _to_labels([row[:3] for row in destinations.find_many(tx, ids)])


def _to_labels(rows: Sequence[Row]) -> dict[str, str]:
    """Label destinations, given their IDs, tenants and names."""
    name_counts = Counter(name for _, _, name in rows)
    labels_by_name = {name: f"{name} (job destination)" for name in name_counts}
    for destination_id, tenant, name in rows:
        is_unambiguous = (tenant == NO_OWNER or name_counts[name] == 1) and not name.startswith("dst_")
        labels_by_name[destination_id] = name if is_unambiguous else f"{name} of tenant {tenant}"
    return labels_by_name


def display_name(tx: Tx, scope: Gate) -> str:
    """Return the display name of one limit scope, such as ``destination acme``."""
    return ScopeFormatter(tx).gate(scope)


def unknown_name_error(tx: Tx, *, destination: str | None, handler: str | None, tenant: str | None) -> NotFound | None:
    """Explain an empty search result: return an error for the first unknown name, with a spelling suggestion.

    Returns None if all names are known. ``destination`` is a webhook destination's ID or a job destination's name.
    """
    for kind, name in ((GateKind.DESTINATION, destination), (GateKind.HANDLER, handler), (GateKind.TENANT, tenant)):
        if not name or is_known_name(tx, Gate(kind, name)):
            continue
        kind_text, owner = kind.label, None
        if kind is GateKind.DESTINATION:
            kind_text, owner = f"registered destination{f' of tenant {tenant!r}' if tenant else ''}", tenant
        suggestion = suggest_name(tx, Gate(kind, name), owner)
        hint = None if suggestion is None else f"did you mean {suggestion}?"
        return NotFound(f"no {kind_text} is called {name!r}", param=kind.label, hint=hint)
    return None


def is_known_name(tx: Tx, scope: Gate) -> bool:
    """Return whether a handler, tenant or other limit scope is named by any delivery, destination, worker or limit."""
    if scope in (Gate(GateKind.ALL), Gate(GateKind.HANDLER, WEBHOOK)):
        return True
    if scope.kind is GateKind.DESTINATION and destinations.find(tx, scope.name) is not None:
        return True
    if tx.rows(sql("limit_scope_seen"), (int(scope.kind), scope.name))[0][0]:
        return True
    if scope.kind is GateKind.DESTINATION:
        return policy_times.read_time(tx, scope.name, "registered") is not None
    return scope.kind is GateKind.HANDLER and scope.name in waiting_handlers(tx)


def refuse_limit_only_scope(tx: Tx, scope: Gate) -> None:
    """Raise :class:`InvalidInput` for a scope that can have a limit, but cannot be paused, unblocked or explained.

    The name ``*`` is accepted if deliveries have it, and then means only those deliveries.
    """
    if scope.handler is not None:
        hint = "select either the handler or the tenant"
        raise InvalidInput(f"{scope} can only have limits", param="gate", hint=hint)
    kind = scope.kind.label
    statement = "tenant_has_delivery" if scope.kind is GateKind.TENANT else "destination_has_delivery"
    if scope.is_template and not tx.rows(sql(statement), (scope.name,)):
        wider_scope = "everything" if scope.kind is GateKind.TENANT else f"the handler {WEBHOOK}"
        hint = f"name one {kind}, or select {wider_scope}"
        raise InvalidInput(f"* stands for each {kind} only when you set or clear a limit", param="gate", hint=hint)


def pattern_error(tx: Tx, scope: Gate) -> InvalidInput | None:
    """Return the error for a limit whose ``*`` is neither a wildcard nor part of a name that is in use."""
    if EACH in (scope.name if scope.kind is GateKind.HANDLER else scope.handler or ""):
        param, hint = "handler", "name each handler, or limit all handlers together for a tenant or for everything"
    elif EACH in scope.subject and not scope.is_template:
        if tx.rows(sql("limit_scope_name_in_use"), (int(scope.kind), scope.subject))[0][0]:
            return None
        param, hint = scope.kind.label, "use an exact name, or * alone for each tenant or each webhook destination"
    else:
        return None
    return InvalidInput(f"the limit on {scope} matches nothing, because * is no wildcard there", param=param, hint=hint)


def register_policy(tx: Tx, now: int, policy: str) -> None:
    """Make a cleanup policy's name known as a destination, and lock that record until the transaction ends."""
    policy_times.set_time(tx, policy, "registered", now)


def is_job_destination(tx: Tx, name: str) -> bool:
    """Return whether any job in the ledger has a destination with this name."""
    return bool(tx.rows(sql("destination_has_delivery"), (name,)))


def list_tenants(tx: Tx) -> list[str]:
    """Return the names of the tenants that the ledger knows, including at most 10,000 taken from deliveries."""
    return [row[0] for row in tx.rows(sql("limit_scope_names"), (int(GateKind.TENANT),))]


def waiting_handlers(tx: Tx) -> set[str]:
    """Return the handlers with waiting deliveries, including handlers that no worker has ever registered."""
    return {tx.rows(sql("route_name"), (route,))[0][0] for (route,) in tx.rows(sql("routes_waiting"), (ALL_ROWS,))}


def suggest_name(tx: Tx, scope: Gate, tenant: str | None = None) -> str | None:
    """Return the most similar known name of the same kind. With ``tenant``, search only that tenant's destinations."""
    if tenant is not None:
        known_names = [row.name for row in destinations.list_destinations(tx, tenant)]
    else:
        known_names = [row[0] for row in tx.rows(sql("limit_scope_names"), (int(scope.kind),))]
        known_names += waiting_handlers(tx) if scope.kind is GateKind.HANDLER else []
    known_names = [name for name in known_names if not name.startswith("dst_")]
    full_names = (name for name in known_names if name.endswith(f".{scope.name}"))  # a task's name includes its module
    return next(full_names, None) or closest_name(scope.name, known_names)
