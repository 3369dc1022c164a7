"""The cleanup policies that owe a complete sweep, so that health reports need no swept database.

An entry is a maintenance job. Its name contains the outcome, and its time is that of the latest review. Each problem of
a scheduled sweep is a further job. No job names a tenant, so a tenant's erasure need not visit them.
"""

import json
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, NamedTuple

from redrive.ledger.base import Ledger
from redrive.ledger.limits.scope_names import register_policy
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

_PREFIX: Final = "sweep outcome "
_PROBLEM_PREFIX: Final = "sweep problem "
_MAX_PROBLEM_LENGTH: Final = 400
"""Keeps a job's name within the size of an index entry."""


class SweepProblem(NamedTuple):
    """One reason why a policy's expired rows remain. The order of the fields is a stored format."""

    cause: str
    """Identifies the problem from sweep to sweep. Empty if the sweep could not start."""
    summary: str
    since_at: int
    """When the problem begins to count. It is in the future while a retry may still fix the problem."""
    sweep: str | None = None
    delivery: str | None = None
    """The job that fails because of the problem."""


class SweepOutcome(NamedTuple):
    """A policy's unfinished scheduled sweep, or its failed check. The order of the fields is a stored format."""

    policy: str
    due_at: int | None = None
    """The time of the latest scheduled sweep. None if only a check has failed."""
    sweep: str | None = None
    """The sweep that has the problem, unless it could not start."""
    problem: str | None = None
    since_at: int = 0
    """When the first problem begins to count."""
    first_due_at: int | None = None
    """The time of the first scheduled sweep since the last one that finished all its partitions, or of that one."""
    reviewed_at: int = 0
    problems: tuple[SweepProblem, ...] = ()
    """The problems that ``problem`` summarises."""

    def with_problems(self, problems: Iterable[SweepProblem]) -> SweepOutcome:
        """Replace the problems. The last one of each cause applies, with the start of the cause's stored problem."""
        starts = {problem.cause: problem.since_at for problem in self.problems}
        by_cause = {
            problem.cause: problem._replace(
                summary=problem.summary[:_MAX_PROBLEM_LENGTH],
                since_at=min(problem.since_at, starts.get(problem.cause, problem.since_at)),
            )
            for problem in problems
        }
        if not (current := tuple(sorted(by_cause.values(), key=lambda problem: (problem.since_at, problem.cause)))):
            return self._replace(problem=None, sweep=None, problems=())
        summary = "; ".join(problem.summary for problem in current)[:_MAX_PROBLEM_LENGTH]
        return self._replace(problem=summary, since_at=current[0].since_at, sweep=current[0].sweep, problems=current)


def read_outcomes(tx: Tx) -> dict[str, SweepOutcome]:
    """Return the stored outcomes by policy name."""
    rows = tx.rows(sql("maintenance_health"))
    problems = [fields for _, fields, _ in _entries(rows, _PROBLEM_PREFIX)]
    outcomes = {}
    for _, fields, reviewed_at in _entries(rows, _PREFIX):
        outcome = SweepOutcome(*fields)._replace(reviewed_at=reviewed_at)
        if outcome.problem is not None:
            # Releases up to 0.9.0 stored only the summary, and left the problems of an outcome that they ended.
            own = [
                SweepProblem(*entry[2:]) for entry in problems if entry[:2] == [outcome.policy, outcome.first_due_at]
            ]
            own = own or [SweepProblem("", outcome.problem, outcome.since_at, outcome.sweep)]
            outcome = outcome._replace(problems=tuple(own))
        outcomes[outcome.policy] = outcome
    return outcomes


def _entries(rows: Iterable[Any], prefix: str) -> Iterator[tuple[str, list[Any], int]]:
    return ((job, json.loads(job.removeprefix(prefix)), at) for job, at in rows if job.startswith(prefix))


def update_outcome(ledger: Ledger, policy: str, change: Callable[[SweepOutcome, int], SweepOutcome | None]) -> None:
    """Replace a policy's outcome with ``change(outcome, now)``, or delete it if that returns None. Blocks."""

    def update(tx: Tx, now: int) -> None:
        register_policy(tx, now, policy)  # makes other writers wait
        stored, rows = read_outcomes(tx).get(policy), tx.rows(sql("maintenance_health"))
        for job, fields, _ in (*_entries(rows, _PREFIX), *_entries(rows, _PROBLEM_PREFIX)):
            if fields[0] == policy:
                tx.run(sql("maintenance_forget"), (job,))
        if (outcome := change(stored or SweepOutcome(policy), now)) is not None:
            for job in _jobs(outcome):
                tx.run(sql("maintenance_set"), (job, now))

    ledger.transact_sync(update, "maintenance")


def record_check(ledger: Ledger, policy: str, problem: str | None) -> None:
    """Store the result of a policy's check, unless a scheduled sweep decides its outcome. Blocks."""

    def change(outcome: SweepOutcome, now: int) -> SweepOutcome | None:
        if outcome.due_at is not None:
            return outcome
        return None if problem is None else outcome.with_problems([SweepProblem("", problem, now)])

    if problem is not None or policy in ledger.peek_sync(read_outcomes):
        update_outcome(ledger, policy, change)


def forget_outcomes(ledger: Ledger, is_removed: Callable[[str], bool]) -> None:
    """Delete the outcomes of the policies whose names satisfy ``is_removed``. Blocks."""
    for policy in filter(is_removed, ledger.peek_sync(read_outcomes)):
        update_outcome(ledger, policy, lambda outcome, now: None)


def _jobs(outcome: SweepOutcome) -> Iterator[str]:
    yield _PREFIX + json.dumps(outcome[:-2], ensure_ascii=False)
    for problem in outcome.problems if outcome.due_at is not None else ():
        yield _PROBLEM_PREFIX + json.dumps([outcome.policy, outcome.first_due_at, *problem], ensure_ascii=False)
