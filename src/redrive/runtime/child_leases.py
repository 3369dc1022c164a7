"""Keeps the leases of an isolated child that cannot send heartbeats, as while its job holds the GIL."""

import contextlib
import json
import logging
import socket
import subprocess

from redrive.domain.delivery import LeaseKey
from redrive.domain.ports import Unregistered, heartbeat_interval_s
from redrive.errors import RedriveError
from redrive.worker.registration import SyncExtend

_log = logging.getLogger("redrive.worker")


def keep_child_leases(
    process: subprocess.Popen[bytes], sock: socket.socket, *, extend: SyncExtend, lease_s: float, limit_s: float
) -> None:
    """Extend a living child's leases whenever its report is overdue. Blocks until the child exits.

    The child reports its worker ID and leases on ``sock`` at each claim and heartbeat. It is killed once its leases
    have been kept for ``limit_s`` seconds without a report, because a frozen child cannot be interrupted.
    """
    overdue_s = 1.25 * heartbeat_interval_s(lease_s)
    worker, kept_s, buffer = 0, 0.0, b""
    leases: list[LeaseKey] = []
    with contextlib.suppress(OSError):  # the pool has closed the socket
        sock.settimeout(overdue_s)
        while True:
            with contextlib.suppress(TimeoutError):
                if not (chunk := sock.recv(65536)):
                    return
                *reports, buffer = (buffer + chunk).split(b"\n")
                if reports:
                    worker, keys = json.loads(reports[-1])
                    leases, kept_s = list(map(tuple, keys)), 0.0
                continue
            if process.poll() is not None:  # a process that the job has forked can keep the socket open
                return
            if leases and kept_s >= limit_s:
                _log.error(
                    "killing an isolated process that has not responded for %.0f s; "
                    "if its task holds the GIL for that long, set isolate=True on the task",
                    kept_s,
                )
                process.kill()
                return
            if leases:
                with contextlib.suppress(RedriveError, Unregistered):  # the worker's own heartbeat reports an outage
                    lost, _ = extend(worker, leases, round(lease_s * 1e6))
                    leases, kept_s = [key for key in leases if key[0] not in lost], kept_s + overdue_s
