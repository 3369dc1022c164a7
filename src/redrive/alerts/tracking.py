"""The rules for opening, updating and resolving alerts, without I/O.

A condition is announced unless a delivered notice has named it at about its size. An alert has the conditions that were
new when it opened, and later ones about the same work. It resolves when all of them have ended, and a condition ends
only when the work that it harmed is settled. All these notices share one budget.
"""

import hashlib
import json
from collections.abc import Callable, Collection, Container, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field, fields, replace
from typing import Any, Final, NamedTuple

from redrive.alerts.conditions import Condition, Incidents
from redrive.alerts.harm import Example, FailedWork
from redrive.alerts.notices import MAX_LISTED, AlertNotice, muting_notice, opened_notice, resolved_notice
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.health.blockers.records import BlockerCode, WorkBlocker

_OPEN_AFTER_US: Final = 30 * SECOND
_RESOLVE_AFTER_US: Final = 30 * SECOND
_RESOLVE_UNCONFIRMED_AFTER_US: Final = 15 * MINUTE
_MAX_HARM_CHECK_INTERVAL_US: Final = 5 * MINUTE
_FLAP_FACTOR: Final = 4
_FLAP_WINDOW_US: Final = HOUR
"""A condition that returns within this time must stay away longer, up to this time, before it ends again."""
_FAILING_FLAP_FACTOR: Final = 16
_FAILING_FLAP_WINDOW_US: Final = DAY
"""The same for failing jobs. A flaky dependency soon keeps one alert open, and its outages are still surges."""
_BUDGET_WINDOW_US: Final = HOUR + MINUTE
"""An hour, and the time that a notice may need to arrive."""
_MAX_DEAD_EXAMPLES: Final = 200
_MAX_NAMED: Final = 10
"""Number of new conditions that fit in one chat message. Updates name the others."""
_NEWS_BUDGET: Final = 10
_RESOLUTION_BUDGET: Final = 7
"""Resolutions, and notices that only complete or replace another, leave the rest of the budget to new incidents."""
_STORM_NOTICES: Final = 5
_STORM_INTERVAL_US: Final = 4 * MINUTE
"""After ``_STORM_NOTICES``, new incidents are collected into one notice until the first is this old."""


@dataclass(slots=True, kw_only=True)
class Alert:
    """An unresolved alert."""

    notified_at: int
    is_confirmed: bool = True
    death_times: list[int] = field(default_factory=list)
    """The first and the last death among the conditions that have ended, if any was about dead work."""
    dead_examples: list[str] = field(default_factory=list)

    def add_dead_work(self, condition: Condition) -> None:
        """Remember an ended condition's dead letters, so that the resolution can report their outcomes."""
        times = [*self.death_times, condition.since_at, max(condition.since_at, condition.last_died_at)]
        self.death_times = [min(times), max(times)]
        self.dead_examples = [*self.dead_examples, *condition.examples][-_MAX_DEAD_EXAMPLES:]


class _PlannedNotice(NamedTuple):
    due_at: int
    alert_id: str | None
    """None for a new alert."""
    condition: Condition | None
    """None for a resolution, or to repeat a lost notice."""


@dataclass(slots=True, kw_only=True)
class AlertTracker:
    """The state that the ledger keeps between surveys. It contains no tenant's name or text."""

    conditions: dict[str, Condition] = field(default_factory=dict)
    ended: dict[str, tuple[int, int]] = field(default_factory=dict)
    """The end time and ``resolve_after_us`` of each recently ended condition."""
    alerts: dict[str, Alert] = field(default_factory=dict)
    sent: list[tuple[int, str]] = field(default_factory=list)
    """The time and alert of each notice that counts against the budget, oldest first."""

    @classmethod
    def from_json(cls, text: str) -> AlertTracker:
        """Restore the result of :meth:`to_json`."""
        values = json.loads(text)
        values["conditions"] = {key: Condition(**_known(Condition, row)) for key, row in values["conditions"].items()}
        values["alerts"] = {alert_id: Alert(**_known(Alert, row)) for alert_id, row in values["alerts"].items()}
        return cls(**values)

    def to_json(self) -> str:
        """Serialize the state. The text stays the same while the same incidents continue."""
        values = asdict(self)
        values["conditions"] = {key: _known(Condition, row) for key, row in values["conditions"].items()}
        return json.dumps(values)

    def observe(
        self, incidents: Incidents, examples: Mapping[str, Example], now: int, *, complete: bool, with_surges: bool
    ) -> None:
        """Update the conditions from a survey, which may have missed incidents unless it is ``complete``."""
        self.ended = {key: end for key, end in self.ended.items() if 0 <= now - end[0] < _flap_window_us(key)}
        for key, blockers in incidents.items():
            named = (examples.get(blocker.delivery or "") for blocker in blockers)
            died_at = max((example.died_at for example in named if example), default=0)
            if (earlier := self.conditions.get(key)) and earlier.is_new_again(blockers[0], died_at, now):
                earlier.key, earlier.has_returned = f"{key} {earlier.first_seen_at}", False
                self.conditions[earlier.key] = earlier  # its alert stays open until its work is settled
                self.conditions[key] = replace(self._new_condition(key, now), has_returned=True)
            condition = self.conditions.setdefault(key, self._new_condition(key, now))
            if condition.is_back(blockers):
                condition.has_returned, condition.first_seen_at = True, now
                condition.resolve_after_us = _damped(key, condition.resolve_after_us)
            if condition.is_surge or condition.code == BlockerCode.FAILING:
                condition.observe_extent(blockers)
            if condition.is_surge or condition.is_dead_work:
                condition.last_died_at = max(condition.last_died_at, died_at)
            condition.first_seen_at = min(condition.first_seen_at, now)  # a clock repair can set ledger time back
            condition.since_at = min(condition.since_at, *(blocker.since_at for blocker in blockers))
            condition.missing_since = condition.harm_found_at = None
            condition.locate(blockers, examples)
        for key in self.conditions.keys() - incidents.keys():
            condition = self.conditions[key]
            if (condition.is_surge and not with_surges) or key.removesuffix(f" {condition.first_seen_at}") in incidents:
                continue
            condition.missing_since = min(condition.missing_since or now, now)
            is_gone = complete or condition.is_always_found or now - condition.missing_since >= _OPEN_AFTER_US
            if condition.alert_id is None and is_gone:
                del self.conditions[key]
        self.join_alerts(Condition.repeats)

    def join_alerts(self, is_covered_by: Callable[[Condition, Condition], bool]) -> None:
        """Add each unreported condition to the alert of a condition that covers it, without a notice."""
        for condition in self._unreported():
            condition.alert_id = self._find_alert(condition, is_covered_by)

    @property
    def has_unreported_surge(self) -> bool:
        return any(condition.is_surge for condition in self._unreported())

    @property
    def has_surge(self) -> bool:
        return any(condition.is_surge for condition in self._present())

    def ending(self, now: int, *, complete: bool) -> list[Condition]:
        """Return the reported conditions that have been missing for long enough to be passed to :meth:`end`."""
        return [condition for condition in self.conditions.values() if _may_end(condition, now, complete=complete)]

    def end(self, examples: Mapping[str, Example], failed: Sequence[FailedWork], now: int, *, complete: bool) -> None:
        """End the missing conditions whose work is settled."""
        for condition in self.ending(now, complete=complete):
            if condition.harm_remains(examples, failed):
                condition.harm_found_at = now
            elif condition.alert_id is not None:
                del self.conditions[condition.key]
                self.ended[condition.key] = (now, condition.resolve_after_us)
                self.alerts[condition.alert_id].is_confirmed &= complete or condition.is_always_found
                if condition.is_dead_work:
                    self.alerts[condition.alert_id].add_dead_work(condition)

    def due_notices(
        self,
        incidents: Incidents,
        latest: Mapping[str, AlertNotice],
        unsent: Collection[str],
        environment: str,
        now: int,
        read_outcomes: Callable[[Alert], list[str]],
        lost: Mapping[str, int] = frozendict(),
    ) -> list[AlertNotice]:
        """Return the notices to send, given each alert's ``latest`` notice and the alerts whose latest is unsent.

        ``lost`` has the alerts whose latest notice never arrived, with the time from which it can be sent again.
        """
        self._expire_budget(unsent, now)
        notices: dict[str, AlertNotice] = {}

        def is_due(plan: _PlannedNotice) -> bool:  # a notice about a surge waits for a survey that has searched
            return plan.due_at <= now and (plan.condition is None or plan.condition.key in incidents)

        while plan := next(filter(is_due, self._plan({*unsent, *notices}, lost, now)), None):
            alert_id = plan.alert_id or "alr_" + hashlib.sha256(f"{now} {plan}".encode()).hexdigest()[:16]
            if plan.condition is not None:
                blockers, listed = self._report(alert_id, plan.condition, incidents, now)
                update = latest[alert_id]["update"] + 1 if plan.alert_id else 0
                notices[alert_id] = opened_notice(alert_id, blockers, environment, now, update, listed)
            elif any(condition.alert_id == alert_id for condition in self.conditions.values()):
                notices[alert_id] = latest[alert_id]
            else:
                alert = self.alerts.pop(alert_id)
                if alert_id in lost and not latest[alert_id]["update"]:  # the receiver never heard of it
                    continue
                outcomes = read_outcomes(alert) if alert.death_times else []
                notices[alert_id] = resolved_notice(latest[alert_id], now, outcomes, is_confirmed=alert.is_confirmed)
            self.sent.append((now, alert_id))
            if (next_news_at := self._budget_allows_at(_NEWS_BUDGET)) > now:
                notices[alert_id] = muting_notice(notices[alert_id], next_news_at)
        return list(notices.values())

    def review_times(self, unsent: Container[str], now: int, lost: Mapping[str, int] = frozendict()) -> Iterator[int]:
        """Yield the times at which a survey with unchanged results could produce a notice."""
        yield from (plan.due_at for plan in self._plan(unsent, lost, now))
        for condition in self.conditions.values():
            if condition.alert_id and condition.missing_since is not None and condition.harm_found_at is None:
                ends_at = condition.missing_since + condition.resolve_after_us
                yield ends_at if ends_at > now else condition.missing_since + _RESOLVE_UNCONFIRMED_AFTER_US

    def _plan(self, unsent: Container[str], lost: Mapping[str, int], now: int) -> Iterator[_PlannedNotice]:
        """Yield the pending notices, the most important first. An alert's notice waits for its previous one."""
        delivered = {alert_id for alert_id in self.alerts if alert_id not in unsent and alert_id not in lost}
        spare_at = max(now, self._budget_allows_at(_RESOLUTION_BUDGET))
        for condition in self._unreported():
            # A surge must page, which an update does not, and any of these notices could include it.
            alert_id = None if self.has_unreported_surge else self._find_alert(condition, Condition.continues)
            yield _PlannedNotice(self._news_at(condition), alert_id if alert_id in delivered else None, condition)
        for condition in self._present():
            if condition.has_returned and condition.alert_id in delivered:
                is_known = condition.first_seen_at <= self.alerts[condition.alert_id].notified_at
                yield _PlannedNotice(spare_at if is_known else self._news_at(condition), condition.alert_id, condition)
        active = {condition.alert_id for condition in self.conditions.values()}
        for alert_id in self.alerts:
            if alert_id not in unsent and (alert_id not in active or alert_id in lost):
                yield _PlannedNotice(max(spare_at, lost.get(alert_id, 0)), alert_id, None)

    def _report(self, alert_id: str, first: Condition, incidents: Incidents, now: int) -> tuple[list[WorkBlocker], int]:
        """Add a condition and its companions to an alert. Return its incidents, news first, and how many to list."""
        current = [self.conditions[key] for key in incidents]
        unreported = [condition for condition in current if condition.alert_id is None and first.alert_id is None]
        groups = {first.group, *(condition.group for condition in unreported if condition.overlaps(first))}
        for condition in unreported:
            if condition.group in groups or len(self.sent) >= _STORM_NOTICES:
                condition.alert_id, condition.has_returned = alert_id, True
        self.alerts.setdefault(alert_id, Alert(notified_at=now)).notified_at = now
        members = [condition for condition in current if condition.alert_id == alert_id]
        members.sort(key=lambda condition: (not condition.has_returned, condition.rank))
        count = max(MAX_LISTED, sum(condition.has_returned for condition in members[:_MAX_NAMED]))
        for condition in members[:count]:
            condition.has_returned = False
            condition.record_extent(incidents[condition.key])
        listed = [entry for condition in members for entry in enumerate(incidents[condition.key])]
        listed.sort(key=lambda entry: entry[0] > 0)  # a large condition must not displace the others
        return list({blocker.id: blocker for _, blocker in listed}.values()), count

    def _find_alert(self, condition: Condition, matches: Callable[[Condition, Condition], bool]) -> str | None:
        reported = (other for other in self.conditions.values() if other.alert_id)
        return next((other.alert_id for other in reported if matches(condition, other)), None)

    def _news_at(self, condition: Condition) -> int:
        due_at = max(condition.first_seen_at + _OPEN_AFTER_US, self._budget_allows_at(_NEWS_BUDGET))
        if len(self.sent) >= _STORM_NOTICES:
            began_at = condition.first_seen_at if condition.has_returned else condition.since_at
            due_at = max(due_at, min(self.sent[-1][0], began_at) + _STORM_INTERVAL_US)
        return due_at

    def _budget_allows_at(self, budget: int) -> int:
        return self.sent[-budget][0] + _BUDGET_WINDOW_US if len(self.sent) >= budget else 0

    def _expire_budget(self, unsent: Collection[str], now: int) -> None:
        """Forget old notices. An unsent one stays new, so that a receiver is not flooded when it returns."""
        positions = {alert_id: position for position, (_, alert_id) in enumerate(self.sent) if alert_id in unsent}
        for alert_id, position in positions.items():
            self.sent[position] = (now, alert_id)
        self.sent = sorted((min(at, now), alert_id) for at, alert_id in self.sent if now - at < _BUDGET_WINDOW_US)

    def _new_condition(self, key: str, now: int) -> Condition:
        resolve_after_us = _damped(key, self.ended[key][1]) if key in self.ended else _RESOLVE_AFTER_US
        return Condition(key=key, first_seen_at=now, since_at=now, resolve_after_us=resolve_after_us)

    def _present(self) -> list[Condition]:
        return [condition for condition in self.conditions.values() if condition.missing_since is None]

    def _unreported(self) -> list[Condition]:
        return [condition for condition in self._present() if condition.alert_id is None]


def _known(record: type[Condition | Alert], stored: Mapping[str, Any]) -> dict[str, Any]:
    """Leave out the fields that are derived, or that another release stored."""
    return {known.name: stored[known.name] for known in fields(record) if known.init and known.name in stored}


def _flap_window_us(key: str) -> int:
    return _FAILING_FLAP_WINDOW_US if key.startswith(BlockerCode.FAILING) else _FLAP_WINDOW_US


def _damped(key: str, resolve_after_us: int) -> int:
    factor = _FAILING_FLAP_FACTOR if key.startswith(BlockerCode.FAILING) else _FLAP_FACTOR
    return min(resolve_after_us * factor, _flap_window_us(key))


def _may_end(condition: Condition, now: int, *, complete: bool) -> bool:
    if condition.alert_id is None or condition.missing_since is None:
        return False
    missing_us = now - condition.missing_since
    if condition.harm_found_at is not None:
        # The search is costly, so it is repeated ever less often, and at the same times for all conditions.
        interval_us = _RESOLVE_AFTER_US if missing_us < HOUR else _MAX_HARM_CHECK_INTERVAL_US
        return now // interval_us != condition.harm_found_at // interval_us
    is_certain = complete or condition.is_always_found
    return missing_us >= max(condition.resolve_after_us, 0 if is_certain else _RESOLVE_UNCONFIRMED_AFTER_US)
