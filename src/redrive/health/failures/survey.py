"""Computation of the current failures from the ledger, within limits on how much is read."""

from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from functools import cache, partial
from itertools import batched, chain, islice
from typing import Final, NamedTuple, Protocol

from redrive.domain.handlers import WEBHOOK, is_http_job, is_reported_error
from redrive.domain.identity import derive_id
from redrive.domain.outcome import IMPORT_CATEGORIES, Category
from redrive.domain.pools import is_django_queue
from redrive.domain.recovery import RecoveryOption
from redrive.domain.services import WRONG_SUCCESS_ADVICE, is_wrong_success
from redrive.health.blockers import stuck_tenants
from redrive.health.blockers.stuck_tenants import StuckReason, StuckTenant
from redrive.health.explanation import describe_failure
from redrive.health.failures.grouping import (
    Group,
    GroupKey,
    TenantFailures,
    assign_states,
    build_groups,
    count_by_tenant,
    is_most_of,
    list_event_types,
    similar_successes,
    split_by_tenant,
    trend_of,
)
from redrive.health.failures.job_timeouts import explain_timeout, outlived_timeout
from redrive.health.failures.records import (
    AffectedTenant,
    DeadLetterTotal,
    DestinationFailures,
    FailureGroup,
    FailureKind,
    FailureReport,
    FailureState,
    FailureTotal,
)
from redrive.ledger.limits.credentials import describe_rejected_credential
from redrive.ledger.queries.ambiguity import find_recovery_options
from redrive.ledger.records import ABSENT
from redrive.ledger.stats import failures
from redrive.ledger.stats.backlog import unusable_destinations
from redrive.ledger.stats.failures import FailureCount, Success
from redrive.ledger.tables import destinations
from redrive.ledger.tables.replay_plans import get_replay_by_number, other_replays
from redrive.ledger.tables.workers import live_workers
from redrive.ledger.tx import Tx

MAX_GROUPS: Final = 1_000
"""Maximum number of groups in a report."""
MAX_DEAD_LETTER_TOTALS: Final = 100
"""Maximum number of handlers, of tenants and of destinations whose dead letters are totalled separately."""
_MAX_SEQ: Final = 2**63 - 1
_TOP_TENANTS: Final = 5
_TOP_EVENT_TYPES: Final = 10
_NAMED_EVENT_TYPES: Final = 3
_DELIVERY_BATCH: Final = 10_000
_GROUP_BATCH: Final = 500
_UNSENT: Final = frozenset(
    {
        Category.DNS,
        Category.CONNECT,
        Category.TLS,
        Category.PROXY,
        Category.TIMEOUT_UNSENT,
        Category.FORBIDDEN_ADDRESS,
        Category.OWN_FAULT,
    }
)
"""The failures of requests that no receiver has seen, and which therefore cannot depend on the event type."""
_URGENCY: Final = {state: 0 if state.is_active else rank for rank, state in enumerate(FailureState)}
_STUCK_TEXT: Final = {
    StuckReason.PAUSED: "is paused with no end time",
    StuckReason.CONCURRENCY: "has filled its concurrency limit with attempts that do not finish",
    StuckReason.RATE: "has a rate limit that allows at most one attempt a minute",
    StuckReason.HANGING: "has running attempts that do not finish, and starts no others",
}


class ScanLimits(NamedTuple):
    """The limits of one survey. If one is reached, the report is not complete."""

    failed: int
    """Number of failed waiting deliveries, and of dead letters, to count."""
    scanned: int
    """Number of waiting deliveries to scan, which include jobs that are scheduled for later."""
    groups: int
    """Number of groups for which successes are looked up."""
    suspects: int
    """Number of tenants to check for being stuck."""


class Reader(Protocol):
    """A function that runs a query in a read transaction, either the caller's or a new one."""

    def __call__[T](self, query: Callable[[Tx], T], /) -> T: ...


class FailureSurvey(NamedTuple):
    """The current failures, with the summaries for destination health and for metrics."""

    report: FailureReport
    destinations: dict[str, DestinationFailures]
    """Every destination with a failed backlog. The empty name stands for jobs without a destination."""
    dead_letters: list[DeadLetterTotal]
    omitted: dict[str, int]
    """Number of handlers, tenants and destinations that ``dead_letters`` omits."""


def fits_limits(read: Reader, now: int, limits: ScanLimits) -> bool:
    """Return whether a survey within ``limits`` is complete. Attempts are read only if the groups must be counted."""
    if len(read(lambda tx: stuck_tenants.find_suspects(tx, now, None, limits.suspects + 1))) > limits.suspects:
        return False
    seqs, complete = read(lambda tx: failures.find_backlog(tx, now, None, limits.failed, limits.scanned))
    if not complete:
        return False
    return len(seqs) <= limits.groups or len(build_groups(count_in_batches(read, now, seqs))) <= limits.groups


def survey_failures(
    read: Reader,
    now: int,
    limits: ScanLimits,
    tenant: str | None = None,
    visible: Callable[[Tx, Sequence[int]], list[int]] | None = None,
    *,
    with_advice: bool = True,
) -> FailureSurvey:
    """Find the current failures of one tenant, or of all.

    ``visible`` keeps the seqs that the caller may see. If it is given, stuck tenants are not reported.
    Without ``with_advice``, the groups' ``new_version``, ``in_doubt`` and ``in_replay`` are not read.
    """
    seqs, complete = read(lambda tx: failures.find_backlog(tx, now, tenant, limits.failed, limits.scanned))
    if visible is not None:
        seqs = read(lambda tx: [seq for batch in batched(seqs, _DELIVERY_BATCH) for seq in visible(tx, batch)])
    counts = count_in_batches(read, now, seqs)
    return assess_counts(
        read, now, limits, counts, tenant, complete=complete, with_stuck=visible is None, with_advice=with_advice
    )


def count_in_batches(read: Reader, now: int, seqs: Sequence[int]) -> list[FailureCount]:
    batches = batched(seqs, _DELIVERY_BATCH)
    return [count for batch in batches for count in read(partial(failures.count_failures, now=now, seqs=batch))]


def assess_counts(
    read: Reader,
    now: int,
    limits: ScanLimits,
    counts: Sequence[FailureCount],
    tenant: str | None = None,
    *,
    complete: bool = True,
    with_stuck: bool = True,
    with_advice: bool = True,
) -> FailureSurvey:
    """Group the counts of a backlog, and find each group's state."""
    is_truncated = not complete
    groups = sorted(
        build_groups(counts), key=lambda group: (group.key.kind is FailureKind.DESTINATION, -group.own.failed)
    )
    _add_evidence(read, groups[: limits.groups], tenant)
    assign_states(groups, now)
    _dismiss_customers_choices(read, now, groups, tenant)
    suspects = read(lambda tx: stuck_tenants.find_suspects(tx, now, tenant, limits.suspects + 1)) if with_stuck else []
    stuck: list[StuckTenant] = []
    for suspect_batch in batched(suspects[: limits.suspects], _GROUP_BATCH):
        stuck += read(partial(stuck_tenants.confirm_stuck, now=now, suspects=suspect_batch))
    complete &= len(groups) <= limits.groups and len(suspects) <= limits.suspects
    ranked = _rank([*groups, *stuck])
    totals = Counter(map(_kind_and_state, ranked))
    records = read(
        lambda tx: _describe(tx, now, ranked[:MAX_GROUPS], tenant, more=is_truncated, with_advice=with_advice)
    )
    report = FailureReport(
        now, now, complete, len(ranked), tuple(FailureTotal(*key, size) for key, size in totals.items()), records
    )
    return FailureSurvey(report, _by_destination(groups), *read(partial(_total_dead_letters, counts=counts)))


def _dismiss_customers_choices(read: Reader, now: int, groups: Sequence[Group], tenant: str | None) -> None:
    """Make a group inactive if its customer has disabled the endpoint, or its events only expired while disabled."""
    failing = [group for group in groups if group.key.kind is FailureKind.DESTINATION and group.state.is_active]
    unusable = read(lambda tx: unusable_destinations(tx, now, tenant)) if failing else {}
    for group in failing:
        row = unusable.get(group.key.subject)
        if group.key.category == Category.DESTINATION_DISABLED or (row is not None and row.is_disabled_by_customer):
            group.state = FailureState.INACTIVE


def _add_evidence(read: Reader, groups: Sequence[Group], tenant: str | None) -> None:
    """Look up each group's last success and passed test, and whether other deliveries succeeded while it failed."""
    if not groups:
        return
    recent = read(partial(failures.recent_successes, tenant=tenant))
    last_webhook: dict[str, int] = defaultdict(int)
    for success in recent:
        if success.handler == WEBHOOK:
            last_webhook[success.destination] = max(last_webhook[success.destination], success.at)

    def look_up(tx: Tx, batch: Sequence[Group]) -> None:
        destinations = {group.key.subject for group in batch if group.key.kind is FailureKind.DESTINATION}
        evidence = failures.destination_successes(tx, destinations) if destinations else {}
        for group in filter(_has_telling_successes, batch):
            kind, name = group.key[:2]
            if kind is FailureKind.DESTINATION:
                delivered_at, tested_at = evidence[name]
                succeeded_at = max(last_webhook[name], delivered_at or 0)
                group.tested_at = tested_at if (tested_at or 0) > group.own.last_at else None
                if group.key.category not in _UNSENT and succeeded_at > group.own.last_at:
                    group.only_other_work_succeeds = _only_other_types_succeed(tx, group)
            else:
                successes = failures.recent_successes(tx, name) if kind is FailureKind.TENANT else recent
                succeeded_at = max((entry.at for entry in successes if entry.handler in group.handlers), default=0)
                fixed = {entry.handler for entry in similar_successes(group, successes) if entry.at > group.own.last_at}
                group.only_other_work_succeeds = not is_most_of(group, handlers=fixed)
            group.succeeded_at = succeeded_at or None
            group.partial = succeeded_at >= group.own.first_at and _succeeded_meanwhile(tx, group, tenant)
        _add_main_tenants(tx, batch, recent)

    for batch in batched(groups, _GROUP_BATCH):
        read(partial(look_up, batch=batch))


def _add_main_tenants(tx: Tx, groups: Sequence[Group], recent: Sequence[Success]) -> None:
    """Add each main tenant's last success to the groups of handlers that have recent successes."""
    parts = {
        group: split_by_tenant(group)
        for group in groups
        if group.key.kind is FailureKind.HANDLER and (group.succeeded_at or 0) >= group.own.first_at
    }
    unproven = []
    for group, backlogs in parts.items():
        last_success = _latest_by_tenant(group, recent)
        unproven += [(tenant, part.seq) for tenant, part in backlogs.items() if last_success[tenant] < part.last_at]
    successes = [*recent, *failures.tenant_successes(tx, unproven)] if unproven else recent
    for group, backlogs in parts.items():
        last_success = _latest_by_tenant(group, successes)
        group.main_tenants = [TenantFailures(part, last_success[tenant]) for tenant, part in backlogs.items()]


def _latest_by_tenant(group: Group, successes: Sequence[Success]) -> defaultdict[str | None, int]:
    in_order = sorted(similar_successes(group, successes), key=lambda success: success.at)
    return defaultdict(int, {success.tenant: success.at for success in in_order})


def _has_telling_successes(group: Group) -> bool:
    """Return whether a success of a group's subject can show that its cause is fixed.

    A publish shows nothing about a broker's consumer, and a Django queue's own handler runs many different tasks.
    """
    is_django_queue_handler = group.key.kind is FailureKind.HANDLER and is_django_queue(group.key.subject)
    return not (group.key.category in IMPORT_CATEGORIES or is_django_queue_handler)


def _succeeded_meanwhile(tx: Tx, group: Group, tenant: str | None) -> bool:
    kind, name = group.key[:2]
    period = (group.own.seq, group.own.first_at, group.own.last_at)
    if kind is FailureKind.DESTINATION:
        handlers = failures.handlers_succeeding_near(tx, "destination", name, *period)
    elif kind is FailureKind.TENANT or tenant is not None:
        handlers = failures.handlers_succeeding_near(tx, "tenant", tenant or name, *period)
    else:
        handlers = failures.handlers_succeeding_near(tx, "handler", name, *period)
    return not handlers.isdisjoint(group.handlers)


def _only_other_types_succeed(tx: Tx, group: Group) -> bool:
    succeeding = set[str]()
    for seq in (_MAX_SEQ, group.own.seq):
        succeeding |= failures.types_succeeding(tx, group.key.subject, seq, group.own.last_at)
        if is_most_of(group, event_types=succeeding):
            return False
    return bool(succeeding)


def _kind_and_state(group: Group | StuckTenant) -> tuple[FailureKind, FailureState]:
    return (group.key.kind, group.state) if isinstance(group, Group) else (FailureKind.TENANT, FailureState.STUCK)


def _rank(groups: Sequence[Group | StuckTenant]) -> list[Group | StuckTenant]:
    """Order groups by urgency. The kinds take turns, so that many failing destinations do not hide one handler."""

    def by_size(group: Group | StuckTenant) -> tuple[int, int]:
        return (-group.own.failed, -group.own.seq) if isinstance(group, Group) else (-group.due.count, -group.seq)

    turns = Counter[tuple[FailureKind, FailureState]]()

    def by_turn(group: Group | StuckTenant) -> tuple[int, int]:
        queue = _kind_and_state(group)
        turns[queue] += 1
        return _URGENCY[queue[1]], turns[queue]

    return sorted(sorted(groups, key=by_size), key=by_turn)


def _describe(
    tx: Tx, now: int, ranked: Sequence[Group | StuckTenant], tenant: str | None, *, more: bool, with_advice: bool
) -> tuple[FailureGroup, ...]:
    """Build the public records, with names, examples and application versions."""
    groups = [group for group in ranked if isinstance(group, Group)]
    examples = failures.load_examples(
        tx, {group.own.seq if isinstance(group, Group) else group.seq for group in ranked}
    )
    names = failures.destination_names(
        tx, {group.key.subject for group in groups if group.key.kind is FailureKind.DESTINATION}
    )
    workers = live_workers(tx, now) if groups and with_advice else []
    versioned = [(worker, worker.handlers) for worker in workers if worker.app_version is not None]
    has_own_faults = any(group.key.category == Category.OWN_FAULT for group in groups)
    unusable = unusable_destinations(tx, now, tenant) if has_own_faults else {}
    options = find_recovery_options(tx, {seq for group in groups if with_advice for seq in group.backlog.sample_dead()})
    replayed = _find_in_replays(tx, now, groups) if with_advice else set()
    version_of = cache(partial(failures.worker_version, tx))
    find_destination = cache(partial(destinations.find, tx))

    def new_version(group: Group) -> str | None:
        failed_on = max(count.newest_worker or 0 for count in group.backlog.counts)
        newest = next((worker for worker, handlers in versioned if not handlers.isdisjoint(group.handlers)), None)
        is_new = newest is not None and newest.number > failed_on > 0 and newest.app_version != version_of(failed_on)
        return newest.app_version if newest is not None and is_new else None

    def describe(group: Group) -> FailureGroup:
        (kind, subject, category, status, error, function, task), backlog = group.key, group.backlog
        is_webhook = kind is FailureKind.DESTINATION
        tenants = count_by_tenant(backlog.counts)
        series = tuple(map(sum, zip(*(count.series for count in backlog.counts), strict=True)))
        example, message = examples.get(group.own.seq, ("", None))
        newest = max(group.own.counts, key=lambda count: count.newest_seq)
        location = function and max(backlog.counts, key=lambda count: count.last_at).location
        if outlived_timeout(newest):
            message = explain_timeout(newest.handler, find_destination(newest.destination) if tenant is None else None)
        elif is_http_job(newest.handler) and is_wrong_success(newest.category, newest.status):
            message = WRONG_SUCCESS_ADVICE
        event_types = list_event_types(backlog.counts)
        version = None if is_webhook else new_version(group)
        in_replay = group.key in replayed
        cause = f"raised {error}" if error else describe_failure(category, status, newest.handler)
        if category == Category.OWN_FAULT and subject in unusable and unusable[subject].secrets_expired_at:
            cause = "has only expired signing secrets"
        elif is_webhook and event_types:
            cause += f" for {_name_event_types(event_types)}"
        elif category == Category.CREDENTIAL_REFUSED and is_http_job(newest.handler) and tenant is None:
            cause += f"; {describe_rejected_credential(tx, newest.destination)}"
        return FailureGroup(
            id=_group_id(*(group.key if task else group.key[:-1])),
            kind=kind,
            name=names[subject][1] if is_webhook and subject in names else subject,
            cause=f"{cause} at {location}" if location else cause,
            state=group.state,
            handler=None if kind is FailureKind.TENANT else backlog.counts[0].handler,
            destination=subject if is_webhook else None,
            tenant=None if kind is FailureKind.HANDLER else backlog.counts[0].tenant,
            category=category,
            status=status,
            error=error,
            location=location,
            task=task,
            event_types=tuple(event_types[:_TOP_EVENT_TYPES]),
            message=message,
            waiting=backlog.waiting,
            dead=backlog.dead,
            blocked=backlog.blocked,
            more=more,
            first_seen_at=backlog.first_at,
            last_seen_at=backlog.last_at,
            tenant_count=len(tenants),
            top_tenants=tuple(AffectedTenant(*item) for item in tenants.most_common(_TOP_TENANTS)),
            handler_count=len(group.handlers),
            trend=trend_of(series),
            series=series,
            example=example,
            in_doubt={options.get(seq) for seq in backlog.sample_dead()} == {RecoveryOption.ALLOW_IN_DOUBT},
            partial=group.partial,
            succeeded_at=group.succeeded_at,
            tested_at=group.tested_at,
            new_version=version,
            can_recover=not in_replay and (group.state is FailureState.RECOVERED or version is not None),
            in_replay=in_replay,
            filters=_filters(group) | ({} if tenant is None else {"tenant": tenant}),
        )

    def describe_stuck(stuck: StuckTenant) -> FailureGroup:
        return FailureGroup(
            id=_group_id(FailureKind.TENANT, stuck.tenant, FailureState.STUCK),
            kind=FailureKind.TENANT,
            name=stuck.tenant,
            cause=_STUCK_TEXT[stuck.reason],
            state=FailureState.STUCK,
            handler=None,
            destination=None,
            tenant=stuck.tenant,
            stuck_reason=stuck.reason,
            waiting=stuck.due.count,
            more=stuck.due.more,
            first_seen_at=stuck.since_at,
            last_seen_at=now,
            tenant_count=1,
            top_tenants=(AffectedTenant(stuck.tenant, stuck.due.count),),
            handler_count=stuck.handlers,
            example=examples.get(stuck.seq, ("", None))[0],
            filters={"tenant": stuck.tenant},
        )

    return tuple(describe(group) if isinstance(group, Group) else describe_stuck(group) for group in ranked)


def _find_in_replays(tx: Tx, now: int, groups: Sequence[Group]) -> set[GroupKey]:
    """Return the groups whose deliveries are all in replays that can still run, judged from a sample and counts."""
    seqs = {seq for group in groups for seq in group.backlog.sample_dead()}
    replay_of = {seq: number for seq, number, _ in other_replays(tx, now, 0, seqs)} if seqs else {}
    progress = {number: get_replay_by_number(tx, number).progress for number in set(replay_of.values())}
    keys = set()
    for group in groups:
        sample = group.backlog.sample_dead()
        if sample and sample <= replay_of.keys():
            replays = [progress[number] for number in {replay_of[seq] for seq in sample}]
            unsent, queued = sum(replay.remaining for replay in replays), sum(replay.in_flight for replay in replays)
            if unsent >= group.backlog.dead and queued >= group.backlog.waiting:
                keys.add(group.key)
    return keys


def _name_event_types(event_types: Sequence[str]) -> str:
    unnamed = len(event_types) - _NAMED_EVENT_TYPES
    return ", ".join(event_types[:_NAMED_EVENT_TYPES]) + (f" and {unnamed:,} more" if unnamed > 0 else "")


def _group_id(*parts: str | int | None) -> str:
    return "flr_" + derive_id("failure", *(str(part or "") for part in parts))[:8].hex()


def _filters(group: Group) -> dict[str, str | int]:
    kind, subject, category, status, error, function, task = group.key
    status_filter = {} if status is None else {"status": status}
    if kind is FailureKind.DESTINATION:
        return {"handler": WEBHOOK, "destination": subject, "category": category, **status_filter}
    if kind is FailureKind.HANDLER and is_http_job(subject) and not is_reported_error(subject, category):
        return {"handler": subject, "category": category, **status_filter}
    if kind is FailureKind.TENANT:
        return {"tenant": subject, "category": category, "error": error or ABSENT}
    task_filter = {"scope": task} if task else {}
    return {
        "handler": subject,
        **task_filter,
        "category": category,
        "error": error or ABSENT,
        "location": function or ABSENT,
    }


def _by_destination(groups: Sequence[Group]) -> dict[str, DestinationFailures]:
    """Summarize the groups of each destination, including the destinations that jobs name."""
    summaries: dict[str, DestinationFailures] = {}
    for group in sorted(groups, key=lambda group: (_URGENCY[group.state], -group.own.failed)):
        is_tenant_group = group.key.kind is FailureKind.TENANT
        for count in group.own.counts:
            if is_tenant_group and count.handler == WEBHOOK:  # these also have a destination group
                continue
            waiting, since_at, last_at = count.waiting - count.postponed, count.first_at, count.last_at
            if (summary := summaries.get(count.destination)) is None:
                evidence = (count.category, count.status, group.succeeded_at, group.tested_at, group.partial)
                summaries[count.destination] = DestinationFailures(group.state, waiting, since_at, last_at, *evidence)
            else:
                since_at = min(since_at, summary.since_at) if group.state is summary.state else summary.since_at
                summaries[count.destination] = DestinationFailures(
                    summary.state, summary.waiting + waiting, since_at, max(last_at, summary.last_at), *summary[4:]
                )
    return summaries


def _total_dead_letters(tx: Tx, counts: Sequence[FailureCount]) -> tuple[list[DeadLetterTotal], dict[str, int]]:
    """Total the dead letters by handler, tenant and destination, and count the names that are omitted.

    The largest, the oldest and the most recently failed take turns, so that large totals do not hide a small one.
    """
    totals, omitted = [], {}
    dead_counts = [(count, at) for count in counts if (at := count.oldest_dead_at) is not None]
    for by in ("handler", "tenant", "destination"):
        sums: dict[str, tuple[int, int, int]] = {}
        for count, at in dead_counts:
            if name := getattr(count, by):
                letters, oldest_at, last_at = sums.get(name, (0, at, 0))
                sums[name] = (letters + count.dead, min(oldest_at, at), max(last_at, count.last_at))
        scores = {name: (-letters, oldest_at, -last_at) for name, (letters, oldest_at, last_at) in sums.items()}
        orders = [[name for _, name in sorted((score[i], name) for name, score in scores.items())] for i in range(3)]
        chosen = list(islice(dict.fromkeys(chain.from_iterable(zip(*orders, strict=True))), MAX_DEAD_LETTER_TOTALS))
        registered = failures.destination_names(tx, chosen) if by == "destination" else {}
        for name in chosen:
            owner, label = registered.get(name, ("", name))
            labels = {"handler": "", "tenant": owner, "destination": "", by: label}
            totals.append(DeadLetterTotal(by, **labels, letters=sums[name][0], oldest_at=sums[name][1]))
        omitted[by] = len(sums) - len(chosen)
    return totals, omitted
