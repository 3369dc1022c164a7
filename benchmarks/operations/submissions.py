"""Time an enqueue and a publish in Python, SQL, REST and Node.js. Each time is the median of a few calls."""

import itertools
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median
from typing import Final

import psycopg
from tests.support.node_package import link_node_modules
from tests.support.services.needs import required

from benchmarks.operations.fill import EVENT_TYPE, SUBJECT
from benchmarks.operations.interfaces import rest_client
from benchmarks.operations.ledger import SCHEDULE
from benchmarks.operations.timings import Call, Kind, Timings
from redrive import DestinationSettings, Redrive

CALLS: Final = 15
NODE_PROGRAM: Final = f"""
import pg from 'pg'
import {{ Publisher }} from '@redrive/node'

const [url, type, destination] = process.argv.slice(1)
const db = new pg.Client(url)
await db.connect()
const publisher = new Publisher(destination ? {{ destination }} : {{}})
for (let key = 0; key < {CALLS}; key++) {{
  const startedAt = performance.now()
  await publisher.publish(db, type, {{}}, {{ tenant: '{SUBJECT}', key: ['node', type, key] }})
  console.log((performance.now() - startedAt) / 1000)
}}
await db.end()
"""


def time_submissions(timings: Timings, app: Redrive) -> None:
    keys = (f"key-{number}" for number in itertools.count())

    def record(interface: str, name: str, times: list[float]) -> None:
        call = Call(interface, "tenant", name)
        timings.seconds[call], timings.kinds[call] = median(times), Kind.CHANGE

    def repeat(function: Callable[[str], object]) -> list[float]:
        times = []
        for key in itertools.islice(keys, CALLS):
            started_at = time.monotonic()
            function(key)
            times.append(time.monotonic() - started_at)
        return times

    with rest_client(app, "tenant") as client:
        for interface, backend in (("library", app), ("rest", client)):
            record(interface, "enqueue", repeat(lambda key, to=backend: to.enqueue(SCHEDULE, key=key, tenant=SUBJECT)))
            publish = lambda key, to=backend: to.publish(EVENT_TYPE, {}, event_id=key, tenant=SUBJECT)  # noqa: E731
            record(interface, "publish", repeat(publish))
    with psycopg.connect(app.url, autocommit=True) as connection:
        for name, kind in (("enqueue", SCHEDULE), ("publish", EVENT_TYPE)):
            query = f"SELECT redrive.{name}('{kind}', '{{}}', to_json(%s::text), '{SUBJECT}')".encode()
            record("sql", name, repeat(lambda key, query=query: connection.execute(query, (key,))))
    # A Node.js job is an event for an internal destination.
    app.destinations.add(
        "jobs", DestinationSettings("https://example.com/jobs", event_types=("jobs.*",)), internal=True
    )
    record("node", "enqueue", _run_node(app.url, "jobs.receipt", "jobs"))
    record("node", "publish", _run_node(app.url, EVENT_TYPE))


def _run_node(*arguments: str) -> list[float]:
    if not Path("node_modules").exists():
        link_node_modules(Path.cwd())
    command = [str(required("Node.js")), "--input-type=module", "--eval", NODE_PROGRAM, *arguments]
    return list(map(float, subprocess.run(command, check=True, stdout=subprocess.PIPE, timeout=60).stdout.split()))
