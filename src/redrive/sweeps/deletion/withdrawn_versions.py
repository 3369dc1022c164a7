"""Versions of a policy that a restore has undone.

A worker keeps the policy that it started with, so it would delete the rows that were restored after a correction. Its
sweeps therefore wait for confirmation, and it leaves running sweeps to other workers. The newest audit entry about a
version holds the version's state.

If the policy was only disabled for the restore of some tenants, only those tenants wait.
"""

import json
from collections.abc import Collection
from typing import Final, NamedTuple

from redrive.ledger.limits.scope_names import register_policy
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tx import Tx
from redrive.sweeps.policies.policy import RetentionPolicy

_ACTION: Final = "sweep.policy_version"


class Withdrawal(NamedTuple):
    """The restore that withdrew a version."""

    sweep: str
    tenants: list[str] | None
    """The tenants for which the version is withdrawn, or None for all."""

    @property
    def reason(self) -> str:
        """Why a whole sweep needs confirmation."""
        return (
            f"it uses an earlier version of the policy, and would delete the rows restored from {self.sweep} again; "
            "restart the workers, or confirm it if you have changed the policy back"
        )


def withdraw_version(
    tx: Tx, now: int, policy: str, version: str, sweep: str, actor: str, reason: str, tenants: Collection[str] | None
) -> None:
    """Record that ``sweep``, which ran with ``version``, is being restored under another version of its policy."""
    register_policy(tx, now, policy)  # makes other restores wait
    earlier = find_withdrawal(tx, policy, version) or Withdrawal(sweep, [])
    state: dict[str, object] = {"withdrawn_by": sweep}
    if tenants is not None and earlier.tenants is not None:
        state["tenants"] = sorted({*tenants, *earlier.tenants})
    append_audit(tx, now, actor, _ACTION, _target(policy, version), reason, None, json.dumps(state))


def reinstate_version(
    tx: Tx, now: int, policy: RetentionPolicy, actor: str, reason: str, tenants: Collection[str] | None
) -> None:
    """Let a policy sweep some ``tenants``, or all, without confirmation again, if its version was withdrawn."""
    register_policy(tx, now, policy.name)  # waits for restores
    if (withdrawal := find_withdrawal(tx, policy.name, policy.version)) is None:
        return
    remaining = [] if tenants is None else [name for name in withdrawal.tenants or () if name not in tenants]
    state = {"withdrawn_by": withdrawal.sweep, "tenants": remaining} if remaining else {"withdrawn_by": None}
    if tenants is None or withdrawal.tenants not in (None, remaining):
        append_audit(tx, now, actor, _ACTION, _target(policy.name, policy.version), reason, None, json.dumps(state))


def find_withdrawal(tx: Tx, policy: str, version: str) -> Withdrawal | None:
    """Return the withdrawal of a policy's version, if there is one."""
    entries = tx.rows(sql("audit_newest"), (_target(policy, version), _ACTION, 0))
    state = json.loads(entries[0][1]) if entries else {}
    return Withdrawal(state["withdrawn_by"], state.get("tenants")) if state.get("withdrawn_by") else None


def _target(policy: str, version: str) -> str:
    return f"policy {policy}@{version}"
