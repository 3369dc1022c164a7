"""The overview, the pauses and the schedules show the current state, whichever notices were sent."""

import re
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.console_forms import visible
from tests.support.console_rig import INVALID, SECOND, ConsoleRig, console_rig
from tests.support.waiting import until

from redrive.domain.actor import Role
from redrive.operations.replays.preview import Selection

pytestmark = pytest.mark.slow


@pytest.fixture
def rig(tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(tmp_path / "ledger.db") as rig:
        rig.destination("accounting", "default")
        yield rig


def alerts_on(page: str) -> list[str]:
    return [visible(summary) for summary in re.findall(r"<li data-incident.*?<b>(.*?)</b>", page, re.DOTALL)]


@pytest.mark.promise("console-alerts")
def test_alert_counts_the_current_dead_letters_and_ends_with_them(rig: ConsoleRig) -> None:
    ops = rig.browser()
    for total in (2, 4):
        rig.publish(2, "default")
        rig.work(INVALID)
        page = ops.get("/").text
        assert [alert.split()[0] for alert in alerts_on(page)] == [str(total)]
        assert f"Open dead letters {total}" in visible(page)
        assert "running normally" not in page
    rig.app.dead_letters.acknowledge(Selection(), reason="known")
    assert alerts_on(ops.get("/").text) == []


def test_alert_agrees_with_the_table_beyond_the_dead_letters_that_it_reads(
    rig: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.health.blockers.dead_work.MAX_READ", 3)
    rig.publish(5, "default")
    rig.work(INVALID)
    assert [alert.split()[0] for alert in alerts_on(rig.browser().get("/").text)] == ["5"]


@pytest.mark.promise("console-alerts")
def test_surge_is_shown_without_a_notice_and_ends_when_its_dead_letters_are_closed(
    rig: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.console.current_alerts._SURGE_WAIT_S", 60)
    for _ in range(10):
        rig.publish(10, "default")
        rig.work()
        rig.desk.pass_time(600 * SECOND)
    for _ in range(4):
        rig.publish(10, "default")
        rig.work(INVALID)
        rig.desk.pass_time(20 * SECOND)
    ops = rig.browser()
    assert "instead of the usual" in alerts_on(ops.get("/").text)[0]
    rig.app.cancel(tenant="default", dead=True, reason="obsolete")
    assert alerts_on(ops.get("/").text) == []


def test_overview_says_that_surges_are_unchecked_until_a_slow_search_ends(
    rig: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    may_finish = threading.Event()

    def find_surges_slowly(*arguments: object) -> dict[str, object]:
        may_finish.wait(60)
        return {}

    monkeypatch.setattr("redrive.console.current_alerts.find_surges", find_surges_slowly)
    rig.publish(5, "default")
    rig.work(INVALID)
    ops = rig.browser()
    page = ops.get("/").text
    may_finish.set()
    assert "Surges have not been checked" in page
    assert len(alerts_on(page)) == 1
    until(lambda: "Surges have not been checked" not in ops.get("/").text)


def test_overview_is_not_normal_beside_a_pause(rig: ConsoleRig) -> None:
    rig.publish(1, "default")
    rig.work()
    ops = rig.browser()
    assert "running normally" in ops.get("/").text
    rig.app.pause(tenant="default", reason="moving")
    assert "running normally" not in ops.get("/").text


def test_pauses_page_counts_the_paused_schedules_that_the_user_can_see(rig: ConsoleRig) -> None:
    rig.app.schedule("report", cron="0 2 * * *")(lambda context, payload: None)
    rig.app.handler("export")(lambda context, payload: None)
    rig.app.schedules.pause("report", reason="wrong totals")
    for tenant in ("acme", "zoe"):
        rig.app.tenant_schedules.set("nightly", tenant=tenant, handler="export", cron="0 2 * * *")
        rig.app.tenant_schedules.pause("nightly", tenant=tenant, reason="moving")
    assert "3 paused schedules" in rig.browser().get("/pauses").text
    assert "1 paused schedule<" in rig.browser("eve", Role.VIEWER, ["acme"]).get("/pauses").text
    assert "Nothing is paused" in rig.browser("bob", Role.VIEWER, ["other"]).get("/pauses").text


def test_run_is_shown_as_requested_only_until_it_starts(rig: ConsoleRig) -> None:
    rig.app.schedule("report", cron="0 2 * * *")(lambda context, payload: None)
    ops = rig.browser()
    response = ops.post("/schedules/run", data={"name": "report"})
    assert "Run requested" in response.text
    rig.app.run(burst=True)
    assert "Run requested" not in ops.get(str(response.url)).text
