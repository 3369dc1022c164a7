"""One bad row among others, and what the tables refuse below the triggers and beside them."""

import asyncio
import logging
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.support.harness import (
    JOB,
    LEASE,
    OWN_FAULT,
    PATIENT,
    PERMANENT,
    RETRYABLE,
    HostClock,
    ManualTime,
    event,
)
from tests.support.sqlite_subject import SqliteSubject, accept, all_rows, close, open_sqlite, reserve

from redrive.domain import identity
from redrive.domain.delivery import EventToInsert, NewDelivery
from redrive.domain.units import DAY
from redrive.errors import LedgerError
from redrive.ledger.sqlite import enqueue
from redrive.ledger.sqlite.connect import connect

ROUTE = identity.compute_route_id(*JOB)


@pytest.fixture
def time() -> ManualTime:
    return ManualTime()


@pytest.fixture
def subject(tmp_path: Path, time: ManualTime) -> Iterator[SqliteSubject]:
    ledger = open_sqlite(tmp_path, HostClock(time), fresh=True)
    yield ledger
    ledger.close()


# --- one bad row


def with_unreadable_policies(subject: SqliteSubject, tmp_path: Path, time: ManualTime, count: int) -> list[int]:
    """Expired leases of which the first ``count`` have a policy that this release cannot read."""

    unique_policy = replace(PATIENT, max_attempts=97)  # no other test has it: a process reads each policy once
    accept(subject, *(f"bad{n}" for n in range(count)), policy=unique_policy)
    accept(subject, "good1", "good2")
    leases = reserve(subject)
    time.now += LEASE
    with raw_connection(tmp_path) as conn:
        conn.execute("DROP TRIGGER policy_no_update")
        conn.execute(
            """UPDATE policy SET spec = '{"max_attempts":9,"moon_phase":"full"}' WHERE version = ?""",
            (unique_policy.version,),
        )
    return [lease.seq for lease in leases]


def raw_connection(tmp_path: Path) -> Any:
    return closing(connect(tmp_path / "ledger.db"))


@pytest.mark.promise("worker-raising-row")
def test_expired_lease_that_cannot_be_recovered_does_not_block_others(
    subject: SqliteSubject, tmp_path: Path, time: ManualTime, caplog: pytest.LogCaptureFixture
) -> None:
    seqs = with_unreadable_policies(subject, tmp_path, time, 3)
    first_pass = asyncio.run(subject.reap(2, [0.0], [JOB]))
    assert (first_pass.expired_leases, first_pass.more) == (2, True), "the bad ones take up no room in a pass"
    states = [asyncio.run(subject.state(seq)).disposition.label for seq in seqs]
    assert states == ["leased"] * 3 + ["waiting"] * 2
    (error,) = [record for record in caplog.records if record.levelno == logging.ERROR]
    assert f"expire delivery {seqs[0]} " in error.getMessage()
    second_pass = asyncio.run(subject.reap(2, [0.0], [JOB]))
    assert (second_pass.expired_leases, second_pass.more) == (0, False), "and nobody spins on them"


@pytest.mark.promise("worker-raising-row")
def test_row_that_cannot_be_expired_does_not_block_others(
    subject: SqliteSubject, tmp_path: Path, time: ManualTime
) -> None:
    accept(subject, "bad", "good")
    with raw_connection(tmp_path) as conn:
        conn.execute(
            "INSERT INTO dead_letter SELECT NULL, seq, 0, 'open', handler, tenant, scope, destination, 'x', 'y', 0, "
            "NULL, NULL, 0, 1, 1, NULL, NULL FROM delivery WHERE seq = 1"
        )
    time.now += DAY
    assert asyncio.run(subject.reap(10, [0.0], [JOB])).expired_ages == 1
    assert [asyncio.run(subject.state(seq)).disposition.label for seq in (1, 2)] == ["waiting", "dead"]


def test_retry_policy_cache_is_not_shared_between_databases(
    subject: SqliteSubject, tmp_path: Path, time: ManualTime
) -> None:
    policy = replace(PATIENT, max_attempts=96)
    (tmp_path / "other").mkdir()
    with closing(open_sqlite(tmp_path / "other", HostClock(time), fresh=True)) as other_ledger:
        for ledger in (subject, other_ledger):
            accept(ledger, "a", policy=policy)
        with raw_connection(tmp_path) as conn:
            conn.execute("DROP TRIGGER policy_no_update")
            conn.execute("UPDATE policy SET spec = ? WHERE version = ?", (PATIENT.spec(), policy.version))
        assert asyncio.run(subject.policy(policy.version)) == PATIENT
        assert asyncio.run(other_ledger.policy(policy.version)) == policy


# --- below the triggers


@pytest.mark.promise("budget-check-constraint", "ledger-legal-dispositions")
def test_check_constraints_enforce_the_attempt_limit_without_triggers(subject: SqliteSubject, tmp_path: Path) -> None:
    """The budget is a CHECK of the table, not only a rule of a trigger."""
    accept(subject, "a")
    reserve(subject)
    with raw_connection(tmp_path) as conn:
        conn.execute("DROP TRIGGER delivery_state_legal")
        for change in ("attempt = 4", "attempt = -1", "attempt = 0", "max_attempts = 0", "max_attempts = 1001"):
            with pytest.raises(sqlite3.IntegrityError, match="CHECK"):
                conn.execute(f"UPDATE delivery_state SET {change}")
        ended = "leased_by = NULL, leased_until = NULL, started_at = NULL"
        with pytest.raises(sqlite3.IntegrityError, match="CHECK"):
            conn.execute(f"UPDATE delivery_state SET disposition = 0, attempt = 3, {ended}")


@pytest.mark.promise("ledger-append-only")
@pytest.mark.parametrize("table", ["attempt", "transition", "event", "identity", "delivery", "dead_letter"])
def test_history_rows_cannot_be_overwritten_with_insert_or_replace(subject: SqliteSubject, table: str) -> None:
    """INSERT OR REPLACE deletes what is in its way, and is refused as a delete is."""
    accept(subject, "a", "b")
    events: list[tuple[EventToInsert, list[NewDelivery]]] = [(event(), [])]
    subject.transact_sync(lambda tx, now: enqueue.accept_events(tx, now, events, path="", producer=""))
    leases = reserve(subject)
    close(subject, [(leases[0], PERMANENT), (leases[1], OWN_FAULT)])
    before = all_rows(subject)
    with pytest.raises(Exception, match="redrive: "):
        subject.transact_sync(lambda tx, now: tx.run(f"INSERT OR REPLACE INTO {table} SELECT * FROM {table}"))
    assert all_rows(subject) == before


@pytest.mark.promise("budget-check-constraint")
def test_attempt_count_cannot_be_reset_with_insert_or_replace(subject: SqliteSubject) -> None:
    accept(subject, "a")
    close(subject, [(reserve(subject)[0], RETRYABLE)])
    columns = "seq, route, flow, lane, priority, disposition, generation, attempt, max_attempts, deadline_at"
    replacing = (
        f"INSERT OR REPLACE INTO delivery_state ({columns}, available_at, fence) "
        "SELECT seq, route, flow, lane, priority, 0, 0, 0, 3, deadline_at, available_at, 0 FROM delivery_state"
    )
    with pytest.raises(LedgerError, match="always in exactly one disposition"):
        subject.transact_sync(lambda tx, now: tx.run(replacing))
    assert asyncio.run(subject.state(1)).attempt == 1
