"""Limits on claiming due deliveries: rates, concurrency, blocks, pauses and circuit breakers.

A :class:`Gate` is a limit scope. A scope named ``*`` is a *template*, whose limits each tenant or webhook destination
inherits separately.

Rate limits use GCRA (the generic cell rate algorithm, ITU-T I.371), which stores only the time at which the bucket will
be full again. At most ``burst + rate * t`` attempts start in any ``t`` seconds across all workers, because the ledger
updates the bucket when it grants a lease.
"""

import enum
import hashlib
import math
from collections.abc import Iterable
from dataclasses import KW_ONLY, dataclass, field
from typing import Any, Final, NamedTuple

from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.handlers import ALERT_TENANT, WEBHOOK
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.quantities import parse_rate
from redrive.domain.selectors import refuse_missing, without_none
from redrive.domain.units import MINUTE
from redrive.domain.values import check_label, tenant_name
from redrive.errors import InvalidInput

FOREVER: Final = 2**63 - 1
"""End time of an indefinite pause or block."""
MAX_TOKENS: Final = 1_000_000
MAX_CONCURRENCY: Final = 100_000
MAX_WEIGHT: Final = 1000
BURST_S: Final = 0.1
"""Default burst size, in seconds' worth of the rate. The burst is always at least one attempt."""
MAX_JITTER_US: Final = 5_000_000
"""Maximum jitter added to a wait requested by a destination. Jitter is also limited to a tenth of the wait."""
DEFAULT_BLOCK_US: Final = 1_000_000
"""How long to block a destination after a 429 without Retry-After, until it has an adaptive rate limit."""
MAX_ADAPTIVE_RATE: Final = 60_000
"""Attempts per minute above which an adaptive rate limit is removed."""
FULL_WITHIN_US: Final = 366 * 86_400_000_000
"""Maximum time that an empty bucket may take to refill."""
CHUNK_S: Final = 0.05
"""Seconds' worth of tokens that a rate-limited worker waits for, to avoid frequent polling."""
EACH: Final = "*"
"""The name of a template."""
_EVERY_HANDLER: Final[Any] = ...
PAIR_SEPARATOR: Final = "\x1f"
"""Joins a handler's name to a tenant's. Neither can contain a control character."""
_UNCOVERED_TENANTS: Final = (DEFAULT_TENANT, ALERT_TENANT, EACH)
"""The tenants that inherit nothing. A template is already the limit of a tenant that has the same name."""


class GateKind(enum.IntEnum):
    """The kind of scope that a limit applies to. Stored by number."""

    ALL = 0
    HANDLER = 1
    DESTINATION = 2
    TENANT = 3
    CREDENTIAL = 4
    """Destinations that share a credential scope. They are blocked together because they share a receiver's quota."""

    @property
    def label(self) -> str:
        """The lower-case display name."""
        return self.name.lower()


class Breaker(enum.IntEnum):
    """The state of a destination's circuit breaker. Stored by number."""

    CLOSED = 0
    OPEN = 1
    HALF_OPEN = 2

    @property
    def label(self) -> str:
        """The lower-case display name."""
        return self.name.lower()


class WhenFull(enum.IntEnum):
    """Whether an enqueue over the queue depth limit is rejected, or accepted and flagged. Stored by number."""

    REFUSE = 0
    FLAG = 1

    @property
    def label(self) -> str:
        """The lower-case display name."""
        return self.name.lower()


class Gate(NamedTuple):
    """The scope of a limit. ``name`` is a handler, destination, tenant or credential scope, or empty for all.

    Identify a customer's webhook destination by its ID. A name selects a job destination or, if no job has used the
    name, a webhook destination of the ``default`` tenant.

    The name ``*`` limits each tenant, or each webhook destination, separately. :meth:`for_tenant` can also narrow a
    tenant's scope to one handler.
    """

    kind: GateKind
    name: str = ""

    @staticmethod
    def for_tenant(tenant: str | int, *, handler: str = _EVERY_HANDLER) -> Gate:
        """Return the scope of a tenant's deliveries, or of those of one handler. ``tenant`` can be ``*``."""
        if not isinstance(tenant, str):
            tenant = check_label(tenant_name(tenant), "tenant")
        if handler is _EVERY_HANDLER:
            return Gate(GateKind.TENANT, tenant)
        if not handler:
            refuse_missing({"handler": handler})
        return Gate(GateKind.TENANT, f"{handler}{PAIR_SEPARATOR}{tenant}")

    @property
    def handler(self) -> str | None:
        """The handler to which a tenant's scope is narrowed, if any."""
        is_tenant = self.kind is GateKind.TENANT and isinstance(self.name, str)  # operations reject other names
        return self.name.rpartition(PAIR_SEPARATOR)[0] or None if is_tenant else None

    @property
    def subject(self) -> str:
        """The name without :attr:`handler`."""
        return self.name if self.handler is None else self.name.rpartition(PAIR_SEPARATOR)[2]

    @property
    def is_template(self) -> bool:
        """Whether this is a ``*`` scope, from which others inherit."""
        return self.kind in (GateKind.TENANT, GateKind.DESTINATION) and self.subject == EACH

    @property
    def template(self) -> Gate | None:
        """The scope from which this one can inherit. Of the destinations, only those of webhooks do."""
        if self.kind is GateKind.DESTINATION and self.name != EACH:
            return Gate(self.kind, EACH)
        is_covered = self.kind is GateKind.TENANT and self.subject not in _UNCOVERED_TENANTS
        return Gate.for_tenant(EACH, **without_none(handler=self.handler)) if is_covered else None

    def __str__(self) -> str:
        if self.handler is not None:
            return f"handler {self.handler} for tenant {self.subject}"
        return "everything" if self.kind is GateKind.ALL else f"{self.kind.label} {self.name}"


def inheriting_scopes(handler: str, destination: str, tenant: str) -> dict[Gate, Gate]:
    """Map the scopes of a delivery that can inherit limits to their templates, as ``inheriting_scopes`` does."""
    scopes = [Gate.for_tenant(tenant), Gate.for_tenant(tenant, handler=handler)]
    if handler == WEBHOOK:
        scopes.append(Gate(GateKind.DESTINATION, destination))
    return {scope: template for scope in scopes if (template := scope.template)}


class LiteralGate(Gate):
    """A scope exactly as it is stored. Its name is never taken for the name of a webhook destination."""

    __slots__ = ()


@dataclass(frozen=True, slots=True)
class Rate:
    """A rate limit of ``tokens`` attempts per ``per_us`` microseconds."""

    tokens: int
    _: KW_ONLY  # so that a period cannot be given without its unit
    per_us: int

    def __post_init__(self) -> None:
        if not 1 <= self.tokens <= MAX_TOKENS:
            raise InvalidInput(
                f"a rate must allow 1 to {MAX_TOKENS:,} attempts per period", param="rate", hint="for example 10/s"
            )
        if not 1000 <= self.per_us <= 31 * 86_400_000_000:
            raise InvalidInput(
                "the period of a rate must be 1 ms to 31 days", param="rate", hint="for example 10/s or 500/h"
            )

    @property
    def interval_ns(self) -> int:
        """Nanoseconds per token, rounded up so that the rate is never exceeded."""
        return -(-self.per_us * 1000 // self.tokens)

    @property
    def per_second(self) -> float:
        return self.tokens * 1e6 / self.per_us

    @property
    def default_burst(self) -> int:
        """The default burst size: a tenth of a second's worth of attempts, and at least one."""
        return min(MAX_TOKENS, max(1, math.floor(self.per_second * BURST_S)))

    def __str__(self) -> str:
        unit, unit_us = next((unit, unit_us) for unit, unit_us in _UNITS.items() if self.per_us % unit_us == 0)
        count = self.per_us // unit_us
        return f"{self.tokens}/{'' if count == 1 else count}{unit}"

    @classmethod
    def parse(cls, text: str) -> Rate:
        """Parse text such as ``5/s``, ``0.5/s``, ``1000 per day`` or ``30/10s``. Raises :class:`InvalidInput`."""
        tokens, per_us = parse_rate(text)
        return cls(tokens, per_us=per_us)


_UNITS: Final = {"d": 86_400_000_000, "h": 3_600_000_000, "min": 60_000_000, "s": 1_000_000, "ms": 1000, "us": 1}


@dataclass(frozen=True, slots=True)
class Limit:
    """The limits of one scope, such as a handler, destination or tenant.

    A rate, concurrency or ``max_waiting`` of None is inherited from the scope named ``*``, or else is unlimited.
    """

    rate: Rate | None = None
    burst: int | None = None
    concurrency: int | None = None
    weight: int = 1
    max_waiting: int | None = None
    when_full: WhenFull = WhenFull.REFUSE
    exempt: bool = field(default=False, repr=False)  # the representation is part of the digest
    """Whether a named tenant or webhook destination inherits nothing from the scope named ``*``."""

    def __post_init__(self) -> None:
        if not isinstance(self.rate, Rate | None):
            raise InvalidInput(
                'rate must be a Rate, such as Rate.parse("10/s")',
                param="rate",
                hint='limits.set also accepts text, as in rate="10/s"',
            )
        if not isinstance(self.exempt, bool):
            raise InvalidInput("exempt must be true or false", param="exempt")
        if self.burst is not None and self.rate is None:
            raise InvalidInput("burst requires a rate", param="burst", hint="set a rate, or remove burst")
        for name, maximum in (("burst", MAX_TOKENS), ("concurrency", MAX_CONCURRENCY), ("max_waiting", 10**9)):
            value = getattr(self, name)
            if value is not None and (isinstance(value, bool) or not 1 <= value <= maximum):
                hint = "to stop all attempts, use a pause instead" if name == "concurrency" else None
                raise InvalidInput(f"{name} must be 1 to {maximum:,}", param=name, hint=hint)
        if self.rate is not None and (self.burst or 1) * self.rate.interval_ns > FULL_WITHIN_US * 1000:
            hint = "use a smaller burst or a higher rate"
            raise InvalidInput(
                "at this rate, the burst would take more than a year to refill", param="burst", hint=hint
            )
        if self.when_full is not WhenFull.REFUSE and self.max_waiting is None:
            hint = "set max_waiting, or remove when_full"
            raise InvalidInput("when_full requires max_waiting", param="when_full", hint=hint)
        if isinstance(self.weight, bool) or not 1 <= self.weight <= MAX_WEIGHT:
            raise InvalidInput(f"weight must be 1 to {MAX_WEIGHT:,}", param="weight")

    @property
    def empty(self) -> bool:
        """Whether all fields have their default values."""
        return self == Limit()

    @property
    def etag(self) -> str:
        """The version of the limits, for a conditional update."""
        return f'"{self.digest}"'

    @property
    def digest(self) -> str:
        """A hash of the limits, used to detect concurrent updates."""
        return hashlib.sha256((repr(self) + " exempt" * self.exempt).encode()).hexdigest()[:32]

    def inherited_from(self, template: Limit) -> Limit:
        """Return the part of a template that applies to a scope with these limits of its own."""
        if self.exempt:
            return Limit()
        has_rate, has_depth = self.rate is not None, self.max_waiting is not None
        return Limit(
            rate=None if has_rate else template.rate,
            burst=None if has_rate else template.burst,
            concurrency=template.concurrency if self.concurrency is None else None,
            max_waiting=None if has_depth else template.max_waiting,
            when_full=WhenFull.REFUSE if has_depth else template.when_full,
        )

    def stricter(self, other: Limit) -> Limit:
        """Return the stricter value of each field that either limit sets."""
        both = (self, other)
        rates = [(limit.rate, limit.burst or limit.rate.default_burst) for limit in both if limit.rate]
        depths = [(limit.max_waiting, limit.when_full) for limit in both if limit.max_waiting]
        max_waiting, when_full = min(depths, default=(None, WhenFull.REFUSE))
        return Limit(
            rate=max((rate for rate, _ in rates), key=lambda rate: (rate.interval_ns, rate.tokens), default=None),
            burst=min((burst for _, burst in rates), default=None),
            concurrency=min((limit.concurrency for limit in both if limit.concurrency), default=None),
            weight=min((limit.weight for limit in both if limit.weight != 1), default=1),
            max_waiting=max_waiting,
            when_full=when_full,
            exempt=self.exempt and other.exempt,
        )


def blocks_destination(outcome: Outcome) -> bool:
    """Return whether the outcome blocks its destination: a 429, a 503 with Retry-After, or ``Retry(block=True)``."""
    if outcome.kind is not OutcomeKind.RETRYABLE:
        return False
    if outcome.category is Category.HTTP_429:
        return True
    return bool(outcome.retry_after_us) and (outcome.block_destination or outcome.status == 503)


def blocked_until(now: int, wait_us: int, u: float) -> int:
    """Return when to resume sending to a destination that must receive no requests for at least ``wait_us``.

    Jitter from ``u`` in [0, 1) is added, so that workers resume neither early nor all at once.
    """
    return now + wait_us + int(u * min(wait_us // 10, MAX_JITTER_US))


def paused_us(spans: Iterable[tuple[int, int | None]], since: int, until: int) -> int:
    """Return the microseconds of a period that pauses cover, given each pause's start and its end, if it has one."""
    total_us, counted_until = 0, since
    for start, end in sorted((start, until if end is None else min(end, until)) for start, end in spans):
        total_us += max(0, end - max(start, counted_until))
        counted_until = max(counted_until, end)
    return total_us


def next_adaptive_rate(before: Rate | None, succeeded: int, refused: int) -> Rate | None:
    """Return the next adaptive rate limit for a destination that sends 429 without Retry-After, or None to remove it.

    ``succeeded`` and ``refused`` count responses over about a second at the rate ``before``. The initial limit is the
    observed success rate. It then drops by 30% after any 429, and otherwise grows by 25%.
    """
    if before is None:
        return Rate(min(max(1, succeeded), MAX_ADAPTIVE_RATE // 60), per_us=1_000_000)
    current_per_minute = before.per_second * 60
    per_minute = math.floor(current_per_minute * 0.7) if refused else math.ceil(current_per_minute * 1.25)
    if per_minute > MAX_ADAPTIVE_RATE:
        return None
    return (
        Rate(per_minute // 60, per_us=1_000_000)
        if per_minute >= 60 and per_minute % 60 == 0
        else Rate(max(1, per_minute), per_us=MINUTE)
    )


def available_tokens(tat_ns: int, interval_ns: int, burst: int, now_us: int) -> int:
    """Return the number of attempts that a rate limit allows now. Its token bucket is full at ``tat_ns``."""
    now_ns = now_us * 1000
    return max(0, (now_ns + burst * interval_ns - max(tat_ns, now_ns)) // interval_ns)


def spend_tokens(tat_ns: int, interval_ns: int, now_us: int, used: int) -> int:
    """Return the time in nanoseconds at which a rate limit's token bucket is full again after ``used`` attempts.

    Tokens are never refunded.
    """
    now_ns = now_us * 1000
    return (tat_ns if tat_ns > now_ns else now_ns) + used * interval_ns


def refilled_at(tat_ns: int, interval_ns: int, burst: int, wanted: int) -> int:
    """Return the ledger time in microseconds at which ``wanted`` tokens, capped at the burst, are available.

    The rate limit's token bucket gains a token every ``interval_ns`` and is full at ``tat_ns``. The result is rounded
    up.
    """
    spare_tokens = burst - wanted if wanted < burst else 0
    return -((spare_tokens * interval_ns - tat_ns) // 1000)


def token_batch_size(interval_ns: int, burst: int) -> int:
    """Return how many rate limit tokens a throttled worker lets accumulate before it claims more deliveries.

    This is :data:`CHUNK_S` seconds' worth, at least one and at most ``burst``.
    """
    return max(1, min(burst, int(CHUNK_S * 1e9) // interval_ns))
