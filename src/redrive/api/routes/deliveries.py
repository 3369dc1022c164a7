"""Routes for searching and holding deliveries."""

from typing import Annotated, Final

from redrive.api.requests import FieldFormat, enum_parser
from redrive.domain.delivery import Disposition

_STATE: Final = enum_parser({state.label: state for state in Disposition})
State = Annotated[Disposition, FieldFormat(_STATE.schema, _STATE.read)]
