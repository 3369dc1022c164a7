"""The hot path's query plans: no scan of a table and no sort, whatever the statistics say.

SQLite plans by what ANALYZE last saw. After one on a big backlog it likes to skip through the ready index and
sort everything that is due (measured elsewhere: 129,000 to 17,000 jobs/s), so each plan is looked at on an empty
ledger, on a backlog, behind many rows that are not due yet, and among finished ones.
"""

import re
from importlib.resources import files
from pathlib import Path

import pytest
from tests.support.harness import JOB, PATIENT
from tests.support.sqlite_subject import ENVIRONMENT

from redrive.domain import identity
from redrive.ledger.sqlite.connect import connect
from redrive.ledger.sqlite.ledger import create
from redrive.ledger.sqlite.statements import order_params, parse_numbered_sql, sql
from redrive.ledger.statements import load_statements

ROUTE = identity.compute_route_id(*JOB)
NOW = 1_000_000
SEQUENCE = "WITH RECURSIVE n (x) AS (VALUES (?1) UNION ALL SELECT x + 1 FROM n WHERE x < ?2) "
FILL = (
    SEQUENCE
    + "INSERT INTO identity (seq, delivery_id, payload_hash, first_seen) SELECT x, randomblob(16), x'00', 0 FROM n",
    SEQUENCE
    + """INSERT INTO delivery (seq, delivery_id, handler, tenant, destination, key, payload, content_type,
           envelope_version, policy_version, max_attempts, deadline_at, first_queued_at, first_due_at)
         SELECT x, zeroblob(16), 'job', 'acme', 'dst_1', 'k', x'00', 'text/plain', 1, ?3, 3, ?4, 0, ?5 FROM n""",
    SEQUENCE
    + """INSERT INTO delivery_state (seq, route, flow, lane, priority, disposition, generation, attempt, max_attempts,
           deadline_at, available_at, fence)
         SELECT x, ?3, 7, 0, 2, 0, 0, 0, 3, ?4, ?5 + x % 1000, 0 FROM n""",
)


def fill(path: Path, first: int, last: int, due: int) -> None:
    """Waiting deliveries ``first`` to ``last``, due about ``due``."""
    conn = connect(path)
    conn.execute("BEGIN IMMEDIATE")
    for text, values in zip(FILL, ((), (PATIENT.version, due + 10**12, due), (ROUTE, due + 10**12, due)), strict=True):
        statement = parse_numbered_sql(text)
        conn.execute(statement, order_params(statement, (first, last, *values)))
    conn.execute("COMMIT")
    conn.close()


def lease(path: Path, last: int) -> None:
    conn = connect(path)
    conn.execute(
        "UPDATE delivery_state SET disposition = 1, attempt = 1, fence = 1, leased_by = 1, started_at = available_at, "
        "leased_until = 1000 + seq WHERE seq <= ?",
        (last,),
    )
    conn.close()


def finish(path: Path, last: int) -> None:
    lease(path, last)
    conn = connect(path)
    conn.execute(
        "UPDATE delivery_state SET disposition = 2, leased_by = NULL, leased_until = NULL, started_at = NULL "
        "WHERE seq <= ?",
        (last,),
    )
    conn.close()


def create_shaped_ledger(path: Path, shape: str) -> Path:
    create(f"sqlite:///{path}", ENVIRONMENT)
    if shape == "backlog":
        fill(path, 1, 50_000, 0)
    elif shape == "future":
        fill(path, 1, 100_000, 10**15)
        fill(path, 100_001, 100_020, 0)
    elif shape == "leased":
        fill(path, 1, 5_000, 0)
        lease(path, 4_000)
    elif shape == "finished":
        fill(path, 1, 20_000, 0)
        finish(path, 19_990)
    if shape != "new":
        conn = connect(path)
        conn.execute("ANALYZE")
        conn.close()
    if shape == "grown":
        fill(path, 1, 20_000, 0)
    return path


@pytest.fixture(scope="module", params=["new", "empty", "grown", "backlog", "future", "leased", "finished"])
def ledger_file(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A ledger whose statistics were taken in some state (``grown``: empty then, 20,000 rows now)."""
    return create_shaped_ledger(tmp_path_factory.mktemp(request.param) / "ledger.db", request.param)


def plan(path: Path, name: str) -> list[str]:
    """The query plan of a named statement, on a connection that has just read the statistics."""
    text = sql(name)
    parameters = text.count("?")
    conn = connect(path)
    try:
        return [row[3] for row in conn.execute("EXPLAIN QUERY PLAN " + text, [1] * parameters)]
    finally:
        conn.close()


def hot_statement_names() -> set[str]:
    """Every statement that accepting, working and reaping run."""
    root = files("redrive.ledger")
    names: set[str] = set()
    sqlite_modules = (
        "sqlite/enqueue",
        "sqlite/admit",
        "sqlite/reserve",
        "sqlite/fair",
        "sqlite/gating",
        "sqlite/close",
        "sqlite/writer",
        "sqlite/ledger",
    )
    for module in (*sqlite_modules, "lifecycle/close", "lifecycle/reap"):
        names |= set(re.findall(r'sql\("(\w+)"\)', root.joinpath(f"{module}.py").read_text(encoding="utf-8")))
    return names - {"complete_in_handler"}  # only PostgreSQL has this one


SMALL = {"ledger_time", "ledger", "worker", "rejection", "r", "part", "sqlite_schema"}
"""Tables of a few rows, and lists of a statement's own arguments: reading all of them is the plan."""


@pytest.mark.slow
@pytest.mark.promise("hot-path-plans")
@pytest.mark.full_except("grown")
def test_no_hot_path_query_scans_a_table_or_sorts(ledger_file: Path) -> None:
    names = hot_statement_names()
    assert {"reserve_select", "reserve_update", "state_close", "reap_leases", "reap_ages"} <= names
    for name in sorted(names):
        for step in plan(ledger_file, name):
            assert "TEMP B-TREE" not in step, f"{name}: {step}"
            scan = re.match(r"SCAN (?!\()(\S+)(?: USING (?:COVERING )?INDEX (\S+))?", step)
            if scan is None or re.search("VIRTUAL TABLE|CONSTANT ROW|VALUES CLAUSE", step) or scan[1] in SMALL:
                continue
            # What is leased now is bounded by the workers' slots.
            assert scan[2] == "delivery_state_leased", f"{name}: {step}"


@pytest.mark.slow
@pytest.mark.full_except("grown")
def test_diagnostic_statements_use_indexes_and_bounded_sorts(ledger_file: Path) -> None:
    names = [name for name in load_statements("sqlite") if name.startswith(("why_", "stats_", "doctor_", "metrics_"))]
    assert len(names) >= 15
    for name in sorted(names):
        for step in plan(ledger_file, name):
            # Sorted only after a LIMIT, to be grouped or to have marked ones first; a materialised part is as long as
            # its own LIMIT.
            may_sort = name in ("why_marked", "metrics_longest_waits")  # these sort a capped number of rows
            assert "TEMP B-TREE" not in step or "GROUP BY" in step or may_sort, f"{name}: {step}"
            scan = re.match(r"SCAN (delivery|delivery_state|attempt|identity|dead_letter)\b(.*)", step)
            assert scan is None or re.search("INDEX (delivery_state_|dead_letter_open)", scan[2]), f"{name}: {step}"


@pytest.mark.promise("hot-path-plans")
@pytest.mark.parametrize(
    ("name", "steps"),
    [
        (
            "reserve_select",
            ["SCAN c VIRTUAL TABLE"]
            + [rf"SEARCH {table} USING INTEGER PRIMARY KEY \(rowid=\?\)" for table in "sdie"]
            + ["CORRELATED SCALAR SUBQUERY", r"SEARCH g USING PRIMARY KEY \(seq=\? AND generation=\?\)"]
            + ["CORRELATED SCALAR SUBQUERY", r"SEARCH o USING INTEGER PRIMARY KEY \(rowid=\?\)"],
        ),
        (
            "reserve_update",
            [r"SEARCH delivery_state USING INTEGER PRIMARY KEY \(rowid=\?\)", "LIST SUBQUERY", "SCAN json_each"],
        ),
        ("reap_leases", [r"SEARCH delivery_state USING INDEX delivery_state_leased \(leased_until<\?\)"]),
        (
            "reap_ages",
            [
                r"SEARCH s USING INDEX delivery_state_deadline \(deadline_at<\?\)",
                r"SEARCH d USING INTEGER PRIMARY KEY",
                r"CORRELATED SCALAR SUBQUERY",
                r"SEARCH o USING INTEGER PRIMARY KEY",
                r"CORRELATED SCALAR SUBQUERY",
                r"SEARCH h USING",
            ],
        ),
        (
            "success_attempts",
            ["SCAN claim VIRTUAL TABLE", "SCAN j VIRTUAL TABLE", r"SEARCH s USING INTEGER PRIMARY KEY \(rowid=\?\)"],
        ),
        (
            "receiver_duplicate_add",
            ["SCAN j VIRTUAL TABLE", r"SEARCH d USING INTEGER PRIMARY KEY \(rowid=\?\)"],
        ),
        (
            "success_states",
            [r"SEARCH delivery_state USING INTEGER PRIMARY KEY \(rowid=\?\)", "LIST SUBQUERY", "SCAN json_each"],
        ),
        ("state_close", [r"SEARCH delivery_state USING INTEGER PRIMARY KEY \(rowid=\?\)"]),
        (
            "extend",
            [
                r"SEARCH delivery_state USING INTEGER PRIMARY KEY \(rowid=\?\)",
                "SCALAR SUBQUERY",
                r"SEARCH p USING INDEX permit_given_away \(seq=\?\)",
            ],
        ),
    ],
)
@pytest.mark.full_except("grown")
def test_hot_path_queries_use_their_expected_indexes(ledger_file: Path, name: str, steps: list[str]) -> None:
    actual_steps = plan(ledger_file, name)
    assert len(actual_steps) == len(steps), actual_steps
    for step, expected in zip(actual_steps, steps, strict=True):
        assert re.match(expected, step), f"{name}: {step}"


@pytest.mark.promise("hot-path-plans")
@pytest.mark.full_except("grown")
def test_expiry_check_reads_only_expired_rows_through_indexes(ledger_file: Path) -> None:
    query_plan = " ".join(plan(ledger_file, "reap_due"))
    assert "INDEX delivery_state_leased (leased_until<?)" in query_plan
    assert "INDEX delivery_state_deadline (deadline_at<?)" in query_plan


@pytest.mark.full_except("grown")
def test_backlog_summary_queries_seek_on_the_full_index_key(ledger_file: Path) -> None:
    assert "(route,lane,share,flow)>(?,?,?,?)" in " ".join(plan(ledger_file, "due_flows"))
    assert "delivery_state_deadline" not in " ".join(plan(ledger_file, "envelopes"))


@pytest.mark.promise("worker-start-is-cheap")
@pytest.mark.full_except("grown")
def test_queries_for_held_deliveries_read_only_held_rows_or_one_destinations_rows(ledger_file: Path) -> None:
    held = plan(ledger_file, "hold_destinations")
    tables = [step for step in held if re.match(r"(SCAN|SEARCH) (s|d|delivery_state)\b", step)]
    assert tables
    for step in tables:
        assert "delivery_state_held" in step or step == "SEARCH d USING INTEGER PRIMARY KEY (rowid=?)", held
    assert [step for step in held if "BLOOM" in step or (step in tables and step.startswith("SCAN"))] == []
    assert plan(ledger_file, "hold_pending") == [
        "SCAN CONSTANT ROW",
        "SCALAR SUBQUERY 2",
        "SEARCH d USING INDEX delivery_by_destination (destination=?)",
        "SEARCH s USING INTEGER PRIMARY KEY (rowid=?)",
    ]


@pytest.mark.promise("worker-start-is-cheap")
@pytest.mark.full
def test_cost_of_finding_destinations_with_deliveries_on_hold_does_not_grow_with_the_backlog(tmp_path: Path) -> None:
    """Counted in the virtual machine's own steps: 20,000 deliveries that are not held, then 5,000 that are."""
    path = create_shaped_ledger(tmp_path / "ledger.db", "finished")
    conn = connect(path)
    steps = 0

    def tick() -> None:
        nonlocal steps
        steps += 1

    def query_held() -> tuple[list[str], int]:
        nonlocal steps
        steps = 0
        conn.set_progress_handler(tick, 1)
        destinations = [row[0] for row in conn.execute(sql("hold_destinations"))]
        conn.set_progress_handler(None, 1)
        return destinations, steps

    no_destinations, before = query_held()
    assert (no_destinations, before < 500) == ([], True), before
    fill(path, 20_001, 25_000, 0)
    conn.execute("DROP TRIGGER delivery_no_update")
    conn.execute("DROP TRIGGER delivery_payload_no_update")
    conn.execute("UPDATE delivery SET handler = 'webhook' WHERE seq > 20000")
    conn.execute("UPDATE delivery_state SET hold = 1, flow = 8 WHERE seq > 20000")
    destinations, after = query_held()
    conn.close()
    assert (destinations, after < 1000) == (["dst_1"], True), after


@pytest.mark.promise("dead-uses-no-capacity", "hot-path-plans")
@pytest.mark.full
def test_partial_indexes_on_delivery_state_exclude_finished_deliveries(tmp_path: Path) -> None:
    path = create_shaped_ledger(tmp_path / "ledger.db", "finished")
    conn = connect(path)
    sizes = {}
    for index in ("delivery_state_ready", "delivery_state_leased", "delivery_state_deadline", "delivery_state_held"):
        where = conn.execute("SELECT sql FROM sqlite_schema WHERE name = ?", (index,)).fetchone()[0]
        condition = where.split("WHERE", 1)[1]
        sizes[index] = conn.execute(
            f"SELECT count(*) FROM delivery_state INDEXED BY {index} WHERE {condition}"
        ).fetchone()[0]
    conn.close()
    assert sizes == {
        "delivery_state_ready": 10,
        "delivery_state_leased": 0,
        "delivery_state_deadline": 10,
        "delivery_state_held": 0,
    }
