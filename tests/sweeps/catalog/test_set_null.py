"""A child with ``action = "set_null"`` keeps its rows and loses its reference."""

import re
import tomllib
from typing import Any

import pytest
from tests.support import stored
from tests.support.swept_support import POLICY, Swept
from tests.sweeps.archive_support import add_notes, contents, run_sweep

from redrive import Redrive
from redrive.errors import InvalidInput
from redrive.sweeps.policies.options import build

NOTES = {**POLICY, "holds": False}
PIN = {"table": "pin", "column": "note", "action": "set_null"}


def make_pins(swept: Swept, reference: str = "REFERENCES note (id)") -> None:
    """Create three expired notes, each with a pin. The second pin has a flag."""
    swept.make()
    add_notes(swept, 1, 2, 3)
    swept.do(
        f"CREATE TABLE pin (id INTEGER PRIMARY KEY, flag BOOLEAN, at {swept.time}, note INTEGER {reference})",
        "INSERT INTO pin (id, note, flag) VALUES (1, 1, false), (2, 2, true), (3, 3, false)",
    )


def read(swept: Swept, query: str = "SELECT note FROM pin ORDER BY id") -> list[Any]:
    with swept.engine.begin() as db:
        return list(db.exec_driver_sql(query).scalars())


@pytest.mark.slow
@pytest.mark.promise("sweep-set-null")
@pytest.mark.full_except("sqlite")
def test_reference_is_cleared_unless_its_row_is_held_and_is_restored(swept: Swept) -> None:
    make_pins(swept)
    before = contents(swept)
    pins = NOTES | {"table": "pin", "tenant": False, "holds": {"column": "flag"}, "enabled": False}
    with swept.app(notes=NOTES | {"children": [PIN], "archive": "30d"}, pins=pins) as app:
        assert [(due.removable, due.held, due.blocked) for due in app.sweeps.plan("notes")] == [(2, 1, 0)]
        sweep = run_sweep(app)
        assert (swept.notes(), read(swept), app.sweeps.show(sweep).children) == ([2], [None, 2, None], 0)
        app.sweeps.restore(sweep, reason="mistake")
    assert contents(swept) == before


@pytest.mark.full
def test_hint_and_suggested_policy_offer_to_clear_a_nullable_reference(swept: Swept) -> None:
    make_pins(swept)
    with swept.app(notes=NOTES) as app:
        hints = " ".join(str(finding.hint) for finding in app.sweeps.check())
        for text in (hints, app.sweeps.suggest("note", database=swept.url)):
            (entry,) = re.findall(r'\{ table = "pin".*?\}', text)
            assert tomllib.loads(f"child = {entry}")["child"] == PIN


@pytest.mark.full
@pytest.mark.parametrize("reference", ["", "REFERENCES note (id)", "REFERENCES note (id) ON DELETE CASCADE"])
def test_rows_outside_where_are_neither_cleared_nor_deleted(swept: Swept, reference: str) -> None:
    make_pins(swept, reference)
    before = contents(swept)
    with swept.app(notes=NOTES | {"children": [PIN | {"where": "NOT flag"}], "archive": "30d"}) as app:
        sweep = run_sweep(app)
        assert (swept.notes(), read(swept)) == ([2] if reference else [], [None, 2, None])
        assert app.sweeps.restore(sweep, reason="mistake").references == 2
    assert contents(swept) == before


@pytest.mark.full
@pytest.mark.parametrize("action", ["NO ACTION", "RESTRICT"])
def test_chain_within_a_table_is_cleared_and_restored(swept: Swept, action: str) -> None:
    swept.make()
    add_notes(swept, *range(1, 8))
    swept.do(
        f"ALTER TABLE note ADD previous INTEGER REFERENCES note (id) ON DELETE {action}",
        "UPDATE note SET previous = nullif(id - 1, 0)",
        "UPDATE note SET at = '2999-01-01' WHERE id = 7",
    )
    before, child = contents(swept), PIN | {"table": "note", "column": "previous"}
    with swept.app(notes=NOTES | {"children": [child], "archive": "30d", "batch": 3}) as app:
        sweep = run_sweep(app)
        assert (swept.notes(), read(swept, "SELECT previous FROM note")) == ([7], [None])
        assert not any(finding.stops for finding in app.sweeps.check())
        app.sweeps.restore(sweep, reason="mistake")
    assert contents(swept) == before


def make_thread(swept: Swept, foreign_key: str) -> dict[str, Any]:
    """Create a held note 1 with the reply 2, and an unheld note 3 with the reply 4. Return a policy for them."""
    swept.make()
    add_notes(swept, 1, 2, 3, 4)
    swept.do(f"ALTER TABLE note ADD root INTEGER {foreign_key}", "UPDATE note SET root = id - 1 WHERE id IN (2, 4)")
    return NOTES | {"holds": {"where": "id = 1"}, "references": ["note.root -> note"]}


@pytest.mark.slow
@pytest.mark.promise("advice-keeps-holds")
@pytest.mark.parametrize("foreign_key", ["", "REFERENCES note (id)"], ids=["declared", "key"])
@pytest.mark.full_except("sqlite-declared", "postgres-key")
def test_reference_still_passes_on_holds(swept: Swept, foreign_key: str) -> None:
    policy = make_thread(swept, foreign_key) | {"children": [PIN | {"table": "note", "column": "root"}]}
    with swept.app(notes=policy) as app:
        run_sweep(app)
        assert not any("upgrade" in finding.what for finding in app.sweeps.check())
    assert swept.notes() == [1, 2]


@pytest.mark.full
def test_check_names_a_policy_that_lost_holds_under_an_earlier_release(swept: Swept) -> None:
    policy = make_thread(swept, "") | {"children": [PIN | {"table": "note", "column": "root"}]}
    swept.do("DROP TABLE note", "DROP TABLE hold")
    stored.load("0.10.0", swept.url, "thread")  # the same tables, on which 0.10.0 has installed the policy

    def notices(app: Redrive) -> list[str]:
        return [entry.policy for entry in app.sweeps.check() if re.search("upgrade.*note.root", entry.what)]

    with Redrive(swept.ledger, cleanup={"notes": policy | {"database": swept.url}}) as app:
        app.init()
        assert notices(app) == ["notes"]
        run_sweep(app)
        app.sweeps.install()
        assert (swept.notes(), notices(app), app.sweeps.install_sql()) == ([1, 2], ["notes"], "")
    with swept.app(notes=policy | {"not_owned_by": ["root"]}) as app:
        assert notices(app) == []


@pytest.mark.full
def test_nested_composite_reference_keeps_its_tenant(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1)
    swept.do(
        "CREATE TABLE line (tenant TEXT, id INTEGER, note INTEGER REFERENCES note (id), PRIMARY KEY (tenant, id))",
        "CREATE TABLE pin (tenant TEXT, line INTEGER, FOREIGN KEY (tenant, line) REFERENCES line (tenant, id))",
        "INSERT INTO line VALUES ('acme', 5, 1), ('globex', 5, NULL)",
        "INSERT INTO pin VALUES ('acme', 5), ('globex', 5)",
    )
    line = {"table": "line", "column": "note", "children": [PIN | {"column": ["tenant", "line"]}]}
    swept.sweep(notes=NOTES | {"children": [line]})
    assert (swept.notes(), read(swept, "SELECT tenant FROM pin WHERE line IS NULL")) == ([], ["acme"])


@pytest.mark.full
def test_row_that_a_trigger_keeps_also_keeps_its_references(swept: Swept) -> None:
    make_pins(swept)
    action = "BEGIN SELECT RAISE(IGNORE); END"
    if swept.engine.name != "sqlite":
        swept.do("CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'")
        action = "EXECUTE FUNCTION skip()"
    swept.do(f"CREATE TRIGGER keep BEFORE DELETE ON note FOR EACH ROW WHEN (old.id = 2) {action}")
    swept.sweep(notes=NOTES | {"children": [PIN]})
    assert (swept.notes(), read(swept)) == ([2], [None, 2, None])


@pytest.mark.full
def test_required_column_is_refused(swept: Swept) -> None:
    make_pins(swept, "NOT NULL REFERENCES note (id)")
    assert [error.split()[0] for error in swept.findings(notes=NOTES | {"children": [PIN]})] == ["pin.note"]


def test_worker_that_would_delete_the_child_cannot_continue_the_sweep() -> None:
    clearing = build("notes", **NOTES, children=[PIN])
    deleting = build("notes", **NOTES, children=[PIN | {"action": "delete"}])
    assert (clearing.may_do(clearing.subject), deleting.may_do(clearing.subject)) == (True, False)
    assert clearing.version != build("notes", **NOTES).version


@pytest.mark.parametrize(
    "options",
    [
        {"children": [PIN | {"action": "clear"}]},
        {"children": [PIN | {"children": [PIN]}]},
        {"children": [PIN | {"holds": {"column": "flag"}}]},
        {"children": [PIN], "anonymise": ["name"]},
    ],
)
def test_options_that_would_be_ignored_are_refused(options: dict[str, Any]) -> None:
    with pytest.raises(InvalidInput, match="set_null"):
        build("notes", **NOTES, **options)
