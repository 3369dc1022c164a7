"""A script that kills its own process group, and the group's descendants, when its standard input closes.

It is a separate process so that it works after the worker has been killed, and while a job holds the interpreter lock.
It imports nothing from redrive, to stay small.
"""

import contextlib
import os
import signal


def _find_members(group: int, parent_pids: set[int]) -> set[int]:
    """Return the processes in ``group`` and the children of ``parent_pids``. Empty on systems without ``/proc``."""
    member_pids = set()
    with contextlib.suppress(OSError):
        for pid in filter(str.isdigit, os.listdir("/proc")):  # noqa: PTH208
            with contextlib.suppress(OSError, ValueError), open(f"/proc/{pid}/stat", "rb") as stat:  # noqa: PTH123
                _, parent, process_group, *_ = stat.read().rpartition(b")")[2].split()  # see proc_pid_stat(5)
                if int(process_group) == group or int(parent) in parent_pids:
                    member_pids.add(int(pid))
    return member_pids


def _send_signal(pids: set[int], signum: signal.Signals) -> None:
    for pid in pids:
        with contextlib.suppress(OSError):
            os.kill(pid, signum)


def main() -> None:
    """Wait for the end of input, then kill the process group that this process leads."""
    for signum in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(signum, signal.SIG_IGN)  # a service manager signals every process when a drain begins
    with contextlib.suppress(OSError):
        os.read(0, 1)
    leader = os.getpid()
    stopped_pids: set[int] = set()
    while new_pids := _find_members(leader, stopped_pids) - stopped_pids - {leader}:
        _send_signal(new_pids, signal.SIGSTOP)  # a stopped process can neither fork nor orphan its children
        stopped_pids |= new_pids
    _send_signal(stopped_pids, signal.SIGKILL)
    os.killpg(leader, signal.SIGKILL)


if __name__ == "__main__":
    main()
