"""The rules for plans: those of the configuration, and what an admin has set on the ledger for everybody.

The latter is stored in the audit alone: its newest entry holds, so that nobody changes it unseen.
"""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Final

from redrive.domain.actor import Role, permit
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.values import check_label, check_reason
from redrive.errors import Conflict
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tx import Tx

RULES: Final = "recovery.rules"
"""The action of the entries, and what they are about."""


def in_force(tx: Tx, configured: RecoveryRules) -> RecoveryRules:
    """The configured rules, with what the ledger says in place of theirs."""
    newest = tx.rows(sql("audit_newest"), (RULES, RULES, 0))
    if not newest:
        return configured
    return replace(configured, approve_over=RecoveryRules.parse(json.loads(newest[0][1])).approve_over)


def approve_over(
    tx: Tx,
    now: int,
    configured: RecoveryRules,
    most: int | None,
    *,
    reason: str,
    actor: str,
    seen: RecoveryRules | None = None,
) -> None:
    """Set from how many deliveries on a plan has to be approved. Raises :class:`~redrive.errors.Forbidden`, and
    :class:`~redrive.errors.Conflict` if it is not as in the rules that were ``seen``.
    """
    check_reason(reason)
    check_label(actor, "actor")
    permit(actor, Role.ADMIN, "say who has to approve the plans", None)
    before = in_force(tx, configured).approve_over
    if seen is not None and seen.approve_over != before:
        raise Conflict("who has to approve plans was changed meanwhile", param="approve_over", hint="look at it again")
    append_audit(tx, now, actor, RULES, RULES, reason, _rule_json(before), _rule_json(most))


def _rule_json(most: int | None) -> str:
    return json.dumps({"approve_over": "never" if most is None else most})
