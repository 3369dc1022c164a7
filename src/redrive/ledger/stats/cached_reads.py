"""Sharing of query results between readers that use one transaction."""

from collections.abc import Callable
from functools import wraps
from typing import Any, cast

from redrive.ledger.statements import sql
from redrive.ledger.tx import Params, Row, Tx


def with_cached_reads(tx: Tx) -> Tx:
    """Wrap a read-only transaction, so that repeating a query costs no round trip."""
    return tx if isinstance(tx, _CachedReads) else cast("Tx", _CachedReads(tx))


def shared_result[Reader: Callable[..., Any]](read: Reader) -> Reader:
    """Make ``read(tx, *args)`` run once for the same arguments in a transaction with cached reads."""

    @wraps(read)
    def read_once(tx: Tx, *args: Any) -> Any:
        results = tx.shared_results if isinstance(tx, _CachedReads) else {}
        if (read, args) not in results:
            results[read, args] = read(tx, *args)
        return results[read, args]

    return cast("Reader", read_once)


class _CachedReads:
    def __init__(self, tx: Tx) -> None:
        self._tx = tx
        self._results: dict[tuple[str, str], list[Row]] = {}
        self.shared_results: dict[object, Any] = {}
        self._wanted_settings: Params = ()
        self._applied_settings: Params = ()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._tx, name)

    def rows(self, statement: str, params: Params = ()) -> list[Row]:
        if statement == sql("steady_plans"):  # planner settings matter only once a query is not cached
            self._wanted_settings = params
            return []
        key = (statement, repr(params))
        if key not in self._results:
            if self._wanted_settings != self._applied_settings:
                self._tx.rows(sql("steady_plans"), self._wanted_settings)
                self._applied_settings = self._wanted_settings
            self._results[key] = self._tx.rows(statement, params)
        return list(self._results[key])
