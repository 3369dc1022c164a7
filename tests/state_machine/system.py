"""The system under test: an application in a sandbox, and a worker whose every step the test chooses."""

import json
from functools import lru_cache, partial
from types import SimpleNamespace
from typing import Any, NamedTuple

from tests.state_machine.model import BACKOFF_S, DEBOUNCE_S, MAX_ATTEMPTS, Request, Scope
from tests.support.policies import full_policy
from tests.support.reads_support import START, LedgerHarness

from redrive import Context, JobSpec, NotFound, Redrive
from redrive.domain.delivery import Disposition, Lease
from redrive.domain.identity import to_text
from redrive.domain.limits import Gate, GateKind
from redrive.domain.policy import Jitter
from redrive.domain.units import DAY, SECOND
from redrive.process.running_job import RUNNING_JOB
from redrive.testing import Sandbox

HANDLERS = ("sync", "mail")
LEASE_S = 300
OUTAGE_S = 12 * 3600
POLICY = full_policy(
    max_attempts=MAX_ATTEMPTS, max_age=30 * DAY, base=BACKOFF_S * SECOND, jitter=Jitter.NONE, count_throttled=True
)
_STATES = {state: state.label for state in Disposition}
_delivery_id = lru_cache(1000)(partial(to_text, "dlv"))


def to_gate(scope: Scope) -> Gate:
    kind, name = scope
    return Gate(GateKind[kind.upper()], name)


def to_spec(request: Request) -> JobSpec:
    policy = full_policy(POLICY, max_age=OUTAGE_S * SECOND // 2) if request.expires else POLICY
    options: dict[str, Any] = {"tenant": request.tenant, "lock": request.lock, "sequence": request.sequence}
    options |= {"destination": request.destination, "pool": request.pool, "priority": request.priority}
    if request.sequence:
        options["on_dead"] = "block" if request.blocks else "continue"
    if request.merge == "debounce":
        options["debounce"] = DEBOUNCE_S
    else:
        options |= {"if_pending": request.merge, "delay": request.delay_s}
    return JobSpec(request.handler, request.payload, request.key, policy=policy, **options)


class HandlerCall(NamedTuple):
    """The start of an attempt, as its handler sees it."""

    delivery_id: str
    payload: object
    batch_id: str | None


def _current_batch_id(app: Redrive) -> str | None:
    try:
        return app.current_batch().id
    except NotFound:
        return None


class SteppedWorker(LedgerHarness):
    """Claims, records outcomes and reaps on a sandbox's ledger, so that attempts can stay open across other steps."""

    def __init__(self, sandbox: Sandbox) -> None:
        self._sandbox, self._app = sandbox, sandbox.app
        self.url, self.ledger = self._app.url, self._app.ledger
        self._register()

    def _register(self) -> None:
        self.worker = self.register("stepped", json.dumps([[handler, 1] for handler in HANDLERS]))

    @property
    def elapsed_s(self) -> float:
        return (self._sandbox.clock() - START) / SECOND

    def read_states(self) -> dict[str, str]:
        """Return each delivery's state by ID, oldest first. A search after every step would double a history's cost."""
        query = "SELECT delivery_id, disposition FROM @delivery JOIN @delivery_state USING (seq) ORDER BY seq"
        return {_delivery_id(bytes(raw_id)): _STATES[state] for raw_id, state in self.ask(query)}

    def heartbeat(self) -> None:
        self.change("UPDATE @worker SET seen_at = ? WHERE worker = ?", self._sandbox.clock(), self.worker)

    def claim(self, handlers: tuple[str, ...]) -> list[tuple[Lease, HandlerCall]]:
        """Lease every claimable job of these handlers, including jobs that await isolation."""
        routes = [(handler, 1) for handler in handlers]
        leases = [lease for solo in (False, True) for lease in self.reserve(100, LEASE_S * SECOND, routes, solo)]
        return [(lease, self._call(lease)) for lease in sorted(leases, key=lambda lease: lease.seq)]

    def _call(self, lease: Lease) -> HandlerCall:
        context = SimpleNamespace(delivery_id=_delivery_id(bytes(lease.delivery_id)))
        token = RUNNING_JOB.set(lambda: context)
        try:
            return HandlerCall(context.delivery_id, json.loads(bytes(lease.payload)), _current_batch_id(self._app))
        finally:
            RUNNING_JOB.reset(token)


def register_handlers(app: Redrive) -> list[HandlerCall]:
    """Register handlers that succeed, for the real worker. Return the list to which they append their calls."""
    calls: list[HandlerCall] = []

    def record(context: Context, payload: object) -> None:
        calls.append(HandlerCall(context.delivery_id, payload, _current_batch_id(app)))

    for handler in HANDLERS:
        app.handler(handler)(record)
    return calls
