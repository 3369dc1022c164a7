"""The result for one destination or handler, as JSON and as the tables of the terminal and HTML reports."""

from dataclasses import dataclass
from typing import Any, NamedTuple

from redrive.ledger.times import format_iso, format_span, format_utc
from redrive.tuning.estimates.advice import Advice, AdviceVerdict
from redrive.tuning.estimates.history import RetryResult
from redrive.tuning.estimates.outage import longest_outage_us
from redrive.tuning.estimates.recovery import RecoveryEstimate
from redrive.tuning.output.change import SuggestedChange, settings
from redrive.webhooks.model import Destination


class ReportTable(NamedTuple):
    """A table of formatted cells."""

    title: str
    head: tuple[str, ...]
    rows: list[tuple[str, ...]]


@dataclass(frozen=True, slots=True)
class TuningFinding:
    """Estimates and advice. ``destination`` is None for a job handler."""

    destination: Destination | None
    recovery: RecoveryEstimate
    advice: Advice
    change: SuggestedChange | None

    @property
    def title(self) -> str:
        """The name of the policy's owner."""
        if self.destination is None or self.destination.is_internal:
            return f"handler {self.recovery.history.handler}"
        tenant = self.destination.tenant
        return f"destination {self.destination.name}" + ("" if tenant == "default" else f" of tenant {tenant}")

    @property
    def survived_outage(self) -> str:
        """The longest outage that the current policy survives."""
        outage_us = longest_outage_us(self.recovery.policy)
        return format_span(outage_us) if outage_us else "0 s"

    @property
    def new_max_attempts(self) -> int | None:
        """The recommended attempt cap, or None if no change is recommended."""
        budget = self.advice.recommendation
        return budget.max_attempts if budget and self.advice.verdict is AdviceVerdict.RECOMMENDED else None

    def as_dict(self) -> dict[str, Any]:
        """Return the finding as a JSON-serializable dictionary."""
        recovery, history = self.recovery, self.recovery.history
        return {
            "handler": history.handler,
            "destination": self.destination and self.destination.name,
            "tenant": self.destination and self.destination.tenant,
            "first_at": format_iso(min(history.arrivals)),
            "last_at": format_iso(max(history.arrivals)),
            "policy": settings(recovery.policy),
            **self.advice.as_dict(),
            "change": self.change and self.change.as_dict(),
            "totals": history.totals.as_dict(),
            "unknown_share": history.totals.unknown_attempts / max(history.totals.attempts, 1),
            "incidents": recovery.incidents,
            "failures": {fate.name.lower(): recovery.fates[fate] for fate in RetryResult},
            "by_attempt": [row.as_dict() for row in recovery.by_attempt()],
            "by_age": [row.as_dict() for row in recovery.by_age()],
            "by_category": [row.as_dict() for row in recovery.by_category()],
        }

    def facts(self) -> list[tuple[str, str]]:
        """Summarize the history as labels and values."""
        recovery, policy = self.recovery, self.recovery.policy
        totals, arrivals = recovery.history.totals, recovery.history.arrivals
        attempts = max(totals.attempts, 1)
        result_counts = [
            f"{count:,} {fate.name.lower().replace('_', ' ')}"
            for fate in RetryResult
            if (count := recovery.fates[fate])
        ]
        waits = {"queued": totals.queued_us, "in backoff": totals.backoff_us, "blocked": totals.blocked_us}
        waiting = ", ".join(f"{format_span(us // totals.deliveries)} {name}" for name, us in waits.items() if us)
        busy_share = totals.executing_us / max(totals.executing_us + sum(waits.values()), 1)
        return [
            ("Deliveries", f"{totals.deliveries:,} from {format_utc(min(arrivals))} to {format_utc(max(arrivals))}"),
            (
                "Current policy",
                f"max_attempts {policy.max_attempts}, cap {format_span(policy.cap)}, "
                f"max_age {format_span(policy.max_age)}",
            ),
            ("Survives outage of", f"{self.survived_outage}, with the worst case of jitter"),
            (
                "First attempt",
                f"{totals.succeeded_first:,} succeeded, {totals.failed_first:,} failed, "
                f"{totals.rejected_first:,} rejected permanently",
            ),
            ("After failing", ", ".join(result_counts) or "none"),
            ("Incidents", f"{recovery.incidents:,}"),
            (
                "Attempts",
                f"{totals.attempts:,}: {totals.unknown_attempts / attempts:.1%} with an unknown outcome, "
                f"{totals.throttled_attempts / attempts:.1%} throttled",
            ),
            ("Mean time waiting", waiting or "none"),
            (
                "Mean time executing",
                f"{format_span(totals.executing_us // totals.deliveries)} ({busy_share:.1%} of the total)",
            ),
        ]

    def conclusion(self) -> list[str]:
        """Return the verdict and, for a budget that gives up recoveries, its uncertainty."""
        lines, budget = [self.advice.summary], self.advice.recommendation
        if budget is not None and budget.recoveries_lost and budget.attempts_interval is not None:
            lines.append("95% interval of the attempts needed: {} to {}.".format(*budget.attempts_interval))
        return lines

    def tables(self) -> list[ReportTable]:
        """Return the non-empty tables. Attempts without a recovery are omitted, except for the last."""
        recovery = self.recovery
        by_attempt = ReportTable(
            "Recovery by attempt",
            ("Attempt", "Deliveries", "Incidents", "Recovered", "Rate", "Cumulative", "95% interval"),
            [
                (
                    *(f"{count:,}" for count in (row.attempt, row.deliveries, row.incidents, row.recovered)),
                    f"{row.rate:.1%}",
                    f"{row.cumulative:.1%}",
                    "-" if row.interval is None else "{:.1%} to {:.1%}".format(*row.interval),
                )
                for row in recovery.by_attempt()
                if row.recovered or row.attempt == recovery.last_attempt
            ],
        )
        by_age = ReportTable(
            "Recovery by age",
            ("Within", "Cumulative"),
            [(format_span(row.age_us), f"{row.cumulative:.1%}") for row in recovery.by_age()],
        )
        by_category = ReportTable(
            "Recovery by category",
            ("First failure", "Deliveries", "At attempt 2", "Eventually"),
            [
                (
                    row.category,
                    f"{row.deliveries:,}",
                    f"{row.rates[0]:.1%}" if row.rates else "-",
                    f"{row.cumulative:.1%}",
                )
                for row in recovery.by_category()
            ],
        )
        return [table for table in (by_attempt, by_age, by_category) if table.rows]


def outage_warning(findings: list[TuningFinding]) -> str | None:
    """Count the current policies that do not survive the stated outage, or return None if all do."""
    failed = [check for finding in findings if (check := finding.advice.outage) and not check.survives]
    if not failed:
        return None
    return (
        f"{len(failed):,} of {len(findings):,} policies {'does' if len(failed) == 1 else 'do'} not survive an outage "
        f"of {format_span(failed[0].outage_us)} with the worst case of jitter."
    )


def overview(findings: list[TuningFinding]) -> ReportTable:
    """Return one row per finding."""
    return ReportTable(
        "Overview",
        ("Policy of", "Deliveries", "Failed", "Incidents", "Max attempts", "Recommended", "Survives"),
        [
            (
                finding.title,
                f"{finding.recovery.history.totals.deliveries:,}",
                f"{finding.recovery.history.totals.failed_first:,}",
                f"{finding.recovery.incidents:,}",
                str(finding.recovery.policy.max_attempts),
                str(finding.new_max_attempts or finding.advice.verdict.replace("_", " ")),
                finding.survived_outage,
            )
            for finding in findings
        ],
    )
