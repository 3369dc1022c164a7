"""Sends the application's own log records to the worker's log."""

import contextlib
import logging
import sys
from collections.abc import Iterable, Iterator
from typing import Final

from redrive.cli.output import Output
from redrive.logs import JsonFormatter
from redrive.process.running_job import running_job

_CLIENT_LOGGERS: Final = frozenset({"boto3", "botocore", "pika", "redis", "urllib3"})
"""Libraries whose failures redrive reports itself, unless a job is using them."""


@contextlib.contextmanager
def application_logs(out: Output, packages: Iterable[str]) -> Iterator[None]:
    """Complete the logging configuration of an imported application, for the duration of the block.

    Unless the application has set levels, its ``packages`` log from INFO and libraries from WARNING.
    """
    root, cli_handler = logging.getLogger(), out.log_handler()
    with contextlib.ExitStack() as stack:
        console_handlers = [handler for handler in root.handlers if _is_console(handler)]
        for handler in console_handlers:
            if _can_reformat(handler.formatter, as_json=isinstance(cli_handler.formatter, JsonFormatter)):
                stack.callback(handler.setFormatter, handler.formatter)
                handler.setFormatter(cli_handler.formatter)
        if not root.handlers and root.level == logging.WARNING and (out.is_table or out.verbosity > 0):
            for log in map(logging.getLogger, set(packages) - {"", "redrive"}):
                if log.level == logging.NOTSET:
                    stack.callback(log.setLevel, logging.NOTSET)
                    log.setLevel(logging.DEBUG if out.verbosity > 1 else logging.INFO)
        erasure_log = logging.getLogger("redrive.cleanup.erasures")  # irreversible, so it does not need -v
        if out.verbosity == 0 and out.is_table and erasure_log.level == logging.NOTSET:
            stack.callback(erasure_log.setLevel, logging.NOTSET)
            erasure_log.setLevel(logging.INFO)
        if not console_handlers:
            cli_handler.setLevel(logging.ERROR if out.verbosity < 0 else logging.NOTSET)
            cli_handler.addFilter(_is_unreported)
            root.addHandler(cli_handler)
            stack.callback(root.removeHandler, cli_handler)
        yield


def _is_console(handler: logging.Handler) -> bool:
    return getattr(handler, "stream", None) in (sys.stdout, sys.stderr)


def _can_reformat(formatter: logging.Formatter | None, *, as_json: bool) -> bool:
    """Return whether the formatter is a default one, or would mix plain text into a JSON log."""
    if formatter is None:
        return True
    return type(formatter) is logging.Formatter and (as_json or formatter._fmt == logging.BASIC_FORMAT)


def _is_unreported(record: logging.LogRecord) -> bool:
    """Return False if printing the record would duplicate another line."""
    log = logging.getLogger(record.name)
    while log.parent is not None:
        if any(map(_is_console, log.handlers)):
            return False
        log = log.parent
    return record.name.partition(".")[0] not in _CLIENT_LOGGERS or running_job() is not None
