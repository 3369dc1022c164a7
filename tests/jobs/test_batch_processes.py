"""Batches with real worker processes: killed workers, an older release, a failover and a copied ledger."""

import json
import random
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
from tests.jobs.batch_support import settle_batches
from tests.support.cli_rig import environment, ok
from tests.support.failover_rig import rewindable
from tests.support.policies import full_policy
from tests.support.waiting import until

from redrive import UNIQUE, JobSpec, Redrive

pytestmark = [pytest.mark.full, pytest.mark.promise("batch-callbacks")]
WORKER = """
import json, sys, time
from redrive import UNIQUE, Context, JobSpec, Permanent, Policy, Redrive, Retry, WorkerSettings

settings = WorkerSettings(slots=4, lease_s=2, reap_s=0.1, poll_s=0.1, solo_children=0)
app, policy = Redrive(sys.argv[1], worker=settings), Policy(max_attempts=50, base="20ms", cap="50ms")

@app.handler("member", policy=policy, store_result=True)
def member(context, payload):
    time.sleep(0.01)
    if payload == "fails":
        raise Permanent
    if payload == "parent":
        app.current_batch().add(JobSpec("member", child, key=UNIQUE) for child in ("first", "second"))
        if context.attempt == 1:
            raise Retry
    return payload

def callback(context, payload):
    batch = app.current_batch()
    status, results = batch.status(), list(batch.results(only_successful=True))
    with open("callbacks", "a") as file:
        file.write(json.dumps([payload, context.handler, status.waiting + status.running, results]) + "\\n")

app.handler("success", policy=policy)(callback)
app.handler("complete", policy=policy)(callback)
app.run(until_idle=sys.argv[2] == "drain")
"""
POLICY = full_policy(max_attempts=50, max_age="30d", base="20ms", cap="50ms")
KILLS = 8


@pytest.fixture(params=["sqlite", "postgres"])
def url(request, tmp_path):
    return f"sqlite:///{tmp_path}/ledger.db" if request.param == "sqlite" else request.getfixturevalue("database")


def create(app, name, payloads):
    def spec(handler, payload):
        return JobSpec(handler, payload, key=UNIQUE, policy=POLICY)

    members = [spec("member", payload) for payload in payloads]
    callbacks = {"on_success": spec("success", name), "on_complete": spec("complete", name)}
    return app.batch(members, key=name, allow_unknown=True, **callbacks)


def drain(url, folder):
    subprocess.run([sys.executable, "-c", WORKER, url, "drain"], cwd=folder, env=environment(), check=True, timeout=200)


def callback_runs(folder: Path):
    """Return each distinct run as (batch, handler, unfinished members, results). A killed callback runs again."""
    return sorted(map(json.loads, set((folder / "callbacks").read_text().splitlines())))


def count_callback_enqueues(app):
    """Count the callbacks' deliveries, and the enqueues that were deduplicated against them."""

    def query(tx):
        table = "{schema}." if tx.dialect == "postgres" else ""
        callbacks = f"SELECT seq FROM {table}delivery WHERE handler <> 'member'"
        return len(tx.rows(callbacks)) + len(tx.rows(f"SELECT 1 FROM {table}repeat WHERE seq IN ({callbacks})"))

    return app.ledger.read_sync(query)


def test_no_callback_is_missing_or_repeated_when_workers_are_killed(url, tmp_path):
    def start_worker():
        command = [sys.executable, "-c", WORKER, url, "serve"]
        worker = stack.enter_context(subprocess.Popen(command, cwd=tmp_path, env=environment()))
        stack.callback(worker.kill)
        return worker

    def produce(seed):
        """Create the same batches as the other producers, so that they race for each key."""
        with Redrive(url) as producer:
            for name, payloads in members.items():
                create(producer, name, payloads)
                time.sleep(random.Random(f"{seed} {name}").random() / 5)

    def wait_for_callbacks(count):
        until(lambda: count_callback_enqueues(app) >= count, 120, every_s=0.05)

    choices = random.Random(1)
    members = {
        f"batch-{number}": [*range(choices.randint(1, 12)), *choices.choice([[], ["parent"], ["parent"], ["fails"]])]
        for number in range(100)
    }
    expected = []
    for name, payloads in members.items():
        results = [payload for payload in payloads if payload != "fails"] + ["first", "second"] * ("parent" in payloads)
        expected += [[name, handler, 0, results] for handler in ("complete", "success")[: 2 - ("fails" in payloads)]]
    with Redrive(url) as app:
        app.init()
        with ExitStack() as stack, ThreadPoolExecutor(3) as pool:
            workers, producers = [start_worker() for _ in range(4)], [pool.submit(produce, seed) for seed in range(3)]
            for number in range(KILLS):
                wait_for_callbacks((number + 1) * len(expected) // (KILLS + 2))
                workers.pop(0).kill()
                workers.append(start_worker())
            for producer in producers:
                producer.result()
            wait_for_callbacks(len(expected))
        drain(url, tmp_path)
        assert callback_runs(tmp_path) == sorted(expected)
        assert count_callback_enqueues(app) == len(expected)
        assert app.operations.verify().problems == ()


@pytest.mark.parametrize("kind", ["sqlite", "asynchronous"])
def test_callback_that_a_failover_lost_is_enqueued_again_with_the_same_id(request, kind):
    with rewindable(kind, request) as database, Redrive(database.url) as app:
        app.handler("member")(lambda context, payload: None)
        app.init()
        batch = create(app, "import", [1, 2])
        database.mark()
        app.run(burst=True)
        before = [callback.delivery for callback in batch.status().callbacks]
        database.rewind()
        assert settle_batches(app.ledger)
        assert (batch.status().state, count_callback_enqueues(app)) == ("running", 0)
        app.run(burst=True)
        assert [callback.delivery for callback in batch.status().callbacks] == before
        assert (count_callback_enqueues(app), app.operations.verify().problems) == (2, ())


def test_open_batch_continues_on_a_copied_ledger(tmp_path, database):
    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as app:
        app.init()
        create(app, "import", [1, "parent"])
    ok("ledger", "copy", "--to", database, "--ledger", app.url)
    drain(database, tmp_path)
    results = [1, "parent", "first", "second"]
    assert callback_runs(tmp_path) == [["import", handler, 0, results] for handler in ("complete", "success")]
