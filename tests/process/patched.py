"""An application under gevent: ``patched.py SCENARIO LEDGER ORDER``. A scenario raises if it finds a fault.

``ORDER`` is ``first`` (patch before any import), ``imported`` (after creating the application), ``used`` (after the
ledger's first use) or ``preloaded`` (in a child that was forked after that, as with ``gunicorn --preload``).
"""

import faulthandler
import os
import sys

SCENARIO, URL, ORDER = sys.argv[1:]
if ORDER == "first":
    from gevent import monkey

    monkey.patch_all()

from redrive import LedgerBusy, Redrive  # noqa: E402
from redrive.runtime.backlog import is_idle  # noqa: E402

app = Redrive(URL)
app.handler("job")(lambda context, payload: None)

if ORDER in ("used", "preloaded"):
    app.enqueue("job", key="parent")
if ORDER == "preloaded" and (child := os.fork()):
    sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
if ORDER != "first":
    from gevent import monkey

    monkey.patch_all()

import asyncio  # noqa: E402
import sqlite3  # noqa: E402
import subprocess  # noqa: E402
import time  # noqa: E402

import gevent  # noqa: E402

from redrive.runtime.internals import AppInternals  # noqa: E402

GREENLETS = 40


def connect():
    if URL.startswith("sqlite"):
        connection = sqlite3.connect(URL.removeprefix("sqlite:///"), timeout=60, isolation_level=None)
        connection.execute("BEGIN")
        return connection
    import psycopg

    return psycopg.connect(URL)


def run_subprocess():
    assert subprocess.Popen(["sh", "-c", "exit 3"]).wait(20) == 3


def produce():
    """Enqueue and publish from many greenlets, in and outside transactions, while starting subprocesses."""

    def outside(number):
        app.enqueue("job", key=f"outside-{number}")
        app.publish("order.paid", {}, event_id=f"outside-{number}")

    def inside(number):
        connection = connect()
        app.enqueue("job", key=f"inside-{number}", connection=connection)
        gevent.sleep(0.002)  # others now wait for this transaction
        app.publish("order.paid", {}, event_id=f"inside-{number}", connection=connection)
        if URL.startswith("sqlite"):
            assert connection.execute("PRAGMA busy_timeout").fetchone() == (60_000,)
        connection.rollback() if number % 2 else connection.commit()
        connection.close()

    greenlets = [gevent.spawn(call, number) for number in range(GREENLETS) for call in (outside, inside)]
    while not all(greenlet.ready() for greenlet in greenlets):
        run_subprocess()
    for greenlet in greenlets:
        greenlet.get()
    for _ in range(10):
        run_subprocess()


def locked():
    """Wait for a SQLite write lock that only another greenlet can release."""
    holder, waiter, impatient = connect(), connect(), connect()
    app.enqueue("job", key="holder", connection=holder)
    writes = [
        gevent.spawn(app.enqueue, "job", key="outside"),
        gevent.spawn(app.enqueue, "job", key="inside", connection=waiter),
    ]
    writes[1].link_value(lambda _: waiter.commit())
    impatient.execute("PRAGMA busy_timeout = 50")
    try:
        app.enqueue("job", key="impatient", connection=impatient)
    except LedgerBusy:
        impatient.rollback()
    for _ in range(200):  # 20 s if each of the writer's tries blocked the process
        gevent.sleep(0.001)
    assert not any(write.ready() for write in writes)
    holder.commit()
    gevent.joinall(writes, raise_error=True)


def forked():
    """Fork while a write waits for the lock. Only the parent may commit it."""
    holder = subprocess.Popen(
        [sys.executable, "-c", HOLD_LOCK, URL.removeprefix("sqlite:///")], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )
    holder.stdout.readline()
    write = app.ledger.writer.submit(lambda tx, now: tx.run("INSERT INTO writes VALUES (?)", (os.getpid(),)), "test")
    gevent.sleep(0.05)
    if not (child := os.fork()):
        try:
            app.enqueue("job", key="child")
            gevent.sleep(0.1)  # many times the interval at which the waiting write would try again
        finally:
            os._exit(0)
    holder.communicate(b"\n")
    write.result(60)
    os.waitpid(child, 0)
    assert app.ledger.read_sync(lambda tx: tx.rows("SELECT pid FROM writes")) == [(os.getpid(),)]


HOLD_LOCK = """
import sqlite3, sys
connection = sqlite3.connect(sys.argv[1], isolation_level=None)
connection.executescript("CREATE TABLE writes (pid); BEGIN IMMEDIATE")
print(flush=True)
input()
"""


def loops():
    """Make blocking calls that use an event loop. No other greenlet may see that loop."""
    greenlets = [gevent.spawn(is_idle, AppInternals(app)) for _ in range(10)]
    while not all(greenlet.ready() for greenlet in greenlets):
        assert asyncio._get_running_loop() is None
        time.sleep(0)
    assert [greenlet.get() for greenlet in greenlets] == [True] * 10


def work():
    """Run a worker, whose threads are greenlets."""
    finished = []

    @app.handler("slow")
    def slow(context, number):
        time.sleep(0.05)
        finished.append(number)

    for number in range(10):
        app.enqueue("slow", number, key=f"job-{number}")
    app.run(until_idle=True)
    assert sorted(finished) == list(range(10))


def hang():
    """Find the line at which a greenlet waits, and interrupt it."""
    from redrive.worker import hang_monitor, stuck

    hang_monitor.TICK_S = 0.01
    hang_monitor.running_s = lambda entry: 100 * stuck.running_s(entry)
    stopped = []

    @app.handler("hangs")
    def hangs(context, payload):
        try:
            time.sleep(600)
        finally:
            stopped.append(True)

    def operate():
        while not (stalled := [stack for stack in app.operations.hangs.stacks() if stack.stalled]):
            gevent.sleep(0.01)
        app.operations.hangs.interrupt("hangs", reason="hung", pause=True)
        return stalled[0].location

    app.enqueue("hangs", key="hung")
    operator = gevent.spawn(operate)
    app.run(burst=True)
    assert operator.get().endswith(" in hangs")
    assert stopped


def crowd():
    """Enqueue, publish and read from more greenlets than the server has connections."""

    def request(number):
        job = app.enqueue("job", key=f"job-{number}")
        app.publish("order.paid", {}, event_id=f"event-{number}")
        assert [delivery.id for delivery in app.operations.find_by_key(f"job-{number}")] == [job.delivery_id]

    gevent.joinall([gevent.spawn(request, number) for number in range(500)], raise_error=True)


def conflict():
    """Wait for a PostgreSQL lock on an idempotency key that only another greenlet can release."""
    holder, waiter = connect(), connect()
    app.enqueue("job", key="shared", connection=holder)
    writes = [gevent.spawn(app.enqueue, "job", key="shared", connection=connection) for connection in (None, waiter)]
    gevent.sleep(0.3)
    assert not any(write.ready() for write in writes)
    holder.commit()
    assert [write.get().created for write in writes] == [False, False]


faulthandler.dump_traceback_later(90, exit=True)
globals()[SCENARIO]()
app.close()
