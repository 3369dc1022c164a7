"""Examines a log, groups its deliveries by finding, and picks the worst example of each group."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from redrive.errors import InvalidInput
from redrive.ledger.times import format_iso
from redrive.tuning.doctor.entry import MAX_ENTRIES, LogEntry, LogStep
from redrive.tuning.doctor.history import LoggedDelivery, group_deliveries
from redrive.tuning.doctor.rules import DoctorFinding, Rule, check_delivery, check_destinations, shows_successes


@dataclass(frozen=True, slots=True)
class ProblemGroup:
    """The problems that the doctor found in a group of similar deliveries, with one delivery as the example."""

    findings: tuple[DoctorFinding, ...]
    delivery: LoggedDelivery
    alike: int
    """Number of deliveries with the same findings at the same destination, including this one."""
    attempts: int
    """Total attempts of the deliveries counted in ``alike``."""
    of_destination: bool
    """Whether the findings concern the whole destination rather than one delivery."""

    @classmethod
    def of(cls, subject: str, count: int, finding: DoctorFinding) -> ProblemGroup:
        """Describe a problem of a whole destination, handler, plan or policy, which has no example delivery."""
        return cls((finding,), LoggedDelivery("", subject, ()), count, 0, of_destination=True)


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """The result of examining a log."""

    entries: int
    first_at: int
    last_at: int
    deliveries: int
    attempts: int
    suspects: tuple[ProblemGroup, ...]
    """Sorted by number of attempts, highest first."""
    notes: tuple[str, ...]
    """The checks that could not run, each with the reason."""

    def as_dict(self) -> dict[str, Any]:
        """Return a JSON-serializable dictionary."""
        return {
            "entries": self.entries,
            "first_at": format_iso(self.first_at),
            "last_at": format_iso(self.last_at),
            "deliveries": self.deliveries,
            "attempts": self.attempts,
            "suspects": [
                {
                    "event": suspect.delivery.event or None,
                    "destination": suspect.delivery.destination or None,
                    "deliveries": suspect.alike,
                    "attempts": suspect.attempts,
                    "of_destination": suspect.of_destination,
                    "findings": [
                        {"rule": finding.rule, "evidence": finding.evidence, "advice": finding.advice}
                        for finding in suspect.findings
                    ],
                    "budgets": [
                        {
                            "job": budget.job,
                            "opened": budget.opened,
                            "opened_at": format_iso(budget.at),
                            "producer": budget.first("producer") or None,
                            "release": budget.first("release") or None,
                            "attempts": budget.attempts,
                            "delivered_at": None if budget.delivered_at is None else format_iso(budget.delivered_at),
                        }
                        for budget in suspect.delivery.budgets
                    ],
                }
                for suspect in self.suspects
            ],
            "notes": self.notes,
        }

    @staticmethod
    def _fields_from_json(document: Mapping[str, Any]) -> dict[str, Any]:
        suspects = []
        for suspect in document["suspects"]:
            delivery = {
                "event": suspect["event"] or "",
                "destination": suspect["destination"] or "",
                "budgets": [_series_fields(budget) for budget in suspect["budgets"]],
            }
            findings = [{**finding, "command": finding["advice"]} for finding in suspect["findings"]]
            suspects.append({**suspect, "findings": findings, "delivery": delivery, "alike": suspect["deliveries"]})
        return {**document, "suspects": suspects}


def _series_fields(budget: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a series of attempts from its JSON, which has its start but not each attempt."""
    origin = {name: budget[name] or "" for name in ("producer", "release")}
    entries = [{"at": budget["opened_at"], "job": budget["job"], "step": LogStep.ENQUEUED, **origin}]
    if budget["delivered_at"] is not None:
        entries.append({"at": budget["delivered_at"], "job": budget["job"], "step": LogStep.DELIVERED})
    return {**budget, "entries": entries, "allowed": None, "failed_at": None}


def examine(entries: Sequence[LogEntry]) -> Diagnosis:
    """Diagnose log entries given in any order. Raises :class:`InvalidInput` if there are none or too many."""
    if not 0 < len(entries) <= MAX_ENTRIES:
        raise InvalidInput(f"the log has {len(entries):,} entries; expected 1 to {MAX_ENTRIES:,}", param="from")
    all_deliveries, has_event_types = group_deliveries(entries)
    groups: dict[tuple[str, tuple[Rule, ...]], list[tuple[LoggedDelivery, tuple[DoctorFinding, ...]]]] = defaultdict(
        list
    )
    for delivery in all_deliveries:
        if findings := check_delivery(delivery):
            groups[delivery.destination, tuple(finding.rule for finding in findings)].append((delivery, findings))
    suspects = []
    for group in groups.values():
        worst, findings = max(group, key=lambda pair: pair[0].attempts)
        attempts = sum(delivery.attempts for delivery, _ in group)
        suspects.append(ProblemGroup(findings, worst, len(group), attempts, of_destination=False))
    for affected_deliveries, finding in check_destinations(all_deliveries):
        worst = max(affected_deliveries, key=lambda delivery: delivery.attempts)
        attempts = sum(delivery.attempts for delivery in affected_deliveries)
        suspects.append(ProblemGroup((finding,), worst, len(affected_deliveries), attempts, of_destination=True))
    return Diagnosis(
        entries=len(entries),
        first_at=min(entry.at for entry in entries),
        last_at=max(entry.at for entry in entries),
        deliveries=len(all_deliveries),
        attempts=sum(delivery.attempts for delivery in all_deliveries),
        suspects=tuple(sorted(suspects, key=lambda suspect: -suspect.attempts)),
        notes=tuple(_notes(entries, all_deliveries, has_event_types)),
    )


def _notes(entries: Sequence[LogEntry], all_deliveries: Sequence[LoggedDelivery], has_event_types: bool) -> list[str]:
    notes = []
    if has_event_types:
        notes.append("the event column holds event types such as order.paid, not event IDs, so it was ignored")
    elif not any(entry.event or entry.payload for entry in entries):
        notes.append(
            "the log has neither events nor payloads, so duplicates are detected only if their IDs are similar"
        )
    if not any(entry.attempt for entry in entries):
        notes.append("the log has no attempt numbers, so a reset attempt counter cannot be detected")
    if not any(entry.producer for entry in entries):
        notes.append("the log has no producer column, so duplicate producers cannot be detected")
    if not shows_successes(all_deliveries):
        notes.append("no retry in the log succeeded; it may hold only failures, so retry success was not checked")
    return notes
