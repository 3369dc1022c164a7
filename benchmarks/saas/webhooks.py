"""The HTTPS workloads. The receiver counts and times the webhooks."""

import time
from typing import Literal

from benchmarks.saas.application import application
from benchmarks.saas.conditions import RESPONSE_S
from benchmarks.saas.processes import exact_cpu_s
from benchmarks.saas.rig import Rig, arrivals, batches, sleep_until
from benchmarks.saas.senders import RedriveSender, WebhookQueue
from benchmarks.scenario import Figures, RunFailed
from benchmarks.support.measure import Meter
from redrive.domain.limits import Gate, GateKind
from redrive.operations.limits.scopes import scope_options

INTERVAL_S = 5
"""Time between an endpoint's webhooks in steady traffic. A round is one webhook to every endpoint."""
WARM_UP_ROUNDS = 3
EVENTS_PER_TRANSACTION = 10
BLOCKED_TENANTS = 300
HEALTHY_WEBHOOKS = 330
"""About 10 s of traffic, so that every run includes the periodic statistics."""
HEALTHY_RATE = 33


def burst(rig: Rig, sender: type[WebhookQueue]) -> Figures:
    """Publish one event to every endpoint, and measure from the commit until the last webhook arrives."""
    with sender.open(rig) as queue, queue.running_worker() as workers:
        worker_cpu_s, receiver_cpu_s = workers.cpu_s(), exact_cpu_s(rig.receiver.process.pid)
        queue.publish(range(rig.endpoints))
        committed_at = time.monotonic()
        queue.wait_for_webhooks(workers, rig.endpoints)
        queue.wait_for_outcomes(workers)
        return {
            "rate": rig.endpoints / (rig.receiver.counters().last_delivered_at - committed_at),
            "cpu_us": (workers.cpu_s() - worker_cpu_s) / rig.endpoints * 1e6,
            "receiver_cpu_us": (exact_cpu_s(rig.receiver.process.pid) - receiver_cpu_s) / rig.endpoints * 1e6,
            "memory_mb": workers.peak_memory_mb(),
        }


def steady(rig: Rig, sender: type[WebhookQueue]) -> Figures:
    """Send each endpoint a webhook every ``INTERVAL_S``, and measure the round after the warm-up.

    Each round waits for the previous one to arrive, so that a backlog of first handshakes stays in the warm-up.
    """
    *warm_up, measured = batches(range((WARM_UP_ROUNDS + 1) * rig.endpoints), rig.endpoints)
    with (
        sender.open(rig) as queue,
        queue.running_worker() as workers,
        Meter(queue.local_url, workers.pids, settle=False) as meter,
    ):

        def send_round(numbers: range) -> None:
            started_at = time.monotonic()
            for batch in batches(numbers, EVENTS_PER_TRANSACTION):
                sleep_until(started_at + (batch.stop - numbers.start) / len(numbers) * INTERVAL_S)
                queue.publish(batch)
            queue.wait_for_webhooks(workers, numbers.stop)

        for numbers in warm_up:
            send_round(numbers)
        before = rig.receiver.counters()
        meter.start()
        send_round(measured)
        cost = meter.stop()
        queue.wait_for_outcomes(workers)
        after = rig.receiver.counters()
        return {
            **cost.per_item(len(measured)),
            "rate": len(measured) / (after.last_delivered_at - before.last_delivered_at),
            "handshakes": (after.handshakes - before.handshakes) / len(measured),
            "handshakes_per_endpoint": after.handshakes / rig.endpoints,
            "memory_mb": workers.peak_memory_mb(),
        }


def beside_blocked(rig: Rig, cause: Literal["throttled", "paused", "limited"] | None) -> Figures:
    """Measure healthy tenants' webhooks while other tenants each have a due webhook that cannot start.

    Those tenants get two events. The first causes a 429 or uses up the rate limit, and the second is blocked. Without
    a ``cause``, both are delivered.
    """
    blocked = range(rig.context.scaled(BLOCKED_TENANTS, minimum=3))
    healthy = range(blocked.stop, rig.endpoints)
    warm_up, measured = healthy[:10], healthy[10:][:HEALTHY_WEBHOOKS]
    with RedriveSender.open(rig) as queue, queue.running_worker() as workers:
        gates = [Gate(GateKind.TENANT, queue.tenant(n)) for n in blocked]

        def wait_for_attempts(count: int) -> None:
            query = "SELECT count(*) FROM redrive.attempt WHERE outcome IS NOT NULL"
            workers.wait_for(f"{count} attempts", lambda: queue.admin.execute(query).fetchone() == (1 + count,))

        def publish_singly(numbers: range) -> None:
            for number in arrivals(numbers, HEALTHY_RATE):
                queue.publish(range(number, number + 1))

        rig.receiver.reset(throttling=len(blocked) if cause == "throttled" else 0)
        with application(queue.local_url) as operator:
            for gate in gates if cause == "limited" else ():
                operator.limits.set(gate, rate="1/h", burst=1)
            queue.publish(blocked)
            wait_for_attempts(len(blocked))
            for gate in gates if cause == "paused" else ():
                operator.pause(**scope_options(gate), reason="benchmark")
        queue.publish(range(rig.endpoints, rig.endpoints + len(blocked)))
        with Meter(queue.local_url, workers.pids, settle=False) as meter:
            queue.admin.execute("ANALYZE")
            publish_singly(warm_up)
            attempts = len(blocked) * (1 if cause else 2) + len(warm_up)
            wait_for_attempts(attempts)
            delivered = rig.receiver.counters().delivered
            meter.start()
            publish_singly(measured)
            queue.wait_for_webhooks(workers, delivered + len(measured))
            time.sleep(1.5 * RESPONSE_S)  # polling the ledger for the last outcomes would add page reads
            cost = meter.stop()
        counters = rig.receiver.counters()
        if counters.delivered + counters.throttled != attempts + len(measured):
            raise RunFailed(f"a blocked webhook was sent: expected {attempts + len(measured)} requests, got {counters}")
        return cost.per_item(len(measured))
