"""The REST parameters of a replay's selection, and of the approval threshold."""

from collections.abc import Mapping
from typing import Annotated, Any, cast

from pydantic import Field

from redrive.access.request import RequestField, request_fields
from redrive.domain.delivery import DeadLetterState
from redrive.domain.filters import FILTER_NAMES
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.preview import Selection
from redrive.wire.caller import Caller
from redrive.wire.filters import FilterForm
from redrive.wire.forms import JsonField, ValueForm, read_arguments, write_arguments


class SelectionForm:
    """A ``Selection``, which is sent as its filter and its other fields. Only a replay needs the other fields."""

    def __init__(self, field: RequestField, *, is_replay: bool = True) -> None:
        members = dict(request_fields(Selection))
        self._filter = FilterForm(members.pop("filter"))
        del members["deliveries"]  # the filter has them too
        self._options = {name: ValueForm(member) for name, member in members.items()} if is_replay else {}
        self.fields = {name: member for name, member in self._filter.fields.items() if name != "state"}
        for form in self._options.values():
            self.fields |= form.fields

    def read(self, sent: Mapping[str, Any], caller: Caller) -> Selection:
        """Build the selection. Unlike ``Selection()``, an empty request must not select every dead letter."""
        filter_names = [name for name in FILTER_NAMES if name in sent]
        options = read_arguments(self._options, sent, caller)
        if "deliveries" in sent:
            if filter_names not in ([], ["tenant"]):
                message = "deliveries cannot be combined with filters other than tenant"
                raise InvalidInput(message, param=filter_names[-1])
            options["deliveries"] = sent["deliveries"]
        elif not filter_names:
            hint = "set deliveries, or a filter such as destination"
            raise InvalidInput("a selection of dead letters is required", hint=hint)
        return Selection(cast("DeadLetterFilter", self._filter.read(sent, caller)), **options)

    def write(self, argument: Selection) -> dict[str, Any]:
        """Return the selection's parameters."""
        if argument.filter.state != DeadLetterState.OPEN:
            raise InvalidInput("an action applies only to open dead letters", param="state", hint="omit state")
        filters = self._filter.write(argument.filter)
        return filters | write_arguments(self._options, {name: getattr(argument, name) for name in self._options})


class ThresholdForm:
    """An approval threshold. None is sent as ``never``, so that a missing value cannot turn approvals off."""

    def __init__(self, field: RequestField) -> None:
        annotation = Annotated[str, Field(pattern="^([0-9]{1,9}|never)$")]
        description = "Plans with more deliveries than this need approval. `never` disables approvals."
        self.fields = {"approve_over": JsonField(annotation, description, is_required=True)}

    def read(self, sent: Mapping[str, Any], caller: Caller) -> int | None:
        """Return the threshold."""
        return None if sent["approve_over"] == "never" else int(sent["approve_over"])

    def write(self, argument: int | None) -> dict[str, Any]:
        """Return the parameter."""
        return {"approve_over": "never" if argument is None else str(argument)}
