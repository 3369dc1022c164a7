"""Turns a seed into a scenario: the work, its faults and the operator's steps. Times are seconds from the start."""

import math
import random
from dataclasses import dataclass, field
from itertools import product
from typing import NamedTuple

EPOCH_S = 1_750_032_000 - 120
"""The Unix time of the start, two minutes before a midnight."""
FAULT_AT, SWEEP_INTERVAL_S, HOUR, DAY = 120, 300, 3600, 86_400
ALL_ENDPOINTS_S, DIGEST_S, QUICK_S = HOUR, DAY, 0.05
FAULTS = ("errors", "rejection", "throttling", "hanging", "dropped")
VICTIMS = (("tenant",), ("job",), ("tenant", "type"), ("type",), ())
TENANTS, TYPES = ("acme", "globex", "initech"), ("sync", "mail")


class WayIn(NamedTuple):
    """The documented behaviour of one way to submit work."""

    driver: str
    """The module and class that submit the work."""
    faults: tuple[str, ...] = FAULTS
    fatal: tuple[str, ...] = ("rejection",)
    """The faults that are not retried."""
    is_customers: bool = False
    is_sweep: bool = False

    @property
    def temporary_faults(self):
        return [kind for kind in self.faults if kind != "shorter period"]


WAYS = {
    "task": WayIn("ways:Tasks"),
    "django": WayIn("ways:DjangoTasks", fatal=("errors", "rejection", "throttling", "dropped")),
    "http": WayIn("ways:HttpJobs"),
    "webhook": WayIn("ways:Webhooks", is_customers=True),
    "sweep": WayIn("swept_tables:Sweeps", faults=(*FAULTS, "shorter period"), is_sweep=True),
    "service": WayIn("ways:ServiceJobs", faults=(*FAULTS, "proxy", "delay")),
}
ROTATION = ("task", "django", "http", "webhook", "sweep", "service")
"""The ways of consecutive seeds. A new way changes every scenario, so choose the default seeds again."""
_BREAKER_FAULTS = ("http", "errors"), ("service", "proxy")


class Flow(NamedTuple):
    way: str
    tenant: str
    type: str

    def __str__(self):
        return "/".join(self)


BYSTANDER = Flow("task", "hooli", "audit")
"""Work that shares only the worker with the rest, and never has a fault."""


class Job(NamedTuple):
    """A job, an event or an expired row."""

    id: int
    flow: Flow
    due_at: float
    takes_s: float


class Fault(NamedTuple):
    """A fault of the work that matches ``job``, ``tenant`` and ``type``. None matches everything."""

    way: str
    kind: str
    start: float
    end: float
    retry_after_s: int | None = None
    job: int | None = None
    tenant: str | None = None
    type: str | None = None

    def targets(self, job):
        criteria = zip((self.job, self.way, self.tenant, self.type), (job.id, *job.flow), strict=True)
        return job.flow != BYSTANDER and all(wanted in (None, value) for wanted, value in criteria)


class Step(NamedTuple):
    """An operator's action. A pause or resumption applies to the flow's tenant or type, as ``scope`` says."""

    at: float
    action: str
    flow: Flow
    scope: str = "tenant"

    def targets(self, flow):
        if self.scope == "tenant":
            return flow.tenant == self.flow.tenant
        shares_handler = flow.type == self.flow.type or WAYS[flow.way].is_customers  # all webhooks have one handler
        return flow.way == self.flow.way and shares_handler


@dataclass
class Scenario:
    seed: int
    profile: str
    way: str
    end: float = 0
    jobs: list[Job] = field(default_factory=list)
    faults: list[Fault] = field(default_factory=list)
    steps: list[Step] = field(default_factory=list)
    skips: list[tuple[float, float]] = field(default_factory=list)
    """The start and end of each period without new work that the clock jumps over."""

    @property
    def flows(self):
        return sorted({job.flow for job in self.jobs})

    def fault_of(self, job, at):
        return next((fault for fault in self.faults if fault.start <= at < fault.end and fault.targets(job)), None)

    def add_jobs(self, flow, at, count=1, takes_s=QUICK_S):
        if WAYS[flow.way].is_sweep:
            at += (FAULT_AT - at) % SWEEP_INTERVAL_S
        self.jobs += [Job(len(self.jobs) + number, flow, at, takes_s) for number in range(count)]

    def __str__(self):
        title = f"seed {self.seed}: {self.profile}, {self.way}, {len(self.jobs)} jobs in {self.end} s"
        return "\n  ".join(map(str, [title, *self.faults[:8], *self.steps]))


def generate(seed):
    """Return a scenario. Seeds 0 to 299 rotate through every way, fault and set of victims, and draw the rest."""
    rng, (turn, slot) = random.Random(seed), divmod(seed, len(ROTATION))
    flow = Flow(ROTATION[slot], TENANTS[0], TYPES[0])
    if turn % 4 < 3:
        combinations = list(product(VICTIMS, WAYS[flow.way].faults))
        build, arguments = _incident, combinations[(turn - turn // 4) % len(combinations)]
    else:
        others = _blip, _storm, _burst, _day, _blip, _maintenance
        build, arguments = others[turn // 4 % len(others)], ()
    scenario = Scenario(seed, build.__name__.lstrip("_"), flow.way)
    build(scenario, rng, flow, *arguments)
    return scenario


def _add_traffic(scenario, rng, start, end, every_s=50):
    """Add steady work. The last tenant lacks the first type, so it stays healthy if that type fails."""
    flows = [Flow(scenario.way, tenant, name) for tenant in TENANTS for name in TYPES]
    flows.remove((scenario.way, TENANTS[-1], TYPES[0]))
    if scenario.profile != "storm" and rng.random() < 0.3:
        flows = [flow for flow in flows if flow.type == TYPES[0]]
    offsets = rng.sample(range(2, 40), 2)  # work that arrives together costs less
    for flow in (*flows, BYSTANDER):
        for at in range(start + offsets[flow.tenant == TENANTS[0]], end - 15, every_s):
            scenario.add_jobs(flow, at)
    scenario.end = end


def _add_fault(scenario, victims, flow, kind, start, duration_s, *, backlog, retry_after_s):
    """Add a fault, and work in ``flow`` that meets it at once."""
    if kind == "shorter period":
        victims, backlog, duration_s = ("tenant",), 120, math.inf
    criteria = {name: len(scenario.jobs) if name == "job" else getattr(flow, name) for name in victims}
    scenario.add_jobs(flow, start, 1 if "job" in victims else backlog)
    retry_after_s = retry_after_s if kind == "throttling" else None
    scenario.faults.append(Fault(flow.way, kind, start, start + duration_s, retry_after_s, **criteria))


def _incident(scenario, rng, flow, victims, kind):
    """One fault, to which the operator may respond once its notice is overdue."""
    duration_s = rng.choice([5, 45, 150, 330, 420, math.inf, math.inf])
    largest = 600 if (flow.way, kind) in _BREAKER_FAULTS else 150  # enough to get all of a circuit breaker's probes
    options = {"backlog": rng.choice([1, 5, 26, largest]), "retry_after_s": rng.choice([None, 30, HOUR, HOUR])}
    _add_fault(scenario, victims, flow, kind, FAULT_AT, duration_s, **options)
    at, scope = FAULT_AT + 360, rng.choice(["tenant", "type"])
    responses = [], ["pause"], ["pause", "resume"], ["recover"], ["cancel"], ["acknowledge"], ["acknowledge", "recover"]
    for action in rng.choice(responses):
        scenario.steps.append(Step(at, action, flow, scope))
        at += 120
    _add_traffic(scenario, rng, 0, at + 120)
    if WAYS[flow.way].is_customers:
        for skipped_s in (ALL_ENDPOINTS_S, DIGEST_S - ALL_ENDPOINTS_S):
            scenario.skips.append((scenario.end, scenario.end + skipped_s))
            scenario.end += skipped_s + 120


def _blip(scenario, rng, flow):
    """A fault that the first few retries outlast."""
    kind = rng.choice([kind for kind in WAYS[flow.way].temporary_faults if kind not in WAYS[flow.way].fatal])
    options = {"backlog": rng.choice([1, 5, 26]), "retry_after_s": rng.choice([None, 2])}
    _add_fault(scenario, rng.choice(VICTIMS), flow, kind, FAULT_AT, rng.choice([2, 5]), **options)
    _add_traffic(scenario, rng, 0, 480)


def _burst(scenario, rng, flow):
    """One tenant's healthy backlog, which needs over five minutes unless it is of webhooks or rows."""
    if flow.way == "service":
        for number in range(rng.choice([1, 5])):
            scenario.add_jobs(flow._replace(type=f"long.{number}"), FAULT_AT + 10 * number, 12, takes_s=180)
    else:
        scenario.add_jobs(flow, FAULT_AT, 300, takes_s=24 if flow.way in ("task", "django") else 12)
    _add_traffic(scenario, rng, 0, 720)


def _day(scenario, rng, flow):
    """A healthy day, with a few minutes of work every four hours."""
    for start in range(0, DAY + 1, 4 * HOUR):
        if start:
            scenario.skips.append((scenario.end, start))
        _add_traffic(scenario, rng, start, start + FAULT_AT + 15)
    scenario.end += 300


def _maintenance(scenario, rng, flow):
    """A long pause of healthy work."""
    scope = rng.choice(["tenant", "type"])
    scenario.steps += [Step(150, "pause", flow, scope), Step(600, "resume", flow, scope)]
    _add_traffic(scenario, rng, 0, 780)


def _storm(scenario, rng, flow):
    """An hour of faults that come and go, while the operator clears the dead letters."""
    for start in range(FAULT_AT, HOUR - 300, 120):
        way = rng.choice([scenario.way, scenario.way, "task", "http"])
        victim = Flow(way, rng.choice(TENANTS), rng.choice(TYPES))
        duration_s = rng.choice([5, 90, 200])
        victims, kind = rng.choice(VICTIMS), rng.choice(WAYS[way].temporary_faults)
        _add_fault(scenario, victims, victim, kind, start, duration_s, backlog=4, retry_after_s=60)
    for at in range(530, HOUR, 480):
        scenario.steps.append(Step(at, rng.choice(["acknowledge", "cancel", "recover"]), flow))
    _add_traffic(scenario, rng, 0, HOUR + FAULT_AT, every_s=200)
