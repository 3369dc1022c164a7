"""``verify``: clean whatever happened, also while it happens, and exact about each thing that is wrong."""

import contextlib
import os
import re
import shutil
import socket
import sqlite3
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psycopg
import pytest
from tests.support.reads_support import (
    BUSY,
    LEDGERS,
    OK,
    OWN_FAULT,
    REFUSED,
    SEEN,
    SHUTDOWN,
    START,
    UNSURE,
    Churn,
    LedgerHarness,
    ledger_location,
    opened,
)
from tests.support.replay_support import create_dead_letters, start_replay, step_replay
from tests.support.waiting import DEADLINE_S

from redrive.domain.limits import Gate, GateKind, Rate
from redrive.domain.units import HOUR, MINUTE, SECOND
from redrive.errors import Conflict, InvalidInput, LedgerCorrupt
from redrive.ledger.integrity import verify as verify_module
from redrive.ledger.integrity.clock_repair import repair_clock
from redrive.ledger.integrity.verify import IntegrityReport, verify
from redrive.ledger.limits import limit_scopes
from redrive.ledger.maintenance.election import try_win_election
from redrive.ledger.opening import open_ledger
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import GENESIS, append_audit, audit_digest
from redrive.operations.limits.service import Limits
from redrive.operations.replays.pacing import Pacing


def rules(report: IntegrityReport) -> set[str]:
    return {problem.rule for problem in report.problems}


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


only_sqlite = pytest.mark.parametrize("harness", ["sqlite"], indirect=True)
only_postgres = pytest.mark.parametrize("harness", ["postgres"], indirect=True)


# --- clean -------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("ledger-every-decision", "verify-folds", "contract-on-postgresql")
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.full_except("sqlite-0")
def test_state_matches_history_after_random_operations(harness: LedgerHarness, seed: int) -> None:
    churn = Churn(harness, seed)
    for _ in range(400):
        churn.step()
    report = verify(harness.ledger, chunk=17, quick_check=True)
    assert report.problems == ()
    assert report.checked == len(set(churn.seqs)) > 50


@pytest.mark.slow
@pytest.mark.promise("verify-live", "postgres-verify")
def test_verify_raises_no_false_alarm_while_workers_work(harness: LedgerHarness) -> None:
    churn = Churn(harness, 99)
    errors: list[BaseException] = []
    finished = threading.Event()
    verify_runs = 0

    def work() -> None:
        steps = 0
        try:
            while steps < 300 or verify_runs < 10:
                churn.step()
                steps += 1
        except BaseException as exc:
            errors.append(exc)
        finally:
            finished.set()

    for _ in range(50):
        churn.step()
    thread = threading.Thread(target=work)
    thread.start()
    try:
        while not finished.is_set():
            report = verify(harness.ledger, chunk=5)
            assert report.problems == ()
            verify_runs += 1
    finally:
        verify_runs = max(verify_runs, 10)
        thread.join(60)
    assert not errors
    assert verify(harness.ledger).problems == ()


def test_an_empty_ledger_is_clean(harness: LedgerHarness) -> None:
    assert verify(harness.ledger, quick_check=True) == IntegrityReport(0, (), 0)


# --- planted faults ----------------------------------------------------------------------------------

NAMES = (
    "spent",
    "redriven",
    "dead",
    "done",
    "known",
    "cancelled",
    "delivered_late",
    "retried",
    "unsure",
    "deferred",
    "held",
    "leased",
    "fresh",
)


def create_sample_deliveries(harness: LedgerHarness) -> dict[str, int]:
    """A ledger with one delivery for each thing that can become of one."""
    seqs = {}
    for name, outcomes in {
        "spent": [BUSY, BUSY, BUSY],
        "redriven": [BUSY, UNSURE, BUSY],
        "dead": [REFUSED],
        "done": [OK],
        "known": [SEEN],
    }.items():
        seqs[name] = harness.enqueue(name, handler=name, scope=f"scope of {name}").seq
        harness.kill(outcomes, seqs[name])
    harness.redrive(seqs["redriven"])
    harness.attempt(BUSY, seqs["redriven"])
    for _ in range(10):
        harness.enqueue("done", handler="done")
    harness.enqueue("done", b"[]", handler="done")
    seqs["cancelled"] = harness.enqueue("cancelled", handler="cancelled").seq
    harness.cancel(seqs["cancelled"])
    seqs["delivered_late"] = harness.enqueue("delivered_late", handler="delivered_late").seq
    late = harness.attempt(UNSURE, seqs["delivered_late"])
    harness.end(late, OK)
    seqs["deferred"] = harness.enqueue("deferred", handler="deferred").seq
    harness.kill([OWN_FAULT, OWN_FAULT, SHUTDOWN, OWN_FAULT, OWN_FAULT], seqs["deferred"])
    seqs["retried"] = harness.enqueue("retried", handler="retried").seq
    harness.attempt(BUSY, seqs["retried"])
    seqs["unsure"] = harness.enqueue("unsure", handler="unsure").seq
    harness.attempt(UNSURE, seqs["unsure"])
    (seqs["held"],) = harness.publish("event-1", ["dst_1"])
    harness.hold("dst_1", True)
    seqs["leased"] = harness.enqueue("leased", handler="leased").seq
    assert [lease.seq for lease in harness.reserve(routes=[("leased", 1)])] == [seqs["leased"]]
    seqs["fresh"] = harness.enqueue("fresh", delay_us=HOUR).seq
    for action in ("destination.disabled", "destination.enabled"):
        harness.ledger.transact_sync(
            lambda tx, now, action=action: append_audit(tx, now, "ada", action, "dst_1", "maintenance")
        )
    return seqs


@dataclass(frozen=True)
class SampleLedger:
    """A closed ledger that may be damaged: it has no triggers and no checks any more that would refuse it."""

    place: Path | str
    story: dict[str, int]
    now: int
    copy: Callable[[Path], Path | str]
    """The whole ledger again, and where it is: a copy of the file, or the same schema with its rows put back."""
    session: psycopg.Connection[Any] | None = None
    """At the schema, where it is one."""


@pytest.fixture(scope="module", params=LEDGERS)
def sample_ledger(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[SampleLedger]:
    if request.param == "sqlite":
        file = tmp_path_factory.mktemp("told") / "l.db"
        seqs, now = write_sample_ledger(file)
        with contextlib.closing(sqlite3.connect(file)) as conn:
            for (name,) in conn.execute("SELECT name FROM sqlite_schema WHERE type = 'trigger'").fetchall():
                conn.execute(f"DROP TRIGGER {name}")
            conn.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
        yield SampleLedger(file, seqs, now, lambda folder: Path(shutil.copy(file, folder)))
        return
    schemas = request.getfixturevalue("schemas")
    schema, give_back = schemas.lend(START)
    location = schemas.url(schema)
    seqs, now = write_sample_ledger(location)
    rows = schemas.rows_of(schema).encode()
    options = f"-c search_path={schema} -c session_replication_role=replica"
    with psycopg.connect(location.partition("?")[0], autocommit=True, options=options) as pg:
        for table, name in pg.execute(
            "SELECT conrelid::regclass::text, conname FROM pg_constraint WHERE contype = 'c'"
            f" AND connamespace = '{schema}'::regnamespace"
        ).fetchall():
            pg.execute(f"ALTER TABLE {table} DROP CONSTRAINT {name}")

        def restore_rows(folder: Path) -> str:
            pg.execute(rows)
            return str(location)

        yield SampleLedger(location, seqs, now, restore_rows, pg)
    give_back()


def write_sample_ledger(location: Path | str) -> tuple[dict[str, int], int]:
    """Tell the story to a new ledger; also when it ended."""
    with opened(location) as harness:
        seqs = create_sample_deliveries(harness)
        assert verify(harness.ledger, quick_check=True).problems == ()
        assert set(seqs) == set(NAMES)
        return seqs, harness.now


FAULTS: list[tuple[str, str]] = [
    ("identity", "DELETE FROM identity WHERE seq = {done}"),
    ("identity", "DELETE FROM delivery WHERE seq = {done}"),
    ("identity", "DELETE FROM delivery_state WHERE seq = {done}"),
    ("identity", "UPDATE delivery SET delivery_id = zeroblob(16) WHERE seq = {done}"),
    ("identity", "INSERT INTO attempt (seq, fence, generation, number, started_at, ended_at, duration, outcome,"
     " category) SELECT 999, fence, generation, number, started_at, ended_at, duration, outcome, category FROM attempt"
     " WHERE seq = {done}"),
    ("identity", "INSERT INTO transition (seq, at, kind, generation, fence) SELECT 999, at, kind, generation, fence"
     " FROM transition WHERE seq = {cancelled}"),
    ("event", "DELETE FROM event"),
    ("event", "UPDATE event SET fan_out = 2"),
    ("payload", "UPDATE delivery SET payload = x'5b5d' WHERE seq = {done}"),
    ("payload", "UPDATE delivery SET content_type = 'text/plain' WHERE seq = {done}"),
    ("payload", "UPDATE delivery SET content_type = 'text/plain' WHERE seq = {held}"),
    ("payload", "UPDATE identity SET payload_hash = zeroblob(32) WHERE seq = {done}"),
    ("payload", "UPDATE identity SET payload_hash = zeroblob(32) WHERE seq = {held}"),
    ("payload", "UPDATE event SET payload = x'5b5d'"),
    ("policy", "DELETE FROM policy"),
    ("policy", "UPDATE policy SET spec = replace(spec, '\"base\":2000000', '\"base\":3000000')"),
    ("policy", "UPDATE policy SET spec = 'nonsense'"),
    ("policy", "UPDATE generation SET policy_version = 1"),
    ("grant", "UPDATE delivery_state SET max_attempts = 9 WHERE seq = {done}"),
    ("grant", "UPDATE delivery_state SET deadline_at = deadline_at + 1 WHERE seq = {done}"),
    ("grant", "UPDATE delivery_state SET generation = 1 WHERE seq = {done}"),
    ("grant", "UPDATE delivery_state SET max_attempts = 3 WHERE seq = {redriven}"),
    ("grant", "UPDATE delivery SET max_attempts = 9 WHERE seq = {done};"
     "UPDATE delivery_state SET max_attempts = 9 WHERE seq = {done}"),
    ("grant", "UPDATE generation SET replay_id = zeroblob(16)"),
    ("grant", "UPDATE generation SET parent = 7"),
    ("numbering", "UPDATE attempt SET number = 7 WHERE seq = {spent} AND number = 2"),
    ("budget", "UPDATE generation SET max_attempts = 0; UPDATE delivery_state SET max_attempts = 0"
     " WHERE seq = {redriven}"),
    ("attempt", "UPDATE delivery_state SET attempt = 0 WHERE seq = {retried}"),
    ("attempt", "UPDATE delivery_state SET attempt = 2 WHERE seq = {leased}"),
    ("fence", "UPDATE delivery_state SET fence = fence + 1 WHERE seq = {done}"),
    ("fence", "UPDATE delivery_state SET fence = fence - 1 WHERE seq = {done}"),
    ("fence", "UPDATE delivery_state SET deferrals = deferrals + 1 WHERE seq = {deferred}"),
    ("fence", "UPDATE attempt SET deferrals = 5 WHERE seq = {done}"),
    ("fence", "UPDATE transition SET fence = 99 WHERE seq = {cancelled}"),
    ("age", "UPDATE attempt SET next_at = (SELECT deadline_at FROM delivery d WHERE d.seq = attempt.seq)"
     " WHERE seq = {retried}; UPDATE delivery_state SET available_at = deadline_at WHERE seq = {retried}"),
    ("early", "UPDATE attempt SET started_at = started_at - 1 WHERE seq = {spent} AND number = 2"),
    ("early", "UPDATE delivery_state SET started_at = available_at - 1 WHERE seq = {leased}"),
    ("terminal", "UPDATE attempt SET next_at = NULL WHERE seq = {spent} AND number = 1"),
    ("terminal", "UPDATE attempt SET next_at = ended_at + 1 WHERE seq = {done};"
     "UPDATE delivery_state SET available_at = (SELECT next_at FROM attempt WHERE seq = {done}), lane = 1"
     " WHERE seq = {done}"),
    ("disposition", "UPDATE delivery_state SET disposition = 5 WHERE seq = {done}"),
    ("disposition", "UPDATE delivery_state SET disposition = 0 WHERE seq = {dead}"),
    ("disposition", "UPDATE delivery_state SET disposition = 0 WHERE seq = {leased}"),
    ("disposition", "UPDATE delivery_state SET disposition = 4 WHERE seq = {cancelled}"),
    ("disposition", "UPDATE delivery_state SET disposition = 0 WHERE seq = {delivered_late}"),
    ("disposition", "UPDATE delivery_state SET disposition = 2 WHERE seq = {fresh}"),
    ("dead_letter", "DELETE FROM dead_letter WHERE seq = {dead}"),
    ("dead_letter", "DELETE FROM dead_letter WHERE seq = {redriven}"),
    ("dead_letter", "INSERT INTO dead_letter (seq, generation, state, handler, tenant, scope, destination, cause,"
     " category, attempts, first_at, last_at, ambiguous, policy_version, died_at) SELECT {retried}, generation, state,"
     " handler, tenant, scope, destination, cause, category, attempts, first_at, last_at, ambiguous, policy_version,"
     " died_at FROM dead_letter WHERE seq = {dead}"),
    ("dead_letter", "UPDATE dead_letter SET generation = 5 WHERE seq = {dead}"),
    ("dead_letter", "UPDATE dead_letter SET attempts = attempts + 1 WHERE seq = {dead}"),
    ("dead_letter", "UPDATE dead_letter SET cause = 'attempts_exhausted' WHERE seq = {dead}"),
    ("dead_letter", "UPDATE dead_letter SET category = 'dns' WHERE seq = {dead}"),
    ("dead_letter", "UPDATE dead_letter SET tenant = 'other' WHERE seq = {dead}"),
    ("dead_letter", "UPDATE dead_letter SET last_at = NULL WHERE seq = {dead}"),
    ("dead_letter", "UPDATE dead_letter SET ambiguous = 1 WHERE seq = {dead}"),
    ("dead_letter", "UPDATE dead_letter SET state = 'open' WHERE seq = {redriven}"),
    ("available", "UPDATE delivery_state SET available_at = available_at - 1 WHERE seq = {retried}"),
    ("available", "UPDATE delivery_state SET available_at = available_at + 1 WHERE seq = {fresh}"),
    ("available", "UPDATE delivery_state SET available_at = 5 WHERE seq = {deferred}"),
    ("category", "UPDATE delivery_state SET last_category = 'dns' WHERE seq = {done}"),
    ("category", "UPDATE delivery_state SET last_category = NULL WHERE seq = {deferred}"),
    ("ambiguous", "UPDATE delivery_state SET ambiguous = 1 WHERE seq = {done}"),
    ("ambiguous", "UPDATE delivery_state SET ambiguous = 0 WHERE seq = {unsure}"),
    ("hold", "UPDATE delivery_state SET hold = 1 WHERE seq = {retried}"),
    ("hold", "UPDATE delivery_state SET hold = 1 WHERE seq = {done}"),
    ("hold", "UPDATE delivery_state SET hold = 0 WHERE seq = {held}"),
    ("lane", "UPDATE delivery_state SET lane = 0 WHERE seq = {retried}"),
    ("cancel", "UPDATE delivery_state SET cancel_requested = 1 WHERE seq = {leased}"),
    ("route", "UPDATE delivery_state SET route = route + 1 WHERE seq = {fresh}"),
    ("route", "UPDATE delivery_state SET flow = flow + 1 WHERE seq = {fresh}"),
    ("deferrals", "UPDATE delivery_state SET own_faults = 1 WHERE seq = {deferred}"),
    ("deferrals", "UPDATE transition SET fence = 2 WHERE seq = {deferred} AND fence = 1"),
    ("lease", "UPDATE delivery_state SET leased_until = started_at WHERE seq = {leased}"),
    ("lease", "UPDATE delivery_state SET leased_until = NULL WHERE seq = {leased}"),
    ("lease", "UPDATE delivery_state SET started_at = started_at + 600000000, leased_until = leased_until + 900000000"
     " WHERE seq = {leased}"),
    ("clock", "UPDATE transition SET at = at + 86400000000 WHERE seq = {cancelled}"),
    ("clock", "UPDATE attempt SET ended_at = started_at - 1 WHERE seq = {done}"),
    ("clock", "UPDATE repeat SET at = at + 86400000000"),
    ("clock", "UPDATE worker SET seen_at = seen_at + 86400000000"),
    ("clock", "UPDATE event SET accepted_at = accepted_at + 86400000000"),
    ("repeat", "UPDATE repeat_count SET duplicates = 3"),
    ("repeat", "DELETE FROM repeat WHERE number = 4"),
    ("repeat", "DELETE FROM repeat_count"),
    ("receiver_duplicate", "UPDATE receiver_duplicate SET count = 2"),
    ("receiver_duplicate", "DELETE FROM receiver_duplicate"),
    ("receiver_duplicate", "UPDATE attempt SET flags = 0 WHERE seq = {known}"),
    ("receiver_duplicate", "UPDATE attempt SET flags = 2 WHERE seq = {dead}"),
    ("receiver_duplicate", "INSERT INTO receiver_duplicate VALUES ('dst_nobody', 1)"),
    ("audit", "UPDATE audit SET reason = 'another' WHERE audit = 1"),
    ("audit", "UPDATE audit SET actor = 'eve' WHERE audit = 2"),
    ("audit", "DELETE FROM audit WHERE audit = 1"),
    ("audit", "UPDATE audit SET digest = zeroblob(32) WHERE audit = 2"),
    ("batch", "INSERT INTO batch (batch_id, tenant, digest, created_at) VALUES (zeroblob(16), 'a', zeroblob(32), 1)"),
]  # fmt: skip


POSTGRES_FAULTS = {
    "DELETE FROM repeat WHERE number = 4": "DELETE FROM repeat WHERE repeat = (SELECT min(repeat) FROM repeat)",
    "INSERT INTO receiver_duplicate VALUES ('dst_nobody', 1)":
        "INSERT INTO receiver_duplicate (destination, session, count) VALUES ('dst_nobody', 1, 1)",
}  # fmt: skip
"""Faults that have another text on PostgreSQL."""


def corrupt(sample_ledger: SampleLedger, folder: Path, fault: str) -> Path | str:
    """The ledger with a fault that its triggers and checks would not have let in."""
    location = sample_ledger.copy(folder)
    if sample_ledger.session is None:
        with contextlib.closing(sqlite3.connect(location, isolation_level=None)) as conn:
            conn.execute("PRAGMA ignore_check_constraints = ON")
            for statement in fault.format(**sample_ledger.story).split(";"):
                assert conn.execute(statement).rowcount > 0, statement
        return location
    fault = POSTGRES_FAULTS.get(fault, fault).replace("x'5b5d'", "'\\x5b5d'::bytea")
    fault = re.sub(r"zeroblob\((\d+)\)", r"decode(repeat('00', \1), 'hex')", fault)
    for statement in fault.format(**sample_ledger.story).split(";"):
        assert sample_ledger.session.execute(statement.encode()).rowcount > 0, statement
    return location


def run_verify(
    sample_ledger: SampleLedger,
    location: Path | str,
    check: Callable[[Any], IntegrityReport] = verify,
    now: int | None = None,
) -> IntegrityReport:
    url = f"sqlite:///{location}" if isinstance(location, Path) else location
    # A file keeps ledger time by itself; a server is told.
    clock = None if isinstance(location, Path) else lambda: sample_ledger.now if now is None else now
    ledger = open_ledger(url, "test", clock)
    try:
        return check(ledger)
    finally:
        ledger.close()


@pytest.mark.promise("audit-chained", "verify-finds-damage", "receiver-duplicate", "postgres-verify")
@pytest.mark.parametrize(("rule", "fault"), FAULTS, ids=[f"{n}-{rule}" for n, (rule, _) in enumerate(FAULTS)])
def test_each_injected_corruption_violates_exactly_one_integrity_rule(
    sample_ledger: SampleLedger, tmp_path: Path, rule: str, fault: str
) -> None:
    report = run_verify(sample_ledger, corrupt(sample_ledger, tmp_path, fault))
    assert rules(report) == {rule}, report.problems
    assert not report.ok
    assert report.total == len(report.problems)


@pytest.mark.promise("verify-finds-damage")
def test_every_documented_integrity_rule_has_a_test_case_that_violates_it() -> None:
    assert verify_module.__doc__ is not None
    injected = {rule for rule, _ in FAULTS} | {"file"}
    documented = set(re.findall(r"\*(\w+)\*", verify_module.__doc__))
    table = verify_module.__doc__.split("=\n")[2]
    for line in table.splitlines()[:-1]:
        documented.add(re.sub("^(``\\w+``,? *)+", "", line).split()[0])
    assert injected == documented


@pytest.mark.promise("ledger-every-decision", "verify-folds")
def test_every_mutable_state_column_is_documented(sample_ledger: SampleLedger) -> None:
    assert verify_module.__doc__ is not None
    if sample_ledger.session is None:
        with contextlib.closing(sqlite3.connect(sample_ledger.place)) as conn:
            columns = {row[1] for row in conn.execute("PRAGMA table_info(delivery_state)")}
    else:
        columns = {
            column.name for column in sample_ledger.session.execute("TABLE delivery_state LIMIT 0").description or ()
        }
    unnamed = {column for column in columns if f"``{column}``" not in verify_module.__doc__}
    assert unnamed == {"seq"}


@pytest.mark.promise("verify-finds-damage")
def test_deleted_attempt_is_reported_as_a_gap_in_attempt_numbers_and_fencing_tokens(
    sample_ledger: SampleLedger, tmp_path: Path
) -> None:
    damaged = corrupt(sample_ledger, tmp_path, "DELETE FROM attempt WHERE seq = {spent} AND number = 2")
    assert {"numbering", "fence", "attempt", "dead_letter"} <= rules(run_verify(sample_ledger, damaged))


def test_ledger_clock_earlier_than_stored_timestamps_is_reported(sample_ledger: SampleLedger, tmp_path: Path) -> None:
    fault = "UPDATE ledger_time SET now = 5" if sample_ledger.session is None else "UPDATE ledger SET created_at = 5"
    assert rules(run_verify(sample_ledger, corrupt(sample_ledger, tmp_path, fault), now=5)) == {"clock", "lease"}


@pytest.mark.promise("verify-finds-damage")
@pytest.mark.parametrize("sample_ledger", ["sqlite"], indirect=True)
def test_corrupt_sqlite_page_is_reported_only_with_quick_check(sample_ledger: SampleLedger, tmp_path: Path) -> None:
    path = sample_ledger.copy(tmp_path)
    assert isinstance(path, Path)
    with contextlib.closing(sqlite3.connect(path)) as conn:
        (size,) = conn.execute("PRAGMA page_size").fetchone()
        (root,) = conn.execute("SELECT rootpage FROM sqlite_schema WHERE name = 'delivery_by_tenant'").fetchone()
    with path.open("r+b") as file:
        file.seek((root - 1) * size)
        file.write(b"\xff" * 8)
    assert run_verify(sample_ledger, path).ok
    assert rules(run_verify(sample_ledger, path, lambda ledger: verify(ledger, quick_check=True))) == {"file"}


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_integrity_report_names_deliveries_and_caps_the_problems_listed(harness: LedgerHarness) -> None:
    for n in range(verify_module.MAX_PROBLEMS + 30):
        harness.enqueue(f"k{n}")
    assert harness.change("UPDATE @delivery_state SET lane = 1") == verify_module.MAX_PROBLEMS + 30
    report = verify(harness.ledger, chunk=50)
    assert report.total == report.checked == verify_module.MAX_PROBLEMS + 30
    assert len(report.problems) == verify_module.MAX_PROBLEMS
    problem = report.as_dict()["problems"][0]
    assert problem["rule"] == "lane"
    assert problem["delivery"].startswith("dlv_")


@pytest.mark.promise("cli-progress", "postgres-verify")
@pytest.mark.parametrize("chunk", [1, 3, 1000])
def test_progress_callback_increases_to_the_total_in_chunks(
    sample_ledger: SampleLedger, tmp_path: Path, chunk: int
) -> None:
    damaged = corrupt(sample_ledger, tmp_path, "UPDATE event SET fan_out = 2")
    progress_calls: list[tuple[int, int]] = []
    report = run_verify(
        sample_ledger, damaged, lambda ledger: verify(ledger, lambda *at: progress_calls.append(at), chunk)
    )
    assert (report.checked, report.total) == (len(NAMES), 1)
    assert [completed for completed, _ in progress_calls] == sorted({completed for completed, _ in progress_calls})
    assert progress_calls[-1][0] == progress_calls[-1][1] == max(sample_ledger.story.values()) + 1
    with pytest.raises(InvalidInput):
        run_verify(sample_ledger, damaged, lambda ledger: verify(ledger, chunk=0))


@pytest.mark.slow
@pytest.mark.promise("postgres-verify")
def test_integrity_check_reads_payloads_in_batches_of_bounded_size(
    harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(verify_module, "_PAYLOAD_BYTES", 100)
    for n in range(5):
        harness.enqueue(f"k{n}", b"x" * 60)
        harness.publish(f"e{n}", ["dst_1"], body=b"y" * 300)
    assert verify(harness.ledger).problems == ()
    assert list(verify_module._payload_key_ranges([(1, 60), (2, 30), (4, 60), (9, 500), (10, 1)])) == [
        (1, 2),
        (4, 4),
        (9, 9),
        (10, 10),
    ]
    assert list(verify_module._payload_key_ranges([])) == []


# --- the audit chain ---------------------------------------------------------------------------------


@pytest.mark.promise("audit-chained")
def test_audit_hash_matches_its_golden_value() -> None:
    first = audit_digest(GENESIS, 1, "ada", "a.b", "t", None, None, "1")
    assert first.hex() == "34c4bc61a65954109c5ac124d3dc0514f2ce97205e705516ec75c4940a630426"
    assert audit_digest(first, 1, "ada", "a.b", "t", None, None, "1") != first


@pytest.mark.promise("audit-chained")
def test_audit_rows_cannot_be_changed_and_names_must_be_printable(harness: LedgerHarness) -> None:
    harness.ledger.transact_sync(lambda tx, now: append_audit(tx, now, "ada", "x.y", "t", None, "{}", "{}"))
    for statement in ("UPDATE @audit SET actor = 'eve'", "DELETE FROM @audit"):
        with pytest.raises((LedgerCorrupt, psycopg.IntegrityError), match="audit is append-only"):
            harness.change(statement)
    for actor, action, target, reason in (
        ("", "x", "t", None),
        ("a", "x\n", "t", None),
        ("a", "x", "", None),
        ("a", "x", "t", "r" * 5000),
    ):
        with pytest.raises(InvalidInput):
            harness.ledger.transact_sync(
                lambda tx, now, row=(actor, action, target, reason): append_audit(tx, now, *row)
            )
    assert verify(harness.ledger).ok


@pytest.mark.promise("audit-chained")
def test_concurrently_appended_audit_rows_form_one_chain(harness: LedgerHarness) -> None:
    errors: list[BaseException] = []

    def append(name: str) -> None:
        try:
            for n in range(15):
                harness.ledger.transact_sync(lambda tx, now, n=n: append_audit(tx, now, name, "x.y", f"t{n}"))
        except BaseException as exc:
            errors.append(exc)

    threads = [threading.Thread(target=append, args=(f"actor {n}",)) for n in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    assert not errors
    assert harness.ask("SELECT count(*), min(audit), max(audit) FROM @audit") == [(60, 1, 60)]
    assert verify(harness.ledger).problems == ()


# --- the clock ---------------------------------------------------------------------------------------


@pytest.mark.promise("ledger-clock-repair")
@only_sqlite
def test_repairing_a_ledger_clock_that_ran_ahead_sets_it_back_is_audited_and_is_idempotent(
    harness: LedgerHarness,
) -> None:
    harness.pass_time(9 * HOUR)
    harness.enqueue("a")
    ahead = harness.now
    harness.now -= 9 * HOUR - SECOND
    harness.enqueue("b")
    assert harness.ledger.clock.skew_us > 8 * HOUR
    repair = repair_clock(harness.ledger, "ada", "the host's clock was wrong")
    assert (repair.repaired, repair.after_at) == (True, harness.now)
    assert repair.before_at >= ahead
    job = harness.enqueue("c")
    assert harness.ledger.clock.skew_us == 0
    assert harness.state(job.seq)["available_at"] == harness.now
    second_repair = repair_clock(harness.ledger, "ada")
    assert not second_repair.repaired
    with contextlib.closing(sqlite3.connect(harness.path)) as conn:
        rows = conn.execute("SELECT actor, action, reason, before, after FROM audit").fetchall()
    expected = ("ada", "clock.repaired", "the host's clock was wrong", str(repair.before_at), str(repair.after_at))
    assert rows == [expected]


@only_sqlite
@pytest.mark.full
def test_verify_accepts_history_after_a_clock_repair(harness: LedgerHarness) -> None:
    churn = Churn(harness, 7)
    for _ in range(150):
        churn.step()
    harness.pass_time(5 * HOUR)
    for _ in range(150):
        churn.step()
    harness.now -= 5 * HOUR
    assert repair_clock(harness.ledger, "ada").repaired
    assert verify(harness.ledger).problems == ()
    for step in range(300):
        churn.step()
        assert step % 20 or verify(harness.ledger).problems == ()
    assert verify(harness.ledger).problems == ()


@pytest.mark.promise("ledger-clock-repair")
@only_sqlite
def test_periodic_jobs_and_worker_liveness_recover_after_a_clock_repair(harness: LedgerHarness) -> None:
    harness.pass_time(9 * HOUR)
    harness.register("lost")
    assert try_win_election(harness.ledger, "retention", 3600)
    harness.now -= 9 * HOUR
    assert repair_clock(harness.ledger, "ada").repaired
    harness.pass_time(HOUR)
    assert try_win_election(harness.ledger, "retention", 3600)
    assert harness.ask("SELECT name FROM worker WHERE seen_at >= ?", harness.now - MINUTE) == []


@pytest.mark.promise("ledger-clock-repair")
@only_sqlite
def test_setting_the_ledger_clock_back_does_not_leave_limits_or_replays_waiting_for_future_timestamps(
    harness: LedgerHarness,
) -> None:
    create_dead_letters(harness, "dead", "dead too")
    harness.pass_time(9 * HOUR)
    plan = start_replay(harness, pacing=Pacing(rate=Rate(1, per_us=MINUTE), canary=0))
    harness.attempt(OK)
    limited, blocked, failing = (Gate(GateKind.DESTINATION, name) for name in ("limited", "blocked", "failing"))
    Limits(harness.ledger).set(limited, rate="1/min")
    harness.enqueue("the only token", destination=limited.name)
    harness.attempt(OK)
    harness.ledger.transact_sync(lambda tx, now: limit_scopes.block(tx, now, blocked, now + HOUR, "http_429"))
    harness.ledger.transact_sync(lambda tx, now: tx.rows(sql("breaker_set"), (failing.name, 1, now, now + HOUR, 1)))
    harness.now -= 9 * HOUR
    assert repair_clock(harness.ledger, "ada").repaired
    assert step_replay(harness, plan).released == 2
    for gate in (limited, blocked, failing):
        harness.enqueue(gate.name, destination=gate.name)
    assert {lease.destination for lease in harness.reserve(10)} == {"job", "limited", "blocked", "failing"}


@pytest.mark.promise("ledger-clock-repair")
@only_sqlite
def test_the_clock_is_not_repaired_under_a_running_worker(harness: LedgerHarness) -> None:
    exited_process = subprocess.Popen([sys.executable, "-c", ""])
    exited_process.wait(DEADLINE_S)
    harness.pass_time(HOUR)
    for name, pid in (("gone", exited_process.pid), ("running", os.getppid())):
        harness.register(name, pid=pid)
    with contextlib.closing(sqlite3.connect(harness.path)) as conn:
        conn.execute("UPDATE worker SET host = ? WHERE name = 'gone'", (socket.gethostname(),))
        conn.commit()
    harness.now -= HOUR
    assert repair_clock(harness.ledger, "ada").repaired, "a worker that died needs no stopping"
    harness.pass_time(HOUR)
    harness.enqueue("a")
    harness.change("UPDATE worker SET host = ?, seen_at = ? WHERE name = 'running'", socket.gethostname(), harness.now)
    harness.now -= HOUR
    with pytest.raises(Conflict, match="still running"):
        repair_clock(harness.ledger, "ada")
    assert harness.ledger.clock.estimate() >= harness.now + HOUR, "refused: nothing was changed"
    assert repair_clock(harness.ledger, "ada", force=True).after_at == harness.now


@pytest.mark.promise("postgres-clock")
@only_postgres
def test_repair_clock_is_refused_on_postgresql(harness: LedgerHarness) -> None:
    with pytest.raises(InvalidInput, match="the database server's clock"):
        repair_clock(harness.ledger, "ada")
