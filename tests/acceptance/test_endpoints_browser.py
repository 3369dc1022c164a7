"""Resending, backfilling and removing a destination in Chromium."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.acceptance.console_people import Hands, person, served, started
from tests.acceptance.console_rig import INVALID, SECOND, night
from tests.acceptance.test_console_browser import faults

from redrive.domain.actor import Role


@pytest.mark.full
def test_backfill_resend_and_remove_from_the_console(tmp_path: Path) -> None:
    with night(tmp_path / "ledger.db") as here:
        here.publish(12)
        crm = here.destination("crm")
        here.publish()
        here.work(INVALID)
        here.desk.pass_time(SECOND)
        with (
            started() as chromium,
            served(here) as address,
            person(chromium, here, address, "ada", Role.OPERATOR, still=True) as page,
        ):
            hands = Hands(page, keyboard=False)

            def check(name: str) -> None:
                assert list(faults(page, name, looks=(390,))) == []

            page.goto(f"{address}/destinations/{crm}")
            hands.press("Resend or backfill events", "link")
            page.select_option("#backfill", "1")
            page.fill("#since", "1d")
            hands.press("Preview")
            page.fill("#reason", "new endpoint")
            check("preview")
            hands.press("Request approval to send 12")
            page.wait_for_url("**/redrives/rdr_*")
            check("plan")
            (plan,) = here.app.plans.list()
            here.app.plans.approve(plan.id, reason="checked", actor="grace")
            here.app.releases.start(plan.id)
            here.release()

            page.goto(f"{address}/deliveries/{here.app.plans.items(plan.id)[0][0].delivery}")
            hands.press("resend it", "link")
            page.fill("#reason", "lost")
            hands.press("Send 1")
            page.wait_for_url("**/redrives/rdr_*")
            here.release()
            assert [view.delivered for view in here.app.plans.list()] == [1, 12]

            here.publish(2)
            page.goto(f"{address}/destinations/{crm}")
            hands.press("Remove destination", "link")
            page.fill("#name", "crm")
            page.fill("#reason", "customer left")
            check("remove")
            hands.press("Remove crm")
            page.get_by_role("link", name="View delivery history").wait_for()
            check("removed")
            assert here.app.destinations.get(crm).removed
