"""Retry policies: attempt limits, age limits and exponential backoff.

Callers pass in the random number ``u`` in [0, 1) that is used for jitter.
"""

import enum
import hashlib
import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, fields, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Self

from redrive.domain.units import Microseconds, duration_text
from redrive.domain.values import Duration, duration_us, duration_with_unit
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


@dataclass(frozen=True, slots=True, init=False)
class Policy:
    """Changes to a retry policy with exponential backoff. A field that you omit is None, and is inherited.

    A call's policy overlays its task's, which overlays the application's ``task_defaults`` and then the defaults below.
    A destination's policy overlays the defaults for webhooks.

    The delay after attempt n is ``min(base * factor ** (n - 1), cap)``, with jitter, kept between ``floor`` and
    ``cap``. Durations are strings or timedeltas, as in ``Policy(max_age="1d", base="10s")``.

    Args:
        max_attempts: Maximum attempts including the first, from 1 to 1,000. Defaults to 24. Responses of 429, or 503
            with Retry-After, count only with ``count_throttled``. Otherwise only ``max_age`` limits them.
        max_age: Time limit, measured from enqueuing or, for a delayed job, from its due time. Defaults to 2 days.
        base: Delay after the first attempt, before jitter. Defaults to 1 second.
        factor: Multiplier for each further delay, from 1 to 1,000. Defaults to 2.
        cap: Maximum backoff. Defaults to 3 hours.
        floor: Minimum backoff. Defaults to 0.
        jitter: ``equal`` (the default), ``full`` or ``none``. See :class:`Jitter`.
        retry_after_cap: Longest Retry-After to honour, which may exceed ``cap``. Defaults to 1 day.
        on_unknown: ``retry`` (the default), ``hold`` or ``confirm``. See :class:`OnUnknown`.
        count_throttled: Count throttled requests against ``max_attempts``, which makes it a hard cap on requests. Off
            by default.

    Raises:
        ConfigError: A value is invalid or conflicts with another, or a duration is a number without a unit.
    """

    max_attempts: int | None
    max_age: Microseconds | None
    base: Microseconds | None
    factor: float | None
    cap: Microseconds | None
    floor: Microseconds | None
    jitter: Jitter | None
    retry_after_cap: Microseconds | None
    on_unknown: OnUnknown | None
    count_throttled: bool | None

    def __init__(
        self,
        max_attempts: int | None = None,
        max_age: Duration | None = None,
        base: Duration | None = None,
        factor: float | None = None,
        cap: Duration | None = None,
        floor: Duration | None = None,
        jitter: Jitter | str | None = None,
        retry_after_cap: Duration | None = None,
        on_unknown: OnUnknown | str | None = None,
        count_throttled: bool | None = None,
    ) -> None:
        values = (max_attempts, max_age, base, factor, cap, floor, jitter, retry_after_cap, on_unknown, count_throttled)
        for (name, read), value in zip(_READERS.items(), values, strict=True):
            object.__setattr__(self, name, None if value is None else read(value, name))  # the dataclass is frozen
        self._validate()

    def _validate(self) -> None:
        if self.max_age == 0:
            raise ConfigError("policy max_age must be more than zero", param="max_age")
        if self.floor is not None and self.cap is not None and self.floor > self.cap:
            raise ConfigError(
                f"policy floor ({duration_text(self.floor)}) must not be more than cap ({duration_text(self.cap)})",
                param="cap",
                hint="set both floor and cap, because an omitted field is inherited",
            )

    def overlay(self, changes: Policy) -> Self:
        """Return this policy with the fields that ``changes`` sets. Raises ``ConfigError`` if they conflict."""
        return type(self)(**given_fields(self) | given_fields(changes))


class ResolvedPolicy(Policy):
    """A :class:`Policy` in which every field has a value, as the ledger stores it. Durations are in microseconds."""

    __slots__ = ()

    max_attempts: int
    max_age: Microseconds
    base: Microseconds
    factor: float
    cap: Microseconds
    floor: Microseconds
    jitter: Jitter
    retry_after_cap: Microseconds
    on_unknown: OnUnknown
    count_throttled: bool

    def _validate(self) -> None:
        if omitted := omitted_fields(self):
            raise ConfigError(f"policy must set {', '.join(omitted)}", param=omitted[0])
        super()._validate()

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
        values = {field.name: getattr(self, field.name) for field in fields(self)}  # asdict is several times slower
        if not self.count_throttled:
            del values["count_throttled"]  # keeps the versions of stored policies unchanged
        return json.dumps(values, sort_keys=True, separators=(",", ":"))

    @property
    def version(self) -> int:
        """A 63-bit number derived from the policy's contents: equal policies have equal versions."""
        return int.from_bytes(hashlib.sha256(self.spec().encode()).digest()[:8], "big") >> 1

    @staticmethod
    def from_spec(text: str) -> ResolvedPolicy:
        """Load a policy from the output of :meth:`spec`.

        Raises :class:`~redrive.errors.ConfigError` for invalid text or unknown fields, rather than ignoring them.
        """
        try:
            values: dict[str, Any] = {"count_throttled": False, **json.loads(text, parse_int=Microseconds)}
            return ResolvedPolicy(**values)
        except ValueError as exc:
            raise ConfigError("a stored policy is not valid JSON") from exc
        except TypeError as exc:
            raise ConfigError("a stored policy has fields that this version does not support") from exc


if TYPE_CHECKING:

    class PolicyField:
        """Tells type checkers that a dataclass field accepts any policy, and holds the resolved one."""

        def __get__(self, instance: object, owner: object) -> ResolvedPolicy: ...
        def __set__(self, instance: object, value: Policy) -> None: ...

else:
    PolicyField = Policy


def given_fields(policy: Policy) -> dict[str, Any]:
    """Return the fields that a policy sets, by name."""
    return {name: value for name in _READERS if (value := getattr(policy, name)) is not None}


def omitted_fields(policy: Policy) -> list[str]:
    """Return the names of the fields that a policy inherits."""
    return [name for name in _READERS if getattr(policy, name) is None]


def policy_table(policy: Policy) -> dict[str, Any]:
    """Return the fields that a policy sets as requests and configuration tables take them, with durations as text."""
    fields = given_fields(policy)
    return {name: duration_text(value) if name in DURATION_FIELDS else value for name, value in fields.items()}


def policy_from_table(table: object, base: ResolvedPolicy) -> ResolvedPolicy:
    """Overlay ``base`` with a policy, or with a configuration table, where numbers are seconds."""
    if isinstance(table, Policy):
        return base.overlay(table)
    if not isinstance(table, Mapping) or not table.keys() <= _READERS.keys():
        raise InvalidInput(f"policy must be a table with any of: {', '.join(_READERS)}")
    durations = {name: duration_us(table[name], name) for name in table.keys() & set(DURATION_FIELDS)}
    return replace(base, **{**table, **durations})


def _read_attempts(value: object, name: str) -> int:
    if isinstance(value, bool) or not isinstance(value, int):
        raise ConfigError(f"policy {name} must be an integer, not {type(value).__name__}", param=name)
    if not 1 <= value <= MAX_ATTEMPTS:
        raise ConfigError(f"policy {name} must be 1 to {MAX_ATTEMPTS}", param=name)
    return int(value)


def _read_duration(value: object, name: str) -> Microseconds:
    try:
        return duration_with_unit(value, name)
    except InvalidInput as exc:
        raise ConfigError(f"policy {exc.message}", param=name, hint=exc.hint) from None


def _read_factor(value: object, name: str) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise ConfigError(f"policy {name} must be a number, not {type(value).__name__}", param=name)
    if not 1 <= value <= 1000:
        raise ConfigError(f"policy {name} must be 1 to 1000", param=name)
    return float(value)  # 2 and 2.0 must serialize identically, so that equal policies have the same version


def _read_choice(choices: type[enum.StrEnum], value: Any, name: str) -> enum.StrEnum:
    try:
        return choices(value)
    except ValueError:
        raise ConfigError(f"policy {name} must be one of {', '.join(choices)}", param=name) from None


def _read_flag(value: object, name: str) -> bool:
    if not isinstance(value, bool):
        raise ConfigError(f"policy {name} must be true or false", param=name)
    return value


_READERS: Final[Mapping[str, Callable[[Any, str], object]]] = {
    "max_attempts": _read_attempts,
    "max_age": _read_duration,
    "base": _read_duration,
    "factor": _read_factor,
    "cap": _read_duration,
    "floor": _read_duration,
    "jitter": partial(_read_choice, Jitter),
    "retry_after_cap": _read_duration,
    "on_unknown": partial(_read_choice, OnUnknown),
    "count_throttled": _read_flag,
}
"""The function that validates each field, in the order of the arguments of :class:`Policy`."""

JOBS: Final = ResolvedPolicy(
    max_attempts=24,
    max_age="2d",
    base="1s",
    factor=2,
    cap="3h",
    floor="0s",
    jitter=Jitter.EQUAL,
    retry_after_cap="1d",
    on_unknown=OnUnknown.RETRY,
    count_throttled=False,
)
"""Default for Python jobs: 24 attempts, the last of them 16 to 32 hours after the first."""

WEBHOOKS: Final = JOBS.overlay(Policy(max_age="7d", base="5s", factor=4, cap="8h", floor="1s"))
"""Default for webhooks: 24 attempts over 2.8 to 5.6 days, which covers a weekend outage."""
