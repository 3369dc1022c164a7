"""The results, progress and checkpoints of jobs."""

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final

from redrive.domain.payload import canonical_json
from redrive.domain.payload_size import SizeLimit, payload_limit
from redrive.domain.sensitive import ENCRYPTED_PREFIX, ENCRYPTED_RESULT, ERASED_RESULT
from redrive.errors import InvalidInput, PayloadInvalid, PayloadTooLarge, ResultUnavailable

MAX_CHECKPOINT_BYTES: Final = 4096
_CHECKPOINT_LIMIT: Final = SizeLimit(
    MAX_CHECKPOINT_BYTES,
    "checkpoint",
    "value",
    "save a position, such as the last ID, and keep the data in your own database",
)
MAX_PROGRESS_MESSAGE: Final = 200
_MAX_COUNT: Final = 2**63 - 1

type DumpResult = Callable[[Any, SizeLimit], object]
"""Returns the JSON form of a return value. It may refuse a value that cannot fit the limit."""


@dataclass(frozen=True, slots=True)
class EncodedResult:
    """A return value as JSON, or the reason that it cannot be stored."""

    json: str | None = field(default=None, repr=False)
    omitted: str | None = None


def encode_result(value: object, max_bytes: int, to_plain: DumpResult | None = None) -> EncodedResult:
    """Encode a return value, first converting it with ``to_plain``. Never raises, because the job has succeeded."""
    limit = payload_limit(max_bytes)
    try:
        body = canonical_json(value if to_plain is None else to_plain(value, limit), limit)
    except PayloadTooLarge:
        return EncodedResult(omitted=f"its size exceeds max_payload_bytes ({max_bytes:,})")
    except Exception:  # the exception's message may quote the value
        annotation = "" if to_plain is None else " with the task's return annotation"
        return EncodedResult(omitted=f"the returned {type(value).__name__} cannot be serialized as JSON{annotation}")
    return EncodedResult(body.decode())


def decode_result(
    stored: str | None, omitted: str | None, decrypt: Callable[[str], str | None] | None
) -> tuple[Any, str | None]:
    """Return a stored result's value, and the reason if it has none. ``decrypt`` returns None without the key."""
    if stored is not None and stored.startswith(ENCRYPTED_PREFIX):
        stored = None if decrypt is None else decrypt(stored)
        omitted = ENCRYPTED_RESULT if stored is None else None
    return None if stored is None else json.loads(stored), omitted


def require_stored(subject: str, omitted: str | None) -> None:
    """Raise :class:`ResultUnavailable` if the result of ``subject``, a job that has succeeded, is ``omitted``."""
    if omitted in (ENCRYPTED_RESULT, ERASED_RESULT):
        raise ResultUnavailable(f"{subject} succeeded, but {omitted}")
    if omitted is not None:
        raise ResultUnavailable(
            f"{subject} succeeded, but its result was not stored: {omitted}",
            hint="save the data elsewhere and return a reference to it",
        )


@dataclass(frozen=True, slots=True)
class JobProgress:
    """The progress that a job reported with ``ctx.progress``."""

    done: int
    """Units of work completed."""
    total: int | None
    """Total units of work, if known."""
    message: str
    """Description of the current step, or an empty string."""

    def __str__(self) -> str:
        text = f"{self.done:,}"
        if self.total:
            text += f" of {self.total:,} ({100 * self.done // self.total}%)"
        return f"{text}: {self.message}" if self.message else text


def check_progress(done: int, total: int | None, message: str) -> JobProgress:
    """Validate a progress report, and reduce its message to text that both databases can store."""
    for name, count in (("done", done), ("total", 0 if total is None else total)):
        if not (isinstance(count, int) and 0 <= count <= _MAX_COUNT):
            raise InvalidInput(
                f"{name} must be a non-negative 64-bit integer", param=name, hint="for example ctx.progress(25, 100)"
            )
    text = str(message)[:MAX_PROGRESS_MESSAGE]
    if not text.isprintable():
        text = "".join(character if character.isprintable() else " " for character in text)
    return JobProgress(int(done), None if total is None else int(total), text)


def encode_checkpoint(value: object) -> str:
    """Return a value as canonical JSON, so that equal values have equal text."""
    try:
        return canonical_json(value, _CHECKPOINT_LIMIT).decode()
    except PayloadInvalid as exc:
        raise PayloadInvalid(f"a checkpoint must be JSON: {exc.message}", param="value", hint=exc.hint) from None
