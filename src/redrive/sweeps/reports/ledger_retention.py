"""Present ledger retention runs as sweeps in lists and reports.

These runs delete deliveries, so they have no partitions, which are deliveries themselves. Their only record is the
audit entry that :mod:`redrive.ledger.maintenance.purge` writes for each run that deleted anything.
"""

import hashlib
import json
from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Any

from redrive.domain.delivery import Disposition
from redrive.domain.handlers import OWN_RETENTION
from redrive.domain.schedule import format_due_time
from redrive.domain.units import SECOND
from redrive.domain.values import utc_us
from redrive.errors import NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.purge import PURGED
from redrive.ledger.queries.criteria import AuditFilter
from redrive.ledger.queries.search import MAX_PAGE, search_audit
from redrive.ledger.tables.audit import AuditEntry
from redrive.ledger.tables.retention import FINAL_STATES, MIN_RETENTION_US, parse_stored_rules
from redrive.sweeps.policies.policy import Holds, RetentionPolicy
from redrive.sweeps.reports.report import SweepView, TenantView


def is_retention_run(sweep: str) -> bool:
    """Return whether a sweep ID names a ledger retention run."""
    return sweep.startswith(f"{OWN_RETENTION}:")


def policy(ledger: Ledger) -> RetentionPolicy:
    """Build a policy for display in reports. ``keep_us`` is the shortest retention period of the last run."""
    rules = [parse_stored_rules(_run_details(entry)["rules"]) for entry in _purge_entries(ledger, limit=1)]
    keep_us = (rules[0].shortest if rules else None) or MIN_RETENTION_US
    return RetentionPolicy(
        OWN_RETENTION, "delivery", "disposition", "ended_at", keep_us, Holds("dead_letter", "seq"), key="seq"
    )


def list_runs(ledger: Ledger, limit: int, seen: tuple[int, str] | None = None) -> list[SweepView]:
    """Return the runs that deleted anything, newest first. ``seen`` is the previous page's last due time and ID."""
    until = None
    if seen is not None:
        # Pages are ordered by (due time, ID), so a run in the same second is still to come if its ID sorts lower.
        until = seen[0] + (SECOND if f"{OWN_RETENTION}:{format_due_time(seen[0])}" < seen[1] else 0)
    return [_to_sweep_view(entry) for entry in _purge_entries(ledger, limit=limit, until=until)]


def get_run(ledger: Ledger, sweep: str) -> SweepView:
    """Return one run. Raises :class:`NotFound`."""
    return _to_sweep_view(_find_entry(ledger, sweep))


def counts_by_state(ledger: Ledger, sweep: str) -> Iterator[TenantView]:
    """Yield a run's counts of deleted and retained deliveries for each final state."""
    details = _run_details(_find_entry(ledger, sweep))
    for state in FINAL_STATES:
        deleted, held = details[state.label], details["held"] if state is Disposition.DEAD else 0
        if deleted or held:
            counts = (deleted + held, deleted, held, 0, 0)
            yield TenantView(state.label, "done", *counts, None, "")


def _find_entry(ledger: Ledger, sweep: str) -> AuditEntry:
    """Find a run's audit entry. The run's ID contains the second in which it ended."""
    try:
        ended_at = utc_us(datetime.fromisoformat(sweep.partition(":")[2]))
    except ValueError:
        ended_at = None
    entries = [] if ended_at is None else _purge_entries(ledger, limit=1, since=ended_at, until=ended_at + SECOND)
    if not entries:
        raise NotFound(f"there is no sweep {sweep!r}", param="sweep", hint="see: redrive sweep list")
    return entries[0]


def _purge_entries(
    ledger: Ledger, *, limit: int, since: int | None = None, until: int | None = None
) -> Sequence[AuditEntry]:
    """Return the purge audit entries in a time range, newest first."""
    filters = AuditFilter(action=PURGED, target="ledger", since=since, until=until)
    return ledger.read_sync(lambda tx: search_audit(tx, filters, None, min(limit, MAX_PAGE))).items


def _run_details(entry: AuditEntry) -> dict[str, Any]:
    """Parse a run's audit entry. Entries written by 0.3.0 have no held count or duration."""
    return {"held": 0, "duration_us": 0, **json.loads(entry.after or "{}")}


def _to_sweep_view(entry: AuditEntry) -> SweepView:
    """Present a ledger purge's audit entry as a cleanup sweep, so that reports can list both.

    Fields that apply only to sweeps of application tables are 0 or None.
    """
    details = _run_details(entry)
    rules, began_at = parse_stored_rules(details["rules"]), entry.at - details["duration_us"]
    ended_at = entry.at // SECOND * SECOND
    return SweepView(
        id=f"{OWN_RETENTION}:{format_due_time(ended_at)}",
        policy=OWN_RETENTION,
        policy_version=hashlib.sha256(str(rules).encode()).hexdigest()[:12],
        due_at=ended_at,
        cutoff_at=began_at - (rules.shortest or 0),
        began_at=began_at,
        admitted_at=began_at,
        ended_at=entry.at,
        cancelled_at=None,
        cancelled_by=None,
        cancelled_why=None,
        partitions=0,
        done=0,
        deleted=sum(details[state.label] for state in FINAL_STATES),
        children=0,
        held=details["held"],
        narrowed=0,
        duration_us=details["duration_us"],
    )
