"""Polymorphic references and legal holds are noticed even if their names are unusual."""

import tomllib
from typing import Any

import pytest
from tests.support.swept_support import HOLDS, POLICY, Swept
from tests.sweeps.archive_support import run_sweep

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


ORGS = {**NOTES, "table": "org", "tenant": "id", "holds": {"column": "frozen"}, "enabled": False}
ORDERS = {"table": "preservation_order", "tenant": "org"}


def make_events(swept: Swept, column: str) -> None:
    """Create an expired event for each of two organisations. Both sources hold the first."""
    swept.do(
        f"CREATE TABLE org (id INTEGER PRIMARY KEY, at {swept.time}, frozen BOOLEAN)",
        "CREATE TABLE preservation_order (org INTEGER)",
        f"CREATE TABLE event (id INTEGER PRIMARY KEY, at {swept.time}, {column})",
        "INSERT INTO org VALUES (1, NULL, true), (2, NULL, false)",
        "INSERT INTO preservation_order VALUES (1)",
        "INSERT INTO event VALUES (1, '2001-01-01', 1), (2, '2001-01-01', 2)",
    )


@pytest.mark.promise("advice-keeps-holds")
@pytest.mark.parametrize(
    ("column", "inherits"),
    [
        pytest.param("org_id INTEGER REFERENCES org ON DELETE SET NULL", False, id="reset"),
        pytest.param("org_id INTEGER NOT NULL", False, id="unlinked"),
        pytest.param("org_id INTEGER REFERENCES org", True, id="nullable"),
        pytest.param("payer INTEGER NOT NULL REFERENCES org", True, id="other_name"),
    ],
)
@pytest.mark.full_except("sqlite-reset", "postgres-nullable")
def test_draft_is_complete_only_if_the_tenants_hold_reaches_its_rows(swept: Swept, column: str, inherits: bool) -> None:
    make_events(swept, column)
    text = suggest_policy(swept, "event", orgs=ORGS)
    options = parse_options(text)
    assert (options["tenant"], "holds" in options, "Rows inherit" in text) == (column.split()[0], inherits, inherits)
    if inherits:
        with swept.app(events=options | {"max_share": 1}, orgs=ORGS) as app:
            run_sweep(app, "events")
        assert swept.notes("event") == [1]


@pytest.mark.promise("advice-keeps-holds")
@pytest.mark.parametrize("is_configured", [True, False])
@pytest.mark.full_except("sqlite-True")
def test_draft_offers_a_table_of_held_tenants_whatever_its_name(swept: Swept, is_configured: bool) -> None:
    make_events(swept, "org_id INTEGER NOT NULL")
    orgs = {"orgs": ORGS | {"holds": ORDERS}}
    with swept.app(**orgs):  # it may belong to another application
        text = suggest_policy(swept, "event", **(orgs if is_configured else {}))
    assert "holds" not in parse_options(text)
    with swept.app(events=parse_options(text.replace("# holds", "holds")) | {"max_share": 1}, **orgs) as app:
        run_sweep(app, "events")
    assert swept.notes("event") == [1]


@pytest.mark.promise("advice-keeps-holds")
@pytest.mark.full_except("sqlite")
def test_draft_offers_the_held_tenants_of_an_unrelated_table(swept: Swept) -> None:
    columns = f"id INTEGER PRIMARY KEY, at {swept.time}, tenant VARCHAR(40) NOT NULL"
    swept.do(
        f"CREATE TABLE ticket ({columns})",
        f"CREATE TABLE event ({columns})",
        "CREATE TABLE matter (client VARCHAR(40))",
        "INSERT INTO matter VALUES ('acme')",
        "INSERT INTO event VALUES (1, '2001-01-01', 'acme'), (2, '2001-01-01', 'zenith')",
    )
    tickets = NOTES | {"table": "ticket", "tenant": "tenant", "holds": {"table": "matter", "tenant": "client"}}
    text = suggest_policy(swept, "event", tickets=tickets)
    assert "holds" not in parse_options(text)
    with swept.app(events=parse_options(text.replace("# holds", "holds")) | {"max_share": 1}, tickets=tickets) as app:
        run_sweep(app, "events")
    assert swept.notes("event") == [1]


@pytest.mark.full_except("sqlite")
def test_draft_needs_a_decision_if_only_some_rows_inherit_or_its_rows_are_holds(swept: Swept) -> None:
    make_events(swept, "org_id INTEGER NOT NULL REFERENCES org")
    swept.do(
        f"CREATE TABLE alert (id INTEGER PRIMARY KEY, at {swept.time}, org_id INTEGER, event INTEGER REFERENCES event)",
        f"CREATE TABLE country (id INTEGER PRIMARY KEY, at {swept.time})",
        f"CREATE TABLE dispute (id INTEGER PRIMARY KEY, at {swept.time}, subject INTEGER)",
    )
    orgs = ORGS | {"holds": {"table": "dispute", "object": "subject"}}
    tables = ("event", "alert", "country", "dispute")
    complete = [table for table in tables if "holds" in parse_options(suggest_policy(swept, table, orgs=orgs))]
    assert complete == ["event", "country"]


@pytest.mark.promise("advice-keeps-holds")
@pytest.mark.full_except("sqlite")
def test_check_names_a_tenants_hold_that_a_policy_misses_and_refuses_to_sweep_open_holds(swept: Swept) -> None:
    make_events(swept, "org_id INTEGER NOT NULL")
    swept.do(f"CREATE TABLE dispute (id INTEGER PRIMARY KEY, at {swept.time}, org INTEGER, closed {swept.time})")
    source = {"table": "dispute", "tenant": "org", "released": "closed"}

    def stops(**options: Any) -> list[bool]:
        with swept.app(orgs=ORGS | {"holds": source}, checked=NOTES | options) as app:
            return [finding.stops for finding in app.sweeps.check("checked") if "holds" in finding.what]

    assert stops(table="event", tenant="org_id") == [True, False]
    assert stops(table="event", tenant="org_id", holds=source) == []
    assert True in stops(table="dispute", tenant=False)
    for options in ({"where": "closed IS NOT NULL"}, {"age": "closed"}):
        assert True not in stops(table="dispute", tenant=False, **options)
