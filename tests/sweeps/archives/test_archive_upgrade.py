"""The archives of 0.7.0 are upgraded whole.

Its database had the notes 1 and 2, each with a line and an upload, and the unused upload 3.
"""

import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support import stored
from tests.support.managed_database import ManagedDatabase
from tests.support.swept_support import POLICY, Swept
from tests.sweeps.archive_support import (
    ARCHIVED,
    contents,
    end_undo_period,
    stored_rows,
    tables_showing,
    upkeep,
)

from redrive import Redrive

pytestmark = [pytest.mark.slow, pytest.mark.critical]
FIRST = "notes:2026-08-01T00:00Z"
UPLOADS = {**POLICY, "table": "upload", "holds": False}
READ_REDRIVE = (
    "GRANT USAGE ON SCHEMA redrive_cleanup TO {role}; GRANT SELECT ON ALL TABLES IN SCHEMA redrive_cleanup TO {role}"
)


@pytest.fixture(params=["sqlite", "postgres"])
def swept(request: pytest.FixtureRequest, tmp_path: Path) -> Any:
    is_postgres = request.param == "postgres"
    swept = request.getfixturevalue("swept_managed") if is_postgres else Swept.at(f"sqlite:///{tmp_path}/db", tmp_path)
    yield swept
    swept.engine.dispose()


def current(swept: Swept, **policies: dict[str, Any]) -> Redrive:
    """Return an application of this release that has not run ``sweep install``."""
    app = Redrive(swept.ledger, cleanup={name: {"database": swept.url, **policy} for name, policy in policies.items()})
    app.init()
    return app


def run_script(swept: Swept, script: str) -> None:
    if swept.engine.name == "sqlite":
        with closing(sqlite3.connect(swept.engine.url.database)) as db:
            db.executescript(f"BEGIN; {script} COMMIT;")
        return
    with swept.engine.begin() as db:
        db.exec_driver_sql("SET LOCAL search_path = ''")
        db.exec_driver_sql(script, execution_options={"no_parameters": True})


@pytest.mark.full_except("sqlite-command", "postgres-script")
@pytest.mark.parametrize("way", ["command", "script"])
def test_upgrade_keeps_every_value_and_reference(swept: Swept, way: str) -> None:
    stored.load("0.7.0", swept.url, "values")
    before, exported = stored.read_json("0.7.0", swept.url, "values").values()
    assert all("id" in row for row in stored_rows(swept))
    with current(swept, notes=ARCHIVED) as app:
        assert any(finding.stops and "sweep install" in finding.hint for finding in app.sweeps.check())
        if way == "script":
            run_script(swept, app.sweeps.install_sql())
            upkeep(app)
        else:
            app.sweeps.install()
        assert ["id" in row for row in stored_rows(swept)] == [False] * 4
        assert (list(app.sweeps.export(FIRST)), app.sweeps.install_sql()) == (exported, "")
        swept.sweep(notes=ARCHIVED, uploads=UPLOADS)
        assert swept.notes("upload") == [1, 2]
        assert app.sweeps.restore(FIRST, reason="mistake").restored == 2
        assert {**contents(swept), "upload": None} == {**before, "upload": None}
        app.sweeps.uninstall(force=True)
    with swept.engine.begin() as db:
        assert {*sa.inspect(db).get_table_names(), *sa.inspect(db).get_view_names()} == set(before)
        assert "redrive_cleanup" not in sa.inspect(db).get_schema_names()


@pytest.mark.full
def test_archive_can_be_uninstalled_without_an_upgrade(swept: Swept) -> None:
    stored.load("0.7.0", swept.url, "held")
    with current(swept, notes=ARCHIVED) as app:
        assert app.sweeps.uninstall(force=True)
        assert app.sweeps.uninstall_sql() == ""


@pytest.mark.full
@pytest.mark.parametrize("swept", ["postgres"], indirect=True)
@pytest.mark.parametrize("source", ["plain", "secured", "dropped"])
def test_upgrade_by_an_administrator_repairs_backups_and_exposes_nothing(
    managed: ManagedDatabase, swept: Swept, source: str
) -> None:
    jobs = {**POLICY, "holds": False, "table": "upload", "after_delete": {"handler": "forget"}}
    stored.load("0.7.0", swept.url, "outbox")  # the notes are archived, and the job of upload 3 is pending
    managed.add_role("outsider", READ_REDRIVE)
    sequences = "GRANT SELECT ON ALL SEQUENCES IN SCHEMA redrive_cleanup TO {role}"
    managed.add_role("backup", f"{READ_REDRIVE}; {sequences}; GRANT SELECT ON ALL TABLES IN SCHEMA public TO {{role}}")
    changes = {"secured": ["ALTER TABLE note ENABLE ROW LEVEL SECURITY"], "dropped": ["DROP TABLE note CASCADE"]}
    swept.do(*changes.get(source, ()))
    assert not managed.can_dump("backup")
    with current(swept, uploads={**jobs, "database": managed.server.url(managed.name)}) as app:
        app.sweeps.install()
    assert managed.can_dump("backup") == (source != "secured")
    dump = managed.client("pg_dump", "--data-only", "--enable-row-security", role="backup").stdout
    assert dump.count("diagnosis") == (0 if source == "secured" else 2)
    assert tables_showing(managed.url("outsider"), "diagnosis") == []
    assert bool(tables_showing(managed.url("backup"), "diagnosis")) == (source != "secured")
    with current(swept, uploads=jobs) as app:
        payloads = []
        app.handler("forget")(lambda context, payload: payloads.append(payload))
        end_undo_period(swept)
        app.run(burst=True)
        assert payloads == [{"id": 3}]
        assert app.sweeps.uninstall(force=True)
