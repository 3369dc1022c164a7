"""The cleanup policies that owe a complete sweep, so that health reports need no swept database.

No outcome names a tenant, so a tenant's erasure need not visit them.
"""

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from redrive.ledger.base import Ledger
from redrive.ledger.limits.scope_names import register_policy
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

_MAX_SUMMARY_LENGTH: Final = 400


class SweepProblem(NamedTuple):
    """One reason why a policy's expired rows remain."""

    cause: str
    """Identifies the problem from sweep to sweep. Empty if the sweep could not start."""
    summary: str
    since_at: int
    """When the problem begins to count. It is in the future while a retry may still fix the problem."""
    sweep: str | None = None
    delivery: str | None = None
    """The job that fails because of the problem."""


class SweepOutcome(NamedTuple):
    """A policy's unfinished scheduled sweep, or its failed check."""

    policy: str
    due_at: int | None = None
    """The time of the latest scheduled sweep. None if only a check has failed."""
    first_due_at: int | None = None
    """The time of the first scheduled sweep since the last one that finished all its partitions, or of that one."""
    reviewed_at: int = 0
    problems: tuple[SweepProblem, ...] = ()

    def with_problems(self, problems: Iterable[SweepProblem]) -> SweepOutcome:
        """Replace the problems. The last one of each cause applies, with the start of the cause's stored problem."""
        starts = {problem.cause: problem.since_at for problem in self.problems}
        by_cause = {
            problem.cause: problem._replace(
                summary=problem.summary[:_MAX_SUMMARY_LENGTH],
                since_at=min(problem.since_at, starts.get(problem.cause, problem.since_at)),
            )
            for problem in problems
        }
        return self._replace(problems=tuple(by_cause.values()))


def read_outcomes(tx: Tx) -> dict[str, SweepOutcome]:
    """Return the stored outcomes by policy name."""
    outcomes: dict[str, SweepOutcome] = {}
    for policy, due_at, first_due_at, reviewed_at, cause, *details in tx.rows(sql("sweep_outcomes")):
        outcome = outcomes.setdefault(policy, SweepOutcome(policy, due_at, first_due_at, reviewed_at))
        if cause is not None:
            outcomes[policy] = outcome._replace(problems=(*outcome.problems, SweepProblem(cause, *details)))
    return outcomes


def update_outcome(ledger: Ledger, policy: str, change: Callable[[SweepOutcome, int], SweepOutcome | None]) -> None:
    """Replace a policy's outcome with ``change(outcome, now)``, or delete it if that returns None. Blocks."""

    def update(tx: Tx, now: int) -> None:
        register_policy(tx, now, policy)  # makes other writers wait
        outcome = change(read_outcomes(tx).get(policy, SweepOutcome(policy)), now)
        tx.post(sql("sweep_outcome_delete"), (policy,))
        tx.post(sql("sweep_problems_delete"), (policy,))
        if outcome is not None:
            tx.post(sql("sweep_outcome_insert"), (policy, outcome.due_at, outcome.first_due_at, now))
            tx.many(sql("sweep_problem_insert"), [(policy, *problem) for problem in outcome.problems])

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
