"""SIGKILL at each failpoint neither loses nor doubles a result, a chain's next step or an errback."""

import asyncio
from itertools import product
from pathlib import Path

import pytest
from celery.exceptions import WorkerLostError
from tests.support.celery_workflows import build
from tests.support.cli_rig import spawn
from tests.support.fleet_support import execute
from tests.support.waiting import DEADLINE_S

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("celery-writes-with-outcome")]
ROOT = Path(__file__).parents[4]
AFTER_START = ("execute.before", "execute.after", "close.before_commit")
OF_REAPER = ("reap.before_commit", "reap.after_commit")
IN_CI = {
    ("close.before_commit", True, "failure"),
    ("close.before_commit", False, "success"),
    ("close.after_commit", False, "retry"),
}
POINTS = ("reserve.before_commit", "reserve.after_commit", *AFTER_START, "close.after_commit", *OF_REAPER)
CASES = [
    pytest.param(*case, marks=() if case in IN_CI else pytest.mark.full)
    for case in product(POINTS, (False, True), ("success", "failure", "retry"))
]


def kill_worker(url, point, acks_late):
    settings = {"WORKFLOWS_URL": url, "ACKS_LATE": str(acks_late), "REDRIVE_APP": "tests.support.celery_workflows:app"}
    lease = ("--lease", "3s") if point in OF_REAPER else ()  # a new worker reaps only after part of a lease
    only_first = ("--handler", "first")  # or the worker could also be killed with the lease of the next job
    process = spawn("worker", *lease, *only_first, cwd=ROOT, REDRIVE_FAILPOINT=f"{point}:1", **settings)
    try:
        _, errors = process.communicate(timeout=DEADLINE_S)
    finally:
        process.kill()
    assert process.returncode == -9, errors


def count_jobs(url):
    counts = dict(execute(url, "SELECT handler, count(*) FROM {s}delivery GROUP BY handler"))
    return counts.get("next_step", 0), counts.get("errback", 0)


@pytest.mark.postgres
@pytest.mark.parametrize(("point", "acks_late", "ending"), CASES)
def test_killed_worker_neither_loses_nor_doubles_a_write(database, point, acks_late, ending):
    offset_s = 0
    celery, app = build(database, threads=True, acks_late=acks_late, offset_s=lambda: offset_s)
    with app:
        app.init()
        first = celery.signature("first", [ending]).on_error(celery.signature("errback"))
        result = (first | celery.signature("next_step"))()
        if point in OF_REAPER:
            kill_worker(database, "execute.after", acks_late)
            execute(database, "UPDATE {s}delivery_state SET leased_until = started_at + 1")
        kill_worker(database, point, acks_late)

        committed = {"success": ("SUCCESS", 1, 0), "failure": ("FAILURE", 0, 1), "retry": ("RETRY", 0, 0)}[ending]
        if point not in OF_REAPER:
            state = celery.AsyncResult(result.parent.id).state
            assert (state, *count_jobs(database)) == (committed if point == "close.after_commit" else ("PENDING", 0, 0))
        for offset_s in (600, 1200):  # noqa: B007 - the clock reads it
            asyncio.run(app.ledger.reap(100, [0.5], ()))
            app.run(burst=True)

        is_lost = bool(execute(database, "SELECT 1 FROM {s}attempt WHERE category = 'worker_lost'"))
        assert is_lost or point not in (*AFTER_START, *OF_REAPER)
        if is_lost and not acks_late:
            assert (type(result.parent.result), result.state, *count_jobs(database)) == (
                WorkerLostError,
                "FAILURE",
                0,
                1,
            )
        elif ending == "failure":
            assert (type(result.parent.result), result.state, *count_jobs(database)) == (ValueError, "FAILURE", 0, 1)
        else:
            value = "retried" if ending == "retry" else ending
            assert (result.parent.get(timeout=0), result.get(timeout=0), *count_jobs(database)) == (value, value, 1, 0)
        assert app.operations.verify().problems == ()
