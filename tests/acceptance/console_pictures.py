"""Generate the documentation's screenshots by recovering from an incident with 667 dead letters.

Run ``make pictures``. With a directory, as in ``python -m tests.acceptance.console_pictures build/pictures``, it
captures every page at desktop and phone widths, in light and dark themes.
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final
from unittest.mock import patch

from playwright.sync_api import Browser, Page
from tests.acceptance.cleanup_rig import SWEEP
from tests.acceptance.console_people import Hands, person, served, started
from tests.acceptance.console_rig import (
    BUSY,
    HOUR,
    INVALID,
    OK,
    SECOND,
    UNAUTHORISED,
    UNSURE,
    Night,
    night,
    swept,
)

from redrive import Policy
from redrive.domain.actor import Role
from redrive.errors import LedgerUnavailable
from redrive.insight.bounded_queries import BoundedQueries
from redrive.recovery.preview import Selection
from redrive.webhooks.settings import SigningSecret

PLACE: Final = Path(__file__).parents[2] / "docs" / "pictures"
MINUTE: Final = 60 * SECOND
HEIGHT: Final = 400
LOOK: Final = {"viewport": {"width": 1280, "height": HEIGHT}, "color_scheme": "light"}
LOOKS: Final[dict[str, tuple[int, Any]]] = {
    "-dark": (1280, "dark"),
    "-390": (390, "light"),
    "-390-dark": (390, "dark"),
    "": (1280, "light"),
}
"""File name suffixes mapped to (width, theme). The documentation uses the last."""


def happen(here: Night) -> None:
    """Simulate the incident: accounting rejects our secret from 00:30, causing 667 dead letters by 03:00."""
    for name, tenant in [("accounting", "harbour"), ("portal", "harbour"), ("bank", "oakfield"), ("crm", "marlow")]:
        here.destination(name, tenant, secrets=(SigningSecret(f"env:{name.upper()}_SECRET"),))
    here.desk.pass_time(16 * HOUR + 2 * MINUTE)
    for step in range(36):
        refused = step >= 6
        count = 18 + step % 3 if not refused else 22 if step < 35 else 29
        here.publish(count, "harbour", "lease.payment_recorded")
        here.publish(1 + step % 2, "marlow", "viewing.booked")
        if step % 9 == 0:
            here.publish(1, "oakfield", "deposit.released")
        here.work({"accounting": UNAUTHORISED if refused else OK, "bank": UNSURE if step % 2 else BUSY})
        here.desk.pass_time(5 * MINUTE - 40 * SECOND // 1000)
    here.desk.change("UPDATE @worker SET seen_at = ?", here.desk.now)


class Album:
    """A screenshot directory. The default one gets only the documentation's pages, in one width and theme."""

    def __init__(self, place: Path | None) -> None:
        self.place = place or PLACE
        self.whole = place is not None
        self.place.mkdir(parents=True, exist_ok=True)

    def take(self, page: Page, design: str, name: str | None = None) -> None:
        """Capture the full page as ``name`` for the documentation, or as ``design`` in a full set."""
        if not self.whole and name is None:
            return
        for end, (width, scheme) in LOOKS.items() if self.whole else [("", LOOKS[""])]:
            page.set_viewport_size({"width": width, "height": HEIGHT})
            page.emulate_media(color_scheme=scheme)
            page.screenshot(path=self.place / f"{design if self.whole else name}{end}.png", full_page=True)


def release(here: Night, most: int) -> None:
    """Advance the replay by up to ``most`` steps. Accounting rejects one delivery in 200."""
    for number in range(most):
        if not (going := here.app.releases.list_running()):
            return
        here.app.releases.step(going[0].id)
        here.work({"accounting": INVALID if number % 200 == 120 else OK}, took=40 * SECOND // 1000)
        here.desk.pass_time(60 * SECOND // 1000)


def recover(here: Night, album: Album, first: Page, second: Page) -> None:
    """Walk through the recovery and capture each step."""
    ops, boss = Hands(first, keyboard=False), Hands(second, keyboard=False)
    first.reload()
    album.take(first, "index", "1-why")
    ops.press("Pause accounting")
    here.desk.pass_time(6 * MINUTE)
    settings = {"tenant": "harbour", "actor": "ops@example.com", "reason": "the receiver issued a new one"}
    here.app.destinations.rotate_secret("accounting", "env:ACCOUNTING_SECRET_2", overlap_us=24 * HOUR, **settings)
    here.desk.pass_time(MINUTE)
    here.tested("accounting", "ops@example.com")
    first.goto(first.url.partition("/destinations")[0].rstrip("/") + f"/destinations/{here.ids['accounting']}")
    album.take(first, "destination", "2-destination")
    ops.press("Resume accounting")
    ops.press("Plan a replay", "link", "main")
    ops.fill("reason", "new secret at accounting")
    album.take(first, "redrive-new", "3-plan")
    ops.press("Request approval to replay 667")
    here.desk.pass_time(2 * MINUTE)
    boss.press("Replays", "link")
    boss.press("accounting, 667", "link")
    album.take(second, "redrive-approval", "4-approval")
    boss.fill("name", "accounting")
    boss.fill("reason", "accounting confirmed the secret")
    boss.press("Approve and start")
    release(here, 300)
    ops.press("Replays", "link")
    ops.press("A replay", "link")
    album.take(first, "redrive-running", "5-going-out")
    release(here, 1_000)
    first.reload()
    album.take(first, "redrive-report", "6-report")


def look_around(here: Night, album: Album, page: Page, address: str) -> None:
    """Capture the pages that the recovery does not visit."""
    here.destination("locks", "marlow", policy=Policy(max_attempts=8, max_age=24 * HOUR, base=MINUTE, cap=HOUR))
    tried = here.publish(1, "marlow", "viewing.booked")
    here.work({"locks": BUSY})
    retried = next(one for one in tried if here.app.operations.show(one).destination == here.ids["locks"])
    dead = here.app.operations.dead_letters().items[0].delivery
    plan = here.app.plans.create(Selection(), reason="the bank is back", actor="ops@example.com")
    here.app.releases.start(plan.id)
    here.app.releases.step(plan.id)
    here.app.releases.halt(plan.id, reason="one at a time", actor="ops@example.com")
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
    refused = page.context.new_page()  # person() fails on 403 and 503 responses in its own page
    refused.goto(f"{address}/destinations/{here.ids['accounting']}/settings")
    refused.evaluate(f"document.querySelector('form.next').action = '/redrives/{plan.id}/decide'")
    refused.fill("#reason", "an operator may not do that")
    Hands(refused, keyboard=False).press("Save settings")
    album.take(refused, "denied")
    with patch.object(
        BoundedQueries, "deliveries", side_effect=LedgerUnavailable("the ledger did not answer within 5 s")
    ):
        refused.goto(f"{address}/deliveries")
        album.take(refused, "error")
    refused.close()
    here.app.releases.end(plan.id, reason="they are closed", actor="ops@example.com")
    here.desk.pass_time(4 * HOUR)
    here.publish(6, "oakfield", "deposit.released")
    here.work()
    here.desk.pass_time(SECOND)
    page.goto(f"{address}/")
    album.take(page, "index-quiet")


def elsewhere(chromium: Browser, album: Album, folder: Path) -> None:
    """Capture the pages that need an empty ledger or a cleanup sweep."""
    with (
        night(folder / "new.db") as here,
        served(here) as address,
        person(chromium, here, address, "ops@example.com", Role.OPERATOR, **LOOK) as page,
    ):
        album.take(page, "empty")
        stranger = chromium.new_page()
        stranger.goto(address)
        album.take(stranger, "sign-in")
        stranger.close()
    with swept(folder) as app:
        shown: Any = SimpleNamespace(app=app)
        with (
            served(shown) as address,
            person(chromium, shown, address, "ops@example.com", Role.OPERATOR, **LOOK) as page,
        ):
            for name, path in {"sweeps": "/sweeps", "sweep": f"/sweeps/{SWEEP}"}.items():
                page.goto(address + path)
                album.take(page, name)


def main() -> None:
    """Write all screenshots."""
    album = Album(Path(sys.argv[1]) if len(sys.argv) > 1 else None)
    with tempfile.TemporaryDirectory() as folder, started() as chromium:
        with night(Path(folder) / "ledger.db", approve_over=500) as here, served(here) as address:
            happen(here)
            with (
                person(chromium, here, address, "ops@example.com", Role.OPERATOR, **LOOK) as first,
                person(chromium, here, address, "ann@example.com", Role.APPROVER, **LOOK) as second,
            ):
                recover(here, album, first, second)
                if album.whole:
                    look_around(here, album, first, address)
        if album.whole:
            elsewhere(chromium, album, Path(folder))


if __name__ == "__main__":
    main()
