"""Inherited limits with real worker processes, judged from the lines that the jobs append to one file."""

import sys
from collections import Counter
from functools import partial
from pathlib import Path

import pytest
from tests.support.cli_rig import spawn
from tests.support.fleet_support import execute
from tests.support.policies import full_policy
from tests.support.waiting import until

from redrive import JobSpec, Redrive
from redrive.domain.limits import Gate
from redrive.ledger.lifecycle.reap import reap_lease

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("limits-inherited")]
CEILINGS = {"acme": 2, "globex": 2, "gold": 3, "late": 2}
JOBS_PER_TENANT = 12
POLICY = full_policy(max_attempts=5, base="1ms", cap="10ms")
APP = """
import asyncio, os
from redrive import Redrive, WorkerSettings

settings = WorkerSettings(slots=4, lease_s=600, poll_s=0.2, solo_children=0)
app = Redrive(os.environ["REDRIVE_LEDGER"], worker=settings)


def record(event, tenant):
    with open("records", "a") as file:
        file.write(f"{event} {os.getpid()} {tenant}\\n")


@app.handler("work")
async def work(context, payload):
    record("start", context.tenant)
    await asyncio.sleep(0.01)
    while not os.path.exists("proceed"):
        await asyncio.sleep(0.05)
    record("end", context.tenant)
"""


def peak_concurrency(records: list[list[str]]) -> Counter[str]:
    running: list[tuple[str, str]] = []
    peaks: Counter[str] = Counter()
    for event, pid, tenant in records:
        if event == "start":
            running.append((pid, tenant))
        elif event == "end":
            running.remove((pid, tenant))
        else:
            running = [attempt for attempt in running if attempt[0] != pid]
        peaks |= Counter(tenant for _, tenant in running)
    return peaks


def test_each_tenants_ceiling_holds_when_one_of_three_workers_is_killed(database: str, tmp_path: Path) -> None:
    (tmp_path / "shop.py").write_text(APP)
    (path := tmp_path / "records").touch()

    def read_records() -> list[list[str]]:
        return [line.split() for line in path.read_text().split("\n")[:-1]]

    def enqueue(*tenants: str) -> None:
        specs = [JobSpec("work", 0, key, name, policy=POLICY) for name in tenants for key in range(JOBS_PER_TENANT)]
        app.enqueue_many(specs, allow_unknown=True)

    with Redrive(database) as app:
        app.init()
        app.limits.set(Gate.for_tenant("*"), concurrency=2)
        app.limits.set(Gate.for_tenant("gold"), concurrency=3)
        enqueue("acme", "globex", "gold")
        arguments = "worker", "--app", "shop:app", "-q"
        workers = [spawn(*arguments, cwd=tmp_path, REDRIVE_LEDGER=database) for _ in range(3)]
        try:
            until(lambda: len(read_records()) >= 7)
            enqueue("late")
            until(lambda: len(read_records()) >= sum(CEILINGS.values()))
            victim = next(worker for worker in workers if str(worker.pid) == read_records()[0][1])
            victim.kill()
            victim.wait()
            with path.open("a") as file:
                print("killed", victim.pid, "-", file=file)
            (tmp_path / "proceed").touch()
            # End its leases by hand, because short ones would also expire in the other workers on a busy machine.
            leases = "SELECT seq FROM {s}delivery_state JOIN {s}worker ON worker = leased_by WHERE disposition = 1"
            for (seq,) in execute(database, f"{leases} AND pid = {victim.pid}"):
                app.ledger.transact_sync(partial(reap_lease, seq=seq, expired_by=sys.maxsize))
            until(lambda: not execute(database, "SELECT 1 FROM {s}delivery_state WHERE disposition <> 2"))
        finally:
            for worker in workers:
                worker.kill()
                worker.communicate()
    assert peak_concurrency(read_records()) == CEILINGS
    ends = Counter(tenant for event, _, tenant in read_records() if event == "end")
    assert ends == dict.fromkeys(CEILINGS, JOBS_PER_TENANT)
