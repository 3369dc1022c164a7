"""Adoption refuses an original, and accepts its copies."""

import asyncio
import shutil
from contextlib import suppress

import pytest
from tests.support.copies import copy_of, make_original
from tests.support.services.postgres import PostgresServer
from tests.support.swept_support import POLICY, Swept
from tests.support.table_scan import read_tables
from tests.support.waiting import until

from redrive import ConfigError, Conflict, EnvironmentMismatch, Forbidden, NotFound, Redrive
from redrive.domain.actor import Actor, Role
from redrive.testing import Clock

pytestmark = pytest.mark.promise("adoption-refuses-originals")
on_sqlite = pytest.mark.parametrize("url", ["sqlite"], indirect=True)


def create_production(url):
    app = Redrive(url, environment="production", clock=Clock())
    app.init()
    app.handler("job")(lambda context, payload: None)
    app.enqueue("job", delay="1d")
    return app


@pytest.fixture
def production(url):
    with create_production(url) as app:
        yield app


def staging_at(url, production, **options):
    return Redrive(url, environment="staging", clock=production._clock, **options)


def start_worker(app):
    return asyncio.run(app.ledger.register_worker("worker-1", [("job", 1)]))


def refusal(app, **options):
    """Return the ``param`` of the error with which a preview is refused, or None."""
    try:
        app.adopt_ledger("production", **options)
    except Conflict as error:
        return error.param
    return None


@pytest.mark.slow
def test_original_without_running_workers_is_refused_unless_forced(production, url, request):
    production.run(burst=True)
    production.close()
    with staging_at(url, production) as mistaken:
        assert refusal(mistaken) == "force"
        before = read_tables(url)
        with pytest.raises(Conflict):
            mistaken.adopt_ledger("production", reason="mistake")
        assert read_tables(url) == before
        with copy_of(url, request) as copy_url, staging_at(copy_url, production) as staging:
            assert staging.adopt_ledger("production", reason="refresh").state == "done"
        assert mistaken.adopt_ledger("production", reason="a disk snapshot", force=True).counts["deliveries"] == 1


@pytest.mark.slow
def test_copy_is_not_renamed_unless_forced(production, url, request):
    production.run(burst=True)
    production.close()
    with staging_at(url, production) as original:
        assert original.rename_environment("production").state == "preview"
    with copy_of(url, request) as copy_url, staging_at(copy_url, production) as staging:
        with pytest.raises(Conflict) as error:
            staging.rename_environment("production", reason="mistake")
        assert error.value.param == "force"
        assert staging.rename_environment("production", reason="the original is lost", force=True).state == "done"
        assert staging.declare_original().state == "unchanged"


@pytest.mark.parametrize(
    ("method", "options"), [("adopt_ledger", {"force": True}), ("rename_environment", {})], ids=["adopt", "rename"]
)
def test_live_worker_is_refused_at_its_next_heartbeat(production, url, method, options):
    worker = start_worker(production)

    def beat(line):
        production._clock.advance("30s")
        production.ledger.extend_sync(worker, [], 1_000_000)

    with staging_at(url, production) as mistaken, pytest.raises(Conflict) as error:
        getattr(mistaken, method)("production", reason="mistake", progress=beat, **options)
    assert error.value.param == "ledger"
    assert production.operations.search().items[0].disposition == "waiting"
    assert list(production.audit.export()) == []


@on_sqlite
@pytest.mark.parametrize("is_snapshot", [False, True])
def test_heartbeats_delay_an_adoption_only_if_it_is_forced(production, url, request, is_snapshot):
    start_worker(production)
    waits = []

    def wait(line):
        if line.startswith("waiting"):
            waits.append(line)
            production._clock.advance("66s")

    with copy_of(url, request) as copy_url, staging_at(copy_url, production) as staging:
        if is_snapshot:
            make_original(copy_url)
        assert staging.adopt_ledger("production", reason="refresh", progress=wait, force=is_snapshot).state == "done"
        assert len(waits) == is_snapshot
        assert not staging.operations.status().workers


@on_sqlite
def test_moved_file_is_still_the_original(production, url, tmp_path):
    production.run(burst=True)
    production.close()
    shutil.move(tmp_path / "ledger.db", tmp_path / "moved.db")
    assert refusal(staging_at(f"sqlite:///{tmp_path}/moved.db", production)) == "force"


@pytest.mark.full
def test_physical_clone_is_the_original_until_it_is_adopted_by_force():
    with PostgresServer.start(durable=False) as primary, create_production(primary.url()) as production:
        production.run(burst=True)
        production.close()
        with primary.standby() as clone:
            clone.promote()
            with Redrive(clone.url(), environment="production") as failed_over:
                assert failed_over.declare_original().state == "unchanged"
            with staging_at(clone.url(), production) as staging:
                assert refusal(staging) == "force"
                assert staging.adopt_ledger("production", reason="refresh", force=True).counts["deliveries"] == 1
        assert production.operations.search().items[0].disposition == "waiting"


@on_sqlite
def test_names_and_actor_must_fit(production, url, tmp_path):
    before = read_tables(url)
    for method in ("adopt_ledger", "rename_environment"):
        with pytest.raises(Conflict) as same_name:
            getattr(production, method)("production", reason="mistake")
        change = getattr(staging_at(url, production), method)
        with pytest.raises(Conflict) as other_source:
            change("development", reason="mistake")
        assert (same_name.value.param, other_source.value.param) == ("environment", "from_environment")
        for actor in (Actor("ann", Role.OPERATOR), Actor("bob", Role.ADMIN, tenants=frozenset({"acme"}))):
            with pytest.raises(Forbidden):
                change("production", reason="not allowed", actor=actor)
    assert refusal(production, force=True) == "environment"
    assert read_tables(url) == before
    with pytest.raises(NotFound):
        staging_at(f"sqlite:///{tmp_path}/missing.db", production).adopt_ledger("production")


@on_sqlite
def test_unreachable_swept_database_is_refused_before_any_change(production, url):
    before = read_tables(url)
    cleanup = {"notes": {**POLICY, "holds": False, "database": "env:UNSET_DATABASE_URL"}}
    with staging_at(url, production, cleanup=cleanup) as staging, pytest.raises(ConfigError):
        staging.adopt_ledger("production", reason="refresh", force=True)
    assert read_tables(url) == before


@pytest.mark.slow
@pytest.mark.parametrize("state", ["with_jobs", "nothing_to_stop", "only_started"])
def test_copy_that_is_configured_with_productions_swept_database_is_refused(database, tmp_path, request, state):
    swept = Swept.at(database, tmp_path)
    request.addfinalizer(swept.engine.dispose)
    swept.make()
    swept.do("INSERT INTO note VALUES (1, 'acme', '2020-01-01')")
    jobs = {"after_delete": {"handler": "unlink"}} if state == "with_jobs" else {}
    policy = {**POLICY, "holds": False, "archive": "30d", **jobs}
    if state == "only_started":
        with swept.app(notes=policy) as app:
            app.sweeps.run("notes")
    else:
        swept.sweep(notes=policy)
    before = read_tables(database)

    with (
        copy_of(swept.ledger, request) as copy_url,
        Redrive(copy_url, environment="staging", cleanup={"notes": {**policy, "database": database}}) as staging,
    ):

        def is_refused():
            with suppress(Conflict):
                staging.adopt_ledger("development")
                return False
            return True

        until(is_refused)
        with pytest.raises(Conflict):
            staging.adopt_ledger("development", reason="refresh")
    assert read_tables(database) == before


@on_sqlite
@pytest.mark.parametrize("intrusion", [start_worker, lambda app: app.enqueue("job")], ids=["worker", "producer"])
def test_process_that_uses_the_old_name_during_an_adoption_keeps_it_unfinished(production, url, intrusion):
    def intrude(line):
        if line == "stopping sweeps":
            intrusion(production)

    with staging_at(url, production) as staging:
        with pytest.raises(Conflict):
            staging.adopt_ledger("production", reason="refresh", progress=intrude, force=True)
        with pytest.raises(EnvironmentMismatch):
            staging.operations.status()
