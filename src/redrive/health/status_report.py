"""The parts of ``redrive status``, read from one snapshot so that they share their queries."""

from redrive.health.blockers.records import HealthReport
from redrive.health.blockers.survey import survey_health
from redrive.health.failures.records import FailureReport
from redrive.health.failures.snapshot import CurrentFailures
from redrive.ledger.base import Ledger
from redrive.ledger.stats.cached_reads import with_cached_reads
from redrive.ledger.stats.status import StatusView, status
from redrive.ledger.tx import Tx


def read_status(ledger: Ledger, max_failures: int) -> tuple[StatusView, FailureReport, HealthReport]:
    """Return the summary, the most urgent failure groups and the blockers of the whole ledger. Blocks."""
    estimate = ledger.estimate()

    def query(tx: Tx) -> tuple[StatusView, FailureReport, HealthReport]:
        view = status(tx, estimate)
        failures = CurrentFailures(tx, view.now_at)
        health = survey_health(tx, view.now_at, failures=failures)
        return view, failures.report(max_failures), health

    return ledger.read_sync(lambda tx: query(with_cached_reads(tx)))
