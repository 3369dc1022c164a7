"""Records that describe work that is not moving."""

import enum
from dataclasses import dataclass

from redrive.ledger.records import Count, Record


class BlockerCode(enum.StrEnum):
    """The cause of a blocker. Within a severity, blockers are ranked in this order."""

    LEDGER_COPIED = "ledger_copied"
    """The ledger was restored or copied, and is neither adopted nor declared the original."""
    NO_WORKER = "no_worker"
    """Work is due, and no worker is running."""
    HANGING = "hanging"
    """A handler's attempts do not finish."""
    UNSERVED = "unserved"
    """No running worker has the handler, its payload version or its pool."""
    SEQUENCE_STOPPED = "sequence_stopped"
    """A dead letter stops its sequence."""
    SECRETS_EXPIRED = "secrets_expired"
    """A destination's signing secrets have all expired."""
    UNREACHABLE = "unreachable"
    """Work could continue, but its wake-up was lost and no worker has repaired that yet."""
    NOT_STARTING = "not_starting"
    """Due work does not start, and no other blocker explains it."""
    EXPIRING = "expiring"
    """A handler's jobs keep expiring, and none of them runs."""
    SCHEDULE_STUCK = "schedule_stuck"
    """A schedule is overdue, cannot enqueue its run, or has dropped its latest one."""
    REPLAY_HALTED = "replay_halted"
    """A replay is halted, or runs but releases nothing. No other replay can send its remaining deliveries."""
    ROWS_REMAIN = "rows_remain"
    """A scheduled sweep has left expired rows that are stuck. Each cause and table is one blocker."""
    SWEEP_REFUSED = "sweep_refused"
    """A cleanup policy fails its check, for example after a migration, and so deletes nothing."""
    PAUSED = "paused"
    """An operator has paused the scope or schedule."""
    ERASURE_OVERDUE = "erasure_overdue"
    """Archived records have outlived their undo period, as during a pause, or ``after_delete`` jobs are late."""
    NOT_CONSUMED = "not_consumed"
    """Workers do not consume or import a broker's messages, or replayed messages wait there for their consumer."""
    MAINTENANCE_FAILING = "maintenance_failing"
    """A worker's background task, such as ledger retention or a tenant's erasure, keeps failing."""
    OVERLOAD = "overload"
    """Work arrives faster than the workers or a limit allow it to run."""
    CONCURRENCY = "concurrency"
    """A concurrency limit is full of attempts that do not finish."""
    RATE = "rate"
    """A rate limit is so low that the backlog needs over an hour."""
    DISABLED = "disabled"
    """A destination is disabled."""
    HELD = "held"
    """An operator has put deliveries on hold, or ``after_delete`` jobs were withheld."""
    BREAKER_OPEN = "breaker_open"
    """A destination's circuit breaker allows only trial deliveries."""
    THROTTLED = "throttled"
    """A receiver is rate limiting us."""
    FAILING = "failing"
    """Deliveries keep failing with the same cause."""
    SLOWED = "slowed"
    """A tenant's jobs of one handler keep failing, and are spaced out until one succeeds."""
    UNSENT = "unsent"
    """Nobody receives events whose destination does not subscribe to them, or jobs that have no destination."""
    DEAD_LETTERS = "dead_letters"
    """Dead letters are open. They are incidents until they are acknowledged, unless their cause is expected."""

    @property
    def is_failure(self) -> bool:
        """Whether the failure groups describe this cause in more detail."""
        return self in (BlockerCode.FAILING, BlockerCode.DEAD_LETTERS)

    @property
    def reason_code(self) -> str:
        """The code of this cause in the reasons of ``why`` and the obstacles of a replay."""
        return {"unserved": "no_worker", "throttled": "blocked", "sequence_stopped": "sequence"}.get(self, self.value)


class BlockerSeverity(enum.StrEnum):
    """How much attention a blocker needs, from the most to the least."""

    INCIDENT = "incident"
    """Work has stopped or keeps failing, and nobody chose that. Incidents raise alerts."""
    WARNING = "warning"
    """Work waits for a decision or for time to pass. Warnings and incidents make ``redrive status --fail`` fail."""
    INFO = "info"
    """The operator has nothing to do, as when a customer has disabled its own endpoint."""


def is_expected_failure(code: BlockerCode, severity: BlockerSeverity, scope: str) -> bool:
    """Return whether a kind of blocker belongs to a cause that is marked as expected."""
    return code.is_failure and severity is BlockerSeverity.INFO and scope in ("handler", "destination")


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkBlocker(Record):
    """One reason that work is not moving. The wording of its texts may change between releases."""

    id: str
    """An ID (``blk_...``) that depends only on the cause and the scope."""
    code: BlockerCode
    severity: BlockerSeverity
    scope: str
    """``all``, ``handler``, ``pool``, ``tenant``, ``destination``, ``credential``, ``sequence``, ``schedule`` or
    ``policy``."""
    name: str
    """The scope's name, or a registered destination's ID. Empty for ``all``."""
    tenant: str | None
    """The tenant that owns the scope, or the only one that a hang or failure affects. Otherwise None."""
    since_at: int
    """When the work stopped moving."""
    waiting: Count
    """Number of deliveries behind the blocker. A delivery can be behind several blockers."""
    summary: str
    """The scope and the cause in words."""
    remedy: str
    """The action to take, in words."""
    command: str | None = None
    """The command for the remedy, without connection options."""
    delivery: str | None = None
    """The ID of the delivery that blocks the others, or of one that is blocked."""
    last_died_at: int | None = None
    """When the newest of a cause's unacknowledged dead letters died. None for other blockers."""

    @property
    def is_expected(self) -> bool:
        """Whether this reports the dead letters or retries of a cause that is marked as expected."""
        return is_expected_failure(self.code, self.severity, self.scope)

    @property
    def next_step(self) -> str:
        """The remedy, followed by its command."""
        return f"{self.remedy}: {self.command}" if self.command else self.remedy


@dataclass(frozen=True, slots=True)
class BlockerTotal(Record):
    """The sum of the blockers that have the same cause, severity and kind of scope."""

    code: BlockerCode
    severity: BlockerSeverity
    scope: str
    blockers: int
    waiting: Count
    since_at: int
    """The earliest start."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HealthReport(Record):
    """The blockers of one tenant's work, or of all work."""

    now_at: int
    healthy: bool
    """Whether there is neither an incident nor a warning."""
    complete: bool
    """Whether the whole backlog was examined. If not, blockers may be missing."""
    totals: tuple[BlockerTotal, ...]
    """The sums of all blockers, including those that ``blockers`` omits."""
    blockers: tuple[WorkBlocker, ...]
    """The most severe first. Within a severity, the causes take turns, each with its largest blockers first."""

    @property
    def problems(self) -> list[WorkBlocker]:
        """The listed incidents and warnings."""
        return [blocker for blocker in self.blockers if blocker.severity is not BlockerSeverity.INFO]
