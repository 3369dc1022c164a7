"""The search path is read as PostgreSQL reads it, and a table is the same with or without its schema."""

from typing import Any

import pytest
import sqlalchemy as sa
from tests.support import stored
from tests.support.swept_support import HOLDS, Swept
from tests.sweeps.archive_support import ARCHIVED, add_notes, end_undo_period, run_sweep, upkeep

from redrive.sweeps.catalog.references import SchemaCatalog

pytestmark = pytest.mark.slow

SUPABASE_PATH = r'"\$user", public, extensions'


def set_path(swept: Swept, path: str) -> None:
    swept.do(f"ALTER DATABASE {swept.engine.url.database} SET search_path = {path}")


def named(table: str, hold_table: str) -> dict[str, Any]:
    return {**ARCHIVED, "table": table, "holds": {**HOLDS, "table": hold_table}}


@pytest.fixture
def supabase(swept_managed: Swept) -> Swept:
    """Two expired notes, of which the first is held."""
    swept_managed.make()
    add_notes(swept_managed, 1, 2)
    swept_managed.do("INSERT INTO hold VALUES (1, 'acme', 1, NULL)")
    set_path(swept_managed, SUPABASE_PATH)
    return swept_managed


def test_search_path_is_parsed_as_postgresql_does(swept_postgres: Swept) -> None:
    names = ['"a,b"', '"a""b"', '" a "', '"Upper"', "FOLDÉD", '"x$user"', r'"\$user"', "n" * 70]
    swept_postgres.do(*(f"CREATE SCHEMA {name}" for name in (*names, "postgres")))
    with swept_postgres.engine.begin() as db:
        for path in (",".join(names), " ,\t\n".join(names), '"$user", public', "$USER", '""', ""):
            db.execute(sa.select(sa.func.set_config("search_path", path, True)))
            expected = db.scalar(sa.select(sa.func.current_schemas(False)))
            assert [schema.name for schema in SchemaCatalog(db).search_path] == expected


def test_missing_tenant_schema_after_the_placeholder_is_still_refused(supabase: Swept) -> None:
    set_path(supabase, r'"\$user", acme, public')
    (finding,) = supabase.findings(notes=ARCHIVED)
    assert "acme.note" in finding


def test_hold_table_can_gain_and_lose_its_schema(supabase: Swept) -> None:
    for names in (("public.note", "hold"), ("public.note", "public.hold"), ("note", "hold")):
        assert not supabase.findings(notes=named(*names))
    supabase.sweep(notes=ARCHIVED)
    assert supabase.notes() == [1]
    assert supabase.findings(notes={**ARCHIVED, "holds": False})


def test_hold_table_of_another_schema_is_a_lost_hold(supabase: Swept) -> None:
    assert not supabase.findings(notes=named("public.note", "hold"))
    supabase.do("CREATE SCHEMA other", "CREATE TABLE other.hold (LIKE hold INCLUDING ALL)")
    set_path(supabase, "other, public")
    (hint,) = supabase.findings(notes=named("public.note", "other.hold")).values()
    assert "--forget notes" in str(hint)


def test_archive_of_a_dropped_table_obeys_a_hold_table_that_was_qualified(supabase: Swept) -> None:
    policy = {**ARCHIVED, "holds": [HOLDS, {"where": "id = 0"}]}
    with supabase.app(notes=policy) as app:
        sweep = run_sweep(app)
    assert supabase.findings(notes=named("note", "public.hold")), "the second source is lost"
    supabase.do("INSERT INTO hold VALUES (2, 'acme', 2, NULL)", "DROP TABLE note")
    with supabase.app(notes=named("note", "public.hold")) as app:
        for records in (1, 0):
            end_undo_period(supabase)
            upkeep(app)
            assert app.sweeps.show(sweep).archive.records == records
            supabase.do("DELETE FROM hold")


@pytest.mark.critical
@pytest.mark.parametrize(("case", "schema"), [("plain", ""), ("qualified", "public.")])
def test_policy_that_0_8_0_refused_sweeps_after_the_upgrade(swept_managed: Swept, case: str, schema: str) -> None:
    stored.load("0.8.0", swept_managed.url, f"refused-{case}")
    set_path(swept_managed, SUPABASE_PATH)
    swept_managed.sweep(notes=named(f"{schema}note", f"{schema}hold"))
    assert swept_managed.notes() == [1]
