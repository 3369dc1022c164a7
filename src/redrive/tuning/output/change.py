"""Expresses a retry policy as the command, setting or code that applies it."""

import json
import shlex
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Final

from redrive.domain.handlers import SWEEPS, runs_user_code
from redrive.domain.policy import JOBS, ResolvedPolicy, policy_table
from redrive.ledger.records import Record
from redrive.webhooks.model import Destination

_BUDGET_FIELDS: Final = ("max_attempts", "cap", "max_age")


@dataclass(frozen=True, slots=True)
class SuggestedChange(Record):
    """An instruction and the text to run or paste. ``kind`` is ``shell``, ``python``, ``toml`` or ``none``."""

    kind: str
    instruction: str
    text: str = ""


UNCHANGED: Final = SuggestedChange("none", "The current policy already has this budget.")
_SHARED_BY_ENDPOINTS: Final = SuggestedChange(
    "none",
    "This destination is an endpoint, so its policy comes from [endpoint_template] and applies to every endpoint. "
    "Do not lower that policy for one endpoint's history.",
)


def settings(policy: ResolvedPolicy) -> dict[str, object]:
    """Return a policy's budget and the other settings that differ from the job defaults, with durations as text."""
    return {
        name: value
        for name, value in policy_table(policy).items()
        if name in _BUDGET_FIELDS or getattr(policy, name) != getattr(JOBS, name)
    }


def assignments(policy: ResolvedPolicy, equals: str = " = ") -> list[str]:
    """Return :func:`settings` as assignments that are valid in both TOML and Python."""
    return [f"{name}{equals}{json.dumps(value)}" for name, value in settings(policy).items()]


def for_destination(destination: Destination, policy: ResolvedPolicy, connection: Sequence[str]) -> SuggestedChange:
    """Build the command for a webhook destination. ``connection`` has the quoted options that select the ledger."""
    if destination.is_endpoint:
        return _SHARED_BY_ENDPOINTS
    if destination.is_internal:
        return SuggestedChange(
            "none",
            f"This budget cannot be applied to one job type, because all types of destination {destination.name} share "
            "its retry policy. To give each type its own, declare the service in redrive.toml. To compare them, run: "
            f"redrive policy tune --destination {shlex.quote(destination.name)}",
        )
    argv = ["redrive", "destination", "change", destination.name, "--tenant", destination.tenant]
    for name in _BUDGET_FIELDS:
        if name == "max_attempts" or getattr(policy, name) != getattr(destination.settings.policy, name):
            argv += [f"--{name.replace('_', '-')}", str(settings(policy)[name])]
    return SuggestedChange(
        "shell", "To apply this budget to new deliveries, run:", " ".join([shlex.join(argv), *connection])
    )


def for_job_type(service: str, job_type: str, policy: ResolvedPolicy) -> SuggestedChange:
    """Build the table for one job type of a declared service."""
    key = json.dumps(service) if "." in service else service
    budget = [f"{name} = {json.dumps(settings(policy)[name])}" for name in _BUDGET_FIELDS]
    instruction = f"To apply this budget to new {job_type} jobs, set these keys in redrive.toml, and restart a worker:"
    return SuggestedChange("toml", instruction, "\n".join([f'[services.{key}.types."{job_type}"]', *budget]))


def for_handler(handler: str, destinations: Collection[str], policy: ResolvedPolicy) -> SuggestedChange:
    """Build the setting for a queue's publisher, or the argument for an application's handler."""
    if handler in SWEEPS:
        instruction = (
            f"To apply this budget to new sweeps, set max_attempts = {policy.max_attempts} in each cleanup policy."
        )
        return SuggestedChange("none", instruction)
    queue = next((name for name in destinations if not runs_user_code(handler, name)), None)
    if queue is not None:
        instruction = f"To apply this budget to new messages, set this under [queues.{queue}] in redrive.toml:"
        return SuggestedChange("toml", instruction, f"policy = {{ {', '.join(assignments(policy))} }}")
    instruction = (
        f"To apply this budget to all new {handler} jobs, pass this to @app.handler and to any enqueue call that sets "
        "a policy, then restart the producers:"
    )
    return SuggestedChange("python", instruction, f"policy=Policy({', '.join(assignments(policy, '='))})")
