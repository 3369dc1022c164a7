"""Failpoints of operations that share one SQLite commit."""

import asyncio
import threading

from tests.support.waiting import DEADLINE_S

from redrive import Redrive
from redrive.ledger.sqlite import writer


def test_poll_that_finds_no_work_triggers_no_fault_injection_point_in_a_shared_transaction(tmp_path, monkeypatch):
    reached, started, queued = [], threading.Event(), threading.Event()

    async def commit_together(run):
        blocker = asyncio.ensure_future(run(lambda tx, now: (started.set(), queued.wait(DEADLINE_S)), "reserve"))
        assert await asyncio.to_thread(started.wait, 30)
        group = asyncio.gather(run(lambda tx, now: now, "reap"), run(lambda tx, now: now, "close"))
        await asyncio.sleep(0)  # lets both operations join the queue
        queued.set()
        await blocker
        return await group

    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as app:
        app.init()
        monkeypatch.setattr(writer, "hit", reached.append)
        reaped_at, closed_at = asyncio.run(commit_together(app.ledger.writer.run))
    assert reaped_at == closed_at, "the operations did not share a transaction"
    assert reached == ["close.before_commit", "close.after_commit"]
