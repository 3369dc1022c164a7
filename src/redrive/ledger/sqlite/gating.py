"""Rate limits, concurrency limits, pauses and circuit breakers as they apply to one claim.

A gate is a limit scope, such as a handler or tenant. The claim holds the write lock, so values read here remain valid
until it commits.
"""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import chain
from typing import Final

from redrive.domain import limits
from redrive.domain.limits import Breaker, Gate, GateKind, inheriting_scopes
from redrive.ledger.limits import inheritance
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.sqlite.tx import RawTx
from redrive.ledger.sqlite.waiters import PermitWaiters

PLACE_US: Final = 100_000
"""Polling interval at a concurrency limit. Workers are not notified when another worker frees a permit."""
ROUTE_WIDE_KINDS: Final = (GateKind.ALL, GateKind.HANDLER)
"""Limit scopes that cover a whole route. If one is blocked, searching the route is pointless."""
_OWN_GATES: Final = "[0,1,2,3,4,1,3]"
_ALL_GATES: Final = "[0,1,2,3,4,1,3,3,3,2]"
"""The kinds of the gates that ``gates_over`` looks up, without and with the inherited ones."""


@dataclass(slots=True)
class GateRow:
    """One row of ``gates_over``."""

    gate: int
    kind: int
    weight: int
    interval_ns: int | None
    burst: int
    tat_ns: int
    concurrency: int | None
    blocked_until: int
    paused_until: int
    breaker: int
    breaker_until: int
    waiters_json: str | None = None
    room: int = -1
    """The number of leases allowed in this claim, or -1 if not yet computed."""
    used: int = 0
    permit_count: int | None = None
    """The number of concurrency permits available to this claim, if the scope has such a limit."""

    def closed_until(self, now: int) -> int:
        """Return the time until which the scope is paused or blocked, or 0 if it is neither."""
        until = max(self.blocked_until, self.paused_until, self.breaker_until if self.breaker else 0)
        return until if until > now else 0

    @property
    def is_limited(self) -> bool:
        """Whether a rate limit, concurrency limit or circuit breaker restricts the number of leases."""
        return self.interval_ns is not None or self.concurrency is not None or self.breaker != Breaker.CLOSED

    @property
    def remaining(self) -> int:
        """The number of further leases that this scope's limits allow in the current claim."""
        return self.room - self.used


class ClaimLimits:
    """A tracker of the limits that apply while a worker claims one batch of deliveries, and of the capacity used."""

    def __init__(self, tx: RawTx, now: int, want: int) -> None:
        self._tx, self._now, self._batch_size = tx, now, want
        self._gate_rows: dict[int, GateRow] = {}
        self._selected: list[tuple[int, Sequence[GateRow]]] = []
        """The selected deliveries, each with the limits it counts against."""
        self._waiters: dict[int, PermitWaiters] = {}
        self.routes: Sequence[int] = ()
        """The routes that the claim serves."""
        self.is_solo = False
        """Whether the claim is for deliveries that must run in an isolated process."""
        self.closed = False
        """Whether any delivery was blocked or throttled."""
        self.full = False
        """Whether a scope with a concurrency limit throttled a delivery."""
        self.bar: int | None = None
        """The kind of route-wide scope (global or handler) that is blocked, if any."""
        self.next_check_at: int | None = None

    @property
    def limited_seqs(self) -> set[int]:
        """The selected deliveries that count against a limit."""
        return {seq for seq, _ in self._selected}

    def gates_for(self, seqs: Sequence[int]) -> list[list[GateRow]]:
        """Return the limit scopes of each delivery, with their remaining capacity computed."""
        scopes: list[list[GateRow]] = [[] for _ in seqs]
        params = (json.dumps(seqs), _ALL_GATES if self._templates else _OWN_GATES)
        if self._templates:
            self._inherit_limits(params[0])
        for index, *columns in json.loads(self._tx.rows(sql("gates_over"), params)[0][0]):
            scopes[index].append(
                self._gate_rows.get(columns[0]) or self._gate_rows.setdefault(columns[0], GateRow(*columns))
            )
        # A negative ``room`` means that the number of leases that the scope allows has not been computed yet.
        unmeasured = {
            g.gate: g for rows in scopes for g in rows if g.is_limited and g.room < 0 and not g.closed_until(self._now)
        }
        if unmeasured:
            self._compute_capacity(list(unmeasured.values()))
        return scopes

    @cached_property
    def _templates(self) -> set[Gate]:
        return set(inheritance.list_templates(self._tx))

    def _inherit_limits(self, seqs_json: str) -> None:
        """Insert the inherited gates that these deliveries lack."""
        pairs = (inheriting_scopes(*names).items() for names in self._tx.rows(sql("delivery_names"), (seqs_json,)))
        scopes = {scope for scope, template in chain.from_iterable(pairs) if template in self._templates}
        inheritance.create_missing(self._tx, scopes)

    def is_blocked(self, own: Sequence[GateRow]) -> bool:
        """Return whether a pause, block or circuit breaker applies, and record when to try again."""
        blocks = [(until, gate) for gate in own if (until := gate.closed_until(self._now))]
        if not blocks:
            return False
        self.closed = True
        for _, gate in blocks:
            self._mark_route_blocked(gate)
        self.record_opening(max(until for until, _ in blocks))
        return True

    def record_opening(self, at: int | None) -> None:
        """Record that work may become available at ledger time ``at``."""
        if at is not None and at < limits.FOREVER:
            self.next_check_at = at if self.next_check_at is None else min(self.next_check_at, at)

    def allowed_count(self, limiting: Sequence[GateRow], wanted: int) -> int:
        """Return how many of ``wanted`` deliveries the limits allow, and record any throttling."""
        allowed = min([wanted, *(gate.remaining for gate in limiting)])
        if allowed < wanted:
            for gate in limiting:
                if gate.remaining <= allowed:
                    self._mark_exhausted(gate, allowed)
        return allowed

    def choose_probe(self, limiting: Sequence[GateRow], route: int, flow: int, seqs: Sequence[int]) -> Sequence[int]:
        """Return the deliveries to lease from a flow whose limits allow ``seqs``.

        If an open circuit breaker has chosen its probe, that delivery replaces them, and its other flows get nothing.
        """
        for gate in limiting:
            params = (gate.gate, self._now)
            if gate.breaker == Breaker.OPEN and (rows := self._tx.rows(sql("breaker_probe_chosen"), params)):
                seq, probe_route, probe_flow = rows[0]
                if (probe_route, probe_flow) == (route, flow):
                    self._tx.run(sql("state_make_ready"), (seq,))
                    return [seq]
                self._tx.run(sql("breaker_probe_await"), params)
                self._mark_exhausted(gate, 0)
                return []
        return seqs

    def consume(self, limiting: Sequence[GateRow], seqs: Sequence[int]) -> None:
        """Count selected deliveries against their limits."""
        self._selected += [(seq, limiting) for seq in seqs]
        for gate in limiting:
            gate.used += len(seqs)

    def join_waiters(self, limiting: Sequence[GateRow], route: int) -> None:
        """Make a throttled route wait for its turn at each of these limits that has no permit left."""
        for gate in limiting:
            if gate.used == gate.permit_count:
                self._waiters_of(gate).join(route)

    def skip_route(self, route: int) -> None:
        """Record that a route with ready deliveries is not searched, which a full global limit can cause."""
        self.join_waiters([gate for gate in self._gate_rows.values() if gate.kind == GateKind.ALL], route)

    def save_waiters(self) -> None:
        """Persist the lists of waiting routes that this claim changed."""
        for number, waiters in self._waiters.items():
            if (waiters_json := waiters.to_json()) != self._gate_rows[number].waiters_json:
                self._tx.run(sql("limit_scope_set_waiters"), (number, waiters_json))

    def charge(self, until: int) -> frozenset[int]:
        """Persist the rate tokens and concurrency permits that this claim used.

        Returns the sequence numbers of the deliveries that are trial requests (probes) for a circuit breaker. ``until``
        is the time at which the leases expire.
        """
        tx, now = self._tx, self._now
        permits, probes = [], set()
        for gate in self._gate_rows.values():
            if gate.used and gate.interval_ns is not None:
                tx.run(
                    sql("limit_scope_spend"),
                    (gate.gate, limits.spend_tokens(gate.tat_ns, gate.interval_ns, now, gate.used)),
                )
        for seq, limiting in self._selected:
            for gate in limiting:
                if gate.concurrency is not None:
                    permits.append((gate.gate, seq))
                if gate.breaker != Breaker.CLOSED:
                    kind, name = tx.rows(sql("limit_scope_probe"), (gate.gate, seq, until, now))[0]
                    reason = "cooldown ended: sending a trial delivery"
                    tx.run(sql("limit_scope_event_insert"), (now, until, kind, name, "half_open", reason))
                    probes.add(seq)
        if permits:
            tx.run(sql("permits_take"), (json.dumps(permits),))
        return frozenset(probes)

    def _compute_capacity(self, limiting: Sequence[GateRow]) -> None:
        """Compute how many more leases each scope allows now."""
        permits_in_use = self._held([gate for gate in limiting if gate.concurrency is not None])
        for gate in limiting:
            gate.room = 1 if gate.breaker != Breaker.CLOSED else self._batch_size
            if gate.interval_ns is not None:
                gate.room = min(
                    gate.room, limits.available_tokens(gate.tat_ns, gate.interval_ns, gate.burst, self._now)
                )
            if gate.concurrency is not None:
                gate.permit_count = max(0, gate.concurrency - permits_in_use[gate.gate])
                if gate.permit_count and gate.waiters_json:
                    gate.permit_count = self._waiters_of(gate).take_turn(self.routes, gate.permit_count)
                gate.room = min(gate.room, gate.permit_count)

    def _waiters_of(self, gate: GateRow) -> PermitWaiters:
        if gate.gate not in self._waiters:
            self._waiters[gate.gate] = PermitWaiters(gate.waiters_json, self._now, solo=self.is_solo)
        return self._waiters[gate.gate]

    def _held(self, limited_scopes: Sequence[GateRow]) -> dict[int, int]:
        """Count concurrency permits in use. Near the limit, first revoke the permits of expired leases permanently."""
        if not limited_scopes:
            return {}
        in_use = dict.fromkeys([gate.gate for gate in limited_scopes], 0)
        in_use.update(self._tx.rows(sql("permits_held"), (json.dumps(list(in_use)),)))
        near_limit = [
            gate.gate
            for gate in limited_scopes
            if gate.waiters_json or (gate.concurrency or 0) < in_use[gate.gate] + self._batch_size
        ]
        if near_limit:
            scopes_json = json.dumps(near_limit)
            self._tx.run(sql("permits_prune"), (scopes_json,))
            self._tx.run(sql("permits_give_away"), (scopes_json, self._now))
            in_use.update(dict.fromkeys(near_limit, 0))
            in_use.update(self._tx.rows(sql("permits_held"), (scopes_json,)))
        return in_use

    def _mark_exhausted(self, gate: GateRow, extra_used: int) -> None:
        """Record that a rate or concurrency limit is exhausted, and when the worker should try again.

        ``extra_used`` is the number of deliveries that this claim is about to lease but has not counted yet.
        """
        self.closed = True
        retry_at = self._now + PLACE_US  # poll for a concurrency permit, unless rate tokens have run out
        if gate.interval_ns is not None:
            bucket_full_ns = limits.spend_tokens(gate.tat_ns, gate.interval_ns, self._now, gate.used + extra_used)
            if not limits.available_tokens(bucket_full_ns, gate.interval_ns, gate.burst, self._now):
                token_count = limits.token_batch_size(gate.interval_ns, gate.burst)
                retry_at = limits.refilled_at(bucket_full_ns, gate.interval_ns, gate.burst, token_count)
        self.record_opening(retry_at)
        self.full = self.full or gate.concurrency is not None
        self._mark_route_blocked(gate)

    def _mark_route_blocked(self, gate: GateRow) -> None:
        """Record that a global or handler-wide limit blocks the claim. A global block takes precedence."""
        if gate.kind in ROUTE_WIDE_KINDS and self.bar != GateKind.ALL:
            self.bar = gate.kind
