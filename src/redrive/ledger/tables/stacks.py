"""The stacks of failed attempts. Each distinct stack is stored once, and attempts refer to it by its digest."""

from collections.abc import Iterable

from redrive.domain.delivery import AttemptCompletion
from redrive.domain.stack import stack_id
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx


def store_stack(tx: Tx, now: int, seq: int, stack: str | None) -> None:
    """Store the encoded stack of an attempt of delivery ``seq``, if any, in the transaction that records it."""
    if stack is not None:
        tx.post(sql("stack_store"), (stack_id(stack), stack, seq, now))


def store_stacks(tx: Tx, now: int, completions: Iterable[AttemptCompletion]) -> None:
    """Store the stacks of several attempts in sorted order, so that concurrent transactions cannot deadlock."""
    seq_by_stack = {completion.outcome.stack: completion.seq for completion in completions if completion.outcome.stack}
    for stack, seq in sorted(seq_by_stack.items()):
        store_stack(tx, now, seq, stack)
