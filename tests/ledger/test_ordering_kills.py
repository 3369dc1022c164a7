"""Locks and sequences with concurrent producers and killed workers, in real processes.

Handlers record their effects in a file. They detect an overlap with ``flock``, which the kernel releases on a kill.
"""

import json
import random
import subprocess
import sys
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.cli_rig import environment
from tests.support.policies import full_policy
from tests.support.waiting import until

from redrive import UNIQUE, JobSpec, Redrive

WORKER = """
import fcntl, json, os, random, sys, time
from contextlib import ExitStack
from redrive import Redrive, WorkerSettings

url, folder = sys.argv[1:]
app = Redrive(url, worker=WorkerSettings(slots=8, lease_s=3, reap_s=0.1, poll_s=0.1, solo_children=0))
effects = os.open(f"{folder}/effects", os.O_WRONLY | os.O_APPEND | os.O_CREAT)

def record(kind, job):
    os.write(effects, json.dumps({"kind": kind, **job}).encode() + b"\\n")

def run(context, job):
    with ExitStack() as stack:
        for key in filter(None, (job["lock"], job["sequence"])):
            try:
                fcntl.flock(stack.enter_context(open(f"{folder}/{key}", "w")), fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                record("overlap", job)
        record("started", job)
        time.sleep(0.02)
        if random.random() < 0.15:
            raise ConnectionError
        record("finished", job)

app.handler("first")(run)
app.handler("second")(run)
open(f"{folder}/ready-{os.getpid()}", "w").close()
app.run()
"""
POLICY = full_policy(max_attempts=100, base="20ms", cap="100ms")
PRODUCERS = 3
WORKERS = 4
KILLS = 8


class Fleet:
    """Worker processes."""

    def __init__(self, url: str, folder: Path) -> None:
        self._url, self._folder = url, folder
        self.workers: list[subprocess.Popen[bytes]] = []

    def start(self) -> None:
        command = [sys.executable, "-P", "-c", WORKER, self._url, str(self._folder)]
        process = subprocess.Popen(command, env=environment(), stderr=subprocess.DEVNULL)
        self.workers.append(process)
        until((self._folder / f"ready-{process.pid}").exists)

    def kill(self, process: subprocess.Popen[bytes]) -> None:
        process.kill()
        process.wait()
        self.workers.remove(process)

    def effects(self) -> list[dict[str, Any]]:
        return [json.loads(line) for line in (self._folder / "effects").read_text().splitlines()]


def produce(app: Redrive, engine: sa.Engine, seed: int, round_number: int) -> set[str]:
    """Enqueue jobs on keys that all producers share, and return the names of the committed ones."""
    rng, committed, number = random.Random(f"{seed}:{round_number}"), set(), 100 * round_number
    for _ in range(8):
        time.sleep(0.05)
        specs = []
        for _ in range(rng.randrange(1, 4)):
            lock = rng.choice([None, f"lock{rng.randrange(4)}"])
            sequence = None if lock and rng.random() < 0.5 else f"sequence{rng.randrange(6)}"
            job = {"producer": seed, "number": (number := number + 1), "lock": lock, "sequence": sequence}
            handler = rng.choice(["first", "second"])
            specs.append(JobSpec(handler, job, UNIQUE, policy=POLICY, lock=lock, sequence=sequence))
        if seed % 2:
            with engine.connect() as conn:
                conn.begin()
                app.enqueue_many(specs, connection=conn, allow_unknown=True)
                time.sleep(0.02)
                if rng.random() < 0.2:
                    continue  # roll back
                conn.commit()
        else:
            app.enqueue_many(specs, allow_unknown=True)
        committed.update(f"{seed}:{spec.payload['number']}" for spec in specs)
    return committed


@pytest.mark.full
@pytest.mark.alone
@pytest.mark.parametrize("kind", ["sqlite", "postgres"])
def test_killed_workers_cause_no_overlap_reordering_or_stuck_key(
    request: pytest.FixtureRequest, tmp_path: Path, kind: str
) -> None:
    url = f"sqlite:///{tmp_path}/l.db" if kind == "sqlite" else request.getfixturevalue("database")
    fleet, committed, rng = Fleet(url, tmp_path), set(), random.Random(1)
    engine = sa.create_engine(url.replace("postgresql://", "postgresql+psycopg://"))
    with Redrive(url) as app, ThreadPoolExecutor(PRODUCERS) as pool:
        app.init()
        try:
            for _ in range(WORKERS):
                fleet.start()
            until(lambda: len(app.operations.status().workers) == WORKERS)
            for round_number in range(KILLS):
                producers = [pool.submit(produce, app, engine, seed, round_number) for seed in range(PRODUCERS)]
                time.sleep(0.3)
                fleet.kill(rng.choice(fleet.workers))
                fleet.start()
                committed.update(*(producer.result() for producer in producers))
            until(lambda: app.operations.status().dispositions["delivered"].count == len(committed), 150)
        finally:
            for process in list(fleet.workers):
                fleet.kill(process)
            engine.dispose()
        assert app.operations.verify().problems == ()
    effects = fleet.effects()
    assert [effect for effect in effects if effect["kind"] == "overlap"] == []
    assert {f"{e['producer']}:{e['number']}" for e in effects if e["kind"] == "finished"} == committed
    numbers = defaultdict(list)
    for effect in effects:
        if effect["sequence"]:
            numbers[effect["sequence"], effect["producer"]].append(effect["number"])
    assert all(observed == sorted(observed) for observed in numbers.values())
