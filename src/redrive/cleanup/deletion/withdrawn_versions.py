"""Versions of a policy that a restore has undone.

A worker keeps the policy that it started with, so it would delete the rows that were restored after a correction. Its
sweeps therefore wait for confirmation, and it leaves running sweeps to other workers. The newest audit entry about a
version holds the version's state.
"""

from __future__ import annotations

import json
from typing import Final

from redrive.cleanup.policies.policy import RetentionPolicy
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tx import Tx

_ACTION: Final = "sweep.policy_version"


def withdraw_version(tx: Tx, now: int, policy: str, version: str, sweep: str, actor: str, reason: str) -> None:
    """Record that ``sweep``, which ran with ``version``, is being restored under another version of its policy."""
    append_audit(tx, now, actor, _ACTION, _target(policy, version), reason, None, json.dumps({"withdrawn_by": sweep}))


def reinstate_version(tx: Tx, now: int, policy: RetentionPolicy, actor: str, reason: str) -> None:
    """Let a policy sweep without confirmation again, if its version was withdrawn."""
    if describe_withdrawal(tx, policy) is not None:
        target = _target(policy.name, policy.version)
        append_audit(tx, now, actor, _ACTION, target, reason, None, json.dumps({"withdrawn_by": None}))


def describe_withdrawal(tx: Tx, policy: RetentionPolicy) -> str | None:
    """Return why a policy's sweeps need confirmation, or None if its version is not withdrawn."""
    entries = tx.rows(sql("audit_newest"), (_target(policy.name, policy.version), _ACTION, 0))
    if not entries or (sweep := json.loads(entries[0][1])["withdrawn_by"]) is None:
        return None
    return (
        f"it uses an earlier version of the policy, and would delete the rows restored from {sweep} again; "
        "restart the workers, or confirm it if you have changed the policy back"
    )


def _target(policy: str, version: str) -> str:
    return f"policy {policy}@{version}"
