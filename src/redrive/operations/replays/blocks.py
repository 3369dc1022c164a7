"""The pauses and disabled destinations that a recovery can lift.

A recovery lifts only the scopes that its filters name. Recovering one handler therefore never resumes a tenant that was
paused for another reason, and recovering one tenant never ends a pause of all work.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, Self

from redrive.access import lookup
from redrive.domain.actor import event_types_of
from redrive.domain.limits import Gate, GateKind
from redrive.errors import Forbidden, NotFound
from redrive.ledger.limits import pauses
from redrive.ledger.limits.scope_names import ScopeFormatter
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.records import PauseView, Record
from redrive.ledger.tables import destinations
from redrive.ledger.tx import Tx

PAUSED: Final = "paused"
DISABLED: Final = "disabled"


@dataclass(frozen=True, slots=True)
class RecoveryBlock(Record):
    """A pause or a disabled destination that a recovery can lift."""

    state: str
    """``paused`` or ``disabled``."""
    kind: str
    """``handler``, ``destination`` or ``tenant``."""
    name: str
    """The handler, the tenant, or the destination's ID."""
    label: str
    """Display name, such as ``destination orders``."""
    since_at: int
    reason: str

    @property
    def gate(self) -> Gate:
        """The limit scope that is blocked."""
        return Gate(GateKind[self.kind.upper()], self.name)


class LiftedBlocks(NamedTuple):
    """The blocks that a preview ignores, because the previewed action lifts them first."""

    resumed: frozenset[Gate] = frozenset()
    enabled: frozenset[str] = frozenset()
    """Destination IDs."""

    @classmethod
    def of(cls, blocks: Sequence[RecoveryBlock]) -> Self:
        """Split blocks into pauses and disabled destinations."""
        return cls(
            frozenset(block.gate for block in blocks if block.state == PAUSED),
            frozenset(block.name for block in blocks if block.state == DISABLED),
        )


NOTHING_LIFTED: Final = LiftedBlocks()


def find_blocks(tx: Tx, now: int, filters: DeadLetterFilter, actor: str) -> Iterator[RecoveryBlock]:
    """Yield the blocks that the actor may lift on the filters' handler, tenant and destination.

    A webhook destination also names its tenant.
    """
    if event_types_of(actor) is not None:  # a pause covers all event types
        return
    tenant, destination_name = filters.tenant, filters.destination
    row = destinations.find(tx, filters.destination) if filters.destination else None
    if row is not None and _may_control(tx, actor, Gate(GateKind.DESTINATION, row.destination_id)):
        if row.removed or not (row.is_internal or tenant in (None, row.tenant)):
            return
        tenant, destination_name = row.tenant or tenant, row.name
        if not row.enabled:
            since_at, reason = row.disabled_at or 0, row.disabled_why or ""
            yield RecoveryBlock(
                DISABLED, "destination", row.destination_id, f"destination {row.name}", since_at, reason
            )
    names = {"handler": filters.handler, "tenant": tenant, "destination": filters.destination}
    for pause in pauses.list_active(tx, now):
        if names.get(pause.kind) == pause.name and _may_control(tx, actor, pauses.limit_scope_of(pause)):
            label = f"{pause.kind} {destination_name if pause.kind == 'destination' else pause.name}"
            yield RecoveryBlock(PAUSED, pause.kind, pause.name, label, pause.paused_at, pause.reason)


def resume_commands(tx: Tx, blocking: Iterable[PauseView], actor: str) -> Iterator[str]:
    """Yield the command that ends each pause, unless the actor may not control it or it belongs to an erasure."""
    if event_types_of(actor) is not None:
        return
    names = ScopeFormatter(tx)
    for pause in blocking:
        scope = pauses.limit_scope_of(pause)
        if _may_control(tx, actor, scope) and not pauses.is_erasure_pause(tx, scope):
            yield f"redrive resume {names.exact_options(scope)} --reason fixed"


def _may_control(tx: Tx, actor: str, scope: Gate) -> bool:
    try:
        return lookup.resolve_limit_scope(tx, actor, scope) == scope
    except Forbidden, NotFound:
        return False
