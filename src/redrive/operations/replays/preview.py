"""Replay previews: eligible dead letters, reasons for exclusion, and pre-flight checks."""

import hashlib
import shlex
from collections import Counter
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from functools import cached_property
from itertools import islice
from typing import Any, Final, Self

from redrive.access import lookup
from redrive.access.lookup import MAX_LISTED
from redrive.domain.actor import Actor, can_access, is_unrestricted_actor, tenants_of
from redrive.domain.delivery import DeadLetterState, Disposition
from redrive.domain.effect import Ambiguity
from redrive.domain.handlers import executor_of
from redrive.domain.outcome import Category
from redrive.domain.recovery import (
    CORRECTION_KEY_PREFIX,
    MAX_GENERATIONS,
    ExclusionReason,
    RecoveryOption,
    ReplayEligibility,
    detects_duplicates,
    exclusion_reason,
    recovery_option,
)
from redrive.domain.release import ReplayState
from redrive.domain.selectors import ExplicitEmpty, refuse_missing, without_none
from redrive.errors import InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.eligibility import find_held, find_withdrawn
from redrive.ledger.limits import pauses, scope_names
from redrive.ledger.queries import timeline
from redrive.ledger.queries.ambiguity import EffectAssessment, assess_effects
from redrive.ledger.queries.criteria import (
    NO_DESTINATION,
    NO_DESTINATION_LABEL,
    PARAMETERS,
    DeadLetterFilter,
)
from redrive.ledger.records import DeadLetterView, DeliveryView, PauseView, Record
from redrive.ledger.statements import sql
from redrive.ledger.stats import fleet
from redrive.ledger.tables import destinations, foreign_letters, foreign_tasks, message_copies, replay_plans
from redrive.ledger.tables.foreign_letters import ImportedDeadLetter
from redrive.ledger.tables.policies import load_policy
from redrive.ledger.tx import Tx, int_array
from redrive.operations.replays.blocks import NOTHING_LIFTED, LiftedBlocks, resume_commands
from redrive.operations.replays.evidence import FailureBaseline, PreflightResult, collect_evidence, without_change
from redrive.operations.replays.order_warnings import OrderWarnings
from redrive.operations.replays.renewals import count_replays
from redrive.operations.replays.task_duplicates import TaskDuplicates
from redrive.process.argument_types import constructor_reports_wrong_types, require_type
lazy from redrive.ledger.queries import search

MAX_PLAN_SIZE: Final = 1_000_000
"""Maximum number of dead letters in a plan."""
MAX_LISTED_APPLIED: Final = 20
"""Maximum number of already applied deliveries that a preview lists by ID, so that an operator can close them."""
_MAX_COMMAND_IDS: Final = 20
"""Maximum number of delivery IDs in a preview's ``admin_command``, which uses the filters if there are more."""
_MAX_ADMIN_GENERATIONS: Final = 100
_MAX_RESUME_COMMANDS: Final = 5
_PAGE_SIZE: Final = 1000
_FILTER_FIELDS: Final = tuple(filter_field.name for filter_field in fields(DeadLetterFilter))
_WHY_NOT_DEAD: Final = {
    Disposition.WAITING.label: ExclusionReason.UNDER_WAY,
    Disposition.LEASED.label: ExclusionReason.UNDER_WAY,
    Disposition.DELIVERED.label: ExclusionReason.DELIVERED,
    Disposition.NO_OP.label: ExclusionReason.DELIVERED,
}


class _NoIds(tuple[str, ...]):
    """The IDs of a selection by filter. It is empty, but differs from the empty result of a lookup."""

    __slots__ = ()


_NO_IDS: Final = _NoIds()


@constructor_reports_wrong_types
@dataclass(frozen=True, slots=True)
class Selection:
    """A set of dead letters, selected by filter or by delivery ID.

    Attributes:
        filter: Conditions to match. ``destination="-"`` selects jobs without a destination.
        deliveries: IDs of specific deliveries.
        allow_in_doubt: Include deliveries that would be excluded because they may already have taken effect. Check with
            the receiver first.
        generations: Maximum total replays per delivery. Exceeding the default requires the admin role.
        to: For a replay of imported messages, the configured queue that gets them instead of their origin.
        include_retryable: Include jobs that may have taken effect only because they raised an exception that their own
            policy retries.

    Raises:
        InvalidInput: ``deliveries`` or a filter value is None or empty.
    """

    filter: DeadLetterFilter = field(default_factory=DeadLetterFilter)
    deliveries: tuple[str, ...] = _NO_IDS
    allow_in_doubt: bool = False
    generations: int = MAX_GENERATIONS
    to: str | None = field(default=None, kw_only=True)
    include_retryable: bool = field(default=False, kw_only=True)

    def __post_init__(self) -> None:
        require_type(self.filter, DeadLetterFilter, "filter")
        self.filter.refuse_missing_values()
        refuse_missing({"deliveries": self.deliveries, **without_none(to=self.to)})
        if not 1 <= self.generations <= _MAX_ADMIN_GENERATIONS:
            raise InvalidInput(f"generations must be 1 to {_MAX_ADMIN_GENERATIONS}", param="generations")
        if self.filter.destination == NO_DESTINATION_LABEL:
            object.__setattr__(self, "filter", self.filter.replace(destination=NO_DESTINATION))
        if self.deliveries:
            object.__setattr__(self, "filter", self.filter.replace(deliveries=self.deliveries))
        elif not isinstance(self.deliveries, _NoIds):
            raise InvalidInput("the list of delivery IDs is empty", param="deliveries")

    @classmethod
    def from_options(cls, filters: DeadLetterFilter, ids: Sequence[str], options: Mapping[str, Any]) -> Self:
        """Build a selection from the options that are named after its fields. Without ``ids``, select by filter."""
        chosen = without_none(**{field.name: options.get(field.name) for field in fields(cls)})
        return cls(filters, tuple(ids) or _NO_IDS, **chosen)

    def allows(self, preview: PlanPreview) -> bool:
        """Return whether this selection has the options with which a preview was made."""
        return preview.to == self.to and (self.include_retryable or not preview.retryable)

    def as_dict(self) -> dict[str, Any]:
        """Return the stored form, omitting unset fields. Delivery IDs become a count, since the plan lists them."""
        values: dict[str, Any] = {name: getattr(self.filter, name) for name in _FILTER_FIELDS}
        if self.deliveries:
            values = {"deliveries": len(self.deliveries)}
        # Plans and audit entries store allow_in_doubt under this key.
        values |= {"doubts_settled": bool(self.allow_in_doubt) or None, "generations": self.generations, "to": self.to}
        values["include_retryable"] = self.include_retryable or None
        return {name: value for name, value in values.items() if value is not None}

    @classmethod
    def of(cls, stored: Mapping[str, Any], named: Sequence[str]) -> Self | None:
        """Rebuild a selection from the result of :meth:`as_dict`.

        ``named`` holds the remaining delivery IDs. Return None if the selection was by ID and none remain.
        """
        filter_values = {name: stored[name] for name in _FILTER_FIELDS if name in stored}
        filter_values |= {"state": DeadLetterState.OPEN, "deliveries": None}
        filter_values |= {name: ExplicitEmpty(value) for name, value in filter_values.items() if value == ""}
        if "deliveries" in stored and not named:
            return None
        return cls(
            DeadLetterFilter(**without_none(**filter_values)),
            **without_none(deliveries=tuple(named) if "deliveries" in stored else None),
            allow_in_doubt=bool(stored.get("doubts_settled")),
            generations=stored.get("generations", MAX_GENERATIONS),
            to=stored.get("to"),
            include_retryable=bool(stored.get("include_retryable")),
        )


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
class SeenPlan:
    """The part of a preview that a plan confirms.

    Attributes:
        digest: The preview's digest. The request fails with a conflict if the selection has changed.
    """

    digest: str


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
    to: str | None = field(default=None, kw_only=True)
    """The queue that gets the messages, in a replay to another queue."""
    copies_messages: bool = field(default=False, kw_only=True)
    """Whether imported messages are published as new deliveries: in a resend, or a replay to another queue."""
    retryable: int = field(default=0, kw_only=True)
    """Number of eligible jobs that ``include_retryable`` includes."""
    retryable_left_out: int = field(default=0, kw_only=True)
    """Number of the jobs excluded as ``in_doubt`` to which ``include_retryable`` would apply."""
    last_replay: int = field(default=0, kw_only=True)
    """Number of eligible deliveries that only an admin can replay again if this replay fails."""
    admin_command: str | None = field(default=None, kw_only=True)
    """The command with which an admin replays the deliveries excluded as ``generations_spent``, if there are any."""
    order_warnings: tuple[str, ...] = field(default=(), kw_only=True)
    """Warnings about deliveries that would run out of the order of their sequence."""
    chord_members: int = field(default=0, kw_only=True)
    """Number of eligible Celery tasks that belong to a chord, whose callback does not run after a replay."""
    errbacks_run: int = field(default=0, kw_only=True)
    """Number of eligible Celery tasks whose workflow has already run its errbacks."""
    resume_commands: tuple[str, ...] = field(default=(), kw_only=True)
    """Commands that end up to five of the pauses that exclude dead letters, in scopes that the user controls."""
    selected_tenants: int = field(default=0, kw_only=True)
    """Number of tenants with an eligible delivery."""
    checkpoints: int = field(default=0, kw_only=True)
    """Number of eligible jobs that continue from a checkpoint."""
    stopped_replays: Mapping[str, int] = field(default_factory=dict, kw_only=True)
    """Number of the deliveries excluded as ``elsewhere`` in each replay that is halted or not started, by its ID."""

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
        summary = Record.as_dict(replace(self, letters=()))
        del summary["letters"], summary["died"]
        return {**summary, "left_out": dict(self.left_out), "selected": self.selected, "in_doubt": self.in_doubt}

    @staticmethod
    def _fields_from_json(summary: Mapping[str, Any]) -> dict[str, Any]:
        """Fill ``letters`` with placeholders, because the JSON has only their number."""
        return {**summary, "letters": [(0, 0, False)] * summary["selected"]}


def stored_options(stored: Mapping[str, Any]) -> list[str]:
    """Return the filters of a stored :class:`Selection` as command-line options."""
    return [param.option(param.encode(stored[param.field])) for param in PARAMETERS if param.field in stored]


def selection_digest(letters: Iterable[tuple[str, int, bool]]) -> str:
    """Hash a list of dead letters, given newest first.

    The hash covers each delivery's ID, its generation and whether it may have taken effect. The generation keeps an
    approval from applying to a later failure. Dead letter numbers are omitted because they are global and would reveal
    other tenants' volume.
    """
    text = ",".join(f"{delivery}.{generation}{'?' if in_doubt else ''}" for delivery, generation, in_doubt in letters)
    return hashlib.sha256(text.encode()).hexdigest()


def build_preview(
    ledger: Ledger,
    selection: Selection,
    actor: str,
    besides: int = 0,
    *,
    unpaused: bool = False,
    lifted: LiftedBlocks = NOTHING_LIFTED,
) -> PlanPreview:
    """Build the replay preview for a selection.

    ``unpaused`` ignores all pauses, and ``lifted`` ignores only the given pauses and disabled destinations. ``besides``
    is the number of a replay to compare with: its own items stay eligible.

    Raises:
        NotFound: A listed delivery never existed, or is outside the actor's scope.
        InvalidInput: More than :data:`MAX_PLAN_SIZE` dead letters are eligible.
        Forbidden: The selection names a tenant or event type outside the actor's scope.
    """
    now = ledger.estimate()
    return ledger.read_sync(lambda tx: PreviewBuilder(tx, now, selection, actor, besides, unpaused, lifted).build())


def restrict_selection(tx: Tx, selection: Selection, actor: str) -> Selection:
    """Confine a selection to the actor's scope. Raises :class:`NotFound` for a listed delivery outside it."""
    if selection.deliveries and selection.filter.tenant is not None:
        lookup.resolve_deliveries(tx, actor, selection.deliveries, selection.filter.tenant)
    return replace(selection, filter=lookup.restrict_filters(tx, actor, selection.filter))


def selected_pages(tx: Tx, selection: Selection, actor: str = "library") -> Iterator[list[tuple[int, DeadLetterView]]]:
    """Yield pages of (delivery seq, dead letter) for a result of :func:`restrict_selection`, newest first."""
    after: str | None = None
    while True:
        page, after = search.search_dead_with_seqs(tx, selection.filter, after, _PAGE_SIZE)
        if page := [
            (seq, dead_letter)
            for seq, dead_letter in page
            if can_access(actor, dead_letter.tenant, dead_letter.event_type)
        ]:
            yield page
        if after is None:
            return


def non_dead_deliveries(
    tx: Tx, selection: Selection, dead: Container[int]
) -> Iterator[tuple[ExclusionReason, DeliveryView | None]]:
    """Yield (exclusion reason, delivery) for each listed delivery whose seq is not in ``dead``.

    The delivery is None if ledger retention has deleted it.
    """
    for seq in search.resolve_seqs(tx, selection.deliveries or ()):
        if seq in dead:
            continue
        view = timeline.load_delivery(tx, seq) if tx.rows(sql("stands"), (seq,)) else None
        if view is not None and (view.disposition, view.last_category) == (Disposition.NO_OP.label, Category.EXPIRED):
            yield ExclusionReason.EXPIRED, view
        else:
            yield _WHY_NOT_DEAD.get("" if view is None else view.disposition, ExclusionReason.CLOSED), view


class PreviewBuilder:
    """Builds a :class:`PlanPreview` in one pass over the selected dead letters."""

    def __init__(
        self, tx: Tx, now: int, selection: Selection, actor: str, besides: int, unpaused: bool, lifted: LiftedBlocks
    ) -> None:
        self.tx, self.now, self.actor, self.ignored_replay = tx, now, actor, besides
        self.selection = restrict_selection(tx, selection, actor)
        self.enabled_ids = lifted.enabled
        """The destinations that count as enabled, because the recovery enables them first."""
        self.disabled_ids: set[str] = set()
        """The disabled destinations of the current page."""
        active = pauses.ActivePauses() if unpaused else pauses.load_active(tx, self.now)
        remaining_pauses = tuple(pause for pause in active.pauses if pauses.limit_scope_of(pause) not in lifted.resumed)
        self.active_pauses = replace(active, pauses=remaining_pauses)
        workers = [worker for worker in fleet.list_workers(tx, self.now) if not worker.silent]
        self.served_routes = {route for worker in workers for route in worker.routes}
        self.queues = foreign_letters.queues(tx)
        self.being_copied = message_copies.claimed(tx, self.now, besides) if self.queues else set()
        """IDs of the imported messages that another plan resends, or replays to another queue."""
        self.imported: dict[int, ImportedDeadLetter] = {}
        """The imported dead letters of the current page, by seq."""
        self.duplicates, self.possible_duplicates = TaskDuplicates(), TaskDuplicates()
        self.awaiting_redelivery: set[int] = set()
        self.chord_seqs: set[int] = set()
        self.chord_members = 0
        self.withdrawn: dict[int, ExclusionReason] = {}
        """The withdrawn deliveries of the current page, by seq."""
        self.held_seqs: set[int] = set()
        self.checkpoints = 0
        self.errbacks_run = 0
        self.stopped_replay_of: dict[int, int] = {}
        """The number of the halted or unstarted replay that includes each delivery of the current page, by seq."""
        self.stopped_replays: Counter[int] = Counter()
        self.assessments: dict[int, EffectAssessment] = {}
        """The current page's jobs whose recovery option depends on their attempts, by seq."""
        self.retryable = self.retryable_left_out = self.last_replay = 0
        self.spent_ids: list[str] = []
        """IDs of the deliveries that have reached the replay limit, up to one more than a command lists."""
        self.generations_needed = 0
        self.blocking_pauses: dict[int, PauseView] = {}
        self.order_warnings = OrderWarnings()
        self.counts: dict[tuple[str, str], Counter[str]] = {}
        self.exclusions: Counter[ExclusionReason] = Counter()
        self.ambiguities: Counter[str] = Counter()
        self.tenants: dict[str, None] = {}
        self.selected_tenants: set[str] = set()
        self.event_types: dict[str, None] = {}
        self.causes: dict[str, None] = {}
        self.handlers: dict[str, set[str]] = {}
        """Handlers of eligible deliveries, by destination."""
        self.last_dead_at: dict[str, int] = {}
        """Time of the newest eligible dead letter, by destination."""
        self.versioned = bool(tx.rows(sql("workers_versioned"))[0][0])
        self.failed_in: dict[str, set[str | None]] = {}
        """Versions of the application in which each handler's deliveries failed last."""
        self.ambiguous_counts: dict[str, int] = {}
        """Earliest enqueue time of an eligible delivery that may have taken effect, by destination."""
        self.seqs: set[int] = set()
        """Seqs of the explicitly listed deliveries that are dead letters."""
        self.dead_letters: list[tuple[int, int, bool]] = []
        self.named: list[tuple[str, int, bool]] = []
        """The entries of ``letters``, identified by delivery ID and generation."""
        self.applied: list[str] = []
        self.returning = 0
        self.sample: dict[str, str] = {}
        self.first: DeadLetterView | None = None
        self.last: DeadLetterView | None = None

    def build(self) -> PlanPreview:
        """Read the selected dead letters and return the preview."""
        for page in selected_pages(self.tx, self.selection, self.actor):
            self._add_page(page)
            if len(self.dead_letters) > MAX_PLAN_SIZE:
                raise InvalidInput(
                    f"the selection has more than {MAX_PLAN_SIZE:,} dead letters, the maximum for one plan",
                    param="selection",
                    hint="narrow the selection, for example with --since",
                )
        self._add_not_dead()
        return self._build_preview()

    def _add_page(self, page: Sequence[tuple[int, DeadLetterView]]) -> None:
        """Load the facts that decide replay eligibility for a page of dead letters, and count each one."""
        seqs = [seq for seq, _ in page]
        rows = destinations.find_many(self.tx, {view.destination for _, view in page} - {"", *self.enabled_ids})
        self.disabled_ids = {row.destination_id for row in rows if not row.enabled}
        claims = replay_plans.other_replays(self.tx, self.now, self.ignored_replay, seqs)
        claimed_seqs = {seq for seq, _, _ in claims}
        self.stopped_replay_of = {seq: number for seq, number, state in claims if state != ReplayState.RELEASING}
        if self.selection.deliveries:
            self.seqs.update(seqs)
        if self.versioned:
            for handler, version in self.tx.rows(sql("replay_versions"), (int_array(self.tx, seqs),)):
                self.failed_in.setdefault(handler, set()).add(version)
        self.imported = foreign_letters.find(
            self.tx, [seq for seq, dead_letter in page if dead_letter.destination in self.queues]
        )
        self._load_tasks()
        raised = [seq for seq, view in page if view.ambiguity in (Ambiguity.EXCEPTION, Ambiguity.IDEMPOTENT)]
        self.assessments = assess_effects(self.tx, raised) if raised else {}
        self.withdrawn = find_withdrawn(self.tx, seqs)
        self.held_seqs = set() if self.selection.filter.deliveries else find_held(self.tx, seqs)
        replay_counts, selected_before = self._replay_counts(page), len(self.dead_letters)
        for seq, dead_letter in page:
            self._add_dead_letter(
                seq, dead_letter, replay_counts.get(seq, dead_letter.generation), elsewhere=seq in claimed_seqs
            )
        selected_seqs = int_array(self.tx, (seq for _, seq, _ in self.dead_letters[selected_before:]))
        self.checkpoints += self.tx.rows(sql("checkpoint_count"), (selected_seqs,))[0][0]
        self.errbacks_run += self.tx.rows(sql("celery_errbacks_count"), (selected_seqs,))[0][0]

    def _load_tasks(self) -> None:
        """Find the duplicates and chord members among the current page's imported messages."""
        self.chord_seqs = foreign_tasks.chord_members(self.tx, self.imported)
        self.awaiting_redelivery = foreign_tasks.awaiting_redelivery(self.tx, self.now, self.imported)
        for duplicates, find in (
            (self.duplicates, foreign_tasks.shared_histories),
            (self.possible_duplicates, foreign_tasks.similar_histories),
        ):
            duplicates.load_page(self.tx, self.now, self.ignored_replay, find(self.tx, self.imported))

    def _replay_counts(self, page: Sequence[tuple[int, DeadLetterView]]) -> dict[int, int]:
        """Count earlier replays of the deliveries that may have reached the replay limit, or their last replay."""
        candidate_seqs = [
            seq
            for seq, dead_letter in page
            if dead_letter.generation >= min(self.selection.generations, MAX_GENERATIONS - 1)
            or seq in self.imported
            or dead_letter.key.startswith(CORRECTION_KEY_PREFIX)
        ]
        return count_replays(self.tx, candidate_seqs)

    def _add_not_dead(self) -> None:
        """Count the explicitly listed deliveries that are not dead letters."""
        for reason, view in non_dead_deliveries(self.tx, self.selection, self.seqs):
            self.exclusions[reason] += 1
            if view is not None:
                self.tenants.setdefault(view.tenant)
                self.event_types.setdefault(view.event_type or "")
                group = view.destination, view.last_category or view.disposition
                self.counts.setdefault(group, Counter())["matches"] += 1

    def _build_preview(self) -> PlanPreview:
        groups = sorted(self.counts.items(), key=lambda item: (-item[1]["matches"], item[0]))
        deduplicating = set[str]()
        if not isinstance(self.actor, Actor) or self.actor.event_types is None:  # the data covers all event types
            deduplicating = {
                destination
                for destination, since in self.ambiguous_counts.items()
                if destinations.count_recognized_duplicates(self.tx, destination, since)
            }
        failures = tuple(self._failures_by_destination())
        eligible_destinations = [destination for (destination, _), counts in groups if counts["again"]]
        return PlanPreview(
            groups=tuple(
                PreviewGroup(
                    destination,
                    category,
                    counts["matches"],
                    counts["matches"] - counts["again"],
                    counts["again"],
                    counts["in_doubt"],
                    destination in deduplicating,
                )
                for (destination, category), counts in groups
            ),
            left_out={reason.value: count for reason, count in self.exclusions.most_common()},
            tenants=tuple(self.tenants)[:MAX_LISTED],
            selected_tenants=len(self.selected_tenants),
            oldest_at=None if self.last is None else self.last.died_at,
            newest_at=None if self.first is None else self.first.died_at,
            sample=tuple(dict.fromkeys(self.sample.values())),
            digest=selection_digest(self.named),
            evidence=tuple(collect_evidence(self.tx, self.now, failures)),
            causes=tuple(self.causes),
            destinations=tuple(sorted(set(map(self._display_name, eligible_destinations)))),
            event_types=tuple(self.event_types)[:MAX_LISTED],
            returning=self.returning,
            applied=tuple(self.applied),
            letters=tuple(self.dead_letters),
            died=failures,
            stopped_replays={
                replay_plans.get_replay_by_number(self.tx, number).id: count
                for number, count in self.stopped_replays.most_common()
            },
            ambiguities=dict(self.ambiguities),
            retryable=self.retryable,
            retryable_left_out=self.retryable_left_out,
            last_replay=self.last_replay,
            order_warnings=tuple(self.order_warnings.texts(self.tx)),
            chord_members=self.chord_members,
            checkpoints=self.checkpoints,
            errbacks_run=self.errbacks_run,
            admin_command=self._admin_command() if self.spent_ids else None,
            resume_commands=tuple(
                islice(resume_commands(self.tx, self.blocking_pauses.values(), self.actor), _MAX_RESUME_COMMANDS)
            ),
        )

    def _admin_command(self) -> str:
        """Build the command that gives one more replay to the deliveries that have reached the limit."""
        selection, stored = self.selection, self.selection.as_dict()
        options = stored_options(stored)
        # The same filters could select more for an admin than for a restricted user.
        is_exact = "event_types" not in stored and ("tenant" in stored or is_unrestricted_actor(self.actor))
        if len(self.spent_ids) <= _MAX_COMMAND_IDS or not options or not is_exact:
            options = self.spent_ids[:_MAX_COMMAND_IDS]
        if selection.include_retryable:
            options.append("--include-retryable")
        if selection.allow_in_doubt:
            options.append("--allow-in-doubt")
        if selection.to is not None:
            options.append(f"--to {shlex.quote(selection.to)}")
        command = "redrive recover" if selection.to is None else "redrive replay"
        return f"{command} {' '.join(options)} --generations {self.generations_needed} --reason fixed"

    def _add_dead_letter(self, seq: int, dead_letter: DeadLetterView, replay_count: int, *, elsewhere: bool) -> None:
        """Count one dead letter as eligible or excluded."""
        self.tenants.setdefault(dead_letter.tenant)
        self.event_types.setdefault(dead_letter.event_type or "")
        policy = load_policy(self.tx, int(dead_letter.policy_version))
        facts = ReplayEligibility(
            effect=dead_letter.effect,
            generation=replay_count,
            elsewhere=elsewhere or dead_letter.delivery in self.being_copied,
            disabled=dead_letter.destination in self.disabled_ids,
            paused=bool(
                self.active_pauses.for_delivery(dead_letter.handler, dead_letter.destination, dead_letter.tenant)
            ),
            served=not self.served_routes
            or (executor_of(dead_letter.handler), dead_letter.envelope_version) in self.served_routes,
            recognised=detects_duplicates(dead_letter.handler, dead_letter.ambiguity),
            ambiguity=dead_letter.ambiguity,
            attempts=self.assessments[seq].attempts if seq in self.assessments else (),
            obstacle=self.withdrawn.get(seq),
            was_held=seq in self.held_seqs,
        )
        imported = self.imported.get(seq)
        if imported is not None:
            facts = self._with_import(facts, seq, dead_letter, imported)
        facts = self._adjust(facts, seq, dead_letter)
        retryable = recovery_option(facts, policy) is RecoveryOption.INCLUDE_RETRYABLE
        include_as_retry = retryable and self.selection.include_retryable
        exclusion = exclusion_reason(
            facts,
            policy,
            allow_in_doubt=self.selection.allow_in_doubt or include_as_retry,
            most=self.selection.generations,
        )
        group = dead_letter.destination, dead_letter.category
        group_counts = self.counts.get(group) or self.counts.setdefault(group, Counter())
        group_counts["matches"] += 1
        if dead_letter.sequence is not None:
            self.order_warnings.add(seq, dead_letter, exclusion)
        if exclusion is ExclusionReason.ELSEWHERE and seq in self.stopped_replay_of:
            self.stopped_replays[self.stopped_replay_of[seq]] += 1
        if exclusion is not None:
            self._add_excluded(dead_letter, exclusion, facts.generation, retryable=retryable)
            return
        if imported is not None:
            self.duplicates.select(seq)
            self.possible_duplicates.select(seq)
            self.chord_members += seq in self.chord_seqs
        self.retryable += include_as_retry
        self.last_replay += facts.generation + 1 >= MAX_GENERATIONS
        in_doubt = dead_letter.ambiguous
        if dead_letter.ambiguity is not None:
            self.ambiguities[str(dead_letter.ambiguity)] += 1
        group_counts["again"] += 1
        group_counts["in_doubt"] += in_doubt
        # The stored flag calls the confirm function, which could mistake a partly finished job for a finished one.
        is_unknown = in_doubt and dead_letter.ambiguity != Ambiguity.CHECKPOINT
        self.dead_letters.append((dead_letter.number, seq, is_unknown))
        self.named.append((dead_letter.delivery, dead_letter.generation, is_unknown))
        self.returning += dead_letter.generation > 0 or facts.generation > 0
        self.selected_tenants.add(dead_letter.tenant)
        self.causes.setdefault(dead_letter.cause)
        self.handlers.setdefault(dead_letter.destination, set()).add(dead_letter.handler)
        self.last_dead_at[dead_letter.destination] = max(
            dead_letter.died_at, self.last_dead_at.get(dead_letter.destination, 0)
        )
        # Imported messages are not stored in the order in which they failed.
        if self.first is None or dead_letter.died_at > self.first.died_at:
            self.first, self.sample["newest"] = dead_letter, dead_letter.delivery
        if self.last is None or dead_letter.died_at <= self.last.died_at:
            self.last, self.sample["oldest"] = dead_letter, dead_letter.delivery
        if in_doubt:
            self.sample.setdefault("in doubt", dead_letter.delivery)
            since = self.ambiguous_counts.get(dead_letter.destination, dead_letter.first_queued_at)
            self.ambiguous_counts[dead_letter.destination] = min(since, dead_letter.first_queued_at)

    def _add_excluded(
        self, dead_letter: DeadLetterView, exclusion: ExclusionReason, replay_count: int, *, retryable: bool
    ) -> None:
        """Count an excluded dead letter, and collect the details that its remedy needs."""
        self.exclusions[exclusion] += 1
        if exclusion is ExclusionReason.APPLIED and len(self.applied) < MAX_LISTED_APPLIED:
            self.applied.append(dead_letter.delivery)
        elif exclusion is ExclusionReason.IN_DOUBT:
            self.retryable_left_out += retryable
        elif exclusion is ExclusionReason.PAUSED and self.selection.to is None:
            blocking = self.active_pauses.for_delivery(dead_letter.handler, dead_letter.destination, dead_letter.tenant)
            self.blocking_pauses |= {pause.number: pause for pause in blocking}
        elif exclusion is ExclusionReason.GENERATIONS_SPENT:
            self.generations_needed = max(self.generations_needed, replay_count + 1)
            if len(self.spent_ids) <= _MAX_COMMAND_IDS:
                self.spent_ids.append(dead_letter.delivery)

    def _adjust(self, facts: ReplayEligibility, seq: int, dead_letter: DeadLetterView) -> ReplayEligibility:
        """Return the facts that decide a dead letter's eligibility. Plans that publish copies override this."""
        return facts

    def _with_import(
        self, facts: ReplayEligibility, seq: int, dead_letter: DeadLetterView, imported: ImportedDeadLetter
    ) -> ReplayEligibility:
        """Add the facts about an imported message: its earlier replays, its expiry and its origin's settings."""
        origin = foreign_letters.origin_of(self.queues, dead_letter.destination, imported.origin)
        wants_copies = self.selection.deliveries or self.selection.filter.category == Category.POSSIBLE_COPY
        idempotent = origin is not None and bool(origin.idempotent)
        may_run_twice = idempotent or self.selection.deliveries
        obstacle = None
        if seq in self.duplicates:
            obstacle = ExclusionReason.DUPLICATE
        elif imported.is_incomplete:
            obstacle = ExclusionReason.ARGUMENTS_NOT_STORED
        elif origin is not None and origin.source == foreign_letters.CAPTURED and not facts.served:
            obstacle = ExclusionReason.NO_CELERY_SENDER
        elif origin is None and self.selection.to is None:
            obstacle = ExclusionReason.UNKNOWN_ORIGIN
        elif imported.expires_at is not None and imported.expires_at <= self.now:
            obstacle = ExclusionReason.TASK_EXPIRED
        elif dead_letter.category == Category.POSSIBLE_COPY and not wants_copies:
            obstacle = ExclusionReason.POSSIBLE_COPY
        elif (imported.may_be_queued or seq in self.awaiting_redelivery) and not may_run_twice:
            obstacle = ExclusionReason.MAY_BE_QUEUED
        elif seq in self.possible_duplicates and not may_run_twice:
            obstacle = ExclusionReason.POSSIBLE_DUPLICATE
        return facts._replace(generation=facts.generation + imported.replays, recognised=idempotent, obstacle=obstacle)

    def _failures_by_destination(self) -> Iterator[FailureBaseline]:
        for destination, newest_at in sorted(self.last_dead_at.items()):
            handlers = sorted(self.handlers[destination])
            failed_in = {handler: sorted(self.failed_in.get(handler, ()), key=str) for handler in handlers}
            yield FailureBaseline(destination, self._display_name(destination), newest_at, failed_in)

    @cached_property
    def _labels(self) -> dict[str, str]:
        """The labels of the selected destinations. Use it only after the whole selection has been read."""
        tenants = None if is_unrestricted_actor(self.actor) else tenants_of(self.actor)
        return scope_names.find_labels(self.tx, tenants, {*self.last_dead_at, *(name for name, _ in self.counts)})

    def _display_name(self, destination: str) -> str:
        """Return a destination's unique display name, or the handler names for jobs without a destination."""
        handlers = sorted(self.handlers.get(destination, ()))
        return self._labels.get(destination, destination) or f"handler {', '.join(handlers)}"
