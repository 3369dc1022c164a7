"""Conversion between the names that operators type and limit scopes."""

from typing import Final, Unpack
from weakref import WeakKeyDictionary

from redrive.access import lookup
from redrive.access.declaration import BY_EVENT_TYPE, BY_TENANT, get, operation, post
from redrive.domain.actor import Role, has_limited_scope, is_unrestricted_actor, tenants_of
from redrive.domain.filters import ScopeOptions
from redrive.errors import Forbidden
from redrive.ledger.base import Ledger
from redrive.ledger.limits import scope_names
from redrive.ledger.queries.criteria import NO_DESTINATION, NO_DESTINATION_LABEL
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations as destinations_table
from redrive.ledger.tx import Tx
from redrive.operations.limits.scopes import ResolvedScopes, find_scopes, select_scope

_DESTINATION_CACHE: Final = WeakKeyDictionary[Ledger, tuple[int, dict[str, tuple[str, str]]]]()
"""Each ledger's registry revision, and its destinations at that revision."""


class Naming:
    """Resolve and display scope names. Methods block; in a coroutine, call them with ``asyncio.to_thread``."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def _all_destinations(self, tx: Tx) -> dict[str, tuple[str, str]]:
        """Map every destination's ID to (tenant, name). Most console pages need this, so it is cached by revision."""
        revision, cached = destinations_table.revision(tx), _DESTINATION_CACHE.get(self._ledger)
        if cached is None or cached[0] != revision:
            rows = tx.rows(sql("destination_names"))
            cached = _DESTINATION_CACHE[self._ledger] = revision, {row[0]: (row[1], row[2]) for row in rows}
        return cached[1]

    @operation(Role.VIEWER, "resolve limit scopes", BY_TENANT, post("/names/limit-scopes", "resolve_limit_scope"))
    def resolve(
        self, *, new_limit: bool = False, actor: str = "library", **options: Unpack[ScopeOptions]
    ) -> ResolvedScopes:
        """Find the limit scopes that names can mean, by the rules that ``pause`` uses.

        Args:
            new_limit: Return only the scope on which to set a limit, and check that its name is known.
            actor: User whose permissions apply.

        Raises:
            InvalidInput: The options do not select one scope, or several tenants have a destination with this name.
            NotFound: ``tenant`` has no destination with this name, or a new limit's destination is unknown.
        """
        if new_limit:
            if not is_unrestricted_actor(actor):  # the result would show which names other tenants use
                raise Forbidden(f"access to all tenants is required to set limits; {actor} is limited", param="actor")
            return self._ledger.read_sync(lambda tx: select_scope(tx, actor, options, is_limit=True))
        return self._ledger.read_sync(lambda tx: find_scopes(tx, actor, options))

    @operation(
        Role.VIEWER,
        "view destinations",
        BY_EVENT_TYPE,
        get("/names/check", "check_names", wrapper="NamesChecked.checked"),
    )
    def check_known(
        self,
        *,
        destination: str | None = None,
        handler: str | None = None,
        tenant: str | None = None,
        actor: str = "library",
    ) -> None:
        """Explain an empty search: raise :class:`NotFound`, with a suggestion, if a filter's name is unknown.

        Nothing is reported to a restricted actor, because that would reveal names outside its scope.
        """
        lookup.resolve_tenants(actor, tenant)
        if not is_unrestricted_actor(actor):
            return
        names = {"destination": destination, "handler": handler, "tenant": tenant}
        if error := self._ledger.read_sync(lambda tx: scope_names.unknown_name_error(tx, **names)):
            raise error

    @operation(
        Role.VIEWER,
        "view destinations",
        BY_EVENT_TYPE,
        get("/names/labels", "list_destination_labels", wrapper="DestinationLabels.labels"),
    )
    def labels(self, *, actor: str = "library") -> dict[str, str]:
        """Map destination IDs to unique display names, such as ``acme`` or ``acme of tenant one``."""
        ids = None if is_unrestricted_actor(actor) else self.destinations(actor=actor).keys()
        return self._ledger.read_sync(lambda tx: scope_names.destination_labels(tx, tenants_of(actor), ids))

    @operation(
        Role.VIEWER,
        "view destinations",
        BY_EVENT_TYPE,
        get("/names/destinations", "list_destination_names", wrapper="DestinationNames.names"),
    )
    def destinations(self, *, actor: str = "library") -> dict[str, tuple[str, str]]:
        """Map destination IDs to (tenant, name) for destinations within the actor's tenants and event types."""
        if not has_limited_scope(actor):
            return dict(self._ledger.read_sync(self._all_destinations))
        rows = self._ledger.read_sync(lambda tx: lookup.visible_destinations(tx, actor))
        return {row.destination_id: (row.tenant, row.name) for row in rows}

    @operation(Role.VIEWER, "view destinations", BY_EVENT_TYPE, composed=True)
    def destination_key(
        self, name: str, *, tenant: str | None = None, handler: str | None = None, actor: str = "library"
    ) -> str:
        """Convert a destination that a user entered to a filter value. ``-`` selects the jobs without one."""
        if name == NO_DESTINATION_LABEL:  # a response cannot distinguish this value from a missing one
            return NO_DESTINATION
        return self.find_destination(name, tenant=tenant, handler=handler, actor=actor)

    @operation(
        Role.VIEWER,
        "view destinations",
        BY_EVENT_TYPE,
        get("/names/destination", "find_destination", wrapper="FoundDestination.destination"),
    )
    def find_destination(
        self, name: str, *, tenant: str | None = None, handler: str | None = None, actor: str = "library"
    ) -> str:
        """Return the ID of the webhook destination that a filter's name selects, or else the name itself.

        Args:
            name: Name or ID of a destination.
            tenant: Tenant that the filters select.
            handler: Handler that the filters select.
            actor: User whose permissions apply.

        Raises:
            InvalidInput: Several destinations have this name, and ``tenant`` and ``handler`` do not select one.
        """
        return self._ledger.read_sync(lambda tx: lookup.destination_key(tx, actor, name, tenant, handler))
