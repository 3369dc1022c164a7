"""Races and kills neither lose nor double a chord's body or errbacks."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from celery import chord
from tests.support.celery_chords import define_tasks
from tests.support.celery_workflows import build
from tests.support.cli_rig import spawn
from tests.support.fleet_support import execute
from tests.support.waiting import DEADLINE_S

from redrive.ledger.lifecycle.outcome_writes import apply_writes

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("celery-writes-with-outcome")]
ROOT = Path(__file__).parents[4]
POINTS = ("reserve.before_commit", "reserve.after_commit", "execute.before", "execute.after")
POINTS += ("close.before_commit", "close.after_commit")


def send_chord(celery, *endings):
    header = [celery.signature("first", [ending]) for ending in endings]
    return chord(header, app=celery)(celery.signature("next_step").on_error(celery.signature("errback")))


def count_jobs(url):
    counts = dict(execute(url, "SELECT handler, count(*) FROM {s}delivery GROUP BY handler"))
    return tuple(counts.get(handler, 0) for handler in ("redrive.celery.chord", "next_step", "errback"))


@pytest.mark.postgres
def test_last_members_that_finish_together_send_one_body(database):
    workers = [build(database, threads=True, acks_late=True) for _ in range(3)]
    celery, app = workers[0]
    app.init()
    results = [send_chord(celery, "a", "b", "c") for _ in range(20)]
    start = threading.Barrier(len(workers))

    def work(worker):
        with worker[1] as own_app:
            start.wait(DEADLINE_S)
            own_app.run(burst=True)

    with ThreadPoolExecutor() as pool:
        list(pool.map(work, workers))

    celery, app = build(database, threads=True, acks_late=True)
    with app:
        assert count_jobs(database) == (20, 20, 0)
        assert [celery.AsyncResult(result.id).get(timeout=0) for result in results] == [["a", "b", "c"]] * 20


def test_member_that_recovers_during_the_errbacks_still_completes_the_chord(rig):
    echo, body, _ = define_tasks(rig)

    @rig.task
    def recover_member(request, exc, traceback):
        """Commit the member's success while the chord's job holds its failure."""
        group_id, member_id = result.parent.id, result.parent[0].id
        part = ("part", member_id, "default", None, "SUCCESS", json.dumps([0, 1]))
        rig.app.ledger.transact_sync(
            lambda tx, now: apply_writes(tx, now, [("return_part", group_id, "default", part, None)])
        )

    rig.failing = {"1"}
    result = chord([echo.s(1), echo.s(2)])(body.s().on_error(recover_member.s()))
    rig.work()

    assert (rig.calls, result.state) == ([[1, 2]], "SUCCESS")


def kill_cases():
    for ending in ("success", "failure", "cancelled"):
        points = [(point, hit) for point in POINTS for hit in (1, 2)]
        if ending == "cancelled":
            points += [("reap.before_commit", 1), ("reap.after_commit", 1)]
        for point, hit in points:
            in_ci = (ending, point, hit) == ("success", "close.before_commit", 2)
            yield pytest.param(ending, f"{point}:{hit}", marks=() if in_ci else pytest.mark.full)


@pytest.mark.postgres
@pytest.mark.parametrize(("ending", "failpoint"), list(kill_cases()))
def test_killed_worker_ends_a_chord_once(database, ending, failpoint):
    """The first hit of a failpoint concerns the member, and the second the chord's job."""
    offset_s = 0
    celery, app = build(database, threads=True, acks_late=True, offset_s=lambda: offset_s)
    with app:
        app.init()
        result = send_chord(celery, ending)
        if ending == "cancelled":
            result.parent.revoke()
        settings = {"WORKFLOWS_URL": database, "ACKS_LATE": "True", "REDRIVE_APP": "tests.support.celery_workflows:app"}
        process = spawn("worker", cwd=ROOT, REDRIVE_FAILPOINT=failpoint, **settings)
        try:
            _, errors = process.communicate(timeout=DEADLINE_S)
        finally:
            process.kill()
        assert process.returncode == -9, errors
        for offset_s in (600, 1200, 1800):  # noqa: B007 - the clock reads it
            app.run(burst=True)

        expected = ("SUCCESS", 1, 1, 0) if ending == "success" else ("FAILURE", 1, 0, 1)
        assert (result.state, *count_jobs(database)) == expected
        assert app.operations.verify().problems == ()
