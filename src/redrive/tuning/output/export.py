"""Writes a history as a simulation scenario. It contains only counts, shares, durations and retry settings."""

import json
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from redrive.domain.breaker import BreakerRules
from redrive.domain.policy import MAX_ATTEMPTS
from redrive.domain.units import DAY, MINUTE, SECOND, duration_text
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.tuning.estimates.history import FailedDelivery, RetryResult, Totals
from redrive.tuning.estimates.recovery import EXHAUSTED
from redrive.tuning.output.change import assignments
from redrive.tuning.output.finding import TuningFinding

MAX_DELIVERIES: Final = 100_000
"""A scenario covers this many of the newest deliveries, so that it runs in seconds."""
_MAX_ENTRIES: Final = 200
_MIN_OUTAGE_FAILURES: Final = 10
"""This many deliveries that fail without a success between them are an outage."""
_HEADER: Final = """\
# Written by redrive policy tune. Results for other policies are counterfactual: they assume the same failures.
# Add a [workers] table with your fleet's count and slots. The default is one worker with 100 slots.
description = "Arrivals and failures measured in a ledger."
"""


def scenario_text(finding: TuningFinding, breaker: BreakerRules, limits: LimitView | None) -> str:
    """Return a scenario that compares the current policy with the recommended one, if there is one."""
    history, policy = finding.recovery.history, finding.recovery.policy
    arrivals = sorted(history.arrivals)[-MAX_DELIVERIES:]
    start, timelines = arrivals[0], history.timelines.values()
    recent_failures = (
        failure for timeline in timelines for failure in timeline.failures() if failure.first_at >= start
    )
    successes = sorted(at for timeline in timelines for at in timeline.successes if at >= start)
    outages, background = _outage_tables(recent_failures, successes, start)
    latency = min(max(history.totals.executing_us // max(history.totals.attempts, 1), 1), DAY)
    policies = {"current": policy}
    if finding.advice.recommendation is not None and finding.new_max_attempts is not None:
        policies["recommended"] = finding.advice.recommendation.applied_to(policy)
    tables = [
        _HEADER,
        *("\n".join([f"[policies.{name}]", *assignments(named_policy), ""]) for name, named_policy in policies.items()),
        _format_table(
            "[destination]", latency_us=latency, timeout_us=max(history.totals.longest_attempt_us, latency) + SECOND
        ),
        _format_table(
            "[breaker]",
            enabled=breaker.enabled and any(history.timelines),
            share=breaker.share,
            volume=breaker.volume,
            window_us=breaker.window_us,
            open_for_us=breaker.open_us,
            open_at_most_us=breaker.open_most_us,
        ),
    ]
    if limits is not None:
        rate = {"rate": str(limits.rate), "burst": limits.burst} if limits.rate else {}
        tables.append(_format_table("[limits]", **rate, concurrency=limits.concurrency))
    return "\n".join(
        [*tables, *_failure_tables(background, len(arrivals), history.totals), *outages, *_arrival_tables(arrivals)]
    )


def _format_table(heading: str, **values: object) -> str:
    """Format a TOML table. Keys that end in ``_us`` become durations, and None is omitted."""
    lines = [heading]
    for key, value in values.items():
        if key.endswith("_us") and isinstance(value, int):
            lines.append(f'{key.removesuffix("_us")} = "{duration_text(value)}"')
        elif value is not None:
            lines.append(f"{key} = {json.dumps(value)}")
    return "\n".join(lines) + "\n"


def _arrival_tables(times: Sequence[int]) -> Iterator[str]:
    """Yield one ``[[arrivals]]`` TOML table for each time bucket that contains arrivals."""
    width = ((times[-1] - times[0]) // (_MAX_ENTRIES * MINUTE) + 1) * MINUTE
    periods = defaultdict[int, list[int]](list)
    for at in times:
        periods[(at - times[0]) // width].append(_whole_seconds(at - times[0]))
    for period in periods.values():
        yield _format_table("[[arrivals]]", count=len(period), at_us=period[0], over_us=period[-1] - period[0])


def _whole_seconds(us: int) -> int:
    return us - us % SECOND


def _outage_tables(
    failures: Iterable[FailedDelivery], successes: Sequence[int], start: int
) -> tuple[list[str], list[FailedDelivery]]:
    """Return the tables of the largest outages, and the failures that are not part of them."""
    failure_streaks = defaultdict[int, list[FailedDelivery]](list)
    for failure in failures:
        failure_streaks[bisect_right(successes, failure.first_at)].append(failure)
    outages: dict[int, str] = {}
    other_failures = []
    for next_success, streak in sorted(failure_streaks.items(), key=lambda item: -len(item[1])):
        start_us = _whole_seconds(min(streak_failure.first_at for streak_failure in streak) - start)
        last_failed_at = max(streak_failure.last_failed_at for streak_failure in streak)
        end_us = _whole_seconds(min([last_failed_at + SECOND, *successes[next_success : next_success + 1]]) - start)
        if len(streak) >= _MIN_OUTAGE_FAILURES and end_us - start_us > SECOND and len(outages) < _MAX_ENTRIES:
            response = (
                "timeout" if 2 * sum(streak_failure.unknown for streak_failure in streak) > len(streak) else "error"
            )
            outages[start_us] = _format_table(
                "[[outages]]", at_us=start_us, duration_us=end_us - start_us, response=response
            )
        else:
            other_failures += streak
    return [outages[start_us] for start_us in sorted(outages)], other_failures


def _failure_tables(background: Sequence[FailedDelivery], deliveries: int, totals: Totals) -> Iterator[str]:
    """Yield the TOML tables that describe the failures outside outages (``background``) as fractions.

    ``invalid`` deliveries were rejected permanently. A lost acknowledgement is assumed for an unknown outcome with at
    most two attempts. Other failures are grouped by the number of attempts that failed.
    """
    invalid, lost_acks = deliveries * totals.rejected_first / totals.deliveries, 0
    population = max(deliveries, invalid + len(background))
    counts_by_attempts, durations = Counter[int](), dict[int, int]()
    for failure in background:
        if failure.fate == RetryResult.REJECTED:
            invalid += 1
        elif failure.unknown and failure.attempts <= 2:
            lost_acks += 1
        else:
            failed_attempts = (
                MAX_ATTEMPTS
                if failure.fate in EXHAUSTED
                else failure.attempts - (failure.fate == RetryResult.RECOVERED)
            )
            counts_by_attempts[failed_attempts] += 1
            duration = _whole_seconds(failure.last_failed_at - failure.first_at)
            durations[failed_attempts] = min(durations.get(failed_attempts, duration), duration)
    throttled = _share(totals.throttled_attempts, totals.attempts)
    lost_ack = _share(lost_acks * (1 - throttled), population + lost_acks)
    yield _format_table("[failures]", invalid=_share(invalid, population), throttled=throttled, lost_ack=lost_ack)
    for failed_attempts, count in sorted(counts_by_attempts.items()):
        yield _format_table(
            "[[failures.recovery]]",
            share=_share(count, population),
            attempts=failed_attempts,
            after_us=durations[failed_attempts],
        )


def _share(part: float, total: float) -> float:
    """Divide, rounding down so that shares never add up to more than 1."""
    return int(1e6 * part / max(total, 1)) / 1e6
