"""Projects are swept by organisation, and their media by project."""

from __future__ import annotations

import threading
from datetime import timedelta

import pytest
import sqlalchemy as sa
from tests.cleanup.archive_support import AT, end_undo_period, run_sweep, upkeep
from tests.cleanup.model_tables import CASCADE, ID, NOTES, OLD, table
from tests.support.cli_rig import until
from tests.support.swept_support import Swept

pytestmark = pytest.mark.slow
PROJECTS = {**NOTES, "table": "project", "tenant": "org"}
HOLDS = {"table": "hold", "object": "media"}
MEDIA = {**NOTES, "table": "media", "tenant": "project", "holds": {**HOLDS, "tenant": "project"}}


def create_projects(swept: Swept) -> None:
    table(swept, "project", f"{ID}, org TEXT, at {swept.time}", *((number, "acme", OLD) for number in (1, 2, 3)))
    columns = f"{ID}, project INTEGER REFERENCES project {CASCADE}, at {swept.time}"
    table(swept, "media", columns, *((10 * number, number, OLD) for number in (1, 2, 3)))
    table(swept, "hold", "project INTEGER, media INTEGER")


@pytest.mark.promise("sweep-keeps-what-is-held")
def test_only_real_holds_on_children_keep_a_project_and_its_archive(swept: Swept) -> None:
    create_projects(swept)
    swept.do("INSERT INTO hold VALUES (1, NULL), (2, 20)")
    with swept.app(projects={**PROJECTS, "archive": "30d"}, media=MEDIA) as app:
        view = app.sweeps.show(run_sweep(app, "projects"))
        assert (view.is_whole, view.held, swept.notes("media")) == (True, 2, [10, 20])
        swept.do("INSERT INTO hold VALUES (3, NULL)")
        end_undo_period(swept)
        upkeep(app)
        assert len(list(app.sweeps.export(view.id))) == 2


@pytest.mark.promise("sweep-never-overtakes-a-hold")
def test_batch_of_an_organisation_waits_for_a_concurrent_hold_on_its_project(swept_postgres: Swept) -> None:
    swept = swept_postgres
    create_projects(swept)
    waits = sa.text("SELECT count(*) FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY(pg_blocking_pids(pid))")
    with swept.app(projects=PROJECTS, media=MEDIA) as app:
        app.sweeps.run("projects")
        worker = threading.Thread(target=app.run, kwargs={"until_idle": True})
        with swept.engine.begin() as db:
            db.exec_driver_sql("INSERT INTO hold VALUES (2, NULL)")
            worker.start()
            until(lambda: db.scalar(waits) or not worker.is_alive())
        worker.join()
    assert swept.notes("media") == [20]


@pytest.mark.promise("upgrade-deletes-no-more")
def test_rows_that_earlier_sweeps_kept_need_one_confirmation(swept: Swept, monkeypatch: pytest.MonkeyPatch) -> None:
    create_projects(swept)
    policies = {"projects": PROJECTS, "media": {**MEDIA, "holds": HOLDS}}
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr("redrive.cleanup.catalog.schema.is_other_kind_of_tenant", lambda *_: False)
        with swept.app(**policies) as app:
            assert app.sweeps.show(run_sweep(app, "projects")).held_without_hold == 3
            app.sweeps.run("projects", AT + timedelta(minutes=1))  # unfinished at the upgrade
    with swept.app(**policies) as app:
        views = [app.sweeps.run("projects", AT + timedelta(minutes=minutes)) for minutes in (2, 3)]
        app.run(burst=True)
        assert ([view.awaits_confirmation for view in views], swept.count("project")) == ([True, True], 3)
        app.sweeps.confirm(views[-1].id, reason="no hold exists")
        app.run(burst=True)
        assert (swept.count("project"), app.sweeps.run("projects").awaits_confirmation) == (0, False)


def test_erasing_an_organisation_names_the_archives_of_its_projects(swept: Swept) -> None:
    create_projects(swept)
    with swept.app(projects={**PROJECTS, "archive": "30d"}, media={**MEDIA, "archive": "30d"}) as app:
        for policy in ("media", "projects"):
            run_sweep(app, policy)
        assert app.sweeps.preview_erase("acme").other_tenant_policies == ("media",)
