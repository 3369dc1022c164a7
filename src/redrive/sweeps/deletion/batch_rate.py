"""Charge a partition's batches to the rate limits of its delivery. The claim has paid only for the first batch."""

import time
from collections.abc import Sequence
from datetime import timedelta
from typing import Final

from redrive.domain.limits import Gate, GateKind, refilled_at, spend_tokens
from redrive.domain.signals import Snooze
from redrive.domain.units import SECOND
from redrive.ledger.base import Ledger
from redrive.ledger.limits import inheritance
from redrive.ledger.limits.limit_scopes import find_many, lock_rows
from redrive.ledger.limits.stored_scopes import load_rows
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx
from redrive.sweeps.deletion.row_rate import MIN_WAIT_US
from redrive.worker.context import Context

TURN_US: Final = 2 * SECOND
"""The total time that an attempt waits for tokens before it gives its slot, and the tokens, to other work."""


class BatchPacer:
    """Takes one token from each of an attempt's rate limits for each further batch."""

    def __init__(self, ledger: Ledger, context: Context) -> None:
        self._ledger, self._context = ledger, context
        self._waited_us = 0

    def wait(self, *, can_yield: bool) -> None:
        """Wait until the next batch may run, or raise :class:`Snooze` if that would exceed the attempt's turn.

        Unless it ``can_yield``, the attempt waits for at most one turn, and later batches make up for the rest.
        """
        ledger, context = self._ledger, self._context
        scopes = (
            Gate(GateKind.ALL),
            Gate(GateKind.HANDLER, context.handler),
            Gate(GateKind.DESTINATION, context.destination),
            Gate.for_tenant(context._lease.tenant),
            Gate.for_tenant(context._lease.tenant, handler=context.handler),
        )
        now = ledger.estimate()
        views = ledger.peek_sync(lambda tx: find_many(tx, now, scopes))
        inheriting = [view.gate for view in views if "rate" in view.inherited]
        inherited = list(map(inheritance.inherited_key, inheriting))
        limited = [*(view.gate for view in views if view.limit.rate), *inherited]
        if not limited:
            return

        def reserve(tx: Tx, now: int) -> tuple[bool, int] | None:
            _lock_scopes(tx, scopes, inheriting)
            rows = load_rows(tx, limited)
            if not rows.keys() >= set(inherited):  # deleted just before the lock
                return None
            wait_us, updates = 0, []
            for row in rows.values():
                if row.interval_ns and row.burst:
                    wait_us = max(wait_us, refilled_at(row.tat_ns, row.interval_ns, row.burst, 1) - now)
                    updates.append((row.number, spend_tokens(row.tat_ns, row.interval_ns, now, 1)))
            if can_yield and self._waited_us + wait_us > TURN_US:
                return False, wait_us
            tx.many(sql("limit_scope_spend"), updates)
            return True, wait_us

        while (reservation := ledger.transact_sync(reserve, "maintenance")) is None:
            pass
        is_reserved, wait_us = reservation
        if not is_reserved:
            raise Snooze(timedelta(microseconds=MIN_WAIT_US))  # the next claim waits for the token
        self._waited_us += wait_us
        time.sleep(min(wait_us, TURN_US) / SECOND)


def _lock_scopes(tx: Tx, scopes: Sequence[Gate], inheriting: Sequence[Gate]) -> None:
    """Lock the scopes' own rows, and the inherited rows of ``inheriting``, which are inserted if necessary."""
    inherited = list(map(inheritance.inherited_key, inheriting))
    if len(load_rows(tx, inherited)) < len(inherited):  # a full bucket is deleted, even during an attempt
        tx.rows(sql("limit_scopes_lock"))
        inheritance.create_missing(tx, inheriting)
    elif inherited:  # a change of limits locks the inherited rows in another order
        tx.rows(sql("limit_scopes_lock_shared"))
    lock_rows(tx, [*scopes, *inherited])
