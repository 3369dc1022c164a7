"""The JSON form of each type of value that an operation takes.

As in records, an integer's name gives its unit: ``since``, ``until``, ``before`` and ``at`` end the names of
timestamps, and ``_us`` those of durations. Both are sent as text, because a number does not show its unit.
"""

import base64
import enum
import re
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime, timedelta
from typing import Annotated, Any, Final, Literal, NamedTuple, get_args, get_origin
from uuid import UUID

from pydantic import AfterValidator, Field, WithJsonSchema, WrapValidator

from redrive.access.request import RequestField
from redrive.domain.identity import from_text, to_text
from redrive.domain.limits import Rate
from redrive.domain.ordering import key_name
from redrive.domain.units import SECOND
from redrive.domain.values import check_label, duration_us, tenant_name
from redrive.errors import InvalidInput
from redrive.ledger.times import format_iso, read_instant, read_past
from redrive.wire.parser import converted_by, parsed_by

MAX_ITEMS: Final = 1_000
_MAX_TEXT_LENGTH: Final = 10_000
_MAX_DURATION_LENGTH: Final = 100
_MAX_SAFE_INTEGER: Final = 2**53 - 1
_UNSTORABLE_CHARACTERS: Final = re.compile("[\x00\ud800-\udfff]")
_TIMESTAMP_NAME: Final = re.compile(r"(^|_)(since|until|before|at)$")
_STRING_SCHEMA: Final = WithJsonSchema({"type": "string"})


def _check_text(text: str, name: str, caller: Any) -> str:
    if len(text) > _MAX_TEXT_LENGTH or _UNSTORABLE_CHARACTERS.search(text):  # PostgreSQL cannot store NUL
        raise InvalidInput(f"{name} is longer than {_MAX_TEXT_LENGTH:,} characters, or contains NUL", param=name)
    return text


def _check_duration(value: Any, name: str, caller: Any) -> str:
    """Return a duration string. For a number, the error shows how to add its unit."""
    if isinstance(value, str) and len(value) <= _MAX_DURATION_LENGTH:
        return value
    if type(value) is not int:
        raise InvalidInput(f"{name} must be a duration string", param=name, hint="for example: 15m")
    hint = f'send "{value}s" for seconds, "{value}ms" for milliseconds or "{value}us" for microseconds'
    raise InvalidInput(f"{name} must be a duration string, because {value} has no unit", param=name, hint=hint)


def _decode_base64(text: str, name: str, caller: Any) -> bytes:
    try:
        return base64.b64decode(text, validate=True)
    except ValueError:
        raise InvalidInput(f"{name} must be a base64 string", param=name) from None


def read_id(prefix: str, text: str, name: str) -> str:
    """Return the canonical form of an ID with this prefix. An error names the parameter."""
    try:
        return to_text(prefix, from_text(prefix, text))
    except InvalidInput as error:
        raise InvalidInput(f"{name}: {error.message}", param=name) from None


def id_type(prefix: str) -> Any:
    """Return the annotation of an ID with this prefix."""
    schema = WithJsonSchema({"type": "string", "pattern": f"^{prefix}_[0-9A-Za-z]{{26}}$"})
    return Annotated[Text, converted_by(lambda text, name, caller: read_id(prefix, text, name)), schema]


def _check_integer(number: int, name: str, caller: Any) -> int:
    if abs(number) > _MAX_SAFE_INTEGER:
        raise InvalidInput(f"{name} must be a whole number below 2**53", param=name)
    return number


Text = Annotated[str, converted_by(_check_text)]
Integer = Annotated[int, converted_by(_check_integer)]
Label = Annotated[
    str,
    converted_by(lambda text, name, caller: check_label(text, name)),
    WithJsonSchema({"type": "string", "minLength": 1, "maxLength": 200}),
]
Duration = Annotated[str, parsed_by(_check_duration), _STRING_SCHEMA]
Instant = Annotated[
    Text,
    converted_by(lambda text, name, caller: read_instant(text, name, now=caller.now)),
    WithJsonSchema({"type": "string", "format": "date-time"}),
]
Base64 = Annotated[str, converted_by(_decode_base64)]
"""A binary payload. It is limited by ``max_payload`` instead of the maximum length of a text."""


def _unchanged(value: Any) -> Any:
    return value


def _encode_text(value: Any) -> Any:
    """Encode a value whose parameter also takes text, as that text."""
    if isinstance(value, datetime):
        return value.isoformat()
    if isinstance(value, timedelta):
        return f"{value // timedelta(microseconds=1)}us"
    if isinstance(value, Rate):
        return str(value)
    if isinstance(value, enum.Enum):
        return value.value
    return getattr(value, "name", value)  # a task stands for its name


def _encode_mapping(value: Any) -> Any:
    return dict(value) if isinstance(value, Mapping) else value  # the server refuses any other value


class JsonType(NamedTuple):
    """The form in which a value is sent."""

    annotation: Any
    """The type with which pydantic validates the JSON value, and converts it to the method's argument."""
    encode: Callable[[Any], Any] = _unchanged
    """Converts an argument other than None to its JSON value."""


_MICROSECONDS: Final = JsonType(
    Annotated[Duration, converted_by(lambda text, name, caller: duration_us(text, name))], lambda us: f"{us}us"
)
_SECONDS: Final = JsonType(
    Annotated[_MICROSECONDS.annotation, AfterValidator(lambda us: us / SECOND)], lambda s: f"{round(s * SECOND)}us"
)
_TIMESTAMP: Final = JsonType(
    Annotated[Text, converted_by(lambda text, name, caller: read_past(text, caller.now, name))], format_iso
)
_DURATION: Final = JsonType(Duration, lambda value: f"{value}s" if type(value) in (int, float) else _encode_text(value))
_BY_NAME: Final[Mapping[str, JsonType]] = {
    "reason": JsonType(Annotated[str, Field(min_length=1, max_length=4000), converted_by(_check_text)]),
    "limit": JsonType(Annotated[int, Field(ge=1, le=MAX_ITEMS)]),
    "tenant": JsonType(Label, tenant_name),
    "lock": JsonType(Text, lambda key: key_name(key, "lock")),
    "sequence": JsonType(Text, lambda key: key_name(key, "sequence")),
}
_BY_TYPE: Final[Mapping[Any, JsonType]] = {
    UUID: JsonType(Text, lambda key: str(key) if isinstance(key, str | UUID) else tenant_name(key)),
    str: JsonType(Text, _encode_text),
    datetime: JsonType(Instant, _encode_text),
    Rate: JsonType(Annotated[Text, converted_by(lambda text, name, caller: Rate.parse(text))], str),
    bytes: JsonType(Base64, lambda content: base64.b64encode(content).decode()),
    bool: JsonType(bool),
    float: JsonType(float),
    int: JsonType(Integer),
    Any: JsonType(Any),
}
"""Of a union's alternatives, the first in this order is sent."""


def json_type(field: RequestField) -> JsonType:
    """Return the form in which a field's value is sent. Raises ``TypeError`` if there is none."""
    name, types = field.name, field.types
    if name in _BY_NAME:
        return _BY_NAME[name]
    if field.has_unit:
        return _MICROSECONDS if name.endswith("_us") else _SECONDS
    if types == (int,) and _TIMESTAMP_NAME.search(name):
        return _TIMESTAMP
    if timedelta in types and datetime not in types:
        return _DURATION
    if name == "deliveries" and str in types:
        return _ONE_OR_MORE_IDS
    for member in types:
        if (structured := _structured_type(member)) is not None:
            return structured
    for member, form in _BY_TYPE.items():
        if member in types:
            return form
    raise TypeError(f"the argument {name} has no JSON form: {field.annotation}")


def _structured_type(annotation: Any) -> JsonType | None:
    """Return the form of a choice, a mapping or a collection, or None for any other type."""
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin is Literal:
        return JsonType(annotation)
    if isinstance(annotation, enum.EnumType):
        return _enum_type(annotation)
    if isinstance(origin, type) and issubclass(origin, Mapping):
        value = RequestField("value", arguments[1], None, "")
        value_type = json_type(value).annotation
        return JsonType(dict[Text, value_type | None if value.accepts_none else value_type], _encode_mapping)  # type: ignore[misc]
    if isinstance(origin, type) and issubclass(origin, Iterable):
        return list_type(json_type(RequestField("item", arguments[0], None, "")))
    return None


def _enum_type(choices: Any) -> JsonType:
    """Send a member as its label, if it has one, or else as its value."""
    labels = {member: getattr(member, "label", member.value) for member in choices}
    members = {label: member for member, label in labels.items()}
    annotation = Annotated[Literal[*members], AfterValidator(members.__getitem__)]  # type: ignore[valid-type]
    return JsonType(annotation, lambda member: labels.get(member, member))


def list_type(item: JsonType) -> JsonType:
    """Return the form of a list, which the method gets as a tuple. A single text is sent as a list of one."""

    def encode(values: Any) -> list[Any]:
        return [item.encode(value) for value in ([values] if isinstance(values, str) else values)]

    items = list[item.annotation]  # type: ignore[name-defined]
    return JsonType(Annotated[items, Field(max_length=MAX_ITEMS), AfterValidator(tuple)], encode)


_ID_LIST: Final = list_type(JsonType(Text))
_ONE_OR_MORE_IDS: Final = JsonType(
    Annotated[
        _ID_LIST.annotation,
        WrapValidator(
            lambda ids, validate: validate([ids])[0] if isinstance(ids, str) else validate(ids),
            json_schema_input_type=str | Annotated[list[str], Field(max_length=MAX_ITEMS)],
        ),
    ],
    lambda ids: ids if isinstance(ids, str) else list(ids),
)
"""An ID by itself stays a string, because ``cancel`` treats it differently from a list of one."""
