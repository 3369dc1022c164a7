"""The location, database error code and message that the ledger stores for a handler's exception."""

import contextlib
import functools
import inspect
import itertools
import os
import re
import sys
from collections.abc import Callable
from pathlib import PurePath
from types import CodeType
from typing import Any, Final

from redrive.domain.redaction import redact
from redrive.domain.sensitive import OMITTED_MESSAGE
from redrive.domain.signals import Permanent
from redrive.process.running_job import IS_SENSITIVE

MAX_MESSAGE: Final = 500
MAX_LOCATION: Final = 200
_STANDARD_LIBRARY: Final = PurePath(os.__file__).parent
_INSTALLED: Final = frozenset({"site-packages", "dist-packages"})
POOL_TIMEOUT_ADVICE: Final = (
    "SQLAlchemy's pool had no free connection: lower the worker's slots (--slots), enlarge the pool, or call "
    "app.bind(engine), which fits the default slots to the pool"
)
_MAX_CAUSES: Final = 20
_CODE: Final = re.compile(r"[0-9A-Z]{5}|SQLITE_[A-Z_]+")
_CODE_FIELDS: Final = ("sqlstate", "pgcode", "sqlite_errorname")


class InvalidArguments(Permanent):
    """A job's stored arguments do not match its task. The message names fields but no values, and is always stored."""


def package_of(function: Callable[..., Any]) -> str:
    """Return the top-level package that defines a handler, looking through decorators and partials."""
    function = inspect.unwrap(function)
    if isinstance(function, functools.partial):
        return package_of(function.func)
    return str(getattr(function, "__module__", "")).partition(".")[0]


def location_of(exc: BaseException, package: str) -> str | None:
    """Return the innermost application frame of a traceback, such as ``shop/billing.py:42 in charge``.

    Application code is the handler's ``package`` and any code outside the standard library and installed packages.
    For an exception group, the first member is used. No source file is read.
    """
    if isinstance(exc, BaseExceptionGroup) and (inner := location_of(exc.exceptions[0], package)):
        return inner
    entries, entry = [], exc.__traceback__
    while entry is not None:  # traceback.walk_tb would compute the line number of every frame
        entries.append(entry)
        entry = entry.tb_next
    for entry in reversed(entries):
        frame = entry.tb_frame
        # Unlike __name__, __package__ is the same whether a module is imported or run with python -m.
        parent = str(frame.f_globals.get("__package__") or "")
        if path := application_path(frame.f_code.co_filename, parent, package):
            text = f"{path}:{entry.tb_lineno} in {function_name(frame.f_code)}"
            return text.encode(errors="replace").decode()[-MAX_LOCATION:]
    return None


def function_name(code: CodeType) -> str:
    """Return a function's name with its class, but without the functions that enclose it."""
    return code.co_qualname.rpartition("<locals>.")[2]


@functools.lru_cache(maxsize=1024)
def application_path(filename: str, parent: str, package: str) -> str | None:
    """Return a file's path from its import root, which is the same on every host, or None for library code."""
    file = PurePath(filename)
    top_package = parent.partition(".")[0] or file.stem
    is_generated = filename.startswith("<")
    is_library = file.is_relative_to(_STANDARD_LIBRARY) or not _INSTALLED.isdisjoint(file.parts)
    if top_package == "redrive" or is_generated or (is_library and top_package != package):
        return None
    return PurePath(*parent.split("."), file.name).as_posix()


def is_pool_timeout(exc: BaseException) -> bool:
    """Return whether an exception is, contains or was raised from the timeout of a SQLAlchemy pool."""
    timeout_type = getattr(sys.modules.get("sqlalchemy.exc"), "TimeoutError", None)
    return timeout_type is not None and any(isinstance(error, timeout_type) for error in _with_causes(exc))


def _with_causes(exc: BaseException) -> list[BaseException]:
    """Return an exception, its members and its causes, nearest first."""
    errors = [exc]
    for error in itertools.islice(errors, _MAX_CAUSES):  # causes can form a cycle
        if isinstance(error, BaseExceptionGroup):
            errors += error.exceptions
        if error.__cause__ is not None:
            errors.append(error.__cause__)
    return errors[:_MAX_CAUSES]


def with_code(class_name: str, exc: BaseException) -> str:
    """Add the code of the database error behind an exception, unless the driver has a class for that one code."""
    with contextlib.suppress(Exception):  # a broken attribute must not change the attempt's outcome
        for error in _with_causes(exc):
            driver_error = getattr(error, "orig", error)  # unlike a cause, orig survives pickling
            for field in _CODE_FIELDS:
                code = getattr(driver_error, field, None)
                if isinstance(code, str) and _CODE.fullmatch(code):
                    return class_name if _is_class_of_one_code(type(exc)) else f"{class_name}.{code}"
    return class_name


def _is_class_of_one_code(exc_type: type[BaseException]) -> bool:
    return isinstance(getattr(exc_type, "sqlstate", None), str) or exc_type.__module__ == "psycopg2.errors"


def without_code(error: str) -> str:
    """Turn a stored error such as ``sqlalchemy.exc.DataError.22012`` into its exception class."""
    class_name, _, code = error.rpartition(".")
    return class_name if class_name and _CODE.fullmatch(code) else error


def message_of(exc: BaseException) -> str | None:
    """Return the redacted start of an exception's message, or None if it has none."""
    if IS_SENSITIVE.get():
        return OMITTED_MESSAGE
    if isinstance(exc, BaseExceptionGroup):
        return message_of(exc.exceptions[0])
    try:
        text = str(exc)
    except Exception:  # a broken __str__ must not change the attempt's outcome
        return None
    return redact(text.encode(errors="replace"), MAX_MESSAGE)
