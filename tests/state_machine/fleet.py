"""Stepped workers that serve different routes. They poll, claim and report through the same calls as real workers."""

import threading
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from tests.state_machine.system import HANDLERS, LEASE_S, SteppedWorker

from redrive.domain.breaker import BreakerRules
from redrive.domain.delivery import AttemptCompletion, Lease
from redrive.domain.handlers import WEBHOOK
from redrive.domain.outcome import Outcome
from redrive.domain.pools import DEFAULT_POOL, PRIORITIES, Route, route_name
from redrive.domain.ports import ClaimResult, LaneDemand, Prefetch
from redrive.domain.units import SECOND
from redrive.ledger.maintenance.breaker_probes import choose_probes
from redrive.process.shared_loop import run_in_shared_loop
from redrive.worker.tally import WorkerStatistics

POOLS = (None, "reports", "bulk")
VERSIONS = (1, 2)
BREAKER_RULES = BreakerRules(volume=1, share=0.2, open_us=6 * SECOND, open_most_us=12 * SECOND)


@dataclass(eq=False)
class Member:
    """One worker of the fleet."""

    name: str
    number: int = field(repr=False)
    routes: list[Route] = field(repr=False)
    statistics: WorkerStatistics = field(repr=False, default_factory=WorkerStatistics)


class Fleet(SteppedWorker):
    def _register(self) -> None:
        self.members: list[Member] = []
        self._owners: dict[tuple[int, int], Member] = {}

    def add(self, pools: Sequence[str | None], versions: Sequence[int]) -> None:
        routes = [
            (name, version)
            for handler in HANDLERS
            for name in dict.fromkeys(route_name(handler, pool, priority) for pool in pools for priority in PRIORITIES)
            for version in versions
        ]
        handlers = [(handler, version) for handler in HANDLERS for version in versions]
        webhooks = [(WEBHOOK, 1)] if None in pools else []
        pool_names = [pool or DEFAULT_POOL for pool in pools]
        name = "-".join(map(str, [*pool_names, *versions]))
        number = run_in_shared_loop(self.ledger.register_worker(name, handlers + webhooks, pools=pool_names))
        self.members.append(Member(name, number, routes + webhooks))

    def heartbeat(self) -> None:
        self.change("UPDATE @worker SET seen_at = ?", self._sandbox.clock())

    async def poll(self, member: Member, demand: LaneDemand) -> list[Lease]:
        """Claim only if a poll reports due work, so that work that would not wake an idle worker is never claimed."""
        due_at = await self.ledger.next_due(member.routes)
        if due_at is None or due_at > self._sandbox.clock():
            return []
        leases = []
        for solo in (False, True):
            claim = await self._claim(member, demand, solo=solo)
            member.statistics.record_claim(claim)
            leases += claim.leases
            if not claim.solo:
                break
        self._owners |= {(lease.seq, lease.fence): member for lease in leases}
        return sorted(leases, key=lambda lease: lease.seq)

    async def _claim(self, member: Member, demand: LaneDemand, **options: Any) -> ClaimResult:
        return await self.ledger.claim(member.number, member.routes, demand, LEASE_S * SECOND, **options)

    def closing(self, lease: Lease, outcome: Outcome, u: float = 0.0) -> AttemptCompletion:
        return AttemptCompletion.of(lease, outcome, u, duration_us=1000)

    def end(self, lease: Lease, outcome: Outcome) -> None:
        self.end_all([self.closing(lease, outcome)])

    def end_all(self, closings: Sequence[AttemptCompletion]) -> None:
        for member in self.members:
            if own := [closing for closing in closings if self._owners[closing.seq, closing.fence] is member]:
                run_in_shared_loop(self.ledger.close_attempts(member.number, own))
                for closing in own:
                    member.statistics.record_attempt(closing.lease, closing.outcome, closing.duration_us)

    def report(self) -> None:
        """Send the reports that can open or close a circuit breaker, and choose the probes of open ones."""
        for member in self.members:
            if (report := member.statistics.drain_report()) and report.destinations:
                run_in_shared_loop(self.ledger.report(member.number, report, BREAKER_RULES))
        choose_probes(self.ledger, BREAKER_RULES, threading.Event())


class PrefetchingFleet(Fleet):
    """Workers that try a prefetching claim first, and make an ordinary one if it is refused."""

    def _register(self) -> None:
        super()._register()
        self.prefetched: set[tuple[int, int]] = set()
        """The seq and fencing token of each prefetched lease."""
        self.refusal_count = 0

    async def _claim(self, member: Member, demand: LaneDemand, **options: Any) -> ClaimResult:
        if not options["solo"]:
            claim = await super()._claim(member, demand, prefetch=Prefetch())
            if not claim.refused:
                self.prefetched |= {(lease.seq, lease.fence) for lease in claim.leases}
                return claim
            self.refusal_count += 1
        return await super()._claim(member, demand, **options)
