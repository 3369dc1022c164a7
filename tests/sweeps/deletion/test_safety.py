"""Previews, confirmations and incomplete sweeps, as operators see them."""

import json
import tomllib
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest
from starlette.testclient import TestClient
from tests.support.cleanup_rig import AT, DUE, MINIMAL_POLICY, POLICY, SWEEP, Shop, run_worker
from tests.support.cli_rig import ok, run
from tests.support.console_forms import form, when_ready
from tests.support.console_rig import SAME_ORIGIN
from tests.support.exposition import read
from tests.support.swept_support import HOLDS, Swept

from redrive import Redrive
from redrive.api import Api
from redrive.console import Console
from redrive.domain.actor import Role
from redrive.errors import Conflict
from redrive.testing.clock import Clock

CHILDREN = POLICY + 'children = [{ table = "line", column = "note_id" }]\n'
LIMITED = CHILDREN.replace("100%", "60%")
SCHEDULE = '[schedules.yearly]\ncron = "0 2 1 1 *"\nhandler = "sweep"\npayload = { policy = "notes" }\n'


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    """Ten notes, of which 1 to 6 have expired, 6 and 7 are held, and 1 and 8 have lines."""
    monkeypatch.chdir(tmp_path)
    seeded_shop = Shop(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    seeded_shop.add("acme", 200, 6)
    seeded_shop.add("acme", -36_500, 4)
    seeded_shop.place("acme", 6)
    seeded_shop.place("acme", 7)
    seeded_shop.release(seeded_shop.place("acme", 5))
    seeded_shop.do(
        "CREATE TABLE line (id INTEGER PRIMARY KEY, note_id INTEGER REFERENCES note (id))",
        "CREATE INDEX line_note ON line (note_id)",
        "INSERT INTO line (note_id) VALUES (1), (1), (1), (8)",
    )
    ok("init")
    ok("sweep", "install")
    yield seeded_shop
    seeded_shop.engine.dispose()


def application(shop: Shop, policy: str) -> Redrive:
    return Redrive(shop.url, **tomllib.loads(policy))


def browser(app: Redrive) -> TestClient:
    client = TestClient(Console(app), headers=SAME_ORIGIN)
    client.post("/sign-in", data={"token": app.tokens.create("ada", Role.ADMIN)[0]})
    return client


@pytest.mark.slow
def test_sweep_preview_counts_affected_rows_in_every_table_and_legal_holds(shop: Shop) -> None:
    shop.settings(CHILDREN)
    planned = ok("sweep", "plan", "notes", "--at", AT, "-o", "json").json["impact"]
    assert planned["cutoff_at"].startswith("2026-02-22T02:00")
    (checked,) = ok("sweep", "check", "-o", "json").json["impacts"]
    for impact in (planned, checked):
        assert [tuple(table.values()) for table in impact["tables"]] == [("note", 5, 10, 0.5), ("line", 3, 4, 0.75)]
        assert [(hold["open"], hold["protected"]) for hold in impact["holds"]] == [(2, 1)]
    assert shop.count("note") == 10


@pytest.mark.slow
def test_large_first_sweep_exits_with_5_and_extend_refuses_m(shop: Shop) -> None:
    shop.settings(MINIMAL_POLICY)
    shop.add("acme", 200, 120)
    assert "requires confirmation" in ok("sweep", "plan", "notes").err
    assert run("sweep", "run", "notes", "--at", AT).code == 5
    assert "mo for months" in run("sweep", "extend", f"notes:{AT}", "--until", "in 6m", "--reason", "review").err


@pytest.mark.slow
@pytest.mark.parametrize("interface", ["cli", "api", "console"])
@pytest.mark.full_except("api")
def test_scheduled_sweep_that_would_delete_too_much_of_a_table_waits_for_confirmation(
    shop: Shop, interface: str
) -> None:
    shop.settings(LIMITED + SCHEDULE)
    ok("schedule", "run", "yearly", "--at", AT)
    run_worker()
    assert run("schedule", "list", "--fail").code == 5
    assert run("sweep", "run", "notes", "--at", AT).code == 5
    run_worker()
    assert (shop.count("note"), shop.count("line")) == (10, 4)
    with application(shop, LIMITED) as app:
        if interface == "cli":
            ok("sweep", "confirm", SWEEP, "--reason", "backlog", "--actor", "ada")
        elif interface == "api":
            for name, role, status in (("ben", Role.OPERATOR, 403), ("ada", Role.ADMIN, 200)):
                client = TestClient(Api(app), headers={"authorization": f"Bearer {app.tokens.create(name, role)[0]}"})
                assert client.post(f"/api/v1/sweeps/{SWEEP}/confirm", json={"reason": "backlog"}).status_code == status
        else:
            client = browser(app)
            assert "75%" in client.get("/sweeps").text
            action, fields = form(when_ready(client, client.get(f"/sweeps/{SWEEP}")).text, "Confirm")
            assert client.post(action, data=fields).status_code == 422
            assert when_ready(client, client.post(action, data=fields | {"reason": "backlog"})).status_code == 200
        (entry,) = [record.entry for record in app.audit.list().items if record.entry.action == "sweep.confirmed"]
    assert (entry.actor, entry.reason, json.loads(entry.after or "")) == ("ada", "backlog", {"note": 5, "line": 3})
    run_worker()
    assert (shop.notes(), shop.count("line")) == ({6, 7, 8, 9, 10}, 1)
    ok("schedule", "list", "--fail")


@pytest.mark.slow
def test_sweep_exactly_at_the_maximum_deletion_ratio_needs_no_confirmation(shop: Shop) -> None:
    shop.settings(CHILDREN.replace('"100%"', "0.75"))
    ok("sweep", "run", "notes")
    run_worker()
    assert shop.count("note") == 5


@pytest.mark.slow
def test_resuming_or_editing_a_policy_does_not_bypass_sweep_confirmation(shop: Shop) -> None:
    with application(shop, LIMITED) as app:
        app.sweeps.run("notes", DUE)
        with pytest.raises(Conflict):
            app.sweeps.resume(SWEEP)
        assert not app.sweeps.cancel(SWEEP, reason="too many").awaits_confirmation
        with pytest.raises(Conflict):
            app.sweeps.confirm(SWEEP, reason="backlog")
        assert app.sweeps.resume(SWEEP).awaits_confirmation
    with application(shop, LIMITED.replace("180d", "18d")) as app:
        with pytest.raises(Conflict, match="changed"):
            app.sweeps.confirm(SWEEP, reason="backlog")
        app.run(burst=True)
    assert shop.count("note") == 10


def backlog() -> tuple[float, bool]:
    page = read(ok("status", "metrics").out)
    completed = page("redrive_sweep_last_complete_timestamp_seconds", policy="notes")
    return page("redrive_sweep_overdue_rows", policy="notes"), completed > 0


@pytest.mark.full
def test_sweep_with_an_undeletable_row_is_shown_as_incomplete_in_every_interface(shop: Shop) -> None:
    shop.settings(POLICY + SCHEDULE)
    assert backlog() == (5, False)
    assert ok("sweep", "plan", "notes", "-o", "json").json["items"][0]["blocked"] == 1
    ok("schedule", "run", "yearly", "--at", AT)
    run_worker()
    assert backlog() == (1, False)
    assert run("schedule", "list", "--fail").code == 5
    (tenant,) = ok("sweep", "report", SWEEP, "-o", "json").json["tenants"]
    assert [tenant[name] for name in ("state", "eligible", "deleted", "held", "remaining")] == ["blocked", 6, 4, 1, 1]
    ok("sweep", "report", SWEEP, "--html", "report.html")
    pages = [ok("sweep", "list").out, ok("show", SWEEP).out, Path("report.html").read_text(encoding="utf-8")]
    with application(shop, POLICY + SCHEDULE) as app:
        client = browser(app)
        pages += [client.get(path).text for path in ("/sweeps", f"/sweeps/{SWEEP}")]
    for page in pages:
        assert "incomplete" in page
        assert ": complete" not in page

    shop.settings(CHILDREN + SCHEDULE)
    ok("sweep", "run", "notes")
    run_worker()
    assert backlog() == (0, True)
    ok("schedule", "list", "--fail")


@pytest.mark.slow
def test_schedule_is_reported_as_failing_when_part_of_its_sweep_is_dead_lettered(shop: Shop) -> None:
    shop.settings(CHILDREN + SCHEDULE)
    shop.do("CREATE TRIGGER refuse BEFORE DELETE ON note BEGIN SELECT RAISE(ABORT, 'frozen'); END")
    ok("schedule", "run", "yearly", "--at", AT)
    run("worker", "--burst")
    listed = run("schedule", "list", "--fail")
    assert (listed.code, "frozen" in listed.out) == (5, True)


@pytest.mark.slow
def test_metrics_scrape_succeeds_when_the_database_to_clean_up_is_unreachable(shop: Shop) -> None:
    shop.settings(POLICY + 'database = "sqlite:///missing.db"\n')
    page = read(ok("status", "metrics").out)
    assert list(page.metrics["redrive_sweep_metrics_up"].samples.values()) == [0]
    assert not page.metrics["redrive_sweep_overdue_rows"].samples


@pytest.mark.slow
def test_install_prints_the_problems_of_the_check(shop: Shop) -> None:
    shop.settings(POLICY.replace("created_at", "made_at"))
    assert "made_at" in ok("sweep", "install").out
    assert [finding["stops"] for finding in ok("sweep", "install", "-o", "json").json["findings"]] == [True]


@pytest.mark.slow
def test_confirm_accepts_yes(shop: Shop) -> None:
    shop.settings(LIMITED)
    run("sweep", "run", "notes", "--at", AT)
    assert not ok("sweep", "confirm", SWEEP, "--reason", "backlog", "--yes", "-o", "json").json["awaits_confirmation"]


@pytest.mark.slow
@pytest.mark.promise("schedule-catch-up")
def test_sweep_that_catches_up_uses_its_due_time_and_the_current_policy_and_holds(swept: Swept) -> None:
    swept.ledger = swept.url
    swept.make()
    notes = {1: "2023-01-01", 2: "2023-01-01", 3: "2025-01-01 06:00:00", 4: "2025-06-01"}
    swept.do(*(f"INSERT INTO note VALUES ({note}, 'acme', '{at}')" for note, at in notes.items()))
    clock = Clock(datetime(2026, 1, 1, 1, tzinfo=UTC))

    def deploy(keep: str, *, has_schedule: bool) -> None:
        policy = {"table": "note", "tenant": "tenant", "age": "at", "keep": keep, "holds": HOLDS}
        schedules = tomllib.loads(SCHEDULE)["schedules"] if has_schedule else None
        with Redrive(swept.ledger, cleanup={"notes": policy}, schedules=schedules, clock=clock) as app:
            app.handler("ship")(lambda ctx, payload: None)
            app.init()
            app.sweeps.install()
            app.run(burst=True)
        clock.advance("4h")

    for has_schedule in (True, False, False):
        deploy("30d", has_schedule=has_schedule)
    swept.do("INSERT INTO hold (id, tenant, note) VALUES (1, 'acme', 2)")
    deploy("365d", has_schedule=True)
    assert swept.notes() == [2, 3, 4]  # 2 is held, 3 expired after the due time, and 4 only under the old policy
