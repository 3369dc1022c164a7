"""Kills process groups and their descendants. As a script, it does so when its standard input closes.

The script is a separate process so that it works after the worker has been killed, and while a job holds the
interpreter lock. It imports nothing from redrive, to stay small.
"""

import contextlib
import os
import signal
import sys


def _find_members(groups: set[int], parent_pids: set[int]) -> set[int]:
    """Return the processes in ``groups`` and the children of ``parent_pids``. Empty on systems without ``/proc``."""
    member_pids = set()
    with contextlib.suppress(OSError):
        for pid in filter(str.isdigit, os.listdir("/proc")):  # noqa: PTH208
            with contextlib.suppress(OSError, ValueError), open(f"/proc/{pid}/stat", "rb") as stat:  # noqa: PTH123
                _, parent, process_group, *_ = stat.read().rpartition(b")")[2].split()  # see proc_pid_stat(5)
                if int(process_group) in groups or int(parent) in parent_pids or int(parent) in member_pids:
                    member_pids.add(int(pid))
    return member_pids


def _send_signal(pids: set[int], signum: signal.Signals) -> None:
    for pid in pids:
        with contextlib.suppress(OSError):
            os.kill(pid, signum)


def kill_groups(groups: set[int]) -> None:
    """Kill the members of the process groups, and their descendants in other groups."""
    stopped_pids: set[int] = set()
    while new_pids := _find_members(groups, stopped_pids) - stopped_pids:
        _send_signal(new_pids, signal.SIGSTOP)  # a stopped process can neither fork nor orphan its children
        stopped_pids |= new_pids
    _send_signal(stopped_pids | {-group for group in groups}, signal.SIGKILL)


def main() -> None:
    """Read one group ID per line, or its negation to forget it. At the end of input, kill the remaining groups."""
    for signum in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(signum, signal.SIG_IGN)  # a service manager signals every process when a drain begins
    groups = set()
    with contextlib.suppress(OSError):
        for group in map(int, sys.stdin.buffer):
            if group > 0:
                groups.add(group)
            else:
                groups.discard(-group)
    kill_groups(groups)


if __name__ == "__main__":
    main()
