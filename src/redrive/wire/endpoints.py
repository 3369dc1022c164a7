"""The REST parameters of ``app.endpoints(tenant)``. Its methods validate the values, in a customer's terms."""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from typing import Annotated, Any, Final

from pydantic import Field

from redrive.access import lookup
from redrive.access.request import RequestField
from redrive.domain.identity import is_id, to_text
from redrive.domain.values import long_duration_us
from redrive.errors import InvalidInput
from redrive.wire.caller import Caller
from redrive.wire.forms import FormFinder, JsonField, ValueForm
from redrive.wire.keys import KEY_TYPE
from redrive.wire.values import Duration, JsonType, Label, Text

TENANT_FIELD: Final = JsonField(
    Label, "Tenant that owns the endpoints. Required unless the token has exactly one tenant."
)
"""The parameter that selects the service, rather than being an argument of its method."""
_UNUSED_DELIVERY_ID: Final = to_text("dlv", bytes(16))


def read_tenant(sent: Mapping[str, Any], caller: Caller) -> str:
    """Return the tenant that a request names, or else the caller's only tenant."""
    tenant = lookup.only_tenant(caller.actor, caller.explicit_tenant(sent.get("tenant")))
    if tenant is None:
        raise InvalidInput("tenant is required because you have access to all tenants", param="tenant")
    return tenant


class _IdForm:
    """An ID in a path. Other text could select another route, so it is sent as an ID that nothing has."""

    def __init__(self, field: RequestField) -> None:
        self._name = field.name.removesuffix("_id")
        self.fields = {self._name: JsonField(Text, "", is_required=True)}

    def read(self, sent: Mapping[str, Any], caller: Caller) -> Any:
        return sent[self._name]

    def write(self, argument: Any) -> dict[str, Any]:
        text = str(getattr(argument, "id", argument))
        if self._name == "delivery":  # the library accepts these in either case
            text = text.strip().lower()
        is_valid = is_id(text) and (self._name != "delivery" or text.startswith("dlv_"))
        return {self._name: text if is_valid else _UNUSED_DELIVERY_ID}


def _encode_overlap(overlap: Any) -> str:
    """Refuse a bare number, as the library does, instead of sending it as seconds."""
    return overlap if isinstance(overlap, str) else f"{long_duration_us(overlap, 'overlap')}us"


def _event_id_form(field: RequestField) -> ValueForm:
    """Send an idempotency key as JSON. An ID that is only text can be in a query string."""
    if field.types == (str,):
        return ValueForm(field)
    return ValueForm(replace(field, annotation=Any), value_type=KEY_TYPE)


ENDPOINT_FORMS: Final[Mapping[str, FormFinder]] = {
    "endpoint": _IdForm,
    "delivery_id": _IdForm,
    "overlap": partial(ValueForm, value_type=JsonType(Duration, _encode_overlap)),
    "limit": partial(ValueForm, value_type=JsonType(Annotated[int, Field(ge=1, le=100)])),
    "event_id": _event_id_form,
}
"""The forms of the arguments of ``app.endpoints(tenant)``, by name."""
