"""The world outside redrive: when deliveries arrive, and how the destination responds.

Random numbers depend only on the seed, the delivery and the number of its request. Every policy therefore meets the
same failures, however it orders its attempts.
"""

import math
import random
import struct
from bisect import bisect_right
from dataclasses import dataclass
from hashlib import blake2s
from itertools import accumulate
from statistics import NormalDist
from typing import Final

from redrive.domain.outcome import DELIVERED, Category, Outcome, OutcomeKind
from redrive.tuning.simulation.bucket import Bucket
from redrive.tuning.simulation.scenario import DestinationModel, Outage, RecoveryModel, Scenario

_ERROR: Final = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_5XX, 503)
_INVALID: Final = Outcome(OutcomeKind.PERMANENT, Category.PAYLOAD_INVALID)
_TIMEOUT: Final = Outcome(OutcomeKind.UNKNOWN, Category.TIMEOUT_SENT)
_LOST: Final = Outcome(OutcomeKind.UNKNOWN, Category.CONNECTION_LOST)
_KEY: Final = struct.Struct("<3Q")
_DRAWS: Final = struct.Struct("<4I")
_SCALE: Final = 2.0**-32
_QUANTILES: Final = 2048
_MAX_SHARED_DRAWS: Final = 100_000


def _latencies(destination: DestinationModel) -> list[int]:
    """Return evenly spaced quantiles of a log-normal distribution with the destination's median and p99."""
    normal = NormalDist().inv_cdf
    sigma = math.log(destination.latency_p99 / destination.latency) / normal(0.99)
    return [
        math.ceil(destination.latency * math.exp(sigma * normal((n + 0.5) / _QUANTILES))) for n in range(_QUANTILES)
    ]


class Workload:
    """A scenario's deliveries, numbered in order of arrival.

    Attributes:
        arrivals: Each delivery's arrival time in microseconds.
        latencies: Evenly spaced quantiles of the destination's latency.
        invalid: The deliveries that the destination always rejects.
        recovering: The deliveries that fail until they recover.
        draws: The random values that earlier runs have computed, by delivery and request number.
    """

    def __init__(self, scenario: Scenario) -> None:
        """Draw each delivery's arrival time, and whether it is invalid or fails for a while, from the seed."""
        draw = random.Random(scenario.seed).random  # noqa: S311 - must be reproducible
        self.scenario = scenario
        self.arrivals = sorted(
            arrival_group.at + int(draw() * arrival_group.over)
            for arrival_group in scenario.arrivals
            for _ in range(arrival_group.count)
        )
        self.latencies = _latencies(scenario.destination)
        self.invalid: set[int] = set()
        self.recovering: dict[int, RecoveryModel] = {}
        self.draws: dict[tuple[int, int], RandomDraws] = {}
        recovery = scenario.failures.recovery
        cumulative_shares = list(accumulate((group.share for group in recovery), initial=scenario.failures.invalid))
        for delivery in range(len(self.arrivals)):
            group_index = bisect_right(cumulative_shares, draw())
            if group_index == 0:
                self.invalid.add(delivery)
            elif group_index < len(cumulative_shares):
                self.recovering[delivery] = recovery[group_index - 1]


@dataclass(slots=True)
class RandomDraws:
    """The random values of one attempt: its latency in microseconds, and three numbers in [0, 1)."""

    latency: int
    outage: float
    failure: float
    jitter: float


class SimulatedReceiver:
    """The destination during one run.

    Attributes:
        admitted: The number of requests that were not throttled.
        duplicates: The number of effects beyond the first of each delivery.
    """

    def __init__(self, workload: Workload) -> None:
        scenario, count = workload.scenario, len(workload.arrivals)
        self._workload = workload
        self._scenario = scenario
        self._destination = destination = scenario.destination
        self._throttled = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, 429, destination.retry_after or None)
        self._outage_starts = [outage.at for outage in scenario.outages]
        self._requests = [0] * count
        """The number of requests so far, indexed by delivery."""
        self._failures = dict.fromkeys(workload.recovering, 0)
        """The failures so far of each delivery that fails for a while and then recovers."""
        self._took_effect = bytearray(count)
        self._quota = None if destination.quota is None else Bucket(destination.quota, destination.quota.tokens)
        """The receiver's own rate limit, beyond which it returns 429."""
        self.admitted = 0  # requests that were not throttled
        self.duplicates = 0  # requests that repeated an effect

    def draw(self, delivery: int) -> RandomDraws:
        """Return the random values of a delivery's next attempt.

        They are four 32-bit numbers from a hash of the seed, delivery and attempt, so every simulated policy gets the
        same values.
        """
        self._requests[delivery] = request = self._requests[delivery] + 1
        draw_cache = self._workload.draws
        if (draws := draw_cache.get((delivery, request))) is None:
            key = _KEY.pack(self._scenario.seed, delivery, request)
            quantile, outage, failure, jitter = _DRAWS.unpack_from(blake2s(key).digest())
            latency = self._workload.latencies[quantile * _QUANTILES >> 32]
            draws = RandomDraws(latency, outage * _SCALE, failure * _SCALE, jitter * _SCALE)
            if len(draw_cache) < _MAX_SHARED_DRAWS:
                draw_cache[delivery, request] = draws
        return draws

    def confirm(self, delivery: int, now: int, draws: RandomDraws) -> bool | None:
        """Return whether a delivery has taken effect, or None if an outage prevents the check."""
        return None if self._outage(now, draws) else bool(self._took_effect[delivery])

    def respond(self, delivery: int, now: int, draws: RandomDraws) -> tuple[Outcome, int]:
        """Process a request, and return the outcome that its sender sees and the attempt's duration."""
        outcome, duration = self._refusal(delivery, now, draws), draws.latency
        self.admitted += outcome is not self._throttled
        if outcome is None:
            self.duplicates += self._took_effect[delivery]
            self._took_effect[delivery] = True
            failures = self._scenario.failures
            # Refusals use the bottom of the range of `draws.failure`, and acknowledgement faults use the top.
            from_top = 1 - draws.failure
            outcome = DELIVERED
            if from_top <= failures.lost_ack:
                outcome = _LOST
            elif from_top <= failures.lost_ack + failures.slow_ack:
                duration = failures.slow_ack_latency
        if outcome is _TIMEOUT or duration > self._destination.timeout:
            return _TIMEOUT, self._destination.timeout
        return outcome, duration

    def _refusal(self, delivery: int, now: int, draws: RandomDraws) -> Outcome | None:
        """Return the outcome of a request that has no effect, or None if the request takes effect."""
        if self._quota is not None:
            if now < self._quota.next_token_at:
                return self._throttled
            self._quota.spend(now)
        if self._outage_starts and (outage := self._outage(now, draws)):
            return {"error": _ERROR, "timeout": _TIMEOUT, "throttled": self._throttled}[outage.response]
        workload, failures = self._workload, self._scenario.failures
        if draws.failure < failures.throttled:
            return self._throttled
        if delivery in workload.invalid:
            return _INVALID
        group = workload.recovering.get(delivery)
        if group and (self._failures[delivery] < group.attempts or now < workload.arrivals[delivery] + group.after):
            self._failures[delivery] += 1
            return _ERROR
        return _ERROR if draws.failure < failures.throttled + failures.transient else None

    def _outage(self, now: int, draws: RandomDraws) -> Outage | None:
        """Return the current outage if it affects this attempt. An outage affects only a fraction (``share``)."""
        if started_count := bisect_right(self._outage_starts, now):
            outage = self._scenario.outages[started_count - 1]
            if now < outage.at + outage.duration and draws.outage < outage.share:
                return outage
        return None
