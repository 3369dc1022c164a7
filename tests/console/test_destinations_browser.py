"""Resending, backfilling and removing a destination in Chromium."""

from pathlib import Path

import pytest
from tests.support.console_people import PageDriver, launch_browser, page_problems, serve_console, signed_in_page
from tests.support.console_rig import INVALID, SECOND, console_rig

from redrive.domain.actor import Role


@pytest.mark.full
def test_operator_backfills_and_resends_events_and_removes_a_destination_in_a_browser(tmp_path: Path) -> None:
    with console_rig(tmp_path / "ledger.db") as rig:
        rig.publish(12)
        crm = rig.destination("crm")
        rig.publish()
        rig.work(INVALID)
        rig.desk.pass_time(SECOND)
        with (
            launch_browser() as chromium,
            serve_console(rig) as address,
            signed_in_page(chromium, rig, address, "ada", Role.OPERATOR, still=True) as page,
        ):
            driver = PageDriver(page, keyboard=False)

            def check(name: str) -> None:
                assert list(page_problems(page, name, looks=(390,))) == []

            page.goto(f"{address}/destinations/{crm}")
            driver.press("Resend or backfill events", "link")
            driver.press("Backfill missed", "link")
            driver.fill("search", "since:1d")
            driver.press("Search")
            page.fill("#reason", "new endpoint")
            check("preview")
            driver.press("Request approval to send 12")
            page.wait_for_url("**/redrives/rdr_*")
            check("plan")
            (plan,) = rig.app.plans.list()
            rig.app.plans.approve(plan.id, reason="checked", actor="grace")
            rig.app.releases.start(plan.id)
            rig.release()

            page.goto(f"{address}/deliveries/{rig.app.plans.items(plan.id)[0][0].delivery}")
            driver.press("resend it", "link")
            page.fill("#reason", "lost")
            driver.press("Send 1")
            page.wait_for_url("**/redrives/rdr_*")
            rig.release()
            assert [view.delivered for view in rig.app.plans.list()] == [1, 12]

            rig.publish(2)
            page.goto(f"{address}/destinations/{crm}")
            driver.press("Remove destination", "link")
            page.fill("#name", "crm")
            page.fill("#reason", "customer left")
            check("remove")
            driver.press("Remove crm")
            page.get_by_role("link", name="View delivery history").wait_for()
            check("removed")
            assert rig.app.destinations.get(crm).removed
