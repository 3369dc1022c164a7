"""What each version of each application declares. All functions run in the caller's transaction.

A deployment replaces the earlier ones of its application, and never those of another. Applications that set no name
all have the default name. So that they do not lose data, a deployment with that name also needs the earlier one's
handlers to replace it.
"""

import hashlib
import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from redrive.domain.handlers import SWEEPS, WEBHOOK
from redrive.domain.ports import LIVE_US
from redrive.domain.units import DAY, HOUR, MINUTE
from redrive.domain.values import DEFAULT_APPLICATION
from redrive.ledger.statements import sql
from redrive.ledger.tables.retention import RetentionRules, longest_periods, parse_stored_rules
from redrive.ledger.tx import Tx

REFRESH_US: Final = 5 * MINUTE
"""Interval at which running workers record their deployment again."""
MAX_GAP_US: Final = 2 * DAY
"""The longest time after which a ``--burst`` worker is still expected to run again."""
_MAX_DEPLOY_US: Final = HOUR


class Deployment(NamedTuple):
    """The declarations of one version of an application, and its latest period of use."""

    application: str
    handlers: frozenset[str]
    """The result of :func:`own_handlers`. Empty if an upgrade found several retention periods."""
    schedules: Mapping[str, str] | None = None
    """The digest of each schedule's definition. None if the process is not a worker, such as ``redrive init``."""
    retention: RetentionRules | None = None
    template: str | None = None
    """The endpoint template as JSON text."""
    names: Mapping[str, Mapping[str, Any]] = frozendict()
    """By kind, such as ``queue``, the definition of each other name that it declares. Unused kinds are absent."""
    digest: str = ""
    number: int = 0
    """The order in which the deployments first appeared."""
    since_at: int = 0
    seen_at: int = 0
    expires_at: int = 0
    """The time until which another of its workers is expected."""
    is_running: bool = False

    def is_in_use(self, now: int) -> bool:
        """Return whether one of its workers is running or expected."""
        return self.is_running or now < self.expires_at

    def owns_any(self, handlers: Iterable[str]) -> bool:
        """Return whether one of some handlers belongs to this application. None belongs to the default one."""
        return any(name in self.names.get("handler", ()) for name in handlers)

    def includes(self, other: Deployment) -> bool:
        """Return whether ``other`` is a version of this application, by its name or else by its handlers."""
        if other.application != self.application:
            return False
        return self.application != DEFAULT_APPLICATION or bool(other.handlers and other.handlers <= self.handlers)

    def replaces(self, old: Deployment, now: int) -> bool:
        """Return whether this deployment ends the declarations of ``old``."""
        # A process that is not a worker may not have imported the application, and then lacks some declarations.
        knows_less = old.schedules is not None or not self.names.keys() >= old.names.keys()
        if old.is_running or (self.schedules is None and knows_less):
            return False
        if now < old.expires_at:
            # An old worker that restarts during a deploy is seen later, but did not appear later.
            return self.includes(old) and self.number > old.number and self.seen_at >= old.seen_at
        return self.seen_at > old.seen_at and (self.includes(old) or self._has_removed_handlers_of(old))

    def _has_removed_handlers_of(self, old: Deployment) -> bool:
        """Return whether ``old`` looks like an earlier version, and no history would be lost if it is not."""
        is_related = old.handlers == {WEBHOOK} or not old.handlers.isdisjoint(self.handlers)
        if old.application != self.application or not is_related:
            return False
        if old.retention is None or self.retention is None:
            return old.retention is None
        return longest_periods(self.retention, [old.retention]) == longest_periods(self.retention, [])


def own_handlers(handlers: Iterable[str]) -> frozenset[str]:
    """Return an application's handlers without the built-in ones, or only ``webhook`` if it has no others."""
    return frozenset(handlers).difference(SWEEPS, [WEBHOOK]) or frozenset([WEBHOOK])


def lock(tx: Tx, now: int) -> None:
    """Wait for other transactions that change deployments or workers' declarations."""
    tx.run(sql("maintenance_set"), ("deployments", now))


def list_deployments(tx: Tx, now: int) -> list[Deployment]:
    """Return the stored deployments, the most recently seen first."""
    deployments = []
    for row in tx.rows(sql("deployment_list"), (now - LIVE_US,)):
        application, handlers, schedules, retention, template, names, *usage = row
        rules = None if retention is None else parse_stored_rules(retention)
        definitions = None if schedules is None else json.loads(schedules)
        declared = (frozenset(json.loads(handlers)), definitions, rules, template, json.loads(names or "{}"))
        deployments.append(Deployment._make((application, *declared, *usage)))
    return deployments


def unreplaced(deployments: Sequence[Deployment], now: int) -> list[Deployment]:
    """Return the deployments that no other one replaces."""
    return [old for old in deployments if not any(new.replaces(old, now) for new in deployments)]


def binding(deployments: Sequence[Deployment], now: int) -> list[Deployment]:
    """Return the deployments whose history must be kept: the unreplaced ones, and those whose workers may run again."""
    digests = {deployment.digest for deployment in unreplaced(deployments, now)}
    return [
        entry
        for entry in deployments
        if (entry.schedules is not None and entry.is_in_use(now))
        or (entry.digest in digests and (entry.schedules is not None or entry.application != DEFAULT_APPLICATION))
    ]


def list_others(tx: Tx, now: int, application: str) -> list[Deployment]:
    """Return the unreplaced deployments of the other applications, the newest last.

    The default application counts only while it is in use, because it may be this one before it had a name.
    """
    current = sorted(unreplaced(list_deployments(tx, now), now), key=lambda entry: entry.number)
    others = [entry for entry in current if entry.application != application]
    return [entry for entry in others if entry.application != DEFAULT_APPLICATION or entry.is_in_use(now)]


def record(tx: Tx, now: int, new: Deployment, *, is_burst: bool = False) -> str:
    """Record that a deployment is in use, delete those replaced long ago, and return its digest. Call after `lock`."""
    schedules = None if new.schedules is None else json.dumps(new.schedules, sort_keys=True)
    retention = None if new.retention is None else str(new.retention)
    names = json.dumps(new.names, sort_keys=True)
    values = (new.application, json.dumps(sorted(new.handlers)), schedules, retention, new.template, names)
    digest = hashlib.sha256(json.dumps(values).encode()).hexdigest()[:16]
    stored = list_deployments(tx, now)
    if new.schedules is None:
        lifetime_us = DAY  # the deploy that follows `redrive init` may take hours
    elif is_burst:
        # A burst worker exits, but another is expected after a similar gap.
        gap_us = next((now - old.seen_at for old in stored if old.digest == digest), 0)
        lifetime_us = min(max(2 * gap_us, _MAX_DEPLOY_US), MAX_GAP_US)
    else:
        lifetime_us = 3 * REFRESH_US
    # A replaced deployment stays for a while, so that it keeps its number and its gap if it returns.
    kept = {deployment.digest for deployment in unreplaced(stored, now)}
    delete(tx, (old for old in stored if old.digest not in kept and now - old.seen_at > MAX_GAP_US))
    tx.run(sql("deployment_save"), (digest, *values, now, now + lifetime_us))
    return digest


def delete(tx: Tx, deployments: Iterable[Deployment]) -> None:
    """Delete deployments, so that their declarations no longer apply."""
    for deployment in deployments:
        tx.run(sql("deployment_delete"), (deployment.digest,))


def find_conflicts(tx: Tx, now: int) -> dict[str, int]:
    """Map each schedule that has had two definitions for longer than a deploy takes to the start of that time.

    A worker is refused if it certainly collides. This reports the rest, such as unnamed applications with a common
    handler, which look like a deploy at first.
    """
    expected = [entry for entry in list_deployments(tx, now) if now < entry.expires_at and entry.schedules]
    lasting = [entry for entry in expected if entry.seen_at - entry.since_at >= _MAX_DEPLOY_US]
    conflicts = {}
    for earlier in lasting:
        for later in lasting:
            if later.since_at >= earlier.since_at and earlier.seen_at - later.since_at >= _MAX_DEPLOY_US:
                for name, digest in (later.schedules or {}).items():
                    if (earlier.schedules or {}).get(name, digest) != digest:
                        conflicts[name] = later.since_at
    return conflicts
