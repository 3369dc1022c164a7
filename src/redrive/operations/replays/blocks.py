"""The pauses and disabled destinations that a recovery can lift.

A recovery lifts only a block that is no wider than its selection. Recovering one destination therefore never ends a
pause of its tenant or of all webhooks.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, Self

from redrive.access import lookup
from redrive.domain.actor import event_types_of
from redrive.domain.delivery import ReasonCode
from redrive.domain.handlers import WEBHOOK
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
_WORK_FILTERS: Final = (
    "tenant", "scope", "destination", "handler", "event_type", "event_key", "key", "lock", "sequence"
)  # fmt: skip
"""The filters that narrow the work itself. The others describe how or when it failed."""


@dataclass(frozen=True, slots=True)
class RecoveryBlock(Record):
    """A pause or a disabled destination in the way of a recovery."""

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
    command: str
    """The command that lifts the block by itself."""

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


def find_blocks(tx: Tx, now: int, filters: DeadLetterFilter, actor: str) -> Iterator[tuple[RecoveryBlock, bool]]:
    """Yield the blocks that the actor controls on the filters' scopes, each with whether the recovery may lift it.

    A webhook destination implies its tenant and the webhook handler.
    """
    if event_types_of(actor) is not None:  # a pause covers all event types
        return
    selected = {name: value for name in _WORK_FILTERS if (value := getattr(filters, name)) is not None}
    implied, destination_name = {}, filters.destination
    row = destinations.find(tx, filters.destination) if filters.destination else None
    if row is not None and _may_control(tx, actor, scope := Gate(GateKind.DESTINATION, row.destination_id)):
        if row.removed or not (row.is_internal or filters.tenant in (None, row.tenant)):
            return
        destination_name = row.name
        if not row.is_internal:
            implied = {"tenant": row.tenant, "handler": WEBHOOK}
            selected = {name: value for name, value in selected.items() if implied.get(name) != value}
        if not row.enabled:
            details = f"destination {row.name}", row.disabled_at or 0, row.disabled_why or "", _command(tx, scope)
            may_lift = selected.keys() == {"destination"} and row.disabled_code != ReasonCode.CUSTOMER
            yield RecoveryBlock(DISABLED, "destination", row.destination_id, *details), may_lift
    names = implied | {kind: selected[kind] for kind in ("handler", "tenant", "destination") if kind in selected}
    for pause in pauses.list_active(tx, now):
        scope = pauses.limit_scope_of(pause)
        if names.get(pause.kind) == pause.name and _may_resume(tx, actor, scope):
            label = f"{pause.kind} {destination_name if pause.kind == 'destination' else pause.name}"
            details = label, pause.paused_at, pause.reason, _command(tx, scope)
            yield RecoveryBlock(PAUSED, pause.kind, pause.name, *details), selected.keys() == {pause.kind}


def resume_commands(tx: Tx, blocking: Iterable[PauseView], actor: str) -> Iterator[str]:
    """Yield the command that ends each pause, unless the actor may not control it or it belongs to an erasure."""
    if event_types_of(actor) is None:
        scopes = map(pauses.limit_scope_of, blocking)
        yield from (_command(tx, scope) for scope in scopes if _may_resume(tx, actor, scope))


def _command(tx: Tx, scope: Gate) -> str:
    return f"redrive resume {ScopeFormatter(tx).exact_options(scope)} --reason fixed"


def _may_resume(tx: Tx, actor: str, scope: Gate) -> bool:
    return _may_control(tx, actor, scope) and not pauses.is_erasure_pause(tx, scope)


def _may_control(tx: Tx, actor: str, scope: Gate) -> bool:
    try:
        return lookup.resolve_limit_scope(tx, actor, scope) == scope
    except Forbidden, NotFound:
        return False
