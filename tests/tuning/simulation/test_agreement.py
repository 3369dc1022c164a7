"""The simulator predicts the behaviour of real workers on a real ledger.

Both meet the same arrivals and the same destination. The real side has its own retry jitter, and runs in virtual time
so that the machine's load cannot change the result.
"""

import asyncio
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Any

import pytest
from tests.support.virtual_time import EPOCH_US, VirtualLoop, open_app, run, virtual_time

from redrive import Redrive, Retry
from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import DELIVERED, Outcome
from redrive.tuning.simulation.engine import simulate
from redrive.tuning.simulation.fleet import Scaling
from redrive.tuning.simulation.scenario import built_in, parse
from redrive.tuning.simulation.workload import SimulatedReceiver, Workload
from redrive.worker.heartbeat import Heartbeat
from redrive.worker.settings import WorkerSettings

SCENARIOS = {
    "breaker": """
        arrivals = { count = 240, over = "60s" }
        workers = { count = 1, slots = 8 }
        limits = { rate = "20/s" }
        breaker = { open_for = "10s" }
        destination = { latency = "200ms", latency_p99 = "1s" }
        outages = { at = "5s", duration = "35s" }
        policies.short = { max_attempts = 3, max_age = "25s" }
    """,
    "quota": """
        arrivals = { count = 240 }
        workers = { count = 2, slots = 4 }
        destination = { latency = "200ms", latency_p99 = "1s", quota = "10/s", retry_after = "2s" }
        failures = { transient = 0.2, invalid = 0.15 }
        policies.short = { max_attempts = 3 }
    """,
    "terminations": """
        arrivals = { count = 240, over = "10s" }
        workers = { count = 2, slots = 8, lease = "6s", startup = "3s" }
        destination = { latency = "1s", latency_p99 = "2s", timeout = "4s" }
        failures = { transient = 0.2, lost_ack = 0.05, slow_ack = 0.05 }
        terminations = [{ at = "4s" }, { at = "9s" }]
        policies.hold = { max_attempts = 3, on_unknown = "hold" }
    """,
    "adaptive-rate": """
        arrivals = { count = 600 }
        workers = { count = 1, slots = 8 }
        destination = { latency = "100ms", latency_p99 = "500ms", quota = "10/s" }
        failures = { invalid = 0.1 }
    """,
    **built_in(),
}
FULL = [
    ("adaptive-rate", "jobs"),
    ("sweep", "jobs"),
    ("outage", "three-tries"),
]


class Failed(Retry):
    """Carries any outcome out of a job handler, including those that only webhooks have, such as a 429."""

    def __init__(self, outcome: Outcome) -> None:
        super().__init__()
        self.outcome = outcome


class RealRun:
    """A scenario on real workers, each with its own connection to the ledger."""

    def __init__(self, loop: VirtualLoop, stack: ExitStack, url: str, workload: Workload, policy: str) -> None:
        self.loop, self.stack, self.url, self.workload = loop, stack, url, workload
        self.scenario = workload.scenario
        self.policy = self.scenario.policies[policy]
        self.receiver = SimulatedReceiver(workload)
        self.stops: list[asyncio.Event] = []
        self.producer = self.open()
        if self.scenario.limits.rate:
            limits = self.scenario.limits
            self.producer.limits.set(Gate(GateKind.DESTINATION, "crm"), rate=str(limits.rate), burst=limits.burst)

    def open(self) -> Redrive:
        workers = self.scenario.workers
        # Without time to drain, a stopped worker abandons its attempts as a killed one does.
        settings = WorkerSettings(
            workers.slots, workers.lease / 1e6, drain_s=0, solo_children=0, breaker=self.scenario.breaker
        )
        app = open_app(self.loop, self.url, worker=settings)
        self.stack.callback(app.close)

        @app.handler("call", policy=self.policy)
        async def call(context: Any, number: int) -> None:
            outcome, duration = self.receiver.respond(number, self.loop.now_us() - EPOCH_US, self.receiver.draw(number))
            await asyncio.sleep(duration / 1e6)
            if outcome is not DELIVERED:
                raise Failed(outcome)

        return app

    async def work(self) -> None:
        self.stops.append(asyncio.Event())
        await self.open().work(stop=self.stops[-1])

    async def replace_worker(self, at: int) -> None:
        await asyncio.sleep(at / 1e6)
        self.stops.pop(0).set()
        await asyncio.sleep(self.scenario.workers.startup / 1e6)
        await self.work()

    async def deliver_all(self) -> list[str]:
        deliveries = []
        async with asyncio.timeout(7200), asyncio.TaskGroup() as tasks:
            for _ in range(self.scenario.workers.count):
                tasks.create_task(self.work())
            for termination in self.scenario.terminations:
                for _ in range(termination.workers):
                    tasks.create_task(self.replace_worker(termination.at))
            for number, at in enumerate(self.workload.arrivals):
                await asyncio.sleep(at / 1e6 - self.loop.time())
                deliveries.append(self.producer.enqueue("call", number, key=str(number), destination="crm").delivery_id)
            while await self.producer.ledger.outstanding([("call", 1)]):
                await asyncio.sleep(2)
            for stop in self.stops:
                stop.set()
        return deliveries


def beat_on_the_loop(heartbeat: Heartbeat) -> None:
    """Replace the heartbeat's thread, which waits in real time."""

    def beat() -> None:
        if not heartbeat._stop.is_set():
            heartbeat.run_once()
            beat_on_the_loop(heartbeat)

    asyncio.get_running_loop().call_later(heartbeat.next_delay(), beat)


def measure_real_run(
    workload: Workload, policy: str, seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> tuple[int, int, float]:
    """Return the attempts, dead letters and median latency of a scenario on real workers."""
    url = f"sqlite:///{tmp_path / f'ledger-{seed}.db'}"
    with virtual_time(monkeypatch, seed=seed) as loop, ExitStack() as stack:
        Redrive(url, clock=loop.now_us).init()
        real = RealRun(loop, stack, url, workload, policy)
        histories = [
            list(real.producer.operations.attempts(delivery_id)) for delivery_id in run(loop, real.deliver_all())
        ]
    latencies = [
        history[-1].ended_at - EPOCH_US - arrived_at
        for history, arrived_at in zip(histories, workload.arrivals, strict=True)
        if history and history[-1].outcome == "delivered"
    ]
    return sum(map(len, histories)), len(histories) - len(latencies), median(latencies)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "policy"),
    [
        ("breaker", "short"),
        ("quota", "short"),
        ("terminations", "hold"),
        *(pytest.param(*case, marks=pytest.mark.full) for case in FULL),
    ],
)
@pytest.mark.promise("simulation-agrees")
def test_simulation_agrees_with_real_workers(
    name: str, policy: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    workload = Workload(parse(SCENARIOS[name]))
    [simulated] = (result for result in simulate(workload.scenario, [Scaling.WARM]) if result.policy == policy)

    monkeypatch.setattr("redrive.worker.jobs.outcome_of", lambda failed: failed.outcome)
    monkeypatch.setattr(Heartbeat, "start", beat_on_the_loop)
    # One probe's timing decides the fate of several deliveries, so a single run with a circuit breaker is too noisy.
    seeds = (1, 2, 3) if name == "breaker" else (1,)
    runs = [measure_real_run(workload, policy, seed, tmp_path, monkeypatch) for seed in seeds]
    attempts, dead_letters, p50 = map(median, zip(*runs, strict=True))
    print(
        f"{name}, simulated / real: attempts {simulated.attempts} / {attempts}, "
        f"dead letters {simulated.dead_letters} / {dead_letters}, p50 {simulated.p50_us} / {p50:.0f} us"
    )

    assert simulated.attempts == pytest.approx(attempts, rel=0.1)
    assert simulated.dead_letters == pytest.approx(dead_letters, rel=0.1)
    assert simulated.p50_us == pytest.approx(p50, rel=0.2)
