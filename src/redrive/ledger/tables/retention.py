"""Ledger retention rules and progress. :mod:`redrive.ledger.maintenance.purge` deletes the rows.

A finished delivery is deleted when the period for its state has passed since its last attempt, transition or dead
letter, unless it has an open dead letter. An event's payload is deleted with its last delivery. Events without
deliveries use the ``delivered`` period, with a minimum of one day.

A tombstone with the ID and payload hash keeps deduplicating for the ``identity`` period. After that, the same
idempotency key creates a new delivery. Keyless work leaves no tombstone.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, fields
from typing import Any, Final, Self

from redrive.domain.delivery import Disposition
from redrive.domain.options import errors_at, option, optional, options_of, read_table
from redrive.domain.units import DAY, HOUR, Microseconds, duration_text
from redrive.domain.values import retention_us
from redrive.errors import ConfigError
from redrive.ledger.record_base import Record
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

FOREVER: Final = "forever"
DEFAULT_TOMBSTONE_US: Final = Microseconds(365 * DAY)
"""Default tombstone retention in microseconds. It is raised to match any longer delivery retention period."""
_EXPLICIT_RULES: Final = "explicit retention"
MIN_RETENTION_US: Final = HOUR
"""Minimum retention period. It equals the longest lease, so no worker is still due to report an outcome."""
FINAL_STATES: Final = (Disposition.DELIVERED, Disposition.NO_OP, Disposition.DEAD, Disposition.CANCELLED)
"""The final states, in the order of the SQL statements' parameters."""


def _period(description: str, default: int | None = None) -> Any:
    default_text = None if default else f'``"{FOREVER}"``'
    return option(default, optional(retention_us, FOREVER), description, unit="us", default_text=default_text)


@dataclass(frozen=True, slots=True)
class RetentionRules(Record):
    """Retention periods for finished deliveries, in microseconds. None keeps them forever.

    Create the rules with :meth:`parse`, because a number without a unit is refused.

    Raises:
        ConfigError: A period is under one hour, or ``identity`` is shorter than another period.
    """

    delivered: int | None = _period("Retention period for successful deliveries.")
    no_op: int | None = _period("Retention period for deliveries that had nothing to do.")
    dead: int | None = _period("Retention period for dead-lettered deliveries. Open dead letters are always kept.")
    cancelled: int | None = _period("Retention period for cancelled deliveries.")
    identity: int | None = _period(
        "How long a deleted delivery's idempotency key is remembered. Must be at least as long as the other periods.",
        DEFAULT_TOMBSTONE_US,
    )
    removed_endpoints: int | None = _period(
        "Retention period for removed endpoints and destinations. Each also stays until its last delivery is deleted."
    )

    def __post_init__(self) -> None:
        for name, period in self.items():
            period_us = period if period is None or isinstance(period, Microseconds) else retention_us(period, name)
            object.__setattr__(self, name, period_us)
            if period_us is not None and period_us < MIN_RETENTION_US:
                raise ConfigError(
                    f"retention: {name} must be at least {duration_text(MIN_RETENTION_US)}", param="retention"
                )
        if self.removed_endpoints is not None and self.shortest is None:
            raise ConfigError(
                "retention: removed_endpoints requires a period for deliveries, which keep their endpoint",
                param="retention",
                hint="also set delivered, no_op, dead and cancelled",
            )
        longest = self.longest
        if self.identity is not None and self.identity < longest:
            raise ConfigError(
                f"retention: identity must be at least {duration_text(longest)}, as long as deliveries are kept",
                param="retention",
                hint="identity is how long idempotency keys are remembered after a delivery is deleted",
            )

    @classmethod
    def parse(cls, raw: RetentionRules | Mapping[str, Any] | str) -> Self:
        """Parse the ``retention`` setting.

        Args:
            raw: A mapping of rule names to durations, or text such as ``delivered=90d, no_op=7d``. A duration can also
                be ``forever``.

        Raises:
            ConfigError: A rule name or duration is invalid.
        """
        if isinstance(raw, cls):
            return raw
        rules = options_of(cls)
        if isinstance(raw, str):
            parts = re.split(r",(?!\s*[0-9])", raw)  # a comma before a digit belongs to a duration
            pairs = [part.partition("=") for part in parts if part.strip()]
            raw = {name.strip(): value.strip() for name, _, value in pairs}
            if not raw.keys() <= rules.keys():  # do not quote the text, which may be a misplaced secret
                message = f"unknown retention rule; valid rules: {', '.join(rules)}"
                raise ConfigError(message, param="retention", hint="for example delivered=30d,dead=90d")
        if not isinstance(raw, Mapping):
            raise ConfigError(
                "retention must be a table, for example [retention] with delivered = '90d'", param="retention"
            )
        with errors_at("retention", param="retention", kind=ConfigError):
            periods = read_table(raw, rules, listing="valid rules")
        periods.setdefault(
            "identity", max(DEFAULT_TOMBSTONE_US, *(period_us or 0 for period_us in periods.values()), 0)
        )
        return cls(**periods)

    def items(self) -> Iterator[tuple[str, int | None]]:
        """Return each rule as a (name, microseconds) pair, except ``removed_endpoints`` if it is unset."""
        rules = ((field.name, getattr(self, field.name)) for field in fields(self))
        return (rule for rule in rules if rule != ("removed_endpoints", None))

    def of(self, disposition: Disposition) -> int | None:
        """Return the retention period in microseconds for a final state, or None for forever."""
        period_us: int | None = getattr(self, disposition.label)
        return period_us

    @property
    def longest(self) -> int:
        """The longest finite delivery retention period in microseconds, or 0 if there is none."""
        return max(self._finite_periods, default=0)

    @property
    def shortest(self) -> int | None:
        """The shortest delivery retention period in microseconds, or None if all deliveries are kept forever."""
        return min(self._finite_periods, default=None)

    @property
    def _finite_periods(self) -> list[int]:
        return [period_us for period_us in map(self.of, FINAL_STATES) if period_us is not None]

    @property
    def window(self) -> str:
        """A description of the deduplication window that results from these rules."""
        if self.shortest is None:
            return "idempotency keys never expire"
        if self.identity is None:
            return "idempotency keys never expire, even after their deliveries are deleted"
        expiries = [
            (duration_text(period_us + self.identity), state.label)
            for state in FINAL_STATES
            if (period_us := self.of(state)) is not None
        ]
        description = ", ".join(f"{text} after it ended as {label}" for text, label in expiries)
        return f"a delivery's idempotency key expires {description}"

    def __str__(self) -> str:
        periods = (f"{name}={FOREVER if us is None else duration_text(us)}" for name, us in self.items())
        return _spell_out_minutes(", ".join(periods))


def longest_periods(rules: RetentionRules, others: Collection[RetentionRules]) -> RetentionRules:
    """Return rules that delete only the records that ``rules`` and all ``others`` would delete."""
    longest: dict[str, int | None] = {}
    for field in fields(rules):
        periods = [getattr(candidate, field.name) for candidate in (rules, *others)]
        longest[field.name] = None if None in periods else max(periods)
    if all(longest[state.label] is None for state in FINAL_STATES):
        return RetentionRules(identity=None)
    return RetentionRules(**longest)


def parse_stored_rules(text: str) -> RetentionRules:
    """Parse rules that the ledger has stored, where ``m`` always means minutes."""
    return RetentionRules.parse(_spell_out_minutes(text))


def _spell_out_minutes(text: str) -> str:
    return re.sub(r"(?<=[0-9])m\b", "min", text)


@dataclass(frozen=True, slots=True)
class PurgeCounts(Record):
    """The numbers of deliveries (by state), event payloads and tombstones that a purge deleted.

    With ``dry_run``, these are the numbers that would be deleted, except that ``events`` is not counted.
    """

    delivered: int = 0
    no_op: int = 0
    dead: int = 0
    cancelled: int = 0
    events: int = 0
    """Number of event payloads deleted."""
    identities_forgotten: int = 0
    events_forgotten: int = 0
    more: bool = False
    """Whether the purge reached its limit or was stopped, so that expired rows may remain."""
    dry_run: bool = False
    workers: int = 0
    """Number of old worker records deleted."""
    replays: int = 0
    """Number of finished replays deleted."""
    pauses: int = 0
    """Number of ended pauses deleted."""
    removed_endpoints: int = 0
    """Number of removed endpoints and destinations deleted."""

    @property
    def deliveries(self) -> int:
        """Total number of deliveries deleted."""
        return self.delivered + self.no_op + self.dead + self.cancelled

    @property
    def anything(self) -> bool:
        """Whether the ledger was, or would be, changed."""
        tombstones = self.identities_forgotten + self.events_forgotten
        records = self.workers + self.replays + self.pauses + self.removed_endpoints
        return any((self.deliveries, self.events, tombstones, records))


@dataclass(frozen=True, slots=True)
class RetentionView(Record):
    """The progress of ledger retention."""

    oldest_at: int | None
    """Enqueue time of the oldest remaining delivery."""
    ran_at: int | None
    """Start time of the last automatic purge."""
    purged: int
    """Total number of deliveries purged so far."""


def history_start(tx: Tx) -> int:
    """Return the time at which the ledger's history began."""
    return int(tx.rows(sql("retention_history_start"))[0][0])


def record_explicit_rules(tx: Tx, now: int) -> None:
    """Record that a worker has retention rules of its own, so that no other process applies the default ones."""
    tx.run(sql("maintenance_elect"), (_EXPLICIT_RULES, now, now))


def store_default_rules(tx: Tx, now: int, rules: RetentionRules) -> None:
    """Store the rules for processes that have none configured."""
    tx.run(sql("retention_store_default_rules"), (str(rules),))


def update_default_rules(tx: Tx, now: int, rules: RetentionRules) -> None:
    """Replace the stored default rules. A ledger that has none stays without them."""
    if _stored_rules(tx) not in (None, rules):
        store_default_rules(tx, now, rules)


def read_default_rules(tx: Tx, configured: RetentionRules | None = None, since: int = 0) -> RetentionRules | None:
    """Return the rules for a process without explicit ones: the ``configured`` default, or else the stored one.

    ``configured`` applies only to a ledger whose history began at or after ``since``.
    """
    if configured is not None and accepts_default_rules(tx, since):
        return configured
    stored = _stored_rules(tx)
    return stored if stored is not None and accepts_default_rules(tx, 0) else None


def _stored_rules(tx: Tx) -> RetentionRules | None:
    text = tx.rows(sql("retention_default_rules"))[0][0]
    return None if text is None else parse_stored_rules(text)


def accepts_default_rules(tx: Tx, since: int) -> bool:
    """Return whether the ledger's history began at or after ``since``, and no worker has had rules of its own."""
    return history_start(tx) >= since and not tx.rows(sql("maintenance_ran"), (_EXPLICIT_RULES,))


def read_progress(tx: Tx) -> RetentionView:
    """Return the progress of ledger retention. Cheap at any ledger size."""
    ran_at, _, purged, _, _, oldest_at = tx.rows(sql("retention_state"))[0]
    return RetentionView(oldest_at, ran_at or None, purged)
