"""Decide whether a new sweep needs confirmation, as a whole or for some tenants, and which rows it cannot read."""

from dataclasses import replace
from typing import Final, NamedTuple

import sqlalchemy as sa

from redrive.ledger.base import Ledger
from redrive.sweeps.catalog.graph import OWN_TENANTS
from redrive.sweeps.catalog.periods import name_tenants
from redrive.sweeps.database.tables import PARTITION, SWEEP
from redrive.sweeps.deletion.withdrawn_versions import Withdrawal, find_withdrawal
from redrive.sweeps.policies.omissions import SweepOmissions
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.runs.counting import count_by_table
from redrive.sweeps.selection.impact import has_first_sweep_limit
from redrive.sweeps.selection.survey import scopes
from redrive.sweeps.selection.target import SweptDatabase

_WRONGLY_HELD: Final = (
    "earlier sweeps may have counted rows as held only because their children have another kind of tenant; "
    "from now on, such rows are deleted unless a legal hold protects them"
)


class SweepAssessment(NamedTuple):
    """The restrictions with which a sweep begins."""

    stop_reason: str | None
    """Why the whole sweep needs confirmation."""
    omissions: SweepOmissions


def assess_sweep(target: SweptDatabase, ledger: Ledger, policy: RetentionPolicy, due_at: int) -> SweepAssessment:
    """Assess a sweep against ``max_share``, restores and the policy's earlier sweeps. Blocks."""
    rows, tenants = target.rows(policy), set[str]()
    with target.read_transaction() as db:
        unreadable = rows.count_unreadable(db)
        has_limit = policy.max_share is not None or has_first_sweep_limit(db, rows)
        stops_all = rows.graph.has_own_child_tenants and _may_have_wrongly_held(db, policy)
    reasons = [_WRONGLY_HELD] if stops_all else []
    if has_limit and (impact := count_by_table(target, policy, due_at)).over_limit:
        reasons.append(impact.over_limit)
        tenants.update(impact.over_limit_tenants)
        stops_all |= not impact.over_limit_tenants
    withdrawal = ledger.read_sync(lambda tx: find_withdrawal(tx, policy.name, policy.version))
    if withdrawal is not None and withdrawal.tenants is None:
        reasons.insert(0, withdrawal.reason)
        stops_all = True
    elif withdrawal is not None and (restored := find_exposed_tenants(target, policy, due_at, withdrawal)):
        reasons.append(f"rows of {name_tenants(restored)} were restored from {withdrawal.sweep}, and are not all held")
        tenants.update(restored)
    reason = "; ".join(reasons) or None
    if stops_all:
        return SweepAssessment(reason, SweepOmissions(unreadable=unreadable))
    return SweepAssessment(None, SweepOmissions(tuple(sorted(tenants)), reason, unreadable))


def find_exposed_tenants(
    target: SweptDatabase, policy: RetentionPolicy, due_at: int, withdrawal: Withdrawal
) -> list[str]:
    """Return the withdrawal's tenants that have expired rows without a hold."""
    rows, restored = target.rows(replace(policy, divide=None)), withdrawal.tenants or ()
    with target.read_transaction() as db:
        return [
            str(scope.tenant)
            for scope in scopes(db, rows, due_at - policy.keep_us)
            if str(scope.tenant) in restored and (counts := rows.count(db, scope)).due > counts.held
        ]


def _may_have_wrongly_held(db: sa.Connection, policy: RetentionPolicy) -> bool:
    """Return whether sweeps have counted held rows, and none has yet matched children's holds by their own tenants."""
    sweeps = sa.exists().where(SWEEP.c.policy == policy.name)
    is_exact = SWEEP.c.subject.contains(OWN_TENANTS)
    if db.scalar(sa.select(sweeps.where(is_exact, SWEEP.c.admitted_at.is_not(None)))):
        return False
    return bool(db.scalar(sa.select(sweeps.where(~is_exact, PARTITION.c.sweep == SWEEP.c.sweep, PARTITION.c.held > 0))))
