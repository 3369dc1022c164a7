"""The preview and the result of a recovery."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from redrive.domain.recovery import ExclusionReason
from redrive.ledger.records import Record
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.bulk.report import BLOCKING_REASONS, BulkReport
from redrive.operations.replays.blocks import RecoveryBlock
from redrive.operations.replays.preview import PlanPreview

_NEEDS_NO_ACTION: Final = (ExclusionReason.APPLIED, ExclusionReason.DELIVERED, ExclusionReason.ELSEWHERE)


@dataclass(frozen=True, slots=True)
class SeenRecovery(Record):
    """The part of a preview that a recovery confirms.

    Attributes:
        selected_at: Time of the preview. Deliveries accepted later, and dead letters created later, are not included.
        digest: The preview's hash of the dead letters to replay, the blocks to lift and the need for approval.
    """

    selected_at: int
    digest: str


@dataclass(frozen=True, slots=True)
class RecoveryPreview(SeenRecovery):
    """A read-only preview of a recovery."""

    retry: BulkReport
    """The waiting deliveries that would be retried early."""
    replay: PlanPreview
    """The dead letters that would be replayed."""
    blocks: tuple[RecoveryBlock, ...]
    """Pauses and disabled destinations that ``resume`` lifts: those that are no wider than the selection."""
    resume: bool
    """Whether the recovery lifts ``blocks``, and the counts assume so."""
    breakers: tuple[str, ...]
    """Destinations whose open circuit breaker would send its trial delivery immediately."""
    needs_approval: bool
    """Whether the replay would wait for a second person's approval. The rest of the recovery does not wait."""
    refusal: str | None
    """Why the replay, and with it the whole recovery, would be refused. None if it is allowed."""
    handler: str | None = None
    """The handler that the filters or the failure group name, if any."""
    remaining_blocks: tuple[RecoveryBlock, ...] = ()
    """Blocks that ``resume`` leaves, because they also cover other work or a customer disabled the endpoint."""

    @property
    def has_effect(self) -> bool:
        """Whether the recovery changes anything."""
        return bool(self.retry.count or self.replay.selected or self.breakers or (self.resume and self.blocks))

    @property
    def left_out(self) -> int:
        """Number of matching deliveries that need another action, or the same action later."""
        return sum(left_out_by_reason(self.retry, self.replay).values())


@dataclass(frozen=True, slots=True)
class RecoveryReport(Record):
    """The changes that a recovery made."""

    retried: int
    """Number of waiting deliveries whose next attempt moved forward."""
    last_due_at: int | None
    """The latest new due time of a retried delivery."""
    replay: ReplayView | None
    """The replay, which is running or awaits approval. None if no dead letter was eligible."""
    lifted: tuple[str, ...]
    """Labels of the scopes that were resumed or enabled."""
    breakers: tuple[str, ...]
    """Destinations whose open circuit breaker was allowed a trial delivery."""
    left_out: int
    """Number of matching deliveries that need another action, or the same action later."""
    newly_dead: int
    """Number of matching dead letters that were created after the preview, and so are not replayed."""
    repeated: bool = False
    """Whether the same user had already confirmed this preview. If so, this is the first result and nothing changed."""
    left_out_reasons: Mapping[str, int] = field(default_factory=dict, hash=False)
    """``left_out`` by reason, such as ``paused`` (pass ``resume=True``) or ``in_doubt`` (see ``allow_in_doubt``)."""
    remaining_blocks: tuple[RecoveryBlock, ...] = ()
    """Blocks that ``resume`` leaves, each with the command that lifts it. Empty if ``repeated`` is set."""

    @property
    def errbacks_run(self) -> int:
        """Number of replayed Celery tasks whose workflow has already run its errbacks."""
        return 0 if self.replay is None else int(self.replay.shown.get("errbacks_run", 0))


def left_out_by_reason(retry: BulkReport, replay: PlanPreview) -> dict[str, int]:
    """Count the waiting deliveries and dead letters that need another action, by reason."""
    waiting = Counter({reason: retry.skipped.get(reason, 0) for reason in BLOCKING_REASONS})
    dead = Counter({str(reason): count for reason, count in replay.left_out.items() if reason not in _NEEDS_NO_ACTION})
    dead[ExclusionReason.ELSEWHERE.value] = sum(replay.stopped_replays.values())  # a running replay needs no action
    return dict(waiting + dead)
