"""Effective replay rules: the configuration plus the approval threshold set by an admin.

The threshold is stored only in the audit log, where the newest entry applies, so it cannot change without a record.
"""

import json
from dataclasses import replace
from typing import Final

from redrive.domain.etags import ETag, check_etag
from redrive.domain.recovery_rules import RecoveryRules
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tx import Tx
from redrive.process.argument_types import require_type

RULES: Final = "recovery.rules"
"""Action and target of the audit entries that store the threshold."""


def effective_rules(tx: Tx, configured: RecoveryRules) -> RecoveryRules:
    """Return the configured rules with the ledger's approval threshold, if one is set."""
    newest = tx.rows(sql("audit_newest"), (RULES, RULES, 0))
    if not newest:
        return configured
    return replace(configured, approve_over=RecoveryRules.parse(json.loads(newest[0][1])).approve_over)


def is_stored(tx: Tx) -> bool:
    """Return whether the ledger has an approval threshold, which overrides every process's configuration."""
    return bool(tx.rows(sql("audit_newest"), (RULES, RULES, 0)))


def approve_over(
    tx: Tx,
    now: int,
    configured: RecoveryRules,
    most: int | None,
    *,
    reason: str,
    actor: str,
    seen: RecoveryRules | ETag | None = None,
) -> None:
    """Require approval for plans with more than ``most`` deliveries.

    Raises:
        Conflict: The current threshold differs from ``seen``.
    """
    if most is not None:
        require_type(most, int, "most")
    tx.rows(sql("audit_lock"))  # before reading, so that a concurrent change is detected
    before = effective_rules(tx, configured)
    check_etag(seen, before.etag, "the approval threshold")
    append_audit(tx, now, actor, RULES, RULES, reason, _rule_json(before.approve_over), _rule_json(most))


def _rule_json(threshold: int | None) -> str:
    return json.dumps({"approve_over": "never" if threshold is None else threshold})
