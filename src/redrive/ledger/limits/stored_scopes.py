"""The rows of the ``gate`` table, exactly as they are stored."""

import json
from collections.abc import Collection, Iterable
from typing import Final, NamedTuple

from redrive.domain.limits import Gate, GateKind, Limit, Rate, WhenFull
from redrive.ledger.statements import sql
from redrive.ledger.tx import Params, Tx

OPERATOR: Final = "operator"
CONFIGURATION: Final = "configuration"
ADAPTIVE: Final = "answers"
"""Origin of an adaptive rate limit derived from 429 responses. See :mod:`redrive.ledger.limits.adaptive_rate`."""
INHERITED: Final = "inherited"
"""Origin of a copy of a template's limits. See :mod:`redrive.ledger.limits.inheritance`."""


class StoredScope(NamedTuple):
    """A row of the ``limit_scope_find`` statement and its relatives."""

    kind: int
    name: str
    number: int
    tokens: int | None
    per_us: int | None
    interval_ns: int | None
    burst: int | None
    tat_ns: int
    """Time at which the token bucket will be full again, in nanoseconds."""
    concurrency: int | None
    weight: int
    max_waiting: int | None
    when_full: int
    origin: str | None
    limited_by: str | None
    limited_at: int | None
    blocked_at: int | None
    blocked_until: int
    blocked_why: str | None
    pause: int | None
    paused_until: int
    breaker: int
    breaker_since: int | None
    breaker_until: int
    breaker_opens: int
    probe_seq: int | None
    in_use: int
    exempt: int | None = None

    @property
    def gate(self) -> Gate:
        return Gate(GateKind(self.kind), self.name)

    @property
    def rate(self) -> Rate | None:
        return None if self.tokens is None or self.per_us is None else Rate(self.tokens, per_us=self.per_us)

    @property
    def limit(self) -> Limit:
        """The limit set by an operator or the configuration. Excludes adaptive rate limits."""
        if self.origin == ADAPTIVE:
            return Limit()
        when_full, exempt = WhenFull(self.when_full), bool(self.exempt)
        return Limit(self.rate, self.burst, self.concurrency, self.weight, self.max_waiting, when_full, exempt)


def load_rows(tx: Tx, scopes: Collection[Gate]) -> dict[Gate, StoredScope]:
    """Return the rows of those scopes that have one."""
    wanted = set(scopes)
    rows = (
        tx.rows(sql("limit_scope_find_many"), (names_json(sorted({scope.name for scope in wanted})),)) if wanted else []
    )
    return {scope: row for row in map(StoredScope._make, rows) if (scope := row.gate) in wanted}


def list_rows(tx: Tx, *, kind: GateKind | None = None, origin: str | None = None) -> list[StoredScope]:
    """Return the rows of one origin, or else all except the inherited ones, ordered by kind and name."""
    return list(map(StoredScope._make, tx.rows(sql("limit_scope_list"), (None if kind is None else int(kind), origin))))


def pace_params(scope: Gate, limit: Limit) -> tuple[int | str | None, ...]:
    """Return a row's key, rate and concurrency as the parameters of the statement ``inherited_set``."""
    rate = limit.rate
    bucket = (rate.tokens, rate.per_us, rate.interval_ns, limit.burst or rate.default_burst) if rate else (None,) * 4
    return (int(scope.kind), scope.name, *bucket, limit.concurrency)


def limit_params(scope: Gate, limit: Limit, origin: str | None, actor: str | None, now: int | None) -> Params:
    """Return the parameters of the statement ``limit_scope_set``."""
    admission = (limit.max_waiting, int(limit.when_full))
    return (*pace_params(scope, limit), limit.weight, *admission, origin, actor, now, 1 if limit.exempt else None)


def names_json(names: Iterable[str]) -> str:
    """Encode names as the keys of a JSON object, which ``json_each`` reads as text on both databases."""
    return json.dumps(dict.fromkeys(names, 0))
