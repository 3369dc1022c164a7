"""Reading and ending the hangs that workers have reported."""

import shlex
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from tests.support.cli_rig import ok
from tests.support.console_rig import ConsoleRig, console_rig
from tests.support.failing_jobs import enqueue, wait
from tests.support.hangs import LOCATION, report_hang
from tests.support.reads_support import LEDGERS, OK, ledger_location

from redrive.api import Api
from redrive.console.server import AsgiServer
from redrive.domain.actor import Actor, Role
from redrive.domain.units import MINUTE
from redrive.ledger.stats.hangs import Hang, end_command, find_hangs
from redrive.ledger.tables import stuck


@pytest.fixture(params=LEDGERS)
def rig(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(ledger_location(request, tmp_path)) as instance:
        yield instance


def hangs(rig: ConsoleRig, tenant: str | None = None) -> list[Hang]:
    return rig.app.ledger.read_sync(lambda tx: find_hangs(tx, rig.desk.now, tenant))


def test_hang_covers_the_stalled_attempts_that_still_hold_their_leases(rig: ConsoleRig) -> None:
    enqueue(rig, 3)
    stalled, finished, active = rig.desk.reserve(3)
    report_hang(rig.app, [stalled, finished], "stalled")
    report_hang(rig.app, [active], "active", worker=2)
    rig.desk.end_all([rig.desk.closing(finished, OK)])
    (hang,) = hangs(rig)
    assert (hang.seqs, hang.location, hang.tenants, hang.is_certain) == ((stalled.seq,), LOCATION, {"acme"}, False)

    assert (hangs(rig, "acme"), hangs(rig, "zoe")) == ([hang], [])

    report_hang(rig.app, [active], "past_timeout", worker=2)
    seqs = (stalled.seq, active.seq)
    assert hangs(rig) == [hang._replace(attempts=2, seqs=seqs, past_timeout=True, is_certain=True)]
    assert rig.app.operations.status().stuck_handlers == {"job": 1}

    rig.desk.pass_time(stuck.EXPIRY_US + 1)
    assert hangs(rig) == []


def test_tenants_operator_sees_and_interrupts_only_its_own_stalled_attempts(rig: ConsoleRig) -> None:
    enqueue(rig, 2)
    own, active = rig.desk.reserve(2)
    enqueue(rig, 1, tenant="zoe")
    (foreign,) = rig.desk.reserve()
    report_hang(rig.app, [own, foreign])
    report_hang(rig.app, [active], "active", worker=2)
    service, actor = rig.app.operations.hangs, Actor("ann", Role.OPERATOR, tenants=frozenset({"acme"}))
    stalled, running = service.stacks(actor=actor)
    result = service.interrupt("job", reason="hung", pause=True, actor=actor)
    assert (result.deliveries, result.left_active, result.paused_name) == (stalled.deliveries, 1, "acme")
    (attempt,) = rig.app.operations.attempts(*result.deliveries)
    assert (attempt.outcome, attempt.stack[0].frames) == ("unknown", stalled.frames)
    assert service.interrupt("job", reason="spins", include_active=True, actor=actor).deliveries == running.deliveries
    assert [hang.seqs for hang in hangs(rig)] == [(foreign.seq,)]
    assert list(rig.app.audit.export())[-1].action == "handler.interrupted"


@pytest.mark.parametrize("surface", ["cli", "console"])
@pytest.mark.slow
@pytest.mark.full_except("sqlite-cli", "sqlite-console")
def test_hang_is_shown_and_ended(rig: ConsoleRig, surface: str) -> None:
    enqueue(rig, 10)
    leases = rig.desk.reserve(10, lease_us=10 * MINUTE)
    wait(rig, MINUTE)
    report_hang(rig.app, leases)
    assert rig.app.insight.statistics().slots_used == 1
    if surface == "cli":
        with closing(AsgiServer(Api(rig.app), "127.0.0.1", 0, only=True)) as server:
            env = {"REDRIVE_LEDGER": server.address, "REDRIVE_TOKEN": rig.token("ops")}
            assert LOCATION in ok("worker", "stacks", env=env).out
            ok(*shlex.split(end_command("job"))[1:], env=env)
    else:
        rig.record_attempts("busy", [(5, 5)])
        browser = rig.browser()
        listing = browser.get("/handlers").text
        assert listing.index("/handlers/job") < listing.index("/handlers/busy")
        assert all("shop/jobs.py" in browser.get(path).text for path in ("/workers", "/handlers/job"))
        assert browser.post("/handlers/job/interrupt", data={"reason": "hung", "pause": "on"}).status_code == 200
    assert hangs(rig) == []
    assert [pause.name for pause in rig.app.list_pauses()] == ["job"]
