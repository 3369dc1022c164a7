"""SIGKILL at every failpoint: the contract holds, the three logs agree, and the crash atlas says what happened."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path

import pytest
from examples.demo.receiver import Receiver
from tests.worker.crash.atlas import FAILPOINT_DESCRIPTIONS, PAGE, render, structure
from tests.worker.crash.conftest import POSTGRES_IN_FULL, MakeRig, NewLedger, databases
from tests.worker.crash.rig import KILLED, Rig, receiver
from tests.worker.crash.scenario import Scenario
from tests.worker.crash.story import JOB, RUNS, WEBHOOK, CrashRun, CrashRuns, run_all_crashes

from redrive.process.failpoint import NAMES

pytestmark = pytest.mark.critical

MAX_HITS = 200
SENT = (("0.1", "200"),)
CALLED = (("0.1", "start"),)
DONE = (*CALLED, ("0.1", "effect"))
LOST = ((1, "unknown", "worker_lost"),)
AT_KILL = {
    "enqueue.before_commit": ("absent", 0, (), ()),
    "enqueue.after_commit": ("waiting", 0, (), ()),
    "reserve.before_commit": ("waiting", 0, (), ()),
    "reserve.after_commit": ("leased", 1, (), ()),
    "execute.before": ("leased", 1, (), ()),
    "connect.before": ("leased", 1, (), ()),
    "send.before": ("leased", 1, (), ()),
    "send.after": ("leased", 1, (), SENT),
    "receive.head": ("leased", 1, (), SENT),
    "execute.after": ("leased", 1, (), SENT),
    "close.before_commit": ("leased", 1, (), SENT),
    "close.after_commit": ("delivered", 1, ((1, "delivered", "ok"),), SENT),
    "close_in.before_commit": ("leased", 1, (), CALLED),
    "extend.before_commit": ("leased", 1, (), CALLED),
    "reap.before_commit": ("leased", 1, (), ()),
    "reap.after_commit": ("waiting", 1, LOST, ()),
}
"""What a kill leaves: disposition, attempts charged, attempts closed, and what the outside has seen."""


@pytest.fixture(scope="module")
def crash_runs_on(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Callable[[str], CrashRuns]:
    """Every run on a ledger; each ledger's are made once."""

    @cache
    def tell(ledger: str) -> CrashRuns:
        folder = tmp_path_factory.mktemp(f"failpoints-{ledger}")
        if ledger == "sqlite":
            return run_all_crashes(folder)
        with databases(request.getfixturevalue("postgres")) as new:
            return run_all_crashes(folder, new)

    return tell


@pytest.fixture(params=["sqlite", "postgres"])
def crash_runs(request: pytest.FixtureRequest, crash_runs_on: Callable[[str], CrashRuns]) -> CrashRuns:
    return crash_runs_on(request.param)


def _get_run(stories: CrashRuns, name: str, kind: str) -> CrashRun:
    run = stories[name, kind]
    if isinstance(run, BaseException):
        raise run
    return run


@pytest.mark.promise("crash-atlas", "postgres-chaos")
def test_every_failpoint_has_a_description_and_an_expected_state() -> None:
    assert tuple(FAILPOINT_DESCRIPTIONS) == tuple(AT_KILL) == NAMES
    assert {name for name, _ in RUNS} == set(NAMES)
    assert {kind for _, kind in RUNS} == {WEBHOOK, JOB}


@pytest.mark.slow
@pytest.mark.alone
@pytest.mark.promise(
    "budget-survives-process-death",
    "duplicates-bounded",
    "lost-none",
    "attempt-written-ahead",
    "reaper-records-worker-lost",
    "crash-atlas",
    "verify-after-kill",
    "contract-on-postgresql",
    "postgres-chaos",
)
@pytest.mark.parametrize(("name", "kind"), RUNS)
def test_worker_killed_at_each_failpoint_loses_no_delivery(crash_runs: CrashRuns, name: str, kind: str) -> None:
    run = _get_run(crash_runs, name, kind)  # raises what the run raised: it asserts the kill, the checker and verify
    snapshot = run.at_kill
    disposition, attempt, attempts, activity = AT_KILL[name]
    expected = DONE if activity == SENT and kind == JOB else activity
    assert (snapshot.disposition, snapshot.attempt, snapshot.attempts) == (disposition, attempt, attempts)
    assert snapshot.seen == expected
    assert run.at_end.disposition == "delivered"
    lost_attempts = [attempt for attempt in run.at_end.attempts if attempt[2] == "worker_lost"]
    lost = snapshot.disposition == "leased" or name == "reap.after_commit"
    assert bool(lost_attempts) == lost
    if snapshot.seen in (SENT, DONE) and snapshot.disposition == "leased":
        assert run.summary["duplicates_explained"] >= 1
    # The one that is refused for good, and the job that is.
    assert run.summary["dead"] == 2


@pytest.mark.promise("crash-atlas")
@pytest.mark.full
@pytest.mark.alone
def test_crash_recovery_doc_page_matches_the_results_of_real_crash_runs(
    crash_runs_on: Callable[[str], CrashRuns],
) -> None:
    on_sqlite, on_postgres = (
        {run: _get_run(crash_runs_on(ledger), *run) for run in RUNS} for ledger in ("sqlite", "postgres")
    )
    written = PAGE.read_text(encoding="utf-8")
    expected = structure(render(on_sqlite, on_postgres))
    assert structure(written) == expected, "write it again: python -m tests.worker.crash.atlas"


@pytest.mark.promise("crash-atlas")
@pytest.mark.parametrize("ledger_factory", POSTGRES_IN_FULL, indirect=True)
@pytest.mark.parametrize("action", ["exit", "stop"])
@pytest.mark.full
def test_deliveries_complete_after_a_worker_exits_or_is_suspended_mid_send(make_rig: MakeRig, action: str) -> None:
    rig = make_rig()
    rig.produce()
    worker = rig.start("work", f"send.after:2:{action}")
    if action == "exit":
        assert worker.wait() == 97
    else:
        worker.until_stopped()
        worker.end()
    rig.finish()
    rig.assert_consistent()


@pytest.fixture
def large_receiver(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Receiver]:
    prefixes = [f"/{name}/{n}" for name in NAMES for n in range(1, MAX_HITS + 1)]
    with receiver(tmp_path_factory.mktemp("crowd"), prefixes) as process:
        yield process


def _kill_at(name: str, n: int, folder: Path, process: Receiver, ledger: str) -> bool:
    """Whether the process passed the failpoint ``n`` times, and so was killed. The contract holds either way."""
    with Rig(folder / str(n), process, Scenario(process.port, f"/{name}/{n}", ledger=ledger)) as rig:
        if name.startswith("enqueue."):
            status = rig.run("produce", f"{name}:{n}")
            rig.produce()
        else:
            rig.produce()
            if name.startswith("reap."):
                assert rig.run("work", "execute.before:6") == KILLED, rig.stderr_tails()
            status = rig.run("work", f"{name}:{n}")
        assert status in (0, KILLED), rig.stderr_tails()
        rig.finish()
        rig.assert_consistent()
        return status == KILLED


@pytest.mark.promise("lost-none")
@pytest.mark.full
@pytest.mark.parametrize("name", NAMES)
def test_deliveries_complete_whichever_hit_of_a_failpoint_kills_the_worker(
    tmp_path: Path, large_receiver: Receiver, ledger_factory: NewLedger, name: str
) -> None:
    killed = 0
    with ThreadPoolExecutor(4) as pool:
        for first in range(1, MAX_HITS, 4):
            fired = list(
                pool.map(
                    lambda n: _kill_at(name, n, tmp_path, large_receiver, ledger_factory()), range(first, first + 4)
                )
            )
            killed += sum(fired)
            if not all(fired):
                break
        else:
            pytest.fail(f"{name} was passed {MAX_HITS} times and more")
    assert killed >= 1
