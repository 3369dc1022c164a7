"""What the tests of fair claims and gates say: work by tenant and destination, claims, gates as rows."""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

from tests.support.policies import full_policy
from tests.support.reads_support import OK, SECOND, LedgerHarness

from redrive.domain.delivery import Lease
from redrive.domain.limits import FOREVER, GateKind, Limit, Rate
from redrive.domain.ports import ClaimResult, LaneDemand
from redrive.domain.units import HOUR
from redrive.ledger.base import EnqueueRequest

JOB = ("job", 1)
LEASE = 30 * SECOND
LONG_LIVED_POLICY = full_policy(max_attempts=5, max_age=24 * HOUR)


class QueueHarness:
    """Work and claims at a desk."""

    def __init__(self, harness: LedgerHarness) -> None:
        self.desk = harness
        self._key_count = 0

    def add(self, count: int = 1, **fields: Any) -> list[int]:
        """``count`` deliveries alike; their seqs. A tenant's name is its destination's too, unless one is given."""
        return self.add_each([fields] * count)

    def add_each(self, field_sets: Iterable[dict[str, Any]]) -> list[int]:
        """As :meth:`add`, each by its own fields, accepted at once."""
        items = []
        for fields in field_sets:
            self._key_count += 1
            all_fields = {"tenant": "acme", "policy": LONG_LIVED_POLICY, **fields}
            all_fields.setdefault("destination", all_fields["tenant"])
            items.append(self.desk.item(f"k{self._key_count}", **all_fields))
        enqueued = self.desk.ledger.submit(EnqueueRequest("library", "tests", items), {})
        return [result.seq for result in enqueued]

    def claim(
        self,
        capacity: int | LaneDemand = 10,
        *,
        worker: int | None = None,
        routes: Sequence[tuple[str, int]] = (JOB,),
        lease_us: int = LEASE,
        solo: bool = False,
        without: Sequence[tuple[str, str]] = (),
        ledger: Any = None,
    ) -> ClaimResult:
        wants = capacity if isinstance(capacity, LaneDemand) else LaneDemand(capacity)
        target_ledger = ledger or self.desk.ledger
        claimed: ClaimResult = asyncio.run(
            target_ledger.claim(worker or self.desk.worker, routes, wants, lease_us, solo=solo, without=without)
        )
        return claimed

    def take(self, capacity: int | LaneDemand = 10, **options: Any) -> list[Lease]:
        """What a claim brings, ended as delivered at once."""
        leases = self.claim(capacity, **options).leases
        self.end(leases)
        return leases

    def end(self, leases: Iterable[Lease]) -> None:
        self.desk.end_all([self.desk.closing(lease, OK) for lease in leases])

    def extend(self, *leases: Lease, worker: int | None = None, lease_us: int = LEASE) -> set[int]:
        """Those that are lost."""
        held = [(lease.seq, lease.fence) for lease in leases]
        lost: set[int] = asyncio.run(self.desk.ledger.extend(worker or self.desk.worker, held, lease_us))
        return lost

    def gate(self, kind: GateKind, name: str = "", **columns: Any) -> None:
        """A gate with something in force."""
        self.gates(kind, {name: columns})

    def gates(self, kind: GateKind, by_name: dict[str, dict[str, Any]]) -> None:
        """As :meth:`gate`, many at once."""

        def operation(tx: Any, now: int) -> None:
            for name, columns in by_name.items():
                names, marks = ", ".join(("kind", "name", *columns)), ", ".join("?" * (2 + len(columns)))
                text = self.desk.text(f"INSERT INTO @gate ({names}) VALUES ({marks})")
                tx.run(text, (int(kind), name, *columns.values()))

        self.desk.ledger.transact_sync(operation)

    def limit(self, kind: GateKind, name: str = "", **limit: Any) -> None:
        """A limit, as the fields of :class:`Limit`; the rate as text."""
        parsed = Limit(**{**limit, "rate": Rate.parse(limit["rate"]) if "rate" in limit else None})
        columns: dict[str, Any] = {"concurrency": parsed.concurrency, "weight": parsed.weight}
        if parsed.rate is not None:
            burst = parsed.burst or parsed.rate.default_burst
            columns |= {"tokens": parsed.rate.tokens, "per_us": parsed.rate.per_us}
            columns |= {"interval_ns": parsed.rate.interval_ns, "burst": burst}
        self.gate(kind, name, **columns)

    def pause(self, kind: GateKind, name: str = "", until: int = FOREVER) -> None:
        self.gate(kind, name, paused_until=until)

    def block(self, kind: GateKind, name: str, until: int) -> None:
        self.gate(kind, name, blocked_until=until)

    def open(self) -> None:
        """Nothing is in force any more."""
        self.desk.change("DELETE FROM @gate")

    def gate_row(self, *columns: str) -> tuple[Any, ...]:
        """Of the only gate."""
        (row,) = self.desk.ask(f"SELECT {', '.join(columns)} FROM @gate")
        return row

    def column(self, name: str, seqs: Sequence[int]) -> list[Any]:
        """A column of these deliveries' state."""
        seq_list = ", ".join(map(str, seqs)) or "NULL"
        value_by_seq = dict(self.desk.ask(f"SELECT seq, {name} FROM @delivery_state WHERE seq IN ({seq_list})"))
        return [value_by_seq[seq] for seq in seqs]

    def change_state(self, seqs: Sequence[int], **columns: int) -> None:
        """Change deliveries' state rows behind the code's back, past the schema's own guard."""
        changes = ", ".join(f"{name} = ?" for name in columns)
        name = "delivery_state_legal"

        def operation(tx: Any, now: int) -> None:
            text = ""
            if tx.dialect == "sqlite":
                ((text,),) = tx.rows("SELECT sql FROM sqlite_schema WHERE name = ?", (name,))
                tx.run(f"DROP TRIGGER {name}")
            else:
                tx.run(f"ALTER TABLE {{schema}}.delivery_state DISABLE TRIGGER {name}")
            for seq in seqs:
                update = self.desk.text(f"UPDATE @delivery_state SET {changes} WHERE seq = ?")
                assert tx.run(update, (*columns.values(), seq)) == 1
            tx.run(text or f"ALTER TABLE {{schema}}.delivery_state ENABLE TRIGGER {name}")

        self.desk.ledger.transact_sync(operation)

    def drain(self, capacity: int = 10, **options: Any) -> Iterator[Lease]:
        """Claim and end until nothing is left."""
        while leases := self.take(capacity, **options):
            yield from leases


def tenants(leases: Iterable[Lease]) -> Counter[str]:
    return Counter(lease.tenant for lease in leases)


def destinations(leases: Iterable[Lease]) -> Counter[str]:
    return Counter(lease.destination for lease in leases)


def claim_until_complete(claim: Callable[[], ClaimResult], max_claims: int) -> tuple[list[Lease], int]:
    """As a worker asks: again at once while the look was cut short. What came, and how many claims it took."""
    leases: list[Lease] = []
    for claim_count in range(1, max_claims + 1):
        claimed = claim()
        leases += claimed.leases
        if not claimed.more:
            return leases, claim_count
    raise AssertionError(f"after {max_claims} claims it still says to ask again at once")
