"""Authorization for all API routes.

Each route requires a role. A tenant-restricted caller may use only routes that identify a tenant through one of the
parameter types below. Parsing such a parameter returns 403 or 404 for another tenant's data. New routes are therefore
closed to restricted callers by default, and views receive only authorized values. Event type restrictions work the same
way.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Annotated, Any, Final, TypeVar

from redrive.api.requests import Kind, read_text, says
from redrive.domain.actor import Actor, Role
from redrive.domain.gates import Gate, GateKind
from redrive.domain.identity import from_text, to_text
from redrive.domain.values import check_label
from redrive.errors import Forbidden, InvalidInput, NotFound

if TYPE_CHECKING:
    from redrive.app import Redrive

T = TypeVar("T")


class Caller:
    """The context of an authenticated request.

    Attributes:
        actor: The authenticated user.
        app: The application, set up to record this user as the producer of new deliveries.
        if_match: Value of the If-Match header, if any.
        names_tenant: Whether the request names a tenant explicitly, rather than inheriting the token's only tenant.
    """

    __slots__ = ("actor", "app", "if_match", "names_tenant")

    def __init__(self, app: Redrive, actor: Actor, if_match: str | None = None) -> None:
        self.app = app
        self.actor = actor
        self.if_match = if_match
        self.names_tenant = False

    @property
    def now(self) -> int:
        """Ledger time, in microseconds."""
        return self.app.ledger.estimate()


def admit(caller: Caller, least: Role, *, of_tenants: bool, of_events: bool) -> None:
    """Raise :class:`Forbidden` unless the caller's role, tenants and event types permit the route."""
    actor = caller.actor
    if actor.role < least:
        raise Forbidden(
            f"{actor.role.person} cannot use this endpoint", param="actor", hint=f"this requires the {least.label} role"
        )
    if actor.tenants is not None and not of_tenants:
        raise Forbidden(
            f"this endpoint requires access to all tenants; {actor} is limited to {_own(actor)}", param="actor"
        )
    if actor.event_types is not None and not of_events:
        raise Forbidden(
            f"this endpoint requires access to all event types; {actor} is limited to {_types(actor)}", param="actor"
        )


def _own(actor: Actor) -> str:
    return ", ".join(sorted(actor.tenants or ()))


def _types(actor: Actor) -> str:
    return ", ".join(sorted(actor.event_types or ()))


def _tenant(value: Any, where: str, caller: Caller) -> str | None:
    """Return the request's tenant, or None for all tenants if the caller is unrestricted."""
    own = caller.actor.tenants
    if value is None:
        if own is not None and len(own) != 1:
            raise InvalidInput(
                "tenant is required because you have access to several tenants",
                param=where,
                hint=f"one of: {_own(caller.actor)}",
            )
        return None if own is None else next(iter(own))
    tenant = check_label(value, where)
    if own is not None and tenant not in own:
        raise Forbidden(f"{caller.actor} may only access these tenants: {_own(caller.actor)}", param=where)
    caller.names_tenant = True
    return tenant


def _owner(value: Any, where: str, caller: Caller) -> str:
    """Return the tenant that will own a new resource."""
    return _tenant(value, where, caller) or "default"


_NAME: Final = {"type": "string", "minLength": 1, "maxLength": 200}
Whose = Annotated[
    str | None,
    Kind(_NAME, _tenant, lambda caller: _tenant(None, "tenant", caller), of_tenants=True),
    says("Filter by tenant. Defaults to all tenants, or to the token's only tenant."),
]
Owner = Annotated[
    str,
    Kind(_NAME, _owner, lambda caller: _owner(None, "tenant", caller), of_tenants=True),
    says("Owning tenant. Defaults to the token's only tenant, or to `default` for an unrestricted token."),
]


def _event_type(value: Any, where: str, caller: Caller) -> str:
    text = read_text(value, where, caller)
    if not caller.actor.may_publish(text):
        raise Forbidden(f"{caller.actor} may only access these event types: {_types(caller.actor)}", param=where)
    return text


EventType = Annotated[str, Kind({"type": "string"}, _event_type, of_events=True)]


def _job_destination(value: Any, where: str, caller: Caller) -> str:
    """Parse a job's destination.

    Tenant-restricted callers may not name a webhook destination, because the job's failures would count against it.
    """
    text = read_text(value, where, caller)
    if caller.actor.tenants is not None and text.startswith("dst_"):
        raise Forbidden("a tenant-restricted caller cannot use a webhook destination ID for a job", param=where)
    return text


Towards = Annotated[str, Kind({"type": "string"}, _job_destination)]


def _known(prefix: str, what: str, look: Callable[[Caller, str], object], *, of_events: bool = False) -> Kind:
    """Build the parser for a tenant-owned resource's ID. ``look`` raises NotFound for other tenants' resources."""

    def read(value: Any, where: str, caller: Caller) -> str:
        text = read_text(value, where, caller)
        try:
            found = to_text(prefix, from_text(prefix, text))
        except InvalidInput as exc:
            raise InvalidInput(f"{where}: {exc.message}", param=where) from None
        if not caller.actor.sees_all:
            try:
                look(caller, found)
            except NotFound:
                raise NotFound(f"there is no {what} {found}", param=where) from None
        return found

    pattern = f"^{prefix}_[0-9A-Za-z]{{26}}$"
    return Kind({"type": "string", "pattern": pattern}, read, of_tenants=True, of_events=of_events)


def _destination(caller: Caller, one: str) -> None:
    if not caller.actor.may_touch(caller.app.destinations.get(one).tenant):
        raise NotFound("the destination belongs to another tenant")


_DELIVERY: Final = _known(
    "dlv", "delivery", lambda caller, one: caller.app.operations.show(one, actor=caller.actor), of_events=True
)
DeliveryId = Annotated[str, _DELIVERY, says("Delivery ID.")]
DestinationId = Annotated[str, _known("dst", "destination", _destination), says("Destination ID.")]
REDRIVE: Final = _known(
    "rdr", "replay", lambda caller, one: caller.app.plans.show(one, actor=caller.actor), of_events=True
)
RedriveId = Annotated[str, REDRIVE, says("Replay ID.")]


# Pause and limit scopes

_GATES: Final = {kind.label: kind for kind in GateKind}
_GATE: Final[Mapping[str, Any]] = {
    "type": "object",
    "properties": {"kind": {"type": "string", "enum": list(_GATES)}, "name": {"type": "string", "maxLength": 200}},
    "required": ["kind"],
    "additionalProperties": False,
}


def _gate(value: Any, where: str, caller: Caller) -> Gate:
    if not isinstance(value, dict) or value.get("kind") not in _GATES or not value.keys() <= {"kind", "name"}:
        raise InvalidInput(
            f"{where} must be an object with a kind and a name",
            param=where,
            hint='for example: {"kind": "tenant", "name": "acme"}',
        )
    kind, name = _GATES[value["kind"]], value.get("name", "")
    if kind is GateKind.ALL:
        if name != "":
            raise InvalidInput('omit name when kind is "all"', param=f"{where}.name")
        return Gate(kind)
    return Gate(kind, check_label(name, f"{where}.name"))


def _own_gate(value: Any, where: str, caller: Caller) -> Gate:
    """Parse a scope. A tenant-restricted caller may name only its own tenants and their webhook destinations."""
    gate, own = _gate(value, where, caller), caller.actor.tenants
    if own is None or (gate.kind is GateKind.TENANT and gate.name in own):
        return gate
    if gate.kind is GateKind.DESTINATION:
        found = caller.app.operations.naming.destinations()
        mine = [one for one, (tenant, name) in found.items() if tenant in own and gate.name in (one, name)]
        if len(mine) == 1:
            return Gate(gate.kind, mine[0])
        if not mine:
            raise NotFound("there is no such destination", param=f"{where}.name")
    raise Forbidden(f"{caller.actor} may only access these tenants: {_own(caller.actor)}", param=where)


AnyGate = Annotated[Gate, Kind(_GATE, _gate), says("Scope of the limit.")]
OwnGate = Annotated[Gate, Kind(_GATE, _own_gate, of_tenants=True), says("Scope of the pause.")]


def seen(caller: Caller, tenant: str | None, found: list[T], gate_of: Callable[[T], Gate]) -> list[T]:
    """Filter pauses or limits to those that apply globally, to ``tenant`` or to one of its destinations.

    A ``tenant`` of None means all tenants, limited to the destinations that receive the caller's event types.
    """
    if tenant is None and caller.actor.sees_all:
        return found
    registered = caller.app.operations.naming.destinations(caller.actor)
    mine = {one: whose for one, (whose, _) in registered.items() if tenant in (None, whose)}
    tenants = set(mine.values()) if tenant is None else {tenant}
    allowed = {GateKind.ALL: {""}, GateKind.TENANT: tenants, GateKind.DESTINATION: mine.keys()}
    return [one for one in found if gate_of(one).name in allowed.get(gate_of(one).kind, ())]
