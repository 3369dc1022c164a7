"""Alerts in the ledger. All functions block.

A notice can name any tenant, so it is stored with its group and not in its job, where a tenant's users could read it.
A group produces no notice while its previous one is unsent, which keeps notices in order and bounds their backlog.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from redrive.alerts.notices import AlertNotice
from redrive.alerts.tracking import AlertGroup, group_incidents
from redrive.domain.delivery import Lease
from redrive.domain.handlers import ALERT, ALERT_TENANT
from redrive.domain.policy import Policy
from redrive.insight.health.records import HealthReport
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import alert_leases
from redrive.ledger.maintenance.election import release_turn, set_turn_time
from redrive.ledger.statements import ledger_now, prefer_index_scans, sql
from redrive.ledger.stats.duties import ALERT_REVIEW
from redrive.ledger.tx import Tx
from redrive.producer.notices import enqueue_notice

TENANT: Final = ALERT_TENANT
"""The tenant of the notices' jobs."""
_POLICY: Final = Policy(max_attempts=1000, max_age="1d", base="5s", cap="2m", retry_after_cap="10m")


class _GroupRow(NamedTuple):
    name: str
    state: str
    unsent_due_at: int | None
    """When the group's unsent notice is next due. None if there is none."""


def _read_groups(tx: Tx) -> dict[str, _GroupRow]:
    return {row.name: row for row in map(_GroupRow._make, tx.rows(sql("alert_groups")))}


def _find_endpoints(ledger: Ledger, report: HealthReport) -> set[str]:
    """Return the IDs of a report's destinations that customers manage."""
    destinations = {blocker.name: None for blocker in report.blockers if blocker.scope == "destination"}
    if not destinations:
        return set()
    return {row[0] for row in ledger.peek_sync(lambda tx: tx.rows(sql("alert_endpoints"), (json.dumps(destinations),)))}


def record_survey(ledger: Ledger, survey: Callable[[Tx, int], HealthReport]) -> None:
    """Update the groups from ``survey(tx, now)``, which must list every incident, and enqueue due notices."""
    rows, report = ledger.read_sync(lambda tx: (_read_groups(tx), survey(tx, ledger_now(tx, ledger.estimate()))))
    grouped = group_incidents(report, _find_endpoints(ledger, report))

    def save(tx: Tx, now: int, *, group: AlertGroup, previous: str, notice: AlertNotice | None) -> None:
        if tx.run(sql("alert_group_save"), (group.name, group.to_json(), previous)) and notice is not None:
            payload = {"alert": notice["id"], "status": notice["status"]}
            seq = enqueue_notice(ledger, tx, now, handler=ALERT, tenant=TENANT, payload=payload, policy=_POLICY)
            tx.run(sql("alert_notice_save"), (group.name, json.dumps(notice), seq))

    for name in sorted(rows.keys() | grouped.keys()):
        row = rows.get(name) or _GroupRow(name=name, state=AlertGroup(name=name).to_json(), unsent_due_at=None)
        group, incidents = AlertGroup.from_json(row.state), grouped.get(name, {})
        group.observe(incidents, report.now_at, complete=report.complete)
        notice = group.next_notice(incidents, ledger.environment, report.now_at) if row.unsent_due_at is None else None
        if group.to_json() != row.state:
            ledger.transact_sync(partial(save, group=group, previous=row.state, notice=notice), "maintenance")


def lease_notices(ledger: Ledger, limit: int, lease_us: int) -> list[Lease]:
    """Lease the notices that are due. A replayed job whose group has a newer notice gets an empty payload."""

    def find_due(tx: Tx) -> list[int]:
        prefer_index_scans(tx, sort=False)
        return alert_leases.find_due(tx, ledger_now(tx, ledger.estimate()), limit)

    def lease_all(tx: Tx, now: int) -> list[Lease]:
        notices = {seq: notice.encode() for seq, notice in tx.rows(sql("alert_notices"))}
        leases = [alert_leases.lease_job(tx, now, seq, lease_us, notices.get(seq, b"")) for seq in sorted(seqs)]
        return [lease for lease in leases if lease is not None]

    seqs = ledger.read_sync(find_due)
    return ledger.transact_sync(lease_all, "maintenance") if seqs else []


def schedule_review(ledger: Ledger) -> None:
    """Store when alerts next need a worker, so that a fleet that scales to zero starts one."""
    rows, stored = ledger.peek_sync(lambda tx: (_read_groups(tx), tx.rows(sql("maintenance_ran"), (ALERT_REVIEW,))))
    times: list[int] = []
    for row in rows.values():
        if row.unsent_due_at is None:
            times += AlertGroup.from_json(row.state).review_times(ledger.estimate())
        else:
            times.append(row.unsent_due_at)
    if times and stored != [(min(times),)]:
        set_turn_time(ledger, ALERT_REVIEW, min(times))
    elif stored and not times:
        release_turn(ledger, ALERT_REVIEW)
