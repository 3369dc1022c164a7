"""The usual backup roles and forms of ``pg_dump`` restore every row of a database that uses every feature."""

from collections.abc import Iterator
from fnmatch import fnmatch
from pathlib import Path
from typing import NamedTuple

import pytest
from tests.compatibility.sample_archive import notes_policy
from tests.support import stored
from tests.support.every_feature import POLICIES, create_application_tables, every_feature
from tests.support.managed_database import READ_PUBLIC, ManagedDatabase, managed_database
from tests.support.services.postgres import PostgresServer

from redrive import EnvironmentMismatch, Redrive
from redrive.ledger import opening

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("backups-keep-working")]


class Form(NamedTuple):
    """Options of ``pg_dump``, and those of each run of ``pg_restore``."""

    dump: str = "--format=custom"
    restores: tuple[str, ...] = ("",)
    omitted: str = ""
    """A pattern of the tables and sequences that the dump leaves out."""
    emptied: str = ""


ROLES = ("owner", "read_all_data", "grants", "default_privileges", "group_member", "read_write")
FORMS = {
    "custom": Form(),
    "plain": Form("--format=plain"),
    "inserts": Form("--format=plain --inserts"),
    "parallel": Form("--format=directory --jobs=2", ("--jobs=2",)),
    "single_transaction": Form(restores=("--single-transaction",)),
    "no_owner": Form("--format=custom --no-owner --no-acl", ("--no-owner --no-acl",)),
    "clean": Form(restores=("", "--clean --if-exists --single-transaction")),
    "exclude_table": Form("--format=custom --exclude-table=log*", ("--single-transaction",), omitted="log*"),
    "exclude_table_data": Form("--format=custom --exclude-table-data=log", emptied="log"),
    "exclude_ledger": Form("--format=custom -N redrive", omitted="redrive.*"),
    "only_ledger": Form("--format=custom -n redrive", omitted="[!r]*|redrive_*"),
    "public_and_sweeps": Form("--format=custom -n public -n redrive_cleanup", ("--clean --if-exists",), "redrive.*"),
    "row_security": Form("--format=custom --enable-row-security"),
    "sections": Form(restores=("--section=pre-data", "--section=data", "--section=post-data")),
}


def add_backup_roles(database: ManagedDatabase) -> None:
    database.add_role("grants", READ_PUBLIC)
    defaults = "ALTER DEFAULT PRIVILEGES{} GRANT SELECT ON {} TO {{role}}"
    database.add_role(
        "default_privileges",
        "; ".join([READ_PUBLIC, defaults.format("", "TABLES"), defaults.format(" IN SCHEMA public", "SEQUENCES")]),
    )
    readers = database.add_role("readers", READ_PUBLIC, "NOLOGIN")
    database.add_role("group_member", options=f"LOGIN IN ROLE {readers}")
    database.add_role("read_write", READ_PUBLIC.replace("SELECT", "ALL"))
    since_14 = database.server.value("SELECT to_regrole('pg_read_all_data')::text")
    database.add_role("read_all_data", options=f"LOGIN IN ROLE {since_14 or readers}")


@pytest.fixture(scope="module")
def production(postgres: PostgresServer) -> Iterator[ManagedDatabase]:
    with managed_database(postgres) as database:
        create_application_tables(database.url())
        add_backup_roles(database)
        assert all(map(database.can_dump, ROLES))
        with every_feature(database.url()):
            pass
        yield database


@pytest.fixture
def copy(production: ManagedDatabase) -> Iterator[ManagedDatabase]:
    with production.sibling() as database:
        yield database


def back_up_and_restore(source: ManagedDatabase, role: str, form: Form, copy: ManagedDatabase, folder: Path) -> str:
    """Dump as ``role`` and restore as the owner. Return the errors of the restore."""
    file = folder / "backup"
    dump = source.client("pg_dump", *form.dump.split(), "--no-sync", f"--file={file}", role=role)
    assert (dump.returncode, dump.stderr) == (0, "")
    if "--format=plain" in form.dump:
        return copy.client("psql", "--no-psqlrc", f"--file={file}").stderr
    return "".join(copy.client("pg_restore", *options.split(), file).stderr for options in form.restores)


def expected_contents(source: ManagedDatabase, form: Form) -> dict[str, list[str]]:
    return {
        name: [] if name == form.emptied else rows
        for name, rows in source.contents().items()
        if not any(fnmatch(name, pattern) for pattern in form.omitted.split("|"))
    }


@pytest.mark.full_except(
    "owner-public_and_sweeps",
    "read_all_data-plain",
    "grants-exclude_table",
    "default_privileges-parallel",
    "group_member-row_security",
    "read_write-sections",
)
@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("role", ROLES)
def test_backup_restores_every_row(
    production: ManagedDatabase, copy: ManagedDatabase, tmp_path: Path, role: str, form: str
) -> None:
    assert back_up_and_restore(production, role, FORMS[form], copy, tmp_path) == ""
    assert copy.contents() == expected_contents(production, FORMS[form])


@pytest.mark.full
def test_backup_through_a_row_security_policy_restores_the_archive_of_a_dropped_table(
    postgres: PostgresServer, tmp_path: Path
) -> None:
    with managed_database(postgres) as source, source.sibling() as copy:
        create_application_tables(source.url())
        source.run("ALTER TABLE log ENABLE ROW LEVEL SECURITY")
        source.add_role("backup", READ_PUBLIC + "; CREATE POLICY backup ON log FOR SELECT TO {role} USING (true)")
        with every_feature(source.url()):
            source.run("DROP TABLE log")
        assert back_up_and_restore(source, "backup", FORMS["row_security"], copy, tmp_path) == ""
        assert copy.contents() == source.contents()


@pytest.mark.full
@pytest.mark.real_migrations
@pytest.mark.parametrize("version", ["0.6.0", "0.7.0"])
def test_backups_work_after_an_upgrade_with_archives(postgres: PostgresServer, tmp_path: Path, version: str) -> None:
    with managed_database(postgres) as source:
        stored.load(version, source.url(), "swept")
        opening.create(source.url(), "development")
        add_backup_roles(source)
        for result in opening.run_checks(source.url(), "development"):
            if result.check == "backup role":
                source.run(result.advice.rpartition(": ")[2])
        with Redrive(source.url(), cleanup={"notes": notes_policy(version)}) as app:
            app.init()
            app.sweeps.install()
        for role in ROLES:
            with source.sibling() as copy:
                assert back_up_and_restore(source, role, FORMS["single_transaction"], copy, tmp_path) == ""
                assert copy.contents() == source.contents()


def test_restored_database_verifies_and_restores_its_archives(
    production: ManagedDatabase, copy: ManagedDatabase, tmp_path: Path
) -> None:
    assert back_up_and_restore(production, "grants", FORMS["exclude_table"], copy, tmp_path) == ""
    with Redrive(copy.url(), cleanup={"invoices": POLICIES["invoices"]}) as app:
        (sweep,) = app.sweeps.latest("invoices")
        assert app.sweeps.restore(sweep.id, reason="mistake").restored == 2
        assert app.audit.verify().ok
    assert copy.run("SELECT invoice FROM bookmark ORDER BY id") == [(1,), (2,)]


def test_dump_of_only_the_public_schema_is_named_by_the_check_and_loses_only_the_guards(
    production: ManagedDatabase, copy: ManagedDatabase, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    form = Form("--format=custom -n public", ("--clean --if-exists",), omitted="redrive*")
    assert "redrive_guard_holds" in back_up_and_restore(production, "grants", form, copy, tmp_path)
    assert copy.contents() == expected_contents(production, form)
    copy.run("INSERT INTO hold (tenant, invoice) VALUES ('acme', 2)")

    alternative = "-n redrive_cleanup"
    assert alternative in FORMS["public_and_sweeps"].dump
    assert any(alternative in result.value for result in opening.run_checks(production.url(), "development"))
    with Redrive(copy.url(), cleanup=POLICIES) as app:
        app.init()
        assert alternative in app.sweeps.install_sql()
        app.sweeps.install()
        assert alternative in caplog.text
        assert [finding for finding in app.sweeps.check() if finding.stops] == []


def test_data_only_restore_is_named_by_the_check(
    production: ManagedDatabase, copy: ManagedDatabase, tmp_path: Path
) -> None:
    form = Form(restores=("--schema-only", "--data-only"))
    assert "delivery_state" in back_up_and_restore(production, "owner", form, copy, tmp_path)
    results = opening.run_checks(production.url(), "development")
    assert any("--data-only" in result.value and "--section" in result.value for result in results)


@pytest.mark.parametrize("form", [FORMS["custom"], FORMS["inserts"], Form(restores=("--data-only",))])
def test_dump_that_is_merged_into_another_environments_ledger_must_be_adopted(
    production: ManagedDatabase, copy: ManagedDatabase, tmp_path: Path, form: Form
) -> None:
    with Redrive(copy.url(), environment="staging") as staging:
        staging.init()
    assert back_up_and_restore(production, "owner", form, copy, tmp_path)
    assert copy.run("SELECT count(*) FROM redrive.destination") != [(0,)]

    with Redrive(copy.url(), environment="staging") as staging:
        with pytest.raises(EnvironmentMismatch):
            staging.publish("order.placed", {}, event_id=1)
        staging.adopt_ledger("development", reason="refresh")
        assert not staging.destinations.list()
