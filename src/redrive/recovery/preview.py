"""Replay previews: eligible dead letters, reasons for exclusion, and pre-flight checks."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from typing import Any, Final, Self

from redrive.access import lookup
from redrive.access.lookup import LISTED as LISTED
from redrive.domain.actor import Actor, sees, sees_all, tenants_of
from redrive.domain.delivery import DeadLetterState, Disposition
from redrive.domain.effect import Ambiguity
from redrive.domain.handlers import runs_user_code
from redrive.domain.outcome import Category
from redrive.domain.recovery import MAX_GENERATIONS, ExclusionReason, ReplayEligibility, left_out
from redrive.errors import InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.limits import gate_names as names
from redrive.ledger.limits import pauses
from redrive.ledger.queries import timeline
from redrive.ledger.queries.criteria import (
    CHOOSING,
    NO_DESTINATION,
    NOWHERE,
    DeadLetterFilter,
    ExplicitEmpty,
    refuse_empty,
)
from redrive.ledger.records import DeadLetterView, DeliveryView, Record
from redrive.ledger.statements import sql
from redrive.ledger.stats import fleet
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tables import foreign_letters, redrives
from redrive.ledger.tables.foreign_letters import ImportedDeadLetter
from redrive.ledger.tables.policies import policy_of
from redrive.ledger.tx import Tx, int_array
from redrive.recovery.evidence import FailureBaseline, PreflightResult, evidence, without_change

MOST: Final = 1_000_000
"""Maximum number of dead letters in a plan."""
NAMED: Final = 20
"""Maximum number of already applied deliveries that a preview lists by ID, so that an operator can close them."""
_PAGE: Final = 1000
_WHY_NOT_DEAD: Final = {
    Disposition.WAITING.label: ExclusionReason.UNDER_WAY,
    Disposition.LEASED.label: ExclusionReason.UNDER_WAY,
    Disposition.DELIVERED.label: ExclusionReason.DELIVERED,
    Disposition.NO_OP.label: ExclusionReason.DELIVERED,
}


@dataclass(frozen=True, slots=True)
class Selection:
    """A set of dead letters, selected by filter or by delivery ID.

    Attributes:
        filter: Conditions to match. ``destination="-"`` selects jobs without a destination.
        deliveries: IDs of specific deliveries.
        doubts_settled: Include deliveries that would be excluded because they may already have taken effect. Check with
            the receiver first.
        generations: Maximum total replays per delivery. Exceeding the default of 3 requires the admin role.

    Raises:
        InvalidInput: ``deliveries`` or a filter value is empty.
    """

    filter: DeadLetterFilter = field(default_factory=DeadLetterFilter)
    deliveries: tuple[str, ...] | None = None
    doubts_settled: bool = False
    generations: int = MAX_GENERATIONS

    def __post_init__(self) -> None:
        refuse_empty({name: getattr(self.filter, name) for name in CHOOSING})
        if self.filter.destination == NOWHERE:
            object.__setattr__(self, "filter", replace(self.filter, destination=NO_DESTINATION))
        if self.deliveries is not None:
            if not self.deliveries:
                raise InvalidInput("the list of delivery IDs is empty", param="deliveries")
            object.__setattr__(self, "filter", replace(self.filter, deliveries=self.deliveries))

    def as_dict(self) -> dict[str, Any]:
        """Return the stored form, omitting unset fields. Delivery IDs become a count, since the plan lists them."""
        shown: dict[str, Any] = {each.name: getattr(self.filter, each.name) for each in fields(DeadLetterFilter)}
        if self.deliveries:
            shown = {"deliveries": len(self.deliveries)}
        shown |= {"doubts_settled": self.doubts_settled or None, "generations": self.generations}
        return {name: value for name, value in shown.items() if value is not None}

    @classmethod
    def of(cls, stored: Mapping[str, Any], named: Sequence[str]) -> Self | None:
        """Rebuild a selection from the result of :meth:`as_dict`.

        ``named`` holds the remaining delivery IDs. Return None if the selection was by ID and none remain.
        """
        chosen = {each.name: stored[each.name] for each in fields(DeadLetterFilter) if each.name in stored}
        chosen |= {"state": DeadLetterState.OPEN, "deliveries": None}
        chosen |= {name: ExplicitEmpty(value) for name, value in chosen.items() if value == ""}
        if "deliveries" in stored and not named:
            return None
        how = bool(stored.get("doubts_settled")), stored.get("generations", MAX_GENERATIONS)
        return cls(DeadLetterFilter(**chosen), tuple(named) if "deliveries" in stored else None, *how)


@dataclass(frozen=True, slots=True)
class PreviewGroup(Record):
    """Preview counts for one combination of destination and last failure category."""

    destination: str
    category: str
    matches: int
    left_out: int
    again: int
    in_doubt: int
    """Number of eligible deliveries that may already have taken effect."""
    recognised: bool = False
    """Whether the receiver is known to deduplicate: it has reported duplicates, and its URL has not changed since."""


@dataclass(frozen=True, slots=True)
class PlanPreview(Record):
    """A read-only preview of a replay."""

    groups: tuple[PreviewGroup, ...]
    left_out: Mapping[str, int]
    """Number of excluded deliveries for each :class:`~redrive.domain.recovery.ExclusionReason` reason."""
    tenants: tuple[str, ...]
    """The first 100 tenants in the selection, including those with no eligible delivery."""
    oldest_at: int | None
    newest_at: int | None
    sample: tuple[str, ...]
    """IDs of the newest and oldest eligible deliveries, and of one that may have taken effect."""
    digest: str
    """Hash of the eligible deliveries and of whether each may have taken effect."""
    evidence: tuple[PreflightResult, ...]
    causes: tuple[str, ...]
    destinations: tuple[str, ...] = ()
    """Destination names of eligible deliveries, with the tenant if ambiguous. Handler names for jobs without one."""
    event_types: tuple[str, ...] = ()
    """The first 100 event types in the selection. Jobs appear as an empty string."""
    returning: int = 0
    """Number of eligible deliveries that failed again in an earlier replay."""
    applied: tuple[str, ...] = ()
    """IDs of the newest deliveries that are excluded because they took effect."""
    letters: tuple[tuple[int, int, bool], ...] = ()
    """(dead letter number, delivery seq, may have taken effect) for each eligible delivery, newest first."""
    died: tuple[FailureBaseline, ...] = ()
    """Baselines used for the pre-flight checks."""
    ambiguities: Mapping[str, int] = field(default_factory=dict)
    """Number of eligible deliveries for each :class:`~redrive.domain.effect.Ambiguity`."""

    def without_change(self, *, restart_counts: bool) -> list[str]:
        """Return the destinations with no evidence of a change. ``restart_counts`` accepts a worker restart as one."""
        return without_change(self.destinations, self.evidence, restart_counts=restart_counts)

    @property
    def selected(self) -> int:
        """Number of deliveries that would be replayed."""
        return len(self.letters)

    @property
    def in_doubt(self) -> int:
        """Number of eligible deliveries that may already have taken effect."""
        return sum(group.in_doubt for group in self.groups)

    def as_dict(self) -> dict[str, Any]:
        """Return a JSON-serializable summary, without ``letters`` and ``died``."""
        shown = Record.as_dict(self)
        del shown["letters"], shown["died"]
        return {**shown, "left_out": dict(self.left_out), "selected": self.selected, "in_doubt": self.in_doubt}


def digest_of(letters: Iterable[tuple[str, int, bool]]) -> str:
    """Hash a list of dead letters, given newest first.

    The hash covers each delivery's ID, its generation and whether it may have taken effect. The generation keeps an
    approval from applying to a later failure. Dead letter numbers are omitted because they are global and would reveal
    other tenants' volume.
    """
    text = ",".join(f"{delivery}.{generation}{'?' if in_doubt else ''}" for delivery, generation, in_doubt in letters)
    return hashlib.sha256(text.encode()).hexdigest()


def survey(
    ledger: Ledger, selection: Selection, actor: str, besides: int = 0, *, unpaused: bool = False
) -> PlanPreview:
    """Build the replay preview for a selection.

    ``unpaused`` ignores pauses. ``besides`` is the number of a replay to compare with: its own items stay eligible.

    Raises:
        NotFound: A listed delivery never existed, or is outside the actor's scope.
        InvalidInput: More than :data:`MOST` dead letters are eligible.
        Forbidden: The selection names a tenant or event type outside the actor's scope.
    """
    return ledger.read_sync(lambda tx: _PreviewBuilder(ledger, tx, selection, actor, besides, unpaused).survey())


def in_scope(tx: Tx, selection: Selection, actor: str) -> Selection:
    """Confine a selection to the actor's scope. Raises :class:`NotFound` for a listed delivery outside it."""
    if selection.deliveries and selection.filter.tenant is not None:
        lookup.deliveries(tx, actor, selection.deliveries, selection.filter.tenant)
    return replace(selection, filter=lookup.narrow(tx, actor, selection.filter))


def chosen(tx: Tx, selection: Selection, actor: str) -> Iterator[list[tuple[int, DeadLetterView]]]:
    """Yield pages of (delivery seq, dead letter) for a result of :func:`in_scope`, newest first."""
    from redrive.ledger.queries import search

    after: str | None = None
    while True:
        page, after = search.numbered_dead(tx, selection.filter, after, _PAGE)
        if page := [(seq, letter) for seq, letter in page if sees(actor, letter.tenant, letter.event_type)]:
            yield page
        if after is None:
            return


def not_dead(
    tx: Tx, selection: Selection, dead: Container[int]
) -> Iterator[tuple[ExclusionReason, DeliveryView | None]]:
    """Yield (exclusion reason, delivery) for each listed delivery whose seq is not in ``dead``.

    The delivery is None if ledger retention has deleted it.
    """
    from redrive.ledger.queries import search

    for seq in search.seqs(tx, selection.deliveries or ()):
        if seq in dead:
            continue
        view = timeline.show(tx, seq) if tx.rows(sql("stands"), (seq,)) else None
        yield _WHY_NOT_DEAD.get("" if view is None else view.disposition, ExclusionReason.CLOSED), view


def check_names(tx: Tx, selection: Selection, actor: str) -> None:
    """Raise :class:`NotFound` if a selection with no matches has an unknown destination, handler or tenant.

    Restricted actors skip the check, which would reveal names outside their scope.
    """
    wanted = selection.filter
    if sees_all(actor) and (
        wrong := names.unknown(tx, destination=wanted.destination, handler=wanted.handler, tenant=wanted.tenant)
    ):
        raise wrong


class _PreviewBuilder:
    """Builds a :class:`PlanPreview` in one pass over the selected dead letters."""

    def __init__(self, ledger: Ledger, tx: Tx, selection: Selection, actor: str, besides: int, unpaused: bool) -> None:
        self.tx, self.selection, self.actor, self.besides = tx, in_scope(tx, selection, actor), actor, besides
        self.now = ledger.estimate()
        self.destinations = {row.destination_id: row for row in registry.listed(tx, None)}
        self.names = names.labels(tx, None if sees_all(actor) else tenants_of(actor))
        self.board = pauses.ActivePauses() if unpaused else pauses.board(tx, self.now)
        self.workers = [worker for worker in fleet.workers(tx, self.now) if not worker.silent]
        self.served = {route for worker in self.workers for route in worker.routes}
        self.queues = foreign_letters.queues(tx)
        self.imported: dict[int, ImportedDeadLetter] = {}
        """The imported dead letters of the current page, by seq."""
        self.counts: dict[tuple[str, str], Counter[str]] = {}
        self.why: Counter[ExclusionReason] = Counter()
        self.ambiguities: Counter[str] = Counter()
        self.tenants: dict[str, None] = {}
        self.event_types: dict[str, None] = {}
        self.causes: dict[str, None] = {}
        self.handlers: dict[str, set[str]] = {}
        """Handlers of eligible deliveries, by destination."""
        self.died: dict[str, int] = {}
        """Time of the newest eligible dead letter, by destination."""
        self.versioned = bool(tx.rows(sql("workers_versioned"))[0][0])
        self.failed_in: dict[str, set[str | None]] = {}
        """Versions of the application in which each handler's deliveries failed last."""
        self.doubted: dict[str, int] = {}
        """Earliest enqueue time of an eligible delivery that may have taken effect, by destination."""
        self.seqs: set[int] = set()
        """Seqs of the explicitly listed deliveries that are dead letters."""
        self.letters: list[tuple[int, int, bool]] = []
        self.named: list[tuple[str, int, bool]] = []
        """The entries of ``letters``, identified by delivery ID and generation."""
        self.applied: list[str] = []
        self.returning = 0
        self.sample: dict[str, str] = {}
        self.first: DeadLetterView | None = None
        self.last: DeadLetterView | None = None

    def survey(self) -> PlanPreview:
        for page in chosen(self.tx, self.selection, self.actor):
            self._add_page(page)
            if len(self.letters) > MOST:
                raise InvalidInput(
                    f"the selection has more than {MOST:,} dead letters, the maximum for one plan",
                    param="selection",
                    hint="narrow the selection, for example with --since",
                )
        self._add_not_dead()
        return self._result()

    def _add_page(self, page: Sequence[tuple[int, DeadLetterView]]) -> None:
        seqs = [seq for seq, _ in page]
        elsewhere = {row[0] for row in redrives.others(self.tx, self.now, self.besides, seqs)}
        if self.selection.deliveries:
            self.seqs.update(seqs)
        if self.versioned:
            for handler, version in self.tx.rows(sql("redrive_versions"), (int_array(self.tx, seqs),)):
                self.failed_in.setdefault(handler, set()).add(version)
        self.imported = foreign_letters.find(self.tx, [seq for seq, one in page if one.destination in self.queues])
        returns = self._replay_counts(page)
        for seq, letter in page:
            self._add(seq, letter, returns.get(seq, letter.generation), elsewhere=seq in elsewhere)

    def _replay_counts(self, page: Sequence[tuple[int, DeadLetterView]]) -> dict[int, int]:
        """Count earlier replays of the deliveries that may have reached the replay limit.

        A replay does not count if it was halted or ended before the delivery was attempted.
        """
        often = [seq for seq, letter in page if letter.generation >= self.selection.generations or seq in self.imported]
        if not often:
            return {}
        return dict.fromkeys(often, 0) | dict(self.tx.rows(sql("redrive_returns"), (int_array(self.tx, often),)))

    def _add_not_dead(self) -> None:
        """Count the explicitly listed deliveries that are not dead letters."""
        for why, view in not_dead(self.tx, self.selection, self.seqs):
            self.why[why] += 1
            if view is not None:
                self.tenants.setdefault(view.tenant)
                self.event_types.setdefault(view.event_type or "")
                group = view.destination, view.last_category or view.disposition
                self.counts.setdefault(group, Counter())["matches"] += 1

    def _result(self) -> PlanPreview:
        groups = sorted(self.counts.items(), key=lambda item: (-item[1]["matches"], item[0]))
        recognise = set[str]()
        if not isinstance(self.actor, Actor) or self.actor.event_types is None:  # the data covers all event types
            recognise = {to for to, since in self.doubted.items() if registry.recognised(self.tx, to, since)}
        died = tuple(self._died())
        return PlanPreview(
            groups=tuple(
                PreviewGroup(
                    to, category, n["matches"], n["matches"] - n["again"], n["again"], n["in_doubt"], to in recognise
                )
                for (to, category), n in groups
            ),
            left_out={why.value: count for why, count in self.why.most_common()},
            tenants=tuple(self.tenants)[:LISTED],
            oldest_at=None if self.last is None else self.last.died_at,
            newest_at=None if self.first is None else self.first.died_at,
            sample=tuple(dict.fromkeys(self.sample.values())),
            digest=digest_of(self.named),
            evidence=tuple(evidence(self.tx, self.now, died)),
            causes=tuple(self.causes),
            destinations=tuple(sorted({self._name(to) for (to, _), n in self.counts.items() if n["again"]})),
            event_types=tuple(self.event_types)[:LISTED],
            returning=self.returning,
            applied=tuple(self.applied),
            letters=tuple(self.letters),
            died=died,
            ambiguities=dict(self.ambiguities),
        )

    def _add(self, seq: int, letter: DeadLetterView, returns: int, *, elsewhere: bool) -> None:
        """Count one dead letter as eligible or excluded."""
        self.tenants.setdefault(letter.tenant)
        self.event_types.setdefault(letter.event_type or "")
        policy = policy_of(self.tx, int(letter.policy_version))
        registered = self.destinations.get(letter.destination)
        facts = ReplayEligibility(
            effect=letter.effect,
            generation=returns,
            elsewhere=elsewhere,
            disabled=registered is not None and not registered.enabled,
            paused=bool(self.board.over(letter.handler, letter.destination, letter.tenant)),
            served=not self.served or (letter.handler, letter.envelope_version) in self.served,
            recognised=not runs_user_code(letter.handler) or letter.ambiguity == Ambiguity.IDEMPOTENT,
        )
        if registered is not None and registered.removed:
            facts = facts._replace(obstacle=ExclusionReason.DESTINATION_REMOVED)
        imported = self.imported.get(seq)
        if imported is not None:
            facts = self._with_import(facts, letter, imported)
        why = left_out(facts, policy, doubts_settled=self.selection.doubts_settled, most=self.selection.generations)
        count = self.counts.setdefault((letter.destination, letter.category), Counter())
        count["matches"] += 1
        if why is not None:
            self.why[why] += 1
            if why is ExclusionReason.APPLIED and len(self.applied) < NAMED:
                self.applied.append(letter.delivery)
            return
        doubt = letter.ambiguous
        if letter.ambiguity is not None:
            self.ambiguities[str(letter.ambiguity)] += 1
        count["again"] += 1
        count["in_doubt"] += doubt
        self.letters.append((letter.number, seq, doubt))
        self.named.append((letter.delivery, letter.generation, doubt))
        self.returning += letter.generation > 0 or facts.generation > 0
        self.causes.setdefault(letter.cause)
        self.handlers.setdefault(letter.destination, set()).add(letter.handler)
        self.died[letter.destination] = max(letter.died_at, self.died.get(letter.destination, 0))
        self.first = self.first or letter
        self.last = letter
        self.sample.setdefault("newest", letter.delivery)
        self.sample["oldest"] = letter.delivery
        if doubt:
            self.sample.setdefault("in doubt", letter.delivery)
            since = self.doubted.get(letter.destination, letter.first_queued_at)
            self.doubted[letter.destination] = min(since, letter.first_queued_at)

    def _with_import(
        self, facts: ReplayEligibility, letter: DeadLetterView, imported: ImportedDeadLetter
    ) -> ReplayEligibility:
        """Add the facts about an imported message: its earlier replays, its expiry and its origin's settings."""
        origin = foreign_letters.origin_of(self.queues, letter.destination, imported.origin)
        wants_copies = self.selection.deliveries or self.selection.filter.category == Category.POSSIBLE_COPY
        obstacle = None
        if origin is None:
            obstacle = ExclusionReason.UNKNOWN_ORIGIN
        elif imported.expires_at is not None and imported.expires_at <= self.now:
            obstacle = ExclusionReason.TASK_EXPIRED
        elif letter.category == Category.POSSIBLE_COPY and not wants_copies:
            obstacle = ExclusionReason.POSSIBLE_COPY
        idempotent = origin is not None and bool(origin.idempotent)
        return facts._replace(generation=facts.generation + imported.replays, recognised=idempotent, obstacle=obstacle)

    def _died(self) -> Iterator[FailureBaseline]:
        for destination, newest_at in sorted(self.died.items()):
            handlers = sorted(self.handlers[destination])
            failed_in = {handler: sorted(self.failed_in.get(handler, ()), key=str) for handler in handlers}
            yield FailureBaseline(destination, self._name(destination), newest_at, failed_in)

    def _name(self, destination: str) -> str:
        """Return a destination's unique display name, or the handler names for jobs without a destination."""
        handlers = sorted(self.handlers.get(destination, ()))
        return self.names.get(destination, destination) or f"handler {', '.join(handlers)}"
