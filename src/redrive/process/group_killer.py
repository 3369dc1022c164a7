"""A script that kills its own process group, and the group's descendants, when its standard input closes.

It is a separate process so that it works after the worker has been killed, and while a job holds the interpreter lock.
It imports nothing from redrive, to stay small.
"""

import contextlib
import os
import signal


def _members(group: int, known: set[int]) -> set[int]:
    """Return the processes in ``group`` and the children of ``known``. Empty on systems without ``/proc``."""
    found = set()
    with contextlib.suppress(OSError):
        for pid in filter(str.isdigit, os.listdir("/proc")):  # noqa: PTH208
            with contextlib.suppress(OSError, ValueError), open(f"/proc/{pid}/stat", "rb") as stat:  # noqa: PTH123
                _, parent, its_group, *_ = stat.read().rpartition(b")")[2].split()  # see proc_pid_stat(5)
                if int(its_group) == group or int(parent) in known:
                    found.add(int(pid))
    return found


def _send(pids: set[int], number: signal.Signals) -> None:
    for pid in pids:
        with contextlib.suppress(OSError):
            os.kill(pid, number)


def main() -> None:
    """Wait for the end of input, then kill the process group that this process leads."""
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)  # a service manager signals every process when a drain begins
    with contextlib.suppress(OSError):
        os.read(0, 1)
    leader = os.getpid()
    known: set[int] = set()
    while new := _members(leader, known) - known - {leader}:
        _send(new, signal.SIGSTOP)  # a stopped process can neither fork nor orphan its children
        known |= new
    _send(known, signal.SIGKILL)
    os.killpg(leader, signal.SIGKILL)


if __name__ == "__main__":
    main()
