"""Election of one worker to run each periodic maintenance job."""

from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql


def try_win_election(ledger: Ledger, job: str, every_s: float) -> bool:
    """Return whether this process should run ``job`` now. One caller wins every ``every_s`` seconds. Blocks."""
    every_us = int(every_s * 1e6)
    rows = ledger.peek_sync(lambda tx: tx.rows(sql("maintenance_ran"), (job,)))
    if rows and rows[0][0] > ledger.estimate() - every_us:
        return False
    changed: int = ledger.transact_sync(
        lambda tx, now: tx.run(sql("maintenance_elect"), (job, now, now - every_us)), "maintenance"
    )
    return changed > 0


def set_election_time(ledger: Ledger, job: str, at: int) -> None:
    """Set the ledger time from which the wait for the next election for ``job`` is measured. Blocks."""
    ledger.transact_sync(lambda tx, now: tx.run(sql("maintenance_set"), (job, at)), "maintenance")


def reopen_election(ledger: Ledger, job: str) -> None:
    """Let the next caller of :func:`try_win_election` win immediately. Blocks."""
    ledger.transact_sync(lambda tx, now: tx.run(sql("maintenance_forget"), (job,)), "maintenance")
