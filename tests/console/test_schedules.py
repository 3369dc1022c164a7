"""The Schedules page lists, pauses, resumes and runs schedules."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.console_forms import link, page_text, press, visible
from tests.support.console_rig import ConsoleRig, console_rig

from redrive.console.paging import PAGE_SIZE
from redrive.domain.actor import Role
from redrive.domain.units import HOUR

pytestmark = pytest.mark.slow


@pytest.fixture
def rig(tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(tmp_path / "ledger.db") as rig:
        rig.app.schedule("report", every="1h")(lambda context, payload: None)
        for tenant in ("acme", "zenith"):
            rig.app.tenant_schedules.set(f"{tenant}-digest", "report", tenant=tenant, every="1h")
        yield rig


def test_operator_pauses_resumes_and_runs_schedules_with_an_audit_trail(rig: ConsoleRig) -> None:
    ops = rig.browser("ops", Role.OPERATOR)
    page = ops.get("/schedules").text
    for name in ("report", "acme-digest"):
        for verb in ("Pause", "Resume", "Run"):
            page = press(ops, page, f"{verb} {name}", reason="testing")
    entries = rig.desk.ask("SELECT action, target, reason FROM @audit WHERE actor LIKE ? ORDER BY audit", "%ops%")
    assert [entry for entry in entries if entry[0].startswith("schedule.")] == [
        ("schedule.paused", "schedule report", "testing"),
        ("schedule.resumed", "schedule report", "testing"),
        ("schedule.triggered", "schedule report", "testing"),
        ("schedule.paused", "schedule acme/acme-digest", "testing"),
        ("schedule.resumed", "schedule acme/acme-digest", "testing"),
        ("schedule.triggered", "schedule acme/acme-digest", "testing"),
    ]
    rig.app.run(burst=True)
    for view in (rig.app.schedules.list()[0], rig.app.tenant_schedules.get("acme-digest", tenant="acme")):
        assert view.last.disposition == "delivered"
        assert f"/deliveries/{view.last.delivery}" in ops.get("/schedules").text


@pytest.mark.parametrize(
    "fields", [{"name": "report", "reason": " "}, {"name": "", "reason": "x"}, {"name": "a\0", "reason": "x"}]
)
def test_invalid_form_changes_nothing(rig: ConsoleRig, fields: dict[str, str]) -> None:
    assert rig.browser().post("/schedules/pause", data=fields).status_code in (404, 422)
    assert rig.app.schedules.list()[0].paused_at is None


@pytest.mark.promise("console-tenants")
def test_restricted_user_sees_and_changes_only_the_tenants_own_schedules(rig: ConsoleRig) -> None:
    ada = rig.browser("ada", Role.ADMIN, ["acme"])
    text = page_text(ada, "/schedules?tenant=zenith")
    assert ("acme-digest" in text, "zenith-digest" in text, "Run report" in text) == (True, False, False)
    for fields in ({"name": "zenith-digest", "owner": "zenith"}, {"name": "report"}):
        for path in ("/schedules/pause", "/schedules/run"):
            assert ada.post(path, data={**fields, "reason": "testing"}).status_code in (403, 404)
    press(ada, ada.get("/schedules").text, "Pause acme-digest", reason="testing")
    views = [*rig.app.schedules.list(), *rig.app.tenant_schedules.list().items]
    assert [view.name for view in views if view.paused_at] == ["acme-digest"]
    assert "/schedules/pause" not in rig.browser("eve", Role.VIEWER).get("/schedules").text


def test_form_returns_to_its_page_and_an_overdue_schedule_is_on_the_first(rig: ConsoleRig) -> None:
    for number in range(PAGE_SIZE):
        rig.app.tenant_schedules.set("digest", "report", tenant=f"tenant-{number}", every="1d")
    ops = rig.browser()
    second = press(ops, ops.get(link(ops.get("/schedules").text, "Next")).text, "Pause digest", reason="testing")
    assert ("zenith-digest" in second, "acme-digest" in second, "Resume digest" in second) == (True, False, True)

    rig.desk.change("UPDATE @tenant_schedule SET error = 'rejected' WHERE tenant = 'zenith'")
    rig.desk.pass_time(2 * HOUR)
    first = ops.get("/schedules").text
    assert ('data-blocker="schedule_stuck"' in first, "zenith-digest" in visible(first)) == (True, True)
