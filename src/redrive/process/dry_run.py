"""Dry runs: code runs as usual up to its first change, which is rolled back or left out.

The ledger and the swept databases handle their own transactions. Code with any other effect, such as a request or a
file, must call :func:`stop_if_dry_run` after its checks.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any


class DryRunReport:
    """The changes that a dry run has left out."""

    def __init__(self) -> None:
        self.changes: list[str] = []
        """Phrases that follow the word "would", such as ``replay 12 deliveries``."""
        self.audit_entries: list[dict[str, Any]] = []
        """The audit entries of the transaction that was rolled back."""
        self.details: dict[str, Any] = {}
        """Further fields for JSON output."""

    def as_dict(self) -> dict[str, Any]:
        """Return the report as a JSON-serializable dict."""
        return {**self.details, "dry_run": True, "changes": self.changes, "audit_entries": self.audit_entries}


class DryRunComplete(Exception):
    """Ends a dry run that has passed its checks. :func:`dry_run` catches it."""


_report: ContextVar[DryRunReport | None] = ContextVar("redrive_dry_run", default=None)
current_dry_run = _report.get
"""Return the report of the dry run that the caller is part of, or None."""


@contextmanager
def dry_run() -> Iterator[DryRunReport]:
    """Run the block as a dry run, and leave it at its first change. Other threads need a copy of the context."""
    report = DryRunReport()
    token = _report.set(report)
    try:
        yield report
    except DryRunComplete:
        pass
    finally:
        _report.reset(token)


def describe_change(*changes: str, **details: Any) -> None:
    """Add ``changes`` and the JSON fields in ``details`` to the report, if this is a dry run."""
    if (report := current_dry_run()) is not None:
        report.changes += changes
        report.details |= details


def stop_if_dry_run(*changes: str, **details: Any) -> None:
    """End the dry run, if there is one, after calling :func:`describe_change`."""
    if current_dry_run() is not None:
        describe_change(*changes, **details)
        raise DryRunComplete
