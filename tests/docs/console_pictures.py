"""Generate the documentation's screenshots by recovering from an incident with 667 dead letters.

Run ``make pictures``. With a directory, as in ``python -m tests.docs.console_pictures build/pictures``, it
captures every page at desktop and phone widths, in light and dark themes.
"""

import sys
import tempfile
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final
from unittest.mock import patch

from playwright.sync_api import Browser, Page
from tests.support.cleanup_rig import SWEEP
from tests.support.console_people import PageDriver, launch_browser, serve_console, signed_in_page
from tests.support.console_rig import (
    BUSY,
    HOUR,
    INVALID,
    OK,
    SECOND,
    UNAUTHORISED,
    UNSURE,
    ConsoleRig,
    console_rig,
    swept_app,
)
from tests.support.policies import full_policy

from redrive.domain.actor import Role
from redrive.errors import LedgerUnavailable
from redrive.health.bounded_queries import BoundedQueries
from redrive.operations.replays.preview import Selection
from redrive.webhooks.settings import SigningSecret

PICTURES_DIR: Final = Path(__file__).parents[2] / "docs" / "pictures"
MINUTE: Final = 60 * SECOND
HEIGHT: Final = 400
PAGE_OPTIONS: Final = {"viewport": {"width": 1280, "height": HEIGHT}, "color_scheme": "light"}
VARIANTS: Final[dict[str, tuple[int, Any]]] = {
    "-dark": (1280, "dark"),
    "-390": (390, "light"),
    "-390-dark": (390, "dark"),
    "": (1280, "light"),
}
"""File name suffixes mapped to (width, theme). The documentation uses the last."""


def simulate_incident(rig: ConsoleRig) -> None:
    """Simulate the incident: accounting rejects our secret from 00:30, causing 667 dead letters by 03:00."""
    for name, tenant in [("accounting", "harbour"), ("portal", "harbour"), ("bank", "oakfield"), ("crm", "marlow")]:
        rig.destination(name, tenant, secrets=(SigningSecret(f"env:{name.upper()}_SECRET"),))
    rig.desk.pass_time(16 * HOUR + 2 * MINUTE)
    minutes = list[tuple[int, int]]()
    for step in range(36):
        refused = step >= 6
        count = 18 + step % 3 if not refused else 22 if step < 35 else 29
        rig.publish(count, "harbour", "lease.payment_recorded")
        rig.publish(1 + step % 2, "marlow", "viewing.booked")
        if step % 9 == 0:
            rig.publish(1, "oakfield", "deposit.released")
        rig.work({"accounting": UNAUTHORISED if refused else OK, "bank": UNSURE if step % 2 else BUSY})
        rig.desk.pass_time(5 * MINUTE - 40 * SECOND // 1000)
        minutes += [(count * (2 - refused) // 5, count * refused // 5)] * 5
    rig.desk.change("UPDATE @worker SET seen_at = ?", rig.desk.now)
    rig.record_attempts("webhook", minutes)


class Screenshots:
    """A screenshot directory. The default one gets only the documentation's pages, in one width and theme."""

    def __init__(self, folder: Path | None) -> None:
        self.place = folder or PICTURES_DIR
        self.whole = folder is not None
        self.place.mkdir(parents=True, exist_ok=True)

    def take(self, page: Page, design: str, name: str | None = None) -> None:
        """Capture the full page as ``name`` for the documentation, or as ``design`` in a full set."""
        if not self.whole and name is None:
            return
        for suffix, (width, scheme) in VARIANTS.items() if self.whole else [("", VARIANTS[""])]:
            page.set_viewport_size({"width": width, "height": HEIGHT})
            page.emulate_media(color_scheme=scheme)
            page.screenshot(path=self.place / f"{design if self.whole else name}{suffix}.png", full_page=True)


def advance_replay(rig: ConsoleRig, max_steps: int) -> None:
    """Advance the replay by up to ``max_steps`` steps. Accounting rejects one delivery in 200."""
    for number in range(max_steps):
        if not (active_replays := rig.app.releases.list_running()):
            return
        rig.app.releases._step(active_replays[0].id)
        rig.work({"accounting": INVALID if number % 200 == 120 else OK}, took=40 * SECOND // 1000)
        rig.desk.pass_time(60 * SECOND // 1000)


def recover(rig: ConsoleRig, album: Screenshots, ops_page: Page, approver_page: Page) -> None:
    """Walk through the recovery and capture each step."""
    ops, approver = PageDriver(ops_page, keyboard=False), PageDriver(approver_page, keyboard=False)
    ops_page.reload()
    album.take(ops_page, "index", "1-why")
    ops.expand("Pause accounting")
    ops.press("Pause accounting")
    rig.desk.pass_time(6 * MINUTE)
    settings = {"tenant": "harbour", "actor": "ops@example.com", "reason": "the receiver issued a new one"}
    rig.app.destinations.rotate_secret("accounting", "env:ACCOUNTING_SECRET_2", overlap_us=24 * HOUR, **settings)
    rig.desk.pass_time(MINUTE)
    rig.tested("accounting", "ops@example.com")
    ops_page.goto(ops_page.url.partition("/destinations")[0].rstrip("/") + f"/destinations/{rig.ids['accounting']}")
    album.take(ops_page, "destination", "2-destination")
    ops.press("Resume accounting")
    ops.press("Overview", "link")
    album.take(ops_page, "index-recovered", "3-recovered")
    ops.press("Recover accounting", "link")
    ops_page.wait_for_selector("#reason")
    ops.fill("reason", "new secret at accounting")
    album.take(ops_page, "recover", "3-plan")
    ops.press("Recover")
    ops_page.wait_for_selector("text=needs approval")
    rig.desk.pass_time(2 * MINUTE)
    approver.press("Replays", "link")
    approver.press("accounting, 667", "link")
    album.take(approver_page, "redrive-approval", "4-approval")
    approver.fill("name", "accounting")
    approver.fill("reason", "accounting confirmed the secret")
    approver.press("Approve and start")
    advance_replay(rig, 300)
    ops.press("Replays", "link")
    ops.press("A replay", "link")
    album.take(ops_page, "redrive-running", "5-going-out")
    advance_replay(rig, 1_000)
    ops_page.reload()
    album.take(ops_page, "redrive-report", "6-report")


def capture_other_pages(rig: ConsoleRig, album: Screenshots, page: Page, address: str) -> None:
    """Capture the pages that the recovery does not visit."""
    rig.destination("locks", "marlow", policy=full_policy(max_attempts=8, max_age=24 * HOUR, base=MINUTE, cap=HOUR))
    delivery_ids = rig.publish(1, "marlow", "viewing.booked")
    rig.work({"locks": BUSY})
    retried = next(
        delivery_id
        for delivery_id in delivery_ids
        if rig.app.operations.show(delivery_id).destination == rig.ids["locks"]
    )
    dead = rig.app.operations.dead_letters().items[0].delivery
    plan = rig.app.plans.create(Selection(), reason="the bank is back", actor="ops@example.com")
    rig.app.releases.start(plan.id)
    rig.app.releases._step(plan.id)
    rig.app.releases.halt(plan.id, reason="one at a time", actor="ops@example.com")
    paths = {
        "deliveries": "/deliveries?tenant=harbour",
        "no-match": "/deliveries?tenant=marlow&category=dns&since=1h",
        "delivery": f"/deliveries/{retried}",
        "delivery-dead": f"/deliveries/{dead}",
        "destinations": "/destinations",
        "redrives": "/redrives",
        "redrive-halted": f"/redrives/{plan.id}",
        "workers": "/workers",
        "audit": "/audit",
        "help": "/help",
    }
    for name, path in paths.items():
        page.goto(address + path)
        album.take(page, name)
    error_page = page.context.new_page()  # person() fails on 403 and 503 responses in its own page
    error_page.goto(f"{address}/destinations/{rig.ids['accounting']}/settings")
    error_page.evaluate(f"document.querySelector('form.next').action = '/redrives/{plan.id}/decide'")
    error_page.fill("#reason", "an operator may not do that")
    PageDriver(error_page, keyboard=False).press("Save settings")
    album.take(error_page, "denied")
    with patch.object(
        BoundedQueries, "deliveries", side_effect=LedgerUnavailable("the ledger did not answer within 5 s")
    ):
        error_page.goto(f"{address}/deliveries")
        album.take(error_page, "error")
    error_page.close()
    rig.app.releases.end(plan.id, reason="they are closed", actor="ops@example.com")
    rig.desk.pass_time(4 * HOUR)
    rig.publish(6, "oakfield", "deposit.released")
    rig.work()
    rig.desk.pass_time(SECOND)
    page.goto(f"{address}/")
    album.take(page, "index-quiet")


def capture_empty_and_sweep_pages(chromium: Browser, album: Screenshots, folder: Path) -> None:
    """Capture the pages that need an empty ledger or a cleanup sweep."""
    with (
        console_rig(folder / "new.db") as rig,
        serve_console(rig) as address,
        signed_in_page(chromium, rig, address, "ops@example.com", Role.OPERATOR, **PAGE_OPTIONS) as page,
    ):
        album.take(page, "empty")
        anonymous_page = chromium.new_page()
        anonymous_page.goto(address)
        album.take(anonymous_page, "sign-in")
        anonymous_page.close()
    with swept_app(folder) as app:
        sweep_rig: Any = SimpleNamespace(app=app)
        with (
            serve_console(sweep_rig) as address,
            signed_in_page(chromium, sweep_rig, address, "ops@example.com", Role.OPERATOR, **PAGE_OPTIONS) as page,
        ):
            for name, path in {"sweeps": "/sweeps", "sweep": f"/sweeps/{SWEEP}"}.items():
                page.goto(address + path)
                album.take(page, name)


def main() -> None:
    """Write all screenshots."""
    album = Screenshots(Path(sys.argv[1]) if len(sys.argv) > 1 else None)
    with tempfile.TemporaryDirectory() as folder, launch_browser() as chromium:
        with console_rig(Path(folder) / "ledger.db", approve_over=500) as rig, serve_console(rig) as address:
            simulate_incident(rig)
            with (
                signed_in_page(chromium, rig, address, "ops@example.com", Role.OPERATOR, **PAGE_OPTIONS) as ops_page,
                signed_in_page(
                    chromium, rig, address, "ann@example.com", Role.APPROVER, **PAGE_OPTIONS
                ) as approver_page,
            ):
                recover(rig, album, ops_page, approver_page)
                if album.whole:
                    capture_other_pages(rig, album, ops_page, address)
        if album.whole:
            capture_empty_and_sweep_pages(chromium, album, Path(folder))


if __name__ == "__main__":
    main()
