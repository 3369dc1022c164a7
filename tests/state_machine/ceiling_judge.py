"""Judges limits from the starts and ends that jobs record. It imports nothing from redrive, and reads no ledger."""

import math
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

TOLERANCE_S = 0.001
"""A claim's time is a microsecond after that of the worker's previous claim, even if the clock stands still."""


class Scope(NamedTuple):
    kind: str
    name: str = ""
    handler: str | None = None


class Rate(NamedTuple):
    interval_s: float
    burst: int


@dataclass(frozen=True)
class Setting:
    """The limits that an operator has set for one scope."""

    concurrency: int | None = None
    rate: Rate | None = None
    weight: int = 1
    exempt: bool = False


@dataclass(eq=False)
class Job:
    handler: str
    tenant: str
    destination: str
    due_s: float
    """The latest time at which the next attempt becomes due. Infinite unless the job is waiting."""
    is_done: bool = False
    loss_count: int = 0

    @property
    def scopes(self) -> list[Scope]:
        scopes = [Scope("all"), Scope("handler", self.handler), Scope("tenant", self.tenant)]
        scopes.append(Scope("tenant", self.tenant, self.handler))
        return [*scopes, Scope("destination", self.destination)] if self.destination else scopes


class Bucket(NamedTuple):
    scope: Scope
    source: Scope | None
    """The scope whose setting has the rate, or None for an adaptive rate."""
    rate: Rate


@dataclass
class Judge:
    now_s: float = 0
    settings: dict[Scope, Setting] = field(default_factory=dict)
    adaptive_rates: dict[Scope, Rate] = field(default_factory=dict)
    paused: set[Scope] = field(default_factory=set)
    blocked_until_s: dict[Scope, float] = field(default_factory=dict)
    webhook_destinations: set[str] = field(default_factory=set)
    jobs: list[Job] = field(default_factory=list)
    running_until_s: dict[Job, float] = field(default_factory=dict)
    """When each attempt stops counting. A killed worker's attempts count until their leases expire."""
    _full_at_s: dict[Bucket, float] = field(default_factory=dict)

    def _source(self, scope: Scope, limit_name: str) -> Scope:
        """Return the scope whose setting decides a scope's rate or concurrency."""
        own = self.settings.get(scope, Setting())
        is_covered = scope.kind == "tenant" and scope.name != "default"
        is_covered |= scope.kind == "destination" and scope.name in self.webhook_destinations
        inherits = is_covered and not own.exempt and getattr(own, limit_name) is None
        return scope._replace(name="*") if inherits else scope

    def _buckets(self, scope: Scope) -> Iterator[Bucket]:
        source = self._source(scope, "rate")
        if rate := self.settings.get(source, Setting()).rate:
            yield Bucket(scope, source, rate)
        if scope in self.adaptive_rates:
            yield Bucket(scope, None, self.adaptive_rates[scope])

    def change(self, scope: Scope, setting: Setting) -> None:
        """Replace a scope's limits, including an adaptive rate. A new rate starts with a full bucket."""
        self.settings[scope] = setting
        self.adaptive_rates.pop(scope, None)
        self._full_at_s = {
            bucket: full_at_s for bucket, full_at_s in self._full_at_s.items() if bucket in self._buckets(bucket.scope)
        }

    def obstacles(self, job: Job) -> Iterator[tuple[str, Scope | None]]:
        """Yield each reason that a job must not start now, and the scope whose setting causes it."""
        for scope in job.scopes:
            if scope in self.paused or self.blocked_until_s.get(scope, 0) > self.now_s:
                yield "pause or block", scope
            source = self._source(scope, "concurrency")
            if (concurrency := self.settings.get(source, Setting()).concurrency) is not None:
                running = (other for other, until_s in self.running_until_s.items() if until_s > self.now_s)
                if sum(scope in other.scopes for other in running) >= concurrency:
                    yield "concurrency", source
            for bucket in self._buckets(scope):
                next_token_s = self._full_at_s.get(bucket, 0) - (bucket.rate.burst - 1) * bucket.rate.interval_s
                if next_token_s > self.now_s + TOLERANCE_S:
                    yield "rate", bucket.source

    def due_jobs(self) -> list[Job]:
        return [job for job in self.jobs if job.due_s <= self.now_s]

    def startable_jobs(self) -> list[Job]:
        return [job for job in self.due_jobs() if not any(self.obstacles(job))]

    def record_start(self, job: Job) -> None:
        assert not job.is_done, f"{job} started again after it had succeeded"
        assert self.running_until_s.get(job, 0) <= self.now_s, f"{job} started while it was running"
        obstacles = list(self.obstacles(job))
        assert not obstacles, f"{job} started despite {obstacles}"
        job.due_s = self.running_until_s[job] = math.inf
        for scope in job.scopes:
            for bucket in self._buckets(scope):
                self._full_at_s[bucket] = max(self._full_at_s.get(bucket, 0), self.now_s) + bucket.rate.interval_s

    def record_end(self, job: Job, retry_in_s: float | None = None) -> None:
        del self.running_until_s[job]
        job.is_done = retry_in_s is None
        job.due_s = math.inf if retry_in_s is None else self.now_s + retry_in_s
