"""Histories of inherited and named limits, in which stepped workers record each start and end for the judge."""

import itertools
import random
from collections.abc import Callable
from dataclasses import replace
from typing import Any
from unittest import mock

from tests.state_machine.ceiling_judge import Job, Judge, Rate, Scope, Setting
from tests.state_machine.fleet import Fleet, Member
from tests.support.policies import full_policy
from tests.support.reads_support import BUSY, OK
from tests.support.repairs import repair

from redrive import DestinationSettings, JobSpec
from redrive.domain import limits
from redrive.domain.delivery import Lease
from redrive.domain.identity import to_text
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.policy import Jitter
from redrive.domain.ports import ClaimResult, LaneDemand
from redrive.domain.selectors import without_none
from redrive.domain.units import DAY, SECOND
from redrive.ledger.limits import adaptive_rate
from redrive.ledger.maintenance.limit_cleaner import clean_up
from redrive.operations.pause.pausing import Pausing
from redrive.process.shared_loop import run_in_shared_loop
from redrive.testing import Sandbox

HANDLERS = ("export", "mail", "webhook")
WORKER_HANDLERS = (("export", "mail"), ("mail", "webhook"), ("export",), ("webhook",))
TEMPLATES = (Scope("tenant", "*"), Scope("tenant", "*", "export"), Scope("destination", "*"))
RATES = (Rate(0.25, 1), Rate(1, 3), Rate(4, 1), Rate(4, 2))
ADAPTIVE_RATES = (Rate(0.5, 1), Rate(2, 1))
LEASE_S, BACKOFF_S, MAX_STEPS, MAX_BACKLOG = 10, 1, 1000, 40
MAX_OVERDUE_S = 2
"""A free permit can be reserved for another route for one second."""
POLICY = full_policy(max_attempts=100, max_age=DAY, base=BACKOFF_S * SECOND, cap=BACKOFF_S * SECOND, jitter=Jitter.NONE)


def _to_gate(scope: Scope) -> limits.Gate:
    if scope.kind == "tenant":
        return limits.Gate.for_tenant(scope.name, **without_none(handler=scope.handler))
    return limits.Gate(limits.GateKind[scope.kind.upper()], scope.name)


def _to_rate(rate: Rate) -> limits.Rate:
    return limits.Rate(1, per_us=int(rate.interval_s * SECOND))


class ShortLeaseFleet(Fleet):
    def start(self, name: str, handlers: tuple[str, ...]) -> None:
        routes = [(handler, 1) for handler in handlers]
        self.members.append(Member(name, run_in_shared_loop(self.ledger.register_worker(name, routes)), routes))

    async def _claim(self, member: Member, demand: LaneDemand, **options: Any) -> ClaimResult:
        return await self.ledger.claim(member.number, member.routes, demand, LEASE_S * SECOND, **options)


class CeilingMachine:
    def __init__(self, sandbox: Sandbox, seed: int) -> None:
        self.app, self.clock, self.random = sandbox.app, sandbox.clock, random.Random(seed)
        self.fleet, self.judge, self.numbers = ShortLeaseFleet(sandbox), Judge(), itertools.count()
        self.history: list[str] = []
        self.jobs: dict[str, Job] = {}
        self.attempts: dict[Job, tuple[Member, Lease]] = {}
        self.lost_jobs: list[Job] = []
        self.tenants = ["default", "*"]
        self.destinations: dict[str, list[str]] = {}
        self.unreached = {"isolated retry", "template"}
        """A history continues until it has met these cases. Only delays by an inherited limit count."""
        if self.fleet.dialect != "sqlite":
            self.unreached.add("parking")
        for handlers in WORKER_HANDLERS:
            self.fleet.start(f"worker{next(self.numbers)}", handlers)
        for _ in range(2):
            self.add_tenant()

    def run(self, step_count: int) -> None:
        weights: dict[Callable[[], None], float] = {
            self.add_tenant: 1,
            self.enqueue: 5,
            self.publish: 3,
            self.claim: 6,
            self.start_everything: 5,
            self.finish_some: 5,
            self.throttle: 1.5,
            self.kill_worker: 1,
            self.wait: 4,
            self.set_template: 4,
            self.set_named_limit: 3,
            self.clear_limit: 1.5,
            self.adapt_rate: 1,
            self.toggle_pause: 1.5,
            self.clean_up: 4,
            self.repair: 1,
        }
        try:
            self._begin()
            for number in range(MAX_STEPS):
                if number >= step_count and self.unreached <= {"isolated retry"}:  # which draining reaches
                    break
                (step,) = self.random.choices(list(weights), list(weights.values()))
                self.history.append(f"{self.judge.now_s:8.2f} {step.__name__}")
                step()
            self._drain()
            assert not self.unreached, f"the history never reached {self.unreached}"
        except Exception as error:
            error.add_note("\n".join(self.history))
            raise

    def _begin(self) -> None:
        """Give the first tenant a backlog behind each template, which arrives while attempts are running."""
        tenant = self.tenants[-1]
        self._enqueue(6, "export", tenant, "")
        self._poll(self.fleet.members[0], LaneDemand(1))
        self.kill_worker()
        self._enqueue(4, "mail", tenant, "")
        self._publish(4, self.tenants[-2])
        for template in self.random.sample(TEMPLATES, len(TEMPLATES)):
            self._set(template, self._random_setting())
            self.start_everything()

    def _log(self, *details: object) -> None:
        self.history.append(" " * 11 + " ".join(map(str, details)))

    def _advance(self, seconds: float) -> None:
        """Move the clock by less than a lease. Live workers then extend their leases, and sometimes reap others."""
        self.clock.advance(seconds)
        self.judge.now_s += seconds
        for member in self.fleet.members:
            if held := [(lease.seq, lease.fence) for owner, lease in self.attempts.values() if owner is member]:
                assert not run_in_shared_loop(self.app.ledger.extend(member.number, held, LEASE_S * SECOND))
        expired = [job for job in self.lost_jobs if self.judge.running_until_s[job] <= self.judge.now_s]
        if expired and self.random.random() < 0.7:
            run_in_shared_loop(self.app.ledger.reap(1000, [0.0], [(handler, 1) for handler in HANDLERS]))
            for job in expired:
                self.lost_jobs.remove(job)
                self.judge.record_end(job, BACKOFF_S)

    def wait(self) -> None:
        self._advance(self.random.choice([0.25, 1, 3, 8]))

    # Producers

    def add_tenant(self) -> None:
        self.tenants.append(tenant := f"tenant{next(self.numbers)}")
        self.destinations[tenant] = sorted(to_text("dst", self.random.randbytes(16)) for _ in range(2))
        for number, destination_id in enumerate(self.destinations[tenant]):
            settings = DestinationSettings("https://127.0.0.1/", ("order.paid",), policy=POLICY)  # never requested
            with mock.patch("redrive.webhooks.destinations.new_destination_id", return_value=destination_id):
                self.app.destinations.add(f"hook{number}", settings, tenant=tenant)
            self.judge.webhook_destinations.add(destination_id)

    def _unfinished_jobs(self) -> list[Job]:
        return [job for job in self.judge.jobs if not job.is_done]

    def _accept(self, delivery_id: str, handler: str, tenant: str, destination: str) -> None:
        self.jobs[delivery_id] = Job(handler, tenant, destination, self.judge.now_s)
        self.judge.jobs.append(self.jobs[delivery_id])

    def _burst_size(self, most: int) -> int:
        return self.random.randint(1, most if len(self._unfinished_jobs()) < MAX_BACKLOG else 1)

    def enqueue(self) -> None:
        choice = self.random.choice
        self._enqueue(self._burst_size(7), choice(HANDLERS[:2]), choice(self.tenants), choice(["", "", "crm"]))

    def _enqueue(self, count: int, handler: str, tenant: str, destination: str) -> None:
        keys = list(itertools.islice(self.numbers, count))
        self._log(len(keys), handler, tenant, destination)
        specs = [JobSpec(handler, 0, key, tenant, destination=destination, policy=POLICY) for key in keys]
        for result in self.app.enqueue_many(specs, allow_unknown=True):
            self._accept(result.delivery_id, handler, tenant, destination)

    def publish(self) -> None:
        self._publish(self._burst_size(4), self.random.choice(list(self.destinations)))

    def _publish(self, count: int, tenant: str) -> None:
        self._log(count, "events of", tenant)
        for key in itertools.islice(self.numbers, count):
            event = self.app.publish("order.paid", 0, event_id=key, tenant=tenant)
            for delivery_id, destination in zip(event.deliveries, self.destinations[tenant], strict=True):
                self._accept(delivery_id, "webhook", tenant, destination)

    # Workers

    def _poll(self, member: Member, demand: LaneDemand) -> int:
        leases = run_in_shared_loop(self.fleet.poll(member, demand))
        for lease in leases:
            job = self.jobs[to_text("dlv", bytes(lease.delivery_id))]
            self._log(member.name, "starts", lease.seq, job.handler, job.tenant, job.destination)
            self.judge.record_start(job)
            self.attempts[job] = member, lease
            if job.loss_count and job.handler != "webhook":
                self.unreached.discard("isolated retry")
        return len(leases)

    def claim(self) -> None:
        demand = self.random.choice([LaneDemand(1), LaneDemand(2, 1), LaneDemand(20, 4)])
        self._poll(self.random.choice(self.fleet.members), demand)

    def start_everything(self) -> None:
        """Check that workers soon start every due job that nothing limits."""
        waited_s: dict[Job, int] = {}
        while True:
            members = self.random.sample(self.fleet.members, len(self.fleet.members))
            start_count = sum(self._poll(member, LaneDemand(6, 2)) for member in members)
            waited_s = {job: waited_s.get(job, 0) for job in self.judge.startable_jobs()}
            if not waited_s:
                break
            if not start_count:
                assert max(waited_s.values()) < MAX_OVERDUE_S, f"nothing limits {list(waited_s)}, but they wait"
                waited_s = {job: seconds + 1 for job, seconds in waited_s.items()}
                self._advance(1)
        inheriting_jobs = (job for job in self.judge.due_jobs() if job.tenant != "*")
        if any(source in TEMPLATES for job in inheriting_jobs for _, source in self.judge.obstacles(job)):
            self.unreached.discard("template")
        if "parking" in self.unreached and self.fleet.ask(
            "SELECT 1 FROM @parked_flow f JOIN @gate g ON f.scope = @scope_key(g.kind, g.name) AND origin = 'inherited'"
        ):
            self.unreached.discard("parking")

    def _end(self, jobs: list[Job], outcome: Outcome, retry_in_s: float | None = None) -> None:
        leases = [self.attempts.pop(job)[1] for job in jobs]
        self._log(outcome.category, [lease.seq for lease in leases])
        self.fleet.end_all([self.fleet.closing(lease, outcome) for lease in leases])
        for job in jobs:
            self.judge.record_end(job, retry_in_s)

    def finish_some(self) -> None:
        self._end([job for job in self.attempts if self.random.random() < 0.6], OK)
        self._end([job for job in self.attempts if self.random.random() < 0.2], BUSY, BACKOFF_S)

    def throttle(self) -> None:
        """Let a webhook destination respond with 429 and Retry-After."""
        if jobs := [job for job in self.attempts if job.handler == "webhook"]:
            job, wait_s = self.random.choice(jobs), self.random.choice([2, 9])
            outcome = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, status=429, retry_after_us=wait_s * SECOND)
            self._end([job], outcome, wait_s)
            scope, blocks = Scope("destination", job.destination), self.judge.blocked_until_s
            blocks[scope] = max(blocks.get(scope, 0), self.judge.now_s + wait_s)

    def kill_worker(self) -> None:
        member = self.random.choice([owner for owner, _ in self.attempts.values()] or self.fleet.members)
        jobs = [job for job, (owner, _) in self.attempts.items() if owner is member]
        if any(job.loss_count for job in jobs):  # repeated losses would dead-letter the job
            return
        self._log(member.name, [self.attempts.pop(job)[1].seq for job in jobs])
        for job in jobs:
            job.loss_count += 1
            self.judge.running_until_s[job] = self.judge.now_s + LEASE_S
        self.lost_jobs += jobs
        self.fleet.members.remove(member)
        self.fleet.start(f"worker{next(self.numbers)}", tuple(handler for handler, _ in member.routes))

    def clean_up(self) -> None:
        clean_up(self.app.ledger)

    def repair(self) -> None:
        assert not repair(self.app.ledger), "a wake-up was lost"

    # Operators

    def _busy_scopes(self) -> list[Scope]:
        return [scope for job in self._unfinished_jobs() for scope in job.scopes] or [Scope("all")]

    def _random_setting(self) -> Setting:
        concurrency, rate = self.random.randint(1, 4), self.random.choice(RATES)
        return self.random.choice([Setting(concurrency), Setting(concurrency), Setting(None, rate), Setting(2, rate)])

    def _set(self, scope: Scope, setting: Setting) -> None:
        self._log(scope, setting)
        fields = {"concurrency": setting.concurrency, "weight": setting.weight, "exempt": setting.exempt}
        rate = setting.rate
        self.app.limits.set(_to_gate(scope), rate=rate and _to_rate(rate), burst=rate and rate.burst, **fields)
        self.judge.change(scope, setting)

    def set_template(self) -> None:
        self._set(self.random.choice(TEMPLATES), self._random_setting())

    def set_named_limit(self) -> None:
        scope, setting = self.random.choice(self._busy_scopes()), self._random_setting()
        settings = [setting]
        if scope.kind in ("all", "handler"):
            settings = [Setting(concurrency=self.random.randint(5, 12))]
        elif scope.name in self.judge.webhook_destinations or scope.name in self.destinations:
            settings += [setting, Setting(exempt=True), replace(setting, exempt=True)]
            if scope.kind == "tenant" and scope.handler is None:
                settings += [Setting(weight=3)] * 2
        self._set(scope, self.random.choice(settings))

    def clear_limit(self) -> None:
        if scopes := [scope for scope, setting in self.judge.settings.items() if setting != Setting()]:
            self._log(scope := self.random.choice(scopes))
            self.app.limits.clear(_to_gate(scope))
            self.judge.change(scope, Setting())

    def adapt_rate(self) -> None:
        """Give a destination without limits of its own the rate that workers derive from 429 responses."""
        scope = Scope("destination", self.random.choice(sorted(self.judge.webhook_destinations)))
        if self.judge.settings.get(scope, Setting()) == Setting() and scope not in self.judge.adaptive_rates:
            self._log(scope, rate := self.random.choice(ADAPTIVE_RATES))
            change = {_to_gate(scope): adaptive_rate.RateChange(_to_rate(rate), is_new=True)}
            self.app.ledger.transact_sync(lambda tx, now: adaptive_rate.apply(tx, now, change))
            self.judge.adaptive_rates[scope] = rate

    def toggle_pause(self) -> None:
        scopes = [scope for scope in self._busy_scopes() if scope.handler is None and scope.name != "*"]
        self._toggle_pause(self.random.choice(sorted(self.judge.paused) or scopes))

    def _toggle_pause(self, scope: Scope) -> None:
        pausing = Pausing(self.app.ledger)
        action = pausing.resume if scope in self.judge.paused else pausing.pause
        self._log(action.__name__, scope)
        action(_to_gate(scope), reason="test")
        self.judge.paused ^= {scope}

    # The end of a history

    def _drain(self) -> None:
        """Finish all work under the current limits, and check that nothing remains stored for the idle scopes."""
        for scope in sorted(self.judge.paused):
            self._toggle_pause(scope)
        for _ in range(MAX_STEPS):
            self.start_everything()
            if self.attempts:
                self._end(list(self.attempts), OK)
            elif self._unfinished_jobs():
                self._advance(4)
            else:
                break
        assert not self._unfinished_jobs()
        assert set(self.fleet.read_states().values()) == {"delivered"}
        self._advance(max(rate.interval_s * rate.burst for rate in RATES) + 1)
        self.clean_up()
        assert self.fleet.ask("SELECT name FROM @gate WHERE origin = 'inherited'") == []
        assert self.fleet.ask("SELECT seq FROM @permit") == []
