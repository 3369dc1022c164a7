"""The first connection to a hosted database: the host's certificate authorities, and a server that is waking."""

import os
import ssl
from contextlib import closing
from types import SimpleNamespace
from unittest.mock import patch

import psycopg
import pytest
import sqlalchemy as sa
from psycopg.conninfo import conninfo_to_dict
from tests.support.certificates import Authority
from tests.support.hosts import HOSTS, imitate

from redrive import Redrive
from redrive.errors import LedgerUnavailable
from redrive.ledger.postgres import connect
from redrive.ledger.postgres.connect import PostgresUrl
from redrive.sweeps.selection.target import SweptDatabase

pytestmark = pytest.mark.promise("postgres-hosted")
VERIFIED = {"sslmode": "verify-full", "sslrootcert": "/host/ca file.pem"}


@pytest.fixture(autouse=True)
def clean_process():
    with patch.dict(os.environ), patch.dict(connect.url_sources), patch.dict(connect._wake_deadlines, clear=True):
        for name in ("SSL_CERT_DIR", "SSL_CERT_FILE", "PGSSLROOTCERT", "PGSSLMODE", "PGSERVICE"):
            os.environ.pop(name, None)
        yield


def set_host_authorities(monkeypatch, file):
    """Change Python's default file without SSL_CERT_FILE, which libpq would read too."""
    paths = ssl.get_default_verify_paths()._replace(cafile=file)
    monkeypatch.setattr(ssl, "get_default_verify_paths", lambda: paths)


def open_ledger_connection(url):
    connect.connect(PostgresUrl.parse(url)).close()


def open_swept_database(url):
    with closing(SweptDatabase(url, "sqlite:///unused.db")) as swept, swept.read_transaction() as db:
        db.exec_driver_sql("SELECT 1")


def open_bound_ledger_connection(url):
    with Redrive() as app:
        app.bind(sa.create_engine(url.replace("postgresql:", "postgresql+psycopg:")))
        open_ledger_connection(app.url)


@pytest.mark.parametrize(
    ("query", "variables", "changes"),
    [
        ("sslrootcert=system", {}, VERIFIED),
        ("sslrootcert=system&sslmode=verify-full", {"PGSSLMODE": "disable"}, VERIFIED),
        ("", {"PGSSLROOTCERT": "system"}, VERIFIED),
        ("sslrootcert=system&sslmode=require", {}, {}),  # libpq refuses these two
        ("sslrootcert=system", {"PGSSLMODE": "prefer"}, {}),
        ("sslrootcert=own.pem", {"PGSSLROOTCERT": "system"}, {}),
        ("service=shop", {"PGSSLROOTCERT": "system"}, {}),
        ("sslrootcert=system", {"SSL_CERT_DIR": "/own"}, {}),
        ("", {}, {}),
    ],
)
def test_system_authorities_never_weaken_verification(monkeypatch, query, variables, changes):
    set_host_authorities(monkeypatch, VERIFIED["sslrootcert"])
    os.environ.update(variables)
    url = PostgresUrl.parse(f"postgresql://127.0.0.1/shop?{query}")
    assert conninfo_to_dict(url.current_conninfo()) == {**conninfo_to_dict(url.conninfo), **changes}


@pytest.mark.slow
@pytest.mark.postgres
def test_sslrootcert_system_trusts_only_the_authorities_of_the_host(tmp_path, monkeypatch):
    with imitate(HOSTS["container"], tmp_path) as host:
        address, _, query = host.environ["DATABASE_URL"].partition("?")
        url = f"{address}?sslrootcert=system"
        set_host_authorities(monkeypatch, query.rpartition("=")[2])
        for open_connection in (open_ledger_connection, open_swept_database, open_bound_ledger_connection):
            open_connection(url)
        with pytest.raises(LedgerUnavailable, match="does not match host name"):
            open_ledger_connection(f"{url}&host=other.example&hostaddr=127.0.0.1")
        set_host_authorities(monkeypatch, Authority(tmp_path, "other").file)
        with pytest.raises(LedgerUnavailable) as untrusted:
            open_ledger_connection(url)
        assert "sslrootcert" in untrusted.value.hint


@pytest.fixture
def paused(monkeypatch):
    """Make connections time out, in virtual time, until ``wakes_at``."""
    server, real_connect = SimpleNamespace(now=0, wakes_at=float("inf"), attempts=0), psycopg.connect

    def connect_when_awake(conninfo, **arguments):
        server.attempts += 1
        timeout_at = server.now + int(conninfo_to_dict(conninfo)["connect_timeout"])
        if timeout_at <= server.wakes_at:
            server.now = timeout_at
            raise psycopg.errors.ConnectionTimeout("connection timeout expired")
        return real_connect(conninfo, **arguments)

    monkeypatch.setattr(psycopg, "connect", connect_when_awake)
    monkeypatch.setattr(connect, "monotonic", lambda: server.now)
    return server


@pytest.mark.parametrize("open_first", [open_ledger_connection, open_swept_database, open_bound_ledger_connection])
def test_first_connection_waits_for_a_paused_database(postgres, paused, open_first):
    paused.wakes_at = 15
    open_first(postgres.url())
    assert paused.now == 15


def test_reconnecting_does_not_wait_for_the_database_to_wake(postgres, paused):
    paused.wakes_at = 0
    open_ledger_connection(postgres.url())
    paused.wakes_at = 15
    with pytest.raises(LedgerUnavailable):
        open_ledger_connection(postgres.url())
    assert paused.now == 5


@pytest.mark.parametrize(("query", "failure_times"), [("", [30, 35]), ("?connect_timeout=3", [3, 6])])
def test_process_waits_only_once_and_connect_timeout_wins(paused, query, failure_times):
    for failure_time in failure_times:
        with pytest.raises(LedgerUnavailable) as timed_out:
            open_ledger_connection(f"postgresql://127.0.0.1/shop{query}")
        assert paused.now == failure_time
        assert "connect_timeout" in timed_out.value.hint


def test_rejected_login_is_not_retried(postgres, paused):
    paused.wakes_at = 0
    with pytest.raises(LedgerUnavailable):
        open_ledger_connection(postgres.url().replace("postgres@", "stranger@"))
    assert paused.attempts == 1
