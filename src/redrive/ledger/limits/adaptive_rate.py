"""Adaptive rate limits for destinations that return 429 without Retry-After.

The rate is derived from the requests that succeed and, like every rate limit, applies across all workers. A limit set
by an operator or the configuration takes precedence, and an inherited one applies in addition. All functions run
in the caller's transaction.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Final, NamedTuple

from redrive.domain.handlers import WEBHOOK
from redrive.domain.limits import Gate, GateKind, Limit, Rate, next_adaptive_rate
from redrive.domain.worker_report import DestinationTally
from redrive.ledger.limits import limit_scopes
from redrive.ledger.limits.stored_scopes import limit_params
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

STEP_US: Final = 900_000
"""Minimum interval between changes to an adaptive rate, regardless of the number of workers."""
QUIET_US: Final = 60_000_000
"""Idle time after which a destination's adaptive rate limit is removed."""
_MIN_INTERNAL_RATE: Final = Rate(1, per_us=1_000_000)


class RateChange(NamedTuple):
    """A new adaptive rate for a limit scope. A ``rate`` of None removes the limit."""

    rate: Rate | None
    is_new: bool


def is_adaptive(tx: Tx, scope: Gate) -> bool:
    """Return whether the scope has an adaptive rate limit."""
    row = limit_scopes.load_row(tx, scope)
    return row is not None and row.origin == limit_scopes.ADAPTIVE


def compute_changes(
    tx: Tx, now: int, tallies: Sequence[DestinationTally], internal: Collection[str] = ()
) -> dict[Gate, RateChange]:
    """Compute adaptive rate limits from a worker's counts of successful and throttled (429) requests by destination.

    A throttled destination or credential gets a rate unless it already has limits (an ``origin``). An existing rate is
    adjusted at most every ``STEP_US``, and removed after ``QUIET_US`` without an adjustment. The rate of an
    ``internal`` destination stays high enough to notice its recovery.
    """
    current_rates = {
        Gate(GateKind(kind), name): (Rate(tokens, per_us=per_us), changed_at)
        for kind, name, tokens, per_us, changed_at in tx.rows(sql("limit_scopes_paced"))
    }
    counts_by_scope: dict[Gate, list[int]] = {}
    internal_scopes = set()
    # Look up the scope only of destinations that may have a rate, so that the other destinations cost no query.
    rate_limited_names = {limit_scope.name for limit_scope in current_rates}
    if any(limit_scope.kind is GateKind.CREDENTIAL for limit_scope in current_rates):
        rate_limited_names |= {
            name for name, scope in tx.rows(sql("destination_credentials")) if scope in rate_limited_names
        }
    for tally in tallies:
        if tally.throttled or tally.destination in rate_limited_names:
            limit_scope = limit_scopes.throttling_scope(tx, WEBHOOK, tally.destination)
            if tally.destination in internal:
                internal_scopes.add(limit_scope)
            counts = counts_by_scope.setdefault(limit_scope, [0, 0])
            counts[0] += tally.succeeded
            counts[1] += tally.throttled
    rate_changes: dict[Gate, RateChange] = {}
    for limit_scope, (succeeded, throttled) in counts_by_scope.items():
        if limit_scope in current_rates:
            rate, changed_at = current_rates[limit_scope]
            if now >= changed_at + STEP_US and (succeeded or throttled):
                new_rate = next_adaptive_rate(rate, succeeded, throttled)
                if new_rate and limit_scope in internal_scopes:
                    new_rate = max(new_rate, _MIN_INTERNAL_RATE, key=lambda other: other.per_second)
                rate_changes[limit_scope] = RateChange(new_rate, is_new=False)
        elif throttled and ((row := limit_scopes.load_row(tx, limit_scope)) is None or row.origin is None):
            rate_changes[limit_scope] = RateChange(next_adaptive_rate(None, succeeded, throttled), is_new=True)
    return rate_changes | {
        limit_scope: RateChange(None, is_new=False)
        for limit_scope, (_, changed_at) in current_rates.items()
        if now >= changed_at + QUIET_US
    }


def apply(tx: Tx, now: int, changed: Mapping[Gate, RateChange]) -> None:
    """Store new adaptive rate limits. If there are several, the caller must have locked their limit scopes' rows."""
    for scope, (rate, is_new) in changed.items():
        origin, changed_at = (None, None) if rate is None else (limit_scopes.ADAPTIVE, now)
        tx.rows(sql("limit_scope_set"), limit_params(scope, Limit(rate), origin, None, changed_at))
        if is_new and rate is not None:
            limit_scopes.record_event(tx, now, scope, "slowed", f"rate limited (429): {rate}")
