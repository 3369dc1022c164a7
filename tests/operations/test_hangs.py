"""Reading and ending the hangs that workers have reported."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.console_rig import ConsoleRig, console_rig
from tests.support.failing_jobs import enqueue
from tests.support.hangs import LOCATION, report_hang
from tests.support.reads_support import LEDGERS, OK, ledger_location

from redrive.ledger.stats.hangs import Hang, find_hangs
from redrive.ledger.tables import stuck


@pytest.fixture(params=LEDGERS)
def rig(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(ledger_location(request, tmp_path)) as instance:
        yield instance


def hangs(rig: ConsoleRig, tenant: str | None = None) -> list[Hang]:
    return rig.app.ledger.read_sync(lambda tx: find_hangs(tx, rig.desk.now, tenant))


def test_hang_covers_the_stalled_attempts_of_old_and_new_workers(rig: ConsoleRig) -> None:
    enqueue(rig, 3)
    stalled, finished, active = rig.desk.reserve(3)
    report_hang(rig.app, [stalled, finished], "stalled")
    report_hang(rig.app, [active], "active", worker=2)
    rig.desk.end_all([rig.desk.closing(finished, OK)])
    (hang,) = hangs(rig)
    assert (hang.seqs, hang.location, hang.tenants, hang.is_certain) == ((stalled.seq,), LOCATION, {"acme"}, False)

    rig.app.ledger.transact_sync(lambda tx, now: stuck.record(tx, now, 3, [("job", 2)]))
    assert hangs(rig) == [hang._replace(attempts=3, past_timeout=True, is_certain=True)]
    assert (hangs(rig, "acme"), hangs(rig, "zoe")) == ([hang], [])
    assert rig.app.operations.status().stuck_handlers == {"job": 2}

    rig.desk.pass_time(stuck.EXPIRY_US + 1)
    assert hangs(rig) == []
