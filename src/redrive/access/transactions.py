"""Refusal of management calls inside a framework's transaction.

A management call commits on its own connection, so a rollback would not undo it. It cannot join the transaction either,
because it would hold the audit log's lock, which all tenants share, until the commit.
"""

from collections.abc import Callable

from redrive.errors import InvalidInput

_is_in_transaction: Callable[[], bool] | None = None


def watch_transactions(is_in_transaction: Callable[[], bool]) -> None:
    """Set the function that tells whether the calling thread is in a transaction. The Django app calls this."""
    global _is_in_transaction
    _is_in_transaction = is_in_transaction


def require_no_transaction(action: str) -> None:
    """Raise :class:`InvalidInput` if the caller is in a transaction. ``action`` completes "cannot ..."."""
    if _is_in_transaction is not None and _is_in_transaction():
        raise InvalidInput(
            f"cannot {action} in a transaction, such as atomic() or ATOMIC_REQUESTS, because a rollback would not "
            "undo it",
            hint="make the call after the commit, with transaction.on_commit(lambda: ...) or once autocommit is on; "
            "if a view needs the result, decorate it with transaction.non_atomic_requests",
        )
