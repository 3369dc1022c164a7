"""The stored progress of an erasure."""

import json
from dataclasses import asdict, dataclass, field
from typing import Final, Self

from redrive.domain.actor import Actor, Role
from redrive.operations.erasure.records import ErasureRemainder, TenantErasure

KINDS: Final = ("deliveries", "events", "destinations", "schedules", "batches", "replays", "tokens", "audit_entries")
"""The kinds of ledger records that a report counts."""


@dataclass(slots=True, kw_only=True)
class ErasureState:
    """An erasure's position and results. Each transaction loads it, changes it and commits it with its deletions."""

    tenant: str
    actor_name: str
    actor_role: str | None
    actor_source: str | None
    reason: str
    started_at: int
    has_archives: bool
    chunk: int
    """Number of rows per transaction."""
    step: str
    cursor: int = 0
    """The step's position, if it needs one."""
    name_cursor: str = ""
    """The position of a step that goes by name."""
    passes: int = 0
    """Number of completed passes through the steps."""
    obstacle: str | None = None
    """The first reason that the current pass cannot finish the erasure."""
    waiting_for: str | None = None
    """The obstacle of the previous pass, until the next one begins."""
    finished_at: int | None = None
    counts: dict[str, int] = field(default_factory=lambda: dict.fromkeys(KINDS, 0))
    remaining: list[ErasureRemainder] = field(default_factory=list)
    remaining_archives: list[ErasureRemainder] = field(default_factory=list)

    @classmethod
    def from_json(cls, text: str) -> Self:
        """Restore the result of :meth:`to_json`."""
        values = json.loads(text)
        for name in ("remaining", "remaining_archives"):
            values[name] = [ErasureRemainder(**remainder) for remainder in values[name]]
        return cls(**values)

    def to_json(self) -> str:
        """Serialize the state."""
        return json.dumps(asdict(self))

    @property
    def actor(self) -> str:
        """The user who started the erasure, for the audit log."""
        if self.actor_role is None or self.actor_source is None:
            return self.actor_name
        return Actor(self.actor_name, Role.read(self.actor_role), self.actor_source)

    def start_step(self, name: str) -> None:
        """Go to the beginning of a step."""
        self.step, self.cursor, self.name_cursor = name, 0, ""

    def count(self, kind: str, erased: int) -> None:
        """Add to the number of erased records of a kind."""
        self.counts[kind] = self.counts.get(kind, 0) + erased

    def wait_for(self, obstacle: str) -> None:
        """Require another pass."""
        self.obstacle = self.obstacle or obstacle

    def leave(self, remainder: ErasureRemainder) -> None:
        """Report data that remains."""
        if remainder not in self.remaining:
            self.remaining.append(remainder)

    def report(self) -> TenantErasure:
        """Return the public view."""
        is_running = self.finished_at is None
        return TenantErasure(
            tenant=self.tenant,
            state="running" if is_running else "done",
            counts=dict(self.counts),
            remaining=(*self.remaining_archives, *self.remaining),
            step=self.step if is_running else None,
            waiting_for=self.waiting_for,
            actor=self.actor_name,
            reason=self.reason,
            started_at=self.started_at,
            finished_at=self.finished_at,
        )
