"""The outcome of an attempt that ends at a checkpoint."""

from dataclasses import replace
from typing import Final

from redrive.domain.outcome import DRAIN_EXCEEDED, SUSPENDED, Outcome
from redrive.worker.context import CheckpointStore, Context, StoppedAtCheckpoint

_NO_PROGRESS: Final = replace(DRAIN_EXCEEDED, message="the job stopped at a checkpoint whose value had not changed")


def is_checkpoint_stop(exc: BaseException) -> bool:
    """Return whether a job was ended only by a checkpoint, possibly inside a task group."""
    if isinstance(exc, BaseExceptionGroup):
        return all(map(is_checkpoint_stop, exc.exceptions))
    return isinstance(exc, StoppedAtCheckpoint)


async def outcome_of_stop(store: CheckpointStore, context: Context) -> Outcome:
    """Return the outcome of an attempt that a checkpoint ended. It is free only if a changed value was committed."""
    return _NO_PROGRESS if await store.load_async(context._lease) == context._initial_checkpoint() else SUSPENDED
