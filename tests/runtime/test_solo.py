"""A payload that kills its worker: who pays for it, and how often."""

import asyncio
import contextlib
import os
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import query
from tests.support.fleet_support import execute
from tests.support.policies import full_policy
from tests.support.services import python
from tests.support.services.process_table import alive
from tests.support.waiting import DEADLINE_S, until, until_async
from tests.support.worker_time import LeaseClock

from redrive import Context, Policy, Redrive
from redrive.app import JobSpec
from redrive.domain.limits import Gate, GateKind
from redrive.domain.ports import LaneDemand
from redrive.operations.pause.pausing import Pausing
from redrive.runtime.isolation import locate_app
from redrive.worker.engine import Worker
from redrive.worker.maintenance import Maintenance, MaintenanceTask
from redrive.worker.queues.database import DatabaseMechanism
from redrive.worker.settings import WorkerSettings

pytestmark = pytest.mark.slow

TASKS = """
import asyncio, ctypes, os, signal
from redrive import Policy, Redrive
from redrive.worker.settings import WorkerSettings

app = Redrive({url!r}, worker=WorkerSettings(slots=50, lease_s=1.0, reap_s=0.1, poll_s=0.5, drain_s=2.0))

@app.handler("job", policy=Policy(max_attempts=3, base="20ms", cap="50ms"))
async def job(context, payload):
    with open({log!r}, "a") as log:
        log.write(f"{{payload['n']}} {{os.getpid()}} {{context.attempt}}\\n")
    await asyncio.sleep(payload.get("s", 0.1))
    ctypes.PyDLL(None).sleep(payload.get("gil_s", 0))
    if payload.get("poison"):
        os.kill(os.getpid(), signal.SIGKILL)

if __name__ == "__main__":
    app.run(until_idle=True)
"""


class Shop:
    """An application in a file of its own, and the processes that work for it."""

    def __init__(self, folder: Path, url: str) -> None:
        self.folder, self.url = folder, url
        self.log = folder / "log"
        self.log.touch()
        (folder / "shop_tasks.py").write_text(TASKS.format(url=url, log=str(self.log)))
        self.app = Redrive(url)
        self.app.init()

    def enqueue(self, payloads: list[dict[str, Any]]) -> None:
        policy = full_policy(max_attempts=3, base="20ms", cap="50ms")
        specs = [
            JobSpec("job", payload, key=payload["n"], tenant=payload.get("tenant", "default"), policy=policy)
            for payload in payloads
        ]
        self.app.enqueue_many(specs, allow_unknown=True)

    def start(self, *arguments: str) -> subprocess.Popen[bytes]:
        command = [sys.executable, *arguments]
        environment = {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, sys.path))}
        return python.Popen(command, cwd=self.folder, env=environment, stderr=subprocess.DEVNULL)

    def worker(self, *arguments: str) -> subprocess.Popen[bytes]:
        return self.start("-m", "redrive", "worker", "--app", "shop_tasks:app", *arguments)

    def calls(self) -> list[tuple[int, int, int]]:
        """(n, process, attempt) of each call of the handler."""
        return [tuple(map(int, line.split())) for line in self.log.read_text().splitlines()]  # type: ignore[misc]

    def ended(self) -> Counter[tuple[str, int]]:
        return Counter((v.disposition, v.attempt) for v in self.app.operations.search(limit=1000).items)


@pytest.fixture
def shop(tmp_path: Path, url: str) -> Iterator[Shop]:
    instance = Shop(tmp_path, url)
    yield instance
    instance.app.close()


def simulate_lost_worker(shop: Shop) -> None:
    """A worker that had everything was killed just now: its leases have run out."""
    routes = [("job", 1)]

    async def claim() -> None:
        worker = await shop.app.ledger.register_worker("wrk_gone", routes)
        while (await shop.app.ledger.claim(worker, routes, LaneDemand(100), 1)).leases:
            pass

    asyncio.run(claim())


@contextlib.contextmanager
def kill_on_exit(process: subprocess.Popen[bytes]) -> Iterator[subprocess.Popen[bytes]]:
    try:
        yield process
    finally:
        if process.poll() is None:
            process.kill()
        process.wait()


@pytest.mark.critical
@pytest.mark.alone
@pytest.mark.promise("poison-attempted-alone")
def test_job_that_crashes_its_worker_makes_each_other_job_lose_at_most_one_attempt(shop: Shop) -> None:
    # A longer lease, so that one process does not take a stall of the other for a crash.
    tasks = shop.folder / "shop_tasks.py"
    tasks.write_text(tasks.read_text().replace("slots=50, lease_s=1.0", "slots=15, solo_children=2, lease_s=3.0"))
    shop.enqueue([{"n": n, "poison": n == 20} for n in range(60)])
    with kill_on_exit(shop.worker("--processes", "2", "--until-idle")) as fleet:
        assert fleet.wait(DEADLINE_S * 2) == 0
    final_states = shop.ended()
    assert final_states["dead", 3] == 1, final_states
    assert final_states["delivered", 1] + final_states["delivered", 2] == 59, "an innocent lost more than one attempt"
    # More than its slots can be with a worker: what has ended and is not yet stored, and what it has just reserved.
    lost = execute(shop.url, "SELECT number, worker FROM {s}attempt WHERE category = 'worker_lost'")
    lost_workers = {worker for number, worker in lost if number == 1}
    assert len(lost_workers) == 1, "only what was with the worker that it killed the first time"
    (dead_letter,) = shop.app.operations.dead_letters().items
    assert (dead_letter.cause, dead_letter.attempts) == ("worker_lost", 3)
    poisoned_pids = [process for n, process, _ in shop.calls() if n == 20]
    neighbours = [{m for m, process, attempt in shop.calls() if process == pid} for pid in poisoned_pids]
    assert len(poisoned_pids) == 3
    isolated_runs = list(zip(poisoned_pids, neighbours, strict=True))[1:]
    for process, process_jobs in isolated_runs:
        position = [n for n, pid, _ in shop.calls() if pid == process].index(20)
        assert position == len(process_jobs) - 1, (
            "after the first time it was the last, and the only one, that its process had"
        )
    assert shop.app.operations.verify().ok


@pytest.mark.promise("poison-attempted-alone", "children-find-the-application")
@pytest.mark.full
def test_poison_job_does_not_kill_the_embedding_process_again(shop: Shop) -> None:
    """A script of its own, not the command: the children find the application through the script."""
    shop.enqueue([{"n": n, "poison": n == 3} for n in range(6)])
    simulate_lost_worker(shop)
    with kill_on_exit(shop.start("shop_tasks.py")) as script:
        assert script.wait(DEADLINE_S) == 0
        assert {process for _, process, _ in shop.calls() if process != script.pid}
    assert shop.ended() == {("delivered", 2): 5, ("dead", 3): 1}
    assert script.pid not in {process for n, process, _ in shop.calls() if n == 3}


@pytest.mark.critical
@pytest.mark.alone
def test_isolated_retry_keeps_its_lease_while_it_holds_the_gil(shop: Shop) -> None:
    shop.enqueue([{"n": 0, "gil_s": 3}])
    simulate_lost_worker(shop)
    with kill_on_exit(shop.worker()) as worker:  # not a burst run, which stops reaping while it waits for a child
        until(lambda: any(disposition in ("delivered", "dead") for disposition, _ in shop.ended()))
        worker.terminate()
        assert worker.wait(DEADLINE_S) == 0
    assert execute(shop.url, "SELECT number FROM {s}attempt WHERE category = 'worker_lost'") == [(1,)]
    assert shop.ended() == {("delivered", 2): 1}
    assert len(shop.calls()) == 1


SCRIPT = """
import sys
import shop_jobs
from shop_lib import app

app.url = sys.argv[1]

if __name__ == "__main__":
    app.run(until_idle=True)
"""

LIBRARY = """
from redrive import Redrive
from redrive.worker.settings import WorkerSettings

app = Redrive("sqlite:///nowhere.db", worker=WorkerSettings(slots=50, lease_s=1.0, reap_s=0.1, poll_s=0.5))
"""

JOBS = """
import os
from redrive import Policy
from shop_lib import app

@app.handler("job", policy=Policy(max_attempts=3, base="20ms", cap="50ms"))
async def job(context, payload):
    with open({log!r}, "a") as log:
        log.write(f"{{payload['n']}} {{os.getpid()}} {{context.attempt}}\\n")
    if payload.get("poison"):
        os._exit(3)
"""


@pytest.mark.promise("children-find-the-application")
@pytest.mark.full
def test_isolated_processes_load_a_multi_module_application_and_its_ledger(shop: Shop) -> None:
    """What is handled elsewhere, the ledger of the command line, and a library that ends the process every time."""
    (shop.folder / "shop_lib.py").write_text(LIBRARY)
    (shop.folder / "shop_jobs.py").write_text(JOBS.format(log=str(shop.log)))
    (shop.folder / "shop-script.py").write_text(SCRIPT)
    shop.enqueue([{"n": n, "poison": n % 2} for n in range(6)])
    simulate_lost_worker(shop)
    with kill_on_exit(shop.start("shop-script.py", shop.url)) as script:
        assert script.wait(DEADLINE_S) == 0
    assert shop.ended() == {("delivered", 2): 3, ("dead", 3): 3}
    assert script.pid not in {process for _, process, _ in shop.calls()}


@pytest.mark.full
@pytest.mark.promise("no-worker-in-a-child")
def test_script_without_a_main_guard_starts_no_second_worker(shop: Shop) -> None:
    """No guard: a child would be a worker like its parent, with children of its own, and so on."""
    text = TASKS.format(url=shop.url, log=str(shop.log)).replace('if __name__ == "__main__":\n    ', "")
    (shop.folder / "shop_tasks.py").write_text(text)
    shop.enqueue([{"n": n} for n in range(4)])
    simulate_lost_worker(shop)
    with kill_on_exit(shop.start("shop_tasks.py")) as script:
        assert script.wait(DEADLINE_S) == 0
    assert shop.ended() == {("delivered", 2): 4}
    assert {process for _, process, _ in shop.calls()} == {script.pid}, "it did it itself"
    assert execute(shop.url, "SELECT count(*) FROM {s}worker") == [(2,)], "and the one that was lost"


UNGUARDED = {
    "no guard": "{top}\napp.run(until_idle=True)",
    "a call before the guard": '{top}\nif __name__ == "__main__":\n    app.run(until_idle=True)',
    "an enqueue before the guard": 'seed = {seed}\nif __name__ == "__main__":\n    {top}\n    app.run(until_idle=True)',
}


def _write_unguarded_script(shop: Shop, end: str) -> Path:
    """A script that notes each time that its top level runs."""
    top = f"open({str(shop.folder / 'tops')!r}, 'a').write('x')"
    seed = 'app.enqueue("job", {"n": 99}, key=os.urandom(8).hex())'
    text = TASKS.format(url=shop.url, log=str(shop.log)).partition("if __name__")[0]
    (shop.folder / "shop_tasks.py").write_text(text + end.format(top=top, seed=seed) + "\n")
    return shop.folder / "tops"


@pytest.mark.alone
@pytest.mark.promise("no-script-runs-twice")
@pytest.mark.parametrize("script_tail", UNGUARDED.values(), ids=UNGUARDED)
@pytest.mark.parametrize("launch_args", [["shop_tasks.py"], ["-m", "shop_tasks"]], ids=["script", "module"])
@pytest.mark.full_except("sqlite-module-no guard", "postgres-module-no guard")
def test_module_without_a_main_guard_is_not_rerun_in_an_isolated_process(
    shop: Shop, script_tail: str, launch_args: list[str]
) -> None:
    top_level_log = _write_unguarded_script(shop, script_tail)
    shop.enqueue([{"n": n} for n in range(3)])
    simulate_lost_worker(shop)
    with kill_on_exit(shop.start(*launch_args)) as script:
        assert script.wait(DEADLINE_S) == 0
    assert top_level_log.read_text() == "x"
    assert shop.ended() == {("delivered", 2): 3, **({("delivered", 1): 1} if "{seed}" in script_tail else {})}
    assert {process for _, process, _ in shop.calls()} == {script.pid}, "it did it itself"


@pytest.mark.promise("no-script-runs-twice", "poison-attempted-alone")
@pytest.mark.full
def test_poison_job_in_a_script_without_a_main_guard_is_dead_lettered(shop: Shop) -> None:
    """It takes the script with it, alone, as often as its budget permits."""
    tops = _write_unguarded_script(shop, UNGUARDED["no guard"])
    shop.enqueue([{"n": n, "poison": n == 1} for n in range(4)])
    statuses = []
    while statuses[-1:] != [0] and len(statuses) < 5:
        with kill_on_exit(shop.start("shop_tasks.py")) as script:
            statuses.append(script.wait(DEADLINE_S))
    assert statuses == [-signal.SIGKILL] * 3 + [0]
    assert tops.read_text() == "xxxx"
    ended = shop.ended()
    assert ended.pop(("dead", 3)) == 1
    assert ended["delivered", 1] + ended["delivered", 2] == 3, "the others lost one attempt at most"


@pytest.mark.promise("children-end-with-their-work")
@pytest.mark.full
def test_burst_worker_waits_for_attempts_in_child_processes(shop: Shop) -> None:
    """However long: ended with the burst it would be lost again, though it is innocent. The drain time is 2 s."""
    shop.enqueue([{"n": 1, "s": 4.0}])
    simulate_lost_worker(shop)
    with kill_on_exit(shop.worker("--burst", "--linger", "2s")) as worker:
        assert worker.wait(DEADLINE_S) == 0
    assert shop.ended() == {("delivered", 2): 1}
    assert worker.pid not in {process for _, process, _ in shop.calls()}


class SlowClosingLedger:
    """A ledger whose closes take a while, and that says what was claimed meanwhile."""

    def __init__(self, ledger: Any) -> None:
        self._ledger = ledger
        self.closing = False
        self.claimed_meanwhile = 0

    def __getattr__(self, name: str) -> Any:
        return getattr(self._ledger, name)

    async def claim(self, *args: Any, **kwargs: Any) -> Any:
        self.claimed_meanwhile += self.closing
        return await self._ledger.claim(*args, **kwargs)

    async def close_attempts(self, *args: Any) -> Any:
        self.closing = True
        await asyncio.sleep(0.1)
        self.closing = False
        return await self._ledger.close_attempts(*args)


@pytest.mark.critical
@pytest.mark.promise("alone-is-alone")
def test_subprocess_for_crash_retries_stores_each_outcome_before_claiming_the_next_job(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A poison that kills at once would have its predecessor charged a second time."""
    app = Redrive(f"sqlite:///{tmp_path / 'ledger.db'}", clock=LeaseClock(monkeypatch))
    app.init()
    payloads: list[int] = []

    @app.handler("job", policy=Policy(max_attempts=3, base="1ms", cap="1ms"))
    async def job(context: Context, payload: Any) -> None:
        payloads.append(payload)

    app.enqueue_many([JobSpec("job", n, key=n) for n in range(4)])
    slow = SlowClosingLedger(app.ledger)

    async def main() -> None:
        lost_worker = await app.ledger.register_worker("wrk_gone", [("job", 1)])
        assert len((await app.ledger.claim(lost_worker, [("job", 1)], LaneDemand(100), 1)).leases) == 4
        worker = Worker(
            slow,
            DatabaseMechanism(slow),
            dict(app._handlers),
            name="wrk_solo",
            settings=WorkerSettings(slots=1, lease_s=0.3, reap_s=0.05, poll_s=0.05),
            random=lambda: 0.5,
            sync_extend=app.ledger.extend_sync,
            is_isolated_child=True,
        )
        reaping = Maintenance([MaintenanceTask("reaping", 0.05, worker.reap)], lambda: 0.5)
        running = asyncio.create_task(worker.run(reaping))
        await until_async(lambda: query(app, "SELECT count(*) FROM attempt WHERE outcome = 'delivered'") == [(4,)])
        worker.stop()
        await running

    asyncio.run(main())
    assert sorted(payloads) == [0, 1, 2, 3]
    assert slow.claimed_meanwhile == 0
    app.close()


@pytest.mark.critical
@pytest.mark.alone
@pytest.mark.promise("alone-is-alone")
@pytest.mark.full_except("postgres")
def test_job_that_crashes_a_subprocess_does_not_make_the_job_run_before_it_lose_an_attempt(shop: Shop) -> None:
    """Each second one kills the child at once, when the one before it has only just ended in it."""
    text = (shop.folder / "shop_tasks.py").read_text().replace("slots=50", "slots=50, solo_children=1")
    (shop.folder / "shop_tasks.py").write_text(text)
    shop.enqueue([{"n": n, "poison": n % 2, "s": 0} for n in range(4)])
    simulate_lost_worker(shop)
    with kill_on_exit(shop.worker("--until-idle")) as worker:
        assert worker.wait(DEADLINE_S) == 0
    assert shop.ended() == {("delivered", 2): 2, ("dead", 3): 2}


@pytest.mark.promise("worker-held-loop")
@pytest.mark.full
def test_isolated_job_that_blocks_the_event_loop_delays_others_only_briefly(shop: Shop) -> None:
    """Its child answers nobody any more: it ends, as if it had been killed."""
    text = (shop.folder / "shop_tasks.py").read_text().replace("slots=50, lease_s=1.0", "slots=9, lease_s=0.4")
    text = text.replace("slots=9", "slots=9, solo_children=1").replace("import asyncio", "import time, asyncio")
    text = text.replace('"job", policy', '"job", timeout="0.2s", policy').replace("await asyncio.sleep(", "time.sleep(")
    (shop.folder / "shop_tasks.py").write_text(text)
    shop.enqueue([{"n": n, "s": 3600 if n == 1 else 0} for n in range(3)])
    simulate_lost_worker(shop)
    with kill_on_exit(shop.worker("--until-idle")) as worker:
        assert worker.wait(DEADLINE_S) == 0
    assert shop.ended() == {("delivered", 2): 2, ("dead", 3): 1}


@pytest.mark.promise("gated-suspects-cost-little")
@pytest.mark.parametrize("children", [8, 0])
@pytest.mark.full
def test_paused_job_awaiting_a_subprocess_retry_blocks_neither_other_jobs_nor_worker_exit(
    shop: Shop, children: int
) -> None:
    """Due all the time, and not to be had: a worker that does it itself works as usual meanwhile."""
    text = (shop.folder / "shop_tasks.py").read_text().replace("slots=50", f"slots=50, solo_children={children}")
    (shop.folder / "shop_tasks.py").write_text(text)
    shop.enqueue([{"n": n, "tenant": "acme"} for n in range(3)])
    simulate_lost_worker(shop)
    asyncio.run(shop.app.ledger.reap(100, [0.5], [("job", 1)]))
    shop.app.pause(tenant="acme", as_is=True, reason="they asked")
    shop.enqueue([{"n": n, "s": 0.02} for n in range(100, 1000)])
    with kill_on_exit(shop.worker("--burst")) as worker:
        assert worker.wait(DEADLINE_S) == 0
    assert shop.ended() == {("waiting", 1): 3, ("delivered", 1): 900}
    assert execute(shop.url, "SELECT count(*) FROM {s}worker") == [(2,)], "this worker and the lost one"


@pytest.mark.full_except("sqlite")
def test_no_isolated_process_starts_until_the_paused_handler_is_resumed(shop: Shop) -> None:
    shop.enqueue([{"n": 1, "s": 0}])
    simulate_lost_worker(shop)
    asyncio.run(shop.app.ledger.reap(100, [0.5], [("job", 1)]))
    pausing, handler = Pausing(shop.app.ledger), Gate(GateKind.HANDLER, "job")
    pausing.pause(handler, reason="it hangs")
    with kill_on_exit(shop.worker("--burst")) as worker:
        assert worker.wait(DEADLINE_S) == 0
    assert execute(shop.url, "SELECT count(*) FROM {s}worker") == [(2,)], "this worker and the lost one"
    with kill_on_exit(shop.worker("--lease", "30s")) as worker:
        until(lambda: any(listed.pid == worker.pid for listed in shop.app.operations.workers()))
        pausing.resume(handler, reason="fixed")
        until(lambda: shop.ended() == {("delivered", 2): 1})
        worker.terminate()
        assert worker.wait(DEADLINE_S) == 0
    assert [pid == worker.pid for _, pid, _ in shop.calls()] == [False]


@pytest.mark.full
@pytest.mark.alone
@pytest.mark.promise("solo-lane-is-wide")
def test_lost_workers_jobs_are_retried_in_parallel_child_processes(shop: Shop) -> None:
    """60 suspects of a quarter of a second each, one after the other, would take 15 s."""
    shop.enqueue([{"n": n, "s": 0.25} for n in range(60)])
    simulate_lost_worker(shop)
    started_at = time.monotonic()
    with kill_on_exit(shop.worker("--until-idle")) as worker:
        assert worker.wait(DEADLINE_S) == 0
    assert shop.ended() == {("delivered", 2): 60}
    children = {process for _, process, _ in shop.calls()}
    assert 2 <= len(children) <= 8
    assert worker.pid not in children
    assert len(shop.calls()) > 2 * len(children), "a child takes one after the other without starting anew"
    assert time.monotonic() - started_at < 40


@pytest.mark.promise("solo-lane-is-wide")
@pytest.mark.full
def test_isolated_processes_exit_when_their_worker_is_killed(shop: Shop) -> None:
    shop.enqueue([{"n": n, "s": 30} for n in range(2)])
    simulate_lost_worker(shop)
    with kill_on_exit(shop.worker()) as worker:
        until(shop.calls)
        (child, *_) = {process for _, process, _ in shop.calls()}
        assert child != worker.pid
        worker.send_signal(signal.SIGKILL)
        worker.wait()
    until(lambda: not alive(child))
    assert not alive(child)


@pytest.mark.critical
@pytest.mark.alone
@pytest.mark.promise("children-end-with-their-work")
@pytest.mark.full_except("postgres")
def test_isolated_processes_shut_down_in_parallel_with_their_worker(shop: Shop) -> None:
    """At once, and not only when it is done: a supervisor gives a worker one drain, and not two."""
    text = (shop.folder / "shop_tasks.py").read_text().replace("drain_s=2.0", "drain_s=15.0")
    (shop.folder / "shop_tasks.py").write_text(text)
    shop.enqueue([{"n": 0, "s": 0}])
    simulate_lost_worker(shop)
    with kill_on_exit(shop.worker()) as worker:
        until(shop.calls)
        ((_, child, _),) = shop.calls()
        shop.enqueue([{"n": 1, "s": 5.0}])
        until(lambda: len(shop.calls()) >= 2)
        assert shop.calls()[1][1] == worker.pid
        worker.send_signal(signal.SIGTERM)
        until(lambda: not alive(child))
        assert shop.ended() == {("delivered", 2): 1, ("leased", 1): 1}, "it still has its own attempt"
        assert worker.wait(DEADLINE_S) == 0
    assert shop.ended() == {("delivered", 2): 1, ("delivered", 1): 1}


@pytest.mark.promise("children-end-with-their-work", "worker-drain")
@pytest.mark.full
def test_sigterm_to_every_process_lets_isolated_attempts_finish(shop: Shop) -> None:
    """As from ``systemctl stop``: the child gets it too, and then hears from its worker."""
    text = (shop.folder / "shop_tasks.py").read_text().replace("drain_s=2.0", "drain_s=15.0")
    (shop.folder / "shop_tasks.py").write_text(text)
    shop.enqueue([{"n": 0, "s": 3.0}])
    simulate_lost_worker(shop)
    with kill_on_exit(shop.worker()) as worker:
        until(shop.calls)
        ((_, child, _),) = shop.calls()
        for pid in (child, worker.pid):
            os.kill(pid, signal.SIGTERM)
            time.sleep(0.1)
        assert worker.wait(DEADLINE_S) == 0
    assert shop.ended() == {("delivered", 2): 1}


@pytest.mark.critical
@pytest.mark.promise("solo-lane-is-wide")
def test_no_isolated_process_is_started_unless_a_worker_crashed(shop: Shop) -> None:
    shop.enqueue([{"n": n, "s": 0} for n in range(50)])
    with kill_on_exit(shop.worker("--until-idle", "--lease", "30s")) as worker:
        assert worker.wait(DEADLINE_S) == 0
    assert {process for _, process, _ in shop.calls()} == {worker.pid}
    rows = execute(shop.url, "SELECT count(*) FROM {s}worker")
    assert rows == [(1,)]


@pytest.mark.promise("poison-attempted-alone", "alone-is-alone", "where-no-child-can-begin")
@pytest.mark.full
def test_jobs_of_a_crashed_worker_are_retried_one_at_a_time_if_no_subprocess_can_import_the_app(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Made inside a function: no other process can import it. Then nothing runs beside it here."""
    settings = WorkerSettings(slots=20, lease_s=1.0, reap_s=0.05, poll_s=0.2)
    app = Redrive(f"sqlite:///{tmp_path / 'ledger.db'}", worker=settings)
    app.init()
    running: list[int] = []
    peak_concurrency: dict[int, int] = {}

    @app.handler("job", policy=Policy(max_attempts=3, base="20ms", cap="50ms"))
    async def job(context: Context, payload: Any) -> None:
        running.append(payload)
        if context.attempt > 1:
            peak_concurrency[payload] = len(running)
        await asyncio.sleep(0.02)
        peak_concurrency[payload] = max(peak_concurrency.get(payload, 0), len(running)) if context.attempt > 1 else 0
        running.remove(payload)

    assert locate_app(app) is None
    app.enqueue_many([JobSpec("job", n, key=n) for n in range(5)])

    async def claim() -> None:
        worker = await app.ledger.register_worker("wrk_gone", [("job", 1)])
        assert len((await app.ledger.claim(worker, [("job", 1)], LaneDemand(100), 1)).leases) == 5

    asyncio.run(claim())
    app.enqueue_many([JobSpec("job", n, key=n) for n in range(5, 500)])  # enough to be at it all the time

    async def main() -> None:
        async with asyncio.timeout(DEADLINE_S):
            await app.work(until_idle=True)

    asyncio.run(main())
    assert [peak_concurrency[n] for n in range(5)] == [1] * 5, "something ran beside a suspect"
    counts = Counter((v.disposition, v.attempt) for v in app.operations.search(limit=1000).items)
    assert counts == {("delivered", 1): 495, ("delivered", 2): 5}
    (message,) = [record.message for record in caplog.records if "solo_app" in record.message]
    assert "cannot find the application" in message
    app.close()
