"""What there is to say of the fleet, or of a tenant's part of it, and of each destination."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass

from redrive.insight.destination_health import Answers
from redrive.insight.stuck import Stuck
from redrive.ledger.records import NONE, Count, PauseView, Record


class Does(enum.IntEnum):
    """How a destination does, the worst last."""

    WORKS = 0
    BLOCKED = 1
    """It asked everybody to wait."""
    PAUSED = 2
    DISABLED = 3
    BREAKER = 4
    """Most attempts failed, so that one alone tries it now and then."""
    FAILS = 5
    """Each attempt fails."""

    @property
    def label(self) -> str:
        """The word, as every face shows it."""
        return self.name.lower()


class Cause(enum.StrEnum):
    """What there is to say of the fleet as a whole: the worst that is true."""

    EMPTY = "empty"
    """Nothing was ever accepted."""
    NO_WORKER = "no_worker"
    PAUSED = "paused"
    """Everything is."""
    UNSERVED = "unserved"
    """Work waits for a handler that no running worker has."""
    FAILING = "failing"
    """A destination is."""
    KEPT_BACK = "kept_back"
    """A destination is paused or disabled, and work waits for it or has died."""
    WAITS = "waits"
    """Something has been due for long, or somebody has paused a part of the work."""
    DYING = "dying"
    """All goes on, and some of it died lately."""
    FINE = "fine"


@dataclass(frozen=True, slots=True)
class Standing(Record):
    """One destination: how it does, what waits for it, and what died."""

    destination: str
    """A registered one's ID, or what handlers call their own; empty for jobs without any."""
    name: str
    tenant: str | None
    """None: not a registered one."""
    does: Does
    since_at: int | None
    until_at: int | None
    why: str | None
    """What somebody, or the engine, said of it."""
    changed_at: int | None
    """When its settings were changed last."""
    answers: Answers | None
    waits: int
    running: int
    more: bool
    """So much is live that not all was looked at: more may wait, and run."""
    dead: Mapping[str, int]
    """By last category."""
    newest_dead_at: int | None = None
    tested_at: int | None = None
    """When a test showed that it works again, of one that had failed."""
    in_doubt: int | None = None
    """How many of the dead may have taken effect; None: too many to say."""
    applied: int = 0
    """How many of them did, as was reported too late to count; 0 also where those in doubt are too many to say."""

    @property
    def total(self) -> int:
        """How many died."""
        return sum(self.dead.values())


@dataclass(frozen=True, slots=True)
class Situation(Record):
    """The fleet, or one tenant's part of it."""

    now_at: int
    since_at: int
    cause: Cause
    due: Count
    oldest_due_us: int | None
    """How long the oldest of it is due; of everybody's, the oldest that no closed gate keeps back."""
    running: Count
    workers: int
    slots: int
    seen_at: int | None
    """When the worker was last seen that was not seen for the longest time."""
    pause: PauseView | None
    """That of everything."""
    unserved: tuple[str, ...]
    """Handlers that no running worker has."""
    standings: tuple[Standing, ...]
    """Those destinations of which there is something to say, the worst first."""
    others: int
    """How many more there are."""
    pauses: tuple[PauseView, ...] = ()
    """The others in force: of destinations, tenants, handlers and credential scopes."""
    stuck: Stuck | None = None
    """What has been due for longest, if that is long."""
    accepted_at: int | None = None
    """When the last delivery was accepted."""
    delivered_at: int | None = None
    """The last success of the destinations that were asked."""
    dead_before: Count = NONE
    """Open dead letters from before the time that is looked at; not counted where some died in it."""
    unreleased: bool = False
    """A redrive is to go out, and no worker takes it further."""

    @property
    def worst(self) -> Standing | None:
        """The destination that the cause is about."""
        return self.standings[0] if self.standings else None

    @property
    def dead(self) -> int:
        """How many died in the time that is looked at."""
        return sum(one.total for one in self.standings)
