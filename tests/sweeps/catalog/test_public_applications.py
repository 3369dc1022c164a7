"""The cleanup rules of three public applications leave the same rows as policies and as hand-written SQL.

Each directory under ``applications`` has a reduced schema with sample rows, the policies, and the rules as SQL.
"""

import tomllib
from pathlib import Path

import psycopg
import pytest
from psycopg import sql

from redrive import Redrive

pytestmark = [pytest.mark.promise("sweep-reads-ages"), pytest.mark.parametrize("url", ["postgres"], indirect=True)]

APPLICATIONS = Path(__file__).parents[1] / "applications"
AGO = (  # half a day from every limit, so that the test's duration does not matter
    "CREATE FUNCTION ago(days integer) RETURNS timestamptz RETURN now() - (days + 0.5) * interval '24 hours'"
)


def contents(connection):
    tables = connection.execute("SELECT tablename FROM pg_tables WHERE schemaname = 'public'").fetchall()
    query = sql.SQL("SELECT source::text FROM {} AS source")
    return {table: set(connection.execute(query.format(sql.Identifier(table)))) for (table,) in tables}


@pytest.mark.full
@pytest.mark.parametrize("application", ["airflow", "mastodon", "supabase"])
def test_cleanup_policies_for_open_source_app_schemas_match_equivalent_sql_deletes(url, application, tmp_path):
    directory = APPLICATIONS / application
    shared = {"tenant": False, "holds": False, "database": url, "timezone": "UTC", "max_share": "100%"}
    policies = {
        name: {"table": name, **shared, **options}
        for name, options in tomllib.loads((directory / "policies.toml").read_text()).items()
    }
    with psycopg.connect(url, autocommit=True, options="-c timezone=UTC") as connection:
        connection.execute(AGO)
        connection.execute((directory / "schema.sql").read_text())
        connection.execute("ANALYZE")
        before = contents(connection)
        with connection.transaction(force_rollback=True):
            connection.execute((directory / "rules.sql").read_text())
            expected = contents(connection)
        for policy in policies.values():
            assert expected[policy["table"]] not in (set(), before[policy["table"]])

        with Redrive(f"sqlite:///{tmp_path}/ledger.db", cleanup=policies) as app:
            app.init()
            app.sweeps.install()
            assert [finding.what for finding in app.sweeps.check() if finding.stops] == []
            for name in policies:
                app.sweeps.run(name)
                app.run(burst=True)
        assert contents(connection) == expected
