"""The stack of a failed attempt as plain data: exception classes and frames, without values, source text or messages.

Nothing here needs a live traceback, so a stack can also describe a failure in another process or system.
"""

import enum
import hashlib
import json
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Final

MAX_EXCEPTIONS: Final = 8
MAX_BYTES: Final = 16 * 1024
"""Maximum size of an encoded stack in UTF-8."""
MAX_NAME: Final = 200
"""Maximum length of a class, file or function name."""
_FRAME_LIMITS: Final = (50, 25, 10, 5)
"""Frames kept per exception. The first limit at which the stack fits into ``MAX_BYTES`` applies."""


class ExceptionRelation(enum.StrEnum):
    """How an exception relates to the attempt, or to an exception that is listed before it."""

    RAISED = "raised"
    """It ended the attempt."""
    CAUSE = "cause"
    """It was named in ``raise ... from``."""
    CONTEXT = "context"
    """It was being handled when the other exception was raised."""
    MEMBER = "member"
    """It belongs to an exception group."""


@dataclass(frozen=True, slots=True)
class StackFrame:
    """One function call in the stack of an exception."""

    file: str
    """Path from the import root, such as ``shop/billing.py``."""
    line: int
    function: str
    in_app: bool = True
    """Whether the frame is application code rather than a library."""
    omitted_before: int = 0
    """Number of frames that were left out before this one to limit the size."""


@dataclass(frozen=True, slots=True)
class ExceptionTrace:
    """One exception of a failed attempt, with its frames from the outermost call to the innermost."""

    error: str
    """Name of the exception class, such as ``KeyError``."""
    frames: tuple[StackFrame, ...]
    relation: ExceptionRelation = ExceptionRelation.RAISED

    @property
    def title(self) -> str:
        """The class name with its relation, such as ``Caused by KeyError``."""
        return _TITLE_PREFIXES[self.relation] + self.error


Stack = tuple[ExceptionTrace, ...]
"""The exception that ended an attempt, followed by its group members and chained exceptions."""
_TITLE_PREFIXES: Final = {
    ExceptionRelation.RAISED: "",
    ExceptionRelation.CAUSE: "Caused by ",
    ExceptionRelation.CONTEXT: "While handling ",
    ExceptionRelation.MEMBER: "Group member ",
}


def encode_stack(traces: Sequence[ExceptionTrace]) -> str:
    """Encode a stack for storage in at most :data:`MAX_BYTES`. Long stacks lose their middle frames."""
    for frame_limit in _FRAME_LIMITS:
        text = _to_json(traces[:MAX_EXCEPTIONS], frame_limit)
        if len(text.encode()) <= MAX_BYTES:
            return text
    return _to_json(traces[:1], _FRAME_LIMITS[-1])


@lru_cache(maxsize=64)
def decode_stack(text: str) -> Stack:
    """Decode the result of :func:`encode_stack`."""
    return tuple(
        ExceptionTrace(error, tuple(StackFrame(*frame) for frame in frames), ExceptionRelation(relation))
        for error, relation, frames in json.loads(text)
    )


@lru_cache(maxsize=256)
def stack_id(text: str | None) -> int | None:
    """Return the 63-bit digest under which an encoded stack is stored, or None if there is no stack."""
    return None if text is None else int.from_bytes(hashlib.sha256(text.encode()).digest()[:8]) >> 1


def encode_live_stack(frames: Sequence[StackFrame]) -> str | None:
    """Encode the frames of a running attempt, outermost first. Return None if there are none."""
    return encode_stack([ExceptionTrace("Live stack", tuple(frames))]) if frames else None


def live_location(text: str | None) -> str | None:
    """Return the innermost application frame of an encoded live stack, such as ``shop/jobs.py:42 in export``."""
    frames = [frame for frame in decode_stack(text)[0].frames if frame.in_app] if text else []
    return f"{frames[-1].file}:{frames[-1].line} in {frames[-1].function}"[-MAX_NAME:] if frames else None


def _to_json(traces: Sequence[ExceptionTrace], frame_limit: int) -> str:
    rows = [
        (
            clean_name(trace.error),
            trace.relation,
            [
                (clean_name(frame.file), frame.line, clean_name(frame.function), frame.in_app, frame.omitted_before)
                for frame in _shorten(trace.frames, frame_limit)
            ],
        )
        for trace in traces
    ]
    return json.dumps(rows, ensure_ascii=False, separators=(",", ":"))


def _shorten(frames: Sequence[StackFrame], limit: int) -> Sequence[StackFrame]:
    """Keep ``limit`` frames: the outermost fifth, and the rest from the innermost end."""
    if len(frames) <= limit:
        return frames
    gap_start = limit // 5
    gap_end = gap_start + len(frames) - limit
    omitted = gap_end - gap_start + sum(frame.omitted_before for frame in frames[gap_start : gap_end + 1])
    return [*frames[:gap_start], replace(frames[gap_end], omitted_before=omitted), *frames[gap_end + 1 :]]


def clean_name(name: str) -> str:
    """Return the end of a name, with ``?`` for each unprintable character."""
    name = name[-MAX_NAME:]
    return name if name.isprintable() else "".join(char if char.isprintable() else "?" for char in name)
