"""An upgrade merges the sequences that each destination of a job once had."""

import asyncio
import sqlite3
from contextlib import closing
from datetime import datetime

import pytest
from tests.compatibility.split_sequences import MERGED, build, enqueue, handle
from tests.support import stored
from tests.support.cli_rig import ok

from redrive import Permanent
from redrive.testing import Clock

pytestmark = [
    pytest.mark.slow,
    pytest.mark.critical,
    pytest.mark.real_migrations,
    pytest.mark.promise("sequence-order"),
]
VERSION = "1.0.0rc2.dev0+244cc2f"


def check_merged_sequences(url):
    clock, ran = Clock(datetime.fromisoformat(stored.read_json(VERSION, url, "split-sequences")["started_at"])), []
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


def test_new_jobs_wait_for_stored_jobs_of_every_destination(url):
    stored.load(VERSION, url, "split-sequences")
    check_merged_sequences(url)


@pytest.mark.full
def test_printed_migration_merges_the_sequences_on_sqlite(tmp_path):
    url = f"sqlite:///{tmp_path / 'ledger.db'}"
    stored.load(VERSION, url, "split-sequences")
    with closing(sqlite3.connect(tmp_path / "ledger.db")) as connection:
        connection.executescript(ok("ledger", "migrate", "--sql", "--ledger", url, "--environment", "test").out)
    check_merged_sequences(url)
