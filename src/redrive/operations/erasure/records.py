"""The preview, progress and report of a tenant's erasure."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal, Protocol

from redrive.ledger.records import Record


@dataclass(frozen=True, slots=True)
class ErasureRemainder(Record):
    """Data that an erasure does not remove."""

    kind: str
    """A stable code, such as ``erasure_record``."""
    count: int | None
    """Number of records, or None if it is unknown."""
    reason: str
    """Why the data remains, and how to remove it if that is possible."""
    name: str | None = None
    """The ID or name of the object that has the data."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TenantErasure(Record):
    """The preview, progress or result of erasing a tenant."""

    tenant: str
    state: Literal["preview", "running", "done"]
    """``preview``, ``running`` or ``done``."""
    counts: dict[str, int]
    """Number of records of each kind that were erased so far or, in a preview, would be erased."""
    remaining: tuple[ErasureRemainder, ...] = ()
    """The data that the erasure does not remove. The list is complete once the erasure is done."""
    step: str | None = None
    """The next step of a running erasure."""
    waiting_for: str | None = None
    """Why a running erasure cannot finish yet."""
    actor: str | None = None
    reason: str | None = None
    started_at: int | None = None
    finished_at: int | None = None


@dataclass(frozen=True, slots=True)
class ErasureStepResult:
    """The result of one call of an :class:`ExternalErasureStep`."""

    counts: Mapping[str, int] = field(default_factory=dict)
    remaining: Sequence[ErasureRemainder] = ()
    done: bool = True
    waiting_for: str | None = None
    """If set, the erasure stays unfinished, and repeats the step later."""


class ExternalErasureStep(Protocol):
    """The erasure of a tenant's data outside the ledger."""

    def preview(self, tenant: str) -> ErasureStepResult:
        """Count the data without changing it."""
        ...

    def erase(self, tenant: str, actor: str, reason: str) -> ErasureStepResult:
        """Erase a bounded part of the data. Calls can be repeated or concurrent."""
        ...
