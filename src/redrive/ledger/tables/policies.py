"""Policies by version. A process reads each once, even if it opens several ledgers: a version is a hash of the policy,
so that it means the same on all of them.
"""

from __future__ import annotations

from typing import Final

from redrive.domain.policy import Policy
from redrive.errors import LedgerCorrupt
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

_known: Final[dict[int, Policy]] = {}


def known(version: int) -> Policy | None:
    """A policy that this process has read before."""
    return _known.get(version)


def policy_of(tx: Tx, version: int) -> Policy:
    """The policy of a version. Raises :class:`LedgerCorrupt` where the ledger does not have it."""
    policy = _known.get(version)
    if policy is None:
        rows = tx.rows(sql("policy_find"), (version,))
        if not rows:
            raise LedgerCorrupt(f"policy {version} is not on the ledger")
        policy = Policy.from_spec(rows[0][0])
        if policy.version == version:  # what somebody has changed on this ledger holds for no other
            _known[version] = policy
    return policy
