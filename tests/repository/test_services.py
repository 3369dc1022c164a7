"""The services that other tests lean on do what they say: a proxy that did not cut would prove nothing."""

import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from multiprocessing.connection import wait
from pathlib import Path

import psycopg
import pytest
from psycopg import errors
from tests.support.services import needs
from tests.support.services import postgres as postgres_module
from tests.support.services.pgbouncer import PgBouncer
from tests.support.services.postgres import PostgresServer
from tests.support.services.process import accepts, free_port
from tests.support.services.proxy import Proxy
from tests.support.waiting import DEADLINE_S, until

ROOT = Path(__file__).resolve().parents[2]
INSERT = "INSERT INTO item (name) VALUES (%s)"


def item_names(url: str) -> list[str]:
    with psycopg.connect(url) as connection:
        return [name for (name,) in connection.execute("SELECT name FROM item ORDER BY name")]


def show_setting(connection: psycopg.Connection[tuple[str]], name: str) -> str:
    row = connection.execute(f"SHOW {name}").fetchone()
    assert row is not None
    return row[0]


@pytest.fixture
def table_url(database: str) -> str:
    """The URL of a database with a table ``item``."""
    with psycopg.connect(database) as connection:
        connection.execute("CREATE TABLE item (name text)")
    return database


@pytest.fixture
def proxy(table_url: str) -> Iterator[Proxy]:
    """In front of the database of ``table``."""
    with Proxy.start(table_url) as proxy:
        yield proxy


@pytest.mark.promise("services-real")
@pytest.mark.full
def test_benchmark_postgres_server_has_durability_settings_enabled(own_postgres: PostgresServer) -> None:
    with psycopg.connect(own_postgres.url()) as connection:
        assert [show_setting(connection, name) for name in ("fsync", "synchronous_commit", "full_page_writes")] == [
            "on"
        ] * 3
        assert [show_setting(connection, name) for name in ("autovacuum", "server_encoding")] == ["on", "UTF8"]
        assert show_setting(connection, "listen_addresses") == "127.0.0.1"


@pytest.mark.slow
def test_shared_postgres_server_creates_and_drops_an_empty_database_per_test(
    postgres: PostgresServer, database: str
) -> None:
    name = postgres.create_database()
    with psycopg.connect(postgres.url(name)) as connection:
        assert show_setting(connection, "fsync") == "off"
        connection.execute("CREATE TABLE item (name text)")
        connection.commit()
        copy = postgres.create_database("a copy", template="template1")
        # With a session still in it.
        postgres.drop_database(name)
    postgres.drop_database(copy)
    postgres.drop_database(copy)
    with psycopg.connect(database) as connection:
        remaining = {row[0] for row in connection.execute("SELECT datname FROM pg_database")}
        assert not {name, copy} & remaining
        assert connection.execute("SELECT to_regclass('item')").fetchone() == (None,)


@pytest.mark.promise("services-real")
@pytest.mark.full
def test_postgres_test_server_keeps_its_url_and_committed_rows_after_a_crash_restart(
    own_postgres: PostgresServer,
) -> None:
    url = own_postgres.url()
    with psycopg.connect(url) as connection:
        connection.execute("CREATE TABLE item (name text)")
        connection.execute(INSERT, ["committed"])
        connection.commit()
        connection.execute(INSERT, ["open"])
        own_postgres.restart("immediate")
        with pytest.raises(psycopg.OperationalError):
            connection.execute("SELECT 1")
    assert item_names(url) == ["committed"]
    assert "was not properly shut down" in own_postgres.log()
    own_postgres.stop()
    assert not own_postgres.is_running()
    with pytest.raises(psycopg.OperationalError):
        psycopg.connect(url)
    own_postgres.start_again()
    assert item_names(url) == ["committed"]


@pytest.mark.promise("postgres-reconnects")
@pytest.mark.full
def test_a_server_that_turned_read_only_ends_its_sessions_and_refuses_writes(own_postgres: PostgresServer) -> None:
    url = own_postgres.url()
    with psycopg.connect(url, autocommit=True) as before:
        before.execute("CREATE TABLE item (name text)")
        own_postgres.read_only(True)
        with pytest.raises(psycopg.OperationalError):
            before.execute("SELECT 1")
    with psycopg.connect(url, autocommit=True) as during, pytest.raises(errors.ReadOnlySqlTransaction) as caught:
        during.execute(INSERT, ["lost"])
    assert caught.value.sqlstate == "25006"
    own_postgres.read_only(False)
    with psycopg.connect(url, autocommit=True) as after:
        after.execute(INSERT, ["kept"])
    assert item_names(url) == ["kept"]


@pytest.mark.full
def test_postgres_test_server_can_change_settings_and_terminate_sessions(own_postgres: PostgresServer) -> None:
    own_postgres.set("work_mem", "7MB")
    with (
        psycopg.connect(own_postgres.url(application_name="worker 1"), autocommit=True) as worker,
        psycopg.connect(own_postgres.url(application_name="other"), autocommit=True) as other_session,
    ):
        assert show_setting(worker, "work_mem") == "7MB"
        assert own_postgres.kill_sessions("worker%") == 1
        with pytest.raises(errors.AdminShutdown):
            worker.execute("SELECT 1")
        own_postgres.set("work_mem", None)
        assert other_session.execute("SELECT 1").fetchone() == (1,)
    with psycopg.connect(own_postgres.url()) as connection:
        assert show_setting(connection, "work_mem") == "4MB"


@pytest.mark.full
def test_server_picks_another_port_when_its_port_is_taken(
    postgres: PostgresServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    ports = iter([postgres.port, free_port()])
    monkeypatch.setattr(postgres_module, "free_port", lambda: next(ports))
    with PostgresServer.start(durable=False, shared_buffers="16MB") as server:
        assert server.port != postgres.port
        with psycopg.connect(server.url()) as connection:
            assert show_setting(connection, "shared_buffers") == "16MB"


@pytest.mark.promise("services-real")
@pytest.mark.full
def test_postgres_test_server_is_cleaned_up_when_its_parent_process_is_killed() -> None:
    script = (
        "import sys\n"
        "from tests.support.services.postgres import PostgresServer\n"
        "server = PostgresServer.start(durable=False, shared_buffers='16MB')\n"
        "print(server.home, server.port, flush=True)\n"
        "sys.stdin.read()\n"
    )
    with subprocess.Popen(
        [sys.executable, "-c", script], cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as starter:
        assert starter.stdout is not None
        assert wait([starter.stdout], 60), "no server within a minute"
        home, port = starter.stdout.readline().split()
        assert Path(home).is_dir()
        assert accepts(int(port))
        starter.send_signal(signal.SIGKILL)
        starter.wait(DEADLINE_S)
    until(lambda: not Path(home).exists() and not accepts(int(port)))


def test_setup_as_root_installs_apt_packages_without_starting_services(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    apt_calls: list[tuple[str, ...]] = []
    policy, drop_in = tmp_path / "policy-rc.d", tmp_path / "common" / "createcluster.d" / "redrive-tests.conf"

    def apt_get(*arguments: str) -> int:
        apt_calls.append(arguments)
        assert os.access(policy, os.X_OK)
        assert policy.read_text().endswith("exit 101\n")
        assert drop_in.read_text() == "create_main_cluster = false\n"
        return int(len(apt_calls) == 1)

    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(shutil, "which", lambda name, path=None: "/usr/bin/apt-get" if name == "apt-get" else None)
    monkeypatch.setattr(needs, "POLICY", policy)
    monkeypatch.setattr(needs, "DROP_IN", drop_in)
    monkeypatch.setattr(needs, "apt_get", apt_get)
    monkeypatch.setattr(needs, "missing", list)
    needs.install([needs.NEEDS[0], needs.NEEDS[1]])
    install = ("install", "-y", "--no-install-recommends", "postgresql", "pgbouncer")
    assert apt_calls == [install, ("update",), install]
    assert list(tmp_path.iterdir()) == [], "no file of ours is left"
    policy.write_text(existing_policy := "#!/bin/sh\n# The machine's own.\nexit 101\n")
    policy.chmod(0o755)
    needs.install([needs.NEEDS[0]])
    assert policy.read_text() == existing_policy


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("postgres-pooler")
def test_pgbouncer_in_transaction_mode_does_not_preserve_session_settings(
    table_url: str, postgres: PostgresServer
) -> None:
    name = table_url.rpartition("/")[2]
    with PgBouncer.start(postgres, pool_size=1) as pooler:
        with (
            psycopg.connect(pooler.url(name), autocommit=True) as first,
            psycopg.connect(pooler.url(name), autocommit=True) as second,
        ):
            first.execute("SET statement_timeout = '7s'")
            # The one server session is everybody's: one client's SET is the other's surprise.
            assert show_setting(second, "statement_timeout") == "7s"
            with first.transaction():
                first.execute("SET LOCAL statement_timeout = '9s'")
                assert show_setting(first, "statement_timeout") == "9s"
            assert show_setting(second, "statement_timeout") == "7s"
        with pytest.raises(psycopg.OperationalError, match="unsupported startup parameter"):
            psycopg.connect(pooler.url(name, options="-c statement_timeout=1"))
        pooler.stop()
        with pytest.raises(psycopg.OperationalError):
            psycopg.connect(pooler.url(name))
        pooler.start_again()
        assert item_names(pooler.url(name)) == []


@pytest.mark.promise("services-real")
def test_proxy_disconnect_after_commit_keeps_the_row_but_fails_the_client(table_url: str, proxy: Proxy) -> None:
    with psycopg.connect(proxy.url_of(table_url)) as client:
        cut = proxy.cut_after("COMMIT")
        client.execute(INSERT, ["applied"])
        with pytest.raises(psycopg.OperationalError):
            client.commit()
        cut.wait()
    assert item_names(table_url) == ["applied"]
    assert (proxy.counters.cut_after, proxy.counters.unanswered, cut.fired) == (1, 0, 1)


@pytest.mark.promise("services-real")
def test_proxy_disconnect_before_commit_loses_the_row(table_url: str, proxy: Proxy) -> None:
    with psycopg.connect(proxy.url_of(table_url)) as client:
        cut = proxy.cut_before("COMMIT")
        client.execute(INSERT, ["lost"])
        with pytest.raises(psycopg.OperationalError):
            client.commit()
        cut.wait()
    assert item_names(table_url) == []
    assert (proxy.counters.cut_before, proxy.counters.cut_after, cut.fired) == (1, 0, 1)


@pytest.mark.promise("services-real")
@pytest.mark.parametrize("prepare", [False, True], ids=["unnamed", "prepared"])
def test_proxy_disconnects_at_the_nth_run_of_an_autocommitted_statement(
    table_url: str, proxy: Proxy, prepare: bool
) -> None:
    with psycopg.connect(proxy.url_of(table_url), autocommit=True) as client:
        cut = proxy.cut_after(lambda sql: sql.startswith("INSERT INTO item"), nth=3)
        for name in ("a", "b"):
            client.execute(INSERT, [name], prepare=prepare)
        assert not cut.done
        with pytest.raises(psycopg.OperationalError):
            client.execute(INSERT, ["c"], prepare=prepare)
        cut.wait()
    assert item_names(table_url) == ["a", "b", "c"]
    assert proxy.executions("INSERT INTO item") == 3
    with psycopg.connect(proxy.url_of(table_url), autocommit=True) as client:
        client.execute(INSERT, ["d"], prepare=prepare)
    assert (cut.matches, cut.fired) == (4, 1)


def test_proxy_counts_statements_across_connections_and_disconnects_the_given_times(
    table_url: str, proxy: Proxy
) -> None:
    cut = proxy.cut_before("INSERT", nth=2, times=2)
    outcomes: list[str] = []
    for name in "abcd":
        with psycopg.connect(proxy.url_of(table_url), autocommit=True) as client:
            try:
                client.execute(INSERT, [name])
            except psycopg.OperationalError:
                outcomes.append("cut")
            else:
                outcomes.append("applied")
    assert outcomes == ["applied", "cut", "cut", "applied"]
    cut.wait()
    assert item_names(table_url) == ["a", "d"]


def test_proxy_disconnects_after_a_pipelined_batch_is_fully_applied(table_url: str, proxy: Proxy) -> None:
    with psycopg.connect(proxy.url_of(table_url), autocommit=True) as client:
        cut = proxy.cut_after("INSERT INTO item")
        with pytest.raises(psycopg.OperationalError):
            client.cursor().executemany(INSERT, [(name,) for name in "abc"])
        cut.wait()
    assert item_names(table_url) == ["a", "b", "c"]


def test_proxy_also_disconnects_after_a_statement_that_fails(table_url: str, proxy: Proxy) -> None:
    with psycopg.connect(proxy.url_of(table_url)) as client:
        cut = proxy.cut_after("no_such_table")
        # The client sent Parse to Sync in one go; Parse failed, and the Sync is answered all the same.
        with pytest.raises(psycopg.OperationalError):
            client.execute("SELECT * FROM no_such_table WHERE x = %s", [1])
        cut.wait()
    assert proxy.counters.unanswered == 0


def test_proxy_disconnect_in_an_unsynced_pipeline_rolls_back_the_statement(table_url: str, proxy: Proxy) -> None:
    with psycopg.connect(proxy.url_of(table_url), autocommit=True) as client:
        cut = proxy.cut_after("RETURNING name")
        with pytest.raises(psycopg.OperationalError), client.pipeline():
            # Fetching sends a Flush and no Sync: there is an answer, but the transaction is still open.
            client.execute(f"{INSERT} RETURNING name", ["gone"]).fetchone()
        cut.wait()
    assert proxy.counters.unanswered == 0
    assert item_names(table_url) == []


def first_byte_from(port: int) -> bytes:
    with socket.create_connection(("127.0.0.1", port), timeout=10) as raw:
        return raw.recv(1)


def test_proxy_can_refuse_new_connections_while_keeping_existing_ones(table_url: str, proxy: Proxy) -> None:
    with psycopg.connect(proxy.url_of(table_url), autocommit=True) as old:
        proxy.refuse(True)
        with pytest.raises(psycopg.OperationalError):
            psycopg.connect(proxy.url_of(table_url))
        with pytest.raises(ConnectionResetError):
            first_byte_from(proxy.port)
        # libpq may have tried twice.
        assert proxy.counters.refused >= 2
        old.execute(INSERT, ["through"])
        proxy.refuse(False)
    assert item_names(proxy.url_of(table_url)) == ["through"]


@pytest.mark.promise("services-real")
@pytest.mark.full
def test_frozen_proxy_holds_traffic_and_delivers_it_when_unfrozen(table_url: str, proxy: Proxy) -> None:
    with psycopg.connect(proxy.url_of(table_url), autocommit=True) as client:
        proxy.freeze(True)
        with pytest.raises(psycopg.OperationalError, match="timeout"):
            psycopg.connect(proxy.url_of(table_url), connect_timeout=2)
        insert = threading.Thread(target=client.execute, args=(INSERT, ["late"]))
        insert.start()
        insert.join(0.3)
        assert insert.is_alive()
        assert item_names(table_url) == []
        proxy.freeze(False)
        insert.join(DEADLINE_S)
        assert not insert.is_alive()
    assert item_names(table_url) == ["late"]


def test_proxy_can_drop_every_connection_including_frozen_ones(table_url: str, proxy: Proxy) -> None:
    with psycopg.connect(proxy.url_of(table_url)) as first, psycopg.connect(proxy.url_of(table_url)) as second:
        proxy.freeze(True)
        assert proxy.cut_all() == 2
        proxy.freeze(False)
        for client in (first, second):
            with pytest.raises(psycopg.OperationalError):
                client.execute("SELECT 1")
    assert (proxy.counters.connections, proxy.counters.cut_all) == (2, 2)
    assert item_names(proxy.url_of(table_url)) == []


@pytest.mark.full
def test_server_side_disconnect_reaches_the_client_through_the_proxy(own_postgres: PostgresServer) -> None:
    with (
        Proxy.start(own_postgres.url()) as proxy,
        psycopg.connect(proxy.url_of(own_postgres.url()), autocommit=True) as client,
    ):
        own_postgres.kill_sessions()
        with pytest.raises(errors.AdminShutdown):
            client.execute("SELECT 1")
        own_postgres.stop("immediate")
        with pytest.raises(psycopg.OperationalError):
            psycopg.connect(proxy.url_of(own_postgres.url()))
        own_postgres.start_again()
        with psycopg.connect(proxy.url_of(own_postgres.url())) as new_client:
            assert new_client.execute("SELECT 1").fetchone() == (1,)
