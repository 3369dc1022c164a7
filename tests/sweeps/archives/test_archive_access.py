"""On PostgreSQL, archived rows and job payloads have the readers of their source, also in a restored dump."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import psycopg
import pytest
from tests.support.managed_database import READ_PUBLIC, ManagedDatabase
from tests.support.swept_support import POLICY, Swept
from tests.sweeps.archive_support import (
    ARCHIVED,
    add_lines,
    add_notes,
    contents,
    end_undo_period,
    run_sweep,
    tables_showing,
    upkeep,
)

from redrive import Redrive
from redrive.errors import ConfigError

pytestmark = [pytest.mark.slow, pytest.mark.promise("sweep-archive-privacy")]
WITH_JOBS = {**ARCHIVED, "after_delete": {"handler": "forget", "columns": ["body"]}}
USE_SCHEMA = "GRANT USAGE ON SCHEMA redrive_cleanup TO {role}"
READ_REDRIVE = (
    f"{USE_SCHEMA}; GRANT SELECT ON ALL TABLES IN SCHEMA redrive_cleanup TO {{role}};"
    " GRANT SELECT ON ALL SEQUENCES IN SCHEMA redrive_cleanup TO {role}"
)
READ_ALL = f"{READ_PUBLIC}; {READ_REDRIVE}"
SECURE = "ALTER TABLE note ENABLE ROW LEVEL SECURITY"


@pytest.fixture
def swept(swept_managed: Swept) -> Swept:
    swept_managed.make()
    add_notes(swept_managed, 1)
    swept_managed.do("ALTER TABLE note ADD body text DEFAULT 'diagnosis'")
    return swept_managed


@pytest.fixture
def app(swept: Swept) -> Iterator[Redrive]:
    with swept.app(notes=WITH_JOBS) as app:
        yield app


def add_all_data_reader(managed: ManagedDatabase, name: str) -> str:
    """Add a member of ``pg_read_all_data``, or a role with the same grants before PostgreSQL 14."""
    if managed.server.value("SELECT to_regrole('pg_read_all_data')::text"):
        return managed.add_role(name, options="LOGIN IN ROLE pg_read_all_data")
    return managed.add_role(name, READ_ALL)


def readers(managed: ManagedDatabase, *roles: str) -> list[str]:
    return [role for role in roles if tables_showing(managed.url(role), "diagnosis")]


def dumped_copies(managed: ManagedDatabase, role: str, *options: str) -> int | None:
    """Return the number of archived rows and payloads in a role's dump, or None if the dump fails."""
    dump = managed.client("pg_dump", "--data-only", *options, role=role)
    return None if dump.returncode else dump.stdout.count("diagnosis")


@pytest.mark.parametrize("stored_as", ["rows", pytest.param("payloads", marks=pytest.mark.full)])
def test_readers_follow_the_grants_and_row_security_of_the_source(
    managed: ManagedDatabase, swept: Swept, app: Redrive, stored_as: str
) -> None:
    sweep = run_sweep(app)
    if stored_as == "payloads":
        end_undo_period(swept)
        upkeep(app)
        assert app.sweeps.show(sweep).archive.pending_jobs == 1
    views = f"{USE_SCHEMA}; GRANT SELECT ON redrive_cleanup.redrive_archive_row, redrive_cleanup.redrive_outbox_payload"
    add_all_data_reader(managed, "everything")
    backup = managed.add_role("backup", READ_ALL)
    analyst = managed.add_role("analyst", views + " TO {role}; GRANT SELECT ON note TO {role}")
    managed.add_role("columns", READ_REDRIVE + "; GRANT SELECT (id, tenant, at, body) ON note TO {role}")
    managed.add_role("without_column", READ_REDRIVE + "; GRANT SELECT (id, tenant, at) ON note TO {role}")
    managed.add_role("other_worker", USE_SCHEMA + "; GRANT ALL ON ALL TABLES IN SCHEMA redrive_cleanup TO {role}")
    roles = "everything", "backup", "analyst", "columns", "without_column", "other_worker"
    upkeep(app)
    assert readers(managed, *roles) == ["everything", "backup", "analyst", "columns"]

    swept.do(f"REVOKE SELECT ON note FROM {backup}, {analyst}")
    assert readers(managed, "analyst") == []
    upkeep(app)
    assert readers(managed, *roles) == ["everything", "columns"]

    swept.do(f"GRANT SELECT ON note TO {backup}", SECURE)
    assert readers(managed, "columns") == []
    upkeep(app)
    assert readers(managed, *roles) == []

    swept.do("ALTER TABLE note DISABLE ROW LEVEL SECURITY")
    app.sweeps.install()
    assert [dumped_copies(managed, role) for role in ("everything", "backup")] == [1, 1]

    swept.do("DROP TABLE note", "CREATE TABLE note (id int)", "GRANT SELECT ON note TO PUBLIC")
    upkeep(app)
    assert readers(managed, *roles[:-1]) == ["everything", "backup"]
    assert [dumped_copies(managed, "backup", *form) for form in ((), ("--enable-row-security",))] == [1, 1]


def test_default_privileges_do_not_expose_the_archive(managed: ManagedDatabase, swept: Swept) -> None:
    defaults = "ALTER DEFAULT PRIVILEGES GRANT {} TO {{role}}"
    grants = "; ".join(map(defaults.format, ("SELECT ON TABLES", "SELECT ON SEQUENCES", "USAGE ON SCHEMAS")))
    group = managed.add_role("analysts", grants, "NOLOGIN")
    managed.add_role("analyst", options=f"LOGIN IN ROLE {group}")
    managed.add_role("backup", READ_PUBLIC, f"LOGIN IN ROLE {group}")
    swept.do("ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC")
    swept.sweep(notes=ARCHIVED)
    assert readers(managed, "analyst", "backup") == ["backup"]
    assert tables_showing(managed.url("backup"), "diagnosis") == ["redrive_archive_row", "redrive_archive_row_data"]
    assert dumped_copies(managed, "backup") == 1


@pytest.mark.full
def test_grant_that_the_owner_cannot_revoke_does_not_expose_the_archive(managed: ManagedDatabase, app: Redrive) -> None:
    run_sweep(app)
    managed.add_role("admin", READ_ALL.replace("TO {role}", "TO {role} WITH GRANT OPTION"))
    analyst = managed.add_role("analyst", USE_SCHEMA)
    managed.run(f"GRANT SELECT (cells) ON redrive_cleanup.redrive_archive_row_data TO {analyst}", "admin")
    for _ in range(2):
        upkeep(app)
        with suppress(psycopg.errors.InsufficientPrivilege):
            assert managed.run("SELECT cells FROM redrive_cleanup.redrive_archive_row_data", "analyst") == []


@pytest.mark.critical
@pytest.mark.full_except("dropped")
@pytest.mark.parametrize("source", ["live", "dropped"])
def test_dump_with_row_security_is_complete_or_fails(
    managed: ManagedDatabase, swept: Swept, app: Redrive, source: str
) -> None:
    backup, tenant = managed.add_role("backup", READ_ALL), managed.add_role("tenant", READ_ALL)
    swept.do(
        SECURE,
        f"CREATE POLICY backup ON note FOR SELECT TO {backup} USING (true)",
        "CREATE POLICY isolation ON note USING (tenant = 'acme')",
    )
    run_sweep(app)
    warnings = [finding.what for finding in app.sweeps.check() if "pg_dump" in finding.what]
    assert [(tenant in warning, backup in warning) for warning in warnings] == [(True, False)]
    if source == "dropped":
        swept.do("DROP TABLE note")
    for _ in ("rows", "payloads"):
        assert [dumped_copies(managed, role, "--enable-row-security") for role in ("backup", "tenant")] == [1, None]
        assert readers(managed, "tenant") == []
        end_undo_period(swept)
        upkeep(app)
    assert swept.count("redrive_outbox_payload") == 1


@pytest.mark.full
def test_new_child_with_row_security_is_archived_only_after_an_installation(
    managed: ManagedDatabase, swept: Swept, app: Redrive
) -> None:
    add_all_data_reader(managed, "everything")
    add_lines(swept, 1, columns=", text text DEFAULT 'confidential'")
    swept.do("ALTER TABLE line ENABLE ROW LEVEL SECURITY")
    with pytest.raises(ConfigError, match="line") as refusal:
        run_sweep(app)
    assert "sweep install" in refusal.value.hint
    app.sweeps.install()
    run_sweep(app)
    assert tables_showing(managed.url("everything"), "confidential") == []
    assert dumped_copies(managed, "everything", "--enable-row-security") == 1


@pytest.mark.full
def test_worker_needs_no_ownership_and_no_grant_on_the_storage(
    managed: ManagedDatabase, swept: Swept, app: Redrive
) -> None:
    names = "sweep, partition, receipt, hold_change, archive, archive_part, archive_row, outbox, outbox_payload"
    tables = ", ".join(f"redrive_cleanup.redrive_{name}" for name in names.split(", "))
    grants = f"{USE_SCHEMA}; GRANT SELECT, INSERT, UPDATE, DELETE ON note, hold, {tables} TO {{role}}"
    worker, payloads = managed.add_role("worker", grants), []
    add_lines(swept, 1)
    swept.do(f"GRANT SELECT, UPDATE, DELETE ON line TO {worker}")
    with Redrive(swept.ledger, cleanup={"notes": {**WITH_JOBS, "database": managed.url("worker")}}) as restricted:
        restricted.handler("forget")(lambda context, payload: payloads.append(payload))
        sweep = run_sweep(restricted)
        swept.do(f"REVOKE SELECT ON line FROM {worker}")
        with pytest.raises(ConfigError, match="line"):
            list(restricted.sweeps.export(sweep))
        swept.do(f"GRANT SELECT ON line TO {worker}")
        end_undo_period(swept)
        restricted.run(burst=True)
    assert (payloads, swept.count("redrive_archive_row")) == ([{"body": "diagnosis"}], 0)


@pytest.mark.critical
@pytest.mark.full_except("secured")
@pytest.mark.parametrize("log", ["plain", "secured"])
def test_dump_without_a_swept_table_restores_with_every_archive_and_its_readers(
    managed: ManagedDatabase, swept: Swept, tmp_path: Path, log: str
) -> None:
    swept.do(
        "CREATE TABLE log (id int PRIMARY KEY, tenant text, at timestamptz, body text)",
        "INSERT INTO log VALUES (1, 'acme', '2020-01-01', 'confidential')",
        *["ALTER TABLE log ENABLE ROW LEVEL SECURITY"] * (log == "secured"),
    )
    before, dump = contents(swept), tmp_path / "dump"
    with swept.app(notes=ARCHIVED, logs={**POLICY, "table": "log", "holds": False, "archive": "30d"}) as app:
        sweep, _ = run_sweep(app), run_sweep(app, "logs")
        managed.add_role("analyst", READ_REDRIVE + "; GRANT SELECT ON note TO {role}")
        managed.add_role("outsider", READ_REDRIVE)
        add_all_data_reader(managed, "everything")
        upkeep(app)
    options = "--format=custom", "--exclude-table=log"
    assert managed.client("pg_dump", *options, f"--file={dump}").stderr == ""
    with managed.sibling() as copy:
        assert copy.client("pg_restore", "--single-transaction", dump).stderr == ""
        restored = Swept.at(copy.url(), tmp_path)
        for _ in ("before the installation", "after it"):
            roles = "analyst", "outsider", "everything"
            assert readers(copy, *roles) == ["analyst", "everything"]
            log_readers = [role for role in roles if tables_showing(copy.url(role), "confidential")]
            assert log_readers == ["everything"] * (log == "plain")
            with restored.app(notes=ARCHIVED):
                assert restored.count("redrive_archive_row") == 2
        with restored.app(notes=ARCHIVED) as app:
            assert app.sweeps.restore(sweep, reason="mistake").restored == 1
        assert contents(restored)["note"] == before["note"]
        restored.engine.dispose()


@pytest.mark.full
def test_readers_follow_a_renamed_table_and_not_its_replacement(
    managed: ManagedDatabase, swept: Swept, app: Redrive, tmp_path: Path
) -> None:
    run_sweep(app)
    managed.add_role("analyst", READ_REDRIVE + "; GRANT SELECT ON note TO {role}")
    outsider = managed.add_role("outsider", READ_REDRIVE)
    swept.do("ALTER TABLE note RENAME TO memo", "CREATE TABLE note (LIKE memo)", f"GRANT SELECT ON note TO {outsider}")
    upkeep(app)
    assert readers(managed, "analyst", "outsider") == ["analyst"]
    assert managed.client("pg_dump", "--format=custom", f"--file={tmp_path}/dump").stderr == ""
    with managed.sibling() as copy:
        assert copy.client("pg_restore", "--single-transaction", tmp_path / "dump").stderr == ""
        assert readers(copy, "analyst", "outsider") == ["analyst"]
