"""Which roles get access to the tables that ``init``, ``ledger migrate`` and ``sweep install`` add."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import sqlalchemy as sa
from tests.ledger.postgres.migration_support import patch_migrations, psql
from tests.support import stored
from tests.support.cli_rig import ok
from tests.support.managed_database import READ_PUBLIC, ManagedDatabase, managed_database
from tests.support.services.postgres import PostgresServer
from tests.support.swept_support import HOLDS, POLICY

from redrive import Redrive
from redrive.errors import ConfigError, Conflict
from redrive.ledger import opening
from redrive.ledger.migrate import SchemaMigration
from redrive.ledger.postgres import migrate

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("backups-keep-working")]

ENVIRONMENT = "development"
ALL = migrate.migrations()
NEW_OBJECTS = SchemaMigration(
    ALL[-1].version + 1,
    "new_objects",
    "CREATE TABLE {schema}.extra (id serial PRIMARY KEY);\nCREATE SEQUENCE {schema}.extra_seq;\n",
)
TABLES = """
CREATE TABLE note (id serial PRIMARY KEY, tenant text NOT NULL, at timestamptz NOT NULL);
CREATE TABLE hold (id integer PRIMARY KEY, tenant text, note integer, released timestamptz)"""
ROW_SECURITY = """
ALTER TABLE note ENABLE ROW LEVEL SECURITY;
CREATE POLICY own_tenant ON note USING (tenant = current_setting('app.tenant', true))"""
READ_LEDGER = "GRANT USAGE ON SCHEMA redrive TO {role}; " + READ_PUBLIC.replace("public", "redrive")
WORKER = """
GRANT USAGE ON SCHEMA redrive TO {role};
GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA redrive TO {role};
GRANT USAGE ON ALL SEQUENCES IN SCHEMA redrive TO {role}"""
GRANTEES = """
SELECT DISTINCT grantee::regrole::text FROM (
    SELECT (aclexplode(nspacl)).grantee FROM pg_namespace WHERE nspname LIKE 'redrive%'
    UNION ALL
    SELECT (aclexplode(relacl)).grantee FROM pg_class
    WHERE relnamespace::regnamespace::text LIKE 'redrive%' AND relname <> 'redrive_policy'
) AS grants WHERE grantee <> current_user::regrole"""


@pytest.fixture
def empty(postgres: PostgresServer) -> Iterator[ManagedDatabase]:
    with managed_database(postgres) as database:
        yield database


@pytest.fixture
def shop(empty: ManagedDatabase) -> ManagedDatabase:
    empty.run(TABLES)
    return empty


def application(database: ManagedDatabase, role: str = "owner", **options: object) -> Redrive:
    return Redrive(database.url(role), cleanup={"notes": {**POLICY, "holds": HOLDS, **options}})


def init_and_install(database: ManagedDatabase) -> None:
    with application(database) as app:
        app.init()
        app.sweeps.install()


def run_printed_scripts(database: ManagedDatabase) -> None:
    """Run the ledger's script with psql, and that of sweeps as Alembic's ``op.execute`` does."""
    psql(database.server, database.url(), opening.migration_script(database.url(), ENVIRONMENT))
    engine = sa.create_engine(database.url().replace("postgresql:", "postgresql+psycopg:"), poolclass=sa.NullPool)
    with application(database) as app, engine.begin() as db:
        db.execute(sa.text(app.sweeps.install_sql()))


def grantees(database: ManagedDatabase) -> set[str]:
    """Return the other roles that have a grant on one of redrive's objects. PUBLIC is ``-``."""
    return {name for (name,) in database.run(GRANTEES)}


def backup_warnings(database: ManagedDatabase) -> list[tuple[str, str | None]]:
    results = opening.run_checks(database.url(), ENVIRONMENT)
    return [(result.value, result.advice) for result in results if result.check == "backup role"]


@pytest.mark.real_migrations
@pytest.mark.parametrize("install", [init_and_install, run_printed_scripts])
def test_only_roles_that_can_dump_everything_get_access(
    shop: ManagedDatabase, install: Callable[[ManagedDatabase], None]
) -> None:
    shop.run(ROW_SECURITY)
    every_row = READ_PUBLIC + "; CREATE POLICY {role} ON note FOR SELECT TO {role} USING (true)"
    readers = shop.add_role("readers", every_row, "NOLOGIN")
    shop.add_role("member", options=f"LOGIN IN ROLE {readers}")
    bypassing = shop.add_role("bypassing", READ_PUBLIC, "LOGIN BYPASSRLS")
    shop.add_role("one_tenant", READ_PUBLIC.replace("SELECT", "ALL"))
    shop.add_role("restricted", every_row + "; CREATE POLICY recent ON note AS RESTRICTIVE TO {role} USING (id > 9)")
    shop.add_role("one_table", "GRANT SELECT ON note, note_id_seq TO {role}", "LOGIN BYPASSRLS")
    shop.add_role("no_sequence", "GRANT SELECT ON note, hold TO {role}", "LOGIN BYPASSRLS")
    shop.add_role("stranger")

    install(shop)

    assert grantees(shop) == {readers, bypassing}
    assert shop.can_dump("member", "--enable-row-security")
    assert shop.can_dump("bypassing")
    assert backup_warnings(shop) == []
    writes = (
        "SELECT FROM information_schema.table_privileges WHERE grantee = current_user AND privilege_type <> 'SELECT'"
    )
    assert shop.run(writes, "bypassing") == []
    assert shop.run("SELECT has_function_privilege('redrive_cleanup.redrive_guard_holds()', 'EXECUTE')", "member") == [
        (False,)
    ]
    shop.run("INSERT INTO hold (id) VALUES (1)", "one_tenant")


@pytest.mark.real_migrations
def test_init_and_install_name_the_roles_that_they_grant(shop: ManagedDatabase, tmp_path: Path) -> None:
    role = f'Night\'s: "job" 100% $$ {shop.role("backup")}'
    quoted = '"' + role.replace('"', '""') + '"'
    shop.administer(f"CREATE ROLE {quoted}; {READ_PUBLIC.format(role=quoted)}")
    config = tmp_path / "redrive.toml"
    config.write_text('[cleanup.notes]\ntable = "note"\ntenant = "tenant"\nage = "at"\nkeep = "1d"\nholds = false\n')
    options = ("--ledger", shop.url(), "--config", str(config))
    for command in (("init",), ("sweep", "install")):
        assert quoted in ok(*command, *options).err
        assert quoted not in ok(*command, *options).err
    assert grantees(shop) == {quoted}


@pytest.mark.real_migrations
def test_init_in_an_empty_database_grants_nothing(empty: ManagedDatabase) -> None:
    empty.add_role("stranger")
    empty.add_role("sequence_reader", "CREATE SEQUENCE numbers; GRANT SELECT ON numbers TO {role}")
    opening.create(empty.url(), ENVIRONMENT)
    assert grantees(empty) == set()
    assert backup_warnings(empty) == []


@pytest.mark.real_migrations
def test_init_grants_nothing_for_grants_to_public_and_says_so_first(shop: ManagedDatabase) -> None:
    shop.run(READ_PUBLIC.format(role="PUBLIC"))
    shop.add_role("stranger")
    backup = shop.add_role("backup", READ_PUBLIC)
    messages: list[str] = []
    opening.create(shop.url(), ENVIRONMENT, progress=messages.append)
    assert grantees(shop) == {backup}
    assert "PUBLIC" in messages[0]


@pytest.mark.real_migrations
@pytest.mark.parametrize(("schema", "error"), [("redrive", Conflict), ("redrive_cleanup", ConfigError)])
def test_init_and_install_refuse_if_they_may_not_grant_access_to_their_schema(
    shop: ManagedDatabase, schema: str, error: type[Conflict | ConfigError]
) -> None:
    backup, administrator = shop.add_role("backup", READ_PUBLIC), shop.add_role("administrator")
    shop.administer(f"CREATE SCHEMA {schema} AUTHORIZATION {administrator}")
    shop.run(f"GRANT USAGE, CREATE ON SCHEMA {schema} TO {shop.role('owner')}", "administrator")
    with pytest.raises(error, match=backup) as refusal:
        init_and_install(shop)
    assert shop.run(f"SELECT FROM pg_tables WHERE schemaname = '{schema}'") == []
    shop.run(refusal.value.hint.rpartition("run: ")[2], "administrator")
    init_and_install(shop)
    assert shop.can_dump("backup")


def test_install_refuses_if_the_archives_row_security_would_stop_the_owners_backup(shop: ManagedDatabase) -> None:
    shop.run(ROW_SECURITY)
    shop.add_role("administrator", options=f"LOGIN IN ROLE {shop.role('owner')}")
    with application(shop, "administrator", archive="30d") as app, pytest.raises(ConfigError, match=shop.role("owner")):
        app.sweeps.install()
    assert shop.run("SELECT to_regnamespace('redrive_cleanup')") == [(None,)]
    with application(shop, archive="30d") as app:
        app.sweeps.install()
    assert shop.can_dump("owner")


def test_checks_name_a_role_that_can_dump_everything_else_with_its_grants(shop: ManagedDatabase) -> None:
    init_and_install(shop)
    readers = shop.add_role("readers", READ_PUBLIC, "NOLOGIN")
    shop.add_role("backup", options=f"LOGIN IN ROLE {readers}")
    shop.add_role("one_table", "GRANT SELECT ON note TO {role}")
    init_and_install(shop)  # the role may have been left out on purpose
    assert not shop.can_dump("backup")

    ((message, advice),) = backup_warnings(shop)
    assert readers in message
    with application(shop) as app:
        assert [(found.stops, found.hint) for found in app.sweeps.check() if readers in found.what] == [(False, advice)]
    shop.run(advice.rpartition(": ")[2])
    assert shop.can_dump("backup")
    assert backup_warnings(shop) == []


def test_install_names_a_role_that_dumps_everything_but_the_ledger(
    shop: ManagedDatabase, caplog: pytest.LogCaptureFixture
) -> None:
    opening.create(shop.url(), ENVIRONMENT)
    backup = shop.add_role("backup", READ_PUBLIC)
    init_and_install(shop)
    assert f"redrive_cleanup TO {backup}" in caplog.text
    assert grantees(shop) == set()


@pytest.mark.real_migrations
@pytest.mark.parametrize("method", ["command", "script"])
def test_migration_gives_new_tables_and_sequences_the_grants_that_all_others_have(
    empty: ManagedDatabase, monkeypatch: pytest.MonkeyPatch, method: str
) -> None:
    opening.create(empty.url(), ENVIRONMENT)
    workers = empty.add_role("workers", WORKER + "; REVOKE ALL ON redrive.schema_migration FROM {role}", "NOLOGIN")
    empty.run(f"GRANT SELECT ON redrive.schema_migration TO {workers}")
    empty.add_role("worker", options=f"LOGIN IN ROLE {workers}")
    backup = empty.add_role("backup", READ_LEDGER)
    empty.add_role("analyst", READ_LEDGER + "; REVOKE ALL ON redrive.stored_secret, redrive.event_seq FROM {role}")
    patch_migrations(monkeypatch, *ALL, NEW_OBJECTS)

    if method == "script":
        psql(empty.server, empty.url(), opening.migration_script(empty.url(), ENVIRONMENT))
    else:
        messages: list[str] = []
        opening.create(empty.url(), ENVIRONMENT, progress=messages.append)
        assert any(workers in message and backup in message for message in messages)

    grants = empty.run("""
        SELECT relname, grantee::regrole::text, string_agg(privilege_type, ' ' ORDER BY privilege_type)
        FROM pg_class, aclexplode(relacl) WHERE relname LIKE 'extra%' AND grantee <> relowner GROUP BY 1, 2""")
    assert set(grants) == {
        ("extra", workers, "DELETE INSERT SELECT UPDATE"),
        ("extra", backup, "SELECT"),
        *((sequence, workers, "USAGE") for sequence in ("extra_seq", "extra_id_seq")),
        *((sequence, backup, "SELECT") for sequence in ("extra_seq", "extra_id_seq")),
    }
    assert empty.can_dump("backup")


@pytest.mark.real_migrations
@pytest.mark.full_except("0.6.0")
@pytest.mark.parametrize(("version", "dump"), [("0.3.0", None), ("0.6.0", "empty"), ("0.7.0", "stranded")])
def test_upgrade_leaves_roles_without_default_privileges_complete(
    empty: ManagedDatabase, version: str, dump: str | None
) -> None:
    stored.load(version, empty.url(), dump)
    empty.add_role("worker", WORKER)
    empty.add_role("backup", READ_LEDGER)
    opening.create(empty.url(), ENVIRONMENT)
    assert empty.can_dump("backup")
    states = {result.check: result.state for result in opening.run_checks(empty.url("worker"), ENVIRONMENT)}
    assert (states["privileges"], states["claim"]) == ("ok", "ok")
