"""A migrated PostgreSQL ledger has the same schema as a new one."""

from __future__ import annotations

import re
from collections.abc import Iterator

import psycopg
import pytest
from tests.compatibility.upgrades import HERE
from tests.support.services.postgres import PostgresServer

from redrive.ledger import opening

pytestmark = [pytest.mark.real_migrations, pytest.mark.critical]

CATALOGUE = {
    "functions": "SELECT pg_get_functiondef(oid), proacl::text FROM pg_proc"
    " WHERE pronamespace = 'redrive'::regnamespace",
    "columns": "SELECT c.relname, a.attnum, a.attname, format_type(a.atttypid, a.atttypmod), a.attnotnull,"
    " a.attidentity, a.attacl::text, pg_get_expr(d.adbin, d.adrelid)"
    " FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid"
    " LEFT JOIN pg_attrdef d ON d.adrelid = c.oid AND d.adnum = a.attnum"
    " WHERE c.relnamespace = 'redrive'::regnamespace AND a.attnum > 0",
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


@pytest.mark.slow
@pytest.mark.promise("deploy-earlier-ledger", "postgres-functions")
@pytest.mark.parametrize("version", sorted(path.parent.name for path in HERE.glob("*/postgresql.sql")))
@pytest.mark.full_except("0.5.0")
def test_upgraded_ledger_has_the_same_schema_as_a_new_one(
    version: str, database: str, fresh_catalogue: set[tuple[str, str]]
) -> None:
    with psycopg.connect(database) as connection:
        connection.execute((HERE / version / "postgresql.sql").read_bytes())
    opening.create(database, opening.read_environment(database))
    assert catalogue(database) == fresh_catalogue
