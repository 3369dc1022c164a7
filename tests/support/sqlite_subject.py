"""The SQLite ledger under test."""

import asyncio
import sqlite3
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from tests.support.harness import (
    JOB,
    LEASE,
    Attempt,
    DeadLetter,
    Fault,
    HostClock,
    Refused,
    Repeat,
    State,
    Transition,
    work,
)
from tests.support.ledger_templates import new_ledger

from redrive.domain.delivery import (
    AttemptCompletion,
    CompletionStatus,
    Disposition,
    EnqueueResult,
    EventToInsert,
    Lease,
    NewDelivery,
    PublishResult,
)
from redrive.domain.outcome import Outcome
from redrive.domain.ports import LaneDemand
from redrive.ledger.lifecycle import holds
from redrive.ledger.lifecycle.cancel import cancel, lock_deliveries
from redrive.ledger.sqlite import enqueue
from redrive.ledger.sqlite.clock import LedgerClock
from redrive.ledger.sqlite.ledger import SqliteLedger
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.sqlite.tx import RawTx
from redrive.ledger.tx import Row, Tx

ENVIRONMENT = "test"


def url(place: Path) -> str:
    """Where a test's ledger is."""
    return f"sqlite:///{place / 'ledger.db'}"


def ledger_clock(host: HostClock) -> LedgerClock:
    """A ledger clock that a test moves."""
    return LedgerClock(wall=host.wall, monotonic=host.monotonic)


class SqliteSubject(SqliteLedger):
    """The embedded ledger, with what the suite asks of it beside."""

    async def accept(self, items: Sequence[NewDelivery], path: str, producer: str, fail: bool) -> list[EnqueueResult]:
        def operation(tx: RawTx, now: int) -> list[EnqueueResult]:
            enqueued = enqueue.accept(tx, now, items, path=path, producer=producer)
            if fail:
                raise Fault
            return enqueued

        return await self.transact(operation)

    async def accept_event(self, event: EventToInsert, fan_out: Sequence[NewDelivery], fail: bool) -> PublishResult:
        def operation(tx: RawTx, now: int) -> PublishResult:
            (published,) = enqueue.accept_events(tx, now, [(event, fan_out)], path="library", producer="tests")
            if fail:
                raise Fault
            return published

        return await self.transact(operation)

    async def count_rejections(self, counts: dict[str, int]) -> dict[str, int]:
        await self.transact(lambda tx, now: enqueue.count_rejections(tx, counts))
        return dict(await self._select("SELECT code, count FROM rejection"))

    async def hold(self, destination: str, on: bool) -> None:
        await self.transact(
            lambda tx, now: holds.hold_waiting(tx, now, destination, 0, 1000, hold=on, actor="tests", reason="tests")
        )

    async def cancel(self, seq: int) -> None:
        await self.transact(lambda tx, now: cancel(tx, now, lock_deliveries(tx, [seq]), "tests", None))

    async def state(self, seq: int) -> State:
        (row,) = await self._rows(State, "delivery_state", seq)
        return row._replace(disposition=Disposition(row.disposition))

    async def attempts(self, seq: int) -> list[Attempt]:
        return await self._rows(Attempt, "attempt", seq)

    async def dead_letters(self, seq: int) -> list[DeadLetter]:
        return await self._rows(DeadLetter, "dead_letter", seq)

    async def transitions(self, seq: int) -> list[Transition]:
        return await self._rows(Transition, "transition", seq)

    async def repeats(self, seq: int) -> tuple[list[Repeat], int, int]:
        counts = await self._select("SELECT duplicates, conflicts FROM repeat_count WHERE seq = ?", seq)
        duplicates, conflicts = counts[0] if counts else (0, 0)
        return await self._rows(Repeat, "repeat", seq), duplicates, conflicts

    async def receiver_duplicates(self) -> dict[str, int]:
        return dict(await self.read(lambda tx: tx.rows(sql("receiver_duplicates"))))

    async def rows(self, table: str) -> int:
        count: int = (await self._select(f"SELECT count(*) FROM {table}"))[0][0]
        return count

    async def force(self, seq: int, **columns: int | None) -> None:
        changes = ", ".join(f"{name} = ?" for name in columns)
        text = f"UPDATE delivery_state SET {changes} WHERE seq = ?"
        await self._attempt_illegal_write(lambda tx: tx.run(text, (*columns.values(), seq)))

    async def tamper(self, seq: int, **columns: int | None) -> None:
        changes = ", ".join(f"{name} = ?" for name in columns)

        def operation(tx: RawTx, now: int) -> None:
            name = "delivery_state_legal"
            ((text,),) = tx.rows("SELECT sql FROM sqlite_schema WHERE name = ?", (name,))
            tx.run(f"DROP TRIGGER {name}")
            assert tx.run(f"UPDATE delivery_state SET {changes} WHERE seq = ?", (*columns.values(), seq)) == 1
            tx.run(text)

        await self.transact(operation)

    async def rewrite(self, table: str, column: str) -> None:
        new_value = f"CASE typeof({column}) WHEN 'integer' THEN {column} + 1 ELSE {column} || 'x' END"
        await self._attempt_illegal_write(lambda tx: tx.run(f"UPDATE {table} SET {column} = {new_value}"))

    async def erase(self, table: str) -> None:
        await self._attempt_illegal_write(lambda tx: tx.run(f"DELETE FROM {table}"))

    async def _attempt_illegal_write(self, act: Callable[[RawTx], int]) -> None:
        def operation(tx: RawTx, now: int) -> None:
            try:
                assert act(tx), "there was nothing to abuse"
            except sqlite3.IntegrityError as exc:
                raise Refused(str(exc)) from exc

        await self.transact(operation)

    async def _select(self, text: str, *params: Any) -> list[tuple[Any, ...]]:
        def query(tx: Tx) -> list[tuple[Any, ...]]:
            return tx.rows(text, params)

        return await self.read(query)

    async def _rows[R: NamedTuple](self, kind: type[R], table: str, seq: int) -> list[R]:
        columns = ", ".join(kind._fields)
        order = {"attempt": "fence", "repeat": "number"}.get(table, "rowid")
        rows = await self._select(f"SELECT {columns} FROM {table} WHERE seq = ? ORDER BY {order}", seq)
        return [kind(*row) for row in rows]


def open_sqlite(place: Path, clock: HostClock, *, fresh: bool) -> SqliteSubject:
    """See :class:`tests.support.harness.Factory`."""
    if fresh:
        new_ledger(place / "ledger.db", ENVIRONMENT, clock.wall())
    return SqliteSubject(url(place), ENVIRONMENT, ledger_clock(clock))


# What the tests of SQLite alone say, without a bench.


def accept(subject: SqliteSubject, *keys: str, **fields: Any) -> None:
    """Accept one delivery for each key."""
    items = [work(key, **fields) for key in keys]
    subject.transact_sync(lambda tx, now: enqueue.accept(tx, now, items, path="", producer=""))


def reserve(subject: SqliteSubject, limit: int = 100) -> list[Lease]:
    """Reserve for worker 1."""
    return asyncio.run(subject.claim(1, [JOB], LaneDemand(limit), LEASE)).leases


def close(subject: SqliteSubject, ends: Sequence[tuple[Lease, Outcome]]) -> list[CompletionStatus]:
    """One batch of closings."""
    return asyncio.run(subject.close_attempts(1, [closing_of(lease, outcome) for lease, outcome in ends]))


def closing_of(lease: Lease, outcome: Outcome) -> AttemptCompletion:
    """How a lease ended."""
    return AttemptCompletion(
        lease.seq, lease.fence, lease.generation, lease.attempt, lease.started_at, lease.deferrals, outcome, 0.0, 1
    )


def all_rows(subject: SqliteSubject) -> dict[str, list[Row]]:
    """Every row but the clock's, which may go on."""

    def query(tx: Any) -> dict[str, list[Row]]:
        names = [name for (name,) in tx.rows("SELECT name FROM sqlite_schema WHERE type = 'table'")]
        return {name: tx.rows(f"SELECT * FROM {name}") for name in names if name != "ledger_time"}

    return subject.read_sync(query)
