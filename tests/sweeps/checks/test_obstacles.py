"""``sweep check`` reports the schema properties that would stop a deletion or an update."""

import secrets
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from tests.support.swept_support import POLICY, Swept

from redrive import Redrive

pytestmark = pytest.mark.slow

NOTES = {**POLICY, "holds": False}


def make_notes(swept: Swept, *statements: str) -> None:
    swept.make()
    swept.do("INSERT INTO note VALUES (1, 'a', '2020-01-01'), (2, 'a', '2020-01-01')", *statements)


def blocking_flags(swept: Swept, word: str, **options: Any) -> list[bool]:
    """Return whether each finding that contains a word stops the sweep."""
    with swept.app(notes=NOTES | options) as app:
        return [finding.stops for finding in app.sweeps.check() if word in finding.what]


def fails_rehearsal(swept: Swept, **options: Any) -> bool:
    with swept.app(notes=NOTES | options) as app:
        return any(finding.stops for finding in app.sweeps.rehearse()[0].findings)


@contextmanager
def as_other_role(swept: Swept, policy: dict[str, Any]) -> Iterator[Redrive]:
    """Sweep as a role that may use the tables in ``public``, but does not own them."""
    role = f"sweeper_{secrets.token_hex(4)}"
    swept.do(
        f"CREATE ROLE {role}",
        f"GRANT USAGE ON SCHEMA redrive_cleanup TO {role}",
        f"GRANT ALL ON ALL TABLES IN SCHEMA public, redrive_cleanup TO {role}",
    )
    url = f"{swept.url}{'&' if '?' in swept.url else '?'}options=-c%20role%3D{role}"
    with Redrive(swept.ledger, cleanup={"notes": policy | {"database": url}}) as app:
        yield app
    swept.do(f"DROP OWNED BY {role}", f"DROP ROLE {role}")


@pytest.mark.promise("retention-check")
@pytest.mark.parametrize("action", ["CASCADE", "SET NULL"])
@pytest.mark.full_except("CASCADE")
def test_table_in_a_replication_publication_requires_a_replica_identity(swept_postgres: Swept, action: str) -> None:
    swept = swept_postgres
    make_notes(
        swept,
        f"CREATE TABLE line (note INTEGER REFERENCES note ON DELETE {action})",
        "INSERT INTO line VALUES (1)",
        "CREATE PUBLICATION inserts FOR TABLE line WITH (publish = 'insert')",
    )
    assert swept.findings(notes=NOTES) == {}
    swept.do("CREATE PUBLICATION warehouse FOR TABLE note, line")
    ((error, hint),) = swept.findings(notes=NOTES).items()
    assert "warehouse" in error
    swept.do(str(hint).partition(": ")[2])
    swept.sweep(notes=NOTES)
    assert swept.notes() == []


def test_policy_check_rejects_tables_with_postgres_on_delete_rewrite_rules(swept_postgres: Swept) -> None:
    swept = swept_postgres
    make_notes(swept, "CREATE RULE audit AS ON DELETE TO note DO ALSO INSERT INTO hold (id) VALUES (old.id)")
    assert fails_rehearsal(swept)
    swept.do(
        "DROP RULE audit ON note",
        "CREATE TABLE line (note INTEGER PRIMARY KEY REFERENCES note ON DELETE CASCADE)",
        "CREATE RULE keep_lines AS ON DELETE TO line DO INSTEAD NOTHING",
    )
    assert blocking_flags(swept, "keep_lines") == [True]


@pytest.mark.full_except("sqlite")
def test_policy_check_warns_about_a_trigger_that_can_reject_deletes(swept: Swept) -> None:
    make_notes(swept)
    if swept.engine.name == "sqlite":
        swept.do("CREATE TRIGGER frozen BEFORE DELETE ON note BEGIN SELECT RAISE (ABORT, 'no'); END")
    else:
        swept.do(
            "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'no'; END$$",
            "CREATE TRIGGER frozen BEFORE DELETE ON note FOR EACH ROW EXECUTE FUNCTION refuse()",
        )
    assert blocking_flags(swept, "frozen") == [False]


def test_check_finds_constraints_that_on_delete_set_null_would_violate(swept: Swept) -> None:
    make_notes(
        swept,
        "CREATE TABLE line (note INTEGER REFERENCES note ON DELETE SET NULL, url TEXT, "
        "CHECK (note IS NOT NULL OR url LIKE 'http%%'))",
        "INSERT INTO line VALUES (1, 'none')",
    )
    assert fails_rehearsal(swept)
    swept.do("UPDATE line SET url = 'https://example.com'")
    assert not fails_rehearsal(swept)
    swept.do(
        "DROP TABLE line",
        "CREATE UNIQUE INDEX note_tenant ON note (tenant, id)",
        "CREATE TABLE tag (tenant TEXT NOT NULL, note INTEGER, "
        "FOREIGN KEY (tenant, note) REFERENCES note (tenant, id) ON DELETE SET NULL)",
        "CREATE TABLE pin (note INTEGER NOT NULL REFERENCES note ON DELETE SET DEFAULT)",
    )
    assert sorted(error.split()[0] for error in swept.findings(notes=NOTES)) == ["pin.note", "tag.tenant"]


@pytest.mark.full
def test_foreign_key_may_set_only_its_nullable_columns_to_null(swept_postgres: Swept) -> None:
    make_notes(swept_postgres, "CREATE UNIQUE INDEX ON note (tenant, id)")
    has_column_lists = swept_postgres.engine.dialect.server_version_info >= (15,)
    swept_postgres.do(
        "CREATE TABLE tag (tenant TEXT NOT NULL, note INTEGER, FOREIGN KEY (tenant, note) REFERENCES note (tenant, id) "
        f"ON DELETE SET NULL {'(note)' if has_column_lists else ''})"
    )
    assert bool(swept_postgres.findings(notes=NOTES)) is not has_column_lists


@pytest.mark.full_except("sqlite")
def test_constraints_that_anonymising_violates_are_refused(swept: Swept) -> None:
    make_notes(
        swept,
        "ALTER TABLE note ADD mail TEXT CHECK (length(mail) > 8)",
        "ALTER TABLE note ADD handle TEXT",
        "CREATE UNIQUE INDEX note_handle ON note (tenant, handle)",
    )
    assert fails_rehearsal(swept, anonymise={"mail": "deleted"})
    assert blocking_flags(swept, "unique", anonymise={"handle": "deleted"}) == [True]
    assert blocking_flags(swept, "cannot be NULL", anonymise=["tenant"]) == [True]
    assert swept.findings(notes=NOTES | {"anonymise": {"mail": "x@example.com", "handle": None}}) == {}


@pytest.mark.full_except("sqlite")
def test_nullable_column_is_neither_suggested_nor_accepted_as_a_cleanup_policy_key(swept: Swept) -> None:
    swept.do(
        f"CREATE TABLE note (code TEXT, id INTEGER NOT NULL, tenant TEXT NOT NULL, at {swept.time} NOT NULL)",
        "CREATE UNIQUE INDEX a_code ON note (code)",
        "CREATE UNIQUE INDEX b_id ON note (id)",
    )
    with Redrive(swept.ledger) as app:
        assert tomllib.loads(app.sweeps.suggest("note", database=swept.url))["cleanup"]["note"]["key"] == "id"
    assert blocking_flags(swept, "note.code", key="code") == [True]
    assert swept.findings(notes=NOTES) == {}


@pytest.mark.parametrize("table", ["note", "line"])
@pytest.mark.full_except("note")
def test_policy_check_reports_a_table_with_row_level_security_and_suggests_a_working_fix(
    swept_postgres: Swept, table: str
) -> None:
    swept = swept_postgres
    make_notes(swept, "CREATE TABLE line (note INTEGER PRIMARY KEY REFERENCES note ON DELETE CASCADE)")
    policy = NOTES | {"where": "id > 0"}
    assert swept.findings(notes=policy) == {}
    swept.do(f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY")
    with as_other_role(swept, policy) as app:
        (error,) = [finding for finding in app.sweeps.check() if finding.stops]
        assert (table in error.what, "where" in error.what) == (True, False)
        swept.do(str(error.hint).partition("run: ")[2])
        assert not any(finding.stops for finding in app.sweeps.check())


def test_a_parent_in_an_inaccessible_schema_does_not_stop_the_sweep(swept_postgres: Swept) -> None:
    make_notes(
        swept_postgres,
        "CREATE SCHEMA auth",
        "CREATE TABLE auth.users (id INTEGER PRIMARY KEY)",
        "ALTER TABLE note ADD author INTEGER REFERENCES auth.users",
    )
    assert swept_postgres.findings(notes=NOTES) == {}
    with as_other_role(swept_postgres, NOTES) as app:
        app.sweeps.run("notes")
        app.run(burst=True)
    assert swept_postgres.notes() == []
