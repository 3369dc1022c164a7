"""Legal holds outlive the policies that declared them, until an operator retires them."""

import itertools
import re
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from tests.support import stored
from tests.support.swept_support import HOLDS, POLICY, SPARE_FLAGS, Swept
from tests.sweeps.archive_support import errors_after_installing

from redrive import Redrive
from redrive.errors import ConfigError
from redrive.process.dry_run import dry_run

pytestmark = pytest.mark.promise("holds-outlive-policies")
Policies = dict[str, dict[str, Any]]
UNHELD = {**POLICY, "holds": False}
NOTES = {**POLICY, "holds": HOLDS}
FLAGGED = {**POLICY, "holds": {"column": "held"}}
MESSAGES = {**UNHELD, "table": "message"}
LINES = {**UNHELD, "table": "line"}
FOLDERS = {**UNHELD, "table": "folder"}
LOGS = {**UNHELD, "table": "log"}
WITH_LINES = {**NOTES, "children": [{"table": "line", "column": "note"}]}
LINE = {"table": "line", "column": "note"}
PIN = {"table": "pin", "column": "note"}
HELD_LINES = {**LINES, "holds": {"where": "id = 1"}}
CLEARED, NARROWED = {"action": "set_null"}, {"where": "id > 1"}


def edit_of_owner(child: dict[str, Any], **options: Any) -> tuple[Policies, Policies]:
    """Edit a child that inherits its note's hold, and that the policy ``swept`` deletes."""
    swept = {**UNHELD, "table": child["table"]}
    before, after = ({"notes": {**NOTES, "children": [entry]}, "swept": swept} for entry in (child, child | options))
    return before, after


def edit_of_parent(before: dict[str, Any], *after: dict[str, Any], **others: Any) -> tuple[Policies, Policies]:
    """Edit a held child that keeps its note."""
    others["lines"] = HELD_LINES
    return {"swept": {**UNHELD, "children": [before]}, **others}, {"swept": {**UNHELD, "children": after}, **others}


CHANGES: dict[str, tuple[Policies, Policies]] = {
    "inherited": ({"notes": NOTES, "swept": MESSAGES}, {"swept": MESSAGES}),
    "flag": ({"notes": FLAGGED, "swept": MESSAGES}, {"swept": MESSAGES}),
    "renamed": ({"notes": NOTES, "messages": MESSAGES}, {"swept": MESSAGES}),
    "same_table": ({"notes": NOTES, "swept": UNHELD}, {"swept": UNHELD}),
    "cascade": ({"notes": NOTES}, {"swept": FOLDERS}),
    "unheld": ({"swept": NOTES}, {"swept": UNHELD}),
    "narrowed": ({"swept": NOTES}, {"swept": {**POLICY, "holds": {**HOLDS, "where": "id > 1"}}}),
    "key": ({"swept": NOTES}, {"swept": {**NOTES, "key": "number"}}),
    "parent": ({"notes": WITH_LINES, "swept": LINES}, {"swept": LINES}),
    "child": ({"notes": WITH_LINES, "swept": LINES}, {"notes": NOTES, "swept": LINES}),
    "child_narrowed": edit_of_owner(LINE, **NARROWED),
    "child_cleared": edit_of_owner(LINE, **CLEARED),
    "reset_child_narrowed": edit_of_owner(PIN, **NARROWED),
    "reset_child_condition": edit_of_owner(PIN | {"where": "id > 0"}, **NARROWED),
    "held_child": edit_of_parent(LINE),
    "held_child_narrowed": edit_of_parent(LINE, LINE | NARROWED),
    "held_cleared_child": edit_of_parent(LINE | CLEARED),
    "held_child_of_two_policies": edit_of_parent(LINE, other={**UNHELD, "children": [LINE]}),
}
"""The policies before and after a change that would let the policy ``swept`` delete the held row 1."""
_hours = itertools.count(1)


def create_tables(swept: Swept) -> None:
    """Give each table an expired row 1. The note is held, and owns the message and the line."""
    for table, columns, values in (
        ("folder", "name TEXT", "'inbox'"),
        (
            "note",
            "folder INTEGER REFERENCES folder ON DELETE CASCADE, held BOOLEAN, number INTEGER NOT NULL UNIQUE",
            "1, true, 7",
        ),
        ("message", "note INTEGER REFERENCES note ON DELETE CASCADE", "1"),
        ("line", "note INTEGER", "1"),
        ("pin", "note INTEGER REFERENCES note ON DELETE SET NULL", "1"),
        ("log", "body TEXT", "''"),
    ):
        swept.do(
            f"CREATE TABLE {table} (id INTEGER PRIMARY KEY, tenant TEXT, at TIMESTAMP, {columns})",
            f"CREATE INDEX {table}_age ON {table} (tenant, at, id)",
            f"INSERT INTO {table} VALUES (1, 'acme', '2020-01-01', {values})",
        )
    swept.do(
        "CREATE TABLE hold (id INTEGER PRIMARY KEY, tenant TEXT, note INTEGER, released TIMESTAMP)",
        *(f"CREATE INDEX {table}_note ON {table} (note)" for table in ("hold", "message", "line", "pin")),
        "INSERT INTO hold VALUES (1, 'acme', 1, NULL)",
    )


def in_database(swept: Swept, policies: Policies) -> Policies:
    return {name: {"database": swept.url, **policy} for name, policy in policies.items()}


def application(swept: Swept, policies: Policies) -> Redrive:
    policies = {name: {"not_holds": SPARE_FLAGS, **policy} for name, policy in policies.items()}
    app = Redrive(swept.ledger, cleanup=in_database(swept, policies))
    app.init()
    return app


def sweep(app: Redrive, policy: str = "swept") -> None:
    app.sweeps.run(policy, datetime.now(UTC) - timedelta(hours=next(_hours)))
    app.run(burst=True)


def assert_refused_until_retired(swept: Swept, policies: Policies) -> None:
    table = policies["swept"]["table"]
    with application(swept, policies) as app:
        with pytest.raises(ConfigError, match="legal holds"):
            sweep(app)
        for preview in (app.sweeps.impact, lambda name: list(app.sweeps.plan(name))):
            with pytest.raises(ConfigError, match="legal holds"):
                preview("swept")
        app.sweeps.install()
        assert app.sweeps.install_sql() == ""
        (finding,) = (finding for finding in app.sweeps.check("swept") if finding.stops)
        assert swept.notes(table) == [1]
        app.sweeps.install(forget=re.findall(r"--forget (\S+)", finding.hint or ""))
        sweep(app)
        assert swept.notes(table) == []
        app.sweeps.install()
        assert not any(finding.stops for finding in app.sweeps.check())


@pytest.mark.slow
@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.full_except(
    "postgres-inherited", "sqlite-flag", "sqlite-child", "sqlite-reset_child_narrowed", "sqlite-held_child"
)
def test_sweep_is_refused_until_a_removed_hold_source_is_retired(swept: Swept, change: str) -> None:
    create_tables(swept)
    before, after = CHANGES[change]
    with swept.app(**before):  # a child with a foreign key and no condition is recorded as that key
        assert_refused_until_retired(swept, after)


@pytest.mark.slow
@pytest.mark.parametrize("change", ["same_policy", "other_policy", "child", "view"])
@pytest.mark.full_except("sqlite-same_policy")
def test_a_source_outlives_the_name_of_its_table(swept: Swept, change: str) -> None:
    create_tables(swept)
    table = "line" if change == "child" else "note"
    with swept.app(**{"swept" if change == "same_policy" else "notes": WITH_LINES}):
        swept.do(f"ALTER TABLE {table} RENAME TO memo")
        if change == "view":
            swept.do("CREATE VIEW note AS SELECT * FROM memo")
        kept = {"notes": NOTES} if change == "child" else {}
        assert_refused_until_retired(swept, {**kept, "swept": {**UNHELD, "table": "memo"}})


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_forget_reports_the_sources_that_it_ends(swept: Swept, caplog: pytest.LogCaptureFixture) -> None:
    create_tables(swept)
    with swept.app(notes=NOTES), application(swept, {"swept": MESSAGES}) as app:
        caplog.clear()
        with dry_run() as report:
            app.sweeps.install_sql(forget=["notes"])
            app.sweeps.install(forget=["notes"])
        assert (["table=hold" in change for change in report.changes], caplog.messages) == ([True], [])
        app.sweeps.install(forget=["notes", "misspelled"])
    assert ("table=hold" in caplog.text, re.findall(r"--forget (\S+)", caplog.text)) == (True, ["misspelled"])


@pytest.mark.slow
@pytest.mark.parametrize("refused_key", ["id", "at"])
@pytest.mark.full_except("sqlite-at")
def test_a_refused_key_is_corrected_without_retiring_its_holds(swept: Swept, refused_key: str) -> None:
    create_tables(swept)
    swept.do(
        "CREATE TABLE memo (id INTEGER NOT NULL, tenant TEXT NOT NULL, at TIMESTAMP, PRIMARY KEY (tenant, id))",
        "CREATE INDEX memo_age ON memo (tenant, at, id)",
        "INSERT INTO memo VALUES (1, 'acme', '2020-01-01'), (2, 'acme', '2020-01-01')",
    )
    assert swept.findings(swept={**NOTES, "table": "memo", "key": refused_key})
    with swept.app(swept={**NOTES, "table": "memo", "key": ["tenant", "id"]}) as app:
        sweep(app)
    assert swept.notes("memo") == [1]


@pytest.mark.full
def test_a_sweep_records_a_source_that_was_never_installed_or_already_retired(swept: Swept) -> None:
    create_tables(swept)
    before, after = CHANGES["flag"]
    for _ in range(2):
        with swept.app(**after), application(swept, before) as app:
            sweep(app)
        assert_refused_until_retired(swept, after)
        swept.do("INSERT INTO message VALUES (1, 'acme', '2020-01-01', 1)")


@pytest.mark.full
def test_holds_can_move_to_a_renamed_or_disabled_policy(swept: Swept) -> None:
    create_tables(swept)
    holds = [HOLDS, {"where": "id IN (select note from hold where released is null) OR tenant = ' where '"}]
    notes = {**WITH_LINES, "holds": holds, "where": "id > 0", "archive": "30d"}
    for name, enabled in (("notes", True), ("memos", True), ("kept", False)):
        with swept.app(**{name: {**notes, "enabled": enabled}}, swept=LINES) as app:
            for policy in (name, "swept") if enabled else ("swept",):
                sweep(app, policy)
    assert swept.notes("line") == swept.notes() == [1]


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_two_applications_sweep_one_database(swept: Swept) -> None:
    create_tables(swept)
    messages = {**MESSAGES, "not_owned_by": ["note"]}
    with swept.app(notes=WITH_LINES, swept=MESSAGES) as theirs:
        sweep(theirs, "notes")
        sweep(theirs)
        assert theirs.sweeps.install_sql() == ""
        with swept.app(logs=LOGS, messages=messages) as ours:
            sweep(ours, "logs")
            sweep(ours, "messages")
        assert theirs.sweeps.install_sql() == ""
        sweep(theirs, "notes")
    assert (swept.notes(), swept.notes("log"), swept.notes("message")) == ([1], [], [])


@pytest.mark.full
def test_archived_rows_are_not_erased_until_a_removed_hold_source_is_retired(swept: Swept) -> None:
    create_tables(swept)
    swept.do("DELETE FROM hold")
    messages = {**MESSAGES, "archive": "30d"}
    with swept.app(notes=NOTES, swept=messages) as app:
        sweep(app)
    swept.do("INSERT INTO hold VALUES (1, 'acme', 1, NULL)")
    for forget, archived_parts in (([], 1), (["notes"], 0)):
        swept.do("UPDATE redrive_archive SET expires_at = 1, erase_at = 1")
        with application(swept, {"swept": messages}) as app:
            app.sweeps.install(forget=forget)
            app.run(burst=True)
        assert swept.count("redrive_archive_part") == archived_parts


@pytest.mark.full
def test_an_upgrade_keeps_the_condition_of_a_child_with_a_foreign_key(swept: Swept) -> None:
    stored.load("0.10.0", swept.url, "child-condition")  # pin.log also refers to the logs, which only alter the child
    before, after = CHANGES["reset_child_condition"]
    with application(swept, before | {"logs": LOGS}) as app:
        assert not [finding for finding in app.sweeps.check() if finding.stops or "unrecorded" in finding.what]
    assert_refused_until_retired(swept, after)


@pytest.mark.slow
@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_hint_for_a_removed_reference_offers_to_keep_its_holds_first(swept: Swept) -> None:
    create_tables(swept)
    with swept.app(notes=NOTES, swept={**LINES, "references": ["line.note -> note"]}):
        pass
    with swept.app(notes=NOTES, swept=LINES) as app:
        (hint,) = (str(finding.hint) for finding in app.sweeps.check("swept") if "--forget" in str(finding.hint))
        sweep(app)
    assert re.search("references.*holds.*--forget", hint)
    assert swept.notes("line") == [1]


@pytest.mark.full
@pytest.mark.parametrize("change", ["inherited", "renamed", "flag"])
@pytest.mark.parametrize("version", ["0.6.0", "0.6.0.dev0+1167db8"])
def test_hold_sources_of_an_earlier_release_are_found(swept: Swept, version: str, change: str) -> None:
    stored.load(version, swept.url, f"holds-{change}")
    before, after = CHANGES[change]
    for unaffected in (before, {"logs": LOGS}):
        with application(swept, unaffected) as app:
            assert errors_after_installing(app, unaffected) == []
    assert_refused_until_retired(swept, after)


@pytest.mark.slow
@pytest.mark.parametrize("change", ["parent", "child"])
@pytest.mark.parametrize("column", ["note", "record_id"])
@pytest.mark.full_except("sqlite-record_id-child")
def test_a_child_that_no_installation_recorded_is_assumed(swept: Swept, change: str, column: str) -> None:
    create_tables(swept)
    if column == "record_id":
        swept.do("ALTER TABLE line RENAME note TO record_id", "ALTER TABLE line ADD record_type TEXT DEFAULT 'Note'")
    notes = {**NOTES, "children": [{"table": "line", "column": column, "where": "true"}]}
    with swept.app(notes=notes, swept=LINES) as app:
        swept.do("DROP TABLE redrive_policy")  # as earlier releases installed it
        assert errors_after_installing(app, ["notes", "swept"]) == []
    assert_refused_until_retired(swept, CHANGES[change][1])


@pytest.mark.full
@pytest.mark.parametrize("policy", ["notes", "swept"])
def test_a_sweep_shows_that_a_table_was_no_child(swept: Swept, policy: str) -> None:
    create_tables(swept)
    with swept.app(notes=NOTES, swept=LINES) as app:
        sweep(app, policy)
        swept.do("DROP TABLE redrive_policy")
        app.sweeps.install()
        assert not any(finding.stops for finding in app.sweeps.check())
