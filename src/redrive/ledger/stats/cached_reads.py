"""Sharing of query results between readers that use one transaction."""

from __future__ import annotations

from typing import Any, cast

from redrive.ledger.statements import sql
from redrive.ledger.tx import Params, Row, Tx


def with_cached_reads(tx: Tx) -> Tx:
    """Wrap a read-only transaction, so that repeating a query costs no round trip."""
    return tx if isinstance(tx, _CachedReads) else cast("Tx", _CachedReads(tx))


class _CachedReads:
    def __init__(self, tx: Tx) -> None:
        self._tx = tx
        self._results: dict[tuple[str, str], list[Row]] = {}
        self._planner_settings: Params = ()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._tx, name)

    def rows(self, statement: str, params: Params = ()) -> list[Row]:
        key = (statement, repr(params))
        if statement == sql("steady_plans") and params != self._planner_settings:  # this one has an effect
            self._planner_settings = params
            self._results.pop(key, None)
        if key not in self._results:
            self._results[key] = self._tx.rows(statement, params)
        return list(self._results[key])
