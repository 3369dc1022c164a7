"""The state of running processes, read without ``/proc`` so that it works on every POSIX system."""

import psutil


def alive(pid: int) -> bool:
    """Return whether a process exists and is not a zombie."""
    try:
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


def children(pid: int) -> list[int]:
    """Return the IDs of the living children of a process."""
    try:
        return sorted(child.pid for child in psutil.Process(pid).children() if alive(child.pid))
    except psutil.NoSuchProcess:
        return []


def stopped(pid: int) -> bool:
    """Return whether SIGSTOP has stopped a process. Linux stops its threads one by one, so each is checked."""
    tasks = [thread.id for thread in psutil.Process(pid).threads()] if psutil.LINUX else [pid]
    return all(psutil.Process(task).status() == psutil.STATUS_STOPPED for task in tasks)


def command_lines() -> list[str]:
    """Return the command line of every process that this user may inspect."""
    return [" ".join(process.info["cmdline"] or []) for process in psutil.process_iter(["cmdline"])]
