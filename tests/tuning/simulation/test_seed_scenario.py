"""The scenario that redrive was made for, in virtual time: many partitions, and a dependency that permits ten calls a
second.

Three workers share one limit on the ledger. The dependency keeps its own count, and refuses what is above it for good:
one call too many leaves a dead letter.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
from tests.support.policies import full_policy
from tests.support.virtual_time import VirtualLoop, open_app, run, virtual_time

from redrive import Permanent, Redrive, Retry
from redrive.app import JobSpec
from redrive.domain.limits import Gate, GateKind
from redrive.ledger.limits import limit_scopes
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.ledger.records import AttemptView
from redrive.worker.settings import WorkerSettings

RUNS = [("sqlite", 1), ("sqlite", 2026), ("postgres", 4)]
"""Ledgers and seeds."""
SECOND = 1_000_000
PERMITTED = 10
GAP = SECOND // PERMITTED
SLACK = 40_000
"""Microseconds for a worker to look again and be answered."""
SPREAD = 250_000
"""Over how long workers come back to a gate that opens."""
PARTITIONS = 120
REFUSED = 12
WORKERS = 3
DEPENDENCY = Gate(GateKind.DESTINATION, "dependency")
POLICY = full_policy(max_attempts=5, base=SECOND, cap=10 * SECOND)


class Dependency:
    """Permits :data:`PERMITTED` calls in any second, and counts for itself."""

    def __init__(self, clock: Callable[[], int]) -> None:
        self._clock = clock
        self.calls: list[int] = []
        self.most = 0

    def call(self) -> None:
        now = self._clock()
        self.calls.append(now)
        calls_last_second = sum(1 for at in self.calls[-2 * PERMITTED :] if at > now - SECOND)
        self.most = max(self.most, calls_last_second)
        if calls_last_second > PERMITTED:
            raise Permanent("http_429")


@dataclass
class Fleet:
    """Workers on one ledger, each with an application of its own, and the dependency that they call."""

    loop: VirtualLoop
    url: str
    apps: list[Redrive] = field(default_factory=list)
    refuse: dict[int, Retry] = field(default_factory=dict)
    """What the first call for a partition is answered with."""
    by_worker: list[int] = field(default_factory=list)
    looks: list[list[int]] = field(default_factory=list)
    """When each worker asked for work."""

    def __post_init__(self) -> None:
        self.dependency = Dependency(self.loop.now_us)

    def add(self) -> None:
        app = open_app(self.loop, self.url, worker=WorkerSettings(lease_s=60))
        number = len(self.apps)
        self.apps.append(app)
        self.by_worker.append(0)
        self.looks.append([])
        claim = app.ledger.claim

        async def recording_claim(*arguments: Any, **options: Any) -> Any:
            self.looks[number].append(self.loop.now_us())
            return await claim(*arguments, **options)

        app.ledger.claim = recording_claim  # type: ignore[method-assign]

        @app.handler("partition", policy=POLICY)
        async def partition(context: Any, payload: Any) -> None:
            self.by_worker[number] += 1
            self.dependency.call()
            refused = self.refuse.get(payload) if context.attempt == 1 else None
            await asyncio.sleep(self.loop.random.uniform(0.01, 0.15))
            if refused is not None:
                raise refused

    def enqueue(self, count: int) -> list[str]:
        specs = [
            JobSpec("partition", n, f"p{n}", tenant=f"tenant{n}", destination=DEPENDENCY.name) for n in range(count)
        ]
        return [job.delivery_id for job in self.apps[0].enqueue_many(specs)]

    def work(self, concurrently: Callable[[], Coroutine[Any, Any, None]] | None = None) -> None:
        """Until every delivery has ended, and whatever is done beside."""

        async def main() -> None:
            stop = asyncio.Event()
            workers = [asyncio.create_task(app.work(stop=stop)) for app in self.apps]
            async with asyncio.timeout(120):
                if concurrently is not None:
                    await concurrently()
                while await self.apps[0].ledger.outstanding([("partition", 1)]):
                    await asyncio.sleep(0.5)
            stop.set()
            await asyncio.gather(*workers)

        run(self.loop, main())

    def history(self, deliveries: list[str]) -> list[list[AttemptView]]:
        """Every delivery's attempts."""
        return [list(self.apps[0].operations.attempts(delivery_id)) for delivery_id in deliveries]


@pytest.fixture(params=RUNS, ids=lambda run_params: f"{run_params[0]}-{run_params[1]}")
def fleet(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Fleet]:
    """On every ledger."""
    ledger, seed = request.param
    if ledger == "sqlite":
        url = f"sqlite:///{tmp_path / 'ledger.db'}"
    else:
        url = f"{request.getfixturevalue('database')}?notify=off"
    with open_fleet(url, seed, monkeypatch) as new_fleet:
        yield new_fleet


@contextmanager
def open_fleet(url: str, seed: int, monkeypatch: pytest.MonkeyPatch) -> Iterator[Fleet]:
    """Workers on a new ledger, their dependency's limit in force."""
    with virtual_time(monkeypatch, seed) as loop, ExitStack() as stack:
        Redrive(url, clock=loop.now_us).init()
        new_fleet = Fleet(loop, url)
        for _ in range(WORKERS):
            new_fleet.add()
            stack.callback(new_fleet.apps[-1].close)
        new_fleet.apps[0].limits.set(DEPENDENCY, rate=f"{PERMITTED}/s", burst=1)
        yield new_fleet


def gaps(moments: list[int]) -> list[int]:
    return [after - before for before, after in pairwise(moments)]


def assert_paced(fleet: Fleet, starts: list[int]) -> None:
    """Never above ten in any second, no two together, by the ledger's account and by the dependency's own."""
    assert fleet.dependency.most <= PERMITTED
    assert min(gaps(starts)) >= GAP
    assert min(gaps(fleet.dependency.calls)) >= GAP
    assert [call - start for call, start in zip(fleet.dependency.calls, starts, strict=True)] == [0] * len(starts)


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("permits-before-reservation", "rate-within-its-burst")
@pytest.mark.full_except("sqlite-1")
def test_rate_limit_is_respected_when_a_tenth_of_the_jobs_ask_to_be_retried_later(fleet: Fleet) -> None:
    """A tenth is told to come back at times of its own, some while the others wait still, some long after."""
    rejected = range(0, PARTITIONS, PARTITIONS // REFUSED)
    after = {n: 1.0 + 0.1 * n for n in rejected}
    fleet.refuse = {n: Retry(after=after[n]) for n in rejected}
    assert len(rejected) == REFUSED
    started_at = fleet.loop.now_us()
    deliveries = fleet.enqueue(PARTITIONS)
    fleet.work()

    history = fleet.history(deliveries)
    assert [len(attempts) for attempts in history] == [2 if n in fleet.refuse else 1 for n in range(PARTITIONS)]
    assert [attempts[-1].outcome for attempts in history] == ["delivered"] * PARTITIONS
    assert {attempt.deferrals for attempts in history for attempt in attempts} == {0}
    starts = sorted(attempt.started_at for attempts in history for attempt in attempts)
    assert_paced(fleet, starts)
    assert min(fleet.by_worker) > 0

    # The others wait for nobody: each start before their last one was a first attempt's, or a retry's that was due.
    last = max(attempts[0].started_at for attempts in history)
    before = [at for at in starts if at <= last]
    retries = [history[n][1] for n in rejected]
    early = sum(1 for retry in retries if retry.started_at <= last)
    assert 0 < early < REFUSED
    assert len(before) == PARTITIONS + early
    assert last - started_at <= (PARTITIONS + early) * (GAP + SLACK // 10)

    # The tenth is due when it was told, and not before; it starts as soon as the gate lets it pass.
    due = {n: history[n][0].next_at or 0 for n in rejected}
    for n in rejected:
        retry_after_us = round(after[n] * SECOND)
        assert retry_after_us <= due[n] - history[n][0].ended_at < retry_after_us + POLICY.base
        assert due[n] <= history[n][1].started_at
    for previous_start, start in pairwise(starts):
        overdue = [n for n in rejected if max(due[n], previous_start + GAP) + SLACK < start <= history[n][1].started_at]
        assert not overdue, f"due, with a token to be had: {overdue}"


@pytest.mark.promise("block-on-retry-after")
@pytest.mark.full
def test_handler_can_suspend_its_whole_destination_for_a_delay_after_which_the_rate_limit_still_applies(
    fleet: Fleet,
) -> None:
    """One answer closes the dependency to everybody; nobody is charged, and what comes then is paced."""
    count = 60
    fleet.refuse = {n: Retry(after=30, block=True) for n in range(count)}
    deliveries = fleet.enqueue(count)
    blocked: list[LimitView] = []

    async def watch() -> None:
        app = fleet.apps[0]
        while not blocked or blocked[-1].blocked_until_at is not None:
            await asyncio.sleep(1 if blocked else 0.05)
            view = await app.ledger.read(lambda tx: limit_scopes.find(tx, app.ledger.estimate(), DEPENDENCY))
            assert view is not None
            if view.blocked_until_at is not None:
                fleet.refuse = {}
                blocked.append(view)
            elif blocked:
                return

    fleet.work(watch)
    until = blocked[-1].blocked_until_at or 0
    history = fleet.history(deliveries)
    retried = [attempts for attempts in history if len(attempts) > 1]
    assert 1 <= len(retried) <= 3
    assert all(len(attempts) == 2 for attempts in retried)
    first = [attempts[0] for attempts in retried]
    at = min(attempt.ended_at for attempt in first)
    starts = sorted(attempt.started_at for attempts in history for attempt in attempts)
    assert max(attempt.ended_at for attempt in first) + 30 * SECOND <= until
    assert not [start for start in starts if at < start < until]
    assert_paced(fleet, starts)
    after = [start for start in starts if start >= until]
    assert len(after) == count
    assert after[0] - until <= SPREAD + SLACK
    assert after[-1] - after[0] <= (count - 1) * (GAP + SLACK // 10)

    # Nobody asked all the time, and when it was over they did not come in one instant.
    for claim_times in fleet.looks:
        assert sum(1 for claim_at in claim_times if at + SECOND < claim_at < until - SECOND) <= 35
    first_claim_times = sorted(
        min(claim_at for claim_at in claim_times if claim_at >= until) for claim_times in fleet.looks
    )
    assert min(gaps(first_claim_times)) > 0


@pytest.mark.slow
@pytest.mark.full_except("postgres-4-after")
@pytest.mark.parametrize("offset_s", [-0.02, 0.02], ids=["before", "after"])
def test_job_due_near_the_end_of_another_destinations_block_starts_on_time(fleet, offset_s):
    fleet.refuse = {0: Retry(after=15, block=True)}
    fleet.enqueue(3)
    app, due_times = fleet.apps[0], {}

    async def enqueue_delayed_job():
        await asyncio.sleep(2)
        gate = await app.ledger.read(lambda tx: limit_scopes.find(tx, app.ledger.estimate(), DEPENDENCY))
        due_at = gate.blocked_until_at + offset_s * SECOND
        job = app.enqueue("partition", 3, key="other", delay=(due_at - fleet.loop.now_us()) / SECOND)
        due_times[job.delivery_id] = due_at

    fleet.work(enqueue_delayed_job)
    [(delivery_id, due_at)] = due_times.items()
    [[attempt]] = fleet.history([delivery_id])
    assert attempt.started_at == pytest.approx(due_at, abs=10_000)


@pytest.mark.full
def test_same_seed_gives_the_same_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """What fails here fails again."""

    def claim_times(name: str, seed: int) -> list[list[int]]:
        with open_fleet(f"sqlite:///{tmp_path / name}.db", seed, monkeypatch) as fleet:
            fleet.enqueue(20)
            fleet.work()
            return fleet.looks

    first = claim_times("first", 7)
    assert claim_times("again", 7) == first
    assert claim_times("other", 8) != first
