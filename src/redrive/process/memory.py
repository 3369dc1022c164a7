"""Measurement of this process's memory."""

import mmap
import sys
from pathlib import Path

from redrive.process.unix import IS_UNIX

if IS_UNIX:
    import resource


def resident_bytes() -> int:
    """Return this process's resident set size. On a system without ``/proc``, return its peak instead."""
    try:
        return int(Path("/proc/self/statm").read_bytes().split()[1]) * mmap.PAGESIZE  # see proc_pid_statm(5)
    except OSError:
        peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        return peak if sys.platform == "darwin" else peak * 1024
