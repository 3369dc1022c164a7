"""Routes for searching and holding deliveries."""

from dataclasses import dataclass
from typing import Annotated, Final

from redrive.api.authorization import Caller, DeliveryId
from redrive.api.requests import FieldFormat, enum_parser
from redrive.api.route import service_route
from redrive.domain.delivery import Disposition

_STATE: Final = enum_parser({state.label: state for state in Disposition})
State = Annotated[Disposition, FieldFormat(_STATE.schema, _STATE.read)]


