"""Compare a replay's unreleased items with the order of their sequences."""

from redrive.errors import Conflict
from redrive.ledger.statements import sql
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tx import Tx


def check_group_order(tx: Tx, view: ReplayView) -> None:
    """Raise :class:`Conflict` if resuming a replay would overtake messages of a FIFO group that failed again in it.

    Those messages are new dead letters, which the replay's plan does not include.
    """
    for key_id, group in tx.rows(sql("foreign_failed_groups"), (view.number,)) if view.progress.remaining else ():
        # A copy joins its sequence only when it is released, so any remaining copy may belong to the group.
        if view.copies_messages or tx.rows(sql("order_replay_items"), (view.number, key_id, 1)):
            raise Conflict(
                f"cannot resume: messages of the FIFO group {group!r} failed again, and later ones would overtake them",
                param="id",
                hint=f"cancel the replay, then create a new plan: redrive cancel {view.id} --reason ...",
            )
