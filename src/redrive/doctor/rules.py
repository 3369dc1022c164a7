"""Pure rules that detect problems with a delivery or destination, with evidence and advice."""

from __future__ import annotations

import enum
import itertools
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from redrive.doctor.history import AttemptSeries, LoggedDelivery, SeriesReason
from redrive.doctor.keys import difference
from redrive.domain.units import SECOND

UNSTATED: Final = 26
"""Attempt limit assumed if the log shows none. This is Sidekiq's default, the largest among common queues."""
EXCESS: Final = 5
"""Minimum number of excess attempts to report, because brokers occasionally deliver twice."""
MANY: Final = 5
"""Minimum number of deliveries for a finding about a destination."""
_SHOWN: Final = 2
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
    Rule.STUCK_PLAN: "inspect the plan with redrive plan show, then approve, resume, end or recreate it",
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


def limit_of(delivery: LoggedDelivery) -> int:
    """Return a delivery's maximum attempts: the limit stated in the log, or else the highest attempt number seen."""
    stated = max((budget.allowed or 0 for budget in delivery.budgets), default=0)
    return stated or max(budget.highest for budget in delivery.budgets) or UNSTATED


def findings_of(delivery: LoggedDelivery) -> tuple[DoctorFinding, ...]:
    """Apply the per-delivery rules."""
    return tuple(
        DoctorFinding(rule, evidence) for rule, look in _OF_ONE.items() if (evidence := look(delivery)) is not None
    )


def _attempts_rise(delivery: LoggedDelivery) -> str | None:
    limit = limit_of(delivery)
    replays = sum(budget.opened is SeriesReason.REPLAYED for budget in delivery.budgets)
    permitted = limit * (1 + replays)
    if delivery.attempts < max(2 * permitted, permitted + EXCESS):
        return None
    return f"{delivery.attempts:,} attempts for one delivery, but the limit is {limit:,}"


def _no_limit(delivery: LoggedDelivery) -> str | None:
    attempts = max((budget.highest for budget in delivery.budgets if budget.allowed is None), default=0)
    return f"one ID reached attempt {attempts:,}, and the log shows no attempt limit" if attempts > UNSTATED else None


def _several_ids(delivery: LoggedDelivery) -> str | None:
    opening = [one for one in delivery.budgets if one.opened in (SeriesReason.FIRST, SeriesReason.NEW_ID)]
    producers = {budget.first("producer") for budget in opening}
    if len(opening) < 2 or len(opening) == len(producers):
        return None  # one ID per producer is reported as TWO_PRODUCERS
    events = [budget.first("event") for budget in opening]
    minted = events if len(set(events)) > 1 else [budget.job for budget in opening]
    named = [(name, budget.at) for name, budget in zip(minted, opening, strict=True)]
    differ = difference(named)
    what = f", which differ in {differ}" if differ else ""
    one = "what looks like one" if delivery.inferred else "one"
    return f"{len(opening):,} IDs for {one} event and destination{what}: {some([name for name, _ in named])}"


def _count_fell(delivery: LoggedDelivery) -> str | None:
    falls = [
        (before, budget)
        for before, budget in itertools.pairwise(delivery.budgets)
        if budget.opened is SeriesReason.COUNTED_ANEW
    ]
    if not falls:
        return None
    before, after = falls[0]
    old, new = before.first("release"), after.first("release")
    deploy = f", when the release changed from {old} to {new}" if old and new and old != new else ""
    times = "" if len(falls) == 1 else f"{len(falls)} times, first "
    number = next(entry.attempt for entry in after.entries if entry.attempt)
    return f"the attempt number fell {times}from {before.highest} to {number} at {clock(after.at)}{deploy}"


def _two_producers(delivery: LoggedDelivery) -> str | None:
    opening = [one for one in delivery.budgets if one.opened in (SeriesReason.FIRST, SeriesReason.NEW_ID)]
    producers = list(dict.fromkeys(name for budget in opening if (name := budget.first("producer"))))
    return f"{len(producers)} producers enqueued it: {some(producers)}" if len(producers) > 1 else None


def _replay_of_replay(delivery: LoggedDelivery) -> str | None:
    replays = [budget for budget in delivery.budgets if budget.opened is SeriesReason.REPLAYED]
    return f"replayed {len(replays)} times, the last at {clock(replays[-1].at)}" if len(replays) > 1 else None


def _age_too_short(delivery: LoggedDelivery) -> str | None:
    late = [
        entry
        for budget in delivery.budgets
        for entry in budget.entries
        if entry.retry_at is not None and entry.expires_at is not None and entry.retry_at >= entry.expires_at
    ]
    over = late[0].expires_at if late else None
    return None if over is None else f"it reached its maximum age at {clock(over)}, before the next retry was due"


_OF_ONE: Final[dict[Rule, Callable[[LoggedDelivery], str | None]]] = {
    Rule.ATTEMPTS_RISE: _attempts_rise,
    Rule.NO_LIMIT: _no_limit,
    Rule.SEVERAL_IDS: _several_ids,
    Rule.COUNT_FELL: _count_fell,
    Rule.TWO_PRODUCERS: _two_producers,
    Rule.REPLAY_OF_REPLAY: _replay_of_replay,
    Rule.AGE_TOO_SHORT: _age_too_short,
}


def findings_of_destinations(
    deliveries: Sequence[LoggedDelivery],
) -> Iterator[tuple[list[LoggedDelivery], DoctorFinding]]:
    """Apply the per-destination rules. Yield each finding with the affected deliveries."""
    by_destination: dict[str, list[LoggedDelivery]] = defaultdict(list)
    for delivery in deliveries:
        by_destination[delivery.destination].append(delivery)
    shows = shows_successes(deliveries)
    for own in by_destination.values():
        retried = [delivery for delivery in own if delivery.attempts > 1]
        saved = [delivery for delivery in retried if delivery.delivered]
        if shows and not saved:
            spent = [delivery for delivery in retried if _is_over(delivery, own)]
            if len(spent) >= MANY:
                retries = sum(delivery.attempts - 1 for delivery in spent)
                evidence = f"none of {len(spent):,} deliveries that were retried succeeded, after {retries:,} retries"
                yield spent, DoctorFinding(Rule.NEVER_SUCCEEDS, evidence)
        last = [
            one for one in saved if (allowed := one.budgets[-1].allowed) and 2 < allowed <= one.budgets[-1].attempts
        ]
        if len(last) >= MANY and 2 * len(last) >= len(saved):
            evidence = f"{len(last):,} of {len(saved):,} retried deliveries succeeded on the last attempt allowed"
            yield last, DoctorFinding(Rule.ONLY_JUST, evidence)
    yield from _double_schedules(deliveries)


def shows_successes(deliveries: Iterable[LoggedDelivery]) -> bool:
    """Return whether any retry succeeded. If none did, the log may be a dead-letter export that omits successes."""
    return any(delivery.delivered and delivery.attempts > 1 for delivery in deliveries)


def _is_over(delivery: LoggedDelivery, others: Iterable[LoggedDelivery]) -> bool:
    """Return whether retries have ended: the budget is spent, or the job has been idle far beyond its delays."""
    last = delivery.budgets[-1]
    if last.allowed is not None:
        return last.attempts >= last.allowed
    tries = [entry.at for entry in last.entries if entry.attempt or entry.step != "enqueued"]
    end = max(other.budgets[-1].ended_at for other in others)
    return end - tries[-1] > 4 * (tries[-1] - tries[0])


def _double_schedules(deliveries: Sequence[LoggedDelivery]) -> Iterator[tuple[list[LoggedDelivery], DoctorFinding]]:
    """Detect duplicate schedulers: jobs without an event ID that arrive in pairs from two producers."""
    by_work: dict[tuple[str, str], list[AttemptSeries]] = defaultdict(list)
    whole: dict[int, LoggedDelivery] = {}
    for delivery in deliveries:
        first = delivery.budgets[0]
        if not delivery.event and len(delivery.budgets) == 1 and first.first("producer"):
            by_work[delivery.destination, first.first("payload")].append(first)
            whole[id(first)] = delivery
    for runs in by_work.values():
        runs.sort(key=lambda budget: budget.at)
        pairs = [
            (one, two)
            for number, (one, two) in enumerate(itertools.pairwise(runs))
            if one.first("producer") != two.first("producer")
            and two.at - one.at <= TWINS_US
            and (number == 0 or one.at - runs[number - 1].at >= APART_US)
            and (number + 2 >= len(runs) or runs[number + 2].at - two.at >= APART_US)
        ]
        if len(pairs) >= 3 and 10 * len(pairs) >= 4 * len(runs):
            producers = list(dict.fromkeys(one.first("producer") for pair in pairs for one in pair))
            evidence = f"{len(pairs):,} of its runs were enqueued twice at once, by {some(producers)}"
            yield [whole[id(one)] for pair in pairs for one in pair], DoctorFinding(Rule.TWO_PRODUCERS, evidence)


def clock(us: int) -> str:
    """Format Unix microseconds as a UTC time, to the second."""
    return datetime.fromtimestamp(us // SECOND, UTC).strftime("%Y-%m-%d %H:%M:%SZ")


def some(names: Sequence[str]) -> str:
    """Join the first few names and append a count of the rest."""
    return ", ".join(names[:_SHOWN]) + (f" and {len(names) - _SHOWN:,} more" if len(names) > _SHOWN else "")
