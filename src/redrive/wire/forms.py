"""How each argument of an operation maps to the parameters of a REST request.

A value is one parameter. A record, such as a filter, is spread over a parameter for each of its fields.
"""

import dataclasses
from collections.abc import Callable, Mapping
from typing import Annotated, Any, Final, NamedTuple, Protocol

from redrive.access.request import REQUIRED, RequestField, request_fields
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.limits import Rate
from redrive.domain.selectors import OMITTED
from redrive.errors import InvalidInput
from redrive.wire.caller import Caller
from redrive.wire.parser import converted_by
from redrive.wire.values import JsonType, Label, json_type


class JsonField(NamedTuple):
    """One parameter of a REST request."""

    annotation: Any
    """The type with which pydantic validates and converts a value other than null."""
    description: str
    is_required: bool = False
    accepts_null: bool = False
    default: Any = None
    """The JSON value that an omitted parameter stands for, if it has a simple one."""


class ArgumentForm(Protocol):
    """The REST parameters of one argument, and the conversion in each direction."""

    @property
    def fields(self) -> Mapping[str, JsonField]:
        """The parameters, by name."""

    def read(self, sent: Mapping[str, Any], caller: Caller) -> Any:
        """Return the argument from a request's validated parameters, or ``OMITTED`` to use its default."""

    def write(self, argument: Any) -> dict[str, Any]:
        """Return the JSON parameters that carry the argument."""


type FormFinder = Callable[[RequestField], ArgumentForm]

_OWNER: Final = JsonType(
    Annotated[Label, converted_by(lambda tenant, name, caller: caller.explicit_tenant(tenant) or DEFAULT_TENANT)], str
)
_OWNER_DESCRIPTION: Final = "Owning tenant. Defaults to `default`. For a token with one tenant, that means its tenant."


class ValueForm:
    """An argument that is sent as one parameter."""

    def __init__(self, field: RequestField, name: str | None = None, value_type: JsonType | None = None) -> None:
        self._name = name or field.name_without_unit
        self._default = field.default
        is_owner = field.default is DEFAULT_TENANT
        self._type = value_type or (_OWNER if is_owner else json_type(field))
        has_simple_default = isinstance(field.default, bool | int | str | Rate) and not is_owner
        self.fields = {
            self._name: JsonField(
                self._type.annotation,
                _OWNER_DESCRIPTION if is_owner else field.description,
                is_required=field.default is REQUIRED,
                accepts_null=field.accepts_none,
                default=self._type.encode(field.default) if has_simple_default else None,
            )
        }

    def read(self, sent: Mapping[str, Any], caller: Caller) -> Any:
        """Return the parameter's value."""
        return sent.get(self._name, OMITTED)

    def write(self, argument: Any) -> dict[str, Any]:
        """Return the parameter, unless the argument is its default."""
        if argument is self._default:
            return {}
        return {self._name: None if argument is None else self._type.encode(argument)}


class RecordForm:
    """A dataclass that is sent as its fields. If the record is optional, a request has all required ones or none."""

    def __init__(self, field: RequestField, record: type, form_of: FormFinder) -> None:
        self._record = record
        self._is_optional = field.default is not REQUIRED
        self._forms = {name: form_of(member) for name, member in request_fields(record).items()}
        members = {name: member for form in self._forms.values() for name, member in form.fields.items()}
        self._required = [name for name, member in members.items() if member.is_required]
        self.fields = {
            name: member._replace(is_required=False) if self._is_optional else member
            for name, member in members.items()
        }

    def read(self, sent: Mapping[str, Any], caller: Caller) -> Any:
        """Build the record from its parameters."""
        if self._is_optional and sent.keys().isdisjoint(self.fields):
            return OMITTED
        for name in self._required:
            if name not in sent:
                raise InvalidInput(f"{' and '.join(self._required)} must be sent together", param=name)
        return self._record(**read_arguments(self._forms, sent, caller))

    def write(self, argument: Any) -> dict[str, Any]:
        """Return the record's parameters. Any object with the same attributes will do."""
        if argument is None:
            return {}
        return write_arguments(self._forms, {name: getattr(argument, name) for name in self._forms})


def record_type(field: RequestField) -> type | None:
    """Return the dataclass as which an argument is sent, which is the last in its union, or None if it is a value."""
    records = [member for member in field.types if dataclasses.is_dataclass(member) and member is not Rate]
    return records[-1] if records else None  # type: ignore[return-value]


def read_arguments(forms: Mapping[str, ArgumentForm], sent: Mapping[str, Any], caller: Caller) -> dict[str, Any]:
    """Return the arguments that a request's validated parameters set, by name."""
    arguments = {name: form.read(sent, caller) for name, form in forms.items()}
    return {name: argument for name, argument in arguments.items() if argument is not OMITTED}


def write_arguments(forms: Mapping[str, ArgumentForm], arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Return the JSON parameters that carry the arguments."""
    params: dict[str, Any] = {}
    for name, form in forms.items():
        if arguments.get(name, OMITTED) is not OMITTED:
            params |= form.write(arguments[name])
    return params
