"""Polymorphic references and legal holds are noticed even if their names are unusual."""

from __future__ import annotations

import tomllib
from typing import Any

import pytest
from tests.support.swept_support import HOLDS, POLICY, Swept

pytestmark = pytest.mark.slow

NOTES = {**POLICY, "holds": False}


def make_notes(swept: Swept, *statements: str) -> None:
    """Create the expired notes 1 and 2, and the unexpired note 3."""
    swept.make()
    swept.do("INSERT INTO note VALUES (1, 'a', '2020-01-01'), (2, 'a', '2020-01-01'), (3, 'b', '2999-01-01')")
    swept.do(*statements)


def suggest_policy(swept: Swept, table: str, **policies: dict[str, Any]) -> str:
    with swept.app(**policies) as app:
        return app.sweeps.suggest(table, database=swept.url)


def parse_options(text: str) -> dict[str, Any]:
    (policy,) = tomllib.loads(text.replace("  # {", "  {"))["cleanup"].values()
    return dict(policy)


@pytest.mark.promise("retention-check")
def test_polymorphic_child_table_is_detected_from_its_column_values(swept: Swept) -> None:
    make_notes(
        swept,
        "CREATE TABLE res_partners (id INTEGER PRIMARY KEY)",
        "CREATE TABLE file (id INTEGER PRIMARY KEY, res_id INTEGER, about TEXT, format TEXT)",
        "INSERT INTO file VALUES (1, 1, 'Crm::Note', 'pdf'), (2, 1, 'res.partner', 'png')",
    )
    (error,) = swept.findings(notes=NOTES | {"children": [{"table": "file", "column": "res_id"}]})
    assert "about" in error
    swept.sweep(notes=NOTES | {"children": parse_options(suggest_policy(swept, "note"))["children"]})
    assert swept.notes("file") == [2]


@pytest.mark.full_except("sqlite")
def test_empty_polymorphic_child_table_is_detected_from_its_column_names(swept: Swept) -> None:
    make_notes(swept, "CREATE TABLE file (res_id INTEGER, note_id INTEGER, model TEXT)")
    for child, refused in [
        ({"column": "res_id"}, True),
        ({"column": "res_id", "where": "model = 'note'"}, False),
        ({"column": "res_id", "where": "true"}, False),
        ({"column": "note_id"}, False),
    ]:
        assert bool(swept.findings(notes=NOTES | {"children": [{"table": "file", **child}]})) is refused, child


@pytest.mark.promise("retention-check")
def test_timestamp_column_with_only_past_values_is_rejected_as_a_legal_hold_column_without_a_condition(
    swept: Swept,
) -> None:
    swept.retires_holds = True
    make_notes(swept, f"ALTER TABLE note ADD legal_hold {swept.time}")
    swept.do("UPDATE note SET legal_hold = '2021-01-01 00:00:00' WHERE id = 2")
    (error,) = swept.findings(notes=NOTES | {"holds": {"column": "legal_hold"}})
    assert "note.legal_hold" in error
    assert swept.findings(notes=NOTES | {"holds": {"column": "legal_hold", "where": "true"}}) == {}
    swept.sweep(
        notes=NOTES | {"holds": parse_options(suggest_policy(swept, "note").replace("# holds", "holds"))["holds"]}
    )
    assert swept.notes() == [2, 3]


@pytest.mark.full_except("sqlite")
def test_suggested_policy_points_out_legal_hold_columns_on_a_parent_table(swept: Swept) -> None:
    swept.do(
        f"CREATE TABLE ticket (id INTEGER PRIMARY KEY, at {swept.time}, legal_hold BOOLEAN, frozen BOOLEAN)",
        f"CREATE TABLE message (id INTEGER PRIMARY KEY, at {swept.time}, ticket INTEGER REFERENCES ticket)",
    )
    text = suggest_policy(swept, "message")
    assert ("ticket.legal_hold" in text, "holds" in parse_options(text)) == (True, False)
    messages = NOTES | {"table": "message", "tenant": False}
    tickets = messages | {"table": "ticket", "holds": [{"column": "legal_hold"}, {"column": "frozen"}]}
    for policies, undeclared in (({}, True), ({"tickets": tickets}, False)):
        with swept.app(messages=messages, **policies) as app:
            assert any("no policy" in finding.what for finding in app.sweeps.check("messages")) is undeclared
    text = suggest_policy(swept, "message", tickets=tickets)
    assert ("frozen" in text, parse_options(text)["holds"]) == (True, False)


def test_sweep_preview_counts_unexpired_rows_under_legal_hold(swept: Swept) -> None:
    make_notes(swept, "INSERT INTO hold (id, tenant, note) VALUES (1, 'a', 1), (2, 'b', NULL), (3, 'a', 99)")
    with swept.app(notes=NOTES | {"holds": [HOLDS, {"where": "id > 3"}]}) as app:
        counts = [(source.open, source.covered, source.protected) for source in app.sweeps.impact("notes").holds]
    assert counts == [(3, 2, 1), (0, 0, 0)]


@pytest.mark.full_except("sqlite")
def test_policy_check_and_sweep_preview_list_legal_holds_inherited_from_parent_tables(swept: Swept) -> None:
    make_notes(
        swept,
        f"CREATE TABLE reply (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note, at {swept.time})",
        "INSERT INTO reply VALUES (1, 1, '2020-01-01'), (2, 1, '2999-01-01'), (3, 2, '2020-01-01')",
    )
    replies = NOTES | {"table": "reply", "tenant": False}
    with swept.app(notes=NOTES | {"holds": {"where": "id = 1"}}, replies=replies) as app:
        assert any("inherits" in finding.what for finding in app.sweeps.check("replies"))
        (source,) = app.sweeps.impact("replies").holds
    assert (source.table, source.open, source.covered, source.protected) == ("note", 1, 2, 1)


@pytest.mark.full_except("sqlite")
def test_hint_for_a_childs_undeclared_hold_can_be_followed(swept: Swept) -> None:
    swept.make()
    swept.do("CREATE TABLE comment (id INTEGER PRIMARY KEY, note INTEGER, legal_hold BOOLEAN)")

    def hints(**options: object) -> list[str]:
        with swept.app(notes=NOTES | {"children": [{"table": "comment", "column": "note", **options}]}) as app:
            return [finding.hint for finding in app.sweeps.check("notes") if "comment.legal_hold" in finding.what]

    assert any("children" in hint for hint in hints())
    assert not any("add it" in hint for hint in hints(holds={"column": "legal_hold"}))
