"""Pure rules that detect problems with a delivery or destination, with evidence and advice."""

import enum
import itertools
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

from redrive.domain.units import SECOND
from redrive.ledger.times import format_utc
from redrive.tuning.doctor.history import AttemptSeries, LoggedDelivery, SeriesReason
from redrive.tuning.doctor.keys import describe_difference

DEFAULT_MAX_ATTEMPTS: Final = 26
"""Attempt limit assumed if the log shows none. This is Sidekiq's default, the largest among common queues."""
MIN_EXCESS_ATTEMPTS: Final = 5
"""Minimum number of excess attempts to report, because brokers occasionally deliver twice."""
MIN_DELIVERIES: Final = 5
"""Minimum number of deliveries for a finding about a destination."""
_MAX_EXAMPLES: Final = 2
TWINS_US: Final = 5 * SECOND
"""Maximum gap between two enqueues that count as a simultaneous pair."""
APART_US: Final = 30 * SECOND
"""Minimum gap between a simultaneous pair and any other enqueue of the same work."""


class Rule(enum.StrEnum):
    """The kinds of finding."""

    ATTEMPTS_RISE = "attempts_rise"
    SEVERAL_IDS = "several_ids"
    COUNT_FELL = "count_fell"
    TWO_PRODUCERS = "two_producers"
    REPLAY_OF_REPLAY = "replay_of_replay"
    AGE_TOO_SHORT = "age_too_short"
    NEVER_SUCCEEDS = "never_succeeds"
    ONLY_JUST = "only_just"
    NO_WORKER = "no_worker"
    STUCK_PLAN = "stuck_plan"
    NO_LIMIT = "no_limit"
    ENQUEUE_LOOP = "enqueue_loop"
    STRANDED_ARCHIVE = "stranded_archive"


ADVICE: Final = {
    Rule.ATTEMPTS_RISE: "fix the cause of the new retry budgets (see below), so that the attempt limit applies",
    Rule.SEVERAL_IDS: "derive the job ID from the event and destination only, so that the queue can deduplicate",
    Rule.COUNT_FELL: "store the attempt count with the job, so that no deploy, restart or timeout resets it",
    Rule.TWO_PRODUCERS: "enqueue from one producer only, or have both use the same job ID",
    Rule.REPLAY_OF_REPLAY: "fix the failure before replaying again, and do not let a failing task enqueue itself",
    Rule.AGE_TOO_SHORT: "raise the maximum age to cover the retry delays, or shorten the delays",
    Rule.NEVER_SUCCEEDS: "do not retry permanent failures, and pause a destination that is down",
    Rule.ONLY_JUST: "spread the retries over a longer period; one more failure would have exhausted them",
    Rule.NO_WORKER: "start a worker that has this handler, or cancel its pending deliveries",
    Rule.STUCK_PLAN: "inspect the plan with redrive show ID, then approve, resume, end or recreate it",
    Rule.STRANDED_ARCHIVE: "run: redrive sweep check",
    Rule.NO_LIMIT: "limit the attempts, for example with max_retries in Celery or maxReceiveCount in SQS",
    Rule.ENQUEUE_LOOP: "raise Retry instead of enqueuing the job again, so that the attempt limit applies",
}
"""Default advice for each rule."""


@dataclass(frozen=True, slots=True)
class DoctorFinding:
    """A detected problem and its evidence."""

    rule: Rule
    evidence: str
    command: str = ""
    """A suggested redrive command, or ''."""

    @property
    def advice(self) -> str:
        """The suggested command, or else the rule's default advice."""
        return self.command or ADVICE[self.rule]


def attempt_limit(delivery: LoggedDelivery) -> int:
    """Return a delivery's maximum attempts: the limit stated in the log, or else the highest attempt number seen."""
    stated_limit = max((budget.allowed or 0 for budget in delivery.budgets), default=0)
    return stated_limit or max(budget.highest for budget in delivery.budgets) or DEFAULT_MAX_ATTEMPTS


def check_delivery(delivery: LoggedDelivery) -> tuple[DoctorFinding, ...]:
    """Apply the per-delivery rules."""
    return tuple(
        DoctorFinding(rule, evidence)
        for rule, check in _DELIVERY_RULES.items()
        if (evidence := check(delivery)) is not None
    )


def _check_attempts_rise(delivery: LoggedDelivery) -> str | None:
    """Report a logged delivery that was attempted far more often than its limit and replays allow."""
    limit = attempt_limit(delivery)
    replays = sum(budget.opened is SeriesReason.REPLAYED for budget in delivery.budgets)
    allowed_attempts = limit * (1 + replays)
    if delivery.attempts < max(2 * allowed_attempts, allowed_attempts + MIN_EXCESS_ATTEMPTS):
        return None
    return f"{delivery.attempts:,} attempts for one delivery, but the limit is {limit:,}"


def _check_no_limit(delivery: LoggedDelivery) -> str | None:
    """Report a job that has no attempt limit in the log and exceeded the default limits of common queues."""
    attempts = max((series.highest for series in delivery.budgets if series.allowed is None), default=0)
    if attempts <= DEFAULT_MAX_ATTEMPTS:
        return None
    return f"one ID reached attempt {attempts:,}, and the log shows no attempt limit"


def _check_several_ids(delivery: LoggedDelivery) -> str | None:
    """Report an event that one producer enqueued under several job IDs, which defeats deduplication."""
    new_budgets = [budget for budget in delivery.budgets if budget.opened in (SeriesReason.FIRST, SeriesReason.NEW_ID)]
    producers = {budget.first("producer") for budget in new_budgets}
    if len(new_budgets) < 2 or len(new_budgets) == len(producers):
        return None  # one ID per producer is reported as TWO_PRODUCERS
    events = [budget.first("event") for budget in new_budgets]
    ids = events if len(set(events)) > 1 else [budget.job for budget in new_budgets]
    dated_ids = [(name, budget.at) for name, budget in zip(ids, new_budgets, strict=True)]
    varying_part = describe_difference(dated_ids)
    difference_text = f", which differ in {varying_part}" if varying_part else ""
    quantifier = "what looks like one" if delivery.inferred else "one"
    return (
        f"{len(new_budgets):,} IDs for {quantifier} event and destination{difference_text}: "
        f"{join_truncated([name for name, _ in dated_ids])}"
    )


def _check_count_reset(delivery: LoggedDelivery) -> str | None:
    """Report a job whose attempt counter restarted in the log, and any deployment that coincided with it."""
    resets = [
        (previous, budget)
        for previous, budget in itertools.pairwise(delivery.budgets)
        if budget.opened is SeriesReason.COUNTED_ANEW
    ]
    if not resets:
        return None
    old_budget, new_budget = resets[0]
    deploy = f", when the {change}" if (change := new_budget.describe_release_change(old_budget)) else ""
    times = "" if len(resets) == 1 else f"{len(resets)} times, first "
    attempt = next(entry.attempt for entry in new_budget.entries if entry.attempt)
    return (
        f"the attempt number fell {times}from {old_budget.highest} to {attempt} at {format_utc(new_budget.at)}{deploy}"
    )


def _check_two_producers(delivery: LoggedDelivery) -> str | None:
    """Report a delivery that several producers enqueued."""
    new_series = [series for series in delivery.budgets if series.opened in (SeriesReason.FIRST, SeriesReason.NEW_ID)]
    producers = list(dict.fromkeys(name for series in new_series if (name := series.first("producer"))))
    return f"{len(producers)} producers enqueued it: {join_truncated(producers)}" if len(producers) > 1 else None


def _check_repeated_replay(delivery: LoggedDelivery) -> str | None:
    """Report a delivery that was replayed more than once."""
    replays = [series for series in delivery.budgets if series.opened is SeriesReason.REPLAYED]
    return f"replayed {len(replays)} times, the last at {format_utc(replays[-1].at)}" if len(replays) > 1 else None


def _check_age_too_short(delivery: LoggedDelivery) -> str | None:
    """Report a delivery whose next retry was scheduled at or after its expiry."""
    for series in delivery.budgets:
        for entry in series.entries:
            if entry.retry_at is not None and entry.expires_at is not None and entry.retry_at >= entry.expires_at:
                return f"it reached its maximum age at {format_utc(entry.expires_at)}, before the next retry was due"
    return None


_DELIVERY_RULES: Final[dict[Rule, Callable[[LoggedDelivery], str | None]]] = {
    Rule.ATTEMPTS_RISE: _check_attempts_rise,
    Rule.NO_LIMIT: _check_no_limit,
    Rule.SEVERAL_IDS: _check_several_ids,
    Rule.COUNT_FELL: _check_count_reset,
    Rule.TWO_PRODUCERS: _check_two_producers,
    Rule.REPLAY_OF_REPLAY: _check_repeated_replay,
    Rule.AGE_TOO_SHORT: _check_age_too_short,
}


def check_destinations(
    deliveries: Sequence[LoggedDelivery],
) -> Iterator[tuple[list[LoggedDelivery], DoctorFinding]]:
    """Apply the per-destination rules. Yield each finding with the affected deliveries."""
    by_destination: dict[str, list[LoggedDelivery]] = defaultdict(list)
    for delivery in deliveries:
        by_destination[delivery.destination].append(delivery)
    has_successes = shows_successes(deliveries)
    for group in by_destination.values():
        retried = [delivery for delivery in group if delivery.attempts > 1]
        recovered = [delivery for delivery in retried if delivery.delivered]
        if has_successes and not recovered:
            exhausted = [delivery for delivery in retried if _retries_ended(delivery, group)]
            if len(exhausted) >= MIN_DELIVERIES:
                retries = sum(delivery.attempts - 1 for delivery in exhausted)
                evidence = (
                    f"none of {len(exhausted):,} deliveries that were retried succeeded, after {retries:,} retries"
                )
                yield exhausted, DoctorFinding(Rule.NEVER_SUCCEEDS, evidence)
        last_attempt_successes = [
            delivery
            for delivery in recovered
            if (allowed := delivery.budgets[-1].allowed) and 2 < allowed <= delivery.budgets[-1].attempts
        ]
        if len(last_attempt_successes) >= MIN_DELIVERIES and 2 * len(last_attempt_successes) >= len(recovered):
            evidence = (
                f"{len(last_attempt_successes):,} of {len(recovered):,} retried "
                "deliveries succeeded on the last attempt allowed"
            )
            yield last_attempt_successes, DoctorFinding(Rule.ONLY_JUST, evidence)
    yield from _find_duplicate_schedulers(deliveries)


def shows_successes(deliveries: Iterable[LoggedDelivery]) -> bool:
    """Return whether any retry succeeded. If none did, the log may be a dead-letter export that omits successes."""
    return any(delivery.delivered and delivery.attempts > 1 for delivery in deliveries)


def _retries_ended(delivery: LoggedDelivery, deliveries: Iterable[LoggedDelivery]) -> bool:
    """Return whether retries have ended: the budget is spent, or the job has been idle far beyond its delays."""
    last_budget = delivery.budgets[-1]
    if last_budget.allowed is not None:
        return last_budget.attempts >= last_budget.allowed
    attempt_times = [entry.at for entry in last_budget.entries if entry.attempt or entry.step != "enqueued"]
    log_end_at = max(peer.budgets[-1].ended_at for peer in deliveries)
    return log_end_at - attempt_times[-1] > 4 * (attempt_times[-1] - attempt_times[0])


def _find_duplicate_schedulers(
    deliveries: Sequence[LoggedDelivery],
) -> Iterator[tuple[list[LoggedDelivery], DoctorFinding]]:
    """Detect duplicate schedulers: jobs without an event ID that arrive in pairs from two producers."""
    by_work: dict[tuple[str, str], list[AttemptSeries]] = defaultdict(list)
    delivery_by_budget: dict[int, LoggedDelivery] = {}
    for delivery in deliveries:
        first_budget = delivery.budgets[0]
        if not delivery.event and len(delivery.budgets) == 1 and first_budget.first("producer"):
            by_work[delivery.destination, first_budget.first("payload")].append(first_budget)
            delivery_by_budget[id(first_budget)] = delivery
    for runs in by_work.values():
        runs.sort(key=lambda budget: budget.at)
        pairs = [pair for pair in find_twins(runs) if pair[0].first("producer") != pair[1].first("producer")]
        if len(pairs) >= 3 and 10 * len(pairs) >= 4 * len(runs):  # at least 80% of the runs are in a pair
            producers = list(dict.fromkeys(run.first("producer") for pair in pairs for run in pair))
            evidence = f"{len(pairs):,} of its runs were enqueued twice at once, by {join_truncated(producers)}"
            yield (
                [delivery_by_budget[id(run)] for pair in pairs for run in pair],
                DoctorFinding(Rule.TWO_PRODUCERS, evidence),
            )


class _Enqueued(Protocol):
    @property
    def at(self) -> int: ...


def find_twins[T: _Enqueued](runs: Sequence[T]) -> Iterator[tuple[T, T]]:
    """Yield the pairs among sorted ``runs`` that were enqueued seconds apart, with no third one nearby."""
    for index, (run, next_run) in enumerate(itertools.pairwise(runs)):
        has_gap_before = index == 0 or run.at - runs[index - 1].at >= APART_US
        has_gap_after = index + 2 == len(runs) or runs[index + 2].at - next_run.at >= APART_US
        if next_run.at - run.at <= TWINS_US and has_gap_before and has_gap_after:
            yield run, next_run


def join_truncated(names: Sequence[str]) -> str:
    """Join the first few names and append a count of the rest."""
    return ", ".join(names[:_MAX_EXAMPLES]) + (
        f" and {len(names) - _MAX_EXAMPLES:,} more" if len(names) > _MAX_EXAMPLES else ""
    )
