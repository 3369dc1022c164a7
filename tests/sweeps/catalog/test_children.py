"""A child's own policies delay its parent's deletion until the child expires."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from tests.support.swept_support import Swept
from tests.sweeps.model_tables import CASCADE, FLAG, ID, NOTES, OLD, UNTENANTED, ago, notes, sweep, table

pytestmark = pytest.mark.promise("sweep-keeps-what-is-held")

TOKENS = {**UNTENANTED, "table": "token", "where": "revoked", "holds": FLAG}


def create_tokens(swept: Swept, action: str = CASCADE) -> None:
    """Give each of six expired notes a token. Only that of note 5 is selected and expired; that of 6 is held."""
    notes(swept, "body TEXT", *[None] * 6)
    states = (ago(1), True), (ago(1), False), (None, True), ("1970-01-01", True), (OLD, True), (OLD, False)
    rows = ((number, number, at, revoked, number == 6) for number, (at, revoked) in enumerate(states, 1))
    columns = f"{ID}, note INTEGER REFERENCES note {action}, at TIMESTAMP, revoked BOOLEAN, held BOOLEAN"
    table(swept, "token", columns, *rows, indexes=("note",))


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("upgrade-deletes-no-more")
@pytest.mark.parametrize("action", [{}, {"anonymise": ["revoked"]}, {"soft_delete": "revoked"}])
@pytest.mark.full_except("postgres-action0", "sqlite-action1")
def test_child_blocks_its_parent_until_it_expires_under_a_policy_of_its_own_table(swept: Swept, action: Any) -> None:
    create_tokens(swept)
    with swept.app(notes=NOTES, tokens={**TOKENS, **action}) as app:
        assert any("delete_unexpired" in (finding.hint or "") for finding in app.sweeps.check("notes"))
        assert [(due.eligible, due.held, due.blocked) for due in app.sweeps.plan("notes")] == [(6, 1, 4)]
    preview = sweep(swept, NOTES, tokens={**TOKENS, **action})
    assert preview.counts.blocked_by == {"token": 4}
    assert swept.notes() == swept.notes("token") == [1, 2, 3, 4, 6]


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("upgrade-deletes-no-more")
@pytest.mark.full_except("sqlite")
def test_another_tenants_child_counts_as_held_unless_delete_unexpired_lists_its_table(swept: Swept) -> None:
    notes(swept, "body TEXT", None, None, None)
    rows = (1, 1, "acme", OLD), (2, 2, "globex", OLD), (3, 3, "globex", OLD)
    columns = f"{ID}, note INTEGER REFERENCES note {CASCADE}, tenant TEXT, at TIMESTAMP"
    table(swept, "reply", columns, *rows, indexes=("note",))
    table(swept, "hold", "reply INTEGER", (3,), indexes=("reply",))
    replies = {**NOTES, "table": "reply", "holds": {"table": "hold", "object": "reply"}}
    with swept.app(notes=NOTES, replies=replies) as app:
        assert any("another tenant" in finding.what for finding in app.sweeps.check("notes"))
        app.sweeps.run("notes", datetime.now(UTC) - timedelta(hours=1))
        app.run(burst=True)
    assert swept.notes("reply") == [2, 3]
    sweep(swept, {**NOTES, "delete_unexpired": ["reply"]}, replies=replies)
    assert swept.notes("reply") == [3]


@pytest.mark.full
def test_reference_from_another_tenants_unheld_row_is_reset(swept: Swept) -> None:
    notes(swept, "body TEXT", None)
    columns = f"{ID}, note INTEGER REFERENCES note ON DELETE SET NULL, tenant TEXT, at TIMESTAMP"
    table(swept, "reply", columns, (1, 1, "globex", OLD), indexes=("note",))
    table(swept, "hold", "reply INTEGER", indexes=("reply",))
    sweep(swept, NOTES, replies={**NOTES, "table": "reply", "holds": {"table": "hold", "object": "reply"}})
    assert (swept.notes(), swept.notes("reply")) == ([], [1])


@pytest.mark.full
def test_repost_that_no_other_policy_selects_is_deleted_with_its_post(swept: Swept) -> None:
    notes(swept, "boost_of INTEGER REFERENCES note", None, None)
    swept.do(f"INSERT INTO note VALUES (11, 'zoe', '{ago(1)}', 1), (12, 'zoe', '{ago(1)}', 2)")
    policy = {**NOTES, "children": [{"table": "note", "column": "boost_of"}]}
    with swept.app(notes=policy, pinned={**NOTES, "keep": "30d", "where": "id = 12"}) as app:
        app.sweeps.run("notes")
        app.run(burst=True)
    assert swept.notes() == [2, 12]


@pytest.mark.slow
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


@pytest.mark.slow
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
