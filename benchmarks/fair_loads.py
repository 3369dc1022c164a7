"""What the fairness benchmarks put on a ledger, and what the order tells in which it was served.

A flow here is one tenant with one destination of its own.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from redrive import Redrive

BATCH = 1000
WINDOW = 10_000
"""Claims over which fairness is judged."""
FIRST_SHARE = 0.15
"""The first part of all claims, in which small tenants must have been served."""
WHALE = "whale"


@dataclass(frozen=True, slots=True)
class Load:
    """Jobs that wait when the clock starts. ``parts`` come one after the other: so many tenants, and what each of them
    has enqueued: a job in turn with the other tenants of its part, or all at once, in a block.
    """

    name: str
    parts: tuple[tuple[str, int, int], ...]
    """Prefix, tenants, jobs of each."""
    weights: tuple[int, ...] = ()
    """Of the first part's tenants, in their order; none: 1."""
    blocks: bool = True
    """What a tenant enqueued lies together in the tables. First in, first out then reads and writes page after page,
    and whoever serves tenants in turn does not: a cost of the order, whatever claim makes it.
    """

    @property
    def count(self) -> int:
        return sum(tenants * jobs_per_tenant for _, tenants, jobs_per_tenant in self.parts)

    @property
    def tenants(self) -> int:
        return sum(tenants for _, tenants, _ in self.parts)

    def jobs(self) -> Iterator[str]:
        """The tenant of each job, in the order in which they are enqueued."""
        for prefix, tenants, jobs_per_tenant in self.parts:
            names = [f"{prefix}{number}" for number in range(tenants)]
            yield from (
                (name for name in names for _ in range(jobs_per_tenant)) if self.blocks else names * jobs_per_tenant
            )

    def fill(self, app: Redrive) -> None:
        """Make the ledger, and put everything on it. The application has a handler ``noop``."""
        from redrive.app import JobSpec
        from redrive.domain.gates import Gate, GateKind

        app.init()
        specs: list[Any] = []
        for number, tenant in enumerate(self.jobs()):
            specs.append(JobSpec("noop", {"n": number}, number, tenant=tenant, destination=f"of-{tenant}"))
            if len(specs) == BATCH:
                app.enqueue_many(specs)
                specs.clear()
        app.enqueue_many(specs)
        for number, weight in enumerate(self.weights):
            if weight > 1:
                app.limits.set(Gate(GateKind.TENANT, f"{self.parts[0][0]}{number}"), weight=weight)


def loads(scale: float) -> dict[str, Load]:
    """All of them; at a ``scale`` below 1 smaller, to see that it works."""

    def scaled(number: int) -> int:
        return max(1, round(number * scale))

    return {
        load.name: load
        for load in (
            Load("1_flow", (("t", 1, scaled(100_000)),)),
            Load("100_flows", (("t", 100, scaled(1000)),), blocks=False),
            Load("10000_flows", (("t", scaled(10_000), 10),), blocks=False),
            Load("100_blocks", (("t", 100, scaled(1000)),)),
            Load("10000_blocks", (("t", scaled(10_000), 10),)),
            Load("whale", ((WHALE, 1, scaled(200_000)), ("t", scaled(1000), 20))),
            Load("weights", (("t", 3, scaled(10_000)),), (3, 1, 1)),
        )
    }


def jain(served: Iterable[int], tenants: int) -> float:
    """Jain's index of what ``tenants`` were served: 1 is even, 1 / tenants is all for one."""
    counts = list(served)
    return sum(counts) ** 2 / (tenants * sum(count * count for count in counts))


def fairness_figures(load: Load, order: Sequence[str], scale: float) -> dict[str, float]:
    """What the order of the tenants served says: ``jain``, ``small`` (the share of small tenants' jobs that were among
    the first), and ``off``, how far the worst tenant is from its weight's share.
    """
    window = Counter(order[: max(1, round(WINDOW * scale))])
    figures = {"jain": jain(window.values(), load.tenants)}
    small_jobs = load.count - sum(jobs_per_tenant for prefix, _, jobs_per_tenant in load.parts if prefix == WHALE)
    if small_jobs < load.count:
        first = order[: round(FIRST_SHARE * load.count)]
        figures["small"] = sum(1 for tenant in first if not tenant.startswith(WHALE)) / small_jobs
    if load.weights:
        weights = {f"{load.parts[0][0]}{number}": weight for number, weight in enumerate(load.weights)}
        unit = sum(window.values()) / sum(weights.values())
        figures["off"] = max(abs(window[tenant] / (weight * unit) - 1) for tenant, weight in weights.items())
    return figures
