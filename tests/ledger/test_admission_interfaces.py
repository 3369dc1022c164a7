"""Ceilings as producers meet them: the library, a caller's transaction, the SQL functions, the command line."""

import asyncio
import json
import os
import re
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import psycopg
import pytest
from tests.ledger.sql_rig import Ledger, open_sql_ledger, subscribe
from tests.support.cli_rig import ok, run
from tests.support.engine_support import make_app
from tests.support.policies import full_policy
from tests.support.postgres_callers import (
    CONNECTION_KINDS,
    application,
    caller_transaction,
    count,
    drive,
    ledger,
    query,
)
from tests.support.services.postgres import PostgresServer
from tests.support.waiting import DEADLINE_S
from tests.support.wording import mentions

from redrive import Conflict, Context, Redrive
from redrive.app import JobSpec
from redrive.domain.limits import Gate, GateKind, Limit, WhenFull
from redrive.errors import TooMuchWaiting
from redrive.ledger.limits import limit_scopes
from redrive.webhooks.settings import DestinationSettings

pytestmark = pytest.mark.slow


def set_max_waiting(app: Redrive, gate: Gate, max_waiting: int, when_full: WhenFull = WhenFull.REFUSE) -> None:
    limit = Limit(max_waiting=max_waiting, when_full=when_full)
    app.ledger.transact_sync(lambda tx, now: limit_scopes.set_limit(tx, now, gate, limit, actor="ada"))


def tenant(name: str) -> Gate:
    return Gate(GateKind.TENANT, name)


async def noop_handler(context: Context, payload: Any) -> None:
    pass


@pytest.fixture(params=["sqlite", "postgres"])
def app(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Redrive]:
    """An application with a handler ``job``, on either ledger."""
    if request.param == "sqlite":
        with make_app(tmp_path) as redrive_app:
            redrive_app.handler("job")(noop_handler)
            yield redrive_app
        return
    with ledger(request.getfixturevalue("postgres")) as url, application(url) as redrive_app:
        yield redrive_app


@pytest.fixture
def url(postgres: PostgresServer) -> Iterator[str]:
    with ledger(postgres) as ledger_url:
        yield ledger_url


def rejections(app: Redrive) -> dict[str, int]:
    return app.operations.status().rejections


@pytest.mark.promise("admission-ceilings")
@pytest.mark.full_except("sqlite")
def test_tenant_at_its_queue_depth_limit_is_rejected_with_retry_after_until_it_drains(app: Redrive) -> None:
    set_max_waiting(app, tenant("acme"), 2)
    app.enqueue_many([JobSpec("job", n, n, tenant="acme") for n in range(2)])
    with pytest.raises(TooMuchWaiting) as caught:
        app.enqueue("job", 2, key=2, tenant="acme")
    error = caught.value
    assert error.as_dict() == {
        "code": "too_much_waiting",
        "message": error.message,
        "param": "tenant",
        "hint": error.hint,
        "retry_after_s": 5.0,
    }
    assert re.search(r"tenant acme: 2 .*limit 2\b", error.message)
    assert re.search(r"enqueued.*not known.* 5 s", str(error.hint))
    assert (error.retryable, error.http_status, error.exit_status) == (True, 429, 1)
    with pytest.raises(TooMuchWaiting, match=r"limit 2\b.*add 2"):
        app.enqueue_many([JobSpec("job", n, n, tenant="acme") for n in (1, 2, 3)])
    assert not app.enqueue("job", 1, key=1, tenant="acme").created
    with pytest.raises(Conflict):
        app.enqueue("job", 9, key=1, tenant="acme")
    assert app.enqueue("job", 2, key=2, tenant="other").created
    assert rejections(app) == {"too_much_waiting": 2}

    async def drained() -> None:
        async with asyncio.timeout(DEADLINE_S):
            await app.work(until_idle=True)
        assert (await app.enqueue_async("job", 2, key=2, tenant="acme")).created
        await app.enqueue_async("job", 3, key=3, tenant="acme")
        with pytest.raises(TooMuchWaiting):
            await app.enqueue_async("job", 4, key=4, tenant="acme")

    asyncio.run(drained())
    assert rejections(app) == {"too_much_waiting": 3}
    report = app.operations.verify()
    assert report.ok, report.problems


def test_publish_is_rejected_when_one_destination_is_at_its_queue_depth_limit(app: Redrive) -> None:
    settings = DestinationSettings(url="https://example.com/x", event_types=("*.*",))
    full = app.destinations.add("full", settings).destination_id
    app.destinations.add("other", settings)
    app.publish("order.paid", {"n": 1}, event_id=1)
    set_max_waiting(app, Gate(GateKind.DESTINATION, full), 1)
    with pytest.raises(TooMuchWaiting) as caught:
        app.publish("order.paid", {"n": 2}, event_id=2)
    assert re.search(r"destination full: 1 delivery .*limit 1\b", caught.value.message)
    assert caught.value.hint is not None
    assert caught.value.hint.startswith("nothing was published; ")
    assert not app.publish("order.paid", {"n": 1}, event_id=1).created
    assert app.operations.status().accepted.count == 2


# --- inside the caller's transaction --------------------------------------------------------------------


@pytest.mark.parametrize("connection_kind", CONNECTION_KINDS)
@pytest.mark.full_except("psycopg")
def test_queue_full_error_leaves_the_callers_postgres_transaction_usable(url: str, connection_kind: str) -> None:
    async def main(app: Redrive) -> None:
        async with caller_transaction(url, connection_kind) as caller:
            await caller.call(app, "enqueue", "job", 1, key=1)
            with pytest.raises(TooMuchWaiting):
                await caller.call(app, "enqueue", "job", 2, key=2)
            with pytest.raises(TooMuchWaiting):
                await caller.call(app, "enqueue_many", [JobSpec("job", n, n) for n in (1, 2)])
            await caller.execute("INSERT INTO mine VALUES (2)")
            assert not (await caller.call(app, "enqueue", "job", 1, key=1)).created
            await caller.commit()
        async with caller_transaction(url, connection_kind) as caller:
            with pytest.raises(TooMuchWaiting):
                await caller.call(app, "enqueue", "job", 3, key=3)
            await caller.rollback()

    with application(url) as app:
        set_max_waiting(app, tenant("default"), 1)
        drive(connection_kind, main(app))
        assert (count(url, "mine"), count(url, "redrive.delivery"), count(url, "redrive.identity")) == (2, 1, 1)
        app.enqueue("job", 1, key=1, tenant="other")
        assert rejections(app) == {"too_much_waiting": 3}, "counted although the last one was rolled back"


def test_queue_full_error_leaves_the_callers_sqlite_transaction_usable(tmp_path: Path) -> None:
    with make_app(tmp_path) as app:
        app.handler("job")(noop_handler)
        set_max_waiting(app, tenant("default"), 1)
        with closing(sqlite3.connect(tmp_path / "ledger.db")) as conn:
            conn.execute("CREATE TABLE mine (n INTEGER)")
            app.enqueue("job", 1, key=1, connection=conn)
            with pytest.raises(TooMuchWaiting):
                app.enqueue("job", 2, key=2, connection=conn)
            conn.execute("INSERT INTO mine VALUES (1)")
            conn.commit()
            with pytest.raises(TooMuchWaiting):
                app.enqueue("job", 3, key=3, connection=conn)
            conn.rollback()
            assert conn.execute("SELECT (SELECT count(*) FROM mine), count(*) FROM delivery").fetchall() == [(1, 1)]
        app.enqueue("job", 1, key=1, tenant="other")
        assert rejections(app) == {"too_much_waiting": 2}


# --- the SQL functions ----------------------------------------------------------------------------------


@pytest.fixture
def shop(database: str) -> Iterator[Ledger]:
    with open_sql_ledger(database) as sql_ledger:
        yield sql_ledger


@pytest.mark.promise("admission-ceilings")
def test_sql_enqueue_into_a_full_queue_is_rejected_with_a_retry_delay(shop: Ledger) -> None:
    set_max_waiting(shop.app, tenant("acme"), 2)
    call = "SELECT decided, room_in FROM redrive.enqueue('job', key => %s, tenant => 'acme')"
    with shop.conn.transaction():
        assert shop.row(call, "1") == ("created", None)
        assert shop.row(call, "2") == ("created", None)
        assert shop.rejection(call, "3") == ("RD101", {"n": 1, "retry_after": 5})
        assert shop.row(call, "2") == ("duplicate", None)
        assert shop.row("SELECT count(*) FROM redrive.delivery") == (2,), "the transaction goes on"
    shop.work()
    assert shop.row(call, "3") == ("created", None)


def test_sql_batch_enqueue_over_the_queue_depth_limit_adds_nothing(shop: Ledger) -> None:
    set_max_waiting(shop.app, tenant("acme"), 2)
    items = [{"handler": "job", "key": key, "tenant": name} for name in ("other", "acme") for key in (1, 2, 3)]
    assert shop.rejection("SELECT redrive.enqueue_many(%s)", json.dumps(items)) == ("RD101", {"n": 6, "retry_after": 5})
    assert shop.count("identity") == 0


@pytest.mark.promise("sql-functions")
@pytest.mark.parametrize(
    "call",
    [
        "enqueue('job', to_json(NEW.total), to_json(NEW.id))",
        "publish('order.paid', to_json(NEW.total), to_json(NEW.id))",
        "enqueue_many(json_build_array(json_build_object('handler', 'job', 'payload', NEW.total, 'key', NEW.id)))",
        "publish_many(json_build_array(json_build_object('event_type', 'a', 'payload', NEW, 'event_id', NEW.id)))",
    ],
    ids=lambda call: call.partition("(")[0],
)
@pytest.mark.full_except("enqueue", "publish_many")
def test_trigger_that_ignores_the_result_commits_no_order_without_its_work(shop: Ledger, call: str) -> None:
    subscribe(shop, "crm", "**")
    set_max_waiting(shop.app, tenant("default"), 2)
    shop.conn.execute(f"""
        CREATE TABLE sale (id int, total int);
        CREATE FUNCTION sold() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM redrive.{call}; RETURN NULL; END $$;
        CREATE TRIGGER sold AFTER INSERT ON sale FOR EACH ROW EXECUTE FUNCTION sold()""")
    shop.conn.execute("INSERT INTO sale VALUES (1, 10), (2, 20)")
    assert shop.rejection("INSERT INTO sale VALUES (1, 99) RETURNING id")[0] == "RD100"
    assert shop.rejection("INSERT INTO sale VALUES (3, 30) RETURNING id")[0] == "RD101"
    assert (shop.rows("SELECT * FROM sale ORDER BY id"), shop.count()) == ([(1, 10), (2, 20)], 2)


def test_sql_batch_with_repeated_keys_is_rejected_in_one_pass_when_the_queue_is_full(shop: Ledger) -> None:
    """Each would be new once the one before it is refused: not one pass over the batch for each of them."""
    set_max_waiting(shop.app, tenant("acme"), 1)
    shop.row("SELECT * FROM redrive.enqueue('job', key => '0', tenant => 'acme')")
    items = [{"handler": "job", "key": n % 2 + 1, "tenant": "acme"} for n in range(400)]
    last_seq_sql = "SELECT last_value FROM redrive.delivery_seq"
    (before,) = shop.row(last_seq_sql)
    assert shop.rejection("SELECT redrive.enqueue_many(%s)", json.dumps(items))[0] == "RD101"
    (after,) = shop.row(last_seq_sql)
    assert after - before <= 800


def test_sql_publish_refuses_the_whole_event_if_one_destination_is_full(shop: Ledger) -> None:
    subscribe(shop, "a", "*.*")
    full = subscribe(shop, "b", "order.*")
    set_max_waiting(shop.app, Gate(GateKind.DESTINATION, full), 1)
    call = "SELECT decided, cardinality(deliveries), room_in FROM redrive.publish(%s, '1', %s)"
    assert shop.row(call, "order.paid", "1") == ("created", 2, None)
    assert shop.rejection(call, "order.paid", "2") == ("RD101", {"n": 1, "retry_after": 5})
    assert shop.row(call, "order.paid", "1") == ("duplicate", 2, None)
    events = [{"event_type": kind, "payload": 1, "event_id": n} for n, kind in enumerate(("order.x", "user.x"), 5)]
    assert shop.rejection("SELECT redrive.publish_many(%s)", json.dumps(events)) == (
        "RD101",
        {"n": 1, "retry_after": 5},
    )
    assert (shop.count("event"), shop.count()) == (1, 2)


def test_producer_role_needs_no_extra_grants_for_queue_depth_limits(shop: Ledger, database: str) -> None:
    page = Path(__file__).parents[2] / "docs" / "reference/sql.md"
    grants, _ = (part for part in page.read_text("utf-8").split("```") if part.startswith("sql\nGRANT"))
    role = f"shop_{database.rpartition('/')[2]}"
    call = "SELECT decided FROM redrive.enqueue('job', key => %s, tenant => %s)"
    shop.conn.execute(f"CREATE ROLE {role} LOGIN")
    try:
        for statement in grants.removeprefix("sql\n").replace("TO shop", f"TO {role}").strip().rstrip(";").split(";"):
            shop.conn.execute(statement)
        set_max_waiting(shop.app, tenant("acme"), 1)
        set_max_waiting(shop.app, tenant("flagged"), 1, WhenFull.FLAG)

        def produce(key: str, tenant_name: str) -> str:
            with shop.conn.transaction():
                shop.conn.execute(f"SET LOCAL ROLE {role}")
                with pytest.raises(psycopg.errors.InsufficientPrivilege), shop.conn.transaction():
                    shop.rows("SELECT * FROM redrive.gate")
                decided: str = shop.row(call, key, tenant_name)[0]
                return decided

        assert [produce(key, "acme") for key in "11"] == ["created", "duplicate"]
        with pytest.raises(psycopg.Error) as caught:
            produce("2", "acme")
        assert caught.value.sqlstate == "RD101"
        produce("1", "flagged")
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            produce("2", "flagged")
        shop.conn.execute(f"GRANT INSERT ON redrive.transition TO {role}")
        assert produce("2", "flagged") == "created"
    finally:
        shop.conn.execute(f"DROP OWNED BY {role}")
        shop.conn.execute(f"DROP ROLE {role}")


# --- the command line -----------------------------------------------------------------------------------


@pytest.fixture(params=["sqlite", "postgres"])
def cli_ledger_url(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """The URL of a new ledger, in the settings of the working directory."""
    monkeypatch.chdir(tmp_path)
    for name in list(os.environ):
        if name.startswith("REDRIVE_"):
            monkeypatch.delenv(name)
    new_url: str = (
        f"sqlite:///{tmp_path / 'l.db'}" if request.param == "sqlite" else request.getfixturevalue("database")
    )
    monkeypatch.setenv("REDRIVE_LEDGER", new_url)
    ok("init", "-q")
    return new_url


@pytest.mark.full_except("sqlite")
def test_cli_reports_queue_depth_rejections_with_a_retry_delay(cli_ledger_url: str) -> None:
    job = ("enqueue", "work", "1", "--allow-unknown", "--default-policy")
    with Redrive(cli_ledger_url) as app:
        set_max_waiting(app, tenant("default"), 1)
        set_max_waiting(app, tenant("flagged"), 1, WhenFull.FLAG)
    ok(*job, "--key", "a")
    full = run(*job, "--key", "b")
    assert full.code == 1
    assert re.fullmatch(r"error: .*tenant default: 1 .*limit 1\b.*\nhint: .*not known.* 5 s\n", full.err)
    json_result = run(*job, "--key", "b", "-o", "json")
    assert (json_result.code, json_result.out) == (1, "")
    assert (json_result.error["code"], json_result.error["retry_after_s"]) == ("too_much_waiting", 5.0)
    assert "nothing was added" in ok(*job, "--key", "a").out
    ok("destination", "add", "d", "https://example.com/x", "--event-type", "*")
    event = run("publish", "paid", "1", "--event-id", "1", "-o", "json")
    assert (event.code, event.error["param"], event.error["retry_after_s"]) == (1, "tenant", 5.0)
    messages = [ok(*job, "--key", key, "--tenant", "flagged").out.partition(" ")[2].strip() for key in "abb"]
    assert messages[0] == "accepted"
    assert mentions(messages[1], "accepted", "queue depth", "tenant flagged")
    assert "nothing was added" in messages[2]
    status_text = " ".join(ok("status").out.split())
    assert "rejected too_much_waiting 3" in status_text
    assert "flagged 1 delivery accepted" in status_text


@pytest.mark.promise("admission-ceilings")
@pytest.mark.full_except("sqlite")
def test_publish_over_the_queue_depth_limit_names_the_destination(cli_ledger_url: str) -> None:
    for name in ("shop", "other"):
        ok("destination", "add", name, "https://example.com/x", "--event-type", "*")
    ok("limit", "set", "--destination", "shop", "--max-waiting", "1", "--when-full", "flag")
    assert ok("publish", "paid", "1", "--event-id", "1", "-o", "json").json["over_ceiling"] == []
    assert mentions(ok("publish", "paid", "1", "--unique").out, "2 deliveries", "queue depth", "destination shop")
    publication = ok("publish", "paid", "1", "--unique", "-o", "json").json
    assert publication["over_ceiling"] == ["destination shop"]
    histories = [ok("show", "--timeline", delivery_id).out for delivery_id in publication["deliveries"]]
    assert sum("limit: destination shop: more than 1" in history for history in histories) == 1


def test_custom_retry_policy_is_not_stored_when_the_queue_rejects_its_job(url: str) -> None:
    """A refused call leaves no policy: whoever sent it must send it along again."""
    with application(url) as app:
        set_max_waiting(app, tenant("default"), 1)
        app.enqueue("job", 1, key=1)
        policy = full_policy(max_attempts=17)
        with pytest.raises(TooMuchWaiting):
            app.enqueue("job", 2, key=2, policy=policy)
        assert query(url, "SELECT count(*) FROM redrive.policy WHERE version = %s", policy.version) == [(0,)]
        app.enqueue("job", 2, key=2, tenant="other", policy=policy)
        assert query(url, "SELECT count(*) FROM redrive.policy WHERE version = %s", policy.version) == [(1,)]
