"""Every statement of the PostgreSQL ledger: it prepares, and its plan holds.

PostgreSQL plans by what ANALYZE last saw, and a prepared statement may keep the plan it was given on an empty ledger.
So each plan is looked at on a new ledger, with one delivery, on a backlog, among finished deliveries, and with
statistics from before the ledger grew; with the values given and without (a generic plan).
"""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import psycopg
import pytest
from tests.support.reads_support import START, LedgerHarness

from redrive import Context, JobSpec, Redrive, Retry
from redrive.domain.delivery import Disposition
from redrive.domain.units import DAY, HOUR, SECOND
from redrive.ledger.postgres.statements import get_statement
from redrive.ledger.postgres.tx import PsycopgTx
from redrive.ledger.queries.builder import delivery_statement
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.queries.schema import compile_statement
from redrive.ledger.queries.search import count_statement, dead_statement
from redrive.ledger.statements import StatementName, load_statements

PREPARABLE = re.compile(r"(SELECT|INSERT|UPDATE|DELETE|WITH)\b")


def statement_text(name: str) -> str:
    return get_statement(name, "redrive").dollar


@pytest.fixture(scope="module")
def empty_ledger(postgres: Any) -> Iterator[psycopg.Connection[Any]]:
    """A session at a new ledger."""
    name = postgres.create_database()
    LedgerHarness(postgres.url(name, notify="off")).close()
    with psycopg.connect(postgres.url(name), autocommit=True, prepare_threshold=None) as conn:
        yield conn
    postgres.drop_database(name)


@pytest.mark.promise("postgres-statements")
@pytest.mark.parametrize(
    "name", [name for name in sorted(load_statements("postgres")) if PREPARABLE.match(statement_text(name))]
)
def test_every_statement_prepares_and_binds_plain_values(empty_ledger: psycopg.Connection[Any], name: str) -> None:
    """Each parameter is cast, so that any driver can bind plain integers, text and bytes."""
    if name == "migration_schema_publications" and empty_ledger.info.server_version < 150000:
        name = "migration_publications"  # the only one of the two that the migrator runs there
    empty_ledger.execute("DEALLOCATE ALL")
    empty_ledger.execute(f"PREPARE statement AS {statement_text(name)}")
    ((types,),) = empty_ledger.execute("SELECT parameter_types::text[] FROM pg_prepared_statements")
    assert set(get_statement(name, "redrive").order) == set(range(len(types)))
    assert set(types) <= {"bigint", "integer", "smallint", "text", "bytea", "boolean"}


# --- plans -------------------------------------------------------------------------------------------

FILL = """
INSERT INTO redrive.identity (seq, first_seen, delivery_id, payload_hash)
SELECT n, 0, decode(lpad(to_hex(n), 32, '0'), 'hex'), '' FROM generate_series(%(first)s::bigint, %(last)s::bigint) n;
INSERT INTO redrive.delivery (seq, policy_version, deadline_at, first_queued_at, first_due_at, max_attempts,
  envelope_version, delivery_id, payload_hash, handler, tenant, destination, key, content_type, payload)
SELECT n, 1, %(due)s::bigint + 86400000000, %(due)s, %(due)s, 3, 1, decode(lpad(to_hex(n), 32, '0'), 'hex'), '',
  'webhook', 't' || n %% 7, 'd' || n %% 5, 'k', 'x', '' FROM generate_series(%(first)s::bigint, %(last)s::bigint) n;
INSERT INTO redrive.delivery_state (seq, route, flow, deadline_at, available_at, fence, generation, attempt,
  max_attempts, lane, priority, disposition)
SELECT n, 7 + n %% 3, n %% 35, %(due)s::bigint + 86400000000, %(due)s::bigint + n, 0, 0, 0, 3, 0, 2, 0
FROM generate_series(%(first)s::bigint, %(last)s::bigint) n;
INSERT INTO redrive.attempt (seq, fence, started_at, ended_at, duration, generation, number, outcome, category)
SELECT n, 1, 0, 0, 0, 0, 1, 'delivered', 'ok' FROM generate_series(%(first)s::bigint, %(last)s::bigint) n;
INSERT INTO redrive.transition (seq, at, fence, generation, kind)
SELECT n, 0, 0, 0, 'held' FROM generate_series(%(first)s::bigint, %(last)s::bigint, 10) n;
INSERT INTO redrive.dead_letter (seq, generation, attempts, policy_version, died_at, ambiguous, handler, tenant,
  destination, cause, category)
SELECT n, 0, 1, 1, 0, 0, 'webhook', 't' || n %% 7, 'd' || n %% 5, 'permanent', 'dns'
FROM generate_series(%(first)s::bigint, %(last)s::bigint, 10) n;
INSERT INTO redrive.event (event_seq, accepted_at, envelope_version, fan_out, event_id, event_key, event_type, tenant,
  content_type, payload_hash, payload)
SELECT n, 0, 1, 0, decode(lpad(to_hex(n), 32, '0'), 'hex'), 'e', 't.x', 't1', 'x', '', ''
FROM generate_series(%(first)s::bigint, %(last)s::bigint) n
"""
LEASE = (
    "UPDATE redrive.delivery_state SET disposition = 1, attempt = 1, fence = 1, leased_by = 1, "
    " started_at = available_at, leased_until = available_at + 30000000 WHERE seq <= %s"
)
FINISH = (
    "UPDATE redrive.delivery_state SET disposition = 2, leased_by = NULL, leased_until = NULL, started_at = NULL"
    " WHERE seq <= %s"
)
FEW = {"empty", "one"}
SHAPES = ("new", "empty", "one", "backlog", "future", "finished", "grown", "emptied")
MANY = 20_000


def fill_to_shape(conn: psycopg.Connection[Any], shape: str) -> None:
    def fill(first: int, last: int, due: int = START) -> None:
        conn.execute("SET session_replication_role = replica")
        for statement in FILL.split(";\n"):
            conn.execute(statement, {"first": first, "last": last, "due": due})

    if shape in ("one", "grown"):
        fill(1, 1)
    elif shape in ("backlog", "finished", "emptied"):
        fill(1, MANY)
    elif shape == "future":
        fill(1, MANY, START + 3600 * SECOND)
    if shape in ("finished", "emptied"):
        # All but ten when the statistics were taken; or all, and then there is a backlog again.
        for statement in (LEASE, FINISH):
            conn.execute(statement, (MANY if shape == "emptied" else MANY - 10,))
    if shape != "new":
        conn.execute("VACUUM ANALYZE")
    if shape == "grown":
        fill(2, MANY)
    elif shape == "emptied":
        fill(MANY + 1, 2 * MANY)


@pytest.fixture(scope="module", params=SHAPES)
def shape(request: pytest.FixtureRequest, postgres: Any) -> Iterator[tuple[str, psycopg.Connection[Any]]]:
    """A session at a ledger whose statistics were taken in some state."""
    name = postgres.create_database()
    LedgerHarness(postgres.url(name, notify="off")).close()
    with psycopg.connect(postgres.url(name), autocommit=True) as conn:
        conn.execute("ALTER TABLE redrive.delivery_state SET (autovacuum_enabled = off)")
        fill_to_shape(conn, request.param)
    # A session of its own: settings of the one that filled it are gone.
    with psycopg.connect(postgres.url(name), autocommit=True, cursor_factory=psycopg.RawCursor) as conn:
        yield request.param, conn
    postgres.drop_database(name)


def nodes(plan: dict[str, Any]) -> Iterator[dict[str, Any]]:
    yield plan
    for part in plan.get("Plans", ()):
        yield from nodes(part)


def explain(
    conn: psycopg.Connection[Any],
    text: str,
    values: Any,
    *,
    generic: bool,
    with_planner_settings: bool = True,
    options: str = "FORMAT JSON",
) -> list[dict[str, Any]]:
    """The nodes of a statement's plan, as the ledger's own reads have it planned, or its other transactions."""
    with conn.transaction(force_rollback=True):
        conn.execute(statement_text("session_settings"))
        if with_planner_settings:
            conn.execute(statement_text("steady_plans"), ["off"])
        conn.execute(f"SET LOCAL plan_cache_mode = force_{'generic' if generic else 'custom'}_plan")
        conn.execute(f"PREPARE looked AS {text}")
        try:
            arguments = ", ".join("NULL" if v is None else f"'{v}'" for v in values)
            call = f"EXECUTE looked({arguments})" if arguments else "EXECUTE looked"
            ((plans,),) = conn.execute(f"EXPLAIN ({options}) {call}")
        finally:
            conn.execute("DEALLOCATE looked")
    return list(nodes(plans[0]["Plan"]))


BIG = {"delivery", "delivery_state", "attempt", "identity", "event", "transition", "dead_letter"}
NOW = START + HOUR
KEYED: dict[str, list[Any]] = {
    "age_extend": [json.dumps([[5, 60, 0, 1], [6, 60, 0, 1]])],
    "age_note": [json.dumps([[5, 60, 0, 1]]), NOW],
    "age_rows": ["[5, 6, 7]"],
    "age_seqs_all": [5, 1000],
    "age_seqs_destination": [5, 1000, "d1"],
    "age_seqs_tenant": [5, 1000, "t1"],
    "attempt_find": [5, 1],
    "attempt_span": [5, 0],
    "attempts": [5],
    "callback_source": [5, 0],
    "cancel_request": [5],
    "cancel_waiting": [5],
    "dead_letters": [5],
    "delivery_named": [5],
    "doctor_aged": [5, 100],
    "doctor_attempts": [5, 100],
    "doctor_deliveries": [100],
    "doctor_generations": [5, 100],
    "event_find": ["\\x00"],
    "events_among": ["\\x00"],
    "first_budget": [5],
    "hold_one": [5, 2],
    "hold_pending": ["d1"],
    "identities_among": ["\\x00"],
    "identity_find": ["\\x00"],
    "metrics_letters": [100, 100],
    "overview_accepted": [],
    "overview_accepted_tenant": ["t1"],
    "payload": [5],
    "payload_stored_hash": [5],
    "payload_size": [5],
    "replay_planned_items": [1, 0, 2000],
    "receiver_duplicate_add": [json.dumps({"5": 1, "6": 1})],
    "repeats": [5],
    "repeats_of": [5],
    "reuse_job_source": [5],
    "show": [5],
    "standing": [5],
    "state_close": [5, 1, 0, 1, NOW, None, 0, 0, 0, "ok", 0],
    "state_find": [5],
    "states_find": ["{5,6,7}"],
    "states_lock": ["{5,6,7}"],
    "transition_known": [5, "held", 0, None],
    "transitions": [5],
    "verify_attempt": [5, 2000],
    "verify_dead_letter": [5, 2000],
    "verify_delivery": [5, 2000],
    "verify_event": [5, 2000],
    "verify_event_payload": [5, 2000],
    "verify_identity": [5, 2000],
    "verify_orphans": ["\\x00", 2000],
    "verify_payload": [5, 2000],
    "verify_repeat": [5, 2000],
    "verify_state": [5, 2000],
    "verify_transition": [5, 2000],
    "verify_top": [],
    "verify_window": [5, 2000, 99999],
    "stats_arrivals": [5, '["d1"]', '["t1"]', 100, START, START, START, START],
    "stats_first_since": [5, 1, 1000],
    "stats_span": [],
    "why_handlers": [100, 100],
    "why_known": ["t1"],
    "why_newest_destination": ["d1", NOW, 100],
    "why_state": [5],
}
"""Statements that find rows by key, and values for them."""
ENDS, READY, HELD = "delivery_state_ends", "delivery_state_ready", "delivery_state_held"
FAIR, ASLEEP, PARKED = "delivery_state_fair", "delivery_state_scheduled", "delivery_state_parked"
LIVE: dict[str, tuple[list[Any], set[str]]] = {
    "count_live": ([100], {ENDS}),
    "stats_ended": ([NOW, 100], {ENDS, "delivery_state_pkey"}),
    "stats_shares": ([7, 0, 100], {FAIR, PARKED}),
    "why_ahead": ([7, 0, 0, 7, 2, NOW, 5, NOW, 100], {FAIR, PARKED}),
    "why_attempted": ([7, 0, 7, 0, 7, 2, 100], {FAIR, "delivery_state_aside"}),
    "why_marked": ([7, 0, 7, 0, 7, 2, 1000, 100], {FAIR, "delivery_state_aside"}),
    "routes_aside": ([100], {"delivery_state_aside"}),
    "why_line": ([7, 0, 0, 35, NOW, 100], {FAIR, PARKED}),
    "why_live": (["django.default", NOW, None, "d1", 100], {ENDS, "delivery_pkey", "job_options_pkey"}),
    "why_live_tenant": ([0, NOW, None, 100, "[7]"], {FAIR, "delivery_state_aside", ENDS, "delivery_pkey"}),
    "due_scan": (
        [NOW, 100, "{7}", 100, False, 5],
        {"delivery_state_claimable", PARKED, ASLEEP, "delivery_state_solo", "delivery_pkey", "destination_pkey"},
    ),
    "due_flows": ([False, "{7}", 100], {FAIR, PARKED, "delivery_pkey", "destination_pkey"}),
    "due_in_flows": ([False, json.dumps([[7, 0, 0, 7]]), NOW, 100, 100], {FAIR, PARKED}),
    "due_isolated": ([NOW, 100], {"delivery_state_solo", "delivery_pkey", "job_options_pkey"}),
    "count_newest": ([100], {"delivery_state_pkey"}),
    "metrics_live": ([100], {ENDS, HELD, "pg_class_oid_index"}),
    "metrics_longest_waits": (
        [NOW, "{7}", 100, 10],
        {FAIR, PARKED, ASLEEP, "delivery_state_solo", "delivery_pkey", "destination_pkey", "gate_pkey"},
    ),
    "count_ready": ([100], {READY}),
    "hold_destination": (["d1", 1000, 1, 0, 0], {"delivery_by_destination", "delivery_state_pkey"}),
    "hold_destinations": ([], {HELD, "delivery_pkey"}),
    "leases": ([NOW], {ENDS}),
    "outstanding": ([7], {READY, ENDS}),
    "reap_ages": ([NOW, 100, 0], {ENDS, "delivery_pkey", "job_options_pkey", "handler_pkey"}),
    "reap_leases": ([NOW, 100, 0], {ENDS}),
    "route_name": ([7], {READY, "delivery_pkey"}),
    "route_waiting": ([7, 100], {READY}),
    "routes_waiting": ([100], {READY}),
}
"""Statements on live work: the indexes that they walk, and no others, in the order that the index gives."""


def indexes_used(plan_nodes: list[dict[str, Any]]) -> set[str]:
    return {node["Index Name"] for node in plan_nodes if "Index Name" in node}


def assert_no_scan(plan_nodes: list[dict[str, Any]], name: str) -> None:
    for node in plan_nodes:
        kind = node["Node Type"]
        if node.get("Relation Name") in BIG:
            assert "Seq Scan" not in kind, f"{name} scans {node['Relation Name']}"
            assert "Bitmap" not in kind, f"{name} makes a bitmap of {node['Relation Name']}"
        assert kind not in ("Hash Join", "Merge Join"), f"{name}: {kind}"


@pytest.mark.slow
@pytest.mark.promise("postgres-plans")
@pytest.mark.parametrize("generic", [False, True], ids=["custom", "generic"])
@pytest.mark.full_except("grown")
def test_key_lookups_avoid_table_scans_whatever_the_planner_statistics(
    shape: tuple[str, psycopg.Connection[Any]], generic: bool
) -> None:
    state, conn = shape
    for name, values in KEYED.items():
        plan_nodes = explain(conn, statement_text(name), values, generic=generic)
        assert_no_scan(plan_nodes, name)
        # Of indexes on nothing, or on one row, one is as good as another until the next plan is made.
        partial = indexes_used(plan_nodes) & {ENDS, READY, HELD}
        assert state in FEW or not partial, f"{name} looks through {partial}"


@pytest.mark.slow
@pytest.mark.promise("postgres-plans")
@pytest.mark.parametrize("generic", [False, True], ids=["custom", "generic"])
@pytest.mark.full_except("grown")
def test_queries_on_unfinished_deliveries_use_indexes_whatever_the_planner_statistics(
    shape: tuple[str, psycopg.Connection[Any]], generic: bool
) -> None:
    state, conn = shape
    for name, (values, indexes) in LIVE.items():
        plan_nodes = explain(conn, statement_text(name), values, generic=generic)
        assert_no_scan(plan_nodes, name)
        used_indexes = indexes_used(plan_nodes)
        if state in FEW:
            used_indexes, indexes = (
                {index for index in index_names if index.startswith("delivery_state")}
                for index_names in (used_indexes, indexes)
            )
        assert used_indexes == indexes, f"{name} walks {used_indexes}"
        sort_nodes = [node for node in plan_nodes if node["Node Type"] in ("Sort", "Incremental Sort")]
        may_sort = (
            "count_newest",
            "due_scan",
            "due_in_flows",
            "metrics_longest_waits",
            "why_live",
            "why_live_tenant",
            "why_marked",
        )  # those group what was read
        assert name in may_sort or not sort_nodes, f"{name} sorts"
        for node in plan_nodes:
            if node.get("Index Name") == ENDS and name not in ("count_live", "metrics_live", "why_live"):
                assert "<=" in node.get("Index Cond", ""), f"{name} reads all live work"


@pytest.mark.slow
@pytest.mark.promise("postgres-plans")
@pytest.mark.parametrize("shape", ["backlog"], indirect=True)
def test_tenant_query_reads_few_expiring_rows_of_other_tenants(
    shape: tuple[str, psycopg.Connection[Any]],
) -> None:
    _, conn = shape
    values = [1, START + DAY - SECOND, None, 100, "[7]"]
    plan_nodes = explain(conn, statement_text("why_live_tenant"), values, generic=False, options="ANALYZE, FORMAT JSON")
    rows_by_index = {
        node["Index Name"]: (node["Actual Rows"] + node.get("Rows Removed by Filter", 0)) * node["Actual Loops"]
        for node in plan_nodes
        if node.get("Relation Name") == "delivery_state"
    }
    assert rows_by_index[ENDS] <= 100, rows_by_index


STEADY = {"count_live", "count_newest", "count_ready", "leases", "route_name", "route_waiting"}
STEADY |= {"routes_waiting", "routes_aside", "hold_destination", "hold_destinations", "hold_pending"}
STEADY |= {
    "events_among",
    "identities_among",
    "overview_accepted",
    "overview_accepted_tenant",
    "due_flows",
    "due_in_flows",
    "due_scan",
    "due_isolated",
}
STEADY |= {name for name in (*KEYED, *LIVE) if name.startswith(("why_", "stats_", "doctor_", "metrics_"))}
STEADY |= {"age_extend", "age_note", "age_rows", "age_seqs_all", "age_seqs_destination", "age_seqs_tenant"}
"""What only people's reads and decisions ask, and giving ages back, with steady plans."""
BITMAPS = {"outstanding", "reap_ages", "reap_leases"}
"""What may read all that has run out at once where statistics say that it is little: it is to be read anyway."""


@pytest.mark.slow
@pytest.mark.promise("postgres-plans")
@pytest.mark.full_except("grown")
def test_worker_statements_use_indexes_on_large_tables_without_planner_settings(
    shape: tuple[str, psycopg.Connection[Any]],
) -> None:
    """A table of a few rows is read at once; any bigger one by its indexes, on the values given."""
    state, conn = shape
    if state in FEW | {"new"}:
        return
    for name, values in KEYED.items():
        if not name.startswith("verify_") and name not in STEADY:
            assert_no_scan(
                explain(conn, statement_text(name), values, generic=False, with_planner_settings=False), name
            )
    for name in LIVE.keys() - STEADY:
        plan_nodes = explain(conn, statement_text(name), LIVE[name][0], generic=False, with_planner_settings=False)
        assert_no_scan([node for node in plan_nodes if name not in BITMAPS or "Bitmap" not in node["Node Type"]], name)
        optional = {"job_options_pkey", "handler_pkey"}  # these tables are so small that a scan costs the same
        used = indexes_used(plan_nodes)
        assert LIVE[name][1] - optional <= used <= LIVE[name][1], f"{name} walks {used}"


TENANT, DESTINATION, KEY = "delivery_by_tenant", "delivery_by_destination", "delivery_pkey"
SEARCHES: list[tuple[DeliveryFilter, str]] = [
    (DeliveryFilter(), KEY),
    (DeliveryFilter(handler="webhook", category="dns"), KEY),
    (DeliveryFilter(dispositions=[Disposition.DELIVERED], event_type="t.x"), KEY),
    (DeliveryFilter(tenant="t1"), TENANT),
    (DeliveryFilter(tenant="t1", since=START, held=False), TENANT),
    (DeliveryFilter(tenant="t1", destination="d1"), DESTINATION),
    (DeliveryFilter(dispositions=[Disposition.LEASED], tenant="t1"), ENDS),
    (DeliveryFilter(dispositions=[Disposition.WAITING]), ENDS),
    (DeliveryFilter(held=True, destination="d1"), ENDS),
    (DeliveryFilter(due_at=NOW), ENDS),
    (DeliveryFilter(dispositions=[Disposition.DEAD], destination="d1"), "dead_letter_seq_generation_key"),
]
"""Filters, and the index that leads to what they want."""


def leading_index(plan_nodes: list[dict[str, Any]]) -> str:
    """The index that the outermost loop walks."""
    node = plan_nodes[0]
    while "Index Name" not in node:
        node = node["Plans"][0]
    return str(node["Index Name"])


def explain_query(conn: psycopg.Connection[Any], build_statement: Any) -> list[dict[str, Any]]:
    with conn.transaction(force_rollback=True):
        tx = PsycopgTx(conn, "redrive")
        tx.rows(StatementName("steady_plans"), ("on",))
        text, values = compile_statement(tx, build_statement(tx))
        ((plans,),) = conn.execute(f"EXPLAIN (FORMAT JSON) {text}", values)
    return list(nodes(plans[0]["Plan"]))


@pytest.mark.slow
@pytest.mark.promise("postgres-plans")
@pytest.mark.full_except("grown")
def test_searches_use_the_expected_index_whatever_the_planner_statistics(
    shape: tuple[str, psycopg.Connection[Any]], monkeypatch: pytest.MonkeyPatch
) -> None:
    name, conn = shape
    pending = DeliveryFilter(held=True, destination="d1")
    expected = ENDS if name == "emptied" else DESTINATION  # only there is the destination too large to scan
    assert leading_index(explain_query(conn, lambda tx: delivery_statement(tx, pending, None, 50))) == expected
    monkeypatch.setattr("redrive.ledger.queries.builder._is_small", lambda *_: False)
    for filters, index in SEARCHES:
        for before in (None, 1000):
            plan_nodes = explain_query(conn, lambda tx, f=filters, b=before: delivery_statement(tx, f, b, 50))
            assert_no_scan(plan_nodes, str(filters))
            assert leading_index(plan_nodes) == index, f"{filters}: {leading_index(plan_nodes)}"
            sorts = [node for node in plan_nodes if node["Node Type"] in ("Sort", "Incremental Sort")]
            assert index == ENDS or not sorts, f"{filters} sorts"
            # Sorted before anything is looked up for it.
            assert all(
                "Join" not in n["Node Type"] and n["Node Type"] != "Nested Loop" for s in sorts for n in nodes(s)
            )


@pytest.mark.slow
@pytest.mark.promise("postgres-plans")
@pytest.mark.full_except("grown")
def test_open_dead_letters_are_found_and_counted_by_their_indexes(
    shape: tuple[str, psycopg.Connection[Any]],
) -> None:
    _, conn = shape
    tenant = explain_query(conn, lambda tx: dead_statement(tx, DeadLetterFilter(tenant="t1"), 1000, 50))
    assert_no_scan(tenant, "tenant")
    assert leading_index(tenant) == "dead_letter_by_tenant"
    for filters in (
        DeadLetterFilter(),
        DeadLetterFilter(since=1),
        DeadLetterFilter(destination="d1", cause="permanent", category="dns"),
    ):
        for make in (dead_statement, count_statement):
            extra_args: tuple[Any, ...] = (None, 50) if make is dead_statement else ()
            assert_no_scan(
                explain_query(conn, lambda tx, m=make, args=extra_args, f=filters: m(tx, f, *args)), str(filters)
            )


# --- inside the functions ------------------------------------------------------------------------------

EXPLAIN = (
    "LOAD 'auto_explain'",
    "SET LOCAL auto_explain.log_min_duration = 0",
    "SET LOCAL auto_explain.log_nested_statements = on",
    "SET LOCAL auto_explain.log_format = json",
    "SET LOCAL auto_explain.log_level = notice",
)


@contextmanager
def capture_plans(conn: psycopg.Connection[Any]) -> Iterator[list[dict[str, Any]]]:
    """The plan of every statement that is run meanwhile, inside functions too. Nothing that is done stays."""
    plans: list[dict[str, Any]] = []

    def notice(diagnostic: psycopg.errors.Diagnostic) -> None:
        _, _, plan = (diagnostic.message_primary or "").partition("plan:\n")
        if plan:
            plans.append(json.loads(plan))

    conn.add_notice_handler(notice)
    try:
        with conn.transaction(force_rollback=True):
            for setting in EXPLAIN:
                conn.execute(setting)
            yield plans
    finally:
        conn.remove_notice_handler(notice)


@pytest.mark.slow
@pytest.mark.promise("postgres-plans")
@pytest.mark.full_except("grown")
def test_sql_functions_avoid_table_scans_whatever_the_planner_statistics(
    shape: tuple[str, psycopg.Connection[Any]],
) -> None:
    """Of every statement that a claim, a close and an extension run, as the server ran it."""
    state, conn = shape
    with capture_plans(conn) as plans:
        conn.execute("SELECT set_config('redrive.now', $1, true)", [str(START + HOUR)])
        rows = conn.execute(
            "SELECT seq, fence, generation, attempt, started_at"
            " FROM redrive.reserve(1, '{7,8,9}', 2, 1, 0, 30000000, 0, false, false"
            f"{NO_POSITIONS}, NULL, NULL) WHERE seq IS NOT NULL"
        ).fetchall()
        seqs, fences, generations, numbers, starts = ([row[n] for row in rows] for n in range(5))
        zeros = [0] * len(seqs)
        # The filled tables hold an attempt for each delivery already.
        mark = len(plans)
        conn.execute("SET LOCAL session_replication_role = replica")
        conn.execute("DELETE FROM redrive.attempt WHERE seq = ANY ($1::bigint[])", [seqs])
        conn.execute("SET LOCAL session_replication_role = origin")
        del plans[mark:]
        conn.execute("SELECT redrive.extend_leases(1, $1::bigint[], $2::bigint[], NULL, 30000000)", [seqs, fences])
        conn.execute(
            "SELECT redrive.close_attempts(1, $1::bigint[], $2::bigint[], $3::int[], $4::int[], $5::bigint[],"
            " $6::int[], $7::bigint[], 'delivered', 'ok', NULL, 0, 2)",
            [seqs, fences, generations, numbers, starts, zeros, zeros],
        )
        conn.execute(
            f"SELECT * FROM redrive.reserve(1, '{{7}}', 3, 0, 0, 30000000, 0, true, false{NO_POSITIONS}, NULL, NULL)"
        )
        for due_from in (START + HOUR, 0):
            conn.execute(
                "SELECT * FROM redrive.reserve(1, '{5,6,7,8,9}', 50, 0, 0, 30000000, 0, false, false"
                f"{NO_POSITIONS}, {due_from}, NULL)"
            )
    plan_node_lists = [list(nodes(plan["Plan"])) for plan in plans]
    big_table_plans = [plan for plan in plan_node_lists if any(node.get("Relation Name") in BIG for node in plan)]
    assert big_table_plans, "nothing was looked at"
    # An extension locks rows too, by their keys; a claim takes so many and no more.
    claims = [plan for plan in big_table_plans if {"LockRows", "Limit"} <= {node["Node Type"] for node in plan}]
    assert claims or state in ("new", "empty"), "no claim was looked at"
    for plan in big_table_plans:
        assert_no_scan(plan, state)
    for plan in claims:
        assert indexes_used(plan) <= {FAIR, ASLEEP}, f"a claim walks {indexes_used(plan)}"
        assert not [node for node in plan if "Sort" in node["Node Type"]], "a claim sorts"


NO_POSITIONS = ", '{}'" * 9
ONE_FLOW_ARGUMENTS = f"1, '{{6}}', 5, 0, 0, 30000000, 0, false, false{NO_POSITIONS}, NULL, NULL"
ONE_FLOW = f"SELECT count(seq) FROM redrive.reserve({ONE_FLOW_ARGUMENTS})"


def add_to_one_flow(conn: psycopg.Connection[Any], first: int, last: int) -> None:
    fill = FILL.replace("7 + n %% 3, n %% 35", "6, 1")
    with psycopg.connect(conn.info.dsn, autocommit=True) as other_conn:
        for statement in fill.split(";\n"):
            other_conn.execute(statement, {"first": first, "last": last, "due": START})


def rows_read(plans: list[dict[str, Any]]) -> int:
    scans = [node for plan in plans for node in nodes(plan["Plan"]) if node.get("Relation Name") in BIG]
    return sum((node["Actual Rows"] + node.get("Rows Removed by Filter", 0)) * node["Actual Loops"] for node in scans)


def claim_from_one_flow(conn: psycopg.Connection[Any]) -> list[dict[str, Any]]:
    with capture_plans(conn) as plans:
        conn.execute("SET LOCAL auto_explain.log_analyze = on")
        conn.execute("SELECT set_config('redrive.now', $1, true)", [str(START + HOUR)])
        assert conn.execute(ONE_FLOW).fetchall() == [(5,)]
    return plans


@pytest.mark.slow
@pytest.mark.promise("postgres-plans")
def test_plans_cached_on_a_small_ledger_are_replaced_when_it_grows(database: str) -> None:
    LedgerHarness(f"{database}?notify=off").close()
    with psycopg.connect(database, autocommit=True, cursor_factory=psycopg.RawCursor) as conn:
        conn.execute("ALTER TABLE redrive.delivery_state SET (autovacuum_enabled = off)")
        add_to_one_flow(conn, 1, 1)
        conn.execute("ANALYZE")
        add_to_one_flow(conn, 2, 5)
        conn.execute("SELECT set_config('redrive.now', $1, false)", [str(START + HOUR)])
        assert conn.execute(ONE_FLOW).fetchall() == [(5,)]
        add_to_one_flow(conn, 6, 5000)
        plans = claim_from_one_flow(conn)
    assert 5 <= rows_read(plans) < 50
    assert len(plans) < 11, "one flow needs no round robin"


@pytest.mark.slow
@pytest.mark.full_except("grown")
def test_queue_depth_count_uses_the_waiting_indexes(
    shape: tuple[str, psycopg.Connection[Any]],
) -> None:
    state, conn = shape
    with capture_plans(conn) as plans:
        for shares, flows in (("NULL", "NULL"), ("'{0,5}'", "NULL"), ("'{0}'", "'{3,4}'")):
            for routes in ("NULL", "'{7,8}'"):
                conn.execute(f"SELECT redrive.waiting({routes}, {shares}, {flows}, 100)")
    index_plans = [plan for plan in (list(nodes(plan["Plan"])) for plan in plans) if indexes_used(plan)]
    assert len(index_plans) >= 9, "three looks for routes, and six counts"
    for plan in index_plans:
        assert_no_scan(plan, state)
        assert indexes_used(plan) <= {FAIR, "delivery_state_aside"}, f"a count walks {indexes_used(plan)}"
        assert not [node for node in plan if "Sort" in node["Node Type"]], "a count sorts"


@pytest.mark.slow
@pytest.mark.promise("postgres-plans")
@pytest.mark.full_except("grown")
def test_idle_poll_reads_only_the_first_entries_of_two_indexes(
    shape: tuple[str, psycopg.Connection[Any]],
) -> None:
    state, conn = shape
    with capture_plans(conn) as plans:
        for _ in range(7):  # the last with plans for any values
            conn.execute("SELECT * FROM redrive.look('{7,8}', -1, 0)")
    index_plans = [plan for plan in (list(nodes(plan["Plan"])) for plan in plans) if indexes_used(plan)]
    assert len(index_plans) == 14
    for plan in index_plans:
        assert_no_scan(plan, state)
        assert indexes_used(plan) in ({"delivery_state_claimable"}, {ENDS})
        assert "Limit" in {node["Node Type"] for node in plan}
        assert not [node for node in plan if "Sort" in node["Node Type"]], "a look sorts"


@pytest.mark.slow
def test_search_for_surges_reads_the_attempts_of_a_retrying_job_once(database: str) -> None:
    def fail(context: Context, payload: object) -> None:
        raise Retry(after="1h")

    LedgerHarness(database).close()
    with Redrive(database, environment="test") as app:
        app.handler("bill")(fail)
        app.enqueue_many([JobSpec("bill", key=number) for number in range(20)])
        app.run(burst=True)
    with psycopg.connect(database, autocommit=True, cursor_factory=psycopg.RawCursor) as conn:
        ((seqs,),) = conn.execute("SELECT array_agg(seq)::text FROM redrive.delivery")
        text = statement_text("surge_retrying")
        plan = explain(conn, text, [seqs, 2**62], generic=False, options="ANALYZE, FORMAT JSON")
    assert plan[0]["Actual Rows"] == 20
    assert sum(node["Actual Loops"] for node in plan if node.get("Relation Name") == "attempt") == 20
