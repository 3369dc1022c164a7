"""Job histories for the doctor's rules."""

from typing import Any

from redrive.tuning.doctor.diagnosis import Diagnosis
from redrive.tuning.doctor.entry import LogEntry, LogStep
from redrive.tuning.doctor.rules import Rule

START = 1_766_491_200
HOOK = "https://erp.example/hooks"


def job(name: str, at: float, outcomes: str, *, delay: float = 60, first: int = 1, **common: Any) -> list[LogEntry]:
    """A job's entries: enqueued ``at`` seconds after the start, one attempt per outcome (``f`` or ``d``)."""
    moment = round((START + at) * 1e6)
    entries = [LogEntry(moment, name, LogStep.ENQUEUED, **common)]
    for number, outcome in enumerate(outcomes, first):
        entries.append(LogEntry(moment + 1_000_000, name, LogStep.STARTED, number, **common))
        final_step = LogStep.FAILED if outcome == "f" else LogStep.DELIVERED
        entries.append(LogEntry(moment + 2_000_000, name, final_step, number, **common))
        moment += round(delay * 1e6)
    return entries


def rules(diagnosis: Diagnosis) -> list[list[Rule]]:
    return [[finding.rule for finding in suspect.findings] for suspect in diagnosis.suspects]
