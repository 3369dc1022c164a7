"""The periodic review of failing work: the probes of open circuit breakers, failing types and old streaks."""

import threading
from functools import partial
from typing import Final

from redrive.domain.blame import FORGET_US
from redrive.domain.breaker import INTERNAL_PROBE_US, BreakerRules
from redrive.domain.handlers import work_type_of
from redrive.domain.limits import Breaker
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.slowing import forget_old_streaks
from redrive.ledger.limits.probe_search import search_probe
from redrive.ledger.maintenance.failing_types import postpone_failing_types
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations
from redrive.ledger.tx import Tx

_MAX_SEARCHES: Final = 500


def review_breakers(ledger: Ledger, rules: BreakerRules, stop: threading.Event) -> bool:
    """Keep failing work from delaying other work. Return whether a delivery was brought forward. Blocks."""
    if not ledger.peek_sync(lambda tx: tx.rows(sql("breaker_any_evidence"))):
        return False
    has_advanced = choose_probes(ledger, rules, stop)
    for destination in ledger.peek_sync(lambda tx: _behind_long_probes(tx, ledger.estimate())):
        has_advanced |= ledger.transact_sync(partial(_allow_another_probe, destination))
    postpone_failing_types(ledger, rules, stop)
    params = (ledger.estimate() - FORGET_US,)
    for (destination,) in ledger.peek_sync(lambda tx: tx.rows(sql("failing_work_unattended"), params)):
        while not stop.is_set() and ledger.transact_sync(partial(forget_old_streaks, destination), "maintenance"):
            has_advanced = True
    return has_advanced


def choose_probes(ledger: Ledger, rules: BreakerRules, stop: threading.Event) -> bool:
    """Continue the search of each open breaker that has unread deliveries. Return whether a probe was brought forward.

    Blocks, and is safe to run concurrently.
    """
    params = (ledger.estimate(), _MAX_SEARCHES)
    has_advanced = False
    for destination, searched_seq in ledger.peek_sync(lambda tx: tx.rows(sql("breaker_searches_due"), params)):
        if stop.is_set():
            break
        has_advanced |= ledger.transact_sync(partial(search_probe, rules, destination, searched_seq))
    return has_advanced


def _behind_long_probes(tx: Tx, now: int) -> list[str]:
    """Return the services whose jobs all wait for a probe that may run for minutes."""
    return [
        destination
        for destination, handler in tx.rows(sql("breaker_job_probes"), (now - INTERNAL_PROBE_US,))
        if (row := destinations.find(tx, destination)) and row.service and row.service.is_long(work_type_of(handler))
    ]


def _allow_another_probe(destination: str, tx: Tx, now: int) -> bool:
    """Let a probe start beside the running one. The breaker stays half-open, so the first result decides."""
    for breaker, since, _, opens in tx.rows(sql("breaker_find"), (destination,)):
        if breaker == Breaker.HALF_OPEN:
            tx.rows(sql("breaker_set"), (destination, breaker, since, now, opens))
            return True
    return False
