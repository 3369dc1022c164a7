"""Nothing is deleted or erased past unchecked holds: undeclared ones, and those on rows that a trigger deletes."""

from typing import Any

import pytest
from tests.support.swept_support import HOLDS, POLICY, Swept
from tests.sweeps.archive_support import ARCHIVED, add_lines, add_notes, blocked, expire, run_sweep

from redrive.errors import ConfigError

pytestmark = [pytest.mark.slow, pytest.mark.promise("sweep-stops-at-unchecked-holds")]

NOTES = {**POLICY, "holds": HOLDS}
FILES = {"table": "file", "tenant": False, "age": "at", "keep": "7y", "holds": {"column": "frozen"}, "enabled": False}
on_sqlite = pytest.mark.parametrize("swept", ["sqlite"], indirect=True)


def make(swept: Swept) -> None:
    """Create two expired notes, each with a file. The first file is frozen."""
    swept.make()
    add_notes(swept, 1, 2)
    swept.do(
        f"CREATE TABLE file (id INTEGER PRIMARY KEY, note INTEGER, frozen BOOLEAN, at {swept.time})",
        "INSERT INTO file SELECT id, id, id = 1, '2000-01-01' FROM note",
    )


def add_trigger(swept: Swept, body: str, event: str = "DELETE ON note", name: str = "tidy") -> None:
    if swept.url.startswith("sqlite"):
        swept.do(f"CREATE TRIGGER {name} AFTER {event} BEGIN {body}; END")
    else:
        swept.do(
            f"CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body}; RETURN OLD; END $$",
            f"CREATE TRIGGER {name} AFTER {event} FOR EACH ROW EXECUTE FUNCTION {name}()",
        )


def refuse(swept: Swept, reason: str, notes: dict[str, Any], **peers: dict[str, Any]) -> None:
    with swept.app(notes=notes, **peers) as app:
        with pytest.raises(ConfigError, match=reason):
            app.sweeps.run("notes")
        app.run(burst=True)
    assert (swept.notes(), swept.notes("file")) == ([1, 2], [1, 2])


def test_undeclared_flag_on_a_cascade_stops_the_sweep_until_it_is_declared(swept: Swept) -> None:
    make(swept)
    add_lines(swept, 1, 2, columns=", legal_hold BOOLEAN, hold_reason TEXT")
    swept.do("UPDATE line SET legal_hold = (note = 1)")
    refuse(swept, "line.legal_hold", NOTES)
    swept.sweep(notes={**NOTES, "children": [{"table": "line", "column": "note", "holds": {"column": "legal_hold"}}]})
    assert swept.notes("line") == [10]


@on_sqlite
@pytest.mark.parametrize(
    ("source", "definition"),
    [
        ("note.on_hold", "ALTER TABLE note ADD on_hold BOOLEAN"),
        ("litigation", "CREATE TABLE litigation (id INTEGER PRIMARY KEY, note_id INTEGER)"),
    ],
)
def test_apparent_hold_beside_a_declared_one_must_be_dismissed(swept: Swept, source: str, definition: str) -> None:
    make(swept)
    swept.do("ALTER TABLE note ADD legal_hold BOOLEAN", definition)
    policy = {**NOTES, "holds": [HOLDS, {"column": "legal_hold"}]}
    refuse(swept, source, policy)
    swept.sweep(notes={**policy, "not_holds": [source]})
    assert swept.notes() == []


def archive_notes(swept: Swept, **options: Any) -> str:
    """Archive note 1 of acme and note 2 of zenith. Each belongs to the account with the same ID."""
    swept.make()
    add_notes(swept, 1)
    add_notes(swept, 2, tenant="zenith")
    swept.do(
        "CREATE TABLE account (id INTEGER PRIMARY KEY, opened TIMESTAMP)",
        "INSERT INTO account (id) VALUES (1), (2)",
        "ALTER TABLE note ADD account INTEGER REFERENCES account",
        "UPDATE note SET account = id",
    )
    with swept.app(notes=ARCHIVED | options) as app:
        return run_sweep(app)


@pytest.mark.parametrize("is_removed", [False, True])
@pytest.mark.parametrize("source", ["litigation", "account.legal_hold"])
def test_undeclared_hold_keeps_archives_until_it_is_declared(swept: Swept, source: str, is_removed: bool) -> None:
    sweep, policies = archive_notes(swept), {} if is_removed else {"notes": ARCHIVED}
    if source == "litigation":
        swept.do("CREATE TABLE litigation (note_id INTEGER)", "INSERT INTO litigation VALUES (1)")
        declaration = {**ARCHIVED, "holds": [HOLDS, {"table": "litigation", "object": "note_id"}]}
        fixed = {"cases" if is_removed else "notes": {**declaration, "enabled": not is_removed}}
    else:
        swept.do("ALTER TABLE account ADD legal_hold BOOLEAN", "UPDATE account SET legal_hold = (id = 1)")
        accounts = {**FILES, "table": "account", "age": "opened", "holds": {"column": "legal_hold"}}
        fixed = {**policies, "accounts": accounts}
    with swept.app(**policies) as app:
        assert expire(swept, app, sweep) == ["acme", "zenith"]
        assert blocked(app, "erasure_overdue") == [2]
        assert is_removed or any(source in blocker.summary for blocker in app.insight.health().blockers)
        (finding,) = (finding for finding in app.sweeps.check() if "cannot be erased" in finding.what)
        assert f'add "{source}" to not_holds' in str(finding.hint)
        assert not (is_removed and "this policy" in str(finding.hint))
        erasure = app.sweeps.erase("acme", reason="request")
        assert (erasure.erased, app.sweeps.show(sweep).archive.records) == (0, 2)
        assert str(finding.hint) in erasure.problems[0]
    with swept.app(**fixed) as app:
        assert expire(swept, app, sweep) == ["acme"]
        assert blocked(app, "erasure_overdue") == []


@pytest.mark.parametrize("case", ["dismissed", "dismissed_before_removal", "forgotten", "dropped"])
def test_archive_of_a_removed_policy_still_expires(swept: Swept, case: str) -> None:
    dismissal = {"not_holds": ["account.on_hold"]}
    sweep = archive_notes(swept, **(dismissal if case == "dismissed_before_removal" else {}))
    swept.do("INSERT INTO hold VALUES (1, 'acme', 1, NULL)")
    if case != "forgotten":
        swept.do("ALTER TABLE account ADD on_hold BOOLEAN")
    if case == "dropped":
        swept.do("DROP TABLE note")
    accounts = {**FILES, "table": "account", "age": "opened", "holds": False, **dismissal}
    with swept.app(**({"accounts": accounts} if case == "dismissed" else {})) as app:
        app.sweeps.install(forget=["notes"] if case == "forgotten" else ())
        assert expire(swept, app, sweep) == ([] if case == "forgotten" else ["acme"])


def test_trigger_cannot_delete_held_rows(swept: Swept) -> None:
    make(swept)
    add_trigger(swept, "DELETE FROM file WHERE note = OLD.id")
    for triggers in ({}, {"tidy": []}, {"tidy": ["file"]}):
        refuse(swept, "deletes rows of file", {**NOTES, "triggers": triggers}, files=FILES)
    policy = {**NOTES, "children": [{"table": "file", "column": "note"}]}
    refuse(swept, "could delete rows under a legal hold", policy, files=FILES)
    swept.sweep(files=FILES, notes={**policy, "triggers": {"tidy": ["file"]}})
    assert (swept.notes(), swept.notes("file")) == ([1], [1])


def test_listed_table_is_checked_although_the_source_hides_it(swept_postgres: Swept) -> None:
    make(swept_postgres)
    add_trigger(swept_postgres, "EXECUTE 'DELETE ' || 'FROM file WHERE note = $1' USING OLD.id")
    refuse(swept_postgres, "could delete rows", NOTES, files=FILES)
    refuse(swept_postgres, "deletes rows of file", {**NOTES, "triggers": {"note.tidy": ["file"]}}, files=FILES)
    refuse(swept_postgres, "no such table", {**NOTES, "triggers": {"tidy": ["files"]}}, files=FILES)


@on_sqlite
@pytest.mark.parametrize("route", ["cascade", "second_trigger", "soft_delete", "hold_table"])
def test_indirect_deletions_are_refused(swept: Swept, route: str) -> None:
    make(swept)
    swept.do("CREATE TABLE folder (id INTEGER PRIMARY KEY)", "ALTER TABLE note ADD deleted_at TIMESTAMP")
    policy: dict[str, Any] = {**NOTES, "triggers": {"tidy": ["folder"], "empty": []}}
    if route == "soft_delete":
        policy["soft_delete"] = "deleted_at"
        add_trigger(swept, "DELETE FROM file WHERE note = OLD.id", "UPDATE OF deleted_at ON note")
    else:
        add_trigger(swept, f"DELETE FROM {'hold' if route == 'hold_table' else 'folder'} WHERE id = OLD.id")
    if route == "cascade":
        swept.do("ALTER TABLE file ADD folder INTEGER REFERENCES folder ON DELETE CASCADE")
    if route == "second_trigger":
        add_trigger(swept, "DELETE FROM file", "DELETE ON folder", name="empty")
    refuse(swept, "without checking legal holds", policy, files=FILES)


@on_sqlite
@pytest.mark.parametrize("options", [{}, {"holds": False, "archive": "1d"}])
def test_trigger_that_deletes_unheld_rows_runs_once_it_is_listed(swept: Swept, options: dict[str, Any]) -> None:
    make(swept)
    add_trigger(swept, "DELETE FROM file WHERE note = OLD.id")
    refuse(swept, "could delete rows", NOTES | options)
    swept.sweep(notes={**NOTES, **options, "triggers": {"tidy": ["file"]}})
    assert (swept.notes(), swept.notes("file")) == ([], [])


@pytest.mark.parametrize("change", ["column", "trigger"])
@pytest.mark.critical
def test_worker_stops_a_sweep_that_began_before_the_migration(swept: Swept, change: str) -> None:
    make(swept)
    with swept.app(notes=NOTES, files=FILES) as app:
        sweep = app.sweeps.run("notes").id
    if change == "column":
        swept.do("ALTER TABLE note ADD legal_hold BOOLEAN DEFAULT true")
    else:
        add_trigger(swept, "DELETE FROM file WHERE note = OLD.id")
    with swept.app(notes=NOTES, files=FILES) as app:
        app.run(burst=True)
        (tenant,) = app.sweeps.tenants(sweep)
    assert "legal hold" in str(tenant.problem)
    assert (swept.notes(), swept.notes("file")) == ([1, 2], [1, 2])


@on_sqlite
def test_parent_cannot_bypass_the_archive_of_its_child(swept: Swept) -> None:
    make(swept)
    policy = {**NOTES, "children": [{"table": "file", "column": "note"}]}
    refuse(swept, "not archived", policy, files={**FILES, "archive": "30d"})


def make_sites(swept: Swept, column: str = "site_id") -> dict[str, Any]:
    """Give each of two sites an expired event, without a foreign key, and return its policy. Site 1 is held."""
    swept.do(
        f"CREATE TABLE site (id INTEGER PRIMARY KEY, at {swept.time}, legal_hold BOOLEAN)",
        f"CREATE TABLE event (id INTEGER PRIMARY KEY, {column} INTEGER NOT NULL, at {swept.time} NOT NULL)",
        "INSERT INTO site VALUES (1, NULL, true), (2, NULL, false)",
        "INSERT INTO event VALUES (1, 1, '2020-01-01'), (2, 2, '2020-01-01')",
    )
    return {**POLICY, "table": "event", "tenant": column, "holds": False}


SITES = {**FILES, "table": "site", "tenant": "id", "holds": {"column": "legal_hold"}}


def refuse_events(swept: Swept, reason: str, **policies: dict[str, Any]) -> None:
    with swept.app(**policies) as app, pytest.raises(ConfigError, match=reason):
        app.sweeps.run("events")


def test_undeclared_hold_of_an_owner_without_a_foreign_key_stops_the_sweep(swept: Swept) -> None:
    refuse_events(swept, "site.legal_hold", events=make_sites(swept))
    with swept.app() as app:
        draft = app.sweeps.suggest("event", database=swept.url)
    assert ("site.legal_hold" in draft, "\nholds =" in draft) == (True, False)


@pytest.mark.parametrize(
    ("column", "answer", "kept"),
    [
        ("site_id", {"references": ["event.site_id -> site"]}, [1]),
        ("customer", {"references": ["event.customer -> site"]}, [1]),
        ("site_id", {"not_references": ["event.site_id"]}, []),
        ("site_id", {"not_owned_by": ["event.site_id"]}, []),
    ],
)
def test_apparent_reference_to_held_rows_must_be_declared_or_dismissed(
    swept: Swept, column: str, answer: dict[str, Any], kept: list[int]
) -> None:
    events = make_sites(swept, column)
    refuse_events(swept, f"event.{column} may be a reference", events=events, sites=SITES)
    with swept.app(events=events | answer, sites=SITES) as app:
        run_sweep(app, "events")
    assert swept.notes("event") == kept


@pytest.mark.parametrize("column", ["origin_id", "created_by"])
@pytest.mark.parametrize("is_reference", [True, False])
def test_reference_that_is_named_after_no_table_must_be_declared_or_dismissed(
    swept: Swept, column: str, is_reference: bool
) -> None:
    events = make_sites(swept, column) | {"tenant": False}
    refuse_events(swept, f"event.{column} may be a reference to site", events=events, sites=SITES)
    answer = {"references": [f"event.{column} -> site"]} if is_reference else {"not_references": [f"event.{column}"]}
    with swept.app(events=events | answer, sites=SITES) as app:
        run_sweep(app, "events")
    assert swept.notes("event") == ([1] if is_reference else [])


def test_identifiers_that_cannot_lead_to_held_rows_need_no_declaration(swept: Swept) -> None:
    events = make_sites(swept, "event_id") | {"tenant": False}
    swept.do("ALTER TABLE event ADD stripe_id TEXT", "ALTER TABLE site ADD plan_id INTEGER")
    with swept.app(events=events, sites=SITES) as app:
        run_sweep(app, "events")
        run_sweep(app, "sites")
    assert swept.notes("event") == []


@on_sqlite
def test_holds_are_found_through_several_undeclared_references(swept: Swept) -> None:
    events = make_sites(swept, "visit_id") | {"tenant": False}
    swept.do("CREATE TABLE visit (id INTEGER PRIMARY KEY, site_id INTEGER)", "INSERT INTO visit VALUES (1, 1), (2, 2)")
    refuse_events(swept, "visit.site_id", events=events, sites=SITES)
    refuse_events(swept, "event.visit_id", events=events | {"references": ["visit.site_id -> site"]}, sites=SITES)


@pytest.mark.parametrize("is_dismissed", [False, True])
def test_apparent_reference_to_held_rows_keeps_a_removed_policys_archive(swept: Swept, is_dismissed: bool) -> None:
    events = make_sites(swept) | {"archive": "30d", "not_references": ["event.site_id"] if is_dismissed else []}
    swept.do("ALTER TABLE site RENAME legal_hold TO frozen")
    with swept.app(events=events) as app:
        sweep = run_sweep(app, "events")
    with swept.app(sites=SITES | {"holds": {"column": "frozen"}}) as app:
        assert expire(swept, app, sweep) == ([] if is_dismissed else ["1", "2"])
