"""The table form of a delivery's timeline, with identical attempts collapsed and the stacks of failed attempts."""

from collections.abc import Sequence
from typing import Final

from redrive.cli.explain import entry_line
from redrive.cli.session import CliSession
from redrive.domain.stack import Stack, StackFrame
from redrive.domain.text import plural
from redrive.health.repeated_attempts import RepeatedAttempts, collapse_attempts
from redrive.ledger.records import AttemptView, TimelineEntry

_MAX_STACKS: Final = 3
"""Number of distinct stacks that are printed. The most recent are chosen."""


def print_timeline(session: CliSession, delivery_id: str, entries: Sequence[TimelineEntry]) -> None:
    """Print a delivery's timeline, followed by each distinct stack once."""
    attempts, now = session.operations.attempts(delivery_id), session.now()
    items = list(collapse_attempts(entries, attempts))
    rows = [entry_line(item.summary if isinstance(item, RepeatedAttempts) else item, now) for item in items]
    session.out.table(("WHEN (UTC)", "", "WHAT"), rows)
    by_stack: dict[Stack, list[AttemptView]] = {}
    for attempt in reversed(attempts):
        if attempt.stack:
            by_stack.setdefault(attempt.stack, []).append(attempt)
    for newest_first in reversed(list(by_stack.values())[:_MAX_STACKS]):
        _print_stack(session, newest_first[0], len(newest_first) - 1)
    if len(by_stack) > _MAX_STACKS:
        session.out.note(f"{plural(len(by_stack) - _MAX_STACKS, 'older stack')} not shown; see the console or the API")
    if len(items) < len(entries):
        session.out.note("identical attempts are collapsed; to list each one, add -o jsonl")


def _print_stack(session: CliSession, attempt: AttemptView, earlier_count: int) -> None:
    replay = f" of replay {attempt.generation}" if attempt.generation else ""
    earlier = f" (same in {plural(earlier_count, 'earlier attempt')})" if earlier_count else ""
    session.out.line("")
    session.out.line(f"Stack of attempt {attempt.number}{replay}{earlier}, most recent call last:", style="bold")
    for trace in attempt.stack:
        session.out.line(f"  {trace.title}", style="red")
        print_frames(session, trace.frames)


def print_frames(session: CliSession, frames: Sequence[StackFrame]) -> None:
    """Print a stack's frames, with those of libraries dimmed."""
    for frame in frames:
        if frame.omitted_before:
            session.out.line(f"    ... {plural(frame.omitted_before, 'frame')} omitted", style="dim")
        session.out.line(f"    {frame.file}:{frame.line} in {frame.function}", style="" if frame.in_app else "dim")
