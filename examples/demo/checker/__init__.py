"""Offline checker that verifies the delivery guarantees against the producer log, ledger and receiver log.

It shares no reading or verification code with the engine::

    report = check("producer.jsonl", "redrive.db", "receiver.jsonl")
    assert report.ok, report

Each rule reports one kind of violation:

- ``lost``: an acknowledged delivery is missing from the ledger or has no valid state.
- ``unexpected``: the receiver or ledger has a delivery that no producer submitted.
- ``write_ahead``: an attempt was observed without its reservation, before it, or more than once.
- ``over_budget``: too many attempts were made, or one started at or after the deadline.
- ``gaps``: a generation's attempts are not numbered 1..k, or were observed under another number.
- ``fence``: fencing tokens do not increase, leases overlap, or a stale token was used.
- ``terminal``: a generation has activity after its terminal state.
- ``early``: an attempt started before it was due, or a delay violates the policy or Retry-After.
- ``untrue``: the ledger and the receiver disagree on whether an attempt succeeded.
- ``unexplained``: a generation has more successes than 1 plus its unknown or late attempts.
- ``altered``: the produced, stored and received payloads differ, or a signature is invalid.
- ``dead_letter``: a failed generation does not have exactly one matching dead letter.
- ``fold``: the state row does not match the state computed from the history.
- ``overdue``: a delivery is overdue, or is unfinished after a drain.
"""

import hashlib
import time
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from redrive.domain.handlers import WEBHOOK
from redrive.domain.identity import to_text

from .evidence import (
    LedgerSnapshot,
    Lines,
    attach_effects,
    attach_requests,
    read_ledger,
    read_lines,
)
from .rules import STATE_NAMES, GuaranteeRules

RULES: Final = (
    "lost",
    "unexpected",
    "write_ahead",
    "over_budget",
    "gaps",
    "fence",
    "terminal",
    "early",
    "untrue",
    "unexplained",
    "altered",
    "dead_letter",
    "fold",
    "overdue",
)
_MAX_LISTED: Final = 40


@dataclass(frozen=True, slots=True)
class CheckerProblem:
    """One rule violation."""

    rule: str
    delivery: str
    """The delivery ID (``dlv_...``)."""
    message: str

    def __str__(self) -> str:
        return f"{self.rule}: {self.delivery}: {self.message}"


@dataclass(frozen=True, slots=True)
class CheckerReport:
    """The totals and rule violations found by :func:`check`."""

    counts: Mapping[str, int]
    problems: tuple[CheckerProblem, ...]

    @property
    def ok(self) -> bool:
        """Whether no rule is broken."""
        return not self.problems

    def summary(self) -> dict[str, int]:
        """Return the totals, followed by the number of violations of each rule."""
        violations = Counter(problem.rule for problem in self.problems)
        return {**self.counts, **{rule: violations[rule] for rule in RULES}}

    def __str__(self) -> str:
        lines = [f"{name} {count}" for name, count in self.summary().items()]
        return "\n".join([", ".join(lines), *map(str, self.problems[:_MAX_LISTED])])


def check(
    producer_log: Lines,
    ledger_at: Path | str,
    requests: Lines,
    effects: Lines | None = None,
    *,
    drained: bool = True,
    grace_s: float = 5.0,
) -> CheckerReport:
    """Cross-check the logs against the ledger.

    Each log is a JSON Lines file or an iterable of its objects; see :mod:`.evidence`.

    Args:
        producer_log: The work that producers submitted and had acknowledged.
        ledger_at: A SQLite file or a ``postgresql://`` URL.
        requests: The receiver's log.
        effects: The handlers' log. Without it, Python jobs are exempt from rules that need outside evidence.
        drained: Whether workers ran until idle, so that every delivery must be terminal or held.
        grace_s: Seconds by which a delivery may be overdue. Allow for one lease and one reaper interval.
    """
    ledger = read_ledger(ledger_at)
    request_lines, handler_steps = read_lines(requests), read_lines(effects if effects is not None else ())
    producer_lines = read_lines(producer_log)
    unknown_ids = attach_requests(ledger, request_lines) + attach_effects(ledger, handler_steps)
    acknowledged, submitted_ids = _parse_producer_log(producer_lines)
    now = max(ledger.now, time.time_ns() // 1000) if drained else ledger.now
    problems: list[CheckerProblem] = []
    counts: Counter[str] = Counter()
    for delivery_id, body in acknowledged.items():
        problems += [CheckerProblem("lost", delivery_id, message) for message in _check_lost(ledger, delivery_id)]
        problems += [
            CheckerProblem("altered", delivery_id, message) for message in _check_payload(ledger, delivery_id, body)
        ]
    for delivery_id in sorted(set(unknown_ids)):
        problems.append(CheckerProblem("unexpected", delivery_id, "observed but not on the ledger"))
    observed_handlers = {WEBHOOK} if effects is None else None
    for delivery_id, evidence in ledger.cases.items():
        event_id = evidence.facts["event_id"]
        if delivery_id not in submitted_ids and (event_id is None or to_text("evt", event_id) not in submitted_ids):
            problems.append(
                CheckerProblem("unexpected", delivery_id, "on the ledger but not submitted by any producer")
            )
        if evidence.facts["disposition"] is None:
            if delivery_id not in acknowledged:
                problems.append(CheckerProblem("lost", delivery_id, "the delivery has no state"))
            continue
        rules = GuaranteeRules(
            evidence, ledger, oracle=observed_handlers is None or evidence.facts["handler"] in observed_handlers
        )
        problems += [
            CheckerProblem(rule, delivery_id, message)
            for rule, message in rules.broken(now, drained, int(grace_s * 1e6))
        ]
        counts.update(rules.counts())
    order = {rule: number for number, rule in enumerate(RULES)}
    problems.sort(key=lambda problem: (order[problem.rule], problem.delivery))
    totals = {
        "acknowledged": len(acknowledged),
        "unacknowledged": len({delivery_id for delivery_id in ledger.cases if delivery_id not in acknowledged}),
        "deliveries": len(ledger.cases),
        "requests": len(request_lines),
        "handler_calls": sum(step["step"] == "start" for step in handler_steps),
    }
    names = ("attempts", *STATE_NAMES, "held", "unknown", "late", "recovered", "duplicates_explained")
    return CheckerReport({**totals, **{name: counts[name] for name in names}}, tuple(problems))


def _parse_producer_log(lines: list[Mapping[str, Any]]) -> tuple[dict[str, str | None], set[str]]:
    acknowledged: dict[str, str | None] = {}
    submitted_ids: set[str] = set()
    for line in lines:
        submitted_ids.update(line["deliveries"])
        if line.get("event") is not None:
            submitted_ids.add(line["event"])
        if line["kind"] == "acknowledged":
            acknowledged.update(dict.fromkeys(line["deliveries"], line.get("body_sha256")))
    return acknowledged, submitted_ids


def _check_lost(ledger: LedgerSnapshot, delivery_id: str) -> Iterator[str]:
    evidence = ledger.cases.get(delivery_id)
    if evidence is None or delivery_id not in ledger.identities:
        yield "acknowledged but not on the ledger"
    elif evidence.facts["disposition"] not in range(len(STATE_NAMES)):
        yield "acknowledged but has no valid state"


def _check_payload(ledger: LedgerSnapshot, delivery_id: str, body_sha256: str | None) -> Iterator[str]:
    evidence = ledger.cases.get(delivery_id)
    if (
        evidence is not None
        and body_sha256 is not None
        and hashlib.sha256(evidence.facts["payload"]).hexdigest() != body_sha256
    ):
        yield "the stored payload differs from the submitted payload"
