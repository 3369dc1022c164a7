"""A program that forks while it uses its ledger. ``test_fork.py`` runs it, and looks at the ledger afterwards.

Every enqueue that returned is printed, by whichever process it returned in: ``KEY DELIVERY_ID``. A child that takes
longer than its time is killed, and is an error. Arguments: the scenario, the ledger's URL, and a number.
"""

import asyncio
import contextlib
import ctypes
import faulthandler
import multiprocessing
import os
import random
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from typing import Any, Final

from redrive import Redrive
from redrive.errors import RedriveError

CHILD_TIMEOUT_S: Final = 60
"""Seconds that a child may take: an enqueue that hangs would take for ever."""


def application(url: str) -> Redrive:
    app = Redrive(url)
    app.handler("job")(lambda context, payload: None)
    return app


def enqueue(app: Redrive, key: str, **options: Any) -> None:
    """Enqueue one, and say so once it returned."""
    report(key, app.enqueue("job", key, key=key, **options).delivery_id)


def report(*words: str) -> None:
    os.write(1, (" ".join(words) + "\n").encode())  # at once: lines of several processes do not mix


def child(work: Callable[[], None], fork: Callable[[], int] = os.fork) -> int:
    """Run ``work`` in a forked process; its number."""
    pid = fork()
    if pid:
        return pid
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    faulthandler.register(signal.SIGALRM, chain=True)
    signal.alarm(CHILD_TIMEOUT_S)
    try:
        work()
    except BaseException as exc:
        report("error", type(exc).__name__, str(exc), str(getattr(exc, "hint", "")))
        os._exit(1)
    os._exit(0)


def wait_for_children(*pids: int) -> None:
    for pid in pids:
        _, status = os.waitpid(pid, 0)
        if status:
            report("error", "a child ended with", str(os.waitstatus_to_exitcode(status)))


def idle(app: Redrive, url: str, count: int) -> None:
    """Children of a process that has used its ledger, and goes on using it."""
    enqueue(app, "before")
    pids = [child(lambda n=n: enqueue(app, f"child-{n}")) for n in range(count)]  # type: ignore[misc]
    enqueue(app, "meanwhile")
    wait_for_children(*pids)
    enqueue(app, "after")


def moments(app: Redrive, url: str, count: int) -> None:
    """Forks at random moments, while threads enqueue, read and publish."""
    stop = threading.Event()

    def work(name: str) -> None:
        n = 0
        while not stop.is_set():
            n += 1
            enqueue(app, f"{name}-{n}")
            if n % 5 == 0:
                app.operations.status()

    async def enqueue_two(n: int) -> None:
        jobs = await asyncio.gather(*(app.enqueue_async("job", f"a{n}-{i}", key=f"a{n}-{i}") for i in (1, 2)))
        for i, job in enumerate(jobs, 1):
            report(f"a{n}-{i}", job.delivery_id)

    def in_child(n: int) -> None:
        enqueue(app, f"c{n}")
        if n % 3 == 0:
            asyncio.run(enqueue_two(n))
        if n % 4 == 0:
            wait_for_children(child(lambda: enqueue(app, f"grandchild-{n}")))

    threads = [threading.Thread(target=work, args=(f"t{n}",)) for n in range(3)]
    for thread in threads:
        thread.start()
    running: list[int] = []
    for n in range(count):
        time.sleep(random.random() * 0.01)
        running.append(child(lambda n=n: in_child(n)))  # type: ignore[misc]
        if len(running) == 4:
            wait_for_children(running.pop(0))
    wait_for_children(*running)
    stop.set()
    for thread in threads:
        thread.join()


def daemon(app: Redrive, url: str, count: int) -> None:
    """The parent ends at once; what works on is its grandchild."""
    enqueue(app, "before")
    read_fd, write_fd = os.pipe()

    def begin() -> None:
        os.setsid()
        child(work)

    def work() -> None:
        os.close(read_fd)
        for n in range(count):
            enqueue(app, f"daemon-{n}")
        os.write(write_fd, b"done")

    wait_for_children(child(begin))
    app.close()
    os.close(write_fd)
    assert os.read(read_fd, 10) == b"done"


def detached(app: Redrive, url: str, count: int) -> None:
    """As libraries for daemons do it: whatever is open is closed first, the ledger's files and sockets too."""
    enqueue(app, "before")

    def work() -> None:
        os.setsid()
        os.closerange(3, 1024)
        for n in range(count):
            enqueue(app, f"detached-{n}")

    pid = child(work)
    enqueue(app, "meanwhile")
    wait_for_children(pid)
    enqueue(app, "after")


def worked(app: Redrive, url: str, count: int) -> None:
    """A program that makes its work, and then forks its workers; one of its jobs forks too."""

    @app.handler("forking")
    def forking(context: Any, payload: Any) -> None:
        wait_for_children(child(lambda: enqueue(app, "forked-in-a-job")))

    report("forking", app.enqueue("forking", key=1).delivery_id)
    for n in range(count):
        enqueue(app, f"before-{n}")
    wait_for_children(*(child(lambda: app.run(until_idle=True)) for _ in range(2)))
    app.run(until_idle=True)
    delivered = app.operations.status().dispositions["delivered"].count
    if delivered != count + 2:
        report("error", f"{delivered} of {count + 2} are done")


def executed(app: Redrive, url: str, count: int) -> None:
    """Fork, then another program."""
    enqueue(app, "before")

    def work() -> None:
        os.execv(sys.executable, [sys.executable, "-m", "tests.process.fork_child", "one", url, "0"])

    wait_for_children(child(work))
    subprocess.run([sys.executable, "-c", "pass"], check=True, preexec_fn=os.setsid)
    enqueue(app, "after")


def one(app: Redrive, url: str, count: int) -> None:
    enqueue(app, "executed")


def signalled(app: Redrive, url: str, count: int) -> None:
    """Forks in a signal handler: in the middle of whatever the main thread does with its ledger."""
    pids: list[int] = []

    def on_signal(*_: Any) -> None:
        number = len(pids)
        pids.append(child(lambda: enqueue(app, f"signal-{number}")))
        if len(pids) < count:  # cancelling the timer after the loop would race with a pending signal
            signal.setitimer(signal.ITIMER_REAL, 0.001 + random.random() * 0.01)

    enqueue(app, "before")
    signal.signal(signal.SIGALRM, on_signal)
    signal.setitimer(signal.ITIMER_REAL, 0.01)
    n = 0
    while len(pids) < count:
        n += 1
        enqueue(app, f"main-{n}")
        app.operations.status()
    wait_for_children(*pids)


def pooled(app: Redrive, url: str, count: int) -> None:
    """``multiprocessing``, as it starts processes on Linux up to Python 3.13."""
    enqueue(app, "before")
    global _app
    _app = app
    with multiprocessing.get_context("fork").Pool(3) as pool:
        pool.map(_in_pool, range(count))
    enqueue(app, "after")


def _in_pool(n: int) -> None:
    enqueue(_app, f"pool-{n}")


_app: Redrive


def answers(app: Redrive, url: str, count: int) -> None:
    """Parent and children read at the same time: each gets its own answers."""
    ids = [app.enqueue("job", n, key=f"k{n}").delivery_id for n in range(4)]

    def read(expected_id: str) -> None:
        for _ in range(count):
            actual_id = app.operations.show(expected_id).id
            if actual_id != expected_id:
                raise RuntimeError(f"asked for {expected_id}, got {actual_id}")

    pids = [child(lambda delivery_id=delivery_id: read(delivery_id)) for delivery_id in ids[1:]]  # type: ignore[misc]
    read(ids[0])
    wait_for_children(*pids)


def untold(app: Redrive, url: str, count: int) -> None:
    """Forks that Python is not told of, as some application servers make them."""
    enqueue(app, "before")
    for n in range(count):
        wait_for_children(child(lambda n=n: enqueue(app, f"untold-{n}"), ctypes.PyDLL(None).fork))  # type: ignore[misc]
        enqueue(app, f"after-{n}")


def refused(app: Redrive, url: str, count: int) -> None:
    """A call that was refused is counted by the process that made it."""

    def refuse() -> None:
        with contextlib.suppress(RedriveError):
            app.enqueue("job", key=None)

    def work() -> None:
        refuse()
        enqueue(app, "child")

    for _ in range(count):
        refuse()

    wait_for_children(child(work))
    enqueue(app, "after")


def main() -> None:
    scenario, url, count = sys.argv[1:]
    app = application(url)
    try:
        globals()[scenario](app, url, int(count))
    except RedriveError as exc:
        report("error", type(exc).__name__, str(exc))
    app.close()


if __name__ == "__main__":
    main()
