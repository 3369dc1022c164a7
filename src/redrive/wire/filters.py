"""The REST parameters of the records that filter deliveries and dead letters."""

from collections.abc import Mapping
from typing import Annotated, Any, Final, Literal

from pydantic import AfterValidator, Field

from redrive.access.request import RequestField, request_fields
from redrive.domain.delivery import DeadLetterState
from redrive.domain.filters import DeliveryFilterOptions, FilterOptions
from redrive.domain.selectors import OMITTED
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import PARAMETERS, DeadLetterFilter, DeliveryFilter
from redrive.operations.filtering import to_filter_fields, to_filter_options
from redrive.wire.caller import Caller
from redrive.wire.forms import JsonField, ValueForm, read_arguments, write_arguments
from redrive.wire.values import JsonType, id_type, list_type

_LOCAL_FIELDS: Final = ("event_types", "hold", "due_at", "active_since")
"""The filter fields that the API lacks."""
_DELIVERY_IDS: Final = list_type(JsonType(id_type("dlv")))
_ANY_STATE: Final = "any"
_STATES: Final = {state.value: state for state in DeadLetterState} | {_ANY_STATE: None}
_STATE: Final = JsonType(Annotated[Literal[*_STATES], AfterValidator(_STATES.__getitem__)], str)
_EMPTY_PERIOD: Final = {"since": "2000-01-01T00:00:00Z", "until": "2000-01-01T00:00:00Z"}


class FilterForm:
    """A ``DeliveryFilter`` or ``DeadLetterFilter``, which is sent as the options that the verbs take."""

    def __init__(self, field: RequestField) -> None:
        self._record = DeadLetterFilter if DeadLetterFilter in field.types else DeliveryFilter
        self._own_forms = _dead_letter_forms() if self._record is DeadLetterFilter else _delivery_forms()
        self.fields: dict[str, JsonField] = {}
        for parameter in PARAMETERS:
            shared_field = ValueForm(request_fields(FilterOptions)[parameter.name]).fields[parameter.name]
            description = f"{parameter.describe(self._record)}."
            self.fields[parameter.name] = shared_field._replace(description=description, accepts_null=True)
        for form in self._own_forms.values():
            self.fields |= form.fields

    def read(self, sent: Mapping[str, Any], caller: Caller) -> DeadLetterFilter | DeliveryFilter:
        """Build the filter, with the ID of a webhook destination that the request names."""
        shared_fields = to_filter_fields(caller.app._apis, sent, caller.actor)
        return self._record(**shared_fields, **read_arguments(self._own_forms, sent, caller))

    def write(self, argument: DeadLetterFilter | DeliveryFilter | None) -> dict[str, Any]:
        """Return the filter's parameters. Refuse a field that the API lacks, because omitting it would match more."""
        if argument is None:
            return {}
        for name in _LOCAL_FIELDS:
            if getattr(argument, name, None) is not None:
                raise InvalidInput(f"the API cannot filter by {name}", param=name, hint="use direct database access")
        own_values = {name: value for name in self._own_forms if (value := getattr(argument, name)) is not None}
        params = to_filter_options(argument) | write_arguments(self._own_forms, own_values)
        if isinstance(argument, DeadLetterFilter) and argument.state is None:
            params["state"] = _ANY_STATE
        if [] in params.values():  # a query string would omit the empty list, and so match more
            return {name: value for name, value in params.items() if value != []} | _EMPTY_PERIOD
        return params


def _delivery_forms() -> dict[str, ValueForm]:
    options = request_fields(DeliveryFilterOptions)
    return {"dispositions": ValueForm(options["state"]), "held": ValueForm(options["held"])}


def _dead_letter_forms() -> dict[str, ValueForm]:
    state = RequestField("state", DeadLetterState, DeadLetterState.OPEN, "Filter by dead letter state.")
    deliveries = RequestField("deliveries", Any, OMITTED, "Delivery IDs to select.")
    at_least_one = _DELIVERY_IDS._replace(annotation=Annotated[_DELIVERY_IDS.annotation, Field(min_length=1)])
    return {"state": ValueForm(state, value_type=_STATE), "deliveries": ValueForm(deliveries, value_type=at_least_one)}
