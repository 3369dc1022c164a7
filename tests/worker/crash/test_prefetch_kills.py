"""Real workers with ``--prefetch`` are stopped and killed while they hold prefetched jobs, in a random mix of work."""

import random
import runpy
import signal
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
from tests.support.cli_rig import spawn, wait_for_exit
from tests.support.engine_support import assert_verified
from tests.support.policies import full_policy

from redrive.app import JobSpec
from redrive.domain.limits import Gate, GateKind

pytestmark = [
    pytest.mark.slow,
    pytest.mark.alone,
    pytest.mark.critical,
    pytest.mark.promise("prefetch-only-safe-work", "accepted-work-runs"),
]

# After a given number of prefetching claims, jobs keep their slots. Once all do, the worker sends itself the signal.
# Every lease without a line in the file "starts" is then a prefetched one.
SHOP = """
import contextlib, os, threading, time
from redrive import Policy, Redrive, Retry
from redrive.worker.prefetch import Prefetcher

app = Redrive(os.environ["REDRIVE_LEDGER"], environment="test")
claims_left, signal_number = map(int, os.environ.get("FAULT", "-1 0").split())
stalls = threading.Event()
all_slots = threading.Barrier(4, lambda: (stalls.clear(), os.kill(os.getpid(), signal_number)), timeout=1)

def add(self, leases, add=Prefetcher.add):
    global claims_left
    add(self, leases)
    claims_left -= claims_left > 0
    if claims_left == 0 and self.count > 4:
        claims_left = -1
        stalls.set()

if "FAULT" in os.environ:
    Prefetcher.add = add

@app.handler("job", policy=Policy(base="1ms", cap="1ms"))
def job(ctx, fails_once):
    with open("starts", "a") as file:
        file.write(f"{ctx.delivery_id}/{ctx.attempt}\\n")
    if stalls.is_set():
        with contextlib.suppress(threading.BrokenBarrierError):
            all_slots.wait()
    time.sleep(0.008)  # shorter jobs make claims so large that most include unsafe work, and are refused
    if fails_once and ctx.attempt == 1:
        raise Retry()
"""
KINDS: dict[str, dict[str, Any]] = {
    "plain": {},
    "two attempts": {"policy": full_policy(max_attempts=2, base="1ms", cap="1ms")},
    "one attempt": {"policy": full_policy(max_attempts=1)},
    "hold": {"policy": full_policy(on_unknown="hold", base="1ms", cap="1ms")},
    "lock": {"lock": "account"},
    "sequence": {"sequence": "account"},
    "limited": {"destination": "crm"},
}


@pytest.mark.full_except("sqlite-0", "postgres-1")
@pytest.mark.parametrize("seed", range(6))
def test_all_work_finishes_and_only_safe_jobs_lose_an_attempt_unstarted(
    url: str, seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("REDRIVE_LEDGER", url)
    (tmp_path / "shop.py").write_text(SHOP)
    rng = random.Random(seed)
    kinds = rng.choices(list(KINDS), weights=[150, 30, 1, 1, 1, 1, 1], k=700) + list(KINDS)
    specs = [
        JobSpec("job", kind != "one attempt" and rng.random() < 0.03, n, tenant=rng.choice("abc"), **KINDS[kind])
        for n, kind in enumerate(kinds)
    ]
    options = ("--prefetch", "--until-idle", "--slots", "4", "--lease", "2", "--solo-children", "2", "-q")
    with runpy.run_path(str(tmp_path / "shop.py"))["app"] as app:
        app.init()
        app.limits.set(Gate(GateKind.DESTINATION, "crm"), concurrency=2)
        kind_of = {job.delivery_id: kind for job, kind in zip(app.enqueue_many(specs), kinds, strict=True)}

        def start_worker(**variables: str) -> Any:
            return spawn("worker", "--app", "shop:app", *options, cwd=tmp_path, REDRIVE_LEDGER=url, **variables)

        for number in rng.sample([signal.SIGTERM, signal.SIGKILL], 2):
            assert wait_for_exit(start_worker(FAULT=f"{rng.randint(1, 3)} {number:d}")).code in (0, -number)
        assert [wait_for_exit(worker).code for worker in [start_worker(), start_worker()]] == [0, 0]

        starts = Counter((tmp_path / "starts").read_text().split())
        assert set(starts.values()) == {1}
        lost_unstarted = 0
        for delivery_id, kind in kind_of.items():
            view = app.operations.show(delivery_id)
            assert view.disposition in ("delivered", "dead")
            assert f"{delivery_id}/{view.attempt}" in starts, f"{kind}: the last attempt never started"
            if unstarted := [n for n in range(1, view.attempt) if f"{delivery_id}/{n}" not in starts]:
                assert kind in ("plain", "two attempts")
                lost_unstarted += len(unstarted)
        assert lost_unstarted, "no worker was killed with prefetched jobs"
        assert_verified(app)
