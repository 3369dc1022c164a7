"""The search for the next probe of each open circuit breaker, among its destination's waiting deliveries.

No index has the work type, so each open period reads the destination's deliveries from the newest, a page at a time,
and then only new ones. The choice is a hint: without one, a claim sends the next delivery in line.
"""

import json
from dataclasses import asdict, dataclass, field
from typing import Final, NamedTuple

from redrive.domain.blame import Streaks
from redrive.domain.breaker import BreakerRules
from redrive.domain.breaker_evidence import BreakerEvidence, ProbeCandidate
from redrive.domain.limits import FOREVER, Breaker
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import destinations, failing_work
from redrive.ledger.tx import Tx

PAGE_SIZE = 1000
"""Number of new deliveries, and of older ones, that one search reads."""
_LONG_PROBE_INTERVAL: Final = 13
"""One probe in this many may be a long job although short ones wait, in case all of those are broken."""
_MAX_SEQ: Final = 2**63 - 1


class _SearchedDelivery(NamedTuple):
    seq: int
    work_type: str | None
    """None unless the delivery is waiting."""
    is_retry: bool
    is_claimable: bool
    due_at: int
    tenant: str


@dataclass(slots=True)
class _Cursor:
    newest_seq: int = 0
    unread: list[tuple[int, int]] = field(default_factory=list)
    """The ranges of older seqs that remain to be read. A range ends at a page without waiting deliveries."""
    restart_at: int = FOREVER
    """When the first delayed delivery of an untried type is due."""


def search_probe(rules: BreakerRules, destination: str, searched_seq: int, tx: Tx, now: int) -> bool:
    """Continue one breaker's search from ``searched_seq``. Return whether its probe was brought forward."""
    prefer_index_scans(tx, sort=False)
    rows = tx.rows(sql("breaker_search_lock"), (destination, searched_seq))
    if not rows:
        return False
    ((evidence_json, cursor_json),) = rows
    evidence, cursor = BreakerEvidence.from_json(evidence_json), _Cursor(**json.loads(cursor_json or "{}"))
    if cursor.restart_at <= now:
        searched_seq, cursor = 0, _Cursor()
    # New deliveries are read twice, in case one had not committed, or had not been given its turn in a sequence.
    next_searched_seq = cursor.newest_seq
    deliveries = _read_pages(tx, now, destination, searched_seq, cursor)
    if evidence.probe is not None:  # the previous choice competes again, and its tenant is not stored
        params = (destination, evidence.probe.seq - 1, evidence.probe.seq + 1, 1, now)
        deliveries += map(_SearchedDelivery._make, tx.rows(sql("breaker_search_page"), params))
    candidates = {}
    for delivery in deliveries:
        if delivery.work_type is not None:
            candidate = ProbeCandidate(delivery.seq, delivery.work_type, bool(delivery.is_retry))
            if delivery.is_claimable:
                candidates[candidate] = delivery.tenant
            elif delivery.due_at > now and evidence.is_untried(candidate):
                cursor.restart_at = min(cursor.restart_at, delivery.due_at)
    has_advanced = _offer(tx, now, rules, destination, evidence, candidates)
    search_at = now if cursor.unread else cursor.restart_at
    tx.run(
        sql("breaker_search_set"),
        (destination, evidence.to_json(), json.dumps(asdict(cursor)), next_searched_seq, search_at),
    )
    return has_advanced


def _read_pages(tx: Tx, now: int, destination: str, searched_seq: int, cursor: _Cursor) -> list[_SearchedDelivery]:
    """Read the newest deliveries after ``searched_seq`` and the next page of older ones, and move the cursor."""

    def read(above: int, below: int, unread_above: int) -> list[_SearchedDelivery]:
        rows = tx.rows(sql("breaker_search_page"), (destination, above, below, PAGE_SIZE, now))
        page = sorted(map(_SearchedDelivery._make, rows))
        if len(page) == PAGE_SIZE and page[0].seq > unread_above and any(delivery.work_type for delivery in page):
            cursor.unread.append((unread_above, page[0].seq))
        return page

    deliveries = read(searched_seq, _MAX_SEQ, cursor.newest_seq)
    cursor.newest_seq = deliveries[-1].seq if deliveries else searched_seq
    if cursor.unread:
        above, below = cursor.unread.pop()
        deliveries += read(above, below, above)
    return deliveries


def _prefer_short_jobs(tx: Tx, destination: str, tenants: dict[ProbeCandidate, str]) -> dict[ProbeCandidate, str]:
    """Omit a service's long jobs if it has others, because a short probe closes the breaker sooner."""
    row = destinations.find(tx, destination) if len({probe.work_type for probe in tenants}) > 1 else None
    if row is None or (service := row.service) is None:
        return tenants
    return {probe: tenant for probe, tenant in tenants.items() if not service.is_long(probe.work_type)} or tenants


def _offer(
    tx: Tx,
    now: int,
    rules: BreakerRules,
    destination: str,
    evidence: BreakerEvidence,
    tenants: dict[ProbeCandidate, str],
) -> bool:
    """Store the best candidate for claims, unless the probe has started. Return whether it was brought forward."""
    for breaker, opened_at, probe_at, opens in tx.rows(sql("breaker_find"), (destination,)):
        if breaker == Breaker.OPEN:
            if opens % _LONG_PROBE_INTERVAL:
                tenants = _prefer_short_jobs(tx, destination, tenants)
            previous = evidence.probe
            streaks, latest_at = Streaks(failing_work.load(tx, destination, set(tenants.values()))), probe_at
            if tenants and streaks.active and len({*tenants.values(), *(s.tenant for s in streaks.active)}) > 1:
                evidence.probe = probe = streaks.choose_probe(tenants, evidence.failing, opens)
                evidence.is_probe_untried = evidence.is_untried(probe)
                if (tenants[probe], probe.work_type) not in streaks.last_failures():  # it may be healthy
                    latest_at = max(now, opened_at + 2 * rules.open_us)
            else:
                evidence.choose_probe(tenants)
            if evidence.probe is not None and evidence.probe != previous:
                early_at = min(evidence.advance_probe(rules, now, opened_at, probe_at), latest_at)
                tx.run(sql("breaker_probe_choose"), (destination, evidence.probe.seq, early_at))
                return bool(early_at < probe_at)
    return False
