"""Size limits, rate limits and approval rules for replays."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from typing import Any, Final, Self
from warnings import warn

from redrive.domain.actor import Role
from redrive.domain.gates import Rate
from redrive.domain.units import HOUR, MINUTE, UnitWarning, looks_like_seconds
from redrive.domain.values import duration_us
from redrive.errors import ConfigError, InvalidInput


def is_same_person(one: str, other: str) -> bool:
    """Return whether two actors have the same user name, such as ``ann@laptop`` and ``Ann@bastion``."""
    return one.partition("@")[0].lower() == other.partition("@")[0].lower()


@dataclass(frozen=True, slots=True)
class Ceiling:
    """The maximum size and rate of a replay for one role."""

    deliveries: int
    rate: Rate

    def tightened_by(self, other: Ceiling) -> Ceiling:
        """Return the smaller size and the slower rate of the two limits."""
        slower = max(other.rate, self.rate, key=lambda rate: rate.interval_ns)
        return Ceiling(min(self.deliveries, other.deliveries), slower)


@dataclass(frozen=True, slots=True)
class RecoveryRules:
    """Limits and approval rules for replaying dead letters.

    Attributes:
        approve_over: Plans with more deliveries need a second person's approval. None turns approval off.
        proof_for: Dead-letter causes, such as ``permanent``, that can be replayed only if the ledger shows a change
            since the failure. For other causes, a stated reason is enough.
        good_for: Microseconds until a plan expires. Defaults to 2 hours.
        operator: Maximum size and rate for operators. Defaults to 5,000 deliveries at 10/s.
        approver: Maximum size and rate for approvers. Defaults to 100,000 deliveries at 100/s.
        approve_discard_over: Discards of more dead letters need a second person's approval. Defaults to None (never).
    """

    approve_over: int | None = 1000
    proof_for: frozenset[str] = frozenset()
    good_for: int = 2 * HOUR
    operator: Ceiling = field(default=Ceiling(5000, Rate(10, 1_000_000)))
    approver: Ceiling = field(default=Ceiling(100_000, Rate(100, 1_000_000)))
    approve_discard_over: int | None = None

    def __post_init__(self) -> None:
        if looks_like_seconds(self.good_for):
            meant = f'for seconds, write RecoveryRules.parse({{"good_for": "{self.good_for}s"}})'
            warn(f"good_for={self.good_for} is {self.good_for} microseconds: {meant}", UnitWarning, stacklevel=3)

    @classmethod
    def parse(cls, raw: RecoveryRules | Mapping[str, Any]) -> Self:
        """Parse settings such as ``{"approve_over": 500, "operator": {"deliveries": 1000, "rate": "5/s"}}``.

        Raises :class:`ConfigError` for an unknown or invalid setting.
        """
        if isinstance(raw, cls):
            return raw
        if not isinstance(raw, Mapping):
            raise ConfigError(
                "recovery must be a table, for example [recovery] with approve_over = 500", param="recovery"
            )
        known = [each.name for each in fields(cls)]
        given: dict[str, Any] = {}
        for name, value in raw.items():
            if name not in known:
                raise ConfigError(
                    f"recovery has no setting {name!r}; valid settings: {', '.join(known)}", param="recovery"
                )
            try:
                given[name] = _READERS[name](value)
            except (InvalidInput, TypeError, ValueError, KeyError) as exc:
                problem = exc.message if isinstance(exc, InvalidInput) else f"{name} must be {_WANTED[name]}"
                raise ConfigError(f"recovery: {problem}", param="recovery") from None
        return cls(**given)

    def __str__(self) -> str:
        alone = "any number" if self.approve_over is None else f"{self.approve_over:,}"
        roles = ", ".join(
            f"an {name} {most.deliveries:,} at {most.rate}"
            for name, most in (("operator", self.operator), ("approver", self.approver))
        )
        proof = f"; proof for {', '.join(sorted(self.proof_for))}" if self.proof_for else ""
        if self.approve_discard_over is not None:
            proof += f"; approval to discard more than {self.approve_discard_over:,}"
        return f"{alone} without approval; at most {roles}{proof}; plans are good for {self.good_for // MINUTE} min"

    def tightened_by(self, other: RecoveryRules) -> RecoveryRules:
        """Return the stricter value of each rule."""
        return RecoveryRules(
            approve_over=_lowest(self.approve_over, other.approve_over),
            approve_discard_over=_lowest(self.approve_discard_over, other.approve_discard_over),
            proof_for=self.proof_for | other.proof_for,
            good_for=min(self.good_for, other.good_for),
            operator=self.operator.tightened_by(other.operator),
            approver=self.approver.tightened_by(other.approver),
        )

    def needs_second(self, count: int) -> bool:
        """Return whether a plan of ``count`` deliveries needs a second person's approval."""
        return self.approve_over is not None and count > self.approve_over

    def ceiling(self, role: Role) -> Ceiling | None:
        """Return the role's replay limits, or None if it is unlimited."""
        return self.approver if role is Role.APPROVER else None if role is Role.ADMIN else self.operator


def _lowest(*thresholds: int | None) -> int | None:
    return min((threshold for threshold in thresholds if threshold is not None), default=None)


def _threshold(value: Any) -> int | None:
    return None if value == "never" else _whole(value)


def _whole(value: Any) -> int:
    if isinstance(value, bool) or not isinstance(value, int) or value < 0:
        raise ValueError
    return value


def _ceiling(value: Any) -> Ceiling:
    if set(value) != {"deliveries", "rate"}:
        raise ValueError
    return Ceiling(_whole(value["deliveries"]), Rate.parse(value["rate"]))


_READERS: Final[Mapping[str, Any]] = {
    "approve_over": _threshold,
    "approve_discard_over": _threshold,
    "proof_for": lambda value: frozenset([value] if isinstance(value, str) else map(str, value)),
    "good_for": lambda value: duration_us(value, "good_for"),
    "operator": _ceiling,
    "approver": _ceiling,
}
_WANTED: Final = {
    "approve_over": 'a number of deliveries, or "never"',
    "approve_discard_over": 'a number of dead letters, or "never"',
    "proof_for": 'a list of dead-letter causes, for example ["permanent"]',
    "good_for": 'a duration, for example "2h"',
    "operator": 'a table, for example { deliveries = 5000, rate = "10/s" }',
    "approver": 'a table, for example { deliveries = 5000, rate = "10/s" }',
}
