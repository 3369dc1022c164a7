"""Samples of a running attempt's stack, taken from another thread."""

import asyncio
import gc
import inspect
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import chain, dropwhile, islice
from types import FrameType
from typing import Any, Final, NamedTuple

from redrive.domain.stack import StackFrame, encode_live_stack
from redrive.process.thread_handle import ThreadHandle
from redrive.process.threads import JobCall, LoopThreads, job_calls
from redrive.worker.stack_capture import describe_frame, is_own_frame, task_package

_MAX_TASKS: Final = 50
"""Maximum number of an attempt's tasks that one sample follows."""
_EXECUTOR_FUNCTIONS: Final = ("DaemonExecutor._run_thread", "MainThread._call_beside_loop")


class StackSample(NamedTuple):
    """The state of an attempt at one moment. Variables are reduced to a digest, which is never stored."""

    stack: str | None
    application_stack: str | None
    """The stack without library frames, which vary too much to store for an attempt that advances."""
    lines: int
    """Digest of the application frames' line numbers."""
    variables: int
    """Digest of the application frames' local variables, and of the number of progress reports."""
    cpu_s: float
    awaits_loop: bool
    """Whether none of the attempt's code is in a thread, so that it cannot advance while the event loop is blocked."""
    progress_reports: int = 0


def calls_by_guard() -> dict[object, list[JobCall]]:
    """Return the calls that pool threads are running for each attempt, by the attempt's lease guard."""
    calls = defaultdict(list)
    for call in job_calls():
        if (context := call.job()) is not None:
            calls[context._guard].append(call)
    return calls


def sample_attempt(
    task: asyncio.Task[Any], calls: Sequence[JobCall], loop_thread: ThreadHandle, package: str, progress_reports: int
) -> StackSample:
    """Sample an attempt's task, the tasks that it awaits and its ``calls`` in threads.

    ``package`` is the handler's top-level package.
    """
    tasks = list(islice(_task_tree(task), _MAX_TASKS))
    threads = [call.thread for call in calls]
    if any(map(_is_running, tasks)):
        threads.insert(0, loop_thread)
    branches = [
        *(_inside_executor(thread.frames()) for thread in threads),
        *(_awaiting_frames(member) for member in reversed(tasks) if not _is_running(member)),
    ]
    package = task_package(chain.from_iterable(branches), package)
    shown: list[StackFrame] = []
    lines, variables = [], [progress_reports]
    for frames in branches:
        described = [describe_frame(frame, frame.f_lineno, package) for frame in frames]
        for frame, description in zip(frames, described, strict=True):
            if description.in_app:
                lines.append(description)
                variables += map(_digest, _local_values(frame))
        shown = shown or list(dropwhile(lambda description: not description.in_app, described))
    return StackSample(
        stack=encode_live_stack(shown),
        application_stack=encode_live_stack([frame for frame in shown if frame.in_app]),
        lines=hash(tuple(lines)),
        variables=hash(tuple(variables)),
        cpu_s=time.monotonic() if _awaits_foreign_thread(branches) else sum(thread.cpu_s() for thread in threads),
        awaits_loop=not threads,
        progress_reports=progress_reports,
    )


def runs_on_loop(task: asyncio.Task[Any]) -> bool:
    """Return whether the event loop is executing this task, or a task that it awaits."""
    return any(map(_is_running, islice(_task_tree(task), _MAX_TASKS)))


def is_in_application_code(frames: Sequence[FrameType], package: str) -> bool:
    """Return whether an exception in the innermost frame would reach application code before any of redrive's."""
    package = task_package(_inside_executor(list(frames)), package)
    for frame in reversed(frames):
        description = describe_frame(frame, frame.f_lineno, package)
        if description.in_app or is_own_frame(description):
            return description.in_app
    return False


def _awaits_foreign_thread(branches: Sequence[Sequence[FrameType]]) -> bool:
    """Return whether ``to_thread`` uses the application's own executor. Its threads are assumed to be busy."""
    awaits_thread = any(frames and frames[-1].f_code.co_qualname == "to_thread" for frames in branches)
    return awaits_thread and not any(isinstance(call.executor, LoopThreads) for call in job_calls())


def _is_running(task: asyncio.Task[Any]) -> bool:
    return bool(getattr(task.get_coro(), "cr_running", False))


def _inside_executor(frames: list[FrameType]) -> list[FrameType]:
    """Drop the frames outside the running task or pool call, which can include the script that started the worker."""
    for index, frame in enumerate(frames):
        if frame.f_code.co_flags & inspect.CO_COROUTINE or frame.f_code.co_qualname in _EXECUTOR_FUNCTIONS:
            return frames[index:]
    return []


def _awaiting_frames(task: asyncio.Task[Any]) -> list[FrameType]:
    """Return a suspended task's frames, outermost first."""
    frames = []
    awaited: object = task.get_coro()
    while frame := getattr(awaited, "cr_frame", None) or getattr(awaited, "ag_frame", None):
        frames.append(frame)
        awaited = getattr(awaited, "cr_await", None) or getattr(awaited, "ag_await", None)
        if type(awaited).__name__ == "async_generator_asend":  # it has no attribute for its generator
            awaited = gc.get_referents(awaited)[0]
    return frames


def _task_tree(root: asyncio.Task[Any]) -> Iterator[asyncio.Task[Any]]:
    """Yield a task and those that it awaits directly or through ``gather``, ``wait``, ``wait_for`` or a task group."""
    pending: list[Any] = [root]
    seen = set()
    while pending:
        value = pending.pop()
        if type(value) is asyncio.TaskGroup:
            value = vars(value).get("_tasks")
        if type(value) is set:
            pending += list(value)
        elif issubclass(type(value), asyncio.Future) and value not in seen and not value.done():
            seen.add(value)
            pending += [getattr(value, "_fut_waiter", None), *getattr(value, "_children", ())]
            if isinstance(value, asyncio.Task):
                yield value
                for frame in _awaiting_frames(value):
                    if frame.f_globals.get("__package__") == "asyncio":
                        pending += _local_values(frame)


def _local_values(frame: FrameType) -> list[object]:
    return list(frame.f_locals.values())


def _digest(value: Any) -> int:
    """Return a number that changes when a variable is assigned or grows, without calling application code."""
    kind = type(value)
    if kind is int or kind is float or kind is str or kind is bytes:
        return hash(value)
    return id(value) + (len(value) if kind is list or kind is dict or kind is set or kind is bytearray else 0)
