"""Builds the commands suggested for findings in the ledger."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any, Final, NamedTuple

from redrive.doctor.diagnosis import ProblemGroup
from redrive.doctor.history import LoggedDelivery
from redrive.doctor.rules import DoctorFinding, Rule, limit_of
from redrive.ledger.queries.criteria import PARAMETERS


class AdviceTarget(NamedTuple):
    """A handler or destination, formatted as command-line arguments."""

    gate: str
    """``--handler pay``, or ``--destination accounting --tenant acme``."""
    registered: str = ""
    """Arguments for ``redrive destination``, such as ``accounting --tenant acme``; '' if unregistered."""


def _pause(to: AdviceTarget, delivery: LoggedDelivery) -> str:
    return f"redrive pause {to.gate} --reason ..."


def _probe(to: AdviceTarget, delivery: LoggedDelivery) -> str:
    return f"redrive destination test {to.registered}" if to.registered else _pause(to, delivery)


def _more_attempts(to: AdviceTarget, delivery: LoggedDelivery) -> str:
    most = f"--max-attempts {2 * limit_of(delivery)}"
    return f"redrive destination change {to.registered} {most} --reason ..." if to.registered else ""


def _longer_age(to: AdviceTarget, delivery: LoggedDelivery) -> str:
    entries = [entry for budget in delivery.budgets for entry in budget.entries]
    ages = [(entry.expires_at - entries[0].at) // 1_000_000 for entry in entries if entry.expires_at is not None]
    if not to.registered or not ages:
        return ""
    return f"redrive destination change {to.registered} --max-age {max(2 * max(ages), 1)}s --reason ..."


def _history(to: AdviceTarget, delivery: LoggedDelivery) -> str:
    return f"redrive timeline {delivery.budgets[-1].job}"


_COMMANDS: Final[Mapping[Rule, Callable[[AdviceTarget, LoggedDelivery], str]]] = {
    Rule.ATTEMPTS_RISE: _pause,
    Rule.REPLAY_OF_REPLAY: _history,
    Rule.AGE_TOO_SHORT: _longer_age,
    Rule.NEVER_SUCCEEDS: _probe,
    Rule.ONLY_JUST: _more_attempts,
}


def advised(suspect: ProblemGroup, to: AdviceTarget) -> ProblemGroup:
    """Return a copy of ``suspect`` in which each finding has a suggested CLI command, if its rule defines one."""

    def told(finding: DoctorFinding) -> DoctorFinding:
        command = _COMMANDS.get(finding.rule)
        return finding if command is None else replace(finding, command=command(to, suspect.delivery))

    return replace(suspect, findings=tuple(map(told, suspect.findings)))


def chosen_again(selection: Mapping[str, Any]) -> str:
    """Build the command that recreates a plan, or ``dead count`` if options cannot express its selection."""
    if "event_types" in selection:
        return "redrive dead count"
    words = [one.option(one.encode(selection[one.field])) for one in PARAMETERS if one.field in selection]
    return f"redrive plan create {' '.join(words)}" if words else "redrive dead count"
