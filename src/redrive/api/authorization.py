"""The caller of a request, and the parameter types that identify tenants and their objects.

The services authorize every call (see :mod:`redrive.access`), so a view only has to pass ``actor=caller.actor``.
"""

from typing import Annotated, Any, Final

from redrive.api.requests import FieldFormat, field_doc, read_text
from redrive.domain.identity import from_text, to_text
from redrive.domain.values import check_label
from redrive.errors import InvalidInput
from redrive.wire.caller import Caller as Caller


def _parse_tenant(value: Any, param: str, caller: Caller) -> str | None:
    return None if value is None else check_label(value, param)


NAME_SCHEMA: Final = {"type": "string", "minLength": 1, "maxLength": 200}
Whose = Annotated[
    str | None,
    FieldFormat(NAME_SCHEMA, _parse_tenant),
    field_doc("Filter by tenant. Defaults to all tenants, or to the token's only tenant."),
]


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
