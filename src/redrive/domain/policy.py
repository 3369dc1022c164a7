"""Retry policies: attempt limits, age limits and exponential backoff.

Callers pass in the random number ``u`` in [0, 1) that is used for jitter.
"""

from __future__ import annotations

import enum
import hashlib
import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, fields, replace
from datetime import timedelta
from typing import Any, Final, Self
from warnings import warn

from redrive.domain.units import DAY as DAY
from redrive.domain.units import HOUR as HOUR
from redrive.domain.units import MINUTE as MINUTE
from redrive.domain.units import SECOND as SECOND
from redrive.domain.units import TEN_YEARS, Microseconds, UnitWarning, looks_like_seconds
from redrive.domain.values import duration_us
from redrive.errors import ConfigError, InvalidInput

MAX_ATTEMPTS: Final = 1000
DURATION_FIELDS: Final = ("max_age", "base", "cap", "floor", "retry_after_cap")
_EXPONENT_LIMIT: Final = 1000


class Jitter(enum.StrEnum):
    """How retry delays are randomized."""

    FULL = "full"
    """A uniformly random delay between zero and the full backoff."""
    EQUAL = "equal"
    """A uniformly random delay between half the backoff and the full backoff."""
    NONE = "none"
    """Exactly the backoff, with no randomness."""


class OnUnknown(enum.StrEnum):
    """The action to take after an attempt that may or may not have taken effect, such as a timeout."""

    RETRY = "retry"
    """Retry. Use this if the handler is idempotent or the receiver deduplicates by delivery ID."""
    HOLD = "hold"
    """Dead-letter the delivery with the cause ``ambiguous``, for manual review."""
    CONFIRM = "confirm"
    """Call a confirm function, and retry only if the earlier attempt did not take effect."""


class _DefaultAttempts(int):
    """Marks a ``max_attempts`` that the caller omitted. The mark survives ``dataclasses.replace``."""


_DEFAULT_ATTEMPTS: Final = _DefaultAttempts(24)


class _Arguments:
    """Remembers whether the caller passed ``on_unknown``. That is not a field, so it is neither stored nor compared."""

    __slots__ = ("_sets_on_unknown",)
    _sets_on_unknown: bool

    def __new__(cls, *args: Any, **kwargs: Any) -> Self:
        policy = super().__new__(cls)
        is_passed = "on_unknown" in kwargs or len(args) > 8  # it is the ninth
        is_copied = len(kwargs) == 10 and kwargs.get("on_unknown") is OnUnknown.RETRY  # by dataclasses.replace
        object.__setattr__(policy, "_sets_on_unknown", is_passed and not is_copied)
        return policy


@dataclass(frozen=True, slots=True, init=False)
class Policy(_Arguments):
    """A retry policy with exponential backoff. The defaults are those for jobs.

    The delay after attempt n is ``min(base * factor ** (n - 1), cap)``, with jitter, kept between ``floor`` and
    ``cap``.

    Give durations as strings or timedeltas: ``Policy(max_age="1d", base="10s")``. They are stored as microseconds, and
    integers are read as microseconds. An integer that looks like seconds, such as ``base=10`` or ``max_age=3600``,
    triggers a warning, because it would exhaust the retry budget almost at once.

    Args:
        max_attempts: Maximum attempts including the first, from 1 to 1,000. Responses of 429, or 503 with Retry-After,
            count only with ``count_throttled``. Otherwise only ``max_age`` limits them. If the policy of a single
            job omits it, the handler's applies.
        max_age: Time limit, measured from enqueuing or, for a delayed job, from its due time. Defaults to 2 days.
        base: Delay after the first attempt, before jitter. Defaults to 1 second.
        factor: Multiplier for each further delay, from 1 to 1,000.
        cap: Maximum backoff. Defaults to 3 hours.
        floor: Minimum backoff. Defaults to 0.
        jitter: ``equal``, ``full`` or ``none``. See :class:`Jitter`.
        retry_after_cap: Longest Retry-After to honour, which may exceed ``cap``. Defaults to 1 day.
        on_unknown: ``retry``, ``hold`` or ``confirm``. See :class:`OnUnknown`. If the policy of a single job omits it,
            the handler's applies.
        count_throttled: Count throttled requests against ``max_attempts``, which makes it a hard cap on requests.

    Raises:
        ConfigError: A value is invalid or conflicts with another.
    """

    max_attempts: int
    max_age: int
    base: int
    factor: float
    cap: int
    floor: int
    jitter: Jitter
    retry_after_cap: int
    on_unknown: OnUnknown
    count_throttled: bool

    def __init__(
        self,
        max_attempts: int = _DEFAULT_ATTEMPTS,
        max_age: int | timedelta | str = 2 * DAY,
        base: int | timedelta | str = SECOND,
        factor: float = 2.0,
        cap: int | timedelta | str = 3 * HOUR,
        floor: int | timedelta | str = 0,
        jitter: Jitter | str = Jitter.EQUAL,
        retry_after_cap: int | timedelta | str = DAY,
        on_unknown: OnUnknown | str = OnUnknown.RETRY,
        count_throttled: bool = False,
    ) -> None:
        set_field = object.__setattr__  # the dataclass is frozen
        set_field(self, "max_attempts", max_attempts)
        set_field(self, "max_age", _parse_duration(max_age, "max_age"))
        set_field(self, "base", _parse_duration(base, "base"))
        set_field(self, "factor", factor)
        set_field(self, "cap", _parse_duration(cap, "cap"))
        set_field(self, "floor", _parse_duration(floor, "floor"))
        set_field(self, "jitter", jitter)
        set_field(self, "retry_after_cap", _parse_duration(retry_after_cap, "retry_after_cap"))
        set_field(self, "on_unknown", on_unknown)
        set_field(self, "count_throttled", count_throttled)
        self._validate()

    def _validate(self) -> None:
        if isinstance(self.max_attempts, bool) or not isinstance(self.max_attempts, int):
            type_name = type(self.max_attempts).__name__
            raise ConfigError(f"policy max_attempts must be an integer, not {type_name}", param="max_attempts")
        if not isinstance(self.count_throttled, bool):
            raise ConfigError("policy count_throttled must be true or false", param="count_throttled")
        for name, enum_type in (("jitter", Jitter), ("on_unknown", OnUnknown)):
            try:
                object.__setattr__(self, name, enum_type(getattr(self, name)))
            except ValueError:
                raise ConfigError(
                    f"policy {name} must be one of {', '.join(member.value for member in enum_type)}", param=name
                ) from None
        if not 1 <= self.max_attempts <= MAX_ATTEMPTS:
            raise ConfigError(f"policy max_attempts must be 1 to {MAX_ATTEMPTS}", param="max_attempts")
        if not 1 <= self.max_age <= TEN_YEARS:
            raise ConfigError("policy max_age must be more than zero and at most ten years", param="max_age")
        if not 0 <= self.floor <= self.cap <= TEN_YEARS:
            raise ConfigError("policy needs 0 <= floor <= cap <= ten years", param="cap")
        if not 0 <= self.base <= TEN_YEARS:
            raise ConfigError("policy base must be 0 to ten years", param="base")
        if not 0 <= self.retry_after_cap <= TEN_YEARS:
            raise ConfigError("policy retry_after_cap must be 0 to ten years", param="retry_after_cap")
        if isinstance(self.factor, bool) or not isinstance(self.factor, int | float):
            raise ConfigError(f"policy factor must be a number, not {type(self.factor).__name__}", param="factor")
        if not 1.0 <= self.factor <= 1000.0:
            raise ConfigError("policy factor must be 1 to 1000", param="factor")
        # 2 and 2.0 must serialize identically, so that equal policies have the same version.
        object.__setattr__(self, "factor", float(self.factor))

    def max_delay(self, attempt: int) -> int:
        """Return the capped backoff after ``attempt`` (1, 2, ...) in microseconds, before jitter.

        The exponent is capped first, since ``2.0 ** 1024`` overflows. The power uses integer thousandths of ``factor``
        to avoid rounding errors.
        """
        factor_milli = round(self.factor * 1000)
        if factor_milli == 1000 or not 0 < self.base < self.cap:
            return min(self.base, self.cap)
        exponent = max(attempt - 1, 0)
        if exponent > _EXPONENT_LIMIT:
            return self.cap
        product: int = self.base * factor_milli**exponent // 1000**exponent
        return min(product, self.cap)

    def delay(self, attempt: int, u: float, retry_after: int | None = None) -> int:
        """Return the microseconds to wait after a failed attempt.

        Args:
            attempt: Number of the failed attempt, starting at 1.
            u: Random number in [0, 1), for jitter.
            retry_after: Requested delay in microseconds, capped at ``retry_after_cap``. It can only lengthen the
                backoff. Unless jitter is ``none``, a random fraction of the backoff is added to it, so that throttled
                deliveries do not all retry at once.
        """
        max_backoff = self.max_delay(attempt)
        if not 0.0 <= u <= 1.0:
            u = 1.0 if u > 1.0 else 0.0  # NaN becomes 0
        spread = int(max_backoff * u)
        if self.jitter is Jitter.FULL:
            backoff = spread
        elif self.jitter is Jitter.EQUAL:
            backoff = max_backoff // 2 + int((max_backoff - max_backoff // 2) * u)
        else:
            backoff = int(max_backoff)
            spread = 0
        if not self.floor <= backoff <= self.cap:
            backoff = int(min(max(backoff, self.floor), self.cap))
        if retry_after is None:
            return backoff
        return max(backoff, min(max(retry_after, 0), self.retry_after_cap) + spread)

    def spec(self) -> str:
        """Return the policy as canonical JSON, which the ledger stores and :attr:`version` hashes."""
        values = asdict(self)
        if not self.count_throttled:
            del values["count_throttled"]  # keeps existing versions unchanged and readable by older releases
        return json.dumps(values, sort_keys=True, separators=(",", ":"))

    @property
    def version(self) -> int:
        """A 63-bit number derived from the policy's contents: equal policies have equal versions."""
        return int.from_bytes(hashlib.sha256(self.spec().encode()).digest()[:8], "big") >> 1

    @staticmethod
    def from_spec(text: str) -> Policy:
        """Load a policy from the output of :meth:`spec`.

        Raises :class:`~redrive.errors.ConfigError` for invalid text or unknown fields, rather than ignoring them.
        """
        try:
            values: dict[str, Any] = json.loads(text, parse_int=Microseconds)
            return Policy(**values)
        except ValueError as exc:
            raise ConfigError("a stored policy is not valid JSON") from exc
        except TypeError as exc:
            raise ConfigError("a stored policy has fields that this version does not support") from exc


def inherited_fields(policy: Policy) -> list[str]:
    """Return the omitted fields that one job's policy takes from the handler. Defaults could repeat its effect."""
    names = ["max_attempts"] if isinstance(policy.max_attempts, _DefaultAttempts) else []
    return [*names, "on_unknown"] if policy.on_unknown is OnUnknown.RETRY and not policy._sets_on_unknown else names


def _parse_duration(value: object, name: str) -> int:
    """Convert a policy duration to microseconds."""
    if isinstance(value, timedelta | str):
        try:
            return duration_us(value, name)
        except InvalidInput as exc:
            raise ConfigError(f"policy {exc.message}", param=name, hint=exc.hint) from None
    if isinstance(value, bool) or not isinstance(value, int):
        hint = f'for example {name}="5m" or {name}=timedelta(minutes=5)'
        raise ConfigError(
            f"policy {name} must be text or a timedelta, not {type(value).__name__}", param=name, hint=hint
        )
    if looks_like_seconds(value):
        suggestion = f'write {name}="{value}s" for seconds, or "{value}us" for microseconds'
        warn(f"policy {name}={value} is {value} microseconds: {suggestion}", UnitWarning, stacklevel=3)
    return Microseconds(value)  # copies of this policy do not warn again


def policy_from_table(table: object, base: Policy) -> Policy:
    """Return ``base`` with the values of a configuration table, where numbers are seconds. Also accepts a policy."""
    if isinstance(table, Policy):
        return table
    names = [field.name for field in fields(Policy)]
    if not isinstance(table, Mapping) or not table.keys() <= set(names):
        raise InvalidInput(f"policy must be a table with any of: {', '.join(names)}")
    durations = {name: duration_us(table[name], name) for name in table.keys() & set(DURATION_FIELDS)}
    return replace(base, **{**table, **durations})


JOBS: Final = Policy(max_attempts=int(_DEFAULT_ATTEMPTS))  # a job that is given this policy does not inherit the limit
"""Default for Python jobs: 24 attempts, the last of them 16 to 32 hours after the first."""

WEBHOOKS: Final = Policy(
    max_attempts=24,
    max_age=7 * DAY,
    base=5 * SECOND,
    factor=4.0,
    cap=8 * HOUR,
    jitter=Jitter.EQUAL,
    floor=SECOND,
)
"""Default for webhooks: 24 attempts over 2.8 to 5.6 days, which covers a weekend outage."""
