"""Tables that refer to swept rows: what goes with a row is its own, and no record of a legal case goes at all."""

from pathlib import Path
from typing import Any

import pytest
from tests.support.swept_support import HOLDS, POLICY, Swept

NOTES = {**POLICY, "holds": HOLDS}


@pytest.mark.promise("retention-check", "sweep-dead-tenant")
@pytest.mark.full
def test_child_with_a_composite_foreign_key_must_name_the_key_column(swept: Swept) -> None:
    swept.make(tenant="INTEGER")
    swept.do(
        "CREATE UNIQUE INDEX note_tenant ON note (tenant, id)",
        "CREATE TABLE line (tenant INTEGER, note INTEGER, "
        "FOREIGN KEY (tenant, note) REFERENCES note (tenant, id) ON DELETE CASCADE)",
        "CREATE INDEX line_note ON line (note)",
        "INSERT INTO note VALUES (7, 1, '2020-01-01'), (100, 7, '2999-01-01')",
        "INSERT INTO line VALUES (1, 7), (7, 100)",
    )
    policies = {name: {**NOTES, "children": [{"table": "line", "column": name}]} for name in ("tenant", "note")}
    assert swept.findings(notes=NOTES) == {}
    assert list(swept.findings(notes=policies["tenant"]).values()) == ['column = "note"']
    assert swept.findings(notes=policies["note"]) == {}
    swept.sweep(notes=policies["note"])
    assert (swept.notes(), swept.count("line")) == ([100], 1)


@pytest.mark.slow
@pytest.mark.promise("retention-check")
@pytest.mark.full_except("sqlite")
def test_child_column_that_references_another_table_is_refused(swept: Swept) -> None:
    swept.make(tenant="INTEGER")
    swept.do(
        "CREATE TABLE agency (id INTEGER PRIMARY KEY)",
        "CREATE TABLE line (agency INTEGER REFERENCES agency (id), note INTEGER)",
        "CREATE INDEX line_note ON line (note)",
        "CREATE INDEX line_agency ON line (agency)",
    )
    findings_per_column = [
        swept.findings(notes={**NOTES, "children": [{"table": "line", "column": name}]}) for name in ("agency", "note")
    ]
    assert [["line.agency" in message for message in findings] for findings in findings_per_column] == [[True], []]


@pytest.mark.slow
@pytest.mark.promise("sweep-keeps-what-is-held", "retention-check")
@pytest.mark.full_except("sqlite")
def test_legal_hold_table_cannot_be_declared_as_a_child_table(swept: Swept) -> None:
    swept.make()
    swept.do("ALTER TABLE note ADD COLUMN parent INTEGER REFERENCES note (id) ON DELETE CASCADE")
    swept.do("CREATE INDEX note_parent ON note (parent)")
    assert swept.findings(notes=NOTES) == {}
    (problem,) = swept.findings(notes={**NOTES, "children": [{"table": "hold", "column": "note"}]})
    assert problem.startswith("hold cannot be a child")


@pytest.mark.slow
@pytest.mark.promise("sweep-dead-tenant", "sweep-keeps-what-is-held")
@pytest.mark.parametrize(("action", "left"), [("", [1, 3]), ("ON DELETE CASCADE", [1, 3]), ("ON DELETE SET NULL", [3])])
@pytest.mark.full_except("sqlite--left0", "postgres--left0")
def test_released_legal_hold_with_a_foreign_key_is_kept_and_does_not_stall_the_sweep(
    swept: Swept, action: str, left: list[int]
) -> None:
    swept.make()
    swept.do(
        "DROP TABLE hold",
        f"CREATE TABLE hold (tenant VARCHAR(40), note INTEGER REFERENCES note (id) {action}, released {swept.time})",
        "CREATE INDEX hold_note ON hold (note)",
        "INSERT INTO note VALUES (1, 'acme', '2020-01-01'), (2, 'acme', '2020-01-01'), (3, 'acme', '2020-01-01')",
        "INSERT INTO hold VALUES ('acme', 1, '2020-01-01'), ('acme', 3, NULL)",
    )
    assert swept.findings(notes=NOTES) == {}
    changes_before = swept.count("redrive_hold_change")
    assert swept.sweep(notes=NOTES) == {"acme": "done"}
    assert (swept.notes(), swept.count("hold")) == (left, 2)
    if swept.engine.name == "postgresql":
        assert swept.count("redrive_hold_change") == changes_before, "a case that forgets its row is no new hold"


@pytest.mark.slow
@pytest.mark.promise("sweep-keeps-what-is-held")
@pytest.mark.full_except("sqlite")
def test_row_is_kept_if_its_child_is_under_legal_hold(swept: Swept) -> None:
    swept.make()
    swept.make(note="line", hold="line_hold")
    swept.do(
        "ALTER TABLE line ADD COLUMN of_note INTEGER REFERENCES note (id)",
        "CREATE INDEX line_of_note ON line (of_note)",
        "INSERT INTO note VALUES (1, 'acme', '2020-01-01'), (2, 'acme', '2020-01-01'), (3, 'acme', '2020-01-01')",
        "INSERT INTO note VALUES (4, 'acme', '2020-01-01')",
        "INSERT INTO line VALUES (10, 'acme', '2020-01-01', 1), (20, 'acme', '2020-01-01', 2)",
        "INSERT INTO line VALUES (40, 'zoe', '2020-01-01', 4)",
        "INSERT INTO line_hold VALUES (1, 'acme', 10, NULL), (2, 'acme', 20, '2020-01-01'), (3, 'zoe', 40, NULL)",
    )
    notes = {**NOTES, "children": [{"table": "line", "column": "of_note"}]}
    lines = {**POLICY, "table": "line", "holds": {**HOLDS, "table": "line_hold"}}
    assert swept.sweep(lines={**lines, "enabled": False}, notes=notes) == {"acme": "done"}
    assert (swept.notes(), swept.notes("line")) == ([1, 4], [10, 40]), "whoever's child it is"


@pytest.mark.slow
@pytest.mark.promise("sweep-narrows")
@pytest.mark.full_except("postgres")
def test_sweep_deletes_nothing_if_legal_holds_are_removed_from_its_policy_midway(swept: Swept) -> None:
    swept.make()
    swept.do("INSERT INTO note VALUES (1, 'acme', '2020-01-01')", "INSERT INTO hold VALUES (1, 'acme', 1, NULL)")
    with swept.app(notes=NOTES) as app:
        app.sweeps.run("notes")
    with swept.app(notes={**NOTES, "holds": False}) as app:
        app.run(burst=True)
    assert swept.notes() == [1]


@pytest.mark.slow
@pytest.mark.promise("sweep-keeps-what-is-held")
@pytest.mark.parametrize("is_set", [True, False])
@pytest.mark.full_except("postgres-True")
def test_legal_holds_apply_when_another_policy_aliases_the_database_and_table(
    swept: Swept, is_set: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    swept.make()
    swept.do("INSERT INTO note VALUES (1, 'acme', '2020-01-01')", "INSERT INTO hold VALUES (1, 'acme', 1, NULL)")
    table = "public.note" if swept.url.startswith("postgresql") else "NOTE"
    monkeypatch.setenv("SHOP", swept.url)
    policy_with_holds = {**NOTES, "table": table, "database": "env:SHOP"}
    with swept.app(careful=policy_with_holds, careless={**POLICY, "holds": False}) as app:
        if not is_set:  # by the process that sweeps
            monkeypatch.delenv("SHOP")
        app.sweeps.run("careless")
        app.run(burst=True)
    assert swept.notes() == [1]


@pytest.mark.slow
@pytest.mark.promise("sweep-keeps-what-is-held")
@pytest.mark.parametrize(
    ("hold", "tenant", "holds"), [("eu_hold", "tenant", False), ("hold", "tenant", False), ("hold", "org", HOLDS)]
)
@pytest.mark.full_except("postgres-eu_hold-tenant-False")
def test_policy_for_a_same_named_table_in_another_database_does_not_interfere(
    swept: Swept, tmp_path: Path, hold: str, tenant: str, holds: Any
) -> None:
    swept.make()
    swept.do("INSERT INTO note VALUES (1, 'acme', '2020-01-01')")
    (tmp_path / "eu").mkdir()
    other_database = Swept.at(f"sqlite:///{tmp_path}/eu/shop.db", tmp_path)
    other_database.make(hold=hold)
    if tenant != "tenant":
        other_database.do(f"ALTER TABLE note RENAME COLUMN tenant TO {tenant}")
    other_policy = {**POLICY, "tenant": tenant, "holds": {**HOLDS, "table": hold}, "database": other_database.url}
    assert swept.sweep(eu=other_policy, notes={**POLICY, "holds": holds}) == {"acme": "done"}
    other_database.engine.dispose()


@pytest.mark.slow
@pytest.mark.promise("sweep-keeps-what-is-held")
@pytest.mark.full_except("postgres")
def test_long_tenant_name_is_not_truncated_to_match_another_tenant(swept: Swept) -> None:
    swept.make(tenant="VARCHAR(4)")
    swept.do("INSERT INTO note VALUES (1, 'acme', '2020-01-01')")
    policy = {**NOTES, "divide": lambda db, before: [{"tenant": "acme-eu", "key": "all"}]}
    assert swept.sweep(notes=policy) == {"acme-eu": "empty"}
    assert swept.notes() == [1]


@pytest.mark.slow
@pytest.mark.promise("sweep-keeps-what-is-held")
@pytest.mark.full_except("postgres")
def test_legal_hold_declared_by_one_policy_applies_to_all_policies_on_the_table(swept: Swept) -> None:
    swept.make()
    swept.do(
        "ALTER TABLE note ADD COLUMN customer INTEGER",
        "INSERT INTO note VALUES (1, 'acme', '2020-01-01', 7), (2, 'acme', '2020-01-01', 8)",
        "INSERT INTO hold VALUES (1, 'acme', 7, NULL)",
    )
    by_customer = {**POLICY, "holds": {**HOLDS, "names": "customer"}}
    with swept.app(careful=by_customer, careless={**POLICY, "holds": False}) as app:
        app.sweeps.run("careless")
        app.run(burst=True)
        assert [(tenant_plan.eligible, tenant_plan.held) for tenant_plan in app.sweeps.plan("careless")] == [(1, 1)]
    assert swept.notes() == [1]
