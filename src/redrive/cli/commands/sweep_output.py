"""Output shared by the ``sweep`` and ``retention`` commands."""

from __future__ import annotations

from typing import TYPE_CHECKING

from redrive.cli.output import Output, format_utc, plural
from redrive.ledger.times import format_span

if TYPE_CHECKING:
    from redrive.cleanup.impact import Impact


def print_impact(out: Output, impact: Impact) -> None:
    """Print a sweep's cutoff, affected tables, holds and warnings."""
    from redrive.cleanup.impact import format_percent

    exception = ", except for tenants with their own period" if impact.tenant_periods else ""
    period = f" (keep {format_span(impact.keep_us)})" if impact.keep_us else ""
    out.line(f"{impact.policy}: cutoff {format_utc(impact.cutoff_at)}{period}{exception}")
    headers = ["TABLE", f"TO {impact.action.upper()}", "TOTAL", "SHARE"]
    tables = [
        [
            table_impact.table,
            f"{table_impact.affected:,}",
            f"{table_impact.total:,}",
            format_percent(table_impact.share),
        ]
        for table_impact in impact.tables
    ]
    out.table(headers, tables, right=headers[1:])
    if impact.upper_bound:
        out.line("these counts include any rows that the divide function leaves out")
    for hold_count in impact.holds:
        protected = (
            f"{plural(hold_count.covered, 'row')} ({hold_count.protected:,} expired)"
            if hold_count.covered
            else "NO ROWS"
        )
        out.line(
            f"holds on {hold_count.table} from {hold_count.source}: {hold_count.open:,} open, protecting {protected}"
        )
    if not impact.holds:
        out.line("no legal holds are configured")
    for table, count in impact.blocked_by.items():
        out.line(f"blocked by {table}: {plural(count, 'expired row')}")
    if impact.blocked_by:
        out.note("to delete referring rows too, list their table in children; if it has a policy, in delete_unexpired")
    if impact.warning:
        out.warn(impact.warning)
    if impact.over_limit:
        out.warn("this exceeds max_share, so the sweep requires confirmation")
