"""Builds the commands suggested for findings in the ledger."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any, Final, NamedTuple

from redrive.domain.policy import MAX_ATTEMPTS, ResolvedPolicy
from redrive.domain.units import SECOND
from redrive.ledger.queries.criteria import PARAMETERS
from redrive.tuning.doctor.diagnosis import ProblemGroup
from redrive.tuning.doctor.history import LoggedDelivery
from redrive.tuning.doctor.rules import DoctorFinding, Rule, attempt_limit


class AdviceTarget(NamedTuple):
    """A handler or destination, formatted as command-line arguments."""

    gate: str
    """``--handler pay``, or ``--destination accounting --tenant acme``."""
    registered: str = ""
    """Arguments for ``redrive destination``, such as ``accounting --tenant acme``; '' if unregistered."""
    policy: ResolvedPolicy | None = None
    """A registered destination's current policy, which may be more generous than an older delivery's."""


def _pause_command(target: AdviceTarget, delivery: LoggedDelivery) -> str:
    """Return the command that pauses the affected handler or destination."""
    return f"redrive pause {target.gate} --reason ..."


def _test_command(target: AdviceTarget, delivery: LoggedDelivery) -> str:
    """Return the command that tests a registered webhook destination, or else the pause command."""
    return f"redrive destination test {target.registered}" if target.registered else _pause_command(target, delivery)


def _more_attempts_command(target: AdviceTarget, delivery: LoggedDelivery) -> str:
    """Return the command that doubles a delivery's attempt limit, or '' if that would not raise the destination's."""
    attempts = min(2 * attempt_limit(delivery), MAX_ATTEMPTS)
    if not target.registered or (target.policy and target.policy.max_attempts >= attempts):
        return ""
    return f"redrive destination change {target.registered} --max-attempts {attempts} --reason ..."


def _longer_age_command(target: AdviceTarget, delivery: LoggedDelivery) -> str:
    """Return the command that doubles a delivery's maximum age, or '' if that would not raise the destination's."""
    entries = [entry for budget in delivery.budgets for entry in budget.entries]
    ages_s = [(entry.expires_at - entries[0].at) // 1_000_000 for entry in entries if entry.expires_at is not None]
    age_s = max(2 * max(ages_s, default=0), 1)
    if not target.registered or not ages_s or (target.policy and target.policy.max_age >= age_s * SECOND):
        return ""
    return f"redrive destination change {target.registered} --max-age {age_s}s --reason ..."


def _timeline_command(target: AdviceTarget, delivery: LoggedDelivery) -> str:
    """Return the command that shows the history of the job that made the latest series of attempts."""
    return f"redrive show {delivery.budgets[-1].job}"


_COMMANDS: Final[Mapping[Rule, Callable[[AdviceTarget, LoggedDelivery], str]]] = {
    Rule.ATTEMPTS_RISE: _pause_command,
    Rule.REPLAY_OF_REPLAY: _timeline_command,
    Rule.AGE_TOO_SHORT: _longer_age_command,
    Rule.NEVER_SUCCEEDS: _test_command,
    Rule.ONLY_JUST: _more_attempts_command,
}


def with_advice(suspect: ProblemGroup, to: AdviceTarget) -> ProblemGroup:
    """Return a copy of ``suspect`` in which each finding has a suggested CLI command, if its rule defines one."""

    def with_command(finding: DoctorFinding) -> DoctorFinding:
        command = _COMMANDS.get(finding.rule)
        return finding if command is None else replace(finding, command=command(to, suspect.delivery))

    return replace(suspect, findings=tuple(map(with_command, suspect.findings)))


def chosen_again(selection: Mapping[str, Any]) -> str:
    """Build the command that recreates a plan, or ``dead count`` if options cannot express its selection."""
    if "event_types" in selection:
        return "redrive dead count"
    options = [param.option(param.encode(selection[param.field])) for param in PARAMETERS if param.field in selection]
    if options and selection.get("include_retryable"):
        options.append("--include-retryable")
    if options and selection.get("doubts_settled"):
        options.append("--allow-in-doubt")
    return f"redrive replay plan {' '.join(options)}" if options else "redrive dead count"
