"""Messages that compare load with maximum throughput, name the bottleneck and suggest remedies."""

import math
from typing import Final

from redrive.domain.fairness import Bottleneck
from redrive.ledger.records import format_span
from redrive.ledger.stats.load import Load

_HEADROOM: Final = 1.25
"""Headroom factor for suggested limits, so that the backlog also drains."""


def rate_text(per_second: float) -> str:
    """Format a rate compactly: ``12/s``, ``0.25/s``, ``3.5/min``."""
    if per_second >= 0.1 or per_second == 0:
        return f"{per_second:.3g}/s" if per_second < 1000 else f"{per_second:,.0f}/s"
    return f"{per_second * 60:.3g}/min"


def describe_capacity(load: Load) -> str:
    """Describe maximum throughput and its bottleneck: ``capacity is 5/s (rate limit of tenant acme)``."""
    if load.bound == Bottleneck.NO_WORKER:
        return "capacity is zero (no running worker has the handler)"
    if load.per_second is None:
        return "capacity is not known yet (no comparable attempt has finished recently)"
    capacity_text = f"capacity is {rate_text(load.per_second)}"
    duration_text = "" if load.attempt_us is None else f", {format_span(load.attempt_us)} per attempt"
    if load.bound == Bottleneck.RATE:
        return f"{capacity_text} ({'rate limit' if load.rate_of == load.whose else f'rate limit of {load.rate_of}'})"
    if load.bound == Bottleneck.CONCURRENCY:
        scope_text = "" if load.concurrency_of == load.whose else f" for {load.concurrency_of}"
        return f"{capacity_text} (max concurrency {load.concurrency}{scope_text}{duration_text})"
    return f"{capacity_text} ({load.slots:,} slots{duration_text})"


def describe_drain_time(load: Load) -> str:
    """Describe how long the backlog will take to drain."""
    if not load.waiting.count:
        return "no backlog"
    if load.per_second is None:
        return "the time to drain the backlog is not known"
    if load.drain_us is None:
        return "the backlog never drains at this load"
    # If the count is a lower bound, so is the time. Times of 10 s or more are rounded down to whole seconds.
    drain_us = load.drain_us if load.drain_us < 10_000_000 else load.drain_us - load.drain_us % 1_000_000
    return f"the backlog drains in {'at least' if load.waiting.more else 'about'} {format_span(drain_us)}"


def _suggested_rate(per_second: float) -> str:
    """Return a rate for ``redrive limit set`` that covers ``per_second`` plus headroom."""
    target_rate = per_second * _HEADROOM
    for unit, seconds in (("s", 1), ("min", 60), ("h", 3600)):
        if target_rate * seconds >= 1:
            return f"{math.ceil(target_rate * seconds)}/{unit}"
    return "1/h"


def remedies(load: Load) -> tuple[str, str, str]:
    """Return three remedies for overload: limit queue depth, add capacity, allow longer waits."""
    slots_needed = math.ceil(load.offered_per_second * (load.attempt_us or 0) / 1e6 * _HEADROOM)
    capacity_command = f"redrive worker --slots {max(1, slots_needed - load.slots)}"
    if load.uses_webhook_slots:
        capacity_command = "start another redrive worker, or raise --webhook-slots and ulimit -n"
    if load.bound == Bottleneck.RATE:
        capacity_command = f"redrive limit set {load.permit_at} --rate {_suggested_rate(load.offered_per_second)}"
    elif load.bound == Bottleneck.CONCURRENCY:
        capacity_command = (
            f"redrive limit set {load.permit_at} --concurrency {max(slots_needed, (load.concurrency or 0) + 1)}"
        )
    return (
        f"limit the queue depth (redrive limit set {load.admit_at} --max-waiting {max(1, load.waiting.count)})",
        f"add capacity ({capacity_command})",
        "allow longer waits (increase max_age)",
    )


def format_remedies(load: Load) -> str:
    """Join the three remedies into one line."""
    return "{}, {}, or {}".format(*remedies(load))


def describe_overload(load: Load) -> str:
    """Describe a sustained overload: arrival rate, capacity and backlog."""
    breakdown = (
        "" if load.attempts_each == 1 else f" ({rate_text(load.arrivals_per_second)} x {load.attempts_each:.3g})"
    )
    arrivals_text = f"{rate_text(load.offered_per_second)} arrive for {load.whose}{breakdown}"
    return f"overloaded: {arrivals_text}, {describe_capacity(load)}; the backlog of {load.waiting} will not drain"
