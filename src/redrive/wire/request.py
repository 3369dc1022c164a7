"""The REST request of an operation, derived from the arguments of its method."""

import dataclasses
from collections.abc import Callable, Iterator, Mapping
from functools import cache, cached_property, partial
from itertools import zip_longest
from typing import Annotated, Any, Final, NotRequired, TypedDict, get_origin

from pydantic import Field, with_config

from redrive.access.declaration import RouteDeclaration, declaration_of
from redrive.access.request import RequestField, request_fields, to_markdown, type_hints
from redrive.domain.etags import ETag, etag_of
from redrive.domain.filters import FILTER_NAMES
from redrive.domain.limits import Gate
from redrive.domain.recovery_rules import ApprovalThreshold
from redrive.domain.selectors import OMITTED
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.operations.replays.preview import Selection
from redrive.wire.caller import Caller
from redrive.wire.destinations import DESTINATION_FORMS
from redrive.wire.endpoints import ENDPOINT_FORMS, TENANT_FIELD
from redrive.wire.filters import FilterForm
from redrive.wire.forms import (
    ArgumentForm,
    FormFinder,
    JsonField,
    RecordForm,
    ValueForm,
    read_arguments,
    record_type,
    write_arguments,
)
from redrive.wire.limit_scopes import limit_scope_form
from redrive.wire.parser import REQUEST_CONFIG, RequestParser
from redrive.wire.paths import PLACEHOLDER_DESCRIPTIONS, PLACEHOLDER_TYPES, find_placeholders
from redrive.wire.payloads import PayloadForm
from redrive.wire.removals import Removals
from redrive.wire.replays import SelectionForm, ThresholdForm

_FORMS_BY_TYPE: Final[Mapping[Any, FormFinder]] = {
    DeadLetterFilter: FilterForm,
    DeliveryFilter: FilterForm,
    Gate: limit_scope_form,
    Selection: SelectionForm,
    ApprovalThreshold: ThresholdForm,
}
"""The types whose parameters are not simply their value or their fields."""
_FORMS_BY_RESOURCE: Final[Mapping[str, Mapping[str, FormFinder]]] = {
    "dead-letters": {"selection": partial(SelectionForm, is_replay=False)},
    "destinations": DESTINATION_FORMS,
    "endpoints": ENDPOINT_FORMS,
}
"""The arguments that have a form of their own in the routes of one resource."""


class RestRequest:
    """The parameters of an operation's route. The API reads its arguments from them, and the client writes them.

    Attributes:
        route: The declared route.
        result_type: The method's return annotation.
        placeholders: The names in the path, which stand for the method's first arguments.
        condition: The argument that is sent as If-Match, if any.
        is_per_tenant: Whether the service belongs to one tenant, which the ``tenant`` parameter selects.
    """

    def __init__(self, method: Callable[..., Any]) -> None:
        self._operation = declaration_of(method)
        assert self._operation.route is not None
        self.route = route = self._operation.route
        self.result_type = type_hints(method)["return"]
        self.placeholders = find_placeholders(route.path)
        self.is_per_tenant = route.resource == "endpoints"

        fields = [field for field in request_fields(method).values() if field.name != route.waits_with]
        self.condition = next((field for field in fields if ETag in field.types), None)
        fields = [field for field in fields if field is not self.condition]

        # Where the route has another default, the client must send the method's.
        self._method_defaults = {field.name: field.default for field in fields if field.name in route.defaults}
        fields = [dataclasses.replace(field, default=route.defaults.get(field.name, field.default)) for field in fields]

        self._forms = {
            field.name: _argument_form(route, field, placeholder)
            for field, placeholder in zip_longest(fields, self.placeholders)
        }
        self._removals = None
        if route.removes_with is not None:
            removable = [field.name for field in fields if field.accepts_none and field.default is OMITTED]
            self._removals = Removals(route.removes_with, removable)

    @property
    def returns_all_pages(self) -> bool:
        """Whether the method returns a whole list, which the route splits into pages and the client joins again."""
        return self.route.page_key is not None or get_origin(self.result_type) is Iterator

    @cached_property
    def parser(self) -> RequestParser:
        """The parser of the route's parameters. It returns a dictionary of those that were sent."""
        fields = {name: field for form in self._forms.values() for name, field in form.fields.items()}
        if self.is_per_tenant:
            fields["tenant"] = TENANT_FIELD
        if self._removals is not None:
            fields |= self._removals.fields
        if self.returns_all_pages:
            paging = request_fields(_PageOptions)
            limit = dataclasses.replace(paging["limit"], default=self.route.page_size)
            fields |= {**ValueForm(paging["after"]).fields, **ValueForm(limit).fields}
        # A request that can list deliveries is an action or its preview, which a null filter must not widen.
        selectors = {"tenant", *self._operation.selectors, *(FILTER_NAMES if "deliveries" in fields else ())}
        annotations = {
            name: _annotation(field, may_be_null=self.route.method != "GET" and name not in selectors)
            for name, field in fields.items()
        }
        request_type = TypedDict(self.route.name, annotations)  # type: ignore[misc]
        return RequestParser(with_config(REQUEST_CONFIG)(request_type))

    def is_safe_to_repeat(self, arguments: Mapping[str, Any]) -> bool:
        """Return whether the client may send the request again after losing its response."""
        key_name = self.route.idempotent_with
        has_key = key_name is not None and arguments.get(key_name) is not None
        return not self._operation.changes or self.route.idempotent or has_key

    def read(self, sent: Mapping[str, Any], caller: Caller) -> dict[str, Any]:
        """Return the method's arguments from the result of :attr:`parser`."""
        if self._removals is not None:
            sent = self._removals.read(sent)
        arguments = {**self.route.defaults, **read_arguments(self._forms, sent, caller)}
        if self.condition is not None and caller.if_match is not None:
            arguments[self.condition.name] = ETag(caller.if_match)
        return arguments

    def write(self, arguments: Mapping[str, Any]) -> dict[str, Any]:
        """Return the JSON parameters that carry the method's arguments, including those of the path."""
        params = write_arguments(self._forms, {**self._method_defaults, **arguments})
        return params if self._removals is None else self._removals.write(params)

    def headers(self, arguments: Mapping[str, Any]) -> dict[str, str]:
        """Return the headers that carry the method's arguments."""
        if self.condition is None:
            return {}
        seen = arguments.get(self.condition.name, self.condition.default)
        return {} if seen is self.condition.default else {"if-match": etag_of(seen)}


@dataclasses.dataclass(frozen=True, slots=True)
class _PageOptions:
    """The parameters that a route adds if it splits its method's result into pages."""

    limit: int
    after: str | None = None


def _argument_form(route: RouteDeclaration, field: RequestField, placeholder: str | None) -> ArgumentForm:
    """Return the form in which a route sends an argument."""
    resource_forms = _FORMS_BY_RESOURCE.get(route.resource, {})
    if field.name in resource_forms:
        return resource_forms[field.name](field)
    if placeholder is not None:
        description = PLACEHOLDER_DESCRIPTIONS.get(placeholder, field.description)
        described_field = dataclasses.replace(field, description=description)
        return ValueForm(described_field, placeholder, PLACEHOLDER_TYPES.get(placeholder))
    if field.name in route.names:
        return ValueForm(field, route.names[field.name])
    return _form_by_type(field)


def _form_by_type(field: RequestField) -> ArgumentForm:
    """Return the form that follows from the type of an argument, or of a record's field."""
    if field.types == (bytes, Any):
        return PayloadForm(field)
    for member in (field.annotation, *field.types):
        if member in _FORMS_BY_TYPE:
            return _FORMS_BY_TYPE[member](field)
    record = record_type(field)
    return ValueForm(field) if record is None else RecordForm(field, record, _form_by_type)


def _annotation(field: JsonField, *, may_be_null: bool) -> Any:
    """Return the annotation with which pydantic validates and describes a parameter."""
    value_type = field.annotation | None if field.accepts_null and may_be_null else field.annotation
    default = None if field.default is None else {"default": field.default}
    details = Field(description=to_markdown(field.description) or None, json_schema_extra=default)
    annotation: Any = Annotated[value_type, details]
    return annotation if field.is_required else NotRequired[annotation]


rest_request: Final = cache(RestRequest)
"""Return the request of a method that declares a route."""
