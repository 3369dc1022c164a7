"""Cleanup names from earlier releases keep working, on the application's own connection."""

from __future__ import annotations

from dataclasses import replace

import pytest
import sqlalchemy as sa
from tests.support.swept_support import HOLDS, POLICY, Swept

from redrive.cleanup.catalog.graph import OwnerStep, TableLink
from redrive.cleanup.catalog.joins import any_owner, owners
from redrive.cleanup.catalog.references import ForeignKeys, check_children, keeping_cases, known_as
from redrive.cleanup.catalog.schema import Schema, columns_of, read_schema, with_sources_here
from redrive.cleanup.legal_holds.holds import unheld
from redrive.cleanup.policies.options import build
from redrive.cleanup.policies.policy import Child
from redrive.cleanup.selection.rows import Rows
from redrive.errors import ConfigError


@pytest.mark.slow
def test_deprecated_sweep_query_helpers_still_respect_legal_holds_and_delete_child_rows(swept: Swept) -> None:
    swept.make(hold="unused")
    swept.do(
        "CREATE TABLE hold (tenant TEXT, note INTEGER REFERENCES note, released TIMESTAMP)",
        "CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note)",
        *(f"INSERT INTO note VALUES ({n}, 'a', '2020-01-01')" for n in (1, 2, 3)),
        "INSERT INTO hold VALUES ('a', 1, NULL), ('a', 2, '2021-01-01')",
        "INSERT INTO line SELECT id, id FROM note",
    )
    policy = build("notes", **POLICY, holds=HOLDS, children=[{"table": "line", "column": "note"}])
    (source,), (child,) = policy.sources, policy.children
    assert columns_of(policy, "hold") == {"tenant", "note", "released"}
    with swept.engine.begin() as db:
        keys, rows = ForeignKeys(db), Rows(policy, read_schema(db, policy))
        assert with_sources_here(db, replace(policy, others=(replace(source, age="x", elsewhere=True),))) == policy
        assert keys.cases(policy) == {known_as(db, "hold")}
        assert keys.sharing("note", "id") is None
        assert keeping_cases(keys, policy) == {policy.holds: keys.of("hold")[0]}
        with pytest.raises(ConfigError):
            check_children(keys, replace(policy, children=(Child("line", "id"),)))

        plain = Schema(rows.schema.types if rows.graph.is_postgres else {}, frozenset(), frozenset())
        for schema, free in ((rows.schema, {3}), (plain, {2, 3})):
            note = schema.table("note", columns_of(policy, "note"))
            assert set(db.scalars(sa.select(note.c.id).where(unheld(source, note, schema)), {"1tenant": "a"})) == free

        assert rows.held_by_key
        assert db.scalars(*rows.lock_children(child, [3])).all() == [3]
        db.execute(*rows.remove_children(child, [3]))
    assert swept.notes("line") == [1, 2]


@pytest.mark.slow
def test_earlier_owner_joins_find_the_owners_of_rows(swept: Swept) -> None:
    swept.make()
    swept.do(
        "CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note)",
        "INSERT INTO note VALUES (1, 'acme', '2020-01-01'), (2, 'acme', '2020-01-01')",
        "INSERT INTO line VALUES (7, 1), (8, 2)",
    )
    step = OwnerStep((TableLink("line", ("note",), "note", ("id",)),))
    with swept.app(notes={**POLICY, "holds": False}) as app, swept.engine.connect() as db:
        graph = read_schema(db, app.sweeps.policy("notes"))
        line = graph.table("line")
        note, owns_line = owners(graph, step, line, line.c.id == 8)
        assert db.scalars(sa.select(note.c.id).where(owns_line)).all() == [2]
        is_owned = any_owner(graph, line, [step], lambda owner: owner.c.id == 1)
        assert db.scalars(sa.select(line.c.id).where(is_owned)).all() == [7]
