"""Events that one server process accepts over its API, and 200 clients at once: ``make bench-api``.

Eight connections post batches of 100 events, each of which has one matching destination; the answer comes when they are
durable. Then 200 clients begin at the same moment and post single events. On a SQLite file and on a private, durable
PostgreSQL server. Exit status 1: the bar was missed, or a client was not answered.

    python benchmarks/api.py [--events 50000]
"""

from __future__ import annotations

import argparse
import asyncio
import http.client
import json
import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from common import ledger_url, percentile
from measure import family_cpu_s, process_cpu_s
from postgres_server import benchmark_server
from publish import BATCH, payload

from redrive import Redrive
from redrive.domain.actor import Role

TARGET_RATE = 5_000
"""Events a second."""
CONNECTIONS = 8
CLIENTS = 200
PATH = "/api/v1/events"


def serve(url: str) -> None:
    """The child: a server and nothing else, until its stdin ends."""
    from redrive.api import Api
    from redrive.console.server import AsgiServer

    with Redrive(url) as app:
        server = AsgiServer(Api(app), "127.0.0.1", 0, only=True)
        print(server.address.rpartition(":")[2], app.tokens.create("bench", Role.OPERATOR)[0], flush=True)
        sys.stdin.read()
        server.close()


@contextmanager
def server_process(url: str) -> Iterator[tuple[int, int, dict[str, str]]]:
    """A server process: its number, its port, and the headers of a request."""
    command = [sys.executable, __file__, "--serve", url]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as child:
        assert child.stdout is not None
        port, token = child.stdout.readline().split()
        yield child.pid, int(port), {"authorization": f"Bearer {token}", "content-type": "application/json"}


def body(first: int, count: int) -> bytes:
    events = [
        {"event_type": "order.paid", "event_id": number, "payload": payload(number)}
        for number in range(first, first + count)
    ]
    return json.dumps({"events": events}).encode()


def batches(port: int, headers: dict[str, str], events: int) -> float:
    """Events a second."""
    bodies = [body(first, BATCH) for first in range(0, events, BATCH)]

    def post(connection_bodies: list[bytes]) -> None:
        connection = http.client.HTTPConnection("127.0.0.1", port)
        for request_body in connection_bodies:
            connection.request("POST", PATH, request_body, headers)
            response = connection.getresponse()
            assert (response.status, len(json.loads(response.read())["items"])) == (200, BATCH)
        connection.close()

    started_at = time.monotonic()
    with ThreadPoolExecutor(CONNECTIONS) as pool:
        list(pool.map(post, [bodies[number::CONNECTIONS] for number in range(CONNECTIONS)]))
    return events / (time.monotonic() - started_at)


async def concurrent_clients(port: int, headers: dict[str, str]) -> tuple[Counter[int], list[float]]:
    """What 200 clients are answered that begin together, ten single events each, and how long each answer took."""
    statuses, latencies = Counter[int](), list[float]()
    head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())

    async def client(number: int) -> None:
        started_at = time.monotonic()
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        for index in range(10):
            event = body(10_000_000 + 10 * number + index, 1)
            request_head = f"POST {PATH} HTTP/1.1\r\nhost: bench\r\n{head}content-length: {len(event)}\r\n\r\n"
            writer.write(request_head.encode() + event)
            response_head = (await reader.readuntil(b"\r\n\r\n")).decode().lower()
            await reader.readexactly(int(response_head.partition("content-length: ")[2].partition("\r\n")[0]))
            statuses[int(response_head.split()[1])] += 1
            latencies.append(time.monotonic() - started_at)
            started_at = time.monotonic()
        writer.close()

    await asyncio.gather(*map(client, range(CLIENTS)))
    return statuses, latencies


def measure(name: str, url: str, events: int, database: int | None = None) -> bool:
    """``database``: PostgreSQL's process."""
    from redrive.webhooks.settings import DestinationSettings

    with Redrive(url) as app:
        app.init()
        app.destinations.add("orders", DestinationSettings("https://hooks.example.com/orders"))
    with server_process(url) as (process, port, headers):
        batches(port, headers, BATCH)  # warm
        api_cpu, database_cpu = process_cpu_s(process), family_cpu_s(database) if database else 0.0
        rate = batches(port, headers, events)
        api_cpu = (process_cpu_s(process) - api_cpu) / events * 1e6
        database_cpu = (family_cpu_s(database) - database_cpu) / events * 1e6 if database else 0.0
        load = os.getloadavg()[0]
        statuses, latencies = asyncio.run(concurrent_clients(port, headers))
    cpu = f"{api_cpu:.0f} us of CPU each" + (f", and {database_cpu:.0f} of PostgreSQL" if database else "")
    status_summary = ", ".join(f"{count:,} x {status}" for status, count in sorted(statuses.items()))
    print(
        f"{name:<12}{rate:>8,.0f} events/s, {cpu}, at a load of {load:.1f}; "
        f"{CLIENTS} clients at once: {status_summary}, ",
        end="",
    )
    print(
        f"p50 {percentile(latencies, 0.5) * 1000:,.0f} ms, p99 {percentile(latencies, 0.99) * 1000:,.0f} ms", flush=True
    )
    return rate >= TARGET_RATE and set(statuses) <= {200, 429, 503} and statuses.total() == 10 * CLIENTS


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--events", type=int, default=50_000)
    parser.add_argument("--serve", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.serve:
        serve(args.serve)
        return 0
    with tempfile.TemporaryDirectory() as folder, benchmark_server(Path(folder)) as server:
        sqlite_met = measure("SQLite", ledger_url(Path(folder) / "l.db"), args.events)
        database = int((server.data / "postmaster.pid").read_text().split()[0])
        return int(
            not (measure("PostgreSQL", server.url(server.create_database()), args.events, database) and sqlite_met)
        )


if __name__ == "__main__":
    sys.exit(main())
