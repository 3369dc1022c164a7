"""Output shared by the ``sweep`` and ``retention`` commands."""

from __future__ import annotations

from typing import TYPE_CHECKING

from redrive.cli.output import Output, plural, utc
from redrive.ledger.times import span

if TYPE_CHECKING:
    from redrive.cleanup.impact import Impact


def print_impact(out: Output, impact: Impact) -> None:
    """Print a sweep's cutoff, affected tables, holds and warnings."""
    from redrive.cleanup.impact import percent

    exception = ", except for tenants with their own period" if impact.tenant_periods else ""
    period = f" (keep {span(impact.keep_us)})" if impact.keep_us else ""
    out.line(f"{impact.policy}: cutoff {utc(impact.cutoff_at)}{period}{exception}")
    head = ["TABLE", f"TO {impact.action.upper()}", "TOTAL", "SHARE"]
    tables = [[one.table, f"{one.affected:,}", f"{one.total:,}", percent(one.share)] for one in impact.tables]
    out.table(head, tables, right=head[1:])
    if impact.upper_bound:
        out.line("these counts include any rows that the divide function leaves out")
    for one in impact.holds:
        protected = f"{plural(one.covered, 'row')} ({one.protected:,} expired)" if one.covered else "NO ROWS"
        out.line(f"holds on {one.table} from {one.source}: {one.open:,} open, protecting {protected}")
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
