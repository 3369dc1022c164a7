"""A child's own policies delay its parent's deletion only until the child expires."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from tests.contract.swept_support import Swept
from tests.contract.test_cleanup_model import CASCADE, FLAG, ID, NOTES, OLD, UNTENANTED, ago, notes, sweep, table

pytestmark = pytest.mark.promise("sweep-keeps-what-is-held")

TOKENS = {**UNTENANTED, "table": "token", "where": "revoked", "holds": FLAG}


def create_tokens(swept: Swept, action: str = CASCADE) -> None:
    """Give each of six expired notes a token. Only that of note 1 is selected and unexpired; that of 6 is held."""
    notes(swept, "body TEXT", *[None] * 6)
    states = (ago(1), True), (ago(1), False), (None, True), ("1970-01-01", True), (OLD, True), (OLD, False)
    rows = ((number, number, at, revoked, number == 6) for number, (at, revoked) in enumerate(states, 1))
    columns = f"{ID}, note INTEGER REFERENCES note {action}, at TIMESTAMP, revoked BOOLEAN, held BOOLEAN"
    table(swept, "token", columns, *rows, indexes=("note",))


@pytest.mark.parametrize(
    ("action", "kept"), [({}, [1, 6]), ({"anonymise": ["revoked"]}, [6]), ({"soft_delete": "revoked"}, [6])]
)
@pytest.mark.full_except("postgres-action0-kept0", "sqlite-action1-kept1")
def test_unexpired_child_row_prevents_deleting_its_parent_only_if_the_child_tables_policy_hard_deletes(
    swept: Swept, action: Any, kept: list[int]
) -> None:
    create_tokens(swept)
    sweep(swept, NOTES, tokens={**TOKENS, **action})
    assert (swept.notes(), swept.notes("token")) == (kept, kept)


@pytest.mark.parametrize("declared", [False, True])
@pytest.mark.full_except("sqlite-False")
def test_delete_unexpired_option_removes_children_unless_they_are_under_legal_hold(
    swept: Swept, declared: bool
) -> None:
    create_tokens(swept, "" if declared else CASCADE)
    policy = {**NOTES, "children": [{"table": "token", "column": "note"}] if declared else []}
    (problem,) = swept.findings(notes={**policy, "delete_unexpired": ["tokens"]})
    assert "tokens" in problem
    with swept.app(notes=policy, tokens=TOKENS) as app:
        app.sweeps.run("notes", datetime.now(UTC) - timedelta(hours=1))
        assert list(app.sweeps.impact("notes").blocked_by) == ["token"]
    policy["delete_unexpired"] = ["token"]
    with swept.app(notes=policy, tokens=TOKENS) as app:
        app.run(burst=True)
    assert 1 in swept.notes(), "the option does not apply to a sweep that began without it"
    sweep(swept, policy, tokens=TOKENS)
    assert (swept.notes(), swept.notes("token")) == ([6], [6])


@pytest.mark.parametrize("action", ["CASCADE", "NO ACTION"])
@pytest.mark.full_except("sqlite-CASCADE", "postgres-CASCADE")
def test_post_is_deleted_with_its_reposts_unless_one_is_under_legal_hold(swept: Swept, action: str) -> None:
    posts = [(number, "acme", OLD, None) for number in (1, 2, 3, 4, 5)]
    boosts = [(10 + number, "zoe", ago(1), number) for number in (1, 2, 3, 4, 5)]
    extra_boosts = [(21, "acme", OLD, 1), (25, "zoe", ago(1), 15), (30, "acme", OLD, 30), (34, "acme", OLD, 4)]
    columns = f"{ID}, tenant TEXT, at TIMESTAMP, boost_of INTEGER REFERENCES note ON DELETE {action}"
    table(swept, "note", columns, *posts, *boosts, *extra_boosts, indexes=("tenant, at", "boost_of"))
    table(swept, "hold", "note INTEGER", (13,), indexes=("note",))
    holds = [{"where": "note.id IN (4, 12)"}, {"table": "hold", "object": "note"}]
    with swept.app(notes={**NOTES, "holds": holds, "children": [{"table": "note", "column": "boost_of"}]}) as app:
        assert [(count.table, count.affected) for count in app.sweeps.impact("notes").tables] == [("note", 4)]
        sweep_id = app.sweeps.run("notes").id
        app.run(burst=True)
        view = app.sweeps.show(sweep_id)
    assert swept.notes() == [2, 3, 4, 5, 12, 13, 14, 15, 25, 34]
    assert (view.deleted + view.children, view.held, view.open) == (4, 4, 0)
