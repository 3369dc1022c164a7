"""The ledger's size, retention periods and old snapshots, for ``redrive check`` and the console."""

from collections.abc import Iterator

from redrive.ledger import checks
from redrive.ledger.base import Ledger
from redrive.ledger.checks import CheckResult
from redrive.ledger.maintenance.shared_retention import effective_periods
from redrive.ledger.stats.storage import LedgerStorage, measure
from redrive.ledger.tables.retention import RetentionRules
from redrive.ledger.tx import Tx


def read_storage(ledger: Ledger, rules: RetentionRules | None) -> LedgerStorage:
    """Measure the ledger. The result covers all tenants, so the caller must have access to all of them."""
    return ledger.read_sync(lambda tx: measure_storage(tx, ledger.estimate(), rules))


def measure_storage(tx: Tx, now: int, rules: RetentionRules | None) -> LedgerStorage:
    """Measure the ledger, and project its size under the periods in effect."""
    return measure(tx, now, effective_periods(tx, now, rules))


def read_retention(ledger: Ledger, rules: RetentionRules | None) -> RetentionRules | None:
    """Return the periods in effect, which differ from ``rules`` if workers have recorded others."""
    return ledger.read_sync(lambda tx: effective_periods(tx, ledger.estimate(), rules))


def check_storage(ledger: Ledger, rules: RetentionRules | None) -> Iterator[CheckResult]:
    """Report the ledger's size. Warn if it is growing and keeps every successful delivery, and about old snapshots."""
    storage = read_storage(ledger, rules)
    eventual = "unbounded" if storage.eventual_size is None else f"eventually about {size_text(storage.eventual_size)}"
    value = f"{size_text(storage.size)}, adding about {size_text(storage.daily_growth)} a day, {eventual}"
    is_growing = storage.daily_growth > 0 and "delivered" in storage.kept_forever
    yield CheckResult("size", value, "warning" if is_growing else "ok", storage.advice)
    for holder in storage.old_snapshots:
        yield checks.warning("old snapshot", holder.description, f"it blocks VACUUM and slows claims: {holder.advice}")


def size_text(size: float) -> str:
    """Format a number of bytes in decimal units, such as ``1.5 GB``."""
    for unit, scale in (("TB", 1e12), ("GB", 1e9), ("MB", 1e6), ("kB", 1e3)):
        if size >= scale:
            return f"{size / scale:,.1f} {unit}"
    return f"{size:.0f} bytes"
