"""Process-wide cache of retry policies. A version is a hash of the policy, so all ledgers can share the cache."""

from functools import lru_cache
from typing import Final

from redrive.domain.policy import ResolvedPolicy
from redrive.domain.ports import RowRejected
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

_policy_cache: Final[dict[int, ResolvedPolicy]] = {}


def get_cached(version: int) -> ResolvedPolicy | None:
    """Return the cached policy with this version, or None."""
    return _policy_cache.get(version)


def load_policy(tx: Tx, version: int) -> ResolvedPolicy:
    """Return the policy with this version. Raises :class:`RowRejected` if it is missing from the ledger."""
    policy = _policy_cache.get(version)
    if policy is None:
        rows = tx.rows(sql("policy_find"), (version,))
        if not rows:
            raise RowRejected(f"policy {version} is missing from the ledger")
        policy = ResolvedPolicy.from_spec(rows[0][0])
        if policy.version == version:  # never cache a modified row, which would affect other ledgers
            _policy_cache[version] = policy
    return policy


@lru_cache(maxsize=1024)
def policy_row(policy: ResolvedPolicy) -> tuple[int, str]:
    """Return a policy's version and stored form."""
    return policy.version, policy.spec()
