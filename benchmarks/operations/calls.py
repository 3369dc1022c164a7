"""The arguments of every operation: the tenancy tests' cases, and what a measurement needs beyond them."""

import contextlib
import time
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from typing import Any, Final

import psycopg
from tests.support.cleanup_rig import DUE
from tests.support.cli_rig import Receiver
from tests.tenancy import cases as tenancy

from benchmarks.operations.fill import EVENT_TYPE, SUBJECT
from benchmarks.operations.ledger import Targets
from benchmarks.operations.timings import Kind, SampleComplete
from benchmarks.scenario import RunFailed
from redrive import DestinationSettings, Redrive
from redrive.access.declaration import declaration_of, operations_of
from redrive.domain.actor import Actor, Role
from redrive.domain.limits import GateKind
from redrive.domain.units import HOUR
from redrive.endpoints.service import Endpoints
from redrive.errors import Conflict, NotFound
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.tables.retention import RetentionRules
from redrive.operations.replays.preview import Selection

Cases = list[dict[str, Any]]
REASON: Final = tenancy.REASON
OPERATIONS: Final = tenancy.OPERATIONS | {
    f"endpoints.{method.__name__}": declaration_of(method) for method in operations_of(Endpoints)
}
WHOLE_LEDGER: Final = frozenset({"operations.verify", "audit.verify", "audit.export", "diagnose", "destinations.rekey"})
BULK_READS: Final = {
    *("operations.verify", "audit.verify", "audit.export", "diagnose", "dead_letters.export"),
}
TENANT_READS: Final = frozenset({"destinations.list", "sweeps.export", "sweeps.preview_restore"})
"""Calls whose cost is proportional to the tenants that they select. They are bulk reads only if they select all."""
UNTIMED: Final[Mapping[str, str]] = {
    "operations.repair_clock": "SQLite only",
    **dict.fromkeys(("adopt_ledger", "rename_environment"), "needs a ledger of another environment"),
    **dict.fromkeys(("sweeps.uninstall", "sweeps.uninstall_sql"), "refused while there are archives"),
    "schedules.remove": "needs a schedule that the application no longer defines",
}
VERIFIED: Final = 8_000
"""``verify`` is stopped after this many deliveries, because a million take minutes."""
BLOCK: Final = f"""
    INSERT INTO redrive.gate (kind, name, blocked_at, blocked_until, blocked_why)
    VALUES ({int(GateKind.DESTINATION)}, %s, redrive.clock_us(), redrive.clock_us() + {HOUR}, 'retry_after')
    ON CONFLICT (kind, name) DO UPDATE
    SET blocked_at = excluded.blocked_at, blocked_until = excluded.blocked_until, blocked_why = excluded.blocked_why
"""


def kind_of(name: str, *, all_tenants: bool = True) -> Kind:
    if name in BULK_READS or (all_tenants and name in TENANT_READS):
        return Kind.BULK_READ
    return Kind.CHANGE if OPERATIONS[name].changes else Kind.READ


class Script:
    """Leads one ledger through every operation, and prepares it for those that would otherwise be refused."""

    def __init__(self, app: Redrive, targets: Targets, hooks: Receiver) -> None:
        self._app, self._own = app, targets.own
        self._settings = DestinationSettings(hooks.url("/hooks"), allow_http=True)
        world = SimpleNamespace(
            app=app, shop=app, own=self._own, now=time.time_ns() // 1000, settings=self._settings, sweep=targets.sweep
        )
        self._cases = _endpoint_cases(targets) | tenancy.cases(world, self._own)
        self._cases["resend"].append({"tenant": SUBJECT, **REASON})  # the command has no `start`
        public = DestinationSettings("https://example.com/new")  # a restricted user may not allow HTTP
        self._cases["destinations.add"].append({"name": "public", "settings": public, "tenant": SUBJECT})
        if missing := OPERATIONS.keys() - self._cases.keys():
            raise RunFailed(f"add a case to benchmarks/operations/calls.py for {', '.join(sorted(missing))}")

    def steps(self) -> Iterator[tuple[str, Cases]]:
        """Yield each operation and its cases. Make the calls before taking the next step."""
        app, own = self._app, self._own
        preparations: dict[str, Callable[[], object]] = {
            "preview_resume": self._pause,
            "plans.preview": self._resume,
            "resume": self._pause,
            "destinations.test": self._connect_destination,
            "limits.unblock": self._block,
            "plans.approve": self._resume,
            "dead_letters.acknowledge": self._close_plans,
            "cancel": self._close_plans,
            "tenant_schedules.run": self._schedule_event,
            "sweeps.latest": self._add_expired_note,
        }
        replacements: dict[str, Callable[[], dict[str, Any]]] = {
            "operations.verify": lambda: {"progress": _stop_verifying},
            "dead_letters.export": lambda: {"filters": DeadLetterFilter(tenant=SUBJECT)},
            "operations.naming.check_known": lambda: {"destination": own.destination},
            "releases.start": lambda: {"replay_id": own.planned},
            "plans.reject": lambda: {"replay_id": self._new_plan(), **REASON},
            "dead_letters.unmark": lambda: {"cause_id": self._expected_cause(), **REASON},
            "sweeps.cancel": lambda: {"sweep": app.sweeps.run("notes", DUE + timedelta(days=1)).id, **REASON},
            "sweeps.resume": lambda: {"sweep": app.sweeps.run("notes", DUE + timedelta(days=1)).id},
            "sweeps.confirm": lambda: {"sweep": app.sweeps.run("old_notes", DUE).id, **REASON},
            "tokens.revoke": lambda: {"token_id": app.tokens.create("eve", Role.VIEWER)[1].id},
            "operations.purge": lambda: {"rules": RetentionRules.parse({"delivered": "26h"})},  # the oldest hour
            "erasures.advance": lambda: {"tenant": self._start_erasure("tenant-00001")},
        }
        for name, cases in self._cases.items():
            if name in preparations:
                preparations[name]()
            yield name, [replacements[name]()] if name in replacements else _distinct(cases)

    def _pause(self) -> None:
        self._app.pause(tenant=SUBJECT, **REASON)

    def _resume(self) -> None:
        for scope in ({"tenant": SUBJECT}, {"destination": self._own.destination}):
            with contextlib.suppress(NotFound):
                self._app.resume(**scope, **REASON)

    def _connect_destination(self) -> None:
        self._app.destinations.update(self._own.destination, self._settings)

    def _block(self) -> None:
        with psycopg.connect(self._app.url) as connection:
            connection.execute(BLOCK, (self._own.destination,))

    def _close_plans(self) -> None:
        """Free the dead letters that earlier calls have reserved, so that the next call has work."""
        for plan in self._app.plans.list(actor=Actor("ann", Role.ADMIN, tenants=frozenset({SUBJECT}))):
            with contextlib.suppress(Conflict):
                self._app.plans.reject(plan.id, actor="ann", **REASON)
            with contextlib.suppress(Conflict):
                self._app.releases.end(plan.id, **REASON)

    def _new_plan(self) -> str:
        self._close_plans()
        return self._app.plans.create(Selection(DeadLetterFilter(tenant=SUBJECT)), actor="bob", **REASON).id

    def _expected_cause(self) -> str:
        selection = Selection(DeadLetterFilter(tenant=SUBJECT, handler="webhook"))
        self._app.dead_letters.acknowledge(selection, expected=True, **REASON)
        return self._app.dead_letters.list_expected(tenant=SUBJECT)[0].id

    def _schedule_event(self) -> None:
        """Replace the schedule's handler, which a command has not imported, with an event."""
        self._app.tenant_schedules.set(
            "daily digest", every="5m", event_type=EVENT_TYPE, destination=self._own.destination, tenant=SUBJECT
        )

    def _add_expired_note(self) -> None:
        with psycopg.connect(self._app.url) as connection:
            connection.execute("INSERT INTO note (tenant_id, created_at) VALUES (%s, '2020-01-01')", (SUBJECT,))

    def _start_erasure(self, tenant: str) -> str:
        self._app.erasures._start(tenant, **REASON)
        return tenant


def _stop_verifying(done: int, total: int) -> None:
    if done >= VERIFIED:
        raise SampleComplete


def _endpoint_cases(targets: Targets) -> dict[str, Cases]:
    endpoint, delivery = [{"endpoint": targets.endpoint}], [{"delivery_id": targets.endpoint_dead}]
    filters = ({}, {"status": "failed"}, {"event_type": EVENT_TYPE}, {"event_id": targets.own.event_key})
    cases = {
        "list": [{}],
        "event_types": [{}],
        **dict.fromkeys(("get", "blockers", "reveal_secret"), endpoint),
        "deliveries": [{"endpoint": targets.endpoint, **options} for options in filters],
        **dict.fromkeys(("delivery", "attempts", "payload", "resend"), delivery),
        "portal_link": [{"portal_url": "https://example.com/portal"}],
        "update": [{"endpoint": targets.endpoint, "description": "changed"}],
        "send_example": [{"endpoint": targets.endpoint, "event_type": EVENT_TYPE}],
        "recover": [{"endpoint": targets.endpoint, "since": datetime.now(UTC) - timedelta(days=1)}],
        "erase_payload": [{"event_id": targets.own.event_key}],
        **dict.fromkeys(("rotate_secret", "disable", "enable", "resume", "dismiss"), endpoint),
        "create": [{"url": "https://example.com/new"}],
        "remove": endpoint,
    }
    return {f"endpoints.{name}": calls for name, calls in cases.items()}


def _distinct(cases: Cases) -> Cases:
    """Drop the cases that differ only in the tests, which aim them at two tenants."""
    return [case for index, case in enumerate(cases) if case not in cases[:index]]
