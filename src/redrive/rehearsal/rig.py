"""The receiver, destinations and workers that a rehearsal's checks share."""

import secrets
import time
from collections.abc import Callable
from typing import Final, NamedTuple

from redrive.app import Redrive
from redrive.domain.policy import JOBS, Policy
from redrive.errors import NotFound
from redrive.jobs.producer.producer import MIB
from redrive.jobs.producer.results import to_publications
from redrive.ledger.base import PublishRequest
from redrive.ledger.records import DeliveryView
from redrive.rehearsal.exemptions import set_exemption
from redrive.rehearsal.names import ENVELOPE_VERSION, EVENT_TYPE, OPERATOR, TENANT, actor, administrator
from redrive.rehearsal.processes import WorkerProcess
from redrive.rehearsal.receiver import Behaviour, RehearsalReceiver, address_policy
from redrive.rehearsal.report import require
from redrive.rehearsal.worker import WorkerLaunch
from redrive.webhooks.catalog import FanOut
from redrive.webhooks.compiled import CACHE_TTL_S
from redrive.webhooks.destinations import Destinations
from redrive.webhooks.model import Destination
from redrive.webhooks.publish import Event, fan_out_callback, prepare_event
from redrive.webhooks.sender.request import Timeouts
from redrive.webhooks.settings import DestinationSettings, SigningSecret
from redrive.worker.queues.url import DATABASE
lazy from redrive.runtime.internals import AppInternals

TIMEOUT_S: Final = 120.0
"""The limit on every wait. No check has a tighter deadline, so a busy machine only slows the rehearsal down."""
POLICY: Final = JOBS.overlay(Policy(max_attempts=3, max_age="5m", base="500ms", jitter="none"))
_POLL_S: Final = 0.05
_SIGNING_KEY: Final = "REHEARSAL_SIGNING_KEY"
_AUTHORIZATION: Final = "REHEARSAL_AUTHORIZATION"


class RehearsalEvent(NamedTuple):
    """A published event: its key at the receiver and its delivery ID."""

    key: str
    id: str


class RehearsalHarness:
    """The state of one rehearsal. ``sleep`` raises ``KeyboardInterrupt`` when the rehearsal must stop."""

    def __init__(self, app: Redrive, reason: str, sleep: Callable[[float], None]) -> None:
        self.app = app
        self.reason = reason
        self.sleep = sleep
        self.receiver = RehearsalReceiver()
        self.mechanism = DATABASE
        """The mechanism of new workers. Never the application's own ticket queue."""
        self.workers: list[WorkerProcess] = []
        self._destinations: dict[str, Destination] = {}
        self._run_id = secrets.token_hex(6)

    def close(self) -> None:
        """Stop the workers, then the receiver."""
        self.receiver.may_respond.set()
        self.stop_workers()
        self.receiver.close()

    def point(self, path: str, tenant: str = TENANT) -> Destination:
        """Point a tenant's destination at a path of the receiver, registering the destination if necessary."""
        url = self.receiver.url(path)
        if tenant in self._destinations and self._destinations[tenant].settings.url == url:
            return self._destinations[tenant]
        settings = DestinationSettings(
            url,
            event_types=(EVENT_TYPE,),
            policy=POLICY,
            timeouts=Timeouts(dns=TIMEOUT_S, connect=TIMEOUT_S, first_byte=TIMEOUT_S, total=TIMEOUT_S),
            headers=(("Authorization", f"env:{_AUTHORIZATION}"),),
            secrets=(SigningSecret(f"env:{_SIGNING_KEY}"),),
            allow_http=True,
        )
        registry = Destinations(self.app.ledger, address_policy(self.receiver.port))
        try:
            destination = registry.update(tenant, settings, tenant=tenant, actor=administrator(), reason=self.reason)
        except NotFound:
            destination = registry.add(tenant, settings, tenant=tenant, actor=administrator(), reason=self.reason)
        if not destination.enabled:
            registry.enable(tenant, tenant=tenant, actor=actor(), reason=self.reason)
        set_exemption(self.app, destination, self.reason, exempt=True)
        self._destinations[tenant] = destination
        if self._running_workers:
            self.sleep(2 * CACHE_TTL_S)  # workers cache destinations
        return destination

    def publish(self, key: str, behaviour: Behaviour = Behaviour.ACCEPT, tenant: str = TENANT) -> RehearsalEvent:
        """Publish an event that only rehearsal workers can claim. Within a run, ``key`` is its idempotency key."""
        payload = {"key": key, "behaviour": behaviour.value, "secret": self.receiver.secrets.payload}
        event = prepare_event(Event(EVENT_TYPE, payload, f"{self._run_id}-{key}", tenant), MIB)._replace(
            envelope_version=ENVELOPE_VERSION,
            destination=self._destinations[tenant].destination_id,
        )
        results = self.app.ledger.submit(PublishRequest("cli", OPERATOR, [event], fan_out_callback(FanOut())), {})
        deliveries = to_publications([event], results)[0].deliveries
        require(len(deliveries) == 1, f"publishing an event created {len(deliveries)} deliveries instead of 1")
        return RehearsalEvent(key, deliveries[0])

    def start_workers(self, count: int, lease_s: float = TIMEOUT_S) -> list[WorkerProcess]:
        """Start workers until ``count`` are running, and return all of them once they have registered."""
        canary_secrets, app = self.receiver.secrets, self.app
        env_vars = {_SIGNING_KEY: canary_secrets.signing_key, _AUTHORIZATION: canary_secrets.authorization_header}
        for _ in range(count - len(self._running_workers)):
            name = f"rehearsal_{self._run_id}_{len(self.workers) + 1}"
            launch = WorkerLaunch(
                name, AppInternals(app).place, app.environment, self.mechanism, self.receiver.port, lease_s
            )
            self.workers.append(WorkerProcess(launch, env_vars))
        names = {worker.name for worker in self._running_workers}
        self.wait("the workers to start", lambda: names <= {worker.name for worker in app.operations.workers()})
        return self._running_workers

    def stop_workers(self) -> None:
        """Stop every running worker."""
        for worker in self._running_workers:
            worker.stop()

    @property
    def _running_workers(self) -> list[WorkerProcess]:
        return [worker for worker in self.workers if not worker.is_stopped]

    def wait[T](self, goal: str, probe: Callable[[], T | None], every_s: float = _POLL_S) -> T:
        """Return the first true result of ``probe``. Fail the current check on a timeout or if a worker exits."""
        deadline = time.monotonic() + TIMEOUT_S
        while not (result := probe()):
            for worker in self._running_workers:
                worker.check()
            require(
                time.monotonic() < deadline,
                f"waited {TIMEOUT_S:g} s for {goal}; check for a limit or pause with: redrive status",
            )
            self.sleep(every_s)
        return result

    def finished(self, sent: RehearsalEvent) -> DeliveryView:
        """Wait until a delivery is neither waiting nor running, and return it."""

        def probe() -> DeliveryView | None:
            view = self.app.operations.show(sent.id)
            return None if view.disposition in ("waiting", "leased") else view

        return self.wait(f"{sent.id} to finish", probe)

    def delivered(self, sent: RehearsalEvent) -> DeliveryView:
        """Wait for a delivery, and require that it succeeded with exactly one effect at the receiver."""
        view = self.finished(sent)
        require(view.disposition == "delivered", f"{sent.id} ended as {view.disposition} ({view.last_category})")
        effects = self.receiver.effects[sent.key]
        require(effects == 1, f"{sent.id} took effect {effects} times at the receiver instead of once")
        return view
