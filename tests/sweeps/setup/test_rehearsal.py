"""``sweep check`` only reads, and ``sweep check --rehearse`` tries a sample and rolls it back."""

import secrets
from typing import Any

import pytest
from tests.support.cleanup_rig import Shop
from tests.support.cli_rig import ok, run
from tests.support.swept_support import Swept
from tests.support.waiting import until
from tests.sweeps.archive_support import ARCHIVED, add_lines, add_notes, contents, run_sweep

from redrive import Redrive
from redrive.sweeps.selection.target import SweptDatabaseError
from redrive.sweeps.setup.rehearsal import SAMPLE_ROWS, PolicyRehearsal

pytestmark = pytest.mark.slow


def make_notes(swept: Swept, count: int = 2) -> None:
    swept.make()
    add_notes(swept, *range(1, count + 1))
    add_lines(swept, 1, 2)


def add_trigger(swept: Swept, event: str, statement: str) -> None:
    action = f"BEGIN {statement}; END"
    if swept.engine.name != "sqlite":
        swept.do(f"CREATE FUNCTION react() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN {statement}; RETURN NULL; END$$")
        action = "EXECUTE FUNCTION react()"
    swept.do(f"CREATE TRIGGER reaction AFTER {event} ON note FOR EACH ROW {action}")


def rehearse(swept: Swept, policy: dict[str, Any] = ARCHIVED) -> PolicyRehearsal:
    """Rehearse a policy that passes its check, and verify that nothing has changed."""
    before = contents(swept)
    with swept.app(notes=policy) as app:
        assert not any(finding.stops for finding in app.sweeps.check())
        (rehearsal,) = app.sweeps.rehearse()
        assert app.sweeps.latest("notes") == []
    assert contents(swept) == before
    return rehearsal


def errors(rehearsal: PolicyRehearsal) -> str:
    return " ".join(finding.what for finding in rehearsal.findings if finding.stops)


@pytest.mark.promise("sweep-rehearsal")
def test_rehearsal_deletes_and_restores_a_sample_and_leaves_nothing(swept: Swept) -> None:
    make_notes(swept, SAMPLE_ROWS + 5)
    add_notes(swept, 101, 102, tenant="globex")
    swept.do("INSERT INTO hold VALUES (1, 'globex', 101, NULL)")
    rehearsal = rehearse(swept, ARCHIVED | {"after_delete": {"handler": "remove-file"}})
    assert (rehearsal.deleted, rehearsal.restored, errors(rehearsal)) == (SAMPLE_ROWS + 1, SAMPLE_ROWS + 1, "")
    assert (swept.count("redrive_archive"), swept.count("redrive_outbox")) == (0, 0)


@pytest.mark.full_except("sqlite-stamp")
@pytest.mark.parametrize(
    "statement",
    ["UPDATE note SET at = '2026-01-01' WHERE id = new.id", "INSERT INTO line VALUES (10 * new.id, new.id)"],
    ids=["stamp", "child"],
)
def test_check_names_an_insert_trigger_and_rehearsal_shows_its_effect(swept: Swept, statement: str) -> None:
    make_notes(swept)
    add_trigger(swept, "INSERT", statement)
    with swept.app(notes=ARCHIVED) as app:
        assert [finding.is_note for finding in app.sweeps.check() if "reaction" in finding.what] == [False]
    rehearsal = rehearse(swept)
    assert (rehearsal.deleted, rehearsal.restored, bool(errors(rehearsal))) == (2, 0, True)


@pytest.mark.full
def test_rehearsal_finds_a_delete_trigger_whose_changes_are_not_archived(swept: Swept) -> None:
    make_notes(swept)
    swept.do("CREATE TABLE summary AS SELECT id FROM note")
    add_trigger(swept, "DELETE", "DELETE FROM summary WHERE id = old.id")
    policy = ARCHIVED | {"triggers": {"reaction": ["summary"]}}
    assert "summary" in errors(rehearse(swept, policy))


@pytest.mark.full
def test_rehearsal_finds_old_rows_that_violate_a_not_valid_constraint(swept_postgres: Swept) -> None:
    make_notes(swept_postgres)
    swept_postgres.do("ALTER TABLE note ADD CONSTRAINT recent CHECK (id > 1) NOT VALID")
    rehearsal = rehearse(swept_postgres)
    assert (rehearsal.restored, "recent" in errors(rehearsal)) == (1, True)


@pytest.mark.full
def test_rehearsal_calls_no_custom_function_and_reports_an_empty_sample(swept: Swept) -> None:
    make_notes(swept)
    custom = {name: value for name, value in ARCHIVED.items() if name != "archive"} | {"function": pytest.fail}
    for policy in (custom, ARCHIVED | {"keep": "50y"}):
        rehearsal = rehearse(swept, policy)
        assert (rehearsal.deleted, rehearsal.restored, bool(rehearsal.skipped)) == (0, None, True)


@pytest.mark.critical
def test_rehearsal_gives_up_on_a_locked_row(swept_postgres: Swept) -> None:
    make_notes(swept_postgres)
    with swept_postgres.app(notes=ARCHIVED) as app, swept_postgres.engine.begin() as writer:
        writer.exec_driver_sql("SELECT FROM note FOR UPDATE")
        assert "lock timeout" in errors(*app.sweeps.rehearse())


@pytest.mark.full
def test_rehearsal_interrupts_a_slow_statement(swept: Swept, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redrive.sweeps.setup.rehearsal.STATEMENT_TIMEOUT_MS", 100)
    make_notes(swept)
    count = "WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 10000000) SELECT max(i) FROM n"
    add_trigger(swept, "DELETE", f"INSERT INTO line (id) VALUES (old.id + ({count}))")
    rehearsal = rehearse(swept, ARCHIVED | {"triggers": {"reaction": []}})
    assert ("interrupted" if swept.engine.name == "sqlite" else "statement timeout") in errors(rehearsal)


def test_check_does_not_blame_the_policy_for_a_lost_connection(
    swept_postgres: Swept, monkeypatch: pytest.MonkeyPatch
) -> None:
    def idle_until_disconnected(db: Any, rows: Any) -> None:
        db.exec_driver_sql("SET LOCAL idle_in_transaction_session_timeout = '1ms'")
        until(lambda: db.exec_driver_sql("SELECT false").scalar())

    make_notes(swept_postgres)
    with swept_postgres.app(notes=ARCHIVED) as app:
        monkeypatch.setattr("redrive.sweeps.checks.hold_check._find_free_row", idle_until_disconnected)
        with pytest.raises(SweptDatabaseError):
            app.sweeps.run("notes")


@pytest.mark.critical
def test_plain_check_needs_no_write_lock(swept: Swept) -> None:
    make_notes(swept)
    with swept.app(notes=ARCHIVED) as app, swept.engine.begin() as writer:
        writer.exec_driver_sql(
            "BEGIN IMMEDIATE" if swept.engine.name == "sqlite" else "LOCK note, line, hold IN SHARE MODE"
        )
        assert all(finding.is_note for finding in app.sweeps.check())


@pytest.mark.full
def test_role_sweeps_with_the_required_grants_and_restores_with_the_advised_ones(swept_postgres: Swept) -> None:
    swept, role = swept_postgres, f"sweeper_{secrets.token_hex(4)}"
    make_notes(swept)
    swept.do(
        "CREATE TABLE author (id INTEGER PRIMARY KEY)",
        "INSERT INTO author VALUES (1)",
        "ALTER TABLE note ADD author INTEGER DEFAULT 1 REFERENCES author",
        "CREATE TABLE pin (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note)",
        "CREATE TABLE link (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note ON DELETE SET NULL)",
        "INSERT INTO pin VALUES (1, 1)",
        "INSERT INTO link VALUES (1, 1)",
        f"CREATE ROLE {role}",
    )
    policy = ARCHIVED | {"children": [{"table": "pin", "column": "note", "action": "set_null"}]}
    assert swept.findings(notes=policy) == {}
    before = contents(swept)
    url = f"{swept.url}{'&' if '?' in swept.url else '?'}options=-c%20role%3D{role}"
    with Redrive(swept.ledger, cleanup={"notes": policy | {"database": url}}) as app:
        for _ in range(5):
            swept.do(*(str(finding.hint) for finding in app.sweeps.check() if finding.stops))
        sweep = run_sweep(app)
        assert swept.notes() == []
        swept.do(*(str(finding.hint) for finding in app.sweeps.check() if str(finding.hint).startswith("GRANT")))
        app.sweeps.restore(sweep, reason="mistake")
    swept.do(f"DROP OWNED BY {role}", f"DROP ROLE {role}")
    assert contents(swept) == before


@pytest.mark.full_except("sqlite")
def test_command_prints_problems_first_then_consequences_and_other_notes_on_request(shop: Shop) -> None:
    shop.add("acme", 200, 2)
    shop.do("CREATE TABLE pin (note INTEGER REFERENCES note (id) ON DELETE SET NULL CHECK (note IS NOT NULL))")
    notes = [finding for finding in ok("sweep", "check", "-o", "json").json["items"] if finding["is_note"]]
    plain, full = ok("sweep", "check").out, ok("sweep", "check", "--notes").out
    assert "pin.note" in plain
    assert {(note["is_consequence"], note["what"] in plain, note["what"] in full) for note in notes} == {
        (True, True, True),
        (False, False, True),
    }
    assert "2 rows" in ok("sweep", "check", "--rehearse", "--no-counts").out
    shop.do("INSERT INTO pin SELECT id FROM note")
    result = run("sweep", "check", "--rehearse", "-o", "json")
    first, *_, last = result.json["items"]
    assert (result.code, first["stops"], last["is_note"], result.json["rehearsals"][0]["deleted"]) == (5, True, True, 0)
