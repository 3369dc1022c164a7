"""Planning the replays and resends that publish copies of imported messages. ``copy_release.py`` runs them."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from itertools import batched
from typing import Any, Final, NamedTuple

from redrive.access import lookup
from redrive.access.messages import require_message_permission
from redrive.domain.actor import is_unrestricted_actor
from redrive.domain.celery_message import CAPTURED_VERSION
from redrive.domain.delivery import DeadLetterCause, Disposition
from redrive.domain.handlers import QUEUE_PREFIX
from redrive.domain.message import decode
from redrive.domain.message_copy import COPY_VERSION, ConfiguredQueue, check_move
from redrive.domain.outcome import Category
from redrive.domain.recovery import ExclusionReason, ReplayEligibility
from redrive.errors import InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.queries import timeline
from redrive.ledger.records import DeadLetterView
from redrive.ledger.statements import sql
from redrive.ledger.tables import foreign_letters, message_copies
from redrive.ledger.tx import Tx, int_array
from redrive.operations.replays.blocks import NOTHING_LIFTED
from redrive.operations.replays.copy_order import sort_originals
from redrive.operations.replays.evidence import FailureBaseline
from redrive.operations.replays.preview import PlanPreview, PreviewBuilder, Selection, selection_digest
from redrive.operations.replays.resend import Resend

_Queues = Mapping[str, ConfiguredQueue]
FindQueues = Callable[[], _Queues]
"""Returns the application's queues, by name."""
_PAGE_SIZE: Final = 1000


class CopyItem(NamedTuple):
    """A message to copy: its tenant, the configured queue that gets the copy, and its delivery ID."""

    tenant: str
    queue: str
    original: str


@dataclass(frozen=True, slots=True)
class CopyPlanPreview(PlanPreview):
    """A preview of a plan that publishes copies of imported messages."""

    copies: tuple[CopyItem, ...] = ()
    """The copies to publish, in order."""

    def as_dict(self) -> dict[str, Any]:
        """Return a JSON-serializable summary, without ``copies``."""
        summary = PlanPreview.as_dict(replace(self, copies=()))
        del summary["copies"]
        return summary


def digest(copies: Iterable[Sequence[str | None]]) -> str:
    """Hash the messages of a plan together with the queues that get them."""
    return selection_digest((f"{original}>{queue}", 0, False) for _, queue, original in copies)


def resolve_target(queues: _Queues, name: str) -> ConfiguredQueue:
    """Return the queue named by ``to``. Raises :class:`InvalidInput` unless it is configured and can be watched."""
    if name not in queues:
        raise InvalidInput(
            f"queue {name!r} is not configured",
            param="to",
            hint="add it to [queues] in redrive.toml, for this process and for the workers",
        )
    if not queues[name].is_watchable:
        raise InvalidInput(
            f"queue {name} has no dead-letter queue to watch, so a failing replay could not halt",
            param="to",
            hint="choose a bullmq queue, or a rabbitmq or sqs queue with the dead option",
        )
    return queues[name]


def preview_move(
    ledger: Ledger, selection: Selection, queues: _Queues, actor: str, besides: int = 0, *, unpaused: bool = False
) -> CopyPlanPreview:
    """Preview a replay to the queue ``selection.to``. The items of the plan numbered ``besides`` stay eligible."""
    require_message_permission(actor, resolve_target(queues, selection.to or ""), None)
    now = ledger.estimate()
    return ledger.read_sync(lambda tx: _MoveBuilder(tx, now, selection, actor, besides, unpaused, queues).build())


def selects_messages(tx: Tx, selection: Resend, actor: str) -> bool:
    """Return whether a resend lists imported messages. Raises :class:`InvalidInput` if it also lists others."""
    queues = foreign_letters.queues(tx)
    name = selection.destination or ""
    if (
        name in queues
        and is_unrestricted_actor(actor)
        and not lookup.find_destination(tx, actor, name, selection.tenant)
    ):
        raise InvalidInput(
            f"{name} is a queue, and its messages can be resent only by ID",
            param="destination",
            hint=f"to find the IDs, run: redrive delivery list --destination {name}",
        )
    if not selection.deliveries or not queues:
        return False
    seqs = lookup.resolve_deliveries(tx, actor, selection.deliveries)
    imported = sum(len(tx.rows(sql("foreign_find"), (int_array(tx, page),))) for page in batched(seqs, _PAGE_SIZE))
    if 0 < imported < len(seqs):
        raise InvalidInput(
            "imported messages cannot be resent together with other deliveries",
            param="deliveries",
            hint="resend the imported messages separately",
        )
    return bool(imported)


def preview_resend(ledger: Ledger, selection: Resend, actor: str, *, unpaused: bool = False) -> CopyPlanPreview:
    """Preview a resend of imported messages to the queues in which they failed."""
    # A resend is a request for a duplicate, so it needs no separate consent to one.
    dead_letters = Selection(deliveries=selection.deliveries, allow_in_doubt=True)
    now = ledger.estimate()
    return ledger.read_sync(lambda tx: _ResendBuilder(tx, now, dead_letters, actor, 0, unpaused).build())


class _CopyBuilder(PreviewBuilder):
    """Applies the rules of a replay to the selected dead letters, and collects a copy of each eligible one."""

    def __init__(self, tx: Tx, now: int, selection: Selection, actor: str, besides: int, unpaused: bool) -> None:
        super().__init__(tx, now, selection, actor, besides, unpaused, NOTHING_LIFTED)
        self.copies: dict[int, CopyItem] = {}
        """The copy of each candidate message, by seq. Only those in ``dead_letters`` are eligible."""

    def _with_target(self, facts: ReplayEligibility, queue: str, tenant: str) -> ReplayEligibility:
        """Replace the facts about the original's queue with those about the queue that gets the copy."""
        handler = QUEUE_PREFIX + queue
        is_celery = queue in self.queues and self.queues[queue].source == foreign_letters.CAPTURED
        route = (handler, CAPTURED_VERSION if is_celery else COPY_VERSION)
        return facts._replace(
            paused=bool(self.active_pauses.for_delivery(handler, queue, tenant)),
            served=not self.served_routes or route in self.served_routes,
        )

    def _exclude_flow_job(self, facts: ReplayEligibility, seq: int, dead_letter: DeadLetterView) -> ReplayEligibility:
        """Exclude a job of a BullMQ flow, unless a replay has found that Redis no longer has it."""
        if facts.obstacle is None and dead_letter.category != Category.GONE and message_copies.is_in_flow(self.tx, seq):
            return facts._replace(obstacle=ExclusionReason.IN_FLOW)
        return facts

    def build(self) -> CopyPlanPreview:
        """Build the preview, with the oldest message first."""
        preview = super().build()
        seqs = sort_originals(self.tx, [seq for _, seq, _ in sorted(preview.letters)])
        copies = tuple(self.copies[seq] for seq in seqs)
        values = {field.name: getattr(preview, field.name) for field in fields(PlanPreview)}
        destinations = tuple(sorted({copy.queue for copy in copies}))
        values |= {"digest": digest(copies), "destinations": destinations, "to": self.selection.to}
        values["copies_messages"] = True
        return CopyPlanPreview(**values, copies=copies)


class _MoveBuilder(_CopyBuilder):
    """Previews a replay to another queue."""

    def __init__(
        self, tx: Tx, now: int, selection: Selection, actor: str, besides: int, unpaused: bool, configured: _Queues
    ) -> None:
        super().__init__(tx, now, selection, actor, besides, unpaused)
        self.target, self.configured = configured[selection.to or ""], configured
        self.oversized: set[int] = set()
        """The messages of the current page that exceed the target's size limit, by seq."""

    def _add_page(self, page: Sequence[tuple[int, DeadLetterView]]) -> None:
        seqs = int_array(self.tx, (seq for seq, dead_letter in page if dead_letter.destination in self.queues))
        self.oversized = {
            seq
            for (seq,) in self.tx.rows(sql("copy_larger_than"), (seqs, self.target.max_bytes))
            if len(decode(*self._payload(seq)).body) > self.target.max_bytes
        }
        super()._add_page(page)

    def _payload(self, seq: int) -> tuple[bytes, str]:
        content_type, payload = self.tx.rows(sql("payload"), (seq,))[0]
        return bytes(payload), content_type

    def _adjust(self, facts: ReplayEligibility, seq: int, dead_letter: DeadLetterView) -> ReplayEligibility:
        if seq not in self.imported:
            return facts._replace(obstacle=ExclusionReason.NOT_IMPORTED)
        if (source := self.configured.get(dead_letter.destination)) is None:
            raise InvalidInput(
                f"queue {dead_letter.destination} is no longer configured, so its kind of broker is unknown",
                param="to",
                hint=f"restore [queues.{dead_letter.destination}] until its dead letters are replayed",
            )
        check_move(source, self.target)
        self.copies[seq] = CopyItem(dead_letter.tenant, self.target.name, dead_letter.delivery)
        obstacle = ExclusionReason.TOO_LARGE if seq in self.oversized else facts.obstacle
        facts = facts._replace(obstacle=obstacle, recognised=facts.recognised and self.target.idempotent)
        if source.kind == "bullmq":
            facts = self._exclude_flow_job(facts, seq, dead_letter)
        return self._with_target(facts, self.target.name, dead_letter.tenant)

    def _failures_by_destination(self) -> Iterator[FailureBaseline]:
        """Check the backlog of the target, behind which a copy must wait."""
        name = self.target.name
        if self.last_dead_at and name in self.queues:
            yield FailureBaseline(name, name, max(self.last_dead_at.values()), {QUEUE_PREFIX + name: []})


class _ResendBuilder(_CopyBuilder):
    """Previews a resend of imported messages, which may be open dead letters or already delivered."""

    def _origin_name(self, destination: str, origin: str) -> str | None:
        queue = foreign_letters.origin_of(self.queues, destination, origin)
        return None if queue is None else queue.name

    def _adjust(self, facts: ReplayEligibility, seq: int, dead_letter: DeadLetterView) -> ReplayEligibility:
        if (queue := self._origin_name(dead_letter.destination, self.imported[seq].origin)) is None:
            return facts
        self.copies[seq] = CopyItem(dead_letter.tenant, queue, dead_letter.delivery)
        return self._with_target(self._exclude_flow_job(facts, seq, dead_letter), queue, dead_letter.tenant)

    def _add_not_dead(self) -> None:
        """Include the listed messages that were delivered, and count the others as excluded."""
        for seq in lookup.resolve_deliveries(self.tx, self.actor, self.selection.deliveries or ()):
            if seq in self.seqs or not self.tx.rows(sql("stands"), (seq,)):
                continue
            view = timeline.load_delivery(self.tx, seq)
            if view.disposition not in (Disposition.DELIVERED.label, Disposition.NO_OP.label):
                continue
            self.seqs.add(seq)
            self.tenants.setdefault(view.tenant)
            self.event_types.setdefault("")
            counts = self.counts.setdefault((view.destination, Disposition.DELIVERED.label), Counter())
            counts["matches"] += 1
            if reason := self._add_delivered(seq, view.id, view.destination, view.tenant):
                self.exclusions[reason] += 1
            else:
                counts["again"] += 1
                counts["in_doubt"] += 1
        super()._add_not_dead()

    def _add_delivered(self, seq: int, delivery_id: str, destination: str, tenant: str) -> ExclusionReason | None:
        """Include a delivered message, or return the reason to exclude it."""
        imported = foreign_letters.find(self.tx, [seq])[seq]
        if (queue := self._origin_name(destination, imported.origin)) is None:
            return ExclusionReason.UNKNOWN_ORIGIN
        if imported.expires_at is not None and imported.expires_at <= self.now:
            return ExclusionReason.TASK_EXPIRED
        if delivery_id in self.being_copied:
            return ExclusionReason.ELSEWHERE
        facts = self._with_target(ReplayEligibility("", 0), queue, tenant)
        if facts.paused or not facts.served:
            return ExclusionReason.PAUSED if facts.paused else ExclusionReason.NO_WORKER
        self.copies[seq] = CopyItem(tenant, queue, delivery_id)
        self.dead_letters.append((0, seq, True))  # it has no open dead letter
        self.causes.setdefault(DeadLetterCause.IMPORTED.value)
        return None
