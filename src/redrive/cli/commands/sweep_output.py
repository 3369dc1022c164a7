"""Output shared by the ``sweep`` and ``retention`` commands."""

from collections.abc import Sequence

from redrive.cli.output import Output, format_utc, plural
from redrive.ledger.times import format_span
lazy from redrive.sweeps.catalog.periods import describe_invalid_periods, name_tenants
lazy from redrive.sweeps.checks.check import PolicyFinding
lazy from redrive.sweeps.policies.scope import NO_TENANT_HINT
lazy from redrive.sweeps.selection.impact import Impact
lazy from redrive.sweeps.selection.survey import format_percent
lazy from redrive.sweeps.setup.rehearsal import PolicyRehearsal


def print_findings(out: Output, findings: Sequence[PolicyFinding], *, with_notes: bool) -> None:
    """Print a check's errors and warnings, its consequences, and its other notes or their number."""
    visible = [finding for finding in findings if with_notes or finding.is_consequence or not finding.is_note]
    for finding in visible:
        level = "error" if finding.stops else "note" if finding.is_note else "warning"
        out.line(f"{finding.policy}: {level}: {finding.what}")
        if finding.hint:
            out.line(f"  {finding.hint}")
    if all(finding.is_note for finding in findings):
        out.line("no problems found")
    if hidden_count := len(findings) - len(visible):
        out.note(f"add --notes to print {plural(hidden_count, 'more note')} about the schema")


def print_rehearsal(out: Output, rehearsal: PolicyRehearsal) -> None:
    """Print the numbers of rows that a rehearsal swept and restored, or why it was skipped."""
    if rehearsal.skipped is not None:
        out.line(f"{rehearsal.policy}: not rehearsed: {rehearsal.skipped}")
        return
    restored = "tried no restore" if rehearsal.restored is None else f"restored {rehearsal.restored:,} exactly"
    out.line(f"{rehearsal.policy}: the rehearsal swept {plural(rehearsal.deleted, 'row')}, {restored}, and rolled back")


def describe_cutoff(impact: Impact) -> str:
    """Describe which rows have expired: ``from before 2026-07-04 02:00:00Z (keep 180 d)``."""
    exception = ", except for tenants with their own period" if impact.tenant_periods else ""
    period = f" (keep {format_span(impact.keep_us)})" if impact.keep_us else ""
    return f"from before {format_utc(impact.cutoff_at)}{period}{exception}"


def describe_held(count: int) -> str:
    """Return the end of a sentence about a sweep that keeps ``count`` held rows."""
    return f", and keep {count:,} held" if count else ""


def print_impact(out: Output, impact: Impact, *, suggest_check: bool = True) -> None:
    """Print a sweep's cutoff, affected tables, holds and warnings."""
    out.line(f"{impact.policy}: the policy covers rows {describe_cutoff(impact)}")
    print_impact_counts(out, impact, suggest_check=suggest_check)


def print_impact_counts(out: Output, impact: Impact, *, suggest_check: bool = True) -> None:
    """Print a sweep's affected tables, holds and warnings."""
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
    _print_remaining_rows(out, impact, suggest_check=suggest_check)
    if impact.invalid_period_tenants:
        out.warn(describe_invalid_periods(impact.invalid_period_tenants))
    if impact.over_limit_tenants:
        out.warn(f"because of max_share, the rows of {name_tenants(impact.over_limit_tenants)} require confirmation")
    elif impact.over_limit:
        cause = "this exceeds max_share" if impact.max_share else "the policy is new or changed, and has no archive"
        out.warn(f"{cause}, so the sweep requires confirmation")


def _print_remaining_rows(out: Output, impact: Impact, *, suggest_check: bool) -> None:
    for table, count in impact.blocked_by.items():
        out.line(f"blocked by {table}: {plural(count, 'expired row')}")
    stuck = sum(impact.stuck_by.values())
    if (waiting := sum(impact.blocked_by.values()) - stuck) > 0:
        out.line(f"of the blocked rows, {waiting:,} only wait for archived or younger rows to expire; stuck: {stuck:,}")
    if impact.without_tenant:
        out.line(f"stuck without a tenant: {plural(impact.without_tenant, 'expired row')}; {NO_TENANT_HINT}")
    if impact.stuck_by and suggest_check:
        out.note(f"to see how to unblock them, run: redrive sweep check {impact.policy}")
