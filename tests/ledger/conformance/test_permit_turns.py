"""Workers with different routes take turns at a full concurrency limit, although the one that finishes asks first."""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
from tests.support.fair_support import LEASE, QueueHarness
from tests.support.reads_support import LEDGERS, OK, SECOND, LedgerHarness, ledger_location, opened
from tests.support.waiting import DEADLINE_S

from redrive.domain.delivery import Lease
from redrive.domain.limits import GateKind
from redrive.domain.units import HOUR

pytestmark = [pytest.mark.promise("permits-go-in-turn"), pytest.mark.slow]


@pytest.fixture(params=LEDGERS)
def queue(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[QueueHarness]:
    with opened(ledger_location(request, tmp_path)) as harness:
        yield QueueHarness(harness)


class SteppedWorker:
    def __init__(self, queue: QueueHarness, *handlers: str, solo: bool = False) -> None:
        self._queue, self._solo = queue, solo
        self._routes = [(handler, 1) for handler in handlers]
        self._number = queue.desk.register(f"w{id(self)}")
        self.running: list[Lease] = []

    def poll(self) -> list[str]:
        """Claim if a poll reports due work, as an idle worker does. Return the handlers that started."""
        due_at = asyncio.run(self._queue.desk.ledger.next_due(self._routes))
        if due_at is None or due_at > self._queue.desk.now:
            return []
        leases = self._queue.claim(worker=self._number, routes=self._routes, solo=self._solo, lease_us=HOUR).leases
        self.running += leases
        return [lease.handler for lease in leases]

    def finish(self) -> list[str]:
        """End the oldest attempt, and claim before any other worker can."""
        harness = self._queue.desk
        asyncio.run(harness.ledger.close_attempts(self._number, [harness.closing(self.running.pop(0), OK)]))
        return self.poll()


def run(queue: QueueHarness, workers: Sequence[SteppedWorker], job_us: int, job_count: int) -> list[str]:
    """Finish one attempt every ``job_us``, and return the handlers in the order in which they started."""
    started: list[str] = []
    for _ in range(job_count):
        for _ in range(2):  # long enough for PostgreSQL to park the waiting flows, unless the jobs are short
            queue.desk.pass_time(job_us // 2)
            assert not any(worker.poll() for worker in workers), "a permit was left idle"
        busy = [worker for worker in workers if worker.running]
        started += min(busy, key=lambda worker: worker.running[0].started_at).finish()
        started += [handler for worker in workers for handler in worker.poll()]
    return started


def fill_limit(queue: QueueHarness, concurrency: int = 1, kind: GateKind = GateKind.TENANT) -> SteppedWorker:
    queue.limit(kind, "" if kind is GateKind.ALL else "acme", concurrency=concurrency)
    queue.add(20, handler="export")
    exporter = SteppedWorker(queue, "export")
    assert len(exporter.poll()) == concurrency
    return exporter


def queue_up(queue: QueueHarness, exporter: SteppedWorker, *workers: SteppedWorker) -> None:
    """Let the workers start waiting in this order, and ahead of the exporter."""
    for worker in workers:
        queue.desk.pass_time(SECOND // 4)
        assert not worker.poll()
    queue.desk.pass_time(SECOND // 4)
    assert exporter.finish() == ["export"]
    queue.desk.pass_time(SECOND)


@pytest.mark.parametrize("kind", [GateKind.TENANT, GateKind.DESTINATION, GateKind.ALL])
def test_backlog_overtakes_another_workers_job_at_most_once(queue: QueueHarness, kind: GateKind) -> None:
    exporter = fill_limit(queue, 2, kind)
    queue.add(handler="mail")
    started = run(queue, [exporter, SteppedWorker(queue, "mail")], 10 * SECOND, 4)
    assert "mail" in started[:2]
    assert len(started) == 4


def test_three_backlogs_share_one_permit_and_finish(queue: QueueHarness) -> None:
    exporter = fill_limit(queue)
    queue.add_each([{"handler": "mail"}, {"handler": "sync"}] * 3)
    started = run(queue, [exporter, SteppedWorker(queue, "mail"), SteppedWorker(queue, "sync")], 4 * SECOND, 11)
    assert all(set(started[first : first + 3]) == {"export", "mail", "sync"} for first in range(7))
    assert started[9:] == ["export"] * 2


def test_short_jobs_keep_a_permit_for_about_a_second(queue: QueueHarness) -> None:
    exporter = fill_limit(queue)
    queue.add(20, handler="mail")
    started = run(queue, [exporter, SteppedWorker(queue, "mail")], SECOND // 5, 12)
    assert 4 <= started.index("mail") <= 5
    assert 4 <= started.count("mail") <= 6


def test_worker_that_also_serves_the_backlog_gets_a_turn_for_its_other_handler(queue: QueueHarness) -> None:
    exporter = fill_limit(queue, kind=GateKind.ALL)
    queue.add(handler="mail")
    assert "mail" in run(queue, [exporter, SteppedWorker(queue, "export", "mail")], 4 * SECOND, 4)


def test_isolated_retry_gets_its_turn_beside_a_backlog(queue: QueueHarness) -> None:
    queue.limit(GateKind.HANDLER, "job", concurrency=1)
    (seq,) = queue.add(tenant="other")
    assert queue.claim().leases
    queue.desk.pass_time(LEASE)
    queue.desk.reap()
    queue.desk.pass_time(HOUR)
    queue.add(9)
    parent, child = SteppedWorker(queue, "job"), SteppedWorker(queue, "job", solo=True)
    assert parent.poll()
    run(queue, [parent, child], 30 * SECOND, 2)
    assert queue.column("attempt", [seq]) == [2]


def test_identical_workers_never_leave_a_permit_for_each_other(queue: QueueHarness) -> None:
    queue.limit(GateKind.TENANT, "acme", concurrency=1)
    queue.add_each([{"handler": "export"}, {"handler": "mail"}] * 3)
    busy, idle = SteppedWorker(queue, "export", "mail"), SteppedWorker(queue, "export", "mail")
    assert busy.poll()
    for _ in range(5):
        assert not idle.poll()
        queue.desk.pass_time(5 * SECOND)
        assert busy.finish()


def test_turns_of_dead_or_full_workers_lapse_together_after_a_second(queue: QueueHarness) -> None:
    exporter = fill_limit(queue)
    queue.add_each([{"handler": "mail"}, {"handler": "sync"}])
    mailer = SteppedWorker(queue, "mail")
    queue_up(queue, exporter, mailer, SteppedWorker(queue, "sync"))
    assert not exporter.finish()
    queue.desk.pass_time(SECOND)
    assert exporter.poll()
    assert run(queue, [exporter], 4 * SECOND, 2) == ["export"] * 2
    assert "mail" in run(queue, [exporter, mailer], 4 * SECOND, 2), "a worker that has room again waits anew"


def test_turn_holds_only_one_permit(queue: QueueHarness) -> None:
    exporter = fill_limit(queue, 3)
    queue.add(5, handler="mail")
    queue_up(queue, exporter, SteppedWorker(queue, "mail"))
    assert [exporter.finish() for _ in range(3)] == [[], ["export"], ["export"]]


@pytest.mark.parametrize("obstacle", ["cancelled", "paused", "rate", "concurrency"])
def test_turn_of_work_that_cannot_start_lapses(queue: QueueHarness, obstacle: str) -> None:
    exporter, mailer = fill_limit(queue), SteppedWorker(queue, "mail")
    (seq,) = queue.add(handler="mail")
    queue_up(queue, exporter, mailer)
    if obstacle == "cancelled":
        queue.desk.cancel(seq)
    elif obstacle == "paused":
        queue.pause(GateKind.HANDLER, "mail")
    else:
        queue.limit(GateKind.HANDLER, "mail", **{obstacle: "1/h" if obstacle == "rate" else 1})
        queue.add(handler="mail", tenant="other")
        assert mailer.poll()
    for round_number in range(3):
        queue.desk.pass_time(2 * SECOND)
        exporter.finish()
        assert not mailer.poll()
        if round_number == 0 and obstacle == "cancelled":
            queue.desk.pass_time(SECOND)
        exporter.poll()
        assert exporter.running
        assert not mailer.poll()


def test_postgres_wakes_other_processes_when_it_holds_a_permit_for_them(database: str) -> None:
    with closing(LedgerHarness(database)) as harness, psycopg.connect(database, autocommit=True) as listener:
        queue = QueueHarness(harness)
        exporter = fill_limit(queue)
        queue.add(handler="mail")
        queue_up(queue, exporter, SteppedWorker(queue, "mail"))
        listener.execute("LISTEN redrive")
        assert not exporter.finish()
        assert not exporter.poll()
        listener.execute("NOTIFY redrive, 'end'")
        assert [notice.payload for notice in listener.notifies(timeout=DEADLINE_S, stop_after=2)] == ["", "end"]
