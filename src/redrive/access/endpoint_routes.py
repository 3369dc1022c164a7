"""The REST route of each method of ``app.endpoints(tenant)``. The API and the client derive theirs from this table."""

import inspect
import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from redrive.access.declaration import RouteDeclaration, get, post
from redrive.process.argument_types import read_signature

_ENDPOINT: Final = "/endpoints/{endpoint}"
_DELIVERY: Final = "/endpoints/deliveries/{delivery}"
ENDPOINT_ROUTES: Final[Mapping[str, RouteDeclaration]] = {
    "list": get("/endpoints", "list_endpoints"),
    "create": post("/endpoints", "create_endpoint", idempotent_with="idempotency_key"),
    "get": get(_ENDPOINT, "show_endpoint"),
    "update": RouteDeclaration("PATCH", _ENDPOINT, "update_endpoint"),
    "disable": post(f"{_ENDPOINT}/disable", "disable_endpoint"),
    "enable": post(f"{_ENDPOINT}/enable", "enable_endpoint"),
    "resume": post(f"{_ENDPOINT}/resume", "resume_endpoint"),
    "remove": post(f"{_ENDPOINT}/remove", "remove_endpoint", wrapper="EndpointRemoval.removed"),
    "reveal_secret": post(f"{_ENDPOINT}/reveal-secret", "reveal_endpoint_secret", wrapper="EndpointSecret.secret"),
    "rotate_secret": post(f"{_ENDPOINT}/rotate-secret", "rotate_endpoint_secret"),
    "send_example": post(f"{_ENDPOINT}/send-example", "send_endpoint_example"),
    "recover": post(f"{_ENDPOINT}/recover", "recover_endpoint"),
    "deliveries": get(f"{_ENDPOINT}/deliveries", "list_endpoint_deliveries"),
    "blockers": get(f"{_ENDPOINT}/blockers", "list_endpoint_blockers"),
    "delivery": get(_DELIVERY, "show_endpoint_delivery"),
    "attempts": get(f"{_DELIVERY}/attempts", "list_endpoint_attempts"),
    "payload": get(f"{_DELIVERY}/payload", "show_endpoint_payload", wrapper="EndpointPayload.payload"),
    "resend": post(f"{_DELIVERY}/resend", "resend_endpoint_delivery"),
    "event_types": get("/endpoints/event-types", "list_event_types"),
    "erase_payload": post("/endpoints/erase-payload", "erase_event_payload", wrapper="PayloadErasure.erased"),
    "portal_link": post("/endpoints/portal-link", "create_portal_link", wrapper="PortalLink.url"),
}
"""Routes by method name. The wrapper of a method without a result contains ``true``."""
NOT_IDEMPOTENT: Final = frozenset({"create", "remove", "rotate_secret", "send_example", "resend"})
"""The methods that must not be repeated after an unknown outcome, unless they have an idempotency key."""


def is_repeatable(method_name: str, arguments: Mapping[str, Any]) -> bool:
    """Return whether a call of a method may be repeated after an unknown outcome."""
    key_name = ENDPOINT_ROUTES[method_name].idempotent_with
    return method_name not in NOT_IDEMPOTENT or (key_name is not None and arguments.get(key_name) is not None)


def request_fields(method: Callable[..., Any], route: RouteDeclaration) -> dict[str, inspect.Parameter]:
    """Map the parameter names of a method's route to the method's own parameters."""
    _, *parameters = read_signature(method).parameters.values()
    placeholders = re.findall(r"{(\w+)}", route.path)
    names = [*placeholders, *(parameter.name for parameter in parameters[len(placeholders) :])]
    return {name: parameter for name, parameter in zip(names, parameters, strict=True) if name != "actor"}
