"""Conversion of a handler's exception into the location and stack that the ledger stores."""

import sys
from collections.abc import Iterable, Iterator
from itertools import dropwhile
from pathlib import PurePath
from types import CodeType, FrameType, TracebackType
from typing import Final

from redrive.domain.stack import MAX_EXCEPTIONS, ExceptionRelation, ExceptionTrace, StackFrame, encode_stack
from redrive.worker.error_details import application_path, function_name, location_of
from redrive.worker.outcomes import error_name

_MAX_CACHED: Final = 256
_MAX_CACHED_FRAMES: Final = 500
_Chain = list[tuple[BaseException, ExceptionRelation]]
_cache: dict[tuple[object, ...], tuple[tuple[str | None, str | None], list[CodeType]]] = {}
"""Results by call path. Each entry keeps its code objects alive, because its key contains their IDs."""


def capture(exc: BaseException, package: str) -> tuple[str | None, str | None]:
    """Return an exception's location and encoded stack. ``package`` is the handler's top-level package.

    No source file or local variable is read. An outage repeats one failure many times, so results are cached.
    """
    if exc.__cause__ is None and exc.__context__ is None and not isinstance(exc, BaseExceptionGroup):
        chain = [(exc, ExceptionRelation.RAISED)]
    else:
        chain = _related_exceptions(exc)
    call_path: list[object] = [package]
    codes = []
    for member, relation in chain:
        call_path += type(member), relation
        entry = member.__traceback__
        while entry is not None:
            codes.append(code := entry.tb_frame.f_code)
            call_path += id(code), entry.tb_lasti  # much cheaper than a hash of the code and a line number
            entry = entry.tb_next
    key = tuple(call_path)
    if (cached := _cache.get(key)) is not None:
        return cached[0]
    result = location_of(exc, package), _encode(chain, package)
    if len(codes) <= _MAX_CACHED_FRAMES and len(chain) < MAX_EXCEPTIONS:  # the key of a full chain may be incomplete
        if len(_cache) >= _MAX_CACHED:
            _cache.clear()
        _cache[key] = result, codes
    return result


def task_package(frames: Iterable[FrameType], package: str) -> str:
    """Return ``package`` or, for a built-in handler such as that of a Django queue, the package that it has called."""
    if package == "redrive":
        for frame in frames:
            if not is_framework_frame(frame):
                return _top_package(frame)
    return package


def is_framework_frame(frame: FrameType) -> bool:
    """Return whether a frame is in one of the packages through which a worker calls a task."""
    name = _top_package(frame)
    return name in ("redrive", "django", "asgiref") or name in sys.stdlib_module_names


def _top_package(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def _related_exceptions(exc: BaseException) -> _Chain:
    """List an exception with its group members and chained exceptions, depth first and without repeats."""
    chain: _Chain = []
    pending: _Chain = [(exc, ExceptionRelation.RAISED)]
    while pending and len(chain) < MAX_EXCEPTIONS:
        current, relation = pending.pop()
        if any(current is listed for listed, _ in chain):
            continue
        chain.append((current, relation))
        if current.__cause__ is not None:
            pending.append((current.__cause__, ExceptionRelation.CAUSE))
        elif current.__context__ is not None and not current.__suppress_context__:
            pending.append((current.__context__, ExceptionRelation.CONTEXT))
        if isinstance(current, BaseExceptionGroup):
            pending += [(member, ExceptionRelation.MEMBER) for member in reversed(current.exceptions[:MAX_EXCEPTIONS])]
    return chain


def _encode(chain: _Chain, package: str) -> str | None:
    """Encode the exceptions without the worker's own outer frames. Return None if no frame remains."""
    traces = [
        ExceptionTrace(error_name(exc), tuple(dropwhile(is_own_frame, _frames(exc.__traceback__, package))), relation)
        for exc, relation in chain
    ]
    return encode_stack(traces) if any(trace.frames for trace in traces) else None


def is_own_frame(frame: StackFrame) -> bool:
    """Return whether a frame is in redrive's own code."""
    return frame.file.startswith("redrive/")


def describe_frame(frame: FrameType, line: int | None, package: str) -> StackFrame:
    """Describe a frame without its values or source text. ``package`` is the handler's top-level package."""
    code, parent = frame.f_code, str(frame.f_globals.get("__package__") or "")
    path = application_path(code.co_filename, parent, package)
    file = path or PurePath(*parent.split("."), PurePath(code.co_filename).name).as_posix()
    return StackFrame(file, line or 0, function_name(code), in_app=path is not None)


def _frames(entry: TracebackType | None, package: str) -> Iterator[StackFrame]:
    while entry is not None:
        yield describe_frame(entry.tb_frame, entry.tb_lineno, package)
        entry = entry.tb_next
