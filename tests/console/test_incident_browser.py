"""An operator handles an incident in Chromium."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect
from tests.support.cli_rig import LOCAL, SECRET, ok, receiver
from tests.support.console_people import PageDriver, launch_browser, serve_console, signed_in_page
from tests.support.console_rig import UNSURE, console_rig
from tests.support.services.nginx import behind_nginx
from tests.support.waiting import until

from redrive import Redrive
from redrive.domain.actor import Role
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.preview import Selection


@pytest.fixture(scope="module")
def chromium() -> Iterator[Browser]:
    with launch_browser() as browser:
        yield browser


@pytest.mark.full
def test_operator_retries_a_backlog_through_the_console_behind_nginx(
    chromium: Browser, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("ORDERS_SECRET", SECRET)
    with receiver() as endpoint, Redrive(f"sqlite:///{tmp_path}/redrive.db") as app:
        app.init()
        Path("redrive.toml").write_text(LOCAL.format(port=endpoint.port))
        ok("destination", "add", "orders", endpoint.url("/orders"), "--secret", "env:ORDERS_SECRET", "--allow-http")
        endpoint.answers["/orders"] = 503
        with behind_nginx(tmp_path) as site, chromium.new_context(ignore_https_errors=True) as context:
            page = context.new_page()
            page.goto(f"{site.url}/sign-in/{app.tokens._create_sign_in_link('ann', Role.OPERATOR)}")
            page.wait_for_url(f"{site.url}/")

            # Light traffic reaches a long backoff. Heavier traffic then opens the circuit breaker.
            ids = [app.publish("order.paid", {}, event_id=n).deliveries[0] for n in range(12)]
            until(lambda: len(endpoint.seen) >= 3 * 12)
            ids += [app.publish("order.paid", {}, event_id=n).deliveries[0] for n in range(12, 72)]
            (breaker,) = until(lambda: [scope for scope in app.limits.list() if scope.breaker == "open"])

            ann = PageDriver(page, keyboard=False)
            ann.press("Overview", "link")
            expect(page.locator("main")).to_contain_text("503")
            ann.press("orders", "link", "#failures")
            expect(page.get_by_role("link", name="Recover", exact=True)).to_have_count(0)
            backoff_ends = max(app.operations.show(delivery_id).available_at for delivery_id in ids)
            failures, endpoint.answers["/orders"] = len(endpoint.seen), 200
            ann.press("Send a test event")
            ann.press("Recover", "link")
            ann.fill("reason", "receiver restarted")
            ann.press("Recover")
            page.wait_for_url("**/recover/result*")
            page.locator(".figs a").first.click()
            until(lambda: all(view.disposition == "delivered" for view in app.operations.search(limit=100).items))
            page.reload()
            expect(page.locator("tbody tr")).to_have_count(0)

        accepted = [headers["webhook-id"] for _, headers, _ in endpoint.seen[failures + 1 :]]  # after the test event
        assert sorted(accepted) == sorted(ids)
        starts = [app.operations.attempts(delivery_id)[-1].started_at for delivery_id in ids]
        assert min(starts) < breaker.breaker_until_at
        assert max(starts) < backoff_ends
        assert app.operations.verify().problems == ()


@pytest.mark.full
def test_operator_selects_rows_and_approves_a_replay_on_a_phone_screen(chromium: Browser, tmp_path: Path) -> None:
    with console_rig(tmp_path / "ledger.db") as rig, serve_console(rig) as address:
        rig.destination("crm")
        rig.publish(14)
        rig.work(UNSURE)
        with signed_in_page(
            chromium, rig, address, "bob", Role.APPROVER, viewport={"width": 390, "height": 800}
        ) as page:
            bob = PageDriver(page, keyboard=False)
            page.goto(f"{address}/deliveries?state=dead")
            assert {"acme", "E-14"} <= set(page.locator("tbody tr").first.inner_text().split())
            assert page.evaluate("document.documentElement.scrollWidth") == 390
            page.get_by_label("All matching").check()
            for key in ("E-13", "E-14"):
                page.get_by_label(key).check()
            bob.press("Cancel…")
            bob.fill("reason", "test data")
            bob.press("Cancel 2 permanently")

            page.get_by_label("E-12").check()
            bob.press("Recover…")
            page.locator("main input:visible").fill("receiver fixed")  # the only field
            bob.press("Recover")
            bob.press("View the replay", "link")
            page.wait_for_url("**/redrives/rdr_*")
            rig.release()

            plan = rig.app.plans.create(Selection(DeadLetterFilter(tenant="acme")), reason="fixed", actor="ann")
            assert plan.selected == 11
            page.goto(f"{address}/redrives/{plan.id}")
            warning, button = (page.locator(selector).bounding_box() for selector in ("#duplicates", "[value=approve]"))
            assert warning is not None
            assert button is not None
            assert 0 <= button["y"] - warning["y"] - warning["height"] < 20
