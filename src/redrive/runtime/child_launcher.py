"""Starts the processes of isolated jobs, each in a process group that dies with the worker."""

import contextlib
import os
import socket
import subprocess
import sys
from collections.abc import Mapping
from typing import Final

from redrive.process import fork, group_killer
from redrive.runtime.isolation import ChildLaunch
from redrive.worker.text_log import has_text_log

HAS_TEXT_LOG: Final = "_REDRIVE_JOB_TEXT_LOG"


def connect(own: contextlib.ExitStack, other: contextlib.ExitStack) -> tuple[socket.socket, socket.socket]:
    """Return this process's end and another's end of a new connection. Each is closed with its stack."""
    own_end, other_end = socket.socketpair()
    fork.register_after_fork(own_end, fork.detach)
    return own.enter_context(own_end), other.enter_context(other_end)


class ChildLauncher:
    """Starts interpreters, and has one watchdog process kill every watched group if this process dies."""

    def __init__(self) -> None:
        self._groups: set[int] = set()
        self._watchdog = contextlib.ExitStack()
        self._lifeline = self._watchdog.enter_context(socket.socket(socket.AF_UNIX))
        """The watchdog's standard input. It is not connected until a group needs watching."""

    def spawn(
        self, launch: ChildLaunch, sockets: Mapping[str, socket.socket], resources: contextlib.ExitStack, **env: str
    ) -> subprocess.Popen[bytes]:
        """Start an interpreter, with each socket's descriptor in the named variable. ``resources`` must outlive it."""
        with contextlib.ExitStack() as child_resources:
            handshake_socket, parent_pipe = connect(resources, child_resources)
            env |= {name: str(sock.fileno()) for name, sock in sockets.items()}
            process = subprocess.Popen(  # noqa: S603 - the command is our own
                list(launch.command(parent_pipe.fileno())),
                pass_fds=[sock.fileno() for sock in (parent_pipe, *sockets.values())],
                env={**os.environ, **launch.environment, **env, HAS_TEXT_LOG: "1" if has_text_log() else ""},
                stdin=subprocess.DEVNULL,
                process_group=0,
            )
        with contextlib.suppress(OSError):  # the caller notices an early exit
            handshake_socket.sendall(launch.hello)
        return process

    def watch(self, group: int) -> None:
        """Have the watchdog kill a process group if this process dies. Start a watchdog if none is running."""
        self._groups.add(group)
        try:
            self._lifeline.sendall(b"%d\n" % group)
        except OSError:
            self._watchdog.close()
            command = [sys.executable, "-I", "-S", group_killer.__file__]
            with contextlib.ExitStack() as watchdog_resources:
                self._lifeline, stdin = connect(self._watchdog, watchdog_resources)
                process = subprocess.Popen(command, stdin=stdin.fileno(), process_group=0)  # noqa: S603
            self._watchdog.callback(process.wait)
            self._watchdog.callback(process.kill)
            self._lifeline.sendall(b"".join(b"%d\n" % group for group in self._groups.copy()))

    def kill(self, group: int) -> None:
        """Kill a process group and its descendants, and stop watching it. Thread-safe."""
        group_killer.kill_groups({group})
        self._groups.discard(group)
        with contextlib.suppress(OSError):
            self._lifeline.sendall(b"%d\n" % -group)

    def close(self) -> None:
        """Kill the remaining groups and the watchdog."""
        if self._groups:
            group_killer.kill_groups(self._groups.copy())
        self._watchdog.close()
