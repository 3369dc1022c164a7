"""Runs a Python module or program without the modules and attributes that Python lacks on Windows."""

import asyncio  # noqa: F401 - chooses its event loop by sys.platform, which stays unchanged
import os
import runpy
import select
import signal
import socket
import sys
import time

MODULES = "fcntl grp pty pwd readline resource syslog termios tty uvloop"
ATTRIBUTES = {
    os: "chown fchmod fchown fork forkpty getegid geteuid getgid getloadavg getpgid getuid killpg mkfifo pread pwrite"
    " register_at_fork sched_getaffinity setsid statvfs sysconf uname wait"
    " O_CLOEXEC O_DIRECTORY O_NOCTTY O_NOFOLLOW O_NONBLOCK WNOHANG",
    select: "epoll poll POLLIN POLLOUT",
    signal: "alarm pthread_kill pthread_sigmask setitimer SIGALRM SIGCHLD SIGCONT SIGHUP SIGKILL SIGPIPE SIGQUIT"
    " SIGSTOP SIGUSR1 SIGUSR2 SIGWINCH",
    socket: "AF_UNIX",
    time: "clock_gettime tzset CLOCK_BOOTTIME CLOCK_MONOTONIC",
}

sys.modules.update(dict.fromkeys(MODULES.split()))
for module, names in ATTRIBUTES.items():
    for name in names.split():
        vars(module).pop(name, None)

del sys.argv[0]
if sys.argv[0] == "-c":
    exec(sys.argv.pop(1))
else:
    runpy.run_module(sys.argv[0], run_name="__main__")
