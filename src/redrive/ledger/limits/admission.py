"""Queue depth limits: rejecting or flagging enqueues, and estimating when to retry.

A tenant, destination or handler can have a limit (``gate.max_waiting``). All its waiting deliveries count, whether due,
scheduled or held. For a destination, only deliveries with the same handler and tenant as the new one count. Depending
on ``gate.when_full``, an enqueue over the limit is accepted and flagged, or the whole call is rejected and only a
counter is updated.

Events held for a customer's disabled endpoint count only towards that endpoint's own limit, so that one customer cannot
fill a queue that others share.

``postgres/functions/admission.sql`` implements the same rules, because clients in any language can enqueue in SQL.
"""

import json
import math
from typing import Final

from redrive.domain.delivery import DepthLimitRejection
from redrive.domain.limits import FOREVER, Gate, GateKind
from redrive.errors import TooMuchWaiting
from redrive.ledger.times import format_iso

OVER_CEILING: Final = "over_ceiling"
"""History entry kind and counter name for deliveries accepted above a queue depth limit."""
CALLERS_PATH: Final = "connection"
"""``WriteRequest.path`` for enqueues in the application's transaction.

It may roll back, so rejections are counted outside.
"""
ENGINES_PATH: Final = "engine"
"""``WriteRequest.path`` for internally generated work, which is exempt from queue depth limits.

An internal event may be reporting the backlog itself, and one tenant's full queue must not block a global sweep.
"""
MAX_COUNTED_VERSIONS: Final = 8
"""Number of a handler's envelope versions that count towards its queue depth: the one enqueued and seven before it."""
WINDOW_US: Final = 180_000_000
"""Period over which throughput is measured to estimate when a full queue will have capacity."""
DEFAULT_RETRY_AFTER_US: Final = 5_000_000
"""Suggested retry delay if throughput is unknown. Every worker polls at least once in this time."""
MAX_RETRY_AFTER_US: Final = 3_600_000_000


def versions_of(envelope_version: int) -> range:
    """Return the payload versions whose deliveries are counted together with this one for a queue depth limit."""
    return range(max(1, envelope_version - MAX_COUNTED_VERSIONS + 1), envelope_version + 1)


def estimate_retry_after_us(leaving: int, done: int | None, span_us: int) -> int:
    """Estimate the microseconds needed to process ``leaving`` deliveries at a rate of ``done`` per ``span_us``."""
    if not done or done <= 0:
        return DEFAULT_RETRY_AFTER_US
    return max(1_000_000, min(MAX_RETRY_AFTER_US, math.ceil(leaving * max(span_us, 1_000_000) / done)))


def describe_rejection(
    scope: Gate,
    called: str,
    ceiling: int,
    waiting: int,
    needed: int,
    now: int,
    closed: int,
    done: int | None,
    span_us: int,
) -> DepthLimitRejection:
    """Describe an enqueue that a queue depth limit rejected, and estimate when to retry it.

    ``scope`` is the limited tenant, destination or handler, and ``called`` is its display name. It allows ``ceiling``
    waiting deliveries, and the enqueue would add ``needed``. ``closed`` is the time until which it is paused or
    blocked, or 0. ``done`` is the number of deliveries processed in the last ``span_us``.
    """
    if needed > ceiling:
        return DepthLimitRejection(scope, ceiling, waiting, needed, None, called)
    wait_us = estimate_retry_after_us(waiting + needed - ceiling, None if closed == FOREVER else done, span_us)
    if now < closed < FOREVER:
        wait_us = min(MAX_RETRY_AFTER_US, max(wait_us, closed - now))
        return DepthLimitRejection(scope, ceiling, waiting, needed, wait_us, called, closed)
    return DepthLimitRejection(scope, ceiling, waiting, needed, wait_us, called, None, bool(done) and closed != FOREVER)


def flag_reason(scope: Gate, called: str, ceiling: int, waiting: int) -> str:
    """Format the reason stored with a delivery accepted above a queue depth limit. Counting stops at the limit.

    ``scope`` is the limited tenant, destination or handler, and ``called`` is its display name.
    """
    count_text = f"more than {ceiling}" if waiting > ceiling else str(waiting)
    return f"{scope.kind.label} {called}: {count_text} waiting, limit {ceiling}"


def scope_from_flag(reason: str) -> str:
    """Extract the limit scope, such as ``tenant acme``, from a :func:`flag_reason` string."""
    return reason.rpartition(": ")[0]


def parse_rejection(info: str | None) -> DepthLimitRejection | None:
    """Parse the JSON that PostgreSQL returns for a rejected enqueue."""
    if info is None:
        return None
    details = json.loads(info)
    scope = Gate(GateKind(details["kind"]), details["name"])
    numbers = (details["ceiling"], details["waiting"], details["needed"], details["room_us"])
    return DepthLimitRejection(scope, *numbers, details["called"], details["opens_at"], details["measured"])


def queue_full_error(refusal: DepthLimitRejection, done: str) -> TooMuchWaiting:
    """Build the error for a full queue. ``done`` is the verb for the hint: ``enqueued`` or ``published``."""
    scope, ceiling, waiting, needed, wait_us = refusal[:5]
    count_text = f"more than {ceiling:,}" if waiting > ceiling else f"{waiting:,}"
    noun = "delivery waiting" if count_text == "1" else "deliveries waiting"
    batch_note = "" if needed == 1 else f", and this call would add {needed:,}"
    text = (
        f"queue depth limit reached for {scope.kind.label} {refusal.called}: "
        f"{count_text} {noun} (limit {ceiling:,}){batch_note}"
    )
    if wait_us is None:
        hint = f"nothing was {done}; the batch alone exceeds the limit, so split it"
        return TooMuchWaiting(text, retry_after_s=None, param=scope.kind.label, hint=hint)
    seconds = wait_us / 1e6
    delay_text = f"{math.ceil(seconds):,} s"
    if refusal.opens_at is not None:
        retry_hint = (
            f"deliveries are paused or blocked until {format_iso(refusal.opens_at)[:19]}Z: try again after that"
        )
    elif refusal.measured:
        retry_hint = f"capacity is expected in about {delay_text}: try again then"
    else:
        retry_hint = f"the drain rate is not known; try again in {delay_text}"
    return TooMuchWaiting(text, retry_after_s=seconds, param=scope.kind.label, hint=f"nothing was {done}; {retry_hint}")
