"""Simulated worker processes: their slots, starts, stops and running time."""

import enum
from collections import deque
from dataclasses import dataclass

from redrive.tuning.simulation.clock import SimulationClock
from redrive.tuning.simulation.scenario import Workers


class Scaling(enum.StrEnum):
    """How the number of workers follows the load."""

    WARM = "warm"
    """All workers run all the time."""
    FROM_ZERO = "from-zero"
    """Workers start when deliveries wait for a slot, and stop when idle."""


@dataclass(slots=True, eq=False)
class SimulatedWorker:
    """One worker process."""

    busy: int = 0
    idle_since: int = 0
    has_idle_timer: bool = False
    stopped: bool = False


class Fleet:
    """The workers of one run.

    Attributes:
        available: Workers with a free slot, which take deliveries in turn.
        unstarted: The number of further workers that the fleet may start.
        cold_starts: The number of workers that had to start during the run.
    """

    def __init__(self, clock: SimulationClock, settings: Workers, scaling: Scaling, start: int) -> None:
        """Create the simulated workers. They start on demand, unless the fleet is warm (always running)."""
        self._clock = clock
        self._settings = settings
        self._is_warm = scaling is Scaling.WARM
        self._running = [SimulatedWorker() for _ in range(settings.count if self._is_warm else 0)]
        self._starting = 0
        """The number of workers that are still starting up."""
        self._uptime = 0
        """Total microseconds for which workers were starting or running, up to the time ``_counted_until``."""
        self._counted_until = start
        self.available = deque(self._running)
        """Running workers with a free slot."""
        self.unstarted = settings.count - len(self._running)
        """The number of further workers that the fleet may start."""
        self.cold_starts = 0

    def uptime(self) -> int:
        """Return the total microseconds for which workers have been starting or running since the first arrival."""
        self._count_uptime()
        return self._uptime

    def _count_uptime(self) -> None:
        if (elapsed := self._clock.now - self._counted_until) > 0:
            self._uptime += elapsed * (len(self._running) + self._starting)
            self._counted_until = self._clock.now

    def acquire(self) -> SimulatedWorker:
        """Occupy a slot of the next available worker."""
        worker = self.available.popleft()
        worker.busy += 1
        if worker.busy < self._settings.slots:
            self.available.append(worker)
        return worker

    def release(self, worker: SimulatedWorker) -> None:
        """Free one of a worker's slots."""
        if worker.busy == self._settings.slots:
            self.available.append(worker)
        worker.busy -= 1
        if not (worker.busy or self._is_warm):
            self._mark_idle(worker)

    def scale_up(self, waiting: int) -> None:
        """Start enough workers for ``waiting`` more attempts, up to the size of the fleet."""
        settings = self._settings
        while self.unstarted and self._starting * settings.slots < waiting:
            self._count_uptime()
            self.unstarted -= 1
            self._starting += 1
            self.cold_starts += 1
            self._clock.call_at(self._clock.now + settings.startup, self._on_ready, SimulatedWorker())

    def kill(self, count: int) -> None:
        """Stop the ``count`` oldest workers at once. A warm fleet replaces them."""
        for worker in self._running[:count]:
            self._stop(worker)
        if self._is_warm:
            self.scale_up(self._settings.count * self._settings.slots)

    def _on_ready(self, worker: SimulatedWorker) -> None:
        self._starting -= 1
        self._running.append(worker)
        self.available.append(worker)
        self._mark_idle(worker)

    def _mark_idle(self, worker: SimulatedWorker) -> None:
        worker.idle_since = self._clock.now
        if not (self._is_warm or worker.has_idle_timer):
            self._set_idle_timer(worker)

    def _set_idle_timer(self, worker: SimulatedWorker) -> None:
        worker.has_idle_timer = True
        self._clock.call_at(worker.idle_since + self._settings.linger, self._stop_if_idle, worker)

    def _stop_if_idle(self, worker: SimulatedWorker) -> None:
        worker.has_idle_timer = False
        if worker.busy or worker.stopped:
            return
        if self._clock.now < worker.idle_since + self._settings.linger:
            self._set_idle_timer(worker)
        else:
            self._stop(worker)

    def _stop(self, worker: SimulatedWorker) -> None:
        self._count_uptime()
        worker.stopped = True
        self.unstarted += 1
        self._running.remove(worker)
        if worker.busy < self._settings.slots:
            self.available.remove(worker)
