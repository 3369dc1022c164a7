"""The alerts that the console shows. They come from a current survey, because notices are delayed and rationed."""

import logging
from typing import Final, NamedTuple

from redrive.alerts.conditions import Surge
from redrive.alerts.store import find_incidents, find_surges
from redrive.console.background_queries import BackgroundQueries
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.handlers import ALERT, WEBHOOK, executor_of
from redrive.domain.internal import NO_OWNER
from redrive.domain.units import SECOND
from redrive.health.blockers.records import BlockerCode, HealthReport, WorkBlocker
from redrive.health.blockers.survey import MAX_BLOCKERS, survey_health
from redrive.health.failures.records import FailureReport
from redrive.ledger.base import Ledger
from redrive.ledger.statements import ledger_now
from redrive.ledger.tx import Tx

_log = logging.getLogger("redrive.console")
_SURGE_QUERY: Final = "surges"
_SURGE_REUSE_S: Final = 60
"""A search for surges reads days of failures, so all users share its result for as long as workers do."""
_SURGE_WAIT_S: Final = 0.05
"""Enough for a small ledger. The overview shows the result of a longer search when it updates itself."""
_LINK_WAIT_S: Final = 0.5
"""The page that an alert links to may not update itself."""


class AlertList(NamedTuple):
    """The surges, followed by the incidents."""

    alerts: list[WorkBlocker]
    may_lack_surges: bool = False
    """Whether no recent search for surges has succeeded."""


class _SurgeSearch(NamedTuple):
    started_at: int
    previous: list[Surge] | None
    """The surges to show until this search finishes."""


def list_alerts(
    ledger: Ledger, queries: BackgroundQueries, report: HealthReport, tenant: str | None, *, is_linked: bool = False
) -> AlertList:
    """Return the surges and the incidents of ``report``, which surveyed ``tenant`` or all work."""
    if not report.blockers:
        return AlertList([])
    conditions = ledger.read_sync(lambda tx: find_incidents(tx, report))
    incident_ids = {blocker.id for blockers in conditions.values() for blocker in blockers}
    incidents = [blocker for blocker in report.blockers if blocker.id in incident_ids]
    incidents.sort(key=is_tenant_destination)  # the team's own work comes first
    failures = [blocker for blocker in report.blockers if blocker.code.is_failure]
    wait_s = _LINK_WAIT_S if is_linked else _SURGE_WAIT_S
    surges = _recent_surges(ledger, queries, report.now_at, wait_s) if failures else []
    if surges is None:
        return AlertList(incidents, may_lack_surges=True)
    current = [surge for surge in surges if tenant in (None, surge.tenant) and _continues(surge, failures)]
    return AlertList([*current, *incidents])


def without_duplicates(alerts: list[WorkBlocker], failures: FailureReport) -> list[WorkBlocker]:
    """Leave out the ``failing`` alert of work that is not being retried and has an alert about its dead letters."""
    dead = {(alert.scope, alert.name) for alert in alerts if alert.code is BlockerCode.DEAD_LETTERS}
    dead -= {(group.kind.value, group.name) for group in failures.groups if group.waiting}
    return [
        alert
        for alert in alerts
        if isinstance(alert, Surge) or alert.code is not BlockerCode.FAILING or (alert.scope, alert.name) not in dead
    ]


def find_alert(ledger: Ledger, queries: BackgroundQueries, incident_id: str, tenant: str | None) -> WorkBlocker | None:
    """Return the current incident or surge with this ID, as it affects ``tenant`` if it does."""
    report = ledger.read_sync(lambda tx: _survey(tx, ledger, tenant))
    alerts = list_alerts(ledger, queries, report, tenant, is_linked=True).alerts
    alert = next((one for one in alerts if one.id == incident_id), None)
    return find_alert(ledger, queries, incident_id, None) if alert is None and tenant is not None else alert


def is_tenant_destination(blocker: WorkBlocker) -> bool:
    """Return whether a blocker is about a destination of a tenant other than the default one."""
    return blocker.scope == "destination" and blocker.tenant not in (None, NO_OWNER, DEFAULT_TENANT)


def _survey(tx: Tx, ledger: Ledger, tenant: str | None = None) -> HealthReport:
    now = ledger_now(tx, ledger.estimate())
    return survey_health(tx, now, tenant=tenant, limit=MAX_BLOCKERS, ignored_handlers=(ALERT,))


def _continues(surge: Surge, failures: list[WorkBlocker]) -> bool:
    """Return whether a surge's work still fails or is dead, so that a recovery ends its alert at once."""
    if surge.scope == "handler" and executor_of(surge.name) != WEBHOOK:
        return any((failure.scope, failure.name) == (surge.scope, surge.name) for failure in failures)
    if surge.scope == "destination":
        return any(failure.name == surge.name or failure.scope in ("all", "tenant") for failure in failures)
    return any(failure.scope != "handler" or failure.name == surge.name for failure in failures)


def _recent_surges(ledger: Ledger, queries: BackgroundQueries, now: int, wait_s: float) -> list[Surge] | None:
    """Return the result of a recent search, if any. A slow search continues in the background."""

    def read(tx: Tx) -> list[Surge]:
        report = _survey(tx, ledger)
        return [surge for surges in find_surges(tx, report, report.now_at).values() for surge in surges]

    def search() -> list[Surge] | None:
        try:
            return ledger.read_sync(read)
        except Exception:  # the page still shows the failures themselves
            _log.exception("the search for surges failed")
            return None

    latest = queries.find(_SURGE_QUERY)
    if latest is None or (latest.done and now - latest.about.started_at >= _SURGE_REUSE_S * SECOND):
        previous = latest.result() if latest is not None and latest.age_s < 2 * _SURGE_REUSE_S else None
        latest = queries.begin([_SURGE_QUERY], search, about=_SurgeSearch(now, previous))
    surges: list[Surge] | None = latest.result() if latest.wait(wait_s) else latest.about.previous
    return surges
