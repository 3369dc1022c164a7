"""A ledger knows where it lives, and a copy does nothing until it is adopted or declared the original."""

import asyncio
import shutil
import sqlite3
import subprocess
from contextlib import closing

import pytest
from tests.support import stored
from tests.support.cli_rig import ok, run
from tests.support.copies import copy_of
from tests.support.engine_support import Receiver, loopback_policy
from tests.support.source_rig import Source
from tests.support.swept_support import POLICY, Swept
from tests.support.table_scan import read_tables
from tests.support.waiting import DEADLINE_S, until

from redrive import Conflict, DestinationSettings, LedgerCopied, Redrive
from redrive.alerts.checks import send_test_notice
from redrive.ledger import opening
from redrive.ledger.tables.ledger_id import read_ledger_id
from redrive.ledger.tables.retention import RetentionRules
from redrive.ledger.transfer.copy import copy_ledger
from redrive.runtime.dedicated_relay import relay
from redrive.runtime.internals import AppInternals

pytestmark = pytest.mark.promise("copies-do-nothing")


class Shop(Redrive):
    """An application without settings, whose job records its calls."""

    def __init__(self, url, **options):
        super().__init__(url, **options)
        self.charges = []
        self.handler("charge")(lambda context, payload: self.charges.append(payload))

    @property
    def ledger_id(self):
        return self.ledger.read_sync(read_ledger_id)


def create_ledger(url):
    with Shop(url) as app:
        app.init()
        app.enqueue("charge", 1)
    return url


def is_refused(url):
    """Return whether a worker refuses the ledger. Otherwise, it must run the waiting job."""
    with Shop(url) as app:
        try:
            app.run(burst=True)
        except LedgerCopied:
            assert app.charges == []
            return True
        assert app.charges == [1]
        return False


def run_tool(server, program, *arguments):
    subprocess.run([server.bin / program, *arguments], check=True, timeout=DEADLINE_S)


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "data/ledger.db"
    path.parent.mkdir()
    create_ledger(f"sqlite:///{path}")
    return path


@pytest.mark.slow
def test_copy_runs_its_work_only_once_it_is_declared_the_original(url, request):
    with copy_of(create_ledger(url), request) as copy_url, Shop(copy_url) as copy:
        before, ledger_id = read_tables(copy_url), copy.ledger_id
        assert is_refused(copy_url)
        assert copy.declare_original().counts["deliveries"] == 1
        assert read_tables(copy_url) == before
        checks = {result.check: result.state for result in opening.run_checks(copy_url, "development")}
        assert checks["location"] == "failed"
        assert copy.insight.health().blockers[0].code == "ledger_copied"

        assert copy.declare_original(reason="restored").state == "done"
        assert copy.declare_original(reason="again").state == "unchanged"
        assert [entry.action for entry in copy.audit.export()] == ["ledger.declared_original"]
        assert copy.ledger_id == ledger_id
        assert not is_refused(copy_url)
    assert not is_refused(url)


@pytest.mark.slow
def test_copy_is_adopted_without_an_environment_of_its_own(url, request):
    with copy_of(create_ledger(url), request) as copy_url, Shop(copy_url) as copy, Shop(url) as original:
        assert copy.adopt_ledger(reason="a local copy").counts["deliveries"] == 1
        copy.enqueue("charge", 2)
        copy.run(burst=True)
        assert copy.charges == [2]
        assert copy.ledger_id != original.ledger_id
        with pytest.raises(Conflict):
            original.adopt_ledger(reason="mistake", force=True)


@pytest.mark.slow
def test_operator_cannot_send_or_delete_from_a_copy(tmp_path, request):
    swept = Swept.at(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    request.addfinalizer(swept.engine.dispose)
    swept.make()
    swept.do("INSERT INTO note VALUES (1, 'acme', '2020-01-01')")
    policy = {**POLICY, "holds": False, "archive": "30d"}
    swept.sweep(notes=policy)
    cleanup = {"notes": {**policy, "database": swept.url}}
    with copy_of(swept.ledger, request) as copy_url, Shop(copy_url, cleanup=cleanup) as copy:
        before = read_tables(swept.url), read_tables(copy_url)
        for action in (
            lambda: copy.sweeps.run("notes"),
            lambda: copy.sweeps.erase("acme", reason="request"),
            lambda: copy.erase_tenant("acme", reason="request", missing_ok=True),
            lambda: copy.operations.purge(RetentionRules(delivered="1d"), actor="ann"),
            lambda: asyncio.run(send_test_notice(copy.ledger, copy._handlers["charge"], None)),
            lambda: asyncio.run(copy.work(burst=True)),
        ):
            with pytest.raises(LedgerCopied):
                action()
        assert (read_tables(swept.url), read_tables(copy_url)) == before


@pytest.mark.slow
def test_copy_leaves_the_broker_and_the_receivers_alone(file, redis_url, request, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    ok("init")
    source = Source("sqs", request)
    queues = source.create(**{"import": True})
    source.publish([1])
    source.publish([2], to=source.dead)
    url = f"sqlite:///{shutil.copy(file, tmp_path / 'copy.db')}"
    with (
        Receiver() as receiver,
        Shop(url, queues=queues, mechanism=redis_url, address_policy=loopback_policy(receiver.port)) as copy,
    ):
        copy.handler("ship")(lambda context, payload: None)
        copy.destinations.add("orders", DestinationSettings(receiver.url("/"), allow_http=True))
        copy.publish("order.paid", {}, event_id=1)
        for action in (
            lambda: copy.run(burst=True),
            lambda: asyncio.run(relay(AppInternals(copy), asyncio.Event())),
            lambda: copy.destinations.test("orders"),
        ):
            with pytest.raises(LedgerCopied):
                action()
        assert run("dead", "import", "orders", "--ledger", url, "-o", "json").error["code"] == "ledger_copied"
        assert not receiver.got
    assert (source.remaining(), len(source.dead_bodies())) == (1, 1)


@pytest.mark.slow
def test_template_database_and_restores_over_a_ledger_are_copies(postgres, database, tmp_path):
    dump, name = tmp_path / "shop.dump", database.rpartition("/")[2]
    run_tool(postgres, "pg_dump", "-Fc", "--no-sync", "-f", dump, create_ledger(database))
    clone = postgres.create_database(template=name)
    assert is_refused(postgres.url(clone))
    postgres.drop_database(clone)

    run_tool(postgres, "pg_restore", "--clean", "-1", "-d", database, dump)
    assert is_refused(database)

    opening.drop(database)
    opening.create(database, "development")
    run_tool(postgres, "pg_restore", "--data-only", "--table=ledger", "-d", database, dump)
    assert is_refused(database)


@pytest.mark.slow
def test_unprivileged_role_compares_as_much_as_the_host_reveals(postgres, database):
    name = database.rpartition("/")[2]
    role, url = f"owner_{name}", database.replace("postgres@", f"owner_{name}@")
    with postgres.connect(name) as admin:
        admin.execute(f"CREATE ROLE {role} LOGIN; ALTER DATABASE {name} OWNER TO {role}")
        create_ledger(url)
        admin.execute("UPDATE redrive.ledger SET location_birth = 'another server'")
        assert is_refused(url)

        admin.execute("REVOKE EXECUTE ON FUNCTION pg_control_system FROM PUBLIC")
        admin.execute("REVOKE SELECT ON pg_database FROM PUBLIC")
        admin.execute("UPDATE redrive.ledger SET location = '1/2'")
        assert is_refused(url)
        with Shop(url) as app:
            app.declare_original(reason="moved")
        admin.execute("VACUUM FULL redrive.ledger")
        assert not is_refused(url)


@pytest.mark.slow
def test_file_is_the_original_in_a_renamed_directory_and_a_copy_in_its_place(file, tmp_path):
    moved = file.parent.rename(tmp_path / "renamed") / file.name
    file.parent.mkdir()
    shutil.copy2(moved, file)
    assert is_refused(f"sqlite:///{file}")
    assert not is_refused(f"sqlite:///{moved}")


def test_file_that_reuses_the_inode_number_of_the_original_is_a_copy(file):
    with opening.unchecked_reader(f"sqlite:///{file}") as tx:
        assert tx.run("UPDATE ledger SET location_birth = '0.0' WHERE location_birth IS NOT NULL")
    assert is_refused(f"sqlite:///{file}")


def test_backup_that_is_written_over_the_original_file_is_a_copy(file, tmp_path):
    opening.backup(f"sqlite:///{file}", "development", tmp_path / "backup.db")
    file.write_bytes((tmp_path / "backup.db").read_bytes())
    assert is_refused(f"sqlite:///{file}")


@pytest.mark.slow
@pytest.mark.parametrize("is_copy", [False, True])
def test_ledger_copy_moves_an_original_and_leaves_a_copy_refused(file, database, tmp_path, is_copy):
    source = shutil.copy(file, tmp_path / "copy.db") if is_copy else file
    copy_ledger(f"sqlite:///{source}", database, "development", actor="ann")
    assert is_refused(database) == is_copy


@pytest.mark.slow
@pytest.mark.critical
def test_running_worker_stops_without_claiming_when_a_backup_replaces_its_ledger(url, request, tmp_path):
    backup, is_sqlite = tmp_path / "backup", url.startswith("sqlite")
    create_ledger(url)
    if is_sqlite:
        opening.backup(url, "development", backup)
    else:
        postgres = request.getfixturevalue("postgres")
        run_tool(postgres, "pg_dump", "-Fc", "--no-sync", "-f", backup, url)

    def restore():
        until(lambda: app.operations.search().items[0].disposition == "delivered")
        if is_sqlite:
            with closing(sqlite3.connect(backup)) as source, closing(sqlite3.connect(opening.path(url))) as target:
                source.backup(target)
        else:
            run_tool(postgres, "pg_restore", "--clean", "-1", "-d", url, backup)

    async def work_through_a_restore():
        worker = asyncio.create_task(app.work())
        await asyncio.to_thread(restore)
        await asyncio.wait_for(worker, DEADLINE_S)

    with Shop(url) as app, pytest.raises(LedgerCopied):
        asyncio.run(work_through_a_restore())
    assert app.charges == [1]


@pytest.mark.slow
@pytest.mark.critical
def test_earlier_format_records_its_location_when_it_is_migrated(url, request):
    stored.load("1.0.0rc2.dev0+244cc2f", url)
    environment = opening.read_environment(url)
    with Redrive(url, environment="staging") as staging, pytest.raises(Conflict) as error:
        staging.adopt_ledger(environment)
    assert error.value.param == "force"
    opening.create(url, environment, force=True)
    with Redrive(url, environment=environment) as app:
        assert app.declare_original().state == "unchanged"
    with copy_of(url, request) as copy_url, Redrive(copy_url, environment=environment) as copy:
        assert copy.declare_original().state == "preview"


@pytest.mark.slow
@pytest.mark.critical
def test_earlier_format_is_not_migrated_by_a_declaration_and_can_be_adopted(url):
    """There is no test clock here, because it would replace the ledger's own time."""
    stored.load("1.0.0rc2.dev0+244cc2f", url)
    pending = opening.pending_migrations(url).todo

    with Redrive(url) as app:
        assert app.declare_original(reason="rollback").state == "unchanged"
    assert opening.pending_migrations(url).todo == pending

    with Redrive(url, environment="staging") as staging:
        assert staging.adopt_ledger("development", force=True, reason="rehearsal").state == "done"
