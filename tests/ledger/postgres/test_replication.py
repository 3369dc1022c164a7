"""Standbys, URLs with several hosts, lost commits and sequences that are behind their tables."""

import asyncio
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import psycopg
import pytest
from tests.support.cli_rig import ok, run
from tests.support.failover_rig import make_synchronous, replicated, two_hosts
from tests.support.services.postgres import PostgresServer
from tests.support.waiting import DEADLINE_S, until

from redrive import Redrive
from redrive.domain.policy import JOBS
from redrive.errors import LedgerCorrupt, LedgerUnavailable
from redrive.ledger.postgres.connect import PostgresUrl
from redrive.ledger.statements import sql

Pair = tuple[PostgresServer, PostgresServer]


@pytest.fixture(autouse=True)
def no_configuration(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.fixture(scope="module")
def pair() -> Iterator[Pair]:
    with replicated() as (primary, standby):
        with Redrive(primary.url()) as app:
            app.init()
        standby.wait_for(primary)
        yield primary, standby


def check(url: str) -> dict[str, Any]:
    result = run("check", "-o", "json", env={"REDRIVE_LEDGER": url})
    return {finding["check"]: finding for finding in result.json["checks"]}


def failures(url: str) -> set[str]:
    """Return the failed checks, except that test servers run without fsync."""
    return {name for name, finding in check(url).items() if finding["state"] == "failed"} - {"fsync"}


@pytest.mark.promise("postgres-finds-primary")
@pytest.mark.parametrize("form", ["authority", "query"])
@pytest.mark.full
def test_url_that_lists_the_standby_first_reaches_the_primary(pair: Pair, form: str) -> None:
    primary, standby = pair
    url = two_hosts(standby, primary)
    if form == "query":
        url = f"postgresql://postgres@/postgres?host=127.0.0.1,127.0.0.1&port={standby.port},{primary.port}"
    assert not failures(url)
    with Redrive(url) as app:
        assert app.enqueue("job", key=form, policy=JOBS, allow_unknown=True).created
        notified = threading.Event()
        app.ledger.subscribe(notified.set)
        assert notified.wait(DEADLINE_S)  # the listener has connected
        notified.clear()
        ok("enqueue", "job", "--unique", "--allow-unknown", "--default-policy", env={"REDRIVE_LEDGER": url})
        assert notified.wait(DEADLINE_S)


def test_explicit_target_session_attrs_is_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    def attrs(url: str) -> object:
        return psycopg.conninfo.conninfo_to_dict(PostgresUrl.parse(url).conninfo).get("target_session_attrs")

    assert attrs("postgresql://a,b/shop?target_session_attrs=any") == "any"
    assert attrs("postgresql://a/shop") is None
    monkeypatch.setenv("PGTARGETSESSIONATTRS", "primary")
    assert attrs("postgresql://a,b/shop") is None


@pytest.mark.promise("check-replication")
@pytest.mark.full
def test_check_warns_about_an_asynchronous_standby(pair: Pair) -> None:
    primary, _ = pair
    with primary.connect() as connection:
        connection.execute("CREATE ROLE shop LOGIN")
    unprivileged = primary.url().replace("postgres@", "shop@")
    findings = check(primary.url())
    assert findings["replication"]["state"] == "warning"
    assert check(unprivileged)["replication"] == findings["replication"]

    make_synchronous(primary)
    assert check(primary.url())["replication"]["state"] == "ok"
    assert check(primary.url(options="-c synchronous_commit=local"))["replication"] == findings["replication"]
    assert "pg_monitor" in check(unprivileged)["replication"]["advice"]


@pytest.mark.slow
@pytest.mark.promise("check-replication")
def test_sequences_behind_their_tables_are_reported_with_the_fix(database: str) -> None:
    with Redrive(database) as app, psycopg.connect(database, autocommit=True) as admin:
        app.init()
        for n in range(20):
            app.enqueue("job", key=n, policy=JOBS, allow_unknown=True)
            app.publish("order.paid", {}, event_id=str(n))
            asyncio.run(app.ledger.register_worker(f"wrk_{n}", []))
        names = [name for (name,) in admin.execute("SELECT sequencename::text FROM pg_sequences ORDER BY 1")]
        assert [row[0] for row in app.ledger.read_sync(lambda tx: tx.rows(sql("check_sequences")))] == names
        for name in names:
            admin.execute(f"ALTER SEQUENCE redrive.{name} RESTART")

        with psycopg.connect(database) as connection:
            for write in (
                lambda: app.enqueue("job", key="new", policy=JOBS, allow_unknown=True),
                lambda: app.enqueue("job", key="new", policy=JOBS, allow_unknown=True, connection=connection),
                lambda: app.publish("order.paid", {}, event_id="new"),
                lambda: asyncio.run(app.ledger.register_worker("wrk_new", [])),
            ):
                with pytest.raises(LedgerCorrupt, match="sequence"):
                    write()
        assert failures(database) == {"sequences"}

        admin.execute(check(database)["sequences"]["advice"].partition("run: ")[2])
        assert app.enqueue("job", key="new", policy=JOBS, allow_unknown=True).created
        assert app.publish("order.paid", {}, event_id="new").created
        admin.execute("ALTER SEQUENCE redrive.worker_worker_seq RESTART WITH 21")
        assert not failures(database)


@pytest.mark.promise("postgres-ambiguous-commit")
@pytest.mark.parametrize("fate", ["lost", "replicated"])
@pytest.mark.full
def test_commit_without_a_response_succeeds_only_if_the_new_primary_has_it(fate: str) -> None:
    with replicated() as (primary, standby), Redrive(two_hosts(primary, standby)) as app:
        app.init()
        standby.wait_for(primary)
        if fate == "lost":
            standby.stop_following()
        primary.set("synchronous_standby_names", "absent")  # commits now hang without a response
        with primary.connect() as connection:
            connection.execute("CHECKPOINT")  # the checkpointer applies that setting
        operation = lambda tx, now: tx.run(sql("maintenance_elect"), ("test", now, now))  # noqa: E731
        with ThreadPoolExecutor(1) as thread:
            commit = thread.submit(app.ledger.transact_sync, operation, "maintenance")
            waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
            until(lambda: primary.value(waiting), description="the commit waits")
            if fate == "replicated":
                standby.wait_for(primary)
            standby.promote()
            for _ in range(20):  # commit other transactions under the lost IDs
                standby.value("SELECT pg_current_xact_id()::text")
            primary.stop("immediate")
            if fate == "lost":
                with pytest.raises(LedgerUnavailable):
                    commit.result(60)
            else:
                assert commit.result(60) == 1
        assert standby.value("SELECT count(*) FROM redrive.maintenance") == (fate == "replicated")


@pytest.mark.full
def test_check_fails_while_commits_wait_for_an_absent_standby(pair: Pair) -> None:
    primary, _ = pair
    configured = primary.value("SHOW synchronous_standby_names")
    primary.set("synchronous_standby_names", "absent")
    try:
        until(lambda: check(primary.url())["replication"]["state"] == "failed", description="the check fails")
    finally:
        primary.set("synchronous_standby_names", configured)
