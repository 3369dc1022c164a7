"""Groups log entries into deliveries and their retry budgets.

A *delivery* is one event at one destination, and should take effect once. A *job* is an ID assigned by the queue. A
*budget* is a series of attempts numbered from 1. A new job ID, a replay or a counter reset starts a new budget.
"""

import enum
import itertools
import statistics
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from redrive.domain.units import SECOND
from redrive.tuning.doctor.entry import LogEntry, LogStep
from redrive.tuning.doctor.keys import is_specific, stem_key

MIN_SUCCESSIONS: Final = 3
"""Jobs without an event ID count as one delivery if this many started after their predecessor failed."""
_LATE_US: Final = 60 * SECOND
"""Tolerated clock skew. Within it, a lower attempt number after a higher one is a late entry, not a reset."""
_JITTER: Final = 0.25
"""Fraction by which the interval between two runs of a periodic task may vary."""
_MIN_JOBS_PER_TYPE: Final = 5
"""If events average this many successful jobs, the event column holds event types rather than IDs."""


class SeriesReason(enum.StrEnum):
    """The reason why a delivery started a new series of attempts, such as a replay or a new job ID."""

    FIRST = "first"
    NEW_ID = "new_id"
    COUNTED_ANEW = "counted_anew"
    REPLAYED = "replayed"


@dataclass(frozen=True, slots=True)
class AttemptSeries:
    """One job's series of attempts under a single retry budget, numbered from 1."""

    job: str
    opened: SeriesReason
    entries: tuple[LogEntry, ...]
    attempts: int
    highest: int
    """The highest number that the queue gave an attempt, or 0."""
    allowed: int | None
    """The attempt limit, if the log states one."""
    failed_at: int | None
    """When an attempt first failed."""
    delivered_at: int | None

    @property
    def at(self) -> int:
        """Time of the first entry."""
        return self.entries[0].at

    @property
    def ended_at(self) -> int:
        """Time of the last entry."""
        return self.entries[-1].at

    def first(self, field: str) -> str:
        """Return the first non-empty value of a field among the entries."""
        return _first_value(self.entries, field)

    def describe_release_change(self, previous: AttemptSeries) -> str:
        """Describe how the release differs from that of an earlier series. Return '' if it is equal or unknown."""
        old, new = previous.first("release"), self.first("release")
        return f"release changed from {old} to {new}" if old and new and old != new else ""


@dataclass(frozen=True, slots=True)
class LoggedDelivery:
    """One event at one destination, which should take effect once."""

    event: str
    destination: str
    budgets: tuple[AttemptSeries, ...]
    """In chronological order."""
    inferred: bool = False
    """Whether the jobs were grouped by heuristics rather than by event ID and destination."""

    @property
    def attempts(self) -> int:
        """Total attempts across all budgets."""
        return sum(budget.attempts for budget in self.budgets)

    @property
    def delivered(self) -> bool:
        """Whether any attempt succeeded."""
        return any(budget.delivered_at is not None for budget in self.budgets)


@dataclass(slots=True)
class _LoggedJob:
    id: str
    event: str
    destination: str
    payload: str
    budgets: list[AttemptSeries]
    key: tuple[str, ...] = ()

    @property
    def at(self) -> int:
        """Time of the job's first log entry. Each of ``budgets`` is one series of attempts."""
        return self.budgets[0].at

    @property
    def ended_at(self) -> int:
        return self.budgets[-1].ended_at

    @property
    def delivered(self) -> bool:
        return any(budget.delivered_at is not None for budget in self.budgets)

    def failed_by(self, at: int) -> bool:
        """Return whether any attempt of the job had failed by the time ``at``."""
        return any(budget.failed_at is not None and budget.failed_at <= at for budget in self.budgets)


def group_deliveries(entries: Iterable[LogEntry]) -> tuple[list[LoggedDelivery], bool]:
    """Group a queue's logged jobs into deliveries, each of which is one piece of work with all its retries.

    Also return whether the log's event column was ignored because it holds event types rather than IDs.
    """
    jobs = sorted(_build_jobs(entries), key=lambda job: job.at)
    has_event_types = _events_are_types(jobs)
    jobs_by_id = {(job.id, job.destination): job for job in jobs}
    groups: dict[tuple[str, ...], list[_LoggedJob]] = defaultdict(list)
    for job in jobs:
        if has_event_types:
            job.event = ""
        parent = jobs_by_id.get((job.budgets[0].first("replay_of"), job.destination))
        job.key = parent.key if parent is not None and _is_retry_of(job, parent) else _grouping_key(job)
        groups[job.key].append(job)
    delivery_groups: list[list[_LoggedJob]] = []
    for (kind, *_), group in groups.items():
        # Jobs that share only a payload may be unrelated, so they stay together only if they look like retries.
        is_one_delivery = (
            kind != "payload" or len(group) == 1 or _is_retry_chain(_runs_after_last_success(group), overlapping=True)
        )
        delivery_groups += [group] if is_one_delivery else [[job] for job in group]
    return [_build_delivery(group) for group in _merge_groups(delivery_groups)], has_event_types


def _merge_groups(groups: Iterable[list[_LoggedJob]]) -> Iterator[list[_LoggedJob]]:
    """Merge groups of jobs that appear to be the same work, enqueued again under a new ID after each failure.

    Candidates have the same destination and payload. Timestamps and random parts of their IDs are ignored.
    """
    families: dict[tuple[str, ...], list[list[_LoggedJob]]] = defaultdict(list)
    for group in groups:
        job = group[0]
        id_stem, variable_parts = stem_key(job.event or job.id, job.at)
        # The stem is the ID with those parts masked. It must name one object: "order-42-*", but not "send-mail-*".
        if not (variable_parts and is_specific(id_stem)):
            id_stem = "" if variable_parts and job.payload else job.event
        if id_stem or job.payload:
            families[id_stem, job.destination, job.payload].append(group)
        else:
            yield group
    for (id_stem, _, payload), family in families.items():
        jobs = sorted((job for group in family for job in group), key=lambda job: job.at)
        if _is_retry_chain(jobs if id_stem else _runs_after_last_success(jobs), overlapping=bool(payload)):
            yield jobs
        else:
            yield from family


def _grouping_key(job: _LoggedJob) -> tuple[str, ...]:
    """Return the key that groups jobs into a delivery. Only event and destination together are conclusive."""
    if job.event and job.destination:
        return "event", job.event, job.destination
    if job.payload:
        return "payload", job.destination, job.payload
    return "job", job.id, job.destination


def _events_are_types(jobs: Sequence[_LoggedJob]) -> bool:
    """Return whether the event column holds types (``order.paid``) rather than IDs (``order-42``)."""
    # An ID should succeed once per destination. With enough data, many successes per value indicate a type.
    succeeded = [(job.event, job.destination) for job in jobs if job.event and job.delivered]
    return len(succeeded) >= 4 * _MIN_JOBS_PER_TYPE and len(succeeded) >= _MIN_JOBS_PER_TYPE * len(set(succeeded))


def _is_retry_of(job: _LoggedJob, parent: _LoggedJob) -> bool:
    """Return whether a job retries its parent. A task may also start other tasks, or itself after succeeding."""
    return job is not parent and job.payload == parent.payload and not parent.delivered


def _runs_after_last_success(jobs: Sequence[_LoggedJob]) -> Sequence[_LoggedJob]:
    """Drop a recurring task's runs up to its last success, because those failures were an outage and not a loop.

    A task recurs if it runs again after succeeding or at a fixed interval, unless its failed runs enqueue it.
    """
    successes = [index for index, job in enumerate(jobs) if job.delivered]
    pairs = list(itertools.pairwise(jobs))
    if not successes or not pairs or any(_enqueued_by_failure(job, previous_job) for previous_job, job in pairs):
        return jobs
    gaps = [job.at - previous_job.at for previous_job, job in pairs]
    interval = statistics.median(gaps)
    recurs = successes[0] < len(jobs) - 1 or all(abs(gap - interval) <= _JITTER * interval for gap in gaps)
    return jobs[successes[-1] + 1 :] if recurs else jobs


def _enqueued_by_failure(job: _LoggedJob, parent: _LoggedJob) -> bool:
    """Return whether ``parent`` enqueued ``job`` and failed. The new job often arrives before the failure is logged."""
    return job.budgets[0].first("replay_of") == parent.id and not parent.delivered and parent.failed_by(parent.ended_at)


def _is_retry_chain(jobs: Sequence[_LoggedJob], overlapping: bool) -> bool:
    """Return whether the jobs form a chain of retries: at least half follow a job that failed and never succeeded.

    With ``overlapping``, a job counts even if it began before the last log entry of the failed job.
    """
    by_id = {job.id: job for job in jobs}
    successions = sum(
        _enqueued_by_failure(job, by_id.get(job.budgets[0].first("replay_of"), previous_job))
        or (
            not previous_job.delivered
            and previous_job.failed_by(job.at)
            and (overlapping or previous_job.ended_at <= job.at)
        )
        for previous_job, job in itertools.pairwise(jobs)
    )
    return successions >= MIN_SUCCESSIONS and 2 * successions >= len(jobs) - 1


def _build_delivery(jobs: Sequence[_LoggedJob]) -> LoggedDelivery:
    """Combine jobs that did the same work into one delivery, noting why each series of attempts started."""
    budgets = sorted((budget for job in jobs for budget in job.budgets), key=lambda budget: budget.at)
    job_ids = {job.id for job in jobs}
    labeled_budgets = [budgets[0]]
    for budget in budgets[1:]:
        start_reason = budget.opened
        if start_reason is SeriesReason.FIRST:
            is_replay = budget.first("replay_of") in job_ids
            start_reason = SeriesReason.REPLAYED if is_replay else SeriesReason.NEW_ID
        labeled_budgets.append(replace(budget, opened=start_reason))
    event = next((job.event for job in jobs if job.event), "")
    destination = next((job.destination for job in jobs if job.destination), "")
    is_certain = {job.key for job in jobs} == {("event", event, destination)}
    return LoggedDelivery(event, destination, tuple(labeled_budgets), inferred=not is_certain)


def _build_jobs(entries: Iterable[LogEntry]) -> Iterator[_LoggedJob]:
    """Group log entries by job ID and destination, and split each job into its series of attempts."""
    by_id: dict[str, list[LogEntry]] = defaultdict(list)
    for entry in sorted(entries, key=lambda entry: entry.at):
        by_id[entry.job].append(entry)
    for job_id, job_entries in by_id.items():
        # One message to several destinations has one ID and a budget at each.
        destinations = list(dict.fromkeys(entry.destination for entry in job_entries if entry.destination)) or [""]
        for destination in destinations:
            has_several = len(destinations) > 1
            target_entries = [
                entry for entry in dict.fromkeys(job_entries) if not has_several or entry.destination == destination
            ]
            budgets = [_build_budget(run, opened) for run, opened in _split_at_restarts(target_entries)]
            event, payload = _first_value(target_entries, "event"), _first_value(target_entries, "payload")
            yield _LoggedJob(job_id, event, destination, payload, budgets)


def _first_value(entries: Iterable[LogEntry], field: str) -> str:
    return next((value for entry in entries if (value := getattr(entry, field))), "")


def _split_at_restarts(entries: Sequence[LogEntry]) -> Iterator[tuple[list[LogEntry], SeriesReason]]:
    """Split a job's entries wherever the attempt count restarts. Yield each part with the reason."""
    run: list[LogEntry] = []
    start_reason = SeriesReason.FIRST
    first_seen_at: dict[tuple[LogStep, int], int] = {}
    highest_attempt = highest_at = 0
    for entry in entries:
        attempt = entry.attempt or 0
        restart_reason = None
        if run and entry.step is LogStep.ENQUEUED and entry.replay_of == entry.job:
            # BullMQ requeues an ordinary retry the same way, but then logs no end for the attempt.
            restart_reason = SeriesReason.REPLAYED if run[-1].step is not LogStep.STARTED else None
        elif 0 < attempt < highest_attempt and entry.step is not LogStep.ENQUEUED:
            # A lower number is a restart unless it is a duplicated log line or is only late because of clock skew.
            earlier_at = first_seen_at.get((entry.step, attempt), entry.at)
            if entry.at - earlier_at >= SECOND or entry.at - highest_at >= _LATE_US:
                restart_reason = SeriesReason.COUNTED_ANEW
        if restart_reason is not None:
            yield run, start_reason
            run, start_reason, first_seen_at, highest_attempt = [], restart_reason, {}, 0
        run.append(entry)
        if attempt:
            first_seen_at.setdefault((entry.step, attempt), entry.at)
            if attempt >= highest_attempt:
                highest_attempt, highest_at = attempt, entry.at
    yield run, start_reason


def _build_budget(run: Sequence[LogEntry], start_reason: SeriesReason) -> AttemptSeries:
    """Summarize the log entries of one series of attempts under a single retry budget."""
    starts = sum(entry.step is LogStep.STARTED for entry in run)
    failures = [entry.at for entry in run if entry.step is LogStep.FAILED]
    successes = [entry.at for entry in run if entry.step is LogStep.DELIVERED]
    highest_attempt = max((entry.attempt or 0 for entry in run), default=0)
    if not failures and highest_attempt > 1:  # earlier attempts must have failed, even if they are not logged
        failures = [next(entry.at for entry in run if (entry.attempt or 0) > 1)]
    return AttemptSeries(
        job=run[0].job,
        opened=start_reason,
        entries=tuple(run),
        attempts=max(starts, len(failures) + len(successes), highest_attempt),
        highest=highest_attempt,
        allowed=max((entry.max_attempts for entry in run if entry.max_attempts), default=None),
        failed_at=failures[0] if failures else None,
        delivered_at=successes[0] if successes else None,
    )
