"""Jobs through the public SQL functions, as any language enqueues them: one SELECT, in its own transaction."""

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from typing import Any

import psycopg
import pytest
from tests.ledger.sql_rig import Ledger, open_sql_ledger
from tests.support.policies import UNUSUAL, full_policy
from tests.support.waiting import DEADLINE_S, until

from redrive import Policy, Redrive
from redrive.app import JobSpec
from redrive.domain import identity
from redrive.domain.policy import JOBS, policy_table

pytestmark = pytest.mark.slow


@pytest.fixture
def ledger(database: str) -> Iterator[Ledger]:
    with open_sql_ledger(database) as opened_ledger:
        yield opened_ledger


@pytest.mark.promise("sql-functions")
def test_job_is_created_deduplicated_and_executed(ledger: Ledger) -> None:
    call = "SELECT delivery_id, decided FROM redrive.enqueue('job', %s, key => %s)"
    first_row = ledger.row(call, '{"total": 12.50, "order": 7}', '["order", 7]')
    assert first_row == (identity.to_text("dlv", identity.delivery_id("job", "default", ("order", 7))), "created")
    assert ledger.row(call, '{"order":7,"total":12.5}', '["order",7]') == (first_row[0], "duplicate")
    assert ledger.rejection(call, '{"order":7,"total":12.6}', '["order",7]') == ("RD100", {"n": 1})
    ledger.work()
    assert ledger.ran == [(first_row[0], {"order": 7, "total": 12.5})]
    assert ledger.rows("SELECT decided, path, producer FROM redrive.repeat ORDER BY repeat") == [
        ("duplicate", "sql", "shop-frontend"),
    ]
    report = ledger.app.operations.verify()
    assert report.ok, report.problems


VALUES = [
    None,
    {},
    {"b": [1, 2.0, 1e23, -0.0, 5e-324, 1e16], "a": {"z": None, "\u00e9": True}},
    {"nul": "a\x00b", "\x00": "\\u0000", "quote": '"\\/\n\x7f\u2028'},
    ["\U0001f4e6", "\uffff", {"\U00010000": 1, "\uffff": 2}],
    2**200,
    "text",
]


@pytest.mark.promise("sql-functions")
@pytest.mark.parametrize("sql_first", [True, False])
@pytest.mark.full_except("False")
def test_python_and_sql_compute_the_same_ids_and_payload_hashes(ledger: Ledger, sql_first: bool) -> None:
    def by_sql(n: int, value: object) -> tuple[Any, ...]:
        return ledger.row(
            "SELECT delivery_id, decided FROM redrive.enqueue('job', %s, key => %s, tenant => 'acme', scope => 'shop',"
            " destination => 'bank', priority => 1)",
            json.dumps(value, indent=1),
            json.dumps(["k", n]),
        )

    for n, value in enumerate(VALUES):
        if sql_first:
            delivery, decided = by_sql(n, value)
            assert decided == "created"
        job = ledger.app.enqueue(
            "job", value, key=("k", n), tenant="acme", scope="shop", destination="bank", priority=1
        )
        assert job.created is not sql_first
        if not sql_first:
            delivery, decided = by_sql(n, value)
            assert decided == "duplicate"
        assert job.delivery_id == delivery


@pytest.mark.promise("sql-functions")
def test_python_and_sql_store_the_same_delivery_fields(ledger: Ledger) -> None:
    options: dict[str, Any] = {"tenant": "acme", "scope": "shop", "destination": "bank"}
    policy = full_policy(max_attempts=9, max_age=10**9)
    python_jobs = [
        ledger.app.enqueue("job", {"a": 1}, key="p1"),
        ledger.app.enqueue("job", {"a": 1}, key="p2", priority=0, delay=60, **options),
        ledger.app.enqueue("job", {"a": 1}, key="p3", policy=policy),
    ]
    sql_rows = [
        ledger.row("SELECT delivery_id, decided FROM redrive.enqueue('job', '{\"a\": 1}', key => '\"s1\"')"),
        ledger.row(
            "SELECT delivery_id, decided FROM redrive.enqueue('job', '{\"a\": 1}', key => '\"s2\"', tenant => 'acme',"
            " scope => 'shop', destination => 'bank', priority => 0, delay => interval '1 minute')"
        ),
        ledger.row(
            "SELECT delivery_id, decided FROM redrive.enqueue('job', '{\"a\": 1}', key => '\"s3\"', policy => %s)",
            json.dumps(policy_table(policy)),
        ),
    ]
    for job, (delivery, decided) in zip(python_jobs, sql_rows, strict=True):
        assert decided == "created"
        assert ledger.facts(delivery) == ledger.facts(job.delivery_id)
    assert ledger.rows("SELECT key FROM redrive.delivery ORDER BY seq") == [
        (f"{prefix}{n}",) for prefix in "ps" for n in (1, 2, 3)
    ]
    specs = dict(ledger.rows("SELECT version, spec FROM redrive.policy"))
    assert specs[policy.version] == policy.spec()


@pytest.mark.promise("sql-functions")
def test_at_and_delay_set_the_due_time(ledger: Ledger) -> None:
    at = datetime(2031, 5, 6, 7, 8, 9, 123457, tzinfo=UTC)
    delivery, _ = ledger.row("SELECT delivery_id, decided FROM redrive.enqueue('job', key => '1', at => %s)", at)
    due = "SELECT first_due_at, first_due_at - first_queued_at FROM redrive.delivery WHERE delivery_id = %s"
    assert ledger.row(due, identity.from_text("dlv", delivery))[0] == (
        at - datetime(1970, 1, 1, tzinfo=UTC)
    ) // timedelta(microseconds=1)
    delivery, _ = ledger.row(
        "SELECT delivery_id, decided FROM redrive.enqueue('job', key => '2', delay => '1 day 00:00:00.000001')"
    )
    assert ledger.row(due, identity.from_text("dlv", delivery))[1] == 86_400_000_001


@pytest.mark.promise("sql-functions")
def test_sql_enqueue_follows_the_callers_transaction(ledger: Ledger) -> None:
    ledger.conn.execute("CREATE TABLE orders (n integer)")
    with ledger.conn.transaction(force_rollback=True):
        ledger.conn.execute("INSERT INTO orders VALUES (1)")
        assert ledger.row("SELECT decided FROM redrive.enqueue('job', key => '1')") == ("created",)
    assert ledger.count() == ledger.count("identity") == 0
    with ledger.conn.transaction():
        ledger.conn.execute("INSERT INTO orders VALUES (2)")
        assert ledger.row("SELECT decided FROM redrive.enqueue('job', '1', key => '1')") == ("created",)
        assert ledger.rejection("SELECT redrive.enqueue('job', '2', key => '1')") == ("RD100", {"n": 1})
        ledger.conn.execute("INSERT INTO orders VALUES (3)")  # a savepoint keeps the transaction usable
    assert ledger.rows("SELECT n FROM orders ORDER BY n") == [(2,), (3,)]
    assert ledger.row("SELECT payload FROM redrive.delivery") == (b"1",)


@pytest.mark.critical
@pytest.mark.promise("postgres-dedupe-race")
@pytest.mark.parametrize(("end", "decided"), [("COMMIT", "duplicate"), ("ROLLBACK", "created")])
@pytest.mark.full_except("COMMIT-duplicate")
def test_sql_enqueue_waits_for_an_open_transaction_with_the_same_key(
    ledger: Ledger, database: str, end: str, decided: str
) -> None:
    call = "SELECT decided FROM redrive.enqueue('job', '1', key => '1')"
    with ThreadPoolExecutor(1) as pool, psycopg.connect(database, autocommit=True) as other_conn:
        ledger.conn.execute("BEGIN")
        assert ledger.row(call) == ("created",)
        pid = other_conn.info.backend_pid
        later = pool.submit(lambda: other_conn.execute(call).fetchall())
        with psycopg.connect(database, autocommit=True) as watcher:
            waits = "SELECT wait_event_type = 'Lock' FROM pg_stat_activity WHERE pid = %s"
            until(lambda: watcher.execute(waits, [pid]).fetchone() == (True,), description="the second one waits")
        ledger.conn.execute(end)
        assert later.result(timeout=DEADLINE_S) == [(decided,)]
    assert ledger.count() == 1


@pytest.mark.promise("sql-functions")
def test_sql_enqueue_for_an_unknown_handler_requires_a_complete_retry_policy(ledger: Ledger) -> None:
    enqueue = "SELECT delivery_id FROM redrive.enqueue('billing', key => '1', policy => %s)"
    for incomplete in (None, "{}", json.dumps(policy_table(JOBS) | {"on_unknown": None})):
        with pytest.raises(psycopg.errors.InvalidParameterValue, match=r'no worker.* "billing"') as caught:
            ledger.row(enqueue, incomplete)
        assert "on_unknown" in str(caught.value.diag.message_hint)
    (delivery,) = ledger.row(enqueue, json.dumps(policy_table(JOBS)))
    job = ledger.app.enqueue("billing", key=2, policy=JOBS, allow_unknown=True)
    assert ledger.facts(delivery) == ledger.facts(job.delivery_id)


@pytest.mark.promise("sql-functions")
def test_sql_functions_reject_a_call_for_another_environment(ledger: Ledger) -> None:
    assert ledger.row("SELECT decided FROM redrive.enqueue('job', key => '1', environment => 'shop')") == ("created",)
    for call in (
        "enqueue('job', key => '2', environment => 'prod')",
        'enqueue_many(\'[{"handler": "job", "key": 2}]\', \'prod\')',
        "publish('a', '1', '1', environment => 'prod')",
        'publish_many(\'[{"event_type": "a", "payload": 1, "event_id": 1}]\', environment => \'prod\')',
    ):
        with pytest.raises(psycopg.Error, match="environment") as caught:
            ledger.rows(f"SELECT * FROM redrive.{call}")
        assert caught.value.sqlstate == "RD002"
    assert ledger.count() == 1
    assert ledger.count("event") == 0


@pytest.mark.promise("sql-functions")
def test_sql_payload_size_limit_is_configurable_per_session(ledger: Ledger) -> None:
    with ledger.conn.transaction():
        ledger.conn.execute("SET LOCAL redrive.max_payload_bytes = 2000000")
        row = ledger.row("SELECT decided FROM redrive.enqueue('job', to_json(repeat('x', 1999998)), key => '1')")
        assert row == ("created",)
    with pytest.raises(psycopg.errors.InvalidParameterValue, match="the limit is 1048576"):
        ledger.row("SELECT decided FROM redrive.enqueue('job', to_json(repeat('x', 1999998)), key => '2')")


@pytest.mark.promise("postgres-notify-hint")
def test_sql_enqueue_notifies_workers_only_when_the_notify_setting_is_on(ledger: Ledger, database: str) -> None:
    with psycopg.connect(database, autocommit=True) as listener:
        listener.execute("LISTEN redrive")
        ledger.row("SELECT * FROM redrive.enqueue('job', key => '1')")
        ledger.conn.execute("SET redrive.notify = 'on'")
        with ledger.conn.transaction():
            ledger.row("SELECT * FROM redrive.enqueue('job', key => '2')")
            ledger.rows('SELECT * FROM redrive.enqueue_many(\'[{"handler": "job", "key": 3}]\')')
            ledger.row("SELECT * FROM redrive.publish('a', '1', '1')")
        ledger.conn.execute("NOTIFY redrive, 'last'")
        payloads = []
        for notice in listener.notifies(timeout=DEADLINE_S):
            payloads.append(notice.payload)
            if notice.payload == "last":
                break
        assert payloads == ["", "last"]  # one for the transaction, none for the first enqueue


@pytest.mark.promise("sql-functions")
def test_sql_enqueue_many_reports_each_job_as_created_or_duplicate_and_raises_on_a_conflict(ledger: Ledger) -> None:
    ledger.app.enqueue("job", {"n": 1}, key=("old", 1))
    twice = policy_table(full_policy(max_attempts=2))
    items: list[dict[str, Any]] = [
        {"handler": "job", "key": ["old", 1], "payload": {"n": 1}},
        {"handler": "job", "key": "nul", "payload": "a\x00b", "tenant": "acme", "delay": 1.5},
        {"handler": "job", "key": "nul", "payload": "a\x00b"},
        {"handler": "job", "key": "nul", "payload": "a\x00b", "scope": None, "at": "2031-01-01T00:00:00.5+01:00"},
        {"handler": "other", "key": "a\x00", "policy": twice, "priority": 0, "delay": "00:00:02"},
        {"handler": "job", "key": "twice", "payload": 1},
    ]
    for conflicting in ({**items[0], "payload": {"n": 2}}, {**items[-1], "payload": 2}):
        assert ledger.rejection("SELECT redrive.enqueue_many(%s)", json.dumps([*items, conflicting])) == (
            "RD100",
            {"n": 7},
        )
    assert ledger.count() == 1
    rows = ledger.rows("SELECT n, delivery_id, decided FROM redrive.enqueue_many(%s)", json.dumps(items))
    assert [(n, decided) for n, _, decided in rows] == [
        (1, "duplicate"),
        (2, "created"),
        (3, "created"),
        (4, "duplicate"),
        (5, "created"),
        (6, "created"),
    ]
    ids = [identity.delivery_id(item["handler"], item.get("tenant", "default"), item["key"]) for item in items]
    assert [delivery for _, delivery, _ in rows] == [identity.to_text("dlv", raw) for raw in ids]
    waits = (
        "SELECT tenant, handler, payload, max_attempts, first_due_at - first_queued_at"
        " FROM redrive.delivery ORDER BY seq"
    )
    assert sorted(ledger.rows(waits)[1:]) == [
        ("acme", "job", b'"a\\u0000b"', 3, 1_500_000),
        ("default", "job", b'"a\\u0000b"', 3, 0),
        ("default", "job", b"1", 3, 0),
        ("default", "other", b"null", 2, 2_000_000),
    ]
    assert ledger.rows("SELECT * FROM redrive.enqueue_many('[]')") == []
    report = ledger.app.operations.verify()
    assert report.ok, report.problems


@pytest.mark.promise("sql-functions")
def test_python_deduplicates_a_large_batch_enqueued_by_sql(ledger: Ledger) -> None:
    specs = [JobSpec("job", {"n": n, "half": n / 2}, key=("b", n), tenant=f"t{n % 7}") for n in range(500)]
    items = [{"handler": "job", "payload": s.payload, "key": s.key, "tenant": s.tenant} for s in specs]
    rows = ledger.rows("SELECT n, delivery_id, decided FROM redrive.enqueue_many(%s)", json.dumps(items))
    assert [decided for _, _, decided in rows] == ["created"] * 500
    duplicates = ledger.app.enqueue_many(specs)
    assert [(job.delivery_id, job.created) for job in duplicates] == [(delivery, False) for _, delivery, _ in rows]


@pytest.mark.promise("sql-functions")
def test_sql_functions_work_when_their_schema_is_not_on_the_search_path(database: str) -> None:
    with Redrive(f"{database}?schema=work_of_shop", environment="shop") as app:
        app.init()
        with psycopg.connect(database, autocommit=True, options="-c search_path=pg_temp") as conn:
            items = json.dumps(
                [{"handler": "job", "key": [1, ["a\\u0000"]], "payload": [0.5, {}], "policy": policy_table(JOBS)}]
            )
            assert conn.execute("SELECT decided FROM work_of_shop.enqueue_many(%s)", (items,)).fetchall() == [
                ("created",)
            ]
            events = json.dumps([{"event_type": "a", "payload": 1, "event_id": 1}])
            assert conn.execute("SELECT decided FROM work_of_shop.publish_many(%s)", (events,)).fetchall() == [
                ("created",)
            ]


@pytest.mark.promise("policy-overlay")
def test_policy_of_a_call_changes_only_the_fields_that_it_sets(ledger: Ledger) -> None:
    ledger.app.handler("pay", policy=UNUSUAL)(lambda context, payload: None)
    ledger.work()
    enqueue = "SELECT delivery_id FROM redrive.enqueue('pay', key => %s, policy => %s)"
    enqueue_many = "SELECT delivery_id FROM redrive.enqueue_many(%s)"
    for name, value in policy_table(JOBS).items():
        changes = {"max_attempts": None, name: value}
        expected = UNUSUAL.overlay(Policy(**changes))
        (single,) = ledger.row(enqueue, json.dumps(name), json.dumps(changes))
        (listed,) = ledger.row(enqueue_many, json.dumps([{"handler": "pay", "key": [name], "policy": changes}]))
        for delivery in (single, listed):
            assert int(ledger.app.operations.show(delivery).policy_version) == expected.version
    for refused, error in (({"floor": "11 minutes"}, "more than cap"), ({"max_age": 3600}, "with a unit")):
        with pytest.raises(psycopg.errors.InvalidParameterValue, match=error):
            ledger.row(enqueue, "1", json.dumps(refused))
