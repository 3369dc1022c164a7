"""The view of a ledger that services get during a dry run."""

import asyncio
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, NoReturn

from redrive.access.audit_descriptions import AuditChange
from redrive.ledger.base import EnqueueRequest, Ledger, WriteRequest
from redrive.ledger.queries import search
from redrive.ledger.queries.criteria import AuditFilter
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations
from redrive.ledger.tx import Operation, Tx
from redrive.process.dry_run import DryRunComplete, DryRunReport

_READING_MEMBERS: Final = frozenset(
    {"environment", "where", "estimate", "now", "policy", "read", "read_sync", "peek_sync", "check_structure"}
    | {"lookup", "lookup_sync"}
    | {"submit_own", "accept_own"}  # these write in a transaction that transact_sync has opened
)
_AUDIT_FIELDS: Final = ("action", "target", "reason", "before", "after", "did", "change")
_MAX_AUDIT_ENTRIES: Final = 100
_DESTINATION_ID: Final = re.compile(r"dst_\w{26}")


class _Rollback(Exception):
    """Aborts a transaction, and carries its result and audit entries out of it."""

    def __init__(self, result: Any, audit_entries: list[dict[str, Any]]) -> None:
        self.result = result
        self.audit_entries = audit_entries


class DryRunLedger:
    """A ledger that rolls back every write, so that a dry run makes the same checks as the real operation.

    The first transaction ends the dry run, because later ones would depend on it. Locks are therefore held no longer
    than in the real operation. Members that could commit in another way are unavailable.
    """

    def __init__(self, ledger: Ledger, report: DryRunReport) -> None:
        self._ledger = ledger
        self._report = report

    def __getattr__(self, name: str) -> Any:
        if name not in _READING_MEMBERS:
            raise AttributeError(f"a dry run cannot use the ledger's {name}")
        return getattr(self._ledger, name)

    def transact_sync[T](self, operation: Operation[T], point: str = "operator") -> T:
        """Run ``operation``, roll it back and end the dry run.

        An operation that returns False without an audit entry has declined to act, so its caller continues.
        """
        rollback = self._try(operation, point)
        result: T = rollback.result
        if rollback.result is not False or rollback.audit_entries:
            self._stop(rollback)
        return result

    def submit[T](self, order: WriteRequest[T], rejected: Mapping[str, int]) -> T:
        """Store an enqueue or publish request, roll it back and return its results, which include any conflict."""
        results: T = self._try(lambda tx, now: self._ledger.submit_own(tx, now, order), "enqueue").result
        return results

    async def submit_async[T](self, order: WriteRequest[T], rejected: Mapping[str, int]) -> T:
        """Call :meth:`submit` in a thread."""
        return await asyncio.to_thread(self.submit, order, rejected)

    def submit_parts(self, parts: Callable[[], Iterable[EnqueueRequest]]) -> None:
        """Decline, so that the caller uses :meth:`submit`."""

    def repair_clock[T](self, operation: Callable[[Tx, int, int], T]) -> T:
        """Run a clock repair, roll it back and end the dry run."""

        def repair(tx: Tx, now: int, host_now: int) -> NoReturn:
            _run_and_abort(lambda tx, now: operation(tx, now, host_now), tx, now)

        try:
            return self._ledger.repair_clock(repair)
        except _Rollback as rollback:
            self._stop(rollback)

    def _try(self, operation: Operation[Any], point: str) -> _Rollback:
        try:
            self._ledger.transact_sync(lambda tx, now: _run_and_abort(operation, tx, now), point)
        except _Rollback as rollback:
            return rollback
        raise AssertionError("the transaction was not aborted")

    def _stop(self, rollback: _Rollback) -> NoReturn:
        self._report.audit_entries += rollback.audit_entries
        raise DryRunComplete


def _run_and_abort(operation: Operation[Any], tx: Tx, now: int) -> NoReturn:
    last_entry = next((row[1] for row in tx.rows(sql("audit_last"))), 0)
    result = operation(tx, now)
    entries = search.next_audit(tx, AuditFilter(), last_entry, _MAX_AUDIT_ENTRIES)
    if tx.dialect == "postgres":  # other transactions may have committed entries meanwhile
        entries = [entry for entry in entries if entry.at == now]
    destination_ids = {match for entry in entries for match in _DESTINATION_ID.findall(entry.target)}
    names = {name: row.name for name in destination_ids if (row := destinations.find(tx, name))}
    changes = [AuditChange.of(entry, names).as_dict() for entry in entries]
    raise _Rollback(result, [{name: change[name] for name in _AUDIT_FIELDS} for change in changes])
