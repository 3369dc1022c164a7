"""The rules for opening and resolving alerts, without I/O.

Incidents with the same cause and kind of scope form a group, and groups never delay each other. A group tracks
conditions: that one incident exists, or that the number of incidents has reached a level. An alert covers the
conditions that were new when it opened, and resolves when all of them have ended.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import Final

from redrive.alerts.notices import AlertNotice, opened_notice, resolved_notice
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.units import HOUR, MINUTE, SECOND
from redrive.insight.health.records import BlockerCode, BlockerSeverity, HealthReport, WorkBlocker

_OPEN_AFTER_US: Final = 30 * SECOND
_RESOLVE_AFTER_US: Final = 30 * SECOND
_RESOLVE_CUSTOMERS_AFTER_US: Final = 5 * MINUTE
_RESOLVE_UNCONFIRMED_AFTER_US: Final = 15 * MINUTE
_FLAP_FACTOR: Final = 4
_FLAP_WINDOW_US: Final = HOUR
"""A condition that returns within this time must stay away longer, up to this time, before it ends again."""
_RATE_BURST: Final = 5
_RATE_INTERVAL_US: Final = 15 * MINUTE
_MAX_TRACKED: Final = 100
"""In a group with more incidents than this, only their number is tracked."""
_LEVELS: Final = {f"at least {count}": count for count in (20, 100, 500, 2500)}
_ANY: Final = "any"
_DESTINATIONS: Final = "destinations"
_TENANT_DESTINATIONS: Final = "tenant destinations"
"""Destinations that the team registered for tenants. There may be enough of them to hide the default tenant's."""
_CUSTOMER_DESTINATIONS: Final = "customer destinations"
_RECEIVER_FAULTS: Final = frozenset(
    {BlockerCode.FAILING, BlockerCode.BREAKER_OPEN, BlockerCode.THROTTLED, BlockerCode.DISABLED}
)
"""The stages of one receiver's outage, which count as one incident."""
_ALWAYS_FOUND: Final = (
    BlockerCode.NO_WORKER,
    BlockerCode.HANGING,
    BlockerCode.UNSERVED,
    BlockerCode.SEQUENCE_STOPPED,
    BlockerCode.SECRETS_EXPIRED,
)
"""The causes that a survey finds even if it examines only part of the backlog."""


def group_incidents(report: HealthReport, endpoints: Container[str] = ()) -> dict[str, dict[str, WorkBlocker]]:
    """Return a report's incidents by group name and condition key. ``endpoints`` are customers' destinations."""
    groups: dict[str, dict[str, WorkBlocker]] = {}
    for blocker in report.blockers:
        if blocker.severity is not BlockerSeverity.INCIDENT:
            continue
        name, key = f"{blocker.code} {blocker.scope}", blocker.id
        if blocker.code in _RECEIVER_FAULTS and blocker.scope in ("destination", "credential"):
            if blocker.name in endpoints:
                name = _CUSTOMER_DESTINATIONS
            else:
                name = _DESTINATIONS if blocker.tenant in (None, DEFAULT_TENANT) else _TENANT_DESTINATIONS
            key = f"{blocker.scope} {blocker.name}"
        groups.setdefault(name, {}).setdefault(key, blocker)
    return groups


@dataclass(slots=True, kw_only=True)
class _Condition:
    first_seen_at: int
    resolve_after_us: int
    missing_since: int | None = None
    alert_id: str | None = None


@dataclass(slots=True, kw_only=True)
class AlertGroup:
    """The state of one group, which the ledger keeps between surveys."""

    name: str
    conditions: dict[str, _Condition] = field(default_factory=dict)
    ended: dict[str, tuple[int, int]] = field(default_factory=dict)
    """The end time and ``resolve_after_us`` of each recently ended condition."""
    alerts: dict[str, AlertNotice] = field(default_factory=dict)
    """The notice that opened each unresolved alert."""
    bucket_full_at: int = 0
    """When the token bucket of the rate limit is full again."""

    @classmethod
    def from_json(cls, text: str) -> AlertGroup:
        """Restore the result of :meth:`to_json`."""
        values = json.loads(text)
        values["conditions"] = {key: _Condition(**stored) for key, stored in values["conditions"].items()}
        return cls(**values)

    def to_json(self) -> str:
        """Serialize the state. The text stays the same while the same incidents continue."""
        return json.dumps(asdict(self))

    def observe(self, incidents: Mapping[str, WorkBlocker], now: int, *, complete: bool) -> None:
        """Update the conditions from a survey, which may have missed incidents unless it is ``complete``."""
        self.ended = {key: (at, us) for key, (at, us) in self.ended.items() if 0 <= now - at < _FLAP_WINDOW_US}
        # Stored times are clamped because a clock repair can set ledger time back.
        self.bucket_full_at = min(self.bucket_full_at, now + _RATE_BURST * _RATE_INTERVAL_US)
        present = list(self._present_keys(incidents))
        for key in present:
            condition = self.conditions.setdefault(key, self._new_condition(key, now))
            condition.first_seen_at, condition.missing_since = min(condition.first_seen_at, now), None
        for key in self.conditions.keys() - present:
            self._observe_missing(key, now, complete=complete or self.name.startswith(_ALWAYS_FOUND))

    def next_notice(self, incidents: Mapping[str, WorkBlocker], environment: str, now: int) -> AlertNotice | None:
        """Open or resolve at most one alert after :meth:`observe`, and return its notice."""
        if finished := self._finished_alerts():
            return resolved_notice(self.alerts.pop(finished[0]), now)
        keys = self._unreported_keys()
        if not any(self._opens_at(key) <= now for key in keys):
            return None
        alert_id = "alr_" + hashlib.sha256(f"{self.name} {now} {min(keys)}".encode()).hexdigest()[:16]
        for key in keys:
            self.conditions[key].alert_id = alert_id
        blockers = [blocker for key, blocker in incidents.items() if key in keys]
        if not keys <= incidents.keys():  # a level covers the whole group
            blockers += [blocker for key, blocker in incidents.items() if key not in keys]
        self.bucket_full_at = max(self.bucket_full_at, now) + _RATE_INTERVAL_US
        self.alerts[alert_id] = opened_notice(alert_id, blockers, environment, now)
        return self.alerts[alert_id]

    def review_times(self, now: int) -> Iterator[int]:
        """Yield the times at which a survey with unchanged results could produce a notice."""
        yield from map(self._opens_at, self._unreported_keys())
        if self._finished_alerts():
            yield now
        for condition in self.conditions.values():
            if condition.alert_id is not None and condition.missing_since is not None:
                ends_at = condition.missing_since + condition.resolve_after_us
                yield ends_at if ends_at > now else condition.missing_since + _RESOLVE_UNCONFIRMED_AFTER_US

    def _present_keys(self, incidents: Mapping[str, WorkBlocker]) -> Iterator[str]:
        if self.name != _CUSTOMER_DESTINATIONS:
            yield from (key for key in incidents if len(incidents) <= _MAX_TRACKED or key in self.conditions)
        elif incidents:  # some customer's receiver is always failing, so only the number matters
            yield _ANY
        for key, count in _LEVELS.items():
            is_reported = key in self.conditions and self.conditions[key].alert_id is not None
            if len(incidents) >= (count // 2 if is_reported else count):
                yield key

    def _new_condition(self, key: str, now: int) -> _Condition:
        resolve_after_us = _RESOLVE_CUSTOMERS_AFTER_US if key == _ANY else _RESOLVE_AFTER_US
        if key in self.ended:
            _, previous_us = self.ended[key]
            resolve_after_us = min(previous_us * _FLAP_FACTOR, _FLAP_WINDOW_US)
        return _Condition(first_seen_at=now, resolve_after_us=resolve_after_us)

    def _observe_missing(self, key: str, now: int, *, complete: bool) -> None:
        condition = self.conditions[key]
        condition.missing_since = min(condition.missing_since or now, now)
        missing_us = now - condition.missing_since
        if condition.alert_id is None:
            if complete or missing_us >= _OPEN_AFTER_US:
                del self.conditions[key]
        elif missing_us >= max(condition.resolve_after_us, 0 if complete else _RESOLVE_UNCONFIRMED_AFTER_US):
            del self.conditions[key]
            self.ended[key] = (now, condition.resolve_after_us)
            self.alerts[condition.alert_id]["confirmed"] &= complete

    def _unreported_keys(self) -> set[str]:
        return {key for key, item in self.conditions.items() if item.alert_id is None and item.missing_since is None}

    def _finished_alerts(self) -> Sequence[str]:
        active = {condition.alert_id for condition in self.conditions.values()}
        return [alert_id for alert_id in self.alerts if alert_id not in active]

    def _opens_at(self, key: str) -> int:
        """Return when a condition may open an alert. The rate limit never delays a level."""
        allowed_at = 0 if key in _LEVELS else self.bucket_full_at - (_RATE_BURST - 1) * _RATE_INTERVAL_US
        return max(self.conditions[key].first_seen_at + _OPEN_AFTER_US, allowed_at)
