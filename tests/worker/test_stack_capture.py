"""The stack of an exception: its frames, its chain and its size."""

import json
from collections.abc import Callable
from typing import Any

import pytest
from tests.worker.exceptions import load, raised

from redrive.domain.stack import (
    MAX_BYTES,
    MAX_EXCEPTIONS,
    ExceptionTrace,
    Stack,
    StackFrame,
    decode_stack,
    encode_stack,
)
from redrive.worker.stack_capture import capture


def stack_of(exc: BaseException) -> Stack:
    text = capture(exc, "shop")[1]
    assert text is not None
    return decode_stack(text)


def failure(function: Callable[[], Any]) -> Exception:
    return raised(lambda _: function())


def test_frames_have_import_paths_and_mark_application_code() -> None:
    (trace,) = stack_of(raised(load("/srv/releases/17/shop/billing.py")))
    assert trace.error == "json.decoder.JSONDecodeError"
    assert trace.frames[1:3] == (StackFrame("shop/billing.py", 2, "charge"), StackFrame("shop/billing.py", 5, "parse"))
    assert {(frame.file, frame.in_app) for frame in trace.frames[3:]} == {
        ("json/__init__.py", False),
        ("json/decoder.py", False),
    }


def test_cached_stacks_distinguish_files_lines_and_classes() -> None:
    def either(call: Any) -> None:
        if call:
            raise call
        raise KeyError

    errors = [raised(load(f"/srv/shop/{name}.py")) for name in ("billing", "mail")]
    errors += [raised(either, call) for call in (KeyError, ValueError, None)]
    first, again = ([capture(exc, "shop") for exc in errors] for _ in range(2))
    assert first == again
    assert len({stack for _, stack in first}) == len(errors)


def test_chained_and_grouped_exceptions_are_listed_once_with_their_relation() -> None:
    def handle() -> None:
        try:
            json.loads("{")
        except ValueError:
            raise KeyError("a")  # noqa: B904 - the implicit context is the subject

    member, cause = failure(handle), failure(lambda: 1 / 0)
    group = ExceptionGroup("tasks", [member])
    group.__cause__, cause.__cause__ = cause, group
    assert [(trace.error, trace.relation) for trace in stack_of(group)] == [
        ("ExceptionGroup", "raised"),
        ("KeyError", "member"),
        ("json.decoder.JSONDecodeError", "context"),
        ("ZeroDivisionError", "cause"),
    ]
    member.__suppress_context__ = True
    assert [trace.error for trace in stack_of(member)] == ["KeyError"]
    many = ExceptionGroup("tasks", [failure(handle) for _ in range(100)])
    assert len(stack_of(many)) == MAX_EXCEPTIONS


def test_a_deep_stack_keeps_both_ends_and_counts_the_omitted_frames() -> None:
    def descend(depth: int) -> None:
        return descend(depth - 1) if depth else json.loads("{")

    exc = raised(descend, 300)
    ((_, frames),) = [(trace.error, trace.frames) for trace in stack_of(exc)]
    assert (frames[0].function, frames[-1].function) == ("raised", "JSONDecoder.raw_decode")
    assert (len(frames), sum(1 + frame.omitted_before for frame in frames)) == (50, 1 + 301 + 3)


@pytest.mark.parametrize("name", ["x" * 5000, "\U0001f600" * 5000, '"\x00\ud800\x1b' * 500], ids=len)
def test_a_stack_from_any_source_is_bounded_and_printable(name: str) -> None:
    text = encode_stack([ExceptionTrace(name, (StackFrame(name, 1, name),) * 500)] * 50)
    assert len(text.encode()) <= MAX_BYTES
    assert all(frame.file.isprintable() for trace in decode_stack(text) for frame in trace.frames)


def test_an_exception_without_frames_has_no_stack() -> None:
    assert capture(KeyError(), "shop") == (None, None)
