"""Lost wake-ups, and the rule that only a test marked ``repairs`` may need one repaired."""

import logging
import os
import tempfile
from pathlib import Path

_FOLDER = Path(tempfile.gettempdir())


def delete_wakeup_records(ledger):
    """Delete every record through which workers would learn that waiting work can continue."""

    def delete(tx, now):
        is_postgres = tx.dialect == "postgres"
        schema = "{schema}." if is_postgres else ""
        for table in ["order_wakeup", "batch_watch", *["parked_flow", "parking_wakeup"] * is_postgres]:
            tx.run(f"DELETE FROM {schema}{table}")
        tx.run(f"UPDATE {schema}order_turn SET review_at = NULL")

    ledger.transact_sync(delete)


def repair(ledger):
    """Run the repair duty's search once, and return the number of repairs."""
    from redrive.ledger.lifecycle.repair import repair_in_steps

    return sum(repair_in_steps(ledger))


def record_repairs(test_pid):
    """Write this process's repairs where the test process finds them. Unlike a handler, a filter survives log setup."""
    path, log = _repair_log(test_pid), logging.getLogger("redrive.repair")

    def record(entry):
        with path.open("a") as file:
            print(entry.getMessage(), file=file)
        return True

    log.setLevel(logging.WARNING)
    log.filters = [record]


def take_repairs():
    """Return and forget the repairs of this process, and of the programs that it started through the fork server."""
    path = _repair_log(os.getpid())
    messages = path.read_text().splitlines() if path.exists() else []
    path.unlink(missing_ok=True)
    return messages


def _repair_log(test_pid):
    return _FOLDER / f"redrive-repairs-{test_pid}.log"
