"""Workers on one file that are killed, stopped and told to stop at random moments, by a seed."""

import random
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from examples.demo.receiver import Receiver
from tests.worker.crash.conftest import POSTGRES_IN_FULL, MakeRig, NewLedger
from tests.worker.crash.rig import Process, Rig, receiver
from tests.worker.crash.scenario import Scenario

WORKERS = 2
SEEDS, SEEDS_S, MIN_STORMS = 200, 180.0, 40
SIGNALS = (signal.SIGKILL, signal.SIGKILL, signal.SIGSTOP, signal.SIGTERM)


def storm(rig: Rig, rng: random.Random, signals: int, longest_s: float) -> None:
    """Signals at random moments; whoever is hit is replaced, whoever is stopped goes on later."""
    workers = [rig.start("serve") for _ in range(WORKERS)]
    stopped: list[Process] = []
    for _ in range(signals):
        time.sleep(rng.uniform(0.02, longest_s))
        index = rng.randrange(WORKERS)
        signum = rng.choice(SIGNALS)
        workers[index].signal(signum)
        if signum == signal.SIGSTOP:
            stopped.append(workers[index])
        workers[index] = rig.start("serve")
        if stopped and rng.random() < 0.5:
            stopped.pop(0).signal(signal.SIGCONT)
    for worker in stopped:
        worker.signal(signal.SIGCONT)
    for worker in workers + stopped:
        worker.signal(signal.SIGTERM)
    for worker in workers + stopped:
        worker.wait()


@pytest.mark.full
@pytest.mark.promise("duplicates-bounded", "lost-none", "verify-after-kill")
@pytest.mark.parametrize("ledger_factory", POSTGRES_IN_FULL, indirect=True)
def test_all_deliveries_complete_despite_random_worker_kills(make_rig: MakeRig) -> None:
    seed = 20260821
    rig = make_rig(
        events={"ok": 110, "flaky": 50}, jobs={"plain": 60, "sync": 60, "ledgered": 20}, max_attempts=20, slots=20
    )
    producer = rig.start("produce")  # while the workers work
    storm(rig, random.Random(seed), signals=8, longest_s=0.7)
    assert producer.wait() == 0, rig.stderr_tails()
    rig.finish()
    report = rig.assert_consistent()
    assert report.counts["deliveries"] == report.counts["acknowledged"] == 300
    assert report.counts["delivered"] == 300
    assert len(rig.rows("SELECT DISTINCT delivery FROM effect")) == len(rig.rows("SELECT * FROM effect")) == 20


def _run_seeded_storm(seed: int, folder: Path, process: Receiver, ledger: str) -> str | None:
    """What went wrong under this seed, or None."""
    rng = random.Random(seed)
    scenario = Scenario(
        process.port,
        f"/{seed}",
        slots=rng.choice((1, 3, 32)),
        threads=rng.choice((1, 8)),
        max_attempts=20,
        ledger=ledger,
    )
    try:
        with Rig(folder / str(seed), process, scenario) as rig:
            rig.produce()
            storm(rig, rng, signals=rng.randint(1, 6), longest_s=rng.choice((0.2, 0.5, 0.9)))
            rig.finish()
            rig.assert_consistent()
    except Exception as exc:
        return f"seed {seed}: {exc}"
    return None


@pytest.mark.promise("postgres-chaos")
@pytest.mark.full
def test_ledger_stays_consistent_under_seeded_signal_storms(tmp_path: Path, ledger_factory: NewLedger) -> None:
    deadline = time.monotonic() + SEEDS_S
    completed = 0

    def run_seed(seed: int) -> str | None:
        nonlocal completed
        if time.monotonic() > deadline and completed >= MIN_STORMS:
            return None
        completed += 1
        return _run_seeded_storm(seed, tmp_path, process, ledger_factory())

    prefixes = [f"/{seed}" for seed in range(SEEDS)]
    with receiver(tmp_path / "receiver", prefixes) as process, ThreadPoolExecutor(3) as pool:
        failures = [text for text in pool.map(run_seed, range(SEEDS)) if text is not None]
    assert not failures, "\n".join(failures)
    assert completed >= MIN_STORMS
