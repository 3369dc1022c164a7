"""The response time of each portal page with 10,000 tenants: ``make bench-portal``.

On a private PostgreSQL server, each tenant has an endpoint with 20 deliveries, of which 10% have failed and 5% await a
retry. One busy endpoint has 50,000 more, and a quiet one has a single delivery. Neither has any failures, so their
status filters find nothing however far they search. Each figure is the median of seven requests. The exit status is 1
if a page takes more than 200 ms.
"""

from __future__ import annotations

import argparse
import socket
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median

import growth_fill
import psycopg
from postgres_server import benchmark_server, has_statements
from starlette.testclient import TestClient

from redrive import AddressPolicy, Redrive
from redrive.endpoints.records import STATUSES
from redrive.portal import Portal

THRESHOLD_MS = 200
CATALOG = {f"order.type{n}": {"description": "An event.", "example": {"order": n}} for n in range(50)}
SLOWEST = "SELECT max_exec_time, query FROM pg_stat_statements ORDER BY 1 DESC LIMIT 1"

# The rows are copies of the quiet tenant's, which are created through the library.
COPY_ENDPOINTS = """
    INSERT INTO redrive.{table}
    SELECT copy.* FROM redrive.{table} t, generate_series(1, %(tenants)s) AS n, jsonb_populate_record(t,
      jsonb_build_object('destination_id', 'dst_' || lpad(n::text, 26, '0'), 'tenant', 'tenant-' || n)) AS copy
    WHERE t.destination_id = %(quiet)s
"""
HISTORY = """
    CREATE TEMPORARY TABLE history AS
    SELECT 1000 + row_number() OVER (ORDER BY random()) AS seq, redrive.clock_us() AS at, *
    FROM (
      SELECT 'busy' AS tenant, %(busy)s::text AS destination, 2 AS disposition FROM generate_series(1, %(deliveries)s)
      UNION ALL
      SELECT d.tenant, d.destination_id, CASE WHEN n <= 2 THEN 4 WHEN n = 3 THEN 0 ELSE 2 END
      FROM redrive.destination d, generate_series(1, 20) AS n WHERE d.tenant NOT IN ('busy', 'quiet')
    ) AS planned
"""
COPY_DELIVERIES = """
    INSERT INTO redrive.event (event_seq, accepted_at, envelope_version, fan_out, event_id, event_key, event_type,
                               tenant, content_type, payload_hash, payload)
    SELECT h.seq, h.at + h.seq, t.envelope_version, 1, substr(sha256(int8send(-h.seq)), 1, 16), h.seq::text,
           t.event_type, h.tenant, t.content_type, t.payload_hash, t.payload
    FROM history h, redrive.event t;
    INSERT INTO redrive.identity (seq, first_seen, delivery_id, payload_hash)
    SELECT h.seq, h.at + h.seq, substr(sha256(int8send(h.seq)), 1, 16), t.payload_hash
    FROM history h, redrive.identity t;
    INSERT INTO redrive.delivery (seq, event_seq, policy_version, deadline_at, first_queued_at, first_due_at,
                                  max_attempts, envelope_version, delivery_id, payload_hash, handler, tenant,
                                  destination, key, content_type)
    SELECT h.seq, h.seq, t.policy_version, t.deadline_at, h.at + h.seq, h.at + h.seq, t.max_attempts,
           t.envelope_version, substr(sha256(int8send(h.seq)), 1, 16), t.payload_hash, t.handler, h.tenant,
           h.destination, h.seq::text, t.content_type
    FROM history h, redrive.delivery t;
    INSERT INTO redrive.delivery_state (seq, route, flow, deadline_at, available_at, fence, generation, attempt,
                                        max_attempts, lane, priority, disposition, last_category)
    SELECT h.seq, t.route, hashtext(h.destination), t.deadline_at, h.at + 3600000000, 1, 0, 1, t.max_attempts, 0, 2,
           h.disposition, CASE WHEN h.disposition = 2 THEN 'ok' ELSE 'http_5xx' END
    FROM history h, redrive.delivery_state t;
    INSERT INTO redrive.attempt (seq, fence, started_at, ended_at, duration, generation, number, worker, outcome,
                                 category, status)
    SELECT seq, 1, at + seq, at + seq + 10, 10, 0, 1, 1, 'delivered', 'ok', 200 FROM history WHERE disposition = 2
    UNION ALL
    SELECT seq, 1, at + seq, at + seq + 10, 10, 0, 1, 1, 'retryable', 'http_5xx', 500 FROM history
    WHERE disposition <> 2;
    INSERT INTO redrive.dead_letter (seq, generation, handler, tenant, destination, cause, category, attempts, first_at,
                                     last_at, ambiguous, policy_version, died_at)
    SELECT d.seq, 0, d.handler, d.tenant, d.destination, 'permanent', 'http_5xx', 1, d.first_queued_at,
           d.first_queued_at + 10, 0, d.policy_version, d.first_queued_at + 10
    FROM history h JOIN redrive.delivery d USING (seq) WHERE h.disposition = 4 ORDER BY d.seq
"""


def fill(app: Redrive, url: str, tenants: int, deliveries: int) -> None:
    """Add the tenants, and their deliveries in random order."""
    quiet, busy = app.endpoints("quiet").create(url), app.endpoints("busy").create(url)
    app.endpoints("typical").create(url)
    for number in range(19):
        app.endpoints("many").create(f"{url}{number}", event_types=list(CATALOG)[:10])
    app.publish("order.type0", {"lines": [{"sku": n} for n in range(20)]}, event_id=0, tenant="quiet")
    with psycopg.connect(app.url) as connection:
        connection.execute("SET LOCAL session_replication_role = replica")
        for table in ("destination", "managed_endpoint", "stored_secret"):
            connection.execute(COPY_ENDPOINTS.format(table=table), {"tenants": tenants, "quiet": quiet.id})
        psycopg.ClientCursor(connection).execute(HISTORY, {"busy": busy.id, "deliveries": deliveries})
        connection.execute(COPY_DELIVERIES)
    growth_fill.settle(app.url)


def pages(app: Redrive) -> Iterator[tuple[str, str, str]]:
    """Yield the name, tenant and path of each page to measure."""
    yield "19 endpoints", "many", "/"
    yield "add form", "many", "/endpoints/new"
    yield "event catalog", "many", "/events"
    for tenant in ("typical", "quiet", "busy"):
        (endpoint,) = app.endpoints(tenant).list()
        path, newest = f"/endpoints/{endpoint.id}", app.endpoints(tenant).deliveries(endpoint, limit=100).items
        yield f"{tenant} endpoint", tenant, path
        for status in STATUSES:
            yield f"{tenant} endpoint, {status}", tenant, f"{path}?status={status}"
        yield f"{tenant} endpoint, older page", tenant, f"{path}?after={newest[len(newest) // 2].id}"
        yield f"{tenant} delivery", tenant, f"/deliveries/{newest[0].id}"


def measure(app: Redrive) -> float:
    """Print each page's time, and the slowest statement of any page over the threshold. Return the longest time."""
    portal = Portal(app, name="Shop", resolve_tenant=lambda request: request.headers["tenant"])
    results, has_statistics = {}, has_statements()
    with TestClient(portal) as browser, psycopg.connect(app.url, autocommit=True) as server:
        if has_statistics:
            server.execute("CREATE EXTENSION pg_stat_statements")
        for name, tenant, path in pages(app):
            if has_statistics:
                server.execute("SELECT pg_stat_statements_reset()")
            times = []
            for _ in range(7):
                started = time.perf_counter()
                assert browser.get(path, headers={"tenant": tenant}).status_code == 200, name
                times.append((time.perf_counter() - started) * 1000)
            results[name] = median(times)
            print(f"{name:<32}{results[name]:>6.0f} ms", flush=True)
            if has_statistics and results[name] > THRESHOLD_MS:
                elapsed_ms, query = server.execute(SLOWEST).fetchone()
                print(f"  slowest statement, {elapsed_ms:.0f} ms: ...{' '.join(query.split())[-300:]}")
    slowest = max(results, key=results.__getitem__)
    print(f"slowest page: {slowest}, {results[slowest]:.0f} ms (threshold {THRESHOLD_MS} ms)")
    return results[slowest]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--tenants", type=int, default=10_000)
    parser.add_argument("--deliveries", type=int, default=50_000, help="deliveries of the busy endpoint")
    args = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as folder,
        benchmark_server(Path(folder)) as server,
        socket.create_server(("127.0.0.1", 0)) as receiver,  # reserves a port; no worker runs
    ):
        port = receiver.getsockname()[1]
        with Redrive(
            server.url(server.create_database()),
            secret_keys="a key that only this benchmark uses",
            address_policy=AddressPolicy.build(["127.0.0.1/32"], [port], allow_http=True),
            endpoint_template={"event_types": CATALOG},
        ) as app:
            app.init()
            fill(app, f"http://127.0.0.1:{port}/", args.tenants, args.deliveries)
            return int(measure(app) > THRESHOLD_MS)


if __name__ == "__main__":
    sys.exit(main())
