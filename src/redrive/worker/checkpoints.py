"""One attempt's checkpoints, and the rule for ending the attempt at one of them."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final, NamedTuple, Protocol

from redrive.domain.delivery import Lease
from redrive.domain.outcome import DRAIN_EXCEEDED, SUSPENDED, Outcome
from redrive.domain.payload import canonical_json
from redrive.errors import PayloadInvalid, PayloadTooLarge

MAX_CHECKPOINT_BYTES: Final = 4096
_NO_PROGRESS: Final = replace(DRAIN_EXCEEDED, message="the job stopped at a checkpoint whose value had not changed")


class StoppedAtCheckpoint(BaseException):
    """Ends an attempt whose worker is stopping. It is not an ``Exception``, so a job's error handling lets it pass."""


class CheckpointWrite(NamedTuple):
    """The result of saving a checkpoint."""

    is_accepted: bool
    is_committed: bool
    """False if the checkpoint is in the job's own transaction."""


class CheckpointStore(Protocol):
    """Stores checkpoints as JSON text. ``initial`` is the value from which the attempt continued."""

    interrupts: bool
    """Whether every checkpoint acts as if the worker were stopping. A sandbox sets this."""

    async def load(self, lease: Lease) -> str: ...
    def save(self, lease: Lease, value: str, initial: str, connection: Any) -> CheckpointWrite: ...
    async def save_async(self, lease: Lease, value: str, initial: str, connection: Any) -> CheckpointWrite: ...


def encode_checkpoint(value: object) -> str:
    """Return a value as canonical JSON, so that equal values have equal text."""
    try:
        encoded = canonical_json(value)
    except PayloadInvalid as exc:
        raise PayloadInvalid(f"a checkpoint must be JSON: {exc.message}", param="value", hint=exc.hint) from None
    if len(encoded) > MAX_CHECKPOINT_BYTES:
        raise PayloadTooLarge(
            f"the checkpoint is {len(encoded)} bytes, the limit is {MAX_CHECKPOINT_BYTES}",
            param="value",
            hint="save a position, such as the last ID, and keep the data in your own database",
        )
    return encoded.decode()


def is_checkpoint_stop(exc: BaseException) -> bool:
    """Return whether a job was ended only by a checkpoint, possibly inside a task group."""
    if isinstance(exc, BaseExceptionGroup):
        return all(map(is_checkpoint_stop, exc.exceptions))
    return isinstance(exc, StoppedAtCheckpoint)


async def outcome_of_stop(store: CheckpointStore, lease: Lease, initial: str) -> Outcome:
    """Return the outcome of an attempt that a checkpoint ended. It is free only if a changed value was committed."""
    return _NO_PROGRESS if await store.load(lease) == initial else SUSPENDED
