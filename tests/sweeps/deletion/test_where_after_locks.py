"""A transaction makes a policy's ``where`` false, and commits while a batch waits for its lock."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import psycopg
import pytest
import sqlalchemy as sa
from tests.support.swept_support import POLICY, Swept
from tests.sweeps.archive_support import add_notes, role_url
from tests.sweeps.open_writers import commit_when_awaited

from redrive import Redrive
from redrive.sweeps.deletion.batch import process_batch
from redrive.sweeps.policies.options import build
from redrive.sweeps.selection.rows import Rows

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("sweep-retests-where")]

SCHEMA = """
ALTER TABLE note ADD body text DEFAULT 'text', ADD deleted_at timestamptz;
CREATE TABLE post (id integer PRIMARY KEY, note integer REFERENCES note ON DELETE {action}, is_public boolean);
CREATE VIEW public_post AS SELECT * FROM post WHERE is_public;
CREATE FUNCTION is_used(integer) RETURNS boolean LANGUAGE plpgsql STABLE
    AS 'BEGIN RETURN EXISTS (SELECT FROM post WHERE note = $1 AND is_public); END';
CREATE OPERATOR @! (RIGHTARG = integer, FUNCTION = is_used);
INSERT INTO post VALUES (1, 1, false)
"""
UNUSED = "NOT EXISTS (SELECT FROM post WHERE post.note = note.id AND is_public)"
NOTES = {**POLICY, "holds": False, "where": UNUSED}
NEW_REFERENCE = "INSERT INTO post VALUES (2, 1, true)"
CHANGED_REFERENCE = "UPDATE post SET is_public = true"
POSTS = {"table": "post", "column": "note"}


def delete_notes(db: sa.Connection, keys: list[str]) -> None:
    db.execute(sa.text("DELETE FROM note WHERE id = ANY(:ids)"), {"ids": list(map(int, keys))})


def divide(_db: sa.Connection, _before: object) -> Iterator[dict[str, str]]:
    yield {"key": "all", "tenant": "acme"}


PATHS: dict[str, dict[str, Any]] = {
    "plain": {},
    "archive": {"archive": "30d"},
    "children": {"children": [POSTS]},
    "set_null": {"children": [{**POSTS, "action": "set_null"}]},
    "function": {"function": delete_notes},
    "divide": {"divide": divide},
}
UPDATES: dict[str, dict[str, Any]] = {
    "anonymise": {"anonymise": ["body"]},
    "soft_delete": {"soft_delete": "deleted_at"},
}
OTHER_READERS: dict[str, dict[str, Any]] = {
    "view": {"where": "id NOT IN (SELECT note FROM public_post)"},
    "sql_function": {"where": "NOT is_used(id)"},
    "age": {"where": None, "age": "(CASE WHEN NOT is_used(id) THEN at END)"},
    "row_hold": {"where": None, "holds": {"where": "is_used(id)"}},
}
OPTIONS = PATHS | UPDATES | OTHER_READERS


def create_posts(swept: Swept, action: str = "SET NULL") -> None:
    swept.make()
    add_notes(swept, 1, 2)
    swept.do(SCHEMA.format(action=action))


@contextmanager
def app_with_grants(swept: Swept, policy: dict[str, Any], *grants: str) -> Iterator[Redrive]:
    """Install a policy as the owner, and yield an application whose role has only ``grants`` on the user's tables."""
    with (
        swept.app(notes=policy),
        role_url(swept, "ALL ON ALL TABLES IN SCHEMA redrive_cleanup", *grants) as url,
        Redrive(swept.ledger, cleanup={"notes": {**policy, "database": url}}) as app,
    ):
        yield app


def race(swept: Swept, options: dict[str, Any], change: str, *grants: str) -> None:
    """Run a batch while ``change`` starts to use note 1, and check that it removes only note 2."""
    policy = {name: value for name, value in (NOTES | options).items() if value is not None}
    application = app_with_grants(swept, policy, *grants) if grants else swept.app(notes=policy)
    with application as app, psycopg.connect(swept.url) as writer:
        app.sweeps.run("notes")
        target = app.cleanup_policies._target("notes")
        rows = target.rows(app.sweeps.policy("notes"))
        writer.execute(change)
        with commit_when_awaited(writer), target.write_transaction(lock_ms=60_000) as db:
            delivery = db.scalar(sa.text("SELECT delivery FROM redrive_partition"))
            process_batch(db, rows, rows.policy, delivery, 1, 10, lambda: 7)
        assert writer.execute("SELECT id FROM note WHERE body = 'text' AND deleted_at IS NULL").fetchall() == [(1,)]
        assert writer.execute("SELECT note FROM public_post").fetchall() == [(1,)]


@pytest.mark.parametrize("path", OPTIONS)
def test_row_that_gains_a_reference_under_its_lock_is_kept(swept_postgres: Swept, path: str) -> None:
    create_posts(swept_postgres)
    race(swept_postgres, OPTIONS[path], NEW_REFERENCE)


@pytest.mark.parametrize(
    ("path", "action"), [*((path, "SET NULL") for path in PATHS if path != "divide"), ("plain", "CASCADE")]
)
def test_row_is_kept_if_the_awaited_lock_is_on_a_referring_row(swept_postgres: Swept, path: str, action: str) -> None:
    create_posts(swept_postgres, action)
    race(swept_postgres, PATHS[path], CHANGED_REFERENCE)


def test_only_sql_that_can_read_other_rows_gives_up_the_single_statement(swept_postgres: Swept) -> None:
    create_posts(swept_postgres)
    own_row = ["body IS NULL", "lower(body) IN ('select', 'table', 'is_used')", "at < now() -- it's old"]
    other_rows = [
        UNUSED,
        "IS_USED(id) IS NULL",
        'public."is_used" (id)',
        "NOT @! id",
        "EXISTS (TABLE post)",
        "true -- it's\n AND is_used(id) AND body > ''",
        "body > $$'$$ AND EXISTS (SELECT FROM post) AND body > ''",
    ]
    with swept_postgres.engine.connect() as db:
        for where in (*own_row, *other_rows):
            graph = Rows.reflect(db, build("notes", **NOTES | {"where": where})).graph
            assert graph.single_statement == (where in own_row), where


DELETE_ONLY = "SELECT, DELETE ON note", "SELECT ON post"


@pytest.mark.parametrize(
    ("path", "change", "action", "grants"),
    [
        pytest.param("plain", NEW_REFERENCE, "SET NULL", (), id="plain-new"),
        pytest.param("plain", CHANGED_REFERENCE, "SET NULL", (), id="plain-changed"),
        pytest.param("archive", CHANGED_REFERENCE, "SET NULL", ("UPDATE ON note",), id="archive"),
        pytest.param("children", CHANGED_REFERENCE, "CASCADE", ("UPDATE ON note", "DELETE ON post"), id="children"),
    ],
)
def test_role_without_update_keeps_a_row_that_comes_into_use(
    swept_postgres: Swept, path: str, change: str, action: str, grants: tuple[str, ...]
) -> None:
    create_posts(swept_postgres, action)
    race(swept_postgres, PATHS[path], change, *DELETE_ONLY, *grants)


def test_check_recommends_the_grants_for_the_locks_without_stopping_sweeps(swept_postgres: Swept) -> None:
    swept = swept_postgres
    create_posts(swept)
    with app_with_grants(swept, NOTES, *DELETE_ONLY) as app:
        app.sweeps.run("notes")
        app.run(burst=True)
        assert swept.notes() == []
        (advice,) = (finding for finding in app.sweeps.check() if "GRANT" in str(finding.hint))
        assert advice.is_consequence
        swept.do(str(advice.hint))
        assert not any("GRANT" in str(finding.hint) for finding in app.sweeps.check())


@pytest.mark.parametrize(
    ("hiding", "archive"),
    [
        ("ALTER TABLE post ENABLE ROW LEVEL SECURITY", {}),
        ("CREATE SCHEMA private; CREATE TABLE private.pin (note_id integer)", {"archive": "30d"}),
    ],
    ids=["row_security", "schema"],
)
def test_where_can_read_tables_that_the_role_sees_only_through_a_view(
    swept_postgres: Swept, hiding: str, archive: dict[str, str]
) -> None:
    swept = swept_postgres
    create_posts(swept)
    pins = "SELECT note_id FROM private.pin" if archive else "SELECT note FROM public_post"
    swept.do(hiding, f"CREATE VIEW pinned AS {pins}")
    policy = {**NOTES, **archive, "where": "id NOT IN (TABLE pinned)"}
    with app_with_grants(swept, policy, "ALL ON note, post", "SELECT ON pinned") as app:
        app.sweeps.run("notes")
        app.run(burst=True)
    assert swept.notes() == []


def test_role_needs_no_access_to_the_schema_of_another_policy(swept_postgres: Swept) -> None:
    swept = swept_postgres
    create_posts(swept, "NO ACTION")
    swept.do("""
        CREATE SCHEMA private;
        CREATE TABLE private.thread (id integer PRIMARY KEY, at timestamptz);
        ALTER TABLE post ADD thread integer REFERENCES private.thread ON DELETE CASCADE""")
    notes = {**POLICY, "holds": False}
    policies = {"notes": notes, "threads": {**notes, "table": "private.thread", "tenant": False, "where": "id > 0"}}
    grants = "ALL ON ALL TABLES IN SCHEMA redrive_cleanup", "ALL ON note", "SELECT ON post"
    with swept.app(**policies), role_url(swept, *grants) as url:
        cleanup = {name: {**policy, "database": url} for name, policy in policies.items()}
        with Redrive(swept.ledger, cleanup=cleanup) as app:
            app.sweeps.run("notes")
            app.run(burst=True)
    assert swept.notes() == [1]
