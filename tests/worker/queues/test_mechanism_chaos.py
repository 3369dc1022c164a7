"""Worker processes under SIGKILLs, duplicate tickets, a ticket wipe and broker restarts."""

import contextlib
import runpy
import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

import pytest
from tests.support.cli_rig import command, environment
from tests.support.mechanism_rig import BROKERS, new_queue, on_queue, rows, wipe
from tests.support.services.brokers import AWS_ENVIRONMENT, MotoServer, RabbitServer, RedisServer
from tests.support.waiting import until

from redrive import JobSpec
from redrive.domain import timing

pytestmark = pytest.mark.critical

SERVERS = {"redis": RedisServer, "rabbitmq": RabbitServer, "sqs": MotoServer}
BUDGET = 8
TICK_US = 2_000_000
APPLICATION = """
import asyncio, time
from redrive import Policy, Redrive, Retry, WorkerSettings
from redrive.domain import timing
from redrive.runtime import relay_role, ticket_worker

if __name__ == "shop":  # in a worker
    timing.MIN_INTERVAL = {tick_us}
    relay_role.RENEW_S, ticket_worker.EXPIRY_S = 1.0, 3.0

app = Redrive({url!r}, mechanism={mechanism!r}, worker=WorkerSettings(slots=8, lease_s=3, solo_children=1))

@app.handler("job", policy=Policy(max_attempts={budget}, base="10ms", cap="50ms"))
async def job(ctx, number):
    with open("runs", "a") as file:
        file.write(f"{{number}} {{time.time()}}\\n")
    await asyncio.sleep(3600 if number < 0 and ctx.attempt == 1 else 0.01)
    if number % 50 == 0 or (number % 7 == 0 and ctx.attempt == 1):
        raise Retry

@app.schedule("tick", every={tick_us} / 1e6, catch_up="all", overlap="allow")
async def tick(ctx, payload):
    pass
"""


@contextlib.contextmanager
def process(folder: Path, name: str) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(command(name, "--app", "shop:app"), cwd=folder, env=environment()) as started:
        try:
            yield started
        finally:
            started.terminate()


@pytest.mark.slow
@pytest.mark.promise("broker-failures-only-delay")
@pytest.mark.parametrize(
    ("url", "kind", "count", "rounds"),
    [
        ("sqlite", "redis", 100, 1),
        ("postgres", "redis", 100, 1),
        pytest.param("sqlite", "redis", 2000, 4, marks=pytest.mark.full),
        *(pytest.param("postgres", kind, 2000, 4, marks=pytest.mark.full) for kind in BROKERS),
    ],
    indirect=["url"],
)
def test_crashes_cause_no_lost_early_or_over_retried_jobs_and_no_skipped_schedules(
    url: str, kind: str, count: int, rounds: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in AWS_ENVIRONMENT.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(timing, "MIN_INTERVAL", TICK_US)
    (tmp_path / "runs").touch()
    not_before: dict[int, float] = {}

    def runs() -> list[tuple[int, float]]:
        lines = (tmp_path / "runs").read_text().split("\n")[:-1]
        return [(int(number), float(at)) for number, at in map(str.split, lines)]

    def ticks() -> list[tuple[int, str]]:
        return rows(app, "SELECT due_at, decision FROM @job_occurrence ORDER BY due_at")

    with SERVERS[kind]() as server, contextlib.ExitStack() as stack:
        mechanism = new_queue(kind, server.url, "tickets")
        source = APPLICATION.format(url=url, mechanism=mechanism, budget=BUDGET, tick_us=TICK_US)
        (tmp_path / "shop.py").write_text(source)
        app = stack.enter_context(runpy.run_path(str(tmp_path / "shop.py"))["app"])
        app.init()
        workers = [stack.enter_context(process(tmp_path, "worker")) for _ in range(2)]
        until(ticks, 120)  # there are ticks both before and after the crashes
        for step in range(rounds):
            hanging = -1 - step  # runs until its worker is killed
            delays = {hanging: 0} | {number: number % 5 / 2 for number in range(step, count, rounds)}
            not_before |= {number: time.time() + delay for number, delay in delays.items()}
            app.enqueue_many(JobSpec("job", number, key=str(number), delay=delay) for number, delay in delays.items())
            until(lambda: hanging in dict(runs()), 120)  # noqa: B023
            if step % 2 == 0:
                server.restart()
                new_queue(kind, server.url, "tickets")  # the emulator forgets its queues
            on_queue(mechanism, lambda broker: broker.send(50))
            for worker in workers:  # one of them is the relay
                worker.kill()
            killed_at = app.ledger.estimate()
            on_queue(mechanism, wipe)
            workers = [stack.enter_context(process(tmp_path, "worker")) for _ in range(2)]
            until(lambda: [number for number, _ in runs()].count(hanging) > 1, 120)  # noqa: B023
        until(lambda: not rows(app, "SELECT 1 FROM @delivery_state WHERE disposition <= 1"), 240, every_s=0.5)
        until(lambda: ticks()[-1][0] > killed_at, 120)
        occurrences = ticks()
        assert app.operations.verify().ok
        assert rows(app, "SELECT count(*) FROM @dead_letter") == [(count // 50,)]
        assert len(rows(app, "SELECT 1 FROM @attempt WHERE category = 'worker_lost'")) >= rounds

    attempts = Counter(number for number, _ in runs())
    assert attempts.keys() == not_before.keys()
    assert max(attempts.values()) <= BUDGET
    assert [number for number, at in runs() if at < not_before[number]] == []
    assert {decision for _, decision in occurrences} == {"run"}
    assert all(later[0] - earlier[0] == TICK_US for earlier, later in pairwise(occurrences))
