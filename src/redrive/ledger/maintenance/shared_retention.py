"""Reconciles the retention periods of the applications that share a ledger.

A purge covers the whole ledger, so it applies the longest periods of any deployment.
"""

import sys
from collections.abc import Iterator, Sequence
from typing import Final

from redrive.domain.values import DEFAULT_APPLICATION
from redrive.ledger.base import Ledger
from redrive.ledger.checks import CheckResult, warning
from redrive.ledger.tables.deployments import MAX_GAP_US, Deployment, binding, list_deployments
from redrive.ledger.tables.retention import RetentionRules, longest_periods
from redrive.ledger.tx import Tx

_KEEP_EVERYTHING: Final = RetentionRules(identity=None)


def read_periods(ledger: Ledger, own: Deployment | None = None) -> dict[RetentionRules, Deployment]:
    """Return the periods in effect, each with a deployment that has them. Blocks.

    With ``own``, omit the periods that a worker of that deployment would replace.
    """
    now = ledger.estimate()
    deployments = ledger.read_sync(lambda tx: list_deployments(tx, now))
    if own is not None:
        deployments.append(own._replace(number=sys.maxsize, seen_at=now))
    return _periods_of(binding(deployments, now))


def effective_periods(tx: Tx, now: int, rules: RetentionRules | None) -> RetentionRules | None:
    """Return the periods that workers apply to the ledger, as seen by a process whose own periods are ``rules``."""
    deployments = binding(list_deployments(tx, now), now)
    if rules is None or any(entry.application != DEFAULT_APPLICATION for entry in deployments):
        workers = (entry for entry in deployments if entry.schedules is not None and now - entry.seen_at < MAX_GAP_US)
        rules = next((entry.retention for entry in workers if entry.retention is not None), rules)
    recorded = _periods_of(deployments)
    return longest_periods(rules, recorded) if rules is not None and recorded else rules


def check_periods(rules: RetentionRules | None, recorded: dict[RetentionRules, Deployment]) -> Iterator[CheckResult]:
    """Report the recorded periods that differ from ``rules``, which are those of this process."""
    for other, deployment in recorded.items():
        if other == rules or (rules is None and other.shortest is None):
            continue
        name, advice = deployment.application, "set the same retention in every application that uses this ledger"
        if name == DEFAULT_APPLICATION:
            advice = "give each application that uses this ledger its own name and the same retention"
        effect = "they apply to the whole ledger" if rules is None else "the longest of each applies"
        if rules is not None and longest_periods(other, [*recorded, rules]) != longest_periods(other, recorded):
            effect = "this process's longer periods do not apply, because they are not recorded"
            advice = "to record them, start a worker, or name this application and run redrive init"
        yield warning(
            "shared retention",
            f"application {name} has other retention periods ({other}), and {effect}",
            f"{advice}; only if that application is gone for good, run: "
            f"redrive ledger forget-application {name} --reason retired",
        )


def _periods_of(deployments: Sequence[Deployment]) -> dict[RetentionRules, Deployment]:
    """Return the deployments' periods. Once any application sets some, one that sets none keeps everything."""
    periods = {entry.retention: entry for entry in deployments if entry.retention is not None}
    configured = {entry.application for entry in deployments if entry.retention is not None}
    for entry in deployments:
        if configured and entry.application not in configured:
            periods[_KEEP_EVERYTHING] = entry
    return periods
