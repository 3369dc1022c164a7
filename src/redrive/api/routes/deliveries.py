"""Routes for searching and holding deliveries."""

from dataclasses import dataclass
from typing import Annotated, Final

from redrive.api.authorization import Caller, DeliveryId
from redrive.api.requests import FieldFormat, enum_parser
from redrive.api.route import service_route
from redrive.api.routes.pagination import Reason
from redrive.domain.delivery import Disposition
from redrive.ledger.records import DeliveryView
from redrive.operations.pause.pausing import Pausing

_STATE: Final = enum_parser({state.label: state for state in Disposition})
State = Annotated[Disposition, FieldFormat(_STATE.schema, _STATE.read)]


@dataclass(frozen=True, slots=True)
class HoldRequest:
    """A request to hold or release a delivery."""

    delivery: DeliveryId
    reason: Reason


def hold_delivery(caller: Caller, given: HoldRequest) -> DeliveryView:
    """Hold a waiting delivery until it is released. Time on hold does not count toward its maximum age."""
    caller.app.operations.pausing.hold(given.delivery, reason=given.reason, actor=caller.actor)
    return caller.app.operations.show(given.delivery, actor=caller.actor)


def release_delivery(caller: Caller, given: HoldRequest) -> DeliveryView:
    """Remove an operator's hold from a delivery."""
    caller.app.operations.pausing.release(given.delivery, reason=given.reason, actor=caller.actor)
    return caller.app.operations.show(given.delivery, actor=caller.actor)


ROUTES: Final = (
    service_route("POST", "/deliveries/{delivery}/hold", hold_delivery, Pausing.hold),
    service_route("POST", "/deliveries/{delivery}/release", release_delivery, Pausing.release),
)
