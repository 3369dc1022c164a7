"""The REST parameters of a destination's settings and tenant."""

from collections.abc import Mapping
from dataclasses import asdict, is_dataclass
from functools import cache
from typing import Annotated, Any, Final, NotRequired, TypedDict

from pydantic import AfterValidator, Field, WithJsonSchema, with_config

from redrive.access.request import RequestField, request_fields
from redrive.domain.internal import NO_OWNER
from redrive.domain.policy import Policy, policy_table
from redrive.domain.selectors import OMITTED, refuse_missing
from redrive.domain.values import check_label, tenant_name
from redrive.errors import InvalidInput
from redrive.webhooks.masking import MaskedUrl
from redrive.webhooks.setting_changes import SETTING_NAMES, apply_changes
from redrive.webhooks.settings import DEFAULT_ACKNOWLEDGE, DEFAULT_CERTIFICATE, DestinationSettings
from redrive.wire.caller import Caller
from redrive.wire.forms import FormFinder, JsonField, ValueForm
from redrive.wire.parser import REQUEST_CONFIG, RequestParser, parsed_by
from redrive.wire.values import MAX_ITEMS, Integer, JsonType, Text, json_type


def _check_seconds(value: Any, name: str, caller: Caller) -> Any:
    if type(value) not in (int, float):
        raise InvalidInput(f"{name} must be a number", param=name)
    return value  # converting 5 to 5.0 would change the settings' ETag


_Seconds = Annotated[float, parsed_by(_check_seconds), WithJsonSchema({"type": "number"})]


@with_config(REQUEST_CONFIG)
class TimeoutSettings(TypedDict, total=False):
    """Request timeouts, in seconds."""

    dns: _Seconds
    connect: _Seconds
    tls: _Seconds
    first_byte: _Seconds
    total: _Seconds


@with_config(REQUEST_CONFIG)
class SecretSettings(TypedDict):
    """A reference to a signing secret."""

    ref: Text
    until: NotRequired[Integer | None]


_POLICY_DESCRIPTION: Final = (
    "Retry policy with the fields of RetryPolicy. Responses give durations in microseconds. To change one, send a "
    "string such as `5m`."
)
_Pair = Annotated[list[Text], Field(min_length=2, max_length=2), AfterValidator(tuple)]
_SETTING_TYPES: Final[Mapping[str, Any]] = {
    "url": Annotated[Text, AfterValidator(MaskedUrl.from_request)],
    "policy": Annotated[dict[str, Any], Field(description=_POLICY_DESCRIPTION)],
    "timeouts": TimeoutSettings,
    "secrets": Annotated[list[SecretSettings], Field(max_length=MAX_ITEMS)],
    **dict.fromkeys(("headers", "overrides"), Annotated[list[_Pair], Field(max_length=MAX_ITEMS)]),
}
"""The settings whose JSON does not follow from their annotation."""


@cache
def _settings_type(*, takes_null: bool) -> Any:
    """Return the pydantic type of some of a destination's settings. With ``takes_null``, any of them may be null."""
    annotations = {}
    for name, field in request_fields(DestinationSettings).items():
        value_type = _SETTING_TYPES.get(name) or json_type(field).annotation
        annotations[name] = value_type | None if takes_null or field.accepts_none else value_type
    settings = TypedDict("DestinationSettings", annotations, total=False)  # type: ignore[misc]
    settings.__doc__ = "The configuration of a webhook destination."
    return with_config(REQUEST_CONFIG)(settings)


def setting_schemas() -> Mapping[str, Any]:
    """Return the JSON Schema of each setting in a response."""
    return RequestParser(_settings_type(takes_null=False)).fields


class SettingsForm:
    """A destination's settings, which are sent as changes to the stored settings, or else to the defaults."""

    def __init__(self, field: RequestField) -> None:
        self._takes_changes = len(field.types) > 1
        self.fields = {"settings": JsonField(_settings_type(takes_null=True), field.description, is_required=True)}

    def read(self, sent: Mapping[str, Any], caller: Caller) -> Any:
        """Return the changes if the operation takes them, or else the complete settings."""
        changes = sent["settings"]
        if self._takes_changes:
            return changes
        if changes.get("url") is None:
            raise InvalidInput("a destination needs a url", param="settings.url")
        return apply_changes(DestinationSettings(changes["url"]), changes, path="settings")

    def write(self, argument: DestinationSettings | Mapping[str, Any]) -> dict[str, Any]:
        """Return the changes. Complete settings change every setting, because the server keeps an omitted one."""
        if not isinstance(argument, Mapping):
            argument = {name: getattr(argument, name) for name in SETTING_NAMES}
        return {"settings": {name: _encode_setting(value) for name, value in argument.items()}}


def _encode_setting(value: Any) -> Any:
    if value is DEFAULT_ACKNOWLEDGE or value is DEFAULT_CERTIFICATE:  # these depend on the kind of destination
        return None
    if isinstance(value, MaskedUrl):
        return value.to_request()
    if isinstance(value, Policy):
        return policy_table(value)
    if isinstance(value, list | tuple):
        return [_encode_setting(item) for item in value]
    return asdict(value) if is_dataclass(value) and not isinstance(value, type) else value


class TenantForm(ValueForm):
    """The tenant of a destination. For a token with one tenant, ``default`` means that tenant.

    An internal destination's tenant is empty. It is sent as it is, because omitting it would select other tenants.
    """

    def __init__(self, field: RequestField) -> None:
        super().__init__(field, value_type=JsonType(Text, tenant_name))

    def read(self, sent: Mapping[str, Any], caller: Caller) -> Any:
        """Return the tenant, if the request names one."""
        tenant = caller.explicit_tenant(sent.get("tenant"))
        if tenant is None:
            return OMITTED
        return tenant if tenant == NO_OWNER else check_label(tenant, "tenant")

    def write(self, argument: Any) -> dict[str, Any]:
        """Return the parameter."""
        if argument is not self._default and argument != NO_OWNER:
            refuse_missing({"tenant": argument})
        return super().write(argument)


DESTINATION_FORMS: Final[Mapping[str, FormFinder]] = {"settings": SettingsForm, "tenant": TenantForm}
"""The forms of the arguments of ``app.destinations``, by name."""
