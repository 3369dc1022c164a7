"""Projects are swept by organisation, and their media by project."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta

import pytest
import sqlalchemy as sa
from tests.support.cli_rig import run
from tests.support.swept_support import HOLDS as NOTE_HOLDS
from tests.support.swept_support import POLICY, Swept
from tests.support.waiting import until
from tests.sweeps.archive_support import AT, end_undo_period, run_sweep, upkeep
from tests.sweeps.model_tables import CASCADE, ID, NOTES, OLD, table

from redrive import Context, Permanent, Redrive
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.errors import Forbidden, InvalidInput, NotFound
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.tables.retention import RetentionRules
from redrive.operations.replays.preview import Selection
from redrive.sweeps.database.archive_tables import OUTBOX, OUTBOX_PAYLOAD
from redrive.testing.clock import Clock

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


@pytest.mark.critical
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


@pytest.mark.critical
@pytest.mark.promise("upgrade-deletes-no-more")
def test_rows_that_earlier_sweeps_kept_need_one_confirmation(swept: Swept, monkeypatch: pytest.MonkeyPatch) -> None:
    create_projects(swept)
    policies = {"projects": PROJECTS, "media": {**MEDIA, "holds": HOLDS}}
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr("redrive.sweeps.catalog.schema.is_other_kind_of_tenant", lambda *_: False)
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
        assert [app.sweeps.erase(name, policies=["media"], reason="closed").erased for name in "123"] == [1, 1, 1]
        assert app.sweeps.erase("acme", reason="closed").erased == 3  # cannot be a project's ID


@contextmanager
def archived_projects(swept: Swept, org_type: str = "INTEGER") -> Iterator[Redrive]:
    """Organisation 7 has project 1, and organisation 8 has projects 7 and 9."""
    table(swept, "org", ID, (7,), (8,))
    table(swept, "project", f"{ID}, org {org_type}, at {swept.time}", (1, 7, OLD), (7, 8, OLD), (9, 8, OLD))
    columns = f"{ID}, project INTEGER REFERENCES project {CASCADE}, at {swept.time}"
    table(swept, "media", columns, (10, 1, OLD), (70, 7, OLD), (90, 9, OLD))
    media = {**NOTES, "table": "media", "tenant": "project", "archive": "30d"}
    with swept.app(projects={**PROJECTS, "archive": "30d"}, media=media) as app:
        for policy in ("media", "projects"):
            run_sweep(app, policy)
        yield app


def archived_counts(app: Redrive) -> list[int]:
    return [app.sweeps.show(app.sweeps.latest(policy)[0].id).archive.records for policy in ("projects", "media")]


@pytest.mark.parametrize("org_type", ["INTEGER REFERENCES org", "TEXT"])
def test_name_of_both_an_organisation_and_a_project_is_erased_only_by_policy(swept: Swept, org_type: str) -> None:
    with archived_projects(swept, org_type) as app:
        remaining = app.erase_tenant("7", reason="closed").remaining
        report = app.sweeps.erase("7", reason="closed")
        assert archived_counts(app) == [3, 3]
        assert [entry.name for entry in remaining if entry.kind == "ambiguous_archive"] == ["media", "projects"]
        assert (report.remaining, report.ambiguous_policies) == (2, ("media", "projects"))
        app.sweeps.erase("1", policies=("media",), reason="closed")
        report = app.sweeps.erase("7", policies=("projects",), reason="closed")
        assert (report.remaining, report.other_tenant_policies) == (0, ("media",))
        app.sweeps.erase("7", reason="repeated")
        assert archived_counts(app) == [2, 2]


def test_erasing_an_organisation_that_left_no_rows_keeps_the_project_with_its_id(swept: Swept) -> None:
    with archived_projects(swept) as app:
        app.erase_tenant("9", reason="closed")
        assert archived_counts(app) == [3, 3]
        for policies, error in (([], InvalidInput), ("media", InvalidInput), (["medium"], NotFound)):
            with pytest.raises(error):
                app.sweeps.erase("9", policies=policies, reason="closed")
        server = AsgiServer(Api(app), "127.0.0.1", 0, only=True)
        try:
            env = {"REDRIVE_LEDGER": server.address, "REDRIVE_TOKEN": app.tokens.create("ada", Role.ADMIN)[0]}
            erase = ("sweep", "erase", "9", "--reason", "closed", "--yes")
            assert [run(*erase, *options, env=env).code for options in ((), ("--policy", "media"))] == [5, 0]
        finally:
            server.close()
        assert archived_counts(app) == [3, 2]


@pytest.mark.parametrize("evidence", ["none", "foreign_key", "references", "tenants"])
def test_tenant_columns_with_different_names_need_a_policy_or_a_reference(swept: Swept, evidence: str) -> None:
    reference = "REFERENCES org" if evidence == "foreign_key" else ""
    options = {"references": ["media.account -> org"], "tenants": {"table": "org", "column": "id"}}
    table(swept, "org", ID, (7,))
    table(swept, "project", f"{ID}, org INTEGER REFERENCES org, at {swept.time}", (1, 7, OLD))
    table(swept, "media", f"{ID}, account INTEGER {reference}, at {swept.time}", (10, 7, OLD))
    media = {**NOTES, "table": "media", "tenant": "account", "archive": "30d"}
    media |= {evidence: options[evidence]} if evidence in options else {}
    with swept.app(projects={**PROJECTS, "archive": "30d"}, media=media) as app:
        for policy in ("media", "projects"):
            run_sweep(app, policy)
        preview, erasure = app.sweeps.preview_erase("7"), app.erase_tenant("7", reason="closed")
        kept = tuple(entry.name for entry in erasure.remaining if entry.kind == "ambiguous_archive")
        assert preview.ambiguous_policies == kept == (("media", "projects") if evidence == "none" else ())
        assert archived_counts(app) == ([1, 1] if kept else [0, 0])
        if kept:
            app.sweeps.erase("7", policies=["projects"], reason="closed")
            assert archived_counts(app) == [0, 1]


def test_tenant_columns_with_one_name_that_refer_to_different_tables_need_a_policy(swept: Swept) -> None:
    policies = {}
    for name, owners in (("project", "org"), ("media", "person")):
        table(swept, owners, ID, (7,))
        table(swept, name, f"{ID}, owner INTEGER REFERENCES {owners}, at {swept.time}", (1, 7, OLD))
        policies[name] = {**NOTES, "table": name, "tenant": "owner", "archive": "30d"}
    with swept.app(**policies) as app:
        for policy in policies:
            run_sweep(app, policy)
        report = app.sweeps.erase("7", reason="closed")
        assert (report.erased, report.ambiguous_policies) == (0, ("media", "project"))
        assert app.sweeps.erase("7", policies=["project"], reason="closed").erased == 1


@contextmanager
def project_files(swept: Swept, clock: Clock, failures: int = 0) -> Iterator[tuple[Redrive, list[tuple[str, str]]]]:
    """Project 7 of organisation 8 has an expired file. Also yield the tenant and path of each job that runs."""
    table(swept, "project", f"{ID}, org INTEGER, at {swept.time}", (1, 7, OLD), (7, 8, OLD))
    columns = f"{ID}, project INTEGER REFERENCES project {CASCADE}, at {swept.time}, path TEXT"
    table(swept, "media", columns, (70, 7, OLD, "secret"))
    job, removed = {"handler": "remove", "columns": ["path"]}, []
    media = {**NOTES, "table": "media", "tenant": "project", "archive": "30d", "after_delete": job}
    swept.ledger = swept.url
    with swept.app(clock, projects=PROJECTS, media=media) as app:

        @app.handler("remove")
        def remove(context: Context, payload: dict[str, str]) -> None:
            removed.append((context.tenant, payload["path"]))
            if len(removed) <= failures:
                raise Permanent

        yield app, removed


@pytest.mark.parametrize("is_reused", [False, True])
@pytest.mark.full_except("sqlite-True", "postgres-False")
def test_token_of_an_organisation_cannot_reach_the_jobs_of_a_project_with_its_id(swept: Swept, is_reused: bool) -> None:
    with project_files(swept, clock := Clock()) as (app, removed):
        sweep = run_sweep(app, "media")
        end_undo_period(swept)
        upkeep(app)
        if is_reused:
            swept.do("INSERT INTO media VALUES (71, 7, '2999-01-01', 'secret')")
        clock.advance("1h")
        app.run(burst=True)
        jobs = app.operations.search(DeliveryFilter()).items
        assert (len(jobs), removed) == ((3, []) if is_reused else (2, [("7", "secret")]))
        server = AsgiServer(Api(app), "127.0.0.1", 0, only=True)
        try:
            with Client(server.address, app.tokens.create("ada", Role.OPERATOR, tenants=["7"])[0]) as client:
                with pytest.raises(Forbidden):
                    client.sweeps.show(sweep)
                assert not client.operations.search(DeliveryFilter(tenant="7")).items
                for job in jobs:
                    by_key = DeliveryFilter(tenant="7", handler=job.handler, key=job.key)
                    assert not client.operations.search(by_key).items
                    with pytest.raises(NotFound):
                        client.operations.show(job.id)
        finally:
            server.close()
        assert app.operations.verify().ok


@pytest.mark.full_except("sqlite")
def test_erasing_an_organisation_does_not_stop_the_sweep_of_a_project_with_its_id(swept: Swept) -> None:
    with project_files(swept, Clock()) as (app, _):
        app.sweeps.run("media", AT)
        remaining = app.erase_tenant("7", reason="closed").remaining
        app.run(burst=True)
        assert not swept.count("media")
        assert [entry.name for entry in remaining if entry.kind == "ambiguous_jobs"] == ["redrive.swept/7"]


@pytest.mark.full_except("sqlite")
def test_pause_of_a_shared_name_stops_partitions_and_enqueued_jobs(swept: Swept) -> None:
    with project_files(swept, clock := Clock()) as (app, removed):
        app.sweeps.run("media", AT)
        for rows in (1, 0):
            app.pause(tenant="7", as_is=True, reason="dispute")
            for _ in range(6):
                clock.advance("1m")
                app.run(burst=True)
            assert (swept.count("media"), removed) == (rows, [])
            assert not [entry for entry in app.insight.health().blockers if entry.severity == "incident"]
            app.resume(tenant="7", reason="settled")
            clock.advance("1m")
            app.run(burst=True)
            end_undo_period(swept)
            upkeep(app)
        assert removed == [("7", "secret")]


def test_job_that_was_relayed_under_the_plain_name_is_not_repeated(swept: Swept) -> None:
    with project_files(swept, Clock()) as (app, removed):
        run_sweep(app, "media")
        app.sweeps.erase("7", policies=["media"], reason="closed")
        with swept.engine.begin() as db:
            ((key, payload),) = db.scalar(sa.select(OUTBOX_PAYLOAD.c.payloads)).items()
        app.enqueue("remove", payload, key=key, tenant="7")
        app.run(burst=True)
        assert (removed, swept.count("redrive_outbox")) == ([("7", "secret")], 0)


@pytest.mark.full_except("sqlite")
def test_health_of_an_organisation_omits_the_overdue_jobs_of_a_project_with_its_id(swept: Swept) -> None:
    with project_files(swept, Clock()) as (app, _):
        run_sweep(app, "media")
        app.sweeps.erase("7", policies=["media"], reason="closed")
        with swept.engine.begin() as db:
            db.execute(sa.update(OUTBOX).values(payloads={"written_at": 1}, due_at=2**62))
        upkeep(app)
        assert [len(app.insight.health(tenant=name).blockers) for name in (None, "7")] == [1, 0]


@pytest.mark.full_except("sqlite")
def test_separate_jobs_can_be_resumed_replayed_and_purged(swept: Swept) -> None:
    with project_files(swept, clock := Clock(), failures=1) as (app, removed):
        sweep = app.sweeps.run("media", AT).id
        app.sweeps.cancel(sweep, reason="not now")
        app.run(burst=True)
        assert swept.count("media")
        for _ in range(2):
            app.sweeps.resume(sweep)
        app.run(burst=True)
        end_undo_period(swept)
        app.run(burst=True)
        clock.advance("1h")
        replay = app.plans.create(Selection(), reason="storage is back", start=True)
        for _ in range(3):
            app.releases._step(replay.id)
            app.run(burst=True)
            clock.advance("1m")
        assert removed == [("7", "secret")] * 2
        assert {job.tenant for job in app.operations.search(DeliveryFilter()).items} == {"redrive.swept/7"}
        assert app.operations.verify().ok
        clock.advance("800d")
        app.operations.purge(RetentionRules.parse({"delivered": "1d", "no_op": "1d", "identity": "400d"}), actor="ada")
        assert not app.operations.search(DeliveryFilter()).items
        assert app.operations.verify().ok
        assert app.sweeps.show(sweep).is_whole


@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_separate_job_runs_in_a_copy_of_the_ledger(swept: Swept, database: str) -> None:
    with project_files(swept, Clock()) as (app, _):
        run_sweep(app, "media")
        end_undo_period(swept)
        upkeep(app)
    result = run("ledger", "copy", "--ledger", swept.ledger, "--to", database, "--ledger-only")
    assert result.code == 0, result
    with Redrive(database) as copy:
        tenants = []
        copy.handler("remove")(lambda context, payload: tenants.append(context.tenant))
        copy.run(burst=True)
        assert (tenants, copy.operations.verify().ok) == (["7"], True)


@pytest.mark.critical
@pytest.mark.promise("sweep-keeps-what-is-held")
@pytest.mark.parametrize("policy", ["notes", "lines"])
def test_hold_follows_its_row_to_another_tenant(swept: Swept, policy: str) -> None:
    swept.make()
    swept.do(
        f"CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note {CASCADE}, tenant VARCHAR(40),"
        f" at {swept.time})",
        "INSERT INTO note VALUES (1, 'acme', '2020-01-01'), (2, 'zenith', '2020-01-01'), (3, 'zenith', '2020-01-01')",
        "INSERT INTO line SELECT id, id, tenant, at FROM note",
        "INSERT INTO hold (id, tenant, note) VALUES (1, 'acme', 1), (2, 'acme', 2)",  # note 2 was acme's
    )
    lines = {**POLICY, "table": "line", "holds": False, "allow_scans": True}
    with swept.app(notes={**POLICY, "holds": NOTE_HOLDS, "allow_scans": True}, lines=lines) as app:
        sweep = app.sweeps.show(run_sweep(app, policy))
        assert (sweep.deleted, sweep.held, sweep.held_without_hold, swept.notes("line")) == (1, 2, 1, [1, 2])
        swept.do("UPDATE hold SET tenant = 'zenith' WHERE note = 2")
        sweep_id = app.sweeps.run(policy, AT + timedelta(minutes=1)).id
        app.run(burst=True)
        assert (app.sweeps.show(sweep_id).held, app.sweeps.show(sweep_id).held_without_hold) == (2, 0)


def test_hold_on_a_key_that_each_tenant_numbers_protects_only_its_tenants_row(swept: Swept) -> None:
    swept.make(note="unused")
    swept.do(
        f"CREATE TABLE note (id INTEGER, tenant VARCHAR(40), at {swept.time}, PRIMARY KEY (tenant, id))",
        "INSERT INTO note VALUES (1, 'acme', '2020-01-01'), (1, 'zenith', '2020-01-01')",
        "INSERT INTO hold (id, tenant, note) VALUES (1, 'acme', 1)",
    )
    notes = {**POLICY, "key": ["tenant", "id"], "holds": NOTE_HOLDS, "allow_scans": True}
    assert swept.sweep(notes=notes) == {"acme": "held", "zenith": "done"}


def test_hold_follows_the_owner_of_a_dropped_tables_archived_row(swept: Swept) -> None:
    swept.make()
    swept.do(
        f"CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note, tenant TEXT, at {swept.time})",
        "INSERT INTO note VALUES (1, 'acme', '2020-01-01'), (2, 'acme', '2020-01-01')",
        "INSERT INTO line SELECT id, id, tenant, at FROM note",
    )
    notes = {**POLICY, "holds": NOTE_HOLDS, "allow_scans": True, "enabled": False}
    tenant = {"via": "note", "column": "tenant"}
    lines = {**POLICY, "table": "line", "tenant": tenant, "holds": False, "allow_scans": True, "archive": "30d"}
    with swept.app(notes=notes, lines=lines) as app:
        sweep = run_sweep(app, "lines")
    swept.do(
        "DROP TABLE line",
        "INSERT INTO note VALUES (3, 'acme', '2020-01-01')",
        "INSERT INTO hold (id, tenant, note) VALUES (1, 'zenith', 1), (2, 'acme', 3)",
        "UPDATE note SET tenant = 'zenith' WHERE id = 1",
    )
    end_undo_period(swept)
    with swept.app(notes=notes) as app:
        upkeep(app)
        archive = app.sweeps.show(sweep).archive
        assert (archive.records, archive.erased) == (1, 1)
