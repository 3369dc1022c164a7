"""What a worker that has nothing to do asks of its ledger, counted by the database."""

from __future__ import annotations

import asyncio
import contextlib
import re
import sqlite3
import time
from pathlib import Path
from typing import Any

import pytest
from tests.support.cli_rig import until as wait_until
from tests.support.engine_support import make_app, running_worker, until
from tests.support.services.postgres import PostgresServer

from redrive import Context, JobSpec, Permanent, Redrive
from redrive.ledger.maintenance.signals import WorkSignal, read_signals
from redrive.recovery.preview import Selection
from redrive.worker.settings import WorkerSettings

STATEMENT = re.compile(r"LOG:  (?:statement|execute [^:]*): ")
COUNTED_S = 15.0
MAX_STATEMENTS_PER_S = 5
"""Statements a second."""


@pytest.mark.promise("worker-idle")
def test_idle_worker_sends_fewer_than_five_statements_a_second(own_postgres: PostgresServer) -> None:
    own_postgres.set("log_statement", "all")
    with Redrive(own_postgres.url(own_postgres.create_database())) as app:
        app.init()

        @app.handler("job")
        @app.schedule("yearly", cron="@yearly")
        async def job(context: Context, payload: Any) -> None:
            pass

        async def main() -> int:
            async with running_worker(app):
                app.tenant_schedules.set("yearly", tenant="acme", handler="job", cron="@yearly")
                app.enqueue("job", key="later", delay="1d", pool="reports")
                delivery_id = app.enqueue("job", key=1, pool="mail").delivery_id
                await until(lambda: app.operations.show(delivery_id).disposition == "delivered")
                await asyncio.sleep(2)  # the last reports and plans
                before = len(own_postgres.log())
                await asyncio.sleep(COUNTED_S)
                return len(STATEMENT.findall(own_postgres.log()[before:]))

        count = asyncio.run(main())
    assert COUNTED_S < count < MAX_STATEMENTS_PER_S * COUNTED_S, "it looks for work, and asks little else"


@pytest.mark.promise("worker-idle")
def test_idle_worker_writes_only_its_heartbeat_to_sqlite(tmp_path: Path) -> None:
    with make_app(tmp_path, worker=WorkerSettings(poll_s=0.1, reap_s=0.1, lease_s=0.3)) as app:

        @app.handler("job")
        @app.schedule("yearly", cron="@yearly")
        async def job(context: Context, payload: Any) -> None:
            pass

        async def main() -> int:
            async with running_worker(app):
                delivery_id = app.enqueue("job", key=1).delivery_id
                await until(lambda: app.operations.show(delivery_id).disposition == "delivered")
                await asyncio.sleep(2)
                with contextlib.closing(sqlite3.connect(app.ledger.path)) as observer:
                    versions = set()
                    deadline = time.monotonic() + 3
                    while time.monotonic() < deadline:
                        versions.add(observer.execute("PRAGMA data_version").fetchone()[0])
                        await asyncio.sleep(0.01)
                    return len(versions) - 1

        assert asyncio.run(main()) <= 1


def test_each_kind_of_maintenance_work_sets_its_signal(database: str) -> None:
    with Redrive(database) as app:
        app.init()

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            raise Permanent("policy")

        app.enqueue("job", key="dead")
        app.run(until_idle=True)
        app.enqueue("job", key="later", delay="1d", pool="reports")
        app.tenant_schedules.set("yearly", tenant="acme", handler="job", cron="@yearly")
        expected: set[WorkSignal] = set()
        assert read_signals(app.ledger) == expected
        causes = {
            WorkSignal.REPLAYS: lambda: app.plans.create(Selection(), reason="fixed", start=True),
            WorkSignal.POOLS: lambda: app.enqueue("job", key="now", pool="mail"),
            WorkSignal.ORDERING: lambda: app.enqueue("job", key="first", sequence="order"),
            WorkSignal.BATCHES: lambda: app.batch([JobSpec("job", key="member")], key="batch"),
            WorkSignal.TENANT_SCHEDULES: lambda: app.ledger.transact_sync(
                lambda tx, now: tx.run("UPDATE redrive.tenant_schedule SET check_at = 0")
            ),
        }
        for signal, cause in causes.items():
            cause()
            expected.add(signal)
            wait_until(lambda: read_signals(app.ledger) == expected)  # the ledger's time is an estimate
        assert expected == set(WorkSignal)
