"""A discrete-event simulation of workers that deliver to one destination under the real retry rules."""

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import product
from typing import Final

from redrive.domain.decide import decide
from redrive.domain.delivery import DeadLetterCause, DeliverySnapshot, Disposition
from redrive.domain.limits import FOREVER
from redrive.domain.outcome import SUCCESS, WORKER_LOST, Outcome, OutcomeKind, mark_no_effect, outcome_from_confirmation
from redrive.domain.policy import OnUnknown
from redrive.errors import InvalidInput
from redrive.tuning.simulation.clock import SimulationClock
from redrive.tuning.simulation.fleet import Fleet, Scaling, SimulatedWorker
from redrive.tuning.simulation.result import Measurements, SimulationResult, summarize
from redrive.tuning.simulation.scenario import Scenario
from redrive.tuning.simulation.throttle import Throttle
from redrive.tuning.simulation.workload import RandomDraws, SimulatedReceiver, Workload
from redrive.worker.lanes import Lanes

MAX_RUN_ATTEMPTS: Final = 5_000_000
"""Maximum attempts of one policy on one fleet. The retry budget is no bound, because it does not count 429s."""
_STEPS_PER_UPDATE: Final = 20_000


def simulate(
    scenario: Scenario,
    fleets: Sequence[Scaling] = tuple(Scaling),
    progress: Callable[[int, int], None] = lambda finished, total: None,
) -> list[SimulationResult]:
    """Run each policy on each fleet until every delivery has succeeded or become a dead letter.

    Args:
        scenario: The scenario. Equal scenarios give equal results.
        fleets: The kinds of fleet to run.
        progress: Called regularly with the numbers of finished deliveries and of all deliveries, over all runs.

    Raises:
        InvalidInput: A run exceeds :data:`MAX_RUN_ATTEMPTS`.
    """
    workload, count = Workload(scenario), scenario.deliveries
    runs = list(product(fleets, scenario.policies))
    results: list[SimulationResult] = []
    for fleet, policy in runs:
        log = _SimulationRun(workload, policy, fleet).run(
            lambda finished: progress(len(results) * count + finished, len(runs) * count)
        )
        results.append(summarize(workload, policy, fleet, log))
    return results


@dataclass(slots=True, eq=False)
class _Delivery:
    number: int
    arrived_at: int
    finished: bool = False
    attempt: int = 0
    ambiguous: bool = False
    # The remaining fields describe the current attempt.
    leased: bool = False
    started_at: int = 0
    jitter: float = 0.0
    is_probe: bool = False
    outcome: Outcome = WORKER_LOST


class _SimulationRun:
    """One policy on one fleet."""

    def __init__(self, workload: Workload, policy: str, scaling: Scaling) -> None:
        self._scenario = scenario = workload.scenario
        self._arrivals = workload.arrivals
        self._policy_name = policy
        self._policy = scenario.policies[policy]
        self._clock = SimulationClock()
        self._receiver = SimulatedReceiver(workload)
        self._fleet = Fleet(self._clock, scenario.workers, scaling, self._arrivals[0])
        self._throttle = Throttle(self._clock, scenario.limits, scenario.breaker, self._policy.retry_after_cap)
        self._lanes = Lanes(scenario.workers.retry_share)
        """Decides whether a free slot goes to a first attempt or a retry."""
        self._due_first_attempts: deque[_Delivery] = deque()
        self._due_retries: deque[_Delivery] = deque()
        self._by_deadline: deque[_Delivery] = deque()
        """The deliveries that have not reached ``max_age``, oldest first."""
        self._running: dict[_Delivery, SimulatedWorker] = {}
        self._wake_at = 0
        """The time of the last wake-up scheduled for the end of throttling, to avoid scheduling it twice."""
        self._measurements = Measurements()

    def run(self, progress: Callable[[int], None]) -> Measurements:
        clock, log, count = self._clock, self._measurements, len(self._arrivals)
        clock.call_at(self._arrivals[0], self._arrive, 0)
        for termination in self._scenario.terminations:
            clock.call_at(termination.at, self._terminate, termination.workers)
        first_attempts, retries, finish_times = self._due_first_attempts, self._due_retries, log.ends
        while len(finish_times) < count:
            self._check_attempt_limit()
            for _ in range(_STEPS_PER_UPDATE):
                clock.step()
                if first_attempts or retries:
                    self._dispatch()
                if len(finish_times) == count:
                    break
            progress(len(finish_times))
        log.admitted, log.throttled = self._receiver.admitted, self._throttle.throttled
        log.duplicates, log.breaker_openings = self._receiver.duplicates, self._throttle.openings
        log.cold_starts, log.uptime = self._fleet.cold_starts, self._fleet.uptime()
        return log

    def _check_attempt_limit(self) -> None:
        if len(self._measurements.starts) > MAX_RUN_ATTEMPTS:
            key = f"policies.{self._policy_name}"
            raise InvalidInput(
                f"{self._scenario.name}: {key} needs more than {MAX_RUN_ATTEMPTS:,} attempts",
                param=key,
                hint="reduce the number of arrivals, or the policy's max_attempts or max_age",
            )

    def _arrive(self, number: int) -> None:
        clock = self._clock
        if not self._by_deadline:
            clock.call_at(clock.now + self._policy.max_age, self._expire, None)
        delivery = _Delivery(number, clock.now)
        self._due_first_attempts.append(delivery)
        self._by_deadline.append(delivery)
        if number + 1 < len(self._arrivals):
            clock.call_at(self._arrivals[number + 1], self._arrive, number + 1)

    def _expire(self, _: None) -> None:
        """Dead-letter the waiting deliveries that have reached ``max_age``, as the reaper does."""
        queue, max_age = self._by_deadline, self._policy.max_age
        while queue and queue[0].arrived_at + max_age <= self._clock.now:
            delivery = queue.popleft()
            if not (delivery.finished or delivery.leased):
                self._dead_letter(delivery, DeadLetterCause.AGE_EXHAUSTED)
        if queue:
            self._clock.call_at(queue[0].arrived_at + max_age, self._expire, None)

    def _dispatch(self) -> None:
        """Start as many due deliveries as the limits and the free slots allow."""
        first_attempts, retries = self._due_first_attempts, self._due_retries
        while first_attempts or retries:
            if first_attempts and first_attempts[0].finished:
                first_attempts.popleft()
            elif retries and retries[0].finished:
                retries.popleft()
            elif (opens_at := self._throttle.opens_at()) > self._clock.now:
                if opens_at not in (self._wake_at, FOREVER):
                    self._wake_at = opens_at
                    self._clock.call_at(opens_at, lambda _: None, None)  # a dispatch follows every call
                return
            elif not self._fleet.available:
                if self._fleet.unstarted:
                    self._fleet.scale_up(min(len(first_attempts) + len(retries), self._throttle.available_capacity()))
                return
            elif retries and (not first_attempts or not self._lanes.wants(1).fresh):
                # There are no replays, so their turns go to retries, as they do in the ledger.
                self._start(retries.popleft())
            else:
                self._start(first_attempts.popleft())

    def _start(self, delivery: _Delivery) -> None:
        """Start an attempt: choose its outcome and duration from random ``draws``, and schedule its end.

        If an earlier attempt may have taken effect (``ambiguous``), the policy can require a check with the receiver
        first.
        """
        now = self._clock.now
        delivery.leased, delivery.started_at = True, now
        delivery.attempt += 1
        draws = self._receiver.draw(delivery.number)
        if delivery.ambiguous and self._policy.on_unknown is OnUnknown.CONFIRM:
            delivery.outcome, duration = self._confirm_then_send(delivery.number, draws)
        else:
            delivery.outcome, duration = self._receiver.respond(delivery.number, now, draws)
        delivery.jitter, delivery.is_probe = draws.jitter, self._throttle.start()
        self._running[delivery] = worker = self._fleet.acquire()
        self._measurements.starts.append(now)
        self._clock.call_at(now + duration, self._finish, (delivery, worker))

    def _confirm_then_send(self, number: int, draws: RandomDraws) -> tuple[Outcome, int]:
        """Check for an earlier effect, which takes as long as a request, and send only if there was none."""
        now, check_us = self._clock.now, min(draws.latency, self._scenario.destination.timeout)
        if confirmed_outcome := outcome_from_confirmation(self._receiver.confirm(number, now, draws)):
            return confirmed_outcome, check_us
        outcome, duration = self._receiver.respond(number, now, draws)
        return mark_no_effect(outcome), check_us + duration

    def _finish(self, attempt: tuple[_Delivery, SimulatedWorker]) -> None:
        delivery, worker = attempt
        if not worker.stopped:
            self._stop_running(delivery)
            self._fleet.release(worker)
            self._record(delivery)

    def _stop_running(self, delivery: _Delivery) -> None:
        del self._running[delivery]
        self._measurements.busy += self._clock.now - delivery.started_at

    def _terminate(self, workers: int) -> None:
        """Kill workers. Their attempts end when the leases expire, which were extended after every third of a lease."""
        self._fleet.kill(workers)
        now, lease = self._clock.now, self._scenario.workers.lease
        for delivery in [running_delivery for running_delivery, worker in self._running.items() if worker.stopped]:
            self._stop_running(delivery)
            delivery.outcome = WORKER_LOST
            extended_at = now - (now - delivery.started_at) % (lease // 3)
            self._clock.call_at(extended_at + lease, self._record, delivery)

    def _record(self, delivery: _Delivery) -> None:
        """Apply an outcome as the ledger does, which calls :func:`decide` for everything but a plain success."""
        now, log, policy, outcome = self._clock.now, self._measurements, self._policy, delivery.outcome
        self._throttle.finish(outcome, now - delivery.started_at, delivery.jitter)
        if delivery.is_probe:
            self._throttle.finish_probe(outcome, delivery.started_at + self._scenario.workers.lease)
        if outcome.kind in SUCCESS:
            delivery.finished = True
            log.latencies.append(now - delivery.arrived_at)
            log.ends.append(now)
            return
        log.unknown += outcome.kind is OutcomeKind.UNKNOWN
        deadline = delivery.arrived_at + policy.max_age
        before = DeliverySnapshot(
            Disposition.LEASED, delivery.attempt, policy.max_attempts, deadline, 0, delivery.ambiguous
        )
        after = decide(before, outcome, policy, now, delivery.jitter)
        delivery.leased, delivery.attempt, delivery.ambiguous = False, after.attempt, after.ambiguous
        if after.cause is None:
            self._clock.call_at(now + after.delay_us, self._due_retries.append, delivery)
        else:
            self._dead_letter(delivery, after.cause)

    def _dead_letter(self, delivery: _Delivery, cause: DeadLetterCause) -> None:
        delivery.finished = True
        self._measurements.causes[cause] += 1
        self._measurements.ambiguous_dead_letters += delivery.ambiguous
        self._measurements.ends.append(self._clock.now)
