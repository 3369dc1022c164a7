"""PostgreSQL roles keep working after a migration with the grants that earlier releases documented."""

import asyncio
import json

import psycopg
import pytest
from tests.support import stored
from tests.support.broker_rig import connect, new_queue

from redrive import DestinationSettings, JobSpec, Redrive
from redrive.domain.limits import Gate
from redrive.errors import Conflict
from redrive.ledger.maintenance.limit_cleaner import clean_up
from redrive.operations.erasure.engine import TenantEraser

pytestmark = [pytest.mark.promise("deploy-earlier-ledger"), pytest.mark.real_migrations, pytest.mark.full]
PRODUCER = """
GRANT USAGE ON SCHEMA redrive TO {role};
GRANT SELECT ON redrive.ledger, redrive.handler, redrive.destination, redrive.subscription, redrive.schema_migration
  TO {role};
GRANT SELECT, INSERT ON redrive.identity, redrive.delivery, redrive.delivery_state, redrive.event, redrive.policy,
  redrive.repeat, redrive.repeat_count, redrive.rejection TO {role};
GRANT UPDATE ON redrive.repeat_count, redrive.rejection TO {role};
GRANT UPDATE (seq) ON redrive.delivery TO {role};
GRANT USAGE ON ALL SEQUENCES IN SCHEMA redrive TO {role};
"""
EVERY_TABLE = "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA redrive TO {role};"
GRANTS = {
    "producer": PRODUCER,
    "merging": PRODUCER
    + """GRANT SELECT, INSERT, UPDATE ON redrive.pending_key, redrive.delivery_state TO {role};
    GRANT SELECT, INSERT ON redrive.transition TO {role};""",
    "worker": PRODUCER
    + EVERY_TABLE
    + """ALTER DEFAULT PRIVILEGES IN SCHEMA redrive GRANT SELECT, INSERT, UPDATE, DELETE ON TABLES TO {role};
    ALTER DEFAULT PRIVILEGES IN SCHEMA redrive GRANT USAGE ON SEQUENCES TO {role};""",
    "without-defaults": PRODUCER + EVERY_TABLE,
}


@pytest.fixture
def urls(request: pytest.FixtureRequest, database: str):
    """The URL of each role, after this release has migrated an empty ledger of the version in the parameter."""
    stored.load(getattr(request, "param", "0.6.0.dev0+1167db8"), database, "empty")
    roles = {kind: f"{kind}_{database.rpartition('/')[2]}" for kind in GRANTS}
    with psycopg.connect(database, autocommit=True) as conn:
        for kind, role in roles.items():
            conn.execute(f'CREATE ROLE "{role}" LOGIN; ' + GRANTS[kind].format(role=f'"{role}"'))
        try:
            with Redrive(database) as app:
                app.init()
            yield {kind: database.replace("postgres@", f"{role}@") for kind, role in roles.items()}
        finally:
            for role in roles.values():
                conn.execute(f'DROP OWNED BY "{role}"; DROP ROLE "{role}"')


def application(url: str, ran: list) -> Redrive:
    app = Redrive(url)
    app.handler("job")(lambda context, payload: ran.append((payload, context.metadata)))
    return app


def test_producers_and_workers_need_no_new_grants(urls: dict[str, str], database: str) -> None:
    ran: list = []
    with application(database, ran) as owner:
        owner.enqueue("job", "old", key="options", if_pending="keep", metadata={"user": 7})
        with application(urls["producer"], ran) as app:
            assert [app.enqueue("job", "plain", key=1).created for _ in range(2)] == [True, False]
        with application(urls["merging"], ran) as app:
            for key in ("merged", "merged", "options"):
                app.enqueue("job", "first", key=key, if_pending="replace")
                app.enqueue("job", key, key=key, debounce=0)
        with application(urls["worker"], ran) as app:
            assert app.batch([]).status().state == "succeeded"
            app.enqueue("job", "ordered", key=2, lock=1, pool="reports")
            app.run(burst=True)
        assert sorted(ran) == [("merged", {}), ("options", {"user": 7}), ("ordered", {}), ("plain", {})]
        owner.destinations.add("hooks", DestinationSettings(url="https://example.com/", event_types=("*",)))
        with application(urls["producer"], ran) as app:
            assert len(app.publish("order.paid", {}, event_id=1).deliveries) == 1
        assert owner.operations.verify().problems == ()
    with psycopg.connect(urls["producer"]) as conn, pytest.raises(psycopg.errors.InsufficientPrivilege):
        conn.execute("SELECT * FROM redrive.job_options")


def test_worker_role_enforces_an_inherited_limit(urls: dict[str, str], database: str) -> None:
    ran: list = []
    with application(database, ran) as owner, application(urls["worker"], ran) as app:
        owner.limits.set(Gate.for_tenant("*"), rate="1/h", burst=2)
        owner.limits.set(Gate.for_tenant("*", handler="job"), concurrency=1)
        owner.enqueue_many([JobSpec("job", tenant, key, tenant) for tenant in ("acme", "globex") for key in range(3)])
        app.run(burst=True)
        clean_up(app.ledger)
        assert sorted(payload for payload, _ in ran) == ["acme", "acme", "globex", "globex"]
        assert app.ledger.read_sync(lambda tx: tx.rows("SELECT seq FROM {schema}.permit")) == []


@pytest.mark.parametrize("urls", ["0.6.0.dev0+1167db8", "0.6.0"], indirect=True)
def test_basic_producer_sends_fifo_groups_in_order(request: pytest.FixtureRequest, urls: dict[str, str]) -> None:
    table = new_queue(request, "sqs.fifo")

    async def send_async(app: Redrive) -> None:
        await app.send_async("orders", "3", key=3, group="a", priority=0)
        async with await psycopg.AsyncConnection.connect(urls["producer"]) as conn:
            await app.send_async("orders", "4", key=4, group="a", priority=0, connection=conn)

    with Redrive(urls["producer"], queues={"orders": table}) as app, psycopg.connect(urls["producer"]) as conn:
        app.send("orders", "1", key=1, group="a", priority=3)  # without its sequence, this would be published last
        app.send("orders", "rolled back", key=0, group="a", connection=conn)
        conn.rollback()
        conn.isolation_level = psycopg.IsolationLevel.SERIALIZABLE
        assert [app.send("orders", "2", key=2, group="a", connection=conn).created for _ in range(2)] == [True, False]
        conn.commit()
        asyncio.run(send_async(app))
    with Redrive(urls["worker"], queues={"orders": table}) as app, connect(table) as client:
        client.setup()
        app.run(burst=True)
        assert [item.message.body for item in client.take(4)] == [b"1", b"2", b"3", b"4"]
        assert app.operations.verify().ok
        assert app.ledger.read_sync(lambda tx: tx.rows("SELECT count(*) FROM {schema}.order_member")) == [(4,)]


def test_producer_cannot_block_a_delivery_of_another_transaction(urls: dict[str, str], database: str) -> None:
    ran: list = []
    with application(database, ran) as owner, psycopg.connect(urls["producer"]) as conn:
        owner.enqueue("job", "before", key=1)
        conn.execute("SELECT txid_current()")
        owner.enqueue("job", "during", key=2)
        seqs = [seq for (seq,) in conn.execute("SELECT seq FROM redrive.delivery")]
        rows = [[seq, 1, seq, 1, "stuck"] for seq in seqs], [[seq, 1, seq] for seq in seqs]
        conn.execute("SELECT redrive.enrol(%s::jsonb, %s::jsonb)", [json.dumps(part) for part in rows])
        conn.commit()
        assert conn.execute("SELECT hold, blocked_us FROM redrive.delivery_state").fetchall() == [(0, None)] * 2
        assert owner.ledger.read_sync(lambda tx: tx.rows("SELECT * FROM {schema}.order_member")) == []


def test_merging_producer_passes_on_batch_membership_and_pause_credit(urls: dict[str, str], database: str) -> None:
    with application(database, []) as owner, application(urls["merging"], []) as app:
        batch = owner.batch([JobSpec("job", "old", 1, if_pending="replace")])
        deadline_at = owner.operations.show(next(batch.members()).delivery).deadline_at
        owner.pause(handler="job", as_is=True, reason="outage")
        job = app.enqueue("job", "new", key=1, if_pending="replace")
        assert owner.operations.show(job.delivery_id).deadline_at > deadline_at
        assert (batch.cancel(reason="wrong file").waiting, next(batch.members()).delivery) == (1, job.delivery_id)
    for call in ("share_member(1)", "pass_batch_roles(1, 2, '')", "paused_spans('job', 'default')"):
        with psycopg.connect(urls["producer"]) as conn, pytest.raises(psycopg.errors.InsufficientPrivilege):
            conn.execute(f"SELECT redrive.{call}")


def test_worker_role_erases_a_tenant(urls: dict[str, str]) -> None:
    with application(urls["worker"], []) as app:
        job = app.enqueue("job", key=1, tenant="acme")
        app.cancel(job.id, reason="private")
        checkpoint, eraser = app.audit.checkpoint(), TenantEraser(app.ledger)
        eraser.start("acme", actor="ann", reason="account closed")
        assert eraser.run("acme").state == "done"
        assert app.audit.verify([checkpoint]).ok
        assert "private" not in str(list(app.audit.export()))
        assert app.operations.verify().problems == ()
    with psycopg.connect(urls["without-defaults"]) as conn:
        assert conn.execute("SELECT tenant FROM redrive.tenant_erasure FOR UPDATE").fetchall() == [("acme",)]


def test_sql_publish_keeps_its_grants_and_a_dependent_view_is_never_dropped(database: str) -> None:
    stored.load("0.6.0", database, "empty")
    role = f"shop_{database.rpartition('/')[2]}"
    privileges = "SELECT unnest(proacl)::text FROM pg_proc WHERE oid = 'redrive.publish'::regproc ORDER BY 1"
    publish = "SELECT decided FROM redrive.publish('order.paid', '{}', '1')"
    with psycopg.connect(database, autocommit=True) as conn, Redrive(database) as app:
        conn.execute(f"""
            CREATE ROLE "{role}"; {PRODUCER.format(role=f'"{role}"')}
            REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA redrive FROM PUBLIC;
            ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC;
            GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA redrive TO "{role}";
            CREATE VIEW published AS {publish}""")
        try:
            old_privileges = conn.execute(privileges).fetchall()
            assert conn.execute(publish, prepare=True).fetchone() == ("created",)
            with pytest.raises(Conflict, match=r"view public\.published depends on function redrive\.publish"):
                app.init()
            assert conn.execute("TABLE published").fetchone() == ("duplicate",)
            conn.execute("DROP VIEW published")
            app.init()
            assert conn.execute(privileges).fetchall() == old_privileges
            conn.execute(f'SET ROLE "{role}"')
            assert conn.execute(publish, prepare=True).fetchone() == ("duplicate",)
            assert conn.execute(publish.replace("'1'", "'2', delay => '1h', version => 2")).fetchone() == ("created",)
        finally:
            conn.execute(f'RESET ROLE; DROP OWNED BY "{role}"; DROP ROLE "{role}"')


@pytest.mark.parametrize("version", ["0.6.0", "1.0.0rc2.dev0+244cc2f"])
def test_renamed_functions_keep_their_grants_where_public_may_not_execute(database: str, version: str) -> None:
    stored.load(version, database, "empty" if version == "0.6.0" else "split-sequences")
    role = f"worker_{database.rpartition('/')[2]}"
    ran: list = []
    with psycopg.connect(database, autocommit=True) as conn, Redrive(database) as owner:
        conn.execute(f"""
            CREATE ROLE "{role}" LOGIN; {GRANTS["worker"].format(role=f'"{role}"')}
            REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA redrive FROM PUBLIC;
            ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC;
            GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA redrive TO "{role}";
            UPDATE redrive.worker SET stopped_at = seen_at;
            UPDATE redrive.ledger SET environment = 'development'""")
        try:
            owner.init()
            url = database.replace("postgres@", f"{role}@")
            with application(url, ran) as app, psycopg.connect(url, autocommit=True) as producer:
                app.enqueue("job", "library", key=1)
                app.run(burst=True)
                producer.execute("""SELECT redrive.enqueue('job', '"sql"', '2')""")
                app.run(burst=True)
            assert sorted(ran) == [("library", {}), ("sql", {})]
            public = "SELECT has_function_privilege('public', %s::regproc, 'EXECUTE')"
            for name in ("enqueue", "publish", "accept", "publish_events", "reserve"):
                assert conn.execute(public, [f"redrive.{name}"]).fetchone() == (False,)
        finally:
            conn.execute(f'DROP OWNED BY "{role}"; DROP ROLE "{role}"')
