"""Preview, run, confirm and restore a sweep in the console, and compare its numbers with the swept table."""

import os
import re
import threading
import tomllib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from playwright.sync_api import Page, expect
from starlette.testclient import TestClient
from tests.support.cleanup_rig import AT, DUE, MINIMAL_POLICY, SWEEP, Shop
from tests.support.cleanup_rig import shop as shop
from tests.support.cli_rig import ok
from tests.support.console_forms import form, link, visible, when_ready
from tests.support.console_people import launch_browser, page_problems, serve_console, signed_in_page
from tests.support.console_rig import SAME_ORIGIN
from tests.support.waiting import DEADLINE_S
from tests.support.wording import mentions

from redrive import Redrive
from redrive.console import Console
from redrive.domain.actor import Actor, Role
from redrive.sweeps.service import Sweeps

pytestmark = pytest.mark.slow
UNARCHIVED = MINIMAL_POLICY + 'timezone = "UTC"\nmax_share = "10%"\n'
ARCHIVED = UNARCHIVED + 'archive = "30d"\n'
PREVIEW = f"/sweeps/notes/run?at={DUE.timestamp():.0f}"
REPORT = f"/sweeps/{SWEEP}"


@pytest.fixture(params=["sqlite", "postgres"])
def url(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    return f"sqlite:///{tmp_path}/shop.db" if request.param == "sqlite" else request.getfixturevalue("database")


def application(shop: Shop, policy: str) -> Redrive:
    return Redrive(shop.url, cleanup=tomllib.loads(policy).get("cleanup", {}))


@pytest.fixture
def app(shop: Shop) -> Iterator[Redrive]:
    """Nine expired notes, of which hold 1 keeps two, and one note that never expires."""
    shop.settings(ARCHIVED)
    for tenant, days, count in (("acme", 200, 4), ("zenith", 200, 3), ("held", 200, 2), ("acme", -36_500, 1)):
        shop.add(tenant, days, count)
    shop.place("held", None)
    with application(shop, ARCHIVED) as app:
        app.sweeps.install()
        yield app


def console(app: Redrive, role: Role = Role.ADMIN) -> TestClient:
    return TestClient(Console(app, resolve_actor=lambda request: Actor("ada", role)), headers=SAME_ORIGIN)


def load(client: TestClient, path: str, status: int = 200) -> str:
    response = when_ready(client, client.get(path))
    assert response.status_code == status, visible(response.text)
    return str(response.text)


def submit(client: TestClient, page: str, button: str, status: int = 200, **fields: str) -> str:
    action, filled = form(page, button)
    response = when_ready(client, client.post(action, data=filled | fields))
    assert response.status_code == status, visible(response.text)
    return str(response.text)


def work(app: Redrive) -> None:
    with ThreadPoolExecutor(1) as executor:  # a test that drives a browser has an event loop in its own thread
        executor.submit(app.run, burst=True).result()


def sweep_all(app: Redrive) -> None:
    app.sweeps.run("notes", DUE)
    app.sweeps.confirm(SWEEP, reason="backlog")
    work(app)


def test_sweep_has_the_same_rows_on_every_page_and_in_the_cli(app: Redrive, shop: Shop) -> None:
    client, counts = console(app), "Eligible 9 Held 2 To delete 7"
    assert "notes note 180 d 30 d never run" in visible(load(client, "/sweeps"))
    preview = load(client, PREVIEW)
    assert counts in visible(preview)

    confirmation = submit(client, preview, "Start the sweep")
    assert mentions(visible(confirmation), counts, "Undo period: 30 d")
    assert "acme not started 4" in visible(confirmation)
    report = ok("sweep", "report", SWEEP, "-o", "json").json
    assert (sum(tenant["eligible"] for tenant in report["tenants"]), report["held"]) == (9, 2)
    assert shop.count("note") == 10

    submit(client, confirmation, "Confirm", reason="backlog")
    work(app)
    assert shop.count("note") == 3
    assert f"complete {SWEEP} 3 of 3 7 2" in visible(load(client, "/sweeps"))

    restore = link(load(client, REPORT), "Preview a restore")
    result = submit(client, load(client, f"{restore}?tenant=zenith"), "Restore 3 records", reason="mistake")
    assert "Restored 3 records of tenant zenith" in visible(result)
    assert (len(shop.notes("zenith")), shop.count("note")) == (3, 6)
    assert f"partly restored {SWEEP} 3 of 3 7 2" in visible(load(client, "/sweeps"))

    submit(client, load(client, restore), "Restore 4 records", reason="mistake")
    assert shop.count("note") == 10
    assert "7 of 7 deleted rows restored Done: 7 rows" in visible(load(client, REPORT))
    assert "7 of 7 deleted rows restored" in visible(load(client, "/sweeps"))
    assert "7 restored" in ok("sweep", "list", "-o", "table").out
    entries = {(record.entry.action, record.entry.actor) for record in app.audit.list().items}
    assert entries >= {(action, "ada") for action in ("sweep.run", "sweep.confirmed", "sweep.restored")}


@pytest.mark.full_except("sqlite")
def test_forms_refuse_more_rows_than_their_page_showed(app: Redrive, shop: Shop) -> None:
    client = console(app)
    preview = load(client, PREVIEW)
    shop.add("acme", 300)
    preview = submit(client, preview, "Start the sweep", 409)
    assert app.sweeps.latest("notes") == []

    confirmation = submit(client, preview, "Start the sweep")
    shop.release(1)
    confirmation = submit(client, confirmation, "Confirm", 409, reason="backlog")
    assert "Eligible 10 Held 0 To delete 10" in visible(confirmation)
    assert form(confirmation, "Confirm")[1]["reason"] == "backlog"
    assert app.sweeps.show(SWEEP).awaits_confirmation

    submit(client, confirmation, "Confirm")
    work(app)
    shop.do("INSERT INTO note VALUES (1, 'acme', '2126-01-01 00:00:00')")
    restore = load(client, f"{REPORT}/restore")
    assert "Conflicts keep 1 record" in visible(restore)
    shop.do("DELETE FROM note WHERE id = 1")
    submit(client, restore, "Restore 9 records", 409, reason="mistake")
    assert shop.count("note") == 1


@pytest.mark.full_except("sqlite")
def test_changed_policy_is_not_run_and_its_confirmation_has_no_undo_period(app: Redrive, shop: Shop) -> None:
    preview = load(console(app), PREVIEW)
    with application(shop, UNARCHIVED) as deployed:
        client = console(deployed)
        preview = submit(client, preview, "Start the sweep", 409)
        confirmation = submit(client, preview, "Start the sweep")
        assert form(confirmation, "Confirm")
        assert mentions(visible(confirmation), "To delete 7", "No undo period")


@pytest.mark.full
def test_confirmation_counts_only_the_tenants_that_wait(app: Redrive, shop: Shop) -> None:
    shop.add("backlog", 400, 100)
    shop.add("acme", -36_500, 300)
    with application(shop, ARCHIVED.replace("10%", "50%")) as lenient:
        assert lenient.sweeps.run("notes", DUE).unconfirmed_tenants == ("backlog",)
        client = console(lenient)
        confirmation = load(client, REPORT)
        work(lenient)
        for page in (confirmation, load(client, REPORT)):
            assert "Eligible 100 Held 0 To delete 100" in visible(page)
        submit(client, confirmation, "Confirm", reason="backlog")
        work(lenient)
    assert shop.notes("backlog") == set()


@pytest.mark.full_except("sqlite")
def test_console_without_the_policy_or_its_database_names_the_command(app: Redrive, shop: Shop, tmp_path: Path) -> None:
    sweep_all(app)
    for policy in ("", ARCHIVED + f'database = "sqlite:///{tmp_path}/missing/shop.db"\n'):
        with application(shop, policy) as other:
            client = console(other)
            assert "redrive sweep" in visible(load(client, "/sweeps"))
            assert "never run" not in load(client, "/sweeps")
            for path, command in ((PREVIEW, "plan notes"), (f"{REPORT}/restore", f"restore {SWEEP}")):
                response = when_ready(client, client.get(path))
                assert response.is_error
                assert f"sweep {command}" in visible(response.text)
            data = {"reason": "mistake", "seen-rows": "7"}
            assert when_ready(client, client.post(f"{REPORT}/restore?at=1", data=data)).is_error
    assert shop.count("note") == 3


@pytest.mark.full_except("sqlite")
def test_restore_with_triggers_needs_a_choice(app: Redrive, shop: Shop) -> None:
    sweep_all(app)
    body = "BEGIN SELECT 1; END"
    if shop.engine.name != "sqlite":
        shop.do("CREATE FUNCTION greet() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NEW; END $$")
        body = "FOR EACH ROW EXECUTE FUNCTION greet()"
    shop.do(f"CREATE TRIGGER greet AFTER INSERT ON note {body}")
    client = console(app)
    assert "Restore 7 records" not in load(client, f"{REPORT}/restore")
    submit(client, load(client, f"{REPORT}/restore?triggers=skip"), "Restore 7 records", reason="mistake")
    assert shop.count("note") == 10


@pytest.mark.full_except("sqlite")
def test_slow_count_does_not_hold_up_requests(app: Redrive, monkeypatch: pytest.MonkeyPatch) -> None:
    proceed, impact = threading.Event(), Sweeps.impact

    def slow_impact(*arguments: Any, **options: Any) -> Any:
        assert proceed.wait(DEADLINE_S)
        return impact(*arguments, **options)

    monkeypatch.setattr(Sweeps, "impact", slow_impact)
    client = console(app)
    assert 'aria-busy="true"' in client.get(PREVIEW).text
    proceed.set()
    action, fields = form(load(client, PREVIEW), "Start the sweep")
    proceed.clear()
    first, second = (client.post(action, data=fields) for _ in range(2))
    assert 'aria-busy="true"' in first.text
    proceed.set()
    assert when_ready(client, second).url.path == REPORT
    assert [record.entry.action for record in app.audit.list().items].count("sweep.run") == 1
    assert app.sweeps.latest("notes")[0].id == f"notes:{AT}"


@pytest.mark.parametrize("url", ["sqlite"], indirect=True)
def test_operator_sweeps_and_restores_in_a_browser(app: Redrive, shop: Shop) -> None:
    rig: Any = SimpleNamespace(app=app)
    total, held = shop.count("note"), len(shop.notes("held"))
    counts = re.compile(rf"Eligible\s*{total - 1}\s*Held\s*{held}\s*To delete\s*{total - 1 - held}\s*$")

    def check_layout(page: Page, name: str) -> None:
        assert list(page_problems(page, name, looks=())) == []
        for width in (390, 1280) if (folder := os.environ.get("CONSOLE_SCREENSHOTS")) else ():
            page.set_viewport_size({"width": width, "height": 700})
            page.screenshot(path=f"{folder}/sweeps-{name}-{width}.png", full_page=True)

    with (
        launch_browser() as chromium,
        serve_console(rig) as address,
        signed_in_page(chromium, rig, address, "ada", Role.ADMIN) as page,
    ):
        page.goto(f"{address}/sweeps")
        expect(page.get_by_role("cell", name="never run")).to_be_visible()
        page.get_by_role("link", name="Preview a sweep").click()
        expect(page.locator("#counts")).to_have_text(counts)
        check_layout(page, "preview")

        page.get_by_role("button", name="Start the sweep").click()
        expect(page.locator("h1")).to_have_text("Awaiting confirmation")
        expect(page.locator("#counts")).to_have_text(counts)
        expect(page.locator(".next")).to_contain_text("Undo period: 30 d")
        check_layout(page, "confirmation")
        assert shop.count("note") == total

        page.get_by_label("Reason").fill("backlog")
        page.get_by_role("button", name="Confirm and delete rows").click()
        expect(page.locator("h1")).to_contain_text("0 of 3 partitions")
        work(app)
        page.reload()
        deleted = total - shop.count("note")
        assert deleted == total - 1 - held
        expect(page.locator("h1")).to_contain_text(f"Done: {deleted} rows")

        page.get_by_role("link", name="Preview a restore").click()
        page.get_by_label("Reason").fill("mistake")
        check_layout(page, "restore")
        page.get_by_role("button", name=f"Restore {deleted} records").click()
        expect(page.locator("h1")).to_contain_text(f"Restored {deleted} records")
        assert shop.count("note") == total

        page.get_by_role("link", name="Back to the sweep").click()
        expect(page.locator("h1")).to_have_text(f"{deleted} of {deleted} deleted rows restored")
        check_layout(page, "restored")
        page.goto(f"{address}/sweeps")
        expect(page.locator("#runs")).to_contain_text(f"{deleted} of {deleted} deleted rows restored")
        check_layout(page, "list")
