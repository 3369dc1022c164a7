"""Hosting providers' URLs and settings. Their host names are only parsed: all connections go to private servers."""

from pathlib import Path

import psycopg
import pytest
from psycopg.conninfo import conninfo_to_dict
from tests.support.cli_rig import ok, run
from tests.support.services.postgres import PostgresServer

from redrive import UNIQUE, Redrive
from redrive.domain.policy import JOBS
from redrive.errors import ConfigError, RedriveError
from redrive.ledger import opening
from redrive.ledger.postgres import connect
from redrive.ledger.postgres.connect import PostgresUrl

pytestmark = pytest.mark.promise("postgres-hosted")
SOCKET_DIRECTORY = "/cloudsql/shop:europe-west1:main"
PROVIDER_URLS = {
    "supabase": (
        "postgres://postgres.ref:hunter2@pooler.example:6543/shop?sslmode=require&supa=base-pooler.x",
        {"user": "postgres.ref", "port": "6543", "sslmode": "require"},
    ),
    "prisma": (
        "postgresql://app:hunter2@db.example/shop?pgbouncer=true&connection_limit=1&pool_timeout=20&connect_timeout=15",
        {"connect_timeout": "15"},
    ),
    "neon": (
        "postgresql://app:hunter2@ep-1.example/shop?sslmode=require&channel_binding=require&options=endpoint%3Dep-1",
        {"channel_binding": "require", "options": "endpoint=ep-1"},
    ),
    "heroku": ("postgres://app:hunter2@ec2.example:5432/shop?sslmode=no-verify", {"sslmode": "require"}),
    "rds": (
        "postgresql+psycopg://app:hunter2@rds.example/shop?sslmode=verify-full&sslrootcert=/etc/global-bundle.pem",
        {"sslmode": "verify-full", "sslrootcert": "/etc/global-bundle.pem"},
    ),
    "azure": (
        "postgres://app@server:hunter2@server.example/shop?ssl=true",
        {"user": "app@server", "host": "server.example", "sslmode": "require"},
    ),
    "cloud-sql": (f"postgresql+psycopg2://app:hunter2@/shop?host={SOCKET_DIRECTORY}", {"host": SOCKET_DIRECTORY}),
    "cloud-sql-pg8000": (
        f"postgresql+pg8000://app@shop.iam:hunter2@/shop?unix_sock={SOCKET_DIRECTORY}/.s.PGSQL.5433",
        {"user": "app@shop.iam", "host": SOCKET_DIRECTORY, "port": "5433"},
    ),
    "asyncpg": (
        "postgresql+asyncpg://app:hunter2@db.example/shop?ssl=verify-ca&prepared_statement_cache_size=0",
        {"sslmode": "verify-ca"},
    ),
}


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("provider", PROVIDER_URLS)
def test_provider_url_is_translated_for_libpq(provider: str) -> None:
    url, expected = PROVIDER_URLS[provider]
    opening.check_url(url)
    parsed = PostgresUrl.parse(url)
    assert conninfo_to_dict(parsed.conninfo).items() >= {"dbname": "shop", "password": "hunter2", **expected}.items()
    assert (parsed.pooled, parsed.notify) == (provider == "prisma", provider != "prisma")
    assert "hunter2" not in opening.redact_url(url)


def test_pooled_overrides_pgbouncer() -> None:
    assert not PostgresUrl.parse("postgres://db.example/shop?pooled=off&pgbouncer=true").pooled


@pytest.mark.parametrize(
    ("query", "name"),
    [
        ("sslmode=require&sslaccept=strict", "sslaccept"),
        ("sslmode=require&ssl=false", "ssl"),
        ("pasword=hunter2", "pasword"),
        ("password=first&hunter2", "password"),
    ],
)
def test_refused_parameter_is_named_unless_it_may_be_part_of_a_password(query: str, name: str) -> None:
    with pytest.raises(ConfigError) as refused:
        opening.check_url(f"postgresql://app@db.example/shop?{query}")
    assert repr(name) in str(refused.value)
    assert "hunter2" not in str(refused.value)


@pytest.mark.full
def test_pasted_url_serves_the_ledger_and_sweeps(database: str, monkeypatch: pytest.MonkeyPatch) -> None:
    url = database.replace("postgresql:", "postgresql+asyncpg:") + "?pgbouncer=true&supa=base-pooler.x&ssl=false"
    with psycopg.connect(database) as connection:
        connection.execute("CREATE TABLE note (id int PRIMARY KEY, created_at timestamptz NOT NULL)")
        connection.execute("INSERT INTO note VALUES (1, '2001-01-01')")
    Path("redrive.toml").write_text(
        f'ledger = "{url}"\n[cleanup.notes]\ndatabase = "env:NOTES"\n'
        'table = "note"\nage = "created_at"\nkeep = "1d"\nholds = false\ntenant = false\n'
    )
    ok("init")
    monkeypatch.setenv("NOTES", f"{url}&sslaccept=strict")
    refused = run("sweep", "install", "-o", "json")
    assert (refused.error["code"], refused.error["param"]) == ("config", "database")
    assert "cleanup.notes" in refused.error["message"]
    assert "'sslaccept'" in refused.error["message"]
    monkeypatch.setenv("NOTES", url)
    ok("sweep", "install")
    ok("sweep", "run", "notes")
    ok("worker", "--burst")
    with psycopg.connect(database) as connection:
        assert connection.execute("SELECT id FROM note").fetchall() == []


@pytest.mark.slow
def test_fsync_off_fails_the_check_except_on_neon(database: str) -> None:
    def check() -> tuple[int, str]:
        result = run("check", "--ledger", database, "-o", "json")
        return result.code, next(finding["state"] for finding in result.json["checks"] if finding["check"] == "fsync")

    ok("init", "--ledger", database)
    assert check() == (1, "failed")  # the tests' server runs without fsync
    with psycopg.connect(database, autocommit=True) as connection:
        connection.execute(f"ALTER DATABASE {connection.info.dbname} SET neon.timeline_id = '4b45'".encode())
    assert check() == (0, "warning")


@pytest.mark.slow
def test_pooled_mode_sends_no_statement_that_pins_rds_proxy(database: str, postgres: PostgresServer) -> None:
    url = f"{database}?pooled=on"
    with Redrive(url) as app:
        app.init()
        with psycopg.connect(database, autocommit=True) as connection:
            connection.execute(f"ALTER DATABASE {connection.info.dbname} SET log_statement = 'all'".encode())
        log_start = len(postgres.log())
        app.enqueue("note", key=UNIQUE, lock="account", policy=JOBS, allow_unknown=True)
    ok("worker", "--burst", "--ledger", url)
    ok("status", "--ledger", url)
    statements = postgres.log()[log_start:]
    assert "lock_timeout" in statements
    assert "set_config(" not in statements


@pytest.mark.slow
@pytest.mark.parametrize("has_tables", [False, True])
def test_prismas_schema_parameter_does_not_move_a_new_ledger(database: str, has_tables: bool) -> None:
    with psycopg.connect(database, autocommit=True) as connection:
        if has_tables:
            connection.execute("CREATE TABLE note (id int)")
        with Redrive(f"{database}?schema=public") as app:
            app.init()
            with connection.transaction():
                app.enqueue("mail", {}, key=UNIQUE, allow_unknown=True, policy=JOBS, connection=connection)
        assert connection.execute("SELECT count(*) FROM redrive.delivery").fetchone() == (1,)
        tables = connection.execute("SELECT count(*) FROM pg_tables WHERE schemaname = 'public'")
        assert tables.fetchone() == (int(has_tables),)


@pytest.mark.slow
@pytest.mark.real_migrations
def test_ledger_that_is_already_in_the_public_schema_stays_there(
    database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    url = f"{database}?schema=public"
    with monkeypatch.context() as earlier_release, Redrive(url) as app:
        earlier_release.setattr(connect, "_settle_schema", lambda conn, url: None)
        app.init()
    with Redrive(url) as app, psycopg.connect(database) as connection:
        app.init()
        app.enqueue("mail", {}, key=UNIQUE, allow_unknown=True, policy=JOBS)
        query = "SELECT count(*), to_regnamespace('redrive') FROM public.delivery"
        assert connection.execute(query).fetchone() == (1, None)


@pytest.mark.slow
@pytest.mark.real_migrations
@pytest.mark.parametrize(
    "damage",
    [
        "DROP TABLE redrive.delivery_state CASCADE",
        "DROP TABLE redrive.schema_migration",
        "DELETE FROM redrive.schema_migration WHERE version > 88",
    ],
    ids=["dropped table", "dropped record", "restored over a newer version"],
)
def test_error_of_a_damaged_ledger_recommends_a_restore(database: str, damage: str) -> None:
    with Redrive(database) as app, psycopg.connect(database) as connection:
        app.init()
        connection.execute(damage.encode())
    with Redrive(database) as app, pytest.raises(RedriveError) as refused:
        app.init(), app.enqueue("mail", {}, key=UNIQUE, allow_unknown=True, policy=JOBS)
    assert connect.RESTORE_HINT in str(refused.value.hint)
