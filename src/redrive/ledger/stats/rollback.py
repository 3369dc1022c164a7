"""How far back a ledger can be rolled, according to the features that it has recorded."""

from __future__ import annotations

from typing import NamedTuple

from redrive.domain.ports import LIVE_US
from redrive.errors import Conflict
from redrive.ledger.checks import CheckResult, ok, warning
from redrive.ledger.features import FIRST_USE_HINT, FIRST_USE_REFUSED, OLDEST_TRACKED_RELEASE, Feature, record
from redrive.ledger.migrate import RunningWorker, is_older
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx


class RollbackLimit(NamedTuple):
    """The oldest release whose workers can run on a ledger."""

    oldest_release: str
    features: dict[str, str]
    """The release that each recorded feature requires, newest first."""
    older_workers: int
    """The number of live workers that started before the limit excluded their release."""

    def check_result(self) -> CheckResult:
        """Describe the limit for ``redrive check``."""
        oldest = _release_name(self.oldest_release)
        names = ", ".join(name for name, release in self.features.items() if _release_name(release) == oldest)
        if not names:
            return ok("rollback", f"back to {oldest}: no newer feature is in use")
        value = f"back to {oldest}, because of: {names}"
        if not self.older_workers:
            return ok("rollback", value)
        advice = f"upgrade the older workers ({self.older_workers} running); they cannot start again"
        return warning("rollback", value, advice)


def read_limit(tx: Tx, now: int) -> RollbackLimit:
    """Read the recorded features, including those that only a newer release knows."""
    features = {name: release for name, release, _ in tx.rows(sql("features_used"))}
    if not features:
        return RollbackLimit(OLDEST_TRACKED_RELEASE, {}, 0)
    release = next(iter(features.values()))
    return RollbackLimit(release, features, count_older_workers(tx, now, release))


def start_using(tx: Tx, now: int, feature: Feature) -> None:
    """Record a feature that has no trigger, or raise :class:`Conflict` while a live worker would mishandle it."""
    record(tx, feature)
    if count_older_workers(tx, now, feature.release):
        release = _release_name(feature.release)
        message = f"{FIRST_USE_REFUSED} {feature.description} while workers older than {release} are running"
        raise Conflict(message, hint=FIRST_USE_HINT)


def _release_name(version: str) -> str:
    """Return the release that a development version leads to, which is what users can install."""
    return version.partition(".dev")[0]


def count_older_workers(tx: Tx, now: int, release: str) -> int:
    """Count the live workers that are older than a release."""
    workers = map(RunningWorker._make, tx.rows(sql("migration_workers"), (now - LIVE_US,)))
    return sum(is_older(worker.version, release) for worker in workers)
