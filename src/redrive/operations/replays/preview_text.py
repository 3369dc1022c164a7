"""Sentences about a replay preview that the CLI and the console share."""

from collections.abc import Iterable

from redrive.domain.recovery import MAX_GENERATIONS


def retryable_text(count: int) -> str:
    """Explain why a replay includes ``count`` jobs whose own policy retries their exception."""
    jobs = "1 job raised an exception that its" if count == 1 else f"{count:,} jobs raised an exception that their"
    return f"{jobs} own policy retries; like a retry, the replay repeats any steps before the exception"


def checkpoint_text(count: int) -> str:
    """Explain that ``count`` jobs do not start from the beginning."""
    jobs = "1 job continues from its checkpoint" if count == 1 else f"{count:,} jobs continue from their checkpoints"
    return f"{jobs}, without repeating the earlier steps"


def chord_text(count: int) -> str:
    """Warn that replaying the members of a Celery chord does not complete the chord."""
    subject = "1 task belongs" if count == 1 else f"{count:,} tasks belong"
    return f"{subject} to a Celery chord, whose callback does not run after a replay; run the callback yourself"


def errbacks_text(count: int) -> str:
    """Warn that the failure of ``count`` Celery tasks has been handled, for example with a refund."""
    tasks = "1 task" if count == 1 else f"{count:,} tasks"
    return f"Celery's errbacks have already run for {tasks}; a replay continues the workflow, and does not undo them"


def last_replay_text(count: int) -> str:
    """Warn that a replay is the last one that ``count`` deliveries can get without an admin."""
    deliveries = "1 delivery" if count == 1 else f"{count:,} deliveries"
    return (
        f"{deliveries} will have used all {MAX_GENERATIONS} replays, and only an admin can allow more; "
        "make sure that the cause is fixed"
    )


def jobs_label(eligible: Iterable[str]) -> str:
    """Name the jobs without a destination by their handlers, given a preview's ``destinations``."""
    return next((name for name in eligible if name.startswith("handler ")), "jobs")
