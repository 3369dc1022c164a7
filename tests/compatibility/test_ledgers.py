"""The stored ledger of every release and baseline migrates, verifies, deduplicates and finishes its work."""

import re
import sqlite3
from collections.abc import Iterator
from contextlib import closing

import psycopg
import pytest
from packaging.version import Version
from tests.compatibility import evidence, record
from tests.compatibility.upgrades import EARLY_VERSIONS, check, load_ledger, soon_after
from tests.support import stored
from tests.support.services.postgres import PostgresServer

from redrive import Redrive
from redrive.ledger import opening
from redrive.ledger.sqlite import migrate as sqlite_migrate
from redrive.ledger.statements import strip_comments

pytestmark = [
    pytest.mark.slow,
    pytest.mark.critical,
    pytest.mark.real_migrations,
    pytest.mark.promise("deploy-earlier-ledger"),
]
KNOWN_JOBS = {
    "0.1.0": ("invoice", {"amount": 5}, ("order", 1), "acme"),
    "0.2.0": ("welcome", {"name": "Ada"}, "user-7", "default"),
    "0.3.0": ("mail", {"name": "Ada"}, ("user", 7), "gold"),
    "0.3.0+35eea32": ("bill", 1, 1, "finished"),
    "0.5.0": ("total", {"prices": ["9.50", "0.25"]}, "basket", "default"),
    "0.6.0": ("parse", {"path": "a.csv"}, "now", "globex"),
    "0.7.0": ("charge", {"amount": 1}, "renewal", "acme"),
    "0.8.0": ("charge", {"amount": 1}, 1, "acme"),
    "0.9.0": ("charge", {"amount": 1}, 1, "acme"),
    "0.10.0": ("export", {"pages": 3}, "interrupted", "globex"),
    "1.0.0rc1": ("mail", {"address": "nobody"}, "unfixed", "acme"),
}
"""The handler, payload, key and tenant of a stored job."""
KNOWN_JOBS |= {
    "0.3.0+26d8899": KNOWN_JOBS["0.3.0"],
    **dict.fromkeys(("0.4.0", "0.6.0.dev0+1167db8"), KNOWN_JOBS["0.3.0+35eea32"]),
    **dict.fromkeys(("0.8.0.dev0+13a9936", "0.9.0.dev0+fa43953"), KNOWN_JOBS["0.7.0"]),
}
SAMPLE_JOB = ("step", {"name": "invoice"}, "invoice-7", "default")
"""A job of ``sample_ledger.py``, which wrote the later ledgers."""
CATALOGUE = {
    "functions": "SELECT pg_get_functiondef(oid), coalesce(proacl, acldefault('f', proowner))::text FROM pg_proc"
    " WHERE pronamespace = 'redrive'::regnamespace",
    "columns": "SELECT c.relname, rank() OVER (PARTITION BY c.oid ORDER BY a.attnum),"  # a dump closes the gaps
    " a.attname, format_type(a.atttypid, a.atttypmod), a.attnotnull,"
    " a.attidentity, a.attacl::text, pg_get_expr(d.adbin, d.adrelid)"
    " FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid"
    " LEFT JOIN pg_attrdef d ON d.adrelid = c.oid AND d.adnum = a.attnum"
    " WHERE c.relnamespace = 'redrive'::regnamespace AND a.attnum > 0 AND NOT a.attisdropped",
    "indexes": "SELECT indexdef FROM pg_indexes WHERE schemaname = 'redrive'",
    "constraints": "SELECT conrelid::regclass::text, conname, pg_get_constraintdef(oid) FROM pg_constraint"
    " WHERE connamespace = 'redrive'::regnamespace",
    "triggers": "SELECT pg_get_triggerdef(t.oid) FROM pg_trigger t JOIN pg_class c ON c.oid = t.tgrelid"
    " WHERE c.relnamespace = 'redrive'::regnamespace AND NOT tgisinternal",
    "relations": "SELECT relname, relkind::text, reloptions, relacl::text FROM pg_class"
    " WHERE relnamespace = 'redrive'::regnamespace",
    "types": "SELECT typname, typtype::text, typacl::text FROM pg_type WHERE typnamespace = 'redrive'::regnamespace",
}


def catalogue(url: str) -> set[tuple[str, str]]:
    """Return the definition of each object in the schema, without the parentheses that a dump regroups."""
    with psycopg.connect(url) as conn:
        return {
            (kind, re.sub("[()]", "", repr(row))) for kind, query in CATALOGUE.items() for row in conn.execute(query)
        }


@pytest.fixture(scope="module")
def fresh_catalogue(postgres: PostgresServer) -> Iterator[set[tuple[str, str]]]:
    """The catalogue of a ledger that this release has made."""
    name = postgres.create_database()
    opening.create(postgres.url(name), "development")
    yield catalogue(postgres.url(name))
    postgres.drop_database(name)


def sqlite_schema(url: str) -> dict[str, list[str]]:
    """Return the words of each object's definition, without its comments."""
    with closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as conn:
        rows = conn.execute("SELECT name, sql FROM sqlite_schema WHERE sql IS NOT NULL AND name NOT GLOB 'sqlite_*'")
        return {name: strip_comments(text).split() for name, text in rows}


@pytest.fixture(scope="module")
def fresh_sqlite_schema(tmp_path_factory: pytest.TempPathFactory) -> dict[str, list[str]]:
    """The schema of a SQLite ledger that this release has made."""
    url = f"sqlite:///{tmp_path_factory.mktemp('fresh')}/ledger.db"
    opening.create(url, "development")
    return sqlite_schema(url)


def application_objects(url: str) -> set[str]:
    """Return the names of the objects that belong to tables which no migration has ever created."""
    scripts = "".join(migration.text for migration in sqlite_migrate.migrations())
    with closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as conn:
        rows = conn.execute("SELECT name, tbl_name FROM sqlite_schema").fetchall()
    ledger_tables = {"schema_migration", *re.findall(r"(?:TABLE|VIEW|RENAME TO) (?:IF EXISTS )?(\w+)", scripts)}
    return {name for name, table in rows if table not in ledger_tables}


def ledgers(versions: list[str]) -> list[tuple[str, str]]:
    """Pair each version with the databases that it supports."""
    on_postgres = stored.versions("postgresql.sql")
    return [("sqlite", version) for version in versions] + [
        ("postgres", version) for version in versions if version in on_postgres
    ]


def test_every_release_and_baseline_has_stored_its_databases() -> None:
    first_versions = {
        "sqlite.sql": "0.1.0",
        "postgresql.sql": "0.2.0",
        "swept.sqlite.sql": "0.3.0+35eea32",
        "swept.postgresql.sql": "0.3.0+35eea32",
    }
    for file, first in first_versions.items():
        has_file = {version for version in record.commits() if Version(version) >= Version(first)}
        assert has_file <= set(stored.versions(file)), "run: python -m tests.compatibility.record VERSION"


@pytest.mark.promise("identity-across-versions", "postgres-functions")
@pytest.mark.parametrize(("url", "version"), ledgers(stored.versions("sqlite.sql")), indirect=["url"])
@pytest.mark.full_except("sqlite-0.1.0", "postgres-0.2.0", "0.8.0", "postgres-1.0.0rc2.dev0+244cc2f")
def test_ledger_migrates_unchanged_and_still_deduplicates(
    request: pytest.FixtureRequest, url: str, version: str
) -> None:
    stored.load(version, url)
    before = stored.read_json(version, url)
    with Redrive(url, clock=soon_after(before)) as app:
        app.init()
        assert evidence.changes(before, app) == []
        handler, payload, key, tenant = KNOWN_JOBS.get(version, SAMPLE_JOB)
        app.handler(handler)(lambda ctx, payload: None)
        repeat = app.enqueue(handler, payload, key=key, tenant=tenant)
        assert (repeat.created, repeat.id in before) == (False, True)
        assert app.operations.verify().problems == ()
        assert app.audit.verify().ok
    if opening.is_postgres(url):
        assert catalogue(url) == request.getfixturevalue("fresh_catalogue")
    else:
        others = application_objects(url)
        upgraded = {name: words for name, words in sqlite_schema(url).items() if name not in others}
        assert upgraded == request.getfixturevalue("fresh_sqlite_schema")


@pytest.mark.parametrize(("url", "version"), ledgers(EARLY_VERSIONS), indirect=["url"])
@pytest.mark.full_except("sqlite-0.3.0", "postgres-0.3.0")
def test_deliveries_in_every_state_of_an_early_ledger_complete_once(url: str, version: str) -> None:
    stored.load(version, url)
    check(version, url, stored.read_json(version, url))


def test_results_and_pending_keys_of_0_5_0_survive(url: str) -> None:
    stored.load("0.5.0", url)
    calls = []
    with Redrive(url, clock=soon_after(stored.read_json("0.5.0", url))) as app:
        app.init()
        (total,) = (view.id for view in app.operations.search(limit=100).items if view.handler == "total")
        assert app.results.wait(total, 10) == "9.75"
        app.handler("sync")(lambda ctx, payload: calls.append(payload))
        assert not app.enqueue("sync", {"customer": 8}, key=8, if_pending="keep").created
        app.run(burst=True)
        assert app.operations.verify().problems == ()
    assert calls == [{"customer": 8}]


@pytest.mark.full
@pytest.mark.promise("ledger-copy")
@pytest.mark.parametrize("version", EARLY_VERSIONS)
def test_early_ledger_completes_its_work_after_a_copy_to_postgres(request: pytest.FixtureRequest, version: str) -> None:
    url, _, before = load_ledger(version, "copied-to-postgres", request)
    check(version, url, before)
