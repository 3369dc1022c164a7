"""What the tests of a fleet share: both kinds of ledger by URL, rows planted as another release would."""

import asyncio
import contextlib
import secrets
import sqlite3
from collections.abc import Sequence
from typing import Any
from urllib.parse import parse_qsl

import psycopg
from tests.support.policies import full_policy
from tests.support.waiting import DEADLINE_S

from redrive import Context, Redrive
from redrive.domain.ports import LaneDemand
from redrive.runtime.backlog import BurstResult
from redrive.worker.settings import WorkerSettings

POLICY = full_policy(max_attempts=3, base="1ms", cap="5ms")
HOUR_BACKOFF = full_policy(max_attempts=2, base=3_600_000_000, cap=3_600_000_000)
FAST_WORKER = WorkerSettings(slots=10, reap_s=0.05, poll_s=0.5, drain_s=5.0)
Route = tuple[str, int]


def execute(url: str, text: str) -> list[tuple[Any, ...]]:
    """Run one statement on the ledger itself; ``{s}`` stands for what precedes a table's name."""
    if url.startswith("sqlite:"):
        with contextlib.closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as conn:
            rows = conn.execute(text.format(s="")).fetchall()
            conn.commit()
            return rows
    database, _, query = url.partition("?")
    with psycopg.connect(database, autocommit=True) as conn:
        cursor = conn.execute(text.format(s=dict(parse_qsl(query)).get("schema", "redrive") + "."))
        return cursor.fetchall() if cursor.description else []


def insert_unknown_migration(url: str, version: int, *, breaking: bool) -> None:
    """Record a step of the schema that this release does not know."""
    execute(
        url,
        "INSERT INTO {s}schema_migration (version, name, digest, breaking, applied_at) "
        f"VALUES ({version}, 'later', 'x', {'true' if breaking else 'false'}, 1)",
    )
    if url.startswith("sqlite:"):
        execute(url, f"PRAGMA user_version = {version}")


def register_worker(app: Redrive, *routes: Route, name: str | None = None) -> int:
    """A worker of this process, on the register alone; its number."""
    return asyncio.run(app.ledger.register_worker(name or f"wrk_{secrets.token_hex(4)}", routes))


def claim_count(app: Redrive, worker: int, routes: Sequence[Route], limit: int, lease_s: float = 60.0) -> int:
    """Have a registered worker take up to ``limit`` deliveries; how many it got."""
    return len(asyncio.run(app.ledger.claim(worker, routes, LaneDemand(limit), int(lease_s * 1e6))).leases)


def make_fleet_app(url: str, *, init: bool = True, **options: Any) -> Redrive:
    app = Redrive(url, worker=options.pop("worker", FAST_WORKER), **options)
    if init:
        app.init()
    return app


def register_handler(app: Redrive, payloads: list[Any] | None = None, name: str = "job", **options: Any) -> None:
    """Give an application a handler that notes what it is given."""

    @app.handler(name, policy=options.pop("policy", POLICY), **options)
    async def handle(context: Context, payload: Any) -> None:
        if payloads is not None:
            payloads.append(payload)


def burst(app: Redrive, **options: Any) -> BurstResult | None:
    async def main() -> BurstResult | None:
        async with asyncio.timeout(DEADLINE_S):
            return await app.work(burst=True, **options)

    return asyncio.run(main())
