"""Makes the tests independent of how pytest was started: from a terminal, as a background job or by a CI service."""

import os
import signal

KEPT_IGNORED = {signal.SIGHUP, signal.SIGPIPE, signal.SIGXFSZ}
"""A run under nohup must survive a hangup, with its child processes. Python itself ignores the other two."""
REMOVED_VARIABLES = (
    "COLUMNS",
    "MAKEFLAGS",
    # Each of these makes Typer or Rich colour its output without a terminal.
    "FORCE_COLOR",
    "GITHUB_ACTIONS",
    "PY_COLORS",
    "TTY_COMPATIBLE",
)


def reset_inherited_state() -> None:
    """Restore ignored and blocked signals, and remove the variables that change the output of commands.

    A shell script starts its background jobs with SIGINT and SIGQUIT ignored, and every descendant inherits that.
    Standard streams need no reset, because pytest replaces them.
    """
    for signum in signal.valid_signals() - KEPT_IGNORED:
        if signal.getsignal(signum) == signal.SIG_IGN:
            signal.signal(signum, signal.default_int_handler if signum == signal.SIGINT else signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    for name in REMOVED_VARIABLES:
        os.environ.pop(name, None)
