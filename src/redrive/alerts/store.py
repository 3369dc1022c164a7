"""Alerts in the ledger. All functions block.

A notice can name any tenant, so it is stored in its alert's row and not in its job, where a tenant's users could read
it. One more row has the tracker. The times of the digest and of the search for surges are kept with those of the
maintenance jobs.
"""

import json
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

from redrive.alerts import harm
from redrive.alerts.conditions import MAX_EXAMPLES, Condition, Incidents, Surge, find_conditions, surge_conditions
from redrive.alerts.digest import digest_notice
from redrive.alerts.notices import AlertNotice
from redrive.alerts.surges.endpoints import find_endpoint_surges
from redrive.alerts.surges.history import FailureHistory
from redrive.alerts.surges.own_work import find_own_surges
from redrive.alerts.tracking import Alert, AlertTracker
from redrive.domain.delivery import Lease
from redrive.domain.handlers import ALERT, ALERT_TENANT
from redrive.domain.policy import JOBS, Policy
from redrive.domain.units import DAY, HOUR, MINUTE
from redrive.health.blockers.records import BlockerCode, HealthReport
from redrive.jobs.producer.notices import enqueue_notice
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import alert_leases
from redrive.ledger.maintenance.election import reopen_election, set_election_time
from redrive.ledger.statements import ledger_now, prefer_index_scans, sql
from redrive.ledger.stats.duties import ALERT_REVIEW
from redrive.ledger.tables.location import check_location
from redrive.ledger.tx import Tx

_POLICY: Final = JOBS.overlay(Policy(max_attempts=1000, max_age="1d", base="5s", cap="2m", retry_after_cap="10m"))
_TRACKER_ROW: Final = "tracker"
_DIGEST_JOB: Final = "alert digest"
_SURGE_JOB: Final = "alert surges"
FAILED_SURVEY: Final = "alert survey failed"
"""The ``maintenance`` row with the time of a failure, until a search for surges succeeds. None starts for a minute."""
_SURGE_INTERVAL_US: Final = MINUTE
_RESEND_INTERVAL_US: Final = HOUR


class _StoredAlert(NamedTuple):
    name: str
    notice: str | None
    tracker: str | None
    unsent_due_at: int | None
    """When the notice is next due, if it is unsent."""
    undelivered_since: int | None


class _StoredAlerts:
    """The rows as one transaction read them, and the tracker that they contain."""

    def __init__(self, tx: Tx) -> None:
        self.rows = list(map(_StoredAlert._make, tx.rows(sql("alert_groups"))))
        self.tracker_json = next((row.tracker for row in self.rows if row.tracker), AlertTracker().to_json())
        self.tracker = AlertTracker.from_json(self.tracker_json)
        self.latest: dict[str, AlertNotice] = {}
        """The latest notice of each unresolved alert."""
        self.unsent: dict[str, int] = {}
        """When each alert's unsent notice is next due."""
        self.lost: dict[str, int] = {}
        """When each alert's notice that expired or was refused can be enqueued again."""
        self.digest_at, self.searched_at, self.failed_at, self.last_died_at = (
            at or 0 for at in tx.rows(sql("alert_times"), (_DIGEST_JOB, _SURGE_JOB, FAILED_SURVEY))[0]
        )
        for row in self.rows:
            if row.notice and row.unsent_due_at is not None:
                self.unsent[json.loads(row.notice)["id"]] = row.unsent_due_at
            elif row.undelivered_since is not None:
                self.lost[row.name] = row.undelivered_since + _RESEND_INTERVAL_US
            if row.notice and row.name in self.tracker.alerts:
                self.latest[row.name] = json.loads(row.notice)

    @property
    def has_keys_with_lines(self) -> bool:
        """Whether the tracker was last stored by 0.9.0, whose keys of dead letters included a line number."""
        return '"reminders"' in self.tracker_json

    def save(
        self,
        tx: Tx,
        now: int,
        *,
        ledger: Ledger,
        notices: list[AlertNotice],
        digest: AlertNotice | None,
        searched_at: int,
    ) -> None:
        """Store the tracker and enqueue notices, unless another worker or an erasure has changed the rows."""
        if set(map(tuple, tx.rows(sql("erase_alerts_lock")))) != {row[:2] for row in self.rows}:
            return
        if not tx.run(sql("alert_tracker_save"), (_TRACKER_ROW, self.tracker.to_json(), self.tracker_json)):
            return
        for row in self.rows:
            if row.name not in (_TRACKER_ROW, *self.tracker.alerts) and row.unsent_due_at is None:
                tx.run(sql("alert_group_delete"), (row.name,))
        if searched_at != self.searched_at:
            tx.run(sql("maintenance_set"), (_SURGE_JOB, searched_at))
            tx.run(sql("maintenance_forget"), (FAILED_SURVEY,))
        if digest is not None and tx.run(sql("maintenance_elect"), (_DIGEST_JOB, now, now - DAY)):
            notices = [*notices, digest]
        for notice in notices:
            payload = {"alert": notice["id"], "status": notice["status"]}
            seq = enqueue_notice(ledger, tx, now, handler=ALERT, tenant=ALERT_TENANT, payload=payload, policy=_POLICY)
            tx.run(sql("alert_notice_save"), (notice["id"], json.dumps(notice), seq))


class _SurveyResult(NamedTuple):
    incidents: Incidents
    digest: AlertNotice | None
    has_searched: bool
    now: int


def find_surges(
    tx: Tx, report: HealthReport, searched_at: int, *, has_deaths: bool = True, at_endpoints: bool = True
) -> dict[str, Sequence[Surge]]:
    """Return the surges since the previous search, by condition. The review of expected causes uses this too."""
    prefer_index_scans(tx)
    history = FailureHistory(tx, report.now_at, report.blockers, searched_at)
    has_failures = has_deaths or any(blocker.code is BlockerCode.FAILING for blocker in report.blockers)
    in_own_work = find_own_surges(history) if has_failures else []
    return surge_conditions(in_own_work, find_endpoint_surges(history) if at_endpoints else [])


def find_incidents(tx: Tx, report: HealthReport) -> Incidents:
    """Return the incidents of a report that deserve an alert, whichever notices have been sent."""
    owned, endpoints = _read_owned_destinations(tx, report)
    return find_conditions(report, {}, endpoints, owned)


def _read_owned_destinations(tx: Tx, report: HealthReport) -> tuple[set[str], set[str]]:
    """Return the report's destinations that belong to one tenant, and the customers' endpoints among them."""
    destinations = {blocker.name: None for blocker in report.blockers if blocker.scope == "destination"}
    rows = tx.rows(sql("alert_destinations"), (json.dumps(destinations),)) if destinations else []
    return {name for name, _ in rows}, {name for name, is_endpoint in rows if is_endpoint}


def _observe(tx: Tx, stored: _StoredAlerts, report: HealthReport, environment: str) -> _SurveyResult:
    """Update the tracker from a report, and from the state of the work that its incidents affect."""
    tracker, now = stored.tracker, report.now_at
    owned, endpoints = _read_owned_destinations(tx, report)
    incidents = find_conditions(report, tracker.conditions, endpoints, owned)
    is_due = tracker.has_unreported_surge or not 0 <= now - stored.searched_at < _SURGE_INTERVAL_US
    if with_surges := is_due and not 0 <= now - stored.failed_at < _SURGE_INTERVAL_US:
        has_deaths = stored.last_died_at > stored.searched_at - _SURGE_INTERVAL_US or tracker.has_surge
        incidents = {**incidents, **find_surges(tx, report, min(stored.searched_at or now, now), has_deaths=has_deaths)}
    named = {blocker.delivery for blockers in incidents.values() for blocker in blockers[:MAX_EXAMPLES]}
    examples = harm.read_examples(tx, list(filter(None, named)))
    tracker.observe(incidents, examples, now, complete=report.complete, with_surges=with_surges)
    if stored.has_keys_with_lines:
        tracker.join_alerts(Condition.renames)
    if ending := tracker.ending(now, complete=report.complete):
        examples = harm.read_examples(tx, {delivery for condition in ending for delivery in condition.examples})
        failed = harm.read_failed_work(tx, min(condition.since_at for condition in ending))
        tracker.end(examples, failed, now, complete=report.complete)
    digest = digest_notice(report.blockers, endpoints, environment, now) if now - stored.digest_at >= DAY else None
    return _SurveyResult(incidents, digest, with_surges, now)


def record_survey(ledger: Ledger, survey: Callable[[Tx, int], HealthReport]) -> bool:
    """Update the alerts from ``survey(tx, now)``, enqueue due notices, and return whether it searched for surges."""

    def read(tx: Tx) -> tuple[_StoredAlerts, _SurveyResult]:
        stored, report = _StoredAlerts(tx), survey(tx, ledger_now(tx, ledger.estimate()))
        return stored, _observe(tx, stored, report, ledger.environment)

    def read_outcomes(alert: Alert) -> list[str]:
        return ledger.read_sync(lambda tx: harm.read_outcomes(tx, alert.death_times, alert.dead_examples))

    stored, (incidents, digest, has_searched, now) = ledger.read_sync(read)
    tracker, environment = stored.tracker, ledger.environment
    notices = tracker.due_notices(incidents, stored.latest, stored.unsent, environment, now, read_outcomes, stored.lost)
    # A surge that has ended stays in view until it has been announced.
    searched_at = now if has_searched and not tracker.has_unreported_surge else stored.searched_at
    if digest or searched_at != stored.searched_at or tracker.to_json() != stored.tracker_json:
        save = partial(stored.save, ledger=ledger, notices=notices, digest=digest, searched_at=searched_at)
        ledger.transact_sync(save, "maintenance")
    return has_searched


def lease_notices(ledger: Ledger, limit: int, lease_us: int) -> list[Lease]:
    """Lease the notices that are due. A replayed job whose alert has a newer notice gets an empty payload."""

    def find_due(tx: Tx) -> list[int]:
        prefer_index_scans(tx, sort=False)
        return alert_leases.find_due(tx, ledger_now(tx, ledger.estimate()), limit)

    def lease_all(tx: Tx, now: int) -> list[Lease]:
        check_location(tx, ledger.where)
        notices = {seq: notice.encode() for seq, notice in tx.rows(sql("alert_notices"))}
        leases = [alert_leases.lease_job(tx, now, seq, lease_us, notices.get(seq, b"")) for seq in sorted(seqs)]
        return [lease for lease in leases if lease is not None]

    seqs = ledger.read_sync(find_due)
    return ledger.transact_sync(lease_all, "maintenance") if seqs else []


def schedule_review(ledger: Ledger) -> None:
    """Store when alerts next need a worker, so that a fleet that scales to zero starts one."""
    alerts, stored = ledger.peek_sync(lambda tx: (_StoredAlerts(tx), tx.rows(sql("maintenance_ran"), (ALERT_REVIEW,))))
    times = [*alerts.unsent.values(), *alerts.tracker.review_times(alerts.unsent, ledger.estimate(), alerts.lost)]
    if alerts.last_died_at > alerts.searched_at and not alerts.tracker.has_unreported_surge:
        times.append(max(alerts.searched_at, alerts.failed_at) + _SURGE_INTERVAL_US)
    if times and stored != [(min(times),)]:
        set_election_time(ledger, ALERT_REVIEW, min(times))
    elif stored and not times:
        reopen_election(ledger, ALERT_REVIEW)
