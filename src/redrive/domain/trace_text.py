"""Parsers for the stack traces that Python, JavaScript, Java and .NET print.

The text comes from other systems, so it may be cut short or malformed. A parser then returns what it recognized.
"""

import re
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import groupby
from typing import Final, NamedTuple

from redrive.domain.stack import ExceptionRelation, ExceptionTrace, Stack, StackFrame

_MAX_LINES: Final = 10_000
_MAX_LINE_LENGTH: Final = 4_000
_MAX_LOCATION: Final = 200
_EXCEPTION: Final = re.compile(r"([\w$.+`<>]{1,200})(?: \[\w+\]| \(\w+\))?(?::\s?(.*)|$)")
"""A class name, an optional Node.js or .NET error code, and the start of the message."""
_PYTHON_HEADER: Final = "Traceback (most recent call last):"
_PYTHON_FRAME: Final = re.compile(r'  File "([^"]+)", line (\d{1,9}), in (\S+)')
_PYTHON_LINKS: Final = {
    "The above exception was the direct cause of the following exception:": ExceptionRelation.CAUSE,
    "During handling of the above exception, another exception occurred:": ExceptionRelation.CONTEXT,
}
_PYTHON_MEMBER: Final = re.compile(r" +\+-(?:\+-)?-+ \d+ -+")
_PYTHON_GROUP_MARGIN: Final = re.compile(r"^ +[|+] ?")
_PYTHON_LIBRARY: Final = re.compile(r"^<|/(?:site|dist)-packages/|/[Ll]ib/python[\d.]+t?/")
_JAVASCRIPT_POSITION: Final = re.compile(r"(.+):(\d{1,9}):\d+")
_URL_ESCAPES: Final = re.compile(r"(?:%[0-9A-Fa-f]{2})+")
_JAVA_FRAME: Final = re.compile(r"\s+at (?:[^\s(]*/)?([\w$.]+)\.([\w$<>-]+)\(([^:)]*)(?::(\d{1,9}))?\)")
_JAVA_LIBRARIES: Final = (
    *("java.", "javax.", "jakarta.", "jdk.", "sun.", "com.sun.", "kotlin.", "kotlinx.", "scala.", "reactor.", "feign."),
    *("org.springframework.", "org.apache.", "org.hibernate.", "org.postgresql.", "io.micrometer.", "io.netty."),
    *("com.rabbitmq.", "com.fasterxml.", "com.google.", "com.mysql.", "com.zaxxer.", "software.amazon."),
)
_DOTNET_FRAME: Final = re.compile(r"\s*at ([^\s(]+)\([^)]*\)(?: in (.+):line (\d{1,9}))?")
_DOTNET_GENERATED_METHOD: Final = re.compile(r"\.(?:<>c\w*\.)?<+(\w+)>.*")
_DOTNET_INNER_END: Final = "--- End of inner exception stack trace ---"
_DOTNET_LIBRARIES: Final = (
    *("System.", "Microsoft.", "MassTransit.", "GreenPipes.", "NServiceBus.", "RabbitMQ.", "Amazon.", "Npgsql."),
    *("Newtonsoft.", "Polly.", "Dapper."),
)


class ParsedTrace(NamedTuple):
    """The content of a printed stack trace."""

    stack: Stack = ()
    message: str | None = None
    """The first line of the first exception's message, not redacted."""


def location_in(stack: Stack) -> str | None:
    """Return the innermost application frame, such as ``shop/billing.py:42 in charge``, or None if there is none.

    An exception group uses its first member. Chained exceptions are used only if the first has no such frame.
    """
    members = [trace for trace in stack if trace.relation is ExceptionRelation.MEMBER]
    for trace in (*members[:1], *stack):
        for frame in reversed(trace.frames):
            if frame.in_app:
                return f"{frame.file}:{frame.line} in {frame.function}"[-_MAX_LOCATION:]
    return None


def short_path(path: str) -> str:
    """Shorten a path to a part that is the same on every host: its path in a library, or its directory and name."""
    parts = [part for part in path.replace("\\", "/").split("/") if part]
    for index in reversed(range(len(parts) - 1)):
        if parts[index] in ("site-packages", "dist-packages", "node_modules"):
            return "/".join(parts[index + 1 :])
    return "/".join(parts[-2:])


def classify_python_file(path: str) -> tuple[str, bool]:
    """Return the short path of a Python file on another host, and whether it is application code."""
    return short_path(path), not _PYTHON_LIBRARY.search(path.replace("\\", "/"))


def parse_python(text: str, classify: Callable[[str], tuple[str, bool]] = classify_python_file) -> ParsedTrace:
    """Parse a Python traceback. ``classify`` returns a file's stored path, and whether it is application code."""
    # Each chain is printed oldest first. The first chain is the raised exception's, and the others are group members'.
    chains: list[list[ExceptionTrace]] = [[]]
    message = None
    frames: list[StackFrame] = []
    in_message = False
    has_groups = f"Exception Group {_PYTHON_HEADER}" in text
    for printed_line in _split_lines(text):
        line = _PYTHON_GROUP_MARGIN.sub("", printed_line) if has_groups else printed_line
        if has_groups and _PYTHON_MEMBER.fullmatch(printed_line):
            chains.append([])
            in_message = False
        elif in_message:
            if line in _PYTHON_LINKS and chains[-1]:
                earlier = chains[-1].pop()
                chains[-1].append(ExceptionTrace(earlier.error, earlier.frames, _PYTHON_LINKS[line]))
                in_message = False
        elif frame := _PYTHON_FRAME.match(line):
            file, in_app = classify(frame[1])
            frames.append(StackFrame(file, int(frame[2]), frame[3], in_app))
        elif exception := _EXCEPTION.match(line):
            relation = ExceptionRelation.RAISED if len(chains) == 1 else ExceptionRelation.MEMBER
            chains[-1].append(ExceptionTrace(exception[1], tuple(frames), relation))
            message = exception[2] if len(chains) == 1 else message
            frames, in_message = [], True
    return ParsedTrace(tuple(trace for chain in chains for trace in reversed(chain)), message)


def parse_javascript(text: str) -> ParsedTrace:
    """Parse the ``stack`` property of a V8 error."""
    lines = _split_lines(text)
    exception = _EXCEPTION.match(lines[0]) if lines else None
    frames = []
    for line in lines[1:]:
        if not line.startswith("    at "):
            continue
        call = line.removeprefix("    at ").removeprefix("async ")
        function, _, place = call[:-1].partition(" (") if call.endswith(")") else ("<anonymous>", "", call)
        if position := _JAVASCRIPT_POSITION.fullmatch(place):
            path = _url_path(position[1]) if position[1].startswith("file://") else position[1]
            in_app = "node_modules" not in path and not path.startswith(("node:", "internal/", "eval "))
            frames.append(StackFrame(short_path(path), int(position[2]), function.partition(" [as ")[0], in_app))
    trace = ExceptionTrace(exception[1] if exception else "Error", tuple(reversed(frames)))
    return ParsedTrace((trace,), exception[2] if exception else None)


def parse_java(text: str) -> ParsedTrace:
    """Parse the output of ``Throwable.printStackTrace``, without suppressed exceptions."""
    lines = _split_lines(text)
    if not lines or not (first := _EXCEPTION.match(lines[0])):
        return ParsedTrace()
    exceptions: list[tuple[str, list[StackFrame]]] = [(first[1], [])]
    for line in lines[1:]:
        if line.startswith("Caused by: ") and (cause := _EXCEPTION.match(line.removeprefix("Caused by: "))):
            exceptions.append((cause[1], []))
        elif not line.startswith("\t\t") and (frame := _JAVA_FRAME.match(line)):
            qualified_class, method, file, number = frame.groups()
            *package, class_name = qualified_class.split(".")
            in_app = not qualified_class.startswith(_JAVA_LIBRARIES) and "$$" not in class_name
            path = "/".join([*package, file if "." in file else class_name])
            exceptions[-1][1].append(StackFrame(path, int(number or 0), f"{class_name}.{method}", in_app))
    return ParsedTrace(_cause_chain(exceptions), first[2])


def parse_dotnet(text: str, error: str) -> ParsedTrace:
    """Parse the ``StackTrace`` or ``ToString()`` of an exception whose class is ``error``.

    A frame without debug symbols has its class as the file, and line 0.
    """
    inner_errors: list[str] = []
    frame_lists: list[list[StackFrame]] = [[]]  # the innermost exception's frames are printed first
    for line in _split_lines(text):
        if line.strip() == _DOTNET_INNER_END:
            frame_lists.append([])
        elif frame := _DOTNET_FRAME.match(line):
            qualified_class, _, method = _DOTNET_GENERATED_METHOD.sub(r".\1", frame[1]).rpartition(".")
            function = f"{qualified_class.rpartition('.')[2]}.{method}"
            file = short_path(frame[2]) if frame[2] else qualified_class
            in_app = bool(qualified_class) and not frame[1].startswith(_DOTNET_LIBRARIES)
            frame_lists[-1].append(StackFrame(file, int(frame[3] or 0), function, in_app))
        else:
            inner_errors += (inner[1] for part in line.split("---> ")[1:] if (inner := _EXCEPTION.match(part)))
    return ParsedTrace(_cause_chain(list(zip([error, *inner_errors], reversed(frame_lists), strict=False))))


def parse_reported(text: str, error: str, message: str) -> Stack:
    """Parse the stack of an exception whose class is ``error``, in any known format. Return () if it has no frames.

    A stack repeats its ``message``, whose lines may look like frames and must not be stored as such.
    """
    message_lines, lines = Counter(_split_lines(message)[1:]), []
    for line in _split_lines(text):
        message_lines[line] -= 1
        if message_lines[line] < 0:
            lines.append(line)
    if lines and _PYTHON_HEADER in lines[0] and not _EXCEPTION.match(lines[0]):
        stacks = [parse_python("\n".join(lines)).stack]
    elif frames := _javascript_frames(lines):
        stacks = [parse_javascript("\n".join([error, *frames])).stack]
    else:
        stacks = [parse_java("\n".join(lines)).stack, parse_dotnet("\n".join(lines), error).stack]
    stack = next((stack for stack in stacks if any(trace.frames for trace in stack)), ())
    return (replace(stack[0], error=error), *stack[1:]) if stack else ()


def _javascript_frames(lines: Sequence[str]) -> list[str]:
    """Return the last run of V8 frames. Earlier ones belong to a message that was shortened or replaced."""
    runs = [list(run) for is_frame, run in groupby(lines, lambda line: line.startswith("    at ")) if is_frame]
    return runs[-1] if runs else []


def _url_path(url: str) -> str:
    """Return the decoded path of a ``file://`` URL."""
    path = url.removeprefix("file://").partition("?")[0]
    return _URL_ESCAPES.sub(lambda match: bytes.fromhex(match[0].replace("%", "")).decode(errors="replace"), path)


def _cause_chain(exceptions: Sequence[tuple[str, Sequence[StackFrame]]]) -> Stack:
    """Build a stack from an exception and its causes, each with its frames from the innermost to the outermost."""
    return tuple(
        ExceptionTrace(error, tuple(reversed(frames)), ExceptionRelation.CAUSE if index else ExceptionRelation.RAISED)
        for index, (error, frames) in enumerate(exceptions)
    )


def _split_lines(text: str) -> list[str]:
    """Split a trace into bounded lines. A very long trace loses its middle, because both ends identify the failure."""
    lines = text.splitlines()
    if len(lines) > _MAX_LINES:
        lines = lines[: _MAX_LINES // 2] + lines[-_MAX_LINES // 2 :]
    return [line[:_MAX_LINE_LENGTH] for line in lines]
