"""Worker processes run through a promotion or a restore. Their handlers' own log shows which jobs ran."""

import subprocess
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from tests.support.cli_rig import command, environment
from tests.support.failover_rig import rewindable
from tests.support.policies import full_policy
from tests.support.waiting import until

from redrive import Redrive

pytestmark = pytest.mark.critical

JOBS = 40
APP = """
import asyncio, os
from redrive import Permanent, Redrive, Retry
from redrive.worker.settings import WorkerSettings

app = Redrive({url!r}, worker=WorkerSettings(lease_s=6, poll_s=0.2, reap_s=0.1))


def log(event, ctx, payload):
    with open("runs.log", "a") as file:
        file.write(f"{{event}} {{ctx.delivery_id}} {{ctx.handler}} {{ctx.tenant}} {{payload}}\\n")


@app.handler("export")
async def export(ctx, payload):
    log("started", ctx, payload)
    while not os.path.exists("finish"):
        await asyncio.sleep(0.05)
    if payload % 4 == 0:
        raise Permanent("policy")


@app.handler("charge")
async def charge(ctx, payload):
    if payload % 4 == 1 and ctx.attempt == 1:
        raise Retry
    log("charged", ctx, payload)
"""


@contextmanager
def worker(folder: Path, name: str) -> Iterator[None]:
    """Run a worker process, which must survive the block and then stop cleanly."""
    log = folder / f"{name}.log"
    with (
        log.open("w") as output,
        subprocess.Popen(
            command("worker", "--app", "shop:app"), cwd=folder, env=environment(), stdout=output, stderr=output
        ) as process,
    ):
        try:
            yield
            assert process.poll() is None, log.read_text()
            process.terminate()
            assert process.wait(60) == 0, log.read_text()
        finally:
            process.kill()


def runs(folder: Path, event: str) -> Counter[str]:
    lines = (folder / "runs.log").read_text().splitlines()
    return Counter(line.removeprefix(f"{event} ") for line in lines if line.startswith(event))


def states(app: Redrive, deliveries: list[str]) -> Counter[str]:
    return Counter(app.operations.show(delivery).disposition for delivery in deliveries)


@pytest.mark.slow
@pytest.mark.promise("failover-runs-new-work", "postgres-finds-primary")
@pytest.mark.parametrize("registration", ["kept", "lost"])
@pytest.mark.parametrize("kind", ["asynchronous", "synchronous", "postgres_restore", "sqlite"])
@pytest.mark.full_except("asynchronous-lost")
@pytest.mark.postgres
def test_every_job_accepted_after_a_failover_runs(
    kind: str, registration: str, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    policy = full_policy(max_attempts=3, base="10ms", cap="10ms")
    with rewindable(kind, request) as database, Redrive(database.url) as app, ExitStack() as workers:
        app.init()
        (tmp_path / "shop.py").write_text(APP.format(url=database.url))
        (tmp_path / "runs.log").touch()

        def enqueue(handler: str, tenant: str) -> list[str]:
            jobs = [
                app.enqueue(handler, n, key=n, tenant=tenant, policy=policy, allow_unknown=True) for n in range(JOBS)
            ]
            return [job.delivery_id for job in jobs]

        if registration == "lost":
            database.mark()
        workers.enter_context(worker(tmp_path, "first"))
        until(app.operations.workers)
        if registration == "kept":
            database.mark()
        exports = enqueue("export", "acme")
        until(lambda: len(runs(tmp_path, "started")) == JOBS)

        database.rewind()
        if registration == "kept":
            workers.enter_context(worker(tmp_path, "second"))
        charges = enqueue("charge", "globex")
        until(lambda: all(app.operations.show(delivery).fence for delivery in charges))
        (tmp_path / "finish").touch()
        until(lambda: states(app, charges).keys().isdisjoint({"waiting", "leased"}))

        expected = Counter(f"{delivery} charge globex {n}" for n, delivery in enumerate(charges))
        assert runs(tmp_path, "charged") == expected
        until(lambda: len(app.operations.workers()) == (2 if registration == "kept" else 1))
        workers.close()
        assert states(app, charges) == {"delivered": JOBS}
        categories = {attempt.category for delivery in charges for attempt in app.operations.attempts(delivery)}
        assert "worker_lost" not in categories
        assert app.operations.verify().ok
        assert set(runs(tmp_path, "started").values()) == {1}
        if kind == "synchronous":
            assert states(app, exports) == {"delivered": 30, "dead": 10}
        else:
            warnings = (tmp_path / "first.log").read_text()
            assert all(f"{delivery}: attempt 1" in warnings for delivery in exports)
