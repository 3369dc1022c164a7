"""SIGKILL at every failpoint neither loses nor doubles a failure callback."""

import os
import sys

import pytest
from tests.support.services import python
from tests.support.waiting import DEADLINE_S
from tests.worker.crash.callback_worker import with_callback
from tests.worker.crash.conftest import MakeRig
from tests.worker.crash.rig import KILLED, ROOT, Rig
from tests.worker.crash.scenario import SECRET, SECRET_VARIABLE

from redrive.process.failpoint import NAMES

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.alone]
AROUND_THE_DEAD_LETTER = ("close.before_commit", "close.after_commit", "reap.before_commit", "reap.after_commit")
OF_WEBHOOKS = ("connect.before", "send.before", "send.after", "receive.head")
CASES = [
    pytest.param(
        ledger, name, marks=() if ledger == "postgres" and name in AROUND_THE_DEAD_LETTER else pytest.mark.full
    )
    for ledger in ("sqlite", "postgres")
    for name in NAMES
]


def work(rig: Rig, failpoint: str = "") -> int:
    """Run a worker until it is idle or killed, check that each dead letter has one callback, and return its status."""
    command = [sys.executable, "-m", "tests.worker.crash.callback_worker", str(rig.folder)]
    process = python.Popen(
        command, cwd=ROOT, env={**os.environ, SECRET_VARIABLE: SECRET, "REDRIVE_FAILPOINT": failpoint}
    )
    try:
        status: int = process.wait(DEADLINE_S)
    finally:
        process.kill()
    (counts,) = rig.rows(
        "SELECT (SELECT count(*) FROM dead_letter WHERE handler = 'doomed') AS dead_letters,"
        " (SELECT count(*) FROM delivery WHERE handler = 'cleanup') AS callbacks"
    )
    assert counts["callbacks"] == counts["dead_letters"]
    return status


@pytest.mark.promise("failure-callback-once")
@pytest.mark.parametrize(("ledger_factory", "name"), CASES, indirect=["ledger_factory"])
def test_killed_worker_neither_loses_nor_doubles_a_callback(make_rig: MakeRig, name: str) -> None:
    rig = make_rig(events={"ok": 1} if name in OF_WEBHOOKS else {}, jobs={}, handlers=["doomed", "cleanup", "webhook"])
    rig.produce()
    with with_callback(rig.folder) as app:
        job = app.enqueue("doomed")
        if name.startswith("reap."):
            assert work(rig, "execute.before:1") == KILLED
        # PostgreSQL first commits the bulk statement, which skips a job that has a callback.
        hit = 2 if rig.server and name.startswith("close.") else 1
        assert work(rig, f"{name}:{hit}") == KILLED
        if name in AROUND_THE_DEAD_LETTER:
            assert len(rig.of("cleanup")) == name.endswith("after_commit")
        assert work(rig) == 0
        assert [row["disposition"] for row in rig.of("cleanup")] == ["delivered"]
        assert rig.rows("SELECT delivery FROM effect") == [{"delivery": job.id}]
        assert not app.operations.verify().problems
