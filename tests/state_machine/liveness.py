"""Histories with routes, webhooks, limits and circuit breakers, in which no work may wait without a reason."""

from collections.abc import Callable
from dataclasses import replace
from unittest import mock

from tests.state_machine.fleet import POOLS, VERSIONS, Fleet, Member, PrefetchingFleet
from tests.state_machine.machine import REASON, TENANTS, Machine
from tests.state_machine.model import Job, Request, Scope
from tests.state_machine.system import HANDLERS, POLICY, to_gate
from tests.support.duties import run_duties
from tests.support.repairs import delete_wakeup_records

from redrive.domain.breaker import HEARD_US
from redrive.domain.handlers import HTTP_JOB_PREFIX, WEBHOOK, executor_of
from redrive.domain.identity import to_text
from redrive.domain.limits import Gate
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.pools import PRIORITIES
from redrive.domain.ports import LaneDemand
from redrive.domain.units import SECOND
from redrive.ledger.limits.limit_scopes import CONFIGURATION, LimitView
from redrive.ledger.statements import ALL_ROWS
from redrive.ledger.stats.duties import DutyKind
from redrive.ledger.tables.failing_work import list_slowed
from redrive.operations.limits.scopes import scope_options
from redrive.process.shared_loop import run_in_shared_loop
from redrive.testing import Sandbox
from redrive.webhooks.settings import DestinationSettings

EVENT_TYPES = ("order.paid", "order.shipped", "user.created")
JOB_TYPES = ("jobs.mail", "jobs.report")
LIMITS = ({"rate": "1/h"}, {"rate": "1/h", "burst": 3}, {"rate": "1/s"}, {"concurrency": 1}, {"concurrency": 2})
WAITS_S = (3, 12)
"""The lengths of timed pauses and of Retry-After."""
MAX_STEPS = 1000
MAX_IDLE_S = 20
"""Longer than any wait, and shorter than a lease or the minute after which claims check a draining flow anyway."""


def _is_blocked(view: LimitView) -> bool:
    return view.blocked_until_at is not None or view.breaker != "closed"


class LivenessMachine(Machine):
    """Adds obstacles to a history. The model does not predict limits or breakers: it reads which ones are closed."""

    worker_class = Fleet
    worker: Fleet

    def __init__(self, sandbox: Sandbox, seed: int) -> None:
        super().__init__(sandbox, seed)
        choice = self.random.choice
        # A lock, sequence or merge keeps a backlog from forming, and only a backlog is parked.
        self.odds |= {option: choice([0.05, 0.2, 0.5]) for option in ("lock", "sequence", "merge")}
        self.odds["destination"] = choice([0.2, 0.8, 1])
        self.version = 1
        self.pause_ends_s: dict[Scope, float] = {}
        self.levels = [(choice(POOLS), choice(PRIORITIES)) for _ in range(choice([2, 3, 8]))]
        self.unreached = {"open breaker"} if self.worker.dialect == "sqlite" else {"open breaker", "parking"}
        """The obstacles that have yet to delay a delivery. A history continues until it has met them all."""
        self.subscribers = [
            self._add_destination(TENANTS[0], "shop", EVENT_TYPES, "gateway"),
            self._add_destination(TENANTS[0], "books", EVENT_TYPES[:2], choice(["gateway", None])),
            self._add_destination(TENANTS[1], "shop", EVENT_TYPES, None),
        ]
        pools, split = self.random.sample(POOLS, len(POOLS)), choice([1, 2])
        self.worker.add(pools[:split], VERSIONS)
        self.worker.add(pools[split:], VERSIONS[1:])
        self.worker.add(choice([pools, pools[split:]]), VERSIONS[:1])

    def _add_destination(
        self,
        tenant: str,
        name: str,
        event_types: tuple[str, ...],
        credential: str | None,
        channels: tuple[str, ...] = (),
    ) -> tuple[Request, tuple[str, ...]]:
        """Return a template of the destination's deliveries, and its event types. No request is ever sent to it.

        A destination of the tenant ``default`` is internal.
        """
        settings = DestinationSettings(
            f"https://127.0.0.1/{name}", event_types, policy=POLICY, credential_scope=credential, channels=channels
        )
        destination_id = to_text("dst", self.random.randbytes(16))  # it decides the order of claims
        with mock.patch("redrive.webhooks.destinations.new_destination_id", return_value=destination_id):
            self.app.destinations.add(name, settings, tenant=tenant, internal=tenant == "default")
        return Request(tenant, WEBHOOK, "", destination=destination_id, credential=credential), event_types

    def run(self, step_count: int) -> None:
        for step in (self.enqueue, self.publish, self.publish, self.start_everything):  # so that attempts can fail
            self.history.append(step.__name__)
            step()
        super().run(step_count)

    def _choose_weights(self) -> dict[Callable[[], None], float]:
        inherited = {step: weight / 2 for step, weight in super()._choose_weights().items()}
        return inherited | {
            self.enqueue: 6,
            self.publish: 3,
            self.deploy: 0.5,
            self.claim: 6,
            self.start_everything: 2,
            self.wait: 1,
            self.repair: 5,
            self.verify: 0.5,
            self.fail_destination: 5,
            self.retry_after: 2,
            self.toggle_pause: 2,
            self.pause_briefly: 1,
            self.set_limit: 3,
            self.clear_limit: 1,
            self.unblock: 1,
        }

    def _needs_more_steps(self) -> bool:
        assert len(self.history) < MAX_STEPS, f"the history never reached {self.unreached}"
        return bool(self.unreached)

    def _advance(self, seconds: float) -> None:
        super()._advance(seconds)
        for scope, end_s in list(self.pause_ends_s.items()):
            if end_s <= self.model.now_s or scope not in self.model.pauses:
                self.model.pauses.discard(scope)
                del self.pause_ends_s[scope]

    def wait(self) -> None:
        self._advance(self._pick(WAITS_S))
        self.worker.report()

    # Producers

    def _request(self, tenant: str, *, may_merge: bool = True) -> Request:
        request = super()._request(tenant, may_merge=may_merge)
        pool, priority = self.random.choice(self.levels)
        destination = "crm" if request.merge or self._happens("destination") else ""
        return replace(request, destination=destination, pool=pool, priority=priority, version=self.version)

    def deploy(self) -> None:
        """Change the payload version of new jobs and events."""
        self.version = self._pick(version for version in VERSIONS if version != self.version)
        for handler in HANDLERS:
            self.app._handlers[handler].write_version = self.version

    def publish(self) -> None:
        tenant, event_type, key = self._pick(TENANTS[:2]), self._pick(EVENT_TYPES), next(self.keys)
        sequence = self._pick("ab") if self._happens("sequence") else None
        event = self.app.publish(event_type, 0, event_id=key, tenant=tenant, sequence=sequence, version=self.version)
        requests = [
            replace(template, key=key, sequence=sequence, blocks=bool(sequence))
            for template, event_types in self.subscribers
            if template.tenant == tenant and event_type in event_types
        ]
        requests.sort(key=lambda request: request.destination)
        for request, delivery_id in zip(requests, event.deliveries, strict=True):
            self._log("->", job := self.model.enqueue(request), request.destination)
            self.comparison.bind(job, delivery_id)

    # Workers

    def _advance_turns(self) -> None:
        run_in_shared_loop(self.app.ledger.advance_turns())

    def _poll(self, member: Member, demand: LaneDemand) -> None:
        leases = run_in_shared_loop(self.worker.poll(member, demand))
        for lease in leases:
            self._log(job := self.comparison.jobs[to_text("dlv", bytes(lease.delivery_id))])
            self.model.observe_start(job)
            self.leases[job] = lease
        if leases:
            self._advance(1 / 64)  # verify orders the attempts of different workers by their times

    def claim(self) -> None:
        """Let one worker claim a few deliveries, which can leave a flow partly unparked."""
        self.run_duty()
        demand = self._pick([LaneDemand(1), LaneDemand(0, 1), LaneDemand(2, 1, 1)])
        self._poll(self._pick(self.worker.members), demand)

    def start_everything(self) -> None:
        """Check that within a second, workers start every due delivery whose scopes allow an attempt."""
        self.worker.report()
        self._advance_replays()
        self._settle_batches()
        overdue: set[Job] = set()
        while True:
            running_count = len(self.leases)
            self._advance_turns()
            for member in self.random.sample(self.worker.members, len(self.worker.members)):
                self._poll(member, LaneDemand(6, 1, 1))
            ready = self._without_slowed(self.model.ready_jobs(self._read_throttled()))
            if not ready:
                return
            if len(self.leases) == running_count:
                assert overdue.isdisjoint(ready), f"{ready} could start, but did not"
                overdue = set(ready)
                self._wait_for_overdue()

    def _wait_for_overdue(self) -> None:
        self._advance(1)

    def _without_slowed(self, jobs: list[Job]) -> list[Job]:
        """Omit the jobs that are spaced out after their tenant's failures. They must still finish in the end."""
        slowed = self.app.ledger.read_sync(lambda tx: list_slowed(tx, None, ALL_ROWS)) if jobs else {}
        return [job for job in jobs if (job.request.destination, job.request.tenant, job.request.handler) not in slowed]

    def repair(self) -> None:
        assert not run_duties(self.app, DutyKind.REPAIRS), "the duty repaired a wake-up, but none was deleted"

    def _read_throttled(self) -> set[Scope]:
        views = self.app.limits.list()
        waiting_scopes = {scope for job in self.model.jobs if job.state == "waiting" for scope in job.request.scopes}
        if any(view.breaker == "open" and (view.kind, view.name) in waiting_scopes for view in views):
            self.unreached.discard("open breaker")
        if "parking" in self.unreached and self.worker.ask("SELECT seq FROM @delivery_state WHERE parked"):
            self.unreached.discard("parking")
        return {(view.kind, view.name) for view in views if _is_blocked(view) or view.full or view.tokens == 0}

    # Destinations

    def fail_destination(self) -> None:
        """Fail a destination's running attempts, which usually opens its circuit breaker."""
        destination = self._pick(job.request.destination for job in self.leases if job.request.destination)
        self._finish({job: "retryable" for job in self.leases if job.request.destination == destination})
        self.worker.report()
        self._advance(HEARD_US / SECOND)
        self.start_everything()

    def retry_after(self) -> None:
        job, wait_s = self._pick(job for job in self.leases if job.request.destination), self._pick(WAITS_S)
        if executor_of(job.request.handler) == WEBHOOK:
            outcome = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, status=429)
        else:
            outcome = Outcome(OutcomeKind.RETRYABLE, Category.RETRY_REQUESTED, block_destination=True)
        self.worker.end(self.leases.pop(job), replace(outcome, retry_after_us=wait_s * SECOND))
        self.model.finish(job, "retryable", wait_s)

    # Operators

    def _busy_scopes(self) -> list[Scope]:
        return sorted({scope for job in self.model.jobs if job.is_unfinished for scope in job.request.scopes})

    def toggle_pause(self) -> None:
        self._toggle_pause(self._pick(5 * sorted(self.model.pauses) + self._busy_scopes()))

    def pause_briefly(self) -> None:
        scope, wait_s = self._pick(self._busy_scopes()), self._pick(WAITS_S)
        self.app.pause(**scope_options(to_gate(scope)), reason=REASON, duration=wait_s, replace=True)
        self.model.pauses.add(scope)
        self.pause_ends_s[scope] = self.model.now_s + wait_s

    def _limited_gates(self) -> list[Gate]:
        return [view.gate for view in self.app.limits.list() if view.origin not in (None, CONFIGURATION)]

    def set_limit(self) -> None:
        """Add a limit, or change one if there are three, because more would leave no work running."""
        limited = self._limited_gates()
        gate = self._pick(limited if len(limited) >= 3 else map(to_gate, self._busy_scopes()))
        self.app.limits.set(gate, **self._pick(LIMITS))

    def clear_limit(self) -> None:
        self.app.limits.clear(self._pick(self._limited_gates()))

    def unblock(self) -> None:
        gate = self._pick(view.gate for view in self.app.limits.list() if _is_blocked(view))
        self.app.limits.unblock(gate, reason=REASON)

    # The end of a history

    def _lift_limits(self) -> None:
        """Remove or relax every limit. Some blocks and circuit breakers are left to end by themselves."""
        self.worker.report()
        for view in self.app.limits.list():
            if view.origin not in (None, CONFIGURATION) and self.random.random() < 0.5:
                self.app.limits.clear(view.gate)
            elif view.origin:
                self.app.limits.set(view.gate, rate=view.rate and "1000/s", concurrency=view.concurrency and 8)
            # After a probe that got a 429, the next one starts only when its lease would have expired.
            if view.breaker == "half_open" or (_is_blocked(view) and self.random.random() < 0.5):
                self.app.limits.unblock(view.gate, reason=REASON)

    def _run_worker(self) -> None:
        """Let every attempt succeed, until no work is left or none has started for ``MAX_IDLE_S``."""
        self._lift_limits()
        model, progress_s = self.model, self.model.now_s
        while model.now_s < progress_s + MAX_IDLE_S:
            self.start_everything()
            if self.leases:
                self._finish(dict.fromkeys(self.leases, "success"))
                self._advance(1 / 8)
                progress_s = model.now_s
            elif any(job.is_unfinished for job in model.jobs) or self._replays("releasing"):
                self._advance(4)
            else:
                break
        self.comparison.check_states()


class RoutingMachine(LivenessMachine):
    """Also publishes the jobs of an internal destination that all tenants share, and events with channels."""

    def __init__(self, sandbox: Sandbox, seed: int) -> None:
        super().__init__(sandbox, seed)
        self.internal, _ = self._add_destination("default", "jobs", ("jobs.**",), None)
        self.project, _ = self._add_destination(TENANTS[0], "project", (), None, channels=("a",))
        for member in self.worker.members:
            if (WEBHOOK, 1) in member.routes:
                member.routes += [(HTTP_JOB_PREFIX + job_type, 1) for job_type in JOB_TYPES]

    def _choose_weights(self) -> dict[Callable[[], None], float]:
        return super()._choose_weights() | {self.publish_routed: 9}

    def publish_routed(self) -> None:
        tenant, event_type, key = self._pick(TENANTS), self._pick((*JOB_TYPES, "task.done")), next(self.keys)
        sequence, channel = self._pick("ab") if self._happens("sequence") else None, self._pick("ab")
        event = self.app.publish(event_type, 0, event_id=key, tenant=tenant, sequence=sequence, channels=[channel])
        templates = [self.project] if (tenant, channel) == (self.project.tenant, "a") else []
        if event_type in JOB_TYPES:
            templates = [replace(self.internal, tenant=tenant, handler=HTTP_JOB_PREFIX + event_type)]
        for template, delivery_id in zip(templates, event.deliveries, strict=True):
            self._log(
                "->", job := self.model.enqueue(replace(template, key=key, sequence=sequence, blocks=bool(sequence)))
            )
            self.comparison.bind(job, delivery_id)


class PrefetchMachine(LivenessMachine):
    """Uses prefetching claims, and checks that they lease no last attempt, and no ordered or limited work."""

    worker_class = PrefetchingFleet
    worker: PrefetchingFleet

    def _needs_more_steps(self) -> bool:
        return super()._needs_more_steps() or not (self.worker.prefetched and self.worker.refusal_count)

    def _poll(self, member: Member, demand: LaneDemand) -> None:
        views = self.app.limits.list()
        limited = {
            (view.kind, view.name) for view in views if view.rate or view.concurrency or view.breaker != "closed"
        }
        running = set(self.leases.values())
        super()._poll(member, demand)
        for job, lease in self.leases.items():
            if lease not in running and (lease.seq, lease.fence) in self.worker.prefetched:
                assert job.attempts_left, f"the last attempt of {job} was prefetched"
                assert job.request.lock is job.request.sequence is None, f"{job} is ordered, but was prefetched"
                assert limited.isdisjoint(job.request.scopes), f"{job} is limited, but was prefetched"


class LostWakeupMachine(LivenessMachine):
    """Also deletes every wake-up record at random steps. Other steps can come between the loss and its repair."""

    key_tables = ("order_queue",)  # a key that loses its last wake-up keeps a row in order_turn, which blocks nothing

    def __init__(self, sandbox: Sandbox, seed: int) -> None:
        super().__init__(sandbox, seed)
        self.unreached.add("repair")

    def _choose_weights(self) -> dict[Callable[[], None], float]:
        return super()._choose_weights() | {self.delete_wakeups: 6, self.repair: 1, self.create_batch: 1.5}

    def delete_wakeups(self) -> None:
        delete_wakeup_records(self.app.ledger)

    def repair(self) -> None:
        if run_duties(self.app, DutyKind.REPAIRS):
            self._log("repaired")
            self.unreached.discard("repair")

    def _settle_batches(self) -> None:
        self.repair()
        super()._settle_batches()

    def _wait_for_overdue(self) -> None:
        self._advance(5)  # the duty passes over work that will be looked at this soon anyway
        self.repair()

    def _check_integrity(self) -> None:
        self.repair()
        super()._check_integrity()
