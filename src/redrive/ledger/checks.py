"""Results of ``redrive check``, and the checks that both databases share."""

from collections.abc import Iterator, Sequence
from typing import Final, Literal, NamedTuple

from redrive.errors import RUN_INIT_HINT, RedriveError
from redrive.ledger.migrate import FINISH_COMMAND, SchemaMigration, pending_migrations
from redrive.ledger.tables.retention import RetentionRules

CLOCK_ALARM_US: Final = 1_000_000
"""Clock skew from ledger time that triggers a warning, because the host's log and file timestamps become misleading."""


class CheckResult(NamedTuple):
    """The result of one check. ``warning`` means degraded but working; ``failed`` means not working."""

    check: str
    value: str
    state: Literal["ok", "warning", "failed"]
    advice: str | None


def ok(check: str, value: object) -> CheckResult:
    """Build the result of a check that passed."""
    return CheckResult(check, str(value), "ok", None)


def warning(check: str, value: object, advice: str) -> CheckResult:
    """Build a warning, with ``advice`` on how to resolve it."""
    return CheckResult(check, str(value), "warning", advice)


def failed(check: str, value: object, advice: str | None) -> CheckResult:
    """Build the result of a failed check, with ``advice`` on how to fix it."""
    return CheckResult(check, str(value), "failed", advice)


def check_from_error(check: str, error: RedriveError) -> CheckResult:
    """Convert an error to a failed check."""
    return failed(check, error.message, error.hint)


def check_schema_version(known: Sequence[SchemaMigration], version: int) -> Iterator[CheckResult]:
    """Compare the ledger's schema ``version`` with the migrations in this release."""
    if version == 0:
        yield failed("schema", "there is no ledger yet", RUN_INIT_HINT)
        return
    pending, second_phase = pending_migrations(known, version)
    newest = known[-1].version
    version_text = f"{version} (the latest in this release is {newest})"
    if pending:
        yield failed(
            "schema",
            version_text,
            f"run: redrive ledger migrate (pending: {', '.join(migration.label for migration in pending)})",
        )
    elif version > newest:
        yield warning("schema", version_text, "a newer release is in use on this ledger; upgrade redrive on this host")
    else:
        yield ok("schema", version)
    if second_phase:
        names = ", ".join(migration.label for migration in second_phase)
        yield warning("second phase", f"pending: {names}", f"once every worker runs this release: {FINISH_COMMAND}")


def check_retention(rules: RetentionRules | None) -> CheckResult:
    """Report the ledger retention periods and the resulting deduplication window."""
    if rules is None or rules.shortest is None:
        return ok("retention", f"off: workers with these settings delete nothing; {RetentionRules().window}")
    return ok("retention", f"{rules}; {rules.window}")


def clock(difference_us: int, margin_us: int, which: str) -> CheckResult:
    """Check the host's clock skew against the clock named ``which``.

    ``difference_us`` is positive if the host is ahead. ``margin_us`` is the measurement error.
    """
    value = f"{difference_us / 1e6:+.3f} s against {which} (±{margin_us / 1e6:.3f} s)"
    if abs(difference_us) - margin_us <= CLOCK_ALARM_US:
        return ok("clock", value)
    return warning(
        "clock", value, "synchronize the clocks with NTP; leases and due times use ledger time, but logs use host time"
    )
