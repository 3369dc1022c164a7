"""The caller of a request, and the parameter types that identify tenants and their objects.

The services authorize every call (see :mod:`redrive.access`), so a view only has to pass ``actor=caller.actor``.
Publishing and enqueuing take no actor, so their parameter types below consult the same lookups.
"""

import contextlib
from collections.abc import Iterator
from typing import Annotated, Any, Final

from redrive.access import lookup
from redrive.api.requests import FieldFormat, field_doc, read_text
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.identity import from_text, to_text
from redrive.domain.values import check_label, tenant_name
from redrive.errors import Forbidden, InvalidInput
from redrive.wire.caller import Caller as Caller


@contextlib.contextmanager
def _errors_for_param(param: str) -> Iterator[None]:
    """Attribute a lookup's error to a request parameter."""
    try:
        yield
    except (Forbidden, InvalidInput) as exc:
        exc.param = param
        raise


def _parse_tenant(value: Any, param: str, caller: Caller) -> str | None:
    return None if value is None else check_label(value, param)


def _parse_owner(value: Any, param: str, caller: Caller) -> str:
    """Return the tenant that will own a new resource."""
    with _errors_for_param(param):
        return lookup.resolve_owner(caller.actor, _parse_tenant(value, param, caller) or DEFAULT_TENANT)


def _default_batch_owner(caller: Caller) -> str:
    """Return ``DEFAULT_TENANT``, which marks an omitted tenant, unless the token supplies the batch's tenant."""
    owner = _parse_owner(None, "tenant", caller)
    return DEFAULT_TENANT if caller.explicit_tenant(owner) == "default" else owner


def _parse_destination_owner(value: Any, param: str, caller: Caller) -> str:
    """Return the tenant in which to look up a destination's name, or ``DEFAULT_TENANT`` if the request names none."""
    return caller.explicit_tenant(_parse_tenant(value, param, caller)) or DEFAULT_TENANT


NAME_SCHEMA: Final = {"type": "string", "minLength": 1, "maxLength": 200}
Whose = Annotated[
    str | None,
    FieldFormat(NAME_SCHEMA, _parse_tenant),
    field_doc("Filter by tenant. Defaults to all tenants, or to the token's only tenant."),
]
Owner = Annotated[
    str,
    FieldFormat(NAME_SCHEMA, _parse_owner, lambda caller: _parse_owner(None, "tenant", caller)),
    field_doc("Owning tenant. Defaults to the token's only tenant, or else to `default`."),
]
BatchOwner = Annotated[
    str,
    FieldFormat(NAME_SCHEMA, _parse_owner, _default_batch_owner),
    field_doc("Owning tenant. Defaults to the token's only tenant, or else to `default`."),
]
JobOwner = Annotated[
    str,
    FieldFormat(
        {"oneOf": [NAME_SCHEMA, {"type": "integer"}]},
        lambda value, param, caller: _parse_owner(tenant_name(value), param, caller),
        lambda caller: _parse_owner(None, "tenant", caller),
    ),
    field_doc("Owning tenant. An integer means its decimal text. Defaults to the token's only tenant, or `default`."),
]
DestinationOwner = Annotated[
    str,
    FieldFormat(NAME_SCHEMA, _parse_destination_owner, lambda caller: DEFAULT_TENANT),
    field_doc(
        "Tenant that owns the destination. Without it, a name belongs to the tenant `default`. For a token with one "
        "tenant, `default` means that tenant."
    ),
]


def _parse_event_type(value: Any, param: str, caller: Caller) -> str:
    with _errors_for_param(param):
        return lookup.event_type(caller.actor, read_text(value, param, caller))


EventType = Annotated[str, FieldFormat({"type": "string"}, _parse_event_type)]


def _parse_job_destination(value: Any, param: str, caller: Caller) -> str:
    """Parse a job's destination.

    Tenant-restricted callers may not name a webhook destination, because the job's failures would count against it.
    """
    text = read_text(value, param, caller)
    if caller.actor.tenants is not None and text.startswith("dst_"):
        raise Forbidden("a tenant-restricted caller cannot use a webhook destination ID for a job", param=param)
    return text


Towards = Annotated[str, FieldFormat({"type": "string"}, _parse_job_destination)]


def _id_parser(prefix: str) -> FieldFormat:
    """Build the parser of an ID with this prefix."""

    def read(value: Any, param: str, caller: Caller) -> str:
        text = read_text(value, param, caller)
        try:
            return to_text(prefix, from_text(prefix, text))
        except InvalidInput as exc:
            raise InvalidInput(f"{param}: {exc.message}", param=param) from None

    return FieldFormat({"type": "string", "pattern": f"^{prefix}_[0-9A-Za-z]{{26}}$"}, read)


DeliveryId = Annotated[str, _id_parser("dlv"), field_doc("Delivery ID.")]
ReplayId = Annotated[str, _id_parser("rdr"), field_doc("Replay ID.")]
_DESTINATION_ID: Final = _id_parser("dst")


def _parse_destination(value: Any, param: str, caller: Caller) -> Any:
    text = read_text(value, param, caller)
    return text.removeprefix("name:") if text.startswith("name:") else _DESTINATION_ID.read(text, param, caller)


DestinationName = Annotated[
    str,
    FieldFormat({"type": "string"}, _parse_destination),
    field_doc("Destination ID, or `name:` followed by the destination's name."),
]
