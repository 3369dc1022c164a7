"""Uniqueness with concurrent producers and killed workers, in real processes."""

import random
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.policies import full_policy

from redrive import Redrive

WORKER = """
import os, signal, sys, time
import sqlalchemy as sa
from redrive import Redrive, WorkerSettings

settings = WorkerSettings(slots=4, lease_s=2, reap_s=0.1, poll_s=0.1, solo_children=0)
app, engine, runs = Redrive(sys.argv[1], worker=settings), sa.create_engine(sys.argv[2]), []

@app.handler("index")
def index(context, payload):
    with engine.connect() as conn:
        seen = conn.scalar(sa.text("SELECT version FROM item WHERE id = :id"), payload)
    time.sleep(0.05)
    runs.append(seen)
    if sys.argv[3] == "crash" and len(runs) >= 25:
        os.kill(os.getpid(), signal.SIGKILL)
    with engine.begin() as conn:
        update = "UPDATE item SET indexed = :seen WHERE id = :id AND indexed < :seen"
        conn.execute(sa.text(update), payload | {"seen": seen})

app.run(until_idle=sys.argv[3] == "drain")
"""
OPTIONS: list[dict[str, Any]] = [
    {"if_pending": "keep"},
    {"if_pending": "replace"},
    {"if_pending": "reschedule", "delay": "20ms"},
    {"debounce": "50ms"},
]
POLICY = full_policy(max_attempts=20, base="50ms", cap="100ms")
KILLS = 6
KEYS = 1000


@pytest.mark.full
@pytest.mark.parametrize("kind", ["sqlite", "postgres"])
def test_deduplicated_indexing_jobs_miss_no_update_when_workers_are_killed(
    request: pytest.FixtureRequest, tmp_path: Path, kind: str
) -> None:
    url = f"sqlite:///{tmp_path}/l.db" if kind == "sqlite" else request.getfixturevalue("database")
    engine_url = url.replace("postgresql://", "postgresql+psycopg://")
    engine, schema = sa.create_engine(engine_url), "" if kind == "sqlite" else "redrive."
    unstarted = sa.text(
        f"SELECT count(*) FROM {schema}delivery d JOIN {schema}delivery_state s USING (seq)"
        " WHERE d.key = :key AND s.disposition = 0 AND s.fence = 0 AND d.max_attempts = 20"
    )
    started_at = time.monotonic()

    def work(mode: str) -> int:
        return subprocess.run([sys.executable, "-c", WORKER, url, engine_url, mode], timeout=90, check=False).returncode

    def produce(seed: int) -> None:
        rng = random.Random(seed)
        while not all(crash.done() for crash in crashes):
            key = (int(4 * (time.monotonic() - started_at)) + rng.randrange(4)) % KEYS  # each key has a last change
            payload = {"id": key, "variant": rng.randrange(2) if key % 4 else 0}
            options = {"key": key, "policy": POLICY, "allow_unknown": True, **OPTIONS[key % 4]}
            with engine.connect() as conn:
                conn.execute(sa.text("UPDATE item SET version = version + 1 WHERE id = :id"), payload)
                if seed % 2:
                    app.enqueue("index", payload, connection=conn, **options)
                    time.sleep(0.01)  # workers try to claim the job while the change is uncommitted
                    (conn.commit if rng.random() < 0.9 else conn.rollback)()
                else:
                    conn.commit()
                    app.enqueue("index", payload, **options)
                assert conn.scalar(unstarted, {"key": str(key)}) <= 1
            time.sleep(0.05)

    with Redrive(url) as app, ThreadPoolExecutor(2) as workers, ExitStack() as stack:
        stack.callback(engine.dispose)
        app.init()
        with engine.begin() as conn:
            conn.execute(sa.text("CREATE TABLE item (id integer PRIMARY KEY, version integer, indexed integer)"))
            conn.execute(sa.text("INSERT INTO item VALUES (:id, 0, 0)"), [{"id": key} for key in range(KEYS)])
        crashes = [workers.submit(work, "crash") for _ in range(KILLS)]
        list(stack.enter_context(ThreadPoolExecutor(4)).map(produce, range(4)))
        assert ([crash.result() for crash in crashes], work("drain")) == ([-9] * KILLS, 0)
        with engine.connect() as conn:
            assert conn.execute(sa.text("SELECT * FROM item WHERE indexed <> version")).all() == []
            runs = conn.scalar(sa.text(f"SELECT count(*) FROM {schema}attempt WHERE outcome = 'delivered'"))
            assert 0 < runs < conn.scalar(sa.text("SELECT sum(version) FROM item"))
        assert not app.operations.dead_letters().items
        assert app.operations.verify().problems == ()
