"""Lock and sequence keys, which let only one delivery of a key run at a time."""

import hashlib
import json
from typing import Final, Literal, NamedTuple, get_args
from uuid import UUID

from redrive.domain.handlers import is_http_job, runs_user_code
from redrive.domain.values import check_label
from redrive.errors import InvalidInput

OrderKey = str | int | UUID
"""A lock or sequence key. Keys are compared as text, so ``5`` and ``"5"`` are the same key."""
OnDead = Literal["continue", "block"]
"""Whether a sequence continues after a dead letter, or is blocked until the dead letter is replayed or discarded."""

BLOCKED_OFFSET_US: Final = 30_000_000_000_000_000
"""Microseconds (about 950 years) added to a blocked delivery's stored deadline, so that no release expires it."""


class Ordering(NamedTuple):
    """The lock and sequence of a new delivery."""

    lock: str | None
    sequence: str | None
    blocks_when_dead: bool | None = False
    """None if the call omits ``on_dead``: a new delivery then blocks, and a pending job keeps its own setting."""
    position: int | None = None
    """The position in the sequence that a correction or copy inherits. By default, a delivery joins at the end."""


def parse_ordering(lock: OrderKey | None, sequence: OrderKey | None, on_dead: OnDead | None) -> Ordering | None:
    """Validate the ordering options of a call. Return None if it has neither a lock nor a sequence."""
    if on_dead is not None and on_dead not in get_args(OnDead):
        raise InvalidInput("on_dead must be continue or block", param="on_dead")
    if sequence is None and on_dead == "block":
        raise InvalidInput(
            'on_dead="block" requires a sequence', param="on_dead", hint="pass sequence, or omit on_dead"
        )
    if sequence is None:
        return None if lock is None else Ordering(key_name(lock, "lock"), None)
    blocks_when_dead = None if on_dead is None else on_dead == "block"
    return Ordering(key_name(lock, "lock"), key_name(sequence, "sequence"), blocks_when_dead)


def key_name(key: OrderKey | None, param: str) -> str | None:
    """Validate a lock or sequence key, and return it as text."""
    if key is None:
        return None
    if isinstance(key, bool) or not isinstance(key, str | int | UUID):
        raise InvalidInput(
            f"{param} must be a string, an integer or a UUID, not {type(key).__name__}",
            param=param,
            hint='join the parts of a composite key, as in f"account:{account.id}"',
        )
    return check_label(key if isinstance(key, str) else str(key), param)


def lock_id(tenant: str, name: str) -> int:
    """Return the stored ID of a lock, which is even."""
    return _digest(tenant, name) & ~1


def sequence_receiver(handler: str, destination: str) -> str:
    """Return the webhook destination or queue that has its own sequences, or "" for a job, whatever its destination."""
    return "" if is_http_job(handler) or runs_user_code(handler, destination) else destination


def sequence_id(tenant: str, handler: str, destination: str, name: str) -> int:
    """Return the stored ID of a delivery's sequence, which is odd."""
    return _digest(tenant, sequence_receiver(handler, destination), name) | 1


def is_sequence(key_id: int) -> bool:
    """Return whether a stored ID belongs to a sequence rather than a lock."""
    return bool(key_id & 1)


def _digest(*parts: str) -> int:
    return int.from_bytes(hashlib.sha256(json.dumps(parts).encode()).digest()[:8]) >> 1
