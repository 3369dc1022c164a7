"""Where redrive installs its tables in a swept PostgreSQL database."""

from collections.abc import Iterator
from pathlib import Path

import pytest
import sqlalchemy as sa
from tests.support.swept_support import Swept

from redrive import Redrive
from redrive.errors import ConfigError
from redrive.sweeps.database.ddl import FUNCTIONS
from redrive.sweeps.selection.target import SweptDatabaseError

pytestmark = pytest.mark.slow

HOLDS = {"table": "hold", "object": "note_id", "tenant": "tenant"}
POLICY = {"table": "note", "tenant": "tenant", "age": "at", "keep": "1y", "holds": HOLDS}
TABLES = (
    "redrive_guard",
    "redrive_hold_change",
    "redrive_policy",
    "redrive_partition",
    "redrive_receipt",
    "redrive_sweep",
)
ROLE = "pg_read_all_settings"  # predefined, with no privileges on tables or schemas
APPLICATION = (
    "CREATE TABLE note (id int PRIMARY KEY, tenant text NOT NULL, at timestamptz NOT NULL)",
    "CREATE INDEX ON note (tenant, at, id)",
    "CREATE TABLE hold (note_id int PRIMARY KEY, tenant text)",
    "INSERT INTO note VALUES (1, 'acme', '2020-01-01'), (2, 'acme', '2020-01-01')",
)


@pytest.fixture
def swept(database: str, tmp_path: Path) -> Iterator[Swept]:
    swept_database = Swept.at(database, tmp_path)
    swept_database.do(*APPLICATION)
    yield swept_database
    swept_database.engine.dispose()


def with_option(swept: Swept, name: str, value: str) -> str:
    return f"{swept.url}{'&' if '?' in swept.url else '?'}options=-c%20{name}%3D{value}"


def install(swept: Swept, **options: str) -> set[str]:
    """Install, and return the schemas that contain redrive's tables."""
    with swept.app(notes={**POLICY, **options}), swept.engine.connect() as db:
        return set(db.scalars(sa.text("SELECT schemaname FROM pg_tables WHERE tablename LIKE 'redrive%'")))


def install_in_public(swept: Swept) -> None:
    """Reproduce the layout of earlier releases."""
    install(swept)
    swept.do(
        *(f"ALTER TABLE {table} SET SCHEMA public" for table in TABLES),
        *(f"ALTER FUNCTION {function} SET SCHEMA public" for function in FUNCTIONS),
        *(f"ALTER FUNCTION {function} SET search_path = public" for function in FUNCTIONS),
        "DROP SCHEMA redrive_cleanup",
    )


def assert_holds_and_sweeps_work(swept: Swept, **options: str) -> None:
    swept.do("SET LOCAL search_path = public", "INSERT INTO hold VALUES (1, 'acme')")
    assert swept.sweep(notes={**POLICY, **options}) == {"acme": "done"}
    assert swept.notes() == [1]


def test_new_install_puts_the_cleanup_tables_in_their_own_schema(swept: Swept) -> None:
    assert install(swept) == {"redrive_cleanup"}
    assert_holds_and_sweeps_work(swept)


def test_existing_cleanup_tables_stay_in_their_original_schema(swept: Swept) -> None:
    install_in_public(swept)
    assert install(swept) == {"public"}
    assert_holds_and_sweeps_work(swept)


def test_cleanup_tables_keep_working_after_a_move_to_another_schema(swept: Swept) -> None:
    install_in_public(swept)
    install(swept)
    swept.do("CREATE SCHEMA redrive_cleanup", *(f"ALTER TABLE {table} SET SCHEMA redrive_cleanup" for table in TABLES))
    assert_holds_and_sweeps_work(swept)
    assert install(swept) == {"redrive_cleanup"}


def test_installing_again_repairs_dropped_tables(swept: Swept) -> None:
    install_in_public(swept)
    swept.do(f"DROP TABLE {', '.join(TABLES)}")
    assert install(swept) == {"redrive_cleanup"}
    assert_holds_and_sweeps_work(swept)


def test_applications_in_different_schemas_do_not_share_tables(swept: Swept) -> None:
    install(swept)
    swept.do("CREATE SCHEMA crm", "SET LOCAL search_path = crm", *APPLICATION)
    assert install(swept, database=with_option(swept, "search_path", "crm")) == {
        "redrive_cleanup",
        "redrive_cleanup_crm",
    }


def test_a_role_that_cannot_create_schemas_installs_in_its_current_schema(
    swept: Swept, caplog: pytest.LogCaptureFixture
) -> None:
    swept.do(f"GRANT CREATE ON SCHEMA public TO {ROLE}", f"GRANT ALL ON note, hold TO {ROLE}")
    url = with_option(swept, "role", ROLE)
    assert install(swept, database=url) == {"public"}
    assert "redrive_cleanup" in caplog.text
    assert_holds_and_sweeps_work(swept, database=url)


@pytest.mark.full
def test_a_role_without_access_to_the_schema_is_told_what_to_grant(swept: Swept) -> None:
    install(swept)
    swept.do(f"GRANT CREATE ON SCHEMA public TO {ROLE}", f"GRANT ALL ON note, hold TO {ROLE}")
    swept.do(f"SET LOCAL ROLE {ROLE}", "INSERT INTO hold VALUES (1, 'acme')")  # placing a hold needs no grant
    with Redrive(swept.ledger, cleanup={"notes": {**POLICY, "database": with_option(swept, "role", ROLE)}}) as app:
        with pytest.raises(ConfigError, match="redrive_cleanup"):
            app.sweeps.install()
        (grant,) = [finding.hint for finding in app.sweeps.check() if finding.stops]
        swept.do(str(grant))
        app.sweeps.run("notes")
        app.run(burst=True)
    assert swept.notes() == [1]


def test_a_role_that_may_only_sweep_is_told_to_use_the_installing_role(swept: Swept) -> None:
    install(swept)
    swept.do(
        f"GRANT USAGE ON SCHEMA redrive_cleanup TO {ROLE}",
        f"GRANT SELECT, INSERT, UPDATE ON ALL TABLES IN SCHEMA redrive_cleanup, public TO {ROLE}",
    )
    policy = {**POLICY, "holds": False, "database": with_option(swept, "role", ROLE)}
    with Redrive(swept.ledger, cleanup={"notes": policy}) as app, pytest.raises(SweptDatabaseError) as raised:
        app.sweeps.install(forget=["notes"])
    assert "installing role" in str(raised.value.hint)


@pytest.mark.parametrize("table", ["note", "public.note"])
def test_a_missing_usage_grant_on_the_applications_schema_has_a_hint(swept: Swept, table: str) -> None:
    install(swept)
    swept.do("REVOKE USAGE ON SCHEMA public FROM PUBLIC")
    policy = {**POLICY, "table": table, "database": with_option(swept, "role", ROLE)}
    with Redrive(swept.ledger, cleanup={"notes": policy}) as app:
        assert [finding.hint for finding in app.sweeps.check()] == [f"GRANT USAGE ON SCHEMA public TO {ROLE}"]
