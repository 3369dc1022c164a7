"""Size limits, rate limits and approval rules for replays."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final, Self

from redrive.domain.actor import Role
from redrive.domain.limits import Rate
from redrive.domain.options import errors_at, integer_in, option, optional, options_of, read_table
from redrive.domain.units import HOUR, MINUTE, Microseconds
from redrive.domain.values import duration_us, duration_with_unit
from redrive.errors import ConfigError, InvalidInput

type ApprovalThreshold = int | None
"""The largest plan that needs no approval. None stands for ``"never"``."""


def is_same_person(one: str, other: str) -> bool:
    """Return whether two actors have the same user name, such as ``ann@laptop`` and ``Ann@bastion``."""
    return one.partition("@")[0].lower() == other.partition("@")[0].lower()


@dataclass(frozen=True, slots=True)
class ReplayLimit:
    """The maximum size and rate of a replay for one role."""

    deliveries: int
    rate: Rate


def _parse_role_limit(raw: object, name: str) -> ReplayLimit:
    if not isinstance(raw, Mapping) or set(raw) != {"deliveries", "rate"}:
        raise InvalidInput(f'{name} must be a table, for example {{ deliveries = 5000, rate = "10/s" }}')
    return ReplayLimit(integer_in(0)(raw["deliveries"], f"{name}.deliveries"), Rate.parse(raw["rate"]))


def _parse_causes(raw: object, name: str) -> frozenset[str]:
    if not isinstance(raw, Iterable):
        raise InvalidInput(f'{name} must be a list of dead-letter causes, for example ["permanent"]')
    return frozenset([raw] if isinstance(raw, str) else map(str, raw))


_parse_threshold: Final = optional(integer_in(0), "never")


@dataclass(frozen=True, slots=True)
class RecoveryRules:
    """Limits and approval rules for replaying dead letters.

    Durations are in microseconds, and None stands for ``"never"``.
    """

    approve_over: int | None = option(
        1000,
        _parse_threshold,
        'A plan with more deliveries needs a second person\'s approval. ``"never"`` turns approval off.',
    )
    proof_for: frozenset[str] = option(
        frozenset(),
        _parse_causes,
        'Dead-letter causes, such as ``"permanent"``, that can be replayed only if the ledger shows a change since the '
        "failure. For other causes, a stated reason is enough.",
    )
    good_for: int = option(Microseconds(2 * HOUR), duration_us, "Time until a plan expires.", unit="us")
    operator: ReplayLimit = option(  # noqa: RUF009 - declares a field
        ReplayLimit(5000, Rate(10, per_us=1_000_000)),
        _parse_role_limit,
        "Maximum size and rate of a replay for the operator role.",
    )
    approver: ReplayLimit = option(  # noqa: RUF009 - declares a field
        ReplayLimit(100_000, Rate(100, per_us=1_000_000)),
        _parse_role_limit,
        "Maximum size and rate of a replay for the approver role.",
    )
    approve_discard_over: int | None = option(
        None,
        _parse_threshold,
        "Discards of more dead letters need a second person's approval.",
        default_text='``"never"``',
    )

    def __post_init__(self) -> None:
        object.__setattr__(self, "good_for", duration_with_unit(self.good_for, "good_for"))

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
        with errors_at("recovery", param="recovery", kind=ConfigError):
            values = read_table(raw, options_of(cls))
        return cls(**values)

    def __str__(self) -> str:
        threshold_text = "any number" if self.approve_over is None else f"{self.approve_over:,}"
        roles = ", ".join(
            f"an {name} {limit.deliveries:,} at {limit.rate}"
            for name, limit in (("operator", self.operator), ("approver", self.approver))
        )
        extra_rules = f"; proof for {', '.join(sorted(self.proof_for))}" if self.proof_for else ""
        if self.approve_discard_over is not None:
            extra_rules += f"; approval to discard more than {self.approve_discard_over:,}"
        return (
            f"{threshold_text} without approval; at most {roles}{extra_rules}; "
            f"plans are good for {self.good_for // MINUTE} min"
        )

    @property
    def etag(self) -> str:
        """The ETag of the approval threshold, which is the only rule that an operation changes."""
        return f'"{"never" if self.approve_over is None else self.approve_over}"'

    def as_dict(self) -> dict[str, Any]:
        """Return the rules as JSON values."""
        limits = {"operator": self.operator, "approver": self.approver}
        return {
            "approve_over": self.approve_over,
            "approve_discard_over": self.approve_discard_over,
            "proof_for": sorted(self.proof_for),
            "good_for_us": self.good_for,
            **{role: {"deliveries": limit.deliveries, "rate": str(limit.rate)} for role, limit in limits.items()},
        }

    @staticmethod
    def _fields_from_json(rules: Mapping[str, Any]) -> dict[str, Any]:
        return {**rules, "good_for": rules["good_for_us"], "proof_for": frozenset(rules["proof_for"])}

    def needs_second(self, count: int) -> bool:
        """Return whether a plan of ``count`` deliveries needs a second person's approval."""
        return self.approve_over is not None and count > self.approve_over

    def discard_needs_approval(self, count: int) -> bool:
        """Return whether closing ``count`` dead letters needs a second person's approval."""
        return self.approve_discard_over is not None and count > self.approve_discard_over

    def needs_approval(self, count: int, tenant_count: int, role: Role) -> bool:
        """Return whether a plan needs approval: because of its size, or because an operator mixes tenants in it."""
        return self.needs_second(count) or (tenant_count > 1 and role < Role.APPROVER)

    def ceiling(self, role: Role) -> ReplayLimit | None:
        """Return the role's replay limits, or None if it is unlimited."""
        return self.approver if role is Role.APPROVER else None if role is Role.ADMIN else self.operator
