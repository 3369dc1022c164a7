"""An upgrade merges the sequences that each destination of a job once had."""

import asyncio
import os
import sqlite3
import subprocess
import sys
from contextlib import closing

import pytest
from tests.compatibility import record, split_sequences
from tests.compatibility.split_sequences import MERGED, build, enqueue, handle
from tests.support.cli_rig import ok

from redrive import Permanent
from redrive.testing import Clock

pytestmark = [
    pytest.mark.slow,
    pytest.mark.critical,
    pytest.mark.real_migrations,
    pytest.mark.promise("sequence-order"),
]


def write_ledger(url, folder):
    record.extract("244cc2fd", folder)
    environment = {**os.environ, "PYTHONPATH": str(folder / "src")}
    subprocess.run([sys.executable, "-P", split_sequences.__file__, url], env=environment, check=True)


def check_merged_sequences(url):
    clock, ran = Clock(), []
    clock.advance("5m")
    with build(url, clock) as app:
        for handler in ("step", "killed"):
            handle(app, handler, clock, ran, {"report": Permanent("no")})
        app.init()
        assert app.operations.verify().problems == ()
        assert not enqueue(app, "pay", sequence="order:1", destination="payments").created
        assert not enqueue(app, "index", **MERGED).created
        for number in (1, 2, 3, 4, 6):
            enqueue(app, f"new {number}", sequence=f"order:{number}", destination="crm")

        asyncio.run(app.ledger.reap(10, [0.0], []))  # a new worker would first wait for a heartbeat
        app.run(burst=True)
        assert not {"mail", "track", "new 1"} & set(ran), "they wait for the retry of pay"
        enqueue(app, "new 5", sequence="order:5")
        for _ in range(3):
            clock.advance("10m")
            app.run(burst=True)

        for names in (
            ["pay", "mail", "track", "new 1"],
            ["new 2"],  # passes a dead letter that was stored with the former default
            ["index", "purge", "new 4"],
            ["report", "new 5"],  # so does the callback that a stored batch enqueues
            ["lost", "also lost", "new 6"],
        ):
            assert [name for name in ran if name in names] == names
        assert "new 3" not in ran, "a stored dead letter still stops its sequence"
        assert app.operations.verify().problems == ()


def test_new_jobs_wait_for_stored_jobs_of_every_destination(url, tmp_path):
    write_ledger(url, tmp_path)
    check_merged_sequences(url)


@pytest.mark.full
def test_printed_migration_merges_the_sequences_on_sqlite(tmp_path):
    url = f"sqlite:///{tmp_path / 'ledger.db'}"
    write_ledger(url, tmp_path)
    with closing(sqlite3.connect(tmp_path / "ledger.db")) as connection:
        connection.executescript(ok("ledger", "migrate", "--sql", "--ledger", url, "--environment", "test").out)
    check_merged_sequences(url)
