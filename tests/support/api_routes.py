"""Sample requests for every API route, and the work that they refer to."""

from collections.abc import Mapping
from typing import Any, Final

from tests.support.api_rig import ApiRig, ApiUser
from tests.support.console_rig import BUSY, OK

from redrive import JobSpec
from redrive.api.route import ApiRoute
from redrive.domain.actor import Role
from redrive.domain.limits import Gate, GateKind
from redrive.domain.policy import JOBS, policy_table
from redrive.operations.limits.scopes import scope_options

MISSING: Final = "00000000000000000000000000"
IDS: Final = {"delivery": "dlv", "deliveries": "dlv", "destination": "dst", "redrive": "rdr", "batch": "bch"}
VALUES: Final[Mapping[str, Any]] = {
    "reason": "because",
    "deliveries": [f"dlv_{MISSING}"],
    "rate": "1/s",
    "payload": {"n": 1},
    "events": [{"event_type": "order.paid", "event_id": "E", "payload": {}}],
    "jobs": [{"handler": "mail", "key": "K", "policy": policy_table(JOBS)}],
    "handler": "mail",
    "task_id": "order-7",
    "name": "hooks-2",
    "settings": {"url": "https://example.com/2"},
    "gate": {"kind": "tenant", "name": "acme"},
    "policy": "notes",
    "tenant": "nobody",
    "since": "2026-08-21T02:00Z",
    "until": "2026-08-21T03:00Z",
    "secret": "env:SECRET",
    "subject": "acme-hooks",
    "event_type": "order.paid",
    "schema": {"type": "object"},
    "approve_over": "500",
    "url": "not a URL",
    "portal_url": "/portal",
    "event_id": "E",
    "key": "K",
    "text": "4711",
    "old": "acme",
    "new": "apex",
}
"""What a route is given where it needs something. A new one may need a new name here."""


def call_route(user: ApiUser, route: ApiRoute, values: Mapping[str, Any]) -> Any:
    """Use a route with these values, and with ones of the table for whatever else it needs."""
    path, arguments = route.path, {}
    for name in route.parser.fields:
        if name in route.path_parameters:
            path = path.replace(f"{{{name}}}", values.get(name) or f"{IDS.get(name, name)}_{MISSING}")
        elif name in values:
            arguments[name] = values[name]
        elif name in route.parser.required or (name == "payload" and "payload_base64" in route.parser.fields):
            assert name in VALUES, f"this test needs a value for {name!r}, which {route.name} wants"
            arguments[name] = VALUES[name]
    return user.ask(route.method, path, **({"params": arguments} if route.method == "GET" else {"json": arguments}))


def seed_work(desk: ApiRig, tenant: str, family: str | None = None) -> dict[str, str]:
    """Work of a tenant, or of a family of its events, in every state, and what it is found by."""
    console, prefix = desk.night, family or tenant
    destination = console.destination(f"{prefix}-hooks", tenant, event_types=(f"{prefix}.**",))
    dead = console.publish(3, tenant, f"{prefix}.paid")
    console.work(BUSY)
    console.publish(2, tenant, f"{prefix}.paid")
    console.work(OK)
    admin = desk.person(f"{prefix}-boss", Role.ADMIN, [tenant])
    redrive = admin.post("/redrives", deliveries=dead[:2], reason=f"{prefix} is well")["id"]
    gate = Gate(GateKind.TENANT, tenant) if family is None else Gate(GateKind.DESTINATION, destination)
    console.app.pause(**scope_options(gate), reason=f"{prefix} moves", actor=f"{prefix}-boss")
    held = console.publish(1, tenant, f"{prefix}.paid")[0]
    console.app.pause(held, reason=f"{prefix} asked", actor=f"{prefix}-boss")
    member = JobSpec("parse", key=prefix, delay="1d", policy=JOBS)
    batch = console.app.batch([member], key=prefix, tenant=tenant, allow_unknown=True)
    schedule = console.app.tenant_schedules.set("digest", "report", tenant=tenant, every="1d", allow_unknown=True)
    ids = {"delivery": dead[0], "deliveries": dead[2], "destination": destination, "redrive": redrive}
    return {**ids, "batch": batch.id, "schedule": schedule.name}
