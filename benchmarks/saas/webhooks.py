"""The webhook workloads of the production traffic benchmark. Every count and time is taken at the receiver."""

from __future__ import annotations

import json
import os
import random
import subprocess
import time

import psycopg

from benchmarks.peers.child import BATCH, BODY_BYTES
from benchmarks.peers.setup import prepare
from benchmarks.saas.rig import (
    RATE,
    REDRIVE_WORKER,
    START_LIMIT_S,
    Rig,
    RunFailed,
    Workers,
    application,
    arrivals,
    bytes_per_delivery,
    purge,
    table_sizes,
    tenant_name,
    wait_for_outcomes,
)
from benchmarks.support.common import HERE, SECRET, SECRET_NAME, Figures
from benchmarks.support.measure import Meter, process_cpu_s
from benchmarks.support.worker_command import environment
from redrive import Event, Redrive
from redrive.webhooks.settings import DestinationSettings, SigningSecret

HANG_EVERY = 10
STEADY_S = 10


def body(number: int) -> str:
    """Return 1 KiB of JSON. Its content is random, so that compression cannot flatter the disk figures."""
    padding = BODY_BYTES - len(json.dumps({"id": number, "data": ""}))
    return json.dumps({"id": number, "data": random.Random(number).randbytes(BODY_BYTES).hex()[:padding]})


def _publish(app: Redrive, count: int, tenants: int) -> None:
    for first in range(0, count, BATCH):
        numbers = range(first, min(first + BATCH, count))
        app.publish_many([Event("order.paid", body(n), n, tenant=tenant_name(n % tenants)) for n in numbers])


def _destinations(rig: Rig, tenants: int) -> str:
    """Return a template in which each tenant has one destination."""

    def add(url: str) -> None:
        os.environ[SECRET_NAME] = SECRET
        secrets = (SigningSecret(f"env:{SECRET_NAME}"),)
        with application(url, rig.receiver.port) as app:
            for number in range(tenants):
                settings = DestinationSettings(rig.receiver.url(number), allow_http=True, secrets=secrets)
                app.destinations.add("main", settings, tenant=tenant_name(number))

    return rig.template(f"destinations_{tenants}", add, rig.ledger())


def _endpoints(rig: Rig, tenants: int) -> str:
    """Return a template in which each tenant has one endpoint, with its own stored secret."""

    def create(url: str) -> None:
        os.environ[SECRET_NAME] = SECRET
        with application(url, rig.receiver.port, stored_secrets=True) as app:
            for number in range(tenants):
                app.endpoints(tenant_name(number)).create(rig.receiver.url(number))

    return rig.template(f"endpoints_{tenants}", create, rig.ledger())


def _events(rig: Rig, tenants: int, *, stored_secrets: bool = False) -> str:
    """Return a template with ``rig.tenants`` pending webhooks, spread over ``tenants`` tenants."""

    def publish(url: str) -> None:
        with application(url, rig.receiver.port) as app:
            _publish(app, rig.tenants, tenants)

    parent = _endpoints(rig, tenants) if stored_secrets else _destinations(rig, tenants)
    return rig.template(f"events_{parent}", publish, parent)


def _measure_burst(rig: Rig, workers: Workers, expected: int) -> Figures:
    """Wait for ``expected`` webhooks at healthy endpoints. Times count from the start of the worker."""
    (started_at,) = workers.start_times()
    is_complete = workers.wait(lambda: len(rig.receiver.received()) >= expected, rig.limit_s)
    waits = [received_at - started_at for received_at in rig.receiver.received()]
    elapsed_s = waits[-1] if is_complete else time.monotonic() - started_at
    if len(waits) > expected:
        raise RunFailed(f"the receiver counted {len(waits):,} distinct webhooks, but {expected:,} were published")
    has_median = len(waits) > expected // 2
    figures: Figures = {
        "rate": len(waits) / elapsed_s,
        "elapsed_s": elapsed_s,
        "median_wait_s": waits[expected // 2] if has_median else elapsed_s,
        "memory_mb": workers.peak_memory_mb(),
        "worker_cpu_s": process_cpu_s(workers.pids[0]),
    }
    if not is_complete:
        figures["incomplete"] = f"cut off after {elapsed_s:.0f} s with {len(waits):,} of {expected:,} received"
        figures["exact"] = ["median_wait_s"] if has_median else []
    return figures


def burst(
    rig: Rig,
    *,
    one_destination: bool = False,
    hanging: bool = False,
    sync_handler: bool = False,
    stored_secrets: bool = False,
) -> Figures:
    """Start a new worker on one pending event per tenant, or on as many events for one destination."""
    with rig.database(_events(rig, 1 if one_destination else rig.tenants, stored_secrets=stored_secrets)) as url:
        rig.receiver.reset(HANG_EVERY if hanging else 0)
        healthy = sum(not rig.receiver.hangs(endpoint) for endpoint in range(rig.tenants))
        variables = {
            "BENCH_PORT": str(rig.receiver.port),
            "BENCH_SYNC_HANDLER": "1" if sync_handler else "",
            "BENCH_STORED_SECRETS": "1" if stored_secrets else "",
        }
        with rig.workers(REDRIVE_WORKER, url, **variables) as workers:
            return _measure_burst(rig, workers, healthy)


def graphile_burst(rig: Rig) -> Figures:
    """Start a new graphile-worker on one pending event per tenant."""
    node = prepare()
    command = (str(node.program), str(HERE / "peers" / "graphile_saas.mjs"))

    def fill(url: str) -> None:
        env = environment(BENCH_URL=url, REDRIVE_BENCH_NODE=str(node.folder))
        subprocess.run([*command, "migrate"], env=env, check=True, timeout=START_LIMIT_S)
        numbers = range(rig.tenants)
        with psycopg.connect(url) as conn, conn.cursor() as cursor:
            cursor.execute("CREATE TABLE endpoint (tenant text PRIMARY KEY, url text NOT NULL, secret text NOT NULL)")
            cursor.executemany(
                "INSERT INTO endpoint VALUES (%s, %s, %s)",
                [(tenant_name(n), rig.receiver.url(n), SECRET) for n in numbers],
            )
            cursor.executemany(
                "SELECT 1 FROM graphile_worker.add_job('hook', %s::json)",
                [(json.dumps({"tenant": tenant_name(n), "body": body(n)}),) for n in numbers],
            )

    with rig.database(rig.template("graphile", fill)) as url:
        rig.receiver.reset()
        with rig.workers(command, url, REDRIVE_BENCH_NODE=str(node.folder)) as workers:
            return _measure_burst(rig, workers, rig.tenants)


def cost(rig: Rig) -> Figures:
    """Measure publishing and delivering on a running worker: one event per tenant in batches, then single events."""
    singles = rig.scaled(STEADY_S * RATE)
    with rig.database(_destinations(rig, rig.tenants)) as url, application(url, rig.receiver.port) as app:
        rig.receiver.reset()
        empty = table_sizes(url, "VACUUM FULL")
        with (
            rig.workers(REDRIVE_WORKER, url, BENCH_PORT=str(rig.receiver.port)) as workers,
            Meter(url, workers.pids) as meter,
        ):

            def wait_for(count: int) -> None:
                if not workers.wait(lambda: len(rig.receiver.received()) >= count, rig.limit_s):
                    received = len(rig.receiver.received())
                    raise RunFailed(f"cut off after {rig.limit_s:g} s with {received:,} of {count:,} received")

            app.publish("order.paid", body(0), event_id="warm-up", tenant=tenant_name(0))
            wait_for(1)
            meter.start()
            _publish(app, rig.tenants, rig.tenants)
            wait_for(1 + rig.tenants)
            wait_for_outcomes(url, workers, rig.limit_s)
            batch_cost = meter.stop().per_item(rig.tenants)
            disk_bytes = bytes_per_delivery(empty, table_sizes(url), rig.tenants)
            meter.start()
            for n in arrivals(singles):
                app.publish("order.paid", body(n), event_id=rig.tenants + n, tenant=rig.scattered_tenant(n))
            wait_for(1 + rig.tenants + singles)
            single_cost = meter.stop().per_item(singles)
            wait_for_outcomes(url, workers, rig.limit_s)
        purge(url, days_ahead=3)
        leftover_bytes = bytes_per_delivery(empty, table_sizes(url, "VACUUM FULL"), rig.tenants + singles)
    return {
        "disk_bytes": disk_bytes,
        "leftover_bytes": leftover_bytes,
        **single_cost,
        **{f"batch_{key}": value for key, value in batch_cost.items()},
    }
